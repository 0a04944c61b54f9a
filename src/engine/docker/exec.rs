//! Runs commands in a container through the Docker exec API. The exec is created first, and then
//! started on a connection that is upgraded to carry its input and output.

use std::io::ErrorKind::{ConnectionReset, Interrupted, WouldBlock};
use std::io::{self, Chain, Cursor, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::transport::{ApiRequest, ErrorKinds, TimeoutClass, Transport};
use super::wire::IdResponse;
use super::{Flavor, url};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::{
    Conflict, ContainerNotFound, InvalidSpec, Unreachable,
};
use crate::domain::runtime::{Attach, EngineError, EngineResult, ExecCommand, Input, Output, Size};
use crate::engine::exec::{self, CALL, ExecInput};
use crate::limits::{
    ENGINE_STATE_LAG_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS, EXEC_START_MS, LOG_CHUNK_BYTES,
};
use crate::os::cancel::Cancel;
use crate::os::clock;
use crate::os::http::stdcopy::{self, Frames};

/// A detach key sequence that no user will type. Docker and Podman end an exec session when its
/// input contains the detach keys (Ctrl-P Ctrl-Q by default), and this cannot be disabled.
pub(super) const DETACH_KEYS: &str = "ctrl-^,ctrl-_,ctrl-],ctrl-@,ctrl-^,ctrl-],ctrl-_,ctrl-^";

pub(super) const ERRORS: ErrorKinds =
    &[(400, InvalidSpec), (404, ContainerNotFound), (409, Conflict)];

/// The state of an exec command, from `GET /exec/{id}/json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ExecState {
    #[serde(default)]
    running: bool,
    /// The exec command's exit code, or null while it is running.
    exit_code: Option<i32>,
    /// The exec command's PID on the host. It is 0 if the command has not started and, on Podman,
    /// also after it has exited.
    #[serde(default)]
    pid: u32,
}

/// A command running in a container through the Docker or Podman exec API.
pub(super) struct Exec {
    transport: Arc<Transport>,
    container: ContainerId,
    id: String,
    output: Frames<Chain<Cursor<Vec<u8>>, UnixStream>>,
    /// Whether the exec command has stdin and a terminal. With a terminal, Docker sends the output
    /// as raw bytes and not as stdout and stderr frames.
    attach: Attach,
    phase: ExecPhase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExecPhase {
    /// The exec command has not written any output yet.
    NoOutputYet,
    /// The exec command has written output, and its output is still open.
    Streaming,
    /// The exec command failed to start, and is reported with this exit code.
    FailedToStart(i32),
    /// The exec command's output has closed, but the command may still be running.
    OutputClosed,
    Finished,
}

/// Starts `command` in a container through the Docker exec API. See
/// [`Engine::exec`](crate::engine::Engine::exec) for the errors.
pub(super) fn start(
    transport: &Arc<Transport>,
    container: &ContainerId,
    command: &ExecCommand,
    attach: Attach,
) -> EngineResult<Exec> {
    let target = format!("{}/exec", url::container(container.as_str()));
    let tty = attach.terminal.is_some();
    let mut create = json!({
        "AttachStdin": attach.has_input,
        "AttachStdout": true,
        "AttachStderr": true,
        "Tty": tty,
        "DetachKeys": DETACH_KEYS,
        "Cmd": command.args,
        "User": command.user,
        "Env": Some(command.env_entries()).filter(|env| !env.is_empty()),
        "WorkingDir": command.working_dir,
    });
    if command.privileged {
        create["Privileged"] = true.into();
    }
    // Create the exec with the short timeout of read-only calls, because a caller expects an exec
    // command to start faster than a container.
    let request = ApiRequest::post(CALL, container.as_str(), target).json(create);
    let request = request.with_timeout_class(TimeoutClass::Read);
    let created: IdResponse =
        transport.call(&request)?.check(&request, &[201], ERRORS)?.json(&request)?;
    let target = format!("/exec/{}/start", url::escape(&created.id));
    let (rows, columns) = attach.terminal.map(|size| (size.rows, size.columns)).unzip();
    // Docker 23 and later take the initial terminal size as `ConsoleSize`, and Podman as `h` and
    // `w`.
    let size = rows.zip(columns);
    let start = json!({"Detach": false, "Tty": tty, "ConsoleSize": size, "h": rows, "w": columns});
    let request = ApiRequest::post(CALL, container.as_str(), target).json(start);
    let (buffered, stream) = transport.upgrade(&request, ERRORS)?;
    let exec = Exec {
        transport: Arc::clone(transport),
        container: container.clone(),
        id: created.id,
        output: Frames::new(Cursor::new(buffered).chain(stream)),
        attach,
        phase: ExecPhase::NoOutputYet,
    };
    if transport.flavor == Flavor::Docker {
        exec.wait_for_process()?;
    }
    if let Some(size) = attach.terminal {
        // Ignore errors from resizing the terminal: the exec command may have exited already.
        let _ = resize(transport, &exec.path(), size);
    }
    Ok(exec)
}

/// Resizes the terminal of the exec command or container that has the API path `path`.
pub(super) fn resize(transport: &Transport, path: &str, size: Size) -> EngineResult<()> {
    let target = format!("{path}/resize?h={}&w={}", size.rows, size.columns);
    let request = ApiRequest::post("resize terminal of", path, target);
    transport.call(&request.with_timeout_class(TimeoutClass::Read)).map(drop)
}

/// Returns a handle that writes stdin to `stream` and resizes the terminal, for the exec command or
/// container at the API path `path`.
pub(super) fn input_writer(
    transport: Arc<Transport>,
    path: String,
    stream: &UnixStream,
) -> io::Result<ExecInput> {
    let mut stream = stream.try_clone()?;
    // Writes to stdin have no timeout, because the command may take arbitrarily long to read its
    // input.
    stream.set_write_timeout(None)?;
    Ok(Box::new(move |input| match input {
        Input::Bytes(bytes) => stream.write_all(&bytes),
        Input::End => stream.shutdown(Shutdown::Write),
        Input::Resized(size) => resize(&transport, &path, size).map_err(io::Error::other),
    }))
}

impl Exec {
    fn path(&self) -> String {
        format!("/exec/{}", url::escape(&self.id))
    }

