//! The entry point of routing, which chooses between the local, cluster and dashboard routes.

use super::{Route, cluster, local_route, ui, wrong_method};
use crate::api::error::ApiResult;
use crate::api::http::query;

/// Returns the route for an HTTP method and URL. Fails if the route does not exist, does not
/// support the method, or has invalid parameters.
pub fn parse_route(method: &str, url: &str) -> ApiResult<Route> {
    let (segments, mut query) = query::split(url)?;
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let (allowed_methods, route) = match *segments {
        ["v1", "cluster", ref rest @ ..] => cluster::route(method, url, rest, &mut query)?,
        [""] | ["ui", ..] | ["v1", "ui", ..] => {
            let (methods, route) = ui::route(method, url, &segments, &mut query)?;
            (methods, Route::Ui(route))
        }
        ref all => local_route(method, url, all, &mut query)?,
    };
    if !allowed_methods.split(", ").any(|allowed| allowed == method) {
        return Err(wrong_method(method, allowed_methods));
    }
    query.finish()?;
    Ok(route)
}
