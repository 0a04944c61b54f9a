//! The JSON request and response types of the API, shared by the agent and the CLI.
//!
//! Fields that are empty, unknown, or zero by default are omitted rather than guessed.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub mod config;
mod debug;
mod exec;
mod inventory;
mod node;
mod output;

pub use debug::{Stack, Stacks};
pub use exec::{ExecBody, ExecControl, ExecEnd, Session};
pub use inventory::{Image, Pruned, Volume};
pub use node::{NodeResources, NodeUsage, NodeWorkload};
pub use output::OutputEvent;

/// The envelope of every list response.
#[derive(Serialize, Deserialize, Debug)]
pub struct List<T> {
    pub items: Vec<T>,
}

/// The status of one workload. Timestamps are in Unix milliseconds.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
#[expect(missing_docs, reason = "most fields mirror WorkloadStatus and are documented there")]
pub struct Workload {
    pub uid: String,
    pub application: String,
    pub name: String,
    pub source: String,
    pub node: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub engine: String,
    pub image: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image_id: String,
    pub desired_state: String,
    pub generation: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub observed_generation: u64,
    pub state: String,
    pub substate: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_info: String,
    /// Whether the workload has pending work that is delayed because reconciliation is paused.
    #[serde(skip_serializing_if = "is_zero")]
    pub held: bool,
    pub runtime_state: String,
    /// `starting`, `healthy` or `unhealthy`. Omitted if the workload has no health check or is not
    /// running.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub health: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Why the last image pull failed: `name`, `connect`, `tls`, `clock`, `auth`, `notFound`,
    /// `rate`, `space` or `stalled`. Omitted if it did not fail or the reason is unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pull_error: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_id: String,
    #[serde(skip_serializing_if = "is_zero")]
    pub pid: u32,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ip_address: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<String>,
    #[serde(skip_serializing_if = "is_zero")]
    pub created_at: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub started_at: u64,
    /// CPU usage in percent of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_usage: Option<f64>,
    /// Memory usage in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_usage: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The workload's current error. Always present in the JSON, and empty if there is no error.
    pub error_message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_error: String,
    #[serde(skip_serializing_if = "is_zero")]
    pub last_error_at: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub restart_count: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub failure_count: u32,
    #[serde(skip_serializing_if = "is_zero")]
    pub next_attempt_at: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_update: Option<FailedUpdate>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dependencies: Vec<Dependency>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The applied manifest as JSON, with defaults filled in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Box<RawValue>>,
}

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Workload {
    /// Returns the workload's key, `application/name`.
    pub fn key(&self) -> String {
        format!("{}/{}", self.application, self.name)
    }

    /// Returns the workload's state formatted as `State(Substate)`.
    pub fn full_state(&self) -> String {
        format!("{}({})", self.state, self.substate)
    }

    /// Returns the state as `State(Substate)`, followed by the health if the workload has a health
    /// check.
    pub fn state_and_health(&self) -> String {
        let state = self.full_state();
        if self.health.is_empty() { state } else { format!("{state} {}", self.health) }
    }
}

/// One dependency of a workload, with its current state.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct Dependency {
    /// The `application/name` of the workload that is depended on.
    pub name: String,
    /// The state that the dependency must reach: `running`, `healthy`, `succeeded` or `failed`.
    pub condition: String,
    /// Whether the dependency currently meets the condition.
    pub met: bool,
    /// The dependency's `State(Substate)`. Omitted if that workload does not exist.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// When the agent saw the dependency enter its current state, in Unix milliseconds.
    #[serde(skip_serializing_if = "is_zero")]
    pub since: u64,
    /// Set if the wait for this dependency will not end on its own. Explains why, and what would
    /// end it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub blocked: String,
    /// Whether only a manifest change can end the wait for this dependency.
    #[serde(skip_serializing_if = "is_zero")]
    pub never: bool,
}

/// The progress of an image pull.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct PullProgress {
    /// Bytes downloaded so far.
    pub done_bytes: u64,
    /// Total bytes to download, or 0 if not known yet.
    pub total_bytes: u64,
    /// Milliseconds since the pull last made progress. Omitted unless the pause is unusually long.
    #[serde(skip_serializing_if = "is_zero")]
    pub quiet_ms: u64,
}

/// An update of a workload that failed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub struct FailedUpdate {
    /// The generation that failed to roll out.
    pub generation: u64,
    /// Why the update failed.
    pub cause: String,
    /// Whether the agent retries the update automatically. If not, only a rebuild or a newer
    /// generation triggers another attempt.
    #[serde(default)]
    pub retries: bool,
    /// The last lines of output from the failed container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
    /// Whether the failed container's output has yet to be read from the engine.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub output_pending: bool,
}

