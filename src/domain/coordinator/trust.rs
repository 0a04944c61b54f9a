//! A coordinator's own copy of the cluster's CAs, addresses, members and revoked keys. With this
//! copy, the coordinator notices a store that was wiped or restored, and writes those values back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::view::ClusterView;
use crate::domain::cluster::coordination::Halt;
use crate::domain::cluster::keys::{Key, ObjectKey, REVOKED_PREFIX};
use crate::domain::cluster::membership::{Authority, ClusterSettings, Member};
use crate::domain::cluster::transaction::{Entry, Transaction, Value, encode};
use crate::domain::ids::{NodeName, Token};
use crate::limits;

/// The newest CAs and settings, and all nodes' keys, that a coordinator has seen in the store.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Trust {
    authority: Option<Arc<Authority>>,
    settings: ClusterSettings,
    /// The names of the removed nodes, by the fingerprints of their keys.
    revoked: BTreeMap<String, NodeName>,
    /// The fingerprints of the keys of the nodes that have not been removed.
    members: BTreeMap<NodeName, String>,
    /// The ID in the store's `meta` key when `revision` was seen.
    cluster: Option<Token>,
    /// The highest revision of `apply/head`.
    revision: u64,
    /// The [`Halt`] of a final backup, if the store had one when `revision` was seen.
    halt: Option<Halt>,
}

impl Trust {
    /// Returns true if a change of `key` matters to [`Self::learn`], [`Self::next_repair`] or the
    /// end of a CA rotation.
    pub fn depends_on(key: &Key) -> bool {
        use Key::*;
        matches!(key, Meta | Authority | Settings | Unconfirmed | ApplyHead | Halt)
            || matches!(key, Member(_) | Enrolled(_) | Revoked(_))
    }

    /// Returns the cluster's CAs, or `None` before `bargee cluster init`.
    pub fn authority(&self) -> Option<&Arc<Authority>> {
        self.authority.as_ref()
    }

    /// Returns the cluster's public addresses.
    pub fn addresses(&self) -> &[String] {
        &self.settings.addresses
    }

    /// Returns true if the key with this fingerprint was revoked.
    pub fn is_revoked(&self, key: &str) -> bool {
        self.revoked.contains_key(key)
    }

    /// Returns true if a final backup has everything that this coordinator has seen in the store.
    pub fn has_seen_final_backup(&self) -> bool {
        self.halt.is_some()
    }

    /// Returns true if the store has the CA of another cluster.
    pub fn is_foreign(&self, view: &ClusterView) -> bool {
        let both = self.authority.as_ref().zip(view.authority());
        both.is_some_and(|(known, stored)| known.id != stored.id)
    }

    /// Adds what is new in `view` after the keys `changed`, and forgets nothing that it has lost.
    pub fn learn(&mut self, view: &ClusterView, changed: &BTreeSet<Key>) {
        if self.is_foreign(view) {
            return;
        }
        if !self.has_newer_authority(view) {
            self.authority = view.authority().map(Arc::new);
        }
        if let Some(settings) = view.get(&Key::Settings) {
            self.settings = settings;
        }
        for (key, value) in view.entries(REVOKED_PREFIX) {
            let key = &key[REVOKED_PREFIX.len()..];
            if !self.is_revoked(key)
                && let Ok(name) = serde_json::from_slice(value)
            {
                self.members.retain(|_, known| known != key);
                self.revoked.insert(key.to_owned(), name);
            }
        }
        for key in changed {
            if let Key::Member(name) = key
                && let Some(Member { key, .. }) = view.member(name)
                && !self.is_revoked(&key)
                && self.members.get(name) != Some(&key)
            {
                // A key has one name.
                self.members.retain(|_, known| *known != key);
                self.members.insert(name.clone(), key);
            }
        }
        if !self.has_lost(view) {
            self.accept(view);
        }
    }

    /// Takes the store's revision as the latest. Call this when no repair is left.
    pub fn accept(&mut self, view: &ClusterView) {
        (self.cluster, self.revision) = (view.meta().map(|meta| meta.cluster), revision(view));
        self.halt = view.get(&Key::Halt).filter(|halt| matches!(halt, Halt::Retired(_)));
    }

