//! One workload as the machine holds it: the durable record, what was seen, and what was asked for.
//! Wanted (`record.desired`), seen (`seen`) and asked-for (`step`, `record.own_stop`) are three
//! values; merged, a stop and a crash would look alike.

use std::sync::Arc;

use super::declared::{Image, PullPolicy};
use super::dependencies::links::DependencyState;
use super::effect::{CommitId, OperationId};
use super::fault::{EngineError, PullErrorReason};
use super::given::ResourceUpdate;
use super::health::RunHealth;
use super::leaving::ExternalRemoval;
use super::names::{BootId, ContainerId, ContainerName, SpecHash};
use super::news::LoggedState;
use super::observed::{ContainerDetails, ContainerState, ContainerSummary, Observation};
use super::probes::{ProbeResult, ProbeTarget};
use super::recent::ExitUndo;
use super::record::{
    BootScopedInstant, ContainerRecord, Desired, NextStart, Run, StopRequest, WorkloadRecord,
};
use super::slow::LastTimeout;
use super::spec_hash::is_comparable;
use super::stable::StableUndo;
use super::time::{BootInstant, Millis, Now};
use super::timing::Timing;
use super::view::{TaskId, WorkloadStatus};
use crate::limits;

/// The inputs that every state transition may read: both clocks, the boot ID and the periods.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The clocks at the beginning of this turn.
    pub now: Now,
    /// The present boot.
    pub boot: &'a BootId,
    /// The policy periods.
    pub timing: &'a Timing,
}

/// Which container of a workload is meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    /// The one that stands for the workload.
    Current,
    /// The one being made.
    Next,
    /// The first of those that are to go.
    Retired,
    /// The one to return to while the current one has not proved itself.
    Previous,
}

impl Slot {
    /// The container in it may run: the others only do against bargee's will.
    pub fn may_run(self) -> bool {
        matches!(self, Self::Current | Self::Next)
    }
}

/// The step in flight.
#[derive(Clone, PartialEq, Debug)]
pub struct InFlight {
    /// Its number.
    pub id: OperationId,
    /// What it does to which container.
    pub kind: InFlightKind,
    /// Whether it waits for its commit.
    pub dispatch: Dispatch,
    /// Limits that are sent with it.
    pub resource_update: Option<ResourceUpdate>,
}

/// Whether a step waits for its commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dispatch {
    /// It was sent.
    Sent,
    /// It is sent when the commit is durable.
    AfterCommit,
    /// The same, but it goes without the commit after that: a start, for which a store that stalls
    /// is no reason to be down.
    AfterCommitOr(BootInstant),
}

/// What a step in flight does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "one for each operation of the engine")]
pub enum InFlightKind {
    Inspect(Slot),
    CheckPaths,
    /// Of an update to this generation.
    Preflight(u64),
    Create,
    Start(Slot),
    Signal(Slot),
    /// Of the current container.
    Resize,
    /// A signal that an operator asked for.
    Kill(TaskId),
    /// Given up at this time.
    ReadOutput(BootInstant),
    Remove,
    RemoveNetwork,
    /// Not on the engine: the row is being deleted.
    DeleteRecord(CommitId),
}

/// How far a pull has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PullPhase {
    /// It has no place yet.
    #[default]
    Queued,
    /// The engine pulls.
    Downloading,
    /// All is there, and the disk is waited for.
    Syncing,
}

/// What a workload waits for beside time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BlockedOn {
    /// A mount source of the host.
    HostPath(String),
    /// The removal of the workload that held the key before.
    OldWorkloadRemoval,
    /// A container of another store that holds the key.
    ForeignContainer(String),
}

