//! The reconciler's in-memory state of one workload.
//!
//! The desired state (`record.desired`), the observed state (`observed`) and the agent's own
//! pending actions (`in_flight`, `record.requests.stop`) are kept separate. Otherwise a requested
//! stop could not be told apart from a crash.

pub mod dependency_state;
pub(crate) mod engine_lost;
pub(crate) mod events;
pub mod external_removal;
pub mod failure_log;
pub mod health;
pub mod one_off;
pub mod resize;
pub mod restart;
pub(crate) mod retire;
pub mod rollout;
pub(crate) mod stop;
pub(crate) mod timeouts;

use std::sync::Arc;

use crate::domain::ids::{
    CommitId, ContainerId, ContainerName, OperationId, SpecHash, TaskId, Uid, WorkloadKey,
};
use crate::domain::record::container::{ContainerRecord, NextStart, Run, RunHealth, StopRequest};
use crate::domain::record::resources::ResourceUpdate;
use crate::domain::record::{Backoff, BootScopedInstant, Desired, WorkloadRecord};
use crate::domain::runtime::container::{
    ContainerDetails, ContainerState, ContainerSummary, Observation,
};
use crate::domain::runtime::error::{EngineError, PullErrorReason};
use crate::domain::runtime::probe::{ProbeResult, ProbeTarget};
use crate::domain::spec::hash::is_comparable;
use crate::domain::spec::workload::{Image, PullPolicy};
use crate::domain::status::workload::{RejectedResize, WorkloadStatus};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::dependency_state::DependencyState;
use crate::domain::workload::external_removal::ExternalRemoval;
use crate::domain::workload::failure_log::LoggedState;
use crate::domain::workload::restart::shutdown_exits::ExitUndo;
use crate::domain::workload::restart::stable::StableUndo;
use crate::domain::workload::timeouts::LastTimeout;
use crate::limits;

/// Identifies one of a workload's containers by its role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    /// The workload's active container.
    Current,
    /// The container that is being created.
    Next,
    /// The first of the containers that are awaiting removal.
    Retired,
    /// The container to roll back to until an updated container has become stable.
    Previous,
}

impl Slot {
    /// Returns true if the container in this slot is allowed to run. Retired and previous
    /// containers are meant to be stopped.
    pub fn may_run(self) -> bool {
        matches!(self, Self::Current | Self::Next)
    }
}

/// The engine operation that is in progress for a workload.
#[derive(Clone, PartialEq, Debug)]
pub struct InFlight {
    pub id: OperationId,
    pub kind: InFlightKind,
    /// Whether the operation was sent or is still waiting for its store commit.
    pub dispatch: Dispatch,
    /// The resource limits that are applied as part of the operation, if any.
    pub resource_update: Option<ResourceUpdate>,
}

/// Whether an engine operation was sent or is waiting for its store commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dispatch {
    /// The operation was sent to the engine.
    Sent,
    /// The operation is sent once its commit is durable.
    AfterCommit,
    /// The operation is sent once its commit is durable, or at this time at the latest. Used for
    /// starts, so that a stalled store does not keep a workload down.
    AfterCommitOr(BootInstant),
}

/// The kind of operation that is in progress for a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "one for each operation of the engine")]
pub enum InFlightKind {
    Inspect(Slot),
    CheckPaths,
    /// Checks the preconditions of an update to this generation.
    Preflight(u64),
    Create,
    Start(Slot),
    Signal(Slot),
    /// Changes the resource limits of the current container.
    Resize,
    /// Sends a signal that a user requested with this task.
    Kill(TaskId),
    /// Reads a failed container's output, giving up at this time.
    ReadOutput(BootInstant),
    Remove,
    RemoveNetwork,
    /// Deletes the workload's record in this commit. This is a store write and not an engine call.
    DeleteRecord(CommitId),
}

/// The stage of an image pull.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PullPhase {
    /// The pull is waiting for a free pull slot.
    #[default]
    Queued,
    /// The engine is downloading the image.
    Downloading,
    /// The image is downloaded and is being synced to disk.
    Syncing,
}

/// An external condition that keeps a workload from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BlockedOn {
    /// A host path that the container needs is missing. The string is the status message.
    HostPath(String),
    /// An earlier workload with the same key is still being removed.
    OldWorkloadRemoval,
    /// The container with this name has the same workload key but was created with another store.
    ForeignContainer(String),
}

