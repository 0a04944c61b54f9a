//! Loads an image from layer files into Docker or Podman, and exports the layers of an image.
//!
//! Docker's own image store and Podman skip a layer that they have without opening its file, so an
//! empty file stands in for it. Docker's containerd image store would keep the empty file as the
//! layer, and could never export it again. It gets a manifest that names the blob it already has.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};

use super::transport::{ApiRequest, TimeoutClass};
use super::wire::Info;
use super::{Docker, podman, url};
use crate::domain::runtime::EngineErrorKind::{ImageNotFound, Transient};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::domain::spec::{Digest, image_ref};
use crate::engine::archive::{self, ArchiveManifest, Kind, StreamedArchive};
use crate::engine::layers::{self, Blob, Interruptible, LayerExport, MANIFEST_MEDIA_TYPE};
use crate::engine::{ImageLoad, LayerData};
use crate::limits::MAX_ARCHIVE_METADATA_BYTES;
use crate::os::cancel::Cancel;

/// The directory of an OCI image layout that holds the blobs.
const BLOBS: &str = "blobs/sha256/";

/// The response of `GET /images/ID/json`.
#[derive(Deserialize)]
struct Image {
    #[serde(rename = "RootFS", default)]
    root_fs: RootFs,
    #[serde(rename = "GraphDriver", default)]
    graph_driver: Value,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase")]
struct RootFs {
    layers: Option<Vec<Digest>>,
}

impl Docker {
    fn inspect_layers(&self, id: &str) -> EngineResult<Option<Image>> {
        let target = format!("/images/{}/json", url::escape(id));
        let request = ApiRequest::get("inspect image", id, target);
        self.transport.call(&request)?.json_if_found(&request)
    }

    pub(in crate::engine) fn image_layers(&self, id: &str) -> EngineResult<Option<Vec<Digest>>> {
        Ok(self.inspect_layers(id)?.map(|image| image.root_fs.layers.unwrap_or_default()))
    }

    /// Compares the diff IDs in a Podman image's configuration with those of its real layers.
    pub(in crate::engine) fn is_forged(&self, id: &str) -> EngineResult<bool> {
        if !self.is_podman() {
            return Ok(false);
        }
        let Some(image) = self.inspect_layers(id)? else { return Ok(false) };
        let diff_ids = image.root_fs.layers.unwrap_or_default();
        let claimed = || diff_ids.iter().map(|diff_id| diff_id.hex().to_owned());
        // Podman derives a layer's ID from its parent's ID and its content, and the overlay driver
        // names a directory after it.
        let top_layer = claimed()
            .reduce(|parent, hex| Digest::of(format!("{parent}+{hex}").as_bytes()).hex().into());
        let directory = image.graph_driver["Data"]["UpperDir"].as_str().unwrap_or_default();
        if top_layer.is_some_and(|layer| directory.ends_with(&format!("/{layer}/diff"))) {
            return Ok(false);
        }
        // Other drivers do not report the ID, and a partial pull derives it differently. An export
        // names each layer after its content.
        let exported = self.exported_layers(id, &Cancel::default())?;
        Ok(!exported.into_iter().map(|(path, _)| path).eq(claimed().map(|hex| hex + ".tar")))
    }

    /// Returns true if Docker keeps its images in containerd's image store.
    pub(in crate::engine) fn uses_containerd_store(&self) -> EngineResult<bool> {
        Ok(!self.is_podman() && !self.info()?.stores_images_in_data_root())
    }

    pub(super) fn info(&self) -> EngineResult<Info> {
        self.transport.get_json(&ApiRequest::get("get engine data directory", "", "/info"))
    }

    pub(in crate::engine) fn spool_directory(&self) -> Option<PathBuf> {
        if self.is_podman() {
            let request = ApiRequest::get("get engine data directory", "", "/libpod/info");
            let info: Value = self.transport.get_json(&request).ok()?;
            return info["store"]["imageCopyTmpDir"].as_str().map(PathBuf::from);
        }
        let info = self.info().ok().filter(Info::stores_images_in_data_root)?;
        Some(Path::new(&info.docker_root_dir).join("tmp")).filter(|path| path.is_absolute())
    }

    pub(in crate::engine) fn may_load_images(&self) -> bool {
        !self.is_podman() || podman::policy::accepts_everything(&self.transport.socket)
    }

    pub(in crate::engine) fn load_image(
        &self,
        image: &ImageLoad,
        cancel: &Cancel,
    ) -> EngineResult<String> {
        let (archive, id) = match self.uses_containerd_store()? {
            true => self.oci_archive(image, cancel)?,
            false => (docker_archive(image)?, Digest::of(image.config)),
        };
        // The archive has no tag. If a load moves a tag, the containerd image store deletes the
        // image that had it, which a rollback may need.
        if let Err(error) = self.load_images(&mut Interruptible(archive.finish(), cancel)) {
            return Err(EngineError { call: "load", object: image.name.into(), ..error });
        }
        let missing = || image.error("the engine finished the load, but the image is missing");
        let id = self.image_id(id.as_str())?.ok_or_else(missing)?;
        self.tag_image(&id, &image_ref::normalize(image.name))?;
        Ok(id)
    }

