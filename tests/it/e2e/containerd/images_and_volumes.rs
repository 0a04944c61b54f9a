//! Tests of image and named volume management on containerd, where named volumes are plain
//! directories.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

use bargee::api::wire::{Image, List, PrunedImages};
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use crate::e2e::containerd::engine;
use crate::support::agent::{Agent, write_file};
use crate::support::engine::IMAGE;
use crate::support::manifest::Manifest;
use crate::support::registry::{Registry, archive, archive_compressed};
use crate::support::until;

#[test]
#[ignore = "test.sh --full containerd"]
fn images_and_volumes_can_only_be_removed_when_unused() {
    let agent = Agent::on(engine());
    let volumes = serde_json::json!(["data:/data"]);
    agent.deploy(&[Manifest::service("web").application("stock").with("volumes", volumes)]);
    agent.until_running(&["web"]);
    let images: List<Image> = agent.json(&["image", "ls"]);
    // On containerd, a workload uses two images: its own and the pause image of its pod sandbox.
    let used = images.items.iter().filter(|image| image.used_by.contains(&"stock/web".to_owned()));
    assert_eq!(used.count(), 2, "{images:?}");
    let assert_rejected = |args: &[&str], message: &str| {
        let output = agent.run(args);
        assert!(output.code == 5 && output.err.contains(message), "{args:?}: {output:?}");
    };
    assert_rejected(&["image", "rm", IMAGE], "is in use by");
    assert_rejected(&["image", "rm", "localtest/pause:1"], "is in use by containerd itself");
    assert_rejected(&["volume", "rm", "stock/data"], "is in use by stock/web");
    agent.ok(&["rm", "web"]);
    agent.ok(&["volume", "rm", "stock/data"]);
    assert_eq!(fs::read_dir(agent.data_dir().join("volumes")).unwrap().count(), 0);
}

/// On containerd, no container is kept for a stopped workload, or for the version that a workload
/// ran before an update. The agent needs their images to recreate the containers, so pruning must
/// keep those images.
#[test]
#[ignore = "test.sh --full containerd"]
fn prune_keeps_images_needed_to_recreate_containers() {
    let agent = Agent::on(engine());
    let registry = Registry::start();
    registry.publish("2");
    let prunable_tags = || {
        let pruned: PrunedImages = agent.json(&["image", "prune", "--dry-run"]);
        pruned.items.into_iter().flat_map(|image| image.tags).collect::<Vec<_>>()
    };
    let web = |tag: &str| {
        let command = ["/busybox", "sleep", "100000"];
        let web = Manifest::new("web", &command).application("pruned");
        let web = web.with("image", registry.image(tag)).with("pull", "missing");
        web.with("stop.signal", "SIGKILL")
    };
    agent.deploy(&[web("1")]);
    agent.until_running(&["web"]);
    agent.ok(&["stop", "web"]);
    assert_eq!(prunable_tags(), [""; 0]);
    agent.ok(&["start", "web"]);
    agent.deploy_with(&["--wait-for=running"], &[web("2")]).expect(0, &["deploy"]);
    assert_eq!(prunable_tags(), [""; 0]);
    agent.ok(&["rm", "web"]);
    assert_eq!(prunable_tags(), [registry.image("1"), registry.image("2")]);
    agent.ok(&["image", "pull", &registry.image("2")]);
    assert_eq!(prunable_tags(), [registry.image("1")], "a staged image is protected");
    agent.ok(&["image", "prune"]);
    assert_eq!(prunable_tags(), [""; 0]);
}

