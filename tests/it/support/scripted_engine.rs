//! A small Docker engine in memory, on a Unix socket, that answers as Docker 20.10 does until the
//! test says otherwise. It outlives any agent that uses it, so that a test can end one in the
//! middle of anything and look at what was left.
//!
//! ```ignore
//! let engine = ScriptedEngine::start(&directory.join("engine.sock"));
//! engine.bend(Route::List, Bend::Status(500));
//! engine.straighten();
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

use bargee::domain::observed::ContainerState;
use bargee::os::clock;
use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::json;

mod bend;
mod exec;
mod flaw;
mod http;
mod logs;
mod ports;
mod program;
mod pull;
mod refuse;
mod run;
mod serve;
mod shown;
mod stock;
mod trap;
mod world;

pub use bend::{InjectedFault, Route};
pub use flaw::Defect;
pub use trap::Side;
pub use world::Container;

use bend::Rule;
use trap::{Breakpoint, Disposition};
use world::EngineState;

/// The image that is on the device from the beginning.
pub const IMAGE: &str = "scripted/image:1";
/// An image that a pull brings.
pub const PULLED_IMAGE: &str = "scripted/pulled:1";

/// What is left of the socket of an engine that is away.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SocketFile {
    /// Nothing, as after an ordered stop.
    Removed,
    /// The file, as after a kill.
    LeftBehind,
}

/// The engine. Dropping it ends its connections and removes its socket.
#[derive(Debug)]
pub struct ScriptedEngine {
    socket: PathBuf,
    shared: Arc<Shared>,
    accept_thread: Mutex<Option<JoinHandle<()>>>,
}

/// What connections share.
#[derive(Debug, Default)]
struct Shared {
    state: Mutex<EngineState>,
    /// Something happened in the world.
    changed: Condvar,
    script: Mutex<Script>,
    /// The bends or the door changed.
    script_changed: Condvar,
    /// Counts openings and closings of the door.
    listener_generation: AtomicU64,
    connections: Mutex<BTreeMap<u64, UnixStream>>,
    last_connection: AtomicU64,
    /// Counts how often all event streams were ended.
    stream_ends: AtomicU64,
}

