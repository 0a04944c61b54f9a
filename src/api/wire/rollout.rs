//! JSON types for the staged rollout of a cluster workload.

use serde::{Deserialize, Serialize};

use super::common::is_zero;
use super::enums::{ClusterRolloutPhase, MissingReason, RolloutReason};
use super::workload::Workload;

/// The progress of a cluster workload's latest generation across its nodes. Each node counts in
/// exactly one of `updated`, `updating`, `failed`, `waiting`, `unreachable`, `skipped` and
/// `unscheduled`.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct ClusterRollout {
    /// The workload's `application/name`.
    pub key: String,
    /// The workload's unique ID.
    pub uid: String,
    /// The workloads that share this rollout, including this one. Omitted if there are no others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub release: Vec<String>,
    /// The workload's latest generation.
    pub generation: u64,
    /// The last generation whose rollout completed. Omitted if there is none.
    #[serde(skip_serializing_if = "is_zero")]
    pub stable_generation: u64,
    /// In an automatic rollback, the generation that failed. `generation` then has the earlier
    /// manifest.
    #[serde(skip_serializing_if = "is_zero")]
    pub failed_generation: u64,
    /// The phase of the rollout. `RollingBack` and `RolledBack` occur only with `onFailure:
    /// rollback`.
    pub phase: ClusterRolloutPhase,
    /// Why the rollout was paused or rolled back, or cannot advance. Otherwise `NotScheduled`, in
    /// any phase, if an instance that the placement asks for cannot be placed, or else
    /// `PollingPaused` or `OlderImageRefused` if the workload does not follow its tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<RolloutReason>,
    /// Human-readable description of the phase and the reason.
    pub message: String,
    /// Whether the rollout is paused and the cluster would accept a request to resume it.
    #[serde(skip_serializing_if = "is_zero")]
    pub can_resume: bool,
    /// The number of the current batch, starting at 1. Omitted if no batch is in progress.
    #[serde(skip_serializing_if = "is_zero")]
    pub batch: u32,
    /// The digest to which a coordinator resolved the image's tag for `generation`. Omitted if the
    /// nodes resolve the image themselves.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub image_digest: String,
    /// How long a batch may take before the rollout fails, in milliseconds. Includes the soak.
    /// 0 once the rollout has ended.
    pub progress_deadline_ms: u64,
    /// Number of nodes that the placement asks for: all that it matches, or `replicas`.
    pub total: usize,
    /// Number of nodes that have completed the update to `generation`.
    pub updated: usize,
    /// Number of nodes that are updating to `generation`.
    pub updating: usize,
    /// Number of nodes on which the update to `generation` failed.
    pub failed: usize,
    /// Number of nodes that wait for a later batch.
    pub waiting: usize,
    /// Number of nodes that cannot be updated now, for example because they are down.
    pub unreachable: usize,
    /// Number of nodes that are up but left out, for example because they are pinned.
    pub skipped: usize,
    /// Number of nodes that cannot take an instance, plus replicas that have no node.
    pub unscheduled: usize,
    /// Number of nodes whose instance has `generation` and is running and healthy, has succeeded or
    /// is stopped. A node is ready before it has completed the update.
    pub ready: usize,
    /// The first few nodes on which the update failed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<RolloutFailure>,
    /// The first few of the `unreachable`, `skipped` and `unscheduled` nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingNode>,
    /// The instances that are furthest from being ready, without their manifests. Only set if the
    /// request has `instances=N`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<Workload>,
}

impl ClusterRollout {
    /// Returns true if the leader is releasing a generation, or waits to do so.
    pub fn is_in_progress(&self) -> bool {
        matches!(self.phase, ClusterRolloutPhase::Progressing | ClusterRolloutPhase::RollingBack)
    }

    /// Returns the number of nodes that cannot get the generation now.
    pub fn left_out(&self) -> usize {
        self.unreachable + self.skipped + self.unscheduled
    }

    /// Describes the parts of [`Self::left_out`] that are not zero, such as `2 unreachable`.
    pub fn left_out_counts(&self) -> impl Iterator<Item = String> {
        let counts = [
            (self.unreachable, "unreachable"),
            (self.skipped, "skipped"),
            (self.unscheduled, "not scheduled"),
        ];
        counts.into_iter().filter(|it| it.0 > 0).map(|(count, state)| format!("{count} {state}"))
    }
}

/// A node on which the update of a cluster workload failed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RolloutFailure {
    /// The node's name.
    pub node: String,
    /// Why the update failed on the node.
    pub message: String,
}

/// A node that a workload's placement asks for, and that does not get the latest generation now.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MissingNode {
    /// The node's name.
    pub node: String,
    /// Why the node does not get the generation.
    pub reason: MissingReason,
    /// Human-readable description, such as `n2 lacks memory`.
    pub message: String,
}

/// The rollouts of several workloads of one application.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ClusterRelease {
    /// The sum of `workloads`, in which each node counts once: as updated if all of its workloads
    /// are. Its `key` is the application, and it has no UID, generations or digest.
    pub summary: ClusterRollout,
    /// The rollout of each workload, sorted by name.
    pub workloads: Vec<ClusterRollout>,
}
