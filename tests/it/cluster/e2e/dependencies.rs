//! Dependencies between workloads on different nodes.

use bargee::api::wire::NodeState;

use super::harness::{RUNNING, SHORT_HEARTBEAT, STEADY, TestCluster, cut_power, on, service};
use crate::support::manifest::Manifest;
use crate::support::until;

const WAITING: &str = "Pending(WaitingToStart)";
const SUCCEEDED: &str = "Succeeded(Ok)";

#[test]
#[ignore = "test.sh cluster-e2e"]
fn workloads_start_in_dependency_order_across_nodes() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let (a, b) = (cluster.node(&coordinator), cluster.agent("node"));
    let storage = Manifest::shell("storage", "trap 'exit 1' USR1; sleep 100000 & wait");
    coordinator.deploy_to_cluster(&[
        on(&b, Manifest::job("init")),
        on(&b, storage.restart("never").with("dependsOn.init", "succeeded")),
        on(&a, Manifest::job("logger").with("dependsOn.storage", "running")),
        on(&a, Manifest::job("notifier").with("dependsOn.storage", "failed")),
    ]);
    coordinator.until_instance("storage", "Pending(Initial)");
    coordinator.until_instance("logger", WAITING);

    let b = cluster.start_node(&coordinator, b);
    coordinator.until_instance("logger", SUCCEEDED);
    assert!(b.container("init").finished_at < b.container("storage").started_at);
    assert!(b.container("storage").started_at < a.container("logger").started_at);
    assert_eq!(a.workload("notifier").full_state(), WAITING);

    b.signal(&b.container("storage").id, "SIGUSR1");
    coordinator.until_instance("storage", "Failed(ExecFailed)");
    coordinator.until_instance("notifier", SUCCEEDED);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn after_a_power_cut_a_workload_waits_for_its_changed_dependency_on_another_node() {
    let cluster = TestCluster::start(SHORT_HEARTBEAT);
    let coordinator = cluster.coordinator();
    let (mut a, mut b) = (cluster.node(&coordinator), cluster.node(&coordinator));
    let init = on(&a, Manifest::job("init").with("dependsOn.format", "succeeded"));
    let web = service("web", &b).with("dependsOn.init", "succeeded");
    coordinator.deploy_to_cluster(&[on(&a, Manifest::job("format")), init.clone(), web]);
    coordinator.until_instance("web", RUNNING);
    let before = [a.container("format"), a.container("init"), b.container("web")];

    cut_power(&mut a);
    cut_power(&mut b);
    coordinator.until_node(&a, NodeState::Down);
    coordinator.until_node(&b, NodeState::Down);
    coordinator.deploy_to_cluster(&[init.with("env.EXTRA", "1")]);
    b.start();
    coordinator.until_instance("web", WAITING);

    a.start();
    coordinator.until_instance("web", RUNNING);
    let init = a.find(&a.workload("init").container_id).unwrap();
    assert_ne!(init.id, before[1].id);
    assert!(init.finished_at < b.container("web").started_at);
    // A job that has succeeded does not run again after a reboot.
    assert_eq!(a.container("format").started_at, before[0].started_at);
    if b.engine() != "containerd" {
        assert_eq!(b.container("web").id, before[2].id);
    }
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn remote_dependent_stops_for_an_update_and_delays_a_removal() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let (a, b) = (cluster.node(&coordinator), cluster.node(&coordinator));
    let web = service("web", &b).with("dependsOn.db", "running");
    coordinator.deploy_to_cluster(&[service("db", &a), web]);
    coordinator.until_instance("web", RUNNING);
    let first_start = b.container("web").started_at;

    coordinator.deploy_to_cluster(&[service("db", &a).with("env.VERSION", "2")]);
    let db = a.until("db", "updated", |db| db.observed_generation == 2);
    let new_db = a.find(&db.container_id).unwrap();
    let web = until("web to run again", || {
        b.containers().pop().filter(|web| web.is_running() && web.started_at != first_start)
    });
    assert!(new_db.started_at < web.started_at);
    assert!(web.finished_at < new_db.started_at);

    coordinator.until_instance("web", RUNNING);
    coordinator.ok(&["rm", "--cluster", "--no-wait", "db"]);
    coordinator.until_instance("db", "Stopping(WaitingToStop)");
    assert!(a.find(&new_db.id).unwrap().is_running());
    coordinator.ok(&["rm", "--cluster", "web"]);
    coordinator.until_no_instance("db");
    assert_eq!(a.containers(), []);
}
