//! Decides from polled summaries whether the staged rollout of a cluster workload has ended, and
//! describes its progress. Performs no I/O.
//!
//! A summary has counts of nodes and only the few instances that are furthest from being ready, so
//! its size does not depend on the size of the fleet. Once those instances are ready, all are.

use super::instance::node_of;
use super::queued_error;
use super::rollout::{RolloutWatch, WaitFor, WaitState};
use crate::api::wire::{
    AppliedWorkload, Change, ClusterRollout, ClusterRolloutPhase as Phase, RolloutReason,
};
use crate::cli::error::{CliError, Exit};
use crate::cli::text::join_nonempty;
use crate::domain::time::Millis;
use crate::limits;

/// How the wait for one cluster workload ended.
pub(crate) enum Outcome {
    /// The states of the watched instances decide whether the wait succeeded.
    Instances,
    /// The rollout was paused or rolled back, or has ended with failing instances, so
    /// `ClusterRollout::failures` has the failed nodes.
    Halted(CliError),
    /// The wait failed for a reason that concerns no particular node.
    Failed(CliError),
}

/// Tracks one generation of a cluster workload until it is rolled out or has failed.
pub(crate) struct StagedWatch {
    pub(crate) applied: AppliedWorkload,
    /// The latest summary of the rollout.
    pub(crate) rollout: ClusterRollout,
    /// One watch for each instance in `rollout`.
    pub(crate) instances: Vec<RolloutWatch>,
    /// The last log lines of a failed update. Kept because a rollback discards them on the node.
    pub(crate) failed_output: Vec<String>,
    pub(crate) outcome: Option<Outcome>,
    wait_for: WaitFor,
    /// When the rollout last advanced, on the CLI's monotonic clock.
    advanced_ms: u64,
}

impl StagedWatch {
    pub(crate) fn new(applied: &AppliedWorkload, wait_for: WaitFor, now_ms: u64) -> Self {
        Self {
            applied: applied.clone(),
            rollout: ClusterRollout::default(),
            instances: Vec::new(),
            failed_output: Vec::new(),
            outcome: None,
            wait_for,
            advanced_ms: now_ms,
        }
    }

    pub(crate) fn is_pruned(&self) -> bool {
        self.applied.change == Change::Removed
    }

    /// Records the latest summary. `None` means that the workload no longer exists.
    pub(crate) fn observe(&mut self, rollout: Option<ClusterRollout>, now_ms: u64) {
        let Some(rollout) = rollout else {
            let mut gone = RolloutWatch::new(&self.applied, self.wait_for);
            gone.observe(None, now_ms);
            (self.instances, self.outcome) = (vec![gone], Some(Outcome::Instances));
            self.rollout = ClusterRollout::default();
            return;
        };
        let position = |it: &ClusterRollout| (it.generation, it.batch, done_nodes(it), it.total);
        let pulled_bytes = |it: &ClusterRollout| {
            let pulls = it.instances.iter().filter_map(|instance| instance.pull_progress.as_ref());
            pulls.fold(0_u64, |sum, pull| sum.saturating_add(pull.done_bytes))
        };
        if position(&rollout) != position(&self.rollout)
            || pulled_bytes(&rollout) > pulled_bytes(&self.rollout)
        {
            self.advanced_ms = now_ms;
        }
        let mut known = std::mem::take(&mut self.instances);
        let is_watched_generation = rollout.generation == self.applied.generation;
        for instance in rollout.instances.iter().filter(|_| is_watched_generation) {
            let mut watch = match known.iter().position(|watch| watch.is_for(instance)) {
                Some(index) => known.swap_remove(index),
                None => RolloutWatch::new(&self.applied, self.wait_for),
            };
            node_of(instance).clone_into(&mut watch.node);
            watch.observe(Some(instance), now_ms);
            if self.failed_output.is_empty() {
                self.failed_output.clone_from(&watch.failed_output);
            }
            self.instances.push(watch);
        }
        self.rollout = rollout;
    }

