//! Copies the registries in a node's assignments to the node's own set of registries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::domain::admission::{PendingChange, changed_manifests};
use crate::domain::cluster::assignment::AssignmentSnapshot;
use crate::domain::ids::Source;
use crate::domain::spec::image_ref::host_of;
use crate::domain::spec::{Registries, Registry};
use crate::domain::state::Cx;
use crate::limits;

/// Returns the change that adds and removes cluster-defined registries, so that the node has only
/// those that its cluster workloads pull from after `changes`. A non-cluster registry that has the
/// same name or host takes precedence.
pub(super) fn plan(
    cx: &Cx,
    current: &Registries,
    snapshot: &AssignmentSnapshot,
    changes: &[PendingChange],
) -> Option<PendingChange> {
    let workloads = cx.workloads.active().filter(|workload| workload.is_from_cluster());
    let mut manifests: BTreeMap<_, _> =
        workloads.map(|workload| (workload.uid(), Some(&workload.record().manifest))).collect();
    manifests.extend(changed_manifests(cx, changes));
    let used: BTreeSet<&str> =
        manifests.values().flatten().map(|manifest| host_of(&manifest.spec.image)).collect();

    let assignments = || snapshot.assignments.values();
    let assigned = assignments().filter_map(|assignment| assignment.stored.registry.as_ref());
    // Keep the registry of a host that no assignment mentions: a workload that is unassigned, or
    // whose update was rejected, may still pull from it.
    let parsed = assignments().filter_map(|assignment| assignment.manifest.as_ref().ok());
    let mentioned: BTreeSet<&str> = parsed.map(|manifest| host_of(&manifest.spec.image)).collect();
    let kept = current.values().filter(|registry| {
        registry.source == Source::Cluster && !mentioned.contains(registry.host.as_str())
    });

    let mut all = current.clone();
    all.retain(|_, registry| registry.source != Source::Cluster);
    for registry in assigned.map(Registry::from).chain(kept.cloned()) {
        let is_taken = all.values().any(|other| other.conflicts_with(&registry));
        if used.contains(registry.host.as_str()) && !is_taken && all.len() < limits::MAX_REGISTRIES
        {
            all.insert(registry.name.clone(), registry);
        }
    }
    change_to(current, all)
}

/// Returns the change that turns the cluster's registries into local ones, if there are any.
pub(super) fn make_local(current: &Registries) -> Option<PendingChange> {
    let mut all = current.clone();
    for registry in all.values_mut().filter(|registry| registry.source == Source::Cluster) {
        registry.source = Source::Local;
    }
    change_to(current, all)
}

fn change_to(current: &Registries, all: Registries) -> Option<PendingChange> {
    (all != *current).then(|| PendingChange::Registries(Arc::new(all)))
}
