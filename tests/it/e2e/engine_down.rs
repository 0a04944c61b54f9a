//! Tests in which the container engine is killed or stopped and later restarted. Each test has its
//! own engine.

use std::collections::BTreeMap;
use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::{Kind, TestEngine};
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

const SERVICES: [&str; 3] = ["always", "never", "on-failure"];

/// Deploys a service for each restart policy, a completed job and a stopped service.
fn deploy_all(agent: &Agent) {
    let mut all: Vec<_> = SERVICES.map(|name| Manifest::service(name).restart(name)).into();
    all.push(Manifest::job("job"));
    all.push(Manifest::service("stopped"));
    agent.deploy(&all.into_iter().map(Manifest::bridged).collect::<Vec<_>>());
    agent.until_running(&SERVICES);
    agent.until_running(&["stopped"]);
    agent.until_state("job", "Succeeded(Ok)");
    agent.ok(&["stop", "stopped"]);
}

/// Kills the container engine with SIGKILL, as the OOM killer would. The processes that supervise
/// its containers keep running.
pub fn kill9(engine: &TestEngine) {
    for file in engine.kind().pid_files() {
        let pid = fs::read_to_string(engine.directory().join(file)).unwrap();
        kill(Pid::from_raw(pid.trim().parse().unwrap()), Signal::SIGKILL).unwrap();
    }
}

fn wait_until_engine_unreachable(agent: &Agent) {
    until("the engine to be unreachable", || (!agent.status().engine.up).then_some(()));
}

/// Returns the current containers and the start time that the agent reports for each workload, for
/// comparison after an engine outage.
fn snapshot(agent: &Agent) -> (Vec<Container>, BTreeMap<String, u64>) {
    let starts = agent.workloads().into_iter().map(|workload| (workload.name, workload.started_at));
    (agent.containers(), starts.collect())
}

