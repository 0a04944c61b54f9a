//! `bargee set`: other limits for what runs.

use std::time::Duration;

use serde_json::{Map, Value};

use super::args::Command;
use super::client::{CallError, Client};
use super::console::{Console, Format};
use super::failure::{Exit, Failure};
use super::verbs::rests;
use super::words::{Stop, Word, Words, misuse, text, unknown};
use crate::api::http::query::encode;
use crate::api::wire::{Applied, AppliedItem, Problem, Workload};
use crate::domain::time::Millis;
use crate::limits;

/// Options, and the field of `spec.resources` that each stands for.
const FIELDS: [(&str, &str); 6] = [
    ("--cpus", "cpus"),
    ("--memory", "memory"),
    ("--memory-reservation", "memoryReservation"),
    ("--memory-swap", "memorySwap"),
    ("--cpuset", "cpuset"),
    ("--pids", "pids"),
];

/// Other limits for a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Set {
    /// Any name of it.
    pub name: String,
    /// Fields of `spec.resources`; `null` lifts a limit.
    pub fields: Map<String, Value>,
}

/// Reads the words behind `set`.
///
/// # Errors
/// They make no command.
pub fn set(words: &mut Words) -> Result<Command, Stop> {
    let (mut name, mut fields) = (None, Map::new());
    while let Some(word) = words.word()? {
        match word {
            Word::Option(option) => match FIELDS.iter().find(|(known, _)| *known == option) {
                Some((_, field)) => drop(fields.insert((*field).to_owned(), value(&words.text()?))),
                None => return unknown(&option),
            },
            Word::Value(value) if name.is_none() => name = Some(text(value)?),
            Word::Value(_) => return misuse("only one NAME at a time"),
        }
    }
    match name {
        None => misuse("NAME is missing"),
        Some(_) if fields.is_empty() => misuse("nothing to set is named, as --memory 64Mi"),
        Some(name) => Ok(Command::Set(Set { name, fields })),
    }
}

/// As it would stand in a manifest. The agent says what is wrong with it.
fn value(text: &str) -> Value {
    if text == "none" {
        return Value::Null;
    }
    let number = serde_json::from_str(text).ok().filter(Value::is_number);
    number.unwrap_or_else(|| Value::String(text.to_owned()))
}

/// Declares the limits and waits until the container has them.
///
/// # Errors
/// They were refused, by the agent or by the engine.
pub fn carry_out(
    client: &Client,
    set: &Set,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let body = serde_json::to_vec(&set.fields)
        .map_err(|error| Failure::failed(format!("the limits cannot be sent: {error}")))?;
    let path = format!("/v1/ms/{}/set", encode(&set.name));
    let applied: Applied = match client.post(&path, &body, console) {
        Ok(applied) => applied,
        Err(CallError::Refused(422, detail)) => {
            // There is no file, and no line in it.
            let problems: Vec<Problem> = detail.read().unwrap_or_default();
            let each = problems.iter().map(|one| format!("{}: {}", one.field, one.message));
            let text = each.collect::<Vec<_>>().join("; ");
            return Err(Failure::failed(if text.is_empty() { detail.message } else { text }));
        }
        Err(error) => return Err(error.into()),
    };
    applied.warnings.iter().for_each(|warning| console.note(&format!("warning: {warning}")));
    for item in &applied.items {
        wait(client, item, console)?;
        if format == Format::Table {
            let (key, change, generation) = (&item.key, &item.change, item.generation);
            writeln!(console.out, "{key} {change} (generation {generation})")?;
        }
    }
    if format != Format::Table {
        console.data(format, &applied)?;
    }
    Ok(console.out.flush()?)
}

const NOT_NOW: &str =
    "it does not run and is given them when it does; `bargee inspect` tells of a refusal then";

/// Waits until the container has what `item` declared. One that does not run has it with its next
/// start.
fn wait(client: &Client, item: &AppliedItem, console: &mut Console) -> Result<(), Failure> {
    let begin = console.time.now_ms();
    loop {
        let path = format!("/v1/ms/{}", encode(&item.uid));
        let workload: Workload = client.get(&path, console)?;
        if workload.generation > item.generation {
            let key = &item.key;
            let own = format!("generation {} was refused: ", item.generation);
            // An engine that refuses those of before, too, has the last word.
            let any = Some(&*workload.last_error).filter(|why| why.starts_with("limit container"));
            return Err(match workload.last_error.strip_prefix(&own).or(any) {
                Some(why) => Failure::failed(format!("{key}: its limits stay as they were: {why}")),
                None => Failure::failed(format!("{key}: it was declared anew meanwhile"))
                    .with_hint("`bargee node resources` shows which limits hold"),
            });
        }
        if workload.observed_generation >= item.generation {
            return Ok(());
        }
        if workload.state != "Running" {
            console.note(NOT_NOW);
            return Ok(());
        }
        let waited_ms = console.time.now_ms() - begin;
        if waited_ms >= limits::ENGINE_POLL_INTERVAL_MS
            && let Some((why, hint)) = rests(client, console)
        {
            let text = format!("{}: {why}, and its limits are changed after that", item.key);
            return Err(Failure::new(Exit::Conflict, text).with_hint(hint));
        }
        if waited_ms >= limits::TASK_WAIT_MS {
            let waited = Millis(limits::TASK_WAIT_MS);
            let why =
                format!("{}: not changed after {waited}; the agent goes on with it", item.key);
            return Err(Failure::failed(why));
        }
        console.time.pause(Duration::from_millis(limits::SET_POLL_MS));
    }
}
