//! Decides which claims `bargee cluster confirm` honors. A claim is a node's report that it runs a
//! workload without an assignment. After the store has lost data, claims are the only record of
//! where replicas run, but an assignment holds secrets, so a claim alone must never cause one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::view::{ClusterView, NodeView, PlacedInstance};
use super::{leader, scheduler};
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey, format_names};

/// A workload that a node claims to run without an assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// The node that makes the claim.
    pub node: NodeName,
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// Why a confirmation ignores the claim, or `None` if it honors it.
    pub ignored: Option<IgnoredClaim>,
}

/// Why a confirmation ignores a claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IgnoredClaim {
    /// The cluster has no such workload, or is removing it.
    NotDeployed,
    /// The workload's placement does not include the node.
    NotSelected,
    /// The node is cordoned.
    Cordoned,
    /// The node waits for `bargee node approve`.
    PendingApproval,
    /// The coordinators know of no unconfirmed loss of data. A node can pretend that there was one.
    AlreadyConfirmed,
    /// All replicas belong to other claims, or to assigned nodes that may still run them.
    NoFreeReplica,
}

impl fmt::Display for IgnoredClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotDeployed => "the workload is not deployed",
            Self::NotSelected => "the placement does not include the node",
            Self::Cordoned => "the node is cordoned",
            Self::PendingApproval => "the node is not approved",
            Self::AlreadyConfirmed => "only the first confirmation after a loss honors claims",
            Self::NoFreeReplica => {
                "other nodes have all replicas; drain one of them before you confirm, or remove \
                 this copy with `bargee rm --cluster --node NODE`"
            }
        })
    }
}

/// Returns the claims of all nodes, sorted by node and then by workload.
pub fn claims(view: &ClusterView) -> Vec<Claim> {
    let nodes = view.nodes().iter();
    let mut claims: Vec<_> = nodes.flat_map(|(name, node)| claims_of(view, name, node)).collect();
    let mut acceptable: Vec<_> = claims.iter_mut().filter(|it| it.ignored.is_none()).collect();
    // The claim of a node without a heartbeat may be as old as the backup.
    acceptable.sort_by_key(|claim| view.nodes()[&claim.node].heartbeat.is_none());
    let mut free = BTreeMap::new();
    for Claim { workload, ignored, .. } in acceptable {
        match free.entry(workload.clone()).or_insert_with(|| free_replicas(view, workload)) {
            None => {}
            Some(0) => *ignored = Some(IgnoredClaim::NoFreeReplica),
            Some(count) => *count -= 1,
        }
    }
    claims
}

/// Returns the assignments that a confirmation withdraws, so that the honored `claims` get their
/// replicas.
pub(super) fn withdrawn<'a>(view: &'a ClusterView, claims: &[Claim]) -> BTreeSet<&'a InstanceId> {
    let honored = claims.iter().filter(|claim| claim.ignored.is_none());
    let keys: BTreeSet<_> = honored.map(|claim| &claim.workload).collect();
    let mut ids = BTreeSet::new();
    for key in keys.into_iter().filter(|key| view.workloads()[*key].stored.replicas().is_some()) {
        ids.extend(view.instances_of(key).filter(|it| is_vacant(*it)).map(|placed| placed.id));
    }
    ids
}

/// Returns how many claims to a workload can be honored, or `None` if it has no `replicas`.
fn free_replicas(view: &ClusterView, key: &WorkloadKey) -> Option<usize> {
    let workload = view.workloads().get(key)?;
    let count = workload.stored.replicas()?.count as usize;
    let taken =
        view.instances_of(key).filter(|it| leader::stays(view, workload, *it) && !is_vacant(*it));
    Some(count.saturating_sub(taken.count()))
}

/// Returns true if an assignment's own node says that it does not have the workload. Only a node
/// that has applied a lost change counts: its reports are newer than the store's contents, and it
/// starts nothing before the confirmation.
fn is_vacant(placed: PlacedInstance) -> bool {
    let mut reports = placed.node.instance_reports.values();
    placed.assignment().is_some()
        && placed.node.needs_confirm()
        && !reports.any(|it| it.workload == *placed.instance.workload() && it.status.is_some())
}

/// Returns the claims of one node, sorted by workload, without regard to the number of replicas.
fn claims_of(view: &ClusterView, name: &NodeName, node: &NodeView) -> Vec<Claim> {
    let claims = node.claims().into_iter().map(|key| {
        let workload = view.workloads().get(key).filter(|it| it.stored.deletion.is_none());
        let ignored = match workload {
            None => Some(IgnoredClaim::NotDeployed),
            Some(it) if !scheduler::selects(it, name, node) => Some(IgnoredClaim::NotSelected),
            _ if node.is_cordoned() => Some(IgnoredClaim::Cordoned),
            _ if node.is_pending() => Some(IgnoredClaim::PendingApproval),
            _ if !view.is_unconfirmed() => Some(IgnoredClaim::AlreadyConfirmed),
            _ => None,
        };
        Claim { node: name.clone(), workload: key.clone(), ignored }
    });
    claims.collect()
}

/// Returns a warning that names the nodes whose claims a confirmation would miss, if there are any.
pub fn missing_nodes_warning(view: &ClusterView) -> Option<String> {
    let missing = view.nodes().iter().filter(|(_, node)| {
        let is_test = node.settings.as_ref().is_some_and(|settings| settings.test);
        !is_test && (node.heartbeat.is_none() || node.report.is_none())
    });
    let names: Vec<_> = missing.map(|(name, _)| name.to_string()).collect();
    (view.is_unconfirmed() && !names.is_empty()).then(|| {
        format!(
            "these nodes are not connected or not approved, so replicas that they run may also be \
             started elsewhere: {}",
            format_names(&names)
        )
    })
}
