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
use crate::domain::coordinator::view::NodeView;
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
        let unproven = self.unproven(survey, &batch);
        // A fix must reach a fleet in which no node is healthy, and still do so in batches.
        let is_failing = |it: &Candidate| it.health == Health::Failing;
        batch.includes_failing |= all.iter().all(is_failing)
            && survey.values().all(|it| *it != NodeProgress::Updated)
            || unproven.iter().any(|member| {
                let mut hosts = all.iter().filter(|it| self.awaits(member, it.name)).peekable();
                hosts.peek().is_some() && hosts.all(is_failing)
            });
        let mut chosen = if batch.stage == 0 && self.state.has_canary {
            let Some(canaries) = self.choose_canaries(&all) else {
                return Some(Step::Wait(Awaited::Canary));
            };
            canaries
        } else {
            let usable = all.iter().filter(|it| !is_failing(it) || batch.includes_failing);
            self.choose(survey, batch.stage, usable.map(|it| it.name), &unproven)
        };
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

    /// Returns the canaries among `all`, or `None` if a selector has none that can be updated, or a
    /// member runs on canaries of which none can.
    fn choose_canaries(self, all: &[Candidate<'a>]) -> Option<Vec<&'a NodeName>> {
        let mut chosen = BTreeSet::new();
        for selector in self.canaries() {
            let mut is_matched = false;
            for member in self.members().filter(|member| !self.is_replaced(member)) {
                let is_host =
                    |name: &NodeName| self.matches(selector, name) && self.hosts(member, name);
                let (failing, healthy): (Vec<&Candidate>, Vec<_>) = all
                    .iter()
                    .filter(|it| is_host(it.name))
                    .partition(|it| it.health == Health::Failing);
                let usable = if healthy.is_empty() { failing } else { healthy };
                if usable.is_empty() && self.view.nodes().keys().any(is_host) {
                    return None;
                }
                is_matched |= !usable.is_empty();
                chosen.extend(usable.into_iter().map(|it| it.name));
            }
            if !is_matched {
                return None;
            }
        }
        Some(chosen.into_iter().collect())
    }

    /// Returns as many of `usable` as a batch has at this stage. An `unproven` member gets no more
    /// nodes than the first size allows, however far the other members have come.
    fn choose(
        self,
        survey: &Survey<'a>,
        stage: u32,
        usable: impl Iterator<Item = &'a NodeName>,
        unproven: &[&ParsedWorkload],
    ) -> Vec<&'a NodeName> {
        let mut room = vec![self.size(survey, 0); unproven.len()];
        let fitting = usable.filter(|name| {
            let own = unproven.iter().zip(&mut room).filter(|(it, _)| self.awaits(it, name));
            let own: Vec<_> = own.map(|(_, left)| left).collect();
            let fits = own.iter().all(|left| **left > 0);
            own.into_iter().for_each(|left| *left -= usize::from(fits));
            fits
        });
        fitting.take(self.size(survey, stage)).collect()
    }

    /// Returns true if the node runs the member, or would get it with the release once it is up.
    fn hosts(self, member: &ParsedWorkload, name: &NodeName) -> bool {
        let is_expected =
            |node: &NodeView| !node.is_up() && members::is_added_to(member, name, node);
        instance_on(self.view, member, name).is_some()
            || members::is_due(self.view, member, name)
            || self.view.nodes().get(name).is_some_and(is_expected)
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
            && !member.stored.is_pruned()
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
                || self.is_replaced(member)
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
        self.candidate(name).is_some_and(|it| !it.is_stopped)
            && (!self.is_canary_stage() || self.is_canary(name))
    }

    pub(super) fn is_canary_stage(self) -> bool {
        self.state.has_canary && self.state.batch.as_ref().is_none_or(|it| it.stage == 0)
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
