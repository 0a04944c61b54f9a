//! The persisted record of the assignments that a node has received from its cluster.

use std::collections::BTreeSet;

use crate::domain::cluster::desired::Controls;
use crate::domain::ids::{InstanceId, Token, WorkloadKey};
use crate::domain::time::Millis;

/// The assignment that the node last applied to a cluster workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedAssignment {
    /// The ID of the instance. It equals the workload's UID unless the workload was adopted.
    pub instance: InstanceId,
    /// The cluster's generation of the workload's manifest. It is 0 if the workload was adopted and
    /// the node rejected the new manifest, or if the generation was canceled before it started.
    pub generation: u64,
    /// The start, stop, restart and rebuild counters that the node has accepted. Only a higher
    /// count is a new request.
    pub controls: Controls,
    /// The dependencies on other nodes for whose updates the workload stays stopped.
    pub stopped_for: BTreeSet<WorkloadKey>,
    /// True if a user stopped the workload on the node. The stop holds until an explicit start.
    pub stopped_locally: bool,
    /// True if a user started the workload on the node despite `stopped_for`. The workload then
    /// keeps running during the updates of those dependencies.
    pub started_locally: bool,
    /// How long the workload may keep running after the node last renewed its heartbeat lease, or
    /// `None` for no limit.
    pub stop_after_disconnect: Option<Millis>,
    /// How much longer than usual a new container must work before it counts as verified.
    pub soak: Option<Millis>,
    /// True if the cluster's rollout can still be undone, which then restores the snapshot.
    pub keep_snapshot: bool,
    /// The last generation with another manifest or image whose rollout has completed.
    pub last_completed: u64,
    /// The manifest's environment variables that have one of the node's `nodeEnv` values.
    pub node_variables: BTreeSet<String>,
    /// True if `controls` stop the workload because a release prunes it.
    pub pruned: bool,
}

/// Identifies the last change to its assignments that the node applied. A cluster store that does
/// not know this change has lost data or belongs to another cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AppliedChange {
    /// The ID of the cluster that made the change.
    pub cluster: Token,
    /// The ID of the change.
    pub change: Token,
}
