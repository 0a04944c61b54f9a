//! The store's thread: everything that waits becomes one transaction and one sync.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, never, select};

use super::AgentContext;
use super::inbox::Message;
use super::worker::catch_panic;
use crate::domain::effect::Commit;
use crate::domain::event::Event;
use crate::domain::names::Uid;
use crate::os::{clock, thread};
use crate::store::Store;

/// Who is to be told which rows are damaged, or why that is not known.
pub type RowCheck = Sender<Result<Vec<Uid>, String>>;

/// Starts the writer. It ends, and closes the store, when the channel of its batches closes.
///
/// # Errors
/// The system has no more threads.
pub fn start(
    store: Store,
    batches: Receiver<Vec<Commit>>,
    checks: Receiver<RowCheck>,
    context: &AgentContext,
) -> io::Result<JoinHandle<()>> {
    let context = context.clone();
    thread::spawn("store", move || {
        let mut writer = Writer { store, context, flush_deadline_ms: None };
        while writer.run_once(&batches, &checks) {}
        writer.buffer_transitions();
        writer.store.flush_events(true);
    })
}

struct Writer {
    store: Store,
    context: AgentContext,
    /// When transitions are written although no commit came to take them along.
    flush_deadline_ms: Option<u64>,
}

impl Writer {
    /// Waits for something to write, and writes it; whether to go on.
    fn run_once(&mut self, batches: &Receiver<Vec<Commit>>, checks: &Receiver<RowCheck>) -> bool {
        let time_until = |at: u64| Duration::from_millis(at.saturating_sub(clock::boot_ms()));
        let due = self.flush_deadline_ms.map_or_else(never, |at| after(time_until(at)));
        let new_transitions = if self.flush_deadline_ms.is_some() {
            never()
        } else {
            self.context.status_cache.transition_receiver().clone()
        };
        select! {
            recv(batches) -> batch => return batch.is_ok_and(|batch| self.write(&batch)),
            recv(checks) -> check => {
                let found = self.store.damaged_rows().map_err(|error| error.to_string());
                // Who asked may have left.
                let _ = check.map(|answer_to| answer_to.send(found));
            }
            recv(new_transitions) -> _ => {
                self.buffer_transitions();
                let at = clock::boot_ms() + self.context.timing.transition_write().0;
                self.flush_deadline_ms = self.store.has_events_to_flush().then_some(at);
            }
            recv(due) -> _ => {
                self.buffer_transitions();
                self.store.flush_events(false);
                self.flush_deadline_ms = None;
            }
        }
        true
    }

    /// Gives the store the transitions that it does not have.
    fn buffer_transitions(&mut self) {
        let last_buffered = self.store.last_event();
        self.store
            .queue_events(self.context.status_cache.transitions(last_buffered, Duration::ZERO));
    }

    /// Whether the monitor still listens.
    fn write(&mut self, batch: &[Commit]) -> bool {
        self.buffer_transitions();
        let results = commit(&mut self.store, batch);
        self.flush_deadline_ms =
            self.flush_deadline_ms.filter(|_| self.store.has_events_to_flush());
        for notice in self.store.take_notices() {
            log::warn!("{notice}");
        }
        self.context.status_cache.set_revision(self.store.revision());
        let mut events =
            batch.iter().zip(results).map(|(one, result)| Event::Committed(one.id, result));
        events.all(|event| self.context.inbox.send(Message::Event(event)).is_ok())
    }
}

/// One result for each commit, also when the code that writes them panics: the monitor gives out no
/// further batch before it has them all.
fn commit(store: &mut Store, batch: &[Commit]) -> Vec<Result<(), String>> {
    let written = catch_panic("write the store", || Ok(store.commit(batch, clock::boot_ms())));
    match written {
        Ok(results) => results.into_iter().map(|r| r.map_err(|e| e.to_string())).collect(),
        Err(error) => batch.iter().map(|_| Err(error.message.clone())).collect(),
    }
}
