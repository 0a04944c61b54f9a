//! The test harness for the reconciler: a simulated clock, an agent that can crash at any point,
//! and a fake store and engine that survive those crashes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;
use std::sync::Arc;

use super::super::{InitialState, Reconciler};
use crate::domain::engine::recovery::RecoveryRateLimit;
use crate::domain::ids::{
    BootId, CommitId, EngineKind, ListId, OperationId, PullId, RequestId, StoreId, TaskId, Uid,
};
use crate::domain::protocol::{
    Commit, CommitError, Effect, Event, HookRun, ManifestDirPath, Operation, OperationKind,
    OperationResult, PollRequest, PolledImage, Response,
};
use crate::domain::record::{Entry, ManagedImages, Seq};
use crate::domain::resources::Capacity;
use crate::domain::runtime::{EngineError, EngineErrorKind, ProbeTarget};
use crate::domain::spec::Digest;
use crate::domain::status::{NodeStatus, State, Task, Transition, WorkloadStatus};
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Timing;

mod catalog;
mod data;
mod driver;
mod engine;
mod faults;
mod store;
mod suspension;

use catalog::CatalogDisk;
pub use engine::{DataRoot, Engine, fake_container};
use faults::DeferredOperation;
pub use faults::{
    Completion, ConcurrentEvent, CrashPoint, CrashTiming, FaultMode, FaultPoint, InjectedFault,
    Interleaving,
};
pub use store::Store;

pub const BOOT: &str = "boot-1";

/// A reconciler wired to a fake store, a fake engine and a simulated clock. Executes the
/// reconciler's effects and records what it publishes.
pub struct World {
    pub reconciler: Reconciler,

    // The following fields of the test world survive a simulated agent crash.
    pub boot: String,
    /// The simulated current time, in milliseconds since boot.
    pub now: u64,
    pub store: Store,
    pub engine: Engine,
    pub catalog: CatalogDisk,
    /// The image that a poll finds, or `None` if the registry is unreachable.
    pub polled_image: Option<PolledImage>,
    counters: Counters,

    pub in_flight: InFlight,

    // Output of the reconciler: responses, published status and logs.
    pub responses: BTreeMap<RequestId, Response>,
    pub workload_statuses: BTreeMap<Uid, Arc<WorkloadStatus>>,
    pub tasks: BTreeMap<TaskId, Arc<Task>>,
    pub entries: BTreeMap<Seq, Arc<Entry>>,
    pub status: Arc<NodeStatus>,
    pub logs: Vec<String>,
    pub polls: Vec<PollRequest>,
    /// The digest of each pull.
    pub pulled_digests: Vec<Option<Digest>>,
    pub transitions: Vec<Transition>,
    /// The number of times the reconciler has reported the end of a drain, which stops all
    /// workloads.
    pub finished_drains: usize,
    pub probe_targets: BTreeMap<Uid, Option<ProbeTarget>>,
    /// The runs of hooks that have neither ended nor been canceled.
    pub hook_runs: Vec<HookRun>,
    /// Descriptions of each time the agent started a container while another container of the same
    /// workload was live.
    pub live_duplicates: Vec<String>,

    /// The rate limit of the engine restart command, for agents that the test starts from now on.
    pub engine_recovery: Option<RecoveryRateLimit>,
    /// When the reconciler requested each run of the engine restart command.
    pub recovery_runs: Vec<BootInstant>,
    /// The cluster's identifier, for agents that the test starts from now on.
    pub cluster_identifier: Option<String>,

    pub faults: Faults,
    /// The number of store commits and engine calls since the agent started, or since a test reset
    /// this counter. Crash points and injected faults refer to this count.
    pub io_count: usize,
    /// A description of the commit or engine call at which the agent crashed. `None` while the
    /// agent is alive.
    pub crashed_at: Option<String>,
}

/// Counters from which the test harness derives boot IDs, request IDs and agent process tokens. The
/// counters survive a simulated agent crash.
#[derive(Default)]
struct Counters {
    /// The number of agent restarts so far, from which each agent process gets the unique token
    /// that marks its journal entries.
    agent_restarts: u64,
    /// The number of simulated power cuts so far.
    power_cuts: u64,
    last_id: u64,
}

