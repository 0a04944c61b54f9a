//! Tests where the agent gets the layers of an image, and what it does when a source fails.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use bargee::api::wire::{self, List, Transition, Workload};
use bargee::domain::spec::Digest;
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::images::{TestImage, descriptor, noise};
use crate::support::manifest::Manifest;
use crate::support::model_registry::{EMPTY_CONFIG, OCI_MANIFEST};
use crate::support::mounts::TestMount;
use crate::support::proxy::Proxy;
use crate::support::relay::Relay;
use crate::support::until;

const REPOSITORY: &str = "shop/api";
/// The size of each of the two layers above busybox.
const LAYER_BYTES: u64 = 512 << 10;
/// Enough for the manifests and a small delta, but not for a layer.
const FEW_BYTES: u64 = 64 << 10;
const DELTA_TYPE: &str = "application/vnd.tar-diff";
const ARTIFACT_TYPE: &str = "application/vnd.bargee.delta.v1";

/// An agent, and a registry with versions of one image.
struct Site {
    agent: Agent,
    registry: DockerRegistry,
    relay: Relay,
    /// Makes the layers differ from those of other tests on the same engine.
    seed: u64,
}

impl Site {
    fn start(seed: u64, download: &str) -> Self {
        Self::start_at(&shared().url(), seed, download)
    }

    fn start_at(url: &str, seed: u64, download: &str) -> Self {
        let mut agent = Agent::new(shared(), url);
        agent.set_env("BARGEE_IMAGES_DOWNLOAD", download);
        agent.start();
        let registry = DockerRegistry::start();
        Self { agent, relay: Relay::to(&registry.host), registry, seed: seed * 1_000 }
    }

    /// Builds a version that differs from the others in a few bytes of its middle layer.
    fn build(&self, version: u64) -> TestImage {
        let [library, assets] = [1, 2].map(|n| noise(self.seed + n, LAYER_BYTES as usize));
        TestImage::busybox()
            .layer(&[("library", &library), ("version", version.to_string().as_bytes())])
            .layer(&[("assets", &assets)])
    }

    /// Pushes a version, and returns it with the digest of its manifest.
    fn push(&self, version: u64) -> (TestImage, String) {
        let image = self.build(version);
        let digest = self.registry.push_image(REPOSITORY, &version.to_string(), &image);
        (image, digest)
    }

    fn name(&self, version: u64) -> String {
        format!("{}/{REPOSITORY}:{version}", self.relay.host)
    }

    fn publish_deltas(&self, from: u64, to: u64) {
        let image = format!("{}/{REPOSITORY}:{to}", self.registry.host);
        self.agent.ok(&["image", "delta", &image, "--from", &format!(":{from}")]);
    }

    /// Publishes `delta` as if it turned the middle layer of `old` into that of `new`.
    fn publish_raw_delta(&self, old: &TestImage, new: &TestImage, delta: &[u8]) {
        self.registry.put_blob(REPOSITORY, delta);
        self.registry.put_blob(REPOSITORY, EMPTY_CONFIG);
        let mut layer = descriptor(DELTA_TYPE, delta);
        let [from, to] = [old, new].map(|image| &image.layers[1].diff_id);
        layer["annotations"] = json!({"bargee.delta.from": from, "bargee.delta.to": to});
        let artifact = json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": descriptor("application/vnd.oci.empty.v1+json", EMPTY_CONFIG),
            "layers": [layer],
        });
        let artifact = artifact.to_string().into_bytes();
        let digest = Digest::of(&artifact);
        self.registry.put_manifest(REPOSITORY, digest.as_str(), OCI_MANIFEST, &artifact);
        let mut entry = descriptor(OCI_MANIFEST, &artifact);
        entry["artifactType"] = ARTIFACT_TYPE.into();
        let kind = "application/vnd.oci.image.index.v1+json";
        let index = json!({"schemaVersion": 2, "mediaType": kind, "manifests": [entry]});
        let tag = format!("sha256-{}", Digest::of(&new.manifest()).hex());
        self.registry.put_manifest(REPOSITORY, &tag, kind, index.to_string().as_bytes());
    }

    /// Deploys `manifest`, checks that it runs `version`, and returns the bytes that this took.
    fn deploy(&self, manifest: Manifest, version: u64) -> u64 {
        let before = self.relay.received();
        self.agent.deploy_with(&["--wait-for=running"], &[manifest]).expect(0, &["deploy"]);
        self.assert_runs(version);
        self.relay.received() - before
    }

    fn update(&self, version: u64) -> u64 {
        self.deploy(api(&self.name(version)), version)
    }

    fn assert_runs(&self, version: u64) {
        let busybox =
            |args: &[&str]| self.agent.ok(&[&["exec", "api", "--", "/busybox"], args].concat());
        assert_eq!(busybox(&["cat", "/version"]), version.to_string());
        let sums = busybox(&["sha256sum", "/library", "/assets"]);
        for n in [1, 2] {
            let expected = Digest::of(&noise(self.seed + n, LAYER_BYTES as usize));
            assert!(sums.contains(expected.hex()), "{sums}");
        }
    }

    /// Restarts the agent as if a power cut had left layers of these images, but not the images.
    fn restart_with_orphaned_layers(&mut self, images: &[&str]) {
        self.agent.kill9();
        let entries = images.iter().map(|image| json!({"image": image, "state": "orphanedLayers"}));
        write_file(&self.journal(), json!(Vec::from_iter(entries)).to_string().as_bytes());
        self.agent.start();
    }

    fn journal(&self) -> PathBuf {
        self.agent.data_dir().join(format!("pulls-{}.json", shared().kind().name()))
    }

    fn staged_repositories(&self) -> usize {
        fs::read_dir(self.agent.data_dir().join("downloads")).map_or(0, Iterator::count)
    }
}

