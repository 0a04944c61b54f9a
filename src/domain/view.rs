//! What people and the API see of a workload, of a task, of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cause::TransitionReason;
use super::declared::{Resources, WorkloadManifest};
use super::dependencies::UnmetDependency;
use super::fault::PullErrorReason;
use super::health_check::Health;
use super::names::{BootId, ContainerId, DnsLabel, EngineKind, Source, Uid, WorkloadKey};
use super::observed::EngineInfo;
use super::pulled::ManagedImages;
use super::quiesce::Quiesce;
use super::record::Desired;
use super::time::{BootInstant, Now};

/// The state that people and dependencies go by.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// Accepted, not yet looked at.
    PendingInitial,
    /// Something it needs is missing.
    PendingWaitingToStart,
    /// Pull, create or start is under way, or the time between tries.
    PendingStarting,
    /// The engine refused it as wrong.
    PendingStartingFailed,
    /// The engine says it runs.
    RunningOk,
    /// The runtime reports stopping.
    StoppingStopping,
    /// Its removal waits for workloads that depend on it.
    StoppingWaitingToStop,
    /// A stop or removal was sent.
    StoppingRequestedAtRuntime,
    /// The engine could not remove it; retried.
    StoppingDeleteFailed,
    /// Wanted stopped, and it is.
    StoppedOk,
    /// Exit 0, and the policy does not start it again.
    SucceededOk,
    /// Exit other than 0, and the policy does not start it again; or stuck in restarts.
    FailedExecFailed,
    /// A state that bargee does not manage.
    FailedUnknown,
    /// Its container vanished, and the policy does not make it again.
    FailedLost,
    /// Gone; in events only.
    Removed,
}

impl State {
    /// All there are.
    pub const ALL: [Self; 15] = [
        Self::PendingInitial,
        Self::PendingWaitingToStart,
        Self::PendingStarting,
        Self::PendingStartingFailed,
        Self::RunningOk,
        Self::StoppingStopping,
        Self::StoppingWaitingToStop,
        Self::StoppingRequestedAtRuntime,
        Self::StoppingDeleteFailed,
        Self::StoppedOk,
        Self::SucceededOk,
        Self::FailedExecFailed,
        Self::FailedUnknown,
        Self::FailedLost,
        Self::Removed,
    ];

    /// `State(Substate)`, or the state alone where it has no substate.
    pub fn text(self) -> String {
        match self.parts() {
            (state, "") => state.to_owned(),
            (state, substate) => format!("{state}({substate})"),
        }
    }

    /// `(state, substate)` as printed: `Pending(Starting)`.
    pub fn parts(self) -> (&'static str, &'static str) {
        match self {
            Self::PendingInitial => ("Pending", "Initial"),
            Self::PendingWaitingToStart => ("Pending", "WaitingToStart"),
            Self::PendingStarting => ("Pending", "Starting"),
            Self::PendingStartingFailed => ("Pending", "StartingFailed"),
            Self::RunningOk => ("Running", "Ok"),
            Self::StoppingStopping => ("Stopping", "Stopping"),
            Self::StoppingWaitingToStop => ("Stopping", "WaitingToStop"),
            Self::StoppingRequestedAtRuntime => ("Stopping", "RequestedAtRuntime"),
            Self::StoppingDeleteFailed => ("Stopping", "DeleteFailed"),
            Self::StoppedOk => ("Stopped", "Ok"),
            Self::SucceededOk => ("Succeeded", "Ok"),
            Self::FailedExecFailed => ("Failed", "ExecFailed"),
            Self::FailedUnknown => ("Failed", "Unknown"),
            Self::FailedLost => ("Failed", "Lost"),
            Self::Removed => ("Removed", ""),
        }
    }
}

/// What the container really is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are the words of the API; docs/states.md explains them")]
pub enum RuntimeState {
    Queued,
    Pulling,
    Creating,
    Created,
    Starting,
    Running,
    Updating,
    Restarting,
    Exiting,
    StuckInRestart,
    Failed,
    Deleting,
    Stopping,
    Stopped,
    Unknown,
}

