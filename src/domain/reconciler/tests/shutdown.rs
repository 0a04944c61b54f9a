//! Tests container exits around an agent shutdown. When the device shuts down, containers get their
//! signal together with the agent or just before it, so those exits are blamed on the shutdown and
//! do not count as crashes.

use super::*;
use crate::domain::record::RestartHistory;

const POLICIES: [RestartPolicy; 3] =
    [RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never];

/// Returns the restart counters, error messages and crash-loop state from `web`'s stored record.
fn failure_state(world: &World) -> (u64, u32, String, String, u64, RestartHistory, bool) {
    let row = &world.stored_record("web");
    let errors = (row.errors.current.full().to_owned(), row.errors.last.full().to_owned());
    let counts = (row.runs.restart_count, row.backoff.exponent);
    let history = (row.runs.restart_history.clone(), row.runs.crash_looping);
    (counts.0, counts.1, errors.0, errors.1, row.errors.last_at_ms, history.0, history.1)
}

/// Returns a test world in which `web` has been running for a minute. Unless its policy is `never`,
/// it crashed and restarted once before that.
fn running_world(policy: RestartPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&super::workload_with_policy("web", policy)]);
    if policy != RestartPolicy::Never {
        world.exit("web", 7);
        world.advance(10_000);
    }
    world.advance(60_000);
    world
}

#[test]
fn exit_within_5s_before_shutdown_counts_as_interruption() {
    for policy in POLICIES {
        for (code, ms) in [(0, 0), (143, 3_000), (0, 5_000), (1, 5_000)] {
            let mut world = running_world(policy);
            let before = failure_state(&world);
            world.exit("web", code);
            world.advance(ms);
            world.shut_down_agent();
            assert_eq!(failure_state(&world), before, "{policy:?} {code}");
            // If only the agent restarts and the device stays up, a succeeded job stays finished.
            // Such jobs are therefore tested only with a reboot.
            let is_done = code == 0 && policy != RestartPolicy::Always;
            let boots = if is_done { &["boot-2", "boot-2"][..] } else { &[BOOT, "boot-2"][..] };
            for boot in boots {
                world = world.restart_agent(boot);
                assert_eq!(world.state("web"), State::RunningOk, "{policy:?} {code}");
                assert_eq!(failure_state(&world), before, "{policy:?} {code}");
            }
        }
    }
}

#[test]
fn succeeded_job_stays_finished_when_only_agent_restarts() {
    for policy in [RestartPolicy::OnFailure, RestartPolicy::Never] {
        let mut world = running_world(policy);
        world.exit("web", 0);
        assert_eq!(world.state("web"), State::SucceededOk);
        world.shut_down_agent();
        assert_eq!(world.state("web"), State::SucceededOk);
        // Once the agent has restarted within the same boot, a job's successful exit is final, and
        // a later reboot does not run the job again.
        for boot in [BOOT, BOOT, "boot-2"] {
            world = world.restart_agent(boot);
            world.advance(60_000);
            assert_eq!(world.state("web"), State::SucceededOk, "{policy:?} {boot}");
        }
    }
}

/// The engine went down right after the job exited, so the engine's shutdown may have stopped the
/// container.
#[test]
fn job_exit_just_before_engine_shutdown_is_an_interruption() {
    let mut world = running_world(RestartPolicy::Never);
    world.exit("web", 0);
    world.feed(Event::StreamDown(EngineError::new(
        EngineErrorKind::Unreachable,
        "listen to events",
        "",
        "gone",
    )));
    world.shut_down_agent();
    assert_eq!(world.restart_agent(BOOT).state("web"), State::RunningOk);
}

