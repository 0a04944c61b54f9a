//! The pages with the workloads of a cluster, and with one of them.

use maud::{Markup, html};

use super::frame::{Viewer, heading};
use super::listing::{Entry, ListLayout, Listing, WORKLOAD_GROUPS, query_url, rank};
use super::sections::{self, ROLLBACK_WARNING};
use super::widgets::{
    Action, CLUSTER_WORKLOADS, NODES, age, bar, facts, item_url, message, status_badge,
    workload_link,
};
use super::{rollouts, workloads::status_cell};
use crate::api::http::query::encode;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{
    ClusterRollout, DesiredState, HistoryEntry, Severity, State, StatusSummary, Transition,
    Workload,
};

const LAYOUT: ListLayout = ListLayout {
    url: CLUSTER_WORKLOADS,
    noun: "cluster workloads",
    groups: WORKLOAD_GROUPS,
    columns: &["Name", "Status", "Instances", "Placement", "Age"],
    advice: "Deploy a manifest with `bargee deploy --cluster -f FILE`.",
};

/// A summary of the instances of one cluster workload. Instances are added one at a time, so that a
/// coordinator never holds all of them in memory.
pub struct InstanceTally {
    key: String,
    image: String,
    placement: String,
    created_at: u64,
    /// The status and message of the first instance with the highest severity.
    worst: (StatusSummary, String),
    /// The number of instances on a node, for each severity in [`Severity::ALL`].
    counts: [usize; 4],
    /// The number of instances whose container is known to be running, whatever their severity.
    running: usize,
    /// The number of instances that the user wants to run.
    wanted: usize,
}

impl InstanceTally {
    /// Returns a tally of no instances, for the workload that `instance` belongs to.
    pub fn new(instance: &Workload) -> Self {
        Self {
            key: instance.key(),
            image: instance.image.clone(),
            placement: instance.cluster.as_ref().map(|it| it.placement.clone()).unwrap_or_default(),
            created_at: instance.created_at,
            worst: (instance.summary(), instance.status_message()),
            counts: [0; 4],
            running: 0,
            wanted: 0,
        }
    }

    pub fn add(&mut self, instance: &Workload) {
        let summary = instance.summary();
        self.counts[rank(summary.severity)] += usize::from(!instance.node.is_empty());
        self.running +=
            usize::from(instance.state == State::Running && !instance.is_status_unknown());
        self.wanted += usize::from(instance.desired_state == DesiredState::Running);
        if rank(summary.severity) < rank(self.worst.0.severity) {
            self.worst = (summary, instance.status_message());
        }
    }

    fn render(&self) -> Markup {
        let total = self.counts.iter().sum();
        let parts: Vec<_> = Severity::ALL.into_iter().zip(self.counts).collect();
        html! { (self.running) " of " (total) " running" (bar(&parts, total)) }
    }
}

pub fn list(workloads: Vec<InstanceTally>, query: &ListQuery, viewer: Viewer) -> Markup {
    let entries = workloads.into_iter().map(|tally| {
        let InstanceTally { key, image, placement, worst: (summary, _), .. } = &tally;
        let text = format!("{key} {image} {placement} {}", summary.text);
        Entry { severity: summary.severity, text, item: tally }
    });
    let row = |tally: &InstanceTally| {
        html! {
            tr data-key=(tally.key) data-workload=(tally.key) {
                th scope="row" {
                    (workload_link(CLUSTER_WORKLOADS, &tally.key))
                    small { (message(&tally.image)) }
                }
                td.wide { (status_badge(&tally.worst.0)) small { (message(&tally.worst.1)) } }
                td.wide { (tally.render()) }
                td.wide data-label="Placement" { (message(&tally.placement)) }
                td data-label="Age" { (age(tally.created_at, viewer.now_ms, "")) }
            }
        }
    };
    let details = html! { "Each workload has the status of its least healthy instance" };
    html! {
        (heading("Cluster workloads", html! {}, details, html! {}))
        (Listing::new(entries, query).render(&LAYOUT, html! {}, row))
    }
}