/// Asserts that after an engine outage each service runs in exactly one container with no restart
/// counted, and that the other workloads are unchanged. The services must have been started again
/// if `interrupted` is true, and must have kept running otherwise.
fn assert_recovered(
    agent: &Agent,
    (before, starts): &(Vec<Container>, BTreeMap<String, u64>),
    interrupted: bool,
) {
    until("the engine to be reachable", || agent.status().engine.up.then_some(()));
    for name in SERVICES {
        // The agent keeps showing a workload's state from before the engine outage until it has
        // inspected the container again.
        let workload = agent.until(name, "running again", |workload| {
            let unchanged = workload.state_info.is_empty() && workload.started_at == starts[name];
            workload.state == wire::State::Running
                && if interrupted { workload.started_at != starts[name] } else { unchanged }
        });
        assert_eq!((workload.restart_count, workload.error_message.as_str()), (0, ""), "{name}");
    }
    agent.until_state("job", "Succeeded(Ok)");
    agent.until_state("stopped", "Stopped(Ok)");
    let has_same_count = |all: &Vec<Container>| all.len() == before.len();
    let containers = until("one container per workload", || {
        Some(agent.containers()).filter(|all| has_same_count(all))
    });
    for (now, before) in containers.iter().zip(before) {
        let is_service = SERVICES.contains(&now.workload.as_str());
        let is_new = is_service && interrupted && Kind::from_env().recreates_on_restart();
        assert_eq!((&now.workload, now.id != before.id), (&before.workload, is_new));
        assert_eq!(now.is_running(), is_service, "{now:?}");
        assert_eq!(now.started_at != before.started_at, is_service && interrupted, "{now:?}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn b31_services_recover_after_engine_crash_without_counting_restarts() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    deploy_all(&agent);
    let before = snapshot(&agent);

    kill9(&engine);
    wait_until_engine_unreachable(&agent);
    // While the engine is down, the agent's API keeps responding with the last observed state.
    let last_observed = agent.workload("always");
    assert_eq!(last_observed.full_state(), "Running(Ok)");
    assert!(last_observed.state_info.contains("unreachable"), "{last_observed:?}");
    assert_eq!(agent.run(&["ps"]).code, 0);
    assert_eq!(agent.get("/health/ready").unwrap().0, 503);
    engine.start_again();
    assert_recovered(&agent, &before, !engine.kind().has_live_restore());
    let lines = agent.flushed_log();
    assert_eq!(lines.matches("container engine is unreachable").count(), 1, "{lines}");

    // Kill the container engine together with all its containers, and kill the agent too.
    let before = snapshot(&agent);
    engine.kill();
    agent.kill9();
    if engine.kind().has_live_restore() {
        // On this engine, containers keep running when the engine is killed, so only a reboot would
        // stop them all. Simulate that reboot by changing the boot ID.
        agent.set_boot_id("next");
    }
    agent.launch();
    assert_eq!(agent.workload("job").desired_state, wire::DesiredState::Running);
    engine.start_again();
    assert_recovered(&agent, &before, true);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn graceful_engine_restart_does_not_count_as_restart() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    deploy_all(&agent);
    let before = snapshot(&agent);
    // On a graceful shutdown, Docker first stops its containers and sends an event for each.
    engine.stop();
    wait_until_engine_unreachable(&agent);
    engine.start_again();
    assert_recovered(&agent, &before, !engine.kind().has_live_restore());
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn requests_during_engine_outage_are_applied_afterward() {
    let engine = TestEngine::start();
    let agent = Agent::on(&engine);
    let names = ["stopped", "removed", "changed"];
    agent.deploy(&names.map(Manifest::service));
    agent.until_running(&names);
    engine.stop();
    wait_until_engine_unreachable(&agent);
    agent.ok(&["stop", "stopped", "--no-wait"]);
    agent.ok(&["rm", "removed", "--no-wait"]);
    let changed = Manifest::service("changed").with("env", serde_json::json!({"NEW": "yes"}));
    agent.deploy(&[changed, Manifest::service("added")]);

    engine.start_again();
    agent.until_running(&["changed", "added"]);
    agent.until("changed", "on the new generation", |workload| workload.observed_generation == 2);
    agent.until_state("stopped", "Stopped(Ok)");
    until("the workload to be removed", || (agent.workloads().len() == 3).then_some(()));
    let remaining = || {
        agent
            .containers()
            .into_iter()
            .map(|container| (container.workload.clone(), container.is_running()))
    };
    let expected = [("added", true), ("changed", true), ("stopped", false)];
    let expected = expected.map(|(name, is_running)| (name.to_owned(), is_running));
    until("one container per workload", || remaining().eq(expected.clone()).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn stopped_workload_stays_stopped_across_agent_and_engine_restarts() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    agent.deploy(&[Manifest::service("web"), Manifest::service("other")]);
    agent.until_running(&["web", "other"]);
    agent.ok(&["stop", "web"]);
    let stopped = agent.container("web");
    let assert_stopped = |agent: &Agent| {
        agent.until_running(&["other"]);
        assert_eq!(
            agent.until_state("web", "Stopped(Ok)").desired_state,
            wire::DesiredState::Stopped
        );
        let now = agent.container("web");
        assert_eq!((now.is_running(), &now.started_at), (false, &stopped.started_at));
    };
    agent.restart();
    assert_stopped(&agent);
    agent.kill9_and_start();
    assert_stopped(&agent);
    engine.stop();
    wait_until_engine_unreachable(&agent);
    engine.start_again();
    until("the engine to be reachable", || agent.status().engine.up.then_some(()));
    assert_stopped(&agent);

    agent.ok(&["start", "web"]);
    let web = agent.workload("web");
    assert_eq!((web.full_state().as_str(), web.restart_count), ("Running(Ok)", 0));
    assert_eq!(web.container_id != stopped.id, engine.kind().recreates_on_restart());
}
