//! Handles containers that the engine still reports as running or stopping although their process
//! is gone, because their supervisor process was killed or hangs. The engine sends no event in that
//! case, so the agent has to check PIDs itself.

use super::EngineMonitor;
use crate::domain::ids::ContainerId;
use crate::domain::record::ExitReason;
use crate::domain::runtime::{ContainerDetails, ContainerState};
use crate::domain::state::Cx;
use crate::domain::workload::Workload;

impl EngineMonitor {
    /// Returns the inspect result for a container of `workload`, with the state replaced by
    /// `ProcessLost` if the container's process is known to be gone.
    pub fn override_if_lost(
        &self,
        workload: &Workload,
        details: ContainerDetails,
    ) -> ContainerDetails {
        // An earlier agent process may have found that the container's process is gone. That
        // finding survives only as the exit reason in the workload's record, so check there too.
        let is_lost = self.lost_processes.get(&details.id) == Some(&details.started_at_ns)
            || workload
                .exit_of(&details)
                .is_some_and(|exit| exit.reason == ExitReason::ProcessLost);
        if !is_lost || !details.state.claims_process() {
            return details;
        }
        ContainerDetails { state: ContainerState::ProcessLost, pid: 0, ..details }
    }

    /// Handles a report that the PID which the engine gave for a container no longer exists or
    /// belongs to another process.
    pub fn on_process_gone(&mut self, cx: &mut Cx, id: &ContainerId, pid: u32) {
        let Some(uid) = cx.workloads.container_owners().get(id).cloned() else { return };
        let activity_seq = cx.workloads.activity_seq();
        let Some(workload) = cx.workloads.get_mut(&uid) else { return };
        let Some(slot) = workload.slot_of(id) else { return };
        let seen = workload.details(slot).filter(|seen| seen.id == *id && seen.pid == pid);
        let Some(seen) = seen.filter(|seen| seen.state.claims_process()) else { return };
        let started_at_ns = seen.started_at_ns;
        workload.on_process_gone(slot, activity_seq);
        let by_container = cx.workloads.container_owners();
        self.lost_processes.retain(|id, _| by_container.contains_key(id));
        self.lost_processes.insert(id.clone(), started_at_ns);
        cx.workloads.mark(&uid);
    }
}
