//! `workloads.json`: all that was declared, beside the database, so that a damaged one can be
//! built anew. Kept in memory too, sharing the manifests, so that writing it needs no table scan.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write as _};
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::domain::effect::{Commit, Write};
use crate::domain::errand::OneOffRun;
use crate::domain::gather::Gather;
use crate::domain::names::{Source, Uid};
use crate::domain::record::{Desired, Origin, WorkloadRecord};
use crate::domain::registry::Registries;
use crate::limits::{MAX_STORE_SNAPSHOT_BYTES, SEQ_BLOCK};
use crate::os::atomic_file;

use super::StoredManifestParser;
use super::checksum::{Checksum, DIGITS};
use super::identity::RandomId;
use super::registries::{self, RegistryRow};
use super::words::{self, OneOffRunRow, OriginRow, SecretDigests};

/// What stands between the text that the checksum is over and the checksum.
const CHECKSUM_PREFIX: &str = ",\"sum\":\"";
/// What ends the file.
const CHECKSUM_SUFFIX: &str = "\"}\n";

/// All that was declared.
#[derive(Clone, PartialEq, Debug)]
pub struct Snapshot {
    /// The store it belongs to.
    pub id: RandomId,
    /// Counts changes of the declarations.
    pub revision: u64,
    /// Numbers of journal entries up to this one may be in use. It is ahead of those that are, so
    /// that the file need not follow each entry.
    pub last_seq: u64,
    /// The registries.
    pub registries: Arc<Registries>,
    /// The declarations.
    pub entries: BTreeMap<Uid, Entry>,
}

/// What was declared of one workload.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// The manifest in JSON.
    pub manifest: Arc<str>,
    /// The hashes of its values from files.
    pub secret_digests: SecretDigests,
    /// Its generation.
    pub generation: u64,
    /// The state it is wanted in.
    pub desired: Desired,
    /// Who declared it.
    pub source: Source,
    /// The file that declares it.
    pub origin: Option<Origin>,
    /// How it is run, where somebody waits for it.
    pub one_off: Option<OneOffRun>,
    /// Unix time in milliseconds at which it was accepted.
    pub created_at_ms: u64,
}

impl Entry {
    /// The declared part of `record`.
    pub fn from_record(record: &WorkloadRecord) -> Self {
        Self {
            manifest: Arc::clone(&record.manifest.json),
            secret_digests: words::secret_digests(&record.manifest),
            generation: record.generation,
            desired: record.desired,
            source: record.source,
            origin: record.origin.clone(),
            one_off: record.one_off,
            created_at_ms: record.created_at_ms,
        }
    }

    /// A record that knows no more than this: its containers are found again by their labels.
    ///
    /// # Errors
    /// The manifest is not accepted any more.
    pub fn to_record(
        &self,
        uid: &Uid,
        parse: StoredManifestParser<'_>,
    ) -> Result<WorkloadRecord, String> {
        let manifest = words::parse_manifest(
            words::as_raw_json(&self.manifest)?,
            self.secret_digests.clone(),
            parse,
        )?;
        let record = WorkloadRecord::new(uid.clone(), self.source, manifest, self.created_at_ms);
        let (generation, desired, origin) = (self.generation, self.desired, self.origin.clone());
        Ok(WorkloadRecord { generation, desired, origin, one_off: self.one_off, ..record })
    }
}

impl Snapshot {
    /// What `records` declare.
    pub fn from_records(id: RandomId, revision: u64, records: &[WorkloadRecord]) -> Self {
        let entries = records.iter().map(|r| (r.uid.clone(), Entry::from_record(r))).gather();
        Self { id, revision, last_seq: 0, registries: Arc::default(), entries }
    }

    /// Whether the file should be written again before `last_seq` is used. That is due early, so
    /// that a few failures do no harm.
    pub fn needs_seq_reservation(&self, last_seq: u64) -> bool {
        self.last_seq < last_seq.saturating_add(SEQ_BLOCK / 2)
    }

