//! The cluster store on Redis. Each operation is a function in `functions.lua`, and so is atomic.
//!
//! The keys are split into partitions, because ACLs apply to whole Redis keys: `assign/NODE/` and
//! `report/NODE/` for each node, and the main partition, whose name is empty, for all other keys.
//!
//! | Redis key | type | content |
//! |---|---|---|
//! | `NAMESPACE:values:PARTITION` | hash | the partition's keys and values |
//! | `NAMESPACE:leases:PARTITION` | sorted set | the deadlines of leased keys |
//! | `NAMESPACE:log:PARTITION` | capped stream | the keys that each transaction wrote |
//!
//! The main log covers every transaction that writes more than reports. Reports have no log.
//! A key whose lease has expired is deleted when it is next read.
//!
//! Functions run with the caller's permissions, so a node can send any command that they use. Its
//! user therefore has no access to a shared Redis key, can use only the commands of each key's
//! type, and cannot write to a stream. Functions check the size of its reports before reading them.

mod connection;
mod watch;

use parking_lot::Mutex;
use redis::cmd;

use self::connection::{Connection, Server};
use self::watch::Follower;
use super::{
    ClusterStore, ClusterStoreError, ConnectError, Lease, StoreOptions, StoreResult, Watch,
    check_transaction, check_watch,
};
use crate::domain::cluster::keys::{assignments_prefix, reports_prefix};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;

/// Maximum number of connections that are kept for later calls.
const IDLE_CONNECTIONS: usize = 4;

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

    /// Returns the ACL rules of a node's user. Each rule in parentheses pairs commands with keys.
    fn node_rules(&self, node: &NodeName) -> Vec<String> {
        let (assignments, reports) = (assignments_prefix(node), reports_prefix(node));
        let selectors = [
            ("+hget +hkeys", "values", &assignments),
            ("+xread +xrange +xrevrange", "log", &assignments),
            ("+hget +hkeys +hlen +hset +hdel +memory|usage +unlink", "values", &reports),
            ("+zscore +zadd +zrem +unlink", "leases", &reports),
        ];
        let selectors = selectors.map(|(commands, kind, partition)| {
            format!("({commands} ~{}:{kind}:{partition})", self.server.namespace)
        });
        ["+fcall", "+select", "+time"].map(str::to_owned).into_iter().chain(selectors).collect()
    }
}

impl ClusterStore for RedisStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        let value: Option<Vec<u8>> = self.with_connection(|redis| redis.call("get", key))?;
        Ok(value.map(Value::from))
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        self.with_connection(|connection| {
            let mut entries = if ["", "assign/", "report/"].contains(&prefix) {
                Follower::start(connection, "")?.1
            } else {
                let lists = watch::decode_lists(connection.call("list", prefix)?)?;
                let records = lists.into_iter().flat_map(|(_, records)| records);
                records.map(|record| record.entry).collect()
            };
            entries.retain(|entry| entry.key.starts_with(prefix));
            entries.sort_by(|a, b| a.key.cmp(&b.key));
            Ok(entries)
        })
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.apply(transaction, Millis(0))
    }

    fn acquire(&self, expected: &Entry, value: Value, ttl: Millis) -> StoreResult<Option<Lease>> {
        let lease = Lease { key: expected.key.clone(), value, ttl, id: 0 };
        Ok(self.apply(&lease.transaction(expected)?, ttl)?.then_some(lease))
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        let args = (lease.key.as_str(), &lease.value[..], lease.ttl.0);
        self.with_connection(|connection| connection.call("keep_alive", args))
    }

    fn watch(&self, prefix: &str) -> StoreResult<Watch> {
        check_watch(prefix)?;
        let mut connection = self.server.connect()?;
        if prefix.is_empty() {
            watch::enable_tracking(&mut connection)?;
        }
        let (mut follower, initial) = Follower::start(&mut connection, prefix)?;
        let interrupt = connection.interrupter();
        Watch::spawn(initial, move || follower.next_batch(&mut connection), interrupt)
    }

    fn create_node_user(&self, node: &NodeName, password: &str) -> StoreResult<String> {
        let name = format!("{node}@{}", self.server.namespace);
        self.with_connection(|connection| {
            let users: Vec<String> = connection.query(cmd("ACL").arg("LIST"))?;
            let is_open = |rules: &String| {
                rules.starts_with("user default on ") && rules.contains(" nopass ")
            };
            if users.iter().any(is_open) {
                let cause = "the default user of Redis has no password, so a user would not \
                             confine the node; set a password or disable that user first";
                return Err(ClusterStoreError::Rejected(cause.to_owned()));
            }
            // Deleting the user closes the connections that were opened with its old password.
            connection.query::<()>(cmd("ACL").arg("DELUSER").arg(&name))?;
            let rules = ("on", format!(">{password}"), self.node_rules(node));
            connection.query::<()>(cmd("ACL").arg("SETUSER").arg(&name).arg(rules))?;
            match connection.query::<()>(cmd("ACL").arg("SAVE")) {
                Err(ClusterStoreError::Rejected(cause) | ClusterStoreError::Denied(cause)) => {
                    log::warn!("failed to save Redis user {name}, so a restart loses it: {cause}");
                    Ok(())
                }
                saved => saved,
            }
        })?;
        Ok(name)
    }
}
