//! The requests that change a cluster, and their responses.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::cluster::api_token::ApiToken;
use crate::domain::cluster::desired::{
    ClusterDocuments, Deletion, NodeSelector, OneOff, Placement,
};
use crate::domain::cluster::image::PinnedImage;
use crate::domain::cluster::membership::Ca;
use crate::domain::coordinator::claims::Claim;
use crate::domain::coordinator::confirmation::InstanceChange;
use crate::domain::coordinator::tags::ResolvedTags;
use crate::domain::ids::{DnsLabel, NodeName, Token, Uid, WorkloadKey};
use crate::domain::protocol::{Applied, AppliedRegistry, Change};
use crate::domain::spec::{SecretKey, WorkloadManifest};
use crate::domain::time::Millis;

/// A request from the API to a coordinator.
#[derive(Clone, PartialEq, Debug)]
pub enum ClusterRequest {
    /// Apply a set of manifests atomically.
    Apply(ClusterApply),
    /// Start, stop, restart, rebuild or remove a workload.
    Action(ActionRequest),
    /// Replace a workload's manifest with one that differs only in its resource limits.
    SetResources {
        /// The generation from which `manifest` was derived. The request is rejected if the
        /// workload has changed since.
        generation: u64,
        /// The new manifest, which also names the workload.
        manifest: Box<WorkloadManifest>,
    },
    /// Pause, resume or undo a rollout.
    Rollout(RolloutTarget, RolloutAction),
    /// Roll out a workload's moved tag, or record why it is not followed.
    Poll(PolledTag),
    /// Create a job that runs once, on one node.
    Run(Box<RunRequest>),
    /// Remove a registry definition.
    RemoveRegistry(DnsLabel),
    /// Remove a secret and all of its versions.
    RemoveSecret {
        /// The secret's `application/name`.
        key: SecretKey,
        /// If true, the secret is removed even if a workload or registry refers to it.
        force: bool,
    },
    /// Change the settings of a node, which must be known unless the edit has `create`.
    EditNode(NodeName, NodeEdit),
    /// Change the settings of all nodes that a selector matches, in one commit.
    EditNodes(NodeSelector, NodeEdit),
    /// Revoke a node's key, and delete everything else that the cluster store holds about the node.
    /// Its containers keep running.
    RemoveNode {
        /// The node to remove.
        node: NodeName,
        /// If true, the node is removed even if it has instances.
        force: bool,
    },
    /// Let these nodes receive assignments. An empty list stands for all nodes that are pending.
    ApproveNodes(Vec<NodeName>),
    /// Delete the join token with this ID.
    RemoveJoinToken(Token),
    /// Store this named API token.
    CreateApiToken(ApiToken),
    /// Delete the API token with this name.
    RemoveApiToken(DnsLabel),
    /// Change the settings of the whole cluster.
    UpdateSettings(SettingsEdit),
    /// Introduce this CA, unless a rotation is in progress already.
    RotateCa(Ca),
    /// End a rotation at once, which cuts off the nodes that do not have the new CA.
    RetireCa,
    /// Have the leader recompute a node's allocated resources from its assignments.
    RepairNode(NodeName),
    /// Have the leader recompute the allocated resources of every node in a pool.
    RepairPool(DnsLabel),
    /// Have the nodes accept the cluster store as it is now, after it has lost data.
    Confirm,
}

/// A request to apply workload, registry and node manifests.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ClusterApply {
    /// The manifests to apply.
    pub documents: ClusterDocuments,
    /// The images that the manifests' tags name.
    pub tags: ResolvedTags,
    /// If true, report what would change, without changing anything.
    pub dry_run: bool,
    /// If true, remove the workloads that have the same application as an applied manifest, but no
    /// manifest in this request.
    pub prune: bool,
    /// The workloads that `prune` does not remove.
    pub keep: BTreeSet<WorkloadKey>,
    /// If true, start the stopped instances of the applied workloads.
    pub start: bool,
    /// If true, the request may remove more than a quarter of a workload's instances.
    pub allow_removal: bool,
}

/// The outcome of a poll of a workload's tag.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PolledTag {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The workload's UID and generation when the poll began. If they have changed, a deploy may
    /// have seen a newer digest, so the outcome is ignored.
    pub generation: (Uid, u64),
    /// The tag's image, or why it is unknown.
    pub image: Result<PinnedImage, String>,
}

/// A request to perform an action on a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ActionRequest {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The action to perform.
    pub action: ClusterAction,
    /// The node of the only instance to act on, or `None` for all instances.
    pub node: Option<NodeName>,
    /// If true, the action also applies to the workloads that need this one to be running.
    pub cascade: bool,
}

