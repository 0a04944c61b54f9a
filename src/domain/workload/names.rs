//! Tracks the container names of a workload that have an entry in the crash-recovery journal, until
//! it is certain whether a container exists under each.

use crate::domain::ids::{ContainerName, SpecHash};
use crate::domain::record::{ContainerRecord, Intent};
use crate::domain::runtime::{EngineError, EngineErrorKind, Observation};
use crate::domain::timing::Context;
use crate::domain::workload::{FollowUp, Slot, Workload};

/// Container names that the crash-recovery journal tracks because the engine may still create a
/// container under them.
#[derive(Debug, Default)]
pub(super) struct NameTracking {
    /// True if the engine reported that the reserved container name is already in use.
    pub(super) conflict: bool,
    /// Container names under which the engine may still create a container, because the result of a
    /// create is unknown or the agent crashed during it.
    pub(super) unconfirmed_creates: Vec<ContainerName>,
    /// Container names whose crash-recovery journal entries are resolved with the next write of the
    /// workload's record.
    pub(super) resolved: Vec<ContainerName>,
    /// Container names that have no container now, but for which the engine may still complete an
    /// interrupted create. Each is inspected once more.
    pub(super) recheck: Vec<ContainerName>,
}

impl Workload {
    /// Records that the container called `name` was created and that its ID is in the workload's
    /// record.
    pub(super) fn confirm_create(&mut self, slot: Slot, name: ContainerName) {
        self.names.unconfirmed_creates.retain(|unconfirmed| *unconfirmed != name);
        if slot != Slot::Retired {
            self.names.resolved.push(name);
        }
    }

    /// Records that the result of a container create is unknown, so the engine may still create a
    /// container under the reserved name.
    pub(super) fn mark_create_unconfirmed(&mut self) {
        if let Some(next) = &self.record.next
            && !self.names.unconfirmed_creates.contains(&next.name)
        {
            self.names.unconfirmed_creates.push(next.name.clone());
        }
    }

    /// Releases the reserved container name if no container has it and no unconfirmed create is
    /// pending. A name whose container has disappeared is also released, so that one name never
    /// refers to two containers.
    pub(super) fn release_reserved_name(&mut self) {
        let Some(next) = &self.record.next else { return };
        let may_be_created =
            next.id.is_none() && self.names.unconfirmed_creates.contains(&next.name);
        let absent = self.is_absent(Slot::Next) && !self.is_stale(Slot::Next);
        if absent && !may_be_created {
            self.names.resolved.push(next.name.clone());
            self.record.edit().next = None;
        }
    }

    /// Handles a container create that failed because the name reserved for it is in use.
    pub(super) fn on_name_conflict(
        &mut self,
        error: &EngineError,
        context: Context,
    ) -> Option<FollowUp> {
        self.names.conflict = !self.names.conflict;
        if self.names.conflict {
            self.mark_stale(Slot::Next);
            return None;
        }
        // The container name conflicted twice, yet no container of this workload has it. Give up
        // the name, so that the next create attempt generates a new one.
        self.mark_create_unconfirmed();
        self.set_observation(Slot::Next, Observation::Unknown);
        self.retire_slot(Slot::Next);
        self.on_attempt_failed(Slot::Next, error, context);
        // Engines also report a name conflict while they are still creating the container for a
        // client that is gone, such as a killed agent. A container list finds that container, most
        // likely before the next attempt.
        Some(FollowUp::Relist)
    }

    /// Handles an inspect by name that found a container without the workload's labels.
    pub fn on_name_taken(&mut self, slot: Slot, context: Context) {
        if slot == Slot::Retired {
            return self.pop_retired();
        }
        let is_superseded = self.is_superseded(Slot::Next);
        if let Some(next) = &self.record.next {
            self.names.resolved.push(next.name.clone());
            self.record.edit().next = None;
        }
        if !is_superseded {
            let text = "the name is taken by a container that bargee does not manage; that \
                        container was not changed";
            let error = EngineError::new(EngineErrorKind::Transient, "create container", "", text);
            self.on_attempt_failed(Slot::Next, &error, context);
        }
    }

    /// Keeps the crash-recovery journal entry for the container name `name` open, because the agent
    /// is using the name again.
    pub fn keep_journal_entry(&mut self, name: &ContainerName) {
        self.names.resolved.retain(|resolved| resolved != name);
    }

    /// Filters the container names whose crash-recovery journal entries are about to be closed,
    /// keeping only names that have an entry. Returns true if any names remain.
    pub fn retain_resolved_names(&mut self, has_entry: impl Fn(&ContainerName) -> bool) -> bool {
        self.names.resolved.retain(has_entry);
        !self.names.resolved.is_empty()
    }

    /// Takes the container names whose crash-recovery journal entries are resolved with the next
    /// write of the workload's record.
    pub fn take_resolved_names(&mut self) -> Vec<ContainerName> {
        std::mem::take(&mut self.names.resolved)
    }

    /// Takes the container names that must be inspected once more, because the engine may still
    /// complete an interrupted create under them.
    pub fn take_names_to_recheck(&mut self) -> Vec<ContainerName> {
        std::mem::take(&mut self.names.recheck)
    }

    /// Replays a crash-recovery journal entry by queuing the container that the entry names for
    /// removal. If the workload's record still uses that container, the container is kept and the
    /// entry is closed.
    pub fn replay(&mut self, intent: &Intent) {
        let Some(name) = intent.container_name() else { return };
        let has_name = |container: &ContainerRecord| container.name == *name;
        let is_reserved =
            self.record.next.as_ref().is_some_and(|next| has_name(next) && next.id.is_none());
        match intent {
            Intent::Create { .. } if is_reserved => {
                self.names.unconfirmed_creates.push(name.clone());
                self.retire_slot(Slot::Next);
            }
            // The agent was interrupted before it replaced the workload's container. The old
            // container is still the current one, so remove the new container, whatever its state.
            Intent::Replace { new, .. } if self.record.current.as_ref().is_some_and(has_name) => {
                self.names.resolved.push(name.clone());
                self.retire_by_name(new);
            }
            _ if self.owns(name) => self.names.resolved.push(name.clone()),
            Intent::Create { .. } => {
                self.names.unconfirmed_creates.push(name.clone());
                self.retire_by_name(name);
            }
            _ => self.retire_by_name(name),
        }
    }

    /// Returns true if the named container is the workload's current container, the one being
    /// created, or its rollback target.
    pub fn owns(&self, name: &ContainerName) -> bool {
        Slot::IN_USE.iter().any(|&slot| self.container(slot).is_some_and(|own| own.name == *name))
    }

    /// Queues the named container for removal, unless it is already queued or the workload owns it.
    /// The container is looked up by name instead of by an unverified ID, so that its labels have
    /// to confirm who owns it.
    fn retire_by_name(&mut self, name: &ContainerName) {
        if !self.record.containers().any(|container| container.name == *name) {
            self.retire(
                ContainerRecord::new(name.clone(), 0, SpecHash::new("")),
                Observation::Unknown,
            );
        }
    }

    /// Returns the container names under which the engine may still complete an earlier create.
    #[cfg(test)]
    pub fn unconfirmed_creates(&self) -> &[ContainerName] {
        &self.names.unconfirmed_creates
    }
}
