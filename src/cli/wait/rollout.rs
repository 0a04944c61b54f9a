//! Turns the polled `result` of a deployed workload into progress lines and errors. The agent
//! decides whether the deploy has succeeded. Performs no I/O.

use super::instance::{Delivery, node_of, quiesced_error, unavailable_error};
use crate::api::wire::{
    AppliedWorkload, Change, Dependency, DependencyCondition, DeployReason, DeployResult,
    DeployStatus, Health, PullProgress, Reason, RolloutPhase, State, Workload, plain_state,
};
use crate::cli::error::CliError;
use crate::cli::text::{self, join_nonempty};
use crate::domain::spec::Condition;
use crate::domain::time::Millis;
use crate::limits;

/// The point at which `deploy --wait` considers an updated workload ready.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum WaitFor {
    // Wait until the workload's update can no longer be rolled back.
    #[default]
    Complete,
    // Wait only until the updated workload is running and healthy, as for a first deploy. The
    // update may still be rolled back.
    Running,
    // Wait only until a running container has the new resource limits. Used by `set --cluster`.
    #[value(skip)]
    Resized,
    // Wait only until the container has started. Used by `up`.
    #[value(skip)]
    Started,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum WaitState {
    Waiting {
        /// The workload's deploy status, without counters or timers. The CLI prints a new progress
        /// line whenever this text changes.
        stage: String,
        /// The part of a workload's progress line that changes with every poll: counters and
        /// timers.
        detail: String,
    },
    Ready(&'static str),
    /// The deploy failed or timed out. Holds the complete error message.
    Failed(String),
    /// The deploy is stored, but the node that must carry it out is down or has reconciliation
    /// paused, or the update waits for its window.
    Queued(CliError),
}

impl WaitState {
    fn waiting(stage: String) -> Self {
        Self::Waiting { stage, detail: String::new() }
    }
}

/// Tracks one workload, or one instance of a cluster workload, until the deployed generation is
/// ready or has failed.
#[derive(Clone, Debug)]
pub(crate) struct RolloutWatch {
    pub(crate) key: String,
    pub(crate) uid: String,
    /// The instance's node. Empty for a local workload, and for a cluster workload without a node.
    pub(crate) node: String,
    pub(crate) pull: Option<PullProgress>,
    /// The last log lines of a failed update.
    pub(crate) failed_output: Vec<String>,
    /// The stage in which the workload itself failed, which ends its progress lines.
    pub(crate) failed_stage: Option<String>,
    /// True if the workload has a container that has started, and so may have a log.
    pub(crate) has_log: bool,
    generation: u64,
    wait_for: WaitFor,
    /// True if `deploy --prune` is removing the workload, so the wait ends when the workload is
    /// gone.
    pruned: bool,
    /// True if the deploy replaced the container of an existing workload.
    is_update: bool,
    /// True before the first poll after `deploy --start`, which retries a failed update.
    may_retry: bool,
    /// The container's `started_at`, and when the CLI first saw that, on its monotonic clock.
    run: (u64, u64),
    /// True if only the minimum uptime keeps the workload from being ready.
    awaits_uptime: bool,
    update_failed_at_ms: Option<u64>,
    state: WaitState,
}

impl RolloutWatch {
    pub(crate) fn new(applied: &AppliedWorkload, wait_for: WaitFor) -> Self {
        Self {
            key: applied.key.clone(),
            uid: applied.uid.clone(),
            node: String::new(),
            pull: None,
            failed_output: Vec::new(),
            failed_stage: None,
            has_log: false,
            generation: applied.generation,
            wait_for,
            pruned: applied.change == Change::Removed,
            is_update: applied.change == Change::Replaced,
            may_retry: applied.change == Change::Started,
            run: (0, 0),
            awaits_uptime: false,
            update_failed_at_ms: None,
            state: WaitState::waiting("not started yet".to_owned()),
        }
    }

    /// Returns the name of the workload or instance in messages.
    pub(crate) fn name(&self) -> String {
        text::on_node(&self.key, &self.node)
    }

    /// Returns true if `workload` is a status of the watched workload or instance.
    pub(crate) fn is_for(&self, workload: &Workload) -> bool {
        workload.uid == self.uid && node_of(workload) == self.node
    }

    pub(crate) fn state(&self) -> &WaitState {
        &self.state
    }

    pub(crate) fn is_finished(&self) -> bool {
        !matches!(self.state, WaitState::Waiting { .. })
    }

    pub(crate) fn update_failed(&self) -> bool {
        self.update_failed_at_ms.is_some()
    }

    /// Updates the state of the wait for a deployed workload from its latest polled status. `None`
    /// means that the workload no longer exists.
    pub(crate) fn observe(&mut self, workload: Option<&Workload>, now_ms: u64) {
        self.has_log = workload.is_some_and(|workload| workload.started_at > 0);
        (self.pull, self.awaits_uptime, self.failed_stage) = (None, false, None);
        self.state = match workload {
            Some(instance) if Delivery::of(instance) == Delivery::NodeUnavailable => {
                WaitState::Queued(unavailable_error(instance, "deploy"))
            }
            Some(instance) if instance.quiesced => {
                WaitState::Queued(quiesced_error(instance, "deploy"))
            }
            Some(workload) if self.pruned => describe_wait(workload),
            Some(workload)
                if matches!(
                    workload.reason,
                    Reason::WaitingForUpdateWindow | Reason::WaitingForOtherUpdate
                ) && !workload.cluster.as_ref().is_some_and(|instance| instance.pending) =>
            {
                let target = match node_of(workload) {
                    "" => self.key.clone(),
                    node => format!("--cluster --node {node} {}", self.key),
                };
                let hint = match workload.reason {
                    Reason::WaitingForOtherUpdate => {
                        "rebuild the workload that has the window to update now".to_owned()
                    }
                    _ => format!("run `bargee rebuild {target}` to update now"),
                };
                let error = super::queued_error(&self.name(), "deploy", &workload.state_info);
                WaitState::Queued(error.with_hint(hint))
            }
            Some(workload) => self.read_result(workload, now_ms),
            None if self.pruned => WaitState::Ready("removed"),
            None => self.failure("the workload was removed"),
        };
    }

    /// Ends the wait for the deployed workload with an error, unless the wait has already ended.
    pub(crate) fn fail(&mut self, reason: &str) {
        if !self.is_finished() {
            self.state = self.failure(reason);
        }
    }

    /// Ends the wait for the deployed workload with a timeout error, unless the wait has already
    /// ended.
    pub(crate) fn time_out(&mut self, timeout: Millis) {
        let WaitState::Waiting { stage, detail } = &self.state else { return };
        let continues =
            if self.is_update { "; the update continues in the background" } else { "" };
        let suffix = if self.awaits_uptime {
            format!(", but for less than {}{continues}", Millis(limits::DEPLOY_MIN_RUNNING_MS))
        } else if self.pull.is_some() {
            format!(", {detail}; the pull continues in the background")
        } else {
            continues.to_owned()
        };
        let message =
            format!("timed out after {timeout} waiting for {}: {stage}{suffix}", self.name());
        self.state = WaitState::Failed(message);
    }

    fn failure(&self, reason: &str) -> WaitState {
        WaitState::Failed(format!("{}: {reason}", self.name()))
    }

    fn read_result(&mut self, workload: &Workload, now_ms: u64) -> WaitState {
        let DeployResult { generation, status, reason, message } = &workload.result;
        let (own, may_retry) = (self.generation, std::mem::take(&mut self.may_retry));
        self.pull = workload.pull_progress;
        if self.is_update && *generation > own {
            return self
                .failure(&format!("generation {own} was superseded by generation {generation}"));
        }
        // Only `up` ends its wait on a failure that the restart policy may still overcome.
        let start_has_ended = self.wait_for == WaitFor::Started
            && workload.observed_generation >= own
            && workload.rollout.phase == RolloutPhase::Complete;
        match (status, reason) {
            (DeployStatus::Unknown, _) => self.failure(
                "the agent reports no deploy result; restart it if bargee has been upgraded",
            ),
            (_, DeployReason::WaitingForNode) => WaitState::waiting(message.clone()),
            (_, DeployReason::Stopped) => WaitState::Ready("stopped by request"),
            _ if *generation < own => describe_wait(workload),
            (_, DeployReason::RolledBack) => self.rolled_back(workload, now_ms),
            (
                _,
                DeployReason::Removing | DeployReason::RejectedByNode | DeployReason::UpdateFailed,
            ) => self.failure(message),
            (_, DeployReason::NotScheduled) => self.failure(&describe_failure(workload)),
            _ if self.wait_for == WaitFor::Resized => self.read_resize(workload),
            // The caller ends this wait, because it knows the other workloads of the deploy.
            (_, DeployReason::DependencyBlocked) => describe_wait(workload),
            (_, DeployReason::WaitingForHealth | DeployReason::WaitingForUptime)
            | (_, DeployReason::Verifying | DeployReason::Ready)
                if self.wait_for == WaitFor::Started =>
            {
                WaitState::Ready("started")
            }
            // As in Docker Compose, a failed hook fails `up`, and a container that exits does not.
            (_, DeployReason::Pending | DeployReason::ContainerFailed)
                if start_has_ended && workload.reason == Reason::PostStartHookError =>
            {
                let errors = [workload.error_text(), workload.state_info.as_str()];
                self.failure(errors.into_iter().find(|it| !it.is_empty()).unwrap_or_default())
            }
            (_, DeployReason::Pending)
                if start_has_ended
                    && matches!(
                        workload.reason,
                        Reason::CrashLoopBackOff | Reason::OomKilled | Reason::Unhealthy
                    ) =>
            {
                WaitState::Ready("started, but has exited and will be restarted")
            }
            (_, DeployReason::ContainerFailed)
                if self.wait_for == WaitFor::Started && workload.observed_generation >= own =>
            {
                WaitState::Ready("started, but has failed")
            }
            // An update that is unhealthy ends with its rollback instead.
            (_, DeployReason::WaitingForHealth)
                if workload.health == Some(Health::Unhealthy)
                    && workload.rollout.phase == RolloutPhase::Complete =>
            {
                self.failure(&join_nonempty(
                    &[&workload.status_text(), workload.error_text()],
                    ": ",
                ))
            }
            (DeployStatus::Failed, _) => {
                if let WaitState::Waiting { stage, .. } = describe_wait(workload) {
                    self.failed_stage = Some(stage);
                }
                self.failure(&describe_failure(workload))
            }
            (_, DeployReason::Completed) => WaitState::Ready("succeeded"),
            (_, DeployReason::Scheduled) => WaitState::Ready("scheduled"),
            (DeployStatus::Succeeded, _) => ready(workload),
            (_, DeployReason::Verifying) if self.wait_for == WaitFor::Running => ready(workload),
            _ if may_retry && workload.failed_update.is_some() => {
                WaitState::waiting("retrying the failed update".to_owned())
            }
            (_, DeployReason::WaitingForHealth) => describe_health_wait(workload),
            (_, DeployReason::WaitingForUptime | DeployReason::Verifying) => {
                self.describe_running(workload, now_ms)
            }
            (DeployStatus::Progressing, _) => describe_wait(workload),
        }
    }

    /// Reports a workload's update as failed, after briefly waiting for the agent to collect the
    /// container's output.
    fn rolled_back(&mut self, workload: &Workload, now_ms: u64) -> WaitState {
        let DeployResult { generation, message, .. } = &workload.result;
        let update = workload.failed_update.clone().unwrap_or_default();
        let retry = if update.will_retry { " (will be retried)" } else { "" };
        let failed_at_ms = *self.update_failed_at_ms.get_or_insert(now_ms);
        self.failed_output = update.output;
        if update.output_pending && now_ms - failed_at_ms < limits::DEPLOY_OUTPUT_MS {
            return WaitState::waiting("the update failed, rolling back".to_owned());
        }
        self.failure(&format!(
            "update to generation {generation} failed and was rolled back: {message}{retry}"
        ))
    }

    /// Returns the state of a wait for new resource limits, which need no working container.
    fn read_resize(&self, workload: &Workload) -> WaitState {
        match &workload.rejected_resize {
            Some(rejected) if rejected.generation == self.generation => {
                self.failure(&format!("failed to set limits: {}", rejected.message))
            }
            _ if workload.observed_generation >= self.generation => WaitState::Ready("resized"),
            _ if workload.state == State::Running => describe_wait(workload),
            _ => WaitState::Ready("not running; the limits apply when it starts"),
        }
    }

    fn describe_running(&mut self, workload: &Workload, now_ms: u64) -> WaitState {
        if self.run.0 != workload.started_at {
            self.run = (workload.started_at, now_ms);
        }
        let is_verifying =
            self.wait_for == WaitFor::Complete && workload.rollout.phase == RolloutPhase::Verifying;
        self.awaits_uptime = !is_verifying;
        let suffix = if is_verifying { ", verifying the rollout" } else { "" };
        let detail = format!("up {}", text::duration(now_ms - self.run.1));
        WaitState::Waiting { stage: workload.status_text() + suffix, detail }
    }
}

fn ready(workload: &Workload) -> WaitState {
    WaitState::Ready(if workload.has_health_check { "ready and healthy" } else { "ready" })
}

fn describe_failure(workload: &Workload) -> String {
    join_nonempty(
        &[&workload.status_text(), workload.beyond_status(&workload.result.message)],
        ": ",
    )
}

fn describe_health_wait(workload: &Workload) -> WaitState {
    WaitState::waiting(match workload.error_text() {
        "" => format!("{}, waiting for the health check", workload.status_text()),
        error => format!("{}: {error}", workload.status_text()),
    })
}

fn describe_wait(workload: &Workload) -> WaitState {
    let state = workload.status_text();
    if workload.engine_unreachable {
        // The workload's status message counts the seconds of the outage.
        return WaitState::waiting(format!("{state}: the container engine is unreachable"));
    }
    if !workload.error_message.is_empty() {
        // Each retry changes the workload's status, and its `state_info` message counts down to the
        // next retry, so neither must trigger a new progress line.
        let stage = workload.error_text().to_owned();
        let detail = workload
            .pull_progress
            .map_or_else(|| workload.state_info.clone(), PullProgress::describe);
        return WaitState::Waiting { stage, detail };
    }
    let dependencies = awaited_dependencies(workload);
    if !dependencies.is_empty() {
        return WaitState::waiting(format!("{state}: waiting for {}", dependencies.join("; ")));
    }
    let message = &workload.state_info;
    if workload.next_attempt_at > 0 {
        // The workload's status message contains a countdown to the next retry. Treat it as a
        // detail, so that the CLI does not print a new progress line on every poll.
        return WaitState::Waiting { stage: state, detail: message.to_owned() };
    }
    let detail = workload.pull_progress.map(PullProgress::describe).unwrap_or_default();
    WaitState::Waiting { stage: join_nonempty(&[&state, message], ": "), detail }
}

/// Describes the dependencies that the workload is waiting for. Unlike the agent's status message,
/// the result contains no timers.
fn awaited_dependencies(workload: &Workload) -> Vec<String> {
    let describe = |Dependency { name, condition, state, .. }: &Dependency| {
        let known = Condition::NAMES
            .iter()
            .find(|(_, known)| *condition == DependencyCondition::from(*known));
        let goal = known.map_or("be ready", |(_, condition)| condition.verb_phrase());
        match state.is_empty() {
            true => format!("{name}, which does not exist"),
            false => format!("{name} to {goal} (currently {})", plain_state(state, None)),
        }
    };
    workload.dependencies.iter().filter(|dependency| dependency.awaited).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::wire::FailedUpdate;

    fn watch_for(change: Change) -> RolloutWatch {
        let (key, uid) = ("shop/web".to_owned(), "u".to_owned());
        let applied = AppliedWorkload { key, uid, generation: 2, change, ..Default::default() };
        RolloutWatch::new(&applied, WaitFor::Complete)
    }

    /// Simulates `deploy --wait` for generation 2 of a workload, with the given `(time, status)`
    /// poll results.
    fn poll(change: Change, polls: &[(u64, &Workload)]) -> RolloutWatch {
        let mut watch = watch_for(change);
        for (now_ms, workload) in polls {
            assert!(!watch.is_finished(), "finished before {now_ms}: {watch:?}");
            watch.observe(Some(workload), *now_ms);
        }
        watch
    }

    fn workload(generation: u64, status: DeployStatus, reason: DeployReason) -> Workload {
        let result = DeployResult { generation, status, reason, message: "no image".to_owned() };
        Workload { state: State::Pending, result, ..Workload::default() }
    }

    fn pending() -> Workload {
        workload(2, DeployStatus::Progressing, DeployReason::Pending)
    }

    fn failed(reason: &str) -> WaitState {
        WaitState::Failed(format!("shop/web: {reason}"))
    }

    #[test]
    fn newer_generation_supersedes_only_an_update() {
        let ready = |generation| workload(generation, DeployStatus::Succeeded, DeployReason::Ready);
        let state = |change| poll(change, &[(0, &ready(1)), (1, &ready(3))]).state;
        assert_eq!(state(Change::Replaced), failed("generation 2 was superseded by generation 3"));
        assert_eq!(state(Change::Created), WaitState::Ready("ready"));
    }

    #[test]
    fn unknown_reason_counts_by_its_status_and_a_missing_result_fails() {
        let state = |status| {
            poll(Change::Replaced, &[(0, &workload(2, status, DeployReason::Unknown))]).state
        };
        assert_eq!(state(DeployStatus::Progressing), WaitState::waiting("Pending".to_owned()));
        assert_eq!(state(DeployStatus::Succeeded), WaitState::Ready("ready"));
        assert_eq!(state(DeployStatus::Failed), failed("Pending: no image"));
        assert!(matches!(state(DeployStatus::Unknown), WaitState::Failed(_)));
    }

    #[test]
    fn up_fails_for_a_failed_hook_and_does_not_wait_for_a_restart() {
        let state = |reason, result, phase| {
            let mut web = workload(2, DeployStatus::Progressing, result);
            (web.reason, web.observed_generation, web.rollout.phase) = (reason, 2, phase);
            let mut watch =
                RolloutWatch { wait_for: WaitFor::Started, ..watch_for(Change::Created) };
            watch.observe(Some(&web), 0);
            watch.state
        };
        let (hook, crash) = (Reason::PostStartHookError, Reason::CrashLoopBackOff);
        for result in [DeployReason::Pending, DeployReason::ContainerFailed] {
            assert!(matches!(state(hook, result, RolloutPhase::Complete), WaitState::Failed(_)));
            assert!(matches!(state(crash, result, RolloutPhase::Complete), WaitState::Ready(_)));
        }
        // An update ends with its rollback instead.
        for reason in [hook, crash] {
            let state = state(reason, DeployReason::Pending, RolloutPhase::Verifying);
            assert!(matches!(state, WaitState::Waiting { .. }));
        }
    }

    #[test]
    fn pruned_workload_is_ready_when_gone() {
        let removing = workload(2, DeployStatus::Failed, DeployReason::Removing);
        let mut watch = poll(Change::Removed, &[(0, &removing)]);
        assert!(!watch.is_finished());
        watch.observe(None, 1);
        assert_eq!(watch.state, WaitState::Ready("removed"));
    }

    #[test]
    fn first_poll_after_start_says_that_a_failed_update_is_retried() {
        let retried = Workload { failed_update: Some(FailedUpdate::default()), ..pending() };
        let watch = poll(Change::Started, &[(0, &retried)]);
        assert_eq!(watch.state, WaitState::waiting("retrying the failed update".to_owned()));
    }

    #[test]
    fn waits_a_bounded_time_for_the_output_of_a_failed_update() {
        let with = |update| Workload {
            failed_update: Some(update),
            ..workload(2, DeployStatus::Failed, DeployReason::RolledBack)
        };
        let pending = with(FailedUpdate { output_pending: true, ..Default::default() });
        let complete = with(FailedUpdate { output: vec!["boom".into()], ..Default::default() });
        let limit = limits::DEPLOY_OUTPUT_MS;
        for (last, output) in [(&complete, &["boom"][..]), (&pending, &[])] {
            let polls = [(7, &pending), (6 + limit, &pending), (7 + limit, last)];
            let watch = poll(Change::Replaced, &polls);
            assert_eq!(
                watch.state,
                failed("update to generation 2 failed and was rolled back: no image")
            );
            assert_eq!(watch.failed_output, output);
        }
    }

    #[test]
    fn names_only_the_awaited_dependencies() {
        let dependency = |name: &str, state: &str, awaited| Dependency {
            name: name.into(),
            condition: DependencyCondition::Running,
            state: state.into(),
            awaited,
            ..Dependency::default()
        };
        // `shop/db` is a prefix of `shop/db2`, but only `shop/db2` must be reported as an awaited
        // dependency.
        let web = Workload {
            state_info: "waiting for shop/db2 to be running".into(),
            dependencies: vec![
                dependency("shop/db", "Running(Ok)", false),
                dependency("shop/db2", "Pending(Starting)", true),
            ],
            ..pending()
        };
        assert_eq!(awaited_dependencies(&web), ["shop/db2 to run (currently Starting)"]);
    }

    #[test]
    fn engine_outage_is_one_stage() {
        let state_info = "container engine has been unreachable for 9s".to_owned();
        let web =
            Workload { engine_unreachable: true, state_info, state: State::Running, ..pending() };
        let stage = "Unknown: the container engine is unreachable".to_owned();
        assert_eq!(describe_wait(&web), WaitState::waiting(stage));
    }

    #[test]
    fn countdown_is_not_part_of_the_stage() {
        for (error, stage) in [("", "Pending"), ("boom", "boom")] {
            let web = Workload {
                state_info: "restart 1 in 9 s".to_owned(),
                error_message: error.to_owned(),
                next_attempt_at: 1,
                ..pending()
            };
            let expected =
                WaitState::Waiting { stage: stage.into(), detail: web.state_info.clone() };
            assert_eq!(describe_wait(&web), expected);
        }
    }
}
