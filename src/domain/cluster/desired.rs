//! The desired state of a cluster: the objects that operators create through a coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::generation::{EarlierPlacement, StagedRequests};
use super::image::{PinnedImage, PollState, SkipReason};
use super::revision::Failure;
use crate::domain::ids::{DnsLabel, InstanceId, NodeName, Source, Token, Uid, WorkloadKey};
use crate::domain::spec::{
    CaCertificate, Digest, Login, Password, Registry, SecretKey, WorkloadManifest,
};
use crate::domain::time::Millis;
use crate::limits::{HEARTBEAT_MAX_MS, HEARTBEAT_MIN_MS, MANIFEST_NAME_BYTES};

/// The objects in a set of manifest files for a cluster. No two of one kind have the same name.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ClusterDocuments {
    /// The workloads.
    pub workloads: Vec<WorkloadDocument>,
    /// The image registries.
    pub registries: Vec<ClusterRegistry>,
    /// The nodes. A manifest sets only the settings that `kind: Node` has.
    pub nodes: Vec<(NodeName, NodeSettings)>,
    /// The secrets.
    pub secrets: Vec<crate::domain::spec::SecretDocument>,
}

/// A workload in a manifest file for a cluster.
#[derive(Clone, PartialEq, Debug)]
pub struct WorkloadDocument {
    /// The part of the document that nodes receive.
    pub manifest: WorkloadManifest,
    /// The nodes on which the workload runs, if the document or the request says so.
    pub placement: Option<Placement>,
    /// The document's `spec.rollout` and `spec.placement.stopAfterDisconnect`.
    pub policy: WorkloadPolicy,
}

/// A workload of the cluster. It has at most one instance on each node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ClusterWorkload {
    /// The workload's unique ID, which does not change on updates.
    pub uid: Uid,
    /// Starts at 1 and increases with each change to `manifest`, the digest in `pinned`,
    /// `placement` or `staged`, and when a release prunes the workload or brings it back.
    pub generation: u64,
    /// The manifest as [`WorkloadManifest::json`], which does not include the placement.
    pub manifest: String,
    /// The image that all nodes run, or `None` if each node resolves the manifest's image itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<PinnedImage>,
    /// Why `update.poll` does not follow the image's tag, if it does not.
    #[serde(default, skip_serializing_if = "PollState::is_default")]
    pub poll: PollState,
    /// The nodes on which the workload runs. Without a placement it is not scheduled.
    pub placement: Option<Placement>,
    /// The placements of the generations to which an undo can return, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_placements: Vec<EarlierPlacement>,
    /// The restart and rebuild that reach the instances with a generation, in batches.
    #[serde(default, skip_serializing_if = "StagedRequests::is_default")]
    pub staged: StagedRequests,
    /// How updates are rolled out, and whether instances stop on a disconnected node.
    #[serde(default)]
    pub policy: WorkloadPolicy,
    /// The requests that concern the rollout of `generation`. A new generation resets them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rollout: RolloutControls,
    /// The start, stop, restart and rebuild requests for instances that have no entry in
    /// `node_controls`.
    pub controls: Controls,
    /// Per-node overrides of `controls`, for instances that an operator has addressed with
    /// `--node`. A request for the whole workload also changes each of them.
    pub node_controls: BTreeMap<NodeName, Controls>,
    /// Set if the workload was started by `bargee run`.
    pub one_off: Option<OneOff>,
    /// Set if the workload is being removed. The leader deletes it once no instance remains.
    pub deletion: Option<Deletion>,
    /// When the workload was first accepted, in Unix milliseconds.
    pub created_at_ms: u64,
}

impl ClusterWorkload {
    /// Returns the digest of the image that all nodes run, if a coordinator has resolved its tag.
    pub fn digest(&self) -> Option<&Digest> {
        self.pinned.as_ref().map(|pinned| &pinned.digest)
    }

    /// Returns the `poll` state after a rollback to the generation `earlier`, with which the next
    /// poll does not undo that rollback.
    pub fn poll_after_rollback(&self, earlier: &Self) -> PollState {
        let left = || Some((self.digest()?.clone(), SkipReason::RolledBack));
        let skipped = self.poll.skipped.clone().or_else(left);
        let skipped = skipped.filter(|(digest, _)| Some(digest) != earlier.digest());
        PollState { skipped, error: None }
    }

