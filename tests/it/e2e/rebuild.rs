//! Tests of updates that keep the manifest's spec, such as `bargee rebuild`, and of crash-loop
//! detection.

use crate::support::agent::{Agent, write_file};
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::until;
use bargee::api::wire;
use serde_json::json;

/// Returns the manifest of a service that uses the test registry's image, with the given pull
/// policy.
fn web(registry: &Registry, pull: &str) -> Manifest {
    Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("image", registry.image("1"))
        .with("pull", pull)
        .with("stop.signal", "SIGKILL")
}

fn wait_for_single_container(agent: &Agent) {
    until("the old container to be removed", || (agent.containers().len() == 1).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker"]
fn rebuild_pulls_and_recreates_running_or_stopped_workload() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[web(&registry, "missing")]);
    let first = agent.until_state("web", "Running(Ok)");
    // With `pull: missing`, an image that is already present is pulled again only for a rebuild.
    registry.publish("1");
    let request_count = registry.requests();
    assert_eq!(agent.ok(&["rebuild", "web"]), "default/web rebuilt\n");
    assert!(registry.requests() > request_count);
    let second = agent.workload("web");
    assert_eq!(second.full_state(), "Running(Ok)");
    assert_ne!(second.container_id, first.container_id);
    assert_ne!(second.image_id, first.image_id);
    assert_eq!((second.uid.as_str(), second.generation), (first.uid.as_str(), 2));
    wait_for_single_container(&agent);

    agent.ok(&["stop", "web"]);
    let (code, body) = agent.post("/v1/ms/web/rebuild");
    assert_eq!(code, 202, "{body}");
    let third = agent.until("web", "running again", |workload| {
        workload.state == wire::State::Running && workload.container_id != second.container_id
    });
    assert_eq!((third.image_id.as_str(), third.restart_count), (second.image_id.as_str(), 0));
    wait_for_single_container(&agent);
    agent.ok(&["rm", "web"]);
    agent.assert_engine_clean();
}

#[test]
#[ignore = "test.sh --full docker"]
fn failed_rebuild_keeps_old_container_and_reports_error() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[web(&registry, "missing")]);
    let first = agent.until_state("web", "Running(Ok)");
    registry.refuse();
    // If the registry is unavailable, a rebuild falls back to the local image, unless the pull
    // policy is `always`.
    let output = agent.run(&["rebuild", "web"]);
    assert_eq!((output.code, output.out.as_str()), (0, "default/web rebuilt\n"), "{output:?}");
    assert!(output.err.contains("rebuilt from the local image"), "{output:?}");
    assert_ne!(agent.workload("web").container_id, first.container_id);
    wait_for_single_container(&agent);
    agent.deploy(&[web(&registry, "always")]);
    let before = agent.until_state("web", "Running(Ok)");
    let output = agent.run(&["rebuild", "web"]);
    assert_eq!(output.code, 1, "{output:?}");
    assert!(output.err.contains("failed and was rolled back"), "{output:?}");
    assert!(output.err.contains(&registry.image("1")), "{output:?}");
    let after = agent.workload("web");
    assert_eq!(after.full_state(), "Running(Ok)");
    assert_eq!(after.container_id, before.container_id);
    assert_eq!(after.started_at, before.started_at, "the old container must not have been stopped");
    assert_eq!(after.result.reason, wire::DeployReason::RolledBack);
}

#[test]
#[ignore = "test.sh --full docker"]
fn rebuild_retries_failed_update() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    agent.deploy(&[Manifest::service("web")]);
    let before = agent.until_state("web", "Running(Ok)");
    registry.refuse();
    agent.deploy_with(&["--wait"], &[web(&registry, "missing")]).expect(1, &["deploy"]);
    assert_eq!(agent.workload("web").failed_update.unwrap().generation, 2);
    registry.resume();
    agent.ok(&["rebuild", "web"]);
    let after = agent.workload("web");
    assert_eq!((after.observed_generation, after.failed_update), (3, None));
    assert_ne!(after.container_id, before.container_id);
    wait_for_single_container(&agent);
}

