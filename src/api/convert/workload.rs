//! Converts the published status of a workload to its JSON form.

use serde_json::value::RawValue;

use crate::api::backend::Usage;
use crate::api::backend::role::Role;
use crate::api::convert::dependencies::{DependencyIndex, to_wall_ms};
use crate::api::convert::message::{visible_labels, visible_text};
use crate::api::convert::state::{reason, state_parts};
use crate::api::route::Filter;
use crate::api::wire;
use crate::domain::deploy_result::{DeployResult, deploy_result};
use crate::domain::ids::Source;
use crate::domain::message::Message;
use crate::domain::spec::WorkloadManifest;
use crate::domain::status::node::CONNECTING_MESSAGE;
use crate::domain::status::{
    NodeStatus, PollProblem, PullPace, PullProgress, RolloutPhase, WorkloadStatus,
};
use crate::domain::time::{BootInstant, Millis, Now};
use crate::manifest;

/// Inputs shared by all workloads in one API response.
#[derive(Clone, Copy)]
pub struct ResponseContext<'a> {
    /// Name of the device.
    pub node: &'a str,
    /// Status of the agent and its container engine.
    pub status: &'a NodeStatus,
    /// The time at which the response is built.
    pub now: Now,
    /// When the engine last returned its container list.
    pub last_list: Option<BootInstant>,
    /// Lookup table of the dependencies of the workloads in the API response.
    pub dependency_index: &'a DependencyIndex<'a>,
    /// The API client's access level. Only administrators see manifests and workload output, which
    /// can contain secrets.
    pub role: Role,
}

/// Converts a workload's status to its JSON form.
pub fn workload(
    status: &WorkloadStatus,
    context: ResponseContext,
    usage: Option<Usage>,
) -> wire::Workload {
    let (state, substate) = state_parts(status.state);
    let key = &status.manifest.key;
    let wait_ms = wait_ms(status, context.now);
    // While reconciliation is paused, a scheduled retry cannot run either, so report a workload
    // that waits for a retry as delayed by the pause.
    let has_pending_work = status.waits.awaits_resume || wait_ms.is_some();
    let quiesce_note = quiesce_message(context.status, context.now).filter(|_| has_pending_work);
    // The last usage sample remains after the container's process exits, so ignore it unless the
    // workload is running.
    let usage = usage.filter(|_| status.container.pid != 0);
    // The workload's status message shows no countdown to the next retry while the engine is
    // unreachable or reconciliation is paused.
    let engine_note = engine_unreachable_message(context);
    let engine_unreachable = engine_note.is_some() && !context.status.is_connecting();
    let hindrance = engine_note.or_else(|| quiesce_note.clone());
    let countdown = wait_ms.filter(|_| hindrance.is_none()).map(Millis);
    let message = context.dependency_index.status_message(status, countdown, context.now);
    let message = Message::from(hindrance.unwrap_or_default()).and(message);
    let poll_problem = status.pull.poll_problem.as_deref();
    let message = message.and(poll_problem.map(ToString::to_string).unwrap_or_default());
    let awaited = context.dependency_index.awaited(status);
    let deployed = deploy_result(status, awaited, context.status, context.now.instant);
    wire::Workload {
        uid: status.uid.as_str().to_owned(),
        application: key.application.to_string(),
        name: key.name.to_string(),
        source: status.source.as_str().to_owned(),
        node: context.node.to_owned(),
        engine: context.status.engine.name.clone(),
        image: status.container.image.as_ref().unwrap_or(&status.manifest.spec.image).clone(),
        image_id: status.container.image_id.clone(),
        desired_state: status.desired.into(),
        generation: status.generation,
        observed_generation: status.observed_generation,
        state,
        substate,
        reason: reason(status),
        state_info: visible_text(&message, context.role),
        quiesced: quiesce_note.is_some(),
        engine_unreachable,
        runtime_state: status.runtime_state,
        observed_at: observed_at(status, context.last_list)
            .map_or(0, |at| to_wall_ms(at, context.now)),
        rollout: wire::Rollout {
            phase: status.rollout.phase.into(),
            generation: status.generation,
        },
        result: result(&deployed, status.generation, context.role),
        has_health_check: status.has_health_check(),
        one_off: status.is_one_off,
        health: status.health.map(Into::into),
        pull_progress: status
            .pull
            .progress
            .map(|pull| paced_progress(pull, status.pull.pace, context.now)),
        pull_error: status
            .pull
            .error_reason
            .map(|reason| reason.as_str().to_owned())
            .unwrap_or_default(),
        poll_problem: poll_problem.map(|problem| match problem {
            PollProblem::Failed(_) => wire::PollProblem::Failed,
            PollProblem::OlderImage(_) => wire::PollProblem::OlderImage,
        }),
        container_id: status.container.id.as_ref().map(ToString::to_string).unwrap_or_default(),
        pid: status.container.pid,
        ip_address: status.container.ip.clone().unwrap_or_default(),
        ports: status.container.ports.clone(),
        created_at: status.created_at_ms,
        started_at: status.container.corrected_start_ms(context.now),
        cpu_usage: usage
            .and_then(|usage| usage.cpu_percent)
            .map(|percent| (percent * 100.0).round() / 100.0),
        memory_usage: usage.and_then(|usage| usage.memory_bytes),
        cpu_limit: status.container.limits.cpus_milli.map(|milli| f64::from(milli) / 1_000.0),
        memory_limit: status.container.limits.memory_bytes,
        exit_code: status.container.exit_code,
        last_exit: last_exit(status, context.role),
        cron: cron(status),
        error_message: visible_text(&status.failures.message, context.role),
        last_error: visible_text(&status.failures.last_error, context.role),
        last_error_at: status.failures.last_error_at_ms,
        restart_count: status.failures.restart_count,
        failure_count: status.failures.attempts,
        next_attempt_at: wait_ms.map_or(0, |wait| context.now.wall_ms.saturating_add(wait)),
        failed_update: failed_update(status, context.role),
        rejected_resize: status.rollout.rejected_resize.clone().map(|resize| {
            wire::RejectedResize { generation: resize.generation, message: resize.message }
        }),
        dependencies: context.dependency_index.dependencies(status, context.now),
        labels: visible_labels(&status.manifest, context.role),
        cluster: None,
        manifest: visible_manifest(&status.manifest, status.source, context.role),
    }
}

