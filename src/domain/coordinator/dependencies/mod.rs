//! Dependencies across nodes. A node only delays starts, based on the [`remote_state`] that the
//! leader copies to it. The leader orders removals, stops and updates by delaying them until
//! dependents have stopped.
//!
//! As on a single node, only the `dependsOn` of each workload's latest manifest is considered.

use std::collections::{BTreeMap, BTreeSet};

use super::view::{ClusterView, PlacedInstance};
use super::{rollout, scheduler};
use crate::domain::cluster::assignment::{
    AGENT_DISCONNECTED, Assignment, NOT_SCHEDULED, RemoteDependency,
};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey};
use crate::domain::spec::Condition;
use crate::domain::status::State;

mod update;

/// Returns the state of a workload for dependents on other nodes, given the distinct
/// [`instance_states`] of all its nodes.
pub(super) fn remote_state<'a>(
    states: impl Iterator<Item = &'a RemoteDependency> + Clone,
) -> RemoteDependency {
    let Some(best) = states.clone().max_by_key(|state| (state.met.len(), &state.state)) else {
        return RemoteDependency { met: BTreeSet::new(), state: NOT_SCHEDULED.to_owned() };
    };
    let is_met = |condition: &Condition| match condition.is_outcome() {
        false => states.clone().any(|state| state.met.contains(condition)),
        true => states.clone().all(|state| state.met.contains(condition)),
    };
    let met = Condition::NAMES.iter().map(|(_, condition)| *condition).filter(is_met).collect();
    RemoteDependency { met, state: best.state.clone() }
}

/// Returns the states of a workload's instances on one node. There are two only while the leader
/// replaces an instance's ID.
pub(super) fn instance_states(
    view: &ClusterView,
    key: &WorkloadKey,
    name: &NodeName,
) -> Vec<RemoteDependency> {
    let found = view.workloads().get(key).zip(view.nodes().get_key_value(name));
    let Some((workload, (node_name, node))) = found else { return Vec::new() };
    let own = node.instances.iter().filter(|(_, instance)| instance.workload() == key);
    own.map(|(id, instance)| PlacedInstance { node_name, node, id, instance })
        .filter(|placed| {
            !scheduler::excludes(workload, placed.node_name, placed.node)
                || rollout::awaits_removal(view, workload, *placed)
        })
        .filter_map(|placed| Some(instance_state(view, workload, placed, placed.assignment()?)))
        .collect()
}

fn instance_state(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
    assignment: &Assignment,
) -> RemoteDependency {
    let stored = &workload.stored;
    let unmet = |state: String| RemoteDependency { met: BTreeSet::new(), state };
    if placed.node.is_disconnected() {
        return unmet(AGENT_DISCONNECTED.to_owned());
    }
    if stored.deletion.is_some() && !rollout::members::awaits_release(view, workload) {
        return unmet(State::StoppingWaitingToStop.text());
    }
    let Some(status) = placed.trusted_status() else { return unmet(State::PendingInitial.text()) };
    // A node that has rejected the latest generation keeps the old one, which dependents may use.
    let report = placed.node.trusted_report(placed.id);
    let rejected = report.and_then(|report| Some(report.rejection.as_ref()?.generation));
    let kept = rollout::kept_generation(view, workload, placed);
    let is_current = assignment.uid == stored.uid
        && rejected.unwrap_or(status.generation) == kept.unwrap_or(stored.generation)
        && status.controls == stored.controls_at(placed.node_name, assignment.generation);
    let mut met = if is_current { status.met.clone() } else { BTreeSet::new() };
    // A job that is about to run again in a later batch has no outcome yet.
    if kept.is_some() && rollout::is_progressing(view, workload) {
        met.retain(|condition| !condition.is_outcome());
    }
    // A node can report any text, which must not reach other nodes.
    let state = State::parse(&status.state).map_or_else(|| "Unknown".to_owned(), State::text);
    RemoteDependency { met, state }
}

/// The nodes on which the leader delays a removal, stop or update, each with the workloads that the
/// change waits for.
pub(super) type Waits = BTreeMap<NodeName, BTreeSet<WorkloadKey>>;

