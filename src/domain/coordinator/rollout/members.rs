//! Decides when a node gets the workloads that a release adds, and loses those that it prunes.

use super::{NodeProgress, blocker, instance_on, is_released};
use crate::domain::cluster::assignment::Instance;
use crate::domain::cluster::desired::{MemberChange, ParsedWorkload};
use crate::domain::coordinator::scheduler::{self, NodeLoad};
use crate::domain::coordinator::view::{ClusterView, NodeView, Strategy};
use crate::domain::ids::NodeName;

fn is_added(workload: &ParsedWorkload) -> bool {
    workload.stored.member_change() == MemberChange::Added
}

/// Returns true if the workload's release adds it to the node. Replicas may go to any other node.
pub(super) fn is_added_to(workload: &ParsedWorkload, name: &NodeName, node: &NodeView) -> bool {
    is_added(workload)
        && workload.stored.deletion.is_none()
        && workload.stored.replicas().is_none()
        && scheduler::selects(workload, name, node)
}

/// Returns false if the workload is new in a release that the node does not get yet.
pub(crate) fn admits(view: &ClusterView, workload: &ParsedWorkload, name: &NodeName) -> bool {
    !is_added(workload)
        || view.rollout(&workload.manifest.key).is_none_or(|rollout| rollout.is_in_batch(name))
            && blocker(view, workload, name).is_none()
}

/// Returns true if the workload's release adds a member that the node can only get once it is up.
/// The other members wait for that, because a node applies only one change as a unit.
pub(super) fn awaits_added(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
    node: &NodeView,
) -> bool {
    !node.is_up()
        && view.release_members(workload).into_iter().any(|member| {
            is_added_to(member, name, node)
                && view.assignment_on(&member.manifest.key, name).is_none()
                && scheduler::has_selector(member)
        })
}

/// Returns the node's instances whose resources a new instance of `workload` cannot use. An added
/// workload can use those of the pruned ones, as a renamed service does with its host port.
pub(crate) fn competitors<'a>(
    view: &'a ClusterView,
    workload: &'a ParsedWorkload,
    node: &'a NodeView,
) -> impl Iterator<Item = &'a Instance> {
    node.instances
        .values()
        .filter(move |it| !is_added(workload) || !is_pruned_by(view, workload, it))
}

/// Returns true if `instance` belongs to a workload that the release of `member` prunes.
fn is_pruned_by(view: &ClusterView, member: &ParsedWorkload, instance: &Instance) -> bool {
    view.workloads().get(instance.workload()).is_some_and(|other| {
        other.stored.member_change() == MemberChange::Pruned
            && other.release_id() == member.release_id()
    })
}

/// Returns true if the node gets an instance of an added workload as soon as it gets the release.
pub(super) fn is_due(view: &ClusterView, workload: &ParsedWorkload, name: &NodeName) -> bool {
    let node = view.nodes().get(name).filter(|_| is_added(workload));
    let Some(node) = node.filter(|node| scheduler::selects(workload, name, node)) else {
        return false;
    };
    let key = &workload.manifest.key;
    let has_all =
        |count| view.instances_of(key).filter(|it| it.assignment().is_some()).count() >= count;
    view.assignment_on(key, name).is_none()
        && NodeLoad::new(name, node, competitors(view, workload, node)).check(workload).is_ok()
        && blocker(view, workload, name).is_none()
        && !workload.stored.replicas().is_some_and(|replicas| has_all(replicas.count as usize))
}

/// Returns the progress of a node that has no instance of the workload, if one is due.
pub(super) fn progress(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
) -> Option<NodeProgress> {
    let node = view.nodes().get(name).filter(|_| is_due(view, workload, name))?;
    Some(match admits(view, workload, name) {
        _ if !node.is_reachable() => NodeProgress::Unreachable,
        true => NodeProgress::Updating,
        false => NodeProgress::Waiting,
    })
}

/// How far the removal of a pruned workload has come on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pruning {
    /// The node runs the previous release.
    Keep,
    /// The node has the release, but may return or have returned to the previous one.
    Stop,
    /// The rollout is complete, and the node has verified the release.
    Remove,
}

/// Returns true if the workload is pruned by a release that some nodes do not get yet.
pub(crate) fn awaits_release(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    workload.stored.member_change() == MemberChange::Pruned
        && view.release_members(workload).into_iter().any(|member| {
            let rollout = view.rollout(&member.manifest.key);
            member.stored.deletion.is_none()
                && rollout.is_some_and(|rollout| rollout.strategy != Strategy::Revert)
        })
}

/// Returns what happens to a workload's instance on one node, or `None` unless it is pruned.
pub(crate) fn pruning(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
    node: &NodeView,
) -> Option<Pruning> {
    if workload.stored.member_change() != MemberChange::Pruned {
        return None;
    }
    let placed = view.assignment_on(&workload.manifest.key, name);
    let is_stopped = placed.and_then(|placed| placed.assignment()).is_some_and(|it| it.pruned);
    if !is_stopped && (node.is_pinned() || blocker(view, workload, name).is_some()) {
        return Some(Pruning::Keep);
    }
    let (mut has_release, mut is_final) = (is_stopped, !awaits_release(view, workload));
    let members = view.release_members(workload).into_iter();
    for member in members.filter(|member| member.stored.deletion.is_none()) {
        if let Some(placed) = instance_on(view, member, name) {
            let progress = super::progress(view, member, placed);
            is_final &= matches!(progress, NodeProgress::Updated | NodeProgress::Stopped);
            has_release |= is_released(view, member, placed);
        } else if is_due(view, member, name) {
            has_release |= admits(view, member, name);
            is_final = false;
        } else if is_added(member) && scheduler::selects(member, name, node) {
            // The node gets the replacement when it returns or is uncordoned.
            is_final &= node.is_up() && (!node.is_cordoned() || member.stored.replicas().is_some());
        }
    }
    Some(match (is_final, has_release) {
        (true, _) => Pruning::Remove,
        (false, true) => Pruning::Stop,
        (false, false) => Pruning::Keep,
    })
}