/// The events, store commits and engine calls in progress in a test, which are lost when the agent
/// crashes.
#[derive(Default)]
pub struct InFlight {
    events: VecDeque<Event>,
    /// Commits that a slow or stalled store has not written yet.
    queued_commits: VecDeque<Commit>,
    /// The boot-clock time in milliseconds before which a stalled store writes nothing.
    stalled_until: Option<u64>,
    /// Engine operations that are held back until a store commit is durable, keyed by the ID of
    /// that commit.
    awaiting_commit: BTreeMap<CommitId, Vec<Operation>>,
    /// Engine operations that were issued while store writes were failing, and so may have no
    /// journal entry.
    unrecorded: BTreeSet<OperationId>,
    /// Operations that a slow engine has not executed yet.
    queued_operations: Vec<Operation>,
    /// Engine responses that the harness is holding back from the reconciler, oldest first.
    pub withheld_responses: Vec<Event>,
    /// The last store commit that the reconciler sent while the fake store was set to hang.
    pub hung_commit: Option<CommitId>,
    /// True if the reconciler has asked for the engine's ID, which is delivered with the next
    /// container list.
    identity_requested: bool,
}

/// The crashes, faults and ordering that a test injects.
#[derive(Default)]
pub struct Faults {
    pub interleaving: Interleaving,
    pub crash_point: Option<CrashPoint>,
    pub injected_fault: Option<InjectedFault>,
    pub concurrent_event: Option<ConcurrentEvent>,
    /// If true, a create call that the fake engine has delayed occupies its container name before
    /// the container exists.
    pub reserves_names: bool,
    /// If true, the store neither writes commits nor responds to them.
    pub store_hangs: bool,
    /// An image that fits on the disk only after another one has been removed. Until then, its pull
    /// reports progress and then fails.
    pub large_image: Option<&'static str>,
    /// If true, container list calls are executed, but their results are held back until the test
    /// releases them.
    pub withhold_lists: bool,
    /// Name prefixes of engine calls that appear to hang: they are executed, but their results are
    /// held back until the test releases them.
    pub hanging_calls: Vec<&'static str>,
}

/// Builds the reconciler's initial state from the contents of `store`. Also used by tests that
/// construct a reconciler themselves.
pub fn initial_state(boot: &str, store: &Store) -> InitialState {
    InitialState {
        timing: Timing::DEFAULT,
        node: "node".to_owned(),
        token: store.token.clone(),
        entries: store.durable.entries.values().cloned().collect(),
        next_seq: Seq(store.durable.last_seq + 1),
        engine: Some(EngineKind::Docker),
        engine_recovery: None,
        store: StoreId::new("0123456789abcdef"),
        store_complete: store.durable.is_complete,
        capacity: Capacity {
            cpus: (0..64).collect(),
            memory_bytes: 1 << 30,
            gpus: vec!["a/gpu=0".to_owned(), "a/gpu=1".to_owned()],
            storage_bytes: 1 << 30,
        },
        known_engine: store.durable.engine.clone(),
        known_engine_kind: store.durable.engine_name,
        boot: BootId::new(boot),
        seed: 7,
        records: store.durable.rows.values().cloned().collect(),
        notices: Vec::new(),
        manifests: ManifestDirPath { path: "/m".into(), is_default: true },
        cluster_identifier: None,
        applied_change: store.durable.applied_change.clone(),
        quiesce: store.durable.quiesce.clone(),
        secrets: store.durable.secrets.clone(),
        registries: store.durable.registries.clone(),
        catalog: store.durable.catalog.clone(),
        image_gc: Default::default(),
        pulled: ManagedImages::clone(&store.durable.managed_images),
        migration: store.durable.migration.clone(),
    }
}

impl World {
    /// Creates a test world whose agent has connected to the engine and listed its containers once.
    pub fn new() -> Self {
        let mut world = Self::unconnected(Store::new(), Engine::default());
        world.connect_engine();
        world
    }

