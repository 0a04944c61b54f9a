//! The simulated store. Its contents survive agent restarts, and it enforces the rules for commits
//! that `docs/reference/recovery.md` describes for the real store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bargee::domain::ids::{ContainerName, EngineId, EngineKind, Uid};
use bargee::domain::protocol::{Commit, Write};
use bargee::domain::record::{
    AppliedChange, EngineMigration, Entry, Intent, ManagedImages, Quiesce, Seq, WorkloadRecord,
};
use bargee::domain::spec::Registries;

use crate::script::{CommitFault, FailingWrites};

/// The contents of the simulated store, which survive crashes and power cuts.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DurableState {
    pub records: BTreeMap<Uid, Arc<WorkloadRecord>>,
    pub entries: BTreeMap<Seq, Entry>,
    /// The highest sequence number that any journal entry has had.
    pub last_seq: u64,
    pub complete: bool,
    pub quiesce: Option<Quiesce>,
    pub registries: Arc<Registries>,
    pub managed_images: Arc<ManagedImages>,
    /// The state of a migration to another container engine that an operator requested.
    pub migration: EngineMigration,
    pub engine_id: Option<EngineId>,
    /// The kind of the engine that responded last.
    pub engine_kind: Option<EngineKind>,
    /// The ID of the last change to its cluster assignments that the node has applied.
    pub applied_change: Option<AppliedChange>,
}

/// The simulated store and the faults injected into it.
#[derive(Debug)]
pub struct Store {
    pub durable: DurableState,
    /// The token that identifies, in journal entries, the agent process that has the store open.
    token: String,
    /// Writes that became durable although their commit was reported as failed.
    uncertain: UncertainWrites,
    pub failing_writes: FailingWrites,
    /// The simulated time before which the store completes no commit.
    pub stalled_until: u64,
    /// A fault to inject into a future store commit, with the number of commits to let pass first.
    pub commit_fault: Option<(u8, CommitFault)>,
    /// A description of the first write that broke the store's consistency rules, such as reusing a
    /// journal sequence number.
    pub violation: Option<String>,
}

#[derive(Debug, Default)]
struct UncertainWrites {
    inserted: BTreeSet<Uid>,
    journaled: BTreeSet<Seq>,
    updated: BTreeSet<Uid>,
}

impl Store {
    /// Returns an empty simulated store. The store claims to have a record of every container that
    /// its agents created.
    pub fn new() -> Self {
        Self {
            durable: DurableState { complete: true, ..DurableState::default() },
            token: String::new(),
            uncertain: UncertainWrites::default(),
            failing_writes: FailingWrites::Nothing,
            stalled_until: 0,
            commit_fault: None,
            violation: None,
        }
    }

    /// Opens the simulated store for a new agent process. From now on, the store keeps any writes
    /// that became durable although it reported them to the previous process as failed.
    pub fn open(&mut self, token: &str) {
        token.clone_into(&mut self.token);
        self.uncertain = UncertainWrites::default();
    }

    /// Writes a group of commits as one transaction. If that fails, retries each commit in its own
    /// transaction.
    pub fn commit(&mut self, group: &[Commit]) -> Vec<Result<(), String>> {
        match self.take_commit_fault() {
            Some(CommitFault::WrittenButFailed) => {
                if self.transact(group).is_ok() {
                    self.uncertain.record(group);
                }
                group.iter().map(|_| Err("the commit result is unknown".to_owned())).collect()
            }
            Some(CommitFault::NotWritten) => {
                group.iter().map(|_| Err("injected fault".to_owned())).collect()
            }
            None => match self.transact(group) {
                Ok(()) => group.iter().map(|_| Ok(())).collect(),
                Err(_) => {
                    group.iter().map(|commit| self.transact(std::slice::from_ref(commit))).collect()
                }
            },
        }
    }

    fn take_commit_fault(&mut self) -> Option<CommitFault> {
        let (after, fault) = self.commit_fault?;
        self.commit_fault = after.checked_sub(1).map(|after| (after, fault));
        (after == 0).then_some(fault)
    }

    fn transact(&mut self, group: &[Commit]) -> Result<(), String> {
        let must_fail = |commit: &Commit| match self.failing_writes {
            FailingWrites::Nothing => false,
            FailingWrites::Everything => true,
            FailingWrites::ExceptDesiredState => !commit.changes_desired_state,
        };
        if group.iter().any(must_fail) {
            return Err("disk full".to_owned());
        }
        let before = self.durable.clone();
        self.undo_uncertain_writes();
        for write in group.iter().flat_map(|commit| &commit.writes) {
            if let Err(problem) = self.apply(write) {
                self.durable = before;
                self.violation.get_or_insert(format!("{problem}: {write:?}"));
                return Err(problem.to_owned());
            }
        }
        self.uncertain.on_commit(group);
        Ok(())
    }

    /// Rolls back the inserted records and journal entries of commits that were reported as failed.
    fn undo_uncertain_writes(&mut self) {
        for uid in &self.uncertain.inserted {
            self.durable.records.remove(uid);
        }
        for seq in &self.uncertain.journaled {
            self.durable.entries.remove(seq);
        }
    }

