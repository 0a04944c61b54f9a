//! The store's thread: everything that waits becomes one transaction and one sync.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, never, select};

use super::Rooms;
use super::inbox::Mail;
use super::worker::guarded;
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
    rooms: &Rooms,
) -> io::Result<JoinHandle<()>> {
    let rooms = rooms.clone();
    thread::spawn("store", move || {
        let mut writer = Writer { store, rooms, owed_ms: None };
        while writer.turn(&batches, &checks) {}
        writer.note_events();
        writer.store.flush_events(true);
    })
}

struct Writer {
    store: Store,
    rooms: Rooms,
    /// When transitions are written although no commit came to take them along.
    owed_ms: Option<u64>,
}

impl Writer {
    /// Waits for something to write, and writes it; whether to go on.
    fn turn(&mut self, batches: &Receiver<Vec<Commit>>, checks: &Receiver<RowCheck>) -> bool {
        let left = |at: u64| Duration::from_millis(at.saturating_sub(clock::boot_ms()));
        let due = self.owed_ms.map_or_else(never, |at| after(left(at)));
        let news =
            if self.owed_ms.is_some() { never() } else { self.rooms.published.news().clone() };
        select! {
            recv(batches) -> batch => return batch.is_ok_and(|batch| self.write(&batch)),
            recv(checks) -> check => {
                let found = self.store.damaged_rows().map_err(|error| error.to_string());
                // Who asked may have left.
                let _ = check.map(|answer_to| answer_to.send(found));
            }
            recv(news) -> _ => {
                self.note_events();
                let at = clock::boot_ms() + self.rooms.timing.transition_write().0;
                self.owed_ms = self.store.owes_events().then_some(at);
            }
            recv(due) -> _ => {
                self.note_events();
                self.store.flush_events(false);
                self.owed_ms = None;
            }
        }
        true
    }

    /// Gives the store the transitions that it does not have.
    fn note_events(&mut self) {
        let noted = self.store.last_event();
        self.store.note_events(self.rooms.published.transitions(noted, Duration::ZERO));
    }

    /// Whether the monitor still listens.
    fn write(&mut self, batch: &[Commit]) -> bool {
        self.note_events();
        let results = commit(&mut self.store, batch);
        self.owed_ms = self.owed_ms.filter(|_| self.store.owes_events());
        for notice in self.store.take_notices() {
            log::warn!("{notice}");
        }
        self.rooms.published.set_revision(self.store.revision());
        let mut told =
            batch.iter().zip(results).map(|(one, result)| Event::Committed(one.id, result));
        told.all(|event| self.rooms.inbox.send(Mail::Event(event)).is_ok())
    }
}

/// One result for each commit, also when the code that writes them panics: the monitor gives out no
/// further batch before it has them all.
fn commit(store: &mut Store, batch: &[Commit]) -> Vec<Result<(), String>> {
    let written = guarded("write the store", || Ok(store.commit(batch, clock::boot_ms())));
    match written {
        Ok(results) => results.into_iter().map(|r| r.map_err(|e| e.to_string())).collect(),
        Err(fault) => batch.iter().map(|_| Err(fault.message.clone())).collect(),
    }
}
