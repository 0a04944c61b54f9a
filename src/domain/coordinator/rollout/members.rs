//! Decides when a node gets the workloads that a release adds, and loses those that it prunes.
//!
//! Pruning is a generation like any other, whose instances are stopped. They are removed only when
//! the node can no longer return to a release that has them.

use super::{NodeProgress, Target, blocker, failure_message, has_latest, instance_on, target};
use crate::domain::cluster::assignment::Instance;
use crate::domain::cluster::desired::{MemberChange, ParsedWorkload};
use crate::domain::coordinator::scheduler::{self, NodeLoad};
use crate::domain::coordinator::view::{ClusterView, NodeView, PlacedInstance};
use crate::domain::ids::NodeName;
use crate::domain::report::UpdateState;

fn is_added(workload: &ParsedWorkload) -> bool {
    workload.stored.member_change() == MemberChange::Added
}

/// Returns true if the workload's release adds it to the node. Replicas may go to any other node.
pub(super) fn is_added_to(workload: &ParsedWorkload, name: &NodeName, node: &NodeView) -> bool {
    is_added(workload)
        && workload.stored.replicas().is_none()
        && scheduler::selects(workload, name, node)
}

/// Returns false if the node gets no new instance of the workload, because the release that the
/// node is to run lacks the workload.
pub(crate) fn admits(view: &ClusterView, workload: &ParsedWorkload, name: &NodeName) -> bool {
    let (stored, rollout) = (&workload.stored, view.rollout(&workload.manifest.key));
    if stored.is_pruned() {
        let has_release = |member: &ParsedWorkload| {
            let assigned = instance_on(view, member, name).and_then(|it| it.assignment());
            assigned.is_some_and(|it| has_latest(member, it))
        };
        // The leader no longer counts replicas, so it must not add any.
        return stored.replicas().is_none()
            && scheduler::has_selector(workload)
            && rollout.is_some_and(|it| it.stable.is_some() && !it.is_in_batch(name))
            && !view.release_members(workload).into_iter().any(has_release);
    }
    !is_added(workload)
        || rollout.is_none_or(|rollout| rollout.is_in_batch(name))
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
    let other = view.workloads().get(instance.workload());
    other.is_some_and(|other| other.stored.is_pruned() && other.release_id() == member.release_id())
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

/// Returns true if the workload is pruned by a release whose rollout is unfinished.
pub(crate) fn awaits_release(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    workload.stored.is_pruned() && view.is_rolling_out(workload)
}

/// Returns true if a node has stopped a pruned instance, or has never created it.
pub(super) fn has_stopped(placed: PlacedInstance) -> bool {
    match placed.node.trusted_report(placed.id) {
        Some(report) => report.status.as_ref().is_some_and(|it| it.update == UpdateState::Stopped),
        None => placed.node.is_up_to_date(),
    }
}

/// Returns the instances on the node of `placed` that belong to the release that has pruned
/// `workload`, or to a later one.
fn successors<'a>(
    view: &'a ClusterView,
    workload: &'a ParsedWorkload,
    placed: PlacedInstance<'a>,
) -> impl Iterator<Item = (&'a ParsedWorkload, PlacedInstance<'a>)> {
    placed.node.instances.iter().filter_map(move |(id, instance)| {
        let other = view.workloads().get(&instance.assignment()?.workload)?;
        let ((application, number), own) = (other.release_id()?, workload.release_id()?);
        (application == own.0 && number >= own.1 && other.stored.deletion.is_none())
            .then_some((other, PlacedInstance { id, instance, ..placed }))
    })
}

/// Returns true if a completed release has pruned the workload, but something keeps the instance's
/// node from getting that release or a later one.
pub(super) fn is_still_needed(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    let is_behind = |(other, placed): (&ParsedWorkload, PlacedInstance)| {
        let rollout = view.rollout(&other.manifest.key);
        let completed = rollout.map_or(other.stored.generation, |it| it.completed);
        placed.assignment().is_some_and(|it| it.generation < completed && !it.pruned)
            && matches!(target(view, other, placed), Target::Unchanged)
    };
    workload.stored.is_pruned() && successors(view, workload, placed).any(is_behind)
}

/// Returns true if a pruned instance can be removed: its rollout is complete, and its node has
/// verified that release or a later one. Until then, a failure on the node starts it again.
pub(crate) fn is_obsolete(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    let is_verified = |(other, placed): (&ParsedWorkload, PlacedInstance)| {
        placed.assignment().zip(placed.trusted_status()).is_some_and(|(assigned, status)| {
            (other.release_id() != workload.release_id() || has_latest(other, assigned))
                && status.generation == assigned.generation
                && matches!(status.update, UpdateState::Verified | UpdateState::Stopped)
                && failure_message(placed).is_none()
        })
    };
    let name = placed.node_name;
    !view.is_rolling_out(workload)
        && placed.assignment().is_some_and(|it| it.pruned)
        && successors(view, workload, placed).all(is_verified)
        && !view.release_members(workload).into_iter().any(|it| is_due(view, it, name))
        && view.is_committed(name)
}
