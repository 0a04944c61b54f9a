//! Finds out whether a node can take a whole release. If it cannot, it gets none of the members.

use super::{Skip, has_latest, instance_on, members};
use crate::domain::cluster::assignment::Allocation;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::scheduler::{Mismatch, NodeLoad};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::NodeName;

/// Returns why the node cannot run one of the members of the workload's release that it should.
pub(super) fn blocker(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
) -> Option<Skip> {
    let node = view.nodes().get(name)?;
    let mut added = Vec::new();
    for member in view.members_with_requirements(workload) {
        let (stored, has_instance) = (&member.stored, instance_on(view, member, name).is_some());
        let is_missing = !has_instance && members::is_added_to(member, name, node);
        if stored.deletion.is_none()
            && (has_instance || is_missing)
            && !node.missing_env(&member.manifest).is_empty()
        {
            return Some(Skip::MissingNodeValue);
        }
        added.extend(is_missing.then_some(member));
    }
    lacks_room(view, &added, name, node).map(Skip::NoRoom)
}

/// Returns why the `added` members of a release do not all fit on the node once the other members
/// are updated or pruned. A node that has no earlier release to stay on gets those that fit.
fn lacks_room(
    view: &ClusterView,
    added: &[&ParsedWorkload],
    name: &NodeName,
    node: &NodeView,
) -> Option<Mismatch> {
    let (mut replaced, mut updated, mut is_behind) = (Vec::new(), Vec::new(), false);
    for member in view.release_members(added.first()?) {
        let Some(old) = instance_on(view, member, name).and_then(|it| it.assignment()) else {
            continue;
        };
        if member.stored.is_pruned() {
            is_behind |= !old.pruned;
        } else if member.stored.deletion.is_none() {
            is_behind |= !has_latest(member, old);
            updated.push(member);
        } else {
            continue;
        }
        replaced.push(&member.manifest.key);
    }
    if !is_behind {
        return None;
    }
    let others = node.instances.values().filter(|it| !replaced.contains(&it.workload()));
    let mut load = NodeLoad::new(name, node, others);
    updated.iter().for_each(|member| load.add(&Allocation::of(&member.manifest)));
    added.iter().find_map(|member| {
        let mismatch = load.check(member).err();
        load.add(&Allocation::of(&member.manifest));
        // The rollout has other rules for these nodes.
        mismatch.filter(|it| {
            !matches!(it, Mismatch::Down | Mismatch::PendingApproval | Mismatch::Pinned)
        })
    })
}
