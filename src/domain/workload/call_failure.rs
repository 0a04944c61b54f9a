//! Applies a backoff to an engine call that keeps failing without changing the workload's state.
//!
//! Most failed calls fail an update or start the restart backoff. Other failures, such as a timeout
//! or a "not found" for a container that does exist, only make the agent inspect the container. If
//! that inspect shows no change, the agent plans the same call again. To prevent a hot loop,
//! neither inspects nor engine events reset this backoff.

use super::{InFlightKind, Slot, Workload};
use crate::domain::ids::SpecHash;
use crate::domain::record::Desired;
use crate::domain::runtime::{ContainerState, EngineError, EngineErrorKind};
use crate::domain::time::{BootInstant, Millis};
use crate::domain::timing::Context;
use crate::limits;

/// Consecutive failures of one kind of engine call for a workload.
#[derive(Debug)]
pub struct CallFailure {
    call: InFlightKind,
    count: u32,
    /// The error of the last attempt at the engine call.
    pub error: EngineError,
    /// The failed engine call is not repeated before this time.
    pub retry_at: Option<BootInstant>,
}

impl CallFailure {
    /// Returns the number of consecutive failures of the engine call beyond the tolerated ones. The
    /// first failures cause no report or backoff, because a race with the container's exit or
    /// removal can explain them.
    fn excess(&self) -> u32 {
        if self.error.kind == EngineErrorKind::RestartRequired {
            return self.count;
        }
        self.count.saturating_sub(limits::TOLERATED_CALL_FAILURES)
    }
}

/// A revision of a workload that failed to start with `RestartRequired`.
#[derive(Debug)]
pub struct EngineRestartWait {
    revision: SpecHash,
    since: BootInstant,
    /// True if the container engine has been restarted since this revision of the workload first
    /// failed to start. If the start still fails, the agent does not wait for another restart.
    was_restarted: bool,
}

/// Returns true if the agent would repeat the engine call `call` after this kind of error, with no
/// other backoff to delay it.
fn is_repeated_after(call: InFlightKind, error: EngineErrorKind) -> bool {
    use EngineErrorKind::{Conflict, ContainerNotFound, RestartRequired};
    match call {
        _ if error == RestartRequired => true,
        InFlightKind::Inspect(_) | InFlightKind::Signal(_) => true,
        InFlightKind::Create | InFlightKind::Preflight(_) => error.is_result_unknown(),
        InFlightKind::Start(_) => error.is_result_unknown() || error == ContainerNotFound,
        InFlightKind::Resize => {
            error.is_result_unknown() || matches!(error, ContainerNotFound | Conflict)
        }
        InFlightKind::CheckPaths
        | InFlightKind::EvictImage
        | InFlightKind::Snapshot(..)
        | InFlightKind::RemoveVolumes(_)
        | InFlightKind::RemoveNetwork => error.is_result_unknown(),
        InFlightKind::Kill(_)
        | InFlightKind::ReadOutput(_)
        | InFlightKind::Remove
        | InFlightKind::UndoUpdate
        | InFlightKind::DeleteRecord(_) => false,
    }
}

impl Workload {
    /// Counts a failure after which the engine call is repeated. Any other result resets the count.
    pub fn count_call_result(
        &mut self,
        call: InFlightKind,
        error: Option<&EngineError>,
        context: Context,
    ) {
        let earlier = self.operation.failure.take_if(|failure| failure.call == call);
        let Some(error) = error.filter(|error| is_repeated_after(call, error.kind)) else { return };
        let count = earlier.map_or(0, |failure| failure.count).saturating_add(1);
        let mut failure = CallFailure { call, count, error: error.clone(), retry_at: None };
        // Only these engine calls get an exponential backoff. The others have their own retry
        // delays, which stay short because stopping or removing the workload waits for them.
        let backs_off = matches!(
            call,
            InFlightKind::Preflight(_)
                | InFlightKind::Create
                | InFlightKind::Start(_)
                | InFlightKind::Resize
        );
        failure.retry_at = failure.excess().checked_sub(1).filter(|_| backs_off).map(|exponent| {
            let delay = context.timing.retry.0.saturating_mul(1 << exponent.min(32));
            context.now.instant + Millis(delay.min(limits::RESTART_MAX_DELAY_MS))
        });
        self.operation.failure = Some(Box::new(failure));
    }

