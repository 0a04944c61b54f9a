//! Tests jumps of the wall clock while the device runs, from 1970 to the present and back.

use super::*;
use crate::domain::spec::CrashLoopPolicy;

/// 56 years in milliseconds, roughly the jump from 1970 to the present.
const FIFTY_SIX_YEARS_MS: i64 = 56 * 365 * 86_400_000;
const JUMPS_MS: [i64; 2] = [FIFTY_SIX_YEARS_MS, -FIFTY_SIX_YEARS_MS];

/// Returns a test world whose wall clock can jump by `jump_ms` without going below 1970.
fn world_for_jump(jump_ms: i64) -> World {
    let mut world = World::new();
    world.engine.clock_ahead = if jump_ms < 0 { FIFTY_SIX_YEARS_MS } else { 0 };
    world.feed(Event::Deadline);
    world.logs.clear();
    world
}

fn jump_clock(world: &mut World, jump_ms: i64) {
    world.engine.clock_ahead += jump_ms;
}

/// Simulates an hour in which the workload `web` crashes after every start. Returns the start times
/// in elapsed seconds on the boot clock.
fn crash_loop_start_times(
    world: &mut World,
    mut each_second: impl FnMut(&mut World, u64),
) -> Vec<u64> {
    let mut times = Vec::new();
    for second in 0..3_600 {
        each_second(world, second);
        let before = world.call_count("start");
        world.advance(1_000);
        if world.call_count("start") > before {
            times.push(second);
            world.exit("web", 1);
        }
    }
    times
}

#[test]
fn b77_clock_jump_does_not_move_deadlines() {
    let looping = workload("web", |spec| {
        spec.restart.delay = Millis(1_000);
        spec.restart.max_delay = Millis(30_000);
        spec.restart.crash_loop_policy = CrashLoopPolicy::Retry;
    });
    let crash_loop = |jump_ms: i64| {
        let mut world = world_for_jump(jump_ms);
        world.apply(&[&looping]);
        world.exit("web", 1);
        let times = crash_loop_start_times(&mut world, |world, second| {
            if second % 100 == 50 {
                jump_clock(world, if second % 200 == 50 { jump_ms } else { -jump_ms });
            }
        });
        let status = world.status_of("web");
        (times, status.failures.restart_count, status.runtime_state, status.next_attempt)
    };
    let baseline = crash_loop(0);
    assert!(baseline.0.len() > 10, "{baseline:?}");
    for jump_ms in JUMPS_MS {
        assert_eq!(crash_loop(jump_ms), baseline, "{jump_ms}");
    }
}

#[test]
fn clock_jump_does_not_affect_grace_stability_or_idling() {
    for jump_ms in JUMPS_MS {
        let mut world = world_for_jump(jump_ms);
        world.apply(&[&workload("web", |_| {}), &workload("slow", |_| {})]);
        world.exit("web", 1);
        world.advance(10_000);
        assert_eq!(world.state("web"), State::RunningOk);
        // The agent sends SIGKILL 10 s after a container's stop signal, regardless of the wall
        // clock.
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
        world.request_action("slow", WorkloadAction::Stop);
        jump_clock(&mut world, jump_ms);
        world.advance(9_999);
        assert_eq!(world.call_count("SIGKILL"), 0);
        world.advance(1);
        assert_eq!(world.call_count("SIGKILL"), 1);
        world.advance(19_999);
        assert_ne!(
            world.status_of("web").failures.message,
            "",
            "the error should remain after 29.999 s of running"
        );
        world.advance(1);
        assert_eq!(world.status_of("web").failures.message, "");
        world.engine.calls.clear();
        let commits = world.store.commits;
        jump_clock(&mut world, -jump_ms);
        world.advance(6_000);
        let rows = world.store.durable.rows.clone();
        jump_clock(&mut world, jump_ms);
        world.advance(3_594_000);
        assert_eq!(world.engine.calls.len(), 60, "expected one list call per minute");
        assert_eq!(
            (&world.store.durable.rows, world.status_of("web").failures.restart_count),
            (&rows, 1)
        );
        assert!(world.store.commits <= commits + 1);
    }
}

#[test]
fn runs_are_identified_correctly_across_clock_jumps() {
    for jump_ms in JUMPS_MS {
        let mut world = world_for_jump(jump_ms);
        world.apply(&[&workload("web", |_| {})]);
        world.advance(31_000);
        jump_clock(&mut world, jump_ms);
        let mut world = world.restart_agent(BOOT);
        assert_eq!(world.engine.calls, ["list"], "the running container should not be inspected");
        assert_eq!(
            (world.state("web"), world.status_of("web").failures.restart_count),
            (State::RunningOk, 0)
        );
        world.advance(120_000);
        // After a backward clock jump, a restarted container reports a start time that is earlier
        // than its previous start time.
        world.exit("web", 1);
        assert_eq!(
            (world.state("web"), world.status_of("web").failures.restart_count),
            (State::RunningOk, 1)
        );
        world.exit("web", 1);
        world.advance(10_000);
        assert_eq!(
            (world.state("web"), world.status_of("web").failures.restart_count),
            (State::RunningOk, 2)
        );
    }
}

#[test]
fn b79_clock_jump_is_logged_once_and_slewing_is_not() {
    let mut world = world_for_jump(-1);
    world.apply(&[&workload("web", |_| {})]);
    let jumps_logged =
        |world: &World| world.logs.iter().filter(|l| l.contains("wall clock")).count();
    for _ in 0..100 {
        jump_clock(&mut world, 500);
        world.advance(1_000);
    }
    assert_eq!(jumps_logged(&world), 0);
    jump_clock(&mut world, -FIFTY_SIX_YEARS_MS / 2);
    world.advance(200_000);
    assert_eq!(jumps_logged(&world), 1);
    assert!(world.logs.iter().any(|line| line.contains("back by 10220 days")), "{:?}", world.logs);
    jump_clock(&mut world, 31_000);
    world.advance(200_000);
    assert_eq!(jumps_logged(&world), 2);
    // Suspending the device for a day advances both the boot clock and the wall clock, so it is not
    // a jump.
    world.now += 86_400_000;
    world.advance(200_000);
    assert_eq!(jumps_logged(&world), 2);
}

#[test]
fn b76_pull_that_failed_in_1970_is_retried_when_clock_is_set() {
    let mut world = world_for_jump(1);
    world.engine.missing_images.push("image:1".to_owned());
    world.fail_next(FaultPoint::Pull, &[EngineErrorKind::Transient; 6]);
    world.apply(&[&workload("web", |_| {})]);
    world.advance(200_000);
    let attempts = world.call_count("pull");
    let next = world.status_of("web").next_attempt.expect("a retry should be scheduled");
    assert!(next.since(BootInstant(world.now)) > Millis(60_000), "{next:?}");
    world.engine.faults.clear();
    jump_clock(&mut world, FIFTY_SIX_YEARS_MS);
    world.advance(60_000);
    assert_eq!((world.call_count("pull"), world.state("web")), (attempts + 1, State::RunningOk));
    assert_eq!(world.status_of("web").failures.restart_count, 0);
}
