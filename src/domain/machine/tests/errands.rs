//! What somebody runs and waits for.

use super::*;

use crate::domain::effect::Refusal;
use crate::domain::errand::Errand;
use crate::domain::fault::PullTrouble;
use crate::limits::{RUN_KEPT_MS, RUN_TRIES};

const GOES: Errand = Errand { removes: true, timeout: None, is_late: false };

fn job(name: &str) -> Arc<Declared> {
    policy(name, RestartPolicy::Never)
}

fn try_run(world: &mut World, declared: &Arc<Declared>, uid: &str, errand: Errand) -> Answer {
    world.ask(Request::Run(declared.clone(), Uid::new(uid), errand))
}

/// Runs `name`, which has to be new.
fn run(world: &mut World, name: &str, errand: Errand) {
    match try_run(world, &job(name), name, errand) {
        Answer::Applied(applied, _) => assert_eq!(applied[0].change, Change::Created),
        other => panic!("{other:?}"),
    }
}

fn limited(ms: u64) -> Errand {
    Errand { timeout: Some(Span(ms)), ..Errand::default() }
}

#[test]
fn it_goes_a_while_after_its_end_and_not_before() {
    for code in [0, 7] {
        let mut world = World::new();
        run(&mut world, "job", GOES);
        world.pass(200_000);
        world.exit("job", code);
        world.pass(RUN_KEPT_MS - 1);
        assert_eq!((world.view("job").exit_code, world.count("start")), (Some(code), 1));
        world.pass(1);
        assert!(world.views.is_empty() && world.store.kept.rows.is_empty());
        assert!(world.engine.model.containers.is_empty(), "{:?}", world.engine.model.containers);
    }
}

#[test]
fn it_goes_too_when_somebody_stops_it() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    world.verb("job", Verb::Stop);
    assert_eq!(world.state("job"), State::StoppedOk);
    world.pass(RUN_KEPT_MS);
    assert!(world.views.is_empty());
}

#[test]
fn without_that_it_stays_like_any_job() {
    let mut world = World::new();
    run(&mut world, "job", Errand::default());
    world.exit("job", 7);
    world.pass(10 * RUN_KEPT_MS);
    assert_eq!(
        (world.state("job"), world.view("job").exit_code),
        (State::FailedExecFailed, Some(7))
    );
}

#[test]
fn an_agent_that_comes_back_gives_whoever_waits_as_much_time_again() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    world.exit("job", 7);
    world.pass(RUN_KEPT_MS - 1);
    world.crash();
    world.pass(RUN_KEPT_MS - 1);
    assert_eq!(world.view("job").exit_code, Some(7));
    world.pass(1);
    assert!(world.views.is_empty() && world.engine.model.containers.is_empty());
}

#[test]
fn a_store_that_fails_is_asked_again_and_not_without_a_pause() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    world.exit("job", 0);
    world.pass(10_000);
    world.store.fails = true;
    world.pass(RUN_KEPT_MS);
    assert_eq!(world.state("job"), State::SucceededOk);
    world.store.fails = false;
    world.pass(10_000);
    assert!(world.views.is_empty());
}

#[test]
fn asked_for_twice_it_runs_once_and_takes_nobodys_place() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    let again = try_run(&mut world, &job("job"), "job", GOES);
    let Answer::Applied(applied, _) = again else { panic!("{again:?}") };
    assert_eq!(applied[0].change, Change::Unchanged);
    let other = try_run(&mut world, &job("job"), "another", GOES);
    assert!(matches!(other, Answer::Refused(Refusal::Conflict(_))), "{other:?}");
    let service = try_run(&mut world, &workload("web", |_| {}), "web", GOES);
    assert!(matches!(service, Answer::Refused(Refusal::Manifest(_))), "{service:?}");
    assert_eq!((world.count("create"), world.views.len()), (1, 1));
}

#[test]
fn what_runs_for_too_long_is_stopped_and_ends_with_124() {
    let mut world = World::new();
    run(&mut world, "job", limited(60_000));
    world.pass(59_999);
    assert_eq!((world.state("job"), world.count("SIG")), (State::RunningOk, 0));
    world.pass(1);
    assert_eq!(world.state("job"), State::FailedExecFailed);
    let view = world.view("job");
    assert_eq!(view.exit_code, Some(124));
    assert_eq!(view.exit_error, "it ran for longer than 60s and was stopped");
    world.pass(600_000);
    assert_eq!(world.count("start"), 1);
    // Somebody wants it to run again, with as much time.
    world.verb("job", Verb::Start);
    world.pass(59_999);
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 3);
    assert_eq!(world.view("job").exit_code, Some(3));
}

#[test]
fn the_time_is_kept_over_a_crash_of_the_agent() {
    let mut world = World::new();
    run(&mut world, "job", limited(60_000));
    world.pass(30_000);
    world.crash();
    world.pass(29_999);
    assert_eq!(world.state("job"), State::RunningOk);
    world.pass(1);
    assert_eq!(world.view("job").exit_code, Some(124));
}

