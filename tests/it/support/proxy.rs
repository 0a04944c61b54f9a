//! A proxy on a Unix socket between an agent and its engine. It records each request line, can hold
//! requests back, and can kill the agent at a chosen request. containerd does not use HTTP/1, so
//! its traffic is only forwarded.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use super::DEADLINE;

/// A proxy between an agent and its engine. It serves until the test process exits.
#[derive(Debug)]
pub struct Proxy {
    temp_dir: TempDir,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    engine: PathBuf,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    requests: Vec<String>,
    /// The proxy holds back engine requests whose HTTP request line contains this text.
    hold_pattern: Option<String>,
    /// The number of engine requests that the proxy is currently holding back.
    held: usize,
    /// If true, the proxy drops held-back engine requests with their connection instead of
    /// forwarding them.
    drop_held: bool,
    breakpoint: Option<Breakpoint>,
    /// The HTTP request line of the engine request at which the proxy killed the agent.
    killed_at: Option<String>,
    /// True once the proxy may forward the engine request that it delayed when it killed the agent
    /// ([`KillMoment::Late`]).
    late_request_released: bool,
}

/// When the agent is killed, relative to a request that changes the engine's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KillMoment {
    /// The agent is killed, and its pending request never reaches the engine.
    Before,
    /// The agent is killed, and its pending request reaches the engine only when
    /// [`Proxy::forward_late_request`] is called.
    Late,
    /// The engine executes the agent's request, and the agent is killed before it receives the
    /// response.
    After,
}

/// An instruction for the proxy to kill the agent at a certain engine request.
#[derive(Clone, Copy, Debug)]
struct Breakpoint {
    pid: u32,
    /// The number of mutating engine requests that the proxy forwards before it kills the agent.
    skip: usize,
    moment: KillMoment,
}

/// How the test proxy handles a request from the agent to the engine.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handling {
    Forwarded,
    Dropped,
    /// The proxy forwards the request to the engine even if the client is gone, and discards the
    /// response. The proxy then kills the process with this PID, if any.
    ResponseDiscarded(Option<u32>),
}

/// Returns true if the request line is for a request that changes the engine's state.
pub fn is_change(line: &str) -> bool {
    line.starts_with("POST ") || line.starts_with("DELETE ")
}

/// Returns true if the request sends SIGKILL to a container. The agent does that only if the
/// process missed its stop signal or did not exit in time.
pub fn is_sigkill_request(line: &str) -> bool {
    line.contains("signal=SIGKILL")
}

/// Sends SIGKILL to a process. Its parent still has to reap it.
pub fn kill_process(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGKILL).unwrap();
}

