//! Tests of the agent's recovery when its store files are missing or corrupted.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::e2e::adoption::container_runs;
use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::until;
use bargee::api::wire;

const NAMES: [&str; 2] = ["db", "web"];

fn deploy_two(agent: &Agent) {
    agent.deploy(&NAMES.map(|name| Manifest::service(name).bridged()));
    agent.until_running(&NAMES);
}

#[test]
#[ignore = "test.sh --full docker"]
fn empty_data_dir_neither_removes_nor_duplicates_containers() {
    let mut agent = Agent::on(shared());
    deploy_two(&agent);
    agent.deploy(&[Manifest::service("left")]);
    agent.until_running(&["left"]);
    let before = container_runs(&agent);
    agent.sigterm();
    let backup = agent.data_dir().with_extension("aside");
    fs::rename(agent.data_dir(), &backup).unwrap();

    agent.start();
    assert!(agent.workloads().is_empty());
    assert_eq!(container_runs(&agent), before);
    // With an empty store, a workload with the same name and spec adopts its existing container,
    // one with a different spec waits, and one with a new name is created.
    let changed = Manifest::service("db").bridged().with("env", json!({"NEW": "yes"}));
    agent.deploy(&[Manifest::service("web").bridged(), changed, Manifest::service("fresh")]);
    agent.until_running(&["web", "fresh"]);
    let waiting = agent.until_state("db", "Pending(WaitingToStart)");
    assert_eq!(waiting.reason, wire::Reason::ForeignContainer);
    let web = agent.container("web");
    assert_eq!(agent.workload("web").container_id, web.id);
    let without_fresh = || {
        let mut all = container_runs(&agent);
        all.retain(|(name, ..)| name != "fresh");
        all
    };
    assert_eq!(without_fresh(), before);
    agent.ok(&["rm", "fresh"]);
    agent.restart();
    agent.until_running(&["web"]);
    agent.until_state("db", "Pending(WaitingToStart)");
    assert_eq!(container_runs(&agent), before);

    // Put back the data directory that the test moved aside. All containers must still be
    // untouched.
    agent.sigterm();
    fs::remove_dir_all(agent.data_dir()).unwrap();
    fs::rename(backup, agent.data_dir()).unwrap();
    agent.start();
    agent.until_running(&["db", "left", "web"]);
    assert_eq!(container_runs(&agent), before);
}

/// Stops the agent with `stop_agent` and corrupts its database with `damage`. Asserts that the
/// restarted agent reports the damage and keeps all containers unchanged.
fn assert_recovers(stop_agent: fn(&mut Agent), damage: fn(&Path)) {
    let mut agent = Agent::on(shared());
    deploy_two(&agent);
    agent.deploy(&[Manifest::service("stopped")]);
    agent.until_running(&["stopped"]);
    agent.ok(&["stop", "stopped"]);
    let before = container_runs(&agent);
    let uid = agent.workload("web").uid;
    let store = agent.status().store_id;
    stop_agent(&mut agent);
    damage(&agent.data_dir().join("bargee.db"));

    agent.start();
    let message = agent.condition("StoreNotice");
    let message =
        message.unwrap_or_else(|| panic!("no store notice was reported: {:?}", agent.status()));
    assert!(message.contains("bargee.db"), "{message}");
    assert!(agent.flushed_log().contains(&message), "{message}");
    agent.until_running(&NAMES);
    assert_eq!(
        agent.until_state("stopped", "Stopped(Ok)").desired_state,
        wire::DesiredState::Stopped
    );
    assert_eq!(container_runs(&agent), before);
    assert_eq!((agent.workload("web").uid, agent.status().store_id), (uid, store));

    // The store that was recovered from a corrupt database works normally, and the notice about the
    // damage is gone after the next agent restart.
    agent.ok(&["rm", "web"]);
    agent.restart();
    agent.until_running(&["db"]);
    assert_eq!(agent.workloads().len(), 2);
    assert_eq!(agent.condition("StoreNotice"), None);
    until("two containers", || (agent.containers().len() == 2).then_some(()));
}

fn truncate(file: &Path, keep: impl Fn(u64) -> u64) {
    let file = fs::OpenOptions::new().write(true).open(file).unwrap();
    let length = file.metadata().unwrap().len();
    assert!(length > 0);
    file.set_len(keep(length)).unwrap();
}

#[test]
#[ignore = "test.sh --full docker"]
fn recovers_from_empty_database() {
    assert_recovers(Agent::sigterm, |file| truncate(file, |_| 0));
}

#[test]
#[ignore = "test.sh --full docker"]
fn recovers_from_database_truncated_to_half() {
    assert_recovers(Agent::sigterm, |file| truncate(file, |length| length / 2));
}

#[test]
#[ignore = "test.sh --full docker"]
fn recovers_from_empty_database_after_agent_crash() {
    assert_recovers(Agent::kill9, |file| truncate(file, |_| 0));
}

#[test]
#[ignore = "test.sh --full docker"]
fn recovers_from_database_with_flipped_bytes() {
    assert_recovers(Agent::sigterm, |file| {
        let mut bytes = fs::read(file).unwrap();
        // Leave the database's first page intact: it holds the SQLite header, where corruption
        // would be easy to detect.
        bytes.iter_mut().skip(4_096).step_by(97).for_each(|byte| *byte ^= 0x55);
        write_file(file, &bytes);
    });
}
