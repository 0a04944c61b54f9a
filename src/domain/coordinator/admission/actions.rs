//! Validates requests to start, stop, restart, rebuild or remove a cluster workload.

use std::collections::BTreeMap;

use super::{ActionRequest, ClusterAction, Proposal, nodes};
use crate::domain::cluster::desired::{
    ClusterWorkload, Controls, Deletion, ParsedWorkload, RolloutControls,
};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey, format_names};
use crate::domain::protocol::{Change, Rejection};
use crate::domain::spec::Condition;

/// Plans a start, stop, restart, rebuild or removal of a workload and, with `cascade`, on its
/// dependents.
pub(super) fn act(view: &ClusterView, request: &ActionRequest) -> Result<Proposal, Rejection> {
    let (key, node) = (&request.workload, request.node.as_ref());
    let target = match (request.action, node) {
        (ClusterAction::Remove(deletion), Some(node)) => {
            return remove_unassigned(view, request, node, deletion);
        }
        (ClusterAction::Remove(_), None) => find(view, key)?,
        _ => find_active(view, key)?,
    };
    let mut all = if request.cascade { dependents(view, key) } else { Vec::new() };
    if let Some(name) = node {
        assignment_on(view, key, name).ok_or_else(|| no_instance(key, name))?;
        all.retain(|dependent| assignment_on(view, &dependent.manifest.key, name).is_some());
    }
    let mut proposal = Proposal::default();
    if !all.is_empty() {
        let names: Vec<_> = all.iter().map(|other| other.manifest.key.to_string()).collect();
        proposal.response.message = format!("including dependents {}", format_names(&names));
    }
    for existing in all.into_iter().chain([target]) {
        let mut workload = existing.stored.clone();
        let change = match request.action {
            action @ (ClusterAction::Restart | ClusterAction::Rebuild)
                if node.is_none() && has_several_running(view, existing) =>
            {
                stage(view, existing, &mut workload, action)?
            }
            action => perform(&mut workload, action, node),
        };
        let change = if workload == existing.stored { Change::Unchanged } else { change };
        proposal.set_workload(&existing.manifest.key, &workload, change)?;
    }
    Ok(proposal)
}

/// Returns true if more than one of the workload's instances is not stopped. Otherwise, batches
/// would protect nothing.
fn has_several_running(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    let assigned = view.instances_of(&workload.manifest.key).filter(|it| it.assignment().is_some());
    assigned.filter(|it| !workload.stored.controls_on(it.node_name).stopped).nth(1).is_some()
}

/// Turns a restart or rebuild into a new generation, which the leader releases in batches.
fn stage(
    view: &ClusterView,
    existing: &ParsedWorkload,
    workload: &mut ClusterWorkload,
    action: ClusterAction,
) -> Result<Change, Rejection> {
    let key = &existing.manifest.key;
    // A new generation would also release the paused one.
    if workload.rollout.paused && view.rollout(key).is_some() {
        return Err(Rejection::Conflict(format!(
            "the rollout of {key} is paused; resume or undo it first, or choose one instance with \
             --node"
        )));
    }
    workload.generation += 1;
    workload.rollout = RolloutControls::default();
    match action {
        ClusterAction::Rebuild => workload.staged.rebuild = workload.generation,
        _ => workload.staged.restart = workload.generation,
    }
    all_controls(workload).for_each(|controls| controls.stopped = false);
    Ok(Change::Replaced)
}

fn perform(
    workload: &mut ClusterWorkload,
    action: ClusterAction,
    node: Option<&NodeName>,
) -> Change {
    let request: fn(&mut Controls) = match action {
        ClusterAction::Start => start,
        ClusterAction::Stop => |controls| controls.stopped = true,
        ClusterAction::Restart => |controls| {
            controls.stopped = false;
            controls.restarts += 1;
        },
        ClusterAction::Rebuild => |controls| {
            controls.stopped = false;
            controls.rebuilds += 1;
        },
        ClusterAction::Remove(Deletion { force, volumes }) => {
            // An explicit removal does not wait for a release.
            workload.rollout.release = None;
            let deletion = workload.deletion.get_or_insert_default();
            deletion.force |= force;
            deletion.volumes |= volumes;
            return Change::Removed;
        }
    };
    match node {
        Some(node) => {
            request(workload.node_controls.entry(node.clone()).or_insert(workload.controls));
        }
        None => all_controls(workload).for_each(request),
    }
    Change::UpdatedInPlace
}

