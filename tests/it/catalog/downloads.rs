//! Tests of selecting, verifying and resuming the files of a model or knowledge base.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::Duration;

use bargee::domain::runtime::PullErrorReason::{Connect, DiskFull, NotFound, Stalled};
use bargee::domain::spec::ItemKind;
use bargee::domain::status::ItemErrorReason::{
    DigestMismatch, InvalidContent, Other, Pull, UnsafePath,
};
use bargee::domain::status::PullProgress;
use bargee::os::cancel::Cancel;
use scopeguard::defer;
use serde_json::{Value, json};

use super::{Fixture, REPO, empty_layout};
use crate::support::agent::write_file;
use crate::support::model_registry::{LFS_BYTES, Layer, Response, artifact_manifest, sha256};
use crate::support::until;

const WEIGHTS: &str = "01234567";
const LATEST: &str = "/v2/acme/m/manifests/latest";

/// Returns a fixture in which an earlier download of `WEIGHTS` has left `partial` behind.
fn interrupted(partial: &str) -> Fixture {
    let fixture = Fixture::oci(&[Layer::file("w", WEIGHTS)]);
    let path = fixture.path(&partial_path());
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    write_file(&path, partial.as_bytes());
    fixture
}

fn partial_path() -> String {
    sha256(WEIGHTS.as_bytes()).replace("sha256:", "downloads/model-m/partial/")
}

#[test]
fn artifact_layers_become_files_without_special_modes() {
    let archive = Layer::archive(&[("d/a", "1"), ("b", "22")]);
    let layers = [archive, Layer::file("d/c", "333"), Layer::file("copy", "333")];
    let mut fixture = Fixture::oci(&layers);
    assert_eq!(fixture.pull_files(), ["b=22", "copy=333", "d/a=1", "d/c=333"]);
    assert_eq!(fixture.mounted("b").metadata().unwrap().mode() & 0o7777, 0o644);

    let (tagged, digest) = (fixture.pull(), sha256(&artifact_manifest(&layers)));
    assert_eq!((&tagged.resolved_revision, tagged.is_floating), (&digest, true));
    fixture.request.spec.revision = Some(digest);
    let pinned = fixture.pull();
    assert_eq!((pinned.digest, pinned.is_floating, pinned.total_bytes), (tagged.digest, false, 9));
    assert_eq!(fixture.registry.download_offsets(), [0, 0]);
}

#[test]
fn update_downloads_only_changed_layers() {
    let (archive, file) = (Layer::archive(&[("d/a", "1")]), Layer::file("b", "2"));
    let fixture = Fixture::oci(&[archive.clone(), file, Layer::file("c", "old")]);
    fixture.pull_files();
    let layers = [archive, Layer::file("renamed", "2"), Layer::file("c", "new")];
    fixture.registry.publish_artifact(REPO, "latest", &layers);
    assert_eq!(fixture.pull_files(), ["c=new", "d/a=1", "renamed=2"]);
    assert_eq!(fixture.registry.download_offsets().len(), 4);
}

#[test]
fn index_selects_the_manifest_for_this_device() {
    let fixture = Fixture::oci(&[]);
    let manifests = [("s390x", "no"), ("amd64", "yes"), ("arm64", "yes")].map(|(arch, text)| {
        let digest = fixture.registry.publish_artifact(REPO, arch, &[Layer::file("f", text)]);
        json!({"digest": digest, "size": 1, "platform": {"os": "linux", "architecture": arch}})
    });
    let index =
        |manifests: &[Value]| Response::new(200, json!({"manifests": manifests}).to_string());
    fixture.registry.set(LATEST, index(&manifests));
    assert_eq!(fixture.pull_files(), ["f=yes"]);
    fixture.registry.set(LATEST, index(&manifests[..1]));
    assert_eq!(fixture.failure(), InvalidContent);
}

#[test]
fn manifest_must_match_the_announced_and_the_pinned_digest() {
    let mut fixture = Fixture::oci(&[]);
    let (forged, digest) = (artifact_manifest(&[Layer::file("f", "")]), sha256(b"genuine"));
    let forged = Response::new(200, forged);
    fixture.registry.set(LATEST, forged.clone().header("Docker-Content-Digest", &digest));
    assert_eq!(fixture.failure(), DigestMismatch);
    fixture.registry.set(&format!("/v2/{REPO}/manifests/{digest}"), forged);
    fixture.request.spec.revision = Some(digest);
    assert_eq!(fixture.failure(), DigestMismatch);
}

