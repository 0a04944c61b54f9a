//! Staged rollouts across ten nodes. The scenarios share one cluster, one after the other.

use bargee::api::wire::{ClusterRollout, ClusterRolloutPhase as Phase, NodeState};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use serde_json::json;

use super::coordinators::{two_coordinators, until_elected};
use super::harness::{SHORT_HEARTBEAT, TestCluster, fingerprint};
use super::releases;
use crate::support::agent::{Agent, Output, write_file};
use crate::support::docker_api::EventRecorder;
use crate::support::engine::TestEngine;
use crate::support::link::Link;
use crate::support::manifest::Manifest;
use crate::support::{timing, until};

pub const NODES: usize = 10;
/// The index of the node whose engine a scenario may kill.
pub const DEAD: usize = 1;
/// The index of the node whose link a scenario may slow down.
pub const SLOW: usize = 2;
const BATCH: usize = 4;

/// Long enough that a loaded node sees a crash before it has verified the update.
const NODE_TIMING: Timing = Timing { stable: Millis::seconds(4), ..Timing::DEFAULT };

/// Short enough to wait for, and long enough that no lease expires on a loaded machine.
const CLUSTER_TIMING: ClusterTiming = ClusterTiming {
    heartbeat: Millis::seconds(4),
    leader_ttl: Millis::seconds(6),
    ..SHORT_HEARTBEAT
};

const DEPLOY_AND_WAIT: [&str; 4] = ["--cluster", "--selector", "fleet=test", "--wait"];

/// Ten nodes with the label `fleet=test`, and their coordinators.
pub struct Fleet {
    leader: Agent,
    /// `None` on SQLite, which serves one coordinator.
    follower: Option<Agent>,
    pub nodes: Vec<Agent>,
    /// The engine of the node [`DEAD`].
    pub own_engine: TestEngine,
    _remote_engine: TestEngine,
    /// The link of the node [`SLOW`] and of its engine.
    pub link: Link,
}

fn version(name: &str, version: &str) -> Manifest {
    let script =
        "[ $VERSION != bad ] || { echo boom; exit 1; }; trap 'exit 0' TERM; sleep 100000 & wait";
    let manifest = Manifest::shell(name, script).with("env", json!({"VERSION": version}));
    manifest.with("rollout.batch", BATCH)
}

/// Returns the version that each of the node's containers runs, or `None` if one is not running.
fn running_versions(node: &Agent) -> Option<Vec<String>> {
    let containers = node.containers().into_iter();
    let versions = containers.map(|container| {
        let env = container.inspect["Config"]["Env"].as_array()?;
        let version = env.iter().find_map(|entry| entry.as_str()?.strip_prefix("VERSION="))?;
        container.is_running().then(|| version.to_owned())
    });
    versions.collect()
}

fn until_version(node: &Agent, version: &str) {
    until(format_args!("{} to run only version {version}", node.node()), || {
        (running_versions(node)? == [version]).then_some(())
    });
}

/// Starts recording the events of each node's engine.
pub fn record_events(nodes: &[Agent]) -> Vec<EventRecorder<'_>> {
    nodes.iter().map(|node| node.docker().record_events()).collect()
}

/// Returns when the engine created containers for `node`, in Unix milliseconds.
pub fn creations(events: &EventRecorder, node: &Agent) -> Vec<u64> {
    let all = events.for_node(node.node());
    let created = all.iter().filter(|event| event["Action"] == "create");
    created.map(|event| event["timeNano"].as_u64().unwrap() / 1_000_000).collect()
}

impl Fleet {
    fn start(cluster: &TestCluster) -> Self {
        let (leader, follower) = match cluster.store {
            Some(_) => {
                let (leader, follower) = two_coordinators(cluster);
                (leader, Some(follower))
            }
            None => (cluster.coordinator(), None),
        };
        let (own_engine, link) = (TestEngine::start(), Link::start());
        let remote_engine = TestEngine::start_behind(&link);
        let start_node = |index| {
            let mut node = match index {
                DEAD => cluster.agent_on(&own_engine, "node"),
                SLOW => cluster.agent_on(&remote_engine, "node"),
                _ => cluster.agent("node"),
            };
            if index == SLOW {
                node.set_link(&link);
            }
            node.set_timing(NODE_TIMING);
            let node = cluster.start_node(&leader, node);
            leader.ok(&["node", "label", node.node(), "fleet=test"]);
            node
        };
        let nodes = (0..NODES).map(start_node).collect();
        Self { leader, follower, nodes, own_engine, _remote_engine: remote_engine, link }
    }

    /// Returns the coordinator that receives the commands.
    pub fn api(&self) -> &Agent {
        self.follower.as_ref().unwrap_or(&self.leader)
    }

    fn deploy(&self, manifest: Manifest) -> Output {
        self.api().deploy_with(&DEPLOY_AND_WAIT, &[manifest])
    }

    fn rollout(&self, name: &str) -> ClusterRollout {
        self.api().json(&["rollout", "status", name])
    }

    /// Runs `scenario` with version 1 of the workload `name` on every node, and no other workload.
    fn with_workload(&mut self, name: &str, scenario: impl FnOnce(&mut Self, &str)) {
        self.deploy(version(name, "1")).expect(0, &["deploy", name]);
        self.nodes.iter().for_each(|node| until_version(node, "1"));
        scenario(self, name);
        self.api().ok(&["rm", "--cluster", name]);
    }