/// Everything that the reconciler knows about one workload: its persisted record and its in-memory
/// state.
#[derive(Debug)]
pub struct Workload {
    /// The part of the workload's state that is persisted.
    record: WorkloadRecord,
    /// The spec hash of the workload's current manifest.
    pub desired_hash: SpecHash,
    /// The workload's relation to its dependencies and dependents.
    pub dependencies: DependencyState,
    /// True if the workload has pending work that is deferred because reconciliation is paused.
    pub awaits_resume: bool,
    /// The external condition that keeps the workload from starting, if any.
    pub blocked_on: Option<BlockedOn>,
    /// True if the engine cannot start an exited container again, so each restart creates a new
    /// one.
    pub recreate_on_restart: bool,
    /// True if the agent runs the health checks because the engine does not.
    pub agent_runs_probes: bool,
    /// When the reconciler next revisits the workload if no event arrives.
    pub requeue_at: Option<BootInstant>,
    /// The workload's last published status.
    pub status: Option<Arc<WorkloadStatus>>,
    pub persist: PersistState,
    pub observed: ObservedState,
    pub operation: OperationState,
    pub restart: RestartState,
    pub stop: StopState,
    pub cleanup: CleanupState,
    pub pull: PullState,
    pub rollout: RolloutState,
    pub names: NameTracking,
    pub probe: ProbeState,
}

/// Whether the record differs from the store, and how urgently it must be written.
#[derive(Debug, Default)]
pub struct PersistState {
    /// True if `record` has changes that are not written to the store yet.
    pub dirty: bool,
    /// True if the record says that the workload has finished and must be written immediately.
    /// Otherwise the job would run again after a power cut.
    pub flush_now: bool,
    /// True while a change to the workload's desired state is being committed. No engine operation
    /// or record write starts until then.
    pub commit_pending: bool,
}

/// What the engine last reported about the workload's containers, and how current that is.
#[derive(Debug, Default)]
pub struct ObservedState {
    /// The last observed state of `record.current`.
    pub current: Observation,
    /// The last observed state of `record.next`.
    pub next: Observation,
    /// The last observed state of the first container in `record.retired`.
    pub retired: Observation,
    /// The last observed state of `record.previous`.
    pub previous: Observation,
    /// For each `Slot`, whether an event arrived since the container was last inspected. A stale
    /// observation is still shown in the status, but no decision is based on it.
    pub stale: [bool; 4],
    /// Containers in the last container list that have this workload's labels but are not in its
    /// record.
    pub untracked: Vec<ContainerSummary>,
    /// Containers for which an event arrived while an operation was in flight. The operation's
    /// result may predate those events.
    pub events_during_op: Vec<ContainerId>,
    /// Sequence number of the workload's last event, operation start or operation result. A
    /// container list requested before that is outdated for this workload.
    pub last_activity_seq: u64,
    /// True if the record has no container and the last container list may predate an event for
    /// this workload. The workload then waits for the next list.
    pub needs_relist: bool,
    /// True if the event stream was lost, so an exit discovered now happened while no events were
    /// received.
    pub missed_events: bool,
    /// The container that this agent process last started or observed running, so that the cause of
    /// its exit is known.
    pub last_seen_running: Option<ContainerId>,
    /// A container that the agent started, and the deadline by which its start event must appear on
    /// the event stream.
    pub start_expected: Option<(ContainerId, BootInstant)>,
    /// True if the event for the start that is in flight has already arrived.
    pub start_event_received: bool,
    /// Whether the current container is being removed outside the agent.
    pub external_removal: ExternalRemoval,
}

/// The engine operation in flight, and the retry state after operations with unknown results.
#[derive(Debug, Default)]
pub struct OperationState {
    /// The engine operation in progress. A workload has at most one.
    pub in_flight: Option<InFlight>,
    /// No engine call is made before this time. Set after a call whose result is unknown, or when
    /// an inspect must be repeated.
    pub retry_at: Option<BootInstant>,
    /// Number of consecutive engine calls whose result is unknown.
    pub unknown_results: u32,
    /// Which kind of engine call last timed out. Workloads whose calls time out share a single
    /// worker.
    pub last_timeout: LastTimeout,
}

