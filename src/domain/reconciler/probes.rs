//! Manages the health checks that the agent runs because the engine does not: selects the
//! containers to probe and handles the results. Like a health event from the engine, a result is
//! only a hint and triggers an inspect.

use super::Reconciler;
use crate::domain::engine::connection::handle_container_event;
use crate::domain::ids::Uid;
use crate::domain::protocol::effect::Effect;
use crate::domain::protocol::event::{ContainerAction, ContainerEvent};
use crate::domain::runtime::probe::ProbeResult;

impl Reconciler {
    /// Tells the prober which container of the workload to health check, if that has changed.
    pub(super) fn sync_probe_target(&mut self, uid: &Uid) {
        let context = self.cx.env.context();
        let Some(workload) = self.cx.workloads.get(uid) else { return };
        let target = workload.desired_probe_target(context);
        if workload.probe.target != target {
            self.cx.update(uid, |workload, _| workload.probe.target.clone_from(&target));
            self.cx.out.emit(Effect::Probe(uid.clone(), target));
        }
    }

    pub(super) fn on_probe_result(&mut self, uid: Uid, result: ProbeResult) {
        let Some(workload) = self.cx.workloads.get_mut(&uid) else { return };
        let is_unchanged =
            workload.health() == Some(&result.health) && !workload.awaits_probe_result();
        let id = result.container.clone();
        workload.probe.result = Some(result);
        if !is_unchanged {
            handle_container_event(
                &mut self.cx,
                &ContainerEvent { id, uid, action: ContainerAction::Changed },
            );
        }
    }
}
