//! Verifies the changes that keep a container: a requested restart, and new resource limits. The
//! container still counts as stable from before, although a low memory limit may now kill it.
//!
//! Only a cluster's rollout and a release wait for this. The record says that a verification is
//! due, so a restarted agent begins it again.
//!
//! A member of a release gets its new limits when the release switches, and its old ones if that
//! fails.

use crate::domain::ids::SpecHash;
use crate::domain::record::OldLimits;
use crate::domain::runtime::Health;
use crate::domain::spec::Resources;
use crate::domain::time::BootInstant;
use crate::domain::timing::Context;
use crate::domain::workload::Workload;

impl Workload {
    fn old_limits(&self) -> Option<&OldLimits> {
        self.release()?.old_limits.as_ref()
    }

    /// Returns true if the workload's release keeps its container, but changes the limits.
    pub(in crate::domain::workload) fn is_resized_by_release(&self) -> bool {
        let new = &self.record.manifest.spec.resources;
        self.old_limits().is_some_and(|old| {
            old.spec_hash == self.desired_hash
                && self.with_assigned_cpus(&old.limits) != self.with_assigned_cpus(new)
        })
    }

    /// Returns the limits from before the release, if a container with `hash` must have them now.
    pub(in crate::domain::workload) fn held_limits(&self, hash: &SpecHash) -> Option<&Resources> {
        let old = self.old_limits().filter(|old| old.spec_hash == *hash)?;
        let is_held = !self.is_release_switching()
            && self.record.observed_generation != self.record.generation
            && (*hash != self.desired_hash || self.is_resized_by_release());
        is_held.then_some(&old.limits)
    }

    /// Returns true if the workload's new limits wait for its release, or were rolled back.
    pub(in crate::domain::workload) fn has_old_limits(&self) -> bool {
        self.held_limits(&self.desired_hash).is_some()
    }

    /// Makes the container get its old limits again once the release is no longer switching.
    pub(super) fn roll_back_limits(&mut self) {
        let old = self.old_limits().filter(|_| self.is_resized_by_release());
        if let Some(generation) = old.map(|old| old.generation) {
            self.record.edit().observed_generation = generation;
        }
    }

    /// Requires the container to work for a whole verification period from now on.
    pub(in crate::domain::workload) fn verify_in_place(&mut self) {
        self.rollout.in_place_verified_at = None;
        let is_awaited = self.is_from_cluster() || self.is_resized_by_release();
        if is_awaited && !self.record.runs.in_place_unverified {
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
            && !self.awaits_post_start()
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
