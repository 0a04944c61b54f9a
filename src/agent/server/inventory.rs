//! Lists images and volumes with the containers and workloads that use them, removes them, and
//! loads image archives. These operations run at a user's request, on the API's threads.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use super::backend::AgentBackend;
use crate::agent::images::journaled_pull::Puller;
use crate::agent::images::{origins, trust, upload};
use crate::agent::inventory::{
    check_not_quiesced, list_resource_users, list_users, lock_for_removal, prune_images, remove,
};
use crate::agent::snapshots;
use crate::api::backend::{BackendError, BackendResult, Inventory, PruneResult, WithUsers};
use crate::api::wire::ImageLayers;
use crate::domain::ids::{ImageId, WorkloadKey};
use crate::domain::protocol::{Event, Rejection};
use crate::domain::runtime::inventory::{users_of_image, users_of_volume, volume_name};
use crate::domain::runtime::{EngineResult, StoredImage, StoredVolume, UserName};
use crate::domain::spec::image_ref;
use crate::limits;
use crate::os::disk;
use crate::store::Requester;

impl Inventory for AgentBackend {
    fn images(&self) -> BackendResult<Vec<WithUsers<StoredImage>>> {
        let images = self.context.engine.get()?.images()?;
        let resource_users = list_resource_users(&self.context)?;
        let items = images.into_iter().map(|item| {
            let item = self.context.origins.named(item);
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
        let with_users = volumes.into_iter().map(|item| {
            let users = users_of_volume(&item.name, &resource_users);
            (item, users)
        });
        let copies = engine_name.is_none().then(|| snapshots::worker::list(&self.context));
        let items = with_users.chain(copies.into_iter().flatten()).map(|(item, users)| {
            let size_bytes = disk::used_bytes(Path::new(&item.path), &mut file_budget);
            WithUsers { item, size_bytes, users }
        });
        Ok(items.collect())
    }

    fn repo_digests(&self, id: &str) -> BackendResult<Vec<String>> {
        Ok(origins::repo_digests(&self.context, self.context.engine.get()?, id)?)
    }

    fn remove_image(&self, name: &str) -> BackendResult<()> {
        let _lock = lock_for_removal(&self.context)?;
        let engine = self.context.engine.get()?;
        let id = origins::image_id(&self.context, engine, name)?;
        let image = engine.images()?.into_iter().find(|image| Some(&image.id) == id.as_ref());
        let image = image.ok_or_else(|| Rejection::NotFound(format!("image {name} not found")))?;
        let users = users_of_image(&image.id, &list_resource_users(&self.context)?);
        reject_if_in_use("image", name, &users)?;
        Ok(remove(&self.context, &image, Requester::User)?)
    }

    fn prune_images(&self, dry_run: bool) -> BackendResult<PruneResult> {
        prune_images(&self.context, dry_run)
    }

    fn untrusted_workloads(&self) -> Vec<(WorkloadKey, String)> {
        trust::refused_workloads(&self.context)
    }

    fn image_layers(&self, image: &str) -> BackendResult<ImageLayers> {
        upload::layers(&self.context, self.context.engine.get()?, image)
    }

    fn load_images(
        &self,
        archive: &mut dyn Read,
        name: Option<&str>,
        trust: bool,
    ) -> BackendResult<Vec<StoredImage>> {
        check_not_quiesced(&self.context, "loaded")?;
        let engine = self.context.engine.get()?;
        let old_id = name.map(|name| engine.image_id(name)).transpose()?.flatten();
        let names = match name {
            Some(name) => {
                upload::load(&self.context, engine, name, archive)?;
                vec![image_ref::normalize(name)]
            }
            None => engine.load_images(archive)?,
        };
        // Look the IDs up before the slow sync, during which another client could move a tag.
        let to_trust =
            names.iter().filter(|_| trust).filter_map(|name| engine.image_id(name).transpose());
        let to_trust = to_trust.collect::<EngineResult<Vec<_>>>()?;
        let puller = Puller::new(&self.context, engine);
        let checks: Vec<_> = names.iter().map(|name| puller.check_loaded(name)).collect();
        engine.sync_images()?;
        checks.into_iter().collect::<EngineResult<()>>()?;
        if trust {
            log::info!("trusting the loaded images {}", to_trust.join(", "));
            self.context.origins.vouch_for(to_trust).map_err(|error| {
                BackendError::Unavailable(format!(
                    "failed to record the images as trusted: {error}"
                ))
            })?;
        }
        log::info!("loaded images from an archive: {}", names.join(", "));
        let is_named = |image: &StoredImage| {
            let is_loaded = |tag: &String| names.iter().any(|name| image_ref::is_same(name, tag));
            names.contains(&image.id) || image.tags.iter().any(is_loaded)
        };
        let (loaded, others): (Vec<_>, Vec<_>) = engine.images()?.into_iter().partition(is_named);
        if let Some(old) = others.iter().find(|image| Some(&image.id) == old_id.as_ref())
            && old.tags.iter().all(|tag| tag.contains('@') || *tag == old.id)
        {
            self.context.send(Event::ImageReplaced(ImageId::new(&*old.id)));
        }
        for image in &loaded {
            self.context.send(Event::ImageLoaded(ImageId::new(&*image.id)));
            for tag in &image.tags {
                self.context.send(Event::TagLoaded(tag.clone()));
            }
        }
        Ok(loaded)
    }

    fn remove_volume(&self, name: &str) -> BackendResult<()> {
        let _lock = lock_for_removal(&self.context)?;
        let full_name = volume_name(name);
        let mut copies = snapshots::worker::list(&self.context).into_iter();
        if let Some((_, users)) = copies.find(|(copy, _)| copy.name == full_name) {
            reject_if_in_use("volume", name, &users)?;
            snapshots::worker::remove(&self.context.snapshots, &full_name)?;
            log::info!("removed volume {full_name} and its data");
            return Ok(());
        }
        let engine = self.context.engine.get()?;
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

fn reject_if_in_use(kind: &str, name: &str, users: &BTreeSet<UserName>) -> Result<(), Rejection> {
    if users.is_empty() {
        return Ok(());
    }
    let users: Vec<String> = users.iter().map(ToString::to_string).collect();
    let text = format!("{kind} {name} is in use by {}", users.join(", "));
    Err(Rejection::Conflict(text))
}
