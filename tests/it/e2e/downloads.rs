//! Tests of images that the agent downloads itself, from a real registry over a bad link.
//! `BARGEE_TEST_SEED` selects the points at which a download is interrupted.

use std::fs::OpenOptions;
use std::path::PathBuf;
use std::time::Duration;

use bargee::os::clock;
use bargee::registry::staged_bytes;

use crate::soak::storm::Random;
use crate::support::agent::Agent;
use crate::support::docker_registry::DockerRegistry;
use crate::support::engine::shared;
use crate::support::images::{TestImage, noise};
use crate::support::manifest::Manifest;
use crate::support::relay::Relay;
use crate::support::{pause, size_from_env, until};

const MB: u64 = 1_000_000;

/// Prints the metadata and the content of the image's files, and the container's environment.
const DESCRIBE: &str = "for file in /busybox /data/*; do \
                        /busybox stat -c '%n %a %u %g %s %Y' $file; /busybox md5sum $file; done; \
                        /busybox env | /busybox grep -v '^HOSTNAME=\\|^BARGEE_' | /busybox sort";

/// An agent, and an image that it can reach only through `relay`.
struct Site {
    agent: Agent,
    relay: Relay,
    image: TestImage,
    _registry: DockerRegistry,
}

impl Site {
    /// Publishes an image with `bytes` of data, and starts an agent with the environment
    /// `settings`. Each test needs its own `seed`, so that the engine has none of its layers.
    fn start(seed: u64, bytes: u64, settings: &[(&'static str, &str)]) -> Self {
        let data = noise(seed, bytes as usize);
        let (small, large) = data.split_at(data.len() / 4);
        let image = TestImage::default().mtime(seed).with_busybox();
        let image = image.layer(&[("data/small", small)]).layer(&[("data/large", large)]);
        let registry = DockerRegistry::start();
        registry.push_image("shop/web", "1", &image);
        let mut agent = Agent::new(shared(), &shared().url());
        settings.iter().for_each(|(name, value)| agent.set_env(name, *value));
        agent.set_boot_id("boot-1");
        agent.start();
        Self { agent, relay: Relay::to(&registry.host), image, _registry: registry }
    }

    fn name(&self) -> String {
        format!("{}/shop/web:1", self.relay.host)
    }

    fn deploy(&self) {
        let web = Manifest::new("web", &["/busybox", "sleep", "100000"]).with("image", self.name());
        self.agent.deploy(&[web.with("pull", "missing").with("stop.signal", "SIGKILL")]);
    }

    fn layer_bytes(&self) -> u64 {
        self.image.layer_bytes().iter().sum()
    }

    /// Waits until the workload runs, and asserts that the link has carried all layers, and at most
    /// `percent` of their size.
    #[track_caller]
    fn assert_runs_within(&self, percent: u64) {
        self.agent.until_state("web", "Running(Ok)");
        let (received, needed) = (self.relay.received(), self.layer_bytes());
        println!("received {received} bytes for layers of {needed} bytes");
        assert!((needed..=needed * percent / 100).contains(&received), "{}", self.agent.log());
    }

    /// Removes the image, lets the engine pull it, and asserts that the result is the same.
    fn assert_same_as_a_pull(&mut self) {
        let describe = |agent: &Agent| {
            let id = agent.until_state("web", "Running(Ok)").image_id;
            (id, agent.ok(&["exec", "web", "--", "/busybox", "sh", "-c", DESCRIBE]))
        };
        let loaded = describe(&self.agent);
        assert!(loaded.1.contains("/data/large 755"), "{loaded:?}");
        self.agent.ok(&["rm", "web"]);
        self.agent.ok(&["image", "rm", &self.name()]);
        self.agent.set_env("BARGEE_IMAGES_DOWNLOAD", "engine");
        self.agent.restart();
        self.relay.reset_after(None);
        self.deploy();
        assert_eq!(describe(&self.agent), loaded);
    }

    /// Returns the files in the staging directory's subdirectory `name`, without side files.
    fn staged(&self, name: &str) -> Vec<PathBuf> {
        let pattern = format!("{}/downloads/*/{name}/*", self.agent.data_dir().display());
        let files = glob::glob(&pattern).unwrap().flatten();
        files.filter(|file| file.extension().is_none()).collect()
    }

    /// Returns how many of the bytes that the link has carried are not in the staged blobs.
    fn unstaged_bytes(&self) -> u64 {
        let sizes = self.staged("blobs").into_iter().flat_map(|file| file.metadata());
        self.relay.received().saturating_sub(sizes.map(|metadata| metadata.len()).sum())
    }

    /// Kills the agent, and turns what it had not synced into zeros, as a file system may.
    fn cut_power(&mut self, next_boot_id: &str) {
        self.agent.kill9();
        for path in self.staged("blobs") {
            // This process has another boot ID than the agent, so it sees the synced length.
            let file = OpenOptions::new().write(true).open(&path).unwrap();
            let length = file.metadata().unwrap().len();
            file.set_len(staged_bytes(&path)).and_then(|()| file.set_len(length)).unwrap();
        }
        self.agent.set_boot_id(next_boot_id);
    }
}

const BY_AGENT: &[(&str, &str)] = &[("BARGEE_IMAGES_DOWNLOAD", "agent")];

#[test]
#[ignore = "test.sh smoke"]
fn image_arrives_through_resets_and_is_the_same_as_a_pulled_one() {
    let mut site = Site::start(4_301, MB, BY_AGENT);
    site.relay.reset_after(Some(MB / 10));
    site.deploy();
    site.assert_runs_within(110);
    assert_eq!(site.agent.workload("web").last_error, "");
    site.assert_same_as_a_pull();
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn download_survives_resets_kills_and_power_cuts() {
    let seed = size_from_env("BARGEE_TEST_SEED", 1) as u64;
    let mut random = Random::new(&[seed]);
    let mut site = Site::start(4_302, 20 * MB, BY_AGENT);
    site.relay.reset_after(Some(2 * MB));
    site.relay.pause_at(0);
    site.deploy();
    let (power_cut, mut wasted_bytes) = (random.below(5), 0);
    for round in 0..5 {
        let point = round * 4 * MB + MB / 4 + random.below(3 * MB);
        println!("seed {seed}: interrupting at byte {point}");
        site.relay.pause_at(point);
        site.relay.wait_until_paused();
        // Unlike a slow link, this one fills the socket's buffer until the agent catches up.
        until("the agent to write what it was sent", || {
            (site.unstaged_bytes() < wasted_bytes + (64 << 10)).then_some(())
        });
        if round == power_cut {
            site.cut_power("boot-2");
        } else {
            site.agent.kill9();
        }
        // The agent cuts its files back when it opens them, which is before it asks for the rest.
        site.agent.start();
        site.relay.pause_at(point + MB / 2);
        site.relay.wait_until_paused();
        wasted_bytes = until("the download to settle", || {
            let before = site.unstaged_bytes();
            pause(Duration::from_millis(200));
            (site.unstaged_bytes() == before).then_some(before)
        });
    }
    site.relay.resume();
    // The last power cut comes while the layers are verified or loaded.
    until("the download to end", || {
        let is_running = site.agent.workload("web").full_state() == "Running(Ok)";
        (is_running || !site.staged("layers").is_empty()).then_some(())
    });
    pause(Duration::from_millis(random.below(1_500)));
    site.cut_power("boot-3");
    site.agent.start();
    site.assert_runs_within(110);
    site.assert_same_as_a_pull();
}

#[test]
#[ignore = "test.sh --full docker"]
fn gap_of_90_seconds_does_not_fail_the_download() {
    let site = Site::start(4_303, 4 * MB, BY_AGENT);
    site.relay.pause_at(site.layer_bytes() * 8 / 10);
    site.deploy();
    site.relay.wait_until_paused();
    pause(Duration::from_secs(90));
    site.relay.resume();
    site.assert_runs_within(110);
    assert_eq!(site.agent.workload("web").last_error, "");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn rate_limit_makes_the_agent_download_at_that_rate() {
    const BYTES_PER_SECOND: u64 = 200_000;
    let rate = BYTES_PER_SECOND.to_string();
    let site = Site::start(4_304, MB, &[("BARGEE_IMAGES_MAX_DOWNLOAD_RATE", &rate)]);
    let start_ms = clock::boot_ms();
    site.deploy();
    site.assert_runs_within(110);
    let (elapsed_ms, expected_ms) =
        (clock::boot_ms() - start_ms, site.layer_bytes() * 1_000 / BYTES_PER_SECOND);
    assert!(elapsed_ms > expected_ms * 9 / 10, "took {elapsed_ms} ms instead of {expected_ms}");
}

/// Docker and Podman alone never finish on this link.
#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn agent_takes_over_by_default_when_the_engine_is_interrupted() {
    let site = Site::start(4_305, 20 * MB, &[]);
    site.relay.reset_after(Some(2 * MB));
    site.deploy();
    site.assert_runs_within(200);
}
