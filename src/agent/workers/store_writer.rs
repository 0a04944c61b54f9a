//! The store writer thread. Writes all pending commits in one transaction with one sync.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, after, bounded, never, select};

use crate::agent::AgentContext;
use crate::agent::panic::catch_panic;
use crate::domain::protocol::{Commit, CommitError, Event};
use crate::os::clock;
use crate::store::{Requester, Store};

/// A database query for an API request. The store writer thread runs it between two commits.
pub type StoreRead = Box<dyn FnOnce(&mut Store) + Send>;

/// Starts the store writer thread and returns the channel for batches of commits. The thread closes
/// the store and exits when that channel closes.
pub fn start(
    context: &AgentContext,
    store: Store,
    reads: Receiver<StoreRead>,
) -> io::Result<(Sender<Vec<Commit>>, JoinHandle<()>)> {
    let (sender, batches) = bounded(1);
    let thread = context.spawn("store-writer", move |context| {
        let mut writer = Writer { store, context, flush_deadline_ms: None };
        while writer.run_once(&batches, &reads) {}
        writer.buffer_transitions();
        writer.store.flush_events(true);
    })?;
    Ok((sender, thread))
}

struct Writer {
    store: Store,
    context: AgentContext,
    /// When to write buffered state transitions if no commit has included them by then, in
    /// milliseconds on the boot clock.
    flush_deadline_ms: Option<u64>,
}

impl Writer {
    /// Waits for one unit of work and performs it. Returns false when the store writer should exit.
    fn run_once(&mut self, batches: &Receiver<Vec<Commit>>, reads: &Receiver<StoreRead>) -> bool {
        let time_until = |at: u64| Duration::from_millis(at.saturating_sub(clock::boot_ms()));
        let due = self.flush_deadline_ms.map_or_else(never, |at| after(time_until(at)));
        let new_transitions = if self.flush_deadline_ms.is_some() {
            never()
        } else {
            self.context.status_cache.transition_receiver().clone()
        };
        select! {
            recv(batches) -> batch => return batch.is_ok_and(|batch| self.write(&batch)),
            recv(reads) -> read => {
                if let Ok(read) = read {
                    read(&mut self.store);
                }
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

    /// Passes new state transitions from the status cache to the store's write buffer.
    fn buffer_transitions(&mut self) {
        let last_buffered = self.store.last_event();
        self.store
            .queue_events(self.context.status_cache.transitions(last_buffered, Duration::ZERO));
    }

    /// Writes a batch of commits to the store and reports each result to the monitor thread.
    /// Returns false if that thread has exited.
    fn write(&mut self, batch: &[Commit]) -> bool {
        self.buffer_transitions();
        if batch.iter().any(|commit| commit.is_part_of_removal(self.store.catalog())) {
            self.context.removal_reserve.make_room(Requester::User);
        }
        if batch.iter().any(Commit::is_part_of_restore) {
            self.context.snapshots.make_room();
        }
        let results = commit(&mut self.store, batch);
        self.flush_deadline_ms =
            self.flush_deadline_ms.filter(|_| self.store.has_events_to_flush());
        for notice in self.store.take_notices() {
            log::warn!("{notice}");
        }
        self.context.status_cache.set_revision(self.store.revision());
        let mut results = batch.iter().zip(results);
        results.all(|(commit, result)| self.context.send(Event::Committed(commit.id, result)))
    }
}

/// Writes a batch of commits to the store and returns one result per commit, even if the store code
/// panics. The monitor thread sends no further batch until it has every result.
fn commit(store: &mut Store, batch: &[Commit]) -> Vec<Result<(), CommitError>> {
    match catch_panic("write the store", || Ok(store.commit(batch, clock::boot_ms()))) {
        Ok(results) => results.into_iter().map(|result| result.map_err(Into::into)).collect(),
        Err(error) => vec![Err(CommitError::OutcomeUnknown(error.message)); batch.len()],
    }
}
