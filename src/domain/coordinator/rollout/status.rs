//! The status of a workload's rollout. Every coordinator derives it from the cluster store.

use std::collections::BTreeSet;

use super::counts::{self, Counts, NodeStatus};
use super::history::{revisions, stable_generation};
use super::step::{Awaited, Rollout, Step, open_failure};
use super::{NodeProgress, awaits_removal, instance_on, instances, progress};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::revision::{Failure, FailureCause, NodeFailure};
use crate::domain::coordinator::scheduler::NotScheduled;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey, format_names};
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::count_of;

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
    /// How long a batch may take, or 0 if the rollout has ended.
    pub deadline: Millis,
    /// The numbers of the nodes that the placement asks for, by their progress.
    pub counts: Counts,
    /// The first few nodes on which `failed_generation`, or else the latest one, has failed.
    pub failures: Vec<NodeFailure>,
    /// The progress of each node that has an instance or should get one, sorted by name.
    pub nodes: Vec<NodeStatus>,
    /// Why replicas have no node, or why the placement matches none.
    pub unplaced: Option<NotScheduled>,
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
    /// No batch remains. A first generation is complete from the start.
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
    /// `rollout.canary` matches no node that can be updated. No deadline applies.
    WaitingForCanary,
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
            Self::WaitingForCanary => "WaitingForCanary",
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
        (None, None) => (Phase::Complete, "is released"),
        (Some(_), None) if controls.paused && is_staged => (Phase::Paused, "is paused"),
        (Some(_), None) => (Phase::Progressing, "is being rolled out"),
        (None, Some(_)) => (Phase::RolledBack, "was rolled back"),
        (Some(it), _) if open.is_none() || it.automatic_rollback().is_some() => {
            (Phase::RollingBack, "is being rolled back")
        }
        (Some(_), _) if is_staged => (Phase::Paused, "is paused"),
        (Some(_), _) => (Phase::Paused, "is not running yet"),
    };
    // The members of a release share an open failure, which has the generation of only one of them.
    let rolled_back = failure.filter(|_| open.is_none());
    let generation = rolled_back.map_or(workload.stored.generation, |failure| failure.generation);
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
/// not exist. Visits all nodes.
pub fn status(view: &ClusterView, key: &WorkloadKey) -> Option<RolloutStatus> {
    let workload = view.workloads().get(key)?;
    let Summary { generation: shown, phase, mut reason, mut message, failure } =
        summarize(view, workload);
    let (generation, rollout) = (workload.stored.generation, Rollout::of(view, key));
    let (nodes, counts, unplaced) = counts::survey(view, workload);
    // Deciding the next step visits every member of the release, so avoid it during a batch.
    let may_wait = phase == Phase::Progressing && counts.updating == 0;
    if let Some((awaited, text)) = rollout.filter(|_| may_wait).and_then(wait) {
        (reason, message) = (Some(awaited), format!("generation {generation} waits for {text}"));
    }
    if phase == Phase::Complete {
        message += &describe_reach(&nodes, counts);
    }
    let dropped = view.instances_of(key).filter(|it| awaits_removal(view, workload, *it)).count();
    if dropped > 0 {
        message += &format!("; {} to remove", count_of(dropped, "instance", "instances"));
    }
    if let Some(cause) = &unplaced {
        message += &match workload.stored.replicas().map(|replicas| replicas.count) {
            Some(count @ 2..) => format!("; not all {count} replicas are scheduled: {cause}"),
            _ => format!("; the workload is not scheduled: {cause}"),
        };
    }
    let reported = nodes.iter().filter_map(|one| {
        let message = attribute(view, workload, &one.node, one.failure.as_ref()?);
        Some(NodeFailure { node: one.node.clone(), message })
    });
    // The stored failure lists only the nodes that had failed when the leader stopped the rollout.
    let stored = failure.into_iter().flat_map(|failure| failure.nodes.iter().cloned());
    let staged = view.staged_rollout(key);
    let can_resume = staged.is_some()
        && match open_failure(view, workload) {
            Some(_) => rollout.is_some_and(|it| !it.members().any(|it| has_only_failed(view, it))),
            None => workload.stored.rollout.paused,
        };
    Some(RolloutStatus {
        generation,
        stable_generation: match rollout {
            Some(_) => stable_generation(&revisions(view, workload, None)),
            None => Some(generation),
        },
        phase,
        reason,
        message,
        failed_generation: failure.map(|_| shown),
        can_resume,
        batch: staged.and_then(|it| it.batch.as_ref()).map_or(0, |batch| batch.number),
        deadline: rollout.map(Rollout::deadline).unwrap_or_default(),
        counts,
        failures: first_per_node(stored.chain(reported)),
        nodes,
        unplaced,
    })
}

