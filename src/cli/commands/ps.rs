//! Implements `bargee ps`, which lists workloads.

use crate::api::wire::{List, Reason, State, Workload};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::progress::describe_pull;
use crate::cli::scope::Scope;
use crate::cli::text;
use crate::domain::ids::Source;

const HELP: &str = "\
STATE includes the result of the health check, as in 'Running(Ok) healthy'. With --cluster, each \
instance of a workload has its own row, which shows the node instead of CPU and memory usage.

Examples:
  bargee ps -a
  bargee ps -o json | jq -r '.items[].name'";

const HEADER: [&str; 10] =
    ["NAME", "STATE", "UP", "RESTARTS", "CPU", "MEMORY", "SOURCE", "IMAGE", "PORTS", "MESSAGE"];
const CLUSTER_HEADER: [&str; 8] =
    ["NAME", "NODE", "STATE", "UP", "RESTARTS", "IMAGE", "PORTS", "MESSAGE"];

/// List workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Include stopped and succeeded workloads
    #[arg(short, long)]
    all: bool,
    /// List only the workloads from this source
    #[arg(long, conflicts_with = "cluster", value_parser = Source::ALL.map(Source::as_str))]
    source: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let mut list = List { items: self.scope.list(cx)? };
        if let Some(source) = &self.source {
            list.items.retain(|workload| workload.source == *source);
        }
        let total = list.items.len();
        if !self.all {
            list.items
                .retain(|workload| !matches!(workload.state, State::Stopped | State::Succeeded));
        }
        if cx.format.is_structured() {
            return cx.print_data(&list);
        }
        let rows = list.items.iter().map(|workload| row(cx, workload));
        if self.scope.is_cluster() {
            let rows = rows.zip(&list.items).map(|(row, instance)| with_node(row, &instance.node));
            cx.print_table(CLUSTER_HEADER, rows.collect())?;
        } else {
            cx.print_table(HEADER, rows.collect())?;
        }
        if list.items.is_empty() && total > 0 {
            cx.io.note(&format!(
                "{total} stopped or succeeded workload(s) hidden; run `bargee ps{} -a` to list \
                 them",
                self.scope.flag()
            ));
        }
        Ok(())
    }
}

fn row(cx: &Context, workload: &Workload) -> [String; 10] {
    let is_running = workload.state == State::Running && workload.started_at > 0;
    [
        workload.key(),
        workload.state_and_health(),
        if is_running { cx.age(workload.started_at) } else { String::new() },
        workload.restart_count.to_string(),
        workload.cpu_usage.map(|percent| format!("{percent:.1}%")).unwrap_or_default(),
        workload.memory_usage.map(text::bytes).unwrap_or_default(),
        workload.source.clone(),
        workload.image.clone(),
        workload.ports.join(", "),
        message(workload),
    ]
}

/// Converts a row for the table of a cluster. Nodes do not report CPU and memory usage.
fn with_node(row: [String; 10], node: &str) -> [String; 8] {
    let [name, state, up, restarts, _cpu, _memory, _source, image, ports, message] = row;
    [name, node.to_owned(), state, up, restarts, image, ports, message]
}

fn message(workload: &Workload) -> String {
    let pull = workload.pull_progress.map(describe_pull).unwrap_or_default();
    // Report a failed update separately, because the workload's status message (`state_info`)
    // mentions it only if nothing else is wrong.
    let failed_update = match &workload.failed_update {
        Some(update) if workload.reason != Reason::RolledBack => {
            format!("generation {} failed: {}", update.generation, update.message)
        }
        _ => String::new(),
    };
    text::join_nonempty(&[&workload.state_info, &pull, &failed_update], "; ")
}
