//! Tests that journal entries are read back unchanged, that sequence numbers are never reused, and
//! that only the agent process that owns an entry can mark it as finished.

use proptest::prelude::*;

use super::*;
use crate::limits::SEQ_BLOCK;
use crate::store::error::EntryProblem;

fn all_kinds() -> Vec<JournalEntry> {
    let (uid, container) = (minimal_record(1).uid, Some(ContainerId::new("c1")));
    let name = |text: &str| ContainerName::new(text);
    let remove = |container| Intent::Remove {
        uid: minimal_record(1).uid,
        container_name: name("bargee-w-1"),
        container,
    };
    let replace = |container| Intent::Replace {
        uid: minimal_record(1).uid,
        old: name("bargee-w-1"),
        container,
        new: name("bargee-w-2"),
    };
    let tried = JournalEntry { attempts: 3, error: "engine \u{0} away".into(), ..create_entry(1) };
    vec![
        tried,
        entry(2, Intent::Create { uid, container_name: name("näme \"quoted\" \\ \u{0}") }),
        entry(3, remove(None)),
        entry(4, remove(container.clone())),
        entry(5, replace(None)),
        entry(6, replace(container)),
        JournalEntry { token: "another".into(), at_ms: 0, ..create_entry(u64::MAX / 4) },
    ]
}

#[test]
fn all_entry_kinds_round_trip_in_order() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    assert!(opened.entries.is_empty());
    let backwards = all_kinds().into_iter().rev().map(Write::JournalAppend).collect();
    commit_ok(&mut opened.store, false, backwards);
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.entries, all_kinds());
    assert_eq!(opened.next_seq, Seq(u64::MAX / 4 + 1));
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn any_entry_round_trips(
        texts in proptest::collection::vec(".{1,40}", 4),
        numbers in any::<(u32, u32, u32)>(),
    ) {
        let home = TestDir::new();
        let mut opened = home.open();
        let intent = Intent::Replace {
            uid: Uid::new(texts[0].as_str()),
            old: ContainerName::new(texts[1].as_str()),
            container: Some(ContainerId::new(texts[2].as_str())),
            new: ContainerName::new(texts[3].as_str()),
        };
        let entry = JournalEntry {
            seq: Seq(numbers.0.into()),
            intent,
            token: texts[0].clone(),
            at_ms: numbers.1.into(),
            attempts: numbers.2,
            error: texts[1].clone(),
        };
        commit_ok(&mut opened.store, false, vec![Write::JournalAppend(entry.clone())]);
        drop(opened);
        prop_assert_eq!(home.open().entries, [entry]);
    }
}

#[test]
fn keys_contain_node_name_and_sort_by_seq() {
    let test_dir = store_with(&[]);
    commit_ok(&mut test_dir.open().store, false, vec![append_entry(10), append_entry(9)]);
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let mut statement = connection.prepare("SELECT key, body FROM journal ORDER BY key").unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    let rows: Vec<(String, String)> = rows.map(Result::unwrap).collect();
    assert_eq!(rows[0].0, "/wal/node-1/00000000000000000009");
    assert_eq!(rows[1].0, "/wal/node-1/00000000000000000010");
    let expected = serde_json::json!({
        "uid": minimal_record(9).uid.as_str(),
        "direction": "create",
        "instance": "bargee-w-00000009",
    });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&rows[0].1).unwrap(), expected);
}

#[test]
fn seq_continues_after_resolved_entries() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    assert_eq!(opened.next_seq, Seq(1));
    commit_ok(&mut opened.store, false, vec![append_entry(1), append_entry(2)]);
    commit_ok(
        &mut opened.store,
        false,
        vec![Write::JournalResolve(Seq(1)), Write::JournalResolve(Seq(2))],
    );
    drop(opened);
    for _ in 0..3 {
        let opened = test_dir.open();
        assert!(opened.entries.is_empty());
        assert_eq!(opened.next_seq, Seq(3));
    }
}

#[test]
fn seq_continues_after_database_rebuild() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut highest = 0;
    for round in 1..=3 {
        let mut opened = test_dir.open();
        // Append enough journal entries to exceed the upper bound on sequence numbers that is
        // recorded in `workloads.json`, without changing the desired state.
        for step in 0..SEQ_BLOCK * 2 / 100 {
            let from = opened.next_seq.0 + step * 100;
            let writes = (from..from + 100).map(append_entry).collect();
            commit_ok(&mut opened.store, false, writes);
            highest = from + 99;
        }
        drop(opened);
        fs::remove_file(test_dir.file("bargee.db")).unwrap();
        let opened = test_dir.open();
        assert!(opened.next_seq.0 > highest, "round {round}: {:?} {highest}", opened.next_seq);
        assert!(opened.next_seq.0 <= highest + SEQ_BLOCK + 1);
    }
}

