//! Approval, enrollment, revocation, reboots and clones.

use super::*;
use crate::cluster::coordinator::initialize;
use crate::cluster::protocol::Hello;
use crate::domain::cluster::membership::{Challenge, ClusterSettings};
use crate::domain::status::ClusterConnection::{NameInUse, PendingApproval, Refused};

fn challenge(fixture: &Fixture) -> Option<Challenge> {
    fixture.memory.json(&Key::Challenge(node()))
}

#[test]
fn pending_node_gets_nothing_and_learns_of_its_approval_at_once() {
    let mut fixture = Fixture::new();
    fixture.put_member(false);
    fixture.assign("a", assignment());
    fixture.start_agent("boot", &[], 1);
    fixture.run_for(200);
    assert_eq!(fixture.memory.keys("report/"), [""; 0]);
    assert_eq!(fixture.local().snapshots, []);

    fixture.put_member(true);
    fixture.settle();
    assert_eq!(fixture.local().connections, [PendingApproval, Connected]);
    assert_eq!((fixture.local().snapshots.len(), fixture.device().dials), (1, 1));
}

#[test]
fn enrollment_counts_only_once_the_node_has_stored_it() {
    let mut fixture = Fixture::connected();
    let at = |address: &str| ClusterSettings { addresses: vec![address.into()], heartbeat: None };
    let revision = |fixture: &Fixture| fixture.memory.json::<u64>(&Key::Enrolled(node()));
    fixture.local().is_disk_full = true;
    initialize(&fixture.memory, &fixture.platform, at("a:1"), "id".into()).unwrap();
    fixture.run_for(40);
    assert_eq!(revision(&fixture), None);
    fixture.local().is_disk_full = false;
    fixture.run_for(30);
    assert_eq!(revision(&fixture), Some(1));

    fixture.memory.put(Entry::json(&Key::Settings, &at("b:1")));
    fixture.settle();
    assert_eq!(fixture.local().enrollment.as_ref().unwrap().addresses, ["b:1"]);
    assert_eq!(fixture.device().dials, 1);
}

#[test]
fn revoked_node_is_told_so_writes_nothing_and_waits_five_minutes() {
    for is_lagging in [false, true] {
        let mut fixture = Fixture::connected();
        fixture.is_lagging = is_lagging;
        fixture.memory.put(Entry::json(&Key::Revoked(peer(0).key.fingerprint()), &node()));
        fixture.memory.put(Entry::absent(&Key::Member(node())));
        if is_lagging {
            fixture.set_state("b", "Running(Ok)");
        }
        fixture.settle();
        let [Refused(refusal)] = &fixture.local().connections[..] else { panic!("not refused") };
        assert_eq!(refusal.reason, RefusalReason::Revoked);
        assert_eq!(fixture.stored_state("b"), None);
        fixture.is_lagging = false;
        fixture.run_for(299);
        assert_eq!(fixture.device().dials, 1);
        fixture.run_for(10);
        assert_eq!(fixture.device().dials, 2);
    }
}

#[test]
fn node_needs_approval_after_a_wipe_and_then_reports_again() {
    let mut fixture = Fixture::connected();
    fixture.memory.wipe();
    fixture.run_for(10);
    assert_eq!(fixture.local().connections.last(), Some(&PendingApproval));
    fixture.put_member(true);
    fixture.settle();
    assert_eq!(fixture.stored_state("a").unwrap(), "Running(Ok)");
}

#[test]
fn rebooted_node_takes_its_lease_after_a_few_seconds() {
    let mut fixture = Fixture::connected();
    fixture.devices.clear();
    fixture.start_agent("next", &["crashed", "boot"], 1);
    fixture.run_for(TIMING.challenge_wait.0 / 1_000);
    assert_eq!(fixture.local().connections, [Connected]);
    assert_eq!(
        (fixture.heartbeat().unwrap().boot_id.as_str(), challenge(&fixture)),
        ("next", None)
    );
}

