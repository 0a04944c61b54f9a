//! Starts are limited: a few calls in flight at once, whatever the number of workers, and the rest
//! waits in the order of the manifests. Stops, removals and looks never wait here.
//!
//! The creates and inspects that precede starts run in parallel and finish in any order. To keep
//! the order of `schedule`, a start also waits, for a bounded time, while such a call is in flight
//! for a workload of a lower rank.

use std::collections::{BTreeMap, BTreeSet};

use super::Reconciler;
use crate::domain::effect::OperationId;
use crate::domain::lifecycle::{InFlightKind, Slot, Workload};
use crate::domain::names::{Uid, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::slow::LastTimeout;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// Start priority of a workload; lower starts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Rank {
    source: u8,
    schedule: u32,
}

impl Rank {
    fn of(workload: &Workload) -> Self {
        Self {
            source: workload.record.source.reconcile_order(),
            schedule: workload.record.manifest.spec.schedule,
        }
    }
}

/// The place of a workload in a pass: by its source, then lower `schedule` first, then by key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct QueueKey {
    rank: Rank,
    key: WorkloadKey,
    /// The workload.
    pub(super) uid: Uid,
}

impl QueueKey {
    pub(super) fn of(workload: &Workload) -> Self {
        Self {
            rank: Rank::of(workload),
            key: workload.record.manifest.key.clone(),
            uid: workload.record.uid.clone(),
        }
    }
}

/// Steps in flight that a start may follow, indexed by step and by rank.
#[derive(Debug, Default)]
struct Preparations {
    ranks: BTreeMap<OperationId, Rank>,
    by_rank: BTreeSet<(Rank, OperationId)>,
}

impl Preparations {
    fn insert(&mut self, operation: OperationId, rank: Rank) {
        self.ranks.insert(operation, rank);
        self.by_rank.insert((rank, operation));
    }

    fn remove(&mut self, operation: OperationId) {
        if let Some(rank) = self.ranks.remove(&operation) {
            self.by_rank.remove(&(rank, operation));
        }
    }

    /// Returns a step whose workload has a lower rank than `rank`, if there is one.
    fn first_below(&self, rank: Rank) -> Option<OperationId> {
        self.by_rank.first().filter(|(lowest, _)| *lowest < rank).map(|(_, operation)| *operation)
    }
}

/// Returns true if a start of `w` may follow a step of this kind. A workload whose calls have been
/// timing out is excluded, so that it does not delay other starts on every retry.
fn prepares_start(workload: &Workload, kind: InFlightKind) -> bool {
    let may_precede_start = match kind {
        InFlightKind::Inspect(_) | InFlightKind::Preflight(_) | InFlightKind::Create => true,
        // On containerd, the exited container is removed before its replacement is created.
        InFlightKind::Remove => !workload.may_be_running(Slot::Current),
        _ => false,
    };
    may_precede_start
        && workload.record.desired == Desired::Running
        && workload.last_timeout == LastTimeout::None
}

/// Starts in flight, and workloads that wait for a place among them.
#[derive(Debug, Default)]
pub(super) struct StartLimiter {
    in_flight: BTreeSet<OperationId>,
    /// Some may not want to start any more: they are planned afresh when their turn comes.
    waiting: BTreeSet<QueueKey>,
    preparations: Preparations,
    /// When the first waiting workload stops waiting for the preparations of lower ranks.
    order_deadline: Option<BootInstant>,
}

impl StartLimiter {
    fn is_full(&self) -> bool {
        self.in_flight.len() >= limits::MAX_CONCURRENT_STARTS
    }

    /// Takes a place for `turn`, or puts it among those that wait: for a place, or behind one that
    /// comes first.
    fn try_admit(&mut self, queue_key: QueueKey) -> bool {
        let is_first = self.waiting.first().is_none_or(|first| queue_key <= *first);
        if is_first && !self.is_full() && self.preparations.first_below(queue_key.rank).is_none() {
            self.waiting.remove(&queue_key);
            return true;
        }
        self.waiting.insert(queue_key);
        false
    }

    /// Records a step that was sent for `w`, if it is a start or prepares one.
    pub(super) fn begin(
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

    /// The step ended or was not sent after all; its place is free, if it had one.
    pub(super) fn end(&mut self, operation: OperationId) {
        self.in_flight.remove(&operation);
        self.preparations.remove(operation);
    }

    /// Takes the first waiting workload, if it may start now.
    pub(super) fn next(&mut self, now: BootInstant) -> Option<QueueKey> {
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

    /// When [`Starts::next`] has to be called again if nothing else happens.
    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.order_deadline
    }

    /// The workload is gone.
    pub(super) fn remove(&mut self, queue_key: &QueueKey) {
        self.waiting.remove(queue_key);
    }
}

impl Reconciler {
    /// Whether the workload may be started now. One that may not waits, and is planned again when
    /// a place is free; its row is written meanwhile, so that the start need not wait for that.
    pub(super) fn try_acquire_start_slot(&mut self, uid: &Uid) -> bool {
        let Some(workload) = self.workloads.get_mut(uid) else { return false };
        let admitted = self.start_limiter.try_admit(QueueKey::of(workload));
        workload.dependencies.awaits_start_slot = !admitted;
        if !admitted && workload.dirty {
            self.store_state.next_flush = None;
            self.store_state.urgent = true;
        }
        admitted
    }
}
