//! Simulates the agent's I/O code around the real reconciler. The simulation does what the agent's
//! event loop and worker threads do, with the same concurrency limits and ordering, but on its own
//! event queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;

use bargee::domain::ids::{
    CommitId, EngineKind, ListId, OperationId, PullId, RequestId, StoreId, TaskId, Uid,
};
use bargee::domain::protocol::{
    Commit, CommitError, Effect, Event, ManifestDirPath, Operation, OperationKind, Request, Write,
};
use bargee::domain::reconciler::{InitialState, Reconciler};
use bargee::domain::record::{Entry, ManagedImages, Seq};
use bargee::domain::resources::Capacity;
use bargee::domain::runtime::ProbeTarget;
use bargee::domain::status::{ConditionType, NodeStatus, Task, WorkloadStatus};
use bargee::domain::timing::Timing;
use bargee::limits;

use super::digest;
use super::world::{SimEvent, World};
use crate::script::Side;

/// The ID of the simulated store.
pub const STORE_ID: &str = "0123456789abcdef";
/// The node name of the simulated device.
pub const NODE: &str = "node";

/// One simulated agent process, from its start until it exits or is killed.
pub struct Agent {
    /// Identifies this agent process, so that events addressed to an earlier one are discarded.
    pub id: u64,
    /// The simulated time at which this agent process started.
    pub started_at: u64,
    pub reconciler: Reconciler,
    commits: CommitQueue,
    workers: WorkerQueues,
    last_request_id: u64,
    /// True if the engine must be asked for its ID before the next container list.
    pub identity_requested: bool,
    /// True if the agent was asked to drain, that is, to stop its workloads and then exit.
    pub draining: bool,
    /// True once the reconciler has reported that it has stopped all the workloads that it could
    /// before the agent shuts down.
    drained: bool,
    /// True if the agent was asked to shut down.
    pub stopping: bool,
    /// Engine operations that were issued while the store was known to be failing, and so may have
    /// no journal entry.
    pub unjournaled: BTreeSet<OperationId>,

    /// The containers whose health checks the agent runs itself, by workload.
    pub probe_targets: BTreeMap<Uid, ProbeTarget>,
    pub statuses: BTreeMap<Uid, Arc<WorkloadStatus>>,
    pub tasks: BTreeMap<TaskId, Arc<Task>>,
    pub journal_entries: BTreeMap<Seq, Arc<Entry>>,
    pub status: Arc<NodeStatus>,
}

/// The commits on their way through the agent's store writer.
#[derive(Default)]
struct CommitQueue {
    /// Commits that are queued until the store writer is free.
    queued: Vec<Commit>,
    /// Commits that the simulated store's writer thread is about to write.
    writing: Vec<Commit>,
    /// Commits sent to the store writer whose result the reconciler has not received yet.
    in_flight: BTreeSet<CommitId>,
    /// Engine operations that must wait until the store commit that records them is durable.
    waiting_operations: BTreeMap<CommitId, Vec<Operation>>,
}

/// The engine calls that are queued for, or running on, the agent's worker threads.
#[derive(Default)]
struct WorkerQueues {
    jobs: VecDeque<Job>,
    jobs_in_flight: usize,
    starts: VecDeque<Operation>,
    starts_in_flight: BTreeSet<OperationId>,
    pulls: VecDeque<(PullId, Arc<str>)>,
    pulls_in_flight: BTreeSet<PullId>,
}

enum Job {
    Operation(Operation),
    List(ListId),
}

