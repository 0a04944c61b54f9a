//! Implements `bargee status`, which shows the status of the agent and the container engine.

use crate::api::wire::{
    AgentHealth, ClusterMembership, ClusterRole, ControllerStatus, Engine, ManifestsDirectory,
    Problem, ProblemType, Status,
};
use crate::cli::context::{Context, FIELD_LABEL_WIDTH};
use crate::cli::error::Result;
use crate::cli::style::Color;
use crate::cli::text;
use crate::domain::status::ConditionType;
use crate::limits;
use crate::util::rfc3339::utc;

const WORKLOAD_PROBLEMS: [(ProblemType, &str); 3] = [
    (ProblemType::WorkloadFailing, "failing"),
    (ProblemType::WorkloadUnhealthy, "unhealthy"),
    (ProblemType::WorkloadRolledBack, "rolled back"),
];

/// Show the status of the agent and the container engine
#[derive(clap::Args)]
pub(crate) struct Args;

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let status = cx.status()?;
        // An older agent that is still running after a binary upgrade does not report its health.
        if !cx.format.is_structured() && status.health != AgentHealth::Unknown {
            let color = match status.health {
                AgentHealth::Ok => Color::Green,
                AgentHealth::Degraded => Color::Red,
                _ => Color::Yellow,
            };
            let health = cx.io.stdout_style().paint(color, &status.health.to_string());
            let summary = text::join_nonempty(&[&health, &summarize(&status.problems)], ": ");
            cx.io.print(&format!("{:<FIELD_LABEL_WIDTH$}{summary}\n", "health"))?;
        }
        cx.print_data_or_fields(&status, rows(&status))
    }
}

/// Names the kinds of `problems` in one line, such as `engine unreachable, 2 workloads failing`.
fn summarize(problems: &[Problem]) -> String {
    let of_node = problems.iter().filter(|problem| !is_of_workload(problem));
    let mut parts: Vec<_> = of_node
        .map(|problem| match problem.kind {
            ProblemType::EngineUnreachable => "engine unreachable",
            ProblemType::CoordinatorUnavailable => "coordinator unavailable",
            ProblemType::JournalFailing => "journal entries failing",
            ProblemType::AlertsFailing => "alert webhook failing",
            ProblemType::Condition => &problem.subject,
            _ => &problem.message,
        })
        .map(text::sanitize)
        .collect();
    for (kind, adjective) in WORKLOAD_PROBLEMS {
        let count = problems.iter().filter(|problem| problem.kind == kind).count();
        if count > 0 {
            parts.push(format!("{} {adjective}", text::count(count, "workload", "workloads")));
        }
    }
    parts.join(", ")
}

fn is_of_workload(problem: &Problem) -> bool {
    WORKLOAD_PROBLEMS.iter().any(|(kind, _)| *kind == problem.kind)
}

/// Returns the `bargee status` rows for failing workloads. Problems of the agent or the engine are
/// shown in other rows.
fn problem_rows(problems: &[Problem]) -> Vec<(&'static str, String)> {
    let mut of_workloads = problems.iter().filter(|problem| is_of_workload(problem));
    let listed = of_workloads.by_ref().take(limits::STATUS_WORKLOADS_LISTED);
    let mut rows: Vec<_> =
        listed.map(|one| ("problem", format!("{}: {}", one.subject, one.message))).collect();
    if let more @ 1.. = of_workloads.count() {
        rows.push(("problem", format!("and {more} more; run `bargee ps` to list them")));
    }
    rows
}

fn rows(status: &Status) -> Vec<(&'static str, String)> {
    let cluster = status.cluster.as_ref();
    let mut rows = vec![("node", status.node.clone()), ("version", status.version.clone())];
    if status.runs_workloads() {
        rows.extend(workload_rows(status));
    } else {
        rows.push(ready_row(status));
    }
    rows.extend(cluster.into_iter().flat_map(|cluster| cluster_rows(cluster, status)));
    rows.extend(status.controller.iter().flat_map(controller_rows));
    // The `rejected` rows already list what the `MicroservicesRejected` condition says.
    let is_listed = status.controller.as_ref().is_some_and(|one| !one.rejected.is_empty());
    let listed = is_listed.then(|| ConditionType::MicroservicesRejected.to_string());
    for condition in status.conditions.iter().filter(|one| Some(&one.kind) != listed.as_ref()) {
        rows.push(("condition", format!("{}: {}", condition.kind, condition.message)));
    }
    let of_alerts = status.problems.iter().filter(|one| one.kind == ProblemType::AlertsFailing);
    rows.extend(of_alerts.map(|problem| ("alerts", problem.message.clone())));
    rows.extend(problem_rows(&status.problems));
    rows
}

