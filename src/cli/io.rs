//! The streams, environment, clock and configuration that `main` or a test gives to a command.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::error::{CliError, Result};
use super::style::{Color, Style};
use super::text::sanitize;
use crate::limits;
use crate::os::clock;

/// Everything a command uses from the process that runs it.
pub struct Io<'a> {
    /// Standard input, from which the CLI reads manifests, image archives and answers to prompts.
    pub stdin: &'a mut dyn Read,
    /// Standard output, which receives only a command's results, never errors or progress.
    pub stdout: &'a mut dyn Write,
    /// Standard error, which receives errors, warnings and progress.
    pub stderr: &'a mut dyn Write,
    /// Whether stdin is a terminal, so that a user can answer prompts.
    pub stdin_is_terminal: bool,
    /// The terminal's width in columns, or `None` if stdout is not a terminal.
    pub stdout_width: Option<u16>,
    /// Whether stderr is a terminal, so that progress bars can be drawn.
    pub stderr_is_terminal: bool,
    /// The environment variables of the process.
    pub env: Vec<(String, String)>,
    /// The clock for all of the CLI's timeouts and polling.
    pub clock: &'a dyn Clock,
    /// Loads the given or the default config file, or returns every error in it.
    pub load_config: &'a LoadConfig<'a>,
    /// Loads the agent's configuration, and also checks the credentials, tokens and certificates
    /// that it names.
    pub check_config: &'a LoadConfig<'a>,
}

type LoadConfig<'a> = dyn Fn(Option<&Path>) -> Result<LoadedConfig, Vec<String>> + 'a;

impl Io<'_> {
    /// Returns the value of an environment variable. An empty value counts as unset.
    pub(crate) fn env_var(&self, name: &str) -> Option<&str> {
        let (_, value) = self.env.iter().find(|(key, value)| key == name && !value.is_empty())?;
        Some(value)
    }

    /// Returns true if the terminal understands escape sequences for colors and cursor movement.
    pub(crate) fn has_ansi_terminal(&self) -> bool {
        self.env_var("TERM").is_some_and(|term| term != "dumb")
    }

    pub(crate) fn stdout_style(&self) -> Style {
        self.style(self.stdout_width.is_some())
    }

    pub(crate) fn stderr_style(&self) -> Style {
        self.style(self.stderr_is_terminal)
    }

    /// Uses colors only on a terminal, and only if `NO_COLOR` is not set (see no-color.org).
    fn style(&self, is_terminal: bool) -> Style {
        match is_terminal && self.has_ansi_terminal() && self.env_var("NO_COLOR").is_none() {
            true => Style::Colored,
            false => Style::Plain,
        }
    }

    /// Writes `text` to stdout as is, without replacing control characters.
    pub(crate) fn print(&mut self, text: &str) -> Result {
        self.stdout.write_all(text.as_bytes())?;
        Ok(self.stdout.flush()?)
    }

    /// Writes one line to stdout, with control characters replaced.
    pub(crate) fn println(&mut self, line: &str) -> Result {
        self.print(&(sanitize(line) + "\n"))
    }

    /// Writes one line to stderr, with control characters replaced. A write error does not fail the
    /// command.
    pub(crate) fn note(&mut self, line: &str) {
        let _ = writeln!(self.stderr, "{}", sanitize(line));
    }

    pub(crate) fn warn(&mut self, line: &str) {
        let prefix = self.stderr_style().paint(Color::Yellow, "warning:");
        let _ = writeln!(self.stderr, "{prefix} {}", sanitize(line));
    }

    /// Prints an error's message and hint to stderr.
    pub(crate) fn report(&mut self, error: &CliError) {
        error.report_in(self.stderr_style(), self.stderr);
    }

    /// Asks a yes-or-no question. The default is no.
    pub(crate) fn confirm(&mut self, question: &str) -> Result<bool> {
        write!(self.stderr, "{} [y/N] ", sanitize(question))?;
        self.stderr.flush()?;
        let mut answer = String::new();
        BufReader::new((&mut self.stdin).take(limits::MAX_PROMPT_REPLY_BYTES))
            .read_line(&mut answer)
            .map_err(|error| {
                CliError::failed(format!(
                    "failed to read the answer to the confirmation prompt: {error}"
                ))
            })?;
        if !answer.ends_with('\n') {
            // After Ctrl-D the cursor is still on the prompt's line.
            writeln!(self.stderr)?;
        }
        Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
    }
}

/// The agent's configuration, after applying environment variables and defaults.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadedConfig {
    /// The path of the Unix socket on which the agent serves its API.
    pub socket: PathBuf,
    /// The sockets at which the agent looks for the container engine.
    pub engine_sockets: Vec<PathBuf>,
    /// All configuration settings, in the order in which the documentation lists them.
    pub settings: Vec<Setting>,
    /// Configuration problems that do not prevent the agent from starting.
    pub warnings: Vec<String>,
}

/// One row of `bargee config show`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// The setting's dotted path in the config file, such as `api.socket`.
    pub key: String,
    /// The setting's effective value, after applying overrides and defaults.
    pub value: String,
    /// The config file, environment variable, flag or default that provided the setting's value.
    pub source: String,
}

/// A source of time that tests can replace.
pub trait Clock {
    /// Returns monotonic time in milliseconds.
    fn now_ms(&self) -> u64;
    /// Returns Unix time in milliseconds.
    fn wall_ms(&self) -> u64;
    /// Blocks the calling thread for `ms` milliseconds.
    fn sleep_ms(&self, ms: u64);
}

/// The operating system's clock, which the CLI uses outside of tests.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        clock::boot_ms()
    }

    fn wall_ms(&self) -> u64 {
        clock::wall_ms()
    }

    #[expect(clippy::disallowed_methods, reason = "a signal ends the whole CLI process")]
    fn sleep_ms(&self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
    }
}
