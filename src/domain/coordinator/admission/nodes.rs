//! Validates requests that concern nodes and pools.

use std::collections::BTreeMap;

use super::{NodeEdit, Proposal, RequestInputs, tokens};
use crate::domain::cluster::assignment::Instance;
use crate::domain::cluster::desired::{
    ClusterWorkload, Deletion, NodeSelector, NodeSettings, Placement, check_heartbeat, check_label,
};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::membership::Member;
use crate::domain::cluster::node_env;
use crate::domain::cluster::transaction::{Entry, encode};
use crate::domain::coordinator::rollout::{self, step::Rollout};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::coordinator::{claims, confirmation, scheduler};
use crate::domain::ids::{DnsLabel, NodeName, WorkloadKey, format_names};
use crate::domain::protocol::{Change, Rejection};
use crate::limits::CLUSTER_TRANSACTION_OPERATIONS;
use crate::util::text::{count_of, quoted};

/// Returns the settings from which a change to a node starts. If the cluster store has none, it may
/// have lost them, so they get the labels and pool that the node's assigned workloads select.
/// Storing empty settings instead would make the leader remove those workloads from the node.
pub(super) fn settings(view: &ClusterView, name: &NodeName) -> NodeSettings {
    let Some(node) = view.nodes().get(name) else { return NodeSettings::default() };
    if let Some(stored) = &node.settings {
        return stored.clone();
    }
    let assigned = node.instances.values().filter_map(Instance::assignment);
    let workloads = assigned.filter_map(|assigned| view.workloads().get(&assigned.workload));
    let mut implied = NodeSettings::default();
    for workload in workloads.filter(|workload| !scheduler::excludes(workload, name, node)) {
        if let Some(Placement::Selector { labels, pool, .. }) = &workload.stored.placement {
            implied.labels.extend(labels.clone());
            implied.pool = pool.clone().or(implied.pool);
        }
    }
    implied
}

fn find<'a>(view: &'a ClusterView, name: &NodeName) -> Result<&'a NodeView, Rejection> {
    view.nodes().get(name).ok_or_else(|| Rejection::NotFound(format!("node {name} not found")))
}

/// Plans a change of a node's settings.
pub(super) fn edit(
    view: &ClusterView,
    name: &NodeName,
    edit: &NodeEdit,
) -> Result<Proposal, Rejection> {
    let message = match find(view, name) {
        Ok(_) => format!("{} node {name}", verb(edit)),
        Err(_) if edit.create => format!("created node {name}, which has not connected yet"),
        Err(not_found) => return Err(not_found),
    };
    let mut proposal = Proposal::with_message(message);
    proposal.set_node(view, name, &edited(view, name, edit)?)?;
    Ok(proposal)
}

/// Plans the same change of the settings of all nodes that `selector` matches.
pub(super) fn edit_selected(
    view: &ClusterView,
    selector: &NodeSelector,
    edit: &NodeEdit,
) -> Result<Proposal, Rejection> {
    let (mut proposal, mut names) = (Proposal::default(), Vec::new());
    for (name, node) in view.nodes() {
        if selector.matches(node.settings.as_ref()) {
            proposal.set_node(view, name, &edited(view, name, edit)?)?;
            names.push(name.to_string());
        }
    }
    if names.is_empty() {
        return Err(Rejection::NotFound("no node matches the selector".to_owned()));
    }
    let count = count_of(names.len(), "node", "nodes");
    proposal.response.message = format!("{} {count}: {}", verb(edit), format_names(&names));
    Ok(proposal)
}

/// Returns the word with which a response describes `edit`.
fn verb(edit: &NodeEdit) -> &'static str {
    let NodeEdit { bypass, drain, pinned, create, allow_removal, .. } = *edit;
    let flags = NodeEdit { bypass, drain, pinned, create, allow_removal, ..NodeEdit::default() };
    match (drain, bypass, pinned) {
        _ if *edit != flags => "updated",
        (true, _, None) => "draining",
        (false, Some(true), None) => "cordoned",
        (false, Some(false), None) => "uncordoned",
        (false, None, Some(true)) => "pinned",
        (false, None, Some(false)) => "unpinned",
        _ => "updated",
    }
}

