//! Tests health checks that the agent runs because the engine does not: which containers are
//! probed, and that probe results have the same effect as the engine's.

use super::world::Engine;
use super::*;
use crate::domain::runtime::{Health, HealthResult, ProbeResult, ProbeTarget};
use crate::domain::spec::{Check, HealthCheck, Test};
use Health::{Healthy, Starting, Unhealthy};

const MINUTE: u64 = 60_000;

/// Builds a manifest whose health check runs the shell command `line`.
fn with_health_check(line: &str, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        let check = Check::new(Test::Shell(line.to_owned()));
        spec.health_check = Some(HealthCheck::On(check));
        change(spec);
    })
}

/// Returns a test world whose engine does not run health checks.
fn agent_probed_world() -> World {
    let mut engine = Engine::default();
    engine.model.behavior.runs_health_checks = false;
    let mut world = World::unconnected(Store::new(), engine);
    world.connect_engine();
    world
}

fn started_world() -> World {
    let mut world = agent_probed_world();
    world.apply(&[&with_health_check("old", |_| {})]);
    world
}

/// Returns the container, identified by ID and start time, whose health check the agent is
/// currently running, if any.
fn probe_target(world: &World) -> Option<&ProbeTarget> {
    world.probe_targets.values().flatten().next()
}

/// Returns the ID of the probed container and the shell command of its probe.
fn probe_command(world: &World) -> Option<(&str, String)> {
    let target = probe_target(world)?;
    let command = target.manifest.spec.check().unwrap().test.command();
    Some((target.container.as_str(), command[2].clone()))
}

/// Reports a health probe result to the reconciler for the container that is currently being
/// probed.
fn report_health(world: &mut World, health: Health) {
    let target = probe_target(world).expect("a container should be probed").clone();
    report_health_for(world, &target, health);
}

fn report_health_for(world: &mut World, target: &ProbeTarget, health: Health) {
    let uid = world.stored_record("web").uid.clone();
    let last_failure =
        if health == Unhealthy { failure_message(1, "") } else { Message::default() };
    let ProbeTarget { container, started_at_ns, .. } = target.clone();
    let result = HealthResult { health, last_failure };
    world.feed(Event::ProbeResult(uid, ProbeResult { container, started_at_ns, health: result }));
}

#[test]
fn container_with_health_check_is_probed_until_it_exits() {
    let mut world = started_world();
    let first = probe_target(&world).unwrap().clone();
    assert_eq!(first.container, world.container_id("web"));
    assert_eq!(world.status_of("web").health, Some(Starting));
    report_health(&mut world, Healthy);
    world.advance(MINUTE);
    world.exit("web", 0);
    let second = probe_target(&world).unwrap();
    assert!(
        second.started_at_ns > first.started_at_ns,
        "the restarted container should be a new probe target"
    );
    world.exit("web", 1);
    assert_eq!(probe_target(&world), None, "nothing should be probed during the restart backoff");
    world.advance(MINUTE);
    assert!(probe_target(&world).is_some());
    world.request_action("web", WorkloadAction::Remove);
    assert_eq!(probe_target(&world), None);
}

#[test]
fn does_not_probe_without_check_or_when_engine_runs_it() {
    let mut world = agent_probed_world();
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!((probe_target(&world), world.status_of("web").health), (None, None));
    let mut world = World::new();
    world.apply(&[&with_health_check("old", |_| {})]);
    assert_eq!(probe_target(&world), None);
}

#[test]
fn probe_result_is_handled_like_engine_health_result() {
    let mut world = started_world();
    report_health(&mut world, Healthy);
    assert_eq!(world.status_of("web").health, Some(Healthy));
    world.advance(MINUTE);
    world.engine.calls.clear();
    world.advance(10 * MINUTE);
    assert!(world.engine.calls.iter().all(|call| call == "list"), "{:?}", world.engine.calls);

    world.engine.calls.clear();
    let before = probe_target(&world).unwrap().clone();
    report_health(&mut world, Unhealthy);
    assert_eq!(world.engine.calls, ["inspect", "SIGTERM", "inspect", "start"]);
    let status = world.status_of("web");
    assert_eq!(
        (status.failures.restart_count, &*status.failures.last_error),
        (1, "unhealthy: exitCode=1")
    );
    assert_eq!(status.health, Some(Starting));
    // The agent ignores a health probe result that dates from before the container was restarted.
    report_health_for(&mut world, &before, Unhealthy);
    assert_eq!(
        (world.status_of("web").failures.restart_count, world.status_of("web").health),
        (1, Some(Starting))
    );
}

#[test]
fn new_agent_adopts_healthy_container_and_keeps_probing() {
    let mut world = started_world();
    report_health(&mut world, Healthy);
    world.advance(MINUTE);
    let before = probe_target(&world).cloned();
    let mut world = world.restart_agent(BOOT);
    assert_eq!(
        (world.status_of("web").health, world.engine.calls.as_slice()),
        (Some(Healthy), &["list".to_owned()][..])
    );
    assert!(probe_target(&world).unwrap().is_same_run(&before.unwrap()));
    // The new agent's first probe result matches the stored health, so it causes no engine call.
    report_health(&mut world, Healthy);
    assert_eq!(world.engine.calls, ["list"]);
    report_health(&mut world, Unhealthy);
    assert_eq!(world.status_of("web").failures.restart_count, 1);
}

/// The agent restarts during an update, so the stored health of the new container may be outdated.
/// The agent waits for a fresh health probe result before accepting the update.
#[test]
fn update_is_verified_only_by_current_agents_probe() {
    for (health, image) in [(Healthy, "image:2"), (Unhealthy, "image:1")] {
        let mut world = started_world();
        report_health(&mut world, Healthy);
        world.advance(MINUTE);
        world.apply(&[&with_health_check("new", |spec| spec.image = "image:2".to_owned())]);
        report_health(&mut world, Healthy);
        world.advance(10_000);
        world.now += 30_000;
        let mut world = world.restart_agent(BOOT);
        world.advance(MINUTE);
        assert_eq!(world.container_count(), 2, "the old container should be kept");
        report_health(&mut world, health);
        world.advance(MINUTE);
        let remaining: Vec<&str> =
            world.engine.model.all().map(|container| &*container.image).collect();
        assert_eq!(remaining, [image], "{health:?}");
    }
}

#[test]
fn container_is_probed_with_check_from_its_own_manifest() {
    let mut world = started_world();
    let old = world.container_id("web");
    world.faults.hanging_calls.push("pull");
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&with_health_check("new", |spec| spec.image = "image:2".to_owned())]);
    assert_eq!(
        probe_command(&world),
        Some((old.as_str(), "old".to_owned())),
        "the old check should apply while the new image is pulled"
    );
    // The old manifest is persisted, so a restarted agent would use the same health check.
    let stored =
        world.stored_record("web").current.as_ref().and_then(|record| record.manifest.as_ref());
    assert_eq!(stored, Some(&probe_target(&world).unwrap().manifest));
}
