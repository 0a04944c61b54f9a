//! The pages with the nodes of a cluster, and with one node.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};

use super::frame::{Viewer, heading};
use super::listing::{Entry, ListLayout, Listing, WORKLOAD_GROUPS, query_url};
use super::sections;
use super::widgets::{
    CLUSTER_WORKLOADS, NODES, age, badge, bar, facts, item_url, message, note, notice,
    workload_link,
};
use super::workloads::status_cell;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{ClusterCondition, ClusterNode, NodeState, Severity, Transition, Workload};
use crate::limits::{DASHBOARD_LABEL_FILTERS, DASHBOARD_LISTED};
use crate::util::human;
use crate::util::text::count_of;

const LAYOUT: ListLayout = ListLayout {
    url: NODES,
    noun: "nodes",
    groups: ["Down", "Degraded", "Healthy", "Never connected"],
    columns: &["Name", "Status", "Labels", "Instances", "Memory reserved"],
    advice: "Run `bargee node token create` here, then `bargee join TOKEN` on a device.",
};

/// Renders the list of `nodes`, below the `conditions` of the whole cluster.
pub fn list(
    nodes: impl Iterator<Item = ClusterNode>,
    conditions: &[ClusterCondition],
    query: &ListQuery,
) -> Markup {
    let mut label_counts = BTreeMap::new();
    let entries = nodes.filter_map(|node| {
        let labels = labels(&node);
        labels.iter().for_each(|label| *label_counts.entry(label.clone()).or_insert(0) += 1);
        let (severity, status) = health(&node);
        let text = format!("{} {status} {} {}", node.name, node.version, labels.join(" "));
        let is_selected = query.label.is_empty() || labels.contains(&query.label);
        is_selected.then_some(Entry { severity, text, item: node })
    });
    // Nodes that are registered ahead of their installation must not push the others off the page.
    let mut entries: Vec<_> = entries.collect();
    entries.sort_by_key(|entry| entry.severity == Severity::Inactive);
    let list = Listing::new(entries, query);
    let details = html! { "The devices of the cluster, by health and label" };
    html! {
        (heading("Nodes", html! {}, details, html! {}))
        (notices(conditions))
        (list.render(&LAYOUT, label_filters(label_counts, query), row))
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
    html! { (badge(severity, text)) @if node.bypass { " " span.tag { "Cordoned" } } }
}

/// Returns the node's pool and labels as the `key=value` terms of a selector.
fn labels(node: &ClusterNode) -> Vec<String> {
    let pool = (!node.pool.is_empty()).then(|| format!("pool={}", node.pool));
    let labels = node.labels.iter().map(|(key, value)| format!("{key}={value}"));
    pool.into_iter().chain(labels).collect()
}

/// Renders the most common labels as links that turn their filter on and off.
fn label_filters(counts: BTreeMap<String, usize>, query: &ListQuery) -> Markup {
    let mut counts: Vec<_> = counts.into_iter().collect();
    counts.sort_by_key(|(label, count)| (*label != query.label, Reverse(*count)));
    counts.truncate(DASHBOARD_LABEL_FILTERS);
    counts.sort();
    html! {
        nav.chips aria-label="Filter by label" {
            @for (label, count) in counts {
                @let is_on = label == query.label;
                @let toggled = if is_on { String::new() } else { label.clone() };
                @let href = query_url(NODES, &ListQuery { label: toggled, page: 1, ..query.clone() });
                a.chip href=(href) data-key=(label) aria-current=[is_on.then_some("true")] {
                    (label) " " span.muted { (count) }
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

fn row(node: &ClusterNode) -> Markup {
    let labels = labels(node);
    let kinds: Vec<_> = node.conditions.iter().map(|condition| condition.kind.as_str()).collect();
    html! {
        tr data-key=(node.name) data-node=(node.name) data-state=(node.state) {
            th scope="row" {
                a.name href=(item_url(NODES, &node.name)) { (node.name) }
                small { (platform(node)) }
            }
            td.wide { (status(node)) small { (message(&kinds.join(", "))) } }
            td.wide {
                @for label in labels.iter().take(DASHBOARD_LISTED) { span.tag { (label) } " " }
                @if labels.len() > DASHBOARD_LISTED { "+" (labels.len() - DASHBOARD_LISTED) }
            }
            td data-label="Instances" { (node.instances) }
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
    let last_seen =
        html! { @if node.last_seen_at > 0 { (age(node.last_seen_at, viewer.now_ms, " ago")) } };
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
        (heading(&node.name, status(node), platform(node), html! {}))
        (notices(&node.conditions))
        section.card data-key="facts" aria-label="Details" {
            (facts(&[
                ("Connected from", message(&node.address)),
                ("Last seen", last_seen),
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
