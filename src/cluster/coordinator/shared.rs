//! The state that a coordinator's loop shares with the threads that serve requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, TryRecvError};
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::error::{NotServing, WriteError};
use super::halt::HaltableStore;
use super::nodes::NodeTracker;
use super::tags::TagResolver;
use super::trust::TrustFile;
use crate::cluster::Platform;
use crate::cluster::store::{ClusterStore, ClusterStoreError, StoreResult};
use crate::domain::cluster::api_token::ApiToken;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::{Entry, Transaction};
use crate::domain::coordinator::events::EventLog;
use crate::domain::coordinator::leader::Leader;
use crate::domain::coordinator::trust::Trust;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::time::{BootInstant, Millis};
use crate::{limits, manifest};

/// A coordinator's connections and its mutable [`State`].
pub(super) struct Shared {
    pub store: Arc<dyn ClusterStore>,
    /// Why `store` has rejected a write, until it accepts one.
    pub write_error: Arc<Mutex<Option<ClusterStoreError>>>,
    pub platform: Arc<dyn Platform>,
    pub address: String,
    pub timing: ClusterTiming,
    /// Notified when the cached copy of the cluster store, and so possibly the event log, changes.
    pub view_changed: Condvar,
    /// The copy of [`State::trust`] in the data directory, if the coordinator has one.
    pub trust_file: Mutex<Option<TrustFile>>,
    /// Held during a join. Joins would otherwise conflict with each other at `apply/head`.
    pub joining: Mutex<()>,
    pub nodes: Mutex<NodeTracker>,
    state: Mutex<State>,
    wake: Sender<()>,
}

/// The part of a coordinator that its lock protects.
pub(super) struct State {
    pub view: ClusterView,
    /// The channel of the watch that keeps `view` up to date with the cluster store. `None` makes
    /// the coordinator's loop open a new watch.
    pub changes: Option<Receiver<Vec<Entry>>>,
    /// When a watch on the cluster store last delivered anything. `None` before the first watch.
    pub received_at: Option<BootInstant>,
    /// The CAs, addresses and nodes' keys, which outlast a loss of the cluster store.
    pub trust: Arc<Trust>,
    /// True if the coordinator's loop must compare `trust` with `view`.
    pub is_trust_due: bool,
    pub events: EventLog,
    /// The leader's planner, while this coordinator is the leader.
    pub leader: Option<Leader>,
    pub tag_resolver: Option<TagResolver>,
    /// True while a thread polls tags for the leader.
    pub is_polling: bool,
    pub not_serving: Option<NotServing>,
    pub requests_in_flight: usize,
    /// The highest sequence number that is known to have been used in this coordinator's journal.
    pub last_seq: u64,
    /// The keys of the journal entries whose operations are still running in this process.
    pub active_entries: BTreeSet<String>,
    /// True if an operation has ended without deleting its journal entries, which the coordinator's
    /// loop must then replay.
    pub needs_replay: bool,
    pub counters: Counters,
    /// The channels that [`State::notify_subscribers`] makes ready.
    pub subscribers: Vec<Sender<()>>,
    pub token_listener: Option<TokenListener>,
}

/// The receiver of the cluster's named API tokens.
pub(super) struct TokenListener {
    pub notify: Box<dyn Fn(Result<Vec<ApiToken>, NotServing>) + Send>,
    /// The error of the last notification.
    pub error: Option<NotServing>,
}

impl State {
    /// Passes the valid API tokens to the listener. A store that has lost data has none, because it
    /// may have lost their removal.
    pub fn publish_api_tokens(&mut self) {
        let Some(listener) = &mut self.token_listener else { return };
        listener.error = self.not_serving.clone();
        let (trust, view) = (&self.trust, &self.view);
        (listener.notify)(match self.not_serving.clone() {
            Some(reason) => Err(reason),
            None if trust.has_lost(view) || trust.is_foreign(view) => Ok(Vec::new()),
            None => Ok(view.api_tokens().collect()),
        });
    }

    /// Announces a change of the cluster or of this coordinator's leadership.
    pub fn notify_subscribers(&mut self) {
        self.subscribers.retain(|to| !to.try_send(()).is_err_and(|error| error.is_disconnected()));
    }
}

