//! Requests to the engine: socket, timeouts, API version, and what a failure means.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use ureq::http::{Method, Request, Response, StatusCode};
use ureq::{Agent, Body};

use super::version::{ApiVersion, NEWEST_TESTED};
use super::{Flavour, podman, wire};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::observed::{Capabilities, EngineInfo};
use crate::domain::registry::Secret;
use crate::engine::timeouts::Timeouts;
use crate::limits;
use crate::os::unix_http::{self, Failure};
use crate::os::upload::{self, Broken, Waits};

impl Timeouts {
    /// What to say of a request that took too long.
    fn late(&self, patience: Patience) -> String {
        let waited = match patience {
            Patience::Write => self.write,
            Patience::Pull => self.stall,
            _ => self.read,
        };
        format!("the engine did not answer within {} s", waited.as_secs_f32())
    }
}

/// How long one request may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Patience {
    /// Reads: all of it within `Timeouts::read`.
    Read,
    /// Changes something: all of it within `Timeouts::write`.
    Write,
    /// A stream that may end: never silent for `Timeouts::read`.
    Flowing,
    /// A pull: never silent for `Timeouts::stall`.
    Pull,
    /// A pull in which silence may mean nothing: its reader hears of each `Timeouts::read` of it.
    QuietPull,
    /// A stream that answers at once, within `Timeouts::read`, and then may be silent for ever.
    Stream,
    /// A stream whose very head may be late: Docker sends that of a log with the first output.
    SilentStream,
}

/// One request.
#[derive(Debug)]
pub(super) struct Ask<'a> {
    /// What is attempted, for the fault.
    pub call: &'static str,
    /// What it is attempted on, for the fault.
    pub object: &'a str,
    /// HTTP method.
    pub method: Method,
    /// Path and query, without the version.
    pub target: String,
    /// JSON body; empty with a POST that has none.
    pub body: Option<Vec<u8>>,
    /// The login at a registry, as the engine wants it.
    pub login: Option<Secret>,
    /// How long it may take.
    pub patience: Patience,
}

impl<'a> Ask<'a> {
    /// A request that only reads.
    pub fn get(call: &'static str, object: &'a str, target: String) -> Self {
        let (method, patience) = (Method::GET, Patience::Read);
        Self { call, object, method, target, body: None, login: None, patience }
    }

    /// A request that changes something.
    pub fn post(call: &'static str, object: &'a str, target: String) -> Self {
        Self { method: Method::POST, body: Some(Vec::new()), ..Self::delete(call, object, target) }
    }

    /// A request that removes something.
    pub fn delete(call: &'static str, object: &'a str, target: String) -> Self {
        let (method, patience) = (Method::DELETE, Patience::Write);
        Self { method, patience, ..Self::get(call, object, target) }
    }

    /// The same with a body.
    pub fn json(self, body: &impl serde::Serialize) -> Result<Self, Fault> {
        let bytes = serde_json::to_vec(body)
            .map_err(|error| self.fault(FaultKind::Refused, error.to_string()))?;
        Ok(Self { body: Some(bytes), ..self })
    }

    /// The same with another patience.
    pub fn with(self, patience: Patience) -> Self {
        Self { patience, ..self }
    }

    /// A fault of this request.
    pub fn fault(&self, kind: FaultKind, message: impl Into<String>) -> Fault {
        Fault::new(kind, self.call, self.object, message)
    }

    /// The fault of an answer that could not be read to its end.
    pub fn cut(&self, error: &io::Error) -> Fault {
        match unix_http::classify_io(error) {
            Failure::Timeout => self.fault(FaultKind::Timeout, "the engine's answer did not end"),
            _ => self.fault(FaultKind::Garbled, format!("the engine's answer is cut: {error}")),
        }
    }
}

/// An answer that was read whole.
#[derive(Debug)]
pub(super) struct Reply {
    /// HTTP status.
    pub status: u16,
    /// What it says.
    pub body: Vec<u8>,
}

