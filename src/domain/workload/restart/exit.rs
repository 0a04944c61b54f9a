//! Classifies container exits, vanished containers and failed start attempts, and updates the
//! workload's backoff and error state. Each exit is identified by container ID and start time, and
//! is handled only once.

use std::num::NonZeroU64;

use super::backoff;
use crate::domain::message::Message;
use crate::domain::record::{BootScopedInstant, Exit, ExitReason, NextStart};
use crate::domain::runtime::{ContainerDetails, ContainerState, Observation};
use crate::domain::spec::hash::is_comparable;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::rollout::rollback::UpdateFailure;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// The exit code of a process that SIGKILL ended, which is the signal that the OOM killer sends.
const SIGKILL_CODE: i32 = 137;

impl Workload {
    /// Handles the observed exit of the workload's current container, unless the agent has already
    /// handled that exit.
    pub(in crate::domain::workload) fn classify_exit(&mut self, context: Context) {
        let Some(details) = self.details(Slot::Current) else { return };
        if self.exit_of(details).is_some() {
            return;
        }
        let stop_request =
            self.record.requests.stop.as_ref().filter(|_| self.stop_is_recorded(Slot::Current));
        let unhealthy = stop_request.is_some_and(|stop| self.is_health_restart(stop, context));
        let was_requested = stop_request.is_some();
        let interrupted = self.was_interrupted(context)
            || details.exit_code_unreliable
            || details.state == ContainerState::Damaged
            || self.exited_unobserved(details);
        let had_oom_event = self.restart.oom_run_started_at_ns == Some(details.started_at_ns);
        let exit = Exit {
            oom_killed: details.oom_killed || had_oom_event && details.exit_code == SIGKILL_CODE,
            unhealthy,
            post_start_failed: unhealthy && self.post_start_error().is_some(),
            interrupted: !unhealthy && (was_requested || interrupted),
            ..exit_from_details(details)
        };
        if interrupted && !was_requested {
            // The container's dependencies may have been interrupted too, so wait for them again
            // before restarting.
            self.dependencies.revoke_admission();
        }
        self.observed.missed_events = false;
        if was_requested {
            self.clear_stop();
            self.complete_restart();
        }
        self.record_exit(exit, context);
    }

    /// Handles an OOM event for the current container. Docker learns of the OOM kill and the exit
    /// separately and in either order, so an inspect right after the exit may lack the OOM flag.
    pub(in crate::domain::workload) fn on_oom_event(&mut self) {
        let Some(started_at_ns) = self.record.current_run().map(|run| run.started_at_ns) else {
            return;
        };
        self.restart.oom_run_started_at_ns = Some(started_at_ns);
        let exit = self.details(Slot::Current).and_then(|details| self.exit_of(details));
        let Some(exit) = exit.filter(|exit| exit.code() == Some(SIGKILL_CODE)) else { return };
        let corrected = Exit { oom_killed: true, ..exit.clone() };
        let record = self.record.edit();
        let errors = &mut record.errors;
        if let Some(reported) = &mut errors.exit
            && reported.container == corrected.container
            && reported.started_at_ns == corrected.started_at_ns
        {
            reported.oom_killed = true;
            errors.last = corrected.failure_message().unwrap_or_default().into();
            if !errors.current.is_empty() {
                errors.current.clone_from(&errors.last);
            }
        }
        record.runs.last_exit = Some(corrected);
    }

    /// Returns the recorded exit that matches the ID and start time of an inspected container, if
    /// the agent has already handled that exit.
    pub fn exit_of(&self, details: &ContainerDetails) -> Option<&Exit> {
        let exit = self.record.runs.last_exit.as_ref();
        exit.filter(|exit| exit.is_of(&details.id, details.started_at_ns))
    }

    /// Returns the exit that the workload's next event must report, if any.
    pub fn unpublished_exit(&self) -> Option<&Exit> {
        self.restart.unpublished_exit.as_deref()
    }

    /// Returns true if an inspected container has run and exited, and the agent has not handled
    /// that exit yet.
    pub fn is_unhandled_exit(&self, details: &ContainerDetails) -> bool {
        let has_exited = details.started_at_ns != 0 && !details.state.is_live();
        has_exited && self.exit_of(details).is_none()
    }

