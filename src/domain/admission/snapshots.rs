//! Keeps `update.snapshot` away from data that another workload writes, because a rollback would
//! undo that workload's writes too, and rejects updates that would bypass the snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::PendingChange;
use super::deploy::is_same_image;
use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::record::{ContainerRecord, Desired, DesiredRevision};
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

/// Returns a workload that `changes` would start in a new version on the data of the Compose
/// replica that it replaces, and a message.
pub(super) fn find_unprotected_takeover(
    cx: &Cx,
    changes: &[PendingChange],
) -> Option<(WorkloadKey, String)> {
    let is_removed = |uid: &Uid| {
        changes.iter().any(|change| {
            matches!(change, PendingChange::Action(id, action) if id == uid && action.is_removal())
        })
    };
    changes.iter().find_map(|change| {
        let (new, revision, is_created) = match change {
            PendingChange::Insert(record) => (&record.manifest, &record.revision, true),
            PendingChange::UpdateSpec(uid, new, revision)
                if !cx.workloads.get(uid)?.ran_before() =>
            {
                (new, revision, false)
            }
            _ => return None,
        };
        let mut alternates = cx.workloads.alternates(new);
        let old = alternates.find(|old| {
            let record = old.record();
            let is_same_service = match record.manifest.spec.compose {
                Some(_) => new.is_alternate_of(&record.manifest),
                // A manifest from an older agent does not say which service it belongs to.
                None => old.has_anonymous_volumes() || is_removed(old.uid()),
            };
            is_same_service && !(is_created && record.desired == Desired::Deleted)
        });
        let old = old?.record();
        // After a rollback, the data belongs to the container's manifest, not to the workload's.
        let current = old.current.as_ref();
        let running = current.and_then(|it| it.manifest.as_ref()).unwrap_or(&old.manifest);
        let ids =
            revision.image_id.as_deref().zip(current.and_then(ContainerRecord::known_image_id));
        let has_new_image = revision.pull || ids.is_some_and(|(new, old)| !is_same_image(new, old));
        Some((new.key.clone(), new.check_takeover(running, has_new_image).err()?))
    })
}

/// Returns the revision of a new workload from a source that does not look up tags. If the workload
/// needs a snapshot and replaces a Compose replica, it gets that replica's image, because the tag
/// may have moved to a version that converts the data.
pub(crate) fn inherited_revision(cx: &Cx, new: &WorkloadManifest) -> DesiredRevision {
    let old = cx.workloads.alternates(new).map(|old| old.record()).find(|old| {
        new.takes_over_snapshot_data()
            && new.is_alternate_of(&old.manifest)
            && new.spec.image == old.manifest.spec.image
    });
    let current = old.and_then(|old| old.current.as_ref());
    let image_id = current.and_then(ContainerRecord::known_image_id).map(str::to_owned);
    DesiredRevision { image_id, ..DesiredRevision::default() }
}
