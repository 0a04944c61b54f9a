//! The roles that the agent has in a cluster, which decide the routes that the API serves.

use std::sync::Arc;

use crate::cluster::NodeStreams;
use crate::cluster::coordinator::Coordinator;

/// The agent's cluster roles and cluster store settings, as the API server needs them.
#[derive(Clone)]
pub struct ClusterOptions {
    /// The URL of the cluster store, without credentials.
    pub store: String,
    /// The SHA-256 of the cluster store's kind, endpoints, key prefix and database number.
    pub identifier: String,
    /// True if the agent has the node role. Without it, the agent has no engine and no reconciler,
    /// and the API rejects the routes that need them.
    pub is_node: bool,
    /// The agent's coordinator role, which serves the routes under `/v1/cluster`.
    pub coordinator: Option<Coordinator>,
    /// Opens streams to nodes, if the agent has the coordinator role.
    pub streams: Option<Arc<dyn NodeStreams>>,
}

/// Returns true if an agent with these options runs workloads, as every agent outside a cluster
/// does.
pub(super) fn has_node_role(cluster: Option<&ClusterOptions>) -> bool {
    cluster.is_none_or(|cluster| cluster.is_node)
}
