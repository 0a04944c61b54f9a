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
use crate::domain::protocol::ImageChoice;
use crate::domain::record::Desired;
use crate::domain::record::history::{HistoryEntry, default_rollback_target};
use crate::domain::runtime::anonymous_volume::VolumeOwner;
use crate::domain::spec::hash::needs_new_container;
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
            applied_at: entry.applied_at_ms,
            image: manifest.spec.image.clone(),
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
    if old.tag_has_moved(new) {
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
    // After a failed rebuild, the running generation has the same manifest as the current one.
    let restored = history.iter().find(|entry| {
        status.rollout.failed_update.is_some()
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
    check_tag(&status, &history, target)?;
    let name = format!("generation {} of {key}", target.generation);
    let file = ManifestFile { name, text: target.manifest.json.to_string() };
    let options = ApplyOptions { image_choice: ImageChoice::Running, ..options };
    let warnings = unrestored_snapshot_warnings(backend, &status, target.generation);
    let mut response = applied(backend, &backend.apply(&[file], options)?);
    response.warnings.extend(warnings);
    for item in &mut response.items {
        item.restored_generation = Some(target.generation);
    }
    Ok(Reply::ok(&response))
}

/// Fails if the manifest of `target` would not bring back its image, because the workload has since
/// been updated to another image with the same tag.
fn check_tag(
    status: &WorkloadStatus,
    history: &[HistoryEntry],
    target: &HistoryEntry,
) -> ApiResult<()> {
    let has_failed = status.rollout.failed_update.is_some();
    let generation = if has_failed { status.observed_generation } else { status.generation };
    let has_moved =
        history.iter().any(|it| it.generation == generation && it.tag_has_moved(target));
    // Until an update is complete, the old manifest brings back the old container.
    let reuses_container = (status.rollout.is_verifying || status.is_updating())
        && needs_new_container(&status.manifest, &target.manifest);
    let Some(id) = target.image_id.as_ref().filter(|_| has_moved && !reuses_container) else {
        return Ok(());
    };
    let (key, image, old) = (&status.manifest.key, &target.manifest.spec.image, target.generation);
    Err(ApiError::conflict(format!(
        "failed to roll back {key}: the tag {image} has moved since generation {old}, which had \
         the image {id}; give that image the tag again, or name it by another tag or its digest, \
         and deploy the manifest of generation {old}"
    )))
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
