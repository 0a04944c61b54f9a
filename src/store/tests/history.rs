//! Tests of the stored history of each workload's manifests.

use super::*;
use crate::limits::MANIFESTS_KEPT;

/// Returns the record of workload 1 at `generation`, whose manifest has `image`.
fn at_generation(generation: u64, image: &str) -> WorkloadRecord {
    WorkloadRecord { generation, manifest: sample_manifest("w1", image), ..minimal_record(1) }
}

/// Returns the generation and image of each stored manifest of workload 1.
fn history(store: &Store) -> Vec<String> {
    let entries = store.history(&minimal_record(1).uid, &parse).unwrap();
    entries.iter().map(|it| format!("{} {}", it.generation, it.manifest.spec.image)).collect()
}

#[test]
fn newest_manifests_are_kept_until_the_workload_is_deleted() {
    let test_dir = store_with(&[minimal_record(1), minimal_record(2)]);
    let (mut store, uid) = (test_dir.open().store, minimal_record(1).uid);
    let mut writes: Vec<_> = (2..=12).map(|n| update(&at_generation(n, "app:2"))).collect();
    writes.push(Write::MarkGenerationFailed(uid.clone(), 11));
    writes.push(update(&at_generation(5, "stale:1")));
    commit_ok(&mut store, true, writes);
    drop(store);

    let mut store = test_dir.open().store;
    let entries = store.history(&uid, &parse).unwrap();
    assert_eq!((entries.len(), entries[0].generation), (MANIFESTS_KEPT, 3));
    assert!(entries.iter().all(|entry| entry.manifest == sample_manifest("w1", "app:2")));
    assert!(entries.iter().all(|entry| entry.failed == (entry.generation == 11)));
    assert!(entries.iter().all(|entry| entry.applied_at_ms > 0));
    commit_ok(&mut store, true, vec![Write::Delete(uid)]);
    assert_eq!(test_dir.count("history"), 1);
}

#[test]
fn failed_commit_adds_no_manifest() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut store = test_dir.open().store;
    let writes = vec![update(&at_generation(2, "app:2")), insert(&minimal_record(1))];
    assert!(store.commit(&[commit(true, writes)], 0)[0].is_err());
    assert_eq!(history(&store), ["1 nginx:1"]);
}

#[test]
fn generation_that_the_agent_never_accepted_is_dropped() {
    let test_dir = store_with(&[minimal_record(1)]);
    let mut store = test_dir.open().store;
    let lost = [commit(true, vec![update(&at_generation(2, "lost:1"))])];
    for (record, expected) in [
        (minimal_record(1), &["1 nginx:1"][..]),
        (at_generation(2, "app:2"), &["1 nginx:1", "2 app:2"]),
    ] {
        store.commit(&lost, 0).remove(0).unwrap();
        store.uncertain.record(&lost, &store.snapshot);
        commit_ok(&mut store, true, vec![update(&record)]);
        assert_eq!(history(&store), expected);
    }
}

#[test]
fn damaged_manifest_is_skipped_and_a_repaired_workload_keeps_the_others() {
    let test_dir = store_with(&[minimal_record(1)]);
    let writes = vec![update(&at_generation(2, "app:2")), update(&at_generation(3, "app:3"))];
    commit_ok(&mut test_dir.open().store, true, writes);
    test_dir.sql(
        "UPDATE history SET body = replace(body, 'app:2', 'app:9'); UPDATE workloads SET sum = ''",
    );
    assert_eq!(history(&test_dir.open().store), ["1 nginx:1", "3 app:3"]);
}

#[test]
fn image_id_and_digest_are_added_to_a_stored_generation() {
    let test_dir = store_with(&[minimal_record(1)]);
    let (mut store, mut record) = (test_dir.open().store, at_generation(2, "app:2"));
    commit_ok(&mut store, true, vec![update(&record)]);
    let mut expected = store.history(&record.uid, &parse).unwrap();
    record.revision.image_id = Some("sha256:new".to_owned());
    record.revision.digest = Some(crate::domain::spec::Digest::of(b"new"));
    expected[1].image_id.clone_from(&record.revision.image_id);
    expected[1].digest.clone_from(&record.revision.digest);
    commit_ok(&mut store, true, vec![update(&record)]);
    assert_eq!(store.history(&record.uid, &parse).unwrap(), expected);
}
