//! Who is calling, and whether he may.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::guard::head::RequestHead;
use super::guard::line::Connection;
use super::reply::{ApiError, Code};
use super::route::{self, Action};
use super::stock::InventoryRequest;

/// Where a connection came in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    /// On the Unix socket, whose mode has decided already.
    Unix,
    /// Over TCP.
    Tcp,
}

/// What somebody may do; each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// What the config makes public.
    Anonymous,
    /// See how things stand, but nothing that workloads are given or write.
    ReadOnly,
    /// All that root may do.
    Admin,
}

impl Role {
    /// As the guard tells them to the server behind it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Anonymous => "none",
            Self::ReadOnly => "read",
            Self::Admin => "full",
        }
    }
}

/// The SHA-256 of a token, which is all that is kept of it.
type Digest = [u8; 32];

/// Who made a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal {
    /// Where.
    pub listener: Listener,
    /// What he may do.
    pub role: Role,
    /// By which token, if by any.
    pub token: Option<Digest>,
}

/// Who may do what, and who is doing something now.
#[derive(Debug, Default)]
pub struct AccessControl {
    /// Names of this device beside its addresses.
    hosts: Vec<String>,
    /// `health` and `metrics`, as far as they need no token over TCP.
    public: Vec<&'static str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    tokens: Vec<(Digest, Role)>,
    active_requests: BTreeMap<u64, (Principal, Arc<Connection>)>,
    is_shut_down: bool,
}

/// A request under way, which ends when its token does.
#[derive(Debug)]
pub struct ActiveRequest<'a>(&'a AccessControl, u64);

impl AccessControl {
    /// No token is known yet.
    pub fn new(hosts: Vec<String>, public: Vec<&'static str>) -> Self {
        Self { hosts, public, state: Mutex::default() }
    }

    /// From now on these tokens have these rights, and no other has; streams of the others end.
    pub fn set_tokens(&self, role: Role, tokens: &[String]) {
        let mut state = self.state.lock();
        state.tokens.retain(|(_, known)| *known != role);
        state.tokens.extend(tokens.iter().map(|token| (Sha256::digest(token).into(), role)));
        state.cancel_unauthorized();
    }

    /// Ends all streams, for good.
    pub(super) fn cancel_all(&self) {
        let mut state = self.state.lock();
        state.is_shut_down = true;
        state.cancel_unauthorized();
    }

    /// Notes that `caller` is served on `line`, as the request `number`.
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
        ActiveRequest(self, number)
    }

    /// The client of the request `number` has left.
    pub(super) fn on_client_disconnected(&self, number: u64) {
        if let Some((_, connection)) = self.state.lock().active_requests.get(&number) {
            connection.cancel.cancel();
        }
    }

    /// Who sent `head`, and what he asks for; `None`: nothing that there is, and he may hear why.
    ///
    /// # Errors
    /// It is a web page, the token is missing or wrong, or it does not allow that.
    pub fn authorize(
        &self,
        head: &RequestHead,
        listener: Listener,
    ) -> Result<(Principal, Option<Action>), ApiError> {
        self.reject_browser_requests(head)?;
        let principal = self.authenticate(head.authorization.as_deref(), listener)?;
        let action = route::route(&head.method, &head.target).ok();
        if action.as_ref().map_or(Role::ReadOnly, |action| self.required_role(action))
            <= principal.role
        {
            return Ok((principal, action));
        }
        Err(match principal.role {
            Role::Anonymous => ApiError::new(
                Code::Unauthenticated,
                "authentication required: send `Authorization: Bearer TOKEN` with a token from \
                 the api.tokenFile or api.readTokenFile file on the device",
            ),
            _ => ApiError::new(
                Code::Forbidden,
                "this token is read-only; this request requires a token from api.tokenFile",
            ),
        })
    }

    /// The API serves no page, so whatever a page sends is from another site. One that is served
    /// under a name which was then pointed at this device sends that name as `Host`.
    fn reject_browser_requests(&self, head: &RequestHead) -> Result<(), ApiError> {
        if head.is_from_web_page {
            let text = "requests from web pages are not allowed";
            return Err(ApiError::new(Code::Forbidden, text));
        }
        let host = head.host.as_deref().unwrap_or_default();
        let name = match host.strip_prefix('[') {
            Some(rest) => rest.split([']', '%']).next(),
            None => host.split(':').next(),
        };
        let name = name.unwrap_or_default();
        // A name without a dot is none that a stranger can own.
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
    ) -> Result<Principal, ApiError> {
        let Some(authorization) = authorization else {
            let role = if listener == Listener::Unix { Role::Admin } else { Role::Anonymous };
            return Ok(Principal { listener, role, token: None });
        };
        let (scheme, token) = authorization.split_once(' ').unwrap_or_default();
        let digest = Sha256::digest(token.trim()).into();
        match self.state.lock().role_of(&digest) {
            Some(role) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Principal { listener, role, token: Some(digest) })
            }
            _ => Err(ApiError::new(
                Code::Unauthenticated,
                "unknown bearer token; it may have been rotated",
            )),
        }
    }

    /// What is not named here needs all rights, so that a new route is safe.
    fn required_role(&self, action: &Action) -> Role {
        match action {
            Action::Live | Action::Ready if self.public.contains(&"health") => Role::Anonymous,
            Action::Metrics if self.public.contains(&"metrics") => Role::Anonymous,
            Action::Live
            | Action::Ready
            | Action::Metrics
            | Action::List(_)
            | Action::Show(_)
            | Action::Task(_)
            | Action::Events(_)
            | Action::Journal
            | Action::Entry(_)
            | Action::Registries
            | Action::Inventory(InventoryRequest::Images | InventoryRequest::Volumes)
            | Action::Node(false)
            | Action::Status
            | Action::Version => Role::ReadOnly,
            _ => Role::Admin,
        }
    }
}

impl State {
    /// Looks at all bytes of all tokens, whatever it finds. One in both files may only read.
    fn role_of(&self, digest: &Digest) -> Option<Role> {
        let is_same = |known: &Digest| {
            let differs = known.iter().zip(digest).fold(0, |sum, (a, b)| sum | (a ^ b));
            std::hint::black_box(differs) == 0
        };
        self.tokens.iter().filter(|(known, _)| is_same(known)).map(|(_, role)| *role).min()
    }

    fn is_still_authorized(&self, principal: &Principal) -> bool {
        let is_valid = |token: &Digest| self.role_of(token) == Some(principal.role);
        !self.is_shut_down && principal.token.as_ref().is_none_or(is_valid)
    }

    fn cancel_unauthorized(&self) {
        let unauthorized = self
            .active_requests
            .values()
            .filter(|(principal, _)| !self.is_still_authorized(principal));
        unauthorized.for_each(|(_, connection)| connection.cancel.cancel());
    }
}

impl Drop for ActiveRequest<'_> {
    fn drop(&mut self) {
        self.0.state.lock().active_requests.remove(&self.1);
    }
}