impl World {
    /// Starts a new agent from the store's durable state, unless one is already running.
    pub fn start_agent(&mut self) {
        if self.agent.is_some() {
            return;
        }
        self.agents_started += 1;
        let token = format!("token-{}", self.agents_started);
        self.store.open(&token);
        let durable = &self.store.durable;
        let start = InitialState {
            timing: Timing::DEFAULT,
            capacity: Capacity {
                cpus: (0..64).collect(),
                memory_bytes: 1 << 40,
                ..Capacity::default()
            },
            node: NODE.to_owned(),
            engine: Some(EngineKind::Docker),
            engine_recovery: Some(crate::engine_recovery::RATE_LIMIT),
            store: StoreId::new(STORE_ID),
            store_complete: durable.complete,
            known_engine: durable.engine_id.clone(),
            known_engine_kind: durable.engine_kind,
            quiesce: durable.quiesce.clone(),
            secrets: Default::default(),
            registries: durable.registries.clone(),
            catalog: Default::default(),
            image_gc: Default::default(),
            pulled: ManagedImages::clone(&durable.managed_images),
            migration: durable.migration.clone(),
            boot: self.boot_id(),
            token,
            entries: durable.entries.values().cloned().collect(),
            next_seq: Seq(durable.last_seq + 1),
            seed: self.agents_started * 1_000,
            records: durable.records.values().map(|row| (**row).clone()).collect(),
            notices: Vec::new(),
            manifests: ManifestDirPath { path: "/m".into(), is_default: true },
            cluster_identifier: self.cluster_identifier.clone(),
            applied_change: durable.applied_change.clone(),
        };
        let (reconciler, effects) = Reconciler::new(start, self.clocks());
        let agent_id = self.agents_started;
        self.trace_line(|| format!("agent {agent_id} starts"));
        self.agent = Some(Agent::new(agent_id, self.now, reconciler));
        self.mark_unknown_history(true);
        self.track_loaded_records();
        self.apply_effects(effects);
        self.dispatch();
        self.check_agent_start();
        let latency = self.random_latency();
        self.schedule_after(latency, SimEvent::ConnectStream(agent_id));
        let latency = self.random_latency();
        self.schedule_after(latency, SimEvent::ScanDirectory(agent_id));
    }

    /// Kills the simulated agent and discards its pending events. The engine still executes the
    /// state-changing calls that the agent has already sent. `durable` says whether a commit in
    /// progress reaches the store.
    pub fn kill_agent(&mut self, durable: bool) {
        self.forget_unwritten_runs();
        self.forget_unwritten_staging();
        let Some(agent) = self.agent.take() else { return };
        let agent_id = agent.id;
        self.trace_line(|| format!("agent {agent_id} dies"));
        if durable && !agent.commits.writing.is_empty() {
            self.commit(&agent.commits.writing);
        }
        self.faults.crash_point = None;
        self.cancel_events(|event| match event {
            SimEvent::Deliver(..)
            | SimEvent::ConnectStream(_)
            | SimEvent::StreamEvent(..)
            | SimEvent::ScanDirectory(_)
            | SimEvent::List(..)
            | SimEvent::PullFinished(..)
            | SimEvent::Write(_) => true,
            SimEvent::Call(call) => super::engine::is_read_only(&call.op),
            _ => false,
        });
        for event in self.queued_events() {
            if let SimEvent::Call(call) = event {
                call.waiter = None;
            }
        }
        self.engine.stream = None;
        self.checkers.on_agent_exit();
    }

    /// Shuts the agent down gracefully: waits a limited time for operations in flight, flushes
    /// pending writes, and exits.
    pub fn stop_agent(&mut self) {
        if self.agent.is_none() {
            return;
        }
        self.step_reconciler(Event::Stopping);
        let Some(agent) = &mut self.agent else { return };
        agent.stopping = true;
        let (agent_id, deadline) = (agent.id, self.now + limits::SHUTDOWN_OPERATIONS_TIMEOUT_MS);
        self.dispatch();
        while self.is_busy(agent_id) && self.now < deadline && self.violation.is_none() {
            self.advance(20);
        }
        let Some(agent) = self.agent.as_mut().filter(|agent| agent.id == agent_id) else { return };
        let last = agent.reconciler.flush_all();
        self.apply_effects(last);
        let Some(agent) = &mut self.agent else { return };
        let last = agent.commits.queued.drain(..);
        let last: Vec<Commit> = agent.commits.writing.drain(..).chain(last).collect();
        if !last.is_empty() {
            self.commit(&last);
        }
        self.kill_agent(false);
    }

