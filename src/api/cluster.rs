//! The roles that the agent has in a cluster, which decide the routes that the API serves.

use std::sync::Arc;

use crate::cluster::NodeStreams;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::identity::IdentityFile;

/// The agent's cluster roles, as the API server needs them.
#[derive(Clone, Default)]
pub struct ClusterOptions {
    /// The URL of the coordinator's store without credentials, or `embedded`. Empty on a node.
    pub store: String,
    /// The value of the cluster label on containers, for as long as the cluster has no CA.
    pub identifier: String,
    /// True if the agent has the node role. Without it, the agent has no engine and no reconciler,
    /// and the API rejects the routes that need them.
    pub is_node: bool,
    /// The node's key and certificate, unless the agent has no node role or cannot read them.
    pub identity: Option<Arc<IdentityFile>>,
    /// The agent's coordinator role, which serves the routes under `/v1/cluster`.
    pub coordinator: Option<Coordinator>,
    /// Why the agent runs without the coordinator role that it is meant to have.
    pub coordinator_error: Option<String>,
    /// Opens the streams through which the coordinator reaches the API of a node.
    pub streams: Option<Arc<dyn NodeStreams>>,
}

impl ClusterOptions {
    /// Returns the value of the cluster label on the containers of the cluster's workloads.
    pub(super) fn container_label(&self) -> String {
        let of_authority = || Some(self.coordinator.as_ref()?.authority()?.identifier.clone());
        let of_node = || Some(self.identity.as_ref()?.enrollment()?.identifier);
        of_authority().or_else(of_node).unwrap_or_else(|| self.identifier.clone())
    }
}

/// Returns true if an agent with these options runs workloads, as every agent outside a cluster
/// does.
pub(super) fn has_node_role(cluster: Option<&ClusterOptions>) -> bool {
    cluster.is_none_or(|cluster| cluster.is_node)
}
