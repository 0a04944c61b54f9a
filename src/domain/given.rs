//! Limits of containers. A container is not made anew for them: they are changed on one that runs,
//! and one that does not run is given them before its next run.

use super::backoff;
use super::declared::Resources;
use super::fault::{Fault, FaultKind};
use super::last_output::LastOutput;
use super::lifecycle::{Context, Slot, Workload};
use super::observed::Phase;
use super::record::{BootTick, FailedUpdate, Instance, Retry};
use super::time::Tick;

/// The limits that a container was given.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Given {
    /// Those that it was known to have last.
    pub limits: Resources,
    /// They are not those that it was made with. Podman forgets that with the end of a run, so they
    /// are given again before each one.
    pub changed: bool,
    /// These were sent, and what came of that is not known.
    pub in_doubt: Option<Resources>,
    /// The engine refused to leave or to change them: none are sent before this, but with a start.
    pub rest_until: Option<Tick>,
}

impl Given {
    /// To a container that is made with them.
    pub fn made_with(limits: Resources) -> Self {
        Self { limits, ..Self::default() }
    }
}

/// Other limits for a container.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Relimit {
    /// Those that it may have now. What is set neither there nor in `to` is left alone: not every
    /// kernel counts memory, and asked to lift a limit it fails.
    pub from: Resources,
    /// Those that it is to have; what is not set is lifted.
    pub to: Resources,
}

impl Relimit {
    fn of(given: &Given, to: Resources) -> Self {
        let Resources { cpus_milli, memory_bytes, memory_reservation_bytes, .. } = given.limits;
        let (known, sent) = (&given.limits, given.in_doubt.clone().unwrap_or_default());
        let from = Resources {
            cpus_milli: cpus_milli.or(sent.cpus_milli),
            memory_bytes: memory_bytes.or(sent.memory_bytes),
            memory_reservation_bytes: memory_reservation_bytes.or(sent.memory_reservation_bytes),
            memory_swap_bytes: known.memory_swap_bytes.or(sent.memory_swap_bytes),
            cpuset: known.cpuset.clone().or(sent.cpuset),
            cpu_bind: false,
            pids: known.pids.or(sent.pids),
        };
        Self { from, to }
    }

    /// Whether `of` is set before or after it.
    pub fn touches<T>(&self, of: impl Fn(&Resources) -> Option<T>) -> bool {
        of(&self.from).is_some() || of(&self.to).is_some()
    }
}

impl Workload {
    /// The limits that the container `made` should have: those of another version, and those that
    /// stay because the engine refused what is declared, are its own.
    fn limits_of(&self, made: &Instance) -> Resources {
        let is_declared = made.spec_hash == self.wanted_hash && !self.update_rests();
        let limits =
            if is_declared { &self.record.declared.spec.resources } else { &made.given.limits };
        self.on_cores(limits)
    }

    /// The limits that the workload should have now.
    pub fn limits(&self) -> Resources {
        match self.instance(Slot::Current) {
            Some(made) => self.limits_of(made),
            None => self.on_cores(&self.record.declared.spec.resources),
        }
    }

    /// `sent` is about to be sent for the container in `slot`: until an answer comes nobody knows
    /// which ones it has.
    pub fn doubt_limits(&mut self, slot: Slot, sent: Resources) {
        if let Some(made) = self.instance_mut(slot) {
            (made.given.changed, made.given.in_doubt) = (true, Some(sent));
            self.dirty = true;
        }
    }

    /// Somebody else changed the limits of the current container: it is given its own again.
    pub fn distrust_limits(&mut self) {
        let Some(known) = self.record.current.as_ref().map(|made| made.given.limits.clone()) else {
            return;
        };
        let any = Resources {
            cpus_milli: Some(0),
            memory_bytes: Some(0),
            cpuset: Some(String::new()),
            ..known
        };
        self.doubt_limits(Slot::Current, any);
        if let Some(made) = &mut self.record.current {
            made.given.rest_until = None;
        }
    }

    /// `limits`, on the processors that the workload is to run on.
    pub(super) fn on_cores(&self, limits: &Resources) -> Resources {
        let declared = &self.record.declared.spec.resources.cpuset;
        let cores = self.links.cores.as_deref().filter(|_| declared.is_none()).map(str::to_owned);
        Resources {
            cpuset: cores.or_else(|| limits.cpuset.clone()),
            cpu_bind: false,
            ..limits.clone()
        }
    }

    /// The limits that the container in `slot` lacks; `None`: it has what it should have.
    pub fn lacking_limits(&self, slot: Slot) -> Option<Relimit> {
        let made = self.instance(slot)?;
        let wanted = self.limits_of(made);
        let lacks = made.given.limits != wanted || made.given.in_doubt.is_some();
        lacks.then(|| Relimit::of(&made.given, wanted))
    }

