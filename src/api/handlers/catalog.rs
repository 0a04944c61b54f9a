//! API handlers for models and knowledge bases.

use crate::api::backend::Backend;
use crate::api::convert::catalog::items;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::response::Reply;
use crate::api::route::catalog::CatalogRoute;
use crate::domain::ids::DnsLabel;
use crate::domain::protocol::Request;
use crate::domain::protocol::catalog::CatalogRequest;
use crate::domain::spec::{ItemKey, ItemKind};
use crate::util::feature::Feature;

/// Handles an API request that lists, shows, pulls, removes or prunes models or knowledge bases.
pub fn handle(backend: &dyn Backend, kind: ItemKind, route: CatalogRoute) -> ApiResult<Reply> {
    Feature::Catalog.require()?;
    let not_found = |name: &str| ApiError::not_found(format!("{}/{name} not found", kind.as_str()));
    let key = |name: &str| match DnsLabel::parse(name) {
        Ok(name) => Ok(ItemKey { kind, name }),
        Err(_) => Err(not_found(name)),
    };
    let node = backend.status();
    let of_kind = node.catalog.iter().filter(|status| status.item.key.kind == kind);
    Ok(match route {
        CatalogRoute::List => Reply::list(items(backend, of_kind)),
        CatalogRoute::Show(name) => {
            let named = of_kind.filter(|status| status.item.key.name.as_str() == name);
            Reply::ok(&items(backend, named).pop().ok_or_else(|| not_found(&name))?)
        }
        CatalogRoute::Remove(name) => {
            Reply::ok(&backend.submit(Request::Catalog(CatalogRequest::Remove(key(&name)?)))?)
        }
        CatalogRoute::Pull(name) => {
            let request = Request::Catalog(CatalogRequest::Pull(key(&name)?));
            Reply::json(202, &backend.start_task(request)?)
        }
        CatalogRoute::Prune { dry_run } => {
            Reply::list(items(backend, backend.prune_items(kind, dry_run)?.iter()))
        }
    })
}
