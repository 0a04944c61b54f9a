//! Tests that the store refuses data that only another version of bargee can read, and leaves its
//! files unchanged.

use std::fs;

use super::*;
use crate::store::checksum::Checksum;
use crate::store::database::put_meta;
use crate::store::{Meta, migrate};

fn store() -> TestDir {
    store_with(&[full_record(1), full_record(2), full_record(3)])
}

/// Returns why the store fails to open. Asserts that no file was changed, created or removed.
fn refusal(test_dir: &TestDir) -> StoreError {
    let contents = || -> Vec<_> {
        let names = test_dir.file_names().into_iter();
        names.map(|name| (fs::read(test_dir.file(&name)).unwrap(), name)).collect()
    };
    let parse_all_but_w2 = |text: &str| match text.contains("\"w2\"") {
        true => Err("spec.future: is unknown".to_owned()),
        false => parse(text),
    };
    let before = contents();
    let error = open_with(&test_dir.dir(), ADDRESS, TOKEN, &parse_all_but_w2).unwrap_err();
    assert!(contents() == before, "files changed: {:?}", test_dir.file_names());
    error
}

fn assert_incompatible(test_dir: &TestDir, expected: &str) {
    let error = refusal(test_dir);
    let StoreError::Incompatible { cause, .. } = &error else { panic!("{error}") };
    assert!(cause.contains(expected), "{error}");
}

fn assert_too_new(test_dir: &TestDir) {
    let error = refusal(test_dir);
    let StoreError::TooNew { found, known, .. } = error else { panic!("{error}") };
    assert_eq!((found, known), (migrate::latest_version() + 1, migrate::latest_version()));
}

fn set_meta(test_dir: &TestDir, key: Meta, value: &str) {
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    put_meta(&connection, key, value).unwrap();
}

#[test]
fn newer_database_is_refused() {
    let (test_dir, newer) = (store(), migrate::latest_version() + 1);
    test_dir.sql(&format!("PRAGMA user_version = {newer}; DROP TABLE meta;"));
    assert_too_new(&test_dir);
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
fn unreadable_manifest_is_refused_and_the_schema_is_not_migrated() {
    let test_dir = store();
    test_dir.sql("PRAGMA user_version = 2");
    set_meta(&test_dir, Meta::Schema, "2");
    // Without the backup, only the row itself can cause the refusal.
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    assert_incompatible(&test_dir, "spec.future");
}

#[test]
fn damaged_database_is_not_rebuilt_from_an_unreadable_manifest() {
    let test_dir = store();
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    assert_incompatible(&test_dir, "spec.future");
}

#[test]
fn unreadable_registries_are_refused() {
    let test_dir = store_with(&[full_record(1)]);
    set_meta(&test_dir, Meta::Registries, r#"[{"name":"r","host":"r","source":"future"}]"#);
    assert_incompatible(&test_dir, "registries");
}
