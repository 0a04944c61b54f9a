//! Checks that a set of changes leaves a valid desired state, whether they come from the API or
//! from a workload source.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::change::PendingChange;
use super::snapshots;
use crate::domain::dependencies::cycle;
use crate::domain::ids::{DnsLabel, Source, Uid, WorkloadKey};
use crate::domain::ports::{self, PortClaim};
use crate::domain::protocol::{Rejection, WorkloadAction};
use crate::domain::record::Desired;
use crate::domain::resources::ResourceManager;
use crate::domain::spec::ambiguity::project_conflict;
use crate::domain::spec::{Registries, WorkloadManifest};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;
use crate::limits;

/// Rejects `changes` if they exceed the node's limit on the number of workloads, publish a host
/// port twice, snapshot data that another workload writes, bypass a snapshot, or create a
/// dependency cycle.
///
/// A workload that `changes` removes does not count toward the limit. A workload whose removal was
/// requested earlier counts until it is gone, so that unfinished removals cannot pile up.
pub(crate) fn check_workloads(cx: &Cx, changes: &[PendingChange]) -> Result<(), Rejection> {
    let (mut count, mut adds) = (cx.workloads.len(), false);
    for change in changes {
        match change {
            PendingChange::Insert(_) => (count, adds) = (count + 1, true),
            PendingChange::CancelRemoval(_) => adds = true,
            PendingChange::Action(_, action) if action.is_removal() => count -= 1,
            _ => {}
        }
    }
    if adds && count > limits::MAX_WORKLOADS {
        let max = limits::MAX_WORKLOADS;
        return Err(Rejection::Conflict(format!("a node can have at most {max} workloads")));
    }
    check_ports(cx, changes)?;
    let conflict = snapshots::find_conflict(cx, changed_manifests(cx, changes));
    if let Some((_, text)) = conflict.or_else(|| snapshots::find_unprotected_takeover(cx, changes))
    {
        return Err(Rejection::Conflict(text));
    }
    find_cycle(cx, changes).map_or(Ok(()), |keys| Err(Rejection::Manifest(cycle::describe(&keys))))
}

/// A reason to reject the changes that a workload source, such as the manifests directory, makes to
/// the workloads listed in `keys`.
pub(crate) struct Problem {
    pub keys: Vec<WorkloadKey>,
    /// The manifest field that causes the problem.
    pub field: &'static str,
    pub message: String,
}

/// Returns the first dependency cycle, shortage of CPUs, or conflict of Compose projects, host
/// ports or snapshots that `changes` would cause. Ports in use by host processes are not checked:
/// the agent does not notice when such a process exits, so the change would stay rejected.
pub(crate) fn find_problem(
    cx: &Cx,
    resources: &ResourceManager,
    changes: &[PendingChange],
) -> Option<Problem> {
    let changed: BTreeMap<_, _> = changed_manifests(cx, changes).into_iter().collect();
    let unchanged = cx.workloads.active().filter(|other| !changed.contains_key(other.uid()));
    let unchanged = unchanged.map(|other| &*other.record().manifest);
    let applied = changed.values().flatten().map(|manifest| &***manifest);
    if let Some((key, message)) = project_conflict(applied, unchanged) {
        return Some(Problem { keys: vec![key.clone()], field: "name", message });
    }
    if let Some(mut keys) = find_cycle(cx, changes) {
        let message = cycle::describe(&keys);
        keys.retain(|key| changes.iter().any(|change| change.applies_manifest_for(key)));
        return Some(Problem { keys, field: "spec.dependsOn", message });
    }
    if let Some((key, message)) = ports::find_conflict(cx, &port_claims(cx, changes)) {
        return Some(Problem { keys: vec![key.clone()], field: "spec.ports", message });
    }
    if let Some((key, message)) = snapshots::find_conflict(cx, changed_manifests(cx, changes)) {
        return Some(Problem { keys: vec![key], field: "spec.volumes", message });
    }
    if let Some((key, message)) = snapshots::find_unprotected_takeover(cx, changes) {
        return Some(Problem { keys: vec![key], field: "spec.update.snapshot", message });
    }
    let mut manifests = changed_manifests(cx, changes);
    let (key, message) = resources.find_cpu_shortage(cx, &manifests).or_else(|| {
        manifests.extend(changes.iter().filter_map(|change| match change {
            PendingChange::Assign(uid, assignment, _) if assignment.pruned => Some((uid, None)),
            _ => None,
        }));
        resources.gpus.find_shortage(cx, &manifests)
    })?;
    Some(Problem { keys: vec![key.clone()], field: "spec.resources", message })
}

/// Rejects `manifests` if they would replace or join the workloads of another Compose project.
pub(super) fn check_projects(
    cx: &Cx,
    manifests: &[Arc<WorkloadManifest>],
) -> Result<(), Rejection> {
    let existing = cx.workloads.active().map(|other| &*other.record().manifest);
    let conflict = project_conflict(manifests.iter().map(|manifest| &**manifest), existing);
    conflict.map_or(Ok(()), |(_, text)| Err(Rejection::Conflict(text)))
}

/// Rejects `changes` if a workload would publish the host port of another one.
pub(super) fn check_ports(cx: &Cx, changes: &[PendingChange]) -> Result<(), Rejection> {
    let conflict = ports::find_conflict(cx, &port_claims(cx, changes));
    conflict.map_or(Ok(()), |(_, text)| Err(Rejection::Conflict(text)))
}

