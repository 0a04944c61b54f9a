//! Another engine on purpose: what has to be so before the one in use is left, and what is told.

use std::collections::{BTreeMap, BTreeSet};

use super::world::Engine;
use super::*;
use crate::domain::changeover::{Changeover, Missing, Next, Scene, next};
use crate::domain::declared::Image;
use crate::domain::effect::{Effect, Refusal};
use crate::domain::event::ChangeoverNews;
use crate::domain::names::EngineName;
use crate::domain::timing::Timing;
use crate::domain::view::View;
use crate::limits;

const MINUTE: u64 = 60_000;

/// What is done next on the way to Podman, which has all images.
fn course(world: &World, some_live: bool) -> Next {
    course_with(world, |scene| scene.some_live = some_live)
}

/// The same with something else in the way.
fn course_with(world: &World, change: impl FnOnce(&mut Scene)) -> Next {
    let views: Vec<_> = world.views.values().cloned().collect();
    let images = views.iter().map(|view| (view.declared.spec.pulled(), Ok(()))).collect();
    course_of(world, &views, &images, change)
}

fn course_of(
    world: &World,
    views: &[Arc<View>],
    images: &BTreeMap<Image, Result<(), Missing>>,
    change: impl FnOnce(&mut Scene),
) -> Next {
    let mut scene = Scene {
        old_engine_wait: Timing::DEFAULT.old_engine_wait,
        from: EngineName::Docker,
        to: EngineName::Podman,
        status: &world.status,
        views,
        images,
        some_live: false,
        again_at: None,
        now: Tick(world.now),
    };
    change(&mut scene);
    next(&scene)
}

fn expect_waits(next: &Next, words: &str) {
    assert!(matches!(next, Next::Wait(why) if why.contains(words)), "{next:?}");
}

#[test]
fn an_engine_is_left_when_nothing_is_under_way_there() {
    let mut world = World::new();
    let image = |tag: u32| workload("web", |spec| spec.image = format!("image:{tag}"));
    world.apply(&[&image(1)]);
    world.pass(MINUTE);
    assert_eq!(course(&world, false), Next::Leave);
    // Only the engine before has what an update may return to.
    world.apply(&[&image(2)]);
    expect_waits(&course(&world, false), "default/web: its update has not proved itself");
    world.pass(MINUTE);
    assert_eq!(course(&world, false), Next::Leave);
    world.ask(Request::Quiesce(Span(MINUTE)));
    expect_waits(&course(&world, false), "bargee resume");
}

#[test]
fn an_engine_that_is_away_is_left_after_a_while_if_nothing_runs_there() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.pass(MINUTE);
    super::engine::kill_engine(&mut world);
    world.pass(limits::ENGINE_LEFT_MS / 2);
    expect_waits(&course(&world, false), "has a minute to come back");
    world.pass(limits::ENGINE_LEFT_MS);
    assert_eq!(course(&world, false), Next::Abandon);
    expect_waits(&course(&world, true), "its containers still run");
}

#[test]
fn what_was_left_is_told_until_it_is_gone_or_somebody_says_that_it_does_not_count() {
    let left = |names: &str| Changeover::parse(&format!("left podman {names}\n"));
    let told = |world: &World| world.status.conditions.get("engineLeft").cloned();
    for is_confirmed in [false, true] {
        let mut store = Store::new();
        store.kept.changeover = left("bargee-web-01234567 bargee-db-01234567");
        let mut world = World::before(store, Engine::default());
        world.feed(Event::Changeover(ChangeoverNews::NotCleared("no socket".to_owned())));
        let text = told(&world).unwrap();
        assert!(text.contains("podman (bargee-web-01234567, bargee-db-01234567)"), "{text}");
        if is_confirmed {
            let answer = world.ask(Request::Confirm(None));
            assert_eq!(answer, Answer::Done("what was left on podman is forgotten".to_owned()));
            world.feed(Event::Changeover(ChangeoverNews::NotCleared("no socket".to_owned())));
        } else {
            world.feed(Event::Changeover(ChangeoverNews::Cleared(EngineName::Podman)));
        }
        assert_eq!(told(&world), None);
        assert_eq!(world.status.engines_left, BTreeSet::new(), "it is not looked for any more");
        assert_eq!(world.store.kept.changeover, Changeover::default());
    }
}

