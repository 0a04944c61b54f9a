//! Tests `kind: ControlPlane` and `bargee controlplane` with an agent on the fake engine.

use bargee::api::wire::{List, Volume, Workload};
use serde_json::{Value, json};

use crate::support::device::{Device, service};
use crate::support::scripted_engine::IMAGE;
use crate::support::{free_port, parse_response};

const PASSWORD: &str = "Long-s3cret-password";

fn manifest() -> String {
    let host_port = || format!("127.0.0.1:{}", free_port());
    let spec = json!({
        "controller": {"image": IMAGE, "pull": "never", "hostPort": host_port()},
        "console": {"hostPort": host_port()},
        "auth": {"mode": "embedded", "bootstrap": {"username": "admin", "password": PASSWORD}},
    });
    format!("apiVersion: bargee/v1\nkind: ControlPlane\nmetadata: {{name: pot}}\nspec: {spec}\n")
}

/// Runs the CLI with `input` on standard input, checks its exit code and returns all its output.
#[track_caller]
fn run(device: &Device, command: &str, input: &str, code: i32) -> String {
    let output = device.cli_with_stdin(&command.split(' ').collect::<Vec<_>>(), input.as_bytes());
    let text = output.out + &output.err;
    assert_eq!(output.code, code, "{command}: {text}");
    assert!(!text.contains(PASSWORD), "{command}: {text}");
    text
}

fn until_running(device: &Device) -> Workload {
    device.until_state("pot", "Running(Ok)")
}

fn volume_count(device: &Device) -> usize {
    parse_response::<List<Volume>>("volumes", device.get("/v1/volumes")).items.len()
}

#[test]
fn control_plane_is_deployed_restarted_and_deleted() {
    let (device, manifest) = (Device::started(), manifest());
    run(&device, "deploy -f - --dry-run", &manifest, 0);
    run(&device, "controlplane get", "", 4);
    run(&device, "deploy -f -", &(manifest.clone() + &service("web")), 0);
    let first = until_running(&device);
    assert!(run(&device, "controlplane get", "", 0).contains(&first.uid));
    run(&device, "controlplane get -o json", "", 0);
    let uuid = Value::from(format!("CONTROLLER_UUID={}", first.uid));
    assert!(device.container("pot").details.request["Env"].as_array().unwrap().contains(&uuid));

    let masked = run(&device, "controlplane get --manifest", "", 0);
    assert!(run(&device, "deploy -f -", &masked, 1).contains("spec.auth.bootstrap.password"));
    run(&device, "deploy -f -", &masked.replace("***", PASSWORD), 0);
    assert_eq!(device.workload("pot").generation, 1);

    let before = device.container("pot");
    run(&device, "controlplane restart", "", 0);
    assert_eq!(device.until_started_again("pot", &before).id, before.id);
    run(&device, "controlplane restart --pull", "", 0);
    assert_ne!(until_running(&device).container_id, first.container_id);

    run(&device, "rm pot", "", 5);
    run(&device, "controlplane delete", "", 0);
    assert_eq!(volume_count(&device), 2);
    run(&device, "deploy -f -", &manifest, 0);
    until_running(&device);
    run(&device, "controlplane delete --volumes", "", 0);
    assert_eq!(volume_count(&device), 0);
    assert!(!device.log().contains(PASSWORD));
}
