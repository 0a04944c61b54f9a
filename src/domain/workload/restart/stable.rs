//! Decides when a container is stable: it has run for 30 s, and has been healthy for that long if
//! it has a health check. Becoming stable completes an update and resets the backoff and the error
//! message.

use crate::domain::message::Message;
use crate::domain::record::{Fallback, Run};
use crate::domain::runtime::ContainerState;
use crate::domain::time::{BootInstant, Millis, Now};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// The restart backoff from before a container was marked stable. It is restored if the container
/// turns out to have exited before then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StableUndo {
    /// The container's start time, in Unix nanoseconds, when the agent declared it stable (running
    /// long enough to reset its backoff).
    started_at_ns: u64,
    backoff_exponent: u32,
    was_stable: bool,
}

impl Workload {
    /// Returns the record of the current container's ongoing execution, if the container is running
    /// and the agent first observed it in this boot.
    pub fn active_run(&self, context: Context) -> Option<&Run> {
        let running = self.is_in_state(Slot::Current, &ContainerState::Running);
        let run = self.record.current_run()?;
        (running && run.since.boot == *context.boot).then_some(run)
    }

    /// Returns since when the current container has been running continuously, as far as the agent
    /// has observed.
    pub fn running_since(&self, context: Context) -> Option<BootInstant> {
        self.active_run(context).map(|run| run.since.instant)
    }

    /// Returns when the running container will count as stable. Returns `None` if becoming stable
    /// would change nothing, because it is already marked stable and has no backoff or error to
    /// reset.
    pub fn stable_at(&self, context: Context) -> Option<BootInstant> {
        let not_yet_stable = self.record.current.as_ref().is_some_and(|current| !current.stable);
        // A container that keeps running after a stop request does not become stable.
        let is_stopping = self.stop_is_recorded(Slot::Current);
        let counts = (not_yet_stable || self.has_failures_to_clear() || self.is_verifying_rollback())
                && !self.awaits_probe_result(context)
                && !is_stopping
                // The update of a stable member waits for its release, not for a time.
                && (not_yet_stable || !self.is_in_open_release());
        let run = self.active_run(context).filter(|_| counts);
        run.and_then(|run| self.ready_since(run)).map(|since| since + self.stable_period(context))
    }

    /// Returns how long the current container must be ready to count as stable. That is
    /// `update.verifyFor` if the outcome of an update or a rollback depends on it.
    /// The cluster's soak comes on top.
    pub fn stable_period(&self, context: Context) -> Millis {
        let is_undecided = self.is_verifying_rollout()
            || self.is_in_open_release()
            || self.is_verifying_rollback()
            || matches!(self.fallback(), Some(Fallback::Crashed | Fallback::Kept));
        let period = if is_undecided { self.verify_period(context) } else { context.timing.stable };
        let is_new = self.record.current.as_ref().is_none_or(|current| !current.stable);
        let soak = self.soak().filter(|_| is_new && !self.update_in_backoff());
        Millis(period.0.saturating_add(soak.map_or(0, |soak| soak.0)))
    }

    /// Returns how much longer than usual the cluster wants a new version to work.
    pub fn soak(&self) -> Option<Millis> {
        self.record.assignment.as_ref()?.soak
    }

    /// Returns true if the running container may be marked stable now.
    pub fn is_stable(&self, context: Context) -> bool {
        self.has_run_long_enough(context)
            && !self.rollout.is_verification_held
            && !self.is_returning_to_previous()
    }

    /// Returns true if the running container has been ready for long enough to be marked stable.
    pub fn has_run_long_enough(&self, context: Context) -> bool {
        self.stable_at(context).is_some_and(|at| at <= context.now.instant)
    }

