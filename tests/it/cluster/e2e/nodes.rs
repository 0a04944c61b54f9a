//! Tests of nodes that die and come back.

use bargee::api::wire::NodeState;

use super::harness::{
    DISCONNECTED, RUNNING, SHORT_HEARTBEAT, TestCluster, fingerprint, service, within,
};

#[test]
#[ignore = "test.sh cluster-e2e"]
fn killed_agent_is_disconnected_and_resumes_the_same_containers() {
    let cluster = TestCluster::start(SHORT_HEARTBEAT);
    let coordinator = cluster.coordinator();
    let mut node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    let id = coordinator.until_instance("web", RUNNING).container_id;
    let before = fingerprint(&node);

    node.kill9();
    // No node is marked down for two minutes after the coordinator has started.
    within(125, "noticing a dead node", || coordinator.until_instance("web", DISCONNECTED));
    assert_eq!(fingerprint(&node), before);

    node.start();
    assert_eq!(coordinator.until_instance("web", RUNNING).container_id, id);
    assert_eq!(fingerprint(&node), before);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn last_workload_removed_while_offline_is_removed_on_return() {
    let cluster = TestCluster::start(SHORT_HEARTBEAT);
    let coordinator = cluster.coordinator();
    let mut node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);

    node.kill9();
    coordinator.until_node(&node, NodeState::Down);
    coordinator.ok(&["rm", "--cluster", "--no-wait", "web"]);
    assert!(node.container("web").is_running());

    node.start();
    coordinator.until_no_instance("web");
    assert!(node.workloads().is_empty());
    assert_eq!(node.containers(), []);
}
