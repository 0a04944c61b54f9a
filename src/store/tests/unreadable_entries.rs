//! Tests that unreadable journal entries are reported, left unchanged, and do not affect other
//! entries.

use super::*;
use crate::domain::protocol::Write;
use crate::limits::ENTRY_TEXT_BYTES;
use crate::store::checksum::Checksum;
use crate::store::error::EntryProblem;

/// Inserts a journal row with a valid checksum, as another version of bargee might have written it.
fn insert_foreign_entry(test_dir: &TestDir, seq: u64, kind: &str, body: &str) {
    let key = format!("/wal/node-1/{seq:020}");
    let (at_ms, tries) = (5_i64, 1_u32);
    let parts: [&[u8]; 7] = [
        key.as_bytes(),
        kind.as_bytes(),
        b"token",
        &at_ms.to_be_bytes(),
        &tries.to_be_bytes(),
        b"",
        body.as_bytes(),
    ];
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let sql = "INSERT INTO journal VALUES (?1, ?2, 'token', ?3, ?4, '', ?5, ?6)";
    let values = rusqlite::params![key, kind, at_ms, tries, body, Checksum::of(&parts)];
    connection.execute(sql, values).unwrap();
}

/// Returns the exact contents of the journal table, for byte-for-byte comparison.
fn dump_journal(test_dir: &TestDir) -> Vec<String> {
    let connection = rusqlite::Connection::open(test_dir.file("bargee.db")).unwrap();
    let sql = "SELECT quote(key) || hex(type) || hex(token) || quote(at_ms) || quote(tries)
               || hex(error) || hex(body) || hex(sum) FROM journal ORDER BY key";
    let mut statement = connection.prepare(sql).unwrap();
    statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

fn unreadable(entry: &JournalEntry) -> (&str, &str) {
    let Intent::Unreadable { kind, text } = &entry.intent else { panic!("{entry:?}") };
    (kind, text)
}

#[test]
fn unknown_fields_are_accepted_and_survive_a_claim() {
    let test_dir = store_with(&[]);
    let text = r#"{"uid":"u","direction":"create","instance":"i","since":{"of":[1]}}"#;
    insert_foreign_entry(&test_dir, 1, "create-workload", text);
    let mut opened = test_dir.open();
    let intent = Intent::Create { uid: Uid::new("u"), container_name: ContainerName::new("i") };
    assert_eq!(opened.entries[0].intent, intent);
    let claimed = JournalEntry { attempts: 2, ..opened.entries[0].clone() };
    commit_ok(&mut opened.store, false, vec![Write::JournalClaim(claimed.clone())]);
    drop(opened);
    assert_eq!(test_dir.open().entries, [claimed]);
    assert_eq!(test_dir.count("journal WHERE body LIKE '%since%'"), 1);
}

#[test]
fn unreadable_entries_are_reported_and_survive_reopening() {
    let test_dir = store_with(&[minimal_record(1)]);
    commit_ok(
        &mut test_dir.open().store,
        false,
        vec![append_entry(1), append_entry(2), append_entry(3), append_entry(4)],
    );
    let long = format!("{}é", "x".repeat(ENTRY_TEXT_BYTES - 1));
    let malformed = [
        ("create-lambda", r#"{"uid":"u"}"#),
        ("", ""),
        ("create-workload", r#"{"uid":"u","direction":"#),
        ("create-workload", r#"{"uid":"u","direction":"sideways","instance":"i"}"#),
        ("create-workload", r#"{"uid":"u","direction":"remove","instance":""}"#),
        ("create-workload", r#"{"uid":7,"direction":"create","instance":"i"}"#),
        ("replace-workload", r#"{"uid":"u","old":"a"}"#),
        ("replace-workload", "\u{0}{\u{0}"),
        ("no\u{0}type", long.as_str()),
    ];
    for (seq, (kind, text)) in (5..).zip(malformed) {
        insert_foreign_entry(&test_dir, seq, kind, text);
    }
    test_dir.sql(
        "UPDATE journal SET body = replace(body, 'bargee', 'Bargee') WHERE key LIKE '%01';
         UPDATE journal SET tries = 'three', body = x'ff00' WHERE key LIKE '%02';
         UPDATE journal SET token = token || x'00' WHERE key LIKE '%03'",
    );
    let before = dump_journal(&test_dir);
    for _ in 0..20 {
        let opened = test_dir.open();
        assert!(opened.notices.is_empty(), "{:?}", opened.notices);
        assert_eq!(seqs(&opened.entries), (1..=13).collect::<Vec<_>>());
        for damaged in &opened.entries[..3] {
            assert_eq!(unreadable(damaged).0, "create-workload");
            assert!(damaged.error.contains("checksum"), "{damaged:?}");
        }
        assert_eq!(opened.entries[3], create_entry(4));
        for (entry, (kind, text)) in opened.entries[4..].iter().zip(malformed) {
            let shown = &text[..text.len().min(ENTRY_TEXT_BYTES - 1)];
            assert_eq!(unreadable(entry), (kind, shown), "{}", entry.error);
            assert!(!entry.error.is_empty());
            assert_eq!((entry.at_ms, entry.attempts, entry.token.as_str()), (5, 1, "token"));
        }
    }
    assert_eq!(dump_journal(&test_dir), before);
}

#[test]
fn unreadable_entry_cannot_be_rewritten_but_can_be_dropped() {
    let test_dir = store_with(&[]);
    commit_ok(&mut test_dir.open().store, false, vec![append_entry(1)]);
    test_dir.sql("UPDATE journal SET body = body || ' '");
    let before = dump_journal(&test_dir);
    let mut opened = test_dir.open();
    let claims = [opened.entries[0].clone(), create_entry(1)].map(Write::JournalClaim);
    let intent = Intent::Unreadable { kind: "k".into(), text: "t".into() };
    for write in claims.into_iter().chain([Write::JournalAppend(entry(1, intent))]) {
        let results = opened.store.commit(&[commit(false, vec![write])], 0);
        let [Err(StoreError::Entry { problem, .. })] = &results[..] else { panic!("{results:?}") };
        assert_eq!(*problem, EntryProblem::Unreadable);
    }
    assert_eq!(dump_journal(&test_dir), before);
    commit_ok(&mut opened.store, false, vec![Write::JournalDrop(Seq(1))]);
    drop(opened);
    assert!(test_dir.open().entries.is_empty());
}

#[test]
fn corrupt_keys_are_ignored_and_do_not_exhaust_seqs() {
    let test_dir = store_with(&[]);
    commit_ok(&mut test_dir.open().store, false, (1..=7).map(append_entry).collect());
    test_dir.sql(
        "UPDATE journal SET key = replace(key, '/wal', '/wAl') WHERE key LIKE '%1';
         UPDATE journal SET key = '' WHERE key LIKE '%2';
         UPDATE journal SET key = CAST(key AS BLOB) WHERE key LIKE '%3';
         UPDATE journal SET key = '/wal/node-1/99999999999999999999' WHERE key LIKE '%4';
         UPDATE journal SET key = '/wal/node-1/18446744073709551615' WHERE key LIKE '%5';
         UPDATE journal SET key = replace(key, '007', '00x') WHERE key LIKE '%7'",
    );
    let before = dump_journal(&test_dir);
    let mut opened = test_dir.open();
    assert_eq!(seqs(&opened.entries), [6, u64::MAX]);
    assert_eq!(unreadable(&opened.entries[1]).0, "create-workload");
    assert_eq!(opened.next_seq, Seq(8));
    assert_eq!(opened.notices.len(), 1, "{:?}", opened.notices);
    assert!(opened.notices[0].contains("key is damaged"), "{:?}", opened.notices);
    commit_ok(&mut opened.store, false, vec![append_entry(8)]);
    commit_ok(&mut opened.store, false, vec![Write::JournalResolve(Seq(8))]);
    drop(opened);
    assert_eq!(dump_journal(&test_dir), before);
}

#[test]
fn bit_flip_corrupts_only_one_entry() {
    let test_dir = store_with(&[minimal_record(1)]);
    commit_ok(&mut test_dir.open().store, false, (1..=10).map(append_entry).collect());
    let good = fs::read(test_dir.file("bargee.db")).unwrap();
    let id = test_dir.open().store_id;
    let find = |text: &str, from: usize| {
        let part = good[from..].windows(text.len()).position(|part| part == text.as_bytes());
        from + part.unwrap()
    };
    // Locate the fifth journal entry's bytes in the database file: they start with its key and end
    // with its container name.
    let key = find("/wal/node-1/00000000000000000005", 0);
    let (kind, end) = (find("create-workload", key), find("bargee-w-00000005", key) + 17);
    for at in key..end {
        let mut bytes = good.clone();
        bytes[at] ^= 0x01;
        overwrite(&test_dir.file("bargee.db"), &bytes);
        let opened = test_dir.open();
        assert_eq!(
            (opened.store_id.clone(), &opened.records[..]),
            (id.clone(), &[minimal_record(1)][..])
        );
        assert!(opened.next_seq > Seq(10));
        let corrupted: Vec<_> =
            opened.entries.iter().filter(|entry| **entry != create_entry(entry.seq.0)).collect();
        if at >= kind {
            assert_eq!(
                (opened.entries.len(), corrupted.len()),
                (10, 1),
                "byte {at}: {corrupted:?}"
            );
            assert_eq!(corrupted[0].seq, Seq(5));
        } else {
            // A flipped bit in a journal entry's key can misorder the entry or assign it to another
            // node, but must never produce an operation that was not journaled.
            assert!(!opened.notices.is_empty() || corrupted.len() == 1, "byte {at}");
        }
        for entry in corrupted {
            assert!(matches!(entry.intent, Intent::Unreadable { .. }), "byte {at}: {entry:?}");
        }
    }
}

#[test]
fn ten_thousand_entries_are_read_in_order() {
    let test_dir = store_with(&[]);
    let mut opened = test_dir.open();
    let all: Vec<u64> = (1..=10_000).collect();
    for part in all.chunks(1_000) {
        commit_ok(
            &mut opened.store,
            false,
            part.iter().rev().map(|seq| append_entry(*seq)).collect(),
        );
    }
    drop(opened);
    let begin = crate::os::clock::boot_ms();
    let opened = test_dir.open();
    println!("10,000 entries: opened in {} ms", crate::os::clock::boot_ms() - begin);
    assert_eq!(seqs(&opened.entries), all);
    assert!(opened.entries.iter().all(|entry| *entry == create_entry(entry.seq.0)));
    assert_eq!(opened.next_seq, Seq(10_001));
}
