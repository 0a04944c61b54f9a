//! Implements `bargee debug`, which shows the agent's thread stacks, a CPU profile or its memory
//! usage. The agent reports raw addresses; this command resolves them with the symbols of an
//! unstripped build, which does not have to be on the device.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{env, fs, process};

use crate::api::http::query::encode;
use crate::api::wire::{AgentMemory, StackSample, ThreadSamples};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Result};
use crate::cli::output::Format;
use crate::limits;
use crate::util::human;

const MAX_FUNCTIONS_LISTED: usize = 30;

const HELP: &str = "\
Requires 'debug: true' in the agent's configuration.

Release binaries have no symbols. Save the JSON output on the device, then read it on a machine \
that has bargee-ARCH.debug from the same build:
  bargee debug profile -o json > profile.json
  bargee debug profile --from profile.json --symbols bargee-aarch64.debug";

/// Show the agent's thread stacks, a CPU profile or its memory usage
#[derive(clap::Subcommand)]
#[command(after_help = HELP)]
pub(crate) enum Command {
    #[command(flatten)]
    Stacks(StackCommand),
    /// Show how much memory the agent has allocated
    Memory,
}

#[derive(clap::Subcommand)]
pub(crate) enum StackCommand {
    /// Show the current stack of each thread
    Threads(Source),
    /// Sample the threads and show where they spend their time
    Profile {
        /// Sampling time, 300 at most [default: 30]
        #[arg(long, value_name = "N", conflicts_with = "from")]
        seconds: Option<String>,
        #[command(flatten)]
        source: Source,
    },
}

#[derive(clap::Args)]
pub(crate) struct Source {
    /// Read function names from this unstripped binary (requires nm)
    #[arg(long, value_name = "FILE")]
    symbols: Option<PathBuf>,
    /// Read saved '-o json' output instead of asking the agent
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
}

impl Command {
    pub(crate) fn validate(&self, format: Option<Format>) -> Result<(), &'static str> {
        if let Self::Stacks(command) = self
            && command.source().symbols.is_some()
            && format.is_some_and(Format::is_structured)
        {
            return Err("'--symbols' cannot be used with JSON or YAML output");
        }
        Ok(())
    }

    pub(crate) fn run(self, cx: &mut Context) -> Result {
        match self {
            Self::Stacks(command) => command.run(cx),
            Self::Memory => print_memory(cx),
        }
    }
}

fn print_memory(cx: &mut Context) -> Result {
    let memory: AgentMemory = cx.get("/v1/debug/memory")?;
    let mut fields = vec![
        ("Heap:", human::bytes(memory.heap_bytes)),
        ("Peak heap:", human::bytes(memory.peak_heap_bytes)),
    ];
    fields.extend(memory.anonymous_bytes.map(|bytes| ("Anonymous:", human::bytes(bytes))));
    cx.print_data_or_fields(&memory, fields)
}

impl StackCommand {
    fn run(self, cx: &mut Context) -> Result {
        let stacks = self.load_stacks(cx)?;
        if cx.format.is_structured() {
            return cx.print_data(&stacks);
        }
        let symbols = match &self.source().symbols {
            Some(binary) => Symbols::read(binary)?,
            None => {
                // A remote agent may run another build, whose symbol addresses differ from this
                // binary's.
                let binary = cx.client.is_local().then(env::current_exe).transpose()?;
                binary.and_then(|binary| Symbols::read(&binary).ok()).unwrap_or_else(|| {
                    cx.io.warn("no symbols available; see `bargee debug --help`");
                    Symbols::default()
                })
            }
        };
        match self {
            Self::Threads(_) => print_threads(cx, &stacks, &symbols),
            Self::Profile { .. } => print_profile(cx, &stacks, &symbols),
        }
    }

    fn source(&self) -> &Source {
        let (Self::Threads(source) | Self::Profile { source, .. }) = self;
        source
    }

    fn load_stacks(&self, cx: &mut Context) -> Result<ThreadSamples> {
        if let Some(file) = &self.source().from {
            let stacks = fs::read(file).and_then(|json| Ok(serde_json::from_slice(&json)?));
            return stacks.map_err(|error| {
                CliError::failed(format!("failed to read {}: {error}", file.display()))
            });
        }
        match self {
            Self::Threads(_) => Ok(cx.get("/v1/debug/threads")?),
            Self::Profile { seconds, .. } => {
                cx.client.set_timeout_ms(limits::CLI_IMAGE_TIMEOUT_MS);
                let seconds = encode(seconds.as_deref().unwrap_or_default());
                Ok(cx.get(&format!("/v1/debug/profile?seconds={seconds}"))?)
            }
        }
    }
}