#[test]
fn holder_keeps_its_lease_against_a_clone() {
    // A copy of a running system has the holder's boot among its own.
    for (boot, earlier, inode) in [("other", "old", 1), ("other", "boot", 1), ("boot", "boot", 2)] {
        let mut fixture = Fixture::connected();
        let heartbeat = fixture.heartbeat();
        fixture.start_agent(boot, &[earlier], inode);
        // The clone tries again, and the answered challenge never disappears.
        for _ in 0..62 {
            fixture.run_for(10);
            assert!(challenge(&fixture).unwrap().answered);
        }
        let Challenge { holder_address, newcomer_address, .. } = challenge(&fixture).unwrap();
        assert_eq!([holder_address, newcomer_address], [0, 1].map(|it| peer(it).address));
        assert_eq!(fixture.heartbeat(), heartbeat);
        assert_eq!(fixture.local().connections, [NameInUse]);
        assert_eq!((fixture.local().snapshots.len(), fixture.device().dials), (0, 3));
    }
}

#[test]
fn copies_of_a_running_machine_do_not_take_the_lease_from_each_other() {
    let mut fixture = Fixture::connected();
    // The second copy looks like a restarted agent, until the first one connects again.
    fixture.start_agent("boot", &[], 1);
    fixture.run_for(10);
    let heartbeat = fixture.heartbeat();
    fixture.run_for(400);
    assert!(challenge(&fixture).unwrap().answered);
    assert_eq!((fixture.heartbeat(), fixture.device().dials), (heartbeat, 1));
    assert_eq!(fixture.devices[0].local.connections.last(), Some(&NameInUse));
}

#[test]
fn reconnect_waits_only_for_a_lease_whose_welcome_was_lost() {
    for is_welcome_lost in [false, true] {
        let mut fixture = Fixture::connected();
        let mut old = fixture.heartbeat().unwrap();
        if is_welcome_lost {
            old.token = Token::new("lost");
            fixture.memory.put(Entry::json(&Key::Heartbeat(node()), &old));
        }
        fixture.device().session = None;
        fixture.run_for(3);
        assert_eq!(fixture.heartbeat().unwrap().token == old.token, is_welcome_lost);
        fixture.run_for(TIMING.challenge_wait.0 / 1_000);
        assert_ne!(fixture.heartbeat().unwrap().token, old.token);
        assert_eq!(fixture.local().connections.last(), Some(&Connected));
        assert_eq!(challenge(&fixture), None);
    }
}

#[test]
fn late_hello_on_an_abandoned_connection_is_not_taken_for_a_clone() {
    let mut fixture = Fixture::connected();
    let heartbeat = fixture.heartbeat();
    let identity = NodeIdentity { boot_id: "boot".into(), data_dir_inode: 1, ..Default::default() };
    let hello = Hello { identity, last_lease: Some(Token::new("old")), ..Hello::default() };
    let mut session = Session::new(fixture.coordinator.handle(), peer(0));
    session.tick(vec![Input::Message(Message::Hello(hello).encode())]);
    fixture.run_for(10);
    session.tick(Vec::new());
    assert_eq!((fixture.heartbeat(), challenge(&fixture)), (heartbeat, None));
}

#[test]
fn other_machine_gets_the_lease_only_when_it_has_expired() {
    let mut fixture = Fixture::connected();
    fixture.devices.clear();
    fixture.start_agent("other", &["old"], 1);
    fixture.run_for(89);
    assert_eq!(fixture.local().connections, [NameInUse]);
    assert!(!challenge(&fixture).unwrap().answered);
    fixture.run_for(1);
    assert_eq!(fixture.local().connections, [NameInUse, Connected]);
}

#[test]
fn undecodable_heartbeat_is_replaced() {
    let mut fixture = Fixture::new();
    fixture.memory.put(Entry::json(&Key::Heartbeat(node()), &"garbage"));
    fixture.start_agent("boot", &[], 1);
    fixture.settle();
    assert_eq!(fixture.local().connections, [Connected]);
}
