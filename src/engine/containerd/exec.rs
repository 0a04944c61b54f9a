//! Commands in a container, by containerd's own service of tasks: the CRI gives all output at once,
//! when it is over, or a terminal over HTTP of a server of its own.
//!
//! The output comes through FIFOs, which are in the file system only until both sides have them.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::stat::Mode;
use serde_json::{Value, json};

use super::calls::Calls;
use super::grpc::{Code, Status};
use super::runtime_spec;
use super::transport::Ask;
use super::wire::own;
use crate::domain::fault::{Fault, FaultKind};
use crate::domain::names::ContainerId;
use crate::domain::output::{Attach, Input, Output, Size};
use crate::engine::exec::{self, CALL, Feed, Outputs};
use crate::os::{cgroup, clock, random};

const EXEC: &str = "/containerd.services.tasks.v1.Tasks/Exec";
const START: &str = "/containerd.services.tasks.v1.Tasks/Start";
const WAIT: &str = "/containerd.services.tasks.v1.Tasks/Wait";
const DELETE: &str = "/containerd.services.tasks.v1.Tasks/DeleteProcess";
const RESIZE: &str = "/containerd.services.tasks.v1.Tasks/ResizePty";
const CLOSE: &str = "/containerd.services.tasks.v1.Tasks/CloseIO";
/// What containerd calls a process of the OCI runtime.
const PROCESS: &str = "types.containerd.io/opencontainers/runtime-spec/1/Process";

/// What is about to come is waited for so long at least.
const LEAST_WAIT: Duration = Duration::from_millis(100);

/// A command of a containerd.
pub(super) struct Exec {
    calls: Calls,
    container: ContainerId,
    id: String,
    /// Of the host; 0: it was not begun.
    pid: u32,
    /// Why it was not begun, until that is told.
    refusal: Option<Status>,
    outputs: Outputs,
    feed: Option<Feed>,
    /// Keeps what is written to its standard input until the shim has opened that.
    _input: Option<File>,
    code: Option<i32>,
    is_over: bool,
}

/// Runs `command` in a container.
///
/// # Errors
/// As for [`Engine::exec`](crate::engine::Engine::exec).
pub(super) fn start(
    calls: &Calls,
    container: &ContainerId,
    command: &[String],
    attach: Attach,
) -> Result<Exec, Fault> {
    let process = process(calls, container, command, attach.terminal)?;
    let trouble = |error: io::Error| {
        let message = format!("no way for its input and output: {error}");
        Fault::new(FaultKind::Trouble, CALL, container.as_str(), message)
    };
    let id = format!("bargee-{:016x}", random::number().map_err(trouble)?);
    let fifos = Fifos::new(calls.transport.socket(), &id).map_err(trouble)?;
    let terminal = attach.terminal.is_some();
    let way = |name, is_wanted| if is_wanted { fifos.make(name) } else { Ok(Default::default()) };
    let (stdin, input) = way("in", attach.has_input).map_err(trouble)?;
    let (stdout, out) = way("out", true).map_err(trouble)?;
    let (stderr, err) = way("err", !terminal).map_err(trouble)?;
    let typed = input.as_ref().map(|_| OpenOptions::new().write(true).open(&stdin));
    let typed = typed.transpose().map_err(trouble)?;
    let request = own::ExecProcessRequest {
        container_id: container.to_string(),
        stdin,
        stdout,
        stderr,
        terminal,
        spec: Some(process),
        exec_id: id.clone(),
    };
    let ask = Ask::write(CALL, container.as_str(), EXEC);
    let patience = calls.transport.timeouts.read;
    if let Err(status) = calls.transport.call_within::<own::Empty>(&ask, &request, patience)? {
        return Err(ask.refused(kind(&status), status));
    }
    // From here on it is forgotten when it is dropped.
    let mut exec = Exec {
        calls: calls.clone(),
        container: container.clone(),
        feed: (attach != Attach::default()).then(|| feed(calls, container, &id, typed)),
        _input: input,
        id,
        pid: 0,
        refusal: None,
        outputs: Outputs([out, err]),
        code: None,
        is_over: false,
    };
    match exec.ask::<own::StartResponse>(START, None)? {
        Ok(started) => exec.pid = started.pid,
        Err(status) if status.code == Code::Unknown => exec.refuse(status),
        Err(status) => {
            return Err(Ask::write(CALL, container.as_str(), START).refused(kind(&status), status));
        }
    }
    Ok(exec)
}

