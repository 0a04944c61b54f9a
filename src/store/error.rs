//! The store's error types, with one variant for each way in which a caller can react.

use std::io;
use std::path::{Path, PathBuf};

use rusqlite::ErrorCode;
use rusqlite::ffi::{SQLITE_IOERR_CORRUPTFS, SQLITE_IOERR_SHMSIZE, SQLITE_IOERR_SHORT_READ};

use crate::domain::ids::Uid;
use crate::domain::protocol::CommitError;
use crate::domain::record::Seq;

/// A failure to open the store or to commit to it. Corruption is not reported here, because the
/// store repairs it.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A SQLite operation failed, for example because the disk is full, read-only or failing.
    #[error("failed to {call} {}: {source}", file.display())]
    Sqlite {
        /// The SQLite operation that failed, as a verb for the error message, such as `open`.
        call: &'static str,
        file: PathBuf,
        source: rusqlite::Error,
    },
    /// A file system operation on one of the store's files failed.
    #[error("failed to {call} {}: {source}", file.display())]
    File {
        /// The file operation that failed, as a verb for the error message, such as `read`.
        call: &'static str,
        file: PathBuf,
        source: io::Error,
    },
    /// The database or `workloads.json` was written by a newer version of bargee and is left
    /// untouched.
    #[error(
        "{} has schema version {found}, but this version of bargee supports only up to {known}; \
         install the version that wrote it or a newer one",
        file.display()
    )]
    TooNew {
        file: PathBuf,
        /// The schema version found in the file.
        found: i64,
        /// The newest schema version that this build supports.
        known: i64,
    },
    /// The workload to insert already has a row in the database.
    #[error("workload {0} is already in the store")]
    Exists(Uid),
    /// A workload's record cannot be encoded as a database row.
    #[error("failed to store workload {uid}: {message}")]
    Row { uid: Uid, message: String },
    /// The commit changes a journal entry that already exists, belongs to another process or is
    /// unreadable. Nothing was written.
    #[error("journal entry {} {problem}", seq.0)]
    Entry { seq: Seq, problem: EntryProblem },
    /// The disk failed during a commit, and the store could not read the database to see whether
    /// the commit took effect. The caller must assume that every journal entry that the commit
    /// added or deleted may exist.
    #[error("outcome of a commit to {} is not known: {cause}", file.display())]
    Unknown {
        file: PathBuf,
        /// The error of the failed database commit, and why reading the database back to learn its
        /// outcome failed too.
        cause: String,
    },
}

/// The reason why an entry in the journal of in-flight operations cannot be written or deleted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EntryProblem {
    /// A journal entry with the same sequence number already exists.
    #[error("already exists")]
    Exists,
    /// The journal entry is owned by another agent process.
    #[error("belongs to another process")]
    Foreign,
    /// The journal entry cannot be parsed, so the store never rewrites it.
    #[error("is unreadable and was left unchanged")]
    Unreadable,
}

impl StoreError {
    /// Returns true if the error was caused by a full disk or an exceeded quota.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Sqlite { source, .. } => source.sqlite_error().is_some_and(|cause| {
                // `SQLITE_IOERR_SHMSIZE` means that the write-ahead log's index, which is needed to
                // open the database, could not be allocated.
                cause.code == ErrorCode::DiskFull || cause.extended_code == SQLITE_IOERR_SHMSIZE
            }),
            Self::File { source, .. } => {
                use io::ErrorKind::{QuotaExceeded, StorageFull};
                matches!(source.kind(), StorageFull | QuotaExceeded)
            }
            _ => false,
        }
    }

    /// Wraps the SQLite error from the operation `call` on `file`.
    pub(super) fn sqlite(call: &'static str, file: &Path, source: rusqlite::Error) -> Self {
        Self::Sqlite { call, file: file.to_owned(), source }
    }

    /// Wraps the I/O error from the operation `call` on `file`.
    pub(super) fn file(call: &'static str, file: &Path, source: io::Error) -> Self {
        Self::File { call, file: file.to_owned(), source }
    }
}

impl From<StoreError> for CommitError {
    fn from(error: StoreError) -> Self {
        let message = error.to_string();
        match error {
            StoreError::Exists(_) | StoreError::Entry { .. } => Self::Conflict(message),
            StoreError::Unknown { .. } => Self::OutcomeUnknown(message),
            _ if error.is_full() => Self::DiskFull(message),
            _ => Self::Failed(message),
        }
    }
}

/// Returns true if an error from reading the database indicates corrupt contents. A full, read-only
/// or failing disk and a permission error do not, because the data may be intact.
pub(super) fn is_corruption(error: &rusqlite::Error) -> bool {
    let Some(cause) = error.sqlite_error() else {
        // An error from rusqlite itself, rather than SQLite, indicates a value of the wrong type or
        // a missing row. Both count as corruption.
        return !matches!(error, rusqlite::Error::InvalidPath(_));
    };
    match cause.code {
        // SQLite reports `Unknown` for a missing table or column, which means that the database no
        // longer has bargee's schema.
        ErrorCode::DatabaseCorrupt
        | ErrorCode::NotADatabase
        | ErrorCode::TooBig
        | ErrorCode::Unknown => true,
        ErrorCode::SystemIoFailure => {
            matches!(cause.extended_code, SQLITE_IOERR_SHORT_READ | SQLITE_IOERR_CORRUPTFS)
        }
        _ => false,
    }
}
