//! The page with the dependency graph. Each connected group of workloads is drawn on its own.

use std::collections::{BTreeMap, BTreeSet};

use layout::core::geometry::Point;
use maud::{Markup, html};

use super::frame::heading;
use super::graph_layout::{EdgeLayout, LABEL_SIZE, Layout, NODE_SIZE, arrange};
use super::listing::{matches_search, pager, search_field};
use super::widgets::{GRAPH, WORKLOADS, card, empty_state, item_url, note, shorten};
use crate::api::route::dashboard::ListQuery;
use crate::api::wire::{Dependency, Severity, StatusSummary, Workload, plain_state};
use crate::limits::{DASHBOARD_LISTED, GRAPH_PAGE_ELEMENTS};
use crate::util::text::{count_of, join_limited};

/// The number of characters of a name that fit in a box.
const NAME_CHARS: usize = 20;
const MARGIN: f64 = 6.0;

struct Node {
    summary: StatusSummary,
    /// False for a dependency that does not exist, or that runs on another node.
    is_local: bool,
    dependencies: Vec<Dependency>,
}

type Nodes = BTreeMap<String, Node>;

pub fn render(workloads: impl Iterator<Item = Workload>, query: &ListQuery) -> Markup {
    let nodes = collect_nodes(workloads);
    let mut groups = connected_groups(&nodes);
    let unconnected = nodes.len() - groups.iter().map(Vec::len).sum::<usize>();
    let has_edges = !groups.is_empty();
    groups.retain(|group| group.iter().any(|key| matches_search(key, &query.search)));
    let pages = paginate(&groups, &nodes);
    let query = &ListQuery { page: query.page.clamp(1, pages.len()), ..query.clone() };
    let details = html! {
        "An arrow points from a workload to one that it depends on, and is dashed while its "
        "condition is not met."
    };
    html! {
        (heading("Dependencies", html! {}, details, html! {}))
        @if has_edges {
            div.toolbar { (search_field("workloads", query)) }
            @if groups.is_empty() { (empty_state("No matching workloads", "Try a shorter filter.")) }
            div.graphs { @for group in &pages[query.page - 1] { (draw_group(group, &nodes)) } }
            (pager(GRAPH, query, pages.len()))
            @if unconnected > 0 {
                @let workloads = count_of(unconnected, "workload", "workloads");
                (note(&format!("Not shown: {workloads} without dependencies or dependents.")))
            }
        } @else {
            (empty_state("No dependencies", "Add `dependsOn` to a manifest to start workloads in order."))
        }
    }
}

fn collect_nodes(workloads: impl Iterator<Item = Workload>) -> Nodes {
    let mut nodes = Nodes::new();
    for workload in workloads {
        for dependency in &workload.dependencies {
            nodes.entry(dependency.name.clone()).or_insert_with(|| {
                let text = match dependency.state.as_str() {
                    "" => "Does not exist".to_owned(),
                    state => format!("{} (remote)", plain_state(state, None)),
                };
                let summary = StatusSummary { text, severity: Severity::Inactive };
                Node { summary, is_local: false, dependencies: Vec::new() }
            });
        }
        let (key, summary) = (workload.key(), workload.summary());
        nodes.insert(key, Node { summary, is_local: true, dependencies: workload.dependencies });
    }
    nodes
}

/// Returns the sorted keys of each connected group, without workloads that have no edge.
fn connected_groups(nodes: &Nodes) -> Vec<Vec<&str>> {
    let mut neighbors = BTreeMap::<&str, Vec<&str>>::new();
    for (key, node) in nodes {
        for dependency in &node.dependencies {
            neighbors.entry(key).or_default().push(&dependency.name);
            neighbors.entry(&dependency.name).or_default().push(key);
        }
    }
    let mut groups = Vec::new();
    while let Some((first, mut pending)) = neighbors.pop_first() {
        let mut group = vec![first];
        while let Some(key) = pending.pop() {
            if let Some(more) = neighbors.remove(key) {
                group.push(key);
                pending.extend(more);
            }
        }
        group.sort_unstable();
        groups.push(group);
    }
    groups
}

/// Returns the number of workloads and dependencies in a group.
fn size(group: &[&str], nodes: &Nodes) -> usize {
    group.iter().map(|key| 1 + nodes[*key].dependencies.len()).sum()
}