#[test]
fn a_start_that_is_refused_is_its_end() {
    let table = [
        ("start", FaultKind::Refused, 127),
        ("create", FaultKind::Refused, 125),
        ("create", FaultKind::HostPath, 125),
        ("pull", FaultKind::Pull(PullTrouble::NotFound), 125),
    ];
    for (word, kind, code) in table {
        let mut world = World::new();
        if word == "pull" {
            world.engine.missing_images.push("image:1".to_owned());
        }
        world.fail_next(word, &[kind]);
        run(&mut world, "job", GOES);
        let (state, view) = (world.state("job"), world.view("job"));
        assert_eq!((state, view.exit_code), (State::FailedExecFailed, Some(code)), "{word}");
        assert!(!view.exit_error.is_empty());
        world.cut_power();
        world.crash();
        assert_eq!(world.view("job").exit_code, Some(code), "{word}");
        world.pass(RUN_KEPT_MS - 1);
        assert_eq!(world.running(), 0, "{word}");
        world.pass(1);
        assert!(world.views.is_empty() && world.engine.model.containers.is_empty(), "{word}");
    }
}

#[test]
fn trouble_that_may_pass_is_tried_again_and_not_for_ever() {
    let trouble = [FaultKind::Trouble; RUN_TRIES as usize];
    let mut world = World::new();
    world.fail_next("start", &trouble[1..]);
    run(&mut world, "job", Errand::default());
    world.pass(60_000);
    assert_eq!(world.state("job"), State::RunningOk);

    let mut world = World::new();
    world.fail_next("start", &trouble);
    run(&mut world, "job", Errand::default());
    world.pass(600_000);
    assert_eq!(world.view("job").exit_code, Some(125));
}

#[test]
fn a_power_cut_has_it_run_again() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    world.pass(10_000);
    world.cut_power();
    world.crash();
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 7);
    assert_eq!(world.view("job").exit_code, Some(7));
}

#[test]
fn a_mount_that_comes_late_after_a_power_cut_is_waited_for() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    world.pass(10_000);
    world.cut_power();
    world.fail_next("start", &[FaultKind::HostPath; 2]);
    world.crash();
    assert_eq!(world.state("job"), State::PendingWaitingToStart);
    world.pass(60_000);
    assert_eq!(world.state("job"), State::RunningOk);
    world.exit("job", 7);
    assert_eq!(world.view("job").exit_code, Some(7));
}

#[test]
fn rebuilt_it_has_as_much_time_again() {
    // Also when that is asked for while it is stopped for its time.
    for stubborn in [vec![], vec!["job"]] {
        let mut world = World::new();
        let was_running = stubborn.len();
        world.engine.stubborn = stubborn;
        run(&mut world, "job", limited(60_000));
        world.pass(60_000);
        assert_eq!(world.running(), was_running);
        world.verb("job", Verb::Rebuild);
        world.pass(50_000);
        assert_eq!(world.state("job"), State::RunningOk);
        world.exit("job", 3);
        assert_eq!(world.view("job").exit_code, Some(3));
    }
}

#[test]
fn deployed_it_stays_whatever_its_manifest_says() {
    for manifest in [job("job"), policy("job", RestartPolicy::Always)] {
        let mut world = World::new();
        run(&mut world, "job", GOES);
        assert!(world.view("job").is_errand);
        let (generation, change) = world.apply(&[&manifest])[0];
        assert_ne!(change, Change::Unchanged);
        assert_eq!(generation, world.view("job").generation);
        assert!(!world.view("job").is_errand);
        world.exit("job", 0);
        world.pass(2 * RUN_KEPT_MS);
        assert_eq!(world.views.len(), 1);
    }
}

#[test]
fn a_deploy_that_prunes_leaves_it_alone() {
    let mut world = World::new();
    run(&mut world, "job", GOES);
    let Request::Apply(apply) = world.request(&[&workload("web", |_| {})]) else { panic!() };
    world.ask(Request::Apply(Apply { prune: true, ..apply }));
    assert_eq!(world.state("job"), State::RunningOk);
}

#[test]
fn ten_thousand_leave_nothing() {
    let mut world = World::new();
    let mut sizes = Vec::new();
    for round in 0..1_000 {
        let names: Vec<_> = (0..10).map(|number| format!("job-{round}-{number}")).collect();
        names.iter().for_each(|name| run(&mut world, name, GOES));
        names.iter().for_each(|name| world.exit(name, 0));
        world.pass(RUN_KEPT_MS + 60_000);
        assert!(world.views.is_empty() && world.store.kept.rows.is_empty());
        assert!(world.engine.model.containers.is_empty(), "{:?}", world.engine.model.containers);
        if round % 100 == 99 {
            // All that the machine remembers is in this text.
            sizes.push(format!("{:?}", world.machine).len());
        }
    }
    assert!(sizes[9] < sizes[0] + sizes[0] / 10, "{sizes:?}");
}
