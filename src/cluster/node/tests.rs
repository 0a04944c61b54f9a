//! Tests the node role against an in-memory cluster store.

use std::collections::BTreeMap;
use std::mem::take;

use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::domain::cluster::assignment::{Head, digest};
use crate::domain::ids::{InstanceId, Token, WorkloadKey};
use crate::domain::report::{Details, InstanceReport, InstanceStatus, NodeReport};
use crate::testkit::cluster::{Call, FakePlatform, HookedStore, MemoryStore, Phase};

const TIMING: ClusterTiming = ClusterTiming::DEFAULT;

#[derive(Default)]
struct Local {
    reports: Option<Reports>,
    snapshots: Vec<AssignmentSnapshot>,
    renewals: Vec<HeartbeatLease>,
    connections: Vec<ClusterConnection>,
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
}

struct Fixture {
    platform: FakePlatform,
    memory: MemoryStore,
    store: HookedStore,
    link: NodeLink,
    local: Local,
    calls: Arc<Mutex<Vec<String>>>,
}

fn node() -> NodeName {
    NodeName::parse("n1").unwrap()
}

fn report_key(id: &str) -> Key {
    Key::InstanceReport(node(), InstanceId::new(id))
}

impl Fixture {
    fn new() -> Self {
        let platform = FakePlatform::new(1);
        Self::start_agent(&MemoryStore::new(&platform), &platform, "boot", 1)
    }

    fn connected() -> Self {
        let mut fixture = Self::new();
        fixture.set_state("a", "Running(Ok)");
        fixture.tick();
        fixture.take_calls();
        fixture.local.snapshots.clear();
        fixture
    }

    fn start_agent(memory: &MemoryStore, platform: &FakePlatform, boot: &str, inode: u64) -> Self {
        let store = HookedStore::new(memory.node_user(&node()));
        let calls = Arc::<Mutex<Vec<String>>>::default();
        let log = calls.clone();
        store.set_hook(move |call: &Call, phase: Phase| {
            if matches!(phase, Phase::Before) {
                log.lock().push(describe(call));
            }
            Ok(())
        });
        let identity = NodeIdentity { name: node(), boot_id: boot.into(), data_dir_inode: inode };
        let link =
            NodeLink::new(Arc::new(store.clone()), Arc::new(platform.clone()), identity, TIMING);
        let local = Local { reports: Some(Reports::default()), ..Local::default() };
        Self { platform: platform.clone(), memory: memory.clone(), store, link, local, calls }
    }

    fn tick(&mut self) -> BootInstant {
        self.link.tick(&mut self.local)
    }

    /// Ticks the node link now, and at each of its deadlines within `duration`.
    fn run_for(&mut self, duration: Millis) {
        let end = self.platform.now().instant + duration;
        while let Some(deadline) = Some(self.tick()).filter(|deadline| *deadline <= end) {
            assert!(deadline > self.platform.now().instant);
            self.platform.advance_to(deadline);
        }
        self.platform.advance_to(end);
    }

    fn take_calls(&self) -> Vec<String> {
        take(&mut *self.calls.lock())
    }

    fn reports(&mut self) -> &mut Reports {
        self.local.reports.as_mut().unwrap()
    }

    fn set_state(&mut self, id: &str, state: &str) {
        let status = Some(InstanceStatus { state: state.into(), ..InstanceStatus::default() });
        let workload = WorkloadKey::parse("shop/web").unwrap();
        let report = InstanceReport { workload, status, rejection: None, removed: false };
        self.reports().instances.insert(InstanceId::new(id), report);
    }

    fn stored_status(&self, id: &str) -> Option<InstanceStatus> {
        self.memory.json::<InstanceReport>(&report_key(id))?.status
    }

