//! Detects a damaged database and plans the repairs needed when it disagrees with `workloads.json`.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use super::files::{Files, Sidecars, file_size};
use crate::domain::ids::Uid;
use crate::domain::record::{Desired, WorkloadRecord};
use crate::store::database::{self, DamagedRow};
use crate::store::error::{StoreError, is_corruption};
use crate::store::rows::meta::Meta;
use crate::store::rows::workload;
use crate::store::snapshot::{Entry, Snapshot};
use crate::store::{StoredManifestParser, migrate};

/// The result of checking the database file.
#[derive(Debug)]
pub enum DatabaseState {
    /// The database is usable, although it may still be blank.
    Usable(Connection),
    /// There is no database, and the data directory has never held one.
    New,
    /// The database is damaged and must be rebuilt. Holds the reason, worded to follow the file
    /// name in a message, such as "is truncated".
    Damaged(String),
}

/// Checks the database without modifying it. Fails on a disk error, or if a newer version of bargee
/// wrote the database.
pub fn check_database(files: &Files, sidecars: &Sidecars) -> Result<DatabaseState, StoreError> {
    let store_existed = sidecars.any_exists() || files.has_wal()?;
    match file_size(&files.database)? {
        None | Some(0) if !store_existed => return Ok(DatabaseState::New),
        None => return Ok(DatabaseState::Damaged("is missing".to_owned())),
        Some(0) => return Ok(DatabaseState::Damaged("is empty".to_owned())),
        Some(_) => {}
    }
    let header = header_problem(&files.database);
    let header = header.map_err(|e| StoreError::file("read", &files.database, e))?;
    if let Some(reason) = header {
        return Ok(DatabaseState::Damaged(reason.to_owned()));
    }
    let connection = match database::connect(&files.database) {
        Ok(connection) => connection,
        Err(error) => return classify_open_error(error, &files.database),
    };
    match check_contents(&connection, store_existed) {
        Ok(CheckResult::Healthy) => Ok(DatabaseState::Usable(connection)),
        Ok(CheckResult::TooNew(found)) => {
            let (file, known) = (files.database.clone(), migrate::latest_version());
            Err(StoreError::TooNew { file, found, known })
        }
        Ok(CheckResult::Damaged(reason)) => {
            close_without_checkpoint(connection);
            Ok(DatabaseState::Damaged(reason))
        }
        Err(error) => {
            close_without_checkpoint(connection);
            classify_open_error(error, &files.database)
        }
    }
}

/// Closes a damaged database without checkpointing its write-ahead log, to preserve both files for
/// inspection.
pub fn close_without_checkpoint(connection: Connection) {
    // If disabling the checkpoint on close fails, SQLite checkpoints the damaged database as usual,
    // which is not worth an error.
    let _ = connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
}

fn classify_open_error(error: rusqlite::Error, file: &Path) -> Result<DatabaseState, StoreError> {
    if is_corruption(&error) {
        Ok(DatabaseState::Damaged(format!("cannot be read ({error})")))
    } else {
        Err(StoreError::sqlite("open", file, error))
    }
}

/// Checks the database header for damage that SQLite would miss or silently obey. For example,
/// other format version bytes make it ignore the write-ahead log or open the file read-only.
fn header_problem(file: &Path) -> io::Result<Option<&'static str>> {
    let mut header = Vec::new();
    File::open(file)?.take(100).read_to_end(&mut header)?;
    if header.len() < 100 {
        return Ok(Some("is truncated"));
    }
    if !header.starts_with(b"SQLite format 3\0") {
        return Ok(Some("is not a SQLite database"));
    }
    let versions = (header[18], header[19]);
    Ok((!matches!(versions, (1, 1) | (2, 2))).then_some("has a damaged header"))
}

enum CheckResult {
    Healthy,
    Damaged(String),
    TooNew(i64),
}

fn check_contents(connection: &Connection, store_existed: bool) -> rusqlite::Result<CheckResult> {
    if let Some(problem) = database::integrity_problem(connection)? {
        return Ok(CheckResult::Damaged(format!("failed its integrity check ({problem})")));
    }
    if database::is_blank(connection)? {
        let lost = || CheckResult::Damaged("has no tables".to_owned());
        return Ok(if store_existed { lost() } else { CheckResult::Healthy });
    }
    if database::header_number(connection, "application_id")? != migrate::APPLICATION_ID {
        return Ok(CheckResult::Damaged("is not a bargee database".to_owned()));
    }
    let version = database::header_number(connection, "user_version")?;
    let stored = match database::get_meta(connection, Meta::Schema) {
        Ok(stored) => stored.and_then(|text| text.parse::<i64>().ok()),
        // A database with a newer schema might not have the `meta` table, so a failure to read that
        // table does not mean corruption. All schemas up to the current one have the table.
        Err(_) if version > migrate::latest_version() => None,
        Err(error) => return Err(error),
    };
    Ok(match stored {
        Some(stored) if stored != version => CheckResult::Damaged(format!(
            "has schema version {version} in its header, not {stored}"
        )),
        _ if version > migrate::latest_version() => CheckResult::TooNew(version),
        _ if version < 1 => CheckResult::Damaged("has no schema version".to_owned()),
        _ => CheckResult::Healthy,
    })
}

