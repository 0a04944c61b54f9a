//! The status of a cluster's instances and nodes, derived from a [`ClusterView`]. Every coordinator
//! computes it, so the leader stores none of it.

use std::collections::BTreeSet;
use std::fmt;

use super::dependencies::{Holds, Waits};
use super::scheduler::{self, NotScheduled};
use super::view::{ClusterView, NodeState, NodeView, PlacedInstance};
use super::{rollout, tags};
use crate::domain::cluster::assignment::{AGENT_DISCONNECTED, Assignment, NOT_SCHEDULED};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::membership::Challenge;
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey, format_names};
use crate::domain::report::{AssignmentRejection, InstanceStatus};
use crate::domain::status::State;
use crate::util::text::count_of;

/// One instance of a workload. A summary without a node stands for a workload that has no instance,
/// or for the instances that the leader has yet to assign.
#[derive(Clone, PartialEq, Debug)]
pub struct InstanceSummary<'a> {
    /// The workload's `application/name`.
    pub workload: &'a WorkloadKey,
    /// The workload's desired state, or `None` if the instance is unassigned.
    pub record: Option<&'a ParsedWorkload>,
    /// The instance's node.
    pub node: Option<&'a NodeName>,
    /// The instance's ID.
    pub id: Option<&'a InstanceId>,
    /// The node's last report, which may be about an older generation.
    pub status: Option<&'a InstanceStatus>,
    /// The older generation on which a staged rollout keeps the instance for now, or `None` if the
    /// instance should have the latest one.
    pub kept_generation: Option<u64>,
    /// The coordinator's explanation of the instance's state, or `None` if the node's report needs
    /// none.
    pub reason: Option<InstanceReason>,
}

/// A fact about an instance that its node does not know or cannot report.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InstanceReason {
    /// The workload fits on no node.
    NotScheduled(NotScheduled),
    /// The workload fits on a node, and the leader has not assigned it yet.
    WaitingForLeader,
    /// The workload has `stopAfterDisconnect`, and its old instance on this node may still run.
    WaitingForOldInstance(NodeName),
    /// The node has not reported the instance yet.
    WaitingForNode,
    /// The node has never connected.
    NodeNeverConnected,
    /// The node was removed, and has not joined again.
    NodeRemoved,
    /// The node is down.
    AgentDisconnected,
    /// The node has the instance, but the cluster has no assignment or no workload for it.
    Unassigned,
    /// The node ignores its assignments, or gets no new manifest, because the store has lost data.
    NeedsConfirm,
    /// The removal waits for these dependents.
    RemovalWaiting(BTreeSet<WorkloadKey>),
    /// The stop waits for these dependents.
    StopWaiting(BTreeSet<WorkloadKey>),
    /// The update waits for these dependents, or for the update of these dependencies.
    UpdateWaiting(BTreeSet<WorkloadKey>),
    /// The instance is being removed.
    Removing,
    /// The node rejected the latest assignment.
    Rejected(AssignmentRejection),
}

impl fmt::Display for InstanceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotScheduled(reason) => reason.fmt(f),
            Self::WaitingForLeader => f.write_str("waiting to be assigned to a node"),
            Self::WaitingForOldInstance(node) => {
                write!(f, "waiting for the old instance on {node} to stop")
            }
            Self::WaitingForNode => f.write_str("waiting for the node to report"),
            Self::NodeNeverConnected => f.write_str("the node has never connected"),
            Self::NodeRemoved => f.write_str("the node was removed"),
            Self::AgentDisconnected => f.write_str("the node is down"),
            Self::Unassigned => f.write_str(
                "the node has this workload without an assignment; deploy it again, restore the \
                 node's labels with `bargee node label`, or remove it with `bargee rm --cluster \
                 --node NODE`",
            ),
            Self::NeedsConfirm => f.write_str(
                "the node is waiting for `bargee cluster confirm`, because the cluster store may \
                 have lost data",
            ),
            Self::RemovalWaiting(keys) => write!(f, "will be removed after {}", names(keys)),
            Self::StopWaiting(keys) => write!(f, "will be stopped after {}", names(keys)),
            Self::UpdateWaiting(keys) => write!(f, "the update is waiting for {}", names(keys)),
            // The status `Terminating` needs no explanation.
            Self::Removing => Ok(()),
            Self::Rejected(AssignmentRejection { generation, message }) => {
                write!(f, "the node rejected generation {generation}: {message}")
            }
        }
    }
}

