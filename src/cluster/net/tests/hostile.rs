//! Tests attacks on a coordinator, with a node's certificate or without one.

use crossbeam_channel::bounded;

use super::*;
use crate::cluster::protocol::{Piece, Update};
use crate::domain::cluster::transaction::Value;
use crate::domain::coordinator::admission::ClusterRequest;
use crate::limits;
use crate::testkit::cluster::{Call, Phase};

#[test]
fn only_the_holder_of_a_certificate_from_the_cluster_gets_a_session_or_a_stream() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let node = fixture.join("a");
    let hello = node.hello().encode();
    for protocol in [Protocol::Node, Protocol::Stream] {
        let chain = vec![pki::self_signed(&node.key).unwrap()];
        let self_signed = fixture.config(protocol, Credentials { chain, key: node.key.clone() });
        let foreign = other.join_with("a", node.key.clone()).credentials();
        let mut copied = fixture.config(protocol, node.credentials());
        Arc::make_mut(&mut copied).client_auth_cert_resolver =
            without_its_key(node.credentials().chain);
        for config in [self_signed, fixture.config(protocol, foreign), copied] {
            assert_eq!(fixture.open_with(&config, &hello).receive(), None);
        }
    }
    let coordinator = Credentials::coordinator(&fixture.authority()).unwrap();
    let config = fixture.config(Protocol::Node, coordinator);
    assert_eq!(fixture.open_with(&config, &hello).receive(), None);
    assert!(fixture.streams.is_empty());
    assert!(fixture.memory.keys("report/").is_empty());
}

#[test]
fn bad_message_ends_only_its_own_connection() {
    let fixture = Fixture::new();
    let (hostile, mut bystander) = (fixture.join("a"), fixture.connect(&fixture.join("b")));
    let put = vec![Piece::whole("../b/node".to_owned(), Value::from(&b"{}"[..]))];
    let foreign_key = Message::Update(Update { put, ..Update::default() });
    let too_long = limits::CLUSTER_MESSAGE_BYTES as u32 + 1;
    for (bytes, reason) in [
        (frame(b""), Some(RefusalReason::Protocol)),
        (frame(&vec![b'['; limits::CLUSTER_MESSAGE_BYTES]), Some(RefusalReason::Protocol)),
        (frame(&foreign_key.encode()), Some(RefusalReason::Protocol)),
        (too_long.to_be_bytes().to_vec(), None),
        (u32::MAX.to_be_bytes().to_vec(), None),
    ] {
        let mut client = fixture.connect(&hostile);
        client.0.write_all(&bytes).unwrap();
        client.0.flush().unwrap();
        assert_eq!(client.refusal(), reason);
        fixture.assert_served(&mut bystander);
    }
    assert_eq!(fixture.memory.keys("report/").len(), 2, "expected only the heartbeats");
}

