//! Stores a workload's recent manifests, and selects the one that `bargee rollback` restores.

use std::sync::Arc;

use crate::domain::spec::WorkloadManifest;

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
}

/// Returns the generation that `bargee rollback` restores by default: the newest one that did not
/// fail and whose manifest differs from the `current` one. `history` is ordered oldest first.
pub fn default_rollback_target<'a>(
    history: &'a [HistoryEntry],
    current: &WorkloadManifest,
) -> Option<&'a HistoryEntry> {
    history.iter().rev().find(|entry| !entry.failed && entry.manifest.json != current.json)
}
