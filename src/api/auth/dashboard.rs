//! Access control for the web dashboard: login codes, sessions, and the routes that a session may
//! use.
//!
//! A session has two secrets, and every request needs both. Scripts cannot read the cookie, but
//! browsers send it to every port of the host, including a workload's web server. The CSRF token is
//! readable by the dashboard's script, but never leaves the dashboard's origin.

use sha2::{Digest as _, Sha256};

use super::{AccessControl, Listener, Principal};
use crate::api::backend::role::Role;
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::head::{Initiator, RequestHead};
use crate::api::route::coordinator::{ClusterRoute, ClusterStream, MembershipRoute};
use crate::api::route::ui::{ProxyId, UiRoute};
use crate::api::route::{Route, StreamingRoute, UnaryRoute};
use crate::api::wire::Login;
use crate::domain::coordinator::admission::ClusterAction;
use crate::domain::protocol::WorkloadAction;
use crate::limits;
use crate::os::{clock, random};

const NEW_URL_HINT: &str = "press Enter in `bargee ui`, or run it again, to get a new URL";

/// The secrets of a new session. The agent keeps only their hash.
pub(crate) struct NewSession {
    pub cookie: String,
    pub csrf_token: String,
    pub role: Role,
}

impl AccessControl {
    /// Returns a one-time code that starts a session with `role`, only through `proxy`.
    pub(crate) fn create_login_code(&self, proxy: ProxyId, role: Role) -> ApiResult<String> {
        let code = new_secret()?;
        let principal = Principal::new(Listener::UiProxy(proxy), role);
        let expires_ms = clock::boot_ms() + limits::LOGIN_CODE_MS;
        let codes = &mut self.state.lock().login_codes;
        codes.insert(Sha256::digest(&code).into(), principal, expires_ms);
        codes.truncate_group(limits::MAX_LOGIN_CODES, |_| true);
        Ok(code)
    }

    /// Starts a session that is valid only on `listener`.
    pub(crate) fn log_in(&self, login: &Login, listener: Listener) -> ApiResult<NewSession> {
        let (cookie, csrf_token) = (new_secret()?, new_secret()?);
        let (key, now_ms) = (session_key(&cookie, &csrf_token), clock::boot_ms());
        let rejected = |text: &str| ApiError::new(Code::Unauthenticated, text);
        let mut state = self.state.lock();
        let principal = match (login, listener) {
            (Login::Code(code), _) => {
                let code = Sha256::digest(code).into();
                let found = state.login_codes.get(&code, now_ms);
                let found = found.filter(|principal| principal.listener == listener);
                let text = format!("this URL has expired or was already used; {NEW_URL_HINT}");
                found.inspect(|_| state.login_codes.remove(&code)).ok_or(rejected(&text))?
            }
            (Login::Token(_), Listener::UiProxy(_)) => {
                return Err(rejected(&format!("this port accepts no tokens; {NEW_URL_HINT}")));
            }
            (Login::Token(token), _) => state.verify(token, listener)?,
        };
        let session = Principal { session: Some(key), ..principal };
        state.sessions.insert(key, session, now_ms + limits::SESSION_MS);
        // Each role has its own limit, so that read-only clients cannot log an admin out.
        state.sessions.truncate_group(limits::MAX_SESSIONS, |other| other.role == session.role);
        state.cancel_unauthorized();
        Ok(NewSession { cookie, csrf_token, role: session.role })
    }

    /// Ends the session of `principal`, and cancels the session's requests.
    pub(crate) fn log_out(&self, principal: &Principal) {
        let Some(key) = &principal.session else { return };
        let mut state = self.state.lock();
        state.sessions.remove(key);
        state.cancel_unauthorized();
    }

