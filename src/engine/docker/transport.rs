//! Sends HTTP requests to Docker or Podman: negotiates the API version, applies timeouts, and
//! converts connection failures to engine errors.

use std::io::{self, Read};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::http::{Method, Request, Response, StatusCode};
use ureq::{Agent, Body, BodyReader};

use super::version::{ApiVersion, NEWEST_TESTED};
use super::{Flavor, podman, url, wire};
use crate::domain::runtime::EngineErrorKind::{
    self, Conflict, InvalidResponse, InvalidSpec, Timeout, Transient, Unreachable,
};
use crate::domain::runtime::{Capabilities, EngineError, EngineInfo, EngineResult};
use crate::domain::spec::Secret;
use crate::engine::cancel_set::{CancelSet, Cancelable};
use crate::engine::timeouts::Timeouts;
use crate::limits;
use crate::os::http::unix::{self, Endpoint, Failure};
use crate::os::http::upload::{self, UploadError, UploadTimeouts};

const UNPACK_TIMEOUT: Duration = Duration::from_millis(limits::ENGINE_UNPACK_MS);

/// A dedicated HTTP client is canceled by closing all its connections.
impl Cancelable for Agent {
    fn cancel(&self) {
        self.clone().shutdown();
    }
}

/// The connection of an upload, which another thread can close.
#[derive(Debug)]
struct UploadConnection(UnixStream);

impl Endpoint for UploadConnection {
    fn connect(&self, _: Option<Duration>) -> Result<UnixStream, ureq::Error> {
        Ok(self.0.try_clone()?)
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        vec![("Host", "local".to_owned())]
    }
}

impl Cancelable for UploadConnection {
    fn cancel(&self) {
        // This fails only if the connection is already closed.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Selects the timeouts that apply to a Docker API request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeoutClass {
    /// A read-only Docker API request, which must complete within `Timeouts::read`.
    Read,
    /// A Docker API request that changes state, which must complete within `Timeouts::write`.
    Write,
    /// A finite response stream, which must never be idle for longer than `Timeouts::read`.
    FiniteStream,
    /// An image pull, which must never be idle for longer than `Timeouts::stall`.
    Pull,
    /// An image pull that may send no data for a long time although it is making progress. Each
    /// read times out after `Timeouts::read`, and the caller decides whether to keep waiting.
    QuietPull,
    /// The load or export of an image, which may be idle for `ENGINE_UNPACK_MS`.
    Archive,
    /// A stream whose response headers must arrive within `Timeouts::read`, and which may then be
    /// idle indefinitely.
    Stream,
    /// A stream without any read timeout, even for its headers. Docker sends the headers of a
    /// followed log only with the first output.
    DeferredStream,
}

/// A Docker API request, with its timeout class and the context for error messages.
#[derive(Debug)]
pub(super) struct ApiRequest<'a> {
    /// The operation as it appears in error messages, such as `create container`.
    pub call: &'static str,
    /// The name or ID of the object that the request acts on, as it appears in error messages.
    pub object: &'a str,
    pub method: Method,
    /// The request path and query, without the API version prefix.
    pub target: String,
    /// The JSON request body. It is empty for a POST without a body, and `None` for other methods.
    pub body: Option<Vec<u8>>,
    /// The encoded registry credentials for the `X-Registry-Auth` header.
    pub registry_auth: Option<Secret>,
    pub timeout_class: TimeoutClass,
    /// The minimum API version for this request. [`Transport::call`] uses it if the version
    /// negotiated with the engine is older.
    pub min_version: Option<ApiVersion>,
}

impl<'a> ApiRequest<'a> {
    /// Creates a GET request with the read timeout.
    pub fn get(call: &'static str, object: &'a str, target: impl Into<String>) -> Self {
        let (method, target, timeout_class) = (Method::GET, target.into(), TimeoutClass::Read);
        Self {
            call,
            object,
            method,
            target,
            body: None,
            registry_auth: None,
            timeout_class,
            min_version: None,
        }
    }

    /// Creates a POST request with an empty body and the write timeout.
    pub fn post(call: &'static str, object: &'a str, target: impl Into<String>) -> Self {
        Self { method: Method::POST, body: Some(Vec::new()), ..Self::delete(call, object, target) }
    }

