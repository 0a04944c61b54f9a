//! Tracks stop signals that were sent, and containers that do not exit in response.

use super::{Slot, Workload};
use crate::domain::ids::{ContainerId, TaskId};
use crate::domain::record::{Desired, StopRequest};
use crate::domain::runtime::{EngineError, EngineErrorKind};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::limits;

/// Stop signals that were sent or requested, and the deadlines after which SIGKILL follows.
#[derive(Debug, Default)]
pub struct StopState {
    /// When SIGKILL follows the stop signal that was sent to the container.
    pub deadline: Option<BootInstant>,
    /// True if the agent is repeating a container stop that was already in the workload's record,
    /// so the stop signal may have been sent before.
    pub(super) is_repeated: bool,
    /// The ID and start time of the container that was sent SIGKILL because it did not exit after
    /// its stop signal.
    killed: Option<StopRequest>,
    /// The deadline for a leftover stop request on a container that should now keep running. If the
    /// container exits before this time, the agent counts the exit as requested and not as a crash.
    pub(super) unconfirmed_until: Option<BootInstant>,
    /// When SIGKILL follows the stop signal sent to the container kept for rollback, which was
    /// started outside the agent.
    pub previous_deadline: Option<BootInstant>,
    /// A signal that a user requested and that has not been sent yet.
    pub pending_kill: Option<UserSignal>,
}

/// A signal that a user requested with `bargee kill`.
#[derive(Debug)]
pub struct UserSignal {
    /// The background task that reports to the user whether the requested signal was sent.
    pub task: TaskId,
    /// The signal to send to the container's main process, such as `SIGHUP`.
    pub signal: String,
}

impl Workload {
    /// Returns the signals that were sent to or requested for the workload's containers, and when
    /// SIGKILL follows.
    pub fn stop_state(&self) -> &StopState {
        &self.stop
    }

    /// Returns the stop signal configured for one of the workload's containers. The manifest's
    /// signal does not apply to containers that await removal or are kept for rollback, because
    /// they may come from older manifests.
    pub fn stop_signal(&self, slot: Slot) -> Option<&String> {
        let configured = self.record.manifest.spec.stop.signal.as_ref().filter(|_| slot.may_run());
        configured.or_else(|| self.details(slot)?.stop_signal.as_ref())
    }

    /// Records that the stop signal is about to be sent to one of the workload's containers, and
    /// returns the container's ID. When the agent is stopping all workloads, `drain_grace` replaces
    /// the manifest's grace period.
    pub fn prepare_stop(
        &mut self,
        slot: Slot,
        drain_grace: Option<Millis>,
        context: Context,
    ) -> Option<ContainerId> {
        let details = self.details(slot)?;
        let (id, started_at_ns) = (details.id.clone(), details.started_at_ns);
        let configured = self.record.manifest.spec.stop.grace;
        let mut grace = drain_grace.unwrap_or(configured);
        if self.stop_after_disconnect().is_some() {
            // The leader waits only for the manifest's grace period before it starts a replacement.
            grace = grace.min(configured);
        }
        *self.stop_deadline_mut(slot) = Some(context.now.instant + grace);
        if slot.may_run() {
            let unhealthy =
                drain_grace.is_none() && slot == Slot::Current && self.stop_is_for_health();
            if unhealthy {
                self.record_unhealthy_stop(context);
            }
            self.stop.is_repeated = self.stop_is_recorded(slot);
            let record = self.record.edit();
            record.requests.stop =
                Some(StopRequest { container: id.clone(), started_at_ns, unhealthy });
            record.removal_unblocked = record.desired == Desired::Deleted;
        }
        Some(id)
    }

    /// Records that SIGKILL is about to be sent to one of the workload's containers, and returns
    /// the container's ID. `slot` says which container, such as the current one or its replacement.
    pub fn prepare_kill(&mut self, slot: Slot, now: BootInstant) -> Option<ContainerId> {
        let id = self.details(slot)?.id.clone();
        *self.stop_deadline_mut(slot) = Some(now + Millis(limits::KILL_RETRY_MS));
        if slot.may_run() {
            self.stop.killed.clone_from(&self.record.requests.stop);
        }
        Some(id)
    }

    /// Handles a failed attempt to send a stop signal or SIGKILL to one of the workload's
    /// containers. `slot` says which container, such as the current one or its replacement.
    pub fn on_signal_failed(&mut self, slot: Slot, error: &EngineError, context: Context) {
        match error.kind {
            // The signal failed because the container is no longer running. Inspect it to confirm
            // that.
            EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict => self.mark_stale(slot),
            _ => self.inspect_later(slot, context),
        }
    }

    /// Queues a signal that a user requested, to be sent without delay.
    pub fn on_signal_requested(&mut self, task: TaskId, signal: String) {
        self.stop.pending_kill = Some(UserSignal { task, signal });
        self.operation.retry_at = None;
    }

    /// Takes the signal that a user requested, in order to send or discard it.
    pub fn take_user_signal(&mut self) -> Option<UserSignal> {
        self.stop.pending_kill.take()
    }

    pub(super) fn stop_deadline_mut(&mut self, slot: Slot) -> &mut Option<BootInstant> {
        match slot {
            Slot::Current | Slot::Next => &mut self.stop.deadline,
            Slot::Retired => &mut self.cleanup.retired_deadline,
            Slot::Previous => &mut self.stop.previous_deadline,
        }
    }

    /// Shortens the grace periods of the workload's container stops in progress, so that they end
    /// by `latest`.
    pub fn shorten_stops(&mut self, latest: BootInstant) {
        self.hooks.stop.iter_mut().for_each(|stop| stop.shorten(latest));
        for slot in [Slot::Current, Slot::Retired, Slot::Previous] {
            let deadline = self.stop_deadline_mut(slot);
            *deadline = deadline.map(|at| at.min(latest));
        }
    }

    /// Marks the requested restarts as completed.
    pub fn complete_restart(&mut self) {
        if self.record.requests.restart.is_pending() {
            self.verify_in_place();
        }
        self.record.edit().requests.restart.complete();
    }

    /// Forgets the stop of the current container, which has exited or was replaced.
    pub(super) fn clear_stop(&mut self) {
        if self.record.requests.stop.is_some() {
            self.record.edit().requests.stop = None;
        }
        self.stop.deadline = None;
    }

    /// Returns true if the workload's record has a stop request that matches the ID and last
    /// observed start time of the given container.
    pub fn stop_is_recorded(&self, slot: Slot) -> bool {
        let stop = self.record.requests.stop.as_ref().zip(self.details(slot));
        stop.is_some_and(|(stop, run)| {
            stop.container == run.id && stop.started_at_ns == run.started_at_ns
        })
    }

    /// Returns true if the current container's stop has begun and it has not exited yet.
    pub fn is_being_stopped(&self) -> bool {
        let recorded = self.stop.deadline.is_some() && self.stop_is_recorded(Slot::Current);
        recorded && self.may_be_running(Slot::Current)
    }

    /// Returns true if the container that is being stopped has already been sent SIGKILL.
    pub fn was_killed(&self) -> bool {
        self.stop.killed.is_some() && self.stop.killed == self.record.requests.stop
    }

    /// Expires a container stop request left by an agent that crashed during an update or while
    /// stopping all workloads. The stop signal may never have been sent. An exit within the grace
    /// period counts as requested. After that period the request is dropped, and an exit counts
    /// normally.
    pub(super) fn expire_unconfirmed_stop(&mut self, context: Context) {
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
            self.record.edit().requests.stop = None;
        }
    }
}
