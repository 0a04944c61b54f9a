//! Stores the write-ahead journal. An entry, keyed `/wal/{address}/{seq}`, is written before a
//! risky engine operation and deleted once the operation is resolved.
//!
//! An entry that cannot be parsed is reported as stored and never rewritten, because a newer bargee
//! or an operator may understand it.

use rusqlite::{Connection, OptionalExtension, Row, params};
use serde::{Deserialize, Serialize};

use super::checksum::Checksum;
use super::database::{WriteError, text};
use super::error::EntryProblem;
use crate::domain::ids::{ContainerId, ContainerName, Uid};
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{Entry, Intent, Seq};
use crate::limits::ENTRY_TEXT_BYTES;
use crate::util::text::truncate;

/// Width of the zero-padded sequence number in a journal key, enough for any `u64`.
const SEQ_DIGITS: usize = 20;
/// The journal table's columns, in the order that [`read_raw_entry`] expects.
const COLUMNS: &str = "key, type, token, at_ms, tries, error, body, sum";

/// Reads and writes journal entries on behalf of this node and this agent process.
#[derive(Debug)]
pub struct Journal {
    /// The key prefix of this node's journal entries.
    prefix: String,
    /// The token that identifies this agent process as the owner of a journal entry.
    token: String,
}

impl Journal {
    /// Creates access to the journal of the node `address`, for the agent process identified by
    /// `token`.
    pub fn new(address: &str, token: String) -> Self {
        Self { prefix: format!("/wal/{address}/"), token }
    }

    /// Returns the token that marks journal entries as owned by this process.
    pub fn token(&self) -> &str {
        &self.token
    }

    fn key(&self, seq: Seq) -> String {
        format!("{}{:0width$}", self.prefix, seq.0, width = SEQ_DIGITS)
    }

    /// Appends a journal entry. Fails if its sequence number is already in use.
    pub fn append(&self, connection: &Connection, entry: &Entry) -> Result<(), WriteError> {
        let unreadable = WriteError::Entry(entry.seq, EntryProblem::Unreadable);
        let body = encode_body(&entry.intent).ok_or(unreadable)?;
        let row = RawEntry {
            key: Some(self.key(entry.seq)),
            kind: entry.intent.kind().to_owned(),
            token: entry.token.clone(),
            at_ms: Some(i64::try_from(entry.at_ms).unwrap_or(i64::MAX)),
            attempts: Some(entry.attempts),
            error: entry.error.clone(),
            body,
            sum: String::new(),
        };
        let sql = "INSERT INTO journal (key, type, token, at_ms, tries, error, body, sum)
                   VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8) ON CONFLICT (key) DO NOTHING";
        let sum = row.expected_sum();
        let RawEntry { key, kind, token, at_ms, attempts, error, body, .. } = row;
        let values = params![key, kind, token, at_ms, attempts, error, body, sum];
        match connection.execute(sql, values)? {
            0 => Err(WriteError::Entry(entry.seq, EntryProblem::Exists)),
            _ => Ok(()),
        }
    }

    /// Updates the owner token, attempt count and error of a journal entry. The body is left
    /// unchanged, including fields that this version does not know. Does nothing if the entry no
    /// longer exists.
    pub fn claim(&self, connection: &Connection, entry: &Entry) -> Result<(), WriteError> {
        let Some(mut row) = self.find(connection, entry.seq)? else { return Ok(()) };
        // Never rewrite an unreadable journal entry: a fresh checksum would make corrupt data look
        // valid.
        if row.intent().is_err() {
            return Err(WriteError::Entry(entry.seq, EntryProblem::Unreadable));
        }
        row.token.clone_from(&entry.token);
        row.attempts = Some(entry.attempts);
        row.error.clone_from(&entry.error);
        let sum = row.expected_sum();
        let sql = "UPDATE journal SET token = ?2, tries = ?3, error = ?4, sum = ?5 WHERE key = ?1";
        connection.execute(sql, params![row.key, row.token, row.attempts, row.error, sum])?;
        Ok(())
    }

    /// Deletes a journal entry owned by this process. Succeeds if the entry is already gone,
    /// because a commit with an unknown outcome or an operator may have deleted it.
    pub fn resolve(&self, connection: &Connection, seq: Seq) -> Result<(), WriteError> {
        let sql = "DELETE FROM journal WHERE key = ?1 AND token = ?2";
        if connection.execute(sql, params![self.key(seq), self.token])? > 0 {
            return Ok(());
        }
        match self.find(connection, seq)? {
            Some(_) => Err(WriteError::Entry(seq, EntryProblem::Foreign)),
            None => Ok(()),
        }
    }

    /// Deletes a journal entry regardless of its owner. Succeeds if the entry is already gone.
    pub fn drop_entry(&self, connection: &Connection, seq: Seq) -> Result<(), WriteError> {
        connection.execute("DELETE FROM journal WHERE key = ?1", [self.key(seq)])?;
        Ok(())
    }

    /// Returns true if a journal entry with this sequence number exists.
    pub fn contains(&self, connection: &Connection, seq: Seq) -> rusqlite::Result<bool> {
        Ok(self.find(connection, seq)?.is_some())
    }

    /// Returns true if the stored journal entry matches `entry`, as it would after a successful
    /// [`Journal::append`] or [`Journal::claim`].
    pub fn is_written(&self, connection: &Connection, entry: &Entry) -> rusqlite::Result<bool> {
        let found = self.find(connection, entry.seq)?;
        Ok(found.is_some_and(|row| {
            row.intent().as_ref() == Ok(&entry.intent)
                && (row.token == entry.token && row.attempts == Some(entry.attempts))
                && row.error == entry.error
        }))
    }

    fn find(&self, connection: &Connection, seq: Seq) -> rusqlite::Result<Option<RawEntry>> {
        let sql = format!("SELECT {COLUMNS} FROM journal WHERE key = ?1");
        connection.query_row(&sql, [self.key(seq)], read_raw_entry).optional()
    }

    /// Reads this node's journal entries, and counts the entries whose key is corrupt or names
    /// another node.
    pub fn read(&self, connection: &Connection) -> rusqlite::Result<JournalContents> {
        let mut all = JournalContents::default();
        let sql = format!("SELECT {COLUMNS} FROM journal ORDER BY key");
        let mut statement = connection.prepare(&sql)?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            let row = read_raw_entry(row)?;
            match row.key.as_deref().and_then(split_key) {
                Some((prefix, seq)) if prefix == self.prefix => {
                    all.entries.push(row.into_entry(seq))
                }
                Some(_) => all.foreign_count += 1,
                None => all.invalid_key_count += 1,
            }
        }
        Ok(all)
    }
}

