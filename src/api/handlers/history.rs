//! Handlers that list a workload's earlier manifests, and that apply one of them again.

use serde_json::Value;

use crate::api::backend::role::Role;
use crate::api::backend::{ApplyOptions, Backend, ManifestFile};
use crate::api::convert::deploy::{applied, changed_fields};
use crate::api::convert::workload::visible_manifest;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::select::find;
use crate::api::wire;
use crate::domain::ids::Source;
use crate::domain::protocol::{EarlierImage, ImageChoice};
use crate::domain::record::Desired;
use crate::domain::record::history::{HistoryEntry, default_rollback_target};
use crate::domain::runtime::anonymous_volume::VolumeOwner;
use crate::domain::spec::Digest;
use crate::domain::spec::image_ref::{repository_of, version_of};
use crate::domain::status::{RolloutPhase, WorkloadStatus};

/// Lists the stored generations of a workload, oldest first. Only administrators see the manifests
/// and the changed fields.
pub fn list(backend: &dyn Backend, name: &str, role: Role) -> ApiResult<Reply> {
    Ok(Reply::list(entries(backend, &*find(backend, name)?, role)?))
}

/// Returns the items of [`list`] for the workload `status`.
pub fn entries(
    backend: &dyn Backend,
    status: &WorkloadStatus,
    role: Role,
) -> ApiResult<Vec<wire::HistoryEntry>> {
    let history = backend.history(&status.uid)?;
    let failed_now = status.rollout.failed_update.as_ref().map(|(generation, _)| *generation);
    let entries = history.iter().enumerate().map(|(index, entry)| {
        let HistoryEntry { generation, manifest, .. } = entry;
        let previous = history[..index].last().filter(|_| role == Role::Admin);
        wire::HistoryEntry {
            generation: *generation,
            release: 0,
            applied_at: entry.applied_at_ms,
            image: manifest.spec.image.clone(),
            image_digest: entry.digest.as_ref().map(ToString::to_string).unwrap_or_default(),
            current: *generation == status.generation,
            running: *generation == status.observed_generation && status.container.pid != 0,
            failed: entry.failed || failed_now == Some(*generation),
            fields: previous.map_or_else(Vec::new, |old| changes(old, entry)),
            manifest: visible_manifest(manifest, status.source, role),
        }
    });
    Ok(entries.collect())
}

/// Returns what differs between two consecutive generations. One that changes neither the manifest
/// nor the image is a rebuild.
fn changes(old: &HistoryEntry, new: &HistoryEntry) -> Vec<wire::FieldChange> {
    let change = |path: &str, old, new| wire::FieldChange {
        path: path.to_owned(),
        old,
        new,
        new_container: true,
    };
    let mut fields = changed_fields(&old.manifest, &new.manifest);
    let [from, to] = [old, new].map(|entry| entry.digest.as_ref().map(ToString::to_string));
    if old.tag_has_moved(new) && from != to {
        fields.push(change("imageDigest", from.into(), to.into()));
    } else if old.tag_has_moved(new) {
        fields.push(change("imageId", old.image_id.clone().into(), new.image_id.clone().into()));
    } else if old.manifest == new.manifest {
        fields.push(change("rebuild", Value::Null, Value::Bool(true)));
    }
    fields
}

