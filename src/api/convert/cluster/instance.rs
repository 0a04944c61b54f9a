//! Combines a cluster workload's desired state with a node's report into one item of the list of
//! workloads.

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::details::reported_workload;
use super::result::instance_result;
use crate::api::backend::role::Role;
use crate::api::convert::message::visible_labels;
use crate::api::wire::{self, DesiredState, Reason, RolloutPhase, RuntimeState, State};
use crate::domain::cluster::assignment::Instance;
use crate::domain::cluster::desired::{ParsedWorkload, Placement};
use crate::domain::coordinator::scheduler;
use crate::domain::coordinator::status::{InstanceReason, InstanceSummary};
use crate::domain::coordinator::view::{ClusterView, NodeView};
use crate::domain::ids::Source;
use crate::util::text::count_of;
use crate::util::untrusted;

/// Converts an instance of a cluster workload, or a workload without instances, to its JSON form.
pub fn instance(view: &ClusterView, summary: &InstanceSummary, role: Role) -> wire::Workload {
    let node = summary.node.and_then(|name| view.nodes().get(name));
    let mut item = summary.status.map(|it| reported_workload(it, role)).unwrap_or_default();
    item.application = summary.workload.application.to_string();
    item.name = summary.workload.name.to_string();
    item.source = Source::Cluster.as_str().to_owned();
    item.node = summary.node.map(ToString::to_string).unwrap_or_default();
    let mut cluster = wire::ClusterInstance {
        id: summary.id.map(|id| untrusted::text(id.as_str())).unwrap_or_default(),
        pending: item.cluster.take().is_some_and(|reported| reported.pending),
        node_offline: node.is_some_and(|node| !node.is_connected()),
        node_reconnecting: node.is_some_and(NodeView::is_reconnecting),
        node_never_connected: node.is_some_and(|node| !node.has_connected()),
        node_removed: summary.reason == Some(InstanceReason::NodeRemoved),
        needs_confirm: node.is_some_and(NodeView::awaits_operator_confirm)
            || summary.reason == Some(InstanceReason::NeedsConfirm) && view.is_restored(),
        ..Default::default()
    };
    match summary.record {
        Some(record) => {
            set_desired_state(&mut item, summary, record, role);
            cluster.placement = record.stored.placement.as_ref().map(describe).unwrap_or_default();
            cluster.pending |= is_pending(summary, record);
        }
        // The node chooses the ID of an unassigned instance, so it could equal a workload's UID.
        None => item.uid = format!("{}:{}", item.node, cluster.id),
    }
    if is_being_removed(summary, node) {
        cluster.pending = item.desired_state != DesiredState::Deleted;
        item.desired_state = DesiredState::Deleted;
        // The leader completes the removal without a node that has never connected.
        cluster.node_offline &= !cluster.node_never_connected;
    } else if let Some(record) = summary.record
        && (cluster.pending || item.desired_state == DesiredState::Unknown)
    {
        // Otherwise the desired state that the node reported stays, because a user may have stopped
        // the workload locally.
        let stored = &record.stored;
        let controls = summary.node.map_or(stored.controls, |node| stored.controls_on(node));
        item.desired_state =
            if controls.stopped { DesiredState::Stopped } else { DesiredState::Running };
    }
    if let Some(InstanceReason::Rejected(rejection)) = &summary.reason {
        cluster.rejection = untrusted::text(&rejection.message);
    }
    set_state(&mut item, summary);
    item.result = instance_result(&item, &cluster, summary.status.map(|it| &it.update), role);
    if cluster.node_reconnecting && item.state == State::Running {
        item.state_info = "the node has not reconnected yet".to_owned();
    }
    wire::Workload { cluster: Some(cluster), ..item }
}

fn set_desired_state(
    item: &mut wire::Workload,
    summary: &InstanceSummary,
    record: &ParsedWorkload,
    role: Role,
) {
    let ParsedWorkload { stored, manifest } = record;
    item.uid = stored.uid.to_string();
    let generation = summary.kept_generation.unwrap_or(stored.generation);
    item.generation = generation;
    item.created_at = stored.created_at_ms;
    item.has_health_check = manifest.spec.check().is_some();
    item.one_off = stored.one_off.is_some();
    item.labels = visible_labels(manifest, role);
    if role == Role::Admin {
        item.manifest = RawValue::from_string(stored.manifest.clone()).ok();
    }
    if item.image.is_empty() {
        item.image = manifest.spec.image.clone();
    }
    if item.dependencies.is_empty() {
        let dependencies = manifest.spec.depends_on.iter().map(|(key, edge)| wire::Dependency {
            name: key.to_string(),
            condition: edge.condition.into(),
            ..Default::default()
        });
        item.dependencies = dependencies.collect();
    }
    for (key, _) in manifest.spec.depends_on.iter().filter(|(_, edge)| !edge.required) {
        let name = key.to_string();
        item.dependencies.iter_mut().for_each(|it| it.optional |= it.name == name);
    }
    item.rollout.generation = generation;
    if summary.status.is_none_or(|status| status.generation != generation) {
        item.rollout.phase = RolloutPhase::Progressing;
        item.observed_generation = item.observed_generation.min(generation.saturating_sub(1));
    }
}