/// Splits a journal key into its prefix and sequence number, or returns `None` if it is malformed.
fn split_key(key: &str) -> Option<(&str, Seq)> {
    let (prefix, digits) = key.split_at_checked(key.len().checked_sub(SEQ_DIGITS)?)?;
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    let address = prefix.strip_prefix("/wal/")?.strip_suffix('/')?;
    let seq = Seq(digits.parse().ok()?);
    (is_number && !address.is_empty()).then_some((prefix, seq))
}

/// The contents of the journal table.
#[derive(Debug, Default)]
pub struct JournalContents {
    /// This node's journal entries, in sequence order.
    pub entries: Vec<Entry>,
    /// Number of journal entries that belong to other node names.
    pub foreign_count: usize,
    /// Number of journal entries whose key cannot be parsed.
    pub invalid_key_count: usize,
}

impl JournalContents {
    /// Returns the highest sequence number among the journal entries. Implausibly large numbers are
    /// ignored, because a corrupt key could otherwise exhaust the sequence.
    pub fn last_seq(&self) -> u64 {
        let is_plausible = |seq: &u64| *seq < u64::MAX / 2;
        self.entries.iter().map(|entry| entry.seq.0).filter(is_plausible).max().unwrap_or(0)
    }

    /// Returns warnings for the operator about journal entries that are being ignored.
    pub fn notices(&self) -> Vec<String> {
        let mut notices = Vec::new();
        for (count, description) in [
            (self.foreign_count, "that belong to another node name; was this node renamed?"),
            (self.invalid_key_count, "whose key is damaged; they remain in the journal table"),
        ] {
            if count > 0 {
                notices.push(format!("ignoring {count} journal entries {description}"));
            }
        }
        notices
    }
}

/// Returns the highest sequence number among the journal entries that `group` appends.
pub fn highest_appended_seq(group: &[Commit]) -> Option<u64> {
    let appended_seq = |write: &Write| match write {
        Write::JournalAppend(entry) => Some(entry.seq.0),
        _ => None,
    };
    group.iter().flat_map(|commit| &commit.writes).filter_map(appended_seq).max()
}

/// Returns true if `commit` writes to the operation journal. Only such commits may use the space
/// that the store reserves for when the disk is full.
pub fn touches_journal(commit: &Commit) -> bool {
    use Write::{JournalAppend, JournalClaim, JournalDrop, JournalResolve};
    commit.writes.iter().any(|write| {
        matches!(write, JournalAppend(_) | JournalClaim(_) | JournalResolve(_) | JournalDrop(_))
    })
}

/// A row of the journal table as stored, which must not be trusted until its checksum is verified.
#[derive(Debug)]
struct RawEntry {
    /// The journal entry's key, or `None` if the column is not valid text.
    key: Option<String>,
    kind: String,
    token: String,
    /// The journal entry's timestamp in milliseconds, or `None` if the column is not a valid
    /// integer. `attempts` is `None` in the same case.
    at_ms: Option<i64>,
    attempts: Option<u32>,
    error: String,
    body: String,
    sum: String,
}

