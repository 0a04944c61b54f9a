//! The stored form of the resource limits applied to a container. Unset limits are omitted, so they
//! take no space in the row.

use serde::{Deserialize, Serialize};

use super::common::is_default;
use crate::domain::record::AppliedResources;
use crate::domain::spec::Resources;

/// The stored form of the resource limits that a container is known to have.
#[derive(Serialize, Deserialize, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AppliedResourcesRow {
    #[serde(default, skip_serializing_if = "is_default")]
    limits: LimitsRow,
    #[serde(rename = "changed", default, skip_serializing_if = "is_default")]
    resized: bool,
    #[serde(rename = "inDoubt", skip_serializing_if = "is_default")]
    unconfirmed: Option<LimitsRow>,
}

#[derive(Serialize, Deserialize, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub(super) struct LimitsRow {
    #[serde(skip_serializing_if = "is_default")]
    cpus_milli: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    cpu_shares: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    memory: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    memory_reservation: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    memory_swap: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    cpuset: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pids: Option<u32>,
}

impl AppliedResourcesRow {
    pub fn from_domain(applied: &AppliedResources) -> Self {
        Self {
            limits: LimitsRow::from_domain(&applied.limits),
            resized: applied.resized,
            unconfirmed: applied.unconfirmed.as_deref().map(LimitsRow::from_domain),
        }
    }

    pub fn into_domain(self) -> AppliedResources {
        let unconfirmed = self.unconfirmed.map(|limits| Box::new(limits.into_domain()));
        AppliedResources {
            limits: self.limits.into_domain(),
            resized: self.resized,
            unconfirmed,
            retry_at: None,
        }
    }
}

impl LimitsRow {
    pub(super) fn from_domain(limits: &Resources) -> Self {
        Self {
            cpus_milli: limits.cpus_milli,
            cpu_shares: limits.cpu_shares,
            memory: limits.memory_bytes,
            memory_reservation: limits.memory_reservation_bytes,
            memory_swap: limits.memory_swap_bytes,
            cpuset: limits.cpuset.clone(),
            pids: limits.pids,
        }
    }

    pub(super) fn into_domain(self) -> Resources {
        Resources {
            cpus_milli: self.cpus_milli,
            cpu_shares: self.cpu_shares,
            memory_bytes: self.memory,
            memory_reservation_bytes: self.memory_reservation,
            memory_swap_bytes: self.memory_swap,
            cpuset: self.cpuset,
            // The `cpuBind` flag, which asks for dedicated CPUs, is not stored with a container's
            // limits, because the stored `cpuset` already reflects it.
            cpu_bind: false,
            pids: self.pids,
        }
    }
}
