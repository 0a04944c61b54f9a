//! A new version with a health check has to be healthy, and gives way when it is not.

use super::*;
use crate::domain::health_check::{Check, Health, HealthCheck, OnUnhealthy, Test};
use Health::{Healthy, Starting, Unhealthy};
use world::{CrashPoint, CrashTiming, Interleaving};

const UNHEALTHY_MESSAGE: &str = "unhealthy: exitCode=1 output=bad";

fn with_health_check(tag: u32, change: impl FnOnce(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.image = format!("image:{tag}");
        spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
        change(spec);
    })
}

/// Version 1 has proved itself, and version 2 was started just now.
fn updated_world(change: impl Fn(&mut Spec)) -> World {
    let mut world = World::new();
    world.apply(&[&with_health_check(1, &change)]);
    world.set_health("web", Healthy);
    world.advance(MINUTE);
    world.engine.calls.clear();
    world.apply(&[&with_health_check(2, change)]);
    assert_eq!((running_image(&world), world.status_of("web").health), ("image:2", Some(Starting)));
    world
}

fn assert_rolled_back(world: &World, context: &str) {
    assert_eq!(
        (running_image(world), container_images(world)),
        ("image:1", vec!["image:1"]),
        "{context}"
    );
    let status = world.status_of("web");
    assert_eq!((status.state, status.observed_generation), (State::RunningOk, 1), "{context}");
    assert_eq!(status.failed_update, Some((2, UNHEALTHY_MESSAGE.to_owned())), "{context}");
    assert_eq!(
        (&*status.error_message, &*status.last_error),
        (UNHEALTHY_MESSAGE, UNHEALTHY_MESSAGE),
        "{context}"
    );
    assert_eq!((status.restart_count, &*world.live_duplicates), (0, &[][..]), "{context}");
}

#[test]
fn unhealthy_revision_is_rolled_back_and_retried_later() {
    let mut world = updated_world(|_| {});
    let info = "verifying the rollout: generation 2 must be healthy for 30s before the previous \
             container is removed";
    assert_eq!(world.status_of("web").message, info);
    // Running alone proves nothing.
    world.advance(5 * MINUTE);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    world.set_health("web", Unhealthy);
    let failed = world.now;
    assert_rolled_back(&world, "the rollback should be immediate");
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(failed + 5 * MINUTE)));
    assert_eq!(update_attempt_times(&mut world, 6 * MINUTE), [failed + 5 * MINUTE]);
}

#[test]
fn revision_becomes_stable_after_30s_healthy() {
    let mut world = updated_world(|_| {});
    world.advance(40_000);
    world.set_health("web", Healthy);
    world.advance(29_999);
    assert_eq!(container_images(&world), ["image:1", "image:2"]);
    world.advance(1);
    assert_eq!(container_images(&world), ["image:2"]);
    // From now on it is restarted like any other.
    world.set_health("web", Unhealthy);
    let status = world.status_of("web");
    assert_eq!((running_image(&world), status.restart_count), ("image:2", 1));
    assert_eq!((status.failed_update.as_ref(), status.observed_generation), (None, 2));
}

/// What is known at 30 s may be old: nothing is given up before another look.
#[test]
fn rolls_back_when_unhealthy_event_was_missed() {
    let mut world = updated_world(|_| {});
    world.set_health("web", Healthy);
    world.advance(29_000);
    world.set_health_silently("web", Unhealthy);
    world.advance(1_000);
    assert_rolled_back(&world, "the final inspect should detect the failure");
}

/// What the row says of it is older than the time without an agent.
#[test]
fn health_recorded_by_previous_agent_does_not_verify_update() {
    let mut world = updated_world(|_| {});
    world.set_health("web", Healthy);
    world.advance(10_000);
    world.set_health_silently("web", Unhealthy);
    world.now += 30_000;
    assert_rolled_back(&world.restart_agent(BOOT), "the new agent should detect the failure");
}