/// Reads a journal row, accepting any SQLite type in each column. Corruption may change a column's
/// type, and the checksum then detects it.
fn read_raw_entry(row: &Row<'_>) -> rusqlite::Result<RawEntry> {
    Ok(RawEntry {
        key: row.get(0).ok(),
        kind: text(row, 1)?,
        token: text(row, 2)?,
        at_ms: row.get(3).ok(),
        attempts: row.get(4).ok(),
        error: text(row, 5)?,
        body: text(row, 6)?,
        sum: text(row, 7)?,
    })
}

impl RawEntry {
    fn expected_sum(&self) -> String {
        Checksum::of(&[
            self.key.as_deref().unwrap_or_default().as_bytes(),
            self.kind.as_bytes(),
            self.token.as_bytes(),
            &self.at_ms.unwrap_or(-1).to_be_bytes(),
            &self.attempts.unwrap_or(u32::MAX).to_be_bytes(),
            self.error.as_bytes(),
            self.body.as_bytes(),
        ])
    }

    /// Verifies the journal entry's checksum and parses the operation that it records. The error
    /// says why the entry is unreadable.
    fn intent(&self) -> Result<Intent, String> {
        if self.at_ms.is_none() || self.attempts.is_none() || self.sum != self.expected_sum() {
            return Err("checksum mismatch".to_owned());
        }
        match self.kind.as_str() {
            "create-workload" => parse_body::<CreateBody>(&self.body)?.into_intent(),
            "replace-workload" => parse_body::<ReplaceBody>(&self.body)?.into_intent(),
            _ => Err("unknown entry type".to_owned()),
        }
    }

    fn into_entry(self, seq: Seq) -> Entry {
        let at_ms = self.at_ms.and_then(|at| u64::try_from(at).ok()).unwrap_or(0);
        let attempts = self.attempts.unwrap_or(0);
        let shorten = |text: &str| truncate(text, ENTRY_TEXT_BYTES).to_owned();
        let (intent, token, error) = match self.intent() {
            Ok(intent) => (intent, self.token, self.error),
            Err(error) => {
                let (kind, text) = (shorten(&self.kind), shorten(&self.body));
                (Intent::Unreadable { kind, text }, shorten(&self.token), error)
            }
        };
        Entry { seq, intent, token, at_ms, attempts, error }
    }
}

fn parse_body<'a, T: Deserialize<'a>>(body: &'a str) -> Result<T, String> {
    serde_json::from_str(body).map_err(|error| format!("invalid JSON: {error}"))
}

/// Serializes the body of a journal entry. Returns `None` for an unreadable entry, which must not
/// be rewritten.
fn encode_body(intent: &Intent) -> Option<String> {
    let create = |uid: &Uid, direction: &str, name: &ContainerName, id: Option<&ContainerId>| {
        serde_json::to_string(&CreateBody {
            uid: uid.as_str().into(),
            direction: direction.into(),
            instance: name.as_str().into(),
            container: id.map(|id| id.as_str().into()),
        })
    };
    let text = match intent {
        Intent::Create { uid, container_name } => create(uid, "create", container_name, None),
        Intent::Remove { uid, container_name, container } => {
            create(uid, "remove", container_name, container.as_ref())
        }
        Intent::Replace { uid, old, container, new } => serde_json::to_string(&ReplaceBody {
            uid: uid.as_str().into(),
            old: old.as_str().into(),
            container: container.as_ref().map(|id| id.as_str().into()),
            new: new.as_str().into(),
        }),
        Intent::Unreadable { .. } => return None,
    };
    Some(text.expect("a struct of strings should serialize to JSON"))
}

#[derive(Serialize, Deserialize)]
struct CreateBody {
    uid: String,
    direction: String,
    instance: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<String>,
}

impl CreateBody {
    fn into_intent(self) -> Result<Intent, String> {
        let uid = Uid::new(require_non_empty("uid", self.uid)?);
        let container_name = ContainerName::new(require_non_empty("instance", self.instance)?);
        match &*self.direction {
            "create" => Ok(Intent::Create { uid, container_name }),
            "remove" => {
                let container = parse_container_id(self.container)?;
                Ok(Intent::Remove { uid, container_name, container })
            }
            other => Err(format!("unknown direction {other:?}")),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct ReplaceBody {
    uid: String,
    old: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<String>,
    new: String,
}

impl ReplaceBody {
    fn into_intent(self) -> Result<Intent, String> {
        Ok(Intent::Replace {
            uid: Uid::new(require_non_empty("uid", self.uid)?),
            old: ContainerName::new(require_non_empty("old", self.old)?),
            container: parse_container_id(self.container)?,
            new: ContainerName::new(require_non_empty("new", self.new)?),
        })
    }
}

/// Rejects an empty name or ID in a journal entry, because an engine may treat an empty name as
/// matching every container.
fn require_non_empty(field: &str, text: String) -> Result<String, String> {
    if text.is_empty() { Err(format!("{field} is empty")) } else { Ok(text) }
}

fn parse_container_id(text: Option<String>) -> Result<Option<ContainerId>, String> {
    text.map(|text| require_non_empty("container", text).map(ContainerId::new)).transpose()
}
