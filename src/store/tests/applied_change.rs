//! Tests that the ID of the last applied change to a node's cluster assignments survives the loss
//! of either the database or `workloads.json`.

use super::*;
use crate::domain::ids::Token;
use crate::domain::record::AppliedChange;

fn applied(change: &str) -> Option<AppliedChange> {
    Some(AppliedChange { cluster: Token::new("cluster"), change: Token::new(change) })
}

fn store_change(test_dir: &TestDir, change: Option<AppliedChange>) {
    commit_ok(&mut test_dir.open().store, true, vec![Write::SetAppliedChange(change)]);
}

#[test]
fn applied_change_is_restored_from_either_file() {
    let test_dir = TestDir::new();
    store_change(&test_dir, applied("1"));
    test_dir.sql("UPDATE meta SET value = 'x' WHERE key = 'appliedChange'");
    assert_eq!(test_dir.open().applied_change, applied("1"));
    fs::remove_file(test_dir.file("workloads.json")).unwrap();
    assert_eq!(test_dir.open().applied_change, applied("1"));
    overwrite(&test_dir.file("bargee.db"), b"garbage");
    assert_eq!(test_dir.open().applied_change, applied("1"));
}

#[test]
fn outdated_database_takes_the_applied_change_from_the_snapshot() {
    for latest in [applied("2"), None] {
        let test_dir = TestDir::new();
        store_change(&test_dir, applied("1"));
        let outdated = fs::read(test_dir.file("bargee.db")).unwrap();
        store_change(&test_dir, latest.clone());
        overwrite(&test_dir.file("bargee.db"), &outdated);
        assert_eq!(test_dir.open().applied_change, latest);
        assert_eq!(test_dir.open().applied_change, latest, "the repair should be durable");
    }
}
