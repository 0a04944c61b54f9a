//! Decides the next step for one workload, based on its desired state, its observed state and the
//! operations already requested.
//!
//! Planning has no side effects and yields at most one decision. A workload that needs no change
//! yields [`Decision::Nothing`].

use super::drain;
use crate::domain::record::Desired;
use crate::domain::runtime::container::{ContainerDetails, ContainerState, Observation};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::external_removal::ExternalRemoval;
use crate::domain::workload::{BlockedOn, Dispatch, InFlightKind, Slot, Workload};

/// The node-level state that planning for one workload depends on.
#[derive(Clone, Copy, Debug)]
pub struct PlanContext<'a> {
    /// The current time, boot ID and timing settings.
    pub context: Context<'a>,
    /// True if the engine is reachable and its containers have been listed since the agent
    /// connected to it.
    pub engine_ready: bool,
    /// True if an earlier workload with the same key is still being removed.
    pub old_workload_exists: bool,
    /// True if the application's network is being removed.
    pub network_being_removed: bool,
    /// The name of a container from another store that has this workload's key, if there is one.
    pub foreign_container: Option<&'a str>,
    /// True if no other workload needs the application's network.
    pub last_of_application: bool,
    /// Whether the agent is reconciling, paused or draining.
    pub mode: Mode,
    /// How the workload's dependencies and dependents restrict it.
    pub dependency_gate: DependencyGate,
}

/// How a workload's dependencies and dependents restrict what it may do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DependencyGate {
    /// No other workload restricts this one.
    #[default]
    Open,
    /// The workload may not start, because a dependency's condition is not met.
    WaitingForDependency,
    /// The workload must stop while one of its dependencies is updated.
    StopForDependencyUpdate,
    /// The workload may not be stopped or removed yet, because other workloads depend on it.
    WaitingForDependents,
}

/// The agent's operating mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The agent keeps workloads in their desired state.
    Reconciling,
    /// Reconciliation is paused. The agent observes containers but does not change them.
    Quiesced,
    /// The agent is stopping all workloads before it exits. The flag is true once it is this
    /// workload's turn to stop.
    Draining(bool),
}

/// The next step for a workload: an engine operation, or a change to its record only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// There is nothing to do until an event arrives or a deadline passes.
    Nothing,
    /// The workload has pending work, but reconciliation is paused.
    Quiesced,
    /// The workload has pending work, but must wait for its dependencies or dependents.
    WaitForDependencies,
    /// Inspect the container in this slot.
    Inspect(Slot),
    /// Mark the workload as blocked by this condition, and plan again when the condition may have
    /// cleared.
    Block(BlockedOn),
    /// Pull the image from its registry.
    Pull,
    /// Check the preconditions of an update before the old container is stopped.
    Preflight,
    /// Create a container, reserving a name for it first unless one is already reserved.
    Create,
    /// Start the container in this slot.
    Start(Slot),
    /// Persist a stop request, then send the stop signal to the container in this slot.
    Stop(Slot),
    /// Send SIGKILL to the container in this slot, because its grace period has expired.
    Kill(Slot),
    /// Change the resource limits of the running container.
    Resize,
    /// Send the signal that a user requested with `bargee kill`.
    OperatorKill,
    /// Read the last lines of output from the next container to be removed.
    ReadOutput,
    /// Remove the first container that is awaiting removal.
    Remove,
    /// Queue the container in this slot for removal, because it is superseded or partly removed, or
    /// because its workload is being deleted.
    Retire(Slot),
    /// Queue the exited container for removal, then create another one of the same revision.
    RetireForRestart,
    /// Queue the exited container for removal, then create one of the desired revision.
    RetireForUpdate,
    /// Roll back to the previous container, because it matches the desired spec again.
    RollBack,
    /// Record a rollback that has already happened: the previous container is running, because an
    /// agent process rolled back and then crashed.
    AdoptRollback,
    /// The container no longer exists and must be created again.
    Recreate,
    /// Mark a requested restart as completed, because there is no running container to stop.
    RestartDone,
    /// Remove the application's network.
    RemoveNetwork,
    /// Delete the workload's record from the store.
    DeleteRecord,
}

