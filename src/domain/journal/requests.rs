//! Handles the user's requests to replay or drop a journal entry.

use super::Journal;
use crate::domain::ids::RequestId;
use crate::domain::persistence::CommitKind;
use crate::domain::protocol::{CommitError, Outcome, Rejection, Response, Write};
use crate::domain::record::Seq;
use crate::domain::state::Cx;
use crate::util::text::count_of;

impl Journal {
    /// Retries one journal entry, or all failed entries, without waiting for the retry delay. An
    /// entry that is blocked for another reason is unaffected. Responds to the API request before
    /// the retries finish.
    pub fn handle_replay(&mut self, cx: &mut Cx, seq: Option<Seq>) -> Outcome {
        let seqs: Vec<Seq> = match seq {
            Some(seq) if !self.entries.contains_key(&seq) => {
                return Err(entry_not_found(seq));
            }
            Some(seq) => vec![seq],
            None => self.failing.iter().copied().collect(),
        };
        let count = seqs.iter().filter_map(|&seq| self.retry_entry_now(cx, seq)).count();
        if count == 0 && seq.is_some() {
            let text =
                "the entry cannot be read, so it cannot be replayed; drop it, or upgrade bargee";
            return Err(Rejection::Conflict(text.to_owned()));
        }
        let unreadable = seqs.len() - count;
        let mut text = count_of(count, "entry is", "entries are") + " being replayed";
        if unreadable > 0 {
            text.push_str(&format!("; {unreadable} cannot be read"));
        }
        Ok(Response::Done(text))
    }

    /// Cancels the backoff of a journal entry. Returns `None` if the entry does not exist or is
    /// unreadable.
    fn retry_entry_now(&mut self, cx: &mut Cx, seq: Seq) -> Option<()> {
        let intent = &self.entries.get(&seq)?.intent;
        self.orphan_cleanup.retry_now(intent.container_name()?, cx.now());
        cx.update_and_mark(intent.uid()?, |workload, _| workload.on_retry_requested());
        Some(())
    }

    /// Deletes a journal entry at the user's request, abandoning the work that it describes.
    pub fn handle_drop_entry(&mut self, cx: &mut Cx, request_id: RequestId, seq: Seq) {
        if !self.entries.contains_key(&seq) {
            return cx.out.reject(request_id, entry_not_found(seq));
        }
        self.dropping.insert(seq);
        cx.commit(CommitKind::DropEntry(request_id, seq), vec![Write::JournalDrop(seq)]);
    }

    pub fn on_entry_dropped(
        &mut self,
        cx: &mut Cx,
        request_id: RequestId,
        seq: Seq,
        result: Result<(), CommitError>,
    ) {
        self.dropping.remove(&seq);
        if let Err(error) = result {
            return cx.out.reject(request_id, Rejection::Store(error.to_string()));
        }
        if let Some(entry) = self.unpublish_entry(cx, seq)
            && let Some((uid, name)) = entry.intent.uid().zip(entry.intent.container_name())
        {
            self.orphan_cleanup.remove(name);
            cx.update_and_mark(uid, |workload, _| workload.abandon_removal(name));
        }
        cx.out.respond(request_id, Response::Done(format!("dropped journal entry {}", seq.0)));
    }
}

fn entry_not_found(seq: Seq) -> Rejection {
    Rejection::NotFound(format!("journal entry {} not found", seq.0))
}