impl RuntimeState {
    /// As it stands in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Queued => "QUEUED",
            Self::Pulling => "PULLING",
            Self::Creating => "CREATING",
            Self::Created => "CREATED",
            Self::Starting => "STARTING",
            Self::Running => "RUNNING",
            Self::Updating => "UPDATING",
            Self::Restarting => "RESTARTING",
            Self::Exiting => "EXITING",
            Self::StuckInRestart => "STUCK_IN_RESTART",
            Self::Failed => "FAILED",
            Self::Deleting => "DELETING",
            Self::Stopping => "STOPPING",
            Self::Stopped => "STOPPED",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// One workload as published. Shared, never copied.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadStatus {
    /// Identity.
    pub uid: Uid,
    /// Key, labels, spec, manifest.
    pub manifest: Arc<WorkloadManifest>,
    /// Other manifests, from which a container may be made again on an engine whose containers run
    /// once.
    pub rollback_manifests: Vec<Arc<WorkloadManifest>>,
    /// The engine's ids of images that it is made from then, as far as no container has them.
    pub kept_images: Vec<String>,
    /// Who declared it.
    pub source: Source,
    /// It is run and waited for, and was not deployed since.
    pub is_one_off: bool,
    /// Wanted state.
    pub desired: Desired,
    /// Generation declared.
    pub generation: u64,
    /// Generation the live container matches; 0: none.
    pub observed_generation: u64,
    /// State and substate.
    pub state: State,
    /// One line that says what is being waited for; empty if nothing is.
    pub message: String,
    /// The next try or deadline that `info` speaks of.
    pub next_attempt: Option<BootInstant>,
    /// Something is to be done for it, and reconciling is held.
    pub awaits_resume: bool,
    /// What keeps it from starting, of what it depends on.
    pub unmet_dependencies: Vec<UnmetDependency>,
    /// The workloads that keep it from being removed, because they depend on it.
    pub blocking_dependents: Vec<WorkloadKey>,
    /// Since when it is in this state, as far as this agent saw it.
    pub state_since: BootInstant,
    /// What the container really is.
    pub runtime_state: RuntimeState,
    /// What its check says while it runs, whoever declared it; `None`: it has none.
    pub health: Option<Health>,
    /// Progress of the pull it waits for.
    pub pull: Option<PullProgress>,
    /// When something of that pull moved last; `None`: the engine does not pull now.
    pub pull_progress_at: Option<BootInstant>,
    /// Why the last pull failed, while that is its present failure.
    pub pull_error_reason: Option<PullErrorReason>,
    /// The engine's id of the container.
    pub container: Option<ContainerId>,
    /// Name of the container on the engine.
    pub container_name: Option<String>,
    /// The limits that the container should have.
    pub limits: Resources,
    /// Process id; 0: none.
    pub pid: u32,
    /// The container before it, which is to rest until it is returned to, and its process, if the
    /// engine says that it runs.
    pub previous_process: Option<(ContainerId, u32)>,
    /// Start of the run in unix milliseconds by the engine's clock; 0: none.
    pub started_at_ms: u64,
    /// Both clocks when that was first seen, if it was in this boot and still runs: the wall clock
    /// may have been set since.
    pub run_observed_at: Option<Now>,
    /// Address on its network.
    pub ip: Option<String>,
    /// Ports as published.
    pub ports: Vec<String>,
    /// The image of the container, where another one is declared.
    pub image: Option<String>,
    /// The engine's id of the image.
    pub image_id: String,
    /// Accepted, unix milliseconds.
    pub created_at_ms: u64,
    /// Exit code of the last run.
    pub exit_code: Option<i32>,
    /// What is known of that beside the code.
    pub exit_error: String,
    /// Present failure; empty if none.
    pub error_message: String,
    /// Last failure.
    pub last_error: String,
    /// Unix milliseconds; 0: none.
    pub last_error_at_ms: u64,
    /// Restarts after an exit.
    pub restart_count: u64,
    /// Tries in a row that never came to RUNNING.
    pub failure_count: u32,
    /// The version before is kept, since this one has not proved itself yet.
    pub is_verifying_rollout: bool,
    /// The update that failed, as `(generation, cause)`.
    pub failed_update: Option<(u64, String)>,
    /// The last lines that it wrote.
    pub failed_output: Arc<str>,
    /// They are still to be read.
    pub output_pending: bool,
    /// It is tried again by itself.
    pub update_will_retry: bool,
}

impl WorkloadStatus {
    /// The processes that the engine says are there, with their containers.
    pub fn processes(&self) -> impl Iterator<Item = (&ContainerId, u32)> {
        let current = self.container.as_ref().map(|id| (id, self.pid));
        let previous = self.previous_process.as_ref().map(|(id, pid)| (id, *pid));
        current.into_iter().chain(previous).filter(|(_, pid)| *pid != 0)
    }
}

/// How far a pull has come. Zero in `total_bytes`: not known yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PullProgress {
    /// Bytes of the layers that arrived.
    pub done_bytes: u64,
    /// Bytes of the layers known so far.
    pub total_bytes: u64,
}

