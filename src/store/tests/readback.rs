//! Tests that after a commit error, the store reads the database back before it reports the result.

use super::*;
use crate::domain::ids::EngineId;
use crate::store::MetaCounters;
use crate::store::verify_commit::ExpectedState;

/// Returns one write of each kind, for a store that holds workloads 1 to 4 and journal entries 1 to
/// 3.
fn all_write_kinds() -> Vec<Write> {
    let stopped = WorkloadRecord { desired: Desired::Stopped, ..minimal_record(1) };
    let claimed = JournalEntry { attempts: 1, error: "again".into(), ..create_entry(3) };
    vec![
        insert(&minimal_record(5)),
        update(&stopped),
        Write::Delete(minimal_record(2).uid),
        append_entry(4),
        Write::JournalClaim(claimed),
        Write::JournalResolve(Seq(1)),
        Write::JournalDrop(Seq(2)),
        Write::MarkComplete,
    ]
}

fn prepared_store() -> (TestDir, OpenedStore) {
    let test_dir = TestDir::new();
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, true, (1..=4).map(|n| insert(&minimal_record(n))).collect());
    commit_ok(&mut opened.store, false, vec![append_entry(1), append_entry(2), append_entry(3)]);
    (test_dir, opened)
}

fn assert_committed(test_dir: &TestDir) {
    let opened = test_dir.open();
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
    assert_eq!(seqs(&opened.entries), [3, 4]);
    assert_eq!(opened.entries[0].error, "again");
    let stopped = WorkloadRecord { desired: Desired::Stopped, ..minimal_record(1) };
    assert_eq!(opened.records, [stopped, minimal_record(3), minimal_record(4), minimal_record(5)]);
    assert!(opened.is_complete);
    assert_eq!(opened.next_seq, Seq(5));
}

fn assert_not_committed(test_dir: &TestDir) {
    let opened = test_dir.open();
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
    assert_eq!(seqs(&opened.entries), [1, 2, 3]);
    assert_eq!(
        opened.records,
        [minimal_record(1), minimal_record(2), minimal_record(3), minimal_record(4)]
    );
    assert!(!opened.is_complete);
}

#[test]
fn commit_succeeds_when_data_is_found_after_sync_error() {
    let (test_dir, mut opened) = prepared_store();
    fault::on_next_commit(|transaction| {
        transaction.commit()?;
        Err(fault::sync_failed())
    });
    commit_ok(&mut opened.store, true, all_write_kinds());
    assert!(fault::hook_has_run());
    // The commit was checkpointed, so it no longer depends on the write-ahead log.
    assert_eq!(count_wal_frames(&test_dir), (0, 0));
    let text = fs::read_to_string(test_dir.file("workloads.json")).unwrap();
    assert!(
        text.contains(minimal_record(5).uid.as_str())
            && !text.contains(minimal_record(2).uid.as_str())
    );
    // The store still accepts commits after the failed disk sync.
    commit_ok(&mut opened.store, false, vec![append_entry(5), Write::JournalResolve(Seq(5))]);
    drop(opened);
    assert_eq!(test_dir.open().next_seq, Seq(6));
}

#[test]
fn commit_found_after_sync_error_is_complete() {
    let (test_dir, mut opened) = prepared_store();
    fault::on_next_commit(|transaction| {
        transaction.commit()?;
        Err(fault::sync_failed())
    });
    commit_ok(&mut opened.store, true, all_write_kinds());
    drop(opened);
    assert_committed(&test_dir);
}

#[test]
fn rolled_back_commit_fails_and_can_be_retried() {
    let (test_dir, mut opened) = prepared_store();
    let before = fs::read(test_dir.file("workloads.json")).unwrap();
    fault::on_next_commit(|transaction| {
        transaction.rollback()?;
        Err(fault::sync_failed())
    });
    let results = opened.store.commit(&[commit(true, all_write_kinds())], 0);
    assert!(matches!(results[..], [Err(StoreError::Sqlite { .. })]), "{results:?}");
    assert_eq!(fs::read(test_dir.file("workloads.json")).unwrap(), before);
    drop(opened);
    assert_not_committed(&test_dir);
    commit_ok(&mut test_dir.open().store, true, all_write_kinds());
    assert_committed(&test_dir);
}

