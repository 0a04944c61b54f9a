//! Checks that a coordinator's work for one report does not grow with the number of nodes. The work
//! is the number of entries that it visits in its view of the cluster store.

use std::sync::Arc;

use bargee::cluster::Platform;
use bargee::cluster::coordinator::{Coordinator, CoordinatorLoop};
use bargee::cluster::store::ClusterStore;
use bargee::domain::cluster::desired::NodeSettings;
use bargee::domain::cluster::keys::{Key, ObjectKey};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::cluster::transaction::{Entry, Transaction, batches};
use bargee::domain::coordinator::admission::{ClusterApply, ClusterRequest};
use bargee::domain::coordinator::view::{NodeView, take_visits};
use bargee::domain::ids::{NodeName, Token, WorkloadKey};
use bargee::domain::report::{Heartbeat, InstanceReport, InstanceStatus, NodeReport};
use bargee::domain::spec::Condition;
use bargee::manifest;
use bargee::testkit::cluster::{FakePlatform, MemoryStore};

/// The workloads, by name and `spec`. All nodes but `hub` have the label `role=edge`.
const WORKLOADS: [(&str, &str); 6] = [
    ("old-name", "placement: {selector: {role: edge}}"),
    ("plain", "placement: {selector: {role: edge}}"),
    ("broker", "placement: {selector: {role: edge}}, dependsOn: {plain: running}"),
    ("remote-client", "placement: {node: hub}, dependsOn: {broker: running}"),
    ("replicated", "placement: {selector: {role: edge}, replicas: 3}"),
    (
        "unschedulable",
        "placement: {selector: {role: edge}, replicas: 3}, resources: {memoryReservation: 8g}",
    ),
];

struct Fleet {
    store: MemoryStore,
    platform: FakePlatform,
    role: CoordinatorLoop,
    handle: Coordinator,
}

impl Fleet {
    fn new(nodes: usize) -> Self {
        let platform = FakePlatform::new(1);
        let store = MemoryStore::new(&platform);
        for name in (0..nodes).map(|number| format!("n{number:05}")).chain(["hub".to_owned()]) {
            let role = if name == "hub" { "hub" } else { "edge" };
            let labels = [("role".to_owned(), role.to_owned())].into();
            let name = NodeName::parse(&name).unwrap();
            let settings = NodeSettings { labels, ..Default::default() };
            let report = NodeReport { cpus: 4, memory_bytes: 1 << 30, ..Default::default() };
            store.put(Entry::json(&Key::Object(ObjectKey::Node(name.clone())), &settings));
            store.put(Entry::json(&Key::NodeReport(name.clone()), &report));
            store.put(heartbeat(&name));
        }
        let (connection, clock) = (Arc::new(store.clone()), Arc::new(platform.clone()));
        let role = CoordinatorLoop::new(connection, clock, "c".to_owned(), ClusterTiming::DEFAULT);
        let mut fleet = Self { store, platform, handle: role.handle(), role };
        fleet.write(Vec::new());
        fleet
    }

    /// Writes `entries`, and runs the coordinator until it is idle. Returns the entries it visited.
    fn write(&mut self, entries: Vec<Entry>) -> u64 {
        for writes in batches(entries) {
            self.store.commit(&Transaction { expected: Vec::new(), writes }).unwrap();
        }
        take_visits();
        assert!((0..100).any(|_| self.role.tick() > self.platform.now().instant), "never idle");
        take_visits()
    }

    /// Releases `workloads` with `image`, and prunes the others. All of them use one secret.
    fn apply(&mut self, image: &str, workloads: &[(&str, &str)]) {
        let file = |kind: &str, name: &str, spec: &str| {
            let head = format!("apiVersion: bargee/v1\nkind: {kind}\nmetadata: {{name: {name}}}");
            (name.to_owned(), format!("{head}\nspec: {{{spec}}}"))
        };
        let common = format!("image: '{image}', env: {{TOKEN: {{secret: token}}}}");
        let files =
            workloads.iter().map(|it| file("Workload", it.0, &format!("{common}, {}", it.1)));
        let secret = file("Secret", "token", &format!("value: '{image}'"));
        let files: Vec<_> = files.chain([secret]).collect();
        let documents = manifest::parse_for_cluster(&files, None).unwrap();
        let apply =
            ClusterApply { documents, prune: true, allow_removal: true, ..Default::default() };
        self.handle.execute(ClusterRequest::Apply(apply)).unwrap();
        self.write(Vec::new());
    }

