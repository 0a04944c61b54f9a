//! The status of a workload's rollout. Every coordinator derives it from the cluster store.

use super::history::{revisions, stable_generation};
use super::step::{Awaited, Rollout, Step, open_failure};
use super::{NodeProgress, failure_message, instances, progress};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::revision::{Failure, FailureCause, NodeFailure};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey, format_names};
use crate::limits;

/// The status of the rollout of a workload's latest generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RolloutStatus {
    /// The workload's latest generation. An automatic rollback creates a new one.
    pub generation: u64,
    /// The last generation that was rolled out completely, if one is known.
    pub stable_generation: Option<u64>,
    /// How far the rollout has come.
    pub phase: Phase,
    /// Why the rollout is paused, rolled back or unable to advance.
    pub reason: Option<Reason>,
    /// A description of the phase and the reason.
    pub message: String,
    /// The generation whose failure paused the rollout or rolled it back.
    pub failed_generation: Option<u64>,
    /// True if an operator or a failure has stopped the rollout, and a resume would be accepted.
    pub can_resume: bool,
    /// The number of the current batch, or 0 if there is none.
    pub batch: u32,
    /// The numbers of the workload's nodes by their progress.
    pub counts: Counts,
    /// The first few nodes on which `failed_generation`, or else the latest one, has failed.
    pub failures: Vec<NodeFailure>,
    /// The progress of each of the workload's nodes, sorted by name.
    pub nodes: Vec<NodeStatus>,
}

/// One node's progress with a workload's latest generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// The node's name.
    pub node: NodeName,
    /// How far the node has come.
    pub progress: NodeProgress,
    /// Why the generation failed on the node, if it did. The text is the node's, so it is untrusted.
    pub failure: Option<String>,
}

/// The numbers of a workload's nodes by their [`NodeProgress`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// All of the workload's nodes, which is the sum of the other fields.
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
}

/// How far a rollout has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The generation is being released to the nodes.
    Progressing,
    /// No more nodes get the generation, because of a failure or at an operator's request.
    Paused,
    /// The nodes are returning to the stable manifest because of `onFailure: rollback`.
    RollingBack,
    /// The reachable nodes have returned to the stable manifest. Lasts until the next generation.
    RolledBack,
    /// The generation is released to all nodes. A first generation is complete from the start.
    Complete,
}

impl Phase {
    /// Returns the name of the phase in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Progressing => "Progressing",
            Self::Paused => "Paused",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
            Self::Complete => "Complete",
        }
    }
}

/// Why a rollout is paused, rolled back or unable to advance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// An operator paused the rollout.
    PausedByOperator,
    /// See [`FailureCause::NodeFailed`].
    NodeFailed,
    /// See [`FailureCause::DeadlineExceeded`].
    DeadlineExceeded,
    /// See [`FailureCause::NodesUnreachable`].
    NodesUnreachable,
    /// See [`FailureCause::NodesRemoved`].
    NodesRemoved,
    /// The workload has no instance on a node that is up. No deadline applies.
    WaitingForNodes,
    /// The instances that could verify the generation are stopped. No deadline applies.
    WaitingForStart,
}

impl Reason {
    /// Returns the name of the reason in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::PausedByOperator => "PausedByOperator",
            Self::NodeFailed => "NodeFailed",
            Self::DeadlineExceeded => "DeadlineExceeded",
            Self::NodesUnreachable => "NodesUnreachable",
            Self::NodesRemoved => "NodesRemoved",
            Self::WaitingForNodes => "WaitingForNodes",
            Self::WaitingForStart => "WaitingForStart",
        }
    }
}

/// The part of a rollout's status that does not depend on the nodes' reports.
pub(crate) struct Summary<'a> {
    /// The workload generation whose rollout failed, or the latest generation if none failed.
    pub generation: u64,
    pub phase: Phase,
    pub reason: Option<Reason>,
    pub message: String,
    failure: Option<&'a Failure>,
}

/// Returns the phase of a workload's rollout, without visiting its instances.
pub(crate) fn summarize<'a>(view: &'a ClusterView, workload: &'a ParsedWorkload) -> Summary<'a> {
    let (key, controls) = (&workload.manifest.key, &workload.stored.rollout);
    let open = open_failure(view, workload);
    let failure = open.or(controls.rolled_back.as_ref());
    let is_staged = view.staged_rollout(key).is_some();
    let (phase, text) = match (Rollout::of(view, key), failure) {
        (None, None) => (Phase::Complete, "is released to all nodes"),
        (Some(_), None) if controls.paused && is_staged => (Phase::Paused, "is paused"),
        (Some(_), None) => (Phase::Progressing, "is being rolled out"),
        (None, Some(_)) => (Phase::RolledBack, "was rolled back"),
        (Some(it), _) if open.is_none() || it.automatic_rollback().is_some() => {
            (Phase::RollingBack, "is being rolled back")
        }
        (Some(_), _) if is_staged => (Phase::Paused, "is paused"),
        (Some(_), _) => (Phase::Paused, "is not running yet"),
    };
    let generation = failure.map_or(workload.stored.generation, |failure| failure.generation);
    let message = format!("generation {generation} {text}");
    let Some((reason, cause)) = failure.map(describe) else {
        let reason = (phase == Phase::Paused).then_some(Reason::PausedByOperator);
        return Summary { generation, phase, reason, message, failure };
    };
    let message = format!("{message}: {cause}");
    Summary { generation, phase, reason: Some(reason), message, failure }
}

