//! Receives an image that the CLI has built, without the layers that the device already has.
//!
//! The upload is a tar archive with the image's configuration as `config.json`, followed by layers
//! that are named after the digits of their diff IDs. Layers are staged like those of a download, so
//! an interrupted upload keeps the ones that were complete.

use std::io::{self, ErrorKind, Read};

use serde::Deserialize;

use super::download::local_images;
use super::staging::Staging;
use crate::agent::AgentContext;
use crate::api::backend::{BackendError, BackendResult};
use crate::api::wire::{ImageLayers, UPLOADED_CONFIG};
use crate::domain::images::download_plan::choose_base;
use crate::domain::protocol::Rejection;
use crate::domain::runtime::EngineErrorKind::Transient;
use crate::domain::spec::Digest;
use crate::engine::{self, Engine, ImageLoad, LayerData};
use crate::limits::MAX_ARCHIVE_METADATA_BYTES;
use crate::os::cancel::Cancel;
use crate::registry::Platform;

#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<Digest>,
}

/// Returns what an upload of `image` may leave out.
pub fn layers(context: &AgentContext, engine: &Engine, image: &str) -> BackendResult<ImageLayers> {
    let digests = |layers: Vec<Digest>| layers.iter().map(Digest::to_string).collect::<Vec<_>>();
    Ok(ImageLayers {
        platform: Platform::native().to_string(),
        id: engine.image_id(image)?.unwrap_or_default(),
        images: local_images(engine, None)?.into_iter().map(|it| digests(it.layers)).collect(),
        received: digests(context.downloads.staged_layers(image)),
    })
}

/// Loads the uploaded image, and gives it the tag `name`. Nothing is synced to disk.
///
/// # Errors
/// A conflict if an upload with all layers could succeed.
pub fn load(
    context: &AgentContext,
    engine: &Engine,
    name: &str,
    archive: &mut dyn Read,
) -> BackendResult<()> {
    let conflict = |cause: &str| Rejection::Conflict(format!("failed to load {name}: {cause}"));
    let cancel = Cancel::default();
    let staging = context.downloads.try_lock(name, &cancel);
    let staging = staging.ok_or_else(|| conflict("it is being pulled or loaded already"))?;
    let (config, diff_ids) = receive(&staging, archive).map_err(|error| {
        let message = format!("failed to receive {name}: {error}");
        match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => BackendError::InvalidBody(message),
            _ => BackendError::Unavailable(message),
        }
    })?;
    let images = local_images(engine, None)?;
    let base = choose_base(&diff_ids, &images).map(|image| image.id.as_str());
    staging.protect(name, base.map(str::to_owned).into_iter());
    let reusable = base.map_or(Ok(0), |id| engine.reusable_layers(id, &diff_ids))?;
    let locate = |(index, diff_id): (usize, &Digest)| match staging.layer(diff_id) {
        file if file.exists() => Ok(LayerData::File(file)),
        _ if index < reusable => Ok(LayerData::Present),
        _ => Err(conflict(&format!("layer {diff_id} is neither in the upload nor on the device"))),
    };
    let layers = diff_ids.iter().enumerate().map(locate).collect::<Result<_, _>>()?;
    let image = ImageLoad { name, config: &config, base, layers };
    if let Err(error) = engine.load_image(&image, &cancel) {
        diff_ids.iter().for_each(|diff_id| staging.delete_if_damaged(diff_id));
        let is_partial = diff_ids.iter().any(|diff_id| !staging.layer(diff_id).exists());
        return Err(match error.kind == Transient && is_partial {
            true => conflict(&error.message).into(),
            false => error.into(),
        });
    }
    staging.finish(&diff_ids);
    Ok(())
}

/// Verifies and stages the layers in `archive`. Returns the configuration and its diff IDs.
fn receive(staging: &Staging<'_>, archive: &mut dyn Read) -> io::Result<(Vec<u8>, Vec<Digest>)> {
    let invalid = |text: String| io::Error::new(ErrorKind::InvalidData, text);
    let (mut config, mut diff_ids) = (Vec::new(), Vec::new());
    engine::for_each_archived_file(archive, |name, content| {
        if name == UPLOADED_CONFIG && config.is_empty() {
            content.take(MAX_ARCHIVE_METADATA_BYTES).read_to_end(&mut config)?;
            diff_ids = serde_json::from_slice::<Config>(&config)?.rootfs.diff_ids;
            return staging.prepare();
        }
        let diff_id = diff_ids.iter().find(|diff_id| diff_id.hex() == name);
        let diff_id =
            diff_id.ok_or_else(|| invalid(format!("{name:?} is not one of its layers")))?;
        staging.write_layer(diff_id, staging.free_bytes()?, |out| io::copy(content, out).map(drop))
    })?;
    if config.is_empty() {
        return Err(invalid(format!("{UPLOADED_CONFIG} is missing")));
    }
    // Closing a TCP connection with unread data would reset it, and could lose the response.
    io::copy(&mut archive.take(MAX_ARCHIVE_METADATA_BYTES), &mut io::sink())?;
    Ok((config, diff_ids))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::images::staging::Downloads;

    #[test]
    fn upload_with_a_forged_layer_fails_and_keeps_the_layers_before_it() {
        let [first, second] = [b"one", b"two"].map(|content| Digest::of(content));
        let config = serde_json::json!({"rootfs": {"diff_ids": [first, second]}}).to_string();
        let mut archive = tar::Builder::new(Vec::new());
        for (name, text) in [(UPLOADED_CONFIG, &*config), (first.hex(), "one"), (second.hex(), "x")]
        {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        let (data, cancel) = (tempfile::tempdir().unwrap(), Cancel::default());
        let downloads = Downloads::new(data.path());
        let staging = downloads.lock("web", &cancel).unwrap();
        let error = receive(&staging, &mut &archive.into_inner().unwrap()[..]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
        assert_eq!(downloads.staged_layers("web"), [first]);
    }
}
