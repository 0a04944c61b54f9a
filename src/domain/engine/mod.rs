//! Tracks the container engine as a whole: whether it is reachable, whether it is still the same
//! engine, and whether its containers match the workloads' records.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{ContainerId, EngineId, EngineKind, ListId, StoreId, WorkloadKey};
use crate::domain::record::migration::EngineMigration;
use crate::domain::runtime::capabilities::EngineInfo;
use crate::domain::runtime::container::ContainerSummary;
use crate::domain::status::node::NodeStatus;
use crate::domain::time::BootInstant;
use identity::EngineIdentity;
use migration_progress::MigrationState;

pub(crate) mod connection;
mod foreign;
pub(crate) mod full_compare;
mod identity;
pub(crate) mod lost_processes;
pub mod migration;
pub(crate) mod migration_planner;
mod migration_progress;
pub(crate) mod pid_check;

/// The reconciler's view of the container engine: reachability, event stream, identity, and the
/// schedule of container list calls.
#[derive(Debug, Default)]
pub(crate) struct EngineMonitor {
    up: bool,
    info: EngineInfo,
    /// True once the engine has reported its `info` since the agent started.
    has_info: bool,
    error: String,
    unreachable_since: Option<BootInstant>,
    stream_up: bool,
    /// When the event stream was opened.
    stream_since: BootInstant,
    /// True if a start made by the agent did not appear on the event stream. The stream is then
    /// treated as down until it delivers an event again; merely reopening it is not enough.
    stream_unreliable: bool,
    /// True if the event stream was lost in an engine outage. Exits first seen in the next
    /// container list then count as interruptions.
    missed_events: bool,
    listed: bool,
    /// The container list call in flight, and the value of `activity_seq` when it was sent.
    list_in_flight: Option<(ListId, u64)>,
    next_list_at: Option<BootInstant>,
    last_list_id: u64,
    /// The stores of other agents that are running on this host.
    peer_agents: BTreeSet<StoreId>,
    /// This node's containers that no record of this store knows, by workload key.
    unclaimed: BTreeMap<WorkloadKey, ContainerSummary>,

    /// Containers that the engine reports as running although their process is gone, each with the
    /// start time of the affected run.
    lost_processes: BTreeMap<ContainerId, u64>,
    identity: EngineIdentity,
    migration: MigrationState,
}

/// Whether existing containers keep their own copy of the manifest when a workload's spec changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OldManifests {
    /// Each container record keeps its manifest, because the container may have to be recreated
    /// from it.
    Kept,
    /// The old manifests are discarded, because the existing containers are all that is needed.
    Dropped,
}

impl EngineMonitor {
    /// Creates the state of an engine that has not been contacted yet, from the engine ID and kind
    /// in the store. A `configured` kind takes precedence over the stored one.
    pub fn new(
        now: BootInstant,
        known_id: Option<EngineId>,
        known_kind: Option<EngineKind>,
        configured: Option<EngineKind>,
        migration: EngineMigration,
    ) -> Self {
        Self {
            unreachable_since: Some(now),
            error: "not connected yet".to_owned(),
            identity: EngineIdentity::new(known_id, known_kind, configured),
            migration: MigrationState::new(migration),
            ..Self::default()
        }
    }

    /// Returns true if the engine responded to the last call that tested its reachability.
    pub fn is_up(&self) -> bool {
        self.up
    }

    /// Returns true if the engine is reachable and its containers have been listed since it last
    /// reconnected or was replaced.
    pub(crate) fn is_ready(&self) -> bool {
        self.up && self.listed && self.identity.is_verified()
    }

    /// Returns true if events were lost in an outage and no container list has arrived since.
    pub fn missed_events(&self) -> bool {
        self.missed_events
    }

    /// Returns whether containers must keep their own manifest when the spec changes. They must if
    /// the engine recreates containers to restart them, if the agent runs the health checks, or if
    /// the engine's capabilities are not known yet.
    pub(crate) fn old_manifest_policy(&self) -> OldManifests {
        let capabilities = &self.info.capabilities;
        let needed = capabilities.recreate_on_restart || capabilities.agent_runs_probes;
        let dropped = self.has_info && !needed;
        if dropped { OldManifests::Dropped } else { OldManifests::Kept }
    }

    /// Returns when the next container list is due, or a workload stops waiting for its original
    /// engine.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let list = self.next_list_at.filter(|_| self.list_in_flight.is_none());
        list.into_iter().chain(self.wait_deadline()).min()
    }

    /// Returns a node status in which only the fields about the engine are filled in.
    pub fn status(&self) -> NodeStatus {
        NodeStatus {
            engine_up: self.up,
            engine: self.info.clone(),
            engine_kind: self.kind(),
            abandoned_volumes: self.migration.confirmed_volumes.clone(),
            old_engines: self.migration.persisted.old_engines.keys().copied().collect(),
            engine_error: self.error.clone(),
            unreachable_since: self.unreachable_since,
            stream_up: self.stream_up && !self.stream_unreliable,
            listed: self.listed,
            ..NodeStatus::default()
        }
    }
}