/// Returns the next step for a workload. The caller executes the decision and plans again until
/// nothing is left to do.
pub fn plan(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    let in_backoff = workload.operation.retry_at.is_some_and(|at| at > now);
    if workload.operation.in_flight.is_some()
        || workload.persist.commit_pending
        || workload.observed.needs_relist
        || !inputs.engine_ready
        || in_backoff
    {
        return Decision::Nothing;
    }
    if workload.is_engine_lost() {
        // The engine is lost, so a requested signal cannot be delivered. Attempt it anyway, so that
        // the user gets an error.
        return if workload.stop.pending_kill.is_some() {
            Decision::OperatorKill
        } else {
            Decision::Nothing
        };
    }
    match inputs.mode {
        Mode::Reconciling => decide(workload, inputs),
        Mode::Quiesced => apply_quiesce(workload, decide(workload, inputs)),
        Mode::Draining(may_stop) => drain::plan(workload, may_stop, now),
    }
}

/// Filters a decision while reconciliation is paused, and is the only place that enforces the pause
/// for workloads. Inspects still run, including those that would otherwise have followed the
/// deferred work.
fn apply_quiesce(workload: &Workload, decision: Decision) -> Decision {
    use Decision::{Block, Inspect, Nothing, WaitForDependencies};
    if matches!(decision, Nothing | Inspect(_) | Block(_) | WaitForDependencies) {
        return decision;
    }
    let slots = [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired];
    plan_inspect(workload, &slots).unwrap_or(Decision::Quiesced)
}

/// Returns a decision to inspect the first of `slots` whose observed state is unknown or stale.
pub(crate) fn plan_inspect(workload: &Workload, slots: &[Slot]) -> Option<Decision> {
    slots.iter().find(|&&slot| workload.needs_inspect(slot)).map(|&slot| Decision::Inspect(slot))
}

fn decide(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    if workload.stop.pending_kill.is_some() && !workload.needs_inspect(Slot::Current) {
        return Decision::OperatorKill;
    }
    // A retired container that may be running is removed first, because its replacement waits for
    // that. Other removals happen when there is nothing more urgent.
    let removal = plan_retired(workload, now);
    if removal != Decision::Nothing && is_removal_urgent(workload) {
        return removal;
    }
    if let Some(inspect) = plan_inspect(workload, &[Slot::Current, Slot::Next, Slot::Previous]) {
        return inspect;
    }
    if let Some(decision) = plan_previous(workload, now) {
        return decision;
    }
    // Resize even a container that will be stopped or removed, for as long as its dependents keep
    // it running.
    let keeps_running = workload.record().desired == Desired::Running
        || inputs.dependency_gate == DependencyGate::WaitingForDependents;
    if keeps_running && workload.should_resize(now) {
        return Decision::Resize;
    }
    let decision = match (workload.record().desired, inputs.dependency_gate) {
        // The workload will not need its next container, or anything that a late create leaves
        // under the reserved name.
        (Desired::Deleted | Desired::Stopped, DependencyGate::WaitingForDependents) => {
            match workload.record().next {
                Some(_) if !workload.may_be_running(Slot::Next) => RELEASE_RESERVED_NAME,
                _ => Decision::WaitForDependencies,
            }
        }
        (Desired::Deleted, _) => plan_removal(workload, inputs),
        (Desired::Stopped, _) => plan_stopped(workload, now),
        (Desired::Running, DependencyGate::Open) => plan_running(workload, inputs),
        (Desired::Running, gate) => {
            let stops = [Slot::Next, Slot::Current]
                .into_iter()
                .find_map(|slot| plan_stop(workload, slot, now));
            match stops.filter(|_| gate == DependencyGate::StopForDependencyUpdate) {
                Some(stop) => stop,
                None => defer_start(workload, plan_running(workload, inputs)),
            }
        }
    };
    let is_idle = matches!(decision, Decision::Nothing | Decision::WaitForDependencies);
    if is_idle && removal != Decision::Nothing { removal } else { decision }
}

