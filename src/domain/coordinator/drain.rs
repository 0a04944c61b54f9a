//! The progress of a node's drain, derived from a [`ClusterView`].

use std::collections::BTreeSet;
use std::fmt;

use super::leader;
use super::rollout;
use super::rollout::step::{Awaited, Rollout, Step};
use super::scheduler::{self, NotScheduled};
use super::view::{ClusterView, NodeView};
use crate::domain::cluster::desired::{ParsedWorkload, Placement};
use crate::domain::ids::{InstanceId, WorkloadKey};

/// The reason why an instance is still on a draining node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DrainState {
    /// The instance stays, because its placement names the node.
    PlacedByName,
    /// The instance stays, because its workload runs on every matching node.
    PlacedOnEveryNode,
    /// The replica stays until another node fits.
    NoOtherNode(NotScheduled),
    /// The replica stays, because it is in the current batch of a paused rollout.
    RolloutPaused,
    /// The replica is not moved, because it is stopped and a rollout is waiting for the user to
    /// start it.
    RolloutWaitingForStart,
    /// Another node fits, and the leader has not moved the replica yet.
    WaitingForLeader,
    /// The replica stays until its replacement and the other replicas are ready.
    WaitingForReplacement,
    /// The node is removing the replica.
    Removing,
    /// The node cannot remove the replica, because it is down or ignores its assignments.
    WaitingForNode,
}

impl fmt::Display for DrainState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PlacedByName => "its placement names this node",
            Self::PlacedOnEveryNode => "it runs on every matching node",
            Self::NoOtherNode(reason) => return write!(f, "no other node fits: {reason}"),
            Self::RolloutPaused => "it is in the batch of a paused rollout; resume or undo that",
            Self::RolloutWaitingForStart => {
                "it is stopped and its rollout waits for it; start it or undo the rollout"
            }
            Self::WaitingForLeader => "waiting to be assigned to another node",
            Self::WaitingForReplacement => "waiting for the replicas on other nodes to be ready",
            Self::Removing => "being removed",
            Self::WaitingForNode => "will be removed when the node is reachable",
        })
    }
}

/// Returns the workloads that are still on a draining node, sorted by name, and why.
pub fn remaining<'a>(view: &'a ClusterView, node: &NodeView) -> Vec<(&'a WorkloadKey, DrainState)> {
    let states = node.instances.iter().filter_map(|(id, instance)| {
        let workload = view.workloads().get(instance.workload())?;
        let is_leaving = instance.assignment().is_none() || workload.stored.deletion.is_some();
        let state = match workload.stored.placement.as_ref()? {
            _ if is_leaving && node.is_reachable() => DrainState::Removing,
            _ if is_leaving => DrainState::WaitingForNode,
            Placement::Node(_) => DrainState::PlacedByName,
            Placement::Selector { replicas: None, .. } => DrainState::PlacedOnEveryNode,
            _ if workload.stored.rollout.paused
                && node.is_reachable()
                && is_in_open_batch(view, workload, id) =>
            {
                DrainState::RolloutPaused
            }
            _ if is_in_open_batch(view, workload, id) && waits_for_start(view, workload) => {
                DrainState::RolloutWaitingForStart
            }
            Placement::Selector { replicas: Some(replicas), .. } => {
                replica_state(view, workload, replicas.count as usize, id)
            }
        };
        Some((&workload.manifest.key, state))
    });
    let mut states: Vec<_> = states.collect();
    states.sort_by_key(|(key, _)| *key);
    states
}

fn is_in_open_batch(view: &ClusterView, workload: &ParsedWorkload, id: &InstanceId) -> bool {
    let mut all = view.instances_of(&workload.manifest.key);
    all.any(|it| it.id == id && rollout::is_in_open_batch(view, workload, it.node_name))
}

fn waits_for_start(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    Rollout::of(view, &workload.manifest.key)
        .is_some_and(|rollout| rollout.next_step(false) == Step::Wait(Awaited::Start))
}

fn replica_state(
    view: &ClusterView,
    workload: &ParsedWorkload,
    count: usize,
    id: &InstanceId,
) -> DrainState {
    let assigned =
        || view.instances_of(&workload.manifest.key).filter(|it| it.assignment().is_some());
    let are_all_replaced = assigned().filter(|placed| !placed.node.is_draining()).count() >= count;
    if are_all_replaced || leader::is_replaced(view, workload, count, id) {
        return DrainState::WaitingForReplacement;
    }
    let hosts: BTreeSet<_> = assigned().map(|placed| placed.node_name).collect();
    let next = view.for_new_instance(workload).unwrap_or(workload);
    let reason = scheduler::explain(view, next, &hosts, |_| false);
    reason.map_or(DrainState::WaitingForLeader, DrainState::NoOtherNode)
}