    fn apply(&mut self, write: &Write) -> Result<(), &'static str> {
        let durable = &mut self.durable;
        match write {
            Write::Insert(record) => {
                if durable.records.contains_key(&record.uid) {
                    return Err("the record already exists");
                }
                durable.records.insert(record.uid.clone(), record.clone());
            }
            Write::Update(record) => {
                let is_uncertain = self.uncertain.updated.contains(&record.uid);
                let row = durable.records.get_mut(&record.uid);
                if let Some(row) = row.filter(|r| is_uncertain || r.generation <= record.generation)
                {
                    *row = record.clone();
                }
            }
            Write::Delete(uid) => drop(durable.records.remove(uid)),
            Write::MarkComplete => durable.complete = true,
            Write::MarkGenerationFailed(..) => {}
            Write::Quiesce(quiesce) => durable.quiesce.clone_from(quiesce),
            Write::SetEngineId(id) => durable.engine_id = Some(id.clone()),
            Write::SetEngineKind(name) => durable.engine_kind = Some(*name),
            Write::Registries(all) => durable.registries = all.clone(),
            Write::Secrets(_) => return Err("the simulation sets no local secrets"),
            Write::Catalog(_) => return Err("the simulation declares no catalog items"),
            Write::PulledImages(all) => durable.managed_images = all.clone(),
            Write::SetEngineMigration(migration) => durable.migration.clone_from(migration),
            Write::SetAppliedChange(applied) => durable.applied_change.clone_from(applied),
            Write::JournalAppend(entry) => {
                if entry.seq.0 <= durable.last_seq {
                    return Err("the journal sequence number was already used");
                }
                if entry.token != self.token {
                    return Err("the new journal entry has another process's token");
                }
                durable.last_seq = entry.seq.0;
                durable.entries.insert(entry.seq, entry.clone());
            }
            Write::JournalClaim(entry) => return self.claim(entry),
            Write::JournalResolve(seq) => return self.resolve(*seq),
            Write::JournalDrop(seq) => drop(durable.entries.remove(seq)),
        }
        Ok(())
    }

    fn claim(&mut self, entry: &Entry) -> Result<(), &'static str> {
        let Some(stored) = self.durable.entries.get_mut(&entry.seq) else {
            // The agent wants to take over a journal entry that no longer exists. Either a commit
            // with an unknown result resolved the entry, or an operator dropped it, so report
            // success.
            return Ok(());
        };
        if entry.token != self.token {
            return Err("the journal entry is claimed with another process's token");
        }
        let intent = stored.intent.clone();
        *stored = Entry { intent, at_ms: stored.at_ms, ..entry.clone() };
        Ok(())
    }

    fn resolve(&mut self, seq: Seq) -> Result<(), &'static str> {
        let Some(stored) = self.durable.entries.get(&seq) else { return Ok(()) };
        if stored.token != self.token {
            return Err("the journal entry belongs to another process");
        }
        self.durable.entries.remove(&seq);
        Ok(())
    }

    /// Returns true if the workload's stored record is from a commit that was reported as failed.
    pub fn is_uncertain(&self, uid: &Uid) -> bool {
        self.uncertain.updated.contains(uid)
    }

    /// Returns true if a workload record names this container as its current, next or previous one.
    pub fn is_known(&self, name: &str) -> bool {
        self.durable.records.values().any(|record| {
            let previous = record.previous.as_ref().map(|previous| &previous.container);
            let mut known = record.current.iter().chain(record.next.as_deref()).chain(previous);
            known.any(|instance| instance.name.as_str() == name)
        })
    }

    /// Returns true if a journal entry permits creating the container `name`.
    pub fn intends_create(&self, name: &str) -> bool {
        self.durable.entries.values().any(|entry| match &entry.intent {
            Intent::Create { container_name: instance, .. } => instance.as_str() == name,
            _ => false,
        })
    }

    /// Returns true if a journal entry permits removing the container `name`. An entry for creating
    /// the container does too, because replaying that entry removes the container.
    pub fn intends_removal(&self, name: &str) -> bool {
        let has_name = |instance: &ContainerName| instance.as_str() == name;
        self.durable.entries.values().any(|entry| match &entry.intent {
            Intent::Replace { old, new, .. } => has_name(old) || has_name(new),
            other => other.container_name().is_some_and(has_name),
        })
    }
}

impl UncertainWrites {
    fn record(&mut self, group: &[Commit]) {
        for write in group.iter().flat_map(|commit| &commit.writes) {
            match write {
                Write::Insert(record) => drop(self.inserted.insert(record.uid.clone())),
                Write::Update(record) => drop(self.updated.insert(record.uid.clone())),
                Write::JournalAppend(entry) => drop(self.journaled.insert(entry.seq)),
                _ => {}
            }
        }
    }

    fn on_commit(&mut self, group: &[Commit]) {
        self.inserted.clear();
        self.journaled.clear();
        for write in group.iter().flat_map(|commit| &commit.writes) {
            if let Write::Update(record) = write {
                self.updated.remove(&record.uid);
            }
        }
    }
}
