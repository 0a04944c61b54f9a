//! Tests of a coordinator that is killed, and of a cluster store that is unreachable, loses an etcd
//! member, loses its data, or compacts its change history.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bargee::api::wire::NodeState;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::util::store_url::StoreUrl;

use super::harness::{
    RUNNING, SHORT_LEADERSHIP, STEADY, TestCluster, assert_untouched, cut_power, fingerprint,
    service, until,
};
use crate::support::agent::{Agent, write_file};
use crate::support::cluster_store::{Backup, StoreServer};
use crate::support::frozen::Frozen;
use crate::support::manifest::Manifest;
use crate::support::relay::Relay;
use crate::support::{pause, timing};

const CHANGED: &str = "ClusterStoreChanged";

/// Cluster timing with leases that expire during a short outage.
const SHORT_LEASES: ClusterTiming = ClusterTiming {
    heartbeat: Millis::seconds(2),
    min_heartbeat_ttl: Millis::seconds(6),
    ..SHORT_LEADERSHIP
};

#[test]
#[ignore = "test.sh cluster-e2e"]
fn nodes_reboot_and_restart_containers_while_the_store_is_unreachable() {
    survive_outage(
        TestCluster::start_external(SHORT_LEASES),
        |cluster, _| cluster.server().stop(),
        |cluster, _| cluster.server().restart(),
    );
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn nodes_reboot_and_restart_containers_while_the_only_coordinator_is_dead() {
    survive_outage(
        TestCluster::start(SHORT_LEASES),
        |_, coordinator| coordinator.kill9(),
        |_, coordinator| coordinator.start(),
    );
}

fn survive_outage(
    mut cluster: TestCluster,
    begin: fn(&mut TestCluster, &mut Agent),
    end: fn(&mut TestCluster, &mut Agent),
) {
    let mut coordinator = cluster.coordinator();
    let (steady, mut rebooted) = (cluster.node(&coordinator), cluster.node(&coordinator));
    let web = service("web", &rebooted).with("dependsOn.db", "running");
    coordinator.deploy_to_cluster(&[service("db", &steady), web]);
    coordinator.until_instance("web", RUNNING);

    begin(&mut cluster, &mut coordinator);
    steady.until_connected(false);
    steady.signal(&steady.container("db").id, "SIGKILL");
    steady.until("db", "restarted", |db| db.restart_count == 1 && db.full_state() == RUNNING);
    cut_power(&mut rebooted);
    rebooted.start();
    rebooted.until_running(&["web"]);
    let before = [&steady, &rebooted].map(fingerprint);
    if timing::is_real_time() {
        pause(Duration::from_secs(600));
    }

    end(&mut cluster, &mut coordinator);
    until("the coordinator to serve", || coordinator.instances("db"));
    coordinator.assert_reaches(&steady, "one");
    coordinator.assert_reaches(&rebooted, "two");
    assert_untouched(&steady, &before[0]);
    assert_untouched(&rebooted, &before[1]);
    coordinator.assert_no_node_was_down();
}

/// A copy of the store's files, which an operator makes without `bargee cluster backup`.
enum Files {
    Server(Backup),
    /// The name and contents of SQLite's database and of its journal.
    Embedded(Vec<(PathBuf, Vec<u8>)>),
}

fn embedded_files(coordinator: &Agent) -> Vec<PathBuf> {
    let entries = fs::read_dir(coordinator.data_dir().join("cluster/coordinator")).unwrap();
    let entries = entries.map(Result::unwrap);
    let found = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("store.db"));
    found.map(|entry| entry.path()).collect()
}

fn copy_store(cluster: &mut TestCluster, coordinator: &Agent) -> Files {
    if let Some(server) = &mut cluster.store {
        return Files::Server(server.backup());
    }
    let _frozen = Frozen::new(coordinator.pid().try_into().unwrap());
    let read = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
    Files::Embedded(embedded_files(coordinator).into_iter().map(read).collect())
}

fn restore_store(cluster: &mut TestCluster, coordinator: &mut Agent, files: &Files) {
    match files {
        Files::Server(backup) => cluster.server().restore(backup),
        Files::Embedded(files) => {
            coordinator.kill9();
            embedded_files(coordinator).iter().for_each(|path| fs::remove_file(path).unwrap());
            files.iter().for_each(|(path, contents)| write_file(path, contents));
            coordinator.start();
        }
    }
}

fn wipe_store(cluster: &mut TestCluster, coordinator: &mut Agent) {
    match &mut cluster.store {
        Some(server) => server.wipe(),
        None => restore_store(cluster, coordinator, &Files::Embedded(Vec::new())),
    }
}

