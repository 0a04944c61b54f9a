//! The engine in this world: a `FakeEngine`, and around it the time
//! that calls take, what goes wrong with them, and the processes in the containers.

use std::collections::{BTreeMap, BTreeSet};

use bargee::domain::declared::{Declared, RestartPolicy};
use bargee::domain::effect::{NewContainer, Op, Step};
use bargee::domain::event::{Event, Outcome};
use bargee::domain::fault::{Fault, FaultKind};
use bargee::domain::names::{ContainerId, Uid};
use bargee::domain::observed::Reading;
use bargee::domain::record::Record;
use bargee::limits;
use bargee::testkit::{EngineBehavior, FakeContainer, FakeEngine, StartOutcome};

use super::acts::{Way, Word};
use super::checkers::containers::is_ours;
use super::faults::{late, word};
use super::mutation::Mutation;
use super::wishes;
use super::world::{Call, Cause, Happening, World};

/// When an engine that says of a container that it is stopping ends it by force.
const STOPS_WITHIN_MS: u64 = 60_000;

/// How often somebody looks for processes that are gone.
const CENSUS_MS: u64 = 70_000;

/// When the check of a run first comes to something.
pub const FIRST_PROBE_MS: u64 = 1_500;

/// The engine, and what is known of its containers beside what it tells.
pub struct Engine {
    pub model: FakeEngine,
    /// What is on the disk that it does not have at the moment.
    other_disk: Option<FakeEngine>,
    pub on_other_disk: bool,
    pub up: bool,
    /// The event stream that is open.
    pub stream: Option<Stream>,
    /// The last run of each container.
    pub runs: BTreeMap<ContainerId, Run>,
    /// Whose container it is or was, of each that ever ran.
    pub owners: BTreeMap<ContainerId, Uid>,
    /// Calls that reached it, but for looks and listings.
    pub changes: u64,
    pub lists: u64,
    /// Containers that any listing has left out.
    pub left_out: BTreeSet<ContainerId>,
    /// Containers that could not be started because their network was gone.
    pub netless: BTreeSet<ContainerId>,
}

/// An event stream that is open.
#[derive(Debug)]
pub struct Stream {
    pub life: u64,
    /// It shows nothing.
    pub deaf: bool,
    /// When the last event comes that was shown.
    pub last: u64,
}

/// One run of a container.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    pub number: u32,
    pub began_at: u64,
    /// Since when it is all that it should be: it runs, and is healthy where there is a check.
    pub well_at: Option<u64>,
    /// When it, or the run before it, was last well before it was not any more.
    pub ailed_at: Option<u64>,
    /// By a call that somebody still waited for.
    pub wanted: bool,
    /// It ended well as a job, or a run of this container before this one has proved it.
    pub proved: bool,
    /// Somebody froze it for a while, in which it proved nothing.
    pub frozen: bool,
    /// Since when it is shown to run.
    pub shown_at: Option<u64>,
    /// When its stop was wanted, if it is not shown to run since.
    pub stop_at: Option<u64>,
    /// Why and when it ended, and with what.
    pub ended: Option<(Cause, u64, i32)>,
    /// Nobody can know yet that it ended: the engine says that it runs.
    pub unheard: bool,
}

impl Run {
    /// People saw this run go on for long enough, before it was stopped.
    pub fn lasted_in_sight(&self, now: u64) -> bool {
        let end = self.stop_at.or(self.ended.map(|(_, at, _)| at)).unwrap_or(now);
        let seen = self.shown_at.zip(self.well_at).map(|(shown, well)| shown.max(well));
        seen.is_some_and(|seen| end.saturating_sub(seen) >= limits::STABLE_MS)
    }

    /// This run was long enough for that, or people saw nothing else: what was unhealthy for a
    /// moment, or while events were lost, may never have been heard of.
    fn lasted_by(&self, now: u64) -> bool {
        let end = self.ended.filter(|_| !self.unheard).map_or(now, |(_, at, _)| at);
        let since = [self.well_at, self.shown_at].into_iter().flatten().min();
        since.is_some_and(|since| end.saturating_sub(since) >= limits::STABLE_MS)
    }

    /// The container has proved itself, by a run that was long enough or ended well.
    pub fn proved_by(&self, now: u64) -> bool {
        self.proved || self.lasted_by(now)
    }
}

impl Engine {
    pub fn new(behavior: EngineBehavior) -> Self {
        let mut model = FakeEngine::new(behavior);
        model.images.extend(wishes::first_images());
        Self {
            model,
            other_disk: None,
            on_other_disk: false,
            up: true,
            stream: None,
            runs: BTreeMap::new(),
            owners: BTreeMap::new(),
            changes: 0,
            lists: 0,
            left_out: BTreeSet::new(),
            netless: BTreeSet::new(),
        }
    }