    /// Makes the simulated agent stop all its workloads and then shut down.
    pub fn drain_agent(&mut self) {
        let Some(agent) = &mut self.agent else { return };
        agent.draining = true;
        let agent_id = agent.id;
        // The reconciler must finish stopping the workloads for the shutdown within this time;
        // taking longer violates an invariant.
        let max_ms = limits::DRAIN_TIMEOUT_MS + limits::DRAIN_KILL_MS + limits::DRAIN_BLOCKED_MS;
        let deadline = self.now + max_ms;
        self.step_reconciler(Event::Drain(None));
        if let Some(agent) = self.agent.as_mut().filter(|agent| agent.drained) {
            // The agent had no workloads to stop before shutting down: either none was running, or
            // reconciliation is paused, in which case the agent leaves them running.
            agent.draining = false;
        }
        while self.is_draining(agent_id) && self.now < deadline && self.violation.is_none() {
            self.advance(20);
        }
        if self.is_draining(agent_id) {
            return self.report_violation("drain", "the drain did not finish in time");
        }
        if self.is_current_agent(agent_id) {
            self.stop_agent();
        }
    }

    fn is_draining(&self, agent_id: u64) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.id == agent_id && !agent.drained)
    }

    fn is_busy(&self, agent_id: u64) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.id == agent_id && !agent.is_idle())
    }

    /// Passes an event to the reconciler and executes the resulting effects.
    pub fn step_reconciler(&mut self, event: Event) {
        let description = self.is_traced().then(|| super::report::event(&event));
        let is_routine = matches!(event, Event::Deadline | Event::ListDone(..));
        let now = self.clocks();
        let Some(agent) = &mut self.agent else { return };
        agent.track_completion(&event);
        let planted = self.mutation.as_mut().map(|mutation| mutation.react_to(&event));
        let mut effects = agent.reconciler.step(now, event);
        effects.extend(planted.into_iter().flatten());
        // Leave routine polling out of the simulation trace: hours of container lists would push
        // everything else out of it.
        if !is_routine || effects.iter().any(|effect| !matches!(effect, Effect::List(_))) {
            self.trace_line(|| format!("-> {}", description.unwrap_or_default()));
        }
        self.steps += 1;
        self.apply_effects(effects);
        self.check_clean_records();
        self.dispatch();
    }

    /// Sends an API request to the agent. The response arrives as an effect of this or a later
    /// reconciler step.
    pub fn send_request(&mut self, request: Request) {
        let Some(agent) = &mut self.agent else { return };
        agent.last_request_id += 1;
        let request_id = RequestId(agent.last_request_id);
        let statuses = mem::take(&mut agent.statuses);
        let now = self.now;
        self.checkers.on_request(request_id, &request, &statuses, now);
        if let Some(agent) = &mut self.agent {
            agent.statuses = statuses;
        }
        self.step_reconciler(Event::Request(request_id, request));
    }

    /// Confirms, as an operator would, the two node conditions that block reconciliation: the agent
    /// has stopped syncing the manifests directory, or has found that the engine was replaced.
    pub fn confirm_conditions(&mut self) {
        for condition in [ConditionType::ManifestSyncSuspended, ConditionType::EngineReplaced] {
            self.send_request(Request::Confirm(Some(condition)));
        }
    }

    fn apply_effects(&mut self, effects: Vec<Effect>) {
        let effects = match self.mutation.as_mut() {
            Some(mutation) => mutation.mutate(effects, &self.engine.model),
            None => effects,
        };
        self.before_effects(&effects);
        let is_failing =
            |status: &NodeStatus| status.conditions.contains(ConditionType::StoreWriteFailed);
        let store_starts_failing = effects.iter().any(|effect| match effect {
            Effect::PublishStatus(status) => is_failing(status),
            _ => false,
        });
        for effect in effects {
            if !matches!(effect, Effect::List(_)) {
                self.trace_line(|| format!("   {}", super::report::effect(&effect)));
            }
            self.check_effect(&effect);
            let Some(agent) = &mut self.agent else { return };
            match effect {
                Effect::Persist(commit) => agent.commits.queued.push(commit),
                Effect::Run(operation) => {
                    if store_starts_failing || is_failing(&agent.status) {
                        agent.unjournaled.insert(operation.id);
                    }
                    agent.accept_operation(operation);
                }
                Effect::Release(id) => agent.release(id),
                Effect::Pull(pull, image) => agent.workers.pulls.push_back((pull, image.name)),
                Effect::CancelPull(pull) => self.cancel_pull(pull),
                Effect::List(id) => agent.workers.jobs.push_front(Job::List(id)),
                Effect::RemoveUnusedImage(candidates) => {
                    let step = SimEvent::ImageGcStep(agent.id, candidates);
                    let latency = self.random_latency();
                    self.schedule_after(latency, step);
                }
                Effect::Identify => agent.identity_requested = true,
                Effect::RecoverEngine(at) => {
                    let agent_id = agent.id;
                    self.begin_engine_restart(agent_id, at);
                }
                Effect::ReopenStream => self.reopen_stream(),
                Effect::Probe(uid, target) => self.set_probe_target(uid, target),
                other => agent.publish(other),
            }
        }
        self.after_effects();
    }

    /// Sends queued commits, engine calls and pulls, as far as the concurrency limits allow.
    fn dispatch(&mut self) {
        if let Some(agent) = self.agent.as_mut().filter(|agent| agent.stopping) {
            agent.drop_queues();
        }
        self.dispatch_commits();
        while let Some(job) = self.agent.as_mut().and_then(Agent::next_job) {
            if !self.send_or_crash(|sim| sim.send_job(job)) {
                return;
            }
        }
        while let Some(operation) = self.agent.as_mut().and_then(Agent::next_start) {
            if !self.send_or_crash(|sim| sim.send_job(Job::Operation(operation))) {
                return;
            }
        }
        while let Some((pull, image)) = self.agent.as_mut().and_then(Agent::next_pull) {
            if !self.send_or_crash(|sim| sim.send_pull(pull, image)) {
                return;
            }
        }
    }

    fn dispatch_commits(&mut self) {
        let Some(agent) = &mut self.agent else { return };
        if !agent.commits.in_flight.is_empty() || agent.commits.queued.is_empty() {
            return;
        }
        agent.commits.in_flight.extend(agent.commits.queued.iter().map(|commit| commit.id));
        agent.commits.writing = mem::take(&mut agent.commits.queued);
        let agent_id = agent.id;
        self.send_or_crash(|sim| {
            let earliest = sim.now + sim.random_latency();
            let at = earliest.max(sim.store.stalled_until);
            sim.schedule_at(at, SimEvent::Write(agent_id));
        });
    }

    /// Sends one engine call or store commit, and kills the agent before or after it if the
    /// simulation script planned a crash there. Returns true if the agent is still alive.
    fn send_or_crash(&mut self, send: impl FnOnce(&mut Self)) -> bool {
        let Some((remaining, side, restart_delay_ms)) = &mut self.faults.crash_point else {
            send(self);
            return true;
        };
        if *remaining > 1 {
            *remaining -= 1;
            send(self);
            return true;
        }
        let (side, restart_delay_ms) = (*side, *restart_delay_ms);
        if side == Side::After {
            send(self);
        }
        self.kill_agent(side == Side::After);
        self.schedule_after(restart_delay_ms, SimEvent::StartAgent);
        false
    }

    fn send_job(&mut self, job: Job) {
        let Some(agent) = &self.agent else { return };
        let agent_id = agent.id;
        match job {
            Job::Operation(operation) => {
                self.log_operation(|| digest::encode_op(&operation.kind));
                self.send_operation(agent_id, operation);
            }
            Job::List(id) => {
                self.log_operation(|| "list".to_owned());
                self.send_list(agent_id, id);
            }
        }
    }

    /// Passes a group of commits (atomic sets of writes) to the simulated store and returns the
    /// result of each.
    fn commit(&mut self, group: &[Commit]) -> Vec<Result<(), String>> {
        let results = self.store.commit(group);
        for (commit, result) in group.iter().zip(&results) {
            self.log_operation(|| format!("commit ok={}", result.is_ok()));
            // The history of manifests has no effect on the reconciler's behavior.
            let is_logged = |write: &&Write| !matches!(write, Write::MarkGenerationFailed(..));
            for write in commit.writes.iter().filter(is_logged) {
                self.log_operation(|| digest::encode_write(write));
            }
        }
        results
    }

    /// Writes the agent's pending commits to the store, and delivers their results to the agent.
    pub fn complete_commits(&mut self, agent_id: u64) {
        let Some(agent) = self.agent.as_mut().filter(|agent| agent.id == agent_id) else { return };
        let group = mem::take(&mut agent.commits.writing);
        let lost = self.mutation.as_ref().is_some_and(|mutation| mutation.loses_commits(&group));
        let results = match lost {
            true => group.iter().map(|_| Ok(())).collect(),
            false => self.commit(&group),
        };
        if let Some(violation) = self.store.violation.take() {
            self.report_violation("store", violation);
        }
        for (commit, result) in group.iter().zip(results) {
            self.trace_line(|| format!("store: commit {} {result:?}", commit.id.0));
            self.deliver_after(
                agent_id,
                0,
                Event::Committed(commit.id, result.map_err(CommitError::Failed)),
            );
        }
    }
}