    /// Creates a DELETE request with the write timeout.
    pub fn delete(call: &'static str, object: &'a str, target: impl Into<String>) -> Self {
        let (method, timeout_class) = (Method::DELETE, TimeoutClass::Write);
        Self { method, timeout_class, ..Self::get(call, object, target) }
    }

    /// Sets the request body. Null fields are omitted, so that the engine's defaults apply.
    pub fn json(self, mut body: Value) -> Self {
        remove_nulls(&mut body);
        Self { body: Some(body.to_string().into_bytes()), ..self }
    }

    pub fn with_timeout_class(self, timeout_class: TimeoutClass) -> Self {
        Self { timeout_class, ..self }
    }

    /// Builds an engine error that names this request's operation and the container, image or other
    /// object that it acts on.
    pub fn error(&self, kind: EngineErrorKind, message: impl Into<String>) -> EngineError {
        EngineError::new(kind, self.call, self.object, message)
    }

    /// Converts an I/O error that occurred while reading the response body to an engine error.
    pub fn body_error(&self, error: &io::Error) -> EngineError {
        if unix::classify_io(error) == Failure::Timeout {
            return self.error(Timeout, "timed out reading the engine's response");
        }
        self.error(InvalidResponse, format!("truncated response from the engine: {error}"))
    }
}

/// The engine error kind for each HTTP status that has a specific meaning for a request. Any other
/// status is a `Transient` error.
pub(super) type ErrorKinds<'a> = &'a [(u16, EngineErrorKind)];

/// A Docker API response whose body has been read completely.
#[derive(Debug)]
pub(super) struct Reply {
    /// The HTTP status. Podman's statuses have been mapped to their Docker equivalents.
    pub status: u16,
    pub body: Vec<u8>,
}

impl Reply {
    fn new(flavor: Flavor, status: u16, body: Vec<u8>) -> Self {
        let is_podman = flavor == Flavor::Podman;
        Self { status: if is_podman { podman::docker_status(status, &body) } else { status }, body }
    }

    /// Parses the response body as JSON. Fails with `InvalidResponse` if it does not match `T`.
    pub fn json<'a, T: Deserialize<'a>>(&'a self, request: &ApiRequest) -> EngineResult<T> {
        serde_json::from_slice(&self.body).map_err(|error| {
            request.error(InvalidResponse, format!("invalid response from the engine: {error}"))
        })
    }

    /// Parses a response with status 200, or returns `None` for status 404.
    pub fn json_if_found<T: DeserializeOwned>(
        self,
        request: &ApiRequest,
    ) -> EngineResult<Option<T>> {
        (self.status != 404).then(|| self.check(request, &[200], &[])?.json(request)).transpose()
    }

    /// Fails with the engine's error message unless the response's HTTP status is one of `success`.
    pub fn check(
        self,
        request: &ApiRequest,
        success: &[u16],
        errors: ErrorKinds,
    ) -> EngineResult<Self> {
        if success.contains(&self.status) { Ok(self) } else { Err(self.classify(request, errors)) }
    }

    fn classify(&self, request: &ApiRequest, errors: ErrorKinds) -> EngineError {
        let known = errors.iter().find(|(status, _)| *status == self.status);
        self.to_error(known.map_or(Transient, |(_, kind)| *kind), request)
    }

    /// Converts an error response to an engine error that carries the engine's own message.
    pub fn to_error(&self, kind: EngineErrorKind, request: &ApiRequest) -> EngineError {
        request.error(kind, wire::error_message(self.status, &self.body))
    }
}

/// An HTTP client for the Unix socket of Docker or Podman.
#[derive(Debug)]
pub(super) struct Transport {
    pub flavor: Flavor,
    pub socket: PathBuf,
    pub timeouts: Timeouts,
    agent: Agent,
    version: Mutex<Option<ApiVersion>>,
}

impl Transport {
    /// Creates the HTTP client for Docker or Podman, without connecting to the socket.
    pub fn new(flavor: Flavor, socket: PathBuf, timeouts: Timeouts) -> Self {
        let agent = unix::agent(&socket, timeouts.connect);
        Self { flavor, socket, timeouts, agent, version: Mutex::new(None) }
    }

