//! Implements `bargee pool`, which shows the pools of a cluster's nodes.

use crate::api::wire::{List, Pool, ResourceCheck};
use crate::cli::context::Context;
use crate::cli::error::Result;
use crate::cli::output::resources::{print_checks, verify_fix};
use crate::cli::text::bytes;
use crate::domain::ids::DnsLabel;

const HELP: &str = "\
A pool exists as long as a node is in it. To put a node in a pool, run 'bargee node update NODE \
--pool POOL'.";

/// Show the pools of the cluster's nodes
#[derive(clap::Subcommand)]
#[command(after_help = HELP)]
pub(crate) enum Command {
    /// List pools
    #[command(after_help = "CPUS and MEMORY show what is reserved, and the capacity.")]
    Ls,
    /// Show the capacity and allocation of a pool's nodes
    #[command(after_help = "This is the same as 'bargee node resources NODE' for each node.")]
    Resources {
        /// Pool name
        #[arg(value_parser = DnsLabel::parse)]
        pool: DnsLabel,
        /// Derive the allocation of each node from its assignments again
        #[arg(long)]
        fix: bool,
    },
}

impl Command {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        let Self::Resources { pool, fix } = self else { return list(cx) };
        let path = format!("/v1/cluster/pools/{pool}/resources");
        let checks: List<ResourceCheck> = cx
            .check_or_fix(&path, fix)
            .map_err(|error| error.with_not_found_hint("run `bargee pool ls` to list pools"))?;
        if cx.format.is_structured() {
            cx.print_data(&checks)?;
        } else {
            print_checks(cx.io, &checks.items)?;
        }
        verify_fix(&checks.items, || Ok(cx.get::<List<ResourceCheck>>(&path)?.items))
    }
}

fn list(cx: &mut Context) -> Result {
    let pools: List<Pool> = cx.get("/v1/cluster/pools")?;
    if cx.format.is_structured() {
        return cx.print_data(&pools);
    }
    let rows = pools.items.into_iter().map(|Pool { name, nodes, nodes_up, resources }| {
        let memory = resources.allocated_memory.saturating_add(resources.other_memory);
        [
            name,
            nodes.to_string(),
            nodes_up.to_string(),
            format!("{} / {}", resources.allocated_cpus + resources.other_cpus, resources.cpus),
            format!("{} / {}", bytes(memory), bytes(resources.memory)),
        ]
    });
    cx.print_table(["NAME", "NODES", "UP", "CPUS", "MEMORY"], rows.collect())
}
