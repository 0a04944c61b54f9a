//! JSON types of the routes under `/v1/cluster`. Workloads, manifests, registries and events use
//! the same types as the local routes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::{ClusterRole, DrainPhase, NodeState};
use super::membership::ClusterCa;
use super::node::NodeResources;

/// An agent's roles in its cluster, and whether they are connected.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterMembership {
    /// The agent's roles. An agent without the `node` role has no engine and no workloads.
    pub roles: Vec<ClusterRole>,
    /// The node's name in the cluster. Omitted until the node has joined.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The cluster's addresses, as the node knows them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The URL of a coordinator's store without credentials, or `embedded`. Omitted on a node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub store: String,
    /// The value of the cluster label on the containers of the cluster's workloads.
    pub identifier: String,
    /// Whether the node is connected to a coordinator, and the coordinator to its store.
    pub connected: bool,
    /// Whether the node waits for `bargee node approve`.
    #[serde(skip_serializing_if = "is_zero")]
    pub pending_approval: bool,
    /// Why the agent is not connected.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// Whether the agent is the coordinator that currently leads the cluster.
    #[serde(skip_serializing_if = "is_zero")]
    pub leader: bool,
}

/// The state of a cluster, as one coordinator sees it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterInfo {
    /// The cluster's random ID, which changes if the cluster store is wiped.
    pub id: String,
    /// The value of the cluster label on containers.
    pub identifier: String,
    /// The URL of the cluster store without credentials, or `embedded`.
    pub store: String,
    /// The address of the leader. Omitted while there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub leader: String,
    /// The public addresses to which nodes connect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<String>,
    /// The heartbeat interval of nodes that have no setting of their own, such as `30s`.
    pub heartbeat: String,
    /// The cluster's CA. Omitted before `bargee cluster init`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<ClusterCa>,
    /// The addresses of the registered coordinators.
    pub coordinators: Vec<String>,
    /// Number of committed changes to the cluster's desired state.
    pub revision: u64,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of nodes that are up.
    pub nodes_up: usize,
    /// Number of workloads. A workload with several instances counts once.
    pub workloads: usize,
    /// Number of workloads, registries and nodes being written by deploys that are too large for
    /// one transaction.
    pub in_flight: usize,
    /// Number of entries in all coordinators' journals of unfinished multi-transaction operations.
    pub journal_entries: usize,
    /// Problems of the cluster and of its nodes that need the operator's attention.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<ClusterCondition>,
}

/// A problem of a cluster or of one of its nodes.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClusterCondition {
    /// Machine-readable name of the condition, such as `DiskPressure`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Human-readable description of the condition.
    pub message: String,
    /// The node that has the condition. Omitted if it concerns the whole cluster.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
}

/// The fields that an instance of a cluster workload has in addition to those of a local workload.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterInstance {
    /// The instance's unique ID. Omitted if the workload is not assigned to a node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The workload's placement, such as `node gateway-7` or `selector site=oslo`. Omitted if the
    /// workload has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub placement: String,
    /// True until the node has reported that it applied the latest generation and the latest start,
    /// stop, restart, rebuild or removal. Until then the state describes the time before them.
    #[serde(skip_serializing_if = "is_zero")]
    pub pending: bool,
    /// True if the instance's node has no heartbeat, so it cannot apply a change.
    #[serde(skip_serializing_if = "is_zero")]
    pub node_offline: bool,
    /// True if the instance's node only counts as up, so the state may be out of date.
    #[serde(skip_serializing_if = "is_zero")]
    pub node_reconnecting: bool,
    /// True if the instance's node has never connected, or not since it was removed.
    #[serde(skip_serializing_if = "is_zero")]
    pub node_never_connected: bool,
    /// True if the instance's node was removed, and has not joined again.
    #[serde(skip_serializing_if = "is_zero")]
    pub node_removed: bool,
    /// True if the instance's node applies no change until `bargee cluster confirm`, because the
    /// cluster store has lost data.
    #[serde(skip_serializing_if = "is_zero")]
    pub needs_confirm: bool,
    /// Why the node rejected the workload's latest generation.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub rejection: String,
}

