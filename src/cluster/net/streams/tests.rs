//! Tests streams with real TLS and two coordinators. The tests play the nodes, and take their
//! tickets from a channel instead of a session.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpListener;
use std::thread::JoinHandle;

use tempfile::TempDir;

use super::*;
use crate::cluster::coordinator::{CoordinatorLoop, initialize};
use crate::cluster::identity::IdentityFile;
use crate::cluster::net::{NodeDialer, Server};
use crate::cluster::pki;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::ClusterSettings;
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::Entry;
use crate::domain::ids::Token;
use crate::testkit::cluster::{FakePlatform, MemoryStore};

const TIMEOUT: Duration = Duration::from_secs(20);

struct TestCoordinator {
    role: Mutex<CoordinatorLoop>,
    streams: Arc<Streams>,
    tickets: Receiver<String>,
    server: Option<Server>,
}

struct TestNode {
    id: Recipient,
    identity: Arc<IdentityFile>,
    _directory: TempDir,
}

struct Cluster {
    store: MemoryStore,
    a: TestCoordinator,
    b: TestCoordinator,
}

impl Cluster {
    fn start() -> Self {
        let platform = FakePlatform::new(1);
        let store = MemoryStore::new(&platform);
        let settings = ClusterSettings { addresses: vec!["fleet:1".into()], heartbeat: None };
        initialize(&store, &platform, settings, "1d".into()).unwrap();
        let [a, b] = [2, 3].map(|seed| TestCoordinator::start(&store, platform.fork(seed)));
        let cluster = Self { store, a, b };
        cluster.settle();
        cluster
    }

    fn settle(&self) {
        for coordinator in [&self.a, &self.b].repeat(5) {
            coordinator.role.lock().tick();
        }
    }

    fn put(&self, entry: Entry) {
        self.store.put(entry);
        self.settle();
    }

    /// Joins a node whose connection `holder` has.
    fn join(&self, name: &str, holder: &TestCoordinator) -> TestNode {
        let (name, directory) = (NodeName::parse(name).unwrap(), tempfile::tempdir().unwrap());
        let identity = Arc::new(IdentityFile::open(directory.path()).unwrap());
        let key = pki::public_key(&identity.key().unwrap()).unwrap();
        let joined = self.a.streams.coordinator.join_local(&name, &key).unwrap();
        identity.set_enrollment(joined.enrollment).unwrap();
        let id = Recipient { name, key: key.fingerprint() };
        let node = TestNode { id, identity, _directory: directory };
        self.connect(&node, &holder.streams.address);
        node
    }

    fn connect(&self, node: &TestNode, holder: &str) {
        let (coordinator, token) = (holder.to_owned(), Token::new("lease"));
        let heartbeat = Heartbeat { coordinator, token, ..Default::default() };
        self.put(Entry::json(&Key::Heartbeat(node.id.name.clone()), &heartbeat));
    }
}

impl TestCoordinator {
    fn start(store: &MemoryStore, platform: FakePlatform) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (store, platform) = (Arc::new(store.clone()), Arc::new(platform));
        let role = CoordinatorLoop::new(store, platform.clone(), address, ClusterTiming::DEFAULT);
        let (sender, tickets) = bounded(16);
        let send: SendTicket = Box::new(move |_, ticket| sender.send(ticket).unwrap());
        let streams = Streams::start(role.handle(), platform.clone(), send).unwrap();
        let server = Server::start(listener, role.handle(), platform, streams.handler()).unwrap();
        Self { role: role.into(), streams, tickets, server: Some(server) }
    }

    fn open(&self, node: &TestNode) -> JoinHandle<Result<NodeStream, StreamError>> {
        let (streams, name) = (Arc::clone(&self.streams), node.id.name.clone());
        let open = move || streams.open(&name, &Cancel::default(), clock::boot_ms_after(TIMEOUT));
        thread::spawn("open", open).unwrap()
    }

    /// Returns the next ticket that this coordinator sends to a node.
    fn ticket(&self) -> String {
        self.tickets.recv_timeout(TIMEOUT).unwrap()
    }
}

impl Drop for TestCoordinator {
    fn drop(&mut self) {
        self.server.take().unwrap().stop();
    }
}

impl TestNode {
    /// Connects to the coordinator `at` with `ticket`.
    fn present(&self, at: &TestCoordinator, ticket: &str) -> UnixStream {
        let dialer = NodeDialer::new(Arc::clone(&self.identity), Some(at.streams.address.clone()));
        let (tls, network) = dialer.open_stream(ticket.as_bytes()).unwrap();
        RelayThread::spawn(()).unwrap().add(tls, network).unwrap()
    }
}

