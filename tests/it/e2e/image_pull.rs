//! Tests of pulling images from a registry: pull policies, progress, retries, cancellation and
//! durability.

use bargee::api::wire;
use bargee::os::cancel::Cancel;

use crate::e2e::adoption::container_runs;
use crate::support::agent::Agent;
use crate::support::engine::{Kind, shared};
use crate::support::manifest::Manifest;
use crate::support::registry::{LAYER_BYTES, Registry};
use crate::support::strace::Strace;
use crate::support::until;

fn web(registry: &Registry, pull: &str) -> Manifest {
    let args = ["/busybox", "sleep", "100000"];
    Manifest::new("web", &args)
        .with("image", registry.image("1"))
        .with("pull", pull)
        .with("stop.signal", "SIGKILL")
}

#[test]
#[ignore = "test.sh --full docker"]
fn missing_image_is_pulled_once_with_progress() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    registry.stall();
    agent.deploy(&[web(&registry, "missing")]);
    let pulling = agent.until("web", "half pulled", |workload| {
        workload.pull_progress.is_some_and(|pull| pull.done_bytes > 0)
    });
    assert_eq!(
        (pulling.full_state().as_str(), pulling.runtime_state),
        ("Pending(Starting)", wire::RuntimeState::Pulling)
    );
    let progress = pulling.pull_progress.unwrap();
    assert!(progress.done_bytes < progress.total_bytes, "{progress:?}");
    assert!(progress.total_bytes >= LAYER_BYTES as u64, "{progress:?}");
    assert!(agent.ok(&["ps"]).contains(" pulled"), "{}", agent.ok(&["ps"]));

    // A stalled image pull must not block creating or stopping other workloads.
    agent.deploy(&[Manifest::service("other")]);
    agent.until_running(&["other"]);
    agent.ok(&["stop", "other"]);
    assert_eq!(agent.workload("web").runtime_state, wire::RuntimeState::Pulling);

    registry.resume();
    let running = agent.until_state("web", "Running(Ok)");
    assert_eq!(running.pull_progress, None);
    let request_count = registry.requests();
    let again = web(&registry, "missing").with("env.NEW", "1");
    agent.deploy_with(&["--wait-for=running"], &[again]).expect(0, &["deploy"]);
    assert_eq!(
        registry.requests(),
        request_count,
        "an image that is already present must not be pulled"
    );
}

#[test]
#[ignore = "test.sh smoke"]
fn pull_always_pulls_only_for_new_generation() {
    let mut agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[web(&registry, "always")]);
    let first = agent.until_state("web", "Running(Ok)");
    registry.publish("1");
    let request_count = registry.requests();
    // Even with `pull: always`, restarting the workload or the agent must not pull the image.
    agent.ok(&["restart", "web"]);
    agent.restart();
    agent.until_running(&["web"]);
    assert_eq!(registry.requests(), request_count);
    assert_eq!(agent.workload("web").image_id, first.image_id);

    let again = web(&registry, "always").with("env.NEW", "1");
    agent.deploy_with(&["--wait-for=running"], &[again]).expect(0, &["deploy"]);
    assert!(registry.requests() > request_count);
    assert_ne!(agent.workload("web").image_id, first.image_id);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn pull_never_waits_until_image_is_present() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[web(&registry, "never").fast_restart()]);
    let waiting = agent.until("web", "failed twice", |workload| workload.failure_count >= 2);
    assert_eq!(waiting.full_state(), "Pending(Starting)");
    assert!(waiting.error_message.contains(&registry.image("1")), "{}", waiting.error_message);
    assert_eq!(registry.requests(), 0);
    // Pull the image directly on the engine, as a user would outside bargee.
    let image = registry.image("1");
    match Kind::from_env() {
        Kind::Containerd => {
            let done = agent.containerd().pull(image.as_str(), &Cancel::default(), &mut |_| {});
            assert!(done.unwrap());
        }
        Kind::Docker | Kind::Podman => {
            let path = format!("/images/create?fromImage={image}");
            agent.docker().post(&path, &serde_json::Value::Null);
        }
    }
    agent.until_running(&["web"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn retries_pull_until_registry_is_available() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    registry.refuse();
    agent.deploy(&[web(&registry, "missing").fast_restart(), Manifest::service("other")]);
    let failing = agent.until("web", "failed twice", |workload| workload.failure_count >= 2);
    assert_eq!((failing.full_state().as_str(), failing.restart_count), ("Pending(Starting)", 0));
    assert!(failing.error_message.contains(&registry.image("1")), "{}", failing.error_message);
    agent.until_running(&["other"]);
    let before = container_runs(&agent);
    registry.resume();
    let recovered = agent.until_state("web", "Running(Ok)");
    assert_eq!((recovered.failure_count, recovered.restart_count), (0, 0));
    assert_eq!(before[0], container_runs(&agent)[0]);
}

/// The agent cancels a pull that is no longer needed by closing the connection that requested it.
/// The engine then aborts the pull and disconnects from the registry.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn cancels_pull_that_is_no_longer_needed() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    registry.publish("2");
    registry.trickle();
    let wait_for_progress = |name: &str| {
        agent.until(name, "half pulled", |workload| {
            workload.pull_progress.is_some_and(|pull| pull.done_bytes > 0)
        });
    };
    let next = Manifest::new("next", &["/busybox", "sleep", "100000"])
        .with("image", registry.image("2"))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL");
    let cancellations: [fn(&Agent); 3] = [
        |agent| drop(agent.ok(&["stop", "web"])),
        |agent| agent.deploy(&[Manifest::service("web")]),
        |agent| drop(agent.ok(&["rm", "web"])),
    ];
    for (round, cancel) in cancellations.into_iter().enumerate() {
        agent.deploy(&[web(&registry, "missing")]);
        wait_for_progress("web");
        agent.deploy(std::slice::from_ref(&next));
        agent.until("next", "waiting for a pull slot", |workload| {
            workload.reason == wire::Reason::ImagePullQueued
        });
        registry.wait_for_download();
        cancel(&agent);
        let aborted = |pulls| (registry.aborted_downloads() == pulls).then_some(());
        until("the engine to abort the download", || aborted(2 * round + 1));
        // Canceling the pull frees its slot, so the queued pull starts.
        wait_for_progress("next");
        registry.wait_for_download();
        agent.ok(&["rm", "next"]);
        until("the engine to abort the download", || aborted(2 * round + 2));
        if agent.workloads().len() == 1 {
            agent.ok(&["rm", "web"]);
        }
    }
    // The canceled pulls must not prevent a later pull of the same image from succeeding.
    registry.resume();
    agent.deploy(&[next]);
    agent.until_running(&["next"]);
}

