//! Syncs the desired state with the assignments that the node receives from its cluster.
//!
//! The `plan` module turns a snapshot of the assignments into changes to the node's workloads. This
//! module decides whether the snapshot can be trusted, and keeps the status from which the node's
//! reports are built.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::schedule::SyncSchedule;
use super::update_condition;
use crate::domain::admission::secrets::adopt_cluster_secrets;
use crate::domain::admission::{
    ChangeSet, PendingChange, Proposal, Requester, Verdict, group_into_releases, summarize_changes,
};
use crate::domain::cluster::assignment::{
    AssignmentSnapshot, Head, HeartbeatLease, RemoteDependency,
};
use crate::domain::ids::{InstanceId, Source, Uid, WorkloadKey, format_names};
use crate::domain::protocol::Response;
use crate::domain::record::AppliedChange;
use crate::domain::resources::{Capacity, ResourceManager};
use crate::domain::spec::Registries;
use crate::domain::state::Cx;
use crate::domain::status::{
    ClusterConnection, ClusterNodeStatus, ConditionType, JoinStatus, LeaseProblem,
};
use crate::domain::time::BootInstant;
use crate::util::feature::Feature;
use crate::util::text::count_of;

mod plan;
mod registries;

/// The sync state of the node's assignments.
#[derive(Debug)]
pub(crate) struct ClusterSource {
    /// The latest snapshot of the node's assignments.
    snapshot: Option<AssignmentSnapshot>,
    schedule: SyncSchedule,
    status: ClusterNodeStatus,
    /// True if the node has left while its connection is open, which lasts until the agent has
    /// restarted. The assignments must not be applied again in that time.
    has_left: bool,
    /// The rejected instances and generations that held back no other update when they arrived, and
    /// so do not belong to a later release.
    lone_rejections: BTreeSet<(InstanceId, u64)>,
}

impl ClusterSource {
    /// Creates the state of a node that has not received its assignments yet.
    pub fn new(applied: Option<AppliedChange>, capacity: &Capacity) -> Self {
        let cpus = u32::try_from(capacity.cpus.len()).unwrap_or(u32::MAX);
        let status = ClusterNodeStatus {
            applied,
            cpus,
            memory_bytes: capacity.memory_bytes,
            gpus: capacity.gpus.len() as u64,
            storage_bytes: capacity.storage_bytes,
            ..Default::default()
        };
        Self {
            snapshot: None,
            schedule: SyncSchedule::default(),
            status,
            has_left: false,
            lone_rejections: BTreeSet::new(),
        }
    }

    pub fn status(&self) -> ClusterNodeStatus {
        self.status.clone()
    }

    /// Records the latest snapshot of the assignments. Returns the states of dependencies on other
    /// nodes that it contains, or `None` if the snapshot is empty or the cluster store has lost
    /// data.
    pub fn on_snapshot(
        &mut self,
        cx: &mut Cx,
        mut snapshot: AssignmentSnapshot,
    ) -> Option<BTreeMap<WorkloadKey, RemoteDependency>> {
        let remote = mem::take(&mut snapshot.remote);
        let is_trusted = matches!(self.check_head(snapshot.head.as_ref()), Ok(Some(_)));
        self.snapshot = Some(snapshot);
        self.schedule.request();
        mark_lease_users(cx);
        is_trusted.then_some(remote)
    }