fn ready_row(status: &Status) -> (&'static str, String) {
    ("ready", if status.ready { "yes" } else { "no" }.to_owned())
}

/// Returns the `bargee status` rows for the cluster. They omit an error that a condition shows.
fn cluster_rows(cluster: &ClusterMembership, status: &Status) -> Vec<(&'static str, String)> {
    let roles = cluster.roles.iter().map(|role| match role {
        ClusterRole::Coordinator if cluster.leader => format!("{role} (leader)"),
        role => role.to_string(),
    });
    let connection = if cluster.connected { "connected" } else { "not connected" };
    let node =
        if cluster.node.is_empty() { String::new() } else { format!("node {}", cluster.node) };
    let summary = text::join_nonempty(&[&cluster.addresses.join(" "), &node, connection], ", ");
    let is_shown = status.conditions.iter().any(|condition| condition.message == cluster.error);
    let error = if is_shown { "" } else { &cluster.error };
    let mut rows = vec![
        ("roles", roles.collect::<Vec<_>>().join(", ")),
        ("cluster", text::join_nonempty(&[&summary, error], ": ")),
    ];
    if !cluster.store.is_empty() {
        rows.push(("cluster store", cluster.store.clone()));
    }
    rows
}

/// Returns the `bargee status` rows for the ioFog Controller. They omit the message of a connection
/// error, because the node's conditions already show it.
fn controller_rows(controller: &ControllerStatus) -> Vec<(&'static str, String)> {
    let ControllerStatus { url, agent_id, state, reason, rejected, .. } = controller;
    let agent = if agent_id.is_empty() { String::new() } else { format!("agent {agent_id}") };
    let state = reason.map_or(state.to_string(), |reason| format!("{state} ({reason})"));
    let mut rows = vec![("controller", text::join_nonempty(&[url, &agent, &state], ", "))];
    for microservice in rejected {
        rows.push(("rejected", format!("{}: {}", microservice.name, microservice.message)));
    }
    rows
}

/// Returns the `bargee status` rows for an agent that runs workloads (not only a coordinator).
fn workload_rows(status: &Status) -> Vec<(&'static str, String)> {
    let mut rows = vec![
        ("store ID", status.store_id.clone()),
        ready_row(status),
        ("engine", describe_engine(&status.engine)),
        ("event stream", status.event_stream.clone()),
        ("workloads", describe_workloads(status)),
        ("tasks", format!("{} queued (limit {})", status.queue.tasks, status.queue.limit)),
    ];
    if !status.deploying.is_empty() {
        let counts =
            status.deploying.iter().map(|(name, count)| format!("{count} in application {name}"));
        rows.push(("deploying", counts.collect::<Vec<_>>().join(", ")));
    }
    if status.journal.entries > 0 {
        let entries = text::count(status.journal.entries, "entry", "entries");
        rows.push(("journal", format!("{entries}, {} failing", status.journal.failing)));
    }
    if let Some(manifests) = &status.manifests {
        rows.push(("manifests", describe_manifests(manifests)));
    }
    if let Some(pause) = status.quiesced {
        rows.push(("quiesced", format!("since {}, until {}", utc(pause.since), utc(pause.until))));
    }
    if !status.recovering.is_empty() {
        rows.push(("recovering", status.recovering.clone()));
    }
    rows
}

fn describe_engine(engine: &Engine) -> String {
    if engine.connecting {
        return "connecting".to_owned();
    }
    if engine.name.is_empty() {
        return engine.error.clone();
    }
    let mut summary = format!("{} {} (API {})", engine.name, engine.version, engine.api_version);
    if !engine.up {
        summary += ", unreachable";
    }
    text::join_nonempty(&[&summary, &engine.error], ": ")
}

fn describe_workloads(status: &Status) -> String {
    if status.counts.is_empty() {
        return "none".to_owned();
    }
    let total: usize = status.counts.values().sum();
    let counts = status.counts.iter().map(|(state, count)| format!("{count} {state}"));
    format!("{total}: {}", counts.collect::<Vec<_>>().join(", "))
}

fn describe_manifests(manifests: &ManifestsDirectory) -> String {
    let ManifestsDirectory { directory, files, changing, ignored, ignored_count } = manifests;
    let mut summary = format!("{files} in {directory}");
    if *changing > 0 {
        summary += &format!(", {changing} being written");
    }
    if !ignored.is_empty() {
        summary += &format!("; ignored: {}", ignored.join(", "));
    }
    if *ignored_count > ignored.len() {
        summary += &format!(" and {} more", ignored_count - ignored.len());
    }
    summary
}
