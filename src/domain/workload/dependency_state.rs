//! In-memory state that links one workload to its dependencies and dependents.
//!
//! None of this state is persisted. After an agent restart, a workload that is not running waits
//! for its dependencies like a new one.

use std::collections::BTreeSet;

use crate::domain::ids::{SpecHash, Uid, WorkloadKey};
use crate::domain::time::Millis;
use crate::domain::timing::Context;
use crate::limits;

use crate::domain::protocol::SnapshotStep;
use crate::domain::record::Desired;
use crate::domain::runtime::{ContainerState, Observation};
use crate::domain::spec::{Condition, UnmetDependency};
use crate::domain::status::{BlockingDependents, State, WorkloadStatus};
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// A workload's current relation to its dependencies and dependents.
#[derive(Debug, Default)]
pub struct DependencyState {
    /// The last manifest generation that was allowed to start because the workload's dependencies
    /// were ready. Restarts of that generation do not wait for dependencies, unless the workload
    /// was stopped on request or interrupted.
    admitted_generation: Option<u64>,
    /// The spec hash of the workload's container that was last observed running. Even if the
    /// manifest has changed since, the agent restarts that container without waiting for
    /// dependencies, unless the workload was stopped on request or interrupted.
    last_running_revision: Option<SpecHash>,
    /// True if the old revision exited while the desired revision was waiting for its dependencies.
    /// The old revision is kept running until the desired one may start.
    pub(super) old_revision_active: bool,

    /// The unmet dependencies that keep the workload from starting.
    pub unmet: Vec<UnmetDependency>,
    /// The deadline for a workload that had already started and was then stopped for a dependency's
    /// update. Until this time, its restart waits for all its dependencies to be ready.
    pub wait_expires_at: Option<BootInstant>,
    /// The dependents that block this workload's removal or stop.
    pub blocking_dependents: BlockingDependents,
    /// True if the workload must stop only after its dependents have stopped.
    pub stops_after_dependents: bool,

    /// The readiness that was last reported to the workload's dependents.
    pub readiness: Readiness,
    /// The dependents that block this workload's update or are stopped for it.
    pub affected_dependents: BTreeSet<Uid>,
    /// When this workload's update stops waiting for one of the dependents that block it.
    pub(super) dependents_wait_deadline: Option<BootInstant>,
    /// The dependencies whose pending updates affect this workload.
    pub affected_by: BTreeSet<Uid>,
    /// The dependencies for whose updates this workload is stopped. It does not start again until
    /// those updates have finished.
    pub stopped_for: BTreeSet<Uid>,
    /// True if the cluster's leader stopped this workload for a dependency's update and it has not
    /// started since. The leader may lift the stop before the dependency's container is replaced,
    /// so the workload must still wait for that.
    pub awaits_cluster_update: bool,
    /// The workload whose closed update window holds back this one's update or start. That is this
    /// workload, or one that it waits for, directly or through others.
    pub awaited_window: Option<Box<WorkloadKey>>,
}

impl DependencyState {
    /// Records that `generation` was allowed to start or is running, so it no longer waits for its
    /// dependencies.
    fn admit(&mut self, generation: u64) {
        self.admitted_generation = Some(generation);
        self.awaits_cluster_update = false;
        self.wait_expires_at = None;
    }

    /// Makes the workload wait for its dependencies again before its next start.
    pub(super) fn revoke_admission(&mut self) {
        self.admitted_generation = None;
        self.last_running_revision = None;
        self.awaits_cluster_update = false;
        self.wait_expires_at = None;
    }
}

