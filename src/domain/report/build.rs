//! Builds the reports that a node sends to its coordinator, from the status that its reconciler
//! has published.
//!
//! The reconciler publishes a workload's status before the node status that acknowledges the change
//! to its assignment. Read the node status first, so that the reports about instances are never
//! older than that change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Details, InstanceReport, InstanceStatus, NodeReport, ReportedCondition};
use crate::domain::cluster::assignment::Allocation;
use crate::domain::ids::{InstanceId, Source, WorkloadKey};
use crate::domain::record::Desired;
use crate::domain::runtime::Health;
use crate::domain::status::{ClusterConnection, NodeStatus, State, StatusReason, WorkloadStatus};

/// Returns a report for each instance that the node has, rejects or has removed. `details` supplies
/// [`InstanceStatus::details`]. A [`super::PullSampler`] adds [`InstanceStatus::pull`].
///
/// Returns `None` while an agent that has just started is still inspecting its containers, so that
/// a restart does not make every report change twice. That takes at most 10 seconds.
pub fn instance_reports(
    node: &NodeStatus,
    workloads: &[Arc<WorkloadStatus>],
    mut details: impl FnMut(&WorkloadStatus) -> Details,
) -> Option<BTreeMap<InstanceId, InstanceReport>> {
    let instances = || workloads.iter().filter_map(|one| Some((one, one.instance.as_deref()?)));
    let is_inspecting =
        || !node.listed || instances().any(|(one, _)| one.reason == StatusReason::NotInspected);
    if node.cluster.is_starting && is_inspecting() {
        return None;
    }
    let empty = |key: &WorkloadKey| InstanceReport {
        workload: key.clone(),
        status: None,
        rejection: None,
        removed: false,
    };
    let mut reports = BTreeMap::new();
    for (id, key) in &node.cluster.removed {
        reports.insert(id.clone(), InstanceReport { removed: true, ..empty(key) });
    }
    for (id, (key, rejection)) in &node.cluster.rejections {
        let rejection = Some(rejection.clone());
        reports.insert(id.clone(), InstanceReport { rejection, ..empty(key) });
    }
    for (workload, instance) in instances() {
        let id = &instance.assignment.instance;
        let rejection = reports.remove(id).and_then(|report| report.rejection);
        // The old revision's exit says nothing about the outcome of a rejected generation.
        let mut met = instance.met.clone();
        met.retain(|condition| rejection.is_none() || !condition.is_outcome());
        let status = Some(InstanceStatus {
            generation: instance.assignment.generation,
            controls: instance.assignment.controls,
            state: workload.state.text(),
            met,
            active: instance.active,
            updating: instance.updating,
            old_version: instance.old_version.clone(),
            update: instance.update.clone(),
            failed_with_release: instance.failed_with_release,
            unhealthy: workload.health == Some(Health::Unhealthy),
            awaits_window: workload.reason.awaits_window(),
            pull: None,
            started_locally: instance.assignment.started_locally,
            details: details(workload).into(),
        });
        let report = InstanceReport { status, rejection, ..empty(&workload.manifest.key) };
        reports.insert(id.clone(), report);
    }
    Some(reports)
}

/// Returns the node's report to the cluster: its version, capacity, conditions and last applied
/// change.
pub fn node_report(
    node: &NodeStatus,
    workloads: &[Arc<WorkloadStatus>],
    version: &str,
    architecture: &str,
) -> NodeReport {
    // Omit conditions about the connection: if the report can be written, they no longer apply.
    let conditions =
        node.conditions.iter().filter(|it| !ClusterConnection::CONDITIONS.contains(&it.kind));
    let conditions = conditions.map(|condition| ReportedCondition {
        kind: condition.kind.to_string(),
        message: condition.message.redacted(),
    });
    // The cause is left out, so that the report is not written again whenever the cause changes.
    let engine = (!node.engine_up && !node.is_connecting()).then(|| ReportedCondition {
        kind: ReportedCondition::ENGINE_UNREACHABLE.to_owned(),
        message: "container engine is unreachable; run `bargee status` on the node for the cause"
            .to_owned(),
    });
    NodeReport {
        version: version.to_owned(),
        architecture: architecture.to_owned(),
        engine: node.engine_kind,
        cpus: node.cluster.cpus,
        memory_bytes: node.cluster.memory_bytes,
        gpus: node.cluster.gpus,
        storage_bytes: node.cluster.storage_bytes,
        other_sources: other_sources(workloads),
        applied_change: node.cluster.applied.as_ref().map(|applied| applied.change.clone()),
        conditions: engine.into_iter().chain(conditions).collect(),
    }
}

/// Returns the resources and host ports taken by the node's non-cluster workloads, counted as
/// the node's own admission checks count them.
fn other_sources(workloads: &[Arc<WorkloadStatus>]) -> Allocation {
    let mut total = Allocation::default();
    for workload in workloads {
        if workload.source == Source::Cluster || workload.desired == Desired::Deleted {
            continue;
        }
        let mut allocation = Allocation::of(&workload.manifest);
        if workload.desired == Desired::Stopped || workload.state == State::SucceededOk {
            allocation.ports.clear();
        }
        total.add(&allocation);
    }
    total
}
