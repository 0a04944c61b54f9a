//! The persisted state that ties a workload's update to those of other workloads.

pub use crate::domain::cluster::desired::MemberChange;
use crate::domain::ids::{SnapshotId, SpecHash, WorkloadKey};
use crate::domain::record::RollbackTarget;
use crate::domain::spec::Resources;

/// A workload's part in a release: updates within one application that succeed or fail together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReleaseMember {
    /// Identifies the release among those of the application on this device.
    pub id: u64,
    /// The release's change to the workload.
    pub change: MemberChange,
    /// How far the release has come for the workload.
    pub stage: ReleaseStage,
    /// Set if the release changes the resource limits of a container that it keeps.
    pub old_limits: Option<OldLimits>,
}

/// The resource limits that a container has until its release switches, and again if that fails.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OldLimits {
    /// The container's spec hash.
    pub spec_hash: SpecHash,
    /// The generation that the container ran with these limits.
    pub generation: u64,
    /// The limits.
    pub limits: Resources,
}

/// How far a release has come for one of its members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReleaseStage {
    /// The member gets its image and is checked, but keeps its container.
    Preparing,
    /// All members were ready, so this one may replace its container.
    Switching,
    /// The member was rolled back from a version that a newer update had superseded. The other
    /// members must return too, but the release has not failed.
    Superseded,
    /// The release has failed because of this workload, and the member has been dealt with.
    Failed(WorkloadKey),
}

/// A version that a verified update has replaced, and the snapshot of its data. A node keeps these
/// while the cluster's rollout can still be undone.
#[derive(Clone, PartialEq, Debug)]
pub struct UndoTarget {
    /// The version, without a container.
    pub target: RollbackTarget,
    /// The snapshot that is restored if the version is assigned again.
    pub snapshot: SnapshotId,
}
