//! Machine learning models and knowledge bases, which the agent downloads and mounts into
//! containers. The code calls both "catalog items".

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::domain::ids::{DnsLabel, Origin, Source};

/// Distinguishes models from knowledge bases. Each kind has its own set of names and its own mount
/// in a container.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ItemKind {
    /// A machine learning model, declared with `kind: Model`.
    Model,
    /// A set of documents or other data, declared with `kind: Knowledge`.
    Knowledge,
}

impl ItemKind {
    /// Both kinds: model and knowledge base.
    pub const ALL: [Self; 2] = [Self::Model, Self::Knowledge];

    /// Returns `model` or `knowledge`, as used in commands and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Model => "model",
            Self::Knowledge => "knowledge",
        }
    }

    /// Returns `models` or `knowledge`, as used in workload manifests and API paths.
    pub fn plural(self) -> &'static str {
        match self {
            Self::Model => "models",
            Self::Knowledge => "knowledge",
        }
    }
}

/// Identifies a model or knowledge base on the node. Displayed as `model/NAME` or `knowledge/NAME`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ItemKey {
    /// Whether this is a model or a knowledge base.
    pub kind: ItemKind,
    /// The `metadata.name` of the model or knowledge base, which is also its directory name in a
    /// container.
    pub name: DnsLabel,
}

impl fmt::Display for ItemKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.as_str(), self.name)
    }
}

/// The declaration of a model or a knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogItem {
    /// The kind and name of the model or knowledge base.
    pub key: ItemKey,
    /// Where the files of the model or knowledge base are downloaded from.
    pub spec: ItemSpec,
    /// Whether the API, the manifests directory or the ioFog Controller declared the model or
    /// knowledge base.
    pub source: Source,
    /// The file in the manifests directory that declares the model or knowledge base, if any.
    pub origin: Option<Origin>,
    /// The ioFog Controller's ID for the model or knowledge base, if the Controller declared it.
    pub controller_id: Option<String>,
}

/// Where the files of a model or a knowledge base are downloaded from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemSpec {
    /// The name of a Registry resource, or of a built-in registry such as `huggingface`.
    pub registry: DnsLabel,
    /// The repository's path in the registry, without a host, such as `acme/detector`.
    pub repo: String,
    /// An OCI tag or digest, or a Hugging Face branch, tag or commit. `None` means `latest` in an
    /// OCI registry and `main` on Hugging Face.
    pub revision: Option<String>,
    /// The paths or glob patterns to download from a Hugging Face repository. Empty means all.
    pub files: Vec<String>,
    /// A description of the file format, such as `gguf`. It is only displayed.
    pub format: Option<String>,
}

/// The models and knowledge bases that a workload mounts, by kind: its `spec.models` and
/// `spec.knowledge`.
pub type CatalogMounts = BTreeMap<ItemKind, CatalogMount>;

/// A directory in a container that has one subdirectory for each mounted model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogMount {
    /// The absolute path in the container at which the models or knowledge bases appear.
    pub bind_path: String,
    /// If false, the container gets its own writable copy of the models or knowledge bases.
    pub read_only: bool,
    /// The names of the mounted models or knowledge bases. Never empty.
    pub items: BTreeSet<DnsLabel>,
}
