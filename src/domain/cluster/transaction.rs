//! Conditional transactions on the cluster store.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Serialize;

use super::keys::Key;
use crate::limits;

/// The bytes that the cluster store holds under one key.
pub type Value = Arc<[u8]>;

/// A key, without the configured prefix, and its value. `None` means that the key does not exist.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The key, such as `nodes/gateway-7`.
    pub key: String,
    /// The key's value, or `None` if the key is absent or deleted.
    pub value: Option<Value>,
}

impl Entry {
    /// Returns an entry for `key` with `value` encoded as JSON.
    pub fn json(key: &Key, value: &impl Serialize) -> Self {
        Self { key: key.to_string(), value: Some(encode(value)) }
    }

    /// Returns an entry without a value. As a write it deletes `key`, and as a condition it
    /// requires that `key` does not exist.
    pub fn absent(key: &Key) -> Self {
        Self { key: key.to_string(), value: None }
    }

    /// Returns the write that deletes this entry's key.
    pub fn deletion(&self) -> Self {
        Self { key: self.key.clone(), value: None }
    }

    /// Returns the size of the key and value in bytes.
    pub fn size_bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

/// Lets entries with equal values share one allocation. A workload's assignment is usually the same
/// on all of its nodes, so this saves most of the memory of a large plan or listing.
#[derive(Debug, Default)]
pub struct ValuePool(BTreeSet<Value>);

impl ValuePool {
    /// Replaces the value of `entry` with an equal one that an earlier call has seen, if any.
    pub fn share(&mut self, entry: &mut Entry) {
        let Some(value) = &mut entry.value else { return };
        match self.0.get(value) {
            Some(known) => *value = Arc::clone(known),
            None => drop(self.0.insert(Arc::clone(value))),
        }
    }
}

/// Serializes a value of the cluster store as JSON.
pub fn encode(value: &impl Serialize) -> Value {
    serde_json::to_vec(value).expect("cluster values have only string keys").into()
}

/// Writes that take effect together, and only if the store holds exactly the `expected` entries.
///
/// Conditions compare values instead of revisions, because revisions repeat after a store is wiped
/// or restored. A value that fences a writer therefore contains a random token.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Transaction {
    /// The entries that the store must hold for the writes to happen.
    pub expected: Vec<Entry>,
    /// The keys to put or delete. A key may appear only once.
    pub writes: Vec<Entry>,
}

impl Transaction {
    /// Returns true if the transaction is within the operation and size limits of every cluster
    /// store backend.
    pub fn fits(&self) -> bool {
        let entries = || self.expected.iter().chain(&self.writes);
        entries().count() <= limits::CLUSTER_TRANSACTION_OPERATIONS
            && entries().map(Entry::size_bytes).sum::<usize>() <= limits::CLUSTER_TRANSACTION_BYTES
    }
}

/// Splits `writes`, in order, into batches that use at most half of a transaction's limits. The
/// other half is left for conditions. A larger entry gets a batch of its own.
pub fn batches(writes: impl IntoIterator<Item = Entry>) -> Vec<Vec<Entry>> {
    let mut batches: Vec<Vec<Entry>> = Vec::new();
    let mut bytes = 0;
    for entry in writes {
        bytes += entry.size_bytes();
        match batches.last_mut() {
            Some(batch)
                if batch.len() < limits::CLUSTER_TRANSACTION_OPERATIONS / 2
                    && bytes <= limits::CLUSTER_TRANSACTION_BYTES / 2 =>
            {
                batch.push(entry);
            }
            _ => {
                bytes = entry.size_bytes();
                batches.push(vec![entry]);
            }
        }
    }
    batches
}
