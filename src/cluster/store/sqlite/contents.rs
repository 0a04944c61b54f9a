//! The embedded store's keys, lease deadlines and watches, in memory.

use std::collections::BTreeMap;
use std::ops::Bound;

use crossbeam_channel::{Receiver, Sender, bounded};

use crate::cluster::store::Lease;
use crate::domain::cluster::transaction::{Entry, Value};
use crate::domain::time::{BootInstant, Millis};
use crate::limits::{CLUSTER_EMBEDDED_BACKLOG, CLUSTER_LEASE_RESOLUTION_MS, CLUSTER_WATCH_QUEUE};

/// The new state of each of a set of keys.
pub type Changes = BTreeMap<String, Change>;

/// The new state of a key.
pub struct Change {
    /// The key's value, or `None` if it is deleted.
    pub value: Option<Value>,
    /// The TTL of the key's lease, if it has one.
    pub ttl: Option<Millis>,
}

/// The committed state of the store. Dropping it ends its watches.
#[derive(Default)]
pub struct Contents {
    values: BTreeMap<String, Value>,
    /// When each leased key expires.
    deadlines: BTreeMap<String, BootInstant>,
    /// When to look for expired leases. Renewals do not move it, so there may be none by then.
    expire_at: Option<BootInstant>,
    watches: BTreeMap<[u8; 16], Subscriber>,
}

struct Subscriber {
    sender: Sender<Vec<Entry>>,
    /// The changes for which the channel had no room. They are merged into one batch, so that a
    /// burst neither blocks the writer nor ends the watch.
    backlog: BTreeMap<String, Option<Value>>,
}

impl Contents {
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.values.get(key)
    }

    pub fn list(&self, prefix: &str) -> Vec<Entry> {
        let from = self.values.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let under = from.take_while(|(key, _)| key.starts_with(prefix));
        under.map(|(key, value)| Entry { key: key.clone(), value: Some(value.clone()) }).collect()
    }

    /// Restarts the TTL of `lease`. Returns false if it has expired or its key was overwritten.
    pub fn renew(&mut self, lease: &Lease, now: BootInstant) -> bool {
        let is_unchanged = self.values.get(&lease.key) == Some(&lease.value);
        let deadline = self.deadlines.get_mut(&lease.key).filter(|at| is_unchanged && now < **at);
        deadline.map(|deadline| *deadline = now + lease.ttl).is_some()
    }

    /// Returns the deletions of the keys whose lease has expired. The caller must apply them.
    pub fn expired(&mut self, now: BootInstant) -> Changes {
        if self.expire_at.is_none_or(|at| now < at) {
            return Changes::new();
        }
        let next = self.deadlines.values().filter(|at| now < **at).min();
        self.expire_at = next.map(|at| (now + Millis(CLUSTER_LEASE_RESOLUTION_MS)).max(*at));
        let expired = self.deadlines.iter().filter(|(_, at)| **at <= now);
        expired.map(|(key, _)| (key.clone(), Change { value: None, ttl: None })).collect()
    }

    /// Returns when [`Self::expired`] must next be called.
    pub fn expire_at(&self) -> Option<BootInstant> {
        self.expire_at
    }

    /// Applies `changes`, and sends them to the watches together with their backlogs.
    pub fn apply(&mut self, changes: Changes, now: BootInstant) {
        for (key, Change { value, ttl }) in changes {
            for watch in self.watches.values_mut() {
                watch.backlog.insert(key.clone(), value.clone());
            }
            self.deadlines.remove(&key);
            if let Some(deadline) = ttl.map(|ttl| now + ttl) {
                self.deadlines.insert(key.clone(), deadline);
                self.expire_at = Some(self.expire_at.map_or(deadline, |at| at.min(deadline)));
            }
            match value {
                Some(value) => self.values.insert(key, value),
                None => self.values.remove(&key),
            };
        }
        self.watches.retain(|_, Subscriber { sender, backlog }| {
            if backlog.is_empty() || sender.is_full() {
                return backlog.len() <= CLUSTER_EMBEDDED_BACKLOG;
            }
            let batch = std::mem::take(backlog).into_iter();
            sender.try_send(batch.map(|(key, value)| Entry { key, value }).collect()).is_ok()
        });
    }

    /// Returns true if a watch has changes that the next [`Self::apply`] tries to send.
    pub fn has_backlog(&self) -> bool {
        self.watches.values().any(|watch| !watch.backlog.is_empty())
    }

    pub fn add_watch(&mut self, id: [u8; 16]) -> Receiver<Vec<Entry>> {
        let (sender, changes) = bounded(CLUSTER_WATCH_QUEUE);
        self.watches.insert(id, Subscriber { sender, backlog: BTreeMap::new() });
        changes
    }

    pub fn remove_watch(&mut self, id: [u8; 16]) {
        self.watches.remove(&id);
    }
}
