//! Limits concurrent container starts to a few, regardless of the number of workers. Other starts
//! wait in the order given by the manifests. Stops, removals and inspects never wait here.
//!
//! The creates and inspects that precede starts run in parallel and finish in any order. To keep
//! the order of `schedule`, a start also waits, for a bounded time, while such a call is in flight
//! for a workload of a lower rank.

use std::collections::{BTreeMap, BTreeSet};

use super::Operations;
use crate::domain::ids::{OperationId, Uid};
use crate::domain::record::Desired;
use crate::domain::state::{Cx, QueueKey, Rank};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::workload::{Deferral, InFlightKind, Slot, Workload};
use crate::limits;

/// The in-flight engine operations that may be followed by a container start, indexed by operation
/// and by start priority.
#[derive(Debug, Default)]
struct Preparations {
    ranks: BTreeMap<OperationId, Rank>,
    by_rank: BTreeSet<(Rank, OperationId)>,
}

impl Preparations {
    pub(crate) fn insert(&mut self, operation: OperationId, rank: Rank) {
        self.ranks.insert(operation, rank);
        self.by_rank.insert((rank, operation));
    }

    pub(crate) fn remove(&mut self, operation: OperationId) {
        if let Some(rank) = self.ranks.remove(&operation) {
            self.by_rank.remove(&(rank, operation));
        }
    }

    /// Returns an operation whose workload has a lower rank than `rank`, and so starts earlier, if
    /// there is one.
    fn first_below(&self, rank: Rank) -> Option<OperationId> {
        self.by_rank.first().filter(|(lowest, _)| *lowest < rank).map(|(_, operation)| *operation)
    }
}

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
    preparations: Preparations,
    /// When the first queued start stops waiting for the creates and inspects of workloads that
    /// should start before it.
    order_deadline: Option<BootInstant>,
}

impl StartLimiter {
    fn is_full(&self) -> bool {
        self.in_flight.len() >= limits::MAX_CONCURRENT_STARTS
    }

    /// Returns true if the workload may start now. Otherwise queues it, because no slot is free or
    /// another workload comes first.
    fn try_admit(&mut self, queue_key: QueueKey) -> bool {
        let is_first = self.waiting.first().is_none_or(|first| queue_key <= *first);
        if is_first && !self.is_full() && self.preparations.first_below(queue_key.rank).is_none() {
            self.waiting.remove(&queue_key);
            return true;
        }
        self.waiting.insert(queue_key);
        false
    }

    /// Records an operation that was sent for `workload`, if it is a start or prepares one.
    pub(crate) fn begin(
        &mut self,
        operation: OperationId,
        kind: InFlightKind,
        workload: &Workload,
    ) {
        if matches!(kind, InFlightKind::Start(_)) {
            self.in_flight.insert(operation);
        } else if prepares_start(workload, kind) {
            self.preparations.insert(operation, Rank::of(workload));
        }
    }

    /// Frees the start slot of an operation that has finished or was never sent, if it had one.
    pub(crate) fn end(&mut self, operation: OperationId) {
        self.in_flight.remove(&operation);
        self.preparations.remove(operation);
    }

    /// Takes the first waiting workload, if it may start now.
    pub(crate) fn next(&mut self, now: BootInstant) -> Option<QueueKey> {
        let deadline = self.order_deadline.take();
        let rank = self.waiting.first().filter(|_| !self.is_full())?.rank;
        let deadline = deadline.unwrap_or(now + Millis(limits::START_ORDER_WAIT_MS));
        while let Some(operation) = self.preparations.first_below(rank) {
            if now < deadline {
                self.order_deadline = Some(deadline);
                return None;
            }
            // The call may hang, so later starts do not wait for it either.
            self.preparations.remove(operation);
        }
        self.waiting.pop_first()
    }
}

impl Operations {
    /// Returns true if the workload may start now. Otherwise it waits and is planned again when a
    /// start slot is free. Its record is flushed in the meantime, so that the start will not have
    /// to wait for the store.
    pub(crate) fn try_acquire_start_slot(&mut self, cx: &mut Cx, uid: &Uid) -> bool {
        let Some(workload) = cx.workloads.get_mut(uid) else { return false };
        let admitted = self.start_limiter.try_admit(QueueKey::of(workload));
        if !admitted {
            workload.defer(Deferral::StartSlot);
            if workload.is_dirty() {
                cx.store.expedite_flush();
            }
        }
        admitted
    }

    /// Takes the first workload that is waiting for a start slot, if it may start now.
    pub fn next_start(&mut self, now: BootInstant) -> Option<Uid> {
        self.start_limiter.next(now).map(|queue_key| queue_key.uid)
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
