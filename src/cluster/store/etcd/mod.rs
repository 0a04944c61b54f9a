//! The cluster store on etcd. Keys, transactions, leases and watches map directly to etcd's own.

mod gateway;
mod wire;

use std::io::{BufRead, BufReader, Read};

use serde_json::{Value as Json, json};

use self::gateway::{Gateway, RESPONSE_BYTES, Resend};
use self::wire::{KeyValue, LeaseState, Range, Streamed, TransactionResult, WatchMessage, encode};
use super::{
    ClusterStore, ClusterStoreError, ConnectError, Lease, StoreOptions, StoreResult, Watch,
    check_transaction,
};
use crate::domain::cluster::transaction::{Entry, Transaction, Value, ValuePool};
use crate::domain::time::Millis;

/// The number of keys in one page of a list.
const PAGE_KEYS: usize = 512;
/// The number of keys in a page that fits in a response even if each value has etcd's maximum size.
const SMALL_PAGE_KEYS: usize = 16;

/// A [`ClusterStore`] on etcd.
pub struct EtcdStore {
    gateway: Gateway,
    /// The configured prefix, followed by `/`.
    root: String,
}

impl EtcdStore {
    pub fn new(options: &StoreOptions) -> Result<Self, ConnectError> {
        Ok(Self { gateway: Gateway::new(options)?, root: format!("{}/", options.prefix) })
    }

    fn key(&self, key: &str) -> String {
        encode(format!("{}{key}", self.root))
    }

    /// Returns the fields of a request that select the keys under `prefix`.
    fn range(&self, prefix: &str) -> Json {
        // `0` is the character after `/`.
        let start = format!("{}{prefix}", self.root);
        let end = format!("{}0", start.strip_suffix('/').unwrap_or(&start));
        json!({"key": encode(&start), "range_end": encode(end)})
    }

    /// Lists the keys under `prefix`, reading all pages at one etcd revision. Also returns that
    /// revision.
    fn snapshot(&self, prefix: &str) -> StoreResult<(Vec<Entry>, i64)> {
        let (mut request, mut entries) = (self.range(prefix), Vec::new());
        let mut pool = ValuePool::default();
        // A large page can time out on a slow link, or because its values are large. The first
        // page is small, so that a failure of the store is not mistaken for that.
        let (mut limit, mut later_limit, mut revision) = (SMALL_PAGE_KEYS, PAGE_KEYS, 0);
        loop {
            (request["limit"], request["revision"]) = (json!(limit), json!(revision));
            let page: Range = match self.gateway.call("kv/range", &request, Resend::Allowed) {
                Err(ClusterStoreError::Unreachable(_)) if limit > SMALL_PAGE_KEYS => {
                    (limit, later_limit) = (SMALL_PAGE_KEYS, SMALL_PAGE_KEYS);
                    continue;
                }
                page => page?,
            };
            if revision == 0 {
                revision = page.header.revision;
            }
            let next =
                page.kvs.last().filter(|_| page.more).map(|kv| [&kv.key[..], b"\0"].concat());
            for mut entry in page.kvs.into_iter().filter_map(|kv| to_entry(&self.root, kv, true)) {
                pool.share(&mut entry);
                entries.push(entry);
            }
            let Some(next) = next else { return Ok((entries, revision)) };
            (request["key"], limit) = (json!(encode(next)), later_limit);
        }
    }

    /// Applies a transaction, and attaches the keys that it puts to `lease` unless that is 0.
    fn apply(&self, transaction: &Transaction, lease: i64) -> StoreResult<bool> {
        check_transaction(transaction)?;
        let compare = transaction.expected.iter().map(|Entry { key, value }| match value {
            Some(value) => json!({"key": self.key(key), "target": "VALUE", "value": encode(value)}),
            None => json!({"key": self.key(key), "target": "VERSION", "version": 0}),
        });
        let success = transaction.writes.iter().map(|Entry { key, value }| match value {
            Some(value) => json!({"request_put": {
                "key": self.key(key), "value": encode(value), "lease": lease.to_string(),
            }}),
            None => json!({"request_delete_range": {"key": self.key(key)}}),
        });
        let (compare, success): (Json, Json) = (compare.collect(), success.collect());
        let request = json!({"compare": compare, "success": success});
        let result: TransactionResult = self.gateway.call("kv/txn", &request, Resend::Forbidden)?;
        Ok(result.succeeded)
    }
}

