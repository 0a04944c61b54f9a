//! Health: what follows from the verdict of a check. A verdict is of one run, (container id, start
//! time), and every run begins without one.

use std::sync::Arc;

use super::declared::{Declared, RestartPolicy, Spec, WhenStuck};
use super::health_check::{Check, Health, HealthCheck, OnUnhealthy, Verdict};
use super::lifecycle::{Context, Slot, Workload};
use super::names::ContainerId;
use super::observed::{Phase, Reading};
use super::probes::{Judged, Target};
use super::record::{Desired, OwnStop, Record, Run};
use super::spec_hash::is_comparable;
use super::time::{Span, Tick};

/// How a run fares by its check. Ticks are those of the boot in which the run was first seen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunHealth {
    /// The last verdict.
    pub health: Health,
    /// Since when, as far as was seen.
    pub since: Tick,
    /// It was healthy for long enough before that.
    pub proved: bool,
}

impl RunHealth {
    /// What `reading` makes of what was known of the same run. One that has ended says nothing
    /// more: engines leave the last verdict, or call it unhealthy.
    pub fn follow(
        known: Option<&Self>,
        reading: &Reading,
        now: Tick,
        stable: Span,
    ) -> Option<Self> {
        let verdict = reading.verdict.as_ref().filter(|_| reading.phase == Phase::Running);
        let Some(verdict) = verdict else { return known.cloned() };
        if let Some(same) = known.filter(|known| known.health == verdict.health) {
            return Some(same.clone());
        }
        let proved = known.is_some_and(|known| known.is_proved(now, stable));
        Some(Self { health: verdict.health, since: now, proved })
    }

    /// Returns true if the run has been healthy for `stable` without a break, now or earlier.
    pub(super) fn is_proved(&self, now: Tick, stable: Span) -> bool {
        let lasted = now.since(self.since) >= stable;
        self.proved || self.health == Health::Healthy && lasted
    }
}

impl Spec {
    /// The check that is declared and runs.
    pub fn check(&self) -> Option<&Check> {
        match &self.health_check {
            Some(HealthCheck::On(check)) => Some(check),
            Some(HealthCheck::Off) | None => None,
        }
    }

    /// Being unhealthy is followed by a restart, unless nothing is restarted at all.
    fn restarts_unhealthy(&self) -> bool {
        let check = self.check().is_some_and(|c| c.on_unhealthy == OnUnhealthy::Restart);
        check && self.restart.policy != RestartPolicy::Never
    }
}

impl Workload {
    /// What the check says of the current run, whoever declared it.
    pub fn verdict(&self) -> Option<&Verdict> {
        let running = self.seen.reading().filter(|reading| reading.phase == Phase::Running);
        running.and_then(|reading| reading.verdict.as_ref())
    }

    /// What the container in `slot` was made from, with a check that the agent has to run.
    fn probed_as(&self, slot: Slot) -> Option<&Arc<Declared>> {
        let made = self.instance(slot).filter(|_| self.leaves_checks)?;
        let is_declared = made.spec_hash == self.wanted_hash || !is_comparable(&made.spec_hash);
        let declared = &self.record.declared;
        let declared = if is_declared { Some(declared) } else { made.made_from.as_ref() };
        declared.filter(|declared| declared.spec.check().is_some())
    }

    /// The agent runs the check of the container in `slot`.
    pub(super) fn is_probed(&self, slot: Slot) -> bool {
        self.probed_as(slot).is_some()
    }

    /// The run that is to be probed.
    pub(super) fn to_probe(&self, context: Context) -> Option<Target> {
        let declared = self.probed_as(Slot::Current)?;
        let run = self.present_run(context)?;
        Some(Target {
            container: self.record.current.as_ref()?.container.clone()?,
            started_at_ns: run.started_at_ns,
            since: run.since.tick,
            declared: declared.clone(),
        })
    }

    /// Adds to a reading what the agent's own probes say of that run: what they came to, or what
    /// was recorded of it by an agent before this one.
    pub(super) fn add_verdict(&self, slot: Slot, reading: &mut Reading) {
        if reading.phase != Phase::Running || !self.is_probed(slot) {
            return;
        }
        let judged = self.judged_of(&reading.id, reading.started_at_ns);
        let judged = judged.map(|judged| judged.verdict.clone());
        let recorded = || {
            let health = self.known_health(slot, reading)?;
            Some(Verdict { health, words: String::new() })
        };
        let starting = || Verdict { health: Health::Starting, words: String::new() };
        reading.verdict = Some(judged.or_else(recorded).unwrap_or_else(starting));
    }

