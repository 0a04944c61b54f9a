//! Adapts [`FakeEngine`] to the reconciler's operations. Calls complete immediately, unless a test
//! injects a fault or a delay. The engine's state survives agent crashes.

use std::collections::btree_map::ValuesMut;
use std::collections::{BTreeMap, VecDeque};

use super::data::Data;
use super::faults::{DeferredOperation, FaultPoint, ScheduledCompletion};
use crate::domain::ids::{ContainerId, EngineId};
use crate::domain::protocol::{
    ContainerEvent, Event, NewContainer, OperationKind, OperationResult, SnapshotStep,
};
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::inventory::EngineObject;
use crate::domain::runtime::{
    ContainerDetails, ContainerState, ContainerSummary, EngineError, EngineErrorKind, OwnerLabels,
    PublishedPort,
};
use crate::domain::spec::{Port, WorkloadManifest};
use crate::domain::time::Millis;
use crate::testkit::{FakeContainer, FakeEngine, StartOutcome};

/// The contents of an engine's data root: its containers and its engine ID.
pub type DataRoot = (BTreeMap<ContainerId, FakeContainer>, Option<EngineId>);

/// A fake container engine, plus the faults and delays that a test injects into its calls.
#[derive(Debug, Default)]
pub struct Engine {
    pub model: FakeEngine,
    /// How far the simulated wall clock is ahead of the time since boot, in milliseconds.
    pub clock_ahead: i64,
    /// The ID that the engine reports, or `None` if it reports none.
    pub identity: Option<EngineId>,
    /// True if the engine keeps its ID in its data root.
    pub is_id_in_data_root: bool,
    /// The volumes, networks and images that a search finds.
    pub objects: Vec<EngineObject>,
    /// A second set of containers and a second engine ID, which [`Self::swap_data_roots`] swaps in.
    pub other_data_root: DataRoot,
    /// A log of every call that reached the engine, such as `"create image:1"` or `"SIGTERM"`.
    pub calls: Vec<String>,
    /// Errors that a test has queued for each kind of engine call. Each matching call consumes one.
    pub faults: BTreeMap<FaultPoint, VecDeque<EngineErrorKind>>,
    /// True if injected errors are about a port, address or device of the host.
    pub faults_are_host_faults: bool,
    /// Images that are not present on the device and must be pulled first.
    pub missing_images: Vec<String>,
    /// The image ID that each tag names on the device, if a test cares.
    pub tags: BTreeMap<String, String>,
    /// The image ID that each tag names in its registry, if a test cares.
    pub published: BTreeMap<String, String>,
    /// Images for which creating a container fails with `InvalidSpec`.
    pub rejected_images: Vec<String>,
    /// Images whose process exits with code 1 before the start call returns.
    pub crashing_images: Vec<String>,
    /// Images whose process exits by itself, mapped to the run time in milliseconds and the exit
    /// code.
    pub exiting_images: BTreeMap<String, (u64, i32)>,
    /// Scheduled exits of container processes: the exit time in milliseconds, the container's ID,
    /// and its start time in nanoseconds, which distinguishes the process from one started later.
    scheduled_exits: Vec<(u64, ContainerId, u64)>,
    pub host: Host,
    pub data: Data,
    pub quirks: Quirks,
    /// Containers whose removal fails with "device busy".
    pub unremovable: Vec<ContainerId>,
    /// Names of workloads whose processes ignore every signal except SIGKILL.
    pub ignores_sigterm: Vec<&'static str>,
    /// If true, the engine is down: list calls get no response and other operations fail with
    /// `Unreachable`.
    pub is_unreachable: bool,
    /// Container events that have not been delivered to the reconciler yet.
    pub pending_events: Vec<ContainerEvent>,
    /// Operations that the engine has accepted but not executed yet.
    pub deferred: Vec<DeferredOperation>,
    /// Results of delayed engine operations that have not been delivered to the reconciler yet.
    pub deferred_results: Vec<Event>,
}

