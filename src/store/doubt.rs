//! What a commit of unknown outcome may have left: it was answered as failed, so the next
//! transaction makes that true.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::domain::effect::{Commit, Write};
use crate::domain::intent::Seq;
use crate::domain::names::Uid;
use crate::domain::registry::Registries;

use super::database::{WriteError, Writer};

/// Rows and entries that may be there, and should not be as they are.
#[derive(Debug, Default)]
pub struct UncertainWrites {
    /// Nobody knows of them.
    inserted: BTreeSet<Uid>,
    appended_entries: BTreeSet<Seq>,
    /// Their generation may be one that was never accepted.
    updated: BTreeSet<Uid>,
    /// Somebody else changed or removed them.
    pub damaged: BTreeSet<Uid>,
    /// Those that hold, where others may be there.
    registries: Option<Arc<Registries>>,
}

impl UncertainWrites {
    /// The outcome of `group` is not known. Before it, `registries` were declared.
    pub fn record(&mut self, group: &[Commit], registries: &Arc<Registries>) {
        for write in group.iter().flat_map(|commit| &commit.writes) {
            match write {
                Write::Insert(record) => drop(self.inserted.insert(record.uid.clone())),
                Write::Update(record) => drop(self.updated.insert(record.uid.clone())),
                Write::JournalAppend(entry) => drop(self.appended_entries.insert(entry.seq)),
                Write::Registries(_) => self.registries = Some(registries.clone()),
                // What these leave undone is tried again, and is as good when it is done already.
                Write::Delete(_)
                | Write::JournalClaim(_)
                | Write::JournalResolve(_)
                | Write::JournalDrop(_)
                | Write::MarkComplete
                | Write::Quiesce(_)
                | Write::SetEngineId(_)
                | Write::SetEngineKind(_)
                | Write::PulledImages(_)
                | Write::SetEngineMigration(_) => {}
            }
        }
    }

    /// Takes back what was made, ahead of the writes of a transaction.
    pub fn undo(&self, writer: &mut Writer<'_>) -> Result<(), WriteError> {
        for uid in &self.inserted {
            writer.delete(uid)?;
        }
        for seq in &self.appended_entries {
            writer.write(&Write::JournalDrop(*seq))?;
        }
        if let Some(registries) = &self.registries {
            writer.write(&Write::Registries(registries.clone()))?;
        }
        Ok(())
    }

    /// The generation in the row of `uid` says nothing.
    pub fn has_uncertain_update(&self, uid: &Uid) -> bool {
        self.updated.contains(uid)
    }

    /// A transaction with `group` is durable.
    pub fn on_committed(&mut self, group: &[Commit]) {
        self.inserted.clear();
        self.appended_entries.clear();
        self.registries = None;
        for write in group.iter().flat_map(|commit| &commit.writes) {
            match write {
                Write::Update(record) => {
                    self.updated.remove(&record.uid);
                    self.damaged.remove(&record.uid);
                }
                Write::Delete(uid) => drop(self.damaged.remove(uid)),
                _ => {}
            }
        }
    }
}
