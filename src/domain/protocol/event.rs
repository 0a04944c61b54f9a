//! The inputs of the reconciler: API requests, engine events, operation results and timers. A
//! request carries an ID instead of a reply channel, which keeps the reconciler pure.

use std::collections::BTreeSet;

use crate::domain::cluster::assignment::{AssignmentSnapshot, HeartbeatLease};
use crate::domain::ids::{
    CommitId, ContainerId, EngineId, EngineKind, ImageId, ListId, OperationId, PullId, RequestId,
    Source, StoreId, Uid,
};
use crate::domain::protocol::catalog::CatalogEvent;
use crate::domain::protocol::commit::CommitError;
use crate::domain::protocol::hooks::HookOutcome;
use crate::domain::protocol::managed::ManagedSnapshot;
use crate::domain::protocol::operation::OperationResult;
use crate::domain::protocol::poll::PolledImage;
use crate::domain::protocol::request::Request;
use crate::domain::protocol::scan::{ManifestDirPath, Scan};
use crate::domain::runtime::{ContainerSummary, EngineError, EngineInfo, MountCheck, ProbeResult};
use crate::domain::status::{
    ClusterConnection, ControllerConnection, JoinStatus, PullPhase, PullProgress, PullTraffic,
    TransitionReason,
};
use crate::domain::time::{BootInstant, Millis};

/// An input to the reconciler.
#[derive(Debug)]
pub enum Event {
    /// One of the reconciler's deadlines has passed.
    Deadline,
    /// The wall clock is now known to show the real time.
    ClockSet,
    /// The agent was told to shut down.
    Stopping,
    /// The agent must stop all workloads and then exit. The value is the grace period per
    /// container; `None` uses each manifest's own.
    Drain(Option<Millis>),
    /// An API request arrived.
    Request(RequestId, Request),
    /// A store commit succeeded or failed.
    Committed(CommitId, Result<(), CommitError>),
    /// The engine's event stream was opened. Carries the engine's description of itself.
    StreamUp(EngineInfo),
    /// The engine's event stream could not be opened, or has ended.
    StreamDown(EngineError),
    /// The engine's event stream ended, and the agent is checking the connection. Until that is
    /// done, the engine may have been replaced by another one.
    StreamLost,
    /// The engine's identity, reported before the next container list.
    Identity {
        /// The engine's ID, or `None` if the engine does not provide one.
        id: Option<EngineId>,
        /// True if the ID is stored in the engine's data root, so that another root has another ID.
        is_in_data_root: bool,
    },
    /// The engine restart command that was requested at this time has succeeded, or has failed for
    /// the given reason.
    EngineRecoveryDone(BootInstant, Result<(), String>),
    /// A container event arrived on the engine's event stream.
    Container(ContainerEvent),
    /// The agent suspects a change to a container whose event it did not receive.
    MissedContainerEvent(ContainerEvent),
    /// Two consecutive checks did not find the process with this PID, which the engine reported for
    /// this container.
    ProcessGone(ContainerId, u32),
    /// The bind mounts and devices of these running containers were compared with the host.
    MountsChecked(Vec<MountCheck>),
    /// The pools of threads that make no progress have changed to these.
    PoolsStalled(Vec<Pool>),
    /// The workloads that the device's policy forbids have changed to those described here.
    PolicyViolations(Vec<String>),
    /// The health probes that the agent runs for this workload produced a different result than
    /// before.
    ProbeResult(Uid, ProbeResult),
    /// A run of this workload's hooks has ended.
    HooksDone(Uid, OperationId, HookOutcome),
    /// The state database IDs of other bargee agents running on this device that own containers in
    /// the next container list.
    PeerAgents(BTreeSet<StoreId>),
    /// A container list request completed.
    ListDone(ListId, Result<Vec<ContainerSummary>, EngineError>),
    /// An engine operation completed.
    OperationDone(OperationId, Result<OperationResult, EngineError>),
    /// An image pull made progress.
    PullProgress(PullId, PullProgress),
    /// An image pull has entered another phase.
    PullPhase(PullId, PullPhase),
    /// An attempt to download an image has ended, with or without success.
    PullTraffic(PullId, PullTraffic),
    /// A pull fetched an image that was not on the device under that name before.
    ImagePulled(PullId, ImageId),
    /// A pull found that the device already had this image.
    ImageUpToDate(PullId, ImageId),
    /// A user loaded the image with this ID from an archive.
    ImageLoaded(ImageId),
    /// The image with this ID has lost its last tag to a newer build.
    ImageReplaced(ImageId),
    /// An image that a user loaded from an archive has this tag.
    TagLoaded(String),
    /// An [`Effect::PollTag`](super::Effect::PollTag) has found an image, or `None` if the tag has
    /// not moved, or has failed for the given reason.
    TagPolled(Result<Option<PolledImage>, String>),
    /// The image with this ID was removed.
    ImageRemoved(ImageId),
    /// The file system that holds the engine's images is this many percent full.
    ImageDiskUsage(u8),
    /// The agent finished an [`Effect::RemoveUnusedImage`](super::Effect::RemoveUnusedImage).
    ImageGcStepDone(ImageGcStep),
    /// An image pull succeeded or failed.
    PullDone(PullId, Result<(), EngineError>),
    /// A download or a mount of models or knowledge bases made progress or ended.
    Catalog(CatalogEvent),
    /// A migration to another container engine reported progress.
    Migration(MigrationProgress),
    /// A source of manifests, such as the manifests directory, reported everything that it
    /// currently defines.
    SourceSnapshot(Source, Box<Scan>),
    /// The config now names a different manifests directory. It is treated like a directory found
    /// at agent startup.
    DirectoryMoved(ManifestDirPath),
    /// The node has received a consistent snapshot of its assignments from a coordinator.
    Assignments(Box<AssignmentSnapshot>),
    /// The node has renewed the heartbeat lease under which it read its latest assignments. Sent
    /// only while one of them has `stopAfterDisconnect`.
    HeartbeatRenewed(HeartbeatLease),
    /// The state of the node's connection to a coordinator has changed.
    ClusterConnection(ClusterConnection),
    /// The agent has joined its cluster, or has failed to.
    ClusterJoin(JoinStatus),
    /// The node has read everything that its ioFog Controller defines for it.
    Managed(Box<ManagedSnapshot>),
    /// The state of the node's connection to its ioFog Controller has changed. `None` means that
    /// the node is not provisioned with one.
    ControllerConnection(Option<ControllerConnection>),
    /// Why the local API for ioFog microservices cannot be served. `None` means that it is served,
    /// or is no longer needed.
    LocalApiProblem(Option<String>),
}

