//! The inputs of the reconciler: API requests, engine events, operation results and timers. A
//! request carries an ID instead of a reply channel, which keeps the reconciler pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::declared::{Image, WorkloadManifest};
use super::directory::{ManifestDirPath, Scan};
use super::effect::{CommitId, ListId, OperationId, PullId};
use super::errand::OneOffRun;
use super::fault::EngineError;
use super::intent::Seq;
use super::names::{ContainerId, DnsLabel, EngineId, EngineKind, Source, StoreId, Uid};
use super::observed::{ContainerDetails, ContainerSummary, EngineInfo};
use super::probes::ProbeResult;
use super::registry::Registry;
use super::time::Millis;
use super::view::PullProgress;

/// An input to the reconciler.
#[derive(Debug)]
pub enum Event {
    /// One of the reconciler's deadlines has passed.
    Deadline,
    /// The agent was told to shut down.
    Stopping,
    /// The agent must stop all workloads and then exit. The value is the grace period per
    /// container; `None` uses each manifest's own.
    Drain(Option<Millis>),
    /// An API request arrived.
    Request(RequestId, Request),
    /// A store commit succeeded or failed.
    Committed(CommitId, Result<(), String>),
    /// The engine's event stream was opened. Carries the engine's description of itself.
    StreamUp(EngineInfo),
    /// The engine's event stream could not be opened, or has ended.
    StreamDown(EngineError),
    /// The engine's event stream ended, and the agent is checking the connection. Until that is
    /// done, the engine may have been replaced by another one.
    StreamLost,
    /// The engine's ID, reported before the next container list. `None` if the engine does not
    /// provide one.
    Identity(Option<EngineId>),
    /// A container event arrived on the engine's event stream.
    Container(ContainerEvent),
    /// Two consecutive checks did not find the process with this PID, which the engine reported for
    /// this container.
    ProcessGone(ContainerId, u32),
    /// The health probes that the agent runs for this workload produced a different result than
    /// before.
    ProbeResult(Uid, ProbeResult),
    /// The stores of other live agents on this device that own containers in the next container
    /// list.
    PeerAgents(BTreeSet<StoreId>),
    /// A container list request completed.
    ListDone(ListId, Result<Vec<ContainerSummary>, EngineError>),
    /// An engine operation completed.
    OperationDone(OperationId, Result<OperationResult, EngineError>),
    /// An image pull made progress.
    PullProgress(PullId, PullProgress),
    /// A pull has downloaded the whole image, which is now being synced to disk.
    PullSyncing(PullId),
    /// A pull fetched an image that was not on the device under that name before. Carries the image
    /// ID.
    ImagePulled(PullId, String),
    /// The image with this ID was removed at a user's request.
    ImageRemoved(String),
    /// An image pull succeeded or failed.
    PullDone(PullId, Result<(), EngineError>),
    /// A migration to another container engine reported progress.
    Migration(MigrationProgress),
    /// A scan of the manifests directory found changes.
    Directory(Box<Scan>),
    /// The config now names a different manifests directory. It is treated like a directory found
    /// at agent startup.
    DirectoryMoved(ManifestDirPath),
}

/// A progress report from a migration to another container engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationProgress {
    /// The migration is waiting, for the given reason.
    Waiting(String),
    /// The migration is waiting for the user to confirm the switch to this engine without these
    /// named volumes. The string is the message to show.
    AwaitingConfirmation(String, EngineKind, BTreeSet<String>),
    /// The new engine pulled an image that it did not have. Carries the image's ID on that engine.
    ImagePulled(String),
    /// All leftover containers were removed from this old engine.
    CleanupDone(EngineKind),
    /// Leftover containers could not be removed from an old engine yet, for the given reason.
    CleanupFailed(String),
}

