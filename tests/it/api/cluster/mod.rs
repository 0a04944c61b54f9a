//! Tests of the cluster API, with a real coordinator on an in-memory cluster store. No nodes run:
//! the tests write the nodes' status reports to the store themselves.

mod access;
mod nodes;
mod proxy;
mod rollouts;
mod workloads;

use std::sync::{Arc, OnceLock, Weak};

use bargee::api::ClusterOptions;
use bargee::cluster::Platform;
use bargee::cluster::coordinator::CoordinatorLoop;
use bargee::domain::cluster::assignment::{Head, Instance};
use bargee::domain::cluster::keys::{Key, assignments_prefix};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::cluster::transaction::Entry;
use bargee::domain::ids::{EngineKind, InstanceId, NodeName, WorkloadKey};
use bargee::domain::record::Desired;
use bargee::domain::report::{
    Details, Heartbeat, InstanceReport, InstanceStatus, NodeReport, UpdateState,
};
use bargee::domain::status::{Reason, RolloutPhase};
use bargee::domain::time::{Millis, Now};
use bargee::testkit::cluster::{FakePlatform, HookedStore, MemoryStore};
use parking_lot::Mutex;
use serde_json::Value;

use crate::api::http::{Connection, HttpResponse};
use crate::support::fake_backend::{FakeBackend, READ_ONLY_TOKEN, TestServer, serve_in_cluster};

/// A fake clock that ticks the coordinator's loop whenever an API request sleeps, so that a request
/// that waits for the loop needs no background thread.
struct TickingPlatform {
    inner: FakePlatform,
    role: OnceLock<Weak<Mutex<CoordinatorLoop>>>,
}

impl Platform for TickingPlatform {
    fn now(&self) -> Now {
        self.inner.now()
    }

    fn random(&self) -> [u8; 16] {
        self.inner.random()
    }

    fn sleep(&self, duration: Millis) {
        self.inner.sleep(duration);
        let role = self.role.get().and_then(Weak::upgrade);
        if let Some(mut role) = role.as_ref().and_then(|role| role.try_lock()) {
            role.tick();
        }
    }
}

/// An agent that has only the coordinator role, and its cluster store.
pub struct Cluster {
    pub server: TestServer,
    pub store: MemoryStore,
    /// The coordinator's connection to `store`.
    client: HookedStore,
    role: Arc<Mutex<CoordinatorLoop>>,
    platform: Arc<TickingPlatform>,
    streams: Arc<proxy::FakeStreams>,
}

fn node_name(name: &str) -> NodeName {
    NodeName::parse(name).unwrap()
}

fn options() -> ClusterOptions {
    ClusterOptions {
        store: "etcd://store:2379".into(),
        identifier: "1d".into(),
        is_node: true,
        ..ClusterOptions::default()
    }
}

/// Returns the manifest of the workload `shop/NAME`, with `extra` fields in its spec.
pub fn manifest(name: &str, extra: &str) -> String {
    format!(
        "{{apiVersion: bargee/v1, kind: Workload, metadata: {{application: shop, name: {name}}}, \
         spec: {{image: 'nginx:1', {extra}}}}}"
    )
}

impl Cluster {
    /// Returns a coordinator that has not connected to the store yet.
    pub fn starting() -> Self {
        let inner = FakePlatform::new(1);
        let store = MemoryStore::new(&inner);
        let platform = Arc::new(TickingPlatform { inner, role: OnceLock::new() });
        let (client, timing) = (HookedStore::new(store.clone()), ClusterTiming::DEFAULT);
        let role = CoordinatorLoop::new(
            Arc::new(client.clone()),
            platform.clone(),
            "c1:7373".into(),
            timing,
        );
        let streams = Arc::new(proxy::FakeStreams::default());
        let cluster = ClusterOptions {
            is_node: false,
            coordinator: Some(role.handle()),
            streams: Some(streams.clone()),
            ..options()
        };
        let role = Arc::new(Mutex::new(role));
        platform.role.get_or_init(|| Arc::downgrade(&role));
        let fake = FakeBackend::new();
        fake.set(|state| state.status = Default::default());
        Self { server: serve_in_cluster(fake, cluster), store, client, role, platform, streams }
    }

