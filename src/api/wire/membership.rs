//! JSON types of the routes that manage a cluster's join tokens, CA and settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::JoinTokenState;

/// The options of a new join token.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct JoinTokenBody {
    /// How long the token is valid, such as `30d`. The default is `24h`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// How many nodes may join with the token. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uses: Option<u32>,
    /// The name that the joining node gets. Required if the cluster already has settings or
    /// workloads for that name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The labels that a joining node gets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The pool that a joining node is put in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Whether a joining node receives nothing until it is approved.
    #[serde(skip_serializing_if = "is_zero")]
    pub approve: bool,
}

/// A new join token. The API returns the token only once.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CreatedJoinToken {
    /// The ID by which the token is listed and removed.
    pub id: String,
    /// The argument of `bargee join`.
    pub token: String,
}

/// A join token, without its secret.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct JoinTokenInfo {
    /// The token's ID.
    pub id: String,
    /// Whether a node can join with the token.
    pub state: JoinTokenState,
    /// When the token expires, in Unix milliseconds.
    pub expires_at: u64,
    /// How many more nodes may join with the token.
    pub uses_left: u32,
    /// The name that the joining node gets.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The labels that a joining node gets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The pool that a joining node is put in.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pool: String,
    /// Whether a joining node receives nothing until it is approved.
    #[serde(skip_serializing_if = "is_zero")]
    pub approve: bool,
}

/// A change to a cluster's settings. A field that is omitted keeps its value.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ClusterPatch {
    /// All public addresses to which nodes connect, each as `host` or `host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addresses: Option<Vec<String>>,
    /// The heartbeat interval of nodes that have no setting of their own, such as `2m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<String>,
}

/// The certificate authority of a cluster.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterCa {
    /// The SHA-256 of the CA's certificate, in hex.
    pub fingerprint: String,
    /// The fingerprint of the new CA. Omitted unless a rotation is in progress.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub next_fingerprint: String,
    /// The nodes that do not have the new CA yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
}
