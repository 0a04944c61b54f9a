//! Tests of Podman-specific behavior. Each Podman container has its own supervisor process (conmon)
//! that can die, and Podman's events go through a log that can be disabled.

use std::fs;
use std::io::Write;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::docker_api::DockerApi;
use crate::support::engine::{IMAGE, Kind, TestEngine, shared_of};
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

fn pid(agent: &Agent, name: &str) -> i32 {
    let pid = &agent.container(name).inspect["State"]["Pid"];
    i32::try_from(pid.as_i64().unwrap()).unwrap()
}

/// Returns the PID of the conmon process that supervises a workload's container.
fn conmon_pid(agent: &Agent, name: &str) -> i32 {
    let status = fs::read_to_string(format!("/proc/{}/status", pid(agent, name))).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("PPid:")).unwrap();
    let parent_pid = line.trim().parse().unwrap();
    let program = fs::read_to_string(format!("/proc/{parent_pid}/comm")).unwrap();
    assert_eq!(program.trim(), "conmon");
    parent_pid
}

fn kill9(pid: i32) {
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    until("the process to exit", || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        (status.is_empty() || status.contains("State:\tZ")).then_some(())
    });
}

/// Asserts that the agent detects that the process of container `before` is gone, and replaces the
/// container with a new one.
fn assert_recreated(agent: &Agent, name: &str, before: &str) {
    let workload = agent.until(name, "recreated", |workload| {
        workload.full_state() == "Running(Ok)" && workload.container_id != before
    });
    assert!(workload.last_error.contains("process is gone"), "{workload:?}");
    assert_eq!(workload.restart_count, 1);
    until("one container per workload", || (agent.containers().len() == 2).then_some(()));
}