    /// Returns a cluster whose coordinator is the leader, and whose `nodes` are up, have the label
    /// `site=oslo`, and open no streams.
    pub fn with_nodes(nodes: &[&str]) -> Self {
        let cluster = Self::starting();
        cluster.settle();
        for node in nodes {
            cluster.edit_heartbeat(node, |heartbeat| heartbeat.ttl = Millis::seconds(90));
            cluster.edit_node_report(node, |report| {
                (report.cpus, report.memory_bytes) = (4, 1 << 30);
                (report.architecture, report.engine) = ("arm64".into(), Some(EngineKind::Docker));
            });
            cluster.change("POST", &format!("/nodes/{node}/set"), r#"{"labels":{"site":"oslo"}}"#);
        }
        cluster
    }

    /// Ticks the coordinator, so that it reads all changes to the cluster store and, as the leader,
    /// updates the nodes' assignments.
    pub fn settle(&self) {
        for _ in 0..5 {
            self.role.lock().tick();
        }
    }

    /// Sends a request for a path under `/v1/cluster`, and returns the open connection.
    fn send(&self, method: &str, path: &str, headers: &str, body: &str) -> Connection {
        let mut connection = Connection::open(&self.server.socket);
        connection.request(method, &format!("/v1/cluster{path}"), headers, body.as_bytes());
        connection
    }

    fn call(&self, method: &str, path: &str, body: &str) -> HttpResponse {
        self.send(method, path, "", body).read_response()
    }

    /// Sends an API request that must succeed, lets the leader update the nodes' assignments, and
    /// returns the response body.
    #[track_caller]
    pub fn change(&self, method: &str, path: &str, body: &str) -> Value {
        let response = self.call(method, path, body);
        assert!([200, 202].contains(&response.status), "{response:?}");
        self.settle();
        response.json()
    }

    #[track_caller]
    pub fn deploy(&self, name: &str, query: &str) -> Value {
        self.change("POST", &format!("/deploy/microservices:apply?{query}"), &manifest(name, ""))
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        let response = self.call("GET", path, "");
        assert_eq!(response.status, 200, "{response:?}");
        response.json()
    }

    /// Sends a GET request with a read-only token, and returns the raw response, streamed or not.
    fn get_read_only(&self, path: &str) -> String {
        let headers = format!("Connection: close\r\nAuthorization: Bearer {READ_ONLY_TOKEN}\r\n");
        self.send("GET", path, &headers, "").read_to_end()
    }

    /// Fetches the list at `path`, and returns the values at the JSON `pointers` for each item.
    #[track_caller]
    fn list(&self, path: &str, pointers: &[&str]) -> Value {
        let row = |item: &Value| -> Value {
            pointers.iter().map(|at| item.pointer(at).cloned().unwrap_or_default()).collect()
        };
        self.get(path)["items"].as_array().unwrap().iter().map(row).collect()
    }

    pub fn edit_node_report(&self, node: &str, edit: impl FnOnce(&mut NodeReport)) {
        let key = Key::NodeReport(node_name(node));
        let mut report: NodeReport = self.store.json(&key).unwrap_or_default();
        edit(&mut report);
        self.store.put(Entry::json(&key, &report));
        self.settle();
    }

    pub fn edit_heartbeat(&self, node: &str, edit: impl FnOnce(&mut Heartbeat)) {
        let key = Key::Heartbeat(node_name(node));
        let mut heartbeat: Heartbeat = self.store.json(&key).unwrap_or_default();
        edit(&mut heartbeat);
        self.store.put(Entry::json(&key, &heartbeat));
    }

    /// Advances the coordinator's clock, a second at a time so that it keeps its leases.
    pub fn pass_seconds(&self, seconds: u64) {
        (0..seconds).for_each(|_| self.platform.sleep(Millis::seconds(1)));
    }

    pub fn expire_heartbeat(&self, node: &str) {
        self.store.put(Entry::absent(&Key::Heartbeat(node_name(node))));
        self.settle();
    }

    /// Writes the reports that `node` would write once it runs all its assigned instances and has
    /// removed those with a tombstone. `edit` changes each instance's report before it is written.
    pub fn report(&self, node: &str, edit: impl Fn(&mut InstanceReport)) {
        let name = node_name(node);
        for key in self.store.keys(&assignments_prefix(&name)) {
            let Some(key) = Key::parse(&key) else { continue };
            let Key::Instance(_, id) = &key else { continue };
            let instance: Instance = self.store.json(&key).unwrap();
            let status = instance.assignment().map(|assignment| InstanceStatus {
                generation: assignment.generation,
                controls: assignment.controls,
                ..running(assignment.generation)
            });
            let (workload, removed) = (instance.workload().clone(), status.is_none());
            let mut report = InstanceReport { workload, status, rejection: None, removed };
            edit(&mut report);
            self.store.put(Entry::json(&Key::InstanceReport(name.clone(), id.clone()), &report));
        }
        let Some(head) = self.store.json::<Head>(&Key::Head(name)) else { return };
        self.edit_node_report(node, |report| report.applied_change = head.changes.last().cloned());
    }

    /// Writes a report in which `node` runs a workload instance that is not assigned to it.
    pub fn report_unassigned(&self, node: &str, id: &str, workload: &str) {
        let (workload, status) = (WorkloadKey::parse(workload).unwrap(), Some(running(1)));
        let report = InstanceReport { workload, status, rejection: None, removed: false };
        let key = Key::InstanceReport(node_name(node), InstanceId::new(id));
        self.store.put(Entry::json(&key, &report));
        self.settle();
    }
}

fn running(generation: u64) -> InstanceStatus {
    let details = Details {
        container_id: "c-web".into(),
        desired_state: Some(Desired::Running),
        reason: Reason::Running,
        observed_generation: generation,
        rollout_phase: Some(RolloutPhase::Complete),
        ..Default::default()
    };
    InstanceStatus {
        generation,
        state: "Running(Ok)".into(),
        update: UpdateState::Verified,
        details: details.into(),
        ..Default::default()
    }
}