impl Reply {
    /// Reads the body.
    ///
    /// # Errors
    /// `Garbled` when it is not what was expected.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self, ask: &Ask) -> Result<T, Fault> {
        serde_json::from_slice(&self.body).map_err(|error| {
            ask.fault(FaultKind::Garbled, format!("the engine's answer makes no sense: {error}"))
        })
    }

    /// The fault that this answer is, in the engine's words.
    pub fn fault(&self, kind: FaultKind, ask: &Ask) -> Fault {
        ask.fault(kind, wire::words(self.status, &self.body))
    }
}

/// The engine behind its socket.
#[derive(Debug)]
pub(super) struct Transport {
    flavour: Flavour,
    socket: PathBuf,
    /// How long calls may take.
    pub timeouts: Timeouts,
    agent: Agent,
    version: Mutex<Option<ApiVersion>>,
}

impl Transport {
    /// No connection is made yet.
    pub fn new(flavour: Flavour, socket: PathBuf, timeouts: Timeouts) -> Self {
        let agent = unix_http::agent(&socket, timeouts.connect);
        Self { flavour, socket, timeouts, agent, version: Mutex::new(None) }
    }

    /// Which engine is to be behind the socket.
    pub fn flavour(&self) -> Flavour {
        self.flavour
    }

    /// A client with connections of its own, which can be shut down alone.
    pub fn own_agent(&self) -> Agent {
        unix_http::agent(&self.socket, self.timeouts.connect)
    }

    /// Ends every connection of the shared client for good.
    pub fn shutdown(&self) {
        self.agent.clone().shutdown();
    }

    /// Asks the engine what it is, and settles on the API version to speak.
    ///
    /// # Errors
    /// Any fault; the version settled on before is forgotten then.
    pub fn ping(&self) -> Result<EngineInfo, Fault> {
        *self.version.lock() = None;
        let (settled, version) = self.agree()?;
        *self.version.lock() = Some(settled);
        Ok(EngineInfo {
            name: self.flavour.as_str().into(),
            version,
            api_version: settled.to_string(),
            // Nobody asks a Docker whether it is set up to let containers outlive it.
            capabilities: Capabilities {
                containers_outlive: self.flavour == Flavour::Podman,
                runs_once: false,
                leaves_checks: self.flavour == Flavour::Podman,
            },
        })
    }

    /// The API version to speak, and the engine's own version.
    fn agree(&self) -> Result<(ApiVersion, String), Fault> {
        let ask = Ask::get("ping the engine", "", "/_ping".into());
        let response = self.send(&self.agent, &ask, "")?;
        let headers = response.headers().clone();
        let reply = read(&ask, response)?;
        if reply.status != 200 {
            return Err(reply.fault(FaultKind::Trouble, &ask));
        }
        self.expect_flavour(&ask, Flavour::told_by(&headers))?;
        let newest = headers.get("Api-Version").and_then(|value| value.to_str().ok());
        let newest = newest.and_then(ApiVersion::parse).ok_or_else(|| {
            let socket = self.socket.display();
            ask.fault(
                FaultKind::Garbled,
                format!("what answers on {socket} does not say which API version it speaks"),
            )
        })?;
        if let Some(version) = podman::version(&headers) {
            return Ok((ApiVersion::settle(newest, None), version.to_owned()));
        }
        let ask = Ask::get("ask the engine for its version", "", "/version".into());
        let reply = read(&ask, self.send(&self.agent, &ask, "")?)?;
        if reply.status != 200 {
            return Err(reply.fault(FaultKind::Trouble, &ask));
        }
        let said: wire::Version = reply.json(&ask)?;
        let oldest = ApiVersion::parse(&said.min_api_version);
        Ok((ApiVersion::settle(newest, oldest), said.version))
    }

