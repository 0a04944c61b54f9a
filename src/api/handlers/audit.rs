//! Handlers that list the audit log of this agent or of the cluster.

use crate::api::audit::AuditLog;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::wire::AuditEntry;
use crate::cluster::coordinator::Coordinator;

pub fn list(log: &AuditLog) -> ApiResult<Reply> {
    let failed = |error| ApiError::unavailable(format!("failed to read the audit log: {error}"));
    Ok(Reply::list(log.read().map_err(failed)?))
}

pub fn list_cluster(coordinator: &Coordinator) -> ApiResult<Reply> {
    let values = coordinator.audit_entries()?;
    let mut entries: Vec<AuditEntry> =
        values.iter().filter_map(|value| serde_json::from_slice(value).ok()).collect();
    entries.sort_by_key(|entry| entry.at);
    Ok(Reply::list(entries))
}
