//! Staged rollouts: which generation each instance of a workload gets, when a rollout advances,
//! fails or completes, and its status. Everything here is a function of the cluster store's
//! contents. The leader adds the timer for the progress deadline, and stores the decisions.

use std::cmp::Ordering;

use super::scheduler::{self, Mismatch};
use super::view::{ClusterView, PlacedInstance, RolloutView, Strategy};
use crate::domain::cluster::assignment::{Assignment, placement_digest, version_digest};
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::revision::Revision;
use crate::domain::ids::NodeName;
use crate::domain::report::UpdateState;
use crate::domain::spec::OnUpdateFailure;
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::truncate;

mod blocker;
mod counts;
mod history;
pub(super) mod members;
mod status;
pub(super) mod step;

pub use crate::domain::cluster::revision::{NodeFailure, Outcome};
use blocker::blocker;
pub use counts::{Counts, Missing, MissingReason, NodeStatus, missing};
pub use history::{HistoryEntry, history};
pub(super) use history::{exported_manifest, revisions};
pub(crate) use status::summarize;
pub use status::{Phase, Reason, RolloutStatus, status, sum};

/// The generation that an existing instance should be assigned.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target<'a> {
    /// The workload's latest generation.
    Latest,
    /// The last completed generation, which is given here.
    Stable(&'a ParsedWorkload),
    /// None, because the last completed release lacks the workload. The instance is stopped.
    Absent,
    /// The generation that the instance is already assigned.
    Unchanged,
}

/// Returns the generation that an instance should be assigned.
pub(super) fn target<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> Target<'a> {
    let Some(assignment) = placed.assignment().filter(|it| !has_latest(workload, it)) else {
        return Target::Latest;
    };
    if hold(view, workload, placed).is_some() || awaits_removal(view, workload, placed) {
        return Target::Unchanged;
    }
    let Some(rollout) = view.rollout(&workload.manifest.key) else {
        let waits = members::awaits_added(view, workload, placed.node_name, placed.node)
            || members::is_still_needed(view, workload, placed);
        return if waits { Target::Unchanged } else { Target::Latest };
    };
    if rollout.is_in_batch(placed.node_name) {
        return Target::Latest;
    }
    // An instance with a superseded generation keeps it until its batch, which saves a restart.
    let keeps = match assignment.generation.cmp(&rollout.completed) {
        Ordering::Greater => !is_withdrawn(view, rollout, placed),
        Ordering::Equal => false,
        Ordering::Less => {
            rollout.stable.as_ref().is_some_and(|it| must_not_roll_back(view, it, assignment))
        }
    };
    match &rollout.stable {
        Some(stable) if !keeps => Target::Stable(stable),
        None if !keeps && workload.stored.is_new_in_release() => Target::Absent,
        _ => Target::Unchanged,
    }
}

/// Returns true if an instance's node went offline before it applied a superseded release, which it
/// must not start when it returns. The answer is the same for all members.
fn is_withdrawn(view: &ClusterView, rollout: &RolloutView, on: PlacedInstance) -> bool {
    let is_pending = |key| {
        let (placed, rollout) = (view.assignment_on(key, on.node_name)?, view.rollout(key)?);
        let assignment = placed.assignment()?;
        let differs = match &rollout.stable {
            Some(stable) => assignment.pruned || !assignment.matches(&stable.stored),
            None => !assignment.pruned,
        };
        let applied = placed.trusted_status().map(|status| status.generation);
        let is_superseded = assignment.generation > rollout.completed;
        Some(is_superseded && differs && applied != Some(assignment.generation))
    };
    !on.node.is_reachable() && rollout.members.iter().any(|key| is_pending(key) == Some(true))
}

/// Returns true if a new placement has dropped an instance's node, and the instance stays until a
/// batch removes it or the node is unpinned. The assignment's hash tells that apart from a change
/// of the node's labels.
pub(super) fn awaits_removal(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    let is_replaced = |hash: &String| {
        workload.stored.placement.as_ref().is_some_and(|new| placement_digest(new) != *hash)
    };
    (view.staged_rollout(&workload.manifest.key).is_some() || placed.node.is_pinned())
        && !scheduler::selects(workload, placed.node_name, placed.node)
        && placed.assignment().and_then(|it| it.placement.as_ref()).is_some_and(is_replaced)
        && !placed.node.settings.as_ref().is_some_and(|node| node.withdrawn.contains(placed.id))
}

/// Returns true if the current batch removes an instance.
pub(super) fn is_removed(view: &ClusterView, placed: PlacedInstance) -> bool {
    let batch = view.staged_rollout(placed.instance.workload()).and_then(|it| it.batch.as_ref());
    let ids = batch.and_then(|batch| batch.removals.get(placed.node_name));
    ids.is_some_and(|ids| ids.contains(placed.id))
}

