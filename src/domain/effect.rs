//! The outputs of the reconciler: engine operations, store writes, API responses and status
//! updates.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::changeover::EngineMigration;
use super::declared::{Image, Port, WorkloadManifest};
use super::event::RequestId;
use super::given::ResourceUpdate;
use super::intent::{Entry, Seq};
use super::names::{ContainerId, ContainerName, DnsLabel, EngineId, EngineKind, Uid, WorkloadKey};
use super::probes::ProbeTarget;
use super::pulled::ManagedImages;
use super::quiesce::Quiesce;
use super::record::WorkloadRecord;
use super::registry::Registries;
use super::view::{NodeStatus, Task, TaskId, Transition, WorkloadStatus};

/// An action that the pure reconciler asks the agent's I/O threads to perform. Effects are handled
/// in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Write these changes to the store in one durable transaction.
    Persist(Commit),
    /// Run an engine operation. If it names a commit in `after`, run it only once that commit is
    /// durable, and never if the commit fails.
    Run(Operation),
    /// Run an engine operation that is waiting for its commit now, without waiting any longer.
    Release(OperationId),
    /// Pull an image.
    Pull(PullId, Image),
    /// Cancel a pull by closing its connection to the engine. The pull's result is ignored.
    CancelPull(PullId),
    /// List the containers of this node.
    List(ListId),
    /// Start running health probes against this container run. `None` stops probing the workload.
    Probe(Uid, Option<ProbeTarget>),
    /// Query the engine's ID before the next container list.
    Identify,
    /// Close and reopen the engine's event stream, because it may be missing events.
    ReopenStream,
    /// Use these registry settings for all later pulls.
    UseRegistries(Arc<Registries>),
    /// Send the response to an API request.
    Respond(RequestId, Response),
    /// Publish a workload's new status. `None` means that the workload was removed.
    Publish(Uid, Option<Arc<WorkloadStatus>>),
    /// Publish the node's new status.
    PublishStatus(Arc<NodeStatus>),
    /// Publish a task's new state. A finished task stays visible until the reconciler sends
    /// `DropTask`.
    PublishTask(Arc<Task>),
    /// Publish a journal entry's new state. `None` means that the entry was resolved.
    PublishEntry(Seq, Option<Arc<Entry>>),
    /// Remove a task from the published state.
    DropTask(TaskId),
    /// Record that a workload changed state.
    Transition(Transition),
    /// Write a line to the agent's log.
    Log(Level, String),
    /// The drain is finished and the agent may exit. The flag is true if all workloads were
    /// stopped.
    Drained(bool),
}

/// The severity of a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// The line reports something that needs the user's attention.
    Warn,
    /// The line is informational.
    Info,
}

/// Sequential ID of a store commit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommitId(pub u64);

/// Sequential ID of an engine operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId(pub u64);

/// Sequential ID of an image pull.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PullId(pub u64);

/// Sequential ID of a container list request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ListId(pub u64);

/// One store transaction.
#[derive(Clone, PartialEq, Debug)]
pub struct Commit {
    pub id: CommitId,
    /// True if the commit changes desired state. The `workloads.json` snapshot is then rewritten
    /// before the request is acknowledged.
    pub changes_desired_state: bool,
    pub writes: Vec<Write>,
}

/// One change to the store.
#[derive(Clone, PartialEq, Debug)]
pub enum Write {
    /// Insert the record of a new workload.
    Insert(Arc<WorkloadRecord>),
    /// Replace a workload's record. A deleted record is not inserted again, and an older generation
    /// never overwrites a newer one.
    Update(Arc<WorkloadRecord>),
    /// Delete a workload's record.
    Delete(Uid),
    /// Append a journal entry, ahead of the engine operation that it describes.
    JournalAppend(Entry),
    /// Overwrite a journal entry, to take it over from an earlier agent process or to record
    /// another replay attempt.
    JournalClaim(Entry),
    /// Delete a journal entry whose operation is resolved. The commit fails if the entry no longer
    /// carries this process's token.
    JournalResolve(Seq),
    /// Delete a journal entry at the user's request, regardless of which process wrote it.
    JournalDrop(Seq),
    /// Mark the store as complete: all its containers were found, or the engine has no containers
    /// from another store.
    MarkComplete,
    /// Record that reconciliation is paused, or with `None` that it has resumed.
    Quiesce(Option<Quiesce>),
    /// Record the ID of the engine that is believed to have all of this store's containers.
    SetEngineId(EngineId),
    /// Record the kind of engine that responded most recently.
    SetEngineKind(EngineKind),
    /// Replace the stored set of registries.
    Registries(Arc<Registries>),
    /// Replace the stored set of images that the agent pulled and has not removed.
    PulledImages(Arc<ManagedImages>),
    /// Store the state of a current or past engine migration.
    SetEngineMigration(EngineMigration),
}

/// One engine operation for one workload.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation {
    /// ID that matches the operation's result to the operation.
    pub id: OperationId,
    /// The store commit that must be durable before the operation runs, if any.
    pub after: Option<CommitId>,
    pub kind: OperationKind,
}

