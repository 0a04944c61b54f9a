//! The checks that `bargee deploy` makes before and after it applies a Compose project, and that
//! `bargee delete` makes before it removes one.
//!
//! A check is skipped if its request fails, because a deploy must work while the container engine
//! is unreachable. Nothing is pruned without the list of workloads, though.

use std::collections::BTreeSet;

use super::context::Context;
use super::error::{CliError, Exit, Result};
use super::input::Manifests;
use super::project::Membership;
use super::scope::Scope;
use super::volumes;
use crate::api::http::query::encode;
use crate::api::wire::{Applied, DesiredState, List, Volume, Workload};
use crate::compose::Project;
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

/// Warns about the workloads of the project's application that the option `flag` would remove.
pub(crate) fn warn_about_orphans(
    cx: &mut Context,
    scope: &Scope,
    project: &Project,
    applied: &Applied,
    flag: &str,
) {
    let mut workloads = scope.list(cx).unwrap_or_default();
    workloads.retain(|workload| {
        let membership = Membership::of(workload, &project.services, scope);
        matches!(membership, Membership::Selected | Membership::Orphan)
            && applied.items.iter().all(|item| item.key != workload.key())
    });
    report_orphans(cx, workloads.iter(), flag);
}

/// Warns about the `orphans` that stay unless the option `flag` is given.
pub(crate) fn report_orphans<'a>(
    cx: &mut Context,
    orphans: impl Iterator<Item = &'a Workload>,
    flag: &str,
) {
    let orphans = orphans.filter(|it| !it.one_off && it.desired_state != DesiredState::Deleted);
    let orphans: BTreeSet<String> = orphans.map(Workload::key).collect();
    if !orphans.is_empty() {
        cx.io.warn(&format!(
            "found workloads that are not in the Compose files: {}; add {flag} to remove them",
            Vec::from_iter(orphans).join(", ")
        ));
    }
}

/// The workloads outside its manifests that a deploy removes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prune {
    Nothing,
    /// The replicas that the deployed services no longer have.
    Replicas,
    /// All, except for the services of the Compose project that are not being deployed.
    Orphans,
}

/// Returns the query parameters that make an apply of `manifests` remove what `prune` says.
pub(crate) fn prune_query(
    cx: &mut Context,
    scope: &Scope,
    manifests: &Manifests,
    prune: Prune,
) -> Result<String> {
    let Some(project) = manifests.project().filter(|_| prune != Prune::Nothing) else {
        return Ok(format!("prune={}", prune == Prune::Orphans));
    };
    let (mut keep, mut has_surplus) = (BTreeSet::new(), false);
    let has_native_files = manifests.texts().count() > 1;
    for workload in scope.list(cx).map_err(|error| scope.error(error))? {
        let is_kept = match Membership::of(&workload, &project.services, scope) {
            Membership::Selected => {
                has_surplus |= !project.workloads.contains(&workload.key());
                false
            }
            Membership::Unselected => true,
            Membership::Orphan => prune == Prune::Replicas,
            Membership::Foreign => prune == Prune::Replicas && has_native_files,
        };
        keep.extend(is_kept.then(|| workload.key()));
    }
    Ok(match Vec::from_iter(keep).join(",") {
        _ if prune == Prune::Replicas && !has_surplus => "prune=false".to_owned(),
        keep if keep.is_empty() => "prune=true".to_owned(),
        keep => format!("prune=true&keep={}", encode(&keep)),
    })
}
