//! Adjusts the reconciler's decision for a workload that shares a namespace of another
//! workload (its namespace owner). The workload may run only while the owner is running, and gets a
//! new container whenever the owner restarts.

use crate::domain::reconcile::decision::Decision;
use crate::domain::reconcile::stop::plan_stop;
use crate::domain::record::Desired;
use crate::domain::time::BootInstant;
use crate::domain::workload::{Slot, Workload};

/// Overrides the reconciler's `decision` if the workload must stop or wait because of the workload
/// whose namespace it shares. Otherwise returns `decision` unchanged.
pub(super) fn adjust(workload: &Workload, decision: Decision, now: BootInstant) -> Decision {
    let desired = workload.record().desired;
    if desired == Desired::Running
        && workload.has_lost_namespace(Slot::Current)
        && let Some(stop) = plan_stop(workload, Slot::Current, now)
    {
        return stop;
    }
    // Remove an exited container that uses a namespace of a replaced container, because Podman
    // cannot remove the replaced container while any other container refers to it.
    let is_obsolete = desired != Desired::Deleted
        && workload.is_namespace_owner_replaced()
        && !workload.may_be_running(Slot::Current);
    match decision {
        Decision::Nothing | Decision::WaitForDependencies | Decision::RetireForRestart
            if is_obsolete =>
        {
            Decision::RetireForRestart
        }
        // Keep the exited container and its log until the namespace owner is running again.
        Decision::RetireForRestart if workload.start_awaits_namespace_owner(Slot::Current) => {
            Decision::WaitForDependencies
        }
        // The container's namespace is gone, so remove the container instead of starting
        // it. This case only arises if its manifest is unknown; otherwise it would be recreated.
        Decision::Start(slot) if workload.has_lost_namespace(slot) => Decision::Retire(slot),
        Decision::Start(slot) if workload.start_awaits_namespace_owner(slot) => {
            Decision::WaitForDependencies
        }
        Decision::Create if workload.create_awaits_namespace_owner() => {
            // Waiting for the namespace owner may take long, so release the name that was reserved
            // for the new container.
            let is_reserved = workload.record().next.is_some() && workload.is_absent(Slot::Next);
            if is_reserved { Decision::Retire(Slot::Next) } else { Decision::WaitForDependencies }
        }
        other => other,
    }
}