    /// What this agent's probes of that run came to.
    fn judged_of(&self, id: &ContainerId, started_at_ns: u64) -> Option<&Judged> {
        let judged = self.judged.as_ref();
        judged.filter(|j| (&j.container, j.started_at_ns) == (id, started_at_ns))
    }

    /// The current container is on probation, and this agent has yet to find out how it fares: what
    /// one before it recorded may have changed while there was none. It is good enough where the
    /// next version is wanted already: that takes its place whatever is found.
    pub(super) fn awaits_verdict(&self) -> bool {
        let current = self.record.current.as_ref();
        let made = current.and_then(|made| made.container.as_ref().zip(made.run.as_ref()));
        self.on_probation()
            && !self.needs_update()
            && self.is_probed(Slot::Current)
            && made.is_none_or(|(id, run)| self.judged_of(id, run.started_at_ns).is_none())
    }

    fn is_unhealthy(&self) -> bool {
        self.verdict().is_some_and(|verdict| verdict.health == Health::Unhealthy)
    }

    /// How `run` fares by a check that is declared. That of an image counts for nothing: nobody
    /// who declared the workload asked for it. Where something else is declared by now, it may have
    /// been declared with what runs: without being healthy, that proves nothing.
    pub(super) fn checked<'a>(&self, run: &'a Run) -> Option<&'a RunHealth> {
        let is_declared = self.record.declared.spec.check().is_some();
        run.health.as_ref().filter(|_| is_declared || !self.is_as_declared())
    }

    /// Since when `run` is all that it should be: it runs, and is healthy where a check is
    /// declared. `None`: it is not.
    pub(super) fn well_since(&self, run: &Run) -> Option<Tick> {
        match self.checked(run) {
            None => Some(run.since.tick),
            Some(checked) => (checked.health == Health::Healthy).then_some(checked.since),
        }
    }

    /// The health of the run that `reading` shows, as it was known before.
    pub(super) fn known_health(&self, slot: Slot, reading: &Reading) -> Option<Health> {
        let run = self.instance(slot)?.run.as_ref()?;
        let known = run.health.as_ref().filter(|_| run.started_at_ns == reading.started_at_ns);
        known.map(|known| known.health)
    }

    /// Notes what a declared check complains of, once for each time that it begins to.
    pub(super) fn note_health(&mut self, before: Option<Health>, context: Context) {
        let begins = self.is_unhealthy() && before != Some(Health::Unhealthy);
        let asked_for = self.record.declared.spec.check().is_some();
        let wanted = self.record.desired == Desired::Running;
        // On its way out anything may fail.
        if begins && asked_for && wanted && !self.stop_is_recorded(Slot::Current) {
            let complaint = self.verdict().and_then(Verdict::complaint).unwrap_or_default();
            self.note_error(complaint, context);
        }
    }

    /// It is about to be stopped for its health. What began while something else was wanted of it
    /// was not noted then.
    pub fn note_why_stopped(&mut self, context: Context) {
        let complaint = self.verdict().and_then(Verdict::complaint);
        if let Some(complaint) = complaint.filter(|new| *new != self.record.error_message) {
            self.note_error(complaint, context);
        }
    }

    /// The current run is to end because of its health: its verdict says so, or a stop that was
    /// recorded for it, and that an agent before this one may not have sent.
    pub fn ends_for_health(&self) -> bool {
        if self.record.desired != Desired::Running {
            return false;
        }
        if self.stop_is_recorded(Slot::Current) {
            let own = self.record.own_stop.as_ref().is_some_and(|stop| stop.unhealthy);
            return own && self.may_live(Slot::Current);
        }
        let spec = &self.record.declared.spec;
        if !self.is_unhealthy() || spec.check().is_none() {
            return false;
        }
        // It would be left alone when it has ended.
        let held = self.record.stuck && spec.restart.stuck == WhenStuck::Hold;
        // On probation it gives way to the one before it, whatever would follow later.
        self.may_go_back() || spec.restarts_unhealthy() && !held
    }

    /// A stop of the current run is for its health, and not for an update.
    pub fn stop_is_for_health(&self) -> bool {
        let replaced = self.needs_update() && !self.pulling;
        self.ends_for_health() && !replaced
    }

    /// The end that `stop` led to is a restart for health: nobody asked for another by now.
    pub(super) fn is_health_restart(&self, stop: &OwnStop, context: Context) -> bool {
        let Record { desired, boot, restarts_asked, restarts_done, .. } = &self.record;
        let this_boot = boot.as_ref().is_none_or(|boot| boot == context.boot);
        let asked = restarts_asked != restarts_done;
        stop.unhealthy && *desired == Desired::Running && this_boot && !asked
    }
}