/// The workload rows read from the database, split into valid and damaged ones.
#[derive(Debug, Default)]
pub struct Rows {
    /// The workload records decoded from the valid database rows.
    pub records: Vec<WorkloadRecord>,
    /// The workload rows that failed their checksum or could not be decoded.
    pub damaged: Vec<DamagedRow>,
    /// The number of desired-state changes that the database has recorded, or `None` if unknown, as
    /// in a newly created database.
    pub revision: Option<u64>,
}

impl Rows {
    /// Reads and decodes all workload rows.
    pub fn read(
        connection: &Connection,
        parse: StoredManifestParser<'_>,
    ) -> rusqlite::Result<Self> {
        let mut all = Self::default();
        database::scan(connection, &mut |row| match workload::decode(&row, parse) {
            Ok(record) => all.records.push(record),
            Err(reason) => {
                let (row, uid, body) = (Some(row.id), row.uid, row.body);
                all.damaged.push(DamagedRow { row, uid, body, reason });
            }
        })?;
        let revision = database::get_meta(connection, Meta::Revision)?;
        all.revision = revision.and_then(|text| text.parse().ok());
        Ok(all)
    }
}

/// The writes that repair the database, and the records that it holds afterwards.
#[derive(Debug, Default)]
pub struct RepairPlan {
    /// All workload records that the database holds after it is repaired.
    pub records: Vec<WorkloadRecord>,
    /// Damaged data to move to the `damaged_rows` table.
    pub quarantine: Vec<DamagedRow>,
    /// The workload records that the database repair inserts or replaces.
    pub put: Vec<WorkloadRecord>,
    /// The UIDs of the workloads whose rows the database repair deletes.
    pub delete: Vec<Uid>,
}

impl RepairPlan {
    /// Plans a database repair by comparing the rows with the backup file `workloads.json`. The
    /// file's data is used only if the database lost data, because a row is damaged or the file has
    /// newer changes.
    pub fn new(rows: Rows, snapshot: Option<&Snapshot>, parse: StoredManifestParser<'_>) -> Self {
        let Rows { records, damaged, revision } = rows;
        let mut plan = Self { records, quarantine: damaged, ..Self::default() };
        if let Some(snapshot) = snapshot {
            if revision.is_some_and(|stored| stored < snapshot.revision) {
                plan.catch_up_to(snapshot, parse);
            }
            plan.restore_missing(snapshot, revision, parse);
        }
        plan
    }

    /// Returns true if the database lost data, in which case containers may exist that no row
    /// refers to.
    pub fn has_data_loss(&self) -> bool {
        !(self.quarantine.is_empty() && self.put.is_empty() && self.delete.is_empty())
    }

    /// Restores from `workloads.json` the workloads whose rows are missing.
    fn restore_missing(
        &mut self,
        snapshot: &Snapshot,
        revision: Option<u64>,
        parse: StoredManifestParser<'_>,
    ) {
        let existing: HashSet<Uid> = self.records.iter().map(|record| record.uid.clone()).collect();
        // The UID in a damaged database row cannot be trusted, so that row might belong to any
        // workload that has no valid row.
        let may_have_lost_rows = revision.is_none() || !self.quarantine.is_empty();
        // If `workloads.json` is at least as new as the database, every workload that it lists
        // should have a row, except those marked as deleted.
        let is_snapshot_current = revision.is_some_and(|stored| stored <= snapshot.revision);
        for (uid, entry) in &snapshot.entries {
            let lost =
                may_have_lost_rows || (is_snapshot_current && entry.desired != Desired::Deleted);
            if lost && !existing.contains(uid) {
                self.restore_entry(uid, entry, parse);
            }
        }
    }

    fn restore_entry(&mut self, uid: &Uid, entry: &Entry, parse: StoredManifestParser<'_>) {
        match entry.to_record(uid, parse) {
            Ok(record) => {
                self.put.push(record.clone());
                self.records.push(record);
            }
            Err(reason) => self.quarantine_entry(uid, entry, reason),
        }
    }

    fn quarantine_entry(&mut self, uid: &Uid, entry: &Entry, reason: String) {
        let (uid, body) = (uid.to_string(), entry.manifest.to_string());
        self.quarantine.push(DamagedRow { row: None, uid, body, reason });
    }

    /// Updates rows from `workloads.json` when the database has lost its latest changes.
    fn catch_up_to(&mut self, snapshot: &Snapshot, parse: StoredManifestParser<'_>) {
        for mut record in std::mem::take(&mut self.records) {
            let Some(entry) = snapshot.entries.get(&record.uid) else {
                self.delete.push(record.uid);
                continue;
            };
            match apply_entry(&mut record, entry, parse) {
                Ok(false) => {}
                Ok(true) => self.put.push(record.clone()),
                Err(reason) => self.quarantine_entry(&record.uid, entry, reason),
            }
            self.records.push(record);
        }
    }
}

/// Copies a workload's desired state from its entry in `workloads.json` into `record`, unless the
/// record is newer. Returns true if the record changed.
fn apply_entry(
    record: &mut WorkloadRecord,
    entry: &Entry,
    parse: StoredManifestParser<'_>,
) -> Result<bool, String> {
    if Entry::from_record(record) == *entry || entry.generation < record.generation {
        return Ok(false);
    }
    let newer = entry.to_record(&record.uid, parse)?;
    record.manifest = newer.manifest;
    if record.revision.hash != newer.revision.hash {
        record.revision = newer.revision;
    }
    record.generation = newer.generation;
    record.desired = newer.desired;
    record.source = newer.source;
    record.origin = newer.origin;
    record.assignment = newer.assignment;
    record.one_off = newer.one_off;
    Ok(true)
}