/// Sums the rollouts of several workloads by node, or returns `None` if there are none. The phase
/// and the reason are those that need the most attention, and the generations are unset.
pub fn sum(members: &[(&WorkloadKey, &RolloutStatus)]) -> Option<RolloutStatus> {
    use Phase::*;
    let (key, worst) = members.iter().min_by_key(|(_, status)| {
        let order = [Paused, RollingBack, Progressing, RolledBack, Complete];
        let rank = order.iter().position(|phase| *phase == status.phase);
        (rank, status.counts.failed == 0, status.unplaced.is_none())
    })?;
    let all = || members.iter().map(|(_, status)| *status);
    let nodes = counts::merge(all().flat_map(|status| &status.nodes));
    let without_node = |is_unplaced| {
        let short = all().filter(|status| status.unplaced.is_some() == is_unplaced);
        short.map(|status| status.counts.total - status.nodes.len()).sum()
    };
    let counts = Counts::new(&nodes, without_node(false), without_node(true));
    Some(RolloutStatus {
        generation: 0,
        stable_generation: None,
        phase: worst.phase,
        reason: worst.reason,
        message: match (worst.phase, &worst.unplaced) {
            (Complete, None) => format!("released{}", describe_reach(&nodes, counts)),
            _ => format!("{key}: {}", worst.message),
        },
        failed_generation: None,
        can_resume: worst.can_resume,
        batch: worst.batch,
        deadline: worst.deadline,
        counts,
        failures: first_per_node(all().flat_map(|status| status.failures.iter().cloned())),
        nodes,
        unplaced: all().find_map(|status| status.unplaced.clone()),
    })
}

/// Returns what a rollout waits for, if that may take any time.
fn wait(rollout: Rollout) -> Option<(Reason, &'static str)> {
    let Step::Wait(awaited) = rollout.next_step(false) else { return None };
    match awaited {
        Awaited::Node => Some((Reason::WaitingForNodes, "a node that can be updated")),
        Awaited::Start => Some((Reason::WaitingForStart, "a running instance")),
        Awaited::Canary => Some((Reason::WaitingForCanary, "a canary node that can be updated")),
        _ => None,
    }
}

/// Returns the words that follow `released`, such as ` to 1 of 2 nodes: n2 is down`.
fn describe_reach(nodes: &[NodeStatus], counts: Counts) -> String {
    let mut text = match (counts.total, counts.left_out()) {
        (0, _) => " to no node".to_owned(),
        (_, 0) => " to all nodes".to_owned(),
        (total, left_out) => format!(" to {} of {total} nodes", total - left_out),
    };
    let failed = nodes.iter().filter(|one| one.progress == NodeProgress::Failed);
    let failed: Vec<_> = failed.map(|one| one.node.to_string()).collect();
    let missing = counts::missing(nodes).into_iter();
    let missing: Vec<_> =
        missing.map(|(node, missing)| format!("{node} {}", missing.text)).collect();
    if !failed.is_empty() {
        text += &format!(", but has failed on {}", format_names(&failed));
    }
    if !missing.is_empty() {
        text += if failed.is_empty() { ": " } else { "; " };
        text += &format_names(&missing);
    }
    if counts.updating > 0 {
        text += &format!("; not yet verified on {}", count_of(counts.updating, "node", "nodes"));
    }
    text
}

/// Returns the `message` of a workload's failure on a node. If the release has other members, the
/// result begins with the one that caused the failure.
pub(super) fn attribute(
    view: &ClusterView,
    workload: &ParsedWorkload,
    node: &NodeName,
    message: &str,
) -> String {
    let status = instance_on(view, workload, node).and_then(|placed| placed.trusted_status());
    let names_cause = status
        .is_some_and(|it| it.failed_with_release && it.generation == workload.stored.generation);
    match names_cause || view.release_members(workload).len() < 2 {
        true => message.to_owned(),
        false => format!("{}: {message}", workload.manifest.key),
    }
}

fn first_per_node(failures: impl Iterator<Item = NodeFailure>) -> Vec<NodeFailure> {
    let mut seen = BTreeSet::new();
    let distinct = failures.filter(|failure| seen.insert(failure.node.clone()));
    distinct.take(limits::ROLLOUT_FAILURES_LISTED).collect()
}

/// Returns true if an update has failed on every node that could take it. Resuming would complete
/// such a rollout, and `undo` would then restore the failing generation.
fn has_only_failed(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    let all = instances(view, workload).map(|placed| progress(view, workload, placed));
    let mut usable =
        all.filter(|it| !matches!(it, NodeProgress::Unreachable | NodeProgress::Skipped(_)));
    usable.next() == Some(NodeProgress::Failed)
        && usable.all(|progress| progress == NodeProgress::Failed)
        && stable_generation(&revisions(view, workload, None)).is_some()
}
