//! Tracks commits to the store: why each was made, what to do when it finishes, and when to write
//! changed workload records.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Reconciler;
use super::journal::JournalDelta;
use crate::domain::ids::{CommitId, ContainerId, ContainerName, OperationId, RequestId, Uid};
use crate::domain::protocol::commit::{CommitError, Write};
use crate::domain::protocol::effect::{Effect, Level};
use crate::domain::record::journal_entry::Seq;
use crate::domain::record::quiesce::Quiesce;
use crate::domain::status::condition::ConditionType;
use crate::domain::workload::{Dispatch, InFlight, InFlightKind};

/// The purpose of a commit, which determines how its result is handled.
#[derive(Debug)]
pub(super) enum CommitKind {
    /// A change to the desired state, such as an apply or a stop request.
    DesiredState,
    /// A workload's record, written ahead of an engine operation.
    BeforeOperation(Uid, OperationId),
    /// The observed state of several workloads.
    ObservedState(BTreeSet<Uid>),
    /// The deletion of a workload's record.
    DeleteRecord(Uid),
    /// A write whose result needs no handling of its own, such as resolving or claiming journal
    /// entries.
    Bookkeeping,
    /// The journal entry written ahead of removing an orphaned container.
    OrphanRemoval(ContainerName, ContainerId),
    /// The deletion of a journal entry at the user's request.
    DropEntry(RequestId, Seq),
    /// The flag that the store is complete, meaning that it knows every container it created.
    MarkComplete,
    /// A user's request to quiesce reconciliation (`Some`) or to resume it (`None`).
    Quiesce(RequestId, Option<Quiesce>),
    /// The list of images that bargee pulled.
    ManagedImages,
    /// The ID of the engine that holds the containers.
    EngineId,
    /// The kind of the engine that holds the containers.
    EngineKind,
}

