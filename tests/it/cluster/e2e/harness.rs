//! Starts a cluster store and agents for one test, and reads the cluster's state.

use std::env;
use std::time::Duration;

use bargee::api::wire::{ClusterInfo, ClusterNode, List, NodeState, Transition, Workload};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::os::clock;
use bargee::testkit::timing::{CLUSTER_VARIABLE, encode_cluster};
use bargee::util::store_url::StoreKind;

use crate::support::agent::Agent;
use crate::support::cluster_store::StoreServer;
use crate::support::manifest::Manifest;
use crate::support::{engine, parse_response, timing, until};

pub const RUNNING: &str = "Running(Ok)";
pub const DISCONNECTED: &str = "AgentDisconnected";

/// Cluster timing with the production lease TTLs, so that no lease expires on a loaded machine, and
/// short retry intervals, so that agents reconnect to the cluster store quickly.
pub const STEADY: ClusterTiming =
    ClusterTiming { resync: Millis::seconds(2), max_retry: Millis(300), ..ClusterTiming::DEFAULT };

/// Cluster timing with a short heartbeat TTL, for a test that waits for a node to be marked down.
pub const SHORT_HEARTBEAT: ClusterTiming =
    ClusterTiming { heartbeat_ttl: Millis::seconds(4), ..STEADY };

/// Cluster timing with short coordinator lease TTLs, for a test that waits for a coordinator's
/// leadership or registration to expire.
pub const SHORT_LEADERSHIP: ClusterTiming = ClusterTiming {
    service_ttl: Millis::seconds(3),
    leader_ttl: Millis::seconds(3),
    replay_lock_ttl: Millis::seconds(3),
    takeover: Millis::seconds(1),
    ..STEADY
};

/// A cluster store, and the settings with which agents join it.
pub struct TestCluster {
    pub store: StoreServer,
    pub timing: ClusterTiming,
}

impl TestCluster {
    /// Starts etcd or Redis, as selected by `BARGEE_TEST_STORE`.
    pub fn start(timing: ClusterTiming) -> Self {
        Self::on(StoreServer::start(store_kind()), timing)
    }

    pub fn on(store: StoreServer, timing: ClusterTiming) -> Self {
        Self { store, timing: if timing::is_real_time() { ClusterTiming::DEFAULT } else { timing } }
    }

    /// Returns an agent with the cluster role `role` that is not started yet.
    pub fn agent(&self, role: &str) -> Agent {
        let engine = engine::shared();
        let mut agent = Agent::new(engine, &engine.url());
        agent.set_env("BARGEE_CLUSTER_STORE", self.store.url());
        agent.set_env("BARGEE_CLUSTER_ROLES", role);
        agent.set_env(CLUSTER_VARIABLE, encode_cluster(self.timing));
        agent
    }

    /// Starts a coordinator and waits until it serves the cluster API.
    pub fn coordinator(&self) -> Agent {
        let mut agent = self.agent("coordinator");
        agent.start();
        agent
    }

    /// Starts a node and waits until `coordinator` shows it as up.
    pub fn node(&self, coordinator: &Agent) -> Agent {
        let mut agent = self.agent("node");
        agent.start();
        coordinator.until_node(&agent, NodeState::Up);
        agent
    }
}

pub fn store_kind() -> StoreKind {
    match env::var("BARGEE_TEST_STORE").as_deref() {
        Ok("etcd") | Err(_) => StoreKind::Etcd,
        Ok("redis") => StoreKind::Redis,
        Ok(other) => panic!("BARGEE_TEST_STORE must be etcd or redis, not {other}"),
    }
}

/// Returns a long-running workload that is placed on `node`.
pub fn service(name: &str, node: &Agent) -> Manifest {
    on(node, Manifest::service(name).fast_restart())
}

pub fn on(node: &Agent, manifest: Manifest) -> Manifest {
    manifest.with("placement.node", node.node())
}

/// Runs `wait`. If `BARGEE_TEST_REAL_TIME` is set, asserts that it returns within `seconds`.
#[track_caller]
pub fn within<T>(seconds: u64, what: &str, wait: impl FnOnce() -> T) -> T {
    let started_ms = clock::boot_ms();
    let result = wait();
    let took = Duration::from_millis(clock::boot_ms() - started_ms);
    timing::assert_within(what, took, Duration::from_secs(seconds));
    result
}