#[test]
fn hostile_manifest_is_refused_before_any_download() {
    let digest = sha256(b"");
    let layer = |name: &str, digest: &str, size: u64| {
        let annotations = json!({"org.cncf.model.filepath": name});
        json!({"digest": digest, "size": size, "annotations": annotations})
    };
    let deep = |index| layer(&format!("{index}/{}f", "d/".repeat(30)), &digest, 0);
    let fixture = Fixture::oci(&[]);
    for (layers, expected) in [
        ((0..700).map(deep).collect(), InvalidContent),
        (vec![], InvalidContent),
        (vec![layer("../evil", &digest, 0)], UnsafePath),
        (vec![layer("/evil", &digest, 0)], UnsafePath),
        (vec![layer("a", "sha256:../../evil", 0)], InvalidContent),
        (vec![layer("a", &digest, 0), layer("a", &digest, 0)], InvalidContent),
        (vec![layer("a", &digest, u64::MAX), layer("b", &sha256(b"b"), u64::MAX)], Pull(DiskFull)),
    ] {
        fixture.registry.set(LATEST, Response::new(200, json!({"layers": layers}).to_string()));
        assert_eq!(fixture.failure(), expected, "{layers:?}");
    }
    assert!(fixture.registry.download_offsets().is_empty());
}

#[test]
fn layers_cannot_overwrite_each_other() {
    let fixture = Fixture::oci(&[Layer::archive(&[("a", "1")]), Layer::file("a", "2")]);
    assert_eq!(fixture.failure(), InvalidContent);
}

#[test]
fn wrong_content_is_deleted() {
    for body in ["7654321!", "0123", "0123456789"] {
        let fixture = Fixture::oci(&[Layer::file("w", WEIGHTS)]);
        fixture.registry.intercept(move |get| get.is_download().then(|| Response::new(200, body)));
        assert_eq!(fixture.failure(), DigestMismatch, "{body}");
        assert!(!fixture.path(&partial_path()).exists());
    }
}

#[test]
fn stalled_download_times_out_and_then_resumes() {
    let mut fixture = Fixture::oci(&[Layer::file("w", WEIGHTS)]);
    let patient = bargee::catalog::Catalog::new(fixture.path(""));
    fixture.catalog = fixture.catalog.with_stall_timeout(Duration::from_millis(100));
    fixture.registry.stall_after(3);
    assert_eq!(fixture.failure(), Pull(Stalled));
    fixture.registry.resume();
    fixture.catalog = patient;
    assert_eq!(fixture.pull_files(), ["w=01234567"]);
}

#[test]
fn running_download_survives_a_layout_and_resumes_after_cancel() {
    let mut fixture = Fixture::oci(&[Layer::file("w", WEIGHTS)]);
    fixture.catalog = fixture.catalog.with_stall_timeout(Duration::from_secs(86_400));
    fixture.registry.stall_after(3);
    let (cancel, mut totals) = (Cancel::default(), Vec::new());
    thread::scope(|scope| {
        defer!(fixture.registry.resume());
        let pulling = scope.spawn(|| {
            let mut record = |progress: PullProgress| totals.push(progress.total_bytes);
            fixture.catalog.pull(&fixture.request, &mut record, &cancel)
        });
        let partial = fixture.path(&partial_path());
        until("the first bytes", || fs::read(&partial).ok().filter(|bytes| bytes.len() == 3));
        fixture.catalog.apply_layout(&empty_layout());
        cancel.cancel();
        until("the pull to end", || pulling.is_finished().then_some(()));
        assert_eq!(pulling.join().unwrap().unwrap_err().reason, Other);
    });
    assert_eq!(totals.first(), Some(&8));
    assert_eq!(fixture.pull_files(), ["w=01234567"]);
    assert_eq!(fixture.registry.download_offsets(), [0, 3]);
}

#[test]
fn damaged_partial_file_is_downloaded_again() {
    let cases: [(&str, &[usize]); 4] =
        [("01\0\0", &[4, 0]), ("0123\0\0\0\0", &[0]), ("0123456789", &[0]), (WEIGHTS, &[])];
    for (partial, offsets) in cases {
        let fixture = interrupted(partial);
        assert_eq!(fixture.pull_files(), ["w=01234567"]);
        assert_eq!(fixture.registry.download_offsets(), offsets, "{partial:?}");
    }
}