/// Returns true while batches remove the replicas beyond a new count. They do so before the first
/// batch of updates.
pub(super) fn keeps_surplus(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    let stored = &workload.stored;
    view.staged_rollout(&workload.manifest.key).is_some_and(|rollout| {
        let earlier = rollout.stable.as_ref().map(|it| stored.placement_at(it.stored.generation));
        rollout.batch.as_ref().is_none_or(|batch| batch.nodes.is_empty())
            && earlier.is_some_and(|earlier| earlier != stored.placement.as_ref())
    })
}

/// Returns why an instance keeps its generation even when the rollout is complete, if it does.
fn hold(view: &ClusterView, workload: &ParsedWorkload, placed: PlacedInstance) -> Option<Skip> {
    if placed.node.is_pinned() {
        Some(Skip::Pinned)
    } else {
        blocker(view, workload, placed.node_name)
            .or_else(|| is_kept(view, workload, placed).then_some(Skip::Kept))
    }
}

/// Returns true if `update.onFailure: keep` exempts an instance from an automatic rollback.
pub(super) fn is_kept(
    view: &ClusterView,
    workload: &ParsedWorkload,
    placed: PlacedInstance,
) -> bool {
    workload.stored.rollout.rolled_back.is_some()
        && !workload.stored.is_pruned()
        && placed.assignment().is_some_and(|it| must_not_roll_back(view, workload, it))
        && !still_runs(workload, placed)
}

/// Returns true if a node has answered a canceled assignment by staying on the restored version, so
/// that it has no update to keep.
fn still_runs(restored: &ParsedWorkload, placed: PlacedInstance) -> bool {
    let stored = &restored.stored;
    let running = placed.trusted_status().and_then(|status| status.old_version.as_ref());
    placed.assignment().is_some_and(|it| it.canceled)
        && placed.node.is_up_to_date()
        && running.is_some_and(|it| *it == version_digest(&stored.manifest, stored.digest()))
}

/// Returns true if an assignment has `update.onFailure: keep`, differs from `stable`, and belongs
/// to a rollout that was never completed.
fn must_not_roll_back(
    view: &ClusterView,
    stable: &ParsedWorkload,
    assignment: &Assignment,
) -> bool {
    let revision = Key::Revision(assignment.workload.clone(), assignment.generation);
    !assignment.pruned
        && !assignment.matches(&stable.stored)
        && view.get::<Revision>(&revision).is_some_and(|it| it.outcome != Outcome::Complete)
        && (view.manifest_of(assignment))
            .is_some_and(|manifest| manifest.spec.update.on_failure == OnUpdateFailure::Keep)
}

/// Returns why an instance that has not been given the latest generation is left out of batches.
fn skip(view: &ClusterView, workload: &ParsedWorkload, placed: PlacedInstance) -> Option<Skip> {
    hold(view, workload, placed).or_else(|| match placed.node.is_unhealthy() {
        true => Some(Skip::NodeUnhealthy),
        false => (is_failing(placed) && !is_superseded(view, workload, placed))
            .then_some(Skip::AlreadyFailing),
    })
}

fn is_failing(placed: PlacedInstance) -> bool {
    failure_message(placed).is_some() || placed.trusted_status().is_some_and(|it| it.unhealthy)
}

/// Returns true if an instance has a generation whose rollout was never completed.
fn is_superseded(view: &ClusterView, workload: &ParsedWorkload, placed: PlacedInstance) -> bool {
    let stable = view.rollout(&workload.manifest.key).and_then(|it| it.stable.as_ref());
    stable.zip(placed.assignment()).is_none_or(|(stable, it)| {
        it.generation > stable.stored.generation && !it.matches(&stable.stored)
            || must_not_roll_back(view, stable, it)
    })
}

/// Sets the fields of the assignment `new` that follow from the workload's rollout. `old` is the
/// assignment that it replaces.
pub(super) fn set_options(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
    old: Option<&Assignment>,
    new: &mut Assignment,
) {
    let old = old.filter(|old| old.uid == new.uid);
    // The node may have the snapshot of an earlier generation of this rollout.
    let may_have_snapshot = old.is_some_and(|old| old.keep_snapshot)
        || !workload.manifest.spec.update.snapshot.is_empty();
    new.last_completed = old.map_or(0, |old| old.last_completed);
    let old = old.filter(|old| old.generation == new.generation);
    if old.is_none() && (may_have_snapshot || new.last_completed > 0) {
        new.last_completed = new.last_completed.max(last_completed(view, workload, new));
    }
    // The soak stays after the batch, because clearing it would resend every assignment.
    new.soak = old.and_then(|old| old.soak);
    if !has_latest(workload, new) {
        new.keep_snapshot = old.is_some_and(|old| old.keep_snapshot);
        new.canceled = old.is_some_and(|old| old.canceled)
            || workload.stored.rollout.rolled_back.is_some()
                && view.nodes().get(name).is_some_and(|node| !node.is_pinned())
                && must_not_roll_back(view, workload, new);
    } else {
        let rollout = view.rollout(&workload.manifest.key);
        if let Some(rollout) = rollout.filter(|rollout| rollout.is_in_batch(name)) {
            let soaks = rollout.strategy != Strategy::Revert && rollout.soak > Millis(0);
            new.soak = soaks.then_some(rollout.soak);
        }
        new.keep_snapshot = rollout.is_some() && may_have_snapshot;
    }
}

