//! A proxy on a Unix socket between an agent and its engine. It passes bytes on, writes down the
//! line of every request, can hold requests back, and can kill the agent around one of them. Of
//! containerd, which does not speak HTTP/1, it passes bytes on and nothing else.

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

/// The proxy; it serves until the test process ends.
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
    /// Requests whose line has these words wait.
    hold_pattern: Option<String>,
    /// How many wait.
    held: usize,
    /// Those that wait are dropped with their connection instead of passed on.
    drop_held: bool,
    breakpoint: Option<Breakpoint>,
    /// The line of the request around which the agent was killed.
    killed_at: Option<String>,
    /// A request that was to come late may come now.
    late_request_released: bool,
}

/// When the agent dies, seen from a request that changes something.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KillMoment {
    /// The engine never hears of the request.
    Before,
    /// The engine hears of it when [`Proxy::pass_late`] is called.
    Late,
    /// The engine has carried it out, and the agent never hears of that.
    After,
}

/// Kills a process around a request.
#[derive(Clone, Copy, Debug)]
struct Breakpoint {
    pid: u32,
    /// Requests to let pass before.
    skip: usize,
    moment: KillMoment,
}

/// What becomes of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handling {
    Forwarded,
    Dropped,
    /// Carried through to the engine, whatever becomes of its client, which hears nothing of it;
    /// then this process is killed.
    ResponseDiscarded(Option<u32>),
}

/// Whether a request changes something on the engine.
pub fn is_change(line: &str) -> bool {
    line.starts_with("POST ") || line.starts_with("DELETE ")
}

/// Only sent to a process that did not listen yet when it was told to stop, or did not end in time.
pub fn is_sigkill_request(line: &str) -> bool {
    line.contains("signal=SIGKILL")
}

/// SIGKILL; who started the process has to wait for it.
pub fn kill_process(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGKILL).unwrap();
}

impl Proxy {
    /// A proxy in front of the engine behind `engine`.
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

    /// Its socket as an engine URL.
    pub fn url(&self) -> String {
        format!("unix://{}", self.temp_dir.path().join("engine.sock").display())
    }

    /// The request lines so far, each as `GET /v1.41/containers/json?all=1`.
    pub fn requests(&self) -> Vec<String> {
        self.shared.state.lock().unwrap().requests.clone()
    }

    /// Takes the request lines so far out of the record.
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.state.lock().unwrap().requests)
    }

    /// From now on requests whose line contains `words` wait.
    pub fn hold(&self, substring: &str) {
        let mut state = self.shared.state.lock().unwrap();
        state.hold_pattern = Some(substring.to_owned());
        state.drop_held = false;
    }

    /// Waits until a request is held back.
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

    /// Passes on what was held back, and holds nothing back any more.
    pub fn release(&self) {
        self.stop_holding(false);
    }

    /// Drops what was held back, as if it had never been sent, and holds nothing back any more.
    pub fn drop_held(&self) {
        self.stop_holding(true);
    }

    /// Kills `process` around the request that changes something and comes after `skip` others. A
    /// SIGKILL does not count: whether there is one depends on the machine.
    pub fn set_breakpoint(&self, pid: u32, skip: usize, moment: KillMoment) {
        let mut state = self.shared.state.lock().unwrap();
        state.breakpoint = Some(Breakpoint { pid, skip, moment });
        state.killed_at = None;
        state.late_request_released = false;
    }

    /// The line of the request around which the process was killed, once it was.
    pub fn killed_at(&self) -> Option<String> {
        self.shared.state.lock().unwrap().killed_at.clone()
    }

    /// Waits until the process was killed; the line of the request.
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

    /// Passes on the request that was to come late.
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
    /// Writes a request down, and waits while it is to be held.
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

/// Passes bytes both ways until one side has ended.
fn serve(client: UnixStream, shared: &Arc<Shared>) {
    // A client of an engine that is away finds its connection closed, as it would find it refused.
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

/// Catches the answer to the last request of a connection.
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
    /// The answer has begun, or never will.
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

    /// Whether what came is the answer to be caught.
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

/// Passes answers on until a side has ended, or one was caught.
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

/// Passes requests on until the client has ended. An error: a side is gone.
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
        // A client that dies while its request is held has sent all of it.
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

/// The body that belongs to `head`.
fn read_body(client: &mut BufReader<UnixStream>, head: &str) -> io::Result<Vec<u8>> {
    let lower = head.to_ascii_lowercase();
    assert!(
        !lower.contains("\r\ntransfer-encoding:"),
        "the proxy requires a Content-Length: {head}"
    );
    let length = lower
        .split_once("\r\ncontent-length:")
        .map_or(0, |(_, rest)| rest.lines().next().unwrap_or_default().trim().parse().unwrap());
    let mut body = vec![0; length];
    client.read_exact(&mut body)?;
    Ok(body)
}

/// Everything up to the empty line; nothing when the client has ended.
fn read_head(client: &mut BufReader<UnixStream>) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if client.read_line(&mut head)? == 0 {
            return Ok(String::new());
        }
    }
    Ok(head)
}
