//! Reads the database back to determine whether a commit that returned an error took effect anyway.

use std::collections::BTreeMap;

use rusqlite::{Connection, OptionalExtension};

use super::MetaCounters;
use super::database::get_meta;
use super::journal::Journal;
use super::rows::{meta, workload};
use crate::domain::ids::Uid;
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{Entry, Seq, WorkloadRecord};
use crate::store::rows::meta::Meta;

/// The database contents to expect if a group of commits took effect.
#[derive(Debug, Default)]
pub struct ExpectedState<'a> {
    rows: BTreeMap<&'a Uid, ExpectedRow<'a>>,
    /// The expected journal entries. `None` means that the entry should be absent.
    entries: BTreeMap<Seq, Option<&'a Entry>>,
    metas: BTreeMap<Meta, String>,
}

/// The expected state of a workload's row after all writes in a group of commits.
#[derive(Clone, Copy, Debug)]
enum ExpectedRow<'a> {
    /// The workload's database row exists and matches the inserted record.
    Inserted(&'a WorkloadRecord),
    /// The workload's database row matches the updated record, unless the row is missing or has a
    /// newer generation, in which case the update had no effect.
    Updated(&'a WorkloadRecord),
    /// The workload's database row does not exist.
    Deleted,
}

impl<'a> ExpectedState<'a> {
    /// Computes the database contents that result from writing `group` and `counters`.
    pub fn after(group: &'a [Commit], counters: MetaCounters) -> Self {
        let mut all = Self { metas: counters.to_meta_values().collect(), ..Self::default() };
        for write in group.iter().flat_map(|commit| &commit.writes) {
            all.add(write);
        }
        all
    }

    fn add(&mut self, write: &'a Write) {
        match write {
            Write::Insert(record) => {
                self.rows.insert(&record.uid, ExpectedRow::Inserted(record));
            }
            Write::Update(record) => {
                let row = self.rows.entry(&record.uid).or_insert(ExpectedRow::Updated(record));
                if let ExpectedRow::Inserted(old) | ExpectedRow::Updated(old) = row
                    && old.generation <= record.generation
                {
                    *old = record;
                }
            }
            Write::Delete(uid) => {
                self.rows.insert(uid, ExpectedRow::Deleted);
            }
            Write::JournalAppend(entry) | Write::JournalClaim(entry) => {
                self.entries.insert(entry.seq, Some(entry));
            }
            Write::JournalResolve(seq) | Write::JournalDrop(seq) => {
                self.entries.insert(*seq, None);
            }
            _ => self.metas.extend(meta::encode(write)),
        }
    }

    /// Returns true if the database holds all of the expected rows, journal entries and metadata.
    pub fn matches_database(
        &self,
        connection: &Connection,
        journal: &Journal,
    ) -> rusqlite::Result<bool> {
        for (uid, row) in &self.rows {
            if !row.matches_database(connection, uid)? {
                return Ok(false);
            }
        }
        for (seq, entry) in &self.entries {
            let is_match = match entry {
                Some(entry) => journal.is_written(connection, entry)?,
                None => !journal.contains(connection, *seq)?,
            };
            if !is_match {
                return Ok(false);
            }
        }
        for (key, value) in &self.metas {
            if get_meta(connection, *key)?.as_ref() != Some(value) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl ExpectedRow<'_> {
    fn matches_database(self, connection: &Connection, uid: &Uid) -> rusqlite::Result<bool> {
        let sql = "SELECT generation, sum FROM workloads WHERE uid = ?1";
        let row = |row: &rusqlite::Row<'_>| Ok((row.get::<_, i64>(0)?, row.get::<_, String>(1)?));
        let found = connection.query_row(sql, [uid.as_str()], row).optional()?;
        Ok(match (self, found) {
            (Self::Deleted | Self::Updated(_), None) => true,
            (Self::Deleted, Some(_)) | (Self::Inserted(_), None) => false,
            (Self::Inserted(record), Some((_, sum))) => is_checksum_of(&sum, record),
            (Self::Updated(record), Some((generation, sum))) => {
                let is_newer = u64::try_from(generation).is_ok_and(|n| n > record.generation);
                is_newer || is_checksum_of(&sum, record)
            }
        })
    }
}

fn is_checksum_of(sum: &str, record: &WorkloadRecord) -> bool {
    workload::encode(record).is_ok_and(|row| row.sum == sum)
}
