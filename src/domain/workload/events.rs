//! Handles the engine's container events, which are hints that a container must be inspected.

use crate::domain::ids::ContainerId;
use crate::domain::protocol::{ContainerAction, ContainerEvent};
use crate::domain::runtime::ContainerState;
use crate::domain::time::BootInstant;
use crate::domain::workload::observe::ExpectedStart;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// The reconciler's next step after a container event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventOutcome {
    /// The container event says nothing new about the workload.
    Ignored,
    /// The container event may have changed the workload's state, so its next action must be
    /// planned again.
    Changed,
    /// A container that was queued for removal no longer exists, and the workload must be planned
    /// again.
    Removed,
}

impl Workload {
    /// Handles an event for one of the workload's containers.
    pub fn on_container_event(
        &mut self,
        event: &ContainerEvent,
        activity_seq: u64,
    ) -> EventOutcome {
        let ContainerEvent { id, action, .. } = event;
        self.observed.last_activity_seq = activity_seq;
        if *action == ContainerAction::Started && self.consume_own_start_event(id) {
            return EventOutcome::Ignored;
        }
        if self.is_busy() && !self.observed.events_during_op.contains(id) {
            self.observed.events_during_op.push(id.clone());
        }
        let affects_removals = match action {
            ContainerAction::Died | ContainerAction::Removed => {
                !self.cleanup.running_retired.is_empty()
            }
            // If an old container that awaits removal starts running, it blocks the start of the
            // workload's other containers.
            ContainerAction::Started => true,
            ContainerAction::OutOfMemory | ContainerAction::Changed => false,
        };
        if affects_removals && self.record.retired.iter().any(|old| old.id.as_ref() == Some(id)) {
            self.retry_removals();
            return EventOutcome::Changed;
        }
        let Some(slot) = self.slot_of(id) else { return EventOutcome::Ignored };
        self.operation.retry_at = None;
        if slot == Slot::Current && *action == ContainerAction::OutOfMemory {
            self.on_oom_event();
        }
        if slot != Slot::Retired || *action != ContainerAction::Removed {
            self.mark_stale(slot);
            return EventOutcome::Changed;
        }
        // If an engine operation is in flight, its result reports the container's removal, so do
        // not dequeue the container twice.
        if !self.is_busy() {
            self.pop_retired();
        }
        EventOutcome::Removed
    }

    /// Handles a report that the main process of one of the workload's containers is gone. The
    /// agent inspects the container once more, because the process may have exited normally and
    /// only the exit event was missed.
    pub fn on_process_gone(&mut self, slot: Slot, activity_seq: u64) {
        self.mark_stale(slot);
        self.observed.last_activity_seq = activity_seq;
    }

    /// Flags the containers whose process was lost for inspection. Returns true if there are any.
    pub fn recheck_lost_processes(&mut self) -> bool {
        let mut lost = Slot::ALL.to_vec();
        lost.retain(|&slot| self.is_in_state(slot, &ContainerState::ProcessLost));
        lost.iter().for_each(|&slot| self.mark_stale(slot));
        !lost.is_empty()
    }

    /// Returns true if a start event for container `id` was caused by the agent's own start, and
    /// marks that event as received. Such an event needs no further inspect.
    fn consume_own_start_event(&mut self, id: &ContainerId) -> bool {
        if let Some(InFlightKind::Start(slot)) = self.in_flight_kind()
            && self.container_id(slot) == Some(id)
        {
            self.observed.start_event_received = true;
            return true;
        }
        self.observed.start_expected.take_if(|expected| expected.container == *id).is_some()
    }

    /// Records that the agent started a container and expects the engine's start event by
    /// `deadline`, unless the event has already arrived. A missing event shows that the event
    /// stream is unreliable. `deadline` is `None` while the stream is down.
    pub fn expect_start_event(&mut self, id: &ContainerId, deadline: Option<BootInstant>) {
        let is_received = std::mem::take(&mut self.observed.start_event_received);
        let expected = deadline.map(|deadline| ExpectedStart { container: id.clone(), deadline });
        self.observed.start_expected = expected.filter(|_| !is_received);
    }

    /// Returns and clears the deadline for a container's start event if the event is overdue.
    pub fn take_missed_start_event(&mut self, now: BootInstant) -> Option<BootInstant> {
        Some(self.observed.start_expected.take_if(|expected| expected.deadline <= now)?.deadline)
    }

    /// Flags containers for another inspect if an event arrived for them during the engine
    /// operation that just finished, because its result may predate the event.
    pub fn apply_deferred_events(&mut self) {
        for id in std::mem::take(&mut self.observed.events_during_op) {
            if let Some(slot) = self.slot_of(&id) {
                self.mark_stale(slot);
            }
        }
    }
}
