//! Checks a node's reports, and writes them to the store within the node's quota.

use std::collections::{BTreeMap, BTreeSet};

use super::context::{Context, End};
use crate::cluster::protocol::{
    Message, NODE_REPORT_KEY, Piece, PieceHash, Update, is_valid_report,
};
use crate::cluster::store::ClusterStoreError;
use crate::domain::cluster::keys::{Key, reports_prefix};
use crate::domain::cluster::transaction::{Entry, Transaction, Value};
use crate::domain::report::{InstanceReport, NodeReport};
use crate::domain::time::BootInstant;
use crate::limits;

/// The outcome of [`ReportWriter::write`].
pub(super) enum Written {
    Done,
    /// The session no longer holds the lease, or the member record has changed.
    Conflict,
    /// The write must be repeated at this time, because of the node's quota or a full store.
    NotBefore(BootInstant),
}

/// A report that the store holds.
#[derive(Clone, Copy)]
struct Stored {
    hash: PieceHash,
    /// How much of the node's quota the report takes.
    size_bytes: usize,
}

impl Stored {
    fn of(piece: &Piece) -> Self {
        let size_bytes = piece.size_bytes().max(limits::CLUSTER_QUOTA_MIN_BYTES);
        Self { hash: piece.hash(), size_bytes }
    }
}

/// The reports that the store holds for a node.
pub(super) struct ReportWriter {
    prefix: String,
    /// The reports by their key after `prefix`.
    stored: BTreeMap<String, Stored>,
    /// The index in `stored` of the report that was last verified.
    sampled: usize,
    /// Why the store rejected the last write, if it did.
    rejection: Option<String>,
    retry_at: BootInstant,
    /// The node's quota when a report was first left out because it exceeded that quota.
    exceeded_quota: Option<usize>,
}

/// Returns the total size of the reports that a node with this many assigned `instances` may store.
fn quota(instances: usize) -> usize {
    limits::CLUSTER_QUOTA_BYTES + instances * limits::CLUSTER_QUOTA_INSTANCE_BYTES
}

impl ReportWriter {
    /// Lists the node's reports.
    pub fn list(cx: &Context) -> Result<Self, End> {
        let prefix = reports_prefix(&cx.peer.name);
        let heartbeat = Key::Heartbeat(cx.peer.name.clone()).to_string();
        let entries = cx.store().list(&prefix)?.into_iter().filter(|it| it.key != heartbeat);
        let pieces = entries.filter_map(|entry| {
            Some(Piece::whole(entry.key.strip_prefix(prefix.as_str())?.to_owned(), entry.value?))
        });
        let stored = pieces.map(|piece| (piece.key.clone(), Stored::of(&piece))).collect();
        let retry_at = BootInstant(0);
        Ok(Self { prefix, stored, sampled: 0, rejection: None, retry_at, exceeded_quota: None })
    }

    pub fn hashes(&self) -> BTreeSet<PieceHash> {
        self.stored.values().map(|stored| stored.hash).collect()
    }

    pub fn has_node_report(&self) -> bool {
        self.stored.contains_key(NODE_REPORT_KEY)
    }

    /// Writes one update in one transaction, on condition that the store holds `fences`.
    pub fn write(
        &mut self,
        cx: &mut Context,
        update: &Update,
        fences: Vec<Entry>,
        instances: usize,
    ) -> Result<Written, End> {
        if cx.now() < self.retry_at {
            return Ok(Written::NotBefore(self.retry_at));
        }
        check(update)?;
        let changes = self.plan(cx, update, quota(instances));
        let entry = |(key, piece): (&String, &Option<&Piece>)| Entry {
            key: format!("{}{key}", self.prefix),
            value: piece.map(|piece| Value::from(&*piece.bytes)),
        };
        let writes: Vec<Entry> = changes.iter().map(entry).collect();
        // An update that changes nothing has taken time to check, so it is charged too.
        let bytes = update.put.iter().map(Piece::size_bytes).sum();
        if let Err(at) = cx.charge_write(bytes, quota(instances)) {
            self.retry_at = at;
            return Ok(Written::NotBefore(at));
        }
        let transaction = Transaction { expected: fences, writes };
        let is_needed = !transaction.writes.is_empty();
        match if is_needed { cx.store().commit(&transaction) } else { Ok(true) } {
            Ok(true) => self.set_rejection(cx, None),
            Ok(false) => return Ok(Written::Conflict),
            // The store is usually full. A new lease would need a write too, so the session goes
            // on. etcd may have applied the write anyway, and repeating it does no harm.
            Err(ClusterStoreError::Rejected(cause)) => {
                self.set_rejection(cx, Some(cause));
                self.retry_at = cx.now() + cx.timing().max_retry;
                return Ok(Written::NotBefore(self.retry_at));
            }
            Err(error) => return Err(error.into()),
        }
        for (key, piece) in changes {
            match piece {
                Some(piece) => self.stored.insert(key, Stored::of(piece)),
                None => self.stored.remove(&key),
            };
        }
        Ok(Written::Done)
    }

