//! Tests of a cluster that moves to another machine or store with `bargee cluster restore`.

use std::path::Path;

use bargee::api::wire::NodeState;

use super::harness::{
    RUNNING, SHORT_LEADERSHIP, STEADY, TestCluster, assert_untouched, fingerprint, until,
    until_addresses,
};
use super::store_faults::confirm;
use crate::support::agent::Agent;

/// Replaces `old` with a coordinator of `cluster` that has the same address and restores `file`.
fn replace(mut old: Agent, cluster: &TestCluster, file: &Path) -> Agent {
    old.kill9();
    let mut new = cluster.agent("coordinator");
    new.set_cluster_address(old.cluster_address());
    new.start();
    new.ok(&["cluster", "restore", file.to_str().unwrap()]);
    until("the coordinator to serve", || new.cluster_info());
    new
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn final_backup_moves_a_cluster_from_sqlite_to_two_coordinators_without_touching_a_node() {
    let (source, directory) = (TestCluster::on(None, STEADY), tempfile::tempdir().unwrap());
    let (old, file) = (source.coordinator(), directory.path().join("backup"));
    let node = source.node(&old);
    old.assert_reaches(&node, "web");
    let before = fingerprint(&node);

    old.ok(&["cluster", "backup", "--final", file.to_str().unwrap()]);
    node.until_connected(false);
    let target = TestCluster::start_external(SHORT_LEADERSHIP);
    let mut first = replace(old, &target, &file);
    first.assert_reaches(&node, "db");

    // A further coordinator needs no command.
    let mut second = target.agent("coordinator");
    second.start();
    first.publish(&[&first, &second]);
    until_addresses(&node, &[&first, &second]);
    first.kill9();
    second.until_instance("web", RUNNING);
    second.assert_reaches(&node, "cache");
    assert_untouched(&node, &before);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn old_backup_on_a_new_machine_removes_nothing_and_newer_nodes_need_approval() {
    let (source, directory) = (TestCluster::start(STEADY), tempfile::tempdir().unwrap());
    let (old, file) = (source.coordinator(), directory.path().join("backup"));
    let early = source.node(&old);
    old.assert_reaches(&early, "saved");
    old.ok(&["cluster", "backup", file.to_str().unwrap()]);
    let late = source.node(&old);
    old.assert_reaches(&early, "lost");
    old.assert_reaches(&late, "unknown");
    let before = [&early, &late].map(fingerprint);

    let target = TestCluster::start(STEADY);
    let new = replace(old, &target, &file);
    new.until_node(&late, NodeState::PendingApproval);
    new.ok(&["node", "approve", late.node()]);
    new.until_instance("unknown", "Unassigned");
    confirm(&new, &early);
    new.until_instance("saved", RUNNING);
    new.until_instance("lost", "Unassigned");
    assert_eq!([&early, &late].map(fingerprint), before);
}
