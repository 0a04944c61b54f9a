//! Tracks a workload's engine operation from its write-ahead commit to its result, and delays the
//! next one after a result that is unknown.

use crate::domain::ids::{CommitId, OperationId, TaskId};
use crate::domain::protocol::SnapshotStep;
use crate::domain::record::ResourceUpdate;
use crate::domain::runtime::anonymous_volume::VolumeCleanup;
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::domain::workload::call_failure::{CallFailure, EngineRestartWait};
use crate::domain::workload::{Slot, Workload};

/// The engine operation in flight, and the retry state after operations with unknown results.
#[derive(Debug, Default)]
pub(super) struct OperationState {
    /// The engine operation in progress. A workload has at most one.
    pub(super) in_flight: Option<InFlight>,
    /// No engine call is made before this time. Set after a call whose result is unknown, or when
    /// an inspect must be repeated.
    pub(super) retry_at: Option<BootInstant>,
    /// Number of consecutive engine calls whose result is unknown.
    pub(super) unknown_results: u32,
    /// Which kind of engine call last timed out. Workloads whose calls time out share a single
    /// worker.
    last_timeout: LastTimeout,
    /// The engine call that failed last and will be repeated.
    pub(super) failure: Option<Box<CallFailure>>,
    /// The revisions that have not started since a failure that called for an engine restart.
    pub(super) engine_restart_waits: Vec<EngineRestartWait>,
}

impl OperationState {
    /// Cancels the retry delay that earlier engine calls with unknown results have caused.
    pub(super) fn reset_retries(&mut self) {
        self.retry_at = None;
        self.unknown_results = 0;
    }
}

/// The engine operation that is in progress for a workload.
#[derive(Clone, PartialEq, Debug)]
pub struct InFlight {
    /// ID that matches the engine's result to this operation.
    pub id: OperationId,
    /// The engine call that is being made, which determines how its result is handled.
    pub kind: InFlightKind,
    /// Whether the operation was sent or is still waiting for its store commit.
    pub dispatch: Dispatch,
    /// The container resource limits that are applied as part of the engine operation, if any.
    pub resource_update: Option<Box<ResourceUpdate>>,
}

/// Whether an engine operation was sent or is waiting for its store commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dispatch {
    /// The operation was sent to the engine.
    Sent,
    /// The engine operation is sent once the store commit that records it is durable.
    AfterCommit,
    /// The engine operation is sent once the store commit that records it is durable, or at this
    /// time at the latest. Used for container starts, so that a stalled store does not keep a
    /// workload down, and for stops that `stopAfterDisconnect` requires.
    AfterCommitOr(BootInstant),
}

/// The kind of operation that is in progress for a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]

pub enum InFlightKind {
    /// Inspects the given container of the workload, such as the current one or its replacement.
    Inspect(Slot),
    /// Checks that the host paths which the container mounts exist.
    CheckPaths,
    /// Checks the preconditions, such as free host ports, of updating the workload to this
    /// generation.
    Preflight(u64),
    /// Creates the workload's new container under the name that was reserved for it.
    Create,
    /// Starts the given container of the workload, such as the current one or its replacement.
    Start(Slot),
    /// Sends the stop signal or SIGKILL to the given container of the workload, such as the current
    /// one or its replacement.
    Signal(Slot),
    /// Changes the resource limits of the current container.
    Resize,
    /// Sends a signal that a user requested with `bargee kill`. The task with this ID reports the
    /// result.
    Kill(TaskId),
    /// Reads the log output of a container whose update failed. The agent abandons the read at the
    /// given time.
    ReadOutput(BootInstant),
    /// Removes the first of the containers that are queued for removal.
    Remove,
    /// Deletes anonymous volumes of the workload, because it is being removed.
    RemoveVolumes(VolumeCleanup),
    /// Removes the image that the workload is leaving, to free disk space for the one it needs
    /// next.
    EvictImage,
    /// Undoes the changes to the engine that remain after a rollback.
    UndoUpdate,
    /// Runs a step for the snapshot of the workload's data, which was requested at this generation.
    Snapshot(SnapshotStep, u64),
    /// Removes the application's network, because its last workload is being removed.
    RemoveNetwork,
    /// Deletes the workload's record in the store commit with this ID. Unlike the other operations,
    /// this is not an engine call.
    DeleteRecord(CommitId),
}

