//! Stores a workload's recent manifests, and selects the one that `bargee rollback` restores.

use std::sync::Arc;

use crate::domain::spec::{Digest, WorkloadManifest, image_ref};

/// One generation of a workload's manifest, as kept in the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryEntry {
    /// The generation that the workload had with this manifest.
    pub generation: u64,
    /// When the manifest was applied, in Unix milliseconds, or 0 if that is unknown. The device's
    /// clock may have been wrong, so only `generation` gives the order of a workload's manifests.
    pub applied_at_ms: u64,
    /// True if the update to this generation was rolled back, or the engine rejected its resource
    /// limits. This flag is only stored once a newer generation replaces this one.
    pub failed: bool,
    /// The workload's manifest at this generation.
    pub manifest: Arc<WorkloadManifest>,
    /// The ID of the image that this generation was last deployed, pulled or run with, if known.
    pub image_id: Option<String>,
    /// The digest that this generation's tag was resolved to, if it was.
    pub digest: Option<Digest>,
}

impl HistoryEntry {
    /// Returns true if both generations have the same image reference, and it is known to have
    /// named different images.
    pub fn tag_has_moved(&self, other: &Self) -> bool {
        let ids = self.image_id.as_ref().zip(other.image_id.as_ref());
        // A generation whose digest has not been pulled has no image ID.
        let is_unpulled = |entry: &Self| entry.image_id.is_none() && entry.digest.is_some();
        let by_digest = self.digest != other.digest && (is_unpulled(self) || is_unpulled(other));
        ids.map_or(by_digest, |(own, other)| own != other)
            && image_ref::is_same(&self.manifest.spec.image, &other.manifest.spec.image)
    }
}

/// Returns the generation that `bargee rollback` restores by default: the newest one that did not
/// fail and whose manifest or image differs from the `current` one. `history` is ordered oldest
/// first.
pub fn default_rollback_target<'a>(
    history: &'a [HistoryEntry],
    current: &WorkloadManifest,
) -> Option<&'a HistoryEntry> {
    let newest = history.last()?;
    let mut candidates = history.iter().rev().filter(|entry| !entry.failed);
    candidates.find(|entry| entry.manifest.json != current.json || entry.tag_has_moved(newest))
}
