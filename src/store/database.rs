//! Opens and configures the SQLite connection, and runs the statements on the workload and metadata
//! tables.

use std::path::Path;
use std::time::Duration;

use rusqlite::types::ValueRef;
use rusqlite::{Connection, OpenFlags, OptionalExtension, Row, ffi, params};

use super::checksum::Checksum;
use super::error::EntryProblem;
use super::history;
use super::journal::Journal;
use super::rows::meta::{self, Meta};
use super::rows::workload::{self, EncodedRow};
use super::uncertain::UncertainWrites;
use crate::domain::ids::Uid;
use crate::domain::protocol::Write;
use crate::domain::record::{Seq, WorkloadRecord};
use crate::limits::{
    DAMAGED_ROWS_KEPT, STORE_BUSY_MS, STORE_CACHE_KIB, STORE_CHECKPOINT_PAGES, STORE_LOG_BYTES,
};
use crate::os::clock;

/// Opens and configures the database. A missing file is an error, because creating a blank database
/// would hide the data loss.
pub fn connect(file: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_NO_MUTEX
        | OpenFlags::SQLITE_OPEN_EXRESCODE;
    let connection = Connection::open_with_flags(file, flags)?;
    connection.busy_timeout(Duration::from_millis(STORE_BUSY_MS))?;
    connection.pragma_update(None, "cache_size", -STORE_CACHE_KIB)?;
    // Make SQLite detect a corrupt database page when it is read, before it can be written back.
    connection.pragma_update(None, "cell_size_check", true)?;
    connection.pragma_update(None, "trusted_schema", false)?;
    // Setting WAL mode writes nothing if the database is already in that mode.
    connection.pragma_update_and_check(None, "journal_mode", "wal", |_| Ok(()))?;
    connection.pragma_update(None, "synchronous", "full")?;
    connection.pragma_update(None, "temp_store", "memory")?;
    connection.pragma_update_and_check(None, "journal_size_limit", STORE_LOG_BYTES, |_| Ok(()))?;
    let pages = STORE_CHECKPOINT_PAGES;
    connection.pragma_update_and_check(None, "wal_autocheckpoint", pages, |_| Ok(()))?;
    Ok(connection)
}

/// Copies SQLite's write-ahead log into the database, syncs it, and truncates the log.
pub fn checkpoint(connection: &Connection) -> rusqlite::Result<()> {
    connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| match row.get(0)? {
        0 => Ok(()),
        _ => Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None)),
    })
}

/// Reads an integer from the database header through the given pragma.
pub fn header_number(connection: &Connection, pragma: &str) -> rusqlite::Result<i64> {
    connection.pragma_query_value(None, pragma, |row| row.get(0))
}

/// Runs SQLite's integrity check and returns the first problem found, or `None` if the database is
/// intact.
pub fn integrity_problem(connection: &Connection) -> rusqlite::Result<Option<String>> {
    let found: String = connection.query_row("PRAGMA integrity_check(1)", [], |row| row.get(0))?;
    // Join the lines of SQLite's integrity check result, because it appears on a single line in the
    // node status and the log.
    Ok((found != "ok").then(|| found.replace('\n', ": ")))
}

/// Returns true if the database has no tables, as happens when its creation was interrupted.
pub fn is_blank(connection: &Connection) -> rusqlite::Result<bool> {
    connection.query_row("SELECT count(*) = 0 FROM sqlite_schema", [], |row| row.get(0))
}

/// Reads a value from the `meta` table. Returns `None` if it is missing or fails its checksum.
pub fn get_meta(connection: &Connection, meta: Meta) -> rusqlite::Result<Option<String>> {
    let sql = "SELECT value, sum FROM meta WHERE key = ?1";
    let read = |row: &Row<'_>| Ok((text(row, 0)?, text(row, 1)?));
    let found = connection.query_row(sql, [meta.key()], read).optional()?;
    let is_intact = |(value, sum): &(String, String)| *sum == meta_sum(meta, value);
    Ok(found.filter(is_intact).map(|(value, _)| value))
}

/// Writes a value and its checksum to the `meta` table.
pub fn put_meta(connection: &Connection, meta: Meta, value: &str) -> rusqlite::Result<()> {
    let sql = "INSERT INTO meta (key, value, sum) VALUES (?1, ?2, ?3)
               ON CONFLICT (key) DO UPDATE SET value = ?2, sum = ?3";
    connection.execute(sql, params![meta.key(), value, meta_sum(meta, value)])?;
    Ok(())
}

