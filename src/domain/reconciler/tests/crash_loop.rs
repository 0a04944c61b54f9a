//! Tests crash-loop detection (`STUCK_IN_RESTART`, after ten restarts in ten minutes), including
//! the exact time of every restart.

use super::*;
use crate::domain::spec::{CrashLoopPolicy, RestartSpec};

const MINUTE: u64 = 60_000;

/// Builds a manifest with the given initial and maximum restart delays in seconds.
fn with_restart_delays(
    delay: u64,
    max_delay: u64,
    stuck: CrashLoopPolicy,
) -> Arc<WorkloadManifest> {
    let (delay, max_delay) = (Millis::seconds(delay), Millis::seconds(max_delay));
    let policy = RestartPolicy::Always;
    workload("web", |spec| {
        spec.restart = RestartSpec {
            policy,
            delay,
            max_delay,
            crash_loop_policy: stuck,
            ..RestartSpec::default()
        }
    })
}

/// Makes `web` exit with code 1 right after every start, until `seconds` after `begin`. Returns the
/// restart times in seconds since `begin`.
fn crash_until(world: &mut World, begin: u64, seconds: u64) -> Vec<u64> {
    let mut attempts = Vec::new();
    while world.now < begin + seconds * 1_000 {
        let starts = world.call_count("start");
        if world.running_count() == 1 {
            world.exit("web", 1);
        }
        if world.call_count("start") == starts {
            world.advance(1_000);
        }
        if world.call_count("start") > starts {
            assert_eq!(world.call_count("start"), starts + 1);
            attempts.push((world.now - begin) / 1_000);
        }
    }
    attempts
}

/// Returns the log lines about entering or leaving `STUCK_IN_RESTART`.
fn crash_loop_logs(world: &World) -> Vec<&str> {
    let lines = world.logs.iter().map(String::as_str);
    lines.filter(|line| line.contains("STUCK")).collect()
}

/// The times in seconds of a crashing workload's first nine restarts when the delay grows from 1 s
/// to 30 s. The tenth restart follows 30 s later.
const FIRST_NINE_RESTARTS: [u64; 9] = [1, 3, 7, 15, 31, 61, 91, 121, 151];

/// Returns a test world in which `web` has crashed and restarted ten times within five minutes and
/// is now running.
fn restarted_ten_times(loop_policy: CrashLoopPolicy) -> World {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 30, loop_policy)]);
    while world.status_of("web").failures.restart_count < 10 {
        assert!(!world.stored_record("web").runs.crash_looping);
        world.exit("web", 1);
        let next = world.status_of("web").next_attempt.expect("a restart should be scheduled");
        world.advance(next.0 - world.now);
    }
    world
}

/// Returns a test world in which `web` has been restarted ten times within five minutes and has
/// just crashed again.
fn crash_looping_world(loop_policy: CrashLoopPolicy) -> World {
    let mut world = restarted_ten_times(loop_policy);
    world.exit("web", 1);
    world
}

fn is_stuck(world: &World) -> bool {
    let status = world.status_of("web");
    let is_reported = status.runtime_state == RuntimeState::StuckInRestart;
    assert_eq!(is_reported, status.state == State::FailedExecFailed);
    is_reported
}

/// Crashes `web` four times in a row and returns each restart delay in seconds.
fn next_restart_delays(world: &mut World) -> Vec<u64> {
    let waits = (0..4).map(|_| {
        world.exit("web", 1);
        let next = world.status_of("web").next_attempt.expect("a restart should be scheduled");
        let wait = next.0 - world.now;
        world.advance(wait);
        wait / 1_000
    });
    waits.collect()
}

#[test]
fn default_delays_never_reach_crash_loop_limit() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let begin = world.now;
    let attempts = crash_until(&mut world, begin, 3_600);
    let mut expected = vec![10, 30, 70, 150, 310];
    expected.extend((610..=3_600).step_by(300));
    assert_eq!(attempts, expected);
    assert!(!world.stored_record("web").runs.crash_looping);
    assert_eq!(crash_loop_logs(&world), [""; 0]);
}

