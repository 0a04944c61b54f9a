//! Opens the store: checks its files, moves damaged ones aside, and repairs inconsistencies between
//! them. Opening a healthy store writes nothing.

pub(crate) mod files;
pub(crate) mod recover;

use std::sync::Arc;

use files::{Files, IdFile, Sidecars};
use recover::{DatabaseState, RepairPlan, Rows};
use rusqlite::{Connection, TransactionBehavior};

use super::database::{self, DamagedRow, WriteError, Writer, get_meta, put_meta};
use super::error::{StoreError, is_corruption};
use super::events::EventBuffer;
use super::identity::RandomId;
use super::journal::{Journal, JournalContents};
use super::reserve::ReserveFile;
use super::rows::{catalog, meta, registry, secret};
use super::snapshot::{Snapshot, SnapshotFile};
use super::uncertain::UncertainWrites;
use super::{OpenedStore, Settings, Store, StoredManifestParser, history, migrate, to_store_error};
use crate::domain::ids::{EngineId, EngineKind};
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::record::{AppliedChange, Entry, Seq, WorkloadRecord};
use crate::domain::spec::{LocalSecrets, Registries};
use crate::store::rows::meta::Meta;
use crate::util::text::join_limited;

/// Maximum number of workload names listed in the message about a database repair; the rest are
/// only counted.
const MAX_NAMES_LISTED: usize = 8;

/// Opens the store, creating it if necessary. Damaged files are moved aside and rebuilt.
///
/// # Errors
/// Fails if the disk is full, read-only or failing, or if a newer version of bargee wrote the
/// database.
pub fn open(settings: Settings<'_>) -> Result<OpenedStore, StoreError> {
    let Settings { directory, address, token, wall_ms, parse, random } = settings;
    let files = Files::new(directory)?;
    let sidecars = Sidecars::read(&files)?;
    let new_id = RandomId::generate(random);
    let mut opener = Opener {
        unclean_shutdown: files.has_wal()?,
        reserve: ReserveFile::inspect(&files.reserve),
        journal: Journal::new(address, token),
        files,
        sidecars,
        wall_ms,
        parse,
        new_id,
        notices: Vec::new(),
    };
    let (connection, loaded) = opener.open_database_with_reserve()?;
    opener.finish(connection, loaded)
}

/// The state needed while a store is being opened.
struct Opener<'a> {
    files: Files,
    sidecars: Sidecars,
    wall_ms: u64,
    parse: StoredManifestParser<'a>,
    /// A freshly generated random ID, used if the store does not have an ID yet.
    new_id: RandomId,
    journal: Journal,
    reserve: ReserveFile,
    /// Whether the database has a leftover write-ahead log, meaning that the previous agent did not
    /// shut down cleanly.
    unclean_shutdown: bool,
    notices: Vec<String>,
}

/// The contents of the database after any repairs.
struct Loaded {
    id: RandomId,
    is_complete: bool,
    revision: u64,
    records: Vec<WorkloadRecord>,
    entries: Vec<Entry>,
    /// An upper bound on the journal sequence numbers ever used.
    last_seq: u64,
    registries: Arc<Registries>,
    secrets: Arc<LocalSecrets>,
    catalog: Arc<StoredCatalog>,
    applied_change: Option<AppliedChange>,
    /// Messages for the operator about stored data that was dropped or ignored.
    notices: Vec<String>,
    /// A message that lists the workloads restored from `workloads.json`. For a rebuilt database,
    /// that is all of them.
    repair_notice: Option<String>,
}

