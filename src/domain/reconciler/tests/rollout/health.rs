//! Tests that a new revision with a health check must become healthy, and is rolled back if it
//! turns unhealthy.

use super::*;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, HealthCheck, OnUnhealthy, Test};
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

/// Returns a test world in which revision 1 of `web` became stable and revision 2 has just started.
/// Both have a health check.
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
    assert_eq!(status.rollout.failed_update, Some((2, unhealthy_error())), "{context}");
    assert_eq!(
        (&*status.failures.message, &*status.failures.last_error),
        (UNHEALTHY_MESSAGE, UNHEALTHY_MESSAGE),
        "{context}"
    );
    assert_eq!((status.failures.restart_count, &*world.live_duplicates), (0, &[][..]), "{context}");
}

#[test]
fn unhealthy_revision_is_rolled_back_and_retried_later() {
    let mut world = updated_world(|_| {});
    assert_reason!(world.status_of("web"), StatusReason::Verifying { needs_health: true, .. });
    // An update's new container that has a health check does not count as stable while it is
    // running but not healthy.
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
    // Once an update's new container has become stable, a failed health check makes the agent
    // restart it instead of rolling back.
    world.set_health("web", Unhealthy);
    let status = world.status_of("web");
    assert_eq!((running_image(&world), status.failures.restart_count), ("image:2", 1));
    assert_eq!((status.rollout.failed_update.as_ref(), status.observed_generation), (None, 2));
}

/// By the end of an update's 30 s verification period, the last known health may be stale, so the
/// agent inspects the new container before it removes the old one.
#[test]
fn rolls_back_when_unhealthy_event_was_missed() {
    let mut world = updated_world(|_| {});
    world.set_health("web", Healthy);
    world.advance(29_000);
    world.set_health_silently("web", Unhealthy);
    world.advance(1_000);
    assert_rolled_back(&world, "the final inspect should detect the failure");
}

/// The new container's stored health dates from before the agent's downtime, so the restarted agent
/// must check it again before it accepts the update.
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
        // The unhealthy container's process handles SIGTERM and exits with code 0, which must not
        // count as a successful job.
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.set_health("web", Unhealthy);
        let status = world.status_of("web");
        assert_eq!(status.state, State::StoppingRequestedAtRuntime, "{context}");
        assert_reason!(
            status,
            StatusReason::Stopping { cause: StopCause::Unhealthy { rollback: true, .. }, .. }
        );
        assert_eq!(
            container_images(&world),
            ["image:1", "image:2"],
            "the rollback should wait until the new container has stopped"
        );
        world.exit("web", 0);
        assert_rolled_back(&world, context);
    }
}

/// A health check that comes from the image, not from the manifest, does not affect whether an
/// update is accepted or rolled back.
#[test]
fn image_health_check_does_not_affect_verification() {
    let mut world = stable_world(600_000, 1);
    world.apply(&[&web_manifest(2)]);
    let id = world.container_id("web");
    world.engine.find_mut(id.as_str()).health = Some(Starting);
    world.set_health("web", Unhealthy);
    world.advance(30_000);
    assert_eq!(
        (container_images(&world), world.status_of("web").rollout.failed_update.as_ref()),
        (vec!["image:2"], None)
    );
}

#[test]
fn user_request_overrides_unhealthy_rollback_in_progress() {
    let stopping_world = || {
        let mut world = updated_world(|_| {});
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.set_health("web", Unhealthy);
        world
    };
    let mut world = stopping_world();
    world.request_action("web", WorkloadAction::Stop);
    world.advance(10_000);
    assert_eq!(
        (world.state("web"), &world.status_of("web").rollout.failed_update),
        (State::StoppedOk, &None)
    );
    let mut world = stopping_world();
    world.request_action("web", WorkloadAction::Restart);
    world.advance(10_000);
    assert_eq!((running_image(&world), world.status_of("web").health), ("image:2", Some(Starting)));
    let mut world = stopping_world();
    world.apply(&[&with_health_check(3, |_| {})]);
    world.advance(10_000);
    assert_eq!(
        (running_image(&world), &world.status_of("web").rollout.failed_update),
        ("image:3", &None)
    );
    assert!(
        container_images(&world).contains(&"image:1"),
        "the last stable container should be kept"
    );
}

/// Crashes the agent just before and just after each commit and engine call involved in rolling
/// back an unhealthy update.
#[test]
fn rollback_completes_after_crash_at_any_point() {
    for interleaving in [Interleaving::InOrder, Interleaving::SlowStore, Interleaving::SlowEngine] {
        let mut points = 0;
        for at in 1.. {
            let crashes = [CrashTiming::Before, CrashTiming::After].map(|timing| {
                let mut world = updated_world(|_| {});
                world.advance(10_000);
                world.faults.interleaving = interleaving;
                world.io_count = 0;
                world.faults.crash_point = Some(CrashPoint { at, timing });
                world.set_health("web", Unhealthy);
                world.advance(4_000);
                let crashed_at = world.crashed_at.take();
                if crashed_at.is_some() {
                    world.faults.crash_point = None;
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