#[test]
fn unhealthy_update_rolls_back_regardless_of_policy() {
    let report = |spec: &mut Spec| {
        let Some(HealthCheck::On(check)) = &mut spec.health_check else { panic!("{spec:?}") };
        check.on_unhealthy = OnUnhealthy::Report;
    };
    let never = |spec: &mut Spec| spec.restart.policy = RestartPolicy::Never;
    let on_failure = |spec: &mut Spec| spec.restart.policy = RestartPolicy::OnFailure;
    for (context, mut world) in [
        ("none", updated_world(report)),
        ("never", updated_world(never)),
        ("on-failure", updated_world(on_failure)),
    ] {
        // Its handler ends it well, which is no success of a job.
        world.fail_next("ignore signal", &[EngineErrorKind::Transient]);
        world.set_health("web", Unhealthy);
        let status = world.status_of("web");
        assert_eq!(status.state, State::StoppingRequestedAtRuntime, "{context}");
        let info = format!(
            "{UNHEALTHY_MESSAGE}; stopping for a rollback: stop signal sent, SIGKILL follows"
        );
        assert_eq!(status.message, info, "{context}");
        assert_eq!(
            container_images(&world),
            ["image:1", "image:2"],
            "the rollback should wait until the new container has stopped"
        );
        world.exit("web", 0);
        assert_rolled_back(&world, context);
    }
}

/// The check of an image was not asked for.
#[test]
fn image_health_check_does_not_affect_verification() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).health = Some(Starting);
    world.set_health("web", Unhealthy);
    world.advance(30_000);
    assert_eq!(
        (container_images(&world), world.status_of("web").failed_update.as_ref()),
        (vec!["image:2"], None)
    );
}

#[test]
fn user_request_overrides_unhealthy_rollback_in_progress() {
    let stopping_world = || {
        let mut world = updated_world(|_| {});
        world.fail_next("ignore signal", &[EngineErrorKind::Transient]);
        world.set_health("web", Unhealthy);
        world
    };
    let mut world = stopping_world();
    world.request_action("web", WorkloadAction::Stop);
    world.advance(10_000);
    assert_eq!(
        (world.state("web"), &world.status_of("web").failed_update),
        (State::StoppedOk, &None)
    );
    let mut world = stopping_world();
    world.request_action("web", WorkloadAction::Restart);
    world.advance(10_000);
    assert_eq!((running_image(&world), world.status_of("web").health), ("image:2", Some(Starting)));
    let mut world = stopping_world();
    world.apply(&[&with_health_check(3, |_| {})]);
    world.advance(10_000);
    assert_eq!((running_image(&world), &world.status_of("web").failed_update), ("image:3", &None));
    assert!(
        container_images(&world).contains(&"image:1"),
        "the last stable container should be kept"
    );
}

/// The agent dies just before and just after everything that leaves it over the return.
#[test]
fn rollback_completes_after_crash_at_any_point() {
    for interleaving in [Interleaving::InOrder, Interleaving::SlowStore, Interleaving::SlowEngine] {
        let mut points = 0;
        for at in 1.. {
            let crashes = [CrashTiming::Before, CrashTiming::After].map(|timing| {
                let mut world = updated_world(|_| {});
                world.advance(10_000);
                world.interleaving = interleaving;
                world.io_count = 0;
                world.crash_point = Some(CrashPoint { at, timing });
                world.set_health("web", Unhealthy);
                world.advance(4_000);
                let crashed_at = world.crashed_at.take();
                if crashed_at.is_some() {
                    world.crash_point = None;
                    world.crash_and_restart();
                    world.advance(MINUTE);
                }
                assert_rolled_back(
                    &world,
                    &format!("{interleaving:?} {crashed_at:?}: {:?}", world.engine.calls),
                );
                crashed_at
            });
            if crashes == [None, None] {
                break;
            }
            points += 1;
        }
        assert!(points >= 6, "{interleaving:?}: {points}");
    }
}