    /// Returns what the workload's release does to it.
    pub fn member_change(&self) -> MemberChange {
        self.rollout.release.map_or(MemberChange::Updated, |release| release.change)
    }

    /// Returns true if the latest generation stops the instances, so that they can be removed.
    pub fn is_pruned(&self) -> bool {
        self.member_change() == MemberChange::Pruned
    }

    /// Returns true if the workload is being removed from all nodes at once, without a release.
    pub fn is_deleted(&self) -> bool {
        self.deletion.is_some() && !self.is_pruned()
    }

    /// Returns the record of a new generation that prunes the workload in the release `number`.
    pub fn pruned(&self, number: u64, never_stable: bool) -> Self {
        let release = Some(Membership { number, change: MemberChange::Pruned });
        Self {
            generation: self.generation + 1,
            rollout: RolloutControls { release, never_stable, ..RolloutControls::default() },
            deletion: Some(Deletion::default()),
            ..self.clone()
        }
    }

    /// Returns true if the workload is no part of the last completed release before its own.
    pub fn is_new_in_release(&self) -> bool {
        self.member_change() == MemberChange::Added || self.is_pruned() && self.rollout.never_stable
    }

    /// Returns the number of replicas and their settings, if the workload has a fixed number.
    pub fn replicas(&self) -> Option<Replicas> {
        self.placement.as_ref()?.replicas()
    }

    /// Returns the placement to use when rolling back to a manifest whose `stop.grace` is `grace`.
    /// `rescheduleAfter` must leave a disconnected node time to stop its replica, so a value that
    /// is too short for `grace` is raised to one second above the minimum.
    pub fn placement_for_grace(&self, grace: Millis) -> Option<Placement> {
        let mut placement = self.placement.clone();
        if self.policy.check_reschedule_after(self.replicas(), grace).is_err()
            && let Some(stop_after) = self.policy.stop_after_disconnect
            && let Some(Placement::Selector { replicas: Some(replicas), .. }) = &mut placement
        {
            replicas.reschedule_after = Some(Millis(stop_after.0 + grace.0 + 1_000));
        }
        placement
    }

    /// Returns the start, stop, restart and rebuild requests for the workload's instance on `node`.
    pub fn controls_on(&self, node: &NodeName) -> Controls {
        self.controls_at(node, self.generation)
    }
}

/// A cluster workload together with its parsed manifest.
#[derive(Clone, PartialEq, Debug)]
pub struct ParsedWorkload {
    /// The workload as it is stored.
    pub stored: ClusterWorkload,
    /// The parsed form of `stored.manifest`.
    pub manifest: Arc<WorkloadManifest>,
}

impl ParsedWorkload {
    /// Returns the application and the number of the workload's release, if it has one.
    pub fn release_id(&self) -> Option<(&DnsLabel, u64)> {
        Some((&self.manifest.key.application, self.stored.rollout.release?.number))
    }

    /// Returns how long a batch takes at most if the workload is rolled out alone. A node may use
    /// the soak and all the time that `spec.update` gives it without failing the batch.
    pub fn batch_deadline(&self) -> Millis {
        let RolloutPolicy { progress_deadline, soak, .. } = &self.stored.policy.rollout;
        Millis(progress_deadline.0 + soak.0 + self.manifest.spec.extra_update_time().0)
    }
}

/// The nodes on which a cluster workload runs: `spec.placement` in its manifest.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum Placement {
    /// Exactly this node, which need not have connected yet.
    Node(NodeName),
    /// The nodes that have these labels, including nodes that join later.
    Selector {
        /// The labels that an operator must have set on the node.
        labels: BTreeMap<String, String>,
        /// The pool that the node must be in, or `None` for any pool.
        pool: Option<DnsLabel>,
        /// How many of the matching nodes run the workload, or `None` for all of them.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        replicas: Option<Replicas>,
    },
}

impl Placement {
    /// Returns true if the placement includes the node that has this name and these settings.
    pub fn includes(&self, name: &NodeName, settings: Option<&NodeSettings>) -> bool {
        match self {
            Self::Node(only) => only == name,
            Self::Selector { labels, pool, .. } => selects(labels, pool.as_ref(), settings),
        }
    }

    /// Returns the number of replicas and their settings, if the placement has a fixed number.
    pub fn replicas(&self) -> Option<Replicas> {
        match self {
            Self::Node(_) => None,
            Self::Selector { replicas, .. } => *replicas,
        }
    }
}