#[track_caller]
fn assert_closed(mut socket: &UnixStream) {
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
}

#[track_caller]
fn assert_connected(coordinator: &NodeStream, node: &UnixStream) {
    for (mut from, mut to) in [(&coordinator.socket, node), (node, &coordinator.socket)] {
        let mut received = [0; 5];
        from.write_all(b"hello").unwrap();
        to.set_read_timeout(Some(TIMEOUT)).unwrap();
        to.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"hello");
    }
}

#[test]
fn ticket_works_once_at_any_coordinator_and_only_for_its_node() {
    let cluster = Cluster::start();
    let (a, b) = (&cluster.a, &cluster.b);
    let thief = cluster.join("thief", a);
    for (name, holder, reached) in [("aa", a, a), ("ab", a, b), ("ba", b, a), ("bb", b, b)] {
        let node = cluster.join(name, holder);
        let (opening, ticket) = (a.open(&node), holder.ticket());
        assert_closed(&thief.present(a, &ticket));
        assert_closed(&thief.present(b, &ticket));
        let socket = node.present(reached, &ticket);
        let stream = opening.join().unwrap().unwrap();
        assert_closed(&node.present(a, &ticket));
        assert_closed(&node.present(b, &ticket));
        assert_connected(&stream, &socket);
        drop(stream);
        assert_closed(&socket);
    }
}

#[test]
fn node_cannot_make_a_coordinator_dial_or_pose_as_one() {
    let cluster = Cluster::start();
    let (a, node) = (&cluster.a, cluster.join("n1", &cluster.a));
    let target = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = target.local_addr().unwrap().to_string();
    let authority = a.streams.coordinator.authority().unwrap();
    let issue = |id, issuer: &str| ticket::issue(&authority, [id; 16], &node.id, issuer);

    // The address is not registered.
    assert_closed(&node.present(a, &issue(1, &address)));
    cluster.connect(&node, &address);
    assert!(matches!(a.open(&node).join().unwrap(), Err(StreamError::UnknownCoordinator(_))));

    cluster.put(Entry::json(&Key::Service(address.clone()), &"token"));
    assert_closed(&node.present(a, &issue(2, "elsewhere").replace("elsewhere", &address)));
    let socket = node.present(a, &issue(3, &address));
    drop(target.accept().unwrap());
    assert_closed(&socket);
    assert_closed(&node.present(a, &issue(3, &address)));
    target.set_nonblocking(true).unwrap();
    assert_eq!(target.accept().unwrap_err().kind(), ErrorKind::WouldBlock);

    let request = CoordinatorMessage::Request { node: node.id.name.clone(), ticket: "t".into() };
    assert_closed(&node.present(a, &serde_json::to_string(&request).unwrap()));
    assert!(a.tickets.is_empty());
}

#[test]
fn removal_cuts_off_only_the_streams_of_that_node() {
    let cluster = Cluster::start();
    let [removed, kept] = ["n1", "n2"].map(|name| {
        let node = cluster.join(name, &cluster.a);
        let opening = cluster.a.open(&node);
        let socket = node.present(&cluster.b, &cluster.a.ticket());
        (opening.join().unwrap().unwrap(), socket, node)
    });
    cluster.put(Entry::absent(&Key::Member(removed.2.id.name.clone())));
    assert_closed(&removed.0.socket);
    assert_closed(&removed.1);
    assert_connected(&kept.0, &kept.1);
    assert!(matches!(cluster.a.open(&removed.2).join().unwrap(), Err(StreamError::NotMember)));
}

#[test]
fn request_follows_a_node_that_reconnects_elsewhere() {
    let cluster = Cluster::start();
    let node = cluster.join("n1", &cluster.a);
    let (opening, lost) = (cluster.a.open(&node), cluster.a.ticket());
    cluster.connect(&node, &cluster.b.streams.address);
    assert_eq!(cluster.b.ticket(), lost);
    let socket = node.present(&cluster.a, &lost);
    assert_connected(&opening.join().unwrap().unwrap(), &socket);
}

#[test]
fn ticket_expires_with_its_request() {
    let cluster = Cluster::start();
    let (a, node) = (&cluster.a, cluster.join("n1", &cluster.a));
    let cancel = Cancel::default();
    let open = |deadline_ms| a.streams.open(&node.id.name, &cancel, deadline_ms);
    assert!(matches!(open(0), Err(StreamError::TimedOut)));
    cancel.cancel();
    assert!(matches!(open(u64::MAX), Err(StreamError::Canceled)));
    assert_closed(&node.present(a, &a.ticket()));
    assert!(a.streams.table.lock().slots().is_empty());
}
