//! End-to-end test of `update.poll` and `update.window` with a real registry.

use bargee::api::wire::{PollProblem, Reason, RolloutPhase};
use bargee::os::clock;

use crate::support::agent::Agent;
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::images::{TestImage, architecture};
use crate::support::manifest::Manifest;

#[test]
#[ignore = "test.sh smoke"]
fn workload_follows_its_tag_to_newer_images_and_waits_for_its_window() {
    let (registry, agent) = (DockerRegistry::start(), Agent::on(shared()));
    let built = |year: u32| TestImage::busybox().created(&format!("{year}-01-01T00:00:00Z"));
    registry.push_image("poll", "stable", &built(2021));
    let manifest = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("image", format!("{}/poll:stable", registry.host))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .with("update.poll", "1s")
        .with("update.verifyFor", "1s");
    agent.deploy(std::slice::from_ref(&manifest));
    let first = agent.until("web", "running", |web| web.pid != 0);

    registry.push_image("poll", "stable", &built(2020));
    let refused =
        agent.until("web", "refusal", |web| web.poll_problem == Some(PollProblem::OlderImage));
    assert_eq!((refused.generation, &refused.container_id), (1, &first.container_id));

    // The tag becomes an index, which has the running image for this platform.
    let platform = format!("linux/{}", architecture());
    registry.push_index("poll", "stable", &[(&platform, &built(2021))]);
    let same = agent.until("web", "no refusal", |web| web.poll_problem.is_none());
    assert_eq!((same.generation, &same.container_id), (1, &first.container_id));

    registry.push_index("poll", "stable", &[(&platform, &built(2022))]);
    let updated = agent.until("web", "the update", |web| {
        (web.observed_generation, web.rollout.phase) == (2, RolloutPhase::Complete)
    });
    assert_ne!(updated.image_id, first.image_id);

    let hour = (clock::wall_ms() / 3_600_000 + 12) % 24;
    let closed = serde_json::json!({"start": format!("{hour}:00"), "end": format!("{hour}:30")});
    let manifest = manifest.with("update.window", closed);
    agent.deploy(std::slice::from_ref(&manifest));
    registry.push_image("poll", "stable", &built(2023));
    let waiting =
        agent.until("web", "the wait", |web| web.reason == Reason::WaitingForUpdateWindow);
    assert_eq!((waiting.generation, waiting.pid), (4, updated.pid));
    agent.deploy_with(&["--wait"], &[manifest]).expect(5, &["deploy"]);
    // The image is already on the device.
    drop(registry);
    agent.ok(&["rebuild", "web"]);
    assert_ne!(agent.workload("web").image_id, updated.image_id);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn pinned_image_that_is_gone_is_pulled_by_its_digest_although_the_tag_names_another() {
    let (registry, agent) = (DockerRegistry::start(), Agent::on(shared()));
    let built = |year: u32| TestImage::busybox().created(&format!("{year}-02-01T00:00:00Z"));
    let image = format!("{}/pinned:stable", registry.host);
    registry.push_image("pinned", "stable", &built(2021));
    let manifest = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("image", image.clone())
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .with("update.poll", "1s")
        .with("update.verifyFor", "1s");
    agent.deploy(&[manifest]);
    agent.until("web", "running", |web| web.pid != 0);
    registry.push_image("pinned", "stable", &built(2022));
    let pinned = agent.until("web", "the update", |web| {
        (web.observed_generation, web.rollout.phase) == (2, RolloutPhase::Complete)
    });

    registry.push_image("pinned", "stable", &built(2020));
    agent.ok(&["image", "pull", &image]);
    agent.ok(&["quiesce"]);
    agent.remove(&pinned.container_id);
    match agent.engine() {
        "containerd" => {
            let images = agent.containerd().images().unwrap();
            let stored = images.iter().find(|image| image.id == pinned.image_id);
            agent.containerd().remove_image(stored.unwrap()).unwrap();
        }
        _ => assert!(agent.docker().delete(&format!("/images/{}?force=1", pinned.image_id))),
    }
    agent.ok(&["resume"]);
    let recreated = agent.until("web", "a new container", |web| {
        web.pid != 0 && web.container_id != pinned.container_id
    });
    assert_eq!(recreated.image_id, pinned.image_id);
}

#[test]
#[ignore = "test.sh docker podman containerd"]
fn rollback_pulls_the_earlier_image_again_and_a_deploy_keeps_it() {
    let (registry, agent) = (DockerRegistry::start(), Agent::on(shared()));
    let built = |year: u32| TestImage::busybox().created(&format!("{year}-03-01T00:00:00Z"));
    let digest = registry.push_image("undo", "stable", &built(2021));
    let manifest = Manifest::new("web", &["/busybox", "sleep", "100000"])
        .with("image", format!("{}/undo:stable", registry.host))
        .with("pull", "missing")
        .with("stop.signal", "SIGKILL")
        .with("update.poll", "1s")
        .with("update.verifyFor", "1s");
    let complete = |generation: u64| {
        agent.until("web", "the update", |web| {
            (web.observed_generation, web.rollout.phase) == (generation, RolloutPhase::Complete)
        })
    };
    agent.deploy(std::slice::from_ref(&manifest));
    let first = complete(1);
    agent.until("web", "the digest", |_| agent.ok(&["describe", "web"]).contains(&digest));
    registry.push_image("undo", "stable", &built(2022));
    complete(2);
    agent.until("web", "the removal", |_| agent.run(&["image", "rm", &first.image_id]).code == 0);
    agent.ok(&["rollback", "web"]);
    assert_eq!(complete(3).image_id, first.image_id);

    let hour = (clock::wall_ms() / 3_600_000 + 12) % 24;
    let closed = serde_json::json!({"start": format!("{hour}:00"), "end": format!("{hour}:30")});
    let manifest = manifest.with("update.window", closed);
    agent.deploy(std::slice::from_ref(&manifest));
    let running = complete(4);
    registry.push_image("undo", "stable", &built(2023));
    agent.until("web", "the wait", |web| web.reason == Reason::WaitingForUpdateWindow);
    agent.ok(&["rollback", "web"]);
    agent.deploy(&[manifest]);
    let kept = complete(6);
    assert_eq!((kept.generation, kept.container_id), (6, running.container_id));
}
