//! Decides from polled statuses whether a deployed workload is ready. Performs no I/O.

use super::instance::{Delivery, node_of, quiesced_error, unavailable_error};
use crate::api::wire::{
    AppliedWorkload, Change, Dependency, DesiredState, FailedUpdate, Health, PullProgress, Reason,
    RolloutPhase, RuntimeState, State, Substate, Workload, plain_state,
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
    /// paused.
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
    /// True if the workload has a container that has started, and so may have a log.
    pub(crate) has_log: bool,
    generation: u64,
    wait_for: WaitFor,
    /// True if `deploy --prune` is removing the workload, so the wait ends when the workload is
    /// gone.
    pruned: bool,
    /// True if the deploy replaced the container of an existing workload.
    is_update: bool,
    /// True before the first poll after `deploy --start`, which may still show the failed update
    /// that the deploy retries.
    may_be_stale: bool,
    run: Option<Run>,
    update_failed_at_ms: Option<u64>,
    failed_in_last_poll: bool,
    state: WaitState,
}

/// One execution of a container, from start to exit.
#[derive(Clone, Debug)]
struct Run {
    container_id: String,
    started_at: u64,
    /// When the CLI first saw the container running since its latest start, on the CLI's monotonic
    /// clock.
    first_seen_ms: u64,
    /// True if the container meets every readiness condition except the minimum uptime.
    awaiting_uptime: bool,
}