    /// Waits until the command's process has started. Docker upgrades the connection before it
    /// calls the container runtime, which can hang.
    fn wait_for_process(&self) -> EngineResult<()> {
        let (deadline_ms, mut pause_ms) =
            (clock::boot_ms() + EXEC_START_MS, ENGINE_STATE_LAG_POLL_INTERVAL_MS);
        loop {
            let state = self.inspect()?;
            if state.pid != 0 || state.exit_code.is_some() {
                return Ok(());
            }
            if clock::boot_ms() >= deadline_ms {
                return Err(exec::start_timeout(&self.container));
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
                count.map(|count| (count > 0).then_some((stdcopy::OUT, count)))
            }
        };
        // A connection reset while reading an exec command's output means that the command exited
        // without reading all of its input.
        let is_reset = matches!(&read, Err(error) if error.kind() == ConnectionReset);
        if is_reset && self.attach.has_input { Ok(None) } else { read }
    }

    fn inspect(&self) -> EngineResult<ExecState> {
        let target = format!("/exec/{}/json", url::escape(&self.id));
        let request = ApiRequest::get("inspect exec in", self.container.as_str(), target);
        self.transport.call(&request)?.check(&request, &[200], ERRORS)?.json(&request)
    }

    /// Reads the next chunk of the command's output. Returns `None` if nothing arrives within
    /// `wait` or the output has closed.
    fn read(&mut self, wait: Duration) -> EngineResult<Option<Output>> {
        let mut buffer = vec![0; LOG_CHUNK_BYTES];
        // Use at least 1 ms, because a socket timeout of zero would mean no timeout.
        let timeout_set = self.stream().set_read_timeout(Some(wait.max(Duration::from_millis(1))));
        match timeout_set.and_then(|()| self.read_chunk(&mut buffer)) {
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
            Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => Ok(None),
            Err(error) => {
                let message = format!("the connection to the engine was lost: {error}");
                Err(EngineError::new(Unreachable, CALL, self.container.as_str(), message))
            }
        }
    }

    /// Classifies a chunk of an exec command's output as stdout or stderr. If the command fails to
    /// start, Docker writes the reason to stdout; this function reports that text as stderr.
    fn classify_output(&mut self, stream: u8, bytes: Vec<u8>) -> EngineResult<Output> {
        if self.phase == ExecPhase::NoOutputYet {
            self.phase = ExecPhase::Streaming;
            if self.transport.flavor == Flavor::Docker {
                let state = self.inspect()?;
                if !state.running && state.pid == 0 {
                    let code = exec::start_failure_exit_code(&String::from_utf8_lossy(&bytes));
                    self.phase = ExecPhase::FailedToStart(code);
                }
            }
        }
        let is_stdout = stream == stdcopy::OUT && self.phase == ExecPhase::Streaming;
        Ok(if is_stdout { Output::Out(bytes) } else { Output::Err(bytes) })
    }
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> EngineResult<Option<Output>> {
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
        // An exec command can keep running after closing its output, so poll the engine until the
        // command exits.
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

    fn wait_until_ready(&mut self, cancel: &Cancel, timeout: Duration) {
        if matches!(self.phase, ExecPhase::NoOutputYet | ExecPhase::Streaming) {
            cancel.wait_readable(&[self.stream().as_fd()], timeout);
        }
    }

    fn take_input(&mut self) -> Option<ExecInput> {
        if self.attach == Attach::default() {
            return None;
        }
        input_writer(Arc::clone(&self.transport), self.path(), self.stream()).ok()
    }

    fn kill(&mut self) -> EngineResult<()> {
        if self.phase == ExecPhase::Finished {
            return Ok(());
        }
        let deadline_ms = clock::boot_ms() + ENGINE_STATE_LAG_MS;
        let mut state = self.inspect()?;
        // Wait for the exec command's PID: Docker can forward the command's first output before
        // recording the PID.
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
        // Ignore errors from killing the exec command: a caller that needs the result calls `kill`
        // before dropping it.
        let _ = exec::Exec::kill(self);
        // Shut the exec's socket down explicitly, because the stdin writer holds a clone of it.
        let _ = self.stream().shutdown(Shutdown::Both);
    }
}
