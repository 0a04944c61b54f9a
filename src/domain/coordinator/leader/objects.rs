//! The leader's changes to the desired state: it deletes removed workloads and completed removal
//! requests, chooses the node of a one-off job, and removes the job after its exit.

use std::mem;

use super::{Leader, NodePlan};
use crate::domain::cluster::desired::{ClusterWorkload, Deletion, ParsedWorkload, Placement};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::transaction::Entry;
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::view::{ClusterView, NodeView, PlacedInstance};
use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::status::State;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

impl Leader {
    /// Returns the writes to the stored records of the workloads in `due_workloads`. `nodes` are
    /// the assignment writes that were planned in the same round.
    pub(super) fn plan_workloads(
        &mut self,
        view: &ClusterView,
        now: BootInstant,
        nodes: &[NodePlan],
    ) -> Vec<Entry> {
        let expired = self.auto_remove_at.iter().filter(|(_, at)| **at <= now);
        self.due_workloads.extend(expired.map(|(key, _)| key.clone()));
        let (mut writes, mut has_chosen) = (Vec::new(), false);
        for key in mem::take(&mut self.due_workloads) {
            let is_expired = self.is_expired(view, &key, now);
            if self.remote.get(&key).is_some_and(|it| !it.has_subscribers()) {
                self.remote.remove(&key);
            }
            let Some(workload) = view.workloads().get(&key) else { continue };
            let (stored, object) =
                (&workload.stored, Key::Object(ObjectKey::Workload(key.clone())));
            if stored.deletion.is_some() {
                // Only assigned instances count. A node that reports the name without an assignment
                // may run a later workload, which a store restored from a backup does not know.
                if view.instances_of(&key).next().is_none() && !view.is_rolling_out(workload) {
                    let retired = retire(stored).map(|record| Entry::json(&object, &record));
                    writes.push(retired.unwrap_or_else(|| Entry::absent(&object)));
                    self.due_workloads.insert(key);
                }
                continue;
            }
            let mut edited = without_stale_controls(view, workload);
            if is_expired {
                let volumes = stored.one_off.is_some_and(|job| job.auto_remove);
                edited.deletion = Some(Deletion { force: false, volumes });
            }
            // Store the job's node as its placement, so that no later leader chooses another one.
            // Place one job per round, and not on a node whose instances are about to change,
            // because the allocated resources in `view` do not include this round's writes.
            let needs_node = stored.one_off.is_some() && scheduler::has_selector(workload);
            if needs_node
                && !has_chosen
                && let Some(node) = scheduler::choose_node(view, workload)
                && !nodes.iter().any(|plan| plan.node == *node && plan.changes_instances)
            {
                edited.placement = Some(Placement::Node(node.clone()));
                has_chosen = true;
            }
            if needs_node || edited != *stored {
                writes.extend((edited != *stored).then(|| Entry::json(&object, &edited)));
                self.due_workloads.insert(key);
            }
        }
        writes
    }

    /// Starts the retention timer of a finished `--rm` or abandoned job. Returns true once the
    /// timer has expired and the job must be removed.
    fn is_expired(&mut self, view: &ClusterView, key: &WorkloadKey, now: BootInstant) -> bool {
        let stored = view.workloads().get(key).map(|workload| &workload.stored);
        let job = stored.filter(|stored| stored.deletion.is_none()).and_then(|job| job.one_off);
        let is_temporary = job.is_some_and(|job| job.auto_remove || job.abandoned);
        if !(is_temporary && view.instances_of(key).any(has_finished)) {
            self.auto_remove_at.remove(key);
            return false;
        }
        let at = now + Millis(limits::ONE_OFF_RETENTION_MS);
        *self.auto_remove_at.entry(key.clone()).or_insert(at) <= now
    }
}

/// Returns the record that a pruned workload leaves behind, so that its release can be undone.
fn retire(stored: &ClusterWorkload) -> Option<ClusterWorkload> {
    let mut record = stored.is_pruned().then(|| stored.clone())?;
    record.rollout.retired = true;
    Some(record)
}

/// Returns the deletions of the retired records that no undo can reach anymore, because no
/// completed release had them, or their release has no other member and the application has a
/// later release or is gone.
pub(super) fn delete_retired(view: &ClusterView) -> Vec<Entry> {
    let obsolete = view.retired().iter().filter(|(key, retired)| {
        let number = retired.release_id().map(|(_, number)| number);
        retired.stored.rollout.never_stable
            || view.release_members(retired).is_empty()
                && (view.latest_release(&key.application) != number
                    || view.workloads().keys().all(|other| other.application != key.application))
    });
    obsolete.map(|(key, _)| Entry::absent(&Key::Object(ObjectKey::Workload(key.clone())))).collect()
}

/// Returns true if a job has exited, was stopped, or was rejected by its node.
fn has_finished(placed: PlacedInstance) -> bool {
    let report = placed.node.trusted_report(placed.id).filter(|_| placed.assignment().is_some());
    report.is_some_and(|report| match &report.status {
        Some(status) => State::parse(&status.state).is_some_and(State::has_ended),
        None => report.rejection.is_some(),
    })
}

/// Returns the workload's record without the `node_controls` of nodes on which it is no longer
/// placed.
fn without_stale_controls(view: &ClusterView, workload: &ParsedWorkload) -> ClusterWorkload {
    let (mut stored, unknown) = (workload.stored.clone(), NodeView::default());
    stored.node_controls.retain(|name, _| {
        let node = view.nodes().get(name).unwrap_or(&unknown);
        scheduler::selects(workload, name, node) && workload.stored.replicas().is_none()
            || node.instances.values().any(|instance| *instance.workload() == workload.manifest.key)
    });
    stored
}

/// Returns the node's settings as a write that drops the handled entries of `remove_unassigned`,
/// `confirmed_claims` and `withdrawn`, or `None` if there are none to drop.
pub(super) fn clean_settings(view: &ClusterView, name: &NodeName) -> Option<Entry> {
    let node = view.nodes().get(name)?;
    let stored = node.settings.as_ref().filter(|it| {
        it.remove_unassigned.len() + it.confirmed_claims.len() + it.withdrawn.len() > 0
    })?;
    let (mut settings, claims) = (stored.clone(), node.claims());
    settings.confirmed_claims.retain(|key| claims.contains(key) && node.has_confirmed_claim(key));
    settings
        .withdrawn
        .retain(|id| node.instances.get(id).is_some_and(|it| it.assignment().is_some()));
    settings.remove_unassigned.retain(|id| match node.instances.get(id) {
        Some(instance) => {
            instance.assignment().is_some() && !view.workloads().contains_key(instance.workload())
        }
        None => node.instance_reports.get(id).is_some_and(|report| report.status.is_some()),
    });
    let key = Key::Object(ObjectKey::Node(name.clone()));
    (settings != *stored).then(|| Entry::json(&key, &settings))
}
