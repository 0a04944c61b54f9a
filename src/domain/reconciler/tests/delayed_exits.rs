//! Tests container exits that the agent observes late. The agent must compute the container's
//! uptime from the exit time, not from the time of the inspect call.

use super::*;
use crate::domain::runtime::Health;
use crate::domain::spec::{Check, CrashLoopPolicy, HealthCheck, Test};

const MINUTE: u64 = 60_000;
/// 56 years in milliseconds, roughly the jump from 1970 to the present.
const FIFTY_SIX_YEARS_MS: i64 = 56 * 365 * 86_400_000;

/// Returns the restart delay in milliseconds of a workload that ran for `ran_ms` and whose exit
/// event arrived `event_delay_ms` late.
fn restart_delay_after(ran_ms: u64, event_delay_ms: u64) -> u64 {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(ran_ms);
    let event = world.exit_silently("web", 1);
    world.now += event_delay_ms;
    world.feed(event);
    restart_delay(&world)
}

/// Returns the milliseconds until `web` is restarted, or 0 if it was restarted immediately.
fn restart_delay(world: &World) -> u64 {
    let status = world.status_of("web");
    let wait = status.next_attempt.map_or(0, |at| at.0 - world.now);
    assert_eq!(status.state == State::RunningOk, wait == 0, "{:?}", status.state);
    wait
}

#[test]
fn backoff_depends_on_run_duration_not_on_event_delay() {
    for event_delay_ms in [0, 1, 29_000, 45_000] {
        assert_eq!(restart_delay_after(0, event_delay_ms), 10_000, "{event_delay_ms}");
        assert_eq!(restart_delay_after(29_999, event_delay_ms), 10_000, "{event_delay_ms}");
        assert_eq!(restart_delay_after(30_000, event_delay_ms), 0, "{event_delay_ms}");
    }
}

/// For a process that exits immediately, some engines record a start time that is later than the
/// exit time.
#[test]
fn immediate_exit_observed_late_still_backs_off() {
    let mut world = World::new();
    world.fail_next(FaultPoint::ExitAfterStart, &[EngineErrorKind::Transient]);
    world.faults.hanging_calls.push("inspect");
    world.apply(&[&workload("web", |_| {})]);
    let details = world.engine.model.all().next().map(FakeContainer::details).unwrap();
    assert!(details.ended_at_ns < details.started_at_ns);
    world.now += 40_000;
    world.release_responses();
    assert_eq!(restart_delay(&world), 10_000);
}

/// If a container's exit event is more than 30 s late, the agent has already marked the container
/// stable and reset the restart backoff. The late event must undo both.
#[test]
fn late_exit_event_restores_crash_loop_backoff() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.faults.withhold_lists = true;
    for delay in [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000] {
        world.advance(1_000);
        let event = world.exit_silently("web", 1);
        world.advance(40_000);
        assert_eq!(
            (world.state("web"), &*world.status_of("web").failures.message),
            (State::RunningOk, "")
        );
        assert!(
            world.stored_record("web").current.as_ref().unwrap().stable,
            "the run should count as stable until the exit is observed"
        );
        world.feed(event);
        assert_eq!(restart_delay(&world), delay);
        world.advance(6_000);
        assert!(!world.stored_record("web").current.as_ref().unwrap().stable);
        world.advance(delay - 6_000);
    }
    // A container that really ran for 30 s has its restart backoff reset, however late its exit is
    // observed.
    world.advance(30_000);
    let event = world.exit_silently("web", 1);
    world.advance(40_000);
    world.feed(event);
    assert_eq!(restart_delay(&world), 0);
    world.exit("web", 1);
    assert_eq!(restart_delay(&world), 10_000);
}

