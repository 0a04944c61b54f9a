//! Runs commands in a container through containerd's native task service. The CRI is not used,
//! because it either returns all output after the command has exited or streams it through a
//! separate HTTP server.
//!
//! Input and output go through FIFOs, which are unlinked as soon as both sides have opened them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::stat::Mode;
use serde_json::{Value, json};

use super::client::{Client, Rpc};
use super::grpc::{Code, Status};
use super::wire::containerd;
use super::{capabilities, runtime_spec, user};
use crate::domain::ids::ContainerId;
use crate::domain::runtime::EngineErrorKind::{
    self, Conflict, ContainerNotFound, InvalidResponse, InvalidSpec, Timeout, Transient,
};
use crate::domain::runtime::{Attach, EngineError, EngineResult, ExecCommand, Input, Output, Size};
use crate::engine::exec::{self, CALL, ExecInput, OutputPipes};
use crate::os::cancel::Cancel;
use crate::os::{cgroup, clock, ffi, random};

const EXEC: &str = "/containerd.services.tasks.v1.Tasks/Exec";
const START: &str = "/containerd.services.tasks.v1.Tasks/Start";
const WAIT: &str = "/containerd.services.tasks.v1.Tasks/Wait";
const DELETE: &str = "/containerd.services.tasks.v1.Tasks/DeleteProcess";
const RESIZE: &str = "/containerd.services.tasks.v1.Tasks/ResizePty";
const CLOSE: &str = "/containerd.services.tasks.v1.Tasks/CloseIO";
/// containerd's type URL for an OCI runtime process specification.
const PROCESS_TYPE_URL: &str = "types.containerd.io/opencontainers/runtime-spec/1/Process";

/// The minimum time to wait for an exec's exit code or final output when either is about to arrive.
const MIN_WAIT: Duration = Duration::from_millis(100);

/// A command running in a containerd container.
pub(super) struct Exec {
    client: Arc<Client>,
    container: ContainerId,
    id: String,
    /// The host PID of the command executed in the container, or 0 if the command was not started.
    pid: u32,
    /// The reason why the command failed to start, kept until it has been returned as stderr
    /// output.
    start_error: Option<Status>,
    outputs: OutputPipes,
    input: Option<ExecInput>,
    /// The read end of the stdin FIFO. Keeping it open preserves written input until containerd's
    /// shim has opened the FIFO.
    _stdin_reader: Option<File>,
    exit_code: Option<i32>,
    is_finished: bool,
}

/// Starts `command` in a running containerd container. See
/// [`Engine::exec`](crate::engine::Engine::exec) for the errors.
pub(super) fn start(
    client: &Arc<Client>,
    container: &ContainerId,
    command: &ExecCommand,
    attach: Attach,
) -> EngineResult<Exec> {
    let process = process_spec(client, container, command, attach.terminal)?;
    let io_error = |error: io::Error| {
        let message = format!("failed to set up stdin and stdout: {error}");
        EngineError::new(Transient, CALL, container.as_str(), message)
    };
    let id = format!("bargee-{:016x}", random::number().map_err(io_error)?);
    let fifo_dir = FifoDir::new(&client.socket, &id).map_err(io_error)?;
    let terminal = attach.terminal.is_some();
    let create_fifo =
        |name, is_needed| if is_needed { fifo_dir.create(name) } else { Ok(Default::default()) };
    let (stdin, stdin_reader) = create_fifo("in", attach.has_input).map_err(io_error)?;
    let (stdout, out) = create_fifo("out", true).map_err(io_error)?;
    let (stderr, err) = create_fifo("err", !terminal).map_err(io_error)?;
    let stdin_writer = stdin_reader.as_ref().map(|_| OpenOptions::new().write(true).open(&stdin));
    let stdin_writer = stdin_writer.transpose().map_err(io_error)?;
    let request = containerd::ExecProcessRequest {
        container_id: container.to_string(),
        stdin,
        stdout,
        stderr,
        terminal,
        spec: Some(process),
        exec_id: id.clone(),
    };
    let rpc = Rpc::write(CALL, container.as_str(), EXEC);
    let timeout = client.timeouts.read;
    if let Err(status) = client.call_with_timeout::<()>(&rpc, &request, timeout)? {
        return Err(rpc.status_error(error_kind(&status), status));
    }
    // From here on, dropping `exec` deletes the exec process from containerd.
    let mut exec = Exec {
        client: client.clone(),
        container: container.clone(),
        input: (attach != Attach::default())
            .then(|| input_writer(client, container, &id, stdin_writer)),
        _stdin_reader: stdin_reader,
        id,
        pid: 0,
        start_error: None,
        outputs: OutputPipes([out, err]),
        exit_code: None,
        is_finished: false,
    };
    match exec.call::<containerd::StartResponse>(START, None)? {
        Ok(started) => exec.pid = started.pid,
        Err(status) if status.code == Code::Unknown => {
            exec.exit_code = Some(exec::start_failure_exit_code(&status.message));
            exec.start_error = Some(status);
            exec.outputs = OutputPipes::default();
        }
        Err(status) => return Err(rpc.status_error(error_kind(&status), status)),
    }
    Ok(exec)
}

