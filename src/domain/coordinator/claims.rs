//! Decides which claims `bargee cluster confirm` honors. A claim is a node's report that it runs a
//! workload without an assignment. After the store has lost data, claims are the only record of
//! where replicas run, but an assignment holds secrets, so a claim alone must never cause one.

use std::fmt;

use super::scheduler;
use super::view::{ClusterView, NodeView};
use crate::domain::ids::{NodeName, WorkloadKey, format_names};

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
}

impl fmt::Display for IgnoredClaim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotDeployed => "the workload is not deployed",
            Self::NotSelected => "the placement does not include the node",
            Self::Cordoned => "the node is cordoned",
            Self::PendingApproval => "the node is not approved",
            Self::AlreadyConfirmed => "only the first confirmation after a loss honors claims",
        })
    }
}

/// Returns the claims of all nodes, sorted by node and then by workload.
pub fn claims(view: &ClusterView) -> Vec<Claim> {
    view.nodes().iter().flat_map(|(name, node)| claims_of(view, name, node)).collect()
}

/// Returns the claims of one node, sorted by workload.
pub(super) fn claims_of(view: &ClusterView, name: &NodeName, node: &NodeView) -> Vec<Claim> {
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
