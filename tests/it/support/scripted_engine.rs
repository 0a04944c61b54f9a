//! A fake Docker engine in memory, on a Unix socket. It responds like Docker 20.10 unless a test
//! injects a fault. It outlives the agents that use it, so a test can kill an agent at any point
//! and examine what is left.
//!
//! ```ignore
//! let engine = ScriptedEngine::start(&directory.join("engine.sock"));
//! engine.inject(Route::List, InjectedFault::Status(500));
//! engine.clear_faults();
//! engine.exit("bargee-web", 1);
//! assert_eq!(engine.count(Route::Create), 1);
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bargee::domain::runtime::ContainerState;
use bargee::os::clock;
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::json;

mod breakpoint;
mod container_json;
mod defect;
mod engine_state;
mod exec;
mod http;
mod injected_fault;
mod inventory;
mod logs;
mod ports;
mod program;
mod pull;
mod run;
mod serve;
mod validation;

pub use breakpoint::Side;
pub use defect::Defect;
pub use engine_state::Container;
pub use injected_fault::{InjectedFault, Route};

use breakpoint::{Breakpoint, Disposition};
use engine_state::EngineState;
use injected_fault::Rule;

/// The image that the fake engine has from the start.
pub const IMAGE: &str = "scripted/image:1";
/// An image that the fake engine does not have at first, but can pull.
pub const PULLED_IMAGE: &str = "scripted/pulled:1";

/// Whether the fake engine's socket file remains when the engine becomes unreachable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SocketFile {
    /// The fake engine's socket file is removed, as after a graceful stop.
    Removed,
    /// The fake engine's socket file stays, as after an engine is killed.
    LeftBehind,
}

/// A fake Docker engine. Dropping it closes its connections and removes its socket.
#[derive(Debug)]
pub struct ScriptedEngine {
    socket: PathBuf,
    shared: Arc<Shared>,
    accept_thread: Mutex<Option<JoinHandle<()>>>,
}

/// The fake engine's state that is shared by the test and all connection threads.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<EngineState>,
    /// Notified when the engine's state changes, for example when a container exits.
    changed: Condvar,
    script: Mutex<Script>,
    /// Notified when the test changes the fake engine's injected faults or the request to pause at,
    /// or stops its listener.
    script_changed: Condvar,
    /// Incremented whenever the fake engine starts or stops listening, so that the old thread that
    /// accepts connections knows when to exit.
    listener_generation: AtomicU64,
    connections: Mutex<BTreeMap<u64, UnixStream>>,
    last_connection: AtomicU64,
    /// Incremented to make all open event streams close.
    stream_ends: AtomicU64,
}

