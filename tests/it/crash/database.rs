//! Reads and writes the SQLite database of a stopped agent directly. `docs/reference/recovery.md`
//! describes the format.

use std::fs;
use std::path::Path;

use rusqlite::{Connection, params};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// A row of the `journal` table.
#[derive(Clone, Debug)]
pub struct JournalRow {
    pub seq: u64,
    pub kind: String,
    pub body: String,
}

impl JournalRow {
    /// Returns a `create-workload` journal entry. Valid values of `direction` are `create` and
    /// `remove`.
    pub fn create_workload(seq: u64, direction: &str, uid: &str, instance: &str) -> Self {
        let body = json!({"uid": uid, "direction": direction, "instance": instance});
        Self { seq, kind: "create-workload".to_owned(), body: body.to_string() }
    }

    fn key(&self) -> String {
        format!("/wal/device/{:020}", self.seq)
    }
}

/// The ID of the owning agent process in journal rows that tests insert. No agent in the tests has
/// this ID, so the rows appear to come from another process.
const TOKEN: &str = "anotherprocess";
const AT_MS: i64 = 1_767_225_600_000;

/// Returns true if any stored workload has a restart or rebuild that was requested but not
/// completed.
pub fn has_pending_restart_or_rebuild(database: &Path) -> bool {
    workloads(database).iter().any(|(_, text)| {
        let row: Value = serde_json::from_str(text).unwrap();
        let is_rebuilding =
            row["specHash"].is_string() && row["specHash"] != row["current"]["specHash"];
        row["restartsAsked"] != row["restartsDone"] || is_rebuilding
    })
}

/// Inserts journal rows with valid checksums, as if another agent process had written them.
pub fn insert(database: &Path, rows: &[JournalRow]) {
    let mut connection = Connection::open(database).unwrap();
    let transaction = connection.transaction().unwrap();
    for row in rows {
        let sql = "INSERT INTO journal (key, type, token, at_ms, tries, error, body, sum)
                   VALUES (?1, ?2, ?3, ?4, 0, '', ?5, ?6)";
        let values = params![row.key(), row.kind, TOKEN, AT_MS, row.body, checksum(row)];
        transaction.execute(sql, values).unwrap();
    }
    transaction.commit().unwrap();
}

/// Modifies a stored journal row so that its checksum no longer matches.
pub fn corrupt(database: &Path, row: &JournalRow) {
    let connection = Connection::open(database).unwrap();
    let sql = "UPDATE journal SET at_ms = at_ms + 1 WHERE key = ?1";
    assert_eq!(connection.execute(sql, [row.key()]).unwrap(), 1);
}

/// Deletes the journal entries of type `kind` whose body contains `substring`, and returns how many
/// were deleted.
pub fn delete_entries(database: &Path, kind: &str, substring: &str) -> usize {
    let connection = Connection::open(database).unwrap();
    let sql = "DELETE FROM journal WHERE type = ?1 AND instr(body, ?2) > 0";
    connection.execute(sql, [kind, substring]).unwrap()
}

/// Returns the type and body of every journal entry.
pub fn entries(database: &Path) -> Vec<(String, String)> {
    query_copy(database, "SELECT type, body FROM journal ORDER BY key")
}

/// Returns the UID and body of every stored workload.
pub fn workloads(database: &Path) -> Vec<(String, String)> {
    query_copy(database, "SELECT uid, body FROM workloads ORDER BY id")
}

/// Runs a two-column query on a copy of the database, so that the original files are not modified.
fn query_copy(database: &Path, sql: &str) -> Vec<(String, String)> {
    let temp_dir = tempfile::tempdir().unwrap();
    let copy = temp_dir.path().join("bargee.db");
    for suffix in ["", "-wal"] {
        let name = |path: &Path| format!("{}{suffix}", path.display());
        // Ignore errors from copying the database files, because SQLite's write-ahead log may not
        // exist.
        let _ = fs::copy(name(database), name(&copy));
    }
    let connection = Connection::open(&copy).unwrap();
    let mut statement = connection.prepare(sql).unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Computes a journal row's checksum: the first 128 bits of a SHA-256 over all columns, each
/// prefixed with its length.
fn checksum(row: &JournalRow) -> String {
    let mut hasher = Sha256::new();
    let (at, tries) = (AT_MS.to_be_bytes(), 0_u32.to_be_bytes());
    let key = row.key();
    let texts = [key.as_bytes(), row.kind.as_bytes(), TOKEN.as_bytes()];
    let rest = [&at[..], &tries[..], b"", row.body.as_bytes()];
    for part in texts.into_iter().chain(rest) {
        hasher.update((part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
    hasher.finalize()[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}
