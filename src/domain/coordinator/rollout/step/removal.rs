//! Removes the instances that a new placement drops in batches, so that a pause or an undo can
//! still save the rest. Surplus replicas go before the updates, which would be wasted on them.
//! Instances on nodes that are no longer selected go last, when their replacements are verified.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Awaited, Rollout, Step, Survey, batch};
use crate::domain::cluster::desired::{ParsedWorkload, Placement};
use crate::domain::cluster::revision::Batch;
use crate::domain::coordinator::rollout::{awaits_removal, instances, is_failing, keeps_surplus};
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::PlacedInstance;
use crate::domain::ids::NodeName;
use crate::domain::spec::Condition;
use crate::limits;

/// Maximum number of instances that one batch removes. Each takes at most 200 bytes in the store.
const BATCH_REMOVALS: usize = limits::ROLLOUT_BATCH_BYTES / 200;

impl<'a> Rollout<'a> {
    /// Returns the next step of a staged rollout. `update` is the step that would follow if no
    /// instance were dropped. A batch of removals keeps the nodes of the batch before it, so that
    /// `update` is the same afterward.
    pub(super) fn with_removals(self, survey: &Survey<'a>, is_overdue: bool, update: Step) -> Step {
        let current = self.state.batch.as_deref();
        let step = match (update, current) {
            (step @ (Step::Fail(..) | Step::Halt), _) => return step,
            _ if !is_overdue && self.removing_nodes().next().is_some() => {
                return Step::Wait(Awaited::Removal);
            }
            (Step::Release(next), Some(batch)) => {
                Step::Release(Box::new(Batch { number: batch.number + 1, ..*next }))
            }
            (step, _) => step,
        };
        let surplus: Vec<_> = self.members().flat_map(|member| self.surplus(member)).collect();
        if !surplus.is_empty() {
            return self.remove(survey, surplus);
        }
        let is_done = |member: &ParsedWorkload| match &step {
            Step::Complete(keys) => keys.contains(&member.manifest.key),
            Step::Wait(Awaited::Start) => true,
            Step::Wait(Awaited::Node | Awaited::Canary) => survey.is_empty(),
            _ => false,
        };
        let done = || self.members().filter(|member| is_done(member));
        let dropped = done().flat_map(|member| self.dropped(member));
        let dropped: Vec<_> = dropped.filter(|placed| !placed.node.is_pinned()).collect();
        let has_removed = current.is_some_and(|batch| !batch.removals.is_empty());
        if (has_removed || !dropped.is_empty()) && done().any(|it| self.awaits_replacement(it)) {
            return Step::Wait(Awaited::Node);
        }
        if dropped.is_empty() { step } else { self.remove(survey, dropped) }
    }

    /// Returns the nodes for which a batch of removals waits.
    pub fn removing_nodes(self) -> impl Iterator<Item = &'a NodeName> {
        let names = self.state.batch.iter().flat_map(|batch| batch.removals.keys());
        names.filter(move |name| self.is_removing_on(name))
    }

    /// Returns true until the node's removals have their tombstones and, if the node is able to,
    /// it has carried them out.
    pub fn is_removing_on(self, name: &NodeName) -> bool {
        let ids = self.state.batch.as_ref().and_then(|batch| batch.removals.get(name));
        ids.zip(self.view.nodes().get(name)).is_some_and(|(ids, node)| {
            let mut left = ids.iter().filter_map(|id| node.instances.get(id));
            left.any(|it| it.assignment().is_some() || node.is_reachable() && !node.is_unhealthy())
        })
    }

    /// Returns the member's instances on the nodes that its placement no longer includes.
    fn dropped(self, member: &'a ParsedWorkload) -> impl Iterator<Item = PlacedInstance<'a>> {
        let all = self.view.instances_of(&member.manifest.key);
        all.filter(move |placed| awaits_removal(self.view, member, *placed))
    }

    /// Returns the member's replicas beyond its new count, the least useful first. Those on nodes
    /// that are being drained leave anyway, and those on pinned nodes stay.
    fn surplus(self, member: &'a ParsedWorkload) -> Vec<PlacedInstance<'a>> {
        let replicas = member.stored.replicas().filter(|_| keeps_surplus(self.view, member));
        let Some(replicas) = replicas else { return Vec::new() };
        let mut all: Vec<_> =
            instances(self.view, member).filter(|placed| !placed.node.is_draining()).collect();
        all.sort_by_key(|placed| {
            let status = placed.trusted_status();
            let runs = status.is_some_and(|status| status.met.contains(&Condition::Running));
            let node = placed.node;
            (node.is_pinned(), node.is_up(), !is_failing(*placed), runs, Reverse(placed.node_name))
        });
        all.truncate(all.len().saturating_sub(replicas.count as usize));
        all.retain(|placed| !placed.node.is_pinned());
        all
    }

    /// Returns true if the leader is about to place another instance of the member. With
    /// `stopAfterDisconnect`, it cannot do so while the dropped instances fill the slots.
    fn awaits_replacement(self, member: &'a ParsedWorkload) -> bool {
        let hosts: BTreeSet<_> = instances(self.view, member).map(|it| it.node_name).collect();
        let blocking = match member.stored.policy.stop_after_disconnect {
            Some(_) => self.dropped(member).count(),
            None => 0,
        };
        let slots = match &member.stored.placement {
            Some(Placement::Node(_)) => 1,
            _ => member.stored.replicas().map_or(usize::MAX, |replicas| replicas.count as usize),
        };
        let fits = |it| scheduler::explain(self.view, it, &hosts, |_| false).is_none();
        !member.stored.is_pruned()
            && hosts.len() + blocking < slots
            && self.view.for_new_instance(member).is_some_and(fits)
    }

    /// Returns a batch that removes the `leaving` instances from the first of their nodes. Nodes
    /// that are down come last, because nothing paces their batches.
    fn remove(self, survey: &Survey<'a>, mut leaving: Vec<PlacedInstance<'a>>) -> Step {
        let mut next = match self.state.batch.as_deref() {
            None => self.first_batch([]),
            Some(batch) => {
                // The nodes that were too late must not get another deadline with each batch.
                let (_, late) = self.late_nodes(survey);
                Batch {
                    number: batch.number + 1,
                    nodes: batch.nodes.iter().filter(|it| !late.contains(it)).cloned().collect(),
                    timed_out: batch::bounded(batch.timed_out.iter().chain(late.iter().copied())),
                    removals: BTreeMap::new(),
                    ..batch.clone()
                }
            }
        };
        let names = leaving.iter().map(|placed| placed.node_name).chain(survey.keys().copied());
        let size = self.size_of(names.collect::<BTreeSet<_>>().len(), next.number as usize - 1);
        leaving.sort_by_key(|placed| !placed.node.is_reachable());
        let mut room = BATCH_REMOVALS;
        for PlacedInstance { node_name, id, .. } in leaving {
            if room > 0 && (next.removals.len() < size || next.removals.contains_key(node_name)) {
                next.removals.entry(node_name.clone()).or_default().insert(id.clone());
                room -= 1;
            }
        }
        Step::Release(Box::new(next))
    }
}