impl Proxy {
    /// Starts a proxy for the engine that listens on the socket `engine`.
    pub fn start(engine: &Path) -> Self {
        let temp_dir = tempfile::Builder::new().prefix("bargee-proxy-").tempdir().unwrap();
        let listener = UnixListener::bind(temp_dir.path().join("engine.sock")).unwrap();
        let engine = engine.to_owned();
        let shared = Shared { engine, state: Mutex::default(), changed: Condvar::new() };
        let shared = Arc::new(shared);
        let proxy = Self { temp_dir, shared: Arc::clone(&shared) };
        let accept = move || {
            while let Ok((client, _)) = listener.accept() {
                serve(client, &shared);
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        proxy
    }

    /// Returns the `unix://` URL of the proxy's socket.
    pub fn url(&self) -> String {
        format!("unix://{}", self.temp_dir.path().join("engine.sock").display())
    }

    /// Returns the recorded request lines, such as `GET /v1.41/containers/json?all=1`.
    pub fn requests(&self) -> Vec<String> {
        self.shared.state.lock().unwrap().requests.clone()
    }

    /// Returns the HTTP request lines that the engine proxy has recorded, and clears the recording.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.state.lock().unwrap().requests)
    }

    /// Makes the proxy hold back engine requests whose HTTP request line contains `substring`.
    pub fn hold(&self, substring: &str) {
        let mut state = self.shared.state.lock().unwrap();
        state.hold_pattern = Some(substring.to_owned());
        state.drop_held = false;
    }

    /// Waits until the proxy is holding back an engine request.
    pub fn wait_held(&self) {
        let state = self.shared.state.lock().unwrap();
        let wait = self.shared.changed.wait_timeout_while(state, DEADLINE, |s| s.held == 0);
        let (state, wait_result) = wait.unwrap();
        assert!(
            !wait_result.timed_out(),
            "timed out waiting for a request that matches {:?}: {:?}",
            state.hold_pattern,
            state.requests
        );
    }

    /// Forwards the engine requests that the proxy is holding back, and stops holding new ones.
    pub fn release(&self) {
        self.stop_holding(false);
    }

    /// Drops the engine requests that the proxy is holding back, as if they had never been sent,
    /// and stops holding new ones.
    pub fn drop_held(&self) {
        self.stop_holding(true);
    }

    /// Makes the proxy kill process `pid` at the mutating engine request that follows `skip`
    /// others. Requests that send SIGKILL to a container are not counted, because whether the agent
    /// sends them depends on the machine's speed.
    pub fn set_breakpoint(&self, pid: u32, skip: usize, moment: KillMoment) {
        let mut state = self.shared.state.lock().unwrap();
        state.breakpoint = Some(Breakpoint { pid, skip, moment });
        state.killed_at = None;
        state.late_request_released = false;
    }

    /// Returns the HTTP request line at which the proxy killed the agent, or `None` if it has not
    /// killed it yet.
    pub fn killed_at(&self) -> Option<String> {
        self.shared.state.lock().unwrap().killed_at.clone()
    }

    /// Waits until the proxy has killed the agent at the chosen engine request, and returns its
    /// HTTP request line.
    pub fn wait_killed(&self) -> String {
        let state = self.shared.state.lock().unwrap();
        let not_killed_yet = |state: &mut State| state.killed_at.is_none();
        let (state, wait_result) =
            self.shared.changed.wait_timeout_while(state, DEADLINE, not_killed_yet).unwrap();
        assert!(
            !wait_result.timed_out(),
            "timed out waiting for breakpoint {:?}: {:?}",
            state.breakpoint,
            state.requests
        );
        state.killed_at.clone().unwrap()
    }

    /// Forwards the engine request that the proxy delayed when it killed the agent
    /// ([`KillMoment::Late`]).
    pub fn forward_late_request(&self) {
        self.shared.state.lock().unwrap().late_request_released = true;
        self.shared.changed.notify_all();
    }

    fn stop_holding(&self, drop_held: bool) {
        let mut state = self.shared.state.lock().unwrap();
        state.hold_pattern = None;
        state.drop_held = drop_held;
        self.shared.changed.notify_all();
        let wait = self.shared.changed.wait_timeout_while(state, DEADLINE, |s| s.held > 0);
        assert!(!wait.unwrap().1.timed_out());
    }
}

impl Shared {
    /// Records an engine request in the proxy, blocks while it is held back, and returns how to
    /// handle it.
    fn admit(&self, line: &str) -> Handling {
        let mut state = self.state.lock().unwrap();
        state.requests.push(line.to_owned());
        if let Some(breakpoint) =
            state.breakpoint.as_mut().filter(|_| is_change(line) && !is_sigkill_request(line))
        {
            if breakpoint.skip == 0 {
                return self.hit_breakpoint(state, line);
            }
            breakpoint.skip -= 1;
        }
        let is_held = |state: &State| {
            state.hold_pattern.as_ref().is_some_and(|substring| line.contains(substring))
        };
        if !is_held(&state) {
            return Handling::Forwarded;
        }
        state.held += 1;
        self.changed.notify_all();
        state = self.changed.wait_while(state, |state| is_held(state)).unwrap();
        state.held -= 1;
        self.changed.notify_all();
        if state.drop_held { Handling::Dropped } else { Handling::Forwarded }
    }

    fn hit_breakpoint(&self, mut state: MutexGuard<'_, State>, line: &str) -> Handling {
        let Breakpoint { pid, moment, .. } = state.breakpoint.take().unwrap();
        if moment == KillMoment::After {
            return Handling::ResponseDiscarded(Some(pid));
        }
        kill_process(pid);
        self.record_kill(&mut state, line);
        if moment == KillMoment::Before {
            return Handling::Dropped;
        }
        let wait_result = self
            .changed
            .wait_timeout_while(state, DEADLINE, |state| !state.late_request_released)
            .unwrap();
        assert!(!wait_result.1.timed_out(), "{line} was never forwarded");
        Handling::ResponseDiscarded(None)
    }

