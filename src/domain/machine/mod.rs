//! The machine: `step(now, event)` gives effects. The only mutator of the agent's state.
//!
//! An event is taken in (`asks`, `commits`, `answers`, `listing`, `stream`), which marks the
//! workloads it may matter to. Then one pass plans each marked workload, carries out what was
//! decided (`carry`), and publishes what people would see differently (`publish`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::cause::TransitionReason;
use super::changeover::EngineMigration;
use super::directory::ManifestDirPath;
use super::effect::{Commit, CommitId, Effect, Level, ListId, OperationId, Write};
use super::event::{Event, Request, RequestId};
use super::fault::EngineErrorKind;
use super::id_map::IdMap;
use super::intent::{Entry, Seq};
use super::lifecycle::{Context, Workload};
use super::names::{
    BootId, ContainerId, DnsLabel, EngineId, EngineKind, NameGenerator, StoreId, Uid, WorkloadKey,
};
use super::pulled::ManagedImages;
use super::quiesce::Quiesce;
use super::record::{Desired, WorkloadRecord};
use super::registry::Registries;
use super::time::{BootInstant, Now};
use super::timing::Timing;
use super::view::NodeStatus;

use capacity::Capacity;
pub use passed::PassStats;

mod answers;

mod asks;

pub mod capacity;

mod carry;

mod changeover;

mod clock;

mod commits;

mod deadlines;

mod dependencies;

mod directory;

mod drain;

mod errands;

mod gone;

mod journal;

mod leftovers;

mod listing;

mod networks;

mod pass;

mod passed;

mod probes;

mod publish;

mod pulls;

mod quiesce;

mod registries;

mod relimit;

mod images;

mod replaced;

mod starts;

mod stream;

mod tasks;

#[cfg(test)]
mod tests;

/// What a machine begins with.
#[derive(Debug)]
pub struct InitialState {
    /// Name of the device.
    pub node: String,
    /// Kind of the engine in the config; `auto`: that which answers.
    pub engine: &'static str,
    /// Identity of the store.
    pub store: StoreId,
    /// The store knows all that was ever made from it.
    pub store_complete: bool,
    /// The engine that the containers are on, as far as the store knows.
    pub known_engine: Option<EngineId>,
    /// The kind of engine that answered last, as far as the store knows.
    pub known_engine_kind: Option<EngineKind>,
    /// The present boot.
    pub boot: BootId,
    /// What the journal's entries of this process carry.
    pub token: String,
    /// What an earlier process left in the journal, by number.
    pub entries: Vec<Entry>,
    /// The first number that no entry ever had.
    pub next_seq: Seq,
    /// Random, so that instance names differ over restarts.
    pub seed: u64,
    /// What the store holds.
    pub records: Vec<WorkloadRecord>,
    /// What somebody should know about how the store was opened.
    pub notices: Vec<String>,
    /// Where the manifests directory is.
    pub manifests: ManifestDirPath,
    /// Reconciling was held when the last agent ended.
    pub quiesce: Option<Quiesce>,
    /// The registries that are declared.
    pub registries: Arc<Registries>,
    /// Images that bargee pulled.
    pub pulled: ManagedImages,
    /// What the store knows of a change of the engine on purpose.
    pub migration: EngineMigration,
    /// What the device has for its workloads.
    pub capacity: Capacity,
    /// The policy periods.
    pub timing: Timing,
}

/// The state of the agent.
#[derive(Debug)]
pub struct Reconciler {
    node: String,
    store: StoreId,
    boot: BootId,
    name_generator: NameGenerator,
    now: Now,
    timing: Timing,

    workloads: IdMap<Uid, Box<Workload>>,
    /// The workload that holds a key, removals under way not counted.
    by_key: BTreeMap<WorkloadKey, Uid>,
    /// Workloads on their way out, by key.
    removals: BTreeMap<WorkloadKey, BTreeSet<Uid>>,
    dependents: dependencies::Dependents,
    /// Workloads by the containers that were ever theirs; a hint, checked against the slots.
    by_container: IdMap<ContainerId, Uid>,
    /// Marked workloads, in the order in which a pass looks at them.
    due: BTreeSet<starts::QueueKey>,
    deferred_removals: leftovers::DeferredRemovals,
    lost_processes: gone::LostProcesses,
    start_limiter: starts::StartLimiter,
    /// Deadlines, one for each workload.
    requeue_deadlines: BTreeSet<(BootInstant, Uid)>,
    /// Counts events, step begins and step ends.
    activity_seq: u64,

