//! The values that the leader stores under `rollouts/`: the recent revisions of each workload, and
//! the current batch of each unfinished rollout.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::desired::{ClusterWorkload, is_default};
use super::image::PinnedImage;
use crate::domain::ids::{InstanceId, NodeName, Token, Uid};

/// One generation of a workload. A first generation that went to all nodes at once is stored only
/// when a second one follows.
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
    /// The number of the release that created the generation, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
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

/// The nodes to which a rollout has most recently given its release. Earlier batches are not
/// stored, because their assignments already have that release.
///
/// The batch is stored under the release's first member. The others get a copy without nodes once
/// it has failed, so that their histories show that, and the failure outlasts the first member.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Batch {
    /// The workload's UID.
    pub uid: Uid,
    /// The generation that is being rolled out.
    pub generation: u64,
    /// The number of the batch in its rollout, starting at 1.
    pub number: u32,
    /// The number of earlier batches in which a node verified the release, or whose failure was
    /// accepted. It selects the canaries or an entry of `rollout.batch`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stage: u32,
    /// The nodes in the batch.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub nodes: BTreeSet<NodeName>,
    /// The instances that older coordinators stored in place of `nodes`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub instances: BTreeSet<InstanceId>,
    /// The nodes of earlier batches that missed their deadline within `maxFailures`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub timed_out: BTreeSet<NodeName>,
    /// The nodes of earlier batches whose failure an operator has accepted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted: BTreeSet<NodeName>,
    /// True if batches take nodes whose instances were failing already, because the rollout found
    /// no healthy node to verify the release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub includes_failing: bool,
    /// The instances that the batch removes, because the new placement drops them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub removals: BTreeMap<NodeName, BTreeSet<InstanceId>>,
    /// Set once the batch has failed. Stays set if its nodes recover, unless they were only late.
    pub failure: Option<Failure>,
}

impl Batch {
    /// Returns the first batch of a generation, without nodes.
    pub fn new(uid: Uid, generation: u64) -> Self {
        let (stage, nodes, instances, timed_out, accepted, removals) = Default::default();
        let (number, includes_failing, failure) = (1, false, None);
        Self {
            uid,
            generation,
            number,
            stage,
            nodes,
            instances,
            timed_out,
            accepted,
            includes_failing,
            removals,
            failure,
        }
    }

    /// Returns the next batch, without nodes.
    pub fn successor(&self) -> Self {
        let (nodes, removals) = Default::default();
        Self { number: self.number + 1, nodes, removals, failure: None, ..self.clone() }
    }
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
