//! Rolls back a failed update to the previous container, and retries the update after a backoff.

use std::num::NonZeroU64;

use crate::domain::ids::{ContainerId, Source};
use crate::domain::message::Message;
use crate::domain::record::{
    Backoff, BootScopedInstant, Desired, Exit, ExitReason, FailedUpdate, FailureOutput, Fallback,
    ReleaseStage, Retry, RollbackTarget,
};
use crate::domain::runtime::{EngineError, EngineErrorKind, Observation};
use crate::domain::spec::RestartPolicy;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::restart::backoff;
use crate::domain::workload::restart::exit::exit_from_details;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// Why an update failed, which decides whether it is retried.
#[derive(Debug)]
pub enum UpdateFailure {
    /// The engine rejected the spec as invalid, so another attempt would fail too.
    Rejected(Message),
    /// The update failed for a reason that may pass, so another attempt may succeed.
    Retryable(Message),
    /// The new container ran and failed. The update is not retried if the restart policy is `never`
    /// or the workload has writable data, because a migration may not be safe to repeat.
    RunFailed(Message),
}

impl UpdateFailure {
    pub(super) fn message(&self) -> Message {
        let (Self::Rejected(message) | Self::Retryable(message) | Self::RunFailed(message)) = self;
        message.clone()
    }
}

impl From<&EngineError> for UpdateFailure {
    fn from(error: &EngineError) -> Self {
        match error.kind {
            EngineErrorKind::InvalidSpec => Self::Rejected(error.to_string().into()),
            _ => Self::Retryable(error.to_string().into()),
        }
    }
}

impl Workload {
    /// Returns true if a failure of the current container would now trigger a rollback.
    pub fn can_roll_back(&self) -> bool {
        self.is_verifying_rollout()
            && self.record.desired == Desired::Running
            && !self.keeps_failed_update()
    }

    /// Returns the failed update, if it was an update to the current generation.
    pub fn failed_update(&self) -> Option<&FailedUpdate> {
        let failed = self.record.errors.failed_update.as_deref();
        failed.filter(|failed| failed.generation == self.record.generation)
    }

    /// Returns true if the update to the current generation was rolled back, and is not being
    /// retried at the moment.
    pub fn update_in_backoff(&self) -> bool {
        self.failed_update()
            .is_some_and(|failed| failed.retry != Retry::Now && failed.fallback != Fallback::Kept)
    }

    /// Returns when the failed update is retried, if a retry is scheduled.
    pub fn update_retry_at(&self) -> Option<BootInstant> {
        match &self.failed_update()?.retry {
            Retry::At(at) => Some(at.instant),
            Retry::Never | Retry::Now => None,
        }
    }

    /// Returns true if an update would have something to roll back to: the current container or an
    /// existing rollback target. A container that exited on its own before it ever became stable
    /// does not qualify.
    pub fn has_rollback_candidate(&self, context: Context) -> bool {
        let Some(current) = &self.record.current else { return false };
        let last_exit = self.record.runs.last_exit.as_ref();
        let Some(details) = self.details(Slot::Current) else {
            let worked = current.stable || last_exit.is_some_and(Exit::forces_restart);
            return self.is_verifying_rollout() || worked && self.can_be_recreated(context);
        };
        if context.engine.recreate_on_restart
            && !self.is_verifying_rollout()
            && !self.can_be_recreated(context)
        {
            return false;
        }
        let was_interrupted = self.exit_of(details).is_some_and(Exit::forces_restart);
        self.is_verifying_rollout() || details.state.is_live() || current.stable || was_interrupted
    }

    /// Returns true if the previous container can be reused for the desired spec: it was created
    /// from that spec, no fresh image is required, and it only stopped because it was replaced. A
    /// service with a snapshot needs only the same spec, because only a rollback restores its data.
    pub fn previous_matches_desired(&self) -> bool {
        let Some(previous) = &self.record.previous else { return false };
        let has_snapshot = self.held_snapshot().is_some();
        let was_replaced = previous.last_exit.as_ref().is_some_and(Exit::forces_restart);
        previous.container.spec_hash == self.desired_hash
            && (has_snapshot || !self.record.pulls_image())
            && (was_replaced || has_snapshot && !self.is_job())
    }

