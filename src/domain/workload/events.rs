//! Handles container events that arrive while an engine operation for the same workload is in
//! flight.

use super::{InFlightKind, Workload};
use crate::domain::ids::ContainerId;

impl Workload {
    /// Returns true if a start event for container `id` was caused by the agent's own start, and
    /// marks that event as received. Such an event needs no further inspect.
    pub fn consume_own_start_event(&mut self, id: &ContainerId) -> bool {
        if let Some(InFlightKind::Start(slot)) =
            self.operation.in_flight.as_ref().map(|flight| flight.kind)
            && self.container(slot).and_then(|i| i.id.as_ref()) == Some(id)
        {
            self.observed.start_event_received = true;
            return true;
        }
        self.observed.start_expected.take_if(|(expected, _)| expected == id).is_some()
    }

    /// Marks containers as stale if an event arrived for them during the operation that just
    /// finished, because its result may predate the event.
    pub fn apply_deferred_events(&mut self) {
        for id in std::mem::take(&mut self.observed.events_during_op) {
            if let Some(slot) = self.slot_of(&id) {
                self.mark_stale(slot);
            }
        }
    }
}
