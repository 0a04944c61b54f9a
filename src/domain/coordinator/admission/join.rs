//! Decides whether a device may join the cluster, and under which name.

use super::{Proposal, nodes};
use crate::domain::cluster::assignment::{Head, digest};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::membership::{
    Member, Refusal, RefusalReason, StoredJoinToken, TokenState, secret_hash, token_id,
};
use crate::domain::cluster::transaction::{Entry, encode};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::NodeName;

/// A device that asks to join.
#[derive(Clone, Copy)]
pub struct Applicant<'a> {
    /// The name that the device asks for.
    pub name: &'a NodeName,
    /// The fingerprint of the public key whose private key the device has proved to have.
    pub key: &'a str,
    /// The secret of its join token, or `None` for the coordinator's own device, which needs none.
    pub secret: Option<&'a str>,
}

/// A node that is a member once the join's proposal is committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewMember {
    /// The node's name.
    pub name: NodeName,
    /// False if the node must wait for `bargee node approve`.
    pub approved: bool,
    /// True if the node had joined before with another token, so this one was not used.
    pub was_member: bool,
}

/// Plans a join. The proposal is empty if the device has already joined with this token, or is a
/// member that needs none.
pub fn plan(
    view: &ClusterView,
    applicant: Applicant,
    now_ms: u64,
) -> Result<(Proposal, NewMember), Refusal> {
    let revocation = view.entry(&Key::Revoked(applicant.key.to_owned()));
    if revocation.value.is_some() {
        return Err(revoked());
    }
    // A key has one name, so that a repeated join is recognized even if the host name has changed.
    let known = view.member_with_key(applicant.key);
    let id = applicant.secret.map(token_id);
    if let Some((name, member)) = &known
        && (if id.is_some() { member.token == id } else { member.approved })
    {
        return Ok((
            Proposal::default(),
            NewMember { name: name.clone(), approved: member.approved, was_member: false },
        ));
    }
    let token = applicant.secret.map(|secret| usable_token(view, secret, now_ms)).transpose()?;
    let is_approved = known.as_ref().is_some_and(|(_, member)| member.approved);
    let name = choose_name(view, applicant.name, known, token.as_ref())?;
    if is_approved && !may_be_locked_out(view, &name) {
        return Ok((Proposal::default(), NewMember { name, approved: true, was_member: true }));
    }
    let approved = !token.as_ref().is_some_and(|token| token.needs_approval);
    let mut proposal = Proposal { expected: vec![revocation], ..Proposal::default() };
    let member = Member { key: applicant.key.to_owned(), approved, token: id.clone() };
    proposal.replace(view, &Key::Member(name.clone()), Some(encode(&member)));
    proposal.writes.push(Entry::absent(&Key::Enrolled(name.clone())));
    if name != *applicant.name && view.has_revoked_key(applicant.name) {
        inherit_changes(&mut proposal, view, applicant.name, &name);
    }
    if let Some((id, mut token)) = id.zip(token) {
        apply_labels(&mut proposal, view, &name, &token);
        token.uses_left -= 1;
        proposal.replace(view, &Key::JoinToken(id), Some(encode(&token)));
    }
    Ok((proposal, NewMember { name, approved, was_member: false }))
}

/// Returns true if a CA rotation has ended, and the member has not confirmed that yet.
fn may_be_locked_out(view: &ClusterView, name: &NodeName) -> bool {
    // The first revision needs no confirmation, because every node has at least that one.
    let enrolled: u64 = view.get(&Key::Enrolled(name.clone())).unwrap_or(1);
    view.authority().is_some_and(|ca| ca.next.is_none() && enrolled < ca.revision)
}

/// Adds the change IDs of the removed node `former` to the `head` of `name`, so that a device which
/// returns under another name finds its last applied change.
fn inherit_changes(
    proposal: &mut Proposal,
    view: &ClusterView,
    former: &NodeName,
    name: &NodeName,
) {
    let Some(Head { cluster, mut changes, .. }) = view.head(former) else { return };
    let (own, digest) =
        view.head(name).map_or_else(|| (Vec::new(), digest([])), |own| (own.changes, own.digest));
    changes.extend(own);
    let head = Head { cluster, changes, digest };
    proposal.replace(view, &Key::Head(name.clone()), Some(encode(&head)));
}

