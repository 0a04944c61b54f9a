//! Lists and follows the keys in Redis.
//!
//! A node waits with `XREAD` on the change log of its assignments. A coordinator waits for the
//! invalidation messages of client tracking instead. They carry only the name of a Redis key, so a
//! node cannot put anything into them, and they also announce new nodes and `FLUSHALL`. When a
//! node's reports change, the coordinator lists them again and compares.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redis::{Value as Reply, cmd};
use sha2::{Digest, Sha256};

use super::connection::{Connection, decode};
use crate::cluster::store::{ClusterStoreError, StoreResult};
use crate::domain::cluster::transaction::{Entry, Value, ValuePool};
use crate::os::clock;

/// Maximum number of partitions that one call lists, so that other clients get a turn.
const PARTITIONS_PER_CALL: usize = 32;
/// The deadlines of leases are rounded up to a multiple of this, so that one call checks many.
const EXPIRY_RESOLUTION_MS: u64 = 250;

/// A key and its value as `functions.lua` returns them, with the TTL of the key's lease.
pub struct Record {
    pub entry: Entry,
    /// The remaining TTL, if the key is leased.
    ttl_ms: Option<u64>,
}

/// The state of a watch on Redis: its position in a change log, and the node reports and lease
/// deadlines that it has seen.
#[derive(Default)]
pub struct Follower {
    /// The partition (group of keys) whose change log is followed. The main partition, whose name
    /// is empty, stands for the whole store.
    partition: String,
    /// The ID of the last transaction that was read from the log.
    cursor: String,
    /// The last known keys of each node's report partition, unless it is empty, and the SHA-256 of
    /// their values.
    reports: BTreeMap<String, BTreeMap<String, [u8; 32]>>,
    /// When each leased key expires unless it was kept alive, on the boot clock.
    deadlines_ms: BTreeMap<String, u64>,
    /// The entries of `deadlines_ms` by deadline, so that a change does not have to scan them all.
    expiry_queue: BTreeSet<(u64, String)>,
}

/// Makes Redis send a push message on `connection` when a log or a node's reports change.
pub fn enable_tracking(connection: &mut Connection) -> StoreResult<()> {
    let mut command = cmd("CLIENT");
    command.arg("TRACKING").arg("ON").arg("BCAST");
    for prefix in ["log:", "values:report/"] {
        command.arg("PREFIX").arg(format!("{}:{prefix}", connection.namespace));
    }
    connection.query(&command)
}

impl Follower {
    /// Lists a node's assignments, or the whole store if `partition` is empty.
    pub fn start(connection: &mut Connection, partition: &str) -> StoreResult<(Self, Vec<Entry>)> {
        let cursor = connection.call("cursor", partition)?;
        let mut follower = Self { partition: partition.to_owned(), cursor, ..Self::default() };
        let partitions =
            if partition.is_empty() { scan(connection)? } else { vec![partition.to_owned()] };
        let (mut entries, mut pool) = (Vec::new(), ValuePool::default());
        for chunk in partitions.chunks(PARTITIONS_PER_CALL) {
            for (listed, mut records) in decode_lists(connection.call("list", chunk)?)? {
                records.iter_mut().for_each(|record| pool.share(&mut record.entry));
                follower.add_list(listed, records, &mut entries);
            }
        }
        // The partitions were listed at different times. Adding what has changed since the first
        // call makes the result contain either all or none of each transaction.
        follower.fetch_changes(connection, &[], &mut entries)?;
        let mut latest = BTreeMap::new();
        latest.extend(entries.into_iter().map(|entry| (entry.key, entry.value)));
        let entries = latest.into_iter().map(|(key, value)| Entry { key, value });
        Ok((follower, entries.filter(|entry| entry.value.is_some()).collect()))
    }

    /// Waits until something may have changed, and returns the changes.
    pub fn next_batch(&mut self, connection: &mut Connection) -> StoreResult<Vec<Entry>> {
        let mut batch = Vec::new();
        if !self.partition.is_empty() {
            let log = format!("{}:log:{}", connection.namespace, self.partition);
            let args = ("COUNT", 1, "BLOCK", 0, "STREAMS", log, self.cursor.as_str());
            connection.block_on(cmd("XREAD").arg(args))?;
            self.fetch_changes(connection, &[], &mut batch)?;
            return Ok(batch);
        }
        let timeout = self.expire_leases(connection)?;
        let pushes = connection.take_pushes(timeout)?;
        if pushes.is_empty() {
            return Ok(batch);
        }
        let reports = invalidated_reports(&connection.namespace, pushes)?;
        if reports.is_empty() {
            self.fetch_changes(connection, &[], &mut batch)?;
        }
        for chunk in reports.chunks(PARTITIONS_PER_CALL) {
            self.fetch_changes(connection, chunk, &mut batch)?;
        }
        Ok(batch)
    }