/// A coordinator's metric counters since its process started.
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
        let write_error = Arc::default();
        let store = Arc::new(HaltableStore { inner: store, write_error: Arc::clone(&write_error) });
        let state = Mutex::new(State {
            view: ClusterView::new(manifest::parse_stored),
            changes: None,
            received_at: None,
            trust: Arc::default(),
            is_trust_due: true,
            events: EventLog::default(),
            leader: None,
            tag_resolver: None,
            is_polling: false,
            not_serving: Some(NotServing::Starting),
            requests_in_flight: 0,
            last_seq: 0,
            active_entries: BTreeSet::new(),
            needs_replay: false,
            counters: Counters::default(),
            subscribers: Vec::new(),
            token_listener: None,
        });
        let (view_changed, trust_file, joining, nodes) = Default::default();
        Self {
            store,
            write_error,
            platform,
            address,
            timing,
            view_changed,
            trust_file,
            joining,
            nodes,
            state,
            wake,
        }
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

    /// Commits a transaction to the cluster store. Fails with [`WriteError::Conflict`] if one of
    /// its conditions does not hold.
    pub fn commit(&self, transaction: &Transaction) -> Result<(), WriteError> {
        if self.store.commit(transaction)? { Ok(()) } else { Err(WriteError::Conflict) }
    }

    /// Applies `edit` to the cached copy of the cluster store, and passes the changed keys on to
    /// the event log and the leader's planner.
    pub fn edit_view(
        &self,
        state: &mut State,
        edit: impl FnOnce(&mut ClusterView) -> BTreeSet<Key>,
    ) {
        state.view.set_time(self.now());
        let changed = edit(&mut state.view);
        if changed.is_empty() {
            return;
        }
        if changed.iter().any(Trust::depends_on) {
            Arc::make_mut(&mut state.trust).learn(&state.view, &changed);
            state.is_trust_due = true;
        }
        if changed.iter().any(|key| Trust::depends_on(key) || matches!(key, Key::ApiToken(_))) {
            state.publish_api_tokens();
        }
        self.nodes.lock().observe(&state.view, &changed);
        state.events.observe(&state.view, &changed, self.platform.now().wall_ms);
        if let Some(leader) = &mut state.leader {
            leader.observe(&state.view, &changed);
        }
        if changed.iter().any(|key| *key != Key::Probe) {
            state.notify_subscribers();
        }
        self.view_changed.notify_all();
    }

    /// Applies the changes that the watch has delivered to the cached copy of the cluster store.
    /// Returns false if there were none.
    pub fn drain(&self) -> bool {
        let state = &mut *self.lock();
        let Some(changes) = state.changes.clone() else { return false };
        // Changes that keep arriving must not keep the lock held.
        let (pending, halt) = (changes.len().max(1), Key::Halt.to_string());
        for index in 0..pending {
            match changes.try_recv() {
                Ok(batch) => {
                    state.received_at = Some(self.now());
                    if batch.iter().any(|entry| entry.key == halt) {
                        // The nodes of a restored backup need time to connect.
                        state.view.begin_grace(self.now() + self.timing.reconnect_grace);
                    }
                    self.edit_view(state, |view| view.update(batch));
                }
                Err(TryRecvError::Disconnected) => state.changes = None,
                Err(TryRecvError::Empty) => return index > 0,
            }
        }
        true
    }

    /// Calls [`Self::drain`] from an API thread. Also wakes the coordinator's loop, which would
    /// otherwise not notice the changes that were taken from the watch's channel.
    pub fn drain_for_request(&self) {
        if self.drain() {
            self.wake();
        }
    }

    /// Makes the coordinator's loop list and watch the cluster store again, because the current
    /// watch may have died silently.
    pub fn reopen_watch(&self) {
        self.lock().changes = None;
        self.wake();
    }

    /// Makes the coordinator refuse API requests until it has listed the cluster store again,
    /// because its cached copy lacks a committed change.
    pub fn distrust_view(&self) -> NotServing {
        let reason = NotServing::Behind("it has not received the latest committed change");
        let reason = self.lock().not_serving.get_or_insert(reason).clone();
        self.reopen_watch();
        reason
    }

    /// Returns an iterator for polling loops. It yields at once, and then after growing sleeps
    /// until [`limits::CLUSTER_REQUEST_WAIT_MS`] has passed.
    pub fn polls(&self) -> impl Iterator<Item = ()> {
        let deadline = self.now() + Millis(limits::CLUSTER_REQUEST_WAIT_MS);
        let pauses = std::iter::successors(Some(1_u64), |ms| Some((2 * ms).min(100)));
        let pauses = pauses.take_while(move |_| self.now() < deadline);
        std::iter::once(()).chain(pauses.map(move |ms| self.platform.sleep(Millis(ms))))
    }

    /// Blocks an API thread until the cached copy of the cluster store meets `condition`. Returns
    /// false on a timeout.
    pub fn wait_for(&self, condition: impl Fn(&ClusterView) -> bool) -> bool {
        self.polls().any(|()| {
            self.drain_for_request();
            condition(&self.lock().view)
        })
    }
}
