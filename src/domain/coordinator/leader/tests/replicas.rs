//! Tests of replicas, draining, rescheduling, and the moves of workloads that must not run twice.

use super::*;
use crate::domain::cluster::desired::Replicas;
use crate::domain::coordinator::drain::{self, DrainState};
use crate::domain::report::AssignmentRejection;

fn replicas(count: u32, reschedule_after_s: Option<u64>) -> Option<Placement> {
    let replicas =
        Some(Replicas { count, reschedule_after: reschedule_after_s.map(Millis::seconds) });
    Some(Placement::Selector { labels: BTreeMap::new(), pool: None, replicas })
}

/// Returns the nodes `a`, `b` and `c` with a running workload `web`.
fn running(placement: Option<Placement>, stop_after_s: Option<u64>) -> Cluster {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.deploy("web", placement, "");
    cluster.edit("web", |web| web.policy.stop_after_disconnect = stop_after_s.map(Millis::seconds));
    cluster.sync_all();
    cluster
}

impl Cluster {
    /// Returns the nodes of `web`, with a `-` in front of those that have a tombstone.
    fn hosts(&self) -> String {
        let hosts = self.view.instances_of(&key("web")).map(|placed| {
            format!("{}{}", if placed.assignment().is_some() { "" } else { "-" }, placed.node_name)
        });
        hosts.collect::<Vec<_>>().join(" ")
    }

    /// Lets the leader see the latest changes, and returns the hosts `seconds` later.
    fn hosts_after(&mut self, seconds: u64) -> String {
        self.settle();
        self.now = self.now + Millis::seconds(seconds);
        self.settle();
        self.hosts()
    }

    fn drain(&mut self, name: &str) {
        self.edit_settings(name, |node| (node.bypass, node.drain) = (true, true));
    }
}

#[test]
fn workloads_of_one_round_are_spread() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    for name in ["x", "y", "z"] {
        cluster.deploy(name, replicas(2, None), "");
    }
    cluster.settle();
    assert_eq!(["a", "b", "c"].map(|name| cluster.instances(name).len()), [2, 2, 2]);
}

#[test]
fn missing_replica_is_explained_and_placed_when_a_node_joins() {
    let mut cluster = running(replicas(4, None), None);
    let reason = status::instances_of(&cluster.view, &key("web"))[0].reason.clone();
    assert_eq!(reason.unwrap().to_string(), "3 nodes already have a replica");
    cluster.connect("d");
    cluster.connect("e");
    assert_eq!(cluster.hosts_after(0), "a b c d");
}

#[test]
fn scaling_down_removes_the_replica_on_a_down_node() {
    let mut cluster = running(replicas(3, None), None);
    cluster.disconnect("a");
    cluster.edit("web", |web| web.placement = replicas(2, None));
    assert_eq!(cluster.hosts_after(0), "-a b c");
}

#[test]
fn rejected_replica_tries_each_node_once() {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.deploy("web", replicas(1, None), "");
    let rejection = Some(AssignmentRejection { generation: 1, message: String::new() });
    cluster.sync("a");
    cluster.edit_instance_report("a", "web", |report| report.rejection = rejection.clone());
    assert_eq!(cluster.hosts_after(0), "a", "a rejected update moves nothing");
    cluster.edit_instance_report("a", "web", |report| report.status = None);
    assert_eq!(cluster.hosts_after(0), "-a b");
    cluster.sync_all();
    cluster.edit_instance_report("b", "web", |it| (it.status, it.rejection) = (None, rejection));
    assert!(cluster.plan().is_empty());
}

#[test]
fn drain_removes_a_replica_once_its_replacement_runs() {
    let mut cluster = running(replicas(2, None), None);
    cluster.drain("a");
    assert_eq!(cluster.hosts_after(0), "a b c");
    cluster.sync("c");
    assert_eq!(cluster.hosts(), "-a b c");
    cluster.drain("b");
    assert_eq!(cluster.hosts_after(0), "-a b c", "a replica with nowhere to go stays");
}

