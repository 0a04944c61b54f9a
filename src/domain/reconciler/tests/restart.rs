//! Tests restart policies and backoff after container exits and failed starts.

use super::*;

#[test]
fn new_workload_is_created_and_started_without_inspect() {
    let mut world = World::new();
    assert_eq!(world.apply(&[&workload("web", |_| {})]), [(1, Change::Created)]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").observed_generation, 1);
    assert_eq!(world.engine.calls, ["list", "create image:1", "start"]);
}

#[test]
fn b25_restart_delay_doubles_from_10s_up_to_300s() {
    let mut world = World::new();
    world.apply(&[&workload("web", |spec| spec.restart.recreate = Some(false))]);
    let id = world.container_id("web");
    for (restarts, delay) in
        [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000].into_iter().enumerate()
    {
        world.advance(1_000);
        world.exit("web", 1);
        let starts = world.call_count("start");
        assert_eq!(world.state("web"), State::PendingStarting);
        assert_eq!(world.status_of("web").runtime_state, RuntimeState::Exiting);
        assert_eq!(world.status_of("web").failures.message, "exitCode=1 oomKilled=false");
        assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + delay)));
        world.advance(delay - 1);
        assert_eq!(world.call_count("start"), starts, "restarted too early");
        world.advance(1);
        assert_eq!(world.call_count("start"), starts + 1, "not restarted on time");
        assert_eq!(world.status_of("web").failures.restart_count, restarts as u64 + 1);
        assert_eq!(world.container_id("web"), id, "the container should be restarted in place");
    }
}

#[test]
fn only_unrequested_exits_are_reported_with_their_code() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.exit("web", 3);
    world.advance(60_000);
    // The update stops the old container. The new one crashes, and is rolled back.
    world.apply(&[&workload("web", |spec| spec.image = "image:2".into())]);
    world.exit("web", 4);
    world.request_action("web", WorkloadAction::Stop);
    // This container is never seen running.
    world.engine.crashing_images.push("image:3".to_owned());
    world.apply(&[&workload("other", |spec| spec.image = "image:3".into())]);
    let exits = world.transitions.iter().filter_map(|event| Some((event.exit_code?, event.reason)));
    let exit = crate::domain::status::TransitionReason::Exit;
    assert_eq!(exits.collect::<Vec<_>>(), [(3, exit), (4, exit), (1, exit)]);
}

#[test]
fn b26_crash_after_30s_restarts_immediately() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(29_999);
    world.exit("web", 1);
    assert_eq!(world.state("web"), State::PendingStarting);
    world.advance(10_000);
    world.advance(30_000);
    assert_eq!(
        world.status_of("web").failures.message,
        "",
        "the error should be cleared after a stable run"
    );
    assert_eq!(world.status_of("web").failures.last_error, "exitCode=1 oomKilled=false");
    world.exit("web", 1);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.restart_count, 2);
    // After a container has run for 30 s, the restart backoff starts again from its first delay.
    world.exit("web", 1);
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 10_000)));
}

#[test]
fn clean_exit_follows_restart_policy() {
    let mut world = World::new();
    world.apply(&[
        &workload_with_policy("always", RestartPolicy::Always),
        &workload_with_policy("on-failure", RestartPolicy::OnFailure),
        &workload_with_policy("never", RestartPolicy::Never),
    ]);
    for name in ["always", "on-failure", "never"] {
        world.exit(name, 0);
    }
    assert_eq!(world.state("always"), State::PendingStarting);
    assert_eq!(
        world.status_of("always").failures.message,
        "",
        "a clean exit should not be an error"
    );
    assert_eq!(world.state("on-failure"), State::SucceededOk);
    assert_eq!(world.state("never"), State::SucceededOk);
    world.advance(600_000);
    assert_eq!(world.state("always"), State::RunningOk);
    assert_eq!(world.call_count("start"), 4, "expected three initial starts and one restart");
}

#[test]
fn failed_exit_follows_restart_policy() {
    let mut world = World::new();
    world.apply(&[
        &workload_with_policy("on-failure", RestartPolicy::OnFailure),
        &workload_with_policy("never", RestartPolicy::Never),
    ]);
    world.exit("on-failure", 3);
    world.exit("never", 3);
    assert_eq!(world.state("never"), State::FailedExecFailed);
    assert_eq!(world.status_of("never").container.exit_code, Some(3));
    world.advance(10_000);
    assert_eq!(world.state("on-failure"), State::RunningOk);
    assert_eq!(world.status_of("on-failure").failures.restart_count, 1);
}

