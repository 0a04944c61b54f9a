//! Implements `bargee graph`, which shows the dependencies between workloads.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::api::wire::{
    Dependency, DependencyCondition, DesiredState, Health, Workload, plain_state,
};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::Format;
use crate::cli::scope::Scope;
use crate::cli::text::{on_node, sanitize};
use crate::cli::wait::instance::node_of;
use crate::limits;
use crate::util::text::join_limited;

const HELP: &str = "\
Lists each workload with its state, and its dependencies below it. A workload that appears more \
than once is expanded only the first time. Dependencies that do not exist are marked 'missing'. \
With --cluster, a dependency counts as met only if it is met for every instance.

The output formats are tree (default), dot, json and yaml.

Examples:
  bargee graph -o dot | dot -Tsvg > graph.svg";

/// Show the dependencies between workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    scope: Scope,
}

type WorkloadsByKey = BTreeMap<String, Summary>;

/// The state and the dependencies of a workload. In a cluster, they cover all of its instances.
#[derive(Default)]
struct Summary {
    state: String,
    health: Option<Health>,
    dependencies: Vec<Dependency>,
}

impl Summary {
    fn new(instances: &[Workload], format: Format) -> Self {
        let mut summary = Self::default();
        let mut nodes_by_state: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for instance in instances {
            let state = match instance.cluster {
                _ if !format.is_structured() => instance.status_text(),
                Some(_) => instance.state_and_health(),
                None => {
                    summary.health = instance.health;
                    instance.full_state()
                }
            };
            nodes_by_state.entry(state).or_default().push(node_of(instance));
            for dependency in &instance.dependencies {
                match summary.dependencies.iter_mut().find(|known| known.name == dependency.name) {
                    Some(known) => known.met &= dependency.met,
                    None => summary.dependencies.push(dependency.clone()),
                }
            }
        }
        let states = nodes_by_state
            .iter()
            .map(|(state, nodes)| on_node(state, &join_limited(nodes, limits::GRAPH_LISTED_NODES)));
        Self { state: states.collect::<Vec<_>>().join("; "), ..summary }
    }
}

/// Groups instances by workload. JSON and YAML get the API's states, and the other formats get the
/// statuses of `bargee ps`.
fn summarize(items: Vec<Workload>, format: Format) -> WorkloadsByKey {
    let mut instances_by_key: BTreeMap<String, Vec<Workload>> = BTreeMap::new();
    for item in items {
        instances_by_key.entry(item.key()).or_default().push(item);
    }
    let mut workloads = WorkloadsByKey::new();
    for (key, mut instances) in instances_by_key {
        // A workload that is being removed can share its `application/name` with its replacement.
        // The dependency graph shows the replacement.
        let is_kept = |instance: &Workload| instance.desired_state != DesiredState::Deleted;
        if instances.iter().any(is_kept) {
            instances.retain(is_kept);
        }
        workloads.insert(key, Summary::new(&instances, format));
    }
    // A dependency that has a state but is not listed runs on another node of the cluster.
    let dependencies = workloads.values().flat_map(|workload| workload.dependencies.clone());
    for Dependency { name, state, .. } in dependencies.collect::<Vec<_>>() {
        if !state.is_empty() {
            let state = if format.is_structured() { state } else { plain_state(&state, None) };
            let state = on_node(&state, "another node");
            workloads.entry(name).or_insert(Summary { state, ..Summary::default() });
        }
    }
    workloads
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let workloads = summarize(self.scope.list(cx)?, cx.format);
        match cx.format {
            Format::Json | Format::Yaml => cx.print_data(&Graph::new(&workloads)),
            Format::Dot => cx.io.print(&Graph::new(&workloads).to_dot()),
            Format::Table | Format::Tree => cx.io.print(&Tree::render(&workloads)),
        }
    }
}

#[derive(Serialize)]
struct Graph<'a> {
    workloads: Vec<Node<'a>>,
    dependencies: Vec<Edge<'a>>,
}

#[derive(Serialize)]
struct Node<'a> {
    name: &'a str,
    /// The workload's state in the dependency graph, or `None` for a dependency that does not
    /// exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health: Option<Health>,
}

