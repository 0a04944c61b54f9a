//! Runs commands in containers (`bargee exec`): streams their output and forwards the client's
//! input.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use crate::api::backend::role::Role;
use crate::api::backend::{Exec, ExecInput, ExecOutput};
use crate::api::context::{BodyWriter, FRAMES_CONTENT_TYPE, RequestContext};
use crate::api::error::{ApiError, ApiResult, Code};
use crate::api::exec_sessions::OpenSession;
use crate::api::http::body::{BodyReader, TimedReader};
use crate::api::http::connection::Connection;
use crate::api::http::decode;
use crate::api::http::response::Reply;
use crate::api::select::find_visible;
use crate::api::state::ApiState;
use crate::api::wire::{ExecBody, ExecControl, ExecResult, ExecSession, MessageResponse};
use crate::domain::runtime::{Attach, EngineErrorKind, ExecCommand, Input, Output, Size};
use crate::domain::status::{State, WorkloadStatus};
use crate::limits;
use crate::os::http::stdcopy::{self, Frames};
use crate::os::{log_context, thread};

/// Terminal size used when the client does not specify one.
pub(super) const DEFAULT_TERMINAL_SIZE: Size = Size { columns: 80, rows: 24 };
/// The Ctrl-D byte, which signals end of input on a terminal.
const CONTROL_D: u8 = 4;

pub fn list_sessions(state: &ApiState, name: &str, role: Role) -> ApiResult<Reply> {
    Ok(Reply::list(state.sessions.list(&find_visible(&*state.backend, name, role)?.uid)))
}

pub fn end_session(state: &ApiState, name: &str, id: u64, role: Role) -> ApiResult<Reply> {
    let workload = find_visible(&*state.backend, name, role)?;
    let key = &workload.manifest.key;
    if !state.sessions.terminate(&workload.uid, id) {
        return Err(ApiError::not_found(format!("{key} has no session {id}; it may have ended")));
    }
    Ok(Reply::ok(&MessageResponse::new(format!("terminating session {id} of {key}"))))
}

/// Runs the command in the request body in the container of the workload `name` and streams its
/// output.
///
/// # Errors
/// Fails if the body is invalid, the workload does not exist or is not running, or the engine
/// fails.
pub fn run(
    context: &RequestContext,
    name: &str,
    mut body: BodyReader<TimedReader>,
) -> ApiResult<()> {
    let request = decode::parse_exec_command(&decode::read(&mut body)?)?;
    if request.stdin && !context.head.wants_upgrade {
        let hint = "send `Connection: Upgrade` and `Upgrade: tcp`";
        return Err(ApiError::invalid(format!("stdin requires a connection upgrade: {hint}")));
    }
    let workload = find_visible(context.backend(), name, context.principal.role)?;
    let size = terminal_size(request.cols, request.rows).unwrap_or(DEFAULT_TERMINAL_SIZE);
    let attach = Attach { has_input: request.stdin, terminal: request.tty.then_some(size) };
    let Exec { output, input } = start_command(context, &workload, &request, attach)?;
    if let Some(input) = input.filter(|_| context.head.wants_upgrade) {
        spawn_input_forwarder(context, body, input, attach)?;
    }
    let (ExecBody { command, tty, .. }, client) = (request, log_context::current().caller);
    let started_at = context.backend().now().wall_ms;
    let _session = context.state.sessions.insert(OpenSession {
        workload: workload.uid.clone(),
        description: ExecSession { id: context.number, command, tty, client, started_at },
        connection: Arc::clone(context.connection),
    });
    context.stream_response(FRAMES_CONTENT_TYPE, |body| stream_output(body, output));
    context.connection.cancel.cancel();
    Ok(())
}

/// Spawns a thread that forwards the client's stdin and terminal resizes, which follow the request
/// `body`, to `input`. The thread ends when the connection is closed or canceled.
pub(super) fn spawn_input_forwarder(
    context: &RequestContext,
    body: BodyReader<TimedReader>,
    input: ExecInput,
    attach: Attach,
) -> ApiResult<()> {
    let (connection, permits) = (Arc::clone(context.connection), Arc::clone(context.permits));
    let unread = io::Cursor::new(body.into_source().into_unread());
    let forward = move || {
        // Ignore errors from forwarding the client's input to the command. An error means that the
        // connection closed or the command exited, and the thread that streams the output detects
        // both.
        let _ = forward_input(unread.chain(ClientInput(connection)), input, attach);
        drop(permits);
    };
    thread::spawn("api-input", forward).map(drop).map_err(thread_spawn_error)
}

