//! The reconciler's in-memory state of one workload.
//!
//! The desired state (`record.desired`), the observed state (`observed`) and the agent's own
//! pending actions (`operation`, `record.requests`) are kept separate. Otherwise a requested stop
//! could not be told apart from a crash.
//!
//! Each submodule defines one part of the state and the methods that change it. The reconciler
//! reports what happened through those methods, and `reconcile::plan` decides what happens next.

mod adopt;
mod anonymous_volumes;
mod call_failure;
mod catalog;
mod cluster_lease;
mod compare;
mod cron;
pub mod dependency_state;
mod engine_lost;
mod events;
mod failure_log;
mod gpus;
pub mod health;
mod hooks;
mod names;
pub mod namespace_owner;
mod observe;
mod one_off;
mod operation;
mod persist;
mod poll;
mod ports;
mod previous_run;
mod pull;
mod resize;
pub mod restart;
mod retire;
mod rollout;
mod schedule;
mod stale_mount;
mod start;
mod stop;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{ContainerId, DnsLabel, Source, SpecHash, Uid, WorkloadKey};
use crate::domain::protocol::WorkloadAction;
use crate::domain::record::{ContainerRecord, Desired, WorkloadRecord};
use crate::domain::spec::WorkloadManifest;
use crate::domain::spec::hash::is_comparable;
use crate::domain::status::{Blocker, WorkloadStatus};

pub use catalog::CatalogGate;
pub use compare::Comparison;
pub use events::EventOutcome;
pub use operation::{Dispatch, InFlight, InFlightKind};
pub use rollout::release::ReleaseFailure;
pub use rollout::remove_first::RemoveFirstStage;
pub use rollout::rollback::UpdateFailure;
pub use schedule::DrainRank;
pub use start::FollowUp;
pub use stop::UserSignal;

/// Selects one of a workload's containers: the current one, the next one that will replace it, the
/// previous one kept for rollback, or a retired one that awaits removal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Slot {
    /// The workload's active container.
    Current,
    /// The new container that is being created to replace the workload's current one, or to be its
    /// first.
    Next,
    /// The first container in the workload's queue of old containers that await removal.
    Retired,
    /// The container to roll back to until an updated container has become stable.
    Previous,
}

impl Slot {
    /// A workload's current, next, previous and retired containers, in the order in which the agent
    /// inspects them.
    pub const ALL: [Self; 4] = [Self::Current, Self::Next, Self::Previous, Self::Retired];
    /// A workload's current, next and previous containers: all except those that await removal.
    pub const IN_USE: [Self; 3] = [Self::Current, Self::Next, Self::Previous];

    /// Returns true for a workload's current and next container, which are allowed to run.
    /// Containers that await removal or are kept for rollback are meant to be stopped.
    pub fn may_run(self) -> bool {
        matches!(self, Self::Current | Self::Next)
    }
}

/// Everything that the reconciler knows about one workload: its persisted record and its in-memory
/// state.
///
/// Large parts that most workloads lack, such as a failed update, are boxed to save memory.
#[derive(Debug)]
pub struct Workload {
    /// The part of the workload's state that is persisted.
    record: persist::TrackedRecord,
    /// The hash that an up-to-date container has.
    desired_hash: SpecHash,
    /// The external condition that keeps the workload from starting, if any.
    blocked_on: Option<Box<Blocker>>,
    /// Set while the workload's models and knowledge bases are not mounted with their latest
    /// content.
    catalog_gate: Option<Box<CatalogGate>>,
    /// The CPUs assigned to the workload while any workload has dedicated CPUs.
    assigned_cpus: Option<Arc<str>>,
    /// The last known state of each workload whose namespace this workload shares.
    namespace_owners: BTreeMap<DnsLabel, namespace_owner::OwnerState>,
    /// The workload's last published status.
    status: Option<Arc<WorkloadStatus>>,
    /// True if the workload is an interactive `bargee run` job whose connection to the CLI was lost
    /// because the agent restarted.
    has_lost_client: bool,
    persist: persist::PersistState,
    observed: observe::ObservedState,
    operation: operation::OperationState,
    schedule: schedule::ScheduleState,
    dependencies: dependency_state::DependencyState,
    lease: cluster_lease::LeaseState,
    pull: pull::PullState,
    /// Set while the agent follows the image's tag.
    poll: Option<Box<poll::PollState>>,
    names: names::NameTracking,
    restart: restart::RestartState,
    rollout: rollout::RolloutState,
    probe: health::ProbeState,
    hooks: hooks::HookState,
    stop: stop::StopState,
    cleanup: retire::CleanupState,
}

impl Workload {
    /// Creates a workload's in-memory state from a record that was loaded from the store or newly
    /// applied. None of its containers has been observed yet.
    pub fn new(mut record: WorkloadRecord) -> Self {
        let logged = failure_log::LoggedState::new(record.runs.crash_looping);
        Self {
            desired_hash: record.drop_unrecoverable_revisions(),
            record: persist::TrackedRecord::new(record),
            blocked_on: None,
            catalog_gate: None,
            assigned_cpus: None,
            namespace_owners: BTreeMap::new(),
            status: None,
            has_lost_client: false,
            persist: Default::default(),
            observed: Default::default(),
            operation: Default::default(),
            schedule: Default::default(),
            dependencies: Default::default(),
            lease: Default::default(),
            pull: Default::default(),
            poll: None,
            names: Default::default(),
            restart: restart::RestartState { logged, ..Default::default() },
            rollout: Default::default(),
            probe: Default::default(),
            hooks: Default::default(),
            stop: Default::default(),
            cleanup: Default::default(),
        }
    }

