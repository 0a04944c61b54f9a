//! A node's copy of its assignments, which a watch keeps up to date.

use std::collections::BTreeMap;
use std::sync::Arc;

use crossbeam_channel::{Receiver, TryRecvError};
use serde::de::DeserializeOwned;

use super::LinkError;
use crate::cluster::store::{ClusterStore, StoreResult, Watch};
use crate::domain::cluster::assignment::{
    AssignmentSnapshot, Head, Instance, ParsedAssignment, digest,
};
use crate::domain::cluster::keys::{Key, assignments_prefix};
use crate::domain::cluster::transaction::{Entry, Value};
use crate::domain::ids::NodeName;
use crate::manifest;

/// A node's cached copy of its `assign/{node}/` keys in the cluster store. The leader writes the
/// `head` key last, with a digest of the other keys.
pub(super) struct Mirror {
    watch: Watch,
    head: Entry,
    /// The raw values of the node's assignment keys, except for the `head` key.
    values: BTreeMap<String, Value>,
    /// The decoded form of `values`. A value that cannot be decoded is left out, which removes
    /// nothing from the node, because only a tombstone does.
    decoded: AssignmentSnapshot,
    /// The `head` key as of the last snapshot that [`Self::next_snapshot`] returned.
    taken: Option<Entry>,
}

impl Mirror {
    /// Lists and watches the assignments of `node`.
    pub fn open(store: &dyn ClusterStore, node: &NodeName) -> StoreResult<Self> {
        let mut watch = store.watch(&assignments_prefix(node))?;
        let initial = std::mem::take(&mut watch.initial);
        let head = Entry::absent(&Key::Head(node.clone()));
        let (values, decoded) = Default::default();
        let mut mirror = Self { watch, head, values, decoded, taken: None };
        initial.into_iter().for_each(|entry| mirror.apply(entry));
        Ok(mirror)
    }

    pub fn changes(&self) -> &Receiver<Vec<Entry>> {
        &self.watch.changes
    }

    /// Applies the changes that the watch has delivered. Returns a snapshot of the assignments if
    /// the `head` key has changed and its digest matches the other keys, so never half of a change.
    pub fn next_snapshot(&mut self) -> Result<Option<AssignmentSnapshot>, LinkError> {
        loop {
            match self.watch.changes.try_recv() {
                Ok(changes) => changes.into_iter().for_each(|entry| self.apply(entry)),
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => return Err(LinkError::OutOfSync),
            }
        }
        if self.taken.as_ref() == Some(&self.head) {
            return Ok(None);
        }
        let snapshot = match &self.head.value {
            None => AssignmentSnapshot::default(),
            Some(value) => match serde_json::from_slice::<Head>(value) {
                Ok(head) if head.digest == digest(&self.values) => {
                    AssignmentSnapshot { head: Some(head), ..self.decoded.clone() }
                }
                _ => return Ok(None),
            },
        };
        self.taken = Some(self.head.clone());
        Ok(Some(snapshot))
    }

    /// Returns the `head` key as of the last snapshot of the assignments, or `None` before the
    /// first.
    pub fn taken_head(&self) -> Option<&Entry> {
        self.taken.as_ref()
    }

    fn apply(&mut self, entry: Entry) {
        match Key::parse(&entry.key) {
            Some(Key::Head(_)) => return self.head = entry,
            Some(Key::Instance(_, id)) => {
                self.decoded.assignments.remove(&id);
                self.decoded.tombstones.remove(&id);
                match decode(&entry) {
                    Some(Instance::Assignment(assignment)) => {
                        let manifest = manifest::parse_stored(&assignment.manifest).map(Arc::new);
                        let stored = Arc::unwrap_or_clone(assignment);
                        let parsed = ParsedAssignment { stored, manifest };
                        self.decoded.assignments.insert(id, parsed);
                    }
                    Some(Instance::Tombstone(tombstone)) => {
                        self.decoded.tombstones.insert(id, tombstone);
                    }
                    None => {}
                }
            }
            Some(Key::RemoteDependency(_, workload)) => {
                self.decoded.remote.remove(&workload);
                self.decoded.remote.extend(decode(&entry).map(|remote| (workload, remote)));
            }
            _ => {}
        }
        match entry.value {
            Some(value) => self.values.insert(entry.key, value),
            None => self.values.remove(&entry.key),
        };
    }
}

fn decode<T: DeserializeOwned>(entry: &Entry) -> Option<T> {
    let log_failure =
        |error| log::warn!("ignoring undecodable cluster store key {}: {error}", entry.key);
    serde_json::from_slice(entry.value.as_ref()?).map_err(log_failure).ok()
}
