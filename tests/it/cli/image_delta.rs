//! Tests of `bargee image delta`.

use std::io::Write;
use std::sync::Arc;

use bargee::delta;
use bargee::domain::ids::DnsLabel;
use bargee::domain::spec::{Digest, Registry};
use bargee::os::cancel::Cancel;
use bargee::registry::Repository;
use serde_json::{Value, json};

use super::terminal::Terminal;
use crate::support::docker_registry::{DockerRegistry, OCI_INDEX};
use crate::support::images::{TestImage, descriptor, noise};
use crate::support::model_registry::OCI_MANIFEST;

#[test]
fn older_image_must_be_in_the_same_repository() {
    for from in ["1.4", "r.example/other:1", ":not/a/tag"] {
        let command = format!("image delta r.example/api:2 --from {from}");
        assert_eq!(Terminal::without_agent().run(&command).exit, 2, "{from}");
    }
}

/// Returns two versions of an image. The second has the layers: unchanged, new, rewritten, edited.
fn versions(seed: u64) -> (TestImage, TestImage) {
    let base = TestImage::default().layer(&[("base", &noise(seed, 5_000))]);
    let mut app = noise(seed + 1, 20_000);
    let old = base.clone().layer(&[("app", &app)]).layer(&[("key", &noise(seed + 2, 5_000))]);
    app[9] ^= 1;
    let new = base.mtime(1).layer(&[("extra", b"new")]).layer(&[("key", &noise(seed + 3, 5_000))]);
    (old, new.layer(&[("app", &app)]))
}

#[test]
#[ignore = "test.sh system"]
fn deltas_are_published_once_for_each_platform() {
    let registry = DockerRegistry::start();
    let ((old, new), (old_arm, new_arm)) = (versions(10), versions(20));
    registry.push_index("api", "1", &[("linux/arm64/v8", &old_arm), ("linux/amd64", &old)]);
    let platforms = [("linux/amd64", &new), ("linux/arm64", &new_arm), ("unknown/unknown", &old)];
    let index = registry.push_index("api", "2", &platforms);
    // Another tool's referrer, such as a signature.
    let fallback_tag = format!("sha256-{}", Digest::of(&new.manifest()).hex());
    let foreign = descriptor(OCI_MANIFEST, &old.manifest());
    let referrers = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": [foreign]});
    registry.put_manifest("api", &fallback_tag, OCI_INDEX, referrers.to_string().as_bytes());

    let image = format!("{}/api:2", registry.host);
    let run = |from| Terminal::without_agent().run(&format!("image delta {image} {from} -o json"));
    for edited in ["published", "exists"] {
        let output = run("--from :1");
        assert_eq!(output.exit, 0, "{}", output.err);
        let items = output.json()["items"].as_array().unwrap().clone();
        let results: Vec<_> = items.iter().map(|item| item["result"].as_str().unwrap()).collect();
        assert_eq!(results, ["unrelated", "tooLarge", edited].repeat(2));
    }
    assert_eq!(run("--from :0").exit, 4);
    assert_eq!(Digest::of(&registry.get_manifest("api", "2").unwrap()).as_str(), index);
    let referrers = registry.get_manifest("api", &fallback_tag).unwrap();
    let referrers: Value = serde_json::from_slice(&referrers).unwrap();
    assert_eq!(referrers["manifests"].as_array().unwrap().len(), 2);
    assert_eq!(referrers["manifests"][0], foreign);

    let (login, cancel) = (Registry::new(DnsLabel::lowest(), &registry.host), Cancel::default());
    let mut repository = Repository::open(&login, &image, Arc::default(), &cancel).unwrap();
    for (old, new) in [(&old, &new), (&old_arm, &new_arm)] {
        let found = delta::find(&mut repository, &Digest::of(&new.manifest())).unwrap();
        let [found] = found.as_slice() else { panic!("expected one delta: {found:?}") };
        let (old, new) = (&old.layers[1], &new.layers[3]);
        assert_eq!((&found.from, &found.to), (&old.diff_id, &new.diff_id));
        let (mut old_tar, mut rebuilt) = (tempfile::tempfile().unwrap(), Vec::new());
        old_tar.write_all(&old.tar).unwrap();
        let bytes = repository.blob(&found.blob).unwrap();
        delta::apply(bytes.as_slice(), &old_tar, &mut rebuilt, u64::MAX).unwrap();
        assert!(rebuilt == new.tar);
    }
}
