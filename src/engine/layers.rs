//! Moves the layers of an image into and out of an engine, for images that the agent downloads
//! itself.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use flate2::bufread::MultiGzDecoder;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::archive::{self, Kind};
use super::{Engine, dispatch, pull_errors};
use crate::domain::runtime::EngineErrorKind::{self, InvalidSpec, Transient};
use crate::domain::runtime::{EngineError, EngineResult, PullErrorReason};
use crate::domain::spec::Digest;
use crate::limits::UPLOAD_CHUNK_BYTES;
use crate::os::cancel::Cancel;

pub(super) const MANIFEST_MEDIA_TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
const CONFIG_MEDIA_TYPE: &str = "application/vnd.docker.container.image.v1+json";
/// The media type used for every layer, however it is compressed. containerd detects the
/// compression itself, and containerd 1.x has no media type for some formats that it can unpack.
pub(super) const LAYER_MEDIA_TYPE: &str = "application/vnd.docker.image.rootfs.diff.tar";

/// An image to load into an engine.
#[derive(Clone, Debug)]
pub struct ImageLoad<'a> {
    /// The tag to give the image. With `repository@digest`, the image gets no tag.
    pub name: &'a str,
    /// The image's configuration, byte for byte as in the registry.
    pub config: &'a [u8],
    /// The ID of the image that has the [`LayerData::Present`] layers.
    pub base: Option<&'a str>,
    /// One entry for each diff ID in `config`.
    pub layers: Vec<LayerData>,
}

/// Where a load finds one layer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayerData {
    /// The engine has the layer. See [`Engine::reusable_layers`].
    Present,
    /// A tar file, which may be compressed with gzip. The caller has verified its diff ID.
    File(PathBuf),
}

impl Engine {
    /// Returns the diff IDs of an image's layers, lowest first, or `None` if the image is not on
    /// the device.
    pub fn image_layers(&self, id: &str) -> EngineResult<Option<Vec<Digest>>> {
        dispatch!(self, client => client.image_layers(id))
    }

    /// Returns true if the image `id` has other layers than its configuration lists, so that its ID
    /// says nothing about its files. Only Podman unpacks such an image.
    pub fn is_forged(&self, id: &str) -> EngineResult<bool> {
        match self {
            Self::Docker(docker) => docker.is_forged(id),
            Self::Containerd(_) => Ok(false),
        }
    }

    /// Returns how many leading layers of `diff_ids` a load may leave out because the image `id`
    /// has them. No engine promises this, so retry a failed load with all layers.
    pub fn reusable_layers(&self, id: &str, diff_ids: &[Digest]) -> EngineResult<usize> {
        let layers = self.image_layers(id)?.unwrap_or_default();
        Ok(layers.iter().zip(diff_ids).take_while(|(old, new)| old == new).count())
    }

    /// Writes the `wanted` layers of an image to `directory/HEX.tar`, uncompressed and verified,
    /// but not synced. Returns those that it got: containerd may have discarded a layer's blob.
    ///
    /// Docker before version 25 does not say which layer is which, so each of the other layers is
    /// written too, and deleted at once.
    ///
    /// # Errors
    /// `Pull(DiskFull)`, `ImageNotFound` or `Transient`.
    pub fn export_layers(
        &self,
        id: &str,
        wanted: &[Digest],
        directory: &Path,
        cancel: &Cancel,
    ) -> EngineResult<Vec<Digest>> {
        let missing = wanted.iter().cloned().collect();
        let mut export = LayerExport { id, missing, directory, cancel };
        if !export.is_complete() {
            dispatch!(self, client => client.export_layers(&mut export)).map_err(classify)?;
        }
        Ok(wanted.iter().filter(|layer| !export.missing.contains(*layer)).cloned().collect())
    }

    /// Returns true if the engine writes the whole image to [`Engine::spool_directory`] for an
    /// export.
    pub fn export_spools(&self) -> bool {
        match self {
            Self::Docker(docker) => !docker.uses_containerd_store().unwrap_or(false),
            Self::Containerd(_) => false,
        }
    }

    /// Returns the directory in which the engine keeps a temporary copy of a load or an export, or
    /// `None` if it keeps none or does not say where.
    pub fn spool_directory(&self) -> Option<PathBuf> {
        match self {
            Self::Docker(docker) => docker.spool_directory(),
            Self::Containerd(_) => None,
        }
    }

