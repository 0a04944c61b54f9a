//! A workload's side of a release: what it waits for, and how it succeeds, fails and retries with
//! the other members. `domain::releases` decides when each of these happens.

use crate::domain::ids::WorkloadKey;
use crate::domain::message::Message;
use crate::domain::record::{
    Backoff, Desired, Exit, Fallback, MemberChange, ReleaseMember, ReleaseStage, Retry,
};
use crate::domain::runtime::ContainerState;
use crate::domain::spec::{Dependency, OnUpdateFailure};
use crate::domain::status::{Blocker, CatalogWait, StatusReason, UpdateStep, WindowWait};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, UpdateFailure, Workload};
use crate::limits;

/// The wait of a member before the others have been looked at.
static UNKNOWN_MEMBER: WindowWait = WindowWait::Release(None);

/// One member's view of the other members of its release.
#[derive(Debug, Default)]
pub(super) struct ReleaseState {
    /// The member that is not ready for its update.
    awaited: Option<Box<WindowWait>>,
    /// True if the release has failed, and a new version may still run.
    is_rolling_back: bool,
    /// When the member fails its release, if it keeps waiting while no member makes progress.
    start_deadline: Option<BootInstant>,
}

/// Why a release has failed.
#[derive(Debug)]
pub struct ReleaseFailure {
    /// The member that failed first.
    pub cause: WorkloadKey,
    /// The failed member's error.
    pub reason: Message,
    /// When the release is retried.
    pub retry: Retry,
    /// True if `retry` also replaces the schedule of the member that failed.
    pub overrides_retry: bool,
}

impl ReleaseFailure {
    /// Returns the failure of the member named `cause`, which is `member` if that still exists.
    pub fn new(cause: &WorkloadKey, member: Option<&Workload>) -> Self {
        let error = member.map(|it| it.record.errors.current.clone()).unwrap_or_default();
        let failed = member.and_then(Workload::failed_update);
        let (reason, retry) =
            failed.map_or((error, Retry::Never), |it| (it.reason.clone(), it.retry.clone()));
        // A member that wants to be retried at once asks for that itself.
        let retry = if retry == Retry::Now { Retry::Never } else { retry };
        Self { cause: cause.clone(), reason, retry, overrides_retry: false }
    }
}

/// Describes the failure of a member that the release has taken along with `cause`.
pub(super) fn failure_of_other(cause: &WorkloadKey) -> String {
    format!("{cause} failed")
}

impl Workload {
    /// Returns the workload's part in a release. A workload that is being removed has none.
    pub fn release(&self) -> Option<&ReleaseMember> {
        self.record.release.as_deref().filter(|_| self.record.desired != Desired::Deleted)
    }

    /// Returns what the workload's release does to it.
    fn member_change(&self) -> Option<MemberChange> {
        self.release().map(|member| member.change)
    }

    /// Returns true if the workload's release replaces it with other workloads.
    pub fn is_pruned(&self) -> bool {
        self.member_change() == Some(MemberChange::Pruned)
    }

    /// Returns true if the workload is no part of the release that a failure returns to.
    pub fn is_new_member(&self) -> bool {
        self.member_change() == Some(MemberChange::Added)
    }

    /// Returns true if a workload that an earlier release has pruned must not start its container
    /// yet, because the release that adds it again is not ready.
    pub fn awaits_return(&self) -> bool {
        self.is_new_member()
            && self.is_in_open_release()
            && !self.is_release_switching()
            && !self.may_be_running(Slot::Current)
    }

    /// Returns the workload because of which this one's release has failed.
    pub fn release_failure(&self) -> Option<&WorkloadKey> {
        match &self.release()?.stage {
            ReleaseStage::Failed(cause) => Some(cause),
            ReleaseStage::Preparing | ReleaseStage::Switching | ReleaseStage::Superseded => None,
        }
    }

    /// Returns true if the workload is a member of a release that has neither ended nor failed.
    pub fn is_in_open_release(&self) -> bool {
        self.release().is_some() && self.release_failure().is_none()
    }

    pub(super) fn is_release_switching(&self) -> bool {
        self.release().is_some_and(|member| member.stage == ReleaseStage::Switching)
    }

    /// Returns true if the workload has an older version or none, instead of the desired one.
    pub(super) fn lacks_desired_version(&self) -> bool {
        !self.current_has_desired_spec()
            && (self.record.current.is_some()
                || self.record.observed_generation != self.record.generation
                    && !self.is_resized_by_release())
    }