/// Returns `next`, unless that would start a container while the workload must wait for other
/// workloads.
fn defer_start(workload: &Workload, next: Decision) -> Decision {
    // The wait may be arbitrarily long, so release a container name that was reserved earlier.
    let is_reserved =
        workload.record().next.is_some() && workload.observed.next == Observation::Absent;
    match begins_new_run(workload, &next) {
        true if is_reserved => RELEASE_RESERVED_NAME,
        true => Decision::WaitForDependencies,
        false => next,
    }
}

/// Returns true if `decision` starts a container, or stops the old one during an update. Such
/// decisions wait for the workload's dependencies.
pub fn begins_new_run(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        // Creating a container next to the running one need not wait. It is then ready when the old
        // one may be stopped.
        Decision::Create => !workload.may_be_running(Slot::Current),
        _ => leads_to_start(workload, decision) || *decision == Decision::RetireForUpdate,
    }
}

/// Returns true if `decision` starts a container, or stops the old container during an update. Both
/// need a start slot, so an update never stops the old container before the new one may start.
pub fn leads_to_start(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        Decision::Start(_) => true,
        Decision::Stop(Slot::Current) => {
            workload.record().desired == Desired::Running
                && workload.needs_update()
                && !workload.pull.active
        }
        _ => false,
    }
}

/// Returns true if a retired container must be removed before anything else is done. That is the
/// case if it may be running, or if its process is lost while the engine may still reserve its
/// ports.
///
/// For a lost process, the workload waits for only one removal attempt, and only if it publishes
/// ports, because an attempt can take two minutes when the container's supervisor hangs. On engines
/// that cannot restart containers, any exited container may block its replacement.
fn is_removal_urgent(workload: &Workload) -> bool {
    let is_process_lost =
        workload.observed.retired.details().is_some_and(|r| r.state == ContainerState::ProcessLost);
    let blocks_replacement = workload.recreate_on_restart
        && !is_process_lost
        && workload.cleanup.failed_removals < workload.record().retired.len();
    let has_ports = !workload.record().manifest.spec.ports.is_empty();
    let holds_ports = is_process_lost && has_ports && workload.cleanup.failed_removals == 0;
    workload.needs_inspect(Slot::Retired)
        || workload.may_be_running(Slot::Retired)
        || holds_ports
        || blocks_replacement
}

/// Decides the next step for the first container that is awaiting removal.
pub(crate) fn plan_retired(workload: &Workload, now: BootInstant) -> Decision {
    if workload.record().retired.is_empty() {
        return Decision::Nothing;
    }
    let waiting = workload.cleanup.retired_deadline.is_some_and(|at| at > now);
    if waiting && workload.cleanup.failed_removals >= workload.record().retired.len() {
        return Decision::Nothing;
    }
    // If only the container's name is known, inspect it first: an unrelated container may have that
    // name by now.
    let by_name = workload.container(Slot::Retired).is_some_and(|first| first.id.is_none());
    let is_unverified = by_name && workload.observed.retired.details().is_none();
    if workload.needs_inspect(Slot::Retired) || is_unverified {
        return Decision::Inspect(Slot::Retired);
    }
    let running =
        workload.observed.retired.details().is_some_and(|r| r.state == ContainerState::Running);
    match workload.cleanup.retired_deadline {
        // A retired container that still runs, such as a duplicate, gets its grace period before it
        // is force-removed.
        None if running => Decision::Stop(Slot::Retired),
        Some(_) if running && waiting => Decision::Nothing,
        _ if workload.must_read_output() => Decision::ReadOutput,
        _ if workload.cleanup.removal_retry_at.is_some_and(|at| at > now) => Decision::Nothing,
        _ => Decision::Remove,
    }
}

/// Handles a rollback container that is running although it should be stopped. It may not run next
/// to the current container. Its exit is not counted, because it was started outside the agent or
/// by a long-delayed engine call.
fn plan_previous(workload: &Workload, now: BootInstant) -> Option<Decision> {
    if workload.record().desired == Desired::Deleted || !workload.may_be_running(Slot::Previous) {
        return None;
    }
    if workload.record().desired == Desired::Running && !workload.may_be_running(Slot::Current) {
        return Some(Decision::AdoptRollback);
    }
    Some(stop_previous(workload, now))
}

