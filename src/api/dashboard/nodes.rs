//! The pages with the nodes of a cluster, and with one node.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};

use super::frame::{Viewer, heading};
use super::listing::{Entry, ListLayout, Listing, WORKLOAD_GROUPS, query_url};
use super::sections;
use super::widgets::{
    Action, CLUSTER_WORKLOADS, NODES, age, badge, bar, facts, item_url, message, note, notice,
    workload_link,
};
use super::workloads::status_cell;
use crate::api::http::query::encode;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{ClusterCondition, ClusterNode, NodeState, Severity, Transition, Workload};
use crate::limits::{DASHBOARD_LABEL_FILTERS, DASHBOARD_LISTED};
use crate::util::human;
use crate::util::text::{count_of, join_limited};

const LAYOUT: ListLayout = ListLayout {
    url: NODES,
    noun: "nodes",
    groups: ["Down", "Degraded", "Healthy", "Never connected"],
    columns: &["Name", "Status", "Applications", "Labels", "Last contact", "Memory reserved"],
    advice: "Run `bargee node token create` here, then `bargee join TOKEN` on a device.",
};

/// The applications on a node. Each has a description, such as `api 3`, of each workload that is
/// not at its latest generation there.
pub type Applications = BTreeMap<String, Vec<String>>;

/// The values of the filter by last contact, in the order in which they are shown.
const CONTACTS: [&str; 5] = ["connected", "last hour", "last day", "earlier", "unknown"];

/// A property by which the list of nodes can be filtered.
struct Filter {
    title: &'static str,
    /// Returns the parameter that holds the selected value.
    parameter: fn(&mut ListQuery) -> &mut String,
}

const FILTERS: [Filter; 3] = [
    Filter { title: "Version", parameter: |query| &mut query.version },
    Filter { title: "Last contact", parameter: |query| &mut query.contact },
    Filter { title: "Label", parameter: |query| &mut query.label },
];

/// Renders the list of `nodes`, below the `conditions` of the whole cluster.
pub fn list(
    nodes: Vec<(ClusterNode, Applications)>,
    conditions: &[ClusterCondition],
    query: &ListQuery,
    viewer: Viewer,
) -> Markup {
    let pending = nodes.iter().filter(|(node, _)| node.state == NodeState::PendingApproval).count();
    let selected = FILTERS.map(|filter| (filter.parameter)(&mut query.clone()).clone());
    let mut counts: [BTreeMap<String, usize>; 3] = Default::default();
    let mut entries = Vec::new();
    for (node, applications) in nodes {
        let contact = vec![contact(&node, viewer.now_ms).to_owned()];
        let values = [versions(&node, &applications), contact, labels(&node)];
        let matches = |at: usize| selected[at].is_empty() || values[at].contains(&selected[at]);
        // A count is the number of nodes that choosing its value would list.
        for (at, counts) in counts.iter_mut().enumerate() {
            let is_counted = (0..FILTERS.len()).all(|other| other == at || matches(other));
            for value in values[at].iter().filter(|_| is_counted) {
                *counts.entry(value.clone()).or_insert(0) += 1;
            }
        }
        if (0..FILTERS.len()).all(matches) {
            let (severity, status) = health(&node);
            let (tags, values) = (tags(&node).join(" "), values.concat().join(" "));
            let text = format!("{} {status} {tags} {values}", node.name);
            entries.push(Entry { severity, text, item: (node, applications) });
        }
    }
    // Nodes that are registered ahead of their installation must not push the others off the page.
    entries.sort_by_key(|entry| entry.severity == Severity::Inactive);
    let filters = html! {
        dl.filters {
            @for ((filter, selected), counts) in FILTERS.iter().zip(&selected).zip(counts) {
                (chips(filter, selected, counts, query))
            }
        }
    };
    let approve_all = html! {
        @if viewer.is_admin() && pending > 1 {
            (approve("Approve all", "pending nodes", "/v1/cluster/nodes:approve".to_owned()))
        }
    };
    let details =
        html! { "The devices of the cluster, by health, version, last contact and label" };
    html! {
        (heading("Nodes", html! {}, details, approve_all))
        (notices(conditions))
        (Listing::new(entries, query).render(&LAYOUT, filters, |(node, applications)| {
            row(node, applications, viewer)
        }))
    }
}

/// Returns the node's version of bargee and of each application, such as `shop: latest`.
fn versions(node: &ClusterNode, applications: &Applications) -> Vec<String> {
    let own = (!node.version.is_empty()).then(|| format!("bargee {}", node.version));
    own.into_iter().chain(applications.iter().map(|(name, old)| release(name, old))).collect()
}

