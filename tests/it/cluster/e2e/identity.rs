//! Tests of a node's identity: a cloned disk, a reboot, and the rotation of the cluster's CA.

use std::process::Command;

use bargee::api::wire::NodeState;
use bargee::domain::cluster::membership::Der;
use bargee::domain::cluster::timing::ClusterTiming;
use serde_json::json;

use super::harness::{
    RUNNING, STEADY, TestCluster, assert_untouched, cut_power, enrollment, fingerprint, service,
    until, within,
};
use crate::support::agent::Agent;
use crate::support::link::Link;
use crate::support::timing::NEVER;

const DUPLICATE: &str = "DuplicateNode";

#[test]
#[ignore = "test.sh cluster-e2e"]
fn clone_of_a_running_node_receives_nothing_and_is_reported_with_both_addresses() {
    let (cluster, links) = (TestCluster::start(STEADY), [(); 2].map(|()| Link::start()));
    let coordinator = cluster.coordinator();
    let mut original = cluster.node_behind(&coordinator, &links[0]);
    // The copy records the original's current boot, so the clone looks like a rebooted original.
    let mut clone = cluster.agent("node");
    original.sigterm();
    let copy = Command::new("cp").arg("-aT").args([original.data_dir(), clone.data_dir()]).status();
    assert!(copy.unwrap().success());
    original.start();
    original.until_connected(true);

    clone.set_node(original.node());
    clone.set_boot_id("00000000-0000-4000-8000-000000000003");
    clone.set_link(&links[1]);
    clone.start();
    let message = until("the condition", || coordinator.cluster_condition(DUPLICATE));
    for link in &links {
        assert!(message.contains(&format!("{}:", link.state().address)), "{message}");
    }
    coordinator.assert_reaches(&original, "web");
    assert_eq!(original.workload("web").full_state(), RUNNING);
    assert!(clone.workloads().is_empty());
    clone.until_condition("NodeNameInUse", true);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn rebooted_node_neither_waits_for_its_old_lease_nor_counts_as_a_clone() {
    let cluster = TestCluster::start(ClusterTiming { min_heartbeat_ttl: NEVER, ..STEADY });
    let (coordinator, link) = (cluster.coordinator(), Link::start());
    let mut node = cluster.node_behind(&coordinator, &link);
    coordinator.assert_reaches(&node, "web");

    // The coordinator must not learn that the old connection has closed, so the node comes back
    // with another address.
    link.set(json!({"down": true}));
    cut_power(&mut node);
    link.set(json!({"down": false, "address": 1}));
    node.start();
    within(30, "reconnecting after a reboot", || node.until_connected(true));
    coordinator.assert_reaches(&node, "db");
    assert_eq!(coordinator.cluster_condition(DUPLICATE), None);
    coordinator.assert_no_node_was_down();
}

fn until_authorities(node: &Agent, is_expected: impl Fn(&[Der]) -> bool) -> Vec<Der> {
    until(format_args!("{} to store the CAs", node.node()), || {
        Some(enrollment(node).authorities).filter(|all| is_expected(all))
    })
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn ca_rotation_waits_for_an_offline_node_and_touches_no_container() {
    let cluster = TestCluster::start(STEADY);
    let mut coordinator = cluster.coordinator();
    let (online, mut offline) = (cluster.node(&coordinator), cluster.node(&coordinator));
    coordinator.assert_reaches(&online, "a");
    coordinator.assert_reaches(&offline, "b");
    let before = [&online, &offline].map(fingerprint);

    offline.kill9();
    coordinator.ok(&["cluster", "rotate-ca"]);
    let both = until_authorities(&online, |all| all.len() == 2);
    assert_eq!(enrollment(&offline).authorities, both[..1]);
    // The restart forces the node to make a new connection in the middle of the rotation.
    coordinator.kill9_and_start();
    coordinator.until_node(&online, NodeState::Up);
    coordinator.assert_reaches(&online, "c");
    assert_eq!(enrollment(&online).authorities, both);

    offline.start();
    for node in [&online, &offline] {
        until_authorities(node, |all| all == &both[1..]);
    }
    coordinator.kill9_and_start();
    for ((node, before), workload) in [&online, &offline].into_iter().zip(before).zip(["d", "e"]) {
        coordinator.until_node(node, NodeState::Up);
        coordinator.assert_reaches(node, workload);
        assert_untouched(node, &before);
    }
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn node_waits_for_approval_and_joins_again_after_a_forced_rotation() {
    let cluster = TestCluster::start(STEADY);
    let (coordinator, mut node) = (cluster.coordinator(), cluster.agent("node"));
    node.start();
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    node.ok(&["join", &cluster.token(&coordinator, &["--approve", "--name", node.node()])]);
    coordinator.until_node(&node, NodeState::PendingApproval);
    node.until_condition("NodePendingApproval", true);
    assert!(node.containers().is_empty());
    coordinator.ok(&["node", "approve", node.node()]);
    coordinator.until_instance("web", RUNNING);
    let before = fingerprint(&node);

    node.kill9();
    coordinator.ok(&["cluster", "rotate-ca"]);
    coordinator.ok(&["cluster", "rotate-ca", "--force"]);
    node.start();
    node.until_condition("CoordinatorUnreachable", true);
    node.ok(&["join", &cluster.token(&coordinator, &[])]);
    coordinator.assert_reaches(&node, "other");
    assert_untouched(&node, &before);
}
