//! Tests that a damaged database is moved aside and rebuilt from `workloads.json` and `store-id`.

use std::fs;

use super::*;
use crate::store::database::{header_number, put_meta};
use crate::store::{Meta, migrate};

fn records() -> Vec<WorkloadRecord> {
    (1..=5).map(full_record).collect()
}

/// Damages a store, then asserts that opening it restores every workload under the same store ID
/// and keeps the damaged file.
fn assert_rebuilt_after(case: &str, damage: impl Fn(&TestDir)) {
    let test_dir = store_with(&records());
    let id = test_dir.open().store_id;
    damage(&test_dir);
    let database_existed = test_dir.file("bargee.db").exists();
    let opened = test_dir.open();
    assert_eq!(opened.store_id, id, "{case}");
    assert!(!opened.is_complete, "{case}");
    let expected: Vec<_> = records().iter().map(rebuilt).collect();
    assert_eq!(opened.records, expected, "{case}");
    assert_eq!(opened.notices.len(), 1, "{case}: {:?}", opened.notices);
    assert!(opened.notices[0].contains("with 5 workloads"), "{case}: {:?}", opened.notices);
    assert_eq!(
        test_dir.damaged_files().len(),
        usize::from(database_existed),
        "{case}: {:?}",
        test_dir.damaged_files()
    );
    drop(opened);
    let again = test_dir.open();
    assert_eq!((again.records, again.is_complete), (expected, false), "{case}");
    assert!(again.notices.is_empty(), "{case}: {:?}", again.notices);
}

#[test]
fn rebuilds_missing_or_truncated_database() {
    assert_rebuilt_after("missing", |test_dir| {
        fs::remove_file(test_dir.file("bargee.db")).unwrap()
    });
    assert_rebuilt_after("empty", |test_dir| overwrite(&test_dir.file("bargee.db"), b""));
    for (case, part) in [("half", 2), ("a third", 3)] {
        assert_rebuilt_after(case, |test_dir| {
            let bytes = fs::read(test_dir.file("bargee.db")).unwrap();
            overwrite(&test_dir.file("bargee.db"), &bytes[..bytes.len() / part]);
        });
    }
    assert_rebuilt_after("a few bytes", |test_dir| {
        overwrite(&test_dir.file("bargee.db"), b"SQLite format 3\0")
    });
}

#[test]
fn rebuilds_when_file_is_not_a_bargee_database() {
    assert_rebuilt_after("garbage", |test_dir| {
        overwrite(&test_dir.file("bargee.db"), &[0x5a; 10_000])
    });
    assert_rebuilt_after("zeros", |test_dir| overwrite(&test_dir.file("bargee.db"), &[0; 8_192]));
    assert_rebuilt_after("database of another program", |test_dir| {
        fs::remove_file(test_dir.file("bargee.db")).unwrap();
        test_dir.sql("CREATE TABLE t (x); PRAGMA user_version = 1;");
    });
    assert_rebuilt_after("no tables", |test_dir| {
        fs::remove_file(test_dir.file("bargee.db")).unwrap();
        test_dir.sql("CREATE TABLE t (x); DROP TABLE t;");
    });
    assert_rebuilt_after("missing table", |test_dir| test_dir.sql("DROP TABLE workloads"));
    assert_rebuilt_after("another application id", |test_dir| {
        test_dir.sql("PRAGMA application_id = 7")
    });
}

#[test]
fn rebuilds_when_schema_version_differs_from_checksummed_copy() {
    assert_rebuilt_after("too high", |test_dir| test_dir.sql("PRAGMA user_version = 16777217"));
    assert_rebuilt_after("too low", |test_dir| test_dir.sql("PRAGMA user_version = 0"));
}

#[test]
fn newer_database_is_rejected_and_left_unchanged() {
    let test_dir = store_with(&records());
    let newer = migrate::latest_version() + 1;
    test_dir.sql(&format!("PRAGMA user_version = {newer}; DROP TABLE meta;"));
    let before = fs::read(test_dir.file("bargee.db")).unwrap();
    let error = test_dir.try_open().unwrap_err();
    let known = migrate::latest_version();
    assert!(
        matches!(error, StoreError::TooNew { found, known: k, .. } if (found, k) == (newer, known)),
        "{error}"
    );
    assert!(error.to_string().contains("install"), "{error}");
    assert_eq!(fs::read(test_dir.file("bargee.db")).unwrap(), before);
    assert!(test_dir.damaged_files().is_empty());
}

#[test]
fn damaged_database_without_sidecars_becomes_new_store() {
    let test_dir = store_with(&records());
    let id = test_dir.open().store_id;
    fs::remove_file(test_dir.file("store-id")).unwrap();
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    let opened = test_dir.open();
    assert_ne!(opened.store_id, id);
    assert!(opened.records.is_empty() && !opened.is_complete);
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert_eq!(test_dir.damaged_files().len(), 1);
}

#[test]
fn empty_database_without_sidecars_is_new_store() {
    let test_dir = TestDir::new();
    fs::create_dir_all(test_dir.dir()).unwrap();
    overwrite(&test_dir.file("bargee.db"), b"");
    let opened = test_dir.open();
    assert!(opened.notices.is_empty() && test_dir.damaged_files().is_empty());
}

