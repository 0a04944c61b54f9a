//! `bargee graph`: who depends on whom, and how all of them stand.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::client::Client;
use super::console::{Console, Format};
use super::failure::Failure;
use super::table;
use crate::api::wire::{Dependency, List, Workload};

/// All workloads, and those that others depend on though there are none.
#[derive(Serialize)]
struct Graph {
    workloads: Vec<Node>,
    dependencies: Vec<Edge>,
}

#[derive(Serialize)]
struct Node {
    name: String,
    /// `State(Substate)`; absent: there is no such workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    health: String,
}

/// `from` depends on `to`.
#[derive(Serialize)]
struct Edge {
    from: String,
    to: String,
    condition: String,
    met: bool,
}

/// The workloads by name.
type Workloads<'a> = BTreeMap<String, &'a Workload>;

/// Draws all workloads, each above what it depends on.
///
/// # Errors
/// The agent's, and those of the output.
pub fn graph(
    client: &Client,
    as_dot: bool,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let list: List<Workload> = client.get("/v1/ms", console)?;
    let mut all = Workloads::new();
    for one in &list.items {
        // One that is being removed gives way to the one that was declared in its place.
        if one.desired_state != "deleted" || !all.contains_key(&one.key()) {
            all.insert(one.key(), one);
        }
    }
    if format != Format::Table {
        return console.data(format, &graph_of(&all));
    }
    let text = if as_dot { dot(&graph_of(&all)) } else { tree(&all) };
    console.out.write_all(text.as_bytes())?;
    Ok(console.out.flush()?)
}

fn graph_of(all: &Workloads) -> Graph {
    let mut graph = Graph { workloads: Vec::new(), dependencies: Vec::new() };
    let mut missing = BTreeSet::new();
    for (name, one) in all {
        let (state, health) = (Some(one.full_state()), one.health.clone());
        graph.workloads.push(Node { name: name.clone(), state, health });
        for Dependency { name: to, condition, met, .. } in &one.dependencies {
            if !all.contains_key(to) {
                missing.insert(to.clone());
            }
            let (from, to, condition) = (name.clone(), to.clone(), condition.clone());
            graph.dependencies.push(Edge { from, to, condition, met: *met });
        }
    }
    let node = |name| Node { name, state: None, health: String::new() };
    graph.workloads.extend(missing.into_iter().map(node));
    graph
}

/// A line that is still to be drawn.
struct Line<'a> {
    name: &'a str,
    /// What is wanted of it by the one above.
    edge: Option<&'a Dependency>,
    /// What stands before it, and before what stands below it.
    indents: (String, String),
}

fn tree(all: &Workloads) -> String {
    let edges = all.values().flat_map(|one| &one.dependencies);
    let wanted: BTreeSet<&str> = edges.map(|edge| edge.name.as_str()).collect();
    let names = || all.keys().map(String::as_str);
    let tops = names().filter(|name| !wanted.contains(name));
    let (mut text, mut drawn) = (String::new(), BTreeSet::new());
    // The agent refuses circles. If there is one all the same, nothing of it is a top.
    for top in tops.chain(names().filter(|name| wanted.contains(name))) {
        if !drawn.contains(top) {
            let indents = (String::new(), String::new());
            draw(all, Line { name: top, edge: None, indents }, &mut drawn, &mut text);
        }
    }
    text
}

/// Draws a workload and all below it. What stands further up already is not gone into again.
fn draw<'a>(all: &Workloads<'a>, top: Line<'a>, drawn: &mut BTreeSet<&'a str>, text: &mut String) {
    let mut open = vec![top];
    while let Some(Line { name, edge, indents: (before, below) }) = open.pop() {
        let one = all.get(name);
        let again = !drawn.insert(name) && one.is_some();
        let state = one.map_or_else(|| "missing".to_owned(), |one| one.state_and_health());
        let mut line = format!("{before}{name}  {state}");
        if let Some(edge) = edge {
            let unmet = if edge.met { "" } else { ", not met" };
            line.push_str(&format!("  ({}{unmet})", edge.condition));
        }
        if again {
            line.push_str("  see above");
        }
        text.push_str(&table::clean(&line));
        text.push('\n');
        let edges = one.filter(|_| !again).map_or(&[][..], |one| &one.dependencies);
        for (at, edge) in edges.iter().enumerate().rev() {
            let (own, under) =
                if at + 1 == edges.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            let indents = (format!("{below}{own}"), format!("{below}{under}"));
            open.push(Line { name: &edge.name, edge: Some(edge), indents });
        }
    }
}

/// For Graphviz. What is missing or not met is dashed.
fn dot(graph: &Graph) -> String {
    let mut text = String::from("digraph bargee {\n  node [shape=box];\n");
    for Node { name, state, health } in &graph.workloads {
        let dashed = if state.is_some() { "" } else { ", style=dashed" };
        let state = state.as_deref().unwrap_or("missing");
        let health = if health.is_empty() { String::new() } else { format!(" {health}") };
        let label = format!("{}\\n{}", escape(name), escape(&format!("{state}{health}")));
        text.push_str(&format!("  \"{}\" [label=\"{label}\"{dashed}];\n", escape(name)));
    }
    for Edge { from, to, condition, met } in &graph.dependencies {
        let dashed = if *met { "" } else { ", style=dashed" };
        let (from, to, condition) = (escape(from), escape(to), escape(condition));
        text.push_str(&format!("  \"{from}\" -> \"{to}\" [label=\"{condition}\"{dashed}];\n"));
    }
    text.push_str("}\n");
    text
}

/// A text within quotes.
fn escape(text: &str) -> String {
    table::clean(text).replace('\\', "\\\\").replace('"', "\\\"")
}
