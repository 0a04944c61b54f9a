//! In-memory state that links one workload to its dependencies and dependents.
//!
//! None of this state is persisted. After an agent restart, a workload that is not running waits
//! for its dependencies like a new one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::domain::ids::{SpecHash, Uid, WorkloadKey};

use crate::domain::record::Desired;
use crate::domain::spec::dependency::{Condition, UnmetDependency};
use crate::domain::status::state::State;
use crate::domain::status::workload::WorkloadStatus;
use crate::domain::time::BootInstant;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// A workload's current relation to its dependencies and dependents.
#[derive(Debug, Default)]
pub struct DependencyState {
    /// The generation whose dependencies were met, so that it was allowed to start. Its restarts do
    /// not wait for dependencies again, unless the workload was stopped on request or interrupted.
    pub admitted_generation: Option<u64>,
    /// The revision that was last observed running. If it is older than the desired revision, the
    /// restart policy restarts it without waiting for dependencies, unless it was stopped on
    /// request or interrupted.
    pub last_running_revision: Option<SpecHash>,
    /// True if the old revision exited while the desired revision was waiting for its dependencies.
    /// The old revision is kept running until the desired one may start.
    pub old_revision_active: bool,
    /// True if the workload is ready to start, but the maximum number of concurrent starts is
    /// already in flight.
    pub awaits_start_slot: bool,
    /// The CPUs assigned to the workload when any workload has dedicated CPUs. `None` means all
    /// CPUs.
    pub assigned_cpus: Option<Arc<str>>,
    /// The unmet dependencies that keep the workload from starting.
    pub unmet: Vec<UnmetDependency>,
    /// A workload that was stopped for a dependency's update waits for all its dependencies again.
    /// At this time the wait expires, if the workload had been allowed to start before.
    pub wait_expires_at: Option<BootInstant>,
    /// The dependents that block this workload's removal or stop.
    pub blocking_dependents: Vec<WorkloadKey>,
    /// True if the workload must stop only after its dependents have stopped.
    pub stops_after_dependents: bool,
    /// The workload's position in the stop order of a drain.
    pub drain_rank: Option<DrainRank>,
    /// The readiness that was last reported to the workload's dependents.
    pub readiness: Readiness,
    /// The dependents that block this workload's update or are stopped for it.
    pub affected_dependents: BTreeSet<Uid>,
    /// When this workload's update stops waiting for one of the dependents that block it.
    pub dependents_wait_deadline: Option<BootInstant>,
    /// The dependencies whose pending updates affect this workload.
    pub affected_by: BTreeSet<Uid>,
    /// The dependencies for whose updates this workload is stopped. It does not start again until
    /// those updates have finished.
    pub stopped_for: BTreeSet<Uid>,
}

impl DependencyState {
    /// Records that `generation` was allowed to start or is running, so it no longer waits for its
    /// dependencies.
    pub fn admit(&mut self, generation: u64) {
        self.admitted_generation = Some(generation);
        self.wait_expires_at = None;
    }

    /// Returns true if the workload was recently stopped for a dependency's update, and so waits
    /// for its dependencies again.
    pub fn waits_after_dependency_update(&self) -> bool {
        !self.stopped_for.is_empty() || self.wait_expires_at.is_some()
    }

    /// Makes the workload wait for its dependencies again before its next start.
    pub fn revoke_admission(&mut self) {
        (self.admitted_generation, self.last_running_revision, self.wait_expires_at) =
            (None, None, None);
    }
}

/// The state of a workload as seen by its dependents. Dependents are requeued when it changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Readiness {
    /// Whether the workload meets each dependency condition, indexed by `Condition`.
    conditions_met: [bool; 4],
    /// True if the workload is about to be replaced by a new revision.
    pub update_pending: bool,
    /// True if the workload needs its own dependencies, because it is running or about to start.
    pub needs_dependencies: bool,
    /// True if the workload is running and its next revision is not ready to start yet.
    pub preparing_update: bool,
}

impl Readiness {
    /// Computes what dependents see of `workload`, whose published status is `status`.
    /// `is_update_stalled` is true if its next revision may not arrive for an unknown time.
    pub fn new(
        workload: &Workload,
        status: &WorkloadStatus,
        needs_dependencies: bool,
        is_update_stalled: bool,
    ) -> Self {
        // If an event arrived and the container has not been inspected since, it may already have
        // exited.
        let is_up_to_date =
            status.state != State::RunningOk || !workload.needs_inspect(Slot::Current);
        let all = [Condition::Running, Condition::Healthy, Condition::Succeeded, Condition::Failed];
        Self {
            conditions_met: all.map(|condition| is_up_to_date && condition.is_met_by(Some(status))),
            update_pending: workload.record.desired == Desired::Running
                && workload.needs_update()
                && !is_update_stalled,
            needs_dependencies,
            preparing_update: workload.is_preparing_update(),
        }
    }

