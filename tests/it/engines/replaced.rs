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
fn disks(engine: &TestEngine) -> [PathBuf; 2] {
    let name = engine.kind().data();
    [engine.directory().join(name), engine.directory().join(format!("{name}.other"))]
}

/// Ends the engine and its containers, as when the device goes down.
fn bring_down(engine: &TestEngine) {
    if engine.kind().is_outlived() { engine.kill() } else { engine.stop() }
}

/// Puts the other disk under the engine.
fn change_disks(engine: &TestEngine) {
    bring_down(engine);
    let [present, other] = disks(engine);
    let aside = engine.directory().join("aside");
    fs::rename(&present, &aside).unwrap();
    if other.exists() {
        fs::rename(&other, &present).unwrap();
    }
    fs::rename(&aside, &other).unwrap();
    engine.start_again();
}

fn until_condition(agent: &Agent) -> String {
    until("the condition", || agent.condition("engineReplaced"))
}

fn until_over(agent: &Agent) {
    until("the end of the condition", || agent.condition("engineReplaced").is_none().then_some(()));
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn b65_a_disk_that_is_mounted_late_is_waited_for_and_one_that_is_new_is_confirmed() {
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
    let made = agent.containers();

    // It is not mounted yet.
    change_disks(&engine);
    let told = until_condition(&agent);
    assert!(told.contains("default/db") && told.contains("bargee confirm"), "{told}");
    agent.until_state("db", "Pending(WaitingToStart)");
    let web = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(web.state_info.starts_with("engineReplaced"), "{web:?}");
    assert!(web.next_attempt_at > 0, "{web:?}");
    // What is new has nothing to wait for, and the wait holds over the agent's end.
    agent.deploy(&[Manifest::service("new").bridged()]);
    agent.until_running(&["new"]);
    agent.kill9_and_start();
    // Podman takes its time to say who it is.
    until("the same condition", || (until_condition(&agent) == told).then_some(()));
    agent.until_running(&["new"]);
    let there = agent.containers();
    assert!(there.iter().all(|one| one.workload == "new") && there.len() == 1, "{there:?}");

    // And then it is.
    change_disks(&engine);
    until_over(&agent);
    agent.until_running(&["web", "db", "new"]);
    agent.until_state("job", "Succeeded(Ok)");
    let again = agent.containers();
    // Where a container runs once, those that ran are made anew, as after any power cut.
    let is_kept = |one: &&Container| !engine.kind().runs_once() || one.workload == "job";
    for before in made.iter().filter(is_kept) {
        assert!(again.iter().any(|one| one.id == before.id), "{} of {again:?}", before.workload);
    }
    assert_eq!(again.len(), 4);
    for name in ["web", "db", "new", "job"] {
        let one = agent.workload(name);
        // What vanishes from an engine that its containers outlive was taken away.
        let vanished = name == "new" && engine.kind().is_outlived();
        let wanted = if vanished { (1, "the container vanished") } else { (0, "") };
        assert_eq!((one.restart_count, one.last_error.as_str()), wanted, "{name}");
    }

    // A disk that is new: somebody says so. It is that of before, where `new` has a container; that
    // one is gone, as it is on a disk that has nothing.
    agent.ok(&["rm", "new"]);
    bring_down(&engine);
    fs::remove_dir_all(&disks(&engine)[1]).unwrap();
    engine.start_again();
    agent.until_running(&["web", "db"]);
    change_disks(&engine);
    until_condition(&agent);
    let said = agent.ok(&["confirm"]);
    assert!(said.contains("default/db") && said.contains("default/web"), "{said}");
    until_over(&agent);
    agent.until_running(&["web", "db"]);
    let fresh = agent.containers();
    assert!(fresh.iter().all(|one| made.iter().all(|old| old.id != one.id)), "{fresh:?}");
    assert_eq!(fresh.len(), 2);
    let said = agent.ok(&["confirm"]);
    assert!(said.contains("nothing"), "{said}");
}
