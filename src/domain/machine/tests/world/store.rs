//! The made-up store: what it keeps outlives the agent, and what it demands of a commit is what
//! `docs/recovery.md` says of the real one.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::changeover::EngineMigration;
use crate::domain::effect::{Commit, Write};
use crate::domain::intent::{Entry, Intent, Seq};
use crate::domain::names::{ContainerName, EngineId, EngineKind, Uid};
use crate::domain::pulled::ManagedImages;
use crate::domain::quiesce::Quiesce;
use crate::domain::record::WorkloadRecord;
use crate::domain::registry::Registries;

/// What is durable.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DurableState {
    pub rows: BTreeMap<Uid, WorkloadRecord>,
    pub entries: BTreeMap<Seq, Entry>,
    /// The highest number that an entry ever had.
    pub last_seq: u64,
    pub is_complete: bool,
    pub quiesce: Option<Quiesce>,
    pub migration: EngineMigration,
    pub engine: Option<EngineId>,
    /// The kind of engine that answered last.
    pub engine_name: Option<EngineKind>,
    pub registries: Arc<Registries>,
    pub managed_images: Arc<ManagedImages>,
}

/// The store, and what is wrong with it.
#[derive(Debug, Default)]
pub struct Store {
    /// What is durable.
    pub durable: DurableState,
    /// The process that writes.
    pub token: String,
    /// Transactions that reached it.
    pub commits: usize,
    /// It fails.
    pub fails: bool,
    /// It fails, but for declarations.
    pub status_writes_fail: bool,
    /// A test means to ask for what the store does not do; else that is a failure of the machine.
    pub allows_contract_violations: bool,
}

impl Store {
    /// A store that is whole and empty.
    pub fn new() -> Self {
        let durable = DurableState { is_complete: true, ..DurableState::default() };
        Self { durable, ..Self::default() }
    }

    /// What is durable, and nothing is wrong with it any more.
    pub fn without_faults(self) -> Self {
        Self { durable: self.durable, ..Self::default() }
    }

    /// Another process opens it.
    pub fn reopen(&mut self, token: &str) {
        token.clone_into(&mut self.token);
    }

    /// One transaction: all of it or nothing.
    pub fn commit(&mut self, commit: &Commit) -> Result<(), String> {
        self.commits += 1;
        if self.fails || (self.status_writes_fail && !commit.changes_desired_state) {
            return Err("disk full".to_owned());
        }
        let mut undo = UndoLog { last_seq: self.durable.last_seq, ..UndoLog::default() };
        for write in &commit.writes {
            let is_missing = |seq: &Seq| !self.durable.entries.contains_key(seq);
            if self.allows_contract_violations
                && matches!(write, Write::JournalResolve(seq) if is_missing(seq))
            {
                // An operator dropped it: that is as good.
                continue;
            }
            undo.save(&self.durable, write);
            if let Err(problem) = apply(&mut self.durable, write, &self.token) {
                undo.roll_back(&mut self.durable);
                let text = format!("{problem}: {write:?} in {commit:?}, token {}", self.token);
                assert!(self.allows_contract_violations, "store contract violated: {text}");
                return Err(problem.to_owned());
            }
        }
        Ok(())
    }

    /// There is an entry that lets the engine be asked to create this instance.
    pub fn intends_create(&self, name: &str) -> bool {
        self.durable.entries.values().any(|entry| match &entry.intent {
            Intent::Create { container_name: instance, .. } => instance.as_str() == name,
            _ => false,
        })
    }

    /// There is an entry that lets this instance be removed. That of its create does, too: its
    /// replay is the removal.
    pub fn intends_removal(&self, name: &str) -> bool {
        let mut intents = self.durable.entries.values().map(|entry| &entry.intent);
        intents.any(|intent| {
            removable_containers(intent).into_iter().flatten().any(|i| i.as_str() == name)
        })
    }
}

/// What a transaction changes, as it was before.
#[derive(Default)]
struct UndoLog {
    rows: Vec<(Uid, Option<WorkloadRecord>)>,
    entries: Vec<(Seq, Option<Entry>)>,
    last_seq: u64,
}

