//! Conformance cases for the container lifecycle: create, start, signal, exit and remove.

use std::io::{BufRead, BufReader};

use bargee::domain::ids::ContainerId;
use bargee::domain::protocol::{ContainerAction, NewContainer};
use bargee::domain::runtime::{ContainerState, EngineErrorKind};
use bargee::engine::LogOptions;
use bargee::os::clock;

use crate::conformance::engines::EngineUnderTest;
use crate::conformance::helpers::{
    EventWatcher, container, inspect_existing, restart, run, run_to_exit, shell, spawn_blocking,
    with_spec,
};

pub fn ping_returns_engine_name_and_version(engine: &EngineUnderTest) {
    let info = engine.ping().unwrap();
    assert!(!info.name.is_empty() && !info.version.is_empty() && !info.api_version.is_empty());
}

pub fn engine_identity_is_stable(engine: &EngineUnderTest) {
    let id = engine.identity().unwrap();
    assert!(id.is_some());
    assert_eq!(engine.identity().unwrap(), id);
}

pub fn lists_created_container_with_its_labels(engine: &EngineUnderTest) {
    let new = container("listed", &["sleep", "1000"]);
    let id = engine.create(&new).unwrap();
    let summary = || engine.list().unwrap().into_iter().find(|listed| listed.id == id).unwrap();
    assert_eq!(summary().state, ContainerState::Created);
    let tags = summary().labels;
    assert_eq!(tags.uid.as_str(), "listed");
    assert_eq!(tags.key.to_string(), "conformance/listed");
    assert_eq!((tags.container_name, tags.generation), (new.name, 1));
    assert_eq!((tags.spec_hash.as_str(), tags.store.as_str()), ("1-abc", "store"));
    engine.start(&id).unwrap();
    assert_eq!(summary().state, ContainerState::Running);
}

pub fn list_omits_foreign_containers(engine: &EngineUnderTest) {
    let mut new = container("foreign", &["true"]);
    new.labels.retain(|name, _| name != "bargee.store");
    let id = engine.create(&new).unwrap();
    assert!(engine.list().unwrap().iter().all(|listed| listed.id != id));
    assert_eq!(inspect_existing(engine, &id).labels, None);
}

pub fn inspect_reports_started_container(engine: &EngineUnderTest) {
    let new = container("started", &["sleep", "1000"]);
    let id = engine.create(&new).unwrap();
    let created = inspect_existing(engine, &id);
    assert_eq!(
        (created.state, created.started_at_ns, created.pid),
        (ContainerState::Created, 0, 0)
    );
    engine.start(&id).unwrap();
    engine.start(&id).unwrap();
    let running = inspect_existing(engine, &id);
    assert_eq!((&running.id, &running.state), (&id, &ContainerState::Running));
    assert!(running.started_at_ns > 0 && running.pid > 0 && !running.image_id.is_empty());
    assert_eq!(running.labels.as_ref().unwrap().container_name, new.name);
    // Inspecting a container by name gives the same result as inspecting it by ID.
    assert_eq!(engine.inspect(new.name.as_str()).unwrap().unwrap(), running);
}

pub fn inspect_reports_exit_code(engine: &EngineUnderTest) {
    let exited = run_to_exit(engine, &shell("exit", "exit 7"));
    assert_eq!((exited.state, exited.exit_code, exited.pid), (ContainerState::Exited, 7, 0));
    assert!(exited.started_at_ns > 0 && !exited.oom_killed);
}

pub fn inspect_reports_finish_time_of_each_run(engine: &EngineUnderTest) {
    let watcher = EventWatcher::new(engine);
    let new = container("ended", &["sleep", "1000"]);
    let mut id = run(engine, &new);
    for _ in 0..2 {
        assert_eq!(
            inspect_existing(engine, &id).ended_at_ns,
            0,
            "a running container must have no finish time"
        );
        let before = clock::wall_ms();
        engine.signal(&id, "SIGKILL").unwrap();
        watcher.wait_for(&id, ContainerAction::Died);
        let ended_at_ms = inspect_existing(engine, &id).ended_at_ns / 1_000_000;
        // Allow 10 ms of slack in the container's exit time: Podman uses a file's timestamp, which
        // the kernel takes from its last clock tick.
        let (before, after) = (before - 10, clock::wall_ms());
        assert!((before..=after).contains(&ended_at_ms), "{before} {ended_at_ms} {after}");
        id = restart(engine, &new, &id);
    }
}

pub fn restarts_exited_container_in_place(engine: &EngineUnderTest) {
    let first = run_to_exit(engine, &shell("again", "exit 1"));
    let watcher = EventWatcher::new(engine);
    engine.start(&first.id).unwrap();
    watcher.wait_for(&first.id, ContainerAction::Died);
    let second = inspect_existing(engine, &first.id);
    assert!(second.started_at_ns > first.started_at_ns);
}

/// Returns a container that runs the shell command `handler` when it receives SIGUSR1.
fn with_signal_handler(name: &str, handler: &str) -> NewContainer {
    shell(name, &format!("trap '{handler}' USR1; echo ready; while :; do sleep 0.05; done"))
}