    /// Records a renewal of the heartbeat lease under which the node read the latest snapshot.
    pub fn on_renewal(&mut self, cx: &mut Cx, lease: HeartbeatLease) {
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.lease = lease;
            mark_lease_users(cx);
        }
    }

    /// Passes the node's heartbeat lease on to the workload `uid`, if that has
    /// `stopAfterDisconnect`.
    pub fn update_lease_of(&self, cx: &mut Cx, uid: &Uid) {
        let assignment = cx.workloads.get(uid).and_then(|it| it.record().assignment.as_deref());
        if let Some(assignment) = assignment.filter(|it| it.stop_after_disconnect.is_some()) {
            let lease = self.lease_for(cx, &assignment.instance);
            cx.update(uid, |workload, _| workload.update_lease(lease));
        }
    }

    /// Returns the node's heartbeat lease if the assignments that were read under it include
    /// `instance`. This uses the snapshot and not the stored workload, so that a tombstone counts
    /// before it is committed, and also if the commit fails.
    fn lease_for(&self, cx: &Cx, instance: &InstanceId) -> Result<HeartbeatLease, LeaseProblem> {
        match &self.snapshot {
            None if cx.env.cluster_identifier.is_none() => Err(LeaseProblem::NotConfigured),
            None => Err(LeaseProblem::Disconnected),
            Some(snapshot) if self.check_head(snapshot.head.as_ref()).is_err() => {
                Err(LeaseProblem::StoreChanged)
            }
            Some(snapshot) if snapshot.assignments.contains_key(instance) => Ok(snapshot.lease),
            Some(_) => Err(LeaseProblem::Unassigned),
        }
    }

    /// Sets or clears the conditions that describe the connection to the coordinator.
    pub fn on_connection(&mut self, cx: &mut Cx, connection: ClusterConnection) {
        let problem = connection.problem();
        for kind in ClusterConnection::CONDITIONS {
            if problem.as_ref().is_none_or(|(active, _)| *active != kind) {
                cx.out.conditions.clear(kind);
            }
        }
        match problem {
            Some((kind, message)) => cx.warn_condition(kind, message),
            None if self.status.connection.as_ref() == Some(&connection) => {}
            None => cx.out.info("connected to the cluster"),
        }
        self.status.connection = Some(connection);
    }

    /// Sets or clears the condition of an agent that is meant to join a cluster.
    pub fn on_join(cx: &mut Cx, status: JoinStatus) {
        match status {
            JoinStatus::NotJoined(cause) => {
                cx.warn_condition(ConditionType::ClusterNotJoined, cause);
            }
            JoinStatus::NoToken => {
                cx.out.conditions.clear(ConditionType::ClusterNotJoined);
            }
            JoinStatus::Joined(identifier) => {
                cx.out.conditions.clear(ConditionType::ClusterNotJoined);
                cx.env.cluster_identifier = Some(identifier);
                mark_lease_users(cx);
            }
        }
    }

    /// Records that the node's local store has committed `applied` as the last applied change.
    pub fn on_change_applied(&mut self, applied: Option<AppliedChange>) {
        self.status.applied = applied;
    }

    /// Requests another comparison with the latest snapshot, because the desired state has changed
    /// or a workload is gone.
    pub(super) fn request_sync(&mut self) {
        self.schedule.request();
    }

    pub(super) fn reconsider_rejected(&mut self) {
        if !self.status.rejections.is_empty() {
            self.schedule.request();
        }
    }

    pub(super) fn retry(&mut self, cx: &Cx) {
        self.schedule.retry(cx);
    }

    pub(super) fn next_deadline(&self) -> Option<BootInstant> {
        self.schedule.next_deadline()
    }

    /// Compares the latest snapshot with the desired state if that is due, and returns the
    /// resulting changes, if any.
    pub(super) fn sync(
        &mut self,
        cx: &mut Cx,
        registries: &Registries,
        resources: &ResourceManager,
    ) -> Option<ChangeSet> {
        if !self.schedule.take_due(cx.now()) || !Feature::Cluster.is_enabled() {
            return None;
        }
        let changes = plan::follow_releases(cx);
        if !changes.is_empty() {
            self.schedule.request();
            return Some(change_set(cx, changes));
        }
        let snapshot = self.snapshot.as_ref().filter(|_| !self.has_left)?;
        self.status.is_synced = true;
        let checked = self.check_head(snapshot.head.as_ref());
        let problem = checked.as_ref().err().map(|problem| {
            format!(
                "the cluster store {problem}, so this node keeps its workloads as they are; \
                 restore the store, or deploy the workloads again and run `bargee cluster confirm`"
            )
        });
        let resumed = "cluster: following the node's assignments again";
        update_condition(cx, ConditionType::ClusterStoreChanged, problem, resumed);
        let Ok(Some(latest)) = checked else {
            self.status.rejections.clear();
            self.status.removed.clear();
            return None;
        };
        let plan::Plan { mut changes, rejections, gone } =
            plan::plan(cx, resources, snapshot, &mut self.lone_rejections);
        group_into_releases(cx, Source::Cluster, &mut changes);
        for (instance, rejected @ (key, rejection)) in &rejections {
            if self.status.rejections.get(instance) != Some(rejected) {
                cx.out.warn(format!(
                    "cluster: rejected the assignment of {key}: {}",
                    rejection.message
                ));
            }
        }
        self.status.rejections = rejections;
        changes.extend(registries::plan(cx, registries, snapshot, &changes));
        if self.status.applied.as_ref() != Some(&latest) {
            changes.push(PendingChange::SetAppliedChange(Some(latest)));
        }
        if changes.is_empty() {
            // Report instances as removed only after the change with their tombstones is committed
            // locally. That commit also undoes any earlier insert whose outcome is unknown, which
            // could otherwise bring the instance back after a crash.
            self.status.removed = gone;
            return None;
        }
        Some(change_set(cx, changes))
    }

    /// Returns the latest change in `head`, or `None` if nothing was ever assigned to the node.
    /// Fails if the cluster store does not know the node's last applied change. The error is a
    /// phrase that follows "the cluster store".
    fn check_head(&self, head: Option<&Head>) -> Result<Option<AppliedChange>, &'static str> {
        match (head, &self.status.applied) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err("has lost this node's assignments"),
            (Some(head), Some(applied)) if !head.changes.contains(&applied.change) => {
                Err(match head.cluster == applied.cluster {
                    true => "has lost changes that this node has applied",
                    false => "belongs to a different cluster than before",
                })
            }
            (Some(head), _) => Ok(head.changes.last().map(|change| AppliedChange {
                cluster: head.cluster.clone(),
                change: change.clone(),
            })),
        }
    }

    /// Handles `bargee cluster leave`: turns the cluster's workloads and registries into local ones
    /// and forgets the last applied change.
    pub fn leave(&mut self, cx: &Cx, registries: &Registries) -> Verdict {
        self.has_left = cx.env.cluster_identifier.is_some();
        let workloads = cx.workloads.iter().filter(|workload| workload.is_from_cluster());
        let mut changes: Vec<_> =
            workloads.map(|workload| PendingChange::MakeLocal(workload.uid().clone())).collect();
        let count = count_of(changes.len(), "workload", "workloads");
        changes.extend(registries::make_local(registries));
        changes.extend(adopt_cluster_secrets(cx, registries));
        if changes.is_empty() && self.status.applied.is_none() && !self.has_left {
            return Ok(Response::Done("this node is not in a cluster".to_owned()).into());
        }
        changes.push(PendingChange::SetAppliedChange(None));
        let mut text = format!("left the cluster; now managing {count} locally");
        let singletons = cx.workloads.iter().filter(|it| it.stop_after_disconnect().is_some());
        let singletons: Vec<_> = singletons.map(|it| it.key().to_string()).collect();
        if !singletons.is_empty() {
            text += &format!(
                "; warning: stopAfterDisconnect no longer applies to {}, which the cluster may \
                 now also run on another node",
                format_names(&singletons)
            );
        }
        Ok(Proposal::new(changes, Response::Done(text)))
    }
}

/// Queues the workloads with `stopAfterDisconnect` for reconciliation, which updates their leases.
fn mark_lease_users(cx: &mut Cx) {
    cx.workloads.mark_if(|workload| workload.stop_after_disconnect().is_some());
}

fn change_set(cx: &Cx, changes: Vec<PendingChange>) -> ChangeSet {
    let summary = format!("cluster: {}", summarize_changes(cx, &changes));
    ChangeSet { changes, requester: Requester::Source { source: Source::Cluster, summary } }
}
