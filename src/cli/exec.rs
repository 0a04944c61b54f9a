//! `bargee exec`: a command in a container, with its input, its output and its exit code.

use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::client::Client;
use super::console::{Console, Format};
use super::failure::{Exit, Failure};
use super::follow::broke_off;
use super::table;
use super::words::{Stop, Word, Words, misuse, text, unknown};
use crate::api::http::query::encode;
use crate::api::wire::{Done, ExecBody, ExecControl, ExecEnd, List, Session};
use crate::limits;
use crate::os::http::stdcopy::{self, Frames};
use crate::os::signal::{self, SIGHUP, SIGINT, SIGTERM, SIGWINCH};
use crate::os::terminal::{self, RawMode};
use crate::os::thread;

/// What is asked of the commands in a workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exec {
    /// Any name of the workload.
    pub name: String,
    /// What.
    pub act: Act,
}

/// What can be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Act {
    /// Run one.
    Run {
        /// The program and its arguments.
        command: Vec<String>,
        /// It reads standard input.
        stdin: bool,
        /// It has a terminal.
        tty: bool,
    },
    /// List those that run.
    List,
    /// End one, by the number of its session.
    End(String),
}

/// Reads the words behind `exec`.
///
/// # Errors
/// They make no command.
pub fn parse(words: &mut Words) -> Result<Exec, Stop> {
    let (mut name, mut act, mut stdin, mut tty) = (None, None, false, false);
    while let Some(word) = words.word()? {
        match word {
            Word::Option(option) => match option.as_str() {
                "-i" | "--interactive" => stdin = true,
                "-t" | "--tty" => tty = true,
                "--list" if act.is_none() => act = Some(Act::List),
                "--end" if act.is_none() => act = Some(Act::End(words.text()?)),
                "--list" | "--end" => return misuse("only one --list or --end at a time"),
                other => return unknown(other),
            },
            Word::Value(value) if name.is_none() => name = Some(text(value)?),
            Word::Value(_) if act.is_some() => return misuse("--list and --end take no command"),
            Word::Value(program) => {
                let command = [vec![text(program)?], words.rest()?].concat();
                act = Some(Act::Run { command, stdin, tty });
            }
        }
    }
    match (name, act) {
        (None, _) => misuse("NAME is missing"),
        (_, None) => misuse("the command to run is missing: bargee exec NAME -- COMMAND"),
        (_, Some(Act::List | Act::End(_))) if stdin || tty => misuse("-i and -t need a command"),
        (Some(name), Some(act)) => Ok(Exec { name, act }),
    }
}

/// Does it. What a command writes is written as it comes.
///
/// # Errors
/// The agent's, those of the output, and an exit code other than 0.
pub fn exec(
    client: &Client,
    exec: Exec,
    format: Format,
    console: &mut Console,
) -> Result<(), Failure> {
    let path = format!("/v1/ms/{}/exec/sessions", encode(&exec.name));
    let (command, stdin, tty) = match exec.act {
        Act::Run { command, stdin, tty } => (command, stdin, tty),
        Act::List => return list(&client.get(&path, console)?, format, console),
        Act::End(id) => {
            let ended = client.delete(&format!("{path}/{}", encode(&id)), console);
            let done: Done = ended.map_err(|error| match Failure::from(error) {
                failure if failure.exit == Exit::NotFound => failure.with_hint(
                    "`bargee exec --list NAME` lists those of a workload, `bargee ps -a` the names",
                ),
                failure => failure,
            })?;
            return Ok(writeln!(console.out, "{}", done.message)?);
        }
    };
    let (cols, rows) = terminal::size().filter(|_| tty).unwrap_or_default();
    let body = ExecBody { command, stdin, tty, cols, rows };
    let body = serde_json::to_vec(&body).map_err(io::Error::from)?;
    if !stdin && !tty {
        return show(client.post_stream(&path, &body, console)?, console);
    }
    let (begun, stream) = client.upgrade(&path, &body, console)?;
    let no_way = |error| Failure::failed(format!("the input cannot be handed on: {error}"));
    let caught = listen_to_signals(&stream).map_err(no_way)?;
    let _raw = if stdin && tty { RawMode::enable() } else { None };
    hand_on(&stream, stdin, tty).map_err(no_way)?;
    let shown = show(io::Cursor::new(begun).chain(stream), console);
    match caught.get() {
        Some(signal) => ended(ExecEnd { exit_code: Some(128 + signal), error: String::new() }),
        None => shown,
    }
}

