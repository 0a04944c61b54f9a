//! Commands in a container: made, then begun on a connection that becomes their output.

use std::io::{self, Chain, Cursor, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::transport::{Ask, Patience, Transport};
use super::{Flavour, url};
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::ContainerId;
use crate::domain::output::{Attach, Input, Output, Size};
use crate::engine::exec::{self, CALL, Feed};
use crate::limits::{ENGINE_SETTLE_MS, ENGINE_SETTLE_STEP_MS, EXEC_START_MS, LOG_CHUNK_BYTES};
use crate::os::clock;
use crate::os::frames::{self, Frames};

/// Engines end a command whose input has Ctrl-P Ctrl-Q in it, and that cannot be turned off. These
/// are keys that nobody types.
const NO_KEYS: &str = "ctrl-^,ctrl-_,ctrl-],ctrl-@,ctrl-^,ctrl-],ctrl-_,ctrl-^";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Create<'a> {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    tty: bool,
    detach_keys: &'static str,
    cmd: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Start {
    detach: bool,
    tty: bool,
    /// Rows and columns, so that the command has them from its beginning: for Docker since 23.
    #[serde(skip_serializing_if = "Option::is_none")]
    console_size: Option<[u16; 2]>,
    /// The same for Podman.
    #[serde(rename = "h", skip_serializing_if = "Option::is_none")]
    rows: Option<u16>,
    #[serde(rename = "w", skip_serializing_if = "Option::is_none")]
    columns: Option<u16>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Made {
    id: String,
}

/// How a command is.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct State {
    #[serde(default)]
    running: bool,
    /// Null while it runs.
    exit_code: Option<i32>,
    /// Of the host; 0: it was not begun, or with Podman also: it has ended.
    #[serde(default)]
    pid: u32,
}

/// A command of a Docker or Podman.
pub(super) struct Exec {
    transport: Arc<Transport>,
    container: ContainerId,
    id: String,
    output: Frames<Chain<Cursor<Vec<u8>>, UnixStream>>,
    /// With a terminal, what comes is not in frames.
    attach: Attach,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It wrote nothing yet.
    Quiet,
    /// It writes.
    Talking,
    /// It was not begun, and its exit code is this.
    Refused(i32),
    /// Its output has ended.
    Silent,
    Over,
}

/// Runs `command` in a container.
///
/// # Errors
/// As for [`Engine::exec`](crate::engine::Engine::exec).
pub(super) fn start(
    transport: &Arc<Transport>,
    container: &ContainerId,
    command: &[String],
    attach: Attach,
) -> Result<Exec, Fault> {
    let target = format!("{}/exec", url::container(container.as_str()));
    let (attach_stdin, tty) = (attach.has_input, attach.terminal.is_some());
    let create = Create {
        attach_stdin,
        attach_stdout: true,
        attach_stderr: true,
        tty,
        detach_keys: NO_KEYS,
        cmd: command,
    };
    // Nobody waits for a command as long as for a container.
    let ask = Ask::post(CALL, container.as_str(), target).json(&create)?.with(Patience::Read);
    let reply = transport.call(&ask)?;
    let made: Made = match reply.status {
        201 => reply.json(&ask)?,
        status => return Err(reply.fault(kind(status), &ask)),
    };
    let target = format!("/exec/{}/start", url::escape(&made.id));
    let (rows, columns) = attach.terminal.map(|size| (size.rows, size.columns)).unzip();
    let console_size = rows.zip(columns).map(Into::into);
    let start = Start { detach: false, tty, console_size, rows, columns };
    let ask = Ask::post(CALL, container.as_str(), target).json(&start)?;
    let (begun, stream) = transport.upgrade(&ask, kind)?;
    let exec = Exec {
        transport: Arc::clone(transport),
        container: container.clone(),
        id: made.id,
        output: Frames::new(Cursor::new(begun).chain(stream)),
        attach,
        phase: Phase::Quiet,
    };
    if transport.flavour() == Flavour::Docker {
        exec.wait_for_process()?;
    }
    if let Some(size) = attach.terminal {
        // It may have ended already.
        let _ = resize(transport, &exec.id, size);
    }
    Ok(exec)
}

fn resize(transport: &Transport, id: &str, size: Size) -> Result<(), Fault> {
    let target = format!("/exec/{}/resize?h={}&w={}", url::escape(id), size.rows, size.columns);
    transport.call(&Ask::post("resize the terminal of", id, target).with(Patience::Read)).map(drop)
}

fn kind(status: u16) -> FaultKind {
    match status {
        400 => FaultKind::Refused,
        404 => FaultKind::NoContainer,
        409 => FaultKind::Conflict,
        _ => FaultKind::Trouble,
    }
}

impl Exec {
    /// Docker gives the connection over before it asks the runtime, which may hang.
    fn wait_for_process(&self) -> Result<(), Fault> {
        let (until_ms, mut pause_ms) = (clock::boot_ms() + EXEC_START_MS, ENGINE_SETTLE_STEP_MS);
        loop {
            let state = self.look()?;
            if state.pid != 0 || state.exit_code.is_some() {
                return Ok(());
            }
            if clock::boot_ms() >= until_ms {
                let message = "the runtime of the container did not begin it in time";
                return Err(Fault::new(FaultKind::Timeout, CALL, self.container.as_str(), message));
            }
            thread::park_timeout(Duration::from_millis(pause_ms));
            pause_ms = (pause_ms + ENGINE_SETTLE_STEP_MS).min(ENGINE_SETTLE_MS);
        }
    }

    fn stream(&mut self) -> &UnixStream {
        self.output.source().get_ref().1
    }

    fn next_piece(&mut self, room: &mut [u8]) -> io::Result<Option<(u8, usize)>> {
        let read = match self.attach.terminal {
            None => self.output.next(room),
            Some(_) => {
                let amount = self.output.source().read(room);
                amount.map(|amount| (amount > 0).then_some((frames::OUT, amount)))
            }
        };
        match read {
            // It has ended without reading all that it was given.
            Err(error)
                if error.kind() == io::ErrorKind::ConnectionReset && self.attach.has_input =>
            {
                Ok(None)
            }
            read => read,
        }
    }

    fn look(&self) -> Result<State, Fault> {
        let target = format!("/exec/{}/json", url::escape(&self.id));
        let ask = Ask::get("look at a command in", self.container.as_str(), target);
        let reply = self.transport.call(&ask)?;
        match reply.status {
            200 => reply.json(&ask),
            status => Err(reply.fault(kind(status), &ask)),
        }
    }

    /// Reads on; `None`: nothing within `wait`, or the output has ended.
    fn read(&mut self, wait: Duration) -> Result<Option<Output>, Fault> {
        let mut room = vec![0; LOG_CHUNK_BYTES];
        // Zero would mean for ever.
        let read = self
            .stream()
            .set_read_timeout(Some(wait.max(Duration::from_millis(1))))
            .and_then(|()| self.next_piece(&mut room));
        match read {
            Ok(Some((stream, amount))) => {
                room.truncate(amount);
                self.said(stream, room).map(Some)
            }
            Ok(None) => {
                if !matches!(self.phase, Phase::Refused(_)) {
                    self.phase = Phase::Silent;
                }
                Ok(None)
            }
            Err(error) if is_pause(&error) => Ok(None),
            Err(error) => {
                let message = format!("the connection to the engine was lost: {error}");
                Err(Fault::new(FaultKind::Away, CALL, self.container.as_str(), message))
            }
        }
    }

    /// Docker says on standard output, too, why it could not begin.
    fn said(&mut self, stream: u8, words: Vec<u8>) -> Result<Output, Fault> {
        if self.phase == Phase::Quiet {
            self.phase = Phase::Talking;
            if self.transport.flavour() == Flavour::Docker {
                let state = self.look()?;
                if !state.running && state.pid == 0 {
                    let code = exec::code_of_refusal(&String::from_utf8_lossy(&words));
                    self.phase = Phase::Refused(code);
                }
            }
        }
        let is_refused = matches!(self.phase, Phase::Refused(_));
        Ok(if stream == frames::OUT && !is_refused {
            Output::Out(words)
        } else {
            Output::Err(words)
        })
    }
}

fn is_pause(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> Result<Option<Output>, Fault> {
        let until_ms = clock::boot_ms_after(wait);
        if matches!(self.phase, Phase::Quiet | Phase::Talking) {
            let read = self.read(wait)?;
            if read.is_some() || matches!(self.phase, Phase::Quiet | Phase::Talking) {
                return Ok(read);
            }
        }
        if let Phase::Refused(code) = self.phase {
            self.phase = Phase::Over;
            return Ok(Some(Output::Ended(code)));
        }
        // What closed its output may go on.
        let mut pause_ms = ENGINE_SETTLE_STEP_MS;
        loop {
            let state = self.look()?;
            if !state.running {
                self.phase = Phase::Over;
                return Ok(Some(Output::Ended(state.exit_code.unwrap_or_default())));
            }
            let left_ms = until_ms.saturating_sub(clock::boot_ms());
            if left_ms == 0 {
                return Ok(None);
            }
            thread::park_timeout(Duration::from_millis(pause_ms.min(left_ms)));
            pause_ms *= 2;
        }
    }

    fn feed(&mut self) -> Option<Feed> {
        if self.attach == Attach::default() {
            return None;
        }
        let (transport, id) = (Arc::clone(&self.transport), self.id.clone());
        let mut stream = self.stream().try_clone().ok()?;
        // A command reads when it likes.
        stream.set_write_timeout(None).ok()?;
        Some(Box::new(move |input| match input {
            Input::Bytes(bytes) => stream.write_all(&bytes),
            Input::End => stream.shutdown(Shutdown::Write),
            Input::Resized(size) => resize(&transport, &id, size).map_err(io::Error::other),
        }))
    }

    fn end(&mut self) -> Result<(), Fault> {
        if self.phase == Phase::Over {
            return Ok(());
        }
        let until_ms = clock::boot_ms() + ENGINE_SETTLE_MS;
        let mut state = self.look()?;
        // Docker may hand on the first words of a command before it notes its process.
        while state.running && state.pid == 0 && clock::boot_ms() < until_ms {
            thread::park_timeout(Duration::from_millis(ENGINE_SETTLE_STEP_MS));
            state = self.look()?;
        }
        if state.running && state.pid != 0 {
            exec::kill(&self.container, state.pid)?;
        }
        self.phase = Phase::Over;
        Ok(())
    }
}

impl Drop for Exec {
    fn drop(&mut self) {
        // Whoever wants to know whether it worked has asked.
        let _ = exec::Exec::end(self);
        // Whoever feeds it has the connection too.
        let _ = self.stream().shutdown(Shutdown::Both);
    }
}
