//! Containers that the engine goes on calling running, or stopping, though their process is gone:
//! what supervised them was killed or hangs. Nothing is heard of their end, so that somebody has to
//! look.

use std::collections::BTreeMap;

use super::Reconciler;
use super::starts::QueueKey;
use crate::domain::lifecycle::{Slot, Workload};
use crate::domain::names::ContainerId;
use crate::domain::observed::{ContainerDetails, ContainerState};

/// What the engine's word is not believed about: runs by container and start.
#[derive(Debug, Default)]
pub(super) struct LostProcesses(BTreeMap<ContainerId, u64>);

impl LostProcesses {
    /// The reading of a container of `w` as it is to be taken.
    pub(super) fn override_if_lost(
        &self,
        workload: &Workload,
        details: ContainerDetails,
    ) -> ContainerDetails {
        let is_lost = self.0.get(&details.id) == Some(&details.started_at_ns);
        if !(is_lost || is_recorded_as_lost(workload, &details))
            || !is_reported_alive(&details.state)
        {
            return details;
        }
        ContainerDetails { state: ContainerState::ProcessLost, pid: 0, ..details }
    }
}

/// What the engine says of a container whose process it takes to be there. Podman calls one
/// `stopping` for ever whose stop was cut off.
pub(super) fn is_reported_alive(state: &ContainerState) -> bool {
    matches!(state, ContainerState::Running | ContainerState::Stopping)
}

/// That the process of this run is gone was judged already, perhaps by an earlier agent.
fn is_recorded_as_lost(workload: &Workload, details: &ContainerDetails) -> bool {
    workload.record.last_exit.as_ref().is_some_and(|exit| {
        let is_same_run =
            exit.container == details.id && exit.started_at_ns == details.started_at_ns;
        // A container that was not there at all left no words.
        is_same_run && exit.code.is_none() && !exit.error.is_empty()
    })
}

impl Workload {
    /// The process of the container in `slot` is gone, though the engine says that it runs.
    pub(super) fn is_process_lost(&self, slot: Slot) -> bool {
        self.observation(slot)
            .details()
            .is_some_and(|details| details.state == ContainerState::ProcessLost)
    }
}

impl Reconciler {
    /// What was started again while no stream was open is called running as before: it is looked
    /// at once more.
    pub(super) fn recheck_lost(&mut self) {
        for workload in self.workloads.values_mut() {
            for slot in [Slot::Current, Slot::Next, Slot::Previous, Slot::Retired] {
                if workload.is_process_lost(slot) {
                    workload.mark_stale(slot);
                    self.due.insert(QueueKey::of(workload));
                }
            }
        }
    }

    /// The process that the engine named as that of a container is gone, or is another one's.
    pub(super) fn on_process_gone(&mut self, id: &ContainerId, pid: u32) {
        let Some(uid) = self.by_container.get(id).cloned() else { return };
        let activity_seq = self.activity_seq;
        let Some(workload) = self.workloads.get_mut(&uid) else { return };
        let Some(slot) = workload.slot_of(id) else { return };
        let seen =
            workload.observation(slot).details().filter(|seen| seen.id == *id && seen.pid == pid);
        let Some(seen) = seen.filter(|seen| is_reported_alive(&seen.state)) else { return };
        let started_at_ns = seen.started_at_ns;
        // It is looked at once more: it may have ended as any other, and only that was not heard.
        workload.mark_stale(slot);
        workload.last_activity_seq = activity_seq;
        let by_container = &self.by_container;
        self.lost_processes.0.retain(|id, _| by_container.contains_key(id));
        self.lost_processes.0.insert(id.clone(), started_at_ns);
        self.mark(&uid);
    }
}
