//! Tests of the registry client. The tests in `catalog` cover its logins, redirects and TLS.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bargee::domain::runtime::PullErrorReason::{Connect, RateLimited};
use bargee::domain::spec::{Digest, Registry};
use bargee::os::cancel::Cancel;
use bargee::os::clock;
use bargee::registry::ErrorKind::{Invalid, Pull};
use bargee::registry::{Descriptor, Meter, OCI_INDEX, OCI_MANIFEST, Platform, Repository};
use serde_json::json;

use crate::support::agent::write_file;
use crate::support::docker_registry::DockerRegistry;
use crate::support::images::{TestImage, noise};
use crate::support::model_registry::{ModelRegistry, Response};
use crate::support::relay::Relay;

fn open_with(host: &str, meter: &Arc<Meter>) -> Repository {
    let registry = Registry { insecure: true, ..Registry::unnamed(host) };
    Repository::open(&registry, &format!("{host}/r"), meter.clone(), &Cancel::default()).unwrap()
}

fn open(host: &str) -> Repository {
    open_with(host, &Arc::default())
}

fn index(entries: &[&Descriptor]) -> Response {
    Response::new(200, json!({"manifests": entries}).to_string())
}

#[test]
fn download_resumes_after_each_reset_and_is_not_repeated() {
    let (registry, content) = (ModelRegistry::start(), noise(1, 300_000));
    let (blob, relay) = (Descriptor::of("", &content), Relay::to(&registry.host()));
    registry.set(&format!("/v2/r/blobs/{}", blob.digest), Response::new(200, content.clone()));
    relay.reset_after(Some(20_000));
    let (mut repository, directory) = (open(&relay.host), tempfile::tempdir().unwrap());
    let path = directory.path().join("blob");
    for _ in 0..2 {
        repository.download(&blob, &path, &mut |_| {}).unwrap();
        assert!(std::fs::read(&path).unwrap() == content);
        assert_eq!(repository.received_bytes(), blob.size);
    }
}

#[test]
fn resolved_image_is_read_from_the_cache_unless_that_is_damaged() {
    let registry = ModelRegistry::start();
    let image = TestImage::default().layer(&[("a", b"1")]).created("1970-01-01T00:00:02Z");
    let manifest = Descriptor::of(OCI_MANIFEST, &image.manifest());
    let entry = Descriptor { platform: Some(Platform::native()), ..manifest };
    let config = image.config_digest();
    registry.set("/v2/r/manifests/1", index(&[&entry]));
    registry
        .set(&format!("/v2/r/manifests/{}", entry.digest), Response::new(200, image.manifest()));
    registry.set(&format!("/v2/r/blobs/{config}"), Response::new(200, image.config()));
    let directory = tempfile::tempdir().unwrap();
    let resolve = |name: &str| {
        let mut repository = open(&registry.host()).with_cache(directory.path().into());
        repository.resolve(name, &Platform::native()).unwrap()
    };
    let resolved = resolve("1");
    assert_eq!((&resolved.diff_ids, resolved.created_ms), (&image.diff_ids(), Some(2_000)));
    assert_eq!(resolve(resolved.digest.as_str()), resolved);
    assert_eq!(registry.requests().len(), 3);
    write_file(&directory.path().join(config.hex()), b"{}");
    assert_eq!(resolve(resolved.digest.as_str()), resolved);
    assert_eq!(registry.requests().len(), 4);
}

#[test]
fn short_retry_after_is_waited_out_and_a_long_one_stops_all_requests() {
    let (registry, meter) = (ModelRegistry::start(), Arc::default());
    registry.set("/v2/r/manifests/1", index(&[]));
    let is_first = AtomicBool::new(true);
    let busy = |until: &str| Response::new(429, "").header("Retry-After", until);
    registry.intercept(move |_| is_first.swap(false, Ordering::Relaxed).then(|| busy("1")));
    let start_ms = clock::boot_ms();
    open_with(&registry.host(), &meter).manifest("1").unwrap();
    assert!(clock::boot_ms() >= start_ms + 1_000);

    let date = |time: &str| format!("Sun, 06 Nov 1994 {time} GMT");
    registry.intercept(move |_| Some(busy(&date("08:10:00")).header("Date", &date("08:00:00"))));
    for _ in 0..2 {
        let error = open_with(&registry.host(), &meter).manifest("1").unwrap_err();
        assert_eq!((error.kind, registry.requests().len()), (Pull(RateLimited), 3));
    }
}

#[test]
fn referrers_are_empty_only_if_the_registry_says_so() {
    let (registry, subject) = (ModelRegistry::start(), Digest::of(b"image"));
    let api = format!("/v2/r/referrers/{subject}");
    let tag = format!("/v2/r/manifests/sha256-{}", subject.hex());
    let [a, b] = [b"a", b"b"].map(|content| Descriptor::of(OCI_MANIFEST, content));
    let list = || open(&registry.host()).referrers(&subject).map_err(|error| error.kind);
    assert_eq!(list(), Ok(vec![]));
    registry.set(&tag, Response::new(503, ""));
    assert_eq!(list(), Err(Pull(Connect)));
    registry.set(&tag, index(&[&b]));
    assert_eq!(list(), Ok(vec![b.clone()]));
    registry.set(&api, Response::new(200, "{}"));
    assert_eq!(list(), Err(Invalid));
    registry.set(&api, index(&[&a]).header("Link", "</next>; rel=\"next\""));
    registry.set("/next", index(&[&b]));
    assert_eq!(list(), Ok(vec![a, b]));
    registry.set("/next", index(&[]).header("Link", "</next>; rel=\"next\""));
    assert_eq!(list(), Err(Invalid));
}

#[test]
#[ignore = "test.sh smoke"]
fn pushed_referrer_joins_the_entries_of_other_tools() {
    let (registry, image) = (DockerRegistry::start(), TestImage::default().layer(&[("a", b"1")]));
    registry.push_image("r", "1", &image);
    let subject = Descriptor::of(OCI_MANIFEST, &image.manifest());
    let mut repository = open(&registry.host);
    assert_eq!(repository.head("1").unwrap(), subject.digest);
    assert!(repository.head("2").unwrap_err().is_not_found());

    let (tag, mut foreign) = (format!("sha256-{}", subject.digest.hex()), json!(subject));
    foreign["unknown"] = "kept".into();
    let old = json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": [foreign]});
    registry.put_manifest("r", &tag, OCI_INDEX, old.to_string().as_bytes());
    let (config, file) = (Descriptor::of("a/b", b"{}"), tempfile::NamedTempFile::new().unwrap());
    write_file(file.path(), b"{}");
    let referrer = json!({
        "schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": [],
        "subject": subject,
    });
    let referrer = referrer.to_string().into_bytes();
    for _ in 0..2 {
        repository.push_blob(&config, file.path()).unwrap();
        repository.push_referrer(&referrer).unwrap();
    }
    let mut added = json!(Descriptor::of(OCI_MANIFEST, &referrer));
    added["artifactType"] = "a/b".into();
    let new: serde_json::Value =
        serde_json::from_slice(&registry.get_manifest("r", &tag).unwrap()).unwrap();
    assert_eq!(new["manifests"], json!([foreign, added]));
}
