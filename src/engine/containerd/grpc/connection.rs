//! A blocking gRPC connection that carries one call or one stream at a time.
//!
//! There is no async runtime: the thread that waits for a response polls the `h2` futures itself.
//! The waker only sets a flag. If `h2` woke itself during a poll, it is polled again at once;
//! otherwise the thread blocks on the socket with poll(2).

use std::future::Future;
use std::os::fd::AsFd;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{self, ResponseFuture, SendRequest};
use h2::{Reason, RecvStream};
use http::{HeaderMap, Request, StatusCode};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::frames::{FrameDecoder, frame};
use super::socket::{SharedSocket, Socket};
use super::status::{self, Status};
use crate::engine::cancel_set::CancelSet;
use crate::limits::ENGINE_REPLY_BYTES;
use crate::os::{clock, unix_socket};

/// The reason why a gRPC call received no response from the server.
#[derive(Debug)]
pub enum TransportError {
    /// Connecting to the gRPC server's socket failed.
    Connect(std::io::Error),
    /// The gRPC client has been shut down because the agent is stopping.
    Closed,
    /// The gRPC response did not arrive before the deadline.
    Timeout,
    /// The connection to the gRPC server closed before the response arrived.
    ConnectionLost(String),
    /// The server sent something that is not a valid gRPC response.
    Protocol(String),
}

/// The result of a gRPC call: the encoded response message, or the server's error status.
pub type CallResult = Result<Bytes, Status>;

/// An HTTP/2 connection to a gRPC server. It can be reused for as long as [`Connection::is_usable`]
/// returns true.
#[derive(Debug)]
pub struct Connection {
    shared_socket: Arc<SharedSocket>,
    http: client::Connection<Socket, Bytes>,
    sender: SendRequest<Bytes>,
    wake_flag: Arc<WakeFlag>,
    /// The reason why the HTTP/2 connection closed, or `None` while it is open.
    close_reason: Option<String>,
}

/// A waker that only sets a flag, used to detect that a future needs to be polled again.
#[derive(Debug, Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl WakeFlag {
    /// Runs `poll` once. Returns its result, and whether it woke the waker and so must be polled
    /// again immediately.
    fn poll_once<T>(self: &Arc<Self>, poll: impl FnOnce(&mut Context<'_>) -> T) -> (T, bool) {
        self.0.store(false, Ordering::SeqCst);
        let result = poll(&mut Context::from_waker(&Waker::from(Arc::clone(self))));
        (result, self.0.load(Ordering::SeqCst))
    }
}

impl Connection {
    /// Connects to the Unix socket and performs the HTTP/2 handshake, allowing `timeout` for each.
    /// Fails with `Closed` if `cancel_set` has been shut down.
    pub fn open(
        socket: &Path,
        timeout: Duration,
        cancel_set: &CancelSet,
    ) -> Result<Self, TransportError> {
        let stream =
            unix_socket::connect(socket, Some(timeout)).map_err(TransportError::Connect)?;
        let shared_socket = Arc::new(SharedSocket::new(stream).map_err(TransportError::Connect)?);
        if !cancel_set.add(&shared_socket) {
            return Err(TransportError::Closed);
        }
        let wake_flag = Arc::<WakeFlag>::default();
        let mut handshake = Box::pin(client::handshake(Socket(Arc::clone(&shared_socket))));
        let deadline_ms = clock::boot_ms_after(timeout);
        let (sender, http) = loop {
            let (done, was_woken) = wake_flag.poll_once(|context| handshake.as_mut().poll(context));
            match done {
                Poll::Ready(done) => break done?,
                Poll::Pending if was_woken => {}
                Poll::Pending => wait_for_socket(&shared_socket, Some(deadline_ms))?,
            }
        };
        Ok(Self { shared_socket, http, sender, wake_flag, close_reason: None })
    }

    /// Returns the connection's socket, with which another thread can close the connection.
    pub fn shared_socket(&self) -> Arc<SharedSocket> {
        Arc::clone(&self.shared_socket)
    }

    /// Processes any data that the gRPC server has sent, without blocking. Returns false if the
    /// connection has closed.
    pub fn is_usable(&mut self) -> bool {
        let result = self.drive(Some(0), |_| Poll::<()>::Pending);
        matches!(result, Err(TransportError::Timeout)) && self.close_reason.is_none()
    }

