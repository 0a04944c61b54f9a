//! How a device joins, finds a coordinator, and tells it from an impostor.

use rustls::ServerConnection;
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tempfile::TempDir;

use super::*;
use crate::cluster::identity::IdentityFile;
use crate::cluster::net::{DialErrorKind, NodeDialer, dial_coordinator, join};
use crate::cluster::node::{Connection, Dialer};
use crate::domain::cluster::membership::JoinToken;
use crate::domain::coordinator::admission::tokens::TokenOptions;
use crate::limits;
use crate::os::thread;

/// Stores the identity of a new node that knows the cluster under `addresses`.
fn enroll(fixture: &Fixture, addresses: &[&String]) -> (Node, Arc<IdentityFile>, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let identity = IdentityFile::open(directory.path()).unwrap();
    let node = fixture.join_with("a", identity.key().unwrap());
    let addresses = addresses.iter().copied().cloned().collect();
    identity.set_enrollment(Enrollment { addresses, ..node.enrollment.clone() }).unwrap();
    (node, Arc::new(identity), directory)
}

/// Sends a hello and a heartbeat. Returns the connection if the heartbeat is answered.
fn greet(dialer: &mut NodeDialer, node: &Node) -> Option<Connection> {
    let mut connection = dialer.dial().unwrap();
    (connection.send)(node.hello().encode());
    (connection.send)(Message::Heartbeat.encode());
    while connection.incoming.recv_timeout(PATIENCE).ok()? != Message::HeartbeatAck.encode() {}
    Some(connection)
}

#[test]
fn token_is_spent_only_at_a_coordinator_with_its_ca() {
    let (fixture, other) = (Fixture::new(), Fixture::new());
    let token = fixture.coordinator.create_join_token(&TokenOptions::default()).unwrap();
    let (key, name) = (pki::generate_key().unwrap(), NodeName::parse("a").unwrap());
    let authorities = vec![other.authority().current.certificate.fingerprint()];
    let error = join(&JoinToken { authorities, ..token.clone() }, &key, &name).unwrap_err();
    assert_eq!(error.kind, DialErrorKind::WrongCa);
    assert!(fixture.memory.keys("members/").is_empty());

    let addresses = vec![other.address.clone(), fixture.address.clone()];
    let (response, address) = join(&JoinToken { addresses, ..token }, &key, &name).unwrap();
    assert_eq!(address, fixture.address);
    assert_eq!(fixture.memory.keys("members/").len(), 1);
    fixture.connect(&Node { enrollment: response.unwrap().enrollment, key });
}

#[test]
fn node_accepts_neither_another_node_nor_a_copied_certificate_as_a_coordinator() {
    let (fixture, listener) = (Fixture::new(), listen());
    let (address, authority) = (address_of(&listener), fixture.authority());
    let (_, identity, _directory) = enroll(&fixture, &[&address]);
    let mut credentials = fixture.join("impostor").credentials();
    credentials.chain.push(authority.current.certificate.clone());
    let as_node = tls::server_config(credentials).unwrap();
    let mut copied = (*as_node).clone();
    copied.cert_resolver = without_its_key(Credentials::coordinator(&authority).unwrap().chain);
    let copied = Arc::new(copied);
    thread::spawn("impostor", move || {
        for config in [as_node.clone(), as_node, copied.clone(), copied] {
            let (mut socket, _) = listener.accept().unwrap();
            let _ = ServerConnection::new(config).unwrap().complete_io(&mut socket);
        }
    })
    .unwrap();
    let token = fixture.coordinator.create_join_token(&TokenOptions::default()).unwrap();
    let token = JoinToken { addresses: vec![address], ..token };
    let (key, name) = (pki::generate_key().unwrap(), NodeName::parse("b").unwrap());
    let dialer = NodeDialer::new(identity, None);
    for _ in 0..2 {
        assert_eq!(dialer.open_stream(b"ticket").unwrap_err().kind, DialErrorKind::WrongCa);
        assert_eq!(join(&token, &key, &name).unwrap_err().kind, DialErrorKind::WrongCa);
    }
}

