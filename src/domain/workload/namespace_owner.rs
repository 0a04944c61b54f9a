//! Tracks whether the network or IPC namespace that a container shares with another workload is
//! still in use by that workload.
//!
//! The container that owns the namespace (the namespace owner) gets a new one at each start, and an
//! old network namespace loses its interfaces. A container that shares a namespace is therefore
//! labeled with the owner's container ID and start time, and is replaced once the owner exits or
//! restarts. The label survives agent restarts and reboots, and is never compared with the current
//! time.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{ContainerId, DnsLabel, WorkloadKey};
use crate::domain::record::ContainerRecord;
use crate::domain::runtime::ContainerState;
use crate::domain::runtime::container::NamespaceOwner;
use crate::domain::spec::{Condition, UnmetDependency};
use crate::domain::workload::{Slot, Workload};

/// The state of a workload, as seen by the workloads that share its namespace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnerState {
    /// The namespace owner's container is about to stop, or has to be inspected first.
    Unknown,
    /// The namespace owner's container is running.
    Running(NamespaceOwner),
    /// The namespace owner is not running. Holds the ID of its container, if it has one.
    Stopped(Option<ContainerId>),
}

impl Workload {
    /// Returns this workload's state for the workloads that share its namespace.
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

    /// Returns the workloads whose namespace one of this workload's containers shares, or
    /// will share once it is created.
    pub fn namespace_owner_names(&self) -> BTreeSet<DnsLabel> {
        let record = &self.record;
        let previous = record.previous.iter().map(|previous| &previous.container);
        let containers = record.current.iter().chain(record.next.as_deref()).chain(previous);
        let older = containers.filter_map(|one: &ContainerRecord| one.manifest.as_ref());
        let manifests = older.chain([&record.manifest]);
        let declared = manifests.flat_map(|one| one.spec.namespace_owners());
        let joined = Slot::IN_USE.into_iter().flat_map(|slot| self.joined_owners(slot));
        declared.chain(joined.map(|owner| &owner.name)).cloned().collect()
    }

    /// Returns the last known state of the namespace owner `name`, if this workload has that owner.
    pub fn namespace_owner_state(&self, name: &DnsLabel) -> Option<&OwnerState> {
        self.namespace_owners.get(name)
    }

    /// Stores the states of the workloads that [`Self::namespace_owner_names`] returned.
    pub fn set_namespace_owners(&mut self, states: BTreeMap<DnsLabel, OwnerState>) {
        self.namespace_owners = states;
        if self.has_lost_namespace(Slot::Current) {
            // Check the dependency conditions again before the restart, because the workload may
            // need more than a running namespace owner, such as a healthy VPN tunnel.
            self.dependencies.revoke_admission();
        }
    }

    /// Returns the ID and start time of each container whose namespace the one in `slot` joined.
    fn joined_owners(&self, slot: Slot) -> impl Iterator<Item = &NamespaceOwner> {
        let labels = self.details(slot).and_then(|details| details.labels.as_ref());
        // Ignore the label unless the manifest shares a namespace, because a container can also
        // inherit the label from an image made with `docker commit`.
        labels.into_iter().flat_map(|labels| labels.namespace_owners.iter()).filter(move |_| {
            self.manifest_of(slot).is_none_or(|it| it.spec.namespace_owners().next().is_some())
        })
    }

    /// Returns true if the container in `slot` shares a namespace of a container that has since
    /// stopped or restarted.
    pub fn has_lost_namespace(&self, slot: Slot) -> bool {
        self.joined_owners(slot).any(|joined| match self.namespace_owners.get(&joined.name) {
            Some(OwnerState::Running(owner)) => owner != joined,
            Some(OwnerState::Stopped(_)) => true,
            Some(OwnerState::Unknown) | None => false,
        })
    }

    /// Returns true if this workload's current container shares a namespace of a container that has
    /// since been removed or replaced.
    pub fn is_namespace_owner_replaced(&self) -> bool {
        let mut owners = self.joined_owners(Slot::Current);
        owners.any(|joined| match self.namespace_owners.get(&joined.name) {
            Some(OwnerState::Running(owner)) => owner.container != joined.container,
            Some(OwnerState::Stopped(container)) => container.as_ref() != Some(&joined.container),
            Some(OwnerState::Unknown) | None => false,
        })
    }

    /// Returns the container ID and start time of the workload `name`, if it is running and this
    /// workload shares its namespace.
    pub fn running_namespace_owner(&self, name: &DnsLabel) -> Option<&NamespaceOwner> {
        match self.namespace_owners.get(name)? {
            OwnerState::Running(owner) => Some(owner),
            OwnerState::Stopped(_) | OwnerState::Unknown => None,
        }
    }

    /// Returns true if the container in `slot` cannot start yet, because one of its namespace
    /// owners is not known to be running.
    pub fn start_awaits_namespace_owner(&self, slot: Slot) -> bool {
        self.joined_owners(slot).any(|it| self.running_namespace_owner(&it.name).is_none())
    }

    /// Returns true if this workload's next container cannot be created yet, because one of its
    /// namespace owners is not known to be running.
    pub fn create_awaits_namespace_owner(&self) -> bool {
        let manifest = self.next_manifest();
        manifest.spec.namespace_owners().any(|name| self.running_namespace_owner(name).is_none())
    }

    /// Returns the workload's namespace owners that are not running, for display in its status.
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
