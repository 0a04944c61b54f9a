//! Stacks of the agent's threads.

use serde::{Deserialize, Serialize};

use super::is_zero;

/// Where threads were.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub struct Stacks {
    /// How often it was looked.
    pub rounds: u64,
    /// What was seen.
    pub items: Vec<Stack>,
}

/// One place at which a thread was.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct Stack {
    /// The name of the thread.
    pub thread: String,
    /// `R`: it runs, `S`: it sleeps, `D`: it waits for a disk; not in a profile.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Its processor time so far, in milliseconds; not in a profile.
    #[serde(skip_serializing_if = "is_zero")]
    pub cpu_ms: u64,
    /// How often it was there.
    pub samples: u64,
    /// Addresses in the program's file, the innermost first.
    pub frames: Vec<u64>,
}
