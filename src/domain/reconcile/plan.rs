//! Decides the next step for one workload, based on its desired state, its observed state and the
//! operations already requested.
//!
//! Planning has no side effects and yields at most one decision. A workload that needs no change
//! yields [`Decision::Nothing`].

use super::{drain, namespace_owner, snapshot};
use crate::domain::reconcile::blocker::{Query, find_blocker};
use crate::domain::reconcile::decision::{Decision, DependencyGate, plan_inspect};
use crate::domain::reconcile::stop::{
    is_removal_urgent, plan_delayed_signal, plan_previous, plan_retired, plan_stop, plan_stop_any,
    plan_stopped,
};
use crate::domain::reconcile::update::{plan_image_eviction, plan_update};
use crate::domain::record::Desired;
use crate::domain::runtime::{ContainerState, Observation};
use crate::domain::status::Blocker;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// The node-level state that planning for one workload depends on.
#[derive(Clone, Copy, Debug)]
pub struct PlanContext<'a> {
    /// The current time, boot ID and timing settings.
    pub context: Context<'a>,
    /// True if the engine is reachable and its containers have been listed since the agent
    /// connected to it.
    pub engine_ready: bool,
    /// True if an earlier workload with the same name, or its container, is still being removed.
    pub old_workload_exists: bool,
    /// The workload whose anonymous volumes this one takes over, if it still exists.
    pub predecessor: Option<&'a Workload>,
    /// True if the application's network is being removed.
    pub network_being_removed: bool,
    /// The name of a container that was created for this workload name with another state database,
    /// if there is one.
    pub foreign_container: Option<&'a str>,
    /// True if no other workload needs the application's network.
    pub last_of_application: bool,
    /// Whether the agent is reconciling, paused, or stopping all workloads for shutdown.
    pub mode: Mode,
    /// How the workload's dependencies and dependents restrict it.
    pub dependency_gate: DependencyGate,
}

/// The agent's operating mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The agent keeps workloads in their desired state.
    Reconciling,
    /// Reconciliation is paused. The agent observes containers but does not change them.
    Quiesced,
    /// The agent is stopping all workloads before it exits.
    Draining {
        /// True once it is this workload's turn to stop in the shutdown order.
        may_stop: bool,
    },
}

/// Returns the next step for a workload. The caller executes the decision and plans again until
/// nothing is left to do.
pub fn plan(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    if workload.is_busy()
        || workload.must_wait(now)
        || workload.needs_relist()
        || !inputs.engine_ready
    {
        return Decision::Nothing;
    }
    if workload.is_engine_lost() {
        // The container engine was replaced, so the signal from `bargee kill` cannot reach the
        // workload's container. Send the signal anyway, so that the user gets the engine's error.
        let has_signal = workload.stop_state().pending_kill.is_some();
        return if has_signal { Decision::OperatorKill } else { Decision::Nothing };
    }
    if is_stopping_for_disconnect(workload, now) {
        return drain::plan(workload, true, now);
    }
    match inputs.mode {
        Mode::Reconciling => decide(workload, inputs),
        Mode::Quiesced => apply_quiesce(workload, decide(workload, inputs)),
        Mode::Draining { may_stop } => drain::plan(workload, may_stop, now),
    }
}

/// Returns true if `stopAfterDisconnect` has run out and a container of the workload may still be
/// running. Nothing may delay that stop: no pause of reconciliation, no update and no other
/// workload.
pub fn is_stopping_for_disconnect(workload: &Workload, now: BootInstant) -> bool {
    workload.must_stop_for_disconnect(now) && !drain::is_stopped(workload)
}

/// Suppresses a workload's next step if it would change anything while reconciliation is paused. No
/// other code enforces the pause for workloads. Containers are still inspected, so that the
/// workload's status stays current.
fn apply_quiesce(workload: &Workload, decision: Decision) -> Decision {
    use Decision::{Block, Inspect, Nothing, WaitForDependencies};
    if matches!(decision, Nothing | Inspect(_) | Block(_) | WaitForDependencies) {
        return decision;
    }
    plan_inspect(workload, &Slot::ALL).unwrap_or(Decision::Quiesced)
}

