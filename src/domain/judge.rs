//! Judging: what an exit, a vanished container, a failed try or a failed update means for the
//! workload. Each exit is one (container id, start time) and is judged once.

use super::backoff;
use super::fault::{EngineError, EngineErrorKind};
use super::lifecycle::{Context, Slot, Workload};
use super::names::ContainerId;
use super::observed::{ContainerDetails, ContainerState, Observation};
use super::record::{BootScopedInstant, Exit, NextStart};
use super::restart;
use super::spec_hash::is_comparable;
use super::time::Millis;
use crate::limits;

impl Workload {
    /// Judges the exit that `seen` shows, once for each (container id, start time).
    pub(super) fn classify_exit(&mut self, context: Context) {
        let Some(details) = self.observed.details() else { return };
        let is_same_run =
            |c: &ContainerId, at: u64| *c == details.id && at == details.started_at_ns;
        let last_exit = self.record.last_exit.as_ref();
        if last_exit.is_some_and(|e| is_same_run(&e.container, e.started_at_ns)) {
            return;
        }
        let stop_request = self.record.stop_request.as_ref();
        let stop_request = stop_request.filter(|s| is_same_run(&s.container, s.started_at_ns));
        let unhealthy = stop_request.is_some_and(|stop| self.is_health_restart(stop, context));
        let was_requested = stop_request.is_some();
        let interrupted = self.was_interrupted(context)
            || details.exit_code_unreliable
            || self.exited_unobserved(details);
        if interrupted && !was_requested {
            // With what it depends on, maybe.
            self.dependencies.revoke_admission();
        }
        let exit = Exit {
            unhealthy,
            ..exit_from_details(details, !unhealthy && (was_requested || interrupted))
        };
        self.missed_events = false;
        if was_requested {
            self.record.stop_request = None;
            self.stop_deadline = None;
            self.record.restarts_completed = self.record.restarts_requested;
        }
        self.record_exit(exit, context);
    }

    /// It runs, so its next exit is a later one: not one of the time when the stream was lost, and
    /// not one of another boot, whoever started it in this one.
    pub(super) fn mark_running(&mut self, context: Context) {
        self.missed_events = false;
        if self.record.boot.as_ref() != Some(context.boot) {
            self.record.boot = Some(context.boot.clone());
            self.dirty = true;
        }
    }

    /// An exit found now is an interruption: of another boot, of a lost event stream, or of a
    /// shutdown, whatever was seen since that began.
    pub(super) fn was_interrupted(&self, context: Context) -> bool {
        self.shutting_down
            || self.missed_events
            || self.record.boot.as_ref().is_some_and(|boot| boot != context.boot)
    }

    /// A container that is gone although nobody of ours removed it.
    pub(super) fn classify_vanished(&mut self, context: Context) {
        let Some(current) = self.record.current.clone() else { return };
        let Some(container) = current.id else { return };
        let started_at_ns = current.run.as_ref().map_or(0, |run| run.started_at_ns);
        if started_at_ns == 0
            && !self.was_interrupted(context)
            && !self.is_superseded(Slot::Current)
        {
            return self.on_vanished_before_start(context);
        }
        let is_same_run = |c: &ContainerId, at: u64| *c == container && at == started_at_ns;
        let stop_request = self.record.stop_request.as_ref();
        let was_requested =
            stop_request.is_some_and(|s| is_same_run(&s.container, s.started_at_ns));
        let last_exit = self.record.last_exit.as_ref();
        let already_handled = last_exit.is_some_and(|e| is_same_run(&e.container, e.started_at_ns));
        if !was_requested && self.was_interrupted(context) {
            self.dependencies.revoke_admission();
        }
        if was_requested || !already_handled {
            let exit = Exit {
                container,
                started_at_ns,
                code: None,
                oom_killed: false,
                error: String::new(),
                // What never ran was not lost, and what was being stopped is where it should be.
                // One that ended with another boot was interrupted, kept by the engine or not.
                interrupted: was_requested || self.was_interrupted(context) || started_at_ns == 0,
                unhealthy: false,
                maybe_shutdown: false,
            };
            self.record.stop_request = None;
            self.stop_deadline = None;
            self.record_exit(exit, context);
        }
        self.missed_events = false;
    }

    /// What never ran was not lost. Made again at once, it might vanish as fast as it is made.
    fn on_vanished_before_start(&mut self, context: Context) {
        if self.observed == Observation::Absent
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
        self.record.failure_count = self.record.failure_count.saturating_add(1);
        self.record_error(cause, context);
        self.back_off(context);
    }