fn meta_sum(meta: Meta, value: &str) -> String {
    Checksum::of(&[meta.key().as_bytes(), value.as_bytes()])
}

/// A row of the `workloads` table as stored, which must not be trusted until its checksum is
/// verified.
#[derive(Debug)]
pub struct RawRow {
    /// The SQLite rowid of the workload's row.
    pub id: i64,
    pub uid: String,
    /// The workload's generation, or `None` if the column is not a non-negative integer.
    pub generation: Option<u64>,
    /// The workload's record as JSON, without its UID and generation.
    pub body: String,
    /// The checksum stored with the workload's database row.
    pub sum: String,
}

/// Calls `each` for every row of the `workloads` table, in rowid order.
pub fn scan(connection: &Connection, each: &mut dyn FnMut(RawRow)) -> rusqlite::Result<()> {
    let sql = "SELECT id, uid, generation, body, sum FROM workloads ORDER BY id";
    let mut statement = connection.prepare(sql)?;
    let mut found = statement.query([])?;
    while let Some(row) = found.next()? {
        each(read_raw_row(row)?);
    }
    Ok(())
}

/// Reads a workload row, accepting any SQLite type in the data columns. Corruption may change a
/// column's type, and the checksum then detects it.
fn read_raw_row(row: &Row<'_>) -> rusqlite::Result<RawRow> {
    Ok(RawRow {
        id: row.get(0)?,
        uid: text(row, 1)?,
        generation: row.get(2).ok().and_then(|number: i64| number.try_into().ok()),
        body: text(row, 3)?,
        sum: text(row, 4)?,
    })
}

/// Reads a column of any SQLite type as a string, replacing invalid UTF-8.
pub fn text(row: &Row<'_>, column: usize) -> rusqlite::Result<String> {
    Ok(match row.get_ref(column)? {
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => String::from_utf8_lossy(bytes).into(),
        ValueRef::Null => String::new(),
        ValueRef::Integer(number) => number.to_string(),
        ValueRef::Real(number) => number.to_string(),
    })
}

/// Stored data that could not be decoded as a workload, with the reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DamagedRow {
    /// The rowid of the damaged row in the `workloads` table, or `None` if the damaged data came
    /// from `workloads.json`.
    pub row: Option<i64>,
    /// The workload's UID as stored, which may itself be corrupt.
    pub uid: String,
    /// The stored text that could not be decoded as a workload.
    pub body: String,
    /// Why the stored data could not be decoded as a workload.
    pub reason: String,
}

/// Moves a damaged row from `workloads` to the `damaged_rows` table, which keeps only the newest
/// entries.
pub fn quarantine(
    connection: &Connection,
    damaged: &DamagedRow,
    wall_ms: u64,
) -> rusqlite::Result<()> {
    let DamagedRow { row, uid, body, reason } = damaged;
    connection.execute("DELETE FROM workloads WHERE id = ?1", [row])?;
    let sql = "INSERT INTO damaged_rows (uid, body, reason, found_at_ms) VALUES (?1, ?2, ?3, ?4)";
    let wall_ms = i64::try_from(wall_ms).unwrap_or(i64::MAX);
    connection.execute(sql, params![uid, body, reason, wall_ms])?;
    let sql = "DELETE FROM damaged_rows
               WHERE id <= (SELECT max(id) FROM damaged_rows) - ?1";
    let kept = i64::try_from(DAMAGED_ROWS_KEPT).unwrap_or(i64::MAX);
    connection.execute(sql, [kept])?;
    Ok(())
}

/// The reason why a write to the database failed.
#[derive(Debug)]
pub enum WriteError {
    Sqlite(rusqlite::Error),
    /// The workload to insert already has a row in the database.
    Exists(Uid),
    /// The workload's record cannot be encoded as a database row.
    Row(Uid, String),
    /// A journal entry cannot be written because it already exists, belongs to another process or
    /// is unreadable.
    Entry(Seq, EntryProblem),
}

impl From<rusqlite::Error> for WriteError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

/// Executes writes to the store's SQLite database within one transaction.
#[derive(Debug)]
pub struct Writer<'c> {
    connection: &'c Connection,
    journal: &'c Journal,
    uncertain: Option<&'c UncertainWrites>,
}