impl Event {
    /// Returns the reason to record for a workload state change caused by this event.
    /// `has_pending_request` is true if a change of desired state is waiting for its commit.
    pub(crate) fn transition_reason(&self, has_pending_request: bool) -> TransitionReason {
        match self {
            Self::Deadline => TransitionReason::Timer,
            Self::Stopping | Self::Drain(_) => TransitionReason::AgentStop,
            Self::Request(..) => TransitionReason::Request,
            Self::Committed(..) if has_pending_request => TransitionReason::Request,
            Self::ProbeResult(..) => TransitionReason::Health,
            _ => TransitionReason::Engine,
        }
    }
}

/// A pool of the agent's threads that all workloads share.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Pool {
    /// The threads that run engine operations other than starts.
    Workers,
    /// The threads that start containers.
    Starts,
    /// The thread that reads the manifests directory.
    ManifestScan,
}

/// The result of an attempt to remove one unused image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ImageGcStep {
    /// An image was removed.
    Removed,
    /// None of the candidates is unused.
    NothingUnused,
    /// The engine failed to remove this image.
    RemovalFailed(ImageId, EngineError),
    /// The engine failed to list the images or the containers that use them.
    ListFailed(EngineError),
}

/// A progress report from a migration to another container engine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationProgress {
    /// The migration to another container engine is waiting, for the given reason.
    Waiting(String),
    /// The migration is waiting for the user to confirm the switch to this engine without these
    /// named volumes. The string is the message to show.
    AwaitingConfirmation(String, EngineKind, BTreeSet<String>),
    /// The container engine being migrated to pulled an image that it did not have. Carries the
    /// image's ID on that engine.
    ImagePulled(ImageId),
    /// All containers left over from a migration were removed from this previously used container
    /// engine.
    CleanupDone(EngineKind),
    /// Leftover containers could not be removed from an old engine yet, for the given reason.
    CleanupFailed(String),
}

/// A container event from the engine's event stream. Events are only hints; decisions are based on
/// an inspect or a container list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerEvent {
    /// The engine's ID of the container that the event is about.
    pub id: ContainerId,
    /// The workload named in the container's labels.
    pub uid: Uid,
    /// The change that the engine reported for the container.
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
