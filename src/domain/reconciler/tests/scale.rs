//! Tests the exact number of effects that the reconciler emits with a thousand workloads.

use super::*;
use crate::domain::ids::{ContainerName, ListId, OperationId};
use crate::domain::protocol::{ContainerRef, Effect, OperationKind};
use crate::domain::record::WorkloadRecord;
use crate::domain::time::Now;

const WORKLOAD_COUNT: usize = 1_000;

/// Returns a test world with a thousand running workloads and an agent that has just started from
/// their stored records.
fn large_world() -> World {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(60_000);
    world.shut_down_agent();
    let (_, row) = world.store.durable.rows.pop_first().unwrap();
    let (_, container) = world.engine.model.containers.pop_first().unwrap();
    for n in 0..WORKLOAD_COUNT {
        let (row, container) = copy_workload(n, &row, &container);
        world.engine.insert(container.labels().container_name.clone().as_str(), container);
        world.store.durable.rows.insert(row.uid.clone(), row);
    }
    let mut world = world.restart_agent(BOOT);
    assert_eq!(
        (world.running_count(), world.workload_statuses.len()),
        (WORKLOAD_COUNT, WORKLOAD_COUNT)
    );
    world.advance(1_000);
    world
}

/// Returns copies of a workload record and its container, renamed for workload number `n`.
fn copy_workload(
    n: usize,
    row: &WorkloadRecord,
    container: &FakeContainer,
) -> (WorkloadRecord, FakeContainer) {
    let (mut row, mut container) = (row.clone(), container.clone());
    row.manifest = workload(&format!("w{n:03}"), |_| {});
    row.uid = Uid::new(format!("00000000-0000-4000-8000-{n:012x}"));
    container.id = ContainerId::new(format!("id-{n:03}"));
    let current = row.current.as_mut().unwrap();
    current.name = ContainerName::new(format!("bargee-w{n:03}-0123abcd"));
    current.id = Some(container.id.clone());
    container.labels_mut().uid = row.uid.clone();
    container.labels_mut().key = row.manifest.key.clone();
    container.labels_mut().container_name = current.name.clone();
    (row, container)
}

fn step(world: &mut World, event: Event) -> Vec<Effect> {
    world.reconciler.step(Now { instant: BootInstant(world.now), wall_ms: world.now }, event)
}

fn expect_only_list(effects: &[Effect]) -> ListId {
    match effects {
        [Effect::List(id)] => *id,
        other => panic!("expected exactly one list call: {other:?}"),
    }
}

/// Asserts that the only effect is an inspect of `container`, and returns the ID of that operation.
fn expect_only_inspect(effects: &[Effect], container: &ContainerId) -> OperationId {
    match effects {
        [Effect::Run(step)] => {
            assert_eq!(step.kind, OperationKind::Inspect(ContainerRef::Id(container.clone())));
            step.id
        }
        other => panic!("expected exactly one inspect call: {other:?}"),
    }
}

#[test]
fn startup_lists_once_and_writes_nothing() {
    let world = large_world();
    assert_eq!((world.engine.calls.as_slice(), world.store.commits), (&["list".to_owned()][..], 0));
    assert!(world.workload_statuses.values().all(|view| view.state == State::RunningOk));
}

#[test]
fn full_compare_makes_one_list_call() {
    let mut world = large_world();
    world.now = world.reconciler.next_deadline().unwrap().0;
    let effects = step(&mut world, Event::Deadline);
    let items = world.engine.list(world.now);
    let effects = step(&mut world, Event::ListDone(expect_only_list(&effects), items));
    assert_eq!(effects, []);
}

#[test]
fn event_causes_one_inspect_and_updates_one_status() {
    let mut world = large_world();
    let id = world.container_id("w500");
    let uid = world.status_of("w500").uid.clone();
    let exit_event = |uid: &Uid| {
        let (id, uid) = (id.clone(), uid.clone());
        Event::Container(ContainerEvent { id, uid, action: ContainerAction::Died })
    };
    // The inspect call that follows the exit event shows that the container is still running, so
    // the reconciler emits no effects.
    let effects = step(&mut world, exit_event(&uid));
    let found = world.engine.find(id.as_str()).unwrap().details();
    let found = OperationResult::Found(Box::new(found));
    let effects =
        step(&mut world, Event::OperationDone(expect_only_inspect(&effects, &id), Ok(found)));
    assert_eq!(effects, []);
    // When the container really exits, only its own workload's status is published.
    let container = world.engine.find_mut(id.as_str());
    (container.state, container.exit_code) = (ContainerState::Exited, 1);
    let found = OperationResult::Found(Box::new(container.details()));
    world.now += 1;
    let effects = step(&mut world, exit_event(&uid));
    let effects =
        step(&mut world, Event::OperationDone(expect_only_inspect(&effects, &id), Ok(found)));
    let published: Vec<&Uid> = effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Publish(uid, _) => Some(uid),
            _ => None,
        })
        .collect();
    assert!(
        !published.is_empty() && published.iter().all(|published_uid| **published_uid == uid),
        "{effects:?}"
    );
    let runs = effects.iter().filter(|effect| matches!(effect, Effect::Run(_))).count();
    assert_eq!(runs, 1, "expected one operation to restart the container: {effects:?}");
}