    /// Returns true if an image's ID is the digest of its index or manifest, and not that of its
    /// configuration.
    pub fn has_manifest_ids(&self) -> EngineResult<bool> {
        match self {
            Self::Docker(docker) => docker.uses_containerd_store(),
            Self::Containerd(_) => Ok(false),
        }
    }

    /// Returns false if a load could bypass a signature policy that the engine applies to pulls.
    pub fn may_load_images(&self) -> bool {
        match self {
            Self::Docker(docker) => docker.may_load_images(),
            Self::Containerd(_) => true,
        }
    }

    /// Loads and unpacks an image, and returns the engine's ID of it. The tag moves only once that
    /// has succeeded. Nothing is synced to disk.
    ///
    /// `cancel` takes effect only where the engine stops too, so that it writes nothing after this
    /// call has returned. [`Engine::shutdown`] ends the call at once.
    ///
    /// # Errors
    /// `Pull(DiskFull)`, or `Transient`, also if a `Present` layer is missing.
    pub fn load_image(&self, image: &ImageLoad, cancel: &Cancel) -> EngineResult<String> {
        dispatch!(self, client => client.load_image(image, cancel)).map_err(classify)
    }
}

/// Recognizes a full disk in the error of a load or an export. The other causes of a failed pull
/// concern a registry, and the user's input is never the cause.
fn classify(error: EngineError) -> EngineError {
    let disk_full = EngineErrorKind::Pull(PullErrorReason::DiskFull);
    let kind = match pull_errors::classify(error.clone()).kind {
        kind if kind == disk_full => kind,
        InvalidSpec => Transient,
        _ => error.kind,
    };
    EngineError { kind, ..error }
}

impl ImageLoad<'_> {
    pub(super) fn error(&self, message: impl Into<String>) -> EngineError {
        EngineError::new(Transient, "load", self.name, message)
    }

    /// Opens the file of a layer, and returns it with its size.
    pub(super) fn open(&self, path: &Path) -> EngineResult<(File, u64)> {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = opened
            .map_err(|error| self.error(format!("failed to open {}: {error}", path.display())))?;
        Ok((file, size))
    }

    /// Returns the blobs of all layers, for an engine that needs a manifest. `list` returns those
    /// of the base image, and `add` is called for each file.
    pub(super) fn blobs(
        &self,
        list: impl FnOnce(&str) -> EngineResult<Vec<Option<Blob>>>,
        mut add: impl FnMut(&Path) -> EngineResult<Blob>,
    ) -> EngineResult<Vec<Blob>> {
        let base = self.base.filter(|_| self.layers.contains(&LayerData::Present));
        let base = base.map(list).transpose()?.unwrap_or_default();
        let missing = || self.error("the engine no longer has a layer of the older image");
        let blob = |(index, layer): (usize, &LayerData)| match layer {
            LayerData::Present => base.get(index).cloned().flatten().ok_or_else(missing),
            LayerData::File(path) => add(path),
        };
        self.layers.iter().enumerate().map(blob).collect()
    }
}

/// A file in containerd's content store, which Docker may use too.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Blob {
    pub digest: String,
    pub size: u64,
}

/// Returns the manifest of an image that consists of these blobs.
pub(super) fn manifest(config: &Blob, layers: &[Blob]) -> String {
    let describe = |kind: &str, Blob { digest, size }: &Blob| -> serde_json::Value {
        json!({"mediaType": kind, "digest": digest, "size": size})
    };
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_MEDIA_TYPE,
        "config": describe(CONFIG_MEDIA_TYPE, config),
        "layers": layers.iter().map(|layer| describe(LAYER_MEDIA_TYPE, layer)).collect::<Vec<_>>(),
    });
    manifest.to_string()
}

/// A call of [`Engine::export_layers`] in progress.
pub(super) struct LayerExport<'a> {
    pub id: &'a str,
    /// The diff IDs of the wanted layers that have not been written yet.
    pub missing: BTreeSet<Digest>,
    directory: &'a Path,
    pub cancel: &'a Cancel,
}

impl LayerExport<'_> {
    pub fn is_complete(&self) -> bool {
        self.missing.is_empty()
    }

    /// Decompresses `blob` to a file, and keeps the file if it is a missing layer.
    pub fn offer(&mut self, blob: &mut dyn Read) -> EngineResult<()> {
        let partial = self.directory.join("export.partial");
        let written = self.write(blob, &partial);
        // The file is gone if it was kept, or could not be created.
        let _ = fs::remove_file(&partial);
        written.map_err(|error| {
            let kind = match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    EngineErrorKind::Pull(PullErrorReason::DiskFull)
                }
                _ => Transient,
            };
            let message =
                format!("failed to copy a layer to {}: {error}", self.directory.display());
            EngineError::new(kind, "export image", self.id, message)
        })
    }

    fn write(&mut self, blob: &mut dyn Read, partial: &Path) -> io::Result<()> {
        let mut layer = Interruptible(decompress(blob)?, self.cancel);
        let diff_id = copy_and_hash(&mut layer, &mut File::create(partial)?)?;
        if self.missing.contains(&diff_id) {
            fs::rename(partial, self.directory.join(format!("{}.tar", diff_id.hex())))?;
            self.missing.remove(&diff_id);
        }
        Ok(())
    }
}

