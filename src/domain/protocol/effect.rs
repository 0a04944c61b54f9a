//! The outputs of the reconciler: engine operations, store writes, API responses and status
//! updates.

use std::sync::Arc;

use crate::domain::ids::{ListId, OperationId, PullId, RequestId, TaskId, Uid};
use crate::domain::protocol::catalog::CatalogEffect;
use crate::domain::protocol::commit::Commit;
use crate::domain::protocol::hooks::HookRun;
use crate::domain::protocol::operation::Operation;
use crate::domain::protocol::poll::PollRequest;
use crate::domain::protocol::response::Response;
use crate::domain::record::{Entry, Seq};
use crate::domain::runtime::ProbeTarget;
use crate::domain::spec::{Image, Registries};
use crate::domain::status::{NodeStatus, Task, Transition, WorkloadStatus};
use crate::domain::time::BootInstant;

/// An action that the pure reconciler asks the agent's I/O threads to perform. Effects are handled
/// in order.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Write these changes to the store in one durable transaction.
    Persist(Commit),
    /// Run an engine operation. If it names a commit in `after`, run it only once that commit is
    /// durable, and never if the commit fails.
    Run(Operation),
    /// Run an engine operation immediately, instead of waiting any longer for the store commit that
    /// was meant to precede it.
    Release(OperationId),
    /// Pull an image.
    Pull(PullId, Image),
    /// Cancel a pull by closing its connection to the engine. The agent must still send
    /// `Event::PullDone`, which frees the pull's slot; the result in that event is ignored.
    CancelPull(PullId),
    /// Check whether a tag has moved in its registry, and answer with `Event::TagPolled`.
    PollTag(Box<PollRequest>),
    /// Remove the first unused image among those with these ID prefixes. The agent reports the
    /// removal and the new disk usage, and then `Event::ImageGcStepDone`.
    RemoveUnusedImage(Vec<String>),
    /// Ask the engine for a list of this node's containers.
    List(ListId),
    /// Start running health probes against the given running container. `None` stops probing the
    /// workload.
    Probe(Uid, Option<ProbeTarget>),
    /// Run hooks in a container, and answer with `Event::HooksDone`.
    RunHooks(Box<HookRun>),
    /// Kill the running hook of this run, and skip the rest. The run's outcome is ignored.
    CancelHooks(OperationId),
    /// Ask the engine for its ID before next listing its containers, to detect whether the engine
    /// was replaced.
    Identify,
    /// Close and reopen the engine's event stream, because it may be missing events.
    ReopenStream,
    /// Run the configured command that restarts the engine. The time identifies this run.
    RecoverEngine(BootInstant),
    /// Use these registry settings for all later pulls.
    UseRegistries(Arc<Registries>),
    /// Download or mount models or knowledge bases.
    Catalog(CatalogEffect),
    /// Send the response to an API request.
    Respond(RequestId, Response),
    /// Publish a workload's new status. `None` means that the workload was removed.
    Publish(Uid, Option<Arc<WorkloadStatus>>),
    /// Publish the node's new status.
    PublishStatus(Arc<NodeStatus>),
    /// Make a background task's new state visible to API clients. A finished task stays visible
    /// until the reconciler sends `DropTask`.
    PublishTask(Arc<Task>),
    /// Make a journal entry's new state visible to API clients. `None` means that the entry was
    /// deleted.
    PublishEntry(Seq, Option<Arc<Entry>>),
    /// Remove a finished background task from the state that API clients can see.
    DropTask(TaskId),
    /// Record that a workload changed state.
    Transition(Transition),
    /// Write a line to the agent's log.
    Log(Level, String),
    /// The agent has finished or given up stopping all workloads for shutdown, and may exit.
    Drained(DrainOutcome),
}

/// The outcome of a drain, which stops all workloads before the agent exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DrainOutcome {
    /// All workloads were stopped before the agent's exit.
    Complete,
    /// Stopping all workloads at shutdown was skipped or timed out, so some may still be running.
    Incomplete,
}

/// The severity of a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// The log line reports something that needs the user's attention.
    Warn,
    /// The log line is informational.
    Info,
}
