//! JSON types for the node's connection to an ioFog Controller.

use serde::{Deserialize, Serialize};

use super::enums::{ControllerErrorReason, ControllerState};

/// The body of a request to provision the node with an ioFog Controller.
// Has no `Debug` implementation, so that the provisioning key cannot be logged by accident.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ProvisionBody {
    /// The ioFog Controller's URL, with or without `/api/v3`.
    pub url: String,
    /// The one-time provisioning key.
    pub key: String,
    /// CA certificates in PEM format that are trusted in addition to the system's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// Allows an `http://` URL whose host is not a loopback address.
    #[serde(default)]
    pub allow_http: bool,
}

/// The ioFog Controller that the node is provisioned with.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ControllerStatus {
    /// The Controller's URL. Omitted if the node's identity file is damaged, or if this build lacks
    /// the `iofog` feature.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub url: String,
    /// The ID under which the Controller knows the node. Omitted if `url` is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub agent_id: String,
    /// The outcome of the latest requests to the Controller.
    pub state: ControllerState,
    /// Why the connection to the Controller failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<ControllerErrorReason>,
    /// A description of the connection failure.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The ioFog Controller's microservices whose definitions are invalid or unsupported here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected: Vec<RejectedMicroservice>,
}

/// A microservice from the ioFog Controller whose definition is invalid or unsupported on the node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RejectedMicroservice {
    /// The microservice's UUID in the Controller.
    pub id: String,
    /// The microservice's name in the Controller.
    pub name: String,
    /// Why the node rejected the microservice.
    pub message: String,
}

/// The details of an API error that was caused by a failed request to the ioFog Controller.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ControllerFailure {
    /// Why the request to the Controller failed, as in `ControllerErrorReason`. `Unauthorized`
    /// means that the provisioning key is invalid.
    #[cfg_attr(test, schemars(with = "String", extend("enum" = [
        "Unreachable", "Tls", "ClockSkew", "Unauthorized", "BadResponse",
    ])))]
    pub reason: ControllerErrorReason,
}