/// Waits until `node` has noticed that the store lost data, and runs `bargee cluster confirm`.
pub fn confirm(coordinator: &Agent, node: &Agent) {
    node.until_condition(CHANGED, true);
    until("the cluster to show the condition", || {
        let conditions = coordinator.cluster_info()?.conditions;
        conditions.iter().any(|it| it.kind == CHANGED && it.node == node.node()).then_some(())
    });
    coordinator.ok(&["cluster", "confirm"]);
    node.until_condition(CHANGED, false);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn wiped_store_removes_nothing_and_an_export_restores_it() {
    let mut cluster = TestCluster::start(STEADY);
    let mut coordinator = cluster.coordinator();
    let node = cluster.node(&coordinator);
    coordinator.ok(&["node", "label", node.node(), "site=oslo"]);
    let everywhere = Manifest::service("web");
    coordinator
        .deploy_with(&["--cluster", "--selector", "site=oslo"], &[everywhere])
        .expect(0, &[]);
    coordinator.until_instance("web", RUNNING);
    let (export, before) = (coordinator.ok(&["cluster", "export"]), fingerprint(&node));

    wipe_store(&mut cluster, &mut coordinator);
    coordinator.until_node(&node, NodeState::PendingApproval);
    coordinator.ok(&["node", "approve", "--all"]);
    coordinator.until_instance("web", "Unassigned");
    coordinator.run_with_stdin(&["deploy", "--cluster", "-f", "-"], &export).expect(0, &["deploy"]);
    confirm(&coordinator, &node);
    coordinator.until_instance("web", RUNNING);
    assert_eq!(fingerprint(&node), before);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn store_restored_from_old_files_removes_nothing_and_readmits_no_revoked_node() {
    let mut cluster = TestCluster::start(STEADY);
    let mut coordinator = cluster.coordinator();
    let (node, mut stolen) = (cluster.node(&coordinator), cluster.node(&coordinator));
    coordinator.assert_reaches(&node, "old");
    let files = copy_store(&mut cluster, &coordinator);
    until("the coordinator to serve", || coordinator.instances("old"));
    coordinator.ok(&["node", "rm", stolen.node()]);
    stolen.until_connected(false);
    stolen.kill9();
    coordinator.assert_reaches(&node, "new");
    let before = fingerprint(&node);

    restore_store(&mut cluster, &mut coordinator, &files);
    confirm(&coordinator, &node);
    coordinator.until_instance("old", RUNNING);
    coordinator.until_instance("new", "Unassigned");
    assert_eq!(fingerprint(&node), before);
    stolen.start();
    stolen.until_condition("NodeRefused", true);

    coordinator.ok(&["rm", "--cluster", "--node", node.node(), "new"]);
    assert_eq!(fingerprint(&node), before[1..]);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn changes_whose_history_was_compacted_during_a_disconnect_arrive() {
    let mut cluster = TestCluster::start_external(STEADY);
    let leader = cluster.coordinator();
    let url = cluster.server().url();
    let endpoint = StoreUrl::parse(&url).unwrap().endpoints()[0].clone();
    let (relay, mut follower) = (Relay::to(&endpoint), cluster.agent("coordinator"));
    follower.set_env("BARGEE_CLUSTER_STORE", url.replace(&endpoint, &relay.host));
    let follower = cluster.start_coordinator(follower);
    leader.publish(&[&follower]);
    let node = cluster.node(&leader);
    leader.assert_reaches(&node, "old");

    relay.refuse(true);
    follower.until_connected(false);
    leader.deploy_with(&["--cluster", "--prune"], &[service("new", &node)]).expect(0, &[]);
    until("the leader to assign the workload", || {
        leader.instances("new")?.pop()?.cluster.filter(|instance| !instance.id.is_empty())
    });
    cluster.server().compact();

    relay.refuse(false);
    follower.until_instance("new", RUNNING);
    follower.until_no_instance("old");
    assert_eq!(node.containers().len(), 1);
    assert_eq!(node.condition(CHANGED), None);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn no_node_is_marked_down_when_one_of_three_etcd_members_is_killed() {
    let timing = ClusterTiming { heartbeat: Millis::seconds(10), ..STEADY };
    let mut cluster = TestCluster::on(Some(StoreServer::start_etcd_cluster()), timing);
    // The grace period would hide an expired lease.
    cluster.timing.reconnect_grace = Millis::seconds(10);
    let coordinator = cluster.coordinator();
    let node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);

    // The coordinator connects to etcd member 0 first, so killing it forces it to fail over.
    cluster.server().kill_member(0);
    pause(2 * Duration::from(cluster.timing.heartbeat_ttl(cluster.timing.heartbeat)));
    coordinator.until_node(&node, NodeState::Up);
    coordinator.deploy_to_cluster(&[service("db", &node)]);
    coordinator.until_instance("db", RUNNING);
    coordinator.assert_no_node_was_down();
}
