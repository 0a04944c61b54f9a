//! A cluster that follows an image's tag in a real registry.

use bargee::api::wire::{Applied, ClusterRollout, ClusterRolloutPhase, RolloutReason};
use bargee::domain::time::Millis;
use bargee::domain::timing::Timing;
use serde_json::json;

use super::harness::{RUNNING, STEADY, TestCluster, assert_untouched, fingerprint, until};
use crate::support::agent::Agent;
use crate::support::docker_registry::DockerRegistry;
use crate::support::images::{TestImage, architecture};
use crate::support::manifest::Manifest;
use crate::support::relay::Relay;

fn rollout(coordinator: &Agent) -> ClusterRollout {
    coordinator.json(&["rollout", "status", "web"])
}

/// Waits until the rollout of `digest` is complete, and checks that `node` runs only `version`.
#[track_caller]
fn assert_rolled_out(coordinator: &Agent, node: &Agent, digest: &str, version: &str) {
    until(format_args!("version {version} to be rolled out"), || {
        let rollout = rollout(coordinator);
        let is_complete = rollout.phase == ClusterRolloutPhase::Complete && rollout.ready == 1;
        (is_complete && rollout.image_digest == digest).then_some(())
    });
    // The node removes the previous container only after it has reported the update as verified.
    let [container] = until("the previous container to be removed", || {
        <[_; 1]>::try_from(node.containers()).ok()
    });
    assert!(container.is_running());
    assert_eq!(container.inspect["Config"]["Labels"]["version"], version);
}

#[test]
#[ignore = "test.sh cluster-e2e"]
fn nodes_run_the_digest_that_the_coordinator_resolved_and_polled() {
    let registry = DockerRegistry::start();
    let relay = Relay::to(&registry.host);
    let push = |version: &str| {
        let image = TestImage::busybox().label("version", version);
        let image = image.created(&format!("202{version}-01-01T00:00:00Z"));
        registry.push_index("web", "stable", &[(&format!("linux/{}", architecture()), &image)])
    };
    let cluster = TestCluster::start(STEADY);
    let coordinator = cluster.coordinator();
    let mut node = cluster.agent("node");
    node.set_timing(Timing { stable: Millis::seconds(1), ..Timing::DEFAULT });
    let node = cluster.start_node(&coordinator, node);
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("stop.grace", "1s")
        .with("image", format!("{}/web:stable", relay.host));
    let web = web.without("pull").with("placement.selector", json!({"site": "a"}));

    // The node gets the workload only after the tag has moved.
    let first = push("1");
    coordinator.deploy_to_cluster(std::slice::from_ref(&web));
    let second = push("2");
    coordinator.ok(&["node", "label", node.node(), "site=a"]);
    assert_rolled_out(&coordinator, &node, &first, "1");

    let options = ["--cluster", "--dry-run", "-o", "json"];
    let dry_run = coordinator.deploy_with(&options, std::slice::from_ref(&web));
    let dry_run: Applied = serde_json::from_str(&dry_run.out).unwrap();
    let moved = json!({"path": "imageDigest", "old": first, "new": second, "newContainer": true});
    assert_eq!(json!(dry_run.items[0].fields), json!([moved]));

    let web = [web.with("update.poll", "1s")];
    coordinator.deploy_to_cluster(&web);
    assert_rolled_out(&coordinator, &node, &second, "2");
    let third = push("3");
    assert_rolled_out(&coordinator, &node, &third, "3");
    coordinator.ok(&["rollout", "undo", "web"]);
    assert_rolled_out(&coordinator, &node, &second, "2");

    let before = fingerprint(&node);
    relay.refuse(true);
    until("polling to pause", || coordinator.cluster_condition("PollingPaused"));
    assert_eq!(rollout(&coordinator).reason, Some(RolloutReason::PollingPaused));
    let deployed = coordinator.deploy_with(&["--cluster", "-o", "json"], &web);
    let applied: serde_json::Value = serde_json::from_str(&deployed.out).unwrap();
    assert_eq!(applied["warnings"].as_array().map(Vec::len), Some(1), "{applied}");
    push("0");
    relay.refuse(false);
    until("the older image to be refused", || coordinator.cluster_condition("OlderImageRefused"));
    assert_eq!(coordinator.cluster_condition("PollingPaused"), None);
    assert_eq!(rollout(&coordinator).reason, Some(RolloutReason::OlderImageRefused));
    assert_eq!(rollout(&coordinator).image_digest, second);
    coordinator.until_instance("web", RUNNING);
    assert_untouched(&node, &before);
}