/// Has a signal that would end this program end the connection, so that the terminal is left as it
/// was found. Which one it was.
fn listen_to_signals(stream: &UnixStream) -> io::Result<Arc<OnceLock<i32>>> {
    let (stream, caught) = (stream.try_clone()?, Arc::new(OnceLock::new()));
    let noted = Arc::clone(&caught);
    signal::on(&[SIGHUP, SIGINT, SIGTERM], move |signal| {
        let _ = (noted.set(signal), stream.shutdown(Shutdown::Both));
    })?;
    Ok(caught)
}

/// Has keys and sizes sent from now on. Where that fails, the other direction says why.
fn hand_on(stream: &UnixStream, stdin: bool, tty: bool) -> io::Result<()> {
    let stream = Arc::new(Mutex::new(stream.try_clone()?));
    let send = move |kind, bytes: &[u8]| {
        let mut stream = stream.lock().unwrap_or_else(PoisonError::into_inner);
        stream.write_all(&stdcopy::frame(kind, bytes))
    };
    let control = |control: ExecControl| serde_json::to_vec(&control).unwrap_or_default();
    if tty {
        let send = send.clone();
        signal::on(&[SIGWINCH], move |_| {
            let (cols, rows) = terminal::size().unwrap_or_default();
            let _ = send(stdcopy::SERVER, &control(ExecControl { cols, rows, eof: false }));
        })?;
    }
    // Not the console's input: a read of a terminal cannot be ended, so it ends with the program.
    let read_all = move || -> io::Result<()> {
        let mut piece = vec![0; limits::LOG_CHUNK_BYTES];
        loop {
            match io::stdin().read(&mut piece) {
                Ok(length @ 1..) => send(stdcopy::IN, &piece[..length])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => {
                    return send(
                        stdcopy::SERVER,
                        &control(ExecControl { cols: 0, rows: 0, eof: true }),
                    );
                }
            }
        }
    };
    if stdin {
        thread::spawn("input", read_all)?;
    }
    Ok(())
}

fn show(output: impl Read, console: &mut Console) -> Result<(), Failure> {
    let mut output = Frames::new(output);
    let mut piece = vec![0; limits::LOG_CHUNK_BYTES];
    let lost = |error: &io::Error| broke_off("output of the command", error);
    loop {
        match output.next(&mut piece) {
            Ok(Some((stdcopy::SERVER, length))) => {
                let end = output.read_text(&piece[..length], limits::LOG_CHUNK_BYTES);
                let end = end.and_then(|end| Ok(serde_json::from_str(&end)?));
                return ended(end.map_err(|error| lost(&error))?);
            }
            Ok(Some((stream, length))) => {
                let to = if stream == stdcopy::ERR { &mut *console.err } else { &mut *console.out };
                to.write_all(&piece[..length])?;
                to.flush()?;
            }
            Ok(None) => return Err(lost(&ErrorKind::UnexpectedEof.into())),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(lost(&error)),
        }
    }
}

fn ended(end: ExecEnd) -> Result<(), Failure> {
    match end.exit_code {
        Some(0) => Ok(()),
        Some(code) => Err(Failure::told(Exit::Command(u8::try_from(code).unwrap_or(u8::MAX)))),
        None => {
            Err(Failure::failed(format!("what came of the command is not known: {}", end.error)))
        }
    }
}

fn list(sessions: &List<Session>, format: Format, console: &mut Console) -> Result<(), Failure> {
    if format != Format::Table {
        return console.data(format, sessions);
    }
    let row = |one: &Session| {
        let age = table::span(console.time.wall_ms().saturating_sub(one.started_at));
        let tty = if one.tty { "yes" } else { "no" }.to_owned();
        vec![one.id.to_string(), age, one.caller.clone(), tty, one.command.join(" ")]
    };
    let rows: Vec<_> = sessions.items.iter().map(row).collect();
    Ok(table::write(console.out, &["SESSION", "AGE", "CALLER", "TERMINAL", "COMMAND"], &rows)?)
}
