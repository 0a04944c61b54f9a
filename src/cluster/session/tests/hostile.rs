//! A node with a valid certificate that does not follow the protocol.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::*;
use crate::cluster::protocol::{Hello, Piece, Update, summarize};
use crate::domain::cluster::transaction::encode;

fn send(session: &mut Session, messages: &[Message]) -> Output {
    session.tick(messages.iter().map(|message| Input::Message(message.encode())).collect())
}

fn connect(fixture: &Fixture) -> (Session, Output) {
    let mut session = Session::new(fixture.coordinator.handle(), peer(0));
    let output = send(&mut session, &[Message::Hello(Hello::default())]);
    (session, output)
}

fn put(key: &str, value: &impl serde::Serialize) -> Message {
    let put = vec![Piece::whole(key.to_owned(), encode(value))];
    Message::Update(Update { put, ..Update::default() })
}

/// Counts the store calls that `is_counted` selects.
fn count_calls(fixture: &Fixture, is_counted: fn(&Call) -> bool) -> Arc<AtomicUsize> {
    let count = Arc::<AtomicUsize>::default();
    let shared = count.clone();
    fixture.store.set_hook(move |call: &Call, phase: Phase| {
        shared.fetch_add(usize::from(phase == Phase::Before && is_counted(call)), Relaxed);
        Ok(())
    });
    count
}

#[test]
fn message_outside_the_protocol_ends_the_session_and_stores_nothing() {
    let valid = report("Running(Ok)");
    let keys = ["heartbeat", "instances/", "instances/a/b", "../n2/node", "report/n2/node"];
    let mut cases: Vec<Vec<Message>> = keys.iter().map(|key| vec![put(key, &valid)]).collect();
    cases.extend([
        vec![put("instances/a", &"garbage")],
        vec![put("node", &7)],
        vec![put("instances/a", &report(&"x".repeat(limits::CLUSTER_REPORT_BYTES)))],
        vec![Message::Update(Update { remove: vec![0; 65], ..Update::default() })],
        vec![put("instances/a", &valid); limits::CLUSTER_WINDOW_MESSAGES + 1],
        vec![Message::Inventory { hashes: Vec::new(), is_last: false }],
        vec![Message::Hello(Hello::default())],
        vec![Message::HeartbeatAck],
    ]);
    for messages in cases {
        let fixture = Fixture::new();
        let output = send(&mut connect(&fixture).0, &messages);
        assert_eq!(refusal(&output), Some(RefusalReason::Protocol), "{messages:?}");
        assert_eq!(fixture.memory.keys("report/"), ["report/n1/heartbeat"]);
    }
}

#[test]
fn nothing_is_stored_without_a_valid_hello_and_a_lease() {
    let identity = NodeIdentity { boot_id: "x".repeat(1_000), ..NodeIdentity::default() };
    let (long, update) = (Hello { identity, ..Hello::default() }, put("node", &json!({})));
    let hello = Message::Hello(Hello::default());
    for messages in [vec![update.clone()], vec![Message::Hello(long)], vec![hello, update]] {
        let fixture = Fixture::new();
        let output = send(&mut Session::new(fixture.coordinator.handle(), peer(0)), &messages);
        assert_eq!(refusal(&output), Some(RefusalReason::Protocol));
        assert_eq!(fixture.memory.keys("report/"), [""; 0]);
    }
}

#[test]
fn stored_reports_and_their_rate_are_bounded_across_connections() {
    let (mut fixture, large) = (Fixture::new(), report(&"x".repeat(30_000)));
    let writes = count_calls(&fixture, writes_reports);
    for round in 0..20 {
        let (mut session, _) = connect(&fixture);
        for index in 0..10 {
            send(
                &mut session,
                &[put(&format!("instances/{}", (round * 10 + index) % 100), &large)],
            );
        }
    }
    let stored = fixture.memory.list("report/n1/instances/").unwrap();
    let bytes: usize = stored.iter().map(Entry::size_bytes).sum();
    assert!((2_000_000..=limits::CLUSTER_QUOTA_BYTES).contains(&bytes), "{bytes}");

    // The node has used up its credit, so it must wait, but is not disconnected.
    let (mut session, before) = (connect(&fixture).0, writes.load(Relaxed));
    let output = send(&mut session, &[put("instances/0", &report("new"))]);
    assert!(output.messages.is_empty() && writes.load(Relaxed) == before);
    fixture.run_for(output.deadline.0.div_ceil(1_000));
    assert!(!send(&mut session, &[]).close);
    assert_eq!(fixture.stored_state("0").unwrap(), "new");
}

#[test]
fn floods_of_heartbeats_clock_changes_and_connections_cause_few_store_calls() {
    let fixture = Fixture::new();
    let (mut session, _) = connect(&fixture);
    let renewals = count_calls(&fixture, |call| matches!(call, Call::KeepAlive(_)));
    (0..100).for_each(|_| drop(send(&mut session, &[Message::Heartbeat])));
    assert_eq!(renewals.load(Relaxed), 1);

    let writes = count_calls(&fixture, |call| call.is_write());
    for wall_ms in 0..2_000 {
        send(&mut session, &[Message::Clock { wall_ms }]);
    }
    assert!(writes.load(Relaxed) < 1_300);
    assert_eq!(refusal(&connect(&fixture).1), Some(RefusalReason::Unavailable));
}

#[test]
fn removed_key_cannot_use_up_the_quota_of_the_names_new_owner() {
    let (fixture, removed) = (Fixture::new(), NodePeer { key: Der(vec![1]), ..peer(1) });
    for _ in 0..2_000 {
        let mut session = Session::new(fixture.coordinator.handle(), removed.clone());
        assert!(send(&mut session, &[Message::Hello(Hello::default())]).close);
    }
    assert!(connect(&fixture).0.holds_lease());
}

#[test]
fn lagging_coordinator_never_sends_a_removed_node_the_assignments_of_the_names_new_owner() {
    let has_update = |output: &Output| {
        output.messages.iter().any(|it| matches!(Message::decode(it), Ok(Message::Update(_))))
    };
    let fixture = Fixture::new();
    let mut session = Session::new(fixture.coordinator.handle(), peer(0));
    let hello = Hello { assignments: summarize(&Default::default()), ..Hello::default() };
    send(&mut session, &[Message::Hello(hello)]);
    assert!(has_update(&send(&mut session, &[put("node", &Reports::default().node)])));

    let owner = Member { key: "new".into(), approved: true, token: None };
    fixture.memory.put(Entry::json(&Key::Member(node()), &owner));
    fixture.assign("a", assignment());
    // The node sends no heartbeat, whose renewal would show that it was removed.
    fixture.platform.advance(TIMING.resync);
    let output = send(&mut session, &[]);
    assert!(output.close && !has_update(&output));
}