    /// It ran on two of them.
    pub fn changed_disks(&self) -> bool {
        self.other_disk.is_some()
    }
}

impl World {
    // --- calls ---------------------------------------------------------------------------------

    pub fn send_step(&mut self, life: u64, step: Step) {
        let Step { id, op, .. } = step;
        let kind = word(&op);
        self.check_step(id, &op);
        if !self.engine.up {
            let away = Fault::new(FaultKind::Away, "connect", "", "refused");
            return self.hears(life, 1, Event::StepDone(id, Err(away)));
        }
        let (way, soon) = (self.faults.befalls(kind), self.moment());
        let mishap = |kind| Fault::new(kind, "call", "x", "a mishap");
        let waits = Some((life, id));
        match way {
            None => self.after(soon, Happening::Call(Call { op, waits, instead: None })),
            Some(Way::Takes(ms)) => {
                self.after(ms, Happening::Call(Call { op, waits, instead: None }));
            }
            Some(Way::Done(kind)) => {
                self.after(soon, Happening::Call(Call { op, waits, instead: Some(kind) }));
            }
            Some(Way::NotDone(kind)) => {
                if let Op::Create(new) = &op {
                    self.half_make(new);
                }
                if let (Op::Start(target, ..), FaultKind::NoNetwork) = (&op, kind) {
                    self.engine.netless.insert(target.clone());
                }
                self.hears(life, soon, Event::StepDone(id, Err(mishap(kind))));
            }
            Some(Way::Later(kind, ms)) => {
                self.hears(life, soon, Event::StepDone(id, Err(mishap(kind))));
                // Nobody waits for it: a look has nothing to do.
                if !is_look(&op) {
                    let call = Call { op, waits: None, instead: None };
                    self.after(soon + ms, Happening::Call(call));
                }
            }
            Some(Way::Hangs) => {
                let ms = match kind {
                    Word::Inspect => limits::ENGINE_READ_MS,
                    _ => limits::ENGINE_WRITE_MS,
                };
                let timeout = mishap(FaultKind::Timeout);
                self.hears(life, ms, Event::StepDone(id, Err(timeout)));
            }
        }
    }

    pub fn carry_out(&mut self, call: Call) {
        let Call { op, waits, instead } = call;
        let op = if waits.is_some() { op } else { late(op) };
        let wanted = waits.is_some() && instead.is_none();
        let result = self.do_op(&op, wanted);
        self.note(|| {
            format!("engine: {} {}", super::report::op(&op), super::report::result(&result))
        });
        self.show_events();
        let Some((life, id)) = waits else { return };
        let result = match instead {
            Some(kind) => Err(Fault::new(kind, "call", "x", "the answer is lost")),
            None => result,
        };
        let soon = self.moment();
        self.hears(life, soon, Event::StepDone(id, result));
    }

    fn do_op(&mut self, op: &Op, wanted: bool) -> Result<Outcome, Fault> {
        if !is_look(op) {
            self.engine.changes += 1;
        }
        match op {
            Op::Inspect(target) => Ok(match self.engine.model.find(target) {
                Some(made) => Outcome::Found(Box::new(made.reading())),
                None => Outcome::NotFound,
            }),
            Op::CheckPaths(declared) => self.check_paths(declared).map(|()| Outcome::PathsThere),
            Op::CheckUpdate(declared, _) => self.check_update(declared),
            Op::Create(new) => self.create(new),
            Op::Start(id, declared, limits) => {
                let model = &mut self.engine.model;
                limits.iter().try_for_each(|limits| model.update_limits(id.as_str(), limits))?;
                self.start(id, declared.as_deref(), wanted)
            }
            Op::Limit(id, limits) => {
                self.engine.model.update_limits(id.as_str(), limits).map(|()| Outcome::Limited)
            }
            Op::Signal(id, signal) => self.signal(id, signal, wanted),
            Op::ReadOutput(id, _) => match self.engine.model.find(id.as_str()) {
                Some(made) => Ok(Outcome::Output(format!("words of {}", made.name))),
                None => {
                    Err(Fault::new(FaultKind::NoContainer, "read the log of", id.as_str(), "gone"))
                }
            },
            Op::Remove(_) if self.mutation.as_ref().is_some_and(Mutation::forgets_removals) => {
                Ok(Outcome::Removed)
            }
            Op::Remove(target) => self.remove(target),
            Op::RemoveNetwork(name) => {
                // Nobody looks at a network again that a hand used, or that was with its disk away.
                let is_away = self.engine.on_other_disk;
                self.checkers.network_left |= is_away || self.is_used_by_hand(name);
                // The client treats a missing network, or one that is in use, as success.
                let _ = self.engine.model.remove_network(name);
                Ok(Outcome::NetworkRemoved)
            }
        }
    }

