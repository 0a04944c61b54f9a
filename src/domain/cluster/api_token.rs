//! The named tokens with which API clients authenticate to any coordinator of a cluster.

use serde::{Deserialize, Serialize};

use crate::domain::ids::DnsLabel;
use crate::util::text::display_as_serialized;

/// The start of every named token, which names the version of its format.
pub const PREFIX: &str = "bargeeapi1-";

/// The permissions of a named token.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "kebab-case")]
pub enum TokenRole {
    /// May do everything.
    Admin,
    /// May manage the cluster's workloads, rollouts, secrets and registries.
    Operator,
    /// May read status.
    ReadOnly,
}

display_as_serialized!(TokenRole);

impl TokenRole {
    /// The names of all roles, for error messages.
    pub const NAMES: &str = "admin, operator or read-only";

    /// Parses a role's name.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Admin, Self::Operator, Self::ReadOnly].into_iter().find(|it| it.to_string() == text)
    }
}

/// A named token as the cluster store holds it, which is without the token itself.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ApiToken {
    /// The name under which the token is listed, removed and audited.
    pub name: DnsLabel,
    /// The SHA-256 of the whole token, in hex.
    pub hash: String,
    /// The role that the token grants.
    pub role: TokenRole,
    /// When the token was created, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// When the token expires, in milliseconds since the Unix epoch on the coordinators' clocks.
    pub expires_ms: u64,
}

/// Returns the text of a token. It includes the `fingerprints` of the cluster's CAs, so that its
/// holder can verify a coordinator without a certificate file.
pub fn format(secret: &str, fingerprints: &[String]) -> String {
    fingerprints.iter().fold(format!("{PREFIX}{secret}"), |text, ca| format!("{text}.{ca}"))
}

/// Returns the fingerprints of the CAs in `token`. A token from a token file has none.
pub fn fingerprints(token: &str) -> Vec<String> {
    token.strip_prefix(PREFIX).unwrap_or_default().split('.').skip(1).map(str::to_owned).collect()
}
