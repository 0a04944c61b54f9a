//! Plans a drain, in which the agent stops all workloads before it exits. Workloads stop in reverse
//! start order, in parallel where the order allows, and nothing is created or started.

use crate::domain::reconcile::decision::{Decision, plan_inspect};
use crate::domain::reconcile::stop::{
    plan_delayed_signal, plan_retired, plan_stop_any, stop_previous,
};
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// Decides the next step for a workload while the agent stops all workloads at shutdown. Its
/// containers are only stopped once `may_stop` is true.
pub fn plan(workload: &Workload, may_stop: bool, now: BootInstant) -> Decision {
    if let Some(inspect) = plan_inspect(workload, &Slot::IN_USE) {
        return inspect;
    }
    if let Some(signal) = plan_delayed_signal(workload, now) {
        return signal;
    }
    if !may_stop || is_stopped(workload) {
        return Decision::Nothing;
    }
    if let Some(stop) = plan_stop_any(workload, now) {
        return stop;
    }
    match workload.may_be_running(Slot::Previous) {
        true => stop_previous(workload, now),
        false => plan_retired(workload, now),
    }
}

/// Returns true if none of the workload's containers is running or being started.
pub fn is_stopped(workload: &Workload) -> bool {
    let may_be_running = Slot::IN_USE.iter().any(|&slot| workload.may_be_running(slot))
        || workload.retired_may_be_running();
    // Containers on an engine that has been replaced cannot be stopped, so the agent's shutdown
    // does not wait for them.
    !workload.is_starting() && (workload.is_engine_lost() || !may_be_running)
}
