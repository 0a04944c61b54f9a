//! The values that a node has its coordinator store about it. A coordinator treats them as
//! untrusted input.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::domain::cluster::assignment::Allocation;
use crate::domain::cluster::desired::Controls;
use crate::domain::ids::{EngineKind, Token, WorkloadKey};
use crate::domain::spec::Condition;
pub use crate::domain::status::{AssignmentRejection, UpdateState};
use crate::domain::time::Millis;

pub mod build;
mod details;
mod pull;

pub use details::{
    CronRuns, DependencyStatus, Details, EncodedDetails, FailedUpdate, LastExit, MessageParts,
};
pub use pull::{PullSample, PullSampler};

/// The leased value that shows that a node is up, and identifies the agent that holds its name.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Heartbeat {
    /// The kernel's ID of the device's current boot.
    pub boot_id: String,
    /// The inode number of the agent's data directory. Together with `boot_id` it lets a restarted
    /// agent recognize its own heartbeat.
    pub data_dir_inode: u64,
    /// Differs each time the heartbeat is acquired. The node's report writes succeed only while the
    /// stored heartbeat has this token.
    pub token: Token,
    /// How long the lease lasts without a renewal.
    #[serde(default, skip_serializing_if = "details::is_default")]
    pub ttl: Millis,
    /// The registered address of the coordinator that holds the node's connection.
    #[serde(default, skip_serializing_if = "details::is_default")]
    pub coordinator: String,
    /// The IP address and port from which the node connected.
    #[serde(default, skip_serializing_if = "details::is_default")]
    pub address: String,
    /// How far the node's wall clock is ahead of the coordinator's.
    #[serde(default, skip_serializing_if = "details::is_default")]
    pub clock_offset_ms: i64,
}

impl Default for Heartbeat {
    fn default() -> Self {
        let (boot_id, data_dir_inode, ttl, coordinator, address) = Default::default();
        let token = Token::new("");
        Self { boot_id, data_dir_inode, token, ttl, coordinator, address, clock_offset_ms: 0 }
    }
}

/// A node's report to the cluster about its version, capacity and conditions.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeReport {
    /// The version of bargee.
    pub version: String,
    /// The CPU architecture as image platforms name it, such as `arm64`.
    pub architecture: String,
    /// The container engine, or `None` if none has responded yet.
    pub engine: Option<EngineKind>,
    /// The number of CPUs.
    pub cpus: u32,
    /// The total memory in bytes that workloads may reserve.
    pub memory_bytes: u64,
    /// The number of GPUs that workloads may reserve.
    #[serde(skip_serializing_if = "details::is_default")]
    pub gpus: u64,
    /// The total disk space in bytes that workloads may reserve.
    #[serde(skip_serializing_if = "details::is_default")]
    pub storage_bytes: u64,
    /// The resources taken by the node's local and manifests-directory workloads.
    pub other_sources: Allocation,
    /// The ID of the last change to its assignments that the node has durably applied.
    pub applied_change: Option<Token>,
    /// The node's active conditions.
    pub conditions: Vec<ReportedCondition>,
}

/// A condition of a node or of the cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct ReportedCondition {
    /// The type of the condition, such as `DiskPressure`.
    #[serde(rename = "type")]
    pub kind: String,
    /// A description of the problem, with advice for the user.
    pub message: String,
}

impl ReportedCondition {
    /// The type of the condition that a node reports while its engine does not respond.
    pub const ENGINE_UNREACHABLE: &str = "EngineUnreachable";
}

/// A node's report about one instance.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct InstanceReport {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The instance's status, or `None` if the node does not have the instance.
    pub status: Option<InstanceStatus>,
    /// Set if the node rejected the instance's latest assignment.
    pub rejection: Option<AssignmentRejection>,
    /// True if the node has seen the instance's tombstone and the instance is gone.
    pub removed: bool,
}

/// The status of an instance that exists on its node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct InstanceStatus {
    /// The cluster's generation of the last assignment that the node applied.
    pub generation: u64,
    /// The start, stop, restart and rebuild requests of the last assignment that the node applied.
    pub controls: Controls,
    /// The instance's state for display, such as `Running(Ok)`.
    pub state: String,
    /// The dependency conditions that the instance meets. Empty while an update is pending. Once
    /// the update is rolled back or rejected, the old revision can meet `running` and `healthy`.
    #[serde(flatten, with = "crate::domain::cluster::met_conditions")]
    pub met: BTreeSet<Condition>,
    /// True if the instance needs its dependencies, because it is running or about to start.
    pub active: bool,
    /// True if the applied generation needs a new container that has not started yet.
    pub updating: bool,
    /// The `version_digest` of the instance's container, if the node has declined a canceled
    /// assignment.
    #[serde(skip_serializing_if = "details::is_default")]
    pub old_version: Option<String>,
    /// Whether the applied generation works on the node.
    pub update: UpdateState,
    /// True if another member has failed the release. The message in `update` then names it.
    #[serde(skip_serializing_if = "details::is_default")]
    pub failed_with_release: bool,
    /// True if the container fails its health check.
    #[serde(skip_serializing_if = "details::is_default")]
    pub unhealthy: bool,
    /// True if the update waits for `update.window`, which extends a rollout's progress deadline.
    #[serde(skip_serializing_if = "details::is_default")]
    pub awaits_window: bool,
    /// The progress of the instance's image pull, which extends that deadline too.
    #[serde(skip_serializing_if = "details::is_default")]
    pub pull: Option<PullSample>,
    /// True if a user started the instance on its node although the leader had stopped it for a
    /// dependency's update. That update then does not wait for the instance to stop.
    pub started_locally: bool,
    /// The rest of the status, which the API shows and the leader never reads.
    pub details: EncodedDetails,
}
