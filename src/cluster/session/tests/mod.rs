//! Tests nodes and their sessions together, against an in-memory cluster store.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, LazyLock};

use crossbeam_channel::{Receiver, Sender, unbounded};
use serde_json::json;

use super::{Input, Output, Session};
use crate::cluster::coordinator::CoordinatorLoop;
use crate::cluster::node::{Connection, Dialer, LocalNode, NodeIdentity, NodeLink, Reports};
use crate::cluster::protocol::Message;
use crate::cluster::store::{ClusterStore, ClusterStoreError};
use crate::cluster::{Platform, pki};
use crate::domain::cluster::assignment::{AssignmentSnapshot, Head, HeartbeatLease, digest};
use crate::domain::cluster::coordination::Holder;
use crate::domain::cluster::keys::Key;
use crate::domain::cluster::membership::{
    Der, Enrollment, EnrollmentVersion, Member, NodePeer, RefusalReason,
};
use crate::domain::cluster::timing::ClusterTiming;
use crate::domain::cluster::transaction::Entry;
use crate::domain::ids::{InstanceId, NodeName, Token, WorkloadKey};
use crate::domain::report::{Heartbeat, InstanceReport, InstanceStatus};
use crate::domain::status::ClusterConnection::{self, Connected};
use crate::domain::time::Millis;
use crate::limits;
use crate::testkit::cluster::{Call, FakePlatform, HookedStore, MemoryStore, Phase};

mod assignments;
mod hostile;
mod identity;
mod leases;
mod reports;

const TIMING: ClusterTiming = ClusterTiming::DEFAULT;

#[derive(Default)]
struct Local {
    reports: Option<Reports>,
    snapshots: Vec<AssignmentSnapshot>,
    renewals: Vec<HeartbeatLease>,
    connections: Vec<ClusterConnection>,
    saved: Option<Vec<u8>>,
    saves: usize,
    enrollment: Option<Enrollment>,
    is_disk_full: bool,
}

impl LocalNode for Local {
    fn reports(&mut self) -> Option<Reports> {
        self.reports.clone()
    }

    fn assign(&mut self, snapshot: AssignmentSnapshot) {
        self.snapshots.push(snapshot);
    }

    fn renew_lease(&mut self, lease: HeartbeatLease) {
        self.renewals.push(lease);
    }

    fn set_connection(&mut self, connection: ClusterConnection) {
        self.connections.push(connection);
    }

    fn load_assignments(&mut self) -> Option<Vec<u8>> {
        self.saved.clone()
    }

    fn save_assignments(&mut self, copy: &[u8]) {
        (self.saved, self.saves) = (Some(copy.to_vec()), self.saves + 1);
    }

    fn enrollment_version(&mut self) -> EnrollmentVersion {
        self.enrollment.as_ref().map(|it| it.version.clone()).unwrap_or_default()
    }

    fn save_enrollment(&mut self, enrollment: &Enrollment) -> bool {
        if !self.is_disk_full {
            self.enrollment = Some(enrollment.clone());
        }
        !self.is_disk_full
    }

    fn open_stream(&mut self, _: String) {
        unreachable!("no stream was requested")
    }
}

/// The coordinator's ends of a connection.
type Ends = (Receiver<Vec<u8>>, Sender<Vec<u8>>);

struct ChannelDialer(Sender<Ends>);

impl Dialer for ChannelDialer {
    fn dial(&mut self) -> Result<Connection, String> {
        let ((to_node, incoming), (outgoing, from_node)) = (unbounded(), unbounded());
        self.0.send((from_node, to_node)).unwrap();
        Ok(Connection { incoming, send: Box::new(move |bytes| outgoing.send(bytes).is_ok()) })
    }
}

/// One machine with the identity of [`node`], and the session of its latest connection.
struct Device {
    link: NodeLink,
    local: Local,
    dialed: Receiver<Ends>,
    dials: usize,
    session: Option<(Session, Ends)>,
    /// True if the current connection loses all messages.
    is_silent: bool,
    /// The sizes of the messages in both directions.
    traffic: Vec<usize>,
}

