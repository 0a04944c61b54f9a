//! Tests rollout verification: a new revision must run for 30 s before the old container is
//! removed. Covers rollback, retries of failed updates, and downtime.

use super::*;
use crate::limits;

mod fresh_restart;
mod health;
mod interruptions;
mod logging;
mod output;
mod rebuild;
mod recreate;
mod result;
mod retries;
mod same_manifest;
mod settings;

const MINUTE: u64 = 60_000;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

fn job_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.image = format!("image:{tag}");
        spec.restart.policy = RestartPolicy::Never;
    })
}

/// Returns a test world in which revision 1 of `web` is stable. Once applied, revision 2 will exit
/// with `code` after `ms` milliseconds.
fn stable_world(ms: u64, code: i32) -> World {
    make_stable(World::new(), ms, code)
}

fn make_stable(mut world: World, ms: u64, code: i32) -> World {
    world.engine.exiting_images.insert("image:2".to_owned(), (ms, code));
    world.apply(&[&web_manifest(1)]);
    world.advance(MINUTE);
    world.engine.calls.clear();
    world
}

/// Removes the container of `web` outside the agent.
fn vanish(world: &mut World) {
    let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    world.engine.take(id.as_str());
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Removed }));
}

/// Returns the images of all containers, sorted, with running containers last.
fn container_images(world: &World) -> Vec<&str> {
    let mut containers: Vec<&FakeContainer> = world.engine.model.all().collect();
    containers
        .sort_by_key(|container| (container.state == ContainerState::Running, &container.image));
    containers.iter().map(|container| &*container.image).collect()
}

fn running_image(world: &World) -> &str {
    let mut live = world.engine.model.all().filter(|container| container.state.is_live());
    let container = live.next().expect("a container should be running");
    assert!(live.next().is_none(), "more than one container is live");
    &container.image
}

/// Advances the clock by `within` milliseconds and returns the times, in milliseconds since boot,
/// at which the update to `image:2` was attempted.
fn update_attempt_times(world: &mut World, within: u64) -> Vec<u64> {
    let begin = world.now;
    let mut attempts = Vec::new();
    let mut create_count = world.call_count("create image:2");
    while world.now < begin + within {
        let next = world.status_of("web").next_attempt.map(|tick| tick.0);
        let to = next.unwrap_or(0).max(world.now + 1_000).min(begin + within);
        world.advance(to - world.now);
        if world.call_count("create image:2") > create_count {
            create_count = world.call_count("create image:2");
            attempts.push(world.now);
        }
    }
    attempts
}

/// When the running container's image differs from the manifest's, the status must show the running
/// image, so that the user can tell which version runs.
#[test]
fn status_shows_image_of_running_container() {
    let mut world = stable_world(3_000, 1);
    let status_image = |world: &World| world.status_of("web").container.image.clone();
    world.apply(&[&web_manifest(2)]);
    assert_eq!(
        status_image(&world),
        None,
        "the image should be omitted when it matches the manifest"
    );
    world.advance(3_000);
    assert_eq!(
        (running_image(&world), status_image(&world).as_deref()),
        ("image:1", Some("image:1"))
    );
    world.engine.missing_images.push("image:3".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
    world.apply(&[&web_manifest(3)]);
    let mut world = world.restart_agent(BOOT);
    assert_eq!(
        (running_image(&world), status_image(&world).as_deref()),
        ("image:1", Some("image:1"))
    );
    world.apply(&[&web_manifest(1)]);
    assert_eq!((running_image(&world), status_image(&world)), ("image:1", None));
}

#[test]
fn status_shows_image_of_running_container_after_two_failed_updates() {
    let mut world = stable_world(3_000, 1);
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::InvalidSpec]);
    world.apply(&[&workload("web", |spec| {
        spec.image = "image:1".to_owned();
        spec.env.insert("A".to_owned(), "1".to_owned());
    })]);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    let status_image = world.status_of("web").container.image.clone();
    assert_eq!((running_image(&world), status_image.as_deref()), ("image:1", Some("image:1")));
}