impl ClusterInstance {
    /// Returns why the instance's node cannot apply a change, as a phrase that follows the node's
    /// name, or `None` if it can.
    pub fn node_problem(&self) -> Option<&'static str> {
        match self.node_offline {
            true if self.node_removed => Some("was removed"),
            true if self.node_never_connected => Some("has never connected"),
            true => Some("is down"),
            false => self.needs_confirm.then_some("is waiting for `bargee cluster confirm`"),
        }
    }
}

/// The response when an action on a cluster workload has been stored. The nodes carry it out later.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClusterAccepted {
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's UID in the cluster, as the list of workloads shows it.
    pub uid: String,
    /// The revision of the cluster's desired state that includes the action. Every later read from
    /// the same coordinator reflects at least this revision.
    pub revision: u64,
    /// The generation that a restart or rebuild has created, if that is released in batches.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
}

/// An instance that is still on a draining node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DrainedInstance {
    /// The workload's `application/name`.
    pub key: String,
    /// Whether the instance is leaving the node.
    pub phase: DrainPhase,
    /// Why the instance is still on the node.
    pub message: String,
}

/// A node of a cluster. The node itself reports its version, engine, capacity and conditions.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterNode {
    /// The node's name.
    pub name: String,
    /// Whether the node is up.
    pub state: NodeState,
    /// Whether the node only counts as up: it has not connected since its coordinator started or
    /// regained the cluster store.
    #[serde(skip_serializing_if = "is_zero")]
    pub reconnecting: bool,
    /// Whether the node is cordoned: it gets no new instances and keeps those it has.
    #[serde(skip_serializing_if = "is_zero")]
    pub bypass: bool,
    /// Whether the node's replicas are moved to other nodes.
    #[serde(skip_serializing_if = "is_zero")]
    pub draining: bool,
    /// Whether the node keeps the generations that it has, and gets no new workloads.
    #[serde(skip_serializing_if = "is_zero")]
    pub pinned: bool,
    /// Whether the node counts as up without a heartbeat.
    #[serde(skip_serializing_if = "is_zero")]
    pub test: bool,
    /// The pool that the node is in.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pool: String,
    /// The labels that selectors match.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The values that manifests refer to as `{nodeEnv: KEY}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The version of bargee on the node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// The node's CPU architecture, such as `arm64`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub architecture: String,
    /// The node's container engine, such as `docker`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub engine: String,
    /// The IP address and port from which the node is connected.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    /// The address of the coordinator that holds the node's connection.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub coordinator: String,
    /// The interval between the node's heartbeats, such as `2m`, if it differs from the cluster's.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub heartbeat: String,
    /// How long the node's lease lasts after each heartbeat, in milliseconds. Omitted if the node
    /// has no lease.
    #[serde(skip_serializing_if = "is_zero")]
    pub lease_ms: u64,
    /// When the node was last heard from, in Unix milliseconds. Omitted if this coordinator does
    /// not know. A node that has a lease was then heard from within the last `leaseMs`.
    #[serde(skip_serializing_if = "is_zero")]
    pub last_seen_at: u64,
    /// How far the node's clock is ahead of its coordinator's, in milliseconds. Negative if it is
    /// behind, and omitted if the difference is less than 30 seconds.
    #[serde(skip_serializing_if = "is_zero")]
    pub clock_offset_ms: i64,
    /// The node's CPU and memory capacity, and how much of it is reserved.
    pub resources: ClusterResources,
    /// Number of instances that are assigned to the node or are being removed from it.
    pub instances: usize,
    /// The node's active conditions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<ClusterCondition>,
}

