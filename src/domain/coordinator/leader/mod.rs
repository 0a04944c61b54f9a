//! The leader's decisions: the writes that bring the store's assignments in line with its desired
//! state. They are level-triggered, so a new leader continues from the store alone.
//!
//! [`Leader`] tracks which nodes and workloads have changed and plans only those, so the cost of
//! handling a node's report is proportional to the nodes and workloads that it affects.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use self::subscription::Subscription;
use super::dependencies::{self, Holds};
use super::secrets;
use super::view::{ClusterView, assignee};
use crate::domain::cluster::desired::Placement;
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::transaction::{Entry, ValuePool, batches};
use crate::domain::ids::{DnsLabel, InstanceId, NodeName, WorkloadKey};
use crate::domain::time::{BootInstant, Now};

mod down_timers;
mod instances;
mod last_seen;
mod objects;
mod placer;
mod polls;
mod rollouts;
mod slots;
mod subscription;
#[cfg(test)]
mod tests;
mod writes;

pub use polls::{Poll, Polls};
pub(super) use slots::{is_replaced, stays};

/// The writes that the leader must make next.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// The writes under `rollouts/`. They must be made first, and in order.
    pub rollouts: Vec<Entry>,
    /// The writes to each node's assignments. Different nodes can be written in any order.
    pub nodes: Vec<NodePlan>,
    /// The writes of [`Key::LastSeen`], in any order.
    pub last_seen: Vec<Entry>,
    /// Changes to the desired state. They fit in one transaction, and must be committed like an
    /// apply that was validated against the [`ClusterView`] that was used for planning.
    pub objects: Vec<Entry>,
    /// When to plan again even if the cluster store has not changed.
    pub deadline: Option<BootInstant>,
}

impl Plan {
    /// Returns true if there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.rollouts.is_empty()
            && self.nodes.is_empty()
            && self.last_seen.is_empty()
            && self.objects.is_empty()
    }
}

/// The writes for one node. They may take several transactions, and may be abandoned at any point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodePlan {
    /// The node whose keys are written.
    pub node: NodeName,
    /// The entries that the cluster store must hold for each of these transactions to succeed.
    pub expected: Vec<Entry>,
    /// The writes, in order. `assign/{node}/head` is last, because it commits the others.
    pub writes: Vec<Entry>,
    /// True if assignments or tombstones are written or deleted.
    pub changes_instances: bool,
}

/// Plans the writes of one term of leadership.
#[derive(Debug, Default)]
pub struct Leader {
    /// The timers of `update.poll`. Polls are not part of a [`Plan`], because they take long.
    pub polls: Polls,
    /// The nodes whose keys may need writes.
    due_nodes: BTreeSet<NodeName>,
    /// The workloads whose record, instances or reports have changed.
    due_workloads: BTreeSet<WorkloadKey>,
    /// The workloads whose record or instances have changed, so that their removal, stop or update
    /// may have to be delayed for dependencies.
    changed_workloads: BTreeSet<WorkloadKey>,
    /// The workloads that had an instance on each node when the node's keys last changed.
    hosted: BTreeMap<NodeName, BTreeSet<WorkloadKey>>,
    /// The applications whose secrets may have versions that are no longer used.
    due_secrets: BTreeSet<DnsLabel>,
    /// True if the record of a retired workload may no longer be needed.
    checks_retired: bool,
    holds: Holds,
    rollouts: rollouts::Rollouts,
    placer: placer::Placer,
    last_seen: last_seen::LastSeen,
    remote: BTreeMap<WorkloadKey, Subscription>,
    /// When each finished one-off job is removed. Not stored, so a new leader restarts the
    /// countdowns.
    auto_remove_at: BTreeMap<WorkloadKey, BootInstant>,
}

impl Leader {
    /// Begins a term of leadership. The first [`Self::plan`] checks every node and workload.
    pub fn new(view: &ClusterView) -> Self {
        let stored = view.entries("");
        let keys = stored.filter_map(|(key, _)| assignee(key).map(Key::Head).or(Key::parse(key)));
        let workloads = view.workloads().keys().cloned().map(ObjectKey::Workload).map(Key::Object);
        let nodes = view.nodes().keys().cloned().map(Key::Head);
        let mut leader = Self::default();
        leader.observe(view, &keys.chain(workloads).chain(nodes).collect());
        leader
    }

