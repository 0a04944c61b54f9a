//! Sends a built image to the device, without the layers that the device has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::builder::{Builder, temporary_file};
use crate::api::http::query::encode;
use crate::api::wire::{Image, ImageLayers, List, UPLOADED_CONFIG};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::output::progress::{ProgressReader, TransferProgress};
use crate::cli::text;
use crate::compose::clean_path;

/// Asks the device for its platform, and for what an upload of `image` may leave out.
pub(super) fn layers(cx: &mut Context, image: &str) -> Result<ImageLayers> {
    let layers = cx.get(&format!("/v1/images:layers?image={}", encode(image)));
    layers.map_err(|error| error.with_not_found_hint("upgrade bargee on the device"))
}

/// Sends `image` from the builder's image store to the device.
pub(super) fn send(cx: &mut Context, builder: Builder, image: &str) -> Result {
    let device = layers(cx, image)?;
    if builder.image_id(image).as_deref() == Some(device.id.trim_start_matches("sha256:")) {
        cx.io.note(&format!("the device already has this build of {image}"));
        return Ok(());
    }
    let saved = builder.save(image).and_then(SavedImage::read);
    let saved = saved.map_err(|error| export_error(image, &error))?;
    let uploaded = match upload(cx, &saved, &device, image) {
        // No engine promises to reuse the layers of another image.
        Err(ApiError::Rejected(409, detail)) if saved.shared_layers(&device) > 0 => {
            cx.io.warn(&format!("{}; trying again with all layers", detail.message));
            let device = ImageLayers { images: Vec::new(), ..layers(cx, image)? };
            upload(cx, &saved, &device, image)
        }
        uploaded => uploaded,
    };
    uploaded.map_err(|error| match error {
        // The default hint would blame the connection to the engine.
        ApiError::Rejected(503, detail) => CliError::failed(detail.message),
        error => error.into(),
    })
}

fn export_error(image: &str, error: &io::Error) -> CliError {
    CliError::failed(format!("failed to export {image}: {error}"))
        .with_hint("the image must fit into TMPDIR twice")
}

fn upload(
    cx: &mut Context,
    saved: &SavedImage,
    device: &ImageLayers,
    image: &str,
) -> Result<(), ApiError> {
    let missing = saved.missing_layers(device);
    let packed = saved.pack(&missing);
    let (mut file, size) = packed.map_err(|it| ApiError::NoResponse(export_error(image, &it)))?;
    let progress = TransferProgress::new(cx.io);
    let mut source = ProgressReader::new(&mut file, size, progress, cx.io.stderr);
    let path = format!("/v1/images:load?image={}", encode(image));
    let loaded = cx.client.upload::<List<Image>>(&path, &mut source, |it| export_error(image, it));
    drop(source);
    loaded?;
    let total = text::count(saved.layers.len(), "layer", "layers");
    cx.io.note(&format!("sent {image}: {} of {total}, {}", missing.len(), text::bytes(size)));
    Ok(())
}

/// The place of a file in a tar archive.
#[derive(Clone, Copy)]
struct Extent {
    offset: u64,
    size: u64,
}

/// An archive from `docker save` or `podman save` with one image.
struct SavedImage {
    archive: File,
    config: Extent,
    /// The diff ID and the file of each layer, lowest first. A file may be compressed.
    layers: Vec<(String, Extent)>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    config: PathBuf,
    layers: Option<Vec<PathBuf>>,
}

#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

impl SavedImage {
    fn read(archive: File) -> io::Result<Self> {
        let absolute = |path: &Path| clean_path(&Path::new("/").join(path));
        let (mut files, mut links) = (BTreeMap::new(), BTreeMap::new());
        for entry in tar::Archive::new(&archive).entries_with_seek()? {
            let entry = entry?;
            let path = absolute(&entry.path()?);
            // A layer that occurs twice is a symbolic link.
            if let Some(target) = entry.link_name()? {
                links.insert(path.clone(), absolute(&path.with_file_name(&*target)));
            }
            files.insert(path, Extent { offset: entry.raw_file_position(), size: entry.size() });
        }
        let find = |path: &Path| {
            let path = absolute(path);
            let extent = files.get(links.get(&path).unwrap_or(&path)).copied();
            extent.ok_or_else(|| io::Error::other(format!("the archive lacks {}", path.display())))
        };
        let manifest = open(&archive, find(Path::new("manifest.json"))?)?;
        let [manifest]: [Manifest; 1] = serde_json::from_reader(io::BufReader::new(manifest))?;
        let config = find(&manifest.config)?;
        let parsed: Config = serde_json::from_reader(io::BufReader::new(open(&archive, config)?))?;
        let layers = parsed.rootfs.diff_ids.into_iter().flatten();
        let layers = layers.zip(manifest.layers.iter().flatten());
        let layers = layers.map(|(diff_id, path)| Ok((diff_id, find(path)?)));
        let layers = layers.collect::<io::Result<_>>()?;
        Ok(Self { archive, config, layers })
    }

    /// Returns how many leading layers an image on the device has too. An engine reuses a layer
    /// only if all layers below it match.
    fn shared_layers(&self, device: &ImageLayers) -> usize {
        let shared = |other: &Vec<String>| {
            other.iter().zip(&self.layers).take_while(|(other, own)| **other == own.0).count()
        };
        device.images.iter().map(shared).max().unwrap_or(0)
    }

    fn missing_layers(&self, device: &ImageLayers) -> Vec<&(String, Extent)> {
        let mut known: BTreeSet<&String> = device.received.iter().collect();
        let layers = self.layers.iter().skip(self.shared_layers(device));
        layers.filter(|layer| known.insert(&layer.0)).collect()
    }

    /// Returns a temporary file with the compressed upload of `layers`, and its size.
    fn pack(&self, layers: &[&(String, Extent)]) -> io::Result<(File, u64)> {
        let encoder = zstd::Encoder::new(temporary_file()?, zstd::DEFAULT_COMPRESSION_LEVEL)?;
        let mut upload = tar::Builder::new(encoder);
        let layers = layers.iter().map(|layer| (layer.0.trim_start_matches("sha256:"), layer.1));
        for (name, extent) in [(UPLOADED_CONFIG, self.config)].into_iter().chain(layers) {
            let mut header = tar::Header::new_gnu();
            header.set_size(extent.size);
            upload.append_data(&mut header, name, open(&self.archive, extent)?)?;
        }
        let mut file = upload.into_inner()?.finish()?;
        let size = file.stream_position()?;
        file.rewind().map(|()| (file, size))
    }
}

fn open(mut archive: &File, extent: Extent) -> io::Result<io::Take<&File>> {
    archive.seek(SeekFrom::Start(extent.offset))?;
    Ok(archive.take(extent.size))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_has_each_layer_above_the_shared_ones_once_unless_it_was_received() {
        let layers = ["a", "b", "c", "d", "b", "e", "e"];
        let extent = Extent { offset: 0, size: 0 };
        let layers = layers.map(|diff_id| (diff_id.to_owned(), extent)).into();
        let saved = SavedImage { archive: temporary_file().unwrap(), config: extent, layers };
        let list = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
        let images = vec![list("ax"), list("abxd"), list("xbcd")];
        let device = ImageLayers { images, received: list("c"), ..ImageLayers::default() };
        let missing = saved.missing_layers(&device);
        assert_eq!(Vec::from_iter(missing.iter().map(|layer| &*layer.0)), ["d", "b", "e"]);
    }
}
