//! Tests of the agent on containerd when containerd, a container's shim or the whole host goes
//! down.

use std::fs;

use crate::e2e::containerd::{kill9, shim_pid, wait_until_recreated};
use crate::support::agent::Agent;
use crate::support::engine::{Kind, TestEngine};
use crate::support::manifest::Manifest;
use crate::support::{free_port, until};

/// Kills only the containerd daemon, leaving its shims and containers running.
fn kill_engine(engine: &TestEngine) {
    for file in engine.kind().pid_files() {
        let pid = fs::read_to_string(engine.directory().join(file)).unwrap();
        kill9(pid.trim().parse().unwrap());
    }
}

fn wait_until_engine_unreachable(agent: &Agent) {
    until("the engine to be unreachable", || (!agent.status().engine.up).then_some(()));
}

#[test]
#[ignore = "test.sh --full containerd"]
fn exit_while_containerd_is_down_is_handled_like_any_exit() {
    let engine = TestEngine::start_kind(Kind::Containerd);
    let agent = Agent::on(&engine);
    agent
        .deploy(&[Manifest::service("web").fast_restart(), Manifest::service("db").fast_restart()]);
    let before = agent.until_running(&["web", "db"]);
    kill_engine(&engine);
    wait_until_engine_unreachable(&agent);
    assert!(agent.flushed_log().contains("container engine is unreachable"), "{}", agent.log());
    kill9(before[0].pid);
    engine.start_again();
    let web = wait_until_recreated(&agent, &before[0]);
    assert_eq!(web.restart_count, 1);
    let db = agent.until_state("db", "Running(Ok)");
    assert_eq!((&db.container_id, db.restart_count), (&before[1].container_id, 0));

    // If a container's shim dies, the container dies too and is recreated.
    kill9(shim_pid(&db));
    let after = wait_until_recreated(&agent, &db);
    assert_eq!(after.restart_count, 1);

    // A graceful restart of containerd must not affect running containers.
    engine.stop();
    wait_until_engine_unreachable(&agent);
    engine.start_again();
    until("the engine to be reachable", || agent.status().engine.up.then_some(()));
    assert_eq!(agent.until_state("db", "Running(Ok)").container_id, after.container_id);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn power_cut_restores_workloads_without_counting_restarts() {
    let engine = TestEngine::start_kind(Kind::Containerd);
    let mut agent = Agent::on(&engine);
    let port = free_port();
    let ports = serde_json::json!([format!("127.0.0.1:{port}:80")]);
    let web = Manifest::service("web").with("ports", ports);
    agent.deploy(&[web.with("network", "bridge"), Manifest::job("job"), Manifest::service("db")]);
    let before = agent.until_running(&["web", "db"]);
    agent.until_state("job", "Succeeded(Ok)");
    agent.ok(&["stop", "db"]);
    agent.kill9();
    engine.kill();
    agent.set_boot_id("2");
    engine.start_again();
    agent.start();
    let web = wait_until_recreated(&agent, &before[0]);
    assert_eq!((web.restart_count, web.last_error.as_str()), (0, ""));
    agent.until_state("job", "Succeeded(Ok)");
    agent.until_state("db", "Stopped(Ok)");
}
