//! An in-memory model of a container engine: containers, networks, images and events.
//!
//! The model decides state transitions and their errors. It has no clock, thread or socket: the
//! caller passes the time, ends processes with [`FakeEngine::exit`] and collects events with
//! [`FakeEngine::take_events`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::declared::Resources;
use crate::domain::effect::NewContainer;
use crate::domain::event::{ContainerAction, ContainerEvent};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::given::Relimit;
use crate::domain::health_check::{Health, Verdict};
use crate::domain::names::{ContainerId, Uid};
use crate::domain::observed::{Listed, Phase, Reading, Tags};

mod behavior;

pub use behavior::EngineBehavior;

/// A container of a [`FakeEngine`].
#[derive(Clone, Debug, PartialEq)]
pub struct FakeContainer {
    /// The container id. Ids are never reused.
    pub id: ContainerId,
    /// The container name, unique within the engine.
    pub name: String,
    /// bargee's labels; `None` for a foreign container.
    pub tags: Option<Tags>,
    /// The image reference given at creation.
    pub image: Arc<str>,
    /// The network that must exist when the container starts, if any.
    pub network: Option<String>,
    /// The state that the engine reports.
    pub phase: Phase,
    /// Start of the last run in Unix nanoseconds; 0 if the container never ran.
    pub started_at_ns: u64,
    /// End of the last run in Unix nanoseconds; 0 if the container is running or never ran.
    pub ended_at_ns: u64,
    /// Exit code of the last run.
    pub exit_code: i32,
    /// Process id; 0 if there is no process.
    pub pid: u32,
    /// Number of successful starts.
    pub runs: u32,
    /// Health of the last run; `None` if the container has no health check.
    pub health: Option<Health>,
    /// The agent runs the health check, so the engine does not report `health`.
    pub agent_runs_check: bool,
    /// The current resource limits.
    pub limits: Resources,
    /// The resource limits given at creation.
    pub initial_limits: Resources,
    /// The container's sandbox was stopped, for example by a reboot.
    pub sandbox_stopped: bool,
    /// The process is gone, but the engine has not noticed and still reports `phase`.
    pub process_lost: bool,
}

impl FakeContainer {
    /// Returns true if the container has a process.
    pub fn is_live(&self) -> bool {
        self.phase.is_live() && !self.process_lost
    }

    /// Returns true if the container's name differs from its instance label.
    pub fn is_misnamed(&self) -> bool {
        self.tags.as_ref().is_some_and(|tags| tags.instance.as_str() != self.name)
    }

    /// Returns the workload that owns the container, unless it is foreign or misnamed.
    pub fn owner(&self) -> Option<&Uid> {
        self.tags.as_ref().filter(|_| !self.is_misnamed()).map(|tags| &tags.uid)
    }

    fn listed(&self) -> Option<Listed> {
        let tags = self.tags.clone()?;
        let misnamed = self.is_misnamed();
        let (id, phase) = (self.id.clone(), self.phase.clone());
        let health = self.health.filter(|_| phase == Phase::Running && !self.agent_runs_check);
        Some(Listed { id, phase, tags, misnamed, health })
    }

    /// Returns the result of inspecting the container.
    pub fn reading(&self) -> Reading {
        Reading {
            id: self.id.clone(),
            phase: self.phase.clone(),
            tags: self.tags.clone(),
            started_at_ns: self.started_at_ns,
            ended_at_ns: self.ended_at_ns,
            exit_code: self.exit_code,
            oom_killed: false,
            ended_unseen: false,
            error: String::new(),
            pid: self.pid,
            ip: None,
            ports: Vec::new(),
            image_id: String::new(),
            stop_signal: None,
            verdict: self.verdict().filter(|_| !self.agent_runs_check),
        }
    }

    /// Returns the result of the health check, whether the engine or the agent runs it.
    pub fn verdict(&self) -> Option<Verdict> {
        let output = |health| if health == Health::Unhealthy { "no" } else { "" };
        self.health.map(|health| Verdict { health, words: output(health).to_owned() })
    }
}

/// The result of a successful start request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartOutcome {
    /// A new run began.
    Started,
    /// The container was already running, and nothing changed.
    AlreadyRunning,
}

