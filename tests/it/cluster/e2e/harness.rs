//! Sets up a cluster for one test with the commands that an operator uses, and reads its state.

use std::env;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bargee::api::wire::{ClusterInfo, ClusterNode, List, NodeState, Transition, Workload};
use bargee::cluster::identity::IdentityFile;
use bargee::domain::cluster::membership::Enrollment;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::os::clock;
use bargee::testkit::timing::{CLUSTER_VARIABLE, encode_cluster};
use bargee::util::store_url::StoreKind;

use crate::support::agent::Agent;
use crate::support::cluster_store::StoreServer;
use crate::support::engine::TestEngine;
use crate::support::link::Link;
use crate::support::manifest::Manifest;
use crate::support::{self, DEADLINE, engine, free_port, parse_response, timing};

pub const RUNNING: &str = "Running(Ok)";
pub const DISCONNECTED: &str = "AgentDisconnected";

/// Cluster timing with the production lease TTLs, so that no lease expires on a loaded machine, and
/// short retry intervals, so that agents reconnect quickly.
pub const STEADY: ClusterTiming = ClusterTiming {
    resync: Millis::seconds(2),
    max_retry: Millis(300),
    max_reconnect: Millis::seconds(1),
    // A challenge lasts twice this time, and must outlast `challenge_wait`.
    refused_retry: Millis::seconds(5),
    ..ClusterTiming::DEFAULT
};

/// Cluster timing for a test that waits for a node to be marked down.
pub const SHORT_HEARTBEAT: ClusterTiming = ClusterTiming {
    heartbeat: Millis::seconds(1),
    min_heartbeat_ttl: Millis::seconds(4),
    reconnect_grace: Millis::seconds(1),
    ..STEADY
};

/// Cluster timing with short coordinator lease TTLs, for a test that waits for a coordinator's
/// leadership or registration to expire.
pub const SHORT_LEADERSHIP: ClusterTiming = ClusterTiming {
    service_ttl: Millis::seconds(3),
    leader_ttl: Millis::seconds(3),
    replay_lock_ttl: Millis::seconds(3),
    takeover: Millis::seconds(1),
    ..STEADY
};

/// The store and the settings of a cluster's agents.
pub struct TestCluster {
    /// The etcd or Redis server, or `None` if the cluster has one coordinator with SQLite.
    pub store: Option<StoreServer>,
    pub timing: ClusterTiming,
    is_initialized: AtomicBool,
}

impl TestCluster {
    /// Uses the store that `BARGEE_TEST_STORE` selects.
    pub fn start(timing: ClusterTiming) -> Self {
        Self::on(store_kind().map(StoreServer::start), timing)
    }

    /// Like [`Self::start`], but uses etcd instead of SQLite. For a test that has several
    /// coordinators or accesses the store directly.
    pub fn start_external(timing: ClusterTiming) -> Self {
        Self::on(Some(StoreServer::start(store_kind().unwrap_or(StoreKind::Etcd))), timing)
    }

    pub fn on(store: Option<StoreServer>, timing: ClusterTiming) -> Self {
        let timing = if timing::is_real_time() { ClusterTiming::DEFAULT } else { timing };
        Self { store, timing, is_initialized: AtomicBool::new(false) }
    }

    /// Returns the etcd or Redis server. Panics if the store is SQLite.
    pub fn server(&mut self) -> &mut StoreServer {
        self.store.as_mut().unwrap()
    }

    /// Returns an agent that is not started yet and has not joined. For the role `node`, it has no
    /// cluster settings at all.
    pub fn agent(&self, roles: &str) -> Agent {
        self.agent_on(engine::shared(), roles)
    }

    /// Like [`Self::agent`], with an engine other than the shared one.
    pub fn agent_on(&self, engine: &TestEngine, roles: &str) -> Agent {
        let mut agent = Agent::new(engine, &engine.url());
        agent.set_env(CLUSTER_VARIABLE, encode_cluster(self.timing));
        if roles != "node" {
            agent.set_env("BARGEE_CLUSTER_ROLES", roles);
            agent.set_cluster_address(&format!("127.0.0.1:{}", free_port()));
            if let Some(store) = &self.store {
                agent.set_env("BARGEE_CLUSTER_STORE", store.url());
            }
        }
        agent
    }

    /// Starts a coordinator and waits until it serves the cluster API. Nodes connect to the first
    /// coordinator, unless the test calls [`Agent::publish`].
    pub fn coordinator(&self) -> Agent {
        self.start_coordinator(self.agent("coordinator"))
    }

    /// Like [`Self::coordinator`], for an agent from [`Self::agent`].
    pub fn start_coordinator(&self, mut agent: Agent) -> Agent {
        agent.start();
        if !self.is_initialized.swap(true, Ordering::Relaxed) {
            agent.ok(&["cluster", "init", "--address", agent.cluster_address()]);
        }
        until("the coordinator to serve", || agent.cluster_info());
        agent
    }