pub(super) fn start(controls: &mut Controls) {
    controls.stopped = false;
    controls.starts += 1;
}

/// Returns the workload's default start/stop controls, followed by every per-node override.
pub(super) fn all_controls(workload: &mut ClusterWorkload) -> impl Iterator<Item = &mut Controls> {
    std::iter::once(&mut workload.controls).chain(workload.node_controls.values_mut())
}

fn find<'a>(view: &'a ClusterView, key: &WorkloadKey) -> Result<&'a ParsedWorkload, Rejection> {
    let not_found = || Rejection::NotFound(format!("workload {key} not found in the cluster"));
    view.workloads().get(key).ok_or_else(not_found)
}

/// Returns a workload, or a rejection if it does not exist or is being removed.
pub(super) fn find_active<'a>(
    view: &'a ClusterView,
    key: &WorkloadKey,
) -> Result<&'a ParsedWorkload, Rejection> {
    let workload = find(view, key)?;
    match workload.stored.deletion {
        Some(_) => Err(Rejection::Conflict(format!("{key} is being removed"))),
        None => Ok(workload),
    }
}

fn no_instance(key: &WorkloadKey, node: &NodeName) -> Rejection {
    Rejection::NotFound(format!("{key} has no instance on node {node}"))
}

/// Returns the ID of the workload's assignment on `node`, if it has one.
fn assignment_on<'a>(
    view: &'a ClusterView,
    key: &WorkloadKey,
    node: &NodeName,
) -> Option<&'a InstanceId> {
    let mut assigned = view.instances_of(key).filter(|placed| placed.assignment().is_some());
    assigned.find(|placed| placed.node_name == node).map(|placed| placed.id)
}

/// Returns the workloads that need `key` to be running, directly or transitively.
fn dependents<'a>(view: &'a ClusterView, key: &'a WorkloadKey) -> Vec<&'a ParsedWorkload> {
    let (mut found, mut stack) = (BTreeMap::new(), vec![key]);
    while let Some(next) = stack.pop() {
        for (workload, edge) in view.dependents_of(next) {
            let is_affected = edge.condition.requires_running() && !is_idle(view, workload);
            if is_affected && found.insert(&workload.manifest.key, workload).is_none() {
                stack.push(&workload.manifest.key);
            }
        }
    }
    found.remove(key);
    found.into_values().filter(|workload| workload.stored.deletion.is_none()).collect()
}

/// Returns true if all instances of the workload are stopped, or have all succeeded.
fn is_idle(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    let ClusterWorkload { controls, node_controls, .. } = &workload.stored;
    let succeeded = view.instances_of(&workload.manifest.key).map(|placed| {
        placed.trusted_status().is_some_and(|status| status.met.contains(&Condition::Succeeded))
    });
    succeeded.min() == Some(true)
        || controls.stopped && node_controls.values().all(|controls| controls.stopped)
}

/// Plans the removal of an instance that is shown as `Unassigned`.
fn remove_unassigned(
    view: &ClusterView,
    request: &ActionRequest,
    name: &NodeName,
    deletion: Deletion,
) -> Result<Proposal, Rejection> {
    let key = &request.workload;
    let node = view.nodes().get(name).ok_or_else(|| no_instance(key, name))?;
    let assigned = assignment_on(view, key, name);
    if assigned.is_some() && view.workloads().contains_key(key) {
        return Err(Rejection::Conflict(format!(
            "{key} is assigned to node {name}, so the leader would place it there again; change \
             its placement, stop it with --node, or remove the whole workload without --node"
        )));
    }
    if deletion.volumes || request.cascade {
        let text = "an unassigned instance cannot be removed with its volumes or its dependents";
        return Err(Rejection::Conflict(text.to_owned()));
    }
    let reported = node.unassigned().find(|(_, report)| report.workload == *key);
    let id = assigned.or(reported.map(|(id, _)| id)).ok_or_else(|| no_instance(key, name))?;
    let mut proposal = Proposal::with_message(format!("removing {key} from node {name}"));
    let mut settings = nodes::settings(view, name);
    settings.remove_unassigned.insert(id.clone());
    proposal.set_node(view, name, &settings)?;
    Ok(proposal)
}
