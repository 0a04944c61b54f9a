//! What is to be done next for one workload: wanted, seen and asked-for give at most one step.
//!
//! Nothing here changes anything. An unchanged workload gives [`Decision::Nothing`].

use super::drain;
use super::leaving::ExternalRemoval;
use super::lifecycle::{BlockedOn, Context, Dispatch, InFlightKind, Slot, Workload};
use super::observed::{ContainerDetails, ContainerState, Observation};
use super::once;
use super::record::Desired;
use super::time::BootInstant;

/// What the rest of the device allows this workload at the moment.
#[derive(Clone, Copy, Debug)]
pub struct PlanContext<'a> {
    /// Clocks and boot.
    pub context: Context<'a>,
    /// The engine answers, and one listing was read since it came back.
    pub engine_ready: bool,
    /// The workload that held the key before is still being removed.
    pub old_workload_exists: bool,
    /// The network of the application is being removed.
    pub network_being_removed: bool,
    /// A container of another store holds the key: its name.
    pub foreign_container: Option<&'a str>,
    /// No other workload needs the network of the application.
    pub last_of_application: bool,
    /// What the agent does at the moment.
    pub mode: Mode,
    /// How it stands with those that it depends on, and with those that depend on it.
    pub dependency_gate: DependencyGate,
}

/// How a workload stands with others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DependencyGate {
    /// Nobody keeps it from anything.
    #[default]
    Open,
    /// What it depends on is not as it has to be for a start.
    WaitingForDependency,
    /// It is stopped for the update of one that it depends on.
    StopForDependencyUpdate,
    /// Workloads that depend on it keep it from being removed or stopped.
    WaitingForDependents,
}

/// What the agent does at the moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// It keeps workloads as they are declared.
    Reconciling,
    /// Reconciling is held: it looks, and does nothing.
    Quiesced,
    /// It stops its workloads before it ends. Whether it is the turn of this one.
    Draining(bool),
}

/// The next step, or a change of the record that needs no step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Nothing to do until something happens or a deadline passes.
    Nothing,
    /// Something to do, and reconciling is held.
    Quiesced,
    /// Something to do, and other workloads are waited for.
    WaitForDependencies,
    /// Look at the container.
    Inspect(Slot),
    /// Wait for this, and look again when it may be over.
    Block(BlockedOn),
    /// Ask the registry.
    Pull,
    /// Look whether all is there that an update needs.
    Preflight,
    /// Reserve a name and create a container under it, or create under the name reserved before.
    Create,
    /// Start the container.
    Start(Slot),
    /// Send the stop signal, recorded first.
    Stop(Slot),
    /// Send SIGKILL: the grace is over.
    Kill(Slot),
    /// Change the limits of the current container, which runs.
    Resize,
    /// Send what an operator asked for.
    OperatorKill,
    /// Read the last lines of the first of the discards.
    ReadOutput,
    /// Remove the first of the discards.
    Remove,
    /// The container in the slot is to go: superseded, half removed, or its workload is.
    Retire(Slot),
    /// The container that has ended goes, and another one of its version is made.
    RetireForRestart,
    /// The container that has ended goes, and one of what is declared is made.
    RetireForUpdate,
    /// The previous container is the one that is wanted now.
    RollBack,
    /// It is the one that runs: an agent that died had returned to it.
    AdoptRollback,
    /// The container is gone and is to be made again.
    Recreate,
    /// A restart that was asked for has nothing to stop.
    RestartDone,
    /// Remove the network of the application.
    RemoveNetwork,
    /// Delete the row.
    DeleteRecord,
}