/// The capacity of a node or pool, and how much of it is reserved.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterResources {
    /// Number of CPUs.
    pub cpus: u64,
    /// Total memory that workloads may reserve, in bytes.
    pub memory: u64,
    /// Number of CPUs that cluster workloads reserve exclusively.
    pub allocated_cpus: f64,
    /// Memory that cluster workloads reserve, in bytes.
    pub allocated_memory: u64,
    /// Number of CPUs that non-cluster workloads reserve exclusively.
    pub other_cpus: f64,
    /// Memory that non-cluster workloads reserve, in bytes.
    pub other_memory: u64,
    /// Number of GPUs that workloads may reserve.
    pub gpus: u64,
    /// Number of GPUs that cluster workloads reserve.
    pub allocated_gpus: u64,
    /// Number of GPUs that non-cluster workloads reserve.
    pub other_gpus: u64,
    /// Total storage that workloads may reserve, in bytes.
    pub storage: u64,
    /// Storage that cluster workloads reserve, in bytes.
    pub allocated_storage: u64,
    /// Storage that non-cluster workloads reserve, in bytes.
    pub other_storage: u64,
}

/// A change to a node's settings. A field that is omitted keeps its value.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct NodePatch {
    /// The labels to set. A `null` value removes the label.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, Option<String>>,
    /// The values to set for `{nodeEnv: KEY}` in manifests. `null` removes the value.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, Option<String>>,
    /// The node's new pool. An empty string takes the node out of its pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Whether the node counts as up without a heartbeat.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<bool>,
    /// The interval between the node's heartbeats, such as `2m`. An empty string returns it to the
    /// cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<String>,
    /// Whether the node is cordoned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bypass: Option<bool>,
    /// Whether the node keeps the generations that it has, and gets no new workloads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned: Option<bool>,
    /// Whether to create the node if the cluster does not know it, to prepare it before it joins.
    #[serde(skip_serializing_if = "is_zero")]
    pub create: bool,
    /// Whether the change may remove more than a quarter of a workload's instances.
    #[serde(skip_serializing_if = "is_zero")]
    pub allow_removal: bool,
}

/// The effects of `bargee cluster confirm`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClusterConfirmation {
    /// A one-sentence summary.
    pub message: String,
    /// The workloads that nodes claim to run without an assignment.
    pub claims: Vec<NodeClaim>,
    /// The assigned instances that nodes start, replace or remove after the confirmation.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<ConfirmedChange>,
    /// Risks that the operator should know of, such as nodes whose claims are unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// An instance that a node starts, replaces or removes after a confirmation.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ConfirmedChange {
    /// The node's name.
    pub node: String,
    /// The workload's `application/name`.
    pub key: String,
    /// The generation that the node reports. Omitted if it does not have the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    /// The generation that the node gets. Omitted if it removes the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// A workload that a node claims to run without an assignment.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeClaim {
    /// The node's name.
    pub node: String,
    /// The workload's `application/name`.
    pub key: String,
    /// True if the node is preferred when the workload is placed.
    pub honored: bool,
    /// Why the claim is not honored.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// The nodes that have the same `pool` setting.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Pool {
    /// The pool's name.
    pub name: String,
    /// Number of nodes in the pool.
    pub nodes: usize,
    /// Number of the pool's nodes that are up.
    pub nodes_up: usize,
    /// The sum of the resources of the pool's nodes.
    pub resources: ClusterResources,
}

/// The result of comparing the CPU and memory allocated on a node with its assignments and with its
/// containers.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ResourceCheck {
    /// The node's name.
    pub node: String,
    /// The node's capacity, and how much of it is reserved.
    pub resources: ClusterResources,
    /// One message for each difference between the node's allocation, assignments and reports.
    pub differences: Vec<String>,
    /// The node's own check of the containers of its cluster workloads. Only `bargee node resources
    /// --fix` on the node fixes the differences that it finds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_check: Option<NodeResources>,
    /// Why `engineCheck` is missing, for example because the node is down.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub engine_check_error: String,
    /// Whether the leader was asked to recompute the node's allocation from its assignments.
    pub fixed: bool,
}

/// The desired state of a cluster, in a form that can be deployed again.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClusterExport {
    /// The manifests of all workloads, registries and nodes, as YAML documents.
    pub text: String,
}