impl Agent {
    fn new(agent_id: u64, started_at: u64, reconciler: Reconciler) -> Self {
        Self {
            id: agent_id,
            started_at,
            reconciler,
            commits: CommitQueue::default(),
            identity_requested: false,
            draining: false,
            drained: false,
            stopping: false,
            workers: WorkerQueues::default(),
            last_request_id: 0,
            unjournaled: BTreeSet::new(),
            probe_targets: BTreeMap::new(),
            statuses: BTreeMap::new(),
            tasks: BTreeMap::new(),
            journal_entries: BTreeMap::new(),
            status: Arc::default(),
        }
    }

    /// Updates the in-flight bookkeeping when an event completes an engine call, pull or commit.
    fn track_completion(&mut self, event: &Event) {
        match event {
            Event::OperationDone(operation, _)
                if self.workers.starts_in_flight.remove(operation) => {}
            Event::OperationDone(..) | Event::ListDone(..) => self.workers.jobs_in_flight -= 1,
            Event::PullDone(pull, _) => drop(self.workers.pulls_in_flight.remove(pull)),
            Event::Committed(commit, result) => {
                self.commits.in_flight.remove(commit);
                let operations = self.commits.waiting_operations.remove(commit).unwrap_or_default();
                if result.is_ok() {
                    operations.into_iter().for_each(|operation| self.queue(operation));
                }
            }
            _ => {}
        }
    }

