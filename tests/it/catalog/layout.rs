//! Tests of `Catalog::apply_layout`, which updates the directories that containers mount, and
//! deletes unused downloads of models and knowledge bases.

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bargee::domain::ids::ContentDigest;
use bargee::domain::protocol::catalog::{CatalogLayout, LayoutOutcome};

use super::{Fixture, REPO, empty_layout, layout, mount_key};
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
    fixture.pull();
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

fn stored_file(fixture: &Fixture, name: &str) -> PathBuf {
    let pattern = fixture.path("contents/*/files").join(name);
    glob::glob(&pattern.to_string_lossy()).unwrap().next().unwrap().unwrap()
}

/// Changes the file in place, and so under all of its hard links.
fn overwrite(path: &Path) {
    fs::File::options().write(true).open(path).unwrap().write_all(b"X").unwrap();
}

#[test]
fn pull_repairs_damaged_files_and_their_mounts() {
    let delete: fn(&Path) = |path| fs::remove_file(path).unwrap();
    for (name, is_writable) in [("a", false), ("b", true)] {
        let fixture = Fixture::oci(&[Layer::archive(&[("a", "1")]), Layer::file("b", "2")]);
        let layout = layout(&fixture.pull().digest, is_writable);
        for damage in [overwrite, delete] {
            fixture.catalog.apply_layout(&empty_mounts(&layout));
            damage(&stored_file(&fixture, name));
            fixture.catalog.apply_layout(&layout);
            assert_ne!(fixture.mounted_files(), ["a=1", "b=2"]);
            fixture.pull();
            fixture.catalog.apply_layout(&layout);
            assert_eq!(fixture.mounted_files(), ["a=1", "b=2"]);
        }
        assert_eq!(fixture.registry.download_offsets().len(), 3);
    }
}

fn empty_mounts(layout: &CatalogLayout) -> CatalogLayout {
    CatalogLayout { contents: layout.contents.clone(), ..empty_layout() }
}

#[test]
fn new_revision_does_not_inherit_damage() {
    let fixture = artifact();
    fixture.pull();
    overwrite(&stored_file(&fixture, "f"));
    let layers = [Layer::file("f", "1"), Layer::file("g", "2")];
    fixture.registry.publish_artifact(REPO, "latest", &layers);
    assert_eq!(fixture.pull_files(), ["f=1", "g=2"]);
}

#[test]
fn file_deleted_from_a_read_only_mount_is_restored() {
    let fixture = artifact();
    fixture.pull_files();
    fs::remove_file(fixture.mounted("f")).unwrap();
    assert_eq!(fixture.pull_files(), ["f=1"]);
}