/// The removal, stop or update of one workload that the leader delays to keep dependency order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Hold {
    /// The nodes that are not told to remove the workload yet, because dependents are still active.
    pub removal: Waits,
    /// The nodes that are not told to stop the workload yet, because dependents must stop first.
    pub stop: Waits,
    /// The nodes that keep the workload's old manifest until its dependents have stopped or its
    /// dependencies have been updated.
    pub update: Waits,
    /// The instances of other workloads that must be stopped before this workload is updated.
    pub stopped_dependents: BTreeMap<NodeName, BTreeSet<InstanceId>>,
}

impl Hold {
    /// Returns the nodes on which `self` and `other` delay different changes or stop different
    /// dependents, and whose assignments must therefore be planned again.
    fn differences<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a NodeName> {
        let is_held = |waits: &Waits, node: &NodeName| waits.contains_key(node);
        let waits = [
            (&self.removal, &other.removal),
            (&self.stop, &other.stop),
            (&self.update, &other.update),
        ];
        let held = waits.into_iter().flat_map(move |(a, b)| {
            a.keys().chain(b.keys()).filter(move |node| is_held(a, node) != is_held(b, node))
        });
        let (a, b) = (&self.stopped_dependents, &other.stopped_dependents);
        held.chain(a.keys().chain(b.keys()).filter(move |node| a.get(*node) != b.get(*node)))
    }
}

/// The delayed changes ([`Hold`]) of all workloads whose assignments lag behind their desired
/// state. They are computed from the cluster store's contents alone, so a new leader continues
/// where the previous one stopped.
#[derive(Debug, Default)]
pub(super) struct Holds(BTreeMap<WorkloadKey, Hold>);

impl Holds {
    /// Computes which changes must be delayed for the workloads `keys` and their dependencies.
    pub fn of<'a>(view: &'a ClusterView, keys: impl IntoIterator<Item = &'a WorkloadKey>) -> Self {
        let (mut holds, mut seen) = (Self::default(), BTreeSet::new());
        // Traverse in post-order, because whether a workload's update is delayed depends on whether
        // the updates of its dependencies are.
        let mut stack: Vec<_> = keys.into_iter().map(|key| (key, false)).collect();
        while let Some((key, is_second_visit)) = stack.pop() {
            let Some(workload) = view.workloads().get(key) else { continue };
            if is_second_visit {
                let hold = holds.compute(view, workload);
                holds.0.insert(key.clone(), hold);
            } else if seen.insert(key) && has_edges(view, key) && may_lag(view, workload) {
                stack.push((key, true));
                stack.extend(workload.manifest.spec.depends_on.keys().map(|key| (key, false)));
            }
        }
        holds
    }

    fn compute(&self, view: &ClusterView, workload: &ParsedWorkload) -> Hold {
        let (key, stored) = (&workload.manifest.key, &workload.stored);
        let mut hold = Hold::default();
        let assigned = view.instances_of(key).filter(|placed| placed.assignment().is_some());
        if let Some(deletion) = stored.deletion {
            let running = assigned.filter(|placed| !deletion.force && placed.may_be_active());
            hold.removal = waits_for_dependents(view, key, running.collect(), |_, _| true);
            return hold;
        }
        let assigned = has_stop_request(workload).then_some(assigned).into_iter().flatten();
        let stopping = assigned.filter(|placed| is_stop_pending(workload, *placed));
        // A stop waits only for the dependents that are being stopped too, as with `--cascade`.
        hold.stop = waits_for_dependents(view, key, stopping.collect(), |dependent, placed| {
            placed.node.is_reachable() && dependent.stored.controls_on(placed.node_name).stopped
        });
        update::hold_update(view, self, workload, &mut hold);
        hold
    }

    /// Returns the workloads whose removal, stop or update is delayed or may have to be.
    pub fn keys(&self) -> impl Iterator<Item = &WorkloadKey> {
        self.0.keys()
    }

    /// Returns the delayed changes of the workload named `key`.
    pub fn get(&self, key: &WorkloadKey) -> Option<&Hold> {
        self.0.get(key)
    }

    /// Returns the workload's dependencies whose updates are delayed on `node`. A new version of
    /// the workload must wait for them, or the node would start it against their old versions.
    pub fn held_dependencies(
        &self,
        workload: &ParsedWorkload,
        node: &NodeName,
    ) -> BTreeSet<WorkloadKey> {
        let is_held = |key: &&WorkloadKey| {
            self.0.get(*key).is_some_and(|hold| hold.update.contains_key(node))
        };
        workload.manifest.spec.depends_on.keys().filter(is_held).cloned().collect()
    }

    /// Returns the instances on `node` that must be stopped, each with the workloads whose updates
    /// require that.
    pub fn stopped_on(&self, node: &NodeName) -> BTreeMap<&InstanceId, BTreeSet<WorkloadKey>> {
        let mut stopped: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (key, hold) in &self.0 {
            for id in hold.stopped_dependents.get(node).into_iter().flatten() {
                stopped.entry(id).or_default().insert(key.clone());
            }
        }
        stopped
    }

    /// Returns the nodes whose assignments must be planned again, because the changes delayed on
    /// them differ between `self` and `other`.
    pub fn differences(&self, other: &Self) -> BTreeSet<NodeName> {
        let (none, mut nodes) = (Hold::default(), BTreeSet::new());
        for key in self.keys().chain(other.keys()) {
            let (a, b) = (self.get(key).unwrap_or(&none), other.get(key).unwrap_or(&none));
            nodes.extend(a.differences(b).cloned());
        }
        nodes
    }
}