    /// Returns true if the workload may prepare its new version, but must not start it yet. A
    /// workload that has already given up its old container goes on.
    pub fn waits_for_release(&self) -> bool {
        self.release().is_some_and(|member| member.stage != ReleaseStage::Switching)
            && self.lacks_desired_version()
            && !self.update_in_backoff()
            && (self.record.current.is_some() || !self.is_verifying_rollout())
    }

    /// Returns the member that the workload's update waits for, if it waits for its release.
    pub(super) fn awaited_member(&self) -> Option<&WindowWait> {
        let awaited = self.rollout.release.awaited.as_deref().unwrap_or(&UNKNOWN_MEMBER);
        self.waits_for_release().then_some(awaited)
    }

    /// Returns true if a workload that waits for its release has nothing else to wait for.
    pub fn is_ready_to_switch(&self) -> bool {
        let catalog = self.catalog_gate.as_ref().and_then(|gate| gate.new_revision.as_ref());
        self.window_wait().is_some()
            && !self.is_own_window_closed()
            && self.record.manifest.missing_secret().is_none()
            && catalog.is_none_or(|wait| matches!(wait, CatalogWait::Mounting(_)))
    }

    /// Returns true if the workload is a member whose new version is stable, and works right now.
    pub fn is_verified(&self, context: Context) -> bool {
        let has_succeeded = self.has_finished()
            && !self.is_alive()
            && self.record.runs.last_exit.as_ref().is_some_and(Exit::succeeded);
        let is_verifying_limits =
            self.is_resized_by_release() && self.record.runs.in_place_unverified;
        let is_running = self.is_in_state(Slot::Current, &ContainerState::Running)
            && !self.needs_inspect(Slot::Current)
            && !self.is_being_stopped()
            && !self.awaits_probe_result(context)
            && !self.awaits_post_start()
            && self.health_failure().is_none()
            && !is_verifying_limits;
        self.is_release_switching()
            && self.current_has_desired_spec()
            && self.record.current.as_ref().is_some_and(|current| current.stable)
            && (has_succeeded || is_running || self.is_scheduled())
    }

    /// Returns true if the workload's own update has failed, which must now fail its release.
    pub fn fails_release(&self) -> bool {
        let has_failed_to_start = self.record.backoff.failures > 0
            && (self.record.current.is_none() || self.current_has_desired_spec())
            && !self.has_old_limits();
        self.is_in_open_release()
            && !self.is_pruned()
            && (self.update_in_backoff() || self.kept_update().is_some() || has_failed_to_start)
    }

    /// Returns true if the workload's failed update was changed, or is to be retried at once.
    pub fn requests_release_retry(&self) -> bool {
        self.release_failure().is_some()
            && (self.waits_for_release() || self.has_old_limits() && !self.update_in_backoff())
    }

    /// Returns true if the workload has no version to run, because its release has failed.
    pub fn is_stopped_by_release(&self) -> bool {
        self.release().is_some()
            && self.record.current.is_none()
            && self.update_in_backoff()
            && !self.is_resized_by_release()
    }

    /// Returns true if the workload was pruned, but the release that replaces it is not running.
    pub fn stays_until_release(&self) -> bool {
        self.is_pruned() && !self.is_release_switching()
    }

    /// Returns why the failure of its release keeps the workload from starting, if it does.
    pub fn release_blocker(&self) -> Option<Blocker> {
        self.release()?;
        if let Some(failed) = self.failed_update().filter(|_| self.is_stopped_by_release()) {
            return Some(Blocker::ReleaseFailed(failed.reason.clone()));
        }
        let is_rolling_back = self.rollout.release.is_rolling_back || self.fails_release();
        is_rolling_back.then_some(Blocker::ReleaseRollback)
    }

    /// Returns the dependency that the workload's next start waits for, given the `desired` one on
    /// `key`. An old version does not wait for what only the new one needs, nor for a job to run
    /// again.
    pub fn effective_dependency(
        &self,
        key: &WorkloadKey,
        desired: Dependency,
    ) -> Option<Dependency> {
        let keeps_old_version = self.release().is_some()
            && self.record.current.is_some()
            && (self.waits_for_release() || self.update_in_backoff());
        if !keeps_old_version {
            return Some(desired);
        }
        self.current_spec().depends_on.get(key).copied().filter(|old| !old.condition.is_outcome())
    }

