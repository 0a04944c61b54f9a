//! Tests that send SIGTERM to the agent while an operation is in progress. The agent must exit
//! promptly without affecting any workload, and finish the operation after its next start.

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::proxy::Proxy;
use crate::support::registry::Registry;
use crate::support::until;
use bargee::api::wire;

/// Starts an agent that reaches the engine through `proxy`, with a `bystander` workload that must
/// stay unaffected.
fn with_bystander(proxy: &Proxy) -> Agent {
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    agent.deploy(&[Manifest::service("bystander")]);
    agent.until_running(&["bystander"]);
    agent
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b20_sigterm_during_pull_leaves_workloads_running() {
    let registry = Registry::start();
    registry.stall();
    let proxy = Proxy::start(&shared().socket());
    let mut agent = with_bystander(&proxy);
    let before = container_runs(&agent);
    let pulled = Manifest::new("web", &["/busybox", "sleep", "100000"]);
    let pulled = pulled.with("image", registry.image("1")).with("pull", "missing");
    agent.deploy(&[pulled]);
    agent.until("web", "pulling", |workload| workload.runtime_state == wire::RuntimeState::Pulling);
    agent.sigterm();
    assert_eq!(container_runs(&agent), before);

    registry.resume();
    agent.start();
    agent.until_running(&["web"]);
    assert_eq!(agent.container("bystander").started_at, before[0].2);
}

/// Stops the agent while the proxy holds back an engine request that contains `fragment`, and
/// asserts that the restarted agent recovers. If `deliver_late` is true, the request reaches the
/// engine after the agent has exited; otherwise it is dropped.
fn assert_recovers_from_sigterm_during(fragment: &str, deliver_late: bool) {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = with_bystander(&proxy);
    let before = container_runs(&agent);
    proxy.hold(fragment);
    agent.deploy(&[Manifest::service("web").bridged()]);
    proxy.wait_held();
    agent.sigterm();
    if deliver_late {
        proxy.release();
    } else {
        proxy.drop_held();
    }
    agent.start();
    agent.until_running(&["web"]);
    // An engine that is still processing the delayed request may create a duplicate container, so
    // wait until that has been removed.
    until("one container per workload", || (agent.containers().len() == 2).then_some(()));
    assert_eq!(agent.container("web").id, agent.workload("web").container_id);
    assert_eq!(agent.workload("web").restart_count, 0);
    let bystander = agent.container("bystander");
    assert_eq!((bystander.id, bystander.started_at), (before[0].1.clone(), before[0].2.clone()));
}

// Not on containerd: the test intercepts Docker API requests.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b20_sigterm_during_create_recovers_when_request_is_lost() {
    assert_recovers_from_sigterm_during("/containers/create", false);
}

// Not on containerd: the test intercepts Docker API requests.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b20_sigterm_during_create_recovers_when_request_arrives_late() {
    assert_recovers_from_sigterm_during("/containers/create", true);
}

// Not on containerd: the test intercepts Docker API requests.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b20_sigterm_during_start_recovers_when_request_is_lost() {
    assert_recovers_from_sigterm_during("/start", false);
}

// Not on containerd: the test intercepts Docker API requests.
#[test]
#[ignore = "test.sh --full docker podman"]
fn b20_sigterm_during_start_recovers_when_request_arrives_late() {
    assert_recovers_from_sigterm_during("/start", true);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b20_stop_and_removal_interrupted_by_sigterm_finish_after_restart() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = with_bystander(&proxy);
    let ignoring_sigterm =
        |name| Manifest::shell(name, "trap '' TERM; sleep 100000").with("stop.grace", "3s");
    agent.deploy(&[ignoring_sigterm("stopped"), ignoring_sigterm("removed")]);
    agent.until_running(&["stopped", "removed"]);
    let before = container_runs(&agent);
    agent.ok(&["stop", "stopped", "--no-wait"]);
    agent.ok(&["rm", "removed", "--no-wait"]);
    for name in ["stopped", "removed"] {
        agent.until_state(name, "Stopping(RequestedAtRuntime)");
    }
    agent.sigterm();
    assert_eq!(container_runs(&agent), before);
    assert!(agent.containers().iter().all(|container| container.is_running()));

    agent.start();
    agent.until_state("stopped", "Stopped(Ok)");
    assert_eq!(agent.container("stopped").inspect["State"]["ExitCode"], 137);
    until("the workload to be removed", || (agent.workloads().len() == 2).then_some(()));
    assert_eq!(agent.containers().len(), 2);
    assert_eq!(agent.container("bystander").started_at, before[0].2);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b20_sigterm_closes_log_and_event_streams() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = with_bystander(&proxy);
    let mut events = agent.events();
    let log = agent.follow(&["logs", "-f", "bystander"]);
    events.until("default/bystander", "Running(Ok)");
    agent.sigterm();
    assert_eq!(log.next(), None);
    while events.next().is_some() {}
    assert_ne!(events.wait_for_exit_code(), 101, "the client panicked");
}
