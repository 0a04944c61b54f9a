//! Counts the instances that a request adds and removes, and refuses to remove many of them unless
//! the request allows it. The counts come from the proposed objects, so they cover every way to
//! change a placement or a node.

use std::collections::{BTreeMap, BTreeSet};

use super::{InstanceCounts, Proposal};
use crate::domain::cluster::desired::{ClusterWorkload, NodeSettings, Placement};
use crate::domain::cluster::keys::ObjectKey;
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey, format_names};
use crate::domain::protocol::Rejection;

/// Returns the instances that `proposal` adds and removes, for each workload that has any.
pub(super) fn count(view: &ClusterView, proposal: &Proposal) -> Vec<InstanceCounts> {
    let (mut changed, mut edited) = (BTreeMap::new(), BTreeMap::new());
    for (object, value) in &proposal.objects {
        let Some(value) = value else { continue };
        if let ObjectKey::Workload(key) = object {
            let workload = serde_json::from_slice::<ClusterWorkload>(value);
            changed.extend(workload.map(|workload| (key, workload)));
        } else if let ObjectKey::Node(name) = object {
            let settings = serde_json::from_slice::<NodeSettings>(value);
            edited.extend(settings.map(|settings| (name, settings)));
        }
    }
    let mut all: BTreeMap<_, _> =
        view.workloads().iter().map(|(key, workload)| (key, &workload.stored)).collect();
    all.extend(changed.iter().map(|(key, workload)| (*key, workload)));
    let counts = all.into_iter().filter_map(|(key, new)| count_one(view, key, new, &edited));
    counts.filter(|counts| counts.added + counts.removed > 0).collect()
}

/// Rejects the removal of more than a quarter of a workload's instances, unless that is only one.
pub(super) fn check(counts: &[InstanceCounts]) -> Result<(), Rejection> {
    let large = counts.iter().filter(|it| it.removed > 1 && it.removed * 4 > it.current);
    let large: Vec<_> = large
        .map(|it| format!("{} of {} instances of {}", it.removed, it.current, it.workload))
        .collect();
    if large.is_empty() {
        return Ok(());
    }
    Err(Rejection::Removal(format!(
        "this change would remove {}; removing more than a quarter of a workload's instances \
         requires --allow-removal",
        format_names(&large)
    )))
}

fn active_placement(workload: &ClusterWorkload) -> Option<&Placement> {
    workload.placement.as_ref().filter(|_| workload.deletion.is_none())
}

/// Compares the workload in `view` with `new`, given the `edited` settings of nodes. Returns `None`
/// if neither change concerns the workload's instances.
fn count_one(
    view: &ClusterView,
    key: &WorkloadKey,
    new: &ClusterWorkload,
    edited: &BTreeMap<&NodeName, NodeSettings>,
) -> Option<InstanceCounts> {
    let existing = view.workloads().get(key);
    let (before, after) =
        (existing.and_then(|it| active_placement(&it.stored)), active_placement(new));
    let old_settings = |name: &NodeName| view.nodes().get(name)?.settings.as_ref();
    let new_settings = |name: &NodeName| edited.get(name).or_else(|| old_settings(name));
    let was_selected =
        |name: &NodeName| before.is_some_and(|it| it.includes(name, old_settings(name)));
    let is_selected =
        |name: &NodeName| after.is_some_and(|it| it.includes(name, new_settings(name)));
    let is_open = |node: Option<&NodeSettings>| node.is_none_or(|it| !it.bypass && !it.pinned);
    let was_eligible = |name: &NodeName| was_selected(name) && is_open(old_settings(name));
    let is_eligible = |name: &NodeName| is_selected(name) && is_open(new_settings(name));
    let is_affected = |name: &NodeName| {
        let is_edited = edited.contains_key(name);
        before != after || is_edited && (was_selected(name) || is_selected(name))
    };
    if new.one_off.is_some() || before == after && !edited.keys().any(|name| is_affected(name)) {
        return None;
    }
    let assigned = || view.instances_of(key).filter(|placed| placed.assignment().is_some());
    // An instance that is already on its way out was counted by an earlier request.
    let hosts = assigned().filter(|placed| {
        before.is_some()
            && existing.is_some_and(|it| !scheduler::excludes(it, placed.node_name, placed.node))
    });
    let hosts: Vec<_> = hosts.map(|placed| placed.node_name).collect();
    let staying = hosts.iter().filter(|name| is_selected(name) || !is_affected(name)).count();
    let mut free: BTreeSet<_> = view.nodes().keys().chain(edited.keys().copied()).collect();
    if let Some(Placement::Node(name)) = after {
        free.insert(name);
    }
    for placed in assigned() {
        free.remove(placed.node_name);
    }
    free.retain(|name| is_eligible(name));
    let newly_eligible = free.iter().filter(|name| !was_eligible(name)).count();
    let is_unchanged = before == after && staying == hosts.len();
    let had_replicas = before.and_then(Placement::replicas).is_some();
    let (staying, added) = match after.and_then(Placement::replicas).map(|it| it.count as usize) {
        Some(count) if is_unchanged => (staying, count.saturating_sub(staying).min(newly_eligible)),
        Some(count) => (staying.min(count), count.saturating_sub(staying).min(free.len())),
        None if had_replicas => (staying, free.len()),
        None => (staying, newly_eligible),
    };
    let current = hosts.len();
    Some(InstanceCounts { workload: key.clone(), current, added, removed: current - staying })
}
