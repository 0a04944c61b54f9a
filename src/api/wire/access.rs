//! JSON types for named API tokens.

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
