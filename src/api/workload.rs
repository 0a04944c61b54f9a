//! A published view as the JSON of the API.

use serde_json::value::RawValue;

use super::backend::{Backend, Usage};
use super::dependencies::{self, Others};
use super::route::Filter;
use super::wire;
use super::{node, registry};
use crate::domain::effect::{Applied, AppliedRegistry};
use crate::domain::health_check::{self, Health};
use crate::domain::observed::Capabilities;
use crate::domain::quiesce::Quiesce;
use crate::domain::record::Desired;
use crate::domain::time::Now;
use crate::domain::view::{
    Manifests, PullProgress, State, Status, Task, TaskState, Transition, View,
};
use crate::limits;

/// What every workload of one answer has in common.
#[derive(Clone, Copy)]
pub struct Common<'a> {
    /// Name of the device.
    pub node: &'a str,
    /// How the agent and its engine are.
    pub status: &'a Status,
    /// When the answer is made.
    pub now: Now,
    /// The workloads that they depend on.
    pub others: &'a Others<'a>,
    /// The caller may see what workloads are given and what they write, where secrets may be.
    pub sees_all: bool,
}

/// `view` as it is answered.
pub fn workload(view: &View, common: Common, usage: Option<Usage>) -> wire::Workload {
    let (state, substate) = view.state.words();
    let key = &view.declared.key;
    let wait_ms = wait_ms(view, common.now);
    // What waits for its time does so in vain before that of all.
    let waits = view.awaits_resume || wait_ms.is_some();
    let held = held(common.status, common.now).filter(|_| waits);
    // The last sample outlives the process that it was taken of.
    let usage = usage.filter(|_| view.pid != 0);
    let info = told(&common.others.info(view, common.now), common.sees_all);
    wire::Workload {
        uid: view.uid.as_str().to_owned(),
        application: key.application.to_string(),
        name: key.name.to_string(),
        source: view.source.as_str().to_owned(),
        node: common.node.to_owned(),
        engine: common.status.engine.name.clone(),
        image: view.image.as_ref().unwrap_or(&view.declared.spec.image).clone(),
        image_id: view.image_id.clone(),
        desired_state: view.desired.as_str().to_owned(),
        generation: view.generation,
        observed_generation: view.observed_generation,
        state: state.to_owned(),
        substate: substate.to_owned(),
        state_info: away_info(common, &info).unwrap_or_else(|| match &held {
            Some(held) if info.is_empty() => held.clone(),
            Some(held) => format!("{held}; {info}"),
            None => state_info(&info, wait_ms),
        }),
        held: held.is_some(),
        runtime_state: view.runtime_state.as_str().to_owned(),
        health: health_word(view.health),
        pull_progress: view.pull.map(|pull| progress(pull, quiet_ms(view, common.now))),
        pull_error: view.pull_trouble.map(|why| why.as_str().to_owned()).unwrap_or_default(),
        container_id: view.container.as_ref().map(ToString::to_string).unwrap_or_default(),
        pid: view.pid,
        ip_address: view.ip.clone().unwrap_or_default(),
        ports: view.ports.clone(),
        created_at: view.created_at_ms,
        started_at: started_at(view, common.now),
        cpu_usage: usage
            .and_then(|usage| usage.cpu_percent)
            .map(|percent| (percent * 100.0).round() / 100.0),
        memory_usage: usage.and_then(|usage| usage.memory_bytes),
        exit_code: view.exit_code,
        error_message: told(&view.error_message, common.sees_all),
        last_error: told(&view.last_error, common.sees_all),
        last_error_at: view.last_error_at_ms,
        restart_count: view.restart_count,
        failure_count: view.failure_count,
        next_attempt_at: wait_ms.map_or(0, |wait| common.now.wall_ms.saturating_add(wait)),
        failed_update: failed_update(view, common.sees_all),
        dependencies: common.others.dependencies(view, common.now),
        labels: view.declared.labels.clone(),
        manifest: common
            .sees_all
            .then(|| view.declared.manifest.to_string())
            .and_then(|text| RawValue::from_string(text).ok()),
    }
}

/// `line` for a caller; one who does not see all is not told what a health check wrote.
pub fn told(line: &str, sees_all: bool) -> String {
    if sees_all { line } else { health_check::split_output(line).0 }.to_owned()
}