/// The state of a workload as seen by its dependents. Dependents are requeued when it changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Readiness {
    /// Whether the workload meets each dependency condition, indexed by `Condition`.
    conditions_met: [bool; Condition::NAMES.len()],
    /// Whether each condition is met or may still be met without the user's help.
    conditions_possible: [bool; Condition::NAMES.len()],
    /// Whether the workload should run, but has failed to meet each condition.
    conditions_failing: [bool; Condition::NAMES.len()],
    /// True if the workload is about to be replaced by a new revision.
    pub update_pending: bool,
    /// True if a new revision will replace the workload without the user's help, even if it first
    /// waits for a download or for its own dependencies.
    pub update_expected: bool,
    /// True if the workload needs its own dependencies, because it is running or about to start.
    pub needs_dependencies: bool,
    /// True if the workload is running while its update is still being prepared, so the new
    /// container cannot start yet, or if its new container still has time to become healthy.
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
        context: Context,
    ) -> Self {
        // If an engine event arrived for the container and it has not been inspected since, it may
        // already have exited.
        let is_up_to_date =
            status.state != State::RunningOk || !workload.needs_inspect(Slot::Current);
        let mut conditions_met = [false; Condition::NAMES.len()];
        let (mut conditions_possible, mut conditions_failing) = (conditions_met, conditions_met);
        for &(_, condition) in Condition::NAMES {
            conditions_possible[condition as usize] =
                condition.unsatisfiable_reason(Some(status)).is_none();
            conditions_met[condition as usize] = is_up_to_date && condition.is_met_by(Some(status));
            conditions_failing[condition as usize] = status.desired == Desired::Running
                && (!conditions_possible[condition as usize]
                    || condition.is_failed_by_health(status)
                    || Condition::Failed.is_met_by(Some(status)));
        }
        Self {
            conditions_met,
            conditions_possible,
            conditions_failing,
            update_expected: false,
            update_pending: workload.record.desired == Desired::Running
                && workload.needs_update()
                && !is_update_stalled,
            needs_dependencies,
            preparing_update: workload.is_preparing_update(context)
                || workload.must_not_be_interrupted(),
        }
    }

    /// Returns true if the change in a workload's readiness since `before` may affect whether the
    /// workload blocks the update of a dependency.
    pub fn blocks_differently_from(self, before: Self) -> bool {
        let relevant = |it: Self| (it.update_pending, it.needs_dependencies, it.preparing_update);
        relevant(self) != relevant(before)
    }

    /// Returns true if the workload meets `condition`, so a dependent waiting for it may start.
    pub fn meets(&self, condition: Condition) -> bool {
        self.conditions_met[condition as usize]
    }

    /// Returns true if a dependent that does not require the workload should stop waiting for
    /// `condition`.
    pub fn is_failing(&self, condition: Condition) -> bool {
        self.conditions_failing[condition as usize] && !self.update_expected
    }

    /// Returns true if the workload should come to meet `condition` without the user's help. A
    /// failure is never expected.
    pub fn should_meet(&self, condition: Condition) -> bool {
        condition != Condition::Failed && self.conditions_possible[condition as usize]
    }
}

impl Workload {
    /// Returns the workload's relation to its dependencies and dependents.
    pub fn dependencies(&self) -> &DependencyState {
        &self.dependencies
    }

    /// Returns true if the workload meets the dependency condition `started`: its container is
    /// running, has exited on its own in this boot, or has finished for good.
    pub fn has_started_for_dependents(&self, context: Context) -> bool {
        let is_unknown =
            *self.observation(Slot::Current) == Observation::Unknown && !self.has_no_container();
        if self.record.desired != Desired::Running || is_unknown {
            return false;
        }
        if self.may_be_running(Slot::Current) {
            return !self.is_engine_lost() && !self.is_being_stopped() && !self.awaits_post_start();
        }
        let exit = self.record.runs.last_exit.as_ref().filter(|exit| !exit.forces_restart());
        let has_exited =
            exit.is_some_and(|exit| exit.started_at_ns.is_some() && !exit.post_start_failed);
        let run = self.record.current_run().filter(|_| !self.is_engine_lost());
        let ran_in_this_boot = run.is_some_and(|run| run.since.boot == *context.boot);
        has_exited && !self.needs_update() && (ran_in_this_boot || self.has_finished())
    }

    /// Returns the dependencies for whose updates the cluster's leader keeps the workload stopped.
    pub fn stopped_for_remote(&self) -> impl Iterator<Item = &WorkloadKey> {
        let assignment = self.record.assignment.iter().filter(|it| !it.started_locally);
        assignment.flat_map(|assignment| &assignment.stopped_for)
    }

    /// Returns true if the cluster's leader has stopped the workload for a dependency's update, and
    /// either that stop is still assigned or the workload still waits for the updated dependency.
    pub fn is_held_by_cluster_update(&self) -> bool {
        self.dependencies.awaits_cluster_update
            || self.record.assignment.as_ref().is_some_and(|it| !it.stopped_for.is_empty())
    }

    /// Lets the workload start without waiting for its dependencies.
    pub fn skip_dependency_wait(&mut self) {
        self.dependencies.admit(self.record.generation);
    }

    /// Makes a start that was allowed earlier wait for the dependencies again, because a restart of
    /// the engine may have stopped them. For a running container, its interruption does that.
    pub fn recheck_dependencies(&mut self) {
        let is_running = self.is_in_state(Slot::Current, &ContainerState::Running);
        if self.is_admitted() && (!is_running || self.is_being_stopped()) {
            self.dependencies.revoke_admission();
        }
    }

    /// Returns true if the workload must stay stopped while a dependency is updated, on this node
    /// or on another one.
    pub fn is_stopped_for_update(&self) -> bool {
        !self.dependencies.stopped_for.is_empty() || self.stopped_for_remote().next().is_some()
    }

