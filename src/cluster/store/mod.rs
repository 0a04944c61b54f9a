//! The interface to the cluster store, and its implementations for SQLite, etcd and Redis.

#[cfg(feature = "cluster")]
mod etcd;
mod hints;
mod options;
#[cfg(feature = "cluster")]
mod redis;
mod sqlite;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded, select};

pub use self::options::{ConnectError, Credentials, StoreOptions};
use crate::cluster::Platform;
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::Millis;
use crate::util::store_url::check_prefix;
pub use crate::util::store_url::{StoreKind, StoreUrl};
use crate::{limits, os};

/// Creates the client of a cluster store. The client opens connections when calls need them, so
/// this fails only for invalid options.
pub fn connect(options: &StoreOptions) -> Result<Arc<dyn ClusterStore>, ConnectError> {
    check_prefix(&options.prefix).map_err(ConnectError::Prefix)?;
    match options.url.kind() {
        #[cfg(feature = "cluster")]
        StoreKind::Etcd => Ok(Arc::new(etcd::EtcdStore::new(options)?)),
        #[cfg(feature = "cluster")]
        StoreKind::Redis => Ok(Arc::new(redis::RedisStore::new(options)?)),
        #[cfg(not(feature = "cluster"))]
        _ => unreachable!("the configuration rejects cluster.store"),
    }
}

/// Opens the embedded store at `path`, or creates it if it is missing. Only one store at a time can
/// have the file open. If the file cannot be used, the store's calls fail until it can, so that a
/// damaged store does not keep the agent from running its own workloads.
pub fn open_embedded(
    path: &Path,
    platform: Arc<dyn Platform>,
) -> Result<Arc<dyn ClusterStore>, ConnectError> {
    Ok(Arc::new(sqlite::SqliteStore::open(path, platform)?))
}

/// A key-value store with conditional transactions, leases and watches. Keys are relative to the
/// configured prefix. Every call blocks, for a bounded time.
pub trait ClusterStore: Send + Sync {
    /// Returns the current value of `key`.
    fn get(&self, key: &str) -> StoreResult<Option<Value>>;

    /// Returns the entries under `prefix` at one point in time, sorted by key. `prefix` is empty or
    /// ends with `/`.
    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>>;

    /// Applies a transaction that [fits](Transaction::fits). Returns false, and writes nothing, if
    /// an expected entry differs.
    fn commit(&self, transaction: &Transaction) -> StoreResult<bool>;

    /// Sets the key of `expected` to `value` until `ttl` has passed without a keep-alive. Returns
    /// `None`, and writes nothing, unless the store holds `expected` and all `conditions`.
    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>>;

    /// Calls [`Self::acquire_if`] without further conditions.
    fn acquire(&self, expected: &Entry, value: Value, ttl: Millis) -> StoreResult<Option<Lease>> {
        self.acquire_if(&[], expected, value, ttl)
    }

    /// Restarts the TTL of a lease in one request. Returns false if it has expired. If its key was
    /// deleted or overwritten instead, either result is possible; a watch or a conditional
    /// transaction detects that.
    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool>;

    /// Lists all entries and follows their changes from there.
    fn watch(&self) -> StoreResult<Watch>;
}

/// A key that expires unless it is kept alive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lease {
    /// The leased key.
    pub key: String,
    /// The value that the holder wrote.
    pub value: Value,
    /// How long the key lasts without a keep-alive.
    pub ttl: Millis,
    /// The etcd lease ID, or 0 on a store without lease IDs.
    pub id: i64,
}

impl Lease {
    /// Returns the transaction that writes the leased key if the store holds `expected` and all
    /// `conditions`.
    pub(crate) fn transaction(&self, conditions: &[Entry], expected: &Entry) -> Transaction {
        let expected = conditions.iter().chain([expected]).cloned().collect();
        let write = Entry { key: self.key.clone(), value: Some(self.value.clone()) };
        Transaction { expected, writes: vec![write] }
    }
}

/// The entries of a store and their later changes. Dropping it ends the watch.
pub struct Watch {
    /// The entries when the watch began, sorted by key.
    pub initial: Vec<Entry>,
    /// Batches of changes, in order. A batch never splits a transaction, but it may merge several
    /// and leave out values that were overwritten. The channel disconnects when changes may have
    /// been missed, and the caller must then watch again.
    pub changes: Receiver<Vec<Entry>>,
    /// Stops the watch's thread and closes its connection when it is dropped.
    pub guard: Box<dyn Send>,
}

impl Watch {
    /// Starts a thread that sends the batches that `next` returns, until `next` fails. `interrupt`
    /// must make a blocked `next` fail.
    fn spawn(
        initial: Vec<Entry>,
        mut next: impl FnMut() -> StoreResult<Vec<Entry>> + Send + 'static,
        interrupt: impl Fn() + Send + 'static,
    ) -> StoreResult<Self> {
        let (sender, changes) = bounded(limits::CLUSTER_WATCH_QUEUE);
        let (stop, stopped) = bounded::<()>(0);
        let run = move || {
            loop {
                match next() {
                    Ok(batch) if batch.is_empty() => {}
                    Ok(batch) => select! {
                        send(sender, batch) -> sent => if sent.is_err() { return },
                        recv(stopped) -> _ => return,
                    },
                    Err(_) if stopped.try_recv() == Err(TryRecvError::Disconnected) => return,
                    // A watch also ends when it falls behind a store that is reachable.
                    Err(
                        ClusterStoreError::Unreachable(cause)
                        | ClusterStoreError::Denied(cause)
                        | ClusterStoreError::Rejected(cause),
                    ) => return log::info!("watch of the cluster store ended: {cause}"),
                }
            }
        };
        os::thread::spawn("cluster-watch", run).map_err(|error| {
            ClusterStoreError::Unreachable(format!("failed to start a watch thread: {error}"))
        })?;
        let guard = Box::new(WatchGuard { stop: Some(stop), interrupt: Box::new(interrupt) });
        Ok(Self { initial, changes, guard })
    }
}

/// Ends a watch's thread, whether the thread is waiting for the store or for room in its channel.
struct WatchGuard {
    stop: Option<Sender<()>>,
    interrupt: Box<dyn Fn() + Send>,
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        drop(self.stop.take());
        (self.interrupt)();
    }
}

/// Rejects a transaction that at least one kind of store cannot apply.
pub(crate) fn check_transaction(transaction: &Transaction) -> StoreResult<()> {
    let keys: BTreeSet<&str> = transaction.writes.iter().map(|entry| entry.key.as_str()).collect();
    let cause = if !transaction.fits() {
        "the transaction is too large"
    } else if keys.len() < transaction.writes.len() {
        "the transaction writes a key twice"
    } else {
        return Ok(());
    };
    Err(ClusterStoreError::Rejected(cause.to_owned()))
}

/// The result of a call to the cluster store.
pub type StoreResult<T> = Result<T, ClusterStoreError>;

/// Why a call to the cluster store failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClusterStoreError {
    /// The store did not respond. A write may or may not have taken effect.
    #[error("cluster store is unreachable: {0}")]
    Unreachable(String),
    /// The store rejected the credentials, or they do not allow access to the key.
    #[error("cluster store denied access: {0}")]
    Denied(String),
    /// The store rejected the request for another reason, such as being full or misconfigured.
    #[error("cluster store rejected the request: {0}")]
    Rejected(String),
}
