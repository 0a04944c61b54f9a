//! Implements `bargee exec`, which runs a command in a running workload.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::api::http::query::encode;
use crate::api::wire::{ExecBody, ExecControl, ExecResult, ExecSession, List};
use crate::cli::client::{Request, stream_error, workload_path};
use crate::cli::context::Context;
use crate::cli::error::{CliError, Exit, Result};
use crate::cli::io::Io;
use crate::cli::project;
use crate::cli::scope::Scope;
use crate::limits;
use crate::os::http::stdcopy::{self, Frames};
use crate::os::signal::{self, SIGHUP, SIGINT, SIGTERM, SIGWINCH};
use crate::os::terminal::{self, TerminalMode};
use crate::os::thread;

const USAGE: &str = "\
bargee exec [OPTIONS] <NAME> [--] <COMMAND>...
       bargee exec --list <NAME>
       bargee exec --end <SESSION> <NAME>";

const HELP: &str = "\
By default, the command runs with the workload's user, environment and working directory. When \
'bargee exec' exits, the command and its child processes are terminated.

Exits with the command's exit code, with 126 if the command cannot be executed, or with 127 if it \
is not found.

Examples:
  bargee exec web -- ls -l /etc
  bargee exec -it web -- sh
  bargee exec -u root -w /data -e DEBUG=1 web -- ./check
  bargee exec --cluster --node gateway-7 web -- hostname";

/// Run a command in a running workload
#[derive(clap::Args)]
#[command(override_usage = USAGE, after_help = HELP)]
pub(crate) struct Args {
    /// Workload name or UID
    name: String,
    /// Command and arguments
    #[arg(trailing_var_arg = true, required_unless_present = "sessions")]
    command: Vec<String>,
    /// Forward stdin to the command
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-terminal; with -i, all keys go to the command, including Ctrl-C
    #[arg(short, long)]
    tty: bool,
    /// Run as this user, by name or ID
    #[arg(short, long, value_name = "USER[:GROUP]", conflicts_with = "sessions")]
    user: Option<String>,
    /// Set an environment variable (repeatable)
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_env)]
    #[arg(conflicts_with = "sessions")]
    env: Vec<(String, String)>,
    /// Run in this directory of the container
    #[arg(short, long, value_name = "DIR", conflicts_with = "sessions")]
    workdir: Option<String>,
    /// List the workload's exec sessions
    #[arg(long, group = "sessions", conflicts_with_all = ["command", "interactive", "tty"])]
    pub(crate) list: bool,
    /// Terminate an exec session
    #[arg(long, value_name = "SESSION", group = "sessions")]
    #[arg(conflicts_with_all = ["command", "interactive", "tty"])]
    end: Option<String>,
    #[command(flatten)]
    scope: Scope,
}

impl Args {
    pub(crate) fn run(self, cx: &mut Context) -> Result {
        // As in Compose, a scaled service stands for its first replica.
        project::reject_unresolvable(cx.io, std::slice::from_ref(&self.name))?;
        let names = project::resolve(cx, &self.scope, std::slice::from_ref(&self.name))?;
        let path = format!("{}/exec/sessions", workload_path(&names[0]));
        let scope = &self.scope;
        if self.list {
            let sessions = cx.get(&scope.path(&path)).map_err(|error| scope.error(error))?;
            return print_sessions(cx, sessions);
        }
        if let Some(session) = &self.end {
            let flag = scope.flag();
            let hint = format!(
                "run `bargee exec{flag} --list NAME` to list sessions, or `bargee ps{flag}` to \
                 list workloads"
            );
            return cx.delete_and_print(&scope.path(&format!("{path}/{}", encode(session))), &hint);
        }
        let path = scope.path(&path);
        self.execute(cx, &path)
    }

    fn execute(self, cx: &mut Context, path: &str) -> Result {
        let Self { command, user, env, workdir: working_dir, interactive, tty, scope, .. } = self;
        let (cols, rows) = if tty { terminal::size().unwrap_or_default() } else { (0, 0) };
        let env = env.into_iter().collect();
        let body =
            ExecBody { command, user, env, working_dir, stdin: interactive, tty, cols, rows };
        let body = serde_json::to_vec(&body).map_err(io::Error::from)?;
        if !interactive && !tty {
            let output = cx.stream(Request::Post(path, &body));
            return copy_output(output.map_err(|error| scope.error(error))?, cx.io);
        }
        let upgraded = cx.with_retry(|client| client.upgrade(path, &body));
        let (buffered, stream) = upgraded.map_err(|error| scope.error(error))?;
        Session { buffered, stream, interactive, tty }.run(cx.io, |_, _| Ok(()))
    }
}

pub(super) fn parse_env(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE"),
    }
}

/// An upgraded connection to the agent that carries the input and output of a command.
pub(super) struct Session {
    /// The bytes that arrived together with the response headers.
    pub buffered: Vec<u8>,
    pub stream: UnixStream,
    /// Whether stdin is forwarded to the command.
    pub interactive: bool,
    /// Whether the command has a terminal.
    pub tty: bool,
}

