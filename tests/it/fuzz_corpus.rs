//! Replays the fuzz corpus through the fuzz targets, without libFuzzer.

#[path = "../fuzz/targets.rs"]
mod targets;

use std::fs;
use std::panic::{self, RefUnwindSafe};
use std::path::Path;

/// Runs the fuzz target `target` on every file in `directory`, which is relative to the repository
/// root.
fn replay(directory: &str, target: impl Fn(&[u8]) + RefUnwindSafe) {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory))
        .unwrap_or_else(|error| panic!("failed to read {directory}: {error}"));
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.is_file());
    assert!(!files.is_empty(), "corpus directory {directory} is empty");
    files.sort();
    for file in files {
        let bytes = fs::read(&file).unwrap();
        let result = panic::catch_unwind(|| target(&bytes));
        assert!(result.is_ok(), "fuzz target failed on {}", file.display());
    }
}

#[test]
fn manifest() {
    replay("tests/fuzz/corpus/manifest", targets::manifest);
    replay("examples", targets::manifest);
    replay("examples/cluster", targets::manifest);
}

#[test]
fn compose() {
    replay("tests/fuzz/corpus/compose", targets::compose);
}

#[test]
fn iofog() {
    replay("tests/fuzz/corpus/iofog", targets::iofog);
}

#[test]
fn config() {
    let scratch_file = tempfile::NamedTempFile::new().unwrap();
    let path = scratch_file.path();
    replay("tests/fuzz/corpus/config", |bytes| targets::config(bytes, path));
}

#[test]
fn http() {
    replay("tests/fuzz/corpus/http", targets::http);
}

#[test]
fn docker() {
    replay("tests/fuzz/corpus/docker", targets::docker);
}

#[test]
fn cri_log() {
    replay("tests/fuzz/corpus/cri-log", targets::cri_log);
}

#[test]
fn iofog_sync() {
    replay("tests/fuzz/corpus/iofog-sync", targets::iofog_sync);
}

#[test]
fn node_message() {
    replay("tests/fuzz/corpus/node-message", targets::node_message);
}

#[test]
fn delta() {
    replay("tests/fuzz/corpus/delta", targets::delta);
}
