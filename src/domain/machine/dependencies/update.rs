//! An update of what others depend on: those that ask for it are stopped before, outermost first,
//! and start again after it.

use std::collections::BTreeSet;

use crate::domain::declared::RestartPolicy;
use crate::domain::dependencies::{Condition, OnUpdate, UnmetDependency};
use crate::domain::lifecycle::{Slot, Workload};
use crate::domain::machine::Reconciler;
use crate::domain::names::Uid;
use crate::domain::plan::Decision;
use crate::domain::record::Desired;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// With it the version that there is goes, and nobody is to be without it who asked for that.
fn replaces_running_revision(workload: &Workload, decision: &Decision) -> bool {
    let is_replacement = matches!(
        decision,
        Decision::Stop(Slot::Current) | Decision::Start(Slot::Next) | Decision::RetireForUpdate
    );
    // Nobody has anything of what has ended, and what goes down whatever they say is up again
    // soonest if nobody is waited for. A way back is not to be held up either.
    let has_exited = !workload.may_be_running(Slot::Current);
    let is_requested = workload.rebuild_pending()
        || workload.record.restarts_requested != workload.record.restarts_completed;
    let is_urgent = has_exited
        || is_requested
        || workload.must_stop_for_health()
        || workload.previous_matches_desired();
    let is_update = workload.needs_update() && workload.record.desired == Desired::Running;
    is_replacement && is_update && !is_urgent
}

/// Who is in the way of an update.
#[derive(Default)]
struct AffectedDependents {
    all: BTreeSet<Uid>,
    /// They end by themselves, or somebody ends them.
    must_wait: bool,
    /// From then on one of those is not awaited any longer.
    until: Option<BootInstant>,
}

impl Reconciler {
    /// Whether nobody is in the way of `decision`. Those that are and may be stopped are told.
    pub(super) fn stop_dependents_for_update(&mut self, uid: &Uid, decision: &Decision) -> bool {
        let Some(workload) = self.workloads.get(uid) else { return false };
        if !replaces_running_revision(workload, decision) {
            return true;
        }
        let previous = workload.dependencies.affected_dependents.clone();
        let AffectedDependents { all, must_wait, until } = self.find_affected_dependents(uid);
        let alive =
            |uid: &&Uid| self.workloads.get(uid).is_some_and(|workload| workload.is_alive());
        let running: BTreeSet<Uid> = all.iter().filter(alive).cloned().collect();
        // Whoever does not depend on it any more, or would be down for as long as somebody else has
        // to be waited for, goes on.
        previous
            .iter()
            .filter(|o| must_wait || !all.contains(o))
            .for_each(|o| self.release_from_update(o, uid));
        for other in previous.symmetric_difference(&all) {
            self.with_workload(other, |workload, _| {
                if !workload.dependencies.affected_by.remove(uid) {
                    workload.dependencies.affected_by.insert(uid.clone());
                }
            });
        }
        let may_stop =
            all.iter().filter(|other| !must_wait && !self.has_running_dependent(other, &running));
        let to_stop: Vec<Uid> =
            may_stop.filter(|other| !self.is_stopped_for_update_of(other, uid)).cloned().collect();
        for other in &to_stop {
            self.with_workload(other, |workload, _| {
                workload.dependencies.stopped_for.insert(uid.clone());
            });
            self.mark(other);
        }
        self.with_workload(uid, |workload, _| {
            (
                workload.dependencies.affected_dependents,
                workload.dependencies.dependents_wait_deadline,
            ) = (all, until)
        });
        running.is_empty() && !must_wait
    }

    fn is_stopped_for_update_of(&self, uid: &Uid, other: &Uid) -> bool {
        self.workloads
            .get(uid)
            .is_some_and(|workload| workload.dependencies.stopped_for.contains(other))
    }

    /// One of `living` has to be stopped before it.
    fn has_running_dependent(&self, uid: &Uid, running: &BTreeSet<Uid>) -> bool {
        let Some(workload) = self.workloads.get(uid) else { return false };
        self.dependents.of(&workload.record.manifest.key).any(|other| running.contains(other))
    }