    /// Sets `outcome` if the latest summary ends the wait.
    pub(crate) fn conclude(&mut self) {
        let (rollout, own) = (&self.rollout, self.applied.generation);
        let is_rollback = rollout.failed_generation == own;
        let awaits_output = |watch: &RolloutWatch| watch.update_failed() && !watch.is_finished();
        self.outcome = match rollout.phase {
            // After a failover, another coordinator may not have seen the change yet.
            _ if rollout.generation < own => None,
            _ if rollout.generation > own && !is_rollback => {
                let (key, newer) = (&rollout.key, rollout.generation);
                let message =
                    format!("{key}: generation {own} was superseded by generation {newer}");
                Some(Outcome::Failed(CliError::failed(message).with_hint(follow_hint(key))))
            }
            _ if self.is_pruned() => self.conclude_from_instances(),
            Phase::Paused if self.instances.iter().any(awaits_output) => None,
            Phase::Paused => Some(Outcome::Halted(paused_error(rollout))),
            Phase::RollingBack if rollout.generation == own || is_rollback => None,
            _ if is_rollback => Some(Outcome::Halted(rolled_back_error(rollout))),
            _ if rollout.skipped > 0 && rollout.left_out() == rollout.total => {
                let error = queued_error(&rollout.key, "deploy", &missing_nodes(rollout));
                Some(Outcome::Failed(error))
            }
            _ if rollout.reason == Some(RolloutReason::WaitingForCanary) => {
                let hint = "run `bargee node ls` to check the labels and the state of the canaries";
                let error = queued_error(&rollout.key, "deploy", &rollout.message);
                Some(Outcome::Failed(error.with_hint(hint)))
            }
            _ if self.hides_failure() => match self.applied.change {
                // A workload that has only just been started may crash until its peers are up.
                Change::Created | Change::Started => None,
                _ => Some(Outcome::Halted(failing_error(rollout))),
            },
            _ => self.conclude_from_instances(),
        };
    }

    /// Returns true if the rollout has ended with failing instances that the watches do not report,
    /// because a container that keeps crashing looks ready between its crashes.
    fn hides_failure(&self) -> bool {
        let is_reported = |watch: &RolloutWatch| {
            watch.update_failed() || matches!(watch.state(), WaitState::Failed(_))
        };
        self.wait_for == WaitFor::Complete
            && self.rollout.failed > 0
            && !self.rollout.is_in_progress()
            && !self.instances.iter().any(is_reported)
    }

    fn conclude_from_instances(&self) -> Option<Outcome> {
        let rollout = &self.rollout;
        if self.instances.is_empty() || !self.instances.iter().all(RolloutWatch::is_finished) {
            return None;
        }
        let is_stuck = |watch: &RolloutWatch| {
            !matches!(watch.state(), WaitState::Ready(_)) && !watch.node.is_empty()
        };
        let is_over = !rollout.is_in_progress()
            || matches!(
                rollout.reason,
                Some(RolloutReason::WaitingForNodes | RolloutReason::WaitingForStart)
            )
            // The leader is about to pause or roll back if it counts a node as failed.
            || rollout.failed == 0
                && (self.instances.iter().any(is_stuck)
                    || self.wait_for != WaitFor::Complete && rollout.waiting == 0);
        is_over.then_some(Outcome::Instances)
    }

    /// Returns when the rollout last advanced, and how long it may take to advance again.
    pub(crate) fn default_timeout(&self) -> (u64, Millis) {
        // The leader's deadline expires first, because its error names the nodes that are late.
        let rollout = &self.rollout;
        let deadline_ms = if rollout.is_in_progress() { rollout.progress_deadline_ms } else { 0 };
        (self.advanced_ms, Millis(deadline_ms + limits::DEPLOY_WAIT_MS))
    }

    /// Ends the wait with an error if `timeout` has passed since `since_ms`.
    pub(crate) fn check_timeout(&mut self, since_ms: u64, timeout: Millis, now_ms: u64) {
        if self.outcome.is_some() || now_ms - since_ms < timeout.0 {
            return;
        }
        self.outcome = Some(if self.instances.iter().all(RolloutWatch::is_finished) {
            let (key, progress) = (&self.applied.key, describe_progress(&self.rollout));
            let message = format!("timed out after {timeout} waiting for {key}: {progress}");
            Outcome::Failed(CliError::failed(message).with_hint(follow_hint(key)))
        } else {
            self.instances.iter_mut().for_each(|watch| watch.time_out(timeout));
            Outcome::Instances
        });
    }