impl Session {
    /// Copies input and output until the remote command exits. `await_start` first reads the
    /// agent's progress messages. The local terminal enters raw mode only after that, so that
    /// Ctrl-C can still abort the wait.
    pub(super) fn run(
        self,
        io: &mut Io,
        await_start: impl FnOnce(&mut dyn Read, &mut Io) -> Result,
    ) -> Result {
        let Self { buffered, stream, interactive, tty } = self;
        let attach_error = |error| CliError::failed(format!("failed to forward input: {error}"));
        let caught_signal = disconnect_on_signal(&stream).map_err(attach_error)?;
        let input = InputSender(Arc::new(Mutex::new(stream.try_clone().map_err(attach_error)?)));
        if tty {
            input.clone().forward_resizes().map_err(attach_error)?;
        }
        let mut output = io::Cursor::new(buffered).chain(stream);
        let result = await_start(&mut output, io).and_then(|()| {
            let _raw_mode = if interactive && tty { TerminalMode::raw() } else { None };
            if interactive {
                thread::spawn("input", move || input.forward_stdin()).map_err(attach_error)?;
            }
            copy_output(output, io)
        });
        match caught_signal.get() {
            Some(signal) => Err(CliError::silent(Exit::from_signal(*signal))),
            None => result,
        }
    }
}

/// Makes termination signals close the `bargee exec` connection instead of killing the process, so
/// that the terminal mode is restored. The returned cell receives the signal number.
fn disconnect_on_signal(stream: &UnixStream) -> io::Result<Arc<OnceLock<i32>>> {
    let stream = stream.try_clone()?;
    let caught = Arc::new(OnceLock::new());
    let handler_caught = Arc::clone(&caught);
    signal::on(&[SIGHUP, SIGINT, SIGTERM], move |signal| {
        let _ = handler_caught.set(signal);
        let _ = stream.shutdown(Shutdown::Both);
    })?;
    Ok(caught)
}

/// Sends the input of `bargee exec` (stdin and terminal resizes) to the agent from several threads.
/// Send errors are not reported, because a broken connection also ends the output.
#[derive(Clone)]
struct InputSender(Arc<Mutex<UnixStream>>);

impl InputSender {
    fn forward_resizes(self) -> io::Result<()> {
        signal::on(&[SIGWINCH], move |_| {
            let (cols, rows) = terminal::size().unwrap_or_default();
            let _ = self.send_control(&ExecControl { cols, rows, eof: false });
        })
    }

    /// Forwards stdin to the command in the container. Reads the process's real stdin instead of
    /// the CLI's borrowed `Io`, because a blocking read cannot be canceled and this thread may
    /// outlive the borrow.
    fn forward_stdin(self) -> io::Result<()> {
        let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
        loop {
            match io::stdin().read(&mut buffer) {
                Ok(length @ 1..) => self.send(stdcopy::IN, &buffer[..length])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => return self.send_control(&ExecControl { cols: 0, rows: 0, eof: true }),
            }
        }
    }

    fn send_control(&self, control: &ExecControl) -> io::Result<()> {
        self.send(stdcopy::SERVER, &serde_json::to_vec(control)?)
    }

    fn send(&self, stream: u8, payload: &[u8]) -> io::Result<()> {
        self.0.lock().write_all(&stdcopy::frame(stream, payload))
    }
}

/// Copies an exec command's output to stdout and stderr, until the agent sends the exit status.
fn copy_output(stream: impl Read, io: &mut Io) -> Result {
    let read_error = |error: io::Error| stream_error("the command's output", &error);
    let mut frames = Frames::new(stream);
    let mut buffer = vec![0; limits::LOG_CHUNK_BYTES];
    loop {
        match frames.next(&mut buffer) {
            Ok(Some((stdcopy::SERVER, length))) => {
                let json = frames.read_text(&buffer[..length], limits::LOG_CHUNK_BYTES);
                let end = json.and_then(|json| Ok(serde_json::from_str(&json)?));
                return exit_status(&end.map_err(read_error)?);
            }
            Ok(Some((stream, length))) => {
                let writer = if stream == stdcopy::ERR { &mut *io.stderr } else { &mut *io.stdout };
                writer.write_all(&buffer[..length])?;
                writer.flush()?;
            }
            Ok(None) => return Err(read_error(ErrorKind::UnexpectedEof.into())),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(read_error(error)),
        }
    }
}

fn exit_status(end: &ExecResult) -> Result {
    match end.exit_code {
        Some(0) => Ok(()),
        Some(code) => Err(CliError::new(Exit::from_process(code), &*end.error)),
        None => Err(CliError::failed(format!("the command's exit code is unknown: {}", end.error))),
    }
}

fn print_sessions(cx: &mut Context, sessions: List<ExecSession>) -> Result {
    if cx.format.is_structured() {
        return cx.print_data(&sessions);
    }
    let rows = sessions.items.into_iter().map(|session| {
        [
            session.id.to_string(),
            cx.age(session.started_at),
            session.client,
            if session.tty { "yes" } else { "no" }.to_owned(),
            session.command.join(" "),
        ]
    });
    cx.print_table(["SESSION", "AGE", "CALLER", "TERMINAL", "COMMAND"], rows.collect())
}
