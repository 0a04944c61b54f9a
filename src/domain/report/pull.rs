//! Limits how often a node reports the progress of an image pull. The progress changes all the
//! time, and each change of a report costs traffic on the node's link and a write to the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::InstanceReport;
use crate::domain::ids::InstanceId;
use crate::domain::status::WorkloadStatus;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;

/// The progress of an image pull at one time.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct PullSample {
    /// Bytes downloaded so far.
    pub done_bytes: u64,
    /// Bytes to download in all, or 0 if that is not known yet.
    pub total_bytes: u64,
    /// The recent download rate, or 0 if it is not known.
    pub bytes_per_second: u64,
    /// Milliseconds since the last progress, or 0 if the pull is not stalled.
    pub stalled_ms: u64,
}

/// The sample that each pulling instance reports, and when its next one is due.
#[derive(Debug, Default)]
pub struct PullSampler(BTreeMap<InstanceId, (Option<PullSample>, BootInstant)>);

impl PullSampler {
    /// Adds the progress of the pulls of `workloads` to their `reports`. A pull that ends within one
    /// interval is never reported. Returns when to call again, even if no status changes.
    pub fn add_to(
        &mut self,
        reports: &mut BTreeMap<InstanceId, InstanceReport>,
        workloads: &[Arc<WorkloadStatus>],
        now: BootInstant,
    ) -> Option<BootInstant> {
        let next_at = now + Millis(limits::CLUSTER_PULL_REPORT_INTERVAL_MS);
        let pulls = workloads.iter().filter_map(|workload| {
            let id = &workload.instance.as_ref()?.assignment.instance;
            let (progress, pace) = (workload.pull.progress?, workload.pull.pace);
            let latest = PullSample {
                done_bytes: progress.done_bytes,
                total_bytes: progress.total_bytes,
                bytes_per_second: pace.map_or(0, |pace| pace.bytes_per_second),
                stalled_ms: pace.map_or(0, |pace| pace.stalled_ms(now)),
            };
            let held = match self.0.get(id) {
                None => (None, next_at),
                Some(held) if now < held.1 => *held,
                Some(_) => (Some(latest), next_at),
            };
            reports.get_mut(id)?.status.as_mut()?.pull = held.0;
            Some((id.clone(), held))
        });
        self.0 = pulls.collect();
        self.0.values().map(|(_, at)| *at).min()
    }
}
