//! Tests of the cluster stores: the contract that all of them meet, and the behavior that only a
//! real server has.

mod contract;
mod embedded;
mod servers;

use std::collections::BTreeMap;

use bargee::cluster::store::{ClusterStore, ClusterStoreError, StoreResult, Watch};
use bargee::domain::cluster::transaction::{Entry, Transaction, Value};
use crossbeam_channel::{Receiver, RecvTimeoutError};

use crate::support::DEADLINE;

fn value(text: &str) -> Value {
    text.as_bytes().into()
}

fn put(key: &str, text: &str) -> Entry {
    Entry { key: key.to_owned(), value: Some(value(text)) }
}

fn absent(key: &str) -> Entry {
    Entry { key: key.to_owned(), value: None }
}

fn commit(store: &dyn ClusterStore, expected: &[Entry], writes: &[Entry]) -> StoreResult<bool> {
    store.commit(&Transaction { expected: expected.to_vec(), writes: writes.to_vec() })
}

#[track_caller]
fn write(store: &dyn ClusterStore, writes: &[Entry]) {
    assert_eq!(commit(store, &[], writes), Ok(true));
}

/// Waits for the watch's next batch of key changes, and returns it sorted by key.
#[track_caller]
fn next_batch(watch: &Watch) -> Vec<Entry> {
    let mut batch = watch.changes.recv_timeout(DEADLINE).unwrap();
    batch.sort_by(|a, b| a.key.cmp(&b.key));
    batch
}

/// Asserts that a watch ends without another change.
#[track_caller]
fn assert_ends(changes: &Receiver<Vec<Entry>>) {
    assert_eq!(changes.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
}

#[track_caller]
fn assert_denied<T>(result: StoreResult<T>) {
    let error = result.err();
    assert!(matches!(error, Some(ClusterStoreError::Denied(_))), "{error:?}");
}

#[track_caller]
fn assert_rejected<T>(result: StoreResult<T>) {
    let error = result.err();
    assert!(matches!(error, Some(ClusterStoreError::Rejected(_))), "{error:?}");
}

#[track_caller]
fn assert_unreachable<T>(result: StoreResult<T>) {
    let error = result.err();
    assert!(matches!(error, Some(ClusterStoreError::Unreachable(_))), "{error:?}");
}

/// A copy of the store's keys and values, built from the changes that a watch has delivered.
#[derive(Default)]
struct Mirror(BTreeMap<String, Value>);

impl Mirror {
    fn apply(&mut self, entries: Vec<Entry>) {
        for Entry { key, value } in entries {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
    }
}