    /// Returns an OCI image layout without the blobs that Docker has, and its manifest's digest.
    fn oci_archive(
        &self,
        image: &ImageLoad,
        cancel: &Cancel,
    ) -> EngineResult<(StreamedArchive, Digest)> {
        let mut archive = StreamedArchive::default();
        let add_file = |path: &Path| {
            let mut content = Interruptible(image.open(path)?.0, cancel);
            let digest = layers::copy_and_hash(&mut content, &mut io::sink());
            let digest = digest.map_err(|error| {
                image.error(format!("failed to read {}: {error}", path.display()))
            })?;
            let (file, size) = image.open(path)?;
            archive.add(&format!("{BLOBS}{}", digest.hex()), size, file);
            Ok(Blob { digest: digest.to_string(), size })
        };
        let layers = image.blobs(|base| self.stored_blobs(base, cancel), add_file)?;
        let mut add_blob = |bytes: &[u8]| {
            let digest = Digest::of(bytes);
            archive.add_bytes(&format!("{BLOBS}{}", digest.hex()), bytes);
            Blob { digest: digest.to_string(), size: bytes.len() as u64 }
        };
        let manifest = layers::manifest(&add_blob(image.config), &layers);
        let Blob { digest, size } = add_blob(manifest.as_bytes());
        let entry = json!({"mediaType": MANIFEST_MEDIA_TYPE, "digest": digest, "size": size});
        let index = json!({"schemaVersion": 2, "manifests": [entry]});
        archive.add_bytes("index.json", index.to_string().as_bytes());
        archive.add_bytes("oci-layout", br#"{"imageLayoutVersion":"1.0.0"}"#);
        Ok((archive, Digest::of(manifest.as_bytes())))
    }

    pub(in crate::engine) fn export_layers(&self, export: &mut LayerExport) -> EngineResult<()> {
        let (id, cancel) = (export.id, export.cancel);
        // A layer's file is named after its diff ID, or in the containerd image store its blob.
        let mut names: Vec<String> = export.missing.iter().map(|it| it.hex().to_owned()).collect();
        if self.uses_containerd_store()? {
            let diff_ids = self.image_layers(id)?.unwrap_or_default();
            let layers = diff_ids.iter().zip(self.stored_blobs(id, cancel)?);
            let wanted = layers.filter(|(diff_id, _)| export.missing.contains(*diff_id));
            names = wanted.filter_map(|(_, blob)| Some(blob?.digest.replace(':', "/"))).collect();
        }
        self.save(id, cancel, |path, _, content| {
            if path.ends_with("/layer.tar") || names.iter().any(|name| path.contains(name)) {
                export.offer(content)?;
            }
            Ok(!export.is_complete())
        })
    }

    /// Returns the blob of each layer of an image in the containerd image store, if it is there.
    /// Only an export names the blobs. That reads the whole image, but writes nothing.
    fn stored_blobs(&self, id: &str, cancel: &Cancel) -> EngineResult<Vec<Option<Blob>>> {
        let blob = |(path, size): (String, Option<u64>)| {
            Some(Blob { digest: format!("sha256:{}", path.strip_prefix(BLOBS)?), size: size? })
        };
        Ok(self.exported_layers(id, cancel)?.into_iter().map(blob).collect())
    }

    /// Returns the path of each layer in an export of an image, and its size if the export has it.
    fn exported_layers(
        &self,
        id: &str,
        cancel: &Cancel,
    ) -> EngineResult<Vec<(String, Option<u64>)>> {
        let (mut sizes, mut manifests) = (BTreeMap::new(), Vec::<ArchiveManifest>::new());
        self.save(id, cancel, |path, size, content| {
            if path == "manifest.json" {
                let parsed = serde_json::from_reader(content.take(MAX_ARCHIVE_METADATA_BYTES));
                manifests = parsed.map_err(|error| {
                    let message = format!("failed to read manifest.json: {error}");
                    EngineError::new(Transient, "export image", id, message)
                })?;
            }
            sizes.insert(path, size);
            Ok(true)
        })?;
        let paths = manifests.iter().take(1).flat_map(|image| &image.layers);
        Ok(paths.map(|path| (path.clone(), sizes.get(path).copied())).collect())
    }

    /// Exports an image, and calls `visit` with the path, size and content of each file in the
    /// archive for as long as it returns true.
    fn save(
        &self,
        id: &str,
        cancel: &Cancel,
        mut visit: impl FnMut(String, u64, &mut dyn Read) -> EngineResult<bool>,
    ) -> EngineResult<()> {
        let request =
            ApiRequest::get("export image", id, format!("/images/{}/get", url::escape(id)))
                .with_timeout_class(TimeoutClass::Archive);
        let agent = self.transport.dedicated_agent();
        let cancel_handle = agent.clone();
        if !cancel.begin(move || cancel_handle.shutdown()) {
            return Err(request.error(Transient, "the pull was canceled"));
        }
        let mut body = self.transport.stream(&agent, &request, &[(404, ImageNotFound)])?;
        let to_error = |error| Some(request.body_error(&error));
        let visited = archive::for_each_entry(&mut body, to_error, |path, kind, content| {
            let Kind::File(size) = kind else { return Ok(()) };
            if visit(path, size, content).map_err(Some)? { Ok(()) } else { Err(None) }
        });
        visited.err().flatten().map_or(Ok(()), Err)
    }
}

/// Returns an archive in the format of `docker save`.
fn docker_archive(image: &ImageLoad) -> EngineResult<StreamedArchive> {
    let mut archive = StreamedArchive::default();
    let names: Vec<_> = (0..image.layers.len()).map(|index| format!("{index}.tar")).collect();
    let manifest = json!([{"Config": "config.json", "Layers": names}]);
    // Podman reads the archive from its start for each file that it looks up.
    archive.add_bytes("manifest.json", manifest.to_string().as_bytes());
    archive.add_bytes("config.json", image.config);
    for (name, layer) in names.iter().zip(&image.layers) {
        match layer {
            LayerData::Present => archive.add_bytes(name, b""),
            LayerData::File(path) => {
                let (file, size) = image.open(path)?;
                archive.add(name, size, file);
            }
        }
    }
    Ok(archive)
}
