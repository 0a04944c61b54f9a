//! Implements the checks of `bargee node resources NODE` and `bargee pool resources`. They compare
//! the CPU and memory allocated on a node with its assignments, and ask the node to check the
//! limits of its containers.

use super::node_client::{NodeClient, NodeRequest};
use super::nodes::node_not_found;
use crate::api::convert::cluster::node;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire::ResourceCheck;
use crate::domain::coordinator::admission::ClusterRequest;
use crate::domain::coordinator::resources::{NodeResources, node_resources, pool_resources};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{DnsLabel, NodeName};
use crate::limits;
use crate::os::clock;

/// Checks the CPU and memory allocation of one node. As on a single device, the response to a `fix`
/// lists the differences from before the repair.
pub fn check_node(client: NodeClient, name: NodeName, fix: bool) -> ApiResult<Reply> {
    let found =
        client.coordinator.read(|view| Some(compare(view, node_resources(view, &name)?)))?;
    let mut checks = [found.ok_or_else(|| node_not_found(&name))?];
    complete(client, &mut checks, fix.then_some(ClusterRequest::RepairNode(name)))?;
    Ok(Reply::ok(&checks[0].1))
}

/// Checks each node of a pool like [`check_node`].
pub fn check_pool(client: NodeClient, pool: DnsLabel, fix: bool) -> ApiResult<Reply> {
    let mut checks: Vec<_> = client.coordinator.read(|view| {
        pool_resources(view, &pool).into_iter().map(|one| compare(view, one)).collect()
    })?;
    if checks.is_empty() {
        return Err(ApiError::not_found(format!("pool {pool} not found")));
    }
    complete(client, &mut checks, fix.then_some(ClusterRequest::RepairPool(pool)))?;
    Ok(Reply::list(checks.into_iter().map(|(_, check)| check)))
}

fn compare(view: &ClusterView, found: NodeResources) -> (NodeName, ResourceCheck) {
    let check = ResourceCheck {
        node: found.node.to_string(),
        resources: view.nodes().get(&found.node).map(node::resources).unwrap_or_default(),
        differences: found.differences.iter().map(ToString::to_string).collect(),
        ..ResourceCheck::default()
    };
    (found.node, check)
}

/// Executes the `repair` request, if any, and then asks each node to check its containers' limits.
/// Nodes that are not reached before the time limit get an error message instead.
fn complete(
    client: NodeClient,
    checks: &mut [(NodeName, ResourceCheck)],
    repair: Option<ClusterRequest>,
) -> ApiResult<()> {
    let fixed = repair.map(|request| client.coordinator.execute(request)).transpose()?.is_some();
    let deadline_ms = clock::boot_ms() + limits::POOL_CHECK_TIMEOUT_MS;
    for (name, check) in checks {
        check.fixed = fixed;
        if clock::boot_ms() >= deadline_ms || client.context.is_canceled() {
            check.engine_check_error =
                format!("timed out before asking this node; run `bargee node resources {name}`");
            continue;
        }
        match client.call(name, NodeRequest::get("/v1/node/resources")) {
            Ok(own_check) => check.engine_check = Some(own_check),
            Err(error) => check.engine_check_error = error.message,
        }
    }
    Ok(())
}
