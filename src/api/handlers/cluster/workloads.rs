//! Handlers that list, show and act on cluster workloads.

use std::{io, mem};

use super::select::{Selection, find_instance, find_instances};
use crate::api::backend::role::Role;
use crate::api::context::RequestContext;
use crate::api::convert::cluster::instance::instance;
use crate::api::error::ApiResult;
use crate::api::http::response::Reply;
use crate::api::route::Filter;
use crate::api::route::coordinator::Target;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::domain::coordinator::admission::{ActionRequest, ClusterAction, ClusterRequest};
use crate::domain::coordinator::status::{self, InstanceSummary};
use crate::domain::coordinator::view::ClusterView;
use crate::domain::ids::{NodeName, WorkloadKey};
use crate::domain::protocol::Change;
use crate::limits;

/// Lists the instances of the workload `target`, which must exist.
pub fn list(
    coordinator: &Coordinator,
    target: &Target,
    filter: &Filter,
    role: Role,
) -> ApiResult<Reply> {
    let found = coordinator.read(|view| find_instances(view, target, role))??;
    Ok(Reply::list(found.items.into_iter().filter(|item| is_listed(filter, item))))
}

/// Streams the instances of all workloads as a [`wire::List`]. A large fleet is read a few workloads
/// at a time, so that the list neither has to fit in memory nor keeps the coordinator locked.
pub fn list_all(
    context: &RequestContext,
    coordinator: &Coordinator,
    filter: &Filter,
    node: Option<&NodeName>,
) -> ApiResult<()> {
    let role = context.principal.role.for_cluster_workloads();
    let read_after = |previous: Option<&WorkloadKey>| {
        coordinator.read(|view| {
            let mut all = status::instances(view);
            all.retain(|one| node.is_none() || one.node == node);
            let page = page_after(&all, previous, limits::CLUSTER_LIST_PAGE_INSTANCES);
            let items = page.iter().map(|one| instance(view, one, role));
            let items: Vec<_> = items.filter(|item| is_listed(filter, item)).collect();
            let last = page.last()?.workload;
            Some((items, (last != all.last()?.workload).then(|| last.clone())))
        })
    };
    // Read the first page before sending the status line, so that a failure gets an error status.
    let mut page = read_after(None)?;
    context.stream_response("application/json", |body| {
        body.write_chunk(br#"{"items":["#)?;
        let mut separator = "";
        while let Some((items, continue_after)) = page.take() {
            let mut text = Vec::new();
            for item in items {
                text.extend(mem::replace(&mut separator, ",").as_bytes());
                serde_json::to_writer(&mut text, &item)?;
            }
            body.write_chunk(&text)?;
            if let Some(last) = continue_after {
                page = read_after(Some(&last)).map_err(io::Error::other)?;
            }
        }
        body.write_chunk(b"]}")
    });
    Ok(())
}

/// Returns the first `size` instances after those of the workload `previous`, and the remaining
/// instances of the last workload among them. `all` must be sorted by workload.
fn page_after<'a, 'v>(
    all: &'a [InstanceSummary<'v>],
    previous: Option<&WorkloadKey>,
    size: usize,
) -> &'a [InstanceSummary<'v>] {
    let rest = &all[all.partition_point(|one| Some(one.workload) <= previous)..];
    let Some(last) = rest.get(size - 1) else { return rest };
    &rest[..rest.partition_point(|one| one.workload <= last.workload)]
}

fn is_listed(filter: &Filter, item: &wire::Workload) -> bool {
    filter.matches(&item.source, &item.application, &item.state.to_string())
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
    let changed = coordinator.execute(ClusterRequest::Action(request))?.workloads.pop();
    let generation = changed.filter(|it| it.change == Change::Replaced).map(|it| it.generation);
    let revision = coordinator.read(revision).unwrap_or_default();
    Ok(Reply::json(202, &wire::ClusterAccepted { key: key.to_string(), uid, revision, generation }))
}

/// Returns the number of committed changes to the cluster's desired state.
pub fn revision(view: &ClusterView) -> u64 {
    view.apply_head().map_or(0, |head| head.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_end_at_workload_boundaries() {
        let keys = ["a/a", "a/b", "a/b", "a/b", "a/c", "a/d", "a/e"];
        let keys = keys.map(|key| WorkloadKey::parse(key).unwrap());
        let all = keys.each_ref().map(|workload| InstanceSummary {
            workload,
            record: None,
            node: None,
            id: None,
            status: None,
            kept_generation: None,
            reason: None,
        });
        assert_eq!(page_after(&all, None, 2), &all[..4]);
        assert_eq!(page_after(&all, Some(&keys[3]), 2), &all[4..6]);
        assert_eq!(page_after(&all, Some(&keys[5]), 2), &all[6..]);
        assert!(page_after(&all, Some(&keys[6]), 2).is_empty());
    }
}
