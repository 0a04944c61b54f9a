//! Tests the `update` settings, and the rules that keep a failed update from damaging data.

use super::*;
use crate::domain::deploy_result::{DeployReason, deploy_result};
use crate::domain::runtime::Health::{Healthy, Unhealthy};
use crate::domain::spec::{
    Check, Condition, Dependency, HealthCheck, OnUnhealthy, OnUpdate, OnUpdateFailure, Test,
};
use crate::domain::status::NodeStatus;

fn check(spec: &mut Spec) {
    spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
}

fn volume(spec: &mut Spec) {
    spec.mounts.push(Mount::new(MountSource::Volume("data".to_owned()), "/data"));
}

fn database(spec: &mut Spec) {
    check(spec);
    volume(spec);
}

fn keep(spec: &mut Spec) {
    spec.update.on_failure = OnUpdateFailure::Keep;
}

fn version(tag: u32, change: impl Fn(&mut Spec)) -> Arc<WorkloadManifest> {
    workload("web", |spec| {
        spec.image = format!("image:{tag}");
        change(spec);
    })
}

/// Updates a stable `web` to a version with `change`, which has just started.
fn update(mut world: World, change: impl Fn(&mut Spec)) -> World {
    world.apply(&[&web_manifest(1)]);
    world.advance(MINUTE);
    world.apply(&[&version(2, change)]);
    world
}

fn both_engines() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()]
}

fn result(world: &World) -> DeployReason {
    let node = NodeStatus { engine_up: true, ..Default::default() };
    deploy_result(world.status_of("web"), [], &node, BootInstant(world.now)).reason
}

fn outcome(world: &World) -> (&str, DeployReason) {
    (running_image(world), result(world))
}

#[test]
fn verify_for_sets_how_long_an_update_can_be_rolled_back() {
    let slow = |spec: &mut Spec| spec.update.verify_for = Some(Millis(5 * MINUTE));
    let mut world = update(World::new(), slow);
    world.advance(5 * MINUTE - 1);
    assert_eq!(outcome(&world), ("image:2", DeployReason::Verifying));
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 1)));
    world.advance(1);
    assert_eq!((container_images(&world), result(&world)), (vec!["image:2"], DeployReason::Ready));
}

#[test]
fn settings_of_a_newer_version_do_not_apply_to_the_running_one() {
    let mut world = update(World::new(), |spec| {
        database(spec);
        spec.update.verify_for = Some(Millis(5 * MINUTE));
    });
    world.set_health("web", Unhealthy);
    world.engine.missing_images.push("image:3".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&version(3, |spec| {
        check(spec);
        keep(spec);
        spec.update.progress_deadline = Some(Millis(1_000));
    })]);
    world.advance(MINUTE);
    assert_eq!(running_image(&world), "image:2");
    world.set_health("web", Healthy);
    world.advance(MINUTE);
    world.exit("web", 1);
    assert_eq!(running_image(&world), "image:1");
}

#[test]
fn verify_for_can_be_shortened_in_place() {
    let mut world = update(World::new(), |spec| spec.update.verify_for = Some(Millis(5 * MINUTE)));
    world.advance(MINUTE);
    world.apply(&[&web_manifest(2)]);
    assert_eq!(container_images(&world), ["image:2"]);
}

#[test]
fn migration_may_be_unhealthy_until_the_deadline() {
    let mut world = update(World::new(), database);
    world.set_health("web", Unhealthy);
    world.advance(9 * MINUTE);
    world.crash_and_restart();
    world.advance(MINUTE - 5_000);
    assert_eq!(outcome(&world), ("image:2", DeployReason::WaitingForHealth));
    assert_reason!(world.status_of("web"), StatusReason::AwaitingHealth { unhealthy: Some(_) });
    world.set_health("web", Healthy);
    world.advance(MINUTE);
    assert_eq!(outcome(&world), ("image:2", DeployReason::Ready));
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}

#[test]
fn stateful_update_is_rolled_back_at_the_deadline_and_retried_only_on_request() {
    let mut world = update(World::new(), database);
    world.set_health("web", Unhealthy);
    world.advance(10 * MINUTE);
    assert_eq!(outcome(&world), ("image:1", DeployReason::RolledBack));
    assert!(!world.status_of("web").rollout.will_retry);
    world.advance(120 * MINUTE);
    assert_eq!((running_image(&world), world.call_count("create image:2")), ("image:1", 1));
}

#[test]
fn only_writable_data_that_was_never_healthy_delays_the_rollback() {
    let mut world = update(World::new(), |spec| {
        database(spec);
        spec.mounts[0].read_only = true;
    });
    world.set_health("web", Unhealthy);
    assert_eq!(running_image(&world), "image:1");

    let mut world = update(World::new(), database);
    world.set_health("web", Healthy);
    world.set_health("web", Unhealthy);
    assert_eq!(running_image(&world), "image:1");

    let mut world = update(World::new(), check);
    let uid = world.status_of("web").uid.clone();
    let record = world.reconciler.cx.workloads.get_mut(&uid).unwrap().committed_record_mut();
    record.anonymous_volumes.insert("/data".to_owned());
    world.set_health("web", Unhealthy);
    assert_eq!(running_image(&world), "image:2");
}

