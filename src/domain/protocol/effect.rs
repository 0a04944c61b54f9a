//! The outputs of the reconciler: engine operations, store writes, API responses and status
//! updates.

use std::sync::Arc;

use crate::domain::ids::{ListId, OperationId, PullId, RequestId, TaskId, Uid};
use crate::domain::protocol::commit::Commit;
use crate::domain::protocol::operation::Operation;
use crate::domain::protocol::response::Response;
use crate::domain::record::{Entry, Seq};
use crate::domain::runtime::ProbeTarget;
use crate::domain::spec::{Image, Registries};
use crate::domain::status::{NodeStatus, Task, Transition, WorkloadStatus};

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
    /// The drain is finished and the agent may exit.
    Drained(DrainOutcome),
}

/// How a drain ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DrainOutcome {
    /// All workloads were stopped.
    Complete,
    /// The drain was skipped or timed out, so workloads may still be running.
    Incomplete,
}

/// The severity of a log line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Level {
    /// The line reports something that needs the user's attention.
    Warn,
    /// The line is informational.
    Info,
}