/// The state of a fake container engine.
#[derive(Clone, Debug)]
pub struct FakeEngine {
    /// The real engine that this one imitates.
    pub behavior: EngineBehavior,
    containers: BTreeMap<ContainerId, FakeContainer>,
    names: BTreeMap<String, ContainerId>,
    /// Names of the networks that exist.
    pub networks: BTreeSet<String>,
    /// References of the images that are present.
    pub images: BTreeSet<Arc<str>>,
    events: Vec<ContainerEvent>,
    /// Counts creates and starts, to derive unique ids, pids and start times.
    counter: u64,
}

impl FakeEngine {
    /// Creates an engine without containers, networks or images.
    pub fn new(behavior: EngineBehavior) -> Self {
        Self {
            behavior,
            containers: BTreeMap::new(),
            names: BTreeMap::new(),
            networks: BTreeSet::new(),
            images: BTreeSet::new(),
            events: Vec::new(),
            counter: 0,
        }
    }

    /// Returns an engine on another disk: same images, no containers, and different ids.
    pub fn on_other_disk(&self) -> Self {
        let images = self.images.clone();
        Self { images, counter: self.counter + (1 << 40), ..Self::new(self.behavior) }
    }

    // --- queries -------------------------------------------------------------------------------

    /// Returns all containers, ordered by id.
    pub fn all(&self) -> impl Iterator<Item = &FakeContainer> {
        self.containers.values()
    }

    /// Finds a container by id or name.
    pub fn find(&self, id_or_name: &str) -> Option<&FakeContainer> {
        let id = self.names.get(id_or_name).cloned();
        self.containers.get(&id.unwrap_or_else(|| ContainerId::new(id_or_name)))
    }

    fn find_mut(&mut self, id_or_name: &str) -> Option<&mut FakeContainer> {
        let id = self.names.get(id_or_name).cloned();
        self.containers.get_mut(&id.unwrap_or_else(|| ContainerId::new(id_or_name)))
    }

    /// Lists the containers that have bargee's labels.
    pub fn list(&self) -> Vec<Listed> {
        self.all().filter_map(FakeContainer::listed).collect()
    }

    /// Removes the pending events and returns those of containers with bargee's labels.
    pub fn take_events(&mut self) -> Vec<ContainerEvent> {
        std::mem::take(&mut self.events)
    }

    // --- API calls -----------------------------------------------------------------------------

    /// Creates a workload's container, and its network if that is missing.
    ///
    /// # Errors
    /// `NoImage` or `NameTaken`.
    pub fn create(&mut self, new: &NewContainer) -> Result<ContainerId, Fault> {
        let spec = &new.declared.spec;
        let image = spec.image.as_str();
        if !self.images.contains(image) {
            return Err(Fault::new(FaultKind::NoImage, "create container", image, "no such image"));
        }
        let tags = Tags::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.network.as_ref().map(|network| network.name.clone());
        self.networks.extend(network.clone());
        let id = self.add(new.name.as_str(), tags, image.into(), network)?;
        if let Some(container) = self.containers.get_mut(&id) {
            container.health = spec.check().map(|_| Health::Starting);
            container.agent_runs_check = !self.behavior.runs_health_checks;
            container.limits = spec.resources.clone();
            container.initial_limits = spec.resources.clone();
        }
        Ok(id)
    }

