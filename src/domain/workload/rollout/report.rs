//! Tells the cluster whether a workload's latest manifest works on this node. A staged rollout
//! relies on that before it releases the manifest to more nodes.

use crate::domain::message::redact_command;
use crate::domain::record::{Desired, Exit};
use crate::domain::report::UpdateState;
use crate::domain::runtime::Health;
use crate::domain::status::{State, WorkloadStatus};
use crate::domain::workload::Workload;
use crate::limits;
use crate::util::text::truncate;

impl Workload {
    /// Returns whether the workload's latest manifest works. `status` is its new published status.
    pub fn update_state(&self, status: &WorkloadStatus) -> UpdateState {
        let record = &self.record;
        let failed = |text: String| {
            UpdateState::Failed(truncate(&text, limits::ROLLOUT_MESSAGE_BYTES).to_owned())
        };
        if let Some(update) = self.failed_update() {
            return failed(update.reason.redacted());
        }
        if let Some(cause) = self.release_failure() {
            return failed(super::release::failure_of_other(cause));
        }
        if record.desired != Desired::Running {
            return UpdateState::Stopped;
        }
        // A rollout cannot wait for the runs of a scheduled job.
        if self.is_scheduled() && self.release().is_none() {
            return UpdateState::Verified;
        }
        // A container with nothing to roll back to fails without a failed update. The error is
        // cleared by a new manifest, and once the container is stable again.
        let is_failure =
            |exit: &Exit| exit.unhealthy || !exit.succeeded() && !exit.forces_restart();
        let has_crashed =
            record.runs.crash_looping || record.runs.last_exit.as_ref().is_some_and(is_failure);
        let has_error = !record.errors.current.is_empty();
        let is_invalid = status.state == State::PendingStartingFailed;
        if has_error && (is_invalid || has_crashed && self.current_has_desired_spec()) {
            // The recorded error of an exit has the format for ioFog clients, not for people.
            let exit = record.errors.exit.as_deref();
            let describe = |exit: &Exit| redact_command(&exit.description());
            return failed(exit.map_or_else(|| record.errors.current.redacted(), describe));
        }
        let is_stable = record.current.as_ref().is_some_and(|current| current.stable)
            && !record.runs.in_place_unverified
            && !record.requests.restart.is_pending()
            && status.health != Some(Health::Unhealthy);
        let works =
            status.state == State::SucceededOk || status.state == State::RunningOk && is_stable;
        let is_latest = record.observed_generation == record.generation
            && !self.needs_update()
            && self.release().is_none();
        if works && is_latest { UpdateState::Verified } else { UpdateState::Progressing }
    }
}
