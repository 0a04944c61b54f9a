//! The API routes for models (`/v1/models`) and knowledge bases (`/v1/knowledge`), which have the
//! same operations.

use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::domain::spec::ItemKind;

/// An operation on the models, or on the knowledge bases, of this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CatalogRoute {
    List,
    Show(String),
    Remove(String),
    /// Download the model or knowledge base with this name again.
    Pull(String),
    /// Remove the models or knowledge bases that no workload uses.
    Prune {
        dry_run: bool,
    },
}

/// Matches the URL path `segments` that follow `/v1`. Returns the allowed HTTP methods, the kind
/// (model or knowledge base) and the route, or `None` if the path is not a route for either kind.
pub(super) fn route(
    method: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<Option<(&'static str, ItemKind, CatalogRoute)>> {
    let Some((first, rest)) = segments.split_first() else { return Ok(None) };
    let split = |kind: ItemKind| Some((kind, first.strip_prefix(kind.plural())?));
    let Some((kind, verb)) = ItemKind::ALL.into_iter().find_map(split) else { return Ok(None) };
    let (methods, route) = match (verb, rest) {
        ("", []) => ("GET", CatalogRoute::List),
        ("", &[name]) if !name.is_empty() => match method {
            "DELETE" => ("DELETE", CatalogRoute::Remove(name.into())),
            _ => ("GET, DELETE", CatalogRoute::Show(name.into())),
        },
        (":pull", []) => {
            let name = query.text("name").ok_or_else(|| ApiError::invalid("name=NAME is missing"));
            ("POST", CatalogRoute::Pull(name?))
        }
        (":prune", []) => ("POST", CatalogRoute::Prune { dry_run: query.flag("dryRun")? }),
        _ => return Ok(None),
    };
    Ok(Some((methods, kind, route)))
}
