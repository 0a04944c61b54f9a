//! Entries of the write-ahead journal. An entry records an intent: it is written before a risky
//! engine operation and deleted once that operation is resolved. The entries left after a crash are
//! exactly the operations that were in flight.
//!
//! Entries contain only names and IDs. Replay reads everything else from the current state.

use crate::domain::ids::{ContainerId, ContainerName, Uid};

/// The sequence number of a journal entry. It increases over the life of the store and is never
/// reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Seq(pub u64);

/// One entry of the write-ahead journal, stored under the key `/wal/{address}/{seq}`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The entry's position in the journal. Later entries have higher numbers.
    pub seq: Seq,
    /// The engine operation that the agent was about to perform.
    pub intent: Intent,
    /// Random token of the agent process that wrote the journal entry or is replaying it. Each
    /// agent start uses a new token.
    pub token: String,
    /// When the journal entry was written, in Unix milliseconds.
    pub at_ms: u64,
    /// Number of times the journal entry has been replayed.
    pub attempts: u32,
    /// Why the last replay of the journal entry failed. Empty if no replay has failed.
    pub error: String,
}

/// The engine operation that a journal entry announces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Intent {
    /// A container is about to be created. The journal stores this as type `create-workload` with
    /// direction `create`.
    Create {
        /// The workload that the container is created for.
        uid: Uid,
        /// The name reserved for the new container.
        container_name: ContainerName,
    },
    /// A container is about to be removed. The journal stores this as type `create-workload` with
    /// direction `remove`.
    Remove {
        /// The workload that the container was created for, which may no longer exist.
        uid: Uid,
        /// The name of the container to remove, by which the agent finds it again after a crash.
        container_name: ContainerName,
        /// The ID of the container to remove, or `None` if the agent never learned the ID.
        container: Option<ContainerId>,
    },
    /// An update's new container is running, and the old one is about to be removed. The journal
    /// stores this as type `replace-workload`.
    Replace {
        /// The workload that is being updated.
        uid: Uid,
        /// Name of the old container, which the update removes.
        old: ContainerName,
        /// The old container's ID, if it was ever known.
        container: Option<ContainerId>,
        /// Name of the update's new container, which replaces the old one.
        new: ContainerName,
    },
    /// A journal entry whose type is unknown to this agent version, or whose text cannot be parsed.
    /// It is kept and counted, but never replayed.
    Unreadable {
        /// The type of the unreadable journal entry, as stored.
        kind: String,
        /// The raw text of the unreadable journal entry, as stored.
        text: String,
    },
}

impl Intent {
    /// Returns the journal entry type used in the store and in the API.
    pub fn kind(&self) -> &str {
        match self {
            Self::Create { .. } | Self::Remove { .. } => "create-workload",
            Self::Replace { .. } => "replace-workload",
            Self::Unreadable { kind, .. } => kind,
        }
    }

    /// Returns the journal entry's `direction` field: `create` or `remove` for a container creation
    /// or removal, and `None` for other entries.
    pub fn direction(&self) -> Option<&'static str> {
        match self {
            Self::Create { .. } => Some("create"),
            Self::Remove { .. } => Some("remove"),
            Self::Replace { .. } | Self::Unreadable { .. } => None,
        }
    }

    /// Returns the workload that the journal entry belongs to, or `None` if the entry is
    /// unreadable.
    pub fn uid(&self) -> Option<&Uid> {
        match self {
            Self::Create { uid, .. } | Self::Remove { uid, .. } | Self::Replace { uid, .. } => {
                Some(uid)
            }
            Self::Unreadable { .. } => None,
        }
    }

    /// Returns the name of the only container that replaying this journal entry may remove.
    pub fn container_name(&self) -> Option<&ContainerName> {
        match self {
            Self::Create { container_name: instance, .. }
            | Self::Remove { container_name: instance, .. } => Some(instance),
            Self::Replace { old, .. } => Some(old),
            Self::Unreadable { .. } => None,
        }
    }
}
