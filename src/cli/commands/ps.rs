//! Implements `bargee ps`, which lists workloads.

use crate::api::wire::{List, Reason, State, Workload};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::progress::describe_pull;
use crate::cli::text;

const HELP: &str = "\
STATE includes the result of the health check, as in 'Running(Ok) healthy'.

Examples:
  bargee ps -a
  bargee ps -o json | jq -r '.items[].name'";

/// List workloads
#[derive(clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Args {
    /// Include stopped and succeeded workloads
    #[arg(short, long)]
    all: bool,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let mut list: List<Workload> = cx.get("/v1/ms")?;
        let total = list.items.len();
        if !self.all {
            list.items
                .retain(|workload| !matches!(workload.state, State::Stopped | State::Succeeded));
        }
        if cx.format.is_structured() {
            return cx.print_data(&list);
        }
        let header =
            ["NAME", "STATE", "UP", "RESTARTS", "CPU", "MEMORY", "IMAGE", "PORTS", "MESSAGE"];
        let rows = list.items.iter().map(|workload| row(cx, workload)).collect();
        cx.print_table(header, rows)?;
        if list.items.is_empty() && total > 0 {
            cx.io.note(&format!(
                "{total} stopped or succeeded workload(s) hidden; run `bargee ps -a` to list them"
            ));
        }
        Ok(())
    }
}

fn row(cx: &Context, workload: &Workload) -> [String; 9] {
    let is_running = workload.state == State::Running && workload.started_at > 0;
    [
        workload.key(),
        workload.state_and_health(),
        if is_running { cx.age(workload.started_at) } else { String::new() },
        workload.restart_count.to_string(),
        workload.cpu_usage.map(|percent| format!("{percent:.1}%")).unwrap_or_default(),
        workload.memory_usage.map(text::bytes).unwrap_or_default(),
        workload.image.clone(),
        workload.ports.join(", "),
        message(workload),
    ]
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
