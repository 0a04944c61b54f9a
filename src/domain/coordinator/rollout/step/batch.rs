//! Chooses the nodes of a batch.

use std::collections::BTreeSet;

use super::{Awaited, Rollout, Step, Survey};
use crate::domain::cluster::desired::{MemberChange, NodeSelector, ParsedWorkload};
use crate::domain::cluster::revision::Batch;
use crate::domain::coordinator::rollout::{
    NodeProgress, Skip, instance_on, instances, is_failing, is_released, is_superseded, members,
    skip,
};
use crate::domain::coordinator::scheduler;
use crate::domain::ids::NodeName;
use crate::domain::report::UpdateState;
use crate::limits;

/// A node that can be in the next batch. Candidates are chosen in this order, which ends with the
/// name so that a leader with a restored store tends to choose the same nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    is_stopped: bool,
    health: Health,
    name: &'a NodeName,
}

/// The state of a candidate's instances.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    /// An unfinished earlier release has failed on the node.
    NeedsFix,
    /// The node has an unfinished earlier release.
    Superseded,
    Stable,
    /// See [`Skip::AlreadyFailing`].
    Failing,
}

impl<'a> Rollout<'a> {
    /// Returns batch number 1 with these nodes.
    pub fn first_batch(self, nodes: impl IntoIterator<Item = &'a NodeName>) -> Batch {
        let stored = &self.first.stored;
        Batch { nodes: bounded(nodes), ..Batch::new(stored.uid.clone(), stored.generation) }
    }

    /// Chooses the nodes of `batch`. Returns `None` if only skipped nodes and those that are down
    /// remain.
    pub(super) fn fill(self, survey: &Survey<'a>, mut batch: Batch) -> Option<Step> {
        let is_untried =
            |name: &NodeName| !batch.timed_out.contains(name) && !batch.accepted.contains(name);
        let all = survey.keys().copied().filter(|name| is_untried(name));
        let mut all: Vec<_> = all.filter_map(|name| self.candidate(name)).collect();
        all.sort_unstable();
        // A fix must reach a fleet in which no node is healthy, and still do so in batches.
        batch.includes_failing |= all.iter().all(|it| it.health == Health::Failing)
            && survey.values().all(|it| *it != NodeProgress::Updated);
        let mut chosen = Vec::new();
        if batch.stage == 0 && self.state.has_canary {
            for selector in self.canaries() {
                let matching = all.iter().filter(|it| self.matches(selector, it.name));
                let (failing, healthy): (Vec<&Candidate>, Vec<_>) =
                    matching.partition(|it| it.health == Health::Failing);
                let usable = if healthy.is_empty() { failing } else { healthy };
                if usable.is_empty() {
                    return Some(Step::Wait(Awaited::Canary));
                }
                chosen.extend(usable.into_iter().map(|it| it.name));
            }
        } else {
            let usable =
                all.iter().filter(|it| it.health != Health::Failing || batch.includes_failing);
            chosen.extend(usable.take(self.size(survey, batch.stage)).map(|it| it.name));
        }
        if chosen.is_empty() {
            return None;
        }
        for member in self.members().filter(|member| self.must_go_first(member)) {
            let is_host = |name: &&NodeName| self.awaits(member, name);
            if !chosen.iter().any(is_host) {
                chosen.extend(all.iter().map(|it| it.name).find(is_host));
            }
        }
        batch.nodes = bounded(chosen);
        Some(Step::Release(Box::new(batch)))
    }

    /// Returns the smallest size that a member asks for at this stage.
    fn size(self, survey: &Survey<'a>, stage: u32) -> usize {
        // A deploy that also lowers `replicas` removes the surplus only after this choice.
        let replicas: Option<usize> =
            self.members().map(|it| Some(it.stored.replicas()?.count as usize)).sum();
        let total = replicas.map_or(survey.len(), |replicas| replicas.min(survey.len()));
        self.size_of(total, (stage as usize).saturating_sub(usize::from(self.state.has_canary)))
    }