fn feed(calls: &Calls, container: &ContainerId, id: &str, mut typed: Option<File>) -> Feed {
    let (transport, container, id) = (calls.transport.clone(), container.clone(), id.to_owned());
    Box::new(move |input| {
        let (container_id, exec_id) = (container.to_string(), id.clone());
        let ask = |method| Ask::read(CALL, container.as_str(), method);
        let answer = match input {
            Input::Bytes(bytes) => return typed.as_mut().map_or(Ok(()), |to| to.write_all(&bytes)),
            Input::End => {
                typed = None;
                let request = own::CloseIoRequest { container_id, exec_id, stdin: true };
                transport.call::<own::Empty>(&ask(CLOSE), &request)
            }
            Input::Resized(Size { columns, rows }) => {
                let (width, height) = (columns.into(), rows.into());
                let request = own::ResizePtyRequest { container_id, exec_id, width, height };
                transport.call::<own::Empty>(&ask(RESIZE), &request)
            }
        };
        // What it refuses is about a command that has ended.
        answer.map(drop).map_err(io::Error::other)
    })
}

/// A process like that of the container, which does something else.
fn process(
    calls: &Calls,
    container: &ContainerId,
    command: &[String],
    terminal: Option<Size>,
) -> Result<own::Any, Fault> {
    let ask = Ask::read(CALL, container.as_str(), EXEC);
    let garbled =
        || ask.fault(FaultKind::Garbled, "containerd does not say how its process is run");
    let (_, mut spec) = runtime_spec::read(calls, &ask)?;
    let process = spec.get_mut("process").and_then(Value::as_object_mut).ok_or_else(garbled)?;
    process.insert("args".to_owned(), command.into());
    process.insert("terminal".to_owned(), terminal.is_some().into());
    if let Some(Size { columns, rows }) = terminal {
        process.insert("consoleSize".to_owned(), json!({"width": columns, "height": rows}));
        // As Docker and Podman have it. Of two, the later one counts.
        if let Some(env) = process.get_mut("env").and_then(Value::as_array_mut) {
            env.insert(0, "TERM=xterm".into());
        }
    }
    let value = serde_json::to_vec(process).map_err(|_| garbled())?;
    Ok(own::Any { type_url: PROCESS.to_owned(), value: value.into() })
}

fn kind(status: &Status) -> FaultKind {
    match status.code {
        // It says so of a container, and of one that does not run.
        Code::NotFound => FaultKind::NoContainer,
        Code::FailedPrecondition => FaultKind::Conflict,
        Code::InvalidArgument => FaultKind::Refused,
        _ => FaultKind::Trouble,
    }
}

/// FIFOs next to the socket, where containerd's own clients have theirs: a folder that both
/// sides see and that is in memory.
struct Fifos(PathBuf);

impl Fifos {
    fn new(socket: &Path, id: &str) -> io::Result<Self> {
        let folder = socket.parent().unwrap_or(Path::new("/")).join("fifo").join(id);
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        Ok(Self(folder))
    }

    /// Makes one: its path, and the end that reads.
    fn make(&self, name: &str) -> io::Result<(String, Option<File>)> {
        let path = self.0.join(name);
        nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
        let flags = nix::fcntl::OFlag::O_NONBLOCK.bits();
        let end = OpenOptions::new().read(true).custom_flags(flags).open(&path)?;
        let path = path.into_os_string().into_string().map_err(|_| io::ErrorKind::InvalidInput)?;
        Ok((path, Some(end)))
    }
}

