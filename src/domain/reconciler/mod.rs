//! The reconciler, a pure state machine: `step(now, event)` returns effects. Nothing else mutates
//! the agent's state.
//!
//! Each event (a request, a commit result, an operation result, a container list or an engine
//! event) marks the workloads it may affect as due. One pass then plans each due workload, executes
//! the decision, and publishes any change in its status.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::domain::ids::{
    BootId, DnsLabel, EngineId, EngineKind, ListId, NameGenerator, OperationId, RequestId, StoreId,
    Uid, WorkloadKey,
};
use crate::domain::persistence::Persistence;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::event::Event;
use crate::domain::protocol::request::Request;
use crate::domain::protocol::scan::ManifestDirPath;
use crate::domain::record::journal_entry::{Entry, Seq};
use crate::domain::record::managed_images::ManagedImages;
use crate::domain::record::migration::EngineMigration;
use crate::domain::record::quiesce::Quiesce;
use crate::domain::record::{Desired, WorkloadRecord};
use crate::domain::spec::registry::Registries;
use crate::domain::state::{Cx, Env, Outbox, QueueKey, WorkloadTable};
use crate::domain::status::condition::ConditionType;
use crate::domain::status::node::NodeStatus;
use crate::domain::status::transition::TransitionReason;
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Timing;
use crate::domain::workload::Workload;
use capacity::Capacity;

pub use pass_stats::PassStats;

pub mod capacity;
mod clock;
mod commits;
mod connection;
mod deadlines;
mod deferred_removals;
mod dependencies;
mod directory;
mod drain;
mod execute;
mod full_compare;
mod identity;
mod images;
mod journal;
mod lost_processes;
mod migration;
mod networks;
mod one_off;
mod pass;
mod pass_stats;
mod probes;
mod publish;
mod pulls;
mod quiesce;
mod registries;
mod requests;
mod resize;
mod results;
mod start_limiter;
mod tasks;

#[cfg(test)]
mod tests;

/// The configuration and stored state from which a `Reconciler` starts.
#[derive(Debug)]
pub struct InitialState {
    /// The name of this node.
    pub node: String,
    /// The configured engine kind, or `auto` to use the engine that is detected.
    pub engine: &'static str,
    /// The ID of the store.
    pub store: StoreId,
    /// True if the store knows every container that was ever created from it.
    pub store_complete: bool,
    /// The ID of the engine that holds the containers, as recorded in the store.
    pub known_engine: Option<EngineId>,
    /// The kind of engine that last responded, as recorded in the store.
    pub known_engine_kind: Option<EngineKind>,
    /// The ID of the current boot.
    pub boot: BootId,
    /// The token that identifies this agent process as the owner of a journal entry.
    pub token: String,
    /// The journal entries left by an earlier agent process, in sequence order.
    pub entries: Vec<Entry>,
    /// The first journal sequence number that has never been used.
    pub next_seq: Seq,
    /// A random seed, so that generated container names differ between agent restarts.
    pub seed: u64,
    /// The workload records loaded from the store.
    pub records: Vec<WorkloadRecord>,
    /// Notices for the user from opening the store, such as a repair.
    pub notices: Vec<String>,
    /// The location of the manifests directory.
    pub manifests: ManifestDirPath,
    /// The quiesce (pause of reconciliation) that was active when the agent last exited, if any.
    pub quiesce: Option<Quiesce>,
    /// The configured image registries.
    pub registries: Arc<Registries>,
    /// The images that bargee pulled and may prune.
    pub pulled: ManagedImages,
    /// The stored state of a migration to another container engine.
    pub migration: EngineMigration,
    /// The CPUs and memory that the node offers to workloads.
    pub capacity: Capacity,
    /// The configurable periods, such as retry and polling intervals.
    pub timing: Timing,
}

/// The pure state machine that holds the agent's state and decides how to bring workloads to their
/// desired state.
#[derive(Debug)]
pub struct Reconciler {
    cx: Cx,
    name_generator: NameGenerator,

