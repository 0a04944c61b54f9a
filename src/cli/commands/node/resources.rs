//! Implements `bargee node resources`, which shows the capacity, reservations and
//! limits of this device or of a cluster's node.

use crate::api::wire::{NodeResources, NodeWorkload, ResourceCheck};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::output::resources::print_checks;
use crate::cli::text::bytes;
use crate::cli::wait::Blocker;
use crate::domain::ids::NodeName;

pub(super) fn show_node(cx: &mut Context, node: &NodeName, fix: bool) -> Result {
    let check: ResourceCheck =
        cx.check_or_fix(&format!("/v1/cluster/nodes/{node}/resources"), fix)?;
    if cx.format.is_structured() {
        return cx.print_data(&check);
    }
    print_checks(cx.io, &[check])
}

pub(super) fn show_local(cx: &mut Context, fix: bool) -> Result {
    let node: NodeResources =
        cx.check_or_fix("/v1/node/resources", fix).map_err(|error| match error {
            // An agent that has only the coordinator role has no resources of its own.
            ApiError::Rejected(409, _) => CliError::from(error)
                .with_hint("run `bargee node resources NODE` for a cluster's node"),
            error => error.into(),
        })?;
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

fn print_tables(cx: &mut Context, node: &NodeResources) -> Result {
    let used = &node.used;
    let totals = vec![
        ["cpus".into(), node.cpus.to_string(), used.bound_cpus.to_string(), used.cpus.to_string()],
        ["memory".into(), bytes(node.memory), bytes(used.memory_reservation), bytes(used.memory)],
        ["gpus".into(), node.gpus.len().to_string(), used.gpus.to_string(), String::new()],
        ["storage".into(), bytes(node.storage), bytes(used.storage), String::new()],
    ];
    cx.print_table(["RESOURCE", "CAPACITY", "RESERVED", "LIMITS"], totals)?;
    if node.workloads.is_empty() {
        return Ok(());
    }
    cx.io.println("")?;
    let rows = node.workloads.iter().map(workload_row).collect();
    cx.print_table(["NAME", "CPUS", "CPUSET", "MEMORY", "RESERVED", "GPUS", "STORAGE"], rows)
}

fn workload_row(workload: &NodeWorkload) -> [String; 7] {
    let bound = if workload.bound { " (bound)" } else { "" };
    [
        workload.name.clone(),
        workload.cpus.map(|cpus| cpus.to_string()).unwrap_or_default(),
        workload.cpuset.as_ref().map(|cpuset| format!("{cpuset}{bound}")).unwrap_or_default(),
        workload.memory.map(bytes).unwrap_or_default(),
        workload.memory_reservation.map(bytes).unwrap_or_default(),
        workload.gpus.join(","),
        workload.storage.map(bytes).unwrap_or_default(),
    ]
}
