//! The published status of a node's cluster membership. The node's reports to its coordinator are
//! built from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::ConditionType;
use crate::domain::cluster::assignment::RemoteDependency;
use crate::domain::cluster::membership::Refusal;
use crate::domain::ids::{InstanceId, WorkloadKey};
use crate::domain::record::{AppliedAssignment, AppliedChange};
use crate::domain::spec::Condition;

/// The state of a node's connection to a coordinator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterConnection {
    /// The node holds its lease and follows its assignments.
    Connected,
    /// No coordinator can be reached, for the given reason.
    Unreachable(String),
    /// The coordinator cannot serve the node for the given reason, usually an outage of its store.
    Unavailable(String),
    /// The node is connected, but the cluster store rejects its reports for the given reason, such
    /// as being full.
    Rejected(String),
    /// The node waits for `bargee node approve`.
    PendingApproval,
    /// Another machine with this node's identity holds its lease.
    NameInUse,
    /// The coordinator has refused the node, for example after `bargee node rm`.
    Refused(Refusal),
}

impl ClusterConnection {
    /// The conditions that describe the connection. At most one is active.
    pub const CONDITIONS: [ConditionType; 5] = [
        ConditionType::CoordinatorUnreachable,
        ConditionType::ClusterStoreUnavailable,
        ConditionType::NodePendingApproval,
        ConditionType::NodeNameInUse,
        ConditionType::NodeRefused,
    ];

    /// Returns the condition that this state raises and its message, or `None` if all is well.
    pub fn problem(&self) -> Option<(ConditionType, String)> {
        Some(match self {
            Self::Connected => return None,
            Self::Unreachable(cause) => (
                ConditionType::CoordinatorUnreachable,
                format!("no coordinator is reachable; workloads keep running: {cause}"),
            ),
            Self::Unavailable(cause) => (
                ConditionType::ClusterStoreUnavailable,
                format!("the coordinator cannot serve this node; workloads keep running: {cause}"),
            ),
            Self::Rejected(cause) => (
                ConditionType::ClusterStoreUnavailable,
                format!("the cluster store rejects reports; workloads keep running: {cause}"),
            ),
            Self::PendingApproval => (
                ConditionType::NodePendingApproval,
                "this node waits for approval; run `bargee node approve` on a coordinator"
                    .to_owned(),
            ),
            Self::NameInUse => (
                ConditionType::NodeNameInUse,
                "another machine with this node's identity holds its lease, so this agent keeps \
                 its workloads as they are; if this device is a clone, run `bargee cluster leave` \
                 and join it under another name"
                    .to_owned(),
            ),
            Self::Refused(Refusal { message, .. }) => (
                ConditionType::NodeRefused,
                format!("the cluster refuses this node; workloads keep running: {message}"),
            ),
        })
    }
}

/// The progress of an agent that is meant to be a node, and has started without an identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JoinStatus {
    /// The agent has not joined. Holds the cause, with advice for the user.
    NotJoined(String),
    /// The agent is standalone until `cluster.joinTokenFile` exists.
    NoToken,
    /// The agent has joined the cluster with this identifier.
    Joined(String),
}

/// Why a workload with `stopAfterDisconnect` may not run on its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LeaseProblem {
    /// The node has no live heartbeat lease, or has not read its assignments since acquiring it.
    #[default]
    Disconnected,
    /// The node ignores its assignments, because the cluster store has lost data.
    StoreChanged,
    /// The node's assignments do not include the workload.
    Unassigned,
    /// The agent is not in a cluster.
    NotConfigured,
}

impl fmt::Display for LeaseProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disconnected => "waiting for a connection to the cluster (stopAfterDisconnect)",
            Self::StoreChanged => {
                "waiting for `bargee cluster confirm`, because the cluster store has lost data \
                 (stopAfterDisconnect)"
            }
            Self::Unassigned => "no longer assigned to this node (stopAfterDisconnect)",
            Self::NotConfigured => {
                "this device is not in a cluster (stopAfterDisconnect); run `bargee join`, or run \
                 `bargee cluster leave` to run the workload without the cluster"
            }
        })
    }
}

/// A node's progress in applying its cluster assignments, and its CPU and memory capacity.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterNodeStatus {
    /// The connection to a coordinator, or `None` before the first attempt has finished.
    pub connection: Option<ClusterConnection>,
    /// The last change to the node's assignments that is committed to its local store.
    pub applied: Option<AppliedChange>,
    /// True for the first seconds after an agent with cluster workloads has started.
    pub is_starting: bool,
    /// True once this agent process has compared its workloads with the node's assignments. Until
    /// then `rejections` and `removed` are unknown.
    pub is_synced: bool,
    /// The assignments that the node rejects, each with the name of its workload.
    pub rejections: BTreeMap<InstanceId, (WorkloadKey, AssignmentRejection)>,
    /// The instances that have a tombstone and are durably gone, each with its workload's name.
    pub removed: BTreeMap<InstanceId, WorkloadKey>,
    /// The number of CPUs.
    pub cpus: u32,
    /// The total memory in bytes that workloads may reserve.
    pub memory_bytes: u64,
    /// The number of GPUs that workloads may reserve.
    pub gpus: u64,
    /// The total disk space in bytes that workloads may reserve.
    pub storage_bytes: u64,
}

/// The part of a workload's status that only cluster workloads have.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterInstanceStatus {
    /// The assignment that the node last applied to the workload.
    pub assignment: AppliedAssignment,
    /// The dependency conditions that the workload's latest generation is known to meet. If the
    /// update to that generation has failed, the old revision can meet `running` and `healthy`.
    pub met: BTreeSet<Condition>,
    /// True if the workload needs its dependencies, because it is running or about to start.
    pub active: bool,
    /// True if the workload's latest generation needs a new container that has not started yet.
    pub updating: bool,
    /// The `version_digest` of the workload's container, if it stays in place of the assigned one.
    pub old_version: Option<String>,
    /// Whether the workload's latest generation works on this node.
    pub update: UpdateState,
    /// True if another member has failed the workload's release.
    pub failed_with_release: bool,
    /// True if a restart was requested and the container has not been stopped for it yet.
    pub restart_pending: bool,
    /// The states of the workload's dependencies on other nodes, or `None` if the agent has not
    /// received any from a coordinator since it started.
    pub remote: Option<BTreeMap<WorkloadKey, RemoteDependency>>,
}

/// Whether a generation works on a node. Staged rollouts advance and fail by it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub enum UpdateState {
    /// The generation has not run for long enough, or still waits for a dependency or its image.
    #[default]
    Progressing,
    /// The generation's container is stable, or has succeeded as a job.
    Verified,
    /// The instance is stopped on request, so the node cannot tell.
    Stopped,
    /// The generation was rolled back or has crashed, for this reason. Lasts during retries.
    Failed(String),
}

/// A node's reason for not applying an assignment.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct AssignmentRejection {
    /// The cluster's generation of the rejected assignment.
    pub generation: u64,
    /// Why the node rejected the assignment.
    pub message: String,
}
