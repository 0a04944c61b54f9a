//! Builds a workload's published status. The desired state, restart policy and observed state
//! determine the `State(Substate)`, the runtime state and a one-line message. `docs/states.md`
//! lists the same rules as a table.

use std::sync::Arc;

use crate::domain::record::container::{Exit, Run};
use crate::domain::record::{Desired, Retry, WorkloadRecord};
use crate::domain::runtime::container::{ContainerState, Observation};
use crate::domain::runtime::health::HealthResult;
use crate::domain::spec::dependency;
use crate::domain::spec::workload::WorkloadManifest;
use crate::domain::status::state::{RuntimeState, State};
use crate::domain::status::workload::{PullProgress, WorkloadStatus};
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Context;
use crate::domain::workload::restart::{crash_loop, policy};
use crate::domain::workload::{BlockedOn, InFlightKind, PullPhase, Slot, Workload};
use crate::limits;

/// A workload's state, runtime state and status message, plus the deadline that the message refers
/// to.
struct StatusSummary {
    state: State,
    runtime: RuntimeState,
    message: String,
    deadline: Option<BootInstant>,
}

fn rollback_manifests(record: &WorkloadRecord) -> Vec<Arc<WorkloadManifest>> {
    let previous = record.previous.iter().map(|previous| &previous.container);
    let all = record.current.iter().chain(&record.next).chain(previous);
    all.filter_map(|container| container.manifest.clone()).collect()
}

fn kept_images(record: &WorkloadRecord) -> Vec<String> {
    let previous = record.previous.iter().map(|previous| &previous.container);
    let revisions =
        record.current.iter().chain(previous).filter(|container| container.id.is_none());
    revisions.filter_map(|revision| revision.known_image_id().map(str::to_owned)).collect()
}

/// Builds the published status of a workload. `pull` is the progress of the image pull that it is
/// waiting for, and when that pull last made progress.
pub fn build_status(
    workload: &Workload,
    context: Context,
    pull: Option<(PullProgress, Option<BootInstant>)>,
) -> WorkloadStatus {
    let summary = match workload.record().desired {
        // A finished job is not waiting for the lost engine, so it keeps its final state.
        Desired::Running
            if workload.is_engine_lost() && workload.has_finished() && !workload.needs_update() =>
        {
            summarize_not_running(workload, context)
        }
        _ if workload.is_engine_lost() => {
            let (state, runtime, message, at) = workload.engine_lost_status();
            StatusSummary { state, runtime, message, deadline: at }
        }
        Desired::Deleted => summarize_deleted(workload),
        Desired::Stopped => summarize_stopped(workload),
        Desired::Running => summarize_desired_running(workload, context),
    };
    let record = workload.record();
    let details = workload.observed.current.details();
    let live = details.filter(|r| r.state.is_live());
    let previous = workload.observed.previous.details().filter(|r| r.state.is_live());
    let run = record.current.as_ref().and_then(|c| c.run.as_ref());
    WorkloadStatus {
        uid: record.uid.clone(),
        manifest: record.manifest.clone(),
        rollback_manifests: rollback_manifests(record),
        kept_images: kept_images(record),
        source: record.source,
        is_one_off: record.one_off.is_some(),
        desired: record.desired,
        generation: record.generation,
        observed_generation: record.observed_generation,
        state: summary.state,
        message: summary.message,
        next_attempt: summary.deadline,
        awaits_resume: workload.awaits_resume,
        unmet_dependencies: workload.dependencies.unmet.clone(),
        blocking_dependents: workload.dependencies.blocking_dependents.clone(),
        state_since: state_since(workload, summary.state, context),
        runtime_state: summary.runtime,
        health: workload.health().map(|verdict| verdict.health),
        pull: pull
            .filter(|_| workload.pull.active && workload.pull.phase != PullPhase::Queued)
            .map(|pull| pull.0),
        pull_progress_at: pull.and_then(|(_, moved_at)| moved_at).filter(|_| workload.pull.active),
        pull_error_reason: workload.pull.error_reason.filter(|_| is_failing(workload)),
        container: record.current.as_ref().and_then(|c| c.id.clone()),
        limits: workload.limits(),
        container_name: workload.container(Slot::Current).map(|c| c.name.to_string()),
        pid: live.map_or(0, |r| r.pid),
        previous_process: previous.map(|r| (r.id.clone(), r.pid)),
        started_at_ms: run.map_or(0, |run| run.started_at_ns / 1_000_000),
        run_observed_at: run
            .filter(|run| live.is_some() && run.since.boot == *context.boot)
            .and_then(first_observed_at),
        ip: live.and_then(|r| r.ip.clone()),
        ports: live.map(|r| r.ports.clone()).unwrap_or_default(),
        image: record.current.as_ref().and_then(|c| c.image.clone()),
        image_id: run.map(|r| r.image_id.clone()).unwrap_or_default(),
        created_at_ms: record.created_at_ms,
        exit_code: record.runs.last_exit.as_ref().and_then(|e| e.code()).filter(|_| live.is_none()),
        exit_error: record
            .runs
            .last_exit
            .as_ref()
            .map(|e| e.error().to_owned())
            .unwrap_or_default(),
        error_message: record.errors.current.clone(),
        last_error: record.errors.last.clone(),
        last_error_at_ms: record.errors.last_at_ms,
        restart_count: record.runs.restart_count,
        failure_count: record.backoff.failures,
        is_verifying_rollout: record.previous.is_some(),
        failed_update: workload.failed_update().map(|f| (f.generation, f.reason.clone())),
        failed_output: workload.failed_update().map_or_else(Arc::default, |f| f.output.text()),
        output_pending: workload.pending_output_container().is_some(),
        update_will_retry: workload.failed_update().is_some_and(|f| f.retry != Retry::Never),
    }
}

