//! What a workload takes of the device: values from files, devices, networks of others.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::docker_api::DockerApi;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;

/// All files below a folder that have this text in them.
fn files_with(folder: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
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
fn b118_a_value_from_a_file_is_read_afresh_and_stored_nowhere() {
    let mut agent = Agent::on(shared());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("pw");
    let manifest = || {
        let env = json!({"PLAIN": "seen", "PW": {"file": file.to_str().unwrap()}});
        Manifest::shell("web", "echo \"pw=$PW\"; exec sleep 100000").with("env", env)
    };
    let docker = DockerApi::new(&shared().socket());
    let said = |container: &str| {
        let inspect = docker.container(container).unwrap().inspect;
        let env = inspect["Config"]["Env"].as_array().unwrap().clone();
        let value = env.iter().find_map(|one| one.as_str().unwrap().strip_prefix("PW="));
        value.unwrap().to_owned()
    };
    agent.deploy(&[manifest()]);
    let waiting = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(waiting.state_info.contains("the file with the value of PW"), "{waiting:?}");
    write_file(&file, b"hunter2-first\n");
    let first = agent.until_state("web", "Running(Ok)");
    assert_eq!(said(&first.container_id), "hunter2-first");

    // The value that was waited for was none when it was declared.
    agent.deploy(&[manifest()]);
    let first = agent.until("web", "the value counts", |web| web.observed_generation == 2);
    let changes = |agent: &Agent| agent.deploy_with(&[], &[manifest()]).expect(0, &["deploy"]);
    assert!(changes(&agent).contains("unchanged"));
    write_file(&file, b"hunter2-second");
    agent.restart();
    assert_eq!(agent.until_state("web", "Running(Ok)").container_id, first.container_id);
    assert!(!changes(&agent).contains("unchanged"));
    let second = agent.until("web", "it is made anew", |web| web.observed_generation == 3);
    assert_eq!(said(&second.container_id), "hunter2-second");

    // Something that fails for the container, and all that tells of it.
    let broken = manifest().with("command", json!(["/no/such/program"]));
    agent.deploy(&[broken]);
    agent.until("web", "the update to fail", |web| !web.last_error.is_empty());
    let mut told = agent.log();
    for words in [
        &["ps", "-a"][..],
        &["inspect", "web"],
        &["inspect", "web", "-o", "json"],
        &["events"],
        &["status", "-o", "json"],
        &["journal", "ls"],
        &["config", "show"],
    ] {
        let output = agent.run(words);
        told.push_str(&output.out);
        told.push_str(&output.err);
    }
    assert!(told.contains("\"PW\"") && told.contains("seen"), "the manifest is shown");
    assert!(!told.contains("hunter2"), "{told}");
    assert_eq!(files_with(&agent.data_dir(), "hunter2"), [""; 0]);
    assert!(!files_with(&agent.data_dir(), "seen").is_empty(), "what is stored is found");
}

#[test]
#[ignore = "test.sh --full docker"]
fn b29_a_device_is_waited_for() {
    let agent = Agent::on(shared());
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("tty");
    let devices = json!([format!("{}:/dev/mine:r", path.display())]);
    let line = "[ -c /dev/mine ] && exec sleep 100000";
    agent.deploy(&[Manifest::shell("web", line).with("devices", devices)]);
    let waiting = agent.until_state("web", "Pending(WaitingToStart)");
    assert!(waiting.state_info.contains("the device is not there"), "{waiting:?}");
    write_file(&path, b"");
    agent.until("web", "no device is there", |web| web.state_info.contains("no device"));
    fs::remove_file(&path).unwrap();
    let made = Command::new("mknod").arg(&path).args(["c", "10", "237"]).status().unwrap();
    assert!(made.success());
    let web = agent.until_state("web", "Running(Ok)");
    assert_eq!((web.restart_count, web.error_message.as_str()), (0, ""));
}

#[test]
#[ignore = "test.sh --full docker"]
fn a_network_of_somebody_else_is_waited_for_and_left() {
    let agent = Agent::on(shared());
    let name = format!("lan-{}", agent.node());
    let web = Manifest::service("web").hasty().with("network", name.as_str());
    agent.deploy(&[web]);
    agent.until("web", "the network is missed", |web| {
        web.error_message.contains("there is no such network")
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
fn what_the_engine_cannot_do_is_refused_also_while_it_is_away() {
    let engine = shared();
    let mut agent = Agent::on(engine);
    let refused = |agent: &Agent| {
        let web = Manifest::service("web").with("log.driver", "k8s-file");
        let said = agent.deploy_with(&[], &[web]);
        assert_eq!(said.code, 1, "{}", said.err);
        assert!(
            said.err.contains("is not supported on the engine docker for k8s-file"),
            "{}",
            said.err
        );
        assert!(said.err.contains("spec.log.driver"), "{}", said.err);
    };
    refused(&agent);
    agent.sigterm();
    agent.set("BARGEE_ENGINE_URL", "unix:///nowhere/docker.sock");
    agent.launch();
    refused(&agent);
}