#[test]
fn b106_rolls_back_immediately_when_new_revision_exits_within_30s() {
    for ms in [3_000, 29_000, 29_999] {
        let mut world = stable_world(ms, 1);
        let old = world.container_id("web");
        world.apply(&[&web_manifest(2)]);
        assert_eq!(running_image(&world), "image:2");
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Verifying);
        assert_reason!(world.status_of("web"), StatusReason::Verifying { generation: 2, .. });
        world.advance(ms - 1);
        assert_eq!(container_images(&world), ["image:1", "image:2"]);
        let exited_at = world.now + 1;
        world.advance(1);
        assert_eq!(
            world.container_id("web"),
            old,
            "the old container should be restarted in place"
        );
        let container = world.engine.find(old.as_str()).unwrap();
        assert_eq!(
            container.started_at_ns / 1_000_000,
            exited_at,
            "the old container should start without delay"
        );
        assert_eq!(container_images(&world), ["image:1"], "the failed container should be removed");
        let status = world.status_of("web");
        assert_eq!((status.generation, status.observed_generation), (2, 1));
        assert_eq!((status.state, status.failures.restart_count), (State::RunningOk, 0));
        let cause = "exited with code 1";
        assert_eq!(status.rollout.failed_update, Some((2, cause.into())));
        assert_eq!(
            (status.failures.message.full(), status.failures.last_error.full()),
            (cause, cause)
        );
        assert_eq!(status.next_attempt, Some(BootInstant(exited_at + 5 * MINUTE)));
        assert_reason!(
            status,
            StatusReason::RolledBack { generation: 2, ref error, next_attempt: Some(2), .. }
                if *error == cause
        );
        assert_eq!(status.rollout.phase, RolloutPhase::RolledBack);
    }
}

#[test]
fn exit_after_30s_restarts_new_revision_without_rollback() {
    let mut world = stable_world(31_000, 1);
    world.apply(&[&web_manifest(2)]);
    let new = world.container_id("web");
    world.advance(30_000);
    assert_eq!(container_images(&world), ["image:2"]);
    world.advance(1_000);
    assert_eq!(
        (world.container_id("web"), world.status_of("web").failures.restart_count),
        (new, 1)
    );
    let status = world.status_of("web");
    assert_eq!((status.rollout.failed_update.as_ref(), status.observed_generation), (None, 2));
}

/// By the end of an update's 30 s verification period, the agent may have missed an exit event, so
/// it inspects the new container before it removes the old one.
#[test]
fn rolls_back_when_exit_event_was_missed() {
    let mut world = stable_world(60_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.advance(29_000);
    let id = world.container_id("web");
    let container = world.engine.find_mut(id.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 1);
    world.advance(1_000);
    assert_eq!(running_image(&world), "image:1");
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
}

#[test]
fn rolls_back_when_new_service_exits_with_code_0() {
    let mut world = stable_world(3_000, 0);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    assert_eq!(running_image(&world), "image:1");
    let cause = "exited with code 0 before it had run for 30s";
    assert_eq!(world.status_of("web").rollout.failed_update, Some((2, cause.into())));
}

#[test]
fn rolls_back_when_new_container_is_killed_by_request() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    world.request_action("web", WorkloadAction::Kill("SIGKILL".to_owned()));
    assert_eq!(running_image(&world), "image:1");
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
}

#[test]
fn rolls_back_when_new_container_vanishes() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
    world.engine.take(id.as_str());
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Removed }));
    assert_eq!(container_images(&world), ["image:1"]);
    assert_eq!(running_image(&world), "image:1");
    let cause = "the container vanished".to_owned();
    assert_eq!(world.status_of("web").rollout.failed_update, Some((2, cause.into())));
}

#[test]
fn rolled_back_container_that_vanishes_is_recreated_with_old_version() {
    for is_stopped in [false, true] {
        let mut world = stable_world(3_000, 1);
        world.apply(&[&web_manifest(2)]);
        world.advance(MINUTE);
        if is_stopped {
            world.request_action("web", WorkloadAction::Stop);
        }
        vanish(&mut world);
        if is_stopped {
            world.request_action("web", WorkloadAction::Start);
        }
        world.advance(MINUTE);
        assert_eq!(running_image(&world), "image:1", "stopped: {is_stopped}");
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    }
}

#[test]
fn update_rolls_back_to_old_version_whose_container_vanished_during_restart_backoff() {
    for mut world in
        [stable_world(3_000, 1), make_stable(World::with_recreate_on_restart(), 3_000, 1)]
    {
        world.exit("web", 1);
        world.advance(1_000);
        vanish(&mut world);
        assert_eq!(world.running_count(), 0, "the restart must be delayed");
        world.apply(&[&web_manifest(2)]);
        world.advance(MINUTE);
        assert_eq!(running_image(&world), "image:1");
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    }
}

