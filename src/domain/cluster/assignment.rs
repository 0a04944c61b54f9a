//! The values that the leader writes to the cluster store to tell one node what to run or remove.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::desired::{ClusterRegistry, ClusterWorkload, Controls, Deletion, OneOff, Placement};
use super::image::PinnedImage;
use super::transaction::{Value, encode};
use crate::domain::ids::{InstanceId, Token, Uid, WorkloadKey};
use crate::domain::spec::{Condition, Digest, Port, SecretValue, WorkloadManifest};
use crate::domain::time::{BootInstant, Millis};

/// The commit point of a node's assignments. The leader writes it after all other keys of a change.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct Head {
    /// The ID of the cluster.
    pub cluster: Token,
    /// The IDs of the changes to the node's instances, oldest first, starting with the last one
    /// that the node acknowledged. If the node's last applied change is not listed, the cluster
    /// store has lost data.
    pub changes: Vec<Token>,
    /// The [`digest`] of the other keys under `assign/{node}/`. The node acts only when they match
    /// it, so it never sees half of a change.
    pub digest: String,
}

/// Returns the SHA-256, in hex, of keys and their values, which must be sorted by key.
pub fn digest<'a>(entries: impl IntoIterator<Item = (&'a String, &'a Value)>) -> String {
    let mut hasher = Sha256::new();
    for part in entries.into_iter().flat_map(|(key, value)| [key.as_bytes(), &**value]) {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a short hash of a placement, by which the leader detects that an operator changed it.
/// The number of replicas is left out, because it excludes no node.
pub fn placement_digest(placement: &Placement) -> String {
    let mut placement = placement.clone();
    if let Placement::Selector { replicas, .. } = &mut placement {
        *replicas = None;
    }
    Sha256::digest(&*encode(&placement)).iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a short hash by which a node tells the leader which manifest and image it runs.
pub fn version_digest(manifest: &str, image: Option<&Digest>) -> String {
    let hash = Sha256::digest(&*encode(&(manifest, image)));
    hash.iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

/// One placement of a workload on a node.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Instance {
    /// The node must have this instance.
    Assignment(#[serde(with = "shared")] Arc<Assignment>),
    /// The node must remove this instance. Nothing else makes a node remove a cluster workload.
    Tombstone(Tombstone),
}

/// Serializes an assignment that the instances on many nodes share.
mod shared {
    use serde::{Deserializer, Serializer};

    use super::{Arc, Assignment, Deserialize, Serialize};

    pub fn serialize<S: Serializer>(value: &Assignment, to: S) -> Result<S::Ok, S::Error> {
        value.serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Assignment>, D::Error> {
        Assignment::deserialize(from).map(Arc::new)
    }
}

impl Instance {
    /// Returns the name of the instance's workload.
    pub fn workload(&self) -> &WorkloadKey {
        match self {
            Self::Assignment(assignment) => &assignment.workload,
            Self::Tombstone(tombstone) => &tombstone.workload,
        }
    }

    /// Returns the resources that the instance takes on its node.
    pub fn allocation(&self) -> &Allocation {
        match self {
            Self::Assignment(assignment) => &assignment.allocation,
            Self::Tombstone(tombstone) => &tombstone.allocation,
        }
    }

    /// Returns the instance's [`Assignment::stops_within`], which its tombstone inherits.
    pub fn stops_within(&self) -> Option<Millis> {
        match self {
            Self::Assignment(assignment) => assignment.stops_within,
            Self::Tombstone(tombstone) => tombstone.stops_within,
        }
    }

    /// Returns the instance's assignment, or `None` if it is a tombstone.
    pub fn assignment(&self) -> Option<&Assignment> {
        match self {
            Self::Assignment(assignment) => Some(assignment),
            Self::Tombstone(_) => None,
        }
    }
}

/// The desired state of one instance.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Assignment {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// The workload's UID in the cluster. The node has its own UID for the instance.
    pub uid: Uid,
    /// The workload's generation in the cluster. The node counts its own generations.
    pub generation: u64,
    /// The manifest as [`WorkloadManifest::json`].
    pub manifest: String,
    /// The digest to pull for the manifest's image, or `None` if the node resolves the tag itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// The [`PinnedImage::created_ms`] of `digest`. The leader restores a first generation, which
    /// has no revision, from its assignments. Nodes ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_created_ms: Option<i64>,
    /// The [`placement_digest`] of the workload's placement when the leader last found that it
    /// includes the node. Nodes ignore this field.
    pub placement: Option<String>,
    /// The node's values that the manifest refers to as `{nodeEnv: KEY}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_env: BTreeMap<String, String>,
    /// The registry of the manifest's image, if the cluster defines one.
    pub registry: Option<ClusterRegistry>,
    /// The operator's start, stop, restart and rebuild requests for the instance.
    pub controls: Controls,
    /// How long after its last heartbeat the node must stop the instance, or `None` if the instance
    /// keeps running on a disconnected node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_after_disconnect: Option<Millis>,
    /// The longest time that the instance runs after its node's last heartbeat, under any version
    /// of the assignment that the node may have. `None` if there is no limit. Nodes ignore this
    /// field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stops_within: Option<Millis>,
    /// How much longer than usual the node must run the generation before it reports it verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub soak: Option<Millis>,
    /// If true, the node keeps its `update.snapshot` copy after it has verified the generation,
    /// because the rollout may still be undone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_snapshot: bool,
    /// The last generation with another manifest or image whose rollout has completed. When this
    /// rises, the node's earlier updates are final, even if it has missed the end of
    /// `keep_snapshot`. It is 0 if the instance has never had `update.snapshot`.
    #[serde(default, skip_serializing_if = "super::desired::is_default")]
    pub last_completed: u64,
    /// True if `controls` stop the instance because a release prunes it. The node keeps it running
    /// until it updates the other members, and starts it again if that fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pruned: bool,
    /// True if the generation was rolled back, and only stays assigned because of
    /// `update.onFailure: keep`. A node that has not started it keeps its container instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub canceled: bool,
    /// Dependencies on other nodes that are about to be updated. The instance stays stopped while
    /// there are any.
    pub stopped_for: BTreeSet<WorkloadKey>,
    /// Set if the instance is a job that `bargee run` started.
    pub one_off: Option<OneOff>,
    /// The resources that the manifest takes on the node.
    pub allocation: Allocation,
}

impl Assignment {
    /// Returns true if the assignment has the manifest and the image digest of `workload`.
    pub fn matches(&self, workload: &ClusterWorkload) -> bool {
        self.manifest == workload.manifest && self.digest.as_ref() == workload.digest()
    }

    /// Returns the [`ClusterWorkload::pinned`] of the assigned generation.
    pub fn pinned(&self) -> Option<PinnedImage> {
        Some(PinnedImage { digest: self.digest.clone()?, created_ms: self.image_created_ms })
    }
}

/// The order to remove an instance. It stays in the cluster store until the node reports that the
/// instance is gone.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(rename_all = "camelCase")]
pub struct Tombstone {
    /// The workload's `application/name`.
    pub workload: WorkloadKey,
    /// Whether the removal is forced, and whether it includes anonymous volumes.
    pub deletion: Deletion,
    /// The resources that the instance takes until it is gone.
    pub allocation: Allocation,
    /// The [`Assignment::stops_within`] of the instance's last assignment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stops_within: Option<Millis>,
}

/// The resources that one instance takes, or that all instances on a node take together.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct Allocation {
    /// Reserved memory in bytes.
    pub memory_bytes: u64,
    /// Exclusive CPUs (`cpuBind`), in thousandths of a CPU.
    pub bound_cpus_milli: u64,
    /// The number of reserved GPUs.
    #[serde(skip_serializing_if = "super::desired::is_default")]
    pub gpus: u64,
    /// Reserved storage in bytes.
    #[serde(skip_serializing_if = "super::desired::is_default")]
    pub storage_bytes: u64,
    /// The port mappings that have a fixed host port.
    pub ports: Vec<Port>,
}

impl Allocation {
    /// Returns the resources that one instance of `manifest` takes.
    pub fn of(manifest: &WorkloadManifest) -> Self {
        let (resources, ports) = (&manifest.spec.resources, manifest.spec.ports.iter());
        let bound_cpus = resources.cpus_milli.filter(|_| resources.cpu_bind);
        Self {
            memory_bytes: resources.memory_reservation_bytes.unwrap_or(0),
            bound_cpus_milli: bound_cpus.map_or(0, u64::from),
            gpus: manifest.spec.reservations.gpus.into(),
            storage_bytes: manifest.spec.reservations.storage_bytes,
            ports: ports.filter(|port| port.host_port.is_some()).cloned().collect(),
        }
    }

    /// Returns the resources that `allocations` take together.
    pub fn sum<'a>(allocations: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut total = Self::default();
        allocations.into_iter().for_each(|allocation| total.add(allocation));
        total
    }

    /// Adds the resources of `other`.
    pub fn add(&mut self, other: &Self) {
        self.memory_bytes = self.memory_bytes.saturating_add(other.memory_bytes);
        self.bound_cpus_milli = self.bound_cpus_milli.saturating_add(other.bound_cpus_milli);
        self.gpus = self.gpus.saturating_add(other.gpus);
        self.storage_bytes = self.storage_bytes.saturating_add(other.storage_bytes);
        self.ports.extend(other.ports.iter().cloned());
    }
}

/// The state of an instance whose node is down.
pub const AGENT_DISCONNECTED: &str = "AgentDisconnected";
/// The state of a workload that has no instance.
pub const NOT_SCHEDULED: &str = "NotScheduled";

/// The state of a workload on other nodes, copied for a node whose workloads depend on it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RemoteDependency {
    /// The `dependsOn` conditions, such as `healthy`, that the workload's current generation meets.
    #[serde(flatten, with = "super::met_conditions")]
    pub met: BTreeSet<Condition>,
    /// The workload's state for display, such as `Running(Ok)` or `AgentDisconnected`.
    pub state: String,
}

