//! Tests failures that only an engine restart resolves, and the command that restarts the engine.

use super::engine::{kill_engine, revive_engine};
use super::*;
use crate::domain::engine::recovery::RecoveryRateLimit;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, Condition, Dependency, HealthCheck, OnUnhealthy, Test};
use crate::domain::status::ConditionType;
use crate::limits::{ENGINE_RECOVERY_RESULT_WAIT_MS, FULL_COMPARE_MS};
use EngineErrorKind::{RestartRequired, Timeout, Transient};

const MIN_INTERVAL_MS: u64 = 600_000;

fn is_restart_required(world: &World) -> bool {
    world.status.conditions.contains(ConditionType::EngineRestartRequired)
}

/// Returns a test world with an engine restart command, in which `web` has run for 31 s.
fn running_world(last_run: Option<BootInstant>) -> World {
    let mut world = World::new();
    world.engine_recovery =
        Some(RecoveryRateLimit { min_interval: Millis(MIN_INTERVAL_MS), last_run });
    world.crash_and_restart();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    world
}

/// Reports the result of the latest run of the engine restart command.
fn end_command(world: &mut World, result: Result<(), String>) {
    world.feed(Event::EngineRecoveryDone(*world.recovery_runs.last().unwrap(), result));
}

fn update(world: &mut World) {
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
}

#[test]
fn update_cut_by_a_power_loss_completes_after_the_engine_restart() {
    for (cut_during, point) in [
        ("create", FaultPoint::Create),
        ("start", FaultPoint::Start),
        ("verification", FaultPoint::Start),
    ] {
        let mut world = running_world(None);
        world.faults.hanging_calls.push(cut_during);
        update(&mut world);
        world.advance(6_000);
        world.faults.hanging_calls.clear();
        world.cut_power();
        world.fail_next(point, &[RestartRequired; 100]);
        world.crash_and_restart();
        assert!(!is_restart_required(&world), "{cut_during}");
        world.advance(5_000);
        assert!(is_restart_required(&world), "{cut_during}");
        assert_eq!(world.call_count("recover"), 1, "{cut_during}");

        kill_engine(&mut world);
        world.engine.faults.clear();
        revive_engine(&mut world);
        end_command(&mut world, Ok(()));
        let status = world.status_of("web");
        assert_eq!((status.state, status.observed_generation), (State::RunningOk, 2));
        assert_eq!((status.failures.restart_count, is_restart_required(&world)), (0, false));
        let mut events = world.transitions.iter();
        assert!(events.any(|event| event.message == "engineRecovery.command succeeded"));
    }
}

#[test]
fn failed_update_is_retried_when_its_rollback_needed_the_engine_restart() {
    let mut world = running_world(None);
    world.fail_next(FaultPoint::Start, &[Transient, RestartRequired, RestartRequired]);
    update(&mut world);
    world.advance(5_000);
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    end_command(&mut world, Ok(()));
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::Verifying);
}

#[test]
fn only_an_update_that_failed_just_before_an_engine_outage_is_retried_after_it() {
    for (failed_ms_ago, expected) in
        [(20_000, RolloutPhase::Verifying), (100_000, RolloutPhase::RolledBack)]
    {
        let mut world = running_world(None);
        world.fail_next(FaultPoint::Start, &[Transient]);
        update(&mut world);
        world.advance(failed_ms_ago);
        kill_engine(&mut world);
        revive_engine(&mut world);
        assert_eq!(world.status_of("web").rollout.phase, expected, "{failed_ms_ago}");
    }
}

#[test]
fn blocked_workload_starts_after_its_dependency() {
    let mut world = running_world(None);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    let web = workload("web", |_| {}).key.clone();
    world.apply(&[&workload("proxy", |spec| spec.depends_on.extend([(web, dependency)]))]);
    world.advance(5_000);
    kill_engine(&mut world);
    world.engine.calls.clear();
    world.faults.hanging_calls.push("start");
    revive_engine(&mut world);
    end_command(&mut world, Ok(()));
    assert_eq!(world.call_count("start"), 1);
    world.release_responses();
    assert_eq!(world.state("proxy"), State::RunningOk);
}

#[test]
fn update_interrupted_by_an_engine_restart_starts_after_its_dependency() {
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    let proxy = |image: &str| {
        workload("proxy", |spec| {
            spec.image = image.to_owned();
            spec.depends_on.insert(workload("web", |_| {}).key.clone(), dependency);
        })
    };
    for exits_before_outage in [false, true] {
        let mut world = running_world(None);
        world.apply(&[&proxy("image:1")]);
        world.advance(31_000);
        world.engine.ignores_sigterm.push("proxy");
        world.apply(&[&proxy("image:2")]);
        assert_eq!(world.call_count("SIGTERM"), 1);
        if exits_before_outage {
            world.fail_next(FaultPoint::Start, &[EngineErrorKind::Unreachable]);
            world.exit("proxy", 143);
        }
        kill_engine(&mut world);
        world.engine.calls.clear();
        world.faults.hanging_calls.push("start");
        revive_engine(&mut world);
        assert_eq!(world.call_count("start"), 1, "only web may start: {exits_before_outage}");
        world.release_responses();
        let status = world.status_of("proxy");
        assert_eq!((status.state, status.observed_generation), (State::RunningOk, 2));
    }
}

