//! The entry point of routing, which chooses between the local, cluster and dashboard routes.

use super::dashboard::Page;
use super::ui::{Asset, ProxyId, UiRoute};
use super::{Route, cluster, local_route, not_found, number, wrong_method};
use crate::api::backend::role::Role;
use crate::api::error::ApiResult;
use crate::api::http::query::{self, Query};

/// Returns the route for an HTTP method and URL. Fails if the route does not exist, does not
/// support the method, or has invalid parameters.
pub fn parse_route(method: &str, url: &str) -> ApiResult<Route> {
    let (segments, mut query) = query::split(url)?;
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    let (allowed_methods, route) = match *segments {
        ["v1", "cluster", ref rest @ ..] => cluster::route(method, url, rest, &mut query)?,
        [""] | ["ui", ..] | ["v1", "ui", ..] => {
            let (methods, route) = ui_route(method, url, &segments, &mut query)?;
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

/// Returns the allowed methods and the route for the path `segments` of a request from the
/// dashboard or from `bargee ui`.
fn ui_route(
    method: &str,
    url: &str,
    segments: &[&str],
    query: &mut Query,
) -> ApiResult<(&'static str, UiRoute)> {
    let proxy = |id| number("proxy", id).map(ProxyId);
    Ok(match *segments {
        [""] | ["ui"] => ("GET", UiRoute::Redirect),
        ["ui", ""] => ("GET", UiRoute::Asset(Asset::Shell)),
        ["ui", "app.js"] => ("GET", UiRoute::Asset(Asset::Script)),
        ["ui", "app.css"] => ("GET", UiRoute::Asset(Asset::Style)),
        ["ui", "icon.svg"] => ("GET", UiRoute::Asset(Asset::Icon)),
        ["ui", "session"] if method == "DELETE" => ("DELETE", UiRoute::LogOut),
        ["ui", "session"] => ("POST, DELETE", UiRoute::LogIn),
        ["ui", "pages", ref rest @ ..] => ("GET", UiRoute::Page(Page::parse(rest, query)?)),
        ["v1", "ui", id, "codes"] => {
            let role = if query.flag("readOnly")? { Role::ReadOnly } else { Role::Admin };
            ("POST", UiRoute::CreateLoginCode(proxy(id)?, role))
        }
        ["v1", "ui", id, "connect"] => ("POST", UiRoute::Connect(proxy(id)?)),
        _ => return Err(not_found(url)),
    })
}