fn decide(workload: &Workload, inputs: &PlanContext) -> Decision {
    let now = inputs.context.now.instant;
    if workload.stop_state().pending_kill.is_some() && !workload.needs_inspect(Slot::Current) {
        return Decision::OperatorKill;
    }
    if let Some(signal) = plan_delayed_signal(workload, now) {
        return signal;
    }
    // First remove an old container that is queued for removal and may still be running, because
    // its replacement cannot start until then. Other containers are removed when the workload has
    // nothing else to do.
    let removal = plan_retired(workload, now);
    if removal != Decision::Nothing && is_removal_urgent(workload, inputs.context) {
        return removal;
    }
    if let Some(inspect) = plan_inspect(workload, &Slot::IN_USE) {
        return inspect;
    }
    if let Some(decision) =
        plan_previous(workload, now).or_else(|| snapshot::plan_restore(workload, now))
    {
        return decision;
    }
    // Apply new resource limits even if the container is waiting to be stopped or removed, because
    // dependent workloads can keep it running for a long time.
    let keeps_running = workload.record().desired == Desired::Running
        || inputs.dependency_gate == DependencyGate::WaitingForDependents;
    if keeps_running && workload.should_resize(now) {
        return Decision::Resize;
    }
    let decision = match (workload.record().desired, inputs.dependency_gate) {
        // A workload that is being stopped or removed no longer needs a new container. Discard the
        // one that was created, or is still being created, for it.
        (Desired::Deleted | Desired::Stopped, DependencyGate::WaitingForDependents) => {
            match workload.record().next {
                Some(_) if !workload.may_be_running(Slot::Next) => RELEASE_RESERVED_NAME,
                _ => Decision::WaitForDependencies,
            }
        }
        (Desired::Deleted, _) => plan_removal(workload, inputs),
        (Desired::Stopped, _) => plan_stopped(workload, now),
        (Desired::Running, gate) => {
            let must_stop = gate == DependencyGate::StopForDependencyUpdate;
            match plan_stop_any(workload, now).filter(|_| must_stop) {
                Some(stop) => unless_blocked(workload, stop, DependencyGate::Open, inputs.context),
                None => {
                    let step = plan_running(workload, inputs);
                    let step = unless_blocked(workload, step, gate, inputs.context);
                    snapshot::before_update(workload, step)
                }
            }
        }
    };
    let decision =
        namespace_owner::adjust(workload, unless_in_backoff(workload, decision, now), now);
    let is_idle = matches!(decision, Decision::Nothing | Decision::WaitForDependencies);
    if is_idle && removal != Decision::Nothing {
        removal
    } else if is_idle && workload.update_leftovers().is_some() {
        Decision::UndoUpdate
    } else {
        decision
    }
}

/// Returns `decision`, or `Nothing` if its engine call keeps failing and may not be repeated yet.
fn unless_in_backoff(workload: &Workload, decision: Decision, now: BootInstant) -> Decision {
    let call = match decision {
        Decision::Preflight | Decision::FindRepoDigest => {
            InFlightKind::Preflight(workload.record().generation)
        }
        Decision::Create => InFlightKind::Create,
        Decision::Start(slot) => InFlightKind::Start(slot),
        _ => return decision,
    };
    if workload.is_call_in_backoff(call, now) { Decision::Nothing } else { decision }
}

/// Returns the planned `step`, or the decision to wait if a blocker holds it back.
fn unless_blocked(
    workload: &Workload,
    step: Decision,
    gate: DependencyGate,
    context: Context,
) -> Decision {
    if find_blocker(workload, Query::Step(&step, gate), context).is_none() {
        step
    } else if workload.record().next.is_some() && workload.is_absent(Slot::Next) {
        // The workload may wait indefinitely, so give up the container name that was reserved for
        // its next create call.
        RELEASE_RESERVED_NAME
    } else if gate == DependencyGate::Open {
        Decision::Nothing
    } else {
        Decision::WaitForDependencies
    }
}

fn plan_removal(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record().previous.is_some() {
        return Decision::Retire(Slot::Previous);
    }
    for slot in [Slot::Next, Slot::Current] {
        if workload.container(slot).is_some() {
            return plan_stop(workload, slot, inputs.context.now.instant)
                .unwrap_or(Decision::Retire(slot));
        }
    }
    if !workload.record().retired.is_empty() {
        return Decision::Nothing;
    }
    if workload.pending_volume_cleanup().is_some() {
        return Decision::RemoveVolumes;
    }
    if inputs.last_of_application
        && !inputs.network_being_removed
        && !workload.cleanup().network_removed
    {
        return Decision::RemoveNetwork;
    }
    Decision::DeleteRecord
}

fn plan_running(workload: &Workload, inputs: &PlanContext) -> Decision {
    let condition = blocking_condition(workload, inputs);
    // Only an engine call can tell that a missing host path has appeared.
    let recorded = workload.blocked_on().filter(|_| !workload.awaits_host_path());
    if condition.as_ref() != recorded {
        return Decision::Block(condition);
    }
    if condition.is_some() {
        return Decision::Nothing;
    }
    if workload.retired_may_be_running() {
        // Do not start a replacement until every container queued for removal has been observed
        // stopped.
        return Decision::Nothing;
    }
    if workload.record().next.is_some() && workload.is_superseded(Slot::Next) {
        return Decision::Retire(Slot::Next);
    }
    if workload.needs_update() {
        if workload.catalog_wait().is_some() && !workload.is_pulling() {
            return Decision::Nothing;
        }
        if workload.never_ran() && !workload.is_verifying_rollout() && !workload.is_pulling() {
            // The container being replaced never ran, so the update has nothing to roll back to.
            // Treat the update as a first deployment.
            return Decision::Retire(Slot::Current);
        }
        if !workload.is_pulling() {
            return plan_update(workload, inputs.context);
        }
        if workload.rollout().stopped_until_pulled && !workload.may_be_running(Slot::Current) {
            return Decision::Nothing;
        }
        // Keep the current container running while the new image is pulled, which may take hours.
    }
    if workload.record().current.is_none() {
        if workload.recreates_on_rollback(inputs.context) && workload.previous_matches_desired() {
            return Decision::RollBack;
        }
        return plan_first_container(workload, inputs);
    }
    plan_current(workload, inputs)
}

