//! What ties one workload to others at the moment. Nothing of it is durable: what an agent finds
//! that does not run is judged like new.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Condition, UnmetDependency};
use crate::domain::drain::DrainRank;
use crate::domain::lifecycle::{InFlightKind, Slot, Workload};
use crate::domain::names::{SpecHash, Uid, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::time::BootInstant;
use crate::domain::view::{State, WorkloadStatus};

/// What ties a workload to others.
#[derive(Debug, Default)]
pub struct DependencyState {
    /// The generation that was let start. Whatever starts it again does not wait, unless somebody
    /// stopped it, or it was cut short.
    pub admitted_generation: Option<u64>,
    /// The version that was last seen to run. Where that is one before the declared one, policy
    /// starts it again without waiting, with the same exceptions.
    pub last_running_revision: Option<SpecHash>,
    /// It has ended while the declared version waits for others: until that may start, what there
    /// was before goes on.
    pub old_revision_active: bool,
    /// It is to be started, and as many starts as may be are in flight.
    pub awaits_start_slot: bool,
    /// The processors that it runs on, where some workloads have their own; `None`: all.
    pub assigned_cpus: Option<Arc<str>>,
    /// What keeps it from starting.
    pub unmet: Vec<UnmetDependency>,
    /// Stopped for the update of another one, it waits anew for all that it needs. From then on it
    /// does not, if it did not have to before.
    pub wait_expires_at: Option<BootInstant>,
    /// The workloads that keep its removal, or its stop, waiting.
    pub blocking_dependents: Vec<WorkloadKey>,
    /// It stops after those that depend on it.
    pub stops_after_dependents: bool,
    /// When it is stopped in a drain.
    pub drain_rank: Option<DrainRank>,
    /// What others were last told of it.
    pub readiness: Readiness,
    /// The workloads that are in the way of its update, or make way for it.
    pub affected_dependents: BTreeSet<Uid>,
    /// When one of them is not waited for any longer.
    pub dependents_wait_deadline: Option<BootInstant>,
    /// The workloads in the way of whose updates it is.
    pub affected_by: BTreeSet<Uid>,
    /// Those of them for whose update it is stopped: it does not start before their end.
    pub stopped_for: BTreeSet<Uid>,
}

impl DependencyState {
    /// Its start is let go, or it runs: nothing that it waited for counts any longer.
    pub fn admit(&mut self, generation: u64) {
        self.admitted_generation = Some(generation);
        self.wait_expires_at = None;
    }

    /// It was stopped for the update of another one, and not long ago.
    pub fn waits_after_dependency_update(&self) -> bool {
        !self.stopped_for.is_empty() || self.wait_expires_at.is_some()
    }

    /// It has to wait again before it starts.
    pub fn revoke_admission(&mut self) {
        (self.admitted_generation, self.last_running_revision, self.wait_expires_at) =
            (None, None, None);
    }
}

/// What others go by that depend on a workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Readiness {
    /// In the order of the conditions.
    conditions_met: [bool; 4],
    /// Another version of it is to come.
    pub update_pending: bool,
    /// It needs what it depends on: it lives, or is about to.
    pub needs_dependencies: bool,
    /// It runs, and the next version of it is not at hand yet.
    pub preparing_update: bool,
}

impl Readiness {
    /// That of `w`, which is shown as `view`. `is_stuck`: nobody knows when its next version comes.
    pub fn new(
        workload: &Workload,
        status: &WorkloadStatus,
        needs_dependencies: bool,
        is_update_stalled: bool,
    ) -> Self {
        // What was heard of it and not looked at yet may have ended it.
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

    /// What an update goes by of one that depends on it.
    pub fn update_blocking_flags(&self) -> [bool; 3] {
        [self.needs_dependencies, self.update_pending, self.preparing_update]
    }

    /// Whether a dependent that waits for this may go on.
    pub fn meets(&self, condition: Condition) -> bool {
        self.conditions_met[condition as usize]
    }
}

impl Workload {
    /// Its start was let go, and nothing happened since for which it would have to wait again.
    pub fn is_admitted(&self) -> bool {
        let is_desired_admitted =
            self.dependencies.admitted_generation == Some(self.record.generation);
        let was_admitted = is_desired_admitted || self.is_on_old_revision() && !self.needs_update();
        was_admitted && !self.dependencies.waits_after_dependency_update()
    }

    /// What stands for it is not what is declared, and ran.
    pub fn is_on_old_revision(&self) -> bool {
        let hash = self.record.current.as_ref().map(|current| &current.spec_hash);
        hash.is_some()
            && hash != Some(&self.desired_hash)
            && hash == self.dependencies.last_running_revision.as_ref()
    }

    /// A process of it lives, or is about to. What is on another engine can be neither seen nor
    /// stopped, and needs nothing here.
    pub fn is_alive(&self) -> bool {
        let is_starting =
            self.in_flight.as_ref().is_some_and(|f| matches!(f.kind, InFlightKind::Start(_)));
        let may_be_running = self.may_be_running(Slot::Current) || self.may_be_running(Slot::Next);
        is_starting || may_be_running && !self.is_engine_lost()
    }

    /// What runs is to be replaced, as soon as its image is here and the next one is made.
    fn is_preparing_update(&self) -> bool {
        let should_run = self.record.desired == Desired::Running && self.is_alive();
        let needs_next =
            self.needs_update() && !self.previous_matches_desired() && self.blocked_on.is_none();
        let is_ready = match self.recreate_on_restart {
            true => self.preflight_passed(),
            false => self.next_observed.details().is_some(),
        };
        should_run && needs_next && !is_ready
    }

    /// Its update is under way, and nothing is known that would hold it up for long.
    pub fn is_being_replaced(&self) -> bool {
        let is_due = self.needs_update() || self.record.current.is_none();
        let survived_sigkill = self.killed.is_some() && self.killed == self.record.stop_request;
        let is_failing =
            self.record.failure_count > 0 || self.unknown_results > 0 || survived_sigkill;
        let is_waiting = self.pulling || self.blocked_on.is_some() || self.is_engine_lost();
        self.record.desired == Desired::Running && is_due && !is_failing && !is_waiting
    }
}