/// Returns when the workload entered `state`, which is now if its last published state was
/// different.
fn state_since(workload: &Workload, state: State, context: Context) -> BootInstant {
    let before = workload.status.as_ref().filter(|before| before.state == state);
    before.map_or(context.now.instant, |before| before.state_since)
}

fn is_failing(workload: &Workload) -> bool {
    !workload.record().errors.current.is_empty() || workload.failed_update().is_some()
}

fn first_observed_at(run: &Run) -> Option<Now> {
    (run.since_ms > 0).then_some(Now { instant: run.since.instant, wall_ms: run.since_ms })
}

fn new_summary(state: State, runtime: RuntimeState, message: impl Into<String>) -> StatusSummary {
    StatusSummary { state, runtime, message: message.into(), deadline: None }
}

fn summarize_deleted(workload: &Workload) -> StatusSummary {
    if !workload.cleanup.removal_error.is_empty() {
        let message = format!("failed to remove the container: {}", workload.cleanup.removal_error);
        let at = workload.cleanup.retired_deadline;
        return StatusSummary {
            deadline: at,
            ..new_summary(State::StoppingDeleteFailed, RuntimeState::Deleting, message)
        };
    }
    if !workload.dependencies.blocking_dependents.is_empty() {
        let message =
            dependency::blocked_message("removed", &workload.dependencies.blocking_dependents);
        return new_summary(State::StoppingWaitingToStop, RuntimeState::Running, message);
    }
    let stopping = workload.may_be_running(Slot::Current) || workload.may_be_running(Slot::Next);
    if stopping && workload.stop.deadline.is_some() {
        let message = format!("removal: {}", workload.stop_message());
        let summary =
            new_summary(State::StoppingRequestedAtRuntime, RuntimeState::Stopping, message);
        return StatusSummary { deadline: workload.stop.deadline, ..summary };
    }
    new_summary(State::StoppingRequestedAtRuntime, RuntimeState::Deleting, "being removed")
}

fn summarize_stopped(workload: &Workload) -> StatusSummary {
    let known =
        !workload.needs_inspect(Slot::Current) || workload.observed.current.details().is_some();
    if workload.may_be_running(Slot::Current) && known {
        if !workload.dependencies.blocking_dependents.is_empty() {
            let message =
                dependency::blocked_message("stopped", &workload.dependencies.blocking_dependents);
            return new_summary(State::StoppingWaitingToStop, RuntimeState::Running, message);
        }
        let summary =
            new_summary(State::StoppingRequestedAtRuntime, RuntimeState::Stopping, "being stopped");
        return match workload.stop.deadline {
            Some(_) => StatusSummary {
                message: workload.stop_message().to_owned(),
                deadline: workload.stop.deadline,
                ..summary
            },
            None => summary,
        };
    }
    if known {
        return new_summary(State::StoppedOk, RuntimeState::Stopped, "");
    }
    new_summary(State::PendingInitial, RuntimeState::Unknown, "not inspected yet")
}