/// A fixed number of instances, whose nodes the leader chooses.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Replicas {
    /// The number of instances, at least 1.
    pub count: u32,
    /// How long a node may be down before its replica is replaced, or `None` to never replace it.
    pub reschedule_after: Option<Millis>,
}

/// The cluster's settings for a workload. They are not part of the manifest that nodes run, and
/// changing them creates no new generation.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkloadPolicy {
    /// How long after its last heartbeat a node stops the workload, or `None` to keep it running.
    pub stop_after_disconnect: Option<Millis>,
    /// How a new generation is released to the nodes.
    pub rollout: RolloutPolicy,
}

impl WorkloadPolicy {
    /// Checks that a disconnected node has stopped a replica, whose `stop.grace` is `grace`, before
    /// the replica is replaced. The error says what `rescheduleAfter` must be.
    pub fn check_reschedule_after(
        &self,
        replicas: Option<Replicas>,
        grace: Millis,
    ) -> Result<(), String> {
        let reschedule_after = replicas.and_then(|replicas| replicas.reschedule_after);
        match reschedule_after.zip(self.stop_after_disconnect) {
            Some((after, stop_after)) if after.0 <= stop_after.0 + grace.0 => Err(format!(
                "must be longer than stopAfterDisconnect ({stop_after}) plus stop.grace ({grace}), \
                 so that the old instance has stopped before its replacement starts"
            )),
            _ => Ok(()),
        }
    }
}

/// How a new generation of a workload is released to its nodes: `spec.rollout` in its manifest.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase", default)]
pub struct RolloutPolicy {
    /// How many nodes each batch has. Never empty. The last size repeats.
    #[serde(skip_serializing_if = "is_default_batch")]
    #[serde(serialize_with = "write_batch", deserialize_with = "read_batch")]
    pub batch: Vec<BatchSize>,
    /// The nodes that form a batch of their own, before those of `batch`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<NodeSelector>,
    /// How much longer than usual a node must run a generation to verify it.
    #[serde(skip_serializing_if = "is_default")]
    pub soak: Millis,
    /// How many nodes may fail or time out without stopping the rollout.
    #[serde(skip_serializing_if = "is_default")]
    pub max_failures: MaxFailures,
    /// The leader's response to a failed batch.
    pub on_failure: FailureAction,
    /// How long a batch may take before it counts as failed.
    pub progress_deadline: Millis,
}

const DEFAULT_BATCH: [BatchSize; 2] = [BatchSize::Count(1), BatchSize::Percent(25)];

impl Default for RolloutPolicy {
    fn default() -> Self {
        Self {
            batch: DEFAULT_BATCH.to_vec(),
            canary: None,
            soak: Millis(0),
            max_failures: MaxFailures::default(),
            on_failure: FailureAction::Pause,
            progress_deadline: Millis::seconds(600),
        }
    }
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn is_default_batch(sizes: &[BatchSize]) -> bool {
    sizes == DEFAULT_BATCH
}

/// Writes a single size without a list, which is the only form that version 0.1 reads.
fn write_batch<S: Serializer>(sizes: &[BatchSize], to: S) -> Result<S::Ok, S::Error> {
    match sizes {
        [only] => only.serialize(to),
        _ => sizes.serialize(to),
    }
}

fn read_batch<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<BatchSize>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Stored {
        One(BatchSize),
        List(Vec<BatchSize>),
    }
    Ok(match Stored::deserialize(from)? {
        Stored::One(size) => vec![size],
        Stored::List(sizes) => sizes,
    })
}

/// A choice of nodes by their labels and pool. The default matches every node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct NodeSelector {
    /// The labels that an operator must have set on the node.
    pub labels: BTreeMap<String, String>,
    /// The pool that the node must be in, or `None` for any pool.
    pub pool: Option<DnsLabel>,
}

impl NodeSelector {
    /// Returns true if the selector includes a node with `settings`.
    pub fn matches(&self, settings: Option<&NodeSettings>) -> bool {
        selects(&self.labels, self.pool.as_ref(), settings)
    }
}

fn selects(
    labels: &BTreeMap<String, String>,
    pool: Option<&DnsLabel>,
    settings: Option<&NodeSettings>,
) -> bool {
    let label = |key: &String| settings?.labels.get(key);
    labels.iter().all(|(key, value)| label(key) == Some(value))
        && (pool.is_none() || settings.is_some_and(|settings| settings.pool.as_ref() == pool))
}