/// The response when an action or an image pull has been accepted as a background task.
#[derive(Serialize, Deserialize, Debug)]
pub struct Accepted {
    /// ID of the task that performs the request.
    pub task: u64,
    /// Revision of the desired state after this request. Every later read reflects at least this
    /// revision.
    pub revision: u64,
}

/// A workload action or an image pull that runs in the background.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the fields mirror domain::Task")]
pub struct Task {
    pub id: u64,
    pub verb: String,
    /// The workload's UID. Omitted for an image pull.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`, or the image reference for a pull.
    pub key: String,
    /// The task's state: `pending`, `running`, `done`, `failed` or `superseded`.
    pub state: String,
    /// Whether the task is blocked, either because reconciliation is paused or by the workloads in
    /// `heldBy`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub held: bool,
    /// The dependent workloads that block a removal, as `application/name`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_by: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Download progress, if the task is an image pull.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Why the image pull failed, using the same values as a workload's `pullError`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pull_error: String,
}

/// The JSON body of a request to apply manifests.
#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct ApplyBody {
    pub files: Vec<ApplyFile>,
}

/// One manifest file.
#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct ApplyFile {
    /// File name to use in error messages.
    pub name: String,
    pub text: String,
}

/// The changes that applying manifests made, or would make in a dry run.
#[derive(Serialize, Deserialize, Debug)]
pub struct Applied {
    /// Revision of the desired state after this request. Every later read reflects at least this
    /// revision.
    pub revision: u64,
    /// The result for each workload, in the order of the manifests.
    pub items: Vec<AppliedItem>,
    /// The result for each registry. Omitted if the manifests define none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registries: Vec<AppliedRegistry>,
    /// Warnings about settings that were accepted but may be unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The change that applying manifests made, or would make, to one registry.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct AppliedRegistry {
    pub name: String,
    /// The kind of change: `created`, `updated` or `unchanged`.
    pub change: String,
}

/// A configured image registry. Its credentials are never returned.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Registry {
    pub name: String,
    /// The registry host, as it appears at the start of image references.
    pub host: String,
    /// The source of the registry's manifest, such as `local` or `directory`.
    pub source: String,
    /// Result of the last pull from this registry: `ok`, `failed`, or one of the `pullError`
    /// values. Omitted if nothing was pulled since the agent started or the registry was changed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_pull: String,
    /// The time since which all pulls from this registry have had the same result, in Unix
    /// milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub since: u64,
}

/// The change that applying manifests made, or would make, to one workload.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct AppliedItem {
    /// The workload's `application/name`.
    pub key: String,
    pub uid: String,
    /// The workload's generation after the change.
    pub generation: u64,
    /// The kind of change: `created`, `replaced`, `updated`, `unchanged`, `started` or `removed`.
    pub change: String,
}

/// A validation error in a manifest, with its location.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The file name given by the client.
    pub file: String,
    /// Line number, starting at 1. Omitted if the error concerns the whole file.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub line: usize,
    /// Path of the invalid field, such as `spec.ports[1]`. Omitted if the error concerns the whole
    /// document.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub field: String,
    /// Describes the invalid value and what is allowed instead.
    pub message: String,
}

/// A change of a workload's state or health: one line of `/v1/events`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Transition {
    /// Sequence number, increasing over the life of the store, with a gap after a crash. Pass it as
    /// `?since=` to resume after this event.
    pub seq: u64,
    /// Time of the transition, in Unix milliseconds.
    pub at: u64,
    /// Time of the transition in milliseconds since the device booted. Unaffected by changes to the
    /// wall clock.
    pub boot_time: u64,
    /// ID of the device boot during which the transition happened.
    pub boot_id: String,
    /// A one-word reason for the transition.
    pub cause: String,
    pub uid: String,
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's desired generation at the time of the transition.
    pub generation: u64,
    /// The previous `State(Substate)`. Omitted for a new workload.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub from: String,
    /// The new `State(Substate)`, or `Removed` once the workload is gone.
    pub to: String,
    /// Health after the transition. Omitted if the workload has no health check or is not running.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub health: String,
    /// The workload's status message at the time of the transition.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub info: String,
    /// ID of the container that the transition concerns, if any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub container_id: String,
}

/// The status of the agent.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Name of the device.
    pub node: String,
    /// Unique ID of the agent's store.
    pub store_id: String,
    /// Version of bargee.
    pub version: String,
    /// Whether `/health/ready` reports the agent as ready.
    pub ready: bool,
    /// Number of changes to the desired state published so far.
    pub revision: u64,
    pub engine: Engine,
    /// State of the engine's event stream: `up` or `down`.
    pub stream: String,
    /// Number of workloads in each state, ignoring substates.
    pub counts: BTreeMap<String, usize>,
    /// Number of rollouts in progress and unfinished one-off runs, per application.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deploying: BTreeMap<String, usize>,
    pub queue: Queue,
    pub journal: JournalCounts,
    /// Present while reconciliation is paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiesced: Option<Quiesced>,
    /// Progress of the journal replay, such as `3 of 12`. Omitted once the agent accepts changes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub recovering: String,
    /// The configured image registries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registries: Vec<Registry>,
    /// Status of the manifests directory. Omitted if the directory does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifests: Option<Manifests>,
    /// Problems and notices that need the operator's attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// The period for which reconciliation is paused.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quiesced {
    /// When the pause began, in Unix milliseconds.
    pub since: u64,
    /// When reconciliation resumes automatically, in Unix milliseconds.
    pub until: u64,
}

