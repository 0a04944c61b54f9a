//! JSON types for applying manifests.

use super::enums::Change;
use super::workload::FailedUpdate;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The JSON body of a request to apply manifests.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ApplyBody {
    /// The manifest files, which are validated and applied together.
    pub files: Vec<ApplyFile>,
}

/// One manifest file in a request to apply manifests.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ApplyFile {
    /// The manifest file's name, for use in error messages.
    pub name: String,
    /// The manifest file's contents, in YAML or JSON.
    pub text: String,
}

/// The changes that applying manifests made, or would make in a dry run.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Applied {
    /// The revision (count of changes) of the desired state after the manifests were applied. Every
    /// later read reflects at least this revision.
    pub revision: u64,
    /// The result of applying each workload's manifest, in the order of the manifests.
    pub items: Vec<AppliedWorkload>,
    /// The result of applying each image registry's manifest. Omitted if the manifests define no
    /// registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registries: Vec<AppliedRegistry>,
    /// The result of applying each manifest of kind `Model`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub models: Vec<AppliedRegistry>,
    /// The result of applying each manifest of kind `Knowledge`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub knowledge: Vec<AppliedRegistry>,
    /// The result of applying each node's manifest to a cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<AppliedRegistry>,
    /// The result of applying each manifest of kind `Secret`, by `application/name`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<AppliedRegistry>,
    /// In a cluster, the workloads that gain or lose instances.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<InstanceCounts>,
    /// Warnings about manifest settings that were accepted but may be unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to a change of the settings of nodes.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodesChanged {
    /// A one-sentence summary.
    pub message: String,
    /// The settings in the request, such as `cordoned`, `label site=oslo` or `env STORE_ID`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<String>,
    /// The workloads that gain or lose instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<InstanceCounts>,
}

/// The effect of a change on the number of a cluster workload's instances.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InstanceCounts {
    /// The workload's `application/name`.
    pub key: String,
    /// Number of instances before the change.
    pub current: usize,
    /// Number of new instances, if they fit on their nodes.
    pub added: usize,
    /// Number of instances that are removed, including replicas that move.
    pub removed: usize,
}

/// The change that applying manifests made, or would make, to one registry, model, knowledge base,
/// secret or node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AppliedRegistry {
    /// The name of the registry, model, knowledge base, secret or node.
    pub name: String,
    /// The kind of change. `started` means that a failed download is retried.
    #[cfg_attr(test, schemars(with = "String", extend("enum" = [
        "created", "updated", "unchanged", "started",
    ])))]
    pub change: Change,
}

/// The change that applying manifests made, or would make, to one workload.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AppliedWorkload {
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's unique ID, which stays the same across updates.
    pub uid: String,
    /// The workload's generation after its manifest was applied.
    pub generation: u64,
    /// The kind of change. `replaced` needs a new container, and `updated` keeps the existing one.
    pub change: Change,
    /// The manifest fields that would change. Only set in a dry run, for an existing workload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldChange>,
    /// Set if the workload already had this manifest, but the update to it failed and was rolled
    /// back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_update: Option<FailedUpdate>,
    /// In the response to a rollback, the generation whose manifest was applied again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_generation: Option<u64>,
}

/// One field that differs between two manifests of a workload. Environment values, the content of
/// config files, and the options of log, volume and network drivers are `***`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct FieldChange {
    /// The manifest field's path, such as `spec.resources.memory`.
    pub path: String,
    /// The field's value in the older manifest. Omitted if that manifest does not set the field.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub old: Value,
    /// The field's value in the newer manifest. Omitted if that manifest does not set the field.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub new: Value,
    /// Whether the workload's container must be replaced for this change to take effect.
    pub new_container: bool,
}
