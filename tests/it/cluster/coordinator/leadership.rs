//! Tests of a coordinator's background work: startup, watching the cluster store, leader election,
//! fencing of an old leader, and replaying the journals of dead coordinators.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bargee::cluster::coordinator::{ClusterError, ClusterEventKind, NotServing, initialize};
use bargee::cluster::store::ClusterStoreError;
use bargee::domain::cluster::coordination::{
    Holder, JournalEntry, JournalEvent, Meta, Processing, SCHEMA_VERSION,
};
use bargee::domain::cluster::keys::{Key, ObjectKey};
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::coordinator::status::{self, ClusterCondition};
use bargee::domain::ids::{Token, Uid};
use bargee::domain::time::Millis;
use bargee::testkit::cluster::{Call, MemoryStore, Phase};
use parking_lot::Mutex;
use serde_json::json;

use super::harness::{Cluster, apply, fleet, key, node, written_kinds};

/// Writes what a coordinator at `address` leaves behind if it dies during a large apply: the
/// `processing/` counter of objects in flight, and the write-ahead journal entry for that counter.
fn leave_counter(memory: &MemoryStore, address: &str, seq: u64) {
    let (apply, owner) = (Token::new(address), Token::new("dead"));
    memory.put(Entry::json(&Key::Processing(apply.clone()), &Processing { count: 1 }));
    let entry =
        JournalEntry { owner, event: JournalEvent::CreateProcessing { apply }, error: None };
    memory.put(Entry::json(&Key::Journal(address.to_owned(), seq), &entry));
}

fn holder(address: &str) -> Holder {
    Holder { address: address.to_owned(), token: Token::new("other") }
}

#[test]
fn store_of_a_newer_version_is_refused_and_left_alone() {
    let (cluster, memory) = Cluster::in_memory();
    let meta = Meta { schema: SCHEMA_VERSION + 1, cluster: Token::new("cluster") };
    memory.put(Entry::json(&Key::Meta, &meta));
    let a = cluster.member("a");
    cluster.run_for(&[&a], Millis::seconds(20));
    assert_eq!(a.handle.read(|_| ()), Err(NotServing::NewerSchema));
    assert_eq!(memory.keys(""), ["meta"]);
}

#[test]
fn older_coordinators_are_shut_out_once_the_store_has_a_ca() {
    let (cluster, memory) = Cluster::in_memory();
    let old = Meta { schema: 1, cluster: Token::new("cluster") };
    memory.put(Entry::json(&Key::Meta, &old));
    let a = cluster.start("a");
    assert_eq!(memory.json::<Meta>(&Key::Meta), Some(old.clone()));
    initialize(&memory, &*cluster.platform, Default::default(), "id".into()).unwrap();
    cluster.run_for(&[&a], Millis::seconds(1));
    assert_eq!(memory.json::<Meta>(&Key::Meta), Some(Meta { schema: SCHEMA_VERSION, ..old }));
}

#[test]
fn undecodable_meta_is_reported_and_undecodable_leases_are_replaced() {
    let (cluster, memory) = Cluster::in_memory();
    for key in [Key::Meta, Key::Leader, Key::Service("a".to_owned())] {
        memory.put(Entry::json(&key, &"garbage"));
    }
    let a = cluster.member("a");
    a.tick();
    assert_eq!(a.handle.read(|_| ()), Err(NotServing::UnreadableMeta));
    memory.put(Entry::absent(&Key::Meta));
    cluster.run_until(&[&a], || a.is_leader());
}

#[test]
fn address_is_refused_while_its_holder_lives_and_recovered_after_its_death() {
    let (cluster, memory) = Cluster::in_memory();
    let (first, second) = (cluster.start("a"), cluster.member("a"));
    second.tick();
    assert_eq!(second.handle.read(|_| ()), Err(NotServing::AddressNotExpired("a".to_owned())));
    cluster.run_for(&[&first, &second], Millis::seconds(40));
    assert_eq!(second.handle.read(|_| ()), Err(NotServing::AddressInUse("a".to_owned())));
    assert!(first.is_leader());

    // The first coordinator dies while it holds the lock for replaying its write-ahead journal.
    leave_counter(&memory, "a", 7);
    memory.put(Entry::json(&Key::ReplayLock("a".to_owned()), &holder("a")));
    cluster.run_until(&[&second], || second.handle.read(|_| ()).is_ok());
    assert!(cluster.is_settled() && second.is_leader());
}

#[test]
fn coordinator_does_not_serve_while_another_replays_its_journal() {
    let (cluster, memory) = Cluster::in_memory();
    let lock = Key::ReplayLock("a".to_owned());
    memory.put(Entry::json(&lock, &holder("b")));
    let a = cluster.member("a");
    cluster.run_for(&[&a], Millis::seconds(20));
    assert_eq!(a.handle.execute(apply(&fleet(0..1, 8))), Err(NotServing::Replaying.into()));
    memory.put(Entry::absent(&lock));
    cluster.run_until(&[&a], || a.handle.read(|_| ()).is_ok());
}