/// The container engine, as of its last response.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Engine {
    /// The engine's name, such as `docker`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// The API version negotiated with the engine.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub api_version: String,
    /// The ways in which the engine behaves differently from Docker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub capabilities: Vec<String>,
    /// Whether the engine is reachable.
    pub up: bool,
    /// Why the engine is unreachable.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// The manifests directory, as of its last scan.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Manifests {
    pub directory: String,
    /// Number of manifest files in the directory.
    pub files: usize,
    /// Number of manifest files that are still being written or have just changed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub settling: usize,
    /// The first few directory entries that were ignored because they are not manifests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<String>,
    /// Total number of ignored directory entries.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ignored_count: usize,
}

/// The size and capacity of the task queue.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Queue {
    /// Number of unfinished tasks.
    pub tasks: usize,
    /// Maximum number of unfinished tasks. Further requests get HTTP 429.
    pub limit: usize,
}

/// The number of entries in the journal.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalCounts {
    /// Total number of journal entries.
    pub entries: usize,
    /// Number of journal entries that failed to replay or cannot be parsed.
    pub failing: usize,
}

/// Progress of the journal replay, sent as the details of the temporary error that requests get
/// during recovery.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recovering {
    /// Number of journal entries replayed so far.
    pub done: usize,
    /// Total number of journal entries to replay.
    pub total: usize,
}

impl fmt::Display for Recovering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.done, self.total)
    }
}

/// A journal entry: the record of an engine operation that the agent was about to perform.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct Entry {
    /// The entry's key in the store: `/wal/<node>/<seq in 20 digits>`.
    pub key: String,
    /// The entry's sequence number, which is never reused.
    pub seq: u64,
    /// The entry type: `create-workload`, `replace-workload`, or an unrecognized value exactly as
    /// stored.
    #[serde(rename = "type")]
    pub kind: String,
    /// `create` or `remove`, for entry types that have a direction.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub direction: String,
    /// The workload's UID. Omitted if the entry cannot be parsed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`. Omitted if the workload no longer exists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// Name of the container that replaying this entry may remove.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub instance: String,
    /// Name of the replacement container, for a `replace-workload` entry.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub new: String,
    /// When the entry was written, in Unix milliseconds.
    pub at: u64,
    /// Number of replay attempts so far.
    pub tries: u32,
    /// Why the last replay attempt failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// Whether the current agent process wrote or claimed the entry, meaning that its operation is
    /// in progress or being retried.
    pub own: bool,
    /// The raw text of an entry that cannot be parsed. Omitted in lists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}

/// The response to a request that has been completed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Done {
    /// A sentence that describes the result.
    pub message: String,
}

/// A node-level problem or notice that needs the operator's attention.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Condition {
    /// Machine-readable name of the condition.
    #[serde(rename = "type")]
    pub kind: String,
    /// Human-readable description of the condition.
    pub message: String,
}

/// A newly generated API token. The API returns it only once.
#[derive(Serialize, Deserialize)]
pub struct Token {
    pub token: String,
}

/// The response that reports bargee's version.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Version {
    pub version: String,
}

/// The response of `/health/live` and `/health/ready`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Health {
    /// Whether the health check passed.
    pub ok: bool,
    /// Why the health check failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cause: String,
}

/// The body of every error response.
#[derive(Serialize, Deserialize, Debug)]
pub struct ErrorBody {
    pub error: ErrorDetail,
}

/// The code, message and details of an API error.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub struct ErrorDetail {
    /// Machine-readable error code, such as `NOT_FOUND`.
    pub code: String,
    /// Human-readable error message.
    pub message: String,
    /// Structured details, such as all validation errors of a manifest or all workloads that match
    /// an ambiguous name.
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    pub details: serde_json::Value,
}

impl ErrorDetail {
    /// Deserializes the error details as `T`, or returns `None` if they have another shape. Goes
    /// through a JSON string to keep the binary small, because the code that deserializes from a
    /// string is already linked in.
    pub fn read<T: serde::de::DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(&self.details.to_string()).ok()
    }
}

/// A workload that matches an ambiguous name.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Match {
    pub uid: String,
    /// The workload's `application/name`.
    pub key: String,
}
