//! Tests requests, crashes and outages that occur while one workload waits for another.

use super::*;
use crate::domain::reconciler::tests::engine::kill_engine;
use crate::domain::reconciler::tests::states::replace_engine_of;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, HealthCheck, Test};

use Condition::{Healthy, Running, Succeeded};

const MINUTE: u64 = 60_000;

fn transition_log(world: &World) -> Vec<String> {
    let lines = world.transitions.iter().map(|t| {
        format!(
            "{} {:?} [{}]",
            t.key.strip_prefix("default/").unwrap_or(""),
            t.to,
            t.message.full()
        )
    });
    lines.collect()
}

/// Asserts that no workload waits for another and that no dependency bookkeeping is left over.
pub(super) fn assert_no_dependency_waits(world: &World) {
    for workload in world.reconciler.cx.workloads.iter() {
        let key = &workload.record().manifest.key;
        let state = workload.dependencies();
        assert!(state.stopped_for.is_empty(), "{key} is still stopped for a dependency update");
        assert!(state.affected_by.is_empty(), "{key} still follows a dependency update");
        assert!(state.affected_dependents.is_empty(), "{key} still has affected dependents");
        assert!(state.blocking_dependents.is_empty(), "{key} is still blocked by dependents");
        assert!(state.unmet.is_empty(), "{key} still waits for {:?}", state.unmet);
        assert!(state.wait_expires_at.is_none(), "{key} still has a dependency wait deadline");
    }
}

fn running_world(all: &[Arc<WorkloadManifest>]) -> World {
    let mut world = World::new();
    world.apply(&all.iter().collect::<Vec<_>>());
    world.advance(MINUTE);
    assert_eq!(world.running_count(), all.len());
    world.transitions.clear();
    world
}

#[test]
fn concurrent_updates_with_shared_dependent_both_complete() {
    let mut world = running_world(&[
        standalone("a1"),
        standalone("a2"),
        dependent("b", &[("a1", Running)]),
        dependent("d", &[("a2", Running)]),
        dependent("c", &[("b", Running), ("d", Running)]),
    ]);
    for _ in 0..4 {
        world.exit("b", 1);
        world.advance(41_000);
    }
    world.exit("b", 1);
    world.transitions.clear();
    world.engine.ignores_sigterm.push("c");
    world.apply(&[&with_image(&standalone("a1"), 2), &with_image(&standalone("a2"), 2)]);
    world.advance(15_000);
    assert_eq!(world.status_of("a1").observed_generation, 2, "{:#?}", transition_log(&world));
    assert_eq!(world.status_of("a2").observed_generation, 2, "{:#?}", transition_log(&world));
    world.advance(10 * MINUTE);
    assert_eq!(world.running_count(), 5);
    assert_no_dependency_waits(&world);
}

#[test]
fn pulls_all_images_before_stopping_dependents() {
    let (db, web) = (standalone("db"), dependent("web", &[("db", Running)]));
    let mut world = running_world(&[db.clone(), web.clone()]);
    world.engine.missing_images.push("image:2".to_owned());
    world.faults.hanging_calls.push("pull");
    world.apply(&[&with_image(&db, 3), &with_image(&web, 2)]);
    world.advance(30_000);
    world.engine.missing_images.clear();
    world.release_responses();
    world.advance(5 * MINUTE);
    let stops =
        world.transitions.iter().filter(|t| t.to == State::RunningOk && t.key.contains("web"));
    assert_eq!(stops.count(), 1, "{:#?}", transition_log(&world));
    assert_eq!(world.running_count(), 2);
    assert_no_dependency_waits(&world);
}

#[test]
fn dependents_resume_when_updating_dependency_is_removed_or_stopped() {
    for action in [WorkloadAction::Remove, WorkloadAction::RemoveNow, WorkloadAction::Stop] {
        let (db, web) = (standalone("db"), dependent("web", &[("db", Running)]));
        let mut world = running_world(&[db.clone(), web.clone()]);
        world.engine.ignores_sigterm.push("web");
        world.apply(&[&with_image(&db, 2)]);
        world.advance(5_000);
        world.request_action("db", action.clone());
        world.advance(3 * MINUTE);
        assert_eq!(
            world.state("web"),
            State::RunningOk,
            "{action:?} {:#?}",
            transition_log(&world)
        );
        assert_no_dependency_waits(&world);
    }
}

