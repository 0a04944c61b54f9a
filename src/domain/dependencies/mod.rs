//! Enforces dependencies between workloads. This module delays starts; its submodules order
//! removals, updates and stops at shutdown, and find cycles and conditions that can never be met.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::ports;
use crate::domain::reconcile::decision::{self, Decision, DependencyGate};
use crate::domain::record::Desired;
use crate::domain::spec::{Dependency, OnUpdate, UnmetDependency};
use crate::domain::state::Cx;
use crate::domain::status::{Blocker, BlockingDependents};
use crate::domain::workload::dependency_state::Readiness;
use crate::domain::workload::{Slot, Workload};
use blockers::Blockers;
use namespace_owners::NamespaceOwners;
use remote::RemoteDependencies;
use removal::{blocked_dependencies, needs_dependencies, will_start};
use update::awaited_updates;
use update_plan::UpdatePlan;

mod blockers;
pub mod cycle;
mod namespace_owners;
mod remote;
mod removal;
pub(crate) mod unsatisfiable;
mod update;
mod update_plan;
pub mod warnings;
mod window;

pub(crate) use removal::assign_drain_ranks;
pub(crate) use update::release_affected_dependents;
pub(crate) use window::check_window;

/// Debug builds compare each incrementally updated result with a full scan, up to this many
/// dependents.
const MAX_CHECKED_DEPENDENTS: usize = 64;

/// An index of the dependencies between workloads, so that a change costs only as much as the edges
/// it touches.
#[derive(Debug, Default)]
pub(crate) struct DependencyGraph {
    /// Maps a workload name to the workloads that depend on it, whether or not a workload with that
    /// name exists. Only current manifests count, not earlier versions.
    dependents: BTreeMap<WorkloadKey, BTreeSet<Uid>>,
    /// The last known blockers of each workload that waits for its dependents.
    blockers: BTreeMap<Uid, Blockers>,
    /// For each workload whose update affects its dependents, the cached plan of how to treat them.
    updates: BTreeMap<Uid, UpdatePlan>,
    pub remote: RemoteDependencies,
    pub namespace_owners: NamespaceOwners,
}

