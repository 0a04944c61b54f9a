//! JSON types for a workload's history of manifests.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::common::is_zero;
use super::deploy::FieldChange;

/// One generation in a workload's history of manifests.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct HistoryEntry {
    /// The generation that the workload had with this manifest.
    pub generation: u64,
    /// In a cluster, the number of the application's release that created the generation, if any.
    #[serde(skip_serializing_if = "is_zero")]
    pub release: u64,
    /// When the manifest was applied, in Unix milliseconds on the device's clock. Omitted if
    /// unknown.
    #[serde(skip_serializing_if = "is_zero")]
    pub applied_at: u64,
    /// The image reference in the manifest.
    pub image: String,
    /// The digest that the image's tag was resolved to by a poll, a rollback or a coordinator.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image_digest: String,
    /// Whether this is the workload's desired generation.
    pub current: bool,
    /// Whether the workload's container is running with this generation's manifest.
    pub running: bool,
    /// Whether the update to this generation was rolled back, or the engine rejected its resource
    /// limits.
    pub failed: bool,
    /// The manifest fields that differ from the previous entry in the history. The path
    /// `imageDigest` stands for a new image under the same tag, `imageId` for one without a known
    /// digest, and `rebuild` for a generation that changes nothing else. Omitted for read-only
    /// tokens.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldChange>,
    /// The manifest, with defaults filled in. Omitted for read-only tokens. If the source is
    /// `managed` or `controlplane`, each environment value is `***`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "serde_json::Map<String, serde_json::Value>"))]
    pub manifest: Option<Box<RawValue>>,
}
