//! Tests the transfer of assignments to a node, and its cost in bytes and round trips.

use super::*;

/// Returns a cluster whose node is about to receive an assignment of 200 kB.
fn with_large_assignment() -> Fixture {
    let (fixture, mut large) = (Fixture::connected(), assignment());
    large["padding"] = json!(fixture.noise(200_000));
    fixture.assign("a", large);
    fixture
}

#[test]
fn first_connection_stores_the_reports_before_it_gets_assignments() {
    let mut fixture = Fixture::new();
    fixture.assign("a", assignment());
    fixture.start_agent("boot", &[], 1);
    let reports = fixture.local().reports.take();
    fixture.settle();
    assert_eq!(fixture.device().dials, 0);

    fixture.local().reports = reports;
    fixture.round_trip();
    fixture.round_trip();
    assert_eq!(fixture.local().snapshots, []);
    assert_eq!(fixture.memory.keys("report/n1/").len(), 2);
    fixture.round_trip();
    assert!(fixture.local().snapshots[0].assignments[&InstanceId::new("a")].manifest.is_ok());
}

#[test]
fn change_is_passed_on_only_when_it_matches_the_head() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", assignment());
    fixture.put_instance("b", tombstone());
    fixture.settle();
    assert_eq!(fixture.local().snapshots, []);

    fixture.put_head();
    fixture.settle();
    fixture.memory.put(Entry::absent(&Key::Instance(node(), InstanceId::new("b"))));
    fixture.assign("a", tombstone());
    fixture.settle();
    let sizes = |it: &AssignmentSnapshot| (it.assignments.len(), it.tombstones.len());
    assert_eq!(fixture.local().snapshots.iter().map(sizes).collect::<Vec<_>>(), [(1, 1), (0, 1)]);
}

#[test]
fn unusable_values_never_become_tombstones() {
    let mut fixture = Fixture::connected();
    fixture.put_instance("a", json!({"kind": "tombstone"}));
    let value = Some(vec![0xff, 0, 0xc3].into());
    fixture.memory.put(Entry { key: "assign/n1/unknown".into(), value });
    let mut invalid = assignment();
    invalid["manifest"] = json!("{}");
    fixture.assign("b", invalid);
    fixture.settle();
    fixture.memory.put(Entry::json(&Key::Head(node()), &"garbage"));
    fixture.settle();
    let [snapshot] = &fixture.local().snapshots[..] else { panic!("expected one snapshot") };
    assert_eq!((snapshot.assignments.len(), snapshot.tombstones.len()), (1, 0));
    assert!(snapshot.assignments[&InstanceId::new("b")].manifest.is_err());
}

#[test]
fn lagging_coordinator_never_pairs_a_new_lease_with_a_replaced_assignment() {
    let mut fixture = Fixture::connected();
    fixture.assign("a", singleton());
    fixture.settle();
    fixture.is_lagging = true;
    fixture.assign("a", tombstone());
    fixture.restart_agent();
    fixture.settle();
    let [snapshot] = &fixture.local().snapshots[..] else { panic!("expected one snapshot") };
    assert_eq!((snapshot.assignments.len(), snapshot.tombstones.len()), (0, 1));
}

#[test]
fn change_that_the_watch_missed_arrives_within_a_minute() {
    let mut fixture = Fixture::connected();
    fixture.is_lagging = true;
    fixture.assign("a", tombstone());
    fixture.run_for(59);
    assert_eq!(fixture.local().snapshots, []);
    fixture.run_for(2);
    assert_eq!(fixture.local().snapshots[0].tombstones.len(), 1);
}

#[test]
fn restart_with_nothing_changed_takes_one_round_trip_and_writes_no_file() {
    let mut fixture = with_large_assignment();
    fixture.settle();
    let token = fixture.heartbeat().unwrap().token;
    fixture.restart_agent();
    fixture.round_trip();
    fixture.round_trip();
    assert_eq!(fixture.local().snapshots[0].assignments.len(), 1);
    fixture.settle();
    let bytes: usize = fixture.take_traffic().iter().sum();
    assert!(bytes < 500, "{bytes}");
    assert_eq!(fixture.local().saves, 0);
    assert_ne!(fixture.heartbeat().unwrap().token, token);
}

#[test]
fn restart_after_changes_takes_two_round_trips_and_gets_only_those() {
    let mut fixture = with_large_assignment();
    fixture.settle();
    fixture.restart_agent();
    fixture.assign("b", tombstone());
    fixture.set_state("a", "Stopped(Ok)");
    (0..3).for_each(|_| assert!(fixture.round_trip()));
    assert_eq!(fixture.local().snapshots[0].tombstones.len(), 1);
    assert_eq!(fixture.stored_state("a").unwrap(), "Stopped(Ok)");
    let bytes: usize = fixture.take_traffic().iter().sum();
    assert!(bytes < 2_500, "{bytes}");
}

#[test]
fn damaged_copy_costs_only_traffic() {
    for (from, to) in [("[", ""), ("shop", "shoq")] {
        let mut fixture = Fixture::connected();
        fixture.assign("a", assignment());
        fixture.settle();
        let expected = fixture.local().snapshots.pop().unwrap();
        fixture.restart_agent();
        let saved = String::from_utf8(fixture.local().saved.take().unwrap()).unwrap();
        fixture.local().saved = Some(saved.replace(from, to).into_bytes());
        fixture.settle();
        assert_eq!(fixture.local().snapshots, [expected]);
    }
}

#[test]
fn transfer_keeps_to_its_window_and_continues_after_each_disconnect() {
    let (mut fixture, mut total) = (with_large_assignment(), 0);
    while fixture.local().snapshots.is_empty() {
        for _ in 0..4 {
            fixture.round_trip();
            let bytes: usize = fixture.take_traffic().iter().sum();
            assert!(bytes < limits::CLUSTER_WINDOW_BYTES + 1_000, "{bytes}");
            total += bytes;
        }
        fixture.device().session = None;
        fixture.round_trip();
        fixture.platform.advance(Millis::seconds(10));
        assert!(total < 140_000, "{total}");
    }
    assert!(fixture.device().dials > 1);
}
