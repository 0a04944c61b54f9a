//! Tests what the status and the events say about a download by the engine.

use std::time::Duration;

use bargee::api::wire::Transition;

use crate::support::agent::Agent;
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::images::{TestImage, noise};
use crate::support::manifest::Manifest;
use crate::support::pause;
use crate::support::relay::Relay;

const MIB: u64 = 1 << 20;
const LAYER_BYTES: u64 = 12 * MIB;

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn gap_of_90_seconds_is_shown_as_a_stall_and_costs_no_bytes() {
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_IMAGES_DOWNLOAD", "engine");
    agent.start();
    let registry = DockerRegistry::start();
    let relay = Relay::to(&registry.host);
    let old = TestImage::busybox().layer(&[("base", &noise(9_001, 4 << 20))]);
    let new = old.clone().layer(&[("data", &noise(9_002, LAYER_BYTES as usize))]);
    registry.push_image("shop/gap", "1", &old);
    registry.push_image("shop/gap", "2", &new);
    agent.ok(&["image", "pull", &format!("{}/shop/gap:1", relay.host)]);
    let before = relay.received();

    relay.pause_at(before);
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("stop.signal", "SIGKILL")
        .with("image", format!("{}/shop/gap:2", relay.host));
    agent.deploy(&[web.with("pull", "missing")]);
    let mut best_rate = 0;
    for mib in 1..=10 {
        relay.pause_at(before + mib * MIB);
        relay.wait_until_paused();
        pause(Duration::from_millis(500));
        let pull = agent.workload("web").pull_progress.unwrap();
        best_rate = best_rate.max(pull.bytes_per_second);
    }
    assert!((1..LAYER_BYTES).contains(&best_rate), "{best_rate}");

    pause(Duration::from_secs(90));
    let pull = agent.workload("web").pull_progress.unwrap();
    assert!(pull.stalled_ms > 60_000 && pull.remaining_ms == 0, "{pull:?}");
    relay.resume();
    let running = agent.until_state("web", "Running(Ok)");
    assert_eq!(running.last_error, "");
    let is_one_layer = |bytes: u64| (LAYER_BYTES..LAYER_BYTES * 11 / 10).contains(&bytes);
    assert!(is_one_layer(relay.received() - before), "{}", relay.received() - before);

    let events = agent.ok(&["events", "-o", "json"]);
    let parsed = events.lines().map(|line| serde_json::from_str::<Transition>(line).unwrap());
    let downloaded = parsed.map(|event| event.downloaded_bytes).sum();
    assert!(is_one_layer(downloaded), "{events}");
}
