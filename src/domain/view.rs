//! The published status of workloads, tasks and the node, as read by the API.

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

/// A workload's `State(Substate)`, which is shown to users and used to evaluate dependencies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    /// The workload was accepted, and its container has not been inspected yet.
    PendingInitial,
    /// The workload cannot start because something it needs is missing.
    PendingWaitingToStart,
    /// The image is being pulled, the container is being created or started, or the workload is
    /// backing off between attempts.
    PendingStarting,
    /// The engine rejected the container's spec as invalid.
    PendingStartingFailed,
    /// The engine reports the container as running.
    RunningOk,
    /// The engine reports the container as stopping.
    StoppingStopping,
    /// The workload's stop or removal is waiting for the workloads that depend on it.
    StoppingWaitingToStop,
    /// The agent has asked the engine to stop or remove the container.
    StoppingRequestedAtRuntime,
    /// The engine failed to remove the container. The removal is retried.
    StoppingDeleteFailed,
    /// The workload was stopped on request.
    StoppedOk,
    /// The container exited with code 0, and the restart policy does not restart it.
    SucceededOk,
    /// The container exited with a non-zero code and is not restarted, or it is in a crash loop.
    FailedExecFailed,
    /// The container is in a state that the agent does not manage, such as paused.
    FailedUnknown,
    /// The container vanished, and the restart policy does not recreate it.
    FailedLost,
    /// The workload was removed. This state only appears in events.
    Removed,
}

impl State {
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

    /// Formats the state as `State(Substate)`, or as just the state if there is no substate.
    pub fn text(self) -> String {
        match self.parts() {
            (state, "") => state.to_owned(),
            (state, substate) => format!("{state}({substate})"),
        }
    }

    /// Returns the state and substate names, such as `("Pending", "Starting")`.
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

/// The state of a workload's container, reported as `runtimeState`.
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
    /// Returns the name used in the API.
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

/// The published status of one workload. Readers share it through an `Arc` instead of copying it.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadStatus {
    pub uid: Uid,
    /// The desired manifest.
    pub manifest: Arc<WorkloadManifest>,
    /// Manifests of older revisions that may still be needed to recreate a container, on engines
    /// that cannot restart containers.
    pub rollback_manifests: Vec<Arc<WorkloadManifest>>,
    /// IDs of images that are needed to recreate a container and that no existing container may be
    /// using.
    pub kept_images: Vec<String>,
    /// Where the workload's manifest came from.
    pub source: Source,
    /// True if the workload was started by `bargee run` and has not been deployed since.
    pub is_one_off: bool,
    pub desired: Desired,
    /// The generation of the desired manifest.
    pub generation: u64,
    /// The generation that the running container matches, or 0 if there is none.
    pub observed_generation: u64,
    pub state: State,
    /// One line that explains the workload's state, such as what it is waiting for. May be empty.
    pub message: String,
    /// The time of the next attempt or deadline that `message` refers to.
    pub next_attempt: Option<BootInstant>,
    /// True if the workload has pending work that is deferred because reconciliation is paused.
    pub awaits_resume: bool,
    /// The unmet dependencies that keep the workload from starting.
    pub unmet_dependencies: Vec<UnmetDependency>,
    /// The dependents that keep the workload from being removed.
    pub blocking_dependents: Vec<WorkloadKey>,
    /// When this agent process first saw the workload in its current state.
    pub state_since: BootInstant,
    pub runtime_state: RuntimeState,
    /// The running container's health, whether its check comes from the manifest or the image.
    /// `None` if it has no check.
    pub health: Option<Health>,
    /// Progress of the image pull that the workload is waiting for.
    pub pull: Option<PullProgress>,
    /// When the image pull last made progress. `None` if the engine is not pulling at the moment.
    pub pull_progress_at: Option<BootInstant>,
    /// Why the last image pull failed, for as long as that is the workload's current error.
    pub pull_error_reason: Option<PullErrorReason>,
    /// ID of the current container.
    pub container: Option<ContainerId>,
    /// Name of the current container on the engine.
    pub container_name: Option<String>,
    /// The resource limits that the container should have.
    pub limits: Resources,
    /// PID of the container's main process, or 0 if it is not running.
    pub pid: u32,
    /// Container ID and PID of the rollback container, if the engine reports it as running although
    /// it should be stopped.
    pub previous_process: Option<(ContainerId, u32)>,
    /// When the container last started, in Unix milliseconds on the engine's clock, or 0 if it
    /// never did.
    pub started_at_ms: u64,
    /// Both clocks at the time the running container was first observed in this boot. Used to
    /// correct the start time if the wall clock has been set since.
    pub run_observed_at: Option<Now>,
    /// The container's IP address, if it has one.
    pub ip: Option<String>,
    /// The published ports, in the form `0.0.0.0:8080->80/tcp`.
    pub ports: Vec<String>,
    /// The container's image reference, if it differs from the one in the desired manifest.
    pub image: Option<String>,
    pub image_id: String,
    /// When the workload was first accepted, in Unix milliseconds.
    pub created_at_ms: u64,
    /// Exit code of the container's last run.
    pub exit_code: Option<i32>,
    /// The error message of the container's last exit, if any.
    pub exit_error: String,
    /// The workload's current error, or an empty string if there is none.
    pub error_message: String,
    /// The workload's most recent error, kept after it has recovered.
    pub last_error: String,
    /// When `last_error` occurred, in Unix milliseconds, or 0 if there was no error.
    pub last_error_at_ms: u64,
    /// Number of automatic restarts after an exit.
    pub restart_count: u64,
    /// Number of consecutive start attempts that did not result in a running container.
    pub failure_count: u32,
    /// True if an update is not stable yet, so the previous revision is kept for rollback.
    pub is_verifying_rollout: bool,
    /// The generation and error message of a failed update.
    pub failed_update: Option<(u64, String)>,
    /// The last lines of output from the failed update's container.
    pub failed_output: Arc<str>,
    /// True if the output of the failed update's container has not been read yet.
    pub output_pending: bool,
    /// True if the failed update will be retried automatically.
    pub update_will_retry: bool,
}

