//! The routes for catalog items, which are the same under `/v1/models` and `/v1/knowledge`.

use super::{Route, UnaryRoute, not_found};
use crate::api::backend::ApplyOptions;
use crate::api::error::{ApiError, ApiResult};
use crate::api::http::query::Query;
use crate::domain::spec::ItemKind;

/// An operation on the models, or on the knowledge bases, of this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CatalogRoute {
    List,
    Show(String),
    Remove(String),
    /// Download the catalog item with this name again.
    Pull(String),
    /// Remove the catalog items that no workload uses.
    Prune {
        dry_run: bool,
    },
}

/// Returns the allowed methods and the route for the path `segments` after `/v1`. Fails with "not
/// found" if the path does not concern catalog items.
pub(super) fn route(
    method: &str,
    url: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<(&'static str, Route)> {
    if let ["deploy", "models:apply" | "knowledge:apply"] = *segments {
        let options = ApplyOptions { dry_run: query.flag("dryRun")?, ..ApplyOptions::default() };
        return Ok(("POST", Route::Unary(UnaryRoute::Apply(options))));
    }
    let (first, rest) = segments.split_first().ok_or_else(|| not_found(url))?;
    let split = |kind: ItemKind| Some((kind, first.strip_prefix(kind.plural())?));
    let (kind, verb) = ItemKind::ALL.into_iter().find_map(split).ok_or_else(|| not_found(url))?;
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
        _ => return Err(not_found(url)),
    };
    Ok((methods, Route::Unary(UnaryRoute::Catalog(kind, route))))
}
