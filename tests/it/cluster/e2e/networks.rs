//! Tests of nodes behind NAT or an HTTP proxy, and of nodes whose clock is wrong.

use bargee::api::wire::NodeState;
use bargee::os::clock;

use super::harness::{RUNNING, STEADY, TestCluster, assert_untouched, fingerprint};
use crate::support::engine::IMAGE;
use crate::support::link::Link;
use crate::support::manifest::Manifest;
use crate::support::pty::Pty;
use crate::support::relay::Relay;
use crate::support::timing::faketime_library;
use crate::support::{free_port, run_each_in_parallel};

#[test]
#[ignore = "test.sh cluster-e2e"]
fn three_commands_give_a_node_behind_nat_workloads_logs_exec_and_run() {
    let (cluster, link) = (TestCluster::on(None, STEADY), Link::start());
    let [mut server, mut device] = [(); 2].map(|()| cluster.agent("node"));
    device.set_link(&link);
    server.start();
    device.start();

    server.ok(&["cluster", "init", "--address", &format!("127.0.0.1:{}", free_port())]);
    let token = server.ok(&["node", "token", "create", "--label", "site=oslo"]);
    device.ok(&["join", token.trim()]);

    // The server has both roles, so it has joined itself.
    server.until_node(&server, NodeState::Up);
    let script = "echo first; until [ -e /tmp/go ]; do sleep 0.1; done; echo second; sleep 100000";
    let options = ["--cluster", "--selector", "site=oslo"];
    server.deploy_with(&options, &[Manifest::shell("web", script)]).expect(0, &["deploy"]);
    assert_eq!(server.until_instance("web", RUNNING).node, device.node());

    let logs = server.follow(&["logs", "--cluster", "-f", "web"]);
    assert_eq!(logs.next().unwrap(), "first");
    let mut shell =
        Pty::run(server.program().args(["exec", "--cluster", "-it", "web", "--", "sh"]));
    shell.until("# ");
    shell.press("touch /tmp/go; exit 7\n");
    assert_eq!(shell.wait_for_exit_code(), 7);
    assert_eq!(logs.next().unwrap(), "second");
    let run = ["run", "--cluster", "--node", device.node(), "--rm", IMAGE, "--", "echo", "done"];
    assert_eq!(server.ok(&run), "done\n");
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn node_joins_reconnects_and_opens_streams_through_an_http_proxy() {
    // Only the proxy can resolve this name.
    const PUBLIC_ADDRESS: &str = "fleet.invalid:7443";
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    coordinator.ok(&["cluster", "update", "--address", PUBLIC_ADDRESS]);
    let proxy = Relay::http_proxy(PUBLIC_ADDRESS, coordinator.cluster_address());
    let mut node = cluster.agent("node");
    for variable in ["HTTPS_PROXY", "https_proxy"] {
        node.set_env(variable, format!("http://{}", proxy.host));
    }
    let node = cluster.start_node(&coordinator, node);
    coordinator.assert_reaches(&node, "web");
    let before = fingerprint(&node);

    proxy.refuse(true);
    node.until_connected(false);
    proxy.refuse(false);
    coordinator.assert_reaches(&node, "db");
    assert_eq!(coordinator.ok(&["exec", "--cluster", "web", "--", "echo", "hello"]), "hello\n");
    assert_untouched(&node, &before);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn node_whose_clock_says_1970_or_2040_joins_and_shows_its_offset() {
    const DAY_S: i64 = 86_400;
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    run_each_in_parallel(&[1970, 2040], |year: &i64| {
        let now_s = i64::try_from(clock::wall_ms() / 1_000).unwrap();
        let offset_s = ((year - 1970) * 365 + 30) * DAY_S - now_s;
        let mut node = cluster.agent("node");
        node.set_env("LD_PRELOAD", faketime_library());
        node.set_env("FAKETIME", format!("{offset_s:+}"));
        node.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        let node = cluster.start_node(&coordinator, node);
        coordinator.assert_reaches(&node, &format!("web-{year}"));
        let shown_s = coordinator.until_node(&node, NodeState::Up).clock_offset_ms / 1_000;
        assert!(shown_s.abs_diff(offset_s) < 120, "{shown_s} s instead of {offset_s} s");
    });
}
