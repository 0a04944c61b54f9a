//! Validates the creation and removal of named API tokens.

use super::Proposal;
use crate::domain::cluster::api_token::ApiToken;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::transaction::encode;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::Rejection;
use crate::limits::MAX_API_TOKENS;

/// Plans `bargee token create`. The new token replaces an expired one with the same name.
pub(super) fn create(view: &ClusterView, token: &ApiToken) -> Result<Proposal, Rejection> {
    let (name, key) = (&token.name, Key::ApiToken(token.name.clone()));
    match view.get::<ApiToken>(&key) {
        Some(old) if old.expires_ms > token.created_ms => Err(Rejection::Conflict(format!(
            "token {name} already exists; choose another name, or run `bargee token rm {name}`"
        ))),
        None if view.api_tokens().count() >= MAX_API_TOKENS => Err(Rejection::Conflict(format!(
            "a cluster may have {MAX_API_TOKENS} tokens; remove one with `bargee token rm`"
        ))),
        _ => {
            let mut proposal = Proposal::default();
            proposal.replace(view, &key, Some(encode(token)));
            Ok(proposal)
        }
    }
}

/// Plans `bargee token rm`.
pub(super) fn remove(view: &ClusterView, name: &DnsLabel) -> Result<Proposal, Rejection> {
    let key = Key::ApiToken(name.clone());
    if view.entry(&key).value.is_none() {
        return Err(Rejection::NotFound(format!("token {name} not found")));
    }
    let mut proposal = Proposal::with_message(format!("removed token {name}"));
    proposal.replace(view, &key, None);
    Ok(proposal)
}
