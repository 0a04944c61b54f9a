//! The stored form of the snapshot that a workload's latest update took.

use serde::{Deserialize, Serialize};

use crate::domain::ids::{ContainerName, SnapshotId};
use crate::domain::record::{DataSnapshot, SnapshotStage};

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(super) struct DataSnapshotRow {
    id: String,
    stage: StageRow,
    container: String,
    started_at_ns: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
enum StageRow {
    Held,
    Restoring,
    Verified,
}

impl DataSnapshotRow {
    pub(super) fn from_domain(snapshot: &DataSnapshot) -> Self {
        Self {
            id: snapshot.id.to_string(),
            stage: match snapshot.stage {
                SnapshotStage::Held => StageRow::Held,
                SnapshotStage::Restoring => StageRow::Restoring,
                SnapshotStage::Verified => StageRow::Verified,
            },
            container: snapshot.container.to_string(),
            started_at_ns: snapshot.started_at_ns,
            earlier: snapshot.earlier.as_ref().map(ToString::to_string),
            replaces: snapshot.replaces.as_ref().map(ToString::to_string),
        }
    }

    pub(super) fn into_domain(self) -> DataSnapshot {
        DataSnapshot {
            id: SnapshotId::new(self.id),
            stage: match self.stage {
                StageRow::Held => SnapshotStage::Held,
                StageRow::Restoring => SnapshotStage::Restoring,
                StageRow::Verified => SnapshotStage::Verified,
            },
            container: ContainerName::new(self.container),
            started_at_ns: self.started_at_ns,
            earlier: self.earlier.map(SnapshotId::new),
            replaces: self.replaces.map(SnapshotId::new),
        }
    }
}
