//! The published status of the node: its engine, conditions, registries and manifests directory.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::domain::ids::{DnsLabel, EngineKind, Source};
use crate::domain::record::{ManagedImages, Quiesce};
use crate::domain::runtime::EngineInfo;
use crate::domain::spec::{LocalSecrets, RegistryKind, SecretKey};
use crate::domain::status::catalog::ItemStatus;
use crate::domain::status::cluster::ClusterNodeStatus;
use crate::domain::status::condition::Conditions;
use crate::domain::status::managed::ManagedStatus;
use crate::domain::status::workload::PullTraffic;
use crate::domain::time::{BootInstant, Now};

/// The status message while [`NodeStatus::is_connecting`] is true.
pub(crate) const CONNECTING_MESSAGE: &str = "connecting to the container engine";

/// The published status of the agent and its node.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NodeStatus {
    /// True if the container engine is reachable.
    pub engine_up: bool,
    /// The engine's description of itself from the last time it was reachable.
    pub engine: EngineInfo,
    /// The kind of engine that responded most recently, including to earlier agent processes.
    /// `None` if none ever has.
    pub engine_kind: Option<EngineKind>,
    /// Named volumes whose data stays on the old engine in a migration to another engine, with the
    /// user's consent.
    pub abandoned_volumes: BTreeSet<String>,
    /// Engines that the agent migrated away from, and that still have containers to remove.
    pub old_engines: BTreeSet<EngineKind>,
    /// Why the engine is unreachable. Empty if it is reachable, or while the agent is connecting.
    pub engine_error: String,
    /// Since when the engine has been unreachable, or `None` if it is not.
    pub unreachable_since: Option<BootInstant>,
    /// True if the engine's event stream is open and is not suspected of missing events.
    pub stream_up: bool,
    /// True once the engine's containers have been listed since the agent started.
    pub listed: bool,
    /// Progress of the journal replay at startup. `None` once the agent accepts changes.
    pub recovering: Option<ReplayProgress>,
    /// The number of unresolved journal entries.
    pub journal: JournalCounts,
    /// Number of unfinished tasks, which track requested actions such as a stop or an image pull.
    pub tasks: usize,
    /// Set while reconciliation is paused.
    pub quiesced: Option<Quiesce>,
    /// The configured registries, sorted by name.
    pub registries: Vec<RegistryStatus>,
    /// The names and versions of the device's own secrets.
    pub secrets: Arc<LocalSecrets>,
    /// The images that the agent pulled and has not removed.
    pub managed_images: Arc<ManagedImages>,
    /// The traffic of all attempts to pull an image that have ended since the agent started.
    pub pull_traffic: PullTraffic,
    /// The state of the manifests directory, or `None` if it does not exist.
    pub manifests: Option<Arc<ManifestDirStatus>>,
    /// The node's cluster connection and progress in applying assignments, if in a cluster.
    pub cluster: ClusterNodeStatus,
    /// The connection to the ioFog Controller, and how far its desired state has been applied.
    pub managed: ManagedStatus,
    /// The node's models and knowledge bases, sorted by kind and name.
    pub catalog: Arc<[ItemStatus]>,
    /// Node conditions that need the user's attention.
    pub conditions: Conditions,
    /// How often a reconcile loop was aborted because it did not terminate. Nonzero means a bug.
    pub loop_overruns: u64,
}

impl NodeStatus {
    /// Returns true if the agent has just started and its first attempt to reach the container
    /// engine has not finished yet.
    pub fn is_connecting(&self) -> bool {
        !self.engine_up && self.engine_error.is_empty()
    }

    /// Says why the agent cannot use the engine, or returns `None` if it can.
    pub fn engine_problem(&self) -> Option<String> {
        (!self.engine_up).then(|| match self.is_connecting() {
            true => CONNECTING_MESSAGE.to_owned(),
            false => format!("container engine is unreachable: {}", self.engine_error),
        })
    }
}

/// The progress of the journal replay at startup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplayProgress {
    /// The number of journal entries that the startup replay no longer waits for. The agent accepts
    /// changes only after the replay.
    pub done: usize,
    /// The number of readable journal entries found at startup.
    pub total: usize,
}

/// The size of the write-ahead journal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct JournalCounts {
    /// The number of journal entries whose engine operation is not resolved yet.
    pub entries: usize,
    /// The number of journal entries that failed to replay or cannot be read.
    pub failing: usize,
}

/// The published status of a configured registry.
#[derive(Clone, PartialEq, Debug)]
pub struct RegistryStatus {
    /// The `metadata.name` of the `kind: Registry` document.
    pub name: DnsLabel,
    /// The protocol that the registry speaks.
    pub kind: RegistryKind,
    /// The registry host as it appears in image references.
    pub host: String,
    /// Where the registry's manifest came from: the API or the manifests directory.
    pub source: Source,
    /// The secret that holds the password, if any.
    pub secret: Option<SecretKey>,
    /// The result of the last pull from this registry. `None` if there was none since the agent
    /// started or the registry's settings changed.
    pub last: Option<LastPull>,
}

/// The result of the last pull from a registry.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LastPull {
    /// The result of the last pull from the registry: `ok`, the reason for the failure, or `failed`
    /// if the reason is unknown.
    pub result: &'static str,
    /// When pulls from the registry began to have their current result, such as `ok` or a
    /// particular error.
    pub since: Now,
}

/// The state of the manifests directory at its last scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestDirStatus {
    /// The path of the manifests directory on the agent's host.
    pub path: Arc<str>,
    /// Number of manifest files in the manifests directory.
    pub files: usize,
    /// Number of manifest files that are still being written.
    pub changing: usize,
    /// The names of the first few entries in the manifests directory that are not manifest files.
    pub ignored: Vec<String>,
    /// Total number of entries in the manifests directory that are not manifest files.
    pub ignored_count: usize,
}
