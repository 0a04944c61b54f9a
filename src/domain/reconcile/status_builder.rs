//! Builds a workload's published status. The desired state, restart policy and observed state
//! determine the `State(Substate)`, the runtime state and the reason. `docs/states.md`
//! lists the same rules as a table.

use std::sync::Arc;

use crate::domain::reconcile::blocker::{Query, find_blocker};
use crate::domain::record::{Desired, Exit, FailedUpdate, Retry, Run, WorkloadRecord};
use crate::domain::runtime::{ContainerState, EngineErrorKind, HealthResult, Observation};
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::{
    Blocker, ContainerStatus, CronStatus, FailureStatus, Pull, PullPace, PullPhase, PullProgress,
    PullStage, PullStatus, RolloutPhase, RolloutStatus, RuntimeState, State, StatusReason,
    StopCause, UpdateStep, WaitStatus, WorkloadStatus,
};
use crate::domain::time::{BootInstant, Now};
use crate::domain::timing::Context;
use crate::domain::workload::{InFlightKind, Slot, Workload};

/// The core of a workload's status: its state, runtime state and reason, plus the deadline that the
/// reason refers to, such as the next retry.
struct StatusSummary {
    state: State,
    runtime: RuntimeState,
    reason: StatusReason,
    deadline: Option<BootInstant>,
}

fn rollback_manifests(record: &WorkloadRecord) -> Vec<Arc<WorkloadManifest>> {
    record.revisions().filter_map(|container| container.manifest.clone()).collect()
}

fn kept_images(record: &WorkloadRecord) -> Vec<String> {
    let previous = record.previous.iter().map(|previous| &previous.container);
    let undo = record.undo_targets.iter().map(|undo| &undo.target.container);
    let revisions = record
        .current
        .iter()
        .chain(previous)
        .chain(undo)
        .filter(|container| container.id.is_none());
    revisions.filter_map(|revision| revision.known_image_id().map(str::to_owned)).collect()
}

/// Builds the published status of a workload. `pull` is the progress of the image pull that it is
/// waiting for, and its pace. The caller adds `instance`, which depends on other workloads.
pub fn build_status(
    workload: &Workload,
    context: Context,
    pull: Option<(PullProgress, Option<PullPace>)>,
) -> WorkloadStatus {
    let summary = match workload.record().desired {
        // If the container engine was replaced, a finished job keeps showing its final state
        // instead of waiting for the original engine to return.
        Desired::Running
            if workload.is_engine_lost() && workload.has_finished() && !workload.needs_update() =>
        {
            summarize_not_running(workload, context)
        }
        _ if workload.is_engine_lost() => summarize_engine_lost(workload),
        Desired::Deleted => with_snapshot_wait(summarize_deleted(workload), workload),
        Desired::Stopped => with_snapshot_wait(summarize_stopped(workload), workload),
        Desired::Running => summarize_desired_running(workload, context),
    };
    let summary = with_call_failure(summary, workload, context.now.instant);
    let record = workload.record();
    let mut status = WorkloadStatus {
        uid: record.uid.clone(),
        manifest: record.manifest.clone(),
        source: record.source,
        instance: None,
        is_one_off: record.one_off.is_some(),
        desired: record.desired,
        generation: record.generation,
        observed_generation: record.observed_generation,
        state: summary.state,
        reason: summary.reason,
        next_attempt: summary.deadline,
        state_since: state_since(workload, summary.state, context),
        runtime_state: summary.runtime,
        health: workload.health().map(|verdict| verdict.health),
        created_at_ms: record.created_at_ms,
        container: container_status(workload, context),
        pull: PullStatus {
            progress: pull.filter(|_| is_downloading(workload)).map(|pull| pull.0),
            pace: pull.and_then(|(_, pace)| pace).filter(|_| workload.is_pulling()),
            failed: workload.pull().failed && is_failing(workload),
            error_reason: workload.pull().error_reason.filter(|_| is_failing(workload)),
            poll_problem: workload.poll_problem().map(Box::new),
        },
        waits: WaitStatus {
            awaits_resume: workload.deferral() == Some(&Blocker::Quiesced),
            unmet_dependencies: workload.dependencies().unmet.clone(),
            blocking_dependents: workload.dependencies().blocking_dependents.clone(),
        },
        failures: FailureStatus {
            message: record.errors.current.clone(),
            last_error: record.errors.last.clone(),
            last_error_at_ms: record.errors.last_at_ms,
            restart_count: record.runs.restart_count,
            attempts: record.backoff.failures,
        },
        rollout: rollout_status(workload, context),
        cron: workload.cron_status(context).map(Box::new),
    };
    status.container.observed_at = observed_at(workload, &status, context.now);
    status
}