    /// Records that the workload is started, or is running, in this boot.
    pub(in crate::domain::workload) fn record_boot(&mut self, context: Context) {
        if self.record.runs.boot.as_ref() != Some(context.boot) {
            self.record.edit().runs.boot = Some(context.boot.clone());
        }
    }

    /// Returns true if an exit discovered now counts as an interruption and not as a crash: the
    /// device rebooted, the event stream was lost, or the agent is shutting down.
    pub fn was_interrupted(&self, context: Context) -> bool {
        self.restart.shutting_down || self.observed.missed_events || self.has_rebooted(context)
    }

    /// Returns true if the current container was observed running before `instant` of this boot,
    /// and no exit has been recorded for that run.
    pub fn was_running_before(&self, instant: BootInstant, context: Context) -> bool {
        let current = self.container_id(Slot::Current).zip(self.record.current_run());
        let Some((id, run)) = current else { return false };
        let last_exit = self.record.runs.last_exit.as_ref();
        let has_exited = last_exit.is_some_and(|exit| exit.is_of(id, run.started_at_ns));
        !has_exited && run.since.boot == *context.boot && run.since.instant < instant
    }

    /// Returns true if the workload was last started in an earlier boot.
    pub fn has_rebooted(&self, context: Context) -> bool {
        self.record.runs.boot.as_ref().is_some_and(|boot| boot != context.boot)
    }

    /// Handles a current container that no longer exists although the agent did not remove it.
    pub(in crate::domain::workload) fn classify_vanished(&mut self, context: Context) {
        let Some(current) = self.record.current.clone() else { return };
        let Some(container) = current.id else { return };
        let started_at_ns = current.run.as_ref().map_or(0, |run| run.started_at_ns);
        if started_at_ns == 0
            && !self.was_interrupted(context)
            && !self.is_superseded(Slot::Current)
        {
            return self.on_vanished_before_start(context);
        }
        let stop_request = self.record.requests.stop.as_ref();
        let was_requested = stop_request
            .is_some_and(|stop| stop.container == container && stop.started_at_ns == started_at_ns);
        let last_exit = self.record.runs.last_exit.as_ref();
        let already_handled = last_exit.is_some_and(|exit| exit.is_of(&container, started_at_ns));
        if !was_requested && self.was_interrupted(context) {
            self.dependencies.revoke_admission();
        }
        if was_requested || !already_handled {
            let exit = Exit {
                // The disappearance is not a failure if the container never ran or was being
                // stopped anyway. A container from a previous boot was interrupted, whether or not
                // the engine kept it.
                interrupted: was_requested || self.was_interrupted(context) || started_at_ns == 0,
                ..Exit::new(Some(container), NonZeroU64::new(started_at_ns), ExitReason::Vanished)
            };
            self.clear_stop();
            self.record_exit(exit, context);
        }
        self.observed.missed_events = false;
    }

    /// Handles a container that vanished before it ever ran. This counts as a failed attempt with
    /// backoff, because a container that is recreated immediately might vanish just as fast.
    fn on_vanished_before_start(&mut self, context: Context) {
        if self.is_absent(Slot::Current)
            || self.retries_exhausted()
            || self.is_finished_one_off()
            || self.is_between_runs()
        {
            return;
        }
        let cause = "the container vanished before it ran".to_owned();
        if self.can_roll_back() {
            self.set_observation(Slot::Current, Observation::Absent);
            return self.fail_verification(UpdateFailure::Retryable(cause.into()), context);
        }
        self.record.edit().backoff.failures = self.record.backoff.failures.saturating_add(1);
        self.record_error(cause, context);
        self.back_off(context);
    }

