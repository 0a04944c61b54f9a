//! Applies `onUpdate` across nodes. The leader keeps a dependency's old manifest assigned, stops
//! its dependents in reverse dependency order, and then assigns the new manifest.

use std::collections::{BTreeMap, BTreeSet};

use super::{Hold, Holds};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::view::{ClusterView, PlacedInstance};
use crate::domain::coordinator::{rollout, scheduler};
use crate::domain::ids::WorkloadKey;
use crate::domain::spec::hash::needs_new_container;
use crate::domain::spec::{OnUpdate, RestartPolicy};

/// Records in `hold` the nodes on which the update of `workload` must be delayed, and the
/// dependents that must stop first. `holds` must already cover the workload's dependencies.
pub(super) fn hold_update(
    view: &ClusterView,
    holds: &Holds,
    workload: &ParsedWorkload,
    hold: &mut Hold,
) {
    let key = &workload.manifest.key;
    let mut dependencies = workload.manifest.spec.depends_on.keys().filter_map(|it| holds.get(it));
    // The `onUpdate` of remote dependents is `ignore` for a workload with a selector. With an update
    // window it is too, because they would stay stopped until the window opens.
    let ignores_dependents =
        scheduler::has_selector(workload) || workload.manifest.spec.update.window.is_some();
    if ignores_dependents && dependencies.all(|hold| hold.update.is_empty()) {
        return;
    }
    for placed in view.instances_of(key) {
        let mut waits_for = holds.held_dependencies(workload, placed.node_name);
        let is_ignored = waits_for.is_empty() && ignores_dependents;
        if is_ignored
            || scheduler::excludes(workload, placed.node_name, placed.node)
            || !replaces_container(view, workload, placed)
        {
            continue;
        }
        if waits_for.is_empty() && placed.may_be_active() {
            waits_for = stop_dependents(view, placed, hold);
        }
        if !waits_for.is_empty() {
            hold.update.insert(placed.node_name.clone(), waits_for);
        }
    }
}

/// Returns true if an instance is due to be updated to the workload's latest manifest, and that
/// requires recreating the container.
fn replaces_container(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    let (Some(old), new) = (placed.assignment(), &workload.manifest) else { return false };
    let has_new_image =
        workload.stored.digest().is_some_and(|new| old.digest.as_ref() != Some(new));
    // Only the node can hash the contents of secret files, so their paths are compared instead.
    !old.matches(&workload.stored)
        && !view.is_restored()
        && rollout::is_released(view, workload, placed)
        && !rollout::is_reverted(view, placed)
        && (has_new_image
            || view.manifest_of(old).is_some_and(|old| {
                needs_new_container(&old, new)
                    || old.spec.secret_files().ne(new.spec.secret_files())
            }))
}

/// Records the dependents that must stop now for the update of `updated`. Returns the workloads
/// that the update still waits for.
fn stop_dependents(
    view: &ClusterView,
    updated: PlacedInstance,
    hold: &mut Hold,
) -> BTreeSet<WorkloadKey> {
    let key = updated.instance.workload();
    let affected = find_affected(view, key);
    let instances = || affected.values().flatten();
    // The node applies `onUpdate` by itself if all affected dependents run on that node.
    if instances().all(|other| other.placed.node_name == updated.node_name) {
        return BTreeSet::new();
    }
    let workloads = |filter: fn(&Affected) -> bool| -> BTreeSet<WorkloadKey> {
        let matching = affected.iter().filter(|(_, instances)| instances.iter().any(filter));
        matching.map(|(key, _)| (*key).clone()).collect()
    };
    // While the update waits for a dependent to exit by itself, which can take any length of time,
    // keep the other dependents running.
    let awaited = workloads(|other| other.is_active && !other.may_stop);
    if !awaited.is_empty() {
        return awaited;
    }
    if !updated.node.is_reachable() {
        return workloads(|_| true);
    }
    let active = workloads(|other| other.is_active);
    for (dependent, instances) in &affected {
        let mut outer = view.dependents_of(dependent);
        let is_needed = outer.any(|(outer, _)| active.contains(&outer.manifest.key));
        for other in instances.iter().filter(|other| other.was_told_to_stop || !is_needed) {
            let ids = hold.stopped_dependents.entry(other.placed.node_name.clone()).or_default();
            ids.insert(other.placed.id.clone());
        }
    }
    active
}

/// An instance that must not be running during the update of a direct or indirect dependency.
struct Affected<'a> {
    placed: PlacedInstance<'a>,
    /// False if the update must wait until the instance exits by itself.
    may_stop: bool,
    was_told_to_stop: bool,
    is_active: bool,
}

/// Finds the instances on reachable nodes that the update of `updated` affects, by workload.
fn find_affected<'a>(
    view: &'a ClusterView,
    updated: &'a WorkloadKey,
) -> BTreeMap<&'a WorkloadKey, Vec<Affected<'a>>> {
    let mut found: BTreeMap<_, Vec<Affected>> = BTreeMap::new();
    let (mut stack, mut followed) = (vec![updated], BTreeSet::from([updated]));
    while let Some(key) = stack.pop() {
        for (dependent, edge) in view.dependents_of(key) {
            let key = &dependent.manifest.key;
            // If a workload has several paths to the updated one, `onUpdate: wait` on any path
            // takes precedence.
            let must_wait = found.get(key).is_some_and(|all| all.iter().any(|one| !one.may_stop));
            if must_wait || edge.on_update == OnUpdate::Ignore {
                continue;
            }
            let instances: Vec<Affected> = view
                .instances_of(key)
                .filter_map(|placed| assess(view, updated, dependent, edge.on_update, placed))
                .collect();
            if instances.is_empty() {
                continue;
            }
            let is_stopped = instances.iter().all(|instance| instance.may_stop);
            if is_stopped && !scheduler::has_selector(dependent) && followed.insert(key) {
                stack.push(key);
            }
            found.insert(key, instances);
        }
    }
    found
}

/// Returns how the update of `updated` affects one instance of `dependent`, if it does.
fn assess<'a>(
    view: &ClusterView,
    updated: &WorkloadKey,
    dependent: &ParsedWorkload,
    on_update: OnUpdate,
    placed: PlacedInstance<'a>,
) -> Option<Affected<'a>> {
    let assignment = placed.assignment().filter(|_| placed.node.is_reachable())?;
    let was_told_to_stop = assignment.stopped_for.contains(updated);
    if !was_told_to_stop && !placed.may_be_active() {
        return None;
    }
    let is_job = dependent.manifest.spec.restart.policy == RestartPolicy::Never;
    // An instance with an update of its own must stop anyway. Waiting for its exit would deadlock,
    // because its old version keeps running until the dependency is updated.
    let may_stop = was_told_to_stop
        || on_update == OnUpdate::Restart && !is_job
        || placed.trusted_status().is_some_and(|status| status.updating)
        || replaces_container(view, dependent, placed);
    let is_overridden =
        was_told_to_stop && placed.trusted_status().is_some_and(|status| status.started_locally);
    let is_active = placed.may_be_active() && !is_overridden || !placed.node.is_up_to_date();
    Some(Affected { placed, may_stop, was_told_to_stop, is_active })
}