/// A coordinator that does not lead, so that tests can write assignments, and its devices.
struct Fixture {
    platform: FakePlatform,
    memory: MemoryStore,
    store: HookedStore,
    coordinator: CoordinatorLoop,
    /// True if the coordinator's copy of the store falls behind.
    is_lagging: bool,
    devices: Vec<Device>,
}

fn node() -> NodeName {
    NodeName::parse("n1").unwrap()
}

fn peer(address: usize) -> NodePeer {
    static KEY: LazyLock<Der> =
        LazyLock::new(|| pki::public_key(&pki::generate_key().unwrap()).unwrap());
    NodePeer { name: node(), key: KEY.clone(), address: format!("192.0.2.{address}:1") }
}

fn report_key(id: &str) -> Key {
    Key::InstanceReport(node(), InstanceId::new(id))
}

fn report(state: &str) -> InstanceReport {
    let status = Some(InstanceStatus { state: state.into(), ..InstanceStatus::default() });
    let workload = WorkloadKey::parse("shop/web").unwrap();
    InstanceReport { workload, status, rejection: None, removed: false }
}

fn assignment() -> serde_json::Value {
    let text = "apiVersion: bargee/v1\nkind: Workload\nmetadata: {name: web, application: shop}\n\
                spec: {image: a}";
    let parsed = crate::manifest::parse(&[("f.yaml".to_owned(), text.to_owned())], None).unwrap();
    json!({
        "kind": "assignment", "workload": "shop/web", "uid": "u", "generation": 1,
        "manifest": &*parsed.workloads[0].json, "controls": {}, "stoppedFor": [], "allocation": {},
    })
}

fn singleton() -> serde_json::Value {
    let mut assignment = assignment();
    assignment["stopAfterDisconnect"] = json!(60_000);
    assignment
}

fn tombstone() -> serde_json::Value {
    json!({"kind": "tombstone", "workload": "shop/web", "deletion": {}, "allocation": {}})
}

impl Fixture {
    /// Returns a cluster that lists [`node`], whose agent has not started.
    fn new() -> Self {
        let platform = FakePlatform::new(1);
        let memory = MemoryStore::new(&platform);
        let store = HookedStore::new(memory.clone());
        let leader = Holder { address: "other".into(), token: Token::new("t") };
        memory.put(Entry::json(&Key::Leader, &leader));
        let (shared, clock) = (Arc::new(store.clone()), Arc::new(platform.clone()));
        let coordinator = CoordinatorLoop::new(shared, clock, "c".to_owned(), TIMING);
        let mut fixture =
            Self { platform, memory, store, coordinator, is_lagging: false, devices: Vec::new() };
        fixture.put_member(true);
        fixture.settle();
        fixture
    }

    fn connected() -> Self {
        let mut fixture = Self::new();
        fixture.start_agent("boot", &[], 1);
        fixture.set_state("a", "Running(Ok)");
        fixture.settle();
        assert_eq!(take(&mut fixture.local().connections), [Connected]);
        fixture.local().snapshots.clear();
        fixture.take_traffic();
        fixture
    }

    /// Adds a device, to which the other methods then refer.
    fn start_agent(&mut self, boot: &str, earlier: &[&str], data_dir_inode: u64) {
        let earlier_boots = earlier.iter().map(ToString::to_string).collect();
        let identity = NodeIdentity { boot_id: boot.into(), data_dir_inode, earlier_boots };
        let ((accept, dialed), platform) = (unbounded(), Arc::new(self.platform.clone()));
        self.devices.push(Device {
            link: NodeLink::new(Box::new(ChannelDialer(accept)), platform, identity, TIMING),
            local: Local { reports: Some(Reports::default()), ..Local::default() },
            dialed,
            dials: 0,
            session: None,
            is_silent: false,
            traffic: Vec::new(),
        });
    }

    fn restart_agent(&mut self) {
        let Local { reports, saved, .. } = self.devices.pop().unwrap().local;
        self.start_agent("boot", &[], 1);
        *self.local() = Local { reports, saved, ..Local::default() };
    }