/// ID that routes the reconciler's response back to the client that sent the request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// A request from the API to the reconciler.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Apply a set of manifests atomically.
    Apply(Apply),
    /// Replace the given generation of a workload with a manifest that differs only in its resource
    /// limits. If the engine rejects the limits, the previous manifest is restored.
    SetResources(Uid, u64, Arc<WorkloadManifest>),
    /// Apply these workloads' resource limits to their containers again, because the limits were
    /// changed outside the agent.
    ReapplyResources(Vec<Uid>),
    /// Create a one-off workload (`bargee run`) with the given UID.
    Run(Arc<WorkloadManifest>, Uid, OneOffRun),
    /// Perform an action, such as stop or restart, on one workload.
    Action(WorkloadAction, Uid),
    /// Perform an action on a workload and on all its dependents, which are stopped or removed
    /// first.
    Cascade(WorkloadAction, Uid),
    /// Replay this journal entry now. `None` replays all failed entries.
    Replay(Option<Seq>),
    /// Delete this journal entry without replaying it.
    DropEntry(Seq),
    /// Let a new store adopt containers that were created with another store, even if their spec
    /// differs. Applies to one workload, or with `None` to all that are blocked by such a
    /// container.
    Adopt(Option<Uid>),
    /// Acknowledge the named condition that blocks reconciliation. `None` means the only condition
    /// that is waiting for confirmation.
    Confirm(Option<String>),
    /// Remove a registry definition.
    RemoveRegistry(DnsLabel),
    /// Pull an image for the client, independently of any workload.
    Pull(Image),
    /// Cancel the pulls of this image that clients requested.
    CancelPull(String),
    /// Pause reconciliation for this long, starting now.
    Quiesce(Millis),
    /// Resume reconciliation.
    Resume,
}

/// A request to apply a set of workload and registry manifests.
#[derive(Clone, PartialEq, Debug)]
pub struct Apply {
    /// Where the manifests come from.
    pub source: Source,
    /// The workload manifests. Their keys are unique.
    pub manifests: Vec<Arc<WorkloadManifest>>,
    /// The registries to apply along with the workloads. Their names are unique.
    pub registries: Vec<Registry>,
    /// Newly generated UIDs, one per manifest. A UID is only used if its workload is new.
    pub uids: Vec<Uid>,
    /// If true, report what would change without changing anything.
    pub dry_run: bool,
    /// If true, remove workloads of the same source and applications that are not in this apply.
    pub prune: bool,
    /// If true, start any of the applied workloads whose desired state is stopped.
    pub start: bool,
    /// If true, allow the workloads to reserve more memory in total than is available for
    /// workloads.
    pub overcommit: bool,
}

/// An action that a user can request for one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkloadAction {
    /// Set the desired state to running.
    Start,
    /// Set the desired state to stopped.
    Stop,
    /// Stop the container and start it again.
    Restart,
    /// Pull the image again and recreate the container.
    Rebuild,
    /// Send the named signal to the container.
    Kill(String),
    /// Remove the workload and its containers.
    Remove,
    /// Remove the workload without waiting for its dependents.
    RemoveNow,
}

impl WorkloadAction {
    /// Returns the action's name as shown in tasks.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::Rebuild => "rebuild",
            Self::Kill(_) => "kill",
            Self::Remove | Self::RemoveNow => "rm",
        }
    }
}

/// A container event from the engine's event stream. Events are only hints; decisions are based on
/// an inspect or a container list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerEvent {
    pub id: ContainerId,
    /// The workload named in the container's labels.
    pub uid: Uid,
    pub action: ContainerAction,
}

/// The kinds of container events that the agent reacts to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContainerAction {
    /// The container's process started.
    Started,
    /// The container's process exited.
    Died,
    /// The kernel's OOM killer killed a process in the container.
    OutOfMemory,
    /// The container was removed.
    Removed,
    /// The container was paused, unpaused, renamed or updated, or its health changed, so it should
    /// be inspected.
    Changed,
}

/// The result of a successful engine operation.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationResult {
    /// An inspect found the container.
    Found(Box<ContainerDetails>),
    /// An inspect found that the container does not exist.
    NotFound,
    /// All host paths that the container needs exist.
    HostPathsOk,
    /// All preconditions of the update are met.
    PreflightOk,
    /// The container was created with this ID.
    Created(ContainerId),
    /// The container was started. Carries the result of an inspect right after the start.
    Started(Box<ContainerDetails>),
    /// The container was started, but the engine rejected the new resource limits that were sent
    /// with the start.
    StartedWithOldResources(Box<ContainerDetails>),
    /// The signal was sent to the container.
    Signaled,
    /// The container has its new resource limits.
    Resized,
    /// The last lines of the container's output.
    Output(String),
    /// The container no longer exists.
    Removed,
    /// The network no longer exists, or was left alone because it is still in use.
    NetworkRemoved,
}
