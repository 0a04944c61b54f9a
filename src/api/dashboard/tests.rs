//! Tests escaping, pagination and the size of the dashboard's pages.

use serde_json::json;

use super::cluster_workloads::{self, InstanceTally};
use super::frame::Viewer;
use super::listing::{Entry, Listing};
use super::workload::WorkloadPage;
use super::{graph, nodes, rollouts, workload, workloads};
use crate::api::backend::role::Role;
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{
    ClusterCondition, ClusterNode, ClusterRelease, ClusterRollout, ClusterRolloutPhase, Dependency,
    NodeState, Reason, Severity, State, Transition, Workload,
};
use crate::limits::DASHBOARD_PAGE_ROWS;

const MARKUP: &str = "\"><script>`<script>`";
const ADMIN: Viewer = Viewer { role: Role::Admin, now_ms: 3_600_000 };

fn workload_page() -> WorkloadPage {
    let fields = json!({
        "application": "shop", "name": "web", "image": MARKUP, "stateInfo": MARKUP,
        "desiredState": "running", "createdAt": 1, "startedAt": 3_590_000, "lastError": MARKUP,
        "labels": {MARKUP: MARKUP}, "manifest": {"spec": MARKUP},
        "failedUpdate": {"generation": 2, "message": MARKUP, "output": [MARKUP]},
        "dependencies": [{"name": format!("a/{MARKUP}"), "condition": MARKUP, "state": MARKUP}],
    });
    let event = Transition { to: MARKUP.into(), message: MARKUP.into(), ..Default::default() };
    let workload = serde_json::from_str(&fields.to_string()).unwrap();
    WorkloadPage { workload, events: vec![event], ..Default::default() }
}

#[test]
fn markup_in_data_and_in_the_search_is_escaped() {
    let condition =
        ClusterCondition { kind: MARKUP.into(), message: MARKUP.into(), node: "a".into() };
    let node = ClusterNode {
        version: MARKUP.into(),
        labels: [(MARKUP.into(), MARKUP.into())].into(),
        conditions: vec![condition.clone()],
        ..Default::default()
    };
    let query = ListQuery { search: MARKUP.into(), ..Default::default() };
    for page in [
        workload::render(&workload_page(), ADMIN),
        graph::render([workload_page().workload].into_iter(), &query),
        nodes::list(vec![(node, Default::default())], &[condition], &query, ADMIN),
    ] {
        assert!(page.0.contains("&lt;script&gt;") && !page.0.contains("<script"), "{}", page.0);
    }
}

#[test]
fn list_and_page_show_the_progress_of_a_pull() {
    let mut page = workload_page();
    let pull = json!({"doneBytes": 1, "totalBytes": 9, "bytesPerSecond": 2, "remainingMs": 4_000});
    page.workload.pull_progress = serde_json::from_value(pull).unwrap();
    for html in [workloads::status_cell(&page.workload), workload::render(&page, ADMIN)] {
        assert!(html.0.contains("1 B of 9 B pulled, 2 B/s, 4s left"), "{}", html.0);
    }
}

#[test]
fn read_only_page_has_no_actions_and_no_log_view() {
    for (role, is_shown) in [(Role::Admin, true), (Role::ReadOnly, false)] {
        let html = workload::render(&workload_page(), Viewer { role, ..ADMIN }).0;
        assert_eq!([html.contains("data-action"), html.contains("/logs")], [is_shown; 2]);
    }
}

#[test]
fn page_does_not_change_with_every_second() {
    let at = |now_ms| workload::render(&workload_page(), Viewer { now_ms, ..ADMIN }).0;
    assert_eq!(at(ADMIN.now_ms), at(ADMIN.now_ms + 20_000));
}

#[test]
fn list_is_filtered_and_paginated_with_problems_first() {
    let last = 2 * DASHBOARD_PAGE_ROWS;
    let items = |search: &str, status, page| {
        let entries = (0..=last).map(|item| {
            let severity = if item == 70 { Severity::Failing } else { Severity::Ok };
            Entry { severity, text: format!("Shop/web-{item}"), item }
        });
        let query = ListQuery { search: search.into(), status, page, ..Default::default() };
        Listing::new(entries, &query).items
    };
    let first_page: Vec<_> = [70].into_iter().chain(0..DASHBOARD_PAGE_ROWS - 1).collect();
    assert_eq!(items("", None, 0), first_page);
    assert_eq!(items("", None, usize::MAX), [last]);
    assert_eq!(items("", Some(Severity::Failing), 2), [70]);
    assert_eq!(items("-33 sHOP", None, 1), [33]);
    assert!(items("db", None, 1).is_empty());
}