fn describe(failure: &Failure) -> (Reason, String) {
    let nodes: Vec<_> = failure.nodes.iter().map(|one| one.node.to_string()).collect();
    let nodes = format_names(&nodes);
    match failure.cause {
        FailureCause::NodeFailed => (Reason::NodeFailed, format!("the update failed on {nodes}")),
        FailureCause::DeadlineExceeded => (
            Reason::DeadlineExceeded,
            format!("the update did not finish within the progress deadline on {nodes}"),
        ),
        FailureCause::NodesUnreachable => {
            (Reason::NodesUnreachable, format!("{nodes} became unreachable during the update"))
        }
        FailureCause::NodesRemoved => {
            (Reason::NodesRemoved, "all instances of the batch were removed".to_owned())
        }
    }
}

/// Returns the status of the rollout of the workload named `key`, or `None` if the workload does
/// not exist. Visits all of the workload's instances.
pub fn status(view: &ClusterView, key: &WorkloadKey) -> Option<RolloutStatus> {
    let workload = view.workloads().get(key)?;
    let Summary { phase, mut reason, mut message, failure, .. } = summarize(view, workload);
    let rollout = Rollout::of(view, key).filter(|_| phase == Phase::Progressing);
    let wait = match rollout.map(|rollout| rollout.next_step(false)) {
        Some(Step::Wait(Awaited::Node)) => Some((Reason::WaitingForNodes, "a node that is up")),
        Some(Step::Wait(Awaited::Start)) => Some((Reason::WaitingForStart, "a running instance")),
        _ => None,
    };
    let generation = workload.stored.generation;
    if let Some((awaited, text)) = wait {
        (reason, message) = (Some(awaited), format!("generation {generation} waits for {text}"));
    }
    let nodes = instances(view, workload).map(|placed| {
        let progress = progress(view, workload, placed);
        let failure = failure_message(placed).filter(|_| progress == NodeProgress::Failed);
        NodeStatus { node: placed.node_name.clone(), progress, failure: failure.map(Into::into) }
    });
    let nodes: Vec<_> = nodes.collect();
    let failed = nodes.iter().filter(|one| one.progress == NodeProgress::Failed);
    let failed: Vec<_> = failed.map(|one| one.node.to_string()).collect();
    if phase == Phase::Complete && !failed.is_empty() {
        message += &format!(", but has failed on {}", format_names(&failed));
    }
    let reported = nodes.iter().filter_map(|one| {
        Some(NodeFailure { node: one.node.clone(), message: one.failure.clone()? })
    });
    // The stored failure lists only the nodes that had failed when the leader stopped the rollout.
    let stored = failure.map_or(&[][..], |failure| &failure.nodes);
    let later = reported.filter(|new| stored.iter().all(|known| known.node != new.node));
    let failures =
        stored.iter().cloned().chain(later).take(limits::ROLLOUT_FAILURES_LISTED).collect();
    let batch = view.staged_rollout(key).and_then(|rollout| rollout.batch.as_ref());
    let stable_generation = match view.rollout(key) {
        Some(_) => stable_generation(&revisions(view, workload, None)),
        None => Some(generation),
    };
    let counts = count(&nodes);
    // Resuming would complete such a rollout, and `undo` would then restore the failing generation.
    let has_only_failed = stable_generation.is_some()
        && counts.failed > 0
        && counts.failed + counts.unreachable == counts.total;
    let can_resume = view.staged_rollout(key).is_some()
        && match open_failure(view, workload) {
            Some(_) => !has_only_failed,
            None => workload.stored.rollout.paused,
        };
    Some(RolloutStatus {
        generation,
        stable_generation,
        phase,
        reason,
        message,
        failed_generation: failure.map(|failure| failure.generation),
        can_resume,
        batch: batch.map_or(0, |batch| batch.number),
        counts,
        failures,
        nodes,
    })
}

fn count(nodes: &[NodeStatus]) -> Counts {
    let mut counts = Counts { total: nodes.len(), ..Counts::default() };
    for node in nodes {
        *match node.progress {
            NodeProgress::Waiting => &mut counts.waiting,
            NodeProgress::Updating => &mut counts.updating,
            NodeProgress::Updated | NodeProgress::Stopped => &mut counts.updated,
            NodeProgress::Failed => &mut counts.failed,
            NodeProgress::Unreachable | NodeProgress::Skipped(_) => &mut counts.unreachable,
        } += 1;
    }
    counts
}