fn input_writer(
    client: &Arc<Client>,
    container: &ContainerId,
    id: &str,
    mut stdin_writer: Option<File>,
) -> ExecInput {
    let (client, container, id) = (client.clone(), container.clone(), id.to_owned());
    Box::new(move |input| {
        let (container_id, exec_id) = (container.to_string(), id.clone());
        let rpc_for = |method| Rpc::read(CALL, container.as_str(), method);
        let response = match input {
            Input::Bytes(bytes) => {
                return stdin_writer.as_mut().map_or(Ok(()), |writer| writer.write_all(&bytes));
            }
            Input::End => {
                stdin_writer = None;
                let request = containerd::CloseIoRequest { container_id, exec_id, stdin: true };
                client.call::<()>(&rpc_for(CLOSE), &request)
            }
            Input::Resized(Size { columns, rows }) => {
                let (width, height) = (columns.into(), rows.into());
                let request = containerd::ResizePtyRequest { container_id, exec_id, width, height };
                client.call::<()>(&rpc_for(RESIZE), &request)
            }
        };
        // Ignore an error status: containerd only rejects closing stdin or resizing the terminal if
        // the command has already exited.
        response.map(drop).map_err(io::Error::other)
    })
}

/// Builds the OCI process specification for an exec command. Copies the container's process
/// specification, then applies the command's arguments and its other overrides.
fn process_spec(
    client: &Client,
    container: &ContainerId,
    command: &ExecCommand,
    terminal: Option<Size>,
) -> EngineResult<containerd::Any> {
    let rpc = Rpc::read(CALL, container.as_str(), EXEC);
    let invalid_response =
        || rpc.error(InvalidResponse, "the container's OCI spec has no valid process section");
    let (_, mut spec) = runtime_spec::read(client, &rpc)?;
    let process =
        spec.get_mut("process").and_then(Value::as_object_mut).ok_or_else(invalid_response)?;
    process.insert("args".to_owned(), command.args.clone().into());
    if let Some(dir) = &command.working_dir {
        process.insert("cwd".to_owned(), dir.as_str().into());
    }
    if let Some(env) = process.entry("env").or_insert(json!([])).as_array_mut() {
        let is_replaced = |entry: &str| {
            entry.split_once('=').is_some_and(|(name, _)| command.env.contains_key(name))
        };
        env.retain(|entry| !entry.as_str().is_some_and(is_replaced));
        env.extend(command.env_entries().into_iter().map(Value::from));
    }
    if let Some(name) = &command.user {
        let pid = client.inspect(container.as_str())?.map_or(0, |details| details.pid);
        let accounts = user::Accounts::read(container, pid).map_err(|error| {
            let kind = if pid == 0 { Conflict } else { Transient };
            rpc.error(kind, format!("failed to read the container's users and groups: {error}"))
        })?;
        let user = accounts.resolve(name, process.get("user").unwrap_or(&Value::Null));
        process.insert("user".to_owned(), user.map_err(|text| rpc.error(InvalidSpec, text))?);
    }
    if command.privileged {
        let pid = client.inspect(container.as_str())?.map_or(0, |details| details.pid);
        let all = capabilities::available(pid).ok_or_else(|| {
            let kind = if pid == 0 { Conflict } else { Transient };
            rpc.error(kind, "failed to read the capabilities of the container's shim")
        })?;
        let sets = json!({"bounding": all, "effective": all, "permitted": all});
        process.insert("capabilities".to_owned(), sets);
    }
    process.insert("terminal".to_owned(), terminal.is_some().into());
    if let Some(Size { columns, rows }) = terminal {
        process.insert("consoleSize".to_owned(), json!({"width": columns, "height": rows}));
        // Set `TERM` as Docker and Podman do. It is inserted first, so that a value in the
        // container's environment overrides it.
        if let Some(env) = process.get_mut("env").and_then(Value::as_array_mut) {
            env.insert(0, "TERM=xterm".into());
        }
    }
    let value = serde_json::to_vec(process).map_err(|_| invalid_response())?;
    Ok(containerd::Any { type_url: PROCESS_TYPE_URL.to_owned(), value: value.into() })
}

fn error_kind(status: &Status) -> EngineErrorKind {
    match status.code {
        // containerd returns `NotFound` both for a missing container and for one that is not
        // running.
        Code::NotFound => ContainerNotFound,
        Code::FailedPrecondition => Conflict,
        Code::InvalidArgument => InvalidSpec,
        _ => Transient,
    }
}

/// The directory that holds the FIFOs of one exec, removed on drop. It is next to containerd's
/// socket, where containerd's own clients put their FIFOs, because that location is in memory and
/// visible to both processes.
struct FifoDir(PathBuf);

impl FifoDir {
    fn new(socket: &Path, id: &str) -> io::Result<Self> {
        let dir = socket.parent().unwrap_or(Path::new("/")).join("fifo").join(id);
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        Ok(Self(dir))
    }

