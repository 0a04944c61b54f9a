//! Maintains `workloads.json`, a snapshot of the desired state from which a damaged database can be
//! rebuilt. The snapshot is also kept in memory, sharing the manifests, so writing it needs no
//! table scan.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::checksum::{Checksum, DIGITS};
use super::error::StoreError;
use super::identity::RandomId;
use super::rows::assignment::AssignmentRow;
use super::rows::catalog::{self, ItemRow};
use super::rows::common::{self, OneOffRunRow, OriginRow, SecretDigests, SubmissionRow};
use super::rows::meta;
use super::rows::registry::{self, RegistryRow};
use super::rows::secret::{self, SecretRow};
use super::{StoredManifestParser, migrate};
use crate::domain::ids::{Origin, Source, SpecHash, Uid};
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{AppliedAssignment, AppliedChange, Desired, OneOffRun, WorkloadRecord};
use crate::domain::spec::{LocalSecrets, Registries};
use crate::limits::{MAX_STORE_SNAPSHOT_BYTES, SEQ_BLOCK};
use crate::os::atomic_file;

/// The text in `workloads.json` between the checksummed content and the checksum.
const CHECKSUM_PREFIX: &str = ",\"sum\":\"";
/// The text that follows the checksum and ends `workloads.json`.
const CHECKSUM_SUFFIX: &str = "\"}\n";

/// The desired state of all workloads, registries, models and knowledge bases, as stored in
/// `workloads.json`.
#[derive(Clone, PartialEq, Debug)]
pub struct Snapshot {
    /// ID of the store to which `workloads.json` belongs.
    pub id: RandomId,
    /// Number of changes to the desired state so far.
    pub revision: u64,
    /// An upper bound on the sequence numbers of journal entries. The store sets the bound well
    /// above the latest number, so that `workloads.json` need not be rewritten for every journal
    /// entry.
    pub last_seq: u64,
    pub registries: Arc<Registries>,
    pub secrets: Arc<LocalSecrets>,
    pub catalog: Arc<StoredCatalog>,
    /// The ID of the last change to its cluster assignments that this node applied.
    pub applied_change: Option<AppliedChange>,
    /// The desired state of each workload.
    pub entries: BTreeMap<Uid, Entry>,
}

/// The desired state of one workload, as stored in `workloads.json`.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The workload's manifest, as JSON.
    pub manifest: Arc<str>,
    /// Digests of the environment values that the workload reads from secret files.
    pub secret_digests: SecretDigests,
    /// The hash of an up-to-date container, if it is not the spec hash of the manifest.
    pub spec_hash: Option<SpecHash>,
    pub generation: u64,
    pub desired: Desired,
    /// Where the manifest came from, such as the API or the manifests directory.
    pub source: Source,
    /// The file in the manifests directory that defines the workload, if any.
    pub origin: Option<Origin>,
    /// The assignment that the node last applied, if the workload's source is the cluster.
    pub assignment: Option<Box<AppliedAssignment>>,
    /// The options of the job, if the workload was started with `bargee run`.
    pub one_off: Option<OneOffRun>,
    /// When the workload was first accepted, in Unix milliseconds.
    pub created_at_ms: u64,
    /// False if the workload was first accepted by an agent that did not have `restart.recreate`.
    pub postdates_recreate: bool,
}

impl Entry {
    /// Extracts the desired state from a workload's record.
    pub fn from_record(record: &WorkloadRecord) -> Self {
        Self {
            manifest: Arc::clone(&record.manifest.json),
            secret_digests: common::secret_digests(&record.manifest),
            spec_hash: record.revision.hash.clone(),
            generation: record.generation,
            desired: record.desired,
            source: record.source,
            origin: record.origin.clone(),
            assignment: record.assignment.clone(),
            one_off: record.one_off,
            created_at_ms: record.created_at_ms,
            postdates_recreate: record.postdates_recreate,
        }
    }

