//! The in-memory cluster store. The contract suite checks it against etcd and Redis.

use std::collections::BTreeMap;
use std::sync::Arc;

use crossbeam_channel::{Sender, unbounded};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::FakePlatform;
use crate::cluster::store::{
    ClusterStore, ClusterStoreError, Lease, StoreResult, Watch, check_transaction, check_watch,
};
use crate::domain::cluster::keys::{Key, assignments_prefix, reports_prefix};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::ids::NodeName;
use crate::domain::time::{BootInstant, Millis};

/// A [`ClusterStore`] in memory. Clones share the data. Each change is delivered to all watches
/// before the call that made it returns.
#[derive(Clone)]
pub struct MemoryStore {
    state: Arc<Mutex<State>>,
    /// The node whose store permissions this handle has, or `None` for full access.
    node: Option<NodeName>,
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
    /// The prefix and the channel of each open watch, by ID.
    watches: BTreeMap<i64, (String, Sender<Vec<Entry>>)>,
    /// The last ID that was given to a lease or watch.
    last_id: i64,
}

impl MemoryStore {
    /// Creates an empty store whose leases expire when the clock of `platform` advances.
    pub fn new(platform: &FakePlatform) -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let observed = Arc::clone(&state);
        platform.observe(move |now| observed.lock().expire_leases(now));
        Self { state, node: None }
    }

    /// Returns a handle with the permissions of the user that `create_node_user` creates.
    pub fn node_user(&self, node: &NodeName) -> Self {
        Self { state: Arc::clone(&self.state), node: Some(node.clone()) }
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

    /// Puts or deletes a key directly, without checking permissions or transaction conditions.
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

    fn allow_read(&self, key: &str) -> StoreResult<()> {
        match &self.node {
            Some(node) if key.starts_with(&assignments_prefix(node)) => Ok(()),
            _ => self.allow_write(key),
        }
    }

    fn allow_write(&self, key: &str) -> StoreResult<()> {
        match &self.node {
            Some(node) if !key.starts_with(&reports_prefix(node)) => {
                Err(ClusterStoreError::Denied(format!("node {node} has no permission for '{key}'")))
            }
            _ => Ok(()),
        }
    }

    fn apply(&self, state: &mut State, transaction: &Transaction) -> StoreResult<bool> {
        check_transaction(transaction)?;
        let Transaction { expected, writes } = transaction;
        expected.iter().try_for_each(|entry| self.allow_read(&entry.key))?;
        writes.iter().try_for_each(|entry| self.allow_write(&entry.key))?;
        let holds = expected.iter().all(|it| state.values.get(&it.key) == it.value.as_ref());
        if holds {
            state.write(writes);
        }
        Ok(holds)
    }
}

impl ClusterStore for MemoryStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.allow_read(key)?;
        Ok(self.state.lock().values.get(key).cloned())
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.allow_read(prefix)?;
        Ok(self.state.lock().list(prefix))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.apply(&mut self.state.lock(), transaction)
    }

    fn acquire(&self, expected: &Entry, value: Value, ttl: Millis) -> StoreResult<Option<Lease>> {
        let mut state = self.state.lock();
        let lease = Lease { key: expected.key.clone(), value, ttl, id: state.next_id() };
        let is_acquired = self.apply(&mut state, &lease.transaction(expected)?)?;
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

    fn watch(&self, prefix: &str) -> StoreResult<Watch> {
        check_watch(prefix)?;
        self.allow_read(prefix)?;
        let mut state = self.state.lock();
        let (id, (sender, changes)) = (state.next_id(), unbounded());
        state.watches.insert(id, (prefix.to_owned(), sender));
        let guard = Box::new(WatchGuard { state: Arc::clone(&self.state), id });
        Ok(Watch { initial: state.list(prefix), changes, guard })
    }

    fn create_node_user(&self, node: &NodeName, _password: &str) -> StoreResult<String> {
        self.allow_write("")?;
        Ok(node.to_string())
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

    fn write(&mut self, writes: &[Entry]) {
        let mut changes = Vec::new();
        for entry in writes {
            self.leases.remove(&entry.key);
            let previous = match &entry.value {
                Some(value) => self.values.insert(entry.key.clone(), value.clone()),
                None => self.values.remove(&entry.key),
            };
            if previous.is_some() || entry.value.is_some() {
                changes.push(entry);
            }
        }
        self.watches.retain(|_, (prefix, sender)| {
            let watched = changes.iter().filter(|entry| entry.key.starts_with(prefix.as_str()));
            let batch: Vec<Entry> = watched.map(|&entry| entry.clone()).collect();
            batch.is_empty() || sender.send(batch).is_ok()
        });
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