/// In-memory state for classifying container exits and counting failures.
#[derive(Debug, Default)]
pub struct RestartState {
    /// True once the agent has been told to shut down. Every container exit discovered from then on
    /// counts as part of the shutdown.
    pub shutting_down: bool,
    /// The state before each exit of the last few seconds, kept to undo the exit's effects if a
    /// shutdown follows.
    pub recent_exits: Vec<ExitUndo>,
    /// The backoff state from before the current run was marked stable, kept in case that run had
    /// already exited.
    pub stable_undo: Option<StableUndo>,
    /// Number of failures recorded since the agent started. Tasks compare it with its earlier value
    /// to detect new failures.
    pub failures: u64,
    /// The failures and crash-loop state that have already been logged.
    pub logged: LoggedState,
    /// The container whose start failed, if any.
    pub failed_to_start: Option<ContainerId>,
}

/// Stop signals that were sent or requested, and the deadlines after which SIGKILL follows.
#[derive(Debug, Default)]
pub struct StopState {
    /// When SIGKILL follows the stop signal that was sent to the container.
    pub deadline: Option<BootInstant>,
    /// True if the latest stop was already in the record when it was planned, so its signal may
    /// have been sent before.
    pub is_repeated: bool,
    /// The container run that was sent SIGKILL because it did not exit after its stop signal.
    pub killed: Option<StopRequest>,
    /// Set while the record has a stop request for a container that should now keep running. An
    /// exit before this time is attributed to that request.
    pub unconfirmed_until: Option<BootInstant>,
    /// When SIGKILL follows the stop signal sent to the previous container, which was started
    /// outside the agent.
    pub previous_deadline: Option<BootInstant>,
    /// A signal that a user requested and that has not been sent yet, with its task.
    pub pending_kill: Option<(TaskId, String)>,
}

/// Progress in removing the workload's retired containers and its network.
#[derive(Debug, Default)]
pub struct CleanupState {
    /// When the first container awaiting removal is force-removed after its stop signal, or when a
    /// failed removal is retried.
    pub retired_deadline: Option<BootInstant>,
    /// No container is removed before this time, because the store failed to write the journal
    /// entry for the removal.
    pub removal_retry_at: Option<BootInstant>,
    /// The error from the last failed attempt to remove a retired container.
    pub removal_error: String,
    /// Retired containers that could not be removed and were running when last inspected.
    pub running_retired: Vec<ContainerName>,
    /// Number of consecutive failed container removals. Once it reaches the number of retired
    /// containers, each has been tried.
    pub failed_removals: usize,
    /// True once the application's network has been removed during this workload's removal.
    pub network_removed: bool,
}

/// The progress and the last result of pulling the workload's image.
#[derive(Debug, Default)]
pub struct PullState {
    /// True while the workload is waiting for its image to be pulled.
    pub active: bool,
    /// The stage of the image pull that the workload is waiting for.
    pub phase: PullPhase,
    /// The generation for which the image has already been pulled.
    pub pulled_generation: u64,
    /// The number of the rebuild for which an image pull has already been attempted.
    pub pulled_rebuild: u64,
    /// A failed pull and its image. The failure is handled once no operation is in flight.
    pub error: Option<(Image, EngineError)>,
    /// Why the workload's last image pull failed, if the reason is known.
    pub error_reason: Option<PullErrorReason>,
    /// Number of image pulls that stalled since the last successful one.
    pub stalls: u32,
    /// The image that was last pulled for a revision older than the desired one.
    pub pulled_old_image: Option<Image>,
}

/// In-memory state of the current update or rebuild.
#[derive(Debug, Default)]
pub struct RolloutState {
    /// The number of the last rebuild that failed since the agent started.
    pub rebuild_failed: u64,
    /// The number of the last rebuild whose image pull failed, and the error message.
    pub rebuild_pull_error: Option<(u64, String)>,
    /// True if the container was not running when a rebuild was requested. It then stays stopped
    /// while the image is pulled.
    pub stopped_until_rebuilt: bool,
    /// The generation for which the update's preflight check has passed.
    pub preflight_generation: Option<u64>,
    /// The last resize that the engine rejected since the agent started.
    pub rejected_resize: Option<RejectedResize>,
}

