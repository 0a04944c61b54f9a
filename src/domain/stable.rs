//! Runs that last: what 30 s of a good run prove, and what they make forgotten.

use super::lifecycle::{Context, Slot, Workload};
use super::observed::ContainerState;
use super::record::{ContainerRecord, Run};
use super::time::{BootInstant, Millis, Now};

/// What was forgotten because of a run that was taken to go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StableUndo {
    /// The run, by its start in unix nanoseconds.
    started_at_ns: u64,
    backoff_exponent: u32,
    was_stable: bool,
}

impl Workload {
    /// The run of the current container, if it goes on.
    pub(super) fn active_run(&self, context: Context) -> Option<&Run> {
        let running = self.observed.details().is_some_and(|r| r.state == ContainerState::Running);
        let run = self.record.current.as_ref()?.run.as_ref()?;
        (running && run.since.boot == *context.boot).then_some(run)
    }

    /// Since when the current container runs without a break, as far as is known.
    pub fn running_since(&self, context: Context) -> Option<BootInstant> {
        self.active_run(context).map(|run| run.since.instant)
    }

    /// When the current run will have been well for long enough to prove the container, or to
    /// forget its past, if there is any.
    pub fn stable_at(&self, context: Context) -> Option<BootInstant> {
        let not_yet_stable = self.record.current.as_ref().is_some_and(|current| !current.stable);
        // What does not end although it was told to is not well.
        let is_stopping = self.stop_is_recorded(Slot::Current);
        let counts = (not_yet_stable || self.has_failures_to_clear())
            && !self.awaits_probe_result()
            && !is_stopping;
        let run = self.active_run(context).filter(|_| counts);
        run.and_then(|run| self.ready_since(run)).map(|since| since + context.timing.stable)
    }

    /// The current run has been well for long enough.
    pub(super) fn is_stable(&self, context: Context) -> bool {
        self.stable_at(context).is_some_and(|at| at <= context.now.instant)
    }

    /// The end of `run`, which is of this boot; now, while it goes on. Whatever asks how long a run
    /// lasted counts up to here.
    ///
    /// An exit may be seen late: on a device with much to do, or by an agent that was away. How
    /// late is what has passed since by the wall clock. From start to end it would measure wrongly
    /// wherever it was set amid the run, as after a boot in 1970. If it is set between the end and
    /// the look, forward makes a run shorter, which costs a wait, and back as long as was observed.
    fn run_end(&self, run: &Run, now: Now) -> BootInstant {
        let observed =
            self.observed.details().filter(|seen| seen.started_at_ns == run.started_at_ns);
        match observed.map_or(0, |seen| seen.ended_at_ns) {
            0 => now.instant,
            ended_at_ns => {
                now.instant - Millis(now.wall_ms.saturating_sub(ended_at_ns / 1_000_000))
            }
        }
    }

    /// How long `run`, which is of this boot, has gone on or did.
    pub(super) fn run_duration(&self, run: &Run, now: Now) -> Millis {
        self.run_end(run, now).since(run.since.instant)
    }

    /// `run`, which has ended, was well for long enough, then or before.
    pub(super) fn was_stable(&self, run: &Run, context: Context) -> bool {
        let (now, stable) = (context.now, context.timing.stable);
        match self.relevant_health(run) {
            None => self.run_duration(run, now) >= stable,
            Some(health) => health.is_stable(self.run_end(run, now), stable),
        }
    }

    /// The run of the current container that has ended was too short. What was forgotten because it
    /// was taken to go on holds again.
    pub(super) fn undo_mark_stable(&mut self) {
        let Some(undo) = self.stable_undo.take() else { return };
        let current = self.record.current.as_mut();
        let run =
            |container: &&mut ContainerRecord| container.run.as_ref().map(|run| run.started_at_ns);
        if let Some(container) =
            current.filter(|container| run(container) == Some(undo.started_at_ns))
        {
            container.stable = undo.was_stable;
            self.record.backoff_exponent = self.record.backoff_exponent.max(undo.backoff_exponent);
        }
    }

    /// There is a past to forget: short runs, or an error that is not the present one.
    fn has_failures_to_clear(&self) -> bool {
        self.record.backoff_exponent > 0 || self.record.error_message != self.persistent_error()
    }

    /// What is wrong beside all that a stable run has outlived: that of a failed update holds until
    /// it has proved itself, a rebuild or a newer generation.
    fn persistent_error(&self) -> &str {
        self.failed_update().map_or("", |failed| failed.reason.as_str())
    }

    /// Forgets what a stable run has outlived. A container on probation is looked at first, since
    /// nothing leads back to the one before it afterwards.
    pub fn apply_timers(&mut self, context: Context) {
        self.expire_crash_loop(context);
        self.expire_unconfirmed_stop(context);
        self.check_timeout(context);
        if !self.is_stable(context) || self.stale[Slot::Current as usize] {
            return;
        }
        if self.is_verifying_rollout() {
            return self.mark_stale(Slot::Current);
        }
        self.save_stable_undo();
        self.mark_stable();
        self.record.backoff_exponent = 0;
        self.record.error_message = self.persistent_error().to_owned();
        self.dirty = true;
    }

    /// The present run is taken to be a long one, though it may have ended unseen.
    fn save_stable_undo(&mut self) {
        let container = self.record.current.as_ref();
        let Some((container, run)) =
            container.and_then(|container| Some((container, container.run.as_ref()?)))
        else {
            return;
        };
        let (started_at_ns, backoff_exponent, was_stable) =
            (run.started_at_ns, self.record.backoff_exponent, container.stable);
        if self.stable_undo.is_none_or(|known| known.started_at_ns != started_at_ns) {
            self.stable_undo = Some(StableUndo { started_at_ns, backoff_exponent, was_stable });
        }
    }
}
