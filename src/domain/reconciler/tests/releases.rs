//! Tests releases on one device: updates that succeed or fail together.

use super::world::{CrashPoint, CrashTiming};
use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::spec::{Condition, Dependency, OnUpdate, OnUpdateFailure, UpdateStrategy};
use crate::domain::status::WindowWait;

const MINUTE: u64 = 60_000;

type Manifest = Arc<WorkloadManifest>;

/// Builds the manifest of the workload that `image` names, such as `api:2`.
pub(super) fn member_with(image: &str, change: impl FnOnce(&mut Spec)) -> Manifest {
    workload(image.split(':').next().unwrap(), |spec| {
        spec.image = image.to_owned();
        change(spec);
    })
}

pub(super) fn member(image: &str) -> Manifest {
    member_with(image, |_| {})
}

pub(super) fn with_snapshot(spec: &mut Spec) {
    spec.mounts = vec![disk_mount()];
    spec.update.snapshot = vec!["/data".to_owned()];
}

fn needs(name: &str, condition: Condition) -> impl FnOnce(&mut Spec) {
    let key = member(name).key.clone();
    move |spec| {
        spec.depends_on
            .insert(key, Dependency { condition, on_update: OnUpdate::Ignore, required: true });
    }
}

/// Returns the images of the running containers, in alphabetical order.
pub(super) fn running(world: &World) -> String {
    let live = world.engine.model.all().filter(|container| container.state.is_live());
    let mut images: Vec<&str> = live.map(|container| &*container.image).collect();
    images.sort();
    images.join(" ")
}

fn request(world: &mut World, manifests: &[Manifest]) -> Apply {
    let manifests: Vec<_> = manifests.iter().collect();
    let Request::Apply(apply) = world.build_apply(&manifests) else { unreachable!() };
    Apply { atomic: true, ..apply }
}

fn deploy(world: &mut World, manifests: &[Manifest]) {
    let apply = request(world, manifests);
    let response = world.send_request(Request::Apply(apply));
    assert!(matches!(response, Response::Applied(..)), "{response:?}");
}

/// Returns a test world for each kind of engine, in which `manifests` are stable.
fn worlds_with(manifests: &[Manifest]) -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()].map(|mut world| {
        deploy(&mut world, manifests);
        world.advance(MINUTE);
        world.engine.calls.clear();
        world
    })
}

fn worlds() -> [World; 2] {
    worlds_with(&["api:1", "ui:1"].map(member))
}

fn cause(world: &World, name: &str) -> Option<String> {
    world.status_of(name).rollout.failure_cause.as_ref().map(|key| key.name.to_string())
}

fn slow(spec: &mut Spec) {
    spec.update.verify_for = Some(Millis(3 * MINUTE));
}

fn delay_pull(world: &mut World, image: &str) {
    world.engine.missing_images.push(image.to_owned());
    world.faults.hanging_calls.push("pull");
}

#[test]
fn nothing_is_replaced_or_created_until_all_images_are_there() {
    for mut world in worlds() {
        delay_pull(&mut world, "ui:2");
        let api = member_with("api:2", needs("cache", Condition::Running));
        deploy(&mut world, &[api, member("cache:1"), member("ui:2")]);
        let ui = Box::new(member("ui").key.clone());
        let wait = Blocker::UpdateWindow(WindowWait::Release(Some(ui)));
        assert_eq!(world.status_of("cache").reason, StatusReason::Blocked(wait.clone()));
        let reason = &world.status_of("api").reason;
        assert_eq!(*reason, StatusReason::Updating(2, UpdateStep::Blocked(wait)));
        assert!(!reason.awaits_window());
        world.exit("api", 1);
        world.advance(MINUTE);
        assert_eq!(running(&world), "api:1 ui:1");
        world.release_responses();
        assert_eq!(running(&world), "api:2 cache:1 ui:2");
        world.advance(MINUTE);
        assert_eq!((world.container_count(), &world.stored_record("api").release), (3, &None));
    }
}

#[test]
fn old_version_is_pulled_and_recreated_while_its_update_waits() {
    for strategy in [UpdateStrategy::default(), UpdateStrategy::RemoveFirst] {
        let [_, mut world] = worlds();
        let api = member_with("api:2", |spec| spec.update.strategy = strategy);
        deploy(&mut world, &[api, member_with("ui:2", super::window::at_night)]);
        world.engine.missing_images.push("api:1".to_owned());
        world.exit("api", 1);
        world.advance(MINUTE);
        assert_eq!(running(&world), "api:1 ui:1", "{strategy:?}");
    }
}

#[test]
fn late_failure_returns_a_member_that_was_already_stable_and_all_retry_together() {
    for mut world in worlds() {
        deploy(&mut world, &[member("api:2"), member("cache:1"), member_with("ui:2", slow)]);
        world.advance(2 * MINUTE);
        assert_eq!(world.status_of("api").rollout.phase, RolloutPhase::Verifying);
        // The second crash is that of the old version, and must not apply the release again.
        world.exit("ui", 1);
        world.exit("ui", 1);
        world.advance(4 * MINUTE);
        assert_eq!((running(&world).as_str(), world.container_count()), ("api:1 ui:1", 2));
        for name in ["api", "cache", "ui"] {
            assert_eq!(world.status_of(name).rollout.phase, RolloutPhase::RolledBack);
            assert_eq!(cause(&world, name).as_deref(), Some("ui"));
        }
        world.advance(MINUTE);
        assert_eq!(running(&world), "api:2 cache:1 ui:2");
        world.advance(3 * MINUTE);
        assert_eq!((world.container_count(), cause(&world, "api")), (3, None));
    }
}

