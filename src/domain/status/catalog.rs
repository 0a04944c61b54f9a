//! The published status of models and knowledge bases.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::domain::ids::ContentDigest;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::{CatalogItem, ItemKey, ItemKind};
use crate::domain::status::workload::PullProgress;
use crate::domain::time::BootInstant;

/// The declaration and download state of a model or a knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ItemStatus {
    /// The model or knowledge base as it was declared.
    pub item: CatalogItem,
    /// The state of the latest download of the model or knowledge base.
    pub state: ItemState,
    /// The result of the last successful download. Running containers keep these files while a
    /// newer download is in progress or has failed.
    pub content: Option<ItemContent>,
    /// True if the unfinished download only looks for newer files. `content` is of the declared
    /// spec, so workloads do not wait for that download.
    pub is_refreshing: bool,
}

/// The state of the latest download of a model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ItemState {
    /// The download is queued behind other downloads.
    Pending,
    /// The model or knowledge base is being downloaded.
    Pulling(PullProgress),
    /// The files of the model or knowledge base are verified and on disk.
    Ready,
    /// The download failed.
    Failed {
        /// Why the download failed.
        error: ItemError,
        /// When the agent retries the download, or `None` if it waits for the user.
        retry_at: Option<BootInstant>,
    },
}

/// Describes the verified files that a download of a model or knowledge base produced.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ItemContent {
    /// Identifies the downloaded set of files.
    pub digest: ContentDigest,
    /// The OCI manifest digest or Hugging Face commit that the declared revision resolved to.
    pub resolved_revision: String,
    /// True if the declared revision is a tag or a branch, which can later refer to other files.
    pub is_floating: bool,
    /// The size of the downloaded files on disk.
    pub total_bytes: u64,
}

/// A failed download of a model or knowledge base.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ItemError {
    /// The class of the download failure, for programs to branch on.
    pub reason: ItemErrorReason,
    /// The explanation for the user. It contains no credentials.
    pub message: String,
}

/// Why a model or knowledge base could not be downloaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ItemErrorReason {
    /// A cause that image pulls have too, such as a network error or a full disk.
    Pull(PullErrorReason),
    /// The model or knowledge base refers to a Registry resource that does not exist.
    UnknownRegistry,
    /// A downloaded file does not have the digest or size that the registry announced.
    DigestMismatch,
    /// A file name or link in the repository points outside of the download's directory.
    UnsafePath,
    /// The repository's contents cannot be used, for example because no file matches `files`.
    InvalidContent,
    /// This build lacks the `catalog` feature. A full build resumes the download.
    NotCompiledIn,
    /// Any other failure, such as a server error or a disk error.
    Other,
}

impl ItemErrorReason {
    /// Returns true if the failure fails a deploy, because a retry is unlikely to help.
    pub fn needs_fix(self) -> bool {
        match self {
            Self::Pull(reason) => {
                matches!(reason, PullErrorReason::Auth | PullErrorReason::NotFound)
            }
            Self::UnknownRegistry
            | Self::DigestMismatch
            | Self::UnsafePath
            | Self::InvalidContent => true,
            Self::NotCompiledIn | Self::Other => false,
        }
    }
}

/// Why a workload's models and knowledge bases are not ready for its container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CatalogWait {
    /// The model or knowledge base is not declared, or belongs to a source that the workload may
    /// not use.
    Unknown(ItemKey),
    /// The download of the model or knowledge base is queued.
    Pending(ItemKey),
    /// The model or knowledge base is being downloaded.
    Pulling(ItemKey),
    /// The download of a model or knowledge base failed.
    Failed {
        /// The model or knowledge base whose download failed.
        key: ItemKey,
        /// Why the download failed.
        error: ItemError,
        /// True if the agent retries the download on its own.
        is_retried: bool,
    },
    /// The agent is writing or checking the directory with the workload's models or knowledge
    /// bases.
    Mounting(ItemKind),
    /// The agent failed to write the directory with the workload's models or knowledge bases, and
    /// retries.
    MountFailed(ItemKind, String),
}

impl CatalogWait {
    /// Returns true if the workload waits because something has failed.
    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Failed { .. } | Self::MountFailed(..))
    }

    /// Returns true if the workload waits until the user or the ioFog Controller changes something.
    pub fn is_permanent(&self) -> bool {
        matches!(self, Self::Unknown(_) | Self::Failed { is_retried: false, .. })
    }
}

impl fmt::Display for CatalogWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(key) => write!(
                f,
                "{key} is not defined for this workload; workloads from the ioFog Controller can \
                 mount only its models and knowledge bases, and other workloads only local ones"
            ),
            Self::Pending(key) => write!(f, "waiting for {key}, which is Pending"),
            Self::Pulling(key) => write!(f, "waiting for {key}, which is Pulling"),
            Self::Failed { key, error, is_retried } => {
                let next = if *is_retried { "; the pull is retried" } else { "" };
                write!(f, "waiting for {key}, which is Failed: {error}{next}")
            }
            Self::Mounting(kind) => write!(f, "preparing the mount of spec.{}", kind.plural()),
            Self::MountFailed(kind, error) => {
                write!(f, "failed to prepare the mount of spec.{}: {error}", kind.plural())
            }
        }
    }
}