    /// Returns true if a container may be running that the failure of the release has to stop. One
    /// that cannot be removed does not keep the old versions of the other members down.
    pub fn may_run_failed_release(&self) -> bool {
        let has_new_version = self.is_verifying_rollout() && !self.keeps_failed_update()
            || self.has_nothing_to_return_to()
            || self.container_id(Slot::Next).is_some() && self.may_be_running(Slot::Next);
        let is_leaving = self.retired_may_be_running() && self.cleanup.failed_removals == 0;
        !self.is_engine_lost()
            && (is_leaving || self.is_in_open_release() && has_new_version && self.is_alive())
    }

    /// Returns true if a failed release leaves the workload without a container.
    fn has_nothing_to_return_to(&self) -> bool {
        let is_new = self.is_new_member();
        if self.never_ran() && !self.is_resized_by_release() {
            let is_old = self.record.current.is_some() && !self.current_has_desired_spec();
            return is_new || !is_old && self.record.observed_generation != self.record.generation;
        }
        is_new && self.current_spec().update.on_failure != OnUpdateFailure::Keep
    }

    /// Returns true if [`Self::fail_with_release`] is due, and would not take a container away from
    /// an operation in flight.
    pub fn can_fail_with_release(&self) -> bool {
        let is_back = self.update_in_backoff()
            && !self.is_verifying_rollout()
            && !self.has_nothing_to_return_to();
        self.is_in_open_release() && (is_back || !self.is_busy())
    }

    /// Returns true if the workload already knows what [`Self::set_release_wait`] would tell it.
    pub fn has_release_wait(&self, awaited: &WindowWait, is_rolling_back: bool) -> bool {
        self.rollout.release.is_rolling_back == is_rolling_back
            && self.awaited_member().is_none_or(|known| known == awaited)
    }

    /// Records which member is not ready, and whether the members must wait for a rollback.
    pub fn set_release_wait(&mut self, awaited: &WindowWait, is_rolling_back: bool) {
        let awaited = self.waits_for_release().then(|| Box::new(awaited.clone()));
        self.rollout.release = ReleaseState { awaited, is_rolling_back, ..self.rollout.release };
    }

    /// Returns true if the release is switching, and the workload has not started its new version.
    pub fn lags_behind_release(&self) -> bool {
        self.is_release_switching()
            && !(self.current_has_desired_spec() && (self.is_alive() || self.has_finished()))
    }

    /// Returns when the workload fails its release if it still has not started its new version.
    pub fn start_deadline(&self) -> Option<BootInstant> {
        self.rollout.release.start_deadline
    }

    /// Starts or cancels the time that the workload has to start its new version.
    pub fn set_stalled(&mut self, is_stalled: bool, context: Context) {
        let deadline = context.now.instant + self.start_period();
        self.rollout.release.start_deadline = is_stalled.then_some(deadline);
    }

    /// A short `update.progressDeadline` is meant for the health check, so it does not count here.
    fn start_period(&self) -> Millis {
        let own = self.record.manifest.spec.update.progress_deadline.unwrap_or_default();
        own.max(Millis(limits::UPDATE_PROGRESS_DEADLINE_MS))
    }

    /// Returns the failure of the workload's release, if the workload has missed its deadline.
    pub fn missed_start_deadline(&self, now: BootInstant) -> Option<ReleaseFailure> {
        self.start_deadline().filter(|at| *at <= now)?;
        let mut reason = format!("timed out after {}", self.start_period());
        if let Some(
            StatusReason::Blocked(wait) | StatusReason::Updating(_, UpdateStep::Blocked(wait)),
        ) = self.status().map(|status| &status.reason)
        {
            reason += &format!(": {wait}");
        }
        // Each retry would leave the release half applied for just as long.
        let (cause, retry) = (self.key().clone(), Retry::Never);
        Some(ReleaseFailure { cause, reason: reason.into(), retry, overrides_retry: true })
    }

    pub(super) fn set_release_stage(&mut self, stage: ReleaseStage) {
        if let Some(member) = &mut self.record.edit().release {
            member.stage = stage;
        }
    }

    /// Lets the workload replace its container, because all members are ready.
    pub fn switch_with_release(&mut self) {
        if self.has_old_limits() {
            self.verify_in_place();
        }
        self.set_release_stage(ReleaseStage::Switching);
        self.update_observed_generation();
        // The check may be days old.
        self.rollout.preflight_generation = None;
    }

    /// Returns to the old version, without a failure, until all members are ready again.
    pub fn start_release_over(&mut self) {
        if self.can_roll_back() {
            self.roll_back();
            self.rollout.reset_checks();
        }
        self.roll_back_limits();
        self.set_release_stage(ReleaseStage::Preparing);
    }