    /// Returns the workload's unique ID, which stays the same across updates.
    pub fn uid(&self) -> &Uid {
        &self.record.uid
    }

    /// Returns the workload's `application/name`. A new workload may reuse it during a removal.
    pub fn key(&self) -> &WorkloadKey {
        &self.record.manifest.key
    }

    /// Returns true if the workload's source is the cluster.
    pub fn is_from_cluster(&self) -> bool {
        self.record.source == Source::Cluster
    }

    /// Returns one of the workload's containers. Returns `None` if there is none, or only a saved
    /// spec from which a container will be recreated. `slot` says which container, such as the
    /// current one or its replacement.
    pub fn container(&self, slot: Slot) -> Option<&ContainerRecord> {
        let is_revision = |container: &ContainerRecord| {
            container.id.is_none() && matches!(slot, Slot::Current | Slot::Previous)
        };
        self.container_or_revision(slot).filter(|container| !is_revision(container))
    }

    /// Like [`Self::container`], but also returns a saved spec that has no container.
    fn container_or_revision(&self, slot: Slot) -> Option<&ContainerRecord> {
        match slot {
            Slot::Current => self.record.current.as_ref(),
            Slot::Next => self.record.next.as_deref(),
            Slot::Retired => self.record.retired.first(),
            Slot::Previous => self.record.previous.as_ref().map(|target| &target.container),
        }
    }

    /// Returns whether the container with this ID is the workload's current, next, previous or
    /// retired container.
    pub fn slot_of(&self, id: &ContainerId) -> Option<Slot> {
        Slot::ALL.into_iter().find(|&slot| self.container_id(slot) == Some(id))
    }

    /// Returns the container or saved spec in `slot` for modification. If there is one, the
    /// workload's record is marked as dirty.
    fn edit_container(&mut self, slot: Slot) -> Option<&mut ContainerRecord> {
        self.container_or_revision(slot)?;
        let record = self.record.edit();
        match slot {
            Slot::Current => record.current.as_mut(),
            Slot::Next => record.next.as_deref_mut(),
            Slot::Retired => record.retired.first_mut(),
            Slot::Previous => record.previous.as_mut().map(|target| &mut target.container),
        }
    }

    /// Returns the ID of one of the workload's containers, if the engine has reported it. `slot`
    /// says which container, such as the current one or its replacement.
    pub fn container_id(&self, slot: Slot) -> Option<&ContainerId> {
        self.container(slot)?.id.as_ref()
    }

    /// Returns the manifest that one of the workload's containers was created from, if it is still
    /// known. `slot` says which container, such as the current one or its replacement.
    pub fn manifest_of(&self, slot: Slot) -> Option<&Arc<WorkloadManifest>> {
        self.manifest_for(self.container(slot)?)
    }

    fn manifest_for<'a>(
        &'a self,
        container: &'a ContainerRecord,
    ) -> Option<&'a Arc<WorkloadManifest>> {
        let is_old =
            container.spec_hash != self.desired_hash && is_comparable(&container.spec_hash);
        if is_old { container.manifest.as_ref() } else { Some(&self.record.manifest) }
    }

    /// Returns the hash that an up-to-date container has.
    pub fn desired_hash(&self) -> &SpecHash {
        &self.desired_hash
    }

    /// Returns true if the current container was created from the desired spec.
    pub fn current_has_desired_spec(&self) -> bool {
        self.record.current.as_ref().is_some_and(|current| current.spec_hash == self.desired_hash)
    }

    /// Returns the workload's last published status.
    pub fn status(&self) -> Option<&Arc<WorkloadStatus>> {
        self.status.as_ref()
    }

    /// Records that `status` was published.
    pub fn on_published(&mut self, status: Arc<WorkloadStatus>) {
        self.status = Some(status);
        self.restart.unpublished_exit = None;
    }

    /// Updates the workload's in-memory state after a change to its desired state was committed,
    /// canceling pending waits and retries. `action` is the user's request that caused the change,
    /// if any.
    pub fn reset_for_new_spec(&mut self, action: Option<&WorkloadAction>) {
        // The next reconcile pass determines what the new desired state has to wait for.
        self.catalog_gate = None;
        self.has_lost_client &= self.record.desired == Desired::Running;
        match action {
            Some(WorkloadAction::Rebuild) => {
                self.rollout.stopped_until_pulled = !self.may_be_running(Slot::Current)
            }
            // Do not run an outdated container again on the way to its update. If a pull is already
            // under way, though, the user does not want to wait for the image.
            Some(WorkloadAction::Start | WorkloadAction::Restart) => {
                self.rollout.stopped_until_pulled =
                    self.needs_update() && !self.may_be_running(Slot::Current) && !self.is_pulling()
            }
            _ => {}
        }
        let starts = action == Some(&WorkloadAction::Start) && !self.is_alive();
        if starts || self.record.desired != Desired::Running {
            self.dependencies.revoke_admission();
        }
        self.desired_hash = self.record.desired_hash();
        self.update_observed_generation();
        self.blocked_on = None;
        self.operation.reset_retries();
        self.rollout.reset_checks();
        if action == Some(&WorkloadAction::Rebuild) {
            self.rollout.window = rollout::window::WindowState::Overridden;
        }
        self.forget_call_failure();
        self.operation.engine_restart_waits.clear();
        self.restart.recent_exits.clear();
    }
}
