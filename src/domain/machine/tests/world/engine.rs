//! Adapts [`FakeEngine`] to the machine's operations. Calls complete immediately, unless a test
//! injects a fault or a delay. The engine outlives the agent.

use std::collections::btree_map::ValuesMut;
use std::collections::{BTreeMap, VecDeque};

use super::fuse::{Late, LateDue};
use crate::domain::declared::{Declared, Port};
use crate::domain::effect::{NewContainer, Op};
use crate::domain::event::{ContainerEvent, Event, Outcome};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::given::Relimit;
use crate::domain::names::{ContainerId, EngineId};
use crate::domain::observed::{Listed, Phase, Reading, Tags};
use crate::testkit::{FakeContainer, FakeEngine, StartOutcome};

/// The contents of an engine's disk: its containers and its id.
pub type Disk = (BTreeMap<ContainerId, FakeContainer>, Option<EngineId>);

/// The model, and the faults that a test injects around it.
#[derive(Debug, Default)]
pub struct Engine {
    pub model: FakeEngine,
    /// How far the wall clock is ahead of the boot clock, in milliseconds.
    pub clock_ahead: i64,
    /// What it calls itself.
    pub identity: Option<EngineId>,
    /// What is on its other disk, and what it calls itself there.
    pub other: Disk,
    /// Every operation that reached it, as a word.
    pub calls: Vec<String>,
    /// Faults for the next calls of this word.
    pub faults: BTreeMap<&'static str, VecDeque<FaultKind>>,
    /// Images that are not on the device.
    pub missing_images: Vec<String>,
    /// Images of which no container is made: refused as wrong.
    pub refused_images: Vec<String>,
    /// Images whose process ends with 1 before its start is looked at.
    pub crashing_images: Vec<String>,
    /// Images whose process ends by itself: after so many milliseconds, with this code.
    pub mortal_images: BTreeMap<String, (u64, i32)>,
    /// Runs that end by themselves: when, which container, which start.
    ends: Vec<(u64, ContainerId, u64)>,
    /// Ports that every running container is said to publish.
    pub publishes: Vec<String>,
    /// Ports of the host that somebody else holds.
    pub taken_ports: Vec<u16>,
    /// Host paths that are not there.
    pub missing_paths: Vec<&'static str>,
    /// Containers are gone as soon as they are made.
    pub made_is_lost: bool,
    /// Starts are answered, and nothing is started.
    pub starts_nothing: bool,
    /// Containers that it cannot remove.
    pub unremovable: Vec<ContainerId>,
    /// Workloads whose processes end by nothing but SIGKILL.
    pub stubborn: Vec<&'static str>,
    /// Listings leave every container out.
    pub short_list: bool,
    /// It does not answer listings and steps: they are dropped.
    pub gone: bool,
    /// Listings say nothing of health.
    pub list_without_health: bool,
    /// Starts do not show on the event stream.
    pub stream_silent: bool,
    /// What the event stream shows next.
    pub shown: Vec<ContainerEvent>,
    /// What it took on and has not done.
    pub late: Vec<Late>,
    /// Its answers to what it did late.
    pub answers: Vec<Event>,
}

impl Engine {
    /// As it is, but nothing that a test had set up to go wrong does any more.
    pub fn recovered(self) -> Self {
        let Self { model, clock_ahead, identity, other, unremovable, gone, late, ends, .. } = self;
        Self {
            model,
            clock_ahead,
            identity,
            other,
            unremovable,
            gone,
            late,
            ends,
            ..Self::default()
        }
    }

    /// Puts the other disk under it.
    pub fn change_disks(&mut self) {
        std::mem::swap(&mut self.model.containers, &mut self.other.0);
        std::mem::swap(&mut self.identity, &mut self.other.1);
    }

    /// The wall clock when the boot clock says `now`.
    pub fn wall_ms(&self, now: u64) -> u64 {
        now.saturating_add_signed(self.clock_ahead)
    }

    pub fn wall_ns(&self, now: u64) -> u64 {
        self.wall_ms(now) * 1_000_000
    }

    /// The next fault for calls of `word`.
    pub fn fault(&mut self, word: &'static str) -> Option<Fault> {
        let kind = self.faults.get_mut(word)?.pop_front()?;
        // Who begins a command knows whether it is there.
        let exit_code = if (word, kind) == ("start", FaultKind::Refused) { 127 } else { 0 };
        Some(Fault { exit_code, ..Fault::new(kind, word, "x", format!("{kind:?}")) })
    }

    /// Fails with the next fault for calls of `word`, if there is one.
    fn injected(&mut self, word: &'static str) -> Result<(), Fault> {
        self.fault(word).map_or(Ok(()), Err)
    }

    pub fn fail_next(&mut self, word: &'static str, kinds: &[FaultKind]) {
        self.faults.entry(word).or_default().extend(kinds);
    }