pub(crate) fn stop_previous(workload: &Workload, now: BootInstant) -> Decision {
    match workload.stop.previous_deadline {
        Some(at) if at > now => Decision::Nothing,
        Some(_) => Decision::Kill(Slot::Previous),
        None => Decision::Stop(Slot::Previous),
    }
}

fn plan_removal(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record().previous.is_some() {
        return Decision::Retire(Slot::Previous);
    }
    for slot in [Slot::Next, Slot::Current] {
        if workload.container(slot).is_some() {
            return match plan_stop(workload, slot, inputs.context.now.instant) {
                Some(decision) => decision,
                None => Decision::Retire(slot),
            };
        }
    }
    if !workload.record().retired.is_empty() {
        return Decision::Nothing;
    }
    if inputs.last_of_application
        && !inputs.network_being_removed
        && !workload.cleanup.network_removed
    {
        return Decision::RemoveNetwork;
    }
    Decision::DeleteRecord
}

fn plan_stopped(workload: &Workload, now: BootInstant) -> Decision {
    for slot in [Slot::Next, Slot::Current] {
        if workload.container(slot).is_some() {
            if let Some(decision) = plan_stop(workload, slot, now) {
                return decision;
            }
            // A partially created container can never be started, and its missing part may still
            // appear, so remove it.
            let is_partial = workload
                .observation(slot)
                .details()
                .is_some_and(ContainerDetails::is_partially_created);
            if slot == Slot::Next || is_partial {
                return Decision::Retire(slot);
            }
        }
    }
    if workload.record().requests.restart.is_pending() {
        return Decision::RestartDone;
    }
    Decision::Nothing
}

/// Returns the next step in stopping the container in `slot`, or `None` if it is not running.
pub(crate) fn plan_stop(workload: &Workload, slot: Slot, now: BootInstant) -> Option<Decision> {
    if !workload.may_be_running(slot) {
        return None;
    }
    workload.observation(slot).details()?;
    let recorded = workload.stop_is_recorded(slot);
    Some(match workload.stop.deadline {
        Some(at) if recorded && at > now => Decision::Nothing,
        Some(_) if recorded => Decision::Kill(slot),
        // The stop signal was not sent yet, or the agent crashed after recording the stop and it is
        // unknown whether the signal was sent.
        _ => Decision::Stop(slot),
    })
}

fn plan_running(workload: &Workload, inputs: &PlanContext) -> Decision {
    if let Some(blocked_on) = blocking_condition(workload, inputs) {
        return if workload.blocked_on.as_ref() == Some(&blocked_on) {
            Decision::Nothing
        } else {
            Decision::Block(blocked_on)
        };
    }
    if workload.retired_may_be_running() {
        // Do not start a replacement until every retired container has been observed stopped.
        return Decision::Nothing;
    }
    if is_next_superseded(workload) {
        return Decision::Retire(Slot::Next);
    }
    if workload.needs_update() {
        if workload.never_ran() && !workload.is_verifying_rollout() {
            // The old container never ran, so there is nothing to roll back to. Treat the update as
            // a first deployment.
            return Decision::Retire(Slot::Current);
        }
        if !workload.pull.active {
            let now = inputs.context.now.instant;
            return if workload.recreate_on_restart {
                plan_recreate(workload, now)
            } else {
                plan_update(workload, now)
            };
        }
        if workload.rebuild_pending()
            && workload.rollout.stopped_until_rebuilt
            && !workload.may_be_running(Slot::Current)
        {
            return Decision::Nothing;
        }
        // Keep the current container running while the new image is pulled, which may take hours.
    }
    if workload.record().current.is_none() {
        let should_roll_back = workload.recreate_on_restart && workload.previous_matches_desired();
        return if should_roll_back {
            Decision::RollBack
        } else {
            plan_first_container(workload, inputs)
        };
    }
    plan_current(workload, inputs)
}

