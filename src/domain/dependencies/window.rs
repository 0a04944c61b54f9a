//! Passes a closed update window on to the workloads that must wait for the postponed update,
//! because they depend on its workload or need one of its host ports.

use crate::domain::ids::{Uid, WorkloadKey};
use crate::domain::ports;
use crate::domain::record::Desired;
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

/// Records which update window holds the workload back. If that has changed, queues the workloads
/// that may wait for this one.
pub(crate) fn check_window(cx: &mut Cx, uid: &Uid) {
    let Some(workload) = cx.workloads.get(uid) else { return };
    let before = workload.dependencies().awaited_window.clone();
    let (inherited, is_clock_set) = (inherited_window(cx, workload), cx.env.is_clock_set);
    cx.update(uid, |workload, context| workload.check_window(is_clock_set, inherited, context));
    let has_changed = |it: &&Workload| it.dependencies().awaited_window != before;
    let Some(workload) = cx.workloads.get(uid).filter(has_changed) else { return };
    let may_wait = |other: &&Workload| {
        let spec = &other.record().manifest.spec;
        spec.depends_on.contains_key(workload.key())
            || spec.ports.iter().any(|port| port.overlaps_any(workload.current_ports()))
    };
    let due: Vec<Uid> = cx.workloads.iter().filter(may_wait).map(Workload::uid).cloned().collect();
    due.iter().filter(|other| *other != uid).for_each(|other| cx.workloads.mark(other));
}

/// Returns another workload whose closed window holds back `workload`.
fn inherited_window(cx: &Cx, workload: &Workload) -> Option<WorkloadKey> {
    let record = workload.record();
    if record.desired != Desired::Running {
        return None;
    }
    let keys = record.manifest.spec.depends_on.keys().filter(|_| workload.awaits_admission());
    let dependencies = keys.filter_map(|key| cx.workloads.by_key(key));
    let awaited = dependencies.chain(ports::awaited_holders(cx, workload));
    // Workloads that swap ports wait for each other, so only the window's owner can confirm it.
    let is_closed = |key: &&WorkloadKey| {
        let owner = cx.workloads.by_key(key).filter(|owner| owner.uid() != workload.uid());
        owner.is_some_and(|owner| owner.dependencies().awaited_window.as_deref() == Some(*key))
    };
    awaited.filter_map(|it| it.dependencies().awaited_window.as_deref()).find(is_closed).cloned()
}