fn container_status(workload: &Workload, context: Context) -> ContainerStatus {
    let record = workload.record();
    let live = workload.details(Slot::Current).filter(|details| details.state.is_live());
    let (run, exit) = (record.current_run(), record.runs.last_exit.as_ref());
    let live_run = run.filter(|run| live.is_some() && run.since.boot == *context.boot);
    ContainerStatus {
        id: workload.container_id(Slot::Current).cloned(),
        name: workload.container(Slot::Current).map(|current| current.name.to_string()),
        generation: record.current.as_ref().map_or(0, |current| current.generation),
        lacks_manifest: record.current.is_some() && workload.manifest_of(Slot::Current).is_none(),
        limits: workload.limits(),
        gpus: workload.gpus_of(Slot::Current).into(),
        observed_at: None,
        is_unresponsive: workload.calls_time_out(),
        pid: live.map_or(0, |details| details.pid),
        has_started: workload.has_started_for_dependents(context),
        started_at_ms: run.map_or(0, |run| run.started_at_ns / 1_000_000),
        run_observed_at: live_run.and_then(first_observed_at),
        ip: live.and_then(|details| details.ip.clone()),
        ports: live.iter().flat_map(|details| &details.ports).map(ToString::to_string).collect(),
        image: record.current.as_ref().and_then(|current| current.image.clone()),
        image_id: run.map(|run| run.image_id.clone()).unwrap_or_default(),
        anonymous_volumes: record.anonymous_volumes.iter().cloned().collect(),
        exit_code: exit.and_then(Exit::code).filter(|_| live.is_none()),
        exit_error: exit.map_or("", Exit::error).to_owned(),
        last_exit: exit.cloned().map(Box::new),
        previous_run: workload.previous_run(context).map(Box::new),
        replaced_output: workload.replaced_output(),
    }
}

fn rollout_status(workload: &Workload, context: Context) -> RolloutStatus {
    let (record, failed) = (workload.record(), workload.failed_update());
    let previous = workload.details(Slot::Previous).filter(|details| details.state.is_live());
    RolloutStatus {
        phase: rollout_phase(workload),
        is_verifying: workload.is_verifying_rollout(),
        // A generation whose container fails to start is never observed.
        is_outdated: record.generation > record.observed_generation.max(1)
            && !workload.current_has_desired_spec(),
        running_since: running_since(workload, context),
        rollback_manifests: rollback_manifests(record),
        kept_images: kept_images(record),
        digest: record.revision.digest.clone(),
        pinned_image_id: record.revision.pinned_image_id().map(str::to_owned),
        snapshot: workload.needed_snapshot().cloned(),
        previous_process: previous.map(|details| (details.id.clone(), details.pid)),
        rejected_resize: workload.rollout().rejected_resize.clone(),
        failed_update: failed.map(|failed| (failed.generation, failed.reason.clone())),
        failure_cause: workload
            .release_failure()
            .filter(|_| failed.is_some())
            .cloned()
            .map(Box::new),
        failed_output: failed.map_or_else(Arc::default, |failed| failed.output.text()),
        output_pending: workload.pending_output_container().is_some(),
        will_retry: failed.is_some_and(|failed| failed.retry != Retry::Never),
    }
}

/// Returns since when the container has been running with the observed generation. A change that
/// keeps the container, such as a lower memory limit, can still make it crash, and resets the time.
fn running_since(workload: &Workload, context: Context) -> Option<BootInstant> {
    let started = workload.running_since(context)?;
    let changed = workload.status().and_then(|before| {
        match before.observed_generation == workload.record().observed_generation {
            true => before.rollout.running_since,
            false => Some(context.now.instant),
        }
    });
    changed.max(Some(started))
}

