//! Tracks whether a container that shares another workload's network namespace still has a network.
//!
//! The container that owns the namespace (the network owner) gets a new namespace at each start,
//! and the old one loses its interfaces. A container that shares the namespace is therefore labeled
//! with the owner's container ID and start time, and is replaced once the owner exits or restarts.
//! The label survives agent restarts and reboots, and is never compared with the current time.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{ContainerId, DnsLabel, WorkloadKey};
use crate::domain::record::ContainerRecord;
use crate::domain::runtime::ContainerState;
use crate::domain::runtime::container::NamespaceOwner;
use crate::domain::spec::{Condition, UnmetDependency};
use crate::domain::workload::{Slot, Workload};

/// The state of a workload, as seen by the workloads that share its network namespace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnerState {
    /// The network owner's container is about to stop, or has to be inspected first.
    Unknown,
    /// The network owner's container is running.
    Running(NamespaceOwner),
    /// The network owner is not running. Holds the ID of its container, if it has one.
    Stopped(Option<ContainerId>),
}

impl Workload {
    /// Returns this workload's state for the workloads that share its network namespace.
    pub fn owner_state(&self) -> OwnerState {
        if self.needs_inspect(Slot::Current) || self.is_being_stopped() {
            return OwnerState::Unknown;
        }
        let Some(details) = self.details(Slot::Current) else { return OwnerState::Stopped(None) };
        match &details.state {
            ContainerState::Running | ContainerState::Paused => {
                OwnerState::Running(NamespaceOwner {
                    name: self.key().name.clone(),
                    container: details.id.clone(),
                    started_at_ns: details.started_at_ns,
                })
            }
            state if state.is_live() => OwnerState::Unknown,
            _ => OwnerState::Stopped(Some(details.id.clone())),
        }
    }

    /// Returns the workloads whose network namespace one of this workload's containers shares, or
    /// will share once it is created.
    pub fn namespace_owner_names(&self) -> BTreeSet<DnsLabel> {
        let record = &self.record;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let containers = record.current.iter().chain(record.next.as_deref()).chain(previous);
        let older = containers.filter_map(|one: &ContainerRecord| one.manifest.as_ref());
        let declared = older.chain([&record.manifest]).filter_map(|one| one.spec.network.owner());
        let joined = Slot::IN_USE.into_iter().filter_map(|slot| self.joined_owner(slot));
        declared.chain(joined.map(|owner| &owner.name)).cloned().collect()
    }

    /// Returns the last known state of the network owner `name`, if this workload has that owner.
    pub fn namespace_owner_state(&self, name: &DnsLabel) -> Option<&OwnerState> {
        self.namespace_owners.get(name)
    }

    /// Stores the states of the workloads that [`Self::namespace_owner_names`] returned.
    pub fn set_namespace_owners(&mut self, states: BTreeMap<DnsLabel, OwnerState>) {
        self.namespace_owners = states;
        if self.has_lost_namespace(Slot::Current) {
            // Check the dependency conditions again before the restart, because the workload may
            // need more than a running network owner, such as a healthy VPN tunnel.
            self.dependencies.revoke_admission();
        }
    }

    /// Returns the ID and start time of the container whose network namespace the container in
    /// `slot` joined.
    fn joined_owner(&self, slot: Slot) -> Option<&NamespaceOwner> {
        let owner = self.details(slot)?.labels.as_ref()?.namespace_owner.as_deref()?;
        // Ignore the label unless the manifest shares a network namespace, because a container can
        // also inherit the label from an image made with `docker commit`.
        let is_declared = self.manifest_of(slot).is_none_or(|it| it.spec.network.owner().is_some());
        is_declared.then_some(owner)
    }

    /// Returns true if the container in `slot` shares the network namespace of a container that has
    /// since stopped or restarted.
    pub fn has_lost_namespace(&self, slot: Slot) -> bool {
        self.joined_owner(slot).is_some_and(|joined| {
            match self.namespace_owners.get(&joined.name) {
                Some(OwnerState::Running(owner)) => owner != joined,
                Some(OwnerState::Stopped(_)) => true,
                Some(OwnerState::Unknown) | None => false,
            }
        })
    }

    /// Returns true if this workload's current container shares the network namespace of a
    /// container that has since been removed or replaced.
    pub fn is_namespace_owner_replaced(&self) -> bool {
        let Some(joined) = self.joined_owner(Slot::Current) else { return false };
        match self.namespace_owners.get(&joined.name) {
            Some(OwnerState::Running(owner)) => owner.container != joined.container,
            Some(OwnerState::Stopped(container)) => container.as_ref() != Some(&joined.container),
            Some(OwnerState::Unknown) | None => false,
        }
    }

    /// Returns the container ID and start time of the workload `name`, if it is running and this
    /// workload shares its network namespace.
    pub fn running_namespace_owner(&self, name: &DnsLabel) -> Option<&NamespaceOwner> {
        match self.namespace_owners.get(name)? {
            OwnerState::Running(owner) => Some(owner),
            OwnerState::Stopped(_) | OwnerState::Unknown => None,
        }
    }

    /// Returns true if the container in `slot` cannot start yet, because the workload whose network
    /// namespace it shares is not known to be running.
    pub fn start_awaits_namespace_owner(&self, slot: Slot) -> bool {
        self.joined_owner(slot).is_some_and(|it| self.running_namespace_owner(&it.name).is_none())
    }

    /// Returns true if this workload's next container cannot be created yet, because the workload
    /// whose network namespace it will share is not known to be running.
    pub fn create_awaits_namespace_owner(&self) -> bool {
        let name = self.next_manifest().spec.network.owner();
        name.is_some_and(|name| self.running_namespace_owner(name).is_none())
    }

    /// Returns the workload's network owners that are not running, for display in its status.
    pub fn stopped_namespace_owners(&self) -> Vec<UnmetDependency> {
        let owners = self.namespace_owners.iter();
        let stopped = owners.filter(|(_, state)| matches!(state, OwnerState::Stopped(_)));
        let unmet = stopped.map(|(name, _)| UnmetDependency {
            key: WorkloadKey { application: self.key().application.clone(), name: name.clone() },
            condition: Condition::Running,
            is_being_replaced: false,
        });
        unmet.collect()
    }
}
