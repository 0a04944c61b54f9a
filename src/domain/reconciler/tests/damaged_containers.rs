//! Tests that workloads run again after a power cut has damaged or destroyed their containers.

use super::world::Engine;
use super::*;
use crate::domain::ids::EngineId;
use crate::limits;

fn web(image: &str) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = image.into())
}

fn assert_recreated(world: &World, name: &str, old: &ContainerId) {
    let status = world.status_of(name);
    assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
    assert_ne!(world.container_id(name), *old);
    assert!(world.engine.find(old.as_str()).is_none());
}

#[test]
fn damaged_container_is_replaced_unless_its_job_has_finished() {
    let mut world = World::new();
    let never = |name| workload_with_policy(name, RestartPolicy::Never);
    world.apply(&[&never("running"), &never("failed")]);
    world.exit("failed", 3);
    world.advance(40_000);
    let old = world.container_id("running");
    world.cut_power();
    for container in world.engine.all_mut() {
        (container.state, container.started_at_ns) = (ContainerState::Damaged, 0);
    }
    world.crash_and_restart();
    assert_recreated(&world, "running", &old);
    assert_eq!(world.state("failed"), State::FailedExecFailed);
}

#[test]
fn update_is_not_rolled_back_if_its_new_container_does_not_start_after_a_power_cut() {
    let mut world = World::new();
    world.apply(&[&web("image:1")]);
    world.advance(40_000);
    world.apply(&[&web("image:2")]);
    world.advance(10_000);
    let old = world.container_id("web");
    world.cut_power();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec]);
    world.crash_and_restart();
    assert_recreated(&world, "web", &old);
    assert_reason!(world.status_of("web"), StatusReason::Verifying { .. });
}

#[test]
fn stable_container_is_retried_in_place_before_it_is_replaced() {
    for (failures, is_kept) in [(limits::MAX_REJECTIONS - 1, true), (limits::MAX_REJECTIONS, false)]
    {
        let mut world = World::new();
        world.apply(&[&web("image:1")]);
        world.advance(40_000);
        let old = world.container_id("web");
        world.cut_power();
        world.fail_next(FaultPoint::Start, &vec![EngineErrorKind::Transient; failures as usize]);
        world.crash_and_restart();
        world.advance(600_000);
        assert_eq!(world.state("web"), State::RunningOk);
        assert_eq!(world.container_id("web") == old, is_kept);
    }
}

#[test]
fn new_containers_lost_in_a_power_cut_do_not_look_like_a_replaced_engine() {
    let mut engine = Engine::default();
    engine.identity = Some(EngineId::new("A"));
    let mut world = World::unconnected(Store::new(), engine);
    world.feed(world.stream_up_event());
    let names = ["a", "b", "c", "d"];
    for name in names {
        world.apply(&[&workload(name, |_| {})]);
    }
    world.advance(10_000);
    let old = names.map(|name| world.container_id(name));
    world.cut_power();
    world.engine.model.containers.clear();
    world.crash_and_restart();
    names.iter().zip(&old).for_each(|(name, old)| assert_recreated(&world, name, old));
}

#[test]
fn container_is_kept_while_its_host_port_is_busy_after_a_reboot() {
    let mut world = World::new();
    world.apply(&[&web("image:1")]);
    world.advance(40_000);
    let old = world.container_id("web");
    world.cut_power();
    world.engine.faults_are_host_faults = true;
    let failures = [EngineErrorKind::Transient; limits::MAX_REJECTIONS as usize];
    world.fail_next(FaultPoint::Start, &failures);
    world.crash_and_restart();
    world.advance(600_000);
    assert_eq!((world.state("web"), world.container_id("web")), (State::RunningOk, old));
}

#[test]
fn damaged_container_is_recreated_from_the_revision_that_was_running() {
    let mut world = World::new();
    world.apply(&[&web("image:1")]);
    world.advance(40_000);
    world.engine.rejected_images.push("image:2".to_owned());
    world.apply(&[&web("image:2")]);
    let old = world.container_id("web");
    world.cut_power();
    for container in world.engine.all_mut() {
        (container.state, container.started_at_ns) = (ContainerState::Damaged, 0);
    }
    // The image was damaged too, and has been removed.
    world.engine.missing_images.push("image:1".to_owned());
    world.crash_and_restart();
    let new = world.engine.find(world.container_id("web").as_str()).unwrap();
    assert_eq!((&*new.image, &new.state), ("image:1", &ContainerState::Running));
    assert!(world.engine.find(old.as_str()).is_none());
}