    engine: EngineConnection,
    engine_identity: replaced::EngineIdentity,
    migration: changeover::MigrationState,
    store_state: StoreState,
    journal: journal::Journal,
    pulls: pulls::Pulls,
    /// Networks whose removal is under way, by application.
    networks_being_removed: BTreeSet<DnsLabel>,
    unused_networks: networks::UnusedNetworks,
    /// A step of a workload with a timed-out call is in flight.
    slow_operation: Option<OperationId>,
    operations: IdMap<OperationId, Uid>,
    pending_commit: Option<asks::PendingCommit>,
    queued_requests: VecDeque<(RequestId, Request)>,
    capacity: Capacity,
    /// Some workloads have processors of their own.
    has_exclusive_cpus: bool,
    /// Whose limits were refused, and are to be as they were.
    rejected_resizes: BTreeSet<Uid>,
    tasks: tasks::Tasks,
    directory: directory::DirectorySource,
    registries: registries::RegistryState,
    images: images::ImageTracker,
    /// Reconciling is held.
    quiesced: Option<Quiesce>,
    drain: Option<drain::Drain>,
    status: Arc<NodeStatus>,
    conditions: BTreeMap<&'static str, String>,
    last_operation_id: u64,
    effects: Vec<Effect>,
    /// Answers leave after what they speak of was published.
    responses: Vec<Effect>,
    pass_stats: PassStats,
    /// What this step is about.
    transition_reason: TransitionReason,
}

/// What is known of the engine and its event stream.
#[derive(Debug, Default)]
struct EngineConnection {
    up: bool,
    info: super::observed::EngineInfo,
    /// It was reached since the agent started, and said that.
    has_info: bool,
    error: String,
    unreachable_since: Option<BootInstant>,
    stream_up: bool,
    /// When it was opened.
    stream_since: BootInstant,
    /// Our own start did not show on the stream: it is looked at like one that is down until it
    /// tells something again. That it could be opened anew says nothing.
    stream_unreliable: bool,
    /// The stream was lost; exits first seen in the next listing are interruptions.
    missed_events: bool,
    listed: bool,
    /// The listing in flight and the order at which it was sent.
    list_in_flight: Option<(ListId, u64)>,
    next_list_at: Option<BootInstant>,
    last_list_id: u64,
    /// Other stores whose agents run on this device.
    peer_agents: BTreeSet<StoreId>,
    /// Containers of this node that no record of this store knows, by key.
    unclaimed: BTreeMap<WorkloadKey, super::observed::ContainerSummary>,
}

/// What is known of the store.
#[derive(Debug, Default)]
struct StoreState {
    complete: bool,
    last_commit: u64,
    /// What each commit in flight is for.
    commits: BTreeMap<CommitId, commits::CommitKind>,
    /// Rows that wait for the next write of observations.
    dirty: BTreeSet<Uid>,
    /// No write of observations before this.
    next_flush: Option<BootInstant>,
    /// Something among them is to be written as soon as the writer is free.
    urgent: bool,
}

impl EngineConnection {
    /// One that was not reached yet.
    fn not_yet_connected(since: BootInstant) -> Self {
        Self {
            unreachable_since: Some(since),
            error: "not connected yet".to_owned(),
            ..Self::default()
        }
    }
}

