//! The access levels of API clients.

/// The access level of an API client. Except for the routes that a coordinator proxies, each role
/// includes the permissions of the roles before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// An API client without a token. May only use the routes that the configuration makes public.
    Anonymous,
    /// A coordinator on a stream of this node. May only read the output of cluster workloads,
    /// run commands in them, and check their resource limits.
    Proxy,
    /// An API client that may read status, but not the manifests or the output of workloads.
    ReadOnly,
    /// An API client that may use every route, which is equivalent to root access on the device.
    Admin,
}
