//! Tracks stop signals that were sent, and containers that do not exit in response.

use super::{Slot, Workload};
use crate::domain::record::Desired;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::limits;

impl Workload {
    /// Returns the deadlines of all stops in progress: for the current, the first retired and the
    /// previous container.
    pub fn stop_deadlines_mut(&mut self) -> [&mut Option<BootInstant>; 3] {
        [
            &mut self.stop.deadline,
            &mut self.cleanup.retired_deadline,
            &mut self.stop.previous_deadline,
        ]
    }

    /// Returns true if the record has a stop request for exactly the container run that was last
    /// observed in `slot`.
    pub fn stop_is_recorded(&self, slot: Slot) -> bool {
        let stop = self.record.requests.stop.as_ref().zip(self.observation(slot).details());
        stop.is_some_and(|(stop, run)| {
            stop.container == run.id && stop.started_at_ns == run.started_at_ns
        })
    }

    /// Returns true if a stop signal was sent to the current container and it has not exited yet.
    pub fn is_being_stopped(&self) -> bool {
        let recorded = self.stop.deadline.is_some() && self.stop_is_recorded(Slot::Current);
        recorded && self.may_be_running(Slot::Current)
    }

    /// Returns true if the container that is being stopped has already been sent SIGKILL.
    pub fn was_killed(&self) -> bool {
        self.stop.killed.is_some() && self.stop.killed == self.record.requests.stop
    }

    /// Expires a stop request left by an agent that crashed during a drain or update, and whose
    /// signal may never have been sent. An exit soon afterward is attributed to the request. If the
    /// container outlasts the grace period, the request is dropped and a later exit counts
    /// normally.
    pub(crate) fn expire_unconfirmed_stop(&mut self, context: Context) {
        let still_running =
            self.stop_is_recorded(Slot::Current) && self.may_be_running(Slot::Current);
        let should_run = self.record.desired == Desired::Running;
        if !still_running || !should_run || self.stop.deadline.is_some() {
            self.stop.unconfirmed_until = None;
            return;
        }
        let wait = self.record.manifest.spec.stop.grace;
        let until = context.now.instant + wait + Millis(limits::KILL_RETRY_MS);
        let until = *self.stop.unconfirmed_until.get_or_insert(until);
        if until <= context.now.instant {
            self.stop.unconfirmed_until = None;
            self.record.requests.stop = None;
            self.persist.dirty = true;
        }
    }
}
