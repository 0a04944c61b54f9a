//! Decides which assignments and tombstones a node should have.
//!
//! A tombstone (the order to remove an instance) is written only at an operator's request: a
//! deletion, a changed placement or label, or the removal of an unassigned instance; and for a
//! replica that is replaced. A value that is missing from the cluster store never causes one.

use std::collections::{BTreeMap, BTreeSet};

use super::placer::Placer;
use crate::domain::cluster::assignment::{
    Allocation, Assignment, Instance, Tombstone, placement_digest,
};
use crate::domain::cluster::desired::{Deletion, ParsedWorkload};
use crate::domain::coordinator::dependencies::Holds;
use crate::domain::coordinator::rollout::{self, Target, members};
use crate::domain::coordinator::scheduler::{self, NodeLoad};
use crate::domain::coordinator::view::{ClusterView, NodeView, PlacedInstance};
use crate::domain::ids::{InstanceId, NodeName, Uid, WorkloadKey};
use crate::domain::spec::image_ref::host_of;
use crate::domain::time::Millis;

/// The options for removing an instance from a node when its workload is not being deleted. Such a
/// removal cannot wait for dependents, because they are not going away.
const FORCED: Deletion = Deletion { force: true, volumes: false };

/// The inputs for the decisions about one node's instances.
pub(super) struct InstancePlanner<'a> {
    pub view: &'a ClusterView,
    pub holds: &'a Holds,
    pub placer: &'a Placer,
    pub name: &'a NodeName,
    pub node: &'a NodeView,
}