#[test]
fn exit_more_than_5s_before_shutdown_is_a_normal_exit() {
    let mut world = running_world(RestartPolicy::Never);
    world.exit("web", 0);
    world.advance(5_001);
    world.shut_down_agent();
    assert_eq!(world.restart_agent("boot-2").state("web"), State::SucceededOk);

    let mut world = self::running_world(RestartPolicy::Always);
    world.exit("web", 1);
    world.advance(5_001);
    world.shut_down_agent();
    assert_eq!(world.stored_record("web").runs.restart_count, 2);
    assert_eq!(world.stored_record("web").errors.last, "exitCode=1 oomKilled=false");
}

#[test]
fn only_exits_in_last_5s_before_shutdown_are_reclassified() {
    let mut world = running_world(RestartPolicy::Always);
    // The container first exits after a long uptime, so the agent restarts it immediately. Only the
    // second exit falls within 5 s of the agent's shutdown.
    world.exit("web", 1);
    world.advance(4_000);
    world.exit("web", 2);
    world.advance(3_000);
    world.shut_down_agent();
    let row = world.stored_record("web");
    assert_eq!(
        (row.runs.restart_count, row.backoff.exponent),
        (2, 0),
        "the first exit should still be counted"
    );
    assert_eq!(row.errors.last, "exitCode=1 oomKilled=false");
    assert_eq!(
        (row.backoff.until.clone(), world.restart_agent(BOOT).state("web")),
        (None, State::RunningOk)
    );
}

#[test]
fn stop_request_after_exit_survives_reclassification() {
    let mut world = running_world(RestartPolicy::Always);
    world.exit("web", 1);
    world.request_action("web", WorkloadAction::Stop);
    world.shut_down_agent();
    let world = world.restart_agent(BOOT);
    assert_eq!(world.state("web"), State::StoppedOk);
}

#[test]
fn update_interrupted_by_shutdown_is_not_failed() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(60_000);
    world.engine.crashing_images.push("image:2".to_owned());
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    assert!(world.stored_record("web").errors.failed_update.is_some());
    world.shut_down_agent();
    // After the reboot, the new container's exit is attributed to the device shutting down, not to
    // the update.
    let world = world.restart_agent("boot-2");
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 2)
    );
    assert_eq!(world.status_of("web").rollout.failed_update, None);
}

#[test]
fn update_that_failed_just_before_agent_restart_keeps_its_retry_delay() {
    let mut world = running_world(RestartPolicy::Always);
    world.engine.crashing_images.push("image:2".to_owned());
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    let retry_at = world.status_of("web").next_attempt.unwrap();
    world.shut_down_agent();
    let world = world.restart_agent(BOOT);
    let status = world.status_of("web");
    assert_eq!((status.observed_generation, status.next_attempt), (1, Some(retry_at)));
}

/// If a shutdown interrupts the retry of a failed update, the agent does not count the retry as
/// another failure, even if the old container was already restarted.
#[test]
fn update_retry_interrupted_by_shutdown_is_not_counted() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(60_000);
    world.engine.exiting_images.insert("image:2".to_owned(), (20_000, 1));
    world.apply(&[&workload("web", |spec| spec.image = "image:2".to_owned())]);
    world.advance(20_000);
    world.advance(300_000 + 20_000);
    assert_eq!(world.stored_record("web").errors.failed_update.as_ref().unwrap().attempts, 2);
    world.shut_down_agent();
    let mut world = world.restart_agent("boot-2");
    assert_eq!(world.stored_record("web").errors.failed_update.as_ref().unwrap().attempts, 1);
    assert_eq!(
        (world.state("web"), world.status_of("web").observed_generation),
        (State::RunningOk, 2)
    );
    world.advance(30_000);
    assert_eq!(
        (world.stored_record("web").errors.failed_update.as_ref(), world.container_count()),
        (None, 1)
    );
}

#[test]
fn exit_observed_during_shutdown_is_not_a_crash() {
    let mut world = running_world(RestartPolicy::Never);
    world.shut_down_agent();
    world.exit("web", 0);
    world.shut_down_agent();
    assert_eq!(world.restart_agent(BOOT).state("web"), State::RunningOk);
}