    /// Makes a unary gRPC call. `deadline_ms` is a time on the boot clock. A call that times out is
    /// canceled, and the connection remains usable.
    pub fn call(
        &mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        let mut exchange = self.send(headers, message, deadline_ms)?;
        let response = exchange.single_message(self, deadline_ms);
        if response.is_err() {
            // Reset the HTTP/2 stream, so that the server knows that the client no longer waits for
            // the gRPC response.
            exchange.request.send_reset(Reason::CANCEL);
            drop(exchange);
            self.is_usable();
        }
        response
    }

    /// Starts a server-streaming gRPC call, which takes over the connection.
    pub fn stream(
        mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<Stream, TransportError> {
        let call = self.send(headers, message, deadline_ms)?;
        Ok(Stream { connection: self, call })
    }

    /// Starts a bidirectional streaming gRPC call in which the server responds once to each request
    /// message.
    pub fn bidi_stream(
        mut self,
        headers: Request<()>,
        deadline_ms: u64,
    ) -> Result<Stream, TransportError> {
        let call = self.begin(headers, deadline_ms)?;
        Ok(Stream { connection: self, call })
    }

    fn send(
        &mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<ActiveCall, TransportError> {
        let mut call = self.begin(headers, deadline_ms)?;
        call.request.send_data(frame(message), true)?;
        Ok(call)
    }

    fn begin(
        &mut self,
        headers: Request<()>,
        deadline_ms: u64,
    ) -> Result<ActiveCall, TransportError> {
        let mut sender = self.sender.clone();
        self.drive(Some(deadline_ms), |context| sender.poll_ready(context))??;
        let (response, body) = sender.send_request(headers, false)?;
        let frames = FrameDecoder::new(usize::try_from(ENGINE_REPLY_BYTES).unwrap_or(usize::MAX));
        Ok(ActiveCall { request: body, state: CallState::AwaitingHeaders(response), frames })
    }

    /// Drives the HTTP/2 connection until `ready` returns a value, the connection closes, or the
    /// deadline passes.
    fn drive<T>(
        &mut self,
        deadline_ms: Option<u64>,
        mut ready: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Result<T, TransportError> {
        loop {
            let Self { http, close_reason: ended, wake_flag, .. } = self;
            let (polled, was_woken) = wake_flag.poll_once(|context| {
                if ended.is_none()
                    && let Poll::Ready(result) = Pin::new(http).poll(context)
                {
                    *ended =
                        Some(result.err().map_or("connection closed".into(), |e| e.to_string()));
                }
                // Poll for the gRPC response even if the connection has closed, because data
                // received before the close can still be read.
                ready(context)
            });
            match polled {
                Poll::Ready(value) => return Ok(value),
                Poll::Pending if was_woken => {}
                Poll::Pending => match &self.close_reason {
                    Some(reason) => return Err(TransportError::ConnectionLost(reason.clone())),
                    None => wait_for_socket(&self.shared_socket, deadline_ms)?,
                },
            }
        }
    }
}

/// Blocks until the socket is readable or, if the last write would have blocked, writable.
fn wait_for_socket(
    shared_socket: &SharedSocket,
    deadline_ms: Option<u64>,
) -> Result<(), TransportError> {
    let mut events = PollFlags::POLLIN;
    if shared_socket.is_write_blocked.load(Ordering::Relaxed) {
        events |= PollFlags::POLLOUT;
    }
    loop {
        let remaining = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(clock::boot_ms()));
        let timeout = remaining.map_or(PollTimeout::NONE, |remaining| {
            PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX)
        });
        match poll(&mut [PollFd::new(shared_socket.stream.as_fd(), events)], timeout) {
            Ok(0) if remaining == Some(0) => return Err(TransportError::Timeout),
            Ok(0) | Err(Errno::EINTR) => {}
            Ok(_) => return Ok(()),
            Err(errno) => return Err(TransportError::ConnectionLost(errno.to_string())),
        }
    }
}

impl From<h2::Error> for TransportError {
    fn from(error: h2::Error) -> Self {
        Self::ConnectionLost(error.to_string())
    }
}

/// A gRPC call in progress.
#[derive(Debug)]
struct ActiveCall {
    request: h2::SendStream<Bytes>,
    state: CallState,
    frames: FrameDecoder,
}

#[derive(Debug)]
enum CallState {
    /// The gRPC response headers have not arrived yet.
    AwaitingHeaders(ResponseFuture),
    /// The gRPC response body is being read. Once `is_complete` is set, only the trailers remain.
    ReadingBody { body: RecvStream, is_complete: bool },
    /// The call has finished with this gRPC status.
    Finished(Result<(), Status>),
}

impl ActiveCall {
    /// Returns the next gRPC response message, or `None` if the call finished successfully.
    fn next(
        &mut self,
        connection: &mut Connection,
        deadline_ms: Option<u64>,
    ) -> Result<Result<Option<Bytes>, Status>, TransportError> {
        loop {
            if let Some(message) = self.frames.next_message().map_err(TransportError::Protocol)? {
                return Ok(Ok(Some(message)));
            }
            let Self { state: phase, frames, .. } = self;
            *phase = match phase {
                CallState::AwaitingHeaders(response) => {
                    let poll = |context: &mut Context<'_>| Pin::new(&mut *response).poll(context);
                    let (parts, body) = connection.drive(deadline_ms, poll)??.into_parts();
                    state_after_headers(parts.status, &parts.headers, body)?
                }
                CallState::ReadingBody { body, is_complete } if *is_complete => {
                    let trailers =
                        connection.drive(deadline_ms, |context| body.poll_trailers(context))?;
                    let status = status::parse(&trailers?.unwrap_or_default());
                    let missing =
                        || TransportError::Protocol("the gRPC response has no status".into());
                    CallState::Finished(status.ok_or_else(missing)?)
                }
                CallState::ReadingBody { body, is_complete } => {
                    match connection.drive(deadline_ms, |context| body.poll_data(context))? {
                        Some(chunk) => {
                            let chunk = chunk?;
                            frames.push(&chunk);
                            body.flow_control().release_capacity(chunk.len())?;
                        }
                        None => *is_complete = true,
                    }
                    continue;
                }
                CallState::Finished(result) if frames.is_empty() => {
                    return Ok(result.clone().map(|()| None));
                }
                CallState::Finished(_) => {
                    return Err(TransportError::Protocol("the gRPC response is truncated".into()));
                }
            };
        }
    }

