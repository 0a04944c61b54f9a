//! `bargee logs` and `events`: what is read as it comes.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

use super::client::Client;
use super::console::{Console, Format};
use super::failure::Failure;
use super::table;
use super::tree::Tree;
use super::words::{Stop, Word, Words, misuse, text, unknown};
use crate::api::http::query::encode;
use crate::api::wire::Transition;
use crate::domain::time::{Millis, rfc3339};
use crate::limits;

/// Which lines of whose log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Logs {
    name: String,
    follow: bool,
    tail: Option<u64>,
    since: Option<Since>,
    timestamps: bool,
}

/// A point in time as people name it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Since {
    Ago(Millis),
    UnixMs(u64),
}

/// Which transitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Events {
    follow: bool,
    /// Only those with a higher number.
    since: u64,
}

/// Reads the words behind `logs`.
///
/// # Errors
/// They make no command.
pub fn parse_logs(words: &mut Words) -> Result<Logs, Stop> {
    let (mut name, mut logs) = (None, Logs::default());
    while let Some(word) = words.word()? {
        match word {
            Word::Option(option) => match option.as_str() {
                "-f" | "--follow" => logs.follow = true,
                "-n" | "--tail" => logs.tail = lines(&words.text()?)?,
                "--since" => logs.since = Some(since(&words.text()?)?),
                "-t" | "--timestamps" => logs.timestamps = true,
                other => return unknown(other),
            },
            Word::Value(value) if name.is_none() => name = Some(text(value)?),
            Word::Value(_) => return misuse("only one NAME at a time"),
        }
    }
    name.map_or_else(|| misuse("NAME is missing"), |name| Ok(Logs { name, ..logs }))
}

fn lines(value: &str) -> Result<Option<u64>, Stop> {
    match value.parse() {
        Ok(lines) => Ok(Some(lines)),
        Err(_) if value == "all" => Ok(None),
        Err(_) => misuse(format!("--tail {value}: must be a number of lines or 'all'")),
    }
}

fn since(value: &str) -> Result<Since, Stop> {
    let at = || rfc3339::unix_ns(value).map(|ns| Since::UnixMs(ns / 1_000_000));
    let wrong = || misuse(format!("--since {value}: must be like 10m, or 2026-11-30T12:00:00Z"));
    Millis::parse(value).map(Since::Ago).or_else(at).map_or_else(wrong, Ok)
}

/// Reads the words behind `events`.
///
/// # Errors
/// They make no command.
pub fn parse_events(words: &mut Words) -> Result<Events, Stop> {
    let mut events = Events::default();
    while let Some(word) = words.word()? {
        match word {
            Word::Option(option) if matches!(option.as_str(), "-f" | "--follow") => {
                events.follow = true
            }
            Word::Option(option) if option == "--since" => {
                let value = words.text()?;
                let wrong = |_| misuse(format!("--since {value}: must be the number of an event"));
                events.since = value.parse().or_else(wrong)?;
            }
            Word::Option(option) => return unknown(&option),
            Word::Value(_) => return misuse("events takes no names"),
        }
    }
    Ok(events)
}

/// Writes the log of a workload, byte by byte as it was written.
///
/// # Errors
/// The agent's, and those of the output.
pub fn logs(client: &Client, logs: &Logs, console: &mut Console) -> Result<(), Failure> {
    let Logs { name, follow, tail, since, timestamps } = logs;
    let since = since.map(|since| match since {
        Since::Ago(span) => console.time.wall_ms().saturating_sub(span.0),
        Since::UnixMs(at) => at,
    });
    // An empty value is as none.
    let [tail, since] = [*tail, since].map(|n| n.map(|n| n.to_string()).unwrap_or_default());
    let query = format!("follow={follow}&tail={tail}&since={since}&timestamps={timestamps}");
    let path = format!("/v1/ms/{}/logs?{query}", encode(name));
    let mut log = client.stream(&path, console)?;
    let mut piece = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match log.read(&mut piece) {
            Ok(0) => return Ok(()),
            Ok(length) => {
                console.out.write_all(&piece[..length])?;
                console.out.flush()?;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(broke_off("log", &error)),
        }
    }
}

/// A stream ended before its end.
pub fn broke_off(what: &str, error: &io::Error) -> Failure {
    Failure::failed(format!("the {what} broke off: {error}"))
        .with_hint("`bargee status` says whether the agent and its engine are well")
}

/// Writes transitions, one a line.
///
/// # Errors
/// The agent's, and those of the output.
pub fn events(
    client: &Client,
    Events { follow, mut since }: Events,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let stream = client.stream(&format!("/v1/events?follow={follow}&since={since}"), console)?;
    for line in BufReader::new(stream).lines() {
        let line = line.map_err(|error| broke_off("event stream", &error))?;
        // A sign of life.
        if line.is_empty() {
            continue;
        }
        let (seq, text) =
            event(&line, format).map_err(|error| broke_off("event stream", &error))?;
        if since != 0 && seq > since + 1 {
            console.note(&format!(
                "events may be missing after {since}: they are not kept, or the agent crashed"
            ));
        }
        since = seq;
        console.out.write_all(text.as_bytes())?;
        console.out.flush()?;
    }
    Ok(())
}

fn event(line: &str, format: Format) -> io::Result<(u64, String)> {
    let event: Transition = serde_json::from_str(line)?;
    let text = match format {
        Format::Json => format!("{line}\n"),
        Format::Yaml => format!("---\n{}", serde_json::from_str::<Tree>(line)?.to_yaml()),
        Format::Table => sentence(&event),
    };
    Ok((event.seq, text))
}

fn sentence(event: &Transition) -> String {
    let from = if event.from.is_empty() { "new" } else { &event.from };
    let info = if event.info.is_empty() { String::new() } else { format!("  {}", event.info) };
    let health = if event.health.is_empty() { String::new() } else { format!(" {}", event.health) };
    let (at, key, to) = (table::utc(event.at), &event.key, &event.to);
    let (seq, cause) = (event.seq, &event.cause);
    let line = format!("{seq}  {at}  {key}  {from} -> {to}{health}  [{cause}]{info}");
    format!("{}\n", table::clean(&line))
}
