//! Finds the volumes that remain after `bargee rm` or `bargee delete`, and reports or deletes them.

use std::collections::BTreeSet;

use super::client::Request;
use super::context::Context;
use super::error::{ErrorCollector, Result};
use super::text::join_nonempty;
use crate::api::http::query::encode;
use crate::api::wire::{List, MessageResponse, Volume, Workload};
use crate::domain::runtime::inventory::volume_prefix;
use crate::domain::spec::VolumeNaming;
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
    let named: BTreeSet<String> = removed.iter().flat_map(|it| named_volumes(it)).collect();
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

/// Returns the engine's names of the volumes in a workload's manifest, except for external ones.
fn named_volumes(workload: &Workload) -> Vec<String> {
    let json = workload.manifest.as_ref().map_or("", |json| json.get());
    let Ok(manifest) = manifest::parse_stored(json) else { return Vec::new() };
    let prefix = volume_prefix(&manifest.key.application);
    let mounts = manifest.spec.mounts.iter();
    let owned = mounts.filter(|mount| mount.options.naming != VolumeNaming::External);
    owned.filter_map(|mount| mount.volume_name(&prefix)).collect()
}

/// Deletes the unused volumes in `volumes`, with their data. Returns the volumes still in use.
pub(crate) fn delete_unused(
    cx: &mut Context,
    volumes: Vec<Volume>,
    errors: &mut ErrorCollector,
) -> Result<Vec<Volume>> {
    let (unused, used): (Vec<_>, Vec<_>) =
        volumes.into_iter().partition(|it| it.used_by.is_empty());
    for volume in unused {
        match cx.delete::<MessageResponse>(&format!("/v1/volumes/{}", encode(&name(&volume)))) {
            Ok(done) => cx.print_unless_structured(&done.message)?,
            Err(error) => errors.report(&error.into(), cx.io.stderr),
        }
    }
    Ok(used)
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
