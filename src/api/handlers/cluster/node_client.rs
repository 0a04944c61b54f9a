//! Sends a request to a node's API over a stream, on behalf of a coordinator's client.
//!
//! The node's response is not trusted. None of the client's HTTP headers reach the node, and none
//! of the node's reach the client.

use std::any::Any;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use httparse::EMPTY_HEADER;
use serde::de::DeserializeOwned;

use crate::api::context::{BodyWriter, RequestContext};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::http::body::BodyReader;
use crate::api::http::connection::Connection;
use crate::api::http::head::BodyLength;
use crate::api::wire;
use crate::cluster::coordinator::Coordinator;
use crate::cluster::{NodeStream, NodeStreams, StreamError};
use crate::domain::coordinator::view::{ClusterView, NodeState};
use crate::domain::ids::NodeName;
use crate::limits;
use crate::os::clock;
use crate::util::untrusted;

/// An HTTP client with which a coordinator calls the APIs of nodes while it serves one request.
#[derive(Clone, Copy)]
pub struct NodeClient<'a> {
    pub context: &'a RequestContext<'a>,
    pub coordinator: &'a Coordinator,
    pub streams: Option<&'a dyn NodeStreams>,
}

/// A request to a node.
#[derive(Clone, Copy, Default)]
pub struct NodeRequest<'a> {
    pub method: &'a str,
    /// The percent-encoded path and query.
    pub target: &'a str,
    pub json: &'a [u8],
    /// Whether to upgrade the connection to a bidirectional stream.
    pub upgrade: bool,
}

impl<'a> NodeRequest<'a> {
    pub fn get(target: &'a str) -> Self {
        Self { method: "GET", target, ..Self::default() }
    }

    fn to_bytes(self) -> Vec<u8> {
        let Self { method, target, json, upgrade } = self;
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: node\r\nConnection: {}\r\n\
             Content-Length: {}\r\n\r\n",
            if upgrade { "Upgrade\r\nUpgrade: tcp" } else { "close" },
            json.len()
        );
        [head.as_bytes(), json].concat()
    }
}

/// A node's response, whose body has yet to be read. Dropping it closes the connection.
pub struct NodeResponse<'a> {
    pub connection: Arc<Connection>,
    body: BodyReader<BufReader<NodeReader<'a>>>,
    _guard: Box<dyn Any + Send>,
}

/// Reads from a node until the client's request is canceled or the node goes down.
struct NodeReader<'a> {
    client: NodeClient<'a>,
    node: NodeName,
    connection: Arc<Connection>,
    /// When reading times out, in milliseconds on the boot clock.
    deadline_ms: u64,
}

impl<'a> NodeClient<'a> {
    /// Sends `request` to `node`, and returns the successful response as a stream without a time
    /// limit.
    pub fn open(self, node: &NodeName, request: NodeRequest) -> ApiResult<NodeResponse<'a>> {
        self.send(node, request, limits::PROXY_TIMEOUT_MS, true)
    }

    /// Sends `request` to `node` and decodes the JSON response.
    pub fn call<T: DeserializeOwned>(self, node: &NodeName, request: NodeRequest) -> ApiResult<T> {
        let mut response = self.send(node, request, limits::NODE_CALL_TIMEOUT_MS, false)?;
        response.read_json().map_err(|error| failed(node, &error))
    }

    fn send(
        self,
        node: &NodeName,
        request: NodeRequest,
        timeout_ms: u64,
        is_stream: bool,
    ) -> ApiResult<NodeResponse<'a>> {
        let deadline_ms = clock::boot_ms() + timeout_ms;
        let NodeStream { socket, guard } = self.connect(node, deadline_ms)?;
        let connection = Arc::new(Connection::new(socket.into()));
        let sent = connection.send_with_timeout(&request.to_bytes(), limits::NODE_CALL_TIMEOUT_MS);
        sent.map_err(|error| failed(node, &error))?;
        let mut reader = BufReader::new(NodeReader {
            client: self,
            node: node.clone(),
            connection: Arc::clone(&connection),
            deadline_ms,
        });
        let (status, length) = read_head(&mut reader).map_err(|error| failed(node, &error))?;
        let is_success = status == if request.upgrade { 101 } else { 200 };
        if is_success && is_stream {
            reader.get_mut().deadline_ms = u64::MAX;
        }
        let body = BodyReader::new(reader, length);
        let mut response = NodeResponse { connection, body, _guard: guard };
        if is_success {
            return Ok(response);
        }
        let body = response.read_json::<wire::ErrorBody>();
        let message =
            body.map_or_else(|_| format!("HTTP status {status}"), |one| one.error.message);
        // A node must not be able to make the client think that its token was rejected.
        let codes = [
            Code::InvalidArgument,
            Code::Forbidden,
            Code::NotFound,
            Code::Conflict,
            Code::DeadlineExceeded,
        ];
        let code = codes.into_iter().find(|code| code.status() == status);
        Err(ApiError::new(code.unwrap_or(Code::Unavailable), format!("node {node}: {message}")))
    }

    fn connect(self, node: &NodeName, deadline_ms: u64) -> ApiResult<NodeStream> {
        self.coordinator.read(|view| require_connected(view, node))??;
        let streams = self.streams.ok_or_else(|| failed(node, &StreamError::NoAuthority))?;
        let opened = streams.open(node, &self.context.connection.cancel, deadline_ms);
        opened.map_err(|error| failed(node, &error))
    }
}