impl Opener<'_> {
    /// Opens the database. If the disk is full, deletes the file that reserves disk space and tries
    /// once more.
    fn open_database_with_reserve(&mut self) -> Result<(Connection, Loaded), StoreError> {
        match self.open_database() {
            Err(error) if error.is_full() && self.reserve.release() => {
                self.notices.push(self.reserve.release_notice());
                self.open_database()
            }
            other => other,
        }
    }

    fn open_database(&mut self) -> Result<(Connection, Loaded), StoreError> {
        let reason = match recover::check_database(&self.files, &self.sidecars)? {
            DatabaseState::New => return self.create_database(),
            DatabaseState::Damaged(reason) => reason,
            DatabaseState::Usable(mut connection) => match self.load(&mut connection) {
                Ok(loaded) => {
                    self.notices.extend(loaded.repair_notice.clone());
                    return Ok((connection, loaded));
                }
                // SQLite's integrity check at startup passed, but may have missed a corrupt
                // database page that it did not read.
                Err(WriteError::Sqlite(error)) if is_corruption(&error) => {
                    recover::close_without_checkpoint(connection);
                    format!("could not be repaired ({error})")
                }
                Err(error) => return Err(to_store_error("open", &self.files.database, error)),
            },
        };
        self.rebuild(&reason)
    }

    fn create_database(&mut self) -> Result<(Connection, Loaded), StoreError> {
        self.files.create_database()?;
        let connection = database::connect(&self.files.database);
        let mut connection = connection
            .map_err(|source| StoreError::sqlite("create", &self.files.database, source))?;
        let loaded = self.load(&mut connection);
        let loaded =
            loaded.map_err(|error| to_store_error("create", &self.files.database, error))?;
        Ok((connection, loaded))
    }

    fn rebuild(&mut self, reason: &str) -> Result<(Connection, Loaded), StoreError> {
        let aside = self.files.set_database_aside(self.wall_ms)?;
        let (connection, loaded) = self.create_database()?;
        let recovery = match &self.sidecars.snapshot {
            SnapshotFile::Valid(_) => "rebuilt from workloads.json",
            SnapshotFile::Missing => "recreated empty because workloads.json is also missing",
            SnapshotFile::Damaged(_) => "recreated empty because workloads.json is also damaged",
        };
        let (file, count) = (self.files.database.display(), loaded.records.len());
        let kept = aside.map_or(String::new(), |name| format!(" moved to {name} and"));
        self.notices
            .push(format!("{file} {reason}; it was{kept} {recovery}, with {count} workloads"));
        Ok((connection, loaded))
    }

    /// Migrates, reads and repairs the database in one transaction. Writes nothing if the database
    /// is current and healthy.
    fn load(&self, connection: &mut Connection) -> Result<Loaded, WriteError> {
        let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        migrate::run(&transaction, database::header_number(&transaction, "user_version")?)?;
        if get_meta(&transaction, Meta::Schema)?.is_none() {
            put_meta(&transaction, Meta::Schema, &migrate::latest_version().to_string())?;
        }
        let loaded = self.read_and_repair(&transaction)?;
        transaction.commit()?;
        Ok(loaded)
    }

    fn read_and_repair(&self, connection: &Connection) -> Result<Loaded, WriteError> {
        let id = self.load_or_restore_id(connection)?;
        let rows = Rows::read(connection, self.parse)?;
        let stored_revision = rows.revision;
        let snapshot = self.snapshot_for(&id);
        let plan = RepairPlan::new(rows, snapshot, self.parse);
        let revision =
            stored_revision.unwrap_or(0).max(snapshot.map_or(0, |snapshot| snapshot.revision));
        if stored_revision != Some(revision) {
            put_meta(connection, Meta::Revision, &revision.to_string())?;
        }
        let mut is_complete = get_meta(connection, Meta::Complete)?.as_deref() == Some("1");
        if is_complete && plan.has_data_loss() {
            is_complete = false;
            put_meta(connection, Meta::Complete, "0")?;
        }
        apply_repairs(&plan, connection, &self.journal, self.wall_ms)?;
        history::repair(connection, &plan.records)?;
        let is_behind = snapshot.is_some_and(|snapshot| stored_revision < Some(snapshot.revision));
        let journal = self.journal.read(connection)?;
        let last_seq = self.load_last_seq(connection, &journal, snapshot, is_behind)?;
        Ok(Loaded {
            id,
            is_complete,
            revision,
            last_seq,
            registries: load_with_backup(
                connection,
                Meta::Registries,
                snapshot.map(|snapshot| &snapshot.registries),
                is_behind,
                registry::decode,
                registry::encode,
            )?,
            secrets: load_with_backup(
                connection,
                Meta::Secrets,
                snapshot.map(|snapshot| &snapshot.secrets),
                is_behind,
                secret::decode,
                secret::encode,
            )?,
            catalog: load_with_backup(
                connection,
                Meta::Catalog,
                snapshot.map(|snapshot| &snapshot.catalog),
                is_behind,
                catalog::decode,
                catalog::encode,
            )?,
            applied_change: load_applied_change(connection, snapshot, is_behind)?,
            notices: [lost_workload_notices(&plan), journal.notices()].concat(),
            repair_notice: describe_repairs(&plan),
            records: plan.records,
            entries: journal.entries,
        })
    }

    /// Returns the highest sequence number that a journal entry may already have used. If the
    /// database may have lost commits, this includes the numbers that were reserved in advance in
    /// `workloads.json`.
    fn load_last_seq(
        &self,
        connection: &Connection,
        journal: &JournalContents,
        snapshot: Option<&Snapshot>,
        is_behind: bool,
    ) -> rusqlite::Result<u64> {
        let stored = get_meta(connection, Meta::LastSeq)?.and_then(|text| text.parse().ok());
        let may_have_lost_commits = is_behind || self.unclean_shutdown || stored.is_none();
        let reserved_seq =
            snapshot.filter(|_| may_have_lost_commits).map_or(0, |snapshot| snapshot.last_seq);
        let last_seq = stored.unwrap_or(0).max(reserved_seq).max(journal.last_seq());
        if stored.is_none() {
            put_meta(connection, Meta::LastSeq, &last_seq.to_string())?;
        }
        Ok(last_seq)
    }

    /// Returns the store ID from the database. If it is missing, saves and returns the ID from
    /// `store-id` or `workloads.json`, or else a new one.
    fn load_or_restore_id(&self, connection: &Connection) -> Result<RandomId, WriteError> {
        let stored = get_meta(connection, Meta::Id)?;
        if let Some(id) = stored.as_deref().and_then(RandomId::parse) {
            return Ok(id);
        }
        let id = self.sidecars.random_id().unwrap_or(&self.new_id).clone();
        put_meta(connection, Meta::Id, id.as_str())?;
        Ok(id)
    }

    fn snapshot_for(&self, id: &RandomId) -> Option<&Snapshot> {
        match &self.sidecars.snapshot {
            SnapshotFile::Valid(snapshot) if snapshot.id == *id => Some(snapshot),
            _ => None,
        }
    }

    /// Rewrites `store-id` and `workloads.json` where they disagree with the database, and returns
    /// the opened store.
    fn finish(mut self, connection: Connection, loaded: Loaded) -> Result<OpenedStore, StoreError> {
        let Loaded { id, last_seq, records, registries, catalog, applied_change, .. } = loaded;
        let read = |key| {
            get_meta(&connection, key)
                .map_err(|e| StoreError::sqlite("read", &self.files.database, e))
        };
        let engine = read(Meta::EngineId)?.map(EngineId::new);
        let engine_kind = read(Meta::EngineKind)?.as_deref().and_then(EngineKind::parse);
        let quiesce = read(Meta::Quiesce)?.as_deref().and_then(meta::decode_quiesce);
        let migration = meta::decode_migration(&read(Meta::EngineMigration)?.unwrap_or_default());
        let managed_images = meta::decode_images(&read(Meta::ManagedImages)?.unwrap_or_default());
        self.notices.extend(loaded.notices);
        self.ensure_id_file(&id);
        let mut snapshot = Snapshot::from_records(id.clone(), loaded.revision, &records);
        snapshot.registries = registries.clone();
        snapshot.secrets = loaded.secrets.clone();
        snapshot.catalog = catalog.clone();
        snapshot.applied_change.clone_from(&applied_change);
        snapshot.last_seq = self.snapshot_for(&id).map_or(0, |found| found.last_seq);
        let is_stale = self.check_snapshot(&snapshot);
        self.ensure_reserve();
        let Self { files, notices, journal, reserve, .. } = self;
        let mut store = Store {
            connection: Some(connection),
            files,
            journal,
            last_seq,
            reserve,
            uncertain: UncertainWrites::default(),
            events: EventBuffer::default(),
            snapshot,
            is_snapshot_stale: is_stale,
            is_snapshot_failing: false,
            notices,
        };
        if is_stale {
            store.write_snapshot(last_seq);
        }
        Ok(OpenedStore {
            notices: store.take_notices(),
            token: store.journal.token().to_owned(),
            store,
            records,
            store_id: id.store_id(),
            is_complete: loaded.is_complete,
            engine,
            engine_kind,
            migration,
            entries: loaded.entries,
            next_seq: Seq(last_seq.saturating_add(1)),
            quiesce,
            registries,
            secrets: loaded.secrets,
            catalog,
            applied_change,
            managed_images,
        })
    }

    /// Creates the file that reserves disk space, if it is missing. A failure only produces a
    /// message for the operator, because the store works without the file.
    fn ensure_reserve(&mut self) {
        if self.reserve.is_missing()
            && let Err(error) = self.reserve.create()
        {
            self.notices.push(format!(
                "failed to create {}, which reserves space for when the disk is full: {error}",
                self.reserve.path().display()
            ));
        }
    }

    fn ensure_id_file(&mut self, id: &RandomId) {
        let file = self.files.id.display().to_string();
        match &self.sidecars.id {
            IdFile::Valid(found) if found == id => return,
            IdFile::Valid(_) => self
                .notices
                .push(format!("{file} belonged to a different bargee database and was rewritten")),
            IdFile::Damaged => self.notices.push(format!("{file} was damaged and was rewritten")),
            IdFile::Missing => {}
        }
        if let Err(error) = self.files.write_id(id) {
            // Failing to write `store-id` is not fatal: the database still has the ID, and the next
            // agent start retries the write.
            self.notices.push(format!("failed to write {file}: {error}"));
        }
    }

    /// Returns true if `workloads.json` must be rewritten. A file that is corrupt or belongs to
    /// another store is first moved aside.
    fn check_snapshot(&mut self, snapshot: &Snapshot) -> bool {
        let file = self.files.snapshot.display();
        let is_empty = snapshot.entries.is_empty()
            && snapshot.registries.is_empty()
            && snapshot.secrets.is_empty()
            && snapshot.catalog.is_empty()
            && snapshot.applied_change.is_none();
        let problem = match &self.sidecars.snapshot {
            SnapshotFile::Valid(found) if found == snapshot => return false,
            SnapshotFile::Valid(found) if found.id == snapshot.id => return true,
            SnapshotFile::Missing if is_empty => return false,
            SnapshotFile::Missing => {
                self.notices.push(format!("{file} was missing and was recreated"));
                return true;
            }
            SnapshotFile::Valid(_) => "belongs to a different bargee database".to_owned(),
            SnapshotFile::Damaged(reason) => reason.clone(),
        };
        let notice = match self.files.set_snapshot_aside(self.wall_ms) {
            Ok(aside) => {
                let aside = aside.unwrap_or_default();
                format!("{file} {problem}; it was moved to {aside} and recreated")
            }
            Err(error) => format!("{file} {problem}, and moving it aside failed: {error}"),
        };
        self.notices.push(notice);
        true
    }
}

