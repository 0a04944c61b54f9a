//! Filters, sorts and paginates the items of a list, and renders the controls for that.

use maud::{Markup, html};

use super::widgets::{empty_state, table};
use crate::api::http::query::encode;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{Severity, Workload};
use crate::limits::DASHBOARD_PAGE_ROWS;

/// A candidate for a list. The whole list is held in memory, so `item` should be small.
pub struct Entry<T> {
    pub severity: Severity,
    /// The text that a search looks at.
    pub text: String,
    pub item: T,
}

impl<T> Entry<T> {
    /// Returns the entry for `workload`, which is found by its name, status, image and labels, and in
    /// a cluster by its node.
    pub fn of_workload(workload: &Workload, item: T) -> Self {
        let summary = workload.summary();
        let node = if workload.cluster.is_some() { &workload.node } else { "" };
        let mut text = format!("{} {} {} {node}", workload.key(), summary.text, workload.image);
        text.extend(workload.labels.iter().map(|(key, value)| format!(" {key}={value}")));
        Self { severity: summary.severity, text, item }
    }
}

/// One page of a list.
pub struct Listing<T> {
    pub items: Vec<T>,
    /// The request for this page, with the page number in range.
    query: ListQuery,
    /// The number of items of each severity in [`Severity::ALL`] that match the search.
    counts: [usize; 4],
    /// The number of items that match the search and the severity.
    matching: usize,
}

/// The words and columns of one kind of list.
pub(super) struct ListLayout<'a> {
    pub url: &'a str,
    /// The plural name of the items.
    pub noun: &'a str,
    /// The name of each severity in [`Severity::ALL`].
    pub groups: [&'a str; 4],
    pub columns: &'a [&'a str],
    /// The advice that is shown if there are no items at all.
    pub advice: &'a str,
}

pub(super) const WORKLOAD_GROUPS: [&str; 4] = ["Failing", "In progress", "Running", "Inactive"];

/// Returns the position of `severity` in [`Severity::ALL`].
pub(super) fn rank(severity: Severity) -> usize {
    Severity::ALL.iter().take_while(|other| **other != severity).count()
}

/// Returns true if `text` contains every word of `search`, ignoring case.
pub(super) fn matches_search(text: &str, search: &str) -> bool {
    search.split_whitespace().all(|word| text.to_lowercase().contains(&word.to_lowercase()))
}

impl<T> Listing<T> {
    /// Selects the page that `query` asks for. Problems come first; otherwise the order is kept.
    pub fn new(entries: impl IntoIterator<Item = Entry<T>>, query: &ListQuery) -> Self {
        let (mut counts, mut found) = ([0; 4], Vec::new());
        for Entry { severity, text, item } in entries {
            if matches_search(&text, &query.search) {
                counts[rank(severity)] += 1;
                if query.status.is_none_or(|wanted| wanted == severity) {
                    found.push((rank(severity).min(rank(Severity::Ok)), item));
                }
            }
        }
        found.sort_by_key(|(order, _)| *order);
        let matching = found.len();
        let page = query.page.clamp(1, page_count(matching));
        let shown = found.into_iter().skip((page - 1) * DASHBOARD_PAGE_ROWS);
        let items = shown.take(DASHBOARD_PAGE_ROWS).map(|(_, item)| item).collect();
        Self { items, query: ListQuery { page, ..query.clone() }, counts, matching }
    }

    /// Converts the items on this page.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Listing<U> {
        let Self { items, query, counts, matching } = self;
        Listing { items: items.into_iter().map(convert).collect(), query, counts, matching }
    }

    pub(super) fn query(&self) -> &ListQuery {
        &self.query
    }

    /// Renders the counts by severity, the search field with further `filters`, and the table.
    pub(super) fn render(
        &self,
        layout: &ListLayout,
        filters: Markup,
        row: impl Fn(&T) -> Markup,
    ) -> Markup {
        let ListLayout { url, noun, groups, columns, advice } = *layout;
        let (query, total) = (&self.query, self.counts.iter().sum::<usize>());
        let terms = [&query.search, &query.label, &query.version, &query.contact];
        if total == 0 && terms.iter().all(|term| term.is_empty()) {
            return empty_state(&format!("No {noun} yet"), advice);
        }
        let tile = |status: Option<Severity>, name: &str, count: usize| {
            let href = query_url(url, &ListQuery { status, page: 1, ..query.clone() });
            let class = status.filter(|_| count > 0).map_or("", Severity::as_str);
            html! {
                a.tile.(class) href=(href) aria-current=[(status == query.status).then_some("true")] {
                    strong { (count) } " " span { (name) }
                }
            }
        };
        html! {
            nav.tiles aria-label="Filter by status" {
                (tile(None, "All", total))
                @for (index, severity) in Severity::ALL.into_iter().enumerate() {
                    (tile(Some(severity), groups[index], self.counts[index]))
                }
            }
            div.toolbar { (search_field(noun, query)) (filters) }
            @if self.items.is_empty() {
                div.empty.card {
                    h2 { "No matching " (noun) }
                    a href=(url) { "Clear the filters" }
                }
            } @else {
                div.list.card { (table(columns, html! { @for item in &self.items { (row(item)) } })) }
            }
            (pager(url, query, page_count(self.matching)))
        }
    }
}

fn page_count(items: usize) -> usize {
    items.div_ceil(DASHBOARD_PAGE_ROWS).max(1)
}

/// Returns `url` with the parameters of `query` that differ from their defaults.
pub(super) fn query_url(url: &str, query: &ListQuery) -> String {
    let page = if query.page > 1 { query.page.to_string() } else { String::new() };
    let parameters = [
        ("search", query.search.as_str()),
        ("status", query.status.map_or("", Severity::as_str)),
        ("label", &query.label),
        ("version", &query.version),
        ("contact", &query.contact),
        ("logs", &query.logs),
        ("page", &page),
    ];
    let set = parameters.into_iter().filter(|(_, value)| !value.is_empty());
    let set: Vec<_> = set.map(|(name, value)| format!("{name}={}", encode(value))).collect();
    if set.is_empty() { url.to_owned() } else { format!("{url}?{}", set.join("&")) }
}

pub(super) fn search_field(noun: &str, query: &ListQuery) -> Markup {
    let label = format!("Filter {noun}");
    html! {
        input type="search" name="search" value=(query.search) placeholder=(label)
            aria-label=(label) autocomplete="off" autocapitalize="off" spellcheck="false";
    }
}

/// Renders links to the previous and the next page, if there is more than one page.
pub(super) fn pager(url: &str, query: &ListQuery, pages: usize) -> Markup {
    let link = |page: usize, text: &str| {
        let href = query_url(url, &ListQuery { page, ..query.clone() });
        html! { a.button href=[(1..=pages).contains(&page).then_some(href)] { (text) } }
    };
    html! {
        @if pages > 1 {
            nav.pager aria-label="Pages" {
                (link(query.page - 1, "Previous"))
                span.muted { "Page " (query.page) " of " (pages) }
                (link(query.page + 1, "Next"))
            }
        }
    }
}