#[test]
fn two_drains_with_one_spare_node_report_which_replica_moves() {
    let mut cluster = running(replicas(2, None), None);
    cluster.drain("a");
    cluster.drain("b");
    assert_eq!(cluster.hosts_after(0), "a b c");
    let state = |name: &str| drain::remaining(&cluster.view, &cluster.node(name)).remove(0).1;
    assert!(matches!(state("a"), DrainState::NoOtherNode(_)));
    assert_eq!(state("b"), DrainState::WaitingForReplacement);
    cluster.sync("c");
    assert_eq!(cluster.hosts(), "a -b c");
}

#[test]
fn replica_is_rescheduled_and_a_new_leader_restarts_the_timer() {
    let mut cluster = running(replicas(1, Some(60)), None);
    cluster.disconnect("a");
    assert_eq!(cluster.hosts_after(59), "a");
    assert_eq!(cluster.plan().deadline, Some(cluster.now + Millis::seconds(1)));
    cluster.leader = Leader::new(&cluster.view);
    assert_eq!(cluster.hosts_after(59), "a");
    assert_eq!(cluster.hosts_after(1), "-a b");
}

#[test]
fn nothing_is_rescheduled_while_most_nodes_are_down() {
    let mut cluster = running(replicas(1, Some(60)), None);
    cluster.disconnect("a");
    cluster.disconnect("b");
    assert_eq!(cluster.hosts_after(600), "a");
    cluster.connect("b");
    assert_eq!(cluster.hosts_after(59), "a");
    assert_eq!(cluster.hosts_after(1), "-a b");
}

#[test]
fn singleton_is_replaced_only_after_its_tombstone_is_committed() {
    let mut cluster = running(replicas(1, Some(60)), Some(20));
    cluster.disconnect("a");
    cluster.settle();
    cluster.now = cluster.now + Millis::seconds(60);
    let [plan] = <[_; 1]>::try_from(cluster.plan().nodes).unwrap();
    assert!(plan.expected.contains(&Entry::absent(&Key::Heartbeat(node("a")))));
    cluster.write(plan.writes.into_iter().take(1));
    assert!(cluster.plan().nodes.iter().all(|plan| plan.node == node("a")));
    assert_eq!(cluster.hosts_after(0), "-a b");
}

#[test]
fn drained_singleton_stops_before_its_replacement_starts() {
    let mut cluster = running(replicas(1, None), Some(20));
    cluster.drain("a");
    assert_eq!(cluster.hosts_after(600), "-a");
    cluster.sync("a");
    assert_eq!(cluster.hosts(), "b");
}

#[test]
fn drain_stops_only_the_singletons_that_other_nodes_have_room_for() {
    let mut cluster = Cluster::new(&["a"]);
    for name in ["x", "y"] {
        cluster.deploy(name, replicas(1, None), "resources: {memoryReservation: 400Mi}");
        cluster.edit(name, |it| it.policy.stop_after_disconnect = Some(Millis::seconds(20)));
    }
    cluster.sync_all();
    cluster.connect("b");
    cluster.edit_report("b", |report| report.memory_bytes = 512 << 20);
    cluster.drain("a");
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["-x", "y"]);
    cluster.sync("a");
    assert_eq!(cluster.instances("a"), ["y"]);
    assert_eq!(cluster.instances("b"), ["x"]);
}

#[test]
fn move_waits_for_the_limit_that_the_old_node_has_applied() {
    let mut cluster = running(on("a"), Some(100));
    cluster.disconnect("a");
    cluster.edit("web", |web| web.policy.stop_after_disconnect = Some(Millis::seconds(20)));
    cluster.settle();
    cluster.edit("web", |web| web.placement = on("b"));
    assert_eq!(cluster.hosts_after(109), "-a");
    assert_eq!(cluster.hosts_after(1), "-a b");
}

#[test]
fn singleton_on_a_removed_node_is_replaced_once_it_has_stopped() {
    let mut cluster = running(replicas(1, None), Some(20));
    cluster.disconnect("a");
    cluster.write([Entry::absent(&Key::NodeReport(node("a")))]);
    assert_eq!(cluster.hosts_after(29), "-a");
    assert_eq!(cluster.hosts_after(1), "b");
}