    /// Returns the smallest size that the members' `rollout.batch` lists have at `index`.
    pub(super) fn size_of(self, total: usize, index: usize) -> usize {
        let sizes = self.policies().filter_map(|it| it.batch.get(index).or(it.batch.last()));
        sizes.map(|size| size.of(total)).min().unwrap_or(1).max(1)
    }

    /// Returns true if other workloads depend on a member that has no instance yet or only one.
    /// Their updates on other nodes would wait for it in vain, or run against its old version.
    fn must_go_first(self, member: &'a ParsedWorkload) -> bool {
        let is_absent = member.stored.member_change() == MemberChange::Added
            && instances(self.view, member).next().is_none();
        let mut dependents = self.view.dependents_of(&member.manifest.key);
        (is_absent || !scheduler::has_selector(member))
            && dependents.any(|(it, _)| self.state.members.binary_search(&it.manifest.key).is_ok())
    }

    /// Returns true if the node has yet to be given the member's latest generation.
    fn awaits(self, member: &ParsedWorkload, name: &NodeName) -> bool {
        match instance_on(self.view, member, name) {
            Some(placed) => !is_released(self.view, member, placed),
            None => !self.is_in_batch(name) && members::is_due(self.view, member, name),
        }
    }

    /// A node that waits for `bargee cluster confirm` is a candidate, because it may already run
    /// the release from a batch that the store lost.
    fn candidate<'n>(self, name: &'n NodeName) -> Option<Candidate<'n>> {
        let (view, node) = (self.view, self.view.nodes().get(name)?);
        let is_usable = node.is_connected() && !node.is_unhealthy();
        if !is_usable || !self.members().any(|member| self.awaits(member, name)) {
            return None;
        }
        let mut is_stopped =
            self.members().all(|it| it.stored.controls.stopped || !members::is_due(view, it, name));
        let mut health = Health::Stable;
        for (member, placed) in self.instances_on(name) {
            is_stopped &= member.stored.controls_on(name).stopped
                || placed.trusted_status().is_some_and(|it| it.update == UpdateState::Stopped);
            health = match skip(view, member, placed) {
                Some(Skip::AlreadyFailing) if health == Health::Stable => Health::Failing,
                Some(Skip::AlreadyFailing) => health,
                Some(_) => return None,
                None if !is_superseded(view, member, placed) => health,
                None if is_failing(placed) => Health::NeedsFix,
                None => health.min(Health::Superseded),
            };
        }
        Some(Candidate { is_stopped, health, name })
    }

    pub(super) fn is_candidate(self, name: &NodeName) -> bool {
        self.candidate(name).is_some()
    }

    /// Returns true if the node can be in the next batch, and would run the release.
    pub(super) fn could_verify(self, name: &NodeName) -> bool {
        let is_canary_stage =
            self.state.has_canary && self.state.batch.as_ref().is_none_or(|it| it.stage == 0);
        self.candidate(name).is_some_and(|it| !it.is_stopped)
            && (!is_canary_stage || self.is_canary(name))
    }

    pub(super) fn is_canary(self, name: &NodeName) -> bool {
        self.canaries().into_iter().any(|selector| self.matches(selector, name))
    }

    fn canaries(self) -> Vec<&'a NodeSelector> {
        let mut selectors: Vec<_> = self.policies().filter_map(|it| it.canary.as_ref()).collect();
        selectors.dedup();
        selectors
    }

    fn matches(self, selector: &NodeSelector, name: &NodeName) -> bool {
        selector.matches(self.view.nodes().get(name).and_then(|node| node.settings.as_ref()))
    }
}

/// Returns as many of `names` as a batch can store in one of its sets.
pub(super) fn bounded<'a>(names: impl IntoIterator<Item = &'a NodeName>) -> BTreeSet<NodeName> {
    let mut bytes = 0;
    let fitting = names.into_iter().take_while(|name| {
        bytes += name.as_str().len() + r#""","#.len();
        bytes <= limits::ROLLOUT_BATCH_BYTES
    });
    fitting.cloned().collect()
}
