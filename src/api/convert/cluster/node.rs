//! Converts a cluster's nodes, pools and conditions to their JSON form.

use std::collections::BTreeMap;

use crate::api::backend::role::Role;
use crate::api::wire::{self, ClusterCondition, ClusterResources};
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::keys::Key;
use crate::domain::coordinator::admission::{ClusterResponse, InstanceCounts};
use crate::domain::coordinator::drain::{self, DrainState};
use crate::domain::coordinator::status;
use crate::domain::coordinator::view::{ClusterView, NodeState, NodeView};
use crate::domain::ids::NodeName;
use crate::domain::time::{BootInstant, Millis};
use crate::limits;
use crate::util::text::truncate;
use crate::util::untrusted;

/// Converts a node to its JSON form. `last_seen_at` is set only if the node is down, because the
/// cluster store does not record each heartbeat.
pub fn node(
    view: &ClusterView,
    name: &NodeName,
    node: &NodeView,
    now: BootInstant,
    role: Role,
) -> wire::ClusterNode {
    let mut settings = node.settings.clone().unwrap_or_default();
    // The values end up in `env`, which only the roles that see manifests may read.
    if role.for_cluster_workloads() != Role::Admin {
        settings.env.values_mut().for_each(|value| "***".clone_into(value));
    }
    let report = node.report.clone().unwrap_or_default();
    let heartbeat = node.heartbeat.clone().unwrap_or_default();
    let is_clock_off =
        heartbeat.clock_offset_ms.unsigned_abs() >= limits::NODE_CLOCK_OFFSET_SHOWN_MS;
    let last_seen = view.get(&Key::LastSeen(name.clone())).filter(|_| node.heartbeat.is_none());
    wire::ClusterNode {
        name: name.to_string(),
        state: match node.state() {
            NodeState::Up if node.is_out_of_sync(now) => wire::NodeState::OutOfSync,
            NodeState::Up => wire::NodeState::Up,
            NodeState::Down => wire::NodeState::Down,
            NodeState::NeverConnected if view.is_removed(name) => wire::NodeState::Removed,
            NodeState::NeverConnected => wire::NodeState::NeverConnected,
            NodeState::PendingApproval => wire::NodeState::PendingApproval,
        },
        reconnecting: node.is_reconnecting(),
        bypass: settings.bypass,
        draining: settings.drain,
        pinned: settings.pinned,
        test: settings.test,
        pool: settings.pool.map(|pool| pool.to_string()).unwrap_or_default(),
        labels: settings.labels,
        env: settings.env,
        version: reported_name(&report.version),
        architecture: reported_name(&report.architecture),
        engine: report.engine.map(|engine| engine.as_str().to_owned()).unwrap_or_default(),
        address: heartbeat.address,
        coordinator: heartbeat.coordinator,
        heartbeat: settings.heartbeat.map(Millis::to_compact_string).unwrap_or_default(),
        lease_ms: heartbeat.ttl.0,
        last_seen_at: last_seen.unwrap_or(0),
        clock_offset_ms: if is_clock_off { heartbeat.clock_offset_ms } else { 0 },
        resources: resources(node),
        instances: node.instances.len(),
        conditions: node_conditions(view, name, node),
    }
}

impl From<ClusterResponse> for wire::MessageResponse {
    fn from(ClusterResponse { message, warnings, .. }: ClusterResponse) -> Self {
        Self { message, warnings }
    }
}

impl From<InstanceCounts> for wire::InstanceCounts {
    fn from(InstanceCounts { workload, current, added, removed }: InstanceCounts) -> Self {
        Self { key: workload.to_string(), current, added, removed }
    }
}

/// Shortens a name that a node reports, so that one node cannot widen the table of all nodes.
fn reported_name(text: &str) -> String {
    untrusted::text(truncate(text, limits::NODE_REPORTED_NAME_BYTES))
}

/// Converts the response to a confirmation to its JSON form.
pub fn confirmation(response: ClusterResponse) -> wire::ClusterConfirmation {
    let ClusterResponse { message, claims, changes, warnings, .. } = response;
    let claims = claims.into_iter().map(|claim| wire::NodeClaim {
        node: claim.node.to_string(),
        key: claim.workload.to_string(),
        honored: claim.ignored.is_none(),
        message: claim.ignored.map(|reason| reason.to_string()).unwrap_or_default(),
    });
    let changes = changes.into_iter().map(|change| wire::ConfirmedChange {
        node: change.node.to_string(),
        key: change.workload.to_string(),
        from: change.from,
        to: change.to,
    });
    wire::ClusterConfirmation {
        message,
        claims: claims.collect(),
        changes: changes.collect(),
        warnings,
    }
}