#[test]
fn seq_continues_after_lost_commits_or_corrupt_counter() {
    let test_dir = store_with(&[minimal_record(1)]);
    let old = fs::read(test_dir.file("bargee.db")).unwrap();
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, false, vec![append_entry(1), append_entry(2)]);
    commit_ok(&mut opened.store, true, vec![insert(&minimal_record(2))]);
    drop(opened);
    let newest = fs::read(test_dir.file("bargee.db")).unwrap();
    overwrite(&test_dir.file("bargee.db"), &old);
    assert!(test_dir.open().next_seq > Seq(2));
    overwrite(&test_dir.file("bargee.db"), &newest);
    test_dir.sql("UPDATE meta SET value = '0' WHERE key = 'lastSeq'; DELETE FROM journal");
    assert!(test_dir.open().next_seq > Seq(2));
}

#[test]
fn seq_continues_after_truncated_wal() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    commit_ok(&mut opened.store, false, vec![append_entry(2), Write::JournalResolve(Seq(1))]);
    // Copy the files as a kill would leave them, with the last transaction truncated.
    let other = TestDir::new();
    fs::create_dir(other.dir()).unwrap();
    for name in ["bargee.db", "bargee.db-wal", "store-id", "workloads.json"] {
        let bytes = fs::read(test_dir.file(name)).unwrap();
        let end = bytes.len() - if name.ends_with("-wal") { 100 } else { 0 };
        overwrite(&other.file(name), &bytes[..end]);
    }
    let opened = other.open();
    assert_eq!(seqs(&opened.entries), [1]);
    assert!(opened.next_seq > Seq(2));
}

#[test]
fn snapshot_is_not_rewritten_for_each_entry() {
    use std::os::unix::fs::MetadataExt;

    let test_dir = store_with(&[minimal_record(1)]);
    let mut opened = test_dir.open();
    let inode = || fs::metadata(test_dir.file("workloads.json")).unwrap().ino();
    let (mut replaced, mut last) = (0, inode());
    for seq in 1..=SEQ_BLOCK {
        commit_ok(&mut opened.store, false, vec![append_entry(seq)]);
        let now = inode();
        replaced += u32::from(std::mem::replace(&mut last, now) != now);
    }
    assert_eq!(replaced, 1);
}

#[test]
fn duplicate_seq_is_rejected() {
    let test_dir = store_with(&[]);
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    let other = JournalEntry { token: "another".into(), ..create_entry(1) };
    let writes = vec![insert(&minimal_record(1)), Write::JournalAppend(other)];
    assert_entry_error(&mut opened.store, writes, Seq(1), EntryProblem::Exists);
    drop(opened);
    let opened = test_dir.open();
    assert_eq!(opened.entries, [create_entry(1)]);
    assert!(opened.records.is_empty());
}

/// Commits `writes` and asserts that the commit fails with `expected_problem` for the journal entry
/// whose sequence number is `expected`.
fn assert_entry_error(
    store: &mut Store,
    writes: Vec<Write>,
    expected: Seq,
    expected_problem: EntryProblem,
) {
    let results = store.commit(&[commit(true, writes)], 0);
    let [Err(StoreError::Entry { seq, problem })] = &results[..] else { panic!("{results:?}") };
    assert_eq!((*seq, *problem), (expected, expected_problem));
}

#[test]
fn claim_updates_token_attempts_and_error_of_existing_entry() {
    let test_dir = store_with(&[]);
    commit_ok(&mut test_dir.open().store, false, vec![append_entry(1), append_entry(2)]);
    let mut opened = test_dir.open_as(ADDRESS, "later");
    let claimed = JournalEntry {
        token: "later".into(),
        attempts: 2,
        error: "no\nanswer".into(),
        ..create_entry(1)
    };
    commit_ok(&mut opened.store, false, vec![Write::JournalClaim(claimed.clone())]);
    commit_ok(&mut opened.store, false, vec![Write::JournalClaim(create_entry(3))]);
    drop(opened);
    let mut opened = test_dir.open_as(ADDRESS, "later");
    assert_eq!(opened.entries, [claimed, create_entry(2)]);
    assert!(opened.records.is_empty());
    commit_ok(&mut opened.store, false, vec![Write::JournalResolve(Seq(1))]);
    let foreign = vec![Write::JournalResolve(Seq(2))];
    assert_entry_error(&mut opened.store, foreign, Seq(2), EntryProblem::Foreign);
}

#[test]
fn resolving_foreign_entry_fails_and_writes_nothing() {
    let test_dir = store_with(&[minimal_record(1)]);
    commit_ok(&mut test_dir.open().store, false, vec![append_entry(1)]);
    let mut opened = test_dir.open_as(ADDRESS, "later");
    let observed = WorkloadRecord { observed_generation: 1, ..minimal_record(1) };
    let writes = vec![update(&observed), append_entry(2), Write::JournalResolve(Seq(1))];
    assert_entry_error(&mut opened.store, writes, Seq(1), EntryProblem::Foreign);
    drop(opened);
    let mut opened = test_dir.open_as(ADDRESS, "later");
    assert_eq!((seqs(&opened.entries), &opened.records[..]), (vec![1], &[minimal_record(1)][..]));
    // Resolving a journal entry that does not exist succeeds.
    commit_ok(&mut opened.store, false, vec![update(&observed), Write::JournalResolve(Seq(7))]);
    // An operator may drop a journal entry that another agent process wrote, and dropping it twice
    // is harmless.
    commit_ok(
        &mut opened.store,
        false,
        vec![Write::JournalDrop(Seq(1)), Write::JournalDrop(Seq(1))],
    );
    drop(opened);
    assert!(test_dir.open().entries.is_empty());
}

