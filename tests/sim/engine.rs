//! The simulated engine: wraps a `FakeEngine` with call latency, injected faults and the behavior
//! of container processes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bargee::domain::ids::{ContainerId, Uid, WorkloadKey};
use bargee::domain::protocol::{Event, NewContainer, Operation, OperationKind, OperationResult};
use bargee::domain::record::WorkloadRecord;
use bargee::domain::runtime::inventory::EngineObject;
use bargee::domain::runtime::{EngineError, EngineErrorKind};
use bargee::domain::spec::{Port, RestartPolicy, WorkloadManifest};
use bargee::domain::status::ConditionType;
use bargee::limits;
use bargee::testkit::{EngineBehavior, FakeContainer, FakeEngine, StartOutcome};

use super::faults::{call_kind_of, without_resource_update};
use super::images::tag_of;
use super::mutation::Mutation;
use super::ports::port_in_use;
use super::world::{Call, ExitCause, SimEvent, World};
use crate::invariants::containers::is_ours;
use crate::script::{CallFault, CallKind};
use crate::workloads;

/// How long an engine that reports a `stopping` state waits before it kills the container, in
/// milliseconds.
const FORCED_STOP_MS: u64 = 60_000;

/// The interval, in milliseconds, at which the agent checks whether container processes still
/// exist.
const PID_CHECK_INTERVAL_MS: u64 = 70_000;

/// The time from a container's start to its first health check result, in milliseconds.
pub const FIRST_PROBE_MS: u64 = 1_500;

/// The simulated engine, with the true history of its containers for the invariant checkers.
pub struct Engine {
    pub model: FakeEngine,
    /// The engine's containers, networks and images on the data root directory that the simulation
    /// has currently swapped out.
    other_data_root: Option<FakeEngine>,
    pub on_other_data_root: bool,
    pub up: bool,
    /// The agent's event stream, if one is open.
    pub stream: Option<Stream>,
    /// The history of each container since its last start.
    pub runs: BTreeMap<ContainerId, Run>,
    /// The workload of each container that has ever run, including removed containers.
    pub owners: BTreeMap<ContainerId, Uid>,
    /// The manifest of each container that the agent has created, including removed containers.
    pub manifests: BTreeMap<ContainerId, Arc<WorkloadManifest>>,
    /// The workloads for which the agent has begun an update with the strategy `remove-first`.
    removes_first: BTreeSet<WorkloadKey>,
    /// The usage of the engine's disk, or `None` if the simulation script has not filled it.
    pub disk_used_percent: Option<u8>,
    /// The number of mutating calls that reached the engine.
    pub changes: u64,
    pub lists: u64,
    /// Containers that the simulated engine omitted from at least one container list, as an
    /// injected fault.
    pub omitted_from_list: BTreeSet<ContainerId>,
    /// Containers that could not be started because their network was gone.
    pub missing_network: BTreeSet<ContainerId>,
}

/// An open event stream from the engine to an agent.
#[derive(Debug)]
pub struct Stream {
    pub agent_id: u64,
    /// True if the engine's event stream stays open but delivers no events.
    pub silent: bool,
    /// The delivery time of the last event scheduled on the engine's event stream, which keeps
    /// events in order.
    pub last_delivery_at: u64,
}

/// One execution of a container, from start to exit. Times are in simulated milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Run {
    pub number: u32,
    pub started_at: u64,
    /// Since when the container has been running and, if it has a health check, healthy.
    pub healthy_since: Option<u64>,
    /// When the container last stopped being healthy, by failing its health check or exiting. This
    /// may be before its last start.
    pub healthy_until: Option<u64>,
    /// True if the container was started by an engine call whose result the agent was still waiting
    /// for. False for external starts, and for calls executed after the agent gave up on them.
    pub started_by_agent: bool,
    /// True if the container is known to be stable: it completed successfully as a job, or once
    /// stayed up long enough.
    pub stable: bool,
    /// True if the container was paused outside the agent since its last start. Paused time does
    /// not count toward the running time after which a container is considered stable.
    pub was_paused: bool,
    /// True if the agent last reported that the container's update can still be rolled back, and
    /// the container has a host port. Such a container may have to give the port back, however long
    /// it has run.
    pub may_return_port: bool,
    /// True if the run was last published as a release's new version, which is removed even if it
    /// is stable when the release fails, is superseded or is given up, also during its soak.
    pub may_fail_with_release: bool,
    /// When the agent first reported the container as running after its last start.
    pub published_at: Option<u64>,
    /// When the agent asked the engine to stop the container. Cleared if the agent reports the
    /// container as running again.
    pub stop_requested_at: Option<u64>,
    /// The cause, time and code of the container's exit, or `None` if it has not exited since its
    /// last start.
    pub exit: Option<(ExitCause, u64, i32)>,
    /// True if the container's process is gone but the agent cannot know that yet, because the
    /// engine still reports it as running.
    pub exit_undetected: bool,
}

