//! Verifies the changes that keep a container: a requested restart, and new resource limits. The
//! container still counts as stable from before, although a low memory limit may now kill it.
//!
//! Only a cluster's rollout and a release wait for this. The record says that a verification is
//! due, so a restarted agent begins it again.

use crate::domain::runtime::Health;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;

impl Workload {
    /// Requires the container to work for a whole verification period from now on.
    pub(in crate::domain::workload) fn verify_in_place(&mut self) {
        self.rollout.in_place_verified_at = None;
        if self.is_from_cluster() && !self.record.runs.in_place_unverified {
            self.record.edit().runs.in_place_unverified = true;
        }
    }

    /// Handles a start of the current container, which interrupts a verification or needs one. Must
    /// be called before the limits that were sent with the start are recorded as applied.
    pub(in crate::domain::workload) fn verify_start_in_place(&mut self) {
        let current = self.record.current.as_ref();
        let is_resized = current.is_some_and(|current| current.resources.limits != self.limits());
        if is_resized || self.record.runs.in_place_unverified {
            self.verify_in_place();
        }
    }

    /// Begins and ends the verification period.
    pub(in crate::domain::workload) fn check_in_place(&mut self, context: Context) {
        if self.record.observed_generation < self.record.generation && self.needs_resize() {
            self.verify_in_place();
        }
        if !self.record.runs.in_place_unverified || self.active_run(context).is_none() {
            self.rollout.in_place_verified_at = None;
            return;
        }
        let now = context.now.instant;
        let end = now + self.verify_period(context) + self.soak().unwrap_or_default();
        if *self.rollout.in_place_verified_at.get_or_insert(end) <= now
            && self.health().is_none_or(|result| result.health != Health::Starting)
        {
            self.record.edit().runs.in_place_unverified = false;
        }
    }

    /// Returns when the running container's restart or new resource limits count as verified.
    pub(in crate::domain::workload) fn in_place_verified_at(&self) -> Option<BootInstant> {
        self.rollout.in_place_verified_at
    }
}