    pub fn list(&mut self, now: u64) -> Result<Vec<Listed>, Fault> {
        self.calls.push("list".to_owned());
        let mut result = match self.fault("list") {
            Some(fault) => Err(fault),
            None if self.short_list => Ok(Vec::new()),
            None => Ok(self.model.list()),
        };
        if self.list_without_health {
            result.iter_mut().flatten().for_each(|listed| listed.health = None);
        }
        self.do_late(LateDue::List, now);
        result
    }

    pub fn pull(&mut self, image: &str) -> Result<(), Fault> {
        self.calls.push(format!("pull {image}"));
        let result = self.injected("pull");
        if result.is_ok() {
            self.missing_images.retain(|missing| missing != image);
        }
        result
    }

    pub fn carry_out(&mut self, op: &Op, now: u64) -> Result<Outcome, Fault> {
        match op {
            Op::Inspect(name) => self.inspect(name, now),
            Op::CheckPaths(declared) => {
                self.calls.push("check".to_owned());
                self.check_paths(declared).map(|()| Outcome::PathsThere)
            }
            Op::CheckUpdate(declared, ports) => self.check_update(declared, ports),
            Op::Create(new) => self.create(new),
            Op::Start(id, declared, limits) => {
                let limited = limits.as_ref().map(|limits| self.limit(id, limits));
                let refused = matches!(&limited, Some(Err(fault)) if !fault.kind.is_unknown());
                if let Some(Err(fault)) = limited
                    && !refused
                {
                    return Err(fault);
                }
                match self.start(id, declared.as_deref(), now)? {
                    Outcome::Started(reading) if refused => Ok(Outcome::StartedAsBefore(reading)),
                    outcome => Ok(outcome),
                }
            }
            Op::Limit(id, limits) => self.limit(id, limits),
            Op::Signal(id, signal) => {
                self.calls.push(signal.clone());
                self.injected("signal")?;
                self.signal(id, signal, now)
            }
            Op::ReadOutput(id, _) => self.read_output(id),
            Op::Remove(name) => self.remove(name),
            Op::RemoveNetwork(name) => {
                self.calls.push("remove network".to_owned());
                self.injected("network")?;
                // The client treats a missing network, or one that is in use, as success.
                let _ = self.model.remove_network(name);
                Ok(Outcome::NetworkRemoved)
            }
        }
    }

    fn limit(&mut self, id: &ContainerId, limits: &Relimit) -> Result<Outcome, Fault> {
        self.calls.push("limit".to_owned());
        let answer = self.injected("limit");
        // A call with an unknown outcome takes effect, as if the engine died before answering.
        let result = match &answer {
            Err(fault) if !fault.kind.is_unknown() => Ok(()),
            _ => self.model.update_limits(id.as_str(), limits),
        };
        self.drop_events();
        answer.and(result).map(|()| Outcome::Limited)
    }

    fn inspect(&mut self, name: &str, now: u64) -> Result<Outcome, Fault> {
        self.calls.push("inspect".to_owned());
        self.injected("inspect")?;
        if let Some(made) = self.find(name) {
            let mut reading = made.reading();
            if reading.phase.is_live() {
                reading.ports.clone_from(&self.publishes);
            }
            return Ok(Outcome::Found(Box::new(reading)));
        }
        self.do_late(LateDue::Miss, now);
        Ok(Outcome::NotFound)
    }

    fn create(&mut self, new: &NewContainer) -> Result<Outcome, Fault> {
        let image = &new.declared.spec.image;
        self.calls.push(format!("create {image}"));
        self.check_paths(&new.declared)?;
        self.check_ports(&new.ports_to_check)?;
        self.injected("create")?;
        self.check_image(image)?;
        if self.refused_images.contains(image) {
            return Err(Fault::new(FaultKind::Refused, "create", image.clone(), "bad parameter"));
        }
        let name = new.name.as_str();
        if self.is_reserved(name) {
            return Err(Fault::new(FaultKind::NameTaken, "create", name, "in use"));
        }
        let uid = new.labels.get("bargee.uid").map(String::as_str);
        let holds_ports = |other: &FakeContainer| {
            let same_workload = Some(other.tags().uid.as_str()) == uid;
            same_workload && !self.unremovable.contains(&other.id)
        };
        let is_name_free = self.model.find(name).is_none();
        if self.model.behavior.runs_once && is_name_free && self.model.all().any(holds_ports) {
            return Err(Fault::new(FaultKind::Trouble, "create", name, "port in use"));
        }
        let id = self.model.create(new)?;
        if self.made_is_lost {
            self.model.containers.remove(&id);
        }
        Ok(Outcome::Created(id))
    }