impl InFlightKind {
    /// Returns true if an operation of this kind begins a stop, given that it waits for a commit. A
    /// stop with `preStop` hooks begins with an inspect.
    pub fn may_begin_stop(self) -> bool {
        matches!(self, Self::Signal(_) | Self::Inspect(_))
    }
}

/// Which kind of engine call last timed out for a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum LastTimeout {
    /// The workload's engine calls are not timing out.
    #[default]
    None,
    /// The last read-only call, such as an inspect, timed out.
    Read,
    /// The last call that modifies a container timed out. A successful read does not clear this,
    /// because it does not show that the next modifying call will work.
    Write,
}

impl LastTimeout {
    /// Returns whether a workload's read-only or modifying engine calls count as timing out, given
    /// the result of its latest call, of type `kind`.
    fn after(self, kind: InFlightKind, timed_out: bool) -> Self {
        let is_read = matches!(
            kind,
            InFlightKind::Inspect(_)
                | InFlightKind::CheckPaths
                | InFlightKind::Preflight(_)
                | InFlightKind::ReadOutput(_)
        );
        match (is_read, timed_out) {
            (false, true) => Self::Write,
            (true, _) if self == Self::Write => Self::Write,
            (true, true) => Self::Read,
            (_, false) => Self::None,
        }
    }
}

impl Workload {
    /// Returns the engine operation in progress, if any.
    pub fn in_flight(&self) -> Option<&InFlight> {
        self.operation.in_flight.as_ref()
    }

    /// Returns the kind of the engine operation in progress, if any.
    pub fn in_flight_kind(&self) -> Option<InFlightKind> {
        self.in_flight().map(|in_flight| in_flight.kind)
    }

    /// Returns true if an engine operation is in progress.
    pub fn is_busy(&self) -> bool {
        self.in_flight().is_some()
    }

    /// Returns true if a container of the workload is being started.
    pub fn is_starting(&self) -> bool {
        matches!(self.in_flight_kind(), Some(InFlightKind::Start(_)))
    }

    /// Returns true if the workload's engine calls have been timing out. Such workloads share one
    /// worker, so that hanging calls only delay each other.
    pub fn calls_time_out(&self) -> bool {
        self.operation.last_timeout != LastTimeout::None
    }

    /// Returns true if a retry delay or a commit in flight keeps the workload from acting now.
    pub fn must_wait(&self, now: BootInstant) -> bool {
        self.operation.retry_at.is_some_and(|at| at > now) || self.persist.commit_pending
    }

    /// Delays the workload's next engine operation until `at`, unless an engine event arrives
    /// first.
    pub fn postpone_until(&mut self, at: BootInstant) {
        self.operation.retry_at = Some(at);
    }

    /// Records that an engine operation was sent or is waiting for its store commit.
    pub fn begin_operation(&mut self, operation: InFlight, activity_seq: u64) {
        self.operation.in_flight = Some(operation);
        self.observed.last_activity_seq = activity_seq;
        if !self.awaits_host_path() {
            self.blocked_on = None;
        }
    }

    /// Ends the engine operation `id` because its result has arrived, and returns it. Returns
    /// `None` if the workload no longer waits for that operation.
    pub fn finish_operation(
        &mut self,
        id: OperationId,
        timed_out: bool,
        activity_seq: u64,
    ) -> Option<InFlight> {
        let finished = self.operation.in_flight.take_if(|in_flight| in_flight.id == id)?;
        self.operation.last_timeout = self.operation.last_timeout.after(finished.kind, timed_out);
        self.observed.last_activity_seq = activity_seq;
        Some(finished)
    }

