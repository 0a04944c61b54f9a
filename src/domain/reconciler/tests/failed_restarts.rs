//! Tests `restart.recreate`, which replaces a container after a few failed restarts.

use super::*;
use crate::domain::ids::{Origin, Source};

fn web(recreate: Option<bool>) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.restart.recreate = recreate)
}

fn stable_world(recreate: Option<bool>) -> World {
    let mut world = World::new();
    world.apply(&[&web(recreate)]);
    world.advance(60_000);
    world
}

/// Crashes the stable `web` and lets three restarts fail. Stops just before the backoff ends.
fn fail_three_restarts(world: &mut World) {
    world.exit("web", 137);
    for backoff_ms in [10_000, 20_000, 39_999] {
        world.exit("web", 1);
        world.advance(backoff_ms);
    }
}

/// Returns true if `web` runs in a new container after three failed restarts.
fn is_recreated(world: &mut World) -> bool {
    let old = world.container_id("web");
    fail_three_restarts(world);
    assert_eq!((world.container_id("web"), world.running_count()), (old.clone(), 0));
    world.advance(1);
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    world.container_id("web") != old
}

#[test]
fn container_is_recreated_after_three_failed_restarts_unless_that_is_off() {
    for (recreate, expected) in [(None, true), (Some(true), true), (Some(false), false)] {
        assert_eq!(is_recreated(&mut stable_world(recreate)), expected, "{recreate:?}");
    }
}

#[test]
fn recreate_keeps_the_backoff_the_restart_count_and_the_last_output() {
    let mut world = stable_world(None);
    assert!(is_recreated(&mut world));
    let status = world.status_of("web");
    assert_eq!((status.failures.restart_count, status.rollout.is_verifying), (4, false));
    assert_eq!(status.container.replaced_output.as_deref(), Some("output of image:1"));

    let new = world.container_id("web");
    world.exit("web", 1);
    let status = world.status_of("web");
    assert_eq!(status.next_attempt, Some(BootInstant(world.now + 80_000)));
    assert_eq!(status.container.replaced_output, None);
    world.advance(80_000);
    assert_eq!(world.container_id("web"), new);
}

#[test]
fn count_of_failed_restarts_survives_a_reboot() {
    let mut world = stable_world(None);
    let old = world.container_id("web");
    fail_three_restarts(&mut world);
    world.cut_power();
    world.crash_and_restart();
    assert_eq!(world.state("web"), State::RunningOk);
    assert_ne!(world.container_id("web"), old);
}

#[test]
fn failed_starts_count_unless_the_host_is_the_cause() {
    for is_host_fault in [false, true] {
        let mut world = stable_world(None);
        let old = world.container_id("web");
        world.engine.faults_are_host_faults = is_host_fault;
        world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient; 3]);
        world.exit("web", 137);
        world.advance(70_000);
        assert_eq!(world.state("web"), State::RunningOk);
        assert_eq!(world.container_id("web") == old, is_host_fault);
    }
}

#[test]
fn rolled_back_workload_is_recreated_from_its_old_revision() {
    let mut world = stable_world(None);
    world.engine.crashing_images.push("image:2".to_owned());
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    world.advance(60_000);
    assert!(is_recreated(&mut world));
    assert_eq!((world.call_count("create image:1"), world.call_count("create image:2")), (2, 1));
    let rollout = &world.status_of("web").rollout;
    assert_eq!(rollout.phase, RolloutPhase::RolledBack);
    assert_eq!(&*rollout.failed_output, "output of image:2");
}

/// Returns a test world whose `web` was stored by an agent that did not have `restart.recreate`.
fn upgraded_world(source: Source, origin: Option<&str>) -> World {
    let mut world = stable_world(None);
    for row in world.store.durable.rows.values_mut() {
        (row.postdates_recreate, row.source) = (false, source);
        row.origin = origin.map(|file| Origin { file: file.into(), ..Origin::default() });
    }
    world.restart_agent(BOOT)
}

#[test]
fn workload_of_an_older_agent_keeps_its_container_if_it_may_be_a_compose_service() {
    for (source, origin, expected) in [
        (Source::Local, None, false),
        (Source::Directory, Some("shop"), false),
        (Source::Directory, Some("web.yaml"), true),
    ] {
        assert_eq!(is_recreated(&mut upgraded_world(source, origin)), expected, "{origin:?}");
    }
}

#[test]
fn compose_service_keeps_its_container_unless_it_opts_in() {
    for (recreate, expected) in [(None, false), (Some(true), true)] {
        let mut world = stable_world(None);
        let service = workload("web", |spec| {
            (spec.compose, spec.restart.recreate) = (compose_service("default", None), recreate);
        });
        assert_ne!(world.apply(&[&service])[0].1, Change::Replaced);
        assert_eq!(is_recreated(&mut world), expected, "{recreate:?}");
    }
}
