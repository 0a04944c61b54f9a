//! Handlers for listing and removing image registries.

use crate::api::backend::Backend;
use crate::api::convert::system::registries;
use crate::api::error::ApiError;
use crate::api::http::response::Reply;
use crate::api::wire;
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::request::Request;

/// Lists all configured registries.
pub fn list(backend: &dyn Backend) -> Reply {
    Reply::json(200, &wire::List { items: registries(&backend.status().registries, backend.now()) })
}

/// Removes a registry's configuration. Fails if the registry does not exist or is managed by
/// another source, such as the manifests directory.
pub fn remove(backend: &dyn Backend, name: &str) -> Result<Reply, ApiError> {
    let not_found = |_| ApiError::not_found(format!("registry {name} not found"));
    let name = DnsLabel::parse(name).map_err(not_found)?;
    let message = backend.submit_request(Request::RemoveRegistry(name))?;
    Ok(Reply::json(200, &wire::Done { message }))
}
