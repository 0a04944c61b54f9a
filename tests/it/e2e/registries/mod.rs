//! End-to-end tests with misbehaving image registries, on each engine. The reason for a failed pull
//! must be reported, the agent must recover once the registry does, and other workloads must not be
//! delayed.

mod traffic;
mod trust;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::time::Duration;

use bargee::api::wire::{self, List, Workload};
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{Kind, shared, shared_of};
use crate::support::manifest::Manifest;
use crate::support::registry::{BYTES_BEFORE_DISCONNECT, LAYER_BYTES, Registry};
use crate::support::within;

const SHORT_STALL: Timing = Timing { pull_stall: Millis::seconds(60), ..Timing::DEFAULT };

fn from_registry(name: &str, registry: &Registry, tag: &str) -> Manifest {
    Manifest::new(name, &["/busybox", "sleep", "100000"])
        .with("image", registry.image(tag))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .fast_restart()
}

fn wait_for_pull_error(agent: &Agent, name: &str, reason: &str) -> Workload {
    let workload = agent.until(name, reason, |workload| {
        workload.pull_error == reason && workload.failure_count > 0
    });
    assert_eq!(
        (workload.full_state().as_str(), workload.restart_count),
        ("Pending(Starting)", 0),
        "{workload:?}"
    );
    workload
}

/// Deploys a `Registry` manifest named `name` that has the given password for `registry`.
fn deploy_registry(agent: &Agent, name: &str, registry: &Registry, password: &str) {
    let text = registry.manifest(name, password);
    let output = agent.run_with_stdin(&["deploy", "-f", "-"], &text).expect(0, &["deploy"]);
    assert!(output.starts_with(&format!("registry {name} ")), "{output}");
}

