//! Tasks track actions that finish after the API has responded, such as a restart.

use serde::Serialize;

use crate::domain::ids::{TaskId, Uid};
use crate::domain::message::Message;
use crate::domain::runtime::error::PullErrorReason;
use crate::domain::status::workload::PullProgress;
use crate::util::text::display_as_serialized;

/// A workload action or image pull that was accepted and runs in the background.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Task {
    pub id: TaskId,
    pub action: TaskAction,
    /// The workload that the task acts on, or `None` for an image pull.
    pub uid: Option<Uid>,
    /// The workload's `application/name`, or the image reference.
    pub key: String,
    pub state: TaskState,
    /// Why the task failed, what superseded it, or a note about its result.
    pub message: Message,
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

/// What a task does.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum TaskAction {
    Start,
    Stop,
    Restart,
    Rebuild,
    Kill,
    #[serde(rename = "rm")]
    Remove,
    /// Pulls an image, independently of any workload.
    Pull,
}

display_as_serialized!(TaskAction);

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