    fn device(&mut self) -> &mut Device {
        self.devices.last_mut().unwrap()
    }

    fn local(&mut self) -> &mut Local {
        &mut self.device().local
    }

    fn reports(&mut self) -> &mut Reports {
        self.local().reports.as_mut().unwrap()
    }

    fn set_state(&mut self, id: &str, state: &str) {
        self.reports().instances.insert(InstanceId::new(id), report(state));
    }

    fn take_traffic(&mut self) -> Vec<usize> {
        take(&mut self.device().traffic)
    }

    /// Lets each node send, and its session answer. Returns true if there was any message.
    fn round_trip(&mut self) -> bool {
        if !self.is_lagging {
            self.coordinator.tick();
        }
        let mut is_busy = false;
        for (index, device) in self.devices.iter_mut().enumerate() {
            device.link.tick(&mut device.local);
            if let Ok(ends) = device.dialed.try_recv() {
                device.session = Some((Session::new(self.coordinator.handle(), peer(index)), ends));
                (device.is_silent, device.dials) = (false, device.dials + 1);
            }
            let session = device.session.as_mut().filter(|_| !device.is_silent);
            let Some((session, (from_node, to_node))) = session else { continue };
            let inputs: Vec<Vec<u8>> = from_node.try_iter().collect();
            let before = device.traffic.len();
            device.traffic.extend(inputs.iter().map(Vec::len));
            let output = session.tick(inputs.into_iter().map(Input::Message).collect());
            device.traffic.extend(output.messages.iter().map(Vec::len));
            output.messages.into_iter().for_each(|message| drop(to_node.send(message)));
            is_busy |= device.traffic.len() > before || output.close;
            if output.close {
                device.session = None;
            }
        }
        is_busy
    }

    /// Runs everything until it waits for time to pass.
    fn settle(&mut self) {
        assert!((0..1_000).any(|_| !self.round_trip() && !self.round_trip()), "never idle");
    }

    fn run_for(&mut self, seconds: u64) {
        self.settle();
        for _ in 0..2 * seconds {
            self.platform.advance(Millis(500));
            self.settle();
        }
    }

    fn heartbeat(&self) -> Option<Heartbeat> {
        self.memory.json(&Key::Heartbeat(node()))
    }

    fn stored_state(&self, id: &str) -> Option<String> {
        Some(self.memory.json::<InstanceReport>(&report_key(id))?.status?.state)
    }

    fn put_member(&self, approved: bool) {
        let member = Member { key: peer(0).key.fingerprint(), approved, token: None };
        self.memory.put(Entry::json(&Key::Member(node()), &member));
    }

    fn put_instance(&self, id: &str, value: serde_json::Value) {
        self.memory.put(Entry::json(&Key::Instance(node(), InstanceId::new(id)), &value));
    }

    /// Writes the node's `head` key with a digest that matches its other assignment keys.
    fn put_head(&self) {
        let key = Key::Head(node());
        let entries = self.memory.list("assign/n1/").unwrap().into_iter();
        let mut values: BTreeMap<_, _> = entries.map(|e| (e.key, e.value.unwrap())).collect();
        values.remove(&key.to_string());
        let head = Head { cluster: Token::new("c"), changes: Vec::new(), digest: digest(&values) };
        self.memory.put(Entry::json(&key, &head));
    }

    fn assign(&self, id: &str, value: serde_json::Value) {
        self.put_instance(id, value);
        self.put_head();
    }

    /// Returns text that compresses to about half of its size.
    fn noise(&self, bytes: usize) -> String {
        (0..bytes / 16).map(|_| self.platform.token().to_string()).collect()
    }
}

/// Returns true if `call` writes one of the node's reports.
fn writes_reports(call: &Call) -> bool {
    matches!(call, Call::Commit(it) if it.writes.iter().any(|it| it.key.starts_with("report/")))
}

fn refusal(output: &Output) -> Option<RefusalReason> {
    match Message::decode(output.messages.last()?).unwrap() {
        Message::Refused(refusal) if output.close => Some(refusal.reason),
        _ => None,
    }
}