impl WorkloadStatus {
    /// Returns the container ID and PID of each process that the engine reports as running for this
    /// workload.
    pub fn processes(&self) -> impl Iterator<Item = (&ContainerId, u32)> {
        let current = self.container.as_ref().map(|id| (id, self.pid));
        let previous = self.previous_process.as_ref().map(|(id, pid)| (id, *pid));
        current.into_iter().chain(previous).filter(|(_, pid)| *pid != 0)
    }
}

/// Progress of an image pull. `total_bytes` is 0 while the size is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PullProgress {
    /// Bytes of image layers downloaded so far.
    pub done_bytes: u64,
    /// Total size in bytes of the image layers known so far.
    pub total_bytes: u64,
}

/// A workload action or image pull that was accepted and runs in the background.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Task {
    pub id: TaskId,
    /// One of `start`, `stop`, `restart`, `rebuild`, `kill`, `rm` or `pull`.
    pub action: &'static str,
    /// The workload that the task acts on, or `None` for an image pull.
    pub uid: Option<Uid>,
    /// The workload's `application/name`, or the image reference.
    pub key: String,
    pub state: TaskState,
    /// Why the task failed, what superseded it, or a note about its result.
    pub message: String,
    /// Progress of the task's image pull.
    pub progress: Option<PullProgress>,
    /// Why the task's image pull failed, if the reason is known.
    pub pull_error_reason: Option<PullErrorReason>,
}

impl Task {
    /// Returns true if the task acts on the workload `uid`.
    pub fn belongs_to(&self, uid: &Uid) -> bool {
        self.uid.as_ref() == Some(uid)
    }
}

/// The ID of a task, unique within one agent process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TaskId(pub u64);