#[test]
fn only_a_drain_that_stopped_all_says_so() {
    let drained = |effects: &[Effect]| {
        effects.iter().find_map(|effect| match effect {
            Effect::Drained(all) => Some(*all),
            _ => None,
        })
    };
    let begin = |world: &mut World| world.machine.step(world.clocks(), Event::Drain(None));
    assert_eq!(drained(&begin(&mut World::new())), Some(true));

    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.ask(Request::Quiesce(Span(MINUTE)));
    assert_eq!(drained(&begin(&mut world)), Some(false), "reconciling is held");

    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    super::engine::kill_engine(&mut world);
    assert_eq!(drained(&begin(&mut world)), None);
    world.now += limits::DRAIN_BLOCKED_MS;
    let effects = world.machine.step(world.clocks(), Event::Deadline);
    assert_eq!(drained(&effects), Some(false), "the engine is away");
}

#[test]
fn an_engine_that_could_not_be_left_is_left_after_a_while() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.pass(MINUTE);
    let again_at = Tick(world.now + MINUTE);
    let next = |world: &World| course_with(world, |scene| scene.again_at = Some(again_at));
    expect_waits(&next(&world), "not all that runs on docker could be stopped");
    world.pass(MINUTE);
    assert_eq!(next(&world), Next::Leave);
}

#[test]
fn an_engine_that_is_gone_back_to_was_not_left() {
    let (docker, podman) = (Some(EngineName::Docker), Some(EngineName::Podman));
    let left = |wanted, known, has_workloads| {
        let mut all = Changeover::parse("left docker a\nleft podman b\nleft containerd c\n");
        let course = all.course(wanted, known, has_workloads);
        (course, all.left.into_keys().map(EngineName::as_str).collect::<Vec<_>>())
    };
    let text = "left docker a b\nleft podman\nbrought 0123456789abcdef aa\n";
    assert_eq!(Changeover::parse(text).to_text().replace("podman \n", "podman\n"), text);
    // Without workloads it is gone to at once, and has new ones soon.
    assert_eq!(left(docker, podman, false), ((docker, None), vec!["podman", "containerd"]));
    assert_eq!(left(docker, podman, true), ((podman, docker), vec!["docker", "containerd"]));
    assert_eq!(left(None, docker, true), ((docker, None), vec!["podman", "containerd"]));
}

/// What the agent tells of the question whether named volumes may stay behind; their number.
fn ask_for_volumes(world: &mut World) -> usize {
    let Next::Ask(text, volumes) = course(world, false) else { return 0 };
    let count = volumes.len();
    world.feed(Event::Changeover(ChangeoverNews::Asks(text, EngineName::Podman, volumes)));
    count
}

fn confirm(world: &mut World, kind: &str) -> Answer {
    world.ask(Request::Confirm(Some(kind.to_owned())))
}

/// A workload with this named volume.
fn keeper(name: &str, volume: &str) -> Arc<Declared> {
    let source = MountSource::Volume(volume.to_owned());
    let mount = Mount { source, target: "/data".to_owned(), read_only: false };
    workload(name, |spec| spec.mounts = vec![mount])
}

#[test]
fn only_the_named_volumes_that_were_told_are_left_behind() {
    let mut world = World::new();
    world.apply(&[&keeper("a", "data")]);
    world.pass(MINUTE);
    assert_eq!(ask_for_volumes(&mut world), 1);
    assert!(matches!(confirm(&mut world, "engineChange"), Answer::Done(_)));
    assert_eq!(course(&world, false), Next::Leave);
    world.apply(&[&keeper("b", "data")]);
    world.pass(MINUTE);
    assert_eq!(ask_for_volumes(&mut world), 2, "one came since");
}