/// The operations that the reconciler can request from the container engine.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationKind {
    /// Inspect one container, by ID or by name.
    Inspect(String),
    /// Only check that the host paths in this manifest exist.
    CheckPaths(Arc<WorkloadManifest>),
    /// Check the preconditions of an update while the old container is still running: the host
    /// paths exist, these ports are free, and the image is on the device.
    Preflight(Arc<WorkloadManifest>, Vec<Port>),
    /// Check the host paths and ports, create the network if it is missing, then create the
    /// container.
    Create(Box<NewContainer>),
    /// Start a container and then inspect it. Beforehand, check the host paths in its manifest, if
    /// that is known, and apply the resource update, if there is one.
    Start(ContainerId, Option<Arc<WorkloadManifest>>, Option<Box<ResourceUpdate>>),
    /// Change the resource limits of a running container.
    Resize(ContainerId, Box<ResourceUpdate>),
    /// Send the named signal to a container.
    Signal(ContainerId, String),
    /// Read the last lines of a container's output, redacting the secret values that its manifest
    /// reads from files.
    ReadOutput(ContainerId, Arc<WorkloadManifest>),
    /// Force-remove a container and its anonymous volumes. Succeeds if the container does not
    /// exist.
    Remove(String),
    /// Remove a network that the agent created. Succeeds if the network does not exist, and leaves
    /// it alone if it is in use.
    RemoveNetwork(String),
}

impl OperationKind {
    /// Returns the resource limits that this operation applies to a container, if any.
    pub fn resource_update(&self) -> Option<&ResourceUpdate> {
        match self {
            Self::Start(_, _, limits) => limits.as_deref(),
            Self::Resize(_, limits) => Some(limits),
            _ => None,
        }
    }
}

/// Everything that the engine needs to create a container.
#[derive(Clone, PartialEq, Debug)]
pub struct NewContainer {
    /// The container name that was reserved for this create.
    pub name: ContainerName,
    pub manifest: Arc<WorkloadManifest>,
    /// ID of the image that an earlier container of this revision used. It takes precedence while
    /// the image exists. With `None`, the manifest's image reference is used.
    pub image_id: Option<String>,
    /// The container's labels, both the agent's and the user's.
    pub labels: BTreeMap<String, String>,
    /// The container's environment, including the variables that the agent injects.
    pub env: BTreeMap<String, String>,
    /// The network to join and the container's aliases on it. `None` for host networking or no
    /// network.
    pub network: Option<AppNetwork>,
    /// Prefix that turns a volume's name in the manifest into its name on the engine.
    pub volume_prefix: String,
    /// Host ports that an update needs and the old container does not already use. They are checked
    /// before the create, because engines only detect a conflict at start, when the old container
    /// is already stopped.
    pub ports_to_check: Vec<Port>,
}

/// The network that a container joins: its application's network or an external one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppNetwork {
    /// The network's name on the engine.
    pub name: String,
    /// Labels to create the network with. `None` for an external network, which the agent never
    /// creates.
    pub labels: Option<BTreeMap<String, String>>,
    /// The workload's DNS names on the network.
    pub aliases: Vec<String>,
}

/// The reconciler's response to an API request.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// The result of an apply, for each workload and each registry.
    Applied(Vec<Applied>, Vec<AppliedRegistry>),
    /// The result of a request that concerns the agent itself, as a one-sentence message.
    Done(String),
    /// A workload action was accepted, and this task will carry it out.
    Accepted(TaskId),
    /// The request was rejected.
    Rejected(Rejection),
}

/// The effect of an apply, or of a dry run, on one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    pub key: WorkloadKey,
    pub uid: Uid,
    /// The workload's generation after the apply.
    pub generation: u64,
    pub change: Change,
}

/// The effect of an apply, or of a dry run, on one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedRegistry {
    pub name: DnsLabel,
    pub change: Change,
}

/// The kind of change that an apply made, or that a dry run would make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// The workload or registry is new.
    Created,
    /// The workload has a new generation that replaces its container.
    Replaced,
    /// The workload has a new generation that keeps its container.
    UpdatedInPlace,
    /// The manifest is identical to the stored one.
    Unchanged,
    /// The manifest is unchanged, but the workload's desired state was set back to running.
    Started,
    /// The workload is being removed.
    Removed,
}

impl Change {
    /// Returns the name used in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Replaced => "replaced",
            Self::UpdatedInPlace => "updated",
            Self::Unchanged => "unchanged",
            Self::Started => "started",
            Self::Removed => "removed",
        }
    }
}

/// Why the reconciler rejected an API request.
#[derive(Clone, PartialEq, Debug)]
pub enum Rejection {
    /// The workload does not exist, or no longer exists.
    NotFound(String),
    /// The manifest is invalid in combination with the other workloads.
    Manifest(String),
    /// The request conflicts with the workload's state, or with another source that owns the
    /// workload.
    Conflict(String),
    /// Too many requests are already queued.
    Busy(String),
    /// The store failed to persist the request, so nothing changed.
    Store(String),
    /// The agent is shutting down.
    ShuttingDown(String),
}
