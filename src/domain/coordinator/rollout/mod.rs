//! Staged rollouts: which generation each instance of a workload gets, when a rollout advances,
//! fails or completes, and its status. Everything here is a function of the cluster store's
//! contents. The leader adds the timer for the progress deadline, and stores the decisions.

use super::scheduler;
use super::view::{ClusterView, PlacedInstance, Strategy};
use crate::domain::cluster::assignment::Assignment;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::ids::{InstanceId, NodeName};
use crate::domain::report::{InstanceStatus, UpdateState};
use crate::limits;
use crate::util::text::truncate;

mod history;
mod status;
pub(super) mod step;

pub use crate::domain::cluster::revision::{NodeFailure, Outcome};
pub use history::{HistoryEntry, history};
pub(super) use history::{exported_manifest, revisions};
pub(crate) use status::summarize;
pub use status::{Counts, NodeStatus, Phase, Reason, RolloutStatus, status};

/// The generation that an existing instance should be assigned.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target<'a> {
    /// The workload's latest generation.
    Latest,
    /// The last completed generation, which is given here.
    Stable(&'a ParsedWorkload),
    /// The generation that the instance is already assigned.
    Unchanged,
}

/// Returns the generation that an instance should be assigned.
pub(super) fn target<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> Target<'a> {
    let rollout = view.staged_rollout(&workload.manifest.key);
    let Some((rollout, assignment)) = rollout.zip(placed.assignment()) else {
        return Target::Latest;
    };
    let is_in_batch = rollout.batch.as_ref().is_some_and(|it| it.instances.contains(placed.id));
    if is_in_batch || has_latest(workload, assignment) {
        return Target::Latest;
    }
    let Some(stable) = &rollout.stable else { return Target::Unchanged };
    // An instance with a superseded generation keeps it until its batch, which saves a restart. A
    // node that went offline before applying that generation must not start it when it returns.
    let is_applied = |status: &InstanceStatus| status.generation == assignment.generation;
    let is_withdrawn = !assignment.matches(&stable.stored)
        && !placed.node.is_reachable()
        && !placed.trusted_status().is_some_and(is_applied);
    let keeps = assignment.generation > stable.stored.generation && !is_withdrawn;
    if keeps { Target::Unchanged } else { Target::Stable(stable) }
}

/// Returns true if an instance should be assigned the workload's latest generation.
pub(super) fn is_released(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    matches!(target(view, workload, placed), Target::Latest)
}

/// Returns true if the workload is returning to its stable manifest, and an instance's node has not
/// applied the generation that it is assigned or has rolled it back. Such a node gets the stable
/// manifest at once, because a delay would let it start or retry the abandoned generation.
pub(super) fn is_reverted(view: &ClusterView, placed: PlacedInstance) -> bool {
    let rollout = view.rollout(placed.instance.workload());
    let applied = placed.trusted_status().map(|status| status.generation);
    rollout.is_some_and(|rollout| rollout.strategy == Strategy::Revert)
        && (applied != placed.assignment().map(|it| it.generation)
            || failure_message(placed).is_some())
}

/// Returns the older generation on which a rollout keeps an instance, or `None` if the instance
/// gets the latest one or may be in the first batch, which the leader has yet to choose.
pub(super) fn kept_generation(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> Option<u64> {
    let rollout = view.staged_rollout(&workload.manifest.key)?;
    match target(view, workload, placed) {
        _ if rollout.batch.is_none() && !workload.stored.rollout.paused => None,
        Target::Latest => None,
        Target::Stable(stable) => Some(stable.stored.generation),
        Target::Unchanged => Some(placed.assignment()?.generation),
    }
}

/// Returns true if a rollout is at work, as opposed to complete, paused or failed.
pub(super) fn is_progressing(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    view.rollout(&workload.manifest.key).is_some()
        && !workload.stored.rollout.paused
        && step::open_failure(view, workload).is_none()
}

/// Returns true if an instance is in the current batch of a staged rollout, and that batch has not
/// failed. The batch fails if all of its instances are removed.
pub(super) fn is_in_open_batch(
    view: &ClusterView,
    workload: &ParsedWorkload,
    id: &InstanceId,
) -> bool {
    let batch = view.staged_rollout(&workload.manifest.key).and_then(|it| it.batch.as_ref());
    batch.is_some_and(|batch| batch.failure.is_none() && batch.instances.contains(id))
}

fn has_latest(workload: &ParsedWorkload, assignment: &Assignment) -> bool {
    let stored = &workload.stored;
    (assignment.generation, &assignment.uid) == (stored.generation, &stored.uid)
        && assignment.matches(stored)
}

/// Returns the instances that take part in the workload's rollout, sorted by node.
fn instances<'a>(
    view: &'a ClusterView,
    workload: &'a ParsedWorkload,
) -> impl Iterator<Item = PlacedInstance<'a>> {
    view.instances_of(&workload.manifest.key).filter(|placed| takes_part(workload, *placed))
}

