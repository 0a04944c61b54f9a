//! Tests the steps of a snapshot on real files.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use super::job::Job;
use super::journal::{SnapshotJournal, Stage};
use super::take::MountedData;
use super::worker::{check_not_restoring, execute, remove};
use crate::domain::ids::{SnapshotId, Uid, WorkloadKey};
use crate::domain::protocol::SnapshotStep::{self, Check, Discard, Restore, Take};
use crate::domain::runtime::data_source::DataSource;
use crate::domain::spec::{Mount, MountSource, Spec, WorkloadManifest};

/// A data directory, and a directory `db` with the files `a` and `b`.
struct Device {
    _guard: tempfile::TempDir,
    top: PathBuf,
    journal: SnapshotJournal,
    /// The paths below `top` that are mounted and in `update.snapshot`.
    mounts: Vec<&'static str>,
}

fn manifest(mounted: &Path) -> WorkloadManifest {
    let source = MountSource::Host { path: mounted.display().to_string(), mounted: false };
    let spec = Spec { mounts: vec![Mount::new(source, "/data")], ..Spec::new("image") };
    let key = WorkloadKey::parse("shop/db").unwrap();
    WorkloadManifest { key, labels: Default::default(), spec, json: "{}".into() }
}

impl Device {
    fn new(mounts: &[&'static str]) -> Self {
        let guard = tempfile::tempdir().unwrap();
        let top = guard.path().canonicalize().unwrap();
        ["agent", "db"].iter().for_each(|name| fs::create_dir(top.join(name)).unwrap());
        let journal = SnapshotJournal::new(&top.join("agent"));
        let device = Self { _guard: guard, top, journal, mounts: mounts.to_vec() };
        device.write("old");
        device
    }

    fn write(&self, text: &str) {
        for name in ["db/a", "db/b"] {
            File::create(self.top.join(name)).unwrap().write_all(text.as_bytes()).unwrap();
        }
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.top.join(name)).unwrap()
    }

    fn run(&self, step: SnapshotStep, id: &str, replaces: Option<&str>) -> io::Result<()> {
        let job = Job {
            step,
            id: SnapshotId::new(id),
            uid: Uid::new("uid"),
            update: "uid/2".to_owned(),
            key: WorkloadKey::parse("shop/db").unwrap(),
            replaces: replaces.map(SnapshotId::new),
        };
        let mounts = self.mounts.iter().map(|name| MountedData {
            target: format!("/{name}"),
            source: DataSource::Host(self.top.join(name).display().to_string()),
            path: self.top.join(name),
        });
        execute(&self.journal, &job, mounts.collect(), &|| id != "canceled")
    }

    /// Takes the snapshot `id`, and writes `id` to the files.
    fn update(&self, id: &str, replaces: Option<&str>) {
        [Check, Take].into_iter().for_each(|step| self.run(step, id, replaces).unwrap());
        self.write(id);
    }

    /// Returns the name of each copy without the workload, and the text of its file `a`.
    fn copies(&self) -> Vec<String> {
        let entries = self.journal.readable();
        let files = fs::read_dir(self.top.join("agent/snapshots")).unwrap().count();
        let reserves = usize::from(!entries.is_empty());
        assert_eq!(files, 2 * entries.len() + reserves, "each copy should have one journal entry");
        let copies = entries.iter().map(|entry| {
            let text = self.read(&format!("agent/snapshots/{}/a", entry.name));
            format!("{}={text}", entry.name.strip_prefix("bargee-shop._db.").unwrap())
        });
        copies.collect()
    }
}

#[test]
fn restore_keeps_the_mounted_directory_and_sets_the_failed_data_aside() {
    let device = Device::new(&["db/a", "db"]);
    let root = || fs::metadata(device.top.join("db")).map(|it| (it.ino(), it.modified().unwrap()));
    let before = root().unwrap();
    device.update("1", None);
    File::create(device.top.join("db/added")).unwrap();
    device.run(Take, "1", None).unwrap();
    assert_eq!(device.copies(), ["snapshot-1_db=old"], "a complete copy should be kept");
    for _ in 0..2 {
        device.run(Restore, "1", None).unwrap();
        assert_eq!((device.read("db/a"), root().unwrap()), ("old".to_owned(), before));
        assert!(!device.top.join("db/added").exists());
        assert_eq!(device.copies(), ["failed-1_db=1"]);
    }
}

#[test]
fn restore_of_a_mounted_file_leaves_its_directory_alone() {
    let device = Device::new(&["db/a"]);
    device.update("1", None);
    device.run(Restore, "1", None).unwrap();
    assert_eq!([device.read("db/a"), device.read("db/b")], ["old", "1"]);
    assert_eq!(device.copies(), ["failed-1_db_a=1"]);
}

#[test]
fn retries_and_later_updates_replace_their_copies() {
    let device = Device::new(&["db"]);
    for id in ["1", "2", "3"] {
        device.update(id, None);
        device.run(Restore, id, None).unwrap();
    }
    assert_eq!(device.copies(), ["failed-1_db=1", "failed-3_db=3"]);
    device.update("4", None);
    device.update("5", Some("4"));
    assert_eq!(device.copies(), ["failed-1_db=1", "snapshot-5_db=4"]);
    device.run(Discard, "5", None).unwrap();
    assert!(device.run(Take, "canceled", None).is_err());
    remove(&device.journal, "bargee-shop._db.failed-1_db").unwrap();
    assert_eq!((device.copies().len(), device.read("db/a")), (0, "5".to_owned()));
}

#[test]
fn incomplete_snapshot_is_not_restored() {
    let device = Device::new(&["db"]);
    device.update("1", None);
    device.journal.record(&mut device.journal.readable()[0], Stage::Copying).unwrap();
    device.run(Restore, "1", None).unwrap();
    assert_eq!((device.copies().len(), device.read("db/a")), (0, "1".to_owned()));
}

#[test]
fn restore_does_not_follow_a_link_that_replaced_the_mount() {
    let device = Device::new(&["db"]);
    device.update("1", None);
    fs::rename(device.top.join("db"), device.top.join("victim")).unwrap();
    symlink("victim", device.top.join("db")).unwrap();
    assert!(device.run(Restore, "1", None).is_err());
    assert_eq!(device.read("victim/a"), "1");
    assert_eq!(device.copies(), ["snapshot-1_db=old"]);
}

#[test]
fn no_container_starts_on_a_partly_restored_mount() {
    let device = Device::new(&["db"]);
    let may_start = |name: &str| {
        check_not_restoring(&device.journal, &manifest(&device.top.join(name))).is_ok()
    };
    device.update("1", None);
    assert!(may_start("db"));
    device.journal.record(&mut device.journal.readable()[0], Stage::SettingAside).unwrap();
    assert_eq!(["db", "db/a", "db2"].map(may_start), [false, false, true]);
    device.run(Restore, "1", None).unwrap();
    assert!(may_start("db"));
}

#[test]
fn mount_that_contains_the_data_directory_is_rejected() {
    let error = Device::new(&[""]).run(Check, "1", None).unwrap_err();
    assert!(error.to_string().ends_with("contains the agent's data directory"), "{error}");
}
