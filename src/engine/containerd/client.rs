//! Sends gRPC calls to containerd: pools connections, applies timeouts, and converts transport
//! failures to engine errors.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use http::Request;
use parking_lot::Mutex;
use prost::Message;

use super::grpc::connection::{Connection, Stream, TransportError};
use super::grpc::{Code, Status};
use crate::domain::runtime::EngineErrorKind::{
    self, InvalidResponse, InvalidSpec, Timeout, Transient, Unreachable,
};
use crate::domain::runtime::{EngineError, EngineResult};
use crate::engine::cancel_set::CancelSet;
use crate::engine::timeouts::Timeouts;
use crate::os::clock;

/// Maximum number of idle connections to containerd that are kept for reuse.
const ENGINE_IDLE_CONNECTIONS: usize = 4;

/// Describes one gRPC call to containerd: the method to invoke, and the context for error messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rpc<'a> {
    /// The operation as it appears in error messages, such as `create container`.
    pub call: &'static str,
    /// The name or ID of the container or image that the gRPC call acts on, as it appears in error
    /// messages.
    pub object: &'a str,
    /// The gRPC path, in the form `/service/method`.
    pub method: &'static str,
    /// Whether the gRPC call changes state in containerd, and so gets the longer write timeout.
    pub is_write: bool,
    /// The containerd namespace that a native service acts in.
    pub namespace: &'a str,
    /// The lease that protects what the call creates from garbage collection.
    pub lease: Option<&'a str>,
}

/// The containerd namespace that holds the CRI's objects. containerd's native services require it
/// in a header, and the CRI ignores that header.
const NAMESPACE: &str = "k8s.io";

impl<'a> Rpc<'a> {
    /// Describes a read-only gRPC call to containerd, which uses the short read timeout.
    pub fn read(call: &'static str, object: &'a str, method: &'static str) -> Self {
        Self { call, object, method, is_write: false, namespace: NAMESPACE, lease: None }
    }

    /// Describes a gRPC call to containerd that changes state and uses the longer write timeout.
    pub fn write(call: &'static str, object: &'a str, method: &'static str) -> Self {
        Self { call, object, method, is_write: true, namespace: NAMESPACE, lease: None }
    }

    /// Builds an engine error that names this gRPC call and the object that it acts on.
    pub fn error(&self, kind: EngineErrorKind, message: impl Into<String>) -> EngineError {
        EngineError::new(kind, self.call, self.object, message)
    }

    /// Converts a gRPC error status to an engine error with containerd's message. Statuses that
    /// mean a timeout or an unavailable server override `kind`.
    pub fn status_error(&self, kind: EngineErrorKind, status: Status) -> EngineError {
        let kind = match status.code {
            Code::DeadlineExceeded => Timeout,
            Code::Cancelled | Code::Unavailable => Unreachable,
            // containerd returns this message while it recovers its state after a restart. The CRI
            // has no status code for it (pkg/cri/instrument).
            Code::Unknown if status.message.contains("server is not initialized yet") => {
                Unreachable
            }
            _ => kind,
        };
        self.error(kind, status.message)
    }

    /// Builds the HTTP/2 request headers for this gRPC call.
    fn request_head(&self, timeout: Option<Duration>) -> EngineResult<Request<()>> {
        let mut head = Request::post(format!("http://containerd{}", self.method))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", concat!("bargee/", env!("CARGO_PKG_VERSION")))
            .header("containerd-namespace", self.namespace);
        if let Some(lease) = self.lease {
            head = head.header("containerd-lease", lease);
        }
        if let Some(timeout) = timeout {
            head = head.header("grpc-timeout", format!("{}m", timeout.as_millis()));
        }
        head.body(()).map_err(|error| self.error(InvalidSpec, error.to_string()))
    }
}

/// A pool of gRPC connections to containerd's Unix socket.
#[derive(Debug)]
pub(super) struct Client {
    pub socket: PathBuf,
    pub timeouts: Timeouts,
    /// The open connections and followed logs, which are canceled when the agent stops.
    pub cancel_set: CancelSet,
    idle: Mutex<Vec<Connection>>,
}

impl Client {
    /// Creates a containerd client without connecting to its socket.
    pub fn new(socket: PathBuf, timeouts: Timeouts) -> Self {
        Self { socket, timeouts, cancel_set: CancelSet::default(), idle: Mutex::new(Vec::new()) }
    }

    /// Closes all connections to containerd and prevents new ones.
    pub fn shutdown(&self) {
        self.cancel_set.shutdown();
        self.idle.lock().clear();
    }

    /// Makes a unary gRPC call to containerd with the default read or write timeout.
    ///
    /// The outer error means that the connection failed or the response could not be decoded. The
    /// inner error is a gRPC status returned by containerd.
    pub fn call<R: Message + Default>(
        &self,
        rpc: &Rpc,
        message: &impl Message,
    ) -> EngineResult<Result<R, Status>> {
        let timeout = if rpc.is_write { self.timeouts.write } else { self.timeouts.read };
        self.call_with_timeout(rpc, message, timeout)
    }

