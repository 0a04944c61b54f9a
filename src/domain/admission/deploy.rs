//! Decides whether a deploy changes an existing workload, and whether it needs a new container.

use super::change::classify_change;
use crate::domain::protocol::{Change, EarlierImage, Found, ImageChoice, Rejection};
use crate::domain::record::{ContainerRecord, DesiredRevision};
use crate::domain::spec::WorkloadManifest;
use crate::domain::workload::Workload;

/// Returns the revision of a workload that a deploy creates.
pub(super) fn first_revision(
    manifest: &WorkloadManifest,
    choice: &ImageChoice,
    found: &Found,
) -> DesiredRevision {
    let image_id = found.image_ids.get(&manifest.spec.image).cloned();
    DesiredRevision { image_id, pull: *choice == ImageChoice::Pull, ..DesiredRevision::default() }
}

/// Returns the revision that deploying `manifest` gives `workload`, and the kind of change.
pub(super) fn plan(
    workload: &Workload,
    manifest: &WorkloadManifest,
    choice: &ImageChoice,
    found: &Found,
) -> (DesiredRevision, Change) {
    let record = workload.record();
    let revision = record.revision_for(manifest);
    let change = classify_change(workload, manifest).1;
    let hash = revision.hash_for(manifest);
    let is_desired = hash == *workload.desired_hash();
    let container = record.revisions().find(|container| container.spec_hash == hash);
    let fresh = |revision: DesiredRevision| {
        let first = first_revision(manifest, choice, found);
        let pull = first.pull || revision.pull;
        (DesiredRevision { hash: revision.hash, pull, ..first }, Change::Replaced)
    };
    if !is_desired && container.is_none() {
        return fresh(revision);
    }
    let has_failed = is_desired && workload.failed_update().is_some();
    // The container that was restored after a failed rebuild, or a failed image under the same tag.
    let restored = record.current.as_ref().filter(|old| has_failed && old.can_run(manifest));
    let keep = |old| (DesiredRevision::of(old, manifest), Change::UpdatedInPlace);
    if *choice == ImageChoice::Running {
        return restored.map_or((revision, change), keep);
    }
    let tagged = found.image_ids.get(&manifest.spec.image).map(String::as_str);
    let deployed = container.and_then(ContainerRecord::known_image_id);
    let has_moved = match (tagged, deployed.or(revision.image_id.as_deref())) {
        (Some(tagged), Some(deployed)) => !is_same_image(tagged, deployed),
        (Some(_), None) => has_failed && workload.lacked_desired_image(),
        (None, _) => false,
    };
    match restored.filter(|old| has_moved && old.known_image_id() == tagged) {
        // The rollback has moved the tag back. The update stays failed, so that the dependents of a
        // failed migration keep waiting.
        Some(_) if record.pulls_image() => (revision, change),
        Some(old) => keep(old),
        None if has_moved || is_desired && found.outdated_labels.contains_key(&record.uid) => {
            fresh(record.new_revision(manifest))
        }
        None => (revision, change),
    }
}

/// Like [`plan`], but `workload` gets a new container even if nothing has changed. Unlike a
/// rebuild, this uses the image that is on the device.
pub(super) fn plan_recreate(
    workload: &Workload,
    manifest: &WorkloadManifest,
    choice: &ImageChoice,
    found: &Found,
) -> (DesiredRevision, Change) {
    let hash = workload.record().new_revision(manifest).hash;
    (DesiredRevision { hash, ..first_revision(manifest, choice, found) }, Change::Replaced)
}

/// Like [`plan`], for a rollback to `manifest` with an `image` that its tag has moved away from.
pub(super) fn plan_rollback(
    workload: &Workload,
    manifest: &WorkloadManifest,
    image: &EarlierImage,
    found: &Found,
) -> Result<(DesiredRevision, Change), Rejection> {
    let (record, id) = (workload.record(), image.id.as_deref());
    let fits = |old: &&ContainerRecord| {
        id.is_some() && old.known_image_id() == id && old.can_run(manifest)
    };
    let kept = record.revision_for(manifest);
    let is_desired = kept.hash_for(manifest) == *workload.desired_hash()
        && (id.is_some() && kept.image_id == image.id
            || kept.digest.is_some() && kept.digest == image.digest);
    let (revision, change) = match record.revisions().find(fits) {
        _ if is_desired => return Ok((kept, classify_change(workload, manifest).1)),
        Some(old) if record.current.as_ref() == Some(old) => {
            (DesiredRevision::of(old, manifest), Change::UpdatedInPlace)
        }
        Some(old) => (DesiredRevision::of(old, manifest), Change::Replaced),
        None if image.digest.is_some() => (record.new_revision(manifest), Change::Replaced),
        None if id == found.image_ids.get(&manifest.spec.image).map(String::as_str) => {
            return Ok(plan(workload, manifest, &ImageChoice::Local, found));
        }
        None => {
            return Err(Rejection::Conflict(format!(
                "failed to roll back {}: the tag {} has moved, and the digest of the earlier image \
                 {} is not known; give that image the tag again, and repeat the rollback",
                manifest.key,
                manifest.spec.image,
                id.unwrap_or_default()
            )));
        }
    };
    Ok((DesiredRevision { digest: image.digest.clone(), ..revision }, change))
}

/// Compares two image IDs. containerd reports a reference by digest instead of an ID for a
/// container of an early version of bargee, and such a container is kept.
pub(super) fn is_same_image(tagged: &str, deployed: &str) -> bool {
    tagged == deployed || deployed.contains('@')
}