impl DependencyGraph {
    /// Returns the workloads that depend on the workload named `key`, each with the dependency that
    /// it declares.
    fn dependents_of<'a>(
        &self,
        cx: &'a Cx,
        key: &WorkloadKey,
    ) -> impl Iterator<Item = (&'a Workload, Dependency)> {
        let dependents = cx.workloads.select(self.dependents.get(key).into_iter().flatten());
        dependents
            .filter_map(|other| Some((other, *other.record().manifest.spec.depends_on.get(key)?)))
    }

    /// Adds a new or changed workload to the dependency index. Queues its dependencies for
    /// reconciliation, because their readiness is only tracked while they have dependents.
    pub fn index(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        for key in workload.record().manifest.spec.depends_on.keys() {
            if !self.dependents.contains_key(key) {
                // Update plans assume that a workload without dependents still has none.
                self.updates.clear();
            }
            self.dependents.entry(key.clone()).or_default().insert(uid.clone());
        }
        let mut due = dependencies_of(cx, workload);
        // An older workload with the same name may still be waiting for its dependents before it is
        // removed. Reconcile the older workload again, so that its removal does not block the new
        // one.
        due.extend(cx.workloads.being_removed(workload.key()).map(Workload::uid).cloned());
        if workload.record().desired == Desired::Deleted {
            // The workload is being removed from this node, so its cluster dependents must now use
            // the state of its instances on other nodes.
            let dependents = self.dependents_of(cx, workload.key()).map(|(other, _)| other);
            let from_cluster = dependents.filter(|other| other.is_from_cluster());
            due.extend(from_cluster.map(Workload::uid).cloned());
        }
        due.iter().for_each(|other| cx.workloads.mark(other));
    }

    /// Removes a workload from the dependency index before it is deleted or its spec changes.
    /// Queues for reconciliation the workloads whose stop or removal it may have blocked.
    pub fn unindex(&mut self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        self.blockers.remove(uid);
        self.updates.remove(uid);
        let blocked = blocked_dependencies(cx, workload);
        for key in workload.record().manifest.spec.depends_on.keys() {
            if self.dependents.get_mut(key).is_some_and(|uids| uids.remove(uid) && uids.is_empty())
            {
                self.dependents.remove(key);
            }
        }
        blocked.iter().for_each(|other| cx.workloads.mark(other));
    }

    /// Returns how the workload's dependencies and dependents currently restrict it.
    pub fn gate(&self, cx: &Cx, workload: &Workload) -> DependencyGate {
        match workload.record().desired {
            Desired::Running
                if workload.is_stopped_for_update() && !workload.must_not_be_interrupted() =>
            {
                DependencyGate::StopForDependencyUpdate
            }
            Desired::Running if unmet_dependencies(cx, &self.remote, workload).next().is_some() => {
                DependencyGate::WaitingForDependency
            }
            Desired::Stopped | Desired::Deleted if self.is_blocked_by_dependents(cx, workload) => {
                DependencyGate::WaitingForDependents
            }
            _ => DependencyGate::Open,
        }
    }

    /// Records whether the workload's old version should keep being restarted while its updated
    /// version waits for dependencies. The old version cannot run once its host port has moved.
    pub fn update_old_revision_active(&self, cx: &mut Cx, uid: &Uid) {
        let now = cx.now();
        update::wait_for_slow_dependencies(cx, uid);
        if cx.workloads.get_mut(uid).is_some_and(|workload| workload.reconsider_old_revision(now))
            && let Some(workload) = cx.workloads.get(uid)
            && will_start(cx, workload)
            && self.gate(cx, workload) == DependencyGate::WaitingForDependency
            && !ports::is_current_port_taken(cx, workload)
        {
            cx.update(uid, |workload, _| workload.keep_old_revision());
        }
    }

    /// Returns true if no dependent workload blocks `decision`, the workload's next step. If that
    /// step is a start, also records that the workload's dependencies were met, so that later
    /// restarts do not wait for them again.
    pub fn allows(&mut self, cx: &mut Cx, uid: &Uid, decision: &Decision) -> bool {
        if !self.stop_dependents_for_update(cx, uid, decision) {
            return false;
        }
        let Some(workload) = cx.workloads.get_mut(uid) else { return false };
        if decision::begins_new_run(workload, decision) {
            workload.on_dependencies_met();
        }
        if workload.record().desired != Desired::Running {
            workload.on_dependents_stopped();
        }
        if decision::leads_to_start(workload, decision) {
            let restarts_current = *decision == Decision::Start(Slot::Current);
            workload.admit_start(if restarts_current { Slot::Current } else { Slot::Next });
        }
        true
    }

    /// Records which workloads this workload is waiting for, for its status. `is_waiting` is true
    /// if it has work to do but is blocked by dependencies or dependents.
    pub fn record_waits(&mut self, cx: &mut Cx, uid: &Uid, is_waiting: bool, engine_ready: bool) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        let is_state_known = !workload.is_busy() && engine_ready;
        let is_stopped_for_update =
            workload.is_stopped_for_update() && !workload.is_alive() && will_start(cx, workload);
        if !is_waiting && !workload.is_pulling() && !is_state_known && !is_stopped_for_update {
            // Leave the list of awaited workloads in this workload's status unchanged while an
            // engine operation is in flight for it or the engine is not ready.
            return;
        }
        let wants_start = workload.record().desired == Desired::Running
            && (is_waiting || workload.is_pulling() || is_stopped_for_update);
        let waits_for = match wants_start {
            true if !workload.is_stopped_for_update() => {
                let unmet: Vec<_> = unmet_dependencies(cx, &self.remote, workload).collect();
                if unmet.is_empty() && is_waiting {
                    workload.stopped_namespace_owners()
                } else {
                    unmet
                }
            }
            true => awaited_updates(cx, workload),
            false => Vec::new(),
        };
        let blockers = if is_waiting {
            self.refresh_blockers(cx, workload)
        } else {
            self.blockers.remove(uid);
            BlockingDependents::default()
        };
        let should_run = workload.record().desired == Desired::Running;
        // A workload that must stop for a dependency's update keeps its own plan until its
        // dependents have stopped, because only that plan wakes it up again.
        let stops_dependents =
            workload.is_stopped_for_update() && workload.is_alive() && !blockers.is_empty();
        // If this workload's update is waiting for a dependency, the workloads that were stopped
        // for the update may start again in the meantime.
        let is_updating = (waits_for.is_empty() || stops_dependents)
            && (is_waiting && should_run
                || matches!(
                    workload.deferral(),
                    Some(Blocker::StartSlot | Blocker::EngineRestart)
                )
                || workload.is_being_replaced(cx.now()));
        cx.update(uid, |workload, _| workload.wait_for(waits_for, blockers));
        if is_state_known && !is_updating {
            self.updates.remove(uid);
            release_affected_dependents(cx, uid);
        }
    }

    /// Recomputes the workload's readiness as its dependents see it. If it changed, queues the
    /// workloads that wait on it for reconciliation.
    pub fn notify_dependents(&self, cx: &mut Cx, uid: &Uid) {
        let Some(workload) = cx.workloads.get(uid) else { return };
        let Some(status) = workload.status() else { return };
        let has_dependencies = !workload.record().manifest.spec.depends_on.is_empty();
        if !has_dependencies && !self.dependents.contains_key(workload.key()) {
            return;
        }
        let mut readiness = Readiness::new(
            workload,
            status,
            needs_dependencies(cx, workload),
            may_wait_indefinitely(cx, workload),
            cx.env.context(),
        );
        readiness.update_expected = is_update_expected(cx, workload);
        let previous = workload.dependencies().readiness;
        cx.update(uid, |workload, _| workload.publish_readiness(readiness));
        let Some(workload) = cx.workloads.get(uid).filter(|_| readiness != previous) else {
            return;
        };
        // A dependent that is being stopped for an update blocks that update until it exits.
        // There is thus no need to plan the update again when one begins to stop.
        let is_stopping = workload.is_stopped_for_update() && workload.is_alive();
        let blocks_differently = readiness.blocks_differently_from(previous);
        let mut to_mark = Vec::new();
        if blocks_differently || !is_stopping {
            to_mark.extend(blocked_dependencies(cx, workload));
        }
        if blocks_differently {
            to_mark.extend(workload.dependencies().affected_by.iter().cloned());
        }
        let dependents = self.dependents_of(cx, workload.key()).map(|(other, _)| other);
        let waiting = dependents.filter(|other| !other.dependencies().unmet.is_empty());
        to_mark.extend(waiting.map(Workload::uid).cloned());
        to_mark.iter().for_each(|other| cx.workloads.mark(other));
    }
}

