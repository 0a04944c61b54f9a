//! Converts the rollouts and histories of cluster workloads to their JSON form.

use std::collections::{BTreeMap, BTreeSet};

use super::instance::instance;
use crate::api::backend::role::Role;
use crate::api::convert::deploy::changed_fields;
use crate::api::convert::workload::visible_manifest;
use crate::api::wire;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::rollout::{self as staged, NodeProgress, Outcome, RolloutStatus};
use crate::domain::coordinator::status::{self, ClusterCondition, InstanceReason, InstanceSummary};
use crate::domain::coordinator::tags;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{Source, WorkloadKey};
use crate::domain::report::{InstanceStatus, UpdateState};
use crate::domain::spec::Condition;
use crate::domain::status::State;
use crate::limits;
use crate::util::untrusted;

/// Returns the rollout of each workload, sorted by workload.
pub fn rollouts(view: &ClusterView, role: Role) -> Vec<wire::ClusterRollout> {
    view.workloads().keys().filter_map(|key| rollout(view, key, role)).collect()
}

/// Returns the rollout of the workload named `key`, or `None` if there is no such workload.
pub fn rollout(view: &ClusterView, key: &WorkloadKey, role: Role) -> Option<wire::ClusterRollout> {
    rollout_with_instances(view, key, role, 0)
}

/// Returns the [`rollout`] with up to `count` instances, those furthest from being ready first.
pub fn rollout_with_instances(
    view: &ClusterView,
    key: &WorkloadKey,
    role: Role,
    count: usize,
) -> Option<wire::ClusterRollout> {
    let (workload, status) = (view.workloads().get(key)?, staged::status(view, key)?);
    let ranked = rank_instances(view, workload, &status);
    let ready = ranked.iter().filter(|(rank, _)| *rank == Rank::Ready).count();
    let instances = ranked.iter().take(count).map(|(_, summary)| wire::Workload {
        manifest: None,
        labels: BTreeMap::new(),
        ..instance(view, summary, role)
    });
    let failures = status.failures.iter().map(|failure| wire::RolloutFailure {
        node: failure.node.to_string(),
        message: untrusted::text(&failure.message),
    });
    let unreachable = status.nodes.iter().filter(|one| one.progress == NodeProgress::Unreachable);
    let unreachable = unreachable.take(limits::ROLLOUT_FAILURES_LISTED);
    let (mut reason, mut message) = explain(workload, &status, &ranked);
    for condition in tags::conditions([workload]) {
        message += &format!("; {condition}");
        reason.get_or_insert(match condition {
            ClusterCondition::PollingPaused(..) => wire::RolloutReason::PollingPaused,
            _ => wire::RolloutReason::OlderImageRefused,
        });
    }
    let RolloutStatus { generation, counts, .. } = status;
    Some(wire::ClusterRollout {
        key: key.to_string(),
        uid: workload.stored.uid.to_string(),
        generation,
        stable_generation: status.stable_generation.unwrap_or_default(),
        failed_generation: status.failed_generation.filter(|it| *it != generation).unwrap_or(0),
        phase: status.phase.into(),
        reason,
        message,
        can_resume: status.can_resume,
        batch: status.batch,
        image_digest: workload.stored.digest().map(ToString::to_string).unwrap_or_default(),
        progress_deadline_ms: workload.batch_deadline().0,
        total: counts.total,
        updated: counts.updated,
        updating: counts.updating,
        failed: counts.failed,
        waiting: counts.waiting,
        unreachable: counts.unreachable,
        ready,
        failures: failures.collect(),
        unreachable_nodes: unreachable.map(|one| one.node.to_string()).collect(),
        instances: instances.collect(),
        ..Default::default()
    })
}