fn release(application: &str, outdated: &[String]) -> String {
    match outdated {
        [] => format!("{application}: latest"),
        _ => format!("{application}: {}", join_limited(outdated, DASHBOARD_LISTED)),
    }
}

fn releases(applications: &Applications) -> Markup {
    html! {
        @for (name, outdated) in applications.iter().take(DASHBOARD_LISTED) {
            span.tag.outdated[!outdated.is_empty()] { (release(name, outdated)) } " "
        }
        @if applications.len() > DASHBOARD_LISTED { "+" (applications.len() - DASHBOARD_LISTED) }
    }
}

fn is_connected(node: &ClusterNode) -> bool {
    node.lease_ms > 0 && !node.reconnecting
}

/// Returns the node's entry of [`CONTACTS`].
fn contact(node: &ClusterNode, now_ms: u64) -> &'static str {
    let [connected, hour, day, earlier, unknown] = CONTACTS;
    match now_ms.saturating_sub(node.last_seen_at) / 3_600_000 {
        _ if is_connected(node) => connected,
        _ if node.last_seen_at == 0 => unknown,
        0 => hour,
        1..24 => day,
        _ => earlier,
    }
}

/// Only the coordinator that holds a node's connection knows the time of its last heartbeat.
fn last_contact(node: &ClusterNode, viewer: Viewer) -> Markup {
    html! {
        @if is_connected(node) { "connected" }
        @else { (age(node.last_seen_at, viewer.now_ms, " ago")) }
    }
}

fn approve<'a>(label: &'a str, subject: &'a str, url: String) -> Action<'a> {
    let warning =
        Some("An approved node receives the workloads and secrets that its labels select.");
    Action { name: "approve", label, subject, url, warning }
}

fn actions(node: &ClusterNode, viewer: Viewer) -> Markup {
    let url = format!("/v1/cluster/nodes/{}/approve", encode(&node.name));
    html! {
        @if viewer.is_admin() && node.state == NodeState::PendingApproval {
            (approve("Approve", &node.name, url))
        }
    }
}

fn health(node: &ClusterNode) -> (Severity, &'static str) {
    match node.state {
        NodeState::Up if node.reconnecting => (Severity::Progressing, "Reconnecting"),
        NodeState::Up if node.conditions.is_empty() => (Severity::Ok, "Up"),
        NodeState::Up => (Severity::Progressing, "Degraded"),
        NodeState::OutOfSync => (Severity::Progressing, "Out of sync"),
        NodeState::PendingApproval => (Severity::Progressing, "Pending approval"),
        NodeState::Removed => (Severity::Inactive, "Removed"),
        NodeState::NeverConnected => (Severity::Inactive, "Never connected"),
        NodeState::Down | NodeState::Unknown => (Severity::Failing, "Down"),
    }
}

fn status(node: &ClusterNode) -> Markup {
    let (severity, text) = health(node);
    html! { (badge(severity, text)) @for tag in tags(node) { " " span.tag { (tag) } } }
}

fn tags(node: &ClusterNode) -> Vec<&'static str> {
    let tags = [(node.bypass, "Cordoned"), (node.pinned, "Pinned")];
    tags.into_iter().filter_map(|(is_set, tag)| is_set.then_some(tag)).collect()
}

/// Returns the node's pool and labels as the `key=value` terms of a selector.
fn labels(node: &ClusterNode) -> Vec<String> {
    let pool = (!node.pool.is_empty()).then(|| format!("pool={}", node.pool));
    let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
    pool.into_iter().chain(labels).collect()
}

/// Renders the most common values of a filter as links that turn it on and off.
fn chips(
    filter: &Filter,
    selected: &str,
    mut counts: BTreeMap<String, usize>,
    query: &ListQuery,
) -> Markup {
    // The selected value stays, so that it can be turned off after its last node has changed.
    if !selected.is_empty() {
        counts.entry(selected.to_owned()).or_insert(0);
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(value, count)| (value != selected, Reverse(*count)));
    counts.truncate(DASHBOARD_LABEL_FILTERS);
    counts.sort_by_key(|(value, _)| (CONTACTS.iter().position(|it| it == value), value.clone()));
    let link = |value: &str| {
        let mut query = ListQuery { page: 1, ..query.clone() };
        *(filter.parameter)(&mut query) = if value == selected { "" } else { value }.to_owned();
        query_url(NODES, &query)
    };
    html! {
        @if !counts.is_empty() {
            dt data-key=(filter.title) { (filter.title) }
            dd.chips data-key=(filter.title) {
                @for (value, count) in counts {
                    @let current = (value == selected).then_some("true");
                    a.chip href=(link(&value)) data-key=(value) aria-current=[current] {
                        (value) " " span.muted { (count) }
                    }
                }
            }
        }
    }
}