/// On containerd, every start creates a new container, and the image tag may point to another image
/// by then. The workload must keep its original image until it is rebuilt.
#[test]
#[ignore = "test.sh --full containerd"]
fn recreated_container_keeps_its_image_until_rebuild() {
    let agent = Agent::on(engine());
    let registry = Registry::start();
    let image = registry.image("1");
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"]).application("moved");
    let web = web.with("image", &*image).with("pull", "missing").with("stop.signal", "SIGKILL");
    agent.deploy(&[web]);
    agent.until_running(&["web"]);
    let first = agent.workload("web");
    registry.publish("1");
    agent.ok(&["image", "pull", &image]);
    agent.ok(&["restart", "web"]);
    let second = agent.workload("web");
    assert_ne!(second.container_id, first.container_id);
    assert_eq!(second.image_id, first.image_id);
    agent.ok(&["stop", "web"]);
    let pruned: PrunedImages = agent.json(&["image", "prune", "--dry-run"]);
    assert_eq!(pruned.items, []);
    agent.ok(&["rebuild", "web"]);
    agent.until_running(&["web"]);
    assert_ne!(agent.workload("web").image_id, first.image_id);
}

/// Wraps `content` in a zstd frame made of raw, uncompressed blocks.
fn zstd(content: &[u8]) -> Vec<u8> {
    // The zstd frame header declares a window of 128 KiB, which is the size of the largest block.
    let mut packed = vec![0x28, 0xb5, 0x2f, 0xfd, 0, 7 << 3];
    for block in content.chunks(128 << 10) {
        packed.extend(&(u32::try_from(block.len()).unwrap() << 3).to_le_bytes()[..3]);
        packed.extend(block);
    }
    // End the zstd frame with an empty block that is marked as the last one.
    packed.extend([1, 0, 0]);
    packed
}

#[test]
#[ignore = "test.sh --full containerd"]
fn loads_and_runs_image_from_zstd_archive() {
    let agent = Agent::on(engine());
    let image = "archive.test/shop/by-agent:1";
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive_compressed(image, zstd));
    let output = agent.ok(&["image", "load", file.to_str().unwrap()]);
    assert!(output.starts_with(&format!("loaded {image} (")), "{output}");
    let web = Manifest::new("web", &["/busybox", "sleep", "100000"]).application("loaded");
    agent.deploy(&[web.with("image", image).with("stop.signal", "SIGKILL")]);
    agent.until_running(&["web"]);
    agent.ok(&["rm", "web"]);
    agent.ok(&["image", "rm", image]);
}

#[test]
#[ignore = "test.sh --full containerd"]
fn partial_image_upload_is_removed_after_agent_crash() {
    let mut agent = Agent::on(engine());
    // The name of an upload to containerd contains the agent's data directory in hex, which
    // identifies this agent's uploads.
    let data = agent.data_dir();
    let data = data.as_os_str().as_bytes().iter().map(|byte| format!("{byte:02x}"));
    let data: String = data.collect();
    let uploads = engine().directory().join("containerd/io.containerd.content.v1.content/ingest");
    let upload_exists = || {
        let names = fs::read_dir(&uploads).unwrap().map(|entry| entry.unwrap().path().join("ref"));
        names.filter_map(|name| fs::read_to_string(name).ok()).any(|name| name.contains(&data))
    };

    let image = "archive.test/shop/cut:1";
    let archive = archive(image);
    let pipe = agent.data_dir().join("pipe");
    mkfifo(&pipe, Mode::S_IRWXU).unwrap();
    let _loading = agent.follow(&["image", "load", pipe.to_str().unwrap()]);
    let mut pipe = OpenOptions::new().write(true).open(pipe).unwrap();
    pipe.write_all(&archive[..archive.len() / 2]).unwrap();
    until("the partial upload to appear", || upload_exists().then_some(()));
    agent.kill9_and_start();
    until("the partial upload to be removed", || (!upload_exists()).then_some(()));

    // Check that the next image load does not resume the interrupted layer upload. The test moves
    // the layer to the end of the archive, so that the load begins with a shorter file, which
    // leftover bytes of that upload would corrupt.
    let second = archive.windows(11).position(|name| name == b"config.json").unwrap();
    let (layer, rest) = archive.split_at(second);
    let (rest, end) = rest.split_at(rest.len() - 1_024);
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &[rest, layer, end].concat());
    agent.ok(&["image", "load", file.to_str().unwrap()]);
    agent.ok(&["image", "rm", image]);
}