    /// Reads the response of a unary call, which must consist of exactly one message.
    fn single_message(
        &mut self,
        connection: &mut Connection,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        let first = match self.next(connection, Some(deadline_ms))? {
            Ok(Some(first)) => first,
            Ok(None) => {
                return Err(TransportError::Protocol("the gRPC response has no message".into()));
            }
            Err(status) => return Ok(Err(status)),
        };
        match self.next(connection, Some(deadline_ms))? {
            Ok(None) => Ok(Ok(first)),
            Ok(Some(_)) => {
                Err(TransportError::Protocol("the gRPC response has more than one message".into()))
            }
            Err(status) => Ok(Err(status)),
        }
    }
}

/// Returns the state of a gRPC call after its response headers have arrived. A call that fails
/// immediately has its gRPC status in the headers, and no body.
fn state_after_headers(
    status: StatusCode,
    headers: &HeaderMap,
    body: RecvStream,
) -> Result<CallState, TransportError> {
    if let Some(result) = status::parse(headers) {
        return Ok(CallState::Finished(result));
    }
    if status == StatusCode::OK {
        return Ok(CallState::ReadingBody { body, is_complete: false });
    }
    Err(TransportError::Protocol(format!("unexpected HTTP status {status}")))
}

/// A server-streaming or bidirectional gRPC call, which owns its connection.
#[derive(Debug)]
pub struct Stream {
    connection: Connection,
    call: ActiveCall,
}

impl Stream {
    /// Returns the gRPC stream's next message, or `None` if the server ended the stream
    /// successfully. If the deadline passes first, this fails with `Timeout` and the stream remains
    /// usable.
    pub fn next(
        &mut self,
        deadline_ms: Option<u64>,
    ) -> Result<Result<Option<Bytes>, Status>, TransportError> {
        self.call.next(&mut self.connection, deadline_ms)
    }

    /// Sends one message on a bidirectional gRPC stream and waits for the server's response to it.
    /// Fails with `Protocol` if the server ends the call successfully without responding.
    pub fn round_trip(
        &mut self,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        self.call.request.send_data(frame(message), false)?;
        match self.next(Some(deadline_ms))? {
            Ok(Some(response)) => Ok(Ok(response)),
            Ok(None) => {
                Err(TransportError::Protocol("the gRPC call ended without a response".into()))
            }
            Err(status) => Ok(Err(status)),
        }
    }
}

#[cfg(test)]
mod tests;
