//! Tests of workloads that depend on resources of the host: secret files, devices and externally
//! managed networks.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::docker_api::DockerApi;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;

/// Returns the paths of all files under a directory that contain `text`.
fn files_with(dir: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files_with(&path, text));
        } else if let Ok(bytes) = fs::read(&path)
            && bytes.windows(text.len()).any(|window| window == text.as_bytes())
        {
            found.push(path.display().to_string());
        }
    }
    found
}

#[test]
#[ignore = "test.sh --full docker"]
fn b118_secret_file_is_reread_and_its_value_never_stored() {
    let mut agent = Agent::on(shared());
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("pw");
    let manifest = || {
        let env = json!({"PLAIN": "seen", "PW": {"file": file.to_str().unwrap()}});
        Manifest::shell("web", "echo \"pw=$PW\"; exec sleep 100000").with("env", env)
    };
    let docker = DockerApi::new(&shared().socket());
    let password_in = |container: &str| {
        let inspect = docker.container(container).unwrap().inspect;
        let env = inspect["Config"]["Env"].as_array().unwrap().clone();
        let value = env.iter().find_map(|variable| variable.as_str().unwrap().strip_prefix("PW="));
        value.unwrap().to_owned()
    };
    agent.deploy(&[manifest()]);
    let waiting = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(waiting.state_info.contains("the file for environment variable PW"), "{waiting:?}");
    write_file(&file, b"hunter2-first\n");
    let first = agent.until_state("web", "Running(Ok)");
    assert_eq!(password_in(&first.container_id), "hunter2-first");

    // Deploying the same manifest again creates a new generation, because its secret file did not
    // exist at the first deploy and exists now.
    agent.deploy(&[manifest()]);
    let first = agent.until("web", "on generation 2", |web| web.observed_generation == 2);
    let redeploy = |agent: &Agent| agent.deploy_with(&[], &[manifest()]).expect(0, &["deploy"]);
    assert!(redeploy(&agent).contains("unchanged"));
    write_file(&file, b"hunter2-second");
    agent.restart();
    assert_eq!(agent.until_state("web", "Running(Ok)").container_id, first.container_id);
    assert!(!redeploy(&agent).contains("unchanged"));
    let second = agent.until("web", "recreated", |web| web.observed_generation == 3);
    assert_eq!(password_in(&second.container_id), "hunter2-second");

    // Make an update fail, then check that the secret appears in no error message, log or command
    // output.
    let broken = manifest().with("command", json!(["/no/such/program"]));
    agent.deploy(&[broken]);
    agent.until("web", "reporting the failed update", |web| !web.last_error.is_empty());
    let mut all_output = agent.log();
    for args in [
        &["ps", "-a"][..],
        &["inspect", "web"],
        &["inspect", "web", "-o", "json"],
        &["events"],
        &["status", "-o", "json"],
        &["journal", "ls"],
        &["config", "show"],
    ] {
        let output = agent.run(args);
        all_output.push_str(&output.out);
        all_output.push_str(&output.err);
    }
    assert!(
        all_output.contains("\"PW\"") && all_output.contains("seen"),
        "the output must include the manifest"
    );
    assert!(!all_output.contains("hunter2"), "{all_output}");
    assert_eq!(files_with(&agent.data_dir(), "hunter2"), [""; 0]);
    assert!(
        !files_with(&agent.data_dir(), "seen").is_empty(),
        "the search must find values that are stored"
    );
}

#[test]
#[ignore = "test.sh --full docker"]
fn b29_start_waits_for_missing_device() {
    let agent = Agent::on(shared());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tty");
    let devices = json!([format!("{}:/dev/mine:r", path.display())]);
    let line = "[ -c /dev/mine ] && exec sleep 100000";
    agent.deploy(&[Manifest::shell("web", line).with("devices", devices)]);
    let waiting = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(waiting.state_info.contains("device is not available"), "{waiting:?}");
    write_file(&path, b"");
    agent.until("web", "reporting that the path is not a device", |web| {
        web.state_info.contains("no device")
    });
    fs::remove_file(&path).unwrap();
    let status = Command::new("mknod").arg(&path).args(["c", "10", "237"]).status().unwrap();
    assert!(status.success());
    let web = agent.until_state("web", "Running(Ok)");
    assert_eq!((web.restart_count, web.error_message.as_str()), (0, ""));
}

#[test]
#[ignore = "test.sh --full docker"]
fn external_network_is_waited_for_and_never_removed() {
    let agent = Agent::on(shared());
    let name = format!("lan-{}", agent.node());
    let web = Manifest::service("web").fast_restart().with("network", name.as_str());
    agent.deploy(&[web]);
    agent.until("web", "reporting the missing network", |web| {
        web.error_message.contains("no such network; create it")
    });
    agent.docker().post("/networks/create", &json!({"Name": name}));
    let web = agent.until_state("web", "Running(Ok)");
    assert!(!web.ip_address.is_empty(), "{web:?}");
    agent.ok(&["rm", "web"]);
    assert!(agent.docker().get(&format!("/networks/{name}")).is_some_and(|(code, _)| code == 200));
    assert!(agent.docker().delete(&format!("/networks/{name}")));
}

#[test]
#[ignore = "test.sh --full docker"]
fn rejects_unsupported_field_even_while_engine_is_unreachable() {
    let engine = shared();
    let mut agent = Agent::on(engine);
    let assert_rejected = |agent: &Agent| {
        let web = Manifest::service("web").with("log.driver", "k8s-file");
        let output = agent.deploy_with(&[], &[web]);
        assert_eq!(output.code, 1, "{}", output.err);
        assert!(output.err.contains("k8s-file is not supported on docker"), "{}", output.err);
        assert!(output.err.contains("spec.log.driver"), "{}", output.err);
    };
    assert_rejected(&agent);
    agent.sigterm();
    agent.set_env("BARGEE_ENGINE_URL", "unix:///nowhere/docker.sock");
    agent.launch();
    assert_rejected(&agent);
}
