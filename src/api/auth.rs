//! Authenticates API clients, decides which routes they may use, and cancels their requests when
//! their token is revoked.

pub(super) mod dashboard;
mod expiring;
pub(super) mod permissions;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq;

use self::expiring::{Digest, ExpiringTable};
use super::backend::role::Role;
use super::error::{ApiError, ApiResult, Code};
use super::http::connection::Connection;
use super::http::head::{Initiator, RequestHead};
use super::route::ui::ProxyId;
use super::route::{InventoryRoute, Route, StreamingRoute, UnaryRoute};

/// The listening socket on which an API connection arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    /// The API's Unix socket. Its file permissions have already decided who may connect.
    Unix,
    /// The optional TCP port, where clients authenticate with a bearer token.
    Tcp,
    /// The loopback port of a `bargee ui` process, which any local user can connect to. Its
    /// connections arrive on the Unix socket, but serve only the dashboard.
    UiProxy(ProxyId),
    /// A stream that this node has opened to a coordinator, which TLS has authenticated.
    Coordinator {
        /// The `cluster.remoteExec` setting.
        remote_exec: bool,
    },
}

/// The client that made an API request, as identified by authentication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal {
    pub(super) listener: Listener,
    pub(super) role: Role,
    /// Hash of the bearer token that the client presented, if any.
    pub(super) token: Option<Digest>,
    /// Hash of the secrets of the client's dashboard session, if any.
    pub(super) session: Option<Digest>,
}

impl Principal {
    /// Returns a client that has neither a token nor a dashboard session.
    pub(super) fn new(listener: Listener, role: Role) -> Self {
        Self { listener, role, token: None, session: None }
    }
}

/// The API's access control: known tokens, dashboard sessions, allowed host names, and the requests
/// in progress.
#[derive(Debug, Default)]
pub struct AccessControl {
    /// DNS names of this device that are accepted in the `Host` header, in addition to IP
    /// addresses.
    hosts: Vec<String>,
    /// The route groups (`health`, `metrics`) that need no token over TCP.
    public: Vec<&'static str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    tokens: Vec<(Digest, Role)>,
    /// The unused one-time codes of `bargee ui`, each with the access that it grants to a browser.
    login_codes: ExpiringTable<Principal>,
    sessions: ExpiringTable<Principal>,
    active_requests: BTreeMap<u64, (Principal, Arc<Connection>)>,
    is_shut_down: bool,
}

/// Keeps a request registered as in progress until dropped, so that revoking its token cancels it.
#[derive(Debug)]
pub(super) struct ActiveRequest<'a> {
    access: &'a AccessControl,
    number: u64,
}

impl AccessControl {
    /// Creates the API's access control, initially without any bearer tokens.
    pub fn new(hosts: Vec<String>, public: Vec<&'static str>) -> Self {
        Self { hosts, public, state: Mutex::default() }
    }

    /// Replaces all API tokens of the access level `role` with `tokens`, and ends the requests and
    /// dashboard sessions whose token is no longer valid.
    pub fn set_tokens(&self, role: Role, tokens: &[String]) {
        let mut state = self.state.lock();
        state.tokens.retain(|(_, known)| *known != role);
        state.tokens.extend(tokens.iter().map(|token| (Sha256::digest(token).into(), role)));
        let mut sessions = std::mem::take(&mut state.sessions);
        sessions.retain(|session| state.has_valid_token(session));
        state.sessions = sessions;
        state.cancel_unauthorized();
    }

    /// Cancels all current and future requests, including streams. Used when the API shuts down.
    pub(super) fn cancel_all(&self) {
        let mut state = self.state.lock();
        state.is_shut_down = true;
        state.cancel_unauthorized();
    }