#[test]
fn manual_start_after_update_waits_for_dependency() {
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    let db = workload("db", |spec| spec.health_check = Some(check.clone()));
    let mut world = World::new();
    world.apply(&[&db, &dependent("web", &[("db", Healthy)])]);
    world.set_health("db", Health::Healthy);
    world.advance(MINUTE);
    world.apply(&[&with_image(&db, 2)]);
    world.advance(10_000);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.request_action("web", WorkloadAction::Stop);
    world.advance(10 * MINUTE);
    world.request_action("db", WorkloadAction::Stop);
    world.request_action("web", WorkloadAction::Start);
    world.advance(1_000);
    assert_eq!(world.state("web"), State::PendingWaitingToStart, "{:#?}", transition_log(&world));
}

#[test]
fn dependency_update_does_not_affect_finished_jobs() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        let job = |name, code: i32, policy| {
            (
                workload(name, |spec| {
                    add_dependency(spec, "db", Running);
                    spec.restart.policy = policy;
                }),
                code,
            )
        };
        let jobs = [
            job("good", 0, RestartPolicy::Never),
            job("ok", 0, RestartPolicy::OnFailure),
            job("bad", 1, RestartPolicy::Never),
        ];
        world.apply(&[&standalone("db"), &jobs[0].0, &jobs[1].0, &jobs[2].0]);
        for (job, code) in &jobs {
            world.exit(job.key.name.as_str(), *code);
        }
        world.apply(&[&dependent("after", &[("good", Succeeded)])]);
        world.advance(MINUTE);
        world.transitions.clear();
        world.engine.ignores_sigterm.push("db");
        world.apply(&[&with_image(&standalone("db"), 2)]);
        world.advance(5 * MINUTE);
        let others: Vec<_> = world.transitions.iter().filter(|t| t.key != "default/db").collect();
        assert!(others.is_empty(), "{:#?}", transition_log(&world));
        assert_no_dependency_waits(&world);
    }
}

#[test]
fn stopped_dependent_reports_which_update_it_waits_for() {
    let (w1, w2) = (dependent("w1", &[("db", Running)]), dependent("w2", &[("db", Running)]));
    let mut world = running_world(&[standalone("db"), w1, w2]);
    world.engine.ignores_sigterm.push("w2");
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(2_000);
    let status = world.status_of("w1");
    assert_eq!(status.state, State::PendingWaitingToStart);
    assert_reason!(
        status,
        StatusReason::Blocked(Blocker::Dependencies(ref unmet)) if unmet[0].is_being_replaced
    );
}

#[test]
fn stopped_dependent_resumes_when_dependency_is_dropped() {
    let (w1, w2) = (dependent("w1", &[("db", Running)]), dependent("w2", &[("db", Running)]));
    let mut world = running_world(&[standalone("db"), w1, w2]);
    world.engine.ignores_sigterm.push("w2");
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(2_000);
    world.apply(&[&standalone("w1")]);
    world.advance(5 * MINUTE);
    assert_eq!(world.running_count(), 3, "{:#?}", transition_log(&world));
    assert_no_dependency_waits(&world);
}

#[test]
fn dependents_resume_when_update_blocks_on_its_own_dependency() {
    let (w1, w2) = (dependent("w1", &[("db", Running)]), dependent("w2", &[("db", Running)]));
    let mut world = running_world(&[standalone("db"), w1, w2]);
    world.engine.ignores_sigterm.push("w2");
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(2_000);
    assert_eq!(world.state("w1"), State::PendingWaitingToStart);
    world.apply(&[&with_image(&dependent("db", &[("migrate", Succeeded)]), 3)]);
    world.advance(5 * MINUTE);
    assert_eq!(world.running_count(), 3, "{:#?}", transition_log(&world));
}

