//! HTTP client for the agent's Unix socket.

mod error;

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use ureq::http::{self, Method, Response};
use ureq::{Agent, AsSendBody, Body};

pub(crate) use self::error::{ApiError, is_recovering, stream_error};

use super::error::CliError;
use crate::api::http::query::encode;
use crate::api::wire::ErrorBody;
use crate::limits;
use crate::os::http::unix;
use crate::os::http::upload::{self, UploadError, UploadTimeouts};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(limits::CLI_CONNECT_TIMEOUT_MS);

/// Returns the API path of the workload with this name or UID.
pub(crate) fn workload_path(name: &str) -> String {
    format!("/v1/ms/{}", encode(name))
}

/// An HTTP request to the agent: a method with its path and, for `Post`, a JSON body.
#[derive(Clone, Copy)]
pub(crate) enum Request<'a> {
    Get(&'a str),
    Delete(&'a str),
    Post(&'a str, &'a [u8]),
}

#[derive(Clone, Copy)]
enum ResponseKind {
    Complete,
    Stream,
}

/// The CLI's HTTP client for the agent's Unix socket. Connects on the first request.
#[derive(Clone)]
pub(crate) struct Client {
    agent: Agent,
    socket: PathBuf,
    timeout: Duration,
}

impl Client {
    pub(crate) fn new(socket: &Path) -> Self {
        Self {
            agent: unix::agent(socket, CONNECT_TIMEOUT),
            socket: socket.to_owned(),
            timeout: Duration::from_millis(limits::CLI_RESPONSE_TIMEOUT_MS),
        }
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
        match upload::upload(&self.socket, path, source, timeouts) {
            Ok((200, body)) => self.parse(&body),
            Ok((status, body)) => Err(self.rejection(status, &body)),
            Err(UploadError::Source(error)) => Err(ApiError::NoResponse(source_error(&error))),
            Err(UploadError::Request(error)) => Err(self.connection_error(&error)),
        }
    }

    /// Posts `json` to the agent and upgrades the connection to a bidirectional stream. Also
    /// returns the bytes that arrived together with the response headers.
    pub(crate) fn upgrade(
        &self,
        path: &str,
        json: &[u8],
    ) -> Result<(Vec<u8>, UnixStream), ApiError> {
        let response = unix::upgrade(&self.socket, path, json, self.timeout)
            .map_err(|error| self.connection_error(&error))?;
        if response.status != unix::SWITCHING_PROTOCOLS {
            return Err(self.rejection(response.status, &response.initial_bytes));
        }
        let stream = response.stream;
        let result = stream.set_read_timeout(None).and(stream.set_write_timeout(None));
        result.map_err(|error| self.connection_error(&error.into()))?;
        Ok((response.initial_bytes, stream))
    }

    fn send(&self, request: Request, kind: ResponseKind) -> Result<Response<Body>, ApiError> {
        let (Request::Get(path) | Request::Delete(path) | Request::Post(path, _)) = request;
        let builder = http::Request::builder().uri(format!("http://local{path}"));
        let result = match request {
            Request::Get(_) => self.execute(builder.method(Method::GET), (), kind),
            Request::Delete(_) => self.execute(builder.method(Method::DELETE), (), kind),
            Request::Post(_, json) => {
                let builder = builder.header("content-type", "application/json");
                self.execute(builder.method(Method::POST), json, kind)
            }
        };
        let mut response = result.map_err(|error| self.connection_error(&error))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let body = response.body_mut().read_to_vec().unwrap_or_default();
        Err(self.rejection(response.status().as_u16(), &body))
    }

    fn execute(
        &self,
        builder: http::request::Builder,
        body: impl AsSendBody,
        kind: ResponseKind,
    ) -> Result<Response<Body>, ureq::Error> {
        let timeout = Some(self.timeout);
        let request = match kind {
            ResponseKind::Complete => {
                self.agent.configure_request(builder.body(body)?).timeout_global(timeout)
            }
            ResponseKind::Stream => {
                // With `Connection: close`, a truncated streaming response is distinguishable from
                // a complete one.
                let request = builder.header("connection", "close").body(body)?;
                self.agent.configure_request(request).timeout_recv_response(timeout)
            }
        };
        self.agent.run(request.build())
    }

    fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, ApiError> {
        serde_json::from_slice(json)
            .map_err(|error| ApiError::invalid_response(&self.socket, &error.to_string()))
    }

    fn rejection(&self, status: u16, body: &[u8]) -> ApiError {
        match serde_json::from_slice::<ErrorBody>(body) {
            Ok(body) => ApiError::Rejected(status, body.error),
            Err(_) => ApiError::invalid_response(&self.socket, &format!("HTTP status {status}")),
        }
    }

    fn connection_error(&self, error: &ureq::Error) -> ApiError {
        ApiError::connection(&self.socket, error)
    }
}