fn blocking_condition(workload: &Workload, inputs: &PlanContext) -> Option<BlockedOn> {
    if inputs.old_workload_exists || inputs.network_being_removed {
        return Some(BlockedOn::OldWorkloadRemoval);
    }
    match inputs.foreign_container {
        Some(name) if workload.record().current.is_none() => {
            Some(BlockedOn::ForeignContainer(name.to_owned()))
        }
        _ => None,
    }
}

/// Returns true if the container that is being created no longer matches the desired state.
fn is_next_superseded(workload: &Workload) -> bool {
    let Some(next) = &workload.record().next else { return false };
    next.spec_hash != *workload.next_hash()
        || workload.next_precedes_rebuild()
        || (!workload.has_no_container() && !workload.needs_update())
}

/// Decides the next step of an update: pull the image, create the new container, stop the old one,
/// start the new one. The old container is removed once the new one is stable.
fn plan_update(workload: &Workload, now: BootInstant) -> Decision {
    let next_exists = matches!(workload.observed.next, Observation::Present(_));
    if !next_exists && workload.rebuild_pending() && workload.must_pull_before_create() {
        // Pull first, so that an exited container is left untouched if the rebuild fails.
        return Decision::Pull;
    }
    if !workload.has_rollback_candidate() {
        // The old container exited without ever becoming stable. There is nothing to roll back to,
        // so treat the update as a first deployment.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    match &workload.observed.next {
        Observation::Present(_) => match plan_stop(workload, Slot::Current, now) {
            Some(decision) => decision,
            None => Decision::Start(Slot::Next),
        },
        Observation::Absent | Observation::Unknown if workload.must_pull_before_create() => {
            Decision::Pull
        }
        Observation::Absent | Observation::Unknown => Decision::Create,
    }
}

/// Releases a container name that is still reserved because of an unconfirmed create. The name is
/// not used again; the journal checks it once more for a late create and then resolves it.
const RELEASE_RESERVED_NAME: Decision = Decision::Retire(Slot::Next);

fn plan_first_container(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record().requests.restart.is_pending() {
        // The restart has no container to stop, and one is about to be started anyway.
        return Decision::RestartDone;
    }
    let is_final = workload.retries_exhausted() || workload.is_finished_one_off();
    if is_final && workload.record().next.is_some() {
        return RELEASE_RESERVED_NAME;
    }
    if workload.pull.active || is_final || workload.backoff_deadline(inputs.context).is_some() {
        return Decision::Nothing;
    }
    if workload.must_pull_before_create() { Decision::Pull } else { Decision::Create }
}

fn plan_current(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    let restart_requested = workload.record().requests.restart.is_pending();
    // Finish a stop whose signal was sent, even if the workload should run again by now, because
    // the process may already be exiting.
    if restart_requested
        || workload.is_being_stopped()
        || workload.must_stop_for_health()
        || workload.must_stop_for_timeout()
    {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RestartDone);
    }
    if workload.revision_to_recreate().is_some() {
        if workload.record().next.is_some() && will_not_restart(workload, inputs) {
            return RELEASE_RESERVED_NAME;
        }
        let waits_for_image = workload.pull.active && !workload.needs_update();
        return if_restart_allowed(
            workload,
            inputs,
            if waits_for_image { Decision::Nothing } else { Decision::Create },
        );
    }
    let state = match &workload.observed.current {
        Observation::Unknown => return Decision::Inspect(Slot::Current),
        Observation::Absent if workload.recreate_on_restart => {
            return if_restart_allowed(workload, inputs, Decision::RetireForRestart);
        }
        Observation::Absent => return if_restart_allowed(workload, inputs, Decision::Recreate),
        Observation::Present(details) => &details.state,
    };
    match state {
        ContainerState::Created if !workload.must_recreate_after_failed_start() => {
            if_restart_allowed(workload, inputs, Decision::Start(Slot::Current))
        }
        ContainerState::Created
        | ContainerState::Exited
        | ContainerState::Dead
        | ContainerState::ProcessLost
            if workload.recreate_on_restart =>
        {
            if_restart_allowed(workload, inputs, Decision::RetireForRestart)
        }
        ContainerState::Removing
            if workload.recreate_on_restart
                && workload.observed.external_removal == ExternalRemoval::Stuck =>
        {
            if_restart_allowed(workload, inputs, Decision::RetireForRestart)
        }
        ContainerState::Created | ContainerState::Exited => {
            if_restart_allowed(workload, inputs, Decision::Start(Slot::Current))
        }
        ContainerState::Dead | ContainerState::ProcessLost => {
            if_restart_allowed(workload, inputs, Decision::Retire(Slot::Current))
        }
        ContainerState::Removing
            if workload.observed.external_removal == ExternalRemoval::Stuck =>
        {
            if_restart_allowed(workload, inputs, Decision::Retire(Slot::Current))
        }
        ContainerState::Removing | ContainerState::Stopping => Decision::Inspect(Slot::Current),
        ContainerState::Running
        | ContainerState::Restarting
        | ContainerState::Paused
        | ContainerState::Unknown(_) => Decision::Nothing,
    }
}