    /// What lives on the network was started by somebody else, or is another store's.
    fn is_used_by_hand(&self, network: &str) -> bool {
        let by_hand =
            |made: &FakeContainer| self.engine.runs.get(&made.id).is_none_or(|run| !run.wanted);
        let mut users = self
            .engine
            .model
            .all()
            .filter(|made| made.is_live() && made.network.as_deref() == Some(network));
        users.any(|made| by_hand(made) || !is_ours(made))
    }

    fn check_paths(&self, declared: &Declared) -> Result<(), Fault> {
        match declared.spec.host_paths().next() {
            Some((path, _)) if self.faults.no_disk => {
                Err(Fault::new(FaultKind::HostPath, "mount", path, "it is not there"))
            }
            _ => Ok(()),
        }
    }

    fn check_update(&self, declared: &Declared) -> Result<Outcome, Fault> {
        self.check_paths(declared)?;
        self.engine.model.check_image(&declared.spec.image).map(|()| Outcome::UpdateFits)
    }

    /// A create that failed may have come as far as to the sandbox.
    fn half_make(&mut self, new: &NewContainer) {
        if self.engine.model.behavior.runs_once && self.random.once_in(2) {
            self.engine.model.add_empty_sandbox(new);
        }
    }

    /// Where each container has a sandbox, that holds its ports until it is removed, and a name is
    /// reserved from the moment on in which somebody asked for it.
    fn has_room_for(&mut self, new: &NewContainer) -> Result<(), Fault> {
        if !self.engine.model.behavior.runs_once {
            return Ok(());
        }
        let asked = |one: &mut Happening| match one {
            Happening::Call(Call { op: Op::Create(other), waits: None, .. }) => {
                other.name == new.name
            }
            _ => false,
        };
        if self.under_way().any(asked) {
            let name = new.name.as_str();
            return Err(Fault::new(FaultKind::NameTaken, "create container", name, "is reserved"));
        }
        let uid = new.labels.get("bargee.uid").map(String::as_str);
        let unremovable = &self.faults.unremovable;
        let mut others = self.engine.model.all().filter(|made| {
            let same = made.owner().map(|uid| uid.as_str()) == uid;
            same && made.runs > 0 && made.name != new.name.as_str()
        });
        match others.find(|made| !unremovable.contains(&made.id)) {
            Some(other) => Err(Fault::new(
                FaultKind::Trouble,
                "create container",
                &other.name,
                "holds the port",
            )),
            None => Ok(()),
        }
    }

    fn create(&mut self, new: &NewContainer) -> Result<Outcome, Fault> {
        self.check_paths(&new.declared)?;
        let image = new.declared.spec.image.as_str();
        if wishes::is_refused(image) {
            return Err(Fault::new(FaultKind::Refused, "create container", image, "bad parameter"));
        }
        self.has_room_for(new)?;
        if self.faults.squatters > 0 {
            self.faults.squatters -= 1;
            let _ = self.engine.model.add(new.name.as_str(), None, "foreign".into(), None);
        }
        self.engine.model.create(new).map(Outcome::Created)
    }

    fn start(
        &mut self,
        id: &ContainerId,
        declared: Option<&Declared>,
        wanted: bool,
    ) -> Result<Outcome, Fault> {
        if let Some(declared) = declared {
            self.check_paths(declared)?;
        }
        self.begin_run(id, wanted)?;
        let made = self.engine.model.find(id.as_str()).map(|made| made.reading());
        let vanished =
            || Fault::new(FaultKind::NoContainer, "inspect container", id.as_str(), "gone");
        made.map(|reading: Reading| Outcome::Started(Box::new(reading))).ok_or_else(vanished)
    }

