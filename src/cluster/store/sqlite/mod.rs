//! The embedded cluster store, which serves one coordinator.
//!
//! Reads and keep-alives use a copy of the keys in memory, so they never wait for the disk. One
//! thread makes all changes. It commits the transactions that are waiting with a single sync, and
//! shows them to readers and watches only afterward.
//!
//! The SQLite database has the TTL of a lease but not its deadline, so a renewal writes nothing,
//! and a lease starts its TTL again when the store opens. Keys that end with the coordinator's
//! process are not stored at all.

mod contents;
mod database;
mod writer;

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Sender, bounded};
use parking_lot::Mutex;

use self::contents::Contents;
use self::writer::{Request, Writer};
use super::{
    ClusterStore, ClusterStoreError, ConnectError, Lease, StoreResult, Watch, check_transaction,
};
use crate::cluster::Platform;
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::Millis;
use crate::limits::{CLUSTER_EMBEDDED_QUEUE, CLUSTER_STORE_TIMEOUT_MS};
use crate::os::{self, clock};

const TIMEOUT: Duration = Duration::from_millis(CLUSTER_STORE_TIMEOUT_MS);

/// The store's keys, or why its database cannot be opened.
type SharedContents = Arc<Mutex<StoreResult<Contents>>>;

/// A [`ClusterStore`] on SQLite. Dropping it closes the database.
pub struct SqliteStore {
    contents: SharedContents,
    platform: Arc<dyn Platform>,
    /// The writer thread and its queue. `None` only while the store is dropped.
    writer: Option<(Sender<Request>, JoinHandle<()>)>,
}

impl SqliteStore {
    pub fn open(path: &Path, platform: Arc<dyn Platform>) -> Result<Self, ConnectError> {
        let (queue, requests) = bounded(CLUSTER_EMBEDDED_QUEUE);
        let (writer, contents) = Writer::open(path, Arc::clone(&platform));
        let thread = os::thread::spawn("cluster-store", move || writer.run(&requests));
        let writer = Some((queue, thread.map_err(ConnectError::Thread)?));
        Ok(Self { contents, platform, writer })
    }

    fn with_contents<T>(&self, run: impl FnOnce(&mut Contents) -> T) -> StoreResult<T> {
        self.contents.lock().as_mut().map(run).map_err(|error| error.clone())
    }

    /// Applies a transaction, and leases the keys that it puts if there is a `ttl`.
    fn apply(&self, transaction: Transaction, ttl: Option<Millis>) -> StoreResult<bool> {
        check_transaction(&transaction)?;
        let (reply, result) = bounded(1);
        let request = Request { transaction, ttl, reply };
        let sent = self.writer.as_ref().and_then(|(to, _)| to.send_timeout(request, TIMEOUT).ok());
        sent.and_then(|()| result.recv_timeout(TIMEOUT).ok()).unwrap_or_else(|| {
            Err(ClusterStoreError::Unreachable("timed out waiting for the disk".to_owned()))
        })
    }
}

impl ClusterStore for SqliteStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        self.with_contents(|contents| contents.get(key).cloned())
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        if prefix.is_empty() {
            // Let the writer notice a deleted file, as before a restore. If the disk fails instead,
            // the copy in memory is still good for a backup.
            let _ = self.apply(Transaction::default(), None);
        }
        self.with_contents(|contents| contents.list(prefix))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.apply(transaction.clone(), None)
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        let lease = Lease { key: expected.key.clone(), value, ttl, id: 0 };
        Ok(self.apply(lease.transaction(conditions, expected), Some(ttl))?.then_some(lease))
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        // The clock is read under the lock, so that a lease that the writer has found to be expired
        // cannot be renewed.
        self.with_contents(|contents| contents.renew(lease, self.platform.now().instant))
    }

    fn watch(&self) -> StoreResult<Watch> {
        let id = self.platform.random();
        let (initial, changes) = self.with_contents(|it| (it.list(""), it.add_watch(id)))?;
        let guard = Box::new(WatchGuard { contents: Arc::clone(&self.contents), id });
        Ok(Watch { initial, changes, guard })
    }
}

impl Drop for SqliteStore {
    fn drop(&mut self) {
        let Some((queue, thread)) = self.writer.take() else { return };
        drop(queue);
        if os::thread::join_until(thread, clock::boot_ms() + CLUSTER_STORE_TIMEOUT_MS).is_err() {
            log::warn!("cluster: timed out closing the embedded store");
        }
    }
}

struct WatchGuard {
    contents: SharedContents,
    id: [u8; 16],
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        if let Ok(contents) = &mut *self.contents.lock() {
            contents.remove_watch(self.id);
        }
    }
}
