//! Tests of creating and applying deltas. `tests/it/cli/image_delta.rs` covers publishing.

use std::fs::File;
use std::io::Write;

use proptest::collection::vec;
use proptest::prelude::*;
use sha2::{Digest as _, Sha256};

use super::create::write_delta;
use super::format::{ADD, COPY, DATA, MAGIC, OPEN, SEEK, WINDOW_LOG};
use super::matching::Layer;
use super::{ApplyError, apply, create};
use crate::domain::spec::Digest;

const OLD_TAR: &[u8] = include_bytes!("../../tests/fixtures/tar-diff/old.tar");
const REFERENCE_DELTA: &[u8] = include_bytes!("../../tests/fixtures/tar-diff/new.tardiff");
const MAX_BYTES: u64 = 1 << 20;

fn noise(seed: u8, len: usize) -> Vec<u8> {
    let blocks = (0..len).flat_map(|index| Sha256::digest(format!("{seed} {index}")).to_vec());
    blocks.take(len).collect()
}

fn tar(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, path, *content).unwrap();
    }
    builder.into_inner().unwrap()
}

fn file(bytes: &[u8]) -> File {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    file
}

fn applied(delta: &[u8], old: &[u8]) -> Result<Vec<u8>, ApplyError> {
    let mut out = Vec::new();
    apply(delta, &file(old), &mut out, MAX_BYTES).map(|()| out)
}

/// Asserts that a delta rebuilds the tar `new`, and returns the delta's size.
fn round_trip(old: &[u8], new: &[u8]) -> usize {
    let mut delta = Vec::new();
    create(&file(old), &file(new), &mut delta).unwrap();
    assert!(applied(&delta, old).unwrap() == new);
    delta.len()
}

fn delta_of(operations: &[u8], window_log: u32) -> Vec<u8> {
    let mut encoder = zstd::Encoder::new(MAGIC.to_vec(), 1).unwrap();
    encoder.window_log(window_log).unwrap();
    encoder.write_all(operations).unwrap();
    encoder.finish().unwrap()
}

fn open(path: &str) -> Vec<u8> {
    [[OPEN, path.len() as u8].as_slice(), path.as_bytes()].concat()
}

#[test]
fn delta_of_the_reference_tool_is_applied() {
    let new = applied(REFERENCE_DELTA, OLD_TAR).unwrap();
    assert_eq!(
        Digest::of(&new).hex(),
        "43c6cb7bb229360e59efe5f89b443a2766237ea9bbc2434924b7d5fda61039c1"
    );
}

#[test]
fn changed_moved_and_renamed_files_are_taken_from_the_old_layer() {
    let (content, decoy) = (noise(1, 8_000), noise(2, 8_000));
    let mut edited = [&content[5_000..], b"inserted".as_slice(), &content[..4_000]].concat();
    edited[100] ^= 1;
    let long_path = "directory/".repeat(20) + "file";
    for (old_path, decoy_path, new_path, new_content) in [
        ("a/one", "b/two", "b/two", &content),
        ("v1/lib", "v2/lib", "v1/lib", &edited),
        ("py3.11/a/init", "py3.11/b/init", "py3.12/a/init", &edited),
        ("lib/tool.a.so", "lib/tool.b.so", "usr/lib/tool.a.so", &edited),
        ("main.3f2a.js", "main.3f2a.css", "main.c0de.js", &edited),
        (long_path.as_str(), "other", long_path.as_str(), &edited),
        ("twice", "twice", "twice", &content),
    ] {
        let old = tar(&[(decoy_path, &decoy), (old_path, &content)]);
        let size = round_trip(&old, &tar(&[("empty", b""), (new_path, new_content)]));
        assert!(size < 400, "{old_path} to {new_path} takes {size} bytes");
    }
}

#[test]
fn file_that_the_old_layer_overwrites_is_not_a_source() {
    let old = tar(&[("a", b"first"), ("a", b"other")]);
    round_trip(&old, &tar(&[("b", b"first")]));
}

#[test]
fn large_file_is_compared_in_pieces() {
    let content = noise(1, 40_000);
    let edited = [&content[..15_000], b"inserted".as_slice(), &content[15_500..]].concat();
    let (old, new) = (tar(&[("a", &content)]), tar(&[("a", &edited)]));
    let (index, mut delta) = (|tar| Layer::index(file(tar)).unwrap(), Vec::new());
    write_delta(&index(&old), &index(&new), &mut delta, 6_000).unwrap();
    assert!(applied(&delta, &old).unwrap() == new);
    assert!(delta.len() < 400, "{} bytes", delta.len());
}

