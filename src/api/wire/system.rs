//! JSON types for the status of the agent.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::cluster::ClusterMembership;
use super::common::is_zero;
use super::controller::ControllerStatus;
use super::enums::{AgentHealth, ClusterRole, ProblemType};

/// A configured image registry. Its credentials are never returned.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Registry {
    /// The name in the registry's manifest, which may differ from its host.
    pub name: String,
    /// The registry's type: `oci`, or `hf` for Hugging Face. Empty if the agent is too old to
    /// report the type.
    #[serde(default, rename = "type")]
    pub kind: String,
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

/// The status of the agent.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// The agent's health: `degraded` if there are `problems`, otherwise `starting` until the agent
    /// is ready.
    #[serde(default)]
    pub health: AgentHealth,
    /// Why the agent's health is `degraded`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Number of changes to the desired state published so far.
    pub revision: u64,
    /// The container engine that the agent uses, and whether it is reachable.
    pub engine: Engine,
    /// State of the engine's event stream: `up` or `down`.
    #[cfg_attr(test, schemars(extend("enum" = ["up", "down"])))]
    pub event_stream: String,
    /// Number of workloads in each state, ignoring substates.
    pub counts: BTreeMap<String, usize>,
    /// Number of workloads per application whose desired generation has not started yet, plus
    /// unfinished one-off runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub deploying: BTreeMap<String, usize>,
    /// How full the queue of unfinished background tasks is.
    pub queue: TaskQueue,
    /// The number of unresolved entries in the write-ahead journal of engine operations.
    pub journal: JournalCounts,
    /// The start and end of the current reconciliation pause. Omitted unless reconciliation is
    /// paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quiesced: Option<QuiescePeriod>,
    /// Progress of replaying the journal of unfinished container operations at startup, such as `3
    /// of 12`. Omitted once the agent accepts changes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub recovering: String,
    /// The configured image registries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registries: Vec<Registry>,
    /// Status of the manifests directory. Omitted if the directory does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifests: Option<ManifestsDirectory>,
    /// The agent's roles in a cluster. Omitted for a standalone agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterMembership>,
    /// The node's connection to its ioFog Controller. Omitted unless it is provisioned with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<ControllerStatus>,
    /// Problems and notices that need the operator's attention.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

impl Status {
    /// Returns false for an agent that is only a cluster's coordinator, and so uses no engine.
    pub fn runs_workloads(&self) -> bool {
        self.cluster.as_ref().is_none_or(|cluster| cluster.roles.contains(&ClusterRole::Node))
    }
}

/// One reason why the agent's health is `degraded`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Problem {
    /// The kind of problem; see `docs/states.md`.
    #[serde(rename = "type")]
    pub kind: ProblemType,
    /// The `application/name` of the workload, or the type of the node condition. Omitted for other
    /// kinds of problems.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// A description of the problem for people.
    pub message: String,
}

/// The period for which reconciliation is paused.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct QuiescePeriod {
    /// When the reconciliation pause began, in Unix milliseconds.
    pub since: u64,
    /// When reconciliation resumes automatically, in Unix milliseconds.
    pub until: u64,
}

/// The container engine's name, version and reachability, as of its last response to the agent.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Engine {
    /// The engine's name: `docker`, `podman` or `containerd`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The engine's release version. Omitted if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// The API version negotiated with the engine.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub api_version: String,
    /// How the engine differs from a default Docker. `liveRestore`: containers survive a restart of
    /// the engine. `recreateOnRestart`: an exited container cannot be started again, so the agent
    /// recreates it. `agentProbes`: the agent runs the health checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub capabilities: Vec<String>,
    /// Whether the engine is reachable.
    pub up: bool,
    /// Whether the agent has just started and does not know yet if the engine is reachable.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub connecting: bool,
    /// Why the engine is unreachable.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

impl Engine {
    /// Returns true if the agent has tried to reach the engine, and failed.
    pub fn is_unreachable(&self) -> bool {
        !self.up && !self.connecting
    }
}

/// The manifests directory, as of its last scan.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ManifestsDirectory {
    /// The path of the manifests directory on the agent's host.
    pub directory: String,
    /// Number of manifest files in the manifests directory.
    pub files: usize,
    /// Number of manifest files that are still being written or have just changed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub changing: usize,
    /// The first few directory entries that were ignored because they are not manifests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored: Vec<String>,
    /// Total number of entries in the manifests directory that were ignored because they are not
    /// manifests.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ignored_count: usize,
}

/// The length and capacity of the queue of background tasks, such as workload stops and image
/// pulls.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskQueue {
    /// Number of unfinished background tasks, such as workload stops and image pulls.
    pub tasks: usize,
    /// Maximum number of unfinished background tasks. Further requests get HTTP 429.
    pub limit: usize,
}

/// The number of entries in the journal of unfinished container operations.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct JournalCounts {
    /// Total number of entries in the journal of unfinished container operations.
    pub entries: usize,
    /// Number of journal entries that failed to replay or cannot be parsed.
    pub failing: usize,
}

/// Progress of replaying the journal of unfinished container operations at startup. Until the
/// replay finishes, the API sends it as the details of its 503 responses.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecoveryProgress {
    /// Number of journal entries replayed so far.
    pub done: usize,
    /// Total number of journal entries to replay.
    pub total: usize,
}

impl fmt::Display for RecoveryProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.done, self.total)
    }
}

/// A node-level problem or notice that needs the operator's attention.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Condition {
    /// Machine-readable name of the node condition, such as `EngineReplaced`.
    #[serde(rename = "type")]
    #[cfg_attr(test, schemars(with = "crate::domain::status::ConditionType"))]
    pub kind: String,
    /// Describes the node condition and what to do about it.
    pub message: String,
    /// When the node condition began, in Unix milliseconds.
    pub since: u64,
}

/// A newly generated API token. The API returns it only once.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Token {
    /// The secret that a client sends as its bearer token.
    pub token: String,
}

/// The response that reports bargee's version.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Version {
    /// The release version of the bargee binary.
    pub version: String,
}

/// The response of `/health/live` and `/health/ready`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HealthResponse {
    /// Whether the agent's liveness or readiness check passed.
    pub ok: bool,
    /// Why the agent's liveness or readiness check failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}
