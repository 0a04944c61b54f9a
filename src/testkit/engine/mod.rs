//! An in-memory model of a container engine: containers, networks, images and events.
//!
//! The model decides state transitions and their errors. It has no clock, thread or socket: the
//! caller passes the time, ends processes with [`FakeEngine::exit`] and collects events with
//! [`FakeEngine::take_events`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::ids::{ContainerId, Uid};
use crate::domain::protocol::{ContainerAction, ContainerEvent, NewContainer};
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::{
    ContainerState, ContainerSummary, EngineError, EngineErrorKind, Health, OwnerLabels,
};

mod behavior;
mod container;

pub use behavior::EngineBehavior;
pub use container::FakeContainer;

/// The result of a successful request to start a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartOutcome {
    /// The container was not running and has been started.
    Started,
    /// The container was already running, and nothing changed.
    AlreadyRunning,
}

/// The state of a fake container engine.
#[derive(Clone, Debug)]
pub struct FakeEngine {
    /// The behavior of the real engine that the fake engine imitates.
    pub behavior: EngineBehavior,
    /// The fake engine's containers by id. Tests may edit them to set up states that no API call
    /// produces.
    pub containers: BTreeMap<ContainerId, FakeContainer>,
    /// Names of the networks that exist.
    pub networks: BTreeSet<String>,
    /// References of the images that are present.
    pub images: BTreeSet<Arc<str>>,
    /// Container events that have not been collected yet, each with the workload UID from its
    /// container's labels.
    events: Vec<(ContainerId, Option<Uid>, ContainerAction)>,
    /// Counts container creations and starts, to derive unique ids, pids and start times.
    counter: u64,
}

impl Default for FakeEngine {
    fn default() -> Self {
        Self::new(EngineBehavior::DOCKER)
    }
}

impl FakeEngine {
    /// Creates an engine without containers, networks or images.
    pub fn new(behavior: EngineBehavior) -> Self {
        Self {
            behavior,
            containers: BTreeMap::new(),
            networks: BTreeSet::new(),
            images: BTreeSet::new(),
            events: Vec::new(),
            counter: 0,
        }
    }

    /// Returns a fake engine as if its data directory were on another disk: same images, no
    /// containers, and different container ids.
    pub fn on_other_disk(&self) -> Self {
        let images = self.images.clone();
        Self { images, counter: self.counter + (1 << 40), ..Self::new(self.behavior) }
    }

    /// Returns all containers, ordered by id.
    pub fn all(&self) -> impl Iterator<Item = &FakeContainer> {
        self.containers.values()
    }

    /// Finds a container by id or name.
    pub fn find(&self, id_or_name: &str) -> Option<&FakeContainer> {
        let by_id = self.containers.get(&ContainerId::new(id_or_name));
        by_id.or_else(|| self.all().find(|container| container.name == id_or_name))
    }

    /// Finds a container by id or name, so that a test can edit it directly without emitting an
    /// event.
    pub fn find_mut(&mut self, id_or_name: &str) -> Option<&mut FakeContainer> {
        let id = self.find(id_or_name)?.id.clone();
        self.containers.get_mut(&id)
    }

    /// Lists the containers that have bargee's labels.
    pub fn list(&self) -> Vec<ContainerSummary> {
        self.all().filter_map(FakeContainer::summary).collect()
    }

    /// Removes the pending events and returns those of containers with bargee's labels.
    pub fn take_events(&mut self) -> Vec<ContainerEvent> {
        let events = self.events.drain(..);
        events
            .filter_map(|(id, uid, action)| Some(ContainerEvent { id, uid: uid?, action }))
            .collect()
    }

    /// Removes and returns the pending events of all containers, including those that bargee did
    /// not create.
    pub fn take_unfiltered_events(&mut self) -> Vec<(ContainerId, ContainerAction)> {
        self.events.drain(..).map(|(id, _, action)| (id, action)).collect()
    }

