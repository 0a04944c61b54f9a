//! The SQLite file of the embedded store.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use rusqlite::{Connection, ErrorCode, OpenFlags, params};

use super::contents::{Change, Changes};
use crate::domain::cluster::keys::{Key, ObjectKey};
use crate::domain::cluster::transaction::{Entry, ValuePool};
use crate::domain::time::Millis;
use crate::os::atomic_file;

/// The exclusive lock keeps out a second process, whose changes the copy in memory would miss. The
/// page cache is small, because the database is read only once.
const SETTINGS: &str = "
    PRAGMA locking_mode = exclusive;
    PRAGMA journal_mode = wal;
    PRAGMA synchronous = full;
    PRAGMA journal_size_limit = 8388608;
    PRAGMA cache_size = -512;
    PRAGMA cell_size_check = true;
    PRAGMA trusted_schema = false;
    PRAGMA secure_delete = on;
    PRAGMA temp_store = memory;
    CREATE TABLE IF NOT EXISTS entries (key TEXT PRIMARY KEY, value BLOB NOT NULL, ttl_ms INTEGER)";

/// An open database.
pub struct Database {
    connection: Connection,
    inode: u64,
}

/// Why the database cannot be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// Nothing was written.
    #[error("the disk is full")]
    Full,
    #[error("the database is damaged: {0}")]
    Damaged(String),
    #[error(transparent)]
    Sqlite(rusqlite::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl DatabaseError {
    /// Returns the text to append to the error's message.
    pub fn advice(&self) -> &'static str {
        match self {
            Self::Damaged(_) => "; move the file away, and run 'bargee cluster restore FILE'",
            _ => "",
        }
    }
}

impl From<rusqlite::Error> for DatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        match error.sqlite_error_code() {
            Some(ErrorCode::DiskFull) => Self::Full,
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
                Self::Damaged(error.to_string())
            }
            _ => Self::Sqlite(error),
        }
    }
}

impl Database {
    /// Opens the database, which is created with mode 0600 if it is missing, and reads its keys.
    pub fn open(path: &Path) -> Result<(Self, Changes), DatabaseError> {
        if !path.try_exists()? {
            create(path)?;
        }
        let inode = fs::metadata(path)?.ino();
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        connection.busy_timeout(Duration::ZERO)?;
        connection.execute_batch(SETTINGS)?;
        let verdict: String =
            connection.query_row("PRAGMA quick_check(1)", [], |row| row.get(0))?;
        if verdict != "ok" {
            return Err(DatabaseError::Damaged(verdict.replace('\n', ": ")));
        }
        let stored = read(&connection)?;
        Ok((Self { connection, inode }, stored))
    }

    /// Returns false if the database's file was deleted or replaced.
    pub fn is_at(&self, path: &Path) -> bool {
        match fs::metadata(path) {
            Ok(metadata) => metadata.ino() == self.inode,
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    /// Stores `changes` atomically and durably.
    pub fn write(&mut self, changes: &Changes) -> Result<(), DatabaseError> {
        let is_durable = |key: &str| !Key::parse(key).is_some_and(|key| key.ends_with_process());
        let mut durable = changes.iter().filter(|(key, _)| is_durable(key)).peekable();
        if durable.peek().is_none() {
            return Ok(());
        }
        let transaction = self.connection.transaction()?;
        {
            let mut delete = transaction.prepare("DELETE FROM entries WHERE key = ?1")?;
            let mut put = transaction.prepare(
                "INSERT INTO entries (key, value, ttl_ms) VALUES (?1, ?2, ?3)
                 ON CONFLICT (key) DO UPDATE SET value = ?2, ttl_ms = ?3",
            )?;
            for (key, Change { value, ttl }) in durable {
                let ttl_ms = ttl.map(|ttl| i64::try_from(ttl.0).unwrap_or(i64::MAX));
                match value.as_deref() {
                    Some(value) => put.execute(params![key, value, ttl_ms])?,
                    None => delete.execute(params![key])?,
                };
            }
        }
        transaction.commit()?;
        if let Err(error) = self.erase_deleted_secrets(changes) {
            log::warn!("cluster: failed to erase deleted secrets from the store's files: {error}");
        }
        Ok(())
    }

    /// Removes what `secure_delete` leaves of the secrets that `changes` has deleted: the pages in
    /// the write-ahead log, and stale copies of rows that have moved between pages. The latter
    /// takes a rewrite of the file, which is too costly to repeat for each node's copy.
    fn erase_deleted_secrets(&self, changes: &Changes) -> rusqlite::Result<()> {
        let deleted = changes.iter().filter(|(_, change)| change.value.is_none());
        let deleted: Vec<Key> = deleted.filter_map(|(key, _)| Key::parse(key)).collect();
        if deleted.iter().any(|key| matches!(key, Key::Object(ObjectKey::SecretValue(..)))) {
            self.connection.execute_batch("VACUUM")?;
        } else if !deleted.iter().any(|key| matches!(key, Key::AssignedSecret(..))) {
            return Ok(());
        }
        self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))
    }
}

fn create(path: &Path) -> io::Result<()> {
    let directory = path.parent().unwrap_or(Path::new("/"));
    atomic_file::create_private_directory(directory)?;
    File::options().write(true).create_new(true).mode(0o600).open(path)?;
    atomic_file::sync_directory(directory)
}

fn read(connection: &Connection) -> rusqlite::Result<Changes> {
    let mut statement = connection.prepare("SELECT key, value, ttl_ms FROM entries")?;
    let (mut stored, mut pool) = (Changes::new(), ValuePool::default());
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        let mut entry = Entry { key: row.get(0)?, value: Some(row.get::<_, Vec<u8>>(1)?.into()) };
        pool.share(&mut entry);
        let ttl = row.get::<_, Option<i64>>(2)?.map(|ms| Millis(ms.unsigned_abs()));
        stored.insert(entry.key, Change { value: entry.value, ttl });
    }
    Ok(stored)
}