    /// Rebuilds a workload's record from its desired state alone. Its containers are found again
    /// later by their labels. Fails if the manifest no longer passes validation.
    pub fn to_record(
        &self,
        uid: &Uid,
        parse: StoredManifestParser<'_>,
    ) -> Result<WorkloadRecord, String> {
        let json = common::as_raw_json(&self.manifest)?;
        let manifest = common::parse_manifest(json, self.secret_digests.clone(), parse)?;
        let mut record =
            WorkloadRecord::new(uid.clone(), self.source, manifest, self.created_at_ms);
        record.revision.hash.clone_from(&self.spec_hash);
        let (generation, desired, origin) = (self.generation, self.desired, self.origin.clone());
        let (assignment, one_off) = (self.assignment.clone(), self.one_off);
        Ok(WorkloadRecord {
            generation,
            desired,
            origin,
            assignment,
            one_off,
            postdates_recreate: self.postdates_recreate,
            ..record
        })
    }
}

impl Snapshot {
    /// Builds the contents of `workloads.json` from the desired state in the workload `records`.
    pub fn from_records(id: RandomId, revision: u64, records: &[WorkloadRecord]) -> Self {
        let entries = records.iter().map(|record| (record.uid.clone(), Entry::from_record(record)));
        let (registries, catalog, entries) = (Arc::default(), Arc::default(), entries.collect());
        let (secrets, applied_change) = (Arc::default(), None);
        Self { id, revision, last_seq: 0, registries, secrets, catalog, applied_change, entries }
    }

    /// Returns true if the upper bound on journal sequence numbers in `workloads.json` should be
    /// raised before `last_seq` is used. The bound is raised once fewer than `SEQ_BLOCK / 2`
    /// numbers remain, so that a few failed writes of the file do no harm.
    pub fn needs_seq_reservation(&self, last_seq: u64) -> bool {
        self.last_seq < last_seq.saturating_add(SEQ_BLOCK / 2)
    }

    /// Returns true if `commit` changes the desired state, so that `workloads.json` must be
    /// rewritten.
    pub fn is_changed_by(&self, commit: &Commit) -> bool {
        commit.writes.iter().any(|write| match write {
            Write::Insert(_) => commit.changes_desired_state,
            Write::Update(record) => commit.changes_desired_state && self.is_updated_by(record),
            // Deleting the row of a workload that `workloads.json` already lists as `deleted` needs
            // no rewrite of that file, unless the commit changes the desired state. Any other row
            // deletion needs a rewrite, or a database repair would restore the workload from the
            // file.
            Write::Delete(uid) => self
                .entries
                .get(uid)
                .is_some_and(|old| commit.changes_desired_state || old.desired != Desired::Deleted),
            Write::Registries(all) => commit.changes_desired_state && **all != *self.registries,
            Write::Secrets(all) => **all != *self.secrets,
            Write::Catalog(all) => **all != *self.catalog,
            Write::SetAppliedChange(applied) => *applied != self.applied_change,
            _ => false,
        })
    }

    /// Applies a committed database write to the in-memory copy of `workloads.json`.
    pub fn apply(&mut self, write: &Write) {
        match write {
            Write::Update(record) if !self.is_updated_by(record) => {}
            Write::Insert(record) | Write::Update(record) => {
                self.entries.insert(record.uid.clone(), Entry::from_record(record));
            }
            Write::Delete(uid) => drop(self.entries.remove(uid)),
            Write::Registries(all) => self.registries = all.clone(),
            Write::Secrets(all) => self.secrets = all.clone(),
            Write::Catalog(all) => self.catalog = all.clone(),
            Write::SetAppliedChange(applied) => self.applied_change.clone_from(applied),
            _ => {}
        }
    }

    /// Returns true if updating a workload to `record` changes its entry in `workloads.json`. As in
    /// the database, an update never adds an entry or replaces one that has a newer generation.
    fn is_updated_by(&self, record: &WorkloadRecord) -> bool {
        let old = self.entries.get(&record.uid).filter(|old| old.generation <= record.generation);
        old.is_some_and(|old| *old != Entry::from_record(record))
    }

    /// Atomically replaces `workloads.json`. If `last_seq` is close to the file's upper bound on
    /// journal sequence numbers, raises the bound to `last_seq + SEQ_BLOCK`. On error, the old file
    /// remains in place.
    pub fn write(&mut self, file: &Path, last_seq: u64) -> io::Result<()> {
        let before = self.last_seq;
        if self.needs_seq_reservation(last_seq) {
            self.last_seq = last_seq.saturating_add(SEQ_BLOCK);
        }
        atomic_file::replace(file, 0o600, &mut |out| self.write_to(out))
            .inspect_err(|_| self.last_seq = before)
    }

