//! The cluster store's record of the tag of a workload's image.

use serde::{Deserialize, Serialize};

use crate::domain::spec::Digest;

/// The image that a tag named when a coordinator resolved it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct PinnedImage {
    /// The digest of the image's index, or of its manifest if it has no index.
    pub digest: Digest,
    /// When the image was built, in Unix milliseconds. Only looked up for `update.poll`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_ms: Option<i64>,
}

/// Why a workload does not follow its tag. A poll changes this only if its outcome is new.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct PollState {
    /// The tag's digest, if polls must not roll it out. Cleared when the tag moves.
    pub skipped: Option<(Digest, SkipReason)>,
    /// The error of the first of the polls that have failed since the last successful one.
    pub error: Option<String>,
}

impl PollState {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Why polls do not roll out the digest that a tag has.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum SkipReason {
    /// An operator or `onFailure: rollback` has returned the workload to another image.
    RolledBack,
    /// The image was built before the one that the workload has.
    Older,
}
