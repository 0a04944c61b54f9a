//! An update of what others depend on.

use super::*;
use crate::limits;

use Condition::{Healthy, Running, Succeeded};

const MINUTE: u64 = 60_000;

/// What was told to the engine to start and to end, by workload.
fn deeds(world: &World) -> Vec<String> {
    let told = world.transitions.iter().filter_map(|t| {
        let word = match t.to {
            State::RunningOk => "runs",
            State::StoppingRequestedAtRuntime => "stops",
            _ => return None,
        };
        Some(format!("{} {word}", t.key.strip_prefix("default/")?))
    });
    told.collect()
}

/// `c` depends on `b`, which depends on `a`; `d` waits for nobody.
fn chain(mut world: World) -> World {
    let all =
        [plain("a"), needs("b", &[("a", Running)]), needs("c", &[("b", Running)]), plain("d")];
    world.apply(&all.iter().collect::<Vec<_>>());
    world.pass(MINUTE);
    world.transitions.clear();
    world
}

#[test]
fn those_who_depend_on_it_are_stopped_before_and_started_after() {
    for world in [World::new(), World::once()] {
        let mut world = chain(world);
        world.apply(&[&image(&plain("a"), 2)]);
        world.pass(MINUTE);
        let expected = ["c stops", "b stops", "a stops", "a runs", "b runs", "c runs"];
        assert_eq!(deeds(&world), expected);
        assert_eq!(world.view("a").observed_generation, 2);
        let restarts: u64 = world.views.values().map(|view| view.restart_count).sum();
        assert_eq!(restarts, 0);
    }
}

#[test]
fn changed_together_each_is_replaced_once() {
    for world in [World::new(), World::once()] {
        let mut world = chain(world);
        let (a, b) = (plain("a"), needs("b", &[("a", Running)]));
        world.apply(&[&image(&b, 2), &image(&a, 2)]);
        world.pass(MINUTE);
        let expected = ["c stops", "b stops", "a stops", "a runs", "b runs", "c runs"];
        assert_eq!(deeds(&world), expected);
        assert_eq!(world.view("b").observed_generation, 2);
    }
}

#[test]
fn a_change_that_keeps_the_container_touches_nobody() {
    let mut world = chain(World::new());
    world.apply(&[&workload("a", |spec| spec.schedule = 7)]);
    world.pass(MINUTE);
    assert_eq!(deeds(&world), [""; 0]);
}

#[test]
fn a_bad_update_brings_everybody_back_on_the_old_version() {
    for world in [World::new(), World::once()] {
        let mut world = chain(world);
        world.engine.mortal_images.insert("image:2".to_owned(), (3_000, 1));
        world.apply(&[&image(&plain("a"), 2)]);
        world.pass(MINUTE);
        assert_eq!(world.running(), 4, "{:?}", deeds(&world));
        assert!(world.view("a").failed_update.is_some());
    }
}

