//! Migrates the database schema through an append-only list of steps. The schema version is the
//! number of steps applied.

use rusqlite::Connection;

use super::database::put_meta;
use crate::store::rows::meta::Meta;

/// The SQLite application ID ("brge") that identifies the file as bargee's, both to the agent and
/// to `file(1)`.
pub const APPLICATION_ID: i64 = 0x6272_6765;

/// The schema migrations. Append only: never change a step that has been released.
///
/// Adding a manifest or row field that older agents do not know also needs a step, even an empty
/// one. Older agents treat a workload that they cannot parse as lost, so the version bump makes
/// them reject the whole database instead.
const STEPS: &[&str] = &[
    // Workload rows are looked up by UID and replaced as a whole. The table keeps SQLite's rowid
    // for two reasons: the rows are too large for a `WITHOUT ROWID` table, and the rowid identifies
    // a row whose UID is corrupt.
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
    // Journal keys sort in sequence order. `WITHOUT ROWID` keeps the table in one B-tree, so adding
    // or removing an entry changes a single page.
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
    // Schema version 3: manifests gained `rerun` and `healthCheck`, and workload rows gained the
    // container that a failed update rolls back to.
    "",
    // Schema version 4: workload rows gained the manifest from which a container is recreated, when
    // it differs from the workload's current manifest.
    "",
    // Schema version 5: manifests gained security and device access settings, and workload rows
    // gained digests of secret values.
    "",
    // Schema version 6 added two things to workload rows: a flag for container exits possibly
    // caused by a system shutdown, and the container's image if that differs from the spec.
    "",
    // Schema version 7: the `meta` table gained image registries, which an older agent would omit
    // from `workloads.json`.
    "",
    // Schema version 8: manifests gained the field `dependsOn`.
    "",
    // Schema version 9: workload rows gained the options of jobs started with `bargee run`.
    "",
    // Schema version 10 adds the table of recent workload state transitions.
    "CREATE TABLE IF NOT EXISTS events (
         seq INTEGER PRIMARY KEY,
         body TEXT NOT NULL,
         sum TEXT NOT NULL
     );",
    // Schema version 11: workloads and registries can have the source `cluster`, workload rows
    // gained the applied assignment, and the `meta` table gained the last applied change.
    "",
    // Schema version 12 adds the sources `managed` and `controlplane`, the `meta` row for models
    // and knowledge bases, the manifest fields `registry`, `models` and `knowledge`, and the type
    // of a registry.
    "",
    // Schema version 13 adds the table of each workload's recent manifests, and the manifest fields
    // that Compose files need, such as `networks`, `envFile` and `configs`.
    "CREATE TABLE IF NOT EXISTS history (
         uid TEXT NOT NULL,
         generation INTEGER NOT NULL,
         at_ms INTEGER NOT NULL,
         failed INTEGER NOT NULL,
         body TEXT NOT NULL,
         sum TEXT NOT NULL,
         UNIQUE (uid, generation)
     );",
    // Schema version 14: manifests gained settings under `update` and `restart`, and workload rows
    // gained the state that keeps an update from being rolled back twice, and that of snapshots.
    "",
    // Schema version 15: manifests gained `update.poll` and `update.window`, and workload rows
    // gained the digests of their images.
    "",
    // Schema version 16: manifests and registries gained references to secrets, and the `meta`
    // table gained the secrets. Workload rows gained their releases and undo targets.
    "",
    // Schema version 17: manifests gained `cron`, `hooks`, `annotations`, `userns`, subpaths of
    // volumes, and more values of `ipc`, `securityOpt` and `extraHosts`.
    "",
];

/// Returns the newest schema version that this build supports.
pub fn latest_version() -> i64 {
    i64::try_from(STEPS.len()).unwrap_or(i64::MAX)
}

/// Migrates the schema from `version` to the latest version, writing nothing if it is current. The
/// caller owns the transaction, so all steps and the new version are committed together.
pub fn run(connection: &Connection, version: i64) -> rusqlite::Result<()> {
    if version == latest_version() {
        return Ok(());
    }
    for step in STEPS.iter().skip(usize::try_from(version).unwrap_or(0)) {
        connection.execute_batch(step)?;
    }
    connection.pragma_update(None, "application_id", APPLICATION_ID)?;
    connection.pragma_update(None, "user_version", latest_version())?;
    // The SQLite header has no checksum, so also store a checksummed copy of the schema version.
    // The copy distinguishes a newer schema from a flipped bit.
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
