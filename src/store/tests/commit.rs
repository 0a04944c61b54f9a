//! Tests that commits are persisted exactly once, with one transaction per group.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use proptest::prelude::*;

use super::*;
use crate::domain::ids::{EngineId, EngineKind};
use crate::domain::message::Message;
use crate::domain::record::Quiesce;
use crate::domain::runtime::health::failure_message;
use crate::domain::time::BootInstant;
use crate::store::database::RawRow;
use crate::store::rows::workload;

#[test]
fn records_survive_reopening() {
    let records = [
        full_record(1),
        minimal_record(2),
        WorkloadRecord { desired: Desired::Stopped, ..full_record(3) },
    ];
    let test_dir = store_with(&records);
    let opened = test_dir.open();
    assert_eq!(opened.records, records);
    assert!(opened.is_complete);
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
}

#[test]
fn quiesce_is_persisted_until_cleared() {
    let test_dir = TestDir::new();
    assert_eq!(test_dir.open().quiesce, None);
    let boot = BootId::new("b 1");
    let quiesce = Quiesce { boot, since: BootInstant(5), until: BootInstant(905_000) };
    let longer = Quiesce { until: BootInstant(9_000_000), ..quiesce.clone() };
    // When one transaction stores a pause of reconciliation twice, the last write wins.
    let writes = [&quiesce, &longer].map(|pause| Write::Quiesce(Some(pause.clone())));
    let group = writes.map(|write| commit(false, vec![write]));
    assert!(test_dir.open().store.commit(&group, 0).iter().all(Result::is_ok));
    assert_eq!(test_dir.open().quiesce, Some(longer));
    commit_ok(&mut test_dir.open().store, false, vec![Write::Quiesce(None)]);
    assert_eq!(test_dir.open().quiesce, None);
}

fn random_record() -> impl Strategy<Value = WorkloadRecord> {
    let numbers = (any::<[u32; 4]>(), any::<[u64; 8]>());
    let texts = (any::<String>(), any::<String>(), proptest::option::of(any::<String>()));
    let parts = proptest::collection::vec(any::<bool>(), 13);
    (numbers, texts, parts).prop_map(|((small, large), texts, parts)| {
        let record = full_record(large[0] % 1_000);
        let mut instance = container_record(large[1]);
        instance.stable = parts[10];
        instance.repo_digest = texts.2.clone();
        let retries = [Retry::Never, Retry::Now, Retry::At(boot_scoped_instant())];
        let retry = retries[large[0] as usize % 3].clone();
        let output = match parts[9] {
            true => FailureOutput::Pending(ContainerId::new(texts.1.as_str())),
            false => FailureOutput::Captured(texts.1.as_str().into()),
        };
        let failed = record.errors.failed_update.map(|failed| FailedUpdate {
            maybe_shutdown: retry == Retry::Never,
            retry,
            output,
            ..*failed
        });
        instance.id = parts[0].then(|| ContainerId::new(texts.0.as_str()));
        if let Some(run) = &mut instance.run {
            run.ip = texts.2.clone();
            run.pid = small[0];
            run.ports.truncate(usize::from(parts[1]));
            run.stop_signal = texts.2.clone();
        }
        let desired = [Desired::Running, Desired::Stopped, Desired::Deleted];
        WorkloadRecord {
            generation: large[2] >> 1,
            observed_generation: large[3],
            desired: desired[large[4] as usize % 3],
            created_at_ms: large[5],
            current: parts[2].then(|| instance.clone()),
            next: parts[3].then(|| Box::new(instance.clone())),
            previous: parts[11].then(|| {
                Box::new(RollbackTarget {
                    container: instance.clone(),
                    last_exit: parts[12].then(exit),
                    observed_generation: large[7],
                })
            }),
            retired: vec![instance; usize::from(parts[4])],
            requests: Requests {
                stop: record.requests.stop.filter(|_| parts[6]),
                restart: RequestCount { requested: large[6], completed: large[7] },
                ..record.requests
            },
            runs: RunHistory {
                boot: texts.2.map(BootId::new),
                last_exit: record.runs.last_exit.filter(|_| parts[7]),
                next_start: if parts[8] { NextStart::Restart } else { NextStart::Fresh },
                ..record.runs
            },
            backoff: Backoff {
                until: record.backoff.until.filter(|_| parts[9]),
                exponent: small[2],
                failures: small[1],
                rejections: small[3],
            },
            errors: Errors {
                current: Message::from_stored(texts.0),
                last: Message::from_stored(texts.1),
                failed_update: failed.filter(|_| parts[5]).map(Box::new),
                ..record.errors
            },
            ..record
        }
    })
}