    /// Returns a new HTTP client with its own connections, which can be shut down without affecting
    /// other requests.
    pub fn dedicated_agent(&self) -> Agent {
        unix::agent(&self.socket, self.timeouts.connect)
    }

    /// Closes all connections of the shared HTTP client and prevents new ones.
    pub fn shutdown(&self) {
        self.agent.clone().shutdown();
    }

    /// Queries the engine's version and negotiates the API version for later requests. If this
    /// fails, the previously negotiated version is discarded.
    pub fn ping(&self) -> EngineResult<EngineInfo> {
        *self.version.lock() = None;
        let (negotiated, version) = self.negotiate()?;
        *self.version.lock() = Some(negotiated);
        Ok(EngineInfo {
            name: self.flavor.kind().as_str().into(),
            version,
            api_version: negotiated.to_string(),
            started_at: None,
            // The client does not check whether Docker has `live-restore` enabled, and assumes that
            // it does not.
            capabilities: Capabilities {
                live_restore: self.flavor == Flavor::Podman,
                recreate_on_restart: false,
                agent_runs_probes: self.flavor == Flavor::Podman,
                binds_host_at_create: self.flavor == Flavor::Podman,
                pulls_without_sizes: self.flavor == Flavor::Podman,
            },
        })
    }

    /// Returns the Docker API version to use, and the engine's product version.
    fn negotiate(&self) -> EngineResult<(ApiVersion, String)> {
        let request = ApiRequest::get("ping engine", "", "/_ping");
        let response = self.send(&self.agent, &request, "")?;
        let headers = response.headers().clone();
        read_reply(&request, response)?.check(&request, &[200], &[])?;
        self.check_flavor(&request, Flavor::from_headers(&headers))?;
        let newest = headers.get("Api-Version").and_then(|value| value.to_str().ok());
        let Some(newest) = newest.and_then(ApiVersion::parse) else {
            let socket = self.socket.display();
            let message = format!("the server on {socket} did not report a Docker API version");
            return Err(request.error(InvalidResponse, message));
        };
        if let Some(version) = podman::version(&headers) {
            return Ok((ApiVersion::negotiate(newest, None), version.to_owned()));
        }
        let request = ApiRequest::get("get engine version", "", "/version");
        let reply = read_reply(&request, self.send(&self.agent, &request, "")?)?;
        let reported: wire::Version = reply.check(&request, &[200], &[])?.json(&request)?;
        let oldest = ApiVersion::parse(&reported.min_api_version);
        Ok((ApiVersion::negotiate(newest, oldest), reported.version))
    }

    /// Returns the newest API version that Docker supports, or Podman's release.
    pub fn server_version(&self) -> EngineResult<ApiVersion> {
        let request = ApiRequest::get("ping engine", "", "/_ping");
        let response = self.send(&self.agent, &request, "")?;
        let headers = response.headers();
        let docker = headers.get("Api-Version").and_then(|value| value.to_str().ok());
        let version = match podman::version(headers) {
            Some(release) => ApiVersion::parse_release(release),
            None => docker.and_then(ApiVersion::parse),
        };
        read_reply(&request, response)?.check(&request, &[200], &[])?;
        version.ok_or_else(|| request.error(InvalidResponse, "the engine reported no version"))
    }

    /// Fails if the socket is served by Podman although Docker is configured, or the other way
    /// around.
    fn check_flavor(&self, request: &ApiRequest, actual: Flavor) -> EngineResult<()> {
        if actual == self.flavor {
            return Ok(());
        }
        let (socket, actual) = (self.socket.display(), actual.kind().as_str());
        let expected = self.flavor.kind().as_str();
        let message = format!(
            "found {actual} on {socket}, expected {expected}: set engine to {actual}, or \
             engineUrl to the {expected} socket"
        );
        Err(request.error(Unreachable, message))
    }

    /// Checks that the engine accepts new connections, and fails with `Unreachable` if it does not.
    ///
    /// A Docker daemon that is shutting down accepts no new connections, but still responds on
    /// existing ones while it stops its containers. The resulting exit events must not be treated
    /// as the containers exiting on their own. With socket activation, the new connection waits for
    /// the next daemon instead, and by then the event stream has ended.
    pub fn check_accepts_connections(&self) -> EngineResult<()> {
        let request = ApiRequest::get("ping engine", "", "/_ping");
        match read_reply(&request, self.send(&self.dedicated_agent(), &request, "")?)?.status {
            200 => Ok(()),
            _ => Err(request.error(Unreachable, "the engine is shutting down")),
        }
    }

