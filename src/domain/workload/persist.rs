//! Gives access to a workload's record and tracks whether it must be written to the store.

use std::sync::Arc;

use crate::domain::record::WorkloadRecord;
use crate::domain::workload::Workload;

/// Whether a workload's in-memory record differs from the stored one, and how urgently it must be
/// written.
#[derive(Debug, Default)]
pub(super) struct PersistState {
    /// True if the workload's record has changes that are not written to the store yet.
    pub(super) dirty: bool,
    /// True if the workload has finished and its record must be written to the store immediately.
    /// Otherwise the job would run again after a power cut.
    pub(super) flush_now: bool,
    /// True while a change to the workload's desired state is being committed. No engine operation
    /// or record write starts until then.
    pub(super) commit_pending: bool,
}

impl Workload {
    /// Returns the part of the workload's state that is persisted.
    pub fn record(&self) -> &WorkloadRecord {
        &self.record
    }

    /// Returns the workload's persisted record for modification, and marks it as having unsaved
    /// changes.
    pub fn record_mut(&mut self) -> &mut WorkloadRecord {
        self.persist.dirty = true;
        &mut self.record
    }

    /// Returns the workload's persisted record for modification without marking it as unsaved. The
    /// caller must commit the change to the store, or have done so already.
    pub fn committed_record_mut(&mut self) -> &mut WorkloadRecord {
        &mut self.record
    }

    /// Returns true if the workload's record has changes that are not written to the store yet.
    pub fn is_dirty(&self) -> bool {
        self.persist.dirty
    }

    /// Makes the next flush to the store write the workload's record, for example because its last
    /// write failed.
    pub fn mark_dirty(&mut self) {
        self.persist.dirty = true;
    }

    /// Returns true if the workload's record must be written to the store without waiting for the
    /// next periodic flush, and clears that request.
    pub fn take_flush_request(&mut self) -> bool {
        std::mem::take(&mut self.persist.flush_now)
    }

    /// Returns a copy of the workload's record for the store. The record then counts as written.
    pub fn begin_write(&mut self) -> Arc<WorkloadRecord> {
        self.persist.dirty = false;
        Arc::new(self.record.clone())
    }

    /// Returns true while a change to the desired state is being committed.
    pub fn has_pending_commit(&self) -> bool {
        self.persist.commit_pending
    }

    /// Suspends engine operations and record writes while a new desired state is committed.
    pub fn begin_commit(&mut self) {
        self.persist.commit_pending = true;
    }

    /// Records that the commit of a new desired state has succeeded or failed.
    pub fn end_commit(&mut self) {
        self.persist.commit_pending = false;
    }
}