impl Run {
    /// Returns true if, between its last start and its stop, the container was both healthy and
    /// reported as running by the agent for long enough to count as stable.
    pub fn was_observed_stable(&self, now: u64) -> bool {
        let end = self.stop_requested_at.or(self.exit.map(|(_, at, _)| at)).unwrap_or(now);
        let observed_since = self
            .published_at
            .zip(self.healthy_since)
            .map(|(published, healthy)| published.max(healthy));
        observed_since.is_some_and(|since| end.saturating_sub(since) >= limits::MIN_STABLE_MS)
    }

    /// Returns true if, since its last start, the container was healthy or reported as running by
    /// the agent for long enough to count as stable. The agent's report is enough because the agent
    /// may miss a failed health check that was brief or whose event was lost.
    fn may_have_been_stable(&self, now: u64) -> bool {
        let end = self.exit.filter(|_| !self.exit_undetected).map_or(now, |(_, at, _)| at);
        let since = [self.healthy_since, self.published_at].into_iter().flatten().min();
        since.is_some_and(|since| end.saturating_sub(since) >= limits::MIN_STABLE_MS)
    }

    /// Returns true if the agent may consider the container stable, because it once stayed up long
    /// enough or completed successfully.
    pub fn is_stable_at(&self, now: u64) -> bool {
        self.stable || self.may_have_been_stable(now)
    }
}

impl Engine {
    pub fn new(behavior: EngineBehavior) -> Self {
        let mut model = FakeEngine::new(behavior);
        model.images.extend(workloads::initial_images());
        Self {
            model,
            other_data_root: None,
            on_other_data_root: false,
            up: true,
            stream: None,
            runs: BTreeMap::new(),
            owners: BTreeMap::new(),
            manifests: BTreeMap::new(),
            removes_first: BTreeSet::new(),
            disk_used_percent: None,
            changes: 0,
            lists: 0,
            omitted_from_list: BTreeSet::new(),
            missing_network: BTreeSet::new(),
        }
    }

    /// Returns true if the agent may remove the stopped container, and later create it again from
    /// its manifest instead of restarting it.
    pub fn may_recreate(&self, id: &ContainerId) -> bool {
        self.model.behavior.recreate_on_restart
            || self.manifests.get(id).is_some_and(|manifest| {
                !manifest.spec.security_context.tmpfs.is_empty()
                    || self.removes_first.contains(&manifest.key)
            })
    }

    /// Returns true if the simulation has replaced the engine's data root directory at least once,
    /// as swapping a disk would.
    pub fn has_swapped_data_root(&self) -> bool {
        self.other_data_root.is_some()
    }
}

