//! The stored state of releases and their rollouts, as a coordinator sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{ClusterView, Index, PlacedInstance, decode, set};
use crate::domain::cluster::desired::{ClusterWorkload, MemberChange, ParsedWorkload, Placement};
use crate::domain::cluster::image::PinnedImage;
use crate::domain::cluster::keys::{Key, rollout_prefix};
use crate::domain::cluster::revision::{Batch, Outcome, Revision};
use crate::domain::ids::{DnsLabel, InstanceId, NodeName, WorkloadKey};
use crate::domain::time::Millis;

/// The rollout of a workload's latest generation, until it is complete. All fields but `stable`
/// and `completed` are the same for the members of one release.
#[derive(Clone, PartialEq, Debug)]
pub struct RolloutView {
    /// The workload with the number and manifest of its last completed generation, if the cluster
    /// store has one.
    pub stable: Option<ParsedWorkload>,
    /// The number of the last completed generation, or 0. A workload that is new in its release has
    /// one only if an earlier release has pruned it.
    pub completed: u64,
    /// The current batch, once the leader has stored one.
    pub batch: Option<Arc<Batch>>,
    /// Which nodes get the latest generation.
    pub strategy: Strategy,
    /// The workloads that are rolled out together, sorted by name. The first has the batch.
    pub members: Arc<[WorkloadKey]>,
    /// The longest `rollout.soak` of the members.
    pub soak: Millis,
    /// True if a member has `rollout.canary`.
    pub has_canary: bool,
    /// True if all members are pruned, so that nodes have nothing to verify.
    pub only_prunes: bool,
}

impl RolloutView {
    /// Returns true if the node is in the current batch. Unless the rollout is staged, all are.
    pub fn is_in_batch(&self, name: &NodeName) -> bool {
        self.strategy != Strategy::Staged
            || self.batch.as_ref().is_some_and(|batch| batch.nodes.contains(name))
    }
}

/// How a release reaches its nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strategy {
    /// One batch at a time.
    Staged,
    /// At once, because the placement of each member names one node.
    SingleNode,
    /// To all nodes at once, because each member equals its last completed generation.
    Revert,
}

impl ClusterView {
    /// Returns the unfinished rollout of the workload named `key`. A first generation has none.
    pub fn rollout(&self, key: &WorkloadKey) -> Option<&RolloutView> {
        self.rollouts.get(key)
    }

    /// Returns true if the workload has an unfinished rollout, which no removal has canceled.
    pub fn is_rolling_out(&self, workload: &ParsedWorkload) -> bool {
        !workload.stored.is_deleted() && self.rollouts.contains_key(&workload.manifest.key)
    }

    /// Returns the members of the workload's release, including pruned ones and those whose rollout
    /// is complete. A workload without a release is its only member.
    pub fn release_members<'a>(&'a self, workload: &'a ParsedWorkload) -> Vec<&'a ParsedWorkload> {
        self.members_in(&self.releases, workload)
    }

