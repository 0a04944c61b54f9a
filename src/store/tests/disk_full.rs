//! Tests that on a full disk the store frees its reserved disk space for journal writes, and
//! reserves it again later.

use std::process::Command;

use super::*;
use crate::limits::{STORE_RESERVE_BYTES, STORE_RESERVE_POLL_INTERVAL_MS};

/// A dedicated file system that is small enough to fill.
struct Disk(tempfile::TempDir);

impl Disk {
    /// Mounts a tmpfs of `mib` MiB. Needs root.
    fn mount(mib: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let size = format!("size={mib}m");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(dir.path());
        assert!(mount.status().unwrap().success());
        Self(dir)
    }

    fn dir(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn filler_path(&self) -> PathBuf {
        self.0.path().join("ballast")
    }

    /// Fills the file system completely.
    fn fill(&self) {
        let mut file = fs::File::create(self.filler_path()).unwrap();
        let block = vec![1; 4_096];
        while file.write_all(&block).is_ok() {}
    }

    fn remove_filler(&self) {
        fs::remove_file(self.filler_path()).unwrap();
    }

    fn has_reserve(&self) -> bool {
        fs::metadata(self.dir().join("reserve")).is_ok_and(|f| f.len() == STORE_RESERVE_BYTES)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0.path()).status();
    }
}

/// Commits large workload rows, without journal writes, until a commit fails on the full disk.
/// Returns that error.
fn commit_until_full(store: &mut Store) -> StoreError {
    for number in 1_000..2_000 {
        let large =
            WorkloadRecord { errors: last_error("x".repeat(20_000)), ..minimal_record(number) };
        let results = store.commit(&[commit(false, vec![insert(&large)])], 0);
        if let Some(Err(error)) = results.into_iter().next() {
            return error;
        }
    }
    panic!("the disk never filled up");
}

#[test]
#[ignore = "test.sh system"]
fn reserve_is_released_only_for_journal_writes_and_recreated() {
    let disk = Disk::mount(8);
    let mut opened = open_at(&disk.dir()).unwrap();
    assert!(disk.has_reserve());
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(1))]);
    disk.fill();
    let error = commit_until_full(&mut opened.store);
    assert!(error.is_full(), "{error}");
    assert!(disk.has_reserve() && opened.store.take_notices().is_empty());

    // On a full disk, of two commits submitted together, the journal write succeeds by using the
    // reserved disk space, while the new workload is rejected.
    let large = WorkloadRecord { errors: last_error("x".repeat(20_000)), ..minimal_record(2) };
    let group = [commit(true, vec![insert(&large)]), commit(false, vec![append_entry(1)])];
    let results = opened.store.commit(&group, 0);
    assert!(results[0].as_ref().is_err_and(StoreError::is_full), "{results:?}");
    assert!(results[1].is_ok(), "{results:?}");
    assert!(!disk.has_reserve());
    let notices = opened.store.take_notices();
    assert!(
        notices.iter().any(|notice| notice.contains("released the reserved space")),
        "{notices:?}"
    );

    // Run far more commits than would fit in the freed disk space if SQLite's write-ahead log only
    // grew.
    for seq in 2..500 {
        commit_ok(&mut opened.store, false, vec![append_entry(seq), update(&minimal_record(1))]);
        commit_ok(
            &mut opened.store,
            false,
            vec![Write::JournalResolve(Seq(seq)), update(&minimal_record(1))],
        );
    }
    disk.remove_filler();
    let mut at = |now_ms| {
        let group = [commit(false, vec![update(&minimal_record(1))])];
        assert!(opened.store.commit(&group, now_ms).iter().all(Result::is_ok));
        (disk.has_reserve(), opened.store.take_notices())
    };
    assert!(
        !at(STORE_RESERVE_POLL_INTERVAL_MS - 1).0,
        "recreating the reserve is attempted at most once a minute"
    );
    let (has_reserve, notices) = at(STORE_RESERVE_POLL_INTERVAL_MS);
    assert!(has_reserve);
    assert!(notices.iter().any(|notice| notice.contains("recreated")), "{notices:?}");
    drop(opened);
    let opened = open_at(&disk.dir()).unwrap();
    assert_eq!(seqs(&opened.entries), [1]);
}

#[test]
#[ignore = "test.sh system"]
fn journal_write_fails_cleanly_on_full_disk_without_reserve() {
    let disk = Disk::mount(8);
    let mut opened = open_at(&disk.dir()).unwrap();
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(1))]);
    fs::remove_file(disk.dir().join("reserve")).unwrap();
    disk.fill();
    commit_until_full(&mut opened.store);
    let large: Vec<_> = (1..=200).map(append_entry).collect();
    let results = opened.store.commit(&[commit(false, large)], 0);
    assert!(results[0].as_ref().is_err_and(StoreError::is_full), "{results:?}");
    disk.remove_filler();
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    drop(opened);
    assert_eq!(seqs(&open_at(&disk.dir()).unwrap().entries), [1]);
}

#[test]
#[ignore = "test.sh system"]
fn store_opens_on_full_disk() {
    let disk = Disk::mount(8);
    let mut opened = open_at(&disk.dir()).unwrap();
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(1)), append_entry(1)]);
    drop(opened);
    disk.fill();
    let opened = open_at(&disk.dir()).unwrap();
    assert_eq!(opened.records, [minimal_record(1)]);
    assert_eq!(seqs(&opened.entries), [1]);
    assert!(!disk.has_reserve());
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert!(opened.notices[0].contains("released the reserved space"), "{:?}", opened.notices);
    drop(opened);
    // The store deleted its file that reserves disk space. That space is still free, but the store
    // needs more free space than that to create the file again.
    let opened = open_at(&disk.dir()).unwrap();
    assert!(!disk.has_reserve());
    assert!(opened.notices.iter().any(|n| n.contains("failed to create")), "{:?}", opened.notices);
}

#[test]
fn failure_to_create_reserve_is_reported_but_not_fatal() {
    let test_dir = TestDir::new();
    fs::create_dir_all(test_dir.file("reserve").join("in the way")).unwrap();
    let mut opened = test_dir.open();
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert!(opened.notices[0].contains("reserve"), "{:?}", opened.notices);
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
}
