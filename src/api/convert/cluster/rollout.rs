//! Converts the rollouts and histories of cluster workloads to their JSON form.

use std::collections::{BTreeMap, BTreeSet};

use super::instance::{instance, placement_change};
use crate::api::backend::role::Role;
use crate::api::convert::deploy::changed_fields;
use crate::api::convert::workload::visible_manifest;
use crate::api::wire;
use crate::domain::cluster::desired::ParsedWorkload;
use crate::domain::coordinator::rollout::{self as staged, NodeProgress, Outcome, RolloutStatus};
use crate::domain::coordinator::status::{self, ClusterCondition, InstanceSummary};
use crate::domain::coordinator::tags;
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{DnsLabel, NodeName, Source, WorkloadKey};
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
    Some(Member::of(view, view.workloads().get(key)?, role, count)?.rollout)
}

/// Returns the latest release of each workload, sorted by application and then from old to new. The
/// workloads of an application that belong to no release are listed as one.
pub fn releases(view: &ClusterView, role: Role) -> Vec<wire::ClusterRelease> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (key, workload) in view.workloads() {
        let number = workload.stored.rollout.release.map(|release| release.number);
        groups.entry((&key.application, number)).or_default().push(workload);
    }
    groups.into_values().filter_map(|workloads| sum(view, workloads, role)).collect()
}

/// Returns the rollouts of all workloads of the application `name`, or `None` if it has none.
pub fn application(
    view: &ClusterView,
    name: &DnsLabel,
    role: Role,
) -> Option<wire::ClusterRelease> {
    let workloads = view.workloads().values();
    sum(view, workloads.filter(|it| it.manifest.key.application == *name).collect(), role)
}

/// Sums the rollouts of workloads of one application, except for those that are being removed.
/// Pruned ones count while they have a rollout of their own.
fn sum(
    view: &ClusterView,
    workloads: Vec<&ParsedWorkload>,
    role: Role,
) -> Option<wire::ClusterRelease> {
    let key = workloads.first()?.manifest.key.application.to_string();
    let active = workloads.into_iter().filter(|it| {
        it.stored.deletion.is_none()
            || view.rollout(&it.manifest.key).is_some_and(|it| it.only_prunes)
    });
    let members: Vec<_> = active.filter_map(|it| Member::of(view, it, role, 0)).collect();
    let statuses: Vec<_> = members.iter().map(|member| (member.key, &member.status)).collect();
    let status = staged::sum(&statuses)?;
    let not_ready = members.iter().flat_map(|member| {
        member.status.nodes.iter().map(|one| &one.node).filter(|it| !member.ready.contains(*it))
    });
    let ready = status.nodes.len() - not_ready.collect::<BTreeSet<_>>().len();
    let workloads: Vec<_> = members.into_iter().map(|member| member.rollout).collect();
    let summary = wire::ClusterRollout { key, ready, ..to_wire(&status) };
    Some(wire::ClusterRelease { summary, workloads })
}

/// The rollout of one workload, with what is needed to sum it by node.
struct Member<'a> {
    key: &'a WorkloadKey,
    status: RolloutStatus,
    ready: BTreeSet<&'a NodeName>,
    rollout: wire::ClusterRollout,
}

impl<'a> Member<'a> {
    fn of(
        view: &'a ClusterView,
        workload: &'a ParsedWorkload,
        role: Role,
        count: usize,
    ) -> Option<Self> {
        let key = &workload.manifest.key;
        let status = staged::status(view, key)?;
        let ranked = rank_instances(view, workload, &status);
        let ready = ranked.iter().filter(|(rank, _)| *rank == Rank::Ready);
        let ready: BTreeSet<_> = ready.filter_map(|(_, summary)| summary.node).collect();
        let instances = ranked.iter().take(count).map(|(_, summary)| wire::Workload {
            manifest: None,
            labels: BTreeMap::new(),
            ..instance(view, summary, role)
        });
        let members = view.release_members(workload);
        let release = members.iter().filter(|_| members.len() > 1);
        let mut rollout = wire::ClusterRollout {
            key: key.to_string(),
            uid: workload.stored.uid.to_string(),
            release: release.map(|member| member.manifest.key.to_string()).collect(),
            image_digest: workload.stored.digest().map(ToString::to_string).unwrap_or_default(),
            ready: ready.len(),
            instances: instances.collect(),
            ..to_wire(&status)
        };
        for condition in tags::conditions([workload]) {
            rollout.message += &format!("; {condition}");
            rollout.reason.get_or_insert(match condition {
                ClusterCondition::PollingPaused(..) => wire::RolloutReason::PollingPaused,
                _ => wire::RolloutReason::OlderImageRefused,
            });
        }
        Some(Self { key, status, ready, rollout })
    }
}