/// Returns true if the workload named `key` has dependencies or dependents.
pub(super) fn has_edges(view: &ClusterView, key: &WorkloadKey) -> bool {
    let workload = view.workloads().get(key);
    workload.is_some_and(|workload| !workload.manifest.spec.depends_on.is_empty())
        || view.dependents_of(key).next().is_some()
}

/// Returns true if a change to the workload may have to be delayed. Avoids visiting the instances
/// of a workload with a selector, whose update only ever waits for those of its dependencies.
fn may_lag(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    if rollout::members::awaits_release(view, workload) {
        return false;
    }
    let is_ending = workload.stored.deletion.is_some() || has_stop_request(workload);
    match scheduler::has_selector(workload) && !is_ending {
        true => !workload.manifest.spec.depends_on.is_empty(),
        false => lags(view, workload),
    }
}

fn has_stop_request(workload: &ParsedWorkload) -> bool {
    let stored = &workload.stored;
    stored.controls.stopped || stored.node_controls.values().any(|controls| controls.stopped)
}

/// Returns true if a removal, stop or update has not reached all of the workload's assignments.
fn lags(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    let stored = &workload.stored;
    view.instances_of(&workload.manifest.key).any(|placed| {
        placed.assignment().is_some_and(|assignment| {
            stored.deletion.is_some()
                || !assignment.matches(stored) && rollout::is_released(view, workload, placed)
                || is_stop_pending(workload, placed)
        })
    })
}

fn is_stop_pending(workload: &ParsedWorkload, placed: PlacedInstance) -> bool {
    workload.stored.controls_on(placed.node_name).stopped
        && placed.assignment().is_some_and(|assignment| !assignment.controls.stopped)
}

/// Returns, for the node of each of `instances`, the active dependents that still need that
/// instance and that `counts` accepts. A dependent needs the instance on its own node, or every
/// instance if its node has none.
fn waits_for_dependents(
    view: &ClusterView,
    key: &WorkloadKey,
    instances: Vec<PlacedInstance>,
    counts: impl Fn(&ParsedWorkload, PlacedInstance) -> bool,
) -> Waits {
    if instances.is_empty() {
        return Waits::new();
    }
    let hosts: BTreeSet<_> = view.instances_of(key).map(|placed| placed.node_name).collect();
    let (mut local, mut remote) = (Waits::new(), BTreeSet::new());
    let dependents = view.dependents_of(key).filter(|(_, edge)| edge.condition.requires_running());
    for (dependent, _) in dependents {
        let all = view.instances_of(&dependent.manifest.key);
        for placed in all.filter(|placed| placed.may_be_active() && counts(dependent, *placed)) {
            let blockers = match hosts.contains(placed.node_name) {
                true => local.entry(placed.node_name.clone()).or_default(),
                false => &mut remote,
            };
            blockers.insert(dependent.manifest.key.clone());
        }
    }
    let waits = instances.into_iter().filter_map(|placed| {
        let mut blockers = local.remove(placed.node_name).unwrap_or_default();
        blockers.extend(remote.iter().cloned());
        (!blockers.is_empty()).then(|| (placed.node_name.clone(), blockers))
    });
    waits.collect()
}