/// Applies the manifest of the generation `to` as a new generation of the workload, like `kubectl
/// rollout undo`. Without `to`, chooses the newest earlier manifest that did not fail.
pub fn roll_back(
    backend: &dyn Backend,
    name: &str,
    to: Option<u64>,
    options: ApplyOptions,
) -> ApiResult<Reply> {
    let status = find(backend, name)?;
    let key = &status.manifest.key;
    if let Some(reason) = refusal(&status) {
        return Err(ApiError::conflict(format!("failed to roll back {key}: {reason}")));
    }
    let history = backend.history(&status.uid)?;
    // After a failed rebuild, and while a new image waits for its turn, the running generation has
    // the same manifest as the current one.
    let restored = history.iter().find(|entry| {
        (status.rollout.failed_update.is_some()
            || history.last().is_some_and(|newest| newest.tag_has_moved(entry)))
            && entry.generation == status.observed_generation
            && entry.generation != status.generation
            && entry.manifest.json == status.manifest.json
    });
    let target = match to {
        Some(to) => history.iter().find(|entry| entry.generation == to).ok_or_else(|| {
            ApiError::not_found(format!("generation {to} is not in the history of {key}"))
        })?,
        None => restored
            .or_else(|| default_rollback_target(&history, &status.manifest))
            .ok_or_else(|| {
                ApiError::not_found(format!(
                    "{key} has no earlier generation that did not fail and has a different manifest"
                ))
            })?,
    };
    let name = format!("generation {} of {key}", target.generation);
    let file = ManifestFile { name, text: target.manifest.json.to_string() };
    let options = ApplyOptions { image_choice: image_choice(backend, &history, target), ..options };
    let warnings = unrestored_snapshot_warnings(backend, &status, target.generation);
    let mut response = applied(backend, &backend.apply(&[file], options)?);
    response.warnings.extend(warnings);
    for item in &mut response.items {
        item.restored_generation = Some(target.generation);
    }
    Ok(Reply::ok(&response))
}

/// Returns the image for a rollback to `target`, which its tag may no longer name.
fn image_choice(
    backend: &dyn Backend,
    history: &[HistoryEntry],
    target: &HistoryEntry,
) -> ImageChoice {
    let others = history.iter().filter(|entry| entry.tag_has_moved(target));
    if others.clone().all(|entry| entry.generation < target.generation) {
        return ImageChoice::Running;
    }
    let repository = repository_of(&target.manifest.spec.image);
    let digests = |entry: &HistoryEntry| match (&entry.digest, &entry.image_id) {
        (None, Some(id)) => {
            let names = backend.repo_digests(id).unwrap_or_default().into_iter();
            let names = names.filter(|name| repository_of(name) == repository);
            names.filter_map(|name| Digest::parse(version_of(&name))).collect()
        }
        (digest, _) => Vec::from_iter(digest.clone()),
    };
    ImageChoice::Earlier(Box::new(EarlierImage {
        id: target.image_id.clone(),
        digest: digests(target).into_iter().next(),
        abandoned: others.flat_map(digests).collect(),
    }))
}

/// Returns a warning for each copy that a failed update which was kept has left, and that a
/// rollback to the generation `target` does not restore.
fn unrestored_snapshot_warnings(
    backend: &dyn Backend,
    status: &WorkloadStatus,
    target: u64,
) -> Vec<String> {
    if status.rollout.phase != RolloutPhase::Failed {
        return Vec::new();
    }
    let key = &status.manifest.key;
    let owner = VolumeOwner::new(key, None);
    let volumes = backend.volumes(None).unwrap_or_default();
    let warnings = volumes.iter().filter_map(|volume| {
        let generation = owner.snapshot_generation(&volume.item.name).filter(|it| *it > target)?;
        Some(format!(
            "{key} keeps the data that the failed version has written; to get back the data from \
             before generation {generation}, stop the workload and replace the mount's files with \
             those in {}",
            volume.item.path
        ))
    });
    warnings.collect()
}

/// Returns why the workload cannot be rolled back through the API, and what to do instead.
pub fn refusal(status: &WorkloadStatus) -> Option<&'static str> {
    Some(match status.source {
        Source::Local if status.desired == Desired::Deleted => "the workload is being removed",
        Source::Local if status.is_one_off => "the workload is a job of `bargee run`",
        Source::Local => return None,
        Source::Directory => {
            "the workload is managed by the manifests directory; restore its earlier file there"
        }
        Source::Cluster => {
            "the workload is managed by the cluster; run `bargee rollout undo` on a coordinator"
        }
        Source::Managed => "the workload is managed by the ioFog Controller; change it there",
        Source::ControlPlane => {
            "the workload is the control plane; deploy its earlier ControlPlane manifest"
        }
    })
}
