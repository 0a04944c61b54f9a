//! SQLite: what was declared and what became of it, durable.
//!
//! `bargee.db` is the truth. `store-id` and `workloads.json` stand beside it, so that a damaged
//! database can be built anew: see [`recover`] for what is believed when they do not agree.

use std::collections::BTreeSet;
use std::path::Path;
use std::slice;
use std::sync::Arc;

use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use crate::domain::changeover::EngineMigration;
use crate::domain::declared::WorkloadManifest;
use crate::domain::effect::Commit;
use crate::domain::intent::{Entry, Seq};
use crate::domain::names::{EngineId, EngineKind, StoreId, Uid};
use crate::domain::pulled::ManagedImages;
use crate::domain::quiesce::Quiesce;
use crate::domain::record::WorkloadRecord;
use crate::domain::registry::Registries;

mod checksum;

mod database;

mod doubt;

pub mod error;

pub mod events;

mod files;

mod given;

mod identity;

mod journal;

mod migrate;

mod mirror;

mod open;

mod readback;

mod recover;

mod registries;

mod reserve;

mod rows;

mod words;

use database::{Meta, WriteError, Writer, put_meta};
use doubt::UncertainWrites;
use error::StoreError;
use events::EventBuffer;
use files::Files;
use journal::Journal;
use mirror::Snapshot;
use readback::ExpectedState;
use reserve::ReserveFile;

/// Reads a manifest that was accepted before: what was declared, or why it is not accepted any
/// more.
pub type StoredManifestParser<'a> = &'a dyn Fn(&str) -> Result<WorkloadManifest, String>;

/// What a store is opened with.
pub struct Settings<'a> {
    /// Where its files are; made if it is missing. The caller holds its lock.
    pub directory: &'a Path,
    /// What the journal's keys begin with: the node's name.
    pub address: &'a str,
    /// What the entries of this process carry: random, another one at each start.
    pub token: String,
    /// Unix time in milliseconds, for names of files.
    pub wall_ms: u64,
    /// The manifest room.
    pub parse: StoredManifestParser<'a>,
    /// Fills a buffer with random bytes.
    pub random: &'a mut dyn FnMut(&mut [u8]),
}

/// A store that was opened, and what is in it.
#[derive(Debug)]
pub struct OpenedStore {
    /// The store.
    pub store: Store,
    /// Its records, in the order in which they were accepted.
    pub records: Vec<WorkloadRecord>,
    /// Its identity, for the labels.
    pub store_id: StoreId,
    /// False while the store is new, or lost something, and nobody said since that all containers
    /// were found.
    pub is_complete: bool,
    /// The engine that the containers are on, as far as is known.
    pub engine: Option<EngineId>,
    /// What kind of engine answered last, as far as is known.
    pub engine_kind: Option<EngineKind>,
    /// What is known of a change of the engine on purpose.
    pub migration: EngineMigration,
    /// What was in flight when the last process ended, by number.
    pub entries: Vec<Entry>,
    /// The first number that no entry ever had.
    pub next_seq: Seq,
    /// What the entries of this process carry, as in the settings.
    pub token: String,
    /// Reconciling was held when the last process ended.
    pub quiesce: Option<Quiesce>,
    /// The registries that are declared.
    pub registries: Arc<Registries>,
    /// The images that bargee pulled. A database that is built anew knows of none.
    pub managed_images: ManagedImages,
    /// What somebody should know, a sentence each.
    pub notices: Vec<String>,
}

/// Opens a store, or makes it; what is damaged is set aside and built anew.
///
/// # Errors
/// The disk is full, read-only or failing, or a newer bargee wrote the database.
pub fn open(settings: Settings<'_>) -> Result<OpenedStore, StoreError> {
    open::open(settings)
}

/// The open store. Dropping it copies the log into the database.
#[derive(Debug)]
pub struct Store {
    /// `None`: the disk failed, and the next commit opens the file again.
    connection: Option<Connection>,
    files: Files,
    journal: Journal,
    /// The highest number that an entry ever had.
    last_seq: u64,
    reserve: ReserveFile,
    uncertain: UncertainWrites,
    events: EventBuffer,
    snapshot: Snapshot,
    /// The file of declarations is older than the mirror.
    is_snapshot_stale: bool,
    /// The last try to write it failed, which was told once.
    is_snapshot_failing: bool,
    notices: Vec<String>,
}

impl Store {
    /// Makes a group of commits durable in one transaction, which is one sync; the result of each.
    /// If the group fails, its commits are tried one by one, so that a bad one takes no other
    /// along. When this returns, the declarations in it are in `workloads.json` too; if that file
    /// cannot be written, they hold all the same, there is a notice, and the next declaration tries
    /// again. `now_ms` is the boot clock: how often a reserve that was given up is tried again.
    ///
    /// Of a commit that failed nothing was written, unless the error is [`StoreError::Unknown`].
    pub fn commit(&mut self, group: &[Commit], now_ms: u64) -> Vec<Result<(), StoreError>> {
        self.reserve_seqs(group);
        let results = self.commit_group(group);
        if self.is_snapshot_stale && group.iter().any(|commit| commit.changes_desired_state) {
            self.write_snapshot(self.last_seq);
        }
        if !group.is_empty() && self.reserve.recreate_if_due(now_ms) {
            let file = self.reserve.path().display();
            self.notices.push(format!("disk space is available again; recreated {file}"));
        }
        results
    }

