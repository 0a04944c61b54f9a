//! Tests that a workload starts only when all its dependency conditions are met.

use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, HealthCheck, OnUnhealthy, Rerun, Test};
use crate::limits;

use Condition::{Failed, Healthy, Running, Started, Succeeded};

#[test]
fn dependents_start_after_their_dependencies() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        let d = dependent("d", &[("b", Running), ("c", Running)]);
        let (b, c) = (dependent("b", &[("a", Running)]), dependent("c", &[("a", Running)]));
        world.apply(&[&d, &c, &b]);
        assert_eq!((start_order(&world).len(), world.call_count("create")), (0, 0));
        let status = world.status_of("d");
        assert_eq!(status.state, State::PendingWaitingToStart);
        let awaited = |name| match &world.status_of(name).reason {
            StatusReason::Blocked(Blocker::Dependencies(unmet)) => {
                unmet.iter().map(|unmet| unmet.key.name.to_string()).collect::<Vec<_>>()
            }
            other => panic!("{name}: {other:?}"),
        };
        assert_eq!(awaited(status.manifest.key.name.as_str()), ["b", "c"]);
        assert_eq!(awaited("b"), ["a"]);
        world.apply(&[&standalone("a")]);
        assert_eq!(start_order(&world), ["a", "b", "c", "d"]);
        assert!(world.status_of("d").waits.unmet_dependencies.is_empty());
    }
}

#[test]
fn job_that_runs_for_10ms_satisfies_dependency() {
    for (condition, code) in [(Succeeded, 0), (Failed, 3)] {
        let mut world = World::new();
        world.engine.exiting_images.insert("job:1".to_owned(), (10, code));
        let job = workload("job", |spec| {
            spec.image = "job:1".to_owned();
            spec.restart.policy = RestartPolicy::Never;
        });
        world.apply(&[&dependent("web", &[("job", condition)]), &job]);
        assert_eq!(world.state("web"), State::PendingWaitingToStart);
        world.advance(20);
        // The agent observes the job's exit at the latest when it next lists all containers, which
        // it does once a minute.
        world.advance(limits::FULL_COMPARE_MS);
        assert_eq!(world.state("web"), State::RunningOk, "{condition:?}");
        // A workload never starts if it requires a job to fail and the job succeeded, or requires
        // it to succeed and the job failed.
        let other = if condition == Failed { Succeeded } else { Failed };
        world.apply(&[&dependent("api", &[("job", other)])]);
        world.advance(600_000);
        assert_eq!(world.state("api"), State::PendingWaitingToStart);
    }
}

#[test]
fn exit_followed_by_restart_is_neither_succeeded_nor_failed() {
    let mut world = World::new();
    world.apply(&[
        &standalone("db"),
        &dependent("after", &[("db", Succeeded)]),
        &dependent("rescue", &[("db", Failed)]),
    ]);
    for code in [0, 1, 1] {
        world.exit("db", code);
        world.advance(60_000);
        assert_eq!(world.state("after"), State::PendingWaitingToStart);
        assert_eq!(world.state("rescue"), State::PendingWaitingToStart);
    }
}

#[test]
fn started_is_met_after_an_exit_but_not_by_a_start_in_an_earlier_boot() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        let job = workload_with_policy("job", RestartPolicy::Never);
        world.apply(&[&standalone("gate"), &dependent("db", &[("gate", Running)]), &job]);
        world.exit("db", 1);
        world.exit("job", 1);
        world.apply(&[
            &dependent("web", &[("db", Started)]),
            &dependent("after", &[("job", Started)]),
        ]);
        assert_eq!(world.state("db"), State::PendingStarting);
        assert_eq!([world.state("web"), world.state("after")], [State::RunningOk; 2]);

        // After the reboot, `db` cannot start until `gate` does.
        world.request_action("gate", WorkloadAction::Stop);
        world.advance(5_000);
        world.cut_power();
        world.start_agent();
        world.connect_engine();
        world.advance(120_000);
        assert_eq!(world.state("web"), State::PendingWaitingToStart);
        assert_eq!(world.state("after"), State::RunningOk);
        world.request_action("gate", WorkloadAction::Start);
        assert_eq!(world.state("web"), State::RunningOk);
    }
}

#[test]
fn crash_loop_satisfies_failed_condition() {
    let mut world = World::new();
    let db = workload("db", |spec| {
        (spec.restart.delay, spec.restart.max_delay) = (Millis(1_000), Millis(30_000));
        spec.image = "broken:1".to_owned();
    });
    world.engine.exiting_images.insert("broken:1".to_owned(), (10, 1));
    world.apply(&[&db, &dependent("rescue", &[("db", Failed)])]);
    world.advance(100_000);
    assert_eq!(world.state("rescue"), State::PendingWaitingToStart);
    world.advance(200_000);
    assert_eq!(world.state("rescue"), State::RunningOk);
}

