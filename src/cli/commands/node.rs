//! Implements `bargee node`, which shows the device's CPU and memory capacity, reservations and
//! limits.

use crate::api::wire::{NodeResources, NodeWorkload};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::text::bytes;
use crate::cli::wait::Blocker;

const RESOURCES_HELP: &str = "\
Also reports containers whose limits differ from their manifests, and damaged workload records in \
the store.";

/// Show information about this device
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// Show CPU and memory capacity, reservations and limits
    #[command(after_help = RESOURCES_HELP)]
    Resources {
        /// Reapply limits that differ and rewrite damaged records
        #[arg(long)]
        fix: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let Self::Resources { fix } = self;
        let node: NodeResources = if fix {
            cx.post("/v1/node/resources:fix", b"")?
        } else {
            cx.get("/v1/node/resources")?
        };
        if cx.format.is_structured() {
            return cx.print_data(&node);
        }
        print_tables(cx, &node)?;
        for difference in &node.differences {
            cx.io.note(difference);
        }
        match Blocker::current(cx) {
            Some(blocker) if fix => return Err(blocker.error("cannot fix container limits now")),
            Some(blocker) => {
                cx.io.warn(&format!("container limits may be out of date: {}", blocker.reason()));
            }
            None if node.differences.is_empty() => {}
            None if fix => cx.io.note("the agent is fixing these differences"),
            None => cx.io.note("hint: run `bargee node resources --fix` to fix these differences"),
        }
        Ok(())
    }
}

fn print_tables(cx: &mut Context, node: &NodeResources) -> Result {
    let used = &node.used;
    let totals = vec![
        ["cpus".into(), node.cpus.to_string(), used.bound_cpus.to_string(), used.cpus.to_string()],
        ["memory".into(), bytes(node.memory), bytes(used.memory_reservation), bytes(used.memory)],
    ];
    cx.print_table(["RESOURCE", "CAPACITY", "RESERVED", "LIMITS"], totals)?;
    if node.workloads.is_empty() {
        return Ok(());
    }
    cx.io.println("")?;
    let rows = node.workloads.iter().map(workload_row).collect();
    cx.print_table(["NAME", "CPUS", "CPUSET", "MEMORY", "RESERVED"], rows)
}

fn workload_row(workload: &NodeWorkload) -> [String; 5] {
    let bound = if workload.bound { " (bound)" } else { "" };
    [
        workload.name.clone(),
        workload.cpus.map(|cpus| cpus.to_string()).unwrap_or_default(),
        workload.cpuset.as_ref().map(|cpuset| format!("{cpuset}{bound}")).unwrap_or_default(),
        workload.memory.map(bytes).unwrap_or_default(),
        workload.memory_reservation.map(bytes).unwrap_or_default(),
    ]
}