    /// All that are to be stopped before the update of `uid`, over any number of edges.
    fn find_affected_dependents(&self, uid: &Uid) -> AffectedDependents {
        let mut found = AffectedDependents::default();
        let mut stack = vec![uid.clone()];
        while let Some(uid) = stack.pop() {
            let Some(key) = self.workloads.get(&uid).map(|workload| &workload.record.manifest.key)
            else {
                continue;
            };
            for other in self.dependents.of(key) {
                let Some(workload) = self.workloads.get(other) else { continue };
                let Some(edge) = workload.record.manifest.spec.depends_on.get(key) else {
                    continue;
                };
                let is_blocked = workload.record.desired != Desired::Running
                    && !workload.dependencies.blocking_dependents.is_empty();
                if is_blocked || !workload.is_alive() && !self.will_start(workload) {
                    // It has nothing of it, nor does who depends on it; or it would be gone if that
                    // did not keep it, and is not stopped for anything else.
                    continue;
                }
                let restarts = match edge.on_update {
                    OnUpdate::Ignore => continue,
                    OnUpdate::Restart => true,
                    // It is replaced anyway.
                    OnUpdate::Wait => workload.dependencies.readiness.update_pending,
                };
                // What is to be replaced itself is not stopped before all is there for that: it is
                // stopped once.
                let (is_job, until) = self.is_running_job(workload);
                found.until = found.until.into_iter().chain(until).min();
                let should_run = workload.record.desired == Desired::Running;
                found.must_wait |= match restarts && should_run {
                    true => is_job || workload.dependencies.readiness.preparing_update,
                    false => self.needs_dependencies(workload),
                };
                if found.all.insert(other.clone()) && restarts {
                    stack.push(other.clone());
                }
            }
        }
        found
    }

    /// A job would have to begin once more, as it has to for its own update. One that is started
    /// again after a failure may be a service as well, and is one after a while: when that is.
    fn is_running_job(&self, workload: &Workload) -> (bool, Option<BootInstant>) {
        let policy = workload.record.manifest.spec.restart.policy;
        if policy == RestartPolicy::Always
            || workload.dependencies.readiness.update_pending
            || !workload.is_alive()
        {
            return (false, None);
        }
        if policy == RestartPolicy::Never {
            return (true, None);
        }
        let since = workload.running_since(self.context()).unwrap_or(self.now.instant);
        let until = since + Millis(limits::JOB_MS);
        if until > self.now.instant { (true, Some(until)) } else { (false, None) }
    }

    /// The update has taken place, or is not to be for the time being: whoever made way for it
    /// starts again, when all is there that it needs or after a minute.
    pub(in crate::domain::machine) fn release_affected_dependents(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        let affected = std::mem::take(&mut workload.dependencies.affected_dependents);
        for other in affected {
            self.with_workload(&other, |workload, _| {
                workload.dependencies.affected_by.remove(uid);
            });
            self.release_from_update(&other, uid);
        }
    }

    /// `uid` does not make way for the update of `other` any longer.
    fn release_from_update(&mut self, uid: &Uid, other: &Uid) {
        let wait_expires_at = self.deadline_in(limits::DEPENDENTS_WAIT_MS);
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        if workload.dependencies.stopped_for.remove(other)
            && workload.dependencies.stopped_for.is_empty()
        {
            workload.dependencies.wait_expires_at = Some(wait_expires_at);
            self.mark(uid);
        }
    }

    /// What `w` makes way for, to be shown.
    pub(super) fn awaited_updates(&self, workload: &Workload) -> Vec<UnmetDependency> {
        let updated =
            workload.dependencies.stopped_for.iter().filter_map(|uid| self.workloads.get(uid));
        let unmet = updated.map(|other| UnmetDependency {
            key: other.record.manifest.key.clone(),
            condition: Condition::Running,
            is_being_replaced: true,
        });
        unmet.collect()
    }
}
