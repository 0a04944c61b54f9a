//! Handlers that concern a cluster's nodes, and the cluster as a whole.

use super::workloads::revision;
use crate::api::cluster::ClusterOptions;
use crate::api::convert::cluster::node::{conditions, drained_instances, node};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::response::Reply;
use crate::api::route::cluster::pool_name;
use crate::api::wire;
use crate::cluster::coordinator::{Coordinator, NodeCredentials};
use crate::domain::coordinator::admission::NodeEdit;
use crate::domain::ids::NodeName;

pub fn cluster_info(options: &ClusterOptions, coordinator: &Coordinator) -> ApiResult<Reply> {
    let status = coordinator.status();
    let info = coordinator.read(|view| wire::ClusterInfo {
        id: status.cluster.map(|id| id.to_string()).unwrap_or_default(),
        identifier: options.identifier.clone(),
        store: options.store.clone(),
        leader: status.leader.unwrap_or_default(),
        coordinators: status.coordinators,
        revision: revision(view),
        nodes: view.nodes().len(),
        nodes_up: view.nodes().values().filter(|node| node.is_up()).count(),
        workloads: view.workloads().len(),
        in_flight: status.objects_in_flight,
        journal_entries: status.journal_entries,
        conditions: conditions(view),
    })?;
    Ok(Reply::ok(&info))
}

pub fn list(coordinator: &Coordinator) -> ApiResult<Reply> {
    let nodes: Vec<_> = coordinator
        .read(|view| view.nodes().iter().map(|(name, one)| node(name, one)).collect())?;
    Ok(Reply::list(nodes))
}

pub fn show(coordinator: &Coordinator, name: &NodeName) -> ApiResult<Reply> {
    let found = coordinator.read(|view| Some(node(name, view.nodes().get(name)?)))?;
    Ok(Reply::ok(&found.ok_or_else(|| node_not_found(name))?))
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

/// Parses the body of a request that changes a node's settings.
pub fn parse_patch(body: &[u8]) -> ApiResult<NodeEdit> {
    let wire::NodePatch { labels, pool, test } = serde_json::from_slice(body).map_err(|error| {
        let shape = r#"{"labels": {"KEY": "VALUE"}, "pool": "NAME", "test": false}"#;
        ApiError::invalid(format!("the body must be like {shape}: {error}"))
    })?;
    let pool = match pool.as_deref() {
        None => None,
        Some("") => Some(None),
        Some(name) => Some(Some(pool_name(name)?)),
    };
    Ok(NodeEdit { labels, pool, bypass: None, drain: false, test, heartbeat: None })
}

pub fn create_credentials(coordinator: &Coordinator, name: &NodeName) -> ApiResult<Reply> {
    let NodeCredentials { username, password } = coordinator.create_node_user(name)?;
    Ok(Reply::ok(&wire::NodeCredentials { username, password }))
}
