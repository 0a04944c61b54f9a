//! Lists the keys in Redis, and follows their changes through the change log.

use std::collections::BTreeMap;
use std::time::Duration;

use redis::{FromRedisValue, Value as Reply, cmd};

use super::connection::{Connection, decode};
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::transaction::{Entry, Value, ValuePool};
use crate::limits::CLUSTER_LEASE_RESOLUTION_MS;

/// The longest time that a watch waits for a change before it checks the connection and the log.
const MAX_WAIT_MS: u64 = 60_000;

/// A position in the change log.
pub struct Follower {
    /// The ID of the last transaction that was read from the log.
    cursor: String,
    /// How long [`Self::next_batch`] waits for a change. A call to Redis then expires the leases
    /// that are due.
    wait_ms: u64,
}

impl Follower {
    /// Returns the sorted entries under `prefix`, and the position in the log that they reflect.
    pub fn start(connection: &mut Connection, prefix: &str) -> StoreResult<(Self, Vec<Entry>)> {
        let (cursor, mut page, mut has_more) = call::<bool>(connection, "list", (prefix, ""))?;
        let mut follower = Self { cursor, wait_ms: 1 };
        if !has_more {
            return Ok((follower, page));
        }
        let (mut values, mut pool) = (BTreeMap::new(), ValuePool::default());
        let mut add = |entries: Vec<Entry>| {
            for mut entry in entries {
                pool.share(&mut entry);
                values.insert(entry.key, entry.value);
            }
        };
        while let Some(last) = page.last().filter(|_| has_more).map(|entry| entry.key.clone()) {
            add(page);
            (_, page, has_more) = call(connection, "list", (prefix, &last))?;
        }
        add(page);
        // The pages were read at different times. Adding what has changed since the first one makes
        // the result contain either all or none of each transaction.
        add(follower.read_changes(connection, prefix)?);
        let entries = values.into_iter().map(|(key, value)| Entry { key, value });
        Ok((follower, entries.filter(|entry| entry.value.is_some()).collect()))
    }

    /// Waits until something may have changed, and returns the changes.
    pub fn next_batch(&mut self, connection: &mut Connection) -> StoreResult<Vec<Entry>> {
        let log = format!("{}:log", connection.namespace);
        let args = ("COUNT", 1, "BLOCK", self.wait_ms, "STREAMS", log, self.cursor.as_str());
        connection.block_on(cmd("XREAD").arg(args), Duration::from_millis(self.wait_ms))?;
        self.read_changes(connection, "")
    }

    fn read_changes(
        &mut self,
        connection: &mut Connection,
        prefix: &str,
    ) -> StoreResult<Vec<Entry>> {
        let args = (self.cursor.as_str(), prefix);
        let (cursor, entries, expiry_ms) = call::<Option<u64>>(connection, "changes", args)?;
        self.cursor = cursor;
        self.wait_ms =
            expiry_ms.unwrap_or(MAX_WAIT_MS).clamp(CLUSTER_LEASE_RESOLUTION_MS, MAX_WAIT_MS);
        Ok(entries)
    }
}

/// Calls a function that returns a position in the log, entries, and one more value. Leaves out
/// keys that are not UTF-8, which bargee cannot have written.
fn call<T: FromRedisValue>(
    connection: &mut Connection,
    function: &str,
    args: (&str, &str),
) -> StoreResult<(String, Vec<Entry>, T)> {
    let [cursor, pairs, last] = fields(connection.call(function, args)?)?;
    let mut entries = Vec::new();
    for pair in items(pairs)? {
        let [key, value] = fields(pair)?;
        if let Ok(key) = String::from_utf8(decode(key)?) {
            entries.push(Entry { key, value: decode::<Option<Vec<u8>>>(value)?.map(Value::from) });
        }
    }
    Ok((decode(cursor)?, entries, decode(last)?))
}

fn items(reply: Reply) -> StoreResult<Vec<Reply>> {
    reply.into_sequence().map_err(|_| unexpected_reply())
}

fn fields<const N: usize>(reply: Reply) -> StoreResult<[Reply; N]> {
    items(reply)?.try_into().map_err(|_| unexpected_reply())
}

fn unexpected_reply() -> ClusterStoreError {
    ClusterStoreError::Unreachable(
        "failed to decode a Redis reply: unexpected structure".to_owned(),
    )
}