#[test]
fn named_volumes_are_asked_for_while_there_is_no_container() {
    let mut world = World::once();
    world.apply(&[&keeper("a", "data")]);
    world.verb("a", Verb::Stop);
    world.pass(10 * MINUTE);
    world.engine.model.containers.clear();
    world.pass(10 * MINUTE);
    assert_eq!(world.view("a").container, None);
    assert_eq!(ask_for_volumes(&mut world), 1);
}

#[test]
fn of_many_names_the_first_are_told() {
    let mut world = World::new();
    let many: Vec<_> = (0..50).map(|n| keeper(&format!("w{n}"), "data")).collect();
    world.apply(&many.iter().collect::<Vec<_>>());
    world.pass(10 * MINUTE);
    let Next::Ask(text, volumes) = course(&world, false) else { panic!("no question") };
    assert!(volumes.len() == 50 && text.contains(" and 30 more"), "{text}");

    let names: Vec<String> = (0..50).map(|n| format!("bargee-w{n}-01234567")).collect();
    let mut store = Store::new();
    store.kept.changeover = Changeover::parse(&format!("left podman {}\n", names.join(" ")));
    let mut world = World::before(store, Engine::default());
    world.feed(Event::Changeover(ChangeoverNews::NotCleared("no socket".to_owned())));
    let text = &world.status.conditions["engineLeft"];
    assert!(text.contains(" and 30 more"), "{text}");
}

#[test]
fn each_question_is_answered_by_its_name() {
    let mut store = Store::new();
    store.kept.changeover = Changeover::parse("left containerd bargee-web-01234567\n");
    let mut world = World::before(store, Engine::default());
    world.meet_engine();
    world.apply(&[&keeper("a", "data")]);
    world.pass(MINUTE);
    ask_for_volumes(&mut world);
    world.feed(Event::Changeover(ChangeoverNews::NotCleared("no socket".to_owned())));
    let Answer::Refused(Refusal::Conflict(text)) = world.ask(Request::Confirm(None)) else {
        panic!("one word answered both")
    };
    assert!(text.contains("engineChange, engineLeft"), "{text}");
    assert!(matches!(confirm(&mut world, "manifestsHeld"), Answer::Refused(Refusal::NotFound(_))));
    assert!(matches!(confirm(&mut world, "engineLeft"), Answer::Done(_)));
    assert_eq!(ask_for_volumes(&mut world), 1, "that is another question");
    assert!(matches!(world.ask(Request::Confirm(None)), Answer::Done(_)));
    assert_eq!(course(&world, false), Next::Leave);
}

#[test]
fn an_image_that_does_not_come_is_waited_for_longer_and_longer() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.pass(MINUTE);
    let views: Vec<_> = world.views.values().cloned().collect();
    let image = views[0].declared.spec.pulled();
    for (is_pull, seconds) in [(true, [10, 20, 40, 80, 160, 300, 300]), (false, [5; 7])] {
        let mut images = BTreeMap::new();
        for wait in seconds {
            assert_eq!(
                course_of(&world, &views, &images, |_| {}),
                Next::Bring(image.clone(), true)
            );
            let before = images.get(&image).and_then(|found: &Result<_, _>| found.as_ref().err());
            let missing = Missing::again(
                before,
                "no route".to_owned(),
                is_pull,
                Tick(world.now),
                Timing::DEFAULT.retry,
            );
            images.insert(image.clone(), Err(missing));
            world.now += wait * 1_000 - 1;
            expect_waits(&course_of(&world, &views, &images, |_| {}), "default/web: no route");
            world.now += 1;
        }
    }
    world.ask(Request::Quiesce(Span(MINUTE)));
    expect_waits(&course_of(&world, &views, &BTreeMap::new(), |_| {}), "bargee resume");
}
