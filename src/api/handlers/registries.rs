//! Handlers for listing and removing image registries.

use crate::api::backend::{Commands, StatusReader};
use crate::api::convert::system::registries;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::Request;

/// Lists all configured registries.
pub fn list(backend: &dyn StatusReader) -> Reply {
    Reply::list(registries(&backend.status().registries, backend.now()))
}

/// Removes a registry's configuration. Fails if the registry does not exist or is managed by
/// another source, such as the manifests directory.
pub fn remove(backend: &dyn Commands, name: &str) -> ApiResult<Reply> {
    Ok(Reply::ok(&backend.submit(Request::RemoveRegistry(registry_name(name)?))?))
}

pub(super) fn registry_name(name: &str) -> ApiResult<DnsLabel> {
    DnsLabel::parse(name).map_err(|_| ApiError::not_found(format!("registry {name} not found")))
}
