//! Converts the published status of a workload to its JSON form.

use serde_json::value::RawValue;

use crate::api::backend::Usage;
use crate::api::backend::role::Role;
use crate::api::convert::dependencies::DependencyIndex;
use crate::api::convert::message::visible_text;
use crate::api::convert::system::quiesce_message;
use crate::api::route::Filter;
use crate::api::wire;
use crate::domain::message::Message;
use crate::domain::runtime::health::Health;
use crate::domain::status::node::NodeStatus;
use crate::domain::status::workload::{PullProgress, WorkloadStatus};
use crate::domain::time::{Millis, Now};
use crate::limits;

/// Inputs shared by all workloads in one API response.
#[derive(Clone, Copy)]
pub struct ResponseContext<'a> {
    /// Name of the device.
    pub node: &'a str,
    /// Status of the agent and its container engine.
    pub status: &'a NodeStatus,
    /// The time at which the response is built.
    pub now: Now,
    /// The workloads that those in the response depend on.
    pub dependency_index: &'a DependencyIndex<'a>,
    /// Only administrators see manifests and workload output, which can contain secrets.
    pub role: Role,
}

/// Converts a workload's status to its JSON form.
pub fn workload(
    view: &WorkloadStatus,
    context: ResponseContext,
    usage: Option<Usage>,
) -> wire::Workload {
    let (state, substate) = view.state.parts();
    let key = &view.manifest.key;
    let wait_ms = wait_ms(view, context.now);
    // A workload with a scheduled retry also counts as paused, because the retry cannot run until
    // reconciliation resumes.
    let has_pending_work = view.awaits_resume || wait_ms.is_some();
    let blocked_message = quiesce_message(context.status, context.now).filter(|_| has_pending_work);
    // The last usage sample remains after the container's process exits, so ignore it unless the
    // workload is running.
    let usage = usage.filter(|_| view.pid != 0);
    // No countdown runs while the engine is unreachable or reconciliation is paused.
    let hindrance = engine_unreachable_message(context).or_else(|| blocked_message.clone());
    let countdown = wait_ms.filter(|_| hindrance.is_none()).map(Millis);
    let message = context.dependency_index.status_message(view, countdown, context.now);
    let message = Message::from(hindrance.unwrap_or_default()).and(message);
    wire::Workload {
        uid: view.uid.as_str().to_owned(),
        application: key.application.to_string(),
        name: key.name.to_string(),
        source: view.source.as_str().to_owned(),
        node: context.node.to_owned(),
        engine: context.status.engine.name.clone(),
        image: view.image.as_ref().unwrap_or(&view.manifest.spec.image).clone(),
        image_id: view.image_id.clone(),
        desired_state: view.desired.as_str().to_owned(),
        generation: view.generation,
        observed_generation: view.observed_generation,
        state: state.to_owned(),
        substate: substate.to_owned(),
        state_info: visible_text(&message, context.role),
        held: blocked_message.is_some(),
        runtime_state: view.runtime_state.as_str().to_owned(),
        health: health_name(view.health),
        pull_progress: view.pull.map(|pull| progress(pull, stalled_ms(view, context.now))),
        pull_error: view
            .pull_error_reason
            .map(|reason| reason.as_str().to_owned())
            .unwrap_or_default(),
        container_id: view.container.as_ref().map(ToString::to_string).unwrap_or_default(),
        pid: view.pid,
        ip_address: view.ip.clone().unwrap_or_default(),
        ports: view.ports.clone(),
        created_at: view.created_at_ms,
        started_at: started_at(view, context.now),
        cpu_usage: usage
            .and_then(|usage| usage.cpu_percent)
            .map(|percent| (percent * 100.0).round() / 100.0),
        memory_usage: usage.and_then(|usage| usage.memory_bytes),
        exit_code: view.exit_code,
        error_message: visible_text(&view.error_message, context.role),
        last_error: visible_text(&view.last_error, context.role),
        last_error_at: view.last_error_at_ms,
        restart_count: view.restart_count,
        failure_count: view.failure_count,
        next_attempt_at: wait_ms.map_or(0, |wait| context.now.wall_ms.saturating_add(wait)),
        failed_update: failed_update(view, context.role),
        dependencies: context.dependency_index.dependencies(view, context.now),
        labels: view.manifest.labels.clone(),
        manifest: (context.role == Role::Admin)
            .then(|| view.manifest.json.to_string())
            .and_then(|text| RawValue::from_string(text).ok()),
    }
}

fn failed_update(view: &WorkloadStatus, role: Role) -> Option<wire::FailedUpdate> {
    let (generation, cause) = view.failed_update.as_ref()?;
    let (generation, cause) = (*generation, visible_text(cause, role));
    let output =
        view.failed_output.lines().filter(|_| role == Role::Admin).map(str::to_owned).collect();
    let (retries, output_pending) = (view.update_will_retry, view.output_pending);
    Some(wire::FailedUpdate { generation, cause, retries, output, output_pending })
}

/// Returns the milliseconds since an image pull last made progress, or 0 if the pause is not
/// unusually long.
fn stalled_ms(view: &WorkloadStatus, now: Now) -> u64 {
    let stalled = view.pull_progress_at.map_or(0, |at| now.instant.0.saturating_sub(at.0));
    if stalled < limits::PULL_QUIET_MS { 0 } else { stalled }
}

/// Returns the container's start time, corrected for later changes to the wall clock. A device may
/// boot in 1970 and learn the time afterwards, and that jump must not count as uptime.
fn started_at(view: &WorkloadStatus, now: Now) -> u64 {
    let clock_jump_ms = view.run_observed_at.map_or(0, |seen| now.clock_jump_since(seen));
    if clock_jump_ms.unsigned_abs() < limits::CLOCK_JUMP_MS {
        return view.started_at_ms;
    }
    view.started_at_ms.saturating_add_signed(clock_jump_ms)
}

/// Returns the milliseconds until the workload's next retry, or `None` if none is scheduled or it
/// is already due.
fn wait_ms(view: &WorkloadStatus, now: Now) -> Option<u64> {
    view.next_attempt.map(|next| next.since(now.instant).0).filter(|wait| *wait > 0)
}

/// Says how long the engine has been unreachable, or returns `None` if it is reachable. Workloads
/// keep their last observed state in the meantime.
fn engine_unreachable_message(context: ResponseContext) -> Option<String> {
    let since = context.status.unreachable_since.filter(|_| !context.status.engine_up)?;
    let seconds = context.now.instant.since(since).0 / 1_000;
    Some(format!("container engine has been unreachable for {seconds}s"))
}

/// Returns true if the workload matches the list filter.
pub fn matches_filter(view: &WorkloadStatus, filter: &Filter) -> bool {
    let field_matches = |wanted: &Option<String>, value: &str| {
        wanted.as_ref().is_none_or(|wanted| value.eq_ignore_ascii_case(wanted))
    };
    field_matches(&filter.source, view.source.as_str())
        && field_matches(&filter.application, view.manifest.key.application.as_str())
        && field_matches(&filter.state, view.state.parts().0)
}

pub(super) fn progress(pull: PullProgress, quiet_ms: u64) -> wire::PullProgress {
    wire::PullProgress { done_bytes: pull.done_bytes, total_bytes: pull.total_bytes, quiet_ms }
}

pub(super) fn health_name(health: Option<Health>) -> String {
    health.map(Health::as_str).unwrap_or_default().to_owned()
}
