//! Command errors and exit codes.

use std::io::{self, ErrorKind, Write};

use super::style::{Color, Style};
use super::text::sanitize;
use crate::util::feature::NotCompiledIn;

pub(crate) type Result<T = (), E = CliError> = std::result::Result<T, E>;

/// The exit status of a command. Scripts depend on the numeric codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// Exit code 0: the command succeeded.
    Success,
    /// Exit code 1: any failure without a more specific code.
    Failure,
    /// Exit code 2: invalid command line.
    Usage,
    /// Exit code 3: no access to the socket, a file or an API route.
    PermissionDenied,
    /// Exit code 4: no such workload, image, volume, registry or journal entry.
    NotFound,
    /// Exit code 5: the request conflicts with the current state, or is queued but blocked.
    Conflict,
    /// Exit code 10: no connection to the agent.
    Unreachable,
    /// Exit code 78, `EX_CONFIG` in `sysexits.h`: the agent cannot use its configuration or the
    /// format of its data directory, so a service manager should not restart it.
    Config,
    /// The exit code of the process that `exec` or `run` started.
    Process(u8),
}

impl Exit {
    /// Returns the numeric exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Failure => 1,
            Self::Usage => 2,
            Self::PermissionDenied => 3,
            Self::NotFound => 4,
            Self::Conflict => 5,
            Self::Unreachable => 10,
            Self::Config => 78,
            Self::Process(code) => code,
        }
    }

    pub(crate) fn from_process(code: i32) -> Self {
        Self::Process(u8::try_from(code).unwrap_or(u8::MAX))
    }

    /// Returns the code that a shell reports for a process killed by `signal`.
    pub(crate) fn from_signal(signal: i32) -> Self {
        Self::from_process(128 + signal)
    }
}

/// An error that ends a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CliError {
    pub(crate) exit: Exit,
    /// The error message, or empty if the error has been printed already.
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
}

impl CliError {
    /// Creates an error with exit code 1.
    pub fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failure, message)
    }

    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hint: None }
    }

    /// Creates an error that only sets the exit code.
    pub(crate) fn silent(exit: Exit) -> Self {
        Self::new(exit, "")
    }

    pub(crate) fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Sets the hint shown to the user if this is a "not found" error. Other errors are unchanged.
    pub(crate) fn with_not_found_hint(self, hint: &str) -> Self {
        if self.exit == Exit::NotFound { self.with_hint(hint) } else { self }
    }

    /// Prints the error's message and hint to stderr. Write errors are ignored: the exit code still
    /// signals the failure.
    pub fn report(&self, stderr: &mut dyn Write) {
        self.report_in(Style::Plain, stderr);
    }

    /// Prints the error like [`Self::report`], with a colored prefix if `style` has colors.
    pub(super) fn report_in(&self, style: Style, stderr: &mut dyn Write) {
        if !self.message.is_empty() {
            let prefix = style.paint(Color::Red, "error:");
            let _ = writeln!(stderr, "{prefix} {}", sanitize(&self.message));
        }
        if let Some(hint) = &self.hint {
            let _ = writeln!(stderr, "hint: {}", sanitize(hint));
        }
    }
}

impl From<NotCompiledIn> for CliError {
    fn from(error: NotCompiledIn) -> Self {
        Self::new(Exit::Usage, error.problem()).with_hint(error.hint())
    }
}

impl From<io::Error> for CliError {
    /// Converts an output error. A closed pipe, as in `bargee ps | head`, is not a failure.
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::BrokenPipe => Self::silent(Exit::Success),
            _ => Self::failed(format!("failed to write output: {error}")),
        }
    }
}

/// Lets a command with several targets continue after an error. The first error sets the exit code.
pub(crate) struct ErrorCollector {
    stderr_style: Style,
    first: Option<Exit>,
    hint: Option<String>,
}

impl ErrorCollector {
    pub(crate) fn new(stderr_style: Style) -> Self {
        Self { stderr_style, first: None, hint: None }
    }

    pub(crate) fn report(&mut self, error: &CliError, stderr: &mut dyn Write) {
        error.report_in(self.stderr_style, stderr);
        self.first.get_or_insert(error.exit);
    }

    /// Prints an error without its hint. [`Self::finish`] returns the first such hint, because the
    /// later errors often follow from the first.
    pub(crate) fn report_with_one_hint(&mut self, error: &CliError, stderr: &mut dyn Write) {
        self.report(&CliError::new(error.exit, &error.message), stderr);
        self.hint = self.hint.take().or_else(|| error.hint.clone());
    }

    pub(crate) fn finish(self) -> Result {
        self.first
            .map_or(Ok(()), |exit| Err(CliError { hint: self.hint, ..CliError::silent(exit) }))
    }
}