    /// Returns true if the workload was recently stopped for a dependency's update, and so waits
    /// for its dependencies again.
    fn waits_after_dependency_update(&self) -> bool {
        self.is_stopped_for_update() || self.dependencies.wait_expires_at.is_some()
    }

    /// Prepares the workload for a new assignment. If the old one kept it stopped for a
    /// dependency's update, its next start waits for its dependencies.
    pub fn before_reassignment(&mut self) {
        if self.stopped_for_remote().next().is_some() {
            self.dependencies.revoke_admission();
            self.dependencies.awaits_cluster_update = true;
        }
    }

    /// Returns true if the workload was allowed to start and does not have to wait for its
    /// dependencies again.
    pub fn is_admitted(&self) -> bool {
        let is_desired_admitted =
            self.dependencies.admitted_generation == Some(self.record.generation);
        let was_admitted = is_desired_admitted || self.is_on_old_revision() && !self.needs_update();
        was_admitted && !self.waits_after_dependency_update()
    }

    /// Returns true if the workload's latest generation has yet to pass the check of its
    /// dependencies.
    pub fn awaits_admission(&self) -> bool {
        self.record.observed_generation < self.record.generation
            && self.dependencies.admitted_generation != Some(self.record.generation)
            && !self.update_in_backoff()
    }

    /// Returns true if the workload's next start is the first one of its latest generation.
    pub fn starts_new_revision(&self) -> bool {
        let is_first = self.record.observed_generation < self.record.generation
            && !self.is_alive()
            && !self.update_in_backoff()
            && self.window_wait().is_none();
        // During a pull, only the old container can start.
        (self.needs_update() || is_first) && !self.is_pulling()
    }

    /// Returns true if the current container is to be replaced, now or once the dependencies,
    /// models and knowledge bases of the new revision are ready and its window is open.
    pub fn has_update_ahead(&self) -> bool {
        let awaits_download = self.update_catalog_wait().is_some_and(|wait| !wait.is_failure())
            && self.record.observed_generation < self.record.generation
            && !self.update_in_backoff();
        let is_postponed = awaits_download || self.window_wait().is_some();
        self.record.desired == Desired::Running
            && (self.needs_update() || self.dependencies.old_revision_active || is_postponed)
    }

    /// Returns true if the current container is from an older revision than the desired one, and
    /// that revision has been observed running.
    fn is_on_old_revision(&self) -> bool {
        let hash = self.record.current.as_ref().map(|current| &current.spec_hash);
        hash.is_some()
            && hash != Some(&self.desired_hash)
            && hash == self.dependencies.last_running_revision.as_ref()
    }

    /// Returns true if a container of the workload may be running or is being started. Containers
    /// on an engine that was replaced do not count, because they cannot be observed or stopped.
    pub fn is_alive(&self) -> bool {
        let may_be_running = self.may_be_running(Slot::Current) || self.may_be_running(Slot::Next);
        self.is_starting() || may_be_running && !self.is_engine_lost()
    }

    /// Returns true if the running container will be replaced as soon as the new image is pulled
    /// and the new container is created.
    pub fn is_preparing_update(&self, context: Context) -> bool {
        let should_run = self.record.desired == Desired::Running && self.is_alive();
        let needs_next =
            self.needs_update() && !self.previous_matches_desired() && self.blocked_on.is_none();
        let is_ready = match context.engine.recreate_on_restart {
            true => self.preflight_passed(),
            false => self.details(Slot::Next).is_some(),
        };
        let checks_space = self.snapshot_step_before_update() == Some(SnapshotStep::Check);
        should_run && needs_next && (checks_space || !is_ready && !self.removes_first())
    }

    /// Returns true if the workload's container is being replaced, and no failure, image pull or
    /// other wait is delaying the replacement.
    pub fn is_being_replaced(&self, now: BootInstant) -> bool {
        let is_due = self.needs_update() || self.record.current.is_none();
        let is_failing = self.record.backoff.failures > 0
            || self.operation.unknown_results > 0
            || self.was_killed();
        let is_waiting = self.is_pulling()
            || self.blocked_on.is_some()
            || self.is_engine_lost()
            || self.lease_problem(now).is_some();
        self.record.desired == Desired::Running && is_due && !is_failing && !is_waiting
    }

    /// Returns true if a dependency's update may not stop the running container, because it is new
    /// and may be migrating its data.
    pub fn must_not_be_interrupted(&self) -> bool {
        self.awaits_health_until().is_some()
            && !self.needs_update()
            && !self.stop_is_recorded(Slot::Current)
    }

    /// Makes a workload that was stopped for a dependency's update wait at least until `at`.
    pub fn extend_dependency_wait(&mut self, at: BootInstant) {
        self.dependencies.wait_expires_at = self.dependencies.wait_expires_at.max(Some(at));
    }

