//! Tracks when the reconciler visits a workload next, and why its pending work was put off.

use std::cmp::Reverse;

use crate::domain::status::Blocker;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{Dispatch, InFlightKind, Workload};

/// The workload's place in the reconciler's queues.
#[derive(Debug, Default)]
pub(super) struct ScheduleState {
    /// Why the last reconcile pass put off the workload's planned step.
    deferral: Option<Box<Blocker>>,
    /// The workload's position in the order in which a drain stops all workloads, if it has to stop
    /// later than usual because of its dependents.
    drain_rank: Option<DrainRank>,
}

/// A workload's position in the stop order of a drain, which stops all workloads. Workloads with
/// the same position are stopped in parallel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DrainRank {
    start_order: Reverse<(u8, u32)>,
    /// Number of dependency edges between this workload and a dependent with the same
    /// `start_order`. Dependents stop first.
    dependency_depth: u32,
}

impl Workload {
    /// Prepares the workload for planning by applying its expired timers.
    pub fn begin_pass(&mut self, context: Context) {
        self.schedule.deferral = None;
        self.expire_crash_loop(context);
        self.expire_unconfirmed_stop(context);
        self.check_timeout(context);
        self.check_cron(context);
        self.check_progress(context);
        self.check_undo_targets();
        self.complete_held_update();
        self.keep_unverified_snapshot();
        self.check_stable(context);
        self.release_snapshot();
        self.check_in_place(context);
        self.expire_call_failure(context);
        self.schedule_polls(context);
    }

    /// Records why the workload's planned step is put off in this reconcile pass.
    pub fn defer(&mut self, blocker: Blocker) {
        self.schedule.deferral = Some(Box::new(blocker));
    }

    /// Returns why the last reconcile pass put off the workload's planned step, if it did.
    pub fn deferral(&self) -> Option<&Blocker> {
        self.schedule.deferral.as_deref()
    }

    /// Returns true if the workload waited for a host port in the last reconcile pass.
    pub fn awaits_port(&self) -> bool {
        matches!(self.deferral(), Some(Blocker::HostPort(_)))
    }

    /// Returns the earliest future deadline at which the workload must be reconciled again, even if
    /// no event arrives.
    pub fn next_deadline(&self, context: Context) -> Option<BootInstant> {
        let operation_deadline = self.in_flight().and_then(|op| match (op.dispatch, op.kind) {
            (_, InFlightKind::ReadOutput(at)) | (Dispatch::AfterCommitOr(at), _) => Some(at),
            (Dispatch::Sent | Dispatch::AfterCommit, _) => None,
        });
        let deadlines = [
            operation_deadline,
            self.operation.retry_at,
            self.call_failure().and_then(|failure| failure.retry_at),
            self.observed.start_expected.as_ref().map(|start| start.deadline),
            self.stop.deadline,
            self.stop.unconfirmed_until,
            self.stop.previous_deadline,
            self.cleanup.retired_deadline,
            self.cleanup.removal_retry_at,
            self.dependencies.wait_expires_at,
            self.dependencies.dependents_wait_deadline,
            self.backoff_deadline(context),
            self.update_retry_at(),
            self.resize_retry_at(),
            self.stable_at(context),
            self.awaits_health_until(),
            self.start_deadline(),
            self.in_place_verified_at(),
            self.crash_loop_ends_at(context),
            self.timeout_at(context),
            self.auto_remove_at(),
            self.window_opens_at(),
            self.poll_due_at(),
            self.next_run_at(context),
        ];
        let deadlines = deadlines.into_iter().flatten().chain(self.lease_deadlines());
        deadlines.chain(self.hook_deadlines()).filter(|&at| at > context.now.instant).min()
    }

    /// Returns the workload's position in the stop order when all workloads are stopped (a drain).
    /// The workload that starts last stops first, except that no workload stops before its
    /// dependents.
    pub fn drain_rank(&self) -> DrainRank {
        let start_order =
            Reverse((self.record.source.reconcile_order(), self.record.manifest.spec.schedule));
        self.schedule.drain_rank.unwrap_or(DrainRank { start_order, dependency_depth: 0 })
    }

    /// Moves the workload back in the order in which a drain stops all workloads, so that it stops
    /// after `dependent`.
    pub fn drain_after(&mut self, dependent: DrainRank) {
        let after = DrainRank { dependency_depth: dependent.dependency_depth + 1, ..dependent };
        self.schedule.drain_rank = Some(self.drain_rank().max(after));
    }

    /// Resets the workload's position in the order for stopping all workloads to the default, which
    /// is the reverse of the start order.
    pub fn reset_drain_rank(&mut self) {
        self.schedule.drain_rank = None;
    }
}
