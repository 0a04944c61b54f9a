//! The published status of the node's connection to an ioFog Controller.

use std::collections::BTreeMap;

use crate::domain::ids::Uid;

/// How far the node has applied the desired state from its ioFog Controller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ManagedStatus {
    /// The connection to the ioFog Controller, or `None` if the node is not provisioned with one.
    pub connection: Option<ControllerConnection>,
    /// The sequence number of the last snapshot of the Controller's desired state whose changes are
    /// durable, or 0 if there is none yet.
    pub applied_sequence: u64,
    /// The Controller's microservices that the node cannot run as they are defined.
    pub rejections: BTreeMap<Uid, ManagedRejection>,
}

/// A microservice of the ioFog Controller that the node cannot run as it is defined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManagedRejection {
    /// The microservice's name in the Controller.
    pub display_name: String,
    /// Why the node rejected the microservice.
    pub message: String,
}

/// The ioFog Controller that the node is provisioned with, and whether it can be reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ControllerConnection {
    /// The Controller's base URL.
    pub url: String,
    /// The UUID under which the Controller knows this node.
    pub agent_id: String,
    /// The outcome of the latest requests to the Controller.
    pub state: ControllerState,
}

/// The outcome of the node's latest requests to its ioFog Controller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ControllerState {
    /// No request to the Controller has finished since the agent started.
    Connecting,
    /// The latest requests to the Controller succeeded.
    Connected,
    /// A request to the Controller failed. Workloads keep running, and the agent retries.
    Failed(ControllerError),
}

/// A failed request to the ioFog Controller.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ControllerError {
    /// The class of the request's failure, for programs to branch on.
    pub reason: ControllerErrorReason,
    /// The explanation for the user. It contains no credentials.
    pub message: String,
}

/// Why a request to the ioFog Controller failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ControllerErrorReason {
    /// The name lookup or the connection failed, or the request timed out.
    Unreachable,
    /// The Controller's TLS certificate is not trusted.
    Tls,
    /// The Controller's TLS certificate is not valid at the time that the device's clock shows.
    ClockSkew,
    /// The Controller rejected the node's credential.
    Unauthorized,
    /// The Controller answered with an error status, or with a body that cannot be understood.
    BadResponse,
    /// This build lacks the `iofog` feature, so the agent sends no requests.
    NotCompiledIn,
}