#[test]
fn only_an_explicit_deadline_ends_the_start_period() {
    let mut world = update(World::new(), database);
    world.advance(20 * MINUTE);
    assert_eq!(running_image(&world), "image:2");

    let mut world = update(World::new(), |spec| {
        check(spec);
        spec.update.progress_deadline = Some(Millis(MINUTE));
    });
    world.advance(MINUTE);
    assert_eq!(outcome(&world), ("image:1", DeployReason::RolledBack));
}

#[test]
fn migration_is_not_restarted_when_there_is_nothing_to_roll_back_to() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.exit("web", 1);
    world.apply(&[&version(2, database)]);
    world.set_health("web", Unhealthy);
    world.advance(9 * MINUTE);
    assert_eq!((world.call_count("SIGTERM"), result(&world)), (0, DeployReason::WaitingForHealth));
    world.advance(MINUTE);
    assert_eq!((world.call_count("SIGTERM"), result(&world)), (1, DeployReason::UpdateFailed));
}

#[test]
fn kept_update_has_failed_until_its_restarted_container_is_verified() {
    for world in both_engines() {
        let mut world = update(world, keep);
        world.exit("web", 1);
        world.advance(10_000);
        world.crash_and_restart();
        assert_eq!(outcome(&world), ("image:2", DeployReason::UpdateFailed));
        assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Failed);
        assert_reason!(world.status_of("web"), StatusReason::UpdateKept { .. });
        world.advance(MINUTE);
        assert_eq!(
            (container_images(&world), result(&world)),
            (vec!["image:2"], DeployReason::Ready)
        );
    }
}

#[test]
fn kept_update_that_misses_its_deadline_keeps_running() {
    let mut world = update(World::new(), |spec| {
        let report =
            Check { on_unhealthy: OnUnhealthy::Report, ..Check::new(Test::Shell("x".into())) };
        spec.health_check = Some(HealthCheck::On(report));
        volume(spec);
        keep(spec);
    });
    let container = world.container_id("web");
    world.set_health("web", Unhealthy);
    world.advance(11 * MINUTE);
    assert_eq!(outcome(&world), ("image:2", DeployReason::UpdateFailed));
    assert_eq!((world.container_id("web"), world.call_count("SIGTERM")), (container, 1));
}

#[test]
fn version_that_never_ran_is_not_kept() {
    for mut world in both_engines() {
        world.apply(&[&web_manifest(1)]);
        world.advance(MINUTE);
        world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
        world.apply(&[&version(2, keep)]);
        assert_eq!(outcome(&world), ("image:1", DeployReason::RolledBack));
    }
}

#[test]
fn crash_after_a_rollback_goes_forward_for_good_despite_power_cuts() {
    for world in both_engines() {
        let mut world = update(world, volume);
        world.exit("web", 1);
        world.advance(10_000);
        world.cut_power();
        world.crash_and_restart();
        assert_eq!(outcome(&world), ("image:1", DeployReason::RolledBack));
        world.exit("web", 2);
        assert_eq!(running_image(&world), "image:2");
        world.cut_power();
        world.crash_and_restart();
        world.exit("web", 1);
        world.advance(20_000);
        assert_eq!(outcome(&world), ("image:2", DeployReason::UpdateFailed));
        assert_eq!(container_images(&world), ["image:2"]);
    }
}

#[test]
fn crash_later_than_verify_for_after_a_rollback_is_an_ordinary_one() {
    for world in both_engines() {
        let mut world = update(world, volume);
        world.exit("web", 1);
        world.advance(MINUTE);
        world.cut_power();
        world.crash_and_restart();
        world.exit("web", 2);
        world.advance(MINUTE);
        assert_eq!(outcome(&world), ("image:1", DeployReason::RolledBack));
    }
}

fn dependent(name: &str, other: &str, condition: Condition) -> Arc<WorkloadManifest> {
    let dependency = Dependency { condition, on_update: OnUpdate::Restart, required: true };
    workload(name, |spec| {
        spec.depends_on.insert(workload(other, |_| {}).key.clone(), dependency);
    })
}

#[test]
fn dependents_wait_for_the_whole_migration() {
    let mut world = World::new();
    let api = dependent("api", "web", Condition::Healthy);
    world.apply(&[&version(1, database), &api, &dependent("ui", "api", Condition::Running)]);
    world.set_health("web", Healthy);
    world.advance(MINUTE);
    world.apply(&[&version(2, database)]);
    world.set_health("web", Unhealthy);
    world.advance(5 * MINUTE);
    assert_eq!(world.running_count(), 1);
    world.set_health("web", Healthy);
    assert_eq!(world.running_count(), 3);
}

#[test]
fn update_of_a_dependency_waits_for_a_migration() {
    let mut world = World::new();
    let store = |tag: u32| workload("store", |spec| spec.image = format!("store:{tag}"));
    world.apply(&[&store(1)]);
    let mut world = update(world, |spec| {
        database(spec);
        spec.depends_on = dependent("web", "store", Condition::Running).spec.depends_on.clone();
    });
    world.apply(&[&store(2)]);
    world.advance(5 * MINUTE);
    assert_eq!(world.status_of("store").observed_generation, 1);
    world.set_health("web", Healthy);
    assert_eq!(world.status_of("store").observed_generation, 2);
}
