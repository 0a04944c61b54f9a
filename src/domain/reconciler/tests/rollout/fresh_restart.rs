//! Tests that the agent recreates an exited container, even on engines that could restart it, if a
//! second start would behave differently from the first.

use super::*;
use crate::domain::spec::{Device, Port, Protocol};
use crate::testkit::EngineBehavior;

fn add_device(spec: &mut Spec) {
    let path = String::from("/dev/ttyUSB0");
    let device = Device { target: path.clone(), path, permissions: "rw".into() };
    spec.security_context_mut().devices.push(device);
}

fn add_any_host_port(spec: &mut Spec) {
    let protocol = Protocol::Tcp;
    spec.ports.push(Port { host_ip: None, host_port: None, container_port: 80, protocol });
}

/// Returns a test world on the engine called `engine`, in which the workload `web` has run for long
/// enough to count as stable.
fn stable_on(engine: &'static str, change: fn(&mut Spec)) -> World {
    let mut world = World::new();
    world.engine.model.behavior = EngineBehavior { name: engine, ..EngineBehavior::DOCKER };
    world.feed(world.stream_up_event());
    world.apply(&[&workload("web", change)]);
    world.advance(MINUTE);
    world
}

/// Returns how often the workload's only container has been started. The container must be running.
fn starts_of_container(world: &World) -> u32 {
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    world.engine.model.all().map(|container| container.runs).sum()
}

#[test]
fn restart_crash_and_reboot_recreate_only_where_needed() {
    let assert_starts = |engine, change: fn(&mut Spec), expected: u32| {
        let mut world = stable_on(engine, change);
        world.request_action("web", WorkloadAction::Restart);
        world.advance(MINUTE);
        world.exit("web", 1);
        world.advance(MINUTE);
        world.cut_power();
        world.crash_and_restart();
        world.advance(MINUTE);
        assert_eq!(starts_of_container(&world), expected, "{engine}");
        assert_eq!(world.status_of("web").failures.restart_count, 1);
    };
    assert_starts("docker", add_tmpfs, 1);
    assert_starts("docker", add_device, 4);
    assert_starts("podman", add_device, 1);
    assert_starts("podman", add_any_host_port, 4);
}

#[test]
fn failed_start_gives_up_the_host_port_that_podman_picked() {
    let mut world = stable_on("podman", add_any_host_port);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.exit("web", 1);
    world.advance(MINUTE);
    assert_eq!(starts_of_container(&world), 1);
}

#[test]
fn rollback_recreates_the_old_revision() {
    let mut world = stable_on("docker", add_tmpfs);
    world.engine.exiting_images.insert("image:2".to_owned(), (1_000, 1));
    world.apply(&[&web_manifest(2)]);
    world.advance(MINUTE);
    assert_eq!((running_image(&world), starts_of_container(&world)), ("image:1", 1));
}

#[test]
fn update_between_two_containers_can_still_roll_back() {
    let mut world = stable_on("docker", add_tmpfs);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Transient]);
    world.request_action("web", WorkloadAction::Restart);
    assert_eq!(world.container_count(), 0);
    world.engine.exiting_images.insert("image:2".to_owned(), (1_000, 1));
    world.apply(&[&web_manifest(2)]);
    world.advance(MINUTE);
    assert_eq!((running_image(&world), world.call_count("create image:2")), ("image:1", 1));
}