#[test]
fn update_waiting_for_job_does_not_keep_dependents_stopped() {
    let job = workload("job", |spec| {
        add_dependency(spec, "db1", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let web = dependent("web", &[("db1", Running), ("db2", Running)]);
    let mut world = running_world(&[standalone("db1"), standalone("db2"), job, web]);
    world.engine.ignores_sigterm.push("web");
    world.apply(&[&with_image(&standalone("db1"), 2)]);
    world.apply(&[&with_image(&standalone("db2"), 2)]);
    world.advance(5 * MINUTE);
    assert_eq!(world.state("web"), State::RunningOk, "{:#?}", transition_log(&world));
    assert_eq!(world.status_of("db2").observed_generation, 2);
    world.exit("job", 0);
    world.advance(5 * MINUTE);
    assert_eq!(world.status_of("db1").observed_generation, 2);
    assert_eq!(world.running_count(), 3);
    assert_no_dependency_waits(&world);
}

#[test]
fn plain_stop_after_earlier_cascade_does_not_wait_for_dependents() {
    let mut world = running_world(&[standalone("db"), dependent("web", &[("db", Running)])]);
    let uid = world.status_of("db").uid.clone();
    world.send_request(Request::Cascade(WorkloadAction::Stop, uid));
    world.advance(MINUTE);
    world.request_action("db", WorkloadAction::Start);
    world.request_action("web", WorkloadAction::Start);
    world.advance(MINUTE);
    world.engine.ignores_sigterm.push("web");
    world.request_action("web", WorkloadAction::Stop);
    world.request_action("db", WorkloadAction::Stop);
    assert_eq!(world.state("db"), State::StoppedOk);
}

#[test]
fn cascade_passes_through_workload_with_blocked_removal() {
    let mut world = running_world(&[
        standalone("a"),
        dependent("b", &[("a", Running)]),
        dependent("c", &[("b", Running)]),
    ]);
    world.request_action("b", WorkloadAction::Remove);
    let uid = world.status_of("a").uid.clone();
    world.send_request(Request::Cascade(WorkloadAction::Remove, uid));
    world.advance(MINUTE);
    assert_eq!(world.workload_statuses.len(), 0, "{:#?}", transition_log(&world));
}

#[test]
fn failed_job_update_does_not_count_earlier_success() {
    for policy in [RestartPolicy::Never, RestartPolicy::OnFailure] {
        for mut world in [World::new(), World::with_recreate_on_restart()] {
            world.engine.exiting_images.insert("job:1".to_owned(), (1_000, 0));
            world.engine.exiting_images.insert("job:2".to_owned(), (1_000, 1));
            let job = |tag: u32| {
                workload("migrate", |spec| {
                    spec.image = format!("job:{tag}");
                    spec.restart.policy = policy;
                })
            };
            let web = dependent("web", &[("migrate", Succeeded)]);
            world.apply(&[&web, &job(1)]);
            world.advance(2 * MINUTE);
            world.transitions.clear();
            world.apply(&[&with_image(&web, 2), &job(2)]);
            world.advance(3 * MINUTE);
            assert_eq!(
                world.status_of("web").observed_generation,
                1,
                "{policy:?} {:#?}",
                transition_log(&world)
            );
            assert_eq!(world.state("web"), State::RunningOk);
        }
    }
}

#[test]
fn drain_stops_dependents_before_dependency_pending_removal() {
    let mut world = running_world(&[standalone("db"), dependent("web", &[("db", Running)])]);
    world.engine.ignores_sigterm.push("web");
    world.request_action("db", WorkloadAction::Remove);
    world.drain();
    assert_eq!(world.running_count(), 2);
    world.advance(MINUTE);
    assert_eq!(world.running_count(), 0);
}

#[test]
fn start_order_is_kept_after_engine_replacement_or_restart() {
    let mut world = running_world(&[standalone("z"), dependent("a", &[("z", Running)])]);
    replace_engine_of(&mut world);
    world.advance(10 * MINUTE);
    assert_eq!(start_order(&world), ["z", "a"], "{:#?}", transition_log(&world));
    // Dependencies also start first when the engine loses all its containers while the agent keeps
    // running.
    let mut world = running_world(&[standalone("z"), dependent("a", &[("z", Running)])]);
    kill_engine(&mut world);
    world.transitions.clear();
    world.engine.is_unreachable = false;
    world.engine.model.containers.clear();
    world.feed(world.stream_up_event());
    world.advance(10 * MINUTE);
    assert_eq!(start_order(&world), ["z", "a"], "{:#?}", transition_log(&world));
    // Dependencies also start first when the engine restarts and all its containers have exited.
    let mut world = running_world(&[standalone("z"), dependent("a", &[("z", Running)])]);
    kill_engine(&mut world);
    world.transitions.clear();
    world.engine.is_unreachable = false;
    world.feed(world.stream_up_event());
    world.advance(10 * MINUTE);
    assert_eq!(start_order(&world), ["z", "a"], "{:#?}", transition_log(&world));
}

#[test]
fn dependent_on_lost_engine_does_not_block_update_or_removal() {
    let web = workload("web", |spec| {
        add_dependency(spec, "db", Running);
        let source = MountSource::Volume("data".to_owned());
        spec.mounts.push(Mount::new(source, "/data"));
    });
    let mut world = running_world(&[standalone("db"), web]);
    replace_engine_of(&mut world);
    world.advance(10 * MINUTE);
    assert_eq!(world.state("db"), State::RunningOk, "{:#?}", transition_log(&world));
    world.apply(&[&with_image(&standalone("db"), 2)]);
    world.advance(10 * MINUTE);
    assert_eq!(world.status_of("db").observed_generation, 2, "{}", world.status_of("db").reason);
    world.request_action("db", WorkloadAction::Remove);
    world.advance(10 * MINUTE);
    assert_eq!(world.workload_statuses.len(), 1, "{:#?}", transition_log(&world));
}

/// Returns a test world in which the update of `db` waits for a running job that depends on it.
fn update_blocked_by_job() -> World {
    let job = workload("job", |spec| {
        add_dependency(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    let db = workload("db", |spec| spec.health_check = Some(check.clone()));
    let mut world = running_world(&[db.clone(), job]);
    world.set_health("db", Health::Healthy);
    world.apply(&[&with_image(&db, 2)]);
    world.advance(MINUTE);
    assert_eq!(world.status_of("db").observed_generation, 1);
    world.transitions.clear();
    world
}

#[test]
fn manual_restart_does_not_wait_for_dependent_job() {
    let mut world = update_blocked_by_job();
    let task = world.request_action("db", WorkloadAction::Restart);
    world.advance(10_000);
    assert_eq!(
        world.task_state(task),
        TaskState::Done,
        "{} {:#?}",
        world.status_of("db").reason,
        transition_log(&world)
    );
}

#[test]
fn crashed_workload_restarts_while_its_update_is_blocked() {
    let mut world = update_blocked_by_job();
    world.exit("db", 1);
    world.advance(MINUTE);
    assert_eq!(
        world.state("db"),
        State::RunningOk,
        "{} {:#?}",
        world.status_of("db").reason,
        transition_log(&world)
    );
}

#[test]
fn unhealthy_workload_restarts_while_its_update_is_blocked() {
    let mut world = update_blocked_by_job();
    world.set_health("db", Health::Unhealthy);
    world.advance(MINUTE);
    let stops = world.call_count("SIG");
    assert!(stops > 0, "{} {:#?}", world.status_of("db").reason, transition_log(&world));
    assert_eq!(world.state("db"), State::RunningOk);
}

#[test]
fn failed_dependency_pull_does_not_block_dependent_update() {
    let (db, web) = (standalone("db"), dependent("web", &[("db", Running)]));
    let mut world = running_world(&[db.clone(), web.clone()]);
    world.engine.missing_images.push("image:9".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 200]);
    world.apply(&[&with_image(&db, 9), &with_image(&web, 2)]);
    world.advance(30 * MINUTE);
    let status = world.status_of("web");
    assert_eq!(
        status.observed_generation,
        2,
        "{} / {}",
        status.reason,
        world.status_of("db").reason
    );
    assert_eq!(world.running_count(), 2);
    assert_no_dependency_waits(&world);
}

#[test]
fn unblocked_update_rechecks_its_dependencies() {
    let job = workload("job", |spec| {
        add_dependency(spec, "b", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let b = dependent("b", &[("a", Running)]);
    let mut world = running_world(&[standalone("a"), b.clone(), job]);
    world.apply(&[&with_image(&b, 2)]);
    world.advance(MINUTE);
    world.request_action("a", WorkloadAction::Stop);
    world.exit("job", 0);
    world.advance(MINUTE);
    let status = world.status_of("b");
    assert_eq!(
        (status.state, status.observed_generation),
        (State::RunningOk, 1),
        "{}",
        status.reason
    );
}

/// The name of a disruption, such as an agent crash or a power cut, and the function that injects
/// it into the test.
type Disruption = (&'static str, fn(&mut World));

#[test]
fn all_workloads_recover_from_disruption_during_update() {
    let cases: [Disruption; 5] = [
        ("crash", |world| world.crash_and_restart()),
        ("power", |world| {
            world.cut_power();
            world.start_agent();
            world.connect_engine();
        }),
        ("quiesce", |world| {
            world.send_request(Request::Quiesce(Millis(5 * MINUTE)));
            world.advance(MINUTE);
            world.send_request(Request::Resume);
        }),
        ("engine", |world| {
            kill_engine(world);
            world.advance(2 * MINUTE);
            world.engine.is_unreachable = false;
            world.feed(world.stream_up_event());
        }),
        ("revert", |world| {
            world.apply(&[&standalone("a")]);
        }),
    ];
    for (name, trigger) in cases {
        for after in [0, 5_000, 10_000, 15_000, 20_000, 25_000] {
            for mut world in [World::new(), World::with_recreate_on_restart()] {
                world.apply(&[
                    &standalone("a"),
                    &dependent("b", &[("a", Running)]),
                    &dependent("c", &[("b", Running)]),
                ]);
                world.advance(MINUTE);
                world.transitions.clear();
                world.engine.ignores_sigterm.extend(["a", "b", "c"]);
                world.apply(&[&with_image(&standalone("a"), 2)]);
                world.advance(after);
                trigger(&mut world);
                world.advance(3 * MINUTE);
                assert_eq!(
                    world.running_count(),
                    3,
                    "{name} {after} {:#?}",
                    transition_log(&world)
                );
                assert_no_dependency_waits(&world);
            }
        }
    }
}

#[test]
fn applying_new_spec_cancels_blocked_removal_and_updates() {
    let (db, web) = (standalone("db"), dependent("web", &[("db", Running)]));
    let mut world = running_world(&[db.clone(), web]);
    world.request_action("db", WorkloadAction::Remove);
    world.apply(&[&with_image(&db, 2)]);
    world.advance(MINUTE);
    assert_eq!((world.running_count(), world.status_of("db").observed_generation), (2, 2));
    assert_no_dependency_waits(&world);
}

#[test]
fn dependent_passes_through_each_state_once_during_update() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&standalone("db"), &dependent("web", &[("db", Running)])]);
        world.advance(MINUTE);
        world.transitions.clear();
        world.engine.ignores_sigterm.extend(["db", "web"]);
        world.apply(&[&with_image(&standalone("db"), 2)]);
        world.advance(MINUTE);
        let web = world.transitions.iter().filter(|t| t.key == "default/web");
        let states: Vec<State> = web.map(|t| t.to).collect();
        let expected = [
            State::StoppingRequestedAtRuntime,
            State::PendingWaitingToStart,
            State::PendingStarting,
            State::RunningOk,
        ];
        assert_eq!(states, expected, "{:#?}", transition_log(&world));
    }
}
