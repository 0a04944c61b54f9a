//! Tells which GPUs a workload's containers have, and which of them the workload keeps.

use crate::domain::record::Desired;
use crate::domain::workload::{InFlightKind, Slot, Workload};

impl Workload {
    /// Returns the GPUs of the container or saved revision in `slot`.
    pub fn gpus_of(&self, slot: Slot) -> &[String] {
        self.container_or_revision(slot).map_or(&[][..], |container| &container.gpus[..])
    }

    /// Returns the GPUs of all of the workload's containers, those of the newest one first.
    pub fn held_gpus(&self) -> Vec<&String> {
        let slots = [Slot::Next, Slot::Current, Slot::Previous, Slot::Retired];
        let mut held = Vec::new();
        for gpu in slots.into_iter().flat_map(|slot| self.gpus_of(slot)) {
            if !held.contains(&gpu) {
                held.push(gpu);
            }
        }
        held
    }

    /// Returns the GPUs that the workload keeps once it has reached its desired state.
    pub fn claimed_gpus(&self) -> Vec<&String> {
        let is_leaving = self.record.desired == Desired::Deleted || self.is_being_pruned();
        let count = if is_leaving { 0 } else { self.record.manifest.spec.reservations.gpus };
        self.held_gpus().into_iter().take(count as usize).collect()
    }

    /// Returns the GPUs of the removed container that the next one recreates.
    pub fn gpus_to_recreate(&self) -> Option<&[String]> {
        self.next_revision().map(|revision| &revision.gpus[..])
    }

    /// Returns true if a container of the workload that is running or being started has `gpu`.
    pub fn uses_gpu(&self, gpu: &String) -> bool {
        let is_used_in = |slot| {
            let is_starting = self.in_flight_kind() == Some(InFlightKind::Start(slot));
            self.gpus_of(slot).contains(gpu)
                && (is_starting || self.container_id(slot).is_some() && self.may_be_running(slot))
        };
        let is_used_by_retired = self.retired_may_be_running()
            && self.record.retired.iter().any(|container| container.gpus.contains(gpu));
        !self.is_engine_lost()
            && (is_used_in(Slot::Current) || is_used_in(Slot::Next) || is_used_by_retired)
    }

    /// Returns true if an update gives up `gpu`, but the old revision would need it after a
    /// rollback. The members of a release roll back together, so they need not keep their GPUs.
    pub fn keeps_gpu_for_rollback(&self, gpu: &String) -> bool {
        [Slot::Current, Slot::Previous].into_iter().any(|slot| self.gpus_of(slot).contains(gpu))
            && self.record.desired == Desired::Running
            && !self.is_in_open_release()
            && !self.claimed_gpus().contains(&gpu)
    }
}
