//! The routes that serve the dashboard under `/ui`, and those that `bargee ui` calls.

use super::dashboard::Page;
use crate::api::backend::role::Role;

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
pub struct ProxyId(pub(super) u64);