    /// Refuses the other kind of engine.
    fn expect_flavour(&self, ask: &Ask, answers: Flavour) -> Result<(), Fault> {
        if answers == self.flavour {
            return Ok(());
        }
        let (socket, answers) = (self.socket.display(), answers.as_str());
        let wanted = self.flavour.as_str();
        let message = format!(
            "{answers} answers on {socket}, not {wanted}: set engine to {answers}, or engineUrl \
             to the socket of {wanted}"
        );
        Err(ask.fault(FaultKind::Away, message))
    }

    /// Checks that the engine takes new connections. One that is told to end does not any more,
    /// while it still answers on the old ones and stops its containers, each with an event: their
    /// exits are no exits of their own.
    ///
    /// # Errors
    /// `Away` when it ends, and those of the connection.
    pub fn expect_open(&self) -> Result<(), Fault> {
        let ask = Ask::get("ping the engine", "", "/_ping".into());
        match read(&ask, self.send(&self.own_agent(), &ask, "")?)?.status {
            200 => Ok(()),
            _ => Err(ask.fault(FaultKind::Away, "the engine is shutting down")),
        }
    }

    /// The version settled on, asked for where there is none yet.
    fn version(&self) -> Result<ApiVersion, Fault> {
        let known = *self.version.lock();
        match known {
            Some(version) => Ok(version),
            None => {
                self.ping()?;
                // Gone again only if another thread's ping failed meanwhile.
                Ok(self.version.lock().unwrap_or(NEWEST_TESTED))
            }
        }
    }

    /// Sends a request and reads the whole answer.
    ///
    /// # Errors
    /// Only those of the connection and of reading: a status is an answer.
    pub fn call(&self, ask: &Ask) -> Result<Reply, Fault> {
        read(ask, self.open(&self.agent, ask)?)
    }

    /// Sends a request on `agent` and hands out the answer as a stream.
    ///
    /// # Errors
    /// As for [`Transport::call`].
    pub fn open(&self, agent: &Agent, ask: &Ask) -> Result<Response<Body>, Fault> {
        let prefix = format!("/v{}", self.version()?);
        self.send(agent, ask, &prefix)
    }

    /// Sends a request whose connection becomes a stream of bytes: those that came already, and the
    /// connection.
    ///
    /// # Errors
    /// Those of the connection, and the fault that `kind` makes of another status.
    pub fn upgrade(
        &self,
        ask: &Ask,
        kind: impl Fn(u16) -> FaultKind,
    ) -> Result<(Vec<u8>, UnixStream), Fault> {
        let target = format!("/v{}{}", self.version()?, ask.target);
        let body = ask.body.as_deref().unwrap_or_default();
        let answer = unix_http::upgrade(&self.socket, &target, body, self.timeouts.read)
            .map_err(|error| self.fault(ask, &error))?;
        if answer.status == unix_http::SWITCHING {
            return Ok((answer.begun, answer.stream));
        }
        let status = match self.flavour {
            Flavour::Docker => answer.status,
            Flavour::Podman => podman::status(answer.status, &answer.begun),
        };
        Err(Reply { status, body: answer.begun }.fault(kind(status), ask))
    }

    /// Posts a stream and reads the whole answer. What comes of it may take long.
    ///
    /// # Errors
    /// `Refused`: the stream broke off; and those of the connection.
    pub fn upload(&self, ask: &Ask, source: &mut dyn Read) -> Result<Reply, Fault> {
        let target = format!("/v{}{}", self.version()?, ask.target);
        let Timeouts { connect, stall: piece, .. } = self.timeouts;
        let waits = Waits { connect, piece, answer: Duration::from_millis(limits::QUIET_PULL_MS) };
        match upload::upload(&self.socket, &target, source, waits) {
            Ok((status, body)) => Ok(Reply { status, body }),
            Err(Broken::Request(error)) => Err(self.fault(ask, &error)),
            Err(Broken::Source(error)) => {
                Err(ask.fault(FaultKind::Refused, format!("what is sent broke off: {error}")))
            }
        }
    }

