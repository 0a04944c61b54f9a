//! Lists images and volumes with their users, removes them, and loads image archives. These
//! operations run only at a user's request, on the API's threads.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use parking_lot::{Mutex, MutexGuard};

use crate::agent::AgentContext;
use crate::agent::monitor::message::Message;
use crate::api::backend::{BackendError, PruneResult, WithUsers};
use crate::domain::ids::ImageId;
use crate::domain::protocol::event::Event;
use crate::domain::protocol::response::Rejection;
use crate::domain::record::managed_images::prunable;
use crate::domain::runtime::error::EngineError;
use crate::domain::runtime::inventory::{
    ResourceUser, StoredImage, StoredVolume, users_of_image, users_of_volume, volume_name,
};
use crate::domain::status::inventory::workload_usage;
use crate::limits;
use crate::os::disk;

/// Removes images and volumes, one at a time.
#[derive(Debug, Default)]
pub struct Inventory(Mutex<()>);

/// Lists all images, each with the containers and workloads that use it.
pub fn images(context: &AgentContext) -> Result<Vec<WithUsers<StoredImage>>, BackendError> {
    let images = context.engine.get()?.images()?;
    let resource_users = list_resource_users(context)?;
    let items = images.into_iter().map(|item| {
        let (users, size) = (users_of_image(&item.id, &resource_users), item.size_bytes);
        WithUsers { item, size_bytes: Some(size), users }
    });
    Ok(items.collect())
}

/// Lists bargee's volumes, each with the containers and workloads that use it. Sizes are computed
/// until a limit on the total number of files visited is reached.
pub fn volumes(context: &AgentContext) -> Result<Vec<WithUsers<StoredVolume>>, BackendError> {
    let volumes = context.engine.get()?.volumes()?;
    let resource_users = list_resource_users(context)?;
    let mut file_budget = limits::MAX_VOLUME_SCAN_ENTRIES;
    let items = volumes.into_iter().map(|item| {
        let users = users_of_volume(&item.name, &resource_users);
        WithUsers {
            size_bytes: disk::used_bytes(Path::new(&item.path), &mut file_budget),
            item,
            users,
        }
    });
    Ok(items.collect())
}

/// Returns all containers and workloads that use an image or a volume.
fn list_resource_users(context: &AgentContext) -> Result<Vec<ResourceUser>, EngineError> {
    // List containers before workloads. A container created in between then belongs to one of the
    // listed workloads, so its image and volumes are not missed.
    let mut resource_users = context.engine.get()?.resource_users()?;
    let mut ids = BTreeMap::new();
    for status in context.status_cache.workloads() {
        let workload_users = workload_usage(&status, |image| match ids.get(image) {
            Some(id) => Ok::<String, EngineError>(String::clone(id)),
            None => {
                let id = context.engine.get()?.image_id(image)?.unwrap_or_default();
                ids.insert(image.to_owned(), id.clone());
                Ok(id)
            }
        });
        resource_users.extend(workload_users?);
    }
    Ok(resource_users)
}

impl Inventory {
    /// Removes an unused image and returns a confirmation message. Fails if the image does not
    /// exist or is in use, or if the engine reports an error.
    pub fn remove_image(&self, context: &AgentContext, name: &str) -> Result<String, BackendError> {
        let _removal_lock = self.lock_for_removal(context)?;
        let id = context.engine.get()?.image_id(name)?;
        let image = context
            .engine
            .get()?
            .images()?
            .into_iter()
            .find(|image| Some(&image.id) == id.as_ref());
        let Some(image) = image else {
            return Err(not_found(format!("image {name} not found")));
        };
        reject_if_in_use(
            "image",
            name,
            &users_of_image(&image.id, &list_resource_users(context)?),
        )?;
        remove(context, &image)?;
        Ok(format!("image {name} was removed"))
    }

    /// Removes the unused images that bargee pulled. Returns the removed images and the errors for
    /// those that could not be removed. A dry run only reports what would be removed.
    ///
    /// # Errors
    /// Fails, without removing anything, if the images or their users cannot be listed.
    pub fn prune_images(
        &self,
        context: &AgentContext,
        dry_run: bool,
    ) -> Result<PruneResult, BackendError> {
        let _removal_lock = if dry_run { None } else { Some(self.lock_for_removal(context)?) };
        let images = context.engine.get()?.images()?;
        let pulled = context.status_cache.status().managed_images.clone();
        let mut pruned = PruneResult::default();
        for image in prunable(images, &pulled, &list_resource_users(context)?) {
            match if dry_run { Ok(true) } else { remove_unused(context, &image) } {
                Ok(true) => pruned.removed.push(image),
                Ok(false) => {}
                Err(error) => pruned.failed.push(error.to_string()),
            }
        }
        Ok(pruned)
    }