fn usable_token(view: &ClusterView, secret: &str, now_ms: u64) -> Result<StoredJoinToken, Refusal> {
    let token: Option<StoredJoinToken> = view.get(&Key::JoinToken(token_id(secret)));
    // Comparing hashes in variable time reveals nothing about the secret.
    let token = token.filter(|token| token.secret_hash == secret_hash(secret));
    let (reason, problem) = match token.zip(view.authority()) {
        None => (RefusalReason::UnknownToken, "is unknown, or was removed"),
        Some((token, authority)) => match token.state(&authority, now_ms) {
            TokenState::Usable => return Ok(token),
            TokenState::Used => (RefusalReason::TokenUsed, "has already been used"),
            TokenState::Expired => (RefusalReason::TokenExpired, "has expired"),
            TokenState::CaRetired => {
                (RefusalReason::TokenExpired, "is older than the cluster's CA")
            }
        },
    };
    let message =
        format!("the join token {problem}; create a new one with `bargee node token create`");
    Err(Refusal { reason, message })
}

/// Returns the name of a device that is already the member `known`, if any.
fn choose_name(
    view: &ClusterView,
    requested: &NodeName,
    known: Option<(NodeName, Member)>,
    token: Option<&StoredJoinToken>,
) -> Result<NodeName, Refusal> {
    let granted = token.and_then(|token| token.name.as_ref());
    let name = granted.or(known.as_ref().map(|(name, _)| name)).unwrap_or(requested).clone();
    match known {
        Some((own, _)) if own != name => return Err(joined_as(&own)),
        Some((_, member)) if member.approved => return Ok(name),
        Some(_) => {}
        None if view.entry(&Key::Member(name.clone())).value.is_some() => {
            return Err(name_taken(&name));
        }
        None => {}
    }
    if token.is_some() && granted.is_none() && is_reserved(view, &name) {
        let message = format!(
            "the name {name} is reserved, because it has settings or workloads; join with a \
             token from `bargee node token create --name {name}`"
        );
        return Err(Refusal { reason: RefusalReason::NameReserved, message });
    }
    Ok(name)
}

/// Returns true if a node would receive more under this name than its token's labels select. That
/// includes the assignments of a removed node that the leader has not deleted yet.
fn is_reserved(view: &ClusterView, name: &NodeName) -> bool {
    has_settings(view, name)
        || view.nodes().get(name).is_some_and(|node| !node.instances.is_empty())
        || nodes::placed_by_name(view, name).next().is_some()
}

fn has_settings(view: &ClusterView, name: &NodeName) -> bool {
    view.entry(&Key::Object(ObjectKey::Node(name.clone()))).value.is_some()
}

/// Gives the node the token's labels and pool. Only a token for this node changes existing
/// settings, or a node could collect the labels of several tokens.
fn apply_labels(
    proposal: &mut Proposal,
    view: &ClusterView,
    name: &NodeName,
    token: &StoredJoinToken,
) {
    let has_any = !token.labels.is_empty() || token.pool.is_some();
    if has_any && (token.name.is_some() || !has_settings(view, name)) {
        let mut settings = nodes::settings(view, name);
        settings.labels.extend(token.labels.clone());
        settings.pool = token.pool.clone().or(settings.pool);
        proposal.objects.insert(ObjectKey::Node(name.clone()), Some(encode(&settings)));
    }
}

/// Returns the refusal of a key that `bargee node rm` has revoked.
pub fn revoked() -> Refusal {
    let message = "this node was removed from the cluster and its key was revoked; to add it \
                   again, run `bargee join` with a new token";
    Refusal { reason: RefusalReason::Revoked, message: message.to_owned() }
}

/// Returns the refusal of a name that the store lists with another key.
pub fn name_taken(name: &NodeName) -> Refusal {
    let message = format!(
        "node {name} exists with another key, from another device or from before `bargee cluster \
         leave`; use another name, or first run `bargee node rm --force {name}` on a coordinator"
    );
    Refusal { reason: RefusalReason::NameTaken, message }
}

/// Returns the refusal of a key that the store lists under another name, `name`.
pub fn joined_as(name: &NodeName) -> Refusal {
    let message = format!(
        "this device has joined as node {name}; to give it another name, run `bargee cluster \
         leave` on it first"
    );
    Refusal { reason: RefusalReason::NameTaken, message }
}
