//! The stored form of the resource limits applied to a container. Unset limits are omitted, so they
//! take no space in the row.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::domain::record::resources::AppliedResources;
use crate::domain::spec::workload::Resources;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The stored form of the resource limits that a container is known to have.
#[derive(Serialize, Deserialize, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub(crate) struct AppliedResourcesRow<'a> {
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    limits: LimitsRow<'a>,
    #[serde(default, skip_serializing_if = "is_default")]
    changed: bool,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    in_doubt: Option<LimitsRow<'a>>,
}

#[derive(Serialize, Deserialize, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
struct LimitsRow<'a> {
    #[serde(default, skip_serializing_if = "is_default")]
    cpus_milli: Option<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    memory: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    memory_reservation: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    memory_swap: Option<u64>,
    #[serde(borrow, default, skip_serializing_if = "is_default")]
    cpuset: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pids: Option<u32>,
}

impl<'a> AppliedResourcesRow<'a> {
    pub fn from_domain(applied: &'a AppliedResources) -> Self {
        Self {
            limits: LimitsRow::from_domain(&applied.limits),
            changed: applied.resized,
            in_doubt: applied.unconfirmed.as_ref().map(LimitsRow::from_domain),
        }
    }

    pub fn into_domain(self) -> AppliedResources {
        let unconfirmed = self.in_doubt.map(LimitsRow::into_domain);
        AppliedResources {
            limits: self.limits.into_domain(),
            resized: self.changed,
            unconfirmed,
            retry_at: None,
        }
    }
}

impl<'a> LimitsRow<'a> {
    fn from_domain(limits: &'a Resources) -> Self {
        Self {
            cpus_milli: limits.cpus_milli,
            memory: limits.memory_bytes,
            memory_reservation: limits.memory_reservation_bytes,
            memory_swap: limits.memory_swap_bytes,
            cpuset: limits.cpuset.as_deref().map(Into::into),
            pids: limits.pids,
        }
    }

    fn into_domain(self) -> Resources {
        Resources {
            cpus_milli: self.cpus_milli,
            memory_bytes: self.memory,
            memory_reservation_bytes: self.memory_reservation,
            memory_swap_bytes: self.memory_swap,
            cpuset: self.cpuset.map(Cow::into_owned),
            // CPU pinning is not stored, because it is already reflected in the stored `cpuset`.
            cpu_bind: false,
            pids: self.pids,
        }
    }
}
