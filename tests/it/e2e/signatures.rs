//! Tests of `images.trust`: cosign's signatures in a real registry, and what may run on an engine.

use std::sync::Arc;

use bargee::api::wire::{Reason, Workload};
use bargee::domain::spec::trust::PublicKey;
use bargee::domain::spec::{Digest, Registry};
use bargee::engine::{Engine, Timeouts};
use bargee::os::cancel::Cancel;
use bargee::registry::Repository;
use bargee::registry::signature::{Verdict, verify};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rcgen::{KeyPair, SigningKey};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::agent::{Agent, write_file};
use crate::support::docker_registry::{DockerRegistry, OCI_INDEX};
use crate::support::engine::{IMAGE, Kind, shared};
use crate::support::images::{TestImage, TestLayer, architecture, descriptor};
use crate::support::manifest::Manifest;
use crate::support::model_registry::{OCI_MANIFEST, sha256};
use crate::support::proxy::Proxy;
use crate::support::registry::archive;
use crate::support::relay::Relay;
use crate::support::until;

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/fixtures/cosign/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Stores what cosign made in the repository `name`, as if it belonged to the manifest `subject`.
fn attach_fixture(registry: &DockerRegistry, name: &str, subject: &Digest) {
    let file = |file: &str| fixture(&format!("{name}/{file}.json"));
    registry.put_blob(name, &file("config"));
    registry.put_blob(name, &file("layer"));
    let (manifest, tag) = (file("manifest"), format!("sha256-{}", subject.hex()));
    if name == "simple-signing" {
        registry.put_manifest(name, &format!("{tag}.sig"), OCI_MANIFEST, &manifest);
    } else {
        registry.put_manifest(name, &sha256(&manifest), OCI_MANIFEST, &manifest);
        registry.put_manifest(name, &tag, OCI_INDEX, &file("index"));
    }
}

