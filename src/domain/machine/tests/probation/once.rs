//! Engines whose containers run once: what has ended is made anew, and an update makes room before
//! it makes anything.

use super::*;
use crate::domain::names::SpecHash;

/// Version 1 has proved itself on such an engine, and version 2 lives for so long.
fn proved_once(ms: u64, code: i32) -> World {
    proved_in(World::once(), ms, code)
}

/// What was called since the last look.
fn calls(world: &mut World) -> Vec<String> {
    let mut calls = std::mem::take(&mut world.engine.calls);
    calls.retain(|call| call != "list");
    calls
}

/// Generation and hash on the labels of what runs.
fn labels(world: &World) -> (u64, SpecHash) {
    let mut live = world.engine.model.all().filter(|made| made.phase.is_live());
    let tags = live.next().expect("it runs").tags();
    (tags.generation, tags.spec_hash.clone())
}

#[test]
fn what_ended_is_made_anew_when_its_next_start_is_due_and_kept_until_then() {
    let mut world = World::once();
    world.apply(&[&image(1)]);
    assert_eq!(calls(&mut world), ["create image:1", "start"]);
    for (restarts, delay) in [10_000, 20_000, 40_000, 80_000].into_iter().enumerate() {
        let old = world.container("web");
        world.pass(1_000);
        world.exit("web", 1);
        assert_eq!(calls(&mut world), ["inspect"]);
        assert_eq!(world.view("web").runtime_state, RuntimeState::Exiting);
        assert_eq!(world.view("web").next_attempt, Some(Tick(world.now + delay)));
        world.pass(delay - 1);
        assert_eq!(world.container("web"), old, "its log can be read");
        assert_eq!(calls(&mut world), [""; 0]);
        world.pass(1);
        assert_eq!(calls(&mut world), ["remove", "create image:1", "start"]);
        assert_ne!(world.container("web"), old);
        assert_eq!(world.view("web").restart_count, restarts as u64 + 1);
        assert_eq!(world.container_count(), 1);
    }
    assert!(world.store.kept.entries.is_empty());
}

#[test]
fn a_start_that_fails_is_followed_by_another_container_and_counts_as_in_place() {
    let mut world = World::once();
    world.fail_next("start", &[FaultKind::Refused; 5]);
    world.apply(&[&image(1)]);
    assert_eq!(world.state("web"), State::PendingStartingFailed);
    assert_eq!(calls(&mut world), ["create image:1", "start"]);
    world.pass(10_000);
    assert_eq!(calls(&mut world), ["remove", "create image:1", "start"]);
    assert_eq!(world.view("web").failure_count, 2);
    world.pass(10 * MINUTE);
    let view = world.view("web");
    assert_eq!((view.runtime_state, view.failure_count), (RuntimeState::Failed, 5));
    assert_eq!(world.count("create"), 3);
    world.verb("web", Verb::Restart);
    assert_eq!((world.state("web"), world.view("web").restart_count), (State::RunningOk, 0));
}

#[test]
fn what_is_stopped_or_done_keeps_its_container_until_it_is_started() {
    let mut world = World::once();
    world.engine.mortal_images.insert("image:2".to_owned(), (1_000, 0));
    world.apply(&[&image(1)]);
    world.verb("web", Verb::Stop);
    let old = world.container("web");
    world.pass(10 * MINUTE);
    assert_eq!((world.state("web"), world.container("web")), (State::StoppedOk, old));
    calls(&mut world);
    world.verb("web", Verb::Start);
    assert_eq!(calls(&mut world), ["remove", "create image:1", "start"]);
    world.verb("web", Verb::Restart);
    assert_eq!(calls(&mut world), ["SIGTERM", "inspect", "remove", "create image:1", "start"]);
    assert_eq!((world.state("web"), world.view("web").restart_count), (State::RunningOk, 0));

    let mut world = World::once();
    world.engine.mortal_images.insert("image:2".to_owned(), (1_000, 0));
    world.apply(&[&never(2)]);
    world.pass(10 * MINUTE);
    assert_eq!(world.state("web"), State::SucceededOk);
    assert_eq!((world.count("create"), world.container_count()), (1, 1));
    assert_eq!(world.view("web").exit_code, Some(0));
}

#[test]
fn what_is_being_made_when_another_one_is_declared_keeps_what_it_is_made_from() {
    let mut world = World::once();
    world.unanswered.push("create");
    world.apply(&[&image(1)]);
    world.apply(&[&image(2)]);
    assert_eq!(world.row("web").next.as_ref().unwrap().made_from, Some(image(1)));
}

