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
pub struct Doubts {
    /// Nobody knows of them.
    inserted: BTreeSet<Uid>,
    intended: BTreeSet<Seq>,
    /// Their generation may be one that was never accepted.
    updated: BTreeSet<Uid>,
    /// Somebody else changed or removed them.
    pub damaged: BTreeSet<Uid>,
    /// Those that hold, where others may be there.
    registries: Option<Arc<Registries>>,
}

impl Doubts {
    /// The outcome of `group` is not known. Before it, `registries` were declared.
    pub fn note(&mut self, group: &[Commit], registries: &Arc<Registries>) {
        for write in group.iter().flat_map(|commit| &commit.writes) {
            match write {
                Write::Insert(record) => drop(self.inserted.insert(record.uid.clone())),
                Write::Update(record) => drop(self.updated.insert(record.uid.clone())),
                Write::Intend(entry) => drop(self.intended.insert(entry.seq)),
                Write::Registries(_) => self.registries = Some(registries.clone()),
                // What these leave undone is tried again, and is as good when it is done already.
                Write::Delete(_)
                | Write::Claim(_)
                | Write::Settle(_)
                | Write::DropEntry(_)
                | Write::MarkWhole
                | Write::Quiesce(_)
                | Write::KnowEngine(_)
                | Write::KnowEngineName(_)
                | Write::PulledImages(_)
                | Write::ChangeEngine(_) => {}
            }
        }
    }

    /// Takes back what was made, ahead of the writes of a transaction.
    pub fn undo(&self, writer: &mut Writer<'_>) -> Result<(), WriteError> {
        for uid in &self.inserted {
            writer.delete(uid)?;
        }
        for seq in &self.intended {
            writer.write(&Write::DropEntry(*seq))?;
        }
        if let Some(registries) = &self.registries {
            writer.write(&Write::Registries(registries.clone()))?;
        }
        Ok(())
    }

    /// The generation in the row of `uid` says nothing.
    pub fn is_about(&self, uid: &Uid) -> bool {
        self.updated.contains(uid)
    }

    /// A transaction with `group` is durable.
    pub fn settle(&mut self, group: &[Commit]) {
        self.inserted.clear();
        self.intended.clear();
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
