//! Handlers that apply manifests to a cluster, and list its registries.

use super::select::{find_instances, find_workload};
use super::workloads::revision;
use crate::api::backend::role::Role;
use crate::api::backend::{ApplyOptions, Changes, ManifestFile};
use crate::api::convert::cluster::instance::{describe, placement_change};
use crate::api::convert::deploy::{changed_fields, changes_to_wire};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::handlers::deploy::{parse_patch, patched_file};
use crate::api::http::response::Reply;
use crate::api::route::coordinator::Target;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::desired::{
    ClusterDocuments, OneOff, Placement, WorkloadDocument, WorkloadPolicy,
};
use crate::domain::coordinator::admission::{
    ClusterApply, ClusterRequest, ClusterResponse, RunRequest,
};
use crate::domain::coordinator::secrets;
use crate::domain::coordinator::tags::{ResolvedTags, redirects_secret};
use crate::domain::ids::{Source, Uid};
use crate::domain::record::OneOffRun;
use crate::domain::spec::RegistryKind;
use crate::manifest;
use crate::os::random;

/// Applies the manifests in `files` atomically. `placement` is the default for workloads without
/// `spec.placement`, and `rollout` overrides the options of `spec.rollout`.
pub fn apply(
    coordinator: &Coordinator,
    caller: Role,
    files: Vec<ManifestFile>,
    options: ApplyOptions,
    placement: Option<Placement>,
    allow_removal: bool,
    rollout: &serde_json::Map<String, serde_json::Value>,
) -> ApiResult<Reply> {
    let ApplyOptions { dry_run, prune, keep, start, .. } = options;
    let mut documents = parse(files, None)?;
    let warning = placement.and_then(|placement| set_default_placement(&mut documents, &placement));
    check_permission(coordinator, caller, &documents)?;
    for WorkloadDocument { policy, .. } in &mut documents.workloads {
        policy.rollout =
            manifest::override_rollout(&policy.rollout, rollout).map_err(ApiError::invalid)?;
    }
    let compared = match dry_run {
        true => coordinator.read(|view| secrets::preview(view, &documents))?,
        false => Vec::new(),
    };
    // A dry run leaves no Registry behind, so the audit log would not show where a secret went.
    let tags = match dry_run && coordinator.read(|view| redirects_secret(view, &documents))? {
        true => ResolvedTags::default(),
        false => coordinator.resolve_tags(&documents)?,
    };
    let request =
        ClusterApply { documents, tags: tags.clone(), dry_run, prune, keep, start, allow_removal };
    let mut response = execute(coordinator, ClusterRequest::Apply(request))?;
    response.warnings.extend(warning);
    for item in &mut response.items {
        if matches!(item.change, wire::Change::Unchanged | wire::Change::Started) {
            item.failed_update = failed_update(coordinator, &item.key);
        } else if let Some(new) = compared.iter().find(|it| it.manifest.key.to_string() == item.key)
            && let Ok(Ok(old)) = coordinator.read(|view| find_workload(view, &item.key).cloned())
        {
            item.fields = changed_fields(&old.manifest, &new.manifest);
            item.fields
                .extend(placement_change(old.stored.placement.as_ref(), new.placement.as_ref()));
            if item.change == wire::Change::Replaced
                && old.manifest.spec.image == new.manifest.spec.image
                && let Some(Ok(tagged)) = tags.get(&new.manifest)
                && old.stored.digest() != Some(&tagged.digest)
            {
                item.fields.push(wire::FieldChange {
                    path: "imageDigest".to_owned(),
                    old: old.stored.digest().map(ToString::to_string).into(),
                    new: tagged.digest.to_string().into(),
                    new_container: true,
                });
            }
        }
    }
    Ok(Reply::ok(&response))
}

/// Gives `default` to the workloads that have no placement. Returns a warning if all have another
/// one, because the user may expect it to limit the deploy.
fn set_default_placement(documents: &mut ClusterDocuments, default: &Placement) -> Option<String> {
    let mut is_used = documents.workloads.is_empty();
    for document in &mut documents.workloads {
        is_used |= document.placement.get_or_insert_with(|| default.clone()) == default;
    }
    (!is_used).then(|| {
        format!("{} is ignored, because each workload has its own placement", describe(default))
    })
}

/// Fails if `documents` need the admin role and `caller` lacks it.
fn check_permission(
    coordinator: &Coordinator,
    caller: Role,
    documents: &ClusterDocuments,
) -> ApiResult<()> {
    let forbidden = |text: String| Err(ApiError::new(Code::Forbidden, text));
    if caller == Role::Admin {
        return Ok(());
    }
    if !documents.nodes.is_empty() {
        return forbidden(
            "only an admin may change nodes; remove the `kind: Node` documents".into(),
        );
    }
    let stored = coordinator.read(|view| view.registries().clone())?;
    for registry in &documents.registries {
        let (name, old) = (&registry.name, stored.values().find(|it| it.host == registry.host));
        if let Some(field) = registry.new_privileged_field(old) {
            return forbidden(format!(
                "registry {name}: only an admin may set or change {field}; remove the field, or \
                 ask an admin to deploy the Registry"
            ));
        }
    }
    Ok(())
}