/// Converts the result of deploying `generation` to its JSON form.
pub(super) fn result(result: &DeployResult, generation: u64, role: Role) -> wire::DeployResult {
    wire::DeployResult {
        generation,
        status: result.reason.status().into(),
        reason: result.reason.into(),
        message: visible_text(&result.message, role),
    }
}

/// Returns a workload's manifest for an API response, or `None` unless the client is an
/// administrator. Environment values are masked if the workload's `source` requires it.
pub fn visible_manifest(
    manifest: &WorkloadManifest,
    source: Source,
    role: Role,
) -> Option<Box<RawValue>> {
    let json = (role == Role::Admin).then(|| match source.masks_env() {
        true => manifest::masked_json(manifest),
        false => manifest.json.to_string(),
    });
    RawValue::from_string(json?).ok()
}

pub(super) fn last_exit(status: &WorkloadStatus, role: Role) -> Option<wire::LastExit> {
    let exit = status.container.last_exit.as_ref()?;
    let error = exit.failure_message().filter(|_| !exit.interrupted);
    Some(wire::LastExit {
        code: exit.code(),
        oom_killed: exit.oom_killed,
        interrupted: exit.interrupted,
        is_last_error: error.as_deref() == Some(status.failures.last_error.full()),
        message: visible_text(&exit.description().into(), role),
    })
}