#[test]
fn command_is_rate_limited_across_agent_restarts() {
    let last_run = World::new().now;
    let mut world = running_world(Some(BootInstant(last_run)));
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    update(&mut world);
    for runs in 0..2 {
        world.advance(last_run + (runs + 1) * MIN_INTERVAL_MS - world.now - 1);
        assert_eq!(world.call_count("recover") as u64, runs);
        world.advance(1);
        assert_eq!(world.call_count("recover") as u64, runs + 1);
        end_command(&mut world, Err("no effect".to_owned()));
    }
}

#[test]
fn command_waits_for_the_start_of_another_workload() {
    let mut world = running_world(None);
    world.fail_next(FaultPoint::Start, &[RestartRequired]);
    update(&mut world);
    world.faults.hanging_calls.push("start");
    world.apply(&[&workload("other", |_| {})]);
    world.faults.hanging_calls.clear();
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    world.advance(5_000);
    assert_eq!((is_restart_required(&world), world.call_count("recover")), (true, 0));
    world.release_responses();
    assert_eq!(world.call_count("recover"), 1);
}

/// Returns a test world in which the engine restart command runs after a failed update of `web`.
fn world_with_running_command() -> World {
    let mut world = running_world(None);
    world.apply(&[&workload("db", |_| {})]);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    update(&mut world);
    world.advance(5_000);
    assert_eq!(world.call_count("recover"), 1);
    world.engine.calls.clear();
    world
}

#[test]
fn no_container_starts_until_the_command_has_ended_or_is_overdue() {
    for result in [Some(Ok(())), Some(Err("exit code 1".to_owned())), None] {
        let mut world = world_with_running_command();
        world.apply(&[&workload("other", |_| {})]);
        world.advance(ENGINE_RECOVERY_RESULT_WAIT_MS - 1);
        assert_eq!(world.call_count("start"), 0);
        assert_eq!(world.status_of("other").reason, StatusReason::Blocked(Blocker::EngineRestart));
        match result {
            Some(result) => end_command(&mut world, result),
            None => world.advance(1),
        }
        assert_eq!([world.state("web"), world.state("other")], [State::RunningOk; 2]);
    }
}

#[test]
fn command_delays_an_update_but_not_a_drain() {
    let mut world = world_with_running_command();
    world.apply(&[&workload("db", |spec| spec.image = "image:2".to_owned())]);
    assert_eq!((world.running_count(), world.call_count("SIGTERM")), (1, 0));
    world.drain();
    assert_eq!(world.running_count(), 0);
}

#[test]
fn start_that_waited_for_the_command_also_waits_for_its_restarted_dependency() {
    let mut world = world_with_running_command();
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    let db = workload("db", |_| {}).key.clone();
    world.apply(&[&workload("proxy", |spec| spec.depends_on.extend([(db, dependency)]))]);
    kill_engine(&mut world);
    revive_engine(&mut world);
    world.faults.hanging_calls.push("start");
    end_command(&mut world, Ok(()));
    assert_eq!(world.call_count("start"), 2, "only web and db may start");
    world.release_responses();
    assert_eq!(world.state("proxy"), State::RunningOk);
}

/// Docker stops its containers before it exits, so the agent can see an exit before the outage.
#[test]
fn exit_while_the_command_runs_does_not_roll_back_an_update() {
    let mut world = running_world(None);
    world.apply(&[&workload("db", |_| {})]);
    world.advance(31_000);
    world.apply(&[&workload("db", |spec| spec.image = "image:2".to_owned())]);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    update(&mut world);
    world.advance(5_000);
    assert_eq!(world.call_count("recover"), 1);

    world.exit("db", 143);
    assert_eq!(world.status_of("db").rollout.phase, RolloutPhase::Verifying);
    kill_engine(&mut world);
    revive_engine(&mut world);
    end_command(&mut world, Ok(()));
    world.advance(31_000);
    let status = world.status_of("db");
    assert_eq!((status.state, status.rollout.phase), (State::RunningOk, RolloutPhase::Complete));
}