/// The check of the new version never passes.
#[test]
fn they_start_again_after_a_minute_at_the_latest() {
    let mut world = World::new();
    let health_check =
        crate::domain::health_check::HealthCheck::On(crate::domain::health_check::Check::new(
            crate::domain::health_check::Test::Shell("probe".to_owned()),
        ));
    let db = workload("db", |spec| spec.health_check = Some(health_check.clone()));
    world.apply(&[&db, &needs("web", &[("db", Healthy)])]);
    world.becomes("db", crate::domain::health_check::Health::Healthy);
    world.pass(MINUTE);
    assert_eq!(world.state("web"), State::RunningOk);
    world.apply(&[&image(&db, 2)]);
    world.pass(limits::DEPENDENTS_WAIT_MS - 1);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.pass(1);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn a_job_that_runs_is_awaited() {
    for policy in [RestartPolicy::Never, RestartPolicy::OnFailure] {
        let mut world = World::new();
        let job = workload("job", |spec| {
            need(spec, "db", Running);
            spec.restart.policy = policy;
        });
        world.apply(&[&plain("db"), &needs("web", &[("db", Running)]), &job]);
        world.pass(MINUTE);
        world.apply(&[&image(&plain("db"), 2)]);
        world.pass(MINUTE);
        assert_eq!((world.running(), world.view("db").observed_generation), (3, 1));
        assert!(world.view("db").info.contains("default/job"), "{}", world.view("db").info);
        world.exit("job", 0);
        world.pass(MINUTE);
        assert_eq!((world.state("job"), world.running()), (State::SucceededOk, 2));
        assert_eq!(world.view("db").observed_generation, 2);
    }
}

#[test]
fn what_restarts_on_failure_and_runs_for_long_is_a_service() {
    let mut world = World::new();
    let web = workload("web", |spec| {
        need(spec, "db", Running);
        spec.restart.policy = RestartPolicy::OnFailure;
    });
    world.apply(&[&plain("db"), &web]);
    world.pass(MINUTE);
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(limits::JOB_MS - MINUTE - 1);
    assert_eq!(world.view("db").observed_generation, 1);
    world.pass(MINUTE);
    assert_eq!((world.view("db").observed_generation, world.running()), (2, 2));
}

#[test]
fn the_manifest_may_say_otherwise() {
    let world = |on_update| {
        let mut world = World::new();
        let web = workload("web", |spec| {
            spec.depends_on.insert(key("db"), Dependency { condition: Running, on_update });
        });
        world.apply(&[&plain("db"), &web]);
        world.pass(MINUTE);
        world.transitions.clear();
        world.apply(&[&image(&plain("db"), 2)]);
        world.pass(MINUTE);
        world
    };
    assert_eq!(deeds(&world(OnUpdate::Ignore)), ["db stops", "db runs"]);
    let mut waits = world(OnUpdate::Wait);
    assert_eq!(deeds(&waits), [""; 0]);
    assert_eq!(waits.view("db").held_by, [key("web")]);
    waits.verb("web", Verb::Stop);
    waits.pass(MINUTE);
    assert_eq!(waits.view("db").observed_generation, 2);
    // What is replaced itself is not waited for.
    let mut both = World::new();
    let web = workload("web", |spec| {
        let on_update = OnUpdate::Wait;
        spec.depends_on.insert(key("db"), Dependency { condition: Running, on_update });
    });
    both.apply(&[&plain("db"), &web]);
    both.pass(MINUTE);
    both.transitions.clear();
    both.apply(&[&image(&plain("db"), 2), &image(&web, 2)]);
    both.pass(MINUTE);
    assert_eq!(deeds(&both), ["web stops", "db stops", "db runs", "web runs"]);
}

#[test]
fn a_migration_runs_before_the_new_version_and_the_old_one_serves_meanwhile() {
    let mut world = World::new();
    world.engine.mortal_images.insert("job:1".to_owned(), (1_000, 0));
    world.engine.mortal_images.insert("job:2".to_owned(), (50_000, 0));
    let job = |tag: u32| {
        workload("migrate", |spec| {
            spec.image = format!("job:{tag}");
            spec.restart.policy = RestartPolicy::OnFailure;
        })
    };
    let web = needs("web", &[("migrate", Succeeded)]);
    world.apply(&[&web, &job(1)]);
    world.pass(2 * MINUTE);
    world.transitions.clear();
    world.apply(&[&image(&web, 2), &job(2)]);
    world.pass(40_000);
    assert_eq!((world.state("web"), world.view("web").observed_generation), (State::RunningOk, 1));
    world.pass(2 * MINUTE);
    assert_eq!(world.view("web").observed_generation, 2);
}

/// Only who ran before is owed a start.
#[test]
fn who_never_ran_is_not_started_for_an_update() {
    let mut world = World::new();
    world.apply(&[&plain("db")]);
    world.pass(MINUTE);
    // It has no check.
    world.apply(&[&image(&plain("db"), 2), &needs("web", &[("db", Healthy)])]);
    world.pass(10 * MINUTE);
    assert_eq!(world.view("db").observed_generation, 2);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
}

/// Nor is it owed one after somebody stopped it.
#[test]
fn a_start_that_was_owed_ends_with_a_stop() {
    let mut world = World::new();
    let db = workload("db", |spec| {
        let check = crate::domain::health_check::Test::Shell("probe".to_owned());
        let check = crate::domain::health_check::Check::new(check);
        spec.health_check = Some(crate::domain::health_check::HealthCheck::On(check));
    });
    world.apply(&[&db, &needs("web", &[("db", Healthy)])]);
    world.becomes("db", crate::domain::health_check::Health::Healthy);
    world.pass(MINUTE);
    world.apply(&[&image(&db, 2)]);
    world.pass(MINUTE / 2);
    world.verb("web", Verb::Stop);
    world.verb("web", Verb::Start);
    world.pass(10 * MINUTE);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
}

/// An update that waits takes nothing away: what there was before is restarted as ever.
#[test]
fn what_ran_before_is_restarted_while_the_new_version_waits() {
    for world in [World::new(), World::once()] {
        let mut world = world;
        world.apply(&[&plain("web")]);
        world.pass(MINUTE);
        let new = image(&needs("web", &[("migrate", Succeeded)]), 2);
        world.apply(&[&new]);
        world.pass(MINUTE);
        world.exit("web", 1);
        world.pass(MINUTE);
        let web = world.view("web");
        assert_eq!((web.state, web.observed_generation), (State::RunningOk, 1), "{}", web.info);
        assert_eq!(web.restart_count, 1);
    }
}

/// The old version runs again after a failed try, and that lets no further try go.
#[test]
fn each_try_of_an_update_waits() {
    let mut world = World::new();
    world.apply(&[&plain("web")]);
    world.pass(MINUTE);
    let lacks = workload("web", |spec| {
        spec.image = "image:2".to_owned();
        spec.pull = crate::domain::declared::Pull::Never;
        need(spec, "db", Running);
    });
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&lacks]);
    world.pass(MINUTE);
    world.engine.missing_images.clear();
    world.pass(100 * MINUTE);
    assert_eq!((world.state("web"), world.view("web").observed_generation), (State::RunningOk, 1));
}