/// A binary's symbol table: function names by start address. `None` marks a data symbol, which ends
/// the preceding function.
#[derive(Default)]
struct Symbols(BTreeMap<u64, Option<String>>);

impl Symbols {
    /// Reads the symbol table of `binary` with `nm`, which can read binaries of any architecture.
    fn read(binary: &Path) -> Result<Self> {
        let mut nm = process::Command::new("nm");
        let output = nm.args(["--demangle", "--defined-only"]).arg(binary).output();
        let output = output.map_err(|error| {
            CliError::failed(format!("failed to run nm: {error}")).with_hint("install binutils")
        })?;
        let output = String::from_utf8_lossy(&output.stdout);
        let symbols: BTreeMap<_, _> = output.lines().filter_map(parse_nm_line).collect();
        if symbols.is_empty() {
            return Err(CliError::failed(format!("{} has no symbols", binary.display()))
                .with_hint("pass the unstripped binary to --symbols"));
        }
        Ok(Self(symbols))
    }

    /// Returns the functions of `stack`, innermost first. Unknown functions appear as addresses.
    fn resolve(&self, stack: &StackSample) -> Vec<String> {
        let resolve = |(depth, address): (usize, &u64)| {
            // Look up a stack frame's return address minus one, because the address points after
            // the call and possibly into the next function.
            let call_site = address.saturating_sub(u64::from(depth > 0));
            match self.0.range(..=call_site).next_back() {
                Some((_, Some(name))) => name.clone(),
                _ => format!("{address:#x}"),
            }
        };
        stack.frames.iter().enumerate().map(resolve).collect()
    }
}

fn parse_nm_line(line: &str) -> Option<(u64, Option<String>)> {
    let mut fields = line.splitn(3, ' ');
    let (address, kind, name) = (fields.next()?, fields.next()?, fields.next()?);
    let is_function = "tTwWi".contains(kind);
    // Skip ARM mapping symbols such as `$x` and `$d`: they occur inside functions and would hide
    // the function's name.
    if is_function && name.starts_with('$') {
        return None;
    }
    Some((u64::from_str_radix(address, 16).ok()?, is_function.then(|| name.to_owned())))
}

fn print_threads(cx: &mut Context, stacks: &ThreadSamples, symbols: &Symbols) -> Result {
    for stack in &stacks.items {
        let state = match stack.state.as_str() {
            "R" => "running",
            "S" => "sleeping",
            "D" => "waiting for I/O",
            other => other,
        };
        cx.io.println(&format!("{}: {state}, {} ms CPU time", stack.thread, stack.cpu_ms))?;
        for function in symbols.resolve(stack) {
            cx.io.println(&format!("    {function}"))?;
        }
    }
    Ok(())
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Samples {
    /// The number of CPU profile samples in a function or in anything that it called.
    total: u64,
    own: u64,
}

fn print_profile(cx: &mut Context, stacks: &ThreadSamples, symbols: &Symbols) -> Result {
    let mut threads: BTreeMap<&str, u64> = BTreeMap::new();
    let mut functions: BTreeMap<String, Samples> = BTreeMap::new();
    for stack in &stacks.items {
        *threads.entry(&stack.thread).or_default() += stack.samples;
        let names = symbols.resolve(stack);
        if let Some(innermost) = names.first() {
            functions.entry(innermost.clone()).or_default().own += stack.samples;
        }
        // In the CPU profile's totals, a recursive function counts only once per sampled stack.
        for name in BTreeSet::from_iter(names) {
            functions.entry(name).or_default().total += stack.samples;
        }
    }
    let samples: u64 = threads.values().sum();
    cx.io.println(&format!("{samples} samples of running threads in {} rounds", stacks.rounds))?;
    if samples == 0 {
        return Ok(());
    }
    let percent = |count: u64| format!("{}%", count * 100 / samples);

    let rows = threads.into_iter().map(|(name, count)| [percent(count), name.to_owned()]);
    cx.io.println("")?;
    cx.print_table(["SHARE", "THREAD"], rows.collect())?;

    // Omit library functions that only call other functions from the CPU profile, because they
    // would crowd out the interesting ones.
    functions.retain(|name, samples| samples.own > 0 || name.contains("bargee"));
    let mut ranked: Vec<_> = functions.into_iter().collect();
    ranked.sort_by_key(|(_, samples)| *samples);
    let top = ranked.into_iter().rev().take(MAX_FUNCTIONS_LISTED);
    let rows = top.map(|(name, samples)| [percent(samples.total), percent(samples.own), name]);
    cx.io.println("")?;
    cx.print_table(["TOTAL", "SELF", "FUNCTION"], rows.collect())
}
