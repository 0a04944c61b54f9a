//! What else happens while one workload waits for another.

use super::*;
use crate::domain::health_check::{Check, Health, HealthCheck, Test};
use crate::domain::machine::tests::engine::kill_engine;
use crate::domain::machine::tests::states::replace_engine_of;

use Condition::{Healthy, Running, Succeeded};

const MINUTE: u64 = 60_000;

fn deeds(world: &World) -> Vec<String> {
    let told = world.transitions.iter().map(|t| {
        format!("{} {:?} [{}]", t.key.strip_prefix("default/").unwrap_or(""), t.to, t.info)
    });
    told.collect()
}

/// Nobody waits for anybody any more, nor is marked as if it did.
pub(super) fn check_settled(world: &World) {
    for w in world.machine.workloads.values() {
        let key = &w.record.declared.key;
        let l = &w.links;
        assert!(l.makes_way.is_empty(), "{key} makes_way");
        assert!(l.follows.is_empty(), "{key} follows");
        assert!(l.followers.is_empty(), "{key} followers");
        assert!(l.held_by.is_empty(), "{key} held_by");
        assert!(l.waits_for.is_empty(), "{key} waits_for {:?}", l.waits_for);
        assert!(l.excused_at.is_none(), "{key} excused_at");
    }
}

fn world_of(all: &[Arc<Declared>]) -> World {
    let mut world = World::new();
    world.apply(&all.iter().collect::<Vec<_>>());
    world.pass(MINUTE);
    assert_eq!(world.running(), all.len());
    world.transitions.clear();
    world
}

#[test]
fn two_updates_share_who_depends_on_both() {
    let mut world = world_of(&[
        plain("a1"),
        plain("a2"),
        needs("b", &[("a1", Running)]),
        needs("d", &[("a2", Running)]),
        needs("c", &[("b", Running), ("d", Running)]),
    ]);
    for _ in 0..4 {
        world.exit("b", 1);
        world.pass(41_000);
    }
    world.exit("b", 1);
    world.transitions.clear();
    world.engine.stubborn.push("c");
    world.apply(&[&image(&plain("a1"), 2), &image(&plain("a2"), 2)]);
    world.pass(15_000);
    assert_eq!(world.view("a1").observed_generation, 2, "{:#?}", deeds(&world));
    assert_eq!(world.view("a2").observed_generation, 2, "{:#?}", deeds(&world));
    world.pass(10 * MINUTE);
    assert_eq!(world.running(), 5);
    check_settled(&world);
}

#[test]
fn all_images_are_here_before_anybody_is_stopped() {
    let (db, web) = (plain("db"), needs("web", &[("db", Running)]));
    let mut world = world_of(&[db.clone(), web.clone()]);
    world.engine.missing_images.push("image:2".to_owned());
    world.unanswered.push("pull");
    world.apply(&[&image(&db, 3), &image(&web, 2)]);
    world.pass(30_000);
    world.engine.missing_images.clear();
    world.answer_late();
    world.pass(5 * MINUTE);
    let stops =
        world.transitions.iter().filter(|t| t.to == State::RunningOk && t.key.contains("web"));
    assert_eq!(stops.count(), 1, "{:#?}", deeds(&world));
    assert_eq!(world.running(), 2);
    check_settled(&world);
}

#[test]
fn what_is_removed_or_stopped_amid_its_update_lets_the_others_go() {
    for verb in [Verb::Remove, Verb::RemoveNow, Verb::Stop] {
        let (db, web) = (plain("db"), needs("web", &[("db", Running)]));
        let mut world = world_of(&[db.clone(), web.clone()]);
        world.engine.stubborn.push("web");
        world.apply(&[&image(&db, 2)]);
        world.pass(5_000);
        world.verb("db", verb.clone());
        world.pass(3 * MINUTE);
        assert_eq!(world.state("web"), State::RunningOk, "{verb:?} {:#?}", deeds(&world));
        check_settled(&world);
    }
}

#[test]
fn a_start_by_hand_waits_again_after_an_update() {
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    let db = workload("db", |spec| spec.health_check = Some(check.clone()));
    let mut world = World::new();
    world.apply(&[&db, &needs("web", &[("db", Healthy)])]);
    world.becomes("db", Health::Healthy);
    world.pass(MINUTE);
    world.apply(&[&image(&db, 2)]);
    world.pass(10_000);
    assert_eq!(world.state("web"), State::PendingWaitingToStart);
    world.verb("web", Verb::Stop);
    world.pass(10 * MINUTE);
    world.verb("db", Verb::Stop);
    world.verb("web", Verb::Start);
    world.pass(1_000);
    assert_eq!(world.state("web"), State::PendingWaitingToStart, "{:#?}", deeds(&world));
}