#[test]
fn inspect_while_the_command_runs_does_not_make_a_later_exit_an_interruption() {
    let mut world = running_world(None);
    world.apply(&[&workload("job", |spec| spec.restart.policy = RestartPolicy::Never)]);
    world.exit("job", 0);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    update(&mut world);
    world.advance(5_000);
    assert_eq!(world.call_count("recover"), 1);
    let (id, uid) = (world.container_id("job"), world.status_of("job").uid.clone());
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Changed }));
    end_command(&mut world, Ok(()));

    // The job exits before the agent sees it running.
    world.engine.calls.clear();
    world.engine.crashing_images.push("image:1".to_owned());
    world.request_action("job", WorkloadAction::Start);
    world.advance(31_000);
    assert_eq!(world.call_count("start"), 1);
}

#[test]
fn command_waits_while_reconciliation_is_paused() {
    let mut world = running_world(None);
    world.faults.hanging_calls.push("start");
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    update(&mut world);
    world.release_responses();
    world.faults.hanging_calls.push("start");
    world.advance(5_000);
    world.send_request(Request::Quiesce(Millis(60_000)));
    world.release_responses();
    assert_eq!((is_restart_required(&world), world.call_count("recover")), (true, 0));
    world.advance(60_000);
    assert_eq!(world.call_count("recover"), 1);
}

#[test]
fn error_that_survives_the_engine_restart_rolls_the_update_back() {
    let mut world = running_world(None);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 3]);
    update(&mut world);
    world.advance(5_000);
    end_command(&mut world, Ok(()));
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    assert_eq!((world.running_count(), is_restart_required(&world)), (1, false));

    // From now on the old revision fails too. Each revision gets one engine restart.
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    world.advance(MIN_INTERVAL_MS);
    assert_eq!(world.call_count("recover"), 2);
    end_command(&mut world, Ok(()));
    world.advance(3 * MIN_INTERVAL_MS);
    assert_eq!((world.call_count("recover"), is_restart_required(&world)), (2, false));
}

#[test]
fn update_is_rolled_back_if_the_engine_is_not_restarted() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(31_000);
    // With its backoff, the agent tries to start the new container 0, 5, 15, 35, 75 and 155 s after
    // the update. The last attempt is the first one after the wait for an engine restart has ended.
    world.fail_next(FaultPoint::Start, &[RestartRequired; 6]);
    update(&mut world);
    world.advance(150_000);
    assert_eq!((world.running_count(), is_restart_required(&world)), (0, true));
    world.advance(6_000);
    assert_eq!(world.status_of("web").rollout.phase, RolloutPhase::RolledBack);
    assert_eq!((world.running_count(), is_restart_required(&world)), (1, false));
}

#[test]
fn late_result_of_an_abandoned_command_does_not_end_the_next_run() {
    let mut world = running_world(None);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    world.apply(&[&workload("stuck", |_| {})]);
    world.advance(5_000 + MIN_INTERVAL_MS);
    let [abandoned, _] = world.recovery_runs[..] else { panic!("{:?}", world.recovery_runs) };
    world.engine.faults.clear();
    world.apply(&[&workload("other", |_| {})]);
    world.feed(Event::EngineRecoveryDone(abandoned, Ok(())));
    assert_eq!(world.status_of("other").reason, StatusReason::Blocked(Blocker::EngineRestart));
    end_command(&mut world, Ok(()));
    assert_eq!([world.state("stuck"), world.state("other")], [State::RunningOk; 2]);
}

/// Lets an update of `name` finish, and asserts that it has never failed.
#[track_caller]
fn assert_updated_without_failure(world: &mut World, name: &str) {
    world.advance(60_000);
    let status = world.status_of(name);
    assert_eq!((status.rollout.phase, status.observed_generation), (RolloutPhase::Complete, 2));
    assert_eq!(status.failures.last_error_at_ms, 0, "{:?}", status.failures);
}

#[test]
fn call_or_pull_that_overlaps_with_the_command_does_not_fail_an_update() {
    for (call, point, error) in
        [("pull", FaultPoint::Pull, Timeout), ("create", FaultPoint::Create, Transient)]
    {
        for fails_after_command in [false, true] {
            let mut world = world_with_running_command();
            world.engine.missing_images.push("image:3".to_owned());
            world.fail_next(point, &[error]);
            world.faults.hanging_calls.extend(fails_after_command.then_some(call));
            world.apply(&[&workload("db", |spec| spec.image = "image:3".to_owned())]);
            end_command(&mut world, Ok(()));
            world.release_responses();
            assert_updated_without_failure(&mut world, "db");
        }
    }
}

#[test]
fn error_that_outlasts_the_command_fails_the_update() {
    let mut world = world_with_running_command();
    world.engine.rejected_images.push("image:3".to_owned());
    world.apply(&[&workload("db", |spec| spec.image = "image:3".to_owned())]);
    end_command(&mut world, Ok(()));
    world.advance(10_000);
    assert!(world.status_of("db").rollout.failed_update.is_some());
}

