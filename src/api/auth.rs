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
use crate::domain::cluster::api_token::{self, ApiToken};
use crate::os::clock;
use crate::util::rfc3339;
use crate::util::text::hex;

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
    /// A socket on which the agent itself relays a session of its ioFog Controller.
    Controller {
        /// The `controller.remoteExec` setting.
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
    /// The tokens from the token files.
    tokens: Vec<(Digest, Role)>,
    /// The cluster's named tokens as last known, including expired ones. Empty on a node.
    named_tokens: Vec<ApiToken>,
    /// Why the coordinator cannot tell whether `named_tokens` is current.
    named_tokens_error: Option<String>,
    /// When the next named token expires, in Unix milliseconds.
    next_expiry_ms: Option<u64>,
    /// The unused one-time codes of `bargee ui`, each with the access that it grants to a browser.
    login_codes: ExpiringTable<Principal>,
    sessions: ExpiringTable<Principal>,
    active_requests: BTreeMap<u64, RequestState>,
    is_shut_down: bool,
}

/// A request in progress.
#[derive(Debug)]
struct RequestState {
    principal: Principal,
    connection: Arc<Connection>,
    /// See [`Route::is_open_ended`].
    is_open_ended: bool,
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
        state.revoke_invalid();
    }

    /// Replaces the cluster's named tokens, like [`Self::set_tokens`]. An error says why they are
    /// unknown: new requests with a named token then fail, and its open-ended streams end, because
    /// the token may have been removed.
    pub fn set_named_tokens(&self, tokens: Result<Vec<ApiToken>, String>) {
        let mut state = self.state.lock();
        state.named_tokens_error = tokens.as_ref().err().cloned();
        if let Ok(tokens) = tokens {
            state.named_tokens = tokens;
        }
        state.revoke_invalid();
    }

    /// Ends the requests and dashboard sessions whose token has expired. Returns the number of
    /// milliseconds until the next token expires.
    pub(super) fn expire_tokens(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if state.next_expiry_ms? <= clock::wall_ms() {
            state.revoke_invalid();
        }
        Some(state.next_expiry_ms?.saturating_sub(clock::wall_ms()))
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
        route: Option<&Route>,
        connection: &Arc<Connection>,
    ) -> ActiveRequest<'_> {
        let is_open_ended = route.is_some_and(Route::is_open_ended);
        let request = RequestState { principal, connection: Arc::clone(connection), is_open_ended };
        let mut state = self.state.lock();
        if !state.may_continue(&request) {
            connection.cancel.cancel();
        }
        state.active_requests.insert(number, request);
        ActiveRequest { access: self, number }
    }

    /// Cancels request `number` because its client has disconnected.
    pub(super) fn on_client_disconnected(&self, number: u64) {
        if let Some(request) = self.state.lock().active_requests.get(&number) {
            request.connection.cancel.cancel();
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
        if let Listener::Controller { remote_exec } = listener {
            check_controller_session(route, remote_exec)?;
            return Ok(Principal::new(listener, Role::Controller));
        }
        // A web page that uses DNS rebinding has no token, so the holder of a named one may use any
        // of the cluster's addresses.
        let digest = bearer_token(head).map(digest_of);
        if digest.is_none_or(|digest| self.state.lock().named_token(&digest).is_none()) {
            self.check_host(head)?;
        }
        if let Some(Route::Streaming(StreamingRoute::Inventory(route))) = route
            && matches!(route, InventoryRoute::LoadImages { trust: true, .. })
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
        let principal = self.authenticate(head, listener)?;
        let required = route.map_or(Role::ReadOnly, |route| self.required_role(route));
        if principal.role >= required {
            return Ok(principal);
        }
        if principal.role == Role::Anonymous {
            let text = "authentication required: send `Authorization: Bearer TOKEN` with a token \
                        from the api.tokenFile or api.readTokenFile file on the device";
            return Err(ApiError::new(Code::Unauthenticated, text));
        }
        Err(forbidden(principal.role, required))
    }

    /// Returns the name of a client in the audit log, or `None` if it is anonymous.
    pub(super) fn user(&self, principal: &Principal, connection: &Connection) -> Option<String> {
        match (principal.token, principal.listener) {
            (Some(digest), _) => self.state.lock().token_name(&digest),
            (None, Listener::Coordinator { .. }) => Some("coordinator".to_owned()),
            (None, Listener::Controller { .. }) => Some("controller".to_owned()),
            (None, _) if principal.role == Role::Anonymous => None,
            (None, _) => Some(format!("uid:{}", connection.peer_uid().ok()?)),
        }
    }

    /// Like [`Self::user`], for a request that [`Self::authorize`] has denied. Also names a token
    /// that has expired.
    pub(super) fn denied_user(
        &self,
        head: &RequestHead,
        listener: Listener,
        connection: &Connection,
    ) -> Option<String> {
        let principal = match listener {
            Listener::Coordinator { .. } => Principal::new(listener, Role::Proxy),
            Listener::Controller { .. } => Principal::new(listener, Role::Controller),
            _ if head.csrf_token.is_some() => self.find_session(head, listener).ok()?,
            _ => {
                let token = Some(digest_of(bearer_token(head)?));
                Principal { token, ..Principal::new(listener, Role::Anonymous) }
            }
        };
        self.user(&principal, connection)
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

    fn authenticate(&self, head: &RequestHead, listener: Listener) -> ApiResult<Principal> {
        if head.authorization.is_none() {
            let role = if listener == Listener::Unix { Role::Admin } else { Role::Anonymous };
            return Ok(Principal::new(listener, role));
        }
        let token = bearer_token(head).ok_or_else(unknown_token)?;
        self.state.lock().verify(token, listener)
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

fn bearer_token(head: &RequestHead) -> Option<&str> {
    let (scheme, token) = head.authorization.as_deref()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token)
}

fn digest_of(token: &str) -> Digest {
    Sha256::digest(token.trim()).into()
}

fn unknown_token() -> ApiError {
    ApiError::new(Code::Unauthenticated, "unknown token; it may have been rotated or removed")
}

/// Returns the error for a client whose `role` is lower than the `required` one.
fn forbidden(role: Role, required: Role) -> ApiError {
    let allowed = match role {
        Role::Operator => "an operator may only manage workloads, and only with --cluster",
        _ => "a read-only client may only read status, events and metrics",
    };
    let required = if required == Role::Operator { "operator or admin" } else { "admin" };
    let text = format!("this request requires the role {required}; {allowed}");
    ApiError::new(Code::Forbidden, text)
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

/// Fails unless an ioFog Controller may use `route`.
fn check_controller_session(route: Option<&Route>, remote_exec: bool) -> ApiResult<()> {
    use StreamingRoute::{Exec, Logs};
    let text = match route {
        Some(Route::Streaming(Logs(_) | Exec(_))) if remote_exec => return Ok(()),
        Some(Route::Streaming(Logs(_) | Exec(_))) => {
            "logs and exec through the Controller are disabled by controller.remoteExec; run \
             `bargee logs` or `bargee exec` on the device"
        }
        _ => "an ioFog Controller may only request the logs and exec of its microservices",
    };
    Err(ApiError::new(Code::Forbidden, text))
}

impl State {
    /// Returns the client that `token` authenticates.
    fn verify(&self, token: &str, listener: Listener) -> ApiResult<Principal> {
        let digest = digest_of(token);
        if self.named_token(&digest).is_some() {
            self.check_named_tokens_known()?;
        } else if self.named_tokens_error.is_some() && token.trim().starts_with(api_token::PREFIX) {
            // The cause is left out, because it may name the store, and anyone can send this.
            let text = "failed to verify the token: the coordinator is not serving requests";
            return Err(ApiError::unavailable(text));
        }
        match (self.role_of(&digest), self.named_token(&digest)) {
            (Some(role), _) => {
                Ok(Principal { token: Some(digest), ..Principal::new(listener, role) })
            }
            (None, Some(ApiToken { name, expires_ms, .. })) => {
                let text = format!("token {name} expired at {}", rfc3339::utc(*expires_ms));
                Err(ApiError::new(Code::Unauthenticated, text))
            }
            (None, None) => Err(unknown_token()),
        }
    }

    fn check_named_tokens_known(&self) -> ApiResult<()> {
        let Some(cause) = &self.named_tokens_error else { return Ok(()) };
        Err(ApiError::unavailable(format!("failed to verify the token: {cause}")))
    }

    fn named_token(&self, digest: &Digest) -> Option<&ApiToken> {
        let hash = hex(digest);
        self.named_tokens.iter().find(|token| token.hash == hash)
    }

    fn token_name(&self, digest: &Digest) -> Option<String> {
        let named = self.named_token(digest).map(|token| format!("token:{}", token.name));
        named.or_else(|| self.role_of(digest).map(|_| format!("file:{}", hex(&digest[..4]))))
    }

    /// Returns the role of the valid token with this hash. Compares every byte of every token from
    /// a file, so timing reveals nothing about a weak one. A token in both files is read-only.
    fn role_of(&self, digest: &Digest) -> Option<Role> {
        let matching = self.tokens.iter().filter(|(known, _)| known.ct_eq(digest).into());
        let named = self.named_token(digest).filter(|token| clock::wall_ms() < token.expires_ms);
        matching.map(|(_, role)| *role).chain(named.map(|token| token.role.into())).min()
    }

    /// Ends the requests and dashboard sessions whose token is no longer valid.
    fn revoke_invalid(&mut self) {
        let now_ms = clock::wall_ms();
        let expiries = self.named_tokens.iter().map(|token| token.expires_ms);
        self.next_expiry_ms = expiries.filter(|at_ms| now_ms < *at_ms).min();
        let mut sessions = std::mem::take(&mut self.sessions);
        sessions.retain(|session| self.has_valid_token(session));
        self.sessions = sessions;
        self.cancel_unauthorized();
    }

    fn has_valid_token(&self, principal: &Principal) -> bool {
        principal.token.is_none_or(|token| self.role_of(&token) == Some(principal.role))
    }

    fn is_still_authorized(&self, principal: &Principal) -> bool {
        !self.is_shut_down
            && self.has_valid_token(principal)
            && principal.session.is_none_or(|key| self.sessions.contains(&key))
    }

    /// While the named tokens are unknown, a request that ends by itself may finish. A final
    /// backup, for example, makes them unknown.
    fn may_continue(&self, request: &RequestState) -> bool {
        let is_unverified = self.named_tokens_error.is_some()
            && request.principal.token.is_some_and(|token| self.named_token(&token).is_some());
        self.is_still_authorized(&request.principal) && !(is_unverified && request.is_open_ended)
    }

    fn cancel_unauthorized(&self) {
        for request in self.active_requests.values() {
            if !self.may_continue(request) {
                request.connection.cancel.cancel();
            }
        }
    }
}

impl Drop for ActiveRequest<'_> {
    fn drop(&mut self) {
        self.access.state.lock().active_requests.remove(&self.number);
    }
}
