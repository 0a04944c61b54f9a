//! Validates the creation and removal of join tokens.

use std::collections::BTreeMap;

use super::{Proposal, RequestInputs, authority};
use crate::domain::cluster::desired::check_label;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{
    Authority, JoinToken, StoredJoinToken, TokenState, secret_hash, token_id,
};
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{DnsLabel, NodeName, Token};
use crate::domain::protocol::Rejection;
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::{hex, quoted};

/// The options of a new join token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenOptions {
    /// How long the token is valid.
    pub ttl: Millis,
    /// How many nodes may join with the token.
    pub uses: u32,
    /// The name that the joining node gets.
    pub name: Option<NodeName>,
    /// The labels that a joining node gets.
    pub labels: BTreeMap<String, String>,
    /// The pool that a joining node is put in.
    pub pool: Option<DnsLabel>,
    /// If true, a joining node receives nothing until an operator approves it.
    pub needs_approval: bool,
}

impl Default for TokenOptions {
    fn default() -> Self {
        let (name, labels, pool) = Default::default();
        let ttl = Millis(limits::JOIN_TOKEN_TTL_MS);
        Self { ttl, uses: 1, name, labels, pool, needs_approval: false }
    }
}

impl TokenOptions {
    fn check(&self) -> Result<(), String> {
        if self.uses == 0 {
            return Err("a join token must have at least 1 use".to_owned());
        }
        // The device could otherwise take the name again after it was removed.
        if self.name.is_some() && self.uses > 1 {
            return Err(
                "a join token with a name is for one node, so it must have 1 use".to_owned()
            );
        }
        if self.labels.len() > limits::JOIN_TOKEN_LABELS {
            return Err(format!("a join token may have {} labels", limits::JOIN_TOKEN_LABELS));
        }
        self.labels.iter().try_for_each(|(key, value)| {
            check_label(key, value).map_err(|rule| format!("invalid label {}: {rule}", quoted(key)))
        })
    }
}

/// Returns the start of all secrets of a cluster. It lets a coordinator tell a token that it has
/// not received yet from a guess, without a call to the store.
pub fn secret_prefix(authority: &Authority) -> String {
    token_id(authority.id.as_str()).to_string()
}

/// Plans a new join token, and the deletion of tokens that expired long ago.
pub fn create(
    view: &ClusterView,
    options: &TokenOptions,
    inputs: RequestInputs,
) -> Result<(Proposal, JoinToken), Rejection> {
    options.check().map_err(Rejection::Manifest)?;
    let authority = authority::require(view)?;
    let secret = secret_prefix(&authority) + &hex(&inputs.seed);
    let TokenOptions { ttl, uses, name, labels, pool, needs_approval } = options.clone();
    let stored = StoredJoinToken {
        secret_hash: secret_hash(&secret),
        expires_ms: inputs.now_ms.saturating_add(ttl.0),
        uses_left: uses,
        name,
        labels,
        pool,
        needs_approval,
        authority: authority.newest().certificate.fingerprint(),
    };
    let kept_since = inputs.now_ms.saturating_sub(limits::JOIN_TOKEN_RETENTION_MS);
    let old = view.join_tokens().filter(|(_, token)| token.expires_ms < kept_since);
    let deletions = old.map(|(id, _)| Entry::absent(&Key::JoinToken(id)));
    let mut writes: Vec<_> = deletions.take(limits::CLUSTER_MEMBERSHIP_BATCH).collect();
    writes.push(Entry::json(&Key::JoinToken(token_id(&secret)), &stored));
    let expected = vec![view.entry(&Key::Authority)];
    let addresses = view.cluster_settings().addresses;
    let token = JoinToken { addresses, authorities: authority.fingerprints(), secret };
    Ok((Proposal { writes, expected, ..Proposal::default() }, token))
}

/// Plans `bargee node token rm`. The nodes that have joined with the token stay.
pub(super) fn remove(view: &ClusterView, id: &Token) -> Result<Proposal, Rejection> {
    let key = Key::JoinToken(id.clone());
    if view.entry(&key).value.is_none() {
        return Err(Rejection::NotFound(format!("join token {id} not found")));
    }
    let mut proposal = Proposal::with_message(format!("removed join token {id}"));
    proposal.replace(view, &key, None);
    Ok(proposal)
}

/// Returns the tokens with which a node can join at `now_ms`.
pub(super) fn usable(
    view: &ClusterView,
    now_ms: u64,
) -> impl Iterator<Item = (Token, StoredJoinToken)> {
    let authority = view.authority();
    view.join_tokens().filter(move |(_, token)| {
        authority.as_ref().is_some_and(|ca| token.state(ca, now_ms) == TokenState::Usable)
    })
}
