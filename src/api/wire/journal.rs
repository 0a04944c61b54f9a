//! JSON types for the write-ahead journal.

use serde::{Deserialize, Serialize};

/// A journal entry: the record of an engine operation that the agent was about to perform.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct JournalEntry {
    /// The entry's key in the store: `/wal/<node>/<seq in 20 digits>`.
    pub key: String,
    /// The entry's sequence number, which is never reused.
    pub seq: u64,
    /// The entry type: `create-workload`, `replace-workload`, or an unrecognized value exactly as
    /// stored.
    #[serde(rename = "type")]
    pub kind: String,
    /// `create` or `remove`, for entry types that have a direction.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub direction: String,
    /// The workload's UID. Omitted if the entry cannot be parsed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`. Omitted if the workload no longer exists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// Name of the container that replaying this entry may remove.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_name: String,
    /// Name of the replacement container, for a `replace-workload` entry.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub replacement_name: String,
    /// When the entry was written, in Unix milliseconds.
    pub at: u64,
    /// Number of replay attempts so far.
    pub attempts: u32,
    /// Why the last replay attempt failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// Whether the current agent process wrote or claimed the entry, meaning that its operation is
    /// in progress or being retried.
    pub claimed: bool,
    /// The raw text of an entry that cannot be parsed. Omitted in lists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}