/// Returns the instances that are still on a draining node, and why.
pub fn drained_instances(view: &ClusterView, node: &NodeView) -> Vec<wire::DrainedInstance> {
    use DrainState::*;
    let items =
        drain::remaining(view, node).into_iter().map(|(key, state)| wire::DrainedInstance {
            key: key.to_string(),
            phase: match state {
                PlacedByName | PlacedOnEveryNode => wire::DrainPhase::Staying,
                NoOtherNode(_) | RolloutPaused | RolloutWaitingForStart | WaitingForNode => {
                    wire::DrainPhase::Blocked
                }
                WaitingForLeader | WaitingForReplacement | Removing => wire::DrainPhase::Moving,
            },
            message: state.to_string(),
        });
    items.collect()
}

/// Returns the capacity that a node reports, and how much of it is reserved by
/// cluster workloads and by the node's other workloads.
pub fn resources(node: &NodeView) -> ClusterResources {
    let (report, allocation) = (node.report.as_ref(), node.allocation.as_ref());
    let other = report.map(|report| &report.other_sources);
    let [(allocated_cpus, allocated_memory), (other_cpus, other_memory)] =
        [allocation, other].map(|taken| {
            taken.map_or((0.0, 0), |one| (one.bound_cpus_milli as f64 / 1_000.0, one.memory_bytes))
        });
    ClusterResources {
        cpus: report.map_or(0, |report| report.cpus.into()),
        memory: report.map_or(0, |report| report.memory_bytes),
        allocated_cpus,
        allocated_memory,
        other_cpus,
        other_memory,
        gpus: report.map_or(0, |report| report.gpus),
        allocated_gpus: allocation.map_or(0, |taken| taken.gpus),
        other_gpus: other.map_or(0, |taken| taken.gpus),
        storage: report.map_or(0, |report| report.storage_bytes),
        allocated_storage: allocation.map_or(0, |taken| taken.storage_bytes),
        other_storage: other.map_or(0, |taken| taken.storage_bytes),
    }
}

/// Returns the pools that have at least one node, sorted by name.
pub fn pools(view: &ClusterView) -> Vec<wire::Pool> {
    let mut pools = BTreeMap::new();
    for node in view.nodes().values() {
        let Some(name) = node.settings.as_ref().and_then(|node| node.pool.as_ref()) else {
            continue;
        };
        let new_pool = || wire::Pool { name: name.to_string(), ..Default::default() };
        let pool = pools.entry(name).or_insert_with(new_pool);
        pool.nodes += 1;
        pool.nodes_up += usize::from(node.is_up());
        pool.resources = sum(pool.resources, resources(node));
    }
    pools.into_values().collect()
}

fn sum(a: ClusterResources, b: ClusterResources) -> ClusterResources {
    ClusterResources {
        cpus: a.cpus.saturating_add(b.cpus),
        memory: a.memory.saturating_add(b.memory),
        allocated_cpus: a.allocated_cpus + b.allocated_cpus,
        allocated_memory: a.allocated_memory.saturating_add(b.allocated_memory),
        other_cpus: a.other_cpus + b.other_cpus,
        other_memory: a.other_memory.saturating_add(b.other_memory),
        gpus: a.gpus.saturating_add(b.gpus),
        allocated_gpus: a.allocated_gpus.saturating_add(b.allocated_gpus),
        other_gpus: a.other_gpus.saturating_add(b.other_gpus),
        storage: a.storage.saturating_add(b.storage),
        allocated_storage: a.allocated_storage.saturating_add(b.allocated_storage),
        other_storage: a.other_storage.saturating_add(b.other_storage),
    }
}

/// Returns the conditions of the whole cluster, followed by those of its nodes.
pub fn conditions(coordinator: &Coordinator, view: &ClusterView) -> Vec<ClusterCondition> {
    let own = coordinator.store_condition().into_iter().chain(status::conditions(view));
    let own = own.map(|condition| ClusterCondition {
        kind: condition.kind().to_owned(),
        message: condition.to_string(),
        node: String::new(),
    });
    let of_nodes = view.nodes().iter().flat_map(|(name, node)| node_conditions(view, name, node));
    own.chain(of_nodes).collect()
}

fn node_conditions(view: &ClusterView, name: &NodeName, node: &NodeView) -> Vec<ClusterCondition> {
    let condition = |kind, message| ClusterCondition { kind, message, node: name.to_string() };
    let duplicate = status::duplicate(view, name).map(|it| condition("DuplicateNode".into(), it));
    let reported = node.report.iter().flat_map(|report| &report.conditions);
    let reported = reported
        .take(limits::NODE_CONDITIONS_SHOWN)
        .map(|it| condition(reported_name(&it.kind), untrusted::text(&it.message)));
    duplicate.into_iter().chain(reported).collect()
}
