//! The persisted record of the snapshot that a workload's latest update took of its data.

use crate::domain::ids::{ContainerName, SnapshotId};

/// A snapshot for `update.snapshot`. It is persisted before the copy begins, so the copy may be
/// missing or incomplete. A container of the new version starts only once it is complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DataSnapshot {
    /// The snapshot's ID, which is part of the names of its copies.
    pub id: SnapshotId,
    /// The purpose for which the snapshot is kept.
    pub stage: SnapshotStage,
    /// The container that the update can be rolled back to, which needs the snapshot's data.
    pub container: ContainerName,
    /// When that container was last started before the snapshot, in Unix nanoseconds.
    pub started_at_ns: u64,
    /// The snapshot of the last verified update before this one, which is kept as well.
    pub earlier: Option<SnapshotId>,
    /// The verified snapshot before `earlier`, which is deleted when the copy begins.
    pub replaces: Option<SnapshotId>,
}

/// The purpose for which a snapshot is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStage {
    /// The update has not been verified.
    Held,
    /// The update was rolled back. No container may start until the snapshot has been restored.
    Restoring,
    /// The update was verified. The snapshot stays until a later update has been verified, and
    /// another one begins.
    Verified,
}