    fn send(&self, agent: &Agent, ask: &Ask, prefix: &str) -> Result<Response<Body>, Fault> {
        let uri = format!("http://engine{prefix}{}", ask.target);
        let mut request = Request::builder().method(ask.method.clone()).uri(uri);
        if let Some(login) = &ask.login {
            request = request.header("X-Registry-Auth", login.reveal());
        }
        let answer = match &ask.body {
            Some(body) if body.is_empty() => self.run(agent, ask, request.body(&body[..])),
            Some(body) => {
                let request = request.header("Content-Type", "application/json");
                self.run(agent, ask, request.body(&body[..]))
            }
            None => self.run(agent, ask, request.body(())),
        };
        answer.map_err(|error| self.fault(ask, &error))
    }

    fn run<S: ureq::AsSendBody>(
        &self,
        agent: &Agent,
        ask: &Ask,
        request: Result<Request<S>, ureq::http::Error>,
    ) -> Result<Response<Body>, ureq::Error> {
        let Timeouts { read, write, stall, .. } = self.timeouts;
        let config = agent.configure_request(request?);
        let config = match ask.patience {
            Patience::Read => config.timeout_global(Some(read)),
            Patience::Write => config.timeout_global(Some(write)),
            Patience::Flowing | Patience::QuietPull => {
                config.timeout_per_read(Some(read)).timeout_per_write(Some(read))
            }
            Patience::Pull => config.timeout_per_read(Some(stall)).timeout_per_write(Some(read)),
            Patience::Stream => {
                config.timeout_recv_response(Some(read)).timeout_per_write(Some(read))
            }
            Patience::SilentStream => config.timeout_per_write(Some(read)),
        };
        agent.run(config.build())
    }

    /// What it means that a request has no answer.
    fn fault(&self, ask: &Ask, error: &ureq::Error) -> Fault {
        let socket = self.socket.display();
        let (kind, message) = match unix_http::classify(error) {
            Failure::NoSocket => (
                FaultKind::Away,
                format!("no engine socket at {socket}: is the engine installed and running?"),
            ),
            Failure::Refused => {
                (FaultKind::Away, format!("the engine left its socket {socket} behind: start it"))
            }
            Failure::NoPermission => (
                FaultKind::Away,
                format!(
                    "no permission on {socket}: run the agent as root or add its user to the \
                     group of the socket"
                ),
            ),
            Failure::ConnectTimeout => (
                FaultKind::Away,
                format!("the engine does not accept connections on {socket}: does it hang?"),
            ),
            Failure::Timeout => (FaultKind::Timeout, self.timeouts.late(ask.patience)),
            Failure::Lost => {
                (FaultKind::Away, format!("the connection to the engine was lost: {error}"))
            }
            Failure::Protocol => {
                (FaultKind::Garbled, format!("what answers on {socket} is no engine: {error}"))
            }
        };
        ask.fault(kind, message)
    }
}

/// Reads an answer whole.
pub(super) fn read(ask: &Ask, response: Response<Body>) -> Result<Reply, Fault> {
    let status = response.status().as_u16();
    let answers = Flavour::told_by(response.headers());
    let mut body = Vec::new();
    response
        .into_body()
        .into_with_config()
        .limit(limits::ENGINE_REPLY_BYTES)
        .reader()
        .read_to_end(&mut body)
        .map_err(|error| ask.cut(&error))?;
    let status = match answers {
        Flavour::Docker => status,
        Flavour::Podman => podman::status(status, &body),
    };
    Ok(Reply { status, body })
}

/// The body of a stream, unless the engine answered with another status than 200.
///
/// # Errors
/// The fault that `kind` makes of the status, in the engine's words.
pub(super) fn body(
    ask: &Ask,
    response: Response<Body>,
    kind: impl Fn(u16) -> FaultKind,
) -> Result<Body, Fault> {
    if response.status() == StatusCode::OK {
        return Ok(response.into_body());
    }
    let reply = read(ask, response)?;
    Err(reply.fault(kind(reply.status), ask))
}
