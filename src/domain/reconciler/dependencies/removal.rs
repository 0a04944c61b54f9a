//! Delays the removal or cascading stop of a workload until its dependents have stopped, unless the
//! user forces it.

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::reconciler::Reconciler;
use crate::domain::record::Desired;
use crate::domain::workload::Workload;

impl Reconciler {
    /// Returns true if the workload's removal or cascading stop must wait for its dependents.
    pub(super) fn is_blocked_by_dependents(&self, workload: &Workload) -> bool {
        let has_successor = self.cx.workloads.by_key(workload.key()).is_some();
        let is_waiting = match workload.record().desired {
            Desired::Running => false,
            Desired::Stopped => workload.dependencies.stops_after_dependents,
            Desired::Deleted => !workload.record().removal_unblocked && !has_successor,
        };
        is_waiting && workload.is_alive() && !self.find_blocking_dependents(workload).is_empty()
    }

    /// Returns the keys of the dependents that block the workload's update, stop or removal.
    pub(super) fn find_blocking_dependents(&self, workload: &Workload) -> Vec<WorkloadKey> {
        let key = workload.key();
        if workload.record().desired == Desired::Running {
            let affected = self.cx.workloads.select(&workload.dependencies.affected_dependents);
            let blocking = affected.filter(|other| self.needs_dependencies(other));
            return blocking.map(|other| other.key().clone()).collect();
        }
        let others = self.dependents.of(key).filter_map(|uid| self.cx.workloads.get(uid));
        let blocking = others.filter(|other| {
            let edge = other.record().manifest.spec.depends_on.get(key);
            let should_run = other.record().desired == Desired::Running;
            let blocks = match workload.record().desired {
                // A cascading stop waits only for the dependents that are being stopped too.
                Desired::Stopped => other.is_alive() && !should_run,
                _ => self.needs_dependencies(other),
            };
            edge.is_some_and(|edge| edge.condition.requires_running()) && blocks
        });
        blocking.map(|other| other.key().clone()).collect()
    }

    /// Returns true if the workload needs its dependencies now: it is running, or is about to
    /// restart without waiting for them.
    pub(super) fn needs_dependencies(&self, workload: &Workload) -> bool {
        workload.is_alive() || workload.is_admitted() && self.will_start(workload)
    }

    /// Returns true if the workload is going to be started or retried.
    pub(super) fn will_start(&self, workload: &Workload) -> bool {
        // Without a current container, the last exit may belong to an older revision, so it does
        // not mean the workload has finished.
        let is_done = workload.has_finished() && workload.record().current.is_some();
        let stays_down = is_done
            || workload.retries_exhausted()
            || workload.gave_up_on_crash_loop(self.cx.env.context());
        let is_eligible = workload.needs_update() || !stays_down;
        workload.record().desired == Desired::Running && is_eligible && !workload.is_engine_lost()
    }

    /// Returns the dependencies of `workload` whose stop or removal is blocked by dependents.
    pub(super) fn blocked_dependencies(&self, workload: &Workload) -> Vec<Uid> {
        let is_blocked = |other: &Workload| !other.dependencies.blocking_dependents.is_empty();
        let mut all = self.dependencies(workload);
        all.retain(|uid| self.cx.workloads.get(uid).is_some_and(is_blocked));
        all
    }
}
