//! Prints the capacity and allocation of a cluster's nodes, for `node resources` and `pool
//! resources`.

use super::print_table;
use crate::api::wire::ResourceCheck;
use crate::cli::error::{CliError, Result};
use crate::cli::io::Io;
use crate::cli::text::bytes;
use crate::util::text::{count_of, join_limited};

/// Maximum number of remaining differences that an error lists.
const MAX_LISTED: usize = 5;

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

/// Fails if a difference remains after a `--fix`. Its response, `checks`, lists the differences
/// from before the repair, so `check_again` is called if there were any.
pub(crate) fn verify_fix(
    checks: &[ResourceCheck],
    check_again: impl FnOnce() -> Result<Vec<ResourceCheck>>,
) -> Result {
    if checks.iter().all(|check| !check.fixed || differences(check).next().is_none()) {
        return Ok(());
    }
    let remaining: Vec<String> = check_again()?.iter().flat_map(differences).collect();
    if remaining.is_empty() { Ok(()) } else { Err(not_fixed(&remaining)) }
}

/// Returns the error of a `--fix` after which the differences `remaining` still exist.
pub(crate) fn not_fixed(remaining: &[String]) -> CliError {
    let count = count_of(remaining.len(), "difference remains", "differences remain");
    CliError::failed(format!("{count}: {}", join_limited(remaining, MAX_LISTED)))
}

/// Returns the differences in a node's allocation and containers, each with the node's name.
fn differences(check: &ResourceCheck) -> impl Iterator<Item = String> {
    let containers = check.engine_check.iter().flat_map(|own| &own.differences);
    check.differences.iter().chain(containers).map(|text| format!("{}: {text}", check.node))
}

fn print_differences(io: &mut Io, check: &ResourceCheck) {
    let node = &check.node;
    for difference in differences(check) {
        io.note(&difference);
    }
    if check.engine_check.as_ref().is_some_and(|own| !own.differences.is_empty()) {
        io.note(&format!(
            "hint: run `bargee node resources --fix` on {node} to fix its containers"
        ));
    }
    if !check.engine_check_error.is_empty() {
        io.warn(&format!("{node}: containers were not checked: {}", check.engine_check_error));
    }
}