    /// Returns true if the store lacks something that this coordinator has seen in it.
    pub fn has_lost(&self, view: &ClusterView) -> bool {
        // Revisions start over after a wipe. If the store has a CA again, then another coordinator
        // or a restore has dealt with that wipe, perhaps long ago.
        let is_comparable =
            self.authority.is_none() || self.cluster == view.meta().map(|meta| meta.cluster);
        (is_comparable && revision(view) < self.revision)
            || self.has_newer_authority(view)
            || self.lost_revocations(view).next().is_some()
    }

    /// Returns the next transaction that repairs the store, or `None` if none is needed. `id`
    /// returns a new random token.
    pub fn next_repair(
        &self,
        view: &ClusterView,
        id: impl FnOnce() -> Token,
    ) -> Option<Transaction> {
        let is_absent = |key: &Key| view.entry(key).value.is_none();
        let mut writes: Vec<(Key, Option<Value>)> = Vec::new();
        // The keys whose absence shows the loss come last, so that an interrupted repair continues.
        if self.has_lost(view) {
            if is_absent(&Key::Unconfirmed) {
                // The halt tells a restore that its final backup has everything that was lost.
                let value = self.halt.as_ref().map_or_else(|| encode(&id()), encode);
                writes.push((Key::Unconfirmed, Some(value)));
            }
            // These tokens may have been used up or removed in the changes that were lost.
            writes.extend(view.join_tokens().map(|(id, _)| (Key::JoinToken(id), None)));
            writes.extend(view.api_tokens().map(|token| (Key::ApiToken(token.name), None)));
        }
        for (key, name) in &self.revoked {
            if view.member(name).is_some_and(|member| member.key == *key) {
                writes.push((Key::Object(ObjectKey::Node(name.clone())), None));
                writes.push((Key::Enrolled(name.clone()), None));
                writes.push((Key::Member(name.clone()), None));
            }
        }
        // A lost node must be listed, so that it can be removed and a rotation waits for it. It
        // needs approval, because this coordinator may have missed its removal.
        let members = self.members.iter().map(|(name, key)| (Key::Member(name.clone()), key));
        for (record, key) in members.filter(|(record, _)| is_absent(record)) {
            let member = Member { key: key.clone(), approved: false, token: None };
            writes.push((record, Some(encode(&member))));
        }
        writes.extend(self.lost_revocations(view).map(|(key, name)| (key, Some(encode(name)))));
        if is_absent(&Key::Settings) && self.settings != ClusterSettings::default() {
            writes.push((Key::Settings, Some(encode(&self.settings))));
        }
        if self.has_newer_authority(view) {
            writes.push((Key::Authority, Some(encode(&self.authority))));
        }
        let expected = vec![view.entry(&Key::ApplyHead), view.entry(&Key::Meta)];
        let mut transaction = Transaction { expected, writes: Vec::new() };
        for (key, value) in writes.into_iter().take(limits::CLUSTER_MEMBERSHIP_BATCH) {
            transaction.expected.push(view.entry(&key));
            transaction.writes.push(Entry { key: key.to_string(), value });
        }
        (!transaction.writes.is_empty()).then_some(transaction)
    }

    /// Returns a removed node whose reports a restore has brought back, or an interrupted
    /// `bargee node rm` has left behind.
    pub fn unfinished_removal(&self, view: &ClusterView) -> Option<&NodeName> {
        self.revoked.values().find(|name| has_leftover_reports(view, name))
    }

    fn has_newer_authority(&self, view: &ClusterView) -> bool {
        let known = self.authority.as_ref().map(|known| known.revision);
        known > view.authority().map(|stored| stored.revision)
    }

    fn lost_revocations(&self, view: &ClusterView) -> impl Iterator<Item = (Key, &NodeName)> {
        let all = self.revoked.iter().map(|(key, name)| (Key::Revoked(key.clone()), name));
        all.filter(move |(key, _)| view.entry(key).value.is_none())
    }
}

/// Returns true if the store has reports under a name that no member has.
pub fn has_leftover_reports(view: &ClusterView, name: &NodeName) -> bool {
    let node = view.nodes().get(name);
    node.is_some_and(|node| node.has_connected() || !node.instance_reports.is_empty())
        && view.entry(&Key::Member(name.clone())).value.is_none()
}

fn revision(view: &ClusterView) -> u64 {
    view.apply_head().map_or(0, |head| head.revision)
}
