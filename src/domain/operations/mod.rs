//! Tracks the engine operations in flight for workloads, and limits how many run at a time.
//!
//! A workload has at most one operation in flight. Container starts share a few slots, and all
//! workloads whose engine calls have been timing out share a single slot.

use rustc_hash::FxHashMap;

use crate::domain::ids::{ContainerName, NameGenerator, OperationId, Uid, WorkloadKey};
use crate::domain::journal::WriteAhead;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::operation::OperationKind;
use crate::domain::state::Cx;
use crate::domain::workload::timeouts::LastTimeout;
use crate::domain::workload::{BlockedOn, Dispatch, InFlight, InFlightKind, Workload};
use crate::limits;
use start_limiter::StartLimiter;

mod new_container;
mod start_limiter;

pub(crate) use new_container::new_container;

/// The engine operations in flight for workloads, and the workloads waiting for a start slot.
#[derive(Debug)]
pub(crate) struct Operations {
    owners: FxHashMap<OperationId, Uid>,
    /// The operation that occupies the slot for workloads whose engine calls have been timing out.
    slow_operation: Option<OperationId>,
    start_limiter: StartLimiter,
    name_generator: NameGenerator,
}

impl Operations {
    /// Creates the state with nothing in flight. `seed` determines the generated container names.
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

    /// Generates the name for a new container of the workload with this key.
    pub fn next_container_name(&mut self, key: &WorkloadKey) -> ContainerName {
        self.name_generator.next_name(&key.name)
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
        let dispatch = match (write_ahead, kind) {
            (WriteAhead::Nothing, _) => Dispatch::Sent,
            (_, InFlightKind::Start(_)) => {
                Dispatch::AfterCommitOr(cx.deadline_in(limits::START_COMMIT_WAIT_MS))
            }
            _ => Dispatch::AfterCommit,
        };
        let workload = cx.workloads.get_mut(uid)?;
        let resource_update = op.resource_update().cloned();
        workload.operation.in_flight = Some(InFlight { id, kind, dispatch, resource_update });
        workload.observed.last_activity_seq = activity_seq;
        if !matches!(workload.blocked_on, Some(BlockedOn::HostPath(_))) {
            workload.blocked_on = None;
        }
        if workload.operation.last_timeout != LastTimeout::None {
            self.slow_operation = Some(id);
        }
        self.start_limiter.begin(id, kind, workload);
        self.owners.insert(id, uid.clone());
        Some(id)
    }

    /// Records that an operation has finished, and marks its workload as due. Returns the workload
    /// and the operation, or `None` if no workload is waiting for the result.
    pub fn finish(
        &mut self,
        cx: &mut Cx,
        operation: OperationId,
        timed_out: bool,
    ) -> Option<(Uid, InFlight)> {
        let uid = self.owners.remove(&operation)?;
        self.start_limiter.end(operation);
        let activity_seq = cx.workloads.activity_seq();
        let workload = cx.workloads.get_mut(&uid)?;
        let in_flight = workload.operation.in_flight.take_if(|current| current.id == operation)?;
        workload.observed.last_activity_seq = activity_seq;
        workload.operation.last_timeout =
            workload.operation.last_timeout.after(in_flight.kind, timed_out);
        self.release(cx, operation);
        cx.workloads.mark(&uid);
        Some((uid, in_flight))
    }

    /// Forgets an operation and frees its slots. If it had the slot for workloads whose engine calls
    /// time out, marks those workloads as due.
    fn release(&mut self, cx: &mut Cx, operation: OperationId) {
        self.owners.remove(&operation);
        self.start_limiter.end(operation);
        if self.slow_operation.take_if(|slow| *slow == operation).is_some() {
            cx.workloads.mark_if(|workload| workload.operation.last_timeout != LastTimeout::None);
        }
    }

    /// Handles the result of the commit that was written ahead of an operation.
    pub fn on_write_ahead_done(
        &mut self,
        cx: &mut Cx,
        uid: &Uid,
        operation: OperationId,
        durable: bool,
    ) {
        if !durable {
            self.cancel(cx, uid, operation);
        } else if let Some(in_flight) = in_flight_mut(cx, uid, operation) {
            in_flight.dispatch = Dispatch::Sent;
        }
        cx.workloads.mark(uid);
    }

    /// Cancels an engine operation whose write-ahead commit failed. The operation was never sent,
    /// and the workload is planned again later.
    fn cancel(&mut self, cx: &mut Cx, uid: &Uid, operation: OperationId) {
        if in_flight_mut(cx, uid, operation)
            .is_none_or(|in_flight| in_flight.dispatch == Dispatch::Sent)
        {
            // The operation did not wait for its commit and may have finished already. Only the
            // record has to be written again.
            if let Some(workload) = cx.workloads.get_mut(uid) {
                workload.persist.dirty = true;
            }
            return;
        }
        self.release(cx, operation);
        let retry_at = cx.retry_at();
        if let Some(workload) = cx.workloads.get_mut(uid) {
            let in_flight = workload.operation.in_flight.take();
            let is_stop = in_flight.is_some_and(|f| matches!(f.kind, InFlightKind::Signal(_)));
            if is_stop && !workload.stop.is_repeated {
                // The stop signal was never sent, so clear the stop request. An exit from now on is
                // the container's own, and a container that becomes healthy before the retry is not
                // stopped.
                workload.committed_record_mut().requests.stop = None;
            }
            workload.stop.deadline = None;
            workload.persist.dirty = true;
            workload.operation.retry_at = Some(retry_at);
        }
    }

    /// Lets a container start proceed without its commit if it has waited too long for the store.
    pub(crate) fn release_overdue_start(&self, cx: &mut Cx, uid: &Uid) {
        let now = cx.now();
        let Some(in_flight) =
            cx.workloads.get_mut(uid).and_then(|workload| workload.operation.in_flight.as_mut())
        else {
            return;
        };
        if matches!(in_flight.dispatch, Dispatch::AfterCommitOr(at) if at <= now) {
            in_flight.dispatch = Dispatch::Sent;
            cx.out.emit(Effect::Release(in_flight.id));
        }
    }

    /// Stops waiting for the log output of a failed update once the read's deadline has passed. A
    /// result that arrives later is ignored.
    pub(crate) fn abandon_overdue_output_read(&mut self, cx: &mut Cx, uid: &Uid) {
        let now = cx.now();
        let Some(workload) = cx.workloads.get_mut(uid) else { return };
        let Some(&InFlight { id: operation, kind, .. }) = workload.operation.in_flight.as_ref()
        else {
            return;
        };
        if matches!(kind, InFlightKind::ReadOutput(until) if until <= now) {
            workload.operation.in_flight = None;
            workload.store_failure_output("");
            self.release(cx, operation);
        }
    }

    /// Returns true if the workload must wait because its engine calls have been timing out. All
    /// such workloads share a single operation slot.
    pub(crate) fn must_wait_for_slow_slot(&self, workload: &Workload) -> bool {
        workload.operation.last_timeout != LastTimeout::None && self.slow_operation.is_some()
    }
}

fn in_flight_mut<'a>(
    cx: &'a mut Cx,
    uid: &Uid,
    operation: OperationId,
) -> Option<&'a mut InFlight> {
    let in_flight = cx.workloads.get_mut(uid)?.operation.in_flight.as_mut()?;
    (in_flight.id == operation).then_some(in_flight)
}