#[test]
fn graph_of_many_workloads_is_split_into_small_pages() {
    let workloads = (0..1_001).map(|index| {
        let application = format!("app-{}", index / 2);
        let name = format!("{application}/0");
        let dependency = (index % 2 == 1).then(|| Dependency { name, ..Default::default() });
        let dependencies = dependency.into_iter().collect();
        Workload { application, name: (index % 2).to_string(), dependencies, ..Default::default() }
    });
    let html = graph::render(workloads, &ListQuery::default()).0;
    assert!(html.contains("Page 1 of 5") && html.contains("Not shown: 1 workload "));
    assert!(html.len() < 150 << 10, "{}", html.len());
}

#[test]
fn running_instances_are_counted_whatever_their_severity() {
    let instance =
        |state, reason| Workload { node: "a".into(), state, reason, ..Default::default() };
    let instances = [
        instance(State::Running, Reason::RolledBack),
        instance(State::Running, Reason::VerifyingRollout),
        instance(State::Pending, Reason::CrashLoopBackOff),
        Workload { engine_unreachable: true, ..instance(State::Running, Reason::Running) },
    ];
    let mut tally = InstanceTally::new(&instances[0]);
    instances.iter().for_each(|instance| tally.add(instance));
    let html = cluster_workloads::list(vec![tally], &ListQuery::default(), ADMIN).0;
    assert!(html.contains("2 of 4 running"), "{html}");
}

/// Returns the `data-key` of each table row in `html`.
fn row_keys(html: &str) -> Vec<&str> {
    html.split("<tr data-key=\"").skip(1).filter_map(|row| row.split('"').next()).collect()
}

fn node_list(all: &[ClusterNode], query: &ListQuery, viewer: Viewer) -> String {
    let all = all.iter().map(|node| (node.clone(), Default::default()));
    nodes::list(all.collect(), &[], query, viewer).0
}

#[test]
fn nodes_are_filtered_by_version_and_last_contact() {
    const HOUR_MS: u64 = 3_600_000;
    let viewer = Viewer { now_ms: 100 * HOUR_MS, ..ADMIN };
    let node = |name: &str, version: &str, hour| ClusterNode {
        name: name.into(),
        version: version.into(),
        last_seen_at: hour * HOUR_MS,
        ..Default::default()
    };
    let connected = ClusterNode { lease_ms: 1, ..node("d", "2", 0) };
    let all = [node("a", "1", 99), node("b", "2", 99), node("c", "2", 1), connected];
    for (version, contact, expected) in [
        ("bargee 2", "", "b c d"),
        ("", "last day", "a b"),
        ("bargee 2", "last day", "b"),
        ("", "earlier", "c"),
        ("", "connected", "d"),
    ] {
        let (version, contact) = (version.to_owned(), contact.to_owned());
        let html = node_list(&all, &ListQuery { version, contact, ..Default::default() }, viewer);
        assert_eq!(row_keys(&html).join(" "), expected);
    }
}

#[test]
fn only_an_admin_is_offered_to_approve_nodes() {
    let pending = ClusterNode { state: NodeState::PendingApproval, ..Default::default() };
    let all = [pending.clone(), pending, ClusterNode::default()];
    for (role, buttons) in [(Role::Admin, 3), (Role::Operator, 0)] {
        let html = node_list(&all, &ListQuery::default(), Viewer { role, ..ADMIN });
        assert_eq!(html.matches("data-action").count(), buttons);
    }
}

#[test]
fn nodes_that_never_connected_are_listed_last() {
    let all = [("a", NodeState::NeverConnected), ("b", NodeState::Up), ("c", NodeState::Down)];
    let all =
        all.map(|(name, state)| ClusterNode { name: name.into(), state, ..Default::default() });
    let html = node_list(&all, &ListQuery::default(), ADMIN);
    assert_eq!(row_keys(&html), ["c", "b", "a"]);
}

#[test]
fn reconnecting_node_is_not_listed_as_healthy() {
    let up =
        |name: &str| ClusterNode { name: name.into(), state: NodeState::Up, ..Default::default() };
    let all = [up("a"), ClusterNode { reconnecting: true, ..up("b") }];
    assert_eq!(row_keys(&node_list(&all, &ListQuery::default(), ADMIN)), ["b", "a"]);
}

#[test]
fn unfinished_rollouts_are_listed_before_complete_ones() {
    let phase = ClusterRolloutPhase::Complete;
    let complete = |key: &str| ClusterRollout { key: key.into(), phase, ..Default::default() };
    let all = vec![
        complete("a/done"),
        ClusterRollout { phase: ClusterRolloutPhase::Paused, ..complete("a/paused") },
        ClusterRollout { updating: 1, ..complete("a/starting") },
        ClusterRollout { failed: 1, ..complete("a/crashing") },
    ];
    let release =
        |one: ClusterRollout| ClusterRelease { summary: one.clone(), workloads: vec![one] };
    let html =
        rollouts::list(all.into_iter().map(release).collect(), &ListQuery::default(), ADMIN).0;
    assert_eq!(row_keys(&html), ["a/crashing", "a/starting", "a/paused", "a/done"]);
}