/// One workload.
#[derive(Debug)]
pub struct Workload {
    /// What is durable of it.
    pub record: WorkloadRecord,
    /// The hash of what is declared.
    pub desired_hash: SpecHash,
    /// The record differs from its row.
    pub dirty: bool,
    /// The record says that the workload has finished: written at once, since after a power cut it
    /// would run again.
    pub flush_now: bool,
    /// A declaration for it is on its way to the store: no step and no write before that ended.
    pub commit_pending: bool,
    /// `record.current` as last seen.
    pub observed: Observation,
    /// `record.next` as last seen.
    pub next_observed: Observation,
    /// The first of `record.discards` as last seen.
    pub retired_observed: Observation,
    /// `record.previous` as last seen.
    pub previous_observed: Observation,
    /// Slots about which something new was heard: what was seen of them stays on show, but is no
    /// ground for a decision before they were looked at again.
    pub stale: [bool; 4],
    /// The step in flight.
    pub in_flight: Option<InFlight>,
    /// Containers of this workload in the last listing that its record does not know.
    pub untracked: Vec<ContainerSummary>,
    /// Containers about which something was heard while the step was in flight: what the step read
    /// of them may be older.
    pub events_during_op: Vec<ContainerId>,
    /// Number of the last event, step begin or step end; a listing sent before is older.
    pub last_activity_seq: u64,
    /// No container of it is recorded, and the last listing may be older than what was heard of it:
    /// what there is of it shows in the next one.
    pub needs_relist: bool,
    /// An exit that is found now happened while the event stream was lost.
    pub missed_events: bool,
    /// The agent was told to end: every exit that is found from now on is a part of that.
    pub shutting_down: bool,
    /// What exits of the last few seconds changed.
    pub recent_exits: Vec<ExitUndo>,
    /// When a stop that was sent is followed by SIGKILL.
    pub stop_deadline: Option<BootInstant>,
    /// The last stop was recorded before it was decided on, and may have been sent by then.
    pub stop_is_repeated: bool,
    /// The run to which SIGKILL was sent because its stop did not end it.
    pub killed: Option<StopRequest>,
    /// A stop of the present run is recorded that nobody wants any more: until then it may end so.
    pub unconfirmed_stop_until: Option<BootInstant>,
    /// As `stop_deadline`, for the first of the discards.
    pub retired_deadline: Option<BootInstant>,
    /// The same for the previous one, which somebody else started.
    pub previous_deadline: Option<BootInstant>,
    /// No removal before this: the store cannot write the intent of it.
    pub removal_retry_at: Option<BootInstant>,
    /// Why the last of the discards that was tried could not be removed.
    pub removal_error: String,
    /// Discards that could not be removed, and lived when they were last looked at.
    pub running_retired: Vec<ContainerName>,
    /// Discards in a row that could not be removed; all of them were tried when it is their number.
    pub failed_removals: usize,
    /// No call before this, after one whose outcome is unknown or a look that should be repeated.
    pub retry_at: Option<BootInstant>,
    /// Whether the current container is on its way out.
    pub external_removal: ExternalRemoval,
    /// Calls in a row whose outcome is unknown.
    pub unknown_results: u32,
    /// Its calls time out: it shares one worker with others of its kind.
    pub last_timeout: LastTimeout,
    /// The generation for which the registry was asked already.
    pub pulled_generation: u64,
    /// The rebuild for which the registry was asked already.
    pub pulled_rebuild: u64,
    /// The last rebuild that came to nothing since the agent started.
    pub rebuild_failed: u64,
    /// The last rebuild for which the image could not be pulled, and why.
    pub rebuild_pull_error: Option<(u64, String)>,
    /// It did not run when its rebuild was asked for: nor does it while the image is pulled.
    pub stopped_until_rebuilt: bool,
    /// What the log was told of it.
    pub logged: LoggedState,
    /// It waits for the pull of its image.
    pub pulling: bool,
    /// How far that has come.
    pub pull_phase: PullPhase,
    /// It failed, for this image; taken in as soon as no step is in flight.
    pub pull_error: Option<(Image, EngineError)>,
    /// Why its last pull failed, where that is known.
    pub pull_error_reason: Option<PullErrorReason>,
    /// Pulls that stalled since the last one that did not fail.
    pub pull_stalls: u32,
    /// What ties it to others.
    pub dependencies: DependencyState,
    /// Something is to be done for it, and reconciling is held.
    pub awaits_resume: bool,
    /// What else it waits for.
    pub blocked_on: Option<BlockedOn>,
    /// The start of this container must show on the event stream before that tick.
    pub start_expected: Option<(ContainerId, BootInstant)>,
    /// The start of the step in flight showed on the event stream already.
    pub start_event_received: bool,
    /// The reserved name was said to be taken.
    pub name_conflict: bool,
    /// Names under which the engine may still make a container: of a create whose outcome is not
    /// known, or of an agent that died.
    pub unconfirmed_creates: Vec<ContainerName>,
    /// Names that are done with: what the journal says of them is settled with the next write of
    /// the record.
    pub resolved_names: Vec<ContainerName>,
    /// Names under which nothing is, but a late create may still make something: the journal has
    /// them looked up once more.
    pub recheck_names: Vec<ContainerName>,
    /// The container that this process started or saw running last: why it ends is known.
    pub last_seen_running: Option<ContainerId>,
    /// Containers of the engine run once.
    pub recreate_on_restart: bool,
    /// The engine leaves health checks to the agent.
    pub agent_runs_probes: bool,
    /// The run whose check the shell was told to run.
    pub probe_target: Option<ProbeTarget>,
    /// What that came to last.
    pub probe_result: Option<ProbeResult>,
    /// What was forgotten because of the present run.
    pub stable_undo: Option<StableUndo>,
    /// The generation for which all was found to be there that an update needs.
    pub preflight_generation: Option<u64>,
    /// The container that could not be started.
    pub failed_to_start: Option<ContainerId>,
    /// The image that was pulled last for what is not declared any more.
    pub pulled_old_image: Option<Image>,
    /// A signal that an operator asked for, not yet sent.
    pub pending_kill: Option<(TaskId, String)>,
    /// The network of its application is gone already.
    pub network_removed: bool,
    /// Failures noted since the agent started; tasks compare it.
    pub failures: u64,
    /// When the machine wakes for it.
    pub requeue_at: Option<BootInstant>,
    /// As last published.
    pub status: Option<Arc<WorkloadStatus>>,
}

