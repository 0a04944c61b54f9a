//! Runs that last: what 30 s of a good run prove, and what they make forgotten.

use super::lifecycle::{Context, Slot, Workload};
use super::observed::Phase;
use super::record::{Instance, Run};
use super::time::{Now, Span, Tick};

/// What was forgotten because of a run that was taken to go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outlived {
    /// The run, by its start in unix nanoseconds.
    started_at_ns: u64,
    streak: u32,
    proved: bool,
}

impl Workload {
    /// The run of the current container, if it goes on.
    pub(super) fn present_run(&self, context: Context) -> Option<&Run> {
        let running = self.seen.reading().is_some_and(|r| r.phase == Phase::Running);
        let run = self.record.current.as_ref()?.run.as_ref()?;
        (running && run.since.boot == *context.boot).then_some(run)
    }

    /// Since when the current container runs without a break, as far as is known.
    pub fn runs_since(&self, context: Context) -> Option<Tick> {
        self.present_run(context).map(|run| run.since.tick)
    }

    /// When the current run will have been well for long enough to prove the container, or to
    /// forget its past, if there is any.
    pub fn stable_at(&self, context: Context) -> Option<Tick> {
        let unproved = self.record.current.as_ref().is_some_and(|current| !current.proved);
        // What does not end although it was told to is not well.
        let is_leaving = self.stop_is_recorded(Slot::Current);
        let counts = (unproved || self.has_past()) && !self.awaits_verdict() && !is_leaving;
        let run = self.present_run(context).filter(|_| counts);
        run.and_then(|run| self.well_since(run)).map(|since| since + context.timing.stable)
    }

    /// The current run has been well for long enough.
    pub(super) fn is_stable(&self, context: Context) -> bool {
        self.stable_at(context).is_some_and(|at| at <= context.now.tick)
    }

    /// The end of `run`, which is of this boot; now, while it goes on. Whatever asks how long a run
    /// lasted counts up to here.
    ///
    /// An exit may be seen late: on a device with much to do, or by an agent that was away. How
    /// late is what has passed since by the wall clock. From start to end it would measure wrongly
    /// wherever it was set amid the run, as after a boot in 1970. If it is set between the end and
    /// the look, forward makes a run shorter, which costs a wait, and back as long as was observed.
    fn end_of(&self, run: &Run, now: Now) -> Tick {
        let seen = self.seen.reading().filter(|seen| seen.started_at_ns == run.started_at_ns);
        match seen.map_or(0, |seen| seen.ended_at_ns) {
            0 => now.tick,
            ended_at_ns => now.tick - Span(now.wall_ms.saturating_sub(ended_at_ns / 1_000_000)),
        }
    }

    /// How long `run`, which is of this boot, has gone on or did.
    pub(super) fn lasted(&self, run: &Run, now: Now) -> Span {
        self.end_of(run, now).since(run.since.tick)
    }

    /// `run`, which has ended, was well for long enough, then or before.
    pub(super) fn was_stable(&self, run: &Run, context: Context) -> bool {
        let (now, stable) = (context.now, context.timing.stable);
        match self.checked(run) {
            None => self.lasted(run, now) >= stable,
            Some(health) => health.is_proved(self.end_of(run, now), stable),
        }
    }

    /// The run of the current container that has ended was too short. What was forgotten because it
    /// was taken to go on holds again.
    pub(super) fn take_back_outlived(&mut self) {
        let Some(outlived) = self.outlived.take() else { return };
        let current = self.record.current.as_mut();
        let run = |made: &&mut Instance| made.run.as_ref().map(|run| run.started_at_ns);
        if let Some(made) = current.filter(|made| run(made) == Some(outlived.started_at_ns)) {
            made.proved = outlived.proved;
            self.record.streak = self.record.streak.max(outlived.streak);
        }
    }

    /// There is a past to forget: short runs, or an error that is not the present one.
    fn has_past(&self) -> bool {
        self.record.streak > 0 || self.record.error_message != self.present_error()
    }

    /// What is wrong beside all that a stable run has outlived: that of a failed update holds until
    /// it has proved itself, a rebuild or a newer generation.
    fn present_error(&self) -> &str {
        self.failed_update().map_or("", |failed| failed.cause.as_str())
    }

    /// Forgets what a stable run has outlived. A container on probation is looked at first, since
    /// nothing leads back to the one before it afterwards.
    pub fn settle(&mut self, context: Context) {
        self.end_stuck(context);
        self.doubt_stop(context);
        self.note_late(context);
        if !self.is_stable(context) || self.stale[Slot::Current as usize] {
            return;
        }
        if self.on_probation() {
            return self.mark_stale(Slot::Current);
        }
        self.note_outlived();
        self.prove();
        self.record.streak = 0;
        self.record.error_message = self.present_error().to_owned();
        self.dirty = true;
    }

    /// The present run is taken to be a long one, though it may have ended unseen.
    fn note_outlived(&mut self) {
        let made = self.record.current.as_ref();
        let Some((made, run)) = made.and_then(|made| Some((made, made.run.as_ref()?))) else {
            return;
        };
        let (started_at_ns, streak, proved) = (run.started_at_ns, self.record.streak, made.proved);
        if self.outlived.is_none_or(|known| known.started_at_ns != started_at_ns) {
            self.outlived = Some(Outlived { started_at_ns, streak, proved });
        }
    }
}
