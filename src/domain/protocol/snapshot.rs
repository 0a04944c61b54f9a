//! The steps that copy a workload's data before an update, and restore it in a rollback.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::domain::ids::{SnapshotId, Uid};
use crate::domain::spec::WorkloadManifest;

/// One step of `update.snapshot`. Each can be repeated after a crash.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotStep {
    /// Check that the snapshot can be taken. The old container may still be running.
    Check,
    /// Delete the copies that the snapshot replaces, and copy each mount of which it has no
    /// complete copy yet.
    Take,
    /// Put the complete copies back, and set the data that they replace aside.
    Restore,
    /// Delete the snapshot, because no container has been started since it was taken.
    Discard,
}

/// A request to run one step for a workload's snapshot.
#[derive(Clone, PartialEq, Debug)]
pub struct SnapshotRequest {
    /// The step to run.
    pub step: SnapshotStep,
    /// The snapshot's ID.
    pub id: SnapshotId,
    /// The workload that the snapshot belongs to.
    pub uid: Uid,
    /// The workload's generation. A copy is canceled once it changes or the workload is stopped.
    pub generation: u64,
    /// The update as `UID/GENERATION`, which its automatic retries have in common.
    pub update: String,
    /// The workload's desired manifest, which lists the paths to copy.
    pub manifest: Arc<WorkloadManifest>,
    /// The snapshot of the verified update before the last one, which is no longer kept.
    pub replaces: Option<SnapshotId>,
}
