//! Commands in containers: their output to the client, its keys to them, and which there are.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::backend::{Backend, Feed, Running};
use super::body;
use super::guard::incoming::{Arriving, Incoming};
use super::guard::line::Line;
use super::reply::{ApiError, Code, Reply};
use super::select::select;
use super::stream::{Body, Call, Ended, FRAMES};
use super::wire::{Done, ExecBody, ExecControl, ExecEnd, List, Session};
use crate::domain::fault::FaultKind;
use crate::domain::names::Uid;
use crate::domain::output::{Attach, Input, Output, Size};
use crate::domain::view::{State, View};
use crate::limits;
use crate::os::frames::{self, Frames};
use crate::os::{doing, thread};

/// A terminal of which nobody says how large it is.
const USUAL: Size = Size { columns: 80, rows: 24 };
/// The key that ends the input of a terminal.
const CONTROL_D: u8 = 4;

/// The commands that run, by the numbers of their requests.
#[derive(Debug, Default)]
pub struct Sessions(Mutex<BTreeMap<u64, Open>>);

/// One of them: its workload, how it is listed, and its client.
type Open = (Uid, Session, Arc<Line>);

impl Sessions {
    /// Those of the workload `name`.
    ///
    /// # Errors
    /// There is no such workload.
    pub fn list(&self, backend: &dyn Backend, name: &str) -> Result<Reply, ApiError> {
        let uid = select(&backend.workloads(), name)?.uid.clone();
        let all = self.0.lock();
        let own = all.values().filter(|(of, ..)| *of == uid);
        Ok(Reply::json(200, &List { items: own.map(|(_, session, _)| session.clone()).collect() }))
    }

    /// Ends one of them, with all that it started.
    ///
    /// # Errors
    /// There is no such workload or session.
    pub fn end(&self, backend: &dyn Backend, name: &str, id: u64) -> Result<Reply, ApiError> {
        let view = select(&backend.workloads(), name)?.clone();
        let key = &view.declared.key;
        let all = self.0.lock();
        let Some((_, _, line)) = all.get(&id).filter(|(of, ..)| *of == view.uid) else {
            return Err(ApiError::not_found(format!(
                "{key} has no session {id}; it may have ended"
            )));
        };
        line.over.cancel();
        Ok(Reply::json(200, &Done { message: format!("session {id} of {key} is being ended") }))
    }
}

/// A session is listed as long as this is held.
struct Listed<'a>(&'a Sessions, u64);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Runs the command that is in the body.
///
/// # Errors
/// The body has none, there is no such workload, it does not run, and the engine's.
pub(super) fn run(
    call: &Call,
    name: &str,
    mut incoming: Incoming<Arriving>,
) -> Result<(), ApiError> {
    let asked = body::command(&body::read(&mut incoming)?)?;
    if asked.stdin && !call.head.upgrades {
        return Err(ApiError::invalid(
            "stdin needs the connection itself: send `Connection: Upgrade` and `Upgrade: tcp`",
        ));
    }
    let view = select(&call.backend().workloads(), name)?.clone();
    let size = size(asked.cols, asked.rows).unwrap_or(USUAL);
    let attach = Attach { has_input: asked.stdin, terminal: asked.tty.then_some(size) };
    let (command, feed) = begin(call, &view, &asked, attach)?;
    if let Some(feed) = feed.filter(|_| call.head.upgrades) {
        let (line, places) = (Arc::clone(call.line), Arc::clone(call.places));
        let typed = io::Cursor::new(incoming.into_source().rest()).chain(Typed(line));
        let hand_on = move || {
            // Its end is that of the connection, or of the command: the other thread sees both.
            let _ = hand_on(typed, feed, attach);
            drop(places);
        };
        thread::spawn("api-input", hand_on).map_err(no_thread)?;
    }
    let ExecBody { command: words, tty, .. } = asked;
    let (id, started_at) = (call.number, call.backend().now().wall_ms);
    let session = Session { id, command: words, tty, caller: doing::now().caller, started_at };
    let sessions = &call.shared.sessions;
    sessions.0.lock().insert(id, (view.uid.clone(), session, Arc::clone(call.line)));
    let _listed = Listed(sessions, id);
    call.send(FRAMES, |body| send(call, body, command));
    call.line.over.cancel();
    Ok(())
}

