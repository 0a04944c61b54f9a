//! The context in which a streaming request is handled, and the writer of its response.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, select};
use parking_lot::Mutex;

use super::audit::Recorder;
use super::auth::{Listener, Principal};
use super::backend::Backend;
use super::http::connection::Connection;
use super::http::head::RequestHead;
use super::http::response::{self, Reply};
use super::quota::Permits;
use super::state::ApiState;
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::http::stdcopy;

/// The content type of a response that consists of multiplexed stdout and stderr frames.
pub const FRAMES_CONTENT_TYPE: &str = "application/vnd.docker.multiplexed-stream";

/// How long a stream waits for data before it checks whether it has been canceled.
pub const POLL_INTERVAL: Duration = Duration::from_millis(limits::EXEC_POLL_INTERVAL_MS);

/// Waits until the subscription `changes` is ready, `cancel` is canceled, or `timeout_ms` has
/// passed. Subscribe before reading the state, so that no change is missed.
pub fn wait_for_change(changes: &Receiver<()>, cancel: &Cancel, timeout_ms: u64) {
    let canceled = cancel.receiver();
    select! {
        recv(changes) -> _ => {}
        recv(canceled) -> _ => {}
        default(Duration::from_millis(timeout_ms)) => {}
    }
}

/// The connection, client and shared state of a request that is served on its own thread.
pub struct RequestContext<'a> {
    pub state: &'a ApiState,
    pub connection: &'a Arc<Connection>,
    pub head: &'a RequestHead,
    pub number: u64,
    pub principal: Principal,
    pub permits: &'a Permits,
    pub audit: &'a Recorder<'a>,
}

impl RequestContext<'_> {
    pub fn backend(&self) -> &dyn Backend {
        &*self.state.backend
    }

    /// Returns true if the client has disconnected, its token was revoked, or the agent is
    /// stopping.
    pub fn is_canceled(&self) -> bool {
        self.connection.cancel.is_cancelled() || self.backend().is_stopping()
    }

    /// Sends a buffered response. A failure is ignored, because it means that the client has
    /// disconnected.
    pub fn send_reply(&self, reply: Reply) {
        self.audit.finish(reply.status, &reply.body);
        let _ = self.connection.send(&reply.into_final_bytes());
    }

    /// Streams a response whose body is written by `write_body`. If that fails, the final chunk is
    /// omitted, so the client can tell that the stream is incomplete. A client that stops reading
    /// blocks only this thread and holds at most one chunk in memory.
    pub fn stream_response(
        &self,
        content_type: &str,
        write_body: impl FnOnce(&BodyWriter) -> io::Result<()>,
    ) {
        self.audit.finish(200, &[]);
        let is_chunked = !self.head.is_http_1_0 && !self.head.wants_upgrade;
        let mut headers = vec![("Content-Type", content_type.to_owned())];
        headers.extend(is_chunked.then(|| ("Transfer-Encoding", "chunked".to_owned())));
        let head = if self.head.wants_upgrade {
            headers.extend([("Connection", "Upgrade".into()), ("Upgrade", "tcp".into())]);
            response::head(101, &headers)
        } else {
            headers.push(("Connection", "close".into()));
            response::head(200, &headers)
        };
        let body = BodyWriter { context: self, is_chunked, writing: Mutex::new(()) };
        // Send the headers immediately, so the client knows that the stream is open even if no data
        // follows for a while.
        let sent = body.write(head.as_bytes()).and_then(|()| write_body(&body));
        let last: &[u8] = if is_chunked { b"0\r\n\r\n" } else { b"" };
        if let Err(error) = sent.and_then(|()| body.write(last)) {
            log::debug!("API: a stream ended early: {error}");
        }
    }
}

/// Writes the body of a streaming response.
pub struct BodyWriter<'a> {
    pub context: &'a RequestContext<'a>,
    is_chunked: bool,
    /// Held during each write, so that HTTP chunks from different threads do not interleave.
    writing: Mutex<()>,
}

impl BodyWriter<'_> {
    /// Returns an error that aborts the stream if the request has been canceled.
    pub fn check_not_canceled(&self) -> io::Result<()> {
        let reason = "the client disconnected, its token was revoked, or the agent is stopping";
        if self.context.is_canceled() { Err(io::Error::other(reason)) } else { Ok(()) }
    }

    /// Sends `bytes` as one chunk of the response. Does nothing if `bytes` is empty.
    pub fn write_chunk(&self, bytes: &[u8]) -> io::Result<()> {
        if !self.is_chunked || bytes.is_empty() {
            return self.write(bytes);
        }
        self.write(&[format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat())
    }

    /// Sends `bytes` as one multiplexed frame of the given stream, such as stdout or stderr.
    pub fn write_frame(&self, stream: u8, bytes: &[u8]) -> io::Result<()> {
        self.write_chunk(&stdcopy::frame(stream, bytes))
    }

    /// Sends a message from the agent itself, such as an exit code, as a JSON frame.
    pub fn write_message(&self, message: &impl serde::Serialize) -> io::Result<()> {
        self.write_frame(stdcopy::SERVER, &serde_json::to_vec(message)?)
    }

    fn write(&self, bytes: &[u8]) -> io::Result<()> {
        // Writes to a client on the Unix socket have no timeout: its output may go to a pager,
        // which can pause for any length of time. The other end of a remote stream has its own.
        let timeout_ms = match self.context.principal.listener {
            Listener::Unix | Listener::Coordinator { .. } | Listener::Controller { .. } => u64::MAX,
            Listener::Tcp | Listener::UiProxy(_) => limits::WRITE_TIMEOUT_MS,
        };
        let _writing = self.writing.lock();
        self.context.connection.send_with_timeout(bytes, timeout_ms)
    }
}