/// The data that the page of a cluster workload shows.
pub struct ClusterWorkloadPage {
    pub tally: InstanceTally,
    pub instances: Listing<Workload>,
    /// The instance whose log is shown. It also provides the workload's manifest and labels.
    pub selected: Workload,
    pub rollout: Option<ClusterRollout>,
    /// The workload's recent events, newest first.
    pub events: Vec<Transition>,
    /// The workload's generations, oldest first.
    pub history: Vec<HistoryEntry>,
}

pub fn one(page: &ClusterWorkloadPage, viewer: Viewer) -> Markup {
    let ClusterWorkloadPage { tally, instances, selected, rollout, events, history } = page;
    let (key, url) = (&tally.key, &item_url(CLUSTER_WORKLOADS, &tally.key));
    let api = format!("/v1/cluster/ms/{}", encode(key));
    let layout = ListLayout {
        url,
        noun: "instances",
        groups: WORKLOAD_GROUPS,
        columns: &["Node", "Status", "Generation", "Restarts", "Started", ""],
        advice: "",
    };
    let actions = html! {
        @if viewer.is_admin() {
            @if tally.wanted == 0 || tally.running < tally.counts.iter().sum() {
                (sections::start_button(key, &api))
            }
            @if tally.wanted > 0 {
                (sections::restart_and_stop_buttons(key, &api, "On every node, the container"))
            }
        }
    };
    let rollback = |to: u64| {
        let subject = &format!("{key} to generation {to}");
        let (url, warning) = (format!("{api}/rollout:undo?to={to}"), Some(ROLLBACK_WARNING));
        let action = Action { name: "rollback", label: "Roll back", subject, url, warning };
        html! { @if viewer.is_admin() { (action) } }
    };
    let depends_on = html! {
        @for one in &selected.dependencies {
            div { (workload_link(CLUSTER_WORKLOADS, &one.name)) " " (one.condition) }
        }
    };
    html! {
        (heading(key, status_badge(&tally.worst.0), message(&tally.image), actions))
        section.card data-key="facts" aria-label="Details" {
            (facts(&[
                ("Instances", tally.render()),
                ("Placement", message(&tally.placement)),
                ("Created", age(tally.created_at, viewer.now_ms, " ago")),
                ("Depends on", depends_on),
                ("Labels", sections::labels(selected)),
            ]))
        }
        @if let Some(rollout) = rollout { (rollouts::card(rollout, viewer)) }
        (instances.render(&layout, html! {}, |one| instance_row(one, url, instances.query(), viewer)))
        @if !selected.node.is_empty() {
            @let logs = format!("{api}/logs?node={}", encode(&selected.node));
            (sections::logs(&format!("Logs on {}", selected.node), &logs, selected, viewer))
        }
        (sections::events(events, |event| &event.node, viewer))
        (sections::history(history, viewer, rollback))
        (sections::manifest(selected))
    }
}

fn instance_row(instance: &Workload, url: &str, query: &ListQuery, viewer: Viewer) -> Markup {
    let node = &instance.node;
    let logs = query_url(url, &ListQuery { logs: node.clone(), ..query.clone() });
    html! {
        tr data-key=(node) data-node=(node) data-state=(instance.state) {
            th scope="row" {
                @if node.is_empty() { "No node" }
                @else { a.name href=(item_url(NODES, node)) { (node) } }
            }
            (status_cell(instance))
            td data-label="Generation" { (instance.observed_generation) }
            td data-label="Restarts" { (instance.restart_count) }
            td data-label="Started" { (age(instance.started_at, viewer.now_ms, " ago")) }
            td.end {
                @if viewer.is_admin() && !node.is_empty() {
                    a.button href=(logs) data-reveal="logs" { "Logs" }
                }
            }
        }
    }
}
