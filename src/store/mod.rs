//! Persists the desired and observed state of workloads in SQLite.
//!
//! `bargee.db` is the source of truth. `store-id` and `workloads.json` are kept next to it so that
//! a damaged database can be rebuilt. The `recover` module decides which file to trust when they
//! disagree.

use std::collections::BTreeSet;
use std::path::Path;
use std::slice;
use std::sync::Arc;

use rows::workload;
use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use crate::domain::ids::{EngineId, EngineKind, StoreId, Uid};
use crate::domain::protocol::Commit;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::record::{
    AppliedChange, EngineMigration, Entry, ManagedImages, Quiesce, Seq, WorkloadRecord,
};
use crate::domain::spec::{LocalSecrets, Registries, WorkloadManifest};
use crate::store::rows::meta::Meta;

mod checksum;
mod database;
mod erase;
pub(crate) mod error;
pub(crate) mod events;
mod history;
mod identity;
mod journal;
mod migrate;
mod open;
mod reserve;
mod rows;
mod snapshot;
mod uncertain;
mod verify_commit;

pub use open::open;
pub(crate) use reserve::{RemovalReserve, Requester, allocate};

use database::{WriteError, Writer, put_meta};
use error::StoreError;
use events::EventBuffer;
use journal::Journal;
use open::files::Files;
use reserve::ReserveFile;
use snapshot::Snapshot;
use uncertain::UncertainWrites;
use verify_commit::ExpectedState;

/// Parses a stored manifest. Returns an error message if the manifest no longer passes validation.
pub type StoredManifestParser<'a> = &'a dyn Fn(&str) -> Result<WorkloadManifest, String>;

/// The parameters for opening a store.
pub struct Settings<'a> {
    /// The data directory, created if missing. The caller must hold its lock.
    pub directory: &'a Path,
    /// The node's name, used as the prefix of journal keys.
    pub address: &'a str,
    /// Random token, regenerated at each start, that identifies this process in journal entries.
    pub token: String,
    /// Current time in Unix milliseconds, used to name damaged files that are moved aside.
    pub wall_ms: u64,
    /// The parser for stored manifests.
    pub parse: StoredManifestParser<'a>,
    /// Fills a buffer with random bytes.
    pub random: &'a mut dyn FnMut(&mut [u8]),
}

/// A newly opened store and the state loaded from it.
#[derive(Debug)]
pub struct OpenedStore {
    /// The store handle through which all later changes are committed to the database.
    pub store: Store,
    /// The stored workload records, in the order in which the agent accepted the workloads.
    pub records: Vec<WorkloadRecord>,
    /// The store's ID, used in container labels.
    pub store_id: StoreId,
    /// Whether the store has a record of every container that carries this store's ID. False for a
    /// new store and after data loss, until the reconciler sets the flag again.
    pub is_complete: bool,
    /// ID of the engine that holds the containers, if known.
    pub engine: Option<EngineId>,
    /// The kind of container engine (Docker, Podman or containerd) that the agent last reached, if
    /// known.
    pub engine_kind: Option<EngineKind>,
    /// The stored progress of a migration to another container engine.
    pub migration: EngineMigration,
    /// Journal entries of the operations that were in flight when the previous agent process
    /// exited, in sequence order.
    pub entries: Vec<Entry>,
    /// The next unused journal sequence number.
    pub next_seq: Seq,
    /// The token that identifies this process in journal entries, as passed in [`Settings`].
    pub token: String,
    /// The reconciliation pause that was active when the previous agent process exited, if any.
    pub quiesce: Option<Quiesce>,
    /// The configured image registries.
    pub registries: Arc<Registries>,
    /// The names and versions of the device's own secrets.
    pub secrets: Arc<LocalSecrets>,
    /// The declared models and knowledge bases, and their last downloads.
    pub catalog: Arc<StoredCatalog>,
    /// The ID of the last change to its cluster assignments that this node applied.
    pub applied_change: Option<AppliedChange>,
    /// The images that bargee pulled. Empty if the database had to be rebuilt.
    pub managed_images: ManagedImages,
    /// Messages for the operator about problems found and repairs made while opening the store.
    pub notices: Vec<String>,
}