impl World {
    pub fn send_operation(&mut self, agent_id: u64, operation: Operation) {
        let Operation { id, kind: op, .. } = operation;
        let kind = call_kind_of(&op);
        self.check_sent_operation(id, &op);
        if !self.engine.up {
            let unreachable =
                EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
            return self.deliver_after(agent_id, 1, Event::OperationDone(id, Err(unreachable)));
        }
        let (fault, latency) = (self.faults.take_call_fault(kind, self.now), self.random_latency());
        let injected_error = |kind| EngineError::new(kind, "call", "x", "injected fault");
        let waiter = Some((agent_id, id));
        match fault {
            None => self
                .schedule_after(latency, SimEvent::Call(Call { op, waiter, error_override: None })),
            Some(CallFault::Delayed(ms)) => {
                self.schedule_after(ms, SimEvent::Call(Call { op, waiter, error_override: None }));
            }
            Some(CallFault::ResponseLost(kind)) => {
                self.schedule_after(
                    latency,
                    SimEvent::Call(Call { op, waiter, error_override: Some(kind) }),
                );
            }
            Some(CallFault::NotExecuted(kind)) => {
                if let OperationKind::Create(new) = &op {
                    self.maybe_leave_sandbox(&new.build());
                }
                if let (OperationKind::Start(target, ..), EngineErrorKind::NetworkNotFound) =
                    (&op, kind)
                {
                    self.engine.missing_network.insert(target.clone());
                }
                self.deliver_after(
                    agent_id,
                    latency,
                    Event::OperationDone(id, Err(injected_error(kind))),
                );
            }
            Some(CallFault::ExecutedLate(kind, ms)) => {
                self.deliver_after(
                    agent_id,
                    latency,
                    Event::OperationDone(id, Err(injected_error(kind))),
                );
                // The agent has already received an error for this engine call. Executing the call
                // late matters only if it changes the engine's state, so skip read-only calls.
                if !is_read_only(&op) {
                    let call = Call { op, waiter: None, error_override: None };
                    self.schedule_after(latency + ms, SimEvent::Call(call));
                }
            }
            Some(CallFault::Hangs) => {
                let ms = match kind {
                    CallKind::Inspect => limits::ENGINE_READ_MS,
                    _ => limits::ENGINE_WRITE_MS,
                };
                let timeout = injected_error(EngineErrorKind::Timeout);
                self.deliver_after(agent_id, ms, Event::OperationDone(id, Err(timeout)));
            }
        }
    }

    pub fn execute_call(&mut self, call: Call) {
        let Call { op, waiter, error_override } = call;
        let op = if waiter.is_some() { op } else { without_resource_update(op) };
        let awaited = waiter.is_some() && error_override.is_none();
        let result = self.execute_operation(&op, awaited);
        self.trace_line(|| {
            format!("engine: {} {}", super::report::op(&op), super::report::result(&result))
        });
        self.deliver_events();
        let Some((agent_id, id)) = waiter else { return };
        let result = match error_override {
            Some(kind) => Err(EngineError::new(kind, "call", "x", "the response was lost")),
            None => result,
        };
        let latency = self.random_latency();
        self.deliver_after(agent_id, latency, Event::OperationDone(id, result));
    }

    fn execute_operation(
        &mut self,
        op: &OperationKind,
        awaited: bool,
    ) -> Result<OperationResult, EngineError> {
        if !is_read_only(op) {
            self.engine.changes += 1;
        }
        match op {
            OperationKind::Inspect(target) => Ok(match self.engine.model.find(target.as_str()) {
                Some(container) => OperationResult::Found(Box::new(self.engine.details(container))),
                None => OperationResult::NotFound,
            }),
            OperationKind::CheckPaths(manifest) => {
                self.check_paths(manifest).map(|()| OperationResult::HostPathsOk)
            }
            OperationKind::FindRepoDigest(manifest, ports, swap) => {
                self.check_paths(manifest).and(self.engine.check_ports(ports))?;
                self.engine.removes_first.insert(manifest.key.clone());
                Ok(OperationResult::RepoDigest(self.find_removable(swap)))
            }
            OperationKind::EvictImage(swap) => {
                if let Some(image) = self.find_removable(swap) {
                    self.remove_image(&image);
                }
                Ok(OperationResult::Removed)
            }
            OperationKind::UndoUpdate(_) => Ok(OperationResult::Undone),
            OperationKind::Preflight(manifest, ports, _) => self.check_update(manifest, ports),
            OperationKind::Create(new) => self.create(&new.build()),
            OperationKind::Start(id, manifest, limits) => {
                let model = &mut self.engine.model;
                limits.iter().try_for_each(|limits| model.update_limits(id.as_str(), limits))?;
                self.start(id, manifest.as_deref(), awaited)
            }
            OperationKind::Resize(id, limits) => self
                .engine
                .model
                .update_limits(id.as_str(), limits)
                .map(|()| OperationResult::Resized),
            OperationKind::Signal(id, signal) => self.signal(id, signal.as_str(), awaited),
            OperationKind::ReadOutput(id, _) => match self.engine.model.find(id.as_str()) {
                Some(container) => {
                    Ok(OperationResult::Output(format!("words of {}", container.name)))
                }
                None => Err(EngineError::new(
                    EngineErrorKind::ContainerNotFound,
                    "read the log of",
                    id.as_str(),
                    "gone",
                )),
            },
            OperationKind::Remove(_)
                if self.mutation.as_ref().is_some_and(Mutation::skips_removals) =>
            {
                Ok(OperationResult::Removed)
            }
            OperationKind::Remove(target) => self.remove(target.as_str()),
            OperationKind::FindObjects(all) => {
                let model = &self.engine.model;
                Ok(OperationResult::ObjectsFound(all.iter().all(|object| match object {
                    EngineObject::Volume(_) => true,
                    EngineObject::Network(name) => model.networks.contains(name),
                    EngineObject::Image(id) => model.images.contains(id.as_str()),
                })))
            }
            OperationKind::Snapshot(_) => Ok(OperationResult::SnapshotStepDone),
            OperationKind::RemoveVolumes(..) => Ok(OperationResult::VolumesRemoved),
            OperationKind::RemoveNetwork(name) => {
                // The agent does not retry a network removal, so the network may leak if an
                // external container is using it, or if it is in the engine data directory that the
                // simulation has swapped out.
                let is_swapped_out = self.engine.on_other_data_root;
                self.checkers.network_leak_allowed |=
                    is_swapped_out || self.is_network_used_externally(name);
                // The agent's engine client treats removing a missing network, or one that is in
                // use, as success.
                let _ = self.engine.model.remove_network(name);
                Ok(OperationResult::NetworkRemoved)
            }
        }
    }

