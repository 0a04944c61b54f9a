//! `logs`, `exec` and `run` through a coordinator, on connections that the node opens.

use std::time::Duration;

use bargee::os::clock;
use serde_json::json;

use super::harness::{RUNNING, STEADY, TestCluster, on, until};
use crate::support::agent::{Agent, Lines};
use crate::support::engine::IMAGE;
use crate::support::link::Link;
use crate::support::manifest::Manifest;
use crate::support::pty::Pty;
use crate::support::{thread_count, timing};

/// Deploys `web`, which logs one line, and waits until it runs on `node`.
fn deploy_web(coordinator: &Agent, node: &Agent) {
    let web = Manifest::shell("web", "echo started; trap exit TERM; sleep 100000 & wait");
    coordinator.deploy_to_cluster(&[on(node, web)]);
    coordinator.until_instance("web", RUNNING);
}

fn follow_logs(coordinator: &Agent) -> Lines {
    let logs = coordinator.follow(&["logs", "--cluster", "-f", "--tail", "1", "web"]);
    assert!(logs.next().is_some());
    logs
}

fn shell(coordinator: &Agent) -> Pty {
    let pty = Pty::run(coordinator.program().args(["exec", "--cluster", "-it", "web", "--", "sh"]));
    pty.until("# ");
    pty
}

fn assert_streams_work(coordinator: &Agent, node: &Agent) {
    let (logs, mut pty) = (follow_logs(coordinator), shell(coordinator));
    pty.press("echo $((6*7)) >/proc/1/fd/1; exit 7\r");
    assert_eq!(pty.wait_for_exit_code(), 7);
    assert_eq!(logs.next().as_deref(), Some("42"));
    let run = ["run", "--cluster", "--node", node.node(), "--rm", IMAGE, "--"];
    let output = coordinator.run(&[&run[..], &["sh", "-c", "echo done; exit 3"]].concat());
    assert_eq!(output.expect(3, &run), "done\n");
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn streams_pass_nat_through_any_coordinator_until_the_node_is_removed() {
    let (cluster, link) = (TestCluster::start_external(STEADY), Link::start());
    let (holder, other) = (cluster.coordinator(), cluster.coordinator());
    let node = cluster.node_behind(&holder, &link);
    deploy_web(&other, &node);
    for coordinator in [&holder, &other] {
        assert_streams_work(coordinator, &node);
        let input = "0123456789abcde\n".repeat(1 << 15);
        let echoed = coordinator.run_with_stdin(&["exec", "--cluster", "-i", "web", "cat"], &input);
        assert_eq!((echoed.code, echoed.out.len()), (0, input.len()), "{}", echoed.err);
    }
    let has_no_stream = || (thread_count(node.pid(), "tls") == 0).then_some(());
    until("the node's relay threads to exit", has_no_stream);

    let mut streams = [&holder, &other].map(|it| (follow_logs(it), shell(it)));
    holder.ok(&["node", "rm", "--force", node.node()]);
    let removed_ms = clock::boot_ms();
    for (logs, pty) in &mut streams {
        assert_eq!(logs.next(), None);
        assert_ne!(pty.wait_for_exit_code(), 0);
    }
    until("the node's relay threads to exit", has_no_stream);
    let took = Duration::from_millis(clock::boot_ms() - removed_ms);
    timing::assert_within("cutting off the streams", took, Duration::from_secs(5));
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn streams_work_on_a_slow_and_lossy_link() {
    let (cluster, link) = (TestCluster::start(STEADY), Link::start());
    let coordinator = cluster.coordinator();
    let node = cluster.node_behind(&coordinator, &link);
    deploy_web(&coordinator, &node);
    link.set(json!({"rtt": 2, "loss": 0.02}));
    let args = ["exec", "--cluster", "web", "echo", "hello"];
    assert_eq!(coordinator.ok(&args), "hello\n");
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn node_with_remote_exec_off_refuses_only_remote_exec() {
    let cluster = TestCluster::start(STEADY);
    let (coordinator, mut node) = (cluster.coordinator(), cluster.agent("node"));
    node.set_env("BARGEE_CLUSTER_REMOTE_EXEC", "false");
    let node = cluster.start_node(&coordinator, node);
    deploy_web(&coordinator, &node);
    let exec = coordinator.post_with("/v1/cluster/ms/web/exec/sessions", r#"{"command":["ls"]}"#);
    assert_eq!(exec.0, 403, "{exec:?}");
    follow_logs(&coordinator);
    node.ok(&["exec", "web", "true"]);
}

#[test]
#[ignore = "test.sh --full cluster-full"]
fn stopping_coordinator_lets_streams_finish_up_to_a_limit() {
    let cluster = TestCluster::start(STEADY);
    let mut coordinator = cluster.agent("coordinator");
    coordinator.set_env("BARGEE_CLUSTER_STREAM_DRAIN_TIMEOUT", "10m");
    let mut coordinator = cluster.start_coordinator(coordinator);
    let node = cluster.node(&coordinator);
    deploy_web(&coordinator, &node);
    let mut pty = shell(&coordinator);
    coordinator.send_sigterm();
    until("new streams to be refused", || {
        (coordinator.run(&["logs", "--cluster", "web"]).code != 0).then_some(())
    });
    pty.press("sleep 2; exit 7\r");
    assert_eq!(pty.wait_for_exit_code(), 7);
    coordinator.until_exited();

    coordinator.set_env("BARGEE_CLUSTER_STREAM_DRAIN_TIMEOUT", "1s");
    coordinator.start();
    until("the node to reconnect", || {
        (coordinator.run(&["logs", "--cluster", "web"]).code == 0).then_some(())
    });
    let _logs = follow_logs(&coordinator);
    coordinator.sigterm();
}