    /// Registers request `number` as in progress on `connection`. Cancels the request at once if
    /// its token has been revoked or the API is shutting down.
    pub(super) fn register_request(
        &self,
        number: u64,
        principal: Principal,
        connection: &Arc<Connection>,
    ) -> ActiveRequest<'_> {
        let mut state = self.state.lock();
        if !state.is_still_authorized(&principal) {
            connection.cancel.cancel();
        }
        state.active_requests.insert(number, (principal, Arc::clone(connection)));
        ActiveRequest { access: self, number }
    }

    /// Cancels request `number` because its client has disconnected.
    pub(super) fn on_client_disconnected(&self, number: u64) {
        if let Some((_, connection)) = self.state.lock().active_requests.get(&number) {
            connection.cancel.cancel();
        }
    }

    /// Authenticates a request and checks that the client may use `route`. The route is `None` if
    /// the request matches no valid route; any authenticated client may see that routing error.
    ///
    /// # Errors
    /// Fails if the request comes from a web page other than the dashboard, the token or session is
    /// missing or unknown, or its role does not allow the route.
    pub fn authorize(
        &self,
        head: &RequestHead,
        listener: Listener,
        route: Option<&Route>,
    ) -> ApiResult<Principal> {
        if let Listener::Coordinator { remote_exec } = listener {
            check_proxied(route, remote_exec)?;
            return Ok(Principal::new(listener, Role::Proxy));
        }
        self.check_host(head)?;
        if let Some(Route::Streaming(StreamingRoute::Inventory(route))) = route
            && *route == (InventoryRoute::LoadImages { trust: true })
            && listener != Listener::Unix
        {
            let text = "only a client of the local socket may trust an image; run the command on \
                        the device";
            return Err(ApiError::new(Code::Forbidden, text));
        }
        let is_from_web_page = head.initiator != Initiator::NoWebPage;
        let is_dashboard = matches!(listener, Listener::UiProxy(_))
            || head.csrf_token.is_some()
            || route.is_some_and(Route::is_needed_to_log_in)
            || (is_from_web_page && head.target.starts_with("/ui/"));
        if is_dashboard {
            return self.authorize_dashboard(head, listener, route);
        }
        if is_from_web_page {
            let text = "requests from web pages are not allowed";
            return Err(ApiError::new(Code::Forbidden, text));
        }
        let principal = self.authenticate(head.authorization.as_deref(), listener)?;
        if principal.role >= route.map_or(Role::ReadOnly, |route| self.required_role(route)) {
            return Ok(principal);
        }
        if principal.role == Role::Anonymous {
            let text = "authentication required: send `Authorization: Bearer TOKEN` with a token \
                        from the api.tokenFile or api.readTokenFile file on the device";
            return Err(ApiError::new(Code::Unauthenticated, text));
        }
        let text = "this token is read-only; this request requires a token from api.tokenFile";
        Err(ApiError::new(Code::Forbidden, text))
    }

    /// Checks the `Host` header, because in a DNS rebinding attack the browser sends the attacker's
    /// domain name there.
    fn check_host(&self, head: &RequestHead) -> ApiResult<()> {
        let host = head.host.as_deref().unwrap_or_default();
        let name = match host.strip_prefix('[') {
            Some(rest) => rest.split([']', '%']).next(),
            None => host.split(':').next(),
        };
        let name = name.unwrap_or_default();
        // A `Host` header without a dot is safe from DNS rebinding, because an attacker cannot
        // register such a name.
        let is_allowed_host = !name.contains('.')
            || name.parse::<IpAddr>().is_ok()
            || self.hosts.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_allowed_host {
            return Ok(());
        }
        let text =
            format!("{name} is not an allowed host name for this device; add it to api.hosts");
        Err(ApiError::new(Code::Forbidden, text))
    }

    fn authenticate(
        &self,
        authorization: Option<&str>,
        listener: Listener,
    ) -> ApiResult<Principal> {
        let Some(authorization) = authorization else {
            let role = if listener == Listener::Unix { Role::Admin } else { Role::Anonymous };
            return Ok(Principal::new(listener, role));
        };
        let (scheme, token) = authorization.split_once(' ').unwrap_or_default();
        let digest = Sha256::digest(token.trim()).into();
        let role = self.state.lock().role_of(&digest);
        let Some(role) = role.filter(|_| scheme.eq_ignore_ascii_case("bearer")) else {
            let text = "unknown bearer token; it may have been rotated";
            return Err(ApiError::new(Code::Unauthenticated, text));
        };
        Ok(Principal { token: Some(digest), ..Principal::new(listener, role) })
    }

    /// Returns the lowest role that a client needs for `route`.
    fn required_role(&self, route: &Route) -> Role {
        use {Route::Unary, UnaryRoute::*};
        match route {
            Unary(Live | Ready) if self.public.contains(&"health") => Role::Anonymous,
            Unary(Metrics) if self.public.contains(&"metrics") => Role::Anonymous,
            route => permissions::required_role(route),
        }
    }
}

/// Fails unless a coordinator may use `route` on this node. The handlers of these routes show a
/// client with [`Role::Proxy`] only cluster workloads.
fn check_proxied(route: Option<&Route>, remote_exec: bool) -> ApiResult<()> {
    use {Route::*, StreamingRoute::*, UnaryRoute::*};
    let text = match route {
        Some(Streaming(Logs(_) | Output { .. }) | Unary(ShowNodeResources)) => return Ok(()),
        Some(Streaming(Exec(_)) | Unary(ListSessions(_) | EndSession { .. })) => {
            if remote_exec {
                return Ok(());
            }
            "exec through a coordinator is disabled by cluster.remoteExec; run it on the device"
        }
        _ => "a coordinator may only request the logs, output and exec of cluster workloads",
    };
    Err(ApiError::new(Code::Forbidden, text))
}

impl State {
    /// Returns the access level of the API token with this hash. Compares every byte of every known
    /// token, so timing reveals nothing. A token listed as both admin and read-only is read-only.
    fn role_of(&self, digest: &Digest) -> Option<Role> {
        let matching = self.tokens.iter().filter(|(known, _)| known.ct_eq(digest).into());
        matching.map(|(_, role)| *role).min()
    }

    fn has_valid_token(&self, principal: &Principal) -> bool {
        principal.token.is_none_or(|token| self.role_of(&token) == Some(principal.role))
    }

    fn is_still_authorized(&self, principal: &Principal) -> bool {
        !self.is_shut_down
            && self.has_valid_token(principal)
            && principal.session.is_none_or(|key| self.sessions.contains(&key))
    }

    fn cancel_unauthorized(&self) {
        for (principal, connection) in self.active_requests.values() {
            if !self.is_still_authorized(principal) {
                connection.cancel.cancel();
            }
        }
    }
}

impl Drop for ActiveRequest<'_> {
    fn drop(&mut self) {
        self.access.state.lock().active_requests.remove(&self.number);
    }
}
