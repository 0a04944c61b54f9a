//! Tests `stopAfterDisconnect` in a real network partition, in which a node's packets are dropped.

use bargee::api::wire::{NodeState, Reason};
use bargee::util::rfc3339::unix_ns;
use serde_json::json;

use super::harness::{RUNNING, SHORT_HEARTBEAT, TestCluster, fingerprint, until};
use crate::support::link::Link;
use crate::support::manifest::Manifest;

#[test]
#[ignore = "test.sh --full cluster-full"]
fn partitioned_singleton_moves_and_never_runs_twice() {
    let (cluster, link) = (TestCluster::start(SHORT_HEARTBEAT), Link::start());
    let coordinator = cluster.coordinator();
    let (mut first, second) =
        (cluster.node_behind(&coordinator, &link), cluster.node(&coordinator));
    let events = second.docker().record_events();
    let label = |node: &str| coordinator.ok(&["node", "label", node, "role=db"]);

    // The process ignores SIGTERM, and `rescheduleAfter` is as short as validation allows.
    let placement = json!({
        "selector": {"role": "db"}, "replicas": 1,
        "stopAfterDisconnect": "20s", "rescheduleAfter": "23s",
    });
    let db = Manifest::shell("db", "trap '' TERM; sleep 100000 & wait");
    label(first.node());
    coordinator.deploy_to_cluster(&[db.with("stop.grace", "2s").with("placement", placement)]);
    coordinator.until_instance("db", RUNNING);
    label(second.node());

    link.set(json!({"down": true}));
    coordinator.until_node(&first, NodeState::Down);
    let new = until("the replacement", || second.containers().pop().filter(|it| it.is_running()));
    let old = first.container("db");
    let [finished_ns, started_ns] =
        [&old.finished_at, &new.started_at].map(|it| unix_ns(it).unwrap());
    assert!(!old.is_running() && finished_ns < started_ns, "{old:?}\n{new:?}");
    println!(
        "the replacement started {} ms after the exit",
        (started_ns - finished_ns) / 1_000_000
    );
    let replacement = fingerprint(&second);

    // A new agent process knows the setting from its own database.
    first.restart();
    let waiting = first.until("db", "waiting", |db| db.reason == Reason::WaitingForCluster);
    assert_eq!(waiting.restart_count, 0);

    link.set(json!({"down": false}));
    until("the old instance to be removed", || first.workloads().is_empty().then_some(()));
    assert_eq!(coordinator.until_instance("db", RUNNING).container_id, new.id);
    let starts = events.for_node(first.node()).into_iter().filter(|it| it["Action"] == "start");
    assert_eq!((starts.count(), fingerprint(&second)), (1, replacement));
}