/// Converts the fields that a workload's rollout and a sum of rollouts have in common.
fn to_wire(status: &RolloutStatus) -> wire::ClusterRollout {
    let failures = status.failures.iter().map(|failure| wire::RolloutFailure {
        node: failure.node.to_string(),
        message: untrusted::text(&failure.message),
    });
    let missing = staged::missing(&status.nodes).into_iter();
    let missing = missing.take(limits::ROLLOUT_FAILURES_LISTED).map(|(node, missing)| {
        let message = format!("{node} {}", missing.text);
        wire::MissingNode { node: node.to_string(), reason: missing.reason.into(), message }
    });
    let RolloutStatus { generation, counts, .. } = *status;
    let is_unscheduled = counts.unscheduled > 0 || status.unplaced.is_some();
    let not_scheduled = is_unscheduled.then_some(wire::RolloutReason::NotScheduled);
    wire::ClusterRollout {
        generation,
        stable_generation: status.stable_generation.unwrap_or_default(),
        failed_generation: status.failed_generation.filter(|it| *it != generation).unwrap_or(0),
        phase: status.phase.into(),
        reason: status.reason.map(wire::RolloutReason::from).or(not_scheduled),
        message: status.message.clone(),
        can_resume: status.can_resume,
        batch: status.batch,
        progress_deadline_ms: status.deadline.0,
        total: counts.total,
        updated: counts.updated,
        updating: counts.updating,
        failed: counts.failed,
        waiting: counts.waiting,
        unreachable: counts.unreachable,
        skipped: counts.skipped,
        unscheduled: counts.unscheduled,
        failures: failures.collect(),
        missing: missing.collect(),
        ..Default::default()
    }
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
/// of their [`Rank`]. Instances on nodes that are left out count only if there are no others.
fn rank_instances<'a>(
    view: &'a ClusterView,
    workload: &'a ParsedWorkload,
    status: &RolloutStatus,
) -> Vec<(Rank, InstanceSummary<'a>)> {
    let nodes: BTreeMap<_, _> = status.nodes.iter().map(|it| (&it.node, it)).collect();
    let is_deleted = workload.stored.deletion.is_some();
    let rank = |summary: &InstanceSummary| {
        let Some(node) = summary.node else { return Some(Rank::NotReady) };
        if is_deleted {
            let is_connected = view.nodes().get(node)?.is_connected();
            return Some(if is_connected { Rank::NotReady } else { Rank::Unreachable });
        }
        // A node can have a second instance of the workload, which is being removed.
        view.nodes().get(node)?.instances.get(summary.id?)?.assignment()?;
        let node = nodes.get(node)?;
        Some(match node.progress {
            _ if node.missing.is_some() => Rank::Unreachable,
            NodeProgress::Waiting => return None,
            NodeProgress::Failed => Rank::Failed,
            NodeProgress::Unreachable | NodeProgress::Skipped(_) => Rank::Unreachable,
            NodeProgress::Stopped => Rank::Ready,
            _ if summary.status.is_some_and(|status| is_ready(workload, status)) => Rank::Ready,
            NodeProgress::Updating | NodeProgress::Updated => Rank::NotReady,
        })
    };
    let all = status::assigned_instances_of(view, workload).into_iter();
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
        _ if workload.manifest.spec.cron.is_some() => status.update == UpdateState::Verified,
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
            release: entry.release.unwrap_or_default(),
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
    let [from, to] = [old, new].map(|it| it.stored.placement_at(it.stored.generation));
    fields.extend(placement_change(from, to));
    let [from, to] = [old, new].map(|it| it.stored.digest().map(ToString::to_string));
    if from != to && old.manifest.spec.image == new.manifest.spec.image {
        let (path, new_container) = ("imageDigest".to_owned(), to.is_some());
        fields.push(wire::FieldChange { path, old: from.into(), new: to.into(), new_container });
    }
    fields
}