/// A consistent copy of a node's keys under `assign/{node}/`, taken when they matched the digest in
/// the node's [`Head`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct AssignmentSnapshot {
    /// The commit point of the node's assignments, or `None` if the cluster store has none. The
    /// other fields are then empty.
    pub head: Option<Head>,
    /// The instances that the node must have.
    pub assignments: BTreeMap<InstanceId, ParsedAssignment>,
    /// The instances that the node must remove.
    pub tombstones: BTreeMap<InstanceId, Tombstone>,
    /// The workloads on other nodes that this node's instances depend on.
    pub remote: BTreeMap<WorkloadKey, RemoteDependency>,
    /// The values of the secrets that the assignments refer to, by version.
    pub secrets: BTreeMap<Token, SecretValue>,
    /// The heartbeat lease that the node has held since before it read the keys.
    pub lease: HeartbeatLease,
}

/// A node's heartbeat lease as of its last acknowledged renewal, on the node's boot clock. The
/// default value has already expired.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HeartbeatLease {
    /// When the node sent the request that acquired or last renewed the lease.
    pub renewed_at: BootInstant,
    /// The earliest time at which the cluster store may let the lease expire.
    pub expires_at: BootInstant,
}

/// An assignment together with its parsed manifest.
#[derive(Clone, PartialEq, Debug)]
pub struct ParsedAssignment {
    /// The assignment as it is stored.
    pub stored: Assignment,
    /// The manifest with this node's secret files resolved, or why this node cannot use it.
    pub manifest: Result<Arc<WorkloadManifest>, String>,
    /// The environment variables of `manifest` that have one of the node's `nodeEnv` values.
    pub node_variables: BTreeSet<String>,
}
