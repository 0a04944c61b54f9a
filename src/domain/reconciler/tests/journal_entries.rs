//! Tests journal entries in unusual situations: duplicate entries for one container, manual replay
//! and drop requests, and store failures.

use super::*;
use crate::domain::ids::ContainerName;
use crate::domain::protocol::CommitError;
use crate::domain::record::{Entry, Intent, Seq};
use crate::limits;

fn entry(seq: u64, intent: Intent) -> Entry {
    Entry {
        seq: Seq(seq),
        intent,
        token: "old".to_owned(),
        at_ms: 1,
        attempts: 0,
        error: String::new(),
    }
}

fn create(uid: &Uid, instance: &str) -> Intent {
    Intent::Create { uid: uid.clone(), container_name: ContainerName::new(instance) }
}

fn remove(uid: &Uid, instance: &str) -> Intent {
    let instance = ContainerName::new(instance);
    Intent::Remove { uid: uid.clone(), container_name: instance, container: None }
}

/// Adds journal entries to the store as if a crashed agent had left them behind.
fn add_leftover_entries(world: &mut World, intents: Vec<Intent>) {
    for intent in intents {
        world.store.durable.last_seq += 1;
        let seq = world.store.durable.last_seq;
        world.store.durable.entries.insert(Seq(seq), entry(seq, intent));
    }
}

/// Adds a container to the fake engine, with labels that mark it as owned by the agent under test.
fn add_container(world: &mut World, uid: &Uid, instance: &str, phase: ContainerState) {
    let mut labels = owner_labels("web");
    labels.uid = uid.clone();
    labels.container_name = ContainerName::new(instance);
    world.engine.insert(instance, fake_container(instance, labels, phase));
}

fn owner_labels(name: &str) -> OwnerLabels {
    OwnerLabels {
        uid: Uid::new("no-workload"),
        key: workload(name, |_| {}).key.clone(),
        container_name: ContainerName::new(name),
        generation: 1,
        spec_hash: crate::domain::ids::SpecHash::new("1:x"),
        store: StoreId::new("0123456789abcdef"),
        node: "node".to_owned(),
        namespace_owners: Box::default(),
        gpus: Box::default(),
    }
}

/// If the agent cannot tell whether a store commit succeeded, the journal may hold an entry that
/// the agent does not know about, so the agent writes a second entry for the same container.
#[test]
fn duplicate_entries_for_one_container_are_all_resolved() {
    for has_row in [true, false] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        let uid = if has_row { world.status_of("web").uid.clone() } else { Uid::new("gone") };
        add_container(&mut world, &uid, "web-twice", ContainerState::Exited);
        add_leftover_entries(
            &mut world,
            vec![create(&uid, "web-twice"), remove(&uid, "web-twice"), remove(&uid, "web-twice")],
        );
        world.crash_and_restart();
        assert_eq!(world.status.recovering, None, "{has_row}: replay should not block changes");
        world.advance(30_000);
        assert_eq!(world.store.durable.entries, BTreeMap::new(), "{has_row}");
        assert_eq!((world.entries.len(), world.container_count()), (0, 1), "{has_row}");
    }
}

/// A request to replay the journal retries only the entries that failed. The request does not
/// affect an entry that is waiting to see whether an interrupted create call still produces a
/// container.
#[test]
fn replay_request_does_not_shorten_wait_for_late_create() {
    let mut world = World::new();
    add_leftover_entries(&mut world, vec![create(&Uid::new("gone"), "web-late")]);
    world.crash_and_restart();
    assert_eq!(world.status.recovering, None);
    for seq in [None, Some(Seq(1))] {
        world.send_request(Request::Replay(seq));
        assert_eq!(
            world.store.durable.entries.len(),
            1,
            "{seq:?}: entry was resolved before its second inspect"
        );
    }
    world.advance(limits::LATE_CREATE_MS);
    assert_eq!(world.store.durable.entries.len(), 0);
}

/// An engine that creates a container in two phases may finish the second phase after the agent has
/// removed the result of the first.
#[test]
fn partially_created_container_is_inspected_again_later() {
    for has_row in [true, false] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        let uid = if has_row { world.status_of("web").uid.clone() } else { Uid::new("gone") };
        add_container(&mut world, &uid, "web-half", ContainerState::Dead);
        world.engine.find_mut("web-half").started_at_ns = 0;
        add_leftover_entries(&mut world, vec![create(&uid, "web-half")]);
        world.crash_and_restart();
        assert_eq!((world.status.recovering, world.container_count()), (None, 1));
        assert_eq!(
            world.store.durable.entries.len(),
            1,
            "{has_row}: entry was resolved before its second inspect"
        );
        add_container(&mut world, &uid, "web-half", ContainerState::Created);
        world.advance(limits::LATE_CREATE_MS);
        assert_eq!(world.container_count(), 1, "{has_row}");
        assert_eq!(world.store.durable.entries, BTreeMap::new(), "{has_row}");
        assert_eq!(world.state("web"), State::RunningOk);
    }
}