    /// Returns the parts of a dependent's readiness that determine whether it blocks the update of
    /// a dependency.
    pub fn update_blocking_flags(&self) -> [bool; 3] {
        [self.needs_dependencies, self.update_pending, self.preparing_update]
    }

    /// Returns true if the workload meets `condition`, so a dependent waiting for it may start.
    pub fn meets(&self, condition: Condition) -> bool {
        self.conditions_met[condition as usize]
    }
}

impl Workload {
    /// Returns true if the workload was allowed to start and does not have to wait for its
    /// dependencies again.
    pub fn is_admitted(&self) -> bool {
        let is_desired_admitted =
            self.dependencies.admitted_generation == Some(self.record.generation);
        let was_admitted = is_desired_admitted || self.is_on_old_revision() && !self.needs_update();
        was_admitted && !self.dependencies.waits_after_dependency_update()
    }

    /// Returns true if the current container is from an older revision than the desired one, and
    /// that revision has been observed running.
    pub fn is_on_old_revision(&self) -> bool {
        let hash = self.record.current.as_ref().map(|current| &current.spec_hash);
        hash.is_some()
            && hash != Some(&self.desired_hash)
            && hash == self.dependencies.last_running_revision.as_ref()
    }

    /// Returns true if a container of the workload may be running or is being started. Containers
    /// on a lost engine do not count, because they cannot be observed or stopped.
    pub fn is_alive(&self) -> bool {
        let is_starting = self
            .operation
            .in_flight
            .as_ref()
            .is_some_and(|f| matches!(f.kind, InFlightKind::Start(_)));
        let may_be_running = self.may_be_running(Slot::Current) || self.may_be_running(Slot::Next);
        is_starting || may_be_running && !self.is_engine_lost()
    }

    /// Returns true if the running container will be replaced as soon as the new image is pulled
    /// and the new container is created.
    fn is_preparing_update(&self) -> bool {
        let should_run = self.record.desired == Desired::Running && self.is_alive();
        let needs_next =
            self.needs_update() && !self.previous_matches_desired() && self.blocked_on.is_none();
        let is_ready = match self.recreate_on_restart {
            true => self.preflight_passed(),
            false => self.observed.next.details().is_some(),
        };
        should_run && needs_next && !is_ready
    }

    /// Returns true if the workload's update is in progress and nothing is known that would delay
    /// it for long.
    pub fn is_being_replaced(&self) -> bool {
        let is_due = self.needs_update() || self.record.current.is_none();
        let survived_sigkill =
            self.stop.killed.is_some() && self.stop.killed == self.record.requests.stop;
        let is_failing = self.record.backoff.failures > 0
            || self.operation.unknown_results > 0
            || survived_sigkill;
        let is_waiting = self.pull.active || self.blocked_on.is_some() || self.is_engine_lost();
        self.record.desired == Desired::Running && is_due && !is_failing && !is_waiting
    }
}

/// A workload's position in the stop order of a drain. Workloads with the same rank are stopped in
/// parallel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DrainRank {
    start_order: Reverse<(u8, u32)>,
    /// Number of dependency edges between this workload and a dependent with the same
    /// `start_order`. Dependents stop first.
    dependency_depth: u32,
}

impl DrainRank {
    /// Returns a workload's rank without regard to dependencies: the workload that starts last
    /// stops first. This is the only definition of that order.
    fn from_start_order(workload: &Workload) -> Self {
        let start_order = Reverse((
            workload.record.source.reconcile_order(),
            workload.record.manifest.spec.schedule,
        ));
        Self { start_order, dependency_depth: 0 }
    }

    /// Returns the workload's rank in the current drain, in which no workload stops before its
    /// dependents.
    pub fn in_drain(workload: &Workload) -> Self {
        workload.dependencies.drain_rank.unwrap_or_else(|| Self::from_start_order(workload))
    }

    /// Returns the rank that is stopped directly after this one.
    pub fn after(self) -> Self {
        Self { dependency_depth: self.dependency_depth + 1, ..self }
    }
}