/// Returns when the workload entered `state`, which is now if its last published state was
/// different.
fn state_since(workload: &Workload, state: State, context: Context) -> BootInstant {
    let before = workload.status().filter(|before| before.state == state);
    before.map_or(context.now.instant, |before| before.state_since)
}

fn is_failing(workload: &Workload) -> bool {
    !workload.record().errors.current.is_empty() || workload.failed_update().is_some()
}

fn first_observed_at(run: &Run) -> Option<Now> {
    (run.since_ms > 0).then_some(Now { instant: run.since.instant, wall_ms: run.since_ms })
}

fn rollout_phase(workload: &Workload) -> RolloutPhase {
    let record = workload.record();
    if workload.update_in_backoff() {
        RolloutPhase::RolledBack
    } else if workload.kept_update().is_some() {
        RolloutPhase::Failed
    } else if record.observed_generation < record.generation {
        RolloutPhase::Progressing
    } else if workload.is_verifying_rollout() || workload.is_in_open_release() {
        RolloutPhase::Verifying
    } else {
        RolloutPhase::Complete
    }
}

/// Returns the time at which the engine last reported a change to the workload's container. An
/// inspect call that finds no change leaves this time as it is, to avoid publishing a needless
/// status update.
fn observed_at(workload: &Workload, status: &WorkloadStatus, now: Now) -> Option<BootInstant> {
    if status.reason == StatusReason::NotInspected || workload.is_engine_lost() {
        return None;
    }
    let facts = |of: &WorkloadStatus| {
        (of.container.pid, of.container.started_at_ms, of.health, of.container.exit_code)
    };
    let before = workload.status();
    let unchanged = before.filter(|before| {
        before.container.id == status.container.id && facts(before) == facts(status)
    });
    let is_observed = *workload.observation(Slot::Current) != Observation::Unknown;
    unchanged.and_then(|before| before.container.observed_at).or(is_observed.then_some(now.instant))
}

fn summary(state: State, runtime: RuntimeState, reason: StatusReason) -> StatusSummary {
    StatusSummary { state, runtime, reason, deadline: None }
}

impl StatusSummary {
    fn until(self, deadline: Option<BootInstant>) -> Self {
        Self { deadline, ..self }
    }
}

/// If an engine call for the workload keeps failing, shows that as the reason in its status
/// `summary`, because the workload then makes no progress, whatever its state.
fn with_call_failure(
    summary: StatusSummary,
    workload: &Workload,
    now: BootInstant,
) -> StatusSummary {
    let is_reported = matches!(summary.reason, StatusReason::RemovalFailed(_));
    let failure = workload.call_failure().filter(|_| !is_reported && !workload.is_engine_lost());
    let Some(failure) = failure else { return summary };
    if summary.state == State::PendingWaitingToStart && failure.retry_at.is_some_and(|at| at <= now)
    {
        // The retry is due, but a blocker holds it back.
        return summary;
    }
    if failure.error.kind == EngineErrorKind::Timeout && workload.awaits_host_path() {
        // An engine that is stuck on a host path answers no call about the container.
        return summary;
    }
    let reason = StatusReason::EngineCallFailing(failure.error.to_string());
    StatusSummary { reason, deadline: failure.retry_at.or(summary.deadline), ..summary }
}

/// Shows that the data of a stopped or removed workload is still being worked on.
fn with_snapshot_wait(summary: StatusSummary, workload: &Workload) -> StatusSummary {
    let Some(wait) = workload.snapshot_wait() else { return summary };
    StatusSummary { reason: StatusReason::Blocked(Blocker::Snapshot(wait)), ..summary }
}

fn not_inspected() -> StatusSummary {
    summary(State::PendingInitial, RuntimeState::Unknown, StatusReason::NotInspected)
}