    /// Returns true if a running container on the network was not started by the agent, or belongs
    /// to another store.
    fn is_network_used_externally(&self, network: &str) -> bool {
        let started_externally = |container: &FakeContainer| {
            self.engine.runs.get(&container.id).is_none_or(|run| !run.started_by_agent)
        };
        let mut users = self.engine.model.all().filter(|container| {
            container.is_live() && container.network.as_deref() == Some(network)
        });
        users.any(|container| started_externally(container) || !is_ours(container))
    }

    fn check_paths(&self, manifest: &WorkloadManifest) -> Result<(), EngineError> {
        match manifest.spec.host_paths().next() {
            Some((path, _)) if self.faults.disk_missing => Err(EngineError::new(
                EngineErrorKind::HostPath,
                "mount",
                path,
                "the path does not exist",
            )),
            _ => Ok(()),
        }
    }

    fn check_update(
        &self,
        manifest: &WorkloadManifest,
        ports: &[Port],
    ) -> Result<OperationResult, EngineError> {
        self.check_paths(manifest).and(self.engine.check_ports(ports))?;
        self.engine.model.check_image(&manifest.spec.image).map(|()| OperationResult::PreflightOk)
    }

    /// Simulates a failed create on a CRI engine, which may leave an empty sandbox behind.
    fn maybe_leave_sandbox(&mut self, new: &NewContainer) {
        if self.engine.model.behavior.recreate_on_restart && self.random.one_in(2) {
            self.engine.model.add_empty_sandbox(new);
        }
    }

    /// Simulates the create conflicts of a CRI engine. A container's sandbox holds its ports until
    /// it is removed, and a container name is reserved from the moment a create for it is
    /// requested.
    fn check_sandbox_conflicts(&mut self, new: &NewContainer) -> Result<(), EngineError> {
        if !self.engine.model.behavior.recreate_on_restart {
            return Ok(());
        }
        let reserves_name = |item: &mut SimEvent| match item {
            SimEvent::Call(Call { op: OperationKind::Create(other), waiter: None, .. }) => {
                other.name == new.name
            }
            _ => false,
        };
        if self.queued_events().any(reserves_name) {
            let name = new.name.as_str();
            return Err(EngineError::new(
                EngineErrorKind::NameConflict,
                "create container",
                name,
                "is reserved",
            ));
        }
        let uid = new.labels.get("bargee.uid").map(String::as_str);
        let unremovable = &self.faults.unremovable;
        let mut others = self.engine.model.all().filter(|container| {
            let same = container.owner().map(|uid| uid.as_str()) == uid;
            same && container.runs > 0 && container.name != new.name.as_str()
        });
        match others.find(|container| !unremovable.contains(&container.id)) {
            Some(other) => Err(EngineError::new(
                EngineErrorKind::Transient,
                "create container",
                &other.name,
                "holds the port",
            )),
            None => Ok(()),
        }
    }

