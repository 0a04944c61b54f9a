//! Exits that are seen late: how long a run lasted is what follows from its end, not from the look.

use super::*;
use crate::domain::declared::WhenStuck;
use crate::domain::health_check::{Check, Health, HealthCheck, Test};

const MINUTE: u64 = 60_000;
/// 56 years.
const YEARS: i64 = 56 * 365 * 86_400_000;

/// A workload that ran for `ran` and ended `late` before that was heard. How long it waits.
fn wait_after(ran: u64, late: u64) -> u64 {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.pass(ran);
    let event = world.end("web", 1);
    world.now += late;
    world.feed(event);
    wait(&world)
}

/// How long `web` waits from now on; 0: it was started at once.
fn wait(world: &World) -> u64 {
    let view = world.view("web");
    let wait = view.next_attempt.map_or(0, |at| at.0 - world.now);
    assert_eq!(view.state == State::RunningOk, wait == 0, "{:?}", view.state);
    wait
}

#[test]
fn a_short_run_is_short_however_late_its_end_is_seen() {
    for late in [0, 1, 29_000, 45_000] {
        assert_eq!(wait_after(0, late), 10_000, "{late}");
        assert_eq!(wait_after(29_999, late), 10_000, "{late}");
        assert_eq!(wait_after(30_000, late), 0, "{late}");
    }
}

/// Some engines note the start of such a run after its end.
#[test]
fn a_process_that_ends_at_once_is_seen_late_too() {
    let mut world = World::new();
    world.fail_next("dies", &[FaultKind::Trouble]);
    world.unanswered.push("inspect");
    world.apply(&[&workload("web", |_| {})]);
    let reading = world.engine.model.all().next().map(FakeContainer::reading).unwrap();
    assert!(reading.ended_at_ns < reading.started_at_ns);
    world.now += 40_000;
    world.answer_late();
    assert_eq!(wait(&world), 10_000);
}

/// After 30 s it counts as one that lasts, and what was before it is forgotten: too soon.
#[test]
fn a_crash_loop_goes_on_where_it_was() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.hold_list = true;
    for delay in [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000] {
        world.pass(1_000);
        let event = world.end("web", 1);
        world.pass(40_000);
        assert_eq!((world.state("web"), &*world.view("web").error_message), (State::RunningOk, ""));
        assert!(world.row("web").current.as_ref().unwrap().proved, "as far as is known");
        world.feed(event);
        assert_eq!(wait(&world), delay);
        world.pass(6_000);
        assert!(!world.row("web").current.as_ref().unwrap().proved);
        world.pass(delay - 6_000);
    }
    // One that does last ends it, whenever its end is seen.
    world.pass(30_000);
    let event = world.end("web", 1);
    world.pass(40_000);
    world.feed(event);
    assert_eq!(wait(&world), 0);
    world.exit("web", 1);
    assert_eq!(wait(&world), 10_000);
}

#[test]
fn an_end_while_no_agent_was_there_counts_from_when_it_was() {
    for (ran, delay) in [(6_000, 10_000), (29_999, 10_000), (30_000, 0)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        world.pass(ran);
        world.end("web", 1);
        world.now += 10 * MINUTE;
        let world = world.restart_agent(BOOT);
        assert_eq!(world.view("web").last_error, "exitCode=1 oomKilled=false");
        assert_eq!(wait(&world), delay, "{ran}");
    }
}

/// What made it stuck is ten minutes of running ago.
#[test]
fn an_end_while_no_agent_was_there_is_no_reason_to_be_stuck_for_ever() {
    let retry = workload("web", |spec| spec.restart.stuck = WhenStuck::Retry);
    for (ran, is_stuck) in [(599_999, true), (600_000, false)] {
        let mut world = World::new();
        world.apply(&[&retry]);
        world.pass(6_000);
        world.store.kept.rows.values_mut().for_each(|row| row.stuck = true);
        world.now += ran - 6_000;
        world.end("web", 1);
        world.now += MINUTE;
        let world = world.restart_agent(BOOT);
        assert_eq!(wait(&world), if is_stuck { 300_000 } else { 0 });
    }
}

/// From 1970 to today, and back.
#[test]
fn a_clock_that_was_set_amid_the_run_does_not_matter() {
    for by in [YEARS, -YEARS, 3_600_000, -3_600_000, 20_000, -20_000] {
        for (ran, delay) in [(29_999, 10_000), (30_000, 0)] {
            let mut world = World::new();
            world.engine.clock_ahead = YEARS;
            world.apply(&[&workload("web", |_| {})]);
            world.pass(10_000);
            world.engine.clock_ahead += by;
            world.pass(ran - 10_000);
            let event = world.end("web", 1);
            world.now += 20_000;
            world.feed(event);
            assert_eq!(wait(&world), delay, "{by} {ran}");
        }
    }
}

/// Forward, a good run looks short, and waits once. Back, a short one is as long as it was seen.
#[test]
fn a_clock_that_is_set_before_the_end_is_seen_costs_a_wait_at_most() {
    for (ran, by, delay) in [
        (30_000, YEARS, 10_000),
        (20_000, YEARS, 10_000),
        (30_000, -YEARS, 0),
        (20_000, -YEARS, 0),
        (5_000, -YEARS, 10_000),
    ] {
        let mut world = World::new();
        world.engine.clock_ahead = YEARS;
        world.apply(&[&workload("web", |_| {})]);
        world.pass(ran);
        let event = world.end("web", 1);
        world.now += 20_000;
        world.engine.clock_ahead += by;
        world.feed(event);
        assert_eq!(wait(&world), delay, "{ran} {by}");
    }
}

/// With a check, what counts is how long it was healthy.
#[test]
fn time_after_the_end_is_not_spent_in_health() {
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    for (healthy, delay) in [(29_999, 10_000), (30_000, 0)] {
        let mut world = World::new();
        world.apply(&[&workload("web", |spec| spec.health_check = Some(check.clone()))]);
        world.pass(5_000);
        world.becomes("web", Health::Healthy);
        world.pass(healthy);
        let event = world.end("web", 1);
        world.now += 40_000;
        world.feed(event);
        assert_eq!(wait(&world), delay);
    }
}