/// A verb, or a pull, that was accepted and is carried out in the background.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Task {
    /// Its number.
    pub id: TaskId,
    /// `start`, `stop`, `restart`, `rebuild`, `kill`, `rm`, `pull`.
    pub action: &'static str,
    /// The workload; `None`: it is about an image.
    pub uid: Option<Uid>,
    /// `application/name` of the workload, or the image.
    pub key: String,
    /// How it stands.
    pub state: TaskState,
    /// Why it failed, what superseded it, or what came of it.
    pub message: String,
    /// How far the pull of an image has come.
    pub progress: Option<PullProgress>,
    /// Why it failed.
    pub pull_error_reason: Option<PullErrorReason>,
}

impl Task {
    /// Whether it is about this workload.
    pub fn belongs_to(&self, uid: &Uid) -> bool {
        self.uid.as_ref() == Some(uid)
    }
}

/// The number of a task, unique within one run of the agent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TaskId(pub u64);

/// How a task stands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// Accepted.
    Pending,
    /// A step for it was sent.
    Running,
    /// What was asked for is so.
    Done,
    /// It cannot become so without somebody's help.
    Failed,
    /// A newer verb for the same workload replaced it.
    Superseded,
}

impl TaskState {
    /// As it stands in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Superseded => "superseded",
        }
    }
}

/// The agent as published.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeStatus {
    /// The engine answers.
    pub engine_up: bool,
    /// What it said about itself when it last answered.
    pub engine: EngineInfo,
    /// The kind of engine that answered last, also before this agent; `None`: none ever did.
    pub engine_kind: Option<EngineKind>,
    /// Named volumes of which somebody said that they may stay behind on the way to another engine.
    pub abandoned_volumes: BTreeSet<String>,
    /// Engines that were left, and where this store's containers are to be removed.
    pub old_engines: BTreeSet<EngineKind>,
    /// Why it is away, empty if it is not.
    pub engine_error: String,
    /// On the boot clock; `None` if it is not away.
    pub unreachable_since: Option<BootInstant>,
    /// The event stream is open and trusted.
    pub stream_up: bool,
    /// One listing was read since the agent started.
    pub listed: bool,
    /// Replay of the journal before changes are accepted: entries done and entries in all. `None`:
    /// changes are accepted.
    pub recovering: Option<(usize, usize)>,
    /// Entries in the journal, and how many of them failed or cannot be read.
    pub journal: (usize, usize),
    /// Tasks that are not settled.
    pub tasks: usize,
    /// Reconciling is held.
    pub quiesced: Option<Quiesce>,
    /// The registries that are declared, by name.
    pub registries: Vec<RegistryStatus>,
    /// The images that bargee pulled and did not remove.
    pub managed_images: Arc<ManagedImages>,
    /// The manifests directory; `None`: it is not there.
    pub manifests: Option<Arc<ManifestDirStatus>>,
    /// Things that somebody should know: `(type, message)`.
    pub conditions: BTreeMap<&'static str, String>,
}

/// A registry that was declared.
#[derive(Clone, PartialEq, Debug)]
pub struct RegistryStatus {
    /// What it is called here.
    pub name: DnsLabel,
    /// As references of images begin.
    pub host: String,
    /// Who declared it.
    pub source: Source,
    /// How pulls from it go; `None`: there was none since the agent started, or it was changed.
    pub last: Option<LastPull>,
}

/// How the last pull from a registry ended.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LastPull {
    /// `ok`, the class of the failure, or `failed` where that is not known.
    pub result: &'static str,
    /// Since when all ended like that.
    pub since: Now,
}

/// The manifests directory as it was last looked at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestDirStatus {
    /// Its path.
    pub path: Arc<str>,
    /// Manifests in it.
    pub files: usize,
    /// Those of them that have not settled yet.
    pub changing: usize,
    /// The first things in it that are no manifests, by name.
    pub ignored: Vec<String>,
    /// How many of those there are.
    pub ignored_count: usize,
}

/// A change of state or of health, for `GET /v1/events`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// Unix milliseconds.
    pub at_ms: u64,
    /// Boot clock.
    pub at: BootInstant,
    /// The boot that it counts from.
    pub boot: BootId,
    /// What led to it.
    pub reason: TransitionReason,
    /// The workload.
    pub uid: Uid,
    /// `application/name`.
    pub key: String,
    /// Generation declared at that time.
    pub generation: u64,
    /// State before; `None`: new.
    pub from: Option<State>,
    /// State after.
    pub to: State,
    /// Health after.
    pub health: Option<Health>,
    /// The line beside it.
    pub message: String,
    /// Container it was about.
    pub container: Option<ContainerId>,
}
