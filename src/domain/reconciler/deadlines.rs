//! Computes the reconciler's next deadline from all of its timers, and handles the timers that have
//! expired.

use super::Reconciler;
use crate::domain::ids::Uid;
use crate::domain::reconcile::plan;
use crate::domain::time::BootInstant;

impl Reconciler {
    /// Returns when the reconciler needs an `Event::Deadline` if no other event arrives first.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let workloads = self.cx.workloads.next_deadline();
        let list = self.engine.next_list_at.filter(|_| self.engine.list_in_flight.is_none());
        let flush = self.cx.store.next_deadline();
        let journal = self.journal.next_deadline(self.engine_is_ready() && !self.cx.env.suspended);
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
        self.cx.workloads.mark_expired(self.cx.now());
        self.fail_stalled_pulls();
        self.end_quiesce_if_expired();
        self.check_list_deadline();
    }

    /// Schedules the workload to be reconciled again at the next time when a timer could change its
    /// plan.
    pub(super) fn schedule_requeue(&mut self, uid: &Uid) {
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        self.cx.workloads.set_requeue(uid, plan::requeue_at(workload, self.cx.env.context()));
    }
}
