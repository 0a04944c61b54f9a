//! Finds the users of images and volumes, and removes images. The API, image garbage collection,
//! `remove-first` updates and an ioFog Controller's prune requests share these functions.

use std::collections::BTreeMap;

use parking_lot::MutexGuard;

use super::images::origins;
use super::{AgentContext, now};
use crate::api::backend::{BackendResult, PruneResult};
use crate::domain::ids::ImageId;
use crate::domain::protocol::{Event, Rejection};
use crate::domain::record::managed_images::prunable;
use crate::domain::runtime::inventory::users_of_image;
use crate::domain::runtime::{EngineResult, ResourceUser, StoredImage, StoredVolume};
use crate::domain::status::inventory::{anonymous_volume_usage, workload_usage};
use crate::engine::Engine;
use crate::os::disk;
use crate::store::Requester;

/// Returns all containers and workloads that use an image or a volume.
pub fn list_resource_users(context: &AgentContext) -> EngineResult<Vec<ResourceUser>> {
    list_users(context, &[])
}

/// Like [`list_resource_users`], but workloads without a container also count as users of their
/// anonymous volumes among `volumes`.
pub fn list_users(
    context: &AgentContext,
    volumes: &[StoredVolume],
) -> EngineResult<Vec<ResourceUser>> {
    // List containers before workloads. A container created in between then belongs to one of the
    // listed workloads, so its image and volumes are not missed.
    let engine = context.engine.get()?;
    let containers = engine.resource_users()?;
    let mut resource_users = containers.clone();
    resource_users.extend(context.downloads.resource_users());
    let mut ids: BTreeMap<String, String> = BTreeMap::new();
    for status in context.status_cache.workloads() {
        resource_users.push(anonymous_volume_usage(&status, &containers, volumes));
        resource_users.extend(workload_usage(&status, |image| -> EngineResult<String> {
            if !ids.contains_key(image) {
                let id = origins::image_id(context, engine, image)?;
                ids.insert(image.to_owned(), id.unwrap_or_default());
            }
            Ok(ids[image].clone())
        })?);
    }
    Ok(resource_users)
}

/// Removes the images that bargee has pulled and that nothing uses.
pub fn prune_images(context: &AgentContext, dry_run: bool) -> BackendResult<PruneResult> {
    let _lock = if dry_run { None } else { Some(lock_for_removal(context)?) };
    let images = context.engine.get()?.images()?;
    let candidates = context.status_cache.status().managed_images.candidates(now().instant);
    let mut pruned = PruneResult::default();
    for image in prunable(images, &candidates, &list_resource_users(context)?) {
        // A removal forgets the origin.
        let named = context.origins.named(image.clone());
        match if dry_run { Ok(true) } else { remove_unused(context, &image) } {
            Ok(true) => pruned.removed.push(named),
            Ok(false) => {}
            Err(error) => pruned.failed.push(error.to_string()),
        }
    }
    Ok(pruned)
}

/// Acquires the lock for removing an image or volume. Fails while reconciliation is paused. Also
/// fails while another removal is in progress, because each removal blocks an API thread until the
/// files are deleted.
pub fn lock_for_removal(context: &AgentContext) -> Result<MutexGuard<'_, ()>, Rejection> {
    check_not_quiesced(context, "removed")?;
    // If the disk is full, release reserved space now, because Podman needs free space even to list
    // images.
    context.removal_reserve.make_room(Requester::User);
    let text = "another image or volume is being removed; retry when that has finished";
    context.removal_lock.try_lock().ok_or_else(|| Rejection::Busy(text.to_owned()))
}

pub fn check_not_quiesced(context: &AgentContext, past_participle: &str) -> Result<(), Rejection> {
    if context.status_cache.status().quiesced.is_none() {
        return Ok(());
    }
    let text = format!(
        "reconciliation is paused, so nothing can be {past_participle}; run `bargee resume` first"
    );
    Err(Rejection::Conflict(text))
}

/// Removes an image if it is still unused, and returns true if it was removed. Usage is rechecked
/// because removing earlier images may have taken a long time.
fn remove_unused(context: &AgentContext, image: &StoredImage) -> EngineResult<bool> {
    let is_unused = users_of_image(&image.id, &list_resource_users(context)?).is_empty();
    if is_unused {
        remove(context, image, Requester::User)?;
    }
    Ok(is_unused)
}

/// Removes an image, and tells the reconciler about the removal and the new disk usage.
pub fn remove(
    context: &AgentContext,
    image: &StoredImage,
    requester: Requester,
) -> EngineResult<()> {
    let engine = context.engine.get()?;
    context.removal_reserve.make_room(requester);
    engine.remove_image(image)?;
    let names = context.origins.named(image.clone()).tags;
    context.origins.forget(&image.id);
    log::info!("removed image {} ({})", names.join(", "), image.id);
    // Telling the reconciler that an image was removed fails only during shutdown. The removed
    // image then stays on the list of images that bargee pulled, which is harmless.
    context.send(Event::ImageRemoved(ImageId::new(&*image.id)));
    report_disk_usage(context, engine);
    Ok(())
}

/// Tells the reconciler how full the disk with the engine's images is, if the agent can see that
/// disk. Makes no engine call.
pub fn report_disk_usage(context: &AgentContext, engine: &Engine) {
    if let Some(percent) = engine.image_directory().and_then(|root| disk::used_percent(&root)) {
        context.send(Event::ImageDiskUsage(percent));
    }
}
