//! Routes the result of each store commit to the component that made it, and flushes changed
//! workload records.

use super::Reconciler;
use crate::domain::ids::CommitId;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::CommitError;
use crate::domain::protocol::effect::Effect;
use crate::domain::status::condition::ConditionType;
use crate::domain::workload::Workload;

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
        self.journal.on_committed(&mut self.cx, commit, result.is_ok());
        match commit_kind {
            CommitKind::DesiredState => self.on_changes_committed(result),
            CommitKind::BeforeOperation(uid, operation) => {
                self.operations.on_committed(&mut self.cx, &uid, operation, result.is_ok());
            }
            CommitKind::ObservedState(uids) if result.is_err() => {
                uids.iter().for_each(|uid| self.cx.rewrite_record(uid));
            }
            CommitKind::DeleteRecord(uid) if result.is_ok() => self.remove(&uid),
            CommitKind::DeleteRecord(uid) => {
                self.cx.update_and_mark(&uid, Workload::on_record_deletion_failed)
            }
            CommitKind::ObservedState(_) | CommitKind::Bookkeeping => {}
            CommitKind::OrphanRemoval(name, id) if result.is_ok() => {
                self.journal.on_orphan_journaled(&self.cx, &name, id)
            }
            // The journal entry was not written. The next full compare finds the orphaned container
            // again.
            CommitKind::OrphanRemoval(..) => {}
            CommitKind::DropEntry(request_id, seq) => {
                self.journal.on_entry_dropped(&mut self.cx, request_id, seq, result)
            }
            CommitKind::EngineId => self.engine.on_id_persisted(result.is_ok()),
            CommitKind::EngineKind => self.engine.on_kind_persisted(result.is_ok()),
            CommitKind::MarkComplete => self.cx.store.set_complete(result.is_ok()),
            CommitKind::Quiesce(request_id, quiesce) => {
                self.with_possible_resume(|Self { cx, mode, tasks, .. }| {
                    mode.on_quiesce_written(cx, tasks, request_id, quiesce, result)
                })
            }
        }
    }

    /// Writes the records with unsaved observed state in one commit, if a flush is due.
    pub(super) fn flush(&mut self) {
        let mut uids = self.cx.store.take_due_flush(self.cx.now(), self.cx.env.timing.row_write);
        uids.retain(|uid| {
            let Some(workload) = self.cx.workloads.get(uid) else { return false };
            if workload.has_pending_commit() {
                self.cx.store.queue_flush(uid);
            }
            !workload.has_pending_commit()
        });
        if !uids.is_empty() {
            let kind = CommitKind::ObservedState(uids.clone());
            self.journal.commit_records(&mut self.cx, kind, &uids, None);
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