fn summarize_desired_running(workload: &Workload, context: Context) -> StatusSummary {
    match &workload.observed.current {
        Observation::Present(details) => {
            summarize_container_state(workload, &details.state, context)
        }
        Observation::Unknown if !workload.has_no_container() => {
            new_summary(State::PendingInitial, RuntimeState::Unknown, "not inspected yet")
        }
        Observation::Unknown | Observation::Absent => summarize_not_running(workload, context),
    }
}

fn summarize_container_state(
    workload: &Workload,
    state: &ContainerState,
    context: Context,
) -> StatusSummary {
    match state {
        ContainerState::Running => summarize_running(workload, context),
        ContainerState::Created
        | ContainerState::Removing
        | ContainerState::Exited
        | ContainerState::Dead
        | ContainerState::ProcessLost => summarize_not_running(workload, context),
        ContainerState::Stopping => new_summary(
            State::StoppingStopping,
            RuntimeState::Stopping,
            "the engine is stopping it",
        ),
        ContainerState::Restarting => {
            let message =
                "the engine is restarting the container on its own, which bargee did not request";
            new_summary(State::FailedUnknown, RuntimeState::Restarting, message)
        }
        ContainerState::Paused => {
            let message =
                "the container was paused outside bargee; unpause it or run `bargee restart`";
            new_summary(State::FailedUnknown, RuntimeState::Unknown, message)
        }
        ContainerState::Unknown(name) => {
            let message = format!("the engine reports a state that bargee does not manage: {name}");
            new_summary(State::FailedUnknown, RuntimeState::Unknown, message)
        }
    }
}

fn summarize_running(workload: &Workload, context: Context) -> StatusSummary {
    if workload.is_being_stopped() {
        let message = match unhealthy_message(workload).filter(|_| workload.stop_is_for_health()) {
            Some(health_error) => {
                let goal = if workload.can_roll_back() { "a rollback" } else { "a restart" };
                format!("{health_error}; stopping for {goal}: {}", workload.stop_message())
            }
            None if workload.must_stop_for_timeout() => {
                format!("timed out: {}", workload.stop_message())
            }
            None if workload.restart.shutting_down => {
                format!("the agent is shutting down: {}", workload.stop_message())
            }
            None => format!("stopping for a restart or update: {}", workload.stop_message()),
        };
        let state = State::StoppingRequestedAtRuntime;
        return StatusSummary {
            deadline: workload.stop.deadline,
            ..new_summary(state, RuntimeState::Stopping, message)
        };
    }
    let generation = workload.record().generation;
    if let Some(failed) = workload.failed_update().filter(|_| workload.update_in_backoff()) {
        let next = match failed.retry {
            Retry::Never => {
                "not retrying until the manifest changes or a rebuild is requested".to_owned()
            }
            Retry::At(_) | Retry::Now => format!("attempt {}", failed.attempts + 1),
        };
        let message = format!(
            "update to generation {generation} failed and the previous revision is running: {}; \
             {next}",
            failed.reason
        );
        let message: Vec<String> =
            unhealthy_message(workload).into_iter().chain([message]).collect();
        let summary = new_summary(State::RunningOk, RuntimeState::Running, message.join("; "));
        return StatusSummary { deadline: workload.update_retry_at(), ..summary };
    }
    if workload.needs_update() {
        let message = format!("{}: {}", replacement_reason(workload), update_progress(workload));
        return new_summary(State::RunningOk, RuntimeState::Updating, message);
    }
    if workload.is_verifying_rollout() {
        let message = format!(
            "verifying the rollout: {} must {} for {} before the previous container is removed",
            verification_subject(workload),
            if workload.record().manifest.spec.check().is_some() { "be healthy" } else { "run" },
            context.timing.stable
        );
        return new_summary(State::RunningOk, RuntimeState::Running, message);
    }
    let crash_loop = workload.record().runs.crash_looping.then(|| {
        format!(
            "{}; still counts as a crash loop until it has run for {} minutes",
            crash_loop::crash_loop_description(),
            limits::CRASH_LOOP_WINDOW_MS / 60_000
        )
    });
    let message: Vec<String> = unhealthy_message(workload).into_iter().chain(crash_loop).collect();
    new_summary(State::RunningOk, RuntimeState::Running, message.join("; "))
}

/// Returns the health check failure of the running container, if it is unhealthy.
fn unhealthy_message(workload: &Workload) -> Option<String> {
    workload.health().and_then(HealthResult::error_message)
}

