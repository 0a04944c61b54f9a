//! The stored form of a workload's part in a release.

use serde::{Deserialize, Serialize};

use super::resources::LimitsRow;
use crate::domain::ids::{SpecHash, WorkloadKey};
use crate::domain::record::{MemberChange, OldLimits, ReleaseMember, ReleaseStage};

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReleaseMemberRow {
    id: u64,
    change: ChangeRow,
    stage: StageRow,
    #[serde(skip_serializing_if = "Option::is_none")]
    old_limits: Option<OldLimitsRow>,
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase")]
struct OldLimitsRow {
    spec_hash: String,
    generation: u64,
    limits: LimitsRow,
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
                MemberChange::Added => ChangeRow::Created,
                MemberChange::Updated => ChangeRow::Updated,
                MemberChange::Pruned => ChangeRow::Pruned,
            },
            stage: match &member.stage {
                ReleaseStage::Preparing => StageRow::Preparing,
                ReleaseStage::Switching => StageRow::Switching,
                ReleaseStage::Superseded => StageRow::Superseded,
                ReleaseStage::Failed(cause) => StageRow::Failed(cause.clone()),
            },
            old_limits: member.old_limits.as_ref().map(|old| OldLimitsRow {
                spec_hash: old.spec_hash.to_string(),
                generation: old.generation,
                limits: LimitsRow::from_domain(&old.limits),
            }),
        }
    }

    pub(super) fn into_domain(self) -> ReleaseMember {
        ReleaseMember {
            id: self.id,
            change: match self.change {
                ChangeRow::Created => MemberChange::Added,
                ChangeRow::Updated => MemberChange::Updated,
                ChangeRow::Pruned => MemberChange::Pruned,
            },
            stage: match self.stage {
                StageRow::Preparing => ReleaseStage::Preparing,
                StageRow::Switching => ReleaseStage::Switching,
                StageRow::Superseded => ReleaseStage::Superseded,
                StageRow::Failed(cause) => ReleaseStage::Failed(cause),
            },
            old_limits: self.old_limits.map(|old| OldLimits {
                spec_hash: SpecHash::new(old.spec_hash),
                generation: old.generation,
                limits: old.limits.into_domain(),
            }),
        }
    }
}