#[test]
fn flood_of_messages_is_slowed_down_and_delays_no_other_node() {
    let fixture = Fixture::new();
    let (hostile, mut bystander) = (fixture.join("a"), fixture.connect(&fixture.join("b")));
    let mut first = fixture.connect(&hostile);
    // The flood exceeds the burst by more than the second that passes below.
    let bytes = limits::CLUSTER_NODE_BURST_BYTES + 2_000 * limits::CLUSTER_NODE_BYTES_PER_MS;
    let count = bytes as usize / limits::CLUSTER_MESSAGE_COST_BYTES;
    let mut flood = frame(br#"{"t":"x"}"#).repeat(count);
    flood.extend(frame(&Message::Heartbeat.encode()));
    first.0.write_all(&flood).unwrap();
    first.0.flush().unwrap();
    let is_ignored = |client: &mut RawClient| {
        client.0.sock.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
        let result = client.0.read(&mut [0]);
        client.0.sock.set_read_timeout(Some(PATIENCE)).unwrap();
        result.is_err_and(|error| is_timeout(&error))
    };
    fixture.assert_served(&mut bystander);
    assert!(is_ignored(&mut first));
    fixture.platform.advance(Millis::seconds(5));
    first.expect(|message| *message == Message::HeartbeatAck);
}

#[test]
fn extra_connections_of_a_node_displace_only_each_other() {
    let fixture = Fixture::new();
    let node = fixture.join("a");
    let mut holder = fixture.connect(&node);
    let open = |_| fixture.open(&node, &Message::Unknown);
    let extra: Vec<_> = (0..2 * limits::CLUSTER_CONNECTIONS_PER_NODE).map(open).collect();
    for mut client in extra.into_iter().take(limits::CLUSTER_CONNECTIONS_PER_NODE + 1) {
        assert_eq!(client.receive(), None);
    }
    fixture.assert_served(&mut holder);
}

#[test]
fn clients_without_a_certificate_are_few_and_short_and_do_not_keep_nodes_out() {
    const SURPLUS: usize = 50;
    let fixture = Fixture::new();
    let mut connected = fixture.connect(&fixture.join("a"));
    let connect = |_| TcpStream::connect(&fixture.address).unwrap();
    let flood: Vec<_> = (0..limits::CLUSTER_TRANSIENT_CONNECTIONS + SURPLUS).map(connect).collect();
    fixture.connect(&fixture.join("b"));
    fixture.assert_served(&mut connected);
    let is_closed = |mut socket: &TcpStream, wait: Option<Duration>| {
        socket.set_nonblocking(wait.is_none()).unwrap();
        socket.set_read_timeout(wait).unwrap();
        !socket.read(&mut [0]).is_err_and(|error| is_timeout(&error))
    };
    assert!(flood.iter().filter(|socket| is_closed(socket, None)).count() >= SURPLUS);

    fixture.platform.advance(Millis(limits::CLUSTER_HANDSHAKE_TIMEOUT_MS));
    fixture.assert_served(&mut connected);
    assert!(flood.iter().all(|socket| is_closed(socket, Some(PATIENCE))));
}

#[test]
fn endless_handshake_is_cut_off() {
    let fixture = Fixture::new();
    let mut socket = TcpStream::connect(&fixture.address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    // The header of a TLS handshake record of 16 KiB, and more of it than a client may send.
    let mut record = vec![22, 3, 1, 0x40, 0];
    record.resize(limits::CLUSTER_HANDSHAKE_BYTES + 1, 0);
    socket.write_all(&record).unwrap();
    assert!(!socket.read(&mut [0]).is_err_and(|error| is_timeout(&error)));
}

#[test]
fn stalled_store_call_for_one_node_delays_no_other() {
    let fixture = Fixture::new();
    let mut stalled = fixture.connect(&fixture.join("a"));
    let mut bystander = fixture.connect(&fixture.join("b"));
    let ((entered, has_entered), (release, released)) = (unbounded(), bounded::<()>(0));
    fixture.store.set_hook(move |call, phase| {
        if matches!(call, Call::KeepAlive(lease) if lease.key.starts_with("report/a/"))
            && phase == Phase::Before
        {
            let _ = entered.send(());
            let _ = released.recv();
        }
        Ok(())
    });
    fixture.platform.advance(Millis::seconds(1));
    stalled.send(&Message::Heartbeat);
    has_entered.recv_timeout(PATIENCE).unwrap();
    fixture.assert_served(&mut bystander);
    drop(release);
    stalled.expect(|message| *message == Message::HeartbeatAck);
}

#[test]
fn removed_node_is_told_and_disconnected_without_sending_anything() {
    let mut fixture = Fixture::new();
    let node = fixture.join("a");
    let client = fixture.connect(&node);
    let request = ClusterRequest::RemoveNode { node: node.enrollment.name.clone(), force: true };
    fixture.coordinator.execute(request).unwrap();
    fixture.role.tick();
    assert_eq!(client.refusal(), Some(RefusalReason::Revoked));
    assert_eq!(fixture.open(&node, &node.hello()).refusal(), Some(RefusalReason::Revoked));
}
