//! Coordinates the update of a workload that others depend on. Dependents that request it are
//! stopped before the update, each after its own dependents, and are started again afterward.

use std::collections::BTreeSet;

use super::DependencyGraph;
use super::removal::{needs_dependencies, will_start};
use crate::domain::ids::Uid;
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::Desired;
use crate::domain::spec::{Condition, OnUpdate, RestartPolicy, UnmetDependency};
use crate::domain::state::Cx;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{Slot, Workload};
use crate::limits;

/// Returns true if `decision` takes down the workload's running container for an update, so that
/// dependent workloads must be handled first according to their `onUpdate` setting.
fn replaces_running_revision(workload: &Workload, decision: &Decision) -> bool {
    let is_replacement = matches!(
        decision,
        Decision::Stop(Slot::Current) | Decision::Start(Slot::Next) | Decision::RetireForUpdate
    );
    // An update does not wait for dependent workloads in three cases: the old container has already
    // exited, it must stop anyway (restart, rebuild, failed health check or lost network), or the
    // update is a rollback. Waiting would only prolong the outage.
    let has_exited = !workload.may_be_running(Slot::Current);
    let is_requested =
        workload.rebuild_pending() || workload.record().requests.restart.is_pending();
    let is_urgent = has_exited
        || is_requested
        || workload.must_stop_for_health()
        || workload.has_lost_network(Slot::Current)
        || workload.previous_matches_desired();
    let is_update = workload.needs_update() && workload.record().desired == Desired::Running;
    is_replacement && is_update && !is_urgent
}

/// The dependents that must stop or finish before a workload can be updated.
#[derive(Default)]
struct AffectedDependents {
    all: BTreeSet<Uid>,
    /// True if the update must wait for a dependent that it may not stop, until that dependent
    /// exits or the user stops it.
    must_wait: bool,
    /// The earliest time at which a workload's update stops waiting for a dependent job to finish.
    until: Option<BootInstant>,
}

impl DependencyGraph {
    /// Returns true if no dependent workload blocks the update step `decision`. Otherwise requests
    /// a stop of the blocking dependents that may be stopped for the update.
    pub(super) fn stop_dependents_for_update(
        &self,
        cx: &mut Cx,
        uid: &Uid,
        decision: &Decision,
    ) -> bool {
        let Some(workload) = cx.workloads.get(uid) else { return false };
        if !replaces_running_revision(workload, decision) {
            return true;
        }
        let previous = workload.dependencies().affected_dependents.clone();
        let AffectedDependents { all, must_wait, until } =
            self.find_affected_dependents(cx, workload);
        let running = cx.workloads.select(&all).filter(|other| other.is_alive());
        let running: BTreeSet<Uid> = running.map(Workload::uid).cloned().collect();
        // A workload that was stopped for its dependency's update may start again if it no longer
        // has that dependency. If the update is delayed, all workloads stopped for it may start
        // again, to avoid downtime during the delay.
        for other in previous.iter().filter(|other| must_wait || !all.contains(other)) {
            release_from_update(cx, other, uid);
        }
        for other in previous.difference(&all) {
            cx.update(other, |workload, _| workload.leave_update_of(uid));
        }
        for other in all.difference(&previous) {
            cx.update(other, |workload, _| workload.join_update_of(uid));
        }
        for other_uid in all.iter().filter(|_| !must_wait) {
            let Some(other) = cx.workloads.get(other_uid) else { continue };
            // Stop a dependent workload only after the workloads that depend on it have stopped.
            let is_needed =
                self.dependents_of(cx, other.key()).any(|(outer, _)| running.contains(outer.uid()));
            if !is_needed && !other.dependencies().stopped_for.contains(uid) {
                cx.update_and_mark(other_uid, |other, _| other.stop_for_update_of(uid));
            }
        }
        cx.update(uid, |workload, _| workload.on_update_planned(all, until));
        running.is_empty() && !must_wait
    }