impl Reconciler {
    pub(super) fn on_committed(&mut self, commit: CommitId, result: Result<(), CommitError>) {
        let Some(commit_kind) = self.store_state.commits.remove(&commit) else { return };
        self.update_store_condition(&result);
        if result.is_err() {
            self.images.on_commit_failed(commit);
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
                self.mark(&uid);
            }
            CommitKind::ObservedState(uids) => {
                if self.store_state.urgent {
                    self.store_state.next_flush = None;
                }
                if result.is_err() {
                    for uid in &uids {
                        if let Some(workload) = self.workloads.get_mut(uid) {
                            workload.persist.dirty = true;
                            self.store_state.dirty.insert(uid.clone());
                        }
                    }
                }
            }
            CommitKind::DeleteRecord(uid) => self.on_record_deleted(&uid, result.is_ok()),
            CommitKind::Bookkeeping | CommitKind::ManagedImages => {}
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
            CommitKind::MarkComplete => self.store_state.complete = result.is_ok(),
            CommitKind::Quiesce(request_id, quiesce) => {
                self.on_quiesce_written(request_id, quiesce, result)
            }
        }
    }

    /// Returns true if a write of the workload's record ahead of an engine operation is still in
    /// flight.
    pub(super) fn has_write_ahead_in_flight(&self, uid: &Uid) -> bool {
        let mut purposes = self.store_state.commits.values();
        purposes.any(|commit_kind| matches!(commit_kind, CommitKind::BeforeOperation(owner, _) if owner == uid))
    }

    fn in_flight_mut(&mut self, uid: &Uid, operation: OperationId) -> Option<&mut InFlight> {
        let in_flight = self.workloads.get_mut(uid)?.operation.in_flight.as_mut()?;
        (in_flight.id == operation).then_some(in_flight)
    }

    /// Lets a container start proceed without its commit if it has waited too long for the store.
    pub(super) fn release_overdue_start(&mut self, uid: &Uid) {
        let now = self.now.instant;
        let Some(in_flight) =
            self.workloads.get_mut(uid).and_then(|workload| workload.operation.in_flight.as_mut())
        else {
            return;
        };
        if matches!(in_flight.dispatch, Dispatch::AfterCommitOr(at) if at <= now) {
            in_flight.dispatch = Dispatch::Sent;
            self.effects.push(Effect::Release(in_flight.id));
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
            if let Some(workload) = self.workloads.get_mut(uid) {
                workload.persist.dirty = true;
            }
            return;
        }
        self.operations.remove(&operation);
        self.start_limiter.end(operation);
        self.release_slow_slot(operation);
        let retry_at = self.now.instant + self.timing.retry;
        if let Some(workload) = self.workloads.get_mut(uid) {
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
        self.mark(uid);
    }

    fn on_record_deleted(&mut self, uid: &Uid, deleted: bool) {
        if deleted {
            self.end_tasks_of_removed(uid);
            return self.remove(uid);
        }
        let retry_at = self.now.instant + self.timing.retry;
        if let Some(workload) = self.workloads.get_mut(uid) {
            if matches!(
                workload.operation.in_flight.as_ref().map(|f| f.kind),
                Some(InFlightKind::DeleteRecord(_))
            ) {
                workload.operation.in_flight = None;
            }
            workload.operation.retry_at = Some(retry_at);
        }
        self.mark(uid);
    }

    /// Sets or clears the node condition for failed store writes. Logs once when writes start to
    /// fail and once when they recover.
    fn update_store_condition(&mut self, result: &Result<(), CommitError>) {
        match result {
            Ok(()) => {
                if self.conditions.clear(ConditionType::StoreWriteFailed) {
                    self.effects
                        .push(Effect::Log(Level::Info, "store writes have recovered".to_owned()));
                }
            }
            Err(error) => {
                if self.conditions.set(
                    ConditionType::StoreWriteFailed,
                    error.to_string(),
                    self.now.instant,
                ) {
                    let line = format!("failed to write to the store: {error}");
                    self.effects.push(Effect::Log(Level::Warn, line));
                }
            }
        }
    }

    /// Queues the workload's record for the next flush if it has unsaved changes, and makes that
    /// flush immediate if the workload requires it.
    pub(super) fn queue_flush_if_dirty(&mut self, uid: &Uid) {
        let Some(workload) = self.workloads.get_mut(uid) else { return };
        if workload.persist.dirty {
            self.store_state.dirty.insert(uid.clone());
        }
        if std::mem::take(&mut workload.persist.flush_now) {
            self.store_state.next_flush = None;
            self.store_state.urgent = true;
        }
    }

    /// Writes the records with unsaved observed state in one commit, at most every 5 s.
    pub(super) fn flush(&mut self) {
        if self.store_state.dirty.is_empty() {
            return;
        }
        if self.store_state.next_flush.is_some_and(|at| at > self.now.instant) {
            return;
        }
        self.store_state.next_flush = Some(self.now.instant + self.timing.row_write);
        // While an earlier flush is stuck on the disk, let changes merge in memory instead of
        // piling up in the store writer's queue.
        if self
            .store_state
            .commits
            .values()
            .any(|commit_kind| matches!(commit_kind, CommitKind::ObservedState(_)))
        {
            return;
        }
        self.store_state.urgent = false;
        let mut writes = Vec::new();
        let mut resolved = Vec::new();
        let mut uids = BTreeSet::new();
        for uid in std::mem::take(&mut self.store_state.dirty) {
            let Some(workload) = self.workloads.get_mut(&uid) else { continue };
            if workload.persist.commit_pending {
                self.store_state.dirty.insert(uid);
                continue;
            }
            workload.persist.dirty = false;
            writes.push(Write::Update(Arc::new(workload.record().clone())));
            resolved.append(&mut self.collect_resolutions(&uid, &mut writes));
            uids.insert(uid);
        }
        if !writes.is_empty() {
            let commit = self.persist(CommitKind::ObservedState(uids), false, writes);
            self.attach_to_commit(commit, JournalDelta::resolving(resolved));
        }
    }

    /// Returns the effects that write all unsaved workload state. Called during a graceful
    /// shutdown.
    pub fn flush_all(&mut self) -> Vec<Effect> {
        self.store_state.next_flush = None;
        self.flush();
        std::mem::take(&mut self.effects)
    }
}
