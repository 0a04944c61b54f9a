//! Tests of how the agent treats containers that belong to none of its workloads.

use std::time::Duration;

use bargee::limits;
use serde_json::{Value, json};

use crate::support::agent::Agent;
use crate::support::docker_api::Container;
use crate::support::engine::{IMAGE, Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::proxy::{Proxy, is_change};
use crate::support::{DEADLINE, cri, pause, until, within};

/// Creates and starts a container with the given labels directly on the engine, bypassing the
/// agent. Returns its ID.
fn run_external_container(agent: &Agent, name: &str, labels: &Value) -> String {
    if Kind::from_env() == Kind::Containerd {
        return cri::run(agent.containerd(), name, serde_json::from_value(labels.clone()).unwrap());
    }
    let body = json!({
        "Image": IMAGE, "Cmd": ["sleep", "100000"], "Labels": labels,
        "HostConfig": {"NetworkMode": "host"},
    });
    let created = agent.docker().post(&format!("/containers/create?name={name}"), &body);
    let id = created["Id"].as_str().unwrap().to_owned();
    agent.docker().post(&format!("/containers/{id}/start"), &Value::Null);
    id
}

fn list_request_count(proxy: &Proxy) -> usize {
    proxy.requests().iter().filter(|line| line.contains("/containers/json?")).count()
}

fn inspect_all(agent: &Agent, ids: &[String]) -> Vec<Option<Container>> {
    ids.iter().map(|id| agent.find(id)).collect()
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn removes_only_own_orphans_and_only_after_two_minutes() {
    let proxy = Proxy::start(&shared().socket());
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.start();
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let web = agent.container("web");
    let labels = |instance: &str, store: Option<&str>| {
        let mut labels = web.inspect["Config"]["Labels"].clone();
        labels["bargee.uid"] = "99999999-0000-4000-8000-000000000000".into();
        labels["bargee.name"] = "gone".into();
        labels["bargee.instance"] = instance.into();
        if let Some(store) = store {
            labels["bargee.store"] = store.into();
        }
        labels
    };
    let other_store_id = "0".repeat(32);
    let foreign = format!("bargee-foreign-{}", &agent.node()[5..]);
    let foreign = run_external_container(&agent, &foreign, &json!({}));
    let other_store_container = run_external_container(
        &agent,
        "bargee-gone-0000000a",
        &labels("bargee-gone-0000000a", Some(&other_store_id)),
    );
    let kept = [web.id.clone(), foreign.clone(), other_store_container];
    let before = inspect_all(&agent, &kept);
    proxy.take_requests();
    let orphan = run_external_container(
        &agent,
        "bargee-gone-0000000b",
        &labels("bargee-gone-0000000b", None),
    );

    // The orphaned container must survive the agent's first two periodic container lists, because
    // it is less than two minutes old until then.
    for count in 1..=2 {
        if Kind::from_env() == Kind::Containerd {
            // The test proxy cannot decode containerd's gRPC requests, so wait a fixed time instead
            // of counting list requests.
            pause(Duration::from_millis(limits::FULL_COMPARE_MS * 9 / 10));
        } else {
            until(format_args!("full compare {count}"), || {
                (list_request_count(&proxy) >= count).then_some(())
            });
        }
        assert!(agent.find(&orphan).is_some());
    }
    // If the agent first listed the containers before the orphan was created, the removal is still
    // two minutes away.
    let deadline = DEADLINE + Duration::from_millis(2 * limits::FULL_COMPARE_MS);
    within(deadline, "the orphan to be removed", || agent.find(&orphan).is_none().then_some(()));
    assert_eq!(inspect_all(&agent, &kept), before);
    until("the journal entry to be resolved", || {
        (agent.status().journal.entries == 0).then_some(())
    });
    let changes: Vec<_> = proxy.take_requests().into_iter().filter(|r| is_change(r)).collect();
    assert!(changes.iter().all(|line| line.contains(&orphan)), "{changes:#?}");
    assert!(agent.flushed_log().contains("bargee-gone-0000000b"), "the removal must be logged");
    agent.remove(&foreign);
}

/// An image made from a bargee container with `docker commit` inherits its labels. A container from
/// such an image must be neither adopted nor removed.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn container_with_copied_labels_is_left_alone() {
    let mut agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web").with("stop.grace", "1s")]);
    agent.until_running(&["web"]);
    let web = agent.container("web");
    let name = format!("debug-{}", &agent.node()[5..]);
    let copy = run_external_container(&agent, &name, &web.inspect["Config"]["Labels"]);
    let before = inspect_all(&agent, std::slice::from_ref(&copy));
    agent.kill9();
    agent.remove(&web.id);
    agent.start();
    agent.until_running(&["web"]);
    let new_id = agent.workload("web").container_id;
    assert!(![&web.id, &copy].contains(&&new_id), "the container must be recreated");
    agent.restart();
    agent.until_running(&["web"]);
    assert_eq!(inspect_all(&agent, std::slice::from_ref(&copy)), before);
    agent.remove(&copy);
}
