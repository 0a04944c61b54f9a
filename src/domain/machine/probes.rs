//! Health checks that the engine leaves to the agent: which runs are probed, and what is heard of
//! that. A verdict is taken in like one of the engine: it is a hint, and a look follows.

use super::Reconciler;
use crate::domain::effect::Effect;
use crate::domain::event::{ContainerAction, ContainerEvent};
use crate::domain::names::Uid;
use crate::domain::probes::ProbeResult;

impl Reconciler {
    /// Says what is to be probed of a workload, if that is something else than before.
    pub(super) fn sync_probe_target(&mut self, uid: &Uid) {
        let context = self.context();
        let Some(workload) = self.workloads.get(uid) else { return };
        let target = workload.desired_probe_target(context);
        if workload.probe_target != target {
            self.with_workload(uid, |workload, _| workload.probe_target.clone_from(&target));
            self.effects.push(Effect::Probe(uid.clone(), target));
        }
    }

    pub(super) fn on_probe_result(&mut self, uid: Uid, result: ProbeResult) {
        let Some(workload) = self.workloads.get_mut(&uid) else { return };
        let is_unchanged =
            workload.health() == Some(&result.health) && !workload.awaits_probe_result();
        let id = result.container.clone();
        workload.probe_result = Some(result);
        if !is_unchanged {
            self.handle_container_event(&ContainerEvent {
                id,
                uid,
                action: ContainerAction::Changed,
            });
        }
    }
}