/// The ports and paths of the device that the fake engine runs on.
#[derive(Debug, Default)]
pub struct Host {
    /// Published ports that inspect reports for every running container.
    pub published_ports: Vec<PublishedPort>,
    /// Host ports that are already in use, so the fake engine reports a conflict if a container
    /// publishes them.
    pub taken_ports: Vec<u16>,
    /// Host paths that do not exist, so mounting them fails.
    pub missing_paths: Vec<&'static str>,
    /// The ports that each container publishes while it runs.
    pub container_ports: BTreeMap<ContainerId, Vec<Port>>,
}

/// Ways in which the fake engine misbehaves without returning an error.
#[derive(Debug, Default)]
pub struct Quirks {
    /// If true, every container disappears immediately after it is created.
    pub loses_created_containers: bool,
    /// If true, start calls succeed without starting the container.
    pub ignores_starts: bool,
    /// If true, the container list comes back empty even though containers exist.
    pub returns_empty_list: bool,
    /// If true, the container list omits the health status.
    pub list_without_health: bool,
    /// If true, starting a container emits no event on the event stream.
    pub drops_start_events: bool,
}

impl Engine {
    /// Returns the engine with its call log and injected faults cleared. Containers, the clock
    /// offset, pending work, unremovable containers and unreachability are kept.
    pub fn without_faults(self) -> Self {
        let Self {
            model,
            clock_ahead,
            identity,
            is_id_in_data_root,
            objects,
            other_data_root,
            unremovable,
            is_unreachable,
            deferred,
            scheduled_exits,
            ..
        } = self;
        Self {
            model,
            clock_ahead,
            identity,
            is_id_in_data_root,
            objects,
            other_data_root,
            unremovable,
            is_unreachable,
            deferred,
            scheduled_exits,
            ..Self::default()
        }
    }

    /// Swaps the engine's containers and ID with those of the second data root, as if another disk
    /// had been mounted.
    pub fn swap_data_roots(&mut self) {
        std::mem::swap(&mut self.model.containers, &mut self.other_data_root.0);
        std::mem::swap(&mut self.identity, &mut self.other_data_root.1);
    }

    /// Returns the wall-clock time in milliseconds for the boot-clock time `now`.
    pub fn wall_ms(&self, now: u64) -> u64 {
        now.saturating_add_signed(self.clock_ahead)
    }

    pub fn wall_ns(&self, now: u64) -> u64 {
        self.wall_ms(now) * 1_000_000
    }

    /// Takes the next error that a test has queued for the engine call or fault `point`, if there
    /// is one.
    pub fn take_fault(&mut self, point: FaultPoint) -> Option<EngineError> {
        let kind = self.faults.get_mut(&point)?.pop_front()?;
        // A rejected start carries exit code 127 ("command not found"), because the engine learns
        // that the command is missing when it tries to run it.
        let exit_code = if (point, kind) == (FaultPoint::Start, EngineErrorKind::InvalidSpec) {
            127
        } else {
            0
        };
        Some(EngineError {
            exit_code,
            is_host_fault: self.faults_are_host_faults,
            ..EngineError::new(kind, point.name(), "x", format!("{kind:?}"))
        })
    }

    /// Fails with the next error that a test has queued for the engine call `point`, if there is
    /// one.
    fn fail_if_injected(&mut self, point: FaultPoint) -> Result<(), EngineError> {
        self.take_fault(point).map_or(Ok(()), Err)
    }

    pub fn fail_next(&mut self, point: FaultPoint, kinds: &[EngineErrorKind]) {
        self.faults.entry(point).or_default().extend(kinds);
    }

