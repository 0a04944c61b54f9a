//! JSON types for catalog items: models and knowledge bases.

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::ItemState;
use super::workload::PullProgress;

/// The declaration and download state of a model or a knowledge base.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct CatalogItem {
    /// The kind of catalog item: `model` or `knowledge`.
    pub kind: String,
    /// The catalog item's name, which is unique within its kind.
    pub name: String,
    /// Where the catalog item was declared: `local`, `directory` or `managed`.
    pub source: String,
    /// The name of the registry that the catalog item is downloaded from.
    pub registry: String,
    /// The catalog item's repository in its registry.
    pub repo: String,
    /// The tag, branch, commit or digest in the catalog item's manifest.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub revision: String,
    /// The paths and patterns that select the catalog item's files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<String>,
    /// The description of the file format in the catalog item's manifest.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub format: String,
    /// The state of the catalog item's latest download.
    pub state: ItemState,
    /// The class of the download's failure, such as `auth`. `docs/openapi.yaml` lists the values.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The explanation of why the download failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// When a failed download is retried, in Unix milliseconds. Omitted if it is not retried.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_attempt_at: u64,
    /// The progress of a running download.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pull_progress: Option<PullProgress>,
    /// Identifies the files of the last successful download.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// The OCI manifest digest or Hugging Face commit of the last successful download.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resolved_revision: String,
    /// True if `revision` is a tag or a branch, so that another pull can find other files.
    #[serde(skip_serializing_if = "is_zero")]
    pub revision_floating: bool,
    /// The size in bytes of the files of the last successful download.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The workloads that mount the catalog item, as `application/name`.
    pub used_by: Vec<String>,
}
