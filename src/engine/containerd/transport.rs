//! Calls to containerd: connections, deadlines, and what a failure means.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::{HeaderValue, Request};
use parking_lot::Mutex;

use super::grpc::connection::{BidiStream, Connection, Stream, TransportError};
use super::grpc::{Code, Status};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::engine::ends::CancelSet;
use crate::engine::timeouts::Timeouts;
use crate::limits::ENGINE_IDLE_CONNECTIONS;
use crate::os::clock;

/// One call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rpc<'a> {
    /// What is attempted, for the fault.
    pub call: &'static str,
    /// What it is attempted on, for the fault.
    pub object: &'a str,
    /// Service and method.
    pub method: &'static str,
    /// It changes something, which may take longer.
    pub is_write: bool,
}

/// Where containerd keeps what is of the CRI. Its own services ask for it; the CRI does not mind.
const NAMESPACE: &str = "k8s.io";

impl<'a> Rpc<'a> {
    /// A call that only reads.
    pub fn read(call: &'static str, object: &'a str, method: &'static str) -> Self {
        Self { call, object, method, is_write: false }
    }

    /// A call that changes something.
    pub fn write(call: &'static str, object: &'a str, method: &'static str) -> Self {
        Self { call, object, method, is_write: true }
    }

    /// A fault of this call.
    pub fn error(&self, kind: EngineErrorKind, message: impl Into<String>) -> EngineError {
        EngineError::new(kind, self.call, self.object, message)
    }

    /// The fault that an answer is, in the engine's words: `kind`, or what can be said of any call.
    pub fn status_error(&self, kind: EngineErrorKind, status: Status) -> EngineError {
        let kind = match status.code {
            Code::DeadlineExceeded => EngineErrorKind::Timeout,
            Code::Cancelled | Code::Unavailable => EngineErrorKind::Unreachable,
            // The CRI has no type for it: containerd answers so until it has found again what it
            // had before its start (pkg/cri/instrument).
            Code::Unknown if status.message.contains("server is not initialized yet") => {
                EngineErrorKind::Unreachable
            }
            _ => kind,
        };
        self.error(kind, status.message)
    }

    /// The head of the request.
    fn request_head(&self, patience: Option<Duration>) -> Result<Request<()>, EngineError> {
        let mut head = Request::post(format!("http://containerd{}", self.method))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", concat!("bargee/", env!("CARGO_PKG_VERSION")))
            .header("containerd-namespace", NAMESPACE);
        if let Some(patience) = patience {
            head = head.header("grpc-timeout", format!("{}m", patience.as_millis()));
        }
        head.body(()).map_err(|error| self.error(EngineErrorKind::InvalidSpec, error.to_string()))
    }
}

/// containerd behind its socket.
#[derive(Debug)]
pub(super) struct Transport {
    socket: PathBuf,
    /// How long calls may take.
    pub timeouts: Timeouts,
    /// What waits, for the stop of the agent.
    pub cancel_set: CancelSet,
    idle: Mutex<Vec<Connection>>,
}

impl Transport {
    /// No connection is made yet.
    pub fn new(socket: PathBuf, timeouts: Timeouts) -> Self {
        Self { socket, timeouts, cancel_set: CancelSet::default(), idle: Mutex::new(Vec::new()) }
    }

    /// Its socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Ends every connection, for good.
    pub fn shutdown(&self) {
        self.cancel_set.shutdown();
        self.idle.lock().clear();
    }

    /// One message there, one back: what is said instead is an answer, too.
    ///
    /// # Errors
    /// Those of the connection, and `Garbled`.
    pub fn call<R: prost::Message + Default>(
        &self,
        rpc: &Rpc,
        message: &impl prost::Message,
    ) -> Result<Result<R, Status>, EngineError> {
        let timeout = if rpc.is_write { self.timeouts.write } else { self.timeouts.read };
        self.call_with_timeout(rpc, message, timeout)
    }