    dependents: dependencies::Dependents,
    deferred_removals: deferred_removals::DeferredRemovals,
    lost_processes: lost_processes::LostProcesses,
    start_limiter: start_limiter::StartLimiter,

    engine: EngineConnection,
    engine_identity: identity::EngineIdentity,
    migration: migration::MigrationState,
    journal: journal::Journal,
    pulls: pulls::Pulls,
    /// The applications whose network is being removed.
    networks_being_removed: BTreeSet<DnsLabel>,
    unused_networks: networks::UnusedNetworks,
    /// The in-flight operation of a workload whose engine calls have been timing out. Only one such
    /// operation runs at a time.
    slow_operation: Option<OperationId>,
    operations: FxHashMap<OperationId, Uid>,
    pending_commit: Option<requests::PendingCommit>,
    queued_requests: VecDeque<(RequestId, Request)>,
    capacity: Capacity,
    /// True if some workloads currently have exclusive CPUs.
    has_exclusive_cpus: bool,
    /// The workloads whose new resource limits the engine rejected, and whose previous limits must
    /// be restored.
    rejected_resizes: BTreeSet<Uid>,
    tasks: tasks::Tasks,
    directory: directory::DirectorySource,
    registries: registries::RegistryState,
    managed_images: Arc<ManagedImages>,
    /// Set while reconciliation is quiesced, that is, paused by the user.
    quiesced: Option<Quiesce>,
    drain: Option<drain::Drain>,
    status: Arc<NodeStatus>,
    pass_stats: PassStats,
    /// The reason attached to state transitions caused by the event being handled.
    transition_reason: TransitionReason,
}

/// The state of the connection to the container engine: reachability, event stream, and the
/// schedule of container list calls.
#[derive(Debug, Default)]
struct EngineConnection {
    up: bool,
    info: super::runtime::capabilities::EngineInfo,
    /// True once the engine has reported its `info` since the agent started.
    has_info: bool,
    error: String,
    unreachable_since: Option<BootInstant>,
    stream_up: bool,
    /// When the event stream was opened.
    stream_since: BootInstant,
    /// True if a start made by the agent did not appear on the event stream. The stream is then
    /// treated as down until it delivers an event again; merely reopening it is not enough.
    stream_unreliable: bool,
    /// True if the event stream was lost in an engine outage. Exits first seen in the next
    /// container list then count as interruptions.
    missed_events: bool,
    listed: bool,
    /// The container list call in flight, and the value of `activity_seq` when it was sent.
    list_in_flight: Option<(ListId, u64)>,
    next_list_at: Option<BootInstant>,
    last_list_id: u64,
    /// The stores of other agents that are running on this host.
    peer_agents: BTreeSet<StoreId>,
    /// This node's containers that no record of this store knows, by workload key.
    unclaimed: BTreeMap<WorkloadKey, super::runtime::container::ContainerSummary>,
}

impl EngineConnection {
    /// Returns the state of an engine that has not been contacted yet.
    fn not_yet_connected(since: BootInstant) -> Self {
        Self {
            unreachable_since: Some(since),
            error: "not connected yet".to_owned(),
            ..Self::default()
        }
    }
}