/// Returns the settings that a node has after `edit`.
fn edited(view: &ClusterView, name: &NodeName, edit: &NodeEdit) -> Result<NodeSettings, Rejection> {
    let mut settings = settings(view, name);
    for (key, value) in &edit.labels {
        let Some(value) = value else {
            settings.labels.remove(key);
            continue;
        };
        check_label(key, value).map_err(|rule| {
            Rejection::Manifest(format!("invalid label {}: {rule}", quoted(key)))
        })?;
        settings.labels.insert(key.clone(), value.clone());
    }
    for (key, value) in &edit.env {
        node_env::check(key, value.as_deref().unwrap_or_default()).map_err(|rule| {
            Rejection::Manifest(format!("invalid node value {}: {rule}", quoted(key)))
        })?;
        match value {
            Some(value) => settings.env.insert(key.clone(), value.clone()),
            None => settings.env.remove(key),
        };
    }
    settings.pool = edit.pool.clone().unwrap_or(settings.pool);
    settings.bypass = edit.drain || edit.bypass.unwrap_or(settings.bypass);
    settings.drain = settings.bypass && (settings.drain || edit.drain);
    if let Some(heartbeat) = edit.heartbeat {
        let checked = heartbeat.map(check_heartbeat).transpose();
        settings.heartbeat = checked.map_err(Rejection::Manifest)?;
    }
    settings.test = edit.test.unwrap_or(settings.test);
    settings.pinned = edit.pinned.unwrap_or(settings.pinned);
    Ok(settings)
}

/// Plans the revocation of a node and its removal from the desired state. The coordinator then
/// deletes its reports.
pub(super) fn remove(
    view: &ClusterView,
    name: &NodeName,
    force: bool,
    inputs: RequestInputs,
) -> Result<Proposal, Rejection> {
    let node = find(view, name)?;
    let instances: Vec<_> = node.instances.values().map(|one| one.workload().to_string()).collect();
    if !force && !instances.is_empty() {
        return Err(Rejection::Conflict(format!(
            "node {name} still has instances of {}; move or remove them first, or use --force, \
             which leaves their containers running",
            format_names(&instances)
        )));
    }
    let (mut proposal, mut message) = (Proposal::default(), format!("removed node {name}"));
    let member = view.member(name);
    if let Some(member) = &member {
        proposal.writes.push(Entry::json(&Key::Revoked(member.key.clone()), name));
        message += " and revoked its key";
    }
    let mut placed = Vec::new();
    for key in placed_by_name(view, name) {
        // A one-off job goes with its node, because the next device with the name would run it too.
        match view.workloads().get(key).filter(|workload| workload.stored.one_off.is_some()) {
            Some(job) => {
                let deletion = Some(Deletion { force: true, volumes: false });
                let job = ClusterWorkload { deletion, ..job.stored.clone() };
                proposal.set_workload(key, &job, Change::Removed)?;
            }
            None => placed.push(key.to_string()),
        }
    }
    if !placed.is_empty() {
        let placed = format_names(&placed);
        message += &format!("; it stays listed because the placement of {placed} names it");
    }
    let used = member.and_then(|member| member.token);
    for (id, token) in tokens::usable(view, inputs.now_ms) {
        if used.as_ref() == Some(&id) || token.name.as_ref() == Some(name) {
            proposal.response.warnings.push(format!(
                "node {name} can join again with its join token, which is still usable, unless you \
                 run `bargee node token rm {id}`"
            ));
        }
    }
    if view.member(name).is_some() {
        let warning = format!("existing backups still list node {name}; take a new one");
        proposal.response.warnings.push(warning);
    }
    proposal.replace(view, &Key::Member(name.clone()), None);
    proposal.writes.push(Entry::absent(&Key::Enrolled(name.clone())));
    proposal.objects.insert(ObjectKey::Node(name.clone()), None);
    proposal.response.message = message;
    Ok(proposal)
}

/// Plans the approval of the nodes in `names`, or of all pending nodes if it is empty. The proposal
/// has one condition for each write, and may exceed one transaction.
pub(super) fn approve(view: &ClusterView, names: &[NodeName]) -> Result<Proposal, Rejection> {
    let mut members = BTreeMap::new();
    for name in names {
        let text = || format!("node {name} not found among the nodes that have joined");
        members.insert(name.clone(), view.member(name).ok_or_else(|| Rejection::NotFound(text()))?);
    }
    if names.is_empty() {
        members.extend(view.members());
    }
    let (mut proposal, mut approved) = (Proposal::default(), Vec::new());
    for (name, member) in members.into_iter().filter(|(_, member)| !member.approved) {
        approved.push(name.to_string());
        let member = Member { approved: true, ..member };
        proposal.replace(view, &Key::Member(name), Some(encode(&member)));
    }
    proposal.response.message = match (names, approved.as_slice()) {
        ([name], []) => format!("node {name} is already approved"),
        (_, []) => "no node is waiting for approval".to_owned(),
        (_, [name]) => format!("approved node {name}"),
        (_, all) => format!("approved {} nodes: {}", all.len(), format_names(all)),
    };
    Ok(proposal)
}

