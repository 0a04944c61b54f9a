//! Converts the published status of workloads, tasks and the node to the API's JSON types.

use serde_json::value::RawValue;

use super::dependencies::{self, DependencyIndex};
use crate::api::backend::{Backend, Usage};
use crate::api::handlers::{node, registries};
use crate::api::route::Filter;
use crate::api::wire;
use crate::domain::protocol::response::{Applied, AppliedRegistry};
use crate::domain::record::Desired;
use crate::domain::record::quiesce::Quiesce;
use crate::domain::runtime::capabilities::Capabilities;
use crate::domain::runtime::health;
use crate::domain::runtime::health::Health;
use crate::domain::status::node::{ManifestDirStatus, NodeStatus};
use crate::domain::status::state::State;
use crate::domain::status::task::{Task, TaskState};
use crate::domain::status::transition::Transition;
use crate::domain::status::workload::{PullProgress, WorkloadStatus};
use crate::domain::time::Now;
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
    /// Whether the client may see manifests and workload output, which can contain secrets.
    pub is_admin: bool,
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
    let info =
        redact(&context.dependency_index.status_message(view, context.now), context.is_admin);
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
        state_info: engine_unreachable_message(context, &info).unwrap_or_else(|| {
            match &blocked_message {
                Some(blocked_message) if info.is_empty() => blocked_message.clone(),
                Some(blocked_message) => format!("{blocked_message}; {info}"),
                None => state_info(&info, wait_ms),
            }
        }),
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
        error_message: redact(&view.error_message, context.is_admin),
        last_error: redact(&view.last_error, context.is_admin),
        last_error_at: view.last_error_at_ms,
        restart_count: view.restart_count,
        failure_count: view.failure_count,
        next_attempt_at: wait_ms.map_or(0, |wait| context.now.wall_ms.saturating_add(wait)),
        failed_update: failed_update(view, context.is_admin),
        dependencies: context.dependency_index.dependencies(view, context.now),
        labels: view.manifest.labels.clone(),
        manifest: context
            .is_admin
            .then(|| view.manifest.json.to_string())
            .and_then(|text| RawValue::from_string(text).ok()),
    }
}

/// Removes health check output from a status message unless the client is an admin, because that
/// output can contain secrets.
pub fn redact(message: &str, is_admin: bool) -> String {
    if is_admin { message } else { health::split_output(message).0 }.to_owned()
}

