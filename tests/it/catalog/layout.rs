//! Tests of `Catalog::apply_layout`, which updates the directories that containers mount, and
//! deletes unused downloads of models and knowledge bases.

use std::fs;
use std::os::unix::fs::MetadataExt;

use bargee::domain::ids::ContentDigest;
use bargee::domain::protocol::catalog::{CatalogLayout, LayoutOutcome};

use super::{Fixture, empty_layout, layout, mount_key};
use crate::support::agent::write_file;
use crate::support::model_registry::{Layer, sha256};

fn artifact() -> Fixture {
    Fixture::oci(&[Layer::file("f", "1")])
}

#[test]
fn layout_without_changes_writes_nothing() {
    let fixture = artifact();
    fixture.catalog.apply_layout(&empty_layout());
    assert!(!fixture.path("").exists());

    let layout = layout(&fixture.pull().digest, false);
    let apply_and_stat = || -> Vec<_> {
        fixture.catalog.apply_layout(&layout);
        let all = glob::glob(&fixture.path("**/*").to_string_lossy()).unwrap();
        let all = all.map(|path| path.unwrap().symlink_metadata().unwrap());
        all.map(|file| (file.ino(), file.ctime(), file.ctime_nsec())).collect()
    };
    assert_eq!(apply_and_stat(), apply_and_stat());
    assert_eq!(fixture.mounted("f").metadata().unwrap().nlink(), 3);
}

#[test]
fn writable_mount_is_a_copy_that_keeps_its_changes() {
    let fixture = artifact();
    let digest = fixture.pull().digest;
    fixture.catalog.apply_layout(&layout(&digest, true));
    write_file(&fixture.mounted("f"), b"edited");
    fixture.catalog.apply_layout(&layout(&digest, true));
    assert_eq!(fixture.mounted_files(), ["f=edited"]);
    assert_eq!(fixture.pull_files(), ["f=1"]);
}

#[test]
fn mount_keeps_its_files_if_the_new_content_is_missing() {
    let fixture = artifact();
    fixture.pull_files();
    let missing = ContentDigest::new(sha256(b"missing"));
    let outcome = fixture.catalog.apply_layout(&layout(&missing, false));
    assert_eq!(outcome.missing, [missing].into());
    assert!(outcome.failed_mounts.contains_key(&mount_key()));
    assert_eq!(fixture.mounted_files(), ["f=1"]);
}

#[test]
fn mount_without_contents_is_kept_but_must_exist() {
    let fixture = artifact();
    let unchanged = CatalogLayout { mounts: [(mount_key(), None)].into(), ..empty_layout() };
    assert!(fixture.catalog.apply_layout(&unchanged).failed_mounts.contains_key(&mount_key()));
    fixture.pull_files();
    assert_eq!(fixture.catalog.apply_layout(&unchanged), LayoutOutcome::default());
    assert_eq!(fixture.mounted_files(), ["f=1"]);
}

#[test]
fn unlisted_directories_are_deleted_only_if_the_layout_allows_it() {
    let fixture = artifact();
    fixture.pull_files();
    for directory in ["downloads/model-m/partial", "downloads/model-other", "trash/1/d"] {
        fs::create_dir_all(fixture.path(directory)).unwrap();
    }
    let apply_and_count = |layout: CatalogLayout| {
        fixture.catalog.apply_layout(&layout);
        let directories = ["contents", "mounts", "downloads", "trash"];
        directories.map(|name| fs::read_dir(fixture.path(name)).unwrap().count())
    };
    let downloads = [fixture.request.key.clone()].into();
    assert_eq!(apply_and_count(CatalogLayout { downloads, ..Default::default() }), [1, 1, 1, 0]);
    assert_eq!(apply_and_count(empty_layout()), [0; 4]);
}

#[test]
fn discarded_download_is_deleted_while_others_must_be_kept() {
    let fixture = artifact();
    let discarded = [fixture.pull().digest].into();
    fs::create_dir(fixture.path("contents/other")).unwrap();
    fixture.catalog.apply_layout(&CatalogLayout { discarded, ..Default::default() });
    assert_eq!(fs::read_dir(fixture.path("contents")).unwrap().count(), 1);
    assert!(fixture.path("contents/other").exists());
}
