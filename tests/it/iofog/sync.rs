//! Tests of provisioning an agent with a healthy ioFog Controller and of syncing with it, on the
//! fake container engine.

use std::fs;

use bargee::domain::timing::Timing;
use serde_json::{Value, json};

use super::controller::{
    Controller, TIMING, connection, mapping, until_connection, until_only_running,
};
use super::fake::Version;
use crate::support::device::{Device, service};
use crate::support::timing::{NEVER, SHORT};
use crate::support::{thread_count, until};

#[test]
fn controller_3_0_deploys_with_token_authentication() {
    let (controller, device) =
        (Controller::start_with(Version::V3_0, None), Device::with_timing(TIMING));
    controller.deploy(&[json!({"name": "web"})]);
    controller.provision(&device);
    controller.until_reported("web", "RUNNING");
    assert_eq!(device.workloads()[0].uid, controller.uuid("web"));
}

#[test]
fn used_key_is_refused_and_new_key_replaces_the_credential_without_restarts() {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    controller.deploy(&[json!({"name": "web"})]);
    let key = controller.key();
    let provision = || device.cli(&["provision", "--controller", &controller.proxy.url, &key]).code;
    assert_eq!(provision(), 0);
    until_only_running(&device, &["web"]);
    let before = device.fingerprint();
    assert_eq!(provision(), 1);
    controller.provision(&device);
    controller.until_polled();
    assert_eq!(connection(&device)["state"], "connected");
    assert_eq!(device.fingerprint(), before);
}

#[test]
fn deprovision_removes_managed_workloads_and_secrets_but_not_local_workloads() {
    let (controller, device) = (Controller::start(), Device::running_with(TIMING, &["local"]));
    let secret = controller.add_volume_mount("secrets", json!({"password": "s3cret"}));
    let volumes = [mapping("volumeMount", &secret, "/creds", "ro")];
    let env = [json!({"key": "PASSWORD", "valueFromSecret": format!("{secret}/password")})];
    controller.deploy(&[json!({"name": "web", "volumeMappings": volumes, "env": env})]);
    controller.provision(&device);
    until_only_running(&device, &["local", "web"]);
    let file = device.data(&format!("iofog/mounts/{secret}/password"));
    assert_eq!(fs::read_to_string(&file).unwrap(), "s3cret");
    assert!(!device.get("/v1/ms/web").unwrap().1.contains("s3cret"));
    assert_eq!(device.cli(&["rm", "web"]).code, 5);

    assert_eq!(device.cli(&["deprovision"]).code, 0);
    until_only_running(&device, &["local"]);
    until("the secret to be deleted", || (!file.exists()).then_some(()));
    until("the thread to exit", || (thread_count(device.pid(), "iofog") == 0).then_some(()));
    assert_eq!(connection(&device), Value::Null);
    let agent = controller.call("GET", &format!("/iofog/{}", controller.agent), Value::Null);
    assert_eq!(agent["daemonStatus"], "DEPROVISIONED");
    assert_eq!(device.log_lines("s3cret"), Vec::<String>::new());
}

