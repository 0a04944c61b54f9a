//! The engine finds another data directory than before: a disk that was not mounted in time, or one
//! that is new. Each test has an engine of its own.

use std::fs;
use std::path::PathBuf;

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::TestEngine;
use crate::support::manifest::Manifest;
use crate::support::until;

/// The disk with the engine's data, and one that takes its place.
fn data_dirs(engine: &TestEngine) -> [PathBuf; 2] {
    let name = engine.kind().data_subdirectory();
    [engine.directory().join(name), engine.directory().join(format!("{name}.other"))]
}

/// Ends the engine and its containers, as when the device goes down.
fn shut_down(engine: &TestEngine) {
    if engine.kind().has_live_restore() { engine.kill() } else { engine.stop() }
}

/// Puts the other disk under the engine.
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
    until("the engine replacement to be reported", || agent.condition("engineReplaced"))
}

fn wait_until_condition_cleared(agent: &Agent) {
    until("the engine replacement condition to clear", || {
        agent.condition("engineReplaced").is_none().then_some(())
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

    // It is not mounted yet.
    swap_data_dirs(&engine);
    let message = wait_for_replaced_condition(&agent);
    assert!(message.contains("default/db") && message.contains("bargee confirm"), "{message}");
    agent.until_state("db", "Pending(WaitingToStart)");
    let web = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(web.state_info.starts_with("engineReplaced"), "{web:?}");
    assert!(web.next_attempt_at > 0, "{web:?}");
    // What is new has nothing to wait for, and the wait holds over the agent's end.
    agent.deploy(&[Manifest::service("new").bridged()]);
    agent.until_running(&["new"]);
    agent.kill9_and_start();
    // Podman takes its time to say who it is.
    until("the same condition", || (wait_for_replaced_condition(&agent) == message).then_some(()));
    agent.until_running(&["new"]);
    let containers = agent.containers();
    assert!(
        containers.iter().all(|one| one.workload == "new") && containers.len() == 1,
        "{containers:?}"
    );

    // And then it is.
    swap_data_dirs(&engine);
    wait_until_condition_cleared(&agent);
    agent.until_running(&["web", "db", "new"]);
    agent.until_state("job", "Succeeded(Ok)");
    let again = agent.containers();
    // Where a container runs once, those that ran are made anew, as after any power cut.
    let is_kept = |container: &&Container| {
        !engine.kind().recreates_on_restart() || container.workload == "job"
    };
    for before in original.iter().filter(is_kept) {
        assert!(again.iter().any(|one| one.id == before.id), "{} of {again:?}", before.workload);
    }
    assert_eq!(again.len(), 4);
    for name in ["web", "db", "new", "job"] {
        let workload = agent.workload(name);
        // What vanishes from an engine that its containers outlive was taken away.
        let vanished = name == "new" && engine.kind().has_live_restore();
        let expected = if vanished { (1, "the container vanished") } else { (0, "") };
        assert_eq!((workload.restart_count, workload.last_error.as_str()), expected, "{name}");
    }

    // A disk that is new: somebody says so. It is that of before, where `new` has a container; that
    // one is gone, as it is on a disk that has nothing.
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
    assert!(fresh.iter().all(|one| original.iter().all(|old| old.id != one.id)), "{fresh:?}");
    assert_eq!(fresh.len(), 2);
    let output = agent.ok(&["confirm"]);
    assert!(output.contains("nothing"), "{output}");
}