    /// Authorizes a request of the dashboard. Neither the listener nor a bearer token grants
    /// anything here.
    pub(super) fn authorize_dashboard(
        &self,
        head: &RequestHead,
        listener: Listener,
        route: Option<&Route>,
    ) -> ApiResult<Principal> {
        let forbidden = |text: &str| Err(ApiError::new(Code::Forbidden, text));
        // Allow cross-site requests for the static files, so that links to the dashboard work. These
        // files contain nothing about the device.
        let is_static = matches!(route, Some(Route::Ui(UiRoute::Redirect | UiRoute::Asset(_))));
        if head.initiator == Initiator::OtherOrigin && !is_static {
            return forbidden("requests from other web sites are not allowed");
        }
        if route.is_some_and(Route::is_needed_to_log_in) {
            return Ok(Principal::new(listener, Role::Anonymous));
        }
        let principal = self.find_session(head, listener)?;
        match route {
            Some(route) if !is_used_by_dashboard(route) => {
                forbidden("a dashboard session cannot use this route")
            }
            Some(route) if principal.role < self.required_role(route) => {
                Err(super::forbidden(principal.role, self.required_role(route)))
            }
            _ => Ok(principal),
        }
    }

    pub(super) fn find_session(
        &self,
        head: &RequestHead,
        listener: Listener,
    ) -> ApiResult<Principal> {
        let (name, now_ms) = (cookie_name(head), clock::boot_ms());
        let csrf_token = head.csrf_token.as_deref().unwrap_or_default();
        let cookies = head.cookies.split(';').filter_map(|cookie| cookie.trim().split_once('='));
        // A server on another port of the host can add a second cookie with the same name.
        let mut values = cookies.filter(|(other, _)| *other == name).map(|(_, value)| value);
        let mut state = self.state.lock();
        let found =
            values.find_map(|value| state.sessions.get(&session_key(value, csrf_token), now_ms));
        // The lookup removes expired sessions, which may still have open log streams.
        state.cancel_unauthorized();
        let found = found.filter(|it| it.listener == listener && state.has_valid_token(it));
        if found.and_then(|it| it.token).is_some_and(|token| state.named_token(&token).is_some()) {
            state.check_named_tokens_known()?;
        }
        found.ok_or_else(|| {
            let hint = match listener {
                Listener::UiProxy(_) => NEW_URL_HINT,
                _ => "log in with an API token",
            };
            ApiError::new(Code::Unauthenticated, format!("not logged in; {hint}"))
        })
    }
}

/// Returns the name of the session cookie. The name contains the port that the browser uses,
/// because all ports of a host share their cookies, and two SSH tunnels to different devices would
/// otherwise overwrite each other's session.
pub(crate) fn cookie_name(head: &RequestHead) -> String {
    let port = head.host.as_deref().and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    port.map_or("bargee-session".to_owned(), |port| format!("bargee-session-{port}"))
}

/// Returns true for the only routes that a session may use. None of them accepts a manifest or a
/// command, so a stolen session cannot run new code on the device.
fn is_used_by_dashboard(route: &Route) -> bool {
    use {Route::*, StreamingRoute::*, UnaryRoute::*};
    match route {
        Unary(ChangeWorkload { action, .. }) => {
            matches!(action, WorkloadAction::Start | WorkloadAction::Stop | WorkloadAction::Restart)
        }
        Unary(Coordinator(ClusterRoute::ChangeWorkload { action, .. })) => {
            matches!(action, ClusterAction::Start | ClusterAction::Stop | ClusterAction::Restart)
        }
        Ui(UiRoute::Page(_) | UiRoute::LogOut)
        | Unary(RollBack { .. } | ShowTask(_))
        | Unary(Coordinator(ClusterRoute::PauseRollout(_) | ClusterRoute::ResumeRollout(_)))
        | Unary(Coordinator(ClusterRoute::UndoRollout { .. }))
        | Unary(Coordinator(ClusterRoute::Membership(MembershipRoute::Approve(_))))
        | Streaming(Logs(_) | CoordinatorStream(ClusterStream::Logs(..))) => true,
        _ => false,
    }
}

fn session_key(cookie: &str, csrf_token: &str) -> [u8; 32] {
    Sha256::digest(format!("{cookie}\n{csrf_token}")).into()
}

fn new_secret() -> ApiResult<String> {
    random::token()
        .map_err(|error| ApiError::unavailable(format!("failed to generate a secret: {error}")))
}
