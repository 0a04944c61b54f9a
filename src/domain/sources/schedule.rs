//! Decides when a workload source, such as the manifests directory, is next compared with the
//! desired state.

use crate::domain::state::Cx;
use crate::domain::time::BootInstant;

/// Tracks whether a workload source has to be synced, and delays the sync after a failed commit.
#[derive(Debug, Default)]
pub(super) struct SyncSchedule {
    /// True if the source's latest definitions have to be compared with the desired state, for the
    /// first time or again.
    is_due: bool,
    /// The earliest time to sync again after the store failed to commit the source's changes.
    retry_at: Option<BootInstant>,
}

impl SyncSchedule {
    pub fn request(&mut self) {
        self.is_due = true;
    }

    /// Requests a sync after the standard retry interval.
    pub fn retry(&mut self, cx: &Cx) {
        (self.is_due, self.retry_at) = (true, Some(cx.retry_at()));
    }

    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.retry_at
    }

    /// Returns true if a sync was requested and may run at `now`, and then clears the request.
    pub fn take_due(&mut self, now: BootInstant) -> bool {
        let may_run = self.is_due && self.retry_at.is_none_or(|at| at <= now);
        if may_run {
            *self = Self::default();
        }
        may_run
    }
}
