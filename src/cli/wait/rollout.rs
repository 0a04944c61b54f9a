//! Decides from polled statuses whether a deployed workload is ready. Performs no I/O.

use serde_json::Value;

use crate::api::wire::{AppliedItem, Dependency, FailedUpdate, PullProgress, Workload};
use crate::cli::output::progress::describe_pull;
use crate::cli::text::{self, join_nonempty};
use crate::domain::time::Millis;
use crate::limits;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum WaitState {
    Waiting {
        /// Changes only when something happens, so each value is worth a line of output.
        stage: String,
        /// Counters and timers that change with every poll.
        detail: String,
    },
    Ready(&'static str),
    /// The complete error message.
    Failed(String),
}

impl WaitState {
    fn waiting(stage: String) -> Self {
        Self::Waiting { stage, detail: String::new() }
    }
}

/// Tracks one workload until the deployed generation is ready or has failed.
#[derive(Clone, Debug)]
pub(crate) struct RolloutWatch {
    pub(crate) key: String,
    pub(crate) uid: String,
    pub(crate) pull: Option<PullProgress>,
    /// The last log lines of a failed update.
    pub(crate) failed_output: Vec<String>,
    generation: u64,
    /// The workload was pruned, so the wait ends when it is gone.
    pruned: bool,
    run: Option<Run>,
    update_failed_at_ms: Option<u64>,
    failed_in_last_poll: bool,
    state: WaitState,
}

/// One uninterrupted run of a container.
#[derive(Clone, Debug)]
struct Run {
    container_id: String,
    started_at: u64,
    /// Uses the client's monotonic clock, unlike `started_at`.
    first_seen_ms: u64,
    awaiting_health: bool,
}

impl RolloutWatch {
    pub(crate) fn new(applied: &AppliedItem) -> Self {
        Self {
            key: applied.key.clone(),
            uid: applied.uid.clone(),
            pull: None,
            failed_output: Vec::new(),
            generation: applied.generation,
            pruned: applied.change == "removed",
            run: None,
            update_failed_at_ms: None,
            failed_in_last_poll: false,
            state: WaitState::waiting("accepted".to_owned()),
        }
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

    /// Updates an unfinished watch from a poll. `None` means that the workload no longer exists.
    pub(crate) fn observe(&mut self, workload: Option<&Workload>, now_ms: u64) {
        self.state = match workload {
            Some(workload) if self.pruned => describe_wait(workload),
            Some(workload) => self.evaluate(workload, now_ms),
            None if self.pruned => WaitState::Ready("removed"),
            None => self.failure("the workload was removed"),
        };
    }

    /// Fails the watch unless it has finished.
    pub(crate) fn fail(&mut self, reason: &str) {
        if !self.is_finished() {
            self.state = self.failure(reason);
        }
    }

    /// Fails the watch with a timeout unless it has finished.
    pub(crate) fn time_out(&mut self, timeout: Millis) {
        let WaitState::Waiting { stage, detail } = &self.state else { return };
        let suffix = match &self.run {
            Some(run) if !run.awaiting_health => {
                format!(", but for less than {}", Millis(limits::DEPLOY_SETTLED_MS))
            }
            _ if self.pull.is_some() => format!(", {detail}; the pull continues in the background"),
            _ => String::new(),
        };
        let message =
            format!("timed out after {timeout} waiting for {}: {stage}{suffix}", self.key);
        self.state = WaitState::Failed(message);
    }

    fn failure(&self, reason: &str) -> WaitState {
        WaitState::Failed(format!("{}: {reason}", self.key))
    }

    fn evaluate(&mut self, workload: &Workload, now_ms: u64) -> WaitState {
        self.pull = workload.pull_progress;
        let previous_run = self.run.take();
        if let Some(update) = &workload.failed_update
            && update.generation >= self.generation
        {
            return self.evaluate_failed_update(update, now_ms);
        }
        match workload.desired_state.as_str() {
            "stopped" => return WaitState::Ready("stopped by request"),
            "deleted" => return self.failure("the workload is being removed"),
            _ => {}
        }
        // The first poll after an apply may still show an old failure, so require two in a row.
        let failed = workload.state == "Failed" || workload.runtime_state == "FAILED";
        if std::mem::replace(&mut self.failed_in_last_poll, failed) && failed {
            return self.failure(&describe_failure(workload));
        }
        let is_current = workload.observed_generation >= self.generation;
        match workload.state.as_str() {
            "Running" if is_current => self.evaluate_running(workload, previous_run, now_ms),
            "Succeeded" if is_current => WaitState::Ready("succeeded"),
            _ => describe_wait(workload),
        }
    }

    /// Fails the watch, after briefly waiting for the agent to collect the container's output.
    fn evaluate_failed_update(&mut self, update: &FailedUpdate, now_ms: u64) -> WaitState {
        let retry = if update.retries { " (will be retried)" } else { "" };
        let reason =
            format!("update to generation {} failed: {}{retry}", update.generation, update.cause);
        let failed_at_ms = *self.update_failed_at_ms.get_or_insert(now_ms);
        self.failed_output.clone_from(&update.output);
        if update.output_pending && now_ms - failed_at_ms < limits::DEPLOY_OUTPUT_MS {
            return WaitState::waiting(reason);
        }
        self.failure(&reason)
    }

    fn evaluate_running(
        &mut self,
        workload: &Workload,
        previous_run: Option<Run>,
        now_ms: u64,
    ) -> WaitState {
        let (container_id, started_at) = (workload.container_id.clone(), workload.started_at);
        let first_seen_ms = previous_run
            .filter(|run| run.container_id == container_id && run.started_at == started_at)
            .map_or(now_ms, |run| run.first_seen_ms);
        let has_check = has_health_check(workload);
        let awaiting_health = has_check && workload.health != "healthy";
        self.run = Some(Run { container_id, started_at, first_seen_ms, awaiting_health });

        let uptime_ms = now_ms - first_seen_ms;
        if awaiting_health {
            WaitState::waiting(match workload.error_message.as_str() {
                "" => format!("{}, waiting for the health check", workload.state_and_health()),
                error => format!("{}: {error}", workload.full_state()),
            })
        } else if uptime_ms < limits::DEPLOY_SETTLED_MS {
            let detail = format!("up {}", text::duration(uptime_ms));
            WaitState::Waiting { stage: workload.state_and_health(), detail }
        } else {
            WaitState::Ready(if has_check { "ready and healthy" } else { "ready" })
        }
    }
}

/// Returns why `dependency` will not be met without the user's help, if that is the case.
/// `deployed` is the dependency's own state if it is part of the same deploy.
pub(crate) fn blocked_by(
    workload: &Workload,
    dependency: &Dependency,
    deployed: Option<&WaitState>,
) -> Option<String> {
    let Dependency { name, condition, met, blocked, never, .. } = dependency;
    let is_waiting = workload.substate == "WaitingToStart" && !met;
    match deployed {
        Some(WaitState::Waiting { .. }) if !never => None,
        _ if !blocked.is_empty() => Some(format!("blocked by dependency {name}: {blocked}")),
        Some(WaitState::Failed(_)) if is_waiting && condition != "failed" => {
            Some(format!("dependency {name} did not become ready"))
        }
        _ => None,
    }
}

/// Returns true if the manifest enables a health check. The image's own check does not count.
fn has_health_check(workload: &Workload) -> bool {
    let json = workload.manifest.as_ref().map_or("", |manifest| manifest.get());
    let manifest: Value = serde_json::from_str(json).unwrap_or_default();
    manifest.pointer("/spec/healthCheck/test/0").is_some_and(|kind| kind != "NONE")
}

fn describe_wait(workload: &Workload) -> WaitState {
    let state = workload.full_state();
    if !workload.error_message.is_empty() {
        let stage = format!("{state}: {}", without_image_name(workload, &workload.error_message));
        // `state_info` includes the countdown to the next attempt.
        let detail =
            workload.pull_progress.map_or_else(|| workload.state_info.clone(), describe_pull);
        return WaitState::Waiting { stage, detail };
    }
    let dependencies = awaited_dependencies(workload);
    if !dependencies.is_empty() {
        return WaitState::waiting(format!("{state}: waiting for {}", dependencies.join("; ")));
    }
    let message = without_image_name(workload, &workload.state_info);
    if workload.next_attempt_at > 0 {
        // The message counts down, so it must not be part of the stage.
        return WaitState::Waiting { stage: state, detail: message.to_owned() };
    }
    let detail = workload.pull_progress.map(describe_pull).unwrap_or_default();
    WaitState::Waiting { stage: join_nonempty(&[&state, message], ": "), detail }
}

/// Strips `pull IMAGE: ` from a pull error, so that the cause fits on a terminal line.
fn without_image_name<'a>(workload: &Workload, message: &'a str) -> &'a str {
    match message.strip_prefix("pull ").and_then(|rest| rest.split_once(": ")) {
        Some((_, cause)) if !workload.pull_error.is_empty() => cause,
        _ => message,
    }
}