/// Returns the details of the failure if any instance of the cluster workload `key` failed to
/// update to the current generation. Uses the first such instance.
fn failed_update(coordinator: &Coordinator, key: &str) -> Option<wire::FailedUpdate> {
    let target = Target { name: key.to_owned(), node: None };
    let found = coordinator.read(|view| find_instances(view, &target, Role::Admin)).ok()?.ok()?;
    let mut instances = found.items.into_iter();
    instances
        .find(|instance| {
            matches!(
                instance.rollout.phase,
                wire::RolloutPhase::RolledBack | wire::RolloutPhase::Failed
            )
        })?
        .failed_update
}

/// Changes the resource limits of all instances of a workload. See the local `set_resources`.
pub fn set_resources(coordinator: &Coordinator, name: &str, body: &[u8]) -> ApiResult<Reply> {
    let patch = parse_patch(body)?;
    let current = coordinator.read(|view| find_workload(view, name).cloned())??;
    let file = patched_file(&current.manifest, patch)?;
    let manifest = Box::new(only_workload(parse(vec![file], None)?)?.manifest);
    let generation = current.stored.generation;
    commit(coordinator, ClusterRequest::SetResources { generation, manifest })
}

/// Creates a job for `bargee run`. Without a placement it runs on any node that fits.
pub fn run(
    coordinator: &Coordinator,
    files: Vec<ManifestFile>,
    one_off: OneOffRun,
    id: Option<u128>,
    placement: Option<Placement>,
) -> ApiResult<Reply> {
    let WorkloadDocument { manifest, placement, policy } =
        only_workload(parse(files, placement.as_ref())?)?;
    if policy != WorkloadPolicy::default()
        || placement.as_ref().and_then(Placement::replicas).is_some()
    {
        let text = "a one-off run has one instance and is never updated; remove spec.rollout, and \
                    replicas and stopAfterDisconnect from spec.placement";
        return Err(ApiError::new(Code::InvalidManifest, text));
    }
    let any_node = Placement::Selector { labels: Default::default(), pool: None, replicas: None };
    let mut bytes = id.unwrap_or_default().to_be_bytes();
    if id.is_none() {
        random::fill(&mut bytes).map_err(|error| {
            ApiError::unavailable(format!("failed to generate a workload UID: {error}"))
        })?;
    }
    let request = RunRequest {
        manifest,
        placement: placement.unwrap_or(any_node),
        uid: Uid::from_random(bytes),
        one_off: OneOff {
            timeout: one_off.timeout,
            auto_remove: one_off.auto_remove,
            abandoned: false,
        },
    };
    commit(coordinator, ClusterRequest::Run(Box::new(request)))
}

pub fn list_registries(coordinator: &Coordinator) -> ApiResult<Reply> {
    let registries = coordinator.read(|view| view.registries().clone())?;
    Ok(Reply::list(registries.into_values().map(|registry| wire::Registry {
        name: registry.name.to_string(),
        kind: RegistryKind::Oci.as_str().to_owned(),
        host: registry.host,
        source: Source::Cluster.as_str().to_owned(),
        last_pull: String::new(),
        since: 0,
    })))
}

fn parse(files: Vec<ManifestFile>, placement: Option<&Placement>) -> ApiResult<ClusterDocuments> {
    let files: Vec<_> = files.into_iter().map(|file| (file.name, file.text)).collect();
    let documents = manifest::parse_for_cluster(&files, placement);
    documents.map_err(|problems| ApiError::invalid_manifests(&problems))
}

fn only_workload(documents: ClusterDocuments) -> ApiResult<WorkloadDocument> {
    let ClusterDocuments { workloads, registries, nodes, secrets } = documents;
    match <[_; 1]>::try_from(workloads) {
        Ok([workload]) if registries.is_empty() && nodes.is_empty() && secrets.is_empty() => {
            Ok(workload)
        }
        _ => {
            let text = "a one-off run takes exactly one workload and no other documents";
            Err(ApiError::new(Code::InvalidManifest, text))
        }
    }
}

fn commit(coordinator: &Coordinator, request: ClusterRequest) -> ApiResult<Reply> {
    Ok(Reply::ok(&execute(coordinator, request)?))
}

/// Commits a request that changes manifests, and returns the changes.
pub fn execute(coordinator: &Coordinator, request: ClusterRequest) -> ApiResult<wire::Applied> {
    let ClusterResponse { workloads, registries, secrets, nodes, instances, warnings, .. } =
        coordinator.execute(request)?;
    let revision = coordinator.read(revision).unwrap_or_default();
    let nodes = nodes.iter().map(|node| wire::AppliedRegistry {
        name: node.name.to_string(),
        change: node.change.into(),
    });
    let secrets = secrets.iter().map(|(key, change)| wire::AppliedRegistry {
        name: key.to_string(),
        change: (*change).into(),
    });
    let (items, manifests, found) = Default::default();
    let applied = changes_to_wire(&Changes {
        workloads,
        registries,
        items,
        secrets: Vec::new(),
        revision,
        manifests,
        found,
    });
    let instances = instances.into_iter().map(Into::into).collect();
    Ok(wire::Applied {
        nodes: nodes.collect(),
        secrets: secrets.collect(),
        instances,
        warnings,
        ..applied
    })
}
