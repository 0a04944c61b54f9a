//! Tests of a cluster store that is unreachable, loses an etcd member, loses its data, or compacts
//! its change history.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bargee::api::wire::NodeState;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::util::store_url::StoreUrl;
use parking_lot::Mutex;

use super::harness::{
    RUNNING, SHORT_LEADERSHIP, STEADY, TestCluster, cut_power, fingerprint, service,
};
use crate::support::agent::Agent;
use crate::support::cluster_store::StoreServer;
use crate::support::manifest::Manifest;
use crate::support::{pause, timing, until};

const UNAVAILABLE: &str = "ClusterStoreUnavailable";
const CHANGED: &str = "ClusterStoreChanged";

#[test]
#[ignore = "test.sh cluster-e2e"]
fn nodes_reboot_and_restart_containers_while_the_store_is_unreachable() {
    let timing = ClusterTiming { heartbeat_ttl: Millis::seconds(6), ..SHORT_LEADERSHIP };
    let mut cluster = TestCluster::start(timing);
    let coordinator = cluster.coordinator();
    let (steady, mut rebooted) = (cluster.node(&coordinator), cluster.node(&coordinator));
    let web = service("web", &rebooted).with("dependsOn.db", "running");
    coordinator.deploy_to_cluster(&[service("db", &steady), web]);
    coordinator.until_instance("web", RUNNING);
    // On a loaded machine, a short heartbeat may have expired while the containers were starting.
    let earlier_transitions = coordinator.cluster_transitions().len();

    cluster.store.stop();
    steady.until_condition(UNAVAILABLE, true);
    steady.signal(&steady.container("db").id, "SIGKILL");
    steady.until("db", "restarted", |db| db.restart_count == 1 && db.full_state() == RUNNING);
    cut_power(&mut rebooted);
    rebooted.start();
    rebooted.until_running(&["web"]);
    let before = [&steady, &rebooted].map(fingerprint);
    if timing::is_real_time() {
        pause(Duration::from_secs(600));
    }

    cluster.store.restart();
    until("the coordinator to reconnect", || coordinator.instances("db"));
    coordinator.deploy_to_cluster(&[service("one", &steady), service("two", &rebooted)]);
    coordinator.until_instance("one", RUNNING);
    coordinator.until_instance("two", RUNNING);
    for (node, before) in [&steady, &rebooted].into_iter().zip(before) {
        assert!(fingerprint(node).contains(&before[0]), "{}", node.node());
    }
    coordinator.assert_no_node_was_down_after(earlier_transitions);
}

/// Waits until `coordinator` shows a node with the condition `ClusterStoreChanged`, and then runs
/// `bargee cluster confirm`.
fn confirm(coordinator: &Agent) {
    until("the cluster to show the condition", || {
        let conditions = coordinator.cluster_info()?.conditions;
        conditions.iter().any(|condition| condition.kind == CHANGED).then_some(())
    });
    coordinator.ok(&["cluster", "confirm"]);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn wiped_store_removes_nothing_and_an_export_restores_it() {
    let mut cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let node = cluster.node(&coordinator);
    coordinator.ok(&["node", "label", node.node(), "site=oslo"]);
    let everywhere = Manifest::service("web");
    coordinator
        .deploy_with(&["--cluster", "--selector", "site=oslo"], &[everywhere])
        .expect(0, &[]);
    coordinator.until_instance("web", RUNNING);
    let (export, before) = (coordinator.ok(&["cluster", "export"]), fingerprint(&node));

    cluster.store.wipe();
    node.until_condition(CHANGED, true);
    coordinator.until_instance("web", "Unassigned");
    coordinator.run_with_stdin(&["deploy", "--cluster", "-f", "-"], &export).expect(0, &["deploy"]);
    confirm(&coordinator);
    node.until_condition(CHANGED, false);
    coordinator.until_instance("web", RUNNING);
    assert_eq!(fingerprint(&node), before);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn store_restored_from_an_old_backup_removes_nothing() {
    let mut cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("old", &node)]);
    coordinator.until_instance("old", RUNNING);
    let backup = cluster.store.backup();
    until("the coordinator to serve", || coordinator.instances("old"));
    coordinator.deploy_to_cluster(&[service("new", &node)]);
    coordinator.until_instance("new", RUNNING);
    let before = fingerprint(&node);

    cluster.store.restore(&backup);
    node.until_condition(CHANGED, true);
    confirm(&coordinator);
    node.until_condition(CHANGED, false);
    coordinator.until_instance("old", RUNNING);
    coordinator.until_instance("new", "Unassigned");
    assert_eq!(fingerprint(&node), before);

    coordinator.ok(&["rm", "--cluster", "--node", node.node(), "new"]);
    assert_eq!(fingerprint(&node), before[1..]);
}

/// A TCP relay to the cluster store that a test can cut, to disconnect one agent.
struct Link {
    url: String,
    /// The open connections, or `None` while the link is cut.
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Link {
    fn to(store: &StoreServer) -> Self {
        let target = StoreUrl::parse(&store.url()).unwrap().endpoints()[0].clone();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = store.url().replace(&target, &listener.local_addr().unwrap().to_string());
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let open = Arc::clone(&connections);
        let accept = move || {
            for client in listener.incoming().flatten() {
                let mut open = open.lock();
                let (Some(open), Ok(server)) = (&mut *open, TcpStream::connect(&target)) else {
                    continue;
                };
                relay(client.try_clone().unwrap(), server.try_clone().unwrap());
                relay(server, client.try_clone().unwrap());
                open.push(client);
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        Self { url, connections }
    }

    fn cut(&self) {
        for connection in self.connections.lock().take().unwrap() {
            let _ = connection.shutdown(Shutdown::Both);
        }
    }

    fn heal(&self) {
        *self.connections.lock() = Some(Vec::new());
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream) {
    let copy = move || {
        let _ = io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Both);
    };
    thread::Builder::new().spawn(copy).unwrap();
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn changes_whose_history_was_compacted_during_a_disconnect_arrive() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let (link, mut node) = (Link::to(&cluster.store), cluster.agent("node"));
    node.set_env("BARGEE_CLUSTER_STORE", link.url.clone());
    node.start();
    coordinator.deploy_to_cluster(&[service("old", &node)]);
    coordinator.until_instance("old", RUNNING);

    link.cut();
    node.until_condition(UNAVAILABLE, true);
    coordinator.deploy_with(&["--cluster", "--prune"], &[service("new", &node)]).expect(0, &[]);
    until("the leader to assign the workload", || {
        coordinator.instances("new")?.pop()?.cluster.filter(|instance| !instance.id.is_empty())
    });
    cluster.store.compact();

    link.heal();
    coordinator.until_instance("new", RUNNING);
    coordinator.until_no_instance("old");
    assert_eq!(node.containers().len(), 1);
    assert_eq!(node.condition(CHANGED), None);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn no_node_is_marked_down_when_one_of_three_etcd_members_is_killed() {
    let mut cluster = TestCluster::on(StoreServer::start_etcd_cluster(), STEADY);
    let coordinator = cluster.coordinator();
    let node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);

    // The agents connect to etcd member 0 first, so killing it forces them to fail over.
    cluster.store.kill_member(0);
    pause(2 * Duration::from(cluster.timing.heartbeat_ttl));
    coordinator.until_node(&node, NodeState::Up);
    coordinator.deploy_to_cluster(&[service("db", &node)]);
    coordinator.until_instance("db", RUNNING);
    coordinator.assert_no_node_was_down();
}
