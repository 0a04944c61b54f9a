//! Keeps the last lines of output from a container whose update or restarts failed. The
//! container's log is deleted along with it, so the lines are read before the removal.

use crate::domain::ids::ContainerId;
use crate::domain::record::{Desired, FailureOutput};
use crate::domain::workload::Workload;

impl Workload {
    /// Returns the next container to be removed, if `restart.recreate` has replaced it and its
    /// output must still be read.
    fn replaced_container_to_read(&self) -> Option<&ContainerId> {
        let FailureOutput::Pending(id) = self.restart.replaced_output.as_ref()? else {
            return None;
        };
        let is_next = self.record.retired.first()?.id.as_ref() == Some(id);
        (is_next && self.record.desired != Desired::Deleted).then_some(id)
    }

    /// Returns the failed container whose output must still be read before it is removed.
    pub fn pending_output_container(&self) -> Option<&ContainerId> {
        self.replaced_container_to_read().or_else(|| self.failed_update_container_to_read())
    }

    fn failed_update_container_to_read(&self) -> Option<&ContainerId> {
        let FailureOutput::Pending(id) = &self.failed_update()?.output else { return None };
        let is_retired =
            self.record.retired.iter().any(|container| container.id.as_ref() == Some(id));
        (is_retired && self.record.desired != Desired::Deleted).then_some(id)
    }

    /// Returns true if the next container to be removed has failed and its output has not been read
    /// yet.
    pub fn must_read_output(&self) -> bool {
        let first = self.record.retired.first().and_then(|first| first.id.as_ref());
        first.is_some() && first == self.pending_output_container()
    }

    /// Stores the output of a failed container. A failed read is not retried, because the
    /// container's removal is waiting for it.
    pub fn store_failure_output(&mut self, text: &str) {
        if self.replaced_container_to_read().is_some() {
            self.restart.replaced_output = Some(FailureOutput::Captured(text.into()));
            return;
        }
        let failed = self.record.errors.failed_update.as_ref();
        if failed.is_some_and(|failed| matches!(failed.output, FailureOutput::Pending(_)))
            && let Some(failed) = &mut self.record.edit().errors.failed_update
        {
            failed.output = FailureOutput::Captured(text.into());
        }
    }
}