fn blocking_condition(workload: &Workload, inputs: &PlanContext) -> Option<Blocker> {
    if inputs.old_workload_exists || inputs.network_being_removed {
        return Some(Blocker::OldWorkload);
    }
    if let Some(old) = inputs.predecessor {
        return Some(match old.record().desired {
            Desired::Deleted => Blocker::PredecessorRemoval(old.key().clone()),
            _ if old.is_being_pruned() => Blocker::PredecessorRemoval(old.key().clone()),
            Desired::Running | Desired::Stopped => Blocker::Predecessor(old.key().clone()),
        });
    }
    let name = inputs.foreign_container.filter(|_| workload.record().current.is_none())?;
    Some(Blocker::ForeignContainer(name.to_owned()))
}

/// The decision to abandon the container name reserved for a create call whose outcome is unknown.
/// The agent never reuses the name. In case the engine creates the container late, the agent
/// inspects that name once more before deleting the journal entry.
const RELEASE_RESERVED_NAME: Decision = Decision::Retire(Slot::Next);

fn plan_first_container(workload: &Workload, inputs: &PlanContext) -> Decision {
    if workload.record().requests.restart.is_pending() {
        // The user requested a restart, but the workload has no container to stop and is about to
        // start a new one. Count the restart as done.
        return Decision::RestartDone;
    }
    let is_final = workload.retries_exhausted()
        || workload.is_finished_one_off()
        || workload.is_stopped_by_release();
    if (is_final || workload.waits_for_release()) && workload.record().next.is_some() {
        return RELEASE_RESERVED_NAME;
    }
    if workload.is_pulling() || is_final || workload.backoff_deadline(inputs.context).is_some() {
        return Decision::Nothing;
    }
    let next = match (workload.waits_for_release(), workload.preflight_passed()) {
        _ if workload.must_pull_before_create() => Decision::Pull,
        (false, _) => Decision::Create,
        (true, false) => Decision::Preflight,
        (true, true) => Decision::Nothing,
    };
    plan_image_eviction(workload).unwrap_or(next)
}

fn plan_current(workload: &Workload, inputs: &PlanContext) -> Decision {
    use ContainerState::{
        Created, Damaged, Dead, Exited, Paused, ProcessLost, Removing, Restarting, Running,
        Stopping, Unknown,
    };
    let now = inputs.context.now.instant;
    // Finish a stop whose signal was sent, even if the workload should run again by now, because
    // the process may already be exiting.
    if workload.record().requests.restart.is_pending()
        || workload.is_being_stopped()
        || workload.must_stop_for_health()
        || workload.must_stop_for_timeout()
    {
        return plan_stop(workload, Slot::Current, now).unwrap_or(Decision::RestartDone);
    }
    if workload.awaits_return() {
        return Decision::Nothing;
    }
    if workload.revision_to_recreate().is_some() {
        if workload.record().next.is_some() && workload.will_not_restart(inputs.context) {
            return RELEASE_RESERVED_NAME;
        }
        let waits_for_image = workload.is_pulling() && !workload.needs_update();
        let decision = if waits_for_image { Decision::Nothing } else { Decision::Create };
        let decision = plan_image_eviction(workload).unwrap_or(decision);
        return if_restart_allowed(workload, inputs, decision);
    }
    let state = match workload.observation(Slot::Current) {
        Observation::Unknown => return Decision::Inspect(Slot::Current),
        Observation::Absent => None,
        Observation::Present(details) => Some(&details.state),
    };
    let restart = match state {
        Some(Running | Restarting | Paused | Unknown(_)) => return Decision::Nothing,
        Some(Stopping) => return Decision::Inspect(Slot::Current),
        Some(Removing) if !workload.is_external_removal_stuck() => {
            return Decision::Inspect(Slot::Current);
        }
        Some(Created | Exited) if workload.restart_would_differ(Slot::Current, inputs.context) => {
            Decision::RetireForRestart
        }
        Some(Created) if !workload.must_recreate_after_failed_start(inputs.context) => {
            Decision::Start(Slot::Current)
        }
        _ if inputs.context.engine.recreate_on_restart => Decision::RetireForRestart,
        Some(Created | Exited) => Decision::Start(Slot::Current),
        Some(Damaged) => Decision::RetireForRestart,
        _ if workload.keeps_old_revision() => Decision::RetireForRestart,
        Some(Dead | ProcessLost | Removing) => Decision::Retire(Slot::Current),
        None => Decision::Recreate,
    };
    if_restart_allowed(workload, inputs, restart)
}

/// Returns `decision` if the workload may be restarted now, and `Nothing` if it is backing off or
/// will not be restarted.
fn if_restart_allowed(workload: &Workload, inputs: &PlanContext, decision: Decision) -> Decision {
    let in_backoff = workload.backoff_deadline(inputs.context).is_some();
    if in_backoff || workload.will_not_restart(inputs.context) {
        Decision::Nothing
    } else {
        decision
    }
}
