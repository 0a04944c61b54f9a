//! JSON types for background tasks.

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::{Action, TaskState};
use super::workload::PullProgress;

/// The response when an action or an image pull has been accepted as a background task.
#[derive(Serialize, Deserialize, Debug)]
pub struct Accepted {
    /// ID of the background task that carries out the accepted API request.
    pub task: u64,
    /// The revision (count of changes) of the desired state after the request was accepted. Every
    /// later read reflects at least this revision.
    pub revision: u64,
}

/// A workload action or an image pull that runs in the background.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the fields mirror domain::Task")]
pub struct Task {
    pub id: u64,
    pub action: Action,
    /// The UID of the workload that the background task acts on. Omitted for an image pull.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`, or the image reference for a pull.
    pub key: String,
    pub state: TaskState,
    /// Whether the background task is blocked, either because reconciliation is paused or by the
    /// dependent workloads listed in `blockedBy`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub blocked: bool,
    /// The dependent workloads that block a removal, as `application/name`. At most 50 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_by: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Download progress, if the task is an image pull.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Why the image pull failed, using the same values as a workload's `pullError`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pull_error: String,
}