#[test]
fn download_completes_if_the_server_mishandles_the_range() {
    let wrong_range = Response::new(206, "234567").header("Content-Range", "bytes 2-7/8");
    let cases: [(Response, &[usize]); 3] = [
        (Response::new(200, WEIGHTS), &[4]),
        (wrong_range, &[4, 0]),
        (Response::new(416, ""), &[4, 0]),
    ];
    for (response, offsets) in cases {
        let fixture = interrupted("0123");
        fixture.registry.intercept(move |get| get.range_start.map(|_| response.clone()));
        assert_eq!(fixture.pull_files(), ["w=01234567"]);
        assert_eq!(fixture.registry.download_offsets(), offsets);
    }
}

#[test]
fn hub_downloads_the_files_that_match() {
    let large = [b'w'; LFS_BYTES];
    let files: [(&str, &[u8]); 4] =
        [("a.json", b"1"), ("d/b.json", b"2"), ("d/w #1.bin", &large), ("empty", b"")];
    let mut fixture = Fixture::hub(&files);
    assert_eq!(fixture.pull_files(), ["a.json=1", "d/b.json=2", "d/w #1.bin=wwwwwwww", "empty="]);
    fixture.request.spec.files = vec!["*.json".to_owned(), "**/w ??.bin".to_owned()];
    assert_eq!(fixture.pull_files(), ["a.json=1", "d/w #1.bin=wwwwwwww"]);
    fixture.request.spec.files.push("typo".to_owned());
    assert_eq!(fixture.failure(), InvalidContent);
}

#[test]
fn hub_serves_knowledge_from_datasets() {
    let mut fixture = Fixture::hub(&[("model", b"1")]);
    fixture.request.key.kind = ItemKind::Knowledge;
    let error =
        fixture.catalog.pull(&fixture.request, &mut |_| {}, &Cancel::default()).unwrap_err();
    assert_eq!(error.reason, Pull(NotFound));
    assert!(error.message.contains("looked for a dataset named acme/m"), "{error}");
    let commit = fixture.registry.publish_repository("datasets/acme/m", &[("data", b"2")]);
    assert_eq!(fixture.pull_files(), ["data=2"]);
    let branch = fixture.pull();
    assert_eq!((&branch.resolved_revision, branch.is_floating), (&commit, true));
    fixture.request.spec.revision = Some(commit);
    assert!(!fixture.pull().is_floating);
}

#[test]
fn hub_needs_a_selection_among_several_gguf_files() {
    let mut fixture = Fixture::hub(&[("q4.gguf", b"4"), ("q8.gguf", b"8")]);
    assert_eq!(fixture.failure(), InvalidContent);
    fixture.request.spec.files = vec!["q4.gguf".to_owned()];
    assert_eq!(fixture.pull_files(), ["q4.gguf=4"]);
}

#[test]
fn hub_files_are_checked() {
    assert_eq!(Fixture::hub(&[("../evil", b"1")]).failure(), UnsafePath);
    let fixture = Fixture::hub(&[("a", b"1")]);
    fixture.registry.intercept(|get| get.is_download().then(|| Response::new(200, "2")));
    assert_eq!(fixture.failure(), DigestMismatch);
}

#[test]
fn captive_portal_is_a_transient_failure_that_keeps_the_partial_file() {
    let page = Response::new(200, "<html>Log in</html>").header("Content-Type", "text/html");
    let mut fixture = interrupted("0123");
    let for_blobs = page.clone();
    fixture.registry.intercept(move |get| get.is_download().then(|| for_blobs.clone()));
    assert_eq!(fixture.failure(), Pull(Connect));
    assert_eq!(fs::read(fixture.path(&partial_path())).unwrap(), b"0123");

    let digest = sha256(b"pinned");
    fixture.registry.set(&format!("/v2/{REPO}/manifests/{digest}"), page);
    fixture.request.spec.revision = Some(digest);
    assert_eq!(fixture.failure(), Pull(Connect));
}

#[test]
fn endless_hub_listing_is_cut_off_by_its_size() {
    let mut fixture = Fixture::hub(&[]);
    fixture.request.spec.revision = Some("0".repeat(40));
    let page = format!(r#"[{{"type":"file","oid":"","path":"{}"}}]"#, "p".repeat(3 << 20));
    let page = Response::new(200, page).header("Link", "<?more>; rel=\"next\"");
    fixture.registry.intercept(move |_| Some(page.clone()));
    let error =
        fixture.catalog.pull(&fixture.request, &mut |_| {}, &Cancel::default()).unwrap_err();
    assert!(error.message.ends_with("the file list is too large"), "{error}");
}
