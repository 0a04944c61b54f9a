//! Lists images and volumes with the containers and workloads that use them, removes them, and
//! loads image archives. These operations run at a user's request, on the API's threads. Image
//! garbage collection shares the helpers.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use parking_lot::MutexGuard;

use super::backend::AgentBackend;
use crate::agent::images::gc;
use crate::agent::images::journaled_pull::Puller;
use crate::agent::{AgentContext, now};
use crate::api::backend::{BackendResult, Inventory, PruneResult, WithUsers};
use crate::domain::ids::ImageId;
use crate::domain::protocol::{Event, Rejection};
use crate::domain::record::managed_images::prunable;
use crate::domain::runtime::inventory::{users_of_image, users_of_volume, volume_name};
use crate::domain::runtime::{EngineResult, ResourceUser, StoredImage, StoredVolume};
use crate::domain::status::inventory::{anonymous_volume_usage, workload_usage};
use crate::limits;
use crate::os::disk;
use crate::store::Requester;

impl Inventory for AgentBackend {
    fn images(&self) -> BackendResult<Vec<WithUsers<StoredImage>>> {
        let images = self.context.engine.get()?.images()?;
        let resource_users = list_resource_users(&self.context)?;
        let items = images.into_iter().map(|item| {
            let users = users_of_image(&item.id, &resource_users);
            WithUsers { size_bytes: Some(item.size_bytes), item, users }
        });
        Ok(items.collect())
    }

    /// Lists the volumes. Their sizes are computed only until a limit on the total number of files
    /// visited is reached.
    fn volumes(&self, engine_name: Option<&str>) -> BackendResult<Vec<WithUsers<StoredVolume>>> {
        let engine = self.context.engine.get()?;
        let volumes = match engine_name {
            Some(name) => Vec::from_iter(engine.find_volume(name)?),
            None => self.context.volume_names.list_volumes(engine)?,
        };
        let resource_users = list_users(&self.context, &volumes)?;
        let mut file_budget = limits::MAX_VOLUME_SCAN_ENTRIES;
        let items = volumes.into_iter().map(|item| {
            let users = users_of_volume(&item.name, &resource_users);
            let size_bytes = disk::used_bytes(Path::new(&item.path), &mut file_budget);
            WithUsers { item, size_bytes, users }
        });
        Ok(items.collect())
    }

    fn remove_image(&self, name: &str) -> BackendResult<()> {
        let _lock = lock_for_removal(self)?;
        let engine = self.context.engine.get()?;
        let id = engine.image_id(name)?;
        let image = engine.images()?.into_iter().find(|image| Some(&image.id) == id.as_ref());
        let image = image.ok_or_else(|| Rejection::NotFound(format!("image {name} not found")))?;
        let users = users_of_image(&image.id, &list_resource_users(&self.context)?);
        reject_if_in_use("image", name, &users)?;
        Ok(remove(&self.context, &image, Requester::User)?)
    }

    fn prune_images(&self, dry_run: bool) -> BackendResult<PruneResult> {
        let _lock = if dry_run { None } else { Some(lock_for_removal(self)?) };
        let context = &self.context;
        let images = context.engine.get()?.images()?;
        let candidates = context.status_cache.status().managed_images.candidates(now().instant);
        let mut pruned = PruneResult::default();
        for image in prunable(images, &candidates, &list_resource_users(context)?) {
            match if dry_run { Ok(true) } else { remove_unused(context, &image) } {
                Ok(true) => pruned.removed.push(image),
                Ok(false) => {}
                Err(error) => pruned.failed.push(error.to_string()),
            }
        }
        Ok(pruned)
    }