pub(super) fn terminal_size(columns: u16, rows: u16) -> Option<Size> {
    (columns > 0 && rows > 0).then_some(Size { columns, rows })
}

pub(super) fn thread_spawn_error(error: io::Error) -> ApiError {
    ApiError::unavailable(format!("failed to spawn a thread: {error}"))
}

/// Starts an exec command on a separate thread and waits for it with a timeout, because starting
/// takes several engine calls that may each be slow. A command that starts after the timeout is
/// killed immediately.
fn start_command(
    context: &RequestContext,
    workload: &WorkloadStatus,
    request: &ExecBody,
    attach: Attach,
) -> ApiResult<Exec> {
    let key = &workload.manifest.key;
    let not_running = || {
        let is_paused = workload.state == State::FailedUnknown;
        let reason = if is_paused { "is paused or in a similar state" } else { "is not running" };
        ApiError::conflict(format!("failed to run command: {key} {reason}"))
    };
    let timed_out = || {
        let seconds = limits::EXEC_START_MS / 1_000;
        let text = format!(
            "timed out after {seconds}s waiting for the engine to start the command in {key}"
        );
        ApiError::new(Code::ExecStartTimeout, text)
    };
    let container = workload.container.id.clone().ok_or_else(not_running)?;
    let (backend, permits) = (Arc::clone(&context.state.backend), Arc::clone(context.permits));
    let ExecBody { command: args, user, env, working_dir, .. } = request.clone();
    let command = ExecCommand { args, user, env, working_dir, privileged: false };
    let (sender, receiver) = crossbeam_channel::bounded(0);
    let start = move || drop((sender.send(backend.exec(&container, &command, attach)), permits));
    thread::spawn("api-exec", start).map_err(thread_spawn_error)?;
    match receiver.recv_timeout(Duration::from_millis(limits::EXEC_START_MS)) {
        Ok(result) => result.map_err(|error| match error.kind {
            EngineErrorKind::ContainerNotFound | EngineErrorKind::Conflict => not_running(),
            EngineErrorKind::Timeout => timed_out(),
            _ => error.into(),
        }),
        Err(error) if error.is_timeout() => Err(timed_out()),
        Err(_) => Err(ApiError::bug(&context.head.method, &context.head.target)),
    }
}

fn stream_output(body: &BodyWriter, mut command: ExecOutput) -> io::Result<()> {
    let (exit_code, error) = loop {
        if body.context.backend().is_stopping() {
            break (None, "the agent is stopping".to_owned());
        } else if body.context.is_canceled() {
            break (None, "the session was terminated".to_owned());
        }
        match command(&body.context.connection.cancel) {
            Ok(None) => {}
            Ok(Some(Output::Out(bytes))) => body.write_frame(stdcopy::OUT, &bytes)?,
            Ok(Some(Output::Err(bytes))) => body.write_frame(stdcopy::ERR, &bytes)?,
            Ok(Some(Output::Exited(code))) => break (Some(code), String::new()),
            Err(error) => break (None, error.to_string()),
        }
    };
    // Kill the exec command before reporting its result, so a client that sees the result finds no
    // process left.
    drop(command);
    body.write_message(&ExecResult { exit_code, error })
}

/// Reads from an exec client's connection without a timeout, because the user may type at any time.
pub(super) struct ClientInput(pub Arc<Connection>);

impl Read for ClientInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.receive(buffer, u64::MAX)
    }
}

/// Forwards stdin, terminal resizes and end of input from the client to its exec command.
fn forward_input(client_input: impl Read, mut input: ExecInput, attach: Attach) -> io::Result<()> {
    let mut client_input = Frames::new(client_input);
    while let Some((stream, bytes)) = client_input.read_frame(limits::LOG_CHUNK_BYTES)? {
        if stream == stdcopy::IN {
            input(Input::Bytes(bytes))?;
            continue;
        }
        let ExecControl { cols, rows, eof } = serde_json::from_slice(&bytes)?;
        if let Some(size) = terminal_size(cols, rows).filter(|_| attach.terminal.is_some()) {
            // Ignore a failed terminal resize so that keyboard input keeps flowing to the exec
            // command.
            let _ = input(Input::Resized(size));
        }
        if eof && attach.has_input {
            // On a terminal, send Ctrl-D instead of closing stdin, because engines would close the
            // whole terminal.
            let has_terminal = attach.terminal.is_some();
            input(if has_terminal { Input::Bytes(vec![CONTROL_D]) } else { Input::End })?;
        }
    }
    Ok(())
}