fn notices(conditions: &[ClusterCondition]) -> Markup {
    html! {
        @for condition in conditions.iter().take(DASHBOARD_LISTED) {
            (notice(Severity::Failing, &condition.kind, &condition.message))
        }
        @if conditions.len() > DASHBOARD_LISTED {
            (note(&format!("and {} more", conditions.len() - DASHBOARD_LISTED)))
        }
    }
}

fn row(node: &ClusterNode, applications: &Applications, viewer: Viewer) -> Markup {
    let labels = labels(node);
    let kinds: Vec<_> = node.conditions.iter().map(|condition| condition.kind.as_str()).collect();
    html! {
        tr data-key=(node.name) data-node=(node.name) data-state=(node.state) {
            th scope="row" {
                a.name href=(item_url(NODES, &node.name)) { (node.name) }
                small { (platform(node)) }
            }
            td.wide {
                (status(node)) " " (actions(node, viewer))
                small { (message(&kinds.join(", "))) }
            }
            td.wide { (releases(applications)) }
            td.wide {
                @for label in labels.iter().take(DASHBOARD_LISTED) { span.tag { (label) } " " }
                @if labels.len() > DASHBOARD_LISTED { "+" (labels.len() - DASHBOARD_LISTED) }
            }
            td.wide.nowrap data-label="Last contact" { (last_contact(node, viewer)) }
            td data-label="Memory reserved" { (memory(node)) }
        }
    }
}

fn platform(node: &ClusterNode) -> Markup {
    let parts = [&node.version, &node.engine, &node.architecture].map(String::as_str);
    message(&parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" · "))
}

fn memory(node: &ClusterNode) -> Markup {
    let total = node.resources.memory;
    let reserved = node.resources.allocated_memory.saturating_add(node.resources.other_memory);
    html! {
        @if total > 0 {
            (human::bytes(reserved)) span.muted { " of " (human::bytes(total)) }
            (bar(&[(Severity::Ok, (reserved as f64 / total as f64 * 100.0) as usize)], 100))
        }
    }
}

/// Renders the page of one node. `events` are ordered newest first.
pub fn one(
    node: &ClusterNode,
    applications: &Applications,
    instances: &Listing<Workload>,
    events: &[Transition],
    viewer: Viewer,
) -> Markup {
    let layout = ListLayout {
        url: &item_url(NODES, &node.name),
        noun: "instances",
        groups: WORKLOAD_GROUPS,
        columns: &["Workload", "Status", "Restarts", "Started"],
        advice: "The placement of no cluster workload selects this node.",
    };
    let label_links = html! {
        @for label in labels(node) {
            @let query = ListQuery { label, ..ListQuery::default() };
            a.tag href=(query_url(NODES, &query)) { (query.label) } " "
        }
    };
    let cpus = count_of(node.resources.cpus as usize, "core", "cores");
    let row = |instance: &Workload| {
        html! {
            tr data-key=(instance.uid) data-workload=(instance.key()) data-state=(instance.state) {
                th scope="row" {
                    (workload_link(CLUSTER_WORKLOADS, &instance.key()))
                    small { (message(&instance.image)) }
                }
                (status_cell(instance))
                td data-label="Restarts" { (instance.restart_count) }
                td data-label="Started" { (age(instance.started_at, viewer.now_ms, " ago")) }
            }
        }
    };
    html! {
        (heading(&node.name, status(node), platform(node), actions(node, viewer)))
        (notices(&node.conditions))
        section.card data-key="facts" aria-label="Details" {
            (facts(&[
                ("Connected from", message(&node.address)),
                ("Last contact", last_contact(node, viewer)),
                ("Applications", releases(applications)),
                ("Clock offset", message(&human::offset(node.clock_offset_ms))),
                ("CPU", message(&cpus)),
                ("Memory reserved", memory(node)),
                ("Labels", label_links),
            ]))
        }
        (instances.render(&layout, html! {}, row))
        (sections::events(events, |event| &event.key, viewer))
    }
}