/// Returns the ID and start time of each of a node's containers, and whether it is running. Tests
/// compare two results to show that no container was restarted or replaced.
pub fn fingerprint(node: &Agent) -> Vec<(String, String, bool)> {
    let containers = node.containers().into_iter();
    containers.map(|item| (item.id.clone(), item.started_at.clone(), item.is_running())).collect()
}

/// Simulates a power cut: kills the node's agent and containers. The next start has a new boot ID.
pub fn cut_power(node: &mut Agent) {
    node.kill9();
    for container in node.containers().iter().filter(|container| container.is_running()) {
        node.signal(&container.id, "SIGKILL");
    }
    until("the containers to exit", || {
        node.containers().iter().all(|container| !container.is_running()).then_some(())
    });
    node.set_boot_id("00000000-0000-4000-8000-000000000002");
}

/// The cluster API of an agent with the coordinator role. A read that returns an `Option` returns
/// `None` while the coordinator is not serving.
impl Agent {
    /// Runs `bargee deploy --cluster` and returns once the manifests are accepted.
    pub fn deploy_to_cluster(&self, manifests: &[Manifest]) {
        self.deploy_with(&["--cluster"], manifests).expect(0, &["deploy"]);
    }

    fn read_cluster<T: serde::de::DeserializeOwned>(&self, path: &str) -> Option<T> {
        let response = self.get(&format!("/v1/cluster{path}")).filter(|(code, _)| *code != 503)?;
        Some(parse_response(path, Some(response)))
    }

    pub fn cluster_info(&self) -> Option<ClusterInfo> {
        self.read_cluster("")
    }

    /// Returns the instances of the cluster workload `name`.
    pub fn instances(&self, name: &str) -> Option<Vec<Workload>> {
        let all = self.read_cluster::<List<Workload>>("/ms")?.items;
        Some(all.into_iter().filter(|item| item.name == name).collect())
    }

    /// Waits until the workload `name` has exactly one instance, which is in `state`. For
    /// [`RUNNING`], also waits until the instance's node has applied the latest change.
    pub fn until_instance(&self, name: &str, state: &str) -> Workload {
        until(format_args!("the cluster to show {name} as {state}"), || {
            let [item] = <[Workload; 1]>::try_from(self.instances(name)?).ok()?;
            let is_pending = item.cluster.as_ref().is_some_and(|instance| instance.pending);
            (item.full_state() == state && !(is_pending && state == RUNNING)).then_some(item)
        })
    }

    /// Waits until the cluster has no instance of the workload `name`.
    pub fn until_no_instance(&self, name: &str) {
        until(format_args!("{name} to be removed"), || {
            self.instances(name)?.is_empty().then_some(())
        });
    }

    pub fn until_node(&self, node: &Agent, state: NodeState) -> ClusterNode {
        until(format_args!("{} to be {state}", node.node()), || {
            let all = self.read_cluster::<List<ClusterNode>>("/nodes")?.items;
            all.into_iter().find(|item| item.name == node.node() && item.state == state)
        })
    }

    /// Returns the cluster's state transitions that this coordinator has seen, oldest first, as
    /// `(workload name, new state)`.
    pub fn cluster_transitions(&self) -> Vec<(String, String)> {
        let lines = self.ok(&["events", "--cluster", "-o", "json"]);
        let all = lines.lines().map(|line| serde_json::from_str::<Transition>(line).unwrap());
        all.map(|item| (item.key.trim_start_matches("default/").to_owned(), item.to)).collect()
    }

    /// Asserts that this coordinator has never shown a workload as disconnected.
    pub fn assert_no_node_was_down(&self) {
        self.assert_no_node_was_down_after(0);
    }

    /// Like [`Self::assert_no_node_was_down`], but ignores the first `count` state transitions.
    pub fn assert_no_node_was_down_after(&self, count: usize) {
        let all = self.cluster_transitions();
        assert!(all.iter().any(|(_, state)| state == RUNNING), "{all:?}");
        assert!(all[count..].iter().all(|(_, state)| state != DISCONNECTED), "{all:?}");
    }

    /// Waits until this node's status condition `kind` is set, or cleared if `is_set` is false.
    pub fn until_condition(&self, kind: &str, is_set: bool) {
        until(format_args!("condition {kind} to be {is_set}"), || {
            (self.condition(kind).is_some() == is_set).then_some(())
        });
    }
}
