//! Tests updates of a workload that other workloads depend on.

use super::*;
use crate::limits;

use Condition::{Healthy, Running, Succeeded};

const MINUTE: u64 = 60_000;

/// Returns the starts and stops of all workloads in order, as strings such as `"db stops"`.
fn starts_and_stops(world: &World) -> Vec<String> {
    let lines = world.transitions.iter().filter_map(|t| {
        let change = match t.to {
            State::RunningOk => "runs",
            State::StoppingRequestedAtRuntime => "stops",
            _ => return None,
        };
        Some(format!("{} {change}", t.key.strip_prefix("default/")?))
    });
    lines.collect()
}

/// Starts four workloads: `c` depends on `b`, which depends on `a`, and `d` is independent.
fn chain(mut world: World) -> World {
    let all = [
        standalone("a"),
        dependent("b", &[("a", Running)]),
        dependent("c", &[("b", Running)]),
        standalone("d"),
    ];
    world.apply(&all.iter().collect::<Vec<_>>());
    world.advance(MINUTE);
    world.transitions.clear();
    world
}

#[test]
fn dependents_stop_before_update_and_start_after_it() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let mut world = chain(world);
        world.apply(&[&with_image(&standalone("a"), 2)]);
        world.advance(MINUTE);
        let expected = ["c stops", "b stops", "a stops", "a runs", "b runs", "c runs"];
        assert_eq!(starts_and_stops(&world), expected);
        assert_eq!(world.status_of("a").observed_generation, 2);
        let restarts: u64 =
            world.workload_statuses.values().map(|status| status.failures.restart_count).sum();
        assert_eq!(restarts, 0);
    }
}

#[test]
fn workloads_updated_together_are_each_replaced_once() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let mut world = chain(world);
        let (a, b) = (standalone("a"), dependent("b", &[("a", Running)]));
        world.apply(&[&with_image(&b, 2), &with_image(&a, 2)]);
        world.advance(MINUTE);
        let expected = ["c stops", "b stops", "a stops", "a runs", "b runs", "c runs"];
        assert_eq!(starts_and_stops(&world), expected);
        assert_eq!(world.status_of("b").observed_generation, 2);
    }
}

#[test]
fn in_place_change_does_not_restart_dependents() {
    let mut world = chain(World::new());
    world.apply(&[&workload("a", |spec| spec.schedule = 7)]);
    world.advance(MINUTE);
    assert_eq!(starts_and_stops(&world), [""; 0]);
}

#[test]
fn dependents_run_again_after_dependency_rolls_back() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let mut world = chain(world);
        world.engine.exiting_images.insert("image:2".to_owned(), (3_000, 1));
        world.apply(&[&with_image(&standalone("a"), 2)]);
        world.advance(MINUTE);
        assert_eq!(world.running_count(), 4, "{:?}", starts_and_stops(&world));
        assert!(world.status_of("a").rollout.failed_update.is_some());
    }
}

/// Workloads stopped for a dependency's update must restart within a minute, even if the updated
/// dependency never becomes healthy.
#[test]
fn stopped_dependents_restart_after_at_most_one_minute() {
    let mut world = World::new();
    let health_check = crate::domain::spec::health_check::HealthCheck::On(
        crate::domain::spec::health_check::Check::new(
            crate::domain::spec::health_check::Test::Shell("probe".to_owned()),
        ),
    );
    let db = workload("db", |spec| spec.health_check = Some(health_check.clone()));
    world.apply(&[&db, &dependent("web", &[("db", Healthy)])]);
    world.set_health("db", crate::domain::runtime::health::Health::Healthy);
    world.advance(MINUTE);
    assert_eq!(world.state("web"), State::RunningOk);
    world.apply(&[&with_image(&db, 2)]);
    world.advance(limits::DEPENDENTS_WAIT_MS - 1);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.advance(1);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn update_waits_for_running_dependent_job() {
    for policy in [RestartPolicy::Never, RestartPolicy::OnFailure] {
        let mut world = World::new();
        let job = workload("job", |spec| {
            add_dependency(spec, "db", Running);
            spec.restart.policy = policy;
        });
        world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)]), &job]);
        world.advance(MINUTE);
        world.apply(&[&with_image(&standalone("db"), 2)]);
        world.advance(MINUTE);
        assert_eq!((world.running_count(), world.status_of("db").observed_generation), (3, 1));
        assert_reason!(
            world.status_of("db"),
            StatusReason::Updating(_, UpdateStep::Blocked(Blocker::Dependents(ref keys)))
                if keys.listed.iter().any(|key| key.name.as_str() == "job")
        );
        world.exit("job", 0);
        world.advance(MINUTE);
        assert_eq!((world.state("job"), world.running_count()), (State::SucceededOk, 2));
        assert_eq!(world.status_of("db").observed_generation, 2);
    }
}

