//! Classifies container exits, vanished containers and failed start attempts, and updates the
//! workload's backoff and error state. Each exit is identified by container ID and start time, and
//! is handled only once.

use super::{backoff, policy};
use crate::domain::message::Message;
use crate::domain::record::BootScopedInstant;
use crate::domain::record::container::{Exit, ExitReason, NextStart};
use crate::domain::runtime::container::{ContainerDetails, ContainerState, Observation};
use crate::domain::runtime::error::{EngineError, EngineErrorKind};
use crate::domain::spec::hash::is_comparable;
use crate::domain::time::Millis;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};
use crate::limits;

impl Workload {
    /// Handles the observed exit of the current container, unless the exit of that run was already
    /// handled.
    pub(crate) fn classify_exit(&mut self, context: Context) {
        let Some(details) = self.observed.current.details() else { return };
        if self.exit_of(details).is_some() {
            return;
        }
        let stop_request =
            self.record.requests.stop.as_ref().filter(|_| self.stop_is_recorded(Slot::Current));
        let unhealthy = stop_request.is_some_and(|stop| self.is_health_restart(stop, context));
        let was_requested = stop_request.is_some();
        let interrupted = self.was_interrupted(context)
            || details.exit_code_unreliable
            || self.exited_unobserved(details);
        if interrupted && !was_requested {
            // The container's dependencies may have been interrupted too, so wait for them again
            // before restarting.
            self.dependencies.revoke_admission();
        }
        let interrupted = !unhealthy && (was_requested || interrupted);
        let exit = Exit { unhealthy, interrupted, ..exit_from_details(details) };
        self.observed.missed_events = false;
        if was_requested {
            self.record.requests.stop = None;
            self.stop.deadline = None;
            self.record.requests.restart.complete();
        }
        self.record_exit(exit, context);
    }

    /// Returns the recorded exit of the run that `details` describes, if it was already handled.
    pub fn exit_of(&self, details: &ContainerDetails) -> Option<&Exit> {
        self.record
            .runs
            .last_exit
            .as_ref()
            .filter(|exit| exit.is_of(&details.id, details.started_at_ns))
    }

    /// Records that the container is running. Its next exit therefore cannot stem from an earlier
    /// gap in the event stream or from a previous boot, regardless of who started it.
    pub(crate) fn mark_running(&mut self, context: Context) {
        self.observed.missed_events = false;
        if self.record.runs.boot.as_ref() != Some(context.boot) {
            self.record.runs.boot = Some(context.boot.clone());
            self.persist.dirty = true;
        }
    }

    /// Returns true if an exit discovered now counts as an interruption and not as a crash: the
    /// device rebooted, the event stream was lost, or the agent is shutting down.
    pub(crate) fn was_interrupted(&self, context: Context) -> bool {
        self.restart.shutting_down || self.observed.missed_events || self.has_rebooted(context)
    }

    /// Returns true if the workload was last started in an earlier boot.
    pub(crate) fn has_rebooted(&self, context: Context) -> bool {
        self.record.runs.boot.as_ref().is_some_and(|boot| boot != context.boot)
    }