    /// Returns the reports to put or delete. An instance report that would exceed `quota` is left
    /// out and its old version deleted, because refusing the node would make it count as down.
    fn plan<'a>(
        &mut self,
        cx: &Context,
        update: &'a Update,
        quota: usize,
    ) -> BTreeMap<String, Option<&'a Piece>> {
        let (mut changes, mut used) = (BTreeMap::new(), 0);
        for (key, stored) in &self.stored {
            let is_replaced = update.put.iter().any(|piece| piece.key == *key);
            // A node without a report would count as never connected.
            if is_replaced || (update.remove.contains(&stored.hash) && key != NODE_REPORT_KEY) {
                changes.insert(key.clone(), None);
            } else {
                used += stored.size_bytes;
            }
        }
        for piece in &update.put {
            let size_bytes = piece.size_bytes().max(limits::CLUSTER_QUOTA_MIN_BYTES);
            if used + size_bytes <= quota || piece.key == NODE_REPORT_KEY {
                used += size_bytes;
                changes.insert(piece.key.clone(), Some(piece));
            } else if self.exceeded_quota.is_none() {
                self.exceeded_quota = Some(quota);
                log::warn!("cluster: ignoring reports of node {} beyond its quota", cx.peer.name);
            }
        }
        changes
    }

    fn set_rejection(&mut self, cx: &mut Context, cause: Option<String>) {
        if self.rejection != cause {
            self.rejection.clone_from(&cause);
            cx.send(&Message::ReportsRejected { cause });
        }
    }

    /// Compares the node report, and one other report after another, with the store. Ends the
    /// session if one differs or left-out reports may fit now, so that the node sends them again.
    pub fn verify(&mut self, cx: &Context, instances: usize) -> Result<(), End> {
        if self.rejection.is_some() {
            return Ok(());
        }
        if let Some(exceeded) = self.exceeded_quota {
            let used: usize = self.stored.values().map(|stored| stored.size_bytes).sum();
            if quota(instances) > exceeded || used < exceeded / 2 {
                return Err(End::Closed("the node's quota has room again"));
            }
        }
        let others = || self.stored.iter().filter(|(key, _)| *key != NODE_REPORT_KEY);
        let sampled = (self.sampled + 1) % others().count().max(1);
        let node = self.stored.get_key_value(NODE_REPORT_KEY);
        for (key, stored) in node.into_iter().chain(others().nth(sampled)) {
            let value = cx.store().get(&format!("{}{key}", self.prefix))?;
            if value.map(|value| Piece::whole(key.clone(), value).hash()) != Some(stored.hash) {
                return Err(End::Closed("a report in the store was changed"));
            }
        }
        self.sampled = sampled;
        Ok(())
    }
}

fn check(update: &Update) -> Result<(), End> {
    let is_well_formed = |piece: &Piece| {
        piece.index == 0
            && is_valid_report(&piece.key, piece.bytes.len())
            && match piece.key.as_str() {
                NODE_REPORT_KEY => serde_json::from_slice::<NodeReport>(&piece.bytes).is_ok(),
                _ => serde_json::from_slice::<InstanceReport>(&piece.bytes).is_ok(),
            }
    };
    if update.put.len() + update.remove.len() > limits::CLUSTER_UPDATE_CHANGES {
        return Err(End::protocol("an update has too many changes"));
    }
    let is_valid = update.put.iter().all(is_well_formed);
    is_valid.then_some(()).ok_or_else(|| End::protocol("a report is malformed or too large"))
}
