//! The roles that the agent has in a cluster, which decide the routes that the API serves.

/// The agent's part in a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The URL of the cluster store, without credentials.
    pub store: String,
    /// The SHA-256 of the store settings.
    pub identifier: String,
    /// True if the agent has the node role. Without it, the agent has no engine and no reconciler,
    /// and the API rejects the routes that need them.
    pub is_node: bool,
}
