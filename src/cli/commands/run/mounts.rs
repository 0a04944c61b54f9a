//! Resolves the volume names of `bargee run -v`. Without this step, the name of a Compose project's
//! volume would get the application's prefix, and the engine would create a new, empty volume.

use crate::api::wire::{List, Volume};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::scope::Scope;
use crate::cli::volumes::manifest_of;
use crate::domain::runtime::inventory::{volume_name, volume_prefix};
use crate::domain::spec::MountSource;

/// Returns the `-v` value `mount`, rewritten to an external volume if its source names an existing
/// volume whose name on the engine is not the source with the prefix of `application`.
pub(super) fn resolve(
    cx: &mut Context,
    scope: &Scope,
    application: &str,
    mount: &str,
) -> Result<String, ApiError> {
    let (source, target, options) = match mount.split(':').collect::<Vec<_>>()[..] {
        [source, target] => (source, target, "rw"),
        [source, target, options] => (source, target, options),
        _ => return Ok(mount.to_owned()),
    };
    if source.starts_with('/') || options.split(',').any(|option| option == "external") {
        return Ok(mount.to_owned());
    }
    let prefixed = volume_name(&format!("{application}/{source}"));
    let mut engine_name = mounted_by_application(cx, scope, application, source)?;
    if engine_name.is_none() && !scope.is_cluster() {
        let listed = cx.get::<List<Volume>>("/v1/volumes")?.items;
        let is_listed = |name: &String| listed.iter().any(|volume| volume.engine_name == *name);
        engine_name = [prefixed.clone(), volume_name(source)].into_iter().find(is_listed);
    }
    Ok(match engine_name {
        Some(name) if name != prefixed => format!("{name}:{target}:{options},external"),
        _ => mount.to_owned(),
    })
}

/// Returns the engine's name of the volume that a workload of `application` mounts with `name` as
/// its source, or else as its engine name. Earlier one-off runs do not count.
fn mounted_by_application(
    cx: &mut Context,
    scope: &Scope,
    application: &str,
    name: &str,
) -> Result<Option<String>, ApiError> {
    let mut workloads = scope.list(cx)?;
    workloads.retain(|workload| workload.application == application && !workload.one_off);
    let mut by_engine_name = None;
    for manifest in workloads.iter().filter_map(manifest_of) {
        for mount in &manifest.spec.mounts {
            let engine_name = mount.volume_name(&volume_prefix(&manifest.key.application));
            if matches!(&mount.source, MountSource::Volume(source) if source == name) {
                return Ok(engine_name);
            }
            by_engine_name = by_engine_name.or(engine_name.filter(|it| it == name));
        }
    }
    Ok(by_engine_name)
}
