//! Converts the result of applying manifests to its JSON form.

use std::collections::BTreeSet;

use crate::api::backend::role::Role;
use crate::api::backend::{Changes, StatusReader};
use crate::api::convert::node::total_usage;
use crate::api::convert::workload::failed_update;
use crate::api::wire;
use crate::domain::dependencies::warnings::missing_health_checks;
use crate::domain::ids::{EngineKind, WorkloadKey};
use crate::domain::protocol::{Applied, Change, Found};
use crate::domain::record::Desired;
use crate::domain::spec::ambiguity::host_name_warnings;
use crate::domain::spec::{ItemKind, WorkloadManifest, engine_support, image_ref};
use crate::domain::status::{Blocker, WorkloadStatus};
use crate::manifest::diff::{self, FieldChange};

/// Converts the result of applying manifests, or of a dry run, to its JSON form.
pub fn applied(backend: &dyn StatusReader, changes: &Changes) -> wire::Applied {
    let mut warnings: Vec<_> =
        memory_overcommit_warning(backend, &changes.workloads).into_iter().collect();
    warnings.extend(network_isolation_warning(backend, &changes.workloads));
    warnings.extend(health_check_warnings(backend, changes));
    warnings.extend(ambiguous_name_warnings(backend, changes));
    let engine = backend.status().engine_kind;
    for manifest in &changes.manifests {
        let ignored =
            engine.into_iter().flat_map(|it| engine_support::warnings(&manifest.spec, it));
        warnings.extend(ignored.map(|warning| format!("{}: {warning}", manifest.key)));
        let missing = manifest.missing_secret().map(Blocker::Secret);
        warnings.extend(missing.map(|blocker| format!("{}: {blocker}", manifest.key)));
    }
    let mut converted = wire::Applied { warnings, ..changes_to_wire(changes) };
    for (item, applied) in converted.items.iter_mut().zip(&changes.workloads) {
        if let Some(path) = changes.found.replaced_paths.get(&applied.uid)
            && matches!(applied.change, Change::Restarted | Change::UpdatedInPlace)
        {
            let key = &applied.key;
            let text = format!("{key}: {path} was replaced on the host, which takes a restart");
            converted.warnings.push(text);
        }
        if applied.change == Change::Unchanged {
            let status = backend.workload(&applied.uid);
            item.failed_update = status.and_then(|status| failed_update(&status, Role::Admin));
        }
    }
    converted
}

/// Returns a warning for each applied workload that waits for a dependency to become `healthy`, if
/// that dependency may have no health check.
fn health_check_warnings(backend: &dyn StatusReader, changes: &Changes) -> Vec<String> {
    let workloads = backend.workloads();
    let find = |key: &WorkloadKey| {
        let mut active = workloads.iter().filter(|status| status.desired != Desired::Deleted);
        active.find(|status| status.manifest.key == *key)
    };
    let image_has_check = |manifest: &WorkloadManifest| {
        find(&manifest.key).is_some_and(|status| {
            let running_image = status.container.image.as_ref();
            let running_image = running_image.unwrap_or(&status.manifest.spec.image);
            let has_same_check = status.manifest.spec.health_check == manifest.spec.health_check;
            status.health.is_some() && has_same_check && *running_image == manifest.spec.image
        })
    };
    let applied: Vec<_> = changes.manifests.iter().map(|manifest| &**manifest).collect();
    missing_health_checks(
        &applied,
        |key| find(key).map(|status| &*status.manifest),
        image_has_check,
    )
}

/// Returns a warning for each host name that an applied application shares with another one.
fn ambiguous_name_warnings(backend: &dyn StatusReader, changes: &Changes) -> Vec<String> {
    let workloads = backend.workloads();
    let active = workloads.iter().filter(|status| status.desired != Desired::Deleted);
    let applied: Vec<_> = changes.manifests.iter().map(|manifest| &**manifest).collect();
    host_name_warnings(&applied, active.map(|status| &*status.manifest))
}

/// Returns the fields that differ between two manifests of a workload, in their JSON form.
pub fn changed_fields(old: &WorkloadManifest, new: &WorkloadManifest) -> Vec<wire::FieldChange> {
    let convert = |FieldChange { path, old, new, new_container }| wire::FieldChange {
        path,
        old,
        new,
        new_container,
    };
    diff::changed_fields(old, new).into_iter().map(convert).collect()
}