    /// Creates a connected test world whose engine cannot start an exited container again (as with
    /// CRI), so every restart creates a new container.
    pub fn with_recreate_on_restart() -> Self {
        let mut engine = Engine::default();
        engine.model.behavior.recreate_on_restart = true;
        let mut world = Self::unconnected(Store::new(), engine);
        world.connect_engine();
        world
    }

    /// Creates a test world whose agent has just started and has not connected to the engine yet.
    pub fn unconnected(mut store: Store, engine: Engine) -> Self {
        let now = 1_000_000;
        store.reopen("token-0");
        let at = Now { instant: BootInstant(now), wall_ms: now };
        let (machine, effects) = Reconciler::new(initial_state(BOOT, &store), at);
        let mut world = Self {
            reconciler: machine,
            boot: BOOT.to_owned(),
            now,
            store,
            engine,
            catalog: CatalogDisk::default(),
            polled_image: None,
            counters: Counters::default(),
            in_flight: InFlight::default(),
            responses: BTreeMap::new(),
            workload_statuses: BTreeMap::new(),
            tasks: BTreeMap::new(),
            entries: BTreeMap::new(),
            status: Arc::default(),
            logs: Vec::new(),
            polls: Vec::new(),
            pulled_digests: Vec::new(),
            transitions: Vec::new(),
            finished_drains: 0,
            probe_targets: BTreeMap::new(),
            hook_runs: Vec::new(),
            live_duplicates: Vec::new(),
            engine_recovery: None,
            recovery_runs: Vec::new(),
            cluster_identifier: None,
            faults: Faults::default(),
            io_count: 0,
            crashed_at: None,
        };
        world.handle_effects(effects);
        world.run_until_idle();
        world
    }

    /// Returns the current boot-clock and wall-clock time. The agent and the engine share the wall
    /// clock.
    pub fn clocks(&self) -> Now {
        Now { instant: BootInstant(self.now), wall_ms: self.engine.wall_ms(self.now) }
    }

    /// Crashes the agent, losing all in-flight work, then starts a new agent from the durable state
    /// and connects it to the engine. Injected faults stay active.
    pub fn crash_and_restart(&mut self) {
        self.start_agent();
        self.connect_engine();
    }

    /// Simulates a power cut and reboot: all containers exit, deferred engine operations are lost,
    /// and the boot clock restarts. The caller must start a new agent.
    pub fn cut_power(&mut self) {
        self.counters.power_cuts += 1;
        self.boot = format!("boot-{}", self.counters.power_cuts + 1);
        self.engine.abort_deferred();
        // After a power cut, the engine does not know when the processes exited.
        self.engine.model.exit_all(255, 0);
        self.now = 1_000;
    }

    /// Starts a new agent from the store's durable state, without connecting it to the engine.
    pub fn start_agent(&mut self) {
        self.counters.agent_restarts += 1;
        self.in_flight.events.clear();
        self.in_flight.queued_commits.clear();
        self.in_flight.stalled_until = None;
        self.in_flight.awaiting_commit.clear();
        self.in_flight.unrecorded.clear();
        self.in_flight.queued_operations.clear();
        self.in_flight.withheld_responses.clear();
        self.engine.disconnect_client();
        self.catalog.abort();
        self.hook_runs.clear();
        self.in_flight.hung_commit = None;
        self.responses.clear();
        self.workload_statuses.clear();
        self.tasks.clear();
        self.entries.clear();
        self.crashed_at = None;
        self.io_count = 0;
        self.store.reopen(&format!("token-{}", self.counters.agent_restarts));
        let at = self.clocks();
        let seed = 1_000 + self.counters.agent_restarts;
        let (engine_recovery, stored) =
            (self.engine_recovery, initial_state(&self.boot, &self.store));
        let cluster_identifier = self.cluster_identifier.clone();
        let (machine, effects) = Reconciler::new(
            InitialState { seed, engine_recovery, cluster_identifier, ..stored },
            at,
        );
        self.reconciler = machine;
        self.handle_effects(effects);
        self.run_until_idle();
    }

    pub fn connect_engine(&mut self) {
        if self.engine.is_unreachable {
            let unreachable =
                EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
            self.feed(Event::StreamDown(unreachable));
        } else {
            self.feed(self.stream_up_event());
        }
    }