    /// Runs `deploy_and_restore`, and asserts that it leaves version 1 on every node and touches no
    /// node outside the first batch.
    fn assert_only_first_batch_is_touched(&self, deploy_and_restore: impl FnOnce()) {
        let before: Vec<_> = self.nodes.iter().map(fingerprint).collect();
        let events = record_events(&self.nodes);
        deploy_and_restore();
        let mut touched = Vec::new();
        for ((node, before), events) in self.nodes.iter().zip(before).zip(&events) {
            until_version(node, "1");
            match creations(events, node).is_empty() {
                true => assert_eq!(fingerprint(node), before, "{}", node.node()),
                false => touched.push(node.node()),
            }
        }
        assert!((1..=BATCH).contains(&touched.len()), "{touched:?}");
    }
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn bad_versions_stop_at_the_first_batch_and_good_ones_reach_every_node() {
    let cluster = TestCluster::start(CLUSTER_TIMING);
    let mut fleet = Fleet::start(&cluster);
    releases::compose_project_is_released_as_a_unit(&fleet);
    fleet.with_workload("pause", crashing_version_pauses_until_undo);
    fleet.with_workload("offline", offline_node_catches_up);
    fleet.with_workload("failover", rollout_survives_a_killed_leader);
    fleet.with_workload("release", release_with_a_renamed_service_is_a_unit);
}

fn release_with_a_renamed_service_is_a_unit(fleet: &mut Fleet, name: &str) {
    let deploy = |manifests: &[Manifest]| {
        let flags = [&DEPLOY_AND_WAIT[..], &["--prune", "--allow-removal"]].concat();
        fleet.api().deploy_with(&flags, manifests)
    };
    let until_versions = |node: &Agent, expected: [&str; 2]| {
        until(format_args!("{} to run {expected:?}", node.node()), || {
            let all = node.containers().into_iter().filter(|it| it.is_running());
            let env = all.map(|it| it.inspect["Config"]["Env"].to_string()).collect::<Vec<_>>();
            let has = |it: &&str| env.iter().any(|env| env.contains(&format!("VERSION={it}")));
            (env.len() == 2 && expected.iter().all(has)).then_some(())
        });
    };
    deploy(&[version(name, "1"), version("old", "old")]).expect(0, &["deploy"]);
    deploy(&[version(name, "2"), version("new", "bad")]).expect(1, &["deploy"]);
    // The rollout is only paused, so the nodes have returned by themselves.
    fleet.nodes.iter().for_each(|node| until_versions(node, ["1", "old"]));
    deploy(&[version(name, "2"), version("new", "new")]).expect(0, &["deploy"]);
    fleet.nodes.iter().for_each(|node| until_versions(node, ["2", "new"]));
    fleet.api().ok(&["rollout", "undo", name, "--allow-removal", "--wait"]);
    fleet.nodes.iter().for_each(|node| until_versions(node, ["1", "old"]));
}

fn crashing_version_pauses_until_undo(fleet: &mut Fleet, name: &str) {
    fleet.assert_only_first_batch_is_touched(|| {
        let output = fleet.deploy(version(name, "bad"));
        assert!(output.err.contains("bargee rollout undo"), "{output:?}");
        output.expect(1, &["deploy"]);
        let paused = fleet.rollout(name);
        assert_eq!((paused.phase, paused.waiting), (Phase::Paused, NODES - BATCH), "{paused:?}");

        fleet.api().ok(&["rollout", "undo", name, "--wait"]);
        let done = fleet.rollout(name);
        assert_eq!((done.phase, done.updated), (Phase::Complete, NODES), "{done:?}");
    });
}

fn offline_node_catches_up(fleet: &mut Fleet, name: &str) {
    fleet.nodes[0].kill9();
    fleet.api().until_node(&fleet.nodes[0], NodeState::Down);
    let output = fleet.deploy(version(name, "2").with("rollout.batch", "100%"));
    let skipped = format!("nodes: {} is down\n", fleet.nodes[0].node());
    assert!(output.err.contains(&skipped), "{output:?}");
    output.expect(0, &["deploy"]);
    assert_eq!(running_versions(&fleet.nodes[0]).unwrap(), ["1"]);

    fleet.nodes[0].start();
    fleet.nodes.iter().for_each(|node| until_version(node, "2"));
    until("all nodes to be updated", || (fleet.rollout(name).updated == NODES).then_some(()));
}

fn rollout_survives_a_killed_leader(fleet: &mut Fleet, name: &str) {
    let events = record_events(&fleet.nodes);
    let file = fleet.leader.data_dir().join("update.yaml");
    write_file(&file, Manifest::to_yaml(&[version(name, "2")]).as_bytes());
    let command = [&["deploy", "-f", file.to_str().unwrap()], &DEPLOY_AND_WAIT[..]].concat();
    let mut deploy = fleet.leader.follow(&command);
    until("the second batch", || {
        let rollout = fleet.rollout(name);
        (rollout.generation == 2 && rollout.batch == 2).then_some(())
    });

    fleet.leader.kill9();
    fleet.follower.iter().for_each(until_elected);
    fleet.leader.start();
    assert_eq!(deploy.wait_for_exit_code(), 0);

    let mut created_ms = Vec::new();
    for (node, events) in fleet.nodes.iter().zip(&events) {
        until_version(node, "2");
        let own = creations(events, node);
        assert_eq!(own.len(), 1, "{}", node.node());
        created_ms.extend(own);
    }
    // A node verifies its update for `stable`, so more than a batch of creations within that time
    // means that the batches overlapped.
    created_ms.sort_unstable();
    let stable_ms = timing::effective(NODE_TIMING).stable.0;
    let overlaps = |window: &[u64]| window[BATCH] - window[0] < stable_ms;
    assert!(!created_ms.windows(BATCH + 1).any(overlaps), "{created_ms:?}");
}