    pub fn list(&mut self, now: u64) -> Result<Vec<ContainerSummary>, EngineError> {
        self.calls.push("list".to_owned());
        let mut result = match self.take_fault(FaultPoint::List) {
            Some(error) => Err(error),
            None if self.quirks.returns_empty_list => Ok(Vec::new()),
            None => Ok(self.model.list()),
        };
        for listed in result.iter_mut().flatten() {
            let started_at_ms = self.model.containers[&listed.id].started_at_ns / 1_000_000;
            listed.max_uptime = Some(Millis(self.wall_ms(now).saturating_sub(started_at_ms)));
        }
        if self.quirks.list_without_health {
            result.iter_mut().flatten().for_each(|listed| listed.health = None);
        }
        self.run_deferred(ScheduledCompletion::NextList, now);
        result
    }

    pub fn pull(&mut self, image: &str) -> Result<(), EngineError> {
        self.calls.push(format!("pull {image}"));
        let result = self.fail_if_injected(FaultPoint::Pull);
        if result.is_ok() {
            self.missing_images.retain(|missing| missing != image);
            self.tags.extend(self.published.get(image).map(|id| (image.to_owned(), id.clone())));
        }
        result
    }

    pub fn execute(
        &mut self,
        op: &OperationKind,
        now: u64,
    ) -> Result<OperationResult, EngineError> {
        match op {
            OperationKind::Inspect(name) => self.inspect(name.as_str(), now),
            OperationKind::FindObjects(all) => {
                Ok(OperationResult::ObjectsFound(all.iter().all(|it| self.objects.contains(it))))
            }
            OperationKind::CheckPaths(manifest) => {
                self.calls.push("check".to_owned());
                self.check_paths(manifest)?;
                self.fail_if_injected(FaultPoint::Check).map(|()| OperationResult::HostPathsOk)
            }
            OperationKind::Preflight(manifest, ports, _) => self.check_update(manifest, ports),
            OperationKind::FindRepoDigest(.., swap) => {
                let is_needed = self.missing_images.contains(&swap.needed);
                Ok(OperationResult::RepoDigest(is_needed.then(|| format!("{}@d", swap.repository))))
            }
            OperationKind::EvictImage(swap) => {
                if self.missing_images.contains(&swap.needed) {
                    self.calls.push(format!("evict {}", swap.unneeded));
                    self.missing_images.push(swap.unneeded.clone());
                }
                Ok(OperationResult::Removed)
            }
            OperationKind::UndoUpdate(leftovers) => {
                self.calls.push("undo".to_owned());
                self.tags.extend(leftovers.tag.clone().map(|tag| (tag.image, tag.from)));
                Ok(OperationResult::Undone)
            }
            OperationKind::Snapshot(request) => {
                self.calls.push(format!("data {:?}", request.step));
                let is_live =
                    self.model.all().any(|it| it.is_live() && it.owner() == Some(&request.uid));
                assert!(request.step == SnapshotStep::Check || !is_live);
                self.fail_if_injected(FaultPoint::Snapshot)?;
                self.data.execute(request);
                Ok(OperationResult::SnapshotStepDone)
            }
            OperationKind::Create(new) => self.create(&new.build()),
            OperationKind::Start(id, manifest, limits) => {
                let resize_result = limits.as_ref().map(|limits| self.resize(id, limits));
                let resize_rejected =
                    matches!(&resize_result, Some(Err(fault)) if !fault.kind.is_result_unknown());
                if let Some(Err(error)) = resize_result
                    && !resize_rejected
                {
                    return Err(error);
                }
                match self.start(id, manifest.as_deref(), now)? {
                    OperationResult::Started(details) if resize_rejected => {
                        Ok(OperationResult::StartedWithOldResources(details))
                    }
                    outcome => Ok(outcome),
                }
            }
            OperationKind::Resize(id, limits) => self.resize(id, limits),
            OperationKind::Signal(id, signal) => {
                self.calls.push(signal.as_str().to_owned());
                self.fail_if_injected(FaultPoint::Signal)?;
                self.signal(id, signal.as_str(), now)
            }
            OperationKind::ReadOutput(id, _) => self.read_output(id),
            OperationKind::Remove(name) => self.remove(name.as_str()),
            OperationKind::RemoveVolumes(_, cleanup) => {
                self.calls.push(format!("delete volumes: {cleanup:?}"));
                Ok(OperationResult::VolumesRemoved)
            }
            OperationKind::RemoveNetwork(name) => {
                self.calls.push("remove network".to_owned());
                self.fail_if_injected(FaultPoint::RemoveNetwork)?;
                // The real engine client treats removing a missing network, or one that is in use,
                // as success.
                let _ = self.model.remove_network(name);
                Ok(OperationResult::NetworkRemoved)
            }
        }
    }

