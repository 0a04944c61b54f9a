//! Handlers for images and volumes. Each one calls the engine, which may be slow, so they run on
//! the request's own thread instead of a shared worker.

use std::io::Read;

use crate::api::backend::{Backend, PruneResult};
use crate::api::convert::inventory::{image, image_without_users, volume};
use crate::api::error::ApiError;
use crate::api::http::response::Reply;
use crate::api::route::InventoryRequest;
use crate::api::wire;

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
