//! Tests of workloads from an ioFog Controller on real container engines.

use serde_json::{Value, json};

use super::controller::{Controller, TIMING, images, mapping};
use crate::support::agent::Agent;
use crate::support::engine::{IMAGE, shared};
use crate::support::registry::Registry;
use crate::support::until;

/// A command that runs until it receives SIGTERM.
const SERVICE: [&str; 3] = ["sh", "-c", "trap exit TERM; sleep 9999 & wait"];

fn provisioned_agent(controller: &Controller) -> Agent {
    let agent = Agent::with_timing(shared(), TIMING);
    agent.ok(&["provision", "--controller", &controller.proxy.url, &controller.key()]);
    agent
}

fn shell(agent: &Agent, script: &str) -> String {
    agent.ok(&["exec", "web", "--", "sh", "-c", script])
}

fn until_no_containers(agent: &Agent) {
    let is_clean = || agent.workloads().is_empty() && agent.containers().is_empty();
    until("all workloads to be removed", || is_clean().then_some(()));
}

#[test]
#[ignore = "test.sh smoke"]
fn microservice_is_deployed_updated_restarted_stopped_and_deleted() {
    let controller = Controller::start();
    let agent = provisioned_agent(&controller);
    let secret = controller.add_volume_mount("secrets", json!({"password": "first"}));
    let volumes =
        [mapping("volume", "data", "/data", "rw"), mapping("volumeMount", &secret, "/creds", "ro")];
    controller.deploy(&[json!({
        "name": "web", "images": images(IMAGE), "cmd": SERVICE, "config": r#"{"a":1}"#,
        "env": [{"key": "A", "value": "1"}], "volumeMappings": volumes,
    })]);
    let reported = controller.until_reported("web", "RUNNING");
    let first = agent.workload("web");
    assert_eq!((first.source.as_str(), &first.uid), ("managed", &controller.uuid("web")));
    assert_eq!(reported["containerId"], first.container_id);
    let show = "echo $A $(cat /creds/password /etc/bargee/config.json)";
    assert_eq!(shell(&agent, show), "1 first{\"a\":1}\n");
    shell(&agent, "echo kept > /data/file");

    // New secrets and config reach the running container.
    let data = json!({"name": secret, "type": "Opaque", "data": {"password": "second"}});
    controller.call("PATCH", &format!("/secrets/{secret}"), data);
    controller.update("web", json!({"config": r#"{"a":2}"#}));
    until("the new files", || (shell(&agent, show) == "1 second{\"a\":2}\n").then_some(()));
    assert_eq!(agent.workload("web").pid, first.pid);

    controller.update("web", json!({"env": [{"key": "A", "value": "2"}]}));
    agent.until("web", "updated", |web| web.observed_generation > 1);
    let second = agent.until_state("web", "Running(Ok)");
    assert_eq!(shell(&agent, "echo $A"), "2\n");

    controller.set_active(false);
    controller.until_reported("web", "STOPPED");
    until_no_containers(&agent);
    controller.set_active(true);
    controller.until_reported("web", "RUNNING");
    let third = agent.workload("web");
    assert_ne!(third.container_id, second.container_id);
    assert_eq!(shell(&agent, "cat /data/file"), "kept\n");

    agent.signal(&third.container_id, "KILL");
    agent.until("web", "restarted", |web| web.restart_count == 1 && web.pid != 0);

    controller.call("DELETE", &controller.path("web"), json!({"withCleanup": true}));
    until_no_containers(&agent);
    agent.ok(&["deprovision"]);
    let volumes: Value = agent.json(&["volume", "ls"]);
    assert!(volumes.to_string().contains(&first.uid), "the volume must be kept: {volumes}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn full_names_resolve_across_applications_and_bare_names_only_within_one() {
    let mut controller = Controller::start();
    let agent = provisioned_agent(&controller);
    let server = |name: &str| {
        let script = "mkdir /www; echo $SELFNAME > /www/index.html; httpd -h /www; \
                      trap exit TERM; sleep 9999 & wait";
        json!({"name": name, "images": images(IMAGE), "cmd": ["sh", "-c", script]})
    };
    controller.deploy(&[server("other")]);
    controller.until_reported("other", "RUNNING");
    let (application, other) = (controller.application.clone(), controller.uuid("other"));
    controller.application += "-b";
    controller.deploy(&[server("web"), server("db")]);
    for name in ["web", "db"] {
        controller.until_reported(name, "RUNNING");
    }

    let get = |host: &str| shell(&agent, &format!("timeout 3 wget -qO- http://{host}/ || true"));
    let mut hosts = vec![("db".to_owned(), controller.uuid("db"))];
    for name in [format!("{application}.other"), format!("iofog_{other}")] {
        hosts.extend([(format!("{name}.svc.bridge.local"), other.clone()), (name, other.clone())]);
    }
    for (host, uuid) in hosts {
        until(format!("{host} to answer"), || (get(&host).trim() == uuid).then_some(()));
    }
    assert_eq!(get("other"), "");
    let engine = shell(&agent, "echo $EDGELET_RUNTIME_ENGINE");
    assert_eq!(engine, shell(&agent, "echo $BARGEE_ENGINE"));
    agent.ok(&["deprovision"]);
    until_no_containers(&agent);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn image_is_pulled_with_the_login_of_the_registry_that_the_microservice_names() {
    let (controller, registry) = (Controller::start(), Registry::start());
    registry.require_login("device:right");
    let agent = provisioned_agent(&controller);
    let [_, id] = ["wrong", "right"].map(|password| {
        let row = json!({
            "url": registry.host(), "isPublic": false, "username": "device", "password": password,
            "email": "operator@example.org",
        });
        controller.call("POST", "/registries", row)["id"].take()
    });
    let images = images(&registry.image("1"));
    let command = ["/busybox", "sh", "-c", "trap exit TERM; /busybox sleep 9999 & wait"];
    controller
        .deploy(&[json!({"name": "web", "images": images, "registryId": id, "cmd": command})]);
    controller.until_reported("web", "RUNNING");
    agent.ok(&["deprovision"]);
    until_no_containers(&agent);
}
