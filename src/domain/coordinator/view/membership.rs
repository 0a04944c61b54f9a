//! Reads the cluster's CAs, settings, members and tokens from a [`ClusterView`].

use super::{ClusterView, decode};
use crate::domain::cluster::api_token::ApiToken;
use crate::domain::cluster::keys::{
    API_TOKENS_PREFIX, JOIN_TOKENS_PREFIX, Key, MEMBERS_PREFIX, REVOKED_PREFIX,
};
use crate::domain::cluster::membership::{Authority, ClusterSettings, Member, StoredJoinToken};
use crate::domain::cluster::transaction::{Entry, Value, encode};
use crate::domain::ids::{NodeName, Token};

impl ClusterView {
    /// Returns the cluster's CAs, or `None` before `bargee cluster init`.
    pub fn authority(&self) -> Option<Authority> {
        self.get(&Key::Authority)
    }

    /// Returns the operator's settings for the whole cluster.
    pub fn cluster_settings(&self) -> ClusterSettings {
        self.get(&Key::Settings).unwrap_or_default()
    }

    /// Returns the record of a node that has joined.
    pub fn member(&self, name: &NodeName) -> Option<Member> {
        self.get(&Key::Member(name.clone()))
    }

    /// Returns the nodes that have joined, sorted by name.
    pub fn members(&self) -> impl Iterator<Item = (NodeName, Member)> {
        self.entries(MEMBERS_PREFIX).filter_map(decode_member)
    }

    /// Returns the node whose public key has this fingerprint.
    pub fn member_with_key(&self, key: &str) -> Option<(NodeName, Member)> {
        // Searching the text is much cheaper than decoding each record.
        let has_key = |value: &Value| str::from_utf8(value).is_ok_and(|text| text.contains(key));
        let candidates = self.entries(MEMBERS_PREFIX).filter(|(_, value)| has_key(value));
        candidates.filter_map(decode_member).find(|(_, member)| member.key == key)
    }

    /// Returns true if `bargee node rm` has ever revoked a key of a node with this name.
    pub fn has_revoked_key(&self, name: &NodeName) -> bool {
        let name = encode(name);
        self.entries(REVOKED_PREFIX).any(|(_, value)| *value == name)
    }

    /// Returns true if the node was removed and has not joined again. A store that has lost data
    /// cannot tell.
    pub fn is_removed(&self, name: &NodeName) -> bool {
        let node = self.nodes.get(name);
        node.is_none_or(|node| node.member.is_none() && !node.has_connected())
            && !self.is_unconfirmed()
            && self.has_revoked_key(name)
    }

    /// Returns the join tokens, sorted by ID.
    pub fn join_tokens(&self) -> impl Iterator<Item = (Token, StoredJoinToken)> {
        self.entries(JOIN_TOKENS_PREFIX).filter_map(|(key, value)| {
            Some((Token::new(key.strip_prefix(JOIN_TOKENS_PREFIX)?), decode(Some(value))?))
        })
    }

    /// Returns the named API tokens, sorted by name.
    pub fn api_tokens(&self) -> impl Iterator<Item = ApiToken> {
        self.entries(API_TOKENS_PREFIX).filter_map(|(_, value)| decode(Some(value)))
    }

    /// Returns true if the view has exactly this entry, for a key that coordinators write.
    pub fn holds(&self, entry: &Entry) -> bool {
        self.raw.get(&entry.key) == entry.value.as_ref()
    }
}

fn decode_member((key, value): (&String, &Value)) -> Option<(NodeName, Member)> {
    Some((NodeName::parse(key.strip_prefix(MEMBERS_PREFIX)?).ok()?, decode(Some(value))?))
}
