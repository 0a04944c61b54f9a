//! One connection: one call at a time, or one stream.
//!
//! h2 is polled by whoever waits for an answer. Its waker sets a flag: it wakes itself when a poll
//! made more work, and then it is polled again; otherwise poll(2) waits for the socket.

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
use crate::engine::ends::CancelSet;
use crate::limits::ENGINE_REPLY_BYTES;
use crate::os::{clock, unix_socket};

/// Why there is no answer.
#[derive(Debug)]
pub enum TransportError {
    /// It could not be connected to.
    Connect(std::io::Error),
    /// The agent is stopping.
    Closed,
    /// The answer did not come in time.
    Timeout,
    /// The connection ended before the answer came.
    ConnectionLost(String),
    /// What came is no answer.
    Protocol(String),
}

/// Of a call: the answer, or what the server says instead.
pub type CallResult = Result<Bytes, Status>;

/// A connection. It is good for more calls until [`Connection::is_usable`] says otherwise.
#[derive(Debug)]
pub struct Connection {
    shared_socket: Arc<SharedSocket>,
    http: client::Connection<Socket, Bytes>,
    sender: SendRequest<Bytes>,
    wake_tracker: WakeTracker,
    /// It has ended, and why.
    close_reason: Option<String>,
}

/// A flag, and the waker that sets it.
#[derive(Debug)]
struct WakeTracker {
    flag: Arc<WakeFlag>,
    waker: Waker,
}

#[derive(Debug, Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

impl WakeTracker {
    fn new() -> Self {
        let flag = Arc::new(WakeFlag::default());
        Self { waker: Arc::clone(&flag).into(), flag }
    }

    /// Runs a poll; whether it asks for another one at once.
    fn poll_once<T>(&self, poll: impl FnOnce(&mut Context<'_>) -> T) -> (T, bool) {
        self.flag.0.store(false, Ordering::SeqCst);
        let result = poll(&mut Context::from_waker(&self.waker));
        (result, self.flag.0.load(Ordering::SeqCst))
    }
}

impl Connection {
    /// Connects within `wait`.
    ///
    /// # Errors
    /// `Connect` and `Shut`.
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
        let wake_tracker = WakeTracker::new();
        let mut handshake = Box::pin(client::handshake(Socket(Arc::clone(&shared_socket))));
        let deadline_ms = clock::boot_ms_after(timeout);
        let (sender, http) = loop {
            let (done, was_woken) =
                wake_tracker.poll_once(|context| handshake.as_mut().poll(context));
            match done {
                Poll::Ready(done) => break done.map_err(|error| connection_lost(&error))?,
                Poll::Pending if was_woken => {}
                Poll::Pending => wait_for_socket(&shared_socket, Some(deadline_ms))?,
            }
        };
        Ok(Self { shared_socket, http, sender, wake_tracker, close_reason: None })
    }

    /// What ends it from another thread.
    pub fn shared_socket(&self) -> Arc<SharedSocket> {
        Arc::clone(&self.shared_socket)
    }

    /// Takes in what the server sent meanwhile; `false`: it has ended.
    pub fn is_usable(&mut self) -> bool {
        let now = Some(0);
        let result = self.drive(now, |_| Poll::<()>::Pending);
        matches!(result, Err(TransportError::Timeout)) && self.close_reason.is_none()
    }

    /// One message there, one back, by `by` on the boot clock in milliseconds. A call that is late
    /// is cancelled, and the connection can be used further.
    ///
    /// # Errors
    /// Any but `Connect`.
    pub fn call(
        &mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        let mut exchange = self.send(headers, message, deadline_ms)?;
        let response = exchange.single_message(self, deadline_ms);
        if response.is_err() {
            self.cancel_call(exchange);
        }
        response
    }