    /// Tells the agent to shut down and commits its pending writes.
    pub fn shut_down_agent(&mut self) {
        self.feed(Event::Stopping);
        let final_effects = self.reconciler.flush_all();
        self.handle_effects(final_effects);
        self.run_until_idle();
    }

    /// Crashes the agent and starts a new one with boot ID `boot`. Clears the logs and the injected
    /// engine and store faults, except for unremovable containers and an unreachable engine.
    pub fn restart_agent(mut self, boot: &str) -> Self {
        self.engine = mem::take(&mut self.engine).without_faults();
        self.store = mem::take(&mut self.store).without_faults();
        self.logs.clear();
        (self.faults.withhold_lists, self.faults.store_hangs) = (false, false);
        self.faults.hanging_calls.clear();
        boot.clone_into(&mut self.boot);
        self.crash_and_restart();
        self
    }

    /// Queues an event without processing it. The reconciler receives it before the next event
    /// passed to [`Self::feed`].
    pub fn queue(&mut self, event: Event) {
        self.in_flight.events.push_back(event);
    }

    pub fn feed(&mut self, event: Event) {
        self.in_flight.events.push_back(event);
        self.run_until_idle();
    }

    /// Processes events, commits and engine calls until nothing is pending or the agent crashes.
    fn run_until_idle(&mut self) {
        loop {
            self.collect_engine_output();
            if self.crashed_at.is_some() {
                return self.in_flight.events.clear();
            }
            if let Some(event) = self.in_flight.events.pop_front() {
                self.step(event);
            } else if !self.in_flight.queued_commits.is_empty()
                && self.in_flight.stalled_until.is_none_or(|at| at <= self.now)
            {
                self.write_queued();
            } else if let Some(operation) = self.in_flight.queued_operations.pop() {
                self.run(operation);
            } else {
                return;
            }
        }
    }

    fn step(&mut self, event: Event) {
        let mut released = Vec::new();
        if let Event::Committed(id, result) = &event {
            let gated = self.in_flight.awaiting_commit.remove(id).unwrap_or_default();
            if result.is_ok() {
                released = gated;
            }
        }
        let at = self.clocks();
        let was_quiesced = self.reconciler.mode.quiesced().is_some();
        let effects = self.reconciler.step(at, event);
        self.assert_suspension_respected(was_quiesced, &effects);
        for operation in released {
            self.release(operation);
        }
        self.handle_effects(effects);
    }

    /// Advances the clock by `ms` milliseconds, firing every reconciler, engine and store deadline
    /// on the way. Stops early if the agent crashes.
    pub fn advance(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.crashed_at.is_none() {
            let reconciler_deadline = self.reconciler.next_deadline().map(|tick| tick.0);
            let other_deadlines =
                self.engine.next_deadline().into_iter().chain(self.in_flight.stalled_until);
            let next = reconciler_deadline
                .into_iter()
                .chain(other_deadlines)
                .min()
                .filter(|at| *at <= end);
            self.now = self.now.max(next.unwrap_or(end));
            self.engine.run_deferred(Completion::DelayMs(0).schedule(self.now), self.now);
            self.engine.run_scheduled_exits(self.now);
            self.feed(Event::Deadline);
            if next.is_none() {
                break;
            }
        }
    }