#[test]
fn long_running_on_failure_dependent_is_treated_as_service() {
    let mut world = World::new();
    let web = workload("web", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::OnFailure;
    });
    world.apply(&[&standalone("db"), &web]);
    world.advance(MINUTE);
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(limits::MAX_JOB_RUNTIME_MS - MINUTE - 1);
    assert_eq!(world.status_of("db").observed_generation, 1);
    world.advance(MINUTE);
    assert_eq!((world.status_of("db").observed_generation, world.running_count()), (2, 2));
}

#[test]
fn on_update_setting_overrides_default_behavior() {
    let world = |on_update| {
        let mut world = World::new();
        let web = workload("web", |spec| {
            spec.depends_on
                .insert(key("db"), Dependency { condition: Running, on_update, required: true });
        });
        world.apply(&[&standalone("db"), &web]);
        world.advance(MINUTE);
        world.transitions.clear();
        world.apply(&[&with_image(&standalone("db"), 2)]);
        world.advance(MINUTE);
        world
    };
    assert_eq!(starts_and_stops(&world(OnUpdate::Ignore)), ["db stops", "db runs"]);
    let mut waits = world(OnUpdate::Wait);
    assert_eq!(starts_and_stops(&waits), [""; 0]);
    assert_eq!(waits.status_of("db").waits.blocking_dependents.listed, [key("web")]);
    waits.request_action("web", WorkloadAction::Stop);
    waits.advance(MINUTE);
    assert_eq!(waits.status_of("db").observed_generation, 2);
    // With `OnUpdate::Wait`, a workload's update does not wait for a dependent workload that is
    // also being updated.
    let mut both = World::new();
    let web = workload("web", |spec| {
        let on_update = OnUpdate::Wait;
        spec.depends_on
            .insert(key("db"), Dependency { condition: Running, on_update, required: true });
    });
    both.apply(&[&standalone("db"), &web]);
    both.advance(MINUTE);
    both.transitions.clear();
    both.apply(&[&with_image(&standalone("db"), 2), &with_image(&web, 2)]);
    both.advance(MINUTE);
    assert_eq!(starts_and_stops(&both), ["web stops", "db stops", "db runs", "web runs"]);
}

#[test]
fn old_revision_serves_until_migration_job_succeeds() {
    let mut world = World::new();
    world.engine.exiting_images.insert("job:1".to_owned(), (1_000, 0));
    world.engine.exiting_images.insert("job:2".to_owned(), (50_000, 0));
    let job = |tag: u32| {
        workload("migrate", |spec| {
            spec.image = format!("job:{tag}");
            spec.restart.policy = RestartPolicy::OnFailure;
        })
    };
    let web = dependent("web", &[("migrate", Succeeded)]);
    world.apply(&[&web, &job(1)]);
    world.advance(2 * MINUTE);
    world.transitions.clear();
    world.apply(&[&with_image(&web, 2), &job(2)]);
    world.advance(40_000);
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 1)
    );
    world.advance(2 * MINUTE);
    assert_eq!(world.status_of("web").observed_generation, 2);
}

/// After a dependency is updated, the agent may restart the workloads that were running before even
/// if their dependency condition is unmet. A workload that never ran must still wait for the
/// condition.
#[test]
fn update_does_not_start_dependent_that_never_ran() {
    let mut world = World::new();
    world.apply(&[&standalone("db")]);
    world.advance(MINUTE);
    // `db` has no health check, so the `Healthy` condition can never be met.
    world.apply(&[&with_image(&standalone("db"), 2), &dependent("web", &[("db", Healthy)])]);
    world.advance(10 * MINUTE);
    assert_eq!(world.status_of("db").observed_generation, 2);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
}