    /// Marks the nodes and workloads that the `changed` keys affect, so that they are planned
    /// again.
    pub fn observe(&mut self, view: &ClusterView, changed: &BTreeSet<Key>) {
        changed.iter().for_each(|key| self.observe_dependencies(view, key));
        let (mut nodes, mut affects_all) = (BTreeSet::<&NodeName>::new(), false);
        for key in changed {
            if let Some(workload) = key.rollout_of() {
                self.rollouts.observe_workload(workload);
            }
            self.placer.observe(key);
            match key {
                Key::Meta | Key::Object(ObjectKey::Registry(_) | ObjectKey::SecretValue(..)) => {
                    affects_all = true;
                }
                Key::Object(ObjectKey::Secret(key)) => {
                    self.due_secrets.insert(key.application.clone());
                }
                Key::Unconfirmed => {
                    affects_all = true;
                    self.due_secrets.extend(view.secrets().keys().map(|it| it.application.clone()));
                    self.changed_workloads.extend(view.workloads().keys().cloned());
                    for key in view.workloads().keys() {
                        self.rollouts.observe_workload(key);
                        self.placer.observe(&Key::Object(ObjectKey::Workload(key.clone())));
                    }
                }
                Key::Batch(key) => {
                    self.changed_workloads.insert(key.clone());
                    match view.staged_rollout(key) {
                        Some(rollout) => {
                            let batch = rollout.batch.iter();
                            let nodes =
                                batch.flat_map(|it| it.nodes.iter().chain(it.removals.keys()));
                            self.due_nodes.extend(nodes.cloned());
                        }
                        None => {
                            let hosts = view.instances_of(key).map(|it| it.node_name.clone());
                            self.due_nodes.extend(hosts);
                        }
                    }
                }
                Key::Object(ObjectKey::Workload(key)) | Key::Revision(key, _) => {
                    self.polls.observe_workload(key);
                    self.checks_retired = true;
                    self.due_secrets.insert(key.application.clone());
                    self.changed_workloads.insert(key.clone());
                    let hosts = view.instances_of(key).map(|placed| placed.node_name.clone());
                    self.due_nodes.extend(hosts);
                    let workload = view.workloads().get(key);
                    match workload.and_then(|workload| workload.stored.placement.as_ref()) {
                        Some(Placement::Node(node)) => self.due_nodes.extend([node.clone()]),
                        Some(Placement::Selector { .. }) => affects_all = true,
                        None => {}
                    }
                }
                Key::Object(ObjectKey::Node(node))
                | Key::Member(node)
                | Key::LastSeen(node)
                | Key::Head(node)
                | Key::Instance(node, _)
                | Key::Heartbeat(node)
                | Key::NodeReport(node) => {
                    nodes.insert(node);
                }
                Key::Allocation(node)
                | Key::RemoteDependency(node, _)
                | Key::AssignedSecret(node, _)
                | Key::Repair(node) => {
                    self.due_nodes.insert(node.clone());
                }
                Key::InstanceReport(node, id) => self.observe_report(view, node, id),
                _ => {}
            }
        }
        if affects_all {
            self.due_nodes.extend(view.nodes().keys().cloned());
        }
        for name in nodes {
            let instances = view.nodes().get(name).into_iter().flat_map(|node| &node.instances);
            let hosted: BTreeSet<_> = instances.map(|(_, one)| one.workload().clone()).collect();
            let before = self.hosted.remove(name).unwrap_or_default();
            self.rollouts.observe_node(view, name, before.union(&hosted));
            self.changed_workloads.extend(before.union(&hosted).cloned());
            if !hosted.is_empty() {
                self.hosted.insert(name.clone(), hosted);
            }
            self.due_nodes.insert(name.clone());
        }
    }

