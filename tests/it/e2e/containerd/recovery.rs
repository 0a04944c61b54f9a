//! Tests of how the agent on containerd handles container exits, failed updates and its own
//! crashes.

use bargee::api::wire;
use std::fs;
use std::time::SystemTime;

use crate::e2e::containerd::{assert_nothing_left, engine, kill9, wait_until_recreated};
use crate::support::agent::Agent;
use crate::support::manifest::Manifest;
use crate::support::until;

#[test]
#[ignore = "test.sh --full containerd"]
fn crashed_container_is_recreated_and_counted_once() {
    let agent = Agent::on(engine());
    agent.deploy(&[Manifest::service("web").fast_restart()]);
    let [before] = &agent.until_running(&["web"])[..] else { panic!() };
    kill9(before.pid);
    let after = wait_until_recreated(&agent, before);
    assert_eq!(after.restart_count, 1);
    assert_eq!(after.last_error, "exitCode=137 oomKilled=false");
    // The crashed container's log is kept beside that of the new container.
    let logs = fs::read_dir(agent.data_dir().join("logs")).unwrap();
    assert_eq!(logs.count(), 2);
    agent.ok(&["rm", "web"]);
    assert_nothing_left(&agent);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn rolls_back_when_new_container_crashes() {
    let agent = Agent::on(engine());
    let good =
        Manifest::service("web").with("env", serde_json::json!({"VERSION": "one"})).fast_restart();
    agent.deploy(&[good]);
    agent.until("web", "stable", |workload| {
        workload.reason == wire::Reason::Running
            && workload.rollout.phase == wire::RolloutPhase::Complete
    });
    agent.deploy(&[Manifest::shell("web", "exit 7").fast_restart()]);
    let rolled_back = agent.until("web", "rolled back", |workload| {
        workload.full_state() == "Running(Ok)" && workload.reason == wire::Reason::RolledBack
    });
    assert_eq!((rolled_back.generation, rolled_back.observed_generation), (2, 1));
    assert_eq!(agent.pods().len(), 1);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn completed_job_stays_succeeded_until_started_again() {
    let agent = Agent::on(engine());
    agent.deploy(&[Manifest::job("once")]);
    let before = agent.until_state("once", "Succeeded(Ok)");
    assert_eq!(before.exit_code, Some(0));
    agent.ok(&["logs", "once"]);
    agent.ok(&["stop", "once"]);
    agent.ok(&["start", "once"]);
    let after = agent.until("once", "run again", |workload| {
        workload.full_state() == "Succeeded(Ok)" && workload.container_id != before.container_id
    });
    assert_eq!(after.restart_count, 0);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn restarted_agent_keeps_existing_containers() {
    let mut agent = Agent::on(engine());
    agent.deploy(&[Manifest::service("web"), Manifest::service("db")]);
    let before = agent.until_running(&["web", "db"]);
    agent.kill9_and_start();
    for workload in before {
        let after = agent.until(&workload.name, "inspected", |now| now.pid == workload.pid);
        assert_eq!(after.container_id, workload.container_id);
        assert_eq!((after.full_state(), after.restart_count), ("Running(Ok)".into(), 0));
    }
    agent.ok(&["rm", "web", "db"]);
    assert_nothing_left(&agent);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn cleans_up_partially_created_containers_after_agent_crash() {
    let mut agent = Agent::on(engine());
    // Kill the agent after increasing delays, to hit different stages of container creation.
    for number in 0..12 {
        let name = format!("web-{number}");
        agent.deploy(&[Manifest::service(&name)]);
        crate::support::pause(std::time::Duration::from_millis(15 * number));
        agent.kill9_and_start();
        agent.until_running(&[&name]);
        let mut matching = agent.pods();
        matching.retain(|pod| pod.labels.key.name.as_str() == name);
        assert_eq!(matching.len(), 1, "{matching:?}");
        agent.ok(&["rm", &name]);
    }
    assert_eq!(agent.pods(), []);
    // The agent deletes an unused log directory only after a minimum age, because a container that
    // is being created may need it. Backdate the directories, so that the agent deletes them at its
    // next start.
    agent.kill9();
    let logs = agent.data_dir().join("logs");
    for entry in fs::read_dir(&logs).unwrap() {
        let dir = fs::File::open(entry.unwrap().path()).unwrap();
        dir.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    agent.start();
    until("the log directories to be removed", || {
        (fs::read_dir(&logs).unwrap().count() == 0).then_some(())
    });
}
