//! Heartbeats, their intervals, and reconnects.

use super::*;
use crate::domain::cluster::desired::NodeSettings;
use crate::domain::cluster::keys::ObjectKey;
use crate::domain::cluster::membership::ClusterSettings;

#[test]
fn idle_node_exchanges_18_bytes_per_heartbeat() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", assignment());
    fixture.settle();
    fixture.take_traffic();
    let stored = fixture.memory.list("report/").unwrap();
    fixture.run_for(150);
    assert_eq!(fixture.take_traffic(), [9; 10]);
    assert_eq!(fixture.memory.list("report/").unwrap(), stored);
    assert_eq!((fixture.local().renewals.len(), fixture.local().saves), (0, 1));
}

#[test]
fn interval_follows_the_settings_and_the_workloads_without_a_reconnect() {
    let mut fixture = Fixture::connected();
    let check = |fixture: &mut Fixture, heartbeats: usize, ttl: u64| {
        fixture.settle();
        fixture.take_traffic();
        fixture.run_for(120);
        assert_eq!(fixture.take_traffic().len(), 2 * heartbeats);
        assert_eq!(fixture.heartbeat().unwrap().ttl, Millis::seconds(ttl));
    };
    let heartbeat = Some(Millis::seconds(5));
    let settings = ClusterSettings { heartbeat, ..Default::default() };
    fixture.memory.put(Entry::json(&Key::Settings, &settings));
    check(&mut fixture, 24, 30);
    let settings = NodeSettings { heartbeat: Some(Millis::seconds(120)), ..Default::default() };
    fixture.memory.put(Entry::json(&Key::Object(ObjectKey::Node(node())), &settings));
    check(&mut fixture, 1, 360);
    fixture.assign("a", singleton());
    check(&mut fixture, 6, 60);
    assert_eq!(fixture.device().dials, 1);
}

#[test]
fn lease_counts_from_sending_a_heartbeat_that_the_store_has_renewed() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", singleton());
    fixture.run_for(19);
    fixture.local().renewals.clear();
    fixture.platform.advance(Millis::seconds(1));
    let (clock, sent_at) = (fixture.platform.clone(), fixture.platform.now().instant);
    fixture.store.set_hook(move |call: &Call, phase: Phase| {
        if matches!((call, phase), (Call::KeepAlive(it), Phase::Before) if it.key.contains("n1")) {
            clock.advance(Millis::seconds(2));
        }
        Ok(())
    });
    fixture.settle();
    let lease = HeartbeatLease { renewed_at: sent_at, expires_at: sent_at + Millis::seconds(60) };
    assert_eq!(take(&mut fixture.local().renewals), [lease]);

    fixture.store.set_unreachable(true);
    fixture.run_for(60);
    assert_eq!(fixture.local().renewals, []);
    assert!(matches!(fixture.local().connections[0], ClusterConnection::Unavailable(_)));
}

/// etcd renews a lease whose key has been taken over, which the in-memory store does not.
#[test]
fn heartbeat_is_not_acknowledged_if_the_key_was_replaced() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", singleton());
    fixture.settle();
    let memory = fixture.memory.clone();
    fixture.store.set_hook(move |call: &Call, phase: Phase| {
        if matches!((call, phase), (Call::KeepAlive(_), Phase::After)) {
            memory.put(Entry::json(&Key::Heartbeat(node()), &Heartbeat::default()));
        }
        Ok(())
    });
    fixture.is_lagging = true;
    fixture.run_for(20);
    assert_eq!(fixture.local().renewals, []);
    assert!(fixture.device().session.is_none());
}

#[test]
fn new_lease_is_not_passed_on_until_its_assignments_have_arrived() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", singleton());
    fixture.settle();
    // The leader has written a tombstone but no `head` yet.
    fixture.put_instance("a", tombstone());
    fixture.device().session = None;
    fixture.local().snapshots.clear();
    fixture.run_for(100);
    assert!(fixture.heartbeat().is_some());
    assert_eq!((fixture.local().renewals.len(), fixture.local().snapshots.len()), (0, 0));
}

#[test]
fn silent_connection_is_replaced_within_two_heartbeats() {
    let mut fixture = Fixture::connected();
    fixture.device().is_silent = true;
    fixture.run_for(2 * TIMING.heartbeat.0 / 1_000 - 5);
    let connections = &fixture.local().connections[..];
    assert!(matches!(connections, [ClusterConnection::Unreachable(_), Connected]));
}

#[test]
fn session_of_a_silent_node_ends() {
    let fixture = Fixture::new();
    let mut session = Session::new(fixture.coordinator.handle(), peer(0));
    let hello = Input::Message(Message::Hello(Default::default()).encode());
    assert!(!session.tick(vec![hello]).close && session.holds_lease());
    fixture.platform.advance(TIMING.heartbeat_ttl(TIMING.heartbeat));
    assert!(session.tick(Vec::new()).close && !session.holds_lease());
}

#[test]
fn retries_are_quick_while_the_lease_lives_and_then_back_off() {
    let mut fixture = Fixture::connected();
    fixture.store.set_unreachable(true);
    fixture.run_for(75);
    fixture.store.set_unreachable(false);
    for _ in 0..30 {
        fixture.run_for(1);
        assert!(fixture.heartbeat().is_some());
    }

    fixture.store.set_unreachable(true);
    fixture.run_for(200);
    fixture.device().dials = 0;
    fixture.run_for(300);
    assert!((5..=11).contains(&fixture.device().dials), "{}", fixture.device().dials);
    fixture.store.set_unreachable(false);
    fixture.run_for(65);
    assert_eq!(fixture.local().connections.last(), Some(&Connected));
}

#[test]
fn heartbeat_shows_the_clock_offset_also_after_either_clock_is_set() {
    let mut fixture = Fixture::new();
    let mut session = Session::new(fixture.coordinator.handle(), peer(0));
    let wall_ms = fixture.platform.now().wall_ms;
    let hello = Message::Hello(Default::default());
    for (message, offset) in [(hello, -(wall_ms as i64)), (Message::Clock { wall_ms }, 0)] {
        session.tick(vec![Input::Message(message.encode())]);
        assert_eq!(fixture.heartbeat().unwrap().clock_offset_ms, offset);
    }
    fixture.platform.jump_wall_clock(Millis(60_000));
    session.tick(Vec::new());
    assert_eq!(fixture.heartbeat().unwrap().clock_offset_ms, -60_000);

    // A real node shares the coordinator's clock here, and must tell it of the same jump.
    fixture = Fixture::connected();
    fixture.platform.jump_wall_clock(Millis(60_000));
    fixture.settle();
    assert_eq!(fixture.heartbeat().unwrap().clock_offset_ms, 0);
}
