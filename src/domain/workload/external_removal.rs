//! Handles containers that are removed outside the agent: those that are already gone, and those
//! whose removal hangs.

use super::{Slot, Workload};
use crate::domain::record::Desired;
use crate::domain::runtime::container::{ContainerState, Observation};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::limits;

/// Whether a workload's current container is being removed outside the agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExternalRemoval {
    /// The container is not being removed.
    #[default]
    None,
    /// An external removal of the container was first observed at this time.
    Since(BootInstant),
    /// The external removal has taken so long that the agent no longer waits for it.
    Stuck,
}

impl Workload {
    /// Updates the workload after an inspect found that the container in `slot` does not exist.
    pub fn observe_absent(&mut self, slot: Slot, context: Context) {
        self.operation.unknown_results = 0;
        self.operation.retry_at = None;
        match slot {
            // The name was reserved, but its container was never created or is gone, so the name
            // can be released.
            Slot::Next => {
                self.set_observation(slot, Observation::Absent);
                self.release_reserved_name();
            }
            Slot::Retired => self.pop_retired(),
            Slot::Previous => self.clear_rollback_target(),
            Slot::Current => {
                if self.record.desired == Desired::Running {
                    let is_verifying = self.is_verifying_rollout();
                    self.classify_vanished(context);
                    if is_verifying && !self.is_verifying_rollout() {
                        // The update was rolled back, so the previous container is already the
                        // current one.
                        return;
                    }
                } else if self.recreate_on_restart {
                    self.set_observation(slot, Observation::Absent);
                    self.retire_for_restart();
                    self.record.requests.stop = None;
                    self.stop.deadline = None;
                } else {
                    self.record.current = None;
                    self.record.requests.stop = None;
                    self.stop.deadline = None;
                    self.persist.dirty = true;
                }
                self.set_observation(slot, Observation::Absent);
            }
        }
    }

    /// Tracks an external removal of the current container. Engines sometimes never finish a
    /// removal, so after a timeout the container's last exit is handled as if the removal were not
    /// happening.
    pub(crate) fn track_external_removal(
        &mut self,
        slot: Slot,
        state: &ContainerState,
        context: Context,
    ) {
        if slot != Slot::Current {
            return;
        }
        let now = context.now.instant;
        self.observed.external_removal = match (state, self.observed.external_removal) {
            (ContainerState::Removing, ExternalRemoval::None) => ExternalRemoval::Since(now),
            (ContainerState::Removing, ExternalRemoval::Since(at))
                if now.since(at) >= Millis(limits::EXTERNAL_REMOVAL_TIMEOUT_MS) =>
            {
                ExternalRemoval::Stuck
            }
            (ContainerState::Removing, removal) => removal,
            _ => ExternalRemoval::None,
        };
        // A container that never ran has no exit to handle.
        let ran = self.observed.current.details().is_some_and(|details| details.started_at_ns != 0);
        if ran && self.observed.external_removal == ExternalRemoval::Stuck {
            self.classify_exit(context);
        }
    }
}