    /// The same with a patience of its own.
    ///
    /// # Errors
    /// As for [`Transport::call`].
    pub fn call_with_timeout<R: prost::Message + Default>(
        &self,
        rpc: &Rpc,
        message: &impl prost::Message,
        timeout: Duration,
    ) -> Result<Result<R, Status>, EngineError> {
        let head = rpc.request_head(Some(timeout))?;
        let mut connection = self.acquire(rpc)?;
        let response = connection.call(head, message, clock::boot_ms_after(timeout));
        self.release(connection);
        let response = response.map_err(|failure| self.to_engine_error(rpc, &failure, timeout))?;
        match response {
            Ok(bytes) => decode(rpc, bytes).map(Ok),
            Err(status) => Ok(Err(status)),
        }
    }

    /// A connection for one call that lasts, or can be cancelled.
    ///
    /// # Errors
    /// `Away`.
    pub fn connect(&self, rpc: &Rpc) -> Result<Connection, EngineError> {
        Connection::open(&self.socket, self.timeouts.connect, &self.cancel_set)
            .map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.connect))
    }

    /// One message there on a connection that is good for nothing else, and a stream of them back.
    /// What it may take is for whoever reads.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn stream(
        &self,
        connection: Connection,
        rpc: &Rpc,
        message: &impl prost::Message,
    ) -> Result<Stream, EngineError> {
        let head = rpc.request_head(None)?;
        let stream = connection.stream(head, message, clock::boot_ms_after(self.timeouts.read));
        stream.map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.read))
    }

    /// A call on a connection of its own in which both sides take turns, with a header for it.
    ///
    /// # Errors
    /// Those of the connection.
    pub fn bidi_stream(
        &self,
        rpc: &Rpc,
        (header, value): (&'static str, &str),
    ) -> Result<BidiStream, EngineError> {
        let mut head = rpc.request_head(None)?;
        let value = HeaderValue::from_str(value)
            .map_err(|error| rpc.error(EngineErrorKind::InvalidSpec, error.to_string()))?;
        head.headers_mut().insert(header, value);
        let connection = self.connect(rpc)?;
        let stream = connection.bidi_stream(head, clock::boot_ms_after(self.timeouts.read));
        stream.map_err(|failure| self.to_engine_error(rpc, &failure, self.timeouts.read))
    }

    /// One that is idle and still open, or a new one.
    fn acquire(&self, rpc: &Rpc) -> Result<Connection, EngineError> {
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

    /// What it means that a call has no answer.
    pub fn to_engine_error(
        &self,
        rpc: &Rpc,
        failure: &TransportError,
        timeout: Duration,
    ) -> EngineError {
        let socket = self.socket.display();
        let (kind, message) = match failure {
            TransportError::Connect(error) => {
                (EngineErrorKind::Unreachable, self.connect_error_message(error))
            }
            TransportError::Closed => {
                (EngineErrorKind::Unreachable, "the agent is stopping".into())
            }
            TransportError::Timeout => {
                let waited = timeout.as_secs_f32();
                (EngineErrorKind::Timeout, format!("containerd did not respond within {waited} s"))
            }
            TransportError::ConnectionLost(reason) => (
                EngineErrorKind::Unreachable,
                format!("the connection to containerd was lost: {reason}"),
            ),
            TransportError::Protocol(reason) => (
                EngineErrorKind::InvalidResponse,
                format!("invalid gRPC response from {socket}: {reason}"),
            ),
        };
        rpc.error(kind, message)
    }

    fn connect_error_message(&self, error: &io::Error) -> String {
        let socket = self.socket.display();
        match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
                format!("no containerd socket at {socket}: is containerd installed and running?")
            }
            io::ErrorKind::ConnectionRefused => {
                format!(
                    "connection refused on socket {socket}: containerd is not running; start it"
                )
            }
            io::ErrorKind::PermissionDenied => {
                format!("permission denied on {socket}: run the agent as root")
            }
            io::ErrorKind::WouldBlock => {
                format!("containerd is not accepting connections on {socket}; it may be hung")
            }
            _ => format!("failed to connect to {socket}: {error}"),
        }
    }
}

/// Reads a message.
///
/// # Errors
/// `Garbled`.
pub(super) fn decode<R: prost::Message + Default>(
    rpc: &Rpc,
    bytes: bytes::Bytes,
) -> Result<R, EngineError> {
    R::decode(bytes).map_err(|error| {
        rpc.error(
            EngineErrorKind::InvalidResponse,
            format!("invalid response from containerd: {error}"),
        )
    })
}
