//! Tests edge cases of the journal of pending container operations: store failures during replay,
//! reused container names, and containers that cannot be removed.

use super::*;
use crate::domain::ids::ContainerName;
use crate::domain::record::{Entry, Intent, Seq};
use crate::domain::status::JournalCounts;
use crate::limits;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

/// Adds a journal entry to the store as if an earlier agent process had left it behind.
pub(super) fn add_leftover_entry(world: &mut World, intent: Intent) -> Seq {
    let durable = &mut world.store.durable;
    durable.last_seq += 1;
    let (seq, token) = (Seq(durable.last_seq), "earlier-process".to_owned());
    durable
        .entries
        .insert(seq, Entry { seq, intent, token, at_ms: 1, attempts: 0, error: String::new() });
    seq
}

pub(super) fn container_name(text: &str) -> ContainerName {
    ContainerName::new(text)
}

/// Adds a copy of `web`'s container to the engine, with the given ID and state. Returns the name of
/// the copy.
pub(super) fn add_duplicate(world: &mut World, id: &str, phase: ContainerState) -> ContainerName {
    let mut container = world.engine.find(world.container_id("web").as_str()).unwrap().clone();
    let instance = container_name(&format!("bargee-web-{id}"));
    (container.id, container.state, container.labels_mut().container_name) =
        (ContainerId::new(id), phase, instance.clone());
    world.engine.insert(instance.as_str(), container);
    instance
}

pub(super) fn assert_journal_empty(world: &World) {
    assert!(world.store.durable.entries.is_empty(), "{:?}", world.store.durable.entries);
    assert!(world.entries.is_empty(), "{:?}", world.entries);
    assert_eq!((world.status.recovering, world.status.journal), (None, JournalCounts::default()));
}

/// A restarted agent takes ownership of each unfinished journal entry by writing its process token
/// to the entry. If that write fails, the agent must repeat it when completing the entry.
#[test]
fn failed_claim_is_repeated_when_entry_is_resolved() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let instance = add_duplicate(&mut world, "old", ContainerState::Exited);
    let uid = world.stored_record("web").uid.clone();
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    world.store.fails = true;
    world.start_agent();
    world.store.fails = false;
    world.feed(world.stream_up_event());
    world.advance(2 * limits::ROW_WRITE_INTERVAL_MS);
    assert_eq!((world.call_count("remove"), world.container_count()), (1, 1));
    assert_journal_empty(&world);
}

/// If the agent fails to take ownership of a previous agent's journal entry, the agent tries again
/// when completing the entry, even if the entry's workload no longer exists.
#[test]
fn failed_claim_of_orphan_entry_is_repeated_when_resolved() {
    let mut world = World::new();
    let (uid, instance) = (Uid::new("gone"), container_name("bargee-web-gone"));
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    world.store.fails = true;
    world.start_agent();
    world.store.fails = false;
    world.feed(world.stream_up_event());
    assert_journal_empty(&world);
}

/// The workload has two unremovable duplicate containers. The running one must block the next
/// start, and the exited one must not.
#[test]
fn running_unremovable_duplicate_blocks_start() {
    for wait_ms in (0..300_000).step_by(20_000) {
        let mut world = World::new();
        world.apply(&[&web_manifest(1)]);
        world.request_action("web", WorkloadAction::Stop);
        for (id, phase) in [("a", ContainerState::Exited), ("b", ContainerState::Running)] {
            add_duplicate(&mut world, id, phase);
            world.engine.unremovable.push(ContainerId::new(id));
        }
        world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient; 100]);
        world.advance(limits::FULL_COMPARE_MS + wait_ms);
        world.request_action("web", WorkloadAction::Start);
        world.advance(limits::FULL_COMPARE_MS * 5);
        assert_eq!(world.engine.running_count(), 1, "{wait_ms}: {:?}", world.engine.calls);
        // The workload's running duplicate container finally exits, and the agent receives the exit
        // event.
        world.engine.unremovable.clear();
        let container = world.engine.find_mut("b");
        container.state = ContainerState::Exited;
        let (id, uid) = (container.id.clone(), container.labels().uid.clone());
        world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Died }));
        assert_eq!(world.state("web"), State::RunningOk);
        world.advance(limits::RESTART_MAX_DELAY_MS);
        assert_eq!(world.container_count(), 1);
        assert_journal_empty(&world);
    }
}

