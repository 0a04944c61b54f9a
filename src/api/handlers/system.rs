//! Handlers that concern the agent as a whole: health checks, metrics, status and tokens.

use crate::api::backend::role::Role;
use crate::api::backend::{Backend, Commands, StatusReader};
use crate::api::cluster::ClusterOptions;
use crate::api::convert::system;
use crate::api::error::ApiResult;
use crate::api::http::response::Reply;
use crate::api::metrics::{collect, prometheus};
use crate::api::select::find;
use crate::api::wire;
use crate::domain::protocol::Request;

/// The liveness check, which fails only if restarting the agent would help.
pub fn live(backend: &dyn StatusReader) -> Reply {
    let stalled_s = backend.monitor_stall().map(|time| time.0 / 1_000);
    health(stalled_s.map(|seconds| format!("the monitor thread has been stuck for {seconds}s")))
}

/// The readiness check, which fails while the agent cannot reconcile workloads or, if it is only a
/// coordinator, cannot serve the cluster.
pub fn ready(backend: &dyn StatusReader, cluster: Option<&ClusterOptions>) -> Reply {
    health(system::not_ready_reason(&backend.status(), cluster))
}

fn health(failure: Option<String>) -> Reply {
    let status = if failure.is_none() { 200 } else { 503 };
    let body = wire::HealthResponse { ok: failure.is_none(), reason: failure.unwrap_or_default() };
    Reply::json(status, &body)
}

pub fn metrics(backend: &dyn StatusReader, cluster: Option<&ClusterOptions>) -> Reply {
    let body = prometheus::render(&collect::snapshot(backend, cluster)).into_bytes();
    Reply { status: 200, content_type: prometheus::CONTENT_TYPE, body, headers: Vec::new() }
}

pub fn status(backend: &dyn StatusReader, cluster: Option<&ClusterOptions>, role: Role) -> Reply {
    Reply::ok(&system::status(backend, cluster, role))
}

pub fn version(backend: &dyn StatusReader) -> Reply {
    Reply::ok(&wire::Version { version: backend.identity().version.to_owned() })
}

/// Handles `bargee adopt`, which makes the agent manage existing containers that are labeled with
/// another store's ID, for example after its own store was lost. Applies to the workload `name`, or
/// else to all workloads blocked by such containers.
pub fn adopt(backend: &dyn Backend, name: Option<&str>) -> ApiResult<Reply> {
    let workload = name.map(|name| find(backend, name)).transpose()?;
    Ok(Reply::ok(&backend.submit(Request::Adopt(workload.map(|found| found.uid.clone())))?))
}

pub fn rotate_token(backend: &dyn Commands, role: Role) -> ApiResult<Reply> {
    Ok(Reply::ok(&wire::Token { token: backend.rotate_token(role)? }))
}
