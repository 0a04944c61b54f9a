//! Answers without an end, and those that wait for the engine: each on the thread that the guard
//! gave it, bounded in number, and the last on its connection.

use std::io;
use std::sync::Arc;

use super::access::{Caller, Side};
use super::backend::Backend;
use super::guard::head::Head;
use super::guard::incoming::{Arriving, Incoming};
use super::guard::line::Line;
use super::places::Place;
use super::reply::{self, ApiError, Reply};
use super::route::Action;
use super::{Shared, debug, events, exec, handle, logs, output, stock};
use crate::limits;
use crate::os::frames;

/// The content type of [`frames`].
pub const FRAMES: &str = "application/vnd.docker.multiplexed-stream";

/// One such request.
pub(super) struct Call<'a> {
    pub shared: &'a Arc<Shared>,
    pub line: &'a Arc<Line>,
    pub head: &'a Head,
    pub number: u64,
    pub caller: Caller,
    /// Held by each thread that it has.
    pub places: &'a Arc<Vec<Place>>,
}

/// Answers `action`.
///
/// # Errors
/// It is refused, and nothing was sent.
pub(super) fn answer(
    call: &Call,
    action: Action,
    mut incoming: Incoming<Arriving>,
) -> Result<(), ApiError> {
    handle::expect_recovered(call.backend(), &action)?;
    if !matches!(action, Action::Stock(_)) {
        call.shared.door.watch(call.number, call.line);
    }
    let reply = match action {
        Action::Logs(of) => return logs::send(call, &of),
        Action::Events(since) => return events::send(call, since),
        Action::Exec(name) => return exec::run(call, &name, incoming),
        Action::Output(name, of_run) => return output::send(call, &name, of_run),
        Action::Stock(stock) => stock::answer(call.backend(), &stock, &mut incoming)?,
        Action::Threads => debug::threads(call)?,
        Action::Profile(seconds) => debug::profile(call, seconds)?,
        _ => return Err(ApiError::bug(&call.head.method, &call.head.target)),
    };
    // Who has left needs no answer.
    let _ = call.line.send(&Reply::last_words(&reply));
    Ok(())
}

impl Call<'_> {
    /// The agent.
    pub fn backend(&self) -> &dyn Backend {
        &*self.shared.backend
    }

    /// Nobody wants more of it.
    pub fn is_over(&self) -> bool {
        self.line.over.is_cancelled() || self.backend().stopping()
    }

    /// The same as the end of a stream that would have had more.
    pub fn expect_wanted(&self) -> Result<(), Ended> {
        let why = "the client has left, its token is gone, or the agent is stopping";
        if self.is_over() { Err(io::Error::other(why).into()) } else { Ok(()) }
    }

    /// Sends what `fill` writes as a body of `content_type`. Where the source broke off there is no
    /// last chunk, so that the client knows. One that does not read holds up nothing but this
    /// thread, and no memory beyond one piece.
    pub fn send(&self, content_type: &str, fill: impl FnOnce(&Body) -> Result<(), Ended>) {
        let is_chunked = !self.head.is_old && !self.head.upgrades;
        let mut headers = vec![("Content-Type", content_type.to_owned())];
        headers.extend(is_chunked.then(|| ("Transfer-Encoding", "chunked".to_owned())));
        let head = match self.head.upgrades {
            false => reply::head(200, &headers, true),
            true => {
                headers.extend([("Connection", "Upgrade".into()), ("Upgrade", "tcp".into())]);
                reply::head(101, &headers, false)
            }
        };
        let patience_ms = if self.caller.side == Side::Local { u64::MAX } else { limits::WRITE_MS };
        let body = Body { line: self.line, is_chunked, patience_ms };
        // The head at once, so that the client of a quiet stream knows that it is open.
        let sent = body.write(head.as_bytes()).and_then(|()| fill(&body));
        let last: &[u8] = if is_chunked { b"0\r\n\r\n" } else { b"" };
        if let Err(Ended(error)) = sent.and_then(|()| body.write(last)) {
            log::debug!("API: a stream ended early: {error}");
        }
    }
}

/// Why a stream ended before its end: the client left, or its source broke off.
pub(super) struct Ended(pub io::Error);

impl<E: Into<io::Error>> From<E> for Ended {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

/// A body in the making.
pub(super) struct Body<'a> {
    line: &'a Line,
    is_chunked: bool,
    patience_ms: u64,
}

impl Body<'_> {
    /// Sends `bytes`, if there are any.
    pub fn piece(&self, bytes: &[u8]) -> Result<(), Ended> {
        if !self.is_chunked || bytes.is_empty() {
            return self.write(bytes);
        }
        self.write(&[format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat())
    }

    /// Sends `bytes` as a frame of `stream`.
    pub fn frame(&self, stream: u8, bytes: &[u8]) -> Result<(), Ended> {
        self.piece(&frames::frame(stream, bytes))
    }

    /// Sends what the agent itself has to say, as a frame of JSON.
    pub fn tell(&self, news: &impl serde::Serialize) -> Result<(), Ended> {
        self.frame(frames::SERVER, &serde_json::to_vec(news)?)
    }

    fn write(&self, bytes: &[u8]) -> Result<(), Ended> {
        Ok(self.line.send_within(bytes, self.patience_ms)?)
    }
}
