//! Checks that an idle agent lists containers once a minute and writes nothing to disk. The test
//! then changes containers outside bargee and expects the desired state to be restored within a
//! minute.
//!
//! `BARGEE_IDLE_MINUTES` sets the length of the idle phase after the first container list. It
//! defaults to 0; `scripts/test.sh --full soak` sets it to 10.

use std::env;
use std::time::Duration;

use bargee::limits::{FULL_COMPARE_MS, MIN_STABLE_MS, ROW_WRITE_INTERVAL_MS};
use bargee::os::clock;
use serde_json::Value;

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::proxy::Proxy;
use crate::support::{bytes_written, files, pause, until};

const WORKLOADS: usize = 50;

fn idle_minutes() -> usize {
    let minutes = env::var("BARGEE_IDLE_MINUTES");
    minutes.map_or(0, |text| text.parse().expect("BARGEE_IDLE_MINUTES must be a number"))
}

fn is_list(line: &str) -> bool {
    line.starts_with("GET ") && line.contains("/containers/json?")
}

/// Returns how many container list requests the engine proxy has recorded since it was last reset.
/// The agent sends one each time it compares all containers with the desired state.
fn list_request_count(proxy: &Proxy) -> usize {
    proxy.requests().iter().filter(|line| is_list(line)).count()
}

fn until_listed(proxy: &Proxy, count: usize) {
    until(format_args!("full compare {count}"), || {
        (list_request_count(proxy) >= count).then_some(())
    });
}

#[test]
#[ignore = "test.sh --full soak"]
fn idle_agent_only_lists_containers_and_repairs_external_changes() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    let names: Vec<String> = (0..WORKLOADS).map(|n| format!("w{n:02}")).collect();
    let manifest_for = |name: &String| Manifest::service(name).with("stop.grace", "2s");
    agent.deploy(&names.iter().map(manifest_for).collect::<Vec<_>>());
    agent.until_running(&names.iter().map(String::as_str).collect::<Vec<_>>());
    // The agent writes to its store once when a container has run long enough to count as stable.
    // Wait for those writes before checking that an idle agent writes nothing.
    pause(Duration::from_millis(MIN_STABLE_MS + ROW_WRITE_INTERVAL_MS + 2_000));
    assert_idle(&agent, &proxy);
    assert_repairs_external_changes(&agent, &proxy);
}

/// Asserts that an idle agent sends only one container list request per minute, and writes nothing
/// to its store or its log.
fn assert_idle(agent: &Agent, proxy: &Proxy) {
    proxy.take_requests();
    let state = || (bytes_written(agent.pid()), files(&agent.data_dir()), agent.log());
    let (before, containers) = (state(), container_runs(agent));
    until_listed(proxy, 1);
    let begin = clock::boot_ms();
    for minute in 1..=idle_minutes() {
        until_listed(proxy, minute + 1);
    }
    let elapsed_ms = clock::boot_ms() - begin;
    let compares = idle_minutes() as u64;
    assert!(
        elapsed_ms + 1_000 >= compares * FULL_COMPARE_MS,
        "{compares} lists in {elapsed_ms} ms"
    );
    // Give the agent time to process the last container list, in case that causes further requests
    // or writes.
    pause(Duration::from_secs(1));
    let requests = proxy.take_requests();
    assert!(requests.iter().all(|line| is_list(line)), "{requests:#?}");
    assert_eq!(requests.len(), idle_minutes() + 1);
    assert_eq!(state(), before);
    assert_eq!(container_runs(agent), containers);
}

/// Removes, stops, kills, pauses, renames and duplicates one container each through the Docker API,
/// and asserts that the agent restores the desired state.
fn assert_repairs_external_changes(agent: &Agent, proxy: &Proxy) {
    let docker = agent.docker();
    let container_of = |name: &str| agent.container(name);
    let post = |container: &Container, action: &str| {
        docker.post(&format!("/containers/{}/{action}", container.id), &Value::Null);
    };
    let before = container_runs(agent);
    let (removed, stopped, killed) =
        (container_of("w00"), container_of("w01"), container_of("w02"));
    let (paused, renamed, duplicated) =
        (container_of("w03"), container_of("w04"), container_of("w05"));
    proxy.take_requests();
    let duplicate_id = create_duplicate(agent, &duplicated);
    agent.remove(&removed.id);
    post(&stopped, "stop?t=1");
    post(&killed, "kill");
    post(&paused, "pause");
    post(&renamed, &format!("rename?name=renamed-{}", &renamed.id[..12]));
    agent.until_state("w03", "Failed(Unknown)");
    post(&paused, "unpause");

    until("w00 to be recreated", || {
        let now = agent.containers().into_iter().find(|container| container.workload == "w00")?;
        (now.is_running() && now.id != removed.id).then_some(())
    });
    for container in [&stopped, &killed] {
        until(format_args!("{} to be started again", container.workload), || {
            let now = docker.container(&container.id)?;
            (now.is_running() && now.started_at != container.started_at).then_some(())
        });
    }
    until("the duplicate container to be removed", || {
        docker.container(&duplicate_id).is_none().then_some(())
    });
    let touched = ["w00", "w01", "w02", "w03", "w04", "w05"];
    agent.until_running(&touched);
    let compares = list_request_count(proxy);
    assert!(compares <= 1, "the repairs must take at most one full compare, but took {compares}");

    if idle_minutes() > 0 {
        // After undoing the container changes made outside bargee, the agent's next periodic
        // comparison of containers with the desired state must find nothing to change.
        proxy.take_requests();
        until_listed(proxy, 1);
        pause(Duration::from_secs(1));
        let requests = proxy.take_requests();
        assert!(requests.iter().all(|line| is_list(line)), "{requests:#?}");
    }
    // Only the removed, stopped and killed containers were restarted or replaced, and the renamed
    // container still belongs to its workload.
    let now = container_runs(agent);
    assert_eq!(now.len(), WORKLOADS, "{now:#?}");
    let changed: Vec<&str> =
        now.iter().filter(|run| !before.contains(run)).map(|run| run.0.as_str()).collect();
    assert_eq!(changed, ["w00", "w01", "w02"]);
    assert_eq!(agent.workload("w04").container_id, renamed.id);
    agent.ok(&["rm", "w04", "w05"]);
    assert_eq!(agent.containers().len(), WORKLOADS - 2);
}

/// Creates and starts a copy of a container, including its labels, outside bargee. Returns the
/// copy's ID.
fn create_duplicate(agent: &Agent, original: &Container) -> String {
    let name = format!("bargee-{}-00000001", original.workload);
    let mut body = original.inspect["Config"].clone();
    body["HostConfig"] = original.inspect["HostConfig"].clone();
    body["Labels"]["bargee.instance"] = name.as_str().into();
    let created = agent.docker().post(&format!("/containers/create?name={name}"), &body);
    let id = created["Id"].as_str().unwrap().to_owned();
    agent.docker().post(&format!("/containers/{id}/start"), &Value::Null);
    id
}