impl Reconciler {
    /// A machine that has seen nothing yet, and the effects that publish what the store holds.
    pub fn new(initial: InitialState, now: Now) -> (Self, Vec<Effect>) {
        let mut reconciler = Self {
            node: initial.node,
            store: initial.store,
            boot: initial.boot,
            name_generator: NameGenerator::new(initial.seed),
            now,
            timing: initial.timing,
            workloads: IdMap::default(),
            by_key: BTreeMap::new(),
            removals: BTreeMap::new(),
            dependents: dependencies::Dependents::default(),
            by_container: IdMap::default(),
            due: BTreeSet::new(),
            deferred_removals: leftovers::DeferredRemovals::default(),
            lost_processes: gone::LostProcesses::default(),
            start_limiter: starts::StartLimiter::default(),
            requeue_deadlines: BTreeSet::new(),
            activity_seq: 0,
            engine: EngineConnection::not_yet_connected(now.instant),
            engine_identity: replaced::EngineIdentity::new(
                initial.known_engine,
                initial.known_engine_kind,
                initial.engine,
            ),
            migration: changeover::MigrationState::new(initial.migration),
            store_state: StoreState { complete: initial.store_complete, ..StoreState::default() },
            journal: journal::Journal::new(initial.token, initial.next_seq),
            pulls: pulls::Pulls::default(),
            networks_being_removed: BTreeSet::new(),
            unused_networks: networks::UnusedNetworks::default(),
            slow_operation: None,
            operations: IdMap::default(),
            pending_commit: None,
            queued_requests: VecDeque::new(),
            capacity: initial.capacity,
            has_exclusive_cpus: false,
            rejected_resizes: BTreeSet::new(),
            tasks: tasks::Tasks::default(),
            directory: directory::DirectorySource::new(initial.manifests),
            registries: registries::RegistryState::new(initial.registries),
            images: images::ImageTracker::new(initial.pulled),
            quiesced: None,
            drain: None,
            status: Arc::new(NodeStatus::default()),
            conditions: BTreeMap::new(),
            last_operation_id: 0,
            effects: Vec::new(),
            responses: Vec::new(),
            pass_stats: PassStats::default(),
            transition_reason: TransitionReason::AgentStart,
        };
        if !initial.notices.is_empty() {
            reconciler.conditions.insert("storeNotice", initial.notices.join("; "));
        }
        let mut records = initial.records;
        for key in drop_duplicate_keys(&mut records) {
            let text = format!("found two records for {key} in the store; removing one of them");
            reconciler.log(Level::Warn, text);
        }
        reconciler.restore_workloads(records);
        reconciler.assign_cpus();
        reconciler.restore_quiesce(initial.quiesce);
        reconciler.start_replay(initial.entries);
        reconciler.run_pass();
        reconciler.sync_engine_identity();
        reconciler.publish_status();
        let effects = std::mem::take(&mut reconciler.effects);
        (reconciler, effects)
    }

    /// Takes in what the store holds.
    fn restore_workloads(&mut self, records: Vec<WorkloadRecord>) {
        for record in records {
            let mut workload = Workload::new(record);
            let context = self.context();
            workload.restore(context);
            workload.reschedule_update_after_boot(context);
            self.restore_engine_wait(&mut workload);
            self.insert(workload);
        }
    }