/// The number of nodes that may fail in a rollout.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum MaxFailures {
    /// This many nodes.
    Count(u32),
    /// This share of the release's nodes, from 0 to 100, rounded down.
    Percent(u8),
}

impl Default for MaxFailures {
    fn default() -> Self {
        Self::Count(0)
    }
}

impl MaxFailures {
    /// Returns the number of nodes, out of `total`.
    pub fn of(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(percent) => total * usize::from(percent) / 100,
        }
    }
}

impl fmt::Display for MaxFailures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// The number of nodes in one batch of a rollout.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum BatchSize {
    /// This many nodes, at least 1.
    Count(u32),
    /// This share of the release's nodes, from 1 to 100, rounded up.
    Percent(u8),
}

impl BatchSize {
    /// Returns the number of nodes, out of `total`.
    pub fn of(self, total: usize) -> usize {
        match self {
            Self::Count(count) => count as usize,
            Self::Percent(percent) => (total * usize::from(percent)).div_ceil(100),
        }
    }
}

impl fmt::Display for BatchSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// The leader's response to a failed batch of a rollout.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum FailureAction {
    /// Release no more batches until an operator resumes or undoes the rollout.
    Pause,
    /// Return all nodes to the last generation that was rolled out completely.
    Rollback,
}

/// An operator's start, stop, restart and rebuild requests for an instance. Requests are counters,
/// so that a node which was offline still carries them out, and carries them out only once.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct Controls {
    /// True if the instance should be kept but not running.
    pub stopped: bool,
    /// The number of `start` requests. A new one also overrides a stop made on the node itself.
    pub starts: u64,
    /// The number of `restart` requests.
    pub restarts: u64,
    /// The number of `rebuild` requests.
    pub rebuilds: u64,
}

/// The requests that concern the rollout of a workload's latest generation. They are part of the
/// desired state, because any coordinator accepts them but only the leader writes `rollouts/`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct RolloutControls {
    /// True if an operator has paused the rollout.
    pub paused: bool,
    /// The ID of the last failure that an operator accepted with `bargee rollout resume`.
    pub accepted_failure: Option<Token>,
    /// The failure for which the leader created this generation, under `onFailure: rollback`.
    pub rolled_back: Option<Failure>,
    /// The release that created this generation. Without one, the workload is rolled out alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<Membership>,
    /// True if the release prunes a workload that no completed release has had, so that neither an
    /// undo nor a rollback brings it back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub never_stable: bool,
    /// True if the workload was pruned and has no instance left. Its record only serves an undo.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
}

/// A workload's part in a release: the workloads of one application that one request has changed.
/// These workloads share one rollout.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Membership {
    /// Identifies the release in its application. A later release has a higher number.
    pub number: u64,
    /// The release's change to the workload.
    pub change: MemberChange,
}

/// A release's change to one of its workloads, in a cluster or on a device.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub enum MemberChange {
    /// The workload has a new version. A failure returns it to the previous one.
    Updated,
    /// The workload is no part of the previous release. A failure stops it.
    Added,
    /// The workload is being removed. It runs until a node switches to the release, and again if
    /// that fails.
    Pruned,
}

/// The options of a job that `bargee run` started. It runs on one node and is never rescheduled.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct OneOff {
    /// Maximum time that the job may run.
    pub timeout: Option<Millis>,
    /// If true, the leader removes the job and its anonymous volumes some time after its exit,
    /// unless the client does so.
    pub auto_remove: bool,
    /// True if the job's client may never have learned that the job was created. The leader then
    /// removes it some time after its exit, but keeps its volumes unless `auto_remove` is set.
    pub abandoned: bool,
}

/// The options of a workload's removal.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct Deletion {
    /// If true, the removal does not wait for dependents.
    pub force: bool,
    /// If true, the workload's anonymous volumes are removed too.
    pub volumes: bool,
}

/// An image registry of the cluster. Its password and CA files are read on each node and
/// coordinator.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRegistry {
    /// The `metadata.name` of the `kind: Registry` document.
    pub name: DnsLabel,
    /// The registry host as it appears in image references.
    pub host: String,
    /// The registry credentials, or `None` for anonymous pulls. The password is never inline.
    pub login: Option<Login>,
    /// Path on the node of the CA certificate that signs the registry's certificate.
    pub ca: Option<String>,
    /// If true, the registry's certificate is not verified and plain HTTP is allowed.
    pub insecure: bool,
}