    /// Records that the store commit which the engine operation `id` waited for is durable.
    pub fn on_write_ahead_committed(&mut self, id: OperationId) {
        if let Some(in_flight) = self.operation.in_flight.as_mut().filter(|op| op.id == id) {
            in_flight.dispatch = Dispatch::Sent;
        }
    }

    /// Handles a failed store commit that had to precede the engine operation `id`. Returns true if
    /// the operation had not been sent and is now canceled. In either case, the workload's record
    /// must be written again.
    pub fn on_write_ahead_failed(&mut self, id: OperationId, context: Context) -> bool {
        self.mark_dirty();
        let is_waiting = |op: &mut InFlight| op.id == id && op.dispatch != Dispatch::Sent;
        let Some(canceled) = self.operation.in_flight.take_if(is_waiting) else { return false };
        if canceled.kind.may_begin_stop() {
            self.hooks.stop = None;
        }
        if canceled.kind.may_begin_stop() && !self.stop.is_repeated {
            // The stop signal was never sent, so drop the stop request. A later exit then does not
            // count as requested, and an unhealthy container that recovers before the retry keeps
            // running.
            self.record.edit().requests.stop = None;
        }
        self.stop.deadline = None;
        self.postpone_until(context.now.instant + context.timing.retry);
        true
    }

    /// Returns the container start or urgent stop that has waited too long for its store commit,
    /// and must be sent without it.
    pub fn take_overdue_operation(&mut self, now: BootInstant) -> Option<OperationId> {
        let is_overdue =
            |op: &&mut InFlight| matches!(op.dispatch, Dispatch::AfterCommitOr(at) if at <= now);
        let overdue = self.operation.in_flight.as_mut().filter(is_overdue)?;
        overdue.dispatch = Dispatch::Sent;
        Some(overdue.id)
    }

    /// Stops waiting for the output of a failed update's container once the deadline for reading it
    /// has passed, and returns the ID of the abandoned read.
    pub fn take_overdue_output_read(&mut self, now: BootInstant) -> Option<OperationId> {
        let is_overdue =
            |op: &mut InFlight| matches!(op.kind, InFlightKind::ReadOutput(until) if until <= now);
        let read = self.operation.in_flight.take_if(is_overdue)?;
        self.store_failure_output("");
        Some(read.id)
    }

    /// Records that the commit which deletes the workload's record is in flight.
    pub fn begin_record_deletion(&mut self, id: OperationId, commit: CommitId) {
        self.record.cancel_write();
        let kind = InFlightKind::DeleteRecord(commit);
        self.operation.in_flight =
            Some(InFlight { id, kind, dispatch: Dispatch::Sent, resource_update: None });
    }

    /// Schedules another attempt to delete the workload's record.
    pub fn on_record_deletion_failed(&mut self, context: Context) {
        self.operation.in_flight.take_if(|op| matches!(op.kind, InFlightKind::DeleteRecord(_)));
        self.postpone_until(context.now.instant + context.timing.retry);
    }

    /// Records an engine call whose result is unknown, and schedules an inspect after a delay that
    /// grows with each such call.
    pub fn on_unknown_result(&mut self, context: Context) {
        self.operation.unknown_results = self.operation.unknown_results.saturating_add(1);
        let factor = u64::from(self.operation.unknown_results.min(6));
        self.operation.retry_at =
            Some(context.now.instant + Millis(context.timing.retry.0 * factor));
    }

    /// Handles an engine call with an unknown result for one of the workload's containers. The
    /// container must be inspected before anything else is decided. `slot` says which container,
    /// such as the current one or its replacement.
    pub fn inspect_later(&mut self, slot: Slot, context: Context) {
        self.mark_stale(slot);
        self.on_unknown_result(context);
    }

    /// Cancels the delays that an engine outage has caused.
    pub fn on_engine_connected(&mut self) {
        self.operation.reset_retries();
        self.operation.last_timeout = LastTimeout::None;
        self.forget_call_failure();
    }
}