    /// Starts a container, and what its process does from then on.
    pub fn begin_run(&mut self, id: &ContainerId, wanted: bool) -> Result<(), Fault> {
        let image = self.engine.model.find(id.as_str()).map(|made| made.image.clone());
        if image.as_deref().is_some_and(wishes::is_inert) {
            self.engine.model.fail_start(id.as_str());
            return Err(Fault::new(
                FaultKind::Refused,
                "start container",
                id.as_str(),
                "no such file",
            ));
        }
        let wall_ns = self.wall_ms() * 1_000_000;
        match self.engine.model.start(id.as_str(), wall_ns) {
            Ok(StartOutcome::Started) => {}
            Ok(StartOutcome::AlreadyRunning) => return Ok(()),
            Err(fault) => {
                if fault.kind == FaultKind::NoNetwork {
                    self.engine.netless.insert(id.clone());
                }
                return Err(fault);
            }
        }
        let Some(made) = self.engine.model.find(id.as_str()) else { return Ok(()) };
        let (number, owner, image) = (made.runs, made.owner().cloned(), made.image.clone());
        let checked = made.health.is_some();
        let before = self.engine.runs.get(id);
        let proved = before.is_some_and(|run| run.proved_by(self.now));
        let ailed_at = before.and_then(|run| {
            let ended_at = run.ended.map(|(_, at, _)| at);
            run.well_at.and(ended_at).or(run.ailed_at)
        });
        let run = Run {
            number,
            began_at: self.now,
            well_at: (!checked).then_some(self.now),
            ailed_at,
            wanted,
            proved,
            frozen: false,
            shown_at: None,
            stop_at: None,
            ended: None,
            unheard: false,
        };
        self.engine.runs.insert(id.clone(), run);
        if let Some(uid) = owner {
            self.engine.owners.insert(id.clone(), uid);
        }
        self.check_twins(id);
        if checked {
            let verdict = wishes::first_verdict(&image, self.faults.over);
            self.after(FIRST_PROBE_MS, Happening::Judged(id.clone(), number, verdict));
        }
        let policy = self.policy_of(id);
        match wishes::lasts_ms(&image, self.faults.over, policy) {
            // Before anybody has looked.
            Some((0, code)) => self.end_run(id, number, code, Cause::Itself),
            Some((ms, code)) => {
                let ends = Happening::Ends(id.clone(), number, code, Cause::Itself);
                self.after(ms, ends);
            }
            None => {}
        }
        Ok(())
    }

    /// What follows an exit of this container, as far as people are shown.
    fn policy_of(&self, id: &ContainerId) -> Option<RestartPolicy> {
        let owner = self.engine.model.find(id.as_str())?.owner()?;
        let view = self.agent.as_ref()?.views.get(owner)?;
        Some(view.declared.spec.restart.policy)
    }

    /// A run ends, if it has not ended yet.
    pub fn end_run(&mut self, id: &ContainerId, number: u32, code: i32, cause: Cause) {
        let is_job = self.policy_of(id) != Some(RestartPolicy::Always);
        let Some(run) = self.engine.runs.get_mut(id).filter(|run| run.number == number) else {
            return;
        };
        if run.ended.is_some() {
            return;
        }
        run.ended = Some((cause, self.now, code));
        run.proved |= is_job && code == 0;
        self.note(|| format!("process of {id} ends with {code}: {cause:?}"));
        let wall_ns = self.wall_ms() * 1_000_000;
        self.engine.model.exit(id.as_str(), code, wall_ns);
        if self.engine.up {
            self.show_events();
        } else {
            self.engine.model.take_events();
        }
    }

    /// The process of a container is gone, and no event tells of it.
    pub fn vanish(&mut self, id: &ContainerId) {
        self.note(|| format!("process of {id} vanishes"));
        if let Some(run) = self.engine.runs.get_mut(id) {
            run.ended = Some((Cause::Itself, self.now, 137));
            run.unheard = true;
        }
        self.engine.model.lose_process(id.as_str());
        self.after(CENSUS_MS, Happening::Census);
    }

    /// Tells the agent of processes that it takes to be there and that are gone.
    pub fn take_census(&mut self) {
        let ghosts = self.engine.model.all().filter(|made| made.process_lost);
        let ghosts: BTreeSet<ContainerId> = ghosts.map(|made| made.id.clone()).collect();
        if ghosts.is_empty() {
            return;
        }
        // The agent may know of an earlier process only, which is gone as well.
        let views = self.agent.iter().flat_map(|agent| agent.views.values());
        let running = views.flat_map(|view| view.processes());
        let gone = running.filter(|(id, _)| ghosts.contains(*id));
        let gone: Vec<_> = gone.map(|(id, pid)| (id.clone(), pid)).collect();
        for (id, pid) in gone {
            if let Some(run) = self.engine.runs.get_mut(&id).filter(|run| run.unheard) {
                run.ended = Some((Cause::Itself, self.now, 137));
                run.unheard = false;
            }
            self.feed(Event::ProcessGone(id, pid));
        }
        self.after(CENSUS_MS, Happening::Census);
    }

