//! The part of a snapshot request that the work on files needs. Unlike the request, it can be sent
//! to a helper process.

use serde::{Deserialize, Serialize};

use crate::domain::ids::{SnapshotId, Uid, WorkloadKey};
use crate::domain::protocol::{SnapshotRequest, SnapshotStep};
use crate::domain::runtime::anonymous_volume::VolumeOwner;

/// One step for a workload's snapshot. See [`SnapshotRequest`] for the fields.
#[derive(Serialize, Deserialize, Debug)]
pub struct Job {
    pub step: SnapshotStep,
    pub id: SnapshotId,
    pub uid: Uid,
    pub key: WorkloadKey,
    pub update: String,
    pub replaces: Option<SnapshotId>,
}

impl From<&SnapshotRequest> for Job {
    fn from(request: &SnapshotRequest) -> Self {
        let SnapshotRequest { step, id, uid, update, manifest, replaces, .. } = request.clone();
        Self { step, id, uid, key: manifest.key.clone(), update, replaces }
    }
}

impl Job {
    /// Returns the owner that names the snapshot's copies.
    pub fn snapshot_owner(&self) -> VolumeOwner {
        VolumeOwner::of_snapshot(&self.key, &self.id)
    }

    /// Returns the owner that names the data which a restore of the snapshot sets aside.
    pub fn failed_data_owner(&self) -> VolumeOwner {
        VolumeOwner::of_failed_data(&self.key, &self.id)
    }
}