#[test]
fn update_rolls_back_to_old_version_whose_container_vanished_during_the_pull() {
    for uptime in [1_000, MINUTE] {
        let mut world = World::new();
        world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
        world.apply(&[&web_manifest(1)]);
        world.advance(uptime);
        world.engine.missing_images.push("image:2".to_owned());
        world.faults.hanging_calls.push("pull");
        world.apply(&[&web_manifest(2)]);
        vanish(&mut world);
        world.advance(MINUTE);
        assert_eq!(running_image(&world), "image:1", "the old version must run during the pull");
        world.release_responses();
        world.advance(MINUTE);
        assert_eq!(running_image(&world), "image:1");
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    }
}

#[test]
fn rejections_of_the_old_version_during_the_pull_do_not_block_the_new_one() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.engine.missing_images.push("image:2".to_owned());
    world.engine.rejected_images.push("image:1".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&web_manifest(2)]);
    vanish(&mut world);
    world.advance(limits::PULL_STALL_MS - 1);
    world.release_responses();
    assert_eq!(running_image(&world), "image:2");
}

#[test]
fn job_update_is_verified_by_successful_exit() {
    let mut world = World::new();
    world.engine.exiting_images.insert("image:1".to_owned(), (1_000, 0));
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 0));
    world.apply(&[&job_manifest(1)]);
    world.advance(10_000);
    world.apply(&[&job_manifest(2)]);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    world.advance(3_000);
    assert_eq!(
        (container_images(&world), world.state("web")),
        (vec!["image:2"], State::SucceededOk)
    );
    assert_eq!(world.status_of("web").observed_generation, 2);
}

/// When a job's update fails, the rollback does not run the old revision again, because it had
/// already succeeded. The update is retried only on request.
#[test]
fn failed_job_update_does_not_rerun_old_job() {
    let mut world = World::new();
    world.engine.exiting_images.insert("image:1".to_owned(), (1_000, 0));
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
    world.apply(&[&job_manifest(1)]);
    world.advance(10_000);
    let old = world.container_id("web");
    world.apply(&[&job_manifest(2)]);
    world.advance(3_000);
    assert_eq!((world.container_id("web"), world.state("web")), (old, State::SucceededOk));
    assert_eq!(world.status_of("web").rollout.failed_update.as_ref().unwrap().0, 2);
    assert_eq!((world.running_count(), world.call_count("start")), (0, 2));
    world.advance(120 * MINUTE);
    assert_eq!(world.call_count("start"), 2);
    assert_reason!(
        world.status_of("web"),
        StatusReason::JobUpdateFailed { generation: 2, next_attempt: None, .. }
    );
    world.request_action("web", WorkloadAction::Restart);
    assert_eq!(running_image(&world), "image:2");
    world.advance(3_000);
    assert_eq!((world.running_count(), world.call_count("start")), (0, 3));
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 0));
    world.request_action("web", WorkloadAction::Start);
    world.advance(3_000);
    assert_eq!(
        (container_images(&world), world.state("web")),
        (vec!["image:2"], State::SucceededOk)
    );
    assert_eq!(world.status_of("web").failures.message, "");
}

/// The container of an updated job has already exited by the time its start call returns. Its exit
/// code decides whether the update succeeded.
#[test]
fn job_that_exits_immediately_is_classified_by_exit_code() {
    for (code, image) in [(0, "image:2"), (1, "image:1")] {
        let mut world = World::new();
        world.apply(&[&job_manifest(1)]);
        world.advance(MINUTE);
        world.faults.hanging_calls.push("start");
        world.apply(&[&job_manifest(2)]);
        let Some(Event::OperationDone(_, Ok(OperationResult::Started(details)))) =
            world.in_flight.withheld_responses.first_mut()
        else {
            panic!("expected a start result");
        };
        (details.state, details.exit_code) = (ContainerState::Exited, code);
        let container = world.engine.find_mut(details.id.clone().as_str());
        (container.state, container.exit_code) = (ContainerState::Exited, code);
        world.release_responses();
        assert_eq!(container_images(&world), [image], "exit {code}");
    }
}

/// A workload's first version crashed before it became stable, so the agent does not roll back to
/// that version when the second one fails.
#[test]
fn does_not_roll_back_to_revision_that_was_never_stable() {
    let mut world = World::new();
    world.engine.exiting_images.insert("image:1".to_owned(), (3_000, 1));
    world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
    world.apply(&[&web_manifest(1)]);
    world.advance(3_000);
    world.apply(&[&web_manifest(2)]);
    world.advance(3_000);
    assert_eq!(
        (container_images(&world), world.status_of("web").rollout.failed_update.as_ref()),
        (vec!["image:2"], None)
    );
    assert_eq!(
        world.status_of("web").next_attempt,
        Some(BootInstant(world.now + 10_000)),
        "the backoff should start from the first delay"
    );
}