fn last_pull(agent: &Agent, name: &str) -> String {
    let all = agent.json::<List<wire::Registry>>(&["registry", "ls"]).items;
    all.into_iter().find(|registry| registry.name == name).unwrap().last_pull
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn engine_and_agent_log_in_with_a_login_file_or_a_credential_helper() {
    let directory = tempfile::tempdir().unwrap();
    let (file, helper) = (directory.path().join("config.json"), directory.path().join("helper"));
    for (downloader, uses_helper) in [("engine", true), ("agent", false), ("agent", true)] {
        let registry = Registry::start_with_unique_repository();
        registry.require_login("me:secret");
        let (host, engine) = (registry.host(), shared());
        let mut agent = Agent::new(engine, &engine.url());
        agent.set_env("BARGEE_IMAGES_DOWNLOAD", downloader);
        if uses_helper {
            let script = format!(
                "#!/bin/sh\n[ \"$1 $(cat)\" = 'get {host}' ] && \
                 echo '{{\"Username\": \"me\", \"Secret\": \"secret\"}}'\n"
            );
            write_file(&helper, script.as_bytes());
            fs::set_permissions(&helper, PermissionsExt::from_mode(0o755)).unwrap();
            agent.set_env(
                "BARGEE_IMAGES_CREDENTIAL_HELPERS",
                format!("{host}={}", helper.display()),
            );
        } else {
            let text = format!(r#"{{"auths": {{"{host}": {{"auth": "bWU6c2VjcmV0"}}}}}}"#);
            write_file(&file, text.as_bytes());
            agent.set_env("BARGEE_IMAGES_AUTH_FILE", file.display().to_string());
        }
        agent.start();
        agent.deploy(&[from_registry("web", &registry, "1")]);
        agent.until_running(&["web"]);
    }
}

/// Asserts that each kind of pull failure is reported with its reason, is retried, and succeeds
/// once it is fixed, while an unrelated workload stays unaffected.
fn check_pull_failures(kind: Kind) {
    let engine = shared_of(kind);
    let mut agent = Agent::new(engine, &engine.url());
    // Log at trace level, so that the check for leaked passwords also covers what libraries log
    // about their requests.
    agent.set_env("BARGEE_LOG_LEVEL", "trace");
    agent.force_timing(SHORT_STALL);
    agent.start();
    agent.deploy(&[Manifest::service("other")]);
    let other = agent.until_running(&["other"]).remove(0);
    // The stalled image pull takes up one of the agent's two concurrent pulls for a minute.
    let stalls = Registry::start();
    stalls.stall();
    agent.deploy(&[from_registry("stalled", &stalls, "1")]);

    let locked = Registry::start();
    locked.require_login("me:s3cret");
    agent.deploy(&[from_registry("locked", &locked, "1")]);
    let rejected = wait_for_pull_error(&agent, "locked", "auth");
    assert!(rejected.error_message.contains("the registry denied access"), "{rejected:?}");
    let file = agent.data_dir().join("password");
    write_file(&file, b"wr0ng\n");
    deploy_registry(&agent, "shop", &locked, &format!("{{file: {}}}", file.display()));
    agent.until("locked", "rejected again", |workload| {
        workload.failure_count > rejected.failure_count
    });
    assert_eq!(last_pull(&agent, "shop"), "auth");
    // The agent reads the password file again for every pull attempt.
    write_file(&file, b"s3cret\n");
    agent.until_running(&["locked"]);
    assert_eq!(last_pull(&agent, "shop"), "ok");

    agent.deploy(&[from_registry("missing", &locked, "2")]);
    wait_for_pull_error(&agent, "missing", "notFound");
    locked.publish("2");
    agent.until_running(&["missing"]);

    // When the registry drops the connection mid-download, either the engine resumes the download
    // or the agent's next attempt does.
    let cuts = Registry::start();
    cuts.publish_large("3", 3 * BYTES_BEFORE_DISCONNECT);
    cuts.drop_connections();
    // The registry that drops connections requires no login, so the password configured for it is
    // never sent.
    deploy_registry(&agent, "cutting", &cuts, "inl1ne");
    agent.deploy(&[from_registry("cut", &cuts, "3")]);
    let cut = agent.until("cut", "pulled", |workload| {
        let reason = workload.pull_error.as_str();
        assert!(matches!(reason, "" | "connect"), "{workload:?}");
        workload.full_state() == "Running(Ok)" || workload.failure_count > 2
    });
    if cut.failure_count > 0 {
        cuts.resume();
        agent.until_running(&["cut"]);
    }

    wait_for_pull_error(&agent, "stalled", "stalled");
    stalls.resume();
    agent.until_running(&["stalled"]);
    let now = agent.workload("other");
    assert_eq!((now.container_id, now.started_at), (other.container_id, other.started_at));
    fs::remove_file(file).unwrap();
    assert_passwords_not_leaked(&agent);
}

/// Asserts that a slow pull succeeds as long as it makes progress, even if it takes longer than the
/// stall timeout.
fn check_slow_pull(kind: Kind) {
    let engine = shared_of(kind);
    let mut agent = Agent::new(engine, &engine.url());
    agent.force_timing(SHORT_STALL);
    agent.start();
    let slow = Registry::start();
    // Address the slow registry as `localhost`, because containerd separates pulls by registry host
    // name but not by port, and other tests use 127.0.0.1.
    let image = slow.image("1").replace("127.0.0.1", "localhost");
    slow.publish_large("1", 2 * LAYER_BYTES);
    slow.throttle();
    agent.deploy(&[from_registry("slow", &slow, "1").with("image", image)]);
    let progress = RefCell::new(BTreeSet::new());
    let running = agent.until("slow", "pulled", |workload| {
        assert_eq!((workload.failure_count, workload.pull_error.as_str()), (0, ""), "{workload:?}");
        progress.borrow_mut().extend(workload.pull_progress.map(|pull| pull.done_bytes));
        workload.full_state() == "Running(Ok)"
    });
    assert_eq!((running.restart_count, slow.aborted_downloads()), (0, 0));
    // Podman reports no byte counts for a pull over plain HTTP, only that it is still in progress.
    let progress = progress.into_inner();
    assert!(progress.len() > 2 || kind == Kind::Podman, "{progress:?}");
}

/// Asserts that no registry password appears in logs, command output or files that other users can
/// read, and that a password read from a file is not copied to any other file.
fn assert_passwords_not_leaked(agent: &Agent) {
    let mut output = agent.flushed_log();
    for args in [
        &["ps", "-a", "-o", "yaml"][..],
        &["registry", "ls", "-o", "yaml"],
        &["status", "-o", "yaml"],
        &["events", "-o", "json"],
        &["journal", "ls", "-o", "json"],
        &["config", "show"],
        &["inspect", "locked"],
    ] {
        output += &agent.ok(args);
    }
    assert!(output.contains("locked"));
    let encoded =
        |secret: &str| [URL_SAFE, STANDARD].map(|encoding| encoding.encode(format!("me:{secret}")));
    for secret in ["s3cret", "wr0ng", "inl1ne"] {
        assert!(!output.contains(secret), "{secret}: {output}");
        assert!(!encoded(secret).iter().any(|text| output.contains(text)), "{secret}: {output}");
    }
    let mut files_with_password = Vec::new();
    for file in fs::read_dir(agent.data_dir()).unwrap().map(Result::unwrap) {
        let Ok(bytes) = fs::read(file.path()) else { continue };
        let has = |secret: &str| bytes.windows(secret.len()).any(|part| part == secret.as_bytes());
        assert!(!has("s3cret") && !has("wr0ng"), "{file:?}");
        if has("inl1ne") {
            assert_eq!(file.metadata().unwrap().mode() & 0o077, 0, "{file:?}");
            files_with_password.push(file.file_name().into_string().unwrap());
        }
    }
    assert!(files_with_password.contains(&"workloads.json".to_owned()), "{files_with_password:?}");
}

#[test]
#[ignore = "test.sh --full docker"]
fn reports_and_retries_pull_failures_on_docker() {
    check_pull_failures(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn reports_and_retries_pull_failures_on_podman() {
    check_pull_failures(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn reports_and_retries_pull_failures_on_containerd() {
    check_pull_failures(Kind::Containerd);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn rate_limit_behind_a_login_is_reported() {
    let agent = Agent::on(shared_of(Kind::from_env()));
    let registry = Registry::start();
    registry.require_login("me:s3cret");
    registry.rate_limit();
    deploy_registry(&agent, "shop", &registry, "s3cret");
    agent.deploy(&[from_registry("web", &registry, "1")]);
    // Podman itself gives up only after more than two minutes.
    within(Duration::from_secs(100), "the rate limit to be reported", || {
        (agent.workload("web").pull_error == "rateLimited").then_some(())
    });
}

#[test]
#[ignore = "test.sh --full docker"]
fn slow_pull_succeeds_on_docker() {
    check_slow_pull(Kind::Docker);
}

#[test]
#[ignore = "test.sh --full podman"]
fn slow_pull_succeeds_on_podman() {
    check_slow_pull(Kind::Podman);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn slow_pull_succeeds_on_containerd() {
    check_slow_pull(Kind::Containerd);
}