    /// Makes room for numbers after `last_seq`.
    fn reserve_seqs(&mut self, last_seq: u64) {
        if self.needs_seq_reservation(last_seq) {
            self.last_seq = last_seq.saturating_add(SEQ_BLOCK);
        }
    }

    /// Whether `commit` changes what was declared and so must reach the file.
    pub fn is_changed_by(&self, commit: &Commit) -> bool {
        commit.writes.iter().any(|write| match write {
            Write::Insert(_) => commit.changes_desired_state,
            Write::Update(record) => {
                commit.changes_desired_state
                    && self
                        .replaceable(record)
                        .is_some_and(|old| *old != Entry::from_record(record))
            }
            // The end of a removal is no declaration, and the file may go on saying `deleted`;
            // but a row that goes without one must not come back from the file.
            Write::Delete(uid) => self
                .entries
                .get(uid)
                .is_some_and(|old| commit.changes_desired_state || old.desired != Desired::Deleted),
            Write::Registries(all) => commit.changes_desired_state && **all != *self.registries,
            Write::MarkComplete
            | Write::Quiesce(_)
            | Write::SetEngineId(_)
            | Write::SetEngineKind(_)
            | Write::PulledImages(_)
            | Write::SetEngineMigration(_)
            | Write::JournalAppend(_)
            | Write::JournalClaim(_)
            | Write::JournalResolve(_)
            | Write::JournalDrop(_) => false,
        })
    }

    /// Follows a change that is durable.
    pub fn apply(&mut self, write: &Write) {
        match write {
            Write::Insert(record) => {
                self.entries.insert(record.uid.clone(), Entry::from_record(record));
            }
            Write::Update(record) => {
                if self.replaceable(record).is_some_and(|old| *old != Entry::from_record(record)) {
                    self.entries.insert(record.uid.clone(), Entry::from_record(record));
                }
            }
            Write::Delete(uid) => drop(self.entries.remove(uid)),
            Write::Registries(all) => self.registries = all.clone(),
            Write::MarkComplete
            | Write::Quiesce(_)
            | Write::SetEngineId(_)
            | Write::SetEngineKind(_)
            | Write::PulledImages(_)
            | Write::SetEngineMigration(_)
            | Write::JournalAppend(_)
            | Write::JournalClaim(_)
            | Write::JournalResolve(_)
            | Write::JournalDrop(_) => {}
        }
    }

    /// The entry that an update to `record` replaces, by the rule of the table.
    fn replaceable(&self, record: &WorkloadRecord) -> Option<&Entry> {
        self.entries.get(&record.uid).filter(|old| old.generation <= record.generation)
    }

    /// Replaces the file; numbers up to `last_seq` and some more are marked as used.
    ///
    /// # Errors
    /// The old file is still there.
    pub fn write(&mut self, file: &Path, last_seq: u64) -> io::Result<()> {
        let before = self.last_seq;
        self.reserve_seqs(last_seq);
        atomic_file::replace(file, 0o600, &mut |out| self.write_to(out))
            .inspect_err(|_| self.last_seq = before)
    }

    /// One line for each workload, and a checksum at the end, so that half a file is noticed.
    fn write_to(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let mut out = ChecksumWriter { out, sum: Checksum::default() };
        let (store, revision, last_seq) = (self.id.as_str(), self.revision, self.last_seq);
        write!(out, "{{\"store\":\"{store}\",\"revision\":{revision},")?;
        write!(out, "\"lastSeq\":{last_seq},")?;
        if !self.registries.is_empty() {
            write!(out, "\"registries\":{},", registries::encode(&self.registries))?;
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

    /// Reads what [`Mirror::write`] wrote.
    ///
    /// # Errors
    /// Why the text is not believed, as the rest of a sentence.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        if !is_intact(text) {
            return Err("has a checksum mismatch".to_owned());
        }
        let file: SnapshotJson<'_> =
            serde_json::from_slice(text).map_err(|error| format!("cannot be parsed: {error}"))?;
        let id = RandomId::parse(file.store).ok_or("has no valid store ID")?;
        let entries = file.workloads.into_iter().map(WorkloadJson::into_entry);
        let entries = entries.collect::<Result<Vec<_>, String>>();
        let entries = entries.map_err(|error| format!("contains an invalid workload: {error}"))?;
        let entries = entries.into_iter().gather();
        let registries = registries::from_rows(file.registries)
            .map_err(|error| format!("contains an invalid registry: {error}"))?;
        let (revision, last_seq, registries) = (file.revision, file.last_seq, registries.into());
        Ok(Self { id, revision, last_seq, registries, entries })
    }
}

