//! Tests whether the store trusts its SQLite database or its backup file `workloads.json` when they
//! disagree.

use std::fs;

use super::*;
use crate::store::checksum::Checksum;
use crate::store::snapshot::Snapshot;

#[test]
fn corrupt_row_is_quarantined_and_restored_from_snapshot() {
    let test_dir = store_with(&[full_record(1), full_record(2), full_record(3)]);
    test_dir.sql("UPDATE workloads SET body = replace(body, 'nginx:1', 'nginx:6') WHERE id = 2");
    let opened = test_dir.open();
    let by_number =
        |n: usize| opened.records.iter().find(|r| r.uid == full_record(n as u64).uid).unwrap();
    assert_eq!(opened.records.len(), 3);
    assert_eq!(*by_number(2), rebuilt(&full_record(2)));
    assert_eq!((by_number(1), by_number(3)), (&full_record(1), &full_record(3)));
    assert!(!opened.is_complete);
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert!(opened.notices[0].contains("shop/w2"), "{:?}", opened.notices);
    drop(opened);
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let sql = "SELECT uid, body, reason FROM damaged_rows";
    let kept: (String, String, String) =
        connection.query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?, row.get(2)?))).unwrap();
    assert_eq!(kept.0, full_record(2).uid.as_str());
    assert!(kept.1.contains("nginx:6") && kept.2.contains("checksum"));
    drop(connection);
    assert!(test_dir.open().notices.is_empty());
}

#[test]
fn checksum_covers_every_column() {
    for change in [
        "uid = '00000000-0000-4000-8000-00000000000X'",
        "generation = generation + 1",
        "generation = 'three'",
        "body = body || ' '",
        "body = x'ff00'",
        "sum = upper(sum) || ' '",
    ] {
        let test_dir = store_with(&[full_record(1), full_record(2)]);
        test_dir.sql(&format!("UPDATE workloads SET {change} WHERE id = 1"));
        let opened = test_dir.open();
        assert_eq!(opened.records, [full_record(2), rebuilt(&full_record(1))], "{change}");
        assert!(!opened.notices.is_empty(), "{change}");
    }
}

#[test]
fn corrupt_row_without_snapshot_is_dropped_and_reported() {
    let test_dir = store_with(&[full_record(1), full_record(2)]);
    test_dir.sql("UPDATE workloads SET sum = '' WHERE id = 1");
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    let opened = test_dir.open();
    assert_eq!(opened.records, [full_record(2)]);
    let is_reported =
        opened.notices.iter().any(|notice| notice.contains(full_record(1).uid.as_str()));
    assert!(is_reported, "{:?}", opened.notices);
    drop(opened);
    assert_eq!(test_dir.count("damaged_rows"), 1);
}

#[test]
fn externally_deleted_row_is_restored_from_snapshot() {
    let test_dir = store_with(&[full_record(1), full_record(2)]);
    test_dir.sql("DELETE FROM workloads WHERE id = 1");
    let opened = test_dir.open();
    assert_eq!(opened.records, [full_record(2), rebuilt(&full_record(1))]);
    assert!(!opened.is_complete);
}

#[test]
fn stale_snapshot_does_not_resurrect_removed_workload() {
    let test_dir = store_with(&[minimal_record(1), minimal_record(2)]);
    let old = fs::read(test_dir.file("workloads.json")).unwrap();
    let mut opened = test_dir.open();
    let removing = WorkloadRecord { desired: Desired::Deleted, ..minimal_record(1) };
    commit_ok(&mut opened.store, true, vec![update(&removing)]);
    let with_pending_removal = fs::read(test_dir.file("workloads.json")).unwrap();
    commit_ok(&mut opened.store, false, vec![Write::Delete(removing.uid)]);
    drop(opened);
    // Try two stale versions of the backup file `workloads.json`. One lists the workload's removal
    // as pending. The other predates the removal, as if the agent was killed after the database
    // commit but before rewriting the file.
    for text in [with_pending_removal, old] {
        overwrite(&test_dir.file("workloads.json"), &text);
        let opened = test_dir.open();
        assert_eq!(opened.records, [minimal_record(2)]);
        assert!(opened.is_complete && opened.notices.is_empty(), "{:?}", opened.notices);
        drop(opened);
        let now = fs::read_to_string(test_dir.file("workloads.json")).unwrap();
        assert!(!now.contains(minimal_record(1).uid.as_str()), "{now}");
    }
}

#[test]
fn row_deleted_without_prior_removal_request_stays_deleted() {
    let test_dir = store_with(&[minimal_record(1), minimal_record(2)]);
    commit_ok(&mut test_dir.open().store, false, vec![Write::Delete(minimal_record(1).uid)]);
    assert_eq!(test_dir.open().records, [minimal_record(2)]);
}

#[test]
fn database_that_lost_commits_catches_up_from_snapshot() {
    let test_dir = store_with(&[full_record(1), full_record(2), full_record(3)]);
    let old = fs::read(test_dir.file("bargee.db")).unwrap();
    let newer = WorkloadRecord {
        generation: 4,
        manifest: sample_manifest("w1", "nginx:2"),
        ..full_record(1)
    };
    let stopped = WorkloadRecord { desired: Desired::Stopped, ..full_record(2) };
    let mut opened = test_dir.open();
    let writes = vec![
        update(&newer),
        update(&stopped),
        Write::Delete(full_record(3).uid),
        insert(&minimal_record(4)),
    ];
    commit_ok(&mut opened.store, true, writes);
    drop(opened);
    overwrite(&test_dir.file("bargee.db"), &old);
    let opened = test_dir.open();
    assert_eq!(opened.records, [newer.clone(), stopped, minimal_record(4)]);
    assert!(!opened.is_complete);
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    let records = opened.records.clone();
    drop(opened);
    let again = test_dir.open();
    assert_eq!(desired_states(&again.records), desired_states(&records));
    assert!(again.notices.is_empty(), "{:?}", again.notices);
}

