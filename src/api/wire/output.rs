//! The output of a workload that somebody waits for.

use serde::{Deserialize, Serialize};

/// What the agent says amid the output of a workload that somebody waits for. The last one has the
/// exit code, or says why there is none.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct OutputEvent {
    /// What follows is all that this container has written, from the beginning. It is told again
    /// after a connection to the engine broke, and when the container ran again.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_id: String,
    /// What it waits for while it does not run.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state_info: String,
    /// Lines may be missing here: the log was rotated before they were read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gap: bool,
    /// It is over, with this. 124: it ran for too long; 125 to 127: it could not be started, since
    /// there is no such command (127), or it cannot be run (126).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// What is known of its end beside that; without an exit code: why it has none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}