/// Returns true until the instance's node has reported that it applied the generation that it
/// should have, and the latest start, stop, restart and rebuild requests.
fn is_pending(summary: &InstanceSummary, record: &ParsedWorkload) -> bool {
    let Some((node, status)) = summary.node.zip(summary.status) else { return true };
    summary.reason == Some(InstanceReason::NeedsConfirm)
        || status.generation != summary.kept_generation.unwrap_or(record.stored.generation)
        || status.controls != record.stored.controls_at(node, status.generation)
}

/// Returns true if an operator's request removes the instance, even if the leader has not acted on
/// that request yet.
fn is_being_removed(summary: &InstanceSummary, node: Option<&NodeView>) -> bool {
    let is_leaving_node = node.zip(summary.id).is_some_and(|(node, id)| {
        matches!(node.instances.get(id), Some(Instance::Tombstone(_)))
            || node.settings.as_ref().is_some_and(|node| node.remove_unassigned.contains(id))
    });
    let is_unwanted = |record: &ParsedWorkload| {
        let place = summary.node.zip(node).filter(|(_, node)| !node.is_pinned());
        record.stored.deletion.is_some()
            || place.is_some_and(|(name, node)| scheduler::excludes(record, name, node))
    };
    is_leaving_node || summary.record.is_some_and(is_unwanted)
}

fn set_state(item: &mut wire::Workload, summary: &InstanceSummary) {
    let text = summary.state();
    let (state, substate) =
        text.trim_end_matches(')').split_once('(').unwrap_or((text.as_str(), ""));
    (item.state, item.substate) = (parse_name(state), parse_name(substate));
    if item.state == State::AgentDisconnected {
        (item.runtime_state, item.health) = (RuntimeState::Unknown, None);
    }
    let Some(reason) = &summary.reason else { return };
    item.state_info = untrusted::text(&reason.to_string());
    item.reason = match reason {
        InstanceReason::NotScheduled(_) => Reason::NotScheduled,
        InstanceReason::WaitingForLeader | InstanceReason::WaitingForOldInstance(_) => {
            Reason::Queued
        }
        InstanceReason::WaitingForNode
        | InstanceReason::NodeNeverConnected
        | InstanceReason::NodeRemoved
        | InstanceReason::NeedsConfirm => Reason::WaitingForNode,
        InstanceReason::AgentDisconnected => Reason::AgentDisconnected,
        InstanceReason::Unassigned => Reason::Unassigned,
        InstanceReason::RemovalWaiting(_)
        | InstanceReason::StopWaiting(_)
        | InstanceReason::UpdateWaiting(_) => Reason::WaitingForDependents,
        InstanceReason::Removing => Reason::Terminating,
        InstanceReason::Rejected(_) => Reason::RejectedByNode,
    };
}

/// Returns the variant of an API enum that has this name, or the default variant if none has.
fn parse_name<T: DeserializeOwned + Default>(name: &str) -> T {
    serde_json::from_value(name.into()).unwrap_or_default()
}

/// Describes a placement, such as `2 replicas, selector site=oslo`.
pub fn describe(placement: &Placement) -> String {
    let (labels, pool, replicas) = match placement {
        Placement::Node(node) => return format!("node {node}"),
        Placement::Selector { labels, pool, replicas } => (labels, pool, replicas),
    };
    let labels = labels.iter().map(|(key, value)| format!("{key}={value}"));
    let terms: Vec<_> = pool.iter().map(|pool| format!("pool={pool}")).chain(labels).collect();
    let selector = (!terms.is_empty()).then(|| format!("selector {}", terms.join(",")));
    let replicas = replicas.map(|it| count_of(it.count as usize, "replica", "replicas"));
    let parts: Vec<_> = replicas.into_iter().chain(selector).collect();
    if parts.is_empty() { "every node".to_owned() } else { parts.join(", ") }
}

/// Returns the change from the placement `old` to `new`, unless `new` is the same or not given.
pub fn placement_change(
    old: Option<&Placement>,
    new: Option<&Placement>,
) -> Option<wire::FieldChange> {
    (new.is_some() && new != old).then(|| wire::FieldChange {
        path: "spec.placement".to_owned(),
        old: old.map(describe).into(),
        new: new.map(describe).into(),
        new_container: false,
    })
}