#[test]
fn an_update_looks_first_then_stops_then_makes_the_new_one_and_keeps_what_the_old_was_made_from() {
    let mut world = proved_once(600_000, 1);
    let old = world.row("web").current.clone().unwrap();
    world.apply(&[&image(2)]);
    let all = ["check image:2", "SIGTERM", "inspect", "remove", "create image:2", "start"];
    assert_eq!(calls(&mut world), all);
    assert_eq!((runs(&world), labels(&world).0), ("image:2", 2));
    let info = "generation 2 has to run for 30s, until then the container before it is kept";
    assert_eq!(world.view("web").info, info);
    world.pass(10_000);
    let kept = world.row("web").previous.clone().unwrap().instance;
    assert_eq!((kept.container, kept.generation), (None, 1));
    assert_eq!((kept.spec_hash, kept.made_from.unwrap()), (old.spec_hash, image(1)));
    world.pass(20_000);
    world.pass(10_000);
    let row = world.row("web");
    assert_eq!((&row.previous, row.current.as_ref().unwrap().proved), (&None, true));
    assert_eq!(row.current.as_ref().unwrap().made_from, None);
}

#[test]
fn a_version_that_dies_before_thirty_seconds_brings_the_old_one_back_made_anew() {
    for ms in [3_000, 29_999] {
        let mut world = proved_once(ms, 1);
        let before = labels(&world);
        world.apply(&[&image(2)]);
        calls(&mut world);
        world.pass(ms);
        let back = ["inspect", "read output", "remove", "create image:1", "start"];
        assert_eq!(calls(&mut world), back);
        assert_eq!((runs(&world), labels(&world)), ("image:1", before.clone()));
        let view = world.view("web");
        assert_eq!((view.generation, view.observed_generation), (2, 1));
        assert_eq!((view.state, view.restart_count), (State::RunningOk, 0));
        let cause = "exitCode=1 oomKilled=false";
        assert_eq!(view.failed_update, Some((2, cause.to_owned())));
        assert_eq!(view.next_attempt, Some(Tick(world.now + 5 * MINUTE)));
        // What stands in for it is made anew as well when it ends, and over the death of an agent.
        world.exit("web", 1);
        world.pass(20_000);
        assert_eq!((runs(&world), labels(&world)), ("image:1", before.clone()));
        let mut world = world.restart_agent(BOOT);
        world.pass(10_000);
        world.exit("web", 1);
        world.pass(60_000);
        assert_eq!((runs(&world), labels(&world)), ("image:1", before));
        world.engine.mortal_images.clear();
        world.pass(6 * MINUTE);
        assert_eq!((runs(&world), labels(&world).0), ("image:2", 2));
        assert_eq!(world.view("web").failed_update, None);
    }
}

#[test]
fn an_update_that_cannot_be_made_or_started_brings_the_old_one_back() {
    for word in ["create", "start"] {
        let mut world = proved_once(600_000, 1);
        world.fail_next(word, &[FaultKind::Refused]);
        world.apply(&[&image(2)]);
        assert_eq!(runs(&world), "image:1", "{word}");
        assert_eq!(world.view("web").failed_update.as_ref().unwrap().0, 2);
        assert!(!world.view("web").update_retries);
        assert_eq!(world.container_count(), 1);
    }
}

#[test]
fn an_update_is_tried_again_after_the_old_one_was_refused_for_good() {
    let mut world = proved_once(600_000, 1);
    world.fail_next("create", &[FaultKind::Trouble]);
    world.fail_next("start", &[FaultKind::Refused; 5]);
    world.apply(&[&image(2)]);
    world.pass(4 * MINUTE);
    assert_eq!(world.view("web").runtime_state, RuntimeState::Failed);
    world.pass(MINUTE);
    assert_eq!((runs(&world), world.state("web")), ("image:2", State::RunningOk));
}

/// What can be found out before is, and the old one goes on.
#[test]
fn an_update_for_which_something_is_missing_stops_nothing() {
    let mut world = proved_once(600_000, 1);
    let old = world.container("web");
    world.engine.missing_images.push("image:2".to_owned());
    world.fail_next("pull", &[FaultKind::Trouble]);
    world.apply(&[&image(2)]);
    assert_eq!(calls(&mut world), ["check image:2", "pull image:2"]);
    assert_eq!((world.container("web"), world.state("web")), (old, State::RunningOk));
    world.pass(5 * MINUTE);
    assert_eq!(runs(&world), "image:2");
    let all = ["check image:2", "pull image:2", "check image:2", "SIGTERM"];
    assert_eq!(calls(&mut world)[..4], all);

    let mut world = proved_once(600_000, 1);
    world.engine.taken_ports.push(80);
    let port = crate::domain::declared::Port {
        host_ip: None,
        host_port: Some(80),
        container_port: 80,
        protocol: crate::domain::declared::Protocol::Tcp,
    };
    world.apply(&[&workload("web", |spec| spec.ports = vec![port])]);
    assert_eq!((runs(&world), world.count("SIGTERM")), ("image:1", 0));
    assert_eq!(world.view("web").failed_update.as_ref().unwrap().0, 2);
}