/// The state of a background task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// The task was accepted but has not started.
    Pending,
    /// An engine operation for the task was sent.
    Running,
    /// The task reached the requested state.
    Done,
    /// The task cannot reach the requested state without user action.
    Failed,
    /// A newer action on the same workload replaced the task.
    Superseded,
}

impl TaskState {
    /// Returns the name used in the API.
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

/// The published status of the agent and its node.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeStatus {
    /// True if the container engine is reachable.
    pub engine_up: bool,
    /// The engine's description of itself from the last time it was reachable.
    pub engine: EngineInfo,
    /// The kind of engine that responded most recently, including to earlier agent processes.
    /// `None` if none ever has.
    pub engine_kind: Option<EngineKind>,
    /// Named volumes that the user has agreed to leave behind in a migration to another engine.
    pub abandoned_volumes: BTreeSet<String>,
    /// Engines that the agent migrated away from, and that still have containers to remove.
    pub old_engines: BTreeSet<EngineKind>,
    /// Why the engine is unreachable. Empty if it is reachable.
    pub engine_error: String,
    /// Since when the engine has been unreachable, or `None` if it is not.
    pub unreachable_since: Option<BootInstant>,
    /// True if the engine's event stream is open and is not suspected of missing events.
    pub stream_up: bool,
    /// True once the engine's containers have been listed since the agent started.
    pub listed: bool,
    /// Progress of the journal replay at startup, as (entries done, total entries). `None` once the
    /// agent accepts changes.
    pub recovering: Option<(usize, usize)>,
    /// The number of journal entries, and how many of them failed to replay or are unreadable.
    pub journal: (usize, usize),
    /// Number of unfinished tasks.
    pub tasks: usize,
    /// Set while reconciliation is paused.
    pub quiesced: Option<Quiesce>,
    /// The configured registries, sorted by name.
    pub registries: Vec<RegistryStatus>,
    /// The images that the agent pulled and has not removed.
    pub managed_images: Arc<ManagedImages>,
    /// The state of the manifests directory, or `None` if it does not exist.
    pub manifests: Option<Arc<ManifestDirStatus>>,
    /// Node conditions that need the user's attention, as a map from condition type to message.
    pub conditions: BTreeMap<&'static str, String>,
}

/// The published status of a configured registry.
#[derive(Clone, PartialEq, Debug)]
pub struct RegistryStatus {
    /// The registry's name in its manifest.
    pub name: DnsLabel,
    /// The registry host as it appears in image references.
    pub host: String,
    /// Where the registry's manifest came from.
    pub source: Source,
    /// The result of the last pull from this registry. `None` if there was none since the agent
    /// started or the registry's settings changed.
    pub last: Option<LastPull>,
}

/// The result of the last pull from a registry.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LastPull {
    /// `ok`, the reason for the failure, or `failed` if the reason is unknown.
    pub result: &'static str,
    /// Since when every pull from the registry has had this result.
    pub since: Now,
}

/// The state of the manifests directory at its last scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestDirStatus {
    pub path: Arc<str>,
    /// Number of manifest files in the directory.
    pub files: usize,
    /// Number of manifest files that are still changing.
    pub changing: usize,
    /// The names of the first few directory entries that are not manifest files.
    pub ignored: Vec<String>,
    /// Total number of directory entries that are not manifest files.
    pub ignored_count: usize,
}

/// A change of a workload's state or health, as returned by `GET /v1/events`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transition {
    /// When the transition happened, in Unix milliseconds.
    pub at_ms: u64,
    /// When the transition happened, on the boot clock.
    pub at: BootInstant,
    /// The boot that `at` belongs to.
    pub boot: BootId,
    pub reason: TransitionReason,
    pub uid: Uid,
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's desired generation at the time of the transition.
    pub generation: u64,
    /// The state before the transition, or `None` for a new workload.
    pub from: Option<State>,
    /// The state after the transition.
    pub to: State,
    /// The health after the transition.
    pub health: Option<Health>,
    /// The workload's status message after the transition.
    pub message: String,
    /// The container that the transition concerns, if any.
    pub container: Option<ContainerId>,
}
