//! Decides the next step of a release's rollout: start a batch, wait, fail, roll back or complete.

use std::collections::{BTreeMap, BTreeSet};

use super::status::attribute;
use super::{NodeProgress, failure_message, has_latest, instance_on, instances, members, progress};
use crate::domain::cluster::desired::{
    ClusterWorkload, FailureAction, MemberChange, ParsedWorkload, RolloutPolicy,
};
use crate::domain::cluster::revision::{Batch, Failure, FailureCause, NodeFailure};
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::{ClusterView, PlacedInstance, RolloutView, Strategy};
use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::status::State;
use crate::domain::time::Millis;
use crate::limits;
use crate::util::text::truncate;

mod batch;
mod evidence;
mod removal;
mod rollback;

/// The next action of the leader in a rollout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Store this batch.
    Release(Box<Batch>),
    /// Decide again when the nodes have made progress.
    Wait(Awaited),
    /// Do nothing until an operator changes the release.
    Halt,
    /// Store that the current batch has failed.
    Fail(FailureCause, Vec<NodeFailure>),
    /// Replace these workloads' records, in this order, to restore the stable release.
    RollBack(Vec<(WorkloadKey, ClusterWorkload)>),
    /// Store that the rollout of these members is complete.
    Complete(BTreeSet<WorkloadKey>),
}

/// The condition that a rollout waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Awaited {
    /// The nodes of the batch must verify the release before the progress deadline.
    Verification,
    /// The reachable nodes must return to the stable release before the progress deadline.
    Revert,
    /// The nodes must remove the instances of the batch, until the progress deadline.
    Removal,
    /// The release needs a node that is up and is not skipped.
    Node,
    /// `rollout.canary` must match a node that can be updated.
    Canary,
    /// The batch has timed out, and the rollout resumes if its nodes verify the release late.
    LateNodes,
    /// The release needs an instance that is not stopped.
    Start,
    /// The update failed on a named node, and the rollout waits for a retry there to succeed.
    Retry,
}

/// The progress of each node that takes part in a release.
pub(crate) type Survey<'a> = BTreeMap<&'a NodeName, NodeProgress>;

/// A release's unfinished rollout, with the cluster state from which its next step follows.
#[derive(Clone, Copy)]
pub(crate) struct Rollout<'a> {
    view: &'a ClusterView,
    /// The first member, under whose name the batch is stored.
    first: &'a ParsedWorkload,
    state: &'a RolloutView,
}

impl<'a> Rollout<'a> {
    /// Returns the unfinished rollout of which the workload named `key` is a member.
    pub fn of(view: &'a ClusterView, key: &WorkloadKey) -> Option<Self> {
        let state = view.rollout(key)?;
        Some(Self { view, first: view.workloads().get(state.members.first()?)?, state })
    }