/// Returns the existing workloads that `workload` depends on, including those being removed.
fn dependencies_of(cx: &Cx, workload: &Workload) -> Vec<Uid> {
    let keys = workload.record().manifest.spec.depends_on.keys();
    let removed = keys.clone().flat_map(|key| cx.workloads.being_removed(key));
    let active = keys.filter_map(|key| cx.workloads.by_key(key));
    removed.chain(active).map(Workload::uid).cloned().collect()
}

/// Returns the dependency conditions that currently keep the workload from starting. A
/// dependency's state on other nodes counts only if this node has no workload of that name.
fn unmet_dependencies<'a>(
    cx: &'a Cx,
    remote: &'a RemoteDependencies,
    workload: &'a Workload,
) -> impl Iterator<Item = UnmetDependency> + 'a {
    let is_waiting = workload.record().desired == Desired::Running && !workload.is_admitted();
    let all = workload.record().manifest.spec.depends_on.iter().filter(move |_| is_waiting);
    all.filter_map(move |(key, &desired)| {
        let Dependency { condition, on_update, required } =
            workload.effective_dependency(key, desired)?;
        let other = cx.workloads.by_key(key);
        let readiness = other.map(|other| other.dependencies().readiness).unwrap_or_default();
        // If a running workload and its dependency are both being updated, wait for the
        // dependency's update, so that the workload is replaced only once.
        let is_affected = workload.is_alive() || workload.dependencies().awaits_cluster_update;
        let updates_together =
            on_update != OnUpdate::Ignore && readiness.update_pending && is_affected;
        // `onUpdate` only protects a running container. A new revision, such as a migration, must
        // never start against a container that is about to be replaced.
        let follows_update = readiness.update_expected && workload.starts_new_revision();
        let is_being_replaced = (updates_together || follows_update) && readiness.meets(condition);
        let is_met = match other {
            Some(_) => readiness.meets(condition) && !is_being_replaced,
            None => remote.is_met(workload, key, condition) || remote.may_skip(workload),
        };
        let is_skipped = !required
            && match other {
                Some(other) if other.record().desired != Desired::Running => true,
                Some(_) => readiness.is_failing(condition),
                None => remote.is_unavailable(workload, key),
            };
        (!is_met && !is_skipped).then(|| UnmetDependency {
            key: key.clone(),
            condition,
            is_being_replaced,
        })
    })
}

/// Returns true if the workload waits for a dependency that no pending update will satisfy, so
/// that the wait may never end.
fn may_wait_indefinitely(cx: &Cx, workload: &Workload) -> bool {
    workload.dependencies().unmet.iter().any(|unmet| {
        let other = cx.workloads.by_key(&unmet.key);
        !unmet.is_being_replaced
            && !other.is_some_and(|other| other.dependencies().readiness.update_pending)
    })
}

/// Returns true if the workload has an update that waits for nothing that needs the user's help.
fn is_update_expected(cx: &Cx, workload: &Workload) -> bool {
    let will_be_met = |unmet: &UnmetDependency| {
        let other = cx.workloads.by_key(&unmet.key).map(|other| other.dependencies().readiness);
        unmet.is_being_replaced
            || other.is_some_and(|it| it.update_expected || it.should_meet(unmet.condition))
    };
    workload.has_update_ahead() && workload.dependencies().unmet.iter().all(will_be_met)
}
