//! Computes the reconciler's next deadline from all of its timers, and handles the timers that have
//! expired.

use super::Reconciler;
use crate::domain::ids::Uid;
use crate::domain::reconcile::plan;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;

impl Reconciler {
    /// Returns when the reconciler needs an `Event::Deadline` if no other event arrives first.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let workloads = self.requeue_deadlines.first().map(|(tick, _)| *tick);
        let list = self.engine.next_list_at.filter(|_| self.engine.list_in_flight.is_none());
        let flush = self.store_state.next_flush.filter(|_| !self.store_state.dirty.is_empty());
        let journal = self.journal.next_deadline(self.engine_is_ready() && !self.is_suspended());
        let (pulls, directory) = (self.pulls.next_deadline(), self.directory_deadline());
        let (quiesce, drain) = (self.quiesce_deadline(), self.drain_deadline());
        let rare = [journal, pulls, directory, quiesce, drain, self.engine_wait_deadline()];
        [workloads, list, flush, self.start_limiter.next_deadline()]
            .into_iter()
            .chain(rare)
            .flatten()
            .min()
    }

    pub(super) fn process_expired_deadlines(&mut self) {
        while let Some((tick, uid)) = self.requeue_deadlines.first().cloned() {
            if tick > self.now.instant {
                break;
            }
            self.requeue_deadlines.pop_first();
            if let Some(workload) = self.workloads.get_mut(&uid) {
                workload.requeue_at = None;
            }
            self.mark(&uid);
        }
        self.fail_stalled_pulls();
        self.end_quiesce_if_expired();
        self.check_list_deadline();
    }

    /// Schedules the workload to be reconciled again at the next time when a timer could change its
    /// plan.
    pub(super) fn schedule_requeue(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        let requeue_at = plan::requeue_at(
            workload,
            Context { now: self.now, boot: &self.boot, timing: &self.timing },
        );
        if requeue_at == workload.requeue_at {
            return;
        }
        if let Some(old) = workload.requeue_at {
            self.requeue_deadlines.remove(&(old, uid.clone()));
        }
        workload.requeue_at = requeue_at;
        if let Some(tick) = requeue_at {
            self.requeue_deadlines.insert((tick, uid.clone()));
        }
    }

    /// Returns the instant `ms` milliseconds from now.
    pub(super) fn deadline_in(&self, ms: u64) -> BootInstant {
        self.now.instant + Millis(ms)
    }
}