impl ClusterStore for EtcdStore {
    fn get(&self, key: &str) -> StoreResult<Option<Value>> {
        let request = json!({"key": self.key(key)});
        let mut range: Range = self.gateway.call("kv/range", &request, Resend::Allowed)?;
        Ok(range.kvs.pop().map(|kv| kv.value.into()))
    }

    fn list(&self, prefix: &str) -> StoreResult<Vec<Entry>> {
        Ok(self.snapshot(prefix)?.0)
    }

    fn commit(&self, transaction: &Transaction) -> StoreResult<bool> {
        self.apply(transaction, 0)
    }

    fn acquire_if(
        &self,
        conditions: &[Entry],
        expected: &Entry,
        value: Value,
        ttl: Millis,
    ) -> StoreResult<Option<Lease>> {
        // A lease that ends up without a key is not revoked, because it expires anyway.
        let request = json!({"TTL": ttl.0.div_ceil(1_000)});
        let granted: LeaseState = self.gateway.call("lease/grant", &request, Resend::Allowed)?;
        let lease = Lease { key: expected.key.clone(), value, ttl, id: granted.id };
        Ok(self.apply(&lease.transaction(conditions, expected), lease.id)?.then_some(lease))
    }

    fn keep_alive(&self, lease: &Lease) -> StoreResult<bool> {
        let request = json!({"ID": lease.id.to_string()});
        let renewed: Streamed<LeaseState> =
            self.gateway.call("lease/keepalive", &request, Resend::Allowed)?;
        Ok(renewed.result.ttl > 0)
    }

    fn watch(&self) -> StoreResult<Watch> {
        let (initial, revision) = self.snapshot("")?;
        // The watch starts at the listed revision instead of the next one, because older versions
        // of etcd silently skip a deletion at a start revision that has just been compacted.
        let mut request = self.range("");
        request["start_revision"] = json!(revision);
        let (agent, body) = self.gateway.stream("watch", &json!({"create_request": request}))?;
        let (mut lines, root) = (BufReader::new(body.into_reader()), self.root.clone());
        let next = move || next_batch(&mut lines, &root, revision);
        Watch::spawn(initial, next, move || ureq::Agent::clone(&agent).shutdown())
    }
}

/// Reads one message of a watch, and returns its changes after the `listed` revision.
fn next_batch(lines: &mut impl BufRead, root: &str, listed: i64) -> StoreResult<Vec<Entry>> {
    let mut line = Vec::new();
    let read = lines.take(RESPONSE_BYTES).read_until(b'\n', &mut line);
    read.map_err(|error| ClusterStoreError::Unreachable(error.to_string()))?;
    let message = match serde_json::from_slice::<Streamed<WatchMessage>>(&line) {
        Ok(Streamed { result }) if !result.canceled => result,
        _ => {
            let text = String::from_utf8_lossy(&line);
            let cause = format!("etcd ended the watch: {:.400}", text.trim());
            return Err(ClusterStoreError::Unreachable(cause));
        }
    };
    if message.created && message.header.revision < listed {
        return Err(ClusterStoreError::Unreachable(
            "etcd's revision went back after the keys were listed".to_owned(),
        ));
    }
    let events = message.events.into_iter().filter(|event| event.kv.mod_revision > listed);
    Ok(events.filter_map(|event| to_entry(root, event.kv, event.kind != "DELETE")).collect())
}

/// Returns `None` for a key that is not UTF-8, which bargee cannot have written.
fn to_entry(root: &str, kv: KeyValue, exists: bool) -> Option<Entry> {
    let key = str::from_utf8(&kv.key).ok()?.strip_prefix(root)?.to_owned();
    Some(Entry { key, value: exists.then(|| kv.value.into()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_ends_when_changes_may_have_been_missed() {
        let next = |line: &str| next_batch(&mut line.as_bytes(), "/p/", 7);
        assert_eq!(next(r#"{"result":{"header":{"revision":"7"},"created":true}}"#), Ok(vec![]));
        for line in [
            r#"{"result":{"header":{"revision":"6"},"created":true}}"#,
            r#"{"result":{"header":{},"canceled":true,"compact_revision":"9"}}"#,
            r#"{"error":{"grpc_code":14,"message":"etcdserver: no leader"}}"#,
            r#"{"result":{"header":{"revision":"8"},"events":["#,
            "",
        ] {
            assert!(next(line).is_err(), "{line}");
        }
    }
}