    /// Makes a unary gRPC call to containerd like [`Client::call`], and reports an error status as
    /// a `Transient` engine error.
    pub fn request<R: Message + Default>(
        &self,
        rpc: &Rpc,
        message: &impl Message,
    ) -> EngineResult<R> {
        self.call(rpc, message)?.map_err(|status| rpc.status_error(Transient, status))
    }

    /// Makes a unary gRPC call to containerd like [`Client::call`], but with an explicit timeout.
    pub fn call_with_timeout<R: Message + Default>(
        &self,
        rpc: &Rpc,
        message: &impl Message,
        timeout: Duration,
    ) -> EngineResult<Result<R, Status>> {
        let head = rpc.request_head(Some(timeout))?;
        let mut connection = self.acquire(rpc)?;
        let response = connection.call(head, message, clock::boot_ms_after(timeout));
        self.release(connection);
        match response.map_err(|failure| self.to_engine_error(rpc, &failure, timeout))? {
            Ok(bytes) => decode(rpc, bytes).map(Ok),
            Err(status) => Ok(Err(status)),
        }
    }

    /// Opens a new connection outside the pool, for a call that is long-running or must be
    /// cancelable. Fails with `Unreachable` if containerd cannot be reached.
    pub fn connect(&self, rpc: &Rpc) -> EngineResult<Connection> {
        Connection::open(&self.socket, self.timeouts.connect, &self.cancel_set)
            .map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.connect))
    }

    /// Starts a server-streaming gRPC call on a dedicated connection. The call has no overall
    /// timeout; the reader sets a deadline for each message.
    pub fn stream(
        &self,
        connection: Connection,
        rpc: &Rpc,
        message: &impl Message,
    ) -> EngineResult<Stream> {
        let head = rpc.request_head(None)?;
        let stream = connection.stream(head, message, clock::boot_ms_after(self.timeouts.read));
        stream.map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.read))
    }

    /// Starts a bidirectional streaming gRPC call on a new connection.
    pub fn bidi_stream(&self, rpc: &Rpc) -> EngineResult<Stream> {
        let head = rpc.request_head(None)?;
        let connection = self.connect(rpc)?;
        let stream = connection.bidi_stream(head, clock::boot_ms_after(self.timeouts.read));
        stream.map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.read))
    }

    /// Returns an idle pooled connection that is still open, or else opens a new one.
    fn acquire(&self, rpc: &Rpc) -> EngineResult<Connection> {
        loop {
            let idle = self.idle.lock().pop();
            let Some(mut connection) = idle else { return self.connect(rpc) };
            if connection.is_usable() {
                return Ok(connection);
            }
        }
    }

    fn release(&self, mut connection: Connection) {
        if connection.is_usable() && !self.cancel_set.is_shut_down() {
            let mut idle = self.idle.lock();
            if idle.len() < ENGINE_IDLE_CONNECTIONS {
                idle.push(connection);
            }
        }
    }

    /// Converts a gRPC transport failure to an engine error with a message for the user.
    pub fn to_engine_error(
        &self,
        rpc: &Rpc,
        failure: &TransportError,
        timeout: Duration,
    ) -> EngineError {
        let (socket, waited) = (self.socket.display(), timeout.as_secs_f32());
        let (kind, message) = match failure {
            TransportError::Connect(error) => (Unreachable, self.connect_error_message(error)),
            TransportError::Closed => (Unreachable, "the agent is stopping".into()),
            TransportError::Timeout => {
                (Timeout, format!("containerd did not respond within {waited} s"))
            }
            TransportError::ConnectionLost(reason) => {
                (Unreachable, format!("the connection to containerd was lost: {reason}"))
            }
            TransportError::Protocol(reason) => {
                (InvalidResponse, format!("invalid gRPC response from {socket}: {reason}"))
            }
        };
        rpc.error(kind, message)
    }

    fn connect_error_message(&self, error: &io::Error) -> String {
        let socket = self.socket.display();
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => {
                format!("no containerd socket at {socket}: is containerd installed and running?")
            }
            ErrorKind::ConnectionRefused => format!(
                "connection refused on socket {socket}: containerd is not running; start it"
            ),
            ErrorKind::PermissionDenied => {
                format!("permission denied on {socket}: run the agent as root")
            }
            ErrorKind::WouldBlock => {
                format!("containerd is not accepting connections on {socket}; it may be hung")
            }
            _ => format!("failed to connect to {socket}: {error}"),
        }
    }
}

/// Decodes a protobuf response from containerd. Fails with `InvalidResponse` if it is malformed.
pub(super) fn decode<R: Message + Default>(rpc: &Rpc, bytes: bytes::Bytes) -> EngineResult<R> {
    let describe = |error| format!("invalid response from containerd: {error}");
    R::decode(bytes).map_err(|error| rpc.error(InvalidResponse, describe(error)))
}