    /// Returns the [`Self::release_members`] that may be added or use `nodeEnv`, without visiting
    /// the others.
    pub fn members_with_requirements<'a>(
        &'a self,
        workload: &'a ParsedWorkload,
    ) -> Vec<&'a ParsedWorkload> {
        self.members_in(&self.releases_with_requirements, workload)
    }

    fn members_in<'a>(
        &'a self,
        index: &'a Index<(DnsLabel, u64), WorkloadKey>,
        workload: &'a ParsedWorkload,
    ) -> Vec<&'a ParsedWorkload> {
        let Some((application, number)) = workload.release_id() else { return vec![workload] };
        let keys = index.get(&(application.clone(), number)).into_iter().flatten();
        keys.filter_map(|key| self.workloads.get(key)).collect()
    }

    /// Returns the number of the application's latest release.
    pub fn latest_release(&self, application: &DnsLabel) -> Option<u64> {
        let own = (application.clone(), 0)..=(application.clone(), u64::MAX);
        let active = self.releases.range(own).next_back().map(|((_, number), _)| *number);
        let retired = self.retired.values().filter_map(ParsedWorkload::release_id);
        retired
            .filter(|(name, _)| *name == application)
            .map(|(_, number)| number)
            .chain(active)
            .max()
    }

    /// Returns the pruned workloads that are gone, but that an undo of their release brings back.
    pub fn retired(&self) -> &BTreeMap<WorkloadKey, ParsedWorkload> {
        &self.retired
    }

    /// Returns the rollout of the workload named `key` if it keeps some nodes on older generations.
    pub fn staged_rollout(&self, key: &WorkloadKey) -> Option<&RolloutView> {
        self.rollout(key).filter(|rollout| rollout.strategy == Strategy::Staged)
    }

    /// Returns the workload at the generation that a new instance gets. Returns `None` if new
    /// instances must wait for the rollout, because no completed generation is known.
    pub fn for_new_instance<'a>(
        &'a self,
        workload: &'a ParsedWorkload,
    ) -> Option<&'a ParsedWorkload> {
        let rollout = self.staged_rollout(&workload.manifest.key);
        let rollout = rollout.filter(|_| workload.stored.member_change() != MemberChange::Added);
        rollout.map_or(Some(workload), |rollout| rollout.stable.as_ref())
    }

    /// Returns the workload's stored revisions by generation. Leaves out those that contradict the
    /// workload's record, as they can after the cluster store has lost data.
    pub fn revisions(&self, workload: &ParsedWorkload) -> BTreeMap<u64, Revision> {
        let (stored, prefix) = (&workload.stored, rollout_prefix(&workload.manifest.key));
        let revisions = self.entries(&prefix).filter_map(|(key, value)| {
            let Key::Revision(_, generation) = Key::parse(key)? else { return None };
            let revision: Revision = decode(Some(value))?;
            let is_consistent = generation < stored.generation
                || generation == stored.generation && revision.matches(stored);
            (revision.uid == stored.uid && is_consistent).then_some((generation, revision))
        });
        revisions.collect()
    }

    /// Returns the workload with the number, manifest and image of another generation, or `None`
    /// if that manifest cannot be parsed.
    pub fn at_generation(
        &self,
        workload: &ParsedWorkload,
        generation: u64,
        manifest: &str,
        pinned: Option<PinnedImage>,
    ) -> Option<ParsedWorkload> {
        let stored = ClusterWorkload {
            generation,
            manifest: manifest.to_owned(),
            pinned,
            ..workload.stored.clone()
        };
        Some(ParsedWorkload { stored, manifest: Arc::new((self.parse)(manifest).ok()?) })
    }

    /// Returns the assignment of the workload named `key` on one node, without visiting others.
    pub fn assignment_on(&self, key: &WorkloadKey, name: &NodeName) -> Option<PlacedInstance<'_>> {
        let (node_name, node) = self.nodes.get_key_value(name)?;
        let from = self.instances.get(key)?.range((name.clone(), InstanceId::new(""))..);
        from.take_while(|(other, _)| other == name).find_map(|(_, id)| {
            let instance = node.instances.get(id).filter(|it| it.assignment().is_some())?;
            Some(PlacedInstance { node_name, node, id, instance })
        })
    }

    /// Decodes the rollouts that the `changed` keys affect. The members of a release share a batch,
    /// so a change to one of them adds the batch keys of the others to `changed`.
    pub(super) fn update_rollouts(&mut self, changed: &mut BTreeSet<Key>) {
        let keys: BTreeSet<_> = changed.iter().filter_map(Key::rollout_of).cloned().collect();
        let mut pending = BTreeSet::new();
        for key in &keys {
            if !pending.contains(key) {
                pending
                    .extend(self.rollout(key).iter().flat_map(|old| old.members.iter().cloned()));
            }
            let rollout = self.workloads.get(key).and_then(|it| self.decode_rollout(it));
            set(&mut self.rollouts, key.clone(), rollout);
        }
        pending.extend(keys.iter().cloned());
        while let Some(key) = pending.pop_first() {
            let Some(workload) = self.workloads.get(&key) else { continue };
            // An interrupted rollback leaves members of both kinds.
            let (mut groups, mut forward, mut back) = (Vec::new(), Vec::new(), Vec::new());
            for ParsedWorkload { stored, manifest } in self.release_members(workload) {
                let key = manifest.key.clone();
                pending.remove(&key);
                changed.extend((!keys.contains(&key)).then(|| Key::Batch(key.clone())));
                match stored.rollout.rolled_back {
                    _ if !self.rollouts.contains_key(&key) => {}
                    _ if stored.is_deleted() => groups.push(vec![key]),
                    Some(_) => back.push(key),
                    None => forward.push(key),
                }
            }
            groups.into_iter().chain([forward, back]).for_each(|it| self.share_rollout(it.into()));
        }
    }

    /// Returns the workload's unfinished rollout, without the fields that its release determines.
    fn decode_rollout(&self, workload: &ParsedWorkload) -> Option<RolloutView> {
        let stored = &workload.stored;
        let is_new = stored.is_new_in_release();
        if stored.generation == 1 && !is_new {
            return None;
        }
        let revisions = self.revisions(workload);
        let completed = revisions.iter().rfind(|(_, one)| one.outcome == Outcome::Complete);
        let stable = match completed {
            Some((generation, _)) if *generation == stored.generation => return None,
            Some((generation, one)) if !is_new => {
                self.at_generation(workload, *generation, &one.manifest, one.pinned.clone())
            }
            _ => None,
        };
        Some(RolloutView {
            stable,
            completed: completed.map_or(0, |(generation, _)| *generation),
            batch: None,
            strategy: Strategy::Staged,
            members: Arc::from([]),
            soak: Millis(0),
            has_canary: false,
            only_prunes: false,
        })
    }

    /// Sets the fields that the rollouts of `members` have in common.
    fn share_rollout(&mut self, members: Arc<[WorkloadKey]>) {
        let workloads = || members.iter().filter_map(|key| self.workloads.get(key));
        let strategy = if workloads().all(|workload| self.equals_stable(workload)) {
            Strategy::Revert
        } else if workloads().all(|workload| self.is_on_named_node(workload)) {
            Strategy::SingleNode
        } else {
            Strategy::Staged
        };
        let batch = workloads().next().and_then(|first| self.decode_batch(first)).map(Arc::new);
        let only_prunes = workloads().all(|it| it.stored.is_pruned());
        let policies = || {
            let deciding = workloads().filter(|it| only_prunes || !it.stored.is_pruned());
            deciding.map(|it| &it.stored.policy.rollout)
        };
        let soak = policies().map(|it| it.soak).max().unwrap_or_default();
        let has_canary = policies().any(|it| it.canary.is_some());
        for key in members.iter() {
            let Some(rollout) = self.rollouts.get_mut(key) else { continue };
            (rollout.batch, rollout.members) = (batch.clone(), members.clone());
            (rollout.strategy, rollout.soak) = (strategy, soak);
            (rollout.has_canary, rollout.only_prunes) = (has_canary, only_prunes);
        }
    }

    /// Returns true if the workload's latest and stable placements both name a node.
    fn is_on_named_node(&self, workload: &ParsedWorkload) -> bool {
        let stored = &workload.stored;
        let stable = self.rollout(&workload.manifest.key).and_then(|it| it.stable.as_ref());
        let generations = stable.into_iter().chain([workload]).map(|it| it.stored.generation);
        generations
            .map(|it| stored.placement_at(it))
            .all(|it| matches!(it, Some(Placement::Node(_))))
    }

    fn equals_stable(&self, workload: &ParsedWorkload) -> bool {
        if workload.stored.is_pruned() {
            return workload.stored.rollout.never_stable;
        }
        let stable = self.rollout(&workload.manifest.key).and_then(|it| it.stable.as_ref());
        stable.is_some_and(|old| {
            old.manifest.equals_except_compose(&workload.manifest)
                && old.stored.digest() == workload.stored.digest()
                && workload.stored.runs_like(old.stored.generation)
        })
    }

    fn decode_batch(&self, workload: &ParsedWorkload) -> Option<Batch> {
        let (key, stored) = (&workload.manifest.key, &workload.stored);
        let mut batch = self.get(&Key::Batch(key.clone())).filter(|batch: &Batch| {
            (&batch.uid, batch.generation) == (&stored.uid, stored.generation)
                && self.revisions(workload).contains_key(&stored.generation)
        })?;
        let ids = std::mem::take(&mut batch.instances);
        if !ids.is_empty() {
            let listed = self.instances_of(key).filter(|placed| ids.contains(placed.id));
            batch.nodes.extend(listed.map(|placed| placed.node_name.clone()));
        }
        Some(batch)
    }
}
