//! Tests that deploy and remove a hundred or more workloads at once.

use std::collections::BTreeSet;
use std::thread;

use serde_json::json;

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::proxy::Proxy;
use crate::support::until;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("w{n:03}")).collect()
}

/// Returns the arguments of a `bargee rm` command that removes all of `names`.
fn rm_args(names: &[String]) -> Vec<&str> {
    ["rm"].into_iter().chain(names.iter().map(String::as_str)).collect()
}

#[test]
#[ignore = "test.sh --full docker"]
fn hundred_workloads_deploy_in_one_apply_and_are_removed_cleanly() {
    let agent = Agent::on(shared());
    agent.docker().build_image("localtest/volume", "VOLUME /data");
    let names = names(100);
    let manifest_for =
        |name: &String| Manifest::service(name).bridged().with("image", "localtest/volume:1");
    agent.deploy(&names.iter().map(manifest_for).collect::<Vec<_>>());
    // Wait for the workloads one at a time, so that on a slow machine each gets the full timeout.
    agent.until_running(&names.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(agent.status().counts.get("Running"), Some(&names.len()));
    let containers = agent.containers();
    let workloads: Vec<_> = containers.iter().map(|container| container.workload.clone()).collect();
    assert_eq!(workloads, names);
    let mounts =
        containers.iter().map(|container| container.inspect["Mounts"][0]["Name"].as_str().unwrap());
    let mounts: BTreeSet<String> = mounts.map(str::to_owned).collect();
    assert_eq!(mounts.len(), names.len());
    assert_eq!(agent.docker().networks(agent.node()).len(), 1);

    let removed = agent.ok(&rm_args(&names));
    assert_eq!(removed.lines().count(), names.len(), "{removed}");
    assert!(agent.workloads().is_empty());
    agent.assert_engine_clean();
    let volumes = agent.docker().volumes();
    assert!(volumes.iter().all(|name| !mounts.contains(name)), "{volumes:?}");
}

#[test]
#[ignore = "test.sh --full docker"]
fn cli_retries_requests_when_task_queue_is_full() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    // Each workload gets a container that is created but fails to start, so that removing it needs
    // an engine call.
    let names = names(150);
    let manifest_for = |name: &String| {
        Manifest::new(name, &["/no/such/command"])
            .with("restart", json!({"delay": "1h", "maxDelay": "1h"}))
    };
    agent.deploy(&names.iter().map(manifest_for).collect::<Vec<_>>());
    for name in &names {
        agent.until(name, "created and failing to start", |workload| workload.failure_count > 0);
    }
    proxy.hold("DELETE ");
    thread::scope(|scope| {
        let args = rm_args(&names);
        let agent = &agent;
        let removal = scope.spawn(move || agent.run(&args));
        until("the queue to be full", || {
            let queue = agent.status().queue;
            (queue.tasks == queue.limit).then_some(())
        });
        let name = format!("default.{}", names[149]);
        let rejected = agent.post(&format!("/v1/ms/{name}/start"));
        assert_eq!(rejected.0, 429, "{rejected:?}");
        proxy.release();
        removal.join().unwrap().expect(0, &["rm"]);
    });
    assert!(agent.workloads().is_empty());
    assert_eq!(agent.containers(), []);
}