fn summarize_engine_lost(workload: &Workload) -> StatusSummary {
    let volumes = workload.volumes().map(str::to_owned).collect();
    let reason = StatusReason::EngineLost { volumes };
    if workload.record().desired == Desired::Stopped {
        return summary(State::StoppedOk, RuntimeState::Stopped, reason);
    }
    summary(State::PendingWaitingToStart, RuntimeState::Unknown, reason)
        .until(workload.engine_lost_deadline())
}

fn summarize_stopping(workload: &Workload, cause: StopCause) -> StatusSummary {
    let stopping =
        |reason| summary(State::StoppingRequestedAtRuntime, RuntimeState::Stopping, reason);
    if let Some((Slot::Current, at)) = workload.delayed_stop_signal() {
        return stopping(StatusReason::PreStopHooks).until(Some(at));
    }
    if matches!(cause, StopCause::Unhealthy { .. })
        && let Some(error) = workload.post_start_error()
    {
        return stopping(StatusReason::PostStartFailed(error.clone()));
    }
    stopping(StatusReason::Stopping { cause, killed: workload.was_killed() })
        .until(workload.stop_state().deadline)
}

fn summarize_waiting_for_dependents(workload: &Workload) -> StatusSummary {
    let reason = StatusReason::WaitingForDependents {
        removal: workload.record().desired == Desired::Deleted,
        dependents: workload.dependencies().blocking_dependents.clone(),
    };
    summary(State::StoppingWaitingToStop, RuntimeState::Running, reason)
}

fn summarize_deleted(workload: &Workload) -> StatusSummary {
    if !workload.cleanup().removal_error.is_empty() {
        let reason = StatusReason::RemovalFailed(workload.cleanup().removal_error.clone());
        return summary(State::StoppingDeleteFailed, RuntimeState::Deleting, reason)
            .until(workload.cleanup().retired_deadline);
    }
    if !workload.dependencies().blocking_dependents.is_empty() {
        return summarize_waiting_for_dependents(workload);
    }
    let stopping = workload.may_be_running(Slot::Current) || workload.may_be_running(Slot::Next);
    if stopping && workload.stop_state().deadline.is_some() {
        return summarize_stopping(workload, StopCause::Removal);
    }
    summary(State::StoppingRequestedAtRuntime, RuntimeState::Deleting, StatusReason::Removing)
}

fn summarize_stopped(workload: &Workload) -> StatusSummary {
    if workload.needs_inspect(Slot::Current) && workload.details(Slot::Current).is_none() {
        not_inspected()
    } else if !workload.may_be_running(Slot::Current) {
        summary(State::StoppedOk, RuntimeState::Stopped, StatusReason::Stopped)
    } else if !workload.dependencies().blocking_dependents.is_empty() {
        summarize_waiting_for_dependents(workload)
    } else if workload.stop_state().deadline.is_some() {
        summarize_stopping(workload, StopCause::Request)
    } else {
        let reason = StatusReason::StopRequested;
        summary(State::StoppingRequestedAtRuntime, RuntimeState::Stopping, reason)
    }
}

fn summarize_desired_running(workload: &Workload, context: Context) -> StatusSummary {
    let state = match workload.observation(Slot::Current) {
        Observation::Present(details) => &details.state,
        Observation::Unknown if !workload.has_no_container() => return not_inspected(),
        Observation::Unknown | Observation::Absent => {
            return summarize_not_running(workload, context);
        }
    };
    let unmanaged = |runtime, reason| summary(State::FailedUnknown, runtime, reason);
    match state {
        ContainerState::Running => summarize_running(workload, context),
        ContainerState::Created
        | ContainerState::Removing
        | ContainerState::Exited
        | ContainerState::Dead
        | ContainerState::Damaged
        | ContainerState::ProcessLost => summarize_not_running(workload, context),
        ContainerState::Stopping => {
            summary(State::StoppingStopping, RuntimeState::Stopping, StatusReason::EngineStopping)
        }
        ContainerState::Restarting => {
            unmanaged(RuntimeState::Restarting, StatusReason::EngineRestarting)
        }
        ContainerState::Paused => unmanaged(RuntimeState::Unknown, StatusReason::Paused),
        ContainerState::Unknown(name) => {
            unmanaged(RuntimeState::Unknown, StatusReason::UnknownState(name.clone()))
        }
    }
}