    fn resize(
        &mut self,
        id: &ContainerId,
        limits: &ResourceUpdate,
    ) -> Result<OperationResult, EngineError> {
        self.calls.push("limit".to_owned());
        let injected = self.fail_if_injected(FaultPoint::Resize);
        // A resize whose injected error leaves the outcome unknown, such as a timeout, still takes
        // effect, as if the engine died before responding.
        let result = match &injected {
            Err(error) if !error.kind.is_result_unknown() => Ok(()),
            _ => self.model.update_limits(id.as_str(), limits),
        };
        self.drop_events();
        injected.and(result).map(|()| OperationResult::Resized)
    }

    fn inspect(&mut self, name: &str, now: u64) -> Result<OperationResult, EngineError> {
        self.calls.push("inspect".to_owned());
        self.fail_if_injected(FaultPoint::Inspect)?;
        if let Some(container) = self.find(name) {
            let mut details = container.details();
            if details.state.is_live() {
                details.ports.clone_from(&self.host.published_ports);
            }
            return Ok(OperationResult::Found(Box::new(details)));
        }
        self.run_deferred(ScheduledCompletion::NextNotFound, now);
        Ok(OperationResult::NotFound)
    }

    fn create(&mut self, new: &NewContainer) -> Result<OperationResult, EngineError> {
        let image = &new.manifest.spec.image;
        self.calls.push(format!("create {image}"));
        self.check_paths(&new.manifest)?;
        self.check_ports(&new.ports_to_check)?;
        self.fail_if_injected(FaultPoint::Create)?;
        self.check_image(image)?;
        if self.rejected_images.contains(image) {
            return Err(EngineError::new(
                EngineErrorKind::InvalidSpec,
                "create",
                image.clone(),
                "bad parameter",
            ));
        }
        let name = new.name.as_str();
        if self.is_reserved(name) {
            return Err(EngineError::new(EngineErrorKind::NameConflict, "create", name, "in use"));
        }
        let uid = new.labels.get("bargee.uid").map(String::as_str);
        let occupies_ports = |other: &FakeContainer| {
            let same_workload = Some(other.labels().uid.as_str()) == uid;
            same_workload && !self.unremovable.contains(&other.id)
        };
        let is_name_free = self.model.find(name).is_none();
        if self.model.behavior.recreate_on_restart
            && is_name_free
            && self.model.all().any(occupies_ports)
        {
            return Err(EngineError::new(
                EngineErrorKind::Transient,
                "create",
                name,
                "port in use",
            ));
        }
        let id = self.model.create(new)?;
        let image_id =
            new.image_id.as_ref().map(ToString::to_string).or(self.tags.get(image).cloned());
        self.find_mut(id.as_str()).image_id = image_id.unwrap_or_default();
        self.host.container_ports.insert(id.clone(), new.manifest.spec.ports.clone());
        if self.quirks.loses_created_containers {
            self.model.containers.remove(&id);
        }
        Ok(OperationResult::Created(id))
    }

    fn check_update(
        &mut self,
        manifest: &WorkloadManifest,
        ports: &[Port],
    ) -> Result<OperationResult, EngineError> {
        let image = &manifest.spec.image;
        self.calls.push(format!("check {image}"));
        self.check_paths(manifest)?;
        self.check_ports(ports)?;
        self.fail_if_injected(FaultPoint::Check)?;
        self.check_image(image).map(|()| OperationResult::PreflightOk)
    }

