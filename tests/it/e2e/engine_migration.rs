//! Tests of migrating workloads to another container engine after the user changes the configured
//! engine.

use bargee::api::wire::{Status, Workload};
use bargee::domain::ids::EngineKind;
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use bargee::engine::{Engine, Timeouts};

use crate::support::agent::Agent;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::timing::SHORT;
use crate::support::until;

/// Starts an agent that knows the sockets of all `engines` and initially uses the first one.
fn start_agent_with_engines(engines: &[&TestEngine]) -> Agent {
    let urls: Vec<String> = engines.iter().map(|engine| engine.url()).collect();
    let mut agent = Agent::new(engines[0], &urls.join(","));
    let (old_engine_wait, old_engine_cleanup) = (Millis::seconds(10), SHORT);
    agent.set_timing(Timing { old_engine_wait, old_engine_cleanup, ..Timing::DEFAULT });
    agent.start();
    agent
}

/// Returns the agent's status, or `None` if its API does not respond, as happens while it switches
/// engines.
fn status(agent: &Agent) -> Option<Status> {
    serde_json::from_str(&agent.get("/v1/system/status")?.1).ok()
}

fn condition(agent: &Agent, kind: &str) -> Option<String> {
    let mut all = status(agent)?.conditions.into_iter();
    all.find(|condition| condition.kind == kind).map(|condition| condition.message)
}

/// Restarts the agent with another engine in its configuration. Uses SIGKILL, because on a graceful
/// shutdown the agent would blame container exits of the last few seconds on the shutdown and no
/// longer count them as crashes.
fn restart_with(agent: &mut Agent, kind: Kind) {
    agent.kill9();
    agent.set_env("BARGEE_ENGINE", kind.name());
    agent.launch();
}

fn wait_until_on_engine(agent: &Agent, kind: Kind) {
    until(format_args!("the agent to be on {}", kind.name()), || {
        status(agent).filter(|status| status.engine.name == kind.name() && status.engine.up)
    });
}

