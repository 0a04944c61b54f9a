//! The access levels of API clients.

use crate::domain::cluster::api_token::TokenRole;

/// The access level of an API client. Except for the routes that a coordinator or an ioFog
/// Controller may use, each role includes the permissions of the roles before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// An API client without a token. May only use the routes that the configuration makes public.
    Anonymous,
    /// A coordinator on a stream of this node. May only read the output of cluster workloads,
    /// run commands in them, and check their resource limits.
    Proxy,
    /// A session of an ioFog Controller. May only read the logs of that Controller's microservices,
    /// and run commands in them.
    Controller,
    /// An API client that may read status, but not the manifests or the output of workloads.
    ReadOnly,
    /// An API client that may manage the workloads, rollouts, secrets and registries of a cluster.
    /// On the coordinator's own device, it may only read status.
    Operator,
    /// An API client that may use every route, which is equivalent to root access on the device.
    Admin,
}

impl Role {
    /// Returns the role that decides what a client sees of a cluster's workloads. An operator sees
    /// as much of them as an admin.
    pub fn for_cluster_workloads(self) -> Self {
        if self == Self::Operator { Self::Admin } else { self }
    }
}

impl From<TokenRole> for Role {
    fn from(role: TokenRole) -> Self {
        match role {
            TokenRole::Admin => Self::Admin,
            TokenRole::Operator => Self::Operator,
            TokenRole::ReadOnly => Self::ReadOnly,
        }
    }
}
