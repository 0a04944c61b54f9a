//! JSON types for secrets. None of them has a secret's value.

use serde::{Deserialize, Serialize};

/// A secret, without its value.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Secret {
    /// The secret's `application/name`.
    pub key: String,
    /// The random ID of the current value, which says nothing about the value.
    pub version: String,
    /// When the value last changed, in Unix milliseconds.
    pub updated_at: u64,
    /// Where the secret is defined: `local`, `directory` or `cluster`.
    pub source: String,
    /// The workloads that refer to the secret, as `application/name`, and the registries, as
    /// `registry NAME`.
    pub used_by: Vec<String>,
}
