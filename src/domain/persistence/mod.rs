//! Tracks the agent's writes to the store: which commits are in flight and why, and which workload
//! records have unsaved changes.
//!
//! Observed state changes often, so those records are written in batches at a limited rate.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use crate::domain::ids::{CommitId, ContainerId, ContainerName, OperationId, RequestId, Uid};
use crate::domain::protocol::{Commit, Write};
use crate::domain::record::{ManagedImages, Quiesce, Seq};
use crate::domain::time::{BootInstant, Millis};

/// The purpose of a commit, which determines how its result is handled.
#[derive(Debug)]
pub(crate) enum CommitKind {
    /// A change to the desired state, such as an apply or a stop request.
    DesiredState,
    /// A commit of a workload's record that must be durable before an engine operation is sent.
    BeforeOperation(Uid, OperationId),
    /// A batched commit of the observed state of several workloads.
    ObservedState(BTreeSet<Uid>),
    /// The deletion of a workload's record.
    DeleteRecord(Uid),
    /// A commit whose result needs no special handling, such as one that deletes finished journal
    /// entries or takes them over from an earlier agent process.
    Bookkeeping,
    /// A commit of the journal entry that must be stored before an orphaned container is removed.
    OrphanRemoval(ContainerName, ContainerId),
    /// The deletion of a journal entry at the user's request.
    DropEntry(RequestId, Seq),
    /// A commit that marks the state database as complete, meaning that it knows every container
    /// that the agent created.
    MarkComplete,
    /// A commit of a user's request to pause reconciliation (`Some`) or to resume it (`None`).
    Quiesce(RequestId, Option<Quiesce>),

    /// A commit that records the ID of the engine that holds the containers.
    EngineId,
    /// A commit that records which kind of engine holds the containers: Docker, Podman or
    /// containerd.
    EngineKind,
}

/// The commits in flight and the changes that are waiting for a later commit.
#[derive(Debug, Default)]
pub(crate) struct Persistence {
    /// True if the state database has a record of every container that the agent created with it.
    complete: bool,
    /// True if the most recently finished commit failed.
    failing: bool,
    last_commit: u64,
    in_flight: BTreeMap<CommitId, CommitKind>,
    /// The workloads whose records have changes waiting for the next batched write to the store.
    dirty: BTreeSet<Uid>,
    /// The earliest time for the next batched write of changed workload records.
    next_flush: Option<BootInstant>,
    /// True if the changed workload records must be written as soon as the batched write in flight
    /// has finished.
    urgent: bool,
    /// The set of images that bargee pulled, if it has changed since it was last committed.
    unsaved_images: Option<Arc<ManagedImages>>,
    /// The latest commit that included the set of pulled images, and that set.
    sent_images: Option<(CommitId, Arc<ManagedImages>)>,
}

impl Persistence {
    /// Returns true if the state database has a record of every container that the agent created
    /// with it. A new or repaired database does not.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    pub fn set_complete(&mut self, complete: bool) {
        self.complete = complete;
    }

    /// Returns true if the last commit failed. A full disk must not keep a workload from running,
    /// so operations that cannot be recorded still proceed, unless they stop or remove something.
    pub fn is_failing(&self) -> bool {
        self.failing
    }

    /// Returns how many database commits this agent process has begun.
    pub fn commit_count(&self) -> u64 {
        self.last_commit
    }

    /// Registers a transaction as in flight and returns it for sending to the store.
    pub fn begin(&mut self, kind: CommitKind, mut writes: Vec<Write>) -> Commit {
        self.last_commit += 1;
        let id = CommitId(self.last_commit);
        if let Some(images) = self.unsaved_images.take() {
            writes.push(Write::PulledImages(images.clone()));
            self.sent_images = Some((id, images));
        }
        let changes_desired_state =
            matches!(kind, CommitKind::DesiredState | CommitKind::DeleteRecord(_));
        self.in_flight.insert(id, kind);
        Commit { id, changes_desired_state, writes }
    }

    /// Records the outcome of a commit and returns its purpose, or `None` if it was not in flight.
    pub fn finish(&mut self, commit: CommitId, durable: bool) -> Option<CommitKind> {
        let kind = self.in_flight.remove(&commit)?;
        self.failing = !durable;
        if let Some((_, images)) = self.sent_images.take_if(|(id, _)| *id == commit && !durable) {
            self.unsaved_images.get_or_insert(images);
        }
        if self.urgent && matches!(kind, CommitKind::ObservedState(_)) {
            self.next_flush = None;
        }
        Some(kind)
    }

    /// Returns true if the workload's record is being written ahead of an engine operation.
    pub fn has_write_ahead_in_flight(&self, uid: &Uid) -> bool {
        let mut kinds = self.in_flight.values();
        kinds.any(|kind| matches!(kind, CommitKind::BeforeOperation(owner, _) if owner == uid))
    }

    /// Returns true if a request to pause or resume reconciliation is being committed.
    pub fn has_quiesce_in_flight(&self) -> bool {
        self.in_flight.values().any(|kind| matches!(kind, CommitKind::Quiesce(..)))
    }

    /// Adds the set of pulled images to the next commit, whatever its purpose, which saves a disk
    /// sync. If the change is lost in a crash, the only effect is that an image is never pruned.
    pub fn save_images_later(&mut self, images: Arc<ManagedImages>) {
        self.unsaved_images = Some(images);
    }

    /// Returns true if the set of pulled images is waiting for a commit.
    pub fn has_unsaved_images(&self) -> bool {
        self.unsaved_images.is_some()
    }

    /// Queues a workload's record for the next batched write to the store.
    pub fn queue_flush(&mut self, uid: &Uid) {
        self.dirty.insert(uid.clone());
    }

    /// Takes a workload's record out of the next batched write, because another commit writes or
    /// deletes it.
    pub fn cancel_flush(&mut self, uid: &Uid) {
        self.dirty.remove(uid);
    }

    /// Makes the next batched write of workload records happen as soon as possible instead of after
    /// the usual interval.
    pub fn expedite_flush(&mut self) {
        self.next_flush = None;
        self.urgent = true;
    }

    /// Returns the workloads whose records should be written now, at most once per `interval`.
    pub fn take_due_flush(&mut self, now: BootInstant, interval: Millis) -> BTreeSet<Uid> {
        if self.dirty.is_empty() || self.next_flush.is_some_and(|at| at > now) {
            return BTreeSet::new();
        }
        self.next_flush = Some(now + interval);
        // While an earlier batch of workload records is stuck on the disk, let changes merge in
        // memory instead of piling up in the store writer's queue.
        if self.in_flight.values().any(|kind| matches!(kind, CommitKind::ObservedState(_))) {
            return BTreeSet::new();
        }
        self.urgent = false;
        mem::take(&mut self.dirty)
    }

    /// Returns the time of the next batched write of changed workload records, if there are any.
    pub fn next_deadline(&self) -> Option<BootInstant> {
        self.next_flush.filter(|_| !self.dirty.is_empty())
    }
}