/// Container names that the journal tracks because a create may still complete under them.
#[derive(Debug, Default)]
pub struct NameTracking {
    /// True if the engine reported that the reserved container name is already in use.
    pub conflict: bool,
    /// Container names under which the engine may still create a container, because the result of a
    /// create is unknown or the agent crashed during it.
    pub unconfirmed_creates: Vec<ContainerName>,
    /// Container names whose journal entries are resolved with the next write of the workload's
    /// record.
    pub resolved: Vec<ContainerName>,
    /// Container names that have no container now, but for which a late create may still complete.
    /// The journal checks each of them once more.
    pub recheck: Vec<ContainerName>,
}

/// The health probe that the agent runs for the workload, on engines that do not run probes.
#[derive(Debug, Default)]
pub struct ProbeState {
    /// The container run that the agent's health prober was told to probe.
    pub target: Option<ProbeTarget>,
    /// The latest result from the agent's health prober.
    pub result: Option<ProbeResult>,
}

impl Workload {
    /// Creates the in-memory state for a record from the store or from an apply. Nothing has been
    /// observed yet.
    pub fn new(mut record: WorkloadRecord) -> Self {
        Self {
            desired_hash: record.drop_unrecoverable_revisions(),
            restart: RestartState {
                logged: LoggedState::new(record.runs.crash_looping),
                ..RestartState::default()
            },
            record,
            dependencies: DependencyState::default(),
            awaits_resume: false,
            blocked_on: None,
            recreate_on_restart: false,
            agent_runs_probes: false,
            requeue_at: None,
            status: None,
            persist: PersistState::default(),
            observed: ObservedState::default(),
            operation: OperationState::default(),
            stop: StopState::default(),
            cleanup: CleanupState::default(),
            pull: PullState::default(),
            rollout: RolloutState::default(),
            names: NameTracking::default(),
            probe: ProbeState::default(),
        }
    }

    /// Returns the part of the workload's state that is persisted.
    pub fn record(&self) -> &WorkloadRecord {
        &self.record
    }

    pub(crate) fn uid(&self) -> &Uid {
        &self.record.uid
    }

    pub(crate) fn key(&self) -> &WorkloadKey {
        &self.record.manifest.key
    }

    /// Returns the record for a change that still has to be written to the store.
    pub fn record_mut(&mut self) -> &mut WorkloadRecord {
        self.persist.dirty = true;
        &mut self.record
    }

    /// Returns the record for a change that the caller commits to the store, or has committed.
    pub fn committed_record_mut(&mut self) -> &mut WorkloadRecord {
        &mut self.record
    }

    /// Returns the container in `slot`. Returns `None` if the slot is empty, or only has a revision
    /// from which a container will be recreated.
    pub fn container(&self, slot: Slot) -> Option<&ContainerRecord> {
        let is_created = |container: &&ContainerRecord| container.id.is_some();
        match slot {
            Slot::Current => self.record.current.as_ref().filter(is_created),
            Slot::Next => self.record.next.as_ref(),
            Slot::Retired => self.record.retired.first(),
            Slot::Previous => {
                self.record.previous.as_ref().map(|p| &p.container).filter(is_created)
            }
        }
    }

    /// Returns the last observed state of the container in `slot`.
    pub fn observation(&self, slot: Slot) -> &Observation {
        match slot {
            Slot::Current => &self.observed.current,
            Slot::Next => &self.observed.next,
            Slot::Retired => &self.observed.retired,
            Slot::Previous => &self.observed.previous,
        }
    }

    /// Returns true if the container in `slot` must be inspected before any decision about it is
    /// made.
    pub fn needs_inspect(&self, slot: Slot) -> bool {
        let is_outdated =
            self.observed.stale[slot as usize] || *self.observation(slot) == Observation::Unknown;
        is_outdated && self.container(slot).is_some()
    }

    /// Marks the observed state of the container in `slot` as outdated, so that it is inspected
    /// again.
    pub fn mark_stale(&mut self, slot: Slot) {
        self.observed.stale[slot as usize] = true;
    }

    /// Replaces the observed state of the container in `slot` and clears its stale flag.
    pub fn set_observation(&mut self, slot: Slot, observation: Observation) {
        self.observed.stale[slot as usize] = false;
        match slot {
            Slot::Current => self.observed.current = observation,
            Slot::Next => self.observed.next = observation,
            Slot::Retired => self.observed.retired = observation,
            Slot::Previous => self.observed.previous = observation,
        }
    }