/// The open store. Dropping it checkpoints SQLite's write-ahead log into the database.
#[derive(Debug)]
pub struct Store {
    /// The SQLite connection, or `None` after a disk failure, in which case the next commit reopens
    /// the database.
    connection: Option<Connection>,
    files: Files,
    journal: Journal,
    /// The highest sequence number ever given to a journal entry.
    last_seq: u64,
    reserve: ReserveFile,
    uncertain: UncertainWrites,
    events: EventBuffer,
    snapshot: Snapshot,
    /// Whether `workloads.json` is older than the in-memory copy of the desired state.
    is_snapshot_stale: bool,
    /// Whether the last attempt to write `workloads.json` failed. Ensures that the failure is
    /// reported only once.
    is_snapshot_failing: bool,
    notices: Vec<String>,
}

impl Store {
    /// Persists a group of commits in one transaction (one disk sync) and returns the result of
    /// each. If the group fails, its commits are retried individually, so a bad commit does not
    /// fail the others.
    ///
    /// Changes to the desired state are also written to `workloads.json` before this returns. If
    /// that write fails, the commits still succeed, a message for the operator is queued, and the
    /// next change retries it. `now_ms` is the boot-clock time, used to rate-limit attempts to
    /// recreate the file that reserves disk space.
    ///
    /// A failed commit wrote nothing, unless the error is [`StoreError::Unknown`].
    pub fn commit(&mut self, group: &[Commit], now_ms: u64) -> Vec<Result<(), StoreError>> {
        self.reserve_seqs(group);
        let had_secrets = self.iofog_sources_in_use();
        let results = self.commit_group(group);
        if self.is_snapshot_stale && group.iter().any(|commit| commit.changes_desired_state) {
            self.write_snapshot(self.last_seq);
        }
        if !had_secrets.is_subset(&self.iofog_sources_in_use()) {
            self.erase_deleted_data();
        }
        if !group.is_empty() && self.reserve.recreate_if_due(now_ms) {
            let file = self.reserve.path().display();
            self.notices.push(format!("disk space is available again; recreated {file}"));
        }
        results
    }

    /// Returns the stored models and knowledge bases.
    pub fn catalog(&self) -> &StoredCatalog {
        &self.snapshot.catalog
    }

    /// Returns the number of changes to the desired state over the life of the store.
    pub fn revision(&self) -> u64 {
        self.snapshot.revision
    }

