//! Serves the ioFog Controller's logs and exec sessions, each on a thread of its own.
//!
//! A thread relays between the session's WebSocket and a request to the agent's own API. The API
//! limits the request to the Controller's microservices, applies `controller.remoteExec` and the
//! device's policy, and writes the audit log.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::io::{self, Chain, Cursor, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};
use serde_json::json;

use crate::agent::AgentContext;
use crate::api::RemoteStreams;
use crate::api::wire::{ErrorBody, ExecResult};
use crate::domain::ids::Uid;
use crate::domain::iofog::{LogSession, LogSource, Session};
use crate::domain::status::State;
use crate::iofog::{Client, Identity, Incoming, SessionSocket};
use crate::limits;
use crate::os::cancel::Cancel;
use crate::os::http::stdcopy::{self, Frames};
use crate::os::http::unix::{self, Endpoint, SWITCHING_PROTOCOLS};
use crate::os::{clock, thread};

/// The command of an exec session. The Controller's protocol has no way to choose one.
const SHELL: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];

/// The agent's own API, with the access of an ioFog Controller.
#[derive(Clone)]
pub struct OwnApi {
    pub streams: RemoteStreams,
    /// The `controller.remoteExec` setting.
    pub remote_exec: bool,
}

impl Endpoint for OwnApi {
    fn connect(&self, wait: Option<Duration>) -> Result<UnixStream, ureq::Error> {
        let (socket, served) = UnixStream::pair()?;
        socket.set_write_timeout(wait)?;
        self.streams.serve_controller(served, self.remote_exec);
        Ok(socket)
    }

    fn headers(&self) -> Vec<(&'static str, String)> {
        vec![("Host", "local".to_owned())]
    }
}

impl fmt::Debug for OwnApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OwnApi")
    }
}

/// The threads of the open sessions. Dropping this ends them.
pub struct SessionThreads {
    context: AgentContext,
    api: OwnApi,
    identity: Identity,
    stop: Receiver<()>,
    open: BTreeMap<Session, Arc<Cancel>>,
    ended: (Sender<Session>, Receiver<Session>),
}

impl SessionThreads {
    /// No session relays anything once `stop` has disconnected.
    pub fn new(context: AgentContext, api: OwnApi, identity: Identity, stop: Receiver<()>) -> Self {
        let (open, ended) = (BTreeMap::new(), bounded(limits::IOFOG_MAX_SESSIONS));
        Self { context, api, identity, stop, open, ended }
    }

    /// Starts the thread of `session`. `client` knows the Controller's time.
    pub fn open(&mut self, session: Session, client: Client) {
        let relay = Relay {
            context: self.context.clone(),
            api: self.api.clone(),
            cancel: Arc::default(),
            stop: self.stop.clone(),
            ended: self.ended.0.clone(),
            session: session.clone(),
        };
        self.open.insert(session, Arc::clone(&relay.cancel));
        let identity = self.identity.clone();
        let run = move || {
            if let Err(error) = relay.run(client, &identity) {
                log::warn!("a logs or exec session of the ioFog Controller failed: {error}");
            }
        };
        if let Err(error) = thread::spawn("iofog-session", run) {
            log::error!("failed to start a thread for a session of the ioFog Controller: {error}");
        }
    }

    /// Asks the thread of `session` to end it.
    pub fn close(&self, session: &Session) {
        if let Some(cancel) = self.open.get(session) {
            cancel.cancel();
        }
    }

    /// Returns a channel that is ready while [`Self::take_ended`] has a result.
    pub fn ended(&self) -> &Receiver<Session> {
        &self.ended.1
    }

    /// Returns and forgets a session whose thread has ended.
    pub fn take_ended(&mut self) -> Option<Session> {
        let session = self.ended.1.try_recv().ok()?;
        self.open.remove(&session);
        Some(session)
    }
}

impl Drop for SessionThreads {
    fn drop(&mut self) {
        self.open.values().for_each(|cancel| cancel.cancel());
    }
}

/// The state of one session's thread. Reports the end of the session when it is dropped.
struct Relay {
    context: AgentContext,
    api: OwnApi,
    session: Session,
    cancel: Arc<Cancel>,
    stop: Receiver<()>,
    ended: Sender<Session>,
}

impl Drop for Relay {
    fn drop(&mut self) {
        // The channel has room for every open session.
        let _ = self.ended.try_send(self.session.clone());
    }
}