    fn signal(&mut self, id: &ContainerId, signal: &str, wanted: bool) -> Result<Outcome, Fault> {
        self.engine.model.check_signal(id.as_str())?;
        let Some(run) = self.engine.runs.get(id).copied() else { return Ok(Outcome::Signalled) };
        let image = self.engine.model.find(id.as_str()).map(|made| made.image.clone());
        self.engine.model.begin_stop(id.as_str());
        let obeys = wishes::obeys_after_ms(image.as_deref().unwrap_or(""), signal);
        // An engine that speaks of a stop sees it through.
        let made_to = self.engine.model.behavior.reports_stopping.then_some(STOPS_WITHIN_MS);
        if let Some(ms) = obeys.or(made_to) {
            let code = if signal == "SIGKILL" || obeys.is_none() { 137 } else { 143 };
            // What an operator asks for ends a process like its own fault.
            let rows = &self.store.kept.rows;
            let recorded = rows
                .values()
                .any(|row| row.own_stop.as_ref().is_some_and(|stop| stop.container == *id));
            let cause = match wanted {
                true if recorded || signal != "SIGKILL" => Cause::Signal,
                true => Cause::Itself,
                false => Cause::Hand,
            };
            let at = (self.now + ms).max(self.faults.deaf_until(id));
            self.at(at, Happening::Ends(id.clone(), run.number, code, cause));
        }
        Ok(Outcome::Signalled)
    }

    fn remove(&mut self, target: &str) -> Result<Outcome, Fault> {
        let Some(made) = self.engine.model.find(target) else { return Ok(Outcome::Removed) };
        let (id, number) = (made.id.clone(), made.runs);
        if self.faults.unremovable.contains(&id) {
            return Err(Fault::new(FaultKind::Trouble, "remove container", target, "device busy"));
        }
        self.end_run(&id, number, 137, Cause::Signal);
        self.engine.model.remove(target);
        Ok(Outcome::Removed)
    }

    // --- its own life --------------------------------------------------------------------------

    /// The engine ends. What it took on is not done any more.
    pub fn kill_engine(&mut self) {
        if !self.engine.up {
            return;
        }
        self.engine.up = false;
        if !self.engine.model.behavior.containers_outlive_engine {
            self.end_all_runs(137, Cause::Engine);
        }
        let calls = self.take_back(|one| matches!(one, Happening::Call(_)));
        for call in calls {
            let Happening::Call(Call { waits: Some((life, id)), .. }) = call else { continue };
            let away = Fault::new(FaultKind::Away, "call", "", "connection reset");
            self.hears(life, 1, Event::StepDone(id, Err(away)));
        }
        self.lose_stream(FaultKind::Away);
    }

    /// The engine ends with all that runs on it, and finds another disk at its next start.
    pub fn change_disk(&mut self) {
        self.kill_engine();
        self.end_all_runs(137, Cause::Engine);
        let Engine { model, other_disk, on_other_disk, .. } = &mut self.engine;
        let other = other_disk.take().unwrap_or_else(|| model.on_other_disk());
        *other_disk = Some(std::mem::replace(model, other));
        *on_other_disk = !*on_other_disk;
        let status = self.agent.as_ref().map(|agent| &agent.status);
        let is_awaited = status.is_some_and(|s| s.conditions.contains_key("engineReplaced"));
        self.note_forgotten(is_awaited);
    }

    pub fn start_engine(&mut self) {
        self.engine.up = true;
    }

    /// Every process ends, and no event tells of it.
    pub fn end_all_runs(&mut self, code: i32, cause: Cause) {
        let rows = &self.store.kept.rows;
        for (id, run) in self.engine.runs.iter_mut().filter(|(_, run)| run.ended.is_none()) {
            // A container that no row knows, or no row with a boot, may have run before any boot,
            // for all that anybody can tell later; and what a hand started was not asked to run.
            let is = |row: &Record| {
                let current = row.current.as_ref().and_then(|c| c.container.as_ref());
                row.boot.is_some() && current == Some(id)
            };
            let known = run.wanted && rows.values().any(|row| is(row));
            let known = known || cause != Cause::Reboot;
            let cause = if known { cause } else { Cause::Engine };
            run.ended = Some((cause, self.now, code));
        }
        self.engine.model.exit_all(code, self.wall_ms() * 1_000_000);
    }
}

/// It changes nothing.
pub fn is_look(op: &Op) -> bool {
    matches!(op, Op::Inspect(_) | Op::CheckPaths(_) | Op::CheckUpdate(..) | Op::ReadOutput(..))
}