/// Returns true if the workload will not be started again automatically, because of its restart
/// policy, repeated rejections by the engine, or a crash loop.
fn will_not_restart(workload: &Workload, inputs: &PlanContext) -> bool {
    workload.has_finished()
        || workload.retries_exhausted()
        || workload.gave_up_on_crash_loop(inputs.context)
}

/// Returns `decision` if the workload may be restarted now, and `Nothing` if it is backing off or
/// will not be restarted.
fn if_restart_allowed(workload: &Workload, inputs: &PlanContext, decision: Decision) -> Decision {
    if will_not_restart(workload, inputs) || workload.backoff_deadline(inputs.context).is_some() {
        return Decision::Nothing;
    }
    decision
}

/// Returns the earliest future deadline at which the workload must be reconciled again, even if no
/// event arrives.
pub fn requeue_at(workload: &Workload, context: Context) -> Option<BootInstant> {
    let now = context.now.instant;
    let operation_deadline = workload.operation.in_flight.as_ref().and_then(|flight| {
        match (flight.dispatch, flight.kind) {
            (_, InFlightKind::ReadOutput(at)) | (Dispatch::AfterCommitOr(at), _) => Some(at),
            (Dispatch::Sent | Dispatch::AfterCommit, _) => None,
        }
    });
    let start_expected = workload.observed.start_expected.as_ref().map(|(_, at)| *at);
    [
        workload.operation.retry_at,
        workload.backoff_deadline(context),
        workload.stop.deadline,
        workload.stop.unconfirmed_until,
        workload.cleanup.retired_deadline,
        workload.stop.previous_deadline,
        workload.update_retry_at(),
        workload.cleanup.removal_retry_at,
        workload.stable_at(context),
        workload.timeout_at(context),
        workload.auto_remove_at(),
        workload.crash_loop_ends_at(context),
        workload.dependencies.wait_expires_at,
        workload.dependencies.dependents_wait_deadline,
        workload.resize_retry_at(),
        start_expected,
        operation_deadline,
    ]
    .into_iter()
    .flatten()
    .filter(|&at| at > now)
    .min()
}

/// Decides the next step of an update on an engine that cannot restart containers: pull the image,
/// run the preflight check, stop the old container, and only then create the new one. The old
/// revision is kept until the new container is stable.
fn plan_recreate(workload: &Workload, now: BootInstant) -> Decision {
    let next_exists = workload.record().next.as_ref().is_some_and(|next| next.id.is_some());
    if next_exists {
        // The agent never creates a second container on this kind of engine, so this one came from
        // elsewhere and must go.
        return plan_stop(workload, Slot::Next, now).unwrap_or(Decision::Retire(Slot::Next));
    }
    if workload.rebuild_pending() && workload.must_pull_before_create() {
        // Pull first, so that an exited container is left untouched if the rebuild fails.
        return Decision::Pull;
    }
    if !workload.may_be_running(Slot::Current) && !workload.has_rollback_candidate() {
        // The old container exited without ever becoming stable. There is nothing to roll back to,
        // so treat the update as a first deployment.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    if workload.must_pull_before_create() {
        return Decision::Pull;
    }
    if !workload.preflight_passed() {
        return Decision::Preflight;
    }
    plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RetireForUpdate)
}