    /// Runs `bargee node token create` with `options`, and returns the join token.
    pub fn token(&self, coordinator: &Agent, options: &[&str]) -> String {
        coordinator.ok(&[&["node", "token", "create"], options].concat()).trim().to_owned()
    }

    /// Starts a node, joins it, and waits until `coordinator` shows it as up.
    pub fn node(&self, coordinator: &Agent) -> Agent {
        self.start_node(coordinator, self.agent("node"))
    }

    /// Like [`Self::node`], for a node that reaches the coordinators through `link`.
    pub fn node_behind(&self, coordinator: &Agent, link: &Link) -> Agent {
        let mut agent = self.agent("node");
        agent.set_link(link);
        self.start_node(coordinator, agent)
    }

    /// Like [`Self::node`], for an agent from [`Self::agent`].
    pub fn start_node(&self, coordinator: &Agent, mut agent: Agent) -> Agent {
        agent.start();
        agent.ok(&["join", &self.token(coordinator, &["--name", agent.node()])]);
        coordinator.until_node(&agent, NodeState::Up);
        agent
    }
}

/// Returns the store that `BARGEE_TEST_STORE` selects, or `None` for SQLite.
fn store_kind() -> Option<StoreKind> {
    match env::var("BARGEE_TEST_STORE").as_deref() {
        Ok("sqlite") | Err(_) => None,
        Ok("etcd") => Some(StoreKind::Etcd),
        Ok("redis") => Some(StoreKind::Redis),
        Ok(other) => panic!("BARGEE_TEST_STORE must be sqlite, etcd or redis, not {other}"),
    }
}

/// Like [`support::until`], but in real time it also allows for the period after a coordinator's
/// start in which no node is marked down.
pub fn until<T>(description: impl Display, poll: impl FnMut() -> Option<T>) -> T {
    let grace = Duration::from(ClusterTiming::DEFAULT.reconnect_grace);
    let deadline = if timing::is_real_time() { DEADLINE + grace } else { DEADLINE };
    support::within(deadline, description, poll)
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

/// Asserts that the containers of an earlier [`fingerprint`] were not restarted or replaced.
#[track_caller]
pub fn assert_untouched(node: &Agent, before: &[(String, String, bool)]) {
    let now = fingerprint(node);
    assert!(!before.is_empty() && before.iter().all(|it| now.contains(it)), "{before:?}\n{now:?}");
}

/// Returns what `node` has stored in order to connect.
pub fn enrollment(node: &Agent) -> Enrollment {
    IdentityFile::open(&node.data_dir()).unwrap().enrollment().unwrap()
}

/// Waits until `node` has stored the addresses of `coordinators`.
pub fn until_addresses(node: &Agent, coordinators: &[&Agent]) {
    let addresses: Vec<_> = coordinators.iter().map(|agent| agent.cluster_address()).collect();
    until("the node to learn the addresses", || {
        (enrollment(node).addresses == addresses).then_some(())
    });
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
    /// Returns the address at which this coordinator accepts nodes and other coordinators.
    pub fn cluster_address(&self) -> &str {
        self.env("BARGEE_CLUSTER_ADVERTISE").unwrap()
    }

    pub fn set_cluster_address(&mut self, address: &str) {
        self.set_env("BARGEE_CLUSTER_LISTEN", address);
        self.set_env("BARGEE_CLUSTER_ADVERTISE", address);
    }

    /// Makes the addresses of `coordinators` the cluster's public addresses.
    pub fn publish(&self, coordinators: &[&Agent]) {
        let options = coordinators.iter().flat_map(|agent| ["--address", agent.cluster_address()]);
        self.ok(&["cluster", "update"].into_iter().chain(options).collect::<Vec<_>>());
    }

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
        let all = self.cluster_transitions();
        assert!(all.iter().any(|(_, state)| state == RUNNING), "{all:?}");
        assert!(all.iter().all(|(_, state)| state != DISCONNECTED), "{all:?}");
    }

    /// Waits until this agent shows that it is connected, or that it is not.
    pub fn until_connected(&self, is_connected: bool) {
        until(format_args!("{} to show connected={is_connected}", self.node()), || {
            (self.status().cluster?.connected == is_connected).then_some(())
        });
    }

    /// Returns the message of the condition `kind` of the cluster or of any of its nodes.
    pub fn cluster_condition(&self, kind: &str) -> Option<String> {
        let mut conditions = self.cluster_info()?.conditions.into_iter();
        conditions.find(|condition| condition.kind == kind).map(|condition| condition.message)
    }

    /// Deploys a new workload to `node` and waits until it runs, which shows that the node's
    /// connection works in both directions.
    pub fn assert_reaches(&self, node: &Agent, workload: &str) {
        self.deploy_to_cluster(&[service(workload, node)]);
        self.until_instance(workload, RUNNING);
    }

    /// Waits until this node's status condition `kind` is set, or cleared if `is_set` is false.
    pub fn until_condition(&self, kind: &str, is_set: bool) {
        until(format_args!("condition {kind} to be {is_set}"), || {
            (self.condition(kind).is_some() == is_set).then_some(())
        });
    }
}
