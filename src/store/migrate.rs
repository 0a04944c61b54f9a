//! The schema as a list of steps that only grows. The number of steps done is the schema version.

use rusqlite::Connection;

use super::database::{Meta, put_meta};

/// Marks the file as bargee's, for us and for `file(1)`: "brge".
pub const APPLICATION_ID: i64 = 0x6272_6765;

/// Append only: a step that was ever released is never changed. A word in manifests or rows that
/// agents before do not know is a step too, if only an empty one: they take a workload that they
/// cannot read for a lost one, so that they have to refuse the whole.
const STEPS: &[&str] = &[
    // A row is found by its uid and replaced whole. Bodies are large for an index tree, hence the
    // rowid; it also names a row whose uid cannot be read.
    "CREATE TABLE workloads (
         id INTEGER PRIMARY KEY,
         uid TEXT NOT NULL UNIQUE,
         generation INTEGER NOT NULL,
         body TEXT NOT NULL,
         sum TEXT NOT NULL
     );
     CREATE TABLE meta (key TEXT NOT NULL PRIMARY KEY, value TEXT NOT NULL, sum TEXT NOT NULL)
         WITHOUT ROWID;
     CREATE TABLE damaged_rows (
         id INTEGER PRIMARY KEY,
         uid TEXT,
         body TEXT,
         reason TEXT NOT NULL,
         found_at_ms INTEGER NOT NULL
     );",
    // Keys are text whose order is the order of the numbers. One tree, so that an entry that comes
    // or goes changes one page.
    "CREATE TABLE journal (
         key TEXT NOT NULL PRIMARY KEY,
         type TEXT NOT NULL,
         token TEXT NOT NULL,
         at_ms INTEGER NOT NULL,
         tries INTEGER NOT NULL,
         error TEXT NOT NULL,
         body TEXT NOT NULL,
         sum TEXT NOT NULL
     ) WITHOUT ROWID;",
    // Manifests say `rerun` and `healthCheck`, rows which container an update returns to.
    "",
    // Rows have the manifest that a container is made anew from, where that is not the row's own.
    "",
    // Manifests say what a container may do and see of the device, rows have hashes of values.
    "",
    // Rows say which exits are in doubt, and the image of a container that is not the declared one.
    "",
    // `meta` has registries, which an older agent would leave out of `workloads.json`.
    "",
    // Manifests say `dependsOn`.
    "",
    // Rows say how a workload is run that somebody waits for.
    "",
    // The last transitions.
    "CREATE TABLE IF NOT EXISTS events (
         seq INTEGER PRIMARY KEY,
         body TEXT NOT NULL,
         sum TEXT NOT NULL
     );",
];

/// The newest schema version known here.
pub fn latest_version() -> i64 {
    i64::try_from(STEPS.len()).unwrap_or(i64::MAX)
}

/// Brings the schema from `version` up to date; nothing is written if it is. The caller holds the
/// transaction that all steps and their count become durable in.
pub fn run(connection: &Connection, version: i64) -> rusqlite::Result<()> {
    if version == latest_version() {
        return Ok(());
    }
    for step in STEPS.iter().skip(usize::try_from(version).unwrap_or(0)) {
        connection.execute_batch(step)?;
    }
    connection.pragma_update(None, "application_id", APPLICATION_ID)?;
    connection.pragma_update(None, "user_version", latest_version())?;
    // The header has no checksum. This copy has one, and tells a newer schema from a flipped bit.
    put_meta(connection, Meta::Schema, &latest_version().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema(connection: &Connection) -> Vec<String> {
        let mut statement =
            connection.prepare("SELECT coalesce(sql, name) FROM sqlite_schema ORDER BY 1").unwrap();
        let rows = statement.query_map([], |row| row.get(0)).unwrap();
        rows.map(Result::unwrap).collect()
    }

    #[test]
    fn migration_is_idempotent() {
        let connection = Connection::open_in_memory().unwrap();
        run(&connection, 0).unwrap();
        let (once, changes) = (schema(&connection), connection.total_changes());
        let version: i64 =
            connection.pragma_query_value(None, "user_version", |row| row.get(0)).unwrap();
        assert_eq!(version, latest_version());
        run(&connection, version).unwrap();
        assert_eq!(schema(&connection), once);
        assert_eq!(connection.total_changes(), changes);
    }

    #[test]
    fn stepwise_migration_matches_full_migration() {
        let (all_at_once, stepped) =
            (Connection::open_in_memory().unwrap(), Connection::open_in_memory().unwrap());
        run(&all_at_once, 0).unwrap();
        for step in STEPS {
            stepped.execute_batch(step).unwrap();
        }
        assert_eq!(schema(&all_at_once), schema(&stepped));
    }
}