#[test]
fn replay_request_does_not_shorten_grace_period() {
    let mut world = World::new();
    let uid = Uid::new("gone");
    add_container(&mut world, &uid, "web-deaf", ContainerState::Running);
    add_leftover_entries(&mut world, vec![remove(&uid, "web-deaf")]);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    world.crash_and_restart();
    assert_eq!((world.call_count("SIGTERM"), world.call_count("remove")), (1, 0));
    world.send_request(Request::Replay(None));
    world.send_request(Request::Replay(Some(Seq(1))));
    assert_eq!(world.call_count("remove"), 0, "the container should get its full grace period");
    world.advance(limits::STOP_GRACE_MS);
    assert_eq!(world.container_count(), 0);
}

#[test]
fn replay_request_retries_failed_entry_immediately() {
    let mut world = World::new();
    let uid = Uid::new("gone");
    add_container(&mut world, &uid, "web-stuck", ContainerState::Exited);
    add_leftover_entries(&mut world, vec![remove(&uid, "web-stuck")]);
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    world.crash_and_restart();
    assert_eq!(world.call_count("remove"), 1);
    assert!(!world.entries[&Seq(1)].error.is_empty());
    world.engine.calls.clear();
    world.send_request(Request::Replay(None));
    // The container was the last one of its application, so the application's network is removed
    // too.
    assert_eq!(world.engine.calls, ["inspect", "remove", "remove network"]);
    assert_eq!(world.container_count(), 0);
}

#[test]
fn entry_records_error_of_failed_inspect() {
    for has_row in [true, false] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        let uid = if has_row { world.status_of("web").uid.clone() } else { Uid::new("gone") };
        add_container(&mut world, &uid, "web-odd", ContainerState::Exited);
        add_leftover_entries(&mut world, vec![remove(&uid, "web-odd")]);
        world.fail_next(FaultPoint::Inspect, &[EngineErrorKind::Transient; 2]);
        world.crash_and_restart();
        let seq = Seq(world.store.durable.last_seq);
        assert!(world.entries[&seq].error.contains("Transient"), "{has_row}: {:?}", world.entries);
        assert!(world.store.durable.entries[&seq].error.contains("Transient"), "{has_row}");
        assert_eq!(
            world.status.recovering, None,
            "{has_row}: a failed entry should not block changes"
        );
        world.advance(60_000);
        assert_eq!((world.entries.len(), world.container_count()), (0, 1), "{has_row}");
    }
}

/// After a restore from a backup, a container of an unknown workload can have a known workload's
/// name, and with it the same volumes.
#[test]
fn workload_starts_only_after_running_orphan_with_its_name_is_removed() {
    let mut world = World::new();
    add_container(&mut world, &Uid::new("newer"), "web-newer", ContainerState::Running);
    world.crash_and_restart();
    world.apply(&[&workload("web", |_| {})]);
    assert_eq!(world.status_of("web").reason, StatusReason::Blocked(Blocker::OldWorkload));
    for _ in 0..30 {
        world.advance(limits::ENGINE_POLL_INTERVAL_MS);
        assert!(world.running_count() <= 1, "{:?}", world.engine.calls);
    }
    assert_eq!((world.state("web"), world.container_count()), (State::RunningOk, 1));
}

#[test]
fn container_of_another_node_is_not_an_orphan() {
    let mut world = World::new();
    add_container(&mut world, &Uid::new("theirs"), "web-theirs", ContainerState::Running);
    world.engine.find_mut("web-theirs").labels_mut().node = "other".to_owned();
    world.advance(600_000);
    assert_eq!(world.running_count(), 1, "{:?}", world.engine.calls);
}

#[test]
fn record_is_written_later_when_start_proceeds_without_commit() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    world.advance(40_000);
    world.faults.store_hangs = true;
    // The agent sends the container start without waiting for the hanging store commit. The start
    // fails, so no later change causes the workload's record to be written again.
    world.fail_next(FaultPoint::Start, &[EngineErrorKind::ContainerNotFound]);
    world.exit("web", 7);
    world.fail_next(FaultPoint::Inspect, &[EngineErrorKind::Timeout; 9]);
    let commit = world.in_flight.hung_commit.expect("a commit should be pending");
    world.advance(limits::START_COMMIT_WAIT_MS);
    assert_eq!(world.call_count("start"), 2);
    world.faults.store_hangs = false;
    world.feed(Event::Committed(commit, Err(CommitError::DiskFull("disk full".to_owned()))));
    world.advance(limits::ROW_WRITE_INTERVAL_MS);
    let exit =
        world.stored_record("web").runs.last_exit.as_ref().expect("the exit should be recorded");
    assert_eq!(exit.code(), Some(7));
}

