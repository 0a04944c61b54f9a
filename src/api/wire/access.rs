//! JSON types for named API tokens and the audit log.

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// A named API token, without its secret.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ApiTokenInfo {
    /// The token's name.
    pub name: String,
    /// `admin`, `operator` or `read-only`.
    pub role: String,
    /// When the token was created, in Unix milliseconds.
    pub created_at: u64,
    /// When the token expires, in Unix milliseconds.
    pub expires_at: u64,
    /// Whether the token has expired, according to the coordinator's clock.
    #[serde(skip_serializing_if = "is_zero")]
    pub expired: bool,
}

/// One request in the audit log.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct AuditEntry {
    /// When the request arrived, in Unix milliseconds.
    pub at: u64,
    /// The requesting user: `token:NAME`, `file:` and the start of the SHA-256 of a token from a
    /// token file, `uid:` and the user ID of a client of the socket, `coordinator`, `controller`,
    /// or `anonymous`.
    pub user: String,
    /// The client's address, `socket`, `bargee ui`, `coordinator` or `controller`.
    pub client: String,
    /// The request's method and URL, with long parts shortened. Its body is never recorded.
    pub request: String,
    /// The HTTP status of the response. 401 and 403 mean that the request was denied.
    pub status: u16,
    /// The first objects that a deploy has changed, such as `shop/web replaced`, the secrets
    /// that a dry run has compared, or the settings that nodes were given, such as `cordoned`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// How many denied requests of this user were not recorded before this one.
    #[serde(skip_serializing_if = "is_zero")]
    pub skipped: u64,
    /// In the cluster's log, the address of the coordinator that served the request.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub coordinator: String,
}