#[test]
fn failure_of_a_new_member_or_of_a_pull_fails_the_release() {
    for mut world in worlds() {
        deploy(&mut world, &["api:2", "cache:1"].map(member));
        world.exit("cache", 1);
        assert_eq!(running(&world), "api:1 ui:1");
        assert_eq!(cause(&world, "api").as_deref(), Some("cache"));
        assert_reason!(world.status_of("cache"), StatusReason::Blocked(Blocker::ReleaseFailed(_)));

        world.engine.calls.clear();
        world.engine.missing_images.push("cache:2".to_owned());
        world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient]);
        deploy(&mut world, &[member("cache:2")]);
        world.advance(MINUTE);
        assert_eq!((cause(&world, "api").as_deref(), world.call_count("SIG")), (Some("cache"), 0));
        world.advance(10 * MINUTE);
        assert_eq!(running(&world), "api:2 cache:2 ui:1");
    }
}

#[test]
fn first_deploy_is_no_release() {
    let mut world = World::new();
    deploy(&mut world, &["api:1", "ui:1"].map(member));
    world.exit("ui", 1);
    world.advance(MINUTE);
    assert_eq!(running(&world), "api:1 ui:1");
}

#[test]
fn old_versions_start_in_dependency_order_after_all_new_ones_have_stopped() {
    let api = |image| member_with(image, needs("db", Condition::Running));
    for mut world in worlds_with(&[api("api:1"), member("db:1"), member("ui:1")]) {
        deploy(&mut world, &[api("api:2"), member("db:2"), member("ui:2")]);
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.exit("ui", 1);
        assert_eq!(running(&world), "api:2 db:2");
        assert_eq!(world.status_of("ui").reason, StatusReason::Blocked(Blocker::ReleaseRollback));
        world.faults.hanging_calls.push("start");
        world.advance(20_000);
        assert_eq!(running(&world), "db:1 ui:1");
        world.release_responses();
        assert_eq!(running(&world), "api:1 db:1 ui:1");
    }
}

#[test]
fn old_version_does_not_wait_for_a_migration_that_has_failed() {
    let job = |image| member_with(image, |spec| spec.restart.policy = RestartPolicy::Never);
    let api = |image| member_with(image, needs("migrate", Condition::Succeeded));
    let mut world = World::new();
    deploy(&mut world, &[api("api:1"), job("migrate:1")]);
    world.exit("migrate", 0);
    world.advance(MINUTE);
    deploy(&mut world, &[api("api:2"), job("migrate:2")]);
    assert_eq!(running(&world), "api:1 migrate:2");
    world.exit("migrate", 0);
    world.exit("api", 1);
    world.cut_power();
    world.crash_and_restart();
    world.advance(120 * MINUTE);
    assert_eq!(running(&world), "api:1", "a job must not be repeated on its own");
    assert!(!world.status_of("api").rollout.will_retry);
}

#[test]
fn wait_for_a_job_fails_the_release_unless_the_job_is_a_member() {
    let job = member_with("job:1", |spec| spec.restart.policy = RestartPolicy::Never);
    let ui = member_with("ui:2", needs("job", Condition::Succeeded));
    for is_member in [false, true] {
        for mut world in worlds() {
            if !is_member {
                world.apply(&[&job]);
            }
            deploy(&mut world, &[member("api:2"), job.clone(), ui.clone()]);
            world.advance(10 * MINUTE);
            assert_eq!(running(&world), "api:2 job:1 ui:1");
            world.advance(MINUTE);
            let expected = if is_member { "api:2 job:1 ui:1" } else { "api:1 job:1 ui:1" };
            assert_eq!(running(&world), expected);
            assert_eq!(cause(&world, "api").as_deref(), (!is_member).then_some("ui"));
            assert!(!world.status_of("api").rollout.will_retry);
        }
    }
}

#[test]
fn new_limits_switch_fail_and_retry_with_the_release() {
    let db = |mib: u64| member_with("db:1", |spec| spec.resources.memory_bytes = Some(mib << 20));
    let limit = |world: &World| {
        let id = world.container_id("db");
        world.engine.model.find(id.as_str()).unwrap().limits.memory_bytes.unwrap() >> 20
    };
    for failing in ["api", "db"] {
        for mut world in worlds_with(&[member("api:1"), db(64)]) {
            delay_pull(&mut world, "api:2");
            deploy(&mut world, &[member("api:2"), db(8)]);
            world.exit("db", 1);
            world.advance(MINUTE);
            assert_eq!((limit(&world), cause(&world, "api")), (64, None));
            world.release_responses();
            assert_eq!((limit(&world), running(&world).as_str()), (8, "api:2 db:1"));
            world.exit(failing, 137);
            world.crash_and_restart();
            world.advance(2 * MINUTE);
            assert_eq!((limit(&world), running(&world).as_str()), (64, "api:1 db:1"));
            assert_eq!(cause(&world, "db").as_deref(), Some(failing));
            world.advance(5 * MINUTE);
            assert_eq!((limit(&world), running(&world).as_str()), (8, "api:2 db:1"));
            let rollout = &world.status_of("db").rollout;
            assert_eq!((rollout.phase, &rollout.failed_update), (RolloutPhase::Complete, &None));
        }
    }
}