    fn check_update(&mut self, declared: &Declared, ports: &[Port]) -> Result<Outcome, Fault> {
        let image = &declared.spec.image;
        self.calls.push(format!("check {image}"));
        self.check_paths(declared)?;
        self.check_ports(ports)?;
        self.injected("check")?;
        self.check_image(image).map(|()| Outcome::UpdateFits)
    }

    /// Every image is present unless a test lists it in `missing_images`.
    fn check_image(&mut self, image: &str) -> Result<(), Fault> {
        match self.missing_images.iter().any(|missing| missing == image) {
            true => self.model.images.remove(image),
            false => self.model.images.insert(image.into()),
        };
        self.model.check_image(image)
    }

    fn check_ports(&self, ports: &[Port]) -> Result<(), Fault> {
        let mut ports = ports.iter().filter_map(|port| port.host_port);
        match ports.find(|port| self.taken_ports.contains(port)) {
            Some(port) => {
                Err(Fault::new(FaultKind::Trouble, "check port", port.to_string(), "taken"))
            }
            None => Ok(()),
        }
    }

    fn is_reserved(&self, name: &str) -> bool {
        let reserved = |late: &Late| match &late.op {
            Op::Create(new) => late.holds_name && new.name.as_str() == name,
            _ => false,
        };
        self.late.iter().any(reserved)
    }

    fn start(
        &mut self,
        id: &ContainerId,
        declared: Option<&Declared>,
        now: u64,
    ) -> Result<Outcome, Fault> {
        self.calls.push("start".to_owned());
        declared.map_or(Ok(()), |declared| self.check_paths(declared))?;
        self.injected("start")?;
        let (name, wall_ns) = (id.as_str(), self.wall_ns(now));
        if self.starts_nothing {
            self.model.check_start(name)?;
        }
        if self.starts_nothing || self.model.start(name, wall_ns)? == StartOutcome::AlreadyRunning {
            return Ok(Outcome::Started(self.reading(id)));
        }
        if self.stream_silent {
            self.drop_events();
        }
        let container = self.find_mut(name);
        // A test that ends this run by setting its phase gets an exit without a time.
        container.ended_at_ns = 0;
        // A fixed pid lets tests name the process without looking it up.
        container.last_pid = 1;
        let (image, started_at_ns) = (container.image.to_string(), container.started_at_ns);
        let lifetime = self.mortal_images.get(&image);
        self.ends.extend(lifetime.map(|(ms, _)| (now + ms, id.clone(), started_at_ns)));
        let running = self.reading(id);
        let crashes = self.crashing_images.contains(&image);
        if crashes || self.fault("dies").is_some() {
            // Some engines record the start when the call returns, which is after a quick exit.
            self.model.exit(name, i32::from(crashes), started_at_ns - 1_000_000);
        }
        self.publish_events();
        // If `dies` is set, the container has already exited and its event is queued, but this
        // result still reports it as running.
        Ok(Outcome::Started(if crashes { self.reading(id) } else { running }))
    }

    /// Every process obeys at once, unless it is stubborn or the fault `deaf` is waiting.
    fn signal(&mut self, id: &ContainerId, signal: &str, now: u64) -> Result<Outcome, Fault> {
        self.model.check_signal(id.as_str())?;
        let workload = self.find_mut(id.as_str()).tags().key.name.to_string();
        let obeys = !self.stubborn.contains(&workload.as_str()) || signal == "SIGKILL";
        if obeys && self.fault("deaf").is_none() {
            self.model.exit(id.as_str(), 143, self.wall_ns(now));
            self.publish_events();
        }
        Ok(Outcome::Signalled)
    }

    fn read_output(&mut self, id: &ContainerId) -> Result<Outcome, Fault> {
        self.calls.push("read output".to_owned());
        self.injected("output")?;
        match self.find(id.as_str()) {
            Some(made) => Ok(Outcome::Output(format!("words of {}", made.image))),
            None => Err(Fault::new(FaultKind::NoContainer, "read", id.as_str(), "gone")),
        }
    }

    fn remove(&mut self, name: &str) -> Result<Outcome, Fault> {
        self.calls.push("remove".to_owned());
        self.injected("remove")?;
        let id = self.find(name).map(|made| made.id.clone());
        if id.is_some_and(|id| self.unremovable.contains(&id)) {
            return Err(Fault::new(FaultKind::Trouble, "remove", name, "device busy"));
        }
        self.model.remove(name);
        self.drop_events();
        Ok(Outcome::Removed)
    }

    fn check_paths(&self, declared: &Declared) -> Result<(), Fault> {
        let mut paths = declared.spec.host_paths().map(|(path, _)| path);
        match paths.find(|path| self.missing_paths.contains(path)) {
            Some(path) => Err(Fault::new(FaultKind::HostPath, "mount", path, "it is not there")),
            None => Ok(()),
        }
    }

    fn publish_events(&mut self) {
        self.shown.extend(self.model.take_events());
    }

