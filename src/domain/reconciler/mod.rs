//! The reconciler, a pure state machine: `step(now, event)` returns effects. Nothing else mutates
//! the agent's state.
//!
//! Each event (a request, a commit result, an operation result, a container list or an engine
//! event) queues the workloads it may affect. One reconcile pass then decides the next steps for
//! each queued workload, executes them, and publishes any change in its status.
//!
//! The state and the logic live in components, such as the journal and the image manager, whose
//! fields are private. This module routes each event to them and fixes the order of their calls,
//! which is also the order of the effects.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::domain::admission::Admission;
use crate::domain::catalog::Catalog;
use crate::domain::cluster::assignment::AssignmentSnapshot;
use crate::domain::dependencies::{DependencyGraph, release_affected_dependents};
use crate::domain::engine::EngineMonitor;
use crate::domain::engine::connection::{handle_container_event, handle_probe_result};
use crate::domain::engine::identity::EngineIdentity;
use crate::domain::engine::recovery::{EngineRecovery, RecoveryRateLimit};
use crate::domain::gc::GarbageCollector;
use crate::domain::ids::{BootId, EngineId, EngineKind, StoreId, Uid, WorkloadKey};
use crate::domain::images::ImageManager;
use crate::domain::images::polls::TagPolls;
use crate::domain::journal::Journal;
use crate::domain::mode::NodeMode;
use crate::domain::operations::{Operations, report_stalled_pools};
use crate::domain::persistence::Persistence;
use crate::domain::ports::PortHandover;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{Effect, Event, ManifestDirPath};
use crate::domain::record::{
    AppliedChange, Desired, EngineMigration, Entry, ManagedImages, Quiesce, Seq, WorkloadRecord,
};
use crate::domain::releases::Releases;
use crate::domain::resources::{Capacity, ResourceManager};
use crate::domain::runtime::{Capabilities, ImageGcThresholds, MountCheck};
use crate::domain::sources::Sources;
use crate::domain::sources::cluster::ClusterSource;
use crate::domain::sources::directory::DirectorySource;
use crate::domain::sources::managed::ManagedSource;
use crate::domain::spec::{LocalSecrets, Registries};
use crate::domain::state::{Cx, Env, Outbox, WorkloadTable};
use crate::domain::status::{ConditionType, NodeStatus, TransitionReason};
use crate::domain::tasks::Tasks;
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Timing;
use crate::domain::workload::Workload;
use crate::util::text::count_of;

pub use pass::PassStats;

mod clock;
mod commits;
mod execute;
mod hooks;
mod mode;
mod pass;
mod publish;
mod requests;
mod results;

#[cfg(test)]
mod tests;

/// The configuration and stored state from which a `Reconciler` starts.
#[derive(Debug)]
pub struct InitialState {
    /// The name of this node.
    pub node: String,
    /// The configured engine kind, or `None` to use the engine that is detected.
    pub engine: Option<EngineKind>,
    /// The ID of the agent's state database, which labels every container that the agent creates.
    pub store: StoreId,
    /// True if every container labeled with this state database's ID has a record in the database.
    pub store_complete: bool,
    /// The ID of the container engine on which the agent created its containers, as recorded in the
    /// store.
    pub known_engine: Option<EngineId>,
    /// The kind of engine that last responded, as recorded in the store.
    pub known_engine_kind: Option<EngineKind>,
    /// How often the command that restarts the engine may run, or `None` if there is no command.
    pub engine_recovery: Option<RecoveryRateLimit>,
    /// The kernel's ID of the device's current boot.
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
    /// Messages for the user about opening the state database, such as that it was repaired.
    pub notices: Vec<String>,
    /// The location of the manifests directory.
    pub manifests: ManifestDirPath,
    /// The identifier of the node's cluster, or `None` if it has joined none. The identifier
    /// labels the containers of cluster workloads.
    pub cluster_identifier: Option<String>,
    /// The last change to its cluster assignments that the node applied, from its local store.
    pub applied_change: Option<AppliedChange>,
    /// The quiesce (pause of reconciliation) that was active when the agent last exited, if any.
    pub quiesce: Option<Quiesce>,
    /// The configured image registries.
    pub registries: Arc<Registries>,
    /// The names and versions of the device's own secrets.
    pub secrets: Arc<LocalSecrets>,
    /// The declared models and knowledge bases, and their last downloads.
    pub catalog: Arc<StoredCatalog>,
    /// The images that bargee pulled and may prune.
    pub pulled: ManagedImages,
    /// The disk usage at which unused images are removed.
    pub image_gc: ImageGcThresholds,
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
    admission: Admission,
    catalog: Catalog,
    dependencies: DependencyGraph,
    engine: EngineMonitor,
    engine_recovery: EngineRecovery,
    gc: GarbageCollector,
    images: ImageManager,
    journal: Journal,
    mode: NodeMode,
    operations: Operations,
    polls: TagPolls,
    ports: PortHandover,
    releases: Releases,
    resources: ResourceManager,
    sources: Sources,
    tasks: Tasks,
    /// The node status that was last published.
    status: Arc<NodeStatus>,
    pass_stats: PassStats,
    /// How often a reconcile loop was aborted at its iteration limit. Nonzero means a bug.
    loop_overruns: u64,
    /// The reason attached to state transitions caused by the event being handled.
    transition_reason: TransitionReason,
}

