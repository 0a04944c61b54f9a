//! Prints the capacity and allocation of a cluster's nodes, for `node resources` and `pool
//! resources`.

use super::print_table;
use crate::api::wire::ResourceCheck;
use crate::cli::error::Result;
use crate::cli::io::Io;
use crate::cli::text::bytes;

/// Prints the nodes' resources as a table, and their differences to stderr.
pub(crate) fn print_checks(io: &mut Io, checks: &[ResourceCheck]) -> Result {
    let rows = checks.iter().flat_map(|ResourceCheck { node, resources, .. }| {
        let row = |name: &str, [capacity, cluster, other]: [String; 3]| {
            [node.clone(), name.to_owned(), capacity, cluster, other]
        };
        let cpus = [resources.cpus as f64, resources.allocated_cpus, resources.other_cpus];
        let memory = [resources.memory, resources.allocated_memory, resources.other_memory];
        let gpus = [resources.gpus, resources.allocated_gpus, resources.other_gpus];
        let storage = [resources.storage, resources.allocated_storage, resources.other_storage];
        [
            row("cpus", cpus.map(|cpus| cpus.to_string())),
            row("memory", memory.map(bytes)),
            row("gpus", gpus.map(|gpus| gpus.to_string())),
            row("storage", storage.map(bytes)),
        ]
    });
    print_table(io, ["NODE", "RESOURCE", "CAPACITY", "CLUSTER", "OTHER"], rows.collect())?;
    for check in checks {
        print_differences(io, check);
    }
    if checks.iter().any(|check| check.fixed) {
        io.note("the leader has derived the allocation from the assignments again");
    }
    Ok(())
}

fn print_differences(io: &mut Io, check: &ResourceCheck) {
    let node = &check.node;
    let containers = check.engine_check.as_ref().map_or(&[][..], |own| &own.differences);
    for difference in check.differences.iter().chain(containers) {
        io.note(&format!("{node}: {difference}"));
    }
    if !containers.is_empty() {
        io.note(&format!(
            "hint: run `bargee node resources --fix` on {node} to fix its containers"
        ));
    }
    if !check.engine_check_error.is_empty() {
        io.warn(&format!("{node}: containers were not checked: {}", check.engine_check_error));
    }
}