fn size(columns: u16, rows: u16) -> Option<Size> {
    (columns > 0 && rows > 0).then_some(Size { columns, rows })
}

fn no_thread(error: io::Error) -> ApiError {
    ApiError::new(Code::Unavailable, format!("the agent gets no further thread: {error}"))
}

/// Has the command begun, on a thread of its own: the engine is asked several things for that, and
/// each may take long. One that begins after all is ended at once.
fn begin(
    call: &Call,
    view: &View,
    asked: &ExecBody,
    attach: Attach,
) -> Result<(Running, Option<Feed>), ApiError> {
    let key = &view.declared.key;
    let idle = || {
        let is_paused = view.state == State::FailedUnknown;
        let why = if is_paused { "is paused, or in a state like that" } else { "does not run" };
        ApiError::new(Code::Conflict, format!("{key} {why}, so nothing can be run in it"))
    };
    let late = || {
        let seconds = limits::EXEC_START_MS / 1_000;
        let text = format!("the engine did not begin the command in {key} within {seconds} s");
        ApiError::new(Code::ExecStartTimeout, text)
    };
    let container = view.container.clone().ok_or_else(idle)?;
    let (backend, places) = (Arc::clone(&call.shared.backend), Arc::clone(call.places));
    let (words, (tell, told)) = (asked.command.clone(), crossbeam_channel::bounded(0));
    let ask = move || drop((tell.send(backend.exec(&container, &words, attach)), places));
    thread::spawn("api-exec", ask).map_err(no_thread)?;
    match told.recv_timeout(Duration::from_millis(limits::EXEC_START_MS)) {
        Ok(begun) => begun.map_err(|fault| match fault.kind {
            FaultKind::NoContainer | FaultKind::Conflict => idle(),
            FaultKind::Timeout => late(),
            _ => fault.into(),
        }),
        Err(error) if error.is_timeout() => Err(late()),
        Err(_) => Err(ApiError::bug(&call.head.method, &call.head.target)),
    }
}

fn send(call: &Call, body: &Body, mut command: Running) -> Result<(), Ended> {
    let tick = Duration::from_millis(limits::EXEC_TICK_MS);
    let (exit_code, error) = loop {
        if call.backend().stopping() {
            break (None, "the agent is stopping".to_owned());
        } else if call.is_over() {
            break (None, "its session was ended".to_owned());
        }
        match command(tick) {
            Ok(None) => {}
            Ok(Some(Output::Out(bytes))) => body.frame(frames::OUT, &bytes)?,
            Ok(Some(Output::Err(bytes))) => body.frame(frames::ERR, &bytes)?,
            Ok(Some(Output::Ended(code))) => break (Some(code), String::new()),
            Err(fault) => break (None, fault.to_string()),
        }
    };
    // Who hears of its end finds nothing of it any more.
    drop(command);
    body.tell(&ExecEnd { exit_code, error })
}

/// What a client sends, whenever it likes.
struct Typed(Arc<Line>);

impl Read for Typed {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        self.0.receive(room, u64::MAX)
    }
}

/// Hands the frames of a client on to its command.
fn hand_on(typed: impl Read, mut feed: Feed, attach: Attach) -> io::Result<()> {
    let mut typed = Frames::new(typed);
    while let Some((stream, bytes)) = typed.whole(limits::LOG_CHUNK_BYTES)? {
        if stream == frames::IN {
            feed(Input::Bytes(bytes))?;
            continue;
        }
        let ExecControl { cols, rows, eof } = serde_json::from_slice(&bytes)?;
        if let Some(size) = size(cols, rows).filter(|_| attach.terminal.is_some()) {
            // Keys count for more than a size.
            let _ = feed(Input::Resized(size));
        }
        if eof && attach.has_input {
            // Engines would close a terminal as a whole.
            let has_terminal = attach.terminal.is_some();
            feed(if has_terminal { Input::Bytes(vec![CONTROL_D]) } else { Input::End })?;
        }
    }
    Ok(())
}
