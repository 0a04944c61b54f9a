//! Handlers for images and volumes.

use std::io::Read;

use crate::api::backend::{Backend, Inventory, PruneResult};
use crate::api::convert::inventory::{image, image_without_users, volume};
use crate::api::error::ApiResult;
use crate::api::http::response::Reply;
use crate::api::route::InventoryRoute::{self, *};
use crate::api::wire;
use crate::domain::protocol::Request;
use crate::domain::spec::{Image, image_ref};

/// Handles an API request that lists, loads, prunes or removes images or volumes, and waits for the
/// engine. `body` is read only when loading images.
pub fn handle(
    backend: &dyn Inventory,
    route: InventoryRoute,
    body: &mut dyn Read,
) -> ApiResult<Reply> {
    let removed = |kind, name| wire::MessageResponse::new(format!("{kind} {name} was removed"));
    Ok(match route {
        ListImages => {
            let untrusted = backend.untrusted_workloads();
            Reply::list(backend.images()?.into_iter().map(image).map(|item| {
                let own = untrusted.iter().filter(|(_, id)| *id == item.id);
                wire::Image { untrusted_for: own.map(|(key, _)| key.to_string()).collect(), ..item }
            }))
        }
        ListVolumes(name) => Reply::list(backend.volumes(name.as_deref())?.into_iter().map(volume)),
        LoadImages { name, trust } => {
            let loaded = backend.load_images(body, name.as_deref(), trust)?;
            Reply::list(loaded.into_iter().map(image_without_users))
        }
        ListLayers(image) => Reply::ok(&backend.image_layers(&image)?),
        PruneImages { dry_run } => {
            let PruneResult { removed, failed } = backend.prune_images(dry_run)?;
            let items = removed.into_iter().map(image_without_users).collect();
            Reply::ok(&wire::PrunedImages { items, failed })
        }
        RemoveImage(name) => {
            backend.remove_image(&name)?;
            Reply::ok(&removed("image", name))
        }
        RemoveVolume(name) => {
            backend.remove_volume(&name)?;
            Reply::ok(&removed("volume", name))
        }
    })
}

/// Starts the task that pulls an image. If a workload uses the image, its platform and registry
/// apply, because the pull moves that workload's tag.
pub fn pull(backend: &dyn Backend, name: &str) -> ApiResult<Reply> {
    let mut used = backend.workloads().into_iter().map(|status| status.manifest.spec.image_ref());
    let image = match used.find(|used| image_ref::is_same(&used.name, name)) {
        Some(used) => Image { name: name.into(), ..used },
        None => Image::new(name),
    };
    Ok(Reply::json(202, &backend.start_task(Request::Pull(image))?))
}
