//! Small pieces of HTML that all pages use.

use maud::{Markup, html};

use crate::api::http::query::encode;
use crate::api::wire::{Severity, StatusSummary};
use crate::limits::{DASHBOARD_DOCUMENT_BYTES, DASHBOARD_TEXT_BYTES};
use crate::util::text::truncate;
use crate::util::{human, rfc3339};

pub const WORKLOADS: &str = "#/workloads";
pub const GRAPH: &str = "#/graph";
pub const NODES: &str = "#/cluster/nodes";
pub const CLUSTER_WORKLOADS: &str = "#/cluster/workloads";
pub const ROLLOUTS: &str = "#/cluster/rollouts";

/// Returns the URL of the item `key` in the list at `list_url`.
pub fn item_url(list_url: &str, key: &str) -> String {
    key.split('/').fold(list_url.to_owned(), |url, segment| url + "/" + &encode(segment))
}

/// Renders a link to a workload, with its name emphasized over its application.
pub fn workload_link(list_url: &str, key: &str) -> Markup {
    let (application, name) = key.split_once('/').unwrap_or_default();
    html! { a.name href=(item_url(list_url, key)) { span.muted { (application) "/" } (name) } }
}

/// Renders a status. Each severity has its own shape as well as its own color.
pub fn badge(severity: Severity, text: &str) -> Markup {
    html! { span.badge.(severity.as_str()) { (text) } }
}

pub fn status_badge(summary: &StatusSummary) -> Markup {
    badge(summary.severity, &summary.text)
}

/// Cuts `text` off after `max_bytes`, and marks the cut with an ellipsis.
pub fn shorten(text: &str, max_bytes: usize) -> String {
    let kept = truncate(text, max_bytes);
    if kept.len() < text.len() { format!("{kept}…") } else { kept.to_owned() }
}

/// Renders a message of bounded length, with the parts between backticks as code.
pub fn message(text: &str) -> Markup {
    html! {
        @for (index, part) in shorten(text, DASHBOARD_TEXT_BYTES).split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// Renders preformatted text of bounded length.
pub fn document(text: &str) -> Markup {
    html! { pre.document tabindex="0" { (shorten(text, DASHBOARD_DOCUMENT_BYTES)) } }
}

/// Renders the time since `at_ms`, or a dash if that is 0. Ages advance together, twice a minute,
/// so that they do not change the page at every poll.
pub fn age(at_ms: u64, now_ms: u64, suffix: &str) -> Markup {
    const STEP_MS: u64 = 30_000;
    let age_ms = (now_ms - now_ms % STEP_MS).saturating_sub(at_ms);
    html! {
        @if at_ms == 0 { "–" } @else {
            time title=(rfc3339::utc(at_ms)) {
                @if age_ms < 60_000 { "<1m" } @else { (human::duration(age_ms)) }
                (suffix)
            }
        }
    }
}

pub fn card(title: &str, body: Markup) -> Markup {
    html! { section.card data-key=(title) { h2 { (title) } (body) } }
}

pub fn note(text: &str) -> Markup {
    html! { p.muted { (message(text)) } }
}

/// Renders a notice at the top of a page.
pub fn notice(severity: Severity, title: &str, text: &str) -> Markup {
    html! { p.notice.(severity.as_str()) { strong { (message(title)) } " " (message(text)) } }
}

pub fn empty_state(title: &str, advice: &str) -> Markup {
    html! { div.empty.card { h2 { (title) } (note(advice)) } }
}

/// Renders a list of names and values, without those whose value is empty.
pub fn facts(facts: &[(&str, Markup)]) -> Markup {
    html! {
        dl.facts {
            @for (name, value) in facts.iter().filter(|(_, value)| !value.0.is_empty()) {
                div data-key=(name) { dt { (name) } dd { (value) } }
            }
        }
    }
}

/// Renders a table. On a narrow screen, each row is a card in which a cell shows its `data-label`.
pub fn table(columns: &[&str], rows: Markup) -> Markup {
    html! {
        table {
            thead { tr { @for column in columns { th scope="col" { (column) } } } }
            tbody { (rows) }
        }
    }
}

/// Renders a bar that is divided in proportion to the counts in `parts`. The bar is hidden from
/// screen readers, so the same counts must appear as text.
pub fn bar(parts: &[(Severity, usize)], total: usize) -> Markup {
    let starts = parts.iter().scan(0, |end, (_, count)| Some(std::mem::replace(end, *end + count)));
    html! {
        svg.bar viewBox={ "0 0 " (total.max(1)) " 1" } preserveAspectRatio="none" aria-hidden="true" {
            @for ((severity, count), x) in parts.iter().zip(starts) {
                rect.(severity.as_str()) x=(x) width=(count) height="1" {}
            }
        }
    }
}

/// A button that makes the script send a POST request to the API.
pub struct Action<'a> {
    /// The kind of action, such as `restart`.
    pub name: &'a str,
    pub label: &'a str,
    /// The object of the action, as shown after the label in the confirmation and the result.
    pub subject: &'a str,
    pub url: String,
    /// The consequences that the user must confirm, or `None` if the action is not disruptive.
    pub warning: Option<&'a str>,
}

impl maud::Render for Action<'_> {
    fn render(&self) -> Markup {
        html! {
            button.button type="button" data-key=(self.name) data-action=(self.name)
                data-url=(self.url) data-title={ (self.label) " " (self.subject) }
                data-warning=[self.warning] { (self.label) }
        }
    }
}
