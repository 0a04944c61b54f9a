//! The entry point: passes the arguments to the CLI or the agent and returns the exit code. This is
//! the only place that prints directly or ends the process.

use std::env;
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;

use bargee::agent::{self, ExitReason};
use bargee::cli::{
    self, AgentFlags, CliError, Exit, Io, LoadedConfig, Outcome, Setting, SystemClock,
};
use bargee::config::{self, Config, Flags};
use bargee::os::service_manager::ServiceManager;
use bargee::os::{ffi, terminal};
use bargee::telemetry::log::Logger;
use bargee::telemetry::log::file::LogFile;
use bargee::telemetry::sentry::{self, ErrorReporter};

#[global_allocator]
static ALLOCATOR: ffi::CountingAllocator = ffi::CountingAllocator;

fn main() -> ExitCode {
    ffi::use_one_arena();
    ffi::use_small_stacks();
    if let Some(has_succeeded) = agent::run_if_helper(env::args_os().skip(1)) {
        return if has_succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let service_manager = ServiceManager::take_from_environment();
    let exit = match run_command() {
        Outcome::Exit(exit) => exit,
        Outcome::Agent(flags) => run_agent(&flags, &service_manager),
    };
    ExitCode::from(exit.code())
}

/// Parses the command line and runs the CLI command. For the command that starts the agent, only
/// returns its parsed flags.
fn run_command() -> Outcome {
    let stdout_size = if io::stdout().is_terminal() { terminal::size() } else { None };
    let mut io = Io {
        // The standard streams are not locked, because the agent's threads log to stderr after
        // command line handling returns.
        stdin: &mut io::stdin(),
        stdout: &mut io::stdout(),
        stderr: &mut io::stderr(),
        stdin_is_terminal: io::stdin().is_terminal(),
        stdout_width: stdout_size.map(|(columns, _)| columns),
        stderr_is_terminal: io::stderr().is_terminal(),
        env: environment().collect(),
        clock: &SystemClock,
        load_config: &load_config,
        check_config: &check_config,
    };
    cli::run(env::args_os().skip(1).collect(), &mut io)
}

/// Returns all environment variables. Invalid UTF-8 is converted lossily, and is rejected later by
/// the settings where it matters.
fn environment() -> impl Iterator<Item = (String, String)> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    env::vars_os().map(move |(name, value)| (text(name), text(value)))
}

fn load_config(file: Option<&Path>) -> Result<LoadedConfig, Vec<String>> {
    let (config, warnings) = config::load(file, environment(), &Flags::default())?;
    Ok(describe_config(config, warnings))
}

fn check_config(file: Option<&Path>) -> Result<LoadedConfig, Vec<String>> {
    let (config, mut warnings) = config::load(file, environment(), &Flags::default())?;
    warnings.extend(agent::check_config_files(&config)?);
    Ok(describe_config(config, warnings))
}

fn describe_config(config: Config, warnings: Vec<String>) -> LoadedConfig {
    let setting = |(key, value, source): (&str, _, _)| Setting { key: key.into(), value, source };
    let settings = config.entries().into_iter().map(setting).collect();
    let (socket, engine_sockets) = (config.api_socket.value, config.engine_sockets.value);
    LoadedConfig { socket, engine_sockets, settings, warnings }
}

fn run_agent(flags: &AgentFlags, service_manager: &ServiceManager) -> Exit {
    let (config, warnings) = match load_agent_config(flags) {
        Ok(config) => config,
        Err(errors) => {
            fail(errors);
            return Exit::Config;
        }
    };
    let log = match start_log(&config) {
        Ok(log) => log,
        Err(error) => return fail(vec![format!("failed to start logging: {error}")]),
    };
    for warning in warnings {
        log::warn!("{warning}");
    }
    let flags = flags.clone();
    let load_config = Arc::new(move || load_agent_config(&flags));
    let exit = match agent::run(&config, load_config, service_manager) {
        Ok(ExitReason::Shutdown) => Exit::Success,
        Ok(exit_reason) => {
            log.stop();
            let error = re_exec(exit_reason, service_manager);
            return fail(vec![format!("failed to restart the agent: {error}")]);
        }
        Err(error) => {
            log::error!(target: sentry::FATAL, "{error}");
            // Also print the agent's fatal error to standard error, because a user who started the
            // agent by hand looks there and not in the log file.
            if config.log_file.value.is_some() {
                fail(vec![error.to_string()]);
            }
            if error.is_version_mismatch() { Exit::Config } else { Exit::Failure }
        }
    };
    log.stop();
    exit
}

/// Replaces this process with a new instance of the program, keeping the PID, so that no thread or
/// connection carries over. Returns only on failure.
fn re_exec(exit_reason: ExitReason, service_manager: &ServiceManager) -> io::Error {
    let mut args = env::args_os();
    // An upgrade may have replaced the executable. The original is then still available through
    // `/proc/self/exe`.
    let file = env::current_exe().ok().filter(|file| file.exists());
    let mut program = Command::new(file.unwrap_or_else(|| "/proc/self/exe".into()));
    if let Some(name) = args.next() {
        program.arg0(name);
    }
    let has_failed = exit_reason == ExitReason::MigrationFailed;
    let failures = if has_failed { agent::migration_failures().saturating_add(1) } else { 0 };
    program.env(agent::MIGRATION_FAILURES_VAR, failures.to_string());
    service_manager.pass_to(&mut program);
    program.args(args).exec()
}

fn fail(errors: Vec<String>) -> Exit {
    for error in errors {
        CliError::failed(error).report(&mut io::stderr());
    }
    Exit::Failure
}

fn load_agent_config(flags: &AgentFlags) -> Result<(Config, Vec<String>), Vec<String>> {
    config::load(flags.config.as_deref(), environment(), &flags.overrides)
}

fn start_log(config: &Config) -> io::Result<&'static Logger> {
    let file =
        config.log_file.value.clone().map(|path| LogFile::new(path, config.log_max_bytes.value));
    let dsn = config.telemetry.sentry_dsn.value.clone();
    let reports =
        dsn.map(|dsn| ErrorReporter::start(dsn, config.node.value.clone())).transpose()?;
    Logger::install(config.log_level.value, file, reports)
}
