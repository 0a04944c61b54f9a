//! Keeps the new version of a failed update instead of rolling it back: with `update.onFailure:
//! keep`, and after a rollback that the previous version did not survive.
//!
//! A previous version that crashes right after a rollback probably cannot read the data that the
//! new one has written, so only the new one has a chance to work.

use crate::domain::message::Message;
use crate::domain::record::{Desired, Exit, FailedUpdate, FailureOutput, Fallback, Retry};
use crate::domain::spec::{OnUpdateFailure, Spec};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// The exit codes of a process that has received SIGTERM, with and without a handler for it.
const STOP_EXIT_CODES: [i32; 2] = [0, 143];

impl Workload {
    /// Returns which version the workload has fallen back to, if its update has failed.
    pub(in crate::domain::workload) fn fallback(&self) -> Option<Fallback> {
        self.failed_update().map(|failed| failed.fallback)
    }

    /// Returns the failed update to the current generation, if its new version was kept.
    pub fn kept_update(&self) -> Option<&FailedUpdate> {
        self.failed_update().filter(|failed| failed.fallback == Fallback::Kept)
    }

    /// Returns true if a crash of the version that a rollback has restored would apply the update
    /// again.
    pub(in crate::domain::workload) fn is_verifying_rollback(&self) -> bool {
        self.fallback() == Some(Fallback::Unverified) && self.update_in_backoff()
    }

    /// Returns true if the previous version must not be restored once the `new` one has run.
    pub(super) fn forbids_rollback(&self, new: &Spec) -> bool {
        new.update.on_failure == OnUpdateFailure::Keep || self.fallback() == Some(Fallback::Crashed)
    }

    /// Returns true if a failure of the current container would now fail an update without rolling
    /// it back. A version that has never run has changed no data, and is always rolled back.
    pub(super) fn keeps_failed_update(&self) -> bool {
        let has_run = self.record.current_run().is_some();
        match &self.record.previous {
            // An earlier container of the new version may have run and been replaced.
            Some(previous) => {
                self.forbids_rollback(self.current_spec())
                    && !self.is_returning_to_previous()
                    && (has_run || previous.observed_generation != self.record.observed_generation)
            }
            None => {
                (self.fallback() == Some(Fallback::Crashed) || self.is_in_open_release())
                    && has_run
                    && !self.is_pruned()
                    && !self.has_old_limits()
                    && !self.update_in_backoff()
                    && self.is_up_to_date()
            }
        }
    }

    /// Returns true if the current container is the one that the user has last asked for.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.current_has_desired_spec() && !self.needs_update()
    }

    /// Records that the update has failed and that its new version stays. The previous container is
    /// removed, so that no later update can roll back to it.
    pub(super) fn keep_failed_update(&mut self, cause: Message, context: Context) {
        if self.record.desired != Desired::Running {
            return;
        }
        self.save_undo_target();
        self.retire_slot(Slot::Previous);
        if !self.is_up_to_date() {
            return;
        }
        let earlier = self.failed_update();
        let reason = match self.fallback() {
            Some(Fallback::Crashed) => {
                Message::from("the previous generation crashed after a rollback").and(cause)
            }
            _ => cause,
        };
        let failed = FailedUpdate {
            generation: self.record.generation,
            reason,
            at_ms: context.now.wall_ms,
            attempts: earlier.map_or(0, |failed| failed.attempts).saturating_add(1),
            retry: Retry::Never,
            fallback: Fallback::Kept,
            // The container and its log stay.
            output: FailureOutput::for_container(None),
            maybe_shutdown: false,
        };
        self.record.edit().errors.failed_update = Some(Box::new(failed));
        self.persist.flush_now = true;
    }

    /// Records the failure of an update that is not rolled back, because its container could not be
    /// started again.
    pub(in crate::domain::workload) fn keep_after_failed_start(&mut self, context: Context) {
        if self.keeps_failed_update() {
            self.keep_failed_update(self.record.errors.current.clone(), context);
        }
    }

    /// Handles an `exit` of the current container that is not an interruption and caused no
    /// rollback. It may fail an update that is kept, or apply a rolled-back update again.
    pub(in crate::domain::workload) fn keep_or_roll_forward(
        &mut self,
        exit: &Exit,
        context: Context,
    ) {
        if exit.succeeded() && self.is_job() {
            return;
        }
        if self.keeps_failed_update() {
            let cause = self.exit_failure(exit, context).message();
            return self.keep_failed_update(cause, context);
        }
        // A container that was removed, has lost its process or was told to stop says nothing about
        // the data.
        let has_crashed =
            exit.code().is_some_and(|code| exit.unhealthy || !STOP_EXIT_CODES.contains(&code))
                && self.record.desired == Desired::Running;
        let has_survived =
            self.record.current_run().is_some_and(|run| self.was_stable(run, context));
        if !self.is_verifying_rollback() || !has_crashed {
            return;
        }
        let Some(failed) = &mut self.record.edit().errors.failed_update else { return };
        if has_survived {
            failed.fallback = Fallback::Previous;
            return;
        }
        let crash = format!("after the rollback, the previous generation {}", exit.description());
        failed.reason = failed.reason.clone().and(crash);
        (failed.fallback, failed.retry) = (Fallback::Crashed, Retry::Now);
        // A shutdown must not undo this, because the new version may be running by then.
        self.restart.recent_exits.clear();
        self.persist.flush_now = true;
    }
}
