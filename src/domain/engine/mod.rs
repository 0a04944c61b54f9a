//! Tracks the container engine as a whole: whether it is reachable, whether it is still the same
//! engine, and whether its containers match the workloads' records.

use std::collections::{BTreeMap, BTreeSet};

use crate::domain::ids::{ContainerId, ListId, StoreId, WorkloadKey};
use crate::domain::record::EngineMigration;
use crate::domain::runtime::{ContainerSummary, EngineInfo};
use crate::domain::status::NodeStatus;
use crate::domain::time::BootInstant;
use identity::EngineIdentity;
use migration_progress::MigrationState;

pub(crate) mod connection;
mod foreign;
pub(crate) mod full_compare;
pub(crate) mod identity;
mod lost_processes;
pub mod migration;
pub(crate) mod migration_planner;
mod migration_progress;
pub(crate) mod pid_check;
pub mod recovery;

/// The reconciler's view of the container engine: reachability, event stream, identity, and the
/// schedule of container list calls.
#[derive(Debug, Default)]
pub(crate) struct EngineMonitor {
    up: bool,
    info: EngineInfo,

    /// Why the engine is unreachable. Empty if it is reachable.
    error: String,
    unreachable_since: Option<BootInstant>,
    stream_up: bool,
    /// When the event stream was opened.
    stream_since: BootInstant,
    /// True if a container start made by the agent did not appear on the engine's event stream. The
    /// stream is then treated as down until it delivers an event again; merely reopening it is not
    /// enough.
    stream_unreliable: bool,
    /// True if the event stream was lost in an engine outage. Container exits first seen in the
    /// next container list are then attributed to the outage, not to the workload.
    missed_events: bool,
    /// True from the end of the event stream until it is known whether the engine went down too.
    outage_suspected: bool,
    /// When the engine's daemon started. Cleared once the first container list from that daemon
    /// arrives. Containers that ran before this time were stopped by the daemon's restart, even if
    /// no agent saw it.
    restarted_at: Option<BootInstant>,
    /// True if the event stream was opened since the last container list, on a daemon that is not
    /// known to be the same process as before.
    may_have_restarted: bool,
    /// True once a container list has succeeded since the agent started.
    listed: bool,
    /// The pending request for the engine's container list, and the count of workload operations
    /// and events when it was sent. The response is outdated for workloads that had an operation or
    /// event since then.
    list_in_flight: Option<(ListId, u64)>,
    next_list_at: Option<BootInstant>,
    last_list_id: u64,
    /// The state database IDs of other bargee agents that are running on this host.
    peer_agents: BTreeSet<StoreId>,
    /// The containers labeled with this node's name that the state database has no record of, by
    /// workload name.
    unclaimed: BTreeMap<WorkloadKey, ContainerSummary>,
    /// The workload names on this agent's running containers that belong to no workload, for
    /// example because the state database was restored from a backup.
    running_orphans: BTreeSet<WorkloadKey>,

    /// Containers that the engine reports as running although their process is gone, each with the
    /// time at which that process started.
    lost_processes: BTreeMap<ContainerId, u64>,
    identity: EngineIdentity,
    migration: MigrationState,
}

impl EngineMonitor {
    /// Creates the monitor for a container engine that has not been contacted yet.
    pub fn new(now: BootInstant, identity: EngineIdentity, migration: EngineMigration) -> Self {
        Self {
            unreachable_since: Some(now),
            identity,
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
    pub fn is_ready(&self) -> bool {
        self.up && self.listed && self.identity.verified
    }

    /// Returns true if events were lost in an outage and no container list has arrived since.
    pub fn missed_events(&self) -> bool {
        self.missed_events
    }

    /// Returns true if it is not known yet whether an engine restart explains the exit of a
    /// container.
    pub fn is_outage_suspected(&self) -> bool {
        self.outage_suspected
    }

    /// Returns when the containers must next be listed, or when a workload stops waiting for a
    /// replaced container engine to return, whichever is first.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        let list = self.next_list_at.filter(|_| self.list_in_flight.is_none());
        list.into_iter().chain(self.identity.wait_deadline.filter(|_| self.is_ready())).min()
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
