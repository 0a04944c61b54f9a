//! Tests what a node reports about whether its latest generation works.

use super::*;
use crate::domain::report::UpdateState;

fn update(world: &World) -> UpdateState {
    world.reported("web").update
}

fn has_failed(world: &World) -> bool {
    matches!(update(world), UpdateState::Failed(_))
}

fn verified(manifest: &Arc<WorkloadManifest>) -> (World, Cluster) {
    let (mut world, cluster) = node_with(&[manifest]);
    assert_eq!(update(&world), UpdateState::Progressing);
    world.advance(30_000);
    assert_eq!(update(&world), UpdateState::Verified);
    (world, cluster)
}

#[test]
fn rollback_is_a_failure_until_the_old_manifest_is_assigned_again() {
    let (mut world, mut cluster) = verified(&plain("web"));
    cluster.assign(&with_image("web", "image:2")).send(&mut world);
    assert_eq!(update(&world), UpdateState::Progressing);
    world.exit("web", 1);
    assert!(has_failed(&world));
    let restored = world.status_of("web").container.clone();
    cluster.assign(&plain("web")).send(&mut world);
    assert_eq!(update(&world), UpdateState::Verified);
    world.advance(3_600_000);
    let container = &world.status_of("web").container;
    assert_eq!((&container.id, container.started_at_ms), (&restored.id, restored.started_at_ms));
}

#[test]
fn crash_without_a_rollback_target_is_a_failure() {
    let (mut world, _) = node_with(&[&plain("web")]);
    world.exit("web", 1);
    assert_eq!(update(&world), UpdateState::Failed("exited with code 1".to_owned()));
    world.advance(20_000);
    assert!(has_failed(&world));
}

#[test]
fn failure_describes_the_exit_after_a_late_oom_event() {
    let (mut world, _) = node_with(&[&workload_with_policy("web", RestartPolicy::Never)]);
    let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    world.exit("web", 137);
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::OutOfMemory }));
    assert_eq!(update(&world), UpdateState::Failed("ran out of memory (exit code 137)".to_owned()));
}

#[test]
fn new_limits_are_verified_like_a_new_container() {
    let limited = |mib: u64| workload("web", |spec| spec.resources.memory_bytes = Some(mib << 20));
    let (mut world, mut cluster) = verified(&limited(64));
    cluster.assign(&limited(32)).send(&mut world);
    assert_eq!(update(&world), UpdateState::Progressing);
    world.advance(30_000);
    assert_eq!(update(&world), UpdateState::Verified);
    cluster.assign(&limited(8)).send(&mut world);
    world.exit("web", 137);
    assert!(has_failed(&world));
}

#[test]
fn limits_set_while_stopped_are_verified_after_the_start() {
    let limited = |mib: u64| workload("web", |spec| spec.resources.memory_bytes = Some(mib << 20));
    let (mut world, mut cluster) = verified(&limited(64));
    cluster.control("web", |controls| controls.stopped = true).send(&mut world);
    cluster.assign(&limited(8)).send(&mut world);
    world.advance(60_000);
    cluster.control("web", |controls| controls.stopped = false).send(&mut world);
    assert_eq!(update(&world), UpdateState::Progressing);
    world.advance(30_000);
    assert_eq!(update(&world), UpdateState::Verified);
}

#[test]
fn job_is_verified_by_its_success() {
    let (mut world, _) = node_with(&[&workload_with_policy("web", RestartPolicy::Never)]);
    world.exit("web", 0);
    assert_eq!(update(&world), UpdateState::Verified);
}

#[test]
fn generation_that_waits_for_a_dependency_or_is_stopped_is_not_verified() {
    let (mut world, mut cluster) = verified(&plain("web"));
    let mut waiting = (*dependent("web", "missing")).clone();
    waiting.spec.image = "image:2".to_owned();
    cluster.assign(&Arc::new(waiting)).send(&mut world);
    world.advance(60_000);
    assert_eq!(update(&world), UpdateState::Progressing);
    cluster.control("web", |controls| controls.stopped = true).send(&mut world);
    assert_eq!(update(&world), UpdateState::Stopped);
}

#[test]
fn undo_ends_a_rebuild_that_has_failed_or_is_not_verified() {
    for crashes in [true, false] {
        let (mut world, mut cluster) = verified(&plain("web"));
        cluster.assign(&plain("web")).control("web", |it| it.rebuilds = 2).send(&mut world);
        if crashes {
            world.exit("web", 1);
            assert!(has_failed(&world));
        }
        cluster.assign(&plain("web")).control("web", |it| it.rebuilds = 0).send(&mut world);
        world.advance(3_600_000);
        assert_eq!((update(&world), world.call_count("start")), (UpdateState::Verified, 3));
    }
}

#[test]
fn restart_and_rebuild_are_verified_like_a_new_container() {
    let requests: [fn(&mut Controls); 2] = [|it| it.restarts += 1, |it| it.rebuilds += 1];
    for request in requests {
        let (mut world, mut cluster) = verified(&plain("web"));
        cluster.control("web", request).send(&mut world);
        assert_eq!(update(&world), UpdateState::Progressing);
        world.advance(30_000);
        assert_eq!(update(&world), UpdateState::Verified);
        // An undo lowers the counter.
        cluster.control("web", |it| *it = Controls::default()).send(&mut world);
        assert_eq!((update(&world), world.call_count("start")), (UpdateState::Verified, 2));
        cluster.control("web", request).send(&mut world);
        world.exit("web", 1);
        assert!(has_failed(&world));
    }
}

#[test]
fn verification_of_a_restart_outlasts_the_agent() {
    let (mut world, mut cluster) = verified(&plain("web"));
    cluster.control("web", |it| it.restarts += 1).send(&mut world);
    world.advance(10_000);
    world.crash_and_restart();
    cluster.send(&mut world);
    world.advance(10_000);
    assert_eq!(update(&world), UpdateState::Progressing);
    world.advance(20_000);
    assert_eq!(update(&world), UpdateState::Verified);
}