    fn heartbeat(&self) -> Option<Heartbeat> {
        self.memory.json(&Key::Heartbeat(node()))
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
}

fn describe(call: &Call) -> String {
    match call {
        Call::Commit(transaction) => {
            let keys = transaction.writes.iter().filter_map(|entry| entry.key.rsplit('/').next());
            format!("commit {}", keys.collect::<Vec<_>>().join(" ")).trim_end().to_owned()
        }
        Call::Get(_) => "get".into(),
        Call::List(_) => "list".into(),
        Call::Acquire(_) => "acquire".into(),
        Call::KeepAlive(_) => "keep-alive".into(),
        Call::Watch(_) => "watch".into(),
        Call::CreateNodeUser(_) => "create-user".into(),
    }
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

fn tombstone() -> serde_json::Value {
    json!({"kind": "tombstone", "workload": "shop/web", "deletion": {}, "allocation": {}})
}

#[test]
fn connects_once_reports_are_known_and_stores_them_before_reading_assignments() {
    let mut fixture = Fixture::new();
    let reports = fixture.local.reports.take();
    fixture.tick();
    assert!(fixture.take_calls().is_empty());

    fixture.local.reports = reports;
    fixture.tick();
    assert_eq!(fixture.take_calls(), ["get", "acquire", "list", "commit node", "watch"]);
    assert_eq!(fixture.local.connections, [ClusterConnection::Connected]);
    let now = fixture.platform.now().instant;
    let lease = HeartbeatLease { renewed_at: now, expires_at: now + TIMING.heartbeat_ttl };
    assert_eq!(fixture.local.snapshots, [AssignmentSnapshot { lease, ..Default::default() }]);
}

#[test]
fn renewals_are_passed_on_only_if_needed_and_after_reading_assignments_under_the_same_lease() {
    let mut fixture = Fixture::connected();
    fixture.put_instance("a", assignment());
    fixture.put_head();
    fixture.run_for(Millis::seconds(20));
    assert_eq!(fixture.local.renewals, []);

    let mut limited = assignment();
    limited["stopAfterDisconnect"] = json!(60_000);
    fixture.put_instance("a", limited);
    fixture.put_head();
    fixture.tick();
    // The lease counts from sending the keep-alive, not from its slow response.
    let (clock, sent_at) = (fixture.platform.clone(), fixture.tick());
    fixture.store.set_hook(move |call: &Call, phase: Phase| {
        if matches!((call, phase), (Call::KeepAlive(_), Phase::Before)) {
            clock.advance(Millis::seconds(2));
        }
        Ok(())
    });
    fixture.platform.advance_to(sent_at);
    fixture.tick();
    let lease = HeartbeatLease { renewed_at: sent_at, expires_at: sent_at + TIMING.heartbeat_ttl };
    assert_eq!(take(&mut fixture.local.renewals), [lease]);

    // The heartbeat expires, and the leader writes a tombstone but no `head` yet.
    fixture.platform.advance(Millis(TIMING.heartbeat_ttl.0 + 1_000));
    fixture.put_instance("a", tombstone());
    fixture.run_for(Millis::seconds(25));
    assert!(fixture.heartbeat().is_some());
    assert_eq!(fixture.local.renewals, []);
}

#[test]
fn idle_minute_has_six_keep_alives_and_one_read() {
    let mut fixture = Fixture::connected();
    fixture.run_for(Millis::seconds(60));
    assert_eq!(fixture.take_calls(), [&["keep-alive"; 6][..], &["commit"]].concat());
    assert_eq!(fixture.local.snapshots, []);
}

#[test]
fn restarted_agent_takes_its_heartbeat_over_and_rewrites_nothing() {
    let Fixture { memory, platform, link, local, .. } = Fixture::connected();
    drop(link);
    let mut restarted = Fixture::start_agent(&memory, &platform, "boot", 1);
    let before = restarted.heartbeat().unwrap();
    restarted.local.reports = local.reports;
    restarted.tick();
    assert_eq!(restarted.take_calls(), ["get", "acquire", "list", "watch"]);
    assert_ne!(restarted.heartbeat().unwrap().token, before.token);
}

#[test]
fn other_agent_is_refused_until_the_heartbeat_expires() {
    for (boot, inode) in [("other", 1), ("boot", 2)] {
        let first = Fixture::connected();
        let mut second = Fixture::start_agent(&first.memory, &first.platform, boot, inode);
        second.run_for(Millis::seconds(29));
        assert!(second.take_calls().iter().all(|call| call == "get"));
        assert_eq!(second.local.connections, [ClusterConnection::NameInUse]);

        second.run_for(Millis::seconds(11));
        assert_eq!(second.local.connections[1..], [ClusterConnection::Connected]);
    }
}

#[test]
fn agent_that_lost_its_heartbeat_to_another_cannot_write() {
    let mut first = Fixture::connected();
    first.memory.put(Entry::absent(&Key::Heartbeat(node())));
    Fixture::start_agent(&first.memory, &first.platform, "other", 1).tick();
    first.set_state("b", "Running(Ok)");
    first.run_for(Millis::seconds(1));
    assert_eq!(first.stored_status("b"), None);
    assert_eq!(first.local.connections[1..], [ClusterConnection::NameInUse]);
}

#[test]
fn change_is_passed_on_only_when_it_matches_the_head() {
    let mut fixture = Fixture::connected();
    fixture.put_instance("a", assignment());
    fixture.put_head();
    fixture.put_instance("b", tombstone());
    fixture.tick();
    assert_eq!(fixture.local.snapshots, []);

    fixture.put_head();
    fixture.tick();
    fixture.put_instance("a", tombstone());
    fixture.put_head();
    fixture.tick();
    let [first, second] = &fixture.local.snapshots[..] else { panic!("expected two snapshots") };
    assert!(first.assignments[&InstanceId::new("a")].manifest.is_ok());
    assert_eq!((first.tombstones.len(), second.tombstones.len()), (1, 2));
    assert!(second.assignments.is_empty());
}

#[test]
fn unusable_values_never_become_tombstones() {
    let mut fixture = Fixture::connected();
    fixture.put_instance("a", json!({"kind": "tombstone"}));
    let mut invalid = assignment();
    invalid["manifest"] = json!("{}");
    fixture.put_instance("b", invalid);
    fixture.put_head();
    fixture.tick();
    fixture.memory.put(Entry::json(&Key::Head(node()), &"garbage"));
    fixture.tick();
    let [snapshot] = &fixture.local.snapshots[..] else { panic!("expected one snapshot") };
    assert!(snapshot.tombstones.is_empty());
    assert_eq!(snapshot.assignments.len(), 1);
    assert!(snapshot.assignments[&InstanceId::new("b")].manifest.is_err());
}

#[test]
fn only_changed_reports_are_written_and_the_node_report_comes_last() {
    let mut fixture = Fixture::connected();
    fixture.set_state("b", "Running(Ok)");
    fixture.set_state("z", "Running(Ok)");
    fixture.tick();
    fixture.reports().instances.remove(&InstanceId::new("a"));
    fixture.set_state("z", "Stopped(Ok)");
    fixture.reports().node.applied_change = Some(Token::new("1"));
    fixture.tick();
    assert_eq!(fixture.take_calls(), ["commit b z", "commit a z node"]);
    assert_eq!(fixture.stored_status("a"), None);

    (0..200).for_each(|id| fixture.set_state(&id.to_string(), "Running(Ok)"));
    fixture.tick();
    assert_eq!(fixture.memory.keys("report/n1/instances/").len(), 202);
}

#[test]
fn oversized_reports_are_reduced() {
    let mut fixture = Fixture::connected();
    let long = "x".repeat(limits::CLUSTER_REPORT_BYTES);
    let report = fixture.reports().instances.values_mut().next().unwrap();
    report.status.as_mut().unwrap().details =
        Details { image: long.clone(), ..Default::default() }.into();
    let conditions = vec![json!({"type": "DiskPressure", "message": long}); 20];
    fixture.reports().node.conditions = serde_json::from_value(json!(conditions)).unwrap();
    fixture.tick();
    let stored = fixture.memory.list("report/n1/").unwrap();
    assert!(stored.iter().all(|e| e.value.as_ref().unwrap().len() <= limits::CLUSTER_REPORT_BYTES));
    assert_eq!(fixture.stored_status("a").unwrap().state, "Running(Ok)");
    let node_report: NodeReport = fixture.memory.json(&Key::NodeReport(node())).unwrap();
    assert!(!node_report.conditions.is_empty());
}

#[test]
fn reports_are_written_again_after_a_wipe_or_restore() {
    let mut fixture = Fixture::connected();
    let backup = fixture.memory.backup();
    fixture.set_state("a", "Stopped(Ok)");
    fixture.tick();
    fixture.memory.restore(&backup);
    fixture.run_for(Millis::seconds(1));
    assert_eq!(fixture.stored_status("a").unwrap().state, "Stopped(Ok)");

    fixture.memory.wipe();
    fixture.run_for(Millis::seconds(1));
    assert_eq!(fixture.memory.keys("report/n1/").len(), 3);
    assert_eq!(fixture.local.connections, [ClusterConnection::Connected]);
}

#[test]
fn resync_restores_a_deleted_heartbeat_or_node_report() {
    for key in [Key::Heartbeat(node()), Key::NodeReport(node())] {
        let mut fixture = Fixture::connected();
        fixture.run_for(Millis::seconds(55));
        fixture.memory.put(Entry::absent(&key));
        fixture.run_for(Millis::seconds(6));
        assert_eq!(fixture.memory.keys("report/n1/").len(), 3, "{key}");
    }
}

#[test]
fn resync_repairs_each_instance_report_in_turn() {
    for id in ["a", "b"] {
        let mut fixture = Fixture::connected();
        fixture.set_state("b", "Running(Ok)");
        fixture.tick();
        fixture.memory.put(Entry::json(&report_key(id), &"garbage"));
        fixture.run_for(Millis::seconds(121));
        assert_eq!(fixture.stored_status(id).unwrap().state, "Running(Ok)");
    }
}

#[test]
fn undecodable_heartbeat_is_replaced() {
    let mut fixture = Fixture::new();
    fixture.memory.put(Entry::json(&Key::Heartbeat(node()), &"garbage"));
    fixture.tick();
    assert_eq!(fixture.local.connections, [ClusterConnection::Connected]);
}

#[test]
fn full_store_delays_reports_but_keeps_the_heartbeat_and_the_watch() {
    // Without a changed report, the first rejected request is the periodic read-only transaction.
    for state in ["Stopped(Ok)", "Running(Ok)"] {
        let mut fixture = Fixture::connected();
        let (heartbeat, calls) = (fixture.heartbeat(), fixture.calls.clone());
        fixture.store.set_hook(move |call: &Call, _: Phase| {
            if !matches!(call, Call::Commit(_) | Call::Acquire(_)) {
                return Ok(());
            }
            calls.lock().push(describe(call));
            Err(ClusterStoreError::Rejected("full".into()))
        });
        fixture.set_state("a", state);
        fixture.run_for(Millis::seconds(600));
        assert!(fixture.take_calls().len() < 150);
        fixture.put_head();
        fixture.tick();
        assert_eq!(fixture.local.snapshots.len(), 1);

        fixture.store.clear_hook();
        fixture.run_for(TIMING.max_retry);
        assert_eq!(fixture.stored_status("a").unwrap().state, state);
        assert_eq!(fixture.heartbeat(), heartbeat);
        use ClusterConnection::{Connected, Rejected};
        assert_eq!(fixture.local.connections, [Connected, Rejected("full".into()), Connected]);
    }
}

#[test]
fn resync_finds_a_change_that_the_watch_missed() {
    let mut fixture = Fixture::connected();
    fixture.put_instance("a", tombstone());
    fixture.put_head();
    assert!(fixture.link.changes().unwrap().try_iter().count() > 0);
    fixture.run_for(Millis::seconds(59));
    assert_eq!(fixture.local.snapshots, []);
    fixture.run_for(Millis::seconds(2));
    assert_eq!(fixture.local.snapshots[0].tombstones.len(), 1);
}

#[test]
fn write_that_timed_out_cannot_take_effect_after_a_newer_one() {
    let mut fixture = Fixture::connected();
    let delayed = Arc::<Mutex<Option<Transaction>>>::default();
    let slot = delayed.clone();
    fixture.store.set_hook(move |call: &Call, _: Phase| {
        let Call::Commit(transaction) = call else { return Ok(()) };
        *slot.lock() = Some(Transaction::clone(transaction));
        Err(ClusterStoreError::Unreachable("timed out".into()))
    });
    fixture.set_state("a", "Stopping(Stopping)");
    fixture.tick();
    fixture.store.clear_hook();
    fixture.set_state("a", "Stopped(Ok)");
    fixture.run_for(Millis::seconds(1));
    assert_eq!(fixture.memory.commit(delayed.lock().as_ref().unwrap()), Ok(false));
    assert_eq!(fixture.stored_status("a").unwrap().state, "Stopped(Ok)");
}

#[test]
fn outage_that_ends_before_the_ttl_does_not_lose_the_heartbeat() {
    let mut fixture = Fixture::connected();
    fixture.store.set_unreachable(true);
    fixture.run_for(Millis::seconds(26));
    fixture.store.set_unreachable(false);
    fixture.run_for(Millis::seconds(3));
    fixture.platform.advance(Millis::seconds(2));
    assert!(fixture.heartbeat().is_some());
}

#[test]
fn long_outage_is_reported_once_and_retried_with_backoff() {
    let mut fixture = Fixture::connected();
    fixture.store.set_unreachable(true);
    fixture.run_for(Millis::seconds(600));
    fixture.platform.advance(TIMING.max_retry);
    let delay = fixture.tick().since(fixture.platform.now().instant);
    assert!((TIMING.max_retry.0 / 2..=TIMING.max_retry.0).contains(&delay.0), "{delay}");

    fixture.store.set_unreachable(false);
    fixture.run_for(delay);
    use ClusterConnection::{Connected, Unreachable};
    assert!(matches!(fixture.local.connections[..], [Connected, Unreachable(_), Connected]));
}