impl Drop for Fifos {
    fn drop(&mut self) {
        // In memory, and gone with the next boot at the latest.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Exec {
    /// Asks something of the process; `wait`: for no longer than that. Nobody waits for a command
    /// as long as for a container.
    fn ask<R: prost::Message + Default>(
        &self,
        method: &'static str,
        wait: Option<Duration>,
    ) -> Result<Result<R, Status>, Fault> {
        let ask = Ask::write(CALL, self.container.as_str(), method);
        let (container_id, exec_id) = (self.container.to_string(), self.id.clone());
        let request = own::ExecProcess { container_id, exec_id };
        let transport = &self.calls.transport;
        transport.call_within(&ask, &request, wait.unwrap_or(transport.timeouts.read))
    }

    fn refuse(&mut self, status: Status) {
        self.code = Some(exec::code_of_refusal(&status.message));
        self.refusal = Some(status);
        self.outputs = Outputs::default();
    }

    fn lives(&self) -> bool {
        self.pid != 0 && cgroup::lives(Path::new("/proc"), self.pid, self.container.as_str())
    }

    /// Waits for its end; `None`: it did not come.
    fn wait(&self, wait: Duration) -> Result<Option<i32>, Fault> {
        match self.ask::<own::WaitResponse>(WAIT, Some(wait)) {
            Ok(Ok(ended)) => Ok(Some(i32::try_from(ended.exit_status).unwrap_or(i32::MAX))),
            Ok(Err(status)) if status.code == Code::DeadlineExceeded => Ok(None),
            Ok(Err(status)) => {
                let ask = Ask::write(CALL, self.container.as_str(), WAIT);
                Err(ask.refused(kind(&status), status))
            }
            Err(fault) if fault.kind == FaultKind::Timeout => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    /// Has containerd forget it.
    fn forget(&mut self) -> Result<(), Fault> {
        self.is_over = true;
        // What is gone already is as good.
        self.ask::<own::Empty>(DELETE, None).map(drop)
    }
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> Result<Option<Output>, Fault> {
        if let Some(refusal) = self.refusal.take() {
            return Ok(Some(Output::Err(format!("{}\n", refusal.message).into_bytes())));
        }
        let until_ms = clock::boot_ms_after(wait);
        // What it wrote last comes through its shim, and may be later than the news of its end.
        let wait = if self.code.is_some() { wait.max(LEAST_WAIT) } else { wait };
        let read = self.outputs.read(wait).map_err(|error| {
            let message = format!("its output cannot be read: {error}");
            Fault::new(FaultKind::Trouble, CALL, self.container.as_str(), message)
        })?;
        if read.is_some() {
            return Ok(read);
        }
        // What it left behind may keep its output open.
        let has_closed = self.outputs.have_ended();
        if self.code.is_none() && (has_closed || !self.lives()) {
            let left = Duration::from_millis(until_ms.saturating_sub(clock::boot_ms()));
            self.code = self.wait(left.max(LEAST_WAIT))?;
            if !has_closed {
                return Ok(None);
            }
        }
        let Some(code) = self.code else { return Ok(None) };
        self.forget()?;
        Ok(Some(Output::Ended(code)))
    }

    fn feed(&mut self) -> Option<Feed> {
        self.feed.take()
    }

    fn end(&mut self) -> Result<(), Fault> {
        if self.is_over {
            return Ok(());
        }
        if self.lives() {
            exec::kill(&self.container, self.pid)?;
            self.wait(self.calls.transport.timeouts.read)?;
        }
        self.forget()
    }
}

impl Drop for Exec {
    fn drop(&mut self) {
        // Whoever wants to know whether it worked has asked.
        let _ = exec::Exec::end(self);
    }
}
