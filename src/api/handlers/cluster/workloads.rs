//! Handlers that list, show and act on cluster workloads.

use super::select::{Selection, find_instance, find_instances};
use crate::api::backend::role::Role;
use crate::api::convert::cluster::instance::instance;
use crate::api::error::ApiResult;
use crate::api::http::response::Reply;
use crate::api::route::Filter;
use crate::api::route::coordinator::Target;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::cluster::admission::{ActionRequest, ClusterAction, ClusterRequest};
use crate::domain::cluster::status;
use crate::domain::cluster::view::ClusterView;
use crate::domain::ids::NodeName;

/// Lists the instances of all workloads, or of the workload `name`, which must then exist.
pub fn list(
    coordinator: &Coordinator,
    filter: &Filter,
    name: Option<String>,
    node: Option<NodeName>,
    role: Role,
) -> ApiResult<Reply> {
    let is_listed = |item: &wire::Workload| {
        filter.matches(&item.source, &item.application, &item.state.to_string())
    };
    if let Some(name) = name {
        let found =
            coordinator.read(|view| find_instances(view, &Target { name, node }, role))??;
        return Ok(Reply::list(found.items.into_iter().filter(is_listed)));
    }
    Ok(coordinator.read(|view| {
        let all = status::instances(view);
        let shown = all.iter().filter(|one| node.is_none() || one.node == node.as_ref());
        Reply::list(shown.map(|one| instance(view, one, role)).filter(is_listed))
    })?)
}

pub fn show(coordinator: &Coordinator, target: &Target, role: Role) -> ApiResult<Reply> {
    Ok(Reply::ok(&coordinator.read(|view| find_instance(view, target, role))??))
}

/// Stores `action`, such as a stop, for the instances of `target`. The nodes carry it out after the
/// response.
pub fn change(
    coordinator: &Coordinator,
    target: Target,
    action: ClusterAction,
    cascade: bool,
) -> ApiResult<Reply> {
    let Selection { key, uid, unassigned_on, .. } =
        coordinator.read(|view| find_instances(view, &target, Role::ReadOnly))??;
    // An action on an unassigned instance must not reach a workload that has the same name.
    let node = target.node.or(unassigned_on);
    let request = ActionRequest { workload: key.clone(), action, node, cascade };
    coordinator.execute(ClusterRequest::Action(request))?;
    let revision = coordinator.read(revision).unwrap_or_default();
    Ok(Reply::json(202, &wire::ClusterAccepted { key: key.to_string(), uid, revision }))
}

/// Returns the number of committed changes to the cluster's desired state.
pub fn revision(view: &ClusterView) -> u64 {
    view.apply_head().map_or(0, |head| head.revision)
}
