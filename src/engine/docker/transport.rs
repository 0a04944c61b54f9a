//! Requests to the engine: socket, timeouts, API version, and what a failure means.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use ureq::http::{Method, Request, Response, StatusCode};
use ureq::{Agent, Body};

use super::version::{ApiVersion, NEWEST_TESTED};
use super::{Flavor, podman, wire};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::observed::{Capabilities, EngineInfo};
use crate::domain::registry::Secret;
use crate::engine::timeouts::Timeouts;
use crate::limits;
use crate::os::unix_http::{self, Failure};
use crate::os::upload::{self, UploadError, UploadTimeouts};

impl Timeouts {
    /// What to say of a request that took too long.
    fn timeout_message(&self, timeout_class: TimeoutClass) -> String {
        let waited = match timeout_class {
            TimeoutClass::Write => self.write,
            TimeoutClass::Pull => self.stall,
            _ => self.read,
        };
        format!("the engine did not respond within {} s", waited.as_secs_f32())
    }
}

/// How long one request may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeoutClass {
    /// Reads: all of it within `Timeouts::read`.
    Read,
    /// Changes something: all of it within `Timeouts::write`.
    Write,
    /// A stream that may end: never silent for `Timeouts::read`.
    FiniteStream,
    /// A pull: never silent for `Timeouts::stall`.
    Pull,
    /// A pull in which silence may mean nothing: its reader hears of each `Timeouts::read` of it.
    QuietPull,
    /// A stream that answers at once, within `Timeouts::read`, and then may be silent for ever.
    Stream,
    /// A stream whose very head may be late: Docker sends that of a log with the first output.
    DeferredStream,
}

/// One request.
#[derive(Debug)]
pub(super) struct ApiRequest<'a> {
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
    pub registry_auth: Option<Secret>,
    /// How long it may take.
    pub timeout_class: TimeoutClass,
}

impl<'a> ApiRequest<'a> {
    /// A request that only reads.
    pub fn get(call: &'static str, object: &'a str, target: String) -> Self {
        let (method, timeout_class) = (Method::GET, TimeoutClass::Read);
        Self { call, object, method, target, body: None, registry_auth: None, timeout_class }
    }

    /// A request that changes something.
    pub fn post(call: &'static str, object: &'a str, target: String) -> Self {
        Self { method: Method::POST, body: Some(Vec::new()), ..Self::delete(call, object, target) }
    }

    /// A request that removes something.
    pub fn delete(call: &'static str, object: &'a str, target: String) -> Self {
        let (method, timeout_class) = (Method::DELETE, TimeoutClass::Write);
        Self { method, timeout_class, ..Self::get(call, object, target) }
    }

    /// The same with a body.
    pub fn json(self, body: &impl serde::Serialize) -> Result<Self, EngineError> {
        let bytes = serde_json::to_vec(body)
            .map_err(|error| self.error(EngineErrorKind::InvalidSpec, error.to_string()))?;
        Ok(Self { body: Some(bytes), ..self })
    }

    /// The same with another patience.
    pub fn with_timeout_class(self, timeout_class: TimeoutClass) -> Self {
        Self { timeout_class, ..self }
    }

    /// A fault of this request.
    pub fn error(&self, kind: EngineErrorKind, message: impl Into<String>) -> EngineError {
        EngineError::new(kind, self.call, self.object, message)
    }

