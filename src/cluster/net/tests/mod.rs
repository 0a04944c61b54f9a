//! Runs real TLS clients against a listener. Its coordinator has an in-memory store, and a clock
//! that only the test advances.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, unbounded};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use super::dial::{Client, Route};
use super::tls::{self, Credentials, Trust};
use super::{Peer, Protocol, Server, TlsStream};
use crate::cluster::coordinator::{Coordinator, CoordinatorLoop, initialize};
use crate::cluster::protocol::{Hello, Message};
use crate::cluster::{Platform, pki};
use crate::domain::cluster::membership::{
    Authority, ClusterSettings, Der, Enrollment, RefusalReason,
};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::ids::NodeName;
use crate::domain::time::Millis;
use crate::os::tcp;
use crate::os::tls::provider;
use crate::testkit::cluster::{FakePlatform, HookedStore, MemoryStore};

mod dialing;
mod hostile;

/// How long a test waits for something that must happen.
const PATIENCE: Duration = Duration::from_secs(20);

/// A coordinator with its listener.
struct Fixture {
    platform: FakePlatform,
    memory: MemoryStore,
    store: HookedStore,
    coordinator: Coordinator,
    server: Server,
    address: String,
    streams: Receiver<(Peer, Vec<u8>, TlsStream)>,
    role: CoordinatorLoop,
}

/// A node that has joined.
struct Node {
    enrollment: Enrollment,
    key: Der,
}

impl Node {
    fn credentials(&self) -> Credentials {
        Credentials { chain: vec![self.enrollment.certificate.clone()], key: self.key.clone() }
    }

    fn hello(&self) -> Message {
        Message::Hello(Hello { enrollment: self.enrollment.version.clone(), ..Hello::default() })
    }
}

impl Fixture {
    /// Creates a cluster.
    fn new() -> Self {
        let (platform, listener) = (FakePlatform::new(1), listen());
        let memory = MemoryStore::new(&platform);
        let addresses = vec![address_of(&listener)];
        let settings = ClusterSettings { addresses, ..ClusterSettings::default() };
        initialize(&memory, &platform, settings, "test".to_owned()).unwrap();
        Self::start(platform, memory, listener)
    }

    /// Starts another coordinator of the same cluster.
    fn sibling(&self) -> Self {
        Self::start(self.platform.clone(), self.memory.clone(), listen())
    }

    fn start(platform: FakePlatform, memory: MemoryStore, listener: TcpListener) -> Self {
        let (store, address) = (HookedStore::new(memory.clone()), address_of(&listener));
        let clock: Arc<dyn Platform> = Arc::new(platform.clone());
        let (connection, timing) = (Arc::new(store.clone()), ClusterTiming::DEFAULT);
        let mut role = CoordinatorLoop::new(connection, clock.clone(), address.clone(), timing);
        let coordinator = role.handle();
        for _ in 0..10 {
            role.tick();
            platform.advance(Millis(10));
        }
        assert_eq!(coordinator.status().not_serving, None);
        let (opened, streams) = unbounded();
        let handler = Box::new(move |peer: Peer, first: Vec<u8>, stream: TlsStream| {
            let _ = opened.send((peer, first, stream));
        });
        let server = Server::start(listener, coordinator.clone(), clock, handler).unwrap();
        Self { platform, memory, store, coordinator, server, address, streams, role }
    }

    fn authority(&self) -> Arc<Authority> {
        self.coordinator.authority().unwrap()
    }

    fn join(&self, name: &str) -> Node {
        self.join_with(name, pki::generate_key().unwrap())
    }

    fn join_with(&self, name: &str, key: Der) -> Node {
        let (name, public) = (NodeName::parse(name).unwrap(), pki::public_key(&key).unwrap());
        Node { enrollment: self.coordinator.join_local(&name, &public).unwrap().enrollment, key }
    }

    fn config(&self, protocol: Protocol, credentials: Credentials) -> Arc<ClientConfig> {
        let trust = Trust::Authorities(tls::trusted_certificates(&self.authority()));
        tls::client_config(protocol, credentials, trust).unwrap()
    }

    /// Completes a handshake, and sends `first`.
    fn open_with(&self, config: &Arc<ClientConfig>, first: &[u8]) -> RawClient {
        let client = Client::connect(config, &self.address, Route::Direct, 0).unwrap();
        let (rustls::Connection::Client(tls), socket) = client.into_stream(first).unwrap() else {
            panic!("expected a client");
        };
        socket.set_nonblocking(false).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        RawClient(StreamOwned::new(tls, socket))
    }

    fn open(&self, node: &Node, first: &Message) -> RawClient {
        self.open_with(&self.config(Protocol::Node, node.credentials()), &first.encode())
    }

    /// Connects `node`, and waits until it has its lease and the session is idle.
    fn connect(&self, node: &Node) -> RawClient {
        let mut client = self.open(node, &node.hello());
        client.expect(|message| matches!(message, Message::Welcome { .. }));
        self.assert_served(&mut client);
        client
    }

    #[track_caller]
    fn assert_served(&self, client: &mut RawClient) {
        // A session renews its lease at most once a second.
        self.platform.advance(Millis::seconds(1));
        client.send(&Message::Heartbeat);
        client.expect(|message| *message == Message::HeartbeatAck);
    }
}

fn listen() -> TcpListener {
    tcp::listen("127.0.0.1:0".parse().unwrap()).unwrap()
}

fn address_of(listener: &TcpListener) -> String {
    listener.local_addr().unwrap().to_string()
}

fn frame(message: &[u8]) -> Vec<u8> {
    let mut bytes = (message.len() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(message);
    bytes
}

/// Returns the certificates in `chain` with a key that does not belong to them.
fn without_its_key(chain: Vec<Der>) -> Arc<SingleCertAndKey> {
    let key = PrivateKeyDer::Pkcs8(pki::generate_key().unwrap().0.into());
    let key = provider().key_provider.load_private_key(key).unwrap();
    let chain = chain.into_iter().map(|der| der.0.into()).collect();
    Arc::new(CertifiedKey::new(chain, key).into())
}

/// Returns true if a read has failed because nothing arrived in time.
fn is_timeout(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::WouldBlock
}

/// A blocking connection that can send any bytes.
struct RawClient(StreamOwned<ClientConnection, TcpStream>);

impl RawClient {
    fn send(&mut self, message: &Message) {
        self.0.write_all(&frame(&message.encode())).unwrap();
    }

    /// Returns the next message, or `None` if the coordinator has closed the connection.
    #[track_caller]
    fn receive(&mut self) -> Option<Message> {
        let mut header = [0; 4];
        if let Err(error) = self.0.read_exact(&mut header) {
            assert!(!is_timeout(&error), "the connection is still open");
            return None;
        }
        let mut message = vec![0; u32::from_be_bytes(header) as usize];
        self.0.read_exact(&mut message).unwrap();
        Some(Message::decode(&message).unwrap())
    }

    #[track_caller]
    fn expect(&mut self, is_wanted: impl Fn(&Message) -> bool) {
        while !is_wanted(&self.receive().expect("the connection was closed")) {}
    }

    /// Reads to the end of the connection, and returns the reason that the coordinator gave.
    #[track_caller]
    fn refusal(mut self) -> Option<RefusalReason> {
        match std::iter::from_fn(|| self.receive()).last()? {
            Message::Refused(refusal) => Some(refusal.reason),
            _ => None,
        }
    }
}
