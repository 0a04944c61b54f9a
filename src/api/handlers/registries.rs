//! Handlers for listing and removing image registries.

use crate::api::backend::Backend;
use crate::api::http::response::{ApiError, Reply};
use crate::api::wire;
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::request::Request;
use crate::domain::status::node::RegistryStatus;
use crate::domain::time::Now;

/// Lists all configured registries.
pub fn list(backend: &dyn Backend) -> Reply {
    Reply::json(200, &wire::List { items: to_wire(&backend.status().registries, backend.now()) })
}

/// Removes a registry's configuration. Fails if the registry does not exist or is managed by
/// another source, such as the manifests directory.
pub fn remove(backend: &dyn Backend, name: &str) -> Result<Reply, ApiError> {
    let not_found = |_| ApiError::not_found(format!("registry {name} not found"));
    let name = DnsLabel::parse(name).map_err(not_found)?;
    let message = backend.submit_request(Request::RemoveRegistry(name))?;
    Ok(Reply::json(200, &wire::Done { message }))
}

/// Converts registries to the JSON form used in the registry list and in the node status.
pub fn to_wire(views: &[RegistryStatus], now: Now) -> Vec<wire::Registry> {
    let show = |view: &RegistryStatus| wire::Registry {
        name: view.name.as_str().to_owned(),
        host: view.host.clone(),
        source: view.source.as_str().to_owned(),
        last_pull: view.last.map(|last| last.result.to_owned()).unwrap_or_default(),
        // Correct for any change to the wall clock since the timestamp was taken.
        since: view.last.map_or(0, |last| {
            last.since.wall_ms.saturating_add_signed(now.clock_jump_since(last.since))
        }),
    };
    views.iter().map(show).collect()
}