#[test]
fn exit_while_agent_is_down_uses_actual_run_duration() {
    for (ran_ms, delay) in [(6_000, 10_000), (29_999, 10_000), (30_000, 0)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        world.advance(ran_ms);
        world.exit_silently("web", 1);
        world.now += 10 * MINUTE;
        let world = world.restart_agent(BOOT);
        assert_eq!(world.status_of("web").failures.last_error, "exitCode=1 oomKilled=false");
        assert_eq!(restart_delay(&world), delay, "{ran_ms}");
    }
}

/// A workload no longer counts as crash-looping once its container has run for ten minutes. This
/// applies even if the agent was down for most of that time and missed the container's exit.
#[test]
fn long_run_while_agent_is_down_clears_crash_loop_state() {
    let retry = workload("web", |spec| spec.restart.crash_loop_policy = CrashLoopPolicy::Retry);
    for (ran_ms, is_stuck) in [(599_999, true), (600_000, false)] {
        let mut world = World::new();
        world.apply(&[&retry]);
        world.advance(6_000);
        world.store.durable.rows.values_mut().for_each(|row| row.runs.crash_looping = true);
        world.now += ran_ms - 6_000;
        world.exit_silently("web", 1);
        world.now += MINUTE;
        let world = world.restart_agent(BOOT);
        assert_eq!(restart_delay(&world), if is_stuck { 300_000 } else { 0 });
    }
}

/// The restart backoff must not change when the wall clock jumps forward or backward while the
/// container runs, even by as much as from 1970 to the present.
#[test]
fn clock_jump_during_run_does_not_affect_backoff() {
    for jump_ms in [FIFTY_SIX_YEARS_MS, -FIFTY_SIX_YEARS_MS, 3_600_000, -3_600_000, 20_000, -20_000]
    {
        for (ran_ms, delay) in [(29_999, 10_000), (30_000, 0)] {
            let mut world = World::new();
            world.engine.clock_ahead = FIFTY_SIX_YEARS_MS;
            world.apply(&[&workload("web", |_| {})]);
            world.advance(10_000);
            world.engine.clock_ahead += jump_ms;
            world.advance(ran_ms - 10_000);
            let event = world.exit_silently("web", 1);
            world.now += 20_000;
            world.feed(event);
            assert_eq!(restart_delay(&world), delay, "{jump_ms} {ran_ms}");
        }
    }
}

/// Tests a wall clock jump between a container's exit and the event that reports the exit. After a
/// forward jump, the agent underestimates the container's uptime, which causes at most one extra
/// restart delay. After a backward jump, the agent counts the uptime until the moment it saw the
/// exit.
#[test]
fn clock_jump_before_exit_is_observed_costs_at_most_one_delay() {
    for (ran_ms, jump_ms, delay) in [
        (30_000, FIFTY_SIX_YEARS_MS, 10_000),
        (20_000, FIFTY_SIX_YEARS_MS, 10_000),
        (30_000, -FIFTY_SIX_YEARS_MS, 0),
        (20_000, -FIFTY_SIX_YEARS_MS, 0),
        (5_000, -FIFTY_SIX_YEARS_MS, 10_000),
    ] {
        let mut world = World::new();
        world.engine.clock_ahead = FIFTY_SIX_YEARS_MS;
        world.apply(&[&workload("web", |_| {})]);
        world.advance(ran_ms);
        let event = world.exit_silently("web", 1);
        world.now += 20_000;
        world.engine.clock_ahead += jump_ms;
        world.feed(event);
        assert_eq!(restart_delay(&world), delay, "{ran_ms} {jump_ms}");
    }
}

/// For a workload with a health check, stability depends on how long the container was healthy
/// before it exited.
#[test]
fn time_after_exit_does_not_count_as_healthy() {
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    for (healthy_ms, delay) in [(29_999, 10_000), (30_000, 0)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |spec| spec.health_check = Some(check.clone()))]);
        world.advance(5_000);
        world.set_health("web", Health::Healthy);
        world.advance(healthy_ms);
        let event = world.exit_silently("web", 1);
        world.now += 40_000;
        world.feed(event);
        assert_eq!(restart_delay(&world), delay);
    }
}