impl Workload {
    /// A workload as it comes from the store or an apply: nothing seen yet.
    pub fn new(mut record: WorkloadRecord) -> Self {
        Self {
            desired_hash: record.drop_unrecoverable_revisions(),
            logged: LoggedState::new(record.crash_looping),
            record,
            dirty: false,
            flush_now: false,
            commit_pending: false,
            untracked: Vec::new(),
            events_during_op: Vec::new(),
            observed: Observation::Unknown,
            next_observed: Observation::Unknown,
            retired_observed: Observation::Unknown,
            previous_observed: Observation::Unknown,
            stale: [false; 4],
            in_flight: None,
            last_activity_seq: 0,
            needs_relist: false,
            missed_events: false,
            shutting_down: false,
            recent_exits: Vec::new(),
            stop_deadline: None,
            stop_is_repeated: false,
            killed: None,
            unconfirmed_stop_until: None,
            retired_deadline: None,
            previous_deadline: None,
            removal_retry_at: None,
            removal_error: String::new(),
            running_retired: Vec::new(),
            failed_removals: 0,
            retry_at: None,
            external_removal: ExternalRemoval::None,
            unknown_results: 0,
            last_timeout: LastTimeout::None,
            pulled_generation: 0,
            pulled_rebuild: 0,
            rebuild_failed: 0,
            rebuild_pull_error: None,
            stopped_until_rebuilt: false,
            pulling: false,
            pull_phase: PullPhase::default(),
            pull_error: None,
            pull_error_reason: None,
            pull_stalls: 0,
            dependencies: DependencyState::default(),
            awaits_resume: false,
            blocked_on: None,
            start_expected: None,
            start_event_received: false,
            name_conflict: false,
            unconfirmed_creates: Vec::new(),
            resolved_names: Vec::new(),
            recheck_names: Vec::new(),
            last_seen_running: None,
            recreate_on_restart: false,
            agent_runs_probes: false,
            probe_target: None,
            probe_result: None,
            stable_undo: None,
            preflight_generation: None,
            failed_to_start: None,
            pulled_old_image: None,
            pending_kill: None,
            network_removed: false,
            failures: 0,
            requeue_at: None,
            status: None,
        }
    }

    /// The instance in `slot`; none where there is only what it is made anew from.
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

    /// What was last seen of `slot`.
    pub fn observation(&self, slot: Slot) -> &Observation {
        match slot {
            Slot::Current => &self.observed,
            Slot::Next => &self.next_observed,
            Slot::Retired => &self.retired_observed,
            Slot::Previous => &self.previous_observed,
        }
    }

    /// `slot` has to be looked at before anything is decided about it.
    pub fn needs_inspect(&self, slot: Slot) -> bool {
        let is_outdated =
            self.stale[slot as usize] || *self.observation(slot) == Observation::Unknown;
        is_outdated && self.container(slot).is_some()
    }

    /// Something was heard about `slot`.
    pub fn mark_stale(&mut self, slot: Slot) {
        self.stale[slot as usize] = true;
    }

    /// Replaces what was last seen of `slot`.
    pub fn set_observation(&mut self, slot: Slot, observation: Observation) {
        self.stale[slot as usize] = false;
        match slot {
            Slot::Current => self.observed = observation,
            Slot::Next => self.next_observed = observation,
            Slot::Retired => self.retired_observed = observation,
            Slot::Previous => self.previous_observed = observation,
        }
    }

    /// A process of the container in `slot` may exist.
    pub fn may_be_running(&self, slot: Slot) -> bool {
        match self.observation(slot) {
            Observation::Unknown => self.container(slot).is_some(),
            Observation::Absent => false,
            Observation::Present(details) => details.state.is_live(),
        }
    }

    /// The slot that holds the container `id`.
    pub fn slot_of(&self, id: &ContainerId) -> Option<Slot> {
        [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired]
            .into_iter()
            .find(|&slot| self.container(slot).and_then(|i| i.id.as_ref()) == Some(id))
    }

    /// The first of the discards was removed; while a step is in flight, its answer says so.
    pub fn pop_retired_if_idle(&mut self) {
        if self.in_flight.is_none() {
            self.pop_retired();
        }
    }