#[test]
fn transaction_left_open_is_not_mistaken_for_committed() {
    let (test_dir, mut opened) = prepared_store();
    fault::on_next_commit(|mut transaction| {
        transaction.set_drop_behavior(rusqlite::DropBehavior::Ignore);
        let busy = rusqlite::ffi::Error::new(rusqlite::ffi::SQLITE_BUSY);
        Err(rusqlite::Error::SqliteFailure(busy, None))
    });
    let results = opened.store.commit(&[commit(true, all_write_kinds())], 0);
    assert!(matches!(results[..], [Err(StoreError::Sqlite { .. })]), "{results:?}");
    commit_ok(&mut opened.store, false, vec![update(&minimal_record(1))]);
    drop(opened);
    assert_not_committed(&test_dir);
}

/// Fails the commit of `group` while the database is unreadable, so that its outcome is unknown.
/// `takes_effect` says whether the commit is actually persisted.
pub(super) fn commit_with_unknown_outcome(
    test_dir: &TestDir,
    opened: &mut OpenedStore,
    group: &[Commit],
    takes_effect: bool,
) {
    let (dir, moved_dir) = (test_dir.dir(), test_dir.0.path().join("away"));
    let restore = (moved_dir.clone(), dir.clone());
    fault::on_next_commit(move |transaction| {
        if takes_effect {
            transaction.commit()?
        } else {
            transaction.rollback()?
        }
        fs::rename(dir, moved_dir).unwrap();
        Err(fault::sync_failed())
    });
    let results = opened.store.commit(group, 0);
    assert_eq!(results.len(), group.len());
    for result in results {
        let error = result.unwrap_err();
        assert!(matches!(error, StoreError::Unknown { .. }), "{error}");
        assert!(error.to_string().contains("not known"), "{error}");
    }
    // The data directory is still unavailable, so the next commit fails too.
    let results = opened.store.commit(&[commit(false, vec![append_entry(8)])], 0);
    assert!(matches!(results[..], [Err(StoreError::Sqlite { .. })]), "{results:?}");
    fs::rename(restore.0, restore.1).unwrap();
}

#[test]
fn store_recovers_from_unknown_outcome_when_disk_returns() {
    let (test_dir, mut opened) = prepared_store();
    commit_with_unknown_outcome(&test_dir, &mut opened, &[commit(true, all_write_kinds())], false);
    commit_ok(&mut opened.store, false, vec![update(&minimal_record(4))]);
    drop(opened);
    assert_not_committed(&test_dir);
}

/// A commit with an unknown outcome was reported as failed, so its writes must not remain in the
/// database.
#[test]
fn next_commit_undoes_commit_with_unknown_outcome() {
    let (test_dir, mut opened) = prepared_store();
    let newer = WorkloadRecord { generation: 2, ..minimal_record(3) };
    let both = vec![
        insert(&minimal_record(5)),
        update(&newer),
        append_entry(4),
        Write::JournalResolve(Seq(1)),
    ];
    commit_with_unknown_outcome(&test_dir, &mut opened, &[commit(true, both)], true);
    let observed = WorkloadRecord {
        runs: RunHistory { restart_count: 7, ..RunHistory::default() },
        ..minimal_record(3)
    };
    commit_ok(
        &mut opened.store,
        false,
        vec![update(&observed), append_entry(5), Write::JournalResolve(Seq(1))],
    );
    // An earlier update of the workload's row had an unknown outcome. Once the row is rewritten
    // successfully, the store trusts its generation again and refuses to overwrite it with an older
    // one.
    commit_ok(&mut opened.store, false, vec![update(&newer)]);
    commit_ok(&mut opened.store, false, vec![update(&observed)]);
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.records, [minimal_record(1), minimal_record(2), newer, minimal_record(4)]);
    assert_eq!(seqs(&opened.entries), [2, 3, 5]);
}

