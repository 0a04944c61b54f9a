//! Handlers for images and volumes. Each one calls the engine, which may be slow, so they run on
//! the request's own thread instead of a shared worker.

use std::io::Read;

use crate::api::backend::{Backend, PruneResult};
use crate::api::convert::inventory::{image, image_without_users, volume};
use crate::api::http::response::{ApiError, Reply};
use crate::api::wire;

/// An API request that concerns images or volumes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InventoryRequest {
    /// List all images.
    Images,
    /// Remove an image by name or ID.
    RemoveImage(String),
    /// Remove unused images that the agent itself pulled.
    PruneImages {
        /// Only report which images would be removed.
        dry_run: bool,
    },
    /// Load the images from the archive in the request body.
    LoadImages,
    /// List the named volumes managed by bargee.
    Volumes,
    /// Remove a volume, given as `application/name` or by its name in the engine.
    RemoveVolume(String),
}

/// Handles an image or volume request. `body` is read only when loading images.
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
