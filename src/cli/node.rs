//! `bargee node`: what the device has for its workloads.

use super::args::Command;
use super::client::Client;
use super::console::{Console, Format};
use super::failure::{Exit, Failure};
use super::table;
use super::verbs::rests;
use super::words::{Stop, Words, misuse};
use crate::api::wire::{NodeResources, NodeWorkload};

/// Understands what follows `node`.
///
/// # Errors
/// It makes no command.
pub fn node(words: &mut Words) -> Result<Command, Stop> {
    match words.value()?.as_deref() {
        Some("resources") => {}
        Some(other) => return misuse(format!("'node {other}' is no command")),
        None => return misuse("'node' needs 'resources'"),
    }
    Ok(Command::NodeResources { fix: words.switch("--fix")? })
}

/// Shows it, and has limits given again with `fix`.
///
/// # Errors
/// The agent's, and those of the output.
pub fn resources(
    client: &Client,
    fix: bool,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let route = "/v1/node/resources";
    let node: NodeResources = match fix {
        true => client.post(&format!("{route}:fix"), b"", console)?,
        false => client.get(route, console)?,
    };
    if format != Format::Table {
        return console.data(format, &node);
    }
    let size = |bytes: u64| table::bytes(bytes);
    let used = &node.used;
    let sums = [
        [
            "cpus".to_owned(),
            node.cpus.to_string(),
            used.bound_cpus.to_string(),
            used.cpus.to_string(),
        ],
        ["memory".to_owned(), size(node.memory), size(used.memory_reservation), size(used.memory)],
    ];
    let rows: Vec<Vec<String>> = sums.into_iter().map(Vec::from).collect();
    table::write(console.out, &["", "CAPACITY", "RESERVED", "LIMITS"], &rows)?;
    if !node.workloads.is_empty() {
        writeln!(console.out)?;
        let rows: Vec<Vec<String>> = node.workloads.iter().map(row).collect();
        let heads = ["NAME", "CPUS", "PROCESSORS", "MEMORY", "RESERVED"];
        table::write(console.out, &heads, &rows)?;
    }
    for difference in &node.differences {
        console.note(difference);
    }
    let differs = !node.differences.is_empty();
    match rests(client, console) {
        Some((why, hint)) if fix => {
            let text = format!("{why}, so no container is mended now");
            return Err(Failure::new(Exit::Conflict, text).with_hint(hint));
        }
        Some((why, _)) => console.note(&format!("{why}, so containers may lack their limits")),
        None if differs => {
            console.note(if fix { "that is being mended" } else { "--fix mends that" })
        }
        None => {}
    }
    Ok(())
}

fn row(one: &NodeWorkload) -> Vec<String> {
    let size = |bytes: Option<u64>| bytes.map(table::bytes).unwrap_or_default();
    let own = if one.bound { " (bound)" } else { "" };
    vec![
        one.name.clone(),
        one.cpus.map(|cpus| cpus.to_string()).unwrap_or_default(),
        one.cpuset.as_ref().map(|set| format!("{set}{own}")).unwrap_or_default(),
        size(one.memory),
        size(one.memory_reservation),
    ]
}