    /// Takes in one event and says what is to be done.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.update_clock(now);
        self.activity_seq += 1;
        self.transition_reason =
            TransitionReason::from_event(&event, self.pending_commit.is_some());
        match event {
            Event::Deadline => {}
            Event::Stopping => self.on_stopping(),
            Event::Drain(per_container) => self.on_drain(per_container),
            Event::Request(request_id, request) => self.on_request(request_id, request),
            Event::Committed(commit, result) => self.on_committed(commit, result),
            Event::StreamUp(info) => self.on_stream_up(info),
            Event::StreamDown(error) => self.on_stream_down(&error),
            Event::StreamLost => self.on_stream_lost(),
            Event::Migration(news) => self.on_migration_progress(news),
            Event::Identity(id) => self.engine_identity.set_reported_id(id),
            Event::Container(event) => self.on_container_event(&event),
            Event::ProcessGone(id, pid) => self.on_process_gone(&id, pid),
            Event::ProbeResult(uid, judged) => self.on_probe_result(uid, judged),
            Event::PeerAgents(stores) => self.engine.peer_agents = stores,
            Event::ListDone(list, result) => self.on_container_list(list, result),
            Event::OperationDone(operation, result) => self.on_operation_done(operation, result),
            Event::PullProgress(pull, progress) => self.on_pull_progress(pull, progress),
            Event::PullSyncing(pull) => self.on_pull_syncing(pull),
            Event::ImagePulled(pull, id) => self.on_image_pulled(pull, &id),
            Event::ImageRemoved(id) => self.on_image_removed(&id),
            Event::PullDone(pull, result) => self.on_pull_done(pull, &result),
            Event::Directory(scan) => self.on_directory_scan(*scan),
            Event::DirectoryMoved(location) => {
                self.directory = directory::DirectorySource::new(location)
            }
        }
        self.process_expired_deadlines();
        self.expire_engine_waits();
        self.run_pass();
        self.advance_drain();
        self.sync_engine_identity();
        self.run_journal_work();
        self.undo_rejected_resizes();
        self.sync_directory();
        self.flush();
        self.publish_status();
        self.effects.append(&mut self.responses);
        std::mem::take(&mut self.effects)
    }

    fn context(&self) -> Context<'_> {
        Context { now: self.now, boot: &self.boot, timing: &self.timing }
    }

    fn log(&mut self, level: Level, text: impl Into<String>) {
        self.effects.push(Effect::Log(level, text.into()));
    }

    // --- workloads -----------------------------------------------------------------------------

    /// Takes a workload in under its keys and marks it.
    fn insert(&mut self, mut workload: Workload) {
        workload.set_capabilities(self.engine.info.capabilities);
        let uid = workload.record.uid.clone();
        let key = workload.record.manifest.key.clone();
        for container_record in workload.record.containers() {
            if let Some(id) = &container_record.id {
                self.by_container.insert(id.clone(), uid.clone());
            }
        }
        if workload.record.desired == Desired::Deleted {
            self.removals.entry(key).or_default().insert(uid.clone());
        } else {
            self.by_key.insert(key, uid.clone());
        }
        self.due.insert(starts::QueueKey::of(&workload));
        self.workloads.insert(uid.clone(), Box::new(workload));
        self.index_dependencies(&uid);
    }

    /// Something may have changed for it: the next pass looks at it.
    fn mark(&mut self, uid: &Uid) {
        if let Some(workload) = self.workloads.get(uid) {
            self.due.insert(starts::QueueKey::of(workload));
        }
    }

    fn mark_all(&mut self) {
        for workload in self.workloads.values() {
            self.due.insert(starts::QueueKey::of(workload));
        }
    }

    /// Forgets a workload whose row is gone, and marks what waited for its key.
    fn remove(&mut self, uid: &Uid) {
        self.unindex_dependencies(uid);
        self.release_affected_dependents(uid);
        let Some(workload) = self.workloads.remove(uid) else { return };
        if let Some(requeue_at) = workload.requeue_at {
            self.requeue_deadlines.remove(&(requeue_at, uid.clone()));
        }
        let key = workload.record.manifest.key.clone();
        let queue_key = starts::QueueKey::of(&workload);
        self.due.remove(&queue_key);
        self.start_limiter.remove(&queue_key);
        self.leave_pull(uid);
        self.remove_from_drain(&workload);
        self.engine_identity.stop_waiting(uid);
        self.store_state.dirty.remove(uid);
        self.by_container.retain(|_, owner| owner != uid);
        if self.by_key.get(&key) == Some(uid) {
            self.by_key.remove(&key);
        }
        if let Some(uids) = self.removals.get_mut(&key) {
            uids.remove(uid);
            if uids.is_empty() {
                self.removals.remove(&key);
            }
        }
        self.assign_cpus();
        if let Some(successor) = self.by_key.get(&key).cloned() {
            self.mark(&successor);
        }
        if workload.probe_target.is_some() {
            self.effects.push(Effect::Probe(uid.clone(), None));
        }
        self.publish_removed(&workload);
    }

    // --- commits -------------------------------------------------------------------------------

    /// Sends a transaction to the store.
    fn persist(
        &mut self,
        commit_kind: commits::CommitKind,
        changes_desired_state: bool,
        mut writes: Vec<Write>,
    ) -> CommitId {
        self.store_state.last_commit += 1;
        let id = CommitId(self.store_state.last_commit);
        writes.extend(self.images.attach_to_commit(id));
        self.store_state.commits.insert(id, commit_kind);
        self.effects.push(Effect::Persist(Commit { id, changes_desired_state, writes }));
        id
    }

    fn next_operation_id(&mut self) -> OperationId {
        self.last_operation_id += 1;
        OperationId(self.last_operation_id)
    }

    /// Whether a fault says that the engine as a whole is in trouble.
    fn indicates_engine_outage(kind: EngineErrorKind) -> bool {
        matches!(kind, EngineErrorKind::Unreachable)
    }
}

/// Of rows wanted under one key, all but one go: a declaration of unknown outcome was made again,
/// and holds all the same. The one that has a container stays, or else the one made last.
fn drop_duplicate_keys(records: &mut [WorkloadRecord]) -> Vec<WorkloadKey> {
    let mut rank: Vec<usize> = (0..records.len()).collect();
    rank.sort_by_key(|&n| {
        let record = &records[n];
        Reverse((record.current.is_some(), record.created_at_ms))
    });
    let mut seen_keys = BTreeSet::new();
    let mut duplicates = Vec::new();
    for n in rank {
        let record = &mut records[n];
        let key = record.manifest.key.clone();
        if record.desired != Desired::Deleted && !seen_keys.insert(key.clone()) {
            record.desired = Desired::Deleted;
            duplicates.push(key);
        }
    }
    duplicates
}