    fn record_exit(&mut self, exit: Exit, context: Context) {
        let exit = self.override_if_timed_out(exit);
        if !exit.interrupted && self.roll_back_if_failed(&exit, context) {
            return;
        }
        let policy = self.record.manifest.spec.restart.policy;
        self.record.next_start = NextStart::Fresh;
        if exit.interrupted {
            self.record.backoff_until = None;
        } else {
            // What its check complained of is noted already, and how it ended then says nothing.
            if !exit.unhealthy {
                self.save_exit_undo(context);
                if let Some(text) = restart::crash_message(&exit) {
                    self.record_error(text, context);
                }
            }
            if restart::should_restart(policy, &exit) {
                self.record.next_start = NextStart::Restart;
                self.back_off_after_run(context);
            } else {
                self.flush_now = true;
                // No try follows those that failed before this exit was judged.
                self.record.failure_count = 0;
                self.record.rejections = 0;
                if exit.code == Some(0) && !exit.unhealthy && self.is_on_desired_revision() {
                    self.mark_stable();
                }
            }
        }
        self.record.last_exit = Some(exit);
        self.dirty = true;
    }

    /// The current container was made from what is declared. That another one ended with 0 is no
    /// success: what was declared with it may have been to run for ever.
    pub(super) fn is_on_desired_revision(&self) -> bool {
        let current = self.record.current.as_ref();
        let hash = current.map(|current| &current.spec_hash);
        hash.is_none_or(|hash| *hash == self.desired_hash || !is_comparable(hash))
    }

    /// A run that was well for 30 s or more starts again at once, unless it is stuck; a shorter one
    /// waits.
    fn back_off_after_run(&mut self, context: Context) {
        let run = self.record.current.as_ref().and_then(|c| c.run.as_ref());
        let ran = run.filter(|run| run.since.boot == *context.boot);
        let stable = ran.is_some_and(|run| self.was_stable(run, context));
        if ran.is_some_and(|run| {
            self.run_duration(run, context.now) >= Millis(limits::CRASH_LOOP_WINDOW_MS)
        }) {
            // Where no agent was there to see it.
            self.record.clear_crash_loop();
        }
        if stable {
            self.record.backoff_exponent = 0;
            self.record.backoff_until = None;
        } else {
            self.undo_mark_stable();
        }
        if !stable || self.record.crash_looping {
            self.back_off(context);
        }
    }

    /// No try before the next delay of the backoff is over.
    pub fn back_off(&mut self, context: Context) {
        let restart = self.record.manifest.spec.restart;
        let delay = match self.record.crash_looping {
            true => restart.max_delay,
            false => backoff::restart_delay(restart, self.record.backoff_exponent),
        };
        self.record.backoff_exponent = self.record.backoff_exponent.saturating_add(1);
        let instant = context.now.instant + delay;
        self.record.backoff_until = Some(BootScopedInstant { boot: context.boot.clone(), instant });
        self.dirty = true;
    }

    /// Notes a failure where people look for it.
    pub fn record_error(&mut self, text: String, context: Context) {
        self.failures += 1;
        self.record.error_message.clone_from(&text);
        self.record.last_error = text;
        self.record.last_error_at_ms = context.now.wall_ms;
        self.dirty = true;
    }

    // --- failed tries --------------------------------------------------------------------------

    /// A pull, create or start for the container in `slot` failed with something that says what is
    /// wrong.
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
        self.record.failure_count = self.record.failure_count.saturating_add(1);
        if rejected {
            self.record.rejections = self.record.rejections.saturating_add(1);
        } else {
            self.record.rejections = 0;
        }
        self.record_error(error.to_string(), context);
        if !self.finish_failed_one_off(slot, error) {
            self.back_off(context);
        }
    }

    /// A call whose outcome is unknown: look again after a while, longer each time.
    pub fn on_unknown_result(&mut self, context: Context) {
        self.unknown_results = self.unknown_results.saturating_add(1);
        let factor = u64::from(self.unknown_results.min(6));
        self.retry_at = Some(context.now.instant + Millis(context.timing.retry.0 * factor));
    }
}

/// The exit that a reading shows.
pub(super) fn exit_from_details(details: &ContainerDetails, interrupted: bool) -> Exit {
    let is_process_lost = details.state == ContainerState::ProcessLost;
    let lost_message =
        || "the container's process is gone, although the engine reports it as running".to_owned();
    Exit {
        container: details.id.clone(),
        started_at_ns: details.started_at_ns,
        code: (!is_process_lost).then_some(details.exit_code),
        oom_killed: details.oom_killed,
        error: if is_process_lost { lost_message() } else { details.error.clone() },
        interrupted,
        unhealthy: false,
        maybe_shutdown: false,
    }
}
