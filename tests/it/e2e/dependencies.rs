//! Tests of workload dependencies. They check the order in which containers are started, stopped
//! and removed, using the engine's own timestamps.

use std::{env, fs};

use bargee::api::wire;
use bargee::api::wire::Transition;
use bargee::limits;
use serde_json::{Value, json};

use crate::e2e::adoption::container_runs;
use crate::support::agent::{Agent, write_file};
use crate::support::docker_api::Container;
use crate::support::engine::{Kind, TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::until;

/// Adds dependencies to `manifest`, given as name and condition pairs such as `[("db",
/// "running")]`.
fn with_dependencies(manifest: Manifest, dependencies: &[(&str, &str)]) -> Manifest {
    let all = dependencies.iter().map(|(name, condition)| ((*name).to_owned(), json!(condition)));
    manifest.with("dependsOn", Value::Object(all.collect()))
}

/// Returns the manifest of a service that requires all of `dependencies` to be running.
fn service_after(name: &str, dependencies: &[&str]) -> Manifest {
    let running: Vec<_> = dependencies.iter().map(|other| (*other, "running")).collect();
    with_dependencies(Manifest::service(name), &running)
}

/// Returns three services in which `web` depends on `api`, and `api` depends on `db`.
fn chain() -> [Manifest; 3] {
    [service_after("web", &["api"]), service_after("api", &["db"]), Manifest::service("db")]
}

/// Returns `manifest` with a `VERSION` environment variable, so that deploying it causes an update.
fn with_version(manifest: Manifest, version: &str) -> Manifest {
    manifest.with("env", json!({"VERSION": version}))
}

/// Returns the workload names sorted by a timestamp that the engine reports for their current
/// containers. Old containers kept for a rollback are ignored.
fn names_sorted_by(agent: &Agent, time: impl Fn(&Container) -> &str) -> Vec<String> {
    let (current, mut all) = (agent.workloads(), agent.containers());
    all.retain(|container| current.iter().any(|workload| workload.container_id == container.id));
    // The engine's timestamps have a variable number of fractional digits, so strip the trailing
    // `Z` to make them sort correctly as strings.
    all.sort_by_key(|container| time(container).trim_end_matches('Z').to_owned());
    all.into_iter().map(|container| container.workload).collect()
}

fn start_order(agent: &Agent) -> Vec<String> {
    names_sorted_by(agent, |container| &container.started_at)
}

/// Asserts that the workload name `first` comes before `then` in `all`.
#[track_caller]
fn assert_order(all: &[String], first: &str, then: &str) {
    let position = |name: &str| all.iter().position(|other| other == name).unwrap();
    assert!(position(first) < position(then), "{first} must come before {then}: {all:?}");
}

/// Returns all workload state transitions that the agent has recorded so far.
fn all_transitions(agent: &Agent) -> Vec<Transition> {
    let text = agent.ok(&["events", "-o", "json"]);
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the workload starts and stops that the agent recorded after event number `seq`, in
/// order, as strings like `db stops` and `db runs`.
fn starts_and_stops_since(agent: &Agent, seq: u64) -> Vec<String> {
    let describe = |transition: &Transition| {
        let word = match transition.to.as_str() {
            "Running(Ok)" => "runs",
            "Stopping(RequestedAtRuntime)" => "stops",
            _ => return None,
        };
        Some(format!("{} {word}", transition.key.strip_prefix("default/")?))
    };
    all_transitions(agent)
        .iter()
        .filter(|transition| transition.seq > seq)
        .filter_map(describe)
        .collect()
}

fn last_seq(agent: &Agent) -> u64 {
    all_transitions(agent).last().map_or(0, |transition| transition.seq)
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn workloads_start_after_dependencies_including_short_jobs() {
    let agent = Agent::on(shared());
    let job =
        |name, code| Manifest::shell(name, &format!("sleep 0.01; exit {code}")).restart("never");
    agent.deploy(&[
        service_after("a", &["b", "c"]),
        service_after("b", &["d"]),
        service_after("c", &["d"]),
        service_after("d", &["e"]),
        service_after("e", &["f"]),
        with_dependencies(Manifest::service("f"), &[("good", "succeeded")]),
        job("good", 0),
        job("bad", 3),
        with_dependencies(Manifest::service("rescue"), &[("bad", "failed")]),
        with_dependencies(Manifest::service("never"), &[("good", "failed"), ("bad", "succeeded")]),
    ]);
    agent.until_running(&["a", "rescue"]);
    let order = start_order(&agent);
    let pairs = [
        ("good", "f"),
        ("f", "e"),
        ("e", "d"),
        ("d", "b"),
        ("d", "c"),
        ("b", "a"),
        ("c", "a"),
        ("bad", "rescue"),
    ];
    pairs.iter().for_each(|(first, then)| assert_order(&order, first, then));
    assert_eq!(
        order.len(),
        9,
        "expected one container per workload, and none for the waiting one: {order:?}"
    );
    let never = agent.workload("never");
    assert_eq!(never.full_state(), "Pending(WaitingToStart)");
    assert_eq!(never.reason, wire::Reason::WaitingForDependency);
    for name in ["default/good", "default/bad"] {
        assert!(never.state_info.contains(name), "{never:?}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn dependencies_are_stopped_and_removed_after_their_dependents() {
    let agent = Agent::on(shared());
    agent.deploy(&chain());
    agent.until_running(&["web"]);
    let (before, start_seq) = (container_runs(&agent), last_seq(&agent));

    let blocked = agent.run(&["rm", "db"]);
    assert_eq!(blocked.code, 5, "{blocked:?}");
    assert!(
        blocked.err.contains("removal is waiting for default/api, which depends on this workload"),
        "{blocked:?}"
    );
    assert_eq!(agent.workload("db").full_state(), "Stopping(WaitingToStop)");
    assert_eq!(container_runs(&agent), before);
    // Deploying the workload `db` again cancels its pending removal, so the removal has to be
    // requested again.
    agent.deploy(&[Manifest::service("db")]);
    agent.until_running(&["db"]);
    assert_eq!(agent.run(&["rm", "db"]).code, 5);
    assert_eq!(container_runs(&agent), before);
    agent.ok(&["rm", "web", "api"]);
    until("all workloads to be removed", || agent.workloads().is_empty().then_some(()));
    agent.assert_engine_clean();
    let stops = |start_seq| {
        let all = starts_and_stops_since(&agent, start_seq).into_iter();
        all.filter(|entry| entry.ends_with("stops")).collect::<Vec<_>>()
    };
    assert_eq!(stops(start_seq), ["web stops", "api stops", "db stops"]);

    agent.deploy(&chain());
    agent.until_running(&["web"]);
    agent.ok(&["stop", "--cascade", "db"]);
    assert_eq!(names_sorted_by(&agent, |container| &container.finished_at), ["web", "api", "db"]);
    assert!(agent.containers().iter().all(|container| !container.is_running()));

    // A workload that is started without its dependency waits until the dependency is running.
    agent.ok(&["start", "--no-wait", "web", "api"]);
    agent.until_state("web", "Pending(WaitingToStart)");
    agent.ok(&["start", "db"]);
    agent.until_running(&["web"]);
    assert_eq!(start_order(&agent), ["db", "api", "web"]);

    let api = agent.container("api");
    agent.ok(&["rm", "--force", "db"]);
    assert_eq!(agent.container("api").started_at, api.started_at);
    agent.deploy(&[Manifest::service("db")]);
    agent.until_running(&["db"]);
    let start_seq = last_seq(&agent);
    agent.ok(&["rm", "--cascade", "db"]);
    assert_eq!(stops(start_seq), ["web stops", "api stops", "db stops"]);
    agent.assert_engine_clean();
}

/// Converts the engine's own `start` and `die` events to strings like `db runs` and `db stops`,
/// keeping their order.
fn engine_starts_and_stops(events: &[Value]) -> Vec<String> {
    let entries = events.iter().filter_map(|event| {
        let word = match event["Action"].as_str()? {
            "start" => "runs",
            "die" => "stops",
            _ => return None,
        };
        let name = event["Actor"]["Attributes"]["bargee.name"].as_str()?;
        Some(format!("{name} {word}"))
    });
    entries.collect()
}

const UPDATE_ORDER: [&str; 6] =
    ["web stops", "api stops", "db stops", "db runs", "api runs", "web runs"];

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn update_stops_dependents_first_and_restarts_them_afterward() {
    let agent = Agent::on(shared());
    let [web, api, db] = chain();
    agent.deploy(&[web, api.clone(), db.clone(), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    let recreate_on_restart = Kind::from_env().recreates_on_restart();
    let other = agent.container("other");
    let update_and_check_order = |manifests: &[Manifest]| {
        let history = (!recreate_on_restart).then(|| agent.docker().record_events());
        let start_seq = last_seq(&agent);
        agent.deploy(manifests);
        agent.until("db", "replaced", |workload| {
            workload.observed_generation == workload.generation
        });
        agent.until_running(&["db", "api", "web"]);
        assert_eq!(starts_and_stops_since(&agent, start_seq), UPDATE_ORDER);
        if let Some(history) = history {
            assert_eq!(engine_starts_and_stops(&history.for_node(agent.node())), UPDATE_ORDER);
        }
    };

    // Update only `db`, which the other two workloads depend on.
    let before = ["web", "api", "db"].map(|name| agent.container(name).id);
    update_and_check_order(&[with_version(db.clone(), "2")]);
    let after = ["web", "api", "db"].map(|name| agent.workload(name).container_id);
    assert_ne!(after[2], before[2]);
    assert!(
        recreate_on_restart || after[..2] == before[..2],
        "dependents must be restarted in their existing containers"
    );

    // Update `api` and `db` in one deploy. Each must be replaced only once.
    update_and_check_order(&[with_version(api.clone(), "3"), with_version(db.clone(), "3")]);

    // Update the workload `db` to a version that exits immediately. `db` rolls back to its last
    // stable version, and its dependents run again.
    agent.deploy(&[Manifest::shell("db", "exit 1")]);
    agent.until("db", "rolled back", |workload| {
        workload.failed_update.is_some() && workload.state == wire::State::Running
    });
    agent.until_running(&["api", "web"]);
    let db = agent.workload("db");
    assert_eq!(db.observed_generation, 1);
    assert!(recreate_on_restart || db.container_id == before[2]);
    // The dependents of `db` may have started while its failing version was briefly running, so
    // only their order relative to each other is checked.
    assert_order(&start_order(&agent), "api", "web");

    for workload in agent.workloads() {
        assert_eq!(workload.restart_count, 0, "{}", workload.name);
    }
    assert_eq!(agent.container("other").started_at, other.started_at);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn power_cut_restarts_in_dependency_order_and_skips_completed_jobs() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    agent.deploy(&[
        service_after("a", &["b", "c"]),
        service_after("b", &["d"]),
        service_after("c", &["d"]),
        with_dependencies(Manifest::service("d"), &[("once", "succeeded"), ("each", "succeeded")]),
        Manifest::job("once"),
        Manifest::job("each").with("rerun", "boot"),
    ]);
    agent.until_running(&["a"]);
    let before = agent.containers();

    engine.kill();
    agent.kill9();
    agent.set_boot_id("second");
    engine.start_again();
    agent.start();
    let first = |name: &str| {
        &before.iter().find(|container| container.workload == name).unwrap().started_at
    };
    until("a to run again", || {
        let mut now = agent.containers().into_iter();
        now.find(|container| container.workload == "a" && container.started_at != *first("a"))
    });
    agent.until_running(&["a", "b", "c", "d"]);
    let order = start_order(&agent);
    let pairs = [("once", "each"), ("each", "d"), ("d", "b"), ("d", "c"), ("b", "a"), ("c", "a")];
    pairs.iter().for_each(|(first, then)| assert_order(&order, first, then));
    assert_eq!(agent.container("once").started_at, *first("once"));
    assert_eq!(agent.workload("once").full_state(), "Succeeded(Ok)");
    assert_ne!(agent.container("each").started_at, *first("each"));
    for workload in agent.workloads() {
        assert_eq!(
            (workload.restart_count, workload.last_error.as_str()),
            (0, ""),
            "{}",
            workload.name
        );
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn dependency_cycle_is_rejected_from_cli_and_manifests_directory() {
    let mut agent = Agent::new(shared(), &shared().url());
    let directory = agent.use_manifests_dir();
    let write_manifest = |name: &str, manifests: &[Manifest]| {
        write_file(&directory.join(".new"), Manifest::to_yaml(manifests).as_bytes());
        fs::rename(directory.join(".new"), directory.join(name)).unwrap();
    };
    agent.start();
    // Dependencies on workloads that do not exist yet are accepted, because they do not form a
    // cycle.
    agent.deploy(&[service_after("a", &["m"]), service_after("x", &["f"])]);
    agent.deploy(&[Manifest::service("b")]);
    agent.deploy(&[service_after("c", &["b"])]);
    agent.until_running(&["b", "c"]);
    let workload_states = || {
        let all = agent.workloads().into_iter();
        all.map(|workload| (workload.name, workload.generation, workload.state)).collect::<Vec<_>>()
    };
    let before = (workload_states(), container_runs(&agent));
    let last = [
        with_version(Manifest::service("b"), "2"),
        service_after("m", &["a", "b", "c"]),
        service_after("n", &[]),
    ];
    for options in [&[][..], &["--dry-run"]] {
        let rejected = agent.deploy_with(options, &last);
        assert_eq!(rejected.code, 1, "{rejected:?}");
        let cycle = "dependency cycle: default/m -> default/a -> default/m\n";
        assert!(rejected.err.contains(cycle), "{rejected:?}");
    }
    assert_eq!((workload_states(), container_runs(&agent)), before);

    // A dependency cycle is also rejected when one half was deployed with the CLI and the other
    // half comes from the manifests directory.
    write_manifest("f.yaml", &[service_after("f", &["x"]), service_after("g", &[])]);
    let message = until("the manifest to be rejected", || agent.condition("ManifestsRejected"));
    assert!(
        message.contains("f.yaml") && message.contains("dependency cycle: default/"),
        "{message}"
    );
    assert_eq!((workload_states(), container_runs(&agent)), before);
    write_manifest("f.yaml", &[Manifest::service("f")]);
    agent.until("x", "running", |workload| workload.state == wire::State::Running);
    assert_eq!(agent.condition("ManifestsRejected"), None);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn deploy_wait_fails_early_on_unsatisfiable_dependency() {
    let agent = Agent::on(shared());
    agent.deploy_with(&["--wait"], &[Manifest::service("db")]).expect(0, &["deploy"]);
    agent.ok(&["stop", "db"]);
    let all = [service_after("web", &["db"]), service_after("api", &["gone"])];
    // `deploy --wait` must fail early. If it had waited for the full timeout, the error messages
    // would say so.
    let output = agent.deploy_with(&["--wait"], &all);
    assert_eq!(output.code, 1, "{output:?}");
    for message in [
        "default/web: blocked by dependency default/db: the dependency was stopped; run \
         `bargee start default/db` to start it\n",
        "default/api: blocked by dependency default/gone: the workload does not exist",
    ] {
        assert!(output.err.contains(message), "{output:?}");
    }
    // Both waiting workloads start as soon as their dependencies are running.
    agent.ok(&["start", "db"]);
    agent.deploy(&[Manifest::service("gone")]);
    agent.until_running(&["web", "api"]);
    let order = start_order(&agent);
    assert_order(&order, "db", "web");
    assert_order(&order, "gone", "api");
}

/// Waits until each of `names` is running, checking along the way that the limit on concurrent
/// starts is respected.
fn until_started(agent: &Agent, names: &[String]) {
    for name in names {
        agent.until_state(name, "Running(Ok)");
        let mut starting = agent.workloads();
        starting.retain(|workload| workload.reason == wire::Reason::ContainerStarting);
        assert!(starting.len() <= limits::MAX_CONCURRENT_STARTS, "{starting:#?}");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn long_dependency_chain_starts_in_order() {
    let agent = Agent::on(shared());
    // Each workload depends on the next one, so the required start order is the reverse of the name
    // order.
    let names: Vec<String> = (0..50).map(|n| format!("c{n:02}")).collect();
    let needs = |n: usize| names.get(n + 1).map(String::as_str);
    let chain = names.iter().enumerate().map(|(n, name)| service_after(name, needs(n).as_slice()));
    agent.deploy(&chain.collect::<Vec<_>>());
    let order: Vec<String> = names.into_iter().rev().collect();
    until_started(&agent, &order);
    assert_eq!(start_order(&agent), order);
    assert!(agent.workloads().iter().all(|workload| workload.restart_count == 0));
}

/// Set `BARGEE_DEPENDENTS` (for example to 1000) to run this test with more dependent workloads.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn many_dependents_all_wait_for_shared_dependency() {
    // Use fewer workloads on containerd, where each also needs a pod sandbox and takes twice as
    // long to start.
    let default_count = if Kind::from_env().recreates_on_restart() { 50 } else { 200 };
    let count = env::var("BARGEE_DEPENDENTS").map_or(default_count, |text| text.parse().unwrap());
    let agent = Agent::on(shared());
    let names: Vec<String> = (0..count).map(|n| format!("a{n:04}")).collect();
    agent.deploy(&names.iter().map(|name| service_after(name, &["db"])).collect::<Vec<_>>());
    let waiting = agent.workloads();
    assert!(waiting.iter().all(|workload| workload.full_state() == "Pending(WaitingToStart)"));
    assert_eq!((waiting.len(), agent.containers()), (count, vec![]));
    agent.deploy(&[Manifest::service("db")]);
    until_started(&agent, &names);
    let order = start_order(&agent);
    assert_eq!((order.len(), order[0].as_str()), (count + 1, "db"));
}