#[test]
fn what_has_finished_is_not_touched_by_an_update() {
    for mut world in [World::new(), World::once()] {
        let job = |name, code: i32, policy| {
            (
                workload(name, |spec| {
                    need(spec, "db", Running);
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
        world.apply(&[&plain("db"), &jobs[0].0, &jobs[1].0, &jobs[2].0]);
        for (job, code) in &jobs {
            world.exit(job.key.name.as_str(), *code);
        }
        world.apply(&[&needs("after", &[("good", Succeeded)])]);
        world.pass(MINUTE);
        world.transitions.clear();
        world.engine.stubborn.push("db");
        world.apply(&[&image(&plain("db"), 2)]);
        world.pass(5 * MINUTE);
        let others: Vec<_> = world.transitions.iter().filter(|t| t.key != "default/db").collect();
        assert!(others.is_empty(), "{:#?}", deeds(&world));
        check_settled(&world);
    }
}

#[test]
fn who_was_stopped_says_for_which_update() {
    let (w1, w2) = (needs("w1", &[("db", Running)]), needs("w2", &[("db", Running)]));
    let mut world = world_of(&[plain("db"), w1, w2]);
    world.engine.stubborn.push("w2");
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(2_000);
    let view = world.view("w1");
    assert_eq!(
        (view.state, view.info.as_str()),
        (State::PendingWaitingToStart, "waits for the update of default/db")
    );
}

#[test]
fn who_does_not_depend_on_it_any_more_goes_on() {
    let (w1, w2) = (needs("w1", &[("db", Running)]), needs("w2", &[("db", Running)]));
    let mut world = world_of(&[plain("db"), w1, w2]);
    world.engine.stubborn.push("w2");
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(2_000);
    world.apply(&[&plain("w1")]);
    world.pass(5 * MINUTE);
    assert_eq!(world.running(), 3, "{:#?}", deeds(&world));
    check_settled(&world);
}

#[test]
fn an_update_that_comes_to_wait_for_others_keeps_nobody_down() {
    let (w1, w2) = (needs("w1", &[("db", Running)]), needs("w2", &[("db", Running)]));
    let mut world = world_of(&[plain("db"), w1, w2]);
    world.engine.stubborn.push("w2");
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(2_000);
    assert_eq!(world.state("w1"), State::PendingWaitingToStart);
    world.apply(&[&image(&needs("db", &[("migrate", Succeeded)]), 3)]);
    world.pass(5 * MINUTE);
    assert_eq!(world.running(), 3, "{:#?}", deeds(&world));
}

#[test]
fn an_update_that_awaits_a_job_keeps_nobody_down() {
    let job = workload("job", |spec| {
        need(spec, "db1", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let web = needs("web", &[("db1", Running), ("db2", Running)]);
    let mut world = world_of(&[plain("db1"), plain("db2"), job, web]);
    world.engine.stubborn.push("web");
    world.apply(&[&image(&plain("db1"), 2)]);
    world.apply(&[&image(&plain("db2"), 2)]);
    world.pass(5 * MINUTE);
    assert_eq!(world.state("web"), State::RunningOk, "{:#?}", deeds(&world));
    assert_eq!(world.view("db2").observed_generation, 2);
    world.exit("job", 0);
    world.pass(5 * MINUTE);
    assert_eq!(world.view("db1").observed_generation, 2);
    assert_eq!(world.running(), 3);
    check_settled(&world);
}

#[test]
fn stopped_alone_it_does_not_wait_whatever_was_before() {
    let mut world = world_of(&[plain("db"), needs("web", &[("db", Running)])]);
    let uid = world.view("db").uid.clone();
    world.ask(Request::Cascade(Verb::Stop, uid));
    world.pass(MINUTE);
    world.verb("db", Verb::Start);
    world.verb("web", Verb::Start);
    world.pass(MINUTE);
    world.engine.stubborn.push("web");
    world.verb("web", Verb::Stop);
    world.verb("db", Verb::Stop);
    assert_eq!(world.state("db"), State::StoppedOk);
}

#[test]
fn a_cascade_goes_on_beyond_a_removal_that_waits() {
    let mut world =
        world_of(&[plain("a"), needs("b", &[("a", Running)]), needs("c", &[("b", Running)])]);
    world.verb("b", Verb::Remove);
    let uid = world.view("a").uid.clone();
    world.ask(Request::Cascade(Verb::Remove, uid));
    world.pass(MINUTE);
    assert_eq!(world.views.len(), 0, "{:#?}", deeds(&world));
}

#[test]
fn a_migration_that_failed_is_no_success_of_the_one_before() {
    for policy in [RestartPolicy::Never, RestartPolicy::OnFailure] {
        for mut world in [World::new(), World::once()] {
            world.engine.mortal_images.insert("job:1".to_owned(), (1_000, 0));
            world.engine.mortal_images.insert("job:2".to_owned(), (1_000, 1));
            let job = |tag: u32| {
                workload("migrate", |spec| {
                    spec.image = format!("job:{tag}");
                    spec.restart.policy = policy;
                })
            };
            let web = needs("web", &[("migrate", Succeeded)]);
            world.apply(&[&web, &job(1)]);
            world.pass(2 * MINUTE);
            world.transitions.clear();
            world.apply(&[&image(&web, 2), &job(2)]);
            world.pass(3 * MINUTE);
            assert_eq!(world.view("web").observed_generation, 1, "{policy:?} {:#?}", deeds(&world));
            assert_eq!(world.state("web"), State::RunningOk);
        }
    }
}

#[test]
fn a_drain_stops_what_waits_to_be_removed_after_those_who_need_it() {
    let mut world = world_of(&[plain("db"), needs("web", &[("db", Running)])]);
    world.engine.stubborn.push("web");
    world.verb("db", Verb::Remove);
    world.drain();
    assert_eq!(world.running(), 2);
    world.pass(MINUTE);
    assert_eq!(world.running(), 0);
}

#[test]
fn another_engine_or_the_same_one_anew_keeps_the_order() {
    let mut world = world_of(&[plain("z"), needs("a", &[("z", Running)])]);
    replace_engine_of(&mut world);
    world.pass(10 * MINUTE);
    assert_eq!(ran(&world), ["z", "a"], "{:#?}", deeds(&world));
    // While the agent runs.
    let mut world = world_of(&[plain("z"), needs("a", &[("z", Running)])]);
    kill_engine(&mut world);
    world.transitions.clear();
    world.engine.gone = false;
    world.engine.model.containers.clear();
    world.feed(world.stream_up());
    world.pass(10 * MINUTE);
    assert_eq!(ran(&world), ["z", "a"], "{:#?}", deeds(&world));
    // It restarted, and all had ended.
    let mut world = world_of(&[plain("z"), needs("a", &[("z", Running)])]);
    kill_engine(&mut world);
    world.transitions.clear();
    world.engine.gone = false;
    world.feed(world.stream_up());
    world.pass(10 * MINUTE);
    assert_eq!(ran(&world), ["z", "a"], "{:#?}", deeds(&world));
}

#[test]
fn what_is_on_another_engine_holds_up_nobody() {
    let web = workload("web", |spec| {
        need(spec, "db", Running);
        let source = MountSource::Volume("data".to_owned());
        spec.mounts.push(Mount { source, target: "/data".to_owned(), read_only: false });
    });
    let mut world = world_of(&[plain("db"), web]);
    replace_engine_of(&mut world);
    world.pass(10 * MINUTE);
    assert_eq!(world.state("db"), State::RunningOk, "{:#?}", deeds(&world));
    world.apply(&[&image(&plain("db"), 2)]);
    world.pass(10 * MINUTE);
    assert_eq!(world.view("db").observed_generation, 2, "{}", world.view("db").info);
    world.verb("db", Verb::Remove);
    world.pass(10 * MINUTE);
    assert_eq!(world.views.len(), 1, "{:#?}", deeds(&world));
}

/// The update of `db` waits for a job that runs.
fn held_by_job() -> World {
    let job = workload("job", |spec| {
        need(spec, "db", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let check = HealthCheck::On(Check::new(Test::Shell("probe".to_owned())));
    let db = workload("db", |spec| spec.health_check = Some(check.clone()));
    let mut world = world_of(&[db.clone(), job]);
    world.becomes("db", Health::Healthy);
    world.apply(&[&image(&db, 2)]);
    world.pass(MINUTE);
    assert_eq!(world.view("db").observed_generation, 1);
    world.transitions.clear();
    world
}

#[test]
fn a_restart_by_hand_does_not_wait_as_an_update_does() {
    let mut world = held_by_job();
    let task = world.verb("db", Verb::Restart);
    world.pass(10_000);
    assert_eq!(world.task(task), TaskState::Done, "{} {:#?}", world.view("db").info, deeds(&world));
}

#[test]
fn what_crashes_while_its_update_waits_is_up_again() {
    let mut world = held_by_job();
    world.exit("db", 1);
    world.pass(MINUTE);
    assert_eq!(
        world.state("db"),
        State::RunningOk,
        "{} {:#?}",
        world.view("db").info,
        deeds(&world)
    );
}

#[test]
fn what_is_unhealthy_while_its_update_waits_is_restarted() {
    let mut world = held_by_job();
    world.becomes("db", Health::Unhealthy);
    world.pass(MINUTE);
    let stops = world.count("SIG");
    assert!(stops > 0, "{} {:#?}", world.view("db").info, deeds(&world));
    assert_eq!(world.state("db"), State::RunningOk);
}

#[test]
fn an_image_that_cannot_be_pulled_holds_up_nobody_for_ever() {
    let (db, web) = (plain("db"), needs("web", &[("db", Running)]));
    let mut world = world_of(&[db.clone(), web.clone()]);
    world.engine.missing_images.push("image:9".to_owned());
    world.fail_next("pull", &[FaultKind::Trouble; 200]);
    world.apply(&[&image(&db, 9), &image(&web, 2)]);
    world.pass(30 * MINUTE);
    let view = world.view("web");
    assert_eq!(view.observed_generation, 2, "{} / {}", view.info, world.view("db").info);
    assert_eq!(world.running(), 2);
    check_settled(&world);
}

#[test]
fn an_update_that_waited_is_judged_by_how_things_are_then() {
    let job = workload("job", |spec| {
        need(spec, "b", Running);
        spec.restart.policy = RestartPolicy::Never;
    });
    let b = needs("b", &[("a", Running)]);
    let mut world = world_of(&[plain("a"), b.clone(), job]);
    world.apply(&[&image(&b, 2)]);
    world.pass(MINUTE);
    world.verb("a", Verb::Stop);
    world.exit("job", 0);
    world.pass(MINUTE);
    let view = world.view("b");
    assert_eq!((view.state, view.observed_generation), (State::RunningOk, 1), "{}", view.info);
}

/// Something that happens, and its name.
type Way = (&'static str, fn(&mut World));

#[test]
fn whatever_happens_amid_an_update_everybody_comes_back() {
    let ways: [Way; 5] = [
        ("crash", |world| world.crash()),
        ("power", |world| {
            world.cut_power();
            world.begin_agent();
            world.meet_engine();
        }),
        ("quiesce", |world| {
            world.ask(Request::Quiesce(Span(5 * MINUTE)));
            world.pass(MINUTE);
            world.ask(Request::Resume);
        }),
        ("engine", |world| {
            kill_engine(world);
            world.pass(2 * MINUTE);
            world.engine.gone = false;
            world.feed(world.stream_up());
        }),
        ("revert", |world| {
            world.apply(&[&plain("a")]);
        }),
    ];
    for (name, way) in ways {
        for after in [0, 5_000, 10_000, 15_000, 20_000, 25_000] {
            for mut world in [World::new(), World::once()] {
                world.apply(&[
                    &plain("a"),
                    &needs("b", &[("a", Running)]),
                    &needs("c", &[("b", Running)]),
                ]);
                world.pass(MINUTE);
                world.transitions.clear();
                world.engine.stubborn.extend(["a", "b", "c"]);
                world.apply(&[&image(&plain("a"), 2)]);
                world.pass(after);
                way(&mut world);
                world.pass(3 * MINUTE);
                assert_eq!(world.running(), 3, "{name} {after} {:#?}", deeds(&world));
                check_settled(&world);
            }
        }
    }
}

#[test]
fn declared_otherwise_it_stays_and_is_updated() {
    let (db, web) = (plain("db"), needs("web", &[("db", Running)]));
    let mut world = world_of(&[db.clone(), web]);
    world.verb("db", Verb::Remove);
    world.apply(&[&image(&db, 2)]);
    world.pass(MINUTE);
    assert_eq!((world.running(), world.view("db").observed_generation), (2, 2));
    check_settled(&world);
}

#[test]
fn each_step_is_shown_once_and_says_what_is_waited_for() {
    for mut world in [World::new(), World::once()] {
        world.apply(&[&plain("db"), &needs("web", &[("db", Running)])]);
        world.pass(MINUTE);
        world.transitions.clear();
        world.engine.stubborn.extend(["db", "web"]);
        world.apply(&[&image(&plain("db"), 2)]);
        world.pass(MINUTE);
        let web = world.transitions.iter().filter(|t| t.key == "default/web");
        let states: Vec<State> = web.map(|t| t.to).collect();
        let expected = [
            State::StoppingRequestedAtRuntime,
            State::PendingWaitingToStart,
            State::PendingStarting,
            State::RunningOk,
        ];
        assert_eq!(states, expected, "{:#?}", deeds(&world));
    }
}
