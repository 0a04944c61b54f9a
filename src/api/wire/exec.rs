//! Commands in containers.

use serde::{Deserialize, Serialize};

use super::is_zero;

/// A command that is to be run in a container. The answer is what it writes, in frames
/// ([`os::frames`](crate::os::frames)); the last one is an [`ExecEnd`]. A client that asked for the
/// connection itself sends frames too: standard input, and [`ExecControl`].
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct ExecBody {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// It has a standard input.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub stdin: bool,
    /// It has a terminal.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub tty: bool,
    /// Columns of that; absent: 80.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub cols: u16,
    /// Its rows; absent: 24.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows: u16,
}

/// What a client says to a command beside its input.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug, Default)]
#[serde(default)]
pub struct ExecControl {
    /// Its terminal has so many columns now.
    pub cols: u16,
    /// And so many rows.
    pub rows: u16,
    /// That was all of its input.
    pub eof: bool,
}

/// How a command ended.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ExecEnd {
    /// As in shells: 127: there is no such command, 126: it cannot be run, 128 and more: a signal
    /// ended it. Absent: nobody knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Why nobody knows.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// A command that runs.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Session {
    /// Its number, while the agent runs.
    pub id: u64,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// It has a terminal.
    pub tty: bool,
    /// The address of who asked for it, or `socket`.
    pub caller: String,
    /// Unix milliseconds.
    pub started_at: u64,
}
