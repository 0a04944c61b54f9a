//! Decides whether a workload may still be waiting after the system has converged. Waiting is valid
//! only for a dependency condition that really is unmet, and two workloads must never wait for each
//! other.

use std::collections::BTreeSet;

use bargee::domain::ids::{Uid, WorkloadKey};
use bargee::domain::record::Desired;
use bargee::domain::spec::{OnUpdate, RestartPolicy};
use bargee::domain::status::WorkloadStatus;

use super::dependency_order::has_pending_update;
use crate::world::World;

impl World {
    /// Returns true if the workload is legitimately blocked by its dependencies, its dependents or
    /// a workload that has its host port.
    pub fn is_legitimately_blocked(&self, status: &WorkloadStatus) -> bool {
        self.is_blocked_within(status, 9)
    }

    /// Like [`Self::is_legitimately_blocked`], but follows at most `depth` other workloads.
    pub fn is_blocked_within(&self, status: &WorkloadStatus, depth: u32) -> bool {
        match status.desired {
            Desired::Running if self.is_held_by_release(status, depth) => true,
            Desired::Running if self.has_live_container(status) => {
                self.update_is_blocked_within(status, depth)
            }
            Desired::Running => {
                self.waits_for_dependency(status, depth) || self.port_is_blocked(status, depth)
            }
            Desired::Stopped => false,
            Desired::Deleted => self.removal_is_blocked(status),
        }
    }

    /// Returns true if dependencies explain why a workload is not running again after a reboot, or
    /// after the agent stopped all workloads to shut down. Either a dependency has not restarted,
    /// or the workload was being kept only for dependents that have not restarted.
    pub fn is_blocked_after_restart(&self, uid: &Uid) -> bool {
        let status = self.agent.as_ref().and_then(|agent| agent.statuses.get(uid));
        status.map_or(self.checkers.order.enabled, |status| self.is_legitimately_blocked(status))
    }

    /// Returns true if any dependency condition of the workload is unmet.
    pub fn has_unmet_dependency(&self, status: &WorkloadStatus) -> bool {
        let mut dependencies = status.manifest.spec.depends_on.iter();
        dependencies
            .any(|(key, dependency)| !self.condition_holds(key, dependency.condition, self.now))
    }

    /// Returns true if a dependency condition of the workload is unmet, or if its new generation
    /// has to follow the blocked update of a dependency. Follows at most `depth` other workloads.
    pub fn waits_for_dependency(&self, status: &WorkloadStatus, depth: u32) -> bool {
        // A failed update counts as pending, because the agent retries it.
        let has_update = |v: &WorkloadStatus| v.observed_generation < v.generation;
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let depends_on = &status.manifest.spec.depends_on;
        let mut dependencies = statuses.filter(|v| depends_on.contains_key(&v.manifest.key));
        self.has_unmet_dependency(status)
            || depth > 0
                && has_update(status)
                && dependencies
                    .any(|v| has_update(v) && self.update_is_blocked_within(v, depth - 1))
    }

    fn has_live_container(&self, status: &WorkloadStatus) -> bool {
        let mut owned =
            self.engine.model.all().filter(|container| container.owner() == Some(&status.uid));
        owned.any(|container| container.is_live())
    }

    fn dependents<'a>(&'a self, key: &'a WorkloadKey) -> impl Iterator<Item = &'a WorkloadStatus> {
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        statuses
            .map(|status| &**status)
            .filter(|status| status.manifest.spec.depends_on.contains_key(key))
    }

    /// Returns true if the workload's removal has to wait for a running dependent. A removal does
    /// not wait if the user forced it, or if another workload has the same application and name.
    fn removal_is_blocked(&self, status: &WorkloadStatus) -> bool {
        let key = &status.manifest.key;
        let mut statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let has_successor = statuses.any(|v| v.manifest.key == *key && v.uid != status.uid);
        let is_running_dependent = |other: &WorkloadStatus| {
            other.manifest.spec.depends_on[key].condition.requires_running()
                && self.has_live_container(other)
        };
        let is_forced = self.checkers.order.is_surely_forced(&status.uid);
        !is_forced && !has_successor && self.dependents(key).any(is_running_dependent)
    }

    /// Returns true if the update of a running workload has to wait for one of these:
    ///
    /// - an unmet dependency condition
    /// - a dependent that may not be stopped
    /// - a workload that keeps its host port
    /// - the blocked update of a dependency
    pub fn update_is_blocked(&self, status: &WorkloadStatus) -> bool {
        self.update_is_blocked_within(status, 9)
    }

    /// Returns true if the workload's update has to wait for other workloads, following
    /// dependencies at most `depth` levels deep. `depth` must exceed the number of workloads.
    fn update_is_blocked_within(&self, status: &WorkloadStatus, depth: u32) -> bool {
        self.waits_for_dependency(status, depth)
            || self.has_blocking_dependent(&status.manifest.key)
            || self.port_is_blocked(status, depth)
            || self.is_held_by_release(status, depth)
    }

    /// Returns true if the workload's release has failed for good, or has a member that is blocked.
    pub fn is_held_by_release(&self, status: &WorkloadStatus, depth: u32) -> bool {
        let release = |status: &WorkloadStatus| {
            let member = self.store.durable.records.get(&status.uid)?.release.as_ref()?;
            Some((status.manifest.key.application.clone(), member.id))
        };
        let statuses = self.agent.iter().flat_map(|agent| agent.statuses.values());
        let mut members = statuses.filter(|other| release(other) == release(status));
        release(status).is_some()
            && members.any(|other| {
                let has_failed = other.rollout.failed_update.is_some();
                has_failed && (!other.rollout.will_retry || self.update_failed_for_good(other))
                    || other.desired == Desired::Running
                        && (self.waits_for_dependency(other, depth.saturating_sub(3))
                            || self.has_blocking_dependent(&other.manifest.key)
                            || self.port_is_blocked(other, depth.saturating_sub(3)))
            })
    }

    /// Returns true if a direct or indirect dependent is running and may not be stopped for an
    /// update of the workload `key`.
    fn has_blocking_dependent(&self, key: &WorkloadKey) -> bool {
        let (mut stack, mut visited) = (vec![key.clone()], BTreeSet::new());
        while let Some(key) = stack.pop() {
            for other in self.dependents(&key) {
                let spec = &other.manifest.spec;
                let is_job = spec.restart.policy == RestartPolicy::Never;
                let must_keep_running = match spec.depends_on[&key].on_update {
                    OnUpdate::Ignore => continue,
                    OnUpdate::Restart => is_job,
                    OnUpdate::Wait => {
                        !has_pending_update(other) || self.has_unmet_dependency(other)
                    }
                };
                if must_keep_running && self.has_live_container(other) {
                    return true;
                }
                if visited.insert(other.uid.clone()) {
                    stack.push(other.manifest.key.clone());
                }
            }
        }
        false
    }
}