/// Returns the differences between a workload's container and the manifest `new` that do not show
/// in the stored manifest, and so are not among the `listed` ones.
pub fn outdated_fields(
    status: &WorkloadStatus,
    new: &WorkloadManifest,
    found: &Found,
    listed: &[wire::FieldChange],
) -> Vec<wire::FieldChange> {
    let change = |path, old: Option<&String>, new: Option<&String>| wire::FieldChange {
        path,
        old: old.cloned().into(),
        new: new.cloned().into(),
        new_container: true,
    };
    let mut changes = Vec::new();
    let running = Some(&status.container.image_id).filter(|id| !id.is_empty());
    if let Some(tagged) = found.image_ids.get(&new.spec.image)
        && running.is_some_and(|running| running != tagged)
        && image_ref::is_same(&status.manifest.spec.image, &new.spec.image)
    {
        changes.push(change("imageId".to_owned(), running, Some(tagged)));
    }
    if let Some(old) = found.outdated_labels.get(&status.uid) {
        let names: BTreeSet<_> =
            old.iter().chain(new.labels.iter()).map(|(name, _)| name).collect();
        let labels = names.into_iter().map(|name| {
            change(format!("metadata.labels.{name}"), old.get(name), new.labels.get(name))
        });
        changes.extend(labels.filter(|label| label.old != label.new));
    }
    changes.retain(|change| listed.iter().all(|other| other.path != change.path));
    changes
}

/// Converts the changes to workloads, registries, models and knowledge bases to their JSON form.
pub fn changes_to_wire(changes: &Changes) -> wire::Applied {
    let &Changes { ref workloads, ref registries, items: ref catalog, revision, .. } = changes;
    let items = workloads.iter().map(|applied| wire::AppliedWorkload {
        key: applied.key.to_string(),
        uid: applied.uid.as_str().to_owned(),
        generation: applied.generation,
        change: applied.change.into(),
        ..wire::AppliedWorkload::default()
    });
    let registries = registries.iter().map(|applied| wire::AppliedRegistry {
        name: applied.name.as_str().to_owned(),
        change: applied.change.into(),
    });
    let [models, knowledge] = [ItemKind::Model, ItemKind::Knowledge].map(|kind| {
        let of_kind = catalog.iter().filter(|applied| applied.key.kind == kind);
        let converted = of_kind.map(|applied| wire::AppliedRegistry {
            name: applied.key.name.to_string(),
            change: applied.change.into(),
        });
        converted.collect()
    });
    let (items, registries) = (items.collect(), registries.collect());
    let secrets = changes.secrets.iter().map(|(key, change)| wire::AppliedRegistry {
        name: key.to_string(),
        change: (*change).into(),
    });
    let (nodes, secrets, warnings) = (Vec::new(), secrets.collect(), Vec::new());
    wire::Applied {
        revision,
        items,
        registries,
        models,
        knowledge,
        nodes,
        secrets,
        instances: Vec::new(),
        warnings,
    }
}

/// Returns a warning if an applied workload names a network but the engine is containerd, where
/// networks do not isolate.
fn network_isolation_warning(backend: &dyn StatusReader, applied: &[Applied]) -> Option<String> {
    backend.status().engine_kind.filter(|kind| *kind == EngineKind::Containerd)?;
    let mut workloads = applied.iter().filter_map(|applied| backend.workload(&applied.uid));
    workloads.find(|status| {
        let mut networks = status.manifest.spec.network.attachments();
        networks.any(|(key, network)| !network.is_application_network(key))
    })?;
    let text = "on containerd, networks decide which names resolve, but every container can reach \
                every other one by its address";
    Some(text.to_owned())
}

/// Returns a warning if the applied workloads have a memory limit and all limits together exceed
/// the device's memory. Limits are not reservations, so this never causes a rejection.
pub fn memory_overcommit_warning(
    backend: &dyn StatusReader,
    applied: &[Applied],
) -> Option<String> {
    let mut workloads = applied.iter().filter_map(|applied| backend.workload(&applied.uid));
    workloads.find(|status| status.manifest.spec.resources.memory_bytes.is_some())?;
    let (sum, available) =
        (total_usage(&backend.workloads()).memory, backend.identity().capacity.memory_bytes);
    (sum > available).then(|| {
        let [sum, available] = [sum, available].map(|bytes| bytes.div_ceil(1 << 20));
        format!(
            "memory limits of all workloads total {sum}Mi, but this device has {available}Mi \
             available; if they use that much, the kernel will kill one of them"
        )
    })
}
