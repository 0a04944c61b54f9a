//! Checks that loading stored data and writing it again yields the same text.
//!
//! Loading alone would miss a renamed JSON key, because most keys have a serde default. Keys and
//! enum values that the fixture database lacks are added to a copy of it as literal rows.

use std::fs;
use std::sync::Arc;

use bargee::domain::ids::CommitId;
use bargee::domain::protocol::{Commit, Write};
use bargee::store::OpenedStore;
use rusqlite::params;
use rusqlite::types::Value;
use sha2::{Digest, Sha256};

use super::{DataDir, record};

/// SQL queries that select all data in the agent's database, except `meta` table values that differ
/// between any two stores.
const DATA_QUERIES: [&str; 5] = [
    "SELECT uid, generation, body, sum FROM workloads ORDER BY id",
    "SELECT key, type, token, at_ms, tries, error, body, sum FROM journal ORDER BY key",
    "SELECT seq, body, sum FROM events ORDER BY seq",
    "SELECT key FROM meta WHERE key IN ('id', 'revision', 'schema', 'lastEvent') ORDER BY key",
    "SELECT key, value, sum FROM meta
     WHERE key NOT IN ('id', 'revision', 'schema', 'lastEvent') AND value != '' ORDER BY key",
];

fn query(directory: &DataDir, sql: &str) -> Vec<Vec<Value>> {
    let database = directory.database();
    let mut statement = database.prepare(sql).unwrap();
    let columns = statement.column_count();
    let rows = statement.query_map([], |row| (0..columns).map(|index| row.get(index)).collect());
    rows.unwrap().map(Result::unwrap).collect()
}

/// Writes everything that was loaded from the store `source` to a new store in the empty data
/// directory `target`.
fn copy_store(mut source: OpenedStore, target: &DataDir) {
    let mut writes = vec![
        Write::Quiesce(source.quiesce),
        Write::Registries(source.registries),
        Write::PulledImages(Arc::new(source.managed_images)),
        Write::SetEngineMigration(source.migration),
        Write::SetAppliedChange(source.applied_change),
    ];
    writes.extend(source.is_complete.then_some(Write::MarkComplete));
    writes.extend(source.engine.map(Write::SetEngineId));
    writes.extend(source.engine_kind.map(Write::SetEngineKind));
    writes.extend(source.records.into_iter().map(|record| Write::Insert(Arc::new(record))));
    writes.extend(source.entries.into_iter().map(Write::JournalAppend));

    let mut store = target.open().store;
    store.queue_events(source.store.load_events().0);
    for result in
        store.commit(&[Commit { id: CommitId(1), changes_desired_state: true, writes }], 0)
    {
        result.unwrap();
    }
}

/// Asserts that loading the data directory `source` and writing it to a new store reproduces every
/// database row.
fn assert_round_trip(source: &DataDir) {
    let expected = DATA_QUERIES.map(|sql| query(source, sql));
    let opened = source.open();
    assert_eq!(opened.notices, [""; 0]);
    let target = DataDir::empty();
    copy_store(opened, &target);
    for (sql, expected) in DATA_QUERIES.into_iter().zip(expected) {
        let actual = query(&target, sql);
        for (actual, expected) in actual.iter().zip(&expected) {
            assert_eq!(actual, expected, "{sql}");
        }
        assert_eq!(actual.len(), expected.len(), "{sql}");
    }
}

/// Computes the checksum of a database row independently of the store's code.
fn checksum(parts: &[&[u8]]) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    hasher.finalize()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn set_meta(directory: &DataDir, key: &str, value: &str) {
    let sum = checksum(&[key.as_bytes(), value.as_bytes()]);
    let sql = "INSERT OR REPLACE INTO meta VALUES (?1, ?2, ?3)";
    directory.database().execute(sql, [key, value, &sum]).unwrap();
}

#[test]
fn fixture_rows_round_trip() {
    assert_round_trip(&DataDir::from_fixture());
}