proptest! {
    #[test]
    fn any_record_round_trips_through_its_row(record in random_record()) {
        let row = workload::encode(&record).unwrap();
        let raw = RawRow {
            id: 1,
            uid: record.uid.to_string(),
            generation: u64::try_from(row.generation).ok(),
            body: row.body,
            sum: row.sum,
        };
        prop_assert_eq!(workload::decode(&raw, &parse), Ok(record));
        let other = RawRow { uid: "another".into(), ..raw };
        prop_assert_eq!(workload::decode(&other, &parse), Err("checksum mismatch".to_owned()));
    }
}

#[test]
fn group_uses_one_transaction_and_no_op_writes_nothing() {
    let test_dir = store_with(&[]);
    let mut opened = test_dir.open();
    let group: Vec<_> =
        (1..=20).map(|n| commit(n % 2 == 0, vec![insert(&minimal_record(n))])).collect();
    let before = count_wal_frames(&test_dir).1;
    assert!(opened.store.commit(&group, 0).iter().all(Result::is_ok));
    let after = count_wal_frames(&test_dir);
    assert_eq!(after.1, before + 1);
    let same: Vec<_> = (1..=20).map(|n| commit(true, vec![update(&minimal_record(n))])).collect();
    assert!(opened.store.commit(&same, 0).iter().all(Result::is_ok));
    assert!(opened.store.commit(&[], 0).is_empty());
    assert_eq!(count_wal_frames(&test_dir), after);
}

#[test]
fn failed_commit_writes_nothing_and_rest_of_group_succeeds() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    let results = opened.store.commit(
        &[
            commit(true, vec![insert(&minimal_record(2))]),
            commit(true, vec![insert(&minimal_record(3)), insert(&minimal_record(1))]),
            commit(true, vec![insert(&minimal_record(4))]),
        ],
        0,
    );
    assert!(results[0].is_ok() && results[2].is_ok());
    let error = results[1].as_ref().unwrap_err();
    assert!(matches!(error, StoreError::Exists(uid) if *uid == minimal_record(1).uid), "{error}");
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.records, [minimal_record(1), minimal_record(2), minimal_record(4)]);
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
}

#[test]
fn unencodable_record_fails_with_row_error() {
    let test_dir = store_with(&[]);
    let mut opened = test_dir.open();
    let huge = WorkloadRecord { generation: u64::MAX, ..minimal_record(1) };
    let results = opened.store.commit(&[commit(true, vec![insert(&huge)])], 0);
    assert!(matches!(&results[0], Err(StoreError::Row { .. })), "{results:?}");
}

#[test]
fn probe_output_is_still_sensitive_after_reopening() {
    let error = failure_message(1, "secret");
    let mut record = full_record(1);
    (record.errors.current, record.errors.last) = (error.clone(), error.clone());
    record.errors.failed_update.as_mut().unwrap().reason = error;
    assert_eq!(store_with(std::slice::from_ref(&record)).open().records, [record]);
}

#[test]
fn update_ignores_missing_row_and_older_generation() {
    let newer =
        WorkloadRecord { generation: 5, errors: last_error("new".into()), ..minimal_record(1) };
    let test_dir = store_with(std::slice::from_ref(&newer));
    let mut opened = test_dir.open();
    let older =
        WorkloadRecord { generation: 4, errors: last_error("old".into()), ..minimal_record(1) };
    commit_ok(
        &mut opened.store,
        true,
        vec![update(&older), update(&minimal_record(2)), Write::Delete(minimal_record(3).uid)],
    );
    drop(opened);
    assert_eq!(test_dir.open().records, std::slice::from_ref(&newer));
    let mut opened = test_dir.open();
    let same = WorkloadRecord { errors: last_error("later".into()), ..newer };
    commit_ok(&mut opened.store, false, vec![update(&same)]);
    drop(opened);
    assert_eq!(test_dir.open().records, std::slice::from_ref(&same));
    commit_ok(&mut test_dir.open().store, true, vec![Write::Delete(same.uid)]);
    assert!(test_dir.open().records.is_empty());
}

