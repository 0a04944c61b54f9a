//! JSON types for running commands in containers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// A request to run a command in a container. The response is the command's output in Docker's
/// framing, and the last frame is an `ExecResult`. A client that upgraded the connection also sends
/// frames: stdin data and `ExecControl` messages.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ExecBody {
    /// The program to run in the container, and its arguments.
    pub command: Vec<String>,
    /// The `USER[:GROUP]` to run the command as, by name or ID. Defaults to the container's user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Environment variables that are added to the container's, or replace them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The absolute path of the command's working directory. Defaults to the container's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub working_dir: Option<String>,
    /// Whether to attach the stdin of the command run in the container.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub stdin: bool,
    /// Whether to allocate a terminal for the command run in the container.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub tty: bool,
    /// Terminal width in columns. Defaults to 80.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub cols: u16,
    /// Terminal height in rows. Defaults to 24.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rows: u16,
}

/// A control message from an exec client: a terminal resize or the end of input.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ExecControl {
    /// New terminal width in columns.
    pub cols: u16,
    /// New terminal height in rows.
    pub rows: u16,
    /// Whether the client has closed the exec command's stdin.
    pub eof: bool,
}

/// The result of an exec command.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ExecResult {
    /// The exit code, following shell conventions: 127 if the command was not found, 126 if it is
    /// not executable, 128 or more if a signal killed it. Omitted if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Why the exec command's exit code is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// An exec session in progress.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ExecSession {
    /// The exec session's ID, unique until the agent restarts.
    pub id: u64,
    /// The program that the exec session runs, and its arguments.
    pub command: Vec<String>,
    /// Whether the exec session's command has a terminal.
    pub tty: bool,
    /// Address of the client that started the exec session, or `socket` for the Unix socket.
    pub client: String,
    /// When the exec session started, in Unix milliseconds.
    pub started_at: u64,
}
