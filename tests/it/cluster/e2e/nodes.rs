//! Tests of nodes that die, come back, share a name, or have their store credentials stolen.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bargee::api::wire::NodeState;
use bargee::cluster::store::{ClusterStoreError, Credentials, StoreOptions, connect};
use bargee::domain::cluster::transaction::{Entry, Transaction};

use super::harness::{
    DISCONNECTED, RUNNING, SHORT_HEARTBEAT, STEADY, TestCluster, fingerprint, service, within,
};
use crate::support::agent::{Agent, write_file};
use crate::support::until;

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
    within(35, "noticing a dead node", || coordinator.until_instance("web", DISCONNECTED));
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

#[test]
#[ignore = "test.sh cluster-e2e"]
fn second_agent_with_the_same_name_is_refused() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let first = cluster.node(&coordinator);
    let mut second = cluster.agent("node");
    second.set_node(first.node());
    second.start();
    second.until_condition("NodeNameInUse", true);

    coordinator.deploy_to_cluster(&[service("web", &first)]);
    let id = coordinator.until_instance("web", RUNNING).container_id;
    assert_eq!(first.workload("web").container_id, id);
    assert!(second.workloads().is_empty());
}

/// Gives `agent` a credentials file with the contents `text`, and returns the credentials.
fn use_credentials(agent: &mut Agent, directory: &Path, text: &str) -> Credentials {
    let path = directory.join(agent.node());
    write_file(&path, text.as_bytes());
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    agent.set_env("BARGEE_CLUSTER_CREDENTIALS_FILE", path.display().to_string());
    Credentials::read(&path).unwrap()
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn stolen_node_credentials_affect_no_other_node() {
    let mut cluster = TestCluster::start(STEADY);
    let directory = tempfile::tempdir().unwrap();
    let Credentials { user, password } = cluster.store.enable_auth();
    let mut coordinator = cluster.agent("coordinator");
    use_credentials(&mut coordinator, directory.path(), &format!("{user}:{password}\n"));
    coordinator.start();
    let (mut node, mut stolen) = (cluster.agent("node"), cluster.agent("node"));
    let [_, credentials] = [&mut node, &mut stolen].map(|agent| {
        let text = coordinator.ok(&["cluster", "credentials", agent.node()]);
        use_credentials(agent, directory.path(), &text)
    });
    node.start();
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);

    let options = StoreOptions { credentials: Some(credentials), ..cluster.store.options() };
    let thief = connect(&options).unwrap();
    let put = |key: String, value: &[u8]| {
        let writes = vec![Entry { key, value: Some(value.into()) }];
        thief.commit(&Transaction { expected: Vec::new(), writes })
    };
    let (own, other) = (stolen.node(), node.node());
    let read = thief.get(&format!("assign/{other}/head"));
    assert!(matches!(read, Err(ClusterStoreError::Denied(_))), "{read:?}");
    let write = put(format!("report/{other}/node"), b"{}");
    assert!(matches!(write, Err(ClusterStoreError::Denied(_))), "{write:?}");
    let huge = format!(r#"{{"version":"{}"}}"#, "x".repeat((1 << 20) - 256));
    assert_eq!(put(format!("report/{own}/node"), huge.as_bytes()), Ok(true));
    assert_eq!(put(format!("report/{own}/instances/x"), b"\xff{garbage"), Ok(true));

    coordinator.deploy_to_cluster(&[service("db", &node)]);
    coordinator.until_instance("db", RUNNING);
    assert_eq!(until("the cluster", || coordinator.cluster_info()).nodes_up, 1);
    assert_eq!(coordinator.until_node(&stolen, NodeState::Down).version, "");
}