    fn handle_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            if self.crashed_at.is_some() {
                return;
            }
            match effect {
                Effect::Persist(commit) => self.persist(commit),
                Effect::Run(operation) => self.send(operation),
                Effect::Release(operation) => {
                    let gated = self.in_flight.awaiting_commit.values_mut();
                    let released =
                        gated.flat_map(|steps| steps.extract_if(.., |s| s.id == operation));
                    let released: Vec<Operation> = released.collect();
                    released.into_iter().for_each(|operation| self.release(operation));
                }
                Effect::Pull(pull, image) => {
                    self.pulled_digests.push(image.digest);
                    self.pull(pull, &image.name)
                }
                Effect::PollTag(request) => self.poll(*request),
                Effect::CancelPull(pull) => self.engine.calls.push(format!("cancel {}", pull.0)),
                Effect::Catalog(effect) => self.handle_catalog_effect(effect),
                Effect::Identify => self.in_flight.identity_requested = true,
                Effect::List(id) => self.list(id),
                other => self.record_output(other),
            }
        }
    }

    fn record_output(&mut self, effect: Effect) {
        match effect {
            Effect::Respond(request_id, response) => {
                self.responses.insert(request_id, response);
            }
            Effect::Publish(uid, Some(view)) => {
                self.workload_statuses.insert(uid, view);
            }
            Effect::Publish(uid, None) => {
                self.workload_statuses.remove(&uid);
            }
            Effect::PublishTask(task) => {
                self.tasks.insert(task.id, task);
            }
            Effect::PublishEntry(seq, Some(entry)) => {
                self.entries.insert(seq, entry);
            }
            Effect::PublishEntry(seq, None) => {
                self.entries.remove(&seq);
            }
            Effect::PublishStatus(status) => self.status = status,
            Effect::Log(_, text) => self.logs.push(text),
            Effect::Drained(_) => self.finished_drains += 1,
            Effect::Probe(uid, target) => drop(self.probe_targets.insert(uid, target)),
            Effect::RunHooks(run) => self.hook_runs.push(*run),
            Effect::CancelHooks(id) => self.hook_runs.retain(|run| run.id != id),
            Effect::RemoveUnusedImage(candidates) => {
                self.engine.calls.push(format!("remove-image {}", candidates.join(" ")))
            }
            Effect::RecoverEngine(at) => {
                self.recovery_runs.push(at);
                self.engine.calls.push("recover".to_owned());
            }
            Effect::ReopenStream => self.engine.calls.push("reopen".to_owned()),
            Effect::Transition(change) => {
                // A workload's status must be published before its state transition event, so that
                // a client that reacts to the event reads the new state.
                let published =
                    self.workload_statuses.get(&change.uid).map_or(State::Removed, |v| v.state);
                assert_eq!(published, change.to, "{}", change.key);
                self.transitions.push(change);
            }
            _ => {}
        }
    }

    /// Counts a commit or engine call, and triggers the crash point or concurrent event scheduled
    /// for it. Returns true if the commit or call reaches the store or engine.
    fn begin_io(&mut self, describe: impl FnOnce() -> String) -> bool {
        self.io_count += 1;
        if let Some(ConcurrentEvent { event, .. }) =
            self.faults.concurrent_event.take_if(|m| m.at == self.io_count)
        {
            self.in_flight.events.push_back(event);
        }
        match self.faults.crash_point {
            Some(CrashPoint { at, timing }) if at == self.io_count => {
                self.crashed_at = Some(format!("{timing:?} {}", describe()));
                timing == CrashTiming::After
            }
            _ => true,
        }
    }

    /// Removes and returns the fault that the test scheduled for the current store commit or engine
    /// call, provided that `applies` returns true for that kind of fault.
    fn take_injected_fault(&mut self, applies: impl Fn(FaultMode) -> bool) -> Option<FaultMode> {
        let injected_fault = self.faults.injected_fault.take_if(|injected_fault| {
            injected_fault.at == self.io_count && applies(injected_fault.mode)
        })?;
        Some(injected_fault.mode)
    }

    fn persist(&mut self, commit: Commit) {
        if self.faults.store_hangs {
            self.in_flight.hung_commit = Some(commit.id);
            return self.engine.calls.push(format!("commit {}", commit.writes.len()));
        }
        self.in_flight.queued_commits.push_back(commit);
        if self.faults.interleaving != Interleaving::SlowStore {
            self.write_queued();
        }
    }

    /// Writes all queued commits as one batch. An injected fault affects the whole batch; otherwise
    /// each commit succeeds or fails by itself.
    fn write_queued(&mut self) {
        let stalled = self.in_flight.stalled_until.is_some_and(|at| at > self.now);
        if stalled || self.crashed_at.is_some() {
            return;
        }
        let batch: Vec<Commit> = self.in_flight.queued_commits.drain(..).collect();
        let stalled = self.in_flight.stalled_until.take().is_some();
        let writes = || batch.iter().flat_map(|commit| &commit.writes).collect::<Vec<_>>();
        if !stalled && !self.begin_io(|| format!("commit of {:?}", writes())) {
            return;
        }
        match self.take_injected_fault(|mode| {
            matches!(mode, FaultMode::CommitFails | FaultMode::CommitStalls(_))
        }) {
            Some(FaultMode::CommitStalls(ms)) => {
                self.in_flight.stalled_until = Some(self.now + ms);
                self.in_flight.queued_commits = batch.into();
            }
            Some(FaultMode::CommitFails) => {
                let failed = |c: Commit| {
                    Event::Committed(c.id, Err(CommitError::Failed("injected fault".to_owned())))
                };
                self.in_flight.events.extend(batch.into_iter().map(failed));
            }
            _ => {
                for commit in batch {
                    let result = self.store.commit(&commit).map_err(CommitError::Conflict);
                    self.in_flight.events.push_back(Event::Committed(commit.id, result));
                }
            }
        }
    }

    fn list(&mut self, id: ListId) {
        if self.engine.is_unreachable || !self.begin_io(|| "list".to_owned()) {
            return;
        }
        if std::mem::take(&mut self.in_flight.identity_requested) {
            let (id, is_in_data_root) =
                (self.engine.identity.clone(), self.engine.is_id_in_data_root);
            self.in_flight.events.push_back(Event::Identity { id, is_in_data_root });
        }
        let listing = Event::ListDone(id, self.engine.list(self.now));
        if self.faults.withhold_lists {
            self.in_flight.withheld_responses.push(listing);
        } else {
            self.in_flight.events.push_back(listing);
        }
    }

    fn poll(&mut self, request: PollRequest) {
        let found = self.polled_image.clone().ok_or_else(|| "unreachable".to_owned());
        let has_moved = |found: &PolledImage| request.known.as_ref() != Some(&found.digest);
        self.queue(Event::TagPolled(found.map(|found| Some(found).filter(has_moved))));
        self.polls.push(request);
    }

    fn pull(&mut self, pull: PullId, image: &str) {
        if !self.begin_io(|| format!("pull {image}")) {
            return;
        }
        let is_too_large =
            self.faults.large_image == Some(image) && self.engine.missing_images == [image];
        let mut result = self.engine.pull(image);
        if is_too_large && result.is_ok() {
            self.engine.missing_images.push(image.to_owned());
            let progress = crate::domain::status::PullProgress { done_bytes: 1, total_bytes: 9 };
            self.in_flight.events.push_back(Event::PullProgress(pull, progress));
            result = Err(EngineError::new(EngineErrorKind::Transient, "pull", image, "canceled"));
        }
        if let Some(id) = self.engine.published.get(image).filter(|_| result.is_ok()) {
            self.in_flight
                .events
                .push_back(Event::ImagePulled(pull, crate::domain::ids::ImageId::new(id.as_str())));
        }
        let done = Event::PullDone(pull, result);
        if self.faults.hanging_calls.contains(&"pull") {
            self.in_flight.withheld_responses.push(done);
        } else {
            self.in_flight.events.push_back(done);
        }
    }

    fn send(&mut self, operation: Operation) {
        if self.reconciler.cx.store.is_failing() {
            self.in_flight.unrecorded.insert(operation.id);
        }
        match operation.after {
            Some(commit) => {
                self.in_flight.awaiting_commit.entry(commit).or_default().push(operation)
            }
            None => self.release(operation),
        }
    }

    fn release(&mut self, operation: Operation) {
        if self.faults.interleaving == Interleaving::SlowEngine {
            self.in_flight.queued_operations.push(operation);
        } else if self.crashed_at.is_none() {
            self.run(operation);
        }
    }

    fn run(&mut self, operation: Operation) {
        if self.engine.is_unreachable {
            let unreachable =
                EngineError::new(EngineErrorKind::Unreachable, "connect", "", "refused");
            return self
                .in_flight
                .events
                .push_back(Event::OperationDone(operation.id, Err(unreachable)));
        }
        if !self.begin_io(|| format!("call of {:?}", operation.kind)) {
            if let Some(CrashPoint { timing: CrashTiming::Deferred(completion), .. }) =
                self.faults.crash_point
            {
                self.defer(operation.kind, completion, None);
            }
            return;
        }
        self.check_intent(&operation);
        self.check_catalog_mounts(&operation.kind);
        let fail = |kind| Err(EngineError::new(kind, "call", "x", "injected fault"));
        let result = match self.take_injected_fault(|mode| {
            !matches!(mode, FaultMode::CommitFails | FaultMode::CommitStalls(_))
        }) {
            None | Some(FaultMode::CommitFails | FaultMode::CommitStalls(_)) => {
                let lost_response = self.engine.take_fault(FaultPoint::LoseResponse);
                let result = self.call(&operation.kind);
                lost_response.map_or(result, Err)
            }
            Some(FaultMode::FailWithoutEffect(kind)) => fail(kind),
            Some(FaultMode::FailAfterEffect(kind)) => {
                self.call(&operation.kind).and_then(|_| fail(kind))
            }
            Some(FaultMode::FailThenExecute(kind, completion)) => {
                self.defer(operation.kind, completion, None);
                fail(kind)
            }
            Some(FaultMode::Slow(completion)) => {
                return self.defer(operation.kind, completion, Some(operation.id));
            }
        };
        self.collect_engine_output();
        let call = self.engine.calls.last().map_or("", String::as_str);
        let answered =
            !self.faults.hanging_calls.iter().any(|call_name| call.starts_with(call_name));
        let response = Event::OperationDone(operation.id, result);
        if answered {
            self.in_flight.events.push_back(response)
        } else {
            self.in_flight.withheld_responses.push(response)
        }
    }

    /// Asserts that the journal has an entry for every container create and removal. Creates are
    /// exempt while store writes are failing, because a broken store must not block them.
    fn check_intent(&self, operation: &Operation) {
        match &operation.kind {
            OperationKind::Create(new) => {
                let intended = self.store.intends_create(new.name.as_str());
                let store_was_failing = self.in_flight.unrecorded.contains(&operation.id);
                assert!(
                    intended || store_was_failing,
                    "create without a journal entry: {}",
                    new.name
                );
            }
            OperationKind::Remove(target) => {
                let container = self.engine.find(target.as_str());
                let intended = container.is_none_or(|c| self.store.intends_removal(&c.name));
                assert!(intended, "removal without a journal entry: {target:?}");
            }
            _ => {}
        }
    }

    fn call(&mut self, op: &OperationKind) -> Result<OperationResult, EngineError> {
        let had_duplicates = self.engine.live_duplicates().is_some();
        let result = self.engine.execute(op, self.now);
        let may_add_duplicate = !had_duplicates && matches!(op, OperationKind::Start(..));
        if let Some((a, b)) = self.engine.live_duplicates().filter(|_| may_add_duplicate) {
            self.live_duplicates.push(format!("{a:?} and {b:?}"));
        }
        result
    }

    /// Makes the engine execute `op` later. A read-only operation is dropped if the agent does not
    /// wait for its result.
    fn defer(&mut self, op: OperationKind, completion: Completion, operation: Option<OperationId>) {
        if operation.is_some()
            || !matches!(op, OperationKind::Inspect(_) | OperationKind::ReadOutput(..))
        {
            let completion = completion.schedule(self.now);
            self.engine.deferred.push(DeferredOperation {
                op,
                completion,
                operation_id: operation,
                reserves_name: self.faults.reserves_names,
            });
        }
    }

    /// Queues the engine's pending output for the reconciler: container events first, then the
    /// results of deferred operations.
    fn collect_engine_output(&mut self) {
        let container_events = mem::take(&mut self.engine.pending_events);
        self.in_flight.events.extend(container_events.into_iter().map(Event::Container));
        self.in_flight.events.append(&mut mem::take(&mut self.engine.deferred_results).into());
    }

    /// Delivers all engine responses that the test was holding back to the reconciler, and stops
    /// holding back new ones.
    pub fn release_responses(&mut self) {
        self.faults.hanging_calls.clear();
        mem::take(&mut self.in_flight.withheld_responses)
            .into_iter()
            .for_each(|response| self.feed(response));
    }
}