fn failed_update(view: &View, with_output: bool) -> Option<wire::FailedUpdate> {
    let (generation, cause) = view.failed_update.as_ref()?;
    let (generation, cause) = (*generation, told(cause, with_output));
    let output = view.failed_output.lines().filter(|_| with_output).map(str::to_owned).collect();
    let (retries, output_pending) = (view.update_retries, view.awaits_output);
    Some(wire::FailedUpdate { generation, cause, retries, output, output_pending })
}

/// For how long nothing came of a pull; 0: for no longer than usual.
fn quiet_ms(view: &View, now: Now) -> u64 {
    let quiet = view.pull_moved_at.map_or(0, |at| now.tick.0.saturating_sub(at.0));
    if quiet < limits::PULL_QUIET_MS { 0 } else { quiet }
}

/// When the run began, by the wall clock as it is now: a device may boot in 1970 and learn the time
/// later, and the time that passed since is none of that.
fn started_at(view: &View, now: Now) -> u64 {
    let set = view.run_seen.map_or(0, |seen| now.clock_set_since(seen));
    if set.unsigned_abs() < limits::CLOCK_SET_MS {
        return view.started_at_ms;
    }
    view.started_at_ms.saturating_add_signed(set)
}

/// Time until the next try; `None`: none is planned, or it is due.
fn wait_ms(view: &View, now: Now) -> Option<u64> {
    view.next_attempt.map(|next| next.since(now.tick).0).filter(|wait| *wait > 0)
}

/// While the engine is away the last seen state stays, and the line says since when. `None`: it is
/// not away.
fn away_info(common: Common, info: &str) -> Option<String> {
    let since = common.status.away_since.filter(|_| !common.status.engine_up)?;
    let seconds = common.now.tick.since(since).0 / 1_000;
    let away = format!("the engine has been away for {seconds} s");
    Some(if info.is_empty() { away } else { format!("{away}; {info}") })
}

/// Says that reconciling is held, and for how long; `None`: it is not.
pub fn held(status: &Status, now: Now) -> Option<String> {
    let left = status.quiesced.as_ref()?.until.since(now.tick).0.div_ceil(1_000);
    Some(format!("reconciling is held for another {left} s"))
}

/// The line of the view and the time until what it speaks of, which is told when it is read, so
/// that nothing need be published every second.
fn state_info(info: &str, wait_ms: Option<u64>) -> String {
    match wait_ms {
        Some(wait) if info.is_empty() => format!("next try in {} s", wait.div_ceil(1_000)),
        Some(wait) => format!("{info} in {} s", wait.div_ceil(1_000)),
        None => info.to_owned(),
    }
}

/// Whether `view` is wanted in a list.
pub fn passes(view: &View, filter: &Filter) -> bool {
    let is = |wanted: &Option<String>, value: &str| {
        wanted.as_ref().is_none_or(|wanted| value.eq_ignore_ascii_case(wanted))
    };
    is(&filter.source, view.source.as_str())
        && is(&filter.application, view.declared.key.application.as_str())
        && is(&filter.state, view.state.words().0)
}

fn progress(pull: PullProgress, quiet_ms: u64) -> wire::PullProgress {
    wire::PullProgress { done_bytes: pull.done_bytes, total_bytes: pull.total_bytes, quiet_ms }
}

/// Whether it waits for something to be done. A pull that was begun goes on.
pub fn is_open(task: &Task) -> bool {
    match task.state {
        TaskState::Pending => true,
        TaskState::Running => task.uid.is_some(),
        _ => false,
    }
}

/// A task as it is answered. `held` says that reconciling is held; where it is not, `held_by` names
/// the workloads that a removal waits for.
pub fn task(task: &Task, held: Option<String>, mut held_by: Vec<String>) -> wire::Task {
    let mut held = held.filter(|_| is_open(task));
    if held.is_some() {
        held_by.clear();
    } else if !held_by.is_empty() {
        held = Some(dependencies::waits_for("removal", &held_by));
    }
    wire::Task {
        held: held.is_some(),
        held_by,
        id: task.id.0,
        verb: task.verb.to_owned(),
        uid: task.uid.as_ref().map(|uid| uid.as_str().to_owned()).unwrap_or_default(),
        key: task.key.clone(),
        state: task.state.as_str().to_owned(),
        message: held.unwrap_or_else(|| task.message.clone()),
        pull_progress: task.progress.map(|pull| progress(pull, 0)),
        pull_error: task.trouble.map(|why| why.as_str().to_owned()).unwrap_or_default(),
    }
}

