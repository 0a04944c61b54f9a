//! Tracks the engine operations in flight for workloads, and limits how many run at a time.
//!
//! A workload has at most one operation in flight. Only a few containers start at once, and all
//! workloads whose engine calls have been timing out may have only one operation in flight between
//! them.

use rustc_hash::FxHashMap;

use crate::domain::ids::{ContainerName, NameGenerator, OperationId, SnapshotId, Uid, WorkloadKey};
use crate::domain::journal::WriteAhead;
use crate::domain::protocol::{Effect, OperationKind};
use crate::domain::state::Cx;
use crate::domain::workload::{Dispatch, InFlight, InFlightKind, Workload};
use crate::limits;
use start_limiter::StartLimiter;

mod create_request;
mod stalled_pools;
mod start_limiter;

pub(crate) use create_request::create_request;
pub(crate) use stalled_pools::report_stalled_pools;

/// The engine operations in flight for workloads, and the workloads held back by the limit on
/// concurrent container starts.
#[derive(Debug)]
pub(crate) struct Operations {
    owners: FxHashMap<OperationId, Uid>,
    /// The operation in flight for a workload whose engine calls have been timing out. Such
    /// workloads take turns, one operation at a time.
    slow_operation: Option<OperationId>,
    start_limiter: StartLimiter,
    name_generator: NameGenerator,
}

impl Operations {
    /// Creates the tracker of engine operations, with none in flight. `seed` determines the
    /// generated container names.
    pub fn new(seed: u64) -> Self {
        Self {
            owners: FxHashMap::default(),
            slow_operation: None,
            start_limiter: StartLimiter::default(),
            name_generator: NameGenerator::new(seed),
        }
    }

    /// Returns the IDs of the operations in flight.
    #[cfg(test)]
    pub fn ids(&self) -> Vec<OperationId> {
        self.owners.keys().copied().collect()
    }

    /// Generates the name for a new container of the workload named `key`.
    pub fn next_container_name(&mut self, key: &WorkloadKey) -> ContainerName {
        self.name_generator.next_name(&key.name)
    }

    /// Generates the ID for a snapshot that is taken before the update to `generation`.
    pub fn next_snapshot_id(&mut self, generation: u64) -> SnapshotId {
        self.name_generator.next_snapshot_id(generation)
    }

    /// Records an operation as in flight for a workload and returns its ID. The caller sends it.
    pub fn begin(
        &mut self,
        cx: &mut Cx,
        uid: &Uid,
        kind: InFlightKind,
        op: &OperationKind,
        write_ahead: &WriteAhead,
    ) -> Option<OperationId> {
        let id = cx.out.next_operation_id();
        let activity_seq = cx.workloads.advance_activity_seq();
        let (now, latest) = (cx.now(), cx.deadline_in(limits::START_COMMIT_WAIT_MS));
        let workload = cx.workloads.get_mut(uid)?;
        let dispatch = match (write_ahead, kind) {
            (WriteAhead::Nothing, _) => Dispatch::Sent,
            (_, InFlightKind::Start(_)) => Dispatch::AfterCommitOr(latest),
            _ if kind.may_begin_stop() && workload.must_stop_for_disconnect(now) => {
                Dispatch::AfterCommitOr(latest)
            }
            _ => Dispatch::AfterCommit,
        };
        let resource_update = op.resource_update().cloned().map(Box::new);
        workload.begin_operation(InFlight { id, kind, dispatch, resource_update }, activity_seq);
        // A snapshot occupies no worker, and can take hours.
        if workload.calls_time_out() && !matches!(kind, InFlightKind::Snapshot(..)) {
            self.slow_operation = Some(id);
        }
        self.start_limiter.begin(id, kind, workload);
        self.owners.insert(id, uid.clone());
        Some(id)
    }

    /// Records that an engine operation has finished, and queues its workload for reconciliation.
    /// Returns the workload and the operation, or `None` if no workload is waiting for the result.
    pub fn finish(
        &mut self,
        cx: &mut Cx,
        id: OperationId,
        timed_out: bool,
    ) -> Option<(Uid, InFlight)> {
        let uid = self.owners.remove(&id)?;
        self.start_limiter.end(id);
        let activity_seq = cx.workloads.activity_seq();
        let workload = cx.workloads.get_mut(&uid)?;
        let in_flight = workload.finish_operation(id, timed_out, activity_seq)?;
        self.release(cx, id);
        cx.workloads.mark(&uid);
        Some((uid, in_flight))
    }

    /// Forgets an engine operation, so that it no longer counts against the concurrency limits.
    /// Workloads whose engine calls have been timing out take turns, one operation at a time. If
    /// this operation was theirs, they are queued for reconciliation.
    fn release(&mut self, cx: &mut Cx, operation: OperationId) {
        self.owners.remove(&operation);
        self.start_limiter.end(operation);
        if self.slow_operation.take_if(|slow| *slow == operation).is_some() {
            cx.workloads.mark_if(|workload| workload.calls_time_out());
        }
    }

    /// Handles the result of the store commit that must precede an engine operation. If the commit
    /// failed, an operation that was waiting for it is dropped, and the workload is reconciled
    /// again later.
    pub fn on_committed(&mut self, cx: &mut Cx, uid: &Uid, id: OperationId, durable: bool) {
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        if durable {
            workload.on_write_ahead_committed(id);
        } else if workload.on_write_ahead_failed(id, cx.env.context()) {
            self.release(cx, id);
        }
        cx.workloads.mark(uid);
    }

    /// Handles two timeouts of a workload's engine operation. A start or urgent stop that has
    /// waited too long for its store commit is sent anyway. A slow read of a failed update's logs
    /// is abandoned, and its result is ignored.
    pub fn end_overdue_waits(&mut self, cx: &mut Cx, uid: &Uid) {
        let now = cx.now();
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        if let Some(operation) = workload.take_overdue_operation(now) {
            cx.out.emit(Effect::Release(operation));
        }
        if let Some(read) = workload.take_overdue_output_read(now) {
            self.release(cx, read);
        }
    }

    /// Returns true if the workload must wait because its engine calls have been timing out. Only
    /// one such workload may have an operation in flight at a time.
    pub fn must_wait_for_slow_slot(&self, workload: &Workload) -> bool {
        workload.calls_time_out() && self.slow_operation.is_some()
    }
}
