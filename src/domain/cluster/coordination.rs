//! The values with which coordinators register, elect a leader, and commit and journal changes.

use serde::{Deserialize, Serialize};

use crate::domain::ids::{NodeName, Token, Uid, WorkloadKey};

/// The version of the cluster store's key layout. A coordinator refuses to use a cluster store with
/// a higher version. Version 2 has a CA and members, which an older coordinator would ignore.
/// Version 3 has secrets and per-node values, which an older leader would take from the nodes.
pub const SCHEMA_VERSION: u32 = 3;

/// Identifies a cluster. The first coordinator that finds the store empty writes it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Meta {
    /// The [`SCHEMA_VERSION`] that a coordinator must support.
    pub schema: u32,
    /// The cluster's random ID.
    pub cluster: Token,
}

/// Why coordinators neither serve nor change a cluster store.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Halt {
    /// A restore has begun and not finished. The token fences off other restores.
    Restoring(Token),
    /// A final backup stopped the store at this time, in milliseconds since the Unix epoch.
    Retired(u64),
}

/// The coordinator that holds a leased key: its registration, the leadership, or the lock for
/// replaying a coordinator's journal.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The address under which the coordinator registers.
    pub address: String,
    /// Differs each time the key is acquired, so that it fences off earlier holders. A registration
    /// has the same token for as long as the coordinator's process runs.
    pub token: Token,
}

/// The commit point of the desired state. Every change to a workload, registry or node replaces
/// this value with a compare-and-swap, which fails if another change was committed since
/// validation.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct ApplyHead {
    /// The ID of the latest committed apply.
    pub apply: Token,
    /// The number of committed applies.
    pub revision: u64,
    /// True while the apply's staged objects are still being copied from `staged/` to their final
    /// keys. Until then the staged values are the valid ones, and no other apply can commit.
    pub staged: bool,
}

impl ApplyHead {
    /// Returns the `apply/head` value that commits `apply` after `previous`.
    pub fn after(previous: Option<&Self>, apply: Token, staged: bool) -> Self {
        let revision = previous.map_or(0, |previous| previous.revision).saturating_add(1);
        Self { apply, revision, staged }
    }
}

/// The size of a staged apply (one too large for a single transaction) that is in progress. Used
/// only for status output.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Processing {
    /// The number of objects that the apply changes.
    pub count: usize,
}

/// An entry in a coordinator's write-ahead journal. It is written before an operation that takes
/// several transactions, so that the operation can be finished or undone after a crash.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct JournalEntry {
    /// The coordinator process that may continue the operation. A coordinator that replays the
    /// entry first makes itself the owner, which makes all further writes of the previous owner
    /// fail.
    pub owner: Token,
    /// The operation that was about to begin.
    #[serde(flatten)]
    pub event: JournalEvent,
    /// Why the last replay failed. Stored, so that every coordinator can show it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// An operation in a coordinator's journal.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum JournalEvent {
    /// A staged apply that only creates objects. Replay finishes it if it was committed, and
    /// otherwise discards it.
    CreateWorkload { apply: Token },
    /// A staged apply that changes or removes objects. Replayed like `CreateWorkload`.
    ReplaceWorkload { apply: Token },
    /// The leader changes the assignments of these nodes. Replay has the leader recompute their
    /// allocated resources.
    AllocateWorkload { nodes: Vec<NodeName> },
    /// A workload's resource limits change. Replay has the leader recompute the allocated resources
    /// of the workload's nodes.
    ReallocWorkload { workload: WorkloadKey },
    /// The [`Processing`] counter of a staged apply is written. Replay deletes the counter.
    CreateProcessing { apply: Token },
    /// A one-off job is started. Replay marks it for removal after its exit.
    CreateLambda { workload: WorkloadKey, uid: Uid },
}