    fn create(&mut self, new: &NewContainer) -> Result<OperationResult, EngineError> {
        self.check_paths(&new.manifest).and(self.engine.check_ports(&new.ports_to_check))?;
        let image = new.manifest.spec.image.as_str();
        if workloads::is_create_rejected(image) {
            return Err(EngineError::new(
                EngineErrorKind::InvalidSpec,
                "create container",
                image,
                "bad parameter",
            ));
        }
        self.check_sandbox_conflicts(new)?;
        if self.faults.name_conflicts > 0 {
            self.faults.name_conflicts -= 1;
            let _ = self.engine.model.add(new.name.as_str(), None, "foreign".into(), None);
        }
        let mut by_tag = new.clone();
        tag_of(image).clone_into(&mut Arc::make_mut(&mut by_tag.manifest).spec.image);
        let id = self.engine.model.create(&by_tag)?;
        self.engine.manifests.insert(id.clone(), by_tag.manifest);
        Ok(OperationResult::Created(id))
    }

    fn start(
        &mut self,
        id: &ContainerId,
        manifest: Option<&WorkloadManifest>,
        awaited: bool,
    ) -> Result<OperationResult, EngineError> {
        if let Some(manifest) = manifest {
            self.check_paths(manifest)?;
        }
        self.start_run(id, awaited)?;
        let container = self.engine.model.find(id.as_str());
        let vanished = || {
            EngineError::new(
                EngineErrorKind::ContainerNotFound,
                "inspect container",
                id.as_str(),
                "gone",
            )
        };
        container
            .map(|container| OperationResult::Started(Box::new(self.engine.details(container))))
            .ok_or_else(vanished)
    }

    /// Starts a container, and schedules its first health check result and its exit according to
    /// its image.
    pub fn start_run(&mut self, id: &ContainerId, awaited: bool) -> Result<(), EngineError> {
        let image = self.engine.model.find(id.as_str()).map(|container| container.image.clone());
        if image.as_deref().is_some_and(workloads::is_unstartable) {
            self.engine.model.fail_start(id.as_str());
            return Err(EngineError::new(
                EngineErrorKind::InvalidSpec,
                "start container",
                id.as_str(),
                "no such file",
            ));
        }
        let holder = self.engine.port_holder(self.engine.ports_of(id));
        if let Some(holder) = holder.filter(|holder| holder.id != *id) {
            return Err(port_in_use(holder));
        }
        let wall_ns = self.wall_ms() * 1_000_000;
        match self.engine.model.start(id.as_str(), wall_ns) {
            Ok(StartOutcome::Started) => {}
            Ok(StartOutcome::AlreadyRunning) => return Ok(()),
            Err(fault) => {
                if fault.kind == EngineErrorKind::NetworkNotFound {
                    self.engine.missing_network.insert(id.clone());
                }
                return Err(fault);
            }
        }
        let Some(container) = self.engine.model.find(id.as_str()) else { return Ok(()) };
        let (number, owner, image) =
            (container.runs, container.owner().cloned(), container.image.clone());
        let has_health_check = container.health.is_some();
        let before = self.engine.runs.get(id);
        let stable = before.is_some_and(|run| run.is_stable_at(self.now));
        let healthy_until = before.and_then(|run| {
            let ended_at = run.exit.map(|(_, at, _)| at);
            run.healthy_since.and(ended_at).or(run.healthy_until)
        });
        let run = Run {
            number,
            started_at: self.now,
            healthy_since: (!has_health_check).then_some(self.now),
            healthy_until,
            started_by_agent: awaited,
            stable,
            was_paused: false,
            may_return_port: false,
            may_fail_with_release: false,
            published_at: None,
            stop_requested_at: None,
            exit: None,
            exit_undetected: false,
        };
        self.engine.runs.insert(id.clone(), run);
        if let Some(uid) = owner {
            self.engine.owners.insert(id.clone(), uid);
        }
        self.check_no_duplicate(id);
        if has_health_check {
            let health = workloads::first_health_result(&image, self.faults.ended);
            self.schedule_after(FIRST_PROBE_MS, SimEvent::HealthResult(id.clone(), number, health));
        }
        let policy = self.restart_policy_of(id);
        match workloads::scheduled_exit(&image, self.faults.ended, policy) {
            // The container's process exits immediately, before the agent can inspect the
            // container.
            Some((0, code)) => self.end_run(id, number, code, ExitCause::Spontaneous),
            Some((ms, code)) => {
                let exit_event =
                    SimEvent::ProcessExit(id.clone(), number, code, ExitCause::Spontaneous);
                self.schedule_after(ms, exit_event);
            }
            None => {}
        }
        Ok(())
    }

