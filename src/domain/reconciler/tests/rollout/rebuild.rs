//! Tests how a rebuild interacts with another update of the same workload.

use super::*;

/// A rebuild resets the attempt count, and with it the retry backoff, of a failed update.
#[test]
fn rebuild_retries_failed_update_immediately_and_resets_attempts() {
    let mut world = stable_world(3_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    update_attempt_times(&mut world, 16 * MINUTE);
    assert_eq!(world.stored_record("web").errors.failed_update.as_ref().unwrap().attempts, 3);
    world.request_action("web", WorkloadAction::Rebuild);
    assert_eq!(
        (running_image(&world), &world.status_of("web").rollout.failed_update),
        ("image:2", &None)
    );
    world.advance(3_000);
    assert_eq!(running_image(&world), "image:1");
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 5 * MINUTE)));
    assert_eq!(world.stored_record("web").errors.failed_update.as_ref().unwrap().attempts, 1);
}

#[test]
fn rebuild_retries_rejected_update_once() {
    let mut world = stable_world(600_000, 1);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec; 2]);
    world.apply(&[&web_manifest(2)]);
    let task = world.request_action("web", WorkloadAction::Rebuild);
    assert_eq!((world.task_state(task), running_image(&world)), (TaskState::Failed, "image:1"));
    assert_eq!(update_attempt_times(&mut world, 60 * MINUTE), [0; 0]);
    world.request_action("web", WorkloadAction::Rebuild);
    assert_eq!(
        (running_image(&world), &world.status_of("web").rollout.failed_update),
        ("image:2", &None)
    );
}

/// A new container that has not become stable yet is discarded, not kept for rollback, when another
/// update or a rebuild replaces it.
#[test]
fn rebuild_during_verification_keeps_stable_rollback_target() {
    let mut world = stable_world(20_000, 1);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    let second = world.container_id("web");
    world.advance(10_000);
    world.request_action("web", WorkloadAction::Rebuild);
    assert_ne!(world.container_id("web"), second);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    world.advance(20_000);
    assert_eq!((world.container_id("web"), container_images(&world)), (old, vec!["image:1"]));
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 3);
}

/// With `pull: always`, applying the previous manifest again must not reuse the old container,
/// because the image tag may now point to another image.
#[test]
fn reverting_to_pull_always_revision_creates_new_container() {
    let always = workload("web", |spec| {
        spec.image = "image:1".to_owned();
        spec.pull = PullPolicy::Always;
    });
    let mut world = World::new();
    world.apply(&[&always]);
    world.advance(MINUTE);
    let old = world.container_id("web");
    world.apply(&[&web_manifest(2)]);
    world.engine.calls.clear();
    world.apply(&[&always]);
    assert_eq!((world.call_count("pull"), world.call_count("create image:1")), (1, 1));
    assert_ne!(world.container_id("web"), old);
    assert_eq!(container_images(&world), ["image:1", "image:1"]);
}

#[test]
fn rebuild_of_a_succeeded_job_fails_if_the_new_container_fails_at_once() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&job_manifest(1)]);
        world.advance(MINUTE);
        world.exit("web", 0);
        world.engine.crashing_images.push("image:1".to_owned());
        let task = world.request_action("web", WorkloadAction::Rebuild);
        assert_eq!(world.task_state(task), TaskState::Failed);
    }
}