#[test]
fn node_leaves_a_coordinator_that_cannot_serve_it_and_keeps_the_address_that_works() {
    let working = Fixture::new();
    let broken = working.sibling();
    let (node, identity, _directory) = enroll(&working, &[&broken.address, &working.address]);
    broken.store.set_unreachable(true);
    let mut dialer = NodeDialer::new(identity.clone(), None);
    assert!(greet(&mut dialer, &node).is_none());
    assert_eq!(identity.last_address(), None);
    assert!(greet(&mut dialer, &node).is_some());
    assert_eq!(identity.last_address(), Some(working.address.clone()));

    // An operator's typing error must not strand the node.
    let addresses = vec!["127.0.0.1:1".to_owned()];
    identity.set_enrollment(Enrollment { addresses, ..node.enrollment.clone() }).unwrap();
    assert!(greet(&mut dialer, &node).is_some());
}

#[test]
fn stream_is_requested_from_the_lease_holder_and_arrives_with_its_peer() {
    let fixture = Fixture::new();
    let (node, identity, _directory) = enroll(&fixture, &[&fixture.address]);
    let _without_lease = fixture.open(&node, &Message::Unknown);
    let mut holder = fixture.connect(&node);
    let _also_without_lease = fixture.open(&node, &Message::Unknown);
    fixture.assert_served(&mut holder);
    fixture.server.handle().request_stream(&node.enrollment.name, "t".to_owned());
    holder.expect(|message| *message == Message::OpenStream { ticket: "t".to_owned() });

    let _stream = NodeDialer::new(identity, None).open_stream(b"t").unwrap();
    let (peer, first, _) = fixture.streams.recv_timeout(PATIENCE).unwrap();
    assert!(matches!(peer, Peer::Node(peer) if peer.name == node.enrollment.name));
    assert_eq!(first, b"t");
    let _stream = dial_coordinator(&fixture.authority(), &fixture.address, b"").unwrap();
    assert_eq!(fixture.streams.recv_timeout(PATIENCE).unwrap().0, Peer::Coordinator);
}

#[test]
fn node_connects_whatever_its_clock_says() {
    #[derive(Debug)]
    struct Year(u64);
    impl TimeProvider for Year {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_secs((self.0 - 1970) * 31_557_600)))
        }
    }
    let fixture = Fixture::new();
    let node = fixture.join("a");
    for year in [1970, 2040, 5000] {
        let mut config = fixture.config(Protocol::Node, node.credentials());
        Arc::make_mut(&mut config).time_provider = Arc::new(Year(year));
        let mut client = fixture.open_with(&config, &node.hello().encode());
        client.expect(|message| matches!(message, Message::Welcome { .. }));
    }
}

#[test]
fn unknown_protocol_version_is_reported_as_incompatible() {
    let fixture = Fixture::new();
    let mut config = fixture.config(Protocol::Node, fixture.join("a").credentials());
    Arc::make_mut(&mut config).alpn_protocols = vec![b"bargee-node/99".to_vec()];
    let error = Client::connect(&config, &fixture.address, Route::Direct, 0).err().unwrap();
    let error = crate::cluster::net::DialError::at(&fixture.address, &error);
    assert_eq!(error.kind, DialErrorKind::Incompatible);
}

#[test]
fn connection_closes_instead_of_blocking_if_the_peer_does_not_read() {
    let fixture = Fixture::new();
    // The fixture keeps a stream open, and never reads it.
    let config = fixture.config(Protocol::Stream, fixture.join("a").credentials());
    let client = Client::connect(&config, &fixture.address, Route::Direct, 0).unwrap();
    let mut connection = client.into_connection(|| {}).unwrap();
    assert!((connection.send)(Vec::new()));
    let _stream = fixture.streams.recv_timeout(PATIENCE).unwrap();
    assert!((0..2_000).any(|_| !(connection.send)(vec![0; limits::CLUSTER_MESSAGE_BYTES])));
    assert!(connection.incoming.recv_timeout(PATIENCE).unwrap_err().is_disconnected());
}
