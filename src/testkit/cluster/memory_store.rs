//! The in-memory cluster store. The contract suite checks it against the real ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use crossbeam_channel::{Sender, unbounded};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::FakePlatform;
use crate::cluster::store::{ClusterStore, Lease, StoreResult, Watch, check_transaction};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::{BootInstant, Millis};

/// A [`ClusterStore`] in memory. Clones share the data. Each change is delivered to all watches
/// before the call that made it returns.
#[derive(Clone)]
pub struct MemoryStore {
    state: Arc<Mutex<State>>,
}

/// A copy of the contents of a [`MemoryStore`].
#[derive(Clone, Debug, Default)]
pub struct Backup {
    values: BTreeMap<String, Value>,
    leases: Vec<Lease>,
}

#[derive(Default)]
struct State {
    now: BootInstant,
    values: BTreeMap<String, Value>,
    /// The lease of each leased key, and when it expires.
    leases: BTreeMap<String, (Lease, BootInstant)>,
    /// The channel of each open watch, by ID.
    watches: BTreeMap<i64, Sender<Vec<Entry>>>,
    /// The last ID that was given to a lease or watch.
    last_id: i64,
}

impl MemoryStore {
    /// Creates an empty store whose leases expire when the clock of `platform` advances.
    pub fn new(platform: &FakePlatform) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let observed = Arc::clone(&state);
        platform.observe(move |now| observed.lock().expire_leases(now));
        Self { state }
    }

    /// Deletes all keys and ends all watches.
    pub fn wipe(&self) {
        self.restore(&Backup::default());
    }

    /// Returns a copy of the keys and leases.
    pub fn backup(&self) -> Backup {
        let state = self.state.lock();
        let leases = state.leases.values().map(|(lease, _)| lease.clone()).collect();
        Backup { values: state.values.clone(), leases }
    }

    /// Replaces the contents with `backup` and ends all watches. As in etcd, the restored leases
    /// start their TTL again.
    pub fn restore(&self, backup: &Backup) {
        let mut state = self.state.lock();
        state.watches.clear();
        state.values = backup.values.clone();
        state.leases.clear();
        for lease in &backup.leases {
            state.start_ttl(lease);
        }
    }

    /// Disconnects the channels of all watches.
    pub fn drop_watches(&self) {
        self.state.lock().watches.clear();
    }

    /// Puts or deletes a key directly, without any condition.
    pub fn put(&self, entry: Entry) {
        self.state.lock().write(&[entry]);
    }

    /// Decodes the value of `key`. Panics if the value is not a `T`.
    pub fn json<T: DeserializeOwned>(&self, key: &Key) -> Option<T> {
        let value = self.state.lock().values.get(&key.to_string()).cloned()?;
        Some(serde_json::from_slice(&value).expect("failed to decode a stored value"))
    }

    /// Returns the sorted keys that start with `prefix`.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        self.state.lock().list(prefix).into_iter().map(|entry| entry.key).collect()
    }
}

impl ClusterStore for MemoryStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        Ok(self.state.lock().values.get(key).cloned())
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        Ok(self.state.lock().list(prefix))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.state.lock().apply(transaction)
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        let mut state = self.state.lock();
        let lease = Lease { key: expected.key.clone(), value, ttl, id: state.next_id() };
        let is_acquired = state.apply(&lease.transaction(conditions, expected))?;
        if is_acquired {
            state.start_ttl(&lease);
        }
        Ok(is_acquired.then_some(lease))
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        let mut state = self.state.lock();
        let is_held = state.leases.get(&lease.key).is_some_and(|(held, _)| held == lease);
        if is_held {
            state.start_ttl(lease);
        }
        Ok(is_held)
    }

    fn watch(&self) -> StoreResult<Watch> {
        let mut state = self.state.lock();
        let (id, (sender, changes)) = (state.next_id(), unbounded());
        state.watches.insert(id, sender);
        let guard = Box::new(WatchGuard { state: Arc::clone(&self.state), id });
        Ok(Watch { initial: state.list(""), changes, guard })
    }
}

impl State {
    fn next_id(&mut self) -> i64 {
        self.last_id += 1;
        self.last_id
    }

    fn list(&self, prefix: &str) -> Vec<Entry> {
        let from = self.values.range(prefix.to_owned()..);
        let under = from.take_while(|(key, _)| key.starts_with(prefix));
        under.map(|(key, value)| Entry { key: key.clone(), value: Some(value.clone()) }).collect()
    }

    fn apply(&mut self, transaction: &Transaction) -> StoreResult<bool> {
        check_transaction(transaction)?;
        let Transaction { expected, writes } = transaction;
        let holds = expected.iter().all(|it| self.values.get(&it.key) == it.value.as_ref());
        if holds {
            self.write(writes);
        }
        Ok(holds)
    }

    fn write(&mut self, writes: &[Entry]) {
        let mut changes = Vec::new();
        for entry in writes {
            self.leases.remove(&entry.key);
            let previous = match &entry.value {
                Some(value) => self.values.insert(entry.key.clone(), value.clone()),
                None => self.values.remove(&entry.key),
            };
            if previous.is_some() || entry.value.is_some() {
                changes.push(entry.clone());
            }
        }
        if !changes.is_empty() {
            self.watches.retain(|_, sender| sender.send(changes.clone()).is_ok());
        }
    }

    fn start_ttl(&mut self, lease: &Lease) {
        self.leases.insert(lease.key.clone(), (lease.clone(), self.now + lease.ttl));
    }

    fn expire_leases(&mut self, now: BootInstant) {
        self.now = now;
        let expired = self.leases.iter().filter(|(_, (_, expires_at))| *expires_at <= now);
        let deletions: Vec<Entry> =
            expired.map(|(key, _)| Entry { key: key.clone(), value: None }).collect();
        self.write(&deletions);
    }
}

struct WatchGuard {
    state: Arc<Mutex<State>>,
    id: i64,
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.state.lock().watches.remove(&self.id);
    }
}