    /// Returns the PID of the process that serves the engine's socket, if the agent can see it.
    pub fn server_pid(&self) -> Option<u32> {
        unix::responder_pid(&self.socket, "/_ping", self.timeouts.read)
    }

    /// Returns the negotiated Docker API version, negotiating it first if necessary.
    fn version(&self) -> EngineResult<ApiVersion> {
        let known = *self.version.lock();
        if let Some(version) = known {
            return Ok(version);
        }
        self.ping()?;
        // The negotiated API version was just stored, so it can only be missing if another thread's
        // ping failed in the meantime.
        Ok(self.version.lock().unwrap_or(NEWEST_TESTED))
    }

    /// Sends a request to the engine and reads the whole response. An HTTP error status is returned
    /// as a normal reply; only connection and read failures are errors.
    pub fn call(&self, request: &ApiRequest) -> EngineResult<Reply> {
        let negotiated = self.version()?;
        let version = request.min_version.map_or(negotiated, |needed| needed.max(negotiated));
        read_reply(request, self.send(&self.agent, request, &format!("/v{version}"))?)
    }

    /// Sends a request and parses the response, which must have status 200.
    pub fn get_json<T: DeserializeOwned>(&self, request: &ApiRequest) -> EngineResult<T> {
        self.call(request)?.check(request, &[200], &[])?.json(request)
    }

    /// Inspects a container and returns the response in Docker's own format, or `None` if the
    /// container does not exist.
    pub fn inspect(&self, name_or_id: &str) -> EngineResult<Option<wire::Container>> {
        let target = format!("{}/json", url::container(name_or_id));
        let request = ApiRequest::get("inspect container", name_or_id, target);
        let mut reply = self.call(&request)?;
        // Retry once: Podman's inspect reads the process's cgroup, and fails if the process exits
        // at that moment.
        if reply.status == 500 && self.flavor == Flavor::Podman {
            reply = self.call(&request)?;
        }
        reply.json_if_found(&request)
    }

    /// Sends a DELETE request. Succeeds if the object does not exist, and fails with `Conflict` if
    /// it is in use.
    pub fn delete(&self, call: &'static str, name: &str, path: String) -> EngineResult<()> {
        let request = ApiRequest::delete(call, name, path);
        let errors = [(409, Conflict)];
        self.call(&request)?.check(&request, &[200, 204, 404], &errors).map(drop)
    }

