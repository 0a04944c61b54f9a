//! JSON types of the requests that create a cluster, and that join one.

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// The body of a request to create a cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct InitBody {
    /// The addresses at which nodes reach the cluster, each as `host:port`.
    pub addresses: Vec<String>,
}

/// The body of a request to join a cluster.
// Has no `Debug` implementation, so that the token cannot be logged by accident.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct JoinBody {
    /// The join token.
    pub token: String,
}

/// The result of creating, restoring, joining or leaving a cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct SetupResult {
    /// A summary for the user.
    pub message: String,
    /// The device's name in the cluster. Only a join sets it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Whether the node receives nothing until `bargee node approve`.
    #[serde(skip_serializing_if = "is_zero")]
    pub needs_approval: bool,
    /// Whether the restored cluster waits for `bargee cluster confirm`.
    #[serde(skip_serializing_if = "is_zero")]
    pub needs_confirm: bool,
    /// Whether the agent restarts now, to take up its new roles. Containers keep running.
    #[serde(skip_serializing_if = "is_zero")]
    pub restarts: bool,
}

/// The details of the error response to a join.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct JoinFailure {
    /// Why the device has not joined.
    pub join_error: JoinErrorReason,
}

/// Why a join failed.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum JoinErrorReason {
    /// The text is not a join token, or is incomplete.
    InvalidToken,
    /// The cluster does not know the token.
    UnknownToken,
    /// The token has expired.
    TokenExpired,
    /// The token has no uses left.
    TokenUsed,
    /// The server at the token's address does not have the CA that the token names.
    WrongCa,
    /// Another device has the name.
    NameTaken,
    /// The name has settings or appears in a placement, and the token was not made for it.
    NameReserved,
    /// The device is in another cluster.
    OtherCluster,
    /// No coordinator could be reached.
    Unreachable,
    /// The coordinator cannot serve the request at the moment.
    Unavailable,
    /// The coordinator refused the join for another reason.
    #[serde(other)]
    Other,
}
