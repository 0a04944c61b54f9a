//! JSON types for background tasks.

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::{Action, TaskState};
use super::workload::PullProgress;

/// The response when an action or an image pull has been accepted as a background task.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Accepted {
    /// ID of the background task that carries out the request; see `/v1/tasks/{task}`.
    pub task: u64,
    /// The revision (count of changes) of the desired state after the request was accepted. Every
    /// later read reflects at least this revision.
    pub revision: u64,
}

/// A workload action or an image pull that runs in the background.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Task {
    /// The task's ID. IDs are reused after the agent restarts.
    pub id: u64,
    /// The operation that the task carries out.
    pub action: Action,
    /// The UID of the workload that the background task acts on. Omitted for an image pull.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`, the image reference, `model/NAME` or `knowledge/NAME`.
    pub key: String,
    /// The task's state. It is `superseded` if a later request replaced it.
    pub state: TaskState,
    /// Whether the background task is blocked, either because reconciliation is paused or by the
    /// dependent workloads listed in `blockedBy`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub blocked: bool,
    /// The dependent workloads that block a removal, as `application/name`. At most 50 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_by: Vec<String>,
    /// Why the task failed, is blocked or was superseded, or a note about its result.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Download progress, if the task is an image pull.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Why the image pull failed, if the reason is known.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[cfg_attr(test, schemars(with = "crate::domain::runtime::PullErrorReason"))]
    pub pull_error: String,
}
