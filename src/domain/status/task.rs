//! Tasks track actions that finish after the API has responded, such as a restart.

use serde::Serialize;

use crate::domain::ids::{TaskId, Uid};
use crate::domain::message::Message;
use crate::domain::runtime::PullErrorReason;
use crate::domain::status::workload::{PullPace, PullProgress};
use crate::util::text::display_as_serialized;

/// A workload action or image pull that was accepted and runs in the background.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Task {
    /// The ID with which a client follows the task's progress.
    pub id: TaskId,
    /// The operation that the user requested.
    pub action: TaskAction,
    /// The workload that the task acts on, or `None` for an image pull.
    pub uid: Option<Uid>,
    /// The task's subject: the workload's `application/name`, or the image, model or knowledge base
    /// to pull.
    pub key: String,
    /// Whether the task is waiting or running, or how it ended.
    pub state: TaskState,
    /// Why the task failed, what superseded it, or a note about its result.
    pub message: Message,
    /// Progress of the task's image pull.
    pub progress: Option<PullProgress>,
    /// How fast the image is being downloaded. `None` in the other phases of a pull.
    pub pace: Option<PullPace>,
    /// Why the task's image pull failed, if the reason is known.
    pub pull_error_reason: Option<PullErrorReason>,
}

impl Task {
    /// Returns true if the task acts on the workload `uid`.
    pub fn belongs_to(&self, uid: &Uid) -> bool {
        self.uid.as_ref() == Some(uid)
    }

    /// Returns true if the task still needs the reconciler in order to progress. An image pull that
    /// has already started continues on its own.
    pub fn awaits_reconciliation(&self) -> bool {
        match self.state {
            TaskState::Pending => true,
            TaskState::Running => self.uid.is_some(),
            _ => false,
        }
    }
}

/// The operation that a task carries out.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum TaskAction {
    /// Sets the workload's desired state to running.
    Start,
    /// Stops the workload's container and keeps it stopped.
    Stop,
    /// Stops the workload's container and starts it again.
    Restart,
    /// Replaces the workload's container with a new one of the same spec.
    Rebuild,
    /// Sends a signal to the workload's container without changing the desired state.
    Kill,
    /// Deletes the workload and its containers.
    #[serde(rename = "rm")]
    Remove,
    /// Pulls an image, model or knowledge base, independently of any workload.
    Pull,
}

display_as_serialized!(TaskAction);

/// The state of a background task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// The task was accepted but has not started.
    Pending,
    /// The agent has sent the engine an operation that carries out the task.
    Running,
    /// The task succeeded: the requested action, such as a stop or an image pull, is complete.
    Done,
    /// The task failed: the agent cannot complete the requested action unless the user intervenes.
    Failed,
    /// A newer action on the same workload replaced the task.
    Superseded,
}