    fn accept_operation(&mut self, operation: Operation) {
        match operation.after {
            Some(commit) => {
                self.commits.waiting_operations.entry(commit).or_default().push(operation)
            }
            None => self.queue(operation),
        }
    }

    fn queue(&mut self, operation: Operation) {
        match operation.kind {
            OperationKind::Start(..) => self.workers.starts.push_back(operation),
            _ => self.workers.jobs.push_back(Job::Operation(operation)),
        }
    }

    fn release(&mut self, id: OperationId) {
        let waiting = self.commits.waiting_operations.values_mut();
        let released = waiting
            .flat_map(|operations| operations.extract_if(.., |operation| operation.id == id));
        let released: Vec<Operation> = released.collect();
        released.into_iter().for_each(|operation| self.queue(operation));
    }

    fn drop_queues(&mut self) {
        self.workers.jobs.clear();
        self.workers.starts.clear();
        self.workers.pulls.clear();
        self.commits.waiting_operations.clear();
    }

    fn next_job(&mut self) -> Option<Job> {
        let job = if self.workers.jobs_in_flight < limits::WORKERS {
            self.workers.jobs.pop_front()
        } else {
            None
        };
        self.workers.jobs_in_flight += usize::from(job.is_some());
        job
    }

    fn next_start(&mut self) -> Option<Operation> {
        let has_capacity = self.workers.starts_in_flight.len() < limits::MAX_CONCURRENT_STARTS;
        let operation = if has_capacity { self.workers.starts.pop_front() } else { None };
        self.workers.starts_in_flight.extend(operation.as_ref().map(|operation| operation.id));
        operation
    }

