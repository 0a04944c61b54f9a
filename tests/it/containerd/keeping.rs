//! Containers that end, updates, and an agent that dies.

use std::fs;
use std::time::SystemTime;

use crate::containerd::{engine, expect_no_trace, kill9, until_made_anew};
use crate::support::agent::Agent;
use crate::support::manifest::Manifest;
use crate::support::until;

#[test]
#[ignore = "test.sh --full containerd"]
fn what_crashed_is_made_anew_and_counted_once() {
    let agent = Agent::on(engine());
    agent.deploy(&[Manifest::service("web").hasty()]);
    let [before] = &agent.until_running(&["web"])[..] else { panic!() };
    kill9(before.pid);
    let after = until_made_anew(&agent, before);
    assert_eq!(after.restart_count, 1);
    assert_eq!(after.last_error, "exitCode=137 oomKilled=false");
    // Its log went with the container, and so did its folder.
    let logs = fs::read_dir(agent.data_dir().join("logs")).unwrap();
    assert_eq!(logs.count(), 1);
    agent.ok(&["rm", "web"]);
    expect_no_trace(&agent);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn an_update_that_crashes_gives_way_to_the_version_before() {
    let agent = Agent::on(engine());
    let good = Manifest::service("web").with("env", serde_json::json!({"VERSION": "one"})).hasty();
    agent.deploy(&[good]);
    agent.until("web", "proved", |one| {
        one.state_words() == "Running(Ok)" && one.state_info.is_empty()
    });
    agent.deploy(&[Manifest::shell("web", "exit 7").hasty()]);
    let back = agent.until("web", "back", |one| {
        one.state_words() == "Running(Ok)" && one.last_error.starts_with("exitCode=7")
    });
    assert_eq!(back.generation, 2);
    assert_eq!(agent.pods().len(), 1);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn a_job_that_ended_stays_as_it_is() {
    let agent = Agent::on(engine());
    agent.deploy(&[Manifest::job("once")]);
    let before = agent.until_state("once", "Succeeded(Ok)");
    assert_eq!(before.exit_code, Some(0));
    agent.ok(&["logs", "once"]);
    agent.ok(&["stop", "once"]);
    agent.ok(&["start", "once"]);
    let after = agent.until("once", "run again", |one| {
        one.state_words() == "Succeeded(Ok)" && one.container_id != before.container_id
    });
    assert_eq!(after.restart_count, 0);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn an_agent_that_dies_finds_everything_as_it_was() {
    let mut agent = Agent::on(engine());
    agent.deploy(&[Manifest::service("web"), Manifest::service("db")]);
    let before = agent.until_running(&["web", "db"]);
    agent.kill9_and_start();
    for one in before {
        let after = agent.until(&one.name, "looked at", |now| now.pid == one.pid);
        assert_eq!(after.container_id, one.container_id);
        assert_eq!((after.state_words(), after.restart_count), ("Running(Ok)".into(), 0));
    }
    agent.ok(&["rm", "web", "db"]);
    expect_no_trace(&agent);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn what_an_agent_left_half_made_is_cleaned_up() {
    let mut agent = Agent::on(engine());
    // Wherever in the making it dies.
    for number in 0..12 {
        let name = format!("web-{number}");
        agent.deploy(&[Manifest::service(&name)]);
        crate::support::pause(std::time::Duration::from_millis(15 * number));
        agent.kill9_and_start();
        agent.until_running(&[&name]);
        let mut mine = agent.pods();
        mine.retain(|one| one.tags.key.name.as_str() == name);
        assert_eq!(mine.len(), 1, "{mine:?}");
        agent.ok(&["rm", &name]);
    }
    assert_eq!(agent.pods(), []);
    // Folders of logs that nobody wrote stay for a while, since one may be about to be used.
    agent.kill9();
    let logs = agent.data_dir().join("logs");
    for entry in fs::read_dir(&logs).unwrap() {
        let folder = fs::File::open(entry.unwrap().path()).unwrap();
        folder.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
    agent.start();
    until("the folders to go", || (fs::read_dir(&logs).unwrap().count() == 0).then_some(()));
}
