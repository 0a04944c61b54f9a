//! Tests that a new revision starts only after the updates of its dependencies, whatever its
//! `onUpdate` setting.

use super::*;
use crate::domain::runtime::health::Health;
use crate::domain::spec::health_check::{Check, HealthCheck, Test};

use Condition::{Healthy, Running, Succeeded};

const MINUTE: u64 = 60_000;

fn worlds() -> [World; 2] {
    [World::new(), World::with_recreate_on_restart()]
}

/// Builds a workload with `onUpdate: ignore`, which is what Compose's `depends_on` becomes.
fn service(name: &str, other: &str, condition: Condition) -> Arc<WorkloadManifest> {
    workload(name, |spec| {
        spec.depends_on.insert(
            key(other),
            Dependency { condition, on_update: OnUpdate::Ignore, required: true },
        );
    })
}

fn as_job(manifest: &Arc<WorkloadManifest>) -> Arc<WorkloadManifest> {
    let mut manifest = WorkloadManifest::clone(manifest);
    manifest.spec.restart.policy = RestartPolicy::Never;
    Arc::new(manifest)
}

/// Deploys a healthy `db` that takes its whole grace period to stop, and returns its manifest.
fn deploy_database(world: &mut World) -> Arc<WorkloadManifest> {
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    let db = workload("db", |spec| spec.health_check = Some(check));
    world.apply(&[&db]);
    world.set_health("db", Health::Healthy);
    world.engine.ignores_sigterm.push("db");
    db
}

/// Asserts that only `db` starts until its new container is healthy, and that `others` follow.
#[track_caller]
fn assert_start_after_database(world: &mut World, others: &[&str]) {
    world.advance(20_000);
    assert_eq!(start_order(world), ["db"]);
    assert_eq!(world.status_of("db").observed_generation, 2);
    world.set_health("db", Health::Healthy);
    world.advance(MINUTE);
    let started: Vec<_> = start_order(world).into_iter().filter(|name| name != "db").collect();
    assert_eq!(started, others);
    for name in others {
        assert_eq!(world.status_of(name).observed_generation, world.status_of(name).generation);
    }
}

#[test]
fn updated_or_rebuilt_dependent_starts_after_the_new_dependency_is_healthy() {
    // The dependent is a running service, a job that has succeeded, or one that has failed.
    for (exit_code, is_rebuild) in
        [None, Some(0), Some(1)].into_iter().flat_map(|code| [(code, false), (code, true)])
    {
        for mut world in worlds() {
            let db = deploy_database(&mut world);
            let app = service("app", "db", Healthy);
            let app = if exit_code.is_some() { as_job(&app) } else { app };
            world.apply(&[&app]);
            if let Some(code) = exit_code {
                world.exit("app", code);
            }
            world.advance(MINUTE);
            world.transitions.clear();
            // The database keeps running and stays healthy during its pull.
            world.engine.missing_images.push("image:2".to_owned());
            world.faults.hanging_calls.push("pull");
            if is_rebuild {
                world.request_action("db", WorkloadAction::Rebuild);
                world.faults.hanging_calls.clear();
                world.request_action("app", WorkloadAction::Rebuild);
            } else {
                world.apply(&[&with_image(&app, 3), &with_image(&db, 2)]);
                world.faults.hanging_calls.clear();
            }
            world.advance(1_000);
            assert_eq!(world.status_of("app").observed_generation, 1, "{exit_code:?} {is_rebuild}");
            world.release_responses();
            assert_start_after_database(&mut world, &["app"]);
        }
    }
}

#[test]
fn new_dependent_starts_after_the_update_of_its_dependency() {
    for mut world in worlds() {
        let db = deploy_database(&mut world);
        world.advance(MINUTE);
        world.transitions.clear();
        world.apply(&[&as_job(&service("app", "db", Healthy)), &with_image(&db, 2)]);
        assert_start_after_database(&mut world, &["app"]);
    }
}

#[test]
fn dependent_follows_an_update_that_waits_for_its_own_dependency() {
    for mut world in worlds() {
        let db = deploy_database(&mut world);
        let (web, api) = (service("web", "api", Running), service("api", "db", Healthy));
        world.apply(&[&web, &api]);
        world.advance(MINUTE);
        world.transitions.clear();
        world.apply(&[&with_image(&web, 2), &with_image(&api, 2), &with_image(&db, 2)]);
        assert_start_after_database(&mut world, &["api", "web"]);
    }
}

#[test]
fn dependent_stops_following_an_update_that_needs_the_users_help() {
    let mut world = World::new();
    let web = service("web", "api", Running);
    world.apply(&[&web, &standalone("api")]);
    world.advance(MINUTE);
    let api = with_image(&service("api", "job", Succeeded), 2);
    world.apply(&[&with_image(&web, 2), &api, &as_job(&standalone("job"))]);
    world.advance(MINUTE);
    let generations =
        |world: &World| ["api", "web"].map(|name| world.status_of(name).observed_generation);
    assert_eq!(generations(&world), [1, 1]);
    world.exit("job", 1);
    world.advance(MINUTE);
    assert_eq!(generations(&world), [1, 2]);
}