    /// Finds all direct and transitive dependents that must stop or finish before a workload is
    /// updated.
    fn find_affected_dependents(&self, cx: &Cx, updated: &Workload) -> AffectedDependents {
        let mut found = AffectedDependents::default();
        let mut stack = vec![updated.key()];
        while let Some(key) = stack.pop() {
            for (workload, edge) in self.dependents_of(cx, key) {
                let is_blocked = workload.record().desired != Desired::Running
                    && !workload.dependencies().blocking_dependents.is_empty();
                if is_blocked || !workload.is_alive() && !will_start(cx, workload) {
                    // A dependency's update ignores a dependent workload that is not running and
                    // will not start. The update also ignores one that is already waiting for its
                    // own dependents before it stops or is removed.
                    continue;
                }
                let restarts = match edge.on_update {
                    OnUpdate::Ignore => continue,
                    OnUpdate::Restart => true,
                    // The dependent workload sets `onUpdate: wait`, but if it has a pending update
                    // of its own, it must stop anyway. The agent may then stop it for its
                    // dependency's update.
                    OnUpdate::Wait => workload.dependencies().readiness.update_pending,
                };
                // Two kinds of dependent workloads delay their dependency's update instead of being
                // stopped for it. A running job would have to start over. A workload that is still
                // preparing its own update would be stopped twice.
                let may_be_job =
                    workload.is_alive() && !workload.dependencies().readiness.update_pending;
                let policy = may_be_job.then_some(workload.record().manifest.spec.restart.policy);
                let until =
                    job_deadline(cx, workload).filter(|_| policy == Some(RestartPolicy::OnFailure));
                let is_job = policy == Some(RestartPolicy::Never) || until.is_some();
                found.until = found.until.into_iter().chain(until).min();
                let should_run = workload.record().desired == Desired::Running;
                found.must_wait |= match restarts && should_run {
                    true => is_job || workload.dependencies().readiness.preparing_update,
                    false => needs_dependencies(cx, workload),
                };
                if found.all.insert(workload.uid().clone()) && restarts {
                    stack.push(workload.key());
                }
            }
        }
        found
    }
}

/// Returns when updates of this workload's dependencies stop waiting for it to finish. A workload
/// with restart policy `on-failure` may be a job or a long-running service, so updates wait only
/// during its first 10 minutes.
fn job_deadline(cx: &Cx, workload: &Workload) -> Option<BootInstant> {
    let since = workload.running_since(cx.env.context()).unwrap_or(cx.now());
    Some(since + Millis(limits::MAX_JOB_RUNTIME_MS)).filter(|until| *until > cx.now())
}

/// Lets the workloads that were stopped for their dependency's update start again, because the
/// update has finished or is postponed. Each starts when its dependencies are met, or after a
/// minute.
pub(crate) fn release_affected_dependents(cx: &mut Cx, uid: &Uid) {
    let Some(workload) = cx.workloads.get_mut(uid) else { return };
    for other in workload.take_affected_dependents() {
        cx.update(&other, |workload, _| workload.leave_update_of(uid));
        release_from_update(cx, &other, uid);
    }
}

/// Records that workload `uid` no longer has to stay stopped for the update of workload
/// `other`.
fn release_from_update(cx: &mut Cx, uid: &Uid, other: &Uid) {
    let now = cx.now();
    if cx.workloads.get_mut(uid).is_some_and(|workload| workload.resume_after_update_of(other, now))
    {
        cx.workloads.mark(uid);
    }
}

/// Returns the dependencies whose updates keep `workload` stopped, for display in its status.
pub(super) fn awaited_updates(cx: &Cx, workload: &Workload) -> Vec<UnmetDependency> {
    let updated = cx.workloads.select(&workload.dependencies().stopped_for).map(Workload::key);
    let unmet = updated.chain(workload.stopped_for_remote()).map(|key| UnmetDependency {
        key: key.clone(),
        condition: Condition::Running,
        is_being_replaced: true,
    });
    unmet.collect()
}