    /// Counts declarations over the life of the store.
    pub fn revision(&self) -> u64 {
        self.snapshot.revision
    }

    /// Takes what somebody should know since the last call, a sentence each.
    pub fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    /// Reads all rows: the workloads whose rows are missing or fail their checksums. The next
    /// update of such a one puts a row in its place, whatever is there.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn damaged_rows(&mut self) -> Result<Vec<Uid>, StoreError> {
        // A store that is closed is failing, which the status tells.
        let Some(connection) = &self.connection else { return Ok(Vec::new()) };
        let mut damaged: BTreeSet<Uid> = self.snapshot.entries.keys().cloned().collect();
        let mut check_row = |row: database::RawRow| {
            if rows::has_valid_checksum(&row) {
                damaged.remove(&Uid::new(row.uid));
            }
        };
        database::scan(connection, &mut check_row)
            .map_err(|error| StoreError::sqlite("read", &self.files.database, error))?;
        self.uncertain.damaged.clone_from(&damaged);
        Ok(damaged.into_iter().collect())
    }

    /// Sees to it that a database that is built anew counts on after the numbers in `group`.
    fn reserve_seqs(&mut self, group: &[Commit]) {
        if let Some(seq) = journal::highest_appended_seq(group)
            && self.snapshot.needs_seq_reservation(seq)
        {
            self.write_snapshot(seq.max(self.last_seq));
        }
    }

    fn commit_group(&mut self, group: &[Commit]) -> Vec<Result<(), StoreError>> {
        match (self.transact(group), group) {
            (Ok(()), _) => group.iter().map(|_| Ok(())).collect(),
            (Err(error), [commit]) => vec![self.retry_with_reserve(commit, error)],
            // Each that is tried again might be there already.
            (Err(StoreError::Unknown { file, cause }), _) => {
                let same = || StoreError::Unknown { file: file.clone(), cause: cause.clone() };
                group.iter().map(|_| Err(same())).collect()
            }
            (Err(_), _) => group.iter().map(|commit| self.commit_one(commit)).collect(),
        }
    }

    fn commit_one(&mut self, commit: &Commit) -> Result<(), StoreError> {
        let result = self.transact(slice::from_ref(commit));
        result.or_else(|error| self.retry_with_reserve(commit, error))
    }

    /// Tries a commit that failed once more if it is about the journal and the reserve makes room.
    fn retry_with_reserve(&mut self, commit: &Commit, error: StoreError) -> Result<(), StoreError> {
        if !(error.is_full() && journal::touches_journal(commit) && self.reserve.release()) {
            return Err(error);
        }
        self.notices.push(self.reserve.release_notice());
        self.transact(slice::from_ref(commit))
    }

    fn transact(&mut self, group: &[Commit]) -> Result<(), StoreError> {
        if group.iter().all(|commit| commit.writes.is_empty()) {
            return Ok(());
        }
        let changes = group.iter().any(|commit| self.snapshot.is_changed_by(commit));
        let revision = self.snapshot.revision + u64::from(changes);
        let last_seq = journal::highest_appended_seq(group).filter(|seq| *seq > self.last_seq);
        self.write(group, MetaCounters { revision: changes.then_some(revision), last_seq })?;
        for write in group.iter().flat_map(|commit| &commit.writes) {
            self.snapshot.apply(write);
        }
        self.snapshot.revision = revision;
        self.is_snapshot_stale |= changes;
        self.last_seq = last_seq.unwrap_or(self.last_seq);
        Ok(())
    }

    fn write(&mut self, group: &[Commit], counters: MetaCounters) -> Result<(), StoreError> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => database::connect(&self.files.database)
                .map_err(|source| StoreError::sqlite("open", &self.files.database, source))?,
        };
        let events = self.reserve.exists().then_some(&self.events);
        let written =
            write_group(&mut connection, (&self.journal, &self.uncertain), group, counters, events);
        if !matches!(written, Ok(None)) {
            self.events.on_write_finished(written.as_ref().ok().copied().flatten());
        }
        match written {
            Ok(_) => {
                self.uncertain.on_committed(group);
                self.connection = Some(connection);
                Ok(())
            }
            Err(TransactionError::BeforeCommit(error)) => {
                self.connection = Some(connection);
                Err(to_store_error("write", &self.files.database, error))
            }
            Err(TransactionError::Commit(error)) => {
                self.verify_failed_commit(connection, group, counters, error)
            }
        }
    }

    /// Whether a commit holds that ended in `error`: nobody knows yet.
    fn verify_failed_commit(
        &mut self,
        connection: Connection,
        group: &[Commit],
        counters: MetaCounters,
        error: rusqlite::Error,
    ) -> Result<(), StoreError> {
        let is_persisted =
            self.check_persisted(connection, &ExpectedState::after(group, counters), &error);
        let file = &self.files.database;
        match is_persisted {
            Ok(true) => {
                self.uncertain.on_committed(group);
                Ok(())
            }
            Ok(false) => Err(StoreError::sqlite("write", file, error)),
            Err(read_error) => {
                self.uncertain.record(group, &self.snapshot.registries);
                let cause = format!("{error}; failed to verify the commit: {read_error}");
                Err(StoreError::Unknown { file: file.clone(), cause })
            }
        }
    }

    /// Whether what is `expected` is in the database, durably.
    fn check_persisted(
        &mut self,
        connection: Connection,
        expected: &ExpectedState<'_>,
        error: &rusqlite::Error,
    ) -> rusqlite::Result<bool> {
        let is_unwritten = connection.is_autocommit() && failed_before_commit_record(error);
        let connection = if is_unwritten {
            connection
        } else {
            // The commit may be in the log, but not in this connection's index of it. Closing
            // copies what is in the index and drops the log; where that fails too, the next
            // connection reads the log as after a power cut.
            drop(connection);
            database::connect(&self.files.database)?
        };
        let connection = self.connection.insert(connection);
        let is_present = expected.matches_database(connection, &self.journal)?;
        if is_present && !is_unwritten {
            // What is read may be in memory only, after a sync that failed.
            database::checkpoint(connection)?;
        }
        Ok(is_present)
    }

    /// Replaces the file of declarations. The database has them already, so that a failure is
    /// told and not answered. Entries up to `last_seq` are in use.
    fn write_snapshot(&mut self, last_seq: u64) {
        match self.snapshot.write(&self.files.snapshot, last_seq) {
            Ok(()) => {
                self.is_snapshot_stale = false;
                if std::mem::take(&mut self.is_snapshot_failing) {
                    let file = self.files.snapshot.display();
                    self.notices.push(format!("writing {file} succeeded again"));
                }
            }
            Err(error) => {
                if !std::mem::replace(&mut self.is_snapshot_failing, true) {
                    self.notices.push(format!(
                        "failed to write {}: {error}; the desired state is saved in the \
                         database, and the next change retries the write",
                        self.files.snapshot.display()
                    ));
                }
            }
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            // Nobody could do anything about a failure; the log is read at the next open then.
            let _ = database::checkpoint(connection);
        }
    }
}