fn summarize_running(workload: &Workload, context: Context) -> StatusSummary {
    let record = workload.record();
    let unhealthy = workload.health().and_then(HealthResult::error_message);
    if workload.is_being_stopped() {
        let cause = match workload.health_failure().filter(|_| workload.stop_is_for_health()) {
            Some(error) => StopCause::Unhealthy { error, rollback: workload.can_roll_back() },
            None if workload.must_stop_for_disconnect(context.now.instant) => StopCause::Disconnect,
            None if workload.must_stop_for_timeout() => StopCause::Timeout,
            None if workload.restart_state().shutting_down => StopCause::Shutdown,
            None => StopCause::RestartOrUpdate,
        };
        return summarize_stopping(workload, cause);
    }
    if workload.awaits_post_start() {
        let failed = workload.post_start_error().cloned().map(StatusReason::PostStartFailed);
        let reason = failed.unwrap_or(StatusReason::PostStartHooks);
        return summary(State::PendingStarting, RuntimeState::Starting, reason)
            .until(workload.hooks_time_out_at());
    }
    let running = |reason| summary(State::RunningOk, RuntimeState::Running, reason);
    if let Some(failed) = workload.failed_update().filter(|_| workload.update_in_backoff()) {
        let reason = StatusReason::RolledBack {
            generation: record.generation,
            error: failed.reason.clone(),
            next_attempt: (failed.retry != Retry::Never).then_some(failed.attempts + 1),
            unhealthy,
        };
        return running(reason).until(workload.update_retry_at());
    }
    let is_postponed = workload.update_catalog_wait().is_some()
        || workload.update_secret_wait().is_some()
        || workload.window_wait().is_some();
    if workload.needs_update() || is_postponed {
        return summary(State::RunningOk, RuntimeState::Updating, updating(workload, context));
    }
    if let Some(failed) = workload.kept_update() {
        return running(StatusReason::UpdateKept { error: failed.reason.clone() });
    }
    if let Some(deadline) = workload.awaits_health_until() {
        return running(StatusReason::AwaitingHealth { unhealthy }).until(Some(deadline));
    }
    if workload.is_verifying_rollout() || workload.is_in_open_release() {
        let generation = record.observed_generation;
        let spec = workload.current_spec();
        let (needs_health, period) = (spec.check().is_some(), workload.stable_period(context));
        // Clients that wait for the update need to know if it takes longer than usual.
        let ends_at = spec.update.verify_for.or(workload.soak()).and(workload.stable_at(context));
        return running(StatusReason::Verifying { generation, needs_health, period })
            .until(ends_at);
    }
    if let Some(stale) = workload.stale_mount().filter(|_| unhealthy.is_none()) {
        return running(StatusReason::StaleMount(stale.clone()));
    }
    running(StatusReason::Running { unhealthy, crash_looping: record.runs.crash_looping })
}

fn summarize_not_running(workload: &Workload, context: Context) -> StatusSummary {
    let idle = idle_runtime_state(workload);
    let pulling_or_idle = if is_downloading(workload) { RuntimeState::Pulling } else { idle };
    if let Some(blocker) = find_blocker(workload, Query::Status, context)
        // The old revision of a postponed update reports its own state.
        && !(matches!(blocker, Blocker::UpdateWindow(_)) && workload.is_window_closed() && workload.record().current.is_some())
        && let Some((state, runtime)) = blocked_state(&blocker, idle, pulling_or_idle)
    {
        return summary(state, runtime, StatusReason::Blocked(blocker));
    }
    let (runtime, reason) = match in_flight_kind(workload) {
        Some(InFlightKind::Create) => (RuntimeState::Creating, StatusReason::Creating),
        Some(InFlightKind::Start(_)) => (RuntimeState::Starting, StatusReason::Starting),
        _ if workload.is_pulling() => (pulling_or_idle, StatusReason::Pulling(pull(workload))),
        _ if workload.needs_update() => (RuntimeState::Updating, updating(workload, context)),
        _ => return summarize_idle(workload, context),
    };
    summary(State::PendingStarting, runtime, reason)
}

