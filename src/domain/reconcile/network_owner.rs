//! Adjusts the next step of a workload that shares the network namespace of another workload, its
//! network owner, so that it runs only in the namespace of the owner's current run.

use crate::domain::reconcile::decision::Decision;
use crate::domain::reconcile::stop::plan_stop;
use crate::domain::record::Desired;
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// Returns the step to take in place of `decision`. For a workload without a network owner, that is
/// always `decision`.
pub(super) fn adjust(workload: &Workload, decision: Decision, now: BootInstant) -> Decision {
    let desired = workload.record().desired;
    if desired == Desired::Running
        && workload.has_lost_network(Slot::Current)
        && let Some(stop) = plan_stop(workload, Slot::Current, now)
    {
        return stop;
    }
    // Podman cannot remove a container while another one refers to it, even an exited one.
    let is_obsolete = desired != Desired::Deleted
        && workload.is_network_owner_replaced()
        && !workload.may_be_running(Slot::Current);
    match decision {
        Decision::Nothing | Decision::WaitForDependencies | Decision::RetireForRestart
            if is_obsolete =>
        {
            Decision::RetireForRestart
        }
        // Keep the exited container, and with it its log, until a new one can be created.
        Decision::RetireForRestart if workload.start_awaits_network_owner(Slot::Current) => {
            Decision::WaitForDependencies
        }
        // The container's manifest is unknown. Otherwise the plan would be to recreate it.
        Decision::Start(slot) if workload.has_lost_network(slot) => Decision::Retire(slot),
        Decision::Start(slot) if workload.start_awaits_network_owner(slot) => {
            Decision::WaitForDependencies
        }
        Decision::Create if workload.create_awaits_network_owner() => {
            // The wait may be long, so give up a container name that is already reserved.
            let is_reserved = workload.record().next.is_some() && workload.is_absent(Slot::Next);
            if is_reserved { Decision::Retire(Slot::Next) } else { Decision::WaitForDependencies }
        }
        other => other,
    }
}
