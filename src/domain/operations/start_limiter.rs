//! Limits concurrent container starts to a few, regardless of the number of workers. Other starts
//! wait in the order given by the manifests. Stops, removals and inspects are not limited.
//!
//! The creates and inspects that precede starts run in parallel and finish in any order. To keep
//! the start order that the manifests set with `schedule`, a start also waits, for a bounded time,
//! while such a call is in flight for a workload that should start earlier.

use std::collections::BTreeSet;

use super::Operations;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::record::Desired;
use crate::domain::state::{Cx, PriorityQueue, QueueKey, Rank};
use crate::domain::status::Blocker;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{InFlightKind, Slot, Workload};
use crate::limits;

/// Returns true if an engine operation of this kind may lead to a start of `workload`, so that
/// later workloads should wait for it. Returns false if the workload's engine calls have been
/// timing out, so that its retries do not delay other starts.
fn prepares_start(workload: &Workload, kind: InFlightKind) -> bool {
    let may_precede_start = match kind {
        InFlightKind::Inspect(_) | InFlightKind::Preflight(_) | InFlightKind::Create => true,
        // On containerd, the exited container is removed before its replacement is created.
        InFlightKind::Remove => !workload.may_be_running(Slot::Current),
        _ => false,
    };
    may_precede_start && workload.record().desired == Desired::Running && !workload.calls_time_out()
}

/// The container starts in flight, and the workloads held back by the limit on concurrent starts.
#[derive(Debug, Default)]
pub(super) struct StartLimiter {
    in_flight: BTreeSet<OperationId>,
    /// The workloads held back by the limit on concurrent container starts. Some may no longer need
    /// to start, so each is reconciled again when its turn comes.
    waiting: BTreeSet<QueueKey>,
    /// The engine operations in flight that may be followed by a container start, sorted by their
    /// workload's position in the start order.
    preparations: PriorityQueue<OperationId, Rank>,
    /// When the first queued start stops waiting for the creates and inspects of workloads that
    /// should start before it.
    order_deadline: Option<BootInstant>,
}

impl StartLimiter {
    fn is_full(&self) -> bool {
        self.in_flight.len() >= limits::MAX_CONCURRENT_STARTS
    }

    /// Tracks an engine operation that was sent for `workload`, if it starts a container or
    /// prepares a start.
    pub fn begin(&mut self, id: OperationId, kind: InFlightKind, workload: &Workload) {
        if matches!(kind, InFlightKind::Start(_)) {
            self.in_flight.insert(id);
        } else if prepares_start(workload, kind) {
            self.preparations.set(&id, Rank::of(workload));
        }
    }

    /// Stops counting an engine operation that has finished or was never sent against the limit on
    /// concurrent container starts.
    pub fn end(&mut self, operation: OperationId) {
        self.in_flight.remove(&operation);
        self.preparations.remove(&operation);
    }

    /// Returns true if a workload that should start before the one at position `rank` in the start
    /// order is still having its container created or inspected.
    fn is_preparing_below(&self, rank: Rank) -> bool {
        self.preparations.lowest().is_some_and(|lowest| lowest < rank)
    }
}

impl Operations {
    /// Returns true if a call to start a container is still waiting for the engine's response.
    pub fn has_start_in_flight(&self) -> bool {
        !self.start_limiter.in_flight.is_empty()
    }

    /// Returns true if the workload may start its container now. Otherwise it waits, because too
    /// many starts are in flight or another workload comes first, and is reconciled again when its
    /// turn comes.
    pub fn try_acquire_start_slot(&mut self, cx: &mut Cx, uid: &Uid) -> bool {
        let Some(workload) = cx.workloads.get_mut(uid) else { return false };
        let (limiter, key) = (&mut self.start_limiter, QueueKey::of(workload));
        let is_first = limiter.waiting.first().is_none_or(|first| key <= *first);
        if is_first && !limiter.is_full() && !limiter.is_preparing_below(key.rank) {
            limiter.waiting.remove(&key);
            return true;
        }
        limiter.waiting.insert(key);
        workload.defer(Blocker::StartSlot);
        // Write the workload's record while its container start is queued, so that the start will
        // not have to wait for the store.
        if workload.is_dirty() {
            cx.store.expedite_flush();
        }
        false
    }

    /// Takes the first workload held back by the limit on concurrent container starts, if it may
    /// start now.
    pub fn next_start(&mut self, now: BootInstant) -> Option<Uid> {
        let limiter = &mut self.start_limiter;
        let deadline = limiter.order_deadline.take();
        let rank = limiter.waiting.first().filter(|_| !limiter.is_full())?.rank;
        let deadline = deadline.unwrap_or(now + Millis(limits::START_ORDER_WAIT_MS));
        if now < deadline && limiter.is_preparing_below(rank) {
            limiter.order_deadline = Some(deadline);
            return None;
        }
        // This container start has waited too long for the create and inspect calls of workloads
        // that should start first. Those calls may be hanging, so later starts do not wait for them
        // either.
        while limiter.preparations.pop_if(|lowest| *lowest < rank).is_some() {}
        limiter.waiting.pop_first().map(|key| key.uid)
    }

    /// Returns when the first queued container start stops waiting for workloads that should start
    /// before it.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.start_limiter.order_deadline
    }

    /// Removes a deleted workload from the queue of waiting starts.
    pub fn stop_waiting(&mut self, workload: &Workload) {
        self.start_limiter.waiting.remove(&QueueKey::of(workload));
    }
}