    /// Creates a workload's container, and its network if that is missing. Fails with
    /// `ImageNotFound` or `NameConflict`.
    pub fn create(&mut self, new: &NewContainer) -> Result<ContainerId, EngineError> {
        let spec = &new.manifest.spec;
        let image = spec.image.as_str();
        self.check_image(image)?;
        let tags = OwnerLabels::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.networks.first().map(|network| network.name.clone());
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

    /// Adds a container without checking its image or creating its network. Fails with
    /// `NameConflict` if the name is in use.
    pub fn add(
        &mut self,
        name: &str,
        tags: Option<OwnerLabels>,
        image: Arc<str>,
        network: Option<String>,
    ) -> Result<ContainerId, EngineError> {
        if self.all().any(|container| container.name == name) {
            return Err(EngineError::new(
                EngineErrorKind::NameConflict,
                "create container",
                name,
                "in use",
            ));
        }
        self.counter += 1;
        // Scramble the container id, because the ids of real engines do not sort by age.
        let id = format!("{:016x}", self.counter.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let id = ContainerId::new(id.repeat(self.behavior.id_digits / id.len()));
        let container = FakeContainer::new(id.clone(), name, tags, image);
        self.containers.insert(id.clone(), FakeContainer { network, ..container });
        Ok(id)
    }

    /// Returns what [`Self::start`] would return, without changing anything.
    ///
    /// # Errors
    /// `ContainerNotFound`, `NetworkNotFound`, or `Conflict` if the container's state does not
    /// allow a start.
    pub fn check_start(&self, id: &str) -> Result<StartOutcome, EngineError> {
        let error =
            |kind, message: &str| Err(EngineError::new(kind, "start container", id, message));
        let container = self.find(id).ok_or_else(|| no_container("start container", id))?;
        let can_start = match container.state {
            ContainerState::Running => return Ok(StartOutcome::AlreadyRunning),
            ContainerState::Created => {
                !(self.behavior.recreate_on_restart && container.sandbox_stopped)
            }
            ContainerState::Exited => !self.behavior.recreate_on_restart,
            _ => false,
        };
        if !can_start {
            return error(EngineErrorKind::Conflict, "invalid container state");
        }
        match container.network.as_ref().filter(|network| !self.networks.contains(*network)) {
            Some(network) => {
                error(EngineErrorKind::NetworkNotFound, &format!("network {network} not found"))
            }
            None => Ok(StartOutcome::Started),
        }
    }

    /// Starts a container at `wall_ns`, in Unix nanoseconds.
    ///
    /// # Errors
    /// See [`Self::check_start`].
    pub fn start(&mut self, id: &str, wall_ns: u64) -> Result<StartOutcome, EngineError> {
        self.counter += 1;
        let counter = self.counter;
        if self.check_start(id)? == StartOutcome::AlreadyRunning {
            return Ok(StartOutcome::AlreadyRunning);
        }
        let container = self.find_mut(id).expect("check_start found the container");
        container.state = ContainerState::Running;
        // Add a small offset so that each start of a container has a unique time, because the agent
        // tells starts apart by their times.
        container.started_at_ns = wall_ns + counter % 1_000_000 + 1;
        container.exit_code = 0;
        container.health = container.health.map(|_| Health::Starting);
        container.runs += 1;
        container.last_pid = 1_000 + u32::try_from(counter % 30_000).unwrap_or(0);
        self.emit(id, ContainerAction::Started);
        Ok(StartOutcome::Started)
    }

    /// Updates a container's resource limits. A limit that is set neither before nor after the
    /// update is left unchanged. Fails with `ContainerNotFound` if the container does not exist.
    pub fn update_limits(&mut self, id: &str, update: &ResourceUpdate) -> Result<(), EngineError> {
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
    /// `ContainerNotFound`, or `Conflict` if the container is not running.
    pub fn check_signal(&self, id: &str) -> Result<(), EngineError> {
        let call = "signal container";
        match self.find(id).map(FakeContainer::is_live) {
            Some(true) => Ok(()),
            Some(false) => {
                Err(EngineError::new(EngineErrorKind::Conflict, call, id, "not running"))
            }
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
        self.containers.remove(&id);
        true
    }

    /// Creates a network. Fails with `NameConflict` if it already exists.
    pub fn create_network(&mut self, name: &str) -> Result<(), EngineError> {
        let taken = || {
            EngineError::new(
                EngineErrorKind::NameConflict,
                "create network",
                name,
                "already exists",
            )
        };
        self.networks.insert(name.to_owned()).then_some(()).ok_or_else(taken)
    }

    /// Removes a network. Stopped containers do not prevent that, and then fail to start.
    ///
    /// # Errors
    /// `NetworkNotFound`, or `Conflict` if a running container uses the network.
    pub fn remove_network(&mut self, name: &str) -> Result<(), EngineError> {
        let error = |kind, message: &str| EngineError::new(kind, "remove network", name, message);
        if self.all().any(|c| c.is_live() && c.network.as_deref() == Some(name)) {
            return Err(error(EngineErrorKind::Conflict, "network has active endpoints"));
        }
        let missing =
            || error(EngineErrorKind::NetworkNotFound, &format!("network {name} not found"));
        self.networks.remove(name).then_some(()).ok_or_else(missing)
    }

    /// Checks that an image is present, and fails with `ImageNotFound` otherwise.
    pub fn check_image(&self, image: &str) -> Result<(), EngineError> {
        let missing = || {
            EngineError::new(EngineErrorKind::ImageNotFound, "find image", image, "no such image")
        };
        self.images.contains(image).then_some(()).ok_or_else(missing)
    }

    /// Removes an image.
    ///
    /// # Errors
    /// `ImageNotFound`, or `Conflict` if a container was created from the image.
    pub fn remove_image(&mut self, image: &str) -> Result<(), EngineError> {
        self.check_image(image)?;
        if self.all().any(|container| &*container.image == image) {
            return Err(EngineError::new(
                EngineErrorKind::Conflict,
                "remove image",
                image,
                "image is in use",
            ));
        }
        self.images.remove(image);
        Ok(())
    }

    /// Ends a container's process at `wall_ns`. Returns false if there is no process.
    pub fn exit(&mut self, id: &str, code: i32, wall_ns: u64) -> bool {
        let resets_limits = self.behavior.resets_limits_on_exit;
        let Some(container) = self.find_mut(id).filter(|c| c.is_live()) else { return false };
        (container.state, container.ended_at_ns) = (ContainerState::Exited, wall_ns);
        container.exit_code = code;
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

    /// Copies the health check of container `other` to container `id`, which must not have been
    /// started yet.
    pub fn copy_health_check(&mut self, id: &str, other: &FakeContainer) {
        if let Some(container) = self.find_mut(id) {
            container.health = other.health.map(|_| Health::Starting);
            container.agent_runs_check = other.agent_runs_check;
        }
    }

    /// Sets the health of a running container that has a health check.
    pub fn set_health(&mut self, id: &str, health: Health) {
        let Some(container) = self.find_mut(id).filter(|c| c.state == ContainerState::Running)
        else {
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
        let recreate_on_restart = self.behavior.recreate_on_restart;
        let Some(container) = self.find_mut(id) else { return };
        match container.state {
            ContainerState::Created if recreate_on_restart => {
                (container.state, container.exit_code) = (ContainerState::Exited, 128)
            }
            ContainerState::Created | ContainerState::Exited if !recreate_on_restart => {
                container.exit_code = 127
            }
            _ => {}
        }
    }

    /// Simulates a CRI container creation that failed halfway and left a pod sandbox without a
    /// container.
    pub fn add_empty_sandbox(&mut self, new: &NewContainer) {
        let tags = OwnerLabels::read(|label| new.labels.get(label).map(String::as_str));
        let network = new.networks.first().map(|network| network.name.clone());
        if let Ok(id) = self.add(new.name.as_str(), tags, "".into(), network)
            && let Some(container) = self.containers.get_mut(&id)
        {
            container.state = ContainerState::Dead;
        }
    }

    /// Pauses a running container, or unpauses a paused one.
    pub fn set_paused(&mut self, id: &str, paused: bool) {
        let (from, to) = match paused {
            true => (ContainerState::Running, ContainerState::Paused),
            false => (ContainerState::Paused, ContainerState::Running),
        };
        let Some(container) = self.find_mut(id).filter(|c| c.state == from) else { return };
        container.state = to;
        self.emit(id, ContainerAction::Changed);
    }

    /// Marks a running container as `stopping`, on engines that report this state.
    pub fn begin_stop(&mut self, id: &str) {
        if self.behavior.reports_stopping
            && let Some(container) =
                self.find_mut(id).filter(|c| c.state == ContainerState::Running)
        {
            container.state = ContainerState::Stopping;
        }
    }

    /// Stops every container and pod sandbox, as a reboot does. Emits no events and drops pending
    /// ones.
    pub fn exit_all(&mut self, code: i32, wall_ns: u64) {
        for container in self.containers.values_mut() {
            container.sandbox_stopped = true;
            if self.behavior.resets_limits_on_exit {
                container.limits = container.initial_limits.clone();
            }
            if container.state.is_live() {
                container.process_lost = false;
                (container.state, container.ended_at_ns) = (ContainerState::Exited, wall_ns);
                container.exit_code = code;
            }
        }
        self.events.clear();
    }

    fn emit(&mut self, id_or_name: &str, action: ContainerAction) {
        let Some(container) = self.find(id_or_name) else { return };
        let uid = container.labels.as_ref().map(|tags| tags.uid.clone());
        self.events.push((container.id.clone(), uid, action));
    }
}

fn no_container(call: &'static str, id: &str) -> EngineError {
    EngineError::new(EngineErrorKind::ContainerNotFound, call, id, "no such container")
}
