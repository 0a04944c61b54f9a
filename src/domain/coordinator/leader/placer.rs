//! Chooses the nodes of the workloads that have a limited number of instances. See
//! [`slots`](super::slots) for how many instances are added and which are removed.
//!
//! Choosing a node looks at every node, so it must not happen for each report. [`Placer`] remembers
//! what each node contributed to the last decision, and decides again only if that has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::down_timers::DownTimers;
use super::slots::{Role, Slot, Slots};
use crate::domain::cluster::assignment::Allocation;
use crate::domain::cluster::desired::{ParsedWorkload, Placement};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::coordinator::dependencies::Holds;
use crate::domain::coordinator::rollout::{keeps_surplus, members};
use crate::domain::coordinator::scheduler::{self, NodeLoad};
use crate::domain::coordinator::view::{ClusterView, NodeView, PlacedInstance};
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey};
use crate::domain::time::BootInstant;
use crate::limits;

/// Decides in each round of planning which nodes gain or lose an instance.
#[derive(Debug, Default)]
pub(super) struct Placer {
    pub timers: DownTimers,
    /// The nodes that have reported on an instance or lost a reservation since the last round.
    reported_nodes: BTreeSet<NodeName>,
    /// The workloads whose replicas the leader may need to place or remove in its next round.
    due: BTreeSet<WorkloadKey>,
    /// The slots that each node's instances took when the node last changed.
    slots: BTreeMap<NodeName, BTreeMap<InstanceId, (WorkloadKey, Slot)>>,
    progress: BTreeMap<WorkloadKey, Progress>,
    /// The workloads that each node gets in this round.
    added: BTreeMap<NodeName, BTreeSet<WorkloadKey>>,
    /// The workloads that each node gets once their old instance has stopped. Without this, several
    /// workloads could be stopped for a node that has room for only one of them.
    reserved: BTreeMap<NodeName, BTreeSet<WorkloadKey>>,
    /// The instances that get a tombstone in this round.
    removed: BTreeSet<InstanceId>,
}

/// The open questions of the last decision on a workload.
#[derive(Debug, Default)]
struct Progress {
    /// All nodes that the workload fit on, if they were too few.
    too_few_nodes: Option<BTreeMap<NodeName, Fit>>,
    /// True if a replica is removed once more of the others are ready.
    awaits_readiness: bool,
    /// The nodes that have rejected a replica of `generation`. Not stored, so a new leader tries
    /// each of them once more.
    rejected_by: BTreeSet<NodeName>,
    generation: u64,
}

/// The suitability of a node that passes the scheduler's filters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fit {
    /// The node can also take over a replica from another node.
    Good,
    /// The node may not be able to start a replica, so it only gets one that has no node at all.
    LastResort,
}

/// The order in which nodes are chosen, lowest first: those with a confirmed claim, the good
/// fits, and the least allocated.
type Rank = (bool, Fit, (u64, u64));

/// Returns how many instances the workload may have, or `None` if each node decides for itself.
fn slot_count(workload: &ParsedWorkload) -> Option<usize> {
    let stored = &workload.stored;
    match stored.placement.as_ref().filter(|_| stored.deletion.is_none())? {
        Placement::Node(_) => stored.policy.stop_after_disconnect.map(|_| 1),
        Placement::Selector { replicas, .. } => replicas.map(|replicas| replicas.count as usize),
    }
}

impl Placer {
    /// Notes a changed key of the cluster store.
    pub fn observe(&mut self, key: &Key) {
        match key {
            Key::Object(ObjectKey::Workload(key)) | Key::Batch(key) => {
                self.due.insert(key.clone());
            }
            Key::InstanceReport(name, _) => drop(self.reported_nodes.insert(name.clone())),
            Key::Heartbeat(name) => self.timers.reset(name),
            // Try a node that has rejected replicas again after its settings change, because the
            // user may have fixed the cause.
            Key::Object(ObjectKey::Node(name)) => {
                self.progress.values_mut().for_each(|it| drop(it.rejected_by.take(name)));
            }
            _ => {}
        }
    }

