//! Decides the next step of a rollout: release a batch, wait, fail, roll back or complete.

use std::collections::BTreeSet;

use super::{NodeProgress, failure_message, has_latest, instances, progress};
use crate::domain::cluster::desired::{
    ClusterWorkload, FailureAction, ParsedWorkload, RolloutControls,
};
use crate::domain::cluster::revision::{Batch, Failure, FailureCause, NodeFailure};
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::{ClusterView, PlacedInstance, RolloutView, Strategy};
use crate::domain::dependencies::cycle;
use crate::domain::ids::{InstanceId, WorkloadKey};
use crate::domain::report::UpdateState;
use crate::domain::status::State;
use crate::limits;
use crate::util::text::truncate;

/// The next action of the leader in a rollout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Store a new batch with these instances.
    Release(BTreeSet<InstanceId>),
    /// Decide again when the nodes have made progress.
    Wait(Awaited),
    /// Do nothing until an operator changes the workload.
    Halt,
    /// Store that the current batch has failed.
    Fail(FailureCause, Vec<NodeFailure>),
    /// Replace the workload's record with this one, which restores the stable manifest.
    RollBack(Box<ClusterWorkload>),
    /// Store that the rollout is complete.
    Complete,
}

/// The condition that a rollout waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Awaited {
    /// The nodes of the batch must verify the generation before the progress deadline.
    Verification,
    /// The reachable nodes must return to the stable manifest before the progress deadline.
    Revert,
    /// The workload needs an instance on a node that is up.
    Node,
    /// `rollout.canary` must match a node that can be updated.
    Canary,
    /// The batch has timed out, and the rollout resumes if its nodes verify the generation late.
    LateNodes,
    /// The workload needs an instance that is not stopped.
    Start,
    /// The update failed on the workload's only node, and the rollout waits for a retry there to
    /// succeed.
    Retry,
}

/// A workload's unfinished rollout, with the cluster state from which its next step follows.
#[derive(Clone, Copy)]
pub(crate) struct Rollout<'a> {
    view: &'a ClusterView,
    workload: &'a ParsedWorkload,
    state: &'a RolloutView,
}

impl<'a> Rollout<'a> {
    /// Returns the unfinished rollout of the workload named `key`.
    pub fn of(view: &'a ClusterView, key: &WorkloadKey) -> Option<Self> {
        Some(Self { view, workload: view.workloads().get(key)?, state: view.rollout(key)? })
    }

    /// Returns the next step. `is_overdue` is true if the progress deadline has passed.
    pub fn next_step(self, is_overdue: bool) -> Step {
        if let Some(record) = self.automatic_rollback() {
            return Step::RollBack(Box::new(record));
        }
        match self.state.strategy {
            Strategy::Revert if self.any(NodeProgress::Updating) && !is_overdue => {
                Step::Wait(Awaited::Revert)
            }
            Strategy::Revert => Step::Complete,
            Strategy::SingleNode => self.next_on_single_node(is_overdue),
            Strategy::Staged if !super::is_progressing(self.view, self.workload) => Step::Halt,
            Strategy::Staged => match &self.state.batch {
                None => self.begin(),
                Some(Batch { failure: Some(_), .. }) => self.advance(),
                Some(_) => self.judge_batch(is_overdue),
            },
        }
    }