    /// Returns the restart policy in the published status of the container's workload.
    fn restart_policy_of(&self, id: &ContainerId) -> Option<RestartPolicy> {
        let owner = self.engine.model.find(id.as_str())?.owner()?;
        let status = self.agent.as_ref()?.statuses.get(owner)?;
        Some(status.manifest.spec.restart.policy)
    }

    /// Makes the container exit with this code. Does nothing if the container has exited or
    /// restarted since its start with this `number`.
    pub fn end_run(&mut self, id: &ContainerId, number: u32, code: i32, cause: ExitCause) {
        let is_job = self.restart_policy_of(id) != Some(RestartPolicy::Always);
        let Some(run) = self.engine.runs.get_mut(id).filter(|run| run.number == number) else {
            return;
        };
        if run.exit.is_some() {
            return;
        }
        run.exit = Some((cause, self.now, code));
        run.stable |= is_job && code == 0;
        self.trace_line(|| format!("the process of {id} exits with code {code}: {cause:?}"));
        let wall_ns = self.wall_ms() * 1_000_000;
        self.engine.model.exit(id.as_str(), code, wall_ns);
        if self.engine.up {
            self.deliver_events();
        } else {
            self.engine.model.take_events();
        }
    }

    /// Makes a container's process disappear without an event. The engine keeps reporting the
    /// container as running.
    pub fn lose_process(&mut self, id: &ContainerId) {
        self.trace_line(|| format!("the process of {id} disappears"));
        if let Some(run) = self.engine.runs.get_mut(id) {
            run.exit = Some((ExitCause::Spontaneous, self.now, 137));
            run.exit_undetected = true;
        }
        self.engine.model.lose_process(id.as_str());
        self.schedule_after(PID_CHECK_INTERVAL_MS, SimEvent::PidCheck);
    }

    /// Simulates the agent's PID check: reports each process that the agent believes to be running
    /// but that is gone.
    pub fn check_pids(&mut self) {
        let lost = self.engine.model.all().filter(|container| container.process_lost);
        let lost: BTreeSet<ContainerId> = lost.map(|container| container.id.clone()).collect();
        if lost.is_empty() {
            return;
        }
        // Report the container's vanished process under the PID that the agent knows. That PID may
        // date from before the container's last restart, but the older process is gone too.
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let running = statuses.flat_map(|status| status.processes());
        let gone = running.filter(|(id, _)| lost.contains(*id));
        let gone: Vec<_> = gone.map(|(id, pid)| (id.clone(), pid)).collect();
        for (id, pid) in gone {
            if let Some(run) = self.engine.runs.get_mut(&id).filter(|run| run.exit_undetected) {
                run.exit = Some((ExitCause::Spontaneous, self.now, 137));
                run.exit_undetected = false;
            }
            self.step_reconciler(Event::ProcessGone(id, pid));
        }
        self.schedule_after(PID_CHECK_INTERVAL_MS, SimEvent::PidCheck);
    }

    fn signal(
        &mut self,
        id: &ContainerId,
        signal: &str,
        awaited: bool,
    ) -> Result<OperationResult, EngineError> {
        self.engine.model.check_signal(id.as_str())?;
        let Some(run) = self.engine.runs.get(id).copied() else {
            return Ok(OperationResult::Signaled);
        };
        let image = self.engine.model.find(id.as_str()).map(|container| container.image.clone());
        self.engine.model.begin_stop(id.as_str());
        let exit_delay_ms = workloads::exit_delay_ms(image.as_deref().unwrap_or(""), signal);
        // An engine that reports a `stopping` state also kills the container if it does not exit in
        // time.
        let forced_stop_ms = self.engine.model.behavior.reports_stopping.then_some(FORCED_STOP_MS);
        if let Some(ms) = exit_delay_ms.or(forced_stop_ms) {
            let code = if signal == "SIGKILL" || exit_delay_ms.is_none() { 137 } else { 143 };
            // When an operator asks the agent to send SIGKILL, the agent does not record that as a
            // deliberate stop, so the exit counts as a crash of the container.
            let records = &self.store.durable.records;
            let recorded = records.values().any(|record| {
                record.requests.stop.as_ref().is_some_and(|stop| stop.container == *id)
            });
            let cause = match awaited {
                true if recorded || signal != "SIGKILL" => ExitCause::Signal,
                true => ExitCause::Spontaneous,
                false => ExitCause::External,
            };
            let at = (self.now + ms).max(self.faults.ignores_signals_until(id));
            self.schedule_at(at, SimEvent::ProcessExit(id.clone(), run.number, code, cause));
        }
        Ok(OperationResult::Signaled)
    }

