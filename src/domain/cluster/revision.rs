//! The values that the leader stores under `rollouts/`: the recent revisions of each workload, and
//! the current batch of each unfinished rollout.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::desired::ClusterWorkload;
use super::image::PinnedImage;
use crate::domain::ids::{InstanceId, NodeName, Token, Uid};

/// One generation of a workload. A workload that is still at its first generation has none stored.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Revision {
    /// The workload's UID.
    pub uid: Uid,
    /// The generation's manifest, as JSON.
    pub manifest: String,
    /// The generation's [`ClusterWorkload::pinned`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<PinnedImage>,
    /// When the generation's rollout began, in Unix milliseconds, if that is known.
    pub created_at_ms: Option<u64>,
    /// How the generation's rollout ended.
    pub outcome: Outcome,
}

impl Revision {
    /// Returns true if the revision has the manifest and the image digest of `workload`.
    pub fn matches(&self, workload: &ClusterWorkload) -> bool {
        self.manifest == workload.manifest
            && self.pinned.as_ref().map(|pinned| &pinned.digest) == workload.digest()
    }
}

/// How the rollout of a generation ended.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The rollout has not ended. It may be paused.
    Progressing,
    /// The generation was released to all nodes. The latest such generation is the stable one.
    Complete,
    /// A batch failed, and a later generation replaced this one.
    Failed,
    /// A later generation replaced this one before its rollout was complete.
    Superseded,
}

impl Outcome {
    /// Returns the name of the outcome in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Progressing => "Progressing",
            Self::Complete => "Complete",
            Self::Failed => "Failed",
            Self::Superseded => "Superseded",
        }
    }
}

/// The instances to which a rollout has most recently released its generation. Earlier batches
/// are not stored, because their assignments already have that generation.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Batch {
    /// The workload's UID.
    pub uid: Uid,
    /// The generation that is being rolled out.
    pub generation: u64,
    /// The number of the batch in its rollout, starting at 1.
    pub number: u32,
    /// The instances in the batch.
    pub instances: BTreeSet<InstanceId>,
    /// Set once the batch has failed. Stays set even if its nodes recover.
    pub failure: Option<Failure>,
}

/// The failure of a batch.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// A random ID, so that `bargee rollout resume` accepts this failure and no later one.
    pub id: Token,
    /// The generation that failed.
    pub generation: u64,
    /// Why the batch failed.
    pub cause: FailureCause,
    /// The first few nodes that caused the failure.
    pub nodes: Vec<NodeFailure>,
}

/// Why a batch failed.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureCause {
    /// A node rejected the generation, rolled it back, or saw it crash.
    NodeFailed,
    /// A reachable node had not verified the generation at the progress deadline.
    DeadlineExceeded,
    /// At the progress deadline, no node that should run the generation was reachable.
    NodesUnreachable,
    /// All instances of the batch were removed before the batch was complete.
    NodesRemoved,
}

/// Why a generation failed on one node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct NodeFailure {
    /// The node's name.
    pub node: NodeName,
    /// A description of the failure. It may come from the node, so it is untrusted.
    pub message: String,
}
