//! The page with the device's health and its workloads.

use maud::{Markup, html};

use super::chart::{Resource, Series};
use super::frame::{Viewer, heading};
use super::listing::{ListLayout, Listing, WORKLOAD_GROUPS};
use super::widgets::{WORKLOADS, age, badge, message, notice, status_badge, workload_link};
use crate::api::backend::usage_history::UsageHistory;
use crate::api::wire::{AgentHealth, ProblemType, Severity, Status, Workload};
use crate::util::rfc3339;

const LAYOUT: ListLayout = ListLayout {
    url: WORKLOADS,
    noun: "workloads",
    groups: WORKLOAD_GROUPS,
    columns: &["Name", "Status", "Restarts", "Age", "CPU", "Memory"],
    advice: "Deploy a manifest or a Compose file with `bargee deploy -f FILE`.",
};

pub fn render(status: &Status, list: &Listing<(Workload, UsageHistory)>, viewer: Viewer) -> Markup {
    let health = match status.health {
        AgentHealth::Ok => badge(Severity::Ok, "Device healthy"),
        AgentHealth::Starting => badge(Severity::Progressing, "Agent starting"),
        AgentHealth::Degraded | AgentHealth::Unknown => badge(Severity::Failing, "Device degraded"),
    };
    let details = html! {
        (status.node) " · bargee " (status.version)
        @if !status.engine.name.is_empty() { " · " (status.engine.name) " " (status.engine.version) }
    };
    html! {
        (heading("Workloads", health, details, html! {}))
        (notices(status))
        (list.render(&LAYOUT, html! {}, |(workload, history)| row(workload, history, viewer)))
    }
}

/// Renders the problems and conditions of the device. Those of workloads are in the table.
fn notices(status: &Status) -> Markup {
    let problems = status.problems.iter().filter_map(|problem| {
        let title = match problem.kind {
            ProblemType::EngineUnreachable => "Container engine unreachable",
            ProblemType::CoordinatorUnavailable => "Coordinator unavailable",
            ProblemType::JournalFailing => "Journal",
            ProblemType::AlertsFailing => "Alerts",
            ProblemType::Condition | ProblemType::Unknown => &problem.subject,
            ProblemType::WorkloadFailing
            | ProblemType::WorkloadUnhealthy
            | ProblemType::WorkloadRolledBack => return None,
        };
        Some(notice(Severity::Failing, title, &problem.message))
    });
    let is_problem = |kind: &str| status.problems.iter().any(|problem| problem.subject == kind);
    html! {
        @for problem in problems { (problem) }
        @for condition in status.conditions.iter().filter(|one| !is_problem(&one.kind)) {
            (notice(Severity::Progressing, &condition.kind, &condition.message))
        }
        @if let Some(pause) = status.quiesced {
            // The end is derived from two clocks, so its seconds can differ between polls.
            @let until = rfc3339::utc(pause.until - pause.until % 60_000);
            @let text = format!("until about {until}, or until you run `bargee resume`");
            (notice(Severity::Progressing, "Reconciliation is paused", &text))
        }
    }
}

fn row(workload: &Workload, history: &UsageHistory, viewer: Viewer) -> Markup {
    let key = workload.key();
    html! {
        tr data-key=(workload.uid) data-workload=(key) data-state=(workload.state) {
            th scope="row" { (workload_link(WORKLOADS, &key)) small { (message(&workload.image)) } }
            (status_cell(workload))
            td data-label="Restarts" { (workload.restart_count) }
            td data-label="Age" { (age(workload.created_at, viewer.now_ms, "")) }
            (Series::new(Resource::Cpu, workload, history).cell())
            (Series::new(Resource::Memory, workload, history).cell())
        }
    }
}

/// Renders a table cell with a workload's status and the reason for it.
pub(super) fn status_cell(workload: &Workload) -> Markup {
    html! {
        td.wide {
            (status_badge(&workload.summary()))
            small { (message(&workload.status_message())) }
            @if let Some(pull) = workload.pull_progress { small { (pull.describe()) } }
        }
    }
}