fn summarize_not_running(workload: &Workload, context: Context) -> StatusSummary {
    // If the engine rejected the container, show that error instead of the wait for dependencies.
    if !workload.dependencies.unmet.is_empty() && workload.record().backoff.rejections == 0 {
        let pulls = workload.pull.active && workload.pull.phase != PullPhase::Queued;
        let runtime = if pulls { RuntimeState::Pulling } else { idle_runtime_state(workload) };
        let message = dependency::unmet_message(&workload.dependencies.unmet);
        return new_summary(State::PendingWaitingToStart, runtime, message);
    }
    if let Some(blocked_on) = &workload.blocked_on {
        let runtime = idle_runtime_state(workload);
        return match blocked_on {
            BlockedOn::HostPath(text) => {
                new_summary(State::PendingWaitingToStart, runtime, text.clone())
            }
            BlockedOn::OldWorkloadRemoval => {
                let message = "the previous workload with this name is still being removed";
                new_summary(State::PendingWaitingToStart, runtime, message)
            }
            BlockedOn::ForeignContainer(name) => {
                let message = format!(
                    "storeMissing: container {name} was created with a different store; restore \
                     that store, or adopt the container with `bargee adopt`"
                );
                new_summary(State::PendingWaitingToStart, runtime, message)
            }
        };
    }
    if let Some(kind) = workload.operation.in_flight.as_ref().map(|flight| flight.kind) {
        match kind {
            InFlightKind::Create => {
                return new_summary(
                    State::PendingStarting,
                    RuntimeState::Creating,
                    "being created",
                );
            }
            InFlightKind::Start(_) => {
                return new_summary(
                    State::PendingStarting,
                    RuntimeState::Starting,
                    "being started",
                );
            }
            _ => {}
        }
    }
    if workload.dependencies.awaits_start_slot {
        return new_summary(
            State::PendingStarting,
            idle_runtime_state(workload),
            start_queue_message(),
        );
    }
    if workload.pull.active {
        let is_queued = workload.pull.phase == PullPhase::Queued;
        let runtime = if is_queued { idle_runtime_state(workload) } else { RuntimeState::Pulling };
        return new_summary(State::PendingStarting, runtime, pull_message(workload));
    }
    if workload.needs_update() && workload.record().current.is_some() {
        let message = format!("{}: {}", replacement_reason(workload), update_progress(workload));
        return new_summary(State::PendingStarting, RuntimeState::Updating, message);
    }
    summarize_idle(workload, context)
}

/// Returns the runtime state of a container that is not running and has no operation in progress.
fn idle_runtime_state(workload: &Workload) -> RuntimeState {
    match workload.observed.current.details().map(|r| &r.state) {
        Some(ContainerState::Created) => RuntimeState::Created,
        Some(ContainerState::Removing) => RuntimeState::Deleting,
        Some(_) => RuntimeState::Exiting,
        None => RuntimeState::Queued,
    }
}

fn summarize_idle(workload: &Workload, context: Context) -> StatusSummary {
    let record = workload.record();
    if workload.retries_exhausted() {
        let message = format!(
            "rejected by the engine {} times; not retrying until the manifest changes or a \
             restart or rebuild is requested: {}",
            record.backoff.rejections, record.errors.current
        );
        return new_summary(State::PendingStartingFailed, RuntimeState::Failed, message);
    }
    let at = workload.backoff_deadline(context);
    // Failed attempts are not shown once the workload has finished, because they will not be
    // retried.
    let is_done = record.current.is_some() && workload.has_finished();
    if !is_done && (record.backoff.rejections > 0 || record.backoff.failures > 0) {
        let rejected = record.backoff.rejections > 0;
        let state = if rejected { State::PendingStartingFailed } else { State::PendingStarting };
        let message = format!("{}; attempt {}", record.errors.current, record.backoff.failures + 1);
        return StatusSummary {
            deadline: at,
            ..new_summary(state, idle_runtime_state(workload), message)
        };
    }
    let Some(exit) = &record.runs.last_exit else {
        return match record.runs.boot {
            None => new_summary(State::PendingInitial, idle_runtime_state(workload), "accepted"),
            Some(_) => {
                new_summary(State::PendingStarting, idle_runtime_state(workload), "about to start")
            }
        };
    };
    if policy::should_restart(record.manifest.spec.restart.policy, exit) {
        if record.runs.crash_looping && !exit.forces_restart() {
            return summarize_crash_loop(workload, exit, context);
        }
        return StatusSummary {
            deadline: at,
            ..new_summary(
                State::PendingStarting,
                idle_runtime_state(workload),
                restart_message(workload, exit),
            )
        };
    }
    match exit.code() {
        Some(0) if !exit.unhealthy => new_summary(State::SucceededOk, RuntimeState::Stopped, ""),
        Some(_) => {
            let text = policy::crash_message(exit).unwrap_or_default();
            new_summary(State::FailedExecFailed, RuntimeState::Failed, text)
        }
        None if exit.error().is_empty() => {
            new_summary(State::FailedLost, RuntimeState::Failed, "the container vanished")
        }
        None => new_summary(State::FailedLost, RuntimeState::Failed, exit.error().to_owned()),
    }
}

