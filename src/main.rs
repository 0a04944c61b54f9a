//! Arguments in, exit code out; the only place that prints and ends the process.

use std::env;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use bargee::agent::{self, End};
use bargee::cli::args::AgentFlags;
use bargee::cli::config_cmd::Loaded;
use bargee::cli::console::{Console, SystemTime};
use bargee::cli::failure::{Exit, Failure};
use bargee::cli::{self, Outcome, table};
use bargee::config::{self, Flags, Settled};
use bargee::os::log_file::LogFile;
use bargee::os::log_thread::{self, Log, Sink, Stderr};
use bargee::os::raw;
use bargee::reports::{self, Reports};
use log::{LevelFilter, Metadata, Record};

fn main() -> ExitCode {
    raw::use_one_arena();
    raw::use_small_stacks();
    let exit = match run_command() {
        Outcome::Ended(exit) => exit,
        Outcome::Agent(flags) => run_agent(&flags),
    };
    ExitCode::from(exit.code())
}

/// Runs everything but the agent.
fn run_command() -> Outcome {
    let words = env::args_os().skip(1).collect();
    let mut console = Console {
        // Not locked: the locks would outlive the console, and the agent's threads log to the last.
        input: &mut io::stdin(),
        out: &mut io::stdout(),
        err: &mut io::stderr(),
        terminal: io::stderr().is_terminal(),
        input_terminal: io::stdin().is_terminal(),
        environment: environment().collect(),
        time: &SystemTime,
        load_config: &load_config,
    };
    cli::run(words, &mut console)
}

/// The `BARGEE_` variables. What is not UTF-8 is read as far as it is, and refused where it counts.
fn environment() -> impl Iterator<Item = (String, String)> {
    env::vars_os()
        .map(|(name, value)| {
            (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
        })
        .filter(|(name, _)| name.starts_with("BARGEE_"))
}

fn load_config(file: Option<&Path>) -> Result<Loaded, Vec<String>> {
    let (settled, warnings) = config::settle(file, environment(), &Flags::default())?;
    Ok(Loaded {
        socket: settled.api_socket.value.clone(),
        settings: settled
            .entries()
            .into_iter()
            .map(|(key, value, origin)| (key.to_owned(), value, origin))
            .collect(),
        warnings,
    })
}

fn run_agent(flags: &AgentFlags) -> Exit {
    let (settled, warnings) = match settle(flags) {
        Ok(settled) => settled,
        Err(errors) => return fail(errors),
    };
    let log = match start_log(&settled) {
        Ok(log) => log,
        Err(error) => return fail(vec![format!("the log cannot be started: {error}")]),
    };
    for warning in warnings {
        log::warn!("{warning}");
    }
    let exit = match agent::run(&settled, &|| settle(flags)) {
        Ok(End::Agent) => Exit::Done,
        Ok(end @ (End::Engine | End::SameEngine)) => {
            log.stop();
            return fail(vec![format!("cannot start again: {}", start_again(end))]);
        }
        Err(error) => {
            log::error!(target: reports::FATAL, "{error}");
            // Whoever started it by hand looks here, not into a file.
            if settled.log_file.value.is_some() {
                fail(vec![error.to_string()])
            } else {
                Exit::Failed
            }
        }
    };
    log.stop();
    exit
}

/// Begins this program anew, with the same process id: no thread and no connection of before
/// reaches into what comes. It returns only if it failed.
fn start_again(end: End) -> io::Error {
    let mut words = env::args_os();
    // An upgrade may have put another file in its place; it is still there for the process.
    let file = env::current_exe().ok().filter(|file| file.exists());
    let mut program = Command::new(file.unwrap_or_else(|| "/proc/self/exe".into()));
    if let Some(name) = words.next() {
        program.arg0(name);
    }
    let failed = if end == End::SameEngine { agent::changes_failed().saturating_add(1) } else { 0 };
    program.env(agent::CHANGES_FAILED, failed.to_string());
    program.args(words).exec()
}

fn fail(errors: Vec<String>) -> Exit {
    for error in errors {
        // Where not even errors can be told, the exit code still can.
        let _ = Failure::failed(error).tell(&mut io::stderr());
    }
    Exit::Failed
}

fn settle(flags: &AgentFlags) -> Result<(Settled, Vec<String>), Vec<String>> {
    config::settle(flags.config.as_deref(), environment(), &flags.keys)
}

/// Lines on standard error or in a file: level and text, with the time in front unless the journal
/// adds it.
fn start_log(settled: &Settled) -> io::Result<Outlets> {
    let mut time: Option<fn(u64) -> String> = Some(table::utc);
    let mut spare: Option<Box<dyn Sink>> = None;
    let sink: Box<dyn Sink> = match settled.log_file.value.clone() {
        Some(path) => {
            spare = Some(Box::new(Stderr));
            Box::new(LogFile::new(path, settled.log_max_bytes.value))
        }
        None => {
            time = time.filter(|_| env::var_os("JOURNAL_STREAM").is_none());
            Box::new(Stderr)
        }
    };
    let log = log_thread::start(sink, spare, time)?;
    let filter = env_logger::Builder::new()
        // The level is `log`'s to look at, since a reload changes it.
        .filter_level(LevelFilter::Trace)
        // The HTTP client tells of every call at debug level.
        .filter_module("ureq", LevelFilter::Warn)
        .filter_module("ureq_proto", LevelFilter::Warn)
        .build();
    let dsn = settled.watching.sentry_dsn.value.clone();
    let reports = dsn.map(|dsn| Reports::start(dsn, settled.node.value.clone())).transpose()?;
    // Who looks for a bug looks there, not at standard error.
    if settled.log_file.value.is_some() || reports.is_some() {
        reports::log_panics();
    }
    let outlets = Outlets { log, reports };
    log::set_max_level(settled.log_level.value);
    log::set_boxed_logger(Box::new(Front { filter, outlets: outlets.clone() }))
        .map_err(io::Error::other)?;
    Ok(outlets)
}

/// Where what is logged goes.
#[derive(Clone)]
struct Outlets {
    log: Log,
    reports: Option<Reports>,
}

impl Outlets {
    /// Lets out what waits.
    fn stop(&self) {
        self.reports.iter().for_each(Reports::flush);
        self.log.stop();
    }
}

/// Hands what is logged to the threads that write and report it.
struct Front {
    filter: env_logger::Logger,
    outlets: Outlets,
}

impl log::Log for Front {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.filter.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        if self.filter.matches(record) {
            let Outlets { log, reports } = &self.outlets;
            log.say(record.level(), record.target(), record.args().to_string());
            reports.iter().for_each(|reports| reports.take(record));
        }
    }

    fn flush(&self) {}
}