impl InstancePlanner<'_> {
    /// Returns the assignments and tombstones that the node should have.
    pub fn plan(&self, random: &mut dyn FnMut() -> [u8; 16]) -> BTreeMap<InstanceId, Instance> {
        let mut new_id = || InstanceId::new(Uid::from_random(random()).as_str());
        let mut stopped_for = self.holds.stopped_on(self.name);
        let mut instances = BTreeMap::new();
        for (id, old) in &self.node.instances {
            let new = match old {
                Instance::Assignment(old) => {
                    self.follow_workload(id, old, stopped_for.remove(id).unwrap_or_default())
                }
                Instance::Tombstone(old) => Some(self.follow_deletion(old)),
            };
            let Some(new) = new.filter(|new| !self.is_gone(id, new)) else { continue };
            // A recreated workload has a new UID and starts again at generation 1, so it gets a new
            // instance ID to keep old reports from applying to it. The node adopts the container
            // under the new instance ID.
            let uids = old.assignment().zip(new.assignment());
            let is_recreated = uids.is_some_and(|(old, new)| old.uid != new.uid);
            instances.insert(if is_recreated { new_id() } else { id.clone() }, new);
        }
        for (id, report) in self.node.unassigned().filter(|(id, _)| self.must_remove(id)) {
            instances.insert(
                id.clone(),
                tombstone(&report.workload, FORCED, &Allocation::default(), None),
            );
        }
        // New placements come last, so that they can use the resources that an update in the same
        // apply frees.
        let assigned = instances.values().filter_map(Instance::assignment);
        let assigned: BTreeSet<_> = assigned.map(|assigned| assigned.workload.clone()).collect();
        let mut load = NodeLoad::new(self.name, self.node, instances.values());
        let candidates = self.view.candidates_for(self.name).into_iter();
        for workload in candidates.filter_map(|workload| self.view.for_new_instance(workload)) {
            let stored = &workload.stored;
            let awaits_node_choice = stored.one_off.is_some() && scheduler::has_selector(workload);
            if !stored.is_deleted()
                && !awaits_node_choice
                && !scheduler::awaits_confirm(self.view, workload)
                && self.placer.allows(workload, self.name)
                && !assigned.contains(&workload.manifest.key)
                && members::admits(self.view, workload, self.name)
                && load.check(workload).is_ok()
                && self.holds.held_dependencies(workload, self.name).is_empty()
            {
                let mut assignment = self.assign(workload);
                let latest = &self.view.workloads()[&workload.manifest.key];
                rollout::set_options(self.view, latest, self.name, None, &mut assignment);
                load.add(&assignment.allocation);
                instances.insert(new_id(), Instance::Assignment(assignment.into()));
            }
        }
        instances
    }

    /// Returns the updated assignment or the tombstone that should replace `old`, or `None` if its
    /// key should be deleted.
    fn follow_workload(
        &self,
        id: &InstanceId,
        old: &Assignment,
        stopped_for: BTreeSet<WorkloadKey>,
    ) -> Option<Instance> {
        let remove =
            |deletion| Some(tombstone(&old.workload, deletion, &old.allocation, old.stops_within));
        let keep = |new| Some(Instance::Assignment(Assignment { stopped_for, ..new }.into()));
        let Some(workload) = self.view.workloads().get(&old.workload) else {
            return if self.must_remove(id) { remove(FORCED) } else { keep(old.clone()) };
        };
        let instance = &self.node.instances[id];
        let placed = PlacedInstance { node_name: self.name, node: self.node, id, instance };
        let (hold, is_pruned) = (self.holds.get(&old.workload), workload.stored.is_pruned());
        let deletion = workload.stored.deletion;
        let deletion =
            deletion.filter(|_| !is_pruned || members::is_obsolete(self.view, workload, placed));
        if deletion.is_some() && !hold.is_some_and(|hold| hold.removal.contains_key(self.name)) {
            return deletion.and_then(remove);
        }
        let awaits_removal = rollout::awaits_removal(self.view, workload, placed);
        if deletion.is_none()
            && scheduler::excludes(workload, self.name, self.node)
            && !awaits_removal
            || rollout::is_removed(self.view, placed)
            || self.placer.removes(id)
        {
            return remove(FORCED);
        }
        // A selector only picks nodes that are up, so if such a node now has no settings, heartbeat
        // or report, it was removed from the cluster.
        let is_forgotten = self.node.settings.is_none() && !self.node.has_connected();
        if is_forgotten && scheduler::has_selector(workload) {
            return old.stops_within.and_then(|_| remove(FORCED));
        }
        let keeps_manifest = deletion.is_some()
            || self.view.is_restored()
            || hold.is_some_and(|hold| hold.update.contains_key(self.name));
        let placed = Some(placed).filter(|_| !keeps_manifest);
        let mut new = match placed.map(|placed| rollout::target(self.view, workload, placed)) {
            // The instance keeps its manifest, which the node runs again if the release fails.
            Some(Target::Latest) if is_pruned => {
                let (uid, generation) = (workload.stored.uid.clone(), workload.stored.generation);
                Assignment { uid, generation, pruned: true, ..self.refresh(old) }
            }
            Some(Target::Absent) => Assignment { pruned: true, ..self.refresh(old) },
            Some(Target::Latest) => self.reassign(old, workload),
            Some(Target::Stable(stable)) => self.reassign(old, stable),
            Some(Target::Unchanged) => self.refresh(old),
            None => old.clone(),
        };
        if deletion.is_none() {
            if !awaits_removal {
                new.placement = workload.stored.placement.as_ref().map(placement_digest);
            }
            new.stop_after_disconnect = workload.stored.policy.stop_after_disconnect;
        }
        new.stops_within = self.stops_within(id, old, &new);
        new.controls = match hold.is_some_and(|hold| hold.stop.contains_key(self.name)) {
            true => old.controls,
            false => workload.stored.controls_at(self.name, new.generation),
        };
        rollout::set_options(self.view, workload, self.name, Some(old), &mut new);
        new.controls.stopped |= new.pruned;
        // A pruned instance leaves its host ports and memory to the workloads that replace it.
        if new.pruned {
            new.allocation = Allocation::default();
        }
        keep(new)
    }

    /// Returns the `stops_within` of `new`, which replaces `old`. The limit can only shrink once
    /// the node has applied the assignment, because a disconnected node still follows the old one.
    fn stops_within(&self, id: &InstanceId, old: &Assignment, new: &Assignment) -> Option<Millis> {
        let stop_after = new.stop_after_disconnect?;
        let own = Millis(stop_after.0 + self.view.manifest_of(new)?.spec.stop.grace.0);
        let report = self.node.trusted_report(id).filter(|report| report.rejection.is_none());
        let status = report.and_then(|report| report.status.as_ref());
        let is_applied = old.stop_after_disconnect == new.stop_after_disconnect
            && old.manifest == new.manifest
            && status.is_some_and(|status| status.generation == old.generation)
            && self.node.is_up_to_date()
            && self.view.is_committed(self.name);
        if is_applied { Some(own) } else { old.stops_within.map(|old| old.max(own)) }
    }

    /// Adds the options of a repeated removal, such as `--force`, to a tombstone.
    fn follow_deletion(&self, old: &Tombstone) -> Instance {
        let workload = self.view.workloads().get(&old.workload);
        let new = workload.and_then(|workload| workload.stored.deletion).unwrap_or_default();
        let Deletion { force, volumes } = old.deletion;
        let deletion = Deletion { force: force || new.force, volumes: volumes || new.volumes };
        tombstone(&old.workload, deletion, &old.allocation, old.stops_within)
    }

    /// Returns true if `instance` is a tombstone that is no longer needed, because the node has
    /// reported the removal or has never connected. A removed node looks the same as the latter,
    /// so a tombstone with `stops_within` stays for that long.
    fn is_gone(&self, id: &InstanceId, instance: &Instance) -> bool {
        let is_removed = self.node.trusted_report(id).is_some_and(|report| report.removed);
        let is_stopping = instance.stops_within().is_some()
            && !self.placer.timers.has_stopped(self.name, instance);
        instance.assignment().is_none()
            && (is_removed || !self.node.has_connected() && !is_stopping)
    }

    fn must_remove(&self, id: &InstanceId) -> bool {
        self.node.settings.as_ref().is_some_and(|node| node.remove_unassigned.contains(id))
    }

    /// Returns the assignment of `workload` that replaces `old`. A node that lacks one of the
    /// manifest's values keeps the generation that it has.
    fn reassign(&self, old: &Assignment, workload: &ParsedWorkload) -> Assignment {
        match self.node.missing_env(&workload.manifest).is_empty() {
            true => self.assign(workload),
            false => self.refresh(old),
        }
    }

    /// Returns `old` with the node's current values and the current login of its registry, which
    /// belong to no generation. A value or registry that was removed is kept.
    fn refresh(&self, old: &Assignment) -> Assignment {
        let mut new = old.clone();
        new.node_env.extend(self.node.env_for(old.node_env.keys()));
        if let Some(registry) = &mut new.registry
            && let Some(current) =
                self.view.registries().values().find(|it| it.host == registry.host)
        {
            registry.clone_from(current);
        }
        new
    }

    fn assign(&self, workload: &ParsedWorkload) -> Assignment {
        let (stored, host) = (&workload.stored, host_of(&workload.manifest.spec.image));
        let mut registries = self.view.registries().values();
        Assignment {
            workload: workload.manifest.key.clone(),
            uid: stored.uid.clone(),
            generation: stored.generation,
            manifest: stored.manifest.clone(),
            digest: stored.digest().cloned(),
            image_created_ms: stored.pinned.as_ref().and_then(|pinned| pinned.created_ms),
            placement: stored.placement.as_ref().map(placement_digest),
            node_env: self.node.env_for(workload.manifest.spec.node_env.values()),
            registry: registries.find(|registry| registry.host == host).cloned(),
            controls: stored.controls_on(self.name),
            stop_after_disconnect: stored.policy.stop_after_disconnect,
            stops_within: stored
                .policy
                .stop_after_disconnect
                .map(|after| Millis(after.0 + workload.manifest.spec.stop.grace.0)),
            soak: None,
            keep_snapshot: false,
            last_completed: 0,
            pruned: false,
            canceled: false,
            stopped_for: BTreeSet::new(),
            one_off: stored.one_off,
            allocation: Allocation::of(&workload.manifest),
        }
    }
}

fn tombstone(
    workload: &WorkloadKey,
    deletion: Deletion,
    allocation: &Allocation,
    stops_within: Option<Millis>,
) -> Instance {
    let (workload, allocation) = (workload.clone(), allocation.clone());
    Instance::Tombstone(Tombstone { workload, deletion, allocation, stops_within })
}
