//! Everything the agent may want done, reports included.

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

/// Everything that may be wanted of the shell, in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Make these changes of the store durable, all or none.
    Persist(Commit),
    /// Carry out a step on the engine; not before `after` is durable, never if that failed.
    Run(Operation),
    /// Carry out a step that waits for its commit without waiting any longer.
    Release(OperationId),
    /// Pull an image.
    Pull(PullId, Image),
    /// Close the connection of a pull, so that the engine ends it. What it answers is of no
    /// interest any more.
    CancelPull(PullId),
    /// List the containers of this node.
    List(ListId),
    /// Run the health check of this run from now on, or none for this workload.
    Probe(Uid, Option<ProbeTarget>),
    /// Ask the engine what it calls itself ahead of the next listing.
    Identify,
    /// Close the event stream and open it again: it is in doubt.
    ReopenStream,
    /// Use these registries from now on.
    UseRegistries(Arc<Registries>),
    /// Answer an ask.
    Respond(RequestId, Response),
    /// Show this from now on; `None`: it is gone.
    Publish(Uid, Option<Arc<WorkloadStatus>>),
    /// Show this of the agent from now on.
    PublishStatus(Arc<NodeStatus>),
    /// Show this of a task from now on; settled ones are dropped by the machine's word only.
    PublishTask(Arc<Task>),
    /// Show this of a journal entry from now on; `None`: it is settled.
    PublishEntry(Seq, Option<Arc<Entry>>),
    /// Forget a task.
    DropTask(TaskId),
    /// A workload changed its state.
    Transition(Transition),
    /// Log a line.
    Log(Level, String),
    /// The workloads are stopped as far as they can be, and the agent may end; whether all are.
    Drained(bool),
}

/// How loud a log line is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// Somebody should look.
    Warn,
    /// Worth knowing.
    Info,
}

/// The number of a commit, counted up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CommitId(pub u64);

/// The number of a step, counted up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId(pub u64);

/// The number of a pull, counted up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PullId(pub u64);

/// The number of a listing, counted up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ListId(pub u64);

/// One transaction.
#[derive(Clone, PartialEq, Debug)]
pub struct Commit {
    /// Its number.
    pub id: CommitId,
    /// It carries declarations: `workloads.json` follows before the answer.
    pub changes_desired_state: bool,
    /// The changes.
    pub writes: Vec<Write>,
}

/// One change of the store.
#[derive(Clone, PartialEq, Debug)]
pub enum Write {
    /// Insert the row of a new workload.
    Insert(Arc<WorkloadRecord>),
    /// Replace the row. A row that is gone is not inserted again, and an older generation never
    /// overwrites a newer one.
    Update(Arc<WorkloadRecord>),
    /// Delete the row.
    Delete(Uid),
    /// Write an entry of the journal, before the step that it is about.
    JournalAppend(Entry),
    /// Take over an entry of an earlier process, or note another try: the whole entry as it is now.
    JournalClaim(Entry),
    /// Delete an entry: its step is settled. The commit fails if the entry does not carry the token
    /// of this process any more.
    JournalResolve(Seq),
    /// Delete an entry whoever wrote it, because an operator says so.
    JournalDrop(Seq),
    /// The store is whole: its containers were all found, or none of another store is there.
    MarkComplete,
    /// Reconciling is held, or is not any more.
    Quiesce(Option<Quiesce>),
    /// The engine that all containers of this store are on, as far as is known.
    SetEngineId(EngineId),
    /// The kind of engine that answered last.
    SetEngineKind(EngineKind),
    /// All registries that are declared.
    Registries(Arc<Registries>),
    /// All images that bargee pulled and did not remove.
    PulledImages(Arc<ManagedImages>),
    /// The engine is being changed on purpose, or was.
    SetEngineMigration(EngineMigration),
}

/// One step on the engine for one workload.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation {
    /// Its number; the answer names it.
    pub id: OperationId,
    /// The commit it needs.
    pub after: Option<CommitId>,
    /// What to do.
    pub kind: OperationKind,
}

