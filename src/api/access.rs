//! Who is calling, and whether he may.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

use super::guard::head::Head;
use super::guard::line::Line;
use super::reply::{ApiError, Code};
use super::route::{self, Action};
use super::stock::Stock;

/// Where a connection came in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// On the Unix socket, whose mode has decided already.
    Local,
    /// Over TCP.
    Network,
}

/// What somebody may do; each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rights {
    /// What the config makes public.
    None,
    /// See how things stand, but nothing that workloads are given or write.
    Read,
    /// All that root may do.
    Full,
}

impl Rights {
    /// As the guard tells them to the server behind it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Full => "full",
        }
    }
}

/// The SHA-256 of a token, which is all that is kept of it.
type Digest = [u8; 32];

/// Who made a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caller {
    /// Where.
    pub side: Side,
    /// What he may do.
    pub rights: Rights,
    /// By which token, if by any.
    pub token: Option<Digest>,
}

/// Who may do what, and who is doing something now.
#[derive(Debug, Default)]
pub struct Access {
    /// Names of this device beside its addresses.
    hosts: Vec<String>,
    /// `health` and `metrics`, as far as they need no token over TCP.
    public: Vec<&'static str>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    tokens: Vec<(Digest, Rights)>,
    visits: BTreeMap<u64, (Caller, Arc<Line>)>,
    is_over: bool,
}

/// A request under way, which ends when its token does.
#[derive(Debug)]
pub struct Visit<'a>(&'a Access, u64);

impl Access {
    /// No token is known yet.
    pub fn new(hosts: Vec<String>, public: Vec<&'static str>) -> Self {
        Self { hosts, public, state: Mutex::default() }
    }

    /// From now on these tokens have these rights, and no other has; streams of the others end.
    pub fn set_tokens(&self, rights: Rights, tokens: &[String]) {
        let mut state = self.state.lock();
        state.tokens.retain(|(_, known)| *known != rights);
        state.tokens.extend(tokens.iter().map(|token| (Sha256::digest(token).into(), rights)));
        state.end_unwelcome();
    }

    /// Ends all streams, for good.
    pub(super) fn end_all(&self) {
        let mut state = self.state.lock();
        state.is_over = true;
        state.end_unwelcome();
    }

    /// Notes that `caller` is served on `line`, as the request `number`.
    pub(super) fn visit(&self, number: u64, caller: Caller, line: &Arc<Line>) -> Visit<'_> {
        let mut state = self.state.lock();
        if !state.welcomes(&caller) {
            line.over.cancel();
        }
        state.visits.insert(number, (caller, Arc::clone(line)));
        Visit(self, number)
    }

    /// The client of the request `number` has left.
    pub(super) fn has_left(&self, number: u64) {
        if let Some((_, line)) = self.state.lock().visits.get(&number) {
            line.over.cancel();
        }
    }

    /// Who sent `head`, and what he asks for; `None`: nothing that there is, and he may hear why.
    ///
    /// # Errors
    /// It is a web page, the token is missing or wrong, or it does not allow that.
    pub fn admit(&self, head: &Head, side: Side) -> Result<(Caller, Option<Action>), ApiError> {
        self.refuse_pages(head)?;
        let caller = self.identify(head.authorization.as_deref(), side)?;
        let action = route::route(&head.method, &head.target).ok();
        if action.as_ref().map_or(Rights::Read, |action| self.needs(action)) <= caller.rights {
            return Ok((caller, action));
        }
        Err(match caller.rights {
            Rights::None => ApiError::new(
                Code::Unauthenticated,
                "a token is needed: send `Authorization: Bearer TOKEN`, with a line of the file \
                 that api.tokenFile or api.readTokenFile names on the device",
            ),
            _ => ApiError::new(
                Code::Forbidden,
                "this token is read-only, and that needs the one of api.tokenFile",
            ),
        })
    }

    /// The API serves no page, so whatever a page sends is from another site. One that is served
    /// under a name which was then pointed at this device sends that name as `Host`.
    fn refuse_pages(&self, head: &Head) -> Result<(), ApiError> {
        if head.is_from_page {
            let text = "this request comes from a web page, and none may use the API";
            return Err(ApiError::new(Code::Forbidden, text));
        }
        let host = head.host.as_deref().unwrap_or_default();
        let name = match host.strip_prefix('[') {
            Some(rest) => rest.split([']', '%']).next(),
            None => host.split(':').next(),
        };
        let name = name.unwrap_or_default();
        // A name without a dot is none that a stranger can own.
        let is_own = !name.contains('.')
            || name.parse::<IpAddr>().is_ok()
            || self.hosts.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_own {
            return Ok(());
        }
        let text = format!("{name} is not known as a name of this device; add it to api.hosts");
        Err(ApiError::new(Code::Forbidden, text))
    }

    fn identify(&self, authorization: Option<&str>, side: Side) -> Result<Caller, ApiError> {
        let Some(authorization) = authorization else {
            let rights = if side == Side::Local { Rights::Full } else { Rights::None };
            return Ok(Caller { side, rights, token: None });
        };
        let (scheme, token) = authorization.split_once(' ').unwrap_or_default();
        let digest = Sha256::digest(token.trim()).into();
        match self.state.lock().rights_of(&digest) {
            Some(rights) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Caller { side, rights, token: Some(digest) })
            }
            _ => Err(ApiError::new(
                Code::Unauthenticated,
                "the bearer token is not known here; it may have been rotated",
            )),
        }
    }

    /// What is not named here needs all rights, so that a new route is safe.
    fn needs(&self, action: &Action) -> Rights {
        match action {
            Action::Live | Action::Ready if self.public.contains(&"health") => Rights::None,
            Action::Metrics if self.public.contains(&"metrics") => Rights::None,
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
            | Action::Stock(Stock::Images | Stock::Volumes)
            | Action::Node(false)
            | Action::Status
            | Action::Version => Rights::Read,
            _ => Rights::Full,
        }
    }
}

impl State {
    /// Looks at all bytes of all tokens, whatever it finds. One in both files may only read.
    fn rights_of(&self, digest: &Digest) -> Option<Rights> {
        let is_same = |known: &Digest| {
            let differs = known.iter().zip(digest).fold(0, |sum, (a, b)| sum | (a ^ b));
            std::hint::black_box(differs) == 0
        };
        self.tokens.iter().filter(|(known, _)| is_same(known)).map(|(_, rights)| *rights).min()
    }

    fn welcomes(&self, caller: &Caller) -> bool {
        let holds = |token: &Digest| self.rights_of(token) == Some(caller.rights);
        !self.is_over && caller.token.as_ref().is_none_or(holds)
    }

    fn end_unwelcome(&self) {
        let unwelcome = self.visits.values().filter(|(caller, _)| !self.welcomes(caller));
        unwelcome.for_each(|(_, line)| line.over.cancel());
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        self.0.state.lock().visits.remove(&self.1);
    }
}