impl Reconciler {
    /// Creates a reconciler from the stored state. Also returns the initial effects, which publish
    /// that state.
    pub fn new(initial: InitialState, now: Now) -> (Self, Vec<Effect>) {
        let InitialState { node, store, boot, timing, .. } = initial;
        let env = Env {
            node,
            store,
            cluster_identifier: initial.cluster_identifier,
            boot,
            secrets: initial.secrets,
            now,
            is_clock_set: false,
            timing,
            capabilities: Capabilities::default(),
            suspended: false,
        };
        let identity =
            EngineIdentity::new(initial.known_engine, initial.known_engine_kind, initial.engine);
        let images =
            ImageManager::new(initial.registries, initial.pulled, initial.image_gc, &env.boot);
        let sources = Sources {
            directory: DirectorySource::new(initial.manifests),
            cluster: ClusterSource::new(initial.applied_change, &initial.capacity),
            managed: ManagedSource::default(),
        };
        let mut store = Persistence::default();
        store.set_complete(initial.store_complete);
        let mut reconciler = Self {
            cx: Cx { env, workloads: WorkloadTable::default(), store, out: Outbox::default() },
            admission: Admission::default(),
            catalog: Catalog::new(initial.catalog),
            dependencies: DependencyGraph::default(),
            engine: EngineMonitor::new(now.instant, identity, initial.migration),
            engine_recovery: EngineRecovery::new(initial.engine_recovery),
            gc: GarbageCollector::default(),
            images,
            journal: Journal::new(initial.token, initial.next_seq),
            mode: NodeMode::default(),
            operations: Operations::new(initial.seed),
            polls: TagPolls::default(),
            ports: PortHandover::default(),
            releases: Releases::default(),
            resources: ResourceManager::new(initial.capacity),
            sources,
            tasks: Tasks::default(),
            status: Arc::default(),
            pass_stats: PassStats::default(),
            loop_overruns: 0,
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
        for record in records {
            let mut workload = Workload::new(record);
            workload.restore(reconciler.cx.env.context());
            workload.on_client_lost();
            workload.reschedule_update_after_boot(reconciler.cx.env.context());
            reconciler.engine.restore_wait(&reconciler.cx, &mut workload);
            reconciler.insert(workload);
        }
        let Self { cx, dependencies, journal, mode, resources, .. } = &mut reconciler;
        dependencies.remote.begin_startup(cx);
        resources.assign_cpus(cx);
        mode.restore_quiesce(cx, initial.quiesce);
        journal.start_replay(cx, initial.entries);
        reconciler.advance_downloads();
        reconciler.run_pass();
        reconciler.catalog.send_layout(&mut reconciler.cx);
        reconciler.sync_engine_identity();
        reconciler.publish_status();
        let effects = reconciler.cx.out.take_effects();
        (reconciler, effects)
    }

    /// Handles one event and returns the effects for the caller to execute.
    pub fn step(&mut self, now: Now, event: Event) -> Vec<Effect> {
        self.update_clock(now);
        self.cx.workloads.advance_activity_seq();
        self.transition_reason = event.transition_reason(!self.admission.is_idle());
        let Self { cx, engine, images, tasks, .. } = self;
        match event {
            Event::Deadline => {}
            Event::ClockSet => self.on_clock_set(),
            Event::Stopping => self.on_stopping(),
            Event::Drain(per_container) => self.on_drain(per_container),
            Event::Request(request_id, request) => self.on_request(request_id, request),
            Event::Committed(commit, result) => self.on_committed(commit, result),
            Event::StreamUp(info) => engine.on_stream_up(cx, info),
            Event::StreamDown(error) => engine.on_stream_down(cx, &error),
            Event::StreamLost => engine.on_stream_lost(),
            Event::Migration(progress) => engine.on_migration_progress(cx, progress),
            Event::Identity { id, is_in_data_root } => engine.set_reported_id(id, is_in_data_root),
            Event::EngineRecoveryDone(started, result) => {
                self.engine_recovery.on_command_done(cx, started, &result)
            }
            Event::Container(event) => engine.on_container_event(cx, &event),
            Event::MissedContainerEvent(event) => handle_container_event(cx, &event),
            Event::ProcessGone(id, pid) => engine.on_process_gone(cx, &id, pid),
            Event::MountsChecked(checks) => self.on_mounts_checked(checks),
            Event::PoolsStalled(pools) => report_stalled_pools(cx, &pools),
            Event::PolicyViolations(found) => self.on_policy_violations(&found),
            Event::ProbeResult(uid, result) => handle_probe_result(cx, uid, result),
            Event::HooksDone(uid, id, outcome) => self.on_hooks_done(&uid, id, outcome),
            Event::PeerAgents(stores) => engine.set_peer_agents(stores),
            Event::ListDone(list, result) => {
                if let Some(orphans) = engine.on_container_list(cx, &self.journal, list, result) {
                    self.gc.defer_orphans(orphans);
                }
            }
            Event::OperationDone(operation, result) => self.on_operation_done(operation, result),
            Event::PullProgress(pull, progress) => images.on_progress(cx, tasks, pull, progress),
            Event::PullPhase(pull, phase) => images.set_phase(cx, tasks, pull, phase),
            Event::PullTraffic(pull, traffic) => images.on_traffic(pull, traffic),
            Event::ImagePulled(pull, id) => images.on_image_pulled(cx, pull, id.as_str()),
            Event::ImageUpToDate(pull, id) => images.on_image_resolved(cx, pull, id.as_str()),
            Event::ImageLoaded(id) => images.on_image_loaded(cx, id.as_str()),
            Event::ImageReplaced(id) => images.on_image_replaced(cx, id.as_str()),
            Event::TagLoaded(tag) => ImageManager::on_image_provided(cx, &tag),
            Event::TagPolled(result) => self.polls.on_polled(cx, result),
            Event::ImageDiskUsage(percent) => images.on_disk_usage(cx, percent),
            Event::ImageGcStepDone(step) => images.on_gc_step_done(cx, tasks, step),
            Event::ImageRemoved(id) => images.on_image_removed(cx, id.as_str()),
            Event::PullDone(pull, result) => images.on_pull_done(cx, tasks, pull, &result),
            Event::Catalog(event) => self.catalog.on_event(cx, tasks, event),
            Event::SourceSnapshot(source, scan) => self.sources.on_snapshot(source, *scan),
            Event::DirectoryMoved(location) => {
                self.sources.directory = DirectorySource::new(location)
            }
            Event::Assignments(snapshot) => self.on_assignments(*snapshot),
            Event::HeartbeatRenewed(lease) => self.sources.cluster.on_renewal(cx, lease),
            Event::ClusterConnection(state) => self.sources.cluster.on_connection(cx, state),
            Event::ClusterJoin(status) => ClusterSource::on_join(cx, status),
            Event::Managed(snapshot) => self.sources.managed.on_snapshot(snapshot),
            Event::ControllerConnection(state) => self.sources.managed.on_connection(cx, state),
            Event::LocalApiProblem(problem) => self.sources.managed.on_local_api(cx, problem),
        }
        self.process_expired_deadlines();
        self.advance_downloads();
        self.run_pass();
        self.catalog.send_layout(&mut self.cx);
        self.advance_drain();
        self.sync_engine_identity();
        self.advance_engine_recovery();
        self.run_journal_work();
        self.undo_rejected_resizes();
        self.record_finished_downloads();
        self.sync_sources();
        self.advance_polls();
        self.flush();
        self.publish_status();
        self.cx.out.take_effects()
    }

    /// Returns when the reconciler needs an `Event::Deadline` if no other event arrives first.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let deadlines = [
            self.cx.workloads.next_deadline(),
            self.cx.store.next_deadline(),
            self.catalog.next_deadline(&self.cx, self.can_commit_changes()),
            self.dependencies.remote.startup_deadline(),
            self.engine.next_deadline(),
            self.engine_recovery.next_deadline().filter(|_| self.can_restart_engine()),
            self.engine_recovery.command_deadline(),
            self.images.next_deadline(&self.cx.env.timing),
            self.journal.next_deadline(self.can_clean_up()),
            self.mode.next_deadline(),
            self.operations.next_deadline(),
            self.sources.next_deadline().filter(|_| self.can_commit_changes()),
        ];
        deadlines.into_iter().flatten().min()
    }

    fn on_assignments(&mut self, snapshot: AssignmentSnapshot) {
        if let Some(states) = self.sources.cluster.on_snapshot(&mut self.cx, snapshot) {
            self.dependencies.remote.update(&mut self.cx, states);
        }
        // Begin the commit before the reconcile pass. The pass then skips a workload that the
        // snapshot stops. Otherwise that workload could start, if the same snapshot also satisfies
        // its dependencies.
        self.sync_sources();
    }

    fn on_mounts_checked(&mut self, checks: Vec<MountCheck>) {
        for check in checks {
            let uid = check.uid.clone();
            if self.cx.workloads.get_mut(&uid).is_some_and(|it| it.on_mounts_checked(check)) {
                self.cx.workloads.mark(&uid);
            }
        }
    }

    fn on_policy_violations(&mut self, found: &[String]) {
        let Some(first) = found.first() else {
            self.cx.out.conditions.clear(ConditionType::PolicyViolation);
            return;
        };
        let count = count_of(found.len(), "workload", "workloads");
        let text =
            format!("{count} cannot be started again; change the manifests or the policy; {first}");
        self.cx.warn_condition(ConditionType::PolicyViolation, text);
    }

    fn process_expired_deadlines(&mut self) {
        self.cx.workloads.mark_expired(self.cx.now());
        self.dependencies.remote.expire_startup(&mut self.cx);
        self.images.fail_stalled_pulls(&mut self.cx, &mut self.tasks);
        self.with_possible_resume(|Self { cx, mode, .. }| mode.end_quiesce_if_expired(cx));
        self.engine.check_list_deadline(&mut self.cx);
        self.engine.expire_waits(&mut self.cx);
        self.engine_recovery.abandon_overdue_command(&mut self.cx);
    }

    fn advance_downloads(&mut self) {
        self.catalog.advance_downloads(&mut self.cx, &mut self.tasks, self.images.registries());
    }

    fn sync_engine_identity(&mut self) {
        let Self { cx, engine, images, .. } = self;
        engine.sync_identity(cx, |cx, migrated| images.replace_managed(cx, migrated));
    }

    fn advance_engine_recovery(&mut self) {
        let may_run = self.can_restart_engine();
        self.engine_recovery.advance(&mut self.cx, may_run);
    }

    /// Returns true if the command that restarts the engine may run now. It waits for container
    /// starts in flight, because Docker can leak the host ports of a start that it interrupts.
    fn can_restart_engine(&self) -> bool {
        self.can_clean_up() && !self.operations.has_start_in_flight()
    }

    /// Returns true if containers and networks that belong to no workload may be removed now.
    fn can_clean_up(&self) -> bool {
        self.engine.is_ready() && !self.cx.env.suspended
    }

    /// Performs the background work of the write-ahead journal: retries failed writes, removes
    /// orphaned containers and unused networks, and checks whether the replay at startup has
    /// finished.
    fn run_journal_work(&mut self) {
        self.journal.retry_failed_writes(&mut self.cx);
        if self.can_clean_up() {
            self.journal.run_orphan_cleanup(&mut self.cx);
            if !self.journal.is_removing_orphans() {
                self.gc.remove_unused_networks(&mut self.cx);
            }
        }
        self.journal.check_replay(&mut self.cx, self.engine.is_ready());
    }

    /// Adds a workload to the in-memory state and the dependency index, and queues it for
    /// reconciliation.
    fn insert(&mut self, workload: Workload) {
        let uid = workload.uid().clone();
        self.cx.workloads.insert(workload);
        self.dependencies.index(&mut self.cx, &uid);
    }

    /// Removes a workload from every component after its record was deleted from the store.
    fn remove(&mut self, uid: &Uid) {
        self.tasks.end_all_of_removed(&mut self.cx, uid);
        self.dependencies.unindex(&mut self.cx, uid);
        release_affected_dependents(&mut self.cx, uid);
        let Some(workload) = self.cx.workloads.remove(uid) else { return };
        self.operations.stop_waiting(&workload);
        self.images.leave_pull(&mut self.cx, &mut self.tasks, uid);
        self.catalog.forget_workload(uid);
        self.mode.remove_from_drain(&workload);
        self.engine.stop_waiting(uid);
        self.cx.store.cancel_flush(uid);
        self.sources.request_sync();
        self.resources.assign_cpus(&mut self.cx);
        if workload.probe_target().is_some() {
            self.cx.out.emit(Effect::Probe(uid.clone(), None));
        }
        if let Some(id) = workload.running_hooks() {
            self.cx.out.emit(Effect::CancelHooks(id));
        }
        self.publish_removed(&workload);
    }
}

/// Finds stored workload records with the same name, marks all but one for removal, and returns the
/// affected names. Keeps the record that has a container, or else the newest one.
///
/// Duplicates arise when an apply with an unknown outcome is repeated and both commits succeed.
fn drop_duplicate_keys(records: &mut [WorkloadRecord]) -> Vec<WorkloadKey> {
    let mut ranked: Vec<_> = records.iter_mut().collect();
    ranked.sort_by_key(|record| Reverse((record.current.is_some(), record.created_at_ms)));
    let mut seen_keys = BTreeSet::new();
    let mut duplicates = Vec::new();
    for record in ranked {
        let key = record.manifest.key.clone();
        if record.desired != Desired::Deleted && !seen_keys.insert(key.clone()) {
            record.desired = Desired::Deleted;
            duplicates.push(key);
        }
    }
    duplicates
}
