//! The checks that `bargee deploy` makes before and after it applies a Compose project, and that
//! `bargee delete` makes before it removes one.
//!
//! A check is skipped if its request fails, because a deploy must work while the container engine
//! is unreachable.

use std::collections::BTreeSet;

use super::context::Context;
use super::error::{CliError, Exit, Result};
use super::scope::Scope;
use super::volumes;
use crate::api::http::query::encode;
use crate::api::wire::{Applied, DesiredState, List, Volume, Workload};
use crate::compose::Project;
use crate::domain::ids::Source;
use crate::domain::spec::ambiguity::project_conflict_message;
use crate::manifest;

/// Fails if a container that bargee does not manage uses a volume of a new workload. The project is
/// then probably still up under Docker Compose, and a second database would corrupt the data.
pub(crate) fn reject_volumes_in_use(cx: &mut Context, project: &Project) -> Result {
    let files = [(String::new(), project.manifests.clone())];
    let mut new = manifest::parse(&files, None).map(|all| all.workloads).unwrap_or_default();
    if volumes::owned_by(&new).is_empty() {
        return Ok(());
    }
    let Ok(existing) = Scope::default().list(cx) else { return Ok(()) };
    new.retain(|manifest| existing.iter().all(|it| it.key() != manifest.key.to_string()));
    for name in volumes::owned_by(&new) {
        let path = format!("/v1/volumes?engineName={}", encode(&name));
        let Ok(found) = cx.get::<List<Volume>>(&path) else { break };
        if let Some(container) = found.items.iter().find_map(|it| it.unmanaged_containers.first()) {
            let message = format!(
                "failed to deploy {}: volume {name} is in use by container {container}, which \
                 bargee does not manage",
                project.application
            );
            return Err(CliError::new(Exit::Conflict, message).with_hint(
                "run `docker compose down` first, without --volumes; to share the volume on \
                 purpose, declare it with `external: true`",
            ));
        }
    }
    Ok(())
}

/// Fails if one of `workloads` belongs to a Compose project other than `project`.
pub(crate) fn reject_other_project<'a>(
    project: &str,
    workloads: impl Iterator<Item = &'a Workload>,
) -> Result {
    for manifest in workloads.filter_map(volumes::manifest_of) {
        if let Some(owner) = manifest.compose_project().filter(|owner| *owner != project) {
            let message = project_conflict_message(&manifest.key, owner, project);
            return Err(CliError::new(Exit::Conflict, message));
        }
    }
    Ok(())
}

/// Warns about the workloads of the project's application that `deploy --prune` would remove.
pub(crate) fn warn_about_orphans(
    cx: &mut Context,
    scope: &Scope,
    project: &Project,
    applied: &Applied,
) {
    let mut workloads = scope.list(cx).unwrap_or_default();
    workloads.retain(|workload| {
        workload.application == project.application
            && (scope.is_cluster() || workload.source == Source::Local.as_str())
            && !workload.one_off
            && workload.desired_state != DesiredState::Deleted
            && applied.items.iter().all(|item| item.key != workload.key())
    });
    let orphans: BTreeSet<String> = workloads.iter().map(Workload::key).collect();
    if !orphans.is_empty() {
        cx.io.warn(&format!(
            "found workloads that are not in the Compose files or their active profiles: {}; \
             deploy with --prune to remove them",
            Vec::from_iter(orphans).join(", ")
        ));
    }
}