pub(super) fn cron(status: &WorkloadStatus) -> Option<wire::Cron> {
    let (spec, runs) = status.manifest.spec.cron.as_deref().zip(status.cron.as_deref())?;
    let started_at_ns = runs.last_run.as_ref().and_then(|exit| exit.started_at_ns);
    Some(wire::Cron {
        schedule: spec.expression().to_owned(),
        time_zone: spec.time_zone().to_owned(),
        next_run_at: runs.next_run_ms.unwrap_or(0),
        last_run_at: started_at_ns.map_or(0, |ns| ns.get() / 1_000_000),
        last_run_succeeded: runs.last_run.as_ref().map(|exit| exit.succeeded()),
    })
}

/// Returns when the engine last confirmed the workload's state. Both a reported change of the
/// workload's container and a listing of all containers count as confirmation.
fn observed_at(status: &WorkloadStatus, last_list: Option<BootInstant>) -> Option<BootInstant> {
    Some(status.container.observed_at?).max(last_list.filter(|_| !status.container.is_unresponsive))
}

/// Describes the failed update for an API response, if the update to the workload's current
/// generation has failed.
pub fn failed_update(status: &WorkloadStatus, role: Role) -> Option<wire::FailedUpdate> {
    let (generation, error) = status.rollout.failed_update.as_ref()?;
    let output = status.rollout.failed_output.lines().filter(|_| role == Role::Admin);
    Some(wire::FailedUpdate {
        generation: *generation,
        message: visible_text(error, role),
        will_retry: status.rollout.will_retry,
        caused_by: status.rollout.failure_cause.as_ref().map(ToString::to_string),
        kept: status.rollout.phase == RolloutPhase::Failed,
        output: output.map(str::to_owned).collect(),
        output_pending: status.rollout.output_pending,
    })
}

/// Returns the milliseconds until the workload's next retry, or `None` if no retry is scheduled or
/// its time has already passed.
fn wait_ms(status: &WorkloadStatus, now: Now) -> Option<u64> {
    status.next_attempt.map(|next| next.since(now.instant).0).filter(|wait| *wait > 0)
}

/// Returns a message that says how much longer reconciliation is paused, or `None` if it is not
/// paused.
pub fn quiesce_message(status: &NodeStatus, now: Now) -> Option<String> {
    let remaining_s = status.quiesced.as_ref()?.until.since(now.instant).0.div_ceil(1_000);
    Some(format!("reconciliation is paused for another {remaining_s}s"))
}

/// Says how long the engine has been unreachable, or returns `None` if it is reachable. Workloads
/// keep their last observed state in the meantime.
fn engine_unreachable_message(context: ResponseContext) -> Option<String> {
    let since = context.status.unreachable_since.filter(|_| !context.status.engine_up)?;
    if context.status.is_connecting() {
        return Some(CONNECTING_MESSAGE.to_owned());
    }
    let seconds = context.now.instant.since(since).0 / 1_000;
    Some(format!("container engine has been unreachable for {seconds}s"))
}

/// Returns true if the workload matches the source, application and state filters of a list
/// request.
pub fn matches_filter(status: &WorkloadStatus, filter: &Filter) -> bool {
    let application = status.manifest.key.application.as_str();
    filter.matches(status.source.as_str(), application, status.state.parts().0)
}

/// Converts the progress of a pull on this device.
pub(super) fn paced_progress(
    pull: PullProgress,
    pace: Option<PullPace>,
    now: Now,
) -> wire::PullProgress {
    let Some(pace) = pace else { return progress(pull, 0, 0) };
    progress(pull, pace.bytes_per_second, pace.stalled_ms(now.instant))
}

/// Converts the progress of a pull, and estimates the time left. 0 means unknown or not stalled.
pub(super) fn progress(
    pull: PullProgress,
    bytes_per_second: u64,
    stalled_ms: u64,
) -> wire::PullProgress {
    let PullProgress { done_bytes, total_bytes } = pull;
    let bytes_per_second = if stalled_ms == 0 { bytes_per_second } else { 0 };
    let remaining_bytes = total_bytes.saturating_sub(done_bytes);
    let remaining_ms =
        remaining_bytes.saturating_mul(1_000).checked_div(bytes_per_second).unwrap_or(0);
    wire::PullProgress { done_bytes, total_bytes, bytes_per_second, remaining_ms, stalled_ms }
}
