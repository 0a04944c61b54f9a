//! Manages a workload's retired containers, which are queued for removal, and releases container
//! names that were reserved but not used.

use super::restart::backoff;
use super::{Slot, Workload};
use crate::domain::ids::ContainerName;
use crate::domain::record::container::ContainerRecord;
use crate::domain::runtime::container::Observation;
use crate::domain::time::BootInstant;

impl Workload {
    /// Queues `container` for removal. `observation` is its last observed state.
    pub fn retire(&mut self, container: ContainerRecord, observation: Observation) {
        let container = ContainerRecord { manifest: None, ..container };
        if self.record.retired.is_empty() {
            self.set_observation(Slot::Retired, observation);
        }
        if !self.cleanup.removal_error.is_empty() {
            // An earlier removal failed. Cancel the backoff so that the newly retired container is
            // tried right away.
            self.cleanup.retired_deadline = None;
        }
        self.cleanup.failed_removals = 0;
        self.record.retired.push(container);
        self.persist.dirty = true;
    }

    /// Records that removing the first retired container failed. The other retired containers are
    /// tried first, because one of them may be running. The delay between rounds doubles each time.
    pub fn on_removal_failed(&mut self, error: String, now: BootInstant) {
        let may_be_running = self.may_be_running(Slot::Retired);
        self.mark_retired_not_running();
        if let Some(first) = self.record.retired.first().filter(|_| may_be_running) {
            self.cleanup.running_retired.push(first.name.clone());
        }
        self.cleanup.removal_error = error;
        self.cleanup.failed_removals = self.cleanup.failed_removals.saturating_add(1);
        let has_others = self.record.retired.len() > 1;
        if has_others {
            self.record.retired.rotate_left(1);
            self.set_observation(Slot::Retired, Observation::Unknown);
            self.persist.dirty = true;
        } else {
            self.mark_stale(Slot::Retired);
        }
        let rounds = self.cleanup.failed_removals / self.record.retired.len().max(1);
        self.cleanup.retired_deadline = (rounds > 0).then(|| now + backoff::removal_delay(rounds));
    }

    /// Returns the name of the container that replaced `old` in an update or rebuild, if both have
    /// run.
    pub fn replaced_by(&self, old: &ContainerRecord) -> Option<&ContainerName> {
        let current = self.record.current.as_ref()?;
        let created_for = |container: &ContainerRecord| (container.generation, container.rebuild);
        let is_newer = created_for(current) > created_for(old) && old.run.is_some();
        (is_newer && current.run.is_some()).then_some(&current.name)
    }

    /// Returns true if any container awaiting removal may be running, because it was observed
    /// running or has not been inspected yet.
    pub fn retired_may_be_running(&self) -> bool {
        let inspected = self.cleanup.failed_removals.max(1);
        let has_uninspected = self.record.retired.len() > inspected;
        self.may_be_running(Slot::Retired)
            || has_uninspected
            || !self.cleanup.running_retired.is_empty()
    }

    /// Records that the first container awaiting removal is not running.
    pub fn mark_retired_not_running(&mut self) {
        if let Some(first) = self.record.retired.first() {
            self.cleanup.running_retired.retain(|name| *name != first.name);
        }
    }

    /// Cancels the removal backoff, because an event arrived for a container that could not be
    /// removed.
    pub fn retry_removals(&mut self) {
        self.cleanup.retired_deadline = None;
        self.cleanup.failed_removals = 0;
        self.mark_stale(Slot::Retired);
    }

    /// Records that the container called `name` was created and that its ID is in the workload's
    /// record.
    pub fn on_created(&mut self, slot: Slot, name: ContainerName) {
        self.names.unconfirmed_creates.retain(|unconfirmed| *unconfirmed != name);
        if slot != Slot::Retired {
            self.names.resolved.push(name);
        }
    }

    /// Records that the result of a create is unknown, so the engine may still create a container
    /// under the reserved name.
    pub fn mark_create_unconfirmed(&mut self) {
        if let Some(next) = &self.record.next
            && !self.names.unconfirmed_creates.contains(&next.name)
        {
            self.names.unconfirmed_creates.push(next.name.clone());
        }
    }

    /// Releases the reserved container name if no container has it and no unconfirmed create is
    /// pending. A name whose container has disappeared is also released, so that one name never
    /// refers to two containers.
    pub fn release_reserved_name(&mut self) {
        let Some(next) = &self.record.next else { return };
        let may_be_created =
            next.id.is_none() && self.names.unconfirmed_creates.contains(&next.name);
        let absent =
            self.observed.next == Observation::Absent && !self.observed.stale[Slot::Next as usize];
        if absent && !may_be_created {
            self.names.resolved.push(next.name.clone());
            self.record.next = None;
            self.persist.dirty = true;
        }
    }

    /// Queues the container in `slot` for removal.
    pub fn retire_slot(&mut self, slot: Slot) {
        if slot == Slot::Next {
            self.release_reserved_name();
        }
        let taken = match slot {
            Slot::Current => self.record.current.take(),
            Slot::Next => self.record.next.take(),
            Slot::Previous => self.record.previous.take().map(|previous| previous.container),
            Slot::Retired => None,
        };
        let may_exist = |one: &ContainerRecord| slot == Slot::Next || one.id.is_some();
        if let Some(container) = taken.filter(may_exist) {
            let stale = self.observed.stale[slot as usize];
            let observation =
                if stale { Observation::Unknown } else { self.observation(slot).clone() };
            self.set_observation(slot, Observation::Unknown);
            self.retire(container, observation);
        }
    }

    /// Drops the first container from the removal queue, because it no longer exists on the engine.
    pub fn pop_retired(&mut self) {
        self.mark_retired_not_running();
        if !self.record.retired.is_empty() {
            let gone = self.record.retired.remove(0);
            let may_be_created = self.names.unconfirmed_creates.contains(&gone.name);
            self.names.unconfirmed_creates.retain(|name| *name != gone.name);
            let names =
                if may_be_created { &mut self.names.recheck } else { &mut self.names.resolved };
            names.push(gone.name);
            self.persist.dirty = true;
        }
        self.set_observation(Slot::Retired, Observation::Unknown);
        self.cleanup.retired_deadline = None;
        self.cleanup.removal_error.clear();
        self.cleanup.failed_removals = 0;
    }
}