#[test]
fn rejected_create_satisfies_failed_condition() {
    let mut world = World::new();
    world.engine.rejected_images.push("bad:1".to_owned());
    let bad = workload("bad", |spec| spec.image = "bad:1".to_owned());
    world.apply(&[&dependent("rescue", &[("bad", Failed)]), &bad]);
    assert_eq!(world.state("bad"), State::PendingStartingFailed);
    assert_eq!(world.state("rescue"), State::RunningOk);
}

#[test]
fn healthy_condition_waits_for_health_check() {
    let mut world = World::new();
    let db = workload("db", |spec| {
        spec.health_check = Some(HealthCheck::On(Check::new(Test::Shell("probe".to_owned()))));
    });
    world.apply(&[&dependent("web", &[("db", Healthy)]), &db]);
    assert_eq!(world.state("db"), State::RunningOk);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.set_health("db", Health::Healthy);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn running_dependent_continues_and_restarts_without_dependency() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)])]);
        world.advance(60_000);
        world.request_action("db", WorkloadAction::Stop);
        assert_eq!(world.state("web"), State::RunningOk);
        world.exit("web", 1);
        assert_eq!(
            world.state("web"),
            State::RunningOk,
            "an automatic restart should not wait for the dependency"
        );
        world.request_action("web", WorkloadAction::Restart);
        assert_eq!(
            world.state("web"),
            State::RunningOk,
            "a requested restart should not wait for the dependency"
        );
        // Unlike a restart, starting a stopped workload waits for its dependency.
        world.request_action("web", WorkloadAction::Stop);
        world.request_action("web", WorkloadAction::Start);
        assert_eq!(world.state("web"), State::PendingWaitingToStart);
        world.request_action("db", WorkloadAction::Start);
        assert_eq!(world.state("web"), State::RunningOk);
    }
}

#[test]
fn old_revision_runs_while_update_waits_for_dependency() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        let web = dependent("web", &[("db", Running)]);
        world.apply(&[&standalone("db"), &web]);
        world.advance(60_000);
        world.request_action("db", WorkloadAction::Stop);
        world.apply(&[&with_image(&web, 2)]);
        world.advance(60_000);
        assert_eq!(world.status_of("web").observed_generation, 1);
        assert_reason!(
            world.status_of("web"),
            StatusReason::Updating(2, UpdateStep::Blocked(Blocker::Dependencies(_)))
        );
        world.request_action("db", WorkloadAction::Start);
        world.advance(60_000);
        assert_eq!(world.status_of("web").observed_generation, 2);
    }
}

/// Simulates a power cut: the engine, the agent and all containers die, and the device boots again.
#[test]
fn reboot_keeps_start_order_and_finished_jobs() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        let job = |name, rerun| {
            workload(name, |spec| {
                spec.image = "job:1".to_owned();
                spec.restart.policy = RestartPolicy::OnFailure;
                spec.rerun = rerun;
            })
        };
        world.engine.exiting_images.insert("job:1".to_owned(), (1_000, 0));
        world.apply(&[
            &dependent("a", &[("b", Running), ("once", Succeeded)]),
            &dependent("b", &[("c", Running), ("each", Succeeded)]),
            &standalone("c"),
            &job("once", Rerun::Never),
            &job("each", Rerun::Boot),
        ]);
        world.advance(120_000);
        assert_eq!(world.state("a"), State::RunningOk);
        world.transitions.clear();
        world.engine.calls.clear();
        world.cut_power();
        world.start_agent();
        world.connect_engine();
        world.advance(120_000);
        assert_eq!(start_order(&world), ["c", "each", "b", "a"]);
        assert_eq!(world.state("once"), State::SucceededOk);
    }
}