/// What can be done on the engine.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationKind {
    /// Look at one container, by id or by name.
    Inspect(String),
    /// Check the host paths that a container is made with, and nothing else.
    CheckPaths(Arc<WorkloadManifest>),
    /// Check what an update needs, while the container that it replaces still runs: the host paths,
    /// these ports, and that the image is on the device.
    Preflight(Arc<WorkloadManifest>, Vec<Port>),
    /// Check the host paths and ports, make the network if it is not there, create the container.
    Create(Box<NewContainer>),
    /// Check the host paths of what it was made from, where that is still known, give the container
    /// these limits, start it, look at it.
    Start(ContainerId, Option<Arc<WorkloadManifest>>, Option<Box<ResourceUpdate>>),
    /// Change the limits of a container that runs.
    Resize(ContainerId, Box<ResourceUpdate>),
    /// Send a signal.
    Signal(ContainerId, String),
    /// Read the last lines that the container wrote, without the values that its manifest takes
    /// from files.
    ReadOutput(ContainerId, Arc<WorkloadManifest>),
    /// Remove the container by force, anonymous volumes too. Absent is as good.
    Remove(String),
    /// Remove a network of ours; in use is left, absent is as good.
    RemoveNetwork(String),
}

impl OperationKind {
    /// The limits that a container is given with it.
    pub fn resource_update(&self) -> Option<&ResourceUpdate> {
        match self {
            Self::Start(_, _, limits) => limits.as_deref(),
            Self::Resize(_, limits) => Some(limits),
            _ => None,
        }
    }
}

/// What a container is made from.
#[derive(Clone, PartialEq, Debug)]
pub struct NewContainer {
    /// Its reserved name.
    pub name: ContainerName,
    /// What was declared.
    pub manifest: Arc<WorkloadManifest>,
    /// The engine's id of the image that a container before it was made from, which counts as long
    /// as the image is there; `None`: the name in `declared` says it.
    pub image_id: Option<String>,
    /// Labels, bargee's and the owner's.
    pub labels: BTreeMap<String, String>,
    /// Environment, the injected variables included.
    pub env: BTreeMap<String, String>,
    /// The network and the aliases on it; `None`: the host's network, or none at all.
    pub network: Option<AppNetwork>,
    /// Named volumes by what they are called in the manifest: `data` is `shop.data` on the engine.
    pub volume_prefix: String,
    /// Ports of an update that the container which it replaces does not hold: checked first, since
    /// engines only find out at the start, when the old one is stopped.
    pub ports_to_check: Vec<Port>,
}

/// The network of an application, or one that somebody else made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppNetwork {
    /// Its name on the engine.
    pub name: String,
    /// Labels it is made with; `None`: it is somebody else's, used and never made.
    pub labels: Option<BTreeMap<String, String>>,
    /// Names of the workload on it.
    pub aliases: Vec<String>,
}

/// The answer to an ask.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// To an apply.
    Applied(Vec<Applied>, Vec<AppliedRegistry>),
    /// To a request that is about the agent itself: what was done, as one sentence.
    Done(String),
    /// To a verb: the task that carries it out.
    Accepted(TaskId),
    /// No.
    Rejected(Rejection),
}

/// What an apply did, or would do, to one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The workload.
    pub key: WorkloadKey,
    /// Its identity.
    pub uid: Uid,
    /// Its generation.
    pub generation: u64,
    /// What changed.
    pub change: Change,
}

/// What an apply did, or would do, to one registry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedRegistry {
    /// The registry.
    pub name: DnsLabel,
    /// What changed.
    pub change: Change,
}

/// What an apply did, or would do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// A new workload.
    Created,
    /// A new generation, which replaces the container.
    Replaced,
    /// A new generation, which keeps the container.
    UpdatedInPlace,
    /// Nothing.
    Unchanged,
    /// Nothing, but it is wanted running again.
    Started,
    /// It is removed.
    Removed,
}

impl Change {
    /// As it stands in the API.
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

/// Why an ask is not carried out.
#[derive(Clone, PartialEq, Debug)]
pub enum Rejection {
    /// There is no such workload any more.
    NotFound(String),
    /// What is declared makes no sense together with the rest.
    Manifest(String),
    /// Another source, or the workload's own state, stands in the way.
    Conflict(String),
    /// Too much waits already.
    Busy(String),
    /// The store could not make it durable; nothing changed.
    Store(String),
    /// The agent is about to end.
    ShuttingDown(String),
}
