//! Tests of nodes on slow, lossy and metered links, with the production intervals. The tests mostly
//! wait, so they can all run at once. `--nocapture` shows their measurements.

use std::time::Duration;

use bargee::api::wire::NodeState;
use bargee::domain::cluster::membership::Der;
use bargee::domain::cluster::timing::ClusterTiming;
use bargee::domain::time::Millis;
use bargee::os::clock;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::harness::{RUNNING, TestCluster, assert_untouched, fingerprint, service, until};
use crate::support::agent::Agent;
use crate::support::link::Link;
use crate::support::manifest::Manifest;
use crate::support::pause;

const HEARTBEAT: Duration = Duration::from_secs(30);

/// A coordinator, and a node that runs the workload `web` behind a link.
struct Site {
    node: Agent,
    coordinator: Agent,
    link: Link,
    _cluster: TestCluster,
}

impl Site {
    /// Joins the node over a link with `settings`, and deploys a manifest of about `manifest_kb`.
    fn start(settings: &Value, manifest_kb: usize) -> Self {
        let mut cluster = TestCluster::start(ClusterTiming::DEFAULT);
        // The grace period would hide a lease that expires in the first two minutes.
        cluster.timing.reconnect_grace = Millis::seconds(1);
        let (coordinator, link) = (cluster.coordinator(), Link::start());
        link.set(settings.clone());
        if settings["download"] == true {
            // The download needs some time to fill the buffer.
            pause(Duration::from_secs(15));
        }
        let (node, joined) = timed(|| cluster.node_behind(&coordinator, &link));
        coordinator.deploy_to_cluster(&[padded(service("web", &node), manifest_kb)]);
        let (_, synced) = timed(|| coordinator.until_instance("web", RUNNING));
        println!("{settings}: joined in {joined:?}, synced {manifest_kb} kB in {synced:?}");
        Self { node, coordinator, link, _cluster: cluster }
    }

    /// Returns the bytes that cross the link during `action` and the next ten seconds.
    fn traffic(&mut self, action: impl FnOnce(&mut Self)) -> u64 {
        let before = self.link.state().bytes;
        action(self);
        pause(Duration::from_secs(10));
        self.link.state().bytes - before
    }
}

fn timed<T>(action: impl FnOnce() -> T) -> (T, Duration) {
    let started_ms = clock::boot_ms();
    (action(), Duration::from_millis(clock::boot_ms() - started_ms))
}

/// Adds environment variables with `kb` kilobytes of random Base64, which compresses like a key or
/// a certificate.
fn padded(manifest: Manifest, kb: usize) -> Manifest {
    (0..kb).fold(manifest, |manifest, index| {
        let blocks = (0..24).flat_map(|block| Sha256::digest(format!("{index} {block}")));
        manifest.with(&format!("env.PADDING_{index}"), String::from(Der(blocks.collect())))
    })
}

/// Asserts that a node joins, syncs, serves a stream and keeps its lease on a link with `settings`.
fn assert_stays_up(settings: Value, manifest_kb: usize) -> Site {
    let site = Site::start(&settings, manifest_kb);
    let Site { node, coordinator, .. } = &site;
    let before = fingerprint(node);
    let exec = ["exec", "--cluster", "web", "--", "echo", "hello"];
    let (output, took) = timed(|| coordinator.ok(&exec));
    assert_eq!(output, "hello\n");
    println!("{settings}: exec took {took:?}");
    // Twice the lease's TTL.
    pause(6 * HEARTBEAT);
    coordinator.assert_reaches(node, "db");
    coordinator.until_node(node, NodeState::Up);
    coordinator.assert_no_node_was_down();
    assert_untouched(node, &before);
    site
}

#[test]
#[ignore = "test.sh --full links"]
fn node_stays_up_with_a_round_trip_of_two_seconds() {
    assert_stays_up(json!({"rtt": 2}), 1);
}

#[test]
#[ignore = "test.sh --full links"]
fn node_stays_up_with_ten_percent_loss() {
    assert_stays_up(json!({"rtt": 0.2, "loss": 0.1}), 1);
}

