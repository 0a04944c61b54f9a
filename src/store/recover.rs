//! What to do with a store whose files do not agree, or are not what they should be.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use crate::domain::names::Uid;
use crate::domain::record::{Desired, WorkloadRecord};

use super::database::{self, DamagedRow, Meta};
use super::error::{StoreError, is_corruption};
use super::files::{Files, Sidecars, file_size};
use super::migrate;
use super::mirror::{Entry, Snapshot};
use super::{StoredManifestParser, rows, words};

/// What a look at the database came to.
#[derive(Debug)]
pub enum DatabaseState {
    /// It can be worked with; it may still be blank.
    Usable(Connection),
    /// There was never a store here.
    New,
    /// It must be built anew; why, as the rest of a sentence.
    Damaged(String),
}

/// Looks at the database without changing it.
///
/// # Errors
/// The disk fails, or the database is of a newer bargee.
pub fn check_database(files: &Files, sidecars: &Sidecars) -> Result<DatabaseState, StoreError> {
    let store_existed = sidecars.any_exists() || files.has_wal()?;
    let absent = |reason: &str| match store_existed {
        true => DatabaseState::Damaged(reason.to_owned()),
        false => DatabaseState::New,
    };
    match file_size(&files.database)? {
        None => return Ok(absent("is missing")),
        Some(0) => return Ok(absent("is empty")),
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

/// Closes a damaged database without copying the log into it: somebody may want to look at it.
pub fn close_without_checkpoint(connection: Connection) {
    // If this fails the log is copied as ever, which is no loss worth an error.
    let _ = connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
}

fn classify_open_error(error: rusqlite::Error, file: &Path) -> Result<DatabaseState, StoreError> {
    if is_corruption(&error) {
        Ok(DatabaseState::Damaged(format!("cannot be read ({error})")))
    } else {
        Err(StoreError::sqlite("open", file, error))
    }
}

/// What SQLite itself would not notice, or would take as a wish: other format versions make it
/// ignore the log, or take the file as read-only.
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
    let stored = match database::meta(connection, Meta::Schema) {
        Ok(stored) => stored.and_then(|text| text.parse::<i64>().ok()),
        // A newer schema may have no such table; an older one never had.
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

/// The rows of a database.
#[derive(Debug, Default)]
pub struct Rows {
    /// Those that are believed.
    pub records: Vec<WorkloadRecord>,
    /// Those that are not.
    pub damaged: Vec<DamagedRow>,
    /// How many changes of the declarations they have seen; `None`: that is not known, as in a
    /// database that was just made.
    pub revision: Option<u64>,
}

impl Rows {
    /// Reads all rows.
    pub fn read(
        connection: &Connection,
        parse: StoredManifestParser<'_>,
    ) -> rusqlite::Result<Self> {
        let mut all = Self::default();
        database::scan(connection, &mut |row| match rows::decode(&row, parse) {
            Ok(record) => all.records.push(record),
            Err(reason) => {
                let (row, uid, body) = (Some(row.id), row.uid, row.body);
                all.damaged.push(DamagedRow { row, uid, body, reason });
            }
        })?;
        let revision = database::meta(connection, Meta::Revision)?;
        all.revision = revision.and_then(|text| text.parse().ok());
        Ok(all)
    }
}

/// What the store holds once all is put right, and what must be written for that.
#[derive(Debug, Default)]
pub struct RepairPlan {
    /// The records.
    pub records: Vec<WorkloadRecord>,
    /// Text to be moved to the damaged rows.
    pub quarantine: Vec<DamagedRow>,
    /// Records to be inserted or replaced.
    pub put: Vec<WorkloadRecord>,
    /// Rows to be deleted.
    pub delete: Vec<Uid>,
}

impl RepairPlan {
    /// Holds the rows against what `workloads.json` says. The database is the truth, except where
    /// it lost something: a row that fails, or changes that the file has seen and it has not.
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

    /// Something was lost; containers may exist that no row knows of.
    pub fn has_data_loss(&self) -> bool {
        !(self.quarantine.is_empty() && self.put.is_empty() && self.delete.is_empty())
    }

    /// Takes from the file what no row stands for.
    fn restore_missing(
        &mut self,
        snapshot: &Snapshot,
        revision: Option<u64>,
        parse: StoredManifestParser<'_>,
    ) {
        let existing: HashSet<Uid> = self.records.iter().map(|record| record.uid.clone()).collect();
        // A row that fails may be one of any uid, so that each that is missing may be that one.
        let may_have_lost_rows = revision.is_none() || !self.quarantine.is_empty();
        // The file is not older than the rows, so that it knows of no workload that was removed
        // since, except one whose removal it was told of.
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

    /// Brings rows that lost their last changes to what the file says.
    fn catch_up_to(&mut self, snapshot: &Snapshot, parse: StoredManifestParser<'_>) {
        let (mut kept, mut rejected) = (Vec::new(), Vec::new());
        for mut record in std::mem::take(&mut self.records) {
            let Some(entry) = snapshot.entries.get(&record.uid) else {
                self.delete.push(record.uid);
                continue;
            };
            match apply_entry(&mut record, entry, parse) {
                Ok(false) => {}
                Ok(true) => self.put.push(record.clone()),
                Err(reason) => rejected.push((record.uid.clone(), entry, reason)),
            }
            kept.push(record);
        }
        self.records = kept;
        for (uid, entry, reason) in rejected {
            self.quarantine_entry(&uid, entry, reason);
        }
    }
}

/// Gives `record` the declaration of `entry`; whether that changed anything.
fn apply_entry(
    record: &mut WorkloadRecord,
    entry: &Entry,
    parse: StoredManifestParser<'_>,
) -> Result<bool, String> {
    if Entry::from_record(record) == *entry || entry.generation < record.generation {
        return Ok(false);
    }
    if record.manifest.json != entry.manifest {
        record.manifest = words::parse_manifest(
            words::as_raw_json(&entry.manifest)?,
            entry.secret_digests.clone(),
            parse,
        )?;
    }
    record.generation = entry.generation;
    record.desired = entry.desired;
    record.origin.clone_from(&entry.origin);
    Ok(true)
}
