//! Helpers that the conformance cases use to define, run and observe containers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use bargee::domain::ids::{ContainerId, ContainerName, DnsLabel, WorkloadKey};
use bargee::domain::protocol::{AppNetwork, ContainerAction, ContainerEvent, NewContainer};
use bargee::domain::runtime::container::label;
use bargee::domain::runtime::{ContainerDetails, EngineResult};
use bargee::domain::spec::{LogSpec, Network, PullPolicy, RestartPolicy, Spec, WorkloadManifest};
use bargee::domain::time::Millis;
use parking_lot::MutexGuard;

use crate::conformance::engines::EngineUnderTest;
use crate::support::engine::IMAGE;

/// The timeout after which a conformance case gives up waiting. No working engine takes this long.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// Returns a container that runs `command` on the host network. `name` must be unique across all
/// conformance cases.
pub fn container(name: &str, command: &[&str]) -> NewContainer {
    let key = WorkloadKey {
        application: DnsLabel::parse("conformance").unwrap(),
        name: DnsLabel::parse(name).unwrap(),
    };
    let instance = format!("bargee-{name}-00000001");
    let pairs = [
        (label::UID, name),
        (label::APPLICATION, "conformance"),
        (label::NAME, name),
        (label::INSTANCE, &instance),
        (label::GENERATION, "1"),
        (label::SPEC_HASH, "1-abc"),
        (label::STORE, "store"),
        (label::NODE, "node"),
        (label::SOURCE, "local"),
    ];
    let labels = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let spec = spec(command);
    let declared = WorkloadManifest { key, labels: Default::default(), spec, json: "{}".into() };
    NewContainer {
        name: ContainerName::new(instance),
        manifest: Arc::new(declared),
        image_id: None,
        attach: None,
        former_tag: None,
        labels,
        env: BTreeMap::new(),
        networks: Vec::new(),
        volume_prefix: "bargee-conformance.".into(),
        ports_to_check: Vec::new(),
    }
}

fn spec(command: &[&str]) -> Spec {
    let mut spec = Spec::new(IMAGE);
    spec.pull = PullPolicy::Never;
    spec.command = Some(command.iter().map(|word| (*word).to_owned()).collect());
    spec.network = Network::Host;
    spec.restart.policy = RestartPolicy::Never;
    spec.stop.grace = Millis::seconds(1);
    spec.log = LogSpec { max_size_bytes: 1 << 20, max_files: 2, ..LogSpec::default() };
    spec
}

/// Returns a container that runs the shell command `line`.
pub fn shell(name: &str, line: &str) -> NewContainer {
    container(name, &["sh", "-c", line])
}

/// Returns the container definition with its spec modified by `change`.
pub fn with_spec(mut new: NewContainer, change: impl FnOnce(&mut Spec)) -> NewContainer {
    change(&mut Arc::make_mut(&mut new.manifest).spec);
    new
}

/// Returns the container definition attached to a bargee-managed network with the given aliases.
pub fn on_network(new: NewContainer, network: &str, aliases: &[&str]) -> NewContainer {
    let network = AppNetwork {
        name: network.to_owned(),
        labels: Some(BTreeMap::from([(label::STORE.to_owned(), "store".to_owned())])),
        aliases: aliases.iter().map(|alias| (*alias).to_owned()).collect(),
        ..AppNetwork::default()
    };
    let new = NewContainer { networks: vec![network], ..new };
    with_spec(new, |spec| spec.network = Network::Bridge)
}

/// Creates and starts a container, and returns its ID.
pub fn run(engine: &EngineUnderTest, new: &NewContainer) -> ContainerId {
    let id = engine.create(new).unwrap();
    engine.start(&id).unwrap();
    id
}

/// Creates and starts a container, waits for it to exit, and returns its inspect result.
pub fn run_to_exit(engine: &EngineUnderTest, new: &NewContainer) -> ContainerDetails {
    let watcher = EventWatcher::new(engine);
    let id = run(engine, new);
    watcher.wait_for(&id, ContainerAction::Died);
    inspect_existing(engine, &id)
}

