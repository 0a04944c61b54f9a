//! Validates changes to the cluster's CAs and settings, and decides when a rotation ends.
//!
//! A rotation has two steps. First the new CA is trusted next to the old one, and signs the nodes'
//! certificates. Once every node has stored both, the old CA is retired.

use super::{Proposal, RequestInputs, SettingsEdit, tokens};
use crate::domain::cluster::desired::check_heartbeat;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{Authority, Ca, check_addresses};
use crate::domain::cluster::transaction::{Entry, Transaction, encode};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, format_names};
use crate::domain::protocol::Rejection;

/// Returns the cluster's CAs, or rejects the request if it has none.
pub(super) fn require(view: &ClusterView) -> Result<Authority, Rejection> {
    let text = "the cluster has no CA yet; run `bargee cluster init` first";
    view.authority().ok_or_else(|| Rejection::Conflict(text.to_owned()))
}

/// Plans `bargee cluster update`.
pub(super) fn update_settings(
    view: &ClusterView,
    edit: &SettingsEdit,
) -> Result<Proposal, Rejection> {
    let stored = view.cluster_settings();
    let mut settings = stored.clone();
    if let Some(addresses) = &edit.addresses {
        settings.addresses = check_addresses(addresses).map_err(Rejection::Manifest)?;
    }
    if let Some(heartbeat) = edit.heartbeat {
        settings.heartbeat = Some(check_heartbeat(heartbeat).map_err(Rejection::Manifest)?);
    }
    if settings == stored {
        return Ok(Proposal::with_message("the cluster's settings are unchanged".to_owned()));
    }
    let mut proposal = Proposal::with_message("updated the cluster's settings".to_owned());
    if !stored.addresses.iter().all(|old| settings.addresses.contains(old)) {
        let warning =
            "nodes that are offline and existing join tokens know only the previous addresses";
        proposal.response.warnings.push(warning.to_owned());
    }
    proposal.replace(view, &Key::Settings, Some(encode(&settings)));
    Ok(proposal)
}

/// Plans the start of a rotation to the CA `next`.
pub(super) fn rotate(
    view: &ClusterView,
    next: &Ca,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let stored = require(view)?;
    if stored.next.is_some() {
        let awaited = match names(view, &stored).as_slice() {
            [] => "`bargee cluster confirm`".to_owned(),
            names => format!("{} to get the new CA", format_names(names)),
        };
        return Ok(Proposal::with_message(format!(
            "a rotation is already in progress, and is waiting for {awaited}"
        )));
    }
    let mut proposal = Proposal::with_message(
        "introduced a new CA; take a new backup once `bargee cluster info` shows that every node \
         has it"
            .to_owned(),
    );
    if tokens::usable(view, inputs.now_ms).next().is_some() {
        let warning = "existing join tokens stop working when the old CA is retired";
        proposal.response.warnings.push(warning.to_owned());
    }
    if view.api_tokens().any(|token| token.expires_ms > inputs.now_ms) {
        let warning = "existing API tokens trust only the old CA; with api.clusterTls, create them \
                       again and repeat `bargee login`";
        proposal.response.warnings.push(warning.to_owned());
    }
    let revision = next_revision(&stored, inputs.now_ms);
    let authority = Authority { revision, next: Some(next.clone()), ..stored };
    proposal.replace(view, &Key::Authority, Some(encode(&authority)));
    Ok(proposal)
}

/// Plans `bargee cluster rotate-ca --force`.
pub(super) fn force_retirement(
    view: &ClusterView,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let stored = require(view)?;
    let Some(retired) = retire(&stored, inputs.now_ms) else {
        let text = "no CA rotation is in progress; run `bargee cluster rotate-ca` without --force \
                    first, so that the nodes get the new CA";
        return Err(Rejection::Conflict(text.to_owned()));
    };
    let mut proposal = Proposal::with_message("retired the old CA".to_owned());
    let cut_off = names(view, &stored);
    if !cut_off.is_empty() {
        let names = format_names(&cut_off);
        proposal.response.warnings.push(format!("{names} must join again with a new token"));
    }
    proposal.replace(view, &Key::Authority, Some(encode(&retired)));
    Ok(proposal)
}

/// Returns the transaction that ends a rotation, once every node has the new CA.
pub fn finish_rotation(view: &ClusterView, now_ms: u64) -> Option<Transaction> {
    let stored = view.authority()?;
    let writes = vec![Entry::json(&Key::Authority, &retire(&stored, now_ms)?)];
    // A store that has lost data may not list all nodes.
    let is_confirmed = view.entry(&Key::Unconfirmed).value.is_none();
    let keys = [Key::Authority, Key::ApplyHead, Key::Unconfirmed];
    let expected = keys.iter().map(|key| view.entry(key)).collect();
    (is_confirmed && nodes_without_new_ca(view, &stored).next().is_none())
        .then_some(Transaction { expected, writes })
}

/// Returns the nodes for which a rotation waits.
pub fn nodes_without_new_ca(
    view: &ClusterView,
    authority: &Authority,
) -> impl Iterator<Item = NodeName> {
    let wanted = authority.next.as_ref().map(|_| authority.revision);
    let names = view.members().map(|(name, _)| name);
    names.filter(move |name| view.get::<u64>(&Key::Enrolled(name.clone())) < wanted)
}

fn names(view: &ClusterView, authority: &Authority) -> Vec<String> {
    nodes_without_new_ca(view, authority).map(|name| name.to_string()).collect()
}

fn retire(authority: &Authority, now_ms: u64) -> Option<Authority> {
    let (current, revision) = (authority.next.clone()?, next_revision(authority, now_ms));
    Some(Authority { revision, current, next: None, ..authority.clone() })
}

/// Returns a higher revision. It follows the clock, because a counter would repeat after a restore,
/// and a node would then seem to have CAs that it has never received.
fn next_revision(authority: &Authority, now_ms: u64) -> u64 {
    authority.revision.saturating_add(1).max(now_ms)
}