/// An action on a cluster workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterAction {
    /// Set the desired state to running.
    Start,
    /// Set the desired state to stopped.
    Stop,
    /// Stop the container and start it again.
    Restart,
    /// Pull the image again and recreate the container.
    Rebuild,
    /// Remove the workload. With a node, remove an instance that has no assignment.
    Remove(Deletion),
}

/// The releases that a [`RolloutAction`] applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RolloutTarget {
    /// The whole release of which this workload is a member.
    Workload(WorkloadKey),
    /// The application's unfinished releases, or else its latest one.
    Application(DnsLabel),
}

impl From<WorkloadKey> for RolloutTarget {
    fn from(key: WorkloadKey) -> Self {
        Self::Workload(key)
    }
}

/// An action on the rollout of a workload's latest generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RolloutAction {
    /// Release no more batches. A new generation ends the pause.
    Pause,
    /// End a pause. After a failure, accept the failed nodes and go on with the next batch.
    Resume,
    /// Create a new generation with the manifest and the placement of an earlier one.
    Undo {
        /// The generation to restore, by default the last completed one.
        to: Option<u64>,
        /// If true, the undo may remove more than a quarter of a workload's instances.
        allow_removal: bool,
    },
}

/// A request to create a job for `bargee run`.
#[derive(Clone, PartialEq, Debug)]
pub struct RunRequest {
    /// The job's manifest.
    pub manifest: WorkloadManifest,
    /// The job's node, or the nodes from which the leader chooses one.
    pub placement: Placement,
    /// The job's UID. A client that missed the response retries with the same one.
    pub uid: Uid,
    /// The job's timeout, and whether it is removed after it exits.
    pub one_off: OneOff,
}

/// A change to a node's settings. Settings that it does not mention are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeEdit {
    /// The labels to set. A value of `None` removes the label.
    pub labels: BTreeMap<String, Option<String>>,
    /// The values to set for `{nodeEnv: KEY}`. `None` removes the value.
    pub env: BTreeMap<String, Option<String>>,
    /// The node's new pool. `Some(None)` takes the node out of its pool.
    pub pool: Option<Option<DnsLabel>>,
    /// Whether the node is cordoned.
    pub bypass: Option<bool>,
    /// If true, the node is cordoned and its replicas move to other nodes, until it is uncordoned.
    pub drain: bool,
    /// Whether the node is a test node, which counts as up without a heartbeat.
    pub test: Option<bool>,
    /// The node's new heartbeat interval. `Some(None)` returns it to the cluster's.
    pub heartbeat: Option<Option<Millis>>,
    /// Whether the node keeps the generations that it has.
    pub pinned: Option<bool>,
    /// If true, a node that the cluster does not know is created, to prepare it before it joins.
    pub create: bool,
    /// If true, the edit may remove more than a quarter of a workload's instances.
    pub allow_removal: bool,
}

/// A change to the cluster's settings. Settings that it does not mention are kept.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SettingsEdit {
    /// The public addresses, which replace the current ones.
    pub addresses: Option<Vec<String>>,
    /// The interval between heartbeats.
    pub heartbeat: Option<Millis>,
}

/// A coordinator's response to a request that it accepted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterResponse {
    /// The effect on each workload of an apply, a `set` or a `run`. For an action, the workloads
    /// that it addresses, with the requested one last.
    pub workloads: Vec<Applied>,
    /// The effect of an apply on each registry.
    pub registries: Vec<AppliedRegistry>,
    /// The effect of an apply on each secret.
    pub secrets: Vec<(SecretKey, Change)>,
    /// The effect of an apply or an edit on each node's settings.
    pub nodes: Vec<AppliedNode>,
    /// The instances that an apply, an undo or an edit of nodes adds and removes.
    pub instances: Vec<InstanceCounts>,
    /// The claims that a confirmation has honored or ignored.
    pub claims: Vec<Claim>,
    /// The instances that a confirmation changes.
    pub changes: Vec<InstanceChange>,
    /// A one-sentence summary, or empty if `workloads`, `registries` and `nodes` need none.
    pub message: String,
    /// Warnings about effects of the request that are valid but may be unintended.
    pub warnings: Vec<String>,
}

/// The effect of a request on the number of a workload's instances.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstanceCounts {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The number of instances before the request.
    pub current: usize,
    /// The number of new instances, if they fit on their nodes.
    pub added: usize,
    /// The number of instances that are removed, including replicas that move.
    pub removed: usize,
}

/// The effect of a request on one node's settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedNode {
    /// The node's name.
    pub name: NodeName,
    /// Whether the settings were created, updated or left as they were.
    pub change: Change,
}
