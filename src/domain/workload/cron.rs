//! Runs a job with `spec.cron` at its scheduled times.
//!
//! Between runs the job counts as finished, so nothing starts its container. A deploy or an update
//! is complete once that container has been created, and no run can fail it afterward.
//!
//! A run covers all scheduled times before its start. However many were missed, because the device
//! was off, the clock jumped or the last run took long, they therefore cause one run.

use crate::domain::message::Message;
use crate::domain::record::{Backoff, CronState, Desired, Exit};
use crate::domain::spec::Cron;
use crate::domain::status::CronStatus;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// A clock that is set back by more than this was wrong before, so the schedule begins again. After
/// a smaller correction, the times that have had their run are not repeated.
const MAX_CLOCK_CORRECTION_MS: u64 = 3 * 3_600_000;

impl Workload {
    /// Returns the workload's schedule, if it is a scheduled job.
    pub fn cron(&self) -> Option<&Cron> {
        self.record.manifest.spec.cron.as_deref()
    }

    fn cron_state(&self) -> Option<&CronState> {
        self.record.runs.cron.as_deref()
    }

    /// Returns true if the workload is a scheduled job that has no run to start or to finish.
    pub fn is_between_runs(&self) -> bool {
        self.cron().is_some() && !self.cron_state().is_some_and(|state| state.is_run_due)
    }

    /// Returns true if the workload is a scheduled job whose next run uses the latest manifest.
    pub(super) fn is_scheduled(&self) -> bool {
        self.cron().is_some()
            && self.current_has_desired_spec()
            && self.record.observed_generation == self.record.generation
    }

    /// Returns the first scheduled time that no run has covered, in Unix milliseconds.
    fn next_run_ms(&self, context: Context) -> Option<u64> {
        let cron = self.cron().filter(|_| is_clock_set(context))?;
        cron.next_after(self.cron_state()?.covered_until_ms?)
    }

    /// Returns when the next run is due. A run that the agent has given up on, after rejected
    /// starts or a crash loop, does not hold it back.
    pub(super) fn next_run_at(&self, context: Context) -> Option<BootInstant> {
        let is_idle = || self.is_between_runs() || self.has_failed(context);
        let at_ms = self.next_run_ms(context).filter(|_| is_idle())?;
        Some(context.now.instant + Millis(at_ms.saturating_sub(context.now.wall_ms)))
    }

    /// Returns the published status of the workload's schedule, if it has one.
    pub fn cron_status(&self, context: Context) -> Option<CronStatus> {
        self.cron()?;
        let last_run = self.cron_state().and_then(|state| state.last_run.clone());
        let next_run_ms = self.next_run_ms(context);
        Some(CronStatus { is_run_due: !self.is_between_runs(), last_run, next_run_ms })
    }

    /// Begins the schedule, and makes a run due once a scheduled time has passed.
    pub(super) fn check_cron(&mut self, context: Context) {
        if self.cron().is_none() || self.record.desired != Desired::Running {
            return;
        }
        self.accept_scheduled_container();
        let now_ms = context.now.wall_ms;
        let covered = self.cron_state().and_then(|state| state.covered_until_ms);
        let begins = covered.is_none_or(|at| at.saturating_sub(now_ms) > MAX_CLOCK_CORRECTION_MS);
        if begins && is_clock_set(context) {
            self.cover_until(now_ms);
            self.persist.flush_now = true;
        } else if self.next_run_at(context) == Some(context.now.instant) {
            self.cover_until(now_ms);
            let record = self.record.edit();
            record.request_cron_run();
            (record.backoff, record.runs.failed_runs) = (Backoff::default(), 0);
            record.runs.clear_crash_loop();
            if let Some(exit) = &mut record.runs.last_exit {
                exit.start_requested = true;
            }
            self.dependencies.revoke_admission();
        }
    }

    fn cover_until(&mut self, at_ms: u64) {
        if let Some(state) = self.record.edit().cron_mut() {
            state.covered_until_ms = Some(at_ms);
        }
    }

    /// Completes the deploy or update of a scheduled job, once its container exists.
    pub(super) fn accept_scheduled_container(&mut self) {
        let details = self.details(Slot::Current).filter(|details| !details.state.is_live());
        let Some(details) = details.filter(|_| !self.is_stale(Slot::Current)) else { return };
        let is_new = self.record.current.as_ref().is_some_and(|current| !current.stable);
        if !is_new || !self.current_has_desired_spec() || self.is_busy() {
            return;
        }
        // A deploy compares the image with the tag, so it must be known before the first run.
        if let Some(id) = Some(details.image_id.clone()).filter(|id| !id.is_empty()) {
            let record = self.record.edit();
            record.revision.image_id = Some(id.clone());
            if let Some(current) = &mut record.current {
                current.image_id = Some(id);
            }
        }
        if self.is_between_runs() {
            let record = self.record.edit();
            (record.backoff, record.errors.current) = (Backoff::default(), Message::default());
        }
        self.mark_stable();
        self.update_observed_generation();
    }

    /// Records that a run has started, even if that was outside the agent.
    pub(super) fn on_cron_run_started(&mut self, context: Context) {
        if self.cron().is_none() || self.record.desired != Desired::Running {
            return;
        }
        self.record.edit().request_cron_run();
        let covered = self.cron_state().and_then(|state| state.covered_until_ms);
        if covered.is_some_and(|at| at < context.now.wall_ms) {
            self.cover_until(context.now.wall_ms);
        }
    }

    /// Records that a run has ended with `exit`, which the restart policy does not retry.
    pub(super) fn on_cron_run_ended(&mut self, exit: &Exit) {
        let record = self.record.edit();
        let Some(state) = record.cron_mut() else { return };
        (state.is_run_due, state.last_run) = (false, Some(exit.clone()));
        if exit.succeeded() && record.errors.failed_update.is_none() {
            record.errors.current = Message::default();
        }
    }
}

/// Unlike an update window, a schedule trusts any plausible date. For a device that is offline, a
/// backup at the wrong hour is better than none.
fn is_clock_set(context: Context) -> bool {
    context.now.wall_ms >= limits::EARLIEST_PLAUSIBLE_TIME_MS
}