    /// Returns true if the user has asked for the previous version again, so that the rollback
    /// target must stay whatever happens to the current container.
    pub(in crate::domain::workload) fn is_returning_to_previous(&self) -> bool {
        self.previous_matches_desired()
            && !self.current_has_desired_spec()
            && !self.update_in_backoff()
    }

    /// Handles a rollback target whose container no longer exists. A rollback recreates that
    /// container, unless its manifest is no longer known.
    pub(in crate::domain::workload) fn on_previous_vanished(&mut self) {
        if let Some(previous) = self.record.edit().previous.take()
            && let Some(container) = self.revision_of(&previous.container)
        {
            self.record.edit().previous = Some(Box::new(RollbackTarget { container, ..*previous }));
        }
        self.take_previous_observation();
    }

    /// Rolls back: the previous container becomes the current one again with its saved state, and
    /// the current one is queued for removal.
    pub fn roll_back(&mut self) {
        let Some(previous) = self.record.previous.clone() else { return };
        self.record.edit().previous = None;
        // The container kept for rollback may have been started outside the agent. If it may be
        // running, discard its observed state so that the agent inspects it after the rollback.
        let may_be_running = self.may_be_running(Slot::Previous);
        let observation = self.take_previous_observation();
        let observation = if may_be_running { Observation::Unknown } else { observation };
        self.retire_slot(Slot::Current);
        self.record.edit().runs.last_exit = previous.last_exit;
        if let (Some(exit), Some(details)) =
            (&mut self.record.edit().runs.last_exit, observation.details())
            && exit.forces_restart()
        {
            // The container kept for rollback may have been started and stopped outside the agent
            // in the meantime. Do not count that as a crash.
            exit.started_at_ns = NonZeroU64::new(details.started_at_ns);
        }
        self.record.edit().observed_generation = previous.observed_generation;
        self.record.edit().current = Some(previous.container);
        self.require_restore();
        self.set_observation(Slot::Current, observation);
        self.clear_stop();
        self.record.edit().runs.next_start = Default::default();
        self.record.edit().backoff = Backoff::default();
        self.blocked_on = None;
    }

    /// Handles an update that failed before its new container became the current one.
    /// The new container is removed, and the old one is started again if it was stopped.
    pub(in crate::domain::workload) fn fail_update(
        &mut self,
        failure: UpdateFailure,
        context: Context,
    ) {
        // The pull error of an earlier attempt is not the reason for this failure.
        self.pull.error_reason = None;
        let failed = self.container_id(Slot::Next).cloned();
        self.retire_slot(Slot::Next);
        if !self.may_be_running(Slot::Current) && !self.keeps_failed_update() {
            // If the old container itself came from an update that was not stable yet, roll that
            // update back too.
            self.roll_back();
        }
        self.require_restore();
        self.record_failed_update(&failure, failed, context);
    }

    /// Rolls back an update because its container failed before it became stable. If the manifest
    /// has changed again since, only the error is recorded and no retry is scheduled.
    pub fn fail_verification(&mut self, failure: UpdateFailure, context: Context) {
        let current = self.record.current.as_ref();
        let is_desired = current.is_none_or(|current| current.spec_hash == self.desired_hash);
        let failed = current.and_then(|current| current.id.clone());
        self.roll_back();
        if is_desired {
            self.retire_slot(Slot::Next);
            self.record_failed_update(&failure, failed, context);
        } else {
            self.record_error(failure.message(), context);
            if self.is_in_open_release() {
                self.set_release_stage(ReleaseStage::Superseded);
            }
        }
    }

    /// Records a rollback that has already happened on the engine: the previous container is
    /// running and the current one is not.
    pub fn adopt_rollback(&mut self, context: Context) {
        if self.previous_matches_desired() {
            return self.roll_back();
        }
        let vanished = || Exit::new(None, None, ExitReason::Vanished);
        let exit = self.details(Slot::Current).map_or_else(vanished, exit_from_details);
        self.fail_verification(self.exit_failure(&exit, context), context);
    }

