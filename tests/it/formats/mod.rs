//! Pins the formats that outlive an upgrade: the data directory, spec hashes and container labels.
//!
//! The expected values come from an older agent (see `tests/fixtures/README.md`) and must not be
//! updated. Rewording one of the agent's messages does not affect them.

mod cluster_node;
mod data_dir;
mod history;
mod iofog_node;
mod json_schema;
mod labels;
mod release_0_1;
mod round_trip;
mod spec_hash;

use std::fs;
use std::path::{Path, PathBuf};

use bargee::domain::record::WorkloadRecord;
use bargee::manifest;
use bargee::store::{self, OpenedStore, Settings};
use rusqlite::Connection;
use tempfile::TempDir;

fn fixture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// A temporary data directory for the agent's store.
struct DataDir(TempDir);

impl DataDir {
    fn empty() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns a temporary copy of the fixture data directory with schema version 10.
    fn from_fixture() -> Self {
        Self::copy_of("data-dir-v10")
    }

    /// Returns a temporary copy of a data directory in `tests/fixtures`.
    fn copy_of(name: &str) -> Self {
        let copy = Self::empty();
        for entry in fs::read_dir(fixture_path(name)).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), copy.0.path().join(entry.file_name())).unwrap();
        }
        copy
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Opens the store as the agent does at startup.
    fn open(&self) -> OpenedStore {
        let settings = Settings {
            directory: self.0.path(),
            address: "fixture",
            token: "test-process".to_owned(),
            wall_ms: 0,
            parse: &manifest::parse_stored,
            random: &mut |bytes| bytes.fill(1),
        };
        store::open(settings).unwrap()
    }

    /// Connects to the SQLite database directly, bypassing the agent's store code.
    fn database(&self) -> Connection {
        Connection::open(self.file("bargee.db")).unwrap()
    }
}

/// Returns the record of the workload `application/name`.
fn record<'a>(opened: &'a OpenedStore, key: &str) -> &'a WorkloadRecord {
    let found = opened.records.iter().find(|record| record.manifest.key.to_string() == key);
    found.unwrap_or_else(|| panic!("workload {key} is missing; notices: {:?}", opened.notices))
}