/// Summarizes a workload in a crash loop, which is either waiting for its next restart or will not
/// be restarted.
fn summarize_crash_loop(workload: &Workload, exit: &Exit, context: Context) -> StatusSummary {
    let description =
        format!("{}, and {}", describe_exit(exit), crash_loop::crash_loop_description());
    let (state, runtime) = (State::FailedExecFailed, RuntimeState::StuckInRestart);
    if workload.gave_up_on_crash_loop(context) {
        let until =
            "not restarting until the manifest changes or a start, restart or rebuild is requested";
        return new_summary(state, runtime, format!("{description}; {until}"));
    }
    let message = format!("{description}; restart {}", workload.record().runs.restart_count + 1);
    StatusSummary {
        deadline: workload.backoff_deadline(context),
        ..new_summary(state, runtime, message)
    }
}

fn restart_message(workload: &Workload, exit: &Exit) -> String {
    if exit.forces_restart() {
        return "interrupted; about to start again".to_owned();
    }
    format!("{}; restart {}", describe_exit(exit), workload.record().runs.restart_count + 1)
}

fn describe_exit(exit: &Exit) -> String {
    match exit.code() {
        _ if exit.unhealthy => "unhealthy".to_owned(),
        Some(code) => format!("exitCode={code}"),
        None if exit.error().is_empty() => "vanished".to_owned(),
        None => exit.error().to_owned(),
    }
}

/// Names the rollout that is being verified, for the status message.
fn verification_subject(workload: &Workload) -> String {
    match workload.is_verifying_rebuild() {
        true => "the rebuilt container".to_owned(),
        false => format!("generation {}", workload.record().observed_generation),
    }
}

/// Describes why a new container is being created: a rebuild or an update.
fn replacement_reason(workload: &Workload) -> String {
    let same =
        workload.record().current.as_ref().is_some_and(|c| c.spec_hash == workload.desired_hash);
    match same {
        true => "rebuild".to_owned(),
        false => format!("update to generation {}", workload.record().generation),
    }
}

fn pull_message(workload: &Workload) -> String {
    let image = &workload.record().manifest.spec.image;
    match workload.pull.phase {
        PullPhase::Queued => format!("waiting for other pulls to finish before pulling {image}"),
        PullPhase::Downloading if workload.record().backoff.failures > 0 => {
            let before = workload
                .pull
                .error_reason
                .map(|reason| format!(" (last failure: {})", reason.as_str()));
            let before = before.unwrap_or_default();
            format!("pulling {image}, attempt {}{before}", workload.record().backoff.failures + 1)
        }
        PullPhase::Downloading => format!("pulling {image}"),
        PullPhase::Syncing => format!("pulled {image}, syncing it to disk"),
    }
}

fn start_queue_message() -> String {
    format!("waiting for other containers to start ({} at a time)", limits::MAX_CONCURRENT_STARTS)
}

/// Describes the current step of an update, for the status message.
fn update_progress(workload: &Workload) -> String {
    match workload.operation.in_flight.as_ref().map(|flight| flight.kind) {
        _ if workload.pull.active => pull_message(workload),
        _ if !workload.dependencies.unmet.is_empty() => {
            dependency::unmet_message(&workload.dependencies.unmet)
        }
        _ if !workload.dependencies.blocking_dependents.is_empty() => {
            dependency::blocked_message("replaced", &workload.dependencies.blocking_dependents)
        }
        _ if workload.dependencies.awaits_start_slot => start_queue_message(),
        _ if workload.awaits_resume => "paused (reconciliation is quiesced)".to_owned(),
        Some(InFlightKind::Preflight(_)) => "checking preconditions".to_owned(),
        Some(InFlightKind::Create) => "creating the new container".to_owned(),
        Some(InFlightKind::Start(Slot::Next)) => "starting the new container".to_owned(),
        Some(InFlightKind::Signal(_)) => "stopping the old container".to_owned(),
        _ => "in progress".to_owned(),
    }
}
