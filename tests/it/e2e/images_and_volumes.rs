//! Tests of the `bargee image` and `bargee volume` commands: listing, pulling, loading, pruning and
//! removal.

use bargee::api::wire::{Image, List, PrunedImages, Task, Volume};
use serde_json::json;

use crate::support::agent::{Agent, write_file};
use crate::support::engine::{IMAGE, shared};
use crate::support::manifest::Manifest;
use crate::support::registry::{Registry, archive};
use crate::support::until;

fn web(name: &str, image: &str) -> Manifest {
    let args = ["/busybox", "sleep", "100000"];
    let web = Manifest::new(name, &args).with("image", image).with("pull", "missing");
    web.with("stop.signal", "SIGKILL")
}

fn prunable_tags(agent: &Agent) -> Vec<String> {
    let pruned: PrunedImages = agent.json(&["image", "prune", "--dry-run"]);
    let mut tags: Vec<String> = pruned.items.into_iter().flat_map(|image| image.tags).collect();
    tags.sort();
    tags
}

#[test]
#[ignore = "test.sh --full docker"]
fn prune_removes_only_unneeded_images_that_bargee_pulled() {
    let mut agent = Agent::on(shared());
    let registry = Registry::start();
    ["2", "3", "4"].iter().for_each(|tag| registry.publish(tag));
    let image = |tag: &str| registry.image(tag);
    // Pull one image outside bargee. Pruning must never remove it.
    agent.docker().post(&format!("/images/create?fromImage={}", image("4")), &json!(null));
    let output = agent.ok(&["image", "pull", &image("3")]);
    assert!(output.starts_with(&format!("{} was pulled", image("3"))), "{output}");
    assert_eq!(
        agent.ok(&["image", "pull", &image("4")]),
        format!("{} is up to date\n", image("4"))
    );
    assert_eq!(prunable_tags(&agent), [""; 0], "a staged image is protected");

    agent.deploy(&[web("web", &image("1")), web("idle", &image("3"))]);
    agent.until_running(&["web", "idle"]);
    agent.ok(&["stop", "idle"]);
    // For 30 s after an update, the workload's previous image is still needed for a possible
    // rollback.
    agent.deploy_with(&["--wait-for=running"], &[web("web", &image("2"))]).expect(0, &["deploy"]);
    assert_eq!(prunable_tags(&agent), [""; 0]);
    agent.kill9_and_start();
    agent.ok(&["rm", "web"]);
    assert_eq!(prunable_tags(&agent), [image("1"), image("2")]);
    agent.ok(&["image", "prune"]);
    let images: List<Image> = agent.json(&["image", "ls"]);
    let is_present = |tag: &str| images.items.iter().any(|entry| entry.tags.contains(&image(tag)));
    assert_eq!(["1", "2", "3", "4"].map(is_present), [false, false, true, true], "{images:?}");
    assert_eq!(prunable_tags(&agent), [""; 0]);
}

#[test]
#[ignore = "test.sh --full docker"]
fn failed_pull_reports_its_error_reason() {
    let agent = Agent::on(shared());
    let registry = Registry::start();
    let assert_pull_fails = |image: &str, reason: &str| {
        let output = agent.run(&["image", "pull", image]);
        let prefix = format!("error: {reason}: pull {image}: ");
        assert!(output.code == 1 && output.err.starts_with(&prefix), "{output:?}");
    };
    assert_pull_fails(&registry.image("none"), "notFound");
    registry.require_login("me:s3cret");
    assert_pull_fails(&registry.image("1"), "auth");
    // A pull started with `--no-wait` continues after its client has exited, until it is canceled.
    let slow = Registry::start();
    slow.trickle();
    let stdout = agent.ok(&["image", "pull", "--no-wait", &slow.image("1")]);
    let id = stdout.trim_end().trim_end_matches(')').rsplit(' ').next().unwrap();
    until("the pull to make progress", || {
        let (_, text) = agent.get(&format!("/v1/tasks/{id}"))?;
        let task: Task = serde_json::from_str(&text).unwrap();
        task.pull_progress.filter(|pull| pull.done_bytes > 0)
    });
    slow.wait_for_download();
    agent.ok(&["image", "pull", "--cancel", &slow.image("1")]);
    until("the engine to abort the download", || (slow.aborted_downloads() == 1).then_some(()));
}

#[test]
#[ignore = "test.sh --full docker"]
fn loaded_image_runs_and_is_not_pruned() {
    let agent = Agent::on(shared());
    let image = "archive.test/shop/by-hand:1";
    let file = agent.data_dir().join("image.tar");
    write_file(&file, &archive(image));
    let file = file.to_str().unwrap();
    for _ in 0..2 {
        let stdout = agent.ok(&["image", "load", file]);
        assert!(stdout.starts_with(&format!("loaded {image} (")), "{stdout}");
    }
    agent.deploy(&[web("web", image).with("pull", "never")]);
    agent.until_running(&["web"]);
    agent.ok(&["rm", "web"]);
    assert_eq!(prunable_tags(&agent), [""; 0]);
    agent.ok(&["image", "rm", image]);
    let output = agent.run_with_stdin(&["image", "load", "-"], "This is no archive.");
    assert!(output.code == 1 && output.err.starts_with("error: load images: "), "{output:?}");
}

#[test]
#[ignore = "test.sh --full docker"]
fn images_and_volumes_can_only_be_removed_when_unused() {
    let agent = Agent::on(shared());
    agent.docker().build_image("localtest/spare", "ENV SPARE=1");
    // Volumes are shared by all tests on this engine, so use a name that no other test uses.
    let volumes = serde_json::json!(["stock:/data"]);
    agent.deploy(&[Manifest::service("web").with("volumes", volumes)]);
    let [web] = &agent.until_running(&["web"])[..] else { panic!() };
    let key = format!("{}/web", web.application);

    let images: List<Image> = agent.json(&["image", "ls"]);
    let image = |id: &str| images.items.iter().find(|image| image.id == id).unwrap();
    assert!(image(&web.image_id).used_by.contains(&key), "{images:?}");
    let assert_rejected = |args: &[&str], code: i32, message: &str| {
        let output = agent.run(args);
        assert!(output.code == code && output.err.contains(message), "{args:?}: {output:?}");
    };
    assert_rejected(&["image", "rm", IMAGE], 5, "is in use by");
    agent.ok(&["image", "rm", "localtest/spare:1"]);
    assert_rejected(&["image", "rm", "localtest/spare:1"], 4, "image localtest/spare:1 not found");

    let volume = format!("{}/stock", web.application);
    let used_by = || {
        let volumes: List<Volume> = agent.json(&["volume", "ls"]);
        let mut volumes = volumes.items.into_iter();
        volumes
            .find(|entry| format!("{}/{}", entry.application, entry.name) == volume)
            .map(|v| v.used_by)
    };
    assert_eq!(used_by(), Some(vec![key.clone()]));
    assert_rejected(&["volume", "rm", &volume], 5, &format!("is in use by {key}"));
    agent.ok(&["rm", "web"]);
    assert_eq!(used_by(), Some(vec![]));
    agent.ok(&["volume", "rm", &volume]);
    assert_eq!(used_by(), None);
}