#[test]
fn new_store_is_incomplete_until_marked_complete() {
    let test_dir = TestDir::new();
    let opened = test_dir.open();
    assert!(!opened.is_complete && opened.records.is_empty() && opened.notices.is_empty());
    drop(opened);
    let mut opened = test_dir.open();
    assert!(!opened.is_complete);
    commit_ok(&mut opened.store, false, vec![Write::MarkComplete]);
    drop(opened);
    assert!(test_dir.open().is_complete);
}

#[test]
fn engine_id_and_kind_are_persisted() {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    assert_eq!(opened.engine, None);
    for name in ["A at /a", "B at /b"] {
        let id = EngineId::new(name);
        commit_ok(&mut opened.store, false, vec![Write::SetEngineId(id.clone())]);
        drop(opened);
        opened = test_dir.open();
        assert_eq!(opened.engine, Some(id));
    }
    assert_eq!(opened.engine_kind, None);
    for name in EngineKind::ALL {
        commit_ok(&mut opened.store, false, vec![Write::SetEngineKind(name)]);
        drop(opened);
        opened = test_dir.open();
        assert_eq!(opened.engine_kind, Some(name));
    }
}

#[test]
fn store_id_is_stable_and_saved_in_all_three_files() {
    let test_dir = store_with(&[minimal_record(1)]);
    let (first, second) = (test_dir.open().store_id, test_dir.open().store_id);
    assert_eq!(first, second);
    assert_ne!(first, TestDir::new().open().store_id);
    let id_file = fs::read_to_string(test_dir.file("store-id")).unwrap();
    let snapshot = fs::read_to_string(test_dir.file("workloads.json")).unwrap();
    assert!(snapshot.contains(&format!("{{\"store\":\"{}\",", id_file.trim_end())), "{snapshot}");
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let sql = "SELECT value FROM meta WHERE key = 'id'";
    let id_in_database: String = connection.query_row(sql, [], |row| row.get(0)).unwrap();
    assert_eq!(id_in_database, id_file.trim_end());
}

#[test]
fn store_files_are_readable_only_by_owner() {
    let test_dir = store_with(&[minimal_record(1)]);
    let _opened = test_dir.open();
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(test_dir.dir()), 0o700);
    for name in test_dir.file_names() {
        assert_eq!(mode(test_dir.file(&name)), 0o600, "{name}");
    }
}

/// Returns the inode of `workloads.json`, which changes whenever the file is replaced.
fn snapshot_inode(test_dir: &TestDir) -> u64 {
    fs::metadata(test_dir.file("workloads.json")).unwrap().ino()
}

#[test]
fn only_desired_state_changes_rewrite_snapshot() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    let first = snapshot_inode(&test_dir);
    let observed = WorkloadRecord {
        observed_generation: 1,
        runs: RunHistory { restart_count: 4, ..RunHistory::default() },
        ..minimal_record(1)
    };
    commit_ok(&mut opened.store, false, vec![update(&observed)]);
    commit_ok(&mut opened.store, true, vec![update(&observed)]);
    assert_eq!(snapshot_inode(&test_dir), first, "the desired state did not change");
    let stopped = WorkloadRecord { desired: Desired::Stopped, ..observed };
    commit_ok(&mut opened.store, true, vec![update(&stopped), insert(&minimal_record(2))]);
    let text = fs::read_to_string(test_dir.file("workloads.json")).unwrap();
    assert_ne!(snapshot_inode(&test_dir), first);
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    let workloads = json["workloads"].as_array().unwrap();
    assert_eq!(workloads[0]["desiredState"], "stopped");
    assert_eq!(workloads[0]["createdAt"], 1_700_000_000_001_u64);
    assert_eq!(workloads[1]["uid"], minimal_record(2).uid.as_str());
    assert_eq!(workloads[1]["manifest"]["name"], "w2");
    assert_eq!(
        text.lines().count(),
        4,
        "expected one line per workload plus header and footer: {text}"
    );
}

