//! Transactions that the reconciler asks the store to commit.

use std::sync::Arc;

use crate::domain::ids::{CommitId, EngineId, EngineKind, Uid};
use crate::domain::protocol::catalog::StoredCatalog;
use crate::domain::record::{
    AppliedChange, Desired, EngineMigration, Entry, ManagedImages, Quiesce, Seq, SnapshotStage,
    WorkloadRecord,
};
use crate::domain::spec::{LocalSecrets, Registries};

/// One store transaction.
#[derive(Clone, PartialEq, Debug)]
pub struct Commit {
    /// ID that matches the store's result, and any waiting engine operation, to this commit.
    pub id: CommitId,
    /// True if the commit changes desired state. The copy of the desired state in `workloads.json`
    /// is then rewritten before the request is acknowledged.
    pub changes_desired_state: bool,
    /// The changes to store. Either all of them take effect or none does.
    pub writes: Vec<Write>,
}

impl Commit {
    /// Returns true if this database commit is a step in the removal of a workload, or removes one
    /// of the models and knowledge bases in `stored`.
    pub fn is_part_of_removal(&self, stored: &StoredCatalog) -> bool {
        self.writes.iter().any(|write| match write {
            Write::Update(record) => record.desired == Desired::Deleted,
            Write::Catalog(all) => stored.keys().any(|key| !all.contains_key(key)),
            write => matches!(write, Write::Delete(_)),
        })
    }

    /// Returns true if the restore of a snapshot may wait for this commit, or the stop of an
    /// unverified container that comes before the restore.
    pub fn is_part_of_restore(&self) -> bool {
        self.writes.iter().any(|write| {
            let Write::Update(record) = write else { return false };
            match record.snapshot.as_ref().map(|snapshot| snapshot.stage) {
                Some(SnapshotStage::Restoring) => true,
                Some(SnapshotStage::Held) => record.requests.stop.is_some(),
                Some(SnapshotStage::Verified) | None => false,
            }
        })
    }
}

/// Why a commit failed. Each variant carries the store's error message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommitError {
    /// The disk is full or a quota is exceeded. Nothing was written.
    #[error("{0}")]
    DiskFull(String),
    /// A write contradicts what the store holds, such as an insert of an existing record. Nothing
    /// was written.
    #[error("{0}")]
    Conflict(String),
    /// The store cannot tell whether the commit took effect.
    #[error("{0}")]
    OutcomeUnknown(String),
    /// The store commit failed for any other reason, such as a read-only disk. Nothing was written.
    #[error("{0}")]
    Failed(String),
}

/// One change to the store.
#[derive(Clone, PartialEq, Debug)]
pub enum Write {
    /// Insert the record of a new workload.
    Insert(Arc<WorkloadRecord>),
    /// Replace a workload's record. A deleted record is not inserted again, and an older generation
    /// never overwrites a newer one.
    Update(Arc<WorkloadRecord>),
    /// Delete a workload's record.
    Delete(Uid),
    /// Mark this generation as failed in the workload's history of manifests.
    MarkGenerationFailed(Uid, u64),
    /// Append a journal entry, ahead of the engine operation that it describes.
    JournalAppend(Entry),
    /// Overwrite a journal entry, to take it over from an earlier agent process or to record
    /// another replay attempt.
    JournalClaim(Entry),
    /// Delete a journal entry whose operation has finished. The commit fails if this agent process
    /// no longer owns the entry.
    JournalResolve(Seq),
    /// Delete a journal entry at the user's request, regardless of which process wrote it.
    JournalDrop(Seq),
    /// Mark the state database as complete: all its containers were found, or the engine has no
    /// containers that were created with another database.
    MarkComplete,
    /// Record that reconciliation is paused, or with `None` that it has resumed.
    Quiesce(Option<Quiesce>),
    /// Record the ID of the engine that is believed to have all of this agent's containers.
    SetEngineId(EngineId),
    /// Record the kind of engine that responded most recently.
    SetEngineKind(EngineKind),
    /// Replace the stored set of registries.
    Registries(Arc<Registries>),
    /// Replace the stored names and versions of the device's own secrets.
    Secrets(Arc<LocalSecrets>),
    /// Replace the stored set of models and knowledge bases.
    Catalog(Arc<StoredCatalog>),
    /// Replace the stored set of images that the agent pulled and has not removed.
    PulledImages(Arc<ManagedImages>),
    /// Store the state of a current or past engine migration.
    SetEngineMigration(EngineMigration),
    /// Record the ID of the last assignment change that the node applied, or with `None` forget it.
    SetAppliedChange(Option<AppliedChange>),
}