/// A job that depends on it is awaited for what it has of it, and that is nothing any more.
#[test]
fn what_has_ended_is_replaced_at_once() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        need(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&plain("db"), &job]);
    world.pass(MINUTE);
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(MINUTE);
    assert_eq!(world.view("db").observed_generation, 1);
    world.exit("db", 1);
    world.pass(MINUTE);
    assert_eq!((world.view("db").observed_generation, world.running()), (2, 2));
}

#[test]
fn what_never_ran_is_not_tried_in_the_place_of_a_version_that_waits() {
    for mut world in [World::new(), World::once()] {
        world.engine.refused_images.push("image:2".to_owned());
        world.apply(&[&image(&plain("web"), 2)]);
        world.apply(&[&image(&needs("web", &[("db", Running)]), 3)]);
        world.pass(100 * MINUTE);
        assert_eq!(world.state("web"), State::PendingWaitingToStart, "{}", world.view("web").info);
        world.apply(&[&plain("db")]);
        world.pass(MINUTE);
        assert_eq!(world.state("web"), State::RunningOk);
    }
}

/// It waited for the job, and the job for it.
#[test]
fn a_job_that_is_to_be_replaced_as_well_is_not_awaited() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        need(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&plain("db"), &job]);
    world.pass(MINUTE);
    world.apply(&[&image(&plain("db"), 2), &image(&job, 2)]);
    world.pass(2 * MINUTE);
    let runs = |name| (world.state(name), world.view(name).observed_generation);
    assert_eq!((runs("db"), runs("job")), ((State::RunningOk, 2), (State::RunningOk, 2)));
}

#[test]
fn who_depends_on_it_no_more_does_not_make_way_for_ever() {
    let mut world = chain(World::new());
    world.engine.stubborn.extend(["b"]);
    world.apply(&[&image(&plain("a"), 2)]);
    assert_eq!(world.running(), 3);
    world.apply(&[&plain("c")]);
    world.pass(5 * MINUTE);
    assert_eq!(world.running(), 4, "{:?}", deeds(&world));
}

/// Its own update is no leave to start without what it needs.
#[test]
fn who_makes_way_and_changes_waits_for_what_it_needs() {
    for mut world in [World::new(), World::once()] {
        world.apply(&[&plain("db"), &needs("web", &[("db", Running)])]);
        world.pass(MINUTE);
        // It has no check.
        world.apply(&[&image(&plain("db"), 2), &image(&needs("web", &[("db", Healthy)]), 2)]);
        world.pass(10 * MINUTE);
        // What there was before is back, since that had all that it needs.
        let web = world.view("web");
        let expected = (State::RunningOk, 1);
        assert_eq!((web.state, web.observed_generation), expected, "{:?}", deeds(&world));
    }
}

#[test]
fn what_was_made_for_a_version_that_is_not_wanted_any_more_goes_while_the_next_one_waits() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        need(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&plain("db"), &job]);
    world.pass(MINUTE);
    for version in 2..4 {
        world.apply(&[&image(&plain("db"), version)]);
        world.pass(MINUTE);
    }
    // That of the job, the one that runs, and the one that is to take its place.
    assert_eq!(world.container_count(), 3, "{}", world.view("db").info);
}

/// The old one has come to its end, and nothing of it could stand in for the new one.
#[test]
fn a_job_that_is_done_runs_its_new_version_when_it_may() {
    for mut world in [World::new(), World::once()] {
        world.engine.mortal_images.insert("job:1".to_owned(), (1_000, 0));
        world.engine.mortal_images.insert("job:2".to_owned(), (1_000, 0));
        let job = |tag: u32| {
            workload("job", |spec| {
                need(spec, "db", Running);
                spec.image = format!("job:{tag}");
                spec.restart.policy = RestartPolicy::OnFailure;
            })
        };
        world.apply(&[&plain("db"), &job(1)]);
        world.pass(MINUTE);
        world.verb("db", Verb::Stop);
        world.apply(&[&job(2)]);
        world.pass(MINUTE);
        assert_eq!(world.state("job"), State::PendingWaitingToStart);
        world.verb("db", Verb::Start);
        world.pass(MINUTE);
        let view = world.view("job");
        assert_eq!((view.state, view.observed_generation), (State::SucceededOk, 2));
    }
}