#[test]
#[ignore = "test.sh --full docker"]
fn crash_loop_is_reported_then_given_up_or_retried_by_policy() {
    let agent = Agent::on(shared());
    let crash_looping = |name: &str, policy: &str| {
        let manifest = Manifest::shell(name, "exit 1").with("restart.delay", "100ms");
        let manifest = manifest.with("restart.recreate", false);
        manifest.with("restart.maxDelay", "200ms").with("restart.stuck", policy)
    };
    let history = agent.docker().record_events();
    agent.deploy(&[crash_looping("held", "hold"), crash_looping("paced", "retry")]);
    let held = agent.until("held", "stuck", |workload| {
        workload.runtime_state == wire::RuntimeState::StuckInRestart
    });
    assert_eq!((held.full_state().as_str(), held.restart_count), ("Failed(ExecFailed)", 10));
    assert_eq!(held.reason, wire::Reason::BackoffLimitExceeded);
    assert_eq!(held.next_attempt_at, 0);
    let log = agent.flushed_log();
    assert!(log.contains("default/held: STUCK_IN_RESTART, restarted 10 times"), "{log}");
    agent.until("paced", "restarted 15 times", |workload| workload.restart_count >= 15);
    assert_eq!(
        history.start_count(&held.container_id),
        11,
        "the workload with `stuck: hold` must not be restarted again"
    );

    // Ignore the result of `bargee rebuild`, which depends on timing: if the new container exits
    // before the agent inspects it, the agent rolls back to the old container. The workload
    // crash-loops again in both cases.
    agent.run(&["rebuild", "held"]);
    let again = agent.until("held", "stuck again", |workload| {
        workload.runtime_state == wire::RuntimeState::StuckInRestart
            && workload.last_error_at > held.last_error_at
    });
    assert_eq!(again.restart_count, 10, "the restart count must start from zero after a rebuild");
    assert_eq!(again.last_error, "exitCode=1 oomKilled=false");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn deploy_updates_only_the_workloads_with_a_new_image_or_label() {
    let agent = Agent::on(shared());
    let registry = Registry::start_with_unique_repository();
    let other = || Manifest::service("other").with("pull", "never");
    let deploy = |options: &[&str], web: Manifest| {
        let before = agent.workload("web").container_id;
        agent.deploy_with(options, &[web, other()]).expect(0, &["deploy"]);
        let is_deployed = |it: &wire::Workload| it.observed_generation == it.generation;
        agent.until("web", "deployed", is_deployed).container_id != before
    };
    agent.deploy(&[web(&registry, "missing"), other()]);
    let untouched = agent.until_running(&["web", "other"]).remove(1).container_id;
    assert!(!deploy(&["--pull"], web(&registry, "missing")));
    registry.publish("1");
    assert!(!deploy(&[], web(&registry, "missing")));
    agent.ok(&["image", "pull", &registry.image("1")]);
    let text = Manifest::to_yaml(&[web(&registry, "missing")]);
    let diff = agent.run_with_stdin(&["diff", "-f", "-"], &text);
    assert!(diff.code == 1 && diff.out.contains("imageId: sha256:"), "{diff:?}");
    let old_image = agent.workload("web").image_id;
    assert!(deploy(&[], web(&registry, "missing")));
    let output = agent.run(&["rollback", "web"]);
    assert!(output.code == 5 && output.err.contains(&old_image), "{output:?}");
    registry.publish_large("1", 5 << 20);
    assert!(deploy(&["--pull"], web(&registry, "missing")));
    assert!(!deploy(&[], web(&registry, "always")));
    registry.publish_large("1", 6 << 20);
    assert!(deploy(&[], web(&registry, "always")));
    assert!(deploy(&[], web(&registry, "always").label("proxy", "off")));
    assert_eq!(agent.workload("other").container_id, untouched);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn failed_migration_fails_the_rebuild_and_gets_its_tag_back() {
    let agent = Agent::on(shared());
    let registry = Registry::start_with_unique_repository();
    let (image, dir) = (registry.image("1"), tempfile::tempdir().unwrap());
    let script = "/busybox sleep 1; /busybox test ! -e /flags/fail";
    let job = Manifest::new("migrate", &["/busybox", "sh", "-c", script])
        .restart("never")
        .with("image", image.as_str())
        .with("pull", "missing")
        .with("volumes", json!([format!("{}:/flags", dir.path().display())]));
    agent.deploy(&[job, Manifest::service("api").with("dependsOn.migrate", "succeeded")]);
    let api = agent.until_state("api", "Running(Ok)");
    let old_image = agent.workload("migrate").image_id;
    registry.publish("1");
    write_file(&dir.path().join("fail"), b"");
    let output = agent.run(&["rebuild", "api", "migrate"]);
    assert_eq!(output.code, 1, "{output:?}");
    assert_eq!(agent.workload("migrate").result.reason, wire::DeployReason::RolledBack);
    assert_eq!(agent.workload("api").container_id, api.container_id);
    until("the tag to name the old image", || {
        let images: wire::List<wire::Image> = agent.json(&["image", "ls"]);
        images.items.into_iter().find(|it| it.id == old_image && it.tags.contains(&image))
    });
    std::fs::remove_file(dir.path().join("fail")).unwrap();
    agent.ok(&["rebuild", "--application", "default", "--wait-for=running"]);
    assert_ne!(agent.workload("migrate").image_id, old_image);
    assert_ne!(agent.workload("api").container_id, api.container_id);
}

#[test]
#[ignore = "test.sh --full docker podman"]
fn rollback_removes_the_network_that_the_update_created() {
    let agent = Agent::on(shared());
    agent.deploy(&[Manifest::service("web").bridged()]);
    agent.until_state("web", "Running(Ok)");
    let before = agent.networks();
    let crashing = Manifest::shell("web", "exit 1").without("network");
    let crashing = crashing.with("networks", json!({"default": {}, "back": {}}));
    let output = agent.deploy_with(&["--wait"], &[crashing]);
    assert!(output.err.contains("rolled back"), "{output:?}");
    until("the new network to be removed", || (agent.networks() == before).then_some(()));
}
