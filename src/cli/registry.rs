//! `bargee registry`: how the registries that were declared are doing, and the end of one.

use super::client::{CallError, Client};
use super::console::{Console, Format};
use super::failure::{Exit, Failure};
use super::journal::tell;
use super::table;
use super::words::{Stop, Words, misuse};
use crate::api::http::query::encode;
use crate::api::wire::{List, Registry};

/// What to do with registries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Act {
    /// List them.
    List,
    /// Take this one away.
    Remove(String),
}

/// Understands what follows `registry`.
///
/// # Errors
/// It makes no command.
pub fn act(words: &mut Words) -> Result<Act, Stop> {
    let act = match words.value()?.as_deref() {
        Some("ls") => Act::List,
        Some("rm") => match words.value()? {
            Some(name) => Act::Remove(name),
            None => return misuse("NAME is missing"),
        },
        Some(other) => return misuse(format!("'registry {other}' is no command")),
        None => return misuse("'registry' needs 'ls' or 'rm'"),
    };
    words.end()?;
    Ok(act)
}

/// Does it.
///
/// # Errors
/// The agent's, and those of the output.
pub fn registry(
    client: &Client,
    act: &Act,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let name = match act {
        Act::List => return list(client, format, console),
        Act::Remove(name) => name,
    };
    match client.delete(&format!("/v1/registries/{}", encode(name)), console) {
        Ok(done) => tell(&done, format, console),
        Err(CallError::Refused(404, detail)) => Err(Failure::new(Exit::NotFound, detail.message)
            .with_hint("`bargee registry ls` lists them")),
        Err(error) => Err(error.into()),
    }
}

fn list(client: &Client, format: Format, console: &mut Console) -> Result<(), Failure> {
    let list: List<Registry> = client.get("/v1/registries", console)?;
    if format != Format::Table {
        return console.data(format, &list);
    }
    let now = console.time.wall_ms();
    let row = |one: &Registry| {
        let since =
            if one.since == 0 { String::new() } else { table::span(now.saturating_sub(one.since)) };
        let source = one.source.clone();
        vec![one.name.clone(), one.host.clone(), source, one.last_pull.clone(), since]
    };
    let rows: Vec<Vec<String>> = list.items.iter().map(row).collect();
    table::write(console.out, &["NAME", "HOST", "SOURCE", "LAST PULL", "SINCE"], &rows)?;
    if rows.is_empty() {
        console.note("no registry is declared: images are pulled without a login");
    }
    Ok(())
}
