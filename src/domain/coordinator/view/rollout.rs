//! The stored state of a workload's rollout, as a coordinator sees it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ClusterView, PlacedInstance, decode, set};
use crate::domain::cluster::desired::{ClusterWorkload, ParsedWorkload, Placement};
use crate::domain::cluster::image::PinnedImage;
use crate::domain::cluster::keys::{Key, rollout_prefix};
use crate::domain::cluster::revision::{Batch, Outcome, Revision};
use crate::domain::ids::{InstanceId, NodeName, WorkloadKey};

/// The rollout of a workload's latest generation, until it is complete.
#[derive(Clone, PartialEq, Debug)]
pub struct RolloutView {
    /// The workload with the number and manifest of its last completed generation, if the cluster
    /// store has one.
    pub stable: Option<ParsedWorkload>,
    /// The current batch, once the leader has stored one.
    pub batch: Option<Batch>,
    /// Which nodes get the latest generation.
    pub strategy: Strategy,
}

/// How a generation is released to a workload's nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strategy {
    /// One batch at a time.
    Staged,
    /// At once, because the placement names one node.
    SingleNode,
    /// To all nodes at once, because its manifest and image are those of the last completed
    /// generation.
    Revert,
}

impl ClusterView {
    /// Returns the unfinished rollout of the workload named `key`. A first generation has none.
    pub fn rollout(&self, key: &WorkloadKey) -> Option<&RolloutView> {
        self.rollouts.get(key)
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

    /// Decodes the rollout of the workload named `key` again.
    pub(super) fn update_rollout(&mut self, key: &WorkloadKey) {
        let workload = self.workloads.get(key).filter(|workload| workload.stored.generation > 1);
        let rollout = workload.and_then(|workload| self.decode_rollout(workload));
        set(&mut self.rollouts, key.clone(), rollout);
    }

    fn decode_rollout(&self, workload: &ParsedWorkload) -> Option<RolloutView> {
        let (stored, latest) = (&workload.stored, &workload.manifest);
        let revisions = self.revisions(workload);
        let stable = match revisions.iter().rfind(|(_, one)| one.outcome == Outcome::Complete) {
            Some((generation, _)) if *generation == stored.generation => return None,
            Some((generation, one)) => {
                self.at_generation(workload, *generation, &one.manifest, one.pinned.clone())
            }
            None => None,
        };
        let batch = self.get(&Key::Batch(latest.key.clone())).filter(|batch: &Batch| {
            (&batch.uid, batch.generation) == (&stored.uid, stored.generation)
                && revisions.contains_key(&stored.generation)
        });
        let strategy = match (&stable, &stored.placement) {
            (Some(old), _)
                if old.manifest.equals_except_compose(latest)
                    && old.stored.digest() == stored.digest() =>
            {
                Strategy::Revert
            }
            (_, Some(Placement::Node(_))) => Strategy::SingleNode,
            _ => Strategy::Staged,
        };
        Some(RolloutView { stable, batch, strategy })
    }
}
