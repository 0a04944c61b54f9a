//! Tells the cluster whether a workload's latest manifest works on this node. A staged rollout
//! relies on that before it releases the manifest to more nodes.

use crate::domain::message::redact_command;
use crate::domain::record::{Desired, Exit};
use crate::domain::report::UpdateState;
use crate::domain::runtime::Health;
use crate::domain::status::{State, WorkloadStatus};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;
use crate::limits;
use crate::util::text::truncate;

impl Workload {
    /// Starts the period for which a cluster workload must keep running with new resource limits.
    /// They need no new container, but a memory limit that is too low still kills the workload.
    pub(in crate::domain::workload) fn watch_new_limits(&mut self, context: Context) {
        let is_new = self.record.observed_generation < self.record.generation;
        if is_new && self.is_from_cluster() && self.needs_resize() {
            self.rollout.in_place_verified_at = Some(self.end_of_watch(context));
        }
    }

    /// Starts the same period for a container whose limits changed while it was not running. Must
    /// be called before the limits that were sent with the start are recorded as applied.
    pub(in crate::domain::workload) fn watch_limits_after_start(&mut self, context: Context) {
        let current = self.record.current.as_ref();
        let is_new = current.is_some_and(|current| current.resources.limits != self.limits());
        if is_new && self.is_from_cluster() {
            self.rollout.in_place_verified_at = Some(self.end_of_watch(context));
        }
    }

    /// Starts the period after a requested restart. The container still counts as stable from its
    /// earlier run, which says nothing about this one.
    pub(in crate::domain::workload) fn watch_restart(&mut self, context: Context) {
        if std::mem::take(&mut self.rollout.verifies_next_start) && self.is_from_cluster() {
            let (period, soak) = (self.verify_period(context), self.soak().unwrap_or_default());
            self.rollout.in_place_verified_at = Some(context.now.instant + period + soak);
        }
    }

    /// Returns when a change that keeps the container, and is applied now, counts as verified.
    fn end_of_watch(&self, context: Context) -> BootInstant {
        context.now.instant + context.timing.stable + self.soak().unwrap_or_default()
    }

    /// Returns when a restart or a change of resource limits counts as verified.
    pub(in crate::domain::workload) fn in_place_verified_at(&self) -> Option<BootInstant> {
        self.rollout.in_place_verified_at
    }

    /// Returns whether the workload's latest manifest works. `status` is its new published status.
    pub fn update_state(&self, status: &WorkloadStatus, now: BootInstant) -> UpdateState {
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
            && self
                .in_place_verified_at()
                .is_none_or(|at| at <= now && status.health != Some(Health::Starting))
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