#[test]
fn a_newer_generation_on_probation_keeps_the_proved_version_to_return_to() {
    let mut world = proved_once(600_000, 1);
    world.engine.mortal_images.insert("image:3".to_owned(), (3_000, 1));
    world.apply(&[&image(2)]);
    world.pass(5_000);
    world.apply(&[&image(3)]);
    assert_eq!(runs(&world), "image:3");
    world.pass(3_000);
    assert_eq!((runs(&world), labels(&world).0), ("image:1", 1));
}

#[test]
fn what_is_declared_again_on_probation_is_what_was_proved() {
    let mut world = proved_once(600_000, 1);
    world.apply(&[&image(2)]);
    world.pass(5_000);
    calls(&mut world);
    world.apply(&[&image(1)]);
    let all = ["SIGTERM", "inspect", "remove", "create image:1", "start"];
    assert_eq!(calls(&mut world), all);
    let row = world.row("web");
    assert_eq!((&row.previous, row.current.as_ref().unwrap().proved), (&None, true));
    assert_eq!((labels(&world).0, world.view("web").info.as_str()), (3, ""));
}

#[test]
fn a_rebuild_that_dies_brings_the_old_one_back_and_is_not_tried_again() {
    let mut world = proved_once(600_000, 1);
    world.engine.mortal_images.insert("image:1".to_owned(), (3_000, 1));
    let task = world.verb("web", Verb::Rebuild);
    assert_eq!(world.task(task), TaskState::Done);
    let all = ["pull image:1", "check image:1", "SIGTERM", "inspect", "remove"];
    assert_eq!(calls(&mut world)[..5], all);
    world.engine.mortal_images.clear();
    world.pass(3_000);
    assert_eq!((runs(&world), world.view("web").restart_count), ("image:1", 0));
    world.pass(24 * 60 * MINUTE);
    assert_eq!(world.count("pull"), 0);

    let mut world = proved_once(600_000, 1);
    world.fail_next("start", &[FaultKind::Refused]);
    let task = world.verb("web", Verb::Rebuild);
    assert_eq!((world.task(task), runs(&world)), (TaskState::Failed, "image:1"));
}

/// It crashed, and is being made anew, when something else is declared.
#[test]
fn a_proved_version_between_two_containers_is_returned_to() {
    let mut world = proved_once(3_000, 1);
    world.exit("web", 1);
    world.exit("web", 1);
    world.fail_next("create", &[FaultKind::Trouble]);
    world.pass(20_000);
    assert_eq!(world.container_count(), 0);
    world.apply(&[&image(2)]);
    assert_eq!(runs(&world), "image:2");
    world.pass(3_000);
    assert_eq!((runs(&world), labels(&world).0), ("image:1", 1));
}

/// The engine was not reached yet when the new manifest came: it may be one of these.
#[test]
fn the_manifest_is_kept_before_the_engine_was_reached() {
    let mut world = proved_once(3_000, 1);
    world.engine.gone = true;
    world.feed(Event::StreamDown(Fault::new(FaultKind::Away, "connect", "", "refused")));
    world.begin_agent();
    world.pass(40_000);
    world.apply(&[&image(2)]);
    world.engine.gone = false;
    world.feed(world.stream_up());
    world.pass(1_000);
    assert_eq!(runs(&world), "image:2");
    world.pass(3_000);
    assert_eq!(runs(&world), "image:1");
}

/// Nothing of that is in a row where containers are started again.
#[test]
fn elsewhere_no_manifest_is_kept() {
    let mut world = proved(3_000, 1);
    world.apply(&[&image(2)]);
    world.pass(10_000);
    assert!(world.row("web").instances().all(|instance| instance.made_from.is_none()));
}

/// The old one is gone when the intent of its removal says so, and its version is durable by then.
#[test]
fn what_is_returned_to_is_durable_before_the_old_container_goes() {
    let mut world = proved_once(600_000, 1);
    world.unanswered.push("remove");
    world.apply(&[&image(2)]);
    let row = world.row("web");
    let kept = row.previous.as_ref().unwrap();
    assert_eq!((row.current.as_ref(), row.discards.len()), (None, 1));
    assert_eq!(kept.instance.made_from.as_ref(), Some(&image(1)));
    assert!(world.store.intends_removal(row.discards[0].name.as_str()));
}