/// Returns the state and runtime state of a workload that is not running because of `blocker`, or
/// `None` if the blocker is only reported as the step of an update.
fn blocked_state(
    blocker: &Blocker,
    idle: RuntimeState,
    pulling_or_idle: RuntimeState,
) -> Option<(State, RuntimeState)> {
    let waiting = State::PendingWaitingToStart;
    Some(match blocker {
        // A pause has its own field in the status, which leaves the reason free for the last exit.
        Blocker::Quiesced | Blocker::Dependents(_) => return None,
        Blocker::StartSlot | Blocker::EngineRestart => (State::PendingStarting, idle),
        Blocker::Snapshot(_) => (waiting, RuntimeState::Updating),
        Blocker::Catalog(wait) if wait.is_permanent() => {
            (State::PendingStartingFailed, RuntimeState::Failed)
        }
        Blocker::Catalog(wait) if wait.is_failure() => (waiting, RuntimeState::Failed),
        Blocker::Cluster(_)
        | Blocker::Dependencies(_)
        | Blocker::Catalog(_)
        | Blocker::UpdateWindow(_) => (waiting, pulling_or_idle),
        _ => (waiting, idle),
    })
}

/// Returns the runtime state of a container that is not running and has no operation in progress.
fn idle_runtime_state(workload: &Workload) -> RuntimeState {
    match workload.details(Slot::Current).map(|details| &details.state) {
        Some(ContainerState::Created) => RuntimeState::Created,
        Some(ContainerState::Removing) => RuntimeState::Deleting,
        Some(_) => RuntimeState::Exiting,
        None => RuntimeState::Queued,
    }
}

fn summarize_idle(workload: &Workload, context: Context) -> StatusSummary {
    let record = workload.record();
    let idle = |state, reason| summary(state, idle_runtime_state(workload), reason);
    let error = || record.errors.current.clone();
    if workload.retries_exhausted() {
        let reason = StatusReason::Rejected {
            error: error(),
            rejections: record.backoff.rejections,
            is_scheduled: workload.cron().is_some(),
        };
        return summary(State::PendingStartingFailed, RuntimeState::Failed, reason);
    }
    let cron = workload.cron_status(context).filter(|cron| !cron.is_run_due);
    if let Some(cron) = cron.filter(|_| record.current.is_some()) {
        return summarize_between_runs(workload, cron, context);
    }
    // Failed start attempts are not shown in the status once the workload has finished, because
    // they will not be retried.
    let is_done = record.current.is_some() && workload.has_finished();
    if !is_done && (record.backoff.rejections > 0 || record.backoff.failures > 0) {
        let rejected = record.backoff.rejections > 0;
        let state = if rejected { State::PendingStartingFailed } else { State::PendingStarting };
        let next_attempt = record.backoff.failures + 1;
        return idle(state, StatusReason::StartBackOff { error: error(), next_attempt })
            .until(workload.backoff_deadline(context));
    }
    match record.runs.last_exit.as_ref().filter(|_| !workload.is_between_runs()) {
        Some(exit) => summarize_exited(workload, exit.clone(), context),
        None if record.runs.boot.is_none() => idle(State::PendingInitial, StatusReason::Accepted),
        None => idle(State::PendingStarting, StatusReason::AboutToStart { interrupted: false }),
    }
}

/// The state of a scheduled job is that of its last run, whichever container that had.
fn summarize_between_runs(
    workload: &Workload,
    cron: CronStatus,
    context: Context,
) -> StatusSummary {
    let (state, runtime) = match &cron.last_run {
        None => (State::PendingWaitingToStart, RuntimeState::Created),
        Some(exit) if exit.succeeded() => (State::SucceededOk, RuntimeState::Stopped),
        Some(_) => (State::FailedExecFailed, RuntimeState::Failed),
    };
    let reason = match workload.failed_update().filter(|_| workload.update_in_backoff()) {
        Some(failed) => job_update_failed(failed),
        None if workload.window_wait().is_some() => updating(workload, context),
        None => {
            let next = workload.cron().zip(cron.next_run_ms);
            let next_run = next.and_then(|(schedule, at_ms)| schedule.local_time(at_ms));
            StatusReason::Scheduled { last_run: cron.last_run, next_run }
        }
    };
    summary(state, runtime, reason).until(workload.update_retry_at())
}