#[test]
fn new_database_has_the_schema_of_an_upgraded_one() {
    let (upgraded, new) = (DataDir::from_fixture(), DataDir::empty());
    drop((upgraded.open(), new.open()));
    let columns = "SELECT t.name, c.* FROM sqlite_schema t, pragma_table_info(t.name) c
                   WHERE t.type = 'table' ORDER BY t.name, c.cid";
    for sql in [columns, "PRAGMA application_id", "PRAGMA user_version"] {
        assert_eq!(query(&new, sql), query(&upgraded, sql), "{sql}");
    }
}

#[test]
fn workloads_json_is_rewritten_identically() {
    let directory = DataDir::from_fixture();
    let file = directory.file("workloads.json");
    // Each rewrite of the backup file `workloads.json` raises its `lastSeq` (the highest reserved
    // journal sequence number) and changes its checksum, so leave both out of the comparison. The
    // fixture also predates the file's schema version.
    let read_masked = || {
        let text = fs::read_to_string(&file).unwrap();
        let json: serde_json::Value = serde_json::from_str(&text).unwrap();
        let text = text.replace(&format!(r#""lastSeq":{}"#, json["lastSeq"]), r#""lastSeq":0"#);
        let text = text.replace(&format!(r#""schema":{},"#, json["schema"]), "");
        text.replace(json["sum"].as_str().unwrap(), "")
    };
    let expected = read_masked();
    fs::remove_file(&file).unwrap();
    drop(directory.open());
    assert_eq!(read_masked(), expected);
}

const MANIFEST: &str = r#"{"apiVersion":"bargee/v1","kind":"Workload",
    "metadata":{"name":"literal","application":"shop"},"spec":{"image":"a:1","pull":"always",
    "env":{"PASSWORD":{"file":"/p"}},"volumes":["/mnt/card:/card:ro,mounted"],"network":"bridge",
    "resources":{"cpus":1.0,"cpuBind":true},
    "restart":{"policy":"always","delay":"10s","maxDelay":"300s","stuck":"retry"},"rerun":"never",
    "stop":{"grace":"10s"},"schedule":100,"log":{"driver":"","maxSize":"10Mi","maxFiles":3}}}"#;

/// A stored workload record that covers the JSON keys missing from the fixture database.
const WORKLOAD_ROW: &str = r#"{"manifest":MANIFEST,"source":"local","desired":"running",
    "imageVolumes":["/data"],
    "current":{"name":"bargee-literal-00000001","generation":1,"specHash":"2-0",
        "run":{"startedAtNs":1,"since":{"boot":"b","tickMs":2},"pid":3,"imageId":"sha256:1",
            "health":{"health":"starting","sinceMs":4,"proved":true}},
        "manifest":MANIFEST,"seals":{"PASSWORD":"00"},"image":"a:0","imageId":"sha256:2"},
    "failedUpdate":{"generation":2,"cause":"text","atMs":5,"outputOf":"c2","retriesNow":true},
    "ownStop":{"container":"c1","startedAtNs":6,"unhealthy":true},
    "lastExit":{"container":"c1","startedAtNs":7,"oomKilled":true,"inDoubt":true},
    "refusals":8,"elsewhere":{"boot":"b","tickMs":9}}"#;

/// The JSON fields of a cluster workload, both in its SQLite row and in `workloads.json`.
const CLUSTER_KEYS: &str = r#""source":"cluster","assignment":{"instance":"i","generation":7,
    "stopped":true,"starts":1,"restarts":2,"rebuilds":3,"stoppedFor":["shop/db"],
    "stoppedLocally":true}"#;

/// Returns the fixture data directory with one more workload, whose stored record is `row`.
fn fixture_with_row(row: &str) -> DataDir {
    let directory = DataDir::from_fixture();
    let body: String = row.replace("MANIFEST", MANIFEST).split_whitespace().collect();
    let sum = checksum(&[b"literal", &2_u64.to_be_bytes(), body.as_bytes()]);
    let sql = "INSERT INTO workloads (uid, generation, body, sum) VALUES ('literal', 2, ?1, ?2)";
    directory.database().execute(sql, [body, sum]).unwrap();
    // Mark the database as newer than its backup `workloads.json`, which lacks the workload that
    // this test inserted.
    set_meta(&directory, "revision", "14");
    directory
}

#[test]
fn workload_keys_missing_from_the_fixture_round_trip() {
    assert_round_trip(&fixture_with_row(WORKLOAD_ROW));
}

#[test]
fn cluster_keys_round_trip_through_the_database_and_workloads_json() {
    let directory = fixture_with_row(&WORKLOAD_ROW.replace(r#""source":"local""#, CLUSTER_KEYS));
    set_meta(&directory, "appliedChange", "cluster-id change-id");
    assert_round_trip(&directory);
    let cluster_state = |opened: OpenedStore| {
        (record(&opened, "shop/literal").assignment.clone(), opened.applied_change)
    };
    let expected = cluster_state(directory.open());
    let text = fs::read_to_string(directory.file("workloads.json")).unwrap();
    assert!(text.contains(&CLUSTER_KEYS.split_whitespace().collect::<String>()), "{text}");
    assert!(text.contains(r#""appliedChange":"cluster-id change-id""#), "{text}");
    fs::remove_file(directory.file("bargee.db")).unwrap();
    assert_eq!(cluster_state(directory.open()), expected);
}

#[test]
fn meta_values_missing_from_the_fixture_round_trip() {
    let registries = r#"[{"name":"r","host":"r:1","source":"local","insecure":true}]"#;
    for (key, value) in [
        ("pulled", "0123456789abcdef fedcba9876543210"),
        include_str!("../../fixtures/migration-meta.txt").split_once('\n').unwrap(),
        ("engineName", "podman"),
        ("engineName", "containerd"),
        ("appliedChange", "cluster-id change-id"),
        ("registries", registries),
    ] {
        let directory = DataDir::from_fixture();
        set_meta(&directory, key, value);
        assert_round_trip(&directory);
    }
}

const EVENT_CAUSES: [&str; 9] = [
    "agentStart",
    "agentStop",
    "declared",
    "request",
    "dependency",
    "exit",
    "health",
    "timer",
    "engine",
];

const EVENT_STATES: [&str; 15] = [
    "Pending(Initial)",
    "Pending(WaitingToStart)",
    "Pending(Starting)",
    "Pending(StartingFailed)",
    "Running(Ok)",
    "Stopping(Stopping)",
    "Stopping(WaitingToStop)",
    "Stopping(RequestedAtRuntime)",
    "Stopping(DeleteFailed)",
    "Stopped(Ok)",
    "Succeeded(Ok)",
    "Failed(ExecFailed)",
    "Failed(Unknown)",
    "Failed(Lost)",
    "Removed",
];

#[test]
fn every_event_cause_and_state_round_trips() {
    let directory = DataDir::from_fixture();
    let combinations = EVENT_STATES.iter().zip(EVENT_CAUSES.iter().cycle());
    for (seq, (state, cause)) in (1_000_i64..).zip(combinations) {
        let body = format!(
            r#"{{"at":1,"tick":2,"boot":"b","cause":"{cause}","uid":"u","key":"a/b","generation":3,
                "from":"{state}","to":"{state}","health":"","info":"text","container":"c"}}"#
        );
        let body: String = body.split_whitespace().collect();
        let sum = checksum(&[&seq.to_be_bytes(), body.as_bytes()]);
        let sql = "INSERT INTO events VALUES (?1, ?2, ?3)";
        directory.database().execute(sql, params![seq, body, sum]).unwrap();
    }
    assert_round_trip(&directory);
}
