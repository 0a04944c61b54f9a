//! Keeps `update.snapshot` away from data that another workload writes, because a rollback would
//! undo that workload's writes too.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::runtime::data_source::snapshot_sources;
use crate::domain::spec::WorkloadManifest;
use crate::domain::state::Cx;

/// Returns one of the `changed` workloads that would take part in such a conflict, and a message.
/// A workload without a manifest in `changed` is being removed.
pub(super) fn find_conflict(
    cx: &Cx,
    changed: Vec<(&Uid, Option<&Arc<WorkloadManifest>>)>,
) -> Option<(WorkloadKey, String)> {
    let changed: BTreeMap<_, _> = changed.into_iter().collect();
    let new: Vec<&WorkloadManifest> = changed.values().flatten().map(|&new| &**new).collect();
    let others = cx.workloads.active().filter(|other| !changed.contains_key(other.uid()));
    let others: Vec<&WorkloadManifest> = others.map(|other| &*other.record().manifest).collect();
    let by_new_owner = new.iter().find_map(|owner| {
        find_writer(owner, new.iter().chain(&others).copied()).map(|(_, text)| (&owner.key, text))
    });
    let by_new_writer = || others.iter().find_map(|owner| find_writer(owner, new.iter().copied()));
    by_new_owner.or_else(by_new_writer).map(|(key, text)| (key.clone(), text))
}

/// Returns the first of `candidates` that writes data which the snapshots of `owner` cover.
fn find_writer<'a>(
    owner: &WorkloadManifest,
    candidates: impl Iterator<Item = &'a WorkloadManifest> + Clone,
) -> Option<(&'a WorkloadKey, String)> {
    snapshot_sources(owner).find_map(|(target, source)| {
        let mut others = candidates.clone().filter(|other| other.key != owner.key);
        let writer = &others.find(|other| source.is_written_by(other))?.key;
        let text = format!(
            "{} has {target} in update.snapshot, but {writer} also writes to {source}, and a \
             rollback would undo its writes; mount it read-only in {writer}, or remove the path \
             from update.snapshot",
            owner.key
        );
        Some((writer, text))
    })
}