    /// Returns true if the container in `slot` may have a live process, including when its state is
    /// unknown.
    pub fn may_be_running(&self, slot: Slot) -> bool {
        match self.observation(slot) {
            Observation::Unknown => self.container(slot).is_some(),
            Observation::Absent => false,
            Observation::Present(details) => details.state.is_live(),
        }
    }

    /// Returns the slot of the container with this ID.
    pub fn slot_of(&self, id: &ContainerId) -> Option<Slot> {
        [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired]
            .into_iter()
            .find(|&slot| self.container(slot).and_then(|i| i.id.as_ref()) == Some(id))
    }

    /// Drops the first container from the removal queue after it was removed. Does nothing while an
    /// operation is in flight, because that operation's result reports the removal.
    pub fn pop_retired_if_idle(&mut self) {
        if self.operation.in_flight.is_none() {
            self.pop_retired();
        }
    }

    /// Returns true if the current container should be replaced now, because it differs from the
    /// desired spec or a rebuild was requested.
    pub fn needs_update(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        if self.rebuild_pending() {
            return true;
        }
        if self.update_in_backoff() || self.dependencies.old_revision_active {
            return false;
        }
        if !is_comparable(&current.spec_hash) {
            // The spec hash was computed by another agent version and cannot be compared. Use the
            // generation, so that an agent upgrade recreates nothing.
            return current.generation < self.record.generation;
        }
        current.spec_hash != self.desired_hash && current.generation <= self.record.generation
    }

    /// Returns true if the desired state has changed so that the container in `slot` should no
    /// longer be created or started.
    pub fn is_superseded(&self, slot: Slot) -> bool {
        let is_outdated = match slot {
            // The current container is still wanted while the update's image is being pulled.
            Slot::Current => self.needs_update() && !self.pull.active,
            Slot::Next if self.next_precedes_rebuild() => true,
            // The current container already matches the desired state, so no new one is needed.
            Slot::Next if !self.has_no_container() && !self.needs_update() => true,
            Slot::Next | Slot::Retired | Slot::Previous => {
                self.container(slot).is_some_and(|i| i.spec_hash != *self.next_hash())
            }
        };
        is_outdated || self.record.desired != Desired::Running
    }

    /// Returns true if the workload still needs the image that is being pulled for it.
    pub fn needs_pull(&self) -> bool {
        let record = &self.record;
        self.pull.active
            && record.desired == Desired::Running
            && record.manifest.spec.pull != PullPolicy::Never
            && (self.has_no_container() || self.needs_update())
    }

    /// Returns true if the engine has rejected the container five times in a row, after which the
    /// agent stops retrying.
    pub fn retries_exhausted(&self) -> bool {
        self.record.backoff.rejections >= limits::MAX_REJECTIONS
    }

    /// Returns when the workload's backoff ends, if that is in the future and the backoff began in
    /// this boot.
    pub fn backoff_deadline(&self, context: Context) -> Option<BootInstant> {
        let wait = self.record.backoff.until.as_ref()?;
        (wait.boot == *context.boot && wait.instant > context.now.instant).then_some(wait.instant)
    }

    // --- inspect results ---