    fn load_images(&self, archive: &mut dyn Read) -> BackendResult<Vec<StoredImage>> {
        check_not_quiesced(&self.context, "loaded")?;
        let engine = self.context.engine.get()?;
        let names = engine.load_images(archive)?;
        let puller = Puller::new(&self.context, engine);
        let checks: Vec<_> = names.iter().map(|name| puller.check_loaded(name)).collect();
        engine.sync_images()?;
        checks.into_iter().collect::<EngineResult<()>>()?;
        log::info!("loaded images from an archive: {}", names.join(", "));
        let is_named = |image: &StoredImage| {
            names.contains(&image.id) || image.tags.iter().any(|tag| names.contains(tag))
        };
        let loaded: Vec<StoredImage> = engine.images()?.into_iter().filter(is_named).collect();
        for image in &loaded {
            self.context.send(Event::ImageLoaded(ImageId::new(&*image.id)));
        }
        Ok(loaded)
    }

    fn remove_volume(&self, name: &str) -> BackendResult<()> {
        let _lock = lock_for_removal(self)?;
        let engine = self.context.engine.get()?;
        let full_name = volume_name(name);
        let volumes = self.context.volume_names.list_volumes(engine)?;
        if !volumes.iter().any(|volume| volume.name == full_name) {
            let text = format!("volume {name} not found among the volumes managed by bargee");
            return Err(Rejection::NotFound(text).into());
        }
        let users = users_of_volume(&full_name, &list_users(&self.context, &volumes)?);
        reject_if_in_use("volume", name, &users)?;
        engine.remove_volume(&full_name)?;
        self.context.volume_names.forget(&full_name);
        log::info!("removed volume {full_name} and its data");
        Ok(())
    }
}

/// Returns all containers and workloads that use an image or a volume.
pub fn list_resource_users(context: &AgentContext) -> EngineResult<Vec<ResourceUser>> {
    list_users(context, &[])
}

/// Like [`list_resource_users`], but workloads without a container also count as users of their
/// anonymous volumes among `volumes`.
fn list_users(context: &AgentContext, volumes: &[StoredVolume]) -> EngineResult<Vec<ResourceUser>> {
    // List containers before workloads. A container created in between then belongs to one of the
    // listed workloads, so its image and volumes are not missed.
    let engine = context.engine.get()?;
    let containers = engine.resource_users()?;
    let mut resource_users = containers.clone();
    let mut ids: BTreeMap<String, String> = BTreeMap::new();
    for status in context.status_cache.workloads() {
        resource_users.push(anonymous_volume_usage(&status, &containers, volumes));
        resource_users.extend(workload_usage(&status, |image| -> EngineResult<String> {
            if !ids.contains_key(image) {
                ids.insert(image.to_owned(), engine.image_id(image)?.unwrap_or_default());
            }
            Ok(ids[image].clone())
        })?);
    }
    Ok(resource_users)
}

/// Acquires the lock for removing an image or volume. Fails while reconciliation is paused. Also
/// fails while another removal is in progress, because each removal blocks an API thread until the
/// files are deleted.
fn lock_for_removal(backend: &AgentBackend) -> Result<MutexGuard<'_, ()>, Rejection> {
    check_not_quiesced(&backend.context, "removed")?;
    // If the disk is full, release reserved space now, because Podman needs free space even to list
    // images.
    backend.context.removal_reserve.make_room(Requester::User);
    let text = "another image or volume is being removed; retry when that has finished";
    backend.removal_lock.try_lock().ok_or_else(|| Rejection::Busy(text.to_owned()))
}

fn check_not_quiesced(context: &AgentContext, past_participle: &str) -> Result<(), Rejection> {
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
    log::info!("removed image {} ({})", image.tags.join(", "), image.id);
    // Telling the reconciler that an image was removed fails only during shutdown. The removed
    // image then stays on the list of images that bargee pulled, which is harmless.
    context.send(Event::ImageRemoved(ImageId::new(&*image.id)));
    gc::report_disk_usage(context, engine);
    Ok(())
}

fn reject_if_in_use(kind: &str, name: &str, users: &BTreeSet<String>) -> Result<(), Rejection> {
    if users.is_empty() {
        return Ok(());
    }
    let users: Vec<&str> = users.iter().map(String::as_str).collect();
    let text = format!("{kind} {name} is in use by {}", users.join(", "));
    Err(Rejection::Conflict(text))
}