    fn record_exit(&mut self, exit: Exit, context: Context) {
        let exit = self.override_if_timed_out(exit);
        (self.restart.replaced_output, self.restart.skips_recreate) = (None, false);
        if !exit.interrupted && !exit.unhealthy {
            self.restart.unpublished_exit = Some(Box::new(exit.clone()));
        }
        if !exit.forces_restart() && self.roll_back_if_failed(&exit, context) {
            return;
        }
        self.record.edit().runs.next_start = NextStart::Fresh;
        if exit.forces_restart() {
            self.record.edit().backoff.until = None;
        } else {
            // For an unhealthy container, the health check failure is already recorded, and its
            // exit code adds nothing.
            if !exit.unhealthy {
                self.save_exit_undo(context);
                if let Some(text) = exit.failure_message() {
                    self.record_error(text, context);
                    self.record.edit().errors.exit = Some(Box::new(exit.clone()));
                }
            }
            self.keep_or_roll_forward(&exit, context);
            if self.record.manifest.spec.restart.max_retries.is_some() {
                let failed = &mut self.record.edit().runs.failed_runs;
                *failed = if exit.succeeded() { 0 } else { failed.saturating_add(1) };
            }
            if self.restarts_after(&exit) {
                self.record.edit().runs.next_start = NextStart::Restart;
                self.back_off_after_run(context);
            } else {
                self.persist.flush_now = true;
                self.on_cron_run_ended(&exit);
                // The workload will not be restarted, so reset the counts of earlier failed
                // attempts.
                self.record.edit().backoff.failures = 0;
                self.record.edit().backoff.rejections = 0;
                if exit.succeeded() && self.is_on_desired_revision() {
                    self.mark_stable();
                }
            }
        }
        self.record.edit().runs.last_exit = Some(exit);
    }

    /// Returns true if the current container was created from the desired revision. Exit code 0
    /// from an older revision does not count as success, because that revision may have been meant
    /// to run forever.
    pub fn is_on_desired_revision(&self) -> bool {
        let current = self.record.current.as_ref();
        let hash = current.map(|current| &current.spec_hash);
        hash.is_none_or(|hash| *hash == self.desired_hash || !is_comparable(hash))
    }

    /// Sets the restart delay after a container exit. A container that was stable for 30 s or more
    /// restarts immediately, unless it is in a crash loop. A container that exited sooner restarts
    /// with exponential backoff.
    fn back_off_after_run(&mut self, context: Context) {
        let ran = self.record.current_run().filter(|run| run.since.boot == *context.boot);
        let stable = ran.is_some_and(|run| self.was_stable(run, context));
        let window = Millis(limits::CRASH_LOOP_WINDOW_MS);
        if ran.is_some_and(|run| self.run_duration(run, context.now) >= window) {
            // The container ran long enough to end its crash loop, but the agent may have been down
            // at that moment, so clear the crash loop now.
            self.record.edit().runs.clear_crash_loop();
        }
        if stable {
            self.record.edit().backoff.exponent = 0;
            self.record.edit().backoff.until = None;
        } else {
            self.undo_mark_stable();
        }
        if !stable || self.record.runs.crash_looping {
            self.back_off(context);
        }
    }

    /// Delays the next start attempt by the next step of the exponential backoff.
    pub(in crate::domain::workload) fn back_off(&mut self, context: Context) {
        let restart = self.record.manifest.spec.restart;
        let delay = match self.record.runs.crash_looping {
            true => restart.max_delay,
            false => backoff::restart_delay(restart, self.record.backoff.exponent),
        };
        self.record.edit().backoff.exponent = self.record.backoff.exponent.saturating_add(1);
        self.record.edit().backoff.until = Some(BootScopedInstant::after(delay, context));
    }

    /// Records a failure in the workload's `errorMessage` and `lastError`.
    pub(in crate::domain::workload) fn record_error(
        &mut self,
        error: impl Into<Message>,
        context: Context,
    ) {
        let text = error.into();
        self.restart.failures += 1;
        self.forget_pull_failure();
        let errors = &mut self.record.edit().errors;
        errors.current.clone_from(&text);
        errors.exit = None;
        errors.last = text;
        errors.last_at_ms = context.now.wall_ms;
    }
}

/// Builds the exit record for an inspected container that has stopped.
pub(crate) fn exit_from_details(details: &ContainerDetails) -> Exit {
    let reason = match details.state {
        ContainerState::ProcessLost => ExitReason::ProcessLost,
        _ => ExitReason::Exited { code: details.exit_code, error: details.error.clone() },
    };
    let exit = Exit::new(Some(details.id.clone()), NonZeroU64::new(details.started_at_ns), reason);
    Exit { oom_killed: details.oom_killed, ..exit }
}