    /// Rolls the workload back, stops it if it is new, or keeps its new version if its manifest
    /// says so.
    pub fn fail_with_release(&mut self, failure: &ReleaseFailure, context: Context) {
        let is_cause = failure.cause == *self.key();
        let reason = match is_cause {
            true => failure.reason.clone(),
            false if failure.reason.is_empty() => failure_of_other(&failure.cause).into(),
            false => Message::from(failure_of_other(&failure.cause) + ": ").then(&failure.reason),
        };
        let has_run =
            self.current_has_desired_spec() && !self.never_ran() && !self.is_resized_by_release();
        let container = self.container_id(Slot::Current).filter(|_| is_cause && has_run).cloned();
        let is_rejected = self.record.backoff.rejections > 0;
        if self.is_verifying_rollout() && self.keeps_failed_update() {
            self.record_error(reason.clone(), context);
            self.keep_failed_update(reason.clone(), context);
        } else if self.is_verifying_rollout() {
            self.roll_back();
            // The previous container of a new member belongs to a superseded release.
            if self.is_new_member() {
                self.remove_new_version();
            }
        } else if self.has_nothing_to_return_to() {
            self.remove_new_version();
        } else if self.is_resized_by_release() && !self.forbids_rollback(self.current_spec()) {
            self.roll_back_limits();
            self.forget_kept_update();
        }
        self.set_release_stage(ReleaseStage::Failed(failure.cause.clone()));
        if (self.lacks_desired_version() || self.has_old_limits()) && !self.update_in_backoff() {
            let outcome = match reason {
                reason if is_cause && is_rejected => UpdateFailure::Rejected(reason),
                reason if has_run && (is_cause || self.may_not_run_twice()) => {
                    UpdateFailure::RunFailed(reason)
                }
                reason => UpdateFailure::Retryable(reason),
            };
            let failed_digest = self.record.errors.failed_digest.clone();
            self.retire_slot(Slot::Next);
            self.require_restore();
            self.record_failed_update(&outcome, container, context);
            if !is_cause {
                self.record.edit().errors.failed_digest = failed_digest;
            }
            if !is_cause || failure.overrides_retry {
                self.set_release_retry(failure.retry.clone());
            }
        }
        self.dependencies.revoke_admission();
    }

    /// Queues the container of a workload that has no old version for removal.
    fn remove_new_version(&mut self) {
        self.retire_slot(Slot::Current);
        self.clear_stop();
        let record = self.record.edit();
        (record.observed_generation, record.runs.last_exit) = (0, None);
        record.backoff = Backoff::default();
        self.forget_kept_update();
    }

    /// Lets the failure be recorded again, now as that of a version that is not kept.
    fn forget_kept_update(&mut self) {
        if let Some(failed) = &mut self.record.edit().errors.failed_update
            && failed.fallback == Fallback::Kept
        {
            failed.attempts = failed.attempts.saturating_sub(1);
            (failed.fallback, failed.retry) = (Fallback::Previous, Retry::Now);
        }
    }

    /// Replaces the time of the workload's retry, if one is scheduled.
    pub fn set_release_retry(&mut self, retry: Retry) {
        if self.update_retry_at().is_some()
            && let Some(failed) = &mut self.record.edit().errors.failed_update
        {
            failed.retry = retry;
        }
    }

    /// Begins another attempt of the workload's failed release.
    pub fn retry_with_release(&mut self) {
        let record = self.record.edit();
        record.errors.failed_update.take_if(|failed| failed.fallback == Fallback::Kept);
        if let Some(failed) = &mut record.errors.failed_update {
            failed.retry = Retry::Now;
        }
        record.backoff = Backoff::default();
        self.pull.pulled_generation = 0;
        self.rollout.reset_checks();
        self.set_release_stage(ReleaseStage::Preparing);
    }

    /// Makes the workload independent of its release. A stable container completes its update.
    pub fn leave_release(&mut self) {
        let is_retried = self.fallback() == Some(Fallback::Previous) && !self.update_in_backoff();
        if self.is_stopped_by_release() || self.is_resized_by_release() && is_retried {
            let errors = &mut self.record.edit().errors;
            (errors.failed_update, errors.current) = (None, Message::default());
        }
        self.record.edit().release = None;
        self.rollout.release = ReleaseState::default();
        self.complete_held_update();
    }
}
