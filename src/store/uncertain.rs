//! Tracks the writes that a commit with an unknown outcome may have left in the database. Such a
//! commit was reported as failed, so the next transaction undoes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::database::{WriteError, Writer};
use super::snapshot::Snapshot;
use crate::domain::ids::Uid;
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::Seq;
use crate::domain::spec::{LocalSecrets, Registries};

/// Rows and journal entries whose stored state may differ from what the agent believes.
#[derive(Debug, Default)]
pub struct UncertainWrites {
    /// Workloads whose rows may exist although the insert was reported as failed.
    inserted: BTreeSet<Uid>,
    appended_entries: BTreeSet<Seq>,
    /// Workloads whose database rows may contain an update that the store reported as failed, and
    /// so a generation that the agent never accepted.
    updated: BTreeSet<Uid>,
    /// Workloads whose rows were modified or deleted by something other than the agent.
    pub damaged: BTreeSet<Uid>,
    /// The registries to restore, if a commit with an unknown outcome may have overwritten them.
    registries: Option<Arc<Registries>>,
    /// The secrets to restore, if a commit with an unknown outcome may have overwritten them.
    secrets: Option<Arc<LocalSecrets>>,
    /// The models and knowledge bases to restore, if a commit with an unknown outcome may have
    /// overwritten them.
    catalog: Option<Arc<StoredCatalog>>,
}

impl UncertainWrites {
    /// Records the writes of a commit group whose outcome is unknown. `before` is the desired state
    /// from before that group.
    pub fn record(&mut self, group: &[Commit], before: &Snapshot) {
        for write in group.iter().flat_map(|commit| &commit.writes) {
            match write {
                Write::Insert(record) => drop(self.inserted.insert(record.uid.clone())),
                Write::Update(record) => drop(self.updated.insert(record.uid.clone())),
                Write::JournalAppend(entry) => drop(self.appended_entries.insert(entry.seq)),
                Write::Registries(_) => self.registries = Some(before.registries.clone()),
                Write::Secrets(_) => self.secrets = Some(before.secrets.clone()),
                Write::Catalog(_) => self.catalog = Some(before.catalog.clone()),
                // The remaining kinds of database write need no undo: they are idempotent, and the
                // agent retries them after a failure.
                _ => {}
            }
        }
    }

    /// Undoes what commits with an unknown outcome may have written: inserts, journal appends, and
    /// changes to registries, secrets, models and knowledge bases.
    ///
    /// Must run before the other writes of a transaction.
    pub fn undo(&self, writer: &Writer<'_>) -> Result<(), WriteError> {
        for uid in &self.inserted {
            writer.delete(uid)?;
        }
        for seq in &self.appended_entries {
            writer.write(&Write::JournalDrop(*seq))?;
        }
        if let Some(registries) = &self.registries {
            writer.write(&Write::Registries(registries.clone()))?;
        }
        if let Some(secrets) = &self.secrets {
            writer.write(&Write::Secrets(secrets.clone()))?;
        }
        if let Some(catalog) = &self.catalog {
            writer.write(&Write::Catalog(catalog.clone()))?;
        }
        Ok(())
    }

    /// Returns true if the generation in this workload's row cannot be trusted, because an update
    /// had an unknown outcome.
    pub fn has_uncertain_update(&self, uid: &Uid) -> bool {
        self.updated.contains(uid)
    }

    /// Called after `group` was committed. Forgets the leftover writes of earlier commits with an
    /// unknown outcome, if this commit has undone or overwritten them.
    pub fn on_committed(&mut self, group: &[Commit]) {
        self.inserted.clear();
        self.appended_entries.clear();
        self.registries = None;
        self.secrets = None;
        self.catalog = None;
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
