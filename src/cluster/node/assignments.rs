//! A node's copy of its assignments. It outlasts connections and agent restarts, so that only
//! changes cross the link.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::cluster::protocol::{Piece, PieceHash, Update};
use crate::domain::cluster::assignment::{
    AssignmentSnapshot, Head, Instance, ParsedAssignment, digest,
};
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::secret;
use crate::domain::cluster::transaction::{Value, encode};
use crate::domain::time::Millis;
use crate::manifest;

/// A node's copy of its `assign/{node}/` keys in the cluster store. The node never acts on the copy
/// until a coordinator has confirmed it.
#[derive(Default)]
pub(super) struct AssignmentCopy {
    /// The pieces of the values, by key and index.
    pieces: BTreeMap<(String, usize), (PieceHash, Piece)>,
    /// The keys whose pieces have changed since they were last decoded.
    changed: BTreeSet<String>,
    /// The decoded values. A value that cannot be decoded is left out, which removes nothing from
    /// the node, because only a tombstone does.
    decoded: AssignmentSnapshot,
    is_unsaved: bool,
}

impl AssignmentCopy {
    /// Restores the copy from the result of [`Self::take_unsaved`]. A damaged one starts empty.
    pub fn load(saved: Option<Vec<u8>>) -> Self {
        let put = saved.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default();
        let mut copy = Self::default();
        copy.apply(Update { put, ..Update::default() });
        copy.snapshot();
        copy.is_unsaved = false;
        copy
    }

    pub fn hashes(&self) -> BTreeSet<PieceHash> {
        self.pieces.values().map(|(hash, _)| *hash).collect()
    }

    /// Returns the shortest `stopAfterDisconnect` in the last snapshot.
    pub fn shortest_stop(&self) -> Option<Millis> {
        self.decoded.assignments.values().filter_map(|it| it.stored.stop_after_disconnect).min()
    }

    pub fn apply(&mut self, update: Update) {
        for piece in update.put {
            self.changed.insert(piece.key.clone());
            self.pieces.insert((piece.key.clone(), piece.index), (piece.hash(), piece));
        }
        let removed: BTreeSet<PieceHash> = update.remove.into_iter().collect();
        self.pieces.retain(|(key, _), (hash, _)| {
            let is_removed = removed.contains(&*hash);
            if is_removed {
                self.changed.insert(key.clone());
            }
            !is_removed
        });
    }

    /// Returns the assignments at the end of a transfer. If they do not match the digest in their
    /// `head` key, returns `None` and empties the copy, so that everything is sent again.
    pub fn snapshot(&mut self) -> Option<AssignmentSnapshot> {
        let mut joined: BTreeMap<&String, Vec<u8>> = BTreeMap::new();
        for ((key, _), (_, piece)) in &self.pieces {
            joined.entry(key).or_default().extend_from_slice(&piece.bytes);
        }
        let mut values: BTreeMap<String, Value> =
            joined.into_iter().map(|(key, bytes)| (key.clone(), Value::from(bytes))).collect();
        let head_key = values.keys().find(|key| matches!(Key::parse(key), Some(Key::Head(_))));
        let head_key = head_key.cloned().unwrap_or_default();
        let head: Option<Head> = decode(&head_key, values.remove(&head_key).as_ref());
        if !head.as_ref().map_or(self.pieces.is_empty(), |head| head.digest == digest(&values)) {
            *self = Self::default();
            return None;
        }
        let changed = std::mem::take(&mut self.changed);
        let keys: Vec<Key> = changed.iter().filter_map(|key| Key::parse(key)).collect();
        // The states of remote dependencies are small and can change often, so they are not worth a
        // write to flash memory.
        let is_durable = |key: &Key| matches!(key, Key::Instance(..) | Key::AssignedSecret(..));
        self.is_unsaved |= keys.iter().any(is_durable)
            || !(keys.is_empty() || keys.iter().any(|it| matches!(it, Key::RemoteDependency(..))));
        for key in &changed {
            self.decode_value(key, values.get(key));
        }
        Some(AssignmentSnapshot { head, ..self.decoded.clone() })
    }

    /// Returns the bytes to save, if the last snapshot has changed the assignments.
    pub fn take_unsaved(&mut self) -> Option<Value> {
        let pieces = self.pieces.values().map(|(_, piece)| piece);
        std::mem::take(&mut self.is_unsaved).then(|| encode(&pieces.collect::<Vec<_>>()))
    }

    fn decode_value(&mut self, key: &str, value: Option<&Value>) {
        match Key::parse(key) {
            Some(Key::Instance(_, id)) => {
                self.decoded.assignments.remove(&id);
                self.decoded.tombstones.remove(&id);
                match decode(key, value) {
                    Some(Instance::Assignment(assignment)) => {
                        let template = manifest::parse_stored(&assignment.manifest);
                        let names = template.iter().flat_map(|it| it.spec.node_env.keys());
                        let node_variables = names.cloned().collect();
                        let manifest = template
                            .and_then(|it| manifest::with_node_env(it, &assignment.node_env))
                            .map(Arc::new);
                        let stored = Arc::unwrap_or_clone(assignment);
                        let parsed = ParsedAssignment { stored, manifest, node_variables };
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
                self.decoded.remote.extend(decode(key, value).map(|remote| (workload, remote)));
            }
            Some(Key::AssignedSecret(_, version)) => {
                self.decoded.secrets.remove(&version);
                let value = value.and_then(|value| secret::decode_value(value));
                self.decoded.secrets.extend(value.map(|value| (version, value)));
            }
            _ => {}
        }
    }
}

fn decode<T: DeserializeOwned>(key: &str, value: Option<&Value>) -> Option<T> {
    let log_failure = |error| log::warn!("ignoring undecodable cluster store key {key}: {error}");
    serde_json::from_slice(value?).map_err(log_failure).ok()
}
