//! Makes dependent workloads stop before their dependencies: when a dependency is removed, when it
//! is stopped together with its dependents, and when the agent stops all workloads at shutdown.

use std::collections::{BTreeMap, BTreeSet};

use super::{DependencyGraph, dependencies_of};
use crate::domain::ids::Uid;
use crate::domain::record::Desired;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

impl DependencyGraph {
    /// Returns true if the workload's removal or cascading stop must wait for its dependents.
    pub(super) fn is_blocked_by_dependents(&self, cx: &Cx, workload: &Workload) -> bool {
        let has_successor = cx.workloads.by_key(workload.key()).is_some();
        let is_waiting = match workload.record().desired {
            Desired::Running => false,
            Desired::Stopped => workload.dependencies().stops_after_dependents,
            Desired::Deleted => !workload.record().removal_unblocked && !has_successor,
        };
        is_waiting && workload.is_alive() && self.has_blockers(cx, workload)
    }

    /// Returns the workloads that need `uid` to be running, directly or transitively.
    pub fn all_dependents(&self, cx: &Cx, uid: &Uid) -> Vec<Uid> {
        let mut found = BTreeSet::from([uid.clone()]);
        let mut order = Vec::new();
        let mut stack = vec![uid.clone()];
        while let Some(workload) = stack.pop().and_then(|uid| cx.workloads.get(&uid)) {
            for (other, edge) in self.dependents_of(cx, workload.key()) {
                // When collecting the workloads that depend on this one, include those being
                // removed, because they may keep running until their own dependents stop. Skip
                // finished or stopped workloads, which no longer need their dependencies.
                let (uid, desired) = (other.uid(), other.record().desired);
                let is_affected = match desired {
                    Desired::Running => {
                        other.is_alive() || will_start(cx, other) || other.is_engine_lost()
                    }
                    Desired::Stopped => false,
                    Desired::Deleted => true,
                };
                if edge.condition.requires_running() && is_affected && found.insert(uid.clone()) {
                    order.extend((desired == Desired::Running).then(|| uid.clone()));
                    stack.push(uid.clone());
                }
            }
        }
        order
    }
}

/// Returns true if the workload needs its dependencies now: it is running, or is about to
/// restart without waiting for them.
pub(super) fn needs_dependencies(cx: &Cx, workload: &Workload) -> bool {
    workload.is_alive() || workload.is_admitted() && will_start(cx, workload)
}

/// Returns true if the workload is going to be started or retried.
pub(super) fn will_start(cx: &Cx, workload: &Workload) -> bool {
    // A workload without a container does not count as finished, because its last recorded exit may
    // belong to an older version of the workload.
    let is_done = workload.has_finished() && workload.record().current.is_some();
    let stays_down =
        is_done || workload.retries_exhausted() || workload.gave_up_on_crash_loop(cx.env.context());
    let is_eligible = workload.needs_update() || !stays_down;
    workload.record().desired == Desired::Running && is_eligible && !workload.is_engine_lost()
}

/// Returns the dependencies of `workload` whose stop or removal is blocked by dependents.
pub(super) fn blocked_dependencies(cx: &Cx, workload: &Workload) -> Vec<Uid> {
    let is_blocked = |other: &Workload| !other.dependencies().blocking_dependents.is_empty();
    let mut all = dependencies_of(cx, workload);
    all.retain(|uid| cx.workloads.get(uid).is_some_and(is_blocked));
    all
}

/// Assigns each workload its position in the order in which workloads are stopped at shutdown:
/// dependents before their dependencies.
pub(crate) fn assign_drain_ranks(cx: &mut Cx) {
    cx.workloads.iter_mut().for_each(|workload| workload.reset_drain_rank());
    let mut dependents: BTreeMap<Uid, usize> = BTreeMap::new();
    for workload in cx.workloads.iter() {
        dependents.entry(workload.uid().clone()).or_default();
        for other in dependencies_of(cx, workload) {
            *dependents.entry(other).or_default() += 1;
        }
    }
    let leaves = dependents.iter().filter(|(_, count)| **count == 0);
    let mut stack: Vec<Uid> = leaves.map(|(uid, _)| uid.clone()).collect();
    while let Some(workload) = stack.pop().and_then(|uid| cx.workloads.get(&uid)) {
        let rank = workload.drain_rank();
        for other in dependencies_of(cx, workload) {
            cx.update(&other, |workload, _| workload.drain_after(rank));
            if let Some(count) = dependents.get_mut(&other) {
                *count -= 1;
                if *count == 0 {
                    stack.push(other);
                }
            }
        }
    }
}
