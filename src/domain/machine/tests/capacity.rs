//! What the device has for its workloads, and who runs on which processors.

use super::*;
use crate::domain::effect::Refusal;

fn with(name: &str, change: impl FnOnce(&mut crate::domain::declared::Resources)) -> Arc<Declared> {
    workload(name, |spec| change(&mut spec.resources))
}

fn bound(name: &str, milli: u32) -> Arc<Declared> {
    with(name, |resources| (resources.cpus_milli, resources.cpu_bind) = (Some(milli), true))
}

/// The processors that the engine keeps each container to, by workload.
fn cpusets(world: &World) -> Vec<(String, String)> {
    let made = world.engine.model.all().filter(|made| made.phase == Phase::Running);
    let set = |made: &FakeContainer| made.limits.cpuset.clone().unwrap_or_else(|| "all".to_owned());
    let mut all: Vec<_> = made.map(|made| (made.tags().key.name.to_string(), set(made))).collect();
    all.sort();
    all
}

fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
    all.iter().map(|(name, set)| ((*name).to_owned(), (*set).to_owned())).collect()
}

fn refusal(world: &mut World, declared: &[&Arc<Declared>]) -> String {
    let request = world.request(declared);
    match world.ask(request) {
        Answer::Refused(Refusal::Conflict(text) | Refusal::Manifest(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn bound_workloads_have_processors_of_their_own_and_give_them_back() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {}), &workload("db", |_| {})]);
    assert_eq!(cpusets(&world), pairs(&[("db", "all"), ("web", "all")]));

    world.engine.calls.clear();
    world.apply(&[&bound("plc", 1_500)]);
    assert_eq!(cpusets(&world), pairs(&[("db", "0-61"), ("plc", "62-63"), ("web", "0-61")]));
    assert_eq!(world.count("limit"), 2, "the others, and nobody twice");

    // Its part of a processor has room for another part: nobody else is moved.
    world.engine.calls.clear();
    world.apply(&[&bound("cam", 500)]);
    assert_eq!(world.count("limit"), 0, "{:?}", world.engine.calls);
    let own = cpusets(&world);
    assert_eq!(own[..3], pairs(&[("cam", "62"), ("db", "0-61"), ("plc", "62-63")]));

    // An agent that comes back moves nobody, once its rows say what was done.
    world.pass(60_000);
    let mut world = world.restart_agent(BOOT);
    world.pass(120_000);
    assert_eq!((cpusets(&world), world.count("limit")), (own, 0));

    world.verb("plc", Verb::Remove);
    world.pass(60_000);
    assert_eq!(cpusets(&world), pairs(&[("cam", "62"), ("db", "0-61,63"), ("web", "0-61,63")]));
    world.verb("cam", Verb::Remove);
    world.pass(60_000);
    assert_eq!(cpusets(&world), pairs(&[("db", "all"), ("web", "all")]));
}

#[test]
fn what_does_not_fit_is_refused_with_the_numbers() {
    let mut world = World::new();
    let text = refusal(&mut world, &[&bound("plc", 64_000)]);
    assert!(text.contains("64 of 64 processors"), "{text}");
    let text = refusal(&mut world, &[&with("web", |r| r.cpus_milli = Some(64_001))]);
    assert!(text.contains("cpus is 64.001, and this device has 64"), "{text}");

    let keeps = |name: &str, mib: u64| {
        with(name, |resources| resources.memory_reservation_bytes = Some(mib << 20))
    };
    world.apply(&[&keeps("db", 1_000)]);
    let text = refusal(&mut world, &[&keeps("web", 100)]);
    assert!(
        text.contains("1100Mi") && text.contains("1024Mi") && text.contains("1000Mi"),
        "{text}"
    );
    let Request::Apply(apply) = world.request(&[&keeps("web", 100)]) else { panic!() };
    let answer = world.ask(Request::Apply(Apply { overcommit: true, ..apply }));
    assert!(matches!(answer, Answer::Applied(..)), "{answer:?}");
    // There is too much already, and less of it is no reason to refuse.
    world.apply(&[&keeps("db", 990)]);
}

#[test]
fn limits_that_somebody_else_changed_are_given_again() {
    let mut world = World::new();
    world.apply(&[&with("web", |resources| resources.memory_bytes = Some(64 << 20))]);
    let uid = world.row("web").uid.clone();
    world.engine.all_mut().for_each(|made| made.limits.memory_bytes = Some(1));
    assert!(matches!(world.ask(Request::Relimit(vec![uid])), Answer::Done(_)));
    let made = world.engine.model.all().next().unwrap();
    assert_eq!(made.limits.memory_bytes, Some(64 << 20));
}

#[test]
fn processors_that_are_not_there_are_refused_and_too_few_are_told() {
    let mut world = World::new();
    let text = refusal(&mut world, &[&with("web", |r| r.cpuset = Some("1,64".to_owned()))]);
    assert!(text.contains("cpuset is 1,64, and this device has processors 0-63"), "{text}");
    // As with a board that has fewer of them by now, or with files that nobody refuses.
    world.apply(&[&bound("plc", 1_000)]);
    let row = world.store.kept.rows.values_mut().next().unwrap();
    row.declared = bound("plc", 64_000);
    let mut world = world.restart_agent(BOOT);
    world.pass(1_000);
    assert!(world.status.conditions.contains_key("processorsShort"));
    world.verb("plc", Verb::Remove);
    world.pass(60_000);
    assert!(!world.status.conditions.contains_key("processorsShort"));
}

#[test]
fn a_processor_that_a_cpuset_names_is_bound_last() {
    let mut world = World::new();
    world.apply(&[&with("old", |resources| resources.cpuset = Some("63".to_owned()))]);
    world.apply(&[&bound("plc", 1_000)]);
    assert_eq!(cpusets(&world), pairs(&[("old", "63"), ("plc", "62")]));
}

#[test]
fn two_bound_and_ten_others_on_64_processors() {
    let mut world = World::new();
    let others: Vec<_> = (0..10).map(|number| workload(&format!("w{number}"), |_| {})).collect();
    world.apply(&others.iter().collect::<Vec<_>>());
    // What is declared; then where `cam`, `plc` and the others run, and how many were moved.
    for (change, cam, plc, pool, moved) in [
        (bound("plc", 2_000), None, "62-63", "0-61", 10),
        (bound("cam", 500), Some("61"), "62-63", "0-60", 10),
        (bound("plc", 2_500), Some("61"), "61-63", "0-60", 1),
        (bound("plc", 500), Some("61"), "63", "0-60,62", 11),
    ] {
        world.engine.calls.clear();
        world.apply(&[&change]);
        world.pass(60_000);
        let mut sets: Vec<_> = cpusets(&world).into_iter().map(|(_, set)| set).collect();
        let rest = sets.split_off(sets.len() - 10);
        assert_eq!(sets, cam.into_iter().chain([plc]).collect::<Vec<_>>());
        assert_eq!((rest, world.count("limit")), (vec![pool.to_owned(); 10], moved));
    }
}