/// Returns the last completed generation before that of `assignment` that has another manifest or
/// image, or 0 if there is none.
fn last_completed(view: &ClusterView, workload: &ParsedWorkload, assignment: &Assignment) -> u64 {
    let revisions = view.revisions(workload);
    let found = revisions.range(..assignment.generation).rfind(|(_, revision)| {
        revision.outcome == Outcome::Complete
            && (revision.manifest != assignment.manifest
                || revision.pinned.as_ref().map(|it| &it.digest) != assignment.digest.as_ref())
    });
    found.map_or(0, |(generation, _)| *generation)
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
    let is_choosing = view.staged_rollout(&workload.manifest.key).is_some_and(|rollout| {
        rollout.batch.is_none() && !rollout.has_canary && !workload.stored.rollout.paused
    });
    match target(view, workload, placed) {
        _ if is_choosing && skip(view, workload, placed).is_none() => None,
        Target::Latest => None,
        Target::Stable(stable) => Some(stable.stored.generation),
        Target::Absent | Target::Unchanged => Some(placed.assignment()?.generation),
    }
}

/// Returns true if a rollout is at work, as opposed to complete, paused or failed.
pub(super) fn is_progressing(view: &ClusterView, workload: &ParsedWorkload) -> bool {
    view.rollout(&workload.manifest.key).is_some()
        && !workload.stored.rollout.paused
        && step::open_failure(view, workload).is_none()
}

/// Returns true if a node is in the current batch of a staged rollout, and that batch has not
/// failed. The batch fails if all of its instances are removed.
pub(super) fn is_in_open_batch(
    view: &ClusterView,
    workload: &ParsedWorkload,
    name: &NodeName,
) -> bool {
    let batch = view.staged_rollout(&workload.manifest.key).and_then(|it| it.batch.as_ref());
    batch.is_some_and(|batch| batch.failure.is_none() && batch.nodes.contains(name))
}

fn has_latest(workload: &ParsedWorkload, assignment: &Assignment) -> bool {
    let stored = &workload.stored;
    (assignment.generation, &assignment.uid) == (stored.generation, &stored.uid)
        && if stored.is_pruned() { assignment.pruned } else { assignment.matches(stored) }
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
    /// The node keeps its generation until it can take the workloads that the release adds.
    NoRoom(Mismatch),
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
        _ if !is_released(view, workload, placed) => {
            skip(view, workload, placed).map_or(NodeProgress::Waiting, NodeProgress::Skipped)
        }
        // A stopped instance proves nothing about the other members.
        _ if is_assigned && stored.is_pruned() && members::has_stopped(placed) => {
            match view.rollout(&workload.manifest.key).is_some_and(|it| it.only_prunes) {
                true => NodeProgress::Updated,
                false => NodeProgress::Stopped,
            }
        }
        Some((UpdateState::Verified, _)) if !stored.is_pruned() => NodeProgress::Updated,
        Some((UpdateState::Stopped, seen)) if seen == stored.controls_on(placed.node_name) => {
            NodeProgress::Stopped
        }
        _ if placed.node.is_unhealthy() && !is_awaited(view, workload, placed.node_name) => {
            NodeProgress::Skipped(Skip::NodeUnhealthy)
        }
        _ => NodeProgress::Updating,
    }
}

/// Returns true if a staged rollout has given the node its release and still waits for it. The
/// release may be why such a node is unhealthy.
fn is_awaited(view: &ClusterView, workload: &ParsedWorkload, name: &NodeName) -> bool {
    let batch = view.staged_rollout(&workload.manifest.key).and_then(|it| it.batch.as_ref());
    batch.is_some_and(|batch| batch.nodes.contains(name) || batch.timed_out.contains(name))
}

/// Returns why the generation that an instance is assigned has failed on its node, if it has.
pub(super) fn failure_message(placed: PlacedInstance<'_>) -> Option<&str> {
    let assigned = placed.assignment().filter(|it| !it.pruned)?;
    let report = placed.node.trusted_report(placed.id)?;
    let rejection = report.rejection.as_ref().filter(|it| it.generation == assigned.generation);
    let status = report.status.as_ref().filter(|it| it.generation == assigned.generation);
    let message = match (rejection, status.map(|status| &status.update)) {
        (Some(rejection), _) => &rejection.message,
        (None, Some(UpdateState::Failed(message))) => message,
        (None, _) => return None,
    };
    Some(truncate(message, limits::ROLLOUT_MESSAGE_BYTES))
}
