//! The stored form of a workload's part in a release.

use serde::{Deserialize, Serialize};

use crate::domain::ids::WorkloadKey;
use crate::domain::record::{MemberChange, ReleaseMember, ReleaseStage};

#[derive(Serialize, Deserialize, PartialEq)]
pub(super) struct ReleaseMemberRow {
    id: u64,
    change: ChangeRow,
    stage: StageRow,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
enum ChangeRow {
    Created,
    Updated,
    Pruned,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
enum StageRow {
    Preparing,
    Switching,
    Superseded,
    Failed(WorkloadKey),
}

impl ReleaseMemberRow {
    pub(super) fn from_domain(member: &ReleaseMember) -> Self {
        Self {
            id: member.id,
            change: match member.change {
                MemberChange::Created => ChangeRow::Created,
                MemberChange::Updated => ChangeRow::Updated,
                MemberChange::Pruned => ChangeRow::Pruned,
            },
            stage: match &member.stage {
                ReleaseStage::Preparing => StageRow::Preparing,
                ReleaseStage::Switching => StageRow::Switching,
                ReleaseStage::Superseded => StageRow::Superseded,
                ReleaseStage::Failed(cause) => StageRow::Failed(cause.clone()),
            },
        }
    }

    pub(super) fn into_domain(self) -> ReleaseMember {
        ReleaseMember {
            id: self.id,
            change: match self.change {
                ChangeRow::Created => MemberChange::Created,
                ChangeRow::Updated => MemberChange::Updated,
                ChangeRow::Pruned => MemberChange::Pruned,
            },
            stage: match self.stage {
                StageRow::Preparing => ReleaseStage::Preparing,
                StageRow::Switching => ReleaseStage::Switching,
                StageRow::Superseded => ReleaseStage::Superseded,
                StageRow::Failed(cause) => ReleaseStage::Failed(cause),
            },
        }
    }
}
