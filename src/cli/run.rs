//! `bargee run`: a workload that is declared, waited for, and told by its output and its exit code.

use std::io::{self, ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use crossbeam_channel::Receiver;
use serde_json::json;

use super::client::{CallError, Client};
use super::console::{Console, SystemTime, Time};
use super::failure::{Exit, Failure};
use super::words::{Stop, Word, Words, misuse, unknown};
use super::{deploy, files};
use crate::api::wire::{Applied, ApplyFile, OutputEvent};
use crate::domain::time::Millis;
use crate::limits;
use crate::os::http::stdcopy::{self, Frames};
use crate::os::{random, signal, thread};

/// The exit code when `bargee run` itself fails, as `docker run` has it.
const FAILED: u8 = 125;
/// That when nobody reads what it writes any more: a shell's for SIGPIPE.
const UNREAD: u8 = 128 + 13;

/// `bargee run`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Run {
    /// Remove it once it is over.
    pub removes: bool,
    /// Its name; `None`: one is drawn.
    pub name: Option<String>,
    /// Its application; `None`: the default one.
    pub application: Option<String>,
    /// Its environment.
    pub env: Vec<(String, String)>,
    /// What is mounted, as in a manifest.
    pub volumes: Vec<String>,
    /// The longest that it may run.
    pub timeout: Option<Millis>,
    /// Its image.
    pub image: String,
    /// What is run in it; empty: what the image says.
    pub command: Vec<String>,
}

/// Reads what follows `bargee run`.
///
/// # Errors
/// It makes no command.
pub fn parse(words: &mut Words) -> Result<Run, Stop> {
    let mut run = Run::default();
    loop {
        match words.word()? {
            None => return misuse("the image to run is missing: bargee run IMAGE -- COMMAND"),
            Some(Word::Option(option)) => match option.as_str() {
                "--rm" => run.removes = true,
                "--name" => run.name = Some(words.text()?),
                "--application" => run.application = Some(words.text()?),
                "-e" | "--env" => run.env.push(variable(&words.text()?)?),
                "-v" | "--volume" => run.volumes.push(words.text()?),
                "--timeout" => run.timeout = Some(timeout(&words.text()?)?),
                other => return unknown(other),
            },
            Some(Word::Value(image)) => {
                run.image = super::words::text(image)?;
                break;
            }
        }
    }
    if let Some(program) = words.value()? {
        run.command.push(program);
        run.command.extend(words.rest()?);
    }
    Ok(run)
}

fn variable(text: &str) -> Result<(String, String), Stop> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => misuse(format!("--env {text}: must be NAME=VALUE")),
    }
}

fn timeout(text: &str) -> Result<Millis, Stop> {
    let must = || misuse(format!("--timeout {text}: must be a time like 500ms, 60s, 5m or 1h"));
    Millis::parse(text).map_or_else(must, Ok)
}

/// Runs it, writes what it writes as it comes, and ends as it does.
///
/// # Errors
/// Any exit code of its own but 0; 125 and the reason where nothing could be run.
pub fn run(client: &Client, run: &Run, console: &mut Console) -> Result<(), Failure> {
    carry_out(client, run, console).map_err(|failure| match failure.exit {
        Exit::Command(_) => failure,
        Exit::Done => Failure::told(Exit::Command(UNREAD)),
        _ => Failure { exit: Exit::Command(FAILED), ..failure },
    })
}

fn carry_out(client: &Client, run: &Run, console: &mut Console) -> Result<(), Failure> {
    let mut bytes = [0; 16];
    random::fill(&mut bytes)?;
    let id = u128::from_be_bytes(bytes);
    let timeout = run.timeout.map(|span| format!("&timeout={}ms", span.0)).unwrap_or_default();
    let route = "/v1/deploy/microservices:run";
    let path = format!("{route}?id={id:x}&rm={}{timeout}", run.removes);
    let text = manifest(run, id);
    let body = files::body(vec![ApplyFile { name: "bargee run".to_owned(), text }])?;
    let mut contact = Contact::default();
    let signals = signal::first_stop_signal()?;
    let applied: Applied = loop {
        // Asked for again, it is not run again.
        match client.post(&path, &body, console) {
            Ok(applied) => break applied,
            Err(CallError::Refused(422, detail)) => return Err(deploy::refused(&detail, console)?),
            Err(error) => contact.wait(error, console)?,
        }
        if let Ok(signal) = signals.try_recv() {
            // It may have been declared, and the answer was lost. Its uid begins with the id.
            let path = format!("/v1/ms/{:08x}-{:04x}", id >> 96, (id >> 80) as u16);
            stop(client, &path, run.removes, console.time);
            return Err(Failure::told(Exit::Command(code(128 + signal))));
        }
    };
    contact.is_declared = true;
    let uid = applied.items.into_iter().next().map(|item| item.uid).unwrap_or_default();
    let path = format!("/v1/ms/{uid}");
    let signal = stop_on_signal(signals, client.another(), &path, run.removes)?;
    let mut output = Output::default();
    let end = loop {
        match output.follow(client, &path, &mut contact, console) {
            Ok(Some(end)) => break end,
            Ok(None) => pause(console),
            Err(failure) => {
                if output.is_unread {
                    stop(client, &path, run.removes, console.time);
                }
                return Err(failure);
            }
        }
    };
    let signal = signal.load(Ordering::SeqCst);
    // Without an exit code it may be somebody else's by now. What is left, the agent removes later.
    if run.removes && signal == 0 && end.exit_code.is_some() {
        stop(client, &path, true, console.time);
    }
    ended(end, signal)
}

