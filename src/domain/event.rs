//! Everything that can happen to the agent. Asks carry a number, not a channel.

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

/// Everything that can happen.
#[derive(Debug)]
pub enum Event {
    /// A deadline of the machine has passed.
    Deadline,
    /// The agent is told to stop.
    Stopping,
    /// The agent is to end, and to stop its workloads before that; each may take so long, or as
    /// long as its manifest says.
    Drain(Option<Millis>),
    /// Somebody asks for something.
    Request(RequestId, Request),
    /// A commit ended.
    Committed(CommitId, Result<(), String>),
    /// The event stream was opened, by an engine that says this of itself.
    StreamUp(EngineInfo),
    /// The event stream could not be opened, or ended.
    StreamDown(EngineError),
    /// The event stream ended, and what follows is being found out: until then the engine may be
    /// another one.
    StreamLost,
    /// What the engine calls itself, ahead of the listing that comes next. `None`: it does not say.
    Identity(Option<EngineId>),
    /// A line of the event stream.
    Container(ContainerEvent),
    /// The process of this container, by the id that the engine gave it, was looked for twice and
    /// is gone.
    ProcessGone(ContainerId, u32),
    /// The agent's own probes of a run of this workload came to something else than before.
    ProbeResult(Uid, ProbeResult),
    /// Of the other stores that have containers in the listing that comes next, those whose agents
    /// run on this device.
    PeerAgents(BTreeSet<StoreId>),
    /// A listing ended.
    ListDone(ListId, Result<Vec<ContainerSummary>, EngineError>),
    /// A step ended.
    OperationDone(OperationId, Result<OperationResult, EngineError>),
    /// A pull moves.
    PullProgress(PullId, PullProgress),
    /// A pull brought all of its image, which is being made durable.
    PullSyncing(PullId),
    /// A pull brought an image that was not there under this name; the engine's id of it.
    ImagePulled(PullId, String),
    /// The image of this id was removed because somebody asked for that.
    ImageRemoved(String),
    /// A pull ended.
    PullDone(PullId, Result<(), EngineError>),
    /// What there is to tell of a change of the engine on purpose.
    Migration(MigrationProgress),
    /// The manifests directory was looked at, and is not as it was.
    Directory(Box<Scan>),
    /// The config names another one; it counts like one that a new agent finds.
    DirectoryMoved(ManifestDirPath),
}

/// How a change of the engine comes on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MigrationProgress {
    /// It waits for this.
    Waiting(String),
    /// The same, and for somebody's word that it may go on to this engine without these named
    /// volumes.
    AwaitingConfirmation(String, EngineKind, BTreeSet<String>),
    /// The new engine pulled an image that it did not have; its id there.
    ImagePulled(String),
    /// What was left on this engine is gone.
    CleanupDone(EngineKind),
    /// What was left on an engine could not be removed yet; why.
    CleanupFailed(String),
}

/// The number under which the shell keeps who asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// What can be asked for.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Declare workloads, all or none.
    Apply(Apply),
    /// Declare this in place of the generation that is declared now, which differs in nothing but
    /// its limits. If the engine does not take them, that comes back.
    SetResources(Uid, u64, Arc<WorkloadManifest>),
    /// Give the containers of these workloads their limits again: somebody else changed them.
    ReapplyResources(Vec<Uid>),
    /// Declare a workload that somebody waits for, under this identity.
    Run(Arc<WorkloadManifest>, Uid, OneOffRun),
    /// Change one workload.
    Action(WorkloadAction, Uid),
    /// The same, with all that depend on it: they are stopped or removed before it.
    Cascade(WorkloadAction, Uid),
    /// Replay this entry of the journal now, or all that failed.
    Replay(Option<Seq>),
    /// Drop this entry of the journal: nothing is done for it.
    DropEntry(Seq),
    /// With a new store: take over containers of another store, of one workload or of all that
    /// wait, whatever they were made from.
    Adopt(Option<Uid>),
    /// What is held because it is suspicious is as it should be: the condition of this name, or the
    /// only one that waits for it.
    Confirm(Option<String>),
    /// Forget a registry.
    RemoveRegistry(DnsLabel),
    /// Pull an image, for nobody but who asks.
    Pull(Image),
    /// Who asked for pulls of this image does not want it any more.
    CancelPull(String),
    /// Hold reconciling for so long from now on.
    Quiesce(Millis),
    /// Go on reconciling.
    Resume,
}

/// A set of declarations.
#[derive(Clone, PartialEq, Debug)]
pub struct Apply {
    /// Who declares.
    pub source: Source,
    /// What is declared; keys differ.
    pub manifests: Vec<Arc<WorkloadManifest>>,
    /// Registries that are declared with it; names differ.
    pub registries: Vec<Registry>,
    /// Fresh identities, one for each, used where the workload is new.
    pub uids: Vec<Uid>,
    /// Answer what would change, change nothing.
    pub dry_run: bool,
    /// Remove what the same source declared in these applications and does not declare here.
    pub prune: bool,
    /// Want those of them running that are wanted stopped.
    pub start: bool,
    /// They may reserve more memory together than there is for them.
    pub overcommit: bool,
}

/// What can be asked of one workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WorkloadAction {
    /// Want it running.
    Start,
    /// Want it stopped.
    Stop,
    /// Stop and start it once.
    Restart,
    /// Make its container anew from a fresh pull.
    Rebuild,
    /// Send a signal.
    Kill(String),
    /// Want it gone.
    Remove,
    /// The same, and nobody that depends on it is waited for.
    RemoveNow,
}

impl WorkloadAction {
    /// As it stands in tasks.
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

/// What happened to a container, by the engine's event stream. A hint: decisions come from a
/// listing or an inspect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContainerEvent {
    /// The container.
    pub id: ContainerId,
    /// The workload named on its label.
    pub uid: Uid,
    /// What happened.
    pub action: ContainerAction,
}

/// What can happen to a container that matters here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContainerAction {
    /// Its process was started.
    Started,
    /// Its process ended.
    Died,
    /// The kernel killed something in it for memory.
    OutOfMemory,
    /// It was removed.
    Removed,
    /// Paused, unpaused, renamed, updated, another health: worth a look.
    Changed,
}

/// What a step came to.
#[derive(Clone, PartialEq, Debug)]
pub enum OperationResult {
    /// Inspect: it is there.
    Found(Box<ContainerDetails>),
    /// Inspect: it is not there.
    NotFound,
    /// Check of the host paths: all are there.
    HostPathsOk,
    /// Check of an update: nothing is missing.
    PreflightOk,
    /// Create: made.
    Created(ContainerId),
    /// Start: sent, and this was read right after it.
    Started(Box<ContainerDetails>),
    /// Start: the same, but the engine refused the limits that came with it.
    StartedWithOldResources(Box<ContainerDetails>),
    /// Signal: sent.
    Signaled,
    /// Limit: the container has them.
    Resized,
    /// Read output: the last lines.
    Output(String),
    /// Remove: gone.
    Removed,
    /// Remove network: gone, or still in use by somebody and left.
    NetworkRemoved,
}