    /// Records a failed update and schedules its retry. `failed` is the update's container, if one
    /// was created.
    pub(super) fn record_failed_update(
        &mut self,
        failure: &UpdateFailure,
        failed: Option<ContainerId>,
        context: Context,
    ) {
        self.record_error(failure.message(), context);
        self.record.edit().backoff.until = None;
        self.blocked_on = None;
        self.leave_pull();
        self.reset_pull_for_retry();
        self.rollout.reset_checks();
        self.rollout.failed_at = Some(context.now.instant);
        if matches!(failure, UpdateFailure::RunFailed(_)) && self.record.revision.digest.is_some() {
            self.record.edit().errors.failed_digest = self.record.revision.digest.clone();
        }
        if self.is_final_run(failure)
            && let Some(exit) =
                self.record.edit().runs.last_exit.as_mut().filter(|exit| exit.succeeded())
        {
            // The new revision's run has answered any start request, so the old job stays done.
            exit.start_requested = false;
        }
        let failed = self.next_failed_update(failure, failed, context);
        self.record.edit().errors.failed_update = None;
        // Schedule no retry if the existing container already matches the manifest.
        if self.needs_update()
            || self.release().is_some() && self.lacks_desired_version()
            || self.has_old_limits()
        {
            self.record.edit().errors.failed_update = Some(Box::new(failed));
        }
    }

    /// Builds the record of another failed attempt to update the workload to its current
    /// generation, including the retry time.
    pub fn next_failed_update(
        &self,
        failure: &UpdateFailure,
        container: Option<ContainerId>,
        context: Context,
    ) -> FailedUpdate {
        let attempts = self.failed_update().map_or(0, |failed| failed.attempts).saturating_add(1);
        let at = BootScopedInstant::after(backoff::update_delay(attempts), context);
        FailedUpdate {
            generation: self.record.generation,
            reason: failure.message(),
            at_ms: context.now.wall_ms,
            attempts,
            retry: match failure {
                UpdateFailure::Rejected(_) => Retry::Never,
                _ if self.is_final_run(failure) => Retry::Never,
                UpdateFailure::Retryable(_) | UpdateFailure::RunFailed(_) => Retry::At(at),
            },
            fallback: match (self.fallback(), failure) {
                (Some(Fallback::Crashed), _) => Fallback::Crashed,
                _ if self.restores_all_data() => Fallback::Previous,
                // The old versions of a release all start at once, so a crash of one is no sign of
                // converted data unless it has data.
                _ if self.release().is_some() && !self.has_writable_data() => Fallback::Previous,
                (_, UpdateFailure::RunFailed(_)) if !self.has_finished() => Fallback::Unverified,
                _ => Fallback::Previous,
            },
            output: FailureOutput::for_container(container),
            maybe_shutdown: false,
        }
    }

    /// Returns true if the update's container ran and failed, and must not run again unless the
    /// user asks for it.
    fn is_final_run(&self, failure: &UpdateFailure) -> bool {
        matches!(failure, UpdateFailure::RunFailed(_)) && self.may_not_run_twice()
    }

    /// Returns true if the desired version may do something that is not safe to repeat.
    pub(super) fn may_not_run_twice(&self) -> bool {
        self.record.manifest.spec.restart.policy == RestartPolicy::Never || self.has_writable_data()
    }

    /// Starts another attempt of a failed update once its backoff has expired. `waited_for_port` is
    /// true if the old revision could not start because another workload has its host port.
    pub fn retry_update(&mut self, waited_for_port: bool, context: Context) {
        let in_backoff = self.update_retry_at().is_none_or(|at| at > context.now.instant);
        // The members of a release are retried together.
        if in_backoff || self.release().is_some() || self.must_restore_before_retry(waited_for_port)
        {
            return;
        }
        if let Some(failed) = &mut self.record.edit().errors.failed_update {
            failed.retry = Retry::Now;
            // Reset the count of the engine's rejections, so that those of the old revision do not
            // count against the retried update.
            self.record.edit().backoff.rejections = 0;
            self.pull.pulled_generation = 0;
        }
    }

