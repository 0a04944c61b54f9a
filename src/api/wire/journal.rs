//! JSON types for the journal in which the agent records container operations before performing
//! them.

use serde::{Deserialize, Serialize};

/// A journal entry: the record of an engine operation that the agent was about to perform.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct JournalEntry {
    /// The journal entry's key in the store: `/wal/<node>/<seq in 20 digits>`.
    pub key: String,
    /// The journal entry's sequence number, which is never reused.
    pub seq: u64,
    /// The journal entry's type: `create-workload`, `replace-workload`, or an unrecognized value
    /// exactly as stored.
    #[serde(rename = "type")]
    pub kind: String,
    /// Whether the operation of a `create-workload` entry was to `create` or `remove` a container.
    /// Omitted for other types.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub direction: String,
    /// The UID of the workload that the journal entry concerns. Omitted if the entry cannot be
    /// parsed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The workload's `application/name`. Omitted if the workload no longer exists.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// Name of the container that may be removed when the journal entry is replayed to clean up an
    /// interrupted operation.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container_name: String,
    /// Name of the new container, if the journal entry records a container replacement
    /// (`replace-workload`).
    #[serde(skip_serializing_if = "String::is_empty")]
    pub replacement_name: String,
    /// When the journal entry was written, in Unix milliseconds.
    pub at: u64,
    /// Number of attempts so far to replay the journal entry.
    pub attempts: u32,
    /// Why the last attempt to replay the journal entry failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// Whether the running agent process is performing or retrying the container operation that
    /// this journal entry records.
    pub claimed: bool,
    /// The raw text of a journal entry that cannot be parsed. Omitted when entries are listed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub text: String,
}

/// An entry in a coordinator's journal: an operation that takes several transactions of the cluster
/// store, and has not finished.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterJournalEntry {
    /// The address of the coordinator that wrote the entry.
    pub coordinator: String,
    /// The entry's number in that coordinator's journal.
    pub seq: u64,
    /// The operation, such as `replace-workload`. Empty if the entry is damaged.
    #[serde(rename = "type")]
    pub kind: String,
    /// The apply, workload or nodes that the operation concerns. Omitted if that is unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub object: String,
    /// Why the entry cannot be replayed. Omitted unless it cannot.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}