    /// The current container differs from what is declared, and may be replaced for it; or it is to
    /// be made anew.
    pub fn needs_update(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        if self.rebuild_pending() {
            return true;
        }
        if self.update_in_backoff() || self.dependencies.old_revision_active {
            return false;
        }
        if !is_comparable(&current.spec_hash) {
            // Made by another version of the rules: an upgrade recreates nothing.
            return current.generation < self.record.generation;
        }
        current.spec_hash != self.desired_hash && current.generation <= self.record.generation
    }

    /// Something else is wanted by now than to make or start the container in `slot`.
    pub fn is_superseded(&self, slot: Slot) -> bool {
        let is_outdated = match slot {
            // While the new image is pulled, what there is is still wanted.
            Slot::Current => self.needs_update() && !self.pulling,
            Slot::Next if self.next_precedes_rebuild() => true,
            // One stands for the workload that is as it is wanted.
            Slot::Next if !self.has_no_container() && !self.needs_update() => true,
            Slot::Next | Slot::Retired | Slot::Previous => {
                self.container(slot).is_some_and(|i| i.spec_hash != *self.next_hash())
            }
        };
        is_outdated || self.record.desired != Desired::Running
    }

    /// What is declared cannot be made without the image that is being pulled.
    pub fn needs_pull(&self) -> bool {
        let record = &self.record;
        self.pulling
            && record.desired == Desired::Running
            && record.manifest.spec.pull != PullPolicy::Never
            && (self.has_no_container() || self.needs_update())
    }

    /// Past five refusals it is left alone.
    pub fn retries_exhausted(&self) -> bool {
        self.record.rejections >= limits::MAX_REJECTIONS
    }

    /// The end of the present backoff, if it still lies ahead in this boot.
    pub fn backoff_deadline(&self, context: Context) -> Option<BootInstant> {
        let wait = self.record.backoff_until.as_ref()?;
        (wait.boot == *context.boot && wait.instant > context.now.instant).then_some(wait.instant)
    }

    // --- readings ------------------------------------------------------------------------------

    /// Takes in an inspect of the container in `slot`.
    pub fn observe(&mut self, slot: Slot, mut details: ContainerDetails, context: Context) {
        self.add_probe_result(slot, &mut details);
        self.unknown_results = 0;
        self.retry_at = None;
        if let Some(container) = self.container_mut(slot)
            && container.id.as_ref() != Some(&details.id)
        {
            container.id = Some(details.id.clone());
            let name = container.name.clone();
            self.dirty = true;
            // What it lacks may come yet, also when it is gone.
            if !(details.is_partially_created() && self.unconfirmed_creates.contains(&name)) {
                self.on_created(slot, name);
            }
        } else if slot == Slot::Next && !details.is_partially_created() {
            // Its name was asked for once more.
            self.resolved_names.extend(self.record.next.as_ref().map(|next| next.name.clone()));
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
            self.previous_deadline = None;
        }
        if state == ContainerState::Running && slot.may_run() {
            self.mark_running(context);
            self.last_seen_running = Some(details.id.clone());
        }
        if matches!(state, ContainerState::Removing | ContainerState::Stopping) {
            self.retry_at =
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
            // Cut short by somebody else, or nobody knows by whom: it is started once more.
            (Slot::Next, ContainerState::Exited)
                if ran && (self.was_interrupted(context) || !was_seen_running) =>
            {
                self.missed_events = false;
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

    /// A run is (container id, start time): counted at its first reading, whatever that shows.
    fn record_run(&mut self, slot: Slot, details: &ContainerDetails, context: Context) {
        let since = BootScopedInstant { boot: context.boot.clone(), instant: context.now.instant };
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
        // Whoever began it, some engines forgot what was changed before.
        if is_new && container.resources.resized {
            container.resources.unconfirmed.get_or_insert_default();
        }
        if container.run.as_ref() != Some(&run) {
            container.run = Some(run);
            self.dirty = true;
        }
        if is_new {
            if slot == Slot::Current && self.record.next_start == NextStart::Restart {
                self.count_restart(context);
            }
            self.record.next_start = NextStart::Fresh;
            self.record.failure_count = 0;
            self.record.rejections = 0;
            self.record.backoff_until = None;
            self.blocked_on = None;
        }
    }

    /// A successor that is made already is the first container of a workload that has no other.
    pub fn promote_if_created(&mut self) {
        if matches!(self.next_observed, Observation::Present(_)) {
            self.promote_first();
        }
    }

    /// The first container of a workload stands for it as soon as it is made.
    pub fn promote_first(&mut self) {
        if self.has_no_container() {
            self.promote();
        }
    }
}
