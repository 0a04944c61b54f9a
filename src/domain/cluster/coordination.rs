//! The values with which coordinators register, elect a leader, and commit and journal changes.

use serde::{Deserialize, Serialize};

use crate::domain::ids::{NodeName, Token, Uid, WorkloadKey};

/// The version of the key layout. A coordinator refuses a store with a higher one.
pub const SCHEMA_VERSION: u32 = 1;

/// Identifies a cluster. The first coordinator that finds the store empty writes it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Meta {
    /// The [`SCHEMA_VERSION`] of the coordinator that created the cluster.
    pub schema: u32,
    /// The cluster's random ID.
    pub cluster: Token,
}

/// The coordinator that holds a leased key: a registration, the leadership or a replay lock.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Holder {
    /// The address under which the coordinator registers.
    pub address: String,
    /// Differs each time the key is acquired, so that it fences off earlier holders. A registration
    /// has the same token for as long as the coordinator's process runs.
    pub token: Token,
}

/// The commit point of the desired state. Every change to an object replaces it, on condition that
/// it is still the one against which the change was validated.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct ApplyHead {
    /// The ID of the latest committed apply.
    pub apply: Token,
    /// The number of committed applies.
    pub revision: u64,
    /// True while the apply's staged objects are still being copied to their own keys. Until then
    /// the staged values are the valid ones, and no other apply can commit.
    pub staged: bool,
}

impl ApplyHead {
    /// Returns the head that commits `apply` after `previous`.
    pub fn after(previous: Option<&Self>, apply: Token, staged: bool) -> Self {
        let revision = previous.map_or(0, |previous| previous.revision).saturating_add(1);
        Self { apply, revision, staged }
    }
}

/// The in-flight counter of a staged apply. It is only displayed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Processing {
    /// The number of objects that the apply changes.
    pub count: usize,
}

/// The intent of an operation that takes more than one transaction.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct JournalEntry {
    /// The coordinator process that may continue the operation. A replay changes it first, which
    /// makes all further writes of the previous owner fail.
    pub owner: Token,
    /// The operation that was about to begin.
    #[serde(flatten)]
    pub event: JournalEvent,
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
    /// The leader changes the assignments of these nodes. Replay has their allocation derived again.
    AllocateWorkload { nodes: Vec<NodeName> },
    /// A workload's resource limits change. Replay has the allocation of its nodes derived again.
    ReallocWorkload { workload: WorkloadKey },
    /// The in-flight counter of an apply is written. Replay deletes the counter.
    CreateProcessing { apply: Token },
    /// A one-off job is started. Replay marks it for removal after its exit.
    CreateLambda { workload: WorkloadKey, uid: Uid },
}
