//! JSON types for the output stream of a workload started by `bargee run`.

use serde::{Deserialize, Serialize};

/// A message from the agent within the output stream of `bargee run`. The last message carries the
/// exit code or explains why there is none.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct OutputEvent {
    /// The ID of the container whose output the agent is about to stream from the beginning. The
    /// agent sends the ID again after the container restarts or the connection to the engine
    /// breaks.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_id: String,
    /// The reason why the workload is not running yet.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_info: String,
    /// Whether output lines may be missing at this point in the stream, because the container's log
    /// was rotated before they were read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gap: bool,
    /// The exit code of a workload started by `bargee run`, once it has finished. 124 means that it
    /// timed out. 125 to 127 mean that it could not start: 126 if the command is not executable,
    /// 127 if it was not found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// Additional information about how a workload started by `bargee run` ended, or why it has no
    /// exit code.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}