#[test]
fn snapshot_write_failure_does_not_fail_commit() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    let file = test_dir.file("workloads.json");
    fs::remove_file(&file).unwrap();
    fs::create_dir_all(file.join("in the way")).unwrap();
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(2))]);
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(3))]);
    let notices = opened.store.take_notices();
    assert_eq!(notices.len(), 1, "the failure should be reported once: {notices:?}");
    fs::remove_dir_all(&file).unwrap();
    // The next commit of desired state retries the failed write of `workloads.json`, even though
    // that commit changes nothing itself.
    commit_ok(&mut opened.store, true, vec![update(&minimal_record(3))]);
    assert_eq!(opened.store.take_notices().len(), 1, "the recovery should be reported");
    assert!(fs::read_to_string(&file).unwrap().contains(minimal_record(2).uid.as_str()));
}

#[test]
fn opening_healthy_store_writes_nothing() {
    let test_dir = store_with(&[full_record(1), minimal_record(2)]);
    let state = || -> Vec<_> {
        let stat = |name: String| {
            let metadata = fs::metadata(test_dir.file(&name)).unwrap();
            let changed = (metadata.ino(), metadata.mtime(), metadata.mtime_nsec());
            (fs::read(test_dir.file(&name)).unwrap(), changed, name)
        };
        test_dir.file_names().into_iter().map(stat).collect()
    };
    let before = state();
    assert_eq!(test_dir.file_names(), ["bargee.db", "reserve", "store-id", "workloads.json"]);
    let opened = test_dir.open();
    assert_eq!(count_wal_frames(&test_dir), (0, 0));
    drop(opened);
    assert!(before == state());
}

/// Simulates a crash loop that updates the workload's row on every exit and restart.
#[test]
#[ignore = "test.sh --full scale"]
fn b08_thousands_of_restarts_do_not_grow_the_files() {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    let store = &mut opened.store;
    store.connection.as_ref().unwrap().pragma_update(None, "synchronous", "OFF").unwrap();
    commit_ok(store, true, vec![insert(&minimal_record(1)), insert(&minimal_record(2))]);
    let size = |test_dir: &TestDir| -> u64 {
        test_dir
            .file_names()
            .iter()
            .map(|name| fs::metadata(test_dir.file(name)).unwrap().len())
            .sum()
    };
    let mut max_size = [0; 2];
    for number in 0..10_000_u64 {
        let looping = WorkloadRecord {
            runs: RunHistory { restart_count: number, ..RunHistory::default() },
            current: Some(container_record(number)),
            errors: last_error(format!("exitCode={number} oomKilled=false")),
            ..minimal_record(1)
        };
        commit_ok(store, false, vec![update(&looping)]);
        let half = usize::from(number >= 5_000);
        if number % 50 == 0 {
            max_size[half] = max_size[half].max(size(&test_dir));
        }
    }
    assert!(max_size[1] <= max_size[0], "{max_size:?}");
}

#[test]
fn commit_on_full_disk_fails_and_changes_nothing() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    // Simulate a full disk. SQLite never lowers its page limit below the pages in use, so a limit
    // of 1 leaves no free page.
    limit_pages(&opened.store, 1);
    let text = "x".repeat(20_000);
    let large = WorkloadRecord { errors: last_error(text), ..minimal_record(2) };
    let group = [commit(true, vec![insert(&large)]), commit(false, vec![insert(&large)])];
    let before = fs::read(test_dir.file("workloads.json")).unwrap();
    for result in opened.store.commit(&group, 0) {
        assert!(matches!(result, Err(StoreError::Sqlite { .. })), "{result:?}");
    }
    assert_eq!(fs::read(test_dir.file("workloads.json")).unwrap(), before);
    limit_pages(&opened.store, 10_000);
    commit_ok(&mut opened.store, true, vec![insert(&large)]);
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.records, [minimal_record(1), large]);
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
}

#[test]
fn store_is_send() {
    fn is_send<T: Send>(_: &T) {}
    is_send(&TestDir::new().open().store);
}