/// The number of commits queued for the store must stay bounded even if the store hangs for hours.
#[test]
fn restarts_do_not_pile_up_commits_in_hanging_store() {
    let mut world = World::new();
    world.apply(&[&workload("web", |spec| {
        spec.restart.delay = Millis(1_000);
        spec.restart.max_delay = Millis(1_000);
    })]);
    world.advance(40_000);
    world.faults.store_hangs = true;
    let starts = world.call_count("start");
    for _ in 0..20 {
        world.exit("web", 1);
        world.advance(5_000);
    }
    assert_eq!(world.call_count("start"), starts + 20);
    assert!(world.call_count("commit") <= 3, "{} commits are queued", world.call_count("commit"));
}

#[test]
fn unconfirmed_creates_with_same_name_are_tracked_once() {
    let mut world = World::new();
    world.fail_next(FaultPoint::Create, &[EngineErrorKind::Timeout; 300]);
    world.apply(&[&workload("web", |_| {})]);
    world.advance(600_000);
    let unconfirmed = world
        .reconciler
        .cx
        .workloads
        .iter()
        .map(|workload| workload.unconfirmed_creates().len())
        .max();
    assert!(world.call_count("create") > 5 && unconfirmed <= Some(1), "{unconfirmed:?}");
}

/// Two workload records can have the same application and name if a store insert with an unknown
/// result actually succeeded and the manifest was then applied again.
#[test]
fn only_one_of_two_records_with_same_key_runs() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let mut duplicate = world.stored_record("web").clone();
    duplicate.uid = Uid::new("a-twin");
    duplicate.current = None;
    world.store.durable.rows.insert(duplicate.uid.clone(), duplicate);
    let mut world = world.restart_agent(BOOT);
    world.advance(120_000);
    assert_eq!((world.running_count(), world.container_count()), (1, 1));
}

#[test]
fn dropping_entry_during_claim_is_not_a_store_failure() {
    let mut world = World::new();
    let uid = Uid::new("gone");
    add_container(&mut world, &uid, "web-stuck", ContainerState::Exited);
    add_leftover_entries(&mut world, vec![remove(&uid, "web-stuck")]);
    world.fail_next(FaultPoint::Remove, &[EngineErrorKind::Transient]);
    world.faults.hanging_calls.push("remove");
    world.crash_and_restart();
    world.store.allows_contract_violations = true;
    world.faults.interleaving = world::Interleaving::SlowStore;
    let request_id = world.next_request_id();
    let responses = std::mem::take(&mut world.in_flight.withheld_responses);
    world.faults.hanging_calls.clear();
    world.queue(Event::Request(request_id, Request::DropEntry(Seq(1))));
    responses.into_iter().for_each(|response| world.queue(response));
    world.advance(0);
    assert_eq!(world.store.durable.entries.len(), 0);
    assert!(world.status.conditions.iter().next().is_none(), "{:?}", world.status.conditions);
}

/// Regression test: the agent tried to complete a journal entry that a previous agent process still
/// owned. The store then rejected the whole commit, including the workload's record.
#[test]
fn entry_is_claimed_again_before_resolve_after_failed_claim() {
    for has_row in [true, false] {
        let mut world = World::new();
        world.apply(&[&workload("web", |_| {})]);
        let uid = if has_row { world.status_of("web").uid.clone() } else { Uid::new("gone") };
        add_container(&mut world, &uid, "web-old", ContainerState::Exited);
        add_leftover_entries(&mut world, vec![remove(&uid, "web-old")]);
        world.faults.hanging_calls.push("remove");
        world.store.fails = true;
        world.crash_and_restart();
        world.store.fails = false;
        world.release_responses();
        world.advance(limits::ENGINE_POLL_INTERVAL_MS - 1);
        world.advance(limits::ROW_WRITE_INTERVAL_MS);
        assert_eq!(world.store.durable.entries.len(), 0, "{has_row}");
        assert!(
            world.status.conditions.iter().next().is_none(),
            "{has_row}: {:?}",
            world.status.conditions
        );
    }
}

/// A container removal is blocked because store writes are failing. The agent must notice when the
/// store recovers, even if the failed write was for another workload and no other write is pending.
#[test]
fn waiting_removal_detects_store_recovery() {
    let mut world = World::new();
    world.apply(&[&workload("web", |_| {})]);
    let uid = world.status_of("web").uid.clone();
    add_container(&mut world, &uid, "web-twin", ContainerState::Running);
    world.fail_next(FaultPoint::IgnoreSignal, &[EngineErrorKind::Transient]);
    while world.call_count("SIGTERM") == 0 {
        world.advance(1_000);
    }
    world.advance(limits::ROW_WRITE_INTERVAL_MS);
    world.store.fails = true;
    let request = world.build_apply(&[&workload("other", |_| {})]);
    assert!(matches!(world.send_request(request), Response::Rejected(_)));
    world.store.fails = false;
    world.advance(60_000);
    assert_eq!((world.running_count(), world.container_count()), (1, 1));
    assert!(world.status.conditions.iter().next().is_none(), "{:?}", world.status.conditions);
}