    /// Returns the engine call that keeps failing, if any.
    pub fn call_failure(&self) -> Option<&CallFailure> {
        self.operation.failure.as_deref().filter(|failure| failure.excess() > 0)
    }

    /// Returns the error of a container create or start that keeps failing until the engine is
    /// restarted. A single "port is already allocated" error is not enough, because another
    /// container that is just starting holds its ports before the engine lists it as running.
    pub fn engine_restart_cause(&self) -> Option<&EngineError> {
        let failure = self.call_failure().filter(|failure| failure.count > 1)?;
        let is_required = failure.error.kind == EngineErrorKind::RestartRequired;
        (is_required && !self.restart.shutting_down).then_some(&failure.error)
    }

    /// Records that `call` failed with `RestartRequired`. Returns false if that is an ordinary
    /// failure, because a restart did not help or because an update has waited for `max_wait`.
    pub fn wait_for_engine_restart(
        &mut self,
        call: InFlightKind,
        max_wait: Millis,
        now: BootInstant,
    ) -> bool {
        let started =
            if let InFlightKind::Start(slot) = call { self.container(slot) } else { None };
        let revision = started.map_or(self.next_hash(), |container| &container.spec_hash).clone();
        let is_update =
            self.can_roll_back() || self.needs_update() && revision == self.desired_hash;
        let waits = &mut self.operation.engine_restart_waits;
        if let Some(wait) = waits.iter().find(|wait| wait.revision == revision) {
            let is_overdue = is_update && now.since(wait.since) >= max_wait;
            return !wait.was_restarted && !is_overdue;
        }
        waits.push(EngineRestartWait { revision, since: now, was_restarted: false });
        true
    }

    /// Retries the failing engine call without delay after a restart of the engine.
    pub fn on_engine_restarted(&mut self) {
        self.operation.engine_restart_waits.iter_mut().for_each(|wait| wait.was_restarted = true);
        self.forget_call_failure();
    }

    /// Records that the container in `slot` has started, so that a later `RestartRequired` for its
    /// revision counts as a new fault of the engine.
    pub(super) fn end_engine_restart_wait(&mut self, slot: Slot) {
        let Some(revision) = self.container(slot).map(|own| own.spec_hash.clone()) else { return };
        self.operation.engine_restart_waits.retain(|wait| wait.revision != revision);
    }

    /// Returns true if the engine call `call` keeps failing and its backoff has not ended yet.
    pub fn is_call_in_backoff(&self, call: InFlightKind, now: BootInstant) -> bool {
        let failure = self.call_failure().filter(|failure| failure.call == call);
        failure.and_then(|failure| failure.retry_at).is_some_and(|at| at > now)
    }

    /// Forgets the failures of an engine call, so that it is retried without delay.
    pub(super) fn forget_call_failure(&mut self) {
        if self.engine_restart_cause().is_some() {
            // An engine restart stops the workload's dependencies, so wait for them again.
            self.dependencies.revoke_admission();
        }
        self.operation.failure = None;
    }

    /// Forgets the failures of an engine call that the workload no longer needs.
    pub(super) fn expire_call_failure(&mut self, context: Context) {
        let failure = self.operation.failure.take();
        self.operation.failure = failure.filter(|failure| self.needs_call(failure.call, context));
    }

    fn needs_call(&self, call: InFlightKind, context: Context) -> bool {
        let is_down = match self.record.current {
            None => !self.is_finished_one_off(),
            Some(_) => !self.may_be_running(Slot::Current) && !self.will_not_restart(context),
        };
        let must_start =
            self.record.desired == Desired::Running && (is_down || self.needs_update());
        match call {
            InFlightKind::Inspect(slot) => self.needs_inspect(slot),
            InFlightKind::Signal(slot) => self.may_be_running(slot),
            InFlightKind::Resize => self.needs_resize(),
            InFlightKind::Snapshot(..) => must_start,
            InFlightKind::Start(slot) => {
                must_start && self.container(slot).is_some() && !self.may_be_running(slot)
            }
            InFlightKind::RemoveVolumes(_) | InFlightKind::RemoveNetwork => true,
            _ => {
                let is_created = self.container_id(Slot::Next).is_some()
                    || self.is_in_state(Slot::Current, &ContainerState::Created)
                        && !self.needs_update();
                must_start && !is_created
            }
        }
    }
}