/// Starts a container from [`with_signal_handler`], and sends SIGUSR1 once the handler is set up.
fn run_and_signal(engine: &EngineUnderTest, new: &NewContainer) -> ContainerId {
    let id = run(engine, new);
    let log = engine.logs(&id, LogOptions { follow: true, tail: None }).unwrap();
    let first_line = spawn_blocking(move || BufReader::new(log).lines().next());
    assert_eq!(first_line.join().unwrap().unwrap(), "ready");
    engine.signal(&id, "SIGUSR1").unwrap();
    id
}

pub fn delivers_signal_to_main_process(engine: &EngineUnderTest) {
    let watcher = EventWatcher::new(engine);
    let new = with_signal_handler("signal", "exit 5");
    let id = run_and_signal(engine, &new);
    watcher.wait_for(&id, ContainerAction::Died);
    assert_eq!(inspect_existing(engine, &id).exit_code, 5);
    assert_eq!(engine.signal(&id, "SIGTERM").unwrap_err().kind, EngineErrorKind::Conflict);

    let id = restart(engine, &new, &id);
    engine.signal(&id, "SIGKILL").unwrap();
    watcher.wait_for(&id, ContainerAction::Died);
    assert_eq!(inspect_existing(engine, &id).exit_code, 137);
}

pub fn removal_is_complete_and_idempotent(engine: &EngineUnderTest) {
    let new = container("removed", &["sleep", "1000"]);
    let id = run(engine, &new);
    engine.remove(new.name.as_str()).unwrap();
    engine.remove(id.as_str()).unwrap();
    assert_eq!(engine.inspect(id.as_str()).unwrap(), None);
    assert_eq!(engine.start(&id).unwrap_err().kind, EngineErrorKind::ContainerNotFound);
    assert_eq!(engine.signal(&id, "SIGTERM").unwrap_err().kind, EngineErrorKind::ContainerNotFound);
    for follow in [false, true] {
        let error = engine.logs(&id, LogOptions { follow, tail: None }).map(drop).unwrap_err();
        assert_eq!(error.kind, EngineErrorKind::ContainerNotFound);
    }
    // The removed container's name can be reused.
    assert_ne!(engine.create(&new).unwrap(), id);
}

pub fn create_reports_name_conflict(engine: &EngineUnderTest) {
    let new = container("taken", &["true"]);
    let id = engine.create(&new).unwrap();
    assert_eq!(engine.create(&new).unwrap_err().kind, EngineErrorKind::NameConflict);
    assert_eq!(engine.inspect(new.name.as_str()).unwrap().unwrap().id, id);
}

pub fn create_reports_missing_or_invalid_image(engine: &EngineUnderTest) {
    let create_error = |image: &str| {
        let new = with_spec(container("imageless", &["true"]), |spec| spec.image = image.into());
        engine.create(&new).unwrap_err().kind
    };
    assert_eq!(create_error("localtest/absent:1"), EngineErrorKind::ImageNotFound);
    assert_eq!(create_error("localtest/busybox:none"), EngineErrorKind::ImageNotFound);
    assert_eq!(create_error("No Image//"), EngineErrorKind::InvalidSpec);
}

pub fn start_rejects_missing_command(engine: &EngineUnderTest) {
    let id = engine.create(&container("commandless", &["/no/such/command"])).unwrap();
    let error = engine.start(&id).unwrap_err();
    assert_eq!(error.kind, EngineErrorKind::InvalidSpec);
    assert!(error.message.contains("/no/such/command"), "{error}");
    let details = inspect_existing(engine, &id);
    let phase =
        if engine.recreate_on_restart { ContainerState::Dead } else { ContainerState::Created };
    assert_eq!((details.state, details.pid), (phase, 0));
}

fn with_memory_limit(new: NewContainer) -> NewContainer {
    with_spec(new, |spec| spec.resources.memory_bytes = Some(16 << 20))
}

pub fn exceeding_memory_limit_kills_process(engine: &EngineUnderTest) {
    let new = with_memory_limit(shell("bounded", "tail /dev/zero; exit $?"));
    assert_eq!(run_to_exit(engine, &new).exit_code, 137);
}

pub fn reports_oom_kill(engine: &EngineUnderTest) {
    let watcher = EventWatcher::exclusive(engine);
    // Exhaust the memory only after the start call has returned, because containerd 1.x begins to
    // watch for OOM kills after it has started the process. Keep the container running afterward,
    // because engines miss the kill if the cgroup is removed before they read it.
    let new = with_memory_limit(with_signal_handler("greedy", "tail /dev/zero"));
    let id = run_and_signal(engine, &new);
    watcher.wait_for(&id, ContainerAction::OutOfMemory);
    // Ignore an error from SIGKILL, because the in-memory engine has already killed the whole
    // container for running out of memory.
    let _ = engine.signal(&id, "SIGKILL");
    watcher.wait_for(&id, ContainerAction::Died);
    let details = inspect_existing(engine, &id);
    assert!(details.oom_killed);
    assert_eq!(details.exit_code, 137);
}