/// Calls `visit` with the name and content of each regular file in an untrusted tar archive. The
/// archive and each file may be compressed with gzip or zstd.
pub fn for_each_archived_file(
    source: &mut dyn Read,
    mut visit: impl FnMut(&str, &mut dyn Read) -> io::Result<()>,
) -> io::Result<()> {
    let visit = |name: String, kind: Kind, content: &mut dyn Read| match kind {
        Kind::File(_) => visit(&name, &mut decompress(content)?),
        Kind::Link(_) | Kind::Other => Ok(()),
    };
    archive::for_each_entry(&mut decompress(source)?, |error| error, visit)
}

/// Decompresses a layer. Its media type is not reliable, so this looks at the first bytes.
fn decompress<'a>(blob: &'a mut dyn Read) -> io::Result<Box<dyn Read + 'a>> {
    let mut magic = Vec::new();
    (&mut *blob).take(4).read_to_end(&mut magic)?;
    let whole = io::Cursor::new(magic.clone()).chain(blob);
    let whole = BufReader::with_capacity(UPLOAD_CHUNK_BYTES, whole);
    Ok(match magic[..] {
        [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(whole)),
        [0x28, 0xb5, 0x2f, 0xfd] => Box::new(zstd::Decoder::with_buffer(whole)?),
        _ => Box::new(whole),
    })
}

/// Copies `source` to `out`, and returns its digest.
pub(super) fn copy_and_hash(source: &mut dyn Read, out: &mut dyn Write) -> io::Result<Digest> {
    let mut source = BufReader::with_capacity(UPLOAD_CHUNK_BYTES, source);
    let mut hasher = Sha256::new();
    loop {
        let chunk = source.fill_buf()?;
        if chunk.is_empty() {
            return Ok(Digest::finish(hasher));
        }
        hasher.update(chunk);
        out.write_all(chunk)?;
        let length = chunk.len();
        source.consume(length);
    }
}

/// A reader that fails once its token has been canceled.
pub(super) struct Interruptible<'a, R>(pub R, pub &'a Cancel);

impl<R: Read> Read for Interruptible<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.is_cancelled() {
            return Err(io::Error::other("the pull was canceled"));
        }
        self.0.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use flate2::read::GzEncoder;

    use super::*;

    #[test]
    fn export_keeps_only_wanted_layers_and_decompresses_them() {
        let (directory, cancel) = (tempfile::tempdir().unwrap(), Cancel::default());
        let wanted = ["plain", "gzip", "zstd"];
        let missing = wanted.iter().map(|text| Digest::of(text.as_bytes())).collect();
        let mut export =
            LayerExport { id: "", missing, directory: directory.path(), cancel: &cancel };
        export.offer(&mut &b"other"[..]).unwrap();
        export.offer(&mut &b"\x1f\x8b damaged"[..]).unwrap_err();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
        export.offer(&mut &b"plain"[..]).unwrap();
        export.offer(&mut GzEncoder::new(&b"gzip"[..], flate2::Compression::fast())).unwrap();
        export.offer(&mut &zstd::encode_all(&b"zstd"[..], 1).unwrap()[..]).unwrap();
        assert!(export.is_complete());
        for text in wanted {
            let name = format!("{}.tar", Digest::of(text.as_bytes()).hex());
            assert_eq!(fs::read_to_string(directory.path().join(name)).unwrap(), text);
        }
    }

    #[test]
    fn failed_load_is_a_full_disk_or_transient() {
        let kind = |kind, text: &str| classify(EngineError::new(kind, "load", "web", text)).kind;
        let full = kind(Transient, "write /layer.tar: no space left on device");
        assert_eq!(full, EngineErrorKind::Pull(PullErrorReason::DiskFull));
        assert_eq!(kind(Transient, "content digest sha256:0a: not found"), Transient);
        assert_eq!(kind(InvalidSpec, "the upload was interrupted"), Transient);
    }
}
