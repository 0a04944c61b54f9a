//! Commands in a container: made, then begun on a connection that becomes their output.

use std::io::{self, Chain, Cursor, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::transport::{ApiRequest, TimeoutClass, Transport};
use super::{Flavor, url};
use crate::domain::fault::{EngineError, EngineErrorKind};
use crate::domain::names::ContainerId;
use crate::domain::output::{Attach, Input, Output, Size};
use crate::engine::exec::{self, CALL, ExecInput};
use crate::limits::{
    ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, EXEC_START_MS, LOG_CHUNK_BYTES,
};
use crate::os::clock;
use crate::os::frames::{self, Frames};

/// Engines end a command whose input has Ctrl-P Ctrl-Q in it, and that cannot be turned off. These
/// are keys that nobody types.
const DETACH_KEYS: &str = "ctrl-^,ctrl-_,ctrl-],ctrl-@,ctrl-^,ctrl-],ctrl-_,ctrl-^";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct CreateExecRequest<'a> {
    attach_stdin: bool,
    attach_stdout: bool,
    attach_stderr: bool,
    tty: bool,
    detach_keys: &'static str,
    cmd: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StartExecRequest {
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
struct CreateExecResponse {
    id: String,
}

/// How a command is.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ExecState {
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
    phase: ExecPhase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExecPhase {
    /// It wrote nothing yet.
    NoOutputYet,
    /// It writes.
    Streaming,
    /// It was not begun, and its exit code is this.
    FailedToStart(i32),
    /// Its output has ended.
    OutputClosed,
    Finished,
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
) -> Result<Exec, EngineError> {
    let target = format!("{}/exec", url::container(container.as_str()));
    let (attach_stdin, tty) = (attach.has_input, attach.terminal.is_some());
    let create = CreateExecRequest {
        attach_stdin,
        attach_stdout: true,
        attach_stderr: true,
        tty,
        detach_keys: DETACH_KEYS,
        cmd: command,
    };
    // Nobody waits for a command as long as for a container.
    let request = ApiRequest::post(CALL, container.as_str(), target)
        .json(&create)?
        .with_timeout_class(TimeoutClass::Read);
    let reply = transport.call(&request)?;
    let created: CreateExecResponse = match reply.status {
        201 => reply.json(&request)?,
        status => return Err(reply.to_error(error_kind(status), &request)),
    };
    let target = format!("/exec/{}/start", url::escape(&created.id));
    let (rows, columns) = attach.terminal.map(|size| (size.rows, size.columns)).unzip();
    let console_size = rows.zip(columns).map(Into::into);
    let start = StartExecRequest { detach: false, tty, console_size, rows, columns };
    let request = ApiRequest::post(CALL, container.as_str(), target).json(&start)?;
    let (buffered, stream) = transport.upgrade(&request, error_kind)?;
    let exec = Exec {
        transport: Arc::clone(transport),
        container: container.clone(),
        id: created.id,
        output: Frames::new(Cursor::new(buffered).chain(stream)),
        attach,
        phase: ExecPhase::NoOutputYet,
    };
    if transport.flavor() == Flavor::Docker {
        exec.wait_for_process()?;
    }
    if let Some(size) = attach.terminal {
        // It may have ended already.
        let _ = resize(transport, &exec.id, size);
    }
    Ok(exec)
}

fn resize(transport: &Transport, id: &str, size: Size) -> Result<(), EngineError> {
    let target = format!("/exec/{}/resize?h={}&w={}", url::escape(id), size.rows, size.columns);
    transport
        .call(
            &ApiRequest::post("resize terminal of", id, target)
                .with_timeout_class(TimeoutClass::Read),
        )
        .map(drop)
}

fn error_kind(status: u16) -> EngineErrorKind {
    match status {
        400 => EngineErrorKind::InvalidSpec,
        404 => EngineErrorKind::ContainerNotFound,
        409 => EngineErrorKind::Conflict,
        _ => EngineErrorKind::Transient,
    }
}

impl Exec {
    /// Docker gives the connection over before it asks the runtime, which may hang.
    fn wait_for_process(&self) -> Result<(), EngineError> {
        let (deadline_ms, mut pause_ms) =
            (clock::boot_ms() + EXEC_START_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS);
        loop {
            let state = self.inspect()?;
            if state.pid != 0 || state.exit_code.is_some() {
                return Ok(());
            }
            if clock::boot_ms() >= deadline_ms {
                let message = "timed out waiting for the container runtime to start the command";
                return Err(EngineError::new(
                    EngineErrorKind::Timeout,
                    CALL,
                    self.container.as_str(),
                    message,
                ));
            }
            thread::park_timeout(Duration::from_millis(pause_ms));
            pause_ms = (pause_ms + ENGINE_STATE_LAG_POLL_INTERVAL_MS).min(ENGINE_STATE_LAG_MS);
        }
    }

    fn stream(&mut self) -> &UnixStream {
        self.output.source().get_ref().1
    }

    fn read_chunk(&mut self, buffer: &mut [u8]) -> io::Result<Option<(u8, usize)>> {
        let read = match self.attach.terminal {
            None => self.output.next(buffer),
            Some(_) => {
                let count = self.output.source().read(buffer);
                count.map(|count| (count > 0).then_some((frames::OUT, count)))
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

    fn inspect(&self) -> Result<ExecState, EngineError> {
        let target = format!("/exec/{}/json", url::escape(&self.id));
        let request = ApiRequest::get("inspect exec in", self.container.as_str(), target);
        let reply = self.transport.call(&request)?;
        match reply.status {
            200 => reply.json(&request),
            status => Err(reply.to_error(error_kind(status), &request)),
        }
    }

    /// Reads on; `None`: nothing within `wait`, or the output has ended.
    fn read(&mut self, wait: Duration) -> Result<Option<Output>, EngineError> {
        let mut buffer = vec![0; LOG_CHUNK_BYTES];
        // Zero would mean for ever.
        let read = self
            .stream()
            .set_read_timeout(Some(wait.max(Duration::from_millis(1))))
            .and_then(|()| self.read_chunk(&mut buffer));
        match read {
            Ok(Some((stream, count))) => {
                buffer.truncate(count);
                self.classify_output(stream, buffer).map(Some)
            }
            Ok(None) => {
                if !matches!(self.phase, ExecPhase::FailedToStart(_)) {
                    self.phase = ExecPhase::OutputClosed;
                }
                Ok(None)
            }
            Err(error) if is_retryable(&error) => Ok(None),
            Err(error) => {
                let message = format!("the connection to the engine was lost: {error}");
                Err(EngineError::new(
                    EngineErrorKind::Unreachable,
                    CALL,
                    self.container.as_str(),
                    message,
                ))
            }
        }
    }

    /// Docker says on standard output, too, why it could not begin.
    fn classify_output(&mut self, stream: u8, bytes: Vec<u8>) -> Result<Output, EngineError> {
        if self.phase == ExecPhase::NoOutputYet {
            self.phase = ExecPhase::Streaming;
            if self.transport.flavor() == Flavor::Docker {
                let state = self.inspect()?;
                if !state.running && state.pid == 0 {
                    let code = exec::start_failure_exit_code(&String::from_utf8_lossy(&bytes));
                    self.phase = ExecPhase::FailedToStart(code);
                }
            }
        }
        let failed_to_start = matches!(self.phase, ExecPhase::FailedToStart(_));
        Ok(if stream == frames::OUT && !failed_to_start {
            Output::Out(bytes)
        } else {
            Output::Err(bytes)
        })
    }
}

fn is_retryable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> Result<Option<Output>, EngineError> {
        let deadline_ms = clock::boot_ms_after(wait);
        if matches!(self.phase, ExecPhase::NoOutputYet | ExecPhase::Streaming) {
            let read = self.read(wait)?;
            if read.is_some() || matches!(self.phase, ExecPhase::NoOutputYet | ExecPhase::Streaming)
            {
                return Ok(read);
            }
        }
        if let ExecPhase::FailedToStart(code) = self.phase {
            self.phase = ExecPhase::Finished;
            return Ok(Some(Output::Exited(code)));
        }
        // What closed its output may go on.
        let mut pause_ms = ENGINE_STATE_LAG_POLL_INTERVAL_MS;
        loop {
            let state = self.inspect()?;
            if !state.running {
                self.phase = ExecPhase::Finished;
                return Ok(Some(Output::Exited(state.exit_code.unwrap_or_default())));
            }
            let remaining_ms = deadline_ms.saturating_sub(clock::boot_ms());
            if remaining_ms == 0 {
                return Ok(None);
            }
            thread::park_timeout(Duration::from_millis(pause_ms.min(remaining_ms)));
            pause_ms *= 2;
        }
    }

    fn take_input(&mut self) -> Option<ExecInput> {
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

    fn kill(&mut self) -> Result<(), EngineError> {
        if self.phase == ExecPhase::Finished {
            return Ok(());
        }
        let deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        let mut state = self.inspect()?;
        // Docker may hand on the first words of a command before it notes its process.
        while state.running && state.pid == 0 && clock::boot_ms() < deadline_ms {
            thread::park_timeout(Duration::from_millis(ENGINE_STATE_LAG_POLL_INTERVAL_MS));
            state = self.inspect()?;
        }
        if state.running && state.pid != 0 {
            exec::kill_session(&self.container, state.pid)?;
        }
        self.phase = ExecPhase::Finished;
        Ok(())
    }
}

impl Drop for Exec {
    fn drop(&mut self) {
        // Whoever wants to know whether it worked has asked.
        let _ = exec::Exec::kill(self);
        // Whoever feeds it has the connection too.
        let _ = self.stream().shutdown(Shutdown::Both);
    }
}
