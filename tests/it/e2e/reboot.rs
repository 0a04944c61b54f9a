//! Tests of recovery after a host reboot. A reboot is simulated by killing the engine, the
//! container supervisors, the containers and the agent, and changing the kernel's boot ID. Each
//! test has its own engine.

use std::collections::BTreeMap;

use rusqlite::{Connection, OpenFlags};

use crate::support::agent::Agent;
use crate::support::engine::TestEngine;
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

const SERVICES: [&str; 3] = ["always", "never", "on-failure"];
const ALL: [&str; 8] =
    ["always", "never", "on-failure", "once", "each", "cut", "looping", "stopped"];

/// Deploys a service for each restart policy, two completed jobs (one of which reruns on every
/// boot), an unfinished job, a crash-looping workload in backoff, and a stopped service.
fn deploy_all(agent: &Agent) {
    let mut all: Vec<_> = SERVICES.map(|name| Manifest::service(name).restart(name)).into();
    all.extend([
        Manifest::job("once"),
        Manifest::job("each").with("rerun", "boot"),
        Manifest::shell("cut", "sleep 100000").restart("on-failure"),
        Manifest::shell("looping", "exit 3").with("restart.delay", "300s"),
        Manifest::service("stopped"),
    ]);
    agent.deploy(&all.into_iter().map(Manifest::bridged).collect::<Vec<_>>());
    agent.until_running(&SERVICES);
    agent.until_running(&["cut", "stopped"]);
    agent.until_state("once", "Succeeded(Ok)");
    agent.until_state("each", "Succeeded(Ok)");
    agent.until("looping", "in restart backoff", |workload| workload.next_attempt_at > 0);
    agent.ok(&["stop", "stopped"]);
}

/// Waits until the store records that a workload has crashed and will be restarted. The agent
/// stores container exits at most once per `Timing::row_write` interval. If a power cut came first,
/// the agent would blame the exit on the reboot and not count the restart.
fn until_crash_is_stored(agent: &Agent) {
    let path = agent.data_dir().join("bargee.db");
    let store = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY).unwrap();
    let sql = r#"SELECT 1 FROM workloads WHERE instr(body, '"owesRestart":true')"#;
    let mut query = store.prepare(sql).unwrap();
    until("the crash to be stored", || query.exists([]).unwrap().then_some(()));
}

fn container_ids(agent: &Agent) -> BTreeMap<String, String> {
    agent.containers().into_iter().map(|container| (container.workload, container.id)).collect()
}

fn start_times(agent: &Agent) -> BTreeMap<String, String> {
    agent
        .containers()
        .into_iter()
        .map(|container| (container.workload, container.started_at))
        .collect()
}

/// Asserts that every workload that should run was started again after the reboot, and that the
/// completed job and the stopped service were not. `before` has the start times from before the
/// reboot.
fn assert_recovered(agent: &Agent, before: &BTreeMap<String, String>) {
    for name in ["always", "never", "on-failure", "cut", "each", "looping"] {
        until(format_args!("{name} to be started"), || {
            start_times(agent).get(name).is_some_and(|start| *start != before[name]).then_some(())
        });
    }
    agent.until_running(&SERVICES);
    agent.until_running(&["cut"]);
    agent.until_state("each", "Succeeded(Ok)");
    agent.until_state("once", "Succeeded(Ok)");
    agent.until_state("stopped", "Stopped(Ok)");
    let after = start_times(agent);
    for name in ["once", "stopped"] {
        assert_eq!(after[name], before[name], "{name}");
    }
    for name in ALL.into_iter().filter(|name| *name != "looping") {
        let workload = agent.workload(name);
        assert_eq!((workload.restart_count, workload.last_error.as_str()), (0, ""), "{name}");
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn b13_b28_power_cut_restarts_services_but_not_completed_jobs() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    deploy_all(&agent);
    let (original_ids, before) = (container_ids(&agent), start_times(&agent));
    let restart_count = agent.workload("looping").restart_count;
    until_crash_is_stored(&agent);

    // First reboot: the container engine starts before the agent.
    engine.kill();
    agent.kill9();
    agent.set_boot_id("second");
    engine.start_again();
    agent.start();
    assert_recovered(&agent, &before);
    // The reboot ended the crash-looping workload's backoff, and its crash from before the reboot
    // counts as one restart.
    agent.until("looping", "in restart backoff", |workload| workload.next_attempt_at > 0);
    assert_eq!(agent.workload("looping").restart_count, restart_count + 1);

    // Second reboot: the agent starts before the container engine.
    let before = start_times(&agent);
    engine.kill();
    agent.kill9();
    agent.set_boot_id("third");
    agent.launch();
    assert_eq!(agent.workload("once").desired_state, wire::DesiredState::Running);
    engine.start_again();
    assert_recovered(&agent, &before);
    until("one container per workload", || (agent.containers().len() == ALL.len()).then_some(()));
    let now = container_ids(&agent);
    for name in ALL {
        let is_kept = !engine.kind().recreates_on_restart() || ["once", "stopped"].contains(&name);
        assert_eq!(now[name] == original_ids[name], is_kept, "{name}");
    }

    // Restarting the agent without a reboot must not restart any container or rerun any job.
    let before = start_times(&agent);
    agent.kill9_and_start();
    agent.until_running(&SERVICES);
    let after = start_times(&agent);
    for name in ALL.into_iter().filter(|name| *name != "looping") {
        assert_eq!(after[name], before[name], "{name}");
    }
}
