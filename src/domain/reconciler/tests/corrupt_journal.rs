//! Tests replay of journals that a healthy agent would not leave: unknown, foreign, duplicate or
//! stale entries, entries that cannot be replayed, and ten thousand entries.

use super::journal::{add_duplicate, add_leftover_entry, assert_journal_empty, container_name};
use super::*;
use crate::domain::protocol::Rejection;
use crate::domain::record::Intent;
use crate::domain::status::{JournalCounts, ReplayProgress};
use crate::limits;

fn web_manifest(tag: u32) -> Arc<WorkloadManifest> {
    workload("web", |spec| spec.image = format!("image:{tag}"))
}

/// Returns a test world with one running workload, `web`, and that workload's UID.
fn running_world() -> (World, Uid) {
    let mut world = World::new();
    world.apply(&[&web_manifest(1)]);
    world.advance(31_000);
    let uid = world.stored_record("web").uid.clone();
    (world, uid)
}

/// Adds a container whose workload no longer exists, and returns the journal intent that created
/// it.
fn add_orphan(world: &mut World, id: &str, phase: ContainerState) -> Intent {
    let instance = add_duplicate(world, id, phase);
    let uid = Uid::new(format!("gone-{id}"));
    let container = world.engine.find_mut(instance.as_str());
    container.labels_mut().uid = uid.clone();
    container.labels_mut().key = workload(id, |_| {}).key.clone();
    Intent::Create { uid, container_name: instance }
}

fn accepts_changes(world: &mut World) -> bool {
    let request = world.build_apply(&[&workload("other", |_| {})]);
    match world.send_request(request) {
        Response::Rejected(Rejection::Busy(_)) => false,
        Response::Applied(..) => true,
        other => panic!("{other:?}"),
    }
}

#[test]
fn unreadable_entry_is_kept_and_counted_without_blocking_replay() {
    let (mut world, uid) = running_world();
    let (kind, text) = ("create-lambda".to_owned(), "{".to_owned());
    let unreadable = add_leftover_entry(&mut world, Intent::Unreadable { kind, text });
    let instance = add_duplicate(&mut world, "left", ContainerState::Exited);
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    let before = world.store.durable.entries[&unreadable].clone();
    world.crash_and_restart();
    assert_eq!(world.container_count(), 1, "the following entry should be replayed");
    assert_eq!(
        (world.status.recovering, world.status.journal),
        (None, JournalCounts { entries: 1, failing: 1 })
    );
    assert_eq!(
        world.store.durable.entries.values().collect::<Vec<_>>(),
        [&before],
        "the unreadable entry should be unchanged"
    );
    world.advance(3_600_000);
    assert_eq!(world.store.durable.entries.len(), 1);
    let response = world.send_request(Request::Replay(Some(unreadable)));
    assert!(matches!(response, Response::Rejected(Rejection::Conflict(_))), "{response:?}");
    let response = world.send_request(Request::DropEntry(unreadable));
    assert!(matches!(response, Response::Done(_)), "{response:?}");
    assert_journal_empty(&world);
}

/// An agent takes ownership of every unfinished journal entry, regardless of which process wrote
/// the entry.
#[test]
fn claims_entry_written_by_another_process() {
    let (mut world, uid) = running_world();
    let id = world.container_id("web");
    let instance = add_duplicate(&mut world, "left", ContainerState::Exited);
    let seq = add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    world.crash_and_restart();
    let entry = &world.store.durable.entries[&seq];
    assert_eq!((&*entry.token, entry.attempts), ("token-1", 2), "{entry:?}");
    assert!(entry.error.contains("Transient"), "{entry:?}");
    world.advance(limits::KILL_RETRY_MS);
    assert_journal_empty(&world);
    assert_eq!(world.container_id("web"), id);
}

#[test]
fn replay_removes_containers_of_deleted_workloads() {
    let (mut world, _) = running_world();
    for (id, phase) in [
        ("made", ContainerState::Created),
        ("runs", ContainerState::Running),
        ("ended", ContainerState::Exited),
    ] {
        let intent = add_orphan(&mut world, id, phase);
        add_leftover_entry(&mut world, intent);
    }
    let (uid, old) = (Uid::new("gone"), container_name("bargee-gone-old"));
    let new = container_name("bargee-gone-new");
    add_leftover_entry(&mut world, Intent::Replace { uid: uid.clone(), old, container: None, new });
    let instance = container_name("bargee-gone-more");
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: Some(ContainerId::new("more")) },
    );
    world.crash_and_restart();
    assert_eq!(
        world.status.recovering,
        Some(ReplayProgress { done: 4, total: 5 }),
        "the running container should get its stop grace period"
    );
    world.advance(limits::STOP_GRACE_MS);
    assert_eq!(world.container_count(), 1);
    assert_journal_empty(&world);
}