fn names(items: impl IntoIterator<Item = impl ToString>) -> String {
    format_names(&items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>())
}

impl InstanceSummary<'_> {
    /// Returns the state and substate to show instead of those that the node reported, or `None` to
    /// show the reported ones. Never `None` if the node has not reported the instance.
    pub fn state_override(&self) -> Option<(&'static str, &'static str)> {
        use InstanceReason as Reason;
        let is_stopping =
            |status: &InstanceStatus| State::parse(&status.state).is_some_and(State::is_stopping);
        let state = match &self.reason {
            Some(Reason::NotScheduled(_)) => return Some((NOT_SCHEDULED, "")),
            Some(Reason::AgentDisconnected) => return Some((AGENT_DISCONNECTED, "")),
            Some(Reason::Unassigned) => return Some(("Unassigned", "")),
            Some(Reason::RemovalWaiting(_) | Reason::StopWaiting(_)) => {
                State::StoppingWaitingToStop
            }
            Some(Reason::Removing) if !self.status.is_some_and(is_stopping) => {
                State::StoppingRequestedAtRuntime
            }
            _ if self.status.is_some() => return None,
            Some(Reason::Rejected(_)) => State::PendingStartingFailed,
            _ => State::PendingInitial,
        };
        Some(state.parts())
    }

    /// Returns the state for display, such as `Running(Ok)` or `AgentDisconnected`.
    pub fn state(&self) -> String {
        match self.state_override() {
            Some((state, "")) => state.to_owned(),
            Some((state, substate)) => format!("{state}({substate})"),
            None => self.status.map(|status| status.state.clone()).unwrap_or_default(),
        }
    }
}

/// Returns all instances and all workloads without one, sorted by workload and then by node.
pub fn instances(view: &ClusterView) -> Vec<InstanceSummary<'_>> {
    summarize(view, &Holds::of(view, view.workloads().keys()), |_| true)
}

/// Returns the items of [`instances`] for the workload named `key`.
pub fn instances_of<'a>(view: &'a ClusterView, key: &WorkloadKey) -> Vec<InstanceSummary<'a>> {
    summarize(view, &holds_for(view, key), |other| other == key)
}

/// Like [`instances_of`], but leaves out the unassigned instances, and so does not have to visit
/// the instances of other workloads.
pub fn assigned_instances_of<'a>(
    view: &'a ClusterView,
    record: &'a ParsedWorkload,
) -> Vec<InstanceSummary<'a>> {
    let (key, holds) = (&record.manifest.key, holds_for(view, &record.manifest.key));
    let placed = view.instances_of(key);
    let placed = placed.filter_map(|it| summarize_one(view, &holds, it.node_name, it.id));
    summarize_unplaced(view, &holds, record).into_iter().chain(placed).collect()
}

fn holds_for(view: &ClusterView, key: &WorkloadKey) -> Holds {
    let workload = view.workloads().get(key).into_iter();
    let dependencies = workload.flat_map(|workload| workload.manifest.spec.depends_on.keys());
    Holds::of(view, dependencies.chain([key]))
}

/// Returns the item of [`instances`] for one instance, or `None` if the instance is gone.
pub fn instance<'a>(
    view: &'a ClusterView,
    node: &NodeName,
    id: &InstanceId,
) -> Option<InstanceSummary<'a>> {
    let key = view.nodes().get(node)?.instances.get(id).map(|instance| instance.workload());
    summarize_one(view, &Holds::of(view, key), node, id)
}

fn summarize<'a>(
    view: &'a ClusterView,
    holds: &Holds,
    is_wanted: impl Fn(&WorkloadKey) -> bool,
) -> Vec<InstanceSummary<'a>> {
    let mut items = Vec::new();
    for (name, node) in view.nodes() {
        let placed = node.instances.iter().map(|(id, instance)| (id, instance.workload()));
        let mut unassigned: Vec<_> =
            node.unassigned().map(|(id, report)| (id, &report.workload)).collect();
        if !unassigned.is_empty() {
            // The node adopts an unassigned instance under the assignment that has its name, so
            // list only the assignment.
            let assigned = node.instances.values().filter_map(|instance| instance.assignment());
            let assigned: BTreeSet<_> = assigned.map(|assigned| &assigned.workload).collect();
            unassigned.retain(|(_, workload)| !assigned.contains(workload));
        }
        let ids = placed.chain(unassigned).filter(|(_, workload)| is_wanted(workload));
        items.extend(ids.filter_map(|(id, _)| summarize_one(view, holds, name, id)));
    }
    let workloads = view.workloads().values().filter(|record| is_wanted(&record.manifest.key));
    items.extend(workloads.filter_map(|record| summarize_unplaced(view, holds, record)));
    items.sort_by_key(|item| (item.workload, item.node));
    items
}