/// The agent crashed while updating a workload whose first container never started.
#[test]
fn created_replacement_takes_over_from_container_that_never_ran() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::Transient]);
    world.apply(&[&web_manifest(1)]);
    let next = add_duplicate(&mut world, "next", ContainerState::Created);
    let row = world.store.durable.rows.values_mut().next().unwrap();
    let mut replacement = row.current.clone().unwrap();
    (replacement.name, replacement.id) = (next, Some(ContainerId::new("next")));
    (row.generation, row.manifest) = (2, web_manifest(2));
    replacement.spec_hash = crate::domain::spec::hash::spec_hash(&row.manifest);
    row.next = Some(Box::new(replacement));
    world.crash_and_restart();
    world.advance(limits::RESTART_DELAY_MS);
    assert_eq!((world.call_count("create"), world.container_id("web").as_str()), (1, "next"));
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    assert_journal_empty(&world);
}

/// A container removal that is blocked by a store failure must resume when the store recovers, even
/// if no other pending write would reveal the recovery.
#[test]
fn removal_blocked_by_store_failure_resumes_after_recovery() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1), &workload("other", |_| {})]);
    world.request_action("web", WorkloadAction::Stop);
    let uid = world.stored_record("web").uid.clone();
    let row = world.store.durable.rows.get_mut(&uid).unwrap();
    row.desired = crate::domain::record::Desired::Deleted;
    row.retired.extend(row.current.take());
    world.start_agent();
    world.store.fails = true;
    let other = world.stored_record("other").uid.clone();
    world.send_request(Request::Action(WorkloadAction::Stop, other));
    world.store.fails = false;
    world.feed(world.stream_up_event());
    assert_eq!(world.call_count("remove"), 0, "nothing may be removed without a journal entry");
    world.advance(2 * limits::ROW_WRITE_INTERVAL_MS);
    assert_eq!((world.store.durable.rows.len(), world.container_count()), (1, 1));
    assert_journal_empty(&world);
}

/// The new container of an update is removed outside the agent before it starts.
#[test]
fn container_name_is_never_reused() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.apply(&[&web_manifest(2)]);
    let first = world.stored_record("web").next.clone().unwrap();
    world.engine.take(first.name.as_str());
    let (id, uid) = (first.id.unwrap(), world.stored_record("web").uid.clone());
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Removed }));
    assert_ne!(world.stored_record("web").next.as_ref().unwrap().name, first.name);
    world.advance(limits::STOP_GRACE_MS + limits::MIN_STABLE_MS);
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    assert_journal_empty(&world);
}

/// The agent has chosen a name for a replacement container but has not created it yet. A successful
/// inspect of the old container must not make the agent believe that the replacement exists.
#[test]
fn reserved_name_is_not_mistaken_for_existing_container() {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    let id = world.container_id("web");
    world.engine.unremovable.push(id.clone());
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Panicked, EngineErrorKind::Transient]);
    let container = world.engine.find_mut(id.as_str());
    container.state = ContainerState::Dead;
    let uid = container.labels().uid.clone();
    world.feed(Event::Container(ContainerEvent { id, uid, action: ContainerAction::Changed }));
    world.advance(limits::FULL_COMPARE_MS);
    world.engine.unremovable.clear();
    world.advance(limits::RESTART_MAX_DELAY_MS);
    assert_eq!(world.call_count("create"), 4, "{:?}", world.engine.calls);
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
    assert_journal_empty(&world);
}
