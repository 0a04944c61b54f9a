//! The `--cluster` commands, sent to a coordinator over TCP.

use std::fs;

use bargee::api::wire::{ClusterRollout, List, Workload};
use bargee::domain::timing::Timing;

use super::harness::{RUNNING, STEADY, TestCluster};
use crate::support::engine::IMAGE;
use crate::support::manifest::Manifest;
use crate::support::timing::SHORT;
use crate::support::{free_port, until};

#[test]
#[ignore = "test.sh cluster-e2e"]
fn workload_with_a_selector_is_managed_through_a_remote_coordinator() {
    let cluster = TestCluster::start(STEADY);
    let (mut coordinator, address) =
        (cluster.agent("coordinator"), format!("127.0.0.1:{}", free_port()));
    coordinator.set_env("BARGEE_API_LISTEN", &address);
    let coordinator = cluster.start_coordinator(coordinator);
    let [a, b] = [(); 2].map(|()| {
        let mut node = cluster.agent("node");
        // A rollout waits for each batch to be stable.
        node.set_timing(Timing { stable: SHORT, ..Timing::DEFAULT });
        cluster.start_node(&coordinator, node)
    });
    let mut client = cluster.agent("node");
    client.set_env("BARGEE_HOST", format!("http://{address}"));
    let token = fs::read_to_string(coordinator.data_dir().join("token")).unwrap();
    client.set_env("BARGEE_TOKEN", token.trim());

    let web = Manifest::shell("web", "echo on $BARGEE_NODE; trap exit TERM; sleep 100000 & wait");
    let web = [web];
    client.deploy_with(&["--cluster", "--selector", "site=oslo"], &web).expect(0, &["deploy"]);
    coordinator.until_instance("web", "NotScheduled");
    for node in [&a, &b] {
        client.ok(&["node", "label", node.node(), "site=oslo"]);
    }
    let instances = until("both instances to run", || {
        let all = client.json::<List<Workload>>(&["ps", "--cluster"]).items;
        (all.iter().filter(|item| item.full_state() == RUNNING).count() == 2).then_some(all)
    });
    assert_ne!(instances[0].container_id, instances[1].container_id);

    let on_b = |command: &str, rest: &[&str]| {
        client.ok(&[&[command, "--cluster", "--node", b.node()], rest].concat())
    };
    assert_eq!(on_b("exec", &["web", "--", "sh", "-c", "echo $BARGEE_NODE"]).trim(), b.node());
    let log = until("web to log", || Some(on_b("logs", &["web"])).filter(|log| !log.is_empty()));
    assert_eq!(log.trim(), format!("on {}", b.node()));
    let job = ["--rm", IMAGE, "--", "sh", "-c", "echo done; exit 3"];
    let output = client.run(&[&["run", "--cluster", "--node", a.node()], &job[..]].concat());
    assert_eq!(output.expect(3, &["run"]), "done\n");

    on_b("stop", &["web"]);
    assert_eq!([&a, &b].map(|node| node.container("web").is_running()), [true, false]);
    client.ok(&["start", "--cluster", "web"]);
    client.ok(&["set", "--cluster", "web", "--memory", "64Mi"]);
    for node in [&a, &b] {
        assert!(node.container("web").is_running());
        assert_eq!(node.workload("web").observed_generation, 2);
    }
    let rollout: ClusterRollout = client.json(&["rollout", "status", "web"]);
    assert_eq!((rollout.generation, rollout.total, rollout.waiting), (2, 2, 0));

    let starts = || [&a, &b].map(|node| node.workload("web").started_at);
    let before = starts();
    client.ok(&["restart", "--cluster", "web"]);
    let after = starts();
    assert!(after[0] > before[0] && after[1] > before[1], "{before:?} {after:?}");

    let typo = ["--cluster", "--selector", "site=olso", "--allow-removal"];
    client.deploy_with(&typo[..3], &web).expect(5, &["deploy"]);
    client.deploy_with(&typo, &web).expect(0, &["deploy"]);
    until("web to be removed", || {
        [&a, &b].iter().all(|it| it.containers().is_empty()).then_some(())
    });
    client.ok(&["rollout", "undo", "web", "--wait"]);
    assert_eq!([&a, &b].map(|node| node.container("web").is_running()), [true, true]);

    assert_ne!(a.run(&["rm", "web"]).code, 0);
    client.ok(&["node", "label", b.node(), "site-"]);
    assert_eq!(coordinator.until_instance("web", RUNNING).node, a.node());
    assert_eq!(b.containers(), []);
}