/// Loads the Registry resources, the secrets, or the models and knowledge bases from the `meta` row
/// `key`. Uses their `backup` from `workloads.json` if the database lost them or is out of date.
fn load_with_backup<T: Default + PartialEq>(
    connection: &Connection,
    key: Meta,
    backup: Option<&Arc<T>>,
    is_behind: bool,
    decode: fn(&str) -> Option<T>,
    encode: fn(&T) -> String,
) -> rusqlite::Result<Arc<T>> {
    let stored = get_meta(connection, key)?.as_deref().and_then(decode);
    let Some(backup) = backup.filter(|_| is_behind || stored.is_none()) else {
        return Ok(stored.unwrap_or_default().into());
    };
    if **backup != stored.unwrap_or_default() {
        put_meta(connection, key, &encode(backup))?;
    }
    Ok(backup.clone())
}

/// Loads the ID of the last applied change to the node's cluster assignments from the database, or
/// from `workloads.json` if the database lost it or is out of date.
fn load_applied_change(
    connection: &Connection,
    snapshot: Option<&Snapshot>,
    is_behind: bool,
) -> rusqlite::Result<Option<AppliedChange>> {
    let text = get_meta(connection, Meta::AppliedChange)?;
    let stored = text.as_deref().and_then(meta::decode_applied_change);
    let Some(snapshot) = snapshot.filter(|_| is_behind || text.is_none()) else {
        return Ok(stored);
    };
    if snapshot.applied_change != stored {
        let text = snapshot.applied_change.as_ref().map(meta::encode_applied_change);
        put_meta(connection, Meta::AppliedChange, &text.unwrap_or_default())?;
    }
    Ok(snapshot.applied_change.clone())
}