fn job_update_failed(failed: &FailedUpdate) -> StatusReason {
    StatusReason::JobUpdateFailed {
        generation: failed.generation,
        error: failed.reason.clone(),
        next_attempt: (failed.retry != Retry::Never).then_some(failed.attempts + 1),
    }
}

fn summarize_exited(workload: &Workload, exit: Exit, context: Context) -> StatusSummary {
    let record = workload.record();
    if workload.has_finished() {
        if let Some(failed) = workload.failed_update()
            && workload.update_in_backoff()
            && exit.succeeded()
        {
            return summary(State::SucceededOk, RuntimeState::Stopped, job_update_failed(failed))
                .until(workload.update_retry_at());
        }
        let (state, runtime, reason) = match exit.code() {
            Some(0) if !exit.unhealthy && workload.window_wait().is_some() => {
                (State::SucceededOk, RuntimeState::Stopped, updating(workload, context))
            }
            Some(0) if !exit.unhealthy => {
                (State::SucceededOk, RuntimeState::Stopped, StatusReason::Completed)
            }
            Some(_) => (State::FailedExecFailed, RuntimeState::Failed, StatusReason::Failed(exit)),
            None => (State::FailedLost, RuntimeState::Failed, StatusReason::Failed(exit)),
        };
        return summary(state, runtime, reason);
    }
    let (restart, deadline) = (record.runs.restart_count + 1, workload.backoff_deadline(context));
    if record.runs.crash_looping && !exit.forces_restart() {
        let retries = !workload.gave_up_on_crash_loop(context);
        let reason = StatusReason::CrashLoop { exit, restart: retries.then_some(restart) };
        return summary(State::FailedExecFailed, RuntimeState::StuckInRestart, reason)
            .until(deadline.filter(|_| retries));
    }
    let reason = match exit.forces_restart() {
        true => StatusReason::AboutToStart { interrupted: true },
        false => StatusReason::Restarting { exit, restart },
    };
    summary(State::PendingStarting, idle_runtime_state(workload), reason).until(deadline)
}

fn in_flight_kind(workload: &Workload) -> Option<InFlightKind> {
    workload.in_flight_kind()
}

fn is_downloading(workload: &Workload) -> bool {
    workload.is_pulling() && workload.pull().phase != Some(PullPhase::Queued)
}

fn pull(workload: &Workload) -> Pull {
    let record = workload.record();
    let stage = match workload.pull().phase {
        None | Some(PullPhase::Queued) => PullStage::Queued,
        Some(PullPhase::Downloading) => PullStage::Downloading {
            attempt: record.backoff.failures + 1,
            last_failure: workload.pull().error_reason.filter(|_| record.backoff.failures > 0),
        },
        Some(PullPhase::Repairing) => PullStage::Repairing,
        Some(PullPhase::Unpacking) => PullStage::Unpacking,
        Some(PullPhase::Syncing) => PullStage::Syncing,
    };
    Pull { image: record.manifest.spec.image.clone(), stage }
}

fn updating(workload: &Workload, context: Context) -> StatusReason {
    let generation = workload.record().generation;
    if workload.is_pulling() {
        return StatusReason::Updating(generation, UpdateStep::Pulling(pull(workload)));
    }
    if let Some(blocker) = find_blocker(workload, Query::Status, context) {
        return StatusReason::Updating(generation, UpdateStep::Blocked(blocker));
    }
    let step = match in_flight_kind(workload) {
        Some(InFlightKind::Preflight(_)) => UpdateStep::Preflight,
        Some(InFlightKind::Create) => UpdateStep::Creating,
        Some(InFlightKind::Start(Slot::Next)) => UpdateStep::Starting,
        Some(InFlightKind::Signal(_)) => UpdateStep::StoppingOld,
        _ => UpdateStep::BetweenSteps,
    };
    StatusReason::Updating(generation, step)
}
