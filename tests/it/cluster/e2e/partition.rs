//! Tests `stopAfterDisconnect` in a real network partition, in which the kernel drops the packets
//! between a node and etcd.

use std::process::Command;

use bargee::api::wire::{NodeState, Reason};
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::util::rfc3339::unix_ns;
use serde_json::json;

use super::harness::{RUNNING, SHORT_HEARTBEAT, TestCluster, fingerprint};
use crate::support::cluster_store::StoreServer;
use crate::support::manifest::Manifest;
use crate::support::until;

/// Drops all packets to and from one loopback port, for as long as this value lives.
struct Partition<'a> {
    port: &'a str,
}

impl<'a> Partition<'a> {
    fn begin(port: &'a str) -> Self {
        let partition = Self { port };
        assert!(partition.change_rule("--insert"), "iptables failed to add a rule");
        partition
    }

    fn change_rule(&self, action: &str) -> bool {
        let rule = format!("INPUT -i lo -p tcp -m multiport --ports {} -j DROP", self.port);
        let status = Command::new("iptables").args(["-w", action]).args(rule.split(' ')).status();
        status.is_ok_and(|status| status.success())
    }
}

impl Drop for Partition<'_> {
    fn drop(&mut self) {
        assert!(self.change_rule("--delete") || std::thread::panicking());
    }
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn partitioned_singleton_moves_and_never_runs_twice() {
    let timing = ClusterTiming { reconnect_grace: Millis::seconds(1), ..SHORT_HEARTBEAT };
    let cluster = TestCluster::on(StoreServer::start_etcd_cluster(), timing);
    // The first node has an etcd member to itself, so that blocking a port cuts off only that node.
    let url = cluster.store.url();
    let (shared_url, own_member) = url.rsplit_once(',').unwrap();
    let [mut coordinator, mut first, mut second] =
        ["coordinator", "node", "node"].map(|role| cluster.agent(role));
    first.set_env("BARGEE_CLUSTER_STORE", format!("etcd://{own_member}"));
    for agent in [&mut coordinator, &mut second] {
        agent.set_env("BARGEE_CLUSTER_STORE", shared_url);
        agent.start();
    }
    first.start();
    let events = second.docker().record_events();
    let label = |node: &str| coordinator.ok(&["node", "label", node, "role=db"]);
    for node in [&first, &second] {
        coordinator.until_node(node, NodeState::Up);
    }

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

    let partition = Partition::begin(own_member.rsplit_once(':').unwrap().1);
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

    drop(partition);
    until("the old instance to be removed", || first.workloads().is_empty().then_some(()));
    assert_eq!(coordinator.until_instance("db", RUNNING).container_id, new.id);
    let starts = events.for_node(first.node()).into_iter().filter(|it| it["Action"] == "start");
    assert_eq!((starts.count(), fingerprint(&second)), (1, replacement));
}