    /// Updates the workload with the result of inspecting the container in `slot`.
    pub fn observe(&mut self, slot: Slot, mut details: ContainerDetails, context: Context) {
        self.add_probe_result(slot, &mut details);
        self.operation.unknown_results = 0;
        self.operation.retry_at = None;
        if let Some(container) = self.container_mut(slot)
            && container.id.as_ref() != Some(&details.id)
        {
            container.id = Some(details.id.clone());
            let name = container.name.clone();
            self.persist.dirty = true;
            // The missing part of a partially created container may still appear, even after the
            // first part is removed, so its create stays unconfirmed.
            if !(details.is_partially_created() && self.names.unconfirmed_creates.contains(&name)) {
                self.on_created(slot, name);
            }
        } else if slot == Slot::Next && !details.is_partially_created() {
            // The create was repeated under the same name, so its journal entry can be resolved.
            self.names.resolved.extend(self.record.next.as_ref().map(|next| next.name.clone()));
        }
        if slot == Slot::Retired && !details.state.is_live() {
            self.mark_retired_not_running();
        }
        let state = details.state.clone();
        let code = details.exit_code;
        let ran = details.started_at_ns != 0;
        let health = self.known_health(slot, &details);
        if slot.may_run() && ran {
            self.record_run(slot, &details, context);
        }
        if slot == Slot::Previous && !state.is_live() {
            self.stop.previous_deadline = None;
        }
        if state == ContainerState::Running && slot.may_run() {
            self.mark_running(context);
            self.observed.last_seen_running = Some(details.id.clone());
        }
        if matches!(state, ContainerState::Removing | ContainerState::Stopping) {
            self.operation.retry_at =
                Some(context.now.instant + Millis(limits::TRANSITIONAL_STATE_POLL_INTERVAL_MS));
        }
        let was_seen_running = self.was_seen_running(&details);
        self.set_observation(slot, Observation::Present(Box::new(details)));
        if slot == Slot::Current {
            self.record_health_change(health, context);
        }
        self.track_external_removal(slot, &state, context);
        match (slot, state) {
            (Slot::Next, ContainerState::Running) => self.promote(),
            (Slot::Next, ContainerState::Exited) if ran && code == 0 && self.is_job() => {
                self.promote();
                self.classify_exit(context);
            }
            // The new container was interrupted, or exited while no agent was watching. This is not
            // a failed update, so it is started again.
            (Slot::Next, ContainerState::Exited)
                if ran && (self.was_interrupted(context) || !was_seen_running) =>
            {
                self.observed.missed_events = false;
            }
            (Slot::Next, ContainerState::Exited) if ran && !self.is_superseded(slot) => {
                self.on_next_exited(context);
            }
            (Slot::Current, ContainerState::Running) if self.is_verifying_rollout() => {
                self.verify_running(context)
            }
            (
                Slot::Current,
                ContainerState::Exited | ContainerState::Dead | ContainerState::ProcessLost,
            ) if ran => {
                self.classify_exit(context);
            }
            _ => {}
        }
        self.update_observed_generation();
    }

    pub(super) fn container_mut(&mut self, slot: Slot) -> Option<&mut ContainerRecord> {
        match slot {
            Slot::Current => self.record.current.as_mut(),
            Slot::Next => self.record.next.as_mut(),
            Slot::Retired => self.record.retired.first_mut(),
            Slot::Previous => self.record.previous.as_mut().map(|p| &mut p.container),
        }
    }

    /// Records the container's run, which is identified by container ID and start time. A run is
    /// counted the first time it is observed, even if it has already exited.
    fn record_run(&mut self, slot: Slot, details: &ContainerDetails, context: Context) {
        let since = BootScopedInstant::after(Millis(0), context);
        let Some(container) = self.container_mut(slot) else { return };
        let known = container.run.as_ref().filter(|r| r.started_at_ns == details.started_at_ns);
        let health = known.and_then(|run| run.health.as_ref());
        let run = Run {
            started_at_ns: details.started_at_ns,
            since: known.map_or(since, |r| r.since.clone()),
            since_ms: known.map_or(context.now.wall_ms, |r| r.since_ms),
            pid: details.pid,
            ip: details.ip.clone(),
            ports: details.ports.clone(),
            image_id: details.image_id.clone(),
            stop_signal: details.stop_signal.clone(),
            health: RunHealth::after_inspect(
                health,
                details,
                context.now.instant,
                context.timing.stable,
            ),
        };
        let is_new = known.is_none();
        // Some engines forget resized limits when a container starts, regardless of who started it.
        if is_new && container.resources.resized {
            container.resources.unconfirmed.get_or_insert_default();
        }
        if container.run.as_ref() != Some(&run) {
            container.run = Some(run);
            self.persist.dirty = true;
        }
        if is_new {
            if slot == Slot::Current && self.record.runs.next_start == NextStart::Restart {
                self.count_restart(context);
            }
            self.record.runs.next_start = NextStart::Fresh;
            self.record.backoff =
                Backoff { exponent: self.record.backoff.exponent, ..Backoff::default() };
            self.blocked_on = None;
        }
    }

    /// Makes the new container the current one if it already exists on the engine and the workload
    /// has no other container.
    pub fn promote_if_created(&mut self) {
        if matches!(self.observed.next, Observation::Present(_)) {
            self.promote_first();
        }
    }

    /// Makes the new container the current one if the workload has none. A workload's first
    /// container does not have to run before it is promoted.
    pub fn promote_first(&mut self) {
        if self.has_no_container() {
            self.promote();
        }
    }
}