/// The faults that the test has injected into the fake engine, and the record of the requests it
/// has received.
#[derive(Debug, Default)]
struct Script {
    rules: Vec<Rule>,
    /// Incremented whenever the test changes the fake engine's injected faults or the request to
    /// pause at, or stops its listener.
    revision: u64,
    event_stream_lifetime: Option<Duration>,
    counts: BTreeMap<Route, usize>,
    /// The number of requests that are waiting for a response, by route. `max_in_flight` holds the
    /// peaks.
    in_flight: BTreeMap<Route, usize>,
    max_in_flight: BTreeMap<Route, usize>,
    /// The number of stalled pulls whose client disconnected.
    canceled_pulls: usize,
    requests: Vec<(Route, String)>,
    breakpoint: Breakpoint,
    /// The request at which the fake engine paused.
    paused_request: Option<(Route, String)>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl ScriptedEngine {
    /// Starts a fake engine without containers that listens on `socket`.
    pub fn start(socket: &Path) -> Self {
        let shared = Arc::new(Shared::default());
        let engine = Self { socket: socket.to_owned(), shared, accept_thread: Mutex::new(None) };
        let mut state = lock(&engine.shared.state);
        state.model.behavior.id_digits = 64;
        state.model.images.insert(IMAGE.into());
        state.registry.insert(PULLED_IMAGE.to_owned());
        drop(state);
        engine.start_listening();
        engine
    }

    /// Returns the `unix://` URL of the engine's socket.
    pub fn url(&self) -> String {
        format!("unix://{}", self.socket.display())
    }

    /// Makes the engine unreachable: stops listening and closes all connections. Containers are not
    /// affected.
    pub fn stop_listening(&self, socket_file: SocketFile) {
        let Some(accept_thread) = lock(&self.accept_thread).take() else { return };
        self.shared.listener_generation.fetch_add(1, Ordering::AcqRel);
        // Connect once to wake the fake engine's thread that is blocked in `accept`, which then
        // exits.
        let _ = UnixStream::connect(&self.socket);
        accept_thread.join().unwrap();
        if socket_file == SocketFile::Removed {
            fs::remove_file(&self.socket).unwrap();
        }
        self.shared.update_script(|_| {});
        self.close_connections();
    }

    /// Makes the engine reachable by listening on its socket.
    pub fn start_listening(&self) {
        let mut accept_thread = lock(&self.accept_thread);
        assert!(accept_thread.is_none(), "the engine is already listening");
        let _ = fs::remove_file(&self.socket);
        let listener = UnixListener::bind(&self.socket).unwrap();
        let shared = Arc::clone(&self.shared);
        let generation = shared.listener_generation.fetch_add(1, Ordering::AcqRel) + 1;
        let accept = move || serve::accept(&listener, &shared, generation);
        *accept_thread = Some(thread::Builder::new().spawn(accept).unwrap());
    }

    /// Closes all connections, including event streams.
    pub fn close_connections(&self) {
        for stream in lock(&self.shared.connections).values() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Closes only the event streams. Closing other connections could fail a ping, which would make
    /// the agent consider the engine unreachable.
    pub fn close_event_streams(&self) {
        self.shared.stream_ends.fetch_add(1, Ordering::AcqRel);
    }

    /// Injects a fault into every request to the fake engine's endpoint `route`.
    pub fn inject(&self, route: Route, fault: InjectedFault) {
        self.add_rule(Rule { route: Some(route), object: String::new(), fault, remaining: None });
    }

    /// Injects a fault into every request to the fake engine.
    pub fn inject_all(&self, fault: InjectedFault) {
        self.add_rule(Rule { route: None, object: String::new(), fault, remaining: None });
    }

    /// Injects a fault into the requests to the fake engine's endpoint `route` for containers whose
    /// name contains `name`.
    pub fn inject_for(&self, route: Route, name: &str, fault: InjectedFault) {
        self.add_rule(Rule { route: Some(route), object: name.to_owned(), fault, remaining: None });
    }

    /// Injects a fault into the next `count` requests to the fake engine's endpoint `route`.
    pub fn inject_next(&self, route: Route, count: usize, fault: InjectedFault) {
        let rule =
            Rule { route: Some(route), object: String::new(), fault, remaining: Some(count) };
        self.add_rule(rule);
    }

    /// Atomically replaces all of the fake engine's injected faults with `faults`.
    pub fn replace_faults(&self, faults: &[(Route, InjectedFault)]) {
        let rules = faults.iter().map(|(route, fault)| Rule {
            route: Some(*route),
            object: String::new(),
            fault: fault.clone(),
            remaining: None,
        });
        self.shared.update_script(|script| script.rules = rules.collect());
    }

    fn add_rule(&self, rule: Rule) {
        self.shared.update_script(|script| script.rules.push(rule));
    }

    /// Removes all injected faults, including dropped events and the time limit on event streams.
    pub fn clear_faults(&self) {
        lock(&self.shared.state).dropped_actions.clear();
        self.shared.update_script(|script| {
            script.rules.clear();
            script.event_stream_lifetime = None;
        });
    }

    /// Closes all current connections, and closes each new event stream `time` after it was opened.
    pub fn close_event_streams_after(&self, time: Duration) {
        self.shared.update_script(|script| script.event_stream_lifetime = Some(time));
        self.close_connections();
    }

    /// Makes the fake engine drop all further events with this action, such as `die`, from every
    /// event stream.
    pub fn drop_events(&self, action: &str) {
        lock(&self.shared.state).dropped_actions.insert(action.to_owned());
    }

    /// Gives the fake engine a deliberate defect from now on, for the conformance suite to detect.
    pub fn set_defect(&self, defect: Defect) {
        lock(&self.shared.state).defect = Some(defect);
    }

    /// Pauses the fake engine at the request that follows `skip` more requests. No requests or
    /// events get through until [`ScriptedEngine::release`]; the test should kill the agent before
    /// that.
    pub fn set_breakpoint(&self, skip: usize, side: Side) {
        self.shared.update_script(|script| script.breakpoint = Breakpoint::Set(skip, side));
    }

    /// Returns the request at which the fake engine is paused, if it has reached the one that the
    /// test chose.
    pub fn paused_at(&self) -> Option<(Route, String)> {
        lock(&self.shared.script).paused_request.clone()
    }

    /// Resumes the fake engine after it paused at a chosen request. The paused connections are
    /// closed, so their requests are lost.
    pub fn release(&self) {
        self.close_connections();
        self.shared.update_script(|script| {
            script.breakpoint = Breakpoint::None;
            script.paused_request = None;
        });
    }

    /// Makes the process of the only container whose name begins with `name` exit with `code`.
    pub fn exit(&self, name: &str, code: i64) {
        let container = self.container(name);
        self.change(|state| state.exit(&container, code));
    }

    /// Force-removes the only container whose name begins with `name`, as a user would outside the
    /// agent.
    pub fn force_remove(&self, name: &str) {
        let id = self.container(name).id;
        self.change(|state| state.remove(&id, true).unwrap());
    }

    /// Changes the state that the fake engine reports for the running container whose name begins
    /// with `name`, to `running` or to a state that bargee does not know. The container's process
    /// keeps running.
    pub fn set_status(&self, name: &str, status: &str) {
        let id = self.container(name).id;
        let phase = match status {
            "running" => ContainerState::Running,
            unknown => ContainerState::Unknown(unknown.to_owned()),
        };
        self.change(|state| state.model.find_mut(&id).unwrap().state = phase);
    }

    /// Creates and starts a container without labels, as a user would outside the agent. Returns
    /// its ID.
    pub fn add_foreign(&self, name: &str) -> String {
        self.change(|state| {
            let id = state.create(name, &json!({"Image": IMAGE})).unwrap();
            state.start(&id).unwrap();
            id
        })
    }

    /// Creates a container with these labels outside the agent, without starting it. Returns its
    /// ID.
    pub fn add_labeled(&self, name: &str, labels: BTreeMap<String, String>) -> String {
        self.change(|state| state.create(name, &json!({"Image": IMAGE, "Labels": labels})).unwrap())
    }

    fn change<T>(&self, change: impl FnOnce(&mut EngineState) -> T) -> T {
        let changed = change(&mut lock(&self.shared.state));
        self.shared.changed.notify_all();
        changed
    }

    /// Returns all containers, sorted by ID.
    pub fn containers(&self) -> Vec<Container> {
        lock(&self.shared.state).filter_containers(None)
    }

    /// Returns the container whose name begins with `name`, and asserts that there is exactly one.
    pub fn container(&self, name: &str) -> Container {
        let mut named = self.containers();
        named.retain(|candidate| candidate.name.starts_with(name));
        assert_eq!(
            named.len(),
            1,
            "expected exactly one container whose name begins with {name}: {named:?}"
        );
        named.remove(0)
    }

    /// Returns the names of all networks.
    pub fn networks(&self) -> Vec<String> {
        lock(&self.shared.state).model.networks.iter().cloned().collect()
    }

    /// Returns the number of requests on `route` since the last [`ScriptedEngine::clear_requests`],
    /// including those that hit an injected fault.
    pub fn count(&self, route: Route) -> usize {
        lock(&self.shared.script).counts.get(&route).copied().unwrap_or(0)
    }

    /// Returns the number of requests to the fake engine's endpoint `route` that are waiting for a
    /// response.
    pub fn in_flight(&self, route: Route) -> usize {
        lock(&self.shared.script).in_flight.get(&route).copied().unwrap_or(0)
    }

    /// Returns the highest number of requests on `route` that were waiting for a response at the
    /// same time.
    pub fn max_in_flight(&self, route: Route) -> usize {
        lock(&self.shared.script).max_in_flight.get(&route).copied().unwrap_or(0)
    }

    /// Returns the number of stalled pulls that the client canceled by disconnecting.
    pub fn canceled_pulls(&self) -> usize {
        lock(&self.shared.script).canceled_pulls
    }

    /// Makes `image` available for pulling.
    pub fn publish(&self, image: &str) {
        lock(&self.shared.state).registry.insert(image.to_owned());
    }

    /// Makes the fake engine report `path` as its data directory.
    pub fn set_data_root(&self, path: &Path) {
        lock(&self.shared.state).data_root = path.display().to_string();
    }

    /// Adds an image whose containers emulate their command, using a small set of shell commands.
    pub fn add_shell_image(&self, image: &str) {
        self.change(|state| {
            state.model.images.insert(image.into());
            state.shell_images.insert(image.to_owned())
        });
    }

    /// Returns the number of container create, start, kill and remove requests that the fake engine
    /// has received.
    pub fn count_changes(&self) -> usize {
        let changes = [Route::Create, Route::Start, Route::Kill, Route::Remove];
        changes.into_iter().map(|route| self.count(route)).sum()
    }

    /// Returns all requests that the fake engine has received, in order, each with the name or ID
    /// of the object that it refers to.
    pub fn requests(&self) -> Vec<(Route, String)> {
        lock(&self.shared.script).requests.clone()
    }

    /// Returns the fake engine's request counts by endpoint and its first 20 requests, for
    /// assertion messages.
    pub fn request_summary(&self) -> String {
        let script = lock(&self.shared.script);
        let first: Vec<_> = script.requests.iter().take(20).collect();
        format!("{:?}, starting with {first:?}", script.counts)
    }

    /// Clears the requests that the fake engine has recorded, and their counts.
    pub fn clear_requests(&self) {
        let mut script = lock(&self.shared.script);
        script.counts.clear();
        script.requests.clear();
    }
}

impl Drop for ScriptedEngine {
    fn drop(&mut self) {
        self.stop_listening(SocketFile::Removed);
    }
}

impl Shared {
    fn now(&self) -> Duration {
        Duration::from_millis(clock::boot_ms())
    }

    fn update_script(&self, change: impl FnOnce(&mut Script)) {
        let mut script = lock(&self.script);
        change(&mut script);
        script.revision += 1;
        drop(script);
        self.script_changed.notify_all();
    }

    /// Registers a client connection of the fake engine, and returns the number to pass to
    /// [`Shared::close_connection`].
    fn register_connection(&self, stream: &UnixStream) -> u64 {
        let number = self.last_connection.fetch_add(1, Ordering::AcqRel);
        lock(&self.connections).insert(number, stream.try_clone().unwrap());
        number
    }

    /// Shuts down and unregisters a client connection of the fake engine. Otherwise the registered
    /// clone of its stream would keep it open.
    fn close_connection(&self, number: u64) {
        if let Some(stream) = lock(&self.connections).remove(&number) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Records a request, and returns the injected fault that applies to it, if any.
    fn record_request(&self, route: Route, object: &str) -> Option<InjectedFault> {
        let name = lock(&self.state).model.find(object).map(|container| container.name.clone());
        let name = name.unwrap_or_else(|| object.to_owned());
        let mut script = lock(&self.script);
        *script.counts.entry(route).or_insert(0) += 1;
        script.requests.push((route, object.to_owned()));
        let rule = script.rules.iter_mut().find(|rule| rule.matches(route, &name))?;
        rule.remaining = rule.remaining.map(|remaining| remaining - 1);
        let fault = rule.fault.clone();
        drop(script);
        if fault == InjectedFault::NameConflict {
            // Ignore the error: creating the conflicting container can only fail if its name is
            // already taken.
            let _ = lock(&self.state).create(&name, &json!({"Image": IMAGE}));
        }
        Some(fault)
    }

    /// Checks whether an incoming request is the one at which the test asked the fake engine to
    /// pause, and returns how to handle it.
    fn check_breakpoint(&self, route: Route, object: &str) -> Disposition {
        let mut script = lock(&self.script);
        let disposition = script.breakpoint.on_request();
        if disposition != Disposition::Normal && script.paused_request.is_none() {
            script.paused_request = Some((route, object.to_owned()));
        }
        disposition
    }

    /// Returns true if the fake engine is paused at a request that the test chose.
    fn is_paused(&self) -> bool {
        lock(&self.script).breakpoint == Breakpoint::Hit
    }

    /// Blocks until the test resumes the fake engine after pausing it at a chosen request.
    fn wait_for_release(&self) {
        let mut script = lock(&self.script);
        self.script_changed.wait_while(&mut script, |script| script.breakpoint == Breakpoint::Hit);
    }

    /// Blocks until the test changes the fake engine's injected faults or stops its listener.
    fn wait_for_script_change(&self) {
        let mut script = lock(&self.script);
        let revision = script.revision;
        self.script_changed.wait_while(&mut script, |script| script.revision == revision);
    }

    /// Blocks until `time` has passed, or the test changes the fake engine's injected faults or
    /// stops its listener.
    fn wait_for_script_change_timeout(&self, time: Duration) {
        let mut script = lock(&self.script);
        let revision = script.revision;
        let is_unchanged = |script: &mut Script| script.revision == revision;
        self.script_changed.wait_while_for(&mut script, is_unchanged, time);
    }
}