/// Numbers that are written along with a group.
#[derive(Clone, Copy, Debug)]
struct MetaCounters {
    /// Counts changes of the declarations.
    revision: Option<u64>,
    /// The highest number that an entry ever had.
    last_seq: Option<u64>,
}

impl MetaCounters {
    fn to_meta_values(self) -> Vec<(Meta, String)> {
        let both = [(Meta::Revision, self.revision), (Meta::LastSeq, self.last_seq)];
        both.into_iter().filter_map(|(key, value)| Some((key, value?.to_string()))).collect()
    }
}

/// Where a transaction failed.
enum TransactionError {
    /// Nothing was written.
    BeforeCommit(WriteError),
    /// At its end, where it may have become durable all the same.
    Commit(rusqlite::Error),
}

impl<E: Into<WriteError>> From<E> for TransactionError {
    fn from(error: E) -> Self {
        Self::BeforeCommit(error.into())
    }
}

/// Takes back what is in doubt; writes all commits of `group`, and the marks that changed.
/// The mark of `events`, if they were written too.
fn write_group(
    connection: &mut Connection,
    (journal, uncertain): (&Journal, &UncertainWrites),
    group: &[Commit],
    counters: MetaCounters,
    events: Option<&EventBuffer>,
) -> Result<Option<u64>, TransactionError> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let mut writer = Writer::undoing_uncertain(&transaction, journal, uncertain)?;
    for write in group.iter().flat_map(|commit| &commit.writes) {
        writer.write(write)?;
    }
    drop(writer);
    for (key, value) in counters.to_meta_values() {
        put_meta(&transaction, key, &value)?;
    }
    let mark = events.map_or(Ok(None), |events| events.write_with_commit(&transaction))?;
    end(transaction).map(|()| mark).map_err(TransactionError::Commit)
}

#[cfg(not(test))]
fn end(transaction: rusqlite::Transaction<'_>) -> rusqlite::Result<()> {
    transaction.commit()
}

/// Whether a commit that ended in `error` did not get to the frame that ends it in the log.
fn failed_before_commit_record(error: &rusqlite::Error) -> bool {
    use ErrorCode::{DatabaseBusy, DatabaseLocked, DiskFull};
    let code = error.sqlite_error_code();
    matches!(code, Some(DiskFull | DatabaseBusy | DatabaseLocked))
}

fn to_store_error(call: &'static str, file: &Path, error: WriteError) -> StoreError {
    match error {
        WriteError::Sqlite(source) => StoreError::sqlite(call, file, source),
        WriteError::Exists(uid) => StoreError::Exists(uid),
        WriteError::Row(uid, message) => StoreError::Row { uid, message },
        WriteError::Entry(seq, problem) => StoreError::Entry { seq, problem },
    }
}

#[cfg(test)]
use tests::fault::end;

#[cfg(test)]
mod tests;