    /// Returns true if the container restored by a rollback must be inspected or started before the
    /// failed update is retried, so that the workload is not down in the meantime. A container that
    /// cannot start right away does not delay the retry.
    fn must_restore_before_retry(&self, waited_for_port: bool) -> bool {
        let record = &self.record;
        if record.desired != Desired::Running || self.needs_inspect(Slot::Current) {
            return true;
        }
        let interrupted = record.runs.last_exit.as_ref().is_some_and(Exit::forces_restart);
        let cannot_start =
            record.backoff.failures > 0 || self.blocked_on.is_some() || waited_for_port;
        interrupted
            && !cannot_start
            && !self.is_between_runs()
            && !self.may_be_running(Slot::Current)
    }

    /// Reschedules a failed update whose retry time is from an earlier boot. It gets the shortest
    /// backoff, so that a device that is never on for an hour still retries the update.
    pub fn reschedule_update_after_boot(&mut self, context: Context) {
        if self.scheduled_retry().is_some_and(|at| at.boot != *context.boot) {
            self.schedule_retry(BootScopedInstant::after(backoff::update_delay(1), context));
        }
    }

    /// Returns the retry time of the last failed update, even if that was to an older generation.
    fn scheduled_retry(&self) -> Option<&BootScopedInstant> {
        match &self.record.errors.failed_update.as_ref()?.retry {
            Retry::At(at) => Some(at),
            Retry::Never | Retry::Now => None,
        }
    }

    /// Sets when the last failed update is retried.
    pub(in crate::domain::workload) fn schedule_retry(&mut self, at: BootScopedInstant) {
        if let Some(failed) = &mut self.record.edit().errors.failed_update {
            failed.retry = Retry::At(at);
        }
    }

    /// Makes a failed update retry immediately, because the cause of the failure may be gone.
    /// Returns false if no retry was scheduled.
    pub fn retry_update_now(&mut self, context: Context) -> bool {
        let is_scheduled = self.scheduled_retry().is_some();
        if is_scheduled {
            self.schedule_retry(BootScopedInstant::after(Millis(0), context));
        }
        is_scheduled
    }

    /// Retries an update that failed during an engine outage or shortly before the outage. An
    /// engine that is shutting down fails calls and pulls, so such a failure says nothing about the
    /// new version. `noticed_at` is when the agent noticed the outage.
    pub fn retry_update_after_outage(&mut self, noticed_at: BootInstant, context: Context) {
        let shutdown = Millis(limits::ENGINE_SHUTDOWN_MS);
        if self.rollout.failed_at.take().is_some_and(|at| at + shutdown >= noticed_at) {
            self.retry_update_now(context);
        }
    }

    /// Rolls back an update if its new container exited before becoming stable and `exit` counts as
    /// a failure. Returns true if the update was rolled back. `exit` must not be an interruption
    /// such as a reboot.
    pub(in crate::domain::workload) fn roll_back_if_failed(
        &mut self,
        exit: &Exit,
        context: Context,
    ) -> bool {
        let succeeded = exit.succeeded() && self.is_job();
        if succeeded || !self.can_roll_back() {
            return false;
        }
        if exit.code().is_none() {
            self.set_observation(Slot::Current, Observation::Absent);
        }
        if !exit.unhealthy {
            self.save_update_exit_undo(context);
        }
        self.fail_verification(self.exit_failure(exit, context), context);
        true
    }

    /// Describes why a container exit counts as a failed update.
    pub(super) fn exit_failure(&self, exit: &Exit, context: Context) -> UpdateFailure {
        if exit.unhealthy {
            // The health check failure was recorded before the container was stopped.
            return UpdateFailure::RunFailed(self.record.errors.current.clone());
        }
        // An ioFog Controller shows this error, and its clients expect their own format.
        let for_iofog = exit.failure_message().filter(|_| self.record.source == Source::Managed);
        let mut cause = for_iofog.unwrap_or_else(|| exit.description());
        if exit.failure_message().is_none() {
            cause += &format!(" before it had run for {}", self.stable_period(context));
        }
        UpdateFailure::RunFailed(cause.into())
    }
}