/// The manifest of what is run.
fn manifest(run: &Run, id: u128) -> String {
    let drawn = || {
        let digit = |place: u32| char::from_digit((id >> (5 * place)) as u32 & 31, 32);
        format!("run-{}", (0..6).filter_map(digit).collect::<String>())
    };
    let mut all = json!({
        "apiVersion": "bargee/v1",
        "kind": "Workload",
        "metadata": {"name": run.name.clone().unwrap_or_else(drawn)},
        "spec": {"image": run.image, "volumes": run.volumes, "restart": {"policy": "never"}},
    });
    let env = run.env.iter().map(|(name, value)| (name.clone(), json!(value)));
    all["spec"]["env"] = serde_json::Value::Object(env.collect());
    if let Some(application) = &run.application {
        all["metadata"]["application"] = json!(application);
    }
    if !run.command.is_empty() {
        all["spec"]["command"] = json!(run.command);
    }
    all.to_string()
}

fn ended(end: OutputEvent, signal: i32) -> Result<(), Failure> {
    let code = match end.exit_code {
        _ if signal != 0 => return Err(Failure::told(Exit::Command(code(128 + signal)))),
        Some(0) => return Ok(()),
        Some(exit_code) => code(exit_code),
        None => FAILED,
    };
    Err(Failure::new(Exit::Command(code), end.error))
}

fn code(number: i32) -> u8 {
    u8::try_from(number).unwrap_or(u8::MAX)
}

/// Has the first SIGINT or SIGTERM stop what runs, or remove it; its end is then waited for. The
/// number of the signal, once there was one.
fn stop_on_signal(
    signals: Receiver<i32>,
    client: Client,
    path: &str,
    removes: bool,
) -> io::Result<Arc<AtomicI32>> {
    let (signal, path) = (Arc::new(AtomicI32::new(0)), path.to_owned());
    let told = Arc::clone(&signal);
    thread::spawn("signals-run", move || {
        let Ok(number) = signals.recv() else { return };
        told.store(number, Ordering::SeqCst);
        stop(&client, &path, removes, &SystemTime);
    })?;
    Ok(signal)
}

/// Asks that it be stopped, or removed. An agent that is just being started again is asked again;
/// one that has too much to do is, until it would remove it by itself: so those who run one after
/// the other wait for the removals, and do not pile up what has ended.
fn stop(client: &Client, path: &str, removes: bool, time: &dyn Time) {
    let mut away_ms = 0;
    for _ in 0..limits::ONE_OFF_RETENTION_MS / limits::TASK_POLL_MS {
        away_ms = match client.once(path, removes) {
            Err(CallError::Refused(429, _)) => 0,
            Err(CallError::NoAnswer(_) | CallError::Refused(503 | 504, _)) => {
                away_ms + limits::TASK_POLL_MS
            }
            _ => return,
        };
        if away_ms >= limits::CLI_AGAIN_MS {
            return;
        }
        time.pause(Duration::from_millis(limits::TASK_POLL_MS));
    }
}

/// What is known of the agent, which may be started again at any time.
#[derive(Debug, Default)]
struct Contact {
    /// When it first did not answer, by the client's clock.
    lost: Option<u64>,
    /// What is run is known to it, so that it is waited for as long as the agent is there.
    is_declared: bool,
}

impl Contact {
    /// Waits a little after a call that failed.
    ///
    /// # Errors
    /// The agent has been away for too long, or has refused.
    fn wait(&mut self, error: CallError, console: &mut Console) -> Result<(), Failure> {
        // Too much is under way, the agent is about to end, or its store cannot write.
        let is_refused = matches!(error, CallError::Refused(429 | 503 | 504, _));
        let failure = Failure::from(error);
        if is_refused && self.is_declared {
            self.lost = None;
        } else if is_refused || failure.exit == Exit::Unreachable {
            let now = console.time.now_ms();
            if self.lost.is_none() {
                let limit = Millis(limits::CLI_AGAIN_MS);
                console.note(&format!("{}; trying again for {limit}", failure.message));
            }
            if now.saturating_sub(*self.lost.get_or_insert(now)) >= limits::CLI_AGAIN_MS {
                return Err(failure);
            }
        } else {
            return Err(failure);
        }
        pause(console);
        Ok(())
    }
}

