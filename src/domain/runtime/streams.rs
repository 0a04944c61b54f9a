//! Types for streaming container logs and the input and output of commands run in a container.

use std::collections::BTreeMap;

/// A command to run in a running container, in addition to the container's main process.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ExecCommand {
    /// The program and its arguments.
    pub args: Vec<String>,
    /// The `USER[:GROUP]` to run as, by name or ID. `None` for the container's user.
    pub user: Option<String>,
    /// Environment variables that are added to the container's, or replace them.
    pub env: BTreeMap<String, String>,
    /// The absolute path of the directory to run in. `None` for the container's working directory.
    pub working_dir: Option<String>,
    /// If true, the command gets all capabilities.
    pub privileged: bool,
}

impl ExecCommand {
    /// Returns a command that runs with the container's user, environment and working directory.
    pub fn new(args: &[String]) -> Self {
        Self { args: args.to_vec(), ..Self::default() }
    }

    /// Returns true if the command has its own user, environment, working directory or privileges.
    pub fn has_overrides(&self) -> bool {
        self.user.is_some() || !self.env.is_empty() || self.working_dir.is_some() || self.privileged
    }

    /// Returns the command's own environment variables as `NAME=VALUE`.
    pub fn env_entries(&self) -> Vec<String> {
        self.env.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

/// One item of output from a command running in a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Bytes that the command wrote to standard output.
    Out(Vec<u8>),
    /// Bytes that the command wrote to standard error, or the reason why it could not be started.
    Err(Vec<u8>),
    /// The command exited with this code. As in a shell, 127 means not found, 126 means not
    /// executable, and 128 or more means killed by a signal.
    Exited(i32),
}

/// The size of a terminal in characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    /// The terminal's width, in characters per line.
    pub columns: u16,
    /// The terminal's height, in lines.
    pub rows: u16,
}

/// The streams to attach to a command in a container, in addition to its output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Attach {
    /// If true, standard input is attached to the command that runs in the container.
    pub has_input: bool,
    /// If set, the command runs in a terminal of this size, which merges standard output and
    /// standard error.
    pub terminal: Option<Size>,
}

/// One item of input for a command running in a container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Bytes for the command's standard input.
    Bytes(Vec<u8>),
    /// Closes the command's standard input.
    End,
    /// The command's terminal has a new size.
    Resized(Size),
}

/// One item read from a container's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LogItem {
    /// A log line, or part of a long one, with its timestamp in Unix nanoseconds (0 if unknown).
    Text(u64, Vec<u8>),
    /// Log lines were lost, because the log was rotated faster than it was read.
    Gap,
    /// The following log lines may repeat lines that were already delivered.
    PossibleDuplicates,
}
