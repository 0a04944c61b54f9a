//! The state that a coordinator's loop shares with the threads that serve requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, TryRecvError};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::error::{NotServing, WriteError};
use crate::cluster::Platform;
use crate::cluster::store::{ClusterStore, ClusterStoreError, StoreResult};
use crate::domain::cluster::events::EventLog;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::leader::Leader;
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::{Entry, Transaction};
use crate::domain::cluster::view::ClusterView;
use crate::domain::time::{BootInstant, Millis};
use crate::{limits, manifest};

/// A coordinator's connections and its mutable [`State`].
pub(super) struct Shared {
    pub store: Arc<dyn ClusterStore>,
    pub platform: Arc<dyn Platform>,
    pub address: String,
    pub timing: ClusterTiming,
    /// Notified when the view, and so possibly the event log, has changed.
    pub view_changed: Condvar,
    state: Mutex<State>,
    wake: Sender<()>,
}

/// The part of a coordinator that its lock protects.
pub(super) struct State {
    pub view: ClusterView,
    /// The channel of the watch that feeds the view. `None` makes the loop open a new watch.
    pub changes: Option<Receiver<Vec<Entry>>>,
    /// When a watch last delivered anything, or `None` before the first one.
    pub received_at: Option<BootInstant>,
    pub events: EventLog,
    /// The leader's planner, while this coordinator is the leader.
    pub leader: Option<Leader>,
    pub not_serving: Option<NotServing>,
    pub requests_in_flight: usize,
    /// The highest sequence number that is known to have been used in this coordinator's journal.
    pub last_seq: u64,
    /// The keys of the journal entries whose operations are still running in this process.
    pub active_entries: BTreeSet<String>,
    /// True if an operation has ended without deleting its journal entries.
    pub needs_replay: bool,
    pub counters: Counters,
}

/// Totals since the coordinator's process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Workloads that were created or updated through this coordinator.
    pub deploys: u64,
    /// Registrations and leaderships that expired or were deleted.
    pub lost_leases: u64,
    /// Replays of another coordinator's journal that finished at least one entry.
    pub takeovers: u64,
}

impl Shared {
    pub fn new(
        store: Arc<dyn ClusterStore>,
        platform: Arc<dyn Platform>,
        address: String,
        timing: ClusterTiming,
        wake: Sender<()>,
    ) -> Self {
        let state = Mutex::new(State {
            view: ClusterView::new(manifest::parse_stored),
            changes: None,
            received_at: None,
            events: EventLog::default(),
            leader: None,
            not_serving: Some(NotServing::Starting),
            requests_in_flight: 0,
            last_seq: 0,
            active_entries: BTreeSet::new(),
            needs_replay: false,
            counters: Counters::default(),
        });
        Self { store, platform, address, timing, view_changed: Condvar::new(), state, wake }
    }

    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub fn now(&self) -> BootInstant {
        self.platform.now().instant
    }

    /// Makes the coordinator's loop tick soon.
    pub fn wake(&self) {
        // A full channel means that a wake-up is already pending.
        let _ = self.wake.try_send(());
    }

    /// Reads the current entry of `key` from the store.
    pub fn get(&self, key: &Key) -> StoreResult<Entry> {
        let key = key.to_string();
        Ok(Entry { value: self.store.get(&key)?, key })
    }

    /// Commits a transaction. A condition that does not hold is an error.
    pub fn commit(&self, transaction: &Transaction) -> Result<(), WriteError> {
        if self.store.commit(transaction)? { Ok(()) } else { Err(WriteError::Conflict) }
    }

    /// Changes the view, and passes the changed keys on to the event log and the leader's planner.
    pub fn edit_view(
        &self,
        state: &mut State,
        edit: impl FnOnce(&mut ClusterView) -> BTreeSet<Key>,
    ) {
        let changed = edit(&mut state.view);
        if changed.is_empty() {
            return;
        }
        state.events.observe(&state.view, &changed, self.platform.now().wall_ms);
        if let Some(leader) = &mut state.leader {
            leader.observe(&state.view, &changed);
        }
        self.view_changed.notify_all();
    }

    /// Applies the changes that the watch has delivered. Returns false if there were none.
    pub fn drain(&self) -> bool {
        let state = &mut *self.lock();
        let Some(changes) = state.changes.clone() else { return false };
        // Changes that keep arriving must not keep the lock held.
        let pending = changes.len().max(1);
        for index in 0..pending {
            match changes.try_recv() {
                Ok(batch) => {
                    state.received_at = Some(self.now());
                    self.edit_view(state, |view| view.update(batch));
                }
                Err(TryRecvError::Disconnected) => state.changes = None,
                Err(TryRecvError::Empty) => return index > 0,
            }
        }
        true
    }

    /// Drains the watch on a request's thread, and wakes the loop, which no longer sees the changes
    /// in the channel.
    pub fn drain_for_request(&self) {
        if self.drain() {
            self.wake();
        }
    }

    /// Has the loop replace the watch, which may have died silently.
    pub fn reopen_watch(&self) {
        self.lock().changes = None;
        self.wake();
    }

    /// Refuses requests until there is a new watch, because the view lacks a committed change.
    pub fn distrust_view(&self) -> NotServing {
        let cause = "the watch has not delivered the latest change".to_owned();
        let reason = NotServing::Store(ClusterStoreError::Unreachable(cause));
        let reason = self.lock().not_serving.get_or_insert(reason).clone();
        self.reopen_watch();
        reason
    }

    /// Yields at once, and then after growing pauses until a request has waited long enough.
    pub fn polls(&self) -> impl Iterator<Item = ()> {
        let deadline = self.now() + Millis(limits::CLUSTER_REQUEST_WAIT_MS);
        let pauses = std::iter::successors(Some(1_u64), |ms| Some((2 * ms).min(100)));
        let pauses = pauses.take_while(move |_| self.now() < deadline);
        std::iter::once(()).chain(pauses.map(move |ms| self.platform.sleep(Millis(ms))))
    }

    /// Blocks a request until the view meets `condition`. Returns false if that takes too long.
    pub fn wait_for(&self, condition: impl Fn(&ClusterView) -> bool) -> bool {
        self.polls().any(|()| {
            self.drain_for_request();
            condition(&self.lock().view)
        })
    }
}