/// Delays the disk sync after an image pull by 5 s. The old container must keep running during the
/// sync, and the new one must not be created until it has finished.
#[test]
#[ignore = "test.sh --full docker"]
fn pulled_image_is_synced_before_old_container_is_stopped() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[Manifest::service("web")]);
    agent.until_running(&["web"]);
    let old = agent.container("web");
    let dir = tempfile::tempdir().unwrap();
    let args = ["-y", "-e", "trace=syncfs,sync", "-e", "inject=syncfs,sync:delay_enter=5000000"];
    let strace = Strace::attach(agent.pid(), &args, &dir.path().join("log"));
    agent.deploy(&[web(&registry, "always")]);
    agent.until("web", "pulled", |workload| workload.state_info.contains("syncing the layers"));
    assert_eq!(agent.containers().len(), 1);
    assert_eq!(agent.container("web").started_at, old.started_at);
    assert!(agent.container("web").is_running());
    agent.until("web", "updated", |workload| {
        workload.full_state() == "Running(Ok)" && workload.observed_generation == 2
    });
    assert_eq!(strace.count("syncfs,sync"), 1, "{}", strace.log());
    // After an image pull, the agent must sync the file system on which the engine really stores
    // its data.
    let root = shared().directory().display().to_string();
    assert!(strace.log().contains(&root), "{root}: {}", strace.log());

    // If a pull contacts the registry but downloads nothing new, no disk sync is needed.
    let request_count = registry.requests();
    let again = web(&registry, "always").with("env.NEW", "1");
    agent.deploy_with(&["--wait-for=running"], &[again]).expect(0, &["deploy"]);
    assert!(registry.requests() > request_count);
    assert_eq!(strace.count("syncfs,sync"), 1, "{}", strace.log());
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn remove_first_keeps_one_image_and_rolls_back_by_digest() {
    let mut agent = Agent::on(shared());
    let (old, new) = (Registry::start(), Registry::start());
    agent.deploy_with(&["--wait"], &[web(&old, "missing")]).expect(0, &["deploy"]);
    let old_id = agent.workload("web").image_id;
    let has_image = |agent: &Agent, of: &Registry| agent.ok(&["image", "ls"]).contains(&of.host());

    // An update that cannot succeed removes nothing.
    let old_container = agent.workload("web").container_id;
    let mistyped = web(&new, "missing").with("image", new.image("mistyped"));
    let mut doomed = vec![mistyped];
    if shared().kind() != Kind::Containerd {
        doomed.push(web(&new, "missing").with("network", "no-such-network"));
    }
    for manifest in doomed {
        let manifest = manifest.with("update.strategy", "remove-first");
        agent.deploy_with(&["--wait"], &[manifest]).expect(1, &["deploy"]);
        let web = agent.workload("web");
        assert_eq!((web.state, &web.container_id), (wire::State::Running, &old_container));
    }

    // Podman reports no progress for a download that stalls within its first second.
    new.trickle();
    let update = web(&new, "missing").with("update.strategy", "remove-first");
    agent.deploy(&[update.clone().with("command", serde_json::json!(["/no/such/command"]))]);
    until("the old image to be removed", || (!has_image(&agent, &old)).then_some(()));
    assert!(agent.containers().is_empty());
    agent.kill9_and_start();
    new.resume();
    let restored = agent.until("web", "rolled back", |web| web.reason == wire::Reason::RolledBack);
    assert_eq!(restored.image_id, old_id);
    assert!(has_image(&agent, &new), "a rollback removes the new image only on a full disk");

    agent.deploy_with(&["--wait"], &[update]).expect(0, &["deploy"]);
}