#[test]
fn externally_removed_container_is_recreated_per_policy() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload_with_policy("job", RestartPolicy::Never)]);
    world.advance(60_000);
    for name in ["web", "job"] {
        let id = world.container_id(name);
        let uid = world.status_of(name).uid.clone();
        world.engine.take(id.as_str());
        let action = ContainerAction::Removed;
        world.feed(Event::Container(ContainerEvent { id, uid, action }));
    }
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.status_of("web").failures.restart_count, 1);
    assert_eq!(world.state("job"), State::FailedLost);
    world.advance(600_000);
    assert_eq!(world.running_count(), 1);
}

#[test]
fn rejected_start_gives_up_after_five_attempts() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::InvalidSpec; 5]);
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(world.state("web"), State::PendingStartingFailed);
    world.advance(3_600_000);
    assert_eq!(world.call_count("start"), 5);
    assert_eq!(world.status_of("web").runtime_state, RuntimeState::Failed);
    assert_eq!(world.state("web"), State::PendingStartingFailed);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
    // Applying a changed manifest resets the count of failed start attempts. The container that
    // never started is not kept for rollback.
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.container_count(), 1);
}

#[test]
fn b29_transient_start_error_retries_forever_without_restart_count() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient; 12]);
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(world.state("web"), State::PendingStarting);
    world.advance(3_600_000);
    assert_eq!(world.state("web"), State::RunningOk);
    assert_eq!(world.call_count("start"), 13);
    let status = world.status_of("web");
    assert_eq!((status.failures.restart_count, status.failures.attempts), (0, 0));
}

#[test]
fn restart_count_and_backoff_survive_agent_restart() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.exit("web", 1);
    world.advance(10_000);
    world.exit("web", 1);
    world.advance(6_000);
    let next = world.status_of("web").next_attempt;
    let mut world = world.restart_agent(BOOT);
    assert_eq!(world.status_of("web").next_attempt, next);
    assert_eq!(world.status_of("web").failures.restart_count, 1);
    world.advance(14_000);
    assert_eq!(world.status_of("web").failures.restart_count, 2);
    assert_eq!(world.state("web"), State::RunningOk);
}

#[test]
fn reboot_starts_workloads_immediately_without_counting_restarts() {
    let mut world = World::new();
    world.apply(&[
        &workload("web", |_| {}),
        &workload_with_policy("done", RestartPolicy::Never),
        &workload_with_policy("cut", RestartPolicy::Never),
        &workload("looping", |_| {}),
    ]);
    world.exit("done", 0);
    world.exit("looping", 1);
    world.advance(5_000);
    for container in world.engine.all_mut().filter(|m| m.state == ContainerState::Running) {
        container.state = ContainerState::Exited;
        container.exit_code = 255;
    }
    world.now = 1_000;
    let world = world.restart_agent("boot-2");
    for name in ["web", "cut", "looping"] {
        assert_eq!(world.state(name), State::RunningOk, "{name}");
        assert!(!world.status_of(name).failures.last_error.contains("255"), "{name}");
    }
    assert_eq!(world.state("done"), State::SucceededOk);
    assert_eq!(world.status_of("web").failures.restart_count, 0);
    assert_eq!(
        world.status_of("looping").failures.restart_count,
        1,
        "the crash before the reboot should be counted"
    );
}

#[test]
fn job_exit_is_persisted_immediately() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("job", RestartPolicy::Never), &workload("web", |_| {})]);
    world.exit("web", 1);
    world.exit("job", 0);
    assert_eq!(
        world.stored_record("job").runs.last_exit.as_ref().unwrap().code(),
        Some(0),
        "a job's exit should not wait for the 5 s write interval"
    );
}