#[test]
fn list_that_timed_out_does_not_count_as_the_engine_restart() {
    let mut world = running_world(Some(BootInstant(World::new().now)));
    world.fail_next(FaultPoint::Start, &[RestartRequired; 100]);
    update(&mut world);
    world.fail_next(FaultPoint::List, &[Timeout]);
    world.advance(MIN_INTERVAL_MS);
    assert!(world.engine.faults[&FaultPoint::List].is_empty());
    world.engine.faults.clear();
    end_command(&mut world, Ok(()));
    assert_updated_without_failure(&mut world, "web");
}

#[test]
fn unhealthy_container_is_not_stopped_while_the_command_runs() {
    let mut world = running_world(None);
    let check = Check::new(Test::Shell("probe".to_owned()));
    let check = HealthCheck::On(Check { on_unhealthy: OnUnhealthy::Restart, ..check });
    world.apply(&[&workload("db", |spec| spec.health_check = Some(check))]);
    world.set_health("db", Health::Healthy);
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    update(&mut world);
    world.advance(5_000);
    world.engine.calls.clear();
    world.set_health("db", Health::Unhealthy);
    assert_eq!(world.call_count("SIGTERM"), 0);
    end_command(&mut world, Err("exit code 1".to_owned()));
    assert_eq!(world.call_count("SIGTERM"), 1);
}

/// Returns a test world in which `proxy` depends on `web`, and an update is stopping `proxy`.
fn world_with_stopping_dependent() -> World {
    let mut world = running_world(None);
    report_daemon(&mut world, BootInstant(1));
    let condition = Condition::Running;
    let dependency = Dependency::new(condition);
    world.engine.ignores_sigterm.push("proxy");
    for image in ["image:1", "image:2"] {
        world.advance(31_000);
        world.apply(&[&workload("proxy", |spec| {
            (spec.image, spec.stop.grace) = (image.to_owned(), Millis(10 * FULL_COMPARE_MS));
            spec.depends_on.insert(workload("web", |_| {}).key.clone(), dependency);
        })]);
    }
    assert_eq!(world.call_count("SIGTERM"), 1);
    world
}

/// Opens the event stream on a Docker daemon that started at `started_at`.
fn report_daemon(world: &mut World, started_at: BootInstant) {
    let Event::StreamUp(info) = world.stream_up_event() else { unreachable!() };
    world.feed(Event::StreamUp(EngineInfo { started_at: Some(started_at), ..info }));
}

/// Runs `resume`, and asserts that `web` then starts before the new container of `proxy`.
#[track_caller]
fn assert_dependency_starts_first(world: &mut World, resume: impl FnOnce(&mut World)) {
    world.engine.calls.clear();
    world.faults.hanging_calls.push("start");
    resume(world);
    let running = world.engine.model.all().filter(|container| container.state.is_live());
    let names: Vec<_> = running.map(|container| container.labels().key.name.to_string()).collect();
    assert!(names.contains(&"web".to_owned()) && !names.contains(&"proxy".to_owned()), "{names:?}");
    world.release_responses();
    let status = world.status_of("proxy");
    assert_eq!((status.state, status.observed_generation), (State::RunningOk, 2));
}

#[test]
fn update_that_was_stopping_during_the_command_starts_after_its_dependency() {
    let mut world = world_with_stopping_dependent();
    world.fail_next(FaultPoint::Start, &[RestartRequired; 2]);
    world.apply(&[&workload("stuck", |_| {})]);
    world.advance(5_000);
    world.exit("web", 143);
    world.exit("proxy", 143);
    assert_dependency_starts_first(&mut world, |world| end_command(world, Ok(())));
}

#[test]
fn update_starts_after_its_dependency_if_the_restarted_engine_was_never_unreachable() {
    let mut world = world_with_stopping_dependent();
    world.exit_silently("web", 143);
    world.fail_next(FaultPoint::Start, &[Timeout]);
    world.exit("proxy", 143);
    world.feed(Event::StreamLost);
    assert_dependency_starts_first(&mut world, |world| {
        report_daemon(world, BootInstant(world.now));
        world.advance(5_000);
    });
}

#[test]
fn dependency_with_a_call_in_flight_is_not_taken_for_running_after_an_engine_restart() {
    let mut world = world_with_stopping_dependent();
    world.faults.hanging_calls.push("limit");
    world.apply(&[&workload("web", |spec| spec.resources.memory_bytes = Some(64 << 20))]);
    kill_engine(&mut world);
    revive_engine(&mut world);
    assert_eq!(world.running_count(), 0);
    world.release_responses();
    assert_eq!([world.state("web"), world.state("proxy")], [State::RunningOk; 2]);
}
