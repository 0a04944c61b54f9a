//! Handlers that list, show and act on workloads, and report the tasks that carry out the actions.

use std::sync::Arc;

use crate::api::backend::role::Role;
use crate::api::backend::{Backend, StatusReader};
use crate::api::convert::dependencies::DependencyIndex;
use crate::api::convert::task;
use crate::api::convert::workload::{ResponseContext, matches_filter, workload};
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::route::Filter;
use crate::api::select::{find, find_visible};
use crate::api::wire;
use crate::domain::ids::TaskId;
use crate::domain::protocol::{Request, WorkloadAction};
use crate::domain::status::WorkloadStatus;

pub fn list(backend: &dyn StatusReader, filter: &Filter, role: Role) -> Reply {
    let all = backend.workloads();
    let shown: Vec<_> = all.iter().filter(|status| matches_filter(status, filter)).collect();
    Reply::list(to_wire(backend, &all, &shown, role))
}

pub fn show(backend: &dyn StatusReader, name: &str, role: Role) -> ApiResult<Reply> {
    let all = backend.workloads();
    Ok(Reply::ok(&to_wire(backend, &all, &[&find_visible(backend, name, role)?], role)[0]))
}

/// Converts the `shown` workloads to their JSON form. Their dependencies are looked up in `all`.
pub fn to_wire(
    backend: &dyn StatusReader,
    all: &[Arc<WorkloadStatus>],
    shown: &[&Arc<WorkloadStatus>],
    role: Role,
) -> Vec<wire::Workload> {
    let context = ResponseContext {
        node: &backend.identity().node,
        status: &backend.status(),
        now: backend.now(),
        last_list: backend.counters().last_list,
        dependency_index: &DependencyIndex::new(all, shown),
        role,
    };
    shown.iter().map(|status| workload(status, context, backend.usage(&status.uid))).collect()
}

/// Starts the task that performs `action` on a workload and, with `cascade`, on its dependents.
pub fn change(
    backend: &dyn Backend,
    name: &str,
    action: WorkloadAction,
    cascade: bool,
) -> ApiResult<Reply> {
    let uid = find(backend, name)?.uid.clone();
    let request = if cascade { Request::Cascade } else { Request::Action };
    Ok(Reply::json(202, &backend.start_task(request(action, uid))?))
}

pub fn task(backend: &dyn StatusReader, id: TaskId, role: Role) -> ApiResult<Reply> {
    let Some(task) = backend.task(id) else {
        let reason = "the task finished long ago or before the agent restarted";
        return Err(ApiError::not_found(format!("task {} not found: {reason}", id.0)));
    };
    Ok(Reply::ok(&task::task(backend, &task, role)))
}