/// Distributes whole groups over at least one page.
fn paginate<'a>(groups: &'a [Vec<&'a str>], nodes: &Nodes) -> Vec<Vec<&'a [&'a str]>> {
    let (mut pages, mut page, mut used) = (Vec::new(), Vec::new(), 0);
    for group in groups {
        // The frame around a group takes about as many bytes as two elements.
        let cost = size(group, nodes) + 2;
        used += cost;
        if used > GRAPH_PAGE_ELEMENTS && !page.is_empty() {
            pages.push(std::mem::take(&mut page));
            used = cost;
        }
        page.push(group.as_slice());
    }
    pages.push(page);
    pages
}

fn draw_group(group: &[&str], nodes: &Nodes) -> Markup {
    let applications: BTreeSet<_> = group.iter().filter_map(|key| key.split('/').next()).collect();
    let title = join_limited(&Vec::from_iter(&applications), DASHBOARD_LISTED);
    let (mut edges, mut dependencies) = (Vec::new(), Vec::new());
    for (from, key) in group.iter().enumerate() {
        for dependency in &nodes[*key].dependencies {
            edges.push((from, group.partition_point(|key| *key < dependency.name.as_str())));
            dependencies.push(dependency);
        }
    }
    let fits = size(group, nodes) <= GRAPH_PAGE_ELEMENTS;
    let Some(layout) = fits.then(|| arrange(group.len(), &edges)).flatten() else {
        let text =
            format!("These {} workloads are too many to draw; run `bargee graph`.", group.len());
        return card(&title, note(&text));
    };
    let [x, y, width, height] = bounds(&layout);
    let drawing = html! {
        div.graph tabindex="0" role="group" aria-label={ "Dependencies in " (title) } {
            svg viewBox=(format!("{x} {y} {width} {height}")) width=(width) height=(height) {
                @for (edge, dependency) in layout.edges.iter().zip(dependencies) {
                    (draw_edge(edge, dependency))
                }
                @for (key, center) in group.iter().zip(&layout.nodes) {
                    @let name = key.split_once('/').filter(|_| applications.len() == 1);
                    (draw_node(key, name.map_or(key, |(_, name)| name), &nodes[*key], *center))
                }
            }
        }
    };
    card(&title, drawing)
}

/// Returns the left, top, width and height of the rectangle around a layout.
fn bounds(layout: &Layout) -> [f64; 4] {
    let half = NODE_SIZE.scale(0.5);
    let corners = layout.nodes.iter().flat_map(|center| [center.sub(half), center.add(half)]);
    let half_label = LABEL_SIZE.scale(0.5);
    let bends = layout.edges.iter().flat_map(|edge| &edge.path);
    let points = corners.chain(
        bends.flat_map(|at| [-1.0, 1.0].map(|side| Point::new(at.x, at.y + side * half_label.y))),
    );
    let [left, top, right, bottom] =
        points.fold([f64::MAX, f64::MAX, f64::MIN, f64::MIN], |[left, top, right, bottom], at| {
            [left.min(at.x), top.min(at.y), right.max(at.x), bottom.max(at.y)]
        });
    [left - MARGIN, top - MARGIN, right - left + 2.0 * MARGIN, bottom - top + 2.0 * MARGIN]
        .map(f64::round)
}

fn draw_edge(edge: &EdgeLayout, dependency: &Dependency) -> Markup {
    let (start, end) = (edge.path[0], edge.path[edge.path.len() - 1]);
    let mut curve = format!("M{:.0} {:.0}", start.x, start.y);
    for (from, to) in edge.path.iter().zip(&edge.path[1..]) {
        let middle = (from.x + to.x) / 2.0;
        curve +=
            &format!("C{middle:.0} {:.0} {middle:.0} {y:.0} {:.0} {y:.0}", from.y, to.x, y = to.y);
    }
    let corner = edge.label.sub(LABEL_SIZE.scale(0.5));
    html! {
        g.edge.unmet[!dependency.met] {
            path.curve d=(curve) {}
            path.head d=(format!("M{:.0} {:.0}l-8-4v8z", end.x, end.y)) {}
            rect x=(corner.x.round()) y=(corner.y.round()) width=(LABEL_SIZE.x) height=(LABEL_SIZE.y) rx="10" {}
            text x=(edge.label.x.round()) y=(edge.label.y.round() + 4.0) { (dependency.condition) }
        }
    }
}

fn draw_node(key: &str, name: &str, node: &Node, center: Point) -> Markup {
    let StatusSummary { text, severity } = &node.summary;
    let corner = center.sub(NODE_SIZE.scale(0.5));
    // The same shapes as in a status badge.
    let shape = match severity {
        Severity::Ok => "M12 37a4 4 0 1 0 8 0a4 4 0 1 0-8 0",
        Severity::Progressing => "M11 37l5-5 5 5-5 5z",
        Severity::Failing => "M11 41l5-9 5 9z",
        Severity::Inactive => "M12 33h8v8h-8z",
    };
    let needs =
        node.dependencies.iter().map(|one| format!("; needs {} {}", one.name, one.condition));
    html! {
        a.node.(severity.as_str()).remote[!node.is_local] data-key=(key) data-workload=(key)
            href=[node.is_local.then(|| item_url(WORKLOADS, key))]
            transform=(format!("translate({:.0} {:.0})", corner.x, corner.y)) {
            title { (key) ": " (text) @for need in needs { (need) } }
            rect width=(NODE_SIZE.x) height=(NODE_SIZE.y) rx="8" {}
            path d=(shape) {}
            text.name x="12" y="21" { (shorten(name, NAME_CHARS)) }
            text x="26" y="41" { (text) }
        }
    }
}
