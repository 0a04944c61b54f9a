//! Tests of `cluster init`, `join` and `cluster leave`, and of the joins that need no command.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::{fs, thread};

use bargee::api::wire::{
    ClusterNode, ErrorBody, JoinErrorReason, JoinFailure, List, NodeState, ProblemType,
};
use bargee::domain::cluster::membership::JoinToken;
use serde_json::json;

use super::harness::{RUNNING, STEADY, TestCluster, fingerprint, service, until};
use crate::support::agent::{Agent, write_file};
use crate::support::manifest::Manifest;
use crate::support::relay::Relay;
use crate::support::{DEADLINE, free_port};

const NOT_JOINED: &str = "ClusterNotJoined";

fn started(cluster: &TestCluster) -> Agent {
    let mut agent = cluster.agent("node");
    agent.start();
    agent
}

fn node_names(coordinator: &Agent) -> Vec<String> {
    let nodes: List<ClusterNode> =
        serde_json::from_str(&coordinator.get("/v1/cluster/nodes").unwrap().1).unwrap();
    nodes.items.into_iter().map(|node| node.name).collect()
}

/// Tries to join with `token`, and returns why that fails.
fn join_error(agent: &Agent, token: &str) -> JoinErrorReason {
    let (_, body) = agent.post_with("/v1/cluster/join", &json!({"token": token}).to_string());
    assert!(!body.contains(token), "{body}");
    let error = serde_json::from_str::<ErrorBody>(&body).expect(&body).error;
    error.read::<JoinFailure>().expect(&body).join_error
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn init_makes_a_standalone_agent_coordinator_and_node_without_touching_its_containers() {
    let mut agent = started(&TestCluster::on(None, STEADY));
    agent.deploy(&[Manifest::service("local")]);
    agent.until_running(&["local"]);
    let before = fingerprint(&agent);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let init = |address: &str| agent.run(&["cluster", "init", "--address", address]).code;
    assert_eq!(init(&taken.local_addr().unwrap().to_string()), 5);
    assert_eq!(agent.status().cluster, None);

    let address = format!("127.0.0.1:{}", free_port());
    assert_eq!(init(&address), 0);
    assert!(agent.status().cluster.unwrap().connected);
    assert_eq!(init(&format!("127.0.0.1:{}", free_port())), 5);
    assert_eq!(agent.run(&["cluster", "leave"]).code, 5);

    agent.kill9_and_start();
    agent.until_node(&agent, NodeState::Up);
    TcpStream::connect(address).unwrap();
    assert_eq!(fingerprint(&agent), before);

    agent.set_env("BARGEE_CLUSTER_ROLES", "coordinator");
    agent.restart();
    agent.until_condition(NOT_JOINED, true);
    until("the coordinator to serve", || agent.status().cluster?.connected.then_some(()));
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn agent_runs_its_workloads_while_its_coordinator_cannot_start() {
    let mut agent = started(&TestCluster::on(None, STEADY));
    let address = format!("127.0.0.1:{}", free_port());
    agent.ok(&["cluster", "init", "--address", &address]);
    agent.kill9();
    let path = agent.data_dir().join("cluster/coordinator/role.json");
    let (role, taken) = (fs::read(&path).unwrap(), TcpListener::bind(&address).unwrap());
    write_file(&path, b"garbage");
    agent.start();
    agent.deploy(&[Manifest::service("local")]);
    agent.until_running(&["local"]);
    let problem = agent.status().problems.remove(0);
    assert_eq!(problem.kind, ProblemType::CoordinatorUnavailable);
    assert!(problem.message.contains("role.json"), "{problem:?}");

    write_file(&path, &role);
    until("the next cause", || {
        agent.get("/v1/cluster")?.1.contains("failed to listen").then_some(())
    });
    drop(taken);
    until("the coordinator to serve", || agent.cluster_info());
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn bad_token_or_taken_name_has_a_typed_error_and_changes_nothing() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let expired = cluster.token(&coordinator, &["--ttl", "1s"]);
    let [used, good] = [(); 2].map(|()| cluster.token(&coordinator, &[]));
    let first = started(&cluster);
    first.run_with_stdin(&["join", "-"], &format!("{used}\n")).expect(0, &["join"]);
    let mut second = started(&cluster);
    let edited = |edit: fn(&mut JoinToken)| {
        let mut token: JoinToken = good.parse().unwrap();
        edit(&mut token);
        token.to_string()
    };
    let mut namesake = cluster.agent("node");
    namesake.set_node(first.node());
    namesake.start();

    // The name is taken in any case, so this cannot succeed before the token expires.
    until("the token to expire", || {
        (join_error(&namesake, &expired) == JoinErrorReason::TokenExpired).then_some(())
    });
    assert_eq!(join_error(&namesake, &good), JoinErrorReason::NameTaken);
    for (token, expected) in [
        (used.clone(), JoinErrorReason::TokenUsed),
        (good[..good.len() - 5].to_owned(), JoinErrorReason::InvalidToken),
        (edited(|it| it.secret = it.secret.chars().rev().collect()), JoinErrorReason::UnknownToken),
        (edited(|it| it.authorities = vec!["0".repeat(64)]), JoinErrorReason::WrongCa),
        (edited(|it| it.addresses = vec!["127.0.0.1:1".into()]), JoinErrorReason::Unreachable),
    ] {
        assert_eq!(join_error(&second, &token), expected);
    }
    let foreign =
        edited(|it| (it.authorities, it.addresses) = (vec!["0".repeat(64)], vec!["a:1".into()]));
    assert_eq!(join_error(&first, &foreign), JoinErrorReason::OtherCluster);

    first.ok(&["join", &good]);

    second.restart();
    assert_eq!((second.status().cluster, namesake.status().cluster), (None, None));
    assert_eq!(node_names(&coordinator), [first.node()]);
    second.ok(&["join", &good]);
    assert!(!second.log().contains(&good) && !coordinator.log().contains(&good));
}

/// The point of a join at which a test kills the agent.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Step {
    KeyStored,
    AnswerLost,
    CertificateStored,
}

/// Passes `client` on to `target`. If `cut` is set, stalls at that step and sends to `reached`.
fn forward(mut client: TcpStream, target: &str, cut: Option<Step>, reached: Sender<()>) {
    if cut == Some(Step::KeyStored) {
        reached.send(()).unwrap();
        let _ = io::copy(&mut client, &mut io::sink());
        return;
    }
    let server = TcpStream::connect(target).unwrap();
    // The client's first flight is its TLS hello. The second one ends the handshake.
    let (has_answered, has_requested) = (AtomicBool::new(false), AtomicBool::new(false));
    let copy = |mut from: &TcpStream, mut to: &TcpStream, passes: &dyn Fn() -> bool| {
        let mut buffer = [0; 16 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if passes() && to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            copy(&client, &server, &|| {
                has_requested.store(has_answered.load(Ordering::SeqCst), Ordering::SeqCst);
                true
            });
            let _ = server.shutdown(Shutdown::Both);
        });
        copy(&server, &client, &|| {
            has_answered.store(true, Ordering::SeqCst);
            let is_lost = cut == Some(Step::AnswerLost) && has_requested.load(Ordering::SeqCst);
            !(is_lost && reached.send(()).is_ok())
        });
        if cut.is_none() {
            let _ = client.shutdown(Shutdown::Both);
        }
    });
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn join_that_is_killed_at_any_step_succeeds_when_repeated() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    for step in [Step::KeyStored, Step::AnswerLost, Step::CertificateStored] {
        let (gate, target) =
            (TcpListener::bind("127.0.0.1:0").unwrap(), coordinator.cluster_address().to_owned());
        coordinator.ok(&[
            "cluster",
            "update",
            "--address",
            &gate.local_addr().unwrap().to_string(),
        ]);
        let (sender, reached) = channel();
        let accept = move || {
            let mut cut = Some(step);
            for client in gate.incoming().flatten() {
                let (target, cut, sender) = (target.clone(), cut.take(), sender.clone());
                thread::Builder::new()
                    .spawn(move || forward(client, &target, cut, sender))
                    .unwrap();
            }
        };
        thread::Builder::new().spawn(accept).unwrap();
        let (mut node, token) = (started(&cluster), cluster.token(&coordinator, &[]));
        let mut command = node.program();
        command.args(["join", &token]).stdout(Stdio::null()).stderr(Stdio::null());
        let mut join = command.spawn().unwrap();
        let identity = node.data_dir().join("cluster/node/identity.json");
        match step {
            Step::CertificateStored => until("the certificate to be stored", || {
                fs::read_to_string(&identity).ok()?.contains("certificate").then_some(())
            }),
            _ => reached.recv_timeout(DEADLINE).unwrap(),
        }
        node.kill9();
        let _ = join.kill();
        join.wait().unwrap();
        let is_listed = node_names(&coordinator).iter().any(|name| name == node.node());
        assert_eq!(is_listed, step != Step::KeyStored, "{step:?}");

        node.start();
        assert_eq!(node.status().cluster.is_some(), step == Step::CertificateStored, "{step:?}");
        node.ok(&["join", &token]);
        coordinator.until_node(&node, NodeState::Up);
    }
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn token_file_is_used_once_the_network_is_up_and_then_deleted() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let network = Relay::to(coordinator.cluster_address());
    coordinator.ok(&["cluster", "update", "--address", &network.host]);
    network.refuse(true);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    write_file(&file, format!("{}\n", cluster.token(&coordinator, &[])).as_bytes());
    let mut node = cluster.agent("node");
    node.set_env("BARGEE_CLUSTER_JOIN_TOKEN_FILE", file.display().to_string());
    node.start();
    node.until_condition(NOT_JOINED, true);

    network.refuse(false);
    coordinator.until_node(&node, NodeState::Up);
    assert!(!file.exists());
    assert_eq!(node.condition(NOT_JOINED), None);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn node_keeps_its_containers_when_it_is_upgraded_revoked_joined_again_and_leaves() {
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let mut node = cluster.node(&coordinator);
    coordinator.deploy_to_cluster(&[service("web", &node)]);
    coordinator.until_instance("web", RUNNING);
    let before = fingerprint(&node);
    let remove = || coordinator.ok(&["node", "rm", "--force", &node_names(&coordinator)[0]]);
    let join = |node: &Agent| {
        node.ok(&["join", &cluster.token(&coordinator, &["--name", node.node()])]);
        assert!(node.status().cluster.unwrap().connected);
        coordinator.until_instance("web", RUNNING);
        assert_eq!(node.condition("ClusterStoreChanged"), None);
    };

    remove();
    node.until_condition("NodeRefused", true);
    join(&node);

    // A node from before join tokens has cluster workloads and cluster.store, but no identity.
    node.sigterm();
    remove();
    let directory = node.data_dir().join("cluster");
    fs::remove_dir_all(&directory).unwrap();
    node.set_env("BARGEE_CLUSTER_STORE", "etcd://127.0.0.1:1");
    node.start();
    node.until_condition(NOT_JOINED, true);
    join(&node);
    assert_eq!(node.condition(NOT_JOINED), None);

    node.ok(&["cluster", "leave"]);
    assert_eq!((node.status().cluster, directory.join("node").exists()), (None, false));
    assert_eq!(node.workload("web").source, "local");
    assert_eq!(fingerprint(&node), before);
}