    /// Has Redis delete the keys whose lease has expired, which then arrives like any other change.
    /// Returns the time until the next deadline.
    fn expire_leases(&mut self, connection: &mut Connection) -> StoreResult<Option<Duration>> {
        let now_ms = clock::boot_ms();
        let due = self.expiry_queue.iter().take_while(|(deadline_ms, _)| *deadline_ms <= now_ms);
        let due: Vec<String> = due.map(|(_, key)| key.clone()).collect();
        if !due.is_empty() {
            let ttls_ms: Vec<Option<u64>> = connection.call("expire", &due)?;
            due.iter().zip(ttls_ms).for_each(|(key, ttl_ms)| self.set_deadline(key, ttl_ms));
        }
        let next_ms = self.expiry_queue.first().map(|(deadline_ms, _)| deadline_ms);
        Ok(next_ms.map(|next_ms| Duration::from_millis(next_ms.saturating_sub(now_ms).max(1))))
    }

    fn set_deadline(&mut self, key: &str, ttl_ms: Option<u64>) {
        if let Some((key, deadline_ms)) = self.deadlines_ms.remove_entry(key) {
            self.expiry_queue.remove(&(deadline_ms, key));
        }
        let Some(ttl_ms) = ttl_ms else { return };
        let deadline_ms =
            clock::boot_ms().saturating_add(ttl_ms).next_multiple_of(EXPIRY_RESOLUTION_MS);
        self.deadlines_ms.insert(key.to_owned(), deadline_ms);
        self.expiry_queue.insert((deadline_ms, key.to_owned()));
    }

    /// Adds to `batch` the keys written since the watch's position in the change log, and the
    /// changes in the node report partitions that `reports` names.
    fn fetch_changes(
        &mut self,
        connection: &mut Connection,
        reports: &[String],
        batch: &mut Vec<Entry>,
    ) -> StoreResult<()> {
        let args = (self.partition.as_str(), self.cursor.as_str(), reports);
        let [cursor, records, lists] = fields(connection.call("changes", args)?)?;
        self.cursor = decode(cursor)?;
        for Record { entry, ttl_ms } in decode_records(records)? {
            self.set_deadline(&entry.key, ttl_ms);
            batch.push(entry);
        }
        for (partition, records) in decode_lists(lists)? {
            self.add_list(partition, records, batch);
        }
        Ok(())
    }

    /// Adds to `batch` the differences between a report partition's last known contents and
    /// `records`.
    fn add_list(&mut self, partition: String, records: Vec<Record>, batch: &mut Vec<Entry>) {
        let mut previous = self.reports.remove(&partition).unwrap_or_default();
        let mut current = BTreeMap::new();
        for Record { entry, ttl_ms } in records {
            self.set_deadline(&entry.key, ttl_ms);
            let hash = entry.value.as_deref().map(|value| Sha256::digest(value).into());
            current.extend(hash.map(|hash| (entry.key.clone(), hash)));
            if previous.remove(&entry.key) != hash {
                batch.push(entry);
            }
        }
        for key in previous.into_keys() {
            self.set_deadline(&key, None);
            batch.push(Entry { key, value: None });
        }
        if partition.starts_with("report/") && !current.is_empty() {
            self.reports.insert(partition, current);
        }
    }
}

/// Returns the names of all partitions that have keys.
fn scan(connection: &mut Connection) -> StoreResult<Vec<String>> {
    let prefix = format!("{}:values:", connection.namespace);
    let (mut partitions, mut cursor) = (BTreeSet::new(), 0_u64);
    loop {
        let args = (cursor, "MATCH", format!("{prefix}*"), "COUNT", 1_000);
        let [next, names] = fields(connection.query(cmd("SCAN").arg(args))?)?;
        let names: Vec<String> = decode(names)?;
        partitions
            .extend(names.iter().filter_map(|it| it.strip_prefix(&prefix).map(str::to_owned)));
        cursor = decode(next)?;
        if cursor == 0 {
            return Ok(partitions.into_iter().collect());
        }
    }
}

/// Returns the node report partitions that have changed according to Redis's invalidation messages.
/// Fails if the database was flushed.
fn invalidated_reports(namespace: &str, pushes: Vec<Vec<Reply>>) -> StoreResult<Vec<String>> {
    let prefix = format!("{namespace}:values:");
    let mut partitions = BTreeSet::new();
    for names in pushes.into_iter().flatten() {
        let names = decode::<Option<Vec<String>>>(names)?
            .ok_or_else(|| ClusterStoreError::Unreachable("Redis was flushed".to_owned()))?;
        partitions
            .extend(names.iter().filter_map(|it| it.strip_prefix(&prefix).map(str::to_owned)));
    }
    Ok(partitions.into_iter().collect())
}

/// Decodes a list of prefixes, each with its entries.
pub fn decode_lists(reply: Reply) -> StoreResult<Vec<(String, Vec<Record>)>> {
    let decode_list = |list| {
        let [prefix, records] = fields(list)?;
        Ok((decode(prefix)?, decode_records(records)?))
    };
    items(reply)?.into_iter().map(decode_list).collect()
}

/// Decodes a list of entries, and leaves out keys that are not UTF-8, which a node can write in its
/// own partition.
fn decode_records(reply: Reply) -> StoreResult<Vec<Record>> {
    let mut records = Vec::new();
    for record in items(reply)? {
        let [key, value, ttl_ms] = fields(record)?;
        if let Ok(key) = String::from_utf8(decode(key)?) {
            let value = decode::<Option<Vec<u8>>>(value)?.map(Value::from);
            records.push(Record { entry: Entry { key, value }, ttl_ms: decode(ttl_ms)? });
        }
    }
    Ok(records)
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
