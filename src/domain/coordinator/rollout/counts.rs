//! The nodes that a workload's placement asks for, how far each has come with the latest
//! generation, and why some cannot get it.

use std::collections::{BTreeMap, BTreeSet};

use super::{NodeProgress, Skip, blocker, failure_message, instances, members, progress};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::scheduler::{self, Mismatch, NodeLoad, NotScheduled};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::{NodeName, format_names};

/// One node's progress with a workload's latest generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// The node's name.
    pub node: NodeName,
    /// How far the node has come. A node without an instance is waiting.
    pub progress: NodeProgress,
    /// Why the generation failed on the node, if it did. The node's text is untrusted.
    pub failure: Option<String>,
    /// Why the node cannot get the generation now, if it cannot.
    pub missing: Option<Missing>,
}

/// Why a node cannot get a generation now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Missing {
    /// The kind of obstacle.
    pub reason: MissingReason,
    /// The words that follow the node's name in a message, such as `lacks memory`.
    pub text: String,
}

/// The kinds of obstacles between a node and a generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MissingReason {
    /// The node is down, or has never connected.
    Down,
    /// The node gets or follows no assignments until `bargee cluster confirm`.
    NeedsConfirm,
    /// The node waits for `bargee node approve`.
    PendingApproval,
    /// The node is cordoned, and needs a new instance of the workload or of another member.
    Cordoned,
    /// The node lacks the resources, architecture or engine for such an instance.
    DoesNotFit,
    /// See [`Skip::Pinned`].
    Pinned,
    /// See [`Skip::NodeUnhealthy`].
    Unhealthy,
    /// See [`Skip::AlreadyFailing`].
    AlreadyFailing,
    /// See [`Skip::Kept`].
    Kept,
    /// The manifest refers to a secret that the cluster does not have.
    MissingSecret,
    /// See [`Skip::MissingNodeValue`].
    MissingNodeValue,
}

impl MissingReason {
    fn because(self, text: impl Into<String>) -> Missing {
        Missing { reason: self, text: text.into() }
    }
}

/// The numbers of the nodes that a placement asks for, by their progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// All matching nodes, or the number of replicas. This is the sum of the other fields.
    pub total: usize,
    /// The nodes that have verified the generation, or have it in a stopped instance.
    pub updated: usize,
    /// The nodes that have yet to verify the generation.
    pub updating: usize,
    /// The nodes on which the generation has failed.
    pub failed: usize,
    /// The reachable nodes to which the generation has not been released.
    pub waiting: usize,
    /// The nodes that are down or ignore their assignments.
    pub unreachable: usize,
    /// The reachable nodes that the rollout leaves out.
    pub skipped: usize,
    /// The nodes that cannot take an instance, and the replicas that fit on no node.
    pub unscheduled: usize,
}

/// The field of [`Counts`] that a node counts in, ordered by its need for attention.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Failed,
    Unscheduled,
    Skipped,
    Unreachable,
    Updating,
    Waiting,
    Updated,
}

impl NodeStatus {
    fn group(&self) -> Group {
        use MissingReason::*;
        match (self.missing.as_ref().map(|missing| missing.reason), self.progress) {
            (Some(Down | NeedsConfirm | PendingApproval), _) => Group::Unreachable,
            (Some(Cordoned | DoesNotFit), NodeProgress::Waiting) => Group::Unscheduled,
            (Some(_), _) => Group::Skipped,
            (None, NodeProgress::Failed) => Group::Failed,
            (None, NodeProgress::Updating) => Group::Updating,
            (None, NodeProgress::Updated | NodeProgress::Stopped) => Group::Updated,
            (None, _) => Group::Waiting,
        }
    }
}

impl Counts {
    /// Counts `nodes`, and the replicas without a node that are `waiting` or `unscheduled`.
    pub(super) fn new(nodes: &[NodeStatus], waiting: usize, unscheduled: usize) -> Self {
        let total = nodes.len() + waiting + unscheduled;
        let mut counts = Self { total, waiting, unscheduled, ..Self::default() };
        for node in nodes {
            *match node.group() {
                Group::Failed => &mut counts.failed,
                Group::Unscheduled => &mut counts.unscheduled,
                Group::Skipped => &mut counts.skipped,
                Group::Unreachable => &mut counts.unreachable,
                Group::Updating => &mut counts.updating,
                Group::Waiting => &mut counts.waiting,
                Group::Updated => &mut counts.updated,
            } += 1;
        }
        counts
    }

    /// Returns the number of nodes that cannot get the generation now.
    pub fn left_out(&self) -> usize {
        self.unreachable + self.skipped + self.unscheduled
    }
}

/// Returns the nodes that cannot get the generation, with those that are merely down last.
pub fn missing(nodes: &[NodeStatus]) -> Vec<(&NodeName, &Missing)> {
    let mut nodes: Vec<_> = nodes.iter().collect();
    nodes.sort_by_key(|one| one.group());
    nodes.into_iter().filter_map(|one| Some((&one.node, one.missing.as_ref()?))).collect()
}

/// Merges the nodes of several workloads. Each node has the status that needs the most attention.
pub(super) fn merge<'a>(all: impl Iterator<Item = &'a NodeStatus>) -> Vec<NodeStatus> {
    let mut nodes = BTreeMap::new();
    for one in all {
        let known: &mut &NodeStatus = nodes.entry(&one.node).or_insert(one);
        if one.group() < known.group() {
            *known = one;
        }
    }
    nodes.into_values().cloned().collect()
}

