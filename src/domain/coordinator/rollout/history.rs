//! The recent revisions of a workload, and which of them is the last completed generation.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::failure_message;
use crate::domain::cluster::assignment::Assignment;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::image::PinnedImage;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::revision::{Batch, Outcome, Revision};
use crate::domain::coordinator::view::{ClusterView, PlacedInstance};
use crate::domain::ids::WorkloadKey;
use crate::domain::report::UpdateState;
use crate::domain::spec::WorkloadManifest;
use crate::limits;

/// One of a workload's recent generations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HistoryEntry {
    /// The generation's number.
    pub generation: u64,
    /// The generation's manifest, as JSON.
    pub manifest: String,
    /// The generation's image, if a coordinator resolved its tag.
    pub pinned: Option<PinnedImage>,
    /// When the generation's rollout began, in Unix milliseconds, if that is known.
    pub created_at_ms: Option<u64>,
    /// The number of the release that created the generation, if it has one.
    pub release: Option<u64>,
    /// How the generation's rollout ended.
    pub outcome: Outcome,
}

/// Returns the recent generations of the workload named `key`, oldest first, or `None` if the
/// workload does not exist. A generation that was replaced before the leader saw it is missing.
pub fn history(view: &ClusterView, key: &WorkloadKey) -> Option<Vec<HistoryEntry>> {
    let entries = revisions(view, view.workloads().get(key)?, None).into_iter();
    let entries = entries.map(|(generation, revision)| {
        let Revision { manifest, pinned, created_at_ms, release, outcome, .. } = revision;
        HistoryEntry { generation, manifest, pinned, created_at_ms, release, outcome }
    });
    Some(entries.collect())
}

/// Returns the workload's recent manifests (revisions), keyed by generation. If the leader has not
/// stored the latest generation yet, the result is the history as it will be once that generation's
/// rollout begins at `now_ms`.
pub(in crate::domain::coordinator) fn revisions(
    view: &ClusterView,
    workload: &ParsedWorkload,
    now_ms: Option<u64>,
) -> BTreeMap<u64, Revision> {
    let (stored, mut all) = (&workload.stored, view.revisions(workload));
    let revision = |generation, manifest: &str, pinned, outcome, at_ms| Revision {
        uid: stored.uid.clone(),
        manifest: manifest.to_owned(),
        pinned,
        created_at_ms: if generation == 1 { Some(stored.created_at_ms) } else { at_ms },
        release: stored
            .rollout
            .release
            .map(|it| it.number)
            .filter(|_| generation == stored.generation),
        outcome,
    };
    let is_added = stored.is_new_in_release();
    if !all.contains_key(&stored.generation) {
        let batch = view.get::<Batch>(&Key::Batch(workload.manifest.key.clone()));
        let failed = batch.and_then(|batch| Some(batch.failure?.generation));
        for (generation, old) in all.iter_mut().filter(|it| it.1.outcome == Outcome::Progressing) {
            let has_failed = failed == Some(*generation);
            old.outcome = if has_failed { Outcome::Failed } else { Outcome::Superseded };
        }
        if stable_generation(&all).is_none()
            && !is_added
            && let Some(old) = stable_from_assignments(view, workload)
        {
            let stable =
                revision(old.generation, &old.manifest, old.pinned(), Outcome::Complete, None);
            all.entry(old.generation).or_insert(stable);
        }
        let is_first = stored.generation == 1 && !is_added;
        let outcome = if is_first { Outcome::Complete } else { Outcome::Progressing };
        all.insert(
            stored.generation,
            revision(stored.generation, &stored.manifest, stored.pinned.clone(), outcome, now_ms),
        );
    }
    let stable = stable_generation(&all);
    while all.len() > limits::ROLLOUT_REVISIONS_KEPT
        && let Some(oldest) = all.keys().copied().find(|generation| Some(*generation) != stable)
    {
        all.remove(&oldest);
    }
    all
}

/// Returns the number of the last completed generation among `revisions`.
pub(super) fn stable_generation(revisions: &BTreeMap<u64, Revision>) -> Option<u64> {
    let stable = revisions.iter().rfind(|(_, revision)| revision.outcome == Outcome::Complete);
    stable.map(|(generation, _)| *generation)
}

/// Returns an assignment of the oldest generation that has one, unless that is the latest.
fn oldest_assigned<'a>(view: &'a ClusterView, workload: &ParsedWorkload) -> Option<&'a Assignment> {
    let assigned = view.instances_of(&workload.manifest.key).filter_map(|it| it.assignment());
    let oldest = assigned.filter(|it| it.uid == workload.stored.uid).min_by_key(|it| it.generation);
    oldest.filter(|oldest| oldest.generation < workload.stored.generation)
}

/// Finds the last completed generation of a workload that has no such revision, because it is
/// updated for the first time or the cluster store has lost its revisions. The first generation
/// counts as completed. A later one counts only if a node has verified it and none has failed.
fn stable_from_assignments<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
) -> Option<&'a Assignment> {
    let oldest = oldest_assigned(view, workload)?;
    let generation = oldest.generation;
    let holders = || {
        let all = view.instances_of(&workload.manifest.key);
        all.filter(|placed| placed.assignment().is_some_and(|it| it.generation == generation))
    };
    let has_verified = |placed: PlacedInstance| {
        let status = placed.trusted_status();
        status.is_some_and(|it| it.generation == generation && it.update == UpdateState::Verified)
    };
    let is_stable = generation == 1
        || holders().any(has_verified) && holders().all(|placed| failure_message(placed).is_none());
    is_stable.then_some(oldest)
}

/// Returns the manifest that `bargee cluster export` prints. Deployed into an empty store, it goes
/// to all nodes at once, so during a staged rollout it is that of the last completed generation.
pub(in crate::domain::coordinator) fn exported_manifest(
    view: &ClusterView,
    workload: &ParsedWorkload,
) -> Arc<WorkloadManifest> {
    let older = view.staged_rollout(&workload.manifest.key).and_then(|rollout| {
        rollout.stable.clone().or_else(|| {
            let old = oldest_assigned(view, workload)?;
            view.at_generation(workload, old.generation, &old.manifest, old.pinned())
        })
    });
    older.map_or_else(|| Arc::clone(&workload.manifest), |older| older.manifest)
}