/// If the agent dies before undoing a commit with an unknown outcome, the commit stays, as any
/// unacknowledged commit may.
#[test]
fn commit_with_unknown_outcome_stays_without_later_commit() {
    let (test_dir, mut opened) = prepared_store();
    commit_with_unknown_outcome(
        &test_dir,
        &mut opened,
        &[commit(true, vec![insert(&minimal_record(5)), append_entry(4)])],
        true,
    );
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.records.len(), 5);
    assert_eq!(seqs(&opened.entries), [1, 2, 3, 4]);
}

#[test]
fn group_with_unknown_outcome_is_not_retried() {
    let (test_dir, mut opened) = prepared_store();
    let group = [commit(false, vec![append_entry(4)]), commit(false, vec![append_entry(5)])];
    commit_with_unknown_outcome(&test_dir, &mut opened, &group, true);
    drop(opened);
    assert_eq!(seqs(&test_dir.open().entries), [1, 2, 3, 4, 5]);
}

#[test]
fn rolled_back_group_is_retried_commit_by_commit() {
    let (test_dir, mut opened) = prepared_store();
    fault::on_next_commit(|transaction| {
        transaction.rollback()?;
        Err(fault::sync_failed())
    });
    let group = [commit(false, vec![append_entry(4)]), commit(false, vec![append_entry(5)])];
    assert!(opened.store.commit(&group, 0).iter().all(Result::is_ok));
    drop(opened);
    assert_eq!(seqs(&test_dir.open().entries), [1, 2, 3, 4, 5]);
}

/// Commits `committed` to a store with sample data, then returns true if reading the database back
/// finds the writes in `expected`.
fn is_found(committed: Vec<Write>, expected: Vec<Write>) -> bool {
    let (_home, mut opened) = prepared_store();
    commit_ok(&mut opened.store, true, committed);
    let group = [commit(true, expected)];
    let counters = MetaCounters { revision: None, last_seq: None };
    let Store { connection, journal, .. } = &opened.store;
    ExpectedState::after(&group, counters)
        .matches_database(connection.as_ref().unwrap(), journal)
        .unwrap()
}

#[test]
fn verification_detects_each_missing_write() {
    for write in all_write_kinds() {
        assert!(is_found(vec![write.clone()], vec![write.clone()]), "{write:?}");
        assert!(!is_found(vec![], vec![write.clone()]), "{write:?}");
    }
}

#[test]
fn verification_combines_writes_of_one_group() {
    let newer = WorkloadRecord { generation: 2, ..minimal_record(5) };
    let both = || vec![insert(&minimal_record(5)), update(&newer)];
    assert!(is_found(both(), both()));
    assert!(!is_found(vec![], both()), "a later update must not hide a missing insert");
    let stale = || vec![insert(&newer), update(&minimal_record(5))];
    assert!(is_found(stale(), stale()));
    let gone = || vec![insert(&newer), Write::Delete(newer.uid.clone()), update(&newer)];
    assert!(is_found(gone(), gone()));
    let appended_and_resolved = || vec![append_entry(4), Write::JournalResolve(Seq(4))];
    assert!(is_found(appended_and_resolved(), appended_and_resolved()));
    // An update of a workload that has no database row changes nothing, so it counts as committed.
    assert!(is_found(vec![], vec![update(&minimal_record(9))]));
}

#[test]
fn commit_that_sets_the_engine_id_twice_is_found_after_sync_error() {
    let (test_dir, mut opened) = prepared_store();
    fault::on_next_commit(|transaction| {
        transaction.commit()?;
        Err(fault::sync_failed())
    });
    let writes = ["first", "second"].map(|id| Write::SetEngineId(EngineId::new(id)));
    commit_ok(&mut opened.store, false, writes.into());
    drop(opened);
    assert_eq!(test_dir.open().engine, Some(EngineId::new("second")));
}