    fn remove(&mut self, target: &str) -> Result<OperationResult, EngineError> {
        let Some(container) = self.engine.model.find(target) else {
            return Ok(OperationResult::Removed);
        };
        let (id, number) = (container.id.clone(), container.runs);
        if self.faults.unremovable.contains(&id) {
            return Err(EngineError::new(
                EngineErrorKind::Transient,
                "remove container",
                target,
                "device busy",
            ));
        }
        self.end_run(&id, number, 137, ExitCause::Signal);
        self.engine.model.remove(target);
        Ok(OperationResult::Removed)
    }

    /// Kills the engine. Calls in flight fail and are never executed.
    pub fn kill_engine(&mut self) {
        if !self.engine.up {
            return;
        }
        self.engine.up = false;
        if !self.engine.model.behavior.live_restore {
            self.end_all_runs(137, ExitCause::Engine);
        }
        let calls = self.cancel_events(|item| matches!(item, SimEvent::Call(_)));
        for call in calls {
            let SimEvent::Call(Call { waiter: Some((agent_id, id)), .. }) = call else { continue };
            let unreachable =
                EngineError::new(EngineErrorKind::Unreachable, "call", "", "connection reset");
            self.deliver_after(agent_id, 1, Event::OperationDone(id, Err(unreachable)));
        }
        self.close_stream(EngineErrorKind::Unreachable);
    }

    /// Stops the simulated engine and all its containers, and switches it to its other data root
    /// directory for its next start, as swapping a disk would.
    pub fn swap_data_root(&mut self) {
        self.kill_engine();
        self.end_all_runs(137, ExitCause::Engine);
        let Engine {
            model, other_data_root: other_disk, on_other_data_root: on_other_disk, ..
        } = &mut self.engine;
        let other = other_disk.take().unwrap_or_else(|| model.on_other_disk());
        *other_disk = Some(std::mem::replace(model, other));
        *on_other_disk = !*on_other_disk;
        let status = self.agent.as_ref().map(|agent| &agent.status);
        let is_awaited =
            status.is_some_and(|s| s.conditions.contains(ConditionType::EngineReplaced));
        self.mark_unknown_history(is_awaited);
    }

    pub fn start_engine(&mut self) {
        self.engine.up = true;
    }

    /// Ends every container process without sending events.
    pub fn end_all_runs(&mut self, code: i32, cause: ExitCause) {
        let records = &self.store.durable.records;
        for (id, run) in self.engine.runs.iter_mut().filter(|(_, run)| run.exit.is_none()) {
            // Expect the agent to blame a container's exit on a reboot only if two conditions are
            // met. A stored workload record must have both the container and a boot ID, or the
            // agent cannot detect the reboot. And the agent must have started the container itself,
            // or the container was not meant to run.
            let records_container = |record: &WorkloadRecord| {
                let current = record.current.as_ref().and_then(|c| c.id.as_ref());
                record.runs.boot.is_some() && current == Some(id)
            };
            let known =
                run.started_by_agent && records.values().any(|record| records_container(record));
            let known = known || cause != ExitCause::Reboot;
            let cause = if known { cause } else { ExitCause::Engine };
            run.exit = Some((cause, self.now, code));
        }
        self.engine.model.exit_all(code, self.wall_ms() * 1_000_000);
    }
}

/// Returns true if the operation does not change anything on the engine.
pub fn is_read_only(op: &OperationKind) -> bool {
    matches!(
        op,
        OperationKind::Inspect(_)
            | OperationKind::FindObjects(_)
            | OperationKind::CheckPaths(_)
            | OperationKind::Preflight(..)
            | OperationKind::FindRepoDigest(..)
            | OperationKind::ReadOutput(..)
    )
}