/// Returns the nodes that a workload's placement asks for, sorted by name, with their counts, and
/// why replicas are missing or the workload has no node at all.
pub(super) fn survey(
    view: &ClusterView,
    workload: &ParsedWorkload,
) -> (Vec<NodeStatus>, Counts, Option<NotScheduled>) {
    let unbound = workload.manifest.spec.secret_refs().filter(|it| it.version.is_none());
    let unbound: BTreeSet<_> = unbound.map(|secret| secret.name.to_string()).collect();
    let secrets = format_names(&Vec::from_iter(unbound));
    let mut hosts = BTreeSet::new();
    let nodes = instances(view, workload).map(|placed| {
        hosts.insert(placed.node_name);
        let progress = progress(view, workload, placed);
        let failure = failure_message(placed).filter(|_| progress == NodeProgress::Failed);
        let missing = match progress {
            NodeProgress::Unreachable => Some(unreachable(placed.node)),
            NodeProgress::Skipped(skip) => Some(skipped(workload, placed.node, skip)),
            NodeProgress::Waiting | NodeProgress::Updating if !secrets.is_empty() => {
                Some(MissingReason::MissingSecret.because(format!("lacks the secret {secrets}")))
            }
            _ => None,
        };
        let node = placed.node_name.clone();
        NodeStatus { node, progress, failure: failure.map(Into::into), missing }
    });
    let mut nodes: Vec<_> = nodes.collect();
    let stored = &workload.stored;
    if stored.deletion.is_some() || stored.one_off.is_some() {
        let counts = Counts::new(&nodes, 0, 0);
        return (nodes, counts, None);
    }
    let next = view.for_new_instance(workload).unwrap_or(workload);
    if stored.replicas().is_none() && (hosts.is_empty() || scheduler::has_selector(workload)) {
        let others = view.nodes().iter().filter(|(name, _)| !hosts.contains(name));
        let others = others.filter(|(name, node)| scheduler::selects(workload, name, node));
        nodes.extend(others.map(|(name, node)| NodeStatus {
            node: name.clone(),
            progress: NodeProgress::Waiting,
            failure: None,
            missing: obstacle(view, next, name, node),
        }));
        nodes.sort_by(|a, b| a.node.cmp(&b.node));
    }
    let replicas =
        stored.replicas().map_or(0, |it| (it.count as usize).saturating_sub(hosts.len()));
    let is_short = replicas > 0 || nodes.is_empty();
    let cause = is_short.then(|| scheduler::explain(view, next, &hosts, |_| false)).flatten();
    let counts = match cause {
        Some(_) => Counts::new(&nodes, 0, replicas),
        None => Counts::new(&nodes, replicas, 0),
    };
    (nodes, counts, cause)
}

/// Returns why a matching node gets no instance, or `None` if the leader is about to assign one.
fn obstacle(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
    node: &NodeView,
) -> Option<Missing> {
    if scheduler::awaits_confirm(view, workload) {
        return Some(needs_confirm());
    }
    let load = NodeLoad::new(name, node, members::competitors(view, workload, node));
    let Err(mismatch) = load.check(workload) else {
        let skip =
            blocker(view, workload, name).filter(|_| members::is_added_to(workload, name, node));
        return skip.map(|skip| skipped(workload, node, skip));
    };
    let reason = match mismatch {
        // The node joins the placement with the latest generation.
        Mismatch::Selector | Mismatch::DependencyUpdate | Mismatch::HasReplica => return None,
        // The node has connected, and its report is on the way.
        Mismatch::Down if node.is_connected() => return None,
        Mismatch::Down => return Some(unreachable(node)),
        Mismatch::NodeEnv => return Some(skipped(workload, node, Skip::MissingNodeValue)),
        Mismatch::PendingApproval => MissingReason::PendingApproval,
        Mismatch::Cordoned => MissingReason::Cordoned,
        Mismatch::Pinned => MissingReason::Pinned,
        Mismatch::Architecture
        | Mismatch::Engine
        | Mismatch::HostPort
        | Mismatch::Memory
        | Mismatch::Cpus
        | Mismatch::Gpus
        | Mismatch::Storage => MissingReason::DoesNotFit,
    };
    Some(reason.because(mismatch.predicate(1)))
}

fn needs_confirm() -> Missing {
    MissingReason::NeedsConfirm.because("is waiting for `bargee cluster confirm`")
}

fn unreachable(node: &NodeView) -> Missing {
    if node.is_connected() {
        needs_confirm()
    } else if node.has_connected() {
        MissingReason::Down.because("is down")
    } else {
        MissingReason::Down.because("has never connected")
    }
}

fn skipped(workload: &ParsedWorkload, node: &NodeView, skip: Skip) -> Missing {
    match skip {
        Skip::Pinned => MissingReason::Pinned.because("is pinned"),
        Skip::Kept => MissingReason::Kept.because("keeps the update (update.onFailure: keep)"),
        Skip::NodeUnhealthy => MissingReason::Unhealthy.because("cannot start containers"),
        Skip::AlreadyFailing => MissingReason::AlreadyFailing.because("was already failing"),
        Skip::NoRoom(mismatch) => {
            let reason = match mismatch {
                Mismatch::Cordoned => MissingReason::Cordoned,
                _ => MissingReason::DoesNotFit,
            };
            reason.because(format!("{} (the release adds a workload)", mismatch.predicate(1)))
        }
        Skip::MissingNodeValue => {
            let keys: Vec<_> = node.missing_env(&workload.manifest).into_iter().cloned().collect();
            MissingReason::MissingNodeValue.because(match keys.is_empty() {
                true => "lacks a value for another workload of the release".to_owned(),
                false => format!("lacks a value for {}", format_names(&keys)),
            })
        }
    }
}