#[test]
fn shutdown_hands_the_leadership_over_at_once() {
    let (cluster, _) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.start("b"));
    assert!(a.is_leader() && !b.is_leader());
    a.shutdown();
    b.tick();
    assert!(b.is_leader() && !a.is_leader());
    assert_eq!(b.handle.status().coordinators, ["b"]);
    let refused = a.handle.execute(apply(&fleet(0..1, 8)));
    assert_eq!(refused, Err(ClusterError::NotServing(NotServing::ShuttingDown)));
}

#[test]
fn leader_that_was_paused_past_its_ttl_writes_nothing() {
    let (cluster, memory) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.start("b"));
    a.handle.execute(apply(&fleet(0..3, 8))).unwrap();
    let attempts = Arc::new(Mutex::new(Vec::new()));
    let (recorded, others, successor) = (Arc::clone(&attempts), cluster.clone(), b.clone());
    a.store.set_hook(move |call, phase| {
        if let (Call::Commit(transaction), Phase::Before) = (call, phase) {
            recorded.lock().push((*transaction).clone());
            if !successor.is_leader() {
                others.run_until(&[&successor], || successor.is_leader() && others.is_settled());
            }
        }
        Ok(())
    });
    cluster.run_until(&[&a, &b], || !a.is_leader());
    assert!(b.is_leader() && cluster.is_settled());
    assert_eq!(a.handle.status().counters.lost_leases, 2);
    assert_eq!(b.handle.status().coordinators, ["a", "b"]);

    // The condition on the leader key alone must reject the old leader's transactions, even if all
    // of their other conditions hold.
    let attempts = attempts.lock().clone();
    assert!(written_kinds(&attempts[0]).contains("assign"));
    for transaction in attempts {
        let others = transaction.expected.iter().filter(|entry| entry.key != "selfmon/active");
        others.for_each(|entry| memory.put(entry.clone()));
        assert_eq!(cluster.store.commit(&transaction), Ok(false));
    }
}

#[test]
fn leader_with_a_lagging_watch_does_not_plan_twice() {
    let (cluster, _) = Cluster::in_memory();
    let (a, b) = (cluster.member("a"), cluster.member("b"));
    a.watches.hold_next();
    a.tick();
    b.tick();
    b.handle.execute(apply(&fleet(0..200, 8))).unwrap();
    while a.watches.deliver_one() {
        a.tick();
    }
    assert!(cluster.is_settled());
}

#[test]
fn slow_plan_does_not_starve_the_leases() {
    let (cluster, _) = Cluster::in_memory();
    let a = cluster.start("a");
    a.handle.execute(apply(&fleet(0..600, 8))).unwrap();
    let (platform, began) = (Arc::clone(&cluster.platform), cluster.now());
    a.store.set_hook(move |call, phase| {
        if call.is_write() && phase == Phase::Before {
            platform.sleep(Millis::seconds(2));
        }
        Ok(())
    });
    cluster.settle(&[&a]);
    assert!(cluster.now() > began + cluster.timing.leader_ttl);
    assert_eq!(a.handle.status().counters.lost_leases, 0);
}

#[test]
fn silent_watch_is_replaced_and_an_idle_one_is_kept() {
    let (cluster, _) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.member("b"));
    b.watches.hold_next();
    b.tick();
    a.handle.execute(apply(&fleet(0..1, 8))).unwrap();
    a.store.set_hook(|call, _| {
        assert!(!matches!(call, Call::Watch), "a live watch was replaced");
        Ok(())
    });
    let count = || b.handle.read(|view| view.workloads().len());
    cluster.run_for(&[&a, &b], Millis::seconds(55));
    assert_eq!(count(), Ok(0));
    cluster.run_for(&[&a, &b], Millis::seconds(10));
    assert_eq!(count(), Ok(1));
    cluster.run_for(&[&a, &b], Millis::seconds(200));
}

#[test]
fn outage_is_reported_and_marks_nodes_down_only_after_the_grace_period() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    cluster.connect("n0", None);
    a.handle.execute(apply(&fleet(0..1, 8))).unwrap();
    cluster.settle(&[&a]);
    let (before, is_up) =
        (a.handle.last_event(), || a.handle.read(|view| view.nodes()[&node("n0")].is_up()));

    a.store.set_unreachable(true);
    memory.drop_watches();
    cluster.run_for(&[&a], Millis::seconds(600));
    assert!(matches!(is_up(), Err(NotServing::Store(ClusterStoreError::Unreachable(_)))));
    assert!(!a.is_leader());
    a.store.set_unreachable(false);
    cluster.run_for(&[&a], Millis::seconds(115));
    assert_eq!((is_up(), a.is_leader(), a.handle.last_event()), (Ok(true), true, before));

    cluster.run_until(&[&a], || is_up() == Ok(false));
    let events = a.handle.events(before, Duration::ZERO);
    let kinds: Vec<_> = events.iter().map(|event| &event.kind).collect();
    let [ClusterEventKind::NodeDown, ClusterEventKind::Instance { from, to, .. }] = kinds[..]
    else {
        panic!("{events:?}");
    };
    assert_eq!((from.as_deref(), to.as_str()), (Some("Pending(Initial)"), "AgentDisconnected"));
}