#[test]
fn new_agent_keeps_dependent_running_without_its_dependency() {
    let mut world = World::new();
    world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)])]);
    world.advance(60_000);
    world.request_action("db", WorkloadAction::Stop);
    world.engine.calls.clear();
    let mut world = world.restart_agent(BOOT);
    assert_eq!((world.state("web"), world.call_count("start")), (State::RunningOk, 0));
    // After an agent restart, a workload whose container crashes is still restarted, even though
    // the workload it depends on is stopped.
    world.exit("web", 1);
    world.advance(60_000);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn rejects_dependency_cycle_regardless_of_apply_order() {
    let mut world = World::new();
    let rejection_message = |world: &mut World, manifests: &[&Arc<WorkloadManifest>]| {
        let request = world.build_apply(manifests);
        match world.send_request(request) {
            Response::Rejected(Rejection::Manifest(text)) => text,
            other => panic!("{other:?}"),
        }
    };
    world.apply(&[
        &dependent("a", &[("m", Running)]),
        &standalone("b"),
        &dependent("c", &[("b", Running)]),
    ]);
    let m = dependent("m", &[("a", Running), ("b", Running), ("c", Running)]);
    let cycle = "dependency cycle: default/m -> default/a -> default/m";
    assert_eq!(rejection_message(&mut world, &[&standalone("x"), &m]), cycle);
    assert!(world.workload_statuses.values().all(|view| view.manifest.key.name.as_str() != "x"));
    // An apply that would close a dependency cycle is accepted if it also removes another
    // dependency in that cycle.
    world.apply(&[&standalone("a"), &m]);
    assert_eq!(world.running_count(), 4);
    let self_dependent = dependent("z", &[("z", Running)]);
    assert_eq!(
        rejection_message(&mut world, &[&self_dependent]),
        "dependency cycle: default/z -> default/z"
    );
}

#[test]
fn waiting_workload_does_not_start_after_removal_stop_or_change() {
    let mut world = World::new();
    let web = dependent("web", &[("db", Running)]);
    world.apply(&[
        &web,
        &dependent("api", &[("db", Running)]),
        &dependent("gui", &[("db", Running)]),
    ]);
    world.request_action("web", WorkloadAction::Remove);
    world.request_action("api", WorkloadAction::Stop);
    world.apply(&[&dependent("gui", &[("db", Succeeded)])]);
    world.apply(&[&standalone("db")]);
    world.advance(600_000);
    assert_eq!((start_order(&world), world.workload_statuses.len()), (vec!["db".to_owned()], 3));
    // Applying the removed workload again creates a new one, which starts immediately because its
    // dependency now runs.
    world.apply(&[&web]);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn two_hundred_dependents_start_after_one_dependency() {
    let mut world = World::new();
    let names: Vec<String> = (0..200).map(|n| format!("w{n}")).collect();
    let all: Vec<_> = names.iter().map(|name| dependent(name, &[("db", Running)])).collect();
    world.apply(&all.iter().collect::<Vec<_>>());
    assert_eq!(world.call_count("create"), 0);
    world.apply(&[&standalone("db")]);
    world.advance(60_000);
    assert_eq!((world.running_count(), start_order(&world)[0].as_str()), (201, "db"));
}

#[test]
fn chain_of_fifty_starts_in_dependency_order() {
    let mut world = World::new();
    let name = |n: usize| format!("w{n:02}");
    let all: Vec<_> = (0..50).map(|n| dependent(&name(n), &[(&name(n + 1), Running)])).collect();
    world.apply(&all.iter().collect::<Vec<_>>());
    world.apply(&[&standalone("w50")]);
    let expected: Vec<String> = (0..=50).rev().map(name).collect();
    assert_eq!(start_order(&world), expected);
}

#[test]
fn optional_dependency_is_awaited_until_it_is_met_or_fails() {
    let db = workload("db", |spec| {
        let check = Check::new(Test::Shell("true".to_owned()));
        let check = Check { on_unhealthy: OnUnhealthy::Report, ..check };
        spec.health_check = Some(HealthCheck::On(check));
        spec.restart.policy = RestartPolicy::Never;
    });
    let web = workload("web", |spec| {
        spec.depends_on
            .insert(key("db"), Dependency { required: false, ..Dependency::new(Healthy) });
    });
    let endings: [fn(&mut World); 5] = [
        |world| world.set_health("db", Health::Healthy),
        |world| world.set_health("db", Health::Unhealthy),
        |world| world.exit("db", 1),
        |world| _ = world.request_action("db", WorkloadAction::Stop),
        |world| _ = world.request_action("db", WorkloadAction::Remove),
    ];
    for (index, end) in endings.into_iter().enumerate() {
        let mut world = World::new();
        world.apply(&[&web, &db]);
        world.advance(10_000);
        assert_eq!(world.state("web"), State::PendingWaitingToStart, "case {index}");
        end(&mut world);
        assert_eq!(world.state("web"), State::RunningOk, "case {index}");
    }
    let mut world = World::new();
    world.apply(&[&web]);
    assert_eq!(world.state("web"), State::RunningOk, "the dependency does not exist");
}
