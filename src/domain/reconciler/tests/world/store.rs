//! An in-memory fake of the store. Its contents survive agent crashes, and it enforces the rules
//! that `docs/reference/recovery.md` specifies for commits to the real store.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::ids::{ContainerName, EngineId, EngineKind, Uid};
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{
    AppliedChange, EngineMigration, Entry, Intent, ManagedImages, Quiesce, Seq, WorkloadRecord,
};
use crate::domain::spec::{LocalSecrets, Registries};

/// The contents of the fake store that survive an agent crash.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DurableState {
    pub rows: BTreeMap<Uid, WorkloadRecord>,
    pub entries: BTreeMap<Seq, Entry>,
    /// The highest sequence number ever assigned to a journal entry.
    pub last_seq: u64,
    pub is_complete: bool,
    pub quiesce: Option<Quiesce>,
    pub migration: EngineMigration,
    pub applied_change: Option<AppliedChange>,
    pub engine: Option<EngineId>,
    /// The kind of engine that answered last.
    pub engine_name: Option<EngineKind>,
    pub registries: Arc<Registries>,
    pub secrets: Arc<LocalSecrets>,
    pub catalog: Arc<StoredCatalog>,
    pub managed_images: Arc<ManagedImages>,
    /// The generation numbers that the reconciler marked as failed, across all workloads.
    pub failed_generations: Vec<u64>,
}

/// A fake store, plus the write failures that a test injects.
#[derive(Debug, Default)]
pub struct Store {
    pub durable: DurableState,
    /// The token that identifies the agent process that currently writes to the store.
    pub token: String,
    /// The number of commits that reached the store, including failed ones.
    pub commits: usize,
    /// If true, every commit to the fake store fails.
    pub fails: bool,
    /// If true, every commit to the fake store fails unless it changes the desired state.
    pub status_writes_fail: bool,
    /// If true, a write that violates the store's contract returns an error. Otherwise it panics,
    /// because it indicates a bug in the reconciler.
    pub allows_contract_violations: bool,
}

impl Store {
    /// Creates an empty fake store that is marked complete, meaning that it has a record of every
    /// container that the agent created.
    pub fn new() -> Self {
        let durable = DurableState { is_complete: true, ..DurableState::default() };
        Self { durable, ..Self::default() }
    }

    /// Returns a store with the same durable contents and no injected failures.
    pub fn without_faults(self) -> Self {
        Self { durable: self.durable, ..Self::default() }
    }

    /// Simulates a new agent process, identified by `token`, opening the store.
    pub fn reopen(&mut self, token: &str) {
        token.clone_into(&mut self.token);
    }

    /// Applies the writes of `commit` as one transaction: either all take effect or none.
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
                // The journal entry to resolve is already gone because an operator dropped it, so
                // the write has nothing to do.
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

    /// Returns true if the journal has a create entry for the container `name`.
    pub fn intends_create(&self, name: &str) -> bool {
        self.durable.entries.values().any(|entry| match &entry.intent {
            Intent::Create { container_name: instance, .. } => instance.as_str() == name,
            _ => false,
        })
    }

    /// Returns true if a journal entry permits removing the container `name`. A create entry counts
    /// too, because replaying it removes the container.
    pub fn intends_removal(&self, name: &str) -> bool {
        let mut intents = self.durable.entries.values().map(|entry| &entry.intent);
        intents.any(|intent| {
            removable_containers(intent).into_iter().flatten().any(|i| i.as_str() == name)
        })
    }
}

/// The previous values of the rows and journal entries that a transaction changes, kept so that it
/// can be rolled back.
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
            | Write::MarkGenerationFailed(..)
            | Write::Quiesce(_)
            | Write::SetEngineId(_)
            | Write::SetEngineKind(_)
            | Write::Registries(_)
            | Write::Secrets(_)
            | Write::Catalog(_)
            | Write::PulledImages(_)
            | Write::SetAppliedChange(_)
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

/// Returns the containers that the operation in a journal entry may remove. A replacement removes
/// the old container, or the new one if the workload's record still points to the old one.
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
        Write::MarkGenerationFailed(_, generation) => durable.failed_generations.push(*generation),
        Write::Quiesce(quiesce) => durable.quiesce.clone_from(quiesce),
        Write::SetEngineMigration(migration) => durable.migration.clone_from(migration),
        Write::SetAppliedChange(applied) => durable.applied_change.clone_from(applied),
        Write::SetEngineId(id) => durable.engine = Some(id.clone()),
        Write::SetEngineKind(name) => durable.engine_name = Some(*name),
        Write::Registries(all) => durable.registries = all.clone(),
        Write::Secrets(all) => durable.secrets = all.clone(),
        Write::Catalog(all) => durable.catalog = all.clone(),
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
