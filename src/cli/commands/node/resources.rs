//! Implements `bargee node resources`, which shows the capacity, reservations and
//! limits of this device or of a cluster's node.

use crate::api::wire::{NodeResources, NodeWorkload, ResourceCheck};
use crate::cli::client::ApiError;
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::output::resources::{not_fixed, print_checks, verify_fix};
use crate::cli::text::bytes;
use crate::cli::wait::Blocker;
use crate::domain::ids::NodeName;
use crate::limits;

const LOCAL_PATH: &str = "/v1/node/resources";

pub(super) fn show_node(cx: &mut Context, node: &NodeName, fix: bool) -> Result {
    let path = format!("/v1/cluster/nodes/{node}/resources");
    let checks: [ResourceCheck; 1] = [cx.check_or_fix(&path, fix)?];
    if cx.format.is_structured() {
        cx.print_data(&checks[0])?;
    } else {
        print_checks(cx.io, &checks)?;
    }
    verify_fix(&checks, || Ok(vec![cx.get(&path)?]))
}

pub(super) fn show_local(cx: &mut Context, fix: bool) -> Result {
    let node: NodeResources = cx.check_or_fix(LOCAL_PATH, fix).map_err(|error| match error {
        // An agent that has only the coordinator role has no resources of its own.
        ApiError::Rejected(409, _) => {
            CliError::from(error).with_hint("run `bargee node resources NODE` for a cluster's node")
        }
        error => error.into(),
    })?;
    if cx.format.is_structured() {
        cx.print_data(&node)?;
        return if fix { wait_for_fix(cx, node.differences) } else { Ok(()) };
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
        None if fix => {
            wait_for_fix(cx, node.differences)?;
            cx.io.note("the agent has fixed these differences");
        }
        None => cx.io.note("hint: run `bargee node resources --fix` to fix these differences"),
    }
    Ok(())
}

/// Waits until the device reports no differences, because the agent fixes them after it responds.
fn wait_for_fix(cx: &mut Context, mut differences: Vec<String>) -> Result {
    let deadline_ms = cx.io.clock.now_ms() + limits::FIX_WAIT_MS;
    while !differences.is_empty() {
        if cx.io.clock.now_ms() >= deadline_ms {
            return Err(not_fixed(&differences));
        }
        cx.io.clock.sleep_ms(limits::FIX_POLL_MS);
        differences = cx.get::<NodeResources>(LOCAL_PATH)?.differences;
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
