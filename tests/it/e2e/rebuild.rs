//! Tests of `bargee rebuild`, which recreates a workload's container, and of crash-loop detection.

use crate::support::agent::Agent;
use crate::support::engine::shared;
use crate::support::manifest::Manifest;
use crate::support::registry::Registry;
use crate::support::until;
use bargee::api::wire;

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
    assert_eq!((second.uid.as_str(), second.generation), (first.uid.as_str(), 1));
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
    let mut agent = Agent::on(shared());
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
    assert!(output.err.contains("rebuild failed: "), "{output:?}");
    assert!(output.err.contains(&registry.image("1")), "{output:?}");
    let after = agent.workload("web");
    assert_eq!(after.full_state(), "Running(Ok)");
    assert_eq!(after.container_id, before.container_id);
    assert_eq!(after.started_at, before.started_at, "the old container must not have been stopped");
    // A failed rebuild is not retried, not even after an agent restart.
    let request_count = registry.requests();
    registry.resume();
    agent.restart();
    agent.until_running(&["web"]);
    assert_eq!(agent.workload("web").container_id, before.container_id);
    assert_eq!(registry.requests(), request_count);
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
    assert_eq!((after.observed_generation, after.failed_update), (2, None));
    assert_ne!(after.container_id, before.container_id);
    wait_for_single_container(&agent);
}

#[test]
#[ignore = "test.sh --full docker"]
fn crash_loop_is_reported_then_given_up_or_retried_by_policy() {
    let agent = Agent::on(shared());
    let crash_looping = |name: &str, policy: &str| {
        let manifest = Manifest::shell(name, "exit 1").with("restart.delay", "100ms");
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