    fn record_kill(&self, state: &mut State, line: &str) {
        state.killed_at = Some(line.to_owned());
        self.changed.notify_all();
    }
}

/// Forwards traffic between a client and the engine until one side closes its connection.
fn serve(client: UnixStream, shared: &Arc<Shared>) {
    // If the engine is unreachable, close the client's connection, which has the same effect as
    // refusing it.
    let Ok(engine) = UnixStream::connect(&shared.engine) else { return };
    let (from_engine, to_client) = (engine.try_clone().unwrap(), client.try_clone().unwrap());
    let interceptor = Arc::new(ResponseInterceptor::default());
    let shared_interceptor = Arc::clone(&interceptor);
    let response_loop = move || forward_responses(from_engine, to_client, &shared_interceptor);
    thread::Builder::new().spawn(response_loop).unwrap();
    let shared = Arc::clone(shared);
    let request_loop = move || {
        let mut to_engine = engine;
        let _ =
            forward_requests(&mut BufReader::new(client), &mut to_engine, &shared, &interceptor);
        let _ = to_engine.shutdown(Shutdown::Both);
    };
    thread::Builder::new().spawn(request_loop).unwrap();
}

/// Intercepts the engine's response to the last request of a proxied connection, so that the client
/// never receives it.
#[derive(Debug, Default)]
struct ResponseInterceptor {
    state: Mutex<InterceptState>,
    changed: Condvar,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum InterceptState {
    #[default]
    Inactive,
    Armed,
    /// The first bytes of the response that the proxy withholds have arrived, or the engine has
    /// closed the connection.
    Done,
}

impl ResponseInterceptor {
    fn arm(&self) {
        *self.state.lock().unwrap() = InterceptState::Armed;
    }

    fn wait(&self) {
        let state = self.state.lock().unwrap();
        let is_pending = |state: &mut InterceptState| *state != InterceptState::Done;
        let wait = self.changed.wait_timeout_while(state, DEADLINE, is_pending).unwrap();
        assert!(!wait.1.timed_out(), "timed out waiting for the engine to respond");
    }

    /// Returns true if the proxy must not forward the data that it just received from the engine.
    /// In that case, also wakes the thread that waits for the engine's response.
    fn intercept(&self) -> bool {
        let mut state = self.state.lock().unwrap();
        if *state == InterceptState::Inactive {
            return false;
        }
        *state = InterceptState::Done;
        self.changed.notify_all();
        true
    }
}

/// Forwards the engine's responses to the proxy's client until one side closes its connection or a
/// response must be withheld.
fn forward_responses(
    mut engine: UnixStream,
    mut client: UnixStream,
    interceptor: &ResponseInterceptor,
) {
    let mut buffer = [0; 16 << 10];
    loop {
        let length = engine.read(&mut buffer).unwrap_or(0);
        if interceptor.intercept() || length == 0 || client.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    let _ = client.shutdown(Shutdown::Both);
}

/// Forwards the client's requests to the engine until the client closes its connection. An error
/// means that one side has disconnected.
fn forward_requests(
    client: &mut BufReader<UnixStream>,
    engine: &mut UnixStream,
    shared: &Shared,
    interceptor: &ResponseInterceptor,
) -> io::Result<()> {
    loop {
        let head = read_head(client)?;
        let Some(line) = head.lines().next() else { return Ok(()) };
        if line == "PRI * HTTP/2.0" {
            engine.write_all(head.as_bytes())?;
            return io::copy(client, engine).map(drop);
        }
        let line = line.trim_end_matches(" HTTP/1.1");
        // Read the request body before the proxy holds the request back, so that it is complete
        // even if the client dies in the meantime.
        let body = read_body(client, &head)?;
        let handling = shared.admit(line);
        match handling {
            Handling::Dropped => return Ok(()),
            Handling::Forwarded => {}
            Handling::ResponseDiscarded(_) => interceptor.arm(),
        }
        engine.write_all(&[head.as_bytes(), &body].concat())?;
        if let Handling::ResponseDiscarded(pid) = handling {
            interceptor.wait();
            if let Some(pid) = pid {
                kill_process(pid);
                shared.record_kill(&mut shared.state.lock().unwrap(), line);
            }
            return Ok(());
        }
    }
}

/// Reads the body of the HTTP request `head`, and keeps its encoding.
fn read_body(client: &mut BufReader<UnixStream>, head: &str) -> io::Result<Vec<u8>> {
    let lower = head.to_ascii_lowercase();
    if lower.contains("\r\ntransfer-encoding: chunked") {
        return read_chunks(client);
    }
    let length = lower
        .split_once("\r\ncontent-length:")
        .map_or(0, |(_, rest)| rest.lines().next().unwrap_or_default().trim().parse().unwrap());
    let mut body = vec![0; length];
    client.read_exact(&mut body)?;
    Ok(body)
}

fn read_chunks(client: &mut BufReader<UnixStream>) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let mut line = String::new();
        client.read_line(&mut line)?;
        let size = u64::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
        body.extend(line.as_bytes());
        client.by_ref().take(size + 2).read_to_end(&mut body)?;
        if size == 0 {
            return Ok(body);
        }
    }
}

/// Reads a request head up to the empty line. Returns an empty string if the client has
/// disconnected.
fn read_head(client: &mut BufReader<UnixStream>) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if client.read_line(&mut head)? == 0 {
            return Ok(String::new());
        }
    }
    Ok(head)
}