    /// Returns an error if `image` is not on the fake engine. Every image is present unless a test
    /// lists it in `missing_images`.
    fn check_image(&mut self, image: &str) -> Result<(), EngineError> {
        match self.missing_images.iter().any(|missing| missing == image) {
            true => self.model.images.remove(image),
            false => self.model.images.insert(image.into()),
        };
        self.model.check_image(image)
    }

    fn check_ports(&self, ports: &[Port]) -> Result<(), EngineError> {
        let mut numbers = ports.iter().filter_map(|port| port.host_port);
        let published = || ports.iter().find(|port| self.is_published(port, None))?.host_port;
        match numbers.find(|port| self.host.taken_ports.contains(port)).or_else(published) {
            Some(port) => Err(EngineError::new(
                EngineErrorKind::Transient,
                "check port",
                port.to_string(),
                "taken",
            )),
            None => Ok(()),
        }
    }

    /// Returns true if a running container publishes `port`, other than those of the workload that
    /// owns the container `except`.
    fn is_published(&self, port: &Port, except: Option<&ContainerId>) -> bool {
        let owner = except.and_then(|id| self.find(id.as_str())).map(|own| &own.labels().uid);
        let others =
            self.model.all().filter(|other| self.host.container_ports.contains_key(&other.id));
        let others = others.filter(|other| Some(&other.labels().uid) != owner);
        let running = others.filter(|other| other.state == ContainerState::Running);
        port.overlaps_any(
            running.filter_map(|other| self.host.container_ports.get(&other.id)).flatten(),
        )
    }

    fn is_reserved(&self, name: &str) -> bool {
        let reserved = |deferred: &DeferredOperation| match &deferred.op {
            OperationKind::Create(new) => deferred.reserves_name && new.name.as_str() == name,
            _ => false,
        };
        self.deferred.iter().any(reserved)
    }

    fn start(
        &mut self,
        id: &ContainerId,
        manifest: Option<&WorkloadManifest>,
        now: u64,
    ) -> Result<OperationResult, EngineError> {
        self.calls.push("start".to_owned());
        manifest.map_or(Ok(()), |manifest| self.check_paths(manifest))?;
        self.fail_if_injected(FaultPoint::Start)?;
        let (name, wall_ns) = (id.as_str(), self.wall_ns(now));
        let mut ports = self.host.container_ports.get(id).into_iter().flatten();
        if ports.any(|port| self.is_published(port, Some(id))) {
            self.calls.push("port conflict".to_owned());
            return Err(EngineError::new(EngineErrorKind::Transient, "start", name, "port in use"));
        }
        if self.quirks.ignores_starts {
            self.model.check_start(name)?;
        }
        if self.quirks.ignores_starts
            || self.model.start(name, wall_ns)? == StartOutcome::AlreadyRunning
        {
            return Ok(OperationResult::Started(self.details(id)));
        }
        if self.quirks.drops_start_events {
            self.drop_events();
        }
        let container = self.find_mut(name);
        // Clear the container's exit time, so that it is unknown if a test later sets the state to
        // exited directly.
        container.ended_at_ns = 0;
        // Every fake container gets PID 1, so that tests can refer to its process without looking
        // it up.
        container.last_pid = 1;
        let (image, started_at_ns) = (container.image.to_string(), container.started_at_ns);
        let lifetime = self.exiting_images.get(&image);
        self.scheduled_exits.extend(lifetime.map(|(ms, _)| (now + ms, id.clone(), started_at_ns)));
        let running = self.details(id);
        self.data.on_start(&image);
        let crashes = self.crashing_images.contains(&image);
        if crashes || self.take_fault(FaultPoint::ExitAfterStart).is_some() {
            // Set the container's exit time earlier than its start time. Some engines record the
            // start time only when the start call returns, and a short-lived process has exited by
            // then.
            self.model.exit(name, i32::from(crashes), started_at_ns - 1_000_000);
        }
        self.publish_events();
        // With the `ExitAfterStart` fault, the container has already exited and its event is
        // queued, but the start result still reports it as running.
        Ok(OperationResult::Started(if crashes { self.details(id) } else { running }))
    }

