//! Adopts containers that are not in a workload's record, which happens after the store was
//! rebuilt or could not write.

use crate::domain::ids::{ContainerName, SpecHash};
use crate::domain::record::{ContainerRecord, Desired};
use crate::domain::runtime::{ContainerState, ContainerSummary, Observation};
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

impl Workload {
    /// Returns the containers in the engine's list that have the workload's labels but are not in
    /// its persisted record.
    pub fn untracked(&self) -> &[ContainerSummary] {
        &self.observed.untracked
    }

    /// Forgets those containers missing from the workload's record that are already being removed,
    /// so that they are not adopted.
    pub fn ignore_untracked(&mut self, is_being_removed: impl Fn(&ContainerName) -> bool) {
        self.observed.untracked.retain(|summary| !is_being_removed(&summary.labels.container_name));
    }

    /// Handles containers that have the workload's labels but are not in its record. The agent
    /// adopts the best of them if it is better than the current container, and queues the others
    /// for removal. Returns the names of the queued containers.
    pub fn resolve_untracked(&mut self, context: Context) -> Vec<String> {
        let mut untracked = std::mem::take(&mut self.observed.untracked);
        untracked.sort_by_key(|summary| (self.preference_for(summary), summary.labels.generation));
        // Adopt a container that is missing from the workload's record even if a name is already
        // reserved for a new one. Otherwise the agent would remove a running container in favor of
        // one that does not exist yet.
        let may_adopt =
            self.container_id(Slot::Next).is_none() && self.record.desired != Desired::Deleted;
        if let Some(best) = untracked.pop_if(|best| may_adopt && self.is_better(best)) {
            self.adopt_untracked(ContainerRecord::from_summary(&best), context);
        }
        for duplicate in &untracked {
            self.retire(ContainerRecord::from_summary(duplicate), Observation::Unknown);
        }
        untracked.iter().map(|summary| summary.labels.container_name.to_string()).collect()
    }

    /// Returns true if `hash` is the hash of the workload's desired spec. Returns false while a
    /// failed update to that spec is waiting to be retried.
    pub(super) fn is_desired_spec(&self, hash: &SpecHash) -> bool {
        *hash == self.desired_hash && !self.update_in_backoff()
    }

    fn preference_for(&self, summary: &ContainerSummary) -> Preference {
        Preference {
            has_desired_spec: self.is_desired_spec(&summary.labels.spec_hash),
            is_running: summary.state == ContainerState::Running,
        }
    }

    /// Returns true if `candidate`, a container that is missing from the workload's record, should
    /// replace the workload's current container.
    fn is_better(&self, candidate: &ContainerSummary) -> bool {
        let Some(current) = &self.record.current else { return true };
        if let Some(revision) = self.revision_to_recreate() {
            // Adopt a container that is missing from the workload's record if it has the current
            // revision's spec, or is the new container of an update.
            let hash = &candidate.labels.spec_hash;
            return revision.spec_hash == *hash || self.is_desired_spec(hash);
        }
        let own = Preference {
            has_desired_spec: self.is_desired_spec(&current.spec_hash),
            is_running: self.is_in_state(Slot::Current, &ContainerState::Running),
        };
        self.is_absent(Slot::Current) || self.preference_for(candidate) > own
    }

    fn adopt_untracked(&mut self, found: ContainerRecord, context: Context) {
        if let Some(current) = self.container(Slot::Current)
            && !self.is_absent(Slot::Current)
            && self.needs_update()
            && current.spec_hash != found.spec_hash
        {
            // The adopted container was created for an update that is missing from the workload's
            // record. The agent still rolls that update back if the container fails before it is
            // stable.
            self.retire_slot(Slot::Next);
            self.record.edit().next = Some(Box::new(found));
            self.set_observation(Slot::Next, Observation::Unknown);
            return;
        }
        // If an engine outage stopped the container in the workload's record, assume that the
        // outage also stopped the container that the agent is adopting in its place.
        let exit = self.record.runs.last_exit.as_ref();
        self.observed.missed_events |=
            exit.is_some_and(|exit| exit.forces_restart() && exit.code().is_none());
        self.adopt_as_current(found, context);
    }

    /// Makes `found` the workload's current container. `found` has the workload's labels but was
    /// not in the workload's persisted record.
    fn adopt_as_current(&mut self, found: ContainerRecord, context: Context) {
        if self.recreates_on_restart(context) && !self.may_be_running(Slot::Current) {
            self.retire_for_restart(context);
        }
        let hash = &found.spec_hash;
        let is_other = |revision: &ContainerRecord| revision.spec_hash != *hash;
        if self.revision_to_recreate().is_some_and(is_other) {
            self.retire_for_update(context);
        }
        let previous = self.record.previous.as_ref().map(|previous| &previous.container);
        let is_rollback_target = previous.is_some_and(|p| p.id.is_none() && p.spec_hash == *hash);
        if self.has_no_container() && is_rollback_target && *hash != self.desired_hash {
            self.roll_back();
        }
        let revision = self.revision_to_recreate().cloned();
        self.retire_slot(Slot::Current);
        self.record.edit().current = Some(found);
        self.set_observation(Slot::Current, Observation::Unknown);
        if let Some(revision) = revision {
            self.inherit_revision(revision);
        }
        self.record.edit().runs.last_exit = None;
    }

    /// Adopts a container that the agent created while it used a different database, for a workload
    /// that has no container yet.
    pub fn adopt_foreign(&mut self, container: ContainerRecord) {
        self.record.edit().current = Some(container);
        self.set_observation(Slot::Current, Observation::Unknown);
        self.blocked_on = None;
    }
}

/// The sort key that decides which container the agent keeps when several have the same workload's
/// labels. The container with the greatest key is kept.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    has_desired_spec: bool,
    is_running: bool,
}
