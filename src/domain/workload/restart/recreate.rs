//! Implements `restart.recreate`, which replaces a container whose restarts keep failing. The cause
//! may be in the container's writable layer, such as a stale PID file after a power cut.

use std::sync::Arc;

use crate::domain::ids::Source;
use crate::domain::record::FailureOutput;
use crate::domain::workload::{Slot, Workload};
use crate::limits::RESTARTS_BEFORE_RECREATE;

impl Workload {
    /// Returns the value of `restart.recreate` for a manifest that does not set it.
    ///
    /// The field is off for Compose services, whose users expect a container to keep its files.
    /// Older agents stored them without `spec.compose`, so it is also off for every workload from
    /// that time that may be such a service.
    fn recreates_by_default(&self) -> bool {
        let may_be_compose = match (self.record.source, &self.record.origin) {
            (Source::Managed | Source::ControlPlane, _) => false,
            // The origin of a Compose service is the name of its project's directory.
            (Source::Directory, Some(origin)) => {
                ![".yaml", ".yml", ".json"].iter().any(|suffix| origin.file.ends_with(suffix))
            }
            _ => true,
        };
        self.record.manifest.spec.compose.is_none()
            && (self.record.postdates_recreate || !may_be_compose)
    }

    /// Returns true if the current container has failed to restart so often that it is replaced.
    /// This repeats after as many failures of the new container, which can leave stale files too.
    pub fn has_failed_too_many_restarts(&self) -> bool {
        let record = &self.record;
        let failures = record.backoff.exponent;
        if failures == 0 || !failures.is_multiple_of(RESTARTS_BEFORE_RECREATE) {
            return false;
        }
        let details = self.details(Slot::Current).filter(|details| details.started_at_ns != 0);
        let Some(exit) = details.and_then(|details| self.exit_of(details)) else { return false };
        let has_failed = match record.backoff.failures {
            0 => !exit.forces_restart(),
            _ => self.restart.start_failure_may_be_in_container,
        };
        let recreate = record.manifest.spec.restart.recreate;
        has_failed
            && recreate.unwrap_or_else(|| self.recreates_by_default())
            && !self.is_verifying_rollout()
            && !self.restart.skips_recreate
    }

    /// Makes the next restart use the current container, however often it has failed.
    pub fn skip_recreate(&mut self) {
        self.restart.skips_recreate = true;
    }

    /// Requests the last lines of the current container's log, which is deleted with the container.
    pub fn keep_output_of_current(&mut self) {
        let id = self.container_id(Slot::Current).cloned();
        self.restart.replaced_output = id.map(FailureOutput::Pending);
    }

    /// Returns the last lines of the container that was replaced after its failed restarts, unless
    /// its replacement has exited since.
    pub fn replaced_output(&self) -> Option<Arc<str>> {
        let text = self.restart.replaced_output.as_ref().map(FailureOutput::text);
        text.filter(|text| !text.is_empty())
    }
}