    /// Returns the boot-clock time at which a container that started in this boot exited, or the
    /// current time if it is still running.
    ///
    /// The agent may observe an exit late, on a busy device or after downtime, so the wall-clock
    /// time since the exit is subtracted. Using only the wall clock would be wrong if the clock was
    /// set while the container ran, as after booting in 1970.
    ///
    /// The clock may also be set between the exit and the inspect. A forward jump makes the
    /// container's uptime look shorter, which only costs a restart backoff. After a backward jump,
    /// the exit time is at most the current time.
    fn run_end(&self, run: &Run, now: Now) -> BootInstant {
        let observed =
            self.details(Slot::Current).filter(|seen| seen.started_at_ns == run.started_at_ns);
        match observed.map_or(0, |seen| seen.ended_at_ns) {
            0 => now.instant,
            ended_at_ns => {
                now.instant - Millis(now.wall_ms.saturating_sub(ended_at_ns / 1_000_000))
            }
        }
    }

    /// Returns how long a container that started in this boot ran before it exited, or has been
    /// running so far.
    pub(super) fn run_duration(&self, run: &Run, now: Now) -> Millis {
        self.run_end(run, now).since(run.since.instant)
    }

    /// Returns true if a container that has exited had stayed up and healthy long enough to count
    /// as stable. `run` describes that execution of the container.
    pub(in crate::domain::workload) fn was_stable(&self, run: &Run, context: Context) -> bool {
        let (now, stable) = (context.now, self.stable_period(context));
        let Some(started) = self.started_since(run) else { return false };
        match self.relevant_health(run) {
            None => self.run_end(run, now).since(started) >= stable,
            Some(health) => health.is_stable(self.run_end(run, now), stable),
        }
    }

    /// Restores the workload's restart backoff and stable flag if the agent declared the container
    /// stable (running long enough) and then learned that it had already exited.
    pub(super) fn undo_mark_stable(&mut self) {
        let Some(undo) = self.restart.stable_undo.take() else { return };
        if self.record.current_run().is_some_and(|run| run.started_at_ns == undo.started_at_ns)
            && let Some(current) = self.edit_container(Slot::Current)
        {
            current.stable = undo.was_stable;
            self.record.edit().backoff.exponent =
                self.record.backoff.exponent.max(undo.backoff_exponent);
        }
    }

    /// Returns true if marking the container as stable would reset the workload's restart backoff,
    /// or an error message that no longer applies.
    fn has_failures_to_clear(&self) -> bool {
        self.record.backoff.exponent > 0 || self.record.errors.current != self.persistent_error()
    }

    /// Returns the error of the workload's failed update, which stays in the status even when the
    /// container is stable. A successful retry, a rebuild or a manifest change clears the error.
    fn persistent_error(&self) -> Message {
        self.failed_update().map(|failed| failed.reason.clone()).unwrap_or_default()
    }

    /// Records that the container is stable once it has been running and healthy for long enough.
    /// The new container of an update is inspected first, because the update cannot be rolled back
    /// afterward.
    pub(in crate::domain::workload) fn check_stable(&mut self, context: Context) {
        if !self.is_stable(context) || self.is_stale(Slot::Current) {
            return;
        }
        if self.is_verifying_rollout() {
            return self.mark_stale(Slot::Current);
        }
        self.save_stable_undo();
        self.mark_stable();
        self.record.edit().backoff.exponent = 0;
        self.record.edit().errors.current = self.persistent_error();
        self.record.edit().errors.exit = None;
    }

    /// Saves the restart backoff before a container is marked stable, so that it can be restored if
    /// the container has already exited without the agent knowing.
    fn save_stable_undo(&mut self) {
        let Some(current) = &self.record.current else { return };
        let Some(&Run { started_at_ns, .. }) = current.run.as_ref() else { return };
        if self.restart.stable_undo.is_none_or(|known| known.started_at_ns != started_at_ns) {
            let backoff_exponent = self.record.backoff.exponent;
            self.restart.stable_undo =
                Some(StableUndo { started_at_ns, backoff_exponent, was_stable: current.stable });
        }
    }
}
