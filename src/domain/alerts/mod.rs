//! Decides which alerts fire and resolve, and when their notifications go to the webhook.
//!
//! Alerts are level-triggered: the caller passes in the published status whenever it has changed.
//! `debounce` turns the problems in that status into notifications, `queue` holds the notifications
//! until they are delivered, and `payload` formats them. All state is in memory.

mod alert;
mod debounce;
pub mod payload;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use alert::{Alert, Notification};
use debounce::Debouncer;
pub use queue::{Delivery, DeliveryStatus, Queue};

use super::cluster::keys::{CHALLENGES_PREFIX, Key};
use super::coordinator::rollout::{self, Phase};
use super::coordinator::status::duplicate;
use super::coordinator::view::ClusterView;
use super::ids::Uid;
use super::message::redact_command;
use super::record::Desired;
use super::status::{ConditionType, NodeStatus, State, StatusReason, WorkloadStatus};
use super::time::BootInstant;
use super::timing::Timing;
use crate::limits;

/// The state of all alerts of one agent.
#[derive(Debug)]
pub struct Alerts {
    debouncer: Debouncer,
    queue: Queue,
    /// The restart count of each workload at the last observation.
    restart_counts: BTreeMap<Uid, u64>,
}

impl Alerts {
    /// Creates the state of an agent that has just started, in which no alert fires. The restarts
    /// that `workloads` have had so far do not count toward a crash loop.
    pub fn new(timing: Timing, workloads: &[Arc<WorkloadStatus>]) -> Self {
        Self {
            debouncer: Debouncer::new(timing),
            queue: Queue::new(timing),
            restart_counts: restart_counts(workloads),
        }
    }

    /// Updates the alerts about this node and its workloads.
    pub fn observe_node(
        &mut self,
        now: BootInstant,
        node: &NodeStatus,
        workloads: &[Arc<WorkloadStatus>],
    ) {
        let mut present = BTreeSet::new();
        if let Some(message) = node.conditions.message(ConditionType::DiskPressure) {
            self.debouncer.raise(now, Alert::DiskPressure, message);
            present.insert(Alert::DiskPressure);
        }
        for status in workloads.iter().filter(|status| !status.is_one_off) {
            let key = &status.manifest.key;
            if let Some((generation, error)) = &status.rollout.failed_update {
                let alert = Alert::WorkloadRolledBack(key.clone(), *generation);
                self.debouncer.raise(now, alert.clone(), &error.redacted());
                present.insert(alert);
            }
            for (alert, description) in job_problems(status).into_iter().flatten() {
                self.debouncer.raise(now, alert.clone(), &description);
                present.insert(alert);
            }
            self.count_restarts(now, status);
            // A crash loop is not over while its workload waits for a restart or has given up.
            if status.desired == Desired::Running
                && !matches!(status.state, State::RunningOk | State::SucceededOk)
                && status.cron.as_ref().is_none_or(|cron| cron.is_run_due)
            {
                present.insert(Alert::WorkloadCrashLooping(key.clone()));
            }
        }
        self.restart_counts = restart_counts(workloads);
        self.debouncer.update(now, &present, |alert| !alert.is_cluster_wide());
    }

    /// Counts restarts instead of looking for a crashed state, which can be too brief to observe.
    fn count_restarts(&mut self, now: BootInstant, status: &WorkloadStatus) {
        let count = status.failures.restart_count;
        let restarts = match status.reason {
            StatusReason::CrashLoop { .. } => limits::ALERT_RESTARTS,
            _ => count.saturating_sub(self.restart_counts.get(&status.uid).copied().unwrap_or(0)),
        };
        if restarts > 0 {
            let exit = status.container.last_exit.as_ref().map(|exit| exit.description());
            let exit = exit.as_deref().map(redact_command);
            let alert = Alert::WorkloadCrashLooping(status.manifest.key.clone());
            self.debouncer.raise(now, alert, &exit.unwrap_or_default()).add_restarts(restarts);
        }
    }

    /// Updates the alerts about the cluster. Only the leader calls this, so that a cluster with
    /// several coordinators sends each notification once.
    pub fn observe_cluster(&mut self, now: BootInstant, view: &ClusterView) {
        let mut present = BTreeSet::new();
        for (name, _) in view.nodes().iter().filter(|(_, node)| node.is_unexpectedly_down()) {
            self.debouncer.raise(now, Alert::NodeDown(name.clone()), "its heartbeat has expired");
            present.insert(Alert::NodeDown(name.clone()));
        }
        for (key, _) in view.entries(CHALLENGES_PREFIX) {
            if let Some(Key::Challenge(name)) = Key::parse(key)
                && let Some(message) = duplicate(view, &name)
            {
                self.debouncer.raise(now, Alert::DuplicateNode(name.clone()), &message);
                present.insert(Alert::DuplicateNode(name));
            }
        }
        let mut releases = BTreeSet::new();
        for (key, workload) in view.workloads() {
            // The summary is checked first, because the full status visits every instance.
            let alert = match rollout::summarize(view, workload).phase {
                Phase::Paused => Alert::RolloutPaused,
                Phase::RollingBack | Phase::RolledBack => Alert::RolloutRolledBack,
                Phase::Progressing | Phase::Complete => continue,
            };
            let Some(status) = rollout::status(view, key) else { continue };
            // A rollout that an operator has paused has no failed generation.
            let Some(generation) = status.failed_generation else { continue };
            // The workloads of a release fail together, which is one incident.
            let release = workload.stored.rollout.release;
            if release.is_some_and(|it| !releases.insert((&key.application, it.number))) {
                continue;
            }
            self.debouncer.raise(now, alert(key.clone(), generation), &status.message);
            present.insert(alert(key.clone(), generation));
        }
        self.debouncer.update(now, &present, Alert::is_cluster_wide);
    }

    /// Drops the alerts about the cluster without resolving them, because this coordinator is not
    /// the leader. Notifications that are already queued are still delivered.
    pub fn forget_cluster(&mut self) {
        self.debouncer.forget(Alert::is_cluster_wide);
    }

    /// Queues a notification for each alert that fires or resolves by `now`, and returns the queue.
    pub fn advance(&mut self, now: BootInstant) -> &mut Queue {
        for notification in self.debouncer.take_due(now) {
            self.queue.push(now, notification);
        }
        &mut self.queue
    }

    /// Returns when to call [`Self::advance`] again, or `None` if nothing happens until the status
    /// changes.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.debouncer.next_deadline().into_iter().chain(self.queue.next_deadline()).min()
    }
}

/// Returns the alerts about a scheduled job, each with its description.
fn job_problems(status: &WorkloadStatus) -> [Option<(Alert, String)>; 2] {
    let cron = status.cron.as_deref().filter(|_| status.desired == Desired::Running);
    let (Some(cron), key) = (cron, &status.manifest.key) else { return [None, None] };
    let failure = cron.last_run.as_ref().filter(|exit| !exit.succeeded());
    let is_blocked = cron.is_run_due
        && (status.state == State::PendingWaitingToStart || status.failures.attempts > 0);
    [
        failure.map(|exit| (Alert::JobFailed(key.clone()), redact_command(&exit.description()))),
        is_blocked
            .then(|| (Alert::JobBlocked(key.clone()), status.reason.message(None).redacted())),
    ]
}

fn restart_counts(workloads: &[Arc<WorkloadStatus>]) -> BTreeMap<Uid, u64> {
    workloads.iter().map(|status| (status.uid.clone(), status.failures.restart_count)).collect()
}
