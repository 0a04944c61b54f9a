//! `bargee debug`: where the threads of the agent are, and where they spend their time. The agent
//! tells addresses; their names are in the unstripped build, which need not be on the device.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::client::Client;
use super::console::{Console, Format};
use super::failure::Failure;
use super::table;
use super::words::{Stop, Word, Words, misuse, unknown};
use crate::api::http::query::encode;
use crate::api::wire::{Stack, Stacks};

/// Functions that a profile names.
const TOP: usize = 30;

/// What is asked for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Debug {
    /// A profile; else all threads once.
    is_profile: bool,
    /// How long a profile takes.
    seconds: String,
    /// The unstripped build; `None`: this program.
    symbols: Option<PathBuf>,
    /// What `-o json` wrote earlier, in the place of the agent.
    from: Option<PathBuf>,
}

/// Reads the words behind `debug`.
///
/// # Errors
/// They make no command.
pub fn parse(words: &mut Words) -> Result<Debug, Stop> {
    let is_profile = match words.value()?.as_deref() {
        Some(what @ ("profile" | "threads")) => what == "profile",
        Some(other) => return misuse(format!("'debug {other}' is no command")),
        None => return misuse("'debug' needs 'profile' or 'threads'"),
    };
    let mut debug = Debug { is_profile, ..Debug::default() };
    while let Some(word) = words.word()? {
        match word {
            Word::Option(option) => match option.as_str() {
                "--seconds" if is_profile => debug.seconds = words.text()?,
                "--symbols" => debug.symbols = Some(words.os()?.into()),
                "--from" => debug.from = Some(words.os()?.into()),
                other => return unknown(other),
            },
            Word::Value(value) => {
                return misuse(format!("'{}' is one word too many", value.to_string_lossy()));
            }
        }
    }
    let is_data = words.global.format != Format::Table;
    if is_data && debug.symbols.is_some() || debug.from.is_some() && !debug.seconds.is_empty() {
        return misuse(
            "--symbols is for the table, and --seconds not for what is read --from a file",
        );
    }
    Ok(debug)
}

/// Shows it.
///
/// # Errors
/// The agent's, those of the files, and those of the output.
pub fn debug(
    client: Client,
    debug: &Debug,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let stacks: Stacks = match &debug.from {
        Some(file) => {
            fs::read(file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).map_err(
                |error| Failure::failed(format!("{} cannot be read: {error}", file.display())),
            )?
        }
        None if debug.is_profile => {
            let path = format!("/v1/debug/profile?seconds={}", encode(&debug.seconds));
            client.for_many().get(&path, console)?
        }
        None => client.get("/v1/debug/threads", console)?,
    };
    if format != Format::Table {
        return console.data(format, &stacks);
    }
    let symbols = match &debug.symbols {
        Some(file) => Symbols::of(file).map_err(Failure::failed)?,
        None => Symbols::of(&std::env::current_exe()?).unwrap_or_else(|_| {
            console.note("no names are known here; `bargee debug --help` says how to get them");
            Symbols::default()
        }),
    };
    if debug.is_profile {
        profile(&stacks, &symbols, console)
    } else {
        threads(&stacks, &symbols, console)
    }
}

/// Functions, by where they begin.
#[derive(Default)]
struct Symbols(BTreeMap<u64, String>);

impl Symbols {
    /// Those of a program, as `nm` of binutils reads them, for whatever processor it is.
    fn of(file: &Path) -> Result<Self, String> {
        let output = Command::new("nm").args(["--demangle", "--defined-only"]).arg(file).output();
        let output =
            output.map_err(|error| format!("nm cannot be run: {error}; install binutils"))?;
        let symbol = |line: &str| {
            let mut words = line.splitn(3, ' ');
            let (address, kind, name) = (words.next()?, words.next()?, words.next()?);
            // What is no function ends the one before it. ARM marks code and data with `$`.
            let name = if "tTwWi".contains(kind) { name } else { "" };
            (!name.starts_with('$'))
                .then_some((u64::from_str_radix(address, 16).ok()?, name.to_owned()))
        };
        let mut symbols = Self::default();
        symbols.0.extend(String::from_utf8_lossy(&output.stdout).lines().filter_map(symbol));
        if symbols.0.is_empty() {
            return Err(format!("{} has no symbols; name the unstripped build", file.display()));
        }
        Ok(symbols)
    }

    /// The functions of a stack, the innermost first; addresses where they are not known.
    fn names(&self, stack: &Stack) -> Vec<String> {
        let name = |(depth, address): (usize, &u64)| {
            // Where a call returns to may be the next function already.
            let within = address.saturating_sub(u64::from(depth > 0));
            let found = self.0.range(..=within).next_back().filter(|(_, name)| !name.is_empty());
            found.map_or_else(|| format!("{address:#x}"), |(_, name)| name.clone())
        };
        stack.frames.iter().enumerate().map(name).collect()
    }
}

fn threads(stacks: &Stacks, symbols: &Symbols, console: &mut Console) -> Result<(), Failure> {
    for stack in &stacks.items {
        let state = match stack.state.as_str() {
            "R" => "runs",
            "S" => "sleeps",
            "D" => "waits for a disk",
            other => other,
        };
        let (name, cpu_ms) = (table::clean(&stack.thread), stack.cpu_ms);
        writeln!(console.out, "{name}: {state}, {cpu_ms} ms of processor time")?;
        for name in symbols.names(stack) {
            writeln!(console.out, "    {name}")?;
        }
    }
    Ok(console.out.flush()?)
}

fn profile(stacks: &Stacks, symbols: &Symbols, console: &mut Console) -> Result<(), Failure> {
    // Samples in a function itself, and in all that it called too.
    let mut functions: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    let mut threads: BTreeMap<&str, u64> = BTreeMap::new();
    for stack in &stacks.items {
        *threads.entry(&stack.thread).or_default() += stack.samples;
        let mut seen = BTreeSet::new();
        for (depth, name) in symbols.names(stack).into_iter().enumerate() {
            if seen.insert(name.clone()) {
                let (own, all) = functions.entry(name).or_default();
                *own += if depth == 0 { stack.samples } else { 0 };
                *all += stack.samples;
            }
        }
    }
    let (samples, rounds): (u64, _) = (threads.values().sum(), stacks.rounds);
    writeln!(console.out, "in {rounds} looks a thread was at work {samples} times")?;
    if samples == 0 {
        return Ok(());
    }
    let share = |count: u64| format!("{}%", count * 100 / samples);
    let rows: Vec<_> =
        threads.iter().map(|(name, count)| vec![share(*count), (*name).into()]).collect();
    writeln!(console.out)?;
    table::write(console.out, &["SHARE", "THREAD"], &rows)?;
    // Bargee's own say what for; those that took the time themselves say how.
    let tells = |name: &str, own: u64| own > 0 || name.contains("bargee");
    let mut ranked = BTreeSet::new();
    ranked.extend(
        functions
            .iter()
            .filter(|(name, (own, _))| tells(name, *own))
            .map(|(name, (own, all))| (*all, *own, name)),
    );
    let row =
        |(all, own, name): &(u64, u64, &String)| vec![share(*all), share(*own), (*name).clone()];
    writeln!(console.out)?;
    let rows: Vec<_> = ranked.iter().rev().take(TOP).map(row).collect();
    Ok(table::write(console.out, &["ALL", "ITSELF", "FUNCTION"], &rows)?)
}
