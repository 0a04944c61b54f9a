//! What the event stream tells while a step is in flight.

use super::lifecycle::{InFlightKind, Workload};
use super::names::ContainerId;

impl Workload {
    /// The start of `id` that shows on the event stream is our own, and read already.
    pub fn consume_own_start_event(&mut self, id: &ContainerId) -> bool {
        if let Some(InFlightKind::Start(slot)) = self.in_flight.as_ref().map(|flight| flight.kind)
            && self.container(slot).and_then(|i| i.id.as_ref()) == Some(id)
        {
            self.start_event_received = true;
            return true;
        }
        self.start_expected.take_if(|(expected, _)| expected == id).is_some()
    }

    /// What was heard during the step that just ended makes what it read old.
    pub fn apply_deferred_events(&mut self) {
        for id in std::mem::take(&mut self.events_during_op) {
            if let Some(slot) = self.slot_of(&id) {
                self.mark_stale(slot);
            }
        }
    }
}