    /// Returns the workloads that are being rolled out together, sorted by name.
    pub fn members(self) -> impl DoubleEndedIterator<Item = &'a ParsedWorkload> {
        self.state.members.iter().filter_map(move |key| self.view.workloads().get(key))
    }

    /// Returns true if the release prunes the member, and has others that nodes must verify.
    fn is_replaced(self, member: &ParsedWorkload) -> bool {
        member.stored.is_pruned() && !self.state.only_prunes
    }

    fn policies(self) -> impl Iterator<Item = &'a RolloutPolicy> {
        self.members()
            .filter(move |it| !self.is_replaced(it))
            .map(|member| &member.stored.policy.rollout)
    }

    /// Returns how long a batch may take. A node may use the soak and all the time that
    /// `spec.update` gives it, and a member may have to wait for the others that it depends on.
    pub fn deadline(self) -> Millis {
        let (mut in_sequence, mut in_parallel) = (0, 0);
        for member in self.members() {
            let extra = member.manifest.spec.extra_update_time().0;
            match self.view.dependents_of(&member.manifest.key).next() {
                Some(_) => in_sequence += extra,
                None => in_parallel = extra.max(in_parallel),
            }
        }
        let base = self.policies().map(|policy| policy.progress_deadline.0).max().unwrap_or(0);
        Millis(base + self.state.soak.0 + in_sequence + in_parallel)
    }

    /// Returns how many of `total` nodes may fail without stopping the rollout.
    pub fn max_failures(self, total: usize) -> usize {
        self.policies().map(|policy| policy.max_failures.of(total)).min().unwrap_or(0)
    }

    /// Returns the next step. `is_overdue` is true if the progress deadline has passed.
    pub fn next_step(self, is_overdue: bool) -> Step {
        if let Some(records) = self.automatic_rollback() {
            return Step::RollBack(records);
        }
        let survey = &self.survey();
        let has_connected = |name| self.view.nodes().get(name).is_some_and(|it| it.has_connected());
        match self.state.strategy {
            _ if self.state.only_prunes && !survey.keys().copied().any(has_connected) => {
                self.complete()
            }
            Strategy::Revert if self.any(survey, NodeProgress::Updating) && !is_overdue => {
                Step::Wait(Awaited::Revert)
            }
            Strategy::Revert => self.complete(),
            Strategy::SingleNode => self.next_on_named_nodes(survey, is_overdue),
            _ if self.first.stored.rollout.paused => Step::Halt,
            _ => self.with_removals(survey, is_overdue, self.next_update(survey, is_overdue)),
        }
    }

    /// Returns the next step of a staged rollout, regardless of the instances that it must remove.
    fn next_update(self, survey: &Survey<'a>, is_overdue: bool) -> Step {
        let step = match self.state.batch.as_deref() {
            None => self.begin(survey),
            Some(batch @ Batch { failure: Some(failure), .. }) => {
                self.after_failure(survey, batch, failure.cause)
            }
            Some(batch) if batch.nodes.is_empty() && !batch.removals.is_empty() => {
                self.begin(survey)
            }
            Some(batch) => self.judge_batch(survey, batch, is_overdue),
        };
        let is_untried = |key| self.view.workloads().get(key).is_some_and(|it| self.is_untried(it));
        match &step {
            Step::Complete(keys) if keys.iter().any(is_untried) => Step::Wait(Awaited::Node),
            Step::Wait(Awaited::Node | Awaited::Canary) if self.selects_no_node() => {
                self.complete()
            }
            _ => step,
        }
    }

    /// Returns true if there is no node to wait for. Labels may be missing until the cluster store
    /// is confirmed.
    fn selects_no_node(self) -> bool {
        let is_nowhere = |member: &'a ParsedWorkload| {
            scheduler::has_selector(member)
                && instances(self.view, member).next().is_none()
                && !self
                    .view
                    .nodes()
                    .iter()
                    .any(|(name, node)| scheduler::selects(member, name, node))
        };
        !self.view.is_unconfirmed()
            && self.members().filter(|member| !self.is_replaced(member)).all(is_nowhere)
    }

    /// Returns true if no node has been given a member's generation, and several would get it at
    /// once when they return. The nodes that have verified the release run only other members.
    fn is_untried(self, member: &ParsedWorkload) -> bool {
        let all = || instances(self.view, member);
        let is_unavailable =
            |it: &PlacedInstance| !it.node.is_reachable() || it.node.is_unhealthy();
        !all().any(|placed| placed.assignment().is_some_and(|it| has_latest(member, it)))
            && all().filter(is_unavailable).nth(1).is_some()
    }

    /// Returns true if the node's reports decide the next step.
    pub fn is_in_batch(self, name: &NodeName) -> bool {
        self.state.is_in_batch(name)
    }

    /// Returns the members' instances on the nodes of the batch.
    pub fn batch_instances(self) -> impl Iterator<Item = PlacedInstance<'a>> {
        let all = self.members().flat_map(move |member| instances(self.view, member));
        all.filter(move |placed| self.is_in_batch(placed.node_name))
    }

    /// Returns the members' instances on one node, each with its workload.
    pub fn instances_on(
        self,
        name: &NodeName,
    ) -> impl Iterator<Item = (&'a ParsedWorkload, PlacedInstance<'a>)> {
        self.members().filter_map(move |it| Some((it, instance_on(self.view, it, name)?)))
    }

    /// Returns true if the release adds a workload, so that a node without any of its instances can
    /// take part.
    pub fn adds_workloads(self) -> bool {
        self.members().any(|member| member.stored.member_change() == MemberChange::Added)
    }

    /// Returns true if the leader has yet to assign an added member to a node of the batch.
    pub fn is_placing(self, name: &NodeName) -> bool {
        self.is_in_batch(name) && self.members().any(|it| members::is_due(self.view, it, name))
    }

    /// Returns the progress of all nodes.
    pub fn survey(self) -> Survey<'a> {
        let names: BTreeSet<_> = if self.adds_workloads() {
            self.view.nodes().keys().collect()
        } else {
            let all = self.members().flat_map(|member| instances(self.view, member));
            all.map(|placed| placed.node_name).collect()
        };
        names.into_iter().filter_map(|name| Some((name, self.progress(name)?))).collect()
    }

    /// Returns how far a node has come with the member that is furthest behind, or `None` if the
    /// node takes no part. A stopped member does not keep the others from being verified.
    pub fn progress(self, name: &NodeName) -> Option<NodeProgress> {
        let each = self.members().filter_map(|member| match instance_on(self.view, member, name) {
            Some(placed) => Some(progress(self.view, member, placed)),
            None => members::progress(self.view, member, name),
        });
        each.min_by_key(|progress| match progress {
            NodeProgress::Failed => 0,
            NodeProgress::Unreachable => 1,
            NodeProgress::Skipped(_) => 2,
            NodeProgress::Updating => 3,
            NodeProgress::Waiting => 4,
            NodeProgress::Updated => 5,
            NodeProgress::Stopped => 6,
        })
    }

    /// Returns true if a node with this progress counts toward `maxFailures`.
    pub fn counts_as_failed(self, name: &NodeName, progress: NodeProgress) -> bool {
        let Some(batch) = &self.state.batch else { return false };
        let is_late = matches!(progress, NodeProgress::Updating | NodeProgress::Unreachable);
        (progress == NodeProgress::Failed || is_late && batch.timed_out.contains(name))
            && !batch.accepted.contains(name)
    }

    /// Returns true if a node that is not in the batch ends the wait for `awaited`.
    pub fn ends_wait(self, awaited: Awaited, name: &NodeName) -> bool {
        match awaited {
            Awaited::Verification | Awaited::Revert | Awaited::Retry | Awaited::LateNodes => false,
            Awaited::Removal => false,
            Awaited::Node => self.is_candidate(name),
            Awaited::Canary => self.is_canary(name) && self.is_candidate(name),
            Awaited::Start => {
                self.progress(name) == Some(NodeProgress::Updated) || self.could_verify(name)
            }
        }
    }

    /// Named nodes have no other nodes to protect, so a failure ends when a retry succeeds, and
    /// they may stay offline for any time.
    fn next_on_named_nodes(self, survey: &Survey<'a>, is_overdue: bool) -> Step {
        let any = |wanted| self.any(survey, wanted);
        let fail = |cause, wanted| self.fail(cause, self.batch_nodes(survey, wanted));
        let is_done =
            |it: &NodeProgress| matches!(it, NodeProgress::Updated | NodeProgress::Stopped);
        if any(NodeProgress::Updated) && survey.values().all(is_done) {
            self.complete()
        } else if open_failure(self.view, self.first).is_some() {
            Step::Wait(Awaited::Retry)
        } else if any(NodeProgress::Failed) {
            fail(FailureCause::NodeFailed, NodeProgress::Failed)
        } else if any(NodeProgress::Updating) && is_overdue {
            fail(FailureCause::DeadlineExceeded, NodeProgress::Updating)
        } else if any(NodeProgress::Updating) {
            Step::Wait(Awaited::Verification)
        } else if any(NodeProgress::Stopped) {
            Step::Wait(Awaited::Start)
        } else {
            Step::Wait(Awaited::Node)
        }
    }

    /// Chooses the first batch.
    fn begin(self, survey: &Survey<'a>) -> Step {
        // Without an instance to update, and without a stable generation that could be placed
        // first, the latest generation is in effect the workload's first.
        let fits = |it| scheduler::explain(self.view, it, &BTreeSet::new(), |_| false).is_none();
        let first_generations = self.members().filter(|member| {
            let stable = self.view.rollout(&member.manifest.key).and_then(|it| it.stable.as_ref());
            member.stored.member_change() == MemberChange::Updated
                && instances(self.view, member).next().is_none()
                && stable.is_none_or(|stable| !fits(stable) && fits(*member))
        });
        let keys: BTreeSet<_> = first_generations.map(|it| it.manifest.key.clone()).collect();
        if !keys.is_empty() {
            return Step::Complete(keys);
        }
        // Nodes have the release without a batch only if the store has lost the batch. They become
        // the batch, so that they must verify the release before others get it.
        let released = survey.keys().copied().filter(|name| {
            self.instances_on(name).any(|(member, placed)| {
                placed.assignment().is_some_and(|assignment| has_latest(member, assignment))
            })
        });
        let batch = self.first_batch(released);
        if batch.nodes.is_empty() {
            return self.fill(survey, batch).unwrap_or(Step::Wait(Awaited::Node));
        }
        Step::Release(Box::new(batch))
    }

    fn judge_batch(self, survey: &Survey<'a>, batch: &Batch, is_overdue: bool) -> Step {
        let any = |wanted| self.any(survey, wanted);
        let failed = survey.iter().filter(|(name, it)| self.counts_as_failed(name, **it));
        let failed: BTreeSet<_> = failed.map(|(name, _)| *name).collect();
        let max_failures = self.max_failures(survey.len());
        if failed.len() > max_failures {
            return self.fail(FailureCause::NodeFailed, failed);
        }
        let (cause, late) = self.late_nodes(survey);
        if !late.is_empty() && !is_overdue {
            return Step::Wait(Awaited::Verification);
        }
        let culprits: BTreeSet<_> = failed.union(&late).copied().collect();
        if culprits.len() > max_failures {
            return self.fail(cause, culprits);
        }
        let timed_out = culprits.iter().copied().filter(|it| survey[it] != NodeProgress::Failed);
        let next = Batch { timed_out: batch::bounded(timed_out), ..batch.successor() };
        let is_verified = self.is_verified(survey);
        let complete_or = |step| if is_verified { self.complete() } else { step };
        if self.has_passed(survey) {
            let next = Batch { stage: batch.stage + 1, ..next };
            self.fill(survey, next).unwrap_or_else(|| self.complete())
        } else if any(NodeProgress::Failed) || !late.is_empty() {
            // Tolerated failures prove nothing, so the next batch is no larger, and no other node
            // takes the place of the canaries.
            let next = self.fill(survey, next).filter(|it| matches!(it, Step::Release(_)));
            next.unwrap_or_else(|| complete_or(self.fail(cause, culprits)))
        } else if any(NodeProgress::Stopped) {
            // A running instance must have verified the release or be in the next batch.
            // Otherwise `bargee start` would run it everywhere at once.
            if !is_verified && !survey.keys().any(|name| self.could_verify(name)) {
                return Step::Wait(Awaited::Start);
            }
            self.fill(survey, next).unwrap_or_else(|| self.complete())
        } else if survey.keys().any(|name| self.is_in_batch(name)) {
            // The batch's nodes were pinned before they got the release.
            self.fill(survey, next).unwrap_or_else(|| complete_or(Step::Wait(Awaited::Node)))
        } else {
            // The release may be why the instances were removed or rescheduled.
            Step::Fail(FailureCause::NodesRemoved, Vec::new())
        }
    }

    /// Returns the nodes for which the batch waits, and the cause of a failure at its deadline.
    fn late_nodes(self, survey: &Survey<'a>) -> (FailureCause, BTreeSet<&'a NodeName>) {
        let updating = self.batch_nodes(survey, NodeProgress::Updating);
        let unreachable = self.batch_nodes(survey, NodeProgress::Unreachable);
        if !updating.is_empty() {
            (FailureCause::DeadlineExceeded, updating)
        } else if !unreachable.is_empty() && !self.has_passed(survey) {
            (FailureCause::NodesUnreachable, unreachable)
        } else {
            (FailureCause::NodeFailed, BTreeSet::new())
        }
    }

    /// Goes on if an operator has accepted the batch's failure, or if its nodes were only late.
    fn after_failure(self, survey: &Survey<'a>, batch: &Batch, cause: FailureCause) -> Step {
        if open_failure(self.view, self.first).is_none() {
            let failed = survey.iter().filter(|(name, it)| self.counts_as_failed(name, **it));
            let (_, late) = self.late_nodes(survey);
            let late = late.into_iter().filter(|_| cause != FailureCause::NodeFailed);
            let accepted = failed.map(|(name, _)| *name).chain(late).chain(&batch.accepted);
            let accepted = batch::bounded(accepted);
            let next = Batch { accepted, stage: batch.stage + 1, ..batch.successor() };
            return self.fill(survey, next).unwrap_or_else(|| self.complete());
        }
        if !matches!(cause, FailureCause::DeadlineExceeded | FailureCause::NodesUnreachable) {
            return Step::Halt;
        }
        match self.judge_batch(survey, batch, true) {
            step @ (Step::Release(_) | Step::Complete(_)) if self.has_passed(survey) => step,
            _ => Step::Wait(Awaited::LateNodes),
        }
    }

    fn complete(self) -> Step {
        Step::Complete(self.state.members.iter().cloned().collect())
    }

    fn batch_nodes(self, survey: &Survey<'a>, wanted: NodeProgress) -> BTreeSet<&'a NodeName> {
        let nodes = survey.iter().filter(|(name, it)| **it == wanted && self.is_in_batch(name));
        nodes.map(|(name, _)| *name).collect()
    }

    fn any(self, survey: &Survey<'a>, wanted: NodeProgress) -> bool {
        survey.iter().any(|(name, it)| *it == wanted && self.is_in_batch(name))
    }

    fn fail(self, cause: FailureCause, culprits: BTreeSet<&'a NodeName>) -> Step {
        let nodes = culprits.into_iter().take(limits::ROLLOUT_FAILURES_LISTED).map(|name| {
            let message = self.describe_failure(name);
            let message = truncate(&message, limits::ROLLOUT_MESSAGE_BYTES).to_owned();
            NodeFailure { node: name.clone(), message }
        });
        Step::Fail(cause, nodes.collect())
    }

    fn describe_failure(self, name: &NodeName) -> String {
        let with = |wanted| {
            self.instances_on(name).find(|(it, placed)| progress(self.view, it, *placed) == wanted)
        };
        if let Some((member, placed)) = with(NodeProgress::Failed)
            && let Some(message) = failure_message(placed)
        {
            return attribute(self.view, member, name, message);
        }
        if self.progress(name) == Some(NodeProgress::Unreachable) {
            return "the node is unreachable".to_owned();
        }
        if self.view.nodes().get(name).is_some_and(|node| node.is_unhealthy()) {
            return "the node cannot start containers; `bargee node ls` shows why".to_owned();
        }
        let late = with(NodeProgress::Updating);
        let state = late.and_then(|(_, it)| it.trusted_status()).map_or("unknown", |it| &it.state);
        let state = State::parse(state).map_or(state, |state| state.plain_name());
        match late.filter(|_| self.state.members.len() > 1) {
            Some((member, _)) => {
                let key = &member.manifest.key;
                format!("the update of {key} is not verified, and its state is {state}")
            }
            None => format!("the update is not verified, and the instance's state is {state}"),
        }
    }

    /// Returns true if any member asks for `onFailure: rollback`, or has been rolled back already.
    fn rolls_back(self) -> bool {
        let has_begun = || {
            let all = self.view.release_members(self.first);
            all.iter().any(|member| member.stored.rollout.rolled_back.is_some())
        };
        self.policies().any(|policy| policy.on_failure == FailureAction::Rollback) || has_begun()
    }
}

/// Returns the failure of the current batch of the workload's release, unless an operator has
/// accepted it. Its `generation` is that of the release's first member.
pub(crate) fn open_failure<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
) -> Option<&'a Failure> {
    let failure = view.rollout(&workload.manifest.key)?.batch.as_ref()?.failure.as_ref();
    failure.filter(|failure| workload.stored.rollout.accepted_failure.as_ref() != Some(&failure.id))
}
