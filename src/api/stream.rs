//! Answers without an end, and those that wait for the engine: each on the thread that the guard
//! gave it, bounded in number, and the last on its connection.

use std::io;
use std::sync::Arc;

use super::access::{Listener, Principal};
use super::backend::Backend;
use super::guard::head::RequestHead;
use super::guard::incoming::{BodyReader, TimedReader};
use super::guard::line::Connection;
use super::places::Permit;
use super::reply::{self, ApiError, Reply};
use super::route::Action;
use super::{ApiState, debug, events, exec, handle, logs, output, stock};
use crate::limits;
use crate::os::frames;

/// The content type of [`frames`].
pub const FRAMES_CONTENT_TYPE: &str = "application/vnd.docker.multiplexed-stream";

/// One such request.
pub(super) struct RequestContext<'a> {
    pub shared: &'a Arc<ApiState>,
    pub connection: &'a Arc<Connection>,
    pub head: &'a RequestHead,
    pub number: u64,
    pub principal: Principal,
    /// Held by each thread that it has.
    pub permits: &'a Arc<Vec<Permit>>,
}

/// Answers `action`.
///
/// # Errors
/// It is refused, and nothing was sent.
pub(super) fn dispatch(
    context: &RequestContext,
    action: Action,
    mut body_reader: BodyReader<TimedReader>,
) -> Result<(), ApiError> {
    handle::require_recovered(context.backend(), &action)?;
    if !matches!(action, Action::Inventory(_)) {
        context.shared.acceptor.watch_for_disconnect(context.number, context.connection);
    }
    let reply = match action {
        Action::Logs(query) => return logs::send(context, &query),
        Action::Events(since) => return events::send(context, since),
        Action::Exec(name) => return exec::run(context, &name, body_reader),
        Action::Output(name, one_off_only) => return output::send(context, &name, one_off_only),
        Action::Inventory(request) => stock::handle(context.backend(), &request, &mut body_reader)?,
        Action::Threads => debug::threads(context)?,
        Action::Profile(seconds) => debug::profile(context, seconds)?,
        _ => return Err(ApiError::bug(&context.head.method, &context.head.target)),
    };
    // Who has left needs no answer.
    let _ = context.connection.send(&Reply::to_final_bytes(&reply));
    Ok(())
}

impl RequestContext<'_> {
    /// The agent.
    pub fn backend(&self) -> &dyn Backend {
        &*self.shared.backend
    }

    /// Nobody wants more of it.
    pub fn is_canceled(&self) -> bool {
        self.connection.cancel.is_cancelled() || self.backend().is_stopping()
    }

    /// The same as the end of a stream that would have had more.
    pub fn check_not_canceled(&self) -> Result<(), StreamAborted> {
        let reason = "the client disconnected, its token was revoked, or the agent is stopping";
        if self.is_canceled() { Err(io::Error::other(reason).into()) } else { Ok(()) }
    }

    /// Sends what `fill` writes as a body of `content_type`. Where the source broke off there is no
    /// last chunk, so that the client knows. One that does not read holds up nothing but this
    /// thread, and no memory beyond one piece.
    pub fn stream_response(
        &self,
        content_type: &str,
        write_body: impl FnOnce(&BodyWriter) -> Result<(), StreamAborted>,
    ) {
        let is_chunked = !self.head.is_http_1_0 && !self.head.wants_upgrade;
        let mut headers = vec![("Content-Type", content_type.to_owned())];
        headers.extend(is_chunked.then(|| ("Transfer-Encoding", "chunked".to_owned())));
        let head = match self.head.wants_upgrade {
            false => reply::head(200, &headers, true),
            true => {
                headers.extend([("Connection", "Upgrade".into()), ("Upgrade", "tcp".into())]);
                reply::head(101, &headers, false)
            }
        };
        let write_timeout_ms =
            if self.principal.listener == Listener::Unix { u64::MAX } else { limits::WRITE_MS };
        let body = BodyWriter { connection: self.connection, is_chunked, write_timeout_ms };
        // The head at once, so that the client of a quiet stream knows that it is open.
        let sent = body.write(head.as_bytes()).and_then(|()| write_body(&body));
        let last: &[u8] = if is_chunked { b"0\r\n\r\n" } else { b"" };
        if let Err(StreamAborted(error)) = sent.and_then(|()| body.write(last)) {
            log::debug!("API: a stream ended early: {error}");
        }
    }
}

/// Why a stream ended before its end: the client left, or its source broke off.
pub(super) struct StreamAborted(pub io::Error);

impl<E: Into<io::Error>> From<E> for StreamAborted {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

/// A body in the making.
pub(super) struct BodyWriter<'a> {
    connection: &'a Connection,
    is_chunked: bool,
    write_timeout_ms: u64,
}

impl BodyWriter<'_> {
    /// Sends `bytes`, if there are any.
    pub fn write_chunk(&self, bytes: &[u8]) -> Result<(), StreamAborted> {
        if !self.is_chunked || bytes.is_empty() {
            return self.write(bytes);
        }
        self.write(&[format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat())
    }

    /// Sends `bytes` as a frame of `stream`.
    pub fn write_frame(&self, stream: u8, bytes: &[u8]) -> Result<(), StreamAborted> {
        self.write_chunk(&frames::frame(stream, bytes))
    }

    /// Sends what the agent itself has to say, as a frame of JSON.
    pub fn write_message(&self, message: &impl serde::Serialize) -> Result<(), StreamAborted> {
        self.write_frame(frames::SERVER, &serde_json::to_vec(message)?)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), StreamAborted> {
        Ok(self.connection.send_with_timeout(bytes, self.write_timeout_ms)?)
    }
}
