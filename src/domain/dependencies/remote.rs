//! Dependencies across nodes: the states that the cluster reports for workloads on other nodes, and
//! what this node tells the cluster about its own workloads.

use std::collections::{BTreeMap, BTreeSet};

use super::DependencyGraph;
use super::removal::needs_dependencies;
use crate::domain::cluster::assignment::{
    AGENT_DISCONNECTED, NOT_SCHEDULED, RemoteDependency, version_digest,
};
use crate::domain::ids::WorkloadKey;
use crate::domain::record::Desired;
use crate::domain::spec::Condition;
use crate::domain::state::Cx;
use crate::domain::status::{ClusterInstanceStatus, State, WorkloadStatus};
use crate::domain::time::BootInstant;
use crate::domain::workload::Workload;
use crate::domain::workload::dependency_state::Readiness;
use crate::limits;

/// The last known states of the workloads on other nodes that cluster workloads depend on.
#[derive(Debug, Default)]
pub(crate) struct RemoteDependencies {
    /// The states by workload name, or `None` if none have arrived since the agent started.
    states: Option<BTreeMap<WorkloadKey, RemoteDependency>>,
    /// When a newly started agent stops waiting for dependency states from a coordinator.
    startup_deadline: Option<BootInstant>,
}

impl RemoteDependencies {
    /// Starts the timer for the first dependency states from a coordinator, if the agent has
    /// started with cluster workloads.
    pub fn begin_startup(&mut self, cx: &Cx) {
        let is_needed = cx.workloads.iter().any(Workload::is_from_cluster);
        self.startup_deadline = is_needed.then(|| cx.deadline_in(limits::CLUSTER_STARTUP_WAIT_MS));
    }

    /// Returns when the agent stops waiting for the first dependency states, or `None` if the timer
    /// is not running.
    pub fn startup_deadline(&self) -> Option<BootInstant> {
        self.startup_deadline
    }

    /// Ends the startup wait if its deadline has passed. If no dependency states have arrived,
    /// queues the cluster workloads so that those that ran before can start without them.
    pub fn expire_startup(&mut self, cx: &mut Cx) {
        if self.startup_deadline.take_if(|at| *at <= cx.now()).is_some() && self.states.is_none() {
            cx.workloads.mark_if(|workload| workload.is_from_cluster());
        }
    }

    /// Replaces the states of dependencies on other nodes, and queues for reconciliation the
    /// workloads that a changed state may affect.
    pub fn update(&mut self, cx: &mut Cx, states: BTreeMap<WorkloadKey, RemoteDependency>) {
        let before = self.states.as_ref();
        let has_changed =
            |key: &WorkloadKey| before.and_then(|before| before.get(key)) != states.get(key);
        cx.workloads.mark_if(|workload| {
            let mut dependencies = workload.record().manifest.spec.depends_on.keys();
            workload.is_from_cluster() && (before.is_none() || dependencies.any(has_changed))
        });
        self.states = Some(states);
    }

    /// Returns true if the workload `key` meets `condition` on another node. Only a `dependent`
    /// that belongs to the cluster can rely on other nodes.
    pub(super) fn is_met(
        &self,
        dependent: &Workload,
        key: &WorkloadKey,
        condition: Condition,
    ) -> bool {
        let state = self.states.as_ref().and_then(|states| states.get(key));
        dependent.is_from_cluster() && state.is_some_and(|state| state.met.contains(&condition))
    }

    /// Returns true if the workload `key`, which is not on this node, is known to be missing,
    /// stopped, failing or cut off. The cluster does not report its health.
    pub(super) fn is_unavailable(&self, dependent: &Workload, key: &WorkloadKey) -> bool {
        let is_down = |remote: &RemoteDependency| {
            remote.met.contains(&Condition::Failed)
                || [AGENT_DISCONNECTED, NOT_SCHEDULED].contains(&remote.state.as_str())
                || State::parse(&remote.state) == Some(State::StoppedOk)
        };
        !dependent.is_from_cluster()
            || self.states.as_ref().is_some_and(|states| states.get(key).is_none_or(is_down))
    }

    /// Returns true if `dependent` may start without its dependencies on other nodes. This lets a
    /// node restart workloads that ran before when its cluster is unreachable after a boot.
    pub(super) fn may_skip(&self, dependent: &Workload) -> bool {
        let record = dependent.record();
        let is_rolled_back = dependent.update_in_backoff() && record.observed_generation > 0;
        let has_started = record.observed_generation == record.generation
            || is_rolled_back
            || dependent.is_window_closed();
        let is_store_missing = self.states.is_none() && self.startup_deadline.is_none();
        dependent.is_from_cluster() && has_started && is_store_missing
    }
}

impl DependencyGraph {
    /// Returns the cluster-specific fields for the workload's new `status`, if it is a cluster
    /// workload.
    pub fn instance_status(
        &self,
        cx: &Cx,
        workload: &Workload,
        status: &WorkloadStatus,
    ) -> Option<Box<ClusterInstanceStatus>> {
        let record = workload.record();
        let assignment = record.assignment.as_deref()?.clone();
        let active = needs_dependencies(cx, workload);
        let mut met = BTreeSet::new();
        let is_latest = describes_latest_generation(workload, status);
        let keeps_old = workload.failed_update().is_some() || workload.window_wait().is_some();
        if record.desired != Desired::Deleted && (is_latest || keeps_old) {
            let readiness = Readiness::new(workload, status, active, false, cx.env.context());
            let conditions = Condition::NAMES.iter().map(|(_, condition)| *condition);
            met.extend(conditions.filter(|condition| readiness.meets(*condition)));
            // After a rollback, and until an update's window opens, dependents may use the old
            // revision while it runs. Its exit says nothing about the latest generation.
            met.retain(|condition| is_latest || !condition.is_outcome());
        }
        let remote = self.remote.states.as_ref().map(|states| {
            let keys = record.manifest.spec.depends_on.keys();
            keys.filter_map(|key| Some((key.clone(), states.get(key)?.clone()))).collect()
        });
        let is_outdated = record.current.is_some() && !workload.current_has_desired_spec();
        let updating =
            record.desired == Desired::Running && is_outdated && !workload.update_in_backoff();
        // Reported only once the node has given up the assigned generation, so that the leader can
        // rely on it however old the report is.
        let old_version = (assignment.generation == 0 && workload.current_has_desired_spec())
            .then(|| version_digest(&record.manifest.json, record.revision.digest.as_ref()));
        let restart_pending = record.requests.restart.is_pending();
        Some(Box::new(ClusterInstanceStatus {
            assignment,
            met,
            active,
            updating,
            old_version,
            update: workload.update_state(status),
            failed_with_release: workload.release_failure().is_some_and(|it| it != workload.key()),
            restart_pending,
            remote,
        }))
    }
}

/// Returns true if the state in `status` cannot stem from a container of an older manifest.
fn describes_latest_generation(workload: &Workload, status: &WorkloadStatus) -> bool {
    // A generation that fails to start never becomes `observed_generation`, but still meets the
    // condition `failed`.
    let failed_to_start =
        status.state == State::PendingStartingFailed && status.rollout.failed_update.is_none();
    let is_observed = status.observed_generation == status.generation;
    (is_observed || failed_to_start || status.generation == 1) && !workload.needs_update()
}
