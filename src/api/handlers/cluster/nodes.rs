//! Handlers that concern a cluster's nodes, and the cluster as a whole.

use super::membership;
use super::workloads::revision;
use crate::api::backend::role::Role;
use crate::api::cluster::ClusterOptions;
use crate::api::convert::cluster::node::{conditions, confirmation, drained_instances, node};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::response::Reply;
use crate::api::route::cluster::pool_name;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::desired::NodeSelector;
use crate::domain::coordinator::admission::{ClusterRequest, ClusterResponse, NodeEdit};
use crate::domain::coordinator::confirmation::preview;
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;

pub fn cluster_info(options: &ClusterOptions, coordinator: &Coordinator) -> ApiResult<Reply> {
    let (status, identifier) = (coordinator.status(), options.container_label());
    let info = coordinator.read(|view| wire::ClusterInfo {
        id: status.cluster.map(|id| id.to_string()).unwrap_or_default(),
        identifier,
        store: options.store.clone(),
        leader: status.leader.unwrap_or_default(),
        addresses: view.cluster_settings().addresses,
        heartbeat: membership::heartbeat(view),
        ca: membership::ca(view),
        coordinators: status.coordinators,
        revision: revision(view),
        nodes: view.nodes().len(),
        nodes_up: view.nodes().values().filter(|node| node.is_up()).count(),
        workloads: view.workloads().len(),
        in_flight: status.objects_in_flight,
        journal_entries: status.journal_entries,
        conditions: conditions(coordinator, view),
    })?;
    Ok(Reply::ok(&info))
}

pub fn list(
    coordinator: &Coordinator,
    selector: Option<&NodeSelector>,
    role: Role,
) -> ApiResult<Reply> {
    let now = coordinator.now();
    let nodes: Vec<_> = coordinator.read(|view| {
        let nodes = view.nodes().iter().filter(|(_, one)| {
            selector.is_none_or(|selector| selector.matches(one.settings.as_ref()))
        });
        nodes.map(|(name, one)| (name.clone(), node(view, name, one, now.instant, role))).collect()
    })?;
    Ok(Reply::list(nodes.into_iter().map(|(name, one)| with_last_heard(coordinator, &name, one))))
}

pub fn show(coordinator: &Coordinator, name: &NodeName, role: Role) -> ApiResult<Reply> {
    let now = coordinator.now().instant;
    let found =
        coordinator.read(|view| Some(node(view, name, view.nodes().get(name)?, now, role)))?;
    let found = found.ok_or_else(|| node_not_found(name))?;
    Ok(Reply::ok(&with_last_heard(coordinator, name, found)))
}

/// Adds the time at which this coordinator last heard from a node, unless the node's lease shows
/// that another coordinator has heard from it since. A lease that has outlasted a restart of this
/// coordinator does not show that the node is connected.
pub fn with_last_heard(
    coordinator: &Coordinator,
    name: &NodeName,
    node: wire::ClusterNode,
) -> wire::ClusterNode {
    if node.coordinator == coordinator.registered_address()
        && coordinator.last_heard(name).is_none()
    {
        let is_behind = node.state == wire::NodeState::OutOfSync;
        let state = if is_behind { wire::NodeState::Up } else { node.state };
        return wire::ClusterNode { state, reconnecting: true, ..node };
    }
    let leased_since = coordinator.now().wall_ms.saturating_sub(node.lease_ms);
    let heard = coordinator.last_heard(name).filter(|at| node.lease_ms == 0 || *at >= leased_since);
    wire::ClusterNode { last_seen_at: node.last_seen_at.max(heard.unwrap_or(0)), ..node }
}

/// Shows what a confirmation would change, and the claims that it would honor or ignore.
pub fn preview_confirmation(coordinator: &Coordinator) -> ApiResult<Reply> {
    Ok(Reply::ok(&confirmation(coordinator.read(preview)?)))
}

/// Lists the instances that are still on a draining node.
pub fn show_drain(coordinator: &Coordinator, name: &NodeName) -> ApiResult<Reply> {
    coordinator.read(|view| match view.nodes().get(name) {
        None => Err(node_not_found(name)),
        Some(node) if node.is_draining() => Ok(Reply::list(drained_instances(view, node))),
        Some(_) => Err(ApiError::new(Code::Conflict, format!("node {name} is not draining"))),
    })?
}

pub fn node_not_found(name: &NodeName) -> ApiError {
    ApiError::not_found(format!("node {name} not found"))
}

/// Commits the change of settings in `body`, which `request` directs at one or more nodes.
pub fn set(
    coordinator: &Coordinator,
    body: &[u8],
    request: impl FnOnce(NodeEdit) -> ClusterRequest,
) -> ApiResult<Reply> {
    let edit = parse_patch(body)?;
    let settings = describe_edit(&edit);
    let ClusterResponse { message, instances, .. } = coordinator.execute(request(edit))?;
    let instances = instances.into_iter().map(Into::into).collect();
    Ok(Reply::ok(&wire::NodesChanged { message, settings, instances }))
}

/// Lists what `edit` sets, for the audit log. Omits the values of `env`.
fn describe_edit(edit: &NodeEdit) -> Vec<String> {
    let flags = [
        (edit.bypass, "cordoned", "uncordoned"),
        (edit.pinned, "pinned", "unpinned"),
        (edit.test, "test", "test removed"),
    ];
    let flags = flags.into_iter().filter_map(|(flag, on, off)| Some(if flag? { on } else { off }));
    let pool = edit.pool.as_ref().map(|pool| match pool {
        Some(pool) => format!("pool {pool}"),
        None => "pool removed".to_owned(),
    });
    let heartbeat = edit.heartbeat.map(|interval| match interval {
        Some(interval) => format!("heartbeat {interval}"),
        None => "heartbeat removed".to_owned(),
    });
    let labels = edit.labels.iter().map(|(key, value)| match value {
        Some(value) => format!("label {key}={value}"),
        None => format!("label {key} removed"),
    });
    let env = edit.env.iter().map(|(key, value)| match value {
        Some(_) => format!("env {key}"),
        None => format!("env {key} removed"),
    });
    flags.map(str::to_owned).chain(pool).chain(heartbeat).chain(labels).chain(env).collect()
}

/// Parses the body of a request that changes a node's settings.
fn parse_patch(body: &[u8]) -> ApiResult<NodeEdit> {
    let patch = serde_json::from_slice(body).map_err(|error| {
        let shape = r#"{"labels": {"KEY": "VALUE"}, "pool": "NAME", "heartbeat": "2m"}"#;
        ApiError::invalid(format!("the body must be like {shape}: {error}"))
    })?;
    let wire::NodePatch {
        labels,
        env,
        pool,
        test,
        heartbeat,
        bypass,
        pinned,
        create,
        allow_removal,
    } = patch;
    let heartbeat = match heartbeat.as_deref() {
        None => None,
        Some("") => Some(None),
        Some(text) => Some(Some(Millis::parse(text).ok_or_else(|| {
            ApiError::invalid(format!("heartbeat '{text}': must be a duration such as 30s or 2m"))
        })?)),
    };
    let pool = match pool.as_deref() {
        None => None,
        Some("") => Some(None),
        Some(name) => Some(Some(pool_name(name)?)),
    };
    Ok(NodeEdit {
        env,
        labels,
        pool,
        bypass,
        drain: false,
        test,
        heartbeat,
        pinned,
        create,
        allow_removal,
    })
}
