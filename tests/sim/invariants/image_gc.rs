//! Invariants for image garbage collection. It never removes an image that bargee did not pull,
//! that a user staged in the last hour, or that a container, a workload or a rollback needs.

use std::collections::BTreeMap;

use bargee::domain::status::{Task, TaskAction, TaskState, WorkloadStatus};
use bargee::limits;

use crate::images::image_id;
use crate::world::World;

/// The longest time from the end of a pull until the agent reports it, in milliseconds.
const REPORT_DELAY_MS: u64 = 2_000;

/// Tracks which images garbage collection may remove.
#[derive(Debug, Default)]
pub struct ImageGcChecker {
    /// The IDs of the images that the agent pulled, each with the time until which it is staged.
    pulled: BTreeMap<String, u64>,
}

impl ImageGcChecker {
    pub fn on_image_pulled(&mut self, image: &str) {
        self.pulled.insert(image_id(image), 0);
    }

    pub fn on_task(&mut self, task: &Task, now: u64) {
        if (task.action, task.state) == (TaskAction::Pull, TaskState::Done)
            && let Some(until) = self.pulled.get_mut(&image_id(&task.key))
        {
            *until = now + limits::STAGED_IMAGE_MS - REPORT_DELAY_MS;
        }
    }

    /// Checks the IDs of the images that the reconciler offers for removal.
    pub fn check_candidates(&self, ids: &[String], now: u64) -> Option<(&'static str, String)> {
        let id = ids.iter().find(|id| self.pulled.get(*id).is_none_or(|until| now < *until))?;
        Some(("image-gc", format!("{id} may be removed although it is staged or was not pulled")))
    }
}

impl World {
    /// Forgets the staging of images that the dying agent has not stored.
    pub fn forget_unwritten_staging(&mut self) {
        let stored = &self.store.durable.managed_images;
        let unprotected = stored.candidates(self.clocks().instant);
        for (id, until) in &mut self.checkers.image_gc.pulled {
            if !stored.contains(id) || unprotected.contains(id) {
                *until = 0;
            }
        }
    }

    /// Reports a violation if a container, a workload or a rollback needs the image.
    pub fn check_image_is_unused(&mut self, image: &str) {
        let is_rollback_image = |status: &WorkloadStatus| {
            let record = self.store.durable.records.get(&status.uid);
            let previous = record.and_then(|record| record.previous.as_ref());
            let manifest = previous.and_then(|previous| previous.container.manifest.as_ref());
            status.rollout.is_verifying && manifest.is_some_and(|old| old.spec.image == image)
        };
        let mut statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        if self.engine.model.all().any(|container| *container.image == *image)
            || statuses.any(|v| v.manifest.spec.image == image || is_rollback_image(v))
        {
            self.report_violation("image-in-use", format!("{image} was removed while needed"));
        }
    }
}