fn summarize_unplaced<'a>(
    view: &ClusterView,
    holds: &Holds,
    record: &'a ParsedWorkload,
) -> Option<InstanceSummary<'a>> {
    Some(InstanceSummary {
        workload: &record.manifest.key,
        record: Some(record),
        node: None,
        id: None,
        status: None,
        kept_generation: None,
        reason: Some(unplaced_reason(view, holds, record)?),
    })
}

/// Returns why a workload needs a summary without a node, or `None` if its instances describe it
/// fully. Instances that the placement excludes do not count, because the leader will remove them.
fn unplaced_reason(
    view: &ClusterView,
    holds: &Holds,
    record: &ParsedWorkload,
) -> Option<InstanceReason> {
    let mut placed = view.instances_of(&record.manifest.key);
    if record.stored.deletion.is_some() {
        return placed.next().is_none().then_some(InstanceReason::Removing);
    }
    let staying = placed.filter(|placed| {
        placed.assignment().is_some() && !scheduler::excludes(record, placed.node_name, placed.node)
    });
    let hosts: BTreeSet<_> = staying.map(|placed| placed.node_name).collect();
    let count = record.stored.replicas().map(|replicas| replicas.count as usize);
    if count.is_some_and(|count| hosts.len() >= count) {
        return None;
    }
    let is_updating = |node: &NodeName| !holds.held_dependencies(record, node).is_empty();
    let next = view.for_new_instance(record).unwrap_or(record);
    match scheduler::explain(view, next, &hosts, is_updating) {
        None => Some(waiting_reason(view, record)),
        Some(cause) => {
            (hosts.is_empty() || count.is_some()).then_some(InstanceReason::NotScheduled(cause))
        }
    }
}

/// Returns why an instance that fits on a node has not been assigned.
fn waiting_reason(view: &ClusterView, record: &ParsedWorkload) -> InstanceReason {
    let has_slots = record.stored.policy.stop_after_disconnect.is_some()
        && (record.stored.replicas().is_some() || !scheduler::has_selector(record));
    let old = view.instances_of(&record.manifest.key).find(|old| old.assignment().is_none());
    match old.filter(|_| has_slots) {
        Some(old) => InstanceReason::WaitingForOldInstance(old.node_name.clone()),
        None => InstanceReason::WaitingForLeader,
    }
}

fn summarize_one<'a>(
    view: &'a ClusterView,
    holds: &Holds,
    name: &NodeName,
    id: &InstanceId,
) -> Option<InstanceSummary<'a>> {
    let (node_name, node) = view.nodes().get_key_value(name)?;
    let report = node.instance_reports.get_key_value(id);
    let status = report.and_then(|(_, report)| report.status.as_ref());
    let (id, workload, record, reason) = match node.instances.get_key_value(id) {
        Some((id, instance)) => {
            let record = view.workloads().get(instance.workload());
            let reason =
                reason(view, holds, record, PlacedInstance { node_name, node, id, instance });
            (id, instance.workload(), record, reason)
        }
        None => {
            let (id, report) = report.filter(|_| status.is_some())?;
            (id, &report.workload, None, Some(InstanceReason::Unassigned))
        }
    };
    let kept_generation = record.zip(node.instances.get(id)).and_then(|(record, instance)| {
        rollout::kept_generation(view, record, PlacedInstance { node_name, node, id, instance })
    });
    let (node, id) = (Some(node_name), Some(id));
    Some(InstanceSummary { workload, record, node, id, status, kept_generation, reason })
}