fn apply_repairs(
    plan: &RepairPlan,
    connection: &Connection,
    journal: &Journal,
    wall_ms: u64,
) -> Result<(), WriteError> {
    for damaged in &plan.quarantine {
        database::quarantine(connection, damaged, wall_ms)?;
    }
    let writer = Writer::new(connection, journal);
    for uid in &plan.delete {
        writer.delete(uid)?;
    }
    for record in &plan.put {
        writer.put(record)?;
    }
    Ok(())
}

/// Returns a notice for each damaged workload that could not be restored from `workloads.json`.
fn lost_workload_notices(plan: &RepairPlan) -> Vec<String> {
    let mut notices = Vec::new();
    for DamagedRow { uid, reason, .. } in &plan.quarantine {
        if !plan.put.iter().any(|record| record.uid.as_str() == uid) {
            let hint = "the row's raw data is kept in the damaged_rows table";
            notices.push(format!("workload {uid:?} is lost: {reason}; {hint}"));
        }
    }
    notices
}

fn describe_repairs(plan: &RepairPlan) -> Option<String> {
    if plan.put.is_empty() && plan.delete.is_empty() {
        return None;
    }
    let put: Vec<String> = plan.put.iter().map(|record| record.manifest.key.to_string()).collect();
    let deleted: Vec<String> = plan.delete.iter().map(ToString::to_string).collect();
    Some(format!(
        "bargee.db was damaged or out of date and was repaired from workloads.json: restored {}; \
         removed {}",
        format_names(&put),
        format_names(&deleted)
    ))
}

fn format_names(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { join_limited(names, MAX_NAMES_LISTED) }
}
