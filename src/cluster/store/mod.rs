//! The interface to the cluster store, which etcd and Redis implement.

use crossbeam_channel::Receiver;

use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;

/// A key-value store with conditional transactions, leases and watches. Keys are relative to the
/// configured prefix. Every call blocks, for a bounded time.
pub trait ClusterStore: Send + Sync {
    /// Returns the current value of `key`.
    fn get(&self, key: &str) -> StoreResult<Option<Value>>;

    /// Returns the entries under `prefix`, sorted by key. `prefix` is empty or ends with `/`.
    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>>;

    /// Applies a transaction that [fits](Transaction::fits). Returns false, and writes nothing, if
    /// an expected entry differs.
    fn commit(&self, transaction: &Transaction) -> StoreResult<bool>;

    /// Sets the key of `expected` to `value` until `ttl` has passed without a keep-alive. Returns
    /// `None`, and writes nothing, if the store does not hold `expected`.
    fn acquire(&self, expected: &Entry, value: Value, ttl: Millis) -> StoreResult<Option<Lease>>;

    /// Restarts the TTL of a lease in one request. Returns false if it has expired. If its key was
    /// deleted or overwritten instead, either result is possible; a watch or a conditional
    /// transaction detects that.
    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool>;

    /// Lists the entries under `prefix` and follows their changes from there. `prefix` is empty or
    /// a node's [assignments prefix](crate::domain::cluster::keys::assignments_prefix).
    fn watch(&self, prefix: &str) -> StoreResult<Watch>;

    /// Creates a user that can only read the assignments of `node` and read and write its reports,
    /// or changes that user's password. Returns the user's name.
    fn create_node_user(&self, node: &NodeName, password: &str) -> StoreResult<String>;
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
    /// The store's own ID for the lease, or 0 if it has none.
    pub id: i64,
}

/// The entries under a prefix and their later changes. Dropping it ends the watch.
pub struct Watch {
    /// The entries when the watch began, sorted by key.
    pub initial: Vec<Entry>,
    /// Batches of changes, in order. A batch never splits a transaction. The channel disconnects
    /// when changes may have been missed, and the caller must then watch again.
    pub changes: Receiver<Vec<Entry>>,
    /// Stops the watch's thread and closes its connection when it is dropped.
    pub guard: Box<dyn Send>,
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