fn failed_update(view: &WorkloadStatus, with_output: bool) -> Option<wire::FailedUpdate> {
    let (generation, cause) = view.failed_update.as_ref()?;
    let (generation, cause) = (*generation, redact(cause, with_output));
    let output = view.failed_output.lines().filter(|_| with_output).map(str::to_owned).collect();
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

/// Prefixes a status message with how long the engine has been unreachable, or returns `None` if it
/// is reachable. Workloads keep their last observed state in the meantime.
fn engine_unreachable_message(context: ResponseContext, info: &str) -> Option<String> {
    let since = context.status.unreachable_since.filter(|_| !context.status.engine_up)?;
    let seconds = context.now.instant.since(since).0 / 1_000;
    let unreachable = format!("container engine has been unreachable for {seconds}s");
    Some(if info.is_empty() { unreachable } else { format!("{unreachable}; {info}") })
}

/// Returns a message that says how much longer reconciliation is paused, or `None` if it is not
/// paused.
pub fn quiesce_message(status: &NodeStatus, now: Now) -> Option<String> {
    let remaining_s = status.quiesced.as_ref()?.until.since(now.instant).0.div_ceil(1_000);
    Some(format!("reconciliation is paused for another {remaining_s}s"))
}

/// Appends the time until the next retry to a status message. The countdown is computed on each
/// read, so the status need not be republished every second.
fn state_info(info: &str, wait_ms: Option<u64>) -> String {
    match wait_ms {
        Some(wait) if info.is_empty() => format!("retrying in {}s", wait.div_ceil(1_000)),
        Some(wait) => format!("{info} in {}s", wait.div_ceil(1_000)),
        None => info.to_owned(),
    }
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

fn progress(pull: PullProgress, quiet_ms: u64) -> wire::PullProgress {
    wire::PullProgress { done_bytes: pull.done_bytes, total_bytes: pull.total_bytes, quiet_ms }
}

/// Returns true if the task still needs the reconciler in order to progress. An image pull that has
/// already started continues on its own.
pub fn awaits_reconciliation(task: &Task) -> bool {
    match task.state {
        TaskState::Pending => true,
        TaskState::Running => task.uid.is_some(),
        _ => false,
    }
}

/// Converts a task to its JSON form. `blocked_message` is set if reconciliation is paused;
/// otherwise `blocked_by` names the workloads that block a removal.
pub fn task(
    task: &Task,
    blocked_message: Option<String>,
    mut blocked_by: Vec<String>,
) -> wire::Task {
    let mut blocked_message = blocked_message.filter(|_| awaits_reconciliation(task));
    if blocked_message.is_some() {
        blocked_by.clear();
    } else if !blocked_by.is_empty() {
        blocked_message = Some(dependencies::blocked_by_message("removal", &blocked_by));
    }
    wire::Task {
        held: blocked_message.is_some(),
        held_by: blocked_by,
        id: task.id.0,
        verb: task.action.to_owned(),
        uid: task.uid.as_ref().map(|uid| uid.as_str().to_owned()).unwrap_or_default(),
        key: task.key.clone(),
        state: task.state.as_str().to_owned(),
        message: blocked_message.unwrap_or_else(|| task.message.clone()),
        pull_progress: task.progress.map(|pull| progress(pull, 0)),
        pull_error: task
            .pull_error_reason
            .map(|reason| reason.as_str().to_owned())
            .unwrap_or_default(),
    }
}

/// Converts a state transition to one line of the event stream.
pub fn transition(seq: u64, transition: &Transition, is_admin: bool) -> wire::Transition {
    wire::Transition {
        seq,
        at: transition.at_ms,
        boot_time: transition.at.0,
        boot_id: transition.boot.to_string(),
        cause: transition.reason.as_str().to_owned(),
        uid: transition.uid.as_str().to_owned(),
        key: transition.key.clone(),
        generation: transition.generation,
        from: transition.from.map(State::text).unwrap_or_default(),
        to: transition.to.text(),
        health: health_name(transition.health),
        info: redact(&transition.message, is_admin),
        container_id: transition.container.as_ref().map(ToString::to_string).unwrap_or_default(),
    }
}

fn health_name(health: Option<Health>) -> String {
    health.map(Health::as_str).unwrap_or_default().to_owned()
}

/// Builds the JSON status of the agent.
pub fn status(backend: &dyn Backend) -> wire::Status {
    let status = backend.status();
    let identity = backend.identity();
    let mut counts = std::collections::BTreeMap::new();
    let mut deploying = std::collections::BTreeMap::new();
    for view in backend.workloads() {
        *counts.entry(view.state.parts().0.to_owned()).or_insert(0) += 1;
        if is_deploying(&view) {
            *deploying.entry(view.manifest.key.application.to_string()).or_insert(0) += 1;
        }
    }
    let conditions = status.conditions.iter().map(|(kind, message)| wire::Condition {
        kind: (*kind).to_owned(),
        message: message.clone(),
    });
    wire::Status {
        node: identity.node.clone(),
        store_id: identity.store_id.clone(),
        version: identity.version.to_owned(),
        ready: not_ready_reason(&status).is_none(),
        revision: backend.revision(),
        engine: wire::Engine {
            name: status.engine.name.clone(),
            version: status.engine.version.clone(),
            api_version: status.engine.api_version.clone(),
            capabilities: capabilities(status.engine.capabilities),
            up: status.engine_up,
            error: status.engine_error.clone(),
        },
        stream: if status.stream_up { "up" } else { "down" }.to_owned(),
        counts,
        deploying,
        queue: wire::Queue { tasks: status.tasks, limit: crate::limits::TASK_QUEUE },
        journal: wire::JournalCounts { entries: status.journal.0, failing: status.journal.1 },
        quiesced: status.quiesced.as_ref().map(|quiesced| quiesce_period(quiesced, backend.now())),
        recovering: recovering(&status).map(|progress| progress.to_string()).unwrap_or_default(),
        registries: registries::to_wire(&status.registries, backend.now()),
        manifests: status.manifests.as_deref().map(manifests),
        conditions: conditions.collect(),
    }
}

fn capabilities(has: Capabilities) -> Vec<String> {
    let all = [
        ("containersOutlive", has.live_restore),
        ("runsOnce", has.recreate_on_restart),
        ("leavesChecks", has.agent_runs_probes),
    ];
    all.into_iter().filter(|(_, has)| *has).map(|(name, _)| name.to_owned()).collect()
}

/// Converts the start and end of a reconciliation pause from the boot clock to the wall clock,
/// which may have been changed since the pause began.
fn quiesce_period(quiesced: &Quiesce, now: Now) -> wire::Quiesced {
    let (since, until) = (now.instant.since(quiesced.since).0, quiesced.until.since(now.instant).0);
    wire::Quiesced {
        since: now.wall_ms.saturating_sub(since),
        until: now.wall_ms.saturating_add(until),
    }
}

fn manifests(scan: &ManifestDirStatus) -> wire::Manifests {
    wire::Manifests {
        directory: scan.path.to_string(),
        files: scan.files,
        settling: scan.changing,
        ignored: scan.ignored.clone(),
        ignored_count: scan.ignored_count,
    }
}

/// Returns the progress of the journal replay, or `None` once the replay has finished.
fn recovering(status: &NodeStatus) -> Option<wire::Recovering> {
    status.recovering.map(|(done, total)| wire::Recovering { done, total })
}

/// Returns the reason why the agent is not ready, or `None` if it is ready.
pub fn not_ready_reason(status: &NodeStatus) -> Option<String> {
    if let Some(progress) = recovering(status) {
        return Some(format!("recovering {progress}"));
    }
    if !status.engine_up {
        let reason = match status.engine_error.as_str() {
            "not connected yet" => "it was not reached yet",
            error => error,
        };
        return Some(format!("container engine is unreachable: {reason}"));
    }
    (!status.listed).then(|| "the engine's containers have not been listed yet".to_owned())
}

/// Returns true if a rollout of the workload is in progress and has not failed, or if it is an
/// unfinished one-off run. This is derived from the status instead of a counter, so a crash cannot
/// leave the count too high.
pub fn is_deploying(view: &WorkloadStatus) -> bool {
    if view.is_one_off {
        // Just after the agent starts, a finished run is still `Pending(Initial)` because it has
        // not been inspected yet.
        let had_ended = view.state == State::PendingInitial && view.exit_code.is_some();
        return view.desired == Desired::Running
            && !had_ended
            && !crate::api::handlers::output::has_ended(view);
    }
    let is_under_way = view.observed_generation < view.generation && view.failed_update.is_none();
    view.desired == Desired::Running && is_under_way && view.state != State::PendingStartingFailed
}

/// Converts the result of applying manifests, or of a dry run, to its JSON form.
pub fn applied(
    backend: &dyn Backend,
    workloads: &[Applied],
    registries: &[AppliedRegistry],
    revision: u64,
) -> wire::Applied {
    let items = workloads.iter().map(|one| wire::AppliedItem {
        key: one.key.to_string(),
        uid: one.uid.as_str().to_owned(),
        generation: one.generation,
        change: one.change.as_str().to_owned(),
    });
    let registries = registries.iter().map(|one| wire::AppliedRegistry {
        name: one.name.as_str().to_owned(),
        change: one.change.as_str().to_owned(),
    });
    let warnings = node::memory_overcommit_warning(backend, workloads).into_iter().collect();
    wire::Applied { revision, items: items.collect(), registries: registries.collect(), warnings }
}