/// A transition as one line of the event stream.
pub fn transition(seq: u64, transition: &Transition, sees_all: bool) -> wire::Transition {
    wire::Transition {
        seq,
        at: transition.at_ms,
        boot_time: transition.at.0,
        boot_id: transition.boot.to_string(),
        cause: transition.cause.as_str().to_owned(),
        uid: transition.uid.as_str().to_owned(),
        key: transition.key.clone(),
        generation: transition.generation,
        from: transition.from.map(State::text).unwrap_or_default(),
        to: transition.to.text(),
        health: health_word(transition.health),
        info: told(&transition.info, sees_all),
        container_id: transition.container.as_ref().map(ToString::to_string).unwrap_or_default(),
    }
}

fn health_word(health: Option<Health>) -> String {
    health.map(Health::as_str).unwrap_or_default().to_owned()
}

/// The agent as it is answered.
pub fn status(backend: &dyn Backend) -> wire::Status {
    let status = backend.status();
    let identity = backend.identity();
    let mut counts = std::collections::BTreeMap::new();
    let mut deploying = std::collections::BTreeMap::new();
    for view in backend.workloads() {
        *counts.entry(view.state.words().0.to_owned()).or_insert(0) += 1;
        if is_deploying(&view) {
            *deploying.entry(view.declared.key.application.to_string()).or_insert(0) += 1;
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
        ready: not_ready(&status).is_none(),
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
        quiesced: status.quiesced.as_ref().map(|quiesced| quiesced_at(quiesced, backend.now())),
        recovering: recovering(&status).map(|progress| progress.to_string()).unwrap_or_default(),
        registries: registry::all(&status.registries, backend.now()),
        manifests: status.manifests.as_deref().map(manifests),
        conditions: conditions.collect(),
    }
}

fn capabilities(has: Capabilities) -> Vec<String> {
    let all = [
        ("containersOutlive", has.containers_outlive),
        ("runsOnce", has.runs_once),
        ("leavesChecks", has.leaves_checks),
    ];
    all.into_iter().filter(|(_, has)| *has).map(|(word, _)| word.to_owned()).collect()
}

/// Ticks as wall time, which may have been set since it began.
fn quiesced_at(quiesced: &Quiesce, now: Now) -> wire::Quiesced {
    let (since, until) = (now.tick.since(quiesced.since).0, quiesced.until.since(now.tick).0);
    wire::Quiesced {
        since: now.wall_ms.saturating_sub(since),
        until: now.wall_ms.saturating_add(until),
    }
}

fn manifests(seen: &Manifests) -> wire::Manifests {
    wire::Manifests {
        directory: seen.path.to_string(),
        files: seen.files,
        settling: seen.settling,
        ignored: seen.ignored.clone(),
        ignored_count: seen.ignored_count,
    }
}

/// How far the replay of the journal is, while changes wait for it.
fn recovering(status: &Status) -> Option<wire::Recovering> {
    status.recovering.map(|(done, total)| wire::Recovering { done, total })
}

/// Why the agent cannot do its work yet, or not now; `None`: it does it.
pub fn not_ready(status: &Status) -> Option<String> {
    if let Some(progress) = recovering(status) {
        return Some(format!("recovering {progress}"));
    }
    if !status.engine_up {
        let why = match status.engine_error.as_str() {
            "" => "it was not reached yet",
            error => error,
        };
        return Some(format!("the engine is away: {why}"));
    }
    (!status.listed).then(|| "the engine's containers were not listed yet".to_owned())
}

/// What is declared of it is not there yet, and did not fail; or it is run, and has not ended. It
/// is seen and not counted, so that no crash can leave too much.
pub fn is_deploying(view: &View) -> bool {
    if view.is_errand {
        // An agent that has just started has not looked at it yet.
        let had_ended = view.state == State::PendingInitial && view.exit_code.is_some();
        return view.desired == Desired::Running && !had_ended && !super::output::has_ended(view);
    }
    let is_under_way = view.observed_generation < view.generation && view.failed_update.is_none();
    view.desired == Desired::Running && is_under_way && view.state != State::PendingStartingFailed
}

/// What a declaration did, or would do.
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
    let warnings = node::warning(backend, workloads).into_iter().collect();
    wire::Applied { revision, items: items.collect(), registries: registries.collect(), warnings }
}