#[test]
fn store_id_is_recovered_from_either_sidecar() {
    for lost in ["store-id", "workloads.json"] {
        let test_dir = store_with(&records());
        let id = test_dir.open().store_id;
        fs::remove_file(test_dir.file("bargee.db")).unwrap();
        fs::remove_file(test_dir.file(lost)).unwrap();
        let opened = test_dir.open();
        assert_eq!(opened.store_id, id, "without {lost}");
        let expected = if lost == "store-id" { 5 } else { 0 };
        assert_eq!(opened.records.len(), expected, "without {lost}");
        assert!(!opened.is_complete);
    }
}

#[test]
fn wal_without_database_is_set_aside() {
    let test_dir = store_with(&records());
    fs::remove_file(test_dir.file("bargee.db")).unwrap();
    overwrite(&test_dir.file("bargee.db-wal"), &[7; 5_000]);
    let opened = test_dir.open();
    assert_eq!(opened.records.len(), 5);
    assert!(test_dir.damaged_files().is_empty(), "{:?}", test_dir.damaged_files());
    let log = test_dir.file("bargee.db.damaged-20240301T000000Z-1-wal");
    assert_eq!(fs::read(log).unwrap(), [7; 5_000]);
}

#[test]
fn interrupted_rebuild_is_restarted() {
    let test_dir = store_with(&records());
    // Simulate a kill after the damaged database was renamed but before the new one was committed.
    fs::rename(test_dir.file("bargee.db"), test_dir.file("bargee.db.damaged-20240301T000000Z-1"))
        .unwrap();
    overwrite(&test_dir.file("bargee.db"), b"");
    let opened = test_dir.open();
    assert_eq!(desired_states(&opened.records), desired_states(&records()));
    assert_eq!(test_dir.damaged_files().len(), 2);
}

#[test]
fn manifest_that_no_longer_validates_is_quarantined_and_reported() {
    let test_dir = store_with(&records());
    fs::remove_file(test_dir.file("bargee.db")).unwrap();
    let strict = |text: &str| match text.contains("\"w2\"") {
        true => Err("image: not today".to_owned()),
        false => parse(text),
    };
    let opened = open_with(&test_dir.dir(), ADDRESS, TOKEN, &strict).unwrap();
    assert_eq!(opened.records.len(), 4);
    let is_reported =
        opened.notices.iter().any(|n| n.contains("not today") && n.contains("damaged_rows"));
    assert!(is_reported, "{:?}", opened.notices);
    drop(opened);
    assert_eq!(test_dir.count("damaged_rows"), 1);
}

#[test]
fn read_only_directory_fails_open_without_rebuild() {
    use nix::unistd::{Uid as User, chown, setfsuid};
    use std::os::unix::fs::PermissionsExt;

    let test_dir = store_with(&records());
    let unprivileged_user = User::from_raw(65_534);
    // Root can write anywhere, so switch this thread's file system UID to an unprivileged user.
    fs::set_permissions(test_dir.0.path(), fs::Permissions::from_mode(0o755)).unwrap();
    for name in
        test_dir.file_names().into_iter().map(|name| test_dir.file(&name)).chain([test_dir.dir()])
    {
        let _ = chown(&name, Some(unprivileged_user), None);
    }
    fs::set_permissions(test_dir.dir(), fs::Permissions::from_mode(0o500)).unwrap();
    let before = setfsuid(unprivileged_user);
    let outcome = test_dir.try_open();
    setfsuid(before);
    let error = outcome.unwrap_err();
    assert!(matches!(error, StoreError::Sqlite { .. }), "{error}");
    fs::set_permissions(test_dir.dir(), fs::Permissions::from_mode(0o700)).unwrap();
    assert_eq!(test_dir.file_names(), ["bargee.db", "reserve", "store-id", "workloads.json"]);
    assert_eq!(test_dir.open().records, records());
}

#[test]
fn open_fails_when_directory_cannot_be_created() {
    let test_dir = TestDir::new();
    overwrite(&test_dir.0.path().join("data"), b"a file");
    let error = test_dir.try_open().unwrap_err();
    assert!(matches!(error, StoreError::File { .. }), "{error}");
}

#[test]
fn disk_errors_are_not_classified_as_corruption() {
    use crate::store::error::is_corruption;
    use rusqlite::ffi;

    let error = |code| rusqlite::Error::SqliteFailure(ffi::Error::new(code), None);
    for code in [
        ffi::SQLITE_FULL,
        ffi::SQLITE_READONLY,
        ffi::SQLITE_CANTOPEN,
        ffi::SQLITE_BUSY,
        ffi::SQLITE_NOMEM,
        ffi::SQLITE_PERM,
        ffi::SQLITE_IOERR_READ,
        ffi::SQLITE_IOERR_FSYNC,
    ] {
        assert!(!is_corruption(&error(code)), "{code}");
    }
    for code in [ffi::SQLITE_CORRUPT, ffi::SQLITE_NOTADB, ffi::SQLITE_IOERR_SHORT_READ] {
        assert!(is_corruption(&error(code)), "{code}");
    }
}

/// Opening an older database must raise its schema version. New manifests may use fields that older
/// agents reject, and those agents would treat such workloads as lost.
#[test]
fn older_database_is_read_and_its_schema_version_is_raised() {
    let test_dir = store_with(&[full_record(1), minimal_record(2)]);
    test_dir.sql("PRAGMA user_version = 2");
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    put_meta(&connection, Meta::Schema, "2").unwrap();
    drop(connection);
    let opened = test_dir.open();
    assert_eq!(opened.records, [full_record(1), minimal_record(2)]);
    assert!(opened.is_complete && opened.notices.is_empty(), "{:?}", opened.notices);
    drop(opened);
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let version = header_number(&connection, "user_version").unwrap();
    assert!(version > 2, "an older agent would open the database and lose workloads");
}
