//! Handlers for the control plane: the ioFog Controller that runs on this device.

use std::sync::Arc;

use serde_json::value::RawValue;

use super::workloads;
use crate::api::backend::role::Role;
use crate::api::backend::{Backend, StatusReader};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::response::Reply;
use crate::domain::ids::Source;
use crate::domain::protocol::{Request, WorkloadAction};
use crate::domain::status::WorkloadStatus;
use crate::manifest::control_plane::render;

/// Returns the status of the workload that runs the ioFog Controller on this device.
pub fn show(backend: &dyn StatusReader, role: Role) -> ApiResult<Reply> {
    workloads::show(backend, find(backend)?.uid.as_str(), role)
}

/// Returns the deployed `ControlPlane` manifest, with its secrets masked.
pub fn show_manifest(backend: &dyn StatusReader) -> ApiResult<Reply> {
    let manifest = RawValue::from_string(render(&find(backend)?.manifest)).map_err(|error| {
        ApiError::new(Code::Internal, format!("failed to render the manifest: {error}"))
    })?;
    Ok(Reply::ok(&manifest))
}

/// Starts the task that restarts or deletes the ioFog Controller that runs on this device.
pub fn change(backend: &dyn Backend, action: WorkloadAction) -> ApiResult<Reply> {
    let request = Request::ControlPlane(action, find(backend)?.uid.clone());
    Ok(Reply::json(202, &backend.start_task(request)?))
}

fn find(backend: &dyn StatusReader) -> ApiResult<Arc<WorkloadStatus>> {
    let mut all = backend.workloads().into_iter();
    all.find(|status| status.source == Source::ControlPlane)
        .ok_or_else(|| ApiError::not_found("no control plane is deployed on this device"))
}