    /// Removes an unused volume with all its data and returns a confirmation message. Fails if the
    /// volume does not exist or is in use, or if the engine reports an error.
    pub fn remove_volume(
        &self,
        context: &AgentContext,
        name: &str,
    ) -> Result<String, BackendError> {
        let _removal_lock = self.lock_for_removal(context)?;
        let full_name = volume_name(name);
        if !context.engine.get()?.volumes()?.iter().any(|volume| volume.name == full_name) {
            return Err(not_found(format!(
                "volume {name} not found among the volumes managed by bargee"
            )));
        }
        reject_if_in_use(
            "volume",
            name,
            &users_of_volume(&full_name, &list_resource_users(context)?),
        )?;
        context.engine.get()?.remove_volume(&full_name)?;
        log::info!("removed volume {full_name} and its data");
        Ok(format!("volume {name} was removed"))
    }

    /// Takes the lock for removing an image or volume. Fails while reconciliation is quiesced or
    /// another removal is in progress, because each removal occupies an API thread for as long as
    /// the disk needs.
    fn lock_for_removal(&self, context: &AgentContext) -> Result<MutexGuard<'_, ()>, BackendError> {
        check_not_quiesced(context, "removed")?;
        self.0.try_lock().ok_or_else(|| {
            let text = "another image or volume is being removed; retry when that has finished";
            BackendError::Rejected(Rejection::Busy(text.to_owned()))
        })
    }
}

/// Streams an image archive to the engine and returns the images that were loaded.
pub fn load_images(
    context: &AgentContext,
    archive: &mut dyn Read,
) -> Result<Vec<StoredImage>, BackendError> {
    check_not_quiesced(context, "loaded")?;
    let engine = context.engine.get()?;
    let names = engine.load_images(archive)?;
    engine.sync_images()?;
    log::info!("loaded images from an archive: {}", names.join(", "));
    let is_named = |image: &StoredImage| {
        names.contains(&image.id) || image.tags.iter().any(|tag| names.contains(tag))
    };
    Ok(engine.images()?.into_iter().filter(is_named).collect())
}

fn check_not_quiesced(context: &AgentContext, past_participle: &str) -> Result<(), BackendError> {
    if context.status_cache.status().quiesced.is_none() {
        return Ok(());
    }
    let text = format!(
        "reconciliation is paused, so nothing can be {past_participle}; run `bargee resume` first"
    );
    Err(BackendError::Rejected(Rejection::Conflict(text)))
}

/// Removes an image if it is still unused, and returns true if it was removed. Usage is rechecked
/// because removing earlier images may have taken a long time.
fn remove_unused(context: &AgentContext, image: &StoredImage) -> Result<bool, EngineError> {
    let is_unused = users_of_image(&image.id, &list_resource_users(context)?).is_empty();
    if is_unused {
        remove(context, image)?;
    }
    Ok(is_unused)
}

fn remove(context: &AgentContext, image: &StoredImage) -> Result<(), EngineError> {
    context.engine.get()?.remove_image(image)?;
    log::info!("removed image {} ({})", image.tags.join(", "), image.id);
    // Sending fails only during shutdown. The image then stays on the list of images that bargee
    // pulled, which is harmless.
    let _ = context.inbox.send(Message::Event(Event::ImageRemoved(ImageId::new(&*image.id))));
    Ok(())
}

fn not_found(text: String) -> BackendError {
    BackendError::Rejected(Rejection::NotFound(text))
}

fn reject_if_in_use(kind: &str, name: &str, users: &BTreeSet<String>) -> Result<(), BackendError> {
    if users.is_empty() {
        return Ok(());
    }
    let users: Vec<&str> = users.iter().map(String::as_str).collect();
    let text = format!("{kind} {name} is in use by {}", users.join(", "));
    Err(BackendError::Rejected(Rejection::Conflict(text)))
}