fn api(image: &str) -> Manifest {
    Manifest::new("api", &["/busybox", "sleep", "100000"])
        .with("image", image)
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
}

/// Returns a delta with these operations.
fn tar_diff(operations: &[u8]) -> Vec<u8> {
    [b"tardf1\n\0".to_vec(), zstd::encode_all(operations, 1).unwrap()].concat()
}

fn has_removed(proxy: &Proxy, image: &str) -> bool {
    proxy.requests().iter().any(|line| line.starts_with("DELETE") && line.contains(image))
}

fn assert_one_layer(bytes: u64, case: &str) {
    assert!((LAYER_BYTES..LAYER_BYTES + FEW_BYTES).contains(&bytes), "{case}: {bytes} bytes");
}

#[test]
#[ignore = "test.sh smoke"]
fn update_downloads_only_a_delta() {
    let site = Site::start(1, "auto");
    for version in 1..=3 {
        site.push(version);
    }
    site.update(1);
    // The second delta applies to a layer that the first has produced.
    for version in [2, 3] {
        site.publish_deltas(version - 1, version);
        let bytes = site.update(version);
        assert!(bytes < FEW_BYTES, "{bytes}");
    }
    let events = site.agent.ok(&["events", "-o", "json"]);
    let parsed = events.lines().map(|line| serde_json::from_str::<Transition>(line).unwrap());
    let saved: u64 = parsed.map(|event| event.saved_bytes).sum();
    assert!(saved.abs_diff(4 * LAYER_BYTES) < FEW_BYTES, "{events}");
    assert_eq!(site.staged_repositories(), 0);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn layer_is_downloaded_if_its_delta_is_bad() {
    let site = Site::start(2, "auto");
    let (mut old, _) = site.push(1);
    site.update(1);
    let copy_library = [b"\x01\x07library\x02\x80\x80\x20", &b"\x04\x00"[..]].concat();
    let valid = tar_diff(&copy_library);
    let cases = [
        ("wrong output", valid.clone()),
        ("truncated", valid[..valid.len() - 4].to_vec()),
        ("path outside the layer", tar_diff(b"\x01\x0d../etc/passwd\x02\x04")),
        ("endless output", tar_diff(&copy_library.repeat(1_000_000))),
        ("corrupt", tar_diff(b"\x00\x07corrupt")),
    ];
    for (version, (case, delta)) in (2..).zip(cases) {
        let (new, _) = site.push(version);
        site.publish_raw_delta(&old, &new, &delta);
        if case == "corrupt" {
            write_file(
                &site.registry.blob_path(Digest::of(&delta).as_str()),
                &vec![0; delta.len()],
            );
        }
        // The engine would download the top layer too, so this shows that the agent tried.
        assert_one_layer(site.update(version), case);
        old = new;
    }
    assert_eq!(site.staged_repositories(), 0);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn layer_is_downloaded_if_the_old_one_is_missing() {
    let site = Site::start(3, "agent");
    for version in 1..=3 {
        site.push(version);
    }
    site.publish_deltas(2, 3);
    site.update(1);
    assert_one_layer(site.update(3), "delta from a skipped version");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn old_image_is_protected_and_its_loss_only_costs_bytes() {
    let site = Site::start(4, "agent");
    let (old, _) = site.push(1);
    site.agent.ok(&["image", "pull", &site.name(1)]);
    let new = old.layer(&[("more", &noise(site.seed + 3, LAYER_BYTES as usize))]);
    site.registry.push_image(REPOSITORY, "2", &new);
    site.relay.pause_at(site.relay.received() + LAYER_BYTES / 2);
    site.agent.deploy(&[api(&site.name(2))]);
    site.relay.wait_until_paused();
    assert_ne!(site.agent.run(&["image", "rm", &site.name(1)]).code, 0);

    // Another agent on the same engine does not know about the download.
    Agent::on(shared()).ok(&["image", "rm", &site.name(1)]);
    site.relay.resume();
    assert_eq!(site.agent.until_state("api", "Running(Ok)").last_error, "");
    site.assert_runs(1);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn full_disk_keeps_the_old_version_running() {
    let mut site = Site::start(5, "agent");
    site.push(1);
    site.push(2);
    site.publish_deltas(1, 2);
    site.update(1);
    let running = site.agent.workload("api");
    let downloads = site.agent.data_dir().join("downloads");
    let _mount = TestMount::tmpfs(&downloads);
    let resize = Command::new("mount").args(["-o", "remount,size=64k"]).arg(&downloads).status();
    assert!(resize.unwrap().success());

    site.agent.deploy(&[api(&site.name(2))]);
    let has_failed = |workload: &Workload| workload.failed_update.is_some();
    let failed = site.agent.until("api", "a failed update", has_failed);
    assert_eq!((&*failed.pull_error, failed.container_id), ("diskFull", running.container_id));
    site.assert_runs(1);

    // The engine's own disk has room.
    site.agent.set_env("BARGEE_IMAGES_DOWNLOAD", "auto");
    site.agent.restart();
    site.deploy(api(&site.name(2)).with("env.AGAIN", "1"), 2);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn loaded_zstd_image_is_found_by_its_digest() {
    let site = Site::start(6, "agent");
    let digest = site.registry.push_image(REPOSITORY, "1", &site.build(1).zstd());
    let pinned = api(&format!("{}/{REPOSITORY}@{digest}", site.relay.host));
    site.deploy(pinned.clone(), 1);
    assert_eq!(site.deploy(pinned.with("env.AGAIN", "1"), 1), 0);
    let by_tag = site.deploy(api(&site.name(1)).with("pull", "always"), 1);
    assert!(by_tag < FEW_BYTES, "{by_tag}");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn remove_first_takes_nothing_from_the_old_image() {
    let site = Site::start(7, "agent");
    site.push(1);
    site.push(2);
    site.publish_deltas(1, 2);
    site.update(1);
    let before = site.relay.received();
    site.relay.pause_at(before + FEW_BYTES * 2);
    site.agent.deploy(&[api(&site.name(2)).with("update.strategy", "remove-first")]);
    until("the removal of the old image", || {
        let images = site.agent.json::<List<wire::Image>>(&["image", "ls"]).items;
        images.iter().all(|image| !image.tags.contains(&site.name(1))).then_some(())
    });
    site.relay.resume();
    site.agent.until_state("api", "Running(Ok)");
    site.assert_runs(2);
}

/// The power fails before the engine has the image, or when it has stored the image without a name.
#[test]
#[ignore = "test.sh --full docker podman"]
fn load_is_repeated_without_a_network_after_a_power_cut() {
    for (seed, request, loads) in [(8, "/images/load", 2), (9, "/tag?", 1)] {
        let proxy = Proxy::start(&shared().socket());
        let mut site = Site::start_at(&proxy.url(), seed, "auto");
        site.push(1);
        site.push(2);
        site.publish_deltas(1, 2);
        site.agent.ok(&["image", "pull", &site.name(1)]);
        proxy.hold(request);
        site.agent.deploy(&[api(&site.name(2)).fast_restart()]);
        proxy.wait_held();
        site.agent.kill9();
        proxy.drop_held();
        proxy.take_requests();

        site.relay.refuse(true);
        site.agent.set_boot_id("after-the-power-cut");
        site.agent.start();
        site.agent.until_state("api", "Running(Ok)");
        site.assert_runs(2);
        let count = |part: &str| proxy.requests().iter().filter(|it| it.contains(part)).count();
        assert_eq!(count("/images/load"), loads);
        assert_eq!(site.staged_repositories(), 0);
    }
}

/// A wait that is reported as a download would run into the stall timeout of downloads.
#[test]
#[ignore = "test.sh --full docker podman"]
fn wait_for_a_canceled_load_is_reported_as_cleanup() {
    let proxy = Proxy::start(&shared().socket());
    let site = Site::start_at(&proxy.url(), 10, "agent");
    site.push(1);
    site.push(2);
    proxy.hold("/tag?");
    site.agent.deploy(&[api(&site.name(1))]);
    proxy.wait_held();
    site.agent.deploy(&[api(&site.name(2))]);
    site.agent.until("api", "the wait", |api| api.state_info.starts_with("cleaning up after"));
    proxy.release();
    site.agent.until_state("api", "Running(Ok)");
    site.assert_runs(2);
}

/// In Docker's containerd image store, such an image has neither a name nor a predictable ID.
#[test]
#[ignore = "test.sh --full docker podman"]
fn repair_removes_an_image_that_was_loaded_by_its_digest() {
    let proxy = Proxy::start(&shared().socket());
    let mut site = Site::start_at(&proxy.url(), 11, "agent");
    let name = format!("{}/{REPOSITORY}@{}", site.relay.host, site.push(1).1);
    site.restart_with_orphaned_layers(&[&name]);
    site.deploy(api(&name), 1);
    let id = site.agent.workload("api").image_id;
    assert!(has_removed(&proxy, id.trim_start_matches("sha256:")), "{:#?}", proxy.requests());
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn failed_request_for_a_delta_is_repeated() {
    let site = Site::start(12, "auto");
    site.push(1);
    site.update(1);
    let publish = |version| {
        site.push(version);
        site.publish_deltas(version - 1, version);
    };

    // The first blob is the image's configuration, and the second is the delta.
    publish(2);
    let (mut lookups, mut blobs) = (0, 0);
    site.relay.drop_requests(move |request| {
        let [is_lookup, is_blob] = ["/referrers/", "/blobs/"].map(|part| request.contains(part));
        (lookups, blobs) = (lookups + u32::from(is_lookup), blobs + u32::from(is_blob));
        is_lookup && lookups <= 2 || is_blob && (2..=3).contains(&blobs)
    });
    assert!(site.update(2) < FEW_BYTES);

    // The link breaks during the lookup, and would be back in time for the engine.
    publish(3);
    let (before, mut is_down) = (site.relay.received(), false);
    site.relay.drop_requests(move |request| {
        is_down |= request.contains("/referrers/");
        is_down && request.contains("bargee/")
    });
    site.agent.deploy(&[api(&site.name(3)).fast_restart()]);
    site.agent.until("api", "a failed update", |api| api.failed_update.is_some());
    assert_ne!(site.agent.run(&["image", "pull", &site.name(3)]).code, 0);
    site.relay.drop_requests(|_| false);
    site.agent.ok(&["image", "pull", &site.name(3)]);
    assert!(site.relay.received() - before < FEW_BYTES);

    publish(4);
    site.relay.drop_requests(|request| request.contains("/referrers/"));
    assert!(site.update(4) >= LAYER_BYTES);
}

#[test]
#[ignore = "test.sh --full docker podman"]
fn load_first_repairs_the_interrupted_images_that_share_a_layer() {
    let proxy = Proxy::start(&shared().socket());
    let mut site = Site::start_at(&proxy.url(), 13, "agent");
    site.push(1);
    site.registry.push_image(REPOSITORY, "related", &site.build(2));
    site.registry.push_image("other", "sibling", &site.build(3));
    site.registry.push_image("other", "unrelated", &TestImage::default().layer(&[("a", b"a")]));
    let [related, sibling, unrelated] = ["shop/api:related", "other:sibling", "other:unrelated"]
        .map(|name| format!("{}/{name}", site.relay.host));
    site.restart_with_orphaned_layers(&[&related, &sibling, &unrelated]);
    site.update(1);
    assert!(has_removed(&proxy, "related") && has_removed(&proxy, "sibling"));
    let requests = proxy.requests();
    let count = |part: &str| requests.iter().filter(|line| line.contains(part)).count();
    assert_eq!((count("/images/load"), count("/images/create")), (3, 0));
    let journal = fs::read_to_string(site.journal()).unwrap();
    assert_eq!([related, sibling, unrelated].map(|it| journal.contains(&it)), [false, false, true]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn loaded_layers_are_not_downloaded_again_for_another_image() {
    let mut site = Site::start(14, "agent");
    let (base, _) = site.push(1);
    site.update(1);
    site.agent.set_env("BARGEE_IMAGES_DOWNLOAD", "auto");
    site.agent.restart();
    site.registry.push_image("other", "1", &base.layer(&[("more", b"more")]));
    let bytes = site.deploy(api(&format!("{}/other:1", site.relay.host)), 1);
    assert!(bytes < FEW_BYTES, "{bytes}");
}