    /// Returns the line that summarizes the rollout, or `None` if the workload's only instance
    /// says it all.
    pub(crate) fn summary(&self) -> Option<String> {
        let rollout = &self.rollout;
        let is_needed = rollout.total > 1 || rollout.phase == Phase::RollingBack;
        let is_ending = matches!(self.outcome, Some(Outcome::Halted(_) | Outcome::Failed(_)));
        (is_needed && !self.is_pruned() && !is_ending)
            .then(|| format!("{}: {}", rollout.key, describe_progress(rollout)))
    }
}

/// Returns the number of nodes that are no longer awaited. Once a generation is released to all
/// nodes, as a first one is at once, they only have to be ready.
pub(crate) fn done_nodes(rollout: &ClusterRollout) -> usize {
    if rollout.phase == Phase::Complete { rollout.ready } else { rollout.updated }
}

/// Describes how far a rollout is, such as `batch 2: 5/10 nodes updated, 1 unreachable`.
fn describe_progress(rollout: &ClusterRollout) -> String {
    let stage = match (rollout.phase, rollout.batch) {
        (Phase::RollingBack, _) => "rolling back".to_owned(),
        (Phase::Progressing, batch @ 1..) => format!("batch {batch}"),
        _ => String::new(),
    };
    join_nonempty(&[&stage, &describe_counts(rollout)], ": ")
}

/// Describes the state of a rollout's nodes, such as `5/10 nodes updated, 1 unreachable`.
fn describe_counts(rollout: &ClusterRollout) -> String {
    let state = match rollout.phase {
        Phase::Complete => "ready",
        _ if rollout.failed_generation != 0 => "on the previous version",
        _ => "updated",
    };
    let mut text = format!("{}/{} nodes {state}", done_nodes(rollout), rollout.total);
    let failed = (rollout.failed > 0).then(|| format!("{} failed", rollout.failed));
    for count in failed.into_iter().chain(rollout.left_out_counts()) {
        text += &format!(", {count}");
    }
    text
}

/// Says why nodes are left out of a rollout, such as `n1 is down, n2 is pinned and 7 more`.
fn missing_nodes(rollout: &ClusterRollout) -> String {
    let causes: Vec<_> = rollout.missing.iter().map(|one| one.message.as_str()).collect();
    match rollout.left_out().saturating_sub(causes.len()) {
        0 => causes.join(", "),
        more => format!("{} and {more} more", causes.join(", ")),
    }
}

/// Returns the warning about the nodes that a finished rollout has left out, if there are any.
pub(crate) fn missing_warning(rollout: &ClusterRollout) -> Option<String> {
    (!rollout.missing.is_empty()).then(|| {
        let (key, total, causes) = (&rollout.key, rollout.total, missing_nodes(rollout));
        format!("{key}: released to {} of {total} nodes: {causes}", total - rollout.left_out())
    })
}

fn failing_error(rollout: &ClusterRollout) -> CliError {
    let ClusterRollout { key, message, .. } = rollout;
    CliError::failed(format!("{key}: {message}"))
        .with_hint(format!("run `bargee describe --cluster {key}` for details"))
}

fn paused_error(rollout: &ClusterRollout) -> CliError {
    let ClusterRollout { key, message, .. } = rollout;
    let message = format!("{key}: {message} ({})", describe_counts(rollout));
    let exit = match rollout.reason {
        Some(RolloutReason::PausedByOperator) => Exit::Conflict,
        _ => Exit::Failure,
    };
    let undo = format!("run `bargee rollout undo {key}` to restore the previous version");
    let needs_fix = exit == Exit::Failure && !rollout.can_resume;
    CliError::new(exit, message).with_hint(match needs_fix {
        true => format!("deploy a fixed manifest, or {undo}"),
        false => format!("{undo}, or `bargee rollout resume {key}` to continue"),
    })
}

fn rolled_back_error(rollout: &ClusterRollout) -> CliError {
    let ClusterRollout { key, message, .. } = rollout;
    CliError::failed(format!("{key}: {message}")).with_hint(format!(
        "deploy a fixed manifest; `bargee rollout history {key}` shows what had changed"
    ))
}

fn follow_hint(key: &str) -> String {
    format!("the rollout continues; run `bargee rollout status {key} --wait` to follow it")
}
