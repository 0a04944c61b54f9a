//! Plans how a workload's containers are stopped, and how those that it no longer needs are
//! removed.

use crate::domain::reconcile::decision::Decision;
use crate::domain::record::Desired;
use crate::domain::runtime::{ContainerDetails, ContainerState};
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::{Slot, Workload};

/// Returns the next step in stopping one of a workload's containers, or `None` if that container is
/// not running. `slot` selects the container, such as the current one or its replacement in an
/// update.
pub(crate) fn plan_stop(workload: &Workload, slot: Slot, now: BootInstant) -> Option<Decision> {
    if !workload.may_be_running(slot) {
        return None;
    }
    workload.details(slot)?;
    let recorded = workload.stop_is_recorded(slot);
    Some(match workload.stop_state().deadline {
        Some(_) if recorded && workload.must_kill_for_disconnect(now) => Decision::Kill(slot),
        Some(at) if recorded && at > now => Decision::Nothing,
        Some(_) if recorded => Decision::Kill(slot),
        // The stop signal was not sent yet, or the agent crashed after recording the stop and it is
        // unknown whether the signal was sent.
        _ => Decision::Stop(slot),
    })
}

/// Returns the decision to send a stop signal that `preStop` hooks have delayed, once it is due.
pub(super) fn plan_delayed_signal(workload: &Workload, now: BootInstant) -> Option<Decision> {
    let (slot, at) = workload.delayed_stop_signal()?;
    // A hook may have ended the container.
    let next =
        if workload.needs_inspect(slot) { Decision::Inspect } else { Decision::SignalAfterHooks };
    (at <= now).then_some(next(slot))
}

/// Returns the next step in stopping the workload's new container, or else its current one.
pub(super) fn plan_stop_any(workload: &Workload, now: BootInstant) -> Option<Decision> {
    plan_stop(workload, Slot::Next, now).or_else(|| plan_stop(workload, Slot::Current, now))
}

pub(super) fn plan_stopped(workload: &Workload, now: BootInstant) -> Decision {
    for slot in [Slot::Next, Slot::Current] {
        if workload.container(slot).is_some() {
            if let Some(decision) = plan_stop(workload, slot, now) {
                return decision;
            }
            // Remove a container that the engine created only partially. Such a container can never
            // be started, and the engine may still create the missing part later.
            let is_partial =
                workload.details(slot).is_some_and(ContainerDetails::is_partially_created);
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

/// Handles an old container that is kept for rollback but is unexpectedly running. The old and the
/// current container must never run at the same time.
///
/// The agent does not count the old container's exit, because the container was started outside the
/// agent or by a delayed engine call.
pub(super) fn plan_previous(workload: &Workload, now: BootInstant) -> Option<Decision> {
    if workload.record().desired == Desired::Deleted || !workload.may_be_running(Slot::Previous) {
        return None;
    }
    if workload.record().desired == Desired::Running && !workload.may_be_running(Slot::Current) {
        return Some(Decision::AdoptRollback);
    }
    Some(stop_previous(workload, now))
}

pub(crate) fn stop_previous(workload: &Workload, now: BootInstant) -> Decision {
    match workload.stop_state().previous_deadline {
        Some(at) if at > now => Decision::Nothing,
        Some(_) => Decision::Kill(Slot::Previous),
        None => Decision::Stop(Slot::Previous),
    }
}

/// Returns true if a container queued for removal must be removed before anything else is done for
/// its workload. This applies if the container may be running.
///
/// If its process has disappeared, the engine may still reserve its ports. A workload that
/// publishes ports then waits for one removal attempt only, because an attempt can take two minutes
/// when the container's supervisor hangs.
///
/// On engines that cannot restart containers, an exited container may also block its replacement.
pub(super) fn is_removal_urgent(workload: &Workload, context: Context) -> bool {
    let is_process_lost = workload.is_in_state(Slot::Retired, &ContainerState::ProcessLost);
    let blocks_replacement = context.engine.recreate_on_restart
        && !is_process_lost
        && workload.cleanup().failed_removals < workload.record().retired.len();
    let has_ports = !workload.record().manifest.spec.ports.is_empty();
    let holds_ports = is_process_lost && has_ports && workload.cleanup().failed_removals == 0;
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
    let waiting = workload.cleanup().retired_deadline.is_some_and(|at| at > now);
    if waiting && workload.cleanup().failed_removals >= workload.record().retired.len() {
        return Decision::Nothing;
    }
    // If only the name of the container to remove is known, inspect it first: an unrelated
    // container may have that name by now.
    let by_name = workload.container(Slot::Retired).is_some_and(|first| first.id.is_none());
    let is_unverified = by_name && workload.details(Slot::Retired).is_none();
    if workload.needs_inspect(Slot::Retired) || is_unverified {
        return Decision::Inspect(Slot::Retired);
    }
    let running = workload.is_in_state(Slot::Retired, &ContainerState::Running);
    match workload.cleanup().retired_deadline {
        // A container queued for removal that still runs, such as a duplicate, gets its stop grace
        // period before it is force-removed.
        None if running => Decision::Stop(Slot::Retired),
        Some(_) if running && waiting => Decision::Nothing,
        _ if workload.must_read_output() => Decision::ReadOutput,
        _ if workload.cleanup().removal_retry_at.is_some_and(|at| at > now) => Decision::Nothing,
        _ => Decision::Remove,
    }
}