    /// Sends a request with the HTTP client `agent` and returns the unread response body. Fails
    /// unless the status is 200.
    pub fn stream(
        &self,
        agent: &Agent,
        request: &ApiRequest,
        errors: ErrorKinds,
    ) -> EngineResult<BodyReader<'static>> {
        let response = self.send(agent, request, &format!("/v{}", self.version()?))?;
        if response.status() == StatusCode::OK {
            return Ok(response.into_body().into_reader());
        }
        Err(read_reply(request, response)?.classify(request, errors))
    }

    /// Sends a Docker API request that upgrades its connection to a raw byte stream. Returns the
    /// bytes already received and the socket. If the engine does not upgrade, `errors` maps the
    /// HTTP status to an error kind.
    pub fn upgrade(
        &self,
        request: &ApiRequest,
        errors: ErrorKinds,
    ) -> EngineResult<(Vec<u8>, UnixStream)> {
        let target = format!("/v{}{}", self.version()?, request.target);
        let body = request.body.as_deref().unwrap_or_default();
        let response = unix::upgrade(&self.socket, &target, body, self.timeouts.read)
            .map_err(|error| self.to_engine_error(request, &error))?;
        if response.status == unix::SWITCHING_PROTOCOLS {
            return Ok((response.initial_bytes, response.stream));
        }
        let reply = Reply::new(self.flavor, response.status, response.initial_bytes);
        Err(reply.classify(request, errors))
    }

    /// Streams `source` to the engine as a POST body and reads the whole response, unless
    /// `cancel_set` is shut down. Fails with `InvalidSpec` if reading `source` fails.
    pub fn upload(
        &self,
        request: &ApiRequest,
        source: &mut dyn Read,
        cancel_set: &CancelSet,
    ) -> EngineResult<Reply> {
        let target = format!("/v{}{}", self.version()?, request.target);
        let connect = self.timeouts.connect;
        let stream = self.socket.connect(Some(connect));
        let stream = stream.map_err(|error| self.to_engine_error(request, &error))?;
        let connection = Arc::new(UploadConnection(stream));
        if !cancel_set.add(&connection) {
            return Err(request.error(Unreachable, "the agent is stopping"));
        }
        let waits = UploadTimeouts { connect, chunk: UNPACK_TIMEOUT, response: UNPACK_TIMEOUT };
        match upload::upload(&*connection, &target, source, waits) {
            Ok((status, body)) => Ok(Reply { status, body }),
            Err(UploadError::Request(error)) => Err(self.to_engine_error(request, &error)),
            Err(error @ UploadError::Source(_)) => {
                Err(request.error(InvalidSpec, error.to_string()))
            }
        }
    }

    fn send(
        &self,
        agent: &Agent,
        api_request: &ApiRequest,
        prefix: &str,
    ) -> EngineResult<Response<Body>> {
        let uri = format!("http://engine{prefix}{}", api_request.target);
        let mut request = Request::builder().method(api_request.method.clone()).uri(uri);
        if let Some(login) = &api_request.registry_auth {
            request = request.header("X-Registry-Auth", login.reveal());
        }
        if api_request.body.as_ref().is_some_and(|body| !body.is_empty()) {
            request = request.header("Content-Type", "application/json");
        }
        let response = match &api_request.body {
            Some(body) => self.run(agent, api_request, request.body(&body[..])),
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
            TimeoutClass::Archive => {
                config.timeout_per_read(Some(UNPACK_TIMEOUT)).timeout_per_write(Some(read))
            }
            TimeoutClass::Stream => {
                config.timeout_recv_response(Some(read)).timeout_per_write(Some(read))
            }
            TimeoutClass::DeferredStream => config.timeout_per_write(Some(read)),
        };
        agent.run(config.build())
    }

    /// Converts an HTTP transport failure to an engine error with a message for the user.
    fn to_engine_error(&self, request: &ApiRequest, error: &ureq::Error) -> EngineError {
        let socket = self.socket.display();
        let message = match unix::classify(error) {
            Failure::NoSocket => {
                format!("no engine socket at {socket}: is the engine installed and running?")
            }
            Failure::Refused => format!(
                "connection refused on socket {socket}: the engine is not running; start it"
            ),
            Failure::NoPermission => format!(
                "permission denied on {socket}: run the agent as root or add its user to the group \
                 that owns the socket"
            ),
            Failure::ConnectTimeout => {
                format!("the engine is not accepting connections on {socket}; it may be hung")
            }
            Failure::ConnectionLost => format!("the connection to the engine was lost: {error}"),
            Failure::Timeout => {
                let waited = match request.timeout_class {
                    TimeoutClass::Write => self.timeouts.write,
                    TimeoutClass::Pull => self.timeouts.stall,
                    TimeoutClass::Archive => UNPACK_TIMEOUT,
                    _ => self.timeouts.read,
                };
                let message =
                    format!("the engine did not respond within {} s", waited.as_secs_f32());
                return request.error(Timeout, message);
            }
            Failure::Protocol => {
                let message = format!("the server on {socket} is not a container engine: {error}");
                return request.error(InvalidResponse, message);
            }
        };
        request.error(Unreachable, message)
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Reads a whole response body, up to a size limit, and maps Podman's status codes to Docker's.
fn read_reply(request: &ApiRequest, response: Response<Body>) -> EngineResult<Reply> {
    let status = response.status().as_u16();
    let flavor = Flavor::from_headers(response.headers());
    let mut body = Vec::new();
    let limited = response.into_body().into_with_config().limit(limits::ENGINE_REPLY_BYTES);
    limited.reader().read_to_end(&mut body).map_err(|error| request.body_error(&error))?;
    Ok(Reply::new(flavor, status, body))
}