/// When the agent stops a workload to update its dependency, the agent normally restarts that
/// workload after a timeout. If the user stops the workload too, it can start only once its
/// dependency condition is met.
#[test]
fn manual_stop_cancels_automatic_restart_after_update() {
    let mut world = World::new();
    let db = workload("db", |spec| {
        let check = crate::domain::spec::health_check::Test::Shell("probe".to_owned());
        let check = crate::domain::spec::health_check::Check::new(check);
        spec.health_check = Some(crate::domain::spec::health_check::HealthCheck::On(check));
    });
    world.apply(&[&db, &dependent("web", &[("db", Healthy)])]);
    world.set_health("db", crate::domain::runtime::health::Health::Healthy);
    world.advance(MINUTE);
    world.apply(&[&with_image(&db, 2)]);
    world.advance(MINUTE / 2);
    world.request_action("web", WorkloadAction::Stop);
    world.request_action("web", WorkloadAction::Start);
    world.advance(10 * MINUTE);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
}

/// While a workload's update waits for a dependency, its old version is still restarted when it
/// crashes.
#[test]
fn old_revision_restarts_while_update_waits_for_dependency() {
    for world in [World::new(), World::with_recreate_on_restart()] {
        let mut world = world;
        world.apply(&[&standalone("web")]);
        world.advance(MINUTE);
        let new = with_image(&dependent("web", &[("migrate", Succeeded)]), 2);
        world.apply(&[&new]);
        world.advance(MINUTE);
        world.exit("web", 1);
        world.advance(MINUTE);
        let web = world.status_of("web");
        assert_eq!((web.state, web.observed_generation), (State::RunningOk, 1), "{}", web.reason);
        assert_eq!(web.failures.restart_count, 1);
    }
}

/// A workload's old version keeps running after a failed update attempt. This must not allow a
/// retry of the update to skip the new version's dependencies.
#[test]
fn update_retry_also_waits_for_dependencies() {
    let mut world = World::new();
    world.apply(&[&standalone("web")]);
    world.advance(MINUTE);
    let with_missing_image = workload("web", |spec| {
        spec.image = "image:2".to_owned();
        spec.pull = crate::domain::spec::workload::PullPolicy::Never;
        add_dependency(spec, "db", Running);
    });
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&with_missing_image]);
    world.advance(MINUTE);
    world.engine.missing_images.clear();
    world.advance(100 * MINUTE);
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 1)
    );
}

/// A workload's update waits for a dependent job only because the job uses that workload's old
/// container. Once the old container has exited, the update need not wait.
#[test]
fn blocked_update_proceeds_when_old_container_exits() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&standalone("db"), &job]);
    world.advance(MINUTE);
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(MINUTE);
    assert_eq!(world.status_of("db").observed_generation, 1);
    world.exit("db", 1);
    world.advance(MINUTE);
    assert_eq!((world.status_of("db").observed_generation, world.running_count()), (2, 2));
}

#[test]
fn revision_that_never_ran_is_not_started_while_update_waits() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.engine.rejected_images.push("image:2".to_owned());
        world.apply(&[&with_image(&standalone("web"), 2)]);
        world.apply(&[&with_image(&dependent("web", &[("db", Running)]), 3)]);
        world.advance(100 * MINUTE);
        assert_eq!(
            world.state("web"),
            State::PendingWaitingToStart,
            "{}",
            world.status_of("web").reason
        );
        world.apply(&[&standalone("db")]);
        world.advance(MINUTE);
        assert_eq!(world.state("web"), State::RunningOk);
    }
}

/// Regression test for a deadlock: the update of `db` waited for the job, and the job's update
/// waited for `db`.
#[test]
fn update_does_not_wait_for_job_that_is_also_updated() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&standalone("db"), &job]);
    world.advance(MINUTE);
    world.apply(&[&with_image(&standalone("db"), 2), &with_image(&job, 2)]);
    world.advance(2 * MINUTE);
    let runs = |name| (world.state(name), world.status_of(name).observed_generation);
    assert_eq!((runs("db"), runs("job")), ((State::RunningOk, 2), (State::RunningOk, 2)));
}

