//! Stops that were sent, and containers that do not end by them.

use super::lifecycle::{Context, Slot, Workload};
use super::record::Desired;
use super::time::{BootInstant, Millis};
use crate::limits;

impl Workload {
    /// When the stops that are under way are over.
    pub fn stop_deadlines_mut(&mut self) -> [&mut Option<BootInstant>; 3] {
        [&mut self.stop_deadline, &mut self.retired_deadline, &mut self.previous_deadline]
    }

    /// A stop of the very run that was last seen in `slot` was recorded.
    pub fn stop_is_recorded(&self, slot: Slot) -> bool {
        let stop = self.record.stop_request.as_ref().zip(self.observation(slot).details());
        stop.is_some_and(|(stop, run)| {
            stop.container == run.id && stop.started_at_ns == run.started_at_ns
        })
    }

    /// A stop was sent to the present run, which has not ended yet.
    pub fn is_being_stopped(&self) -> bool {
        let recorded = self.stop_deadline.is_some() && self.stop_is_recorded(Slot::Current);
        recorded && self.may_be_running(Slot::Current)
    }

    /// What was sent to the run that is being stopped, and what follows at the deadline.
    pub fn stop_message(&self) -> &'static str {
        // A process that waits for a disk or a server that is gone does not end by SIGKILL either.
        if self.killed.is_some() && self.killed == self.record.stop_request {
            "still running after SIGKILL, sending it again"
        } else {
            "stop signal sent, SIGKILL follows"
        }
    }

    /// An agent that died, in a drain or amid an update, may have sent a stop or not. What ends
    /// soon ended by it; what goes on for longer than a stop takes will not, and its end will be
    /// its own.
    pub(super) fn expire_unconfirmed_stop(&mut self, context: Context) {
        let still_running =
            self.stop_is_recorded(Slot::Current) && self.may_be_running(Slot::Current);
        let should_run = self.record.desired == Desired::Running;
        if !still_running || !should_run || self.stop_deadline.is_some() {
            self.unconfirmed_stop_until = None;
            return;
        }
        let wait = self.record.manifest.spec.stop.grace;
        let until = context.now.instant + wait + Millis(limits::KILL_RETRY_MS);
        let until = *self.unconfirmed_stop_until.get_or_insert(until);
        if until <= context.now.instant {
            self.unconfirmed_stop_until = None;
            self.record.stop_request = None;
            self.dirty = true;
        }
    }
}