    /// Writes the contents of `workloads.json`, with one line per workload and a trailing checksum,
    /// so that a truncated file is detected.
    fn write_to(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let mut out = ChecksumWriter { out, sum: Checksum::default() };
        let (store, revision, last_seq) = (self.id.as_str(), self.revision, self.last_seq);
        write!(out, "{{\"store\":\"{store}\",\"revision\":{revision},")?;
        write!(out, "\"lastSeq\":{last_seq},\"schema\":{},", migrate::latest_version())?;
        if !self.registries.is_empty() {
            write!(out, "\"registries\":{},", registry::encode(&self.registries))?;
        }
        if !self.secrets.is_empty() {
            write!(out, "\"secrets\":{},", secret::encode(&self.secrets))?;
        }
        if !self.catalog.is_empty() {
            write!(out, "\"catalog\":{},", catalog::encode(&self.catalog))?;
        }
        if let Some(applied) = &self.applied_change {
            let text = serde_json::Value::from(meta::encode_applied_change(applied));
            write!(out, "\"appliedChange\":{text},")?;
        }
        out.write_all(b"\"workloads\":[")?;
        for (number, (uid, entry)) in self.entries.iter().enumerate() {
            out.write_all(if number == 0 { b"\n" } else { b",\n" })?;
            serde_json::to_writer(&mut out, &WorkloadJson::from_entry(uid, entry)?)?;
        }
        out.write_all(b"\n]")?;
        let ChecksumWriter { out, sum } = out;
        write!(out, "{CHECKSUM_PREFIX}{}{CHECKSUM_SUFFIX}", sum.finish())
    }

    /// Verifies and parses the contents of `workloads.json`. The error is a phrase that follows the
    /// file name, such as "has a checksum mismatch".
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        if !is_intact(text) {
            return Err("has a checksum mismatch".to_owned());
        }
        let file: SnapshotJson<'_> =
            serde_json::from_slice(text).map_err(|error| format!("cannot be parsed: {error}"))?;
        let id = RandomId::parse(file.store).ok_or("has no valid store ID")?;
        let entries = file.workloads.into_iter().map(WorkloadJson::into_entry);
        let entries = entries.collect::<Result<_, String>>();
        let entries = entries.map_err(|error| format!("contains an invalid workload: {error}"))?;
        let registries = registry::from_rows(file.registries)
            .map_err(|error| format!("contains an invalid registry: {error}"))?;
        let catalog = catalog::from_rows(file.catalog)
            .map_err(|error| format!("contains an invalid model or knowledge base: {error}"))?
            .into();
        let (revision, last_seq, registries) = (file.revision, file.last_seq, registries.into());
        let applied_change = meta::decode_applied_change(&file.applied_change);
        let secrets = secret::from_rows(file.secrets).into();
        Ok(Self { id, revision, last_seq, registries, secrets, catalog, applied_change, entries })
    }
}

/// The result of reading `workloads.json`.
#[derive(Debug)]
pub enum SnapshotFile {
    Missing,
    /// `workloads.json` is corrupt. Holds the reason, worded to follow the file name in a message,
    /// such as "is too large".
    Damaged(String),
    Valid(Snapshot),
}

/// Reads `workloads.json`. A missing or corrupt file is not an error. Fails on an I/O error, or if
/// a newer version of bargee wrote the file.
pub fn read(file: &Path) -> Result<SnapshotFile, StoreError> {
    let failed = |error| StoreError::file("read", file, error);
    let opened = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SnapshotFile::Missing),
        other => other.map_err(failed)?,
    };
    let mut text = Vec::new();
    opened.take(MAX_STORE_SNAPSHOT_BYTES + 1).read_to_end(&mut text).map_err(failed)?;
    if text.len() as u64 > MAX_STORE_SNAPSHOT_BYTES {
        return Ok(SnapshotFile::Damaged("is too large".to_owned()));
    }
    let known = migrate::latest_version();
    if let Ok(SchemaJson { schema: found }) = serde_json::from_slice::<SchemaJson>(&text)
        && found > known
        && is_intact(&text)
    {
        return Err(StoreError::TooNew { file: file.to_owned(), found, known });
    }
    Ok(Snapshot::parse(&text).map_or_else(SnapshotFile::Damaged, SnapshotFile::Valid))
}