/// Returns the sorted workload names of the agent's containers on `engine`, one entry per
/// container.
fn containers(agent: &Agent, engine: &TestEngine) -> Vec<String> {
    let name = EngineKind::parse(engine.kind().name()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let client = Engine::new(name, &engine.socket(), dir.path(), Timeouts::default()).unwrap();
    let all = client.list().unwrap();
    let matching = all.iter().filter(|line| line.labels.node == agent.node());
    let mut names: Vec<String> = matching.map(|line| line.labels.key.name.to_string()).collect();
    names.sort();
    names
}

/// Waits until the agent has removed its containers from the old engine, which it does in the
/// background once the workloads run on the new one.
fn wait_until_engine_empty(agent: &Agent, engine: &TestEngine) {
    until(format_args!("nothing to be left on {}", engine.kind().name()), || {
        containers(agent, engine).is_empty().then_some(())
    });
}

/// Returns the workload fields that must survive an engine migration: UID, state, restart count and
/// generation.
fn preserved_fields(workload: &Workload) -> (String, String, u64, u64) {
    (workload.uid.clone(), workload.full_state(), workload.restart_count, workload.generation)
}

#[test]
#[ignore = "test.sh --full docker"]
fn migration_preserves_workload_state_and_counters() {
    let engines = [Kind::Docker, Kind::Podman, Kind::Containerd].map(shared_of);
    let mut agent = start_agent_with_engines(&engines);
    // The workload `crashed` crashes only the first time it is started; a marker file on the host
    // prevents later crashes.
    let dir = tempfile::tempdir().unwrap();
    let marker_dir = dir.path().display().to_string();
    let line = "[ -e /m/crashed ] || { touch /m/crashed; exit 3; }; \
                trap 'exit 0' TERM; sleep 100000 & wait";
    let crashed = Manifest::shell("crashed", line)
        .fast_restart()
        .with("volumes", vec![format!("{marker_dir}:/m")]);
    agent.deploy(&[
        crashed,
        Manifest::service("web"),
        Manifest::job("job"),
        Manifest::service("off"),
    ]);
    agent.until_running(&["web", "off"]);
    agent.until("crashed", "restarted", |workload| {
        workload.restart_count == 1 && workload.full_state() == "Running(Ok)"
    });
    agent.until_state("job", "Succeeded(Ok)");
    agent.ok(&["stop", "off"]);
    agent.until_state("off", "Stopped(Ok)");
    let before: Vec<_> = agent.workloads().iter().map(preserved_fields).collect();

    let mut from = engines[0];
    for to in [engines[1], engines[2], engines[0]] {
        restart_with(&mut agent, to.kind());
        wait_until_on_engine(&agent, to.kind());
        agent.until_running(&["crashed", "web"]);
        let after: Vec<_> = agent.workloads().iter().map(preserved_fields).collect();
        assert_eq!(after, before, "on {}", to.kind().name());
        assert_eq!(containers(&agent, to), ["crashed", "web"]);
        wait_until_engine_empty(&agent, from);
        assert_eq!(agent.condition("OldEngineCleanupPending"), None);
        from = to;
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn migration_with_named_volumes_requires_confirmation() {
    let (podman, docker) = (shared_of(Kind::Podman), shared_of(Kind::Docker));
    let mut agent = start_agent_with_engines(&[podman, docker]);
    agent.deploy(&[Manifest::service("db").with("volumes", vec!["data:/data"])]);
    let before = agent.until_state("db", "Running(Ok)");
    restart_with(&mut agent, Kind::Docker);
    let message = until("the confirmation request", || {
        condition(&agent, "EngineMigrationPending").filter(|t| requests_confirmation(t))
    });
    assert!(message.contains("named volumes and their data will stay on podman"), "{message}");
    assert_eq!(agent.until_state("db", "Running(Ok)").container_id, before.container_id);
    let output = agent.ok(&["confirm"]);
    assert!(output.contains("migrating to docker"), "{output}");
    wait_until_on_engine(&agent, Kind::Docker);
    agent.until_running(&["db"]);
    wait_until_engine_empty(&agent, podman);
}

fn requests_confirmation(text: &str) -> bool {
    text.contains("bargee confirm") && text.contains("(data)")
}

#[test]
#[ignore = "test.sh --full docker"]
fn migration_waits_for_new_engine_and_images_before_stopping() {
    let (docker, podman) = (shared_of(Kind::Docker), TestEngine::start_kind(Kind::Podman));
    let mut agent = start_agent_with_engines(&[docker, &podman]);
    DockerApi::new(&docker.socket()).build_image("localtest/moved", "ENV MOVED=1");
    agent.deploy(&[Manifest::service("web").with("image", "localtest/moved:1")]);
    let before = agent.until_running(&["web"]);
    podman.stop();
    restart_with(&mut agent, Kind::Podman);
    let wait_for_message = |fragment: &str| {
        until(format_args!("a migration condition containing '{fragment}'"), || {
            condition(&agent, "EngineMigrationPending").filter(|text| text.contains(fragment))
        })
    };
    wait_for_message("looking for podman");
    podman.start_again();
    wait_for_message("image localtest/moved:1 is not present on podman");
    assert_eq!(agent.until_running(&["web"])[0].container_id, before[0].container_id);
    DockerApi::new(&podman.socket()).build_image("localtest/moved", "ENV MOVED=1");
    wait_until_on_engine(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    wait_until_engine_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn migration_pulls_images_with_registry_credentials() {
    let (docker, podman) = (shared_of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = start_agent_with_engines(&[docker, podman]);
    let registry = Registry::start();
    registry.require_login("me:s3cret");
    agent
        .run_with_stdin(&["deploy", "-f", "-"], &registry.manifest("corp", "s3cret"))
        .expect(0, &[]);
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"]).with("pull", "missing");
    agent.deploy(&[web.with("image", registry.image("1")).with("stop.signal", "SIGKILL")]);
    agent.until_running(&["web"]);
    restart_with(&mut agent, Kind::Podman);
    wait_until_on_engine(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    wait_until_engine_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn containers_on_unreachable_old_engine_are_reported_then_removed() {
    let (docker, podman) = (TestEngine::start_kind(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = start_agent_with_engines(&[&docker, podman]);
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let name =
        agent.container("web").inspect["Name"].as_str().unwrap().trim_matches('/').to_owned();
    docker.stop();
    restart_with(&mut agent, Kind::Podman);
    wait_until_on_engine(&agent, Kind::Podman);
    agent.until_running(&["web"]);
    let message = until("the condition about containers on the old engine", || {
        agent.condition("OldEngineCleanupPending")
    });
    assert!(message.contains(&format!("docker ({name})")), "{message}");
    // The list of containers left on the old engine is persisted, so it survives an agent restart.
    agent.kill9_and_start();
    until("the condition to be reported again", || {
        agent.condition("OldEngineCleanupPending").filter(|t| t.contains(&name))
    });
    docker.start_again();
    until("the old engine's containers to be removed", || {
        agent.condition("OldEngineCleanupPending").is_none().then_some(())
    });
    assert_eq!(containers(&agent, &docker), [""; 0]);
    assert_eq!(containers(&agent, podman), ["web"]);
}

#[test]
#[ignore = "test.sh --full docker"]
fn migration_completes_despite_agent_crashes() {
    let (docker, podman) = (shared_of(Kind::Docker), shared_of(Kind::Podman));
    let mut agent = start_agent_with_engines(&[docker, podman]);
    // The workload `slow` takes two seconds to stop, which leaves time to kill the agent while it
    // stops the containers on the old engine.
    let slow = Manifest::shell("slow", "trap 'sleep 2; exit 0' TERM; sleep 100000 & wait");
    agent.deploy(&[slow, Manifest::service("web")]);
    agent.until_running(&["slow", "web"]);
    restart_with(&mut agent, Kind::Podman);
    for log_message in
        ["preparing image", "draining", "switched container engine from docker to podman"]
    {
        until(log_message, || agent.log().contains(log_message).then_some(()));
        agent.kill9();
        agent.launch();
    }
    wait_until_on_engine(&agent, Kind::Podman);
    let all = agent.until_running(&["slow", "web"]);
    assert!(all.iter().all(|workload| workload.restart_count == 0), "{all:?}");
    assert_eq!(containers(&agent, podman), ["slow", "web"]);
    wait_until_engine_empty(&agent, docker);
}

#[test]
#[ignore = "test.sh --full docker"]
fn container_surviving_old_engine_is_not_duplicated_on_new_engine() {
    let (podman, docker) = (TestEngine::start_kind(Kind::Podman), shared_of(Kind::Docker));
    let mut agent = start_agent_with_engines(&[&podman, docker]);
    // This container ignores SIGTERM, so it keeps running long after the Podman service has been
    // stopped.
    let slow = Manifest::shell("slow", "trap '' TERM; while :; do sleep 1; done");
    agent.deploy(&[slow.with("stop.grace", "60s")]);
    let before = agent.until_running(&["slow"]);
    restart_with(&mut agent, Kind::Docker);
    until("the drain to start", || agent.log().contains("draining").then_some(()));
    podman.stop();
    until("the drain to time out", || agent.log().contains("drain gave up after").then_some(()));
    let message = until("the agent to stay on the old engine", || {
        condition(&agent, "EngineMigrationPending")
            .filter(|text| text.contains("its containers are still running"))
    });
    assert!(message.contains("podman is unreachable"), "{message}");
    assert_eq!(containers(&agent, docker), [""; 0]);
    podman.start_again();
    let message = until("the migration retry to be announced", || {
        condition(&agent, "EngineMigrationPending")
            .filter(|text| text.contains("retrying within 60 minutes"))
    });
    assert!(message.contains("failed to stop all containers on podman"), "{message}");
    let after = agent.until_running(&["slow"]);
    assert_eq!(after[0].container_id, before[0].container_id);
    assert_eq!(
        (containers(&agent, docker), containers(&agent, &podman)),
        (vec![], vec!["slow".to_owned()])
    );
}