impl Reconciler {
    /// Creates a reconciler from the stored state. Also returns the initial effects, which publish
    /// that state.
    pub fn new(initial: InitialState, now: Now) -> (Self, Vec<Effect>) {
        let InitialState { node, store, boot, timing, .. } = initial;
        let env = Env { node, store, boot, now, timing, suspended: false };
        let mut store = Persistence::default();
        store.set_complete(initial.store_complete);
        let mut reconciler = Self {
            cx: Cx { env, workloads: WorkloadTable::default(), store, out: Outbox::default() },
            name_generator: NameGenerator::new(initial.seed),
            dependents: dependencies::Dependents::default(),
            deferred_removals: deferred_removals::DeferredRemovals::default(),
            lost_processes: lost_processes::LostProcesses::default(),
            start_limiter: start_limiter::StartLimiter::default(),
            engine: EngineConnection::not_yet_connected(now.instant),
            engine_identity: identity::EngineIdentity::new(
                initial.known_engine,
                initial.known_engine_kind,
                initial.engine,
            ),
            migration: migration::MigrationState::new(initial.migration),
            journal: journal::Journal::new(initial.token, initial.next_seq),
            pulls: pulls::Pulls::default(),
            networks_being_removed: BTreeSet::new(),
            unused_networks: networks::UnusedNetworks::default(),
            slow_operation: None,
            operations: FxHashMap::default(),
            pending_commit: None,
            queued_requests: VecDeque::new(),
            capacity: initial.capacity,
            has_exclusive_cpus: false,
            rejected_resizes: BTreeSet::new(),
            tasks: tasks::Tasks::default(),
            directory: directory::DirectorySource::new(initial.manifests),
            registries: registries::RegistryState::new(initial.registries),
            managed_images: Arc::new(initial.pulled),
            quiesced: None,
            drain: None,
            status: Arc::new(NodeStatus::default()),
            pass_stats: PassStats::default(),
            transition_reason: TransitionReason::AgentStart,
        };
        if !initial.notices.is_empty() {
            reconciler.cx.set_condition(ConditionType::StoreNotice, initial.notices.join("; "));
        }
        let mut records = initial.records;
        for key in drop_duplicate_keys(&mut records) {
            let text = format!("found two records for {key} in the store; removing one of them");
            reconciler.cx.out.warn(text);
        }
        reconciler.restore_workloads(records);
        reconciler.assign_cpus();
        reconciler.restore_quiesce(initial.quiesce);
        reconciler.start_replay(initial.entries);
        reconciler.run_pass();
        reconciler.sync_engine_identity();
        reconciler.publish_status();
        let effects = reconciler.cx.out.take_effects();
        (reconciler, effects)
    }

    /// Restores the workloads from their stored records.
    fn restore_workloads(&mut self, records: Vec<WorkloadRecord>) {
        for record in records {
            let mut workload = Workload::new(record);
            let context = self.cx.env.context();
            workload.restore(context);
            workload.reschedule_update_after_boot(context);
            self.restore_engine_wait(&mut workload);
            self.insert(workload);
        }
    }

    /// Handles one event and returns the effects for the caller to execute.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.update_clock(now);
        self.cx.workloads.advance_activity_seq();
        self.transition_reason = event.transition_reason(self.pending_commit.is_some());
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
            Event::ImagePulled(pull, id) => self.on_image_pulled(pull, id.as_str()),
            Event::ImageRemoved(id) => self.on_image_removed(id.as_str()),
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

        self.cx.out.take_effects()
    }

    /// Adds a workload to the table and the dependency index, and marks it as due.
    fn insert(&mut self, mut workload: Workload) {
        workload.set_capabilities(self.engine.info.capabilities);
        let uid = workload.uid().clone();
        self.cx.workloads.insert(workload);
        self.index_dependencies(&uid);
    }

    /// Removes a workload from every component after its record was deleted from the store.
    fn remove(&mut self, uid: &Uid) {
        self.unindex_dependencies(uid);
        self.release_affected_dependents(uid);
        let Some(workload) = self.cx.workloads.remove(uid) else { return };
        self.start_limiter.remove(&QueueKey::of(&workload));
        self.leave_pull(uid);
        self.remove_from_drain(&workload);
        self.engine_identity.stop_waiting(uid);
        self.cx.store.cancel_flush(uid);
        self.assign_cpus();
        if workload.probe.target.is_some() {
            self.cx.out.emit(Effect::Probe(uid.clone(), None));
        }
        self.publish_removed(&workload);
    }
}

/// Marks all but one of the records that share a key for removal, and returns the affected keys.
/// Duplicates arise when an apply with an unknown outcome is repeated and both commits succeed. The
/// record that has a container is kept, or else the newest one.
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
