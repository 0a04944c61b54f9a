//! Images and volumes: what there is, who needs it, its removal, and images from archives. Asked
//! for by people only, and answered on threads of the API's.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use parking_lot::{Mutex, MutexGuard};

use super::AgentContext;
use super::inbox::Message;
use crate::api::backend::{BackendError, PruneResult, WithUsers};
use crate::domain::effect::Rejection;
use crate::domain::event::Event;
use crate::domain::fault::EngineError;
use crate::domain::pulled::prunable;
use crate::domain::stock::{
    ResourceUser, StoredImage, StoredVolume, users_of_image, users_of_volume, volume_name,
    workload_usage,
};
use crate::limits;
use crate::os::space;

/// What removes images and volumes, one at a time.
#[derive(Debug, Default)]
pub struct Inventory(Mutex<()>);

/// All images, and who needs each.
///
/// # Errors
/// The engine's.
pub fn images(context: &AgentContext) -> Result<Vec<WithUsers<StoredImage>>, BackendError> {
    let images = context.engine.get()?.images()?;
    let resource_users = list_resource_users(context)?;
    let items = images.into_iter().map(|item| {
        let (users, size) = (users_of_image(&item.id, &resource_users), item.size_bytes);
        WithUsers { item, size_bytes: Some(size), users }
    });
    Ok(items.collect())
}

/// All volumes of bargee's, and who needs each. Their files are counted as long as there are not
/// too many of them.
///
/// # Errors
/// The engine's.
pub fn volumes(context: &AgentContext) -> Result<Vec<WithUsers<StoredVolume>>, BackendError> {
    let volumes = context.engine.get()?.volumes()?;
    let resource_users = list_resource_users(context)?;
    let mut file_budget = limits::MAX_VOLUME_SCAN_ENTRIES;
    let items = volumes.into_iter().map(|item| {
        let users = users_of_volume(&item.name, &resource_users);
        WithUsers {
            size_bytes: space::used_bytes(Path::new(&item.path), &mut file_budget),
            item,
            users,
        }
    });
    Ok(items.collect())
}

/// Everybody who needs an image or a volume.
fn list_resource_users(context: &AgentContext) -> Result<Vec<ResourceUser>, EngineError> {
    // Before the workloads: a container that is made meanwhile is one of them.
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
    /// Removes an image that nobody needs: what was done.
    ///
    /// # Errors
    /// There is none of this name, somebody needs it, and the engine's.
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

    /// Removes the images that bargee pulled and that nobody needs: those that went, and why others
    /// did not. A dry run only says which would go.
    ///
    /// # Errors
    /// Those of looking; then nothing was removed.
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

    /// Removes a volume that nobody needs, and all that is in it: what was done.
    ///
    /// # Errors
    /// As for [`Stock::remove_image`].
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

    /// Nothing is removed from the engine while reconciling is held, nor two things at a time: each
    /// takes a thread for as long as the disk needs.
    fn lock_for_removal(&self, context: &AgentContext) -> Result<MutexGuard<'_, ()>, BackendError> {
        check_not_quiesced(context, "removed")?;
        self.0.try_lock().ok_or_else(|| {
            let text = "another image or volume is being removed; retry when that has finished";
            BackendError::Rejected(Rejection::Busy(text.to_owned()))
        })
    }
}

/// Brings the images of an archive onto the device. The archive is handed on as it comes.
///
/// # Errors
/// The engine's.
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

/// Removes an image unless somebody needs it by now: those before it took their time. Whether it is
/// gone.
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
    // If the agent is stopping, it is remembered as one that was pulled, which does no harm.
    let _ = context.inbox.send(Message::Event(Event::ImageRemoved(image.id.clone())));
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