impl UndoLog {
    fn save(&mut self, durable: &DurableState, write: &Write) {
        match write {
            Write::Insert(record) | Write::Update(record) => self.save_row(durable, &record.uid),
            Write::Delete(uid) => self.save_row(durable, uid),
            Write::JournalAppend(entry) | Write::JournalClaim(entry) => {
                self.save_entry(durable, entry.seq)
            }
            Write::JournalResolve(seq) | Write::JournalDrop(seq) => self.save_entry(durable, *seq),
            Write::MarkComplete
            | Write::Quiesce(_)
            | Write::SetEngineId(_)
            | Write::SetEngineKind(_)
            | Write::Registries(_)
            | Write::PulledImages(_)
            | Write::SetEngineMigration(_) => {}
        }
    }

    fn save_row(&mut self, durable: &DurableState, uid: &Uid) {
        self.rows.push((uid.clone(), durable.rows.get(uid).cloned()));
    }

    fn save_entry(&mut self, durable: &DurableState, seq: Seq) {
        self.entries.push((seq, durable.entries.get(&seq).cloned()));
    }

    fn roll_back(self, durable: &mut DurableState) {
        for (uid, row) in self.rows.into_iter().rev() {
            match row {
                Some(row) => drop(durable.rows.insert(uid, row)),
                None => drop(durable.rows.remove(&uid)),
            }
        }
        for (seq, entry) in self.entries.into_iter().rev() {
            match entry {
                Some(entry) => drop(durable.entries.insert(seq, entry)),
                None => drop(durable.entries.remove(&seq)),
            }
        }
        durable.last_seq = self.last_seq;
    }
}

/// Every instance that an intent may end. Of a replacement that is the old one, or the new one
/// where the row still has the old.
fn removable_containers(intent: &Intent) -> [Option<&ContainerName>; 2] {
    match intent {
        Intent::Replace { old, new, .. } => [Some(old), Some(new)],
        other => [other.container_name(), None],
    }
}

fn apply(durable: &mut DurableState, write: &Write, token: &str) -> Result<(), &'static str> {
    match write {
        Write::Insert(record) => {
            if durable.rows.contains_key(&record.uid) {
                return Err("row already exists");
            }
            durable.rows.insert(record.uid.clone(), (**record).clone());
        }
        Write::Update(record) => {
            let row = durable.rows.get_mut(&record.uid);
            if let Some(row) = row.filter(|row| row.generation <= record.generation) {
                *row = (**record).clone();
            }
        }
        Write::Delete(uid) => {
            durable.rows.remove(uid);
        }
        Write::MarkComplete => durable.is_complete = true,
        Write::Quiesce(quiesce) => durable.quiesce.clone_from(quiesce),
        Write::SetEngineMigration(migration) => durable.migration.clone_from(migration),
        Write::SetEngineId(id) => durable.engine = Some(id.clone()),
        Write::SetEngineKind(name) => durable.engine_name = Some(*name),
        Write::Registries(all) => durable.registries = all.clone(),
        Write::PulledImages(all) => durable.managed_images = all.clone(),
        Write::JournalAppend(entry) => {
            if entry.seq.0 <= durable.last_seq {
                return Err("sequence number was already used");
            }
            if entry.token != token {
                return Err("appended entry has another process's token");
            }
            durable.last_seq = entry.seq.0;
            durable.entries.insert(entry.seq, entry.clone());
        }
        Write::JournalClaim(entry) => {
            let existing = durable.entries.get_mut(&entry.seq).ok_or("journal entry not found")?;
            if matches!(existing.intent, Intent::Unreadable { .. }) {
                return Err("journal entry is unreadable");
            }
            if entry.token != token {
                return Err("claimed entry has another process's token");
            }
            let intent = existing.intent.clone();
            *existing = Entry { intent, at_ms: existing.at_ms, ..entry.clone() };
        }
        Write::JournalResolve(seq) => {
            let existing = durable.entries.get(seq).ok_or("journal entry not found")?;
            if existing.token != token {
                return Err("journal entry belongs to another process");
            }
            durable.entries.remove(seq);
        }
        Write::JournalDrop(seq) => {
            durable.entries.remove(seq);
        }
    }
    Ok(())
}
