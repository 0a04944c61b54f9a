//! Containers that leave by somebody else's hand: gone, or for long on their way out.

use super::lifecycle::{Context, Slot, Workload};
use super::observed::{ContainerState, Observation};
use super::record::Desired;
use super::time::{BootInstant, Millis};
use crate::limits;

/// Whether the current container is on its way out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExternalRemoval {
    /// It is not.
    #[default]
    None,
    /// Somebody else is removing it, and was first seen to at that time.
    Since(BootInstant),
    /// For so long that it is not waited for.
    Stuck,
}

impl Workload {
    /// Takes in that the container in `slot` is not there.
    pub fn observe_absent(&mut self, slot: Slot, context: Context) {
        self.unknown_results = 0;
        self.retry_at = None;
        match slot {
            // Reserved, not made (any more): the name is free to be used.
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
                        // The one before it is in its place already.
                        return;
                    }
                } else if self.recreate_on_restart {
                    self.set_observation(slot, Observation::Absent);
                    self.retire_for_restart();
                    self.record.stop_request = None;
                    self.stop_deadline = None;
                } else {
                    self.record.current = None;
                    self.record.stop_request = None;
                    self.stop_deadline = None;
                    self.dirty = true;
                }
                self.set_observation(slot, Observation::Absent);
            }
        }
    }

    /// Notes that somebody else is removing the current container. Engines have been seen to be
    /// never done with that: after a while it is judged by the exit that it had.
    pub(super) fn track_external_removal(
        &mut self,
        slot: Slot,
        state: &ContainerState,
        context: Context,
    ) {
        if slot != Slot::Current {
            return;
        }
        let now = context.now.instant;
        self.external_removal = match (state, self.external_removal) {
            (ContainerState::Removing, ExternalRemoval::None) => ExternalRemoval::Since(now),
            (ContainerState::Removing, ExternalRemoval::Since(at))
                if now.since(at) >= Millis(limits::EXTERNAL_REMOVAL_TIMEOUT_MS) =>
            {
                ExternalRemoval::Stuck
            }
            (ContainerState::Removing, removal) => removal,
            _ => ExternalRemoval::None,
        };
        // What never ran has no exit.
        let ran = self.observed.details().is_some_and(|details| details.started_at_ns != 0);
        if ran && self.external_removal == ExternalRemoval::Stuck {
            self.classify_exit(context);
        }
    }
}