#[test]
fn member_that_keeps_failed_updates_stays() {
    let db = |image| member_with(image, |spec| spec.update.on_failure = OnUpdateFailure::Keep);
    for failing in ["api", "db"] {
        for mut world in worlds_with(&[member("api:1"), db("db:1")]) {
            deploy(&mut world, &[member("api:2"), db("db:2")]);
            world.exit(failing, 1);
            world.advance(120 * MINUTE);
            assert_eq!(running(&world), "api:1 db:2");
            let apply = request(&mut world, &[member("api:2"), db("db:2")]);
            world.send_request(Request::Apply(Apply { start: true, ..apply }));
            assert_eq!(running(&world), "api:2 db:2");
        }
    }
}

#[test]
fn change_to_one_member_of_a_failed_release_brings_the_others_along() {
    for atomic in [true, false] {
        for mut world in worlds() {
            deploy(&mut world, &["api:2", "ui:2"].map(member));
            world.exit("api", 1);
            let apply = request(&mut world, &[member("api:3")]);
            world.send_request(Request::Apply(Apply { atomic, ..apply }));
            assert_eq!(running(&world), "api:3 ui:2");
            world.exit("ui", 1);
            assert_eq!(running(&world), "api:1 ui:1");
        }
    }
}

#[test]
fn update_joins_an_unverified_one_which_returns_if_its_superseded_version_fails() {
    for mut world in worlds() {
        deploy(&mut world, &[member("api:2")]);
        deploy(&mut world, &[member("ui:2")]);
        delay_pull(&mut world, "api:3");
        deploy(&mut world, &[member("api:3")]);
        world.exit("api", 1);
        assert_eq!((running(&world).as_str(), cause(&world, "ui")), ("api:1 ui:1", None));
        world.release_responses();
        assert_eq!(running(&world), "api:3 ui:2");
    }
}

#[test]
fn window_of_one_member_holds_all() {
    let mut world = World::new();
    world.feed(Event::ClockSet);
    deploy(&mut world, &["api:1", "ui:1"].map(member));
    world.advance(MINUTE);
    deploy(&mut world, &[member("api:2"), member_with("ui:2", super::window::at_night)]);
    assert!(world.status_of("api").reason.awaits_window());
    assert_eq!(running(&world), "api:1 ui:1");
    world.advance(120 * MINUTE);
    assert_eq!(running(&world), "api:2 ui:2");
}

#[test]
fn members_can_swap_host_ports() {
    let on = |image, port| member_with(image, |spec| spec.ports = vec![tcp_port(port)]);
    for mut world in worlds_with(&[on("api:1", 80), on("ui:1", 81)]) {
        deploy(&mut world, &[on("api:2", 81), on("ui:2", 80)]);
        world.advance(MINUTE);
        assert_eq!((running(&world).as_str(), world.container_count()), ("api:2 ui:2", 2));
    }
}

#[test]
fn atomic_deploy_cannot_prune() {
    let [mut world, _] = worlds();
    let apply = request(&mut world, &[member("api:2")]);
    let response = world.send_request(Request::Apply(Apply { prune: true, ..apply }));
    assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
}

#[test]
fn release_and_its_data_return_whenever_the_agent_crashes() {
    let version = |n: u32| {
        [member_with(&format!("db:{n}"), with_snapshot), member_with(&format!("ui:{n}"), slow)]
    };
    for (cuts_power, timing) in [(false, CrashTiming::Before), (true, CrashTiming::After)] {
        let reaches = |at: &usize| {
            let crashed = worlds_with(&version(1)).map(|mut world| {
                world.engine.exiting_images.insert("ui:2".into(), (MINUTE, 1));
                world.io_count = 0;
                world.faults.crash_point = Some(CrashPoint { at: *at, timing });
                let apply = request(&mut world, &version(2));
                world.try_request(Request::Apply(apply));
                world.advance(2 * MINUTE);
                let Some(crash) = world.crashed_at.clone() else { return false };
                world.faults.crash_point = None;
                if cuts_power {
                    world.cut_power();
                }
                world.crash_and_restart();
                deploy(&mut world, &version(2));
                world.advance(4 * MINUTE);
                assert_eq!(running(&world), "db:1 ui:1", "{crash}");
                assert!(!world.engine.data.has_seen("db:1", "db:2"), "{crash}");
                true
            });
            crashed.contains(&true)
        };
        assert!((1..).take_while(reaches).count() > 20);
    }
}