/// A container can disappear between create and start if an external tool prunes stopped containers
/// or the engine loses it.
#[test]
fn container_lost_before_start_is_recreated_with_backoff() {
    let mut world = World::new();
    world.engine.quirks.loses_created_containers = true;
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(world.call_count("create"), 1);
    world.advance(10_000);
    assert_eq!(world.call_count("create"), 2);
    world.advance(600_000);
    assert_eq!(
        world.call_count("create"),
        7,
        "expected retries after 10, 20, 40, 80, 160 and 300 s"
    );
    let status = world.status_of("web");
    assert_eq!((status.state, status.failures.restart_count), (State::PendingStarting, 0));
    assert!(status.failures.message.contains("vanished"), "{:?}", status.failures.message);
    world.engine.quirks.loses_created_containers = false;
    world.advance(300_000);
    assert_eq!(world.state("web"), State::RunningOk);
}

/// Simulates an engine that acknowledges a start call but never starts the container.
#[test]
fn start_without_effect_counts_as_failed_attempt() {
    let mut world = World::new();
    world.engine.quirks.ignores_starts = true;
    world.apply(&[&workload("web", |_| {})]);
    world.advance(70_000);
    assert_eq!(world.call_count("start"), 4, "expected retries after 10, 20 and 40 s");
    world.engine.quirks.ignores_starts = false;
    world.advance(80_000);
    assert_eq!(world.state("web"), State::RunningOk);
    // A start call that succeeds without starting the container is also retried with backoff if the
    // container has run before.
    world.engine.quirks.ignores_starts = true;
    world.exit("web", 1);
    let starts = world.call_count("start");
    world.advance(70_000);
    assert!(world.call_count("start") - starts <= 4, "{}", world.call_count("start") - starts);
}

#[test]
fn missing_network_is_reported_and_retried_with_backoff() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::NetworkNotFound; 4]);
    world.apply(&[&workload("web", |_| {})]);
    assert!(world.status_of("web").failures.message.contains("NetworkNotFound"));
    world.advance(70_000);
    assert_eq!((world.call_count("create"), world.call_count("start")), (4, 4));
    world.advance(80_000);
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
}

/// The store has no record that the job's container started, so the agent assumes that the job was
/// interrupted and tries to start it once more. The job must still end up as failed, not as waiting
/// for a retry.
#[test]
fn failed_job_with_unrecorded_run_is_not_shown_as_retrying() {
    let mut world = World::new();
    world.apply(&[&workload_with_policy("job", RestartPolicy::Never)]);
    world.advance(6_000);
    let id = world.container_id("job");
    let container = world.engine.find_mut(id.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 2);
    let row = world.store.durable.rows.values_mut().next().unwrap();
    row.next = row.current.take().map(Box::new);
    row.runs.boot = Some(crate::domain::ids::BootId::new("boot-0"));
    let next = row.next.as_mut().unwrap();
    (next.id, next.run) = (None, None);
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Conflict]);
    world.crash_and_restart();
    world.advance(600_000);
    assert_eq!((world.state("job"), world.call_count("start")), (State::FailedExecFailed, 2));
}

#[test]
fn oom_kill_is_reported_whether_its_event_precedes_or_follows_the_exit() {
    for is_late in [false, true] {
        let mut world = World::new();
        world.apply(&[&workload_with_policy("web", RestartPolicy::Never)]);
        let (id, uid) = (world.container_id("web"), world.status_of("web").uid.clone());
        let oom = ContainerEvent { id, uid, action: ContainerAction::OutOfMemory };
        let mut events = [Event::Container(oom), world.exit_silently("web", 137)];
        if is_late {
            events.reverse();
        }
        events.into_iter().for_each(|event| world.feed(event));
        assert_eq!(world.status_of("web").failures.last_error, "exitCode=137 oomKilled=true");
    }
}

#[test]
fn workload_fails_after_max_retries_until_a_user_starts_it() {
    for mut world in [World::new(), World::with_recreate_on_restart()] {
        world.apply(&[&workload("job", |spec| {
            (spec.restart.policy, spec.restart.max_retries) = (RestartPolicy::OnFailure, Some(2));
        })]);
        for _ in 0..2 {
            for _ in 0..3 {
                assert_eq!(world.state("job"), State::RunningOk);
                world.exit("job", 1);
                world.advance(120_000);
                world.crash_and_restart();
            }
            assert_eq!(world.state("job"), State::FailedExecFailed);
            world.request_action("job", WorkloadAction::Start);
        }
        assert_eq!(world.status_of("job").failures.restart_count, 4);
    }
}