#[test]
fn layer_that_shares_the_most_content_scores_highest() {
    let index = |files: &[(&str, &[u8])]| Layer::index(file(&tar(files))).unwrap();
    let new = index(&[("app/big", &[1; 900]), ("app/small", &[2; 10])]);
    assert_eq!(index(&[("etc/other", &[3; 900])]).overlap(&new), 0);
    let same_small = index(&[("app/small", &[2; 10])]).overlap(&new);
    let same_name = index(&[("opt/big", &[3; 900])]).overlap(&new);
    let same_big = index(&[("moved", &[1; 900])]).overlap(&new);
    assert!(0 < same_small && same_small < same_name && same_name < same_big);
}

#[test]
fn hostile_operations_are_rejected() {
    let old = tar(&[("a", b"12345"), ("b", b"67890")]);
    let after_open = |rest: &[u8]| [open("./a").as_slice(), rest].concat();
    let valid = after_open(&[SEEK, 3, COPY, 1, ADD, 1, 2, DATA, 1, b'x']);
    assert_eq!(applied(&delta_of(&valid, WINDOW_LOG), &old).unwrap(), b"47x");
    for (name, operations) in [
        ("path above the layer", open("../a")),
        ("path on the host", open("/etc/passwd")),
        ("long path", vec![OPEN, 0xff, 0xff, 0xff, 0x7f]),
        ("no open file", vec![COPY, 1]),
        ("read into the next file", after_open(&[COPY, 6])),
        ("seek past the end", after_open(&[SEEK, 0x80, 0x08, COPY, 1])),
        ("missing data", vec![DATA, 2, 0]),
        ("missing addends", after_open(&[ADD, 2, 0])),
        ("endless number", [vec![SEEK], vec![0xff; 20], vec![0]].concat()),
        ("unknown operation", vec![5, 0]),
        ("endless seeks", [SEEK, 0].repeat(2_000)),
        ("endless empty writes", [DATA, 0].repeat(2_000)),
        ("endless opens", open(&format!("{}a", "/".repeat(120))).repeat(200)),
    ] {
        let result = applied(&delta_of(&operations, WINDOW_LOG), &old);
        assert!(matches!(result, Err(ApplyError::Invalid(_))), "{name}: {result:?}");
    }
    let large_window = applied(&delta_of(&valid, WINDOW_LOG + 1), &old);
    assert!(matches!(large_window, Err(ApplyError::Invalid(_))), "{large_window:?}");
}

#[test]
fn output_stops_at_the_limit() {
    let operations = [open("a"), [SEEK, 0, COPY, 5].repeat(3)].concat();
    let (delta, old) = (delta_of(&operations, WINDOW_LOG), file(&tar(&[("a", b"12345")])));
    apply(delta.as_slice(), &old, &mut Vec::new(), 15).unwrap();
    let mut out = Vec::new();
    assert!(matches!(apply(delta.as_slice(), &old, &mut out, 14), Err(ApplyError::TooLarge)));
    assert!(out.len() <= 14);
}

#[test]
fn truncated_delta_is_invalid() {
    for length in 0..REFERENCE_DELTA.len() {
        let result = applied(&REFERENCE_DELTA[..length], OLD_TAR).map(|out| out.len());
        assert!(matches!(result, Err(ApplyError::Invalid(_))), "{length} bytes: {result:?}");
    }
}

#[test]
fn full_disk_is_not_blamed_on_the_delta() {
    let mut full = File::options().write(true).open("/dev/full").unwrap();
    let result = apply(REFERENCE_DELTA, &file(OLD_TAR), &mut full, MAX_BYTES);
    assert!(matches!(result, Err(ApplyError::Io(_))), "{result:?}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn any_edit_survives_a_round_trip(
        old in vec(0..3_u8, 0..3_000),
        edits in vec((0..3_000_usize, 0..200_usize, vec(any::<u8>(), 0..40)), 0..5),
    ) {
        let mut new = old.clone();
        for (at, removed, inserted) in edits {
            new.splice(at.min(new.len())..(at + removed).min(new.len()), inserted);
        }
        round_trip(&tar(&[("a", &old)]), &tar(&[("a", &new)]));
    }
}