#[test]
#[ignore = "test.sh smoke"]
fn signature_of_cosign_is_valid_only_for_its_key_and_image() {
    let registry = DockerRegistry::start();
    let [key, other_key] = ["cosign.pub", "other.pub"]
        .map(|name| PublicKey::from_pem(str::from_utf8(&fixture(name)).unwrap()).unwrap());
    let (image, other_image) = (Digest::of(&fixture("image/manifest.json")), Digest::of(b"other"));
    let check = |name: &str, subjects: &[&Digest], keys: &[PublicKey]| {
        let (host, cancel) = (&registry.host, Cancel::default());
        let access = Registry { insecure: true, ..Registry::unnamed(host) };
        let repository =
            Repository::open(&access, &format!("{host}/{name}"), Arc::default(), &cancel);
        verify(&mut repository.unwrap(), subjects, keys)
    };
    let keys = [other_key, key.clone()];
    for format in ["simple-signing", "bundle"] {
        assert_eq!(check(format, &[&image], &keys).unwrap(), Verdict::Unsigned);
        attach_fixture(&registry, format, &image);
        attach_fixture(&registry, format, &other_image);
        let either = check(format, &[&other_image, &image], &keys);
        assert_eq!(either.unwrap(), Verdict::SignedBy(key.signer()), "{format}");
        assert_eq!(check(format, &[&image], &keys[..1]).unwrap(), Verdict::NoMatch, "{format}");
        assert_eq!(check(format, &[&other_image], &keys).unwrap(), Verdict::NoMatch, "{format}");

        // A signature that cannot be read is unknown, not absent.
        let layer = fixture(&format!("{format}/layer.json"));
        write_file(&registry.blob_path(&sha256(&layer)), &vec![b' '; layer.len()]);
        check(format, &[&image], &keys).unwrap_err();
    }
    attach_fixture(&registry, "attestation", &image);
    assert_eq!(check("attestation", &[&image], &keys).unwrap(), Verdict::NoMatch);
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

/// The repository `shop/web`, and the key that a device requires for it.
struct Shop {
    registry: DockerRegistry,
    relay: Relay,
    key: KeyPair,
    directory: TempDir,
    base: TestImage,
}

impl Shop {
    fn start() -> Self {
        let registry = DockerRegistry::start();
        let (relay, key) = (Relay::to(&registry.host), new_key());
        let directory = tempfile::tempdir().unwrap();
        write_file(&directory.path().join("cosign.pub"), key.public_key_pem().as_bytes());
        Self { registry, relay, key, directory, base: TestImage::busybox() }
    }

    fn policy(&self) -> String {
        let key = self.directory.path().join("cosign.pub");
        json!({"default": "reject", format!("{}/shop", self.relay.host): key}).to_string()
    }

    fn agent(&self, downloader: &str) -> Agent {
        let mut agent = Agent::new(shared(), &shared().url());
        agent.set_env("BARGEE_IMAGES_TRUST", self.policy());
        agent.set_env("BARGEE_IMAGES_DOWNLOAD", downloader);
        agent.start();
        agent
    }

    /// Returns an image that no other test has, with `version` in the file `/version`.
    fn build(&self, version: &str) -> TestImage {
        let image = self.base.clone().layer(&[("version", version.as_bytes())]);
        image.label("test", &self.directory.path().display().to_string())
    }

    /// Returns an image with the configuration of `build("signed")`, but another `/version`.
    fn forge(&self) -> TestImage {
        let mut image = self.build("forged");
        let layer = Arc::into_inner(image.layers.pop().unwrap()).unwrap();
        let diff_id = self.build("signed").diff_ids().pop().unwrap();
        image.layers.push(Arc::new(TestLayer { diff_id, ..layer }));
        image
    }

    fn push(&self, tag: &str, version: &str) -> String {
        self.registry.push_image("shop/web", tag, &self.build(version))
    }

    /// Signs the manifest `signed`, and stores the signature as that of the manifest `subject`.
    fn attach_signature(&self, key: &KeyPair, signed: &str, subject: &str) {
        let image = json!({"docker-manifest-digest": signed});
        let payload =
            json!({"critical": {"type": "cosign container image signature", "image": image}});
        let payload = payload.to_string().into_bytes();
        let mut layer = descriptor("application/vnd.dev.cosign.simplesigning.v1+json", &payload);
        layer["annotations"]["dev.cosignproject.cosign/signature"] =
            STANDARD.encode(key.sign(&payload).unwrap()).into();
        let config = descriptor("application/vnd.oci.image.config.v1+json", b"{}");
        let manifest = json!({
            "schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": [layer],
        });
        self.registry.put_blob("shop/web", &payload);
        self.registry.put_blob("shop/web", b"{}");
        let tag = format!("{}.sig", subject.replace(':', "-"));
        self.registry.put_manifest("shop/web", &tag, OCI_MANIFEST, manifest.to_string().as_bytes());
    }

    fn sign(&self, digest: &str) {
        self.attach_signature(&self.key, digest, digest);
    }

    fn image(&self, version: &str) -> String {
        format!("{}/shop/web{version}", self.relay.host)
    }

    fn web(&self, version: &str) -> Manifest {
        Manifest::new("web", &["/busybox", "sleep", "100000"])
            .with("image", self.image(version))
            .with("pull", "missing")
            .with("stop.signal", "SIGKILL")
            .fast_restart()
    }

    /// Loads an image of unknown origin under the tag `version`.
    fn load(&self, agent: &Agent, version: &str, options: &[&str]) {
        let file = self.directory.path().join("image.tar");
        if !file.exists() {
            write_file(&file, &archive(&self.image(version)));
        }
        agent.ok(&[&["image", "load", file.to_str().unwrap()], options].concat());
    }
}

/// Returns an archive that is both an OCI image layout and in the format of `docker save`.
fn archive_of(image: &TestImage, name: &str) -> Vec<u8> {
    let path = |blob: &[u8]| format!("blobs/sha256/{}", Digest::of(blob).hex());
    let mut entry = descriptor(OCI_MANIFEST, &image.manifest());
    entry["annotations"]["org.opencontainers.image.ref.name"] = name.into();
    let layers: Vec<_> = image.layers.iter().map(|layer| path(&layer.blob)).collect();
    let saved = json!([{"Config": path(&image.config()), "RepoTags": [name], "Layers": layers}]);
    let metadata = [
        ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
        ("index.json", json!({"schemaVersion": 2, "manifests": [entry]})),
        ("manifest.json", saved),
    ];
    let metadata = metadata.map(|(name, json)| (name.to_owned(), json.to_string().into_bytes()));
    let blobs = image.layers.iter().map(|layer| layer.blob.clone());
    let blobs = blobs.chain([image.config(), image.manifest()]).map(|blob| (path(&blob), blob));
    let files: Vec<_> = blobs.chain(metadata).collect();
    let files: Vec<_> = files.iter().map(|(name, bytes)| (&**name, &**bytes)).collect();
    TestImage::default().layer(&files).layers[0].tar.clone()
}

fn deploy(agent: &Agent, manifest: Manifest) -> Workload {
    agent.deploy_with(&["--wait-for=running"], &[manifest]).expect(0, &["deploy"]);
    agent.until_state("web", "Running(Ok)")
}

fn running_version(agent: &Agent) -> String {
    agent.ok(&["exec", "web", "--", "/busybox", "cat", "/version"])
}

/// Waits until the latest generation is refused, and asserts that `old` is still running.
fn expect_refused(agent: &Agent, old: &Workload) {
    let refused = agent.until("web", "refused", |web| {
        let failed = web.failed_update.as_ref().map(|update| update.generation);
        failed == Some(web.generation) && web.reason == Reason::ImageNotTrusted
    });
    assert_eq!((&refused.container_id, refused.pid), (&old.container_id, old.pid));
}

/// Removes the container behind the agent's back, and asserts that its image comes back.
fn expect_recreated(agent: &Agent) -> Workload {
    let old = agent.workload("web");
    agent.remove(&old.container_id);
    let new =
        agent.until("web", "recreated", |web| web.pid != 0 && web.container_id != old.container_id);
    assert_eq!(new.image_id, old.image_id);
    new
}

#[test]
#[ignore = "test.sh smoke"]
fn refused_image_starts_once_it_is_signed() {
    let shop = Shop::start();
    let agent = shop.agent("auto");
    let digest = shop.push("1", "1");
    agent.deploy(&[shop.web(":1")]);
    agent.until("web", "refused", |web| web.reason == Reason::ImageNotTrusted);
    assert!(shop.relay.received() < shop.base.layer_bytes()[0], "a layer was downloaded");
    shop.sign(&digest);
    agent.until_running(&["web"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn refused_update_leaves_the_old_version_running() {
    let shop = Shop::start();
    let agent = shop.agent("auto");
    let platform = format!("linux/{}", architecture());
    let index = shop.registry.push_index("shop/web", "1", &[(&platform, &shop.build("1"))]);
    shop.sign(&index);
    let old = deploy(&agent, shop.web(":1"));

    shop.push("unsigned", "unsigned");
    let digest = shop.push("wrong-key", "wrong-key");
    shop.attach_signature(&new_key(), &digest, &digest);
    shop.attach_signature(&shop.key, &index, &shop.push("copied", "copied"));
    let unmatched = shop.web(":1").with("image", format!("{}/other:1", shop.relay.host));
    for manifest in [shop.web(":unsigned"), shop.web(":wrong-key"), shop.web(":copied"), unmatched]
    {
        agent.deploy(&[manifest]);
        expect_refused(&agent, &old);
    }

    // A rebuild must not hide the refusal by using the image on the device.
    deploy(&agent, shop.web(":1"));
    shop.push("1", "unsigned");
    agent.run(&["rebuild", "web"]);
    expect_refused(&agent, &old);

    // The signature may also be on the platform's manifest.
    let image = shop.build("2");
    let index = shop.registry.push_index("shop/web", "2", &[(&platform, &image)]);
    shop.sign(&sha256(&image.manifest()));
    deploy(&agent, shop.web(&format!("@{index}")));
    assert_eq!(running_version(&agent), "2");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn tag_that_moves_during_the_pull_does_not_change_the_image() {
    for downloader in ["engine", "agent"] {
        let shop = Shop::start();
        let agent = shop.agent(downloader);
        shop.sign(&shop.push("1", "signed"));
        // The first response, with the manifest, is longer than this.
        shop.relay.pause_at(600);
        agent.deploy(&[shop.web(":1")]);
        shop.relay.wait_until_paused();
        shop.push("1", "unsigned");
        shop.relay.resume();
        agent.until_running(&["web"]);
        assert_eq!(running_version(&agent), "signed");
    }
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn image_is_not_trusted_for_being_on_the_device() {
    let shop = Shop::start();
    let mut agent = shop.agent("auto");
    shop.sign(&shop.push("1", "1"));
    let signed = deploy(&agent, shop.web(":1"));

    // The record of the verification is enough for a new generation without a network.
    shop.relay.refuse(true);
    agent.restart();
    let offline = shop.web(":1").with("pull", "never");
    deploy(&agent, offline.clone().with("env.A", "1"));

    shop.load(&agent, ":1", &[]);
    let old = expect_recreated(&agent);
    agent.deploy(&[offline.clone().with("env.A", "2")]);
    expect_refused(&agent, &old);
    let images = agent.json::<Value>(&["image", "ls"]);
    let mut images = images["items"].as_array().unwrap().iter();
    let loaded = images.find(|image| image["tags"][0] == shop.image(":1")).unwrap();
    let loaded = loaded["id"].as_str().unwrap();
    agent.deploy(&[offline.clone().with("image", loaded)]);
    expect_refused(&agent, &old);
    assert_eq!(agent.run(&["run", "--rm", IMAGE, "true"]).code, 125);

    // A pull points the tag at the signed image again.
    shop.relay.refuse(false);
    assert_eq!(deploy(&agent, shop.web(":1").with("env.A", "3")).image_id, signed.image_id);

    shop.load(&agent, ":1", &["--trust"]);
    agent.restart();
    assert_eq!(deploy(&agent, offline).image_id, loaded);
    agent.ok(&["run", "--rm", &shop.image(":1"), "/busybox", "true"]);
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn loaded_forgery_does_not_stand_in_for_the_signed_image() {
    for downloader in ["engine", "agent"] {
        // An engine would use the real layer if another test had left it.
        let mut shop = Shop::start();
        shop.base = shop.base.layer(&[("unique", shop.relay.host.as_bytes())]);
        let mut agent = shop.agent(downloader);
        let kind = serde_json::from_value(shared().kind().name().into()).unwrap();
        let engine =
            Engine::new(kind, &shared().socket(), shop.directory.path(), Timeouts::default());
        let engine = engine.unwrap();
        let forgery = archive_of(&shop.forge(), &shop.image(":1"));
        let load = || {
            let loaded = engine.load_images(&mut forgery.as_slice());
            assert!(loaded.is_ok() || shared().kind() != Kind::Podman, "{loaded:?}");
        };
        load();
        shop.sign(&shop.push("1", "signed"));
        let old = deploy(&agent, shop.web(":1"));
        assert_eq!(running_version(&agent), "signed");

        // The record of the verification outlives an image that another tool removes.
        agent.kill9();
        agent.remove(&old.container_id);
        let image = engine.images().unwrap().into_iter().find(|image| image.id == old.image_id);
        engine.remove_image(&image.unwrap()).unwrap();
        load();
        agent.start();
        agent.until("web", "recreated", |web| web.pid != 0 && web.container_id != old.container_id);
        assert_eq!(running_version(&agent), "signed");
    }
}

#[test]
#[ignore = "test.sh --full podman"]
fn pulled_forgery_blocks_the_signed_image_while_a_container_uses_it() {
    let shop = Shop::start();
    let mut agent = Agent::new(shared(), &shared().url());
    agent.set_env("BARGEE_IMAGES_TRUST", shop.policy().replace("reject", "allow"));
    agent.start();
    shop.registry.push_image("tool", "1", &shop.forge());
    let old = deploy(&agent, shop.web(":1").with("image", format!("{}/tool:1", shop.relay.host)));
    assert_eq!(running_version(&agent), "forged");

    shop.sign(&shop.push("1", "signed"));
    agent.deploy(&[shop.web(":1")]);
    expect_refused(&agent, &old);

    agent.ok(&["rm", "web"]);
    assert_eq!(deploy(&agent, shop.web(":1")).image_id, old.image_id);
    assert_eq!(running_version(&agent), "signed");
}

#[test]
#[ignore = "test.sh --full docker podman containerd"]
fn stricter_policy_stops_nothing_and_doctor_lists_what_it_would_refuse() {
    let shop = Shop::start();
    let mut agent = Agent::on(shared());
    let digest = shop.push("1", "1");
    deploy(&agent, shop.web(":1"));
    agent.set_env("BARGEE_IMAGES_TRUST", shop.policy());
    agent.restart();
    let doctor = || {
        let checks: Value =
            serde_json::from_str(&agent.run(&["doctor", "-o", "json"]).out).unwrap();
        let mut checks = checks["items"].as_array().unwrap().iter();
        checks.find(|check| check["name"] == "trust").unwrap()["result"].clone()
    };
    expect_recreated(&agent);
    assert_eq!(doctor(), "warning");

    shop.sign(&digest);
    deploy(&agent, shop.web(":1").with("env.A", "1"));
    assert_eq!(doctor(), "ok");

    let pem = new_key().public_key_pem();
    write_file(&shop.directory.path().join("cosign.pub"), pem.as_bytes());
    kill(Pid::from_raw(agent.pid().try_into().unwrap()), Signal::SIGHUP).unwrap();
    until("the key to be replaced", || (doctor() == "warning").then_some(()));
    let old = expect_recreated(&agent);
    agent.deploy(&[shop.web(":1").with("env.A", "2")]);
    expect_refused(&agent, &old);
}

#[test]
#[ignore = "test.sh --full docker podman"]
fn interrupted_load_is_repeated_offline_while_its_key_is_trusted() {
    let (shop, proxy) = (Shop::start(), Proxy::start(&shared().socket()));
    let mut agent = Agent::new(shared(), &proxy.url());
    agent.set_env("BARGEE_IMAGES_TRUST", shop.policy());
    agent.set_env("BARGEE_IMAGES_DOWNLOAD", "agent");
    agent.start();
    shop.sign(&shop.push("1", "1"));
    proxy.hold("/images/load");
    agent.deploy(&[shop.web(":1")]);
    proxy.wait_held();
    agent.kill9();
    proxy.drop_held();
    shop.relay.refuse(true);
    agent.set_boot_id("after-the-power-cut");

    let key_file = shop.directory.path().join("cosign.pub");
    write_file(&key_file, new_key().public_key_pem().as_bytes());
    agent.start();
    agent.until("web", "a failed verification", |web| web.pull_error == "connect");
    write_file(&key_file, shop.key.public_key_pem().as_bytes());
    agent.restart();
    agent.until_running(&["web"]);
}