/// Returns a rollout's reason and message, extended by why an instance cannot be scheduled. The
/// phase and the counts cover only the instances that have a node.
fn explain(
    workload: &ParsedWorkload,
    status: &RolloutStatus,
    ranked: &[(Rank, InstanceSummary<'_>)],
) -> (Option<wire::RolloutReason>, String) {
    let reason = status.reason.map(wire::RolloutReason::from);
    let cause = ranked.iter().find_map(|(_, summary)| match &summary.reason {
        Some(InstanceReason::NotScheduled(cause)) => Some(cause),
        _ => None,
    });
    let Some(cause) = cause else { return (reason, status.message.clone()) };
    let problem = match workload.stored.replicas().map(|replicas| replicas.count) {
        Some(count @ 2..) => format!("not all {count} replicas are scheduled"),
        _ => "the workload is not scheduled".to_owned(),
    };
    let message = format!("{}; {problem}: {cause}", status.message);
    (reason.or(Some(wire::RolloutReason::NotScheduled)), message)
}

/// How much an instance matters to a client that waits for a rollout, most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Failed,
    NotReady,
    Ready,
    Unreachable,
}

/// Returns the instances that a client must check before the rollout counts as done, in the order
/// of their [`Rank`]. Instances on unreachable nodes are included only if there are no others.
fn rank_instances<'a>(
    view: &'a ClusterView,
    workload: &ParsedWorkload,
    status: &RolloutStatus,
) -> Vec<(Rank, InstanceSummary<'a>)> {
    let progress: BTreeMap<_, _> = status.nodes.iter().map(|it| (&it.node, it.progress)).collect();
    let is_deleted = workload.stored.deletion.is_some();
    let rank = |summary: &InstanceSummary| {
        let Some(node) = summary.node else { return Some(Rank::NotReady) };
        if is_deleted {
            let is_connected = view.nodes().get(node)?.is_connected();
            return Some(if is_connected { Rank::NotReady } else { Rank::Unreachable });
        }
        // A node can have a second instance of the workload, which is being removed.
        view.nodes().get(node)?.instances.get(summary.id?)?.assignment()?;
        Some(match progress.get(node)? {
            NodeProgress::Waiting => return None,
            NodeProgress::Failed => Rank::Failed,
            NodeProgress::Unreachable | NodeProgress::Skipped(_) => Rank::Unreachable,
            NodeProgress::Stopped => Rank::Ready,
            _ if summary.status.is_some_and(|status| is_ready(workload, status)) => Rank::Ready,
            NodeProgress::Updating | NodeProgress::Updated => Rank::NotReady,
        })
    };
    let all = status::instances_of(view, &workload.manifest.key).into_iter();
    let all = all.filter(|summary| summary.record.is_some());
    let mut ranked: Vec<_> = all.filter_map(|summary| Some((rank(&summary)?, summary))).collect();
    if status.counts.waiting > 0 || ranked.iter().any(|(rank, _)| *rank != Rank::Unreachable) {
        ranked.retain(|(rank, _)| *rank != Rank::Unreachable);
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked
}

fn is_ready(workload: &ParsedWorkload, status: &InstanceStatus) -> bool {
    let is_healthy =
        workload.manifest.spec.check().is_none() || status.met.contains(&Condition::Healthy);
    let is_working = match State::parse(&status.state) {
        Some(State::RunningOk) => is_healthy,
        state => state == Some(State::SucceededOk),
    };
    is_working && status.generation == workload.stored.generation && !status.updating
}

/// Returns the recent generations of the workload named `key`, oldest first. Only administrators
/// see the manifests and the changed fields.
pub fn history(view: &ClusterView, key: &WorkloadKey, role: Role) -> Vec<wire::HistoryEntry> {
    let Some(workload) = view.workloads().get(key) else { return Vec::new() };
    let reported = status::instances_of(view, key).into_iter().filter_map(|one| one.status);
    let running: BTreeSet<u64> = reported
        .filter(|status| !status.updating && !matches!(status.update, UpdateState::Failed(_)))
        .filter(|status| State::parse(&status.state) == Some(State::RunningOk))
        .map(|status| status.generation)
        .collect();
    let failed_now = staged::status(view, key).and_then(|status| status.failed_generation);
    let mut previous = None;
    let entries = staged::history(view, key).unwrap_or_default().into_iter();
    let entries = entries.filter_map(|entry| {
        let generation = entry.generation;
        let own = view.at_generation(workload, generation, &entry.manifest, entry.pinned)?;
        let older = previous.replace(own.clone()).filter(|_| role == Role::Admin);
        let manifest = &own.manifest;
        Some(wire::HistoryEntry {
            generation,
            applied_at: entry.created_at_ms.unwrap_or_default(),
            image: manifest.spec.image.clone(),
            image_digest: own.stored.digest().map(ToString::to_string).unwrap_or_default(),
            current: generation == workload.stored.generation,
            running: running.contains(&generation),
            failed: entry.outcome == Outcome::Failed || failed_now == Some(generation),
            fields: older.map_or_else(Vec::new, |older| changes(&older, &own)),
            manifest: visible_manifest(manifest, Source::Cluster, role),
        })
    });
    entries.collect()
}

/// Returns what differs between two generations, including a new digest under the same tag.
fn changes(old: &ParsedWorkload, new: &ParsedWorkload) -> Vec<wire::FieldChange> {
    let mut fields = changed_fields(&old.manifest, &new.manifest);
    let [from, to] = [old, new].map(|it| it.stored.digest().map(ToString::to_string));
    if from != to && old.manifest.spec.image == new.manifest.spec.image {
        let (path, new_container) = ("imageDigest".to_owned(), to.is_some());
        fields.push(wire::FieldChange { path, old: from.into(), new: to.into(), new_container });
    }
    fields
}
