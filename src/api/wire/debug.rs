//! JSON types for thread dumps, CPU profiles and memory statistics of the agent.

use serde::{Deserialize, Serialize};

use super::common::is_zero;

/// A thread dump or CPU profile of the agent.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ThreadSamples {
    /// Number of times that the agent's threads were sampled for the thread dump or CPU profile.
    pub rounds: u64,
    /// The stack traces that were seen while sampling the agent's threads.
    pub items: Vec<StackSample>,
}

/// One stack trace observed on one of the agent's threads.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct StackSample {
    /// The name of the agent thread whose stack was sampled.
    pub thread: String,
    /// Kernel thread state in a thread dump: `R` (running), `S` (sleeping) or `D` (waiting for
    /// disk). Omitted in a CPU profile.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// CPU time used by the thread so far, in milliseconds. Omitted in a profile.
    #[serde(skip_serializing_if = "is_zero")]
    pub cpu_ms: u64,
    /// Number of samples in which the thread had this stack.
    pub samples: u64,
    /// Stack frames as addresses in the executable, innermost first.
    pub frames: Vec<u64>,
}

/// The agent's own memory usage.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct AgentMemory {
    /// Bytes that are allocated on the heap, without those of C libraries such as SQLite.
    pub heap_bytes: u64,
    /// The maximum of `heapBytes` since the agent started.
    pub peak_heap_bytes: u64,
    /// Resident bytes that no file backs: all heaps, the allocator's free memory, and stacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymous_bytes: Option<u64>,
}
