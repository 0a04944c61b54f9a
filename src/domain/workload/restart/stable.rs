//! Decides when a container is stable: it has run for 30 s, and has been healthy for that long if
//! it has a health check. Becoming stable completes an update and resets the backoff and the error
//! message.

use crate::domain::message::Message;
use crate::domain::record::Run;
use crate::domain::runtime::ContainerState;
use crate::domain::time::{BootInstant, Millis, Now};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// The restart backoff from before a container was marked stable. It is restored if the container
/// turns out to have exited before then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StableUndo {
    /// Start time of the container run that was marked stable, in Unix nanoseconds.
    started_at_ns: u64,
    backoff_exponent: u32,
    was_stable: bool,
}

impl Workload {
    /// Returns the current container's run, if the container is running and was first observed in
    /// this boot.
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
        let counts = (not_yet_stable || self.has_failures_to_clear())
            && !self.awaits_probe_result(context)
            && !is_stopping;
        let run = self.active_run(context).filter(|_| counts);
        run.and_then(|run| self.ready_since(run)).map(|since| since + context.timing.stable)
    }

    /// Returns true if the running container has been ready for long enough to be marked stable
    /// now.
    pub fn is_stable(&self, context: Context) -> bool {
        self.stable_at(context).is_some_and(|at| at <= context.now.instant)
    }

    /// Returns when the container run `run`, which began in this boot, ended on the boot clock, or
    /// now if it is still running. All run durations are measured up to this time.
    ///
    /// An exit may be observed late, on a busy device or after agent downtime, so the wall-clock
    /// time since the exit is subtracted. Measuring from start to exit on the wall clock would be
    /// wrong if the clock was set during the run, as after booting in 1970. If the clock is set
    /// between the exit and the inspect, a forward jump shortens the run, which only costs a
    /// backoff, and a backward jump gives at most the observed length.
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

    /// Returns how long the container run `run`, which began in this boot, lasted or has lasted so
    /// far.
    pub(super) fn run_duration(&self, run: &Run, now: Now) -> Millis {
        self.run_end(run, now).since(run.since.instant)
    }

    /// Returns true if the container run `run`, which has ended, stayed up and healthy long enough
    /// to count as stable at any point.
    pub(super) fn was_stable(&self, run: &Run, context: Context) -> bool {
        let (now, stable) = (context.now, context.timing.stable);
        match self.relevant_health(run) {
            None => self.run_duration(run, now) >= stable,
            Some(health) => health.is_stable(self.run_end(run, now), stable),
        }
    }

    /// Restores the restart backoff and the stable flag if the current container was marked stable
    /// but had in fact already exited.
    pub(super) fn undo_mark_stable(&mut self) {
        let Some(undo) = self.restart.stable_undo.take() else { return };
        if let Some(current) = &mut self.record.current
            && current.run.as_ref().is_some_and(|run| run.started_at_ns == undo.started_at_ns)
        {
            current.stable = undo.was_stable;
            self.record.backoff.exponent = self.record.backoff.exponent.max(undo.backoff_exponent);
        }
    }

    /// Returns true if marking the container as stable would reset the workload's restart backoff,
    /// or an error message that no longer applies.
    fn has_failures_to_clear(&self) -> bool {
        self.record.backoff.exponent > 0 || self.record.errors.current != self.persistent_error()
    }

    /// Returns the error that remains even when the container is stable. A failed update's error
    /// stays until a retry succeeds, or until a rebuild or a newer generation.
    fn persistent_error(&self) -> Message {
        self.failed_update().map(|failed| failed.reason.clone()).unwrap_or_default()
    }

    /// Marks the container as stable once it qualifies. A container whose update is being verified
    /// is inspected first, because it cannot be rolled back afterward.
    pub(in crate::domain::workload) fn check_stable(&mut self, context: Context) {
        if !self.is_stable(context) || self.is_stale(Slot::Current) {
            return;
        }
        if self.is_verifying_rollout() {
            return self.mark_stale(Slot::Current);
        }
        self.save_stable_undo();
        self.mark_stable();
        self.record.backoff.exponent = 0;
        self.record_mut().errors.current = self.persistent_error();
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