    /// The limits that the container in `slot` has to be given before a run.
    pub(super) fn limits_for_start(&self, slot: Slot) -> Option<Relimit> {
        let made = self.instance(slot)?;
        let again = || Relimit::of(&made.given, self.limits_of(made));
        self.lacking_limits(slot).or_else(|| made.given.changed.then(again))
    }

    /// The current container is to be given other limits now.
    pub(super) fn wants_limits(&self, now: Tick) -> bool {
        let current = self.record.current.as_ref();
        let rests = current.and_then(|made| made.given.rest_until).is_some_and(|at| at > now);
        !rests && !self.is_being_stopped() && self.needs_limits()
    }

    /// When that may be again, after the engine refused them.
    pub(super) fn limits_rest_until(&self) -> Option<Tick> {
        self.record.current.as_ref()?.given.rest_until.filter(|_| self.needs_limits())
    }

    /// The current container runs with other limits than it should have.
    pub(super) fn needs_limits(&self) -> bool {
        let phase = self.seen.reading().map(|reading| &reading.phase);
        let runs = matches!(phase, Some(Phase::Running | Phase::Paused));
        runs && self.lacking_limits(Slot::Current).is_some()
    }

    /// The container has the limits that were sent, if any were.
    pub fn take_given(&mut self, slot: Slot, sent: Option<Relimit>) {
        let Some(Relimit { to: limits, .. }) = sent else { return };
        let wanted_hash = self.wanted_hash.clone();
        let Some(made) = self.instance_mut(slot) else { return };
        made.given = Given { limits, changed: true, in_doubt: None, rest_until: None };
        let is_declared = slot == Slot::Current && made.spec_hash == wanted_hash;
        if is_declared && self.failed_update().is_some() && !self.update_rests() {
            // It was these that were refused before.
            self.record.failed_update = None;
            self.record.error_message.clear();
        }
        self.dirty = true;
        self.match_generation();
    }

    /// The engine does not take `sent`. The container goes on with the limits that it had, which
    /// are given once more: a part of the others may have been taken.
    pub fn refuse_limits(&mut self, sent: &Relimit, fault: &Fault, context: Context) {
        let Some(made) = self.instance(Slot::Current) else { return };
        let (is_declared, had) = (made.spec_hash == self.wanted_hash, made.given.limits.clone());
        if self.limits_of(made) != sent.to {
            // Others are wanted by now.
            return;
        }
        self.dirty = true;
        let declared = &self.record.declared.spec.resources;
        let others = |of: &Resources| Resources { cpuset: None, cpu_bind: false, ..of.clone() };
        let is_asked_for = declared.cpuset.is_some() || others(&had) != others(declared);
        if !is_declared || self.update_rests() || !is_asked_for {
            // Nor those that it had, or the processors of others are in the way: nobody declared
            // that, and it goes on as it is for a while.
            let at = context.now.tick + backoff::update_delay(u32::MAX);
            if let Some(made) = self.instance_mut(Slot::Current) {
                (made.given.in_doubt, made.given.rest_until) = (None, Some(at));
            }
            return self.note_error(fault.to_string(), context);
        }
        self.note_refused_limits(fault, context);
    }

    fn note_refused_limits(&mut self, fault: &Fault, context: Context) {
        let cause = fault.to_string();
        self.note_error(cause.clone(), context);
        // This stays when they are taken back, and `bargee set` knows its own refusal by it.
        let generation = self.record.generation;
        self.record.last_error = format!("generation {generation} was refused: {cause}");
        let tries = self.failed_update().map_or(0, |failed| failed.tries).saturating_add(1);
        let tick = context.now.tick + backoff::update_delay(tries);
        let at = BootTick { boot: context.boot.clone(), tick };
        self.record.failed_update = Some(FailedUpdate {
            generation,
            cause,
            at_ms: context.now.wall_ms,
            tries,
            output: LastOutput::of(None),
            retry: if fault.kind == FaultKind::Refused { Retry::Never } else { Retry::At(at) },
        });
    }

    /// The generation that the live container matches follows, remade or kept.
    pub fn match_generation(&mut self) {
        let lacks_limits = self.needs_limits() || self.update_rests();
        if self.record.undo.is_some() && self.lacking_limits(Slot::Current).is_none() {
            // They were taken, unless what there is has its own because they were not.
            self.record.undo.take_if(|_| !lacks_limits);
        }
        let record = &mut self.record;
        let running = self.seen.reading().is_some_and(|r| r.started_at_ns != 0);
        let matches = record.current.as_ref().is_some_and(|c| c.spec_hash == self.wanted_hash);
        if running && matches && !lacks_limits && record.observed_generation != record.generation {
            record.observed_generation = record.generation;
            self.dirty = true;
        }
    }
}
