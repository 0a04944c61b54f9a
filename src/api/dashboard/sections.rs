//! The sections that the pages of local and of cluster workloads share.

use maud::{Markup, html};

use super::frame::Viewer;
use super::widgets::{Action, age, badge, card, document, message, note, table, workload_link};
use crate::api::wire::{Dependency, HistoryEntry, Severity, Transition, Workload};
use crate::limits::DASHBOARD_LISTED;
use crate::util::text::join_limited;
use crate::yaml;

pub const ROLLBACK_WARNING: &str =
    "The earlier manifest is rolled out as a new generation. Volumes are not restored.";

/// Renders the button that starts the workload `key`, whose API path is `api`.
pub fn start_button(key: &str, api: &str) -> Markup {
    let url = format!("{api}/start");
    html! { (Action { name: "start", label: "Start", subject: key, url, warning: None }) }
}

/// Renders the buttons that restart and stop the workload `key`, whose API path is `api`.
pub fn restart_and_stop_buttons(key: &str, api: &str, containers: &str) -> Markup {
    html! {
        @for (name, label, effect) in [
            ("restart", "Restart", "and starts again"),
            ("stop", "Stop", "and stays stopped until you start the workload"),
        ] {
            @let warning = format!("{containers} stops, {effect}.");
            (Action { name, label, subject: key, url: format!("{api}/{name}"), warning: Some(&warning) })
        }
    }
}

/// Renders the view that the script fills from the log stream at `url`. After the stream has ended,
/// the script opens it again when `workload` starts or changes its state.
pub fn logs(title: &str, url: &str, workload: &Workload, viewer: Viewer) -> Markup {
    if !viewer.is_admin() {
        return card(
            title,
            note("Logs can contain secrets, so a read-only session cannot see them."),
        );
    }
    let run = format!("{} {} {}", workload.state, workload.pid, workload.restart_count);
    html! {
        section.card data-key="logs" {
            div.card-heading { h2 { (title) } span #log-status .muted data-keep {} }
            div #logs .logs data-keep data-url=(url) data-run=(run) tabindex="0" role="log"
                aria-live="off" aria-label=(title) {}
        }
    }
}

/// Renders the dependencies of a workload, with links into the list at `list_url`.
pub fn dependencies(list_url: &str, dependencies: &[Dependency]) -> Markup {
    let rows = html! {
        @for dependency in dependencies {
            tr {
                th scope="row" { (workload_link(list_url, &dependency.name)) }
                td data-label="Condition" { (dependency.condition) }
                td data-label="Status" {
                    @match (dependency.met, dependency.blocked_reason.is_empty()) {
                        (true, _) => (badge(Severity::Ok, "Met")),
                        (false, true) => (badge(Severity::Progressing, "Not met")),
                        (false, false) => (badge(Severity::Failing, "Blocked")),
                    }
                    small { (message(&dependency.blocked_reason)) }
                }
            }
        }
    };
    html! {
        @if !dependencies.is_empty() {
            (card("Dependencies", table(&["Workload", "Condition", "Status"], rows)))
        }
    }
}

/// Renders `events`, which are ordered newest first. `subject` says what an event is about.
pub fn events(events: &[Transition], subject: fn(&Transition) -> &str, viewer: Viewer) -> Markup {
    let list = html! {
        @if events.is_empty() { (note("No recent events.")) }
        ol.events {
            @for event in events {
                li data-key=(event.seq) {
                    (age(event.at, viewer.now_ms, " ago"))
                    div {
                        strong { (message(&event.status_text())) }
                        " " span.muted { (subject(event)) " " (message(&event.message)) }
                    }
                }
            }
        }
    };
    card("Recent events", list)
}

/// Renders a workload's generations, newest first. `button` renders the action for an earlier one.
pub fn history(history: &[HistoryEntry], viewer: Viewer, button: impl Fn(u64) -> Markup) -> Markup {
    let rows = html! {
        @for entry in history.iter().rev() {
            @let paths = entry.fields.iter().map(|field| field.path.trim_start_matches("spec."));
            tr data-key=(entry.generation) {
                th scope="row" {
                    "Generation " (entry.generation) " "
                    @if entry.failed { (badge(Severity::Failing, "Failed")) }
                    @else if entry.current { span.tag { "Current" } }
                    @else if entry.running { span.tag { "Running" } }
                }
                td data-label="Applied" { (age(entry.applied_at, viewer.now_ms, " ago")) }
                td.wide data-label="Image" { (message(&entry.image)) }
                td.wide data-label="Changed" {
                    (message(&join_limited(&paths.collect::<Vec<_>>(), DASHBOARD_LISTED)))
                }
                td.end { @if !entry.current { (button(entry.generation)) } }
            }
        }
    };
    let columns = ["Generation", "Applied", "Image", "Changed", ""];
    html! { @if !history.is_empty() { (card("History", table(&columns, rows))) } }
}

/// Renders a workload's manifest as YAML. It is collapsed at first, because it can contain secrets.
pub fn manifest(workload: &Workload) -> Markup {
    html! {
        @if let Some(json) = &workload.manifest {
            details.card data-key="manifest" {
                summary { h2 { "Manifest" } }
                (document(&yaml::from_json(json.get()).unwrap_or_else(|_| json.get().into())))
            }
        }
    }
}

/// Renders a workload's labels.
pub fn labels(workload: &Workload) -> Markup {
    html! {
        @for (key, value) in &workload.labels { span.tag { (key) "=" (message(value)) } " " }
    }
}
