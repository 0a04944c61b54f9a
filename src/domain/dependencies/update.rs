//! Coordinates the update of a workload that others depend on. Dependents that request it are
//! stopped before the update, each after its own dependents, and are started again afterward.

use super::DependencyGraph;
use crate::domain::ids::Uid;
use crate::domain::reconcile::decision::Decision;
use crate::domain::record::Desired;
use crate::domain::spec::{Condition, UnmetDependency};
use crate::domain::state::Cx;
use crate::domain::time::Millis;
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
    // exited, it must stop anyway (restart, failed health check or lost network), or the
    // update is a rollback. Waiting would only prolong the outage.
    let has_exited = !workload.may_be_running(Slot::Current);
    let is_requested = workload.record().requests.restart.is_pending();
    let is_urgent = has_exited
        || is_requested
        || workload.must_stop_for_health()
        || workload.has_lost_namespace(Slot::Current)
        || workload.previous_matches_desired();
    let is_update = workload.needs_update() && workload.record().desired == Desired::Running;
    is_replacement && is_update && !is_urgent
}

impl DependencyGraph {
    /// Returns true if no dependent workload blocks the update step `decision`. Otherwise requests
    /// a stop of the blocking dependents that may be stopped for the update.
    pub(super) fn stop_dependents_for_update(
        &mut self,
        cx: &mut Cx,
        uid: &Uid,
        decision: &Decision,
    ) -> bool {
        let Some(workload) = cx.workloads.get(uid) else { return false };
        if !replaces_running_revision(workload, decision) {
            return true;
        }
        let (plan, changed) = self.refresh_plan(cx, workload);
        // Change a dependent only if needed, because each change makes the next call visit it.
        for other_uid in &changed {
            let state = cx.workloads.get(other_uid).map(Workload::dependencies);
            let is_stopped = state.is_some_and(|state| state.stopped_for.contains(uid));
            let was_affected = cx.workloads.get(uid).is_some_and(|updated| {
                updated.dependencies().affected_dependents.contains(other_uid)
            });
            let is_affected = plan.affects(other_uid);
            // A workload that was stopped for its dependency's update may start again if it no
            // longer has that dependency. If the update is delayed, all workloads stopped for it may
            // start again, to avoid downtime during the delay.
            if was_affected && is_stopped && (plan.must_wait() || !is_affected) {
                release_from_update(cx, other_uid, uid);
            }
            if was_affected && !is_affected {
                cx.update(uid, |updated, _| updated.remove_affected_dependent(other_uid));
                cx.update(other_uid, |other, _| other.leave_update_of(uid));
            } else if is_affected && !was_affected {
                cx.update(uid, |updated, _| updated.add_affected_dependent(other_uid));
                cx.update(other_uid, |other, _| other.join_update_of(uid));
            }
            if plan.may_stop(other_uid) && !is_stopped {
                cx.update_and_mark(other_uid, |other, _| other.stop_for_update_of(uid));
            }
        }
        let (deadline, is_clear) = (plan.deadline(cx), plan.is_clear());
        cx.update(uid, |workload, _| workload.on_update_planned(deadline));
        if !is_clear {
            self.updates.insert(uid.clone(), plan);
        }
        is_clear
    }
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

/// Extends the expiring wait of a workload that was stopped for a dependency's update, while that
/// dependency still has time to become healthy. The workload would otherwise start against
/// half-migrated data. The extension passes on to indirect dependents.
pub(super) fn wait_for_slow_dependencies(cx: &mut Cx, uid: &Uid) {
    let Some(workload) = cx.workloads.get(uid) else { return };
    if workload.dependencies().wait_expires_at.is_none_or(|at| at > cx.now()) {
        return;
    }
    let keys = workload.record().manifest.spec.depends_on.keys();
    let waits = keys.filter_map(|key| cx.workloads.by_key(key)).filter_map(|other| {
        let deadline = other.awaits_health_until();
        let deadline = deadline.map(|at| at + Millis(limits::DEPENDENTS_WAIT_MS));
        deadline.or(other.dependencies().wait_expires_at)
    });
    if let Some(at) = waits.max() {
        cx.update(uid, |workload, _| workload.extend_dependency_wait(at));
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
