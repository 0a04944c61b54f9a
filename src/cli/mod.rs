//! The `bargee` command line: argument parsing, the API client, and output formatting.
//!
//! Data goes to stdout; errors, warnings and progress go to stderr. `main` passes in the streams
//! and the clock as an [`Io`] and exits with the returned code, so tests can run commands
//! in-process.
//!
//! Each module imports only from those to its left:
//! `text` < `style` < `error` < `io` < `output`, `client`, `manifest_files`, `contexts` < `global`
//! < `context` < `scope`, `application` < `volumes` < `project`, `input`, `wait` < `build`
//! < `commands` < `help` < `args`.

mod application;
mod args;
mod build;
mod client;
mod commands;
mod compose_checks;
mod context;
mod contexts;
mod error;
mod global;
mod help;
mod input;
mod io;
mod manifest_files;
mod output;
mod project;
mod scope;
mod style;
mod text;
mod volumes;
mod wait;

use std::ffi::OsString;

pub use self::commands::agent::AgentFlags;
pub use self::error::{CliError, Exit};
pub use self::io::{Clock, Io, LoadedConfig, Setting, SystemClock};
pub use self::style::Style;

use self::args::{Cli, ClientCommand, Command};
use self::context::Context;
use self::error::Result;
use self::global::GlobalArgs;
use self::style::Color;
use crate::os::user_dirs::RUNTIME_DIRS;

/// The next step for `main` after [`run`] returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Exit the process with the given exit status.
    Exit(Exit),
    /// Run the agent, as requested by `bargee agent`.
    Agent(Box<AgentFlags>),
}

/// Returns all commands with their options and help, for completion scripts and man pages.
pub fn definition() -> clap::Command {
    <Cli as clap::CommandFactory>::command()
}

/// Runs one command line. `args` excludes the program name.
pub fn run(args: Vec<OsString>, io: &mut Io) -> Outcome {
    let result = match args::parse(args, io.stdout_width) {
        Ok((global, command)) => dispatch(&global, command, io),
        Err(usage) if usage.use_stderr() => {
            let prefix = io.stderr_style().paint(Color::Red, "error:");
            let _ = write!(io.stderr, "{}", usage.to_string().replacen("error:", &prefix, 1));
            Err(CliError::silent(Exit::Usage))
        }
        // clap returns `--help` as an error.
        Err(help) => io.print(&help.to_string()).map(|()| Outcome::Exit(Exit::Success)),
    };
    result.unwrap_or_else(|error| {
        io.report(&error);
        Outcome::Exit(error.exit)
    })
}

fn dispatch(global: &GlobalArgs, command: Command, io: &mut Io) -> Result<Outcome> {
    if !matches!(command, Command::Client(_) | Command::Doctor(_) | Command::Login(_)) {
        global.reject_remote_options("does not apply to this command")?;
    }
    match command {
        Command::Agent(args) => return Ok(Outcome::Agent(Box::new(args.into_flags(global)))),
        Command::Validate(command) => command.run(global.format(), io)?,
        Command::Config(command) => command.run(global, io)?,
        Command::Alerts(command) => command.run(global, io)?,
        Command::Doctor(args) => args.run(global, io)?,
        Command::Login(args) => args.run(global, io)?,
        Command::Context(command) => command.run(global.format(), io)?,
        Command::Completion(args) => args.run(definition(), io)?,
        Command::Client(command) => run_client_command(global, command, io)?,
    }
    Ok(Outcome::Exit(Exit::Success))
}

fn run_client_command(global: &GlobalArgs, command: ClientCommand, io: &mut Io) -> Result {
    let client = global.client(io)?;
    let is_local = client.is_local();
    let result = command.run(&mut Context::new(client, global.format(), io));
    result.map_err(|error| match (error.exit, &error.hint) {
        (Exit::Unreachable, Some(hint)) if is_local => {
            let hint = format!("{hint}; {}", troubleshooting_hint(global, io));
            error.with_hint(hint)
        }
        _ => error,
    })
}

/// Tells the user where to find out why the agent is down.
fn troubleshooting_hint(global: &GlobalArgs, io: &Io) -> String {
    let Ok(config) = global.load_config(io) else {
        return "the configuration is invalid, see `bargee config check`".to_owned();
    };
    let log_file = config.settings.iter().find(|setting| setting.key == "log.file");
    match log_file {
        Some(Setting { value, .. }) if value.starts_with('/') => format!("see {value} for logs"),
        _ if config.socket.starts_with(RUNTIME_DIRS) => {
            "see `journalctl --user-unit bargee` for logs".to_owned()
        }
        _ => "see `journalctl -u bargee` for logs".to_owned(),
    }
}