    /// Makes this round's decisions. `due_nodes` must hold the nodes that have changed, and gains
    /// the nodes that the decisions affect. Decisions that are not written are made again.
    pub fn plan(
        &mut self,
        view: &ClusterView,
        holds: &Holds,
        now: BootInstant,
        due_nodes: &mut BTreeSet<NodeName>,
    ) {
        self.added.clear();
        self.removed.clear();
        due_nodes.extend(self.timers.advance(view, now));
        for name in mem::take(&mut self.reported_nodes).union(due_nodes) {
            self.timers.update(view, name);
            self.update_slots(view, name);
            self.update_fits(view, holds, name);
        }
        for key in mem::take(&mut self.due) {
            let progress = self.progress.remove(&key).unwrap_or_default();
            self.release_reservations(&key);
            let Some(workload) = view.workloads().get(&key) else { continue };
            let Some(count) = slot_count(workload) else { continue };
            let affected = self.decide(view, holds, workload, count, progress);
            self.due.extend((!affected.is_empty()).then_some(key));
            due_nodes.extend(affected);
        }
    }

    /// Returns false if the workload has a limited number of instances, and the node does not get
    /// one in this round.
    pub fn allows(&self, workload: &ParsedWorkload, name: &NodeName) -> bool {
        slot_count(workload).is_none()
            || self.added.get(name).is_some_and(|keys| keys.contains(&workload.manifest.key))
    }

    /// Returns true if the instance is a replica that gets a tombstone in this round.
    pub fn removes(&self, id: &InstanceId) -> bool {
        self.removed.contains(id)
    }

    /// Frees the room that is reserved for a workload, and has the next round offer it to others.
    fn release_reservations(&mut self, key: &WorkloadKey) {
        for (name, keys) in &mut self.reserved {
            if keys.remove(key) {
                self.reported_nodes.insert(name.clone());
            }
        }
        self.reserved.retain(|_, keys| !keys.is_empty());
    }

    /// Records the state of each replica on a node. If a replica's state has changed, queues its
    /// workload for the next round of placement.
    fn update_slots(&mut self, view: &ClusterView, name: &NodeName) {
        let (old, mut new) = (self.slots.remove(name).unwrap_or_default(), BTreeMap::new());
        if let Some(node) = view.nodes().get(name) {
            new.extend(node.instances.iter().filter_map(|(id, instance)| {
                let workload = view.workloads().get(instance.workload());
                let workload = workload.filter(|workload| slot_count(workload).is_some())?;
                let placed = PlacedInstance { node_name: name, node, id, instance };
                let slot = Slot::of(view, &self.timers, workload, placed)?;
                Some((id.clone(), (instance.workload().clone(), slot)))
            }));
        }
        for (id, (key, _)) in old.iter().chain(&new) {
            let is_due = match (old.get(id), new.get(id)) {
                (Some((_, before)), Some((_, after))) if before.role == after.role => {
                    before != after && self.progress.get(key).is_some_and(|it| it.awaits_readiness)
                }
                _ => true,
            };
            self.due.extend(is_due.then(|| key.clone()));
        }
        self.slots.extend((!new.is_empty()).then(|| (name.clone(), new)));
    }

    /// Marks the workloads as due that lack nodes, and that now fit differently on this node.
    fn update_fits(&mut self, view: &ClusterView, holds: &Holds, name: &NodeName) {
        for (key, progress) in &self.progress {
            let Some(fits) = &progress.too_few_nodes else { continue };
            let Some(workload) = view.workloads().get(key) else { continue };
            let rank = self.rank(view, holds, workload, progress, name);
            if rank.map(|(_, fit, _)| fit) != fits.get(name).copied() {
                self.due.insert(key.clone());
            }
        }
    }