#[test]
#[ignore = "test.sh --full links"]
fn node_stays_up_while_a_large_manifest_crosses_a_slow_link() {
    let site = assert_stays_up(json!({"rtt": 0.2, "kbit": 50}), 200);
    let bytes = site.link.state().bytes;
    assert!((150_000..300_000).contains(&bytes), "the manifest must cross once: {bytes} bytes");
}

#[test]
#[ignore = "test.sh --full links"]
fn node_stays_up_while_a_download_fills_its_link() {
    let site = assert_stays_up(json!({"rtt": 0.1, "kbit": 500, "buffer": 3, "download": true}), 1);
    let bytes = site.link.state().bytes;
    assert!(bytes > 180 * 500_000 / 8, "the download did not fill the link: {bytes} bytes");
}

#[test]
#[ignore = "test.sh --full links"]
fn node_with_a_new_ip_address_is_back_within_two_heartbeats() {
    let Site { node, coordinator, link, _cluster } = Site::start(&json!({"rtt": 0.2}), 1);
    let before = fingerprint(&node);
    // The worst moment is just after a heartbeat, when the node has nothing else to send.
    pause(2 * HEARTBEAT);
    until_traffic(&link);
    pause(Duration::from_secs(1));

    link.set(json!({"address": 1}));
    coordinator.deploy_to_cluster(&[service("db", &node)]);
    let ((), took) = timed(|| {
        until("the assignment to arrive", || (node.workloads().len() == 2).then_some(()));
    });
    println!("new IP address: back in {took:?}");
    assert!(took < 2 * HEARTBEAT, "{took:?}");
    coordinator.until_instance("db", RUNNING);
    coordinator.assert_no_node_was_down();
    assert_eq!(coordinator.cluster_condition("DuplicateNode"), None);
    assert_untouched(&node, &before);
}

fn until_traffic(link: &Link) {
    let before = link.state().packets;
    until("a heartbeat", || (link.state().packets > before).then_some(()));
}

/// Measures four minutes of an idle node's traffic, and returns the megabytes for 30 days.
fn idle_megabytes_a_month(heartbeat: Option<&str>) -> f64 {
    const WINDOW: Duration = Duration::from_secs(240);
    let site = Site::start(&json!({"rtt": 0.2}), 1);
    if let Some(interval) = heartbeat {
        site.coordinator.ok(&["cluster", "update", "--heartbeat", interval]);
    }
    // The window begins after the container has become stable, and between two heartbeats, so that
    // it holds a whole number of them.
    pause(2 * HEARTBEAT);
    until_traffic(&site.link);
    pause(HEARTBEAT / 3);
    let start = site.link.state();
    pause(WINDOW);
    let end = site.link.state();
    site.coordinator.assert_no_node_was_down();
    let (bytes, packets) = (end.bytes - start.bytes, end.packets - start.packets);
    let megabytes = bytes as f64 / 1e6 * (30.0 * 86_400.0 / WINDOW.as_secs_f64());
    println!("idle, heartbeat {heartbeat:?}: {packets} packets, {megabytes:.1} MB in 30 days");
    megabytes
}

#[test]
#[ignore = "test.sh --full links"]
fn idle_node_uses_at_most_25_mb_a_month() {
    assert!(idle_megabytes_a_month(None) <= 25.0);
}

#[test]
#[ignore = "test.sh --full links"]
fn idle_node_with_a_two_minute_heartbeat_uses_at_most_7_mb_a_month() {
    assert!(idle_megabytes_a_month(Some("2m")) <= 7.0);
}

#[test]
#[ignore = "test.sh --full links"]
fn reconnect_with_nothing_changed_uses_at_most_10_kb() {
    let mut site = Site::start(&json!({"rtt": 0.2}), 200);
    pause(2 * HEARTBEAT);
    let agent_restart = site.traffic(|site| {
        site.node.restart();
        site.node.until_connected(true);
    });
    let coordinator_restart = site.traffic(|site| {
        site.coordinator.kill9();
        site.node.until_connected(false);
        site.coordinator.start();
        site.node.until_connected(true);
    });
    println!("restart of the node: {agent_restart} B, of the coordinator: {coordinator_restart} B");
    assert!(agent_restart <= 10_000 && coordinator_restart <= 10_000);
    site.coordinator.assert_reaches(&site.node, "db");
}
