//! Limits that are changed on what runs.

use super::*;
use crate::domain::effect::Refusal;
use crate::limits::UPDATE_WAITS_MS;

const MIB: u64 = 1 << 20;

fn limited(mib: u64) -> Arc<Declared> {
    workload("web", |spec| spec.resources.memory_bytes = Some(mib * MIB))
}

/// What the engine limits the container to.
fn memory(world: &World) -> u64 {
    let id = world.container("web");
    let made = world.engine.model.all().find(|made| made.id == id).unwrap();
    made.limits.memory_bytes.unwrap_or_default() / MIB
}

fn set(world: &mut World, mib: u64) -> Answer {
    let row = world.row("web");
    let request = Request::Limit(row.uid.clone(), row.generation, limited(mib));
    world.ask(request)
}

#[test]
fn other_limits_keep_the_container_and_reach_it_at_once() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    let made = world.container("web");
    world.engine.calls.clear();
    assert_eq!(world.apply(&[&limited(32)]), [(2, Change::Kept)]);
    assert_eq!((world.container("web"), memory(&world)), (made, 32));
    assert_eq!(world.engine.calls, ["limit"]);
    assert_eq!(world.view("web").observed_generation, 2);
    // Nothing is left to do, also for an agent that comes after it.
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    world.pass(120_000);
    assert_eq!(world.count("limit"), 0);
}

#[test]
fn what_does_not_run_has_them_before_it_does() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.verb("web", Verb::Stop);
    world.pass(20_000);
    world.apply(&[&limited(32)]);
    assert_eq!((memory(&world), world.view("web").observed_generation), (64, 2));
    world.engine.calls.clear();
    world.verb("web", Verb::Start);
    assert_eq!(memory(&world), 32);
    assert_eq!(world.engine.calls[..2], ["limit", "start"]);
    // Some engines forget that at its end.
    world.exit("web", 1);
    world.pass(20_000);
    assert_eq!(world.count("limit"), 2);
}

#[test]
fn limits_that_are_refused_leave_row_and_container_as_they_were() {
    for kind in [FaultKind::Refused, FaultKind::Trouble] {
        let mut world = World::new();
        world.apply(&[&limited(64)]);
        let made = world.container("web");
        world.fail_next("limit", &[kind]);
        assert!(matches!(set(&mut world, 1), Answer::Applied(..)));
        let view = world.view("web");
        assert_eq!((view.generation, view.observed_generation), (3, 3), "{kind:?}");
        assert_eq!((&view.failed_update, &*view.error_message), (&None, ""));
        assert!(view.last_error.contains(&format!("{kind:?}")), "{}", view.last_error);
        assert_eq!(world.row("web").declared, limited(64));
        assert_eq!(world.row("web").undo, None);
        assert_eq!((world.container("web"), memory(&world)), (made, 64));
        world.engine.calls.clear();
        world.pass(7_200_000);
        assert_eq!(world.count("limit"), 0, "{kind:?}");
    }
}

#[test]
fn a_manifest_that_asks_for_refused_limits_stays_declared_and_is_tried_again() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.fail_next("limit", &[FaultKind::Trouble]);
    world.apply(&[&limited(1)]);
    let view = world.view("web");
    assert_eq!((view.generation, view.observed_generation), (2, 1));
    assert_eq!((memory(&world), world.state("web")), (64, State::RunningOk));
    world.pass(UPDATE_WAITS_MS[0]);
    assert_eq!((memory(&world), world.view("web").observed_generation), (1, 2));
    assert_eq!(world.view("web").failed_update, None);
    assert_eq!(world.view("web").error_message, "");
}

/// The answer is lost, and the agent may die before it asks again.
#[test]
fn limits_in_doubt_are_given_again() {
    for dies in [false, true] {
        let mut world = World::new();
        world.apply(&[&limited(64)]);
        world.fail_next("limit", &[FaultKind::Timeout]);
        world.apply(&[&limited(32)]);
        assert_eq!(world.view("web").observed_generation, 1);
        if dies {
            world.crash();
            world.begin_agent();
            world.meet_engine();
        }
        // Wanted is again what the row says that it had.
        world.apply(&[&limited(64)]);
        world.pass(60_000);
        assert_eq!((memory(&world), world.view("web").observed_generation), (64, 3), "{dies}");
    }
}