    fn next_pull(&mut self) -> Option<(PullId, Arc<str>)> {
        let (id, image) = self.workers.pulls.pop_front()?;
        assert!(self.workers.pulls_in_flight.len() < limits::PULLERS, "no puller thread is free");
        self.workers.pulls_in_flight.insert(id);
        Some((id, image))
    }

    /// Removes an image pull that has not been sent to the engine. Returns true if there was one.
    pub fn remove_queued_pull(&mut self, pull: PullId) -> bool {
        let before = self.workers.pulls.len();
        self.workers.pulls.retain(|(waiting, _)| *waiting != pull);
        self.workers.pulls.len() < before
    }

    fn publish(&mut self, effect: Effect) {
        match effect {
            Effect::Publish(uid, Some(workload_status)) => {
                drop(self.statuses.insert(uid, workload_status))
            }
            Effect::Publish(uid, None) => drop(self.statuses.remove(&uid)),
            Effect::PublishStatus(status) => self.status = status,
            Effect::Drained(_) => self.drained = true,
            Effect::PublishTask(task) => drop(self.tasks.insert(task.id, task)),
            Effect::DropTask(id) => drop(self.tasks.remove(&id)),
            Effect::PublishEntry(seq, Some(entry)) => drop(self.journal_entries.insert(seq, entry)),
            Effect::PublishEntry(seq, None) => drop(self.journal_entries.remove(&seq)),
            _ => {}
        }
    }

    /// Returns true if a container start is queued or in flight.
    pub fn has_pending_start(&self) -> bool {
        !self.workers.starts.is_empty() || !self.workers.starts_in_flight.is_empty()
    }

    /// Describes how many engine calls, image pulls and store commits are in flight, for messages
    /// about violated invariants.
    pub fn describe_in_flight(&self) -> String {
        let (jobs, starts, pulls) = (
            self.workers.jobs_in_flight,
            self.workers.starts_in_flight.len(),
            self.workers.pulls_in_flight.len(),
        );
        let (commits, queued) = (self.commits.in_flight.len(), self.commits.queued.len());
        let waiting = self.commits.waiting_operations.values().map(Vec::len).sum::<usize>();
        format!(
            "{jobs} calls, {starts} starts, {pulls} pulls, {commits} commits, {queued} queued \
             commits, {waiting} operations waiting for a commit"
        )
    }

    /// Returns true if no engine call, pull or commit is in flight.
    pub fn is_idle(&self) -> bool {
        let active = self.workers.jobs_in_flight
            + self.workers.starts_in_flight.len()
            + self.workers.pulls_in_flight.len();
        active == 0 && !self.is_committing() && self.commits.waiting_operations.is_empty()
    }

    /// Returns true if a commit is queued, or the reconciler has not received its result yet.
    pub fn is_committing(&self) -> bool {
        !self.commits.in_flight.is_empty() || !self.commits.queued.is_empty()
    }
}
