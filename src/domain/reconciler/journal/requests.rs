//! Handles the user's journal requests (replay an entry, drop an entry) and the adoption of
//! containers from another store.

use crate::domain::ids::{RequestId, Uid};
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::{CommitError, Write};
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::reconciler::Reconciler;
use crate::domain::record::journal_entry::{Intent, Seq};
use crate::domain::workload::{Slot, Workload};

impl Reconciler {
    /// Retries one journal entry, or all failed entries, without waiting for the backoff. Entries
    /// that wait for something else keep waiting. Responds immediately; the outcome shows in the
    /// journal.
    pub(in super::super) fn handle_replay(
        &mut self,
        request_id: RequestId,
        seq: Option<Seq>,
    ) -> Result<(), Rejection> {
        let seqs: Vec<Seq> = match seq {
            Some(seq) if !self.journal.entries.contains_key(&seq) => {
                return Err(entry_not_found(seq));
            }
            Some(seq) => vec![seq],
            None => self.journal.failing.iter().copied().collect(),
        };
        let mut count = 0;
        for &seq in &seqs {
            count += usize::from(self.retry_entry_now(seq));
        }
        if count == 0 && seq.is_some() {
            let text =
                "the entry cannot be read, so it cannot be replayed; drop it, or upgrade bargee";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        let unreadable = seqs.len() - count;
        let mut text = match count {
            1 => "1 entry is being replayed".to_owned(),
            count => format!("{count} entries are being replayed"),
        };
        if unreadable > 0 {
            text.push_str(&format!("; {unreadable} cannot be read"));
        }
        self.cx.out.respond(request_id, Response::Done(text));
        Ok(())
    }

    /// Cancels the backoff of a journal entry. Returns false if the entry does not exist or is
    /// unreadable.
    fn retry_entry_now(&mut self, seq: Seq) -> bool {
        let Some(entry) = self.journal.entries.get(&seq).cloned() else { return false };
        let (Some(uid), Some(instance)) = (entry.intent.uid(), entry.intent.container_name())
        else {
            return false;
        };
        self.journal.orphan_cleanup.retry_now(instance, self.cx.now());
        if let Some(workload) = self.cx.workloads.get_mut(uid) {
            workload.operation.retry_at = None;
            if !workload.cleanup.removal_error.is_empty() {
                workload.cleanup.retired_deadline = None;
                workload.cleanup.failed_removals = 0;
                workload.mark_stale(Slot::Retired);
            }
            self.cx.workloads.mark(uid);
        }
        true
    }

    /// Deletes a journal entry at the user's request, abandoning the work that it describes.
    pub(in super::super) fn handle_drop_entry(
        &mut self,
        request_id: RequestId,
        seq: Seq,
    ) -> Result<(), Rejection> {
        if !self.journal.entries.contains_key(&seq) {
            return Err(entry_not_found(seq));
        }
        self.journal.dropping.insert(seq);
        self.cx.commit(CommitKind::DropEntry(request_id, seq), vec![Write::JournalDrop(seq)]);
        Ok(())
    }

    pub(in super::super) fn on_entry_dropped(
        &mut self,
        request_id: RequestId,
        seq: Seq,
        result: Result<(), CommitError>,
    ) {
        self.journal.dropping.remove(&seq);
        let response = match result {
            Err(error) => Response::Rejected(Rejection::Store(error.to_string())),
            Ok(()) => {
                let intent = self.journal.entries.get(&seq).map(|entry| entry.intent.clone());
                self.unpublish_entry(seq);
                if let Some(intent) = intent {
                    self.abandon_intent(&intent);
                }
                Response::Done(format!("dropped journal entry {}", seq.0))
            }
        };
        self.cx.out.respond(request_id, response);
    }

    fn abandon_intent(&mut self, intent: &Intent) {
        let (Some(uid), Some(instance)) = (intent.uid(), intent.container_name()) else { return };
        self.journal.orphan_cleanup.remove(instance);
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        // If an operation is in flight for the workload, its result decides what happens to the
        // container.
        if workload.operation.in_flight.is_none()
            && workload.container(Slot::Retired).is_some_and(|i| i.name == *instance)
        {
            workload.names.unconfirmed_creates.retain(|name| name != instance);
            workload.pop_retired();
        }
        self.cx.workloads.mark(uid);
    }

    // --- adoption ---

    /// Adopts containers that another store created, even if their spec differs from the
    /// workload's.
    pub(in super::super) fn handle_adopt(
        &mut self,
        request_id: RequestId,
        uid: Option<Uid>,
    ) -> Result<(), Rejection> {
        let uids: Vec<Uid> = match uid {
            Some(uid) if !self.cx.workloads.contains(&uid) => {
                return Err(Rejection::NotFound(format!("workload {uid} no longer exists")));
            }
            Some(uid) => vec![uid],
            None => self.cx.workloads.active().map(Workload::uid).cloned().collect(),
        };
        let mut adopted = Vec::new();
        for uid in uids {
            if let Some(name) = self.adopt(&uid, true) {
                adopted.push(name.to_string());
                self.cx.workloads.mark(&uid);
            }
        }
        let mut text = match adopted.len() {
            0 => "nothing was adopted".to_owned(),
            1 => format!(
                "adopted {}; it will be updated if it differs from its manifest",
                adopted[0]
            ),
            n => format!(
                "adopted {n} containers ({}); they will be updated if they differ from their \
                 manifests",
                adopted.join(", ")
            ),
        };
        let unadopted = self.unadopted_count();
        if unadopted > 0 {
            text.push_str(&format!(
                "; unknown containers without a matching workload: {unadopted}; deploy a \
                 workload with the same name, or remove the container directly on the engine"
            ));
        }
        self.cx.out.respond(request_id, Response::Done(text));
        Ok(())
    }
}

fn entry_not_found(seq: Seq) -> Rejection {
    Rejection::NotFound(format!("journal entry {} not found", seq.0))
}
