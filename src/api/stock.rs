//! Images and volumes as the JSON of the API. The engine is asked for each answer, which may take
//! long, so none is given on a thread that others wait for.

use std::collections::BTreeSet;
use std::io::Read;

use super::backend::{Backend, PruneResult, WithUsers};
use super::reply::{ApiError, Reply};
use super::wire;
use crate::domain::stock::{StoredImage, StoredVolume, volume_parts};

/// What is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InventoryRequest {
    /// All images.
    Images,
    /// Remove an image, by a name or its id.
    RemoveImage(String),
    /// Remove images that the agent pulled and that nobody needs; or only say which.
    PruneImages {
        /// Remove nothing.
        dry_run: bool,
    },
    /// Bring the images of the archive in the body onto the device.
    LoadImages,
    /// All named volumes of bargee's.
    Volumes,
    /// Remove a volume, by `application/name` or its name on the engine.
    RemoveVolume(String),
}

/// The answer.
///
/// # Errors
/// The agent's.
pub fn handle(
    backend: &dyn Backend,
    request: &InventoryRequest,
    body: &mut dyn Read,
) -> Result<Reply, ApiError> {
    let message = match request {
        InventoryRequest::Images => {
            let items = backend.images()?.into_iter().map(image).collect();
            return Ok(Reply::json(200, &wire::List { items }));
        }
        InventoryRequest::Volumes => {
            let items = backend.volumes()?.into_iter().map(volume).collect();
            return Ok(Reply::json(200, &wire::List { items }));
        }
        InventoryRequest::PruneImages { dry_run } => {
            let PruneResult { removed, failed } = backend.prune_images(*dry_run)?;
            let items = removed.into_iter().map(image_without_users).collect();
            return Ok(Reply::json(200, &wire::Pruned { items, failed }));
        }
        InventoryRequest::LoadImages => {
            let items = backend.load_images(body)?.into_iter().map(image_without_users).collect();
            return Ok(Reply::json(200, &wire::List { items }));
        }
        InventoryRequest::RemoveImage(name) => backend.remove_image(name)?,
        InventoryRequest::RemoveVolume(name) => backend.remove_volume(name)?,
    };
    Ok(Reply::json(200, &wire::Done { message }))
}

/// One of which nobody asked who needs it.
fn image_without_users(item: StoredImage) -> wire::Image {
    image(WithUsers { item, size_bytes: None, users: BTreeSet::new() })
}

fn image(entry: WithUsers<StoredImage>) -> wire::Image {
    let StoredImage { id, tags, size_bytes: size, created_ms: created_at } = entry.item;
    wire::Image { id, tags, size, created_at, used_by: entry.users.into_iter().collect() }
}

fn volume(entry: WithUsers<StoredVolume>) -> wire::Volume {
    let (application, name) = volume_parts(&entry.item.name).unwrap_or_default();
    wire::Volume {
        application: application.to_owned(),
        name: name.to_owned(),
        engine_name: entry.item.name.clone(),
        size: entry.size_bytes,
        used_by: entry.users.into_iter().collect(),
    }
}
