//! Plans a drain, in which the agent stops all workloads before it exits. Workloads stop in reverse
//! start order, in parallel where the order allows, and nothing is created or started.

use crate::domain::reconcile::plan::{
    Decision, plan_inspect, plan_retired, plan_stop, stop_previous,
};
use crate::domain::time::BootInstant;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// Decides the next step for a workload during a drain. Its containers are only stopped once
/// `may_stop` is true.
pub fn plan(workload: &Workload, may_stop: bool, now: BootInstant) -> Decision {
    if let Some(inspect) = plan_inspect(workload, &[Slot::Current, Slot::Next, Slot::Previous]) {
        return inspect;
    }
    if !may_stop || is_stopped(workload) {
        return Decision::Nothing;
    }
    for slot in [Slot::Next, Slot::Current] {
        if let Some(decision) = plan_stop(workload, slot, now) {
            return decision;
        }
    }
    match workload.may_be_running(Slot::Previous) {
        true => stop_previous(workload, now),
        false => plan_retired(workload, now),
    }
}

/// Returns true if none of the workload's containers is running or being started.
pub fn is_stopped(workload: &Workload) -> bool {
    let is_starting = workload
        .operation
        .in_flight
        .as_ref()
        .is_some_and(|f| matches!(f.kind, InFlightKind::Start(_)));
    let may_be_running =
        [Slot::Current, Slot::Next, Slot::Previous].into_iter().any(|s| workload.may_be_running(s));
    // Containers on a lost engine cannot be stopped, so the drain does not wait for them.
    !(is_starting
        || !workload.is_engine_lost() && (may_be_running || workload.retired_may_be_running()))
}
