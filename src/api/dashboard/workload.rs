//! The page of one workload on this device.

use maud::{Markup, html};

use super::chart::{Resource, Series};
use super::frame::{Viewer, heading};
use super::sections::{self, ROLLBACK_WARNING};
use super::widgets::{Action, WORKLOADS, age, card, document, facts, message, status_badge};
use crate::api::backend::usage_history::UsageHistory;
use crate::api::http::query::encode;
use crate::api::wire::{DesiredState, HistoryEntry, State, Transition, Workload};

/// The data that the page of a workload shows.
#[derive(Default)]
pub struct WorkloadPage {
    pub workload: Workload,
    pub usage: UsageHistory,
    /// The workload's recent events, newest first.
    pub events: Vec<Transition>,
    /// The workload's generations, oldest first.
    pub history: Vec<HistoryEntry>,
    /// Whether the workload's source allows a rollback through the API.
    pub can_roll_back: bool,
}

pub fn render(page: &WorkloadPage, viewer: Viewer) -> Markup {
    let WorkloadPage { workload, usage, events, history, .. } = page;
    let key = workload.key();
    let api = format!("/v1/ms/{}", encode(&key));
    let rollback = |subject: &str, query: &str| {
        let (url, warning) = (format!("{api}/rollback{query}"), Some(ROLLBACK_WARNING));
        html! {
            @if viewer.is_admin() && page.can_roll_back && history.len() > 1 {
                (Action { name: "rollback", label: "Roll back", subject, url, warning })
            }
        }
    };
    let is_wanted = workload.desired_state == DesiredState::Running;
    let is_idle = matches!(workload.state, State::Stopped | State::Succeeded | State::Failed)
        || workload.cron.is_some() && workload.state != State::Running;
    let actions = html! {
        @if viewer.is_admin() && workload.desired_state != DesiredState::Deleted {
            @if !is_wanted || is_idle {
                (sections::start_button(&key, &api))
            }
            @if is_wanted { (sections::restart_and_stop_buttons(&key, &api, "The container")) }
            (rollback(&key, ""))
        }
    };
    html! {
        div data-key=(workload.uid) data-workload=(key) data-state=(workload.state) {
            (heading(&key, status_badge(&workload.summary()), message(&workload.image), actions))
        }
        (explanation(workload, viewer))
        section.card data-key="facts" aria-label="Details" { (details(workload, viewer)) }
        @if let Some(update) = &workload.failed_update {
            (card("Failed update", html! {
                p { "Generation " (update.generation) ": " (message(&update.message)) }
                @if !update.output.is_empty() { (document(&update.output.join("\n"))) }
            }))
        }
        div.columns {
            (Series::new(Resource::Cpu, workload, usage).chart())
            (Series::new(Resource::Memory, workload, usage).chart())
        }
        (sections::logs("Logs", &format!("{api}/logs"), workload, viewer))
        div.columns {
            (sections::events(events, |_| "", viewer))
            (sections::dependencies(WORKLOADS, &workload.dependencies))
        }
        (sections::history(history, viewer, |to| {
            rollback(&format!("{key} to generation {to}"), &format!("?to={to}"))
        }))
        (sections::manifest(workload))
    }
}

/// Renders why the workload is in its state, and what happens next.
fn explanation(workload: &Workload, viewer: Viewer) -> Markup {
    let (reason, next) = (workload.status_message(), workload.next_step(viewer.now_ms, ""));
    html! {
        @if !reason.is_empty() || !next.is_empty() {
            div.notice.(workload.summary().severity.as_str()) {
                @if !reason.is_empty() { p { strong { "Status" } " " (message(&reason)) } }
                @if let Some(pull) = workload.pull_progress {
                    p { strong { "Image" } " " (pull.describe()) }
                }
                @if !next.is_empty() { p { strong { "Next" } " " (message(&next)) } }
            }
        }
    }
}

fn details(workload: &Workload, viewer: Viewer) -> Markup {
    let ago = |at_ms| html! { @if at_ms != 0 { (age(at_ms, viewer.now_ms, " ago")) } };
    let last_error = html! {
        @if !workload.last_error.is_empty() {
            (message(workload.last_error_text())) " " span.muted { (ago(workload.last_error_at)) }
        }
    };
    let cron = workload.cron.as_ref();
    let last_run = html! {
        @if let Some(cron) = cron.filter(|cron| cron.last_run_succeeded.is_some()) {
            (cron.last_result()) " " span.muted { (ago(cron.last_run_at)) }
        }
    };
    facts(&[
        ("Schedule", message(&cron.map(|cron| cron.describe()).unwrap_or_default())),
        ("Last run", last_run),
        ("Started", ago(workload.started_at)),
        ("Restarts", html! { (workload.restart_count) }),
        ("Generation", html! { (workload.generation) }),
        ("Source", message(&workload.source)),
        ("Container", message(&workload.container_id.chars().take(12).collect::<String>())),
        ("IP address", message(&workload.ip_address)),
        ("Ports", message(&workload.ports.join(", "))),
        ("Last error", last_error),
        ("Labels", sections::labels(workload)),
    ])
}
