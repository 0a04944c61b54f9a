//! Limits concurrent container starts to a few, regardless of the number of workers. Other starts
//! wait in the order given by the manifests. Stops, removals and inspects never wait here.
//!
//! The creates and inspects that precede starts run in parallel and finish in any order. To keep
//! the start order that the manifests set with `schedule`, a start also waits, for a bounded time,
//! while such a call is in flight for a workload of a lower rank, which should start earlier.

use std::collections::BTreeSet;

use super::Operations;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::record::Desired;
use crate::domain::state::{Cx, PriorityQueue, QueueKey, Rank};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{Deferral, InFlightKind, Slot, Workload};
use crate::limits;

/// Returns true if an operation of this kind may be followed by a start of `workload`. A workload
/// whose calls have been timing out is excluded, so that it does not delay other starts on every
/// retry.
fn prepares_start(workload: &Workload, kind: InFlightKind) -> bool {
    let may_precede_start = match kind {
        InFlightKind::Inspect(_) | InFlightKind::Preflight(_) | InFlightKind::Create => true,
        // On containerd, the exited container is removed before its replacement is created.
        InFlightKind::Remove => !workload.may_be_running(Slot::Current),
        _ => false,
    };
    may_precede_start && workload.record().desired == Desired::Running && !workload.calls_time_out()
}

/// The container starts in flight, and the workloads waiting for a start slot.
#[derive(Debug, Default)]
pub(super) struct StartLimiter {
    in_flight: BTreeSet<OperationId>,
    /// The workloads waiting for a start slot. Some may no longer need to start, so each is planned
    /// again when its turn comes.
    waiting: BTreeSet<QueueKey>,
    /// The operations in flight that may be followed by a start, by the rank of their workload.
    preparations: PriorityQueue<OperationId, Rank>,
    /// When the first queued start stops waiting for the creates and inspects of workloads that
    /// should start before it.
    order_deadline: Option<BootInstant>,
}

impl StartLimiter {
    fn is_full(&self) -> bool {
        self.in_flight.len() >= limits::MAX_CONCURRENT_STARTS
    }

    /// Records an operation that was sent for `workload`, if it is a start or prepares one.
    pub fn begin(&mut self, id: OperationId, kind: InFlightKind, workload: &Workload) {
        if matches!(kind, InFlightKind::Start(_)) {
            self.in_flight.insert(id);
        } else if prepares_start(workload, kind) {
            self.preparations.set(&id, Rank::of(workload));
        }
    }

    /// Frees the start slot of an operation that has finished or was never sent, if it had one.
    pub fn end(&mut self, operation: OperationId) {
        self.in_flight.remove(&operation);
        self.preparations.remove(&operation);
    }

    /// Returns true if a workload of a lower rank than `rank` is still preparing its start.
    fn is_preparing_below(&self, rank: Rank) -> bool {
        self.preparations.lowest().is_some_and(|lowest| lowest < rank)
    }
}

impl Operations {
    /// Returns true if the workload may start now. Otherwise it waits, because no slot is free or
    /// another workload comes first, and is planned again when its turn comes.
    pub fn try_acquire_start_slot(&mut self, cx: &mut Cx, uid: &Uid) -> bool {
        let Some(workload) = cx.workloads.get_mut(uid) else { return false };
        let (limiter, key) = (&mut self.start_limiter, QueueKey::of(workload));
        let is_first = limiter.waiting.first().is_none_or(|first| key <= *first);
        if is_first && !limiter.is_full() && !limiter.is_preparing_below(key.rank) {
            limiter.waiting.remove(&key);
            return true;
        }
        limiter.waiting.insert(key);
        workload.defer(Deferral::StartSlot);
        // Write the record in the meantime, so that the start will not have to wait for the store.
        if workload.is_dirty() {
            cx.store.expedite_flush();
        }
        false
    }

    /// Takes the first workload that is waiting for a start slot, if it may start now.
    pub fn next_start(&mut self, now: BootInstant) -> Option<Uid> {
        let limiter = &mut self.start_limiter;
        let deadline = limiter.order_deadline.take();
        let rank = limiter.waiting.first().filter(|_| !limiter.is_full())?.rank;
        let deadline = deadline.unwrap_or(now + Millis(limits::START_ORDER_WAIT_MS));
        if now < deadline && limiter.is_preparing_below(rank) {
            limiter.order_deadline = Some(deadline);
            return None;
        }
        // The creates and inspects that exceeded the wait may hang, so later starts do not wait for
        // them either.
        while limiter.preparations.pop_if(|lowest| *lowest < rank).is_some() {}
        limiter.waiting.pop_first().map(|key| key.uid)
    }

    /// Returns when `next_start` has to be called again if nothing else happens.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.start_limiter.order_deadline
    }

    /// Removes a deleted workload from the queue of waiting starts.
    pub fn stop_waiting(&mut self, workload: &Workload) {
        self.start_limiter.waiting.remove(&QueueKey::of(workload));
    }
}