fn pause(console: &Console) {
    console.time.pause(Duration::from_millis(limits::TASK_POLL_MS));
}

const ROTATED: &str = "the log was rotated meanwhile: some of it may be missing, or come twice";

/// What came of both outputs, so that nothing is written twice.
#[derive(Debug, Default)]
struct Output {
    /// The container that wrote it.
    container: String,
    /// Bytes of standard output and standard error that were written.
    written: [u64; 2],
    /// Of these, bytes that are still to come again.
    again: [u64; 2],
    /// What both began with, by which a log that has lost its beginning is known.
    begin: [Vec<u8>; 2],
    /// It could not be written.
    is_unread: bool,
    /// What it waits for, and since when, unless that was told.
    waits: (String, Option<u64>),
}

impl Output {
    /// Writes what comes until the end, or until the connection breaks: then there is none.
    fn follow(
        &mut self,
        client: &Client,
        path: &str,
        contact: &mut Contact,
        console: &mut Console,
    ) -> Result<Option<OutputEvent>, Failure> {
        let mut output = match client.stream(&format!("{path}/output?run=true"), console) {
            Ok(stream) => Frames::new(stream),
            Err(error) => return contact.wait(error, console).map(|()| None),
        };
        contact.lost = None;
        let mut piece = vec![0; limits::LOG_CHUNK_BYTES];
        loop {
            match output.next(&mut piece) {
                Ok(Some((stdcopy::SERVER, length))) => {
                    let Some(news) = read(&mut output, &piece[..length]) else { return Ok(None) };
                    if news.exit_code.is_some() || !news.error.is_empty() {
                        return Ok((!self.starts_over(console)).then_some(news));
                    }
                    self.take(news, console);
                }
                Ok(Some((stream, length))) => {
                    let written = self.write(stream, &piece[..length], console);
                    self.is_unread = written.is_err();
                    written?;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(None) | Err(_) => return Ok(None),
            }
        }
    }

    fn take(&mut self, news: OutputEvent, console: &mut Console) {
        let now = console.time.now_ms();
        if news.gap {
            console.note("lines may be missing here: the log was rotated before they were read");
        } else if !news.container_id.is_empty() {
            if news.container_id != self.container {
                (self.written, self.begin) = Default::default();
            }
            (self.container, self.again) = (news.container_id, self.written);
        } else if news.state_info != self.waits.0 {
            self.waits = (news.state_info, Some(now));
        } else if !news.state_info.is_empty()
            && self.waits.1.take_if(|since| now - *since >= limits::TASK_TELL_MS).is_some()
        {
            console.note(&news.state_info);
        }
    }

    fn write(&mut self, stream: u8, bytes: &[u8], console: &mut Console) -> io::Result<()> {
        let at = usize::from(stream == stdcopy::ERR);
        self.compare(at, bytes, console);
        let to: &mut dyn io::Write = if at == 1 { &mut *console.err } else { &mut *console.out };
        let known = usize::try_from(self.again[at]).unwrap_or(usize::MAX).min(bytes.len());
        self.again[at] -= known as u64;
        self.written[at] += (bytes.len() - known) as u64;
        to.write_all(&bytes[known..])?;
        to.flush()
    }

    /// At the end: a log that has less than was written of it has lost its beginning, though it
    /// begins alike. Whether it is to be read once more, for all that it has.
    fn starts_over(&mut self, console: &mut Console) -> bool {
        let is_short = self.again.map(|again| again > 0);
        for at in (0..2).filter(|at| is_short[*at]) {
            (self.written[at], self.again[at], self.begin[at]) = Default::default();
        }
        if is_short.contains(&true) {
            console.note(ROTATED);
        }
        is_short.contains(&true)
    }

    /// Has all be written of a log that begins otherwise than before: the engine has dropped its
    /// beginning, and how much that was is not known.
    fn compare(&mut self, at: usize, bytes: &[u8], console: &mut Console) {
        let begin = &mut self.begin[at];
        let place = usize::try_from(self.written[at] - self.again[at]).unwrap_or(usize::MAX);
        if place >= limits::RUN_BEGIN_BYTES {
            return;
        }
        let known = &begin[place.min(begin.len())..];
        if self.again[at] > 0 && !known.iter().zip(bytes).all(|(one, other)| one == other) {
            console.note(ROTATED);
            (self.written[at], self.again[at]) = (place as u64, 0);
            begin.truncate(place);
        }
        if place + bytes.len() > begin.len() {
            begin.truncate(place);
            begin.extend(bytes.iter().take(limits::RUN_BEGIN_BYTES - place));
        }
    }
}

/// What the agent says; `None`: that broke off.
fn read(output: &mut Frames<impl Read>, begun: &[u8]) -> Option<OutputEvent> {
    let text = output.read_text(begun, limits::LOG_CHUNK_BYTES).ok()?;
    serde_json::from_str(&text).ok()
}
