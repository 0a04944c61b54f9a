//! Keeps the last lines of output from a container whose update failed. The container's log is
//! deleted along with it, so the lines are read before the removal and stored with the failure.

use crate::domain::ids::ContainerId;
use crate::domain::record::{Desired, FailureOutput};
use crate::domain::workload::Workload;

impl Workload {
    /// Returns the container of a failed update whose output must still be read before the
    /// container is removed.
    pub fn pending_output_container(&self) -> Option<&ContainerId> {
        let FailureOutput::Pending(id) = &self.failed_update()?.output else { return None };
        let is_retired =
            self.record.retired.iter().any(|container| container.id.as_ref() == Some(id));
        (is_retired && self.record.desired != Desired::Deleted).then_some(id)
    }

    /// Returns true if the next container to be removed belongs to a failed update and its output
    /// has not been read yet.
    pub fn must_read_output(&self) -> bool {
        let first = self.record.retired.first().and_then(|first| first.id.as_ref());
        first.is_some() && first == self.pending_output_container()
    }

    /// Stores the output of a failed update's container. A failed read is not retried, because the
    /// container's removal is waiting for it.
    pub fn store_failure_output(&mut self, text: &str) {
        let failed = self.record.errors.failed_update.as_ref();
        if failed.is_some_and(|failed| matches!(failed.output, FailureOutput::Pending(_)))
            && let Some(failed) = &mut self.record.edit().errors.failed_update
        {
            failed.output = FailureOutput::Captured(text.into());
        }
    }
}