    /// Drops the events that an engine call caused, so that the reconciler sees only its result.
    fn drop_events(&mut self) {
        self.model.take_events();
    }

    // --- what comes late -----------------------------------------------------------------------

    /// Nobody waits for an answer any more, and nobody looks.
    pub fn hang_up(&mut self) {
        self.shown.clear();
        self.answers.clear();
        self.late.iter_mut().for_each(|late| late.step = None);
    }

    /// What it took on is not done any more.
    pub fn die(&mut self) {
        let away = || Fault::new(FaultKind::Away, "call", "", "connection reset");
        let steps = self.late.drain(..).filter_map(|late| late.step);
        self.answers.extend(steps.map(|step| Event::StepDone(step, Err(away()))));
    }

    /// When something is to be done that it took on.
    pub fn next_late(&self) -> Option<u64> {
        let times = self.late.iter().filter_map(|late| match late.due {
            LateDue::At(at) => Some(at),
            LateDue::List | LateDue::Miss => None,
        });
        times.chain(self.ends.iter().map(|(at, ..)| *at)).min()
    }

    /// Ends the runs whose time has come.
    pub fn end_mortals(&mut self, now: u64) {
        let wall_ns = self.wall_ns(now);
        for (_, id, started_at_ns) in self.ends.extract_if(.., |(at, ..)| *at <= now) {
            let container = self.model.find(id.as_str());
            if let Some(container) = container.filter(|c| c.started_at_ns == started_at_ns) {
                let code = self.mortal_images.get(&*container.image).map_or(1, |(_, code)| *code);
                self.model.exit(id.as_str(), code, wall_ns);
            }
        }
        self.publish_events();
    }

    /// Does what waited for this, or for a time that has come.
    pub fn do_late(&mut self, due: LateDue, now: u64) {
        let is_due = |late: &Late| match late.due {
            LateDue::At(at) => at <= now,
            other => other == due,
        };
        while let Some(n) = self.late.iter().position(is_due) {
            let late = self.late.remove(n);
            let calls = self.calls.len();
            let result = self.carry_out(&late.op, now);
            self.answers.extend(late.step.map(|step| Event::StepDone(step, result)));
            for call in &mut self.calls[calls..] {
                call.insert_str(0, "late ");
            }
        }
    }

    // --- what is there -------------------------------------------------------------------------

    pub fn find(&self, id_or_name: &str) -> Option<&FakeContainer> {
        self.model.find(id_or_name)
    }

    pub fn find_mut(&mut self, id_or_name: &str) -> &mut FakeContainer {
        self.model.find_mut(id_or_name).unwrap()
    }

    pub fn all_mut(&mut self) -> ValuesMut<'_, ContainerId, FakeContainer> {
        self.model.containers.values_mut()
    }

    fn reading(&self, id: &ContainerId) -> Box<Reading> {
        Box::new(self.model.containers[id].reading())
    }

    /// Adds a container under `name`, without an event.
    pub fn insert(&mut self, name: &str, container: FakeContainer) {
        let container = FakeContainer { name: name.to_owned(), ..container };
        let containers = &mut self.model.containers;
        containers.retain(|_, other| other.name != name);
        assert_eq!(containers.insert(container.id.clone(), container), None, "duplicate id");
    }

    /// Removes a container if it exists, without an event.
    pub fn take(&mut self, id_or_name: &str) -> Option<FakeContainer> {
        let id = self.find(id_or_name)?.id.clone();
        self.model.containers.remove(&id)
    }

    /// Returns the names of all containers, sorted.
    pub fn names(&self) -> Vec<String> {
        let mut names: Vec<_> = self.model.all().map(|container| container.name.clone()).collect();
        names.sort();
        names
    }

    pub fn running(&self) -> usize {
        self.model.all().filter(|made| made.phase == Phase::Running).count()
    }

    /// Two containers of one workload, or of one key, that both live.
    pub fn twins(&self) -> Option<(&FakeContainer, &FakeContainer)> {
        let live: Vec<&FakeContainer> = self.model.all().filter(|m| m.phase.is_live()).collect();
        let pairs =
            live.iter().enumerate().flat_map(|(n, a)| live[..n].iter().map(move |b| (*a, *b)));
        pairs
            .into_iter()
            .find(|(a, b)| a.tags().key == b.tags().key || a.tags().uid == b.tags().uid)
    }
}

/// Returns a container that the agent did not create, for [`Engine::insert`].
pub fn fake_container(id: &str, tags: Tags, phase: Phase) -> FakeContainer {
    let (name, started_at_ns) = (tags.instance.to_string(), u64::from(phase == Phase::Running));
    let container = FakeContainer::new(ContainerId::new(id), &name, Some(tags), "image:1".into());
    FakeContainer { phase, started_at_ns, last_pid: 1, ..container }
}