impl Relay {
    /// Serves the session. Fails if the connection to the Controller does; the session's user is
    /// told of any other error.
    fn run(&self, client: Client, identity: &Identity) -> Result<(), Box<dyn Error>> {
        if let Session::Exec(uid) = &self.session {
            self.wait_until_started(uid);
        }
        if self.is_stopped() {
            return Ok(());
        }
        let timeout = self.context.timing.controller_request;
        let mut socket = SessionSocket::connect(client, identity, &self.session, timeout)?;
        let error = self.relay(&mut socket)?;
        socket.close(error.as_deref());
        Ok(())
    }

    fn is_stopped(&self) -> bool {
        self.cancel.is_cancelled() || self.stop.try_recv() != Err(TryRecvError::Empty)
    }

    /// Waits for a new microservice, which the Controller can create with exec already enabled.
    fn wait_until_started(&self, uid: &Uid) {
        let cache = &self.context.status_cache;
        let (changes, canceled) = (cache.subscribe(), self.cancel.receiver());
        let deadline_ms = clock::boot_ms() + limits::CONTROLLER_SESSION_START_MS;
        let is_starting = || match cache.workload(uid) {
            Some(workload) => matches!(
                workload.state,
                State::PendingInitial | State::PendingWaitingToStart | State::PendingStarting
            ),
            None => !cache.status().managed.rejections.contains_key(uid),
        };
        while let wait_ms @ 1.. = deadline_ms.saturating_sub(clock::boot_ms())
            && is_starting()
            && !self.is_stopped()
        {
            crossbeam_channel::select! {
                recv(changes) -> _ => {}
                recv(canceled) -> _ => {}
                default(Duration::from_millis(wait_ms)) => {}
            }
        }
    }

    /// Relays until the session ends. Returns the error to show to its user, if any.
    fn relay(&self, socket: &mut SessionSocket) -> Result<Option<String>, Box<dyn Error>> {
        let idle_deadline_ms = || clock::boot_ms() + limits::CONTROLLER_SESSION_IDLE_MS;
        let (mut stream, mut deadline_ms) = (None::<ApiStream>, idle_deadline_ms());
        while !self.is_stopped() {
            let mut wait_ms = deadline_ms.saturating_sub(clock::boot_ms());
            if wait_ms == 0 {
                let minutes = limits::CONTROLLER_SESSION_IDLE_MS / 60_000;
                let error = format!("closing the session after {minutes} minutes without input");
                return Ok(matches!(self.session, Session::Exec(_)).then_some(error));
            }
            let mut source = None;
            if let Some(stream) = &mut stream {
                if !stream.write_input() {
                    wait_ms = wait_ms.min(limits::CONTROLLER_SESSION_FRAME_GAP_MS);
                }
                match socket.output_delay_ms() {
                    0 => match stream.read_output() {
                        Output::Bytes(bytes) => {
                            socket.send_output(bytes)?;
                            wait_ms = 0;
                        }
                        Output::NotReady => source = Some(stream.socket.as_fd()),
                        Output::End(error) => return Ok(error),
                    },
                    delay_ms => wait_ms = wait_ms.min(delay_ms),
                }
            }
            let incoming = socket.receive(source, &self.cancel, wait_ms)?;
            match (incoming, &mut stream) {
                (Some(Incoming::Start), None) => match self.request() {
                    Ok((opened, ends_at_ms)) => {
                        stream = Some(opened);
                        deadline_ms = ends_at_ms.unwrap_or_else(idle_deadline_ms);
                    }
                    Err(error) => return Ok(Some(error.to_string())),
                },
                (Some(Incoming::Input(bytes)), Some(stream)) if stream.is_exec => {
                    if stream.input.len() > limits::CONTROLLER_SESSION_INPUT_BYTES {
                        return Ok(Some("the shell does not read its input".to_owned()));
                    }
                    stream.input.extend(stdcopy::frame(stdcopy::IN, &bytes));
                    deadline_ms = idle_deadline_ms();
                }
                (Some(Incoming::Close), _) => break,
                _ => {}
            }
        }
        Ok(None)
    }