    /// Creates a FIFO and returns its path and its read end.
    fn create(&self, name: &str) -> io::Result<(String, Option<File>)> {
        let path = self.0.join(name);
        nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
        let flags = nix::fcntl::OFlag::O_NONBLOCK.bits();
        let reader = OpenOptions::new().read(true).custom_flags(flags).open(&path)?;
        let path = path.into_os_string().into_string().map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok((path, Some(reader)))
    }
}

impl Drop for FifoDir {
    fn drop(&mut self) {
        // Ignore errors: the FIFO directory is in memory, so a reboot removes it at the latest.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Exec {
    /// Calls containerd's task service about this exec process, with `wait` as the timeout. The
    /// default is the short read timeout, because callers do not wait as long for a command as for
    /// a container.
    fn call<R: prost::Message + Default>(
        &self,
        method: &'static str,
        wait: Option<Duration>,
    ) -> EngineResult<Result<R, Status>> {
        let rpc = Rpc::write(CALL, self.container.as_str(), method);
        let (container_id, exec_id) = (self.container.to_string(), self.id.clone());
        let request = containerd::ExecProcess { container_id, exec_id };
        self.client.call_with_timeout(&rpc, &request, wait.unwrap_or(self.client.timeouts.read))
    }

    fn is_running(&self) -> bool {
        self.pid != 0
            && cgroup::is_alive_in_container(Path::new("/proc"), self.pid, self.container.as_str())
    }

    /// Returns the command's next output, or `None` if there is none within `wait`.
    fn read_output(&mut self, wait: Duration) -> EngineResult<Option<Output>> {
        self.outputs.read(wait).map_err(|error| {
            let message = format!("failed to read the command's output: {error}");
            EngineError::new(Transient, CALL, self.container.as_str(), message)
        })
    }

    /// Waits for the command to exit and returns its exit code, or `None` on timeout.
    fn wait(&self, wait: Duration) -> EngineResult<Option<i32>> {
        match self.call::<containerd::WaitResponse>(WAIT, Some(wait)) {
            Ok(Ok(exit)) => Ok(Some(i32::try_from(exit.exit_status).unwrap_or(i32::MAX))),
            Ok(Err(status)) if status.code == Code::DeadlineExceeded => Ok(None),
            Ok(Err(status)) => {
                let rpc = Rpc::write(CALL, self.container.as_str(), WAIT);
                Err(rpc.status_error(error_kind(&status), status))
            }
            Err(error) if error.kind == Timeout => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Deletes containerd's record of the exec process.
    fn delete(&mut self) -> EngineResult<()> {
        self.is_finished = true;
        // Ignore an error status, because the exec process may have been deleted already.
        self.call::<()>(DELETE, None).map(drop)
    }
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> EngineResult<Option<Output>> {
        if let Some(start_error) = self.start_error.take() {
            return Ok(Some(Output::Err(format!("{}\n", start_error.message).into_bytes())));
        }
        let deadline_ms = clock::boot_ms_after(wait);
        // The final output of a command executed in a container passes through containerd's shim,
        // and can arrive after the exit code.
        let wait = if self.exit_code.is_some() { wait.max(MIN_WAIT) } else { wait };
        let read = self.read_output(wait)?;
        if read.is_some() {
            return Ok(read);
        }
        // Also check whether the command is still running, because a background process that it
        // started may keep the output open.
        let has_closed = self.outputs.is_closed();
        if self.exit_code.is_none() && (has_closed || !self.is_running()) {
            let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::boot_ms()));
            self.exit_code = self.wait(remaining.max(MIN_WAIT))?;
            if !has_closed {
                return Ok(None);
            }
        }
        let Some(code) = self.exit_code else { return Ok(None) };
        // Deleting the exec process waits a few seconds for the shim to copy the remaining output,
        // so read once more afterward.
        if !self.is_finished {
            self.delete()?;
        }
        Ok(self.read_output(Duration::ZERO)?.or(Some(Output::Exited(code))))
    }

    fn wait_until_ready(&mut self, cancel: &Cancel, timeout: Duration) {
        // Check the process after opening it, because its PID may have been reused.
        if let Some(process) = ffi::open_process(self.pid)
            && self.exit_code.is_none()
            && self.is_running()
        {
            self.outputs.wait_readable(process.as_fd(), cancel, timeout);
        }
    }

    fn take_input(&mut self) -> Option<ExecInput> {
        self.input.take()
    }

    fn kill(&mut self) -> EngineResult<()> {
        if self.is_finished {
            return Ok(());
        }
        if self.is_running() {
            exec::kill_session(&self.container, self.pid)?;
            self.wait(self.client.timeouts.read)?;
        }
        self.delete()
    }
}

impl Drop for Exec {
    fn drop(&mut self) {
        // Ignore errors from killing the exec process: a caller that needs the result calls `kill`
        // before dropping it.
        let _ = exec::Exec::kill(self);
    }
}