/// A workload's current container is never removed, whether a journal entry refers to it by name or
/// by ID.
#[test]
fn replay_never_removes_current_container() {
    let (mut world, uid) = running_world();
    let current = world.stored_record("web").current.clone().unwrap();
    let (instance, container) = (current.name, current.id);
    let duplicate = add_duplicate(&mut world, "twin", ContainerState::Exited);
    for container in [None, container] {
        let (uid, instance, old) = (uid.clone(), instance.clone(), instance.clone());
        add_leftover_entry(
            &mut world,
            Intent::Remove {
                uid: uid.clone(),
                container_name: instance,
                container: container.clone(),
            },
        );
        add_leftover_entry(
            &mut world,
            Intent::Create { uid: uid.clone(), container_name: old.clone() },
        );
        add_leftover_entry(
            &mut world,
            Intent::Replace { uid, old, container, new: duplicate.clone() },
        );
    }
    world.crash_and_restart();
    world.advance(3_600_000);
    assert_eq!(world.engine.names(), [instance.as_str()]);
    assert_eq!((world.call_count("SIG"), world.state("web")), (0, State::RunningOk));
    assert_journal_empty(&world);
}

/// Journal replay must not remove a workload's current container if a journal entry has that
/// container's name but the UID of a different workload.
#[test]
fn entry_with_wrong_uid_does_not_remove_container() {
    let (mut world, _) = running_world();
    let current = world.stored_record("web").current.clone().unwrap();
    for uid in ["gone", "never was"] {
        let (uid, instance) = (Uid::new(uid), current.name.clone());
        let container = current.id.clone();
        add_leftover_entry(&mut world, Intent::Remove { uid, container_name: instance, container });
    }
    world.crash_and_restart();
    world.advance(3_600_000);
    assert_eq!(
        (world.call_count("SIG"), world.call_count("remove")),
        (0, 0),
        "{:?}",
        world.engine.calls
    );
    assert_eq!(world.state("web"), State::RunningOk);
    assert_journal_empty(&world);
}

/// Journal replay must not remove a container that has the name in a journal entry, but was created
/// outside the agent or with another state database.
#[test]
fn replay_never_removes_foreign_container() {
    for has_workload in [false, true] {
        let (mut world, uid) = running_world();
        let uid = if has_workload { uid } else { Uid::new("gone") };
        let instance = add_duplicate(&mut world, "foreign", ContainerState::Running);
        let made = world.engine.find_mut(instance.as_str());
        made.labels_mut().store = StoreId::new("another");
        made.labels_mut().uid = Uid::new("another's");
        made.labels_mut().key = workload("another", |_| {}).key.clone();
        for container in [None, Some(ContainerId::new("foreign"))] {
            let (uid, instance) = (uid.clone(), instance.clone());
            add_leftover_entry(
                &mut world,
                Intent::Create { uid: uid.clone(), container_name: instance.clone() },
            );
            add_leftover_entry(
                &mut world,
                Intent::Remove { uid, container_name: instance, container },
            );
        }
        world.crash_and_restart();
        world.advance(3_600_000);
        assert_eq!(
            (world.call_count("SIG"), world.call_count("remove")),
            (0, 0),
            "{:?}",
            world.engine.calls
        );
        assert_eq!(world.engine.running_count(), 2, "entry belongs to a workload: {has_workload}");
        assert_journal_empty(&world);
    }
}

/// Two journal entries can refer to one container if the agent crashed before it deleted the first.
/// Replay must finish both.
#[test]
fn repeated_entries_for_one_container_are_all_resolved() {
    let (mut world, uid) = running_world();
    let instance = add_duplicate(&mut world, "left", ContainerState::Exited);
    for _ in 0..2 {
        let (uid, instance) = (uid.clone(), instance.clone());
        add_leftover_entry(
            &mut world,
            Intent::Create { uid: uid.clone(), container_name: instance.clone() },
        );
        add_leftover_entry(
            &mut world,
            Intent::Remove { uid, container_name: instance, container: None },
        );
    }
    let intent = add_orphan(&mut world, "gone", ContainerState::Created);
    add_leftover_entry(&mut world, intent.clone());
    add_leftover_entry(&mut world, intent);
    world.crash_and_restart();
    world.advance(limits::FULL_COMPARE_MS);
    assert_eq!(world.container_count(), 1);
    assert_journal_empty(&world);
}

#[test]
fn failing_entry_is_retried_with_backoff_and_blocks_nothing() {
    let (mut world, uid) = running_world();
    let instance = add_duplicate(&mut world, "stuck", ContainerState::Exited);
    let intent = add_orphan(&mut world, "gone", ContainerState::Exited);
    world.engine.unremovable.extend([ContainerId::new("stuck"), ContainerId::new("gone")]);
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    add_leftover_entry(&mut world, intent);
    world.crash_and_restart();
    assert_eq!(
        (world.status.recovering, world.status.journal),
        (None, JournalCounts { entries: 2, failing: 2 })
    );
    assert!(accepts_changes(&mut world));
    world.engine.calls.clear();
    world.advance(3_600_000);
    let attempts = world.call_count("remove");
    assert!(
        (2 * 12..2 * 20).contains(&attempts),
        "retries should back off from 10 s to 300 s: {attempts}"
    );
    assert_eq!(world.state("web"), State::RunningOk);
    world.engine.unremovable.clear();
    world.send_request(Request::Replay(None));
    assert_eq!(world.container_count(), 2, "a replay request should retry immediately");
    assert_journal_empty(&world);
}