#[test]
fn short_delays_reach_crash_loop_limit_at_tenth_restart() {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 30, CrashLoopPolicy::Retry)]);
    let begin = world.now;
    assert_eq!(crash_until(&mut world, begin, 180), FIRST_NINE_RESTARTS);
    assert!(!world.stored_record("web").runs.crash_looping);
    assert_eq!(crash_loop_logs(&world), [""; 0]);
    assert_eq!(crash_until(&mut world, begin, 181), [181]);
    assert!(world.stored_record("web").runs.crash_looping);
    let line = "default/web: STUCK_IN_RESTART, restarted 10 times in 10 minutes; waiting 30s \
                before each further restart";
    assert_eq!(crash_loop_logs(&world), [line]);
    let rest: Vec<u64> = (211..=3_600).step_by(30).collect();
    assert_eq!(crash_until(&mut world, begin, 3_600), rest);
    assert!(is_stuck(&world));
    assert_eq!(world.status_of("web").failures.restart_count, 10 + rest.len() as u64);
    assert_eq!(crash_loop_logs(&world), [line], "the crash loop should be logged only once");
}

#[test]
fn give_up_policy_stops_after_tenth_restart() {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 30, CrashLoopPolicy::GiveUp)]);
    let begin = world.now;
    assert_eq!(crash_until(&mut world, begin, 180), FIRST_NINE_RESTARTS);
    assert!(!is_stuck(&world));
    assert_eq!(crash_until(&mut world, begin, 3_600), [181]);
    assert!(is_stuck(&world));
    assert_eq!(world.status_of("web").failures.restart_count, 10);
    let line = "default/web: STUCK_IN_RESTART, restarted 10 times in 10 minutes; the container \
         will not be restarted after its next exit";
    assert_eq!(crash_loop_logs(&world), [line]);
}

/// The container runs long enough each time to reset the normal restart backoff, so any delay in
/// this test comes from crash-loop detection.
#[test]
fn crash_loop_restarts_wait_for_max_delay() {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 300, CrashLoopPolicy::Retry)]);
    for restarts in 1..=10 {
        // Let the container run long enough that its next restart has no backoff delay.
        world.advance(40_000);
        world.exit("web", 1);
        assert_eq!(world.status_of("web").failures.restart_count, restarts);
        assert_eq!(world.state("web"), State::RunningOk);
        assert_eq!(world.stored_record("web").runs.crash_looping, restarts == 10);
    }
    assert_reason!(
        world.status_of("web"),
        StatusReason::Running { crash_looping: true, .. } | StatusReason::CrashLoop { .. }
    );
    assert_eq!(next_restart_delays(&mut world), [300; 4]);
    world.advance(40_000);
    world.exit("web", 1);
    assert!(is_stuck(&world));
    assert_reason!(
        world.status_of("web"),
        StatusReason::CrashLoop { ref exit, restart: Some(15) } if exit.code() == Some(1)
    );
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 300_000)));
    // In a crash loop, a failed container start is also retried only after the maximum restart
    // delay.
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.advance(300_000);
    assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 300_000)));
}

#[test]
fn give_up_policy_never_restarts_over_time() {
    let mut world = crash_looping_world(CrashLoopPolicy::GiveUp);
    let starts = world.call_count("start");
    for _ in 0..3 {
        world.advance(86_400_000);
        assert!(is_stuck(&world));
        assert_eq!(world.status_of("web").next_attempt, None);
        assert_reason!(world.status_of("web"), StatusReason::CrashLoop { restart: None, .. });
    }
    assert_eq!(world.call_count("start"), starts);
    let mut world = world.restart_agent(BOOT);
    world.advance(86_400_000);
    assert!(is_stuck(&world));
    assert_eq!(world.call_count("start"), 0);
    assert!(!world.logs.iter().any(|line| line.contains("STUCK")), "{:?}", world.logs);
}