#[test]
fn missing_or_damaged_snapshot_is_rewritten() {
    let test_dir = store_with(&[full_record(1), full_record(2)]);
    let good = fs::read(test_dir.file("workloads.json")).unwrap();
    let half = &good[..good.len() / 2];
    for (text, aside) in [(None, 0), (Some(half), 1), (Some(&b""[..]), 2), (Some(b"{}\n"), 3)] {
        fs::remove_file(test_dir.file("workloads.json")).unwrap();
        if let Some(text) = text {
            overwrite(&test_dir.file("workloads.json"), text);
        }
        let opened = test_dir.open();
        assert_eq!(opened.records, [full_record(1), full_record(2)]);
        assert!(opened.is_complete);
        assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
        assert_eq!(fs::read(test_dir.file("workloads.json")).unwrap(), good);
        assert_eq!(test_dir.damaged_files().len(), aside);
    }
}

#[test]
fn missing_damaged_or_foreign_id_file_is_rewritten() {
    let test_dir = store_with(&[full_record(1)]);
    let id = test_dir.open().store_id;
    let good = fs::read(test_dir.file("store-id")).unwrap();
    let foreign = "0123456789abcdef".repeat(2);
    for text in [None, Some(""), Some("garbage"), Some(&foreign)] {
        fs::remove_file(test_dir.file("store-id")).unwrap();
        if let Some(text) = text {
            overwrite(&test_dir.file("store-id"), text.as_bytes());
        }
        let opened = test_dir.open();
        assert_eq!(opened.store_id, id, "{text:?}");
        assert_eq!(opened.notices.len(), usize::from(text.is_some()), "{:?}", opened.notices);
        assert_eq!(fs::read(test_dir.file("store-id")).unwrap(), good);
        assert_eq!(opened.records, [full_record(1)]);
    }
}

#[test]
fn snapshot_of_another_store_is_set_aside() {
    let other = store_with(&[minimal_record(7), minimal_record(8)]);
    let test_dir = store_with(&[full_record(1)]);
    fs::copy(other.file("workloads.json"), test_dir.file("workloads.json")).unwrap();
    let opened = test_dir.open();
    assert_eq!(opened.records, [full_record(1)]);
    assert_eq!(test_dir.damaged_files().len(), 1);
    assert!(opened.notices[0].contains("a different bargee database"), "{:?}", opened.notices);
}

#[test]
fn meta_values_with_bad_checksum_are_ignored() {
    let test_dir = store_with(&[full_record(1)]);
    let id = test_dir.open().store_id;
    test_dir.sql("UPDATE meta SET value = replace(value, '0', '1') WHERE key = 'id'");
    test_dir.sql("UPDATE meta SET value = '999' WHERE key = 'revision'");
    let opened = test_dir.open();
    assert_eq!(opened.store_id, id);
    assert_eq!(opened.records, [full_record(1)]);
    drop(opened);
    // Corrupt the checksum of the flag that says the database lists every workload, so the store
    // must no longer trust the flag.
    test_dir.sql("UPDATE meta SET sum = 'x' WHERE key = 'whole'");
    assert!(!test_dir.open().is_complete);
    // Corrupt the database's counter of desired-state changes. If the store trusted the corrupt
    // value, it would not notice the missing workload row.
    test_dir.sql("UPDATE meta SET value = '999' WHERE key = 'revision'");
    test_dir.sql("DELETE FROM workloads");
    assert_eq!(test_dir.open().records, [rebuilt(&full_record(1))]);
}

#[test]
fn snapshot_without_checksum_key_is_rejected() {
    let (id, empty_sum) = ("a".repeat(32), Checksum::default().finish());
    let text = format!(r#"{{"store":"{id}","revision":1,"workloads":[],"other":"{empty_sum}"}}"#);
    let parsed = Snapshot::parse(format!("{text}\n").as_bytes());
    assert_eq!(parsed.unwrap_err(), "has a checksum mismatch");
}

#[test]
fn catching_up_restores_secret_digests_source_and_one_off_options() {
    let test_dir = store_with(&[full_record(1)]);
    let old = fs::read(test_dir.file("bargee.db")).unwrap();
    // Only the secret file changed, so the manifest's text is the same.
    let mut manifest = WorkloadManifest::clone(&full_record(1).manifest);
    manifest.spec.env_files.get_mut("PW").unwrap().secret_digest = Some("d1ff".to_owned());
    let newer = WorkloadRecord {
        generation: 4,
        manifest: Arc::new(manifest),
        source: Source::Local,
        one_off: Some(OneOffRun { auto_remove: false, timeout: None, timed_out: false }),
        ..full_record(1)
    };
    commit_ok(&mut test_dir.open().store, true, vec![update(&newer)]);
    overwrite(&test_dir.file("bargee.db"), &old);
    assert_eq!(test_dir.open().records, [newer]);
}
