//! Routes the result of each store commit to the component that made it, and flushes changed
//! workload records.

use super::Reconciler;
use crate::domain::ids::CommitId;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{CommitError, Effect};
use crate::domain::status::ConditionType;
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
        self.note_record_writes(&commit_kind, result.as_ref().err());
        let Self { cx, journal, .. } = self;
        let durable = result.is_ok();
        journal.on_committed(cx, commit, durable);
        match commit_kind {
            CommitKind::DesiredState => self.on_changes_committed(result),
            CommitKind::BeforeOperation(uid, id) => {
                self.operations.on_committed(cx, &uid, id, durable)
            }
            CommitKind::ObservedState(uids) if !durable => {
                uids.iter().for_each(|uid| cx.rewrite_record(uid));
            }
            CommitKind::DeleteRecord(uid) if durable => self.remove(&uid),
            CommitKind::DeleteRecord(uid) => {
                cx.update_and_mark(&uid, Workload::on_record_deletion_failed)
            }
            CommitKind::ObservedState(_) | CommitKind::Bookkeeping => {}
            CommitKind::OrphanRemoval(name, id) if durable => {
                journal.on_orphan_journaled(cx, &name, id)
            }
            // The journal entry for removing the orphaned container was not written. The next
            // periodic container list finds that container again.
            CommitKind::OrphanRemoval(..) => {}
            CommitKind::DropEntry(id, seq) => journal.on_entry_dropped(cx, id, seq, result),
            CommitKind::EngineId => self.engine.on_id_persisted(durable),
            CommitKind::EngineKind => self.engine.on_kind_persisted(durable),
            CommitKind::MarkComplete => cx.store.set_complete(durable),
            CommitKind::Quiesce(request_id, quiesce) => {
                self.with_possible_resume(|Self { cx, mode, tasks, .. }| {
                    mode.on_quiesce_written(cx, tasks, request_id, quiesce, result)
                })
            }
        }
    }

    /// Tells the workloads whose records a commit contained how it ended.
    fn note_record_writes(&mut self, kind: &CommitKind, error: Option<&CommitError>) {
        let uids = match kind {
            CommitKind::BeforeOperation(uid, _) => vec![uid],
            CommitKind::ObservedState(uids) => uids.iter().collect(),
            _ => return,
        };
        let workloads = &mut self.cx.workloads;
        for uid in uids {
            if workloads.get_mut(uid).is_some_and(|it| it.note_write_before_restore(error)) {
                workloads.mark(uid);
            }
        }
    }

    /// Writes the workload records with unsaved observed state in one commit, if it is time for the
    /// next batched write.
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

    /// Returns the workload records that have no changes waiting to be written. Once all commits
    /// have finished, the simulator compares them with the store.
    #[cfg(feature = "testkit")]
    pub fn clean_records(&self) -> impl Iterator<Item = &crate::domain::record::WorkloadRecord> {
        self.cx.workloads.iter().filter(|workload| !workload.is_dirty()).map(Workload::record)
    }

    /// Returns the effects that write all unsaved workload state. Called during a graceful
    /// shutdown.
    pub fn flush_all(&mut self) -> Vec<Effect> {
        self.cx.store.expedite_flush();
        self.flush();
        self.cx.out.take_effects()
    }
}