#[test]
fn a_paused_workload_is_limited_and_a_set_is_only_for_what_is_declared_now() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    let uid = world.row("web").uid.clone();
    let answer = world.ask(Request::Limit(uid.clone(), 7, limited(32)));
    assert!(matches!(answer, Answer::Refused(Refusal::Conflict(_))), "{answer:?}");
    let answer = world.ask(Request::Limit(Uid::new("gone"), 1, limited(32)));
    assert!(matches!(answer, Answer::Refused(Refusal::NotFound(_))), "{answer:?}");
    let made = world.container("web");
    world.engine.find_mut(made.as_str()).phase = Phase::Paused;
    world.pass(120_000);
    assert!(matches!(set(&mut world, 32), Answer::Applied(..)));
    assert_eq!(memory(&world), 32);
}

#[test]
fn where_containers_run_once_the_next_one_is_made_with_them() {
    let mut world = World::once();
    world.apply(&[&limited(64)]);
    set(&mut world, 32);
    assert_eq!(memory(&world), 32);
    world.exit("web", 1);
    world.pass(20_000);
    assert_eq!(memory(&world), 32);
    assert_eq!(world.count("limit"), 1);
}

/// The engine refuses what it is sent and what it had, and is not asked again and again.
#[test]
fn an_engine_that_takes_no_limits_is_left_in_peace() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.fail_next("limit", &[FaultKind::Trouble; 100]);
    world.apply(&[&limited(32)]);
    world.pass(120_000);
    assert_eq!((world.state("web"), world.count("limit")), (State::RunningOk, 2));
    world.pass(86_400_000);
    assert!(world.count("limit") < 80, "{}", world.count("limit"));

    // The same where nobody declared anything, and others need its processors.
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.fail_next("limit", &[FaultKind::Refused; 100]);
    world.apply(&[&workload("plc", |spec| {
        (spec.resources.cpus_milli, spec.resources.cpu_bind) = (Some(1_000), true);
    })]);
    world.pass(120_000);
    assert_eq!(world.count("limit"), 1);
    assert_eq!(world.view("web").failed_update, None);
}

#[test]
fn limits_that_are_set_do_not_wait_for_an_engine_that_was_left_in_peace() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.fail_next("limit", &[FaultKind::Refused]);
    set(&mut world, 1);
    assert!(world.view("web").last_error.starts_with("generation 2 was refused: "));
    // It refuses those of before, too.
    world.fail_next("limit", &[FaultKind::Refused; 2]);
    set(&mut world, 1);
    assert_eq!(world.row("web").declared, limited(64));
    set(&mut world, 32);
    assert_eq!(memory(&world), 32);
}

#[test]
fn refused_limits_keep_nobody_from_running() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.verb("web", Verb::Stop);
    world.pass(20_000);
    set(&mut world, 1);
    world.fail_next("limit", &[FaultKind::Refused; 2]);
    world.verb("web", Verb::Start);
    // It runs, and then what was declared before is declared again.
    assert_eq!((world.state("web"), memory(&world)), (State::RunningOk, 64));
    assert_eq!(world.row("web").declared, limited(64));
}

#[test]
fn limits_that_nobody_wants_any_more_are_no_failure_of_later_ones() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    world.unanswered.push("limit");
    world.fail_next("limit", &[FaultKind::Refused]);
    set(&mut world, 1);
    set(&mut world, 2);
    world.answer_late();
    assert_eq!((memory(&world), world.row("web").declared.clone()), (2, limited(2)));
}

/// The rules for what a container is made from were others, and its row knows of no limits.
#[test]
fn an_upgrade_changes_nothing_of_what_runs() {
    let mut world = World::new();
    world.apply(&[&limited(64)]);
    let other = workload("web", |spec| {
        spec.resources.memory_bytes = Some(64 * MIB);
        spec.stop.grace = Span::seconds(3);
    });
    world.apply(&[&other]);
    world.pass(60_000);
    let made = world.container("web");
    for row in world.store.kept.rows.values_mut() {
        let current = row.current.as_mut().unwrap();
        current.spec_hash = crate::domain::names::SpecHash::new("1-0123");
        current.given = Default::default();
    }
    let mut world = world.restart_agent(BOOT);
    world.engine.calls.clear();
    world.pass(120_000);
    assert_eq!((world.container("web"), memory(&world)), (made, 64));
    let changes = world.engine.calls.iter().filter(|call| !["list", "inspect"].contains(&&***call));
    assert_eq!(changes.count(), 0, "{:?}", world.engine.calls);
    set(&mut world, 32);
    assert_eq!((world.count("limit"), memory(&world)), (1, 32));
}
