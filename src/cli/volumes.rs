//! Finds the volumes that remain after `bargee rm` or `bargee delete`, and reports or deletes them.

use std::collections::BTreeSet;

use super::client::Request;
use super::context::Context;
use super::error::{ErrorCollector, Result};
use super::text::join_nonempty;
use crate::api::http::query::encode;
use crate::api::wire::{List, MessageResponse, Volume, Workload};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::spec::{VolumeNaming, WorkloadManifest};
use crate::{limits, manifest};

/// Lists the device's workloads before some are removed, as input for [`left_behind`]. Returns an
/// empty list on error, because the removal request will report the same error.
pub(crate) fn workloads_before_removal(cx: &Context) -> Vec<Workload> {
    let list = cx.client.call::<List<Workload>>(Request::Get("/v1/ms"));
    list.map(|list| list.items).unwrap_or_default()
}

/// Returns the volumes left behind by the workloads that were removed since the list `before` was
/// taken. External volumes are excluded, because bargee does not own them.
pub(crate) fn left_behind(cx: &mut Context, before: &[Workload]) -> Result<Vec<Volume>> {
    if before.is_empty() {
        return Ok(Vec::new());
    }
    let after: List<Workload> = cx.get("/v1/ms")?;
    let remaining: BTreeSet<_> = after.items.iter().map(|workload| &workload.uid).collect();
    let removed: Vec<&Workload> = before.iter().filter(|it| !remaining.contains(&it.uid)).collect();
    if removed.is_empty() {
        return Ok(Vec::new());
    }
    let manifests: Vec<_> = removed.iter().copied().filter_map(manifest_of).collect();
    let named = owned_by(&manifests);
    cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
    let mut volumes = cx.get::<List<Volume>>("/v1/volumes")?.items;
    volumes.retain(|volume| {
        let is_owner = |workload: &&Workload| {
            workload.application == volume.application
                && volume.workload.as_ref() == Some(&workload.name)
        };
        named.contains(&volume.engine_name) || removed.iter().any(is_owner)
    });
    Ok(volumes)
}

/// Adds the existing volumes whose engine name is in `names` to `volumes`.
pub(crate) fn with_named(
    cx: &mut Context,
    mut volumes: Vec<Volume>,
    names: &BTreeSet<String>,
) -> Result<Vec<Volume>> {
    cx.client.set_timeout_ms(limits::CLI_ENGINE_TIMEOUT_MS);
    let all = cx.get::<List<Volume>>("/v1/volumes")?.items;
    volumes.retain(|volume| !names.contains(&volume.engine_name));
    volumes.extend(all.into_iter().filter(|volume| names.contains(&volume.engine_name)));
    Ok(volumes)
}

/// Returns a workload's manifest, or `None` if the agent did not send it.
pub(crate) fn manifest_of(workload: &Workload) -> Option<WorkloadManifest> {
    manifest::parse_stored(workload.manifest.as_ref()?.get()).ok()
}

/// Returns the engine's names of the volumes that `manifests` mount, except for those that any of
/// the manifests declares as external.
pub(crate) fn owned_by(manifests: &[WorkloadManifest]) -> BTreeSet<String> {
    let (mut owned, mut external) = (BTreeSet::new(), BTreeSet::new());
    for manifest in manifests {
        let prefix = volume_prefix(&manifest.key.application);
        for mount in &manifest.spec.mounts {
            let is_external = mount.options.naming == VolumeNaming::External;
            let names = if is_external { &mut external } else { &mut owned };
            names.extend(mount.volume_name(&prefix));
        }
    }
    &owned - &external
}

/// Deletes the unused `volumes` that are anonymous or whose engine name is in `declared`,
/// with their data. Returns the other volumes.
pub(crate) fn delete_unused(
    cx: &mut Context,
    volumes: Vec<Volume>,
    declared: &BTreeSet<String>,
    errors: &mut ErrorCollector,
) -> Result<Vec<Volume>> {
    let (unused, kept): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|it| {
        it.used_by.is_empty() && (it.workload.is_some() || declared.contains(&it.engine_name))
    });
    for volume in unused {
        match cx.delete::<MessageResponse>(&format!("/v1/volumes/{}", encode(&name(&volume)))) {
            Ok(done) => cx.print_unless_structured(&done.message)?,
            Err(error) => errors.report(&error.into(), cx.io.stderr),
        }
    }
    Ok(kept)
}

/// Tells the user which volumes were kept, and how to delete them.
pub(crate) fn report_kept(cx: &mut Context, volumes: &[Volume]) {
    for volume in volumes {
        let name = name(volume);
        cx.io.note(&match volume.used_by.join(", ").as_str() {
            "" => format!("kept volume {name}; `bargee volume rm {name}` deletes its data"),
            users => format!("kept volume {name}, which is in use by {users}"),
        });
    }
}

/// Returns the name to pass to `bargee volume rm` for this volume.
fn name(volume: &Volume) -> String {
    join_nonempty(&[&volume.application, &volume.name], "/")
}
