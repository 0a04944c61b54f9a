//! Tests of Compose's `build`, with a builder that is not the device's engine.

use std::fs;
use std::path::Path;

use bargee::api::wire::{PrunedImages, State};
use bargee::domain::timing::Timing;

use crate::support::agent::{Agent, Output, write_file};
use crate::support::engine::{IMAGE, Kind, TestEngine, shared};
use crate::support::images::noise;
use crate::support::relay::Relay;
use crate::support::timing::SHORT;
use crate::support::{free_port, until};

const LARGE_BYTES: usize = 1 << 20;

/// Writes a project whose image has a large layer, and `script` in the layer above it.
fn write_project(directory: &Path, script: &str) {
    let dockerfile = format!("FROM {IMAGE}\nCOPY large /\nCOPY script /\n");
    let compose = "name: built\nservices:\n  web: {build: ., command: sh /script, \
                   network_mode: host, stop_grace_period: 0s, restart: always}";
    write_file(&directory.join("Dockerfile"), dockerfile.as_bytes());
    write_file(&directory.join("compose.yaml"), compose.as_bytes());
    write_file(&directory.join("script"), script.as_bytes());
    if !directory.join("large").exists() {
        write_file(&directory.join("large"), &noise(46, LARGE_BYTES));
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn build_sends_only_changed_layers_and_a_failed_one_is_rolled_back() {
    // Both builders get their turn, each for another engine than its own.
    let kind = if Kind::from_env() == Kind::Docker { Kind::Podman } else { Kind::Docker };
    let (builder, address) = (TestEngine::start_kind(kind), format!("127.0.0.1:{}", free_port()));
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_API_LISTEN", &address);
    agent.set_timing(Timing { stable: SHORT, ..Timing::DEFAULT });
    agent.start();
    let (relay, project) = (Relay::to(&address), tempfile::tempdir().unwrap());
    let token = fs::read_to_string(agent.data_dir().join("token")).unwrap();
    let mut client = Agent::new(shared(), &shared().url());
    client.set_env("BARGEE_HOST", format!("http://{}", relay.host));
    client.set_env("BARGEE_TOKEN", token.trim());
    client.set_env("BARGEE_BUILDER", kind.name());
    client.set_env("DOCKER_HOST", builder.url());
    client.set_env("CONTAINER_HOST", builder.url());
    let deploy = |script: &str, options: &[&str]| -> (Output, usize) {
        write_project(project.path(), script);
        let before = relay.uploaded_bytes();
        let command = ["deploy", "--wait", "-f", project.path().to_str().unwrap()];
        (client.run(&[&command[..], options].concat()), relay.uploaded_bytes() - before)
    };
    let script = || agent.ok(&["exec", "web", "cat", "/script"]);

    let (output, sent) = deploy("exec sleep 10001", &[]);
    assert!(output.code == 0 && sent > LARGE_BYTES, "{sent} {output:?}");
    let first = agent.workload("web").container_id;
    for (text, options) in [("exec sleep 10001", &["--build"][..]), ("exit 1", &[])] {
        deploy(text, options).0.expect(0, options);
        assert_eq!(agent.workload("web").container_id, first);
    }

    let (output, sent) = deploy("exec sleep 10002", &["--build"]);
    assert!(output.code == 0 && sent < LARGE_BYTES / 10, "{sent} {output:?}");
    assert_eq!(script(), "exec sleep 10002");

    deploy("exit 1", &["--build"]).0.expect(1, &["deploy"]);
    agent.until("web", "rolled back", |web| {
        web.state == State::Running && web.failed_update.is_some()
    });
    assert_eq!(script(), "exec sleep 10002");
    until("the first build to be prunable", || {
        let pruned: PrunedImages = agent.json(&["image", "prune", "--dry-run", "-o", "json"]);
        (!pruned.items.is_empty()).then_some(())
    });
}