#[test]
#[ignore = "test.sh --full podman"]
fn b131_recreates_container_killed_together_with_conmon() {
    let agent = Agent::on(shared_of(Kind::Podman));
    agent.deploy(&[Manifest::service("web"), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    let (web, other) = (agent.container("web"), agent.container("other"));
    let process = pid(&agent, "web");
    kill9(conmon_pid(&agent, "web"));
    kill9(process);
    assert!(agent.container("web").is_running(), "Podman must not have noticed the exit");
    assert_recreated(&agent, "web", &web.id);
    assert_eq!(agent.container("other").started_at, other.started_at);
}

#[test]
#[ignore = "test.sh --full podman"]
fn container_without_conmon_keeps_running_and_can_be_stopped() {
    let agent = Agent::on(shared_of(Kind::Podman));
    // Deploy a second workload that keeps running. The agent relies on `/proc` to detect a dead
    // container only if it finds the process of at least one container there.
    agent.deploy(&[Manifest::service("web"), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    let (web, process) = (agent.container("web"), pid(&agent, "web"));
    kill9(conmon_pid(&agent, "web"));
    // The agent normally bypasses Podman to run a command in a container. That is impossible once
    // the container's conmon process is dead, but `bargee exec` must still work.
    assert_eq!(agent.ok(&["exec", "web", "--", "echo", "heard"]), "heard\n");
    agent.ok(&["stop", "web"]);
    agent.until_state("web", "Stopped(Ok)");
    assert!(!fs::exists(format!("/proc/{process}")).unwrap());
    agent.ok(&["start", "web"]);
    let workload = agent.until_state("web", "Running(Ok)");
    assert_eq!(
        (workload.restart_count, workload.last_error.as_str()),
        (0, ""),
        "before: {}",
        web.id
    );
}

#[test]
#[ignore = "test.sh --full podman"]
fn polls_engine_when_events_are_disabled() {
    let engine = TestEngine::start_kind(Kind::Podman);
    let settings = engine.directory().join("containers.conf");
    engine.stop();
    let text = fs::read_to_string(&settings).unwrap();
    let text = text.replace(r#"events_logger = "file""#, r#"events_logger = "none""#);
    fs::File::create(&settings).unwrap().write_all(text.as_bytes()).unwrap();
    engine.start_again();

    let agent = Agent::on(&engine);
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let message = until("the condition", || agent.condition("EventStreamDegraded"));
    assert!(message.contains("polling instead"), "{message}");
    // Without engine events, the agent must detect the container's exit by polling.
    let web = agent.container("web");
    DockerApi::new(&engine.socket())
        .post(&format!("/containers/{}/kill?signal=KILL", web.id), &Value::Null);
    agent.until("web", "started again", |workload| {
        workload.restart_count == 1 && workload.state == wire::State::Running
    });
    assert_eq!(agent.container("web").id, web.id);
}

#[test]
#[ignore = "test.sh --full podman"]
fn rejects_podman_socket_when_docker_is_configured() {
    let engine = shared_of(Kind::Podman);
    let mut agent = Agent::new(engine, &engine.url());
    agent.set_env("BARGEE_ENGINE", "docker");
    agent.launch();
    until("the engine to be rejected", || {
        let log = agent.log();
        log.contains("found podman on").then_some(())
    });
    let socket = engine.socket();
    let message = format!(
        "found podman on {}, expected docker: set engine to podman, or engineUrl to the docker \
         socket",
        socket.display()
    );
    assert!(agent.flushed_log().contains(&message), "{}", agent.log());
    assert!(!agent.status().engine.up);
}

#[test]
#[ignore = "test.sh --full podman"]
fn workload_keeps_its_address_unless_it_is_taken() {
    let mut agent = Agent::on(shared_of(Kind::Podman));
    let api = Manifest::service("api").bridged().fast_restart();
    agent.deploy(&[
        api.clone(),
        Manifest::service("proxy").bridged().with("capAdd", json!(["NET_RAW"])),
    ]);
    agent.until_running(&["api", "proxy"]);
    let endpoint = |agent: &Agent| {
        let id = agent.workload("api").container_id;
        let networks = agent.find(&id).unwrap().inspect["NetworkSettings"]["Networks"].clone();
        let (name, endpoint) = networks.as_object().unwrap().iter().next().unwrap();
        (name.clone(), endpoint["IPAddress"].clone(), endpoint["MacAddress"].clone())
    };
    let first = endpoint(&agent);

    agent.signal(&agent.container("api").id, "KILL");
    agent.until("api", "restarted", |it| it.restart_count == 1 && it.state == wire::State::Running);
    assert_eq!(endpoint(&agent), first);

    agent.deploy_with(&["--wait"], &[api.with("env.A", "1")]).expect(0, &["deploy"]);
    assert_eq!(endpoint(&agent), first);

    // Leave the container as an agent does that dies between the disconnect and the connect.
    agent.ok(&["stop", "api"]);
    let (id, network) = (agent.workload("api").container_id, format!("/networks/{}", first.0));
    agent.kill9();
    agent.docker().post(&format!("{network}/disconnect"), &json!({"Container": id}));
    agent.start();
    agent.ok(&["start", "api"]);
    assert_eq!(endpoint(&agent), first);
    let answer = agent.ok(&["exec", "proxy", "--", "ping", "-c1", "api"]);
    assert!(answer.contains(first.1.as_str().unwrap()), "{answer}");

    agent.ok(&["stop", "api", "proxy"]);
    let taken = json!({"IPAMConfig": {"IPv4Address": first.1}});
    let other = json!({
        "Image": IMAGE,
        "Cmd": ["sleep", "1000"],
        "HostConfig": {"NetworkMode": first.0},
        "NetworkingConfig": {"EndpointsConfig": {first.0.as_str(): taken}},
    });
    let path = format!("/containers/{}-other", agent.node());
    agent.docker().post(&format!("/containers/create?name={}-other", agent.node()), &other);
    agent.docker().post(&format!("{path}/start"), &Value::Null);
    agent.ok(&["start", "api"]);
    agent.remove(&format!("{}-other", agent.node()));
    assert_ne!(endpoint(&agent).1, first.1);
}
