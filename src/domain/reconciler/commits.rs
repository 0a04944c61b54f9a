//! Tracks commits to the store: why each was made, what to do when it finishes, and when to write
//! changed workload records.

use super::Reconciler;
use crate::domain::ids::{CommitId, OperationId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::CommitError;
use crate::domain::protocol::effect::Effect;
use crate::domain::status::condition::ConditionType;
use crate::domain::workload::{Dispatch, InFlight, InFlightKind};

impl Reconciler {
    pub(super) fn on_committed(&mut self, commit: CommitId, result: Result<(), CommitError>) {
        let Some(commit_kind) = self.cx.store.finish(commit, result.is_ok()) else { return };
        if let Err(error) = &result {
            if self.cx.set_condition(ConditionType::StoreWriteFailed, error.to_string()) {
                self.cx.out.warn(format!("failed to write to the store: {error}"));
            }
        } else if self.cx.out.conditions.clear(ConditionType::StoreWriteFailed) {
            self.cx.out.info("store writes have recovered");
        }
        self.on_journal_commit_done(commit, result.is_ok());
        match commit_kind {
            CommitKind::DesiredState => self.on_changes_committed(commit, result),
            CommitKind::BeforeOperation(uid, operation) => {
                if result.is_err() {
                    self.cancel_operation(&uid, operation);
                } else if let Some(in_flight) = self.in_flight_mut(&uid, operation) {
                    in_flight.dispatch = Dispatch::Sent;
                }
                self.cx.workloads.mark(&uid);
            }
            CommitKind::ObservedState(uids) if result.is_err() => {
                uids.iter().for_each(|uid| self.cx.rewrite_record(uid));
            }
            CommitKind::DeleteRecord(uid) => self.on_record_deleted(&uid, result.is_ok()),
            CommitKind::ObservedState(_) | CommitKind::Bookkeeping => {}
            CommitKind::OrphanRemoval(name, id) if result.is_ok() => {
                self.on_orphan_removal_journaled(name, id)
            }
            // The journal entry was not written. The next full compare finds the orphaned container
            // again.
            CommitKind::OrphanRemoval(..) => {}
            CommitKind::DropEntry(request_id, seq) => {
                self.on_entry_dropped(request_id, seq, result)
            }
            CommitKind::EngineId => self.on_engine_id_persisted(result.is_ok()),
            CommitKind::EngineKind => self.on_engine_kind_persisted(result.is_ok()),
            CommitKind::MarkComplete => self.cx.store.set_complete(result.is_ok()),
            CommitKind::Quiesce(request_id, quiesce) => {
                self.on_quiesce_written(request_id, quiesce, result)
            }
        }
    }

    fn in_flight_mut(&mut self, uid: &Uid, operation: OperationId) -> Option<&mut InFlight> {
        let in_flight = self.cx.workloads.get_mut(uid)?.operation.in_flight.as_mut()?;
        (in_flight.id == operation).then_some(in_flight)
    }

    /// Lets a container start proceed without its commit if it has waited too long for the store.
    pub(super) fn release_overdue_start(&mut self, uid: &Uid) {
        let now = self.cx.now();
        let Some(in_flight) = self
            .cx
            .workloads
            .get_mut(uid)
            .and_then(|workload| workload.operation.in_flight.as_mut())
        else {
            return;
        };
        if matches!(in_flight.dispatch, Dispatch::AfterCommitOr(at) if at <= now) {
            in_flight.dispatch = Dispatch::Sent;
            self.cx.out.emit(Effect::Release(in_flight.id));
        }
    }

    /// Cancels an engine operation whose write-ahead commit failed. The operation was never sent,
    /// and the workload is planned again later.
    fn cancel_operation(&mut self, uid: &Uid, operation: OperationId) {
        if self
            .in_flight_mut(uid, operation)
            .is_none_or(|in_flight| in_flight.dispatch == Dispatch::Sent)
        {
            // The operation did not wait for its commit and may have finished already. Only the
            // record has to be written again.
            if let Some(workload) = self.cx.workloads.get_mut(uid) {
                workload.persist.dirty = true;
            }
            return;
        }
        self.operations.remove(&operation);
        self.start_limiter.end(operation);
        self.release_slow_slot(operation);
        let retry_at = self.cx.retry_at();
        if let Some(workload) = self.cx.workloads.get_mut(uid) {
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
        self.cx.workloads.mark(uid);
    }

    fn on_record_deleted(&mut self, uid: &Uid, deleted: bool) {
        if deleted {
            self.end_tasks_of_removed(uid);
            return self.remove(uid);
        }
        let retry_at = self.cx.retry_at();
        if let Some(workload) = self.cx.workloads.get_mut(uid) {
            if matches!(
                workload.operation.in_flight.as_ref().map(|f| f.kind),
                Some(InFlightKind::DeleteRecord(_))
            ) {
                workload.operation.in_flight = None;
            }
            workload.operation.retry_at = Some(retry_at);
        }
        self.cx.workloads.mark(uid);
    }

    /// Writes the records with unsaved observed state in one commit, if a flush is due.
    pub(super) fn flush(&mut self) {
        let mut uids = self.cx.store.take_due_flush(self.cx.now(), self.cx.env.timing.row_write);
        uids.retain(|uid| {
            let Some(workload) = self.cx.workloads.get(uid) else { return false };
            if workload.persist.commit_pending {
                self.cx.store.queue_flush(uid);
            }
            !workload.persist.commit_pending
        });
        if !uids.is_empty() {
            self.commit_records(CommitKind::ObservedState(uids.clone()), &uids, None);
        }
    }

    /// Returns the effects that write all unsaved workload state. Called during a graceful
    /// shutdown.
    pub fn flush_all(&mut self) -> Vec<Effect> {
        self.cx.store.expedite_flush();
        self.flush();
        self.cx.out.take_effects()
    }
}
