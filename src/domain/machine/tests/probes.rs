//! Health checks that the engine leaves to the agent: what is probed, and that a verdict leads to
//! the same as one of the engine.

use super::world::Engine;
use super::*;
use crate::domain::health_check::{Check, Health, HealthCheck, Test, Verdict};
use crate::domain::probes::{Judged, Target};
use Health::{Healthy, Starting, Unhealthy};

const MINUTE: u64 = 60_000;

/// A workload with a check that is this line of shell.
fn checked(line: &str, change: impl FnOnce(&mut Spec)) -> Arc<Declared> {
    workload("web", |spec| {
        let check = Check::new(Test::Shell(line.to_owned()));
        spec.health_check = Some(HealthCheck::On(check));
        change(spec);
    })
}

/// A world whose engine runs no health checks.
fn unprobed() -> World {
    let mut engine = Engine::default();
    engine.model.behavior.runs_health_checks = false;
    let mut world = World::before(Store::new(), engine);
    world.meet_engine();
    world
}

fn started() -> World {
    let mut world = unprobed();
    world.apply(&[&checked("old", |_| {})]);
    world
}

/// The run whose check the agent is to run.
fn probed(world: &World) -> Option<&Target> {
    world.probed.values().flatten().next()
}

/// The line of shell that is run in which container.
fn line(world: &World) -> Option<(&str, String)> {
    let target = probed(world)?;
    let command = target.declared.spec.check().unwrap().test.command();
    Some((target.container.as_str(), command[2].clone()))
}

/// Probes of the run that goes on come to this.
fn judge(world: &mut World, health: Health) {
    let target = probed(world).expect("it is probed").clone();
    tell(world, &target, health);
}

fn tell(world: &mut World, target: &Target, health: Health) {
    let uid = world.row("web").uid.clone();
    let words = if health == Unhealthy { "exitCode=1".to_owned() } else { String::new() };
    let Target { container, started_at_ns, .. } = target.clone();
    let verdict = Verdict { health, words };
    world.feed(Event::Judged(uid, Judged { container, started_at_ns, verdict }));
}

#[test]
fn a_run_with_a_check_is_probed_until_it_ends() {
    let mut world = started();
    let first = probed(&world).unwrap().clone();
    assert_eq!(first.container, world.container("web"));
    assert_eq!(world.view("web").health, Some(Starting));
    judge(&mut world, Healthy);
    world.pass(MINUTE);
    world.exit("web", 0);
    let second = probed(&world).unwrap();
    assert!(second.started_at_ns > first.started_at_ns, "the next run, and as a new one");
    world.exit("web", 1);
    assert_eq!(probed(&world), None, "between two tries");
    world.pass(MINUTE);
    assert!(probed(&world).is_some());
    world.verb("web", Verb::Remove);
    assert_eq!(probed(&world), None);
}

#[test]
fn nothing_is_probed_without_a_check_or_where_the_engine_does_it() {
    let mut world = unprobed();
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!((probed(&world), world.view("web").health), (None, None));
    let mut world = World::new();
    world.apply(&[&checked("old", |_| {})]);
    assert_eq!(probed(&world), None);
}

#[test]
fn a_verdict_is_followed_as_one_of_the_engine() {
    let mut world = started();
    judge(&mut world, Healthy);
    assert_eq!(world.view("web").health, Some(Healthy));
    world.pass(MINUTE);
    world.engine.calls.clear();
    world.pass(10 * MINUTE);
    assert!(world.engine.calls.iter().all(|call| call == "list"), "{:?}", world.engine.calls);

    world.engine.calls.clear();
    let before = probed(&world).unwrap().clone();
    judge(&mut world, Unhealthy);
    assert_eq!(world.engine.calls, ["inspect", "SIGTERM", "inspect", "start"]);
    let view = world.view("web");
    assert_eq!((view.restart_count, &*view.last_error), (1, "unhealthy: exitCode=1"));
    assert_eq!(view.health, Some(Starting));
    // What is heard of the run before says nothing about this one.
    tell(&mut world, &before, Unhealthy);
    assert_eq!((world.view("web").restart_count, world.view("web").health), (1, Some(Starting)));
}

#[test]
fn a_healthy_one_is_adopted_without_a_look_and_probed_on() {
    let mut world = started();
    judge(&mut world, Healthy);
    world.pass(MINUTE);
    let before = probed(&world).cloned();
    let mut world = world.restart_agent(BOOT);
    assert_eq!(
        (world.view("web").health, world.engine.calls.as_slice()),
        (Some(Healthy), &["list".to_owned()][..])
    );
    assert!(probed(&world).unwrap().is_run_of(&before.unwrap()));
    // The first verdict of the new agent is none that was not known.
    judge(&mut world, Healthy);
    assert_eq!(world.engine.calls, ["list"]);
    judge(&mut world, Unhealthy);
    assert_eq!(world.view("web").restart_count, 1);
}

/// What the row says of a version on probation is older than the time without an agent.
#[test]
fn an_update_is_proved_by_a_verdict_of_the_agent_that_is_there() {
    for (health, image) in [(Healthy, "image:2"), (Unhealthy, "image:1")] {
        let mut world = started();
        judge(&mut world, Healthy);
        world.pass(MINUTE);
        world.apply(&[&checked("new", |spec| spec.image = "image:2".to_owned())]);
        judge(&mut world, Healthy);
        world.pass(10_000);
        world.now += 30_000;
        let mut world = world.restart_agent(BOOT);
        world.pass(MINUTE);
        assert_eq!(world.container_count(), 2, "the one before is kept");
        judge(&mut world, health);
        world.pass(MINUTE);
        let left: Vec<&str> = world.engine.model.all().map(|made| &*made.image).collect();
        assert_eq!(left, [image], "{health:?}");
    }
}

#[test]
fn a_container_is_probed_by_the_check_that_it_was_made_with() {
    let mut world = started();
    let old = world.container("web");
    world.unanswered.push("pull");
    world.engine.missing_images.push("image:2".to_owned());
    world.apply(&[&checked("new", |spec| spec.image = "image:2".to_owned())]);
    assert_eq!(line(&world), Some((old.as_str(), "old".to_owned())), "its image is pulled");
    // The next agent knows it as well.
    let kept = world.row("web").current.as_ref().and_then(|made| made.made_from.as_ref());
    assert_eq!(kept, Some(&probed(&world).unwrap().declared));
}