    fn observe_report(&mut self, view: &ClusterView, node: &NodeName, id: &InstanceId) {
        let instance = view.nodes().get(node).and_then(|node| node.instances.get(id));
        if let Some(key) = instance.map(|instance| instance.workload()) {
            self.rollouts.observe_node(view, node, [key]);
            self.due_workloads.insert(key.clone());
        }
        // A report about an assigned instance matters to nodes only through dependencies, which
        // `refresh_dependencies` handles.
        // The exceptions are `stops_within`, which follows the generation that the node has
        // applied, and canceled or pruned workloads, which follow the outcome of their release on
        // the node.
        let mut all = view.nodes().get(node).into_iter().flat_map(|node| node.instances.values());
        let assignment = instance.and_then(|instance| instance.assignment());
        if assignment.is_none_or(|it| it.stop_after_disconnect.is_some() || it.canceled)
            || all.any(|other| is_pruned(view, other.workload()))
        {
            self.due_nodes.insert(node.clone());
        }
    }

    /// Returns the writes that are due. `view` must show the outcome of all earlier writes. Writes
    /// that were not made are planned again. `random` returns the bytes for new IDs.
    pub fn plan(
        &mut self,
        view: &ClusterView,
        now: Now,
        random: &mut dyn FnMut() -> [u8; 16],
    ) -> Plan {
        let mut plan = Plan::default();
        let Some(meta) = view.meta() else { return plan };
        let rollouts = self.rollouts.plan(view, now, random);
        plan.rollouts = rollouts.progress;
        // Assignments wait until the store has the revisions and batches that they follow from. The
        // first batches of one apply then also reach a node in the same change.
        if rollouts.releases {
            return plan;
        }
        let Now { instant: now, wall_ms } = now;
        self.refresh_dependencies(view);
        self.placer.plan(view, &self.holds, now, &mut self.due_nodes);
        let mut objects = rollouts.objects;
        let mut pool = ValuePool::default();
        for name in mem::take(&mut self.due_nodes) {
            let mut node = self.plan_node(view, &meta.cluster, &name, random);
            node.iter_mut().flat_map(|node| &mut node.writes).for_each(|entry| pool.share(entry));
            let settings = objects::clean_settings(view, &name);
            let last_seen = self.last_seen.plan(view, &name, wall_ms);
            if node.is_some() || settings.is_some() || last_seen.is_some() {
                self.due_nodes.insert(name);
            }
            plan.nodes.extend(node);
            plan.last_seen.extend(last_seen);
            objects.extend(settings);
        }
        objects.extend(self.plan_workloads(view, now, &plan.nodes));
        self.due_secrets.retain(|application| {
            let deletions = secrets::delete_unused(view, application);
            objects.extend_from_slice(&deletions);
            !deletions.is_empty()
        });
        if self.checks_retired {
            let deletions = objects::delete_retired(view);
            self.checks_retired = !deletions.is_empty();
            objects.extend(deletions);
        }
        // A transaction may write a key only once. A dropped write is planned again.
        let mut written = BTreeSet::new();
        objects.retain(|entry| written.insert(entry.key.clone()));
        if !objects.is_empty() && !view.apply_head().is_some_and(|head| head.staged) {
            plan.objects = batches(objects).into_iter().next().unwrap_or_default();
        }
        plan.deadline = self
            .auto_remove_at
            .values()
            .copied()
            .chain(self.rollouts.deadline())
            .chain(self.placer.timers.deadline())
            .filter(|at| *at > now)
            .min();
        plan
    }

    /// Recomputes the delayed changes and the states of remote dependencies, and marks the affected
    /// nodes to be planned again.
    fn refresh_dependencies(&mut self, view: &ClusterView) {
        let changed = mem::take(&mut self.changed_workloads);
        let mut reported = self.due_workloads.iter();
        if !changed.is_empty() || reported.any(|key| dependencies::has_edges(view, key)) {
            let holds = Holds::of(view, changed.iter().chain(self.holds.keys()));
            self.due_nodes.extend(holds.differences(&self.holds));
            self.holds = holds;
        }
        self.due_workloads.extend(changed);
        for key in &self.due_workloads {
            if let Some(subscription) = self.remote.get_mut(key) {
                self.due_nodes.extend(subscription.refresh(view, key));
            }
        }
    }
}

fn is_pruned(view: &ClusterView, key: &WorkloadKey) -> bool {
    view.workloads().get(key).is_some_and(|it| it.stored.is_pruned())
}