/// Describes the awaited dependencies. Unlike `state_info`, the result contains no timers.
fn awaited_dependencies(workload: &Workload) -> Vec<String> {
    let describe = |Dependency { name, condition, state, .. }: &Dependency| match state.as_str() {
        "" => format!("{name}, which does not exist"),
        state => format!("{name} ({condition}), which is {state}"),
    };
    let is_awaited = |dependency: &&Dependency| workload.state_info.contains(&dependency.name);
    workload.dependencies.iter().filter(is_awaited).map(describe).collect()
}

fn describe_failure(workload: &Workload) -> String {
    let messages = [&workload.error_message, &workload.last_error, &workload.state_info];
    let state = workload.full_state();
    match (messages.into_iter().find(|message| !message.is_empty()), workload.exit_code) {
        (Some(message), _) => format!("{state}: {message}"),
        (None, Some(code)) => format!("{state}: exit code {code}"),
        (None, None) => state,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    fn watch_for(change: &str) -> RolloutWatch {
        let (key, uid) = ("shop/web".to_owned(), "u".to_owned());
        RolloutWatch::new(&AppliedItem { key, uid, generation: 2, change: change.to_owned() })
    }

    /// Feeds `(time, status)` polls to a new watch for generation 2.
    fn poll(polls: &[(u64, &Workload)]) -> RolloutWatch {
        let mut watch = watch_for("replaced");
        for (now_ms, workload) in polls {
            assert!(!watch.is_finished(), "finished before {now_ms}: {watch:?}");
            watch.observe(Some(workload), *now_ms);
        }
        watch
    }

    fn workload(state: &str, substate: &str, observed_generation: u64) -> Workload {
        Workload {
            desired_state: "running".to_owned(),
            state: state.to_owned(),
            substate: substate.to_owned(),
            observed_generation,
            container_id: "c1".to_owned(),
            started_at: 1,
            ..Workload::default()
        }
    }

    fn running() -> Workload {
        workload("Running", "Ok", 2)
    }

    fn with_check(kind: &str, health: &str) -> Workload {
        let json = format!(r#"{{"spec":{{"healthCheck":{{"test":["{kind}"]}}}}}}"#);
        Workload { health: health.into(), manifest: RawValue::from_string(json).ok(), ..running() }
    }

    fn with_failed_update(update: FailedUpdate) -> Workload {
        let update = FailedUpdate { cause: "no image".to_owned(), ..update };
        Workload { failed_update: Some(update), ..workload("Running", "Ok", 1) }
    }

    fn update(generation: u64) -> FailedUpdate {
        FailedUpdate { generation, ..FailedUpdate::default() }
    }

    fn failed(reason: &str) -> WaitState {
        WaitState::Failed(format!("shop/web: {reason}"))
    }

    fn timed_out(stage: &str) -> WaitState {
        WaitState::Failed(format!("timed out after 60s waiting for shop/web: {stage}"))
    }

    #[test]
    fn ready_after_five_seconds_without_a_restart() {
        let restarted = Workload { started_at: 2, ..running() };
        let watch = poll(&[
            (1_000, &running()),
            (5_999, &running()),
            (6_000, &restarted),
            (7_000, &workload("Pending", "Starting", 2)),
            (8_000, &restarted),
            (12_999, &restarted),
            (13_000, &restarted),
        ]);
        assert_eq!(watch.state, WaitState::Ready("ready"));
    }

    #[test]
    fn waits_for_the_manifests_health_check() {
        let unhealthy = Workload { error_message: "boom".into(), ..with_check("CMD", "unhealthy") };
        let mut watch = poll(&[
            (0, &with_check("CMD", "starting")),
            (5_000, &with_check("CMD", "")),
            (100_000, &unhealthy),
        ]);
        let mut expired = watch.clone();
        expired.time_out(Millis(60_000));
        assert_eq!(expired.state, timed_out("Running(Ok): boom"));
        watch.observe(Some(&with_check("CMD", "healthy")), 100_001);
        assert_eq!(watch.state, WaitState::Ready("ready and healthy"));
    }

    #[test]
    fn ignores_disabled_and_image_health_checks() {
        let image_check = Workload { health: "unhealthy".to_owned(), ..running() };
        for web in [with_check("NONE", ""), image_check] {
            assert_eq!(poll(&[(0, &web), (5_000, &web)]).state, WaitState::Ready("ready"));
        }
    }

    #[test]
    fn ignores_the_previous_generation() {
        let watch = poll(&[
            (0, &workload("Running", "Ok", 1)),
            (10_000, &workload("Running", "Ok", 1)),
            (20_000, &workload("Succeeded", "Ok", 1)),
            (30_000, &workload("Succeeded", "Ok", 2)),
        ]);
        assert_eq!(watch.state, WaitState::Ready("succeeded"));
    }

    #[test]
    fn stopped_is_ready_but_deleted_fails() {
        let state = |desired: &str| {
            poll(&[(0, &Workload { desired_state: desired.into(), ..running() })]).state
        };
        assert_eq!(state("stopped"), WaitState::Ready("stopped by request"));
        assert_eq!(state("deleted"), failed("the workload is being removed"));
    }

    #[test]
    fn pruned_workload_is_ready_when_gone() {
        let mut watch = watch_for("removed");
        watch.observe(Some(&workload("Stopping", "RequestedAtRuntime", 1)), 0);
        assert!(!watch.is_finished());
        watch.observe(None, 1);
        assert_eq!(watch.state, WaitState::Ready("removed"));
    }

    #[test]
    fn permanent_failure_ends_the_wait_on_the_second_poll() {
        let exited = Workload { exit_code: Some(3), ..workload("Failed", "ExecFailed", 2) };
        let rejected = Workload {
            runtime_state: "FAILED".to_owned(),
            error_message: "no such command".to_owned(),
            ..workload("Pending", "StartingFailed", 1)
        };
        for (web, reason) in [
            (exited, "Failed(ExecFailed): exit code 3"),
            (rejected, "Pending(StartingFailed): no such command"),
        ] {
            assert_eq!(poll(&[(0, &web), (1, &web)]).state, failed(reason));
        }
    }

    #[test]
    fn keeps_waiting_while_a_failed_start_is_retried() {
        let web =
            Workload { runtime_state: "QUEUED".into(), ..workload("Pending", "StartingFailed", 1) };
        let mut watch = poll(&[(0, &web), (1, &web), (2, &web)]);
        watch.time_out(Millis(60_000));
        assert_eq!(watch.state, timed_out("Pending(StartingFailed)"));
    }

    #[test]
    fn ignores_failed_updates_of_earlier_generations() {
        let watch =
            poll(&[(0, &with_failed_update(update(1))), (1, &with_failed_update(update(2)))]);
        assert_eq!(watch.state, failed("update to generation 2 failed: no image"));
    }

    #[test]
    fn failed_update_mentions_the_retry() {
        let watch = poll(&[(0, &with_failed_update(FailedUpdate { retries: true, ..update(2) }))]);
        let reason = "update to generation 2 failed: no image (will be retried)";
        assert_eq!(watch.state, failed(reason));
    }

    #[test]
    fn waits_a_bounded_time_for_the_output_of_a_failed_update() {
        let pending = with_failed_update(FailedUpdate { output_pending: true, ..update(2) });
        let complete =
            with_failed_update(FailedUpdate { output: vec!["boom".into()], ..update(2) });
        let limit = limits::DEPLOY_OUTPUT_MS;
        for (last, output) in [(&complete, &["boom"][..]), (&pending, &[])] {
            let watch = poll(&[(7, &pending), (6 + limit, &pending), (7 + limit, last)]);
            assert_eq!(watch.state, failed("update to generation 2 failed: no image"));
            assert_eq!(watch.failed_output, output);
        }
    }

    #[test]
    fn countdown_is_not_part_of_the_stage() {
        for (error, stage) in [("", "Pending(Starting)"), ("boom", "Pending(Starting): boom")] {
            let web = Workload {
                state_info: "restart 1 in 9 s".to_owned(),
                error_message: error.to_owned(),
                next_attempt_at: 1,
                ..workload("Pending", "Starting", 1)
            };
            let expected =
                WaitState::Waiting { stage: stage.into(), detail: web.state_info.clone() };
            assert_eq!(describe_wait(&web), expected);
        }
    }
}
