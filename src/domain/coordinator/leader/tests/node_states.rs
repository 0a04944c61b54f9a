//! Tests of nodes that wait for approval, lag behind, go down, or flood the event log.

use super::*;
use crate::domain::cluster::membership::Member;
use crate::domain::coordinator::events::{ClusterEventKind, EventLog};
use crate::domain::coordinator::scheduler::{Mismatch, NotScheduled};
use crate::domain::coordinator::view::NodeState;
use crate::domain::report::{Details, LastExit};
use crate::limits;

fn last_seen(cluster: &mut Cluster) -> Option<u64> {
    cluster.settle();
    cluster.view.get(&Key::LastSeen(node("a")))
}

#[test]
fn pending_node_gets_nothing_until_it_is_approved() {
    let mut cluster = Cluster::new(&[]);
    let member = |approved| Member { key: "key".to_owned(), approved, token: None };
    cluster.put(&Key::Member(node("a")), &member(false));
    cluster.edit_settings("a", |node| node.test = true);
    cluster.deploy("agent", everywhere(), "");
    cluster.deploy("web", on("a"), "");
    cluster.settle();
    assert_eq!(
        (cluster.node("a").state(), cluster.node("a").head),
        (NodeState::PendingApproval, None)
    );
    let cause = NotScheduled::NoNodeFits([(Mismatch::PendingApproval, 1)].into());
    assert_eq!(cluster.status("web").1, Some(InstanceReason::NotScheduled(cause)));

    cluster.put(&Key::Member(node("a")), &member(true));
    cluster.settle();
    assert_eq!(cluster.instances("a"), ["agent", "web"]);
}

#[test]
fn node_is_out_of_sync_while_it_is_connected_and_makes_no_progress() {
    let mut cluster = Cluster::new(&["a"]);
    let is_out_of_sync_after = |cluster: &mut Cluster, ms| {
        cluster.settle();
        cluster.now = cluster.now + Millis(ms);
        cluster.node("a").is_out_of_sync(cluster.now)
    };
    assert!(!is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS));
    cluster.deploy("one", on("a"), "");
    assert!(!is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS - 1));
    let first = cluster.head("a").changes.pop();
    cluster.deploy("two", on("a"), "");
    assert!(is_out_of_sync_after(&mut cluster, 1));
    cluster.edit_report("a", |report| report.applied_change = first);
    assert!(!is_out_of_sync_after(&mut cluster, 1));
    cluster.disconnect("a");
    assert!(!is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS));
    cluster.connect("a");
    cluster.view.begin_grace(BootInstant(u64::MAX));
    cluster.disconnect("a");
    assert!(!is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS));
    cluster.connect("a");
    assert!(is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS));
    cluster.sync("a");
    assert!(!is_out_of_sync_after(&mut cluster, limits::NODE_SYNC_MS));
}

#[test]
fn last_heartbeat_is_stored_only_while_the_node_is_down() {
    let mut cluster = Cluster::new(&["a"]);
    assert_eq!(last_seen(&mut cluster), None);
    cluster.view.begin_grace(BootInstant(120_000));
    cluster.now = BootInstant(100_000);
    cluster.disconnect("a");
    assert_eq!(last_seen(&mut cluster), None);
    cluster.now = BootInstant(120_000);
    let changed = cluster.view.end_grace(cluster.now);
    cluster.leader.observe(&cluster.view, &changed);
    assert_eq!(last_seen(&mut cluster), Some(10_000), "one TTL before the expiry");

    cluster.connect("a");
    assert_eq!(last_seen(&mut cluster), None);
    cluster.disconnect("a");
    cluster.leader = Leader::new(&cluster.view);
    assert_eq!(last_seen(&mut cluster), Some(0), "this leader did not see the expiry");
    cluster.write([Entry::absent(&Key::NodeReport(node("a")))]);
    assert_eq!(last_seen(&mut cluster), None);
}

#[test]
fn event_of_a_crash_has_the_exit_code() {
    let (mut cluster, mut log) = (Cluster::new(&["a"]), EventLog::default());
    cluster.deploy("web", on("a"), "");
    cluster.settle();
    let report_key = Key::InstanceReport(node("a"), cluster.id("a", "web"));
    for (interrupted, expected) in [(false, Some(3)), (true, None)] {
        for state in ["Running(Ok)", "Pending(Starting)"] {
            let last_exit = Some(LastExit { interrupted, ..Default::default() });
            let details = Details { exit_code: Some(3), last_exit, ..Default::default() }.into();
            let status =
                Some(InstanceStatus { state: state.into(), details, ..Default::default() });
            let report =
                InstanceReport { workload: key("web"), status, rejection: None, removed: false };
            cluster.put(&report_key, &report);
            log.observe(&cluster.view, &[report_key.clone()].into(), 0);
        }
        let events = log.since(0);
        let last = &events.last().unwrap().kind;
        let is_expected =
            matches!(last, ClusterEventKind::Instance { exit_code, .. } if *exit_code == expected);
        assert!(is_expected, "{last:?}");
    }
}

#[test]
fn node_that_floods_the_event_log_replaces_only_its_own_events() {
    let (mut cluster, mut log) = (Cluster::new(&["noisy", "quiet"]), EventLog::default());
    log.observe(&cluster.view, &[Key::Heartbeat(node("quiet"))].into(), 0);
    let changed = [Key::Heartbeat(node("noisy"))].into();
    for _ in 0..limits::CLUSTER_EVENTS_KEPT {
        cluster.disconnect("noisy");
        log.observe(&cluster.view, &changed, 0);
        cluster.connect("noisy");
        log.observe(&cluster.view, &changed, 0);
    }
    let events = log.since(0);
    assert_eq!(events.len(), limits::CLUSTER_EVENTS_KEPT);
    assert_eq!(
        (&events[0].node, &events[0].kind),
        (&Some(node("quiet")), &ClusterEventKind::NodeUp)
    );
    assert_eq!(log.last_seq(), 1 + 2 * limits::CLUSTER_EVENTS_KEPT as u64);
}