    /// Has all nodes report that they run their assignments.
    fn report_all(&mut self) {
        let entries = self.handle.read(|view| {
            view.nodes().iter().flat_map(|(name, node)| reports(name, node, true)).collect()
        });
        self.write(entries.unwrap());
    }

    /// Returns the cost of each kind of write that a node makes, for a node in the first batch and
    /// for one that waits.
    fn costs(&mut self) -> Vec<u64> {
        let mut writes = Vec::new();
        for name in ["n00000", "n00009"].map(|name| NodeName::parse(name).unwrap()) {
            let node = self.handle.read(|view| view.nodes()[&name].clone()).unwrap();
            assert!(node.instances.len() >= 2, "{node:?}");
            writes.extend([reports(&name, &node, false), reports(&name, &node, true)].concat());
            writes.extend([Entry::absent(&Key::Heartbeat(name.clone())), heartbeat(&name)]);
        }
        // The reports are in the order of the instances' random IDs.
        let mut costs: Vec<_> = writes.into_iter().map(|entry| self.write(vec![entry])).collect();
        costs.sort_unstable();
        costs
    }

    /// Returns the number of workloads that are being rolled out together with `plain`.
    fn release_size(&self) -> usize {
        let key = WorkloadKey::parse("default/plain").unwrap();
        self.handle.read(|view| view.staged_rollout(&key).unwrap().members.len()).unwrap()
    }
}

fn heartbeat(node: &NodeName) -> Entry {
    let value =
        Heartbeat { boot_id: "boot".to_owned(), token: Token::new("t"), ..Default::default() };
    Entry::json(&Key::Heartbeat(node.clone()), &value)
}

/// Returns the instance reports and the node report of a node that has applied its assignments.
fn reports(name: &NodeName, node: &NodeView, is_running: bool) -> Vec<Entry> {
    let instances = node.instances.iter().filter_map(|(id, instance)| {
        let status = Some(InstanceStatus {
            generation: instance.assignment()?.generation,
            state: if is_running { "Running(Ok)" } else { "Pending(Starting)" }.to_owned(),
            met: is_running.then_some(Condition::Running).into_iter().collect(),
            active: true,
            ..Default::default()
        });
        let workload = instance.workload().clone();
        let report = InstanceReport { workload, status, rejection: None, removed: false };
        Some(Entry::json(&Key::InstanceReport(name.clone(), id.clone()), &report))
    });
    let applied_change = node.head.as_ref().and_then(|head| head.changes.last().cloned());
    let report = NodeReport { applied_change, ..node.report.clone().unwrap() };
    instances.chain([Entry::json(&Key::NodeReport(name.clone()), &report)]).collect()
}

fn assert_costs_do_not_grow(nodes: usize) {
    let [small, large] = [12, nodes].map(|nodes| {
        let mut fleet = Fleet::new(nodes);
        fleet.apply("image:1", &WORKLOADS);
        fleet.report_all();
        let steady = fleet.costs();
        // No node verifies the update, so the release stays in its first batch.
        fleet.apply("image:2", &WORKLOADS);
        fleet.report_all();
        assert!(fleet.release_size() >= 5);
        let updating = fleet.costs();
        fleet.apply("image:3", &[&WORKLOADS[1..], &[("new-name", WORKLOADS[0].1)]].concat());
        fleet.report_all();
        (steady, updating, fleet.costs())
    });
    assert!(small.0.iter().sum::<u64>() > 0, "visits are not counted");
    assert_eq!(small.0, large.0, "without a rollout");
    assert_eq!(small.1, large.1, "during a release");
    assert_eq!(small.2, large.2, "during a release that adds and prunes a workload");
}

#[test]
fn cost_of_a_report_is_the_same_with_50_nodes() {
    assert_costs_do_not_grow(50);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn cost_of_a_report_is_the_same_with_10_000_nodes() {
    assert_costs_do_not_grow(10_000);
}