    /// Adds a container without checking its image or creating its network.
    ///
    /// # Errors
    /// `NameTaken`.
    pub fn add(
        &mut self,
        name: &str,
        tags: Option<Tags>,
        image: Arc<str>,
        network: Option<String>,
    ) -> Result<ContainerId, Fault> {
        if self.names.contains_key(name) {
            return Err(Fault::new(FaultKind::NameTaken, "create container", name, "in use"));
        }
        self.counter += 1;
        // Scrambled, because the ids of real engines do not sort by age.
        let id = format!("{:016x}", self.counter.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let id = ContainerId::new(id);
        let container = FakeContainer {
            id: id.clone(),
            name: name.to_owned(),
            tags,
            image,
            network,
            phase: Phase::Created,
            started_at_ns: 0,
            ended_at_ns: 0,
            exit_code: 0,
            pid: 0,
            runs: 0,
            health: None,
            agent_runs_check: false,
            limits: Resources::default(),
            initial_limits: Resources::default(),
            sandbox_stopped: false,
            process_lost: false,
        };
        self.names.insert(container.name.clone(), id.clone());
        self.containers.insert(id.clone(), container);
        Ok(id)
    }

    /// Starts a container at `wall_ns`, in Unix nanoseconds.
    ///
    /// # Errors
    /// `NoContainer`, `NoNetwork`, or `Conflict` if the container's state does not allow a start.
    pub fn start(&mut self, id: &str, wall_ns: u64) -> Result<StartOutcome, Fault> {
        self.counter += 1;
        let error = |kind, message| Err(Fault::new(kind, "start container", id, message));
        let Some(container) = self.containers.get_mut(&ContainerId::new(id)) else {
            return Err(no_container("start container", id));
        };
        let can_start = match container.phase {
            Phase::Running => return Ok(StartOutcome::AlreadyRunning),
            Phase::Created => !(self.behavior.runs_once && container.sandbox_stopped),
            Phase::Exited => !self.behavior.runs_once,
            _ => false,
        };
        if !can_start {
            return error(FaultKind::Conflict, "invalid container state");
        }
        if container.network.as_ref().is_some_and(|network| !self.networks.contains(network)) {
            return error(FaultKind::NoNetwork, "network not found");
        }
        container.phase = Phase::Running;
        // The offset keeps start times unique, since they identify a run.
        container.started_at_ns = wall_ns + self.counter % 1_000_000 + 1;
        container.ended_at_ns = 0;
        container.exit_code = 0;
        container.health = container.health.map(|_| Health::Starting);
        container.runs += 1;
        container.pid = 1_000 + u32::try_from(self.counter % 30_000).unwrap_or(0);
        self.emit(id, ContainerAction::Started);
        Ok(StartOutcome::Started)
    }

    /// Updates a container's resource limits. A limit set neither before nor after is unchanged.
    ///
    /// # Errors
    /// `NoContainer`.
    pub fn update_limits(&mut self, id: &str, update: &Relimit) -> Result<(), Fault> {
        let container = self.find_mut(id).ok_or_else(|| no_container("limit container", id))?;
        if update.touches(|limits| limits.memory_bytes) {
            container.limits.memory_bytes = update.to.memory_bytes;
        }
        if update.touches(|limits| limits.cpus_milli) {
            container.limits.cpus_milli = update.to.cpus_milli;
        }
        if update.touches(|limits| limits.cpuset.clone()) {
            container.limits.cpuset.clone_from(&update.to.cpuset);
        }
        self.emit(id, ContainerAction::Changed);
        Ok(())
    }

    /// Checks that a container can receive a signal. The caller decides how the process reacts.
    ///
    /// # Errors
    /// `NoContainer`, or `Conflict` if the container is not running.
    pub fn check_signal(&self, id: &str) -> Result<(), Fault> {
        let call = "signal container";
        match self.find(id).map(FakeContainer::is_live) {
            Some(true) => Ok(()),
            Some(false) => Err(Fault::new(FaultKind::Conflict, call, id, "not running")),
            None => Err(no_container(call, id)),
        }
    }

    /// Force-removes a container. Returns false if it does not exist.
    pub fn remove(&mut self, id_or_name: &str) -> bool {
        let Some(container) = self.find(id_or_name) else { return false };
        let id = container.id.clone();
        if container.is_live() {
            self.emit(id.as_str(), ContainerAction::Died);
        }
        self.emit(id.as_str(), ContainerAction::Removed);
        if let Some(container) = self.containers.remove(&id) {
            self.names.remove(&container.name);
        }
        true
    }

    /// Removes a network unless a running container uses it. Returns true if it was removed.
    pub fn remove_network(&mut self, name: &str) -> bool {
        let in_use = self.all().any(|c| c.is_live() && c.network.as_deref() == Some(name));
        !in_use && self.networks.remove(name)
    }

    // --- changes that the agent did not request ------------------------------------------------

    /// Ends a container's process at `wall_ns`. Returns false if there is no process.
    pub fn exit(&mut self, id: &str, code: i32, wall_ns: u64) -> bool {
        let resets_limits = self.behavior.resets_limits_on_exit;
        let Some(container) = self.find_mut(id).filter(|c| c.is_live()) else { return false };
        (container.phase, container.ended_at_ns) = (Phase::Exited, wall_ns);
        container.exit_code = code;
        container.pid = 0;
        if resets_limits {
            container.limits = container.initial_limits.clone();
        }
        self.emit(id, ContainerAction::Died);
        true
    }

    /// Ends a container's process together with its shim, so that the engine does not notice.
    pub fn lose_process(&mut self, id: &str) {
        if let Some(container) = self.find_mut(id) {
            container.process_lost = true;
        }
    }

    /// Gives a container that has not been started the health check of `other`.
    pub fn copy_health_check(&mut self, id: &str, other: &FakeContainer) {
        if let Some(container) = self.find_mut(id) {
            container.health = other.health.map(|_| Health::Starting);
            container.agent_runs_check = other.agent_runs_check;
        }
    }

    /// Sets the health of a running container that has a health check.
    pub fn set_health(&mut self, id: &str, health: Health) {
        let Some(container) = self.find_mut(id).filter(|c| c.phase == Phase::Running) else {
            return;
        };
        if container.health.is_some_and(|before| before != health) {
            container.health = Some(health);
            if !container.agent_runs_check {
                self.emit(id, ContainerAction::Changed);
            }
        }
    }

    /// Records a start that failed because the container's command does not exist.
    pub fn fail_start(&mut self, id: &str) {
        let runs_once = self.behavior.runs_once;
        if let Some(container) =
            self.find_mut(id).filter(|c| runs_once && c.phase == Phase::Created)
        {
            container.phase = Phase::Exited;
            container.exit_code = 128;
        }
    }

    /// Leaves the empty sandbox of a create that failed halfway.
    pub fn add_empty_sandbox(&mut self, new: &NewContainer) {
        let tags = Tags::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.network.as_ref().map(|network| network.name.clone());
        if let Ok(id) = self.add(new.name.as_str(), tags, "".into(), network)
            && let Some(container) = self.containers.get_mut(&id)
        {
            container.phase = Phase::Dead;
        }
    }

    /// Pauses a running container, or unpauses a paused one.
    pub fn set_paused(&mut self, id: &str, paused: bool) {
        let (from, to) = match paused {
            true => (Phase::Running, Phase::Paused),
            false => (Phase::Paused, Phase::Running),
        };
        let Some(container) = self.find_mut(id).filter(|c| c.phase == from) else { return };
        container.phase = to;
        self.emit(id, ContainerAction::Changed);
    }

    /// Marks a running container as `stopping`, on engines that report this state.
    pub fn begin_stop(&mut self, id: &str) {
        if self.behavior.reports_stopping
            && let Some(container) = self.find_mut(id).filter(|c| c.phase == Phase::Running)
        {
            container.phase = Phase::Stopping;
        }
    }

    /// Ends every process and sandbox, as a reboot does. Emits no events and drops pending ones.
    pub fn exit_all(&mut self, code: i32, wall_ns: u64) {
        for container in self.containers.values_mut() {
            container.sandbox_stopped = true;
            if self.behavior.resets_limits_on_exit {
                container.limits = container.initial_limits.clone();
            }
            if container.phase.is_live() {
                container.process_lost = false;
                (container.phase, container.ended_at_ns) = (Phase::Exited, wall_ns);
                container.exit_code = code;
                container.pid = 0;
            }
        }
        self.events.clear();
    }

    fn emit(&mut self, id_or_name: &str, action: ContainerAction) {
        let Some(container) = self.find(id_or_name) else { return };
        let Some(tags) = &container.tags else { return };
        let event = ContainerEvent { id: container.id.clone(), uid: tags.uid.clone(), action };
        self.events.push(event);
    }
}

fn no_container(call: &'static str, id: &str) -> Fault {
    Fault::new(FaultKind::NoContainer, call, id, "no such container")
}
