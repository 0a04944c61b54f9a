//! Tests of the release binary without optional features, which `scripts/test.sh --full minimal`
//! passes in `BARGEE_BIN`.

use bargee::api::wire::ErrorBody;
use serde_json::json;

use crate::e2e::adoption::container_runs;
use crate::support::agent::{Agent, write_file};
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::model_registry::{Layer, model_manifests};
use crate::support::until;

#[track_caller]
fn assert_names(message: &str, feature: &str) {
    assert!(message.contains(&format!("`{feature}`")), "{message}");
}

fn workload_with_model() -> String {
    let mount = json!({"bindPath": "/models", "items": [{"name": "m"}]});
    Manifest::to_yaml(&[Manifest::service("web").with("models", mount)])
}

#[test]
#[ignore = "test.sh --full minimal"]
fn routes_commands_and_manifests_of_missing_features_are_refused() {
    let agent = Agent::on(shared());
    for (feature, (status, body)) in [
        ("cluster", agent.get("/v1/cluster/nodes").unwrap()),
        ("cluster", agent.get("/v1/cluster/ms").unwrap()),
        ("catalog", agent.get("/v1/models").unwrap()),
        ("dashboard", agent.get("/ui/").unwrap()),
        ("iofog", agent.post("/v1/system/provision")),
    ] {
        let error = serde_json::from_str::<ErrorBody>(&body).unwrap().error;
        assert_eq!((status, error.code.as_str()), (501, "NOT_COMPILED_IN"), "{body}");
        assert_names(&error.message, feature);
    }
    for (feature, code, command) in [
        ("cluster", 2, "ps --cluster"),
        ("cluster", 2, "node ls"),
        ("catalog", 2, "model ls"),
        ("dashboard", 2, "ui"),
        ("iofog", 2, "deprovision"),
        ("tls", 1, "--host https://localhost:1 ps"),
    ] {
        let output = agent.run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, code, "{command}: {output:?}");
        assert_names(&output.err, feature);
    }
    for manifest in [model_manifests("localhost:1", "m", "1"), workload_with_model()] {
        let (status, body) = agent.post_with("/v1/deploy/microservices:apply", &manifest);
        assert_eq!(status, 422, "{body}");
        assert_names(&body, "catalog");
    }
}

#[test]
#[ignore = "test.sh --full minimal"]
fn settings_of_missing_features_prevent_the_start() {
    let agent = Agent::new(shared(), &shared().url());
    for (feature, variable, value) in [
        ("cluster", "BARGEE_CLUSTER_STORE", "etcd://localhost:1"),
        ("iofog", "BARGEE_CONTROLLER_REBOOT_COMMAND", r#"["true"]"#),
        ("tls", "BARGEE_API_CERT_FILE", "/cert.pem"),
        ("tls", "BARGEE_ALERTS_URL", "https://localhost:1"),
        ("tls", "BARGEE_SENTRY_DSN", "https://key@localhost:1/1"),
    ] {
        let output = agent.program().env(variable, value).arg("agent").output().unwrap();
        assert_eq!(output.status.code(), Some(78), "{variable}");
        assert_names(&String::from_utf8_lossy(&output.stderr), feature);
    }
}

#[test]
#[ignore = "test.sh --full minimal"]
fn node_that_a_full_build_provisioned_reports_the_missing_feature() {
    let mut agent = Agent::on(shared());
    let directory = agent.data_dir().join("iofog");
    std::fs::create_dir_all(&directory).unwrap();
    write_file(&directory.join("identity.json"), b"{}");
    agent.kill9_and_start();
    assert_names(&until("the condition", || agent.condition("ControllerUnavailable")), "iofog");
}

#[test]
#[ignore = "test.sh --full minimal"]
fn workload_keeps_the_model_that_a_full_build_downloaded() {
    let registry = DockerRegistry::start();
    registry.push("acme/m", "1", &[Layer::file("weights", "kept\n")]);
    let mut agent = Agent::new(shared(), &shared().url());
    // The minimal build rejects this file, which must not remove what the file defines.
    let manifests = model_manifests(&registry.host, "m", "1") + &workload_with_model();
    write_file(&agent.use_manifests_dir().join("web.yaml"), manifests.as_bytes());
    let minimal = agent.replace_binary(env!("CARGO_BIN_EXE_bargee").into());
    agent.start();
    until("the workload", || agent.workloads().pop());
    agent.until_running(&["web"]);
    let before = container_runs(&agent);

    agent.replace_binary(minimal);
    agent.kill9_and_start();
    let first = agent.until_state("web", "Running(Ok)");
    assert_eq!(container_runs(&agent), before);

    agent.signal(&first.container_id, "KILL");
    agent.until("web", "restarted", |web| web.restart_count == 1 && web.pid != 0);
    assert_eq!(agent.ok(&["exec", "web", "--", "cat", "/models/m/weights"]), "kept\n");
}