/// An edge of the dependency graph: workload `from` depends on workload `to`.
#[derive(Serialize)]
struct Edge<'a> {
    from: &'a str,
    to: &'a str,
    condition: DependencyCondition,
    met: bool,
}

impl<'a> Graph<'a> {
    fn new(workloads: &'a WorkloadsByKey) -> Self {
        let mut nodes = Vec::new();
        let mut edges = Vec::new();
        let mut missing = BTreeSet::new();
        for (name, workload) in workloads {
            nodes.push(Node { name, state: Some(workload.state.clone()), health: workload.health });
            for Dependency { name: to, condition, met, .. } in &workload.dependencies {
                edges.push(Edge { from: name, to, condition: *condition, met: *met });
                if !workloads.contains_key(to) {
                    missing.insert(to.as_str());
                }
            }
        }
        nodes.extend(missing.into_iter().map(|name| Node { name, state: None, health: None }));
        Self { workloads: nodes, dependencies: edges }
    }

    /// Renders the dependency graph for Graphviz. Missing workloads and unmet dependencies are
    /// dashed.
    fn to_dot(&self) -> String {
        let escape = |text: &str| sanitize(text).replace('\\', "\\\\").replace('"', "\\\"");
        let mut dot = String::from("digraph bargee {\n  node [shape=box];\n");
        for Node { name, state, .. } in &self.workloads {
            let style = if state.is_some() { "" } else { ", style=dashed" };
            let (name, state) = (escape(name), escape(state.as_deref().unwrap_or("missing")));
            dot += &format!("  \"{name}\" [label=\"{name}\\n{state}\"{style}];\n");
        }
        for Edge { from, to, condition, met } in &self.dependencies {
            let style = if *met { "" } else { ", style=dashed" };
            let (from, to) = (escape(from), escape(to));
            dot += &format!("  \"{from}\" -> \"{to}\" [label=\"{condition}\"{style}];\n");
        }
        dot + "}\n"
    }
}

struct Tree<'a> {
    workloads: &'a WorkloadsByKey,
    expanded: BTreeSet<&'a str>,
    text: String,
}

impl<'a> Tree<'a> {
    fn render(workloads: &'a WorkloadsByKey) -> String {
        let dependencies = workloads.values().flat_map(|workload| &workload.dependencies);
        let depended_on: BTreeSet<_> = dependencies.map(|dependency| &dependency.name).collect();
        // Print the roots of the dependency tree first, then any workload not yet shown. The agent
        // rejects dependency cycles, but a cycle would have no root and would otherwise be left
        // out.
        let (roots, others): (Vec<_>, Vec<_>) =
            workloads.keys().partition(|name| !depended_on.contains(name));
        let mut tree = Self { workloads, expanded: BTreeSet::new(), text: String::new() };
        for name in roots.into_iter().chain(others) {
            if !tree.expanded.contains(name.as_str()) {
                tree.add(name, "", "");
            }
        }
        tree.text
    }

    /// Completes the current line of the dependency tree with a workload's name and state, then
    /// adds its dependencies below it.
    fn add(&mut self, name: &'a str, suffix: &str, indent: &str) {
        let workload = self.workloads.get(name);
        let state = workload.map_or("missing", |workload| &workload.state);
        self.text += &sanitize(&format!("{name}  {state}{suffix}"));
        let dependencies = match workload {
            Some(workload) if self.expanded.insert(name) => workload.dependencies.as_slice(),
            Some(_) => {
                self.text += "  see above";
                &[]
            }
            None => &[],
        };
        self.text += "\n";
        for (index, dependency) in dependencies.iter().enumerate() {
            let is_last = index + 1 == dependencies.len();
            let (branch, continuation) =
                if is_last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            let unmet = if dependency.met { "" } else { ", not met" };
            let suffix = format!("  ({}{unmet})", dependency.condition);
            self.text += &format!("{indent}{branch}");
            self.add(&dependency.name, &suffix, &format!("{indent}{continuation}"));
        }
    }
}
