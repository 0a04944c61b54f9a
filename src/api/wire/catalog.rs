//! JSON types for models and knowledge bases.

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::ItemState;
use super::workload::PullProgress;

/// The declaration and download state of a model or a knowledge base.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct CatalogItem {
    /// Either `model`, or `knowledge` for a knowledge base.
    #[cfg_attr(test, schemars(extend("enum" = ["model", "knowledge"])))]
    pub kind: String,
    /// The name of the model or knowledge base, which is unique within its kind.
    pub name: String,
    /// Where the model or knowledge base was declared: `local` (through this API), `directory` (in
    /// the manifests directory) or `managed` (by the ioFog Controller).
    pub source: String,
    /// The name of the `Registry` resource that the model or knowledge base is downloaded from.
    pub registry: String,
    /// The repository in the registry that holds the model or knowledge base.
    pub repo: String,
    /// The tag, branch, commit or digest to download, as declared in `spec.revision`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub revision: String,
    /// The paths and glob patterns that select which of the repository's files are downloaded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// The file format, such as `gguf` or `onnx`, as declared in `spec.format`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub format: String,
    /// The state of the latest download of the model or knowledge base.
    pub state: ItemState,
    /// True if the state is not `Ready` only because a pull looks for newer files. The files of the
    /// declared revision are on disk, and workloads use them in the meantime.
    #[serde(skip_serializing_if = "is_zero")]
    pub refreshing: bool,
    /// The class of the download's failure, such as `auth`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[cfg_attr(test, schemars(extend("enum" = [
        "dns", "connect", "tls", "clockSkew", "auth", "notFound", "rateLimited", "diskFull",
        "stalled", "digestMismatch", "unsafePath", "invalidContent", "unknownRegistry", "other",
    ])))]
    pub reason: String,
    /// The explanation of why the download failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// True if the download failed because of the manifest, the credentials or the registry's
    /// content, so that waiting for a retry is pointless.
    #[serde(skip_serializing_if = "is_zero")]
    pub needs_fix: bool,
    /// When a failed download is retried, in Unix milliseconds. Omitted if it is not retried.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_attempt_at: u64,
    /// The progress of a running download.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// The digest that identifies the files of the last successful download.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// The OCI manifest digest or Hugging Face commit of the last successful download.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resolved_revision: String,
    /// True if `revision` is a tag or a branch, so a later pull may download different files.
    #[serde(skip_serializing_if = "is_zero")]
    pub revision_floating: bool,
    /// The size in bytes of the files of the last successful download.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The workloads that mount the model or knowledge base, as `application/name`.
    pub used_by: Vec<String>,
}