fn reason(
    view: &ClusterView,
    holds: &Holds,
    record: Option<&ParsedWorkload>,
    placed: PlacedInstance,
) -> Option<InstanceReason> {
    let (node, report) = (placed.node, placed.node.instance_reports.get(placed.id));
    if placed.assignment().is_some() && record.is_none() {
        return Some(InstanceReason::Unassigned);
    }
    if node.is_disconnected() {
        return Some(InstanceReason::AgentDisconnected);
    }
    let is_outdated = |(record, assigned): (&ParsedWorkload, &Assignment)| {
        record.stored.deletion.is_none() && !assigned.matches(&record.stored)
    };
    if node.needs_confirm()
        || record.zip(placed.assignment()).is_some_and(is_outdated) && view.is_restored()
    {
        return Some(InstanceReason::NeedsConfirm);
    }
    let Some(assignment) = placed.assignment() else { return Some(InstanceReason::Removing) };
    if !node.is_up() {
        return Some(match view.is_removed(placed.node_name) {
            true => InstanceReason::NodeRemoved,
            false => InstanceReason::NodeNeverConnected,
        });
    }
    let waiting = holds.get(&assignment.workload).and_then(|hold| {
        let on_node = |waits: &Waits| waits.get(placed.node_name).cloned();
        (on_node(&hold.removal).map(InstanceReason::RemovalWaiting))
            .or_else(|| on_node(&hold.stop).map(InstanceReason::StopWaiting))
            .or_else(|| on_node(&hold.update).map(InstanceReason::UpdateWaiting))
    });
    let is_latest = |rejection: &AssignmentRejection| {
        record.is_some_and(|record| {
            let kept = rollout::kept_generation(view, record, placed);
            kept.unwrap_or(record.stored.generation) == rejection.generation
        })
    };
    let rejection = report.and_then(|report| report.rejection.clone()).filter(is_latest);
    let is_unreported = report.is_none_or(|report| report.status.is_none());
    (waiting.or(rejection.map(InstanceReason::Rejected)))
        .or(is_unreported.then_some(InstanceReason::WaitingForNode))
}

/// A node with its state and the numbers of its instances.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct NodeSummary<'a> {
    /// The node's name.
    pub name: &'a NodeName,
    /// The node's settings and reports.
    pub node: &'a NodeView,
    /// The node's health.
    pub state: NodeState,
    /// The number of instances that the node should have.
    pub assignments: usize,
    /// The number of removals that the node has not reported yet.
    pub tombstones: usize,
    /// The number of instances that the node has without an assignment.
    pub unassigned: usize,
}

/// Returns the summaries of all nodes, sorted by name.
pub fn nodes(view: &ClusterView) -> Vec<NodeSummary<'_>> {
    view.nodes().keys().filter_map(|name| node(view, name)).collect()
}

/// Returns the summary of one node, or `None` if the store holds nothing about it.
pub fn node<'a>(view: &'a ClusterView, name: &NodeName) -> Option<NodeSummary<'a>> {
    let (name, node) = view.nodes().get_key_value(name)?;
    let assignments = node.instances.values().filter_map(|one| one.assignment()).count();
    let (tombstones, unassigned) = (node.instances.len() - assignments, node.unassigned().count());
    Some(NodeSummary { name, node, state: node.state(), assignments, tombstones, unassigned })
}

/// Describes the condition `DuplicateNode` if two running machines have the identity of a node.
pub fn duplicate(view: &ClusterView, name: &NodeName) -> Option<String> {
    let challenge =
        view.get::<Challenge>(&Key::Challenge(name.clone())).filter(|it| it.answered)?;
    Some(format!(
        "two machines have this node's identity: {} is connected, and {} is refused; run `bargee \
         cluster leave` on the copy, and join it with a new token",
        challenge.holder_address, challenge.newcomer_address
    ))
}

/// A problem of the whole cluster that needs an operator's attention.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClusterCondition {
    /// The store has rejected a write with this error, and has accepted none since.
    WritesRejected(String),
    /// More than half of at least three nodes are down. Nodes that never connected do not count.
    MostNodesDown {
        /// The number of nodes that are down.
        down: usize,
        /// The number of nodes that are up or down.
        total: usize,
    },
    /// The store was wiped or restored, so no replicas are placed until `bargee cluster confirm`.
    Unconfirmed,
    /// These nodes report applied changes that the store lacks. A node can make that up.
    NodesNeedConfirm(Vec<NodeName>),
    /// The stored values of these objects cannot be decoded.
    UnreadableObjects(Vec<ObjectKey>),
    /// This many journal entries cannot be replayed. Includes the error of the first.
    JournalReplayFailed(usize, String),
    /// The leader cannot look up the tags of these workloads. Includes the error of the first.
    PollingPaused(Vec<WorkloadKey>, String),
    /// The tags of these workloads have moved to older images, which are not rolled out.
    OlderImageRefused(Vec<WorkloadKey>),
}

