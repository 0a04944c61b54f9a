//! Predicts what `bargee cluster confirm` does to the instances that nodes report.

use super::admission::ClusterResponse;
use super::claims::{self, Claim};
use super::rollout;
use super::view::{ClusterView, PlacedInstance};
use crate::domain::ids::{NodeName, WorkloadKey, format_names};

/// An instance that a node starts, replaces or removes after a confirmation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstanceChange {
    /// The instance's node.
    pub node: NodeName,
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The generation that the node reports, or `None` if it does not have the workload.
    pub from: Option<u64>,
    /// The generation that the node gets, or `None` if it removes the workload.
    pub to: Option<u64>,
}

/// Returns the response to `bargee cluster confirm --dry-run`.
pub fn preview(view: &ClusterView) -> ClusterResponse {
    let waiting = view.nodes().iter().filter(|(_, node)| node.needs_confirm());
    let names: Vec<_> = waiting.map(|(name, _)| name.to_string()).collect();
    let mut message = "nothing was confirmed (dry run)".to_owned();
    if !names.is_empty() {
        message += &format!("; would confirm the store's contents for {}", format_names(&names));
    }
    let removed_nodes = view.is_restored().then(|| {
        "nodes that were removed since the backup can be members again; check `bargee node ls` \
         before you confirm"
            .to_owned()
    });
    let claims = claims::claims(view);
    ClusterResponse {
        changes: changes(view, &claims),
        claims,
        warnings: claims::missing_nodes_warning(view).into_iter().chain(removed_nodes).collect(),
        message,
        ..ClusterResponse::default()
    }
}

/// Returns the changes to assigned and claimed instances that wait for a confirmation, sorted by
/// node and then by workload.
pub(super) fn changes(view: &ClusterView, claims: &[Claim]) -> Vec<InstanceChange> {
    let withdrawn = claims::withdrawn(view, claims);
    let (mut changes, is_restored) = (Vec::new(), view.is_restored());
    for (node_name, node) in view.nodes().iter().filter(|it| is_restored || it.1.needs_confirm()) {
        let placed = node.instances.iter().filter(|(id, _)| !withdrawn.contains(id));
        let placed = placed.map(|(id, instance)| PlacedInstance { node_name, node, id, instance });
        changes.extend(placed.filter_map(|placed| change(view, placed)));
    }
    // Generations start over after a wipe, so they are comparable only after a restore.
    let honored = claims.iter().filter(|claim| is_restored && claim.ignored.is_none());
    changes.extend(honored.filter_map(|claim| adoption(view, claim)));
    changes.sort_by(|a, b| (&a.node, &a.workload).cmp(&(&b.node, &b.workload)));
    changes
}

fn change(view: &ClusterView, placed: PlacedInstance) -> Option<InstanceChange> {
    let key = placed.instance.workload();
    let to = placed.assignment().and_then(|assignment| match view.workloads().get(key) {
        None => Some(assignment.generation),
        Some(workload) if workload.stored.deletion.is_some() => None,
        Some(workload) => {
            rollout::kept_generation(view, workload, placed).or(Some(workload.stored.generation))
        }
    });
    // An assignment also adopts an unassigned instance that has its name.
    let adopted = || placed.node.unassigned().find(|(_, it)| to.is_some() && it.workload == *key);
    let report = placed.node.instance_reports.get(placed.id).or_else(|| Some(adopted()?.1));
    let from = report.and_then(|report| report.status.as_ref()).map(|status| status.generation);
    let (node, workload) = (placed.node_name.clone(), key.clone());
    (from != to).then_some(InstanceChange { node, workload, from, to })
}

/// Returns the change to an instance whose claim is honored, if it gets another generation.
fn adoption(view: &ClusterView, Claim { node, workload, .. }: &Claim) -> Option<InstanceChange> {
    let (_, report) = view.nodes()[node].unassigned().find(|(_, it)| it.workload == *workload)?;
    let from = report.status.as_ref().map(|status| status.generation);
    let to = Some(view.for_new_instance(&view.workloads()[workload])?.stored.generation);
    (from != to).then(|| InstanceChange {
        node: node.clone(),
        workload: workload.clone(),
        from,
        to,
    })
}