#[test]
fn rebuild_replaces_the_container_once() {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    controller.deploy(&[json!({"name": "web"})]);
    controller.provision(&device);
    until_only_running(&device, &["web"]);
    let first = device.workload("web").container_id;
    controller.call("PATCH", &format!("{}/rebuild", controller.path("web")), Value::Null);
    let second = device.until("web", |web| web.container_id != first && web.pid != 0).container_id;
    controller.update("web", json!({"config": r#"{"a":2}"#}));
    controller.until_polled();
    assert_eq!(device.workload("web").container_id, second);
}

#[test]
fn invalid_microservices_fail_alone_and_write_nothing_outside_their_mount() {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    let in_application = format!("application: {}, name:", controller.application);
    device.deploy(&service("taken").replace("name:", &in_application));
    let settings = controller.add_volume_mount("configmaps", json!({"../evil": "x", "ok": "y"}));
    controller.deploy(&[
        json!({"name": "good"}),
        json!({"name": "evil", "volumeMappings": [mapping("volumeMount", &settings, "/x", "ro")]}),
        json!({"name": "gpu", "cdiDevices": "all"}),
        json!({"name": "taken"}),
    ]);
    controller.provision(&device);
    for (name, cause) in [("evil", "../evil"), ("gpu", "cdiDevices"), ("taken", "local")] {
        let status = controller.until_reported(name, "FAILED");
        assert!(status["errorMessage"].as_str().unwrap().contains(cause), "{status}");
    }
    until_only_running(&device, &["good", "taken"]);
    assert_eq!(connection(&device)["rejected"].as_array().unwrap().len(), 3);
    assert_eq!(device.cli(&["status"]).out.matches("cdiDevices:").count(), 1);
    assert!(!device.data("iofog/mounts/evil").exists());
    assert!(!device.data(&format!("iofog/mounts/{settings}/evil")).exists());

    // Without the volume mount, the microservice fails instead of starting with its valid files.
    let link = format!("/volumeMounts/{settings}/link");
    controller.call("DELETE", &link, json!({"fogUuids": [controller.agent]}));
    let is_unlinked = || connection(&device)["rejected"].to_string().contains("is not linked");
    until("the new reason", || is_unlinked().then_some(()));

    // The rejected microservice is accepted once the local workload with the same name is removed.
    assert_eq!(device.cli(&["rm", "taken"]).code, 0);
    controller.until_reported("taken", "RUNNING");
}

#[test]
fn unwritable_directory_fails_only_its_microservice_and_is_retried() {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    controller.provision(&device);
    let obstacle = device.data("iofog/mounts");
    fs::File::create(&obstacle).unwrap();
    let secret = controller.add_volume_mount("secrets", json!({"password": "s3cret"}));
    let volumes = [mapping("volumeMount", &secret, "/creds", "ro")];
    controller.deploy(&[
        json!({"name": "good"}),
        json!({"name": "web", "volumeMappings": volumes}),
        json!({"name": "gpu", "cdiDevices": "all"}),
    ]);
    let status = controller.until_reported("web", "FAILED");
    assert!(status["errorMessage"].as_str().unwrap().contains("iofog/mounts"), "{status}");
    until_only_running(&device, &["good"]);
    assert!(!device.data(&format!("iofog/config/{}", controller.uuid("gpu"))).exists());
    fs::remove_file(obstacle).unwrap();
    until_only_running(&device, &["good", "web"]);
}

#[test]
fn unfinished_update_keeps_only_the_secrets_of_its_old_container() {
    let (controller, device) = (Controller::start(), Device::with_timing(TIMING));
    let [used, unused] =
        ["secrets", "configmaps"].map(|kind| controller.add_volume_mount(kind, json!({"a": "b"})));
    let mounting = |source: &str| [mapping("volumeMount", source, "/creds", "ro")];
    controller.deploy(&[json!({"name": "web", "volumeMappings": mounting(&used)})]);
    controller.provision(&device);
    until_only_running(&device, &["web"]);
    // The update never finishes, because the new container's host path does not exist.
    controller.update("web", json!({"volumeMappings": [mapping("bind", "/missing", "/x", "ro")]}));
    device.until("web", |web| web.generation > 1);
    for name in [&used, &unused] {
        let agents = json!({"fogUuids": [controller.agent]});
        controller.call("DELETE", &format!("/volumeMounts/{name}/link"), agents);
    }
    let exists = |name: &str| device.data(&format!("iofog/mounts/{name}")).exists();
    until("the unused files to be deleted", || (!exists(&unused)).then_some(()));
    controller.until_polled();
    assert!(exists(&used));
}

#[test]
fn idle_agent_writes_nothing_while_it_polls_and_reports() {
    // A container that becomes stable causes one write, which must not fall into the idle period.
    let timing = Timing { stable: NEVER, row_write: SHORT, ..TIMING };
    let (controller, mut device) = (Controller::start(), Device::with_timing(timing));
    controller.deploy(&[json!({"name": "web"})]);
    controller.provision(&device);
    controller.until_reported("web", "RUNNING");
    let before = device.fingerprint();
    // After a restart, the agent fetches and applies all of the Controller's definitions again.
    device.sigterm();
    let files = |device: &Device| crate::support::files(&device.data("iofog"));
    let stored = files(&device);
    device.start();
    until_connection(&device, "state", "connected");
    controller.until_polled();
    device.until_running(&["web"]);
    device.allow_batched_writes();
    let database = device.files();
    controller.until_polled();
    assert_eq!((files(&device), device.files()), (stored, database));
    assert_eq!(device.fingerprint(), before);
}
