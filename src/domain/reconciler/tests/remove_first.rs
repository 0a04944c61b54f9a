//! Tests the update strategy `remove-first`. The fake engine's digest of `image:1` is `image:1@d`.

use super::*;
use crate::domain::runtime::PullErrorReason;
use crate::domain::spec::UpdateStrategy;

const MINUTE: u64 = 60_000;

/// Returns a test world for each kind of engine, in which the workload `web` runs `image:1` and
/// `image:2` has not been pulled.
fn worlds() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        world.apply(&[&workload("web", |_| {})]);
        world.advance(MINUTE);
        world.engine.missing_images.push("image:2".to_owned());
        world.faults.large_image = Some("image:2");
        world.engine.calls.clear();
        world
    })
}

fn update(world: &mut World) {
    world.apply(&[&workload("web", |spec| {
        spec.image = "image:2".to_owned();
        spec.update.strategy = UpdateStrategy::RemoveFirst;
    })]);
}

/// Takes the logged engine calls that concern images, or that stop, remove or start a container.
fn take_steps(world: &mut World) -> Vec<String> {
    let is_step = |call: &String| {
        ["pull", "evict", "SIG", "remove", "start"].iter().any(|verb| call.starts_with(verb))
    };
    world.engine.calls.drain(..).filter(is_step).collect()
}

#[test]
fn rollback_after_an_agent_crash_pulls_the_old_image_by_digest_and_the_retry_succeeds() {
    let expected = [
        "pull image:1@d",
        "pull image:2",
        "SIGTERM",
        "remove",
        "evict image:1@d",
        "pull image:2",
        "start",
    ];
    for mut world in worlds() {
        update(&mut world);
        assert_eq!(take_steps(&mut world), expected);
        world.crash_and_restart();
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Pull(PullErrorReason::DiskFull)]);
        world.exit("web", 1);
        let mut steps = take_steps(&mut world);
        // The failed container is removed before the first pull on containerd, and after it on
        // Docker. Both must happen before its image is evicted.
        steps[..2].sort();
        assert_eq!(steps, ["pull image:1@d", "remove", "evict image:2", "pull image:1@d", "start"]);
        assert_reason!(world.status_of("web"), StatusReason::RolledBack { .. });
        world.advance(5 * MINUTE);
        assert_eq!(take_steps(&mut world), expected);
        world.advance(MINUTE);
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Complete);
    }
}

#[test]
fn old_container_keeps_running_if_its_image_cannot_be_pulled_again() {
    for mut world in worlds() {
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 2]);
        update(&mut world);
        assert_eq!(take_steps(&mut world), ["pull image:1@d", "pull image:2"]);
        assert_reason!(world.status_of("web"), StatusReason::RolledBack { .. });
    }
}

#[test]
fn old_container_keeps_running_if_the_registry_lacks_the_new_image() {
    for mut world in worlds() {
        world.faults.hanging_calls.push("pull");
        update(&mut world);
        world.faults.hanging_calls.clear();
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Pull(PullErrorReason::NotFound)]);
        world.release_responses();
        assert_eq!(take_steps(&mut world), ["pull image:1@d", "pull image:2"]);
        assert_reason!(world.status_of("web"), StatusReason::RolledBack { .. });
    }
}

#[test]
fn old_image_stays_if_the_new_one_arrives_at_once() {
    for mut world in worlds() {
        world.faults.large_image = None;
        update(&mut world);
        assert_eq!((world.call_count("pull image:2"), world.call_count("evict")), (1, 0));
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Verifying);
    }
}

#[test]
fn old_container_keeps_running_if_the_new_image_may_not_be_pulled() {
    for mut world in worlds() {
        world.apply(&[&workload("web", |spec| {
            (spec.image, spec.pull) = ("image:2".to_owned(), PullPolicy::Never);
            spec.update.strategy = UpdateStrategy::RemoveFirst;
        })]);
        assert_eq!(take_steps(&mut world), [""; 0]);
        assert_reason!(world.status_of("web"), StatusReason::RolledBack { .. });
    }
}

#[test]
fn strategy_can_be_added_after_the_update_has_failed() {
    for mut world in worlds() {
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
        update(&mut world);
        assert_eq!((world.call_count("evict image:1@d"), world.running_count()), (1, 1));
    }
}

#[test]
fn rollback_keeps_the_new_image_while_the_registry_is_unreachable() {
    for mut world in worlds() {
        update(&mut world);
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Pull(PullErrorReason::Connect); 99]);
        world.exit("web", 1);
        world.advance(10 * MINUTE);
        assert_eq!((world.call_count("evict image:2"), world.running_count()), (0, 1));
    }
}

#[test]
fn removed_image_is_pulled_again_even_if_the_pull_policy_is_now_never() {
    for mut world in worlds() {
        update(&mut world);
        world.engine.calls.clear();
        world.faults.hanging_calls.push("pull");
        world.exit("web", 1);
        world.faults.hanging_calls.clear();
        world.engine.missing_images.push("image:1@d".to_owned());
        world.apply(&[&workload("web", |spec| spec.pull = PullPolicy::Never)]);
        world.crash_and_restart();
        world.advance(MINUTE);
        assert_eq!((world.call_count("cancel"), world.running_count()), (0, 1));
    }
}