/// Decides. The caller carries it out and asks again until there is nothing.
pub fn plan(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    let in_backoff = workload.retry_at.is_some_and(|at| at > now);
    if workload.in_flight.is_some()
        || workload.commit_pending
        || workload.needs_relist
        || !inputs.engine_ready
        || in_backoff
    {
        return Decision::Nothing;
    }
    if workload.is_engine_lost() {
        // A signal reaches nothing, and is told so.
        return if workload.pending_kill.is_some() {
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

/// The one gate of a quiesce. Looks go on, those too that what is held would have come before.
fn apply_quiesce(workload: &Workload, decision: Decision) -> Decision {
    use Decision::{Block, Inspect, Nothing, WaitForDependencies};
    if matches!(decision, Nothing | Inspect(_) | Block(_) | WaitForDependencies) {
        return decision;
    }
    let slots = [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired];
    plan_inspect(workload, &slots).unwrap_or(Decision::Quiesced)
}

/// The look at the first of `slots` that needs one.
pub(super) fn plan_inspect(workload: &Workload, slots: &[Slot]) -> Option<Decision> {
    slots.iter().find(|&&slot| workload.needs_inspect(slot)).map(|&slot| Decision::Inspect(slot))
}

fn decide(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    if workload.pending_kill.is_some() && !workload.needs_inspect(Slot::Current) {
        return Decision::OperatorKill;
    }
    // A discard that may live comes first: its successor waits for it. The rest of the discards
    // goes when there is nothing more urgent.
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
    // Also of what is to be replaced or removed, as long as that has to wait.
    let keeps_running = workload.record.desired == Desired::Running
        || inputs.dependency_gate == DependencyGate::WaitingForDependents;
    if keeps_running && workload.should_resize(now) {
        return Decision::Resize;
    }
    let decision = match (workload.record.desired, inputs.dependency_gate) {
        // Nobody needs the next version of it, nor what may come yet under a name reserved for it.
        (Desired::Deleted | Desired::Stopped, DependencyGate::WaitingForDependents) => {
            match workload.record.next {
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

/// `next`, unless it begins a run that has to wait for others.
fn defer_start(workload: &Workload, next: Decision) -> Decision {
    // How long that takes nobody knows, and a name may have been reserved before.
    let is_reserved =
        workload.record.next.is_some() && workload.next_observed == Observation::Absent;
    match begins_new_run(workload, &next) {
        true if is_reserved => RELEASE_RESERVED_NAME,
        true => Decision::WaitForDependencies,
        false => next,
    }
}

/// With it a version starts, or what runs goes for one.
pub fn begins_new_run(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        // Made beside what runs, it is at hand when that may go.
        Decision::Create => !workload.may_be_running(Slot::Current),
        _ => leads_to_start(workload, decision) || *decision == Decision::RetireForUpdate,
    }
}

/// It is a start, or the stop of what a start takes the place of: an update does not take down what
/// runs before what follows may start.
pub fn leads_to_start(workload: &Workload, decision: &Decision) -> bool {
    match decision {
        Decision::Start(_) => true,
        Decision::Stop(Slot::Current) => {
            workload.record.desired == Desired::Running
                && workload.needs_update()
                && !workload.pulling
        }
        _ => false,
    }
}

/// A discard that may live, or whose process is gone while the engine may still hold its ports. An
/// engine that cannot even remove it holds up nobody for longer than one try, which may take two
/// minutes where what supervised it hangs: without ports nothing waits for that. Where containers
/// run once, each of those that have ended may be in the way.
fn is_removal_urgent(workload: &Workload) -> bool {
    let is_process_lost =
        workload.retired_observed.details().is_some_and(|r| r.state == ContainerState::ProcessLost);
    let blocks_replacement = workload.recreate_on_restart
        && !is_process_lost
        && workload.failed_removals < workload.record.retired.len();
    let has_ports = !workload.record.manifest.spec.ports.is_empty();
    let holds_ports = is_process_lost && has_ports && workload.failed_removals == 0;
    workload.needs_inspect(Slot::Retired)
        || workload.may_be_running(Slot::Retired)
        || holds_ports
        || blocks_replacement
}

pub(super) fn plan_retired(workload: &Workload, now: BootInstant) -> Decision {
    if workload.record.retired.is_empty() {
        return Decision::Nothing;
    }
    let waiting = workload.retired_deadline.is_some_and(|at| at > now);
    if waiting && workload.failed_removals >= workload.record.retired.len() {
        return Decision::Nothing;
    }
    // Under a name that nothing of ours was seen to have by now, there may be somebody else's.
    let by_name = workload.container(Slot::Retired).is_some_and(|first| first.id.is_none());
    let is_unverified = by_name && workload.retired_observed.details().is_none();
    if workload.needs_inspect(Slot::Retired) || is_unverified {
        return Decision::Inspect(Slot::Retired);
    }
    let running =
        workload.retired_observed.details().is_some_and(|r| r.state == ContainerState::Running);
    match workload.retired_deadline {
        // A twin gets its grace before it is removed by force.
        None if running => Decision::Stop(Slot::Retired),
        Some(_) if running && waiting => Decision::Nothing,
        _ if workload.must_read_output() => Decision::ReadOutput,
        _ if workload.removal_retry_at.is_some_and(|at| at > now) => Decision::Nothing,
        _ => Decision::Remove,
    }
}

/// The container to return to does not run beside another one. It is not judged: somebody started
/// it, or an engine did what it was told for long ago.
fn plan_previous(workload: &Workload, now: BootInstant) -> Option<Decision> {
    if workload.record.desired == Desired::Deleted || !workload.may_be_running(Slot::Previous) {
        return None;
    }
    if workload.record.desired == Desired::Running && !workload.may_be_running(Slot::Current) {
        return Some(Decision::AdoptRollback);
    }
    Some(stop_previous(workload, now))
}

pub(super) fn stop_previous(workload: &Workload, now: BootInstant) -> Decision {
    match workload.previous_deadline {
        Some(at) if at > now => Decision::Nothing,
        Some(_) => Decision::Kill(Slot::Previous),
        None => Decision::Stop(Slot::Previous),
    }
}

fn plan_removal(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record.previous.is_some() {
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
    if !workload.record.retired.is_empty() {
        return Decision::Nothing;
    }
    if inputs.last_of_application && !inputs.network_being_removed && !workload.network_removed {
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
            // Of what is half made nothing can be started later, and the rest of it may come yet.
            let is_partial = workload
                .observation(slot)
                .details()
                .is_some_and(ContainerDetails::is_partially_created);
            if slot == Slot::Next || is_partial {
                return Decision::Retire(slot);
            }
        }
    }
    if workload.record.restarts_requested != workload.record.restarts_completed {
        return Decision::RestartDone;
    }
    Decision::Nothing
}

/// What brings the container in `slot` to its end; `None`: it has come to it.
pub(super) fn plan_stop(workload: &Workload, slot: Slot, now: BootInstant) -> Option<Decision> {
    if !workload.may_be_running(slot) {
        return None;
    }
    workload.observation(slot).details()?;
    let recorded = workload.stop_is_recorded(slot);
    Some(match workload.stop_deadline {
        Some(at) if recorded && at > now => Decision::Nothing,
        Some(_) if recorded => Decision::Kill(slot),
        // Not sent yet, or the agent died after it was recorded and nobody knows.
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
        // Not seen stopped: no successor yet.
        return Decision::Nothing;
    }
    if is_next_superseded(workload) {
        return Decision::Retire(Slot::Next);
    }
    if workload.needs_update() {
        if workload.never_ran() && !workload.is_verifying_rollout() {
            // Nothing to return to, so the new one is tried like a first one.
            return Decision::Retire(Slot::Current);
        }
        if !workload.pulling {
            let now = inputs.context.now.instant;
            return if workload.recreate_on_restart {
                once::plan_update(workload, now)
            } else {
                plan_update(workload, now)
            };
        }
        if workload.rebuild_pending()
            && workload.stopped_until_rebuilt
            && !workload.may_be_running(Slot::Current)
        {
            return Decision::Nothing;
        }
        // What there is goes on until the new image is here, which may take hours.
    }
    if workload.record.current.is_none() {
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
        Some(name) if workload.record.current.is_none() => {
            Some(BlockedOn::ForeignContainer(name.to_owned()))
        }
        _ => None,
    }
}

/// The container being made is not the one that is declared now.
fn is_next_superseded(workload: &Workload) -> bool {
    let Some(next) = &workload.record.next else { return false };
    next.spec_hash != *workload.next_hash()
        || workload.next_precedes_rebuild()
        || (!workload.has_no_container() && !workload.needs_update())
}

/// Pull, create, stop the old one, start the new one; the old one goes when the new one has proved
/// itself.
fn plan_update(workload: &Workload, now: BootInstant) -> Decision {
    let next_exists = matches!(workload.next_observed, Observation::Present(_));
    if !next_exists && workload.rebuild_pending() && workload.must_pull_before_create() {
        // Whatever ended stays as it is if nothing comes of it.
        return Decision::Pull;
    }
    if !workload.has_rollback_candidate() {
        // It never proved itself, and has ended: the new one is tried like a first one.
        return Decision::Retire(Slot::Current);
    }
    if workload.previous_matches_desired() {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RollBack);
    }
    match &workload.next_observed {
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

/// For a name that was reserved since a call that may be carried out yet. Nothing is tried again
/// under it, so the journal has it looked up once more and done with.
const RELEASE_RESERVED_NAME: Decision = Decision::Retire(Slot::Next);

fn plan_first_container(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record.restarts_requested != workload.record.restarts_completed {
        // There is nothing to stop, and it is about to be started as it is.
        return Decision::RestartDone;
    }
    let is_final = workload.retries_exhausted() || workload.is_finished_one_off();
    if is_final && workload.record.next.is_some() {
        return RELEASE_RESERVED_NAME;
    }
    if workload.pulling || is_final || workload.backoff_deadline(inputs.context).is_some() {
        return Decision::Nothing;
    }
    if workload.must_pull_before_create() { Decision::Pull } else { Decision::Create }
}

fn plan_current(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    let restart_requested =
        workload.record.restarts_requested != workload.record.restarts_completed;
    // A stop that was sent is seen through, whoever wants it running by now: its process may be on
    // its way out already.
    if restart_requested
        || workload.is_being_stopped()
        || workload.must_stop_for_health()
        || workload.must_stop_for_timeout()
    {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RestartDone);
    }
    if workload.revision_to_recreate().is_some() {
        if workload.record.next.is_some() && will_not_restart(workload, inputs) {
            return RELEASE_RESERVED_NAME;
        }
        let waits_for_image = workload.pulling && !workload.needs_update();
        return if_restart_allowed(
            workload,
            inputs,
            if waits_for_image { Decision::Nothing } else { Decision::Create },
        );
    }
    let state = match &workload.observed {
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
                && workload.external_removal == ExternalRemoval::Stuck =>
        {
            if_restart_allowed(workload, inputs, Decision::RetireForRestart)
        }
        ContainerState::Created | ContainerState::Exited => {
            if_restart_allowed(workload, inputs, Decision::Start(Slot::Current))
        }
        ContainerState::Dead | ContainerState::ProcessLost => {
            if_restart_allowed(workload, inputs, Decision::Retire(Slot::Current))
        }
        ContainerState::Removing if workload.external_removal == ExternalRemoval::Stuck => {
            if_restart_allowed(workload, inputs, Decision::Retire(Slot::Current))
        }
        ContainerState::Removing | ContainerState::Stopping => Decision::Inspect(Slot::Current),
        ContainerState::Running
        | ContainerState::Restarting
        | ContainerState::Paused
        | ContainerState::Unknown(_) => Decision::Nothing,
    }
}

/// Neither policy nor refusals let the workload run again.
fn will_not_restart(workload: &Workload, inputs: &PlanContext) -> bool {
    workload.has_finished()
        || workload.retries_exhausted()
        || workload.gave_up_on_crash_loop(inputs.context)
}

/// `decision`, if policy, backoff and refusals let the workload run again.
fn if_restart_allowed(workload: &Workload, inputs: &PlanContext, decision: Decision) -> Decision {
    if will_not_restart(workload, inputs) || workload.backoff_deadline(inputs.context).is_some() {
        return Decision::Nothing;
    }
    decision
}

/// When the machine has to look at the workload again if nothing else happens.
pub fn requeue_at(workload: &Workload, context: Context) -> Option<BootInstant> {
    let now = context.now.instant;
    let operation_deadline =
        workload.in_flight.as_ref().and_then(|flight| match (flight.dispatch, flight.kind) {
            (_, InFlightKind::ReadOutput(at)) | (Dispatch::AfterCommitOr(at), _) => Some(at),
            (Dispatch::Sent | Dispatch::AfterCommit, _) => None,
        });
    let start_expected = workload.start_expected.as_ref().map(|(_, at)| *at);
    [
        workload.retry_at,
        workload.backoff_deadline(context),
        workload.stop_deadline,
        workload.unconfirmed_stop_until,
        workload.retired_deadline,
        workload.previous_deadline,
        workload.update_retry_at(),
        workload.removal_retry_at,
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