fn require_connected(view: &ClusterView, name: &NodeName) -> ApiResult<()> {
    let node = view.nodes().get(name);
    if node.is_some_and(|node| node.is_connected()) {
        return Ok(());
    }
    let is_down = node.is_none_or(|node| node.state() == NodeState::Down);
    let problem = if is_down { "is down" } else { "has no connected agent" };
    Err(ApiError::unavailable(format!("node {name} {problem}")))
}

fn failed(node: &NodeName, cause: &dyn std::fmt::Display) -> ApiError {
    ApiError::unavailable(untrusted::text(&format!("failed to reach node {node}: {cause}")))
}

/// Reads an HTTP status line and headers, and returns the status and the length of the body.
fn read_head(reader: &mut impl BufRead) -> io::Result<(u16, BodyLength)> {
    let invalid = || io::Error::other("the response is not valid HTTP");
    let (mut bytes, mut limited) = (Vec::new(), reader.take(limits::HEAD_BYTES as u64));
    while !bytes.ends_with(b"\r\n\r\n") {
        if limited.read_until(b'\n', &mut bytes)? == 0 {
            return Err(invalid());
        }
    }
    let mut headers = [EMPTY_HEADER; limits::MAX_HEADERS];
    let mut head = httparse::Response::new(&mut headers);
    head.parse(&bytes).map_err(|_| invalid())?;
    let header = |name: &str| {
        let header = head.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(header.value).ok()
    };
    let length = match (header("Transfer-Encoding"), header("Content-Length")) {
        (Some(_), _) => BodyLength::Chunked,
        (None, Some(digits)) => BodyLength::Fixed(digits.parse().map_err(|_| invalid())?),
        // An upgraded connection carries data until it closes.
        (None, None) => BodyLength::Fixed(u64::MAX),
    };
    Ok((head.code.ok_or_else(invalid)?, length))
}

impl NodeResponse<'_> {
    /// Copies the node's response body to the client. Fails if the body is cut short.
    pub fn copy_to(&mut self, client: &BodyWriter) -> io::Result<()> {
        let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
        loop {
            match self.body.read(&mut buffer)? {
                0 => return Ok(()),
                count => client.write_chunk(&buffer[..count])?,
            }
        }
    }

    fn read_json<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let value = serde_json::from_reader((&mut self.body).take(limits::BODY_BYTES as u64))?;
        untrusted::decode(&value).ok_or_else(|| io::Error::other("the response is malformed"))
    }
}

impl Drop for NodeResponse<'_> {
    fn drop(&mut self) {
        // The thread that forwards the input of an exec command may still share the connection.
        self.connection.cancel.cancel();
        self.connection.shutdown_write();
    }
}

impl Read for NodeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let NodeClient { context, coordinator, .. } = self.client;
        let mut wait_ms = limits::CLIENT_POLL_INTERVAL_MS;
        loop {
            // A coordinator that has lost the cluster store does not know whether the node is down.
            let is_down = coordinator
                .read(|view| view.nodes().get(&self.node).is_none_or(|node| !node.is_connected()));
            let now_ms = clock::boot_ms();
            if context.is_canceled() {
                return Err(ErrorKind::ConnectionAborted.into());
            } else if is_down == Ok(true) {
                return Err(io::Error::other("the node went down"));
            } else if now_ms >= self.deadline_ms {
                return Err(ErrorKind::TimedOut.into());
            }
            match self.connection.try_receive(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            // Only the check for a node that went down needs the timeout.
            let timeout = Duration::from_millis(wait_ms.min(self.deadline_ms - now_ms));
            context.connection.cancel.wait_readable(&[self.connection.as_fd()], timeout);
            wait_ms = (2 * wait_ms).min(limits::IDLE_STREAM_CHECK_MS);
        }
    }
}