#[test]
fn former_dependent_does_not_stay_stopped_for_update() {
    let mut world = chain(World::new());
    world.engine.ignores_sigterm.extend(["b"]);
    world.apply(&[&with_image(&standalone("a"), 2)]);
    assert_eq!(world.running_count(), 3);
    world.apply(&[&standalone("c")]);
    world.advance(5 * MINUTE);
    assert_eq!(world.running_count(), 4, "{:?}", starts_and_stops(&world));
}

/// If a workload is stopped for its dependency's update and also gets a new manifest, the new
/// version starts only once its own dependency conditions are met.
#[test]
fn updated_dependent_waits_for_its_new_condition() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)])]);
        world.advance(MINUTE);
        // `db` has no health check, so the `Healthy` condition can never be met.
        world.apply(&[
            &with_image(&standalone("db"), 2),
            &with_image(&dependent("web", &[("db", Healthy)]), 2),
        ]);
        world.advance(10 * MINUTE);
        // The old version of workload `web` runs again, because it only requires `db` to be
        // running, not healthy.
        let web = world.status_of("web");
        let expected = (State::RunningOk, 1);
        assert_eq!(
            (web.state, web.observed_generation),
            expected,
            "{:?}",
            starts_and_stops(&world)
        );
    }
}

#[test]
fn superseded_container_is_removed_while_next_update_waits() {
    let mut world = World::new();
    let job = workload("job", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    world.apply(&[&standalone("db"), &job]);
    world.advance(MINUTE);
    for version in 2..4 {
        world.apply(&[&with_image(&standalone("db"), version)]);
        world.advance(MINUTE);
    }
    // Three containers remain: the job's, the running `db`, and the latest replacement for `db`.
    assert_eq!(world.container_count(), 3, "{}", world.status_of("db").reason);
}

/// A job's old version has already succeeded, so it must not run again while the updated version
/// waits for a dependency.
#[test]
fn finished_job_runs_new_revision_once_dependency_is_met() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.engine.exiting_images.insert("job:1".to_owned(), (1_000, 0));
        world.engine.exiting_images.insert("job:2".to_owned(), (1_000, 0));
        let job = |tag: u32| {
            workload("job", |spec| {
                add_dependency(spec, "db", Running);
                spec.image = format!("job:{tag}");
                spec.restart.policy = RestartPolicy::OnFailure;
            })
        };
        world.apply(&[&standalone("db"), &job(1)]);
        world.advance(MINUTE);
        world.request_action("db", WorkloadAction::Stop);
        world.apply(&[&job(2)]);
        world.advance(MINUTE);
        assert_eq!(world.state("job"), State::PendingWaitingToStart);
        world.request_action("db", WorkloadAction::Start);
        world.advance(MINUTE);
        let status = world.status_of("job");
        assert_eq!((status.state, status.observed_generation), (State::SucceededOk, 2));
    }
}

#[test]
fn restart_uses_old_revision_while_update_waits_for_dependencies() {
    let mut world = World::new();
    world.apply(&[&standalone("web")]);
    world.advance(MINUTE);
    world.apply(&[&with_image(&dependent("web", &[("job", Succeeded)]), 2)]);
    let task = world.request_action("web", WorkloadAction::Restart);
    assert_eq!(world.task_state(task), crate::domain::status::TaskState::Done);
    world.advance(MINUTE);
    let status = world.status_of("web");
    assert_eq!((status.state, status.observed_generation), (State::RunningOk, 1));
    assert_eq!(world.call_count("start"), 2);
}

#[test]
fn update_is_not_planned_again_as_each_dependent_begins_to_stop() {
    const COUNT: usize = 50;
    let mut world = World::new();
    let mut all = vec![standalone("db")];
    all.extend((0..COUNT).map(|n| dependent(&format!("w{n}"), &[("db", Running)])));
    world.apply(&all.iter().collect::<Vec<_>>());
    world.advance(MINUTE);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient; COUNT]);
    world.faults.hanging_calls.push("SIGTERM");
    world.reconciler.take_pass_stats();
    world.apply(&[&with_image(&standalone("db"), 2)]);
    assert_eq!(world.call_count("SIGTERM"), COUNT);
    assert_eq!(world.status_of("db").waits.blocking_dependents.listed.len(), COUNT);
    // Each dependent is reconciled twice: to decide its stop, and when that stop is committed.
    let reconciled = world.reconciler.take_pass_stats().due;
    assert!(reconciled < 3 * COUNT as u64, "{reconciled} workloads were reconciled");
}