    /// The fault of an answer that could not be read to its end.
    pub fn body_error(&self, error: &io::Error) -> EngineError {
        match unix_http::classify_io(error) {
            Failure::Timeout => {
                self.error(EngineErrorKind::Timeout, "timed out reading the engine's response")
            }
            _ => self.error(
                EngineErrorKind::InvalidResponse,
                format!("truncated response from the engine: {error}"),
            ),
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
    pub fn json<'a, T: serde::Deserialize<'a>>(
        &'a self,
        request: &ApiRequest,
    ) -> Result<T, EngineError> {
        serde_json::from_slice(&self.body).map_err(|error| {
            request.error(
                EngineErrorKind::InvalidResponse,
                format!("invalid response from the engine: {error}"),
            )
        })
    }

    /// The fault that this answer is, in the engine's words.
    pub fn to_error(&self, kind: EngineErrorKind, request: &ApiRequest) -> EngineError {
        request.error(kind, wire::error_message(self.status, &self.body))
    }
}

/// The engine behind its socket.
#[derive(Debug)]
pub(super) struct Transport {
    flavor: Flavor,
    socket: PathBuf,
    /// How long calls may take.
    pub timeouts: Timeouts,
    agent: Agent,
    version: Mutex<Option<ApiVersion>>,
}

impl Transport {
    /// No connection is made yet.
    pub fn new(flavor: Flavor, socket: PathBuf, timeouts: Timeouts) -> Self {
        let agent = unix_http::agent(&socket, timeouts.connect);
        Self { flavor, socket, timeouts, agent, version: Mutex::new(None) }
    }

    /// Which engine is to be behind the socket.
    pub fn flavor(&self) -> Flavor {
        self.flavor
    }

    /// A client with connections of its own, which can be shut down alone.
    pub fn dedicated_agent(&self) -> Agent {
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
    pub fn ping(&self) -> Result<EngineInfo, EngineError> {
        *self.version.lock() = None;
        let (negotiated, version) = self.negotiate()?;
        *self.version.lock() = Some(negotiated);
        Ok(EngineInfo {
            name: self.flavor.as_str().into(),
            version,
            api_version: negotiated.to_string(),
            // Nobody asks a Docker whether it is set up to let containers outlive it.
            capabilities: Capabilities {
                live_restore: self.flavor == Flavor::Podman,
                recreate_on_restart: false,
                agent_runs_probes: self.flavor == Flavor::Podman,
            },
        })
    }

    /// The API version to speak, and the engine's own version.
    fn negotiate(&self) -> Result<(ApiVersion, String), EngineError> {
        let request = ApiRequest::get("ping engine", "", "/_ping".into());
        let response = self.send(&self.agent, &request, "")?;
        let headers = response.headers().clone();
        let reply = read_reply(&request, response)?;
        if reply.status != 200 {
            return Err(reply.to_error(EngineErrorKind::Transient, &request));
        }
        self.check_flavor(&request, Flavor::from_headers(&headers))?;
        let newest = headers.get("Api-Version").and_then(|value| value.to_str().ok());
        let newest = newest.and_then(ApiVersion::parse).ok_or_else(|| {
            let socket = self.socket.display();
            request.error(
                EngineErrorKind::InvalidResponse,
                format!("the server on {socket} did not report a Docker API version"),
            )
        })?;
        if let Some(version) = podman::version(&headers) {
            return Ok((ApiVersion::negotiate(newest, None), version.to_owned()));
        }
        let request = ApiRequest::get("get engine version", "", "/version".into());
        let reply = read_reply(&request, self.send(&self.agent, &request, "")?)?;
        if reply.status != 200 {
            return Err(reply.to_error(EngineErrorKind::Transient, &request));
        }
        let reported: wire::Version = reply.json(&request)?;
        let oldest = ApiVersion::parse(&reported.min_api_version);
        Ok((ApiVersion::negotiate(newest, oldest), reported.version))
    }

    /// Refuses the other kind of engine.
    fn check_flavor(&self, request: &ApiRequest, actual: Flavor) -> Result<(), EngineError> {
        if actual == self.flavor {
            return Ok(());
        }
        let (socket, actual) = (self.socket.display(), actual.as_str());
        let expected = self.flavor.as_str();
        let message = format!(
            "found {actual} on {socket}, expected {expected}: set engine to {actual}, or \
             engineUrl to the {expected} socket"
        );
        Err(request.error(EngineErrorKind::Unreachable, message))
    }

    /// Checks that the engine takes new connections. One that is told to end does not any more,
    /// while it still answers on the old ones and stops its containers, each with an event: their
    /// exits are no exits of their own.
    ///
    /// # Errors
    /// `Away` when it ends, and those of the connection.
    pub fn check_accepts_connections(&self) -> Result<(), EngineError> {
        let request = ApiRequest::get("ping engine", "", "/_ping".into());
        match read_reply(&request, self.send(&self.dedicated_agent(), &request, "")?)?.status {
            200 => Ok(()),
            _ => Err(request.error(EngineErrorKind::Unreachable, "the engine is shutting down")),
        }
    }

    /// The version settled on, asked for where there is none yet.
    fn version(&self) -> Result<ApiVersion, EngineError> {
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
    pub fn call(&self, request: &ApiRequest) -> Result<Reply, EngineError> {
        read_reply(request, self.open(&self.agent, request)?)
    }

    /// Sends a request on `agent` and hands out the answer as a stream.
    ///
    /// # Errors
    /// As for [`Transport::call`].
    pub fn open(&self, agent: &Agent, request: &ApiRequest) -> Result<Response<Body>, EngineError> {
        let prefix = format!("/v{}", self.version()?);
        self.send(agent, request, &prefix)
    }

    /// Sends a request whose connection becomes a stream of bytes: those that came already, and the
    /// connection.
    ///
    /// # Errors
    /// Those of the connection, and the fault that `kind` makes of another status.
    pub fn upgrade(
        &self,
        request: &ApiRequest,
        kind: impl Fn(u16) -> EngineErrorKind,
    ) -> Result<(Vec<u8>, UnixStream), EngineError> {
        let target = format!("/v{}{}", self.version()?, request.target);
        let body = request.body.as_deref().unwrap_or_default();
        let response = unix_http::upgrade(&self.socket, &target, body, self.timeouts.read)
            .map_err(|error| self.to_engine_error(request, &error))?;
        if response.status == unix_http::SWITCHING_PROTOCOLS {
            return Ok((response.initial_bytes, response.stream));
        }
        let status = match self.flavor {
            Flavor::Docker => response.status,
            Flavor::Podman => podman::docker_status(response.status, &response.initial_bytes),
        };
        Err(Reply { status, body: response.initial_bytes }.to_error(kind(status), request))
    }

    /// Posts a stream and reads the whole answer. What comes of it may take long.
    ///
    /// # Errors
    /// `Refused`: the stream broke off; and those of the connection.
    pub fn upload(
        &self,
        request: &ApiRequest,
        source: &mut dyn Read,
    ) -> Result<Reply, EngineError> {
        let target = format!("/v{}{}", self.version()?, request.target);
        let Timeouts { connect, stall: piece, .. } = self.timeouts;
        let waits = UploadTimeouts {
            connect,
            chunk: piece,
            response: Duration::from_millis(limits::QUIET_PULL_MS),
        };
        match upload::upload(&self.socket, &target, source, waits) {
            Ok((status, body)) => Ok(Reply { status, body }),
            Err(UploadError::Request(error)) => Err(self.to_engine_error(request, &error)),
            Err(UploadError::Source(error)) => Err(request.error(
                EngineErrorKind::InvalidSpec,
                format!("the upload was interrupted: {error}"),
            )),
        }
    }

    fn send(
        &self,
        agent: &Agent,
        api_request: &ApiRequest,
        prefix: &str,
    ) -> Result<Response<Body>, EngineError> {
        let uri = format!("http://engine{prefix}{}", api_request.target);
        let mut request = Request::builder().method(api_request.method.clone()).uri(uri);
        if let Some(login) = &api_request.registry_auth {
            request = request.header("X-Registry-Auth", login.reveal());
        }
        let response = match &api_request.body {
            Some(body) if body.is_empty() => self.run(agent, api_request, request.body(&body[..])),
            Some(body) => {
                let request = request.header("Content-Type", "application/json");
                self.run(agent, api_request, request.body(&body[..]))
            }
            None => self.run(agent, api_request, request.body(())),
        };
        response.map_err(|error| self.to_engine_error(api_request, &error))
    }

    fn run<S: ureq::AsSendBody>(
        &self,
        agent: &Agent,
        api_request: &ApiRequest,
        request: Result<Request<S>, ureq::http::Error>,
    ) -> Result<Response<Body>, ureq::Error> {
        let Timeouts { read, write, stall, .. } = self.timeouts;
        let config = agent.configure_request(request?);
        let config = match api_request.timeout_class {
            TimeoutClass::Read => config.timeout_global(Some(read)),
            TimeoutClass::Write => config.timeout_global(Some(write)),
            TimeoutClass::FiniteStream | TimeoutClass::QuietPull => {
                config.timeout_per_read(Some(read)).timeout_per_write(Some(read))
            }
            TimeoutClass::Pull => {
                config.timeout_per_read(Some(stall)).timeout_per_write(Some(read))
            }
            TimeoutClass::Stream => {
                config.timeout_recv_response(Some(read)).timeout_per_write(Some(read))
            }
            TimeoutClass::DeferredStream => config.timeout_per_write(Some(read)),
        };
        agent.run(config.build())
    }

    /// What it means that a request has no answer.
    fn to_engine_error(&self, request: &ApiRequest, error: &ureq::Error) -> EngineError {
        let socket = self.socket.display();
        let (kind, message) = match unix_http::classify(error) {
            Failure::NoSocket => (
                EngineErrorKind::Unreachable,
                format!("no engine socket at {socket}: is the engine installed and running?"),
            ),
            Failure::Refused => (
                EngineErrorKind::Unreachable,
                format!(
                    "connection refused on socket {socket}: the engine is not running; start it"
                ),
            ),
            Failure::NoPermission => (
                EngineErrorKind::Unreachable,
                format!(
                    "permission denied on {socket}: run the agent as root or add its user to the \
                     group that owns the socket"
                ),
            ),
            Failure::ConnectTimeout => (
                EngineErrorKind::Unreachable,
                format!("the engine is not accepting connections on {socket}; it may be hung"),
            ),
            Failure::Timeout => {
                (EngineErrorKind::Timeout, self.timeouts.timeout_message(request.timeout_class))
            }
            Failure::ConnectionLost => (
                EngineErrorKind::Unreachable,
                format!("the connection to the engine was lost: {error}"),
            ),
            Failure::Protocol => (
                EngineErrorKind::InvalidResponse,
                format!("the server on {socket} is not a container engine: {error}"),
            ),
        };
        request.error(kind, message)
    }
}

/// Reads an answer whole.
pub(super) fn read_reply(
    request: &ApiRequest,
    response: Response<Body>,
) -> Result<Reply, EngineError> {
    let status = response.status().as_u16();
    let flavor = Flavor::from_headers(response.headers());
    let mut body = Vec::new();
    response
        .into_body()
        .into_with_config()
        .limit(limits::ENGINE_REPLY_BYTES)
        .reader()
        .read_to_end(&mut body)
        .map_err(|error| request.body_error(&error))?;
    let status = match flavor {
        Flavor::Docker => status,
        Flavor::Podman => podman::docker_status(status, &body),
    };
    Ok(Reply { status, body })
}

/// The body of a stream, unless the engine answered with another status than 200.
///
/// # Errors
/// The fault that `kind` makes of the status, in the engine's words.
pub(super) fn stream_body(
    request: &ApiRequest,
    response: Response<Body>,
    kind: impl Fn(u16) -> EngineErrorKind,
) -> Result<Body, EngineError> {
    if response.status() == StatusCode::OK {
        return Ok(response.into_body());
    }
    let reply = read_reply(request, response)?;
    Err(reply.to_error(kind(reply.status), request))
}