#[test]
fn starting_coordinator_waits_for_nodes_that_were_not_down_already() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    cluster.connect("gone", None);
    cluster.connect("waiting", None);
    memory.put(Entry::absent(&Key::Heartbeat(node("gone"))));
    cluster.run_until(&[&a], || memory.keys("seen/") == ["seen/gone"]);
    a.shutdown();
    memory.put(Entry::absent(&Key::Heartbeat(node("waiting"))));

    let b = cluster.start("b");
    let are_up =
        || b.handle.read(|view| ["gone", "waiting"].map(|it| view.nodes()[&node(it)].is_up()));
    cluster.run_for(&[&b], Millis::seconds(115));
    assert_eq!(are_up(), Ok([false, true]));
    cluster.run_for(&[&b], Millis::seconds(10));
    assert_eq!(are_up(), Ok([false, false]));
    assert_eq!(memory.keys("seen/"), ["seen/gone", "seen/waiting"]);
}

#[test]
fn takeover_skips_registered_addresses_and_keeps_unknown_entries() {
    let (cluster, memory) = Cluster::in_memory();
    let a = cluster.start("a");
    memory.put(Entry::json(&Key::Service("alive".to_owned()), &holder("alive")));
    leave_counter(&memory, "alive", 1);
    let unknown = json!({"owner": "dead", "event": "from-a-later-version"});
    memory.put(Entry::json(&Key::Journal("dead".to_owned(), 1), &unknown));
    leave_counter(&memory, "dead", 2);

    let can_list = Arc::new(AtomicBool::new(false));
    let allowed = Arc::clone(&can_list);
    a.store.set_hook(move |call, _| match call {
        Call::List("services/") if !allowed.load(Ordering::Relaxed) => {
            Err(ClusterStoreError::Rejected("injected".to_owned()))
        }
        _ => Ok(()),
    });
    cluster.run_for(&[&a], Millis::seconds(40));
    assert_eq!(a.handle.status().journal_entries, 3);

    can_list.store(true, Ordering::Relaxed);
    cluster.run_for(&[&a], Millis::seconds(40));
    assert_eq!(memory.keys("processing/"), ["processing/alive"]);
    assert_eq!(memory.json(&Key::Journal("dead".to_owned(), 1)), Some(unknown));
    let status = a.handle.status();
    assert_eq!((status.journal_entries, status.counters.takeovers), (2, 1));
}

#[test]
fn every_coordinator_shows_a_failed_replay_until_the_entry_is_dropped() {
    let (cluster, memory) = Cluster::in_memory();
    let (a, b) = (cluster.start("a"), cluster.start("b"));
    // The replay of a one-off run reads the job, which is damaged.
    memory.put(Entry::json(&Key::Object(ObjectKey::Workload(key("job"))), &json!("damaged")));
    let event = JournalEvent::CreateLambda { workload: key("job"), uid: Uid::new("uid") };
    let entry = JournalEntry { owner: Token::new("dead"), event, error: None };
    memory.put(Entry::json(&Key::Journal("dead".to_owned(), 1), &entry));
    let has_condition = || {
        let conditions = b.handle.read(status::conditions).unwrap();
        conditions.iter().any(|it| matches!(it, ClusterCondition::JournalReplayFailed(1, _)))
    };
    assert!(a.is_leader() && !has_condition());
    cluster.run_until(&[&a, &b], has_condition);

    b.handle.drop_journal_entry("dead".to_owned(), 1).unwrap();
    assert!(!has_condition() && memory.keys("wal/").is_empty());
}

#[test]
fn large_apply_without_a_journal_entry_is_finished_if_committed_and_otherwise_discarded() {
    for is_committed in [true, false] {
        let (cluster, memory) = Cluster::in_memory();
        let (a, b) = (cluster.start("a"), cluster.start("b"));
        let (stored, connection) = (memory.clone(), b.store.clone());
        b.store.set_hook(move |_, _| {
            let prefix = if is_committed { "workloads/" } else { "staged/" };
            connection.set_unreachable(!stored.keys(prefix).is_empty());
            Ok(())
        });
        assert_eq!(b.handle.execute(apply(&fleet(0..200, 8))).is_ok(), is_committed);
        assert!(!memory.keys("staged/").is_empty());
        memory.keys("wal/").into_iter().for_each(|key| memory.put(Entry { key, value: None }));

        cluster.settle(&[&a]);
        assert_eq!(cluster.workloads().len(), if is_committed { 200 } else { 0 });
        a.handle.execute(apply(&fleet(200..201, 8))).unwrap();
    }
}