    /// One message there, and a stream of them back.
    ///
    /// # Errors
    /// Any but `Connect`.
    pub fn stream(
        mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<Stream, TransportError> {
        let call = self.send(headers, message, deadline_ms)?;
        Ok(Stream { connection: self, call })
    }

    /// Messages there, and one back after each of them.
    ///
    /// # Errors
    /// Any but `Connect`.
    pub fn bidi_stream(
        mut self,
        headers: Request<()>,
        deadline_ms: u64,
    ) -> Result<BidiStream, TransportError> {
        let call = self.begin(headers, deadline_ms)?;
        Ok(BidiStream(Stream { connection: self, call }))
    }

    fn send(
        &mut self,
        headers: Request<()>,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<ActiveCall, TransportError> {
        let mut call = self.begin(headers, deadline_ms)?;
        call.request.send_data(frame(message), true).map_err(|e| connection_lost(&e))?;
        Ok(call)
    }

    fn begin(
        &mut self,
        headers: Request<()>,
        deadline_ms: u64,
    ) -> Result<ActiveCall, TransportError> {
        let mut sender = self.sender.clone();
        self.drive(Some(deadline_ms), |context| sender.poll_ready(context))?
            .map_err(|e| connection_lost(&e))?;
        let (response, body) =
            sender.send_request(headers, false).map_err(|e| connection_lost(&e))?;
        let frames = FrameDecoder::new(usize::try_from(ENGINE_REPLY_BYTES).unwrap_or(usize::MAX));
        Ok(ActiveCall { request: body, state: CallState::AwaitingHeaders(response), frames })
    }

    /// Tells the server that nobody waits for the answer any more.
    fn cancel_call(&mut self, mut call: ActiveCall) {
        call.request.send_reset(Reason::CANCEL);
        drop(call);
        self.is_usable();
    }

    /// Polls h2 and `ready` until `ready` is, or `by` has come.
    fn drive<T>(
        &mut self,
        deadline_ms: Option<u64>,
        mut ready: impl FnMut(&mut Context<'_>) -> Poll<T>,
    ) -> Result<T, TransportError> {
        loop {
            let Self { http, close_reason: ended, wake_tracker, .. } = self;
            let (polled, was_woken) = wake_tracker.poll_once(|context| {
                if ended.is_none()
                    && let Poll::Ready(result) = Pin::new(http).poll(context)
                {
                    *ended =
                        Some(result.err().map_or("connection closed".into(), |e| e.to_string()));
                }
                // After the end, too: what came before it can still be read.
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

/// Waits until the socket has something to read, or room where that was missing.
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

fn connection_lost(error: &h2::Error) -> TransportError {
    TransportError::ConnectionLost(error.to_string())
}

/// A call under way.
#[derive(Debug)]
struct ActiveCall {
    request: h2::SendStream<Bytes>,
    state: CallState,
    frames: FrameDecoder,
}

#[derive(Debug)]
enum CallState {
    /// The head has not come.
    AwaitingHeaders(ResponseFuture),
    /// Messages come, or all have come and trailers are next.
    ReadingBody { body: RecvStream, is_complete: bool },
    /// It came to its end.
    Finished(Result<(), Status>),
}

impl ActiveCall {
    /// The next message; `None`: the call ended well.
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
                    let response_head = connection
                        .drive(deadline_ms, |context| Pin::new(&mut *response).poll(context));
                    let (parts, body) =
                        response_head?.map_err(|error| connection_lost(&error))?.into_parts();
                    state_after_headers(parts.status, &parts.headers, body)?
                }
                CallState::ReadingBody { body, is_complete: is_whole } if *is_whole => {
                    let trailers =
                        connection.drive(deadline_ms, |context| body.poll_trailers(context))?;
                    CallState::Finished(status_from_trailers(
                        &trailers.map_err(|error| connection_lost(&error))?.unwrap_or_default(),
                    )?)
                }
                CallState::ReadingBody { body, is_complete: is_whole } => {
                    match connection.drive(deadline_ms, |context| body.poll_data(context))? {
                        Some(chunk) => {
                            let chunk = chunk.map_err(|error| connection_lost(&error))?;
                            frames.push(&chunk);
                            let released = body.flow_control().release_capacity(chunk.len());
                            released.map_err(|error| connection_lost(&error))?;
                        }
                        None => *is_whole = true,
                    }
                    continue;
                }
                CallState::Finished(result) if frames.is_empty() => {
                    return Ok(result.clone().map(|()| None));
                }
                CallState::Finished(_) => {
                    return Err(TransportError::Protocol("the response is truncated".into()));
                }
            };
        }
    }

    /// The only message.
    fn single_message(
        &mut self,
        connection: &mut Connection,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        let first = match self.next(connection, Some(deadline_ms))? {
            Ok(Some(first)) => first,
            Ok(None) => return Err(TransportError::Protocol("the response has no message".into())),
            Err(status) => return Ok(Err(status)),
        };
        match self.next(connection, Some(deadline_ms))? {
            Ok(None) => Ok(Ok(first)),
            Ok(Some(_)) => {
                Err(TransportError::Protocol("the response has more than one message".into()))
            }
            Err(status) => Ok(Err(status)),
        }
    }
}

/// What follows the head. A call that failed at once has the status there, and no body.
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

fn status_from_trailers(trailers: &HeaderMap) -> Result<Result<(), Status>, TransportError> {
    status::parse(trailers)
        .ok_or_else(|| TransportError::Protocol("the response has no status".into()))
}

/// Messages that come one by one.
#[derive(Debug)]
pub struct Stream {
    connection: Connection,
    call: ActiveCall,
}

impl Stream {
    /// The next message; `None`: the server ended the stream well. With `by`, one that does not
    /// come in time is `Late`, and the stream goes on.
    ///
    /// # Errors
    /// Any but `Connect`.
    pub fn next(
        &mut self,
        deadline_ms: Option<u64>,
    ) -> Result<Result<Option<Bytes>, Status>, TransportError> {
        self.call.next(&mut self.connection, deadline_ms)
    }
}

/// A call in which both sides take turns.
#[derive(Debug)]
pub struct BidiStream(Stream);

impl BidiStream {
    /// One message there, and what is answered to it.
    ///
    /// # Errors
    /// Any but `Connect`; `Odd` also when the server ended the call well before its answer.
    pub fn round_trip(
        &mut self,
        message: &impl prost::Message,
        deadline_ms: u64,
    ) -> Result<CallResult, TransportError> {
        let request = &mut self.0.call.request;
        request.send_data(frame(message), false).map_err(|e| connection_lost(&e))?;
        match self.0.next(Some(deadline_ms))? {
            Ok(Some(response)) => Ok(Ok(response)),
            Ok(None) => Err(TransportError::Protocol("the call ended without a response".into())),
            Err(status) => Ok(Err(status)),
        }
    }
}

#[cfg(test)]
mod tests;
