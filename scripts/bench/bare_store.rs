//! The baseline of the fleet benchmark: delivers assignments through a store, without a coordinator
//! and without connections to nodes.

use std::collections::BTreeMap;
use std::time::Instant;

use bargee::cluster::store::ClusterStore;
use bargee::domain::cluster::assignment::Instance;
use bargee::domain::cluster::keys::{Key, assignments_prefix, reports_prefix};
use bargee::domain::cluster::transaction::{Entry, Transaction};
use bargee::domain::ids::NodeName;
use bargee::{limits, manifest};
use crossbeam_channel::unbounded;

use crate::Result;
use crate::stopwatch::now;

/// Writes the leader's keys that differ between the contents `old` and `new`, in full transactions.
/// Meanwhile, reads and decodes the assignments of each node once they are written, and writes that
/// node's reports if `has_reports`. Returns the seconds until the last node's assignments are read.
pub fn time(
    store: &dyn ClusterStore,
    old: &[Entry],
    new: &[Entry],
    has_reports: bool,
) -> Result<f64> {
    let old: BTreeMap<_, _> = old.iter().map(|entry| (&entry.key, &entry.value)).collect();
    let changed = new.iter().filter(|entry| old.get(&entry.key) != Some(&&entry.value));
    let (mut writes, mut reports) = (Vec::new(), Vec::new());
    for entry in changed {
        match Key::parse(&entry.key) {
            Some(Key::Allocation(node) | Key::Instance(node, _)) => writes.push((node, 0, entry)),
            Some(Key::Head(node)) => writes.push((node, 1, entry)),
            Some(Key::NodeReport(_) | Key::InstanceReport(..)) if has_reports => {
                reports.push(entry.clone());
            }
            _ => {}
        }
    }
    writes.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    let (written, ready) = unbounded();
    let read_all = || -> Result<Option<Instant>> {
        let times = ready.iter().map(|node| read(store, &node, &reports));
        Ok(times.collect::<Result<Vec<_>>>()?.into_iter().max())
    };
    let started = now();
    std::thread::scope(|scope| {
        let readers = [(); limits::CLUSTER_SESSION_WORKERS].map(|()| scope.spawn(read_all));
        // Dropping the sender ends the readers, also after an error.
        let written = written;
        for chunk in writes.chunks(limits::CLUSTER_TRANSACTION_OPERATIONS) {
            commit(store, chunk.iter().map(|(_, _, entry)| (*entry).clone()).collect())?;
            let mut heads = chunk.iter().filter(|(_, order, _)| *order == 1);
            heads.try_for_each(|(node, _, _)| written.send(node.clone()))?;
        }
        drop(written);
        let mut last = started;
        for reader in readers {
            last = last.max(reader.join().map_err(|_| "a reader panicked")??.unwrap_or(started));
        }
        Ok((last - started).as_secs_f64())
    })
}

/// Reads and decodes the assignments of `node`, and then writes its part of the sorted `reports`.
/// Returns when the assignments were decoded.
fn read(store: &dyn ClusterStore, node: &NodeName, reports: &[Entry]) -> Result<Instant> {
    for value in store.list(&assignments_prefix(node))?.into_iter().filter_map(|it| it.value) {
        if let Ok(Instance::Assignment(assignment)) = serde_json::from_slice(&value) {
            manifest::parse_stored(&assignment.manifest).map_err(|_| "invalid assignment")?;
        }
    }
    let (decoded_at, prefix) = (now(), reports_prefix(node));
    let own = reports[reports.partition_point(|entry| entry.key < prefix)..].iter();
    let own: Vec<Entry> = own.take_while(|entry| entry.key.starts_with(&prefix)).cloned().collect();
    if !own.is_empty() {
        commit(store, own)?;
    }
    Ok(decoded_at)
}

fn commit(store: &dyn ClusterStore, writes: Vec<Entry>) -> Result<()> {
    store.commit(&Transaction { expected: Vec::new(), writes })?;
    Ok(())
}