#[test]
fn failed_resolve_does_not_fail_rest_of_group() {
    let test_dir = store_with(&[]);
    commit_ok(
        &mut test_dir.open().store,
        false,
        vec![append_entry(1), append_entry(2), append_entry(3)],
    );
    let mut opened = test_dir.open_as(ADDRESS, "later");
    let claim =
        |seq| Write::JournalClaim(JournalEntry { token: "later".into(), ..create_entry(seq) });
    commit_ok(&mut opened.store, false, vec![claim(1), claim(3)]);
    let resolve = |seq| commit(false, vec![Write::JournalResolve(Seq(seq))]);
    let results = opened.store.commit(&[resolve(1), resolve(2), resolve(3)], 0);
    assert!(results[0].is_ok() && results[1].is_err() && results[2].is_ok());
    drop(opened);
    assert_eq!(seqs(&test_dir.open().entries), [2]);
}

#[test]
fn entries_of_another_node_are_ignored_and_reported() {
    let test_dir = store_with(&[]);
    commit_ok(&mut test_dir.open().store, false, vec![append_entry(1), append_entry(2)]);
    let mut opened = test_dir.open_as("node-2", TOKEN);
    assert!(opened.entries.is_empty());
    assert_eq!(opened.next_seq, Seq(3), "sequence numbers are shared by the whole store");
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert!(
        opened.notices[0].contains("2 journal entries that belong to another node name"),
        "{:?}",
        opened.notices
    );
    commit_ok(&mut opened.store, false, vec![Write::JournalResolve(Seq(1))]);
    commit_ok(&mut opened.store, false, vec![append_entry(3)]);
    drop(opened);
    assert_eq!(test_dir.open().entries, [create_entry(1), create_entry(2)]);
    assert_eq!(test_dir.open_as("node-2", TOKEN).entries, [create_entry(3)]);
}

#[test]
fn migration_adds_missing_journal_table() {
    let test_dir = store_with(&[full_record(1)]);
    let before = "DROP TABLE journal; DELETE FROM meta WHERE key = 'lastSeq';
                  PRAGMA user_version = 1;";
    test_dir.sql(before);
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    crate::store::database::put_meta(&connection, crate::store::Meta::Schema, "1").unwrap();
    drop(connection);
    let mut opened = test_dir.open();
    assert!(opened.notices.is_empty(), "{:?}", opened.notices);
    assert_eq!(opened.records, [full_record(1)]);
    assert!(opened.is_complete && opened.entries.is_empty());
    commit_ok(&mut opened.store, false, vec![append_entry(opened.next_seq.0)]);
    drop(opened);
    assert_eq!(test_dir.open().entries.len(), 1);
}

#[test]
fn journal_write_uses_one_transaction_and_few_pages() {
    // Omit some optional parts, so that each workload's row fits in one database page.
    let full = |n| {
        let mut record = full_record(n);
        (record.pre_resize_manifest, record.next, record.errors.exit) = (None, None, None);
        record.revision = Default::default();
        record.undo_targets.clear();
        record.release = None;
        record.retired.clear();
        record
    };
    let test_dir = store_with(&(1..=100).map(full).collect::<Vec<_>>());
    let mut opened = test_dir.open();
    commit_ok(&mut opened.store, false, vec![append_entry(1)]);
    let observed = |n| update(&WorkloadRecord { observed_generation: n, ..full(50) });
    let mut cost = |writes| {
        let before = count_wal_frames(&test_dir);
        commit_ok(&mut opened.store, false, writes);
        let after = count_wal_frames(&test_dir);
        assert_eq!(after.1, before.1 + 1, "one transaction");
        after.0 - before.0
    };
    let append_pages = cost(vec![append_entry(2), observed(1)]);
    let resolve_pages = cost(vec![Write::JournalResolve(Seq(2)), observed(2)]);
    println!("pages: {append_pages} to append, {resolve_pages} to resolve, 4120 bytes each");
    assert!(append_pages <= 3 && resolve_pages <= 2, "{append_pages} {resolve_pages}");
    let group: Vec<_> = (3..=22).map(|n| commit(false, vec![append_entry(n)])).collect();
    let before = count_wal_frames(&test_dir).1;
    assert!(opened.store.commit(&group, 0).iter().all(Result::is_ok));
    assert_eq!(count_wal_frames(&test_dir).1, before + 1);
}
