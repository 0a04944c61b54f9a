//! Tests that the store refuses data of a newer version of bargee, and leaves its
//! files unchanged.

use std::fs;

use super::*;
use crate::store::checksum::Checksum;
use crate::store::migrate;

fn store() -> TestDir {
    store_with(&[full_record(1), full_record(2), full_record(3)])
}

/// Asserts that the store is refused as one version too new, and that no file is changed, created or
/// removed.
fn assert_too_new(test_dir: &TestDir) {
    let contents = || -> Vec<_> {
        let names = test_dir.file_names().into_iter();
        names.map(|name| (fs::read(test_dir.file(&name)).unwrap(), name)).collect()
    };
    let before = contents();
    let error = open_with(&test_dir.dir(), ADDRESS, TOKEN, &parse).unwrap_err();
    assert!(contents() == before, "files changed: {:?}", test_dir.file_names());
    let StoreError::TooNew { found, known, .. } = error else { panic!("{error}") };
    assert_eq!((found, known), (migrate::latest_version() + 1, migrate::latest_version()));
}

#[test]
fn newer_workloads_json_is_refused_unless_its_checksum_fails() {
    let (test_dir, known) = (store(), migrate::latest_version());
    let (file, key) =
        (test_dir.file("workloads.json"), |version: i64| format!(r#""schema":{version},"#));
    let text = fs::read_to_string(&file).unwrap().replace(&key(known), &key(known + 1));
    overwrite(&file, text.as_bytes());
    assert_eq!(test_dir.open().notices.len(), 1);

    let (content, _) = text.rsplit_once(r#","sum":"#).unwrap();
    let mut sum = Checksum::default();
    sum.update(content.as_bytes());
    overwrite(&file, format!("{content},\"sum\":\"{}\"}}\n", sum.finish()).as_bytes());
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    assert_too_new(&test_dir);
}

#[test]
fn only_a_pending_rebuild_of_an_earlier_version_becomes_an_update() {
    use crate::store::{checksum::Checksum, database::RawRow, rows::workload};
    let record = minimal_record(1);
    let (uid, body) = (record.uid.to_string(), workload::encode(&record).unwrap().body);
    let decode = |done: u64| {
        let body = format!(r#"{{"rebuildsAsked":2,"rebuildsDone":{done},{}"#, &body[1..]);
        let sum = Checksum::of(&[uid.as_bytes(), &1_u64.to_be_bytes(), body.as_bytes()]);
        let row = RawRow { id: 1, uid: uid.clone(), generation: Some(1), body, sum };
        workload::decode(&row, &parse).unwrap()
    };
    assert_eq!((decode(2).generation, decode(2).desired_hash()), (1, record.desired_hash()));
    let pending = decode(1);
    assert_eq!((pending.generation, pending.revision.pull), (2, true));
    assert_ne!(pending.desired_hash(), record.desired_hash());
}