    /// Handles a current container that no longer exists although the agent did not remove it.
    pub(crate) fn classify_vanished(&mut self, context: Context) {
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
                ..Exit::new(Some(container), started_at_ns, ExitReason::Vanished)
            };
            self.record.requests.stop = None;
            self.stop.deadline = None;
            self.record_exit(exit, context);
        }
        self.observed.missed_events = false;
    }

    /// Handles a container that vanished before it ever ran. This counts as a failed attempt with
    /// backoff, because a container that is recreated immediately might vanish just as fast.
    fn on_vanished_before_start(&mut self, context: Context) {
        if self.observed.current == Observation::Absent
            || self.retries_exhausted()
            || self.is_finished_one_off()
        {
            return;
        }
        let cause = "the container vanished before it ran".to_owned();
        if self.can_roll_back() {
            self.set_observation(Slot::Current, Observation::Absent);
            return self.fail_verification(cause, false, context);
        }
        self.record.backoff.failures = self.record.backoff.failures.saturating_add(1);
        self.record_error(cause, context);
        self.back_off(context);
    }

    fn record_exit(&mut self, exit: Exit, context: Context) {
        let exit = self.override_if_timed_out(exit);
        if !exit.forces_restart() && self.roll_back_if_failed(&exit, context) {
            return;
        }
        let policy = self.record.manifest.spec.restart.policy;
        self.record.runs.next_start = NextStart::Fresh;
        if exit.forces_restart() {
            self.record.backoff.until = None;
        } else {
            // For an unhealthy container, the health check failure is already recorded, and its
            // exit code adds nothing.
            if !exit.unhealthy {
                self.save_exit_undo(context);
                if let Some(text) = exit.failure_message() {
                    self.record_error(text, context);
                }
            }
            if policy::should_restart(policy, &exit) {
                self.record.runs.next_start = NextStart::Restart;
                self.back_off_after_run(context);
            } else {
                self.persist.flush_now = true;
                // The workload will not be restarted, so reset the counts of earlier failed
                // attempts.
                self.record.backoff.failures = 0;
                self.record.backoff.rejections = 0;
                if exit.succeeded() && self.is_on_desired_revision() {
                    self.mark_stable();
                }
            }
        }
        self.record.runs.last_exit = Some(exit);
        self.persist.dirty = true;
    }

    /// Returns true if the current container was created from the desired revision. Exit code 0
    /// from an older revision does not count as success, because that revision may have been meant
    /// to run forever.
    pub(crate) fn is_on_desired_revision(&self) -> bool {
        let current = self.record.current.as_ref();
        let hash = current.map(|current| &current.spec_hash);
        hash.is_none_or(|hash| *hash == self.desired_hash || !is_comparable(hash))
    }

    /// Sets the restart delay after an exit. A container that was stable for 30 s or more restarts
    /// immediately, unless it is in a crash loop. A shorter run backs off.
    fn back_off_after_run(&mut self, context: Context) {
        let run = self.record.current.as_ref().and_then(|c| c.run.as_ref());
        let ran = run.filter(|run| run.since.boot == *context.boot);
        let stable = ran.is_some_and(|run| self.was_stable(run, context));
        if ran.is_some_and(|run| {
            self.run_duration(run, context.now) >= Millis(limits::CRASH_LOOP_WINDOW_MS)
        }) {
            // The run was long enough to end the crash loop, but the agent may have been down at
            // that moment.
            self.record.runs.clear_crash_loop();
        }
        if stable {
            self.record.backoff.exponent = 0;
            self.record.backoff.until = None;
        } else {
            self.undo_mark_stable();
        }
        if !stable || self.record.runs.crash_looping {
            self.back_off(context);
        }
    }

    /// Delays the next start attempt by the next step of the exponential backoff.
    pub fn back_off(&mut self, context: Context) {
        let restart = self.record.manifest.spec.restart;
        let delay = match self.record.runs.crash_looping {
            true => restart.max_delay,
            false => backoff::restart_delay(restart, self.record.backoff.exponent),
        };
        self.record.backoff.exponent = self.record.backoff.exponent.saturating_add(1);
        self.record.backoff.until = Some(BootScopedInstant::after(delay, context));
        self.persist.dirty = true;
    }

    /// Records a failure in the workload's `errorMessage` and `lastError`.
    pub fn record_error(&mut self, error: impl Into<Message>, context: Context) {
        let text = error.into();
        self.restart.failures += 1;
        self.record.errors.current.clone_from(&text);
        self.record.errors.last = text;
        self.record.errors.last_at_ms = context.now.wall_ms;
        self.persist.dirty = true;
    }

    // --- failed attempts ---

    /// Handles a pull, create or start that failed with a definite error for the container in
    /// `slot`.
    pub fn on_attempt_failed(&mut self, slot: Slot, error: &EngineError, context: Context) {
        let rejected = error.kind == EngineErrorKind::InvalidSpec;
        let recreates = self.recreates_same_revision();
        if slot == Slot::Next && self.needs_update() && !recreates {
            return self.fail_update(error.to_string(), rejected, context);
        }
        if self.can_roll_back() && (slot == Slot::Current || self.has_no_container()) {
            return self.fail_verification(error.to_string(), rejected, context);
        }
        if slot == Slot::Next && !recreates {
            self.fail_rebuild();
        }
        self.record.backoff.failures = self.record.backoff.failures.saturating_add(1);
        if rejected {
            self.record.backoff.rejections = self.record.backoff.rejections.saturating_add(1);
        } else {
            self.record.backoff.rejections = 0;
        }
        self.record_error(error.to_string(), context);
        if !self.finish_failed_one_off(slot, error) {
            self.back_off(context);
        }
    }

    /// Records an engine call whose result is unknown, and schedules an inspect after a delay that
    /// grows with each such call.
    pub fn on_unknown_result(&mut self, context: Context) {
        self.operation.unknown_results = self.operation.unknown_results.saturating_add(1);
        let factor = u64::from(self.operation.unknown_results.min(6));
        self.operation.retry_at =
            Some(context.now.instant + Millis(context.timing.retry.0 * factor));
    }
}

/// Builds the exit record for an inspected container that has stopped.
pub(crate) fn exit_from_details(details: &ContainerDetails) -> Exit {
    let reason = match details.state {
        ContainerState::ProcessLost => ExitReason::ProcessLost,
        _ => ExitReason::Exited { code: details.exit_code, error: details.error.clone() },
    };
    let exit = Exit::new(Some(details.id.clone()), details.started_at_ns, reason);
    Exit { oom_killed: details.oom_killed, ..exit }
}
