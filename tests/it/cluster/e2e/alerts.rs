//! Tests of the alerts that the cluster's leader sends.

use bargee::api::wire::NodeState;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::timing::Timing;

use super::harness::{SHORT_HEARTBEAT, SHORT_LEADERSHIP, TestCluster};
use crate::support::free_port;
use crate::support::timing::SHORT;
use crate::support::webhook::WebhookReceiver;

#[test]
#[ignore = "test.sh --full cluster-full"]
fn only_the_leader_reports_a_dead_node_and_the_next_leader_takes_over() {
    let ClusterTiming { service_ttl, leader_ttl, .. } = SHORT_LEADERSHIP;
    let timing = ClusterTiming { service_ttl, leader_ttl, ..SHORT_HEARTBEAT };
    let mut cluster = TestCluster::start_external(timing);
    // In real time, each of the three alerts would take two minutes.
    cluster.timing = timing;
    let port = free_port();
    let receiver = WebhookReceiver::listen(port);
    let coordinator = || {
        let mut agent = cluster.agent("coordinator");
        agent.set_env("BARGEE_ALERTS_URL", format!("http://127.0.0.1:{port}/"));
        let (alert_pending, alert_resolve, alert_group) = (SHORT, SHORT, SHORT);
        agent.force_timing(Timing { alert_pending, alert_resolve, alert_group, ..Timing::DEFAULT });
        cluster.start_coordinator(agent)
    };
    let mut first = coordinator();
    let second = coordinator();
    first.publish(&[&first, &second]);
    let mut node = cluster.node(&first);
    let name = node.node().to_owned();
    let expect = |sender: &str, status: &str| {
        let body = receiver.answer(200);
        assert_eq!([&body["groupKey"], &body["status"]], [sender, status], "{body}");
        assert_eq!(body["commonLabels"]["alertname"], "BargeeNodeDown");
        assert_eq!(body["commonLabels"]["node"], name.as_str());
        body["alerts"][0]["fingerprint"].clone()
    };

    node.kill9();
    let fingerprint = expect(first.node(), "firing");
    node.start();
    expect(first.node(), "resolved");
    node.kill9();
    expect(first.node(), "firing");

    first.kill9();
    assert_eq!(expect(second.node(), "firing"), fingerprint);
    node.start();
    second.until_node(&node, NodeState::Up);
    expect(second.node(), "resolved");
}
