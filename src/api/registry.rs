//! Registries: how each is doing, and the end of one.

use super::backend::Backend;
use super::reply::{ApiError, Reply};
use super::wire;
use crate::domain::event::Request;
use crate::domain::names::DnsLabel;
use crate::domain::time::Now;
use crate::domain::view::RegistryStatus;

/// All that were declared.
pub fn list(backend: &dyn Backend) -> Reply {
    Reply::json(200, &wire::List { items: to_wire(&backend.status().registries, backend.now()) })
}

/// Takes one away.
///
/// # Errors
/// There is none of this name, or it is declared elsewhere.
pub fn remove(backend: &dyn Backend, name: &str) -> Result<Reply, ApiError> {
    let not_found = |_| ApiError::not_found(format!("registry {name} not found"));
    let name = DnsLabel::parse(name).map_err(not_found)?;
    let message = backend.submit_request(Request::RemoveRegistry(name))?;
    Ok(Reply::json(200, &wire::Done { message }))
}

/// As they stand in the list and in the status.
pub fn to_wire(views: &[RegistryStatus], now: Now) -> Vec<wire::Registry> {
    let show = |view: &RegistryStatus| wire::Registry {
        name: view.name.as_str().to_owned(),
        host: view.host.clone(),
        source: view.source.as_str().to_owned(),
        last_pull: view.last.map(|last| last.result.to_owned()).unwrap_or_default(),
        // The clock may have been set since.
        since: view.last.map_or(0, |last| {
            last.since.wall_ms.saturating_add_signed(now.clock_jump_since(last.since))
        }),
    };
    views.iter().map(show).collect()
}