#[test]
fn ten_minutes_of_running_clear_crash_loop() {
    for loop_policy in [CrashLoopPolicy::Retry, CrashLoopPolicy::GiveUp] {
        let mut world = restarted_ten_times(loop_policy);
        world.advance(10 * MINUTE - 1);
        assert!(world.stored_record("web").runs.crash_looping);
        assert_reason!(world.status_of("web"), StatusReason::Running { crash_looping: true, .. });
        world.advance(1);
        assert_eq!(world.status_of("web").reason, RUNS_NORMALLY);
        let last_line = world.logs.last().unwrap();
        assert_eq!(last_line, "default/web: no longer STUCK_IN_RESTART");
        world.exit("web", 1);
        assert_eq!(
            world.state("web"),
            State::RunningOk,
            "{loop_policy:?}: the restart should be immediate, as after any stable run"
        );
        assert_eq!(next_restart_delays(&mut world), [1, 2, 4, 8]);
        // Running for nine seconds less than ten minutes does not clear the crash-loop state.
        let mut world = restarted_ten_times(CrashLoopPolicy::Retry);
        world.advance(591_000);
        world.exit("web", 1);
        assert_eq!(world.status_of("web").next_attempt, Some(BootInstant(world.now + 30_000)));
    }
}

#[test]
fn user_action_or_new_generation_clears_crash_loop() {
    for loop_policy in [CrashLoopPolicy::Retry, CrashLoopPolicy::GiveUp] {
        let newer = workload("web", |spec| {
            spec.restart = with_restart_delays(1, 30, loop_policy).spec.restart;
            spec.stop.grace = Millis::seconds(3);
        });
        let verbs =
            [WorkloadAction::Start, WorkloadAction::Restart, WorkloadAction::Rebuild].map(Some);
        for action in verbs.into_iter().chain([None]) {
            let mut world = crash_looping_world(loop_policy);
            assert!(is_stuck(&world));
            let id = world.container_id("web");
            let name = &*action
                .as_ref()
                .map_or("generation".into(), |action| action.task_action().to_string());
            match action {
                Some(action) => drop(
                    world.send_request(Request::Action(action, world.status_of("web").uid.clone())),
                ),
                None => drop(world.apply(&[&newer])),
            }
            assert_eq!(world.state("web"), State::RunningOk, "{name} {loop_policy:?}");
            assert_eq!(world.container_id("web") == id, name != "rebuild");
            let count = if name == "rebuild" { 0 } else { 10 };
            let counted = u64::from(name == "generation");
            assert_eq!(world.status_of("web").failures.restart_count, count + counted, "{name}");
            assert_eq!(world.status_of("web").failures.last_error, "exitCode=1 oomKilled=false");
            assert_eq!(next_restart_delays(&mut world), [1, 2, 4, 8], "{name} {loop_policy:?}");
        }
    }
}

