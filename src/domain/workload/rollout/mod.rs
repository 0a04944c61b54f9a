//! Replaces the container of a workload with a new revision, verifies it, and rolls back if it
//! fails.

pub mod failure_output;
mod in_place;
mod keep;
mod progress;
pub mod recreate;
pub(super) mod release;
pub(super) mod remove_first;
mod report;
pub(super) mod rollback;
mod snapshot;
mod undo;
mod undo_target;
pub(crate) mod verify;
pub(super) mod window;

use crate::domain::record::Desired;
use crate::domain::spec::hash::is_comparable;
use crate::domain::spec::{Network, Port};
use crate::domain::status::RejectedResize;
use crate::domain::time::BootInstant;
use crate::domain::workload::{RemoveFirstStage, Slot, Workload};

/// In-memory state of the current update.
#[derive(Debug, Default)]
pub struct RolloutState {
    /// True if the container was not running when the user requested a rebuild, or a start with a
    /// new spec, and has not run since. The container then stays stopped while the image is pulled.
    pub stopped_until_pulled: bool,
    /// The workload generation whose update has passed its preflight check, such as for free host
    /// ports.
    pub(super) preflight_generation: Option<u64>,
    /// The progress of the checks that an update with the strategy `remove-first` makes before it
    /// removes the old image.
    remove_first: RemoveFirstStage,
    /// True once the agent has tried to remove the image that the workload is leaving, to free disk
    /// space for the next image.
    is_image_evicted: bool,
    /// True if a rollback's pull of the old image has failed because the disk is full.
    rollback_needs_space: bool,
    /// True once the agent has tried to undo the failed update's changes to the engine.
    is_undone: bool,
    /// Whether `update.window` lets the update replace the container.
    pub(super) window: window::WindowState,
    /// The state of the other members, if the workload is part of a release.
    release: release::ReleaseState,
    /// The progress of the steps for `update.snapshot`.
    snapshot: snapshot::SnapshotState,
    /// True while the update must stay reversible, because it took a host port from a workload
    /// whose own update can still fail.
    pub(super) is_verification_held: bool,
    /// Whether the new container has missed its progress deadline.
    progress: progress::ProgressState,
    /// When the container has run for long enough with its latest resource limits, or after a
    /// requested restart.
    in_place_verified_at: Option<BootInstant>,
    /// When the workload's update last failed, if that was since the agent started.
    failed_at: Option<BootInstant>,
    /// The last change of the container's resource limits that the engine rejected since the agent
    /// started.
    pub rejected_resize: Option<RejectedResize>,
}

impl RolloutState {
    /// Forgets the results of the checks that precede an update, so that the next attempt repeats
    /// them.
    pub(super) fn reset_checks(&mut self) {
        self.preflight_generation = None;
        self.remove_first = RemoveFirstStage::Unchecked;
        self.is_image_evicted = false;
        self.rollback_needs_space = false;
        self.is_undone = false;
        self.window = window::WindowState::Unused;
        self.snapshot.completed = None;
    }
}

impl Workload {
    /// Returns the in-memory state of the current update.
    pub fn rollout(&self) -> &RolloutState {
        &self.rollout
    }

    /// Returns true if the current container should be replaced now, because it differs from the
    /// desired revision.
    pub fn needs_update(&self) -> bool {
        let Some(current) = &self.record.current else { return false };
        if self.is_update_postponed() || self.window_wait().is_some() {
            return false;
        }
        if self.update_in_backoff() || self.dependencies.old_revision_active {
            return false;
        }
        if !is_comparable(&current.spec_hash) {
            // The spec hash was computed by another agent version and cannot be compared. Use the
            // generation, so that an agent upgrade recreates nothing.
            return current.generation < self.record.generation;
        }
        current.spec_hash != self.desired_hash && current.generation <= self.record.generation
    }

    /// Returns true if the desired state has changed so that the given container of the workload
    /// should no longer be created or started. `slot` says which container, such as the current one
    /// or its replacement.
    pub fn is_superseded(&self, slot: Slot) -> bool {
        let is_outdated = match slot {
            // The current container is still wanted while the update's image is being pulled.
            Slot::Current => self.needs_update() && !self.is_pulling(),
            // The current container already matches the desired state, so no new one is needed.
            Slot::Next if !self.has_no_container() && !self.needs_update() => true,
            Slot::Next | Slot::Retired | Slot::Previous => self
                .container(slot)
                .is_some_and(|container| container.spec_hash != *self.next_hash()),
        };
        is_outdated || self.record.desired != Desired::Running
    }

    /// Returns the host ports that an update needs and that the running container does not already
    /// use.
    pub fn ports_to_check(&self) -> Vec<Port> {
        // Skip the check for free host ports if the old container is on the host network, because
        // it may itself be listening on any of them.
        let current = self.manifest_of(Slot::Current);
        let is_on_host = current.is_some_and(|manifest| manifest.spec.network == Network::Host);
        if !self.needs_update() || is_on_host {
            return Vec::new();
        }
        let details = self.details(Slot::Current).filter(|details| details.state.is_live());
        let in_use: Vec<_> = details
            .iter()
            .flat_map(|seen| &seen.ports)
            .map(|port| (port.host_port, port.protocol))
            .collect();
        let desired = self.record.manifest.spec.ports.iter();
        let is_new = |port: &&Port| {
            port.host_port.is_some_and(|number| !in_use.contains(&(number, port.protocol)))
        };
        desired.filter(is_new).cloned().collect()
    }

    /// Sets whether the workload's update must stay reversible even after the new container has run
    /// for long enough to count as stable.
    pub fn hold_verification(&mut self, is_held: bool) {
        self.rollout.is_verification_held = is_held;
    }

    /// Returns true if the preflight check for the update to the current generation has passed.
    pub fn preflight_passed(&self) -> bool {
        self.rollout.preflight_generation == Some(self.record.generation)
    }

    /// Records that the preflight check for the update to `generation` has passed.
    pub fn on_preflight_passed(&mut self, generation: u64) {
        self.rollout.preflight_generation = Some(generation);
    }
}
