//! Tests that flipped bits and truncation anywhere in the store's files never lose desired state or
//! corrupt a row unnoticed.

use std::fs;
use std::path::Path;

use super::*;

/// A copy of an intact store's files, from which damaged variants are made.
struct Template {
    test_dir: TestDir,
    files: Vec<(String, Vec<u8>)>,
    records: Vec<WorkloadRecord>,
}

impl Template {
    /// Creates a cleanly closed store with 50 workloads.
    fn closed() -> Self {
        let records: Vec<_> = (1..=50).map(full_record).collect();
        let test_dir = store_with(&records);
        Self { files: Self::copy(&test_dir), test_dir, records }
    }

    /// Creates a store whose last commits are still in the write-ahead log, as after a kill.
    fn killed() -> Self {
        let mut records: Vec<_> = (1..=30).map(full_record).collect();
        let test_dir = store_with(&records);
        let mut opened = test_dir.open();
        for number in 31..=40 {
            commit_ok(&mut opened.store, true, vec![insert(&full_record(number))]);
            records.push(full_record(number));
        }
        Self { files: Self::copy(&test_dir), test_dir, records }
    }

    fn copy(test_dir: &TestDir) -> Vec<(String, Vec<u8>)> {
        let should_copy = |name: &String| !name.ends_with("-shm") && name != "reserve";
        let read = |name: String| (name.clone(), fs::read(test_dir.file(&name)).unwrap());
        test_dir.file_names().into_iter().filter(should_copy).map(read).collect()
    }

    fn length(&self, file: &str) -> usize {
        self.files.iter().find(|(name, _)| name == file).map_or(0, |(_, bytes)| bytes.len())
    }

    /// Copies the store to `dir`, applies `damage` to `file`, and opens the copy.
    fn open_damaged(&self, dir: &Path, file: &str, damage: &dyn Fn(&mut Vec<u8>)) -> OpenedStore {
        fs::create_dir(dir).unwrap();
        for (name, bytes) in &self.files {
            let mut bytes = bytes.clone();
            if name == file {
                damage(&mut bytes);
            }
            overwrite(&dir.join(name), &bytes);
        }
        // The file that reserves disk space is never read, so all copies of the test store can
        // share one.
        fs::hard_link(self.test_dir.file("reserve"), dir.join("reserve")).unwrap();
        open_at(dir).unwrap()
    }

    fn check_flip(&self, file: &str, at: usize, mask: u8) {
        let case = format!("{file} at {at} with {mask:#04x}");
        self.check(file, &case, &|bytes| bytes[at] ^= mask);
    }

    fn check(&self, file: &str, case: &str, damage: &dyn Fn(&mut Vec<u8>)) {
        let root = tempfile::tempdir().unwrap();
        let opened = self.open_damaged(&root.path().join("data"), file, damage);
        let case = format!("{case}: {:?}", opened.notices);
        assert_eq!(desired_states(&opened.records), desired_states(&self.records), "{case}");
        for record in &opened.records {
            let original = self.records.iter().find(|r| r.uid == record.uid).unwrap();
            if record != original {
                assert_eq!(*record, rebuilt(original), "{case}");
                assert!(!opened.is_complete && !opened.notices.is_empty(), "{case}");
            }
        }
    }
}

#[test]
#[ignore = "test.sh --full scale"]
fn survives_bit_flips_in_database() {
    let template = Template::closed();
    let length = template.length("bargee.db");
    assert!(length > 50_000);
    // Corrupt about four bytes per database page, one at a time, at different offsets in each page.
    for (number, at) in (0..length).step_by(1_021).enumerate() {
        template.check_flip("bargee.db", at, if number % 2 == 0 { 0xff } else { 0x01 });
    }
}

#[test]
#[ignore = "test.sh --full scale"]
fn survives_bit_flips_in_header_and_schema() {
    let template = Template::closed();
    for at in 0..100 {
        template.check_flip("bargee.db", at, 0x01);
    }
    for at in (100..4_096).step_by(61) {
        template.check_flip("bargee.db", at, 0x20);
    }
}

#[test]
fn survives_bit_flips_in_wal_after_kill() {
    let template = Template::killed();
    let length = template.length("bargee.db-wal");
    assert!(length > 20_000);
    for at in (0..length).step_by(1_777) {
        template.check_flip("bargee.db-wal", at, 0x10);
    }
}

#[test]
fn survives_bit_flips_in_sidecar_files() {
    let template = Template::closed();
    for at in (0..template.length("workloads.json")).step_by(1_013) {
        template.check_flip("workloads.json", at, 0x04);
    }
    for at in 0..template.length("store-id") {
        template.check_flip("store-id", at, 0x01);
    }
}

#[test]
#[ignore = "test.sh --full scale"]
fn b19_survives_truncation_at_any_offset() {
    for (template, file) in
        [(Template::closed(), "bargee.db"), (Template::killed(), "bargee.db-wal")]
    {
        let length = template.length(file);
        let ends = (0..length).step_by(4_099).chain([1, 99, length - 4_096, length - 1]);
        for end in ends {
            template
                .check(file, &format!("{file} truncated to {end}"), &|bytes| bytes.truncate(end));
        }
    }
}
