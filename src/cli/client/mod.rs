//! HTTP client for the agent's API, on its Unix socket or at remote addresses.

mod error;

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde::de::DeserializeOwned;
use ureq::http::{self, Method, Response};
use ureq::{Agent, AsSendBody, Body};

pub(crate) use self::error::{ApiError, is_recovering, stream_error};

use self::error::Address;
use super::error::CliError;
use crate::api::http::query::encode;
use crate::api::wire::ErrorBody;
use crate::limits;
use crate::os::http::remote::{Remote, RemoteError};
use crate::os::http::unix::{self, Endpoint};
use crate::os::http::upload::{self, UploadError, UploadTimeouts};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(limits::CLI_CONNECT_TIMEOUT_MS);

/// Returns the API path of the workload with this name or UID.
pub(crate) fn workload_path(name: &str) -> String {
    format!("/v1/ms/{}", encode(name))
}

/// Returns the API path of the rollout of the cluster workload with this name or UID.
pub(crate) fn rollout_path(name: &str) -> String {
    format!("/v1/cluster/ms/{}/rollout", encode(name))
}

/// An HTTP request to the agent: a method with its path and, for `Post`, a JSON body.
#[derive(Clone, Copy)]
pub(crate) enum Request<'a> {
    Get(&'a str),
    Delete(&'a str),
    Post(&'a str, &'a [u8]),
    /// The body is sent as it is.
    Put(&'a str, &'a [u8]),
}

#[derive(Clone, Copy)]
enum ResponseKind {
    Complete,
    Stream,
}

/// One address at which the agent's API can be reached.
#[derive(Clone)]
struct Target {
    address: Address,
    endpoint: Arc<dyn Endpoint>,
    agent: Agent,
}

impl Target {
    fn new(address: Address, endpoint: Arc<dyn Endpoint>) -> Self {
        Self { address, agent: unix::agent_for(Arc::clone(&endpoint), CONNECT_TIMEOUT), endpoint }
    }
}

/// The CLI's HTTP client for the agent's API. Connects on the first request.
#[derive(Clone)]
pub(crate) struct Client {
    /// The addresses to try, in order. Never empty.
    targets: Vec<Target>,
    /// The index of the last target that accepted a connection, which is tried first.
    current: Arc<AtomicUsize>,
    timeout: Duration,
}

impl Client {
    pub(crate) fn local(socket: PathBuf) -> Self {
        Self::new(vec![Target::new(Address::Socket(socket.clone()), Arc::new(socket))])
    }

    /// Creates a client that uses the first of `remotes` that accepts a connection. There must be
    /// at least one.
    pub(crate) fn remote(remotes: Vec<Remote>) -> Self {
        let target =
            |remote: Remote| Target::new(Address::Remote(remote.url().clone()), Arc::new(remote));
        Self::new(remotes.into_iter().map(target).collect())
    }

    fn new(targets: Vec<Target>) -> Self {
        let timeout = Duration::from_millis(limits::CLI_RESPONSE_TIMEOUT_MS);
        Self { targets, current: Arc::default(), timeout }
    }

    /// Returns true if the client talks to the agent on this device through its Unix socket.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.address(), Address::Socket(_))
    }

    /// Sets the response timeout, for requests that wait for the container engine.
    pub(crate) fn set_timeout_ms(&mut self, ms: u64) {
        self.timeout = Duration::from_millis(ms);
    }

    /// Sends a request and parses the JSON response.
    pub(crate) fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T, ApiError> {
        let mut body = self.send(request, ResponseKind::Complete)?.into_body();
        let json = body.with_config().limit(limits::MAX_CLI_RESPONSE_BYTES).read_to_vec();
        self.parse(&json.map_err(|error| self.connection_error(&error))?)
    }

    /// Sends a request and returns the response body, which has no timeout or size limit.
    pub(crate) fn stream(&self, request: Request) -> Result<impl Read + use<>, ApiError> {
        Ok(self.send(request, ResponseKind::Stream)?.into_body().into_reader())
    }

    /// Posts a request whose body is streamed from `source`, and parses the JSON response.
    /// `source_error` converts a failure to read `source` into a CLI error.
    pub(crate) fn upload<T: DeserializeOwned>(
        &self,
        path: &str,
        source: &mut dyn Read,
        source_error: impl FnOnce(&io::Error) -> CliError,
    ) -> Result<T, ApiError> {
        let timeout = Duration::from_millis(limits::CLI_IMAGE_TIMEOUT_MS);
        let timeouts =
            UploadTimeouts { connect: CONNECT_TIMEOUT, chunk: timeout, response: timeout };
        let result = self.with_failover(|target| {
            match upload::upload(&*target.endpoint, path, source, timeouts) {
                Ok(response) => Ok(Ok(response)),
                Err(UploadError::Source(error)) => Ok(Err(error)),
                Err(UploadError::Request(error)) => Err(error),
            }
        });
        match result? {
            Ok((200, body)) => self.parse(&body),
            Ok((status, body)) => Err(self.rejection(status, &body)),
            Err(error) => Err(ApiError::NoResponse(source_error(&error))),
        }
    }

    /// Posts `json` to the agent and upgrades the connection to a bidirectional stream. Also
    /// returns the bytes that arrived together with the response headers.
    pub(crate) fn upgrade(
        &self,
        path: &str,
        json: &[u8],
    ) -> Result<(Vec<u8>, UnixStream), ApiError> {
        let response = self
            .with_failover(|target| unix::upgrade(&*target.endpoint, path, json, self.timeout))?;
        if response.status != unix::SWITCHING_PROTOCOLS {
            return Err(self.rejection(response.status, &response.initial_bytes));
        }
        let stream = response.stream;
        let result = stream.set_read_timeout(None).and(stream.set_write_timeout(None));
        result.map_err(|error| self.connection_error(&error.into()))?;
        Ok((response.initial_bytes, stream))
    }

    fn send(&self, request: Request, kind: ResponseKind) -> Result<Response<Body>, ApiError> {
        let (Request::Get(path)
        | Request::Delete(path)
        | Request::Post(path, _)
        | Request::Put(path, _)) = request;
        let mut response = self.with_failover(|Target { endpoint, agent, .. }| {
            let mut builder = http::Request::builder().uri(format!("http://local{path}"));
            for (name, value) in endpoint.headers() {
                builder = builder.header(name, value);
            }
            match request {
                Request::Get(_) => self.execute(agent, builder.method(Method::GET), (), kind),
                Request::Delete(_) => self.execute(agent, builder.method(Method::DELETE), (), kind),
                Request::Put(_, body) => {
                    self.execute(agent, builder.method(Method::PUT), body, kind)
                }
                Request::Post(_, json) => {
                    let builder = builder.header("content-type", "application/json");
                    self.execute(agent, builder.method(Method::POST), json, kind)
                }
            }
        })?;
        if response.status().is_success() {
            return Ok(response);
        }
        let body = response.body_mut().read_to_vec().unwrap_or_default();
        Err(self.rejection(response.status().as_u16(), &body))
    }

    /// Calls `send` for each of the agent's addresses until one accepts the connection. A request
    /// that may have reached an agent is never sent again, because it may have taken effect.
    fn with_failover<T>(
        &self,
        mut send: impl FnMut(&Target) -> Result<T, ureq::Error>,
    ) -> Result<T, ApiError> {
        let first = self.current.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for index in (first..self.targets.len()).chain(0..first) {
            match send(&self.targets[index]) {
                Err(ureq::Error::Other(error)) if error.is::<RemoteError>() => {
                    failures.push(error.to_string());
                }
                result => {
                    self.current.store(index, Ordering::Relaxed);
                    return result.map_err(|error| self.connection_error(&error));
                }
            }
        }
        Err(ApiError::no_remote_reachable(&failures))
    }

    fn address(&self) -> &Address {
        &self.targets[self.current.load(Ordering::Relaxed)].address
    }

    fn execute(
        &self,
        agent: &Agent,
        builder: http::request::Builder,
        body: impl AsSendBody,
        kind: ResponseKind,
    ) -> Result<Response<Body>, ureq::Error> {
        let timeout = Some(self.timeout);
        let request = match kind {
            ResponseKind::Complete => {
                agent.configure_request(builder.body(body)?).timeout_global(timeout)
            }
            ResponseKind::Stream => {
                // With `Connection: close`, a truncated streaming response is distinguishable from
                // a complete one.
                let request = builder.header("connection", "close").body(body)?;
                agent.configure_request(request).timeout_recv_response(timeout)
            }
        };
        agent.run(request.build())
    }

    fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, ApiError> {
        serde_json::from_slice(json)
            .map_err(|error| ApiError::invalid_response(self.address(), &error.to_string()))
    }

    fn rejection(&self, status: u16, body: &[u8]) -> ApiError {
        match serde_json::from_slice::<ErrorBody>(body) {
            Ok(body) => ApiError::Rejected(status, body.error),
            Err(_) => ApiError::invalid_response(self.address(), &format!("HTTP status {status}")),
        }
    }

    fn connection_error(&self, error: &ureq::Error) -> ApiError {
        ApiError::connection(self.address(), error)
    }
}
