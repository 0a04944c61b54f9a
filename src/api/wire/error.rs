//! JSON types for error responses.

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// A validation error in a manifest, with its location.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ManifestError {
    /// The name of the invalid manifest file, as given by the client.
    pub file: String,
    /// The line of the error in the manifest file, starting at 1. Omitted if the error concerns the
    /// whole file.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub line: usize,
    /// Path of the invalid field, such as `spec.ports[1]`. Omitted if the error concerns the whole
    /// document.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub field: String,
    /// Describes the invalid manifest value and what is allowed instead.
    pub message: String,
    /// If a name, port or network is defined twice, the file of the earlier definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict_file: Option<String>,
    /// The line of the earlier definition in `conflictFile`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict_line: Option<usize>,
}

/// The body of every error response.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorBody {
    /// The reason that the request failed.
    pub error: ErrorDetail,
}

/// The code, message and details of an API error.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ErrorDetail {
    /// Machine-readable error code, such as `NOT_FOUND`.
    pub code: String,
    /// Human-readable error message.
    pub message: String,
    /// All validation errors of the manifests, all workloads that match an ambiguous name, the
    /// progress of the recovery, why a join or a request to the ioFog Controller failed, or the
    /// rejected microservice that a name refers to.
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    #[cfg_attr(test, schemars(schema_with = "details_schema"))]
    pub details: serde_json::Value,
}

#[cfg(test)]
fn details_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let shapes = [
        generator.subschema_for::<Vec<ManifestError>>(),
        generator.subschema_for::<Vec<NameMatch>>(),
        generator.subschema_for::<super::system::RecoveryProgress>(),
        generator.subschema_for::<super::controller::ControllerFailure>(),
        generator.subschema_for::<super::setup::JoinFailure>(),
        generator.subschema_for::<super::controller::RejectedMicroservice>(),
    ];
    schemars::json_schema!({ "anyOf": shapes })
}

impl ErrorDetail {
    /// Deserializes the error details as `T`, or returns `None` if they have another shape.
    pub fn read<T: serde::de::DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_value(self.details.clone()).ok()
    }
}

/// A workload that matches an ambiguous name.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NameMatch {
    /// The workload's unique ID, which a client can use instead of the ambiguous name.
    pub uid: String,
    /// The workload's `application/name`.
    pub key: String,
    /// The node of this match, if a cluster workload has several instances and the request must
    /// choose one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
}