    /// Decides which instances of one workload to add and remove. Returns their nodes.
    fn decide(
        &mut self,
        view: &ClusterView,
        holds: &Holds,
        workload: &ParsedWorkload,
        count: usize,
        mut progress: Progress,
    ) -> Vec<NodeName> {
        let (key, generation) = (&workload.manifest.key, workload.stored.generation);
        if progress.generation != generation {
            progress = Progress { generation, ..Progress::default() };
        }
        let mut taken = Vec::new();
        for placed in view.instances_of(key) {
            let Some(mut slot) = Slot::of(view, &self.timers, workload, placed) else { continue };
            if slot.role == Role::Rejected {
                progress.rejected_by.insert(placed.node_name.clone());
                // A manifest that every node rejects must not travel through the whole fleet.
                if progress.rejected_by.len() >= count + limits::REPLICA_REJECTIONS {
                    slot.role = Role::Down;
                }
            }
            taken.push((slot, placed));
        }
        let staying = taken.iter().filter(|(slot, _)| slot.role >= Role::Down).count();
        let count = if keeps_surplus(view, workload) { count.max(staying) } else { count };
        let slots = Slots::new(workload, count, taken);
        let mut ranked = Vec::new();
        if slots.wanted() > 0 {
            let rank = |name| Some((self.rank(view, holds, workload, &progress, name)?, name));
            match &workload.stored.placement {
                Some(Placement::Node(name)) => ranked.extend(rank(name)),
                _ => ranked.extend(view.nodes().keys().filter_map(rank)),
            }
            ranked.sort_unstable();
        }
        let mut chosen = Vec::new();
        for &((_, fit, _), name) in &ranked {
            let limit = if fit == Fit::Good { slots.wanted() } else { slots.missing() };
            if chosen.len() < limit {
                chosen.push(name.clone());
            }
        }
        let fits = ranked.into_iter().map(|((_, fit, _), name)| (name.clone(), fit));
        progress.too_few_nodes = (chosen.len() < slots.wanted()).then(|| fits.collect());
        let step = slots.step(chosen.len());
        progress.awaits_readiness = step.awaits_readiness;
        self.progress.insert(key.clone(), progress);
        for name in chosen.split_off(step.add) {
            self.reserved.entry(name).or_default().insert(key.clone());
        }
        for name in &chosen {
            self.added.entry(name.clone()).or_default().insert(key.clone());
        }
        self.removed.extend(step.remove.iter().map(|placed| placed.id.clone()));
        chosen.extend(step.remove.iter().map(|placed| placed.node_name.clone()));
        chosen
    }

    /// Returns how well a new instance fits on the node, or `None` if it does not fit. The node's
    /// load includes the instances that it gets in this round, and those that it is reserved for.
    fn rank(
        &self,
        view: &ClusterView,
        holds: &Holds,
        workload: &ParsedWorkload,
        progress: &Progress,
        name: &NodeName,
    ) -> Option<Rank> {
        let workload = view.for_new_instance(workload)?;
        let (key, unknown) = (&workload.manifest.key, NodeView::default());
        let node = view.nodes().get(name).unwrap_or(&unknown);
        if !scheduler::selects(workload, name, node)
            || scheduler::awaits_confirm(view, workload)
            || !members::admits(view, workload, name)
            || node.instances.values().any(|instance| instance.workload() == key)
            || !holds.held_dependencies(workload, name).is_empty()
        {
            return None;
        }
        let mut load = NodeLoad::new(name, node, members::competitors(view, workload, node));
        let others = self.added.get(name).into_iter().chain(self.reserved.get(name)).flatten();
        let others = others.filter(|other| *other != key);
        for other in others.filter_map(|other| view.workloads().get(other)) {
            load.add(&Allocation::of(&view.for_new_instance(other).unwrap_or(other).manifest));
        }
        load.check(workload).ok()?;
        let is_new = !node.has_confirmed_claim(key);
        // A node with a confirmed claim is about to follow its assignments again.
        let is_reachable = node.is_reachable() || !is_new && node.is_connected();
        let is_good = is_reachable && !node.is_cordoned() && !progress.rejected_by.contains(name);
        Some((is_new, if is_good { Fit::Good } else { Fit::LastResort }, load.rank(workload)))
    }
}
