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
        let Some(workload) = self.cx.workloads.get_mut(uid) else { return };
        if workload.update_probe_target(self.cx.env.context()) {
            self.cx.out.emit(Effect::Probe(uid.clone(), workload.probe_target().cloned()));
        }
    }

    pub(super) fn on_probe_result(&mut self, uid: Uid, result: ProbeResult) {
        let Some(workload) = self.cx.workloads.get_mut(&uid) else { return };
        let id = result.container.clone();
        if workload.on_probe_result(result, self.cx.env.context()) {
            let event = ContainerEvent { id, uid, action: ContainerAction::Changed };
            handle_container_event(&mut self.cx, &event);
        }
    }
}