impl RolloutWatch {
    pub(crate) fn new(applied: &AppliedWorkload, wait_for: WaitFor) -> Self {
        Self {
            key: applied.key.clone(),
            uid: applied.uid.clone(),
            node: String::new(),
            pull: None,
            failed_output: Vec::new(),
            has_log: false,
            generation: applied.generation,
            wait_for,
            pruned: applied.change == Change::Removed,
            is_update: applied.change == Change::Replaced,
            may_be_stale: applied.change == Change::Started,
            run: None,
            update_failed_at_ms: None,
            failed_in_last_poll: false,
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
        self.state = match workload.map(|workload| (workload, Delivery::of(workload))) {
            Some((instance, Delivery::NodeUnavailable)) => {
                WaitState::Queued(unavailable_error(instance, "deploy"))
            }
            Some((instance, _)) if instance.quiesced => {
                WaitState::Queued(quiesced_error(instance, "deploy"))
            }
            Some((workload, _)) if self.pruned => describe_wait(workload),
            Some((_, Delivery::Refused(reason))) => self.failure(&reason),
            Some((instance, Delivery::Pending)) => describe_pending(instance),
            Some((workload, Delivery::Applied)) => self.evaluate(workload, now_ms),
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
        let suffix = match &self.run {
            Some(run) if run.awaiting_uptime => {
                format!(", but for less than {}", Millis(limits::DEPLOY_MIN_RUNNING_MS))
            }
            _ if self.pull.is_some() => format!(", {detail}; the pull continues in the background"),
            _ => String::new(),
        };
        let message =
            format!("timed out after {timeout} waiting for {}: {stage}{suffix}", self.name());
        self.state = WaitState::Failed(message);
    }

    fn failure(&self, reason: &str) -> WaitState {
        WaitState::Failed(format!("{}: {reason}", self.name()))
    }

    fn evaluate(&mut self, workload: &Workload, now_ms: u64) -> WaitState {
        self.pull = workload.pull_progress;
        let previous_run = self.run.take();
        if self.is_update && workload.generation > self.generation {
            let (own, newer) = (self.generation, workload.generation);
            return self.failure(&format!("generation {own} was superseded by generation {newer}"));
        }
        if std::mem::take(&mut self.may_be_stale) && workload.failed_update.is_some() {
            return WaitState::waiting("retrying the failed update".to_owned());
        }
        if let Some(update) = &workload.failed_update
            && workload.rollout.phase == RolloutPhase::RolledBack
            && workload.rollout.generation >= self.generation
        {
            return self.evaluate_failed_update(update, now_ms);
        }
        if let Some(rejected) = &workload.rejected_resize
            && workload.cluster.is_some()
            && rejected.generation == self.generation
        {
            return self.failure(&format!("failed to set limits: {}", rejected.message));
        }
        let is_current = workload.observed_generation >= self.generation;
        match workload.desired_state {
            DesiredState::Stopped => return WaitState::Ready("stopped by request"),
            DesiredState::Deleted => return self.failure("the workload is being removed"),
            _ if self.wait_for != WaitFor::Resized => {}
            _ if is_current => return WaitState::Ready("resized"),
            _ if workload.state == State::Running => return describe_wait(workload),
            _ => return WaitState::Ready("not running; the limits apply when it starts"),
        }
        // The first status poll after a deploy may still show the workload's previous failure, so
        // require two failed polls in a row.
        let failed = workload.state == State::Failed
            || workload.runtime_state == RuntimeState::Failed
            || workload.reason == Reason::CatalogItemFailed;
        if std::mem::replace(&mut self.failed_in_last_poll, failed) && failed {
            return self.failure(&describe_failure(workload));
        }
        match workload.state {
            _ if workload.is_status_unknown() => describe_wait(workload),
            State::Running if is_current => self.evaluate_running(workload, previous_run, now_ms),
            State::Succeeded if is_current => WaitState::Ready("succeeded"),
            _ => describe_wait(workload),
        }
    }

    /// Reports a workload's update as failed, after briefly waiting for the agent to collect the
    /// container's output.
    fn evaluate_failed_update(&mut self, update: &FailedUpdate, now_ms: u64) -> WaitState {
        let retry = if update.will_retry { " (will be retried)" } else { "" };
        let FailedUpdate { generation, message, .. } = update;
        let failed_at_ms = *self.update_failed_at_ms.get_or_insert(now_ms);
        self.failed_output.clone_from(&update.output);
        if update.output_pending && now_ms - failed_at_ms < limits::DEPLOY_OUTPUT_MS {
            return WaitState::waiting("the update failed, rolling back".to_owned());
        }
        self.failure(&format!(
            "update to generation {generation} failed and was rolled back: {message}{retry}"
        ))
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
        let has_check = workload.has_health_check;
        let awaiting_health = has_check && workload.health != Some(Health::Healthy);
        // An older agent, still running after an upgrade of the binary, reports no rollout phase.
        let awaiting_rollout = self.wait_for == WaitFor::Complete
            && !matches!(workload.rollout.phase, RolloutPhase::Complete | RolloutPhase::Unknown);
        let awaiting_uptime = !awaiting_health && !awaiting_rollout;
        self.run = Some(Run { container_id, started_at, first_seen_ms, awaiting_uptime });

        let uptime_ms = now_ms - first_seen_ms;
        let detail = format!("up {}", text::duration(uptime_ms));
        if awaiting_health {
            WaitState::waiting(match workload.error_text() {
                "" => format!("{}, waiting for the health check", workload.status_text()),
                error => format!("{}: {error}", workload.status_text()),
            })
        } else if awaiting_rollout {
            let stage = format!("{}, verifying the rollout", workload.status_text());
            WaitState::Waiting { stage, detail }
        } else if uptime_ms < limits::DEPLOY_MIN_RUNNING_MS {
            WaitState::Waiting { stage: workload.status_text(), detail }
        } else {
            WaitState::Ready(if has_check { "ready and healthy" } else { "ready" })
        }
    }
}

/// Returns the reason if the workload's `dependency` will not be met without the user's help.
/// `deployed` is the deploy status of the workload depended on, if the same command deployed it.
pub(crate) fn blocked_by(
    workload: &Workload,
    dependency: &Dependency,
    deployed: Option<&WaitState>,
) -> Option<String> {
    let Dependency { name, condition, met, state, blocked_reason, unsatisfiable, .. } = dependency;
    let is_waiting = (workload.substate == Substate::WaitingToStart || dependency.awaited) && !met;
    match deployed {
        Some(WaitState::Waiting { .. }) if !unsatisfiable => None,
        _ if !blocked_reason.is_empty() => {
            Some(format!("blocked by dependency {name}: {blocked_reason}"))
        }
        _ if is_waiting && *state == State::AgentDisconnected.to_string() => {
            Some(format!("dependency {name} is on a node that is down"))
        }
        Some(WaitState::Failed(_) | WaitState::Queued(_))
            if is_waiting && condition != "failed" =>
        {
            Some(format!("dependency {name} did not become ready"))
        }
        _ => None,
    }
}

/// Returns the wait state of an instance whose node has not reported the deploy yet. The node's
/// status message predates the deploy, so only messages from the coordinator are shown.
fn describe_pending(instance: &Workload) -> WaitState {
    WaitState::waiting(match instance.reason {
        Reason::WaitingForDependents | Reason::WaitingForNode => instance.state_info.clone(),
        _ if instance.node.is_empty() => "not assigned to a node yet".to_owned(),
        _ => "not applied by the node yet".to_owned(),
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
        let known = Condition::NAMES.iter().find(|(text, _)| *text == condition.as_str());
        let goal = known.map_or("be ready", |(_, condition)| condition.verb_phrase());
        match state.as_str() {
            "" => format!("{name}, which does not exist"),
            state => format!("{name} to {goal} (currently {})", plain_state(state, None)),
        }
    };
    workload.dependencies.iter().filter(|dependency| dependency.awaited).map(describe).collect()
}

fn describe_failure(workload: &Workload) -> String {
    let messages = [workload.error_text(), workload.last_error_text(), &workload.state_info];
    let state = workload.status_text();
    if workload.reason == Reason::CatalogItemFailed {
        return format!("{state}: {}", workload.state_info);
    }
    match (messages.into_iter().find(|message| !message.is_empty()), workload.exit_code) {
        (Some(message), _) => format!("{state}: {message}"),
        (None, Some(code)) => format!("{state}: exit code {code}"),
        (None, None) => state,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::wire::Rollout;

    fn watch_for(change: Change) -> RolloutWatch {
        let (key, uid) = ("shop/web".to_owned(), "u".to_owned());
        let applied = AppliedWorkload { key, uid, generation: 2, change, ..Default::default() };
        RolloutWatch::new(&applied, WaitFor::Complete)
    }

    /// Simulates `deploy --wait` for generation 2 of a workload, with the given `(time, status)`
    /// poll results.
    fn poll(polls: &[(u64, &Workload)]) -> RolloutWatch {
        let mut watch = watch_for(Change::Replaced);
        for (now_ms, workload) in polls {
            assert!(!watch.is_finished(), "finished before {now_ms}: {watch:?}");
            watch.observe(Some(workload), *now_ms);
        }
        watch
    }

    fn workload(state: State, substate: Substate, observed_generation: u64) -> Workload {
        Workload {
            desired_state: DesiredState::Running,
            state,
            substate,
            rollout: Rollout { phase: RolloutPhase::Complete, generation: 2 },
            observed_generation,
            container_id: "c1".to_owned(),
            started_at: 1,
            ..Workload::default()
        }
    }

    fn running() -> Workload {
        workload(State::Running, Substate::Ok, 2)
    }

    fn with_check(health: Option<Health>) -> Workload {
        Workload { health, has_health_check: true, ..running() }
    }

    fn with_failed_update(update: FailedUpdate) -> Workload {
        let update = FailedUpdate { message: "no image".to_owned(), ..update };
        let rollout = Rollout { phase: RolloutPhase::RolledBack, generation: update.generation };
        Workload {
            failed_update: Some(update),
            rollout,
            ..workload(State::Running, Substate::Ok, 1)
        }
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
            (7_000, &workload(State::Pending, Substate::Starting, 2)),
            (8_000, &restarted),
            (12_999, &restarted),
            (13_000, &restarted),
        ]);
        assert_eq!(watch.state, WaitState::Ready("ready"));
    }

    #[test]
    fn waits_for_the_manifests_health_check() {
        let unhealthy =
            Workload { error_message: "boom".into(), ..with_check(Some(Health::Unhealthy)) };
        let mut watch = poll(&[
            (0, &with_check(Some(Health::Starting))),
            (5_000, &with_check(None)),
            (100_000, &unhealthy),
        ]);
        let mut expired = watch.clone();
        expired.time_out(Millis(60_000));
        assert_eq!(expired.state, timed_out("Running (unhealthy): boom"));
        watch.observe(Some(&with_check(Some(Health::Healthy))), 100_001);
        assert_eq!(watch.state, WaitState::Ready("ready and healthy"));
    }

    #[test]
    fn ignores_the_health_check_of_the_image() {
        let web = Workload { health: Some(Health::Unhealthy), ..running() };
        assert_eq!(poll(&[(0, &web), (5_000, &web)]).state, WaitState::Ready("ready"));
    }

    #[test]
    fn ignores_the_previous_generation() {
        let watch = poll(&[
            (0, &workload(State::Running, Substate::Ok, 1)),
            (10_000, &workload(State::Running, Substate::Ok, 1)),
            (20_000, &workload(State::Succeeded, Substate::Ok, 1)),
            (30_000, &workload(State::Succeeded, Substate::Ok, 2)),
        ]);
        assert_eq!(watch.state, WaitState::Ready("succeeded"));
    }

    #[test]
    fn stopped_is_ready_but_deleted_fails() {
        let state = |desired_state| poll(&[(0, &Workload { desired_state, ..running() })]).state;
        assert_eq!(state(DesiredState::Stopped), WaitState::Ready("stopped by request"));
        assert_eq!(state(DesiredState::Deleted), failed("the workload is being removed"));
    }

    #[test]
    fn pruned_workload_is_ready_when_gone() {
        let mut watch = watch_for(Change::Removed);
        watch.observe(Some(&workload(State::Stopping, Substate::RequestedAtRuntime, 1)), 0);
        assert!(!watch.is_finished());
        watch.observe(None, 1);
        assert_eq!(watch.state, WaitState::Ready("removed"));
    }

    #[test]
    fn permanent_failure_ends_the_wait_on_the_second_poll() {
        let exited =
            Workload { exit_code: Some(3), ..workload(State::Failed, Substate::ExecFailed, 2) };
        let rejected = Workload {
            runtime_state: RuntimeState::Failed,
            error_message: "no such command".to_owned(),
            ..workload(State::Pending, Substate::StartingFailed, 1)
        };
        for (web, reason) in
            [(exited, "Failed: exit code 3"), (rejected, "Pending: no such command")]
        {
            assert_eq!(poll(&[(0, &web), (1, &web)]).state, failed(reason));
        }
    }

    #[test]
    fn keeps_waiting_while_a_failed_start_is_retried() {
        let web = Workload {
            runtime_state: RuntimeState::Queued,
            ..workload(State::Pending, Substate::StartingFailed, 1)
        };
        let mut watch = poll(&[(0, &web), (1, &web), (2, &web)]);
        watch.time_out(Millis(60_000));
        assert_eq!(watch.state, timed_out("Pending"));
    }

    #[test]
    fn ignores_failed_updates_of_earlier_generations() {
        let watch =
            poll(&[(0, &with_failed_update(update(1))), (1, &with_failed_update(update(2)))]);
        assert_eq!(
            watch.state,
            failed("update to generation 2 failed and was rolled back: no image")
        );
    }

    #[test]
    fn first_poll_after_start_treats_a_failed_update_as_being_retried() {
        let mut watch = watch_for(Change::Started);
        watch.observe(Some(&with_failed_update(update(2))), 0);
        assert_eq!(watch.state, WaitState::waiting("retrying the failed update".to_owned()));
    }

    #[test]
    fn superseded_update_fails() {
        let watch = poll(&[(0, &Workload { generation: 3, ..running() })]);
        assert_eq!(watch.state, failed("generation 2 was superseded by generation 3"));
    }

    #[test]
    fn agent_without_rollout_phases_needs_only_the_minimum_uptime() {
        let workload = Workload { rollout: Rollout::default(), ..running() };
        let watch = poll(&[(0, &workload), (limits::DEPLOY_MIN_RUNNING_MS, &workload)]);
        assert_eq!(watch.state, WaitState::Ready("ready"));
    }

    #[test]
    fn failed_update_mentions_the_retry() {
        let watch =
            poll(&[(0, &with_failed_update(FailedUpdate { will_retry: true, ..update(2) }))]);
        let reason =
            "update to generation 2 failed and was rolled back: no image (will be retried)";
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
            condition: "running".into(),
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
            ..workload(State::Pending, Substate::WaitingToStart, 0)
        };
        assert_eq!(awaited_dependencies(&web), ["shop/db2 to run (currently Starting)"]);
    }

    #[test]
    fn engine_outage_is_one_stage_and_the_workload_is_not_ready() {
        let state_info = "container engine has been unreachable for 9s".to_owned();
        let web = Workload { engine_unreachable: true, state_info, ..running() };
        let stage = "Unknown: the container engine is unreachable".to_owned();
        assert_eq!(poll(&[(0, &web), (9_000, &web)]).state, WaitState::waiting(stage));
    }

    #[test]
    fn countdown_is_not_part_of_the_stage() {
        for (error, stage) in [("", "Pending"), ("boom", "boom")] {
            let web = Workload {
                state_info: "restart 1 in 9 s".to_owned(),
                error_message: error.to_owned(),
                next_attempt_at: 1,
                ..workload(State::Pending, Substate::Starting, 1)
            };
            let expected =
                WaitState::Waiting { stage: stage.into(), detail: web.state_info.clone() };
            assert_eq!(describe_wait(&web), expected);
        }
    }
}
