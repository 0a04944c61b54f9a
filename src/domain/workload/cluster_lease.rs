//! Ties a workload with `stopAfterDisconnect` to its node's heartbeat lease in the cluster store.
//!
//! Such a workload starts only while the lease is live, and is stopped once the lease has not been
//! renewed for the configured time. The leader can then start a replacement on another node without
//! two instances running at once.

use crate::domain::cluster::assignment::HeartbeatLease;
use crate::domain::status::LeaseProblem;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::Workload;
use crate::limits;

/// The last renewal of the node's heartbeat lease that counts for a workload. Kept in memory only,
/// so that keep-alives cause no disk write.
#[derive(Debug, Default)]
pub(super) struct LeaseState {
    /// When the node sent the last acknowledged keep-alive, or `None` if that was before this agent
    /// process started.
    renewed_at: Option<BootInstant>,
    /// Until when a container may keep running while `renewed_at` is unknown.
    grace_until: BootInstant,
    /// Until when the workload may start a container.
    live_until: BootInstant,
    /// Why the workload may not start after `live_until`.
    problem: LeaseProblem,
}

impl Workload {
    /// Returns the workload's `stopAfterDisconnect` setting. Only a cluster workload can have one.
    pub fn stop_after_disconnect(&self) -> Option<Millis> {
        self.record.assignment.as_ref()?.stop_after_disconnect
    }

    /// Lets a container from before the agent's start keep running while the node reconnects.
    pub(super) fn begin_lease_grace(&mut self, now: BootInstant) {
        self.lease.grace_until = now + Millis(limits::CLUSTER_LEASE_GRACE_MS);
    }

    /// Records the node's latest heartbeat lease, or why no lease counts for this workload.
    pub fn update_lease(&mut self, lease: Result<HeartbeatLease, LeaseProblem>) {
        let state = &mut self.lease;
        state.renewed_at = lease.map(|lease| lease.renewed_at).ok().or(state.renewed_at);
        state.live_until = lease.map(|lease| lease.expires_at).unwrap_or_default();
        state.problem = lease.err().unwrap_or(LeaseProblem::Disconnected);
    }

    /// Returns why `stopAfterDisconnect` keeps the workload from starting, if it does.
    pub fn lease_problem(&self, now: BootInstant) -> Option<LeaseProblem> {
        let may_start = now < self.disconnect_stop_at()?.min(self.lease.live_until);
        (!may_start).then_some(self.lease.problem)
    }

    /// Returns true if `stopAfterDisconnect` has run out, so that none of the workload's containers
    /// may run.
    pub fn must_stop_for_disconnect(&self, now: BootInstant) -> bool {
        self.disconnect_stop_at().is_some_and(|at| at <= now)
    }

    /// Returns true if a stop that began before the agent restarted must end with SIGKILL now. The
    /// leader waits for one stop grace period only, and the time that is left of it is unknown.
    pub fn must_kill_for_disconnect(&self, now: BootInstant) -> bool {
        self.stop.is_repeated
            && !self.was_killed()
            && self.lease.renewed_at.is_none()
            && self.must_stop_for_disconnect(now)
    }

    /// Returns when the workload may no longer start and when it must stop, unless the lease is
    /// renewed. Yields nothing without `stopAfterDisconnect`.
    pub(super) fn lease_deadlines(&self) -> impl Iterator<Item = BootInstant> {
        self.disconnect_stop_at().into_iter().flat_map(|stop_at| [self.lease.live_until, stop_at])
    }

    fn disconnect_stop_at(&self) -> Option<BootInstant> {
        let limit = self.stop_after_disconnect()?;
        Some(self.lease.renewed_at.map_or(self.lease.grace_until, |at| at + limit))
    }
}