    /// Returns the instances whose reports decide the next step.
    pub fn members(self) -> impl Iterator<Item = PlacedInstance<'a>> {
        instances(self.view, self.workload).filter(move |placed| {
            self.state.strategy != Strategy::Staged
                || self.state.batch.as_ref().is_some_and(|it| it.instances.contains(placed.id))
        })
    }

    /// Returns how far an instance's node has come with the latest generation.
    pub fn progress(self, placed: PlacedInstance) -> NodeProgress {
        progress(self.view, self.workload, placed)
    }

    /// Returns true if an instance that is not among the [`Self::members`] ends the wait for
    /// `awaited`.
    pub fn ends_wait(self, awaited: Awaited, placed: PlacedInstance) -> bool {
        match awaited {
            _ if self.state.strategy == Strategy::SingleNode => true,
            Awaited::Verification | Awaited::Revert | Awaited::Retry => false,
            Awaited::Canary | Awaited::LateNodes => false,
            Awaited::Node => placed.node.is_connected(),
            Awaited::Start => {
                self.progress(placed) == NodeProgress::Updated
                    || self.is_candidate(placed) && !self.is_stopped(placed)
            }
        }
    }

    /// Returns the workload's record after `onFailure: rollback`, if that is due and possible.
    pub fn automatic_rollback(self) -> Option<ClusterWorkload> {
        let (stored, key) = (&self.workload.stored, &self.workload.manifest.key);
        let is_wanted = stored.policy.rollout.on_failure == FailureAction::Rollback;
        let failure = open_failure(self.view, self.workload).filter(|_| is_wanted)?;
        let stable = self.state.stable.as_ref().filter(|_| !stored.rollout.paused)?;
        // Other workloads may have changed since, so the stable manifest could now close a cycle.
        let depends_on = |other: &WorkloadKey| {
            let workload = if other == key { stable } else { self.view.workloads().get(other)? };
            Some(&workload.manifest.spec.depends_on)
        };
        cycle::find([key], depends_on).is_none().then(|| ClusterWorkload {
            generation: stored.generation + 1,
            placement: stored.placement_for_grace(stable.manifest.spec.stop.grace),
            rollout: RolloutControls { rolled_back: Some(failure.clone()), ..Default::default() },
            poll: stored.poll_after_rollback(&stable.stored),
            ..stable.stored.clone()
        })
    }

    /// A single node has no other nodes to protect, so a failure ends when a retry succeeds, and
    /// the node may stay offline for any time.
    fn next_on_single_node(self, is_overdue: bool) -> Step {
        match self.members().next().map(|placed| self.progress(placed)) {
            Some(NodeProgress::Updated) => Step::Complete,
            _ if open_failure(self.view, self.workload).is_some() => Step::Wait(Awaited::Retry),
            Some(NodeProgress::Failed | NodeProgress::Updating) => self.judge_batch(is_overdue),
            Some(NodeProgress::Stopped) => Step::Wait(Awaited::Start),
            _ => Step::Wait(Awaited::Node),
        }
    }

    /// Chooses the first batch.
    fn begin(self) -> Step {
        // Instances have the generation without a batch only if the store has lost the batch. They
        // become the batch, so that they must verify the generation before others get it.
        let released = instances(self.view, self.workload)
            .filter(|placed| placed.assignment().is_some_and(|it| has_latest(self.workload, it)));
        let mut batch = ids(released);
        if batch.is_empty() {
            batch = self.next_batch();
        }
        if !batch.is_empty() {
            return Step::Release(batch);
        }
        // Without an instance to update, and without a stable generation that could be placed
        // first, the latest generation is in effect the workload's first.
        let fits = |it| scheduler::explain(self.view, it, &BTreeSet::new(), |_| false).is_none();
        let is_first = instances(self.view, self.workload).next().is_none()
            && self.state.stable.as_ref().is_none_or(|it| !fits(it) && fits(self.workload));
        if is_first { Step::Complete } else { Step::Wait(Awaited::Node) }
    }

    fn judge_batch(self, is_overdue: bool) -> Step {
        let wait_or_fail = |cause, culprits| match is_overdue {
            true => self.fail(cause, culprits, self.members()),
            false => Step::Wait(Awaited::Verification),
        };
        if self.any(NodeProgress::Failed) {
            self.fail(FailureCause::NodeFailed, NodeProgress::Failed, self.members())
        } else if self.any(NodeProgress::Updating) {
            wait_or_fail(FailureCause::DeadlineExceeded, NodeProgress::Updating)
        } else if self.any(NodeProgress::Updated) {
            self.finish_batch()
        } else if self.any(NodeProgress::Unreachable) {
            wait_or_fail(FailureCause::NodesUnreachable, NodeProgress::Unreachable)
        } else if !self.any(NodeProgress::Stopped) {
            // The generation may be why the instances were removed or rescheduled.
            Step::Fail(FailureCause::NodesRemoved, Vec::new())
        } else if instances(self.view, self.workload).any(|it| self.ends_wait(Awaited::Start, it)) {
            // Stopped instances prove nothing, so a running one must have verified the generation
            // or be in the next batch. Otherwise `bargee start` would run it everywhere at once.
            self.finish_batch()
        } else {
            Step::Wait(Awaited::Start)
        }
    }

    /// Advances, unless the generation has failed on a node of an earlier batch since that node
    /// verified it. After `bargee rollout resume`, such a failure may be the accepted one.
    fn finish_batch(self) -> Step {
        let all = || instances(self.view, self.workload);
        let is_accepted = self.workload.stored.rollout.accepted_failure.is_some();
        if !is_accepted && all().any(|placed| self.progress(placed) == NodeProgress::Failed) {
            return self.fail(FailureCause::NodeFailed, NodeProgress::Failed, all());
        }
        self.advance()
    }

    fn any(self, wanted: NodeProgress) -> bool {
        self.members().any(|placed| self.progress(placed) == wanted)
    }

    fn fail(
        self,
        cause: FailureCause,
        culprits: NodeProgress,
        among: impl Iterator<Item = PlacedInstance<'a>>,
    ) -> Step {
        let nodes = among.filter(|placed| self.progress(*placed) == culprits);
        let nodes = nodes.take(limits::ROLLOUT_FAILURES_LISTED).map(|placed| {
            let state = placed.trusted_status().map_or("unknown", |status| &status.state);
            let state = State::parse(state).map_or(state, |state| state.plain_name());
            let message = match failure_message(placed) {
                Some(message) => message.to_owned(),
                None if culprits == NodeProgress::Unreachable => "the node is unreachable".into(),
                None => format!("the update is not verified, and the instance's state is {state}"),
            };
            let message = truncate(&message, limits::ROLLOUT_MESSAGE_BYTES).to_owned();
            NodeFailure { node: placed.node_name.clone(), message }
        });
        Step::Fail(cause, nodes.collect())
    }

    /// Releases the next batch, or completes the rollout if only nodes that are down remain.
    fn advance(self) -> Step {
        let batch = self.next_batch();
        if batch.is_empty() { Step::Complete } else { Step::Release(batch) }
    }

    /// Chooses running instances first, among them those with a superseded generation, and then
    /// goes by node name, so that a leader with a restored store tends to choose the same nodes.
    fn next_batch(self) -> BTreeSet<InstanceId> {
        let mut all: Vec<_> = instances(self.view, self.workload).collect();
        // A deploy that also lowers `replicas` removes the surplus only after this choice.
        let replicas = self.workload.stored.replicas();
        let total = replicas.map_or(all.len(), |replicas| all.len().min(replicas.count as usize));
        let size = self.workload.stored.policy.rollout.batch.first().map_or(1, |it| it.of(total));
        all.retain(|placed| self.is_candidate(*placed));
        all.sort_by_cached_key(|placed| {
            let is_superseded = self.state.stable.as_ref().zip(placed.assignment()).is_none_or(
                |(ParsedWorkload { stored, .. }, it)| {
                    it.generation > stored.generation && !it.matches(stored)
                },
            );
            let needs_fix = is_superseded && failure_message(*placed).is_some();
            (self.is_stopped(*placed), !needs_fix, !is_superseded)
        });
        ids(all.into_iter().take(size.max(1)))
    }

    /// Returns true if an instance can be in the next batch. A node that waits for `bargee cluster
    /// confirm` can, because it may already run the generation from a batch that the store lost.
    fn is_candidate(self, placed: PlacedInstance) -> bool {
        placed.node.is_connected() && !super::is_released(self.view, self.workload, placed)
    }

    fn is_stopped(self, placed: PlacedInstance) -> bool {
        self.workload.stored.controls_on(placed.node_name).stopped
            || placed.trusted_status().is_some_and(|status| status.update == UpdateState::Stopped)
    }
}

fn ids<'a>(instances: impl Iterator<Item = PlacedInstance<'a>>) -> BTreeSet<InstanceId> {
    instances.take(limits::ROLLOUT_BATCH_INSTANCES).map(|placed| placed.id.clone()).collect()
}

/// Returns the failure of the workload's current batch, unless an operator has accepted it.
pub(crate) fn open_failure<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
) -> Option<&'a Failure> {
    let failure = view.rollout(&workload.manifest.key)?.batch.as_ref()?.failure.as_ref();
    failure.filter(|failure| workload.stored.rollout.accepted_failure.as_ref() != Some(&failure.id))
}