/// Returns the item of [`instances`] on one node, without visiting the others.
pub(super) fn instance_on<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
    node: &NodeName,
) -> Option<PlacedInstance<'a>> {
    view.assignment_on(&workload.manifest.key, node).filter(|placed| takes_part(workload, *placed))
}

fn takes_part(workload: &ParsedWorkload, placed: PlacedInstance) -> bool {
    placed.assignment().is_some_and(|assignment| assignment.uid == workload.stored.uid)
        && !scheduler::excludes(workload, placed.node_name, placed.node)
}

/// How far one node has come with a workload's latest generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeProgress {
    /// The generation has not been released to the node.
    Waiting,
    /// The node has not verified the generation yet.
    Updating,
    /// The node has verified the generation.
    Updated,
    /// The node has the generation, but cannot verify it, because the instance is stopped.
    Stopped,
    /// The node rejected the generation, rolled it back, or saw it crash.
    Failed,
    /// The node is down, or ignores its assignments, and has reported no failure.
    Unreachable,
    /// The rollout does not wait for the node.
    Skipped(Skip),
}

/// Why a rollout leaves a reachable node out of its batches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Skip {
    /// The node keeps its generation until `bargee node unpin`.
    Pinned,
    /// The node keeps its generation until it has the `nodeEnv` values that the release needs.
    MissingNodeValue,
    /// The node keeps a generation that was rolled back, because of `update.onFailure: keep`.
    Kept,
    /// The node cannot start containers. It gets the generation when the rollout is complete.
    NodeUnhealthy,
    /// The instance was failing already. It gets the generation when the rollout is complete.
    AlreadyFailing,
}

/// Returns how far an instance's node has come with the workload's latest generation.
pub(super) fn progress(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> NodeProgress {
    let stored = &workload.stored;
    let is_assigned = placed.assignment().is_some_and(|it| has_latest(workload, it));
    let status = placed.trusted_status();
    let status = status.filter(|status| is_assigned && status.generation == stored.generation);
    match status.map(|status| (&status.update, status.controls)) {
        _ if is_assigned && failure_message(placed).is_some() => NodeProgress::Failed,
        // Not `Updated`, whatever the node reported last: the update may have cut its uplink.
        _ if !placed.node.is_reachable() => NodeProgress::Unreachable,
        _ if !is_released(view, workload, placed) => NodeProgress::Waiting,
        Some((UpdateState::Verified, _)) => NodeProgress::Updated,
        Some((UpdateState::Stopped, seen)) if seen == stored.controls_on(placed.node_name) => {
            NodeProgress::Stopped
        }
        _ => NodeProgress::Updating,
    }
}

/// Returns why the generation that an instance is assigned has failed on its node, if it has.
pub(super) fn failure_message(placed: PlacedInstance<'_>) -> Option<&str> {
    let (assigned, report) = (placed.assignment()?, placed.node.trusted_report(placed.id)?);
    let rejection = report.rejection.as_ref().filter(|it| it.generation == assigned.generation);
    let status = report.status.as_ref().filter(|it| it.generation == assigned.generation);
    let message = match (rejection, status.map(|status| &status.update)) {
        (Some(rejection), _) => &rejection.message,
        (None, Some(UpdateState::Failed(message))) => message,
        (None, _) => return None,
    };
    Some(truncate(message, limits::ROLLOUT_MESSAGE_BYTES))
}
