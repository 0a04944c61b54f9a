//! Tests of replicas that move because their node is drained or down.

use super::harness::{RUNNING, SHORT_HEARTBEAT, TestCluster, until};
use crate::support::manifest::Manifest;

#[test]
#[ignore = "test.sh --full cluster-full"]
fn replica_moves_off_a_drained_node_and_off_a_dead_one() {
    let cluster = TestCluster::start(SHORT_HEARTBEAT);
    let coordinator = cluster.coordinator();
    let first = cluster.node(&coordinator);
    let web = Manifest::service("web").with("placement.replicas", 1);
    coordinator.deploy_to_cluster(&[web.with("placement.rescheduleAfter", "1s")]);
    coordinator.until_instance("web", RUNNING);

    let mut second = cluster.node(&coordinator);
    coordinator.ok(&["node", "drain", first.node()]);
    assert_eq!(coordinator.until_instance("web", RUNNING).node, second.node());
    assert!(first.workloads().is_empty());
    assert!(coordinator.ok(&["node", "ls"]).contains("Draining"));

    coordinator.ok(&["node", "uncordon", first.node()]);
    second.kill9();
    until("the replica to be replaced", || {
        let mut all = coordinator.instances("web")?.into_iter();
        all.find(|item| item.node == first.node() && item.full_state() == RUNNING)
    });
    second.start();
    assert_eq!(coordinator.until_instance("web", RUNNING).node, first.node());
    assert_eq!(second.containers(), []);
}