    /// Delivers a signal to a fake container. Its process exits immediately, unless its workload is
    /// listed in `ignores_sigterm` or an `IgnoreSignal` fault is queued.
    fn signal(
        &mut self,
        id: &ContainerId,
        signal: &str,
        now: u64,
    ) -> Result<OperationResult, EngineError> {
        self.model.check_signal(id.as_str())?;
        let workload = self.find_mut(id.as_str()).labels().key.name.to_string();
        let exits = !self.ignores_sigterm.contains(&workload.as_str()) || signal == "SIGKILL";
        if exits && self.take_fault(FaultPoint::IgnoreSignal).is_none() {
            self.model.exit(id.as_str(), 143, self.wall_ns(now));
            self.publish_events();
        }
        Ok(OperationResult::Signaled)
    }

    fn read_output(&mut self, id: &ContainerId) -> Result<OperationResult, EngineError> {
        self.calls.push("read output".to_owned());
        self.fail_if_injected(FaultPoint::ReadOutput)?;
        match self.find(id.as_str()) {
            Some(container) => {
                Ok(OperationResult::Output(format!("output of {}", container.image)))
            }
            None => Err(EngineError::new(
                EngineErrorKind::ContainerNotFound,
                "read",
                id.as_str(),
                "gone",
            )),
        }
    }

    fn remove(&mut self, name: &str) -> Result<OperationResult, EngineError> {
        self.calls.push("remove".to_owned());
        self.fail_if_injected(FaultPoint::Remove)?;
        let id = self.find(name).map(|container| container.id.clone());
        if id.is_some_and(|id| self.unremovable.contains(&id)) {
            return Err(EngineError::new(
                EngineErrorKind::Transient,
                "remove",
                name,
                "device busy",
            ));
        }
        self.model.remove(name);
        self.drop_events();
        Ok(OperationResult::Removed)
    }

    fn check_paths(&self, manifest: &WorkloadManifest) -> Result<(), EngineError> {
        let mut paths = manifest.spec.host_paths().map(|(path, _)| path);
        match paths.find(|path| self.host.missing_paths.contains(path)) {
            Some(path) => {
                Err(EngineError::new(EngineErrorKind::HostPath, "mount", path, "it is not there"))
            }
            None => Ok(()),
        }
    }

    fn publish_events(&mut self) {
        self.pending_events.extend(self.model.take_events());
    }

    /// Drops the events that an engine call caused, so that the reconciler sees only its result.
    fn drop_events(&mut self) {
        self.model.take_events();
    }

    /// Drops the fake engine's undelivered events and results, because the agent that waited for
    /// them is gone. Operations that the engine has accepted but delayed still execute.
    pub fn disconnect_client(&mut self) {
        self.pending_events.clear();
        self.deferred_results.clear();
        self.deferred.iter_mut().for_each(|deferred| deferred.operation_id = None);
    }

    /// Discards all operations that the fake engine has accepted but not executed, as an engine
    /// crash does. Callers that still wait get a "connection reset" error.
    pub fn abort_deferred(&mut self) {
        let unreachable =
            || EngineError::new(EngineErrorKind::Unreachable, "call", "", "connection reset");
        let operation_ids = self.deferred.drain(..).filter_map(|deferred| deferred.operation_id);
        self.deferred_results.extend(
            operation_ids.map(|operation| Event::OperationDone(operation, Err(unreachable()))),
        );
    }

