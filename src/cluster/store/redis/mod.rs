//! The cluster store on Redis. Each operation is a function in `functions.lua`, and so is atomic.
//!
//! | Redis key | type | content |
//! |---|---|---|
//! | `NAMESPACE:values` | hash | the cluster's keys and values |
//! | `NAMESPACE:index` | sorted set | the keys in order, for lists |
//! | `NAMESPACE:leases` | sorted set | the deadlines of leased keys |
//! | `NAMESPACE:log` | capped stream | the keys that each transaction wrote, for watches |
//!
//! Each function first deletes the keys whose lease has expired.

mod connection;
mod watch;

use parking_lot::Mutex;

use self::connection::{Connection, Server};
use self::watch::Follower;
use super::{
    ClusterStore, ClusterStoreError, ConnectError, Lease, StoreOptions, StoreResult, Watch,
    check_transaction,
};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::time::Millis;

/// Maximum number of connections that are kept for later calls.
const IDLE_CONNECTIONS: usize = 16;

/// A [`ClusterStore`] on Redis or Valkey.
pub struct RedisStore {
    server: Server,
    idle: Mutex<Vec<Connection>>,
}

impl RedisStore {
    pub fn new(options: &StoreOptions) -> Result<Self, ConnectError> {
        Ok(Self { server: Server::new(options)?, idle: Mutex::default() })
    }

    fn with_connection<T>(
        &self,
        run: impl FnOnce(&mut Connection) -> StoreResult<T>,
    ) -> StoreResult<T> {
        let idle = self.idle.lock().pop().filter(Connection::is_open);
        let mut connection = idle.map_or_else(|| self.server.connect(), Ok)?;
        let result = run(&mut connection);
        let mut idle = self.idle.lock();
        if matches!(result, Err(ClusterStoreError::Unreachable(_))) {
            idle.clear();
        } else if idle.len() < IDLE_CONNECTIONS {
            idle.push(connection);
        }
        result
    }

    /// Applies a transaction, and leases the keys that it puts unless `ttl` is 0.
    fn apply(&self, transaction: &Transaction, ttl: Millis) -> StoreResult<bool> {
        check_transaction(transaction)?;
        let Transaction { expected, writes } = transaction;
        let tagged = expected.iter().chain(writes).map(|Entry { key, value }| {
            (
                key.as_str(),
                value.as_ref().map_or(Vec::new(), |value| [&b"="[..], &value[..]].concat()),
            )
        });
        let args = (ttl.0, expected.len(), tagged.collect::<Vec<_>>());
        self.with_connection(|connection| connection.call("commit", args))
    }
}

impl ClusterStore for RedisStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        let value: Option<Vec<u8>> = self.with_connection(|redis| redis.call("get", key))?;
        Ok(value.map(Value::from))
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.with_connection(|connection| Ok(Follower::start(connection, prefix)?.1))
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.apply(transaction, Millis(0))
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        let lease = Lease { key: expected.key.clone(), value, ttl, id: 0 };
        Ok(self.apply(&lease.transaction(conditions, expected), ttl)?.then_some(lease))
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        let args = (lease.key.as_str(), &lease.value[..], lease.ttl.0);
        self.with_connection(|connection| connection.call("keep_alive", args))
    }

    fn watch(&self) -> StoreResult<Watch> {
        let mut connection = self.server.connect()?;
        let (mut follower, initial) = Follower::start(&mut connection, "")?;
        let interrupt = connection.interrupter();
        Watch::spawn(initial, move || follower.next_batch(&mut connection), interrupt)
    }
}
