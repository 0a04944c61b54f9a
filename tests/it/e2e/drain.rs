//! Tests of `shutdown.policy: drain`, with which the agent stops its workloads before it exits and
//! starts them again at its next start.

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

/// Starts an agent that is configured to stop its workloads on shutdown.
fn start_draining_agent() -> Agent {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_SHUTDOWN_POLICY", "drain");
    agent.start();
    agent
}

/// Returns the manifest of a workload that ignores SIGTERM, so that only SIGKILL stops it.
fn ignoring_sigterm(name: &str, grace: &str) -> Manifest {
    let line = "trap '' TERM; echo ready; while :; do sleep 0.1; done";
    Manifest::shell(name, line).with("stop.grace", grace)
}

/// Waits until the workload prints `ready`, which it does after installing its signal trap.
fn wait_for_signal_trap(agent: &Agent, name: &str) {
    assert_eq!(agent.follow(&["logs", "-f", name]).next().as_deref(), Some("ready"));
}

#[test]
#[ignore = "test.sh --full docker"]
fn drain_stops_workloads_rejects_changes_and_next_start_resumes_them() {
    let mut agent = start_draining_agent();
    let job = Manifest::service("job").restart("never");
    let off = Manifest::service("off");
    agent.deploy(&[Manifest::service("web"), ignoring_sigterm("deaf", "4s"), job, off]);
    agent.until_running(&["web", "deaf", "job", "off"]);
    wait_for_signal_trap(&agent, "deaf");
    agent.ok(&["stop", "off"]);
    agent.send_sigterm();
    agent.until("deaf", "being stopped", |workload| workload.state == wire::State::Stopping);
    let rejected = agent.run(&["start", "off"]);
    assert!(
        rejected.err.starts_with("error: the agent is shutting down and accepts no changes"),
        "{rejected:?}"
    );
    assert_eq!((rejected.code, agent.post("/v1/ms/off/start").0), (1, 503));
    assert!(agent.condition("Draining").is_some());
    agent.until_exited();
    assert!(agent.containers().iter().all(|container| container.status == "exited"));
    assert_eq!(agent.container("deaf").inspect["State"]["ExitCode"], 137);
    let log = agent.log();
    assert!(log.contains("draining: stopping 3 workloads within 3m"), "{log}");
    assert!(log.contains("drained: 3 workloads stopped in "), "{log}");

    agent.start();
    for workload in agent.until_running(&["web", "deaf", "job"]) {
        assert_eq!(
            (workload.restart_count, workload.last_error.as_str()),
            (0, ""),
            "{}",
            workload.name
        );
    }
    agent.until_state("off", "Stopped(Ok)");
    assert_eq!(agent.containers().len(), 4);
}

#[test]
#[ignore = "test.sh --full docker"]
fn second_signal_aborts_drain_and_leaves_remaining_workloads_running() {
    let mut agent = start_draining_agent();
    agent.deploy(&[ignoring_sigterm("deaf", "60s").with("schedule", 2), Manifest::service("web")]);
    agent.until_running(&["deaf", "web"]);
    wait_for_signal_trap(&agent, "deaf");
    let before = agent.container("deaf");
    agent.send_sigterm();
    // `web` comes last in the start order, so the agent stops it first when it stops all workloads
    // at shutdown.
    until("web to be stopped", || (!agent.container("web").is_running()).then_some(()));
    agent.send_sigterm();
    agent.until_exited();
    assert_eq!(agent.container("deaf"), before);
    agent.start();
    agent.until_running(&["web", "deaf"]);
    let deaf = agent.container("deaf");
    assert_eq!((deaf.id, deaf.started_at), (before.id, before.started_at));
    assert_eq!(agent.workload("web").restart_count, 0);
}

#[test]
#[ignore = "test.sh --full docker"]
fn workloads_resume_after_agent_is_killed_during_drain() {
    let mut agent = start_draining_agent();
    let scheduled = |name: &str, schedule: u32| Manifest::service(name).with("schedule", schedule);
    let deaf = ignoring_sigterm("deaf", "60s").with("schedule", 20);
    agent.deploy(&[scheduled("last", 10), deaf, scheduled("first", 30).restart("never")]);
    agent.until_running(&["last", "deaf", "first"]);
    wait_for_signal_trap(&agent, "deaf");
    let before = container_runs(&agent);
    agent.send_sigterm();
    agent.until("deaf", "being stopped", |workload| workload.state == wire::State::Stopping);
    assert!(!agent.container("first").is_running());
    agent.kill9_and_start();
    agent.until_running(&["last", "deaf", "first"]);
    let after = container_runs(&agent);
    assert_eq!(after.len(), 3);
    for (before, after) in before.iter().zip(&after) {
        assert_eq!(before.1, after.1);
        assert_eq!(before.2 == after.2, before.0 != "first", "{before:?} {after:?}");
        assert_eq!(agent.workload(&after.0).restart_count, 0);
    }
}

#[test]
#[ignore = "test.sh --full docker"]
fn drain_uses_configured_per_container_timeout() {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_SHUTDOWN_POLICY", "drain");
    agent.set_env("BARGEE_SHUTDOWN_PER_CONTAINER", "1s");
    agent.start();
    agent.deploy(&[ignoring_sigterm("deaf", "10m")]);
    agent.until_running(&["deaf"]);
    wait_for_signal_trap(&agent, "deaf");
    agent.send_sigterm();
    agent.until_exited();
    assert_eq!(agent.container("deaf").inspect["State"]["ExitCode"], 137);
}
