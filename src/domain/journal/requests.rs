//! Handles the user's requests to replay or drop a journal entry.

use super::Journal;
use crate::domain::ids::RequestId;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::commit::{CommitError, Write};
use crate::domain::protocol::response::{Rejection, Response};
use crate::domain::record::journal_entry::{Intent, Seq};
use crate::domain::state::Cx;

impl Journal {
    /// Retries one journal entry, or all failed entries, without waiting for the backoff. Entries
    /// that wait for something else keep waiting. Responds immediately; the outcome shows in the
    /// journal.
    pub(crate) fn handle_replay(
        &mut self,
        cx: &mut Cx,
        seq: Option<Seq>,
    ) -> Result<Response, Rejection> {
        let seqs: Vec<Seq> = match seq {
            Some(seq) if !self.entries.contains_key(&seq) => {
                return Err(entry_not_found(seq));
            }
            Some(seq) => vec![seq],
            None => self.failing.iter().copied().collect(),
        };
        let mut count = 0;
        for &seq in &seqs {
            count += usize::from(self.retry_entry_now(cx, seq));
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
        Ok(Response::Done(text))
    }

    /// Cancels the backoff of a journal entry. Returns false if the entry does not exist or is
    /// unreadable.
    fn retry_entry_now(&mut self, cx: &mut Cx, seq: Seq) -> bool {
        let Some(entry) = self.entries.get(&seq).cloned() else { return false };
        let (Some(uid), Some(container_name)) = (entry.intent.uid(), entry.intent.container_name())
        else {
            return false;
        };
        self.orphan_cleanup.retry_now(container_name, cx.now());
        if let Some(workload) = cx.workloads.get_mut(uid) {
            workload.on_retry_requested();
            cx.workloads.mark(uid);
        }
        true
    }

    /// Deletes a journal entry at the user's request, abandoning the work that it describes.
    pub(crate) fn handle_drop_entry(&mut self, cx: &mut Cx, request_id: RequestId, seq: Seq) {
        if !self.entries.contains_key(&seq) {
            return cx.out.reject(request_id, entry_not_found(seq));
        }
        self.dropping.insert(seq);
        cx.commit(CommitKind::DropEntry(request_id, seq), vec![Write::JournalDrop(seq)]);
    }

    pub(crate) fn on_entry_dropped(
        &mut self,
        cx: &mut Cx,
        request_id: RequestId,
        seq: Seq,
        result: Result<(), CommitError>,
    ) {
        self.dropping.remove(&seq);
        let response = match result {
            Err(error) => Response::Rejected(Rejection::Store(error.to_string())),
            Ok(()) => {
                let intent = self.entries.get(&seq).map(|entry| entry.intent.clone());
                self.unpublish_entry(cx, seq);
                if let Some(intent) = intent {
                    self.abandon_intent(cx, &intent);
                }
                Response::Done(format!("dropped journal entry {}", seq.0))
            }
        };
        cx.out.respond(request_id, response);
    }

    fn abandon_intent(&mut self, cx: &mut Cx, intent: &Intent) {
        let (Some(uid), Some(container_name)) = (intent.uid(), intent.container_name()) else {
            return;
        };
        self.orphan_cleanup.remove(container_name);
        cx.update(uid, |workload, _| workload.abandon_removal(container_name));
        cx.workloads.mark(uid);
    }
}

fn entry_not_found(seq: Seq) -> Rejection {
    Rejection::NotFound(format!("journal entry {} not found", seq.0))
}