impl ClusterRegistry {
    /// Returns a field that only an admin may set, unless `old`, the stored registry for the same
    /// host, has the same value. These fields make nodes and coordinators read their own files, or
    /// send their own logins to a server that they would not trust otherwise.
    pub fn new_privileged_field(&self, old: Option<&Self>) -> Option<&'static str> {
        let file = |registry: &Self| match &registry.login.as_ref()?.password {
            Password::File(path) => Some(path.clone()),
            _ => None,
        };
        if file(self).is_some() && file(self) != old.and_then(file) {
            Some("spec.password.file")
        } else if self.ca.is_some() && old.is_none_or(|old| old.ca != self.ca) {
            Some("spec.ca")
        } else {
            (self.insecure && old.is_none_or(|old| !old.insecure)).then_some("spec.insecure")
        }
    }

    /// See [`Login::secret_ref`].
    pub fn secret_ref(&self) -> Option<(&SecretKey, Option<&Token>)> {
        self.login.as_ref()?.secret_ref()
    }
}

impl From<&ClusterRegistry> for Registry {
    fn from(registry: &ClusterRegistry) -> Self {
        let ClusterRegistry { name, host, login, ca, insecure } = registry.clone();
        let ca = ca.map(CaCertificate::File);
        Self { login, ca, insecure, source: Source::Cluster, ..Self::new(name, host) }
    }
}

/// The settings that operators make for a node. A node cannot change them.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeSettings {
    /// The labels that selectors match.
    pub labels: BTreeMap<String, String>,
    /// The values that manifests refer to as `{nodeEnv: KEY}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The pool that the node is in, if any.
    pub pool: Option<DnsLabel>,
    /// If true, the node is cordoned: it gets no new instances and keeps those it has.
    pub bypass: bool,
    /// If true, the node's replicas move to other nodes. Only set together with `bypass`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub drain: bool,
    /// If true, the node keeps the generations that it is assigned, and gets no new workloads.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub pinned: bool,
    /// If true, the node counts as up without a heartbeat, unless it is also cordoned.
    pub test: bool,
    /// The interval between the node's heartbeats, if it differs from the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<Millis>,
    /// The last change that the node had applied when an operator ran `bargee cluster confirm`. The
    /// leader adds it to the change IDs in `assign/{node}/head`, so that the node follows its
    /// assignments again.
    pub confirmed_change: Option<Token>,
    /// The workloads that the node ran without an assignment when an operator ran `bargee cluster
    /// confirm`. The leader prefers the node for each of them once, and then deletes the entry.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub confirmed_claims: BTreeSet<WorkloadKey>,
    /// The node's restored assignments whose replicas `bargee cluster confirm` gave to other nodes.
    /// The leader replaces each with a tombstone, and then deletes the entry.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub withdrawn: BTreeSet<InstanceId>,
    /// Instances that the node runs without an assignment, and that an operator asked to remove.
    pub remove_unassigned: BTreeSet<InstanceId>,
}

/// Validates the heartbeat interval of a node or cluster. The error states the violated rule.
pub fn check_heartbeat(interval: Millis) -> Result<Millis, String> {
    if (HEARTBEAT_MIN_MS..=HEARTBEAT_MAX_MS).contains(&interval.0) {
        return Ok(interval);
    }
    let [min, max] = [HEARTBEAT_MIN_MS, HEARTBEAT_MAX_MS].map(|ms| Millis(ms).to_compact_string());
    Err(format!("the heartbeat interval must be from {min} to {max}"))
}

/// Validates a label of a node or in a selector. The error states the violated rule.
pub fn check_label(key: &str, value: &str) -> Result<(), &'static str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
    if key.is_empty() || key.len().max(value.len()) > MANIFEST_NAME_BYTES {
        Err("a label's key must have 1 to 128 characters, and its value at most 128")
    } else if !key.bytes().chain(value.bytes()).all(is_plain) {
        Err("a label may only contain letters, digits, '.', '_', '-' and '/'")
    } else if key == "pool" {
        // `--selector pool=NAME` selects a pool, so it could never match such a label.
        Err("the label 'pool' is reserved; use `bargee node update --pool` to set a pool")
    } else {
        Ok(())
    }
}