/// What the test wants.
#[derive(Debug, Default)]
struct Script {
    rules: Vec<Rule>,
    /// Counts changes of the rules and of the door.
    revision: u64,
    event_stream_lifetime: Option<Duration>,
    counts: BTreeMap<Route, usize>,
    /// Requests that are not answered yet, and the most there ever were.
    in_flight: BTreeMap<Route, usize>,
    max_in_flight: BTreeMap<Route, usize>,
    /// Pulls whose client left while they dallied.
    canceled_pulls: usize,
    requests: Vec<(Route, String)>,
    breakpoint: Breakpoint,
    /// The request at which the trap sprang.
    paused_request: Option<(Route, String)>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl ScriptedEngine {
    /// An engine that listens on `socket` and has no containers.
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

    /// Its URL.
    pub fn url(&self) -> String {
        format!("unix://{}", self.socket.display())
    }

    // --- the door ------------------------------------------------------------------------------

    /// Ends every connection and listens no more. Containers stay as they are.
    pub fn stop_listening(&self, socket_file: SocketFile) {
        let Some(accept_thread) = lock(&self.accept_thread).take() else { return };
        self.shared.listener_generation.fetch_add(1, Ordering::AcqRel);
        // Wakes the thread that waits for connections, which then ends.
        let _ = UnixStream::connect(&self.socket);
        accept_thread.join().unwrap();
        if socket_file == SocketFile::Removed {
            fs::remove_file(&self.socket).unwrap();
        }
        self.shared.update_script(|_| {});
        self.close_connections();
    }

    /// Listens again.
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

    /// Ends every connection; event streams are among them.
    pub fn close_connections(&self) {
        for stream in lock(&self.shared.connections).values() {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Ends the event streams, and no other connection: a ping that is lost is an engine that was
    /// away.
    pub fn close_event_streams(&self) {
        self.shared.stream_ends.fetch_add(1, Ordering::AcqRel);
    }

    // --- bends ---------------------------------------------------------------------------------

    /// Bends every answer of one kind.
    pub fn inject(&self, route: Route, fault: InjectedFault) {
        self.add_rule(Rule { route: Some(route), object: String::new(), fault, remaining: None });
    }

    /// Bends every answer.
    pub fn inject_all(&self, fault: InjectedFault) {
        self.add_rule(Rule { route: None, object: String::new(), fault, remaining: None });
    }

    /// Bends the answers of one kind about containers whose name contains `name`.
    pub fn inject_for(&self, route: Route, name: &str, fault: InjectedFault) {
        self.add_rule(Rule { route: Some(route), object: name.to_owned(), fault, remaining: None });
    }

    /// Bends the next answers of one kind.
    pub fn inject_next(&self, route: Route, count: usize, fault: InjectedFault) {
        let rule =
            Rule { route: Some(route), object: String::new(), fault, remaining: Some(count) };
        self.add_rule(rule);
    }

    /// Bends the answers of these kinds, and no others any more.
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

    /// Ends all bends; event streams last again, and events show.
    pub fn clear_faults(&self) {
        lock(&self.shared.state).dropped_actions.clear();
        self.shared.update_script(|script| {
            script.rules.clear();
            script.event_stream_lifetime = None;
        });
    }

    /// Ends each event stream this long after it was opened.
    pub fn close_event_streams_after(&self, time: Duration) {
        self.shared.update_script(|script| script.event_stream_lifetime = Some(time));
        self.close_connections();
    }

    /// Events of this action show on no stream any more.
    pub fn drop_events(&self, action: &str) {
        lock(&self.shared.state).dropped_actions.insert(action.to_owned());
    }

    /// This is wrong with the engine from now on.
    pub fn set_defect(&self, defect: Defect) {
        lock(&self.shared.state).defect = Some(defect);
    }

    // --- the trap ------------------------------------------------------------------------------

    /// The engine will stand still at the request after `others` more: nothing goes in or out of
    /// it until [`ScriptedEngine::release`], by when the agent should be dead.
    pub fn set_breakpoint(&self, skip: usize, side: Side) {
        self.shared.update_script(|script| script.breakpoint = Breakpoint::Set(skip, side));
    }

    /// The request at which it stands still.
    pub fn paused_at(&self) -> Option<(Route, String)> {
        lock(&self.shared.script).paused_request.clone()
    }

    /// Ends the connections that are held, whose requests are lost, and goes on.
    pub fn release(&self) {
        self.close_connections();
        self.shared.update_script(|script| {
            script.breakpoint = Breakpoint::None;
            script.paused_request = None;
        });
    }

    // --- what happens by itself ----------------------------------------------------------------

    /// The process of the one container whose name begins with `name` ends.
    pub fn exit(&self, name: &str, code: i64) {
        let container = self.container(name);
        self.change(|state| state.exit(&container, code));
    }

    /// Somebody removes the one container whose name begins with `name`, by force.
    pub fn force_remove(&self, name: &str) {
        let id = self.container(name).id;
        self.change(|state| state.remove(&id, true).unwrap());
    }

    /// Changes the reported state of the live container whose name begins with `name`, to `running`
    /// or to a word that bargee does not know. The process keeps running.
    pub fn set_status(&self, name: &str, status: &str) {
        let id = self.container(name).id;
        let phase = match status {
            "running" => ContainerState::Running,
            unknown => ContainerState::Unknown(unknown.to_owned()),
        };
        self.change(|state| state.model.find_mut(&id).unwrap().state = phase);
    }

    /// Somebody makes a container without labels, and starts it.
    pub fn add_foreign(&self, name: &str) -> String {
        self.change(|state| {
            let id = state.create(name, &json!({"Image": IMAGE})).unwrap();
            state.start(&id).unwrap();
            id
        })
    }

    /// Somebody makes a container with these labels.
    pub fn add_labeled(&self, name: &str, labels: BTreeMap<String, String>) -> String {
        self.change(|state| state.create(name, &json!({"Image": IMAGE, "Labels": labels})).unwrap())
    }

    fn change<T>(&self, change: impl FnOnce(&mut EngineState) -> T) -> T {
        let changed = change(&mut lock(&self.shared.state));
        self.shared.changed.notify_all();
        changed
    }

    // --- what is there, what was asked ---------------------------------------------------------

    /// All containers, by id.
    pub fn containers(&self) -> Vec<Container> {
        lock(&self.shared.state).filter_containers(None)
    }

    /// The one container whose name begins with `name`.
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

    /// Names of all networks.
    pub fn networks(&self) -> Vec<String> {
        lock(&self.shared.state).model.networks.iter().cloned().collect()
    }

    /// Requests of one kind since the last [`ScriptedEngine::forget_requests`], bent ones too.
    pub fn count(&self, route: Route) -> usize {
        lock(&self.shared.script).counts.get(&route).copied().unwrap_or(0)
    }

    /// Requests of one kind that are not answered yet.
    pub fn in_flight(&self, route: Route) -> usize {
        lock(&self.shared.script).in_flight.get(&route).copied().unwrap_or(0)
    }

    /// The most requests of one kind that were not answered at the same time.
    pub fn max_in_flight(&self, route: Route) -> usize {
        lock(&self.shared.script).max_in_flight.get(&route).copied().unwrap_or(0)
    }

    /// Pulls that were ended by their client while they dallied.
    pub fn canceled_pulls(&self) -> usize {
        lock(&self.shared.script).canceled_pulls
    }

    /// A pull brings this image, too.
    pub fn publish(&self, image: &str) {
        lock(&self.shared.state).registry.insert(image.to_owned());
    }

    /// This image is on the device, and its containers run the few commands that there are.
    pub fn add_shell_image(&self, image: &str) {
        self.change(|state| {
            state.model.images.insert(image.into());
            state.shell_images.insert(image.to_owned())
        });
    }

    /// Requests that would change something.
    pub fn count_changes(&self) -> usize {
        let changes = [Route::Create, Route::Start, Route::Kill, Route::Remove];
        changes.into_iter().map(|route| self.count(route)).sum()
    }

    /// All requests in their order, each with the name or id in it.
    pub fn requests(&self) -> Vec<(Route, String)> {
        lock(&self.shared.script).requests.clone()
    }

    /// What was asked, in a few words for a test that failed.
    pub fn request_summary(&self) -> String {
        let script = lock(&self.shared.script);
        let first: Vec<_> = script.requests.iter().take(20).collect();
        format!("{:?}, starting with {first:?}", script.counts)
    }

    /// Counts from zero.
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

    /// Notes a connection; its number is for [`Shared::leave`].
    fn register_connection(&self, stream: &UnixStream) -> u64 {
        let number = self.last_connection.fetch_add(1, Ordering::AcqRel);
        lock(&self.connections).insert(number, stream.try_clone().unwrap());
        number
    }

    /// Ends a connection, which a clone in the list would keep open.
    fn close_connection(&self, number: u64) {
        if let Some(stream) = lock(&self.connections).remove(&number) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Counts a request, and says how its answer is bent.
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
            // Fails only if the name is taken already.
            let _ = lock(&self.state).create(&name, &json!({"Image": IMAGE}));
        }
        Some(fault)
    }

    /// A request came: what becomes of it.
    fn check_breakpoint(&self, route: Route, object: &str) -> Disposition {
        let mut script = lock(&self.script);
        let disposition = script.breakpoint.on_request();
        if disposition != Disposition::Normal && script.paused_request.is_none() {
            script.paused_request = Some((route, object.to_owned()));
        }
        disposition
    }

    /// The engine stands still.
    fn is_paused(&self) -> bool {
        lock(&self.script).breakpoint == Breakpoint::Hit
    }

    /// Waits until the engine goes on.
    fn wait_for_release(&self) {
        let mut script = lock(&self.script);
        self.script_changed.wait_while(&mut script, |script| script.breakpoint == Breakpoint::Hit);
    }

    /// Waits until the bends or the door change.
    fn wait_for_script_change(&self) {
        let mut script = lock(&self.script);
        let revision = script.revision;
        self.script_changed.wait_while(&mut script, |script| script.revision == revision);
    }

    /// Waits for this long, or until the bends or the door change.
    fn wait_for_script_change_timeout(&self, time: Duration) {
        let mut script = lock(&self.script);
        let revision = script.revision;
        let is_unchanged = |script: &mut Script| script.revision == revision;
        self.script_changed.wait_while_for(&mut script, is_unchanged, time);
    }
}