/// Whenever a workload leaves the crash-loop state, for any reason, the agent resets its restart
/// delay and the restart count used to detect crash loops. The test checks the time of every
/// restart until the next crash loop is detected.
#[test]
fn restart_schedule_starts_over_after_crash_loop_is_cleared() {
    for loop_policy in [CrashLoopPolicy::Retry, CrashLoopPolicy::GiveUp] {
        for action in [
            Some(WorkloadAction::Start),
            Some(WorkloadAction::Restart),
            Some(WorkloadAction::Rebuild),
            None,
        ] {
            let name = &*action
                .as_ref()
                .map_or("generation".into(), |action| action.task_action().to_string());
            let mut world = World::new();
            world.apply(&[&with_restart_delays(1, 30, loop_policy)]);
            let begin = world.now;
            crash_until(&mut world, begin, 600);
            assert!(is_stuck(&world));
            match action {
                Some(action) => drop(
                    world.send_request(Request::Action(action, world.status_of("web").uid.clone())),
                ),
                None => drop(world.apply(&[&workload("web", |spec| {
                    spec.restart = with_restart_delays(1, 30, loop_policy).spec.restart;
                    spec.stop.grace = Millis::seconds(3);
                })])),
            }
            let begin = world.now;
            assert_eq!(crash_loop_logs(&world).len(), 2, "{name} {loop_policy:?}");
            // When an applied manifest change starts the exited container, that start counts as the
            // first restart toward the crash-loop limit.
            let tenth = if name == "generation" { 151 } else { 181 };
            let all: Vec<u64> =
                FIRST_NINE_RESTARTS.into_iter().chain([181]).filter(|&at| at <= tenth).collect();
            let (last, before) = all.split_last().unwrap();
            assert_eq!(crash_until(&mut world, begin, last - 1), before, "{name} {loop_policy:?}");
            assert!(!world.stored_record("web").runs.crash_looping, "{name} {loop_policy:?}");
            assert_eq!(crash_until(&mut world, begin, *last), [*last], "{name} {loop_policy:?}");
            assert!(world.stored_record("web").runs.crash_looping, "{name} {loop_policy:?}");
            assert_eq!(crash_loop_logs(&world).len(), 3, "{name} {loop_policy:?}");
        }
        // Ten minutes of container uptime also reset the restart count used to detect crash loops.
        // The restart after the next crash is immediate and counts as the first.
        let mut world = restarted_ten_times(loop_policy);
        world.advance(10 * MINUTE);
        let begin = world.now;
        let expected: Vec<u64> = [0].into_iter().chain(FIRST_NINE_RESTARTS).collect();
        assert_eq!(crash_until(&mut world, begin, 151), expected, "{loop_policy:?}");
        assert!(world.stored_record("web").runs.crash_looping);
    }
}

#[test]
fn restart_history_survives_agent_restart_but_not_reboot() {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 30, CrashLoopPolicy::GiveUp)]);
    for _ in 0..9 {
        world.exit("web", 1);
        world.advance(30_000);
    }
    assert_eq!(world.stored_record("web").runs.restart_history.to_stored().unwrap().1.len(), 9);
    let mut world = world.restart_agent(BOOT);
    world.exit("web", 1);
    world.advance(30_000);
    assert!(world.stored_record("web").runs.crash_looping);
    world.exit("web", 1);
    assert!(is_stuck(&world));
    // After a reboot, a crash-looping workload that the agent had given up on gets one more start
    // attempt.
    world.advance(60_000);
    world.now = 1_000;
    let mut world = world.restart_agent("boot-2");
    assert_eq!(world.state("web"), State::RunningOk);
    world.exit("web", 1);
    assert!(is_stuck(&world));
    world.advance(86_400_000);
    assert!(is_stuck(&world));
}

#[test]
fn crash_looping_workload_restarts_immediately_after_interruption() {
    let mut world = crash_looping_world(CrashLoopPolicy::Retry);
    world.advance(30_000);
    super::engine::kill_engine(&mut world);
    super::engine::revive_engine(&mut world);
    assert_eq!(world.state("web"), State::RunningOk);
    assert!(world.stored_record("web").runs.crash_looping);
}

#[test]
fn clean_exits_count_toward_crash_loop_without_error() {
    let mut world = World::new();
    world.apply(&[&with_restart_delays(1, 30, CrashLoopPolicy::Retry)]);
    for _ in 0..10 {
        world.exit("web", 0);
        world.advance(30_000);
    }
    world.exit("web", 0);
    assert!(is_stuck(&world));
    assert_eq!(world.status_of("web").failures.message, "");
    assert_reason!(
        world.status_of("web"),
        StatusReason::CrashLoop { ref exit, .. } if exit.code() == Some(0)
    );
}
