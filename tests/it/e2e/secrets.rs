//! Tests that secrets reach containers and registries, and nothing else, on each engine.

use std::fs;
use std::path::Path;

use bargee::api::wire::{self, List, Reason};
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::until;

fn set(agent: &Agent, name: &str, value: &str) -> String {
    let args = ["secret", "set", name];
    agent.run_with_stdin(&args, value).expect(0, &args)
}

/// Returns the name of the parent directory of each file below `directory` that contains `text`.
/// The containers' own logs are left out.
fn holders(directory: &Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for path in fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() && !path.ends_with("logs") {
            found.extend(holders(&path, text));
        } else if path.is_file()
            && String::from_utf8_lossy(&fs::read(&path).unwrap_or_default()).contains(text)
        {
            found.push(directory.file_name().unwrap().to_string_lossy().into_owned());
        }
    }
    found.sort();
    found
}

#[test]
#[ignore = "test.sh smoke"]
fn secrets_reach_variables_and_files() {
    let mut agent = Agent::on(shared());
    set(&agent, "pw", "hunter2\n");
    let job = Manifest::shell("job", "echo $PW $KEY; cat /run/pw; stat -c '%a %u' /run/pw")
        .restart("never")
        .with("env", json!({"PW": {"secret": "pw"}}))
        .with("envFile", json!([{"secret": "env"}]))
        .with("configs", json!([{"target": "/run/pw", "secret": "pw", "mode": "0400", "uid": 7}]));
    agent.deploy(&[job]);
    agent.until("job", "blocked", |job| job.reason == Reason::SecretMissing);
    set(&agent, "env", "KEY=swordfish\n");
    agent.until_state("job", "Succeeded(Ok)");
    assert_eq!(agent.ok(&["logs", "job"]), "hunter2 swordfish\nhunter2\n400 7\n");
    let listed = agent.json::<List<wire::Secret>>(&["secret", "ls"]).items;
    assert_eq!(
        (listed[1].key.as_str(), listed[1].used_by.join(" ")),
        ("default/pw", "default/job".into())
    );

    agent.ok(&["rm", "job"]);
    agent.ok(&["secret", "rm", "env"]);
    assert_eq!(holders(&agent.data_dir(), "swordfish"), [""; 0]);
    // The copy that was mounted is deleted when the agent next lists its containers.
    agent.ok(&["secret", "rm", "pw"]);
    agent.restart();
    assert_eq!(holders(&agent.data_dir(), "hunter2"), [""; 0]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn bad_value_is_rolled_back_and_no_value_is_shown() {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_LOG_LEVEL", "trace");
    agent.start();
    set(&agent, "pw", "hunter-one");
    set(&agent, "key", "hunter-key");
    let line = "echo $PW; cat /run/key; echo; case $PW in *bad) exit 1;; esac; \
                trap 'exit 0' TERM; sleep 100000 & wait";
    let web = [Manifest::shell("web", line)
        .fast_restart()
        .with("env", json!({"PW": {"secret": "pw"}}))
        .with("configs", json!([{"target": "/run/key", "secret": "key"}]))];
    agent.deploy_with(&["--wait"], &web).expect(0, &["deploy"]);
    agent.deploy(&web);
    set(&agent, "pw", "hunter-one");
    assert_eq!(agent.workload("web").generation, 1);

    let mut shown = set(&agent, "pw", "hunter-bad");
    agent.until("web", "rolled back", |web| web.reason == Reason::RolledBack);
    until("the redacted output", || agent.ok(&["describe", "web"]).contains("***").then_some(()));
    assert_eq!(agent.ok(&["exec", "web", "--", "sh", "-c", "echo $PW"]), "hunter-one\n");
    for args in [&["inspect", "web"][..], &["history", "web"], &["secret", "ls"], &["status"]] {
        shown += &agent.ok(&[args, &["-o", "json"]].concat());
    }
    shown += &agent.flushed_log();
    assert!(!shown.contains("hunter-"), "{shown}");
    assert_eq!(holders(&agent.data_dir(), "hunter-"), ["configs", "secrets", "secrets", "secrets"]);

    // A removed secret stays with its workload, even if the container has to be created again.
    agent.ok(&["rollback", "web"]);
    assert_eq!(agent.run(&["secret", "rm", "pw"]).code, 5);
    agent.ok(&["secret", "rm", "pw", "--force"]);
    let old = agent.until("web", "reported", |web| web.reason == Reason::SecretMissing);
    agent.kill9();
    agent.remove(&old.container_id);
    agent.start();
    agent.until("web", "recreated", |web| {
        web.reason == Reason::SecretMissing && web.container_id != old.container_id
    });
    assert_eq!(agent.ok(&["exec", "web", "--", "sh", "-c", "echo $PW"]), "hunter-one\n");
    assert_eq!(holders(&agent.data_dir(), "hunter-bad"), [""; 0]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn earlier_value_of_a_secret_file_is_redacted_from_kept_output() {
    let agent = Agent::on(shared());
    set(&agent, "key", "hunter-one");
    // Every revision prints the first value, as if it had saved it in a volume.
    let line = "echo hunter-one; case $(cat /run/key) in *bad) exit 1;; esac; \
                trap 'exit 0' TERM; sleep 100000 & wait";
    let web = Manifest::shell("web", line)
        .with("configs", json!([{"target": "/run/key", "secret": "key"}]));
    agent.deploy_with(&["--wait"], &[web]).expect(0, &["deploy"]);
    set(&agent, "key", "hunter-bad");
    let web = agent.until("web", "rolled back with its output", |web| {
        web.failed_update.as_ref().is_some_and(|failed| !failed.output.is_empty())
    });
    assert_eq!(web.failed_update.unwrap().output, ["***"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn registry_password_comes_from_a_secret_in_the_manifests_directory() {
    let registry = Registry::start_with_unique_repository();
    registry.require_login("me:hunter2");
    let mut agent = Agent::new(shared(), &shared().url());
    let directory = agent.use_manifests_dir();
    write_file(
        &directory.join("registry.yaml"),
        registry.manifest("shop", "{secret: pw}").as_bytes(),
    );
    agent.start();
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("image", registry.image("1"))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL");
    until("the registry", || agent.ok(&["registry", "ls"]).contains("shop").then_some(()));
    agent.deploy(&[web]);
    agent.until("web", "denied", |web| web.pull_error == "auth");

    let text =
        "{apiVersion: bargee/v1, kind: Secret, metadata: {name: pw}, spec: {value: hunter2}}";
    write_file(&directory.join("secret.yaml"), text.as_bytes());
    agent.until_running(&["web"]);
    let versions = |agent: &Agent| agent.json::<List<wire::Secret>>(&["secret", "ls"]).items;
    let before = versions(&agent);
    agent.restart();
    write_file(&directory.join("job.yaml"), Manifest::to_yaml(&[Manifest::job("job")]).as_bytes());
    until("the directory to be read", || (agent.workloads().len() == 2).then_some(()));
    assert_eq!(versions(&agent), before);
}
