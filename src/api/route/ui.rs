//! Maps the dashboard's URLs under `/ui`, and those that `bargee ui` calls, to routes.

use super::dashboard::Page;
use super::{not_found, number};
use crate::api::backend::role::Role;
use crate::api::error::ApiResult;
use crate::api::http::query::Query;

/// A route that serves the dashboard or controls access to it. Served on the request's own thread,
/// because it needs the client's connection or session.
#[derive(Clone, PartialEq, Debug)]
pub enum UiRoute {
    /// Redirect the browser to `/ui/`.
    Redirect,
    Asset(Asset),
    LogIn,
    LogOut,
    Page(Page),
    /// Create a one-time code that logs a browser in with this role.
    CreateLoginCode(ProxyId, Role),
    /// Drop the Unix socket's rights from the connection, which will carry a browser's requests.
    Connect(ProxyId),
}

/// A static file of the dashboard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Asset {
    Shell,
    Script,
    Style,
    Icon,
}

/// A random number that identifies one run of `bargee ui`. Its login codes and sessions are valid
/// only on its own connections, so they are useless once it exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProxyId(u64);

/// Returns the allowed methods and the route for the path `segments`.
pub(super) fn route(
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