/// The engine accepts the inspect calls of the journal replay but never responds.
#[test]
fn hanging_replay_blocks_changes_for_limited_time() {
    let (mut world, uid) = running_world();
    for id in ["a", "b"] {
        let instance = add_duplicate(&mut world, id, ContainerState::Exited);
        add_leftover_entry(
            &mut world,
            Intent::Remove { uid: uid.clone(), container_name: instance, container: None },
        );
    }
    let intent = add_orphan(&mut world, "gone", ContainerState::Exited);
    add_leftover_entry(&mut world, intent);
    world.faults.hanging_calls.push("inspect");
    world.crash_and_restart();
    assert_eq!(world.status.recovering, Some(ReplayProgress { done: 0, total: 3 }));
    assert!(!accepts_changes(&mut world));
    world.advance(limits::REPLAY_ENTRY_MS - 1);
    assert!(!accepts_changes(&mut world));
    world.advance(limits::REPLAY_TIMEOUT_MS - limits::REPLAY_ENTRY_MS + 1);
    assert!(accepts_changes(&mut world), "changes should be accepted after 60 s at the latest");
    assert_eq!(world.state("other"), State::RunningOk, "other workloads should be reconciled");
    world.release_responses();
    world.advance(limits::RESTART_MAX_DELAY_MS);
    assert_eq!(world.container_count(), 2);
    assert_journal_empty(&world);
}

#[test]
fn replay_with_unreachable_engine_blocks_changes_for_32s() {
    let (mut world, uid) = running_world();
    let instance = add_duplicate(&mut world, "left", ContainerState::Exited);
    add_leftover_entry(
        &mut world,
        Intent::Remove { uid, container_name: instance, container: None },
    );
    world.engine.is_unreachable = true;
    world.crash_and_restart();
    assert_eq!(world.status.recovering, Some(ReplayProgress { done: 0, total: 1 }));
    world.advance(limits::REPLAY_ENTRY_MS - 1);
    assert!(!accepts_changes(&mut world));
    world.advance(1);
    assert!(accepts_changes(&mut world));
    assert_eq!(
        world.status.journal,
        JournalCounts { entries: 1, failing: 0 },
        "no entry was attempted, so none should have failed"
    );
    super::engine::revive_engine(&mut world);
    assert_eq!(world.container_count(), 2);
    assert_journal_empty(&world);
}

/// Each journal entry belongs to a different deleted workload, and every tenth still has a
/// container.
#[test]
#[ignore = "test.sh --full scale"]
fn replay_reports_progress_and_resolves_10000_entries() {
    let (mut world, _) = running_world();
    for n in 0..10_000 {
        let intent = add_orphan(&mut world, &format!("w{n}"), ContainerState::Created);
        if n % 10 > 0 {
            world.engine.take(intent.container_name().unwrap().as_str());
        }
        add_leftover_entry(&mut world, intent);
    }
    world.faults.hanging_calls.push("inspect");
    world.crash_and_restart();
    assert_eq!(world.status.recovering, Some(ReplayProgress { done: 0, total: 10_000 }));
    assert_eq!(world.status.journal, JournalCounts { entries: 10_000, failing: 0 });
    world.release_responses();
    world.advance(limits::REPLAY_TIMEOUT_MS);
    assert_eq!((world.status.recovering, world.container_count()), (None, 1));
    world.advance(limits::LATE_CREATE_MS);
    assert_journal_empty(&world);
    assert_eq!(
        world.store.durable.last_seq, 10_001,
        "expected 10000 entries plus the one that created web"
    );
    world.apply(&[&workload("other", |_| {})]);
    assert_eq!(world.store.durable.last_seq, 10_002);
}

/// The engine never responds to inspect calls. Some journal entries belong to an existing workload
/// and the rest to deleted ones.
#[test]
fn replay_of_10000_hanging_entries_blocks_changes_at_most_60s() {
    let (mut world, uid) = running_world();
    for n in 0..10_000 {
        let instance = container_name(&format!("bargee-web-{n:08x}"));
        let uid = if n < 100 { uid.clone() } else { Uid::new(format!("gone-{n}")) };
        add_leftover_entry(
            &mut world,
            Intent::Remove { uid, container_name: instance, container: None },
        );
    }
    world.faults.hanging_calls.push("inspect");
    world.crash_and_restart();
    assert_eq!(world.status.recovering, Some(ReplayProgress { done: 0, total: 10_000 }));
    world.advance(limits::REPLAY_TIMEOUT_MS - 1);
    assert!(!accepts_changes(&mut world));
    world.advance(1);
    assert!(accepts_changes(&mut world));
    let failed = world.status.journal.failing;
    assert!((1..10).contains(&failed), "only attempted entries should have failed: {failed}");
    world.release_responses();
    world.advance(limits::RESTART_MAX_DELAY_MS);
    assert_journal_empty(&world);
    assert_eq!(world.state("web"), State::RunningOk);
}