    /// Sends the session's request to the API. For logs, also returns when to stop following them,
    /// on the boot clock.
    fn request(&self) -> Result<(ApiStream, Option<u64>), Box<dyn Error>> {
        let logs = match &self.session {
            Session::Logs(logs) => logs,
            Session::Exec(uid) => {
                let body = json!({"command": SHELL, "stdin": true, "tty": true}).to_string();
                let target = format!("/v1/ms/{uid}/exec/sessions");
                return Ok((ApiStream::open(&self.api, &target, Some(&body))?, None));
            }
        };
        let LogSession { source: LogSource::Microservice(uid), tail, since_ms, until_ms, .. } =
            logs
        else {
            // The agent's log also describes workloads that the Controller does not manage.
            return Err("the agent's own log can be read only on the device".into());
        };
        let remaining_ms = until_ms.map_or(u64::MAX, |ms| ms.saturating_sub(clock::wall_ms()));
        let follow = logs.follow && remaining_ms > 0;
        // The API treats an empty parameter as absent.
        let [tail, since, until] =
            [tail, since_ms, until_ms].map(|n| n.map(|n| n.to_string()).unwrap_or_default());
        let target =
            format!("/v1/ms/{uid}/logs?follow={follow}&tail={tail}&since={since}&until={until}");
        let ends_at_ms =
            if follow { clock::boot_ms().saturating_add(remaining_ms) } else { u64::MAX };
        Ok((ApiStream::open(&self.api, &target, None)?, Some(ends_at_ms)))
    }
}

/// The result of [`ApiStream::read_output`].
enum Output {
    Bytes(Vec<u8>),
    NotReady,
    /// All output has been read. Has the error that ended the stream, if any.
    End(Option<String>),
}

/// A nonblocking logs or exec stream of the agent's API. Dropping it kills the shell.
struct ApiStream {
    socket: UnixStream,
    /// The response body, which has frames only for exec.
    body: Frames<Chain<Cursor<Vec<u8>>, UnixStream>>,
    is_exec: bool,
    /// The frames that the API has not accepted yet.
    input: Vec<u8>,
    output: Vec<u8>,
    /// The [`ExecResult`] as far as it has been read.
    result: Vec<u8>,
}

impl ApiStream {
    /// Requests logs, or exec if there is a `command`.
    fn open(api: &OwnApi, target: &str, command: Option<&str>) -> Result<Self, Box<dyn Error>> {
        let (method, json) = command.map_or(("GET", ""), |json| ("POST", json));
        let timeout = Duration::from_millis(limits::CLI_RESPONSE_TIMEOUT_MS);
        let response = unix::upgrade_with(method, api, target, json.as_bytes(), timeout)
            .map_err(|error| format!("the agent's API did not respond: {error}"))?;
        if response.status != SWITCHING_PROTOCOLS {
            let body: ErrorBody = serde_json::from_slice(&response.initial_bytes)?;
            return Err(body.error.message.into());
        }
        response.stream.set_nonblocking(true)?;
        Ok(Self {
            socket: response.stream.try_clone()?,
            body: Frames::new(Cursor::new(response.initial_bytes).chain(response.stream)),
            is_exec: command.is_some(),
            input: Vec::new(),
            output: Vec::new(),
            result: Vec::new(),
        })
    }

    /// Passes on as much input as the API accepts. Returns true if none is left.
    fn write_input(&mut self) -> bool {
        // A write fails for good only after the shell has ended, which the output shows too.
        if !self.input.is_empty()
            && let Ok(count) = self.socket.write(&self.input)
        {
            self.input.drain(..count);
        }
        self.input.is_empty()
    }

    /// Returns the available output, up to the size of one frame.
    fn read_output(&mut self) -> Output {
        match self.fill() {
            // Clients print each frame as whole lines, so do not split one without need.
            Ok(true) => {
                let newline = self.output.iter().rposition(|byte| *byte == b'\n');
                let end = newline.map_or(self.output.len(), |index| index + 1);
                Output::Bytes(self.output.drain(..end).collect())
            }
            _ if !self.output.is_empty() => Output::Bytes(std::mem::take(&mut self.output)),
            Ok(false) => {
                let result = serde_json::from_slice::<ExecResult>(&self.result).ok();
                Output::End(result.map(|result| result.error).filter(|error| !error.is_empty()))
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Output::NotReady,
            Err(error) => Output::End(Some(format!("failed to read the output: {error}"))),
        }
    }

    /// Reads until there is output for a full frame. Returns false if the stream ends first.
    fn fill(&mut self) -> io::Result<bool> {
        let mut buffer = [0; limits::LOG_CHUNK_BYTES];
        while let room @ 1.. = limits::CONTROLLER_SESSION_OUTPUT_BYTES - self.output.len() {
            let buffer = &mut buffer[..room.min(limits::LOG_CHUNK_BYTES)];
            let read = match self.is_exec {
                true => self.body.next(buffer)?,
                false => Some((stdcopy::OUT, self.body.source().read(buffer)?)),
            };
            match read {
                None | Some((_, 0)) => return Ok(false),
                Some((stdcopy::SERVER, count)) => self.result.extend_from_slice(&buffer[..count]),
                Some((_, count)) => self.output.extend_from_slice(&buffer[..count]),
            }
        }
        Ok(true)
    }
}
