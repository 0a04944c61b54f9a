//! Simulates the engine's disk, and the agent's removal of images for garbage collection and for
//! the update strategy `remove-first`. Tags never move, so each tag has one image ID and digest.

use std::convert::Infallible;

use bargee::domain::ids::ImageId;
use bargee::domain::protocol::{Event, ImageGcStep, ImageSwap};
use bargee::domain::record::managed_images::prunable;
use bargee::domain::runtime::inventory::users_of_image;
use bargee::domain::runtime::{EngineError, EngineErrorKind, ResourceUser, StoredImage, UserName};
use bargee::domain::status::inventory::workload_usage;

use super::world::World;

/// The share of the engine's disk that one image takes.
pub const IMAGE_SIZE_PERCENT: u8 = 4;
/// The suffix that turns an image's tag into its reference by digest.
const DIGEST_SUFFIX: &str = "@digest";

/// Returns the tag of the image with this reference.
pub fn tag_of(image: &str) -> &str {
    image.trim_end_matches(DIGEST_SUFFIX)
}

/// Returns the ID of the image with this reference. It is short enough to be stored in full.
pub fn image_id(image: &str) -> String {
    tag_of(image).replace(':', "-").replace(".example", "")
}

impl World {
    /// Tells the agent how full the engine's disk is, if the simulation script has filled it.
    pub fn report_disk_usage(&mut self, agent_id: u64) {
        if let Some(percent) = self.engine.disk_used_percent {
            self.deliver_after(agent_id, 0, Event::ImageDiskUsage(percent));
        }
    }

    /// Executes one step of image garbage collection.
    pub fn remove_unused_image(&mut self, agent_id: u64, candidates: &[String]) {
        if !self.is_current_agent(agent_id) {
            return;
        }
        let images = self.engine.model.images.iter().map(|tag| StoredImage {
            id: image_id(tag),
            tags: vec![tag.to_string()],
            ..StoredImage::default()
        });
        let step = match prunable(images.collect(), candidates, &self.image_users()).first() {
            _ if !self.engine.up => {
                let kind = EngineErrorKind::Unreachable;
                ImageGcStep::ListFailed(EngineError::new(kind, "list images", "", "refused"))
            }
            // Workloads that never pull rely on all images being present after the faults end.
            Some(image) if !self.faults.ended => {
                self.check_image_is_unused(&image.tags[0]);
                self.remove_image(&image.tags[0]);
                ImageGcStep::Removed
            }
            _ => ImageGcStep::NothingUnused,
        };
        self.deliver_after(agent_id, 0, Event::ImageGcStepDone(step));
    }

    /// Returns the reference by digest of the image that `swap` would remove, or `None` if that
    /// image has to stay.
    pub fn find_removable(&self, swap: &ImageSwap) -> Option<String> {
        let is_present = |image| self.engine.model.images.contains(tag_of(image));
        let users = users_of_image(&image_id(&swap.unneeded), &self.image_users());
        let is_shared = users.iter().any(|user| *user != UserName::Workload(swap.workload.clone()));
        (is_present(&swap.unneeded) && !is_present(&swap.needed) && !is_shared)
            .then(|| format!("{}{DIGEST_SUFFIX}", tag_of(&swap.unneeded)))
    }

    /// Removes an image unless a container uses it, and tells the agent.
    pub fn remove_image(&mut self, image: &str) {
        if self.engine.model.remove_image(tag_of(image)).is_err() {
            return;
        }
        self.log_operation(|| format!("remove-image {image}"));
        self.trace_line(|| format!("engine: removed the image {image}"));
        if let Some(percent) = &mut self.engine.disk_used_percent {
            *percent = percent.saturating_sub(IMAGE_SIZE_PERCENT);
        }
        if let Some(agent_id) = self.agent.as_ref().map(|agent| agent.id) {
            self.deliver_after(agent_id, 0, Event::ImageRemoved(ImageId::new(image_id(image))));
            self.report_disk_usage(agent_id);
        }
    }

    /// Returns the containers and workloads that use an image, as the agent determines them.
    fn image_users(&self) -> Vec<ResourceUser> {
        let containers = self.engine.model.all().map(|container| ResourceUser {
            name: match &container.labels {
                Some(labels) => UserName::Workload(labels.key.clone()),
                None => UserName::Container(container.name.to_string()),
            },
            image: image_id(&container.image),
            volumes: Vec::new(),
        });
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let workloads = statuses.flat_map(|status| {
            let Ok(users) = workload_usage(status, |image| Ok::<_, Infallible>(image_id(image)));
            users
        });
        containers.chain(workloads).collect()
    }
}
