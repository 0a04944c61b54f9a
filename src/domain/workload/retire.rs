//! Manages a workload's retired containers: those that are no longer needed and are queued for
//! removal.

use super::restart::backoff;
use super::{Slot, Workload};
use crate::domain::ids::ContainerName;
use crate::domain::record::ContainerRecord;
use crate::domain::runtime::Observation;
use crate::domain::runtime::anonymous_volume::VolumeCleanup;
use crate::domain::time::BootInstant;

/// Progress in removing a workload's old containers and its network.
#[derive(Debug, Default)]
pub struct CleanupState {
    /// The next deadline for the first container in the workload's removal queue: either its forced
    /// removal after the stop signal, or the retry of a failed removal.
    pub retired_deadline: Option<BootInstant>,
    /// No container is removed before this time, because the store failed to write the journal
    /// entry for the removal.
    pub removal_retry_at: Option<BootInstant>,
    /// The error from the last failed attempt to remove one of the workload's old containers.
    pub removal_error: String,
    /// Old containers that could not be removed and were running when last inspected.
    pub(super) running_retired: Vec<ContainerName>,
    /// Number of consecutive failed container removals. Once it reaches the number of containers
    /// queued for removal, each has been tried.
    pub failed_removals: usize,
    /// True once the application's network has been removed during this workload's removal.
    pub network_removed: bool,
    /// Which of the volumes for the image's `VOLUME` paths have already been deleted during this
    /// workload's removal.
    pub(super) volumes_removed: Option<VolumeCleanup>,
}

impl Workload {
    /// Returns the progress in removing the workload's old containers and its network.
    pub fn cleanup(&self) -> &CleanupState {
        &self.cleanup
    }

    /// Queues `container` for removal. `observation` is its last observed state.
    pub(super) fn retire(&mut self, container: ContainerRecord, observation: Observation) {
        let container = ContainerRecord { manifest: None, ..container };
        if self.record.retired.is_empty() {
            self.set_observation(Slot::Retired, observation);
        }
        if !self.cleanup.removal_error.is_empty() {
            // An earlier container removal failed. Cancel the backoff so that removing the newly
            // queued container is tried right away.
            self.cleanup.retired_deadline = None;
        }
        self.cleanup.failed_removals = 0;
        self.record.edit().retired.push(container);
    }

    /// Records that removing the first container in the workload's removal queue failed. The other
    /// queued containers are tried before it is retried, because one of them may be running. The
    /// delay between rounds doubles each time.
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
            self.record.edit().retired.rotate_left(1);
            self.set_observation(Slot::Retired, Observation::Unknown);
        } else {
            self.mark_stale(Slot::Retired);
        }
        let rounds = self.cleanup.failed_removals / self.record.retired.len().max(1);
        self.cleanup.retired_deadline = (rounds > 0).then(|| now + backoff::removal_delay(rounds));
    }

    /// Returns the name of the container that replaced `old` in an update, if both have run.
    pub fn replaced_by(&self, old: &ContainerRecord) -> Option<&ContainerName> {
        let current = self.record.current.as_ref()?;
        let is_newer = current.generation > old.generation && old.run.is_some();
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
    pub(super) fn mark_retired_not_running(&mut self) {
        if let Some(first) = self.record.retired.first() {
            self.cleanup.running_retired.retain(|name| *name != first.name);
        }
    }

    /// Cancels the removal backoff, because an event arrived for a container that could not be
    /// removed.
    pub(super) fn retry_removals(&mut self) {
        self.cleanup.retired_deadline = None;
        self.cleanup.failed_removals = 0;
        self.mark_stale(Slot::Retired);
    }

    /// Queues one of the workload's containers for removal. `slot` says which container, such as
    /// the current one or its replacement.
    pub(super) fn retire_slot(&mut self, slot: Slot) {
        if slot == Slot::Next {
            self.release_reserved_name();
        }
        let taken = match slot {
            _ if self.container_or_revision(slot).is_none() => None,
            Slot::Current => self.record.edit().current.take(),
            Slot::Next => self.record.edit().next.take().map(|next| *next),
            Slot::Previous => self.record.edit().previous.take().map(|target| target.container),
            Slot::Retired => None,
        };
        let may_exist = |container: &ContainerRecord| slot == Slot::Next || container.id.is_some();
        if let Some(container) = taken.filter(may_exist) {
            let observation = self.take_observation(slot);
            self.retire(container, observation);
        }
    }

    /// Drops the first container from the removal queue, because it no longer exists on the engine.
    pub fn pop_retired(&mut self) {
        self.mark_retired_not_running();
        if !self.record.retired.is_empty() {
            let gone = self.record.edit().retired.remove(0);
            let may_be_created = self.names.unconfirmed_creates.contains(&gone.name);
            self.names.unconfirmed_creates.retain(|name| *name != gone.name);
            let names =
                if may_be_created { &mut self.names.recheck } else { &mut self.names.resolved };
            names.push(gone.name);
        }
        self.set_observation(Slot::Retired, Observation::Unknown);
        self.cleanup.retired_deadline = None;
        self.cleanup.removal_error.clear();
        self.cleanup.failed_removals = 0;
    }

    /// Queues an unwanted container of the workload for removal. If a replacement has already been
    /// created, the replacement can become the current container.
    pub fn discard(&mut self, slot: Slot) {
        if slot == Slot::Current && self.needs_update() {
            // The old revision's restart backoff does not apply to the new revision.
            self.record.edit().backoff = Default::default();
        }
        self.retire_slot(slot);
        self.promote_if_created();
    }

    /// Forgets the current container, which no longer exists, so that a new one is created.
    pub fn forget_current(&mut self) {
        self.record.edit().current = None;
        self.set_observation(Slot::Current, Observation::Unknown);
    }

    /// Postpones a container removal because the store cannot write it to the crash-recovery
    /// journal. The workload's other operations continue. The agent also rewrites the workload's
    /// record, to detect when the store works again.
    pub fn postpone_removal(&mut self, until: BootInstant) {
        self.cleanup.removal_retry_at = Some(until);
        self.mark_dirty();
    }

    /// Records that the application's network was removed, or that the agent has given up on it.
    pub fn on_network_removal_done(&mut self) {
        self.cleanup.network_removed = true;
    }

    /// Cancels the delay before the workload's next engine operation, because the user asked to
    /// retry one of its crash-recovery journal entries.
    pub fn on_retry_requested(&mut self) {
        self.operation.retry_at = None;
        if !self.cleanup.removal_error.is_empty() {
            self.retry_removals();
        }
    }

    /// Gives up on removing the named container, because the user dropped the removal from the
    /// crash-recovery journal. If an engine operation is in flight, its result decides what happens
    /// to the container.
    pub fn abandon_removal(&mut self, name: &ContainerName) {
        if !self.is_busy() && self.record.retired.first().is_some_and(|first| first.name == *name) {
            self.names.unconfirmed_creates.retain(|unconfirmed| unconfirmed != name);
            self.pop_retired();
        }
    }
}