    /// Returns the earliest time, in milliseconds since boot, at which a delayed engine operation
    /// completes or a container exits by itself.
    pub fn next_deadline(&self) -> Option<u64> {
        let times = self.deferred.iter().filter_map(|deferred| match deferred.completion {
            ScheduledCompletion::At(at) => Some(at),
            ScheduledCompletion::NextList | ScheduledCompletion::NextNotFound => None,
        });
        times.chain(self.scheduled_exits.iter().map(|(at, ..)| *at)).min()
    }

    /// Ends the container processes whose scheduled exit time has been reached.
    pub fn run_scheduled_exits(&mut self, now: u64) {
        let wall_ns = self.wall_ns(now);
        for (_, id, started_at_ns) in self.scheduled_exits.extract_if(.., |(at, ..)| *at <= now) {
            let container = self.model.find(id.as_str());
            if let Some(container) = container.filter(|c| c.started_at_ns == started_at_ns) {
                let code = self.exiting_images.get(&*container.image).map_or(1, |(_, code)| *code);
                self.model.exit(id.as_str(), code, wall_ns);
            }
        }
        self.publish_events();
    }

    /// Executes the delayed engine operations that were waiting for `trigger`, and those whose
    /// completion time has been reached.
    pub fn run_deferred(&mut self, trigger: ScheduledCompletion, now: u64) {
        let is_due = |deferred: &DeferredOperation| match deferred.completion {
            ScheduledCompletion::At(at) => at <= now,
            other => other == trigger,
        };
        while let Some(n) = self.deferred.iter().position(is_due) {
            let deferred = self.deferred.remove(n);
            let calls = self.calls.len();
            let result = self.execute(&deferred.op, now);
            self.deferred_results.extend(
                deferred.operation_id.map(|operation| Event::OperationDone(operation, result)),
            );
            for call in &mut self.calls[calls..] {
                call.insert_str(0, "late ");
            }
        }
    }

    pub fn find(&self, id_or_name: &str) -> Option<&FakeContainer> {
        self.model.find(id_or_name)
    }

    pub fn find_mut(&mut self, id_or_name: &str) -> &mut FakeContainer {
        self.model.find_mut(id_or_name).unwrap()
    }

    pub fn all_mut(&mut self) -> ValuesMut<'_, ContainerId, FakeContainer> {
        self.model.containers.values_mut()
    }

    fn details(&self, id: &ContainerId) -> Box<ContainerDetails> {
        Box::new(self.model.containers[id].details())
    }

    /// Adds a container to the fake engine under `name`, without emitting an event.
    pub fn insert(&mut self, name: &str, container: FakeContainer) {
        let container = FakeContainer { name: name.to_owned(), ..container };
        let containers = &mut self.model.containers;
        containers.retain(|_, other| other.name != name);
        assert_eq!(containers.insert(container.id.clone(), container), None, "duplicate id");
    }

    /// Removes a container from the fake engine if it exists, without emitting an event.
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

    pub fn running_count(&self) -> usize {
        self.model.all().filter(|container| container.state == ContainerState::Running).count()
    }

    /// Returns two containers of the same workload, by UID or name, that are both running, if such
    /// a pair exists.
    pub fn live_duplicates(&self) -> Option<(&FakeContainer, &FakeContainer)> {
        let live: Vec<&FakeContainer> = self.model.all().filter(|m| m.state.is_live()).collect();
        let pairs =
            live.iter().enumerate().flat_map(|(n, a)| live[..n].iter().map(move |b| (*a, *b)));
        pairs
            .into_iter()
            .find(|(a, b)| a.labels().key == b.labels().key || a.labels().uid == b.labels().uid)
    }
}

/// Returns a container that the agent did not create, for [`Engine::insert`].
pub fn fake_container(id: &str, labels: OwnerLabels, phase: ContainerState) -> FakeContainer {
    let (name, started_at_ns) =
        (labels.container_name.to_string(), u64::from(phase == ContainerState::Running));
    let container = FakeContainer::new(ContainerId::new(id), &name, Some(labels), "image:1".into());
    FakeContainer { state: phase, started_at_ns, last_pid: 1, ..container }
}