    /// Returns and clears the messages for the operator that were queued since the last call.
    pub fn take_notices(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notices)
    }

    /// Scans the database and returns the workloads whose rows are missing or fail their checksum.
    /// The next update of such a workload overwrites its row unconditionally. Fails if the database
    /// cannot be read.
    pub fn damaged_rows(&mut self) -> Result<Vec<Uid>, StoreError> {
        // Without a database connection, skip the scan for damaged rows: the store is failing,
        // which the node status already reports.
        let Some(connection) = &self.connection else { return Ok(Vec::new()) };
        let mut damaged: BTreeSet<Uid> = self.snapshot.entries.keys().cloned().collect();
        let mut check_row = |row: database::RawRow| {
            if workload::has_valid_checksum(&row) {
                damaged.remove(&Uid::new(row.uid));
            }
        };
        database::scan(connection, &mut check_row)
            .map_err(|error| StoreError::sqlite("read", &self.files.database, error))?;
        self.uncertain.damaged.clone_from(&damaged);
        Ok(damaged.into_iter().collect())
    }

    /// Records in `workloads.json` that the sequence numbers of the new journal entries in `group`
    /// are in use, so that a database rebuilt from that file never reuses them.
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
            // The outcome of the SQLite transaction is unknown, so do not retry the batched changes
            // one by one: they may already be in the database.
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

    /// If a commit failed because the disk is full, deletes the file that reserves disk space and
    /// retries the commit. Only commits that write to the operation journal qualify.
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
        let written = self.write_group(&mut connection, group, counters);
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

    /// Writes the batch of changes in `group`, and the store's counters, in one SQLite transaction.
    /// First undoes earlier failed writes that may have reached the disk anyway.
    ///
    /// If queued workload state transitions were written too, returns the highest sequence number
    /// now reserved for transitions.
    fn write_group(
        &self,
        connection: &mut Connection,
        group: &[Commit],
        counters: MetaCounters,
    ) -> Result<Option<u64>, TransactionError> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let writer = Writer::undoing_uncertain(&transaction, &self.journal, &self.uncertain)?;
        for write in group.iter().flat_map(|commit| &commit.writes) {
            writer.write(write)?;
        }
        for (key, value) in counters.to_meta_values() {
            put_meta(&transaction, key, &value)?;
        }
        let has_space = self.reserve.exists();
        let mark = if has_space { self.events.write_with_commit(&transaction)? } else { None };
        end(transaction).map(|()| mark).map_err(TransactionError::Commit)
    }

    /// Determines whether a commit that returned `error` took effect anyway, by reading the
    /// database back.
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
                self.uncertain.record(group, &self.snapshot);
                let cause = format!("{error}; failed to verify the commit: {read_error}");
                Err(StoreError::Unknown { file: file.clone(), cause })
            }
        }
    }

    /// Returns true if the `expected` writes are durably stored in the database.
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
            // Reconnect to SQLite before checking whether the failed commit took effect. The commit
            // may be in the write-ahead log although the old connection cannot see it. Closing the
            // connection copies the commits that it can see into the database and deletes the log.
            // If that fails too, the new connection recovers the log as after a power cut.
            drop(connection);
            database::connect(&self.files.database)?
        };
        let connection = self.connection.insert(connection);
        let is_present = expected.matches_database(connection, &self.journal)?;
        if is_present && !is_unwritten {
            // After a failed `fsync`, the committed data may exist only in the page cache, so force
            // it to disk with a checkpoint.
            database::checkpoint(connection)?;
        }
        Ok(is_present)
    }

    /// Rewrites `workloads.json`, the backup of the desired state. The database already holds the
    /// data, so a failure only queues a message for the operator. `last_seq` is the highest journal
    /// sequence number in use.
    fn write_snapshot(&mut self, last_seq: u64) {
        let written = self.snapshot.write(&self.files.snapshot, last_seq);
        self.is_snapshot_stale &= written.is_err();
        let was_failing = std::mem::replace(&mut self.is_snapshot_failing, written.is_err());
        let file = self.files.snapshot.display();
        match written {
            Ok(()) if was_failing => self.notices.push(format!("writing {file} succeeded again")),
            Err(error) if !was_failing => self.notices.push(format!(
                "failed to write {file}: {error}; the desired state is saved in the database, and \
                 the next change retries the write"
            )),
            _ => {}
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            // A failed checkpoint is harmless: SQLite recovers the write-ahead log at the next
            // open.
            let _ = database::checkpoint(connection);
        }
    }
}

/// Counters in the `meta` table that are updated together with a group of commits. `None` means
/// unchanged.
#[derive(Clone, Copy, Debug)]
struct MetaCounters {
    /// The new value of the counter of changes to the desired state.
    revision: Option<u64>,
    /// The new highest sequence number given to an entry in the operation journal.
    last_seq: Option<u64>,
}

impl MetaCounters {
    fn to_meta_values(self) -> impl Iterator<Item = (Meta, String)> {
        let both = [(Meta::Revision, self.revision), (Meta::LastSeq, self.last_seq)];
        both.into_iter().filter_map(|(key, value)| Some((key, value?.to_string())))
    }
}

/// The stage at which a transaction failed.
enum TransactionError {
    /// The transaction failed before `COMMIT`, so nothing was written.
    BeforeCommit(WriteError),
    /// `COMMIT` itself failed, so the transaction may have been persisted anyway.
    Commit(rusqlite::Error),
}

impl<E: Into<WriteError>> From<E> for TransactionError {
    fn from(error: E) -> Self {
        Self::BeforeCommit(error.into())
    }
}

#[cfg(not(test))]
fn end(transaction: rusqlite::Transaction<'_>) -> rusqlite::Result<()> {
    transaction.commit()
}

/// Returns true if `error` proves that the commit record never reached SQLite's write-ahead log.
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