/// Returns true if a node's removal is complete: the cluster store holds nothing about the node, or
/// the node has no report and stays listed because a workload's placement names it or an instance
/// with `stopAfterDisconnect` may still be running on it.
pub fn is_node_removed(view: &ClusterView, name: &NodeName) -> bool {
    let Some(node) = view.nodes().get(name) else { return true };
    let may_run = node.instances.values().any(|instance| instance.stops_within().is_some());
    node.report.is_none() && (may_run || placed_by_name(view, name).next().is_some())
}

pub(super) fn placed_by_name<'a>(
    view: &'a ClusterView,
    name: &NodeName,
) -> impl Iterator<Item = &'a WorkloadKey> {
    let placement = Some(Placement::Node(name.clone()));
    let active = view.workloads().iter().filter(|(_, workload)| workload.stored.deletion.is_none());
    active.filter(move |(_, workload)| workload.stored.placement == placement).map(|(key, _)| key)
}

/// Plans a request that the leader recompute a node's allocated resources from its assignments.
pub(super) fn repair_node(view: &ClusterView, name: &NodeName) -> Result<Proposal, Rejection> {
    find(view, name)?;
    let proposal = Proposal::with_message(format!(
        "asked the leader to recompute the allocated CPUs, memory and ports of {name}"
    ));
    Ok(Proposal { repairs: vec![name.clone()], ..proposal })
}

/// Plans a request that the leader recompute the allocated resources of every node in a pool.
pub(super) fn repair_pool(view: &ClusterView, pool: &DnsLabel) -> Result<Proposal, Rejection> {
    let mut proposal = Proposal::with_message(format!(
        "asked the leader to recompute the allocated CPUs, memory and ports in pool {pool}"
    ));
    for (name, node) in view.nodes() {
        if node.settings.as_ref().is_some_and(|settings| settings.pool.as_ref() == Some(pool)) {
            proposal.repairs.push(name.clone());
        }
    }
    if proposal.repairs.is_empty() {
        return Err(Rejection::NotFound(format!("pool {pool} not found")));
    }
    Ok(proposal)
}

/// Plans `bargee cluster confirm`, which ends the wait after the cluster store has lost data: nodes
/// follow their assignments again, and replicas are placed, first on the nodes that claim them.
pub(super) fn confirm(view: &ClusterView) -> Result<Proposal, Rejection> {
    let (mut proposal, mut names) = (Proposal::default(), Vec::new());
    let claims = claims::claims(view);
    let withdrawn = claims::withdrawn(view, &claims);
    let mut remaining = claims.iter().peekable();
    for (name, node) in view.nodes() {
        let old = settings(view, name);
        let mut new = old.clone();
        if view.is_unconfirmed() {
            let own = std::iter::from_fn(|| remaining.next_if(|claim| claim.node == *name));
            let honored = own.filter(|claim| claim.ignored.is_none());
            new.confirmed_claims = honored.map(|claim| claim.workload.clone()).collect();
            new.withdrawn
                .extend(node.instances.keys().filter(|id| withdrawn.contains(id)).cloned());
        }
        if node.needs_confirm() {
            new.confirmed_change = node.applied_change().cloned();
            names.push(name.to_string());
        }
        if node.needs_confirm() || new != old {
            proposal.set_node(view, name, &new)?;
        }
    }
    if view.is_unconfirmed() {
        proposal.writes.push(Entry::absent(&Key::Unconfirmed));
    }
    // A batch fails if it loses all of its instances. Without it, the leader chooses another.
    let emptied = view.workloads().iter().filter(|(key, workload)| {
        let members = || Rollout::of(view, key).into_iter().flat_map(Rollout::batch_instances);
        members().any(|placed| rollout::is_in_open_batch(view, workload, placed.node_name))
            && members().all(|placed| withdrawn.contains(placed.id))
    });
    let batches = emptied.map(|(key, _)| Entry::absent(&Key::Batch(key.clone())));
    proposal.writes.extend(batches.take(CLUSTER_TRANSACTION_OPERATIONS / 4));
    proposal.response.changes = confirmation::changes(view, &claims);
    proposal.response.claims = claims;
    proposal.response.warnings.extend(claims::missing_nodes_warning(view));
    proposal.response.message = if !names.is_empty() {
        format!("confirmed the cluster store's current contents for {}", format_names(&names))
    } else if view.is_unconfirmed() {
        "confirmed the cluster store's current contents".to_owned()
    } else {
        "no node is waiting for confirmation".to_owned()
    };
    Ok(proposal)
}