impl<'c> Writer<'c> {
    /// Creates a database writer on `connection`. The caller begins and commits the transaction.
    pub fn new(connection: &'c Connection, journal: &'c Journal) -> Self {
        Self { connection, journal, uncertain: None }
    }

    /// Creates a database writer that first undoes the writes of earlier failed commits that may
    /// have reached the disk anyway.
    pub fn undoing_uncertain(
        connection: &'c Connection,
        journal: &'c Journal,
        uncertain: &'c UncertainWrites,
    ) -> Result<Self, WriteError> {
        let writer = Self { uncertain: Some(uncertain), ..Self::new(connection, journal) };
        uncertain.undo(&writer)?;
        Ok(writer)
    }

    /// Executes one change to a workload, the journal or the `meta` table in the current database
    /// transaction.
    pub fn write(&self, write: &Write) -> Result<(), WriteError> {
        match write {
            Write::Insert(record) => self.insert(record),
            Write::Update(record) => self.update(record),
            Write::Delete(uid) => self.delete(uid),
            Write::MarkGenerationFailed(uid, generation) => {
                history::mark_failed(self.connection, uid, *generation)
            }
            Write::JournalAppend(entry) => self.journal.append(self.connection, entry),
            Write::JournalClaim(entry) => self.journal.claim(self.connection, entry),
            Write::JournalResolve(seq) => self.journal.resolve(self.connection, *seq),
            Write::JournalDrop(seq) => self.journal.drop_entry(self.connection, *seq),
            _ => {
                let (key, value) = meta::encode(write).expect("other writes should be meta values");
                Ok(put_meta(self.connection, key, &value)?)
            }
        }
    }

    /// Inserts the row of a new workload, and starts its history of manifests.
    fn insert(&self, record: &WorkloadRecord) -> Result<(), WriteError> {
        self.insert_row(record)?;
        history::put(self.connection, record, clock::wall_ms())
    }

    fn insert_row(&self, record: &WorkloadRecord) -> Result<(), WriteError> {
        let row = encode(record)?;
        let sql = "INSERT INTO workloads (uid, generation, body, sum) VALUES (?1, ?2, ?3, ?4)
                   ON CONFLICT (uid) DO NOTHING";
        let uid = record.uid.as_str();
        match self.connection.execute(sql, params![uid, row.generation, row.body, row.sum])? {
            0 => Err(WriteError::Exists(record.uid.clone())),
            _ => Ok(()),
        }
    }

    /// Replaces a workload's row. Does nothing if the row is missing or has a newer generation,
    /// unless the row is known to be damaged.
    fn update(&self, record: &WorkloadRecord) -> Result<(), WriteError> {
        if self.uncertain.is_some_and(|uncertain| uncertain.damaged.contains(&record.uid)) {
            self.put(record)?;
            return history::put(self.connection, record, clock::wall_ms());
        }
        let row = encode(record)?;
        let sql = "UPDATE workloads SET generation = ?2, body = ?3, sum = ?4
                   WHERE uid = ?1 AND (generation <= ?2 OR ?5)";
        let is_uncertain =
            self.uncertain.is_some_and(|uncertain| uncertain.has_uncertain_update(&record.uid));
        let values = params![record.uid.as_str(), row.generation, row.body, row.sum, is_uncertain];
        match self.connection.execute(sql, values)? {
            0 => Ok(()),
            _ => history::put(self.connection, record, clock::wall_ms()),
        }
    }

    /// Deletes a workload's row and its history of manifests. Succeeds if the row is already gone.
    pub fn delete(&self, uid: &Uid) -> Result<(), WriteError> {
        self.delete_row(uid)?;
        history::delete(self.connection, uid)
    }

    fn delete_row(&self, uid: &Uid) -> Result<(), WriteError> {
        self.connection.execute("DELETE FROM workloads WHERE uid = ?1", [uid.as_str()])?;
        Ok(())
    }

    /// Inserts or replaces a workload's row unconditionally. Used for repairs.
    pub fn put(&self, record: &WorkloadRecord) -> Result<(), WriteError> {
        self.delete_row(&record.uid)?;
        self.insert_row(record)
    }
}

fn encode(record: &WorkloadRecord) -> Result<EncodedRow, WriteError> {
    workload::encode(record).map_err(|message| WriteError::Row(record.uid.clone(), message))
}
