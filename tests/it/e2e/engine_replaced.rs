//! Tests in which the container engine restarts with a different data directory, as when its disk
//! is mounted late or has been replaced, and tests of what must not be mistaken for that.

use std::fs;
use std::path::PathBuf;

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::{TestEngine, shared};
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

/// Returns the engine's data directory and the alternative directory that the tests swap with it.
fn data_dirs(engine: &TestEngine) -> [PathBuf; 2] {
    let name = engine.kind().data_subdirectory();
    [engine.directory().join(name), engine.directory().join(format!("{name}.other"))]
}

/// Stops the engine and all its containers, as a host shutdown would.
fn shut_down(engine: &TestEngine) {
    if engine.kind().has_live_restore() { engine.kill() } else { engine.stop() }
}

/// Restarts the engine with its data directory swapped for the alternative one.
fn swap_data_dirs(engine: &TestEngine) {
    shut_down(engine);
    let [present, other] = data_dirs(engine);
    let aside = engine.directory().join("aside");
    fs::rename(&present, &aside).unwrap();
    if other.exists() {
        fs::rename(&other, &present).unwrap();
    }
    fs::rename(&aside, &other).unwrap();
    engine.start_again();
}

fn wait_for_replaced_condition(agent: &Agent) -> String {
    until("the engine replacement to be reported", || agent.condition("EngineReplaced"))
}

fn wait_until_condition_cleared(agent: &Agent) {
    until("the engine replacement condition to clear", || {
        agent.condition("EngineReplaced").is_none().then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b65_waits_for_late_data_disk_and_needs_confirmation_for_new_one() {
    let engine = TestEngine::start();
    let mut agent = Agent::on(&engine);
    let with_volume = Manifest::service("db").with("volumes", serde_json::json!(["data:/data"]));
    agent.deploy(&[
        Manifest::service("web").bridged(),
        with_volume.bridged(),
        Manifest::job("job").bridged(),
    ]);
    agent.until_running(&["web", "db"]);
    agent.until_state("job", "Succeeded(Ok)");
    let original = agent.containers();

    // Simulate the engine starting before its data disk is mounted.
    swap_data_dirs(&engine);
    let message = wait_for_replaced_condition(&agent);
    assert!(message.contains("default/db") && message.contains("bargee confirm"), "{message}");
    agent.until_state("db", "Pending(WaitingToStart)");
    let web = agent.until_state("web", "Pending(WaitingToStart)");
    assert_eq!(web.reason, wire::Reason::EngineReplaced);
    assert!(web.next_attempt_at > 0, "{web:?}");
    // While the engine runs on the wrong data directory, the agent starts a newly deployed workload
    // normally. The existing workloads keep waiting for the original directory, even after an agent
    // restart.
    agent.deploy(&[Manifest::service("new").bridged()]);
    agent.until_running(&["new"]);
    agent.kill9_and_start();
    // Podman is slow to report its engine ID. The restarted agent may therefore need a moment
    // before it reports the same `EngineReplaced` condition as before its restart.
    until("the same condition", || (wait_for_replaced_condition(&agent) == message).then_some(()));
    agent.until_running(&["new"]);
    let containers = agent.containers();
    assert!(
        containers.iter().all(|container| container.workload == "new") && containers.len() == 1,
        "{containers:?}"
    );

    // Simulate the engine's original data disk being mounted again.
    swap_data_dirs(&engine);
    wait_until_condition_cleared(&agent);
    agent.until_running(&["web", "db", "new"]);
    agent.until_state("job", "Succeeded(Ok)");
    let again = agent.containers();
    // containerd cannot restart an exited container, so the services get new containers there, as
    // after any power cut.
    let is_kept = |container: &&Container| {
        !engine.kind().recreates_on_restart() || container.workload == "job"
    };
    for before in original.iter().filter(is_kept) {
        assert!(
            again.iter().any(|container| container.id == before.id),
            "{} of {again:?}",
            before.workload
        );
    }
    assert_eq!(again.len(), 4);
    for name in ["web", "db", "new", "job"] {
        let workload = agent.workload(name);
        // If the engine's containers normally survive an engine restart, the agent assumes that a
        // missing container was removed outside bargee. Recreating the container then counts as one
        // restart.
        let vanished = name == "new" && engine.kind().has_live_restore();
        let expected = if vanished { (1, "the container vanished") } else { (0, "") };
        assert_eq!((workload.restart_count, workload.last_error.as_str()), expected, "{name}");
    }

    // Simulate that the engine's data disk was replaced with an empty one, which the user must
    // confirm to the agent. The test's second engine data directory still has a container of the
    // workload `new`, so delete that directory first.
    agent.ok(&["rm", "new"]);
    shut_down(&engine);
    fs::remove_dir_all(&data_dirs(&engine)[1]).unwrap();
    engine.start_again();
    agent.until_running(&["web", "db"]);
    swap_data_dirs(&engine);
    wait_for_replaced_condition(&agent);
    let output = agent.ok(&["confirm"]);
    assert!(output.contains("default/db") && output.contains("default/web"), "{output}");
    wait_until_condition_cleared(&agent);
    agent.until_running(&["web", "db"]);
    let fresh = agent.containers();
    assert!(fresh.iter().all(|new| original.iter().all(|old| old.id != new.id)), "{fresh:?}");
    assert_eq!(fresh.len(), 2);
    let output = agent.ok(&["confirm"]);
    assert!(output.contains("nothing is waiting for confirmation"), "{output}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn containers_removed_while_the_agent_is_down_are_recreated_at_once() {
    let with_volume =
        Manifest::service("db").with("volumes", serde_json::json!(["data:/data"])).bridged();
    // Docker before version 23 is recognized by the volume, the network or the image.
    for db in [with_volume, Manifest::service("db").bridged(), Manifest::service("db")] {
        let mut agent = Agent::on(shared());
        agent.deploy(&[Manifest::service("web").fast_restart(), db.fast_restart()]);
        let before = agent.until_running(&["web", "db"]);
        agent.sigterm();
        for workload in &before {
            agent.remove(&workload.container_id);
        }
        agent.start();
        for old in &before {
            agent.until(&old.name, "recreated", |new| {
                assert_ne!(new.reason, wire::Reason::EngineReplaced);
                new.state == wire::State::Running && new.container_id != old.container_id
            });
        }
    }
}