/// Restarts an exited container, or recreates it if the engine cannot restart containers. Returns
/// the ID of the running container.
pub fn restart(engine: &EngineUnderTest, new: &NewContainer, id: &ContainerId) -> ContainerId {
    if engine.recreate_on_restart {
        engine.remove(id.as_str()).unwrap();
        return run(engine, new);
    }
    engine.start(id).unwrap();
    id.clone()
}

/// Inspects a container, and panics if it does not exist.
pub fn inspect_existing(engine: &EngineUnderTest, id: &ContainerId) -> ContainerDetails {
    engine.inspect(id.as_str()).unwrap().unwrap()
}

/// Returns a container's current log, or only its last `tail` lines.
pub fn read_log(engine: &EngineUnderTest, id: &ContainerId, tail: Option<u64>) -> String {
    let options = bargee::engine::LogOptions { follow: false, tail };
    let mut text = String::new();
    engine.logs(id, options).unwrap().read_to_string(&mut text).unwrap();
    text
}

/// Reads an engine's event stream on a separate thread, so that a lost event fails a test instead
/// of hanging it.
pub struct EventWatcher<'a> {
    engine: &'a EngineUnderTest,
    events: Receiver<EngineResult<ContainerEvent>>,
    streams_lock: Option<MutexGuard<'static, ()>>,
}

impl<'a> EventWatcher<'a> {
    /// Opens the engine's event stream and starts reading it.
    pub fn new(engine: &'a EngineUnderTest) -> Self {
        let mut stream = engine.events().unwrap();
        let (sender, events) = channel();
        let forward = move || {
            loop {
                let event = stream.next();
                let has_ended = event.is_err();
                // Sending fails if the `EventWatcher` that receives the events has been dropped.
                if sender.send(event).is_err() || has_ended {
                    return;
                }
            }
        };
        thread::Builder::new().spawn(forward).unwrap();
        Self { engine, events, streams_lock: None }
    }

    /// Like [`EventWatcher::new`], for a conformance case that expects events other than exits.
    /// containerd delivers those reliably only while no other case closes its event stream.
    pub fn exclusive(engine: &'a EngineUnderTest) -> Self {
        let mut watcher = Self::new(engine);
        watcher.streams_lock = engine.lock_event_streams();
        watcher
    }

    /// Waits for the event `action` of container `id`, and returns the container's events that came
    /// before it.
    pub fn wait_for(&self, id: &ContainerId, action: ContainerAction) -> Vec<ContainerAction> {
        let mut before = Vec::new();
        loop {
            let Ok(event) = self.events.recv_timeout(self.engine.timeout) else {
                let details = self.engine.inspect(id.as_str());
                panic!("no {action:?} event after {before:?} for {details:?}");
            };
            let event = event.unwrap();
            if event.id != *id {
                continue;
            }
            if event.action == action {
                return before;
            }
            before.push(event.action);
        }
    }
}

impl Drop for EventWatcher<'_> {
    fn drop(&mut self) {
        let _lock = self.streams_lock.take().or_else(|| self.engine.lock_event_streams());
        self.engine.close_events();
    }
}

/// Runs a blocking function on a separate thread, so that the test can wait for its result with a
/// timeout.
pub fn spawn_blocking<T: Send + 'static>(
    wait: impl FnOnce() -> T + Send + 'static,
) -> PendingResult<T> {
    let (sender, receiver) = channel();
    thread::Builder::new().spawn(move || sender.send(wait())).unwrap();
    PendingResult(receiver)
}

/// The pending result of a function that runs on a separate thread.
pub struct PendingResult<T>(Receiver<T>);

impl<T> PendingResult<T> {
    /// Waits for the result of the function that runs on a separate thread, and panics on timeout.
    pub fn join(self) -> T {
        self.0.recv_timeout(DEADLINE).unwrap()
    }
}
