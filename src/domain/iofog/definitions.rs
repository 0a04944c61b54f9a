//! The desired state that an ioFog Controller defines for a node, in the Controller's own terms.
//!
//! The Controller sends a field that is not set as `null` or as an empty value, and each of its
//! versions adds fields. All types here therefore accept `null`, missing keys and unknown keys.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::domain::ids::Uid;
use crate::domain::spec::Secret;

/// The name of each `Registry` from the ioFog Controller is this prefix and the registry's ID.
pub const REGISTRY_PREFIX: &str = "iofog-";

/// Everything that the ioFog Controller defines for the node. The lists are sorted by ID or name.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ControllerDefinitions {
    /// The microservices to run, by UUID. Each UUID has 1 to 64 ASCII letters, digits and hyphens,
    /// so it is safe as a file name.
    pub microservices: BTreeMap<Uid, Microservice>,
    /// The image and model registries that microservices, models and knowledge bases refer to.
    pub registries: Vec<ControllerRegistry>,
    /// The secrets and config maps that microservices can mount.
    pub volume_mounts: Vec<VolumeMount>,
    /// The machine learning models to download.
    pub models: Vec<ControllerItem>,
    /// The knowledge bases to download.
    pub knowledge: Vec<ControllerItem>,
    /// A warning to log for each malformed entry that was left out of the ioFog Controller's
    /// definitions.
    pub warnings: Vec<String>,
}

/// One entry of the ioFog Controller's microservice list.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Microservice {
    /// The microservice's JSON object without `rebuild` and `execEnabled`, and with unordered lists
    /// such as `portMappings` sorted. It is not validated here, so that an invalid microservice
    /// does not affect the others.
    pub json: Value,
    /// True if the Controller asked for a new container since the previous definitions.
    pub rebuild: bool,
}

// Leaves out the JSON, whose environment variables can hold secrets.
impl fmt::Debug for Microservice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Microservice").field("rebuild", &self.rebuild).finish_non_exhaustive()
    }
}

/// A registry of container images, models or knowledge bases, as the ioFog Controller defines it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ControllerRegistry {
    /// The number by which microservices, models and knowledge bases refer to the registry.
    pub id: u64,
    /// The registry's host or URL, or `from_cache` for images that are never pulled.
    #[serde(deserialize_with = "null_as_default")]
    pub url: String,
    /// True if the registry is used without credentials.
    #[serde(deserialize_with = "null_as_default")]
    pub is_public: bool,
    /// The user name for the registry, or empty.
    #[serde(deserialize_with = "null_as_default")]
    pub username: String,
    /// The registry's password or access token. `None` if it is empty.
    #[serde(deserialize_with = "optional_secret")]
    pub password: Option<Secret>,
    /// `oci`, or `hf` for Hugging Face. Empty before Controller 3.8, which means `oci`.
    #[serde(rename = "type", deserialize_with = "null_as_default")]
    pub kind: String,
    /// The registry's CA certificate as base64 of PEM, or empty.
    #[serde(deserialize_with = "null_as_default")]
    pub ca: String,
    /// True if the registry may be used without a verified TLS connection.
    #[serde(deserialize_with = "null_as_default")]
    pub insecure: bool,
}

/// A secret or config map of the ioFog Controller, which microservices mount as a directory.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Deserialize)]
#[serde(default)]
pub struct VolumeMount {
    /// The name by which microservices refer to the volume mount. Not validated as a file name.
    pub name: String,
    /// The base64-encoded content of each file, by key. Keys are not validated as file names.
    #[serde(deserialize_with = "secret_values")]
    pub data: BTreeMap<String, Secret>,
}

/// A model or a knowledge base, as the ioFog Controller defines it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ControllerItem {
    /// The ioFog Controller's ID for the model or knowledge base, or empty.
    #[serde(deserialize_with = "null_as_default")]
    pub uuid: String,
    /// The name by which microservices refer to the model or knowledge base. Not validated.
    pub name: String,
    /// The repository's path in the registry, without a host.
    #[serde(deserialize_with = "null_as_default")]
    pub repo: String,
    /// The ID of the registry that holds the repository.
    pub registry_id: Option<u64>,
    /// A tag, digest, branch or commit of the repository. Empty means the registry's default.
    #[serde(deserialize_with = "null_as_default")]
    pub revision: String,
    /// The paths or glob patterns to download from Hugging Face. Empty means all files.
    #[serde(deserialize_with = "null_as_default")]
    pub files: Vec<String>,
    /// A description of the file format, such as `gguf`, or empty.
    #[serde(deserialize_with = "null_as_default")]
    pub format: String,
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

fn optional_secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Secret>, D::Error> {
    let text: String = null_as_default(deserializer)?;
    Ok((!text.is_empty()).then(|| Secret::new(text)))
}

fn secret_values<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, Secret>, D::Error> {
    let values: BTreeMap<String, Option<String>> = null_as_default(deserializer)?;
    Ok(values.into_iter().map(|(key, text)| (key, Secret::new(text.unwrap_or_default()))).collect())
}