/// Returns the ports that each workload which `changes` creates, updates, starts or stops would
/// publish afterward.
pub(crate) fn port_claims<'a>(cx: &'a Cx, changes: &'a [PendingChange]) -> Vec<PortClaim<'a>> {
    let mut claims = Vec::new();
    // Grouping neighbors is enough, because `changes` lists each workload's changes together.
    for changes in changes.chunk_by(|a, b| a.target() == b.target()) {
        let Some(uid) = changes[0].target() else { continue };
        let existing = cx.workloads.get(uid).map(Workload::record);
        let mut manifest = existing.map(|record| &record.manifest);
        let mut should_run = existing.is_none_or(|record| record.desired == Desired::Running);
        let mut is_changed = false;
        for change in changes {
            match change {
                PendingChange::Insert(record) => manifest = Some(&record.manifest),
                PendingChange::UpdateSpec(_, new, _) => manifest = Some(new),
                PendingChange::CancelRemoval(_) | PendingChange::ResumeSchedule(_) => {
                    should_run = true
                }
                PendingChange::Action(_, WorkloadAction::Kill(_)) => continue,
                PendingChange::Action(_, action) => {
                    should_run = *action != WorkloadAction::Stop && !action.is_removal();
                }
                _ => continue,
            }
            is_changed = true;
        }
        if let Some(manifest) = manifest.filter(|_| is_changed) {
            let ports = if should_run { manifest.spec.ports.as_slice() } else { &[] };
            claims.push(PortClaim { uid, key: &manifest.key, ports });
        }
    }
    claims
}

/// Returns the manifest that each workload in `changes` would have afterward, or `None` if it is
/// removed. If a workload is listed twice, the last entry counts.
pub(crate) fn changed_manifests<'a>(
    cx: &'a Cx,
    changes: &'a [PendingChange],
) -> Vec<(&'a Uid, Option<&'a Arc<WorkloadManifest>>)> {
    let manifests = changes.iter().filter_map(|change| match change {
        PendingChange::Insert(record) => Some((&record.uid, Some(&record.manifest))),
        PendingChange::UpdateSpec(uid, manifest, _)
        | PendingChange::SetResources(uid, manifest) => Some((uid, Some(manifest))),
        PendingChange::Action(uid, action) if action.is_removal() => Some((uid, None)),
        _ => None,
    });
    let restored = cx.workloads.select(changes.iter().filter_map(|change| match change {
        PendingChange::CancelRemoval(uid) => Some(uid),
        _ => None,
    }));
    let restored = restored.map(|workload| (workload.uid(), Some(&workload.record().manifest)));
    restored.chain(manifests).collect()
}

/// Returns the workloads of a dependency cycle that would exist after `changes`, if there is
/// one.
pub(crate) fn find_cycle(cx: &Cx, changes: &[PendingChange]) -> Option<Vec<WorkloadKey>> {
    let mut new: BTreeMap<&WorkloadKey, Option<&WorkloadManifest>> = BTreeMap::new();
    for change in changes {
        let manifest_of =
            |uid: &Uid| cx.workloads.get(uid).map(|workload| &*workload.record().manifest);
        match change {
            PendingChange::Insert(record) => {
                new.insert(&record.manifest.key, Some(&record.manifest));
            }
            PendingChange::UpdateSpec(_, manifest, _) => {
                new.insert(&manifest.key, Some(manifest));
            }
            PendingChange::CancelRemoval(uid) => {
                if let Some(manifest) = manifest_of(uid) {
                    new.entry(&manifest.key).or_insert(Some(manifest));
                }
            }
            PendingChange::Action(
                uid,
                WorkloadAction::Remove | WorkloadAction::RemoveWithVolumes { force: false },
            ) => {
                if let Some(manifest) = manifest_of(uid) {
                    new.entry(&manifest.key).or_insert(None);
                }
            }
            _ => {}
        }
    }
    let depends_on = |key: &WorkloadKey| {
        let current = || cx.workloads.by_key(key).map(|workload| &*workload.record().manifest);
        Some(&new.get(key).copied().unwrap_or_else(current)?.spec.depends_on)
    };
    cycle::find(new.keys().copied(), depends_on)
}

/// Returns the workload named `key`, managed by `source`, whose removal is still blocked by
/// workloads that depend on it. Such a removal can still be canceled.
pub(crate) fn find_blocked_removal<'a>(
    cx: &'a Cx,
    key: &WorkloadKey,
    source: Source,
) -> Option<&'a Workload> {
    cx.workloads.being_removed(key).find(|workload| {
        let is_blocked = !workload.dependencies().blocking_dependents.is_empty();
        is_blocked && !workload.record().removal_unblocked && workload.record().source == source
    })
}

/// Returns the change that replaces the configured image registries with `all`, or `None` if they
/// are equal. Fails if `all` has too many registries, or two for the same host.
pub(crate) fn plan_registry_change(
    registries: &Registries,
    all: Registries,
) -> Result<Option<PendingChange>, Rejection> {
    if all.len() > limits::MAX_REGISTRIES {
        let text = format!("a node can have at most {} registries", limits::MAX_REGISTRIES);
        return Err(Rejection::Conflict(text));
    }
    let mut names: BTreeMap<&str, &DnsLabel> = BTreeMap::new();
    for registry in all.values() {
        let Some(host) = registry.default_for_host() else { continue };
        if let Some(other) = names.insert(host, &registry.name) {
            let (first, second) = (other.as_str(), registry.name.as_str());
            return Err(Rejection::Conflict(format!(
                "{host} would be configured twice, by registries {first} and {second}; remove \
                 one with `bargee registry rm {first}`"
            )));
        }
    }

    Ok((all != *registries).then(|| PendingChange::Registries(Arc::new(all))))
}