/// The file as it was found.
#[derive(Debug)]
pub enum SnapshotFile {
    /// It is not there.
    Missing,
    /// It is not believed; why, as the rest of a sentence.
    Damaged(String),
    /// It is good.
    Valid(Snapshot),
}

/// Reads the file.
///
/// # Errors
/// It is there, but the system cannot read it.
pub fn read(file: &Path) -> io::Result<SnapshotFile> {
    let opened = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SnapshotFile::Missing),
        other => other?,
    };
    let mut text = Vec::new();
    opened.take(MAX_STORE_SNAPSHOT_BYTES + 1).read_to_end(&mut text)?;
    if text.len() as u64 > MAX_STORE_SNAPSHOT_BYTES {
        return Ok(SnapshotFile::Damaged("is too large".to_owned()));
    }
    Ok(Snapshot::parse(&text).map_or_else(SnapshotFile::Damaged, SnapshotFile::Valid))
}

/// Whether the checksum at the end of `text` is that of all before it.
fn is_intact(text: &[u8]) -> bool {
    let Some((text, digits)) = text
        .strip_suffix(CHECKSUM_SUFFIX.as_bytes())
        .and_then(|text| text.split_at_checked(text.len().checked_sub(DIGITS)?))
    else {
        return false;
    };
    let mut sum = Checksum::default();
    sum.update(text.strip_suffix(CHECKSUM_PREFIX.as_bytes()).unwrap_or_default());
    sum.finish().as_bytes() == digits
}

/// Sums up what passes through.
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

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SnapshotJson<'a> {
    store: &'a str,
    revision: u64,
    /// Missing in files of a bargee without a journal.
    #[serde(default)]
    last_seq: u64,
    /// Missing where none is declared.
    #[serde(borrow, default)]
    registries: Vec<RegistryRow<'a>>,
    #[serde(borrow)]
    workloads: Vec<WorkloadJson<'a>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct WorkloadJson<'a> {
    uid: &'a str,
    generation: u64,
    desired_state: &'a str,
    source: &'a str,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    origin: Option<OriginRow<'a>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    errand: Option<OneOffRunRow>,
    created_at: u64,
    #[serde(borrow)]
    manifest: &'a RawValue,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    seals: SecretDigests,
}

impl<'a> WorkloadJson<'a> {
    fn from_entry(uid: &'a Uid, entry: &'a Entry) -> io::Result<Self> {
        Ok(Self {
            uid: uid.as_str(),
            generation: entry.generation,
            desired_state: entry.desired.as_str(),
            source: entry.source.as_str(),
            origin: entry.origin.as_ref().map(OriginRow::from_domain),
            errand: entry.one_off.as_ref().map(OneOffRunRow::from_domain),
            created_at: entry.created_at_ms,
            manifest: words::as_raw_json(&entry.manifest).map_err(io::Error::other)?,
            seals: entry.secret_digests.clone(),
        })
    }

    fn into_entry(self) -> Result<(Uid, Entry), String> {
        let entry = Entry {
            manifest: self.manifest.get().into(),
            secret_digests: self.seals,
            generation: self.generation,
            desired: words::parse_desired(self.desired_state)?,
            source: words::parse_source(self.source)?,
            origin: self.origin.map(OriginRow::into_domain),
            one_off: self.errand.map(OneOffRunRow::into_domain),
            created_at_ms: self.created_at,
        };
        Ok((Uid::new(self.uid), entry))
    }
}