    /// Expires the workload's dependency waits. Returns true if its old revision has exited or the
    /// user restarts it, and it could run again while the desired revision waits for dependencies.
    pub fn reconsider_old_revision(&mut self, now: BootInstant) -> bool {
        self.dependencies.wait_expires_at.take_if(|at| *at <= now);
        if self.is_busy() {
            return false;
        }
        self.dependencies.old_revision_active = false;
        self.is_on_old_revision()
            && !self.waits_after_dependency_update()
            && !self.waits_for_release()
            && !self.has_finished()
            && (!self.is_alive() || self.record.requests.restart.is_pending())
            && self.needs_update()
    }

    /// Keeps restarting the workload's old revision until the dependencies of the desired revision
    /// are met.
    pub fn keep_old_revision(&mut self) {
        self.dependencies.old_revision_active = true;
    }

    /// Records the dependencies and dependents that the workload is waiting for, so that its status
    /// can show them.
    pub fn wait_for(&mut self, unmet: Vec<UnmetDependency>, dependents: BlockingDependents) {
        self.dependencies.unmet = unmet;
        self.dependencies.blocking_dependents = dependents;
    }

    /// Records that no dependency keeps the workload from starting.
    pub fn on_dependencies_met(&mut self) {
        self.dependencies.unmet.clear();
    }

    /// Records that no dependent blocks the workload's stop or removal.
    pub fn on_dependents_stopped(&mut self) {
        self.dependencies.blocking_dependents = BlockingDependents::default();
    }

    /// Records that the workload may start a container, so that later restarts do not wait for
    /// dependencies again. Does nothing if the workload is stopped for a dependency's update.
    pub fn admit_start(&mut self, slot: Slot) {
        if self.is_stopped_for_update() {
            return;
        }
        if slot != Slot::Current || self.current_has_desired_spec() {
            self.dependencies.admit(self.record.generation);
        }
        self.dependencies.wait_expires_at = None;
    }

    /// Stores the workload's readiness as its dependents see it. If the workload is running, also
    /// records that later restarts of this revision need not wait for dependencies.
    pub fn publish_readiness(&mut self, readiness: Readiness) {
        self.dependencies.readiness = readiness;
        if self.status().is_some_and(|status| status.state == State::RunningOk) {
            let record = &self.record;
            self.dependencies.last_running_revision =
                record.current.as_ref().map(|current| current.spec_hash.clone());
            if record.observed_generation == record.generation {
                self.dependencies.admit(record.generation);
            }
        }
    }

    /// Records whether the user's latest request for the workload also applies to its dependents.
    /// Only then does its stop wait for them.
    pub fn on_action_requested(&mut self, cascade: bool) {
        self.dependencies.stops_after_dependents = cascade;
    }

    /// Records that the workload's update affects `dependent`.
    pub fn add_affected_dependent(&mut self, dependent: &Uid) {
        self.dependencies.affected_dependents.insert(dependent.clone());
    }

    /// Records that the workload's update no longer affects `dependent`.
    pub fn remove_affected_dependent(&mut self, dependent: &Uid) {
        self.dependencies.affected_dependents.remove(dependent);
    }

    /// Records when the workload's update stops waiting for one of its dependents.
    pub fn on_update_planned(&mut self, deadline: Option<BootInstant>) {
        self.dependencies.dependents_wait_deadline = deadline;
    }

    /// Returns and clears the list of dependents that blocked the workload's update or were stopped
    /// for it. Called when the update is finished or postponed.
    pub fn take_affected_dependents(&mut self) -> BTreeSet<Uid> {
        std::mem::take(&mut self.dependencies.affected_dependents)
    }

    /// Records that the pending update of `dependency` affects this workload.
    pub fn join_update_of(&mut self, dependency: &Uid) {
        self.dependencies.affected_by.insert(dependency.clone());
    }

    /// Records that the update of `dependency` no longer affects this workload.
    pub fn leave_update_of(&mut self, dependency: &Uid) {
        self.dependencies.affected_by.remove(dependency);
    }

    /// Keeps the workload stopped until the update of `dependency` has finished.
    pub fn stop_for_update_of(&mut self, dependency: &Uid) {
        self.dependencies.stopped_for.insert(dependency.clone());
    }

    /// Stops keeping the workload stopped for the update of `dependency`. Returns true if no other
    /// dependency's update keeps it stopped.
    pub fn resume_after_update_of(&mut self, dependency: &Uid, now: BootInstant) -> bool {
        let state = &mut self.dependencies;
        let resumes = state.stopped_for.remove(dependency) && state.stopped_for.is_empty();
        if resumes {
            state.wait_expires_at = Some(now + Millis(limits::DEPENDENTS_WAIT_MS));
        }
        resumes
    }
}