impl ClusterCondition {
    /// Returns the type of the condition in the API.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::WritesRejected(_) => "WritesRejected",
            Self::MostNodesDown { .. } => "MostNodesDown",
            Self::Unconfirmed => "Unconfirmed",
            Self::NodesNeedConfirm(_) => "NodesNeedConfirm",
            Self::UnreadableObjects(_) => "UnreadableObjects",
            Self::JournalReplayFailed(..) => "JournalReplayFailed",
            Self::PollingPaused(..) => "PollingPaused",
            Self::OlderImageRefused(_) => "OlderImageRefused",
        }
    }
}

impl fmt::Display for ClusterCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WritesRejected(cause) => {
                write!(f, "changes fail and nodes cannot reconnect until a write succeeds: {cause}")
            }
            Self::MostNodesDown { down, total } => write!(
                f,
                "{down} of {total} nodes are down; check their connection to the coordinators"
            ),
            Self::Unconfirmed => f.write_str(
                "the cluster store was wiped or restored, so replicas wait, and after a restore \
                 all deploys; once the nodes are back, check `bargee cluster confirm --dry-run`, \
                 then run it without that option",
            ),
            Self::NodesNeedConfirm(nodes) => write!(
                f,
                "these nodes report changes that the cluster store lacks, and ignore their \
                 assignments: {}; if the store was wiped or restored, check the desired state, \
                 then run `bargee cluster confirm`",
                names(nodes)
            ),
            Self::UnreadableObjects(keys) => write!(
                f,
                "failed to decode {} in the cluster store; upgrade this coordinator, or deploy \
                 the manifests again",
                names(keys)
            ),
            Self::JournalReplayFailed(count, cause) => write!(
                f,
                "failed to replay {}: {cause}; see `bargee journal ls --cluster`, then upgrade the \
                 coordinators, or run `bargee journal drop --cluster`",
                count_of(*count, "journal entry", "journal entries")
            ),
            Self::PollingPaused(keys, cause) => write!(
                f,
                "polling is paused for {} until the leader can use the registry again: {cause}",
                names(keys)
            ),
            Self::OlderImageRefused(keys) => write!(
                f,
                "not updating {}, because the tag has moved to an older image; deploy again to \
                 accept it",
                names(keys)
            ),
        }
    }
}

/// Returns the cluster's active conditions.
pub fn conditions(view: &ClusterView) -> Vec<ClusterCondition> {
    let unconfirmed = view.nodes().iter().filter(|(_, node)| node.needs_confirm());
    let unconfirmed: Vec<NodeName> = unconfirmed.map(|(name, _)| name.clone()).collect();
    let unreadable = unreadable_objects(view);
    let errors: Vec<_> =
        super::journal::entries(view).into_iter().filter_map(|entry| entry.error).collect();
    let conditions = [
        view.most_nodes_down().map(|(down, total)| ClusterCondition::MostNodesDown { down, total }),
        view.is_unconfirmed().then_some(ClusterCondition::Unconfirmed),
        (!unconfirmed.is_empty()).then_some(ClusterCondition::NodesNeedConfirm(unconfirmed)),
        (!unreadable.is_empty()).then_some(ClusterCondition::UnreadableObjects(unreadable)),
        errors.first().map(|it| ClusterCondition::JournalReplayFailed(errors.len(), it.clone())),
    ];
    conditions.into_iter().flatten().chain(tags::conditions(view.workloads().values())).collect()
}

fn unreadable_objects(view: &ClusterView) -> Vec<ObjectKey> {
    // While an apply is staged, an object that it deletes is still stored but missing from `view`,
    // and would look unreadable.
    if view.apply_head().is_some_and(|head| head.staged) {
        return Vec::new();
    }
    let stored = ["nodes/", "registries/", "secrets/", "workloads/"]
        .into_iter()
        .flat_map(|at| view.entries(at));
    let unreadable = stored.filter_map(|(key, _)| {
        let Key::Object(object) = Key::parse(key)? else { return None };
        let is_decoded = match &object {
            ObjectKey::Workload(key) => view.workloads().contains_key(key),
            ObjectKey::Registry(name) => view.registries().contains_key(name),
            ObjectKey::Secret(key) => view.secrets().contains_key(key),
            ObjectKey::SecretValue(key, version) => {
                view.secret_values().contains_key(&(key.clone(), version.clone()))
            }
            ObjectKey::Node(name) => view.nodes().get(name).is_some_and(|n| n.settings.is_some()),
        };
        (!is_decoded).then_some(object)
    });
    unreadable.collect()
}