/// Returns true if the checksum at the end of `text` matches everything before it.
fn is_intact(text: &[u8]) -> bool {
    let trailer_len = CHECKSUM_PREFIX.len() + DIGITS + CHECKSUM_SUFFIX.len();
    let (content, trailer) = text.split_at(text.len().saturating_sub(trailer_len));
    let mut sum = Checksum::default();
    sum.update(content);
    trailer == format!("{CHECKSUM_PREFIX}{}{CHECKSUM_SUFFIX}", sum.finish()).as_bytes()
}

/// A writer that computes a checksum of the bytes passing through it.
struct ChecksumWriter<'a> {
    out: &'a mut dyn io::Write,
    sum: Checksum,
}

impl io::Write for ChecksumWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.sum.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The schema version of the agent that wrote `workloads.json`. The file needs its own copy for
/// when the database is damaged. It is parsed separately, because a newer schema may change all
/// other keys.
#[derive(Deserialize)]
struct SchemaJson {
    schema: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotJson<'a> {
    store: &'a str,
    revision: u64,
    /// The upper bound on journal sequence numbers. Absent if `workloads.json` was written by a
    /// version of bargee that had no journal.
    #[serde(default)]
    last_seq: u64,
    /// The configured image registries. Absent from `workloads.json` if there are none.
    #[serde(default)]
    registries: Vec<RegistryRow>,
    /// The device's own secrets. Absent from `workloads.json` if there are none.
    #[serde(default)]
    secrets: Vec<SecretRow>,
    /// The models and knowledge bases. Absent from `workloads.json` if there are none.
    #[serde(default)]
    catalog: Vec<ItemRow>,
    /// The ID of the last applied change to the node's cluster assignments. Absent if there is
    /// none.
    #[serde(default)]
    applied_change: String,
    #[serde(borrow)]
    workloads: Vec<WorkloadJson<'a>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct WorkloadJson<'a> {
    uid: &'a str,
    generation: u64,
    desired_state: &'a str,
    #[serde(flatten)]
    submission: SubmissionRow,
    created_at: u64,
    #[serde(default, skip_serializing_if = "common::is_default")]
    postdates_recreate: bool,
    #[serde(borrow)]
    manifest: &'a RawValue,
    #[serde(rename = "seals", default, skip_serializing_if = "BTreeMap::is_empty")]
    secret_digests: SecretDigests,
    #[serde(skip_serializing_if = "Option::is_none")]
    spec_hash: Option<String>,
}

impl<'a> WorkloadJson<'a> {
    fn from_entry(uid: &'a Uid, entry: &'a Entry) -> io::Result<Self> {
        Ok(Self {
            uid: uid.as_str(),
            generation: entry.generation,
            desired_state: entry.desired.as_str(),
            submission: SubmissionRow::new(
                entry.source,
                entry.origin.as_ref(),
                entry.assignment.as_deref(),
                entry.one_off,
            ),
            created_at: entry.created_at_ms,
            postdates_recreate: entry.postdates_recreate,
            manifest: common::as_raw_json(&entry.manifest).map_err(io::Error::other)?,
            secret_digests: entry.secret_digests.clone(),
            spec_hash: entry.spec_hash.as_ref().map(ToString::to_string),
        })
    }

    fn into_entry(self) -> Result<(Uid, Entry), String> {
        let entry = Entry {
            manifest: self.manifest.get().into(),
            secret_digests: self.secret_digests,
            spec_hash: self.spec_hash.map(SpecHash::new),
            generation: self.generation,
            desired: common::parse_desired(self.desired_state)?,
            source: common::parse_source(&self.submission.source)?,
            origin: self.submission.origin.map(OriginRow::into_domain),
            assignment: self.submission.assignment.map(AssignmentRow::into_domain),
            one_off: self.submission.one_off.map(OneOffRunRow::into_domain),
            created_at_ms: self.created_at,
            postdates_recreate: self.postdates_recreate,
        };
        Ok((Uid::new(self.uid), entry))
    }
}
